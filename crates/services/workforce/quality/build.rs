//! Generates the service's messages.

fn main() -> proto_build::Result<()> {
    proto_build::public_package("antiphon.quality.v1", &["antiphon.quality.store.v1"]).map(drop)
}
