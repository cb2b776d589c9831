//! A simulated customer, who opens a conversation, waits for an agent and may rate the result.
//!
//! The customer's ID names the dialogue. The agent who accepts the conversation plays the remaining
//! turns of both sides, so customers and agents share no state.

use std::time::Duration;

use client::api::{self, ConversationState};
use client::{CallError, Client};
use contact::surveys::v1::{AnswerSurveyRequest, SurveyAnswers};
use platform::Random;
use reports::reporting::sample::company::{Flow, HANDLE_MS, SURVEY_PERCENT, score};
use tokio::time::timeout;

use super::choose;
use super::model::PLACES;
use super::sample::{self, DIALOGUES, DemoDialogue};
use crate::scripted::ScriptedCustomer;

/// The prefix of the IDs of simulated customers.
const ID_PREFIX: &str = "demo-";
/// The share by which the patience of individual customers differs from the mean.
const PATIENCE_SPREAD: f64 = 0.75;
/// How long a customer stays after being answered. Only a conversation that a person has taken over
/// or put on hold lasts this long.
const STAY_MAX: Duration = Duration::from_millis(3 * HANDLE_MS);

/// Returns the dialogue of a simulated customer, or `None` for any other customer.
pub fn dialogue_of(customer: &str) -> Option<&'static DemoDialogue> {
    let (index, _) = customer.strip_prefix(ID_PREFIX)?.split_once('-')?;
    DIALOGUES.get(index.parse::<usize>().ok()?)
}

/// Plays one customer of `flow`, from the first message until the conversation ends.
///
/// `number` counts the flow's customers, who take its dialogues in turn.
pub async fn visit(
    client: &Client,
    flow: &Flow,
    number: usize,
    random: &Random,
) -> Result<(), CallError> {
    let Some(request) = open_request(flow, number, random) else {
        return Ok(());
    };
    let customers = client.customer();
    let conversation_id = customers.open(request).await?.conversation_id;
    let mut customer = ScriptedCustomer::connect(client, &conversation_id);
    let patience = random.jitter(Duration::from_millis(flow.patience_ms), PATIENCE_SPREAD);
    if !stays_to_the_end(&mut customer, patience).await {
        let close = api::CloseRequest { conversation_id, ..Default::default() };
        customers.close(close).await?;
    } else if random.below(100) < SURVEY_PERCENT {
        let overall = score(random.below(100));
        let similar = || (overall + score(random.below(100))) / 2;
        let answer = AnswerSurveyRequest {
            request_id: String::new(),
            survey_id: conversation_id,
            answers: Some(SurveyAnswers {
                score: overall,
                speed: similar(),
                resolution: similar(),
                attitude: similar(),
                comment: String::new(),
            }),
        };
        client.call(answer).await?;
    }
    Ok(())
}

fn open_request(flow: &Flow, number: usize, random: &Random) -> Option<api::OpenRequest> {
    let language = PLACES.iter().find(|place| place.site == flow.site.as_str())?.language;
    let account = choose(&Vec::from_iter(&flow.accounts), random)?;
    let fitting: Vec<usize> = (0..DIALOGUES.len())
        .filter(|index| DIALOGUES[*index].queue == flow.queue.as_str())
        .collect();
    let index = fitting[number.checked_rem(fitting.len())?];
    let (given_names, family_names) = sample::names(language);
    let (given, family) = (choose(given_names, random)?, choose(family_names, random)?);
    Some(api::OpenRequest {
        account: account.to_string(),
        customer: format!("{ID_PREFIX}{index}-{:010x}", random.below(1 << 40)),
        display_name: match language {
            "zh" => format!("{family}{given}"),
            _ => format!("{given} {family}"),
        },
        language: language.to_owned(),
        topics: vec![DIALOGUES[index].topic.to_owned()],
        text: DIALOGUES[index].opening.to_owned(),
        ..Default::default()
    })
}

/// Follows a conversation. Returns false if the customer gives up before it ends.
async fn stays_to_the_end(customer: &mut ScriptedCustomer, patience: Duration) -> bool {
    use ConversationState::{Abandoned, Active, Closed, OnHold, WrapUp};
    const ANSWERED: &[ConversationState] = &[Active, OnHold, WrapUp, Closed, Abandoned];
    const ENDED: &[ConversationState] = &[WrapUp, Closed, Abandoned];
    let answered = customer.wait_until(|now| ANSWERED.contains(&now.state));
    if timeout(patience, answered).await.is_err() {
        return false;
    }
    timeout(STAY_MAX, customer.wait_until(|now| ENDED.contains(&now.state))).await.is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn customer_id_names_a_dialogue_of_the_flow() {
        let random = Random::from_seed(1);
        let company = super::super::model::company().unwrap();
        let is_played = |flow: &&Flow| flow.queue.as_str() != "concierge";
        for flow in company.flows.iter().filter(is_played) {
            let request = open_request(flow, 0, &random).unwrap();
            let dialogue = dialogue_of(&request.customer).unwrap();
            assert_eq!(dialogue.queue, flow.queue.as_str());
            assert_eq!(dialogue.opening, request.text);
        }
        for other in ["ann", "demo-", "demo-x-1", "demo-9999-1"] {
            assert!(dialogue_of(other).is_none(), "{other}");
        }
    }

    #[test]
    fn simulated_customers_differ_and_stay_out_of_the_concierge_queue() {
        let random = Random::from_seed(1);
        let company = super::super::model::company().unwrap();
        for flow in company.flows.iter().filter(|flow| flow.queue.as_str() != "concierge") {
            for account in &flow.accounts {
                assert!(!account.as_str().starts_with("demo"), "{}: {account}", flow.queue);
            }
            let texts = (0..5).map(|number| open_request(flow, number, &random).unwrap().text);
            assert_eq!(std::collections::BTreeSet::from_iter(texts).len(), 5, "{}", flow.queue);
        }
    }
}
