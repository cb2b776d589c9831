//! The agents on duty in all cells, and which of them may serve a customer.
//!
//! [`Staff::serving`] is the one answer to that question. Positions, wait estimates, the notice that
//! no one is there and the wallboard's alert all start from it.

use acd::agent::groups::{AgentGroup, ChannelCapacity};
use acd::{KindOfWork, State};
use types::ids::{CellTime, ChannelId, QueueId};

use crate::reports::RemoteQueues;

/// Agents who may serve the same customers.
#[derive(Debug, Clone)]
pub(crate) enum Group {
    Local(AgentGroup),
    Remote(AgentGroup),
    /// Another cell has agents for this queue, but has not said who they are: it runs release 0.3.0,
    /// or this replica has no report of it. They are assumed to serve all of the queue's customers.
    Undescribed {
        queue: QueueId,
        is_ready: bool,
        concurrency: u32,
    },
}

impl Group {
    /// Returns the capacity of the ready agents on a channel, or `None` if none of them takes it.
    pub(crate) fn capacity(&self, channel: &ChannelId) -> Option<ChannelCapacity> {
        match self {
            Self::Local(group) | Self::Remote(group) => group.capacity.get(channel).copied(),
            Self::Undescribed { is_ready, concurrency, .. } => {
                is_ready.then_some(ChannelCapacity { total: *concurrency, free: 0 })
            }
        }
    }

    pub(crate) fn is_local(&self) -> bool {
        matches!(self, Self::Local(_))
    }
}

/// The agents on duty in all cells.
#[derive(Debug, Clone, Default)]
pub(crate) struct Staff {
    groups: Vec<Group>,
}

impl Staff {
    pub(crate) fn read(state: &State, remote: &RemoteQueues, now: CellTime) -> Self {
        let mut groups = Vec::from_iter(state.agent_groups().into_iter().map(Group::Local));
        for (.., report) in remote.recent(now) {
            groups.extend(report.agents.iter().cloned().map(Group::Remote));

            let staffed = report.queues.iter().filter(|(_, queue)| queue.is_staffed);
            let undescribed = staffed.filter(|_| report.agents.is_empty());
            groups.extend(undescribed.map(|(queue, report)| Group::Undescribed {
                queue: queue.clone(),
                is_ready: report.has_ready_agent,
                concurrency: u32::try_from(report.in_progress.max(1)).unwrap_or(u32::MAX),
            }));
        }

        // A new leader or a follower has no reports, but the log says which queues other cells staff.
        let is_reported = |queue| remote.of(queue, now).any(|(.., report)| report.is_staffed);
        let unreported = state.meta().shared_queues.iter().filter(|queue| !is_reported(queue));
        groups.extend(unreported.map(|queue| Group::Undescribed {
            queue: queue.clone(),
            is_ready: true,
            concurrency: 0,
        }));
        Self { groups }
    }

    pub(crate) fn len(&self) -> usize {
        self.groups.len()
    }

    /// Returns the groups that may serve a kind of work, each with its index.
    pub(crate) fn serving<'s>(
        &'s self,
        state: &'s State,
        kind: KindOfWork<'s>,
    ) -> impl Iterator<Item = (usize, &'s Group)> {
        self.groups.iter().enumerate().filter(move |(_, group)| match group {
            Group::Local(group) | Group::Remote(group) => state.may_serve(group, kind),
            Group::Undescribed { queue, .. } => queue == kind.queue,
        })
    }

    /// Returns the groups for which a kind of work waits. Overflow skips the steps at which no agent is
    /// signed in, whatever channels they take, so this does too.
    pub(crate) fn awaited_by<'s>(
        &'s self,
        state: &'s State,
        kind: KindOfWork<'s>,
    ) -> Vec<(usize, &'s Group)> {
        let steps = state.queue(kind.queue).map_or(0, |queue| queue.config.overflow.len());
        let last = u8::try_from(steps).unwrap_or(u8::MAX).max(kind.overflow_steps);
        let at_step = |overflow_steps| KindOfWork { overflow_steps, ..kind };

        let is_staffed = |step: &u8| {
            self.groups.iter().any(|group| match group {
                Group::Local(group) | Group::Remote(group) => {
                    state.is_admitted(group, at_step(*step))
                }
                Group::Undescribed { queue, .. } => queue == kind.queue,
            })
        };
        let step = (kind.overflow_steps..last).find(is_staffed).unwrap_or(last);
        self.serving(state, at_step(step)).collect()
    }
}
