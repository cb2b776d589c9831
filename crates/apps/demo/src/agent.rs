//! A simulated agent, who works their shifts, accepts offers and plays the dialogues.
//!
//! The agent accepts simulated customers, and visitors that a person has transferred from the demo
//! page's queue. A chat whose customer has left gets one answer, because it would otherwise wait
//! forever. Other offers expire, which leaves them to the agents that people sign in as.

use std::time::Duration;

use cli_services::support::dialogue::Speaker;
use client::{AgentLogin, AgentSessionHandle, Client, api};
use platform::real::SystemClock;
use platform::{Random, WallClock as _};
use reports::reporting::sample::company::{Activity, HANDLE_MS, Member, WRAP_UP_MS};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::sample::{TRANSFERRED_VISITOR, Turn, farewell, late_answer};
use super::{customer, surge};
use crate::scripted::{AgentScript, Assignment, ScriptedAgent};

/// The average time to accept an offer.
const ACCEPT_PAUSE: Duration = Duration::from_secs(3);
/// The average length of a simulated customer's dialogue.
const DIALOGUE_TIME: Duration = Duration::from_millis(HANDLE_MS - WRAP_UP_MS);
/// The dialogues that begin this soon after the start are shortened, as if they were under way. They
/// would otherwise end together, and no handle time or rating would appear for minutes.
const WARM_UP: Duration = Duration::from_secs(60);
/// The shortest time that an agent takes to reply. If a chat is closed sooner after a customer's
/// message, the message counts as unseen, and the ticket stays open.
const REPLY_PAUSE_MIN: Duration = Duration::from_secs(3);
/// The longest average time that an agent takes to reply. It keeps the queues' timers from expiring.
const REPLY_PAUSE_MAX: Duration = Duration::from_secs(25);
/// How many times as long as an agent a customer takes to reply.
const CUSTOMER_SLOWNESS: u32 = 4;
/// How often an agent compares the time with their shift.
const SHIFT_CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// How often an agent repeats their status, because missed offers make them not ready.
const STATUS_REPEAT_MS: u64 = 300_000;
/// How often an agent who is signed out checks whether to sign in.
const SIGN_IN_PAUSE: Duration = Duration::from_secs(30);
/// The share by which each pause varies.
const SPREAD: f64 = 0.4;
/// The number of transcript items before the first turn: the opening, the greeting and the notice
/// that an agent joined.
const ITEMS_BEFORE_TURNS: u64 = 3;

/// When an agent works: in their shifts and, if they are on call, during a surge.
pub struct Duty<'a> {
    pub member: &'a Member,
    pub is_on_call: bool,
    pub is_surging: watch::Receiver<bool>,
}

impl Duty<'_> {
    fn activity(&self, now_ms: u64) -> Activity {
        if self.is_on_call && *self.is_surging.borrow() {
            Activity::Ready
        } else {
            self.member.activity(now_ms)
        }
    }

    /// Waits for `pause`, or until a surge starts or ends.
    async fn wait(&mut self, pause: Duration) {
        timeout(pause, self.is_surging.changed()).await.ok();
    }
}

/// Works an agent's shifts until the future is dropped.
pub async fn work(client: &Client, mut duty: Duty<'_>, random: &Random) {
    let started = Instant::now();
    loop {
        if duty.activity(SystemClock.now_ms()) != Activity::Off {
            run_session(client, &mut duty, started, random).await;
        }
        duty.wait(SIGN_IN_PAUSE).await;
    }
}

/// Works until the shift has ended and the last conversation is finished.
async fn run_session(client: &Client, duty: &mut Duty<'_>, started: Instant, random: &Random) {
    let login = AgentLogin { agent: duty.member.agent.clone(), ..AgentLogin::default() };
    let mut session = client.agent().start_session(login);
    let script = DemoAgent { client, handle: session.handle(), started, random };
    let mut agent = ScriptedAgent::new(&script);
    if let Err(error) = agent.work(&mut session, follow_shift(&script.handle, duty)).await {
        return tracing::info!(%error, "a simulated agent was signed out");
    }
    agent.finish(&mut session).await;
    session.log_out().await.ok();
}

/// Sets the agent's status as their shift requires, until it has ended.
async fn follow_shift(handle: &AgentSessionHandle, duty: &mut Duty<'_>) {
    let mut last_status = None;
    loop {
        let now_ms = SystemClock.now_ms();
        let activity = duty.activity(now_ms);
        let status = Some((activity, now_ms / STATUS_REPEAT_MS));
        if status != last_status {
            match handle.set_status(status_during(activity)).await {
                Ok(_) => last_status = status,
                Err(error) => tracing::info!(%error, "cannot set the status of a simulated agent"),
            }
        }
        if activity == Activity::Off {
            return;
        }
        duty.wait(SHIFT_CHECK_INTERVAL).await;
    }
}

fn status_during(activity: Activity) -> api::AgentStatus {
    api::AgentStatus {
        ready: activity == Activity::Ready,
        reason: if activity == Activity::Break { "break" } else { "" }.to_owned(),
    }
}

/// Returns the turns to play in a conversation, or `None` if it is not for a simulated agent. A
/// dialogue that another agent began continues about where it stopped.
fn remaining_turns(summary: &api::ConversationSummary) -> Option<Vec<Turn>> {
    let account = summary.account.as_str();
    // The accounts of the demo page and of the simulated providers.
    if account.starts_with("demo") {
        return Some(TRANSFERRED_VISITOR.to_vec());
    }
    if summary.asynchronous && (account.starts_with("web-") || account.starts_with("app-")) {
        return Some(late_answer(&summary.language).to_vec());
    }
    let dialogue = customer::dialogue_of(&summary.customer)?;
    let turns = dialogue.turns.iter().chain(farewell(&summary.language)).copied();
    let played = summary.last_sequence.saturating_sub(ITEMS_BEFORE_TURNS);
    Some(turns.skip(usize::try_from(played).ok()?).collect())
}

/// Returns the pause after a speaker's turn, as a multiple of the time that an agent takes to reply.
fn pause_after(speaker: Speaker) -> u32 {
    match speaker {
        Speaker::Agent => CUSTOMER_SLOWNESS,
        Speaker::Customer => 1,
    }
}

/// Returns the time that an agent takes to reply, so that the turns last about `time`.
fn reply_pause(turns: &[Turn], time: Duration) -> Duration {
    let pauses: u32 = turns.iter().map(|turn| pause_after(turn.0)).sum();
    // One more pause precedes the first turn.
    (time / (pauses + 1)).clamp(REPLY_PAUSE_MIN, REPLY_PAUSE_MAX)
}

struct DemoAgent<'a> {
    client: &'a Client,
    handle: AgentSessionHandle,
    /// When the demo started.
    started: Instant,
    random: &'a Random,
}

impl AgentScript for DemoAgent<'_> {
    /// Accepts the offer and plays both sides of the dialogue.
    async fn on_offer(&self, offer: api::Offer) {
        let Self { client, handle, started, random } = self;
        let time = if started.elapsed() < WARM_UP {
            random.jitter(DIALOGUE_TIME / 2, 1.0)
        } else {
            DIALOGUE_TIME
        };
        let summary = offer.conversation.clone().unwrap_or_default();
        let Some(turns) = remaining_turns(&summary) else {
            return;
        };
        handle.ack_offer(&offer.offer_id);
        sleep(random.jitter(ACCEPT_PAUSE, SPREAD)).await;
        let Ok(accepted) = handle.accept(&offer).await else {
            return; // The offer expired or was withdrawn.
        };
        let pause = match customer::dialogue_of(&summary.customer) {
            Some(_) if !surge::includes(&summary) => reply_pause(&turns, time),
            _ => REPLY_PAUSE_MIN,
        };
        let (id, epoch) = (summary.conversation_id, accepted.owner_epoch);
        sleep(random.jitter(pause, SPREAD)).await;
        for (speaker, text) in turns {
            let is_sent = match speaker {
                Speaker::Agent => handle.reply(&id, epoch, text).await.is_ok(),
                Speaker::Customer => {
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
            sleep(random.jitter(pause * pause_after(speaker), SPREAD).max(REPLY_PAUSE_MIN)).await;
        }
        let wrap_up = random.jitter(Duration::from_millis(WRAP_UP_MS), SPREAD);
        finish(handle, &id, epoch, wrap_up).await;
    }

    async fn on_assigned(&self, assignment: Assignment) {
        if assignment.is_left_over {
            finish(&self.handle, &assignment.id, assignment.epoch(), Duration::ZERO).await;
        }
    }
}

/// Closes a conversation and ends its wrap-up. Refusals are ignored, because a supervisor or the
/// customer may have ended or taken the conversation.
async fn finish(handle: &AgentSessionHandle, id: &str, epoch: u64, wrap_up: Duration) {
    let closed = handle.close(id, epoch, "answered").await;
    let epoch = closed.map_or(epoch, |done| done.owner_epoch.max(epoch));
    sleep(wrap_up).await;
    handle.finish_wrap_up(id, epoch).await.ok();
}

#[cfg(test)]
mod tests {
    use super::super::sample::DIALOGUES;
    use super::*;

    fn turns(account: &str, customer: &str, last_sequence: u64) -> Option<Vec<Turn>> {
        remaining_turns(&api::ConversationSummary {
            account: account.to_owned(),
            customer: customer.to_owned(),
            last_sequence,
            ..Default::default()
        })
    }

    #[test]
    fn requeued_dialogue_continues_where_it_stopped() {
        let all = [DIALOGUES[0].turns, farewell("")].concat();
        assert_eq!(turns("web-cn", "demo-0-a", 2), Some(all.clone()));
        assert_eq!(turns("web-cn", "demo-0-a", 5), Some(all[2..].to_vec()));
        assert_eq!(turns("web-cn", "demo-0-a", 99), Some(Vec::new()));
    }

    #[test]
    fn every_dialogue_lasts_as_long_as_those_of_the_history() {
        for dialogue in DIALOGUES {
            let turns = [dialogue.turns, farewell("")].concat();
            let pauses: u32 = turns.iter().map(|turn| pause_after(turn.0)).sum();
            let time = reply_pause(&turns, DIALOGUE_TIME) * (pauses + 1);
            assert!(time.abs_diff(DIALOGUE_TIME) < DIALOGUE_TIME / 10, "{}", dialogue.opening);
        }
    }

    #[test]
    fn chat_whose_customer_has_left_gets_one_answer_and_real_mail_gets_none() {
        let mut summary = api::ConversationSummary {
            account: "web-de".to_owned(),
            language: "de".to_owned(),
            asynchronous: true,
            ..Default::default()
        };
        assert_eq!(remaining_turns(&summary), Some(late_answer("de").to_vec()));
        summary.account = "mail-de".to_owned();
        assert_eq!(remaining_turns(&summary), None);
    }

    #[test]
    fn real_customers_are_served_only_after_a_transfer_from_the_demo_page() {
        assert_eq!(turns("web-cn", "ann", 2), None);
        assert_eq!(turns("demo", "ann", 9), Some(TRANSFERRED_VISITOR.to_vec()));
    }
}
