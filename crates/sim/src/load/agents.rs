//! Simulated agents. They log in, accept most offers, reply, transfer, hold, retry requests,
//! disconnect and reconnect.
//!
//! Their customers are in `customers`.

use std::collections::BTreeMap;
use std::time::Duration;

use client::api::work_request::Request;
use client::api::{AcceptOfferRequest, HeldConversation, Intent, Offer, ReplyRequest, WorkDone};
use client::{ActFailed, AgentDesk, DeskEvent, DeskHand, DeskLogin, Transfer};
use serde_json::json;
use tokio::time::sleep;

use super::customers::why;
use super::{Calling, Ctx, QUEUES, outcome_of, readers};
use crate::invariants::answered_once;
use crate::invariants::late_acts_fenced::{self, Act};
use crate::judge::history::Outcome;

/// Maximum time that an agent stays offline, in milliseconds. This is three times the timeout after
/// which an agent becomes suspect.
const AWAY_MS_MAX: u64 = 45_000;
/// In a crowded run, all agents log in at multiples of this interval.
const SHIFT: Duration = Duration::from_secs(60);
/// In a crowded run, agents act this many times faster than customers.
const HASTE: u64 = 20;
/// One in this many successful accepts and replies is sent again with the same request ID.
const TWICE_ONE_IN: u64 = 8;

/// Runs one agent session after another. Never returns.
pub(super) async fn run(ctx: Ctx) {
    loop {
        ctx.pause().await;
        sit_down(&ctx).await;
    }
}

/// Runs an agent in a crowded run. After one interval for the queues to fill, the agent logs in
/// together with all others and works at a faster pace.
pub(super) async fn run_in_shifts(ctx: Ctx) {
    let ctx = ctx.in_haste(HASTE);
    sleep(SHIFT).await;
    loop {
        let into_shift = Duration::from_micros(ctx.now_us() % SHIFT.as_micros() as u64);
        sleep(SHIFT - into_shift).await;
        sit_down(&ctx).await;
    }
}

/// Runs one agent session to its end, and sometimes stays offline for a while afterward.
async fn sit_down(ctx: &Ctx) {
    let login = DeskLogin {
        agent: ctx.name.clone(),
        device_id: String::new(),
        session: 0,
        ready: true,
    };
    let logging_in = Login::begin(ctx, &login);
    let desk = ctx.client.agent().desk(login);
    Seat::new(ctx, &desk, logging_in).work(desk).await;
    if ctx.once_in(3) && !ctx.closing() {
        // This can be long enough for an agent that did not log out to become suspect.
        sleep(Duration::from_millis(ctx.random.below(AWAY_MS_MAX))).await;
    }
}

/// An agent's login call. It is added to the history once the session stream reports its outcome.
pub struct Login {
    /// The session number, or 0 until it is known.
    session: u64,
    calling: Option<Calling>,
}

impl Login {
    /// Records the start of a login.
    pub fn begin(ctx: &Ctx, login: &DeskLogin) -> Self {
        Self {
            session: login.session,
            calling: Some(ctx.calling("login", "", json!({ "ready": login.ready }))),
        }
    }

    /// Handles a session event. The first session or error completes the login, and later automatic
    /// reconnects count as the same login.
    pub fn hears(&mut self, event: &DeskEvent) {
        match event {
            DeskEvent::Resumed { session, .. } => {
                self.session = *session;
                if let Some(calling) = self.calling.take() {
                    calling.ended((Outcome::Ok, json!({ "session": session })));
                }
            }
            DeskEvent::Ended(error) => {
                if let Some(calling) = self.calling.take() {
                    calling.told::<()>(Err(error));
                }
            }
            _ => {}
        }
    }
}

/// The client-side state of an agent during one session.
struct Seat<'c> {
    ctx: &'c Ctx,
    login: Login,
    hand: DeskHand,
    /// The agent's assigned conversations, each with its owner epoch.
    held: BTreeMap<String, u64>,
    /// The last reply and its response, kept for sending a delayed duplicate.
    late: Option<(Request, WorkDone)>,
}

impl<'c> Seat<'c> {
    fn new(ctx: &'c Ctx, desk: &AgentDesk, login: Login) -> Self {
        Self {
            ctx,
            login,
            hand: desk.hand(),
            held: BTreeMap::new(),
            late: None,
        }
    }

    /// Handles events and performs actions until the stream ends or the agent leaves.
    async fn work(mut self, mut desk: AgentDesk) {
        loop {
            let pause = self.ctx.pause();
            let event = tokio::select! {
                biased;
                event = desk.next() => event,
                () = pause => {
                    if !self.act().await {
                        return;
                    }
                    continue;
                }
            };
            if let Some(event) = &event {
                self.login.hears(event);
            }
            match event {
                Some(DeskEvent::Offer(offer)) => self.offered(&offer).await,
                Some(DeskEvent::Held(held)) => self.holds(&held),
                Some(DeskEvent::Gone(gone)) => {
                    self.held.remove(&gone.conversation_id);
                }
                Some(DeskEvent::Summary(summary)) => {
                    if let Some(epoch) = self.held.get_mut(&summary.conversation_id) {
                        *epoch = summary.owner_epoch;
                    }
                }
                Some(DeskEvent::Ended(_)) | None => return,
                Some(_) => {}
            }
        }
    }

    fn holds(&mut self, held: &HeldConversation) {
        let Some(summary) = &held.conversation else {
            return;
        };
        readers::known(self.ctx, summary);
        readers::seen(self.ctx, &summary.conversation_id, &held.items);
        self.held
            .insert(summary.conversation_id.clone(), summary.owner_epoch);
    }

    async fn offered(&mut self, offer: &Offer) {
        self.hand.offer_shown(&offer.offer_id);
        let Some(summary) = &offer.conversation else {
            return;
        };
        let id = summary.conversation_id.clone();
        match self.ctx.random.below(10) {
            // Ignore the offer until it expires.
            0 if !self.ctx.closing() => {}
            1 if !self.ctx.closing() => {
                let called_us = self.ctx.now_us();
                let done = self.hand.decline(&offer.offer_id, "busy").await;
                self.told("decline", (&id, None), called_us, done);
            }
            _ => {
                if let Some(done) = accept(self.ctx, &self.hand, offer).await {
                    self.held.insert(id, done.owner_epoch);
                    let copy = Request::Accept(AcceptOfferRequest {
                        request_id: done.request_id.clone(),
                        offer_id: offer.offer_id.clone(),
                        owner_epoch: offer.owner_epoch,
                        ..AcceptOfferRequest::default()
                    });
                    self.twice(copy, &done).await;
                }
            }
        }
    }

    /// Performs the next action, sometimes followed by a duplicate of the previous reply. Returns
    /// false if the agent leaves.
    async fn act(&mut self) -> bool {
        let late = self.late.take();
        let stays = self.does_next().await;
        if let Some((copy, first)) = late.filter(|_| stays) {
            self.twice(copy, &first).await;
        }
        stays
    }

    async fn does_next(&mut self) -> bool {
        let choice = self.ctx.random.below(self.held.len().max(1) as u64) as usize;
        let Some((id, epoch)) = self
            .held
            .iter()
            .nth(choice)
            .map(|(id, epoch)| (id.clone(), *epoch))
        else {
            return self.idle().await;
        };
        let called_us = self.ctx.now_us();
        let draw = match self.ctx.closing() {
            true => 0,
            false => self.ctx.random.below(20),
        };
        match draw {
            0..5 => {
                let done = self.close(&id, epoch).await;
                if self
                    .told("close", (&id, Some(epoch)), called_us, done)
                    .is_some()
                {
                    self.held.remove(&id);
                    self.ctx.closed(&id);
                }
            }
            5 => {
                let to = self.another_queue();
                let done = self.hand.transfer(&id, epoch, to, "please").await;
                if self
                    .told("transfer", (&id, Some(epoch)), called_us, done)
                    .is_some()
                {
                    self.held.remove(&id);
                }
            }
            6 => {
                let done = self.hand.hold(&id, epoch).await;
                self.told("hold", (&id, Some(epoch)), called_us, done);
            }
            7 => {
                let done = self.hand.resume(&id, epoch).await;
                if let Some(done) = self.told("resume", (&id, Some(epoch)), called_us, done) {
                    self.held.insert(id, done.owner_epoch);
                }
            }
            // Reply from a stale browser window that still uses an earlier owner epoch.
            8 if epoch > 0 => late_reply(self.ctx, &self.hand, &id, epoch - 1).await,
            // Simulate a browser crash.
            9 => return !self.ctx.once_in(4),
            _ => {
                let text = format!("{} at {}", self.ctx.name, self.ctx.now_us());
                if let Some(done) = reply(self.ctx, &self.hand, (&id, epoch), &text).await {
                    let copy = Request::Reply(ReplyRequest {
                        request_id: done.request_id.clone(),
                        conversation_id: id,
                        owner_epoch: epoch,
                        text,
                        ..ReplyRequest::default()
                    });
                    match self.ctx.once_in(2) {
                        true => self.late = Some((copy, done)),
                        false => self.twice(copy, &done).await,
                    }
                }
            }
        }
        true
    }

    /// Closes a conversation. Half of the time the agent requests wrap-up, which some routing
    /// configurations grant only on request.
    async fn close(&self, id: &str, epoch: u64) -> Result<WorkDone, ActFailed> {
        match self.ctx.once_in(2) {
            true => self.hand.close_into_wrap_up(id, epoch, "done").await,
            false => self.hand.close(id, epoch, "done").await,
        }
    }

    /// Picks a random queue to transfer to. Half of the time the transfer may wait for that queue
    /// to open.
    fn another_queue(&self) -> Transfer {
        let queue = QUEUES[self.ctx.random.below(QUEUES.len() as u64) as usize].to_owned();
        match self.ctx.once_in(2) {
            true => Transfer::QueueOrWait(queue),
            false => Transfer::Queue(queue),
        }
    }

    /// Occasionally repeats a request, as a client does after a lost response, and checks that the
    /// response is the same.
    async fn twice(&self, copy: Request, first: &WorkDone) {
        if !self.ctx.once_in(TWICE_ONE_IN) {
            return;
        }
        let (id, act) = (&first.conversation_id, &first.request_id);
        let asking = self.ctx.calling("again", id, json!({ "id": act }));
        match self.hand.act(copy).await {
            Ok(copy) => {
                let told = |done: &WorkDone| (done.sequence, done.owner_epoch);
                let judged = answered_once::check_copy(act, told(first), told(&copy));
                let value = json!({ "sequence": copy.sequence, "epoch": copy.owner_epoch });
                asking.ended((Outcome::Ok, value));
                self.ctx.judged(id, judged);
            }
            // A refused duplicate does not reveal the outcome of the original request.
            Err(failed) => asking.ended((Outcome::Unknown, why(&failed.error))),
        }
    }

    async fn idle(&self) -> bool {
        if self.ctx.closing() || !self.ctx.once_in(30) {
            return true;
        }
        match self.ctx.random.below(3) {
            0 => {
                self.choose(false, "break").await;
                self.ctx.pause().await;
                self.choose(true, "").await;
                true
            }
            1 => {
                let args = json!({ "session": self.login.session });
                let leaving = self.ctx.calling("logout", "", args);
                let done = self.hand.log_out().await;
                leaving.told(done.as_ref().map_err(|failed| &failed.error));
                false
            }
            _ => false,
        }
    }

    /// Sets the agent's status to ready or not ready.
    async fn choose(&self, ready: bool, reason: &str) {
        let args = json!({ "session": self.login.session, "ready": ready });
        let choosing = self.ctx.calling("capacity", "", args);
        let reason = reason.to_owned();
        let done = self.hand.set_intent(Intent { ready, reason }).await;
        choosing.told(done.as_ref().map_err(|failed| &failed.error));
    }

    fn told(
        &self,
        op: &'static str,
        about: (&str, Option<u64>),
        called_us: u64,
        done: Result<WorkDone, ActFailed>,
    ) -> Option<WorkDone> {
        told(self.ctx, op, about, called_us, done)
    }
}

/// Accepts an offer. The response contains the owner epoch for the agent's later actions.
pub async fn accept(ctx: &Ctx, hand: &DeskHand, offer: &Offer) -> Option<WorkDone> {
    let id = offer.conversation.as_ref()?.conversation_id.clone();
    let called_us = ctx.now_us();
    let done = hand.accept(offer).await;
    told(ctx, "accept", (&id, None), called_us, done)
}

/// Sends a reply in the given owner epoch and reports the result to the checker. `text` must be
/// unique within the run.
pub async fn reply(
    ctx: &Ctx,
    hand: &DeskHand,
    (id, epoch): (&str, u64),
    text: &str,
) -> Option<WorkDone> {
    let _storing = ctx.storing();
    let called_us = ctx.now_us();
    let done = hand.reply(id, epoch, text).await;
    match &done {
        // Use the ID from the response, because a full conversation continues under a new ID.
        Ok(done) => ctx.acknowledged(&done.conversation_id, done.sequence, &done.request_id),
        Err(failed) => ctx.not_stored(id, &failed.request_id, &failed.error),
    }
    told(ctx, "send", (id, Some(epoch)), called_us, done)
}

/// Sends a reply with a stale owner epoch and checks that it is not stored.
pub async fn late_reply(ctx: &Ctx, hand: &DeskHand, id: &str, epoch: u64) {
    let called_us = ctx.now_us();
    let text = format!("late {} at {called_us}", ctx.name);
    let done = hand.reply(id, epoch, &text).await;
    let act = match done.is_ok() {
        true => Act::Done,
        false => Act::NotDone,
    };
    // The agent's actual owner epoch is `epoch + 1`.
    let judged = late_acts_fenced::check(&ctx.name, (epoch, epoch + 1), act);
    ctx.judged(id, judged);
    told(ctx, "late", (id, None), called_us, done);
}

/// Adds a completed action and its owner epoch, if any, to the history. Returns the response on
/// success.
fn told(
    ctx: &Ctx,
    op: &'static str,
    (id, epoch): (&str, Option<u64>),
    called_us: u64,
    done: Result<WorkDone, ActFailed>,
) -> Option<WorkDone> {
    match done {
        Ok(done) => {
            let value = json!({ "sequence": done.sequence, "epoch": done.owner_epoch });
            let args = json!({ "id": done.request_id, "epoch": epoch });
            let about = match op {
                "send" => &*done.conversation_id,
                _ => id,
            };
            ctx.ended(op, about, args, called_us, (Outcome::Ok, value));
            Some(done)
        }
        Err(failed) => {
            let end = (outcome_of(&failed.error), why(&failed.error));
            let args = json!({ "id": failed.request_id, "epoch": epoch });
            ctx.ended(op, id, args, called_us, end);
            None
        }
    }
}
