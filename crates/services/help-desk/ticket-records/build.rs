//! Generates the stored messages. The public ones that they refer to come from `ticket-model`.

fn main() -> proto_build::Result<()> {
    proto_build::public_package("antiphon.tickets.v1", &["antiphon.tickets.store.v1"]).map(drop)
}
