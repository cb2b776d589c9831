//! Generates the service's messages.

fn main() -> proto_build::Result<()> {
    proto_build::public_package("antiphon.tickets.v1", &["antiphon.tickets.store.v1"]).map(drop)
}
