//! Generates the service's messages.

fn main() -> proto_build::Result<()> {
    proto_build::public_package("antiphon.bots.v1", &["antiphon.bots.store.v1"]).map(drop)
}
