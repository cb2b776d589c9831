//! Generates the service's messages.

fn main() -> proto_build::Result<()> {
    proto_build::public_package("antiphon.callbacks.v1", &["antiphon.callbacks.store.v1"]).map(drop)
}
