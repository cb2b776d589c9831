//! Generates the messages that nodes exchange.

fn main() -> proto_build::Result<()> {
    proto_build::private_package("antiphon.search.store.v1")
}
