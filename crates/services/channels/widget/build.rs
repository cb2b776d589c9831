//! Generates the service's messages.

fn main() -> proto_build::Result<()> {
    proto_build::public_package("antiphon.widget.v1", &["antiphon.widget.store.v1"]).map(drop)
}
