//! Tests the output and the refusals of the incident commands.

use anyhow::ensure;

use crate::support::{TestCluster, run};

pub async fn incident_is_shown_with_one_row_per_line(cluster: &TestCluster) -> anyhow::Result<()> {
    let addr = cluster.addresses().join(",");
    let incident =
        async |more: &[&str]| run(&[&["incident"], more, &["--addr", &addr]].concat()).await;

    let refused = incident(&["open", "Outage", "--notice", "zh=你好"]).await?;
    ensure!(refused.code == Some(2), "{refused:?}");
    refused.ensure_stderr("zh-Hans")?;

    let opened =
        incident(&["open", "Outage", "--notice", "de=Störung", "--notice", "Down"]).await?;
    let shown = incident(&["show", opened.stdout.trim()]).await?;
    let is_row = |line: &str| line.split_whitespace().eq(["notice", "(de)", "Störung"]);
    ensure!(shown.stdout.lines().any(is_row), "{shown:?} after {opened:?}");
    Ok(())
}
