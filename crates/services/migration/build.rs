//! Generates the service's messages.

fn main() -> proto_build::Result<()> {
    proto_build::public_package("antiphon.migration.v1", &["antiphon.migration.store.v1"]).map(drop)
}
