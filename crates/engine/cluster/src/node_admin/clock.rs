//! The time that a running node uses in place of its machine's clock.
//!
//! Invariant: one wrong clock does not move the time. The rules are in `timeline`. `node::status`
//! reads the peers' clocks. The file `clock` in the data directory holds the last known time, so
//! that a single node also notices a jump while it was stopped.

mod timeline;
#[cfg(test)]
mod timeline_test;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use mutants::mutant;
use parking_lot::Mutex;
use platform::{Certainty, Env, WallClock};
use ports::Problems;
use storage::files;
use tokio::time::{Instant, sleep};

use self::timeline::{Reading, Saved, SuspectJump, Timeline};

const FILE: &str = "clock";
/// How often the last known time is written to disk. On an idle node, this is the write that finds a
/// hung disk, which must take less than 30 s.
const SAVE_INTERVAL: Duration = Duration::from_secs(7);
const _: () = assert!(
    SAVE_INTERVAL.as_secs() + REPORT_INTERVAL.as_secs() + platform::DISK_STALL_AFTER.as_secs() < 30
);
/// How often the node checks whether a hold has begun or ended.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// The latest time that a clock can show, so that sums and differences cannot overflow.
const TIME_MS_MAX: i64 = 1 << 56;

/// A reading of a peer's clock.
#[derive(Debug, Clone, Copy)]
pub struct PeerClock {
    /// What the peer's machine showed, minus this node's running time at that moment.
    origin_ms: i64,
}

/// A clock that follows the majority of the members' clocks.
pub struct ClusterClock {
    machine: Arc<dyn WallClock>,
    started: Instant,
    timeline: Mutex<Timeline>,
}

impl ClusterClock {
    /// Creates the clock of the node whose data directory is `dir`, which need not exist yet.
    /// `env.clock` is the machine's clock.
    pub async fn load(env: &Env, dir: &Path) -> Arc<Self> {
        // The node reports an unreadable directory when it opens it.
        let content = files::read(env, &dir.join(FILE)).await.ok().flatten();
        let saved = content.and_then(|content| parse(&String::from_utf8_lossy(&content)));
        let started = Instant::now();
        let reading = read(&*env.clock, started);
        Arc::new(Self {
            machine: env.clock.clone(),
            started,
            timeline: Mutex::new(Timeline::start(saved, reading)),
        })
    }

    /// Returns what the machine's own clock shows, in Unix milliseconds.
    pub fn machine_ms(&self) -> u64 {
        self.machine.now_ms()
    }

    /// Returns true if the clocks should be compared now, without waiting for the usual interval.
    pub fn needs_comparison(&self) -> bool {
        self.timeline.lock().needs_comparison(self.read())
    }

    /// Records that a peer's machine shows `wall_ms` at this moment.
    pub fn read_peer(&self, wall_ms: u64) -> PeerClock {
        PeerClock { origin_ms: signed(wall_ms) - self.read().running_ms }
    }

    /// Corrects the time. `peers` are the peers that responded, and `members` counts all nodes,
    /// including this one.
    pub fn compare(&self, peers: &[PeerClock], members: usize) {
        let reading = self.read();
        let peers_ms = Vec::from_iter(peers.iter().map(|peer| peer.origin_ms + reading.running_ms));
        self.timeline.lock().compare(reading, &peers_ms, members);
    }

    /// Accepts the machine's clock, and ends a hold on deletion. Returns false, and changes nothing,
    /// if the node has peers to compare its clock with.
    pub fn confirm(&self) -> bool {
        self.timeline.lock().confirm(self.read())
    }

    /// Returns what the machine's clock shows, if this is a single node that holds deletion because
    /// that clock has jumped.
    pub fn unconfirmed_ms(&self) -> Option<u64> {
        self.suspect_jump().map(|_| self.machine.now_ms())
    }

    /// Reports a hold on deletion to `problems`, and saves the time in `dir`. Never returns.
    pub async fn report_and_save(self: Arc<Self>, env: Env, dir: PathBuf, problems: Problems) {
        let mut last_save = None;
        loop {
            problems.set("clock", self.suspect_jump().map(describe));
            let saved = self.timeline.lock().to_saved(self.read());
            if let Some(saved) = saved {
                // Apart from the passing of time, this changes only with a step, a hold or a join.
                let origin_minutes = (saved.now_ms - self.read().running_ms) / 60_000;
                let state = (origin_minutes, saved.is_alone, saved.is_waiting, saved.jump_ms);
                let is_current =
                    |(at, known): (Instant, _)| known == state && at.elapsed() < SAVE_INTERVAL;
                if !last_save.is_some_and(is_current) {
                    last_save = Some((Instant::now(), state));
                    // The node reports a full or failed disk elsewhere.
                    if let Err(error) = files::write(&env, &dir, FILE, render(saved).into()).await {
                        tracing::debug!(%error, "failed to save the time");
                    }
                }
            }
            sleep(REPORT_INTERVAL).await;
        }
    }

    fn suspect_jump(&self) -> Option<SuspectJump> {
        self.timeline.lock().suspect_jump()
    }

    fn read(&self) -> Reading {
        read(&*self.machine, self.started)
    }
}

impl WallClock for ClusterClock {
    fn now_ms(&self) -> u64 {
        if mutant!(TrustOwnClock) {
            return self.machine.now_ms();
        }
        let reading = self.read();
        u64::try_from(self.timeline.lock().now_ms(reading)).unwrap_or(0)
    }

    fn certainty(&self) -> Certainty {
        let timeline = self.timeline.lock();
        if timeline.may_delete() {
            Certainty::Trusted
        } else if timeline.is_settled(self.read()) {
            Certainty::InDoubt
        } else {
            Certainty::Unsettled
        }
    }
}

/// Makes the single node in the data directory `dir` start as if it had stopped at `wall_ms`, so that
/// it notices a clock that is far from that.
///
/// # Errors
/// Fails if the file cannot be written.
pub async fn save_stop_time(env: &Env, dir: &Path, wall_ms: u64) -> std::io::Result<()> {
    let saved = Saved { now_ms: signed(wall_ms), is_alone: true, is_waiting: false, jump_ms: 0 };
    files::write(env, dir, FILE, render(saved).into()).await
}

fn read(machine: &dyn WallClock, started: Instant) -> Reading {
    Reading { running_ms: signed(machine.steady_ms(started)), machine_ms: signed(machine.now_ms()) }
}

fn signed(ms: u64) -> i64 {
    i64::try_from(ms).map_or(TIME_MS_MAX, |ms| ms.min(TIME_MS_MAX))
}

fn render(saved: Saved) -> String {
    let Saved { now_ms, is_alone, is_waiting, jump_ms } = saved;
    // After a rollback, release 0.3.0 reads the last word as the rest of its hold.
    let hold_ms = if jump_ms == 0 { 0 } else { types::time_units::DAY_MS };
    format!("{now_ms} {is_alone} {is_waiting} {jump_ms} {hold_ms}\n")
}

fn parse(text: &str) -> Option<Saved> {
    let words = Vec::from_iter(text.split_whitespace());
    let [now_ms, is_alone, is_waiting, jump_ms, _] = words[..] else {
        return None;
    };
    let number = |word: &str| {
        let ms = word.parse().ok();
        ms.filter(|ms| (-TIME_MS_MAX..=TIME_MS_MAX).contains(ms))
    };
    Some(Saved {
        now_ms: number(now_ms)?,
        is_alone: is_alone.parse().ok()?,
        is_waiting: is_waiting.parse().ok()?,
        jump_ms: number(jump_ms)?,
    })
}

fn describe(suspect: SuspectJump) -> String {
    let direction = if suspect.jump_ms > 0 { "forward" } else { "back" };
    let jump = approximately(suspect.jump_ms.abs());
    let time = if suspect.is_followed { "" } else { " and the node keeps its former time" };
    format!(
        "the clock has moved {direction} by {jump}, so deletion of expired data is on \
         hold{time}; correct the clock or, if it is right, run `antiphon node confirm-clock`"
    )
}

/// Describes a duration in whole days, hours or minutes.
fn approximately(ms: i64) -> String {
    let minutes = (ms + 30_000) / 60_000;
    match minutes {
        ..=1 => "a minute".to_owned(),
        2..120 => format!("{minutes} minutes"),
        120..2_880 => format!("{} hours", (minutes + 30) / 60),
        _ => format!("{} days", (minutes + 720) / 1_440),
    }
}
