//! Generates the service's messages.

fn main() -> proto_build::Result<()> {
    proto_build::public_package("antiphon.backup.v1", &["antiphon.backup.store.v1"]).map(drop)
}
