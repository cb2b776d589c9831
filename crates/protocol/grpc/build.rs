//! Generates the tonic services from the descriptors of `proto-api` and `proto-internal`.
//!
//! The public API uses small buffers because it serves many mostly idle streams. Peer and hook
//! services keep tonic's default codec because they have few busy streams.

use std::error::Error;
use std::path::PathBuf;

use prost::Message as _;
use prost_types::FileDescriptorSet;
use tonic_prost_build::Builder;

fn main() -> Result<(), Box<dyn Error>> {
    let api = descriptors("DEP_PROTO_API_DESCRIPTORS", "antiphon.api.v1")?;
    let clients = builder().build_server(false).codec_path("crate::codec::SmallBuffers");
    clients.compile_fds(api.clone())?;
    generate_api_servers(api)?;
    builder().compile_fds(descriptors("DEP_PROTO_API_DESCRIPTORS", "antiphon.hook.v1")?)?;
    builder().compile_fds(descriptors("DEP_PROTO_INTERNAL_DESCRIPTORS", "antiphon.raft.v1")?)?;
    Ok(())
}

/// Generates the macro `api_servers!`, so that only the tests that call it compile these servers.
fn generate_api_servers(api: FileDescriptorSet) -> Result<(), Box<dyn Error>> {
    let directory = path_from("OUT_DIR")?.join("servers");
    std::fs::create_dir_all(&directory)?;
    // With default stubs, a fake need not change when an RPC is added.
    let servers = builder().build_client(false).generate_default_stubs(true);
    servers.out_dir(&directory).compile_fds(api)?;
    let servers = directory.join("antiphon.api.v1.rs");
    let definition = format!(
        "/// Defines tonic's servers for the public API, for fakes in tests. Nodes serve the API
        /// from their method table instead.
        #[macro_export]
        macro_rules! api_servers {{ () => {{ include!({servers:?}); }} }}"
    );
    Ok(std::fs::write(directory.join("macro.rs"), definition)?)
}

fn builder() -> Builder {
    tonic_prost_build::configure()
        .extern_path(".antiphon.api.v1", "::proto_api::v1")
        .extern_path(".antiphon.hook.v1", "::proto_api::hook::v1")
        .extern_path(".antiphon.raft.v1", "::proto_internal::raft::v1")
        .extern_path(".antiphon.store.v1", "::proto_internal::store::v1")
}

/// Returns the files of `package`. `variable` holds the path of a descriptor set.
fn descriptors(variable: &str, package: &str) -> Result<FileDescriptorSet, Box<dyn Error>> {
    let mut descriptors = FileDescriptorSet::decode(&*std::fs::read(path_from(variable)?)?)?;
    descriptors.file.retain(|file| file.package() == package);
    Ok(descriptors)
}

#[allow(clippy::disallowed_methods, reason = "Cargo passes paths in the environment")]
fn path_from(variable: &str) -> Result<PathBuf, std::env::VarError> {
    std::env::var(variable).map(PathBuf::from)
}
