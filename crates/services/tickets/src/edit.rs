//! One change of one ticket, with everything that follows from it.
//!
//! An [`Edit`] does no I/O. [`Edit::finish`] runs the automation rules, plans the SLA clock, and
//! returns one transaction with the ticket, its new entries, its events and its notifications.
//!
//! Invariant: an automation rule runs at most once per edit, and nothing that a rule does starts
//! another edit of the same ticket. Rules that trigger each other therefore stop.

use std::collections::BTreeSet;

use proto_api::v1::{Principal, Refusal, Role};
use service_kit::{DAY_MS, Event, Headroom, Stored, Transaction, locales, not_allowed};

use crate::check;
use crate::entities::part_id;
use crate::model::{Policy, is_supervisor, label, user_of};
use crate::stored::{EntryRecord, Job, JobKind, Notification, Outgoing, SlaClock, TicketRecord};
use crate::v1::{
    ActorKind, EntryKind, FieldChange, NotificationKind, RuleTrigger, Ticket, TicketAttachment,
    TicketChanges, TicketEntry, TicketNotification, TicketPriority, TicketSource, TicketStatus,
};

const CONVERSATIONS_MAX: usize = 20;
const INVOLVED_MAX: usize = 50;
/// The length of a timeline beyond which comments are refused.
const ENTRIES_MAX: u32 = 2_000;
/// The number of replies that a customer can write before staff answer.
const CUSTOMER_STREAK_MAX: u32 = 50;

/// Who makes a change.
#[derive(Debug, Clone, Default)]
pub(crate) struct Actor {
    pub(crate) kind: ActorKind,
    /// The name of a staff user or an API key. Otherwise empty.
    pub(crate) user: String,
    display_name: String,
    /// The principal of events.
    label: String,
}

impl Actor {
    pub(crate) fn of(caller: &Principal, policy: &Policy) -> Self {
        if caller.role() == Role::Customer {
            return Self::customer();
        }
        let user = user_of(caller);
        Self {
            kind: ActorKind::Staff,
            display_name: (policy.user(&user))
                .map_or(caller.name.clone(), |user| user.display_name),
            user,
            label: caller.label(),
        }
    }

    pub(crate) fn customer() -> Self {
        Self { kind: ActorKind::Customer, label: "customer".to_owned(), ..Self::default() }
    }

    pub(crate) fn system() -> Self {
        Self { kind: ActorKind::System, label: "system".to_owned(), ..Self::default() }
    }

    pub(crate) fn rule(name: &str) -> Self {
        Self { kind: ActorKind::Rule, display_name: name.to_owned(), ..Self::system() }
    }
}

/// A validated comment.
#[derive(Debug, Clone, Default)]
pub(crate) struct Comment {
    pub(crate) text: String,
    pub(crate) is_public: bool,
    pub(crate) attachments: Vec<TicketAttachment>,
}

/// A ticket that is being changed.
pub(crate) struct Edit<'a> {
    pub(crate) policy: &'a Policy,
    pub(crate) actor: Actor,
    pub(crate) ticket: Ticket,
    pub(crate) clock: SlaClock,
    /// The rest of the record.
    pub(crate) record: TicketRecord,
    /// What has happened in this edit that automation rules can wait for.
    pub(crate) triggers: Vec<RuleTrigger>,
    pub(crate) writes: Transaction,
    /// True if the customer has the answer from a conversation, and needs no message or survey.
    pub(crate) is_answered_elsewhere: bool,
    /// The record as it was read, or `None` for a new ticket.
    read: Option<Stored<TicketRecord>>,
    entries: Vec<TicketEntry>,
    notifications: Vec<Notification>,
    events: Vec<Event>,
}

impl<'a> Edit<'a> {
    /// Starts to change a ticket, and takes the SLA steps that are due.
    pub(crate) fn new(policy: &'a Policy, read: Stored<TicketRecord>, actor: Actor) -> Self {
        let mut edit = Self::start(policy, read.value.clone(), actor);
        edit.read = Some(read);
        edit.advance_sla();
        edit
    }

    /// Starts a new ticket. The dispatch rules see the `given` values and cannot override them.
    pub(crate) fn create(
        policy: &'a Policy,
        record: TicketRecord,
        given: &TicketChanges,
        actor: Actor,
    ) -> Self {
        let mut edit = Self::start(policy, record, actor);
        let settings = &policy.settings;
        let ticket = &mut edit.ticket;
        ticket.set_status(TicketStatus::New);
        ticket.set_priority(TicketPriority::Normal);
        ticket.r#type = (settings.types.first())
            .map_or_else(String::new, |ticket_type| ticket_type.key.clone());
        let department = settings.departments.first();
        ticket.department =
            department.map_or_else(String::new, |department| department.key.clone());
        ticket.tier = 1;
        ticket.created_wall_ms = policy.now_ms;
        ticket.created_by.clone_from(&edit.actor.user);
        edit.involve(&edit.actor.user.clone());
        edit.log(EntryKind::Created, "");
        edit.set(given);
        let mut rules = settings.dispatch_rules.iter();
        let rule = rules.find(|rule| !edit.ticket.problem && edit.ticket.meets(&rule.conditions));
        if let Some(rule) = rule {
            let before = edit.ticket.clone();
            let actor = edit.actor.clone();
            edit.set(&edit.permitted(&rule.changes));
            edit.set(given);
            edit.actor = Actor::rule(&rule.name);
            edit.log_changes(&before);
            edit.actor = actor;
        }
        if edit.ticket.assignee.is_empty() && given.assignee.is_none() && !edit.ticket.problem {
            edit.assign_within_tier();
        }
        edit
    }

    fn start(policy: &'a Policy, mut record: TicketRecord, actor: Actor) -> Self {
        Self {
            policy,
            actor,
            ticket: record.ticket.take().unwrap_or_default(),
            clock: record.clock.take().unwrap_or_default(),
            record,
            triggers: Vec::new(),
            writes: Transaction::default(),
            is_answered_elsewhere: false,
            read: None,
            entries: Vec::new(),
            notifications: Vec::new(),
            events: Vec::new(),
        }
    }

    pub(crate) fn require_editable(&self) -> Result<(), Refusal> {
        match self.ticket.status() {
            TicketStatus::Closed => Err(not_allowed("the ticket is closed; create a new one")),
            _ => Ok(()),
        }
    }

    /// Returns the number after `last` for a timeline entry, a compensation or a follow-up.
    pub(crate) fn next_number(&self, last: u32) -> u32 {
        let era = match self.read {
            Some(_) => self.policy.era.within_created_at(self.ticket.created_wall_ms),
            None => service_kit::Era::default(),
        };
        era.next_u32(last)
    }

    /// Adds a timeline entry by the current actor.
    pub(crate) fn log(&mut self, kind: EntryKind, text: &str) -> &mut TicketEntry {
        let sequence = self.next_number(self.record.last_sequence);
        self.record.skipped_sequences += sequence - self.record.last_sequence - 1;
        self.record.last_sequence = sequence;
        let at = self.entries.len();
        self.entries.push(TicketEntry {
            sequence: self.record.last_sequence,
            kind: kind.into(),
            wall_ms: self.policy.now_ms,
            actor_kind: self.actor.kind.into(),
            actor: self.actor.user.clone(),
            actor_name: self.actor.display_name.clone(),
            text: text.to_owned(),
            ..TicketEntry::default()
        });
        &mut self.entries[at]
    }

    /// Adds an event. [`Self::finish`] adds the facts that all events have.
    pub(crate) fn emit(&mut self, kind: &str, data: &[(&str, &str)]) {
        let fact = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        self.events.push(Event {
            kind: kind.to_owned(),
            subject: self.ticket.ticket_id.clone(),
            principal: self.actor.label.clone(),
            data: data.iter().map(fact).collect(),
        });
    }

    /// Notifies users other than the actor, which also lets them see the ticket.
    pub(crate) fn notify(&mut self, kind: NotificationKind, users: &[String]) {
        let users = users.iter().filter(|user| **user != self.actor.user);
        let users = BTreeSet::from_iter(users.filter(|user| !user.is_empty()).cloned());
        users.iter().for_each(|user| self.involve(user));
        if !users.is_empty() {
            self.add_notification(kind, Vec::from_iter(users));
        }
    }

    pub(crate) fn notify_supervisors(&mut self, kind: NotificationKind) {
        self.add_notification(kind, Vec::new());
    }

    /// Notifies the assignee, or else the staff of the ticket's tier, or else the supervisors.
    pub(crate) fn notify_responsible(&mut self, kind: NotificationKind) {
        let assignee = self.policy.user(&self.ticket.assignee);
        let users = assignee.map_or_else(|| self.tier_staff(), |user| vec![user.name]);
        self.notify_or_supervisors(kind, &users);
    }

    /// Notifies users, or else the supervisors. Those are also notified if a user is a supervisor
    /// whose site limit, which is unknown here, could hide the ticket.
    pub(crate) fn notify_or_supervisors(&mut self, kind: NotificationKind, users: &[String]) {
        if users.is_empty() {
            return self.notify_supervisors(kind);
        }
        let policy = self.policy;
        let at = self.notifications.len();
        self.notify(kind, users);
        let account = policy.account(&self.ticket.account);
        if account.is_some_and(|account| !account.residency.is_anywhere())
            && let Some(added) = self.notifications.get_mut(at)
        {
            let mut users = added.users.iter().filter_map(|name| policy.user(name));
            added.to_supervisors = users.any(|user| user.role == Role::Supervisor);
        }
    }

    fn add_notification(&mut self, kind: NotificationKind, users: Vec<String>) {
        let is_staff = self.actor.kind == ActorKind::Staff;
        let actor_name = is_staff.then(|| self.actor.display_name.clone());
        self.notifications.push(Notification {
            notification: Some(TicketNotification {
                kind: kind.into(),
                actor_name: actor_name.unwrap_or_default(),
                wall_ms: self.policy.now_ms,
                ..TicketNotification::default()
            }),
            to_supervisors: users.is_empty(),
            users,
            audience: None,
            read_by: Vec::from_iter(is_staff.then(|| self.actor.user.clone())),
        });
    }

    fn involve(&mut self, user: &str) {
        if !user.is_empty() {
            push_recent(&mut self.record.involved, user, INVOLVED_MAX);
        }
    }

    /// Returns false for an agent on a survey follow-up, which only a person can share with them.
    fn rule_may_involve(&self, name: &str) -> bool {
        self.ticket.source() != TicketSource::Survey
            || self.policy.user(name).is_some_and(|user| is_supervisor(user.role))
    }

    /// Returns a rule's changes, without an assignee that it may not involve.
    fn permitted(&self, changes: &Option<TicketChanges>) -> TicketChanges {
        let mut changes = changes.clone().unwrap_or_default();
        changes.assignee.take_if(|name| !name.is_empty() && !self.rule_may_involve(name));
        changes
    }

    /// Returns the eligible staff of the ticket's tier. A survey follow-up has none.
    fn tier_staff(&self) -> Vec<String> {
        let ticket = &self.ticket;
        let department = self.policy.department(&ticket.department);
        let department = department.filter(|_| ticket.source() != TicketSource::Survey);
        let users = department.map_or(&[][..], |department| department.tier(ticket.tier));
        let is_eligible = |user: &&String| self.policy.eligible(user, &ticket.account).is_some();
        users.iter().filter(is_eligible).cloned().collect()
    }

    /// Assigns one of the tier's staff, if there are any. The random ID spreads the tickets evenly.
    fn assign_within_tier(&mut self) {
        let staff = self.tier_staff();
        let id = &self.ticket.ticket_id;
        let number = id.rsplit('-').next().and_then(|digits| digits.parse::<usize>().ok());
        let chosen = number.and_then(|number| staff.get(number.checked_rem(staff.len())?));
        if let Some(user) = chosen.filter(|_| !staff.contains(&self.ticket.assignee)) {
            self.assign(user);
        }
    }

    /// Assigns a user if they are eligible. An empty name unassigns the ticket.
    fn assign(&mut self, name: &str) {
        let ticket = &mut self.ticket;
        if name.is_empty() {
            (ticket.assignee, ticket.assignee_name) = Default::default();
        } else if let Some(user) = self.policy.eligible(name, &ticket.account) {
            (ticket.assignee, ticket.assignee_name) = (user.name, user.display_name);
        }
    }

    pub(crate) fn raise_tier(&mut self, reason: &str) {
        let before = self.ticket.clone();
        self.ticket.tier += 1;
        self.assign_within_tier();
        self.notify_or_supervisors(NotificationKind::Escalated, &self.tier_staff());
        if self.ticket.assignee != before.assignee || self.tier_staff().is_empty() {
            let earlier = std::slice::from_ref(&before.assignee);
            self.notify(NotificationKind::Escalated, earlier);
        }
        self.log_escalation(&before, reason);
    }

    pub(crate) fn log_escalation(&mut self, before: &Ticket, reason: &str) {
        self.log(EntryKind::Escalated, reason).changes = differences(before, &self.ticket);
        let tier = self.ticket.tier.to_string();
        let to_supervisor = (self.ticket.with_supervisor && !before.with_supervisor).to_string();
        let data = [("tier", &*tier), ("toSupervisor", &*to_supervisor)];
        self.emit("ticket.escalated", &data);
    }

    /// Applies validated changes, and records them in the timeline.
    pub(crate) fn apply(&mut self, changes: &TicketChanges) {
        let before = self.ticket.clone();
        self.set(changes);
        self.log_changes(&before);
    }

    pub(crate) fn move_to(&mut self, status: TicketStatus) {
        self.apply(&TicketChanges { status: status.into(), ..TicketChanges::default() });
    }

    fn log_changes(&mut self, before: &Ticket) {
        let changes = differences(before, &self.ticket);
        if !changes.is_empty() {
            self.log(EntryKind::Changed, "").changes = changes;
        }
    }

    fn set(&mut self, changes: &TicketChanges) {
        if let Some(assignee) = &changes.assignee {
            self.assign(assignee);
        }
        if !changes.link_conversation_id.is_empty() {
            self.link(&changes.link_conversation_id);
        }
        let ticket = &mut self.ticket;
        for (value, given) in [
            (&mut ticket.subject, &changes.subject),
            (&mut ticket.r#type, &changes.r#type),
            (&mut ticket.department, &changes.department),
            (&mut ticket.customer_level, &changes.customer_level),
            (&mut ticket.problem_id, &changes.problem_id),
        ] {
            *value = given.clone().unwrap_or(std::mem::take(value));
        }
        if changes.status != 0 {
            ticket.status = changes.status;
        }
        if changes.priority != 0 {
            ticket.priority = changes.priority;
        }
        ticket.tags.retain(|tag| !changes.remove_tags.contains(tag));
        for tag in &changes.add_tags {
            if ticket.tags.len() < check::TAGS_MAX && !ticket.tags.contains(tag) {
                ticket.tags.push(tag.clone());
            }
        }
        ticket.tags.sort();
        ticket.fields.extend(changes.fields.clone());
        ticket.fields.retain(|_, value| !value.is_empty());
    }

    pub(crate) fn link(&mut self, conversation_id: &str) {
        let linked = &mut self.ticket.conversation_ids;
        if !linked.iter().any(|id| id == conversation_id) {
            push_recent(linked, conversation_id, CONVERSATIONS_MAX);
        }
    }

    /// Adds a comment without an effect on the status or the SLA, as a description has none.
    pub(crate) fn describe(&mut self, comment: &Comment) {
        let mentions = match self.actor.kind == ActorKind::Staff && !comment.is_public {
            true => self.policy.mentions(&comment.text, &self.ticket.account),
            false => Vec::new(),
        };
        self.notify(NotificationKind::Mention, &mentions);
        let entry = self.log(EntryKind::Comment, &comment.text);
        entry.public = comment.is_public;
        entry.mentions = mentions;
        entry.attachments.clone_from(&comment.attachments);
    }

    /// Adds a comment. A customer's reopens the ticket, and a public one by staff is a response.
    pub(crate) fn comment(&mut self, comment: &Comment) -> Result<(), Refusal> {
        self.require_editable()?;
        let is_customer = self.actor.kind == ActorKind::Customer;
        if self.record.last_sequence - self.record.skipped_sequences >= ENTRIES_MAX {
            return Err(not_allowed("the ticket's timeline is full; create a new ticket"));
        }
        if is_customer && self.record.customer_streak >= CUSTOMER_STREAK_MAX {
            return Err(not_allowed("the ticket has too many replies; wait for an answer"));
        }
        self.describe(comment);
        let sequence = self.record.last_sequence;
        let public = comment.is_public;
        let sequence = sequence.to_string();
        let public = public.to_string();
        let data = [("sequence", &*sequence), ("public", &*public)];
        self.emit("ticket.commented", &data);
        let is_new = self.ticket.status() == TicketStatus::New;
        if is_customer {
            self.record.customer_streak += 1;
            self.triggers.push(RuleTrigger::CustomerReplied);
            self.notify_responsible(NotificationKind::CustomerReplied);
            if !is_new {
                self.move_to(TicketStatus::Open);
            }
        } else if comment.is_public {
            self.clock.responded = true;
            self.record.customer_streak = 0;
        }
        Ok(())
    }

    /// Returns a job about this ticket that is due now.
    pub(crate) fn job(&self, kind: JobKind) -> Job {
        let id = &self.ticket.ticket_id;
        Job {
            id: format!("{}/{}", part_id(id, self.record.last_sequence), kind as i32),
            kind: kind.into(),
            subject: id.clone(),
            due_wall_ms: self.policy.now_ms,
            created_wall_ms: self.policy.now_ms,
            ..Job::default()
        }
    }

    /// Completes the edit, and returns its transaction and the changed ticket.
    pub(crate) fn finish(mut self) -> (Transaction, Ticket) {
        let before = self.read.as_ref().map(|read| read.value.ticket().clone());
        let is_answered = before.is_some() && self.public_comment().is_some();
        if is_answered && self.ticket.status() == TicketStatus::New {
            self.move_to(TicketStatus::Open);
        }
        self.automate(before.as_ref());
        self.conclude(before.as_ref());
        self.inform_customer(before.as_ref());
        let sla_due_ms = self.plan_sla();
        let settings = &self.policy.settings;
        let after_days = |days: u32| self.policy.now_ms + u64::from(days) * DAY_MS;
        self.record.due_wall_ms = match self.ticket.status() {
            _ if self.ticket.is_active() => sla_due_ms,
            status if before.is_some_and(|before| before.status() == status) => {
                self.record.due_wall_ms
            }
            TicketStatus::Resolved => after_days(settings.close_after_days),
            _ => 0,
        };
        self.into_writes()
    }

    fn automate(&mut self, before: Option<&Ticket>) {
        let mut waiting = Vec::from_iter(&self.policy.settings.automation_rules);
        waiting.retain(|rule| match rule.trigger() {
            RuleTrigger::Matched => before.is_none_or(|before| !before.meets(&rule.conditions)),
            trigger => self.triggers.contains(&trigger),
        });
        let actor = self.actor.clone();
        while !self.ticket.problem
            && self.require_editable().is_ok()
            && let Some(at) = (waiting.iter()).position(|rule| self.ticket.meets(&rule.conditions))
        {
            let rule = waiting.remove(at);
            self.actor = Actor::rule(&rule.name);
            self.apply(&self.permitted(&rule.changes));
            let mut users = rule.notify.clone();
            users.retain(|user| self.rule_may_involve(user));
            self.notify(NotificationKind::Rule, &users);
        }
        self.actor = actor;
    }

    /// Acts on the net difference that the edit makes.
    fn conclude(&mut self, before: Option<&Ticket>) {
        let assignee = [self.ticket.assignee.clone()];
        if before.is_none_or(|before| before.assignee != assignee[0]) {
            self.involve(&assignee[0]);
            self.notify(NotificationKind::Assigned, &assignee);
        }
        let changed = before.map(|before| differences(before, &self.ticket));
        match changed.map(|all| Vec::from_iter(all.into_iter().map(|change| change.field))) {
            None => {
                self.ticket.revision = 1;
                let source = self.ticket.source().as_str_name();
                let source = source.trim_start_matches("TICKET_SOURCE_").to_lowercase();
                self.emit("ticket.created", &[("source", &source)]);
            }
            // A status that staff chose before a customer's reply must not bury it.
            Some(fields) if fields.is_empty() => {
                if self.triggers.contains(&RuleTrigger::CustomerReplied) {
                    self.ticket.revision = self.policy.era.next(self.ticket.revision);
                }
            }
            Some(fields) => {
                self.ticket.revision = self.policy.era.next(self.ticket.revision);
                self.emit("ticket.updated", &[("changed", &fields.join(","))]);
            }
        }
        if self.ticket.is_active() {
            self.ticket.resolved_wall_ms = 0;
        } else if before.is_none_or(Ticket::is_active) {
            self.ticket.resolved_wall_ms = self.policy.now_ms;
            self.ticket.with_supervisor = false;
            let answered = self.is_answered_elsewhere.then_some(("answered", "true"));
            self.emit("ticket.resolved", answered.as_slice());
            if self.ticket.problem {
                let mut job = self.job(JobKind::ResolveLinked);
                job.text =
                    self.public_comment().map_or_else(String::new, |comment| comment.text.clone());
                self.writes.put(&job);
            } else if !self.ticket.parent_id.is_empty() {
                let mut job = self.job(JobKind::NotifyParent);
                job.text = std::mem::replace(&mut job.subject, self.ticket.parent_id.clone());
                self.writes.put(&job);
            }
        }
    }

    /// Returns this edit's public comment, unless the customer wrote it.
    fn public_comment(&self) -> Option<&TicketEntry> {
        (self.entries.iter())
            .find(|entry| entry.public && entry.actor_kind() != ActorKind::Customer)
    }

    fn inform_customer(&mut self, before: Option<&Ticket>) {
        let is_moved = before.is_none_or(|before| before.status != self.ticket.status);
        if is_moved || self.entries.iter().any(|entry| entry.public) {
            self.record.public_wall_ms = self.policy.now_ms;
        }
        if self.ticket.internal
            || self.is_answered_elsewhere
            || self.triggers.contains(&RuleTrigger::CustomerReplied)
        {
            return;
        }
        let comment = self.public_comment();
        if let Some(text) =
            progress_message(before, &self.ticket, comment.map(|comment| &*comment.text))
        {
            let files = comment.iter().flat_map(|comment| &comment.attachments);
            let outgoing = Outgoing {
                ticket_id: self.ticket.ticket_id.clone(),
                sequence: self.record.last_sequence,
                text,
                attachment_ids: files.map(|file| file.id.clone()).collect(),
                due_wall_ms: self.policy.now_ms,
                ..Outgoing::default()
            };
            self.writes.put(&outgoing);
        }
    }

    fn into_writes(mut self) -> (Transaction, Ticket) {
        if !self.entries.is_empty() {
            self.ticket.updated_wall_ms = self.policy.now_ms;
        }
        let by_staff = |entry: &TicketEntry| entry.actor_kind() == ActorKind::Staff;
        let has_replied = self.triggers.contains(&RuleTrigger::CustomerReplied);
        if has_replied || !self.ticket.is_active() || self.entries.iter().any(by_staff) {
            self.record.offline_wall_ms = 0;
        }
        let ticket = self.ticket;
        let mut record = self.record;
        let mut writes = self.writes;
        record.ticket = Some(ticket.clone());
        record.clock = Some(self.clock);
        writes.create_or_update(self.read.as_ref(), &record);
        if let Some(read) = &self.read {
            // A full store takes no new ticket, but lets staff work on the others and finish them.
            let is_finished = !ticket.is_active() && read.value.ticket().status != ticket.status;
            writes.use_headroom(match is_finished {
                true => Headroom::Reserve,
                false => Headroom::Traffic,
            });
        }
        let id = &ticket.ticket_id;
        for entry in self.entries {
            writes.put(&EntryRecord { ticket_id: id.clone(), entry: Some(entry) });
        }
        for (at, mut notification) in self.notifications.into_iter().enumerate() {
            let content = notification.notification.get_or_insert_default();
            let kind = content.kind;
            content.notification_id =
                format!("{}/{at:02}/{kind}", part_id(id, record.last_sequence));
            (content.ticket_id, content.subject) = (id.clone(), ticket.subject.clone());
            notification.audience = Some(record.audience());
            writes.put(&notification);
        }
        let sla = match &ticket.sla {
            Some(sla) if sla.breached => "breached",
            Some(sla) if sla.first_response.is_none() && sla.resolution.is_none() => "",
            Some(_) if ticket.is_active() => "running",
            Some(_) => "met",
            None => "",
        };
        let facts = [
            ("account", ticket.account.clone()),
            ("createdWallMs", ticket.created_wall_ms.to_string()),
            ("sla", sla.to_owned()),
            ("status", label(ticket.status().as_str_name())),
            ("priority", label(ticket.priority().as_str_name())),
            ("department", ticket.department.clone()),
            ("assignee", ticket.assignee.clone()),
            ("internal", if ticket.internal { "true" } else { "" }.to_owned()),
        ];
        for mut event in self.events {
            let facts = facts.iter().filter(|fact| !fact.1.is_empty());
            (event.data).extend(facts.map(|(name, value)| ((*name).to_owned(), value.clone())));
            writes.event(event);
        }
        (writes, ticket)
    }
}

/// Moves or adds a value to the end of a list, and drops the oldest beyond `limit`.
fn push_recent(list: &mut Vec<String>, value: &str, limit: usize) {
    list.retain(|existing| existing != value);
    list.push(value.to_owned());
    list.drain(..list.len().saturating_sub(limit));
}

/// Returns the editable values in which two versions of a ticket differ.
fn differences(before: &Ticket, after: &Ticket) -> Vec<FieldChange> {
    let keys = BTreeSet::from_iter(before.fields.keys().chain(after.fields.keys()));
    let values = |ticket: &Ticket| {
        let standard = [
            ("subject", ticket.subject.clone()),
            ("status", label(ticket.status().as_str_name())),
            ("priority", label(ticket.priority().as_str_name())),
            ("type", ticket.r#type.clone()),
            ("department", ticket.department.clone()),
            ("assignee", ticket.assignee.clone()),
            ("tags", ticket.tags.join(",")),
            ("customer_level", ticket.customer_level.clone()),
            ("problem_id", ticket.problem_id.clone()),
            ("conversation_ids", ticket.conversation_ids.join(",")),
            ("tier", ticket.tier.to_string()),
            ("with_supervisor", ticket.with_supervisor.to_string()),
        ];
        let custom = keys.iter().map(|key| {
            let value = ticket.fields.get(*key).cloned().unwrap_or_default();
            (format!("fields.{key}"), value)
        });
        let standard = standard.map(|(name, value)| (name.to_owned(), value));
        Vec::from_iter(standard.into_iter().chain(custom))
    };
    let pairs = values(before).into_iter().zip(values(after));
    (pairs.filter(|(before, after)| before != after))
        .map(|((field, from), (_, to))| FieldChange { field, from, to })
        .collect()
}

/// Returns the message about a change, or `None` if the change is no news for the customer.
fn progress_message(
    before: Option<&Ticket>,
    ticket: &Ticket,
    comment: Option<&str>,
) -> Option<String> {
    let status = match (before.map(Ticket::status), ticket.status()) {
        (Some(before), after) if before == after => None,
        (None, TicketStatus::New | TicketStatus::Open) => Some("server.tickets.received"),
        (Some(TicketStatus::Resolved), TicketStatus::Closed) => None,
        (_, TicketStatus::Pending) => Some("server.tickets.waiting"),
        (_, TicketStatus::Resolved) => Some("server.tickets.resolved"),
        (_, TicketStatus::Closed) => Some("server.tickets.closed"),
        _ => comment.is_none().then_some("server.tickets.inProgress"),
    };
    let status = status.map(|key| locales::text(&ticket.language, key));
    status.or(comment)?;
    let values = [("id", ticket.ticket_id.as_str()), ("subject", ticket.subject.as_str())];
    let heading = locales::format(&ticket.language, "server.tickets.heading", &values);
    let parts = [Some(&*heading), comment, status].into_iter().flatten();
    Some(Vec::from_iter(parts.filter(|part| !part.is_empty())).join("\n\n"))
}
