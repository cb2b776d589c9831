//! Generates the service's messages.

fn main() -> proto_build::Result<()> {
    proto_build::public_package("antiphon.reporting.v1", &["antiphon.reporting.store.v1"]).map(drop)
}
