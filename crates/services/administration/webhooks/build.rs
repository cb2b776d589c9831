//! Generates the service's messages.

fn main() -> proto_build::Result<()> {
    proto_build::public_package("antiphon.webhooks.v1", &["antiphon.webhooks.store.v1"]).map(drop)
}
