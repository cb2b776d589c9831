//! Creates checkpoints: decides when one is due, collects hashes from the voters, and finds the
//! majority value.
//!
//! The leader only proposes hashes that a majority of the voters reported, and an idle cell writes
//! no checkpoints. `replica` compares a committed checkpoint with the local hashes, and `run`
//! drives this module.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

use domain::cell::checkpoint::{Checkpoint, Digest, Mark};
use domain::cell::version::CHAIN_SINCE;
use domain::ids::{CellTime, LogIndex, MachineVersion};
use futures::FutureExt;
use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt};
use tokio::time::{Instant, sleep};

use super::Duties;

/// Number of log entries after which the next checkpoint is due.
const ENTRIES: u64 = 10_000;
/// Cell time after which a checkpoint is due if any command was applied since the last one, in
/// milliseconds.
const EVERY_MS: u64 = 60_000;
/// Delay before querying a voter again that has not yet applied the index.
const AGAIN: Duration = Duration::from_millis(50);
/// Maximum time to wait for the voters. A voter that lags further has other problems, which the
/// status report shows.
const WITHIN: Duration = Duration::from_secs(5);
/// Delay before the next attempt after a checkpoint failed.
const PAUSE: Duration = Duration::from_secs(10);

/// A replica's response to a request for its hashes at a log index.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Seen {
    /// The replica has both hashes at that index.
    Mark {
        /// The hash chain of the log.
        log: Digest,
        /// The hash chain of the state machine.
        machine: Digest,
    },
    /// The replica has not yet applied or written that index.
    Behind,
    /// The replica no longer has the hashes for that index, or is unreachable.
    Unknown,
}

/// Queries the other replicas of a cell for their hashes.
#[async_trait::async_trait]
pub trait Voters: Send + Sync + 'static {
    /// Returns the hashes of the replica on `node` at `index`. Makes a single attempt with a short
    /// timeout.
    async fn seen(&self, node: u64, index: LogIndex) -> Seen;
}

/// A `VoterClient` that reaches no replica, for a cell without other nodes.
pub(crate) struct NoVoters;

#[async_trait::async_trait]
impl Voters for NoVoters {
    async fn seen(&self, _node: u64, _index: LogIndex) -> Seen {
        Seen::Unknown
    }
}

/// The inputs that determine whether a checkpoint is due.
#[derive(Debug, Clone, Copy)]
struct Progress {
    version: MachineVersion,
    /// The index of the last applied command.
    applied: LogIndex,
    last: Option<Checkpoint>,
    now: CellTime,
}

/// Returns true if a checkpoint is due. A checkpoint's own entry does not count as activity, so an
/// idle cell writes nothing.
fn is_due(progress: Progress) -> bool {
    if progress.version < CHAIN_SINCE {
        return false;
    }
    let (index, logged, at) = match progress.last {
        Some(last) => (last.mark.index, last.logged, last.at),
        None => (LogIndex(0), LogIndex(0), CellTime(0)),
    };
    let many = progress.applied.0.saturating_sub(index.0) >= ENTRIES;
    let late = progress.now.since_ms(at) >= EVERY_MS;
    progress.applied > logged && (many || late)
}

/// Returns the hashes that more than half of all `voters` reported, if any.
fn majority(voters: usize, said: &BTreeMap<u64, Seen>) -> Option<(Digest, Digest)> {
    said.values().find_map(|one| {
        let alike = said.values().filter(|other| *other == one).count();
        match one {
            Seen::Mark { log, machine } if alike * 2 > voters => Some((*log, *machine)),
            _ => None,
        }
    })
}

/// The result of collecting hashes from the voters.
#[derive(Debug)]
pub(super) enum Collected {
    /// A majority reported these hashes.
    Agreed(Mark),
    /// No value has a majority. Contains a description for operators.
    NotAgreed(String),
}

/// Queries every voter for its hashes at `index` until a majority agrees.
async fn collect(duties: Asked, voters: Vec<u64>, index: LogIndex) -> Collected {
    let until = Instant::now() + WITHIN;
    let count = voters.len();
    let ask = |voter: u64| {
        let duties = duties.clone();
        async move { (voter, duties.ask(voter, index, until).await) }
    };
    let mut asked: FuturesUnordered<_> = voters.into_iter().map(ask).collect();
    let mut said = BTreeMap::new();
    while let Some((voter, seen)) = asked.next().await {
        said.insert(voter, seen);
        if let Some((log, machine)) = majority(count, &said) {
            return Collected::Agreed(Mark {
                index,
                log,
                machine,
            });
        }
    }
    Collected::NotAgreed(sentence(index, &said))
}

fn sentence(index: LogIndex, said: &BTreeMap<u64, Seen>) -> String {
    let mut sentence = format!(
        "no majority of the voters agrees on the hashes at log index {index}, so no checkpoint was written:"
    );
    for (place, (node, seen)) in said.iter().enumerate() {
        let comma = if place == 0 { "" } else { "," };
        let _ = match seen {
            Seen::Mark { log, machine } => {
                write!(
                    sentence,
                    "{comma} node {node} has log hash {log} and state hash {machine}"
                )
            }
            Seen::Behind => write!(sentence, "{comma} node {node} is behind"),
            Seen::Unknown => write!(sentence, "{comma} node {node} reported no hashes"),
        };
    }
    sentence
}

/// Fetches hashes from the local replica or from a remote voter.
#[derive(Clone)]
struct Asked {
    core: Arc<crate::handle::Core>,
    voters: Arc<dyn Voters>,
    us: Option<u64>,
}

impl Asked {
    /// Returns one voter's hashes at `index`, retrying until the deadline while the voter is
    /// behind.
    async fn ask(&self, voter: u64, index: LogIndex, until: Instant) -> Seen {
        loop {
            let seen = match self.us == Some(voter) {
                true => self.core.seen(index),
                false => self.voters.seen(voter, index).await,
            };
            if seen != Seen::Behind || Instant::now() + AGAIN >= until {
                return seen;
            }
            sleep(AGAIN).await;
        }
    }
}

/// Drives the leader's checkpoints, one at a time.
pub(super) struct Checkpoints {
    collecting: Option<BoxFuture<'static, Collected>>,
    logging: bool,
    not_before: Instant,
}

impl Checkpoints {
    pub(super) fn new() -> Self {
        Self {
            collecting: None,
            logging: false,
            not_before: Instant::now(),
        }
    }

    /// Starts collecting hashes if a checkpoint is due and none is in progress.
    pub(super) fn look(&mut self, duties: &Duties) {
        let under_way = self.collecting.is_some() || self.logging;
        if under_way || Instant::now() < self.not_before {
            return;
        }
        let shared = &duties.core.view.shared;
        let now = shared.clock.lock().stamp(shared.mono_ms());
        let progress = duties.core.view.with(|cell, applied| Progress {
            version: cell.version(),
            applied,
            last: cell.state().meta().checkpoint,
            now,
        });
        if is_due(progress) {
            let status = duties.core.group.status();
            let asked = Asked {
                core: duties.core.clone(),
                voters: duties.voters.clone(),
                us: status.leader,
            };
            self.collecting = Some(collect(asked, status.voters, progress.applied).boxed());
        }
    }

    /// Waits for the current collection to finish. Never resolves if none is in progress.
    pub(super) async fn next(&mut self) -> Collected {
        match &mut self.collecting {
            Some(collecting) => {
                let collected = collecting.await;
                self.collecting = None;
                collected
            }
            None => std::future::pending().await,
        }
    }

    /// Handles the result of a collection. Returns the hashes to propose, or raises an alarm if
    /// there was no majority.
    pub(super) fn collected(&mut self, duties: &Duties, collected: Collected) -> Option<Mark> {
        let alarm = &duties.core.view.shared.alarm;
        match collected {
            Collected::Agreed(mark) => {
                self.logging = true;
                alarm.lock().take();
                Some(mark)
            }
            Collected::NotAgreed(sentence) => {
                tracing::error!(cell = duties.cell.0, sentence, "failed to create a checkpoint");
                self.not_before = Instant::now() + PAUSE;
                *alarm.lock() = Some(sentence);
                None
            }
        }
    }

    /// Records that the checkpoint proposal finished, and backs off if it failed.
    pub(super) fn logged(&mut self, failed: bool) {
        self.logging = false;
        if failed {
            self.not_before = Instant::now() + PAUSE;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mark(log: u8, machine: u8) -> Seen {
        Seen::Mark {
            log: Digest([log; 16]),
            machine: Digest([machine; 16]),
        }
    }

    fn said(seen: &[Seen]) -> BTreeMap<u64, Seen> {
        (1..).zip(seen.iter().copied()).collect()
    }

    #[test]
    fn hashes_need_a_majority_of_all_voters() {
        let one = (Digest([1; 16]), Digest([7; 16]));
        let (a, b) = (mark(1, 7), mark(1, 8));
        assert_eq!(majority(3, &said(&[a, b, a])), Some(one));
        assert_eq!(majority(3, &said(&[a, Seen::Unknown, a])), Some(one));
        assert_eq!(majority(3, &said(&[a, b, Seen::Behind])), None);
        assert_eq!(majority(3, &said(&[a])), None, "one of three");
        let away = [Seen::Unknown, Seen::Unknown, a];
        assert_eq!(majority(3, &said(&away)), None, "missing responses do not form a majority");
        assert_eq!(majority(4, &said(&[a, a, b, b])), None);
        assert_eq!(majority(1, &said(&[a])), Some(one));
    }

    #[test]
    fn disagreement_message_lists_each_voter() {
        let text = sentence(
            LogIndex(40),
            &said(&[mark(1, 2), Seen::Behind, Seen::Unknown]),
        );
        let has = "node 1 has log hash 01010101010101010101010101010101 and state hash 0202";
        assert!(
            text.contains("log index 40") && text.contains(has),
            "{text}"
        );
        assert!(
            text.ends_with(", node 2 is behind, node 3 reported no hashes"),
            "{text}"
        );
    }

    const QUIET: Progress = Progress {
        version: CHAIN_SINCE,
        applied: LogIndex(12),
        last: Some(Checkpoint {
            mark: Mark {
                index: LogIndex(10),
                log: Digest([0; 16]),
                machine: Digest([0; 16]),
            },
            at: CellTime(5_000),
            logged: LogIndex(11),
        }),
        now: CellTime(5_000 + EVERY_MS),
    };

    #[test]
    fn checkpoint_is_due_after_an_active_minute_or_ten_thousand_entries() {
        assert!(is_due(QUIET));
        let sooner = Progress {
            now: CellTime(4_999 + EVERY_MS),
            ..QUIET
        };
        assert!(!is_due(sooner));
        let busy = Progress {
            applied: LogIndex(10_010),
            ..sooner
        };
        assert!(is_due(busy));
        let first = Progress {
            last: None,
            ..QUIET
        };
        assert!(is_due(first));
        let old = Progress {
            version: MachineVersion(CHAIN_SINCE.0 - 1),
            ..busy
        };
        assert!(!is_due(old), "this version does not support checkpoints");
    }

    #[test]
    fn checkpoint_entry_does_not_trigger_another_checkpoint() {
        let idle = Progress {
            applied: LogIndex(11),
            now: CellTime(86_400_000),
            ..QUIET
        };
        assert!(!is_due(idle));
    }
}
