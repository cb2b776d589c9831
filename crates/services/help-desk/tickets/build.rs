//! Generates the messages of the services in this crate.

fn main() -> proto_build::Result<()> {
    proto_build::public_package("antiphon.desk.v1", &["antiphon.desk.store.v1"])?;
    proto_build::private_package("antiphon.search.store.v1")?;
    proto_build::public_package("antiphon.tickets.v1", &["antiphon.tickets.store.v1"])?;
    Ok(())
}
