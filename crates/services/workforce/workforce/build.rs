//! Generates the service's messages.

fn main() -> proto_build::Result<()> {
    proto_build::public_package("antiphon.workforce.v1", &["antiphon.workforce.store.v1"]).map(drop)
}
