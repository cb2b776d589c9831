//! Generates the service's messages.

fn main() -> proto_build::Result<()> {
    proto_build::public_package("antiphon.attachments.v1", &["antiphon.attachments.store.v1"])
        .map(drop)
}
