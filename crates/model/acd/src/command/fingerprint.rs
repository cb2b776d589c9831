//! Hashes a command's payload, to detect a request ID that is reused with different content.
//!
//! The hash is the same on every replica and in every build. It excludes epochs and sessions.
//! Messages are not hashed, because their content is compared directly.

use types::ids::Body;
use types::routing_config::Pool;
use xxhash_rust::xxh3::Xxh3;

use super::{AgentStatus, Assign, Close, Open, Rate, ReassignAgent, Transfer, TransferTarget};

/// Hashes the fields of a command in order.
pub(crate) struct Fingerprint(Xxh3);

impl Fingerprint {
    /// Starts a hash with the kind of the command.
    pub(crate) fn new(kind: &str) -> Self {
        Self(Xxh3::new()).text(kind)
    }

    pub(crate) fn text(mut self, text: &str) -> Self {
        self.0.update(&(text.len() as u64).to_le_bytes());
        self.0.update(text.as_bytes());
        self
    }

    pub(crate) fn number(mut self, number: u64) -> Self {
        self.0.update(&number.to_le_bytes());
        self
    }

    pub(crate) fn optional_text(self, text: Option<&str>) -> Self {
        match text {
            Some(text) => self.number(1).text(text),
            None => self.number(0),
        }
    }

    pub(crate) fn body(mut self, body: Option<&Body>) -> Self {
        let Some(body) = body else {
            return self.number(0);
        };
        self.0.update(&u64::from(body.key_id).to_le_bytes());
        self.0.update(&(body.bytes.len() as u64).to_le_bytes());
        self.0.update(&body.bytes);
        for file in &body.attachments {
            self = self.text(&file.id).text(&file.name);
            self = self.text(&file.content_type).number(file.size_bytes);
        }
        self
    }

    pub(crate) fn status(self, intent: &AgentStatus) -> Self {
        match intent {
            AgentStatus::Ready => self.number(1),
            AgentStatus::NotReady { reason } => self.number(2).text(reason),
        }
    }

    pub(crate) fn hash(self) -> u64 {
        self.0.digest()
    }
}

pub(crate) fn hash_open(open: &Open) -> u64 {
    let mut fingerprint = Fingerprint::new("open")
        .text(open.account.as_str())
        .text(open.customer.as_str())
        .text(&open.display_name)
        .optional_text(open.queue.as_ref().map(|queue| queue.as_str()))
        .optional_text(open.language.as_ref().map(|language| language.as_str()))
        .number(open.boost_ms)
        // This takes the place of `bot_first`, which depends on settings and can differ in a retry.
        .number(0)
        .number(open.topics.len() as u64);
    for topic in &open.topics {
        fingerprint = fingerprint.text(topic);
    }
    if open.synthetic {
        fingerprint = fingerprint.number(1);
    }
    if open.asynchronous {
        fingerprint = fingerprint.number(2);
    }
    if let Some(to) = &open.agent {
        fingerprint = fingerprint.number(3).text(to.agent.as_str());
    }
    if let Some(thread) = &open.thread {
        fingerprint = fingerprint.number(4).text(thread.as_str());
    }
    if open.outgoing_call {
        fingerprint = fingerprint.number(5);
    }
    // No length prefix, so that a command without attributes keeps its hash. The state machine's
    // hash chain depends on it.
    let given = (open.attributes.len()).saturating_sub(open.profile_attributes as usize);
    for attribute in open.attributes.iter().take(given) {
        fingerprint = fingerprint.text(attribute.name.as_str()).text(&attribute.value);
    }
    fingerprint.body(open.body.as_ref()).hash()
}

/// Excludes the read position, because it may have advanced when the request is retried.
pub(crate) fn hash_close(close: &Close) -> u64 {
    Fingerprint::new("close").text(&close.reason).number(u64::from(close.wrap_up)).hash()
}

pub(crate) fn hash_rate(rate: &Rate) -> u64 {
    Fingerprint::new("rate").number(u64::from(rate.score)).text(&rate.comment).hash()
}

pub(crate) fn hash_transfer(transfer: &Transfer) -> u64 {
    let fingerprint = Fingerprint::new("transfer");
    let fingerprint = match &transfer.target {
        // The agent's cell is excluded, because it may differ when the request is retried.
        TransferTarget::Agent(to) => fingerprint
            .number(if to.take_over { 3 } else { 1 })
            .text(to.agent.as_str())
            .number(u64::from(to.wait)),
        TransferTarget::Queue(queue) => fingerprint.number(2).text(queue.as_str()),
    };
    fingerprint.body(transfer.note.as_ref()).hash()
}

pub(crate) fn hash_reassign(command: &ReassignAgent) -> u64 {
    let group = &command.assignment;
    let mut fingerprint = Fingerprint::new("group")
        .text(&group.team)
        .optional_text(group.pool.map(Pool::name))
        .text(&command.reason);
    for (skill, level) in &group.skills {
        fingerprint = fingerprint.text(skill.as_str()).number(level.0.into());
    }
    fingerprint.hash()
}

pub(crate) fn hash_assign(assign: &Assign) -> u64 {
    Fingerprint::new("assign")
        .text(assign.to.agent.as_str())
        .number(u64::from(assign.to.wait))
        .text(&assign.reason)
        .hash()
}
