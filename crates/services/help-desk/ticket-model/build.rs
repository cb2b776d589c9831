//! Generates the public messages.

fn main() -> proto_build::Result<()> {
    proto_build::public_package("antiphon.tickets.v1", &[]).map(drop)
}
