//! Generates the public messages with protox, so that `protoc` is not required.

fn main() -> proto_build::Result<()> {
    let descriptors = proto_build::public_package("antiphon.api.v1", &["antiphon.hook.v1"])?;
    // The `grpc` crate's build script generates the services from this file.
    println!("cargo::metadata=descriptors={}", descriptors.display());
    Ok(())
}
