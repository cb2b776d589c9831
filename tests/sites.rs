//! Tests `antiphon site replace` after the permanent loss of a site's node.
//!
//! A single command performs the replacement and returns once the dead node is removed. The
//! `control-plane` crate tests the choice of successors, and `chaos` tests the effect on customers.

use anyhow::ensure;

use crate::support::{PATIENCE, TestCluster, run};

#[tokio::test(flavor = "multi_thread")]
async fn site_replace_removes_dead_node() -> anyhow::Result<()> {
    let mut cluster = TestCluster::start().await?;
    let replace = async |addresses: Vec<String>| {
        let addr = addresses.join(",");
        let words = ["site", "replace", "fra", "--yes", "--wait", "50s"];
        run(&[&words[..], &["--addr", addr.as_str()]].concat()).await
    };
    let whole = replace(cluster.addresses()).await?;
    ensure!(whole.code == Some(5), "{whole:?}");
    ensure!(
        whole.stderr.contains("all nodes of site fra are reachable"),
        "{whole:?}"
    );

    let lost = cluster.renew(0, |_| Ok(())).await?;
    let replaced = replace(cluster.addresses()).await?;
    ensure!(replaced.code == Some(0), "{replaced:?}");
    ensure!(
        replaced
            .stderr
            .contains("fra-n2 becomes a voter in fra-c1"),
        "{replaced:?}"
    );
    cluster.healthy(PATIENCE).await?;
    let status = cluster.status(1).await?;
    ensure!(status.nodes.iter().all(|node| node.node != lost));
    Ok(())
}
