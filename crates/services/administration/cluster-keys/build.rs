//! Generates the service's messages.

fn main() -> proto_build::Result<()> {
    proto_build::public_package("antiphon.keys.v1", &[]).map(drop)
}
