//! Generates the service's messages.

fn main() -> proto_build::Result<()> {
    proto_build::public_package("antiphon.hotline.v1", &["antiphon.hotline.store.v1"]).map(drop)
}
