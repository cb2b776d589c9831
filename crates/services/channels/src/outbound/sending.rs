//! Sends one message of the outbox, and records what became of it.
//!
//! Invariants: a message is marked as started before a provider sees it, so it cannot be canceled
//! afterward. One part is in flight at a time, and its progress commits before the next is sent.
//! Every attempt of a part has the same idempotency key, until the provider returns the message.
//! The sending node is recorded before it is asked, so that a new leader can ask it for the result.

use channel_adapter::{Accepted, DeliveryReport, DeliveryStatus, ProviderError, Retry, Scope};
use kit::wording::locales;
use kit::{
    ClusterNode, DAY_MS, Entity as _, HOUR_MS, MINUTE_MS, RetryPolicy, SendGuard, Stored,
    Transaction, truncate,
};
use mutants::mutant;
use ports::requests::errors::not_leader;
use proto_api::v1::Refusal;
use types::version::VERSION_11;

use crate::accounts::problems::failure_reason;
use crate::accounts::relay::CallError;
use crate::inbound::trail::OutboundLine;
use crate::model::{hash, identity_id};
use crate::outbound::hold::held_reason;
use crate::outbound::provider_send::PACED_REASON;
use crate::outbound::reports::{REASON_BYTES_MAX, failure_event, is_link, recipient_hash};
use crate::outbound::rules::{self, Allowance, RETRY, SendRestriction, millis};
use crate::service::Channels;
use crate::stored::{Outgoing, Purpose, Queued, Report, Sent, StaffMail};
use crate::v1::{ChannelHealth, MessageTemplate, Route};
use crate::{Delivery, tokens};

/// How often a held message looks for a new fallback identity, if nothing wakes it.
const RECHECK: RetryPolicy = RetryPolicy::growing(MINUTE_MS, 15 * MINUTE_MS);
/// How long failed attempts last before their message is shown as held.
const RETRY_SHOWN_MS: u64 = MINUTE_MS;

/// What a message waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum WaitReason {
    /// The time of its next attempt.
    Retry,
    /// The end of an outage.
    Channel,
    /// A message from the customer.
    Customer,
}

/// Why a message stays in the outbox.
#[derive(Debug, Clone)]
pub(crate) struct Wait {
    awaited: WaitReason,
    reason: String,
    /// When to look at it again.
    pub(crate) until_ms: u64,
}

/// The result of an attempt.
pub(crate) enum Outcome {
    /// The message leaves the outbox in this state.
    Ended(Delivery),
    Waits(Wait),
}

impl Wait {
    pub(crate) fn is_for_customer(&self) -> bool {
        self.awaited == WaitReason::Customer
    }

    /// Returns what happens to a later message for the same account, or `None` if it may overtake.
    pub(crate) fn outcome_behind(&self, later: &Queued) -> Option<Outcome> {
        let purpose = later.purpose();
        if self.is_for_customer() && purpose == Purpose::Template {
            None
        } else if self.is_for_customer() && purpose.is_automatic() {
            Some(Outcome::Ended(later.unsent(self.reason.clone())))
        } else {
            Some(Outcome::Waits(self.clone()))
        }
    }
}

/// A message that a run of the outbox is handling.
pub(crate) struct Sending<'a> {
    service: &'a Channels,
    cell: u32,
    stored: Stored<Queued>,
    /// The message with its uncommitted progress.
    pub(crate) message: Queued,
    /// The writes that commit with that progress.
    writes: Transaction,
    /// The deletion of the thread's `OutboxTask`, if this is its last message. It commits with the
    /// message's removal unless it conflicts.
    pub(crate) task_deletion: Option<Transaction>,
    /// True once `task_deletion` has committed.
    pub(crate) has_deleted_task: bool,
    /// Keeps this node running until the result of a send has committed.
    in_flight: Option<SendGuard>,
}

impl<'a> Sending<'a> {
    pub(crate) fn new(service: &'a Channels, cell: u32, stored: Stored<Queued>) -> Self {
        let message = stored.value.clone();
        let writes = Transaction::default();
        Self {
            service,
            cell,
            stored,
            message,
            writes,
            task_deletion: None,
            has_deleted_task: false,
            in_flight: None,
        }
    }

    fn now_ms(&self) -> u64 {
        self.service.context.now_ms()
    }

    /// Returns when the message could first have been sent.
    fn due_since_ms(&self) -> u64 {
        self.message.queued_wall_ms.max(self.message.not_before_wall_ms)
    }

    fn wait_for(&self, awaited: WaitReason, reason: String) -> Outcome {
        let until_ms = match awaited {
            WaitReason::Retry => self.message.retry_wall_ms,
            _ => RECHECK.due_by_age_ms(self.due_since_ms(), self.now_ms()),
        };
        Outcome::Waits(Wait { awaited, reason, until_ms })
    }

    /// Waits for the end of a hold, which wakes the message, or until it may be tried at `trial_ms`.
    fn wait_for_trial(&self, reason: &str, trial_ms: u64) -> Outcome {
        let until_ms = RECHECK.due_by_age_ms(self.due_since_ms(), self.now_ms()).min(trial_ms);
        Outcome::Waits(Wait { awaited: WaitReason::Channel, reason: reason.to_owned(), until_ms })
    }

    /// Returns what happens to the message if its account is down, disabled or held.
    fn wait_for_account(&self, account: &str) -> Option<Outcome> {
        let now_ms = self.now_ms();
        let was_returned = self.message.returns > 0;
        let hold = self.service.recorded_hold(account).filter(|hold| hold.stops(was_returned));
        let hold = match hold {
            Some(hold) if self.service.is_reachable(account) => hold,
            _ if self.service.is_usable(account) => return None,
            _ => {
                let reason = format!("the channel account {account} is down or disabled");
                return Some(self.wait_for(WaitReason::Channel, reason));
            }
        };

        // A late acknowledgment helps no one, and would use the quota that replies need.
        if self.message.purpose() == Purpose::Notice && self.due_since_ms() + HOUR_MS <= now_ms {
            return Some(Outcome::Ended(self.message.unsent("it could not be sent in time")));
        }

        let trial_ms = hold.trial_ms(self.message.attempts);
        if (1..=DAY_MS).contains(&trial_ms.saturating_sub(now_ms)) {
            return Some(self.wait_for_trial(hold.reason(), trial_ms));
        }

        // A report finds only a ticket's message, so another one would be lost as a trial.
        let leaves_trial = hold.is_reported
            && !self.message.is_entry()
            && hold.health(now_ms) == ChannelHealth::Down;
        leaves_trial.then(|| self.wait_for_trial(hold.reason(), u64::MAX))
    }

    async fn save(&mut self) -> Result<(), Refusal> {
        let mut writes = std::mem::take(&mut self.writes);
        writes.update(&self.stored, &self.message).use_reserve();
        let revision = self.service.commit(self.cell, writes).await?;
        self.stored = Stored { value: self.message.clone(), revision };
        Ok(())
    }

    async fn remove(&mut self) -> Result<(), Refusal> {
        let mut writes = std::mem::take(&mut self.writes);
        if self.message.is_accepted() {
            writes.update(&self.stored, &self.message);
        } else {
            writes.require_unchanged(&self.stored).delete::<Queued>(&self.message.id());
        }
        writes.use_reserve();

        // After a conflict, the thread has new work, so its task stays.
        if let Some(task_deletion) = self.task_deletion.take() {
            let mut combined = writes.clone();
            combined.append(task_deletion);
            if self.service.context.store.commit(self.cell, combined).await?.is_some() {
                self.has_deleted_task = true;
                return Ok(());
            }
        }
        self.service.commit(self.cell, writes).await.map(drop)
    }

    /// Counts and logs a decision of the outbox.
    fn note(&self, account: &str, outcome: &'static str) {
        self.service.metrics.count_outbound(account, outcome);
        OutboundLine { account, queued: Some(&self.message) }.log(outcome);
    }

    /// Returns true if the tickets learn what becomes of the message. An older node would take a
    /// link's thread for the ID of a ticket.
    fn is_reported(&self) -> bool {
        let knows_links = self.service.context.cluster.cluster_version() >= VERSION_11;
        self.message.is_entry() || (knows_links && is_link(&self.message.thread))
    }

    fn report(&mut self, delivery: &Delivery) {
        if self.is_reported() {
            let report = Report {
                ticket_id: self.message.thread.clone(),
                sequence: self.message.sequence,
                ..Report::new(delivery, self.now_ms())
            };
            self.writes.put(&report);
        }
    }

    /// Removes the message from the outbox, and reports its state. If `account` is empty, the
    /// customer's own stands for it.
    pub(crate) async fn finish(
        &mut self,
        delivery: &Delivery,
        account: &str,
    ) -> Result<(), Refusal> {
        let own = self.message.customer().account;
        let account = if account.is_empty() { own.as_str() } else { account };
        self.report(delivery);
        if let Delivery::Failed(reason) | Delivery::Skipped(reason) = delivery
            && let Some(mail) = StaffMail::of(&self.message)
        {
            self.writes.overwrite(&StaffMail { failure: Some(reason.clone()), ..mail });
        }
        if matches!(delivery, Delivery::Failed(_)) && self.message.is_entry() {
            self.writes.event(failure_event(&self.message.thread, self.message.sequence, account));
        }

        // A bounce revokes a link, so a message that has one is not sent again.
        let is_returnable = self.message.is_entry() && self.message.credential_reference.is_empty();
        if *delivery == Delivery::Sent && is_returnable {
            self.message.accepted_wall_ms = self.now_ms();
        }
        self.remove().await?;
        match delivery {
            Delivery::Failed(_) => self.note(account, "failed"),
            Delivery::Skipped(_) => self.note(account, "skipped"),
            _ => {}
        }
        Ok(())
    }

    /// Ends a message that has waited too long.
    pub(crate) async fn give_up(&mut self) -> Result<(), Refusal> {
        let reason = match self.message.held_reason.as_str() {
            "" => "it could not be sent in time".to_owned(),
            cause => format!("it could not be sent in time: {cause}"),
        };
        let delivery = self.message.unsent(reason);
        self.finish(&delivery, "").await
    }

    /// Keeps the message in the outbox, and reports it as held unless it is only being retried.
    pub(crate) async fn hold(&mut self, wait: &Wait, account: &str) -> Result<(), Refusal> {
        let is_shown = wait.awaited != WaitReason::Retry
            || self.due_since_ms() + RETRY_SHOWN_MS <= self.now_ms();
        if is_shown && mutant!(OutboxForgetsHeld) {
            return self.remove().await;
        }

        if is_shown && self.message.held_reason != wait.reason {
            if self.message.held_reason.is_empty() {
                self.note(account, "held");
            }
            self.message.held_reason.clone_from(&wait.reason);
            self.report(&Delivery::Held(wait.reason.clone()));
        }

        if self.message == self.stored.value && self.writes.is_empty() {
            return Ok(());
        }
        self.save().await
    }

    /// Sends the parts that are left. The caller commits the outcome. The first attempt begins only
    /// if the preconditions in `guard` hold.
    pub(crate) async fn attempt(
        &mut self,
        route: &Route,
        guard: &Transaction,
    ) -> Result<Outcome, Refusal> {
        if route.is_widget {
            let reason = "the channel is down, and the customer has not opened the widget yet";
            return Ok(self.wait_for(WaitReason::Channel, reason.to_owned()));
        }
        if let Some(waits) = self.wait_for_account(&route.account) {
            return Ok(waits);
        }
        if self.is_to_own_mailbox(route) {
            return Ok(Outcome::Ended(self.message.unsent("the recipient is your own mailbox")));
        }

        // On another route, the message starts over.
        let route_id = identity_id(&route.identity());
        if self.message.route_id != route_id {
            self.message.route_id = route_id;
            self.message.sent_ids.clear();
            self.message.sending_node.clear();
            self.message.attempts = 0;
            self.message.outages = 0;
            self.message.retry_wall_ms = 0;
        }

        // No wait is longer than an hour, unless the clock has stepped back.
        let wait_ms = self.message.retry_wall_ms.saturating_sub(self.now_ms());
        if (1..=HOUR_MS).contains(&wait_ms) {
            return Ok(self.wait_for(WaitReason::Retry, self.message.error.clone()));
        }

        self.send_parts(route, guard).await
    }

    async fn send_parts(&mut self, route: &Route, guard: &Transaction) -> Result<Outcome, Refusal> {
        let mut allowance = self.service.allowance(self.cell, &route.identity()).await?;
        let parts = self.parts(route, &allowance);
        if parts.is_empty() {
            return Ok(Outcome::Ended(self.message.unsent("the message is empty")));
        }
        let started = self.service.started_thread(&self.message).await?;

        // An earlier attempt may have sent some of the parts.
        let mut unsent = Vec::from_iter(parts.into_iter().enumerate());
        unsent.retain(|(index, _)| self.message.sent_ids.get(*index).is_none_or(String::is_empty));
        let count = unsent.len();
        for (position, (index, part)) in unsent.into_iter().enumerate() {
            // The quota must cover all parts before the first leaves, or the customer would get
            // half a message.
            let needed = if position == 0 { count } else { 1 };
            let was_started = self.message.is_started;
            if let Err(restriction) = self.admit(&mut allowance, needed, guard) {
                return self.handle_restriction(restriction, route, allowance).await;
            }

            match self.call(route, part, &index.to_string()).await? {
                Ok(accepted) => self.record_sent(route, index, accepted, &mut allowance),
                Err(error) => {
                    // The provider has answered that it did not take the message.
                    if error.retry != Retry::Backoff && !self.message.purpose().is_automatic() {
                        self.message.is_started = was_started;
                    }
                    return Ok(self.handle_failure(route, &error));
                }
            }
        }

        if let Some(thread) = &started {
            self.writes.put(thread);
        }
        Ok(Outcome::Ended(Delivery::Sent))
    }

    /// Returns true if a message for a customer would come back to one of the cluster's mailboxes.
    fn is_to_own_mailbox(&self, route: &Route) -> bool {
        !self.message.is_for_staff() && self.service.is_own_address(&route.address)
    }

    /// Returns the messages that the provider receives. A mail is always one.
    fn parts(&self, route: &Route, allowance: &Allowance) -> Vec<Outgoing> {
        let mut whole = Outgoing {
            recipient: allowance.recipient(&route.address),
            thread: allowance.contact.thread.clone(),
            ..self.message.content.clone().unwrap_or_default()
        };
        if let Some(ticket_id) = self.message.continued_ticket() {
            whole.reply_token = tokens::reply_token(&self.service.context, ticket_id);
        }
        if self.message.is_for_staff() {
            channel_mail::STAFF_TOKEN.clone_into(&mut whole.reply_token);
            // Nothing that an inbound message has stored may redirect it.
            whole.recipient.clone_from(&route.address);
            whole.is_automatic = true;
            whole.is_for_staff = true;
        }

        if !self.service.is_mailbox(&route.account) {
            return rules::split(whole, &allowance.limits);
        }

        let mail = whole.mail.get_or_insert_default();
        // The alias may have been removed, or belong to the mailbox before a failover.
        if !self.service.settings(&route.account).aliases.contains(&mail.alias) {
            mail.alias.clear();
        }
        if let Some(ticket_id) = self.message.continued_ticket() {
            mail.ticket_reference = tokens::ticket_reference(&self.service.context, ticket_id);
        }
        if !self.message.credential_reference.is_empty() {
            whole.add_reference(&self.message.credential_reference, &self.message.language);
        }
        vec![whole]
    }

    /// Checks that `count` parts may be sent, and marks the message as started. Automatic mail is
    /// counted at the same time, so that concurrent threads cannot exceed the daily limit.
    fn admit(
        &mut self,
        allowance: &mut Allowance,
        count: usize,
        guard: &Transaction,
    ) -> Result<(), SendRestriction> {
        let purpose = self.message.purpose();
        allowance.check(purpose, count, self.now_ms())?;
        if !self.message.is_started {
            let is_counted =
                !is_link(&self.message.thread) && allowance.spend_daily(purpose, self.now_ms())?;
            self.writes = guard.clone();
            if is_counted {
                self.writes.create_or_update(allowance.stored_usage.as_ref(), &allowance.usage);
            }
            self.message.is_started = true;
        }
        Ok(())
    }

    /// Commits the progress so far, with the node that will send the next part. Returns that node,
    /// or the inner error if no site can send.
    async fn record_sender(
        &mut self,
        account: &str,
    ) -> Result<Result<ClusterNode, ProviderError>, Refusal> {
        let service = self.service;
        let mut sender = service.choose_sender(account, &self.message);
        while let Ok(node) = sender {
            self.message.sending_node.clone_from(&node.name);
            // Even without a change, this keeps a former leader whose attempt was delayed by the
            // provider from marking the message as not started.
            self.save().await?;
            // The node or its site may have failed during the commit.
            sender = service.choose_sender(account, &self.message);
            if sender.as_ref().is_ok_and(|latest| latest.name == node.name) {
                break;
            }
        }
        Ok(sender)
    }

    /// Sends one part. `name` identifies it in its message. The outer error is the store's, and the
    /// inner one is the attempt's.
    async fn call(
        &mut self,
        route: &Route,
        mut part: Outgoing,
        name: &str,
    ) -> Result<Result<Accepted, ProviderError>, Refusal> {
        let service = self.service;
        if self.in_flight.is_none() {
            // If the node is shutting down, the next leader sends the message.
            self.in_flight = Some(service.context.sends.begin().ok_or_else(|| not_leader(None))?);
        }

        let unanswered_node = self.message.sending_node.clone();
        let sender = self.record_sender(&route.account).await?;
        // The outcome must commit even under another leader, or that one would send the part again.
        service.context.store.end_leader_reads().await?;

        part.was_returned = self.message.returns > 0;
        part.key = self.idempotency_key(name);
        let answer = match sender {
            Ok(node) => service.send_from(&node, &route.account, part).await,
            Err(error) => Err(CallError::Failed(error)),
        };

        // A node whose answer is missing is asked once more, because it may have sent the part.
        let was_retry = unanswered_node == self.message.sending_node && self.message.attempts > 0;
        if was_retry || !matches!(answer, Err(CallError::Unanswered(_))) {
            self.message.sending_node.clear();
        }

        let answer = answer.map_err(ProviderError::from);
        OutboundLine { account: &route.account, queued: Some(&self.message) }.log_answer(&answer);
        Ok(answer.inspect(|_| service.metrics.count_outbound(&route.account, "sent")))
    }

    fn idempotency_key(&self, part_name: &str) -> String {
        // The time tells apart the messages that get the same number before and after a restore.
        // A provider would take a returned message with its former key for a duplicate.
        let Queued { thread, sequence, queued_wall_ms, returns, route_id, .. } = &self.message;
        let place = format!("{sequence}/{part_name}/{queued_wall_ms}/{returns}");
        hash(&[&self.service.context.cluster_id, thread, &place, route_id])
    }

    /// Returns the hashes of the recipients that a mail can miss and still count as sent.
    fn copy_hashes(&self, route: &Route, sent_id: &str) -> Vec<String> {
        let Some(mail) = self.message.content.as_ref().and_then(|content| content.mail.as_ref())
        else {
            return Vec::new();
        };
        let customer = self.message.customer().customer;
        let all = mail.to.iter().chain(&mail.cc).chain(&mail.bcc);
        let copies = all.filter(|address| **address != route.address && **address != customer);
        copies.map(|address| recipient_hash(sent_id, address)).collect()
    }

    /// Returns the record by which a provider's report finds the message.
    fn to_sent(&self, id: String) -> Sent {
        Sent {
            id,
            ticket_id: self.message.thread.clone(),
            entry_sequence: self.message.sequence,
            wall_ms: self.now_ms(),
            ..Sent::default()
        }
    }

    /// Counts a part that the provider accepted, and remembers its ID for reports and quotes.
    fn record_sent(
        &mut self,
        route: &Route,
        index: usize,
        accepted: Accepted,
        allowance: &mut Allowance,
    ) {
        let now_ms = self.now_ms();
        let sent_id = hash(&[&route.account, &accepted.provider_id]);
        if allowance.spend_quota(self.message.purpose(), now_ms) {
            self.writes.put(&allowance.usage);
        }
        if self.is_reported() && !accepted.provider_id.is_empty() {
            let copy_hashes = self.copy_hashes(route, &sent_id);
            self.writes.put(&Sent { copy_hashes, ..self.to_sent(sent_id.clone()) });
        }
        if let Some(mail) = StaffMail::of(&self.message) {
            self.writes.overwrite(&StaffMail { sent_id: sent_id.clone(), ..mail });
        }

        if let Some(bounce) = accepted.refused_copies {
            let status = DeliveryStatus::Bounced(bounce);
            let report = DeliveryReport { provider_id: accepted.provider_id, status };
            // The other recipients have the mail, so it is not sent again.
            let report = self.service.to_report(&route.account, &report);
            self.writes.put(&Report { passing_failure: None, ..report });
        }

        let sent_ids = &mut self.message.sent_ids;
        sent_ids.resize(sent_ids.len().max(index + 1), String::new());
        sent_ids[index] = sent_id;
        self.message.attempts = 0;
        self.message.outages = 0;
    }

    /// Fails the message only if the failure is its own and permanent. A delay does not count
    /// as an attempt.
    fn handle_failure(&mut self, route: &Route, error: &ProviderError) -> Outcome {
        let mut reason = truncate(&error.to_string(), REASON_BYTES_MAX).to_owned();
        // While a node is asked again, the attempts do not rotate to another site.
        if self.message.sending_node.is_empty() {
            let is_unreached = error.scope == Scope::Account && error.retry == Retry::Backoff;
            self.message.outages =
                if is_unreached { self.message.outages.saturating_add(1) } else { 0 };
        }

        let delay_ms = match error.retry {
            _ if error.is_final() => {
                return Outcome::Ended(self.message.unsent(failure_reason(error)));
            }
            Retry::After(delay) if error.scope == Scope::Account && !error.is_throttling() => {
                // Otherwise the hold has stopped the message before it reached the provider.
                if error.is_account_refusal() {
                    self.message.attempts = self.message.attempts.saturating_add(1);
                    held_reason(error.cause).clone_into(&mut reason);
                }
                let trial_ms = self.now_ms().saturating_add(millis(delay));
                return self.wait_for_trial(&reason, trial_ms);
            }
            Retry::After(delay) => millis(delay).clamp(100, HOUR_MS),
            Retry::Backoff | Retry::Never => {
                self.message.attempts = self.message.attempts.saturating_add(1);
                millis(RETRY.delay(self.message.attempts))
            }
        };

        if error.is_throttling() {
            PACED_REASON.clone_into(&mut reason);
        }
        if mutant!(OutboxSkipsAfterFailure) {
            return Outcome::Ended(Delivery::Sent);
        }

        self.service.metrics.count_outbound(&route.account, "retrying");
        self.message.retry_wall_ms = self.now_ms() + delay_ms;
        self.message.error.clone_from(&reason);
        self.wait_for(WaitReason::Retry, reason)
    }

    /// Holds a reply until the customer writes again, and asks them to if the account has a template
    /// for that. Ends any other message.
    async fn handle_restriction(
        &mut self,
        restriction: SendRestriction,
        route: &Route,
        mut allowance: Allowance,
    ) -> Result<Outcome, Refusal> {
        let reason = restriction.reason();
        if restriction == SendRestriction::OptedOut || self.message.purpose().is_automatic() {
            return Ok(Outcome::Ended(self.message.unsent(reason)));
        }
        let Some(template) = self.reopening_template(route, &allowance) else {
            return Ok(self.wait_for(WaitReason::Customer, reason.to_owned()));
        };

        if allowance.needs_reopening(self.message.queued_wall_ms, self.now_ms()) {
            let name = format!("reopening {}", allowance.usage.reopened_wall_ms);
            let outgoing = self.to_reopening(&template, route, &allowance).await;
            let error = match self.call(route, outgoing, &name).await? {
                Ok(accepted) => {
                    let reopened_usage_id = identity_id(&route.identity());
                    let sent = self.to_sent(hash(&[&route.account, &accepted.provider_id]));
                    self.writes.put(&Sent { reopened_usage_id, ..sent });
                    String::new()
                }
                Err(error) if error.is_final() => truncate(&error.to_string(), 256).to_owned(),
                Err(error) => return Ok(self.handle_failure(route, &error)),
            };
            allowance.note_reopening(error, self.now_ms());
            self.writes.overwrite(&allowance.usage);
        }

        let reason = match allowance.usage.reopening_error.as_str() {
            "" => format!("{reason}; a template has asked them to"),
            error => format!("{reason}; the template that asks them to was refused: {error}"),
        };
        Ok(self.wait_for(WaitReason::Customer, reason))
    }

    /// Returns the account's reopening template, in the language closest to the customer's.
    fn reopening_template(&self, route: &Route, allowance: &Allowance) -> Option<MessageTemplate> {
        if !allowance.limits.templates || !self.message.is_ticket {
            return None;
        }
        let settings = self.service.settings(&route.account);
        let mut templates = settings.templates;
        templates.retain(|template| {
            template.name == settings.reopening_template
                && crate::accounts::templates::is_automatic(template)
        });
        let languages = templates.iter().map(|template| template.language.as_str());
        let position = locales::best_match(&self.message.language, languages).unwrap_or(0);
        templates.into_iter().nth(position)
    }

    /// Fills the reopening template with the name in the customer's profile.
    async fn to_reopening(
        &self,
        template: &MessageTemplate,
        route: &Route,
        allowance: &Allowance,
    ) -> Outgoing {
        let context = &self.service.context;
        let name = self.service.customers.caller_name(&route.identity()).await;
        let name = context.tolerate("find a customer's name", name);
        let template = crate::accounts::templates::greet(template, &name.unwrap_or_default());
        Outgoing {
            recipient: allowance.recipient(&route.address),
            text: template.filled_text(),
            template: Some(template.into()),
            is_automatic: true,
            thread: allowance.contact.thread.clone(),
            ..Outgoing::default()
        }
    }
}
