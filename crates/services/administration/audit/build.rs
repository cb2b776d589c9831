//! Generates the service's messages.

fn main() -> proto_build::Result<()> {
    proto_build::public_package("antiphon.audit.v1", &["antiphon.audit.store.v1"]).map(drop)
}
