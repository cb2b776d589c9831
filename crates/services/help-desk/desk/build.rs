//! Generates the service's messages.

fn main() -> proto_build::Result<()> {
    proto_build::public_package("antiphon.desk.v1", &["antiphon.desk.store.v1"]).map(drop)
}
