//! Generates the service's messages.

fn main() -> proto_build::Result<()> {
    proto_build::public_package("antiphon.simulator.v1", &["antiphon.simulator.store.v1"]).map(drop)
}
