//! The surge of chats that a newcomer starts on the demo page, whose `surge.js` plays the customers.
//!
//! At most hours, one or two sites are closed. While the surge lasts, the simulated agents of its
//! queue therefore work outside their shifts, so that every site can take a share.

use std::time::Duration;

use client::{Client, api};
use tokio::sync::watch;
use tokio::time::sleep;

use super::routing::routing_config;

/// Frankfurt's website. Its other customers write in German, and never enter [`QUEUE`].
const ACCOUNT: &str = "web-de";
/// A queue that has agents at every site.
const QUEUE: &str = "travel-en";
/// How often the demo looks for the surge's chats.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// The most conversations that are examined, which is more than the queue's agents can have.
const LISTED_MAX: u32 = 200;

/// Returns true if a conversation belongs to a surge.
pub fn includes(conversation: &api::ConversationSummary) -> bool {
    conversation.account == ACCOUNT && conversation.queue == QUEUE
}

/// Returns the IDs of the agents who are called in for a surge.
pub fn agents_on_call() -> Vec<String> {
    let Ok(config) = codec::routing_toml::parse(&routing_config()) else {
        return Vec::new();
    };
    let queues = config.queues.iter().filter(|(id, _)| id.as_str() == QUEUE);
    let requirements = Vec::from_iter(queues.flat_map(|(_, queue)| &queue.requires));
    let qualified = (config.agents.iter())
        .filter(|(_, agent)| requirements.iter().all(|required| required.is_met_by(agent)));
    qualified.map(|(id, _)| id.to_string()).collect()
}

/// Publishes whether a surge has open chats, until the future is dropped.
pub async fn detect(client: &Client, is_surging: watch::Sender<bool>) {
    loop {
        sleep(CHECK_INTERVAL).await;
        let request = api::ListConversationsRequest {
            queue: QUEUE.to_owned(),
            page_size: LISTED_MAX,
            ..Default::default()
        };
        match client.call(request).await {
            Ok(listed) => {
                let has_chats = listed.conversations.iter().any(includes);
                is_surging.send_if_modified(|had| std::mem::replace(had, has_chats) != has_chats);
            }
            Err(error) => tracing::info!(%error, "cannot look for a surge"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::customer::dialogue_of;
    use super::super::model::{PLACES, company, is_simulated};
    use super::*;

    #[test]
    fn every_site_has_simulated_agents_on_call() {
        let on_call = agents_on_call();
        let mut members = company().unwrap().members;
        members.retain(|member| is_simulated(member) && on_call.contains(&member.agent));
        for place in PLACES {
            let local = members.iter().filter(|member| member.profile.site.as_str() == place.site);
            assert!(local.count() >= 2, "{}", place.site);
        }
    }

    #[test]
    fn queues_are_balanced() {
        let config = codec::routing_toml::parse(&routing_config()).unwrap();
        assert!(config.queues.values().all(|queue| queue.local_wait_ms == 0));
    }

    #[test]
    fn only_the_demo_page_sends_the_surges_chats() {
        let page = include_str!("../../console/ui/demo/surge.js");
        for part in [ACCOUNT, QUEUE, "demo-1-", dialogue_of("demo-1-a").unwrap().opening] {
            assert!(page.contains(part), "{part}");
        }
        let flows = company().unwrap().flows;
        let flow = flows.iter().find(|flow| flow.queue.as_str() == QUEUE).unwrap();
        assert!(flow.accounts.iter().all(|account| account.as_str() != ACCOUNT));
    }
}
