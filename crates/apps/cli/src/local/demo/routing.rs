//! The demo's routing configuration: the sample, extended by `routing.toml` in this directory.

use anyhow::ensure;
use client::{Client, api};

use super::VISITOR_ACCOUNT;

const ADDITIONS: &str = include_str!("routing.toml");
/// An agent of the sample who has the same name as the demo's `noah`, and their replacement.
const NAMESAKE: (&str, &str) = (
    "[agent.noah-bennett]\nname = \"Noah Bennett\"",
    "[agent.owen-parker]\nname = \"Owen Parker\"",
);
/// The version of the routing configuration that a cluster is created with.
const INITIAL_VERSION: u64 = 1;

/// Returns the demo's routing configuration as TOML.
pub fn routing_config() -> String {
    let sample = server::dev::SAMPLE_ROUTING_CONFIG.replace(NAMESAKE.0, NAMESAKE.1);
    format!("{ADDITIONS}\n{sample}")
}

/// Applies the demo's routing configuration to a data directory that was created without it.
///
/// # Errors
/// Fails without a change if the active configuration lacks the demo's channel account and has been
/// edited.
pub async fn ensure_applied(client: &Client) -> anyhow::Result<()> {
    let active = client.call(api::GetRoutingConfigRequest::default()).await?;
    if has_visitor_account(&active.toml.parse()?) {
        return Ok(());
    }
    ensure!(
        active.version == INITIAL_VERSION,
        "the routing configuration was edited and has no channel account `{VISITOR_ACCOUNT}`; \
         use an empty --data directory, or --no-demo"
    );
    let apply = api::ApplyRoutingConfigRequest {
        toml: routing_config(),
        expected_version: active.version,
        ..Default::default()
    };
    client.operator().apply_routing_config(apply).await?;
    Ok(())
}

fn has_visitor_account(config: &toml::Table) -> bool {
    let accounts = config.get("channel_account");
    accounts.is_some_and(|accounts| accounts.get(VISITOR_ACCOUNT).is_some())
}

#[cfg(test)]
mod tests {
    use server::dev::{SAMPLE_ROUTING_CONFIG, SITES};

    use super::super::model::{FLOWS, ROSTER};
    use super::super::sample::DIALOGUES;
    use super::super::{CARE_QUEUE, MAIL_ACCOUNT};
    use super::*;

    fn config() -> toml::Table {
        routing_config().parse().unwrap()
    }

    #[test]
    fn demo_configuration_is_valid() {
        let checked = server::check_routing_config_offline(&routing_config(), 0).unwrap();
        assert!(checked.errors.is_empty(), "{:?}", checked.errors);
        assert_eq!(routing_config().matches("Noah Bennett").count(), 1);
    }

    #[test]
    fn visitors_always_enter_the_concierge_queue() {
        let config = config();
        assert!(has_visitor_account(&config));
        assert!(!has_visitor_account(&SAMPLE_ROUTING_CONFIG.parse().unwrap()));
        let first = config["intake"][0].as_table().unwrap();
        assert_eq!(first.len(), 2, "the channel is the only criterion");
        assert_eq!(first["channel"], config["channel_account"]["demo"]["channel"]);
        assert_eq!(first["queue"].as_str(), Some("concierge"));
    }

    #[test]
    fn sample_mail_is_offered_to_no_agent() {
        let config = config();
        let channel = &config["channel_account"][MAIL_ACCOUNT]["channel"];
        let rules = config["intake"].as_array().unwrap();
        let rule = rules.iter().find(|rule| rule.get("channel") == Some(channel)).unwrap();
        assert_eq!(rule["queue"].as_str(), Some(CARE_QUEUE));
        assert_eq!(config["queue"][CARE_QUEUE]["distribution"].as_str(), Some("pick"));
    }

    #[test]
    fn multilingual_queue_sends_no_automatic_text() {
        assert!(config()["queue"]["concierge"].get("texts").is_none());
    }

    #[test]
    fn demo_people_and_sample_users_match_the_configuration() {
        let config = config();
        for member in &ROSTER {
            let site = config["agent"][member.agent]["site"].as_str();
            assert_eq!(site, Some(SITES[member.site].0));
        }
        for user in auth::SAMPLE_USERS.iter().filter(|user| !user.agent.is_empty()) {
            let name = config["agent"][user.agent]["name"].as_str();
            assert_eq!(name, Some(user.display_name));
        }
        for dialogue in DIALOGUES {
            let flow = FLOWS.iter().find(|flow| flow.queue == dialogue.queue).unwrap();
            let site = config["channel_account"][flow.account]["site"].as_str();
            assert_eq!(site, Some(SITES[flow.site].0));
            let applies = |rule: &&toml::Value| {
                rule.get("language").and_then(toml::Value::as_str) == Some(flow.language)
                    && (rule.get("topic"))
                        .is_none_or(|topic| topic.as_str() == Some(dialogue.topic))
            };
            let rule = config["intake"].as_array().unwrap().iter().find(applies);
            assert_eq!(rule.unwrap()["queue"].as_str(), Some(flow.queue));
        }
    }
}
