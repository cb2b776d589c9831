//! Generates the service's messages.

fn main() -> proto_build::Result<()> {
    proto_build::public_package("antiphon.wallboard.v1", &["antiphon.wallboard.store.v1"]).map(drop)
}
