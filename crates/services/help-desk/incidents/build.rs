//! Generates the service's messages.

fn main() -> proto_build::Result<()> {
    proto_build::public_package("antiphon.incidents.v1", &["antiphon.incidents.store.v1"]).map(drop)
}
