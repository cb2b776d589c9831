//! Generates the messages of the services in this crate.

fn main() -> proto_build::Result<()> {
    proto_build::public_package("antiphon.hotline.v1", &["antiphon.hotline.store.v1"])?;
    proto_build::public_package("antiphon.voice.v1", &["antiphon.voice.store.v1"])?;
    Ok(())
}
