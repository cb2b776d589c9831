//! Generates the service's messages.

fn main() -> proto_build::Result<()> {
    proto_build::public_package("antiphon.voice.v1", &["antiphon.voice.store.v1"]).map(drop)
}
