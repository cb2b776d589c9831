//! Generates the service's messages.

fn main() -> proto_build::Result<()> {
    proto_build::public_package("antiphon.forecasting.v1", &["antiphon.forecasting.store.v1"])
        .map(drop)
}
