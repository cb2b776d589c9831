//! Skeleton.

/// Stores the sample data.
pub(super) async fn store(_admin: &client::Client) -> anyhow::Result<()> {
    Ok(())
}
