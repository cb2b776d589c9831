//! Generates the service's messages.

fn main() -> proto_build::Result<()> {
    proto_build::public_package("antiphon.teamchat.v1", &["antiphon.teamchat.store.v1"]).map(drop)
}
