//! Generates the service's messages.

fn main() -> proto_build::Result<()> {
    proto_build::public_package("antiphon.assist.v1", &["antiphon.assist.store.v1"]).map(drop)
}
