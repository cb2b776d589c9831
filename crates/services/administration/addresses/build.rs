//! Generates the service's messages.

fn main() -> proto_build::Result<()> {
    proto_build::public_package("antiphon.addresses.v1", &["antiphon.addresses.store.v1"]).map(drop)
}
