//! The company's mailbox on the fake mail server.
//!
//! Mails are numbered from 0, and a mail's UID is its number plus one. Each comes from a new customer.
//! Its subject, its text and its reply all contain its number.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use platform::{AbortOnDrop, Executor};
use serde_json::json;
use service_testkit::fake_mail::{Listeners, MailServer, SentMail};
use tokio::time::{Instant, sleep_until};

use super::Company;
use super::page::Site;
use super::script::{Variables, variables};

/// The mailbox's channel account.
pub const ACCOUNT: &str = "mailbox";
/// What every customer asks.
const QUESTION: &str = "My parcel has not arrived yet. Could you please find out where it is?";
const ADDRESS: &str = "help@company.test";
const SUBJECT_PREFIX: &str = "Late parcel ";
const REPLY_PREFIX: &str = "Reply ";
/// One in this many mails is HTML.
const HTML_ONE_IN: usize = 2;

/// The mails and what has become of them.
#[derive(Default)]
pub struct Mailbox {
    pub server: MailServer,
    pub log: Mutex<Log>,
}

/// What the cluster and the desks have done with the mails.
#[derive(Default)]
pub struct Log {
    /// The mails that a desk has begun to answer.
    claimed: BTreeSet<usize>,
    /// The mails whose reply the cluster has acknowledged.
    pub acknowledged: BTreeSet<usize>,
    /// The mails whose reply has arrived here, addressed to their sender.
    pub answered: BTreeSet<usize>,
}

/// Returns the address of a mail's sender. Each has its own domain, or the equal texts would look
/// like a mail loop and get no automatic answers.
pub fn address(mail: usize) -> String {
    format!("customer-{mail}@customer-{mail}.test")
}

/// Returns the number of the mail that has this subject.
pub fn number_of(subject: &str) -> Option<usize> {
    subject.strip_prefix(SUBJECT_PREFIX)?.parse().ok()
}

/// Returns the first line of a mail.
pub fn request_text(mail: usize) -> String {
    format!("Request {mail}.")
}

/// Returns the text of the reply to a mail.
pub fn reply_text(mail: usize) -> String {
    format!("{REPLY_PREFIX}{mail}.")
}

/// Returns what a page knows when it opens and answers a mail.
pub fn variables_of(mail: usize, ticket_id: &str) -> Variables {
    variables(json!({
        "ticketId": ticket_id,
        // This costs as much as the next ticket of a real list.
        "nextTicketId": ticket_id,
        "address": address(mail),
        "html": format!("<div>{}</div>", reply_text(mail)),
        "account": ACCOUNT,
        "draft": json!({"text": reply_text(mail)}).to_string(),
    }))
}

fn render(mail: usize) -> String {
    let request = request_text(mail);
    let content = if mail.is_multiple_of(HTML_ONE_IN) {
        format!("text/html\r\n\r\n<p>{request}</p><p>{QUESTION}</p>")
    } else {
        format!("text/plain\r\n\r\n{request}\r\n\r\n{QUESTION}")
    };
    format!(
        "Authentication-Results: mx; dmarc=pass\r\n\
         From: {}\r\nTo: {ADDRESS}\r\nMessage-ID: <request-{mail}@customers.test>\r\n\
         Subject: {SUBJECT_PREFIX}{mail}\r\nContent-Type: {content}\r\n",
        address(mail)
    )
}

/// Starts the server, and connects the cluster to it. It serves until the returned task is dropped.
pub async fn connect(
    site: &Site,
    company: &Arc<Company>,
    executor: &Executor,
) -> anyhow::Result<AbortOnDrop<()>> {
    let listeners = Listeners::bind(&*site.network, Ipv4Addr::LOCALHOST.into()).await?;
    let options = listeners.adapter_options(ADDRESS)?;
    let receiver = company.clone();
    let on_sent = move |sent: SentMail| {
        receiver.mailbox.log.lock().answered.extend(answered_mail(&sent.recipients, &sent.text));
    };
    let serving = company.mailbox.server.clone().serve(listeners, Box::new(on_sent));
    let serving = executor.spawn("mail server", serving).abort_on_drop();
    let settings = json!({
        "adapter": "email",
        "options": options,
        "allowPrivateHost": true,
        "requestsPerHour": u32::MAX,
    });
    let request_id = company.soak.request_id();
    let request = json!({"requestId": request_id, "account": ACCOUNT, "settings": settings});
    site.set_up("ChannelService/SetChannel", request).await?;
    Ok(serving)
}

impl Mailbox {
    /// Adds mails on a fixed schedule.
    pub async fn deliver(&self, per_second: u32, seconds: u32) {
        let began = Instant::now();
        for mail in 0..u64::from(per_second) * u64::from(seconds) {
            sleep_until(began + Duration::from_secs(mail) / per_second).await;
            self.deliver_one();
        }
    }

    /// Adds the next mail, and returns its number.
    pub fn deliver_one(&self) -> usize {
        let number = self.server.state().mails.len();
        self.server.deliver(render(number), false);
        number
    }

    /// Returns true only the first time that it is called for a mail.
    pub fn claim(&self, mail: usize) -> bool {
        self.log.lock().claimed.insert(mail)
    }
}

/// Returns the mail that `text` answers, if it goes only to that mail's sender.
fn answered_mail(recipients: &[String], text: &str) -> Option<usize> {
    let mut numbers = text.lines().filter_map(|line| line.strip_prefix(REPLY_PREFIX));
    let mail = numbers.next()?.split_once('.')?.0.parse().ok()?;
    (recipients == [address(mail)]).then_some(mail)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reply_to_the_wrong_customer_does_not_count() {
        let text = format!("Subject: Re\n\n{}\n.\n", reply_text(7));
        assert_eq!(answered_mail(&[address(7)], &text), Some(7));
        assert_eq!(answered_mail(&[address(8)], &text), None);
    }
}
