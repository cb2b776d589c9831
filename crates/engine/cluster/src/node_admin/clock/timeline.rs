//! The rules by which a node derives its time from the machines' clocks.
//!
//! The time advances with the node's running time, and is corrected toward the clocks of a majority
//! of the members. A single node is its own majority, so it distrusts large corrections instead.
//! The rules are pure, and all times are in milliseconds.
//!
//! Invariant: no timer ends a hold on deletion. An operator confirms or corrects the clock.

use types::time_units::{DAY_MS, HOUR_MS};

/// The largest error in the reading of a peer's clock.
const READING_ERROR_MS: i64 = 1_000;
/// The largest difference that is left uncorrected, so that rounding does not move the time.
const ROUNDING_MS: i64 = 10;
/// The largest correction that is made at once.
const DRIFT_MS_MAX: i64 = 2_000;
/// How long a larger difference must last before the time steps.
const PROBATION_MS: i64 = 15_000;
/// How long a node waits for a majority before it works by its own clock.
const MAJORITY_WAIT_MS: i64 = 30_000;
/// A single node holds deletion after a jump that is larger than this.
const JUMP_MS_MAX: i64 = HOUR_MS.cast_signed();
/// A single node holds deletion after it seems to have been stopped for longer than this.
const DOWNTIME_MS_MAX: i64 = DAY_MS.cast_signed();
/// The largest jump that a running single node follows, as it must after a suspension. After a larger
/// one, it keeps its former time at first.
const FOLLOWED_JUMP_MS_MAX: i64 = DAY_MS.cast_signed();
/// The same for the time that a single node seems to have been stopped.
const FOLLOWED_DOWNTIME_MS_MAX: i64 = 31 * DAY_MS.cast_signed();
/// The running time after which a single node follows a larger jump forward, so that a node that was
/// off for months serves with the right date even if no one confirms it.
const LARGE_JUMP_PROBATION_MS: i64 = DAY_MS.cast_signed();

// Each of two nodes can misread the agreed time, and prefer a clock of its own that is as far off again.
const _: () = assert!(4 * READING_ERROR_MS.unsigned_abs() < platform::CLOCK_SKEW_MS_MAX);

/// One reading of this machine's two clocks.
#[derive(Debug, Clone, Copy)]
pub(super) struct Reading {
    /// The time since the node started, which never jumps.
    pub(super) running_ms: i64,
    /// The machine's wall clock.
    pub(super) machine_ms: i64,
}

/// What a node remembers across a restart.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Saved {
    pub(super) now_ms: i64,
    /// Whether the node had no peer to compare its clock with.
    pub(super) is_alone: bool,
    /// Whether the node was waiting before it followed a large jump.
    pub(super) is_waiting: bool,
    /// The jump after which deletion is held, or 0.
    pub(super) jump_ms: i64,
}

/// A large jump of a single node's clock, because of which deletion is on hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct SuspectJump {
    /// How far the machine's clock has jumped. It is negative for a jump back.
    pub(super) jump_ms: i64,
    /// Whether the node's time has followed the jump.
    pub(super) is_followed: bool,
}

#[derive(Debug, Clone, Copy)]
enum Basis {
    /// The time is the machine's, which has not been compared with any other since `since_ms`.
    Unchecked { since_ms: i64 },
    /// The time is the running time plus `origin_ms`.
    Checked { origin_ms: i64 },
}

/// A change of the time by `by_ms`, and the running time at which it was first seen.
#[derive(Debug, Clone, Copy)]
struct Step {
    by_ms: i64,
    at_ms: i64,
}

/// A node's time, and how far it can be trusted.
#[derive(Debug)]
pub(super) struct Timeline {
    basis: Basis,
    is_alone: bool,
    /// The time before the node's last stop, or before it lost its peers.
    last_known_ms: Option<i64>,
    /// Whether the previous run ended before it had followed a large jump, which is then no downtime.
    stopped_in_doubt: bool,
    /// The step that the clocks call for, until it has lasted long enough.
    pending: Option<Step>,
    /// The sum of the jumps that the time has followed unconfirmed. Deletion is held meanwhile.
    held_jump_ms: Option<i64>,
    /// The machine's clock minus the running time, at the last comparison.
    machine_origin_ms: i64,
}

impl Timeline {
    /// Starts a timeline from what the node's previous run saved, if anything.
    pub(super) fn start(saved: Option<Saved>, reading: Reading) -> Self {
        let mut timeline = Self {
            basis: Basis::Unchecked { since_ms: reading.running_ms },
            is_alone: false,
            last_known_ms: saved.map(|saved| saved.now_ms),
            stopped_in_doubt: saved.is_some_and(|saved| saved.is_waiting),
            pending: None,
            held_jump_ms: saved.map(|saved| saved.jump_ms).filter(|jump_ms| *jump_ms != 0),
            machine_origin_ms: 0,
        };
        if saved.is_some_and(|saved| saved.is_alone) {
            timeline.compare(reading, &[], 1);
        }
        timeline
    }

    pub(super) fn now_ms(&self, reading: Reading) -> i64 {
        match self.basis {
            Basis::Unchecked { .. } => reading.machine_ms,
            Basis::Checked { origin_ms } => origin_ms + reading.running_ms,
        }
    }

    pub(super) fn is_settled(&self, reading: Reading) -> bool {
        match self.basis {
            Basis::Unchecked { since_ms } => reading.running_ms - since_ms >= MAJORITY_WAIT_MS,
            Basis::Checked { .. } => true,
        }
    }

    pub(super) fn may_delete(&self) -> bool {
        self.is_checked() && self.pending.is_none() && self.held_jump_ms.is_none()
    }

    /// Returns true if the time is in question, or if the machine's clock has jumped.
    pub(super) fn needs_comparison(&self, reading: Reading) -> bool {
        let moved_ms = reading.machine_ms - reading.running_ms - self.machine_origin_ms;
        !self.is_checked() || self.pending.is_some() || moved_ms.abs() > READING_ERROR_MS
    }

    /// Corrects the time. `peers_ms` are the clocks of the peers that responded, and `members`
    /// counts all nodes, including this one.
    pub(super) fn compare(&mut self, reading: Reading, peers_ms: &[i64], members: usize) {
        self.is_alone = members <= 1;
        self.machine_origin_ms = reading.machine_ms - reading.running_ms;
        if self.is_alone {
            return self.compare_alone(reading);
        }
        let mut clocks_ms = [peers_ms, &[reading.machine_ms]].concat();
        clocks_ms.sort_unstable();
        let majority = members.max(clocks_ms.len()) / 2 + 1;
        if clocks_ms.len() < majority {
            return self.compare_without_majority(reading, peers_ms.is_empty());
        }
        // Whatever the missing clocks show, the median of all clocks is in this range.
        let earliest_ms = clocks_ms[clocks_ms.len() - majority];
        let latest_ms = clocks_ms[majority - 1];
        let is_past = |known_ms: i64| earliest_ms + DRIFT_MS_MAX < known_ms;
        let agreed_ms = match self.basis {
            Basis::Checked { .. } => self.now_ms(reading).clamp(earliest_ms, latest_ms),
            Basis::Unchecked { .. } if self.last_known_ms.is_some_and(is_past) => latest_ms,
            Basis::Unchecked { .. } => earliest_ms,
        };
        // The machine's own clock is read without error, so it is preferred if it agrees.
        let target_ms = if (agreed_ms - reading.machine_ms).abs() <= READING_ERROR_MS {
            reading.machine_ms
        } else {
            agreed_ms
        };
        self.held_jump_ms = None;
        match self.basis {
            Basis::Checked { .. } => self.approach(reading, target_ms),
            Basis::Unchecked { .. } => self.set(reading, target_ms),
        }
    }

    fn compare_alone(&mut self, reading: Reading) {
        if !self.is_checked() {
            let stopped_ms = self.last_known_ms.unwrap_or(reading.machine_ms);
            let downtime_ms = reading.machine_ms - stopped_ms;
            self.set(reading, stopped_ms);
            if (0..=FOLLOWED_DOWNTIME_MS_MAX).contains(&downtime_ms) && !self.stopped_in_doubt {
                self.set(reading, reading.machine_ms);
                if downtime_ms > DOWNTIME_MS_MAX {
                    self.hold_deletion(downtime_ms);
                }
            }
        }
        self.approach(reading, reading.machine_ms);
    }

    /// Keeps the time, unless it may be the reason that no peer responds. After a long suspension,
    /// the node's certificate has expired, and only the machine's clock can tell.
    fn compare_without_majority(&mut self, reading: Reading, is_cut_off: bool) {
        let now_ms = self.now_ms(reading);
        let by_ms = reading.machine_ms - now_ms;
        if !is_cut_off || by_ms.abs() <= DAY_MS.cast_signed() {
            self.pending = None;
        } else if self.propose(reading, by_ms) >= MAJORITY_WAIT_MS {
            self.last_known_ms = Some(now_ms);
            self.pending = None;
            self.basis = Basis::Unchecked { since_ms: reading.running_ms };
        }
    }

    /// Moves the time to `target_ms`: at once if it is near, and otherwise after a wait.
    fn approach(&mut self, reading: Reading, target_ms: i64) {
        let by_ms = target_ms - self.now_ms(reading);
        if by_ms.abs() <= ROUNDING_MS {
            self.pending = None;
        } else if by_ms.abs() <= DRIFT_MS_MAX {
            self.set(reading, target_ms);
        } else if self.propose(reading, by_ms) >= self.probation_ms(by_ms) {
            self.set(reading, target_ms);
            if self.is_alone && by_ms.abs() > JUMP_MS_MAX {
                self.hold_deletion(by_ms);
            }
        }
    }

    /// Returns how long the clocks must call for a step before the time makes it.
    fn probation_ms(&self, by_ms: i64) -> i64 {
        let is_correction =
            self.held_jump_ms.is_some_and(|held_ms| (held_ms + by_ms).abs() <= JUMP_MS_MAX);
        if !self.is_alone || by_ms.abs() <= FOLLOWED_JUMP_MS_MAX || is_correction {
            PROBATION_MS
        } else if by_ms > 0 {
            LARGE_JUMP_PROBATION_MS
        } else {
            // New data would get old dates, and would expire as soon as the clock is corrected.
            i64::MAX
        }
    }

    /// Notes that the clocks call for a step, and returns for how long they have done so.
    fn propose(&mut self, reading: Reading, by_ms: i64) -> i64 {
        // A step whose size has changed by half or more is a new one.
        let is_same = |step: &Step| (1..=2).contains(&(2 * by_ms / step.by_ms));
        let same = self.pending.filter(is_same);
        let at_ms = same.map_or(reading.running_ms, |step| step.at_ms);
        self.pending = Some(Step { by_ms, at_ms });
        reading.running_ms - at_ms
    }

    fn set(&mut self, reading: Reading, now_ms: i64) {
        let origin_ms = now_ms - reading.running_ms;
        self.basis = Basis::Checked { origin_ms };
        self.pending = None;
    }

    /// Starts a hold, or ends the present one if this jump reverses its cause.
    fn hold_deletion(&mut self, jump_ms: i64) {
        let sum_ms = jump_ms + self.held_jump_ms.unwrap_or(0);
        self.held_jump_ms = (sum_ms.abs() > JUMP_MS_MAX).then_some(sum_ms);
    }

    /// Accepts the machine's clock on an operator's word. Returns false, and changes nothing, if the
    /// node has peers to compare its clock with.
    pub(super) fn confirm(&mut self, reading: Reading) -> bool {
        if self.is_alone {
            self.set(reading, reading.machine_ms);
            self.held_jump_ms = None;
        }
        self.is_alone
    }

    pub(super) fn suspect_jump(&self) -> Option<SuspectJump> {
        let is_large = |step: &Step| self.is_alone && step.by_ms.abs() > JUMP_MS_MAX;
        let pending_ms = self.pending.filter(is_large).map(|step| step.by_ms);
        let jump_ms = pending_ms.or(self.held_jump_ms)?;
        Some(SuspectJump { jump_ms, is_followed: pending_ms.is_none() })
    }

    /// Returns what the node should remember, or `None` while its time is unchecked.
    pub(super) fn to_saved(&self, reading: Reading) -> Option<Saved> {
        self.is_checked().then(|| Saved {
            now_ms: self.now_ms(reading),
            is_alone: self.is_alone,
            is_waiting: self.suspect_jump().is_some_and(|suspect| !suspect.is_followed),
            jump_ms: self.held_jump_ms.unwrap_or(0),
        })
    }

    fn is_checked(&self) -> bool {
        matches!(self.basis, Basis::Checked { .. })
    }
}
