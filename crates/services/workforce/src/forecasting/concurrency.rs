//! How many conversations routing gives a queue's agents at once.

use std::collections::BTreeMap;

use kit::staffs;
use reports::MeasureRow;
use types::ids::ChannelId;
use types::routing_config::{AgentProfile, ChannelConfig, RoutingConfig};

use crate::forecasting::settings::CONCURRENCY_MAX;

/// Returns how many conversations of a channel an agent can have at once.
fn of_agent(agent: &AgentProfile, id: &ChannelId, channel: &ChannelConfig) -> u32 {
    // An agent who holds several mails still writes one at a time.
    let single = (channel.exclusive || channel.interruptible).then_some(1);
    let limits = [channel.count_max, agent.count_max.get(id).copied(), single];
    limits.into_iter().flatten().fold(agent.capacity / channel.cost.max(1), u32::min)
}

/// Returns true if a channel account or an intake rule sends a channel's conversations to a queue. A
/// rule for every channel does not count for calls, or one phone line would decide for all queues.
fn can_reach(config: &RoutingConfig, channel: &ChannelId, queue: &str) -> bool {
    let is_call = config.channels.get(channel).is_some_and(|found| found.exclusive);
    let has_rule = config.intake.iter().any(|rule| {
        rule.queue.as_str() == queue && rule.channel.as_ref().map_or(!is_call, |own| own == channel)
    });
    let mut accounts = config.channel_accounts.values();
    accounts
        .any(|account| account.channel == *channel && (has_rule || account.queue.as_str() == queue))
}

/// Returns the mean concurrency of a queue's agents, from 1 to [`CONCURRENCY_MAX`].
///
/// `handled` has the recent measures by queue and channel. Each channel counts by its share of the
/// queue's handle time. Without any, the channel with the lowest concurrency counts, so that the queue
/// is not understaffed. Mail counts only if `has_mail`, because it is otherwise forecast on its own.
pub(crate) fn of_queue(
    config: &RoutingConfig,
    queue: &str,
    handled: &[MeasureRow],
    has_mail: bool,
) -> f64 {
    let agents = config.agents.iter().filter(|(id, _)| staffs(config, id.as_str(), queue));
    let agents = Vec::from_iter(agents.map(|(_, profile)| profile));
    let mut by_channel = BTreeMap::new();
    for (id, channel) in &config.channels {
        let counts = agents.iter().map(|agent| of_agent(agent, id, channel));
        let counts = Vec::from_iter(counts.filter(|count| *count > 0).map(f64::from));
        if !counts.is_empty() && (has_mail || !channel.interruptible) {
            by_channel.insert(id, counts.iter().sum::<f64>() / counts.len() as f64);
        }
    }

    let mut conversation_s = 0.0;
    let mut agent_s = 0.0;
    for (id, concurrency) in &by_channel {
        let row = handled.iter().find(|row| row.names == [queue, id.as_str()]);
        let handle_s = row.and_then(|row| Some(row.value("handled")? * row.value("aht")?));
        conversation_s += handle_s.unwrap_or(0.0);
        agent_s += handle_s.unwrap_or(0.0) / concurrency;
    }
    if agent_s > 0.0 {
        return (conversation_s / agent_s).clamp(1.0, CONCURRENCY_MAX);
    }

    let lowest = |is_counted: &dyn Fn(&ChannelId) -> bool| {
        let counted = by_channel.iter().filter(|(id, _)| is_counted(id));
        counted.map(|(_, concurrency)| *concurrency).reduce(f64::min)
    };
    // Only transfers and overflow reach some queues, and can bring any channel.
    let found = lowest(&|id| can_reach(config, id, queue)).or_else(|| lowest(&|_| true));
    found.unwrap_or(1.0).min(CONCURRENCY_MAX)
}
