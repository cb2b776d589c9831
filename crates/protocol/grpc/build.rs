//! Generates the tonic services from the descriptors of `proto-api` and `proto-internal`.
//!
//! The public API uses small buffers because it serves many mostly idle streams. Peer and hook
//! services keep tonic's default codec because they have few busy streams.

use std::error::Error;

use prost::Message as _;
use prost_types::FileDescriptorSet;

const DEFAULT_CODEC: &str = "tonic_prost::ProstCodec";

fn main() -> Result<(), Box<dyn Error>> {
    generate("DEP_PROTO_API_DESCRIPTORS", "antiphon.api.v1", "crate::codec::SmallBuffers")?;
    generate("DEP_PROTO_API_DESCRIPTORS", "antiphon.hook.v1", DEFAULT_CODEC)?;
    generate("DEP_PROTO_INTERNAL_DESCRIPTORS", "antiphon.raft.v1", DEFAULT_CODEC)
}

/// Generates the services of `package`. `variable` holds the path of the descriptor set.
fn generate(variable: &str, package: &str, codec: &str) -> Result<(), Box<dyn Error>> {
    #[allow(clippy::disallowed_methods, reason = "Cargo passes metadata in the environment")]
    let path = std::env::var(variable)?;
    let mut descriptors = FileDescriptorSet::decode(&*std::fs::read(path)?)?;
    descriptors.file.retain(|file| file.package() == package);
    tonic_prost_build::configure()
        .codec_path(codec)
        // Nodes serve the public API from the method table. Only fakes in tests implement its server
        // traits, and they should not have to change when an RPC is added.
        .generate_default_stubs(package == "antiphon.api.v1")
        .extern_path(".antiphon.api.v1", "::proto_api::v1")
        .extern_path(".antiphon.hook.v1", "::proto_api::hook::v1")
        .extern_path(".antiphon.raft.v1", "::proto_internal::raft::v1")
        .extern_path(".antiphon.store.v1", "::proto_internal::store::v1")
        .compile_fds(descriptors)?;
    Ok(())
}
