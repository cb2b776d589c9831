//! Generates the messages of the services in this crate.

fn main() -> proto_build::Result<()> {
    proto_build::public_package("antiphon.addresses.v1", &["antiphon.addresses.store.v1"])?;
    proto_build::public_package("antiphon.audit.v1", &["antiphon.audit.store.v1"])?;
    proto_build::public_package("antiphon.backup.v1", &["antiphon.backup.store.v1"])?;
    proto_build::public_package("antiphon.keys.v1", &[])?;
    proto_build::public_package("antiphon.retention.v1", &[])?;
    proto_build::public_package("antiphon.webhooks.v1", &["antiphon.webhooks.store.v1"])?;
    Ok(())
}
