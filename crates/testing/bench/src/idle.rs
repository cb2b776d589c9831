//! Idle benchmark: measures the CPU and memory usage of three sites in one process with no traffic.
//!
//! The process is a plain `antiphon dev --headless --no-demo` on free ports. CPU time comes from
//! the kernel and includes time spent in kernel mode. See `messages` and `streams` for benchmarks
//! under load.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, bail};
use serde::Serialize;
use testkit::cluster::START_TIMEOUT;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, Command};
use tokio::time::{Instant, sleep, timeout};

use crate::args::BenchIdleArgs;
use crate::harness::usage;

/// Warm-up time after the process is ready, during which caches fill and periodic tasks complete
/// their first runs.
const WARM_UP: Duration = Duration::from_secs(10);
/// Target for maximum CPU usage, as a percentage of one core: 1% for each node.
const TARGET_PERCENT: f64 = 3.0;
/// Target for the wakeups of all threads in a second.
const TARGET_WAKEUPS: f64 = 200.0;

/// The result of the idle benchmark.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct IdleReport {
    /// Length of the measurement in seconds.
    pub seconds: f64,
    /// CPU seconds used during the measurement, in user and kernel mode.
    pub cpu_s: f64,
    /// CPU usage as a percentage of one core.
    pub core_percent: f64,
    /// The target maximum for `core_percent`.
    pub goal_percent: f64,
    /// Resident set size at the end of the measurement, in MiB.
    pub rss_mib: f64,
    /// How often a thread has woken up, per second.
    pub wakeups_per_s: f64,
}

impl IdleReport {
    fn new(cpu_s: f64, seconds: f64, rss_mib: f64, wakeups: u64) -> Self {
        Self {
            seconds,
            cpu_s,
            core_percent: 100.0 * cpu_s / seconds,
            goal_percent: TARGET_PERCENT,
            rss_mib,
            wakeups_per_s: wakeups as f64 / seconds,
        }
    }

    /// Formats the report as one line of text.
    pub fn summary(&self) -> String {
        let comparison = if self.core_percent <= self.goal_percent { "within" } else { "over" };
        format!(
            "three idle sites: {:.1}% of one core ({:.2} CPU s in {:.0} s), {comparison} the target of \
             {:.0}%; {:.0} MiB; {:.0} wakeups a second (target: {TARGET_WAKEUPS})",
            self.core_percent,
            self.cpu_s,
            self.seconds,
            self.goal_percent,
            self.rss_mib,
            self.wakeups_per_s
        )
    }
}

/// Runs the idle benchmark.
pub async fn run(binary: &Path, args: &BenchIdleArgs) -> anyhow::Result<IdleReport> {
    let mut child = start_dev(binary).await?;
    let pid = child.id().context("`antiphon dev` has already exited")?;
    sleep(WARM_UP).await;
    let wakeups_before = usage::wakeups(pid);
    let (before, started) = (usage::cpu_s(pid), Instant::now());
    sleep(Duration::from_secs(args.seconds.into())).await;
    let (after, took) = (usage::cpu_s(pid), started.elapsed());
    let wakeups = usage::wakeups(pid).saturating_sub(wakeups_before);
    let rss_mib = usage::rss_mib(pid);
    if let Some(status) = child.try_wait()? {
        bail!("`antiphon dev` exited during the measurement with {status}");
    }
    child.kill().await?;
    Ok(IdleReport::new(after - before, took.as_secs_f64(), rss_mib, wakeups))
}

/// Starts `antiphon dev` and waits until it prints its addresses, which means that it accepts
/// calls.
async fn start_dev(binary: &Path) -> anyhow::Result<Child> {
    let mut command = Command::new(binary);
    command.args(["dev", "--headless", "--no-demo", "--port", "0"]);
    command.stdin(Stdio::null()).stdout(Stdio::piped());
    let mut child = command.kill_on_drop(true).spawn()?;
    let stdout = child.stdout.take().context("cannot read the output of `antiphon dev`")?;
    let mut lines = BufReader::new(stdout).lines();
    let first = timeout(START_TIMEOUT, lines.next_line()).await;
    let first = first.context("timed out waiting for `antiphon dev` to start")??;
    match first {
        Some(line) => eprintln!("measuring {}", line.trim()),
        None => bail!("`antiphon dev` exited with {}", child.wait().await?),
    }
    Ok(child)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn compares_cpu_usage_with_target() {
        let report = IdleReport::new(1.8, 60.0, 70.0, 9_000);
        let summary = "three idle sites: 3.0% of one core (1.80 CPU s in 60 s), within the target of 3%; 70 MiB; \
                       150 wakeups a second (target: 200)";
        assert_eq!(report.summary(), summary);
        let over = IdleReport::new(1.9, 60.0, 70.0, 9_000).summary();
        assert!(over.contains("over the target"), "{over}");
    }
}
