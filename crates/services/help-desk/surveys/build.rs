//! Generates the service's messages.

fn main() -> proto_build::Result<()> {
    proto_build::public_package("antiphon.surveys.v1", &["antiphon.surveys.store.v1"]).map(drop)
}
