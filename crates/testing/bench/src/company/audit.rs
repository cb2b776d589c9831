//! Compares the mails and their replies with the tickets, after the measurement.
//!
//! Mail is taken in and sent in the background, so what is missing is checked again until none of it
//! has turned up for a while.

use std::pin::pin;
use std::time::Duration;

use client::Client;
use futures::{StreamExt as _, stream};
use testkit::cluster::LocalCluster;
use tickets::v1::{GetTicketRequest, ListTicketsRequest, TicketFilter};
use tokio::time::{Instant, sleep};

use super::mailbox::{self, Log, Mailbox};
use crate::setup;

/// The pause before each mail's two calls, which keeps them below the default `rate_limit.per_user`.
const PAUSE: Duration = Duration::from_millis(12);
/// The mails that are read at the same time. Each read takes several round trips between sites.
const READS_MAX: usize = 64;
/// How long the audit waits without progress. A reply leaves ten seconds after it was written.
const PATIENCE: Duration = Duration::from_secs(60);

/// The result of the audit.
pub struct Audited {
    pub mails: usize,
    pub mails_lost: usize,
    /// The number of acknowledged replies.
    pub replies: usize,
    pub replies_lost: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Missing {
    Mail,
    /// No desk has answered the mail yet. That is no loss, but a later reply must be checked too.
    Acknowledgment,
    Reply,
}

/// Checks every mail. Fails if the cluster does not answer.
pub async fn run(cluster: &LocalCluster, mailbox: &Mailbox) -> anyhow::Result<Audited> {
    let client = setup::admin_client(cluster, 0)?;
    let mails = mailbox.server.state().mails.len();
    let mut unsettled = Vec::from_iter((0..mails).map(|mail| (mail, Missing::Mail)));
    let mut replies = 0;
    let mut progressed = Instant::now();
    while !unsettled.is_empty() && progressed.elapsed() < PATIENCE {
        sleep(Duration::from_secs(1)).await;
        let paced = stream::iter(std::mem::take(&mut unsettled)).then(async |(mail, _)| {
            sleep(PAUSE).await;
            mail
        });
        let reads = paced.map(async |mail| (mail, timeline(&client, mail).await));
        let mut reads = pin!(reads.buffered(READS_MAX));
        while let Some((mail, timeline)) = reads.next().await {
            let timeline = timeline?;
            let log = mailbox.log.lock();
            match missing(mail, &timeline, &log) {
                Some(what) => unsettled.push((mail, what)),
                None => {
                    replies += 1;
                    progressed = Instant::now();
                }
            }
        }
    }
    let count = |wanted| unsettled.iter().filter(|(_, what)| *what == wanted).count();
    let replies_lost = count(Missing::Reply);
    Ok(Audited {
        mails,
        mails_lost: count(Missing::Mail),
        replies: replies + replies_lost,
        replies_lost,
    })
}

/// Returns the texts in all tickets of a mail's sender.
async fn timeline(client: &Client, mail: usize) -> anyhow::Result<String> {
    let filter = Some(TicketFilter {
        account: mailbox::ACCOUNT.to_owned(),
        customer: mailbox::address(mail),
        ..TicketFilter::default()
    });
    let mut texts = String::new();
    for ticket in client.call(ListTicketsRequest { filter, ..Default::default() }).await?.tickets {
        let request = GetTicketRequest { ticket_id: ticket.ticket_id, ..Default::default() };
        texts.extend(client.call(request).await?.entries.into_iter().map(|entry| entry.text));
    }
    Ok(texts)
}

fn missing(mail: usize, timeline: &str, log: &Log) -> Option<Missing> {
    if !timeline.contains(&mailbox::request_text(mail)) {
        return Some(Missing::Mail);
    }
    if !log.acknowledged.contains(&mail) {
        return Some(Missing::Acknowledgment);
    }
    let has_arrived = timeline.contains(&mailbox::reply_text(mail)) && log.answered.contains(&mail);
    (!has_arrived).then_some(Missing::Reply)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mail_must_be_in_its_ticket() {
        assert_eq!(missing(1, "Request 12.", &Log::default()), Some(Missing::Mail));
        assert_eq!(missing(1, "Request 1.", &Log::default()), Some(Missing::Acknowledgment));
    }

    #[test]
    fn acknowledged_reply_must_be_stored_and_sent() {
        let mut log = Log::default();
        log.acknowledged.insert(1);
        assert_eq!(missing(1, "Request 1.Reply 1.", &log), Some(Missing::Reply));
        log.answered.insert(1);
        assert_eq!(missing(1, "Request 1.", &log), Some(Missing::Reply));
        assert_eq!(missing(1, "Request 1.Reply 1.", &log), None);
    }
}
