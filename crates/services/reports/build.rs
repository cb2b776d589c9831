//! Generates the messages of the services in this crate.

fn main() -> proto_build::Result<()> {
    proto_build::public_package("antiphon.regions.v1", &["antiphon.regions.store.v1"])?;
    proto_build::public_package("antiphon.reporting.v1", &["antiphon.reporting.store.v1"])?;
    proto_build::public_package("antiphon.wallboard.v1", &["antiphon.wallboard.store.v1"])?;
    Ok(())
}
