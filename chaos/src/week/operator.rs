//! The operator, who runs the commands of the manual.
//!
//! While a site is in trouble, a command may fail, and the operator repeats it. At other times, a
//! failure is a violation.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use testkit::cluster::LocalCluster;
use tokio::time::{Instant, sleep};
use workload::admin::Admin;
use workload::office::Office;
use workload::print_event;

use crate::cli::Cli;
use crate::testbed::network::TestNetwork;

/// The time that a command may take, with all of its repetitions.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(900);
const REPEAT_PAUSE: Duration = Duration::from_secs(10);

/// What the operator concludes from a command's error.
#[derive(Clone, Copy)]
pub(super) enum Conclusion {
    /// An earlier attempt has done the work.
    Done,
    /// Earlier work must finish first, so the command is repeated.
    TooEarly,
    Failed,
}

/// An admin with a shell.
pub(super) struct Operator {
    office: Arc<Office>,
    binary: PathBuf,
    access: Mutex<(Admin, Cli)>,
    is_site_in_trouble: AtomicBool,
}

impl Operator {
    pub(super) fn new(
        office: &Arc<Office>,
        admin: Admin,
        binary: &Path,
        network: &TestNetwork,
        cluster: &LocalCluster,
    ) -> Self {
        Self {
            office: office.clone(),
            binary: binary.to_owned(),
            access: Mutex::new((admin, Cli::new(binary, network, cluster, COMMAND_TIMEOUT))),
            is_site_in_trouble: AtomicBool::new(false),
        }
    }

    /// Learns the cluster's current addresses and token.
    pub(super) fn update(&self, network: &TestNetwork, cluster: &LocalCluster) {
        let admin =
            Admin { nodes: cluster.addresses(), token: cluster.token.clone(), ..self.admin() };
        *self.access.lock() = (admin, Cli::new(&self.binary, network, cluster, COMMAND_TIMEOUT));
    }

    pub(super) fn admin(&self) -> Admin {
        self.access.lock().0.clone()
    }

    pub(super) fn cli(&self) -> Cli {
        self.access.lock().1.clone()
    }

    pub(super) fn set_site_in_trouble(&self, is_in_trouble: bool) {
        self.is_site_in_trouble.store(is_in_trouble, Ordering::Relaxed);
    }

    /// Runs a command, and repeats it if it has failed while a site was in trouble.
    pub(super) async fn run(&self, args: &[&str]) {
        self.run_with(args, |_| Conclusion::Failed).await;
    }

    /// Like `run`, for a command that has errors which are no failures.
    pub(super) async fn run_with(&self, args: &[&str], conclude: impl Fn(&str) -> Conclusion) {
        let is_in_trouble = || self.is_site_in_trouble.load(Ordering::Relaxed);
        let deadline = Instant::now() + COMMAND_TIMEOUT;
        loop {
            let was_in_trouble = is_in_trouble();
            let Err(error) = self.cli().require(args).await else { return };
            let error = format!("{error:#}");
            let is_excused = match conclude(&error) {
                Conclusion::Done => return print_event(self.office.ledger.now_us(), &error),
                Conclusion::TooEarly => true,
                Conclusion::Failed => was_in_trouble || is_in_trouble(),
            };
            if !is_excused || Instant::now() >= deadline {
                return self.office.violation(error);
            }
            print_event(self.office.ledger.now_us(), error.trim_end());
            sleep(REPEAT_PAUSE).await;
        }
    }

    /// Runs a repair. Any failure is a violation, but the rest of the week needs a second attempt.
    pub(super) async fn repair(&self, args: &[&str]) -> anyhow::Result<()> {
        let Err(error) = self.cli().require(args).await else { return Ok(()) };
        self.office.violation(format!("{error:#}"));
        sleep(REPEAT_PAUSE).await;
        self.cli().require(args).await
    }

    pub(super) async fn wait_until_healthy(&self) -> anyhow::Result<()> {
        self.cli().require(&["status", "--wait", "healthy", "--timeout", "5m"]).await
    }
}
