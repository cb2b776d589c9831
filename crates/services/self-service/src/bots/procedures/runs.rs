//! Stores a run, makes its call, and stores the result.
//!
//! Invariants: a run is committed before its call is made. A call is repeated only while it has no
//! stored result, and only with the same idempotency key. A tool's change is never repeated, because
//! MCP has no such key. A change counts as failed only if it certainly had no effect.

use std::collections::BTreeSet;
use std::time::Duration;

use channels::UnverifiedAccess;
use kit::{
    Address, DAY_MS, DataClass, DataSubject, Entity as _, Redaction, Scan, Stored, Transaction,
    contended, locate_conversation, one_line, retry_on_conflict, short_hash,
};
use ports::requests::errors::refusal;
use proto_api::v1::{ErrorReason, Refusal};
use serde_json::{Value, json};
use tokio::time::timeout;

use super::gate::Subject;
use super::staff::DEFAULT_DAILY_CHANGES;
use crate::bots::Service;
use crate::bots::stored::{Proof, Run};
use crate::bots::v1::{Procedure, RunState};

const CALL_TIMEOUT: Duration = Duration::from_secs(8);
/// How long after the start of an attempt the timer takes over: the call, and time to store its result.
pub(super) const TAKEOVER_MS: u64 = 12_000;
const ATTEMPTS_MAX: u32 = 3;
const PROBLEM_BYTES_MAX: usize = 240;

kit::entity!(|run| Run {
    kind: "procedure_run",
    id: run.run_id.clone(),
    index_keys: vec![
        Address { account: run.account.clone(), customer: run.customer.clone() }.index_key()
    ],
    due_at_ms: run.due_wall_ms,
    expires_at_ms: DataClass::Tickets.expiry(run.started_wall_ms),
});

/// Orders the changes that bots make for a customer, so that each one counts all earlier ones.
/// A cell's customers share 256 of these records, which therefore identify no one.
#[derive(Clone, PartialEq, Eq, prost::Message)]
struct ChangeFence {
    /// The first two hexadecimal digits of a hash of the customer.
    #[prost(string, tag = "1")]
    id: String,
}

kit::entity!(|fence| ChangeFence { kind: "procedure_fence", id: fence.id.clone() });

/// The result of one attempt at a call. A problem can quote the API, so it is never logged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Attempt {
    /// It has succeeded, with this reply.
    Done(String),
    /// It has certainly had no effect.
    Refused(String),
    /// It may have had an effect.
    Lost(String),
}

impl Run {
    pub(super) fn proof_name(&self) -> &'static str {
        match self.proof() {
            Proof::Unspecified => "none",
            Proof::Verified => "verified",
            Proof::Vouched => "vouched",
        }
    }

    pub(super) fn state_name(&self) -> &'static str {
        match self.state() {
            RunState::Unspecified | RunState::Running => "running",
            RunState::Succeeded => "succeeded",
            RunState::Failed => "failed",
            RunState::Unknown => "unknown",
        }
    }

    pub(super) fn may_be_repeated(&self) -> bool {
        self.attempts < ATTEMPTS_MAX && (self.procedure.is_some() || !self.changes)
    }

    /// Ends the run, and makes its report due.
    pub(super) fn settle(&mut self, attempt: Attempt, now_ms: u64) {
        let (state, problem) = match attempt {
            Attempt::Done(reply) => {
                self.reply = reply;
                (RunState::Succeeded, String::new())
            }
            // The refusal of a later attempt says nothing about the first.
            Attempt::Refused(problem) if self.attempts == 1 => (RunState::Failed, problem),
            Attempt::Refused(problem) | Attempt::Lost(problem) => {
                (if self.changes { RunState::Unknown } else { RunState::Failed }, problem)
            }
        };
        self.set_state(state);
        self.problem = one_line(&problem, PROBLEM_BYTES_MAX);
        self.due_wall_ms = now_ms;
    }
}

fn erased() -> Refusal {
    refusal(ErrorReason::Conflict, "the customer's data has been erased")
}

impl Service {
    /// Commits a run that the gate has admitted together with `writes`, makes its call, and returns
    /// the ended run. A run that exists already is finished instead.
    ///
    /// # Errors
    /// Returns `CONFLICT`, before any call, if a precondition of `writes` does not hold.
    pub(crate) async fn start_run(
        &self,
        cell: u32,
        run: Run,
        writes: Transaction,
    ) -> Result<Run, Refusal> {
        let store = &self.context.store;
        if store.get::<Run>(cell, &run.run_id).await?.is_none() {
            return self.start_new_run(cell, run, writes).await;
        }

        if !writes.is_empty() && store.commit(cell, writes).await?.is_none() {
            return Err(contended());
        }
        self.finish_run(cell, &run.run_id).await?.ok_or_else(erased)
    }

    /// Like [`Self::start_run`], for a run that the caller has not found. If it exists after all, the
    /// result is `CONFLICT`.
    pub(super) async fn start_new_run(
        &self,
        cell: u32,
        mut run: Run,
        mut writes: Transaction,
    ) -> Result<Run, Refusal> {
        run.attempts = 1;
        run.started_wall_ms = self.context.now_ms();
        run.due_wall_ms = run.started_wall_ms + TAKEOVER_MS;
        writes.create(&run);
        if run.proof() == Proof::Verified && !run.conversation_id.is_empty() {
            // Someone else may have entered the conversation since the gate was passed.
            writes.require_absent::<UnverifiedAccess>(&run.conversation_id);
        }

        self.context.store.commit(cell, writes).await?.ok_or_else(contended)?;
        self.attempt(cell, &run).await?.ok_or_else(erased)
    }

    /// Returns an ended run, after repeating its call if that is necessary and safe. Returns `None`
    /// if the run does not exist.
    pub(crate) async fn finish_run(&self, cell: u32, run_id: &str) -> Result<Option<Run>, Refusal> {
        let store = &self.context.store;
        retry_on_conflict!({
            let Some(read) = store.get::<Run>(cell, run_id).await? else {
                return Ok(None);
            };
            let mut run = read.value.clone();
            if run.state() != RunState::Running {
                return Ok(Some(run));
            }
            if !run.may_be_repeated() || store.is_outbound_paused() {
                let lost = Attempt::Lost("the call was interrupted".to_owned());
                return self.store_result(cell, run_id, lost).await;
            }
            run.attempts += 1;
            run.due_wall_ms = self.context.now_ms() + TAKEOVER_MS;
            let mut writes = Transaction::default();
            writes.update(&read, &run).use_reserve();
            if store.commit(cell, writes).await?.is_some() {
                return self.attempt(cell, &run).await;
            }
        })
    }

    async fn attempt(&self, cell: u32, run: &Run) -> Result<Option<Run>, Refusal> {
        let call = async {
            match &run.procedure {
                Some(procedure) => self.call_procedure(procedure, run).await,
                None => self.call_tool(run).await,
            }
        };
        let attempt = timeout(CALL_TIMEOUT, Box::pin(call)).await;
        let attempt = attempt.unwrap_or_else(|_| Attempt::Lost("no answer in time".to_owned()));
        self.store_result(cell, &run.run_id, attempt).await
    }

    /// Ends a run, unless it has ended already, and returns it.
    async fn store_result(
        &self,
        cell: u32,
        run_id: &str,
        attempt: Attempt,
    ) -> Result<Option<Run>, Refusal> {
        let store = &self.context.store;
        retry_on_conflict!({
            let Some(read) = store.get::<Run>(cell, run_id).await? else {
                return Ok(None);
            };
            let mut run = read.value.clone();
            if run.state() != RunState::Running {
                return Ok(Some(run));
            }
            run.settle(attempt.clone(), self.context.now_ms());
            let mut writes = Transaction::default();
            writes.update(&read, &run).use_reserve();
            if store.commit(cell, writes).await?.is_some() {
                return Ok(Some(run));
            }
        })
    }

    /// Returns true if a bot's change would exceed its daily limit for the customer. Makes `writes`
    /// conflict if another conversation in `cell` starts a change after this count.
    pub(crate) async fn exceeds_customer_limit(
        &self,
        cell: u32,
        run: &Run,
        writes: &mut Transaction,
    ) -> Result<bool, Refusal> {
        if !run.changes {
            return Ok(false);
        }
        let mut id = short_hash(&[&run.account, &run.customer]);
        id.truncate(2);
        let fence = self.context.store.get::<ChangeFence>(cell, &id).await?;
        writes.create_or_update(fence.as_ref(), &ChangeFence { id });
        let customer = Address { account: run.account.clone(), customer: run.customer.clone() };
        let scan = Scan::index_key(Run::KIND, &customer.index_key());
        let mut cells = BTreeSet::from([cell]);
        cells.extend(self.context.cluster.account_cells(&run.account)?);
        let mut earlier = Vec::new();
        for cell in cells {
            earlier.extend(self.context.store.scan_values::<Run>(cell, scan.clone()).await?);
        }
        let called = |run: &Run| run.call.clone().map(|call| (call.server, call.name));
        let now_ms = self.context.now_ms();
        let counted = earlier.iter().filter(|other| {
            other.run_id != run.run_id
                && called(other) == called(run)
                && now_ms < other.started_wall_ms + DAY_MS
        });
        let limit = run.procedure.as_ref().map_or(DEFAULT_DAILY_CHANGES, Procedure::runs_per_day);
        Ok(counted.count() >= limit as usize)
    }

    async fn runs_of(&self, customer: &Address) -> Result<Vec<(u32, Run)>, Refusal> {
        self.context.store.scan_cells(Scan::index_key(Run::KIND, &customer.index_key())).await
    }

    /// Returns the runs in a subject's conversation or ticket, which is in `cell`, oldest first.
    pub(super) async fn runs_in(&self, cell: u32, subject: &Subject) -> Result<Vec<Run>, Refusal> {
        let mut cells = BTreeSet::from([cell]);
        for id in &subject.ticket_conversation_ids {
            cells.insert(locate_conversation(id)?.0);
        }
        let mut runs = Vec::new();
        for cell in cells {
            let scan = Scan::index_key(Run::KIND, &subject.customer.index_key());
            let found: Vec<Stored<Run>> = self.context.store.scan_all(cell, scan).await?;
            runs.extend(found.into_iter().map(|stored| stored.value));
        }
        runs.retain(|run| {
            (&run.ticket_id, &run.conversation_id) == (&subject.ticket_id, &subject.conversation_id)
                || subject.ticket_conversation_ids.contains(&run.conversation_id)
        });
        runs.sort_by_key(|run| run.started_wall_ms);
        Ok(runs)
    }

    /// Returns a customer's runs for the export of their data.
    pub(crate) async fn export_runs(
        &self,
        customer: &Address,
    ) -> Result<Vec<(&'static str, Value)>, Refusal> {
        let export = |(_, run): (u32, Run)| {
            let state = run.state_name();
            let call = run.call.unwrap_or_default();
            let value = json!({
                "conversationId": run.conversation_id,
                "ticketId": run.ticket_id,
                "name": call.name,
                "values": call.values,
                "state": state,
                "reply": run.reply,
                "problem": run.problem,
                "startedWallMs": run.started_wall_ms,
            });
            (Run::KIND, value)
        };
        Ok(self.runs_of(customer).await?.into_iter().map(export).collect())
    }

    /// Removes secrets from the runs in redacted tickets and conversations.
    pub(crate) async fn redact_runs(
        &self,
        subject: &DataSubject,
        redaction: &Redaction,
    ) -> Result<(), Refusal> {
        let redact = |run: &mut Run| {
            let values = run.call.iter_mut().flat_map(|call| call.values.values_mut());
            for text in values.chain([&mut run.reply, &mut run.problem]) {
                redaction.mask_excerpt(text);
            }
        };
        for (cell, run) in self.runs_of(&subject.identity).await? {
            if redaction.ticket_ids.contains(&run.ticket_id)
                || subject.conversation_ids.contains(&run.conversation_id)
            {
                self.context.store.amend(cell, &run.run_id, redact).await?;
            }
        }
        Ok(())
    }

    /// Deletes a customer's runs, or only those of one request.
    pub(crate) async fn erase_runs(
        &self,
        customer: &Address,
        only: Option<&kit::SingleRequest>,
    ) -> Result<(), Refusal> {
        let mut runs = self.runs_of(customer).await?;
        if let Some(request) = only {
            runs.retain(|(_, run)| {
                request.covers(&run.ticket_id) || request.covers(&run.conversation_id)
            });
        }
        self.context.store.delete_all(runs).await
    }
}
