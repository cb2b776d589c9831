//! Tracks agent heartbeats in the leader's memory and derives changes to each agent's presence
//! lease (alive, suspect, lost or gone) from them.
//!
//! Only state changes are written to the log, and a new leader gives every lease its full timeout
//! again, except that it soon stops offering work to the agents of a site that it cannot reach. The state
//! machine applies the changes, and the caller provides the time.

use std::collections::BTreeMap;

use acd::command::LeaseState;
use types::ids::{AgentId, NodeId, Session};

/// The timeouts of one agent's presence lease, in milliseconds since the last heartbeat.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeaseTimeouts {
    /// The interval between heartbeats. An agent who has been silent for less is not lost.
    pub heartbeat_ms: u64,
    /// Time without a heartbeat after which the agent is suspect and gets no new offers.
    pub suspect_ms: u64,
    /// Like `suspect_ms`, for an agent who has sent this leader no heartbeat at all.
    pub unheard_ms: u64,
    /// Time after which the session ends.
    pub gone_ms: u64,
}

/// An agent's session and presence lease as recorded in the state machine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SessionLease {
    /// The agent who holds the session.
    pub agent: AgentId,
    /// The agent's current session.
    pub session: Session,
    /// The agent's presence (alive, suspect or lost) as recorded in the state machine.
    pub lease: LeaseState,
    /// The timeouts that apply to this agent.
    pub timeouts: LeaseTimeouts,
    /// True if the agent was already marked as lost and their edge has since become unreachable, so
    /// that conversations that were still waiting out their queue's `agent_lost` timeout must be
    /// handled now.
    pub overdue: bool,
}

#[derive(Debug, Clone, Copy)]
struct LastHeartbeat {
    session: Session,
    at_ms: u64,
    /// The edge that delivered the heartbeat, or `None` if this leader has not received one yet.
    edge: Option<NodeId>,
}

/// The last heartbeat of each agent.
#[derive(Debug, Default)]
pub struct LeaseTracker {
    heartbeats: BTreeMap<AgentId, LastHeartbeat>,
}

impl LeaseTracker {
    /// Records a heartbeat for `session` of `agent`, received through `edge`.
    pub fn record_heartbeat(
        &mut self,
        agent: &AgentId,
        session: Session,
        edge: NodeId,
        now_ms: u64,
    ) {
        let heartbeat = LastHeartbeat { session, at_ms: now_ms, edge: Some(edge) };
        match self.heartbeats.get_mut(agent) {
            Some(entry) => *entry = heartbeat,
            None => {
                self.heartbeats.insert(agent.clone(), heartbeat);
            }
        }
    }

    /// Returns the edge that delivered an agent's last heartbeat.
    pub fn edge(&self, agent: &AgentId) -> Option<NodeId> {
        self.heartbeats.get(agent).and_then(|last_heartbeat| last_heartbeat.edge)
    }

    /// Compares the sessions in the state machine with the recorded heartbeats and returns the
    /// changes to agents' presence leases to propose. The timer of a session without a heartbeat
    /// starts now, so a new leader grants the full timeout.
    ///
    /// `lost_ms` returns the time without a heartbeat after which an agent is lost. That depends on
    /// each of the agent's conversations, so it is called only for an agent whose heartbeat is late.
    pub fn changes(
        &mut self,
        sessions: &[SessionLease],
        now_ms: u64,
        lost_ms: impl Fn(&AgentId) -> u64,
    ) -> Vec<(AgentId, Session, LeaseState)> {
        let mut changes = Vec::new();
        let mut kept = BTreeMap::new();
        for recorded in sessions {
            let last_heartbeat = match self.heartbeats.get(&recorded.agent) {
                Some(&last_heartbeat) if last_heartbeat.session == recorded.session => {
                    last_heartbeat
                }
                _ => LastHeartbeat { session: recorded.session, at_ms: now_ms, edge: None },
            };
            kept.insert(recorded.agent.clone(), last_heartbeat);
            let mut timeouts = recorded.timeouts;
            if last_heartbeat.edge.is_none() {
                timeouts.suspect_ms = timeouts.unheard_ms;
            }
            let silent_ms = now_ms.saturating_sub(last_heartbeat.at_ms);
            let due = state_after(silent_ms, timeouts, || lost_ms(&recorded.agent));
            let report_again = recorded.overdue && due == LeaseState::Lost;
            if report_again || should_propose(recorded.lease, due, last_heartbeat.edge.is_some()) {
                changes.push((recorded.agent.clone(), recorded.session, due));
            }
        }
        self.heartbeats = kept;
        changes
    }
}

fn state_after(silent_ms: u64, timeouts: LeaseTimeouts, lost_ms: impl Fn() -> u64) -> LeaseState {
    if silent_ms >= timeouts.gone_ms {
        LeaseState::Gone
    } else if silent_ms >= timeouts.heartbeat_ms && silent_ms >= lost_ms() {
        LeaseState::Lost
    } else if silent_ms >= timeouts.suspect_ms {
        LeaseState::Suspect
    } else {
        LeaseState::Alive
    }
}

/// Returns true if the agent's presence should change from `now` to `due`: either it gets worse
/// (such as from suspect to lost), or it returns to alive and a heartbeat confirms that.
fn should_propose(now: LeaseState, due: LeaseState, has_heartbeat: bool) -> bool {
    let rank = |state| match state {
        LeaseState::Alive => 0,
        LeaseState::Suspect => 1,
        LeaseState::Lost => 2,
        LeaseState::Gone => 3,
    };
    due != now && (rank(due) > rank(now) || (due == LeaseState::Alive && has_heartbeat))
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUTS: LeaseTimeouts = LeaseTimeouts {
        heartbeat_ms: 5_000,
        suspect_ms: 15_000,
        unheard_ms: 15_000,
        gone_ms: 3_600_000,
    };

    const LOST_MS: u64 = 60_000;
    const EDGE: NodeId = NodeId(3);

    fn ana(lease: LeaseState) -> SessionLease {
        let agent = AgentId::new("ana").expect("well formed");
        SessionLease { agent, session: Session(7), lease, timeouts: TIMEOUTS, overdue: false }
    }

    fn due(leases: &mut LeaseTracker, lease: LeaseState, now_ms: u64) -> Option<LeaseState> {
        leases.changes(&[ana(lease)], now_ms, |_| LOST_MS).pop().map(|(_, _, state)| state)
    }

    #[test]
    fn silence_degrades_lease_and_heartbeat_restores_it() {
        let mut leases = LeaseTracker::default();
        leases.record_heartbeat(&ana(LeaseState::Alive).agent, Session(7), EDGE, 0);
        assert_eq!(due(&mut leases, LeaseState::Alive, 14_999), None);
        assert_eq!(due(&mut leases, LeaseState::Alive, 15_000), Some(LeaseState::Suspect));
        assert_eq!(due(&mut leases, LeaseState::Suspect, 59_999), None);
        assert_eq!(due(&mut leases, LeaseState::Suspect, 60_000), Some(LeaseState::Lost));
        leases.record_heartbeat(&ana(LeaseState::Alive).agent, Session(7), EDGE, 61_000);
        assert_eq!(due(&mut leases, LeaseState::Lost, 61_001), Some(LeaseState::Alive));
        assert_eq!(due(&mut leases, LeaseState::Alive, 3_700_000), Some(LeaseState::Gone));
    }

    #[test]
    fn overdue_work_reports_lost_again_after_full_timeout() {
        let mut leases = LeaseTracker::default();
        let overdue = SessionLease { overdue: true, ..ana(LeaseState::Lost) };
        let mut at = |now_ms| leases.changes(std::slice::from_ref(&overdue), now_ms, |_| LOST_MS);
        assert_eq!(at(0), []);
        assert_eq!(at(59_999), [], "a new leader grants the full timeout");
        assert_eq!(at(60_000).len(), 1);
    }

    #[test]
    fn lost_timeout_is_computed_only_for_a_late_heartbeat() {
        let mut leases = LeaseTracker::default();
        let sessions = [ana(LeaseState::Alive)];
        leases.record_heartbeat(&sessions[0].agent, Session(7), EDGE, 0);
        let on_time = leases.changes(&sessions, 4_999, |_| panic!("the heartbeat is not late"));
        assert_eq!(on_time, []);
        let late = leases.changes(&sessions, 10_000, |_| 10_000);
        assert_eq!(late[0].2, LeaseState::Lost, "even before being suspect");
    }

    #[test]
    fn new_leader_grants_full_timeout() {
        let mut leases = LeaseTracker::default();
        assert_eq!(due(&mut leases, LeaseState::Alive, 1_000_000), None);
        assert_eq!(due(&mut leases, LeaseState::Alive, 1_014_999), None);
        assert_eq!(due(&mut leases, LeaseState::Alive, 1_015_000), Some(LeaseState::Suspect));
    }

    #[test]
    fn agent_who_has_not_reached_the_new_leader_is_suspect_sooner() {
        let timeouts = LeaseTimeouts { unheard_ms: 2_000, ..TIMEOUTS };
        let sessions = [SessionLease { timeouts, ..ana(LeaseState::Alive) }];
        let mut leases = LeaseTracker::default();
        assert_eq!(leases.changes(&sessions, 0, |_| LOST_MS), []);
        assert_eq!(leases.changes(&sessions, 2_000, |_| LOST_MS)[0].2, LeaseState::Suspect);
        leases.record_heartbeat(&sessions[0].agent, Session(7), EDGE, 2_000);
        assert_eq!(leases.changes(&sessions, 7_000, |_| LOST_MS), []);
    }

    #[test]
    fn new_leader_needs_heartbeat_to_mark_agent_alive() {
        let mut leases = LeaseTracker::default();
        assert_eq!(due(&mut leases, LeaseState::Suspect, 1_000), None);
        leases.record_heartbeat(&ana(LeaseState::Suspect).agent, Session(7), EDGE, 1_100);
        assert_eq!(due(&mut leases, LeaseState::Suspect, 1_200), Some(LeaseState::Alive));
    }

    #[test]
    fn heartbeat_from_older_session_is_ignored() {
        let mut leases = LeaseTracker::default();
        leases.record_heartbeat(&ana(LeaseState::Alive).agent, Session(6), EDGE, 0);
        assert_eq!(
            due(&mut leases, LeaseState::Alive, 20_000),
            None,
            "the timer starts now, not at the old heartbeat"
        );
    }
}
