//! Generates the messages of the services in this crate.

fn main() -> proto_build::Result<()> {
    proto_build::public_package("antiphon.assist.v1", &["antiphon.assist.store.v1"])?;
    let others = ["antiphon.bots.external.v1", "antiphon.bots.store.v1"];
    proto_build::public_package("antiphon.bots.v1", &others)?;
    proto_build::public_package("antiphon.knowledge.v1", &["antiphon.knowledge.store.v1"])?;
    Ok(())
}
