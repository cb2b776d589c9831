//! Customers who wait for no answer: a full mailbox, and the mails that keep coming during the work on it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use super::{Correspondents, PostOffice, Thread};
use crate::ledger::CustomerId;

/// One in this many mails of the backlog answers an earlier one.
const FOLLOW_UP_ONE_IN: usize = 100;

/// The threads of a mailbox.
pub struct Backlog<P> {
    correspondents: Arc<Correspondents<P>>,
    /// Each thread, with the Message-ID of its first mail.
    threads: BTreeMap<CustomerId, (Thread, String)>,
}

impl<P: PostOffice> Backlog<P> {
    /// Puts this many mails into the mailbox.
    pub async fn fill(
        correspondents: Arc<Correspondents<P>>,
        mails: usize,
    ) -> anyhow::Result<Self> {
        let mut backlog = Self { correspondents, threads: BTreeMap::new() };
        for mail in 1..=mails {
            let mut earlier = None;
            if mail.is_multiple_of(FOLLOW_UP_ONE_IN) {
                earlier = backlog.threads.keys().nth(backlog.threads.len() / 2).copied();
            }
            backlog.write(earlier, None).await?;
        }
        Ok(backlog)
    }

    /// Returns the address of the customer who has started the last thread.
    pub fn last_address(&self) -> Option<&str> {
        self.threads.values().next_back().map(|(thread, _)| thread.address.as_str())
    }

    /// Adds a mail after each pause, until the office closes. Of four, two start a thread, one follows up
    /// on what an agent has just opened, and one answers the latest reply.
    pub async fn keep_writing(mut self, pause: Duration) {
        let correspondents = self.correspondents.clone();
        let office = &correspondents.office;
        let mut turn: usize = 0;
        while office.is_open() {
            let (customer, reply_id) = match turn % 4 {
                2 => (office.activity.lock().last_opened.take(), None),
                3 => correspondents.latest_reply.lock().take().unzip(),
                _ => (None, None),
            };
            if let Err(error) = self.write(customer, reply_id).await {
                office.violation(format!("a customer cannot send a mail: {error:#}"));
            }
            turn += 1;
            sleep(pause).await;
        }
    }

    /// Sends a customer's next mail, or that of a new one. If it answers a reply, only that reply's
    /// Message-ID ties it to its thread.
    async fn write(
        &mut self,
        customer: Option<CustomerId>,
        reply_id: Option<String>,
    ) -> anyhow::Result<()> {
        if let Some((thread, first_id)) = customer.and_then(|it| self.threads.get(&it)) {
            let answered = reply_id.unwrap_or_else(|| first_id.clone());
            return self.correspondents.write(thread, vec![answered]).await.map(drop);
        }

        let thread = self.correspondents.start_thread();
        let sent = self.correspondents.write(&thread, Vec::new()).await?;
        self.threads.insert(thread.customer, (thread, sent.message_id));
        Ok(())
    }
}
