//! Generates the service's messages.

fn main() -> proto_build::Result<()> {
    let others = ["antiphon.bots.external.v1", "antiphon.bots.store.v1"];
    proto_build::public_package("antiphon.bots.v1", &others).map(drop)
}
