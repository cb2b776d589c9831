//! The demo's routing configuration: the sample, extended by `routing.toml` in this directory.

use anyhow::ensure;
use client::{Client, api};

use super::VISITOR_ACCOUNT;

const ADDITIONS: &str = include_str!("routing.toml");
/// The passages of the sample that the demo replaces, in order.
const REPLACEMENTS: [(&str, &str); 3] = [
    // This agent has the same name as the demo's `noah`.
    (
        "[agent.noah-bennett]\nname = \"Noah Bennett\"",
        "[agent.owen-parker]\nname = \"Owen Parker\"",
    ),
    // Every agent in Frankfurt serves the German queue, so that each shift has enough of them.
    (
        concat!(
            "skills = { account = 2 }\nlanguages = { de = 4 }\n",
            "overflow = [{ after = \"10m\", any_agent = true }]"
        ),
        "languages = { de = 4 }",
    ),
    // Agents with other skills help within the service level's time, so that they can cover breaks.
    ("overflow = [{ after = \"10m\"", "overflow = [{ after = \"15s\""),
];
/// The version of the routing configuration that a cluster is created with.
const INITIAL_VERSION: u64 = 1;

/// Returns the demo's routing configuration as TOML.
pub fn routing_config() -> String {
    let mut sample = server::dev::SAMPLE_ROUTING_CONFIG.to_owned();
    for (old, new) in REPLACEMENTS {
        sample = sample.replace(old, new);
    }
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
    use server::dev::SAMPLE_ROUTING_CONFIG;

    use super::super::model::{PLACES, company};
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
        for place in PLACES {
            assert_eq!(config["site"][place.site]["time_zone"].as_str(), Some(place.time_zone));
            let site = config["channel_account"][place.concierge_account]["site"].as_str();
            assert_eq!(site, Some(place.site));
        }
        for user in auth::SAMPLE_USERS.iter().filter(|user| !user.agent.is_empty()) {
            let name = config["agent"][user.agent]["name"].as_str();
            assert_eq!(name, Some(user.display_name));
        }
        let flows = company().unwrap().flows;
        for dialogue in DIALOGUES {
            let flow = flows.iter().find(|flow| flow.queue.as_str() == dialogue.queue).unwrap();
            let place = PLACES.iter().find(|place| place.site == flow.site.as_str()).unwrap();
            let applies = |rule: &&toml::Value| {
                rule.get("language").and_then(toml::Value::as_str) == Some(place.language)
                    && (rule.get("topic"))
                        .is_none_or(|topic| topic.as_str() == Some(dialogue.topic))
            };
            let rule = config["intake"].as_array().unwrap().iter().find(applies);
            assert_eq!(rule.unwrap()["queue"].as_str(), Some(dialogue.queue));
        }
    }
}
