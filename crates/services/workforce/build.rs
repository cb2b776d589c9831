//! Generates the messages of the services in this crate.

fn main() -> proto_build::Result<()> {
    proto_build::public_package("antiphon.teamchat.v1", &["antiphon.teamchat.store.v1"])?;
    proto_build::public_package("antiphon.coaching.v1", &[])?;
    proto_build::public_package("antiphon.forecasting.v1", &["antiphon.forecasting.store.v1"])?;
    proto_build::public_package("antiphon.quality.v1", &["antiphon.quality.store.v1"])?;
    proto_build::public_package("antiphon.workforce.v1", &["antiphon.workforce.store.v1"])?;
    Ok(())
}
