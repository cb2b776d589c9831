//! Generates the service's messages.

fn main() -> proto_build::Result<()> {
    proto_build::public_package("antiphon.customers.v1", &["antiphon.customers.store.v1"]).map(drop)
}
