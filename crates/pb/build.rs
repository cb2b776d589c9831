//! Compiles every schema under `proto/` with protox, so the build does not need `protoc`.

use std::path::{Path, PathBuf};

fn collect_schemas(folder: &Path, found: &mut Vec<PathBuf>) {
    let entries = std::fs::read_dir(folder).expect("the proto directory is part of the repository");
    for entry in entries {
        let path = entry.expect("a directory entry can be read").path();
        if path.is_dir() {
            collect_schemas(&path, found);
        } else if path
            .extension()
            .is_some_and(|extension| extension == "proto")
        {
            found.push(path);
        }
    }
}

fn main() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../proto");
    println!("cargo:rerun-if-changed={}", root.display());
    let mut files = Vec::new();
    collect_schemas(&root, &mut files);
    files.sort();
    let descriptors = match protox::compile(&files, [&root]) {
        Ok(descriptors) => descriptors,
        Err(error) => panic!("failed to compile the schemas: {error:?}"),
    };
    #[allow(
        clippy::disallowed_methods,
        reason = "Cargo provides OUT_DIR only through the environment"
    )]
    let out = PathBuf::from(std::env::var("OUT_DIR").expect("cargo sets OUT_DIR"));
    let bytes = prost::Message::encode_to_vec(&descriptors);
    std::fs::write(out.join("antiphon.bin"), bytes).expect("OUT_DIR is writable");
    prost_build::Config::new()
        .bytes(["."])
        .compile_fds(descriptors)
        .expect("prost can generate code from validated descriptors");
}
