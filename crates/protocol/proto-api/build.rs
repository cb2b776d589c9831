//! Generates the public messages with protox, so that `protoc` is not required.

use std::error::Error;
use std::path::{Path, PathBuf};

use prost_types::FileDescriptorSet;
use prost_types::method_options::IdempotencyLevel;

fn main() -> Result<(), Box<dyn Error>> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../proto");
    let mut files = Vec::new();
    for package in ["api", "hook"] {
        let directory = root.join("antiphon").join(package).join("v1");
        println!("cargo::rerun-if-changed={}", directory.display());
        for entry in std::fs::read_dir(directory)? {
            files.push(entry?.path());
        }
    }
    files.sort();
    let descriptors = protox::compile(&files, [&root])?;
    #[allow(
        clippy::disallowed_methods,
        reason = "Cargo passes OUT_DIR in the environment"
    )]
    let path = PathBuf::from(std::env::var("OUT_DIR")?).join("descriptors.bin");
    std::fs::write(&path, prost::Message::encode_to_vec(&descriptors))?;
    // The `grpc` crate's build script generates the services from this file.
    println!("cargo::metadata=descriptors={}", path.display());
    std::fs::write(path.with_file_name("rpcs.rs"), rpc_impls(&descriptors))?;
    prost_build::Config::new()
        .bytes(["."])
        .compile_fds(descriptors)?;
    Ok(())
}

/// Returns an implementation of `Rpc` for the request of each unary RPC in the client API.
fn rpc_impls(descriptors: &FileDescriptorSet) -> String {
    const PACKAGE: &str = "antiphon.api.v1";
    let files = || {
        descriptors
            .file
            .iter()
            .filter(|file| file.package() == PACKAGE)
    };
    let local_name = |name: &str| name.replace(&format!(".{PACKAGE}."), "");
    let mut code = String::new();
    for service in files().flat_map(|file| &file.service) {
        for method in &service.method {
            if method.client_streaming() || method.server_streaming() {
                continue;
            }
            let request = local_name(method.input_type());
            let response = local_name(method.output_type());
            let path = format!("/{PACKAGE}.{}/{}", service.name(), method.name());
            let level = method
                .options
                .as_ref()
                .map(|options| options.idempotency_level());
            let read_only = level == Some(IdempotencyLevel::NoSideEffects);
            code += &format!(
                "impl crate::rpc::Rpc for {request} {{
                    type Response = {response};
                    const PATH: &'static str = {path:?};
                    const READ_ONLY: bool = {read_only};\n"
            );
            let has_request_id = files()
                .flat_map(|file| &file.message_type)
                .filter(|message| message.name() == request)
                .flat_map(|message| &message.field)
                .any(|field| field.name() == "request_id");
            if has_request_id {
                code += "fn request_id_mut(&mut self) -> Option<&mut String> {
                    Some(&mut self.request_id)
                }\n";
            }
            code += "}\n";
        }
    }
    code
}
