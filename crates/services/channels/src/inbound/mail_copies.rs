//! Makes one request of a mail that arrives at several of our addresses.
//!
//! Each copy tries to create the same [`MailClaim`] in the same cell, and only the first is delivered.
//!
//! Invariant: a claim covers the sender and the content, so a repeated Message-ID suppresses nothing.
//! A copy is dropped only after another has been delivered.

use channel_adapter::{FileContent, InboundMail, InboundMessage, SenderCheck};
use futures::future::join_all;
use kit::{Transaction, hex, queue_config};
use ports::requests::errors::refusal;
use proto_api::v1::{ErrorReason, Refusal};
use ring::digest;
use tokio::time::timeout;

use crate::mail_fields::is_own;
use crate::model::{hash, identity};
use crate::service::{Channels, LEADER_WAIT};
use crate::stored::{DedupMarker, Incoming, IncomingMail, MailClaim};

/// How long a claim holds back the other copies while its own is not delivered.
const CLAIM_MS: u64 = 2 * 60 * 1_000;

/// What becomes of one copy of a mail.
enum Verdict {
    Deliver,
    Wait,
    Discard,
}

/// Identifies a mail by what it says, because each provider can encode its copy differently.
fn content_id(message: &InboundMessage, mail: &InboundMail) -> String {
    let mut values = vec![
        message.sender.clone(),
        message.sent_ms.to_string(),
        message.is_automatic.to_string(),
        message.text.split_whitespace().collect(),
        mail.message_id.clone(),
        mail.subject.clone(),
        (mail.sender_check == SenderCheck::Failed).to_string(),
    ];
    let named = mail.to.iter().chain(&mail.cc).chain(&mail.reply_to);
    values.extend(named.map(|mailbox| mailbox.address.clone()));
    values.extend(message.files.iter().map(|file| match &file.content {
        FileContent::Inline(bytes) => hex(digest::digest(&digest::SHA256, bytes).as_ref()),
        FileContent::Remote(reference) => reference.clone(),
    }));
    hash(&Vec::from_iter(values.iter().map(String::as_str)))
}

impl Channels {
    /// Returns an account's queue if that is private.
    fn private_queue(&self, account: &str) -> Option<String> {
        let config = self.context.cluster.routing_config()?;
        let queue = self.context.channel_account(account).ok()?.queue.to_string();
        let is_private = queue_config(&config, &queue)?.staff.private;
        is_private.then_some(queue)
    }

    /// Returns the other mailboxes whose copy can replace an account's. With another residency or
    /// private queue, the account's staff might never see the request.
    pub(crate) fn sibling_mailboxes(&self, account: &str) -> Vec<String> {
        let mut others = self.other_mailboxes(account);
        others.retain(|other| self.private_queue(other) == self.private_queue(account));
        others
    }

    /// Returns the claim of a mail, unless the account has the only address that it can arrive at.
    pub(crate) async fn claim_for(
        &self,
        incoming: &Incoming,
        message: &InboundMessage,
    ) -> Option<MailClaim> {
        let account = &incoming.account;
        if message.mail.is_none()
            || (self.settings(account).aliases.is_empty()
                && self.sibling_mailboxes(account).is_empty())
        {
            return None;
        }
        let mut message = message.clone();
        let mail = message.mail.take()?;
        let id = self.context.env.compute.run(move || content_id(&message, &mail)).await;
        Some(MailClaim { id, copy_id: incoming.id.clone(), wall_ms: 0 })
    }

    /// Returns true if a mail names one of a mailbox's addresses.
    pub(crate) fn is_addressed(&self, mailbox: &str, mail: &IncomingMail) -> bool {
        let own = self.settings(mailbox).addresses();
        mail.to.iter().chain(&mail.cc).any(|recipient| is_own(&recipient.address, &own))
    }

    /// Returns the mailbox whose cell decides between a mail's copies. It is one that the mail names,
    /// so that a mail to a single mailbox depends on no other cell.
    fn deciding_mailbox(&self, account: &str, mail: &IncomingMail) -> String {
        let mut mailboxes = self.sibling_mailboxes(account);
        mailboxes.push(account.to_owned());
        mailboxes.sort();
        let named = mailboxes.iter().position(|mailbox| self.is_addressed(mailbox, mail));
        mailboxes.swap_remove(named.unwrap_or(0))
    }

    /// Claims a mail for this copy. Returns false if another copy has been delivered.
    ///
    /// # Errors
    /// Fails while another copy is on its way, so that this one is held.
    pub(crate) async fn claim_mail(&self, incoming: &Incoming) -> Result<bool, Refusal> {
        match timeout(6 * LEADER_WAIT, self.judge_copy(incoming)).await {
            // A second ticket is better than a mail that waits for another mailbox's cell.
            Ok(Ok(Verdict::Deliver) | Err(_)) | Err(_) => Ok(true),
            Ok(Ok(Verdict::Discard)) => Ok(false),
            Ok(Ok(Verdict::Wait)) => {
                let reason = "another copy of the mail is being stored";
                Err(refusal(ErrorReason::ResourceExhausted, reason))
            }
        }
    }

    async fn judge_copy(&self, incoming: &Incoming) -> Result<Verdict, Refusal> {
        let Some(mail @ IncomingMail { claim: Some(claim), .. }) = &incoming.mail else {
            return Ok(Verdict::Deliver);
        };
        let mailbox = self.deciding_mailbox(&incoming.account, mail);
        let cell = self.cell_of(&identity(&mailbox, &incoming.sender))?;
        // Mailboxes that are no siblings can share a cell.
        let id = hash(&[&mailbox, &claim.id]);
        let claim = MailClaim { id, wall_ms: self.context.now_ms(), ..claim.clone() };
        let store = &self.context.store;
        let earlier = store.get::<MailClaim>(cell, &claim.id).await?;
        if let Some(earlier) = &earlier {
            if earlier.value.copy_id == claim.copy_id {
                return Ok(Verdict::Deliver);
            }
            if self.is_copy_delivered(incoming, &earlier.value.copy_id).await {
                return Ok(Verdict::Discard);
            }
            if claim.wall_ms.abs_diff(earlier.value.wall_ms) < CLAIM_MS {
                return Ok(Verdict::Wait);
            }
        }
        let mut writes = Transaction::default();
        writes.create_or_update(earlier.as_ref(), &claim);
        writes.use_reserve();
        Ok(store.commit(cell, writes).await?.map_or(Verdict::Wait, |_| Verdict::Deliver))
    }

    /// Returns true if a mailbox is known to have delivered another copy of a mail.
    async fn is_copy_delivered(&self, incoming: &Incoming, copy_id: &str) -> bool {
        let mut senders = vec![incoming.identity()];
        for mailbox in self.sibling_mailboxes(&incoming.account) {
            senders.push(identity(&mailbox, &incoming.sender));
        }
        let mut lookups = Vec::new();
        for sender in &senders {
            lookups.push(self.get_near::<DedupMarker>(sender, copy_id));
        }
        join_all(lookups).await.iter().any(|found| matches!(found, Ok(Some(_))))
    }
}
