//! A simulated agent, who takes breaks, accepts offers and plays the dialogues.
//!
//! The agent accepts simulated customers, and visitors that a person has transferred from the demo
//! page's queue. A chat whose customer has left gets one answer, because it would otherwise wait
//! forever. Other offers expire, which leaves them to the agents that people sign in as.

use std::time::Duration;

use client::{AgentLogin, AgentSessionEvent, AgentSessionHandle, Client, api};
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use platform::Random;
use tokio::time::{Instant, sleep, sleep_until};

use super::model::{BREAK_PERIOD, FLOWS, Member};
use super::sample::{DemoSpeaker, TRANSFERRED_VISITOR, Turn, late_answer};
use super::{MAIL_ACCOUNT, MESSENGER_ACCOUNT, VISITOR_ACCOUNT, customer};

/// The average time to accept an offer.
const ACCEPT_PAUSE: Duration = Duration::from_secs(3);
/// The average pause between two turns of a dialogue.
const TURN_PAUSE: Duration = Duration::from_secs(16);
/// The average pause in an agent's first conversation. It is short, so that handle times and ratings
/// appear soon after the start.
const QUICK_TURN_PAUSE: Duration = Duration::from_secs(2);
/// The shortest pause after a customer's turn. If a chat is closed sooner, the message counts as
/// unseen, and the ticket stays open.
const READING_PAUSE: Duration = Duration::from_secs(3);
/// The average time in wrap-up.
const WRAP_UP_PAUSE: Duration = Duration::from_secs(4);
/// The delay before an agent whose session has ended signs in again.
const SIGN_IN_PAUSE: Duration = Duration::from_secs(30);
/// The share by which each pause varies.
const SPREAD: f64 = 0.6;
/// The number of transcript items before the first turn: the opening, the greeting and the notice
/// that an agent joined.
const ITEMS_BEFORE_TURNS: u64 = 3;

/// Keeps an agent signed in and working until the future is dropped.
pub async fn work(client: &Client, member: &Member, random: &Random) {
    let started = Instant::now();
    loop {
        run_session(client, member, started, random).await;
        sleep(SIGN_IN_PAUSE).await;
    }
}

async fn run_session(client: &Client, member: &Member, started: Instant, random: &Random) {
    let mut session = client
        .agent()
        .start_session(AgentLogin { agent: member.agent.to_owned(), ..AgentLogin::default() });
    let handle = session.handle();
    // The agent's capacity bounds the number of tasks.
    let mut tasks = FuturesUnordered::new();
    let mut is_started = false;
    let mut pause = QUICK_TURN_PAUSE;
    loop {
        let event = tokio::select! {
            biased;
            Some(()) = tasks.next() => continue,
            event = session.next() => event,
        };
        match event {
            Some(AgentSessionEvent::Ready) if !is_started => {
                is_started = true;
                tasks.push(take_breaks(&handle, member, started).boxed());
            }
            // The conversation is left over from an earlier session or run.
            Some(AgentSessionEvent::Assigned(assigned)) if !is_started => {
                let summary = assigned.conversation.unwrap_or_default();
                let (id, epoch) = (summary.conversation_id, summary.owner_epoch);
                tasks.push(finish(&handle, id, epoch, Duration::ZERO).boxed());
            }
            Some(AgentSessionEvent::Offer(offer)) => {
                tasks.push(serve(client, &handle, offer, pause, random).boxed());
                pause = TURN_PAUSE;
            }
            Some(AgentSessionEvent::Ended(error)) => {
                return tracing::info!(%error, "a simulated agent was signed out");
            }
            Some(_) => {}
            None => return,
        }
    }
}

/// Sets the agent's status now and at the start of every break period.
async fn take_breaks(handle: &AgentSessionHandle, member: &Member, started: Instant) {
    loop {
        let period = started.elapsed().as_secs() / BREAK_PERIOD.as_secs();
        let reason = member.break_reason(period);
        let status = api::AgentStatus {
            ready: reason.is_none(),
            reason: reason.unwrap_or_default().to_owned(),
        };
        if let Err(error) = handle.set_status(status).await {
            tracing::info!(%error, "cannot set the status of a simulated agent");
        }
        sleep_until(started + Duration::from_secs((period + 1) * BREAK_PERIOD.as_secs())).await;
    }
}

/// Returns the turns to play in a conversation, or `None` if it is not for a simulated agent. A
/// dialogue that another agent began continues about where it stopped.
fn remaining_turns(summary: &api::ConversationSummary) -> Option<&'static [Turn]> {
    if [VISITOR_ACCOUNT, MESSENGER_ACCOUNT, MAIL_ACCOUNT].contains(&summary.account.as_str()) {
        return Some(TRANSFERRED_VISITOR);
    }
    if summary.asynchronous && FLOWS.iter().any(|flow| flow.account == summary.account) {
        return Some(late_answer(&summary.language));
    }
    let turns = customer::dialogue_of(&summary.customer)?.turns;
    let played = summary.last_sequence.saturating_sub(ITEMS_BEFORE_TURNS);
    Some(turns.get(usize::try_from(played).ok()?..).unwrap_or_default())
}

/// Accepts an offer and plays both sides of the dialogue, with about `pause` between turns.
async fn serve(
    client: &Client,
    handle: &AgentSessionHandle,
    offer: api::Offer,
    pause: Duration,
    random: &Random,
) {
    let summary = offer.conversation.clone().unwrap_or_default();
    let Some(turns) = remaining_turns(&summary) else {
        return;
    };
    handle.ack_offer(&offer.offer_id);
    sleep(random.jitter(ACCEPT_PAUSE, SPREAD)).await;
    let Ok(accepted) = handle.accept(&offer).await else {
        return; // The offer expired or was withdrawn.
    };
    let (id, epoch) = (summary.conversation_id, accepted.owner_epoch);
    sleep(random.jitter(QUICK_TURN_PAUSE, SPREAD)).await;
    for &(speaker, text) in turns {
        let is_sent = match speaker {
            DemoSpeaker::Agent => handle.reply(&id, epoch, text).await.is_ok(),
            DemoSpeaker::Customer => {
                let send = api::SendRequest {
                    conversation_id: id.clone(),
                    text: text.to_owned(),
                    ..Default::default()
                };
                client.customer().send(send).await.is_ok()
            }
        };
        if !is_sent {
            break;
        }
        let pause = random.jitter(pause, SPREAD);
        let is_customer = speaker == DemoSpeaker::Customer;
        sleep(if is_customer { pause.max(READING_PAUSE) } else { pause }).await;
    }
    finish(handle, id, epoch, random.jitter(WRAP_UP_PAUSE, SPREAD)).await;
}

/// Closes a conversation and ends its wrap-up. Refusals are ignored, because a supervisor or the
/// customer may have ended or taken the conversation.
async fn finish(handle: &AgentSessionHandle, id: String, epoch: u64, wrap_up: Duration) {
    let closed = handle.close(&id, epoch, "answered").await;
    let epoch = closed.map_or(epoch, |done| done.owner_epoch.max(epoch));
    sleep(wrap_up).await;
    handle.finish_wrap_up(&id, epoch).await.ok();
}

#[cfg(test)]
mod tests {
    use super::super::sample::DIALOGUES;
    use super::*;

    fn turns(account: &str, customer: &str, last_sequence: u64) -> Option<&'static [Turn]> {
        remaining_turns(&api::ConversationSummary {
            account: account.to_owned(),
            customer: customer.to_owned(),
            last_sequence,
            ..Default::default()
        })
    }

    #[test]
    fn requeued_dialogue_continues_where_it_stopped() {
        let all = DIALOGUES[0].turns;
        assert_eq!(turns("web-cn", "demo-0-a", 2), Some(all));
        assert_eq!(turns("web-cn", "demo-0-a", 5), Some(&all[2..]));
        assert_eq!(turns("web-cn", "demo-0-a", 99), Some(&all[..0]));
    }

    #[test]
    fn chat_whose_customer_has_left_gets_one_answer_and_real_mail_gets_none() {
        let mut summary = api::ConversationSummary {
            account: "web-de".to_owned(),
            language: "de".to_owned(),
            asynchronous: true,
            ..Default::default()
        };
        assert_eq!(remaining_turns(&summary), Some(late_answer("de")));
        summary.account = "mail-de".to_owned();
        assert_eq!(remaining_turns(&summary), None);
    }

    #[test]
    fn real_customers_are_served_only_after_a_transfer_from_the_demo_page() {
        assert_eq!(turns("web-cn", "ann", 2), None);
        assert_eq!(turns("demo", "ann", 9), Some(TRANSFERRED_VISITOR));
    }
}
