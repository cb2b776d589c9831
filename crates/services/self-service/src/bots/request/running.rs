//! Runs a session's complete request through the gate, and reports its result.
//!
//! Invariant: the session names its run in the same log entry that creates the run. After a failover
//! the turn therefore waits for that run, whatever the customer has written since.

use std::pin::pin;
use std::time::Duration;

use futures::future::join;
use kit::wording::locales;
use kit::{Stored, Transaction, contended};
use proto_api::v1::{ConversationSummary, Refusal};
use proto_internal::raft::v1::bot_action_request::Action;
use tokio::time::timeout;

use crate::bots::Service;
use crate::bots::procedures::Denial;
use crate::bots::request::Offer;
use crate::bots::stored::{Proposal, Run, Session, Stage};
use crate::bots::turn::{Turn, is_stale, needs_fallback};
use crate::bots::v1::Bot;

/// How long after their message a customer is notified that the call is still running.
const PATIENCE: Duration = Duration::from_secs(3);

impl Service {
    /// Returns what an account's bot can do for a customer.
    pub(crate) fn offer(&self, account: &str, is_verified: bool) -> Result<Offer, Refusal> {
        Ok(Offer { procedures: self.offered_procedures(account)?, is_verified })
    }

    /// Returns what a bot can do in a conversation. After a handoff, that is left to the agent.
    pub(crate) async fn offer_in(
        &self,
        conversation: &ConversationSummary,
        bot: &Bot,
        session: &Session,
    ) -> Result<Offer, Refusal> {
        if bot.is_external() || session.stage() != Stage::Unspecified {
            return Ok(Offer::default());
        }
        let mut offer = self.offer(&conversation.account, false)?;
        if conversation.verified && (!offer.procedures.is_empty() || !bot.mcp_servers.is_empty()) {
            // A message without proof may have arrived since the summary was read.
            let current =
                self.context.api.conversation_as_system(&conversation.conversation_id).await?;
            offer.is_verified = self.is_verified(&current).await?;
        }
        Ok(offer)
    }

    /// Starts or resumes the session's run, and commits the reply or the beginning of a handoff.
    pub(crate) async fn run_request(
        &self,
        cell: u32,
        turn: &Turn,
        stored: Option<&Stored<Session>>,
        session: &mut Session,
    ) -> Result<(), Refusal> {
        session.turn_wall_ms = self.context.now_ms();
        let request = session.request.clone().unwrap_or_default();
        let language = session.language.clone();
        let outcome = if request.run_id.is_empty() {
            self.start_request(cell, turn, stored, session).await?
        } else {
            let finishing = self.finish_run(cell, &request.run_id);
            Ok(self.with_delay_notice(cell, turn, &language, finishing).await?)
        };
        let current = self.context.store.get::<Session>(cell, &session.conversation_id).await?;
        let run_of = |session: &Session| session.request.as_ref().map(|own| own.run_id.clone());
        let has_moved_on =
            current.as_ref().is_some_and(|current| run_of(&current.value) != run_of(session));
        let mut dialogue = turn.dialogue(session);
        let (stored, reply) = match outcome {
            Err(denial) => (stored, dialogue.deny(&denial)),
            // A handoff or an erasure has deleted the session, which must not come back.
            Ok(_) if current.is_none() => return Ok(()),
            // This node was frozen, and another leader has reported the result.
            Ok(_) if has_moved_on => return Err(contended()),
            Ok(run) => (current.as_ref(), dialogue.report(&turn.offer, run.as_ref())),
        };
        self.conclude(cell, turn, stored, dialogue, reply).await
    }

    async fn start_request(
        &self,
        cell: u32,
        turn: &Turn,
        stored: Option<&Stored<Session>>,
        session: &mut Session,
    ) -> Result<Result<Option<Run>, Denial>, Refusal> {
        let request = session.request.get_or_insert_default();
        let shown = Proposal { call: request.call.clone(), sequence: request.shown_sequence };
        let confirmed = request.is_confirmed.then_some(&shown);
        let run = match self.admit(turn, &session.language, &request.call(), confirmed) {
            Ok(run) => run,
            // The run of this confirmation may be missing from the backup, so its outcome is unknown.
            Err(_) if request.is_confirmed && self.context.store.is_outbound_paused() => {
                return Ok(Ok(None));
            }
            Err(denial) => return Ok(Err(denial)),
        };
        let mut writes = Transaction::default();
        if self.exceeds_customer_limit(cell, &run, &mut writes).await? {
            return Ok(Err(Denial::Unavailable("the customer has reached the daily limit")));
        }
        request.run_id.clone_from(&run.run_id);
        let run_id = run.run_id.clone();
        writes.create_or_update(stored, &*session);
        let starting = self.start_run(cell, run, writes);
        match self.with_delay_notice(cell, turn, &session.language, starting).await {
            Ok(run) => Ok(Ok(Some(run))),
            // A full store must not keep the customer from the queue.
            Err(refused) if needs_fallback(&refused) => {
                match self.context.store.get::<Run>(cell, &run_id).await? {
                    None => Ok(Err(Denial::Unavailable("the run cannot be stored"))),
                    Some(_) => Err(refused),
                }
            }
            Err(refused) => Err(refused),
        }
    }

    /// Awaits a call, and tells the customer if it takes long.
    async fn with_delay_notice<T>(
        &self,
        cell: u32,
        turn: &Turn,
        language: &str,
        call: impl Future<Output = T>,
    ) -> T {
        let waited_ms = self.context.now_ms().saturating_sub(turn.written_wall_ms);
        let left = PATIENCE.saturating_sub(Duration::from_millis(waited_ms));
        let mut call = pin!(call);
        if let Ok(result) = timeout(left.max(PATIENCE / 3), &mut call).await {
            return result;
        }
        let text = locales::text(language, "server.bots.oneMoment").to_owned();
        let name = format!("{}-wait", turn.sequence);
        let action = Action::Reply(text);
        let telling =
            self.act(cell, &turn.conversation, turn.sequence, name, action, Transaction::default());
        let (result, told) = join(call, telling).await;
        if let Some(refused) = told.err().filter(|refused| !is_stale(refused)) {
            let reason = refused.reason().as_str_name();
            tracing::debug!(reason, "a bot cannot ask its customer to wait");
        }
        result
    }
}
