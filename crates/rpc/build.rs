//! Generates the tonic services for the protobuf messages.
//!
//! The public API uses a codec with small buffers because it has many mostly idle streams. Peer and
//! hook services have few, busy streams and use the default codec.

use prost::Message as _;
use prost_types::FileDescriptorSet;

fn main() {
    let all = FileDescriptorSet::decode(pb::DESCRIPTORS)
        .expect("the embedded descriptors are valid");
    let (public, others) = all
        .file
        .into_iter()
        .partition(|file| file.package() == "antiphon.api.v1");
    generate(public, "crate::codec::SmallBuffers");
    generate(others, "tonic_prost::ProstCodec");
}

fn generate(file: Vec<prost_types::FileDescriptorProto>, codec: &str) {
    let descriptors = FileDescriptorSet { file };
    tonic_prost_build::configure()
        .codec_path(codec)
        .extern_path(".antiphon.api.v1", "::pb::api::v1")
        .extern_path(".antiphon.hook.v1", "::pb::hook::v1")
        .extern_path(".antiphon.raft.v1", "::pb::raft::v1")
        .extern_path(".antiphon.store.v1", "::pb::store::v1")
        .compile_fds(descriptors)
        .expect("tonic can generate services from validated descriptors");
}
