//! Generates the service's messages.

fn main() -> proto_build::Result<()> {
    proto_build::public_package("antiphon.knowledge.v1", &["antiphon.knowledge.store.v1"]).map(drop)
}
