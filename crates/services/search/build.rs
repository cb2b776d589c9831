//! Generates the service's messages.

fn main() -> proto_build::Result<()> {
    proto_build::public_package("antiphon.search.v1", &["antiphon.search.store.v1"]).map(drop)
}
