//! Retires a replaced key by itself, once every token that it signed with an expiry has expired.
//!
//! The control group's leader schedules the retirement of any replaced key that has none, so this also
//! covers the rotations of earlier releases.
//!
//! Invariant: a retirement cannot be undone, so a clock that is in doubt neither schedules nor makes one.

use std::time::Duration;

use kit::{CONTROL_GROUP, Credential, DAY_MS, HOUR_MS, Transaction};
use platform::config::AuthConfig;
use platform::keyring::KeyId;
use proto_api::v1::Refusal;

use crate::cluster_keys::KeyService;
use crate::cluster_keys::rotation::{KeyState, STATE_ID};

/// How often the leader looks at its replica of the schedule.
const INTERVAL: Duration = Duration::from_secs(10);

/// A retirement that is yet to come.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct ScheduledRetirement {
    /// The keys before this one are retired.
    #[prost(uint32, tag = "1")]
    before_key: u32,
    /// The start of a day in UTC, in Unix milliseconds. The schedule thus has at most one entry a day.
    #[prost(uint64, tag = "2")]
    pub(crate) due_wall_ms: u64,
}

/// Returns the longest lifetime of a token that expires, in milliseconds.
fn token_lifetime_ms(auth: &AuthConfig) -> u64 {
    let visitor_ms = u64::from(auth.visitor_days) * DAY_MS;
    let session_ms = u64::from(auth.session_hours) * HOUR_MS;
    visitor_ms.max(session_ms).max(Credential::LIFETIME_MS_MAX)
}

impl KeyState {
    /// Retires the keys before `id`, and drops the retirements that this makes needless.
    pub(crate) fn retire_before(&mut self, id: KeyId) {
        self.oldest_accepted = self.oldest_accepted.max(id);
        self.scheduled.retain(|retirement| retirement.before_key > self.oldest_accepted);
    }

    /// Makes the retirements that are due, and schedules one for the replaced keys that have none.
    fn advance(&mut self, now_ms: u64, token_lifetime_ms: u64) {
        let due = self.scheduled.iter().filter(|retirement| retirement.due_wall_ms <= now_ms);
        self.retire_before(due.map(|retirement| retirement.before_key).max().unwrap_or(0));

        let covered = self.scheduled.last().map_or(self.oldest_accepted, |last| last.before_key);
        if self.active <= covered.max(1) {
            return;
        }

        // The extra day is for the nodes that sign with the old key until they learn of the rotation.
        let due_wall_ms = (now_ms + token_lifetime_ms + DAY_MS).next_multiple_of(DAY_MS);
        self.scheduled.retain(|earlier| earlier.due_wall_ms < due_wall_ms);
        self.scheduled.push(ScheduledRetirement { before_key: self.active, due_wall_ms });
    }
}

impl KeyService {
    /// Brings the retirements of `state` up to this node's time, unless that is in doubt.
    pub(crate) fn advance_expiry(&self, state: &mut KeyState) {
        let context = &self.context;
        if context.env.clock.may_delete() {
            let lifetime_ms = token_lifetime_ms(&context.config.borrow().auth);
            state.advance(context.now_ms(), lifetime_ms);
        }
    }

    /// Keeps the schedule while this node leads the control group. Never returns.
    pub(crate) async fn expire_keys(self) {
        let context = &self.context;
        loop {
            context.env.timer_clock.wait_for_poll(INTERVAL).await;
            if context.store.replica(CONTROL_GROUP).is_some_and(|replica| replica.is_leader()) {
                context.tolerate("retire a replaced key", self.keep_schedule().await);
            }
        }
    }

    async fn keep_schedule(&self) -> Result<(), Refusal> {
        let store = &self.context.store;
        let Some(read) = store.local_control().get::<KeyState>(STATE_ID)? else {
            return Ok(());
        };
        let mut state = read.value.clone();
        self.advance_expiry(&mut state);
        if state == read.value {
            return Ok(());
        }

        let mut writes = Transaction::default();
        writes.update(&read, &state).use_reserve();
        let is_committed = store.commit(CONTROL_GROUP, writes).await?.is_some();
        if !is_committed || state.oldest_accepted == read.value.oldest_accepted {
            return Ok(());
        }
        tracing::info!(
            oldest_accepted = state.oldest_accepted,
            "retired the replaced cluster keys"
        );

        // An interrupted rotation leaves secrets under the old key, which keep it on the disks.
        self.reseal().await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIFETIME_MS: u64 = 180 * DAY_MS;

    fn oldest_accepted_on(state: &mut KeyState, day: u64) -> KeyId {
        state.advance(day * DAY_MS, LIFETIME_MS);
        state.oldest_accepted
    }

    #[test]
    fn each_key_retires_after_its_own_replacement_whatever_follows() {
        let mut state = KeyState { active: 2, ..KeyState::default() };
        state.advance(0, LIFETIME_MS);
        state.active = 3;
        state.advance(100 * DAY_MS, LIFETIME_MS);

        let oldest = [180, 181, 280, 281].map(|day| oldest_accepted_on(&mut state, day));
        assert_eq!(oldest, [0, 2, 2, 3]);
        assert_eq!(state.scheduled, []);
    }

    #[test]
    fn rotations_of_one_day_share_a_retirement_which_a_theft_overtakes() {
        let mut state = KeyState::default();
        for hour in 1..10 {
            state.active = hour + 1;
            state.advance(u64::from(hour) * HOUR_MS, LIFETIME_MS);
        }
        assert_eq!(state.scheduled.len(), 1);

        state.retire_before(state.active);
        assert_eq!(oldest_accepted_on(&mut state, 1), 10);
        assert_eq!(state.scheduled, []);
    }
}
