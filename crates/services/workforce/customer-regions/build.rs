//! Generates the service's messages.

fn main() -> proto_build::Result<()> {
    proto_build::public_package("antiphon.regions.v1", &["antiphon.regions.store.v1"]).map(drop)
}
