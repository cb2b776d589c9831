//! Generates the service's messages.

fn main() -> proto_build::Result<()> {
    proto_build::public_package("antiphon.channels.v1", &["antiphon.channels.store.v1"]).map(drop)
}
