//! Generates the messages of the services in this crate.

fn main() -> proto_build::Result<()> {
    proto_build::public_package("antiphon.callbacks.v1", &["antiphon.callbacks.store.v1"])?;
    proto_build::public_package("antiphon.widget.v1", &["antiphon.widget.store.v1"])?;
    proto_build::public_package("antiphon.incidents.v1", &["antiphon.incidents.store.v1"])?;
    proto_build::public_package("antiphon.surveys.v1", &["antiphon.surveys.store.v1"])?;
    Ok(())
}
