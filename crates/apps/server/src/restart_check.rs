//! Reports a problem while this node could not start again.
//!
//! A running node has its configuration and keys in memory and its files open, so it keeps working
//! when they are edited, removed or damaged. This check reads what a start reads, and changes nothing.

use std::sync::Arc;
use std::time::Duration;

use cluster::control_state::CONTROL_GROUP;
use node::bootstrap::{ListenAddresses, NodeError};
use platform::Env;
use platform::config::Config;
use ports::Group as _;
use storage::files::CheckDepth;
use storage::{GroupId, SnapshotStore};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::start::RunningNode;

/// The pause between two checks of the configuration, the keys and the presence of the files.
const INTERVAL: Duration = Duration::from_secs(10);
/// The shortest pause between two readings of the log and the snapshots.
const CONTENT_INTERVAL_MIN: Duration = Duration::from_secs(60);
/// The pause after such a reading, in multiples of its duration. It limits the load on a large node.
const CONTENT_PAUSE_FACTOR: u32 = 10;
/// The delay before a failed check is repeated, because a file may just have been replaced.
const CONFIRMATION_DELAY: Duration = Duration::from_secs(1);

struct RestartCheck {
    env: Env,
    node: Arc<RunningNode>,
    snapshots: SnapshotStore,
    listening: ListenAddresses,
    /// What the last reading of the log and the snapshots found.
    damage: watch::Sender<Option<String>>,
}

/// Checks the node until it stops.
pub(crate) fn spawn(env: &Env, node: &Arc<RunningNode>, snapshots: SnapshotStore) {
    let damage = watch::Sender::new(None);
    let listening = ListenAddresses::of(&node.live.layered().config);
    let check = RestartCheck { env: env.clone(), node: node.clone(), snapshots, listening, damage };
    let task = async move {
        let both = futures::future::join(check.report(), check.watch_content());
        check.node.stop.token().run_until_cancelled(both).await;
    };
    env.edge.spawn("restart check", task).detach();
}

impl RestartCheck {
    async fn report(&self) {
        loop {
            sleep(INTERVAL).await;
            let obstacle = self.obstacle(CheckDepth::Presence).await;
            let problem = obstacle.or_else(|| self.damage.borrow().clone()).map(|obstacle| {
                format!(
                    "do not stop this node, because it could not start again from its own files \
                     (see \"Node cannot restart\" in the runbook): {obstacle}"
                )
            });
            self.node.services.problems.set(node::status::RESTART_TOPIC, problem);
        }
    }

    async fn watch_content(&self) {
        let mut pause = CONTENT_INTERVAL_MIN;
        loop {
            sleep(pause).await;
            // Such a failure is reported already, and must end as soon as it is corrected.
            if self.check(CheckDepth::Presence).await.is_err() {
                continue;
            }
            let began = Instant::now();
            self.damage.send_replace(self.obstacle(CheckDepth::Content).await);
            pause = CONTENT_INTERVAL_MIN.max(began.elapsed() * CONTENT_PAUSE_FACTOR);
        }
    }

    /// Returns why the node could not start, if two checks in a row fail.
    async fn obstacle(&self, depth: CheckDepth) -> Option<String> {
        self.check(depth).await.err()?;
        sleep(CONFIRMATION_DELAY).await;
        self.check(depth).await.err()
    }

    async fn check(&self, depth: CheckDepth) -> Result<(), String> {
        let live = self.node.live.clone();
        let sources = self.env.disk_reads.run(move || live.read_sources()).await;
        // A parser's error could quote a secret.
        let invalid = "its configuration is missing or invalid; run `antiphon config check`";
        let layered = sources.map_err(|_| invalid)?.unwrap_or_else(|| self.node.live.layered());
        let listened = self.listening.check_edits(&layered.config, &self.env).await;
        listened.map_err(|error| error.to_string())?;
        self.check_files(&layered.config, depth).await.map_err(|error| error.to_string())
    }

    async fn check_files(&self, config: &Config, depth: CheckDepth) -> Result<(), NodeError> {
        let node = &self.node;
        node::bootstrap::check_member_files(config, &self.env, &node.identity).await?;
        node.wal.check_files(&self.env, depth).await?;
        let mut groups = vec![(CONTROL_GROUP, node.control.status())];
        let mut cells = node.cells.all();
        // A halted replica reports its own damage.
        cells.retain(|cell| cell.group.halted().borrow().is_none());
        groups.extend(cells.iter().map(|cell| (cell.id.0, cell.group.status())));
        for (group, status) in groups {
            if status.snapshot > 0 {
                self.snapshots.check_files(GroupId(group), depth).await?;
            }
        }
        Ok(())
    }
}
