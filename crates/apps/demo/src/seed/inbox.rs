//! The sample requests that a newcomer finds in the inbox.
//!
//! They arrive like real ones, through the simulated providers and a conversation, and the sample
//! users work on them through the public API. They all enter [`CARE_QUEUE`], which makes no offers
//! and which no simulated agent serves.

use std::time::Duration;

use anyhow::{Context as _, bail};
use channel_simulator::v1::SendSimulatedMessageRequest;
use client::Client;
use client::api::{ErrorReason, OpenRequest, Priority};
use futures::future::{try_join, try_join_all, try_join3};
use tickets::v1::{self as api, TicketStatus};
use tokio::time::{Instant, sleep};
use types::time_units::DAY_MS;

use super::channels::store_chat_customer;
use super::sign_in;
use crate::model::CHINA;
use crate::{CARE_QUEUE, CHINA_MESSENGER_ACCOUNT, MAIL_ACCOUNT, US_MAIL_ACCOUNT};

/// How long a mail may take to reach its ticket.
const ARRIVAL_WAIT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How often a change is tried while its ticket is still following its conversation.
const ATTEMPTS_MAX: usize = 5;
const BLOCK_MS: u64 = 30 * DAY_MS;
const SNOOZE_MS: u64 = DAY_MS;

/// A customer's mail.
struct Mail {
    /// The mailbox of the customer's region.
    account: &'static str,
    sender: &'static str,
    /// The whole mail, with LF line endings.
    source: &'static str,
}

const INVOICE_REQUEST: Mail = Mail {
    account: US_MAIL_ACCOUNT,
    sender: "clara.jensen@example.com",
    source: include_str!("../mail/invoice-request.eml"),
};
const INVOICE_ANSWER: Mail = Mail {
    account: US_MAIL_ACCOUNT,
    sender: "clara.jensen@example.com",
    source: include_str!("../mail/invoice-answer.eml"),
};
const FERRY: Mail = Mail {
    account: US_MAIL_ACCOUNT,
    sender: "dana.okafor@example.com",
    source: include_str!("../mail/ferry.eml"),
};
const DELAYED_BAG: Mail = Mail {
    account: US_MAIL_ACCOUNT,
    sender: "marco.bellini@example.com",
    source: include_str!("../mail/delayed-bag.eml"),
};
/// The mails that no person has looked at. The last one is suspended as spam.
const UNTOUCHED: [Mail; 3] = [
    Mail {
        account: US_MAIL_ACCOUNT,
        sender: "amara.singh@example.com",
        source: include_str!("../mail/misspelled-name.eml"),
    },
    Mail {
        account: MAIL_ACCOUNT,
        sender: "katrin.brandt@example.com",
        source: include_str!("../mail/seats.eml"),
    },
    Mail {
        account: US_MAIL_ACCOUNT,
        sender: "lena.fischer@example.org",
        source: include_str!("../mail/group-offer.eml"),
    },
];

/// Stores the sample data. The simulated channels and the ticket settings must exist.
pub(crate) async fn store(admin: &Client) -> anyhow::Result<()> {
    let (mia, noah) = try_join(sign_in(admin, "mia"), sign_in(admin, "noah")).await?;
    let worked_on = try_join3(
        hand_over_invoice(admin, &noah),
        ask_about_ferry(admin, &mia),
        snooze_delayed_bag(admin, &mia),
    );
    try_join3(worked_on, send_untouched_requests(admin), save_view(&mia)).await?;
    block_senders(admin).await
}

/// Adds one permanent and one temporary entry to the block list.
async fn block_senders(admin: &Client) -> anyhow::Result<()> {
    let entries = [
        (api::BlockKind::Domain, "cheap-followers.example", 0),
        (api::BlockKind::Phone, "+12025550199", BLOCK_MS),
    ];
    let requests = entries.map(|(kind, value, duration_ms)| api::AddBlockRequest {
        kind: kind.into(),
        value: value.to_owned(),
        duration_ms,
        ..Default::default()
    });
    try_join_all(requests.map(|request| admin.call(request))).await?;
    Ok(())
}

/// Plays a thread that Noah answers, and then hands over to Mia with a note.
async fn hand_over_invoice(admin: &Client, noah: &Client) -> anyhow::Result<()> {
    let ticket = receive(admin, &INVOICE_REQUEST).await?;
    let text =
        "Dear Clara,\n\nThe invoice for booking H-52817 comes to €576.00, including city tax.";
    noah.call(reply(&ticket, text, TicketStatus::Pending)).await?;
    let ticket = receive(admin, &INVOICE_ANSWER).await?;
    let note = "@mia The hotel confirms three nights. Could you refund €144 and answer Clara?";
    let mut update = api::UpdateTicketRequest {
        ticket_id: ticket.ticket_id,
        revision: ticket.revision,
        changes: Some(api::TicketChanges {
            assignee: Some("mia".to_owned()),
            priority: Priority::High.into(),
            add_tags: vec!["hotel".to_owned(), "refund".to_owned()],
            ..Default::default()
        }),
        comment: Some(api::NewComment { text: note.to_owned(), ..Default::default() }),
        ..Default::default()
    };
    for _ in 0..ATTEMPTS_MAX {
        match noah.call(update.clone()).await {
            Err(error) if error.reason == ErrorReason::Conflict => {
                update.revision = unanswered_ticket(admin, &INVOICE_ANSWER).await?.revision;
            }
            result => return Ok(result.map(drop)?),
        }
    }
    bail!("the ticket {} keeps changing", update.ticket_id)
}

/// Leaves a ticket that waits for its customer.
async fn ask_about_ferry(admin: &Client, mia: &Client) -> anyhow::Result<()> {
    let ticket = receive(admin, &FERRY).await?;
    let text = "Dear Dana,\n\nYes, of course. Could you send me a photo of the canceled tickets?";
    mia.call(reply(&ticket, text, TicketStatus::Pending)).await?;
    Ok(())
}

/// Leaves a ticket that is snoozed for a day.
async fn snooze_delayed_bag(admin: &Client, mia: &Client) -> anyhow::Result<()> {
    let ticket = receive(admin, &DELAYED_BAG).await?;
    let text =
        "Dear Marco,\n\nI have sent your claim to the airline, and will write again tomorrow.";
    let request = api::ReplyToTicketRequest {
        snoozed_until_wall_ms: ticket.created_wall_ms + SNOOZE_MS,
        ..reply(&ticket, text, TicketStatus::Snoozed)
    };
    mia.call(request).await?;
    Ok(())
}

/// Sends the untouched mails, a question on the messenger, and a message that a visitor leaves.
async fn send_untouched_requests(admin: &Client) -> anyhow::Result<()> {
    try_join_all(UNTOUCHED.iter().map(|mail| admin.call(mail.request()))).await?;
    let question = SendSimulatedMessageRequest {
        account: CHINA_MESSENGER_ACCOUNT.to_owned(),
        address: "chen-xiaomei".to_owned(),
        display_name: "陈晓梅".to_owned(),
        // The word for "invoice" selects the queue.
        text: "你好，上周在桂林的酒店可以补开发票吗？".to_owned(),
        ..Default::default()
    };
    admin.call(question).await?;
    let customer = "liang-yu";
    let name = "梁雨";
    store_chat_customer(admin, &CHINA, customer, name).await?;
    // The admin is connected to Shanghai, which becomes the site of this conversation.
    let left_message = OpenRequest {
        account: CHINA.concierge_account.to_owned(),
        customer: customer.to_owned(),
        display_name: name.to_owned(),
        language: CHINA.language.to_owned(),
        queue: CARE_QUEUE.to_owned(),
        text: "租的车可以加一个儿童座椅吗？订单号是 MT3C8L。".to_owned(),
        asynchronous: true,
        ..Default::default()
    };
    admin.customer().open(left_message).await?;
    Ok(())
}

async fn save_view(user: &Client) -> anyhow::Result<()> {
    let conditions = api::TicketConditions {
        statuses: vec![TicketStatus::New.into(), TicketStatus::Open.into()],
        customer_levels: vec!["gold".to_owned(), "platinum".to_owned()],
        ..Default::default()
    };
    let view = api::TicketView {
        name: "Gold and platinum".to_owned(),
        filter: Some(api::TicketFilter { conditions: Some(conditions), ..Default::default() }),
        ..Default::default()
    };
    user.call(api::SaveTicketViewRequest { request_id: String::new(), view: Some(view) }).await?;
    Ok(())
}

impl Mail {
    fn request(&self) -> SendSimulatedMessageRequest {
        SendSimulatedMessageRequest {
            account: self.account.to_owned(),
            address: self.sender.to_owned(),
            raw: self.source.replace('\n', "\r\n"),
            ..Default::default()
        }
    }
}

fn reply(ticket: &api::Ticket, text: &str, status: TicketStatus) -> api::ReplyToTicketRequest {
    api::ReplyToTicketRequest {
        ticket_id: ticket.ticket_id.clone(),
        text: text.to_owned(),
        status: status.into(),
        ..Default::default()
    }
}

/// Sends a mail to the simulated mailbox, and returns its ticket.
async fn receive(admin: &Client, mail: &Mail) -> anyhow::Result<api::Ticket> {
    admin.call(mail.request()).await?;
    unanswered_ticket(admin, mail).await
}

/// Waits until a mail's sender has a ticket in which they wrote last.
async fn unanswered_ticket(admin: &Client, mail: &Mail) -> anyhow::Result<api::Ticket> {
    let sender = mail.sender;
    let list = api::ListTicketsRequest {
        filter: Some(api::TicketFilter {
            account: mail.account.to_owned(),
            customer: sender.to_owned(),
            ..Default::default()
        }),
        ..Default::default()
    };
    let deadline = Instant::now() + ARRIVAL_WAIT;
    loop {
        let tickets = admin.call(list.clone()).await?.tickets;
        let found = tickets.into_iter().find(|ticket| ticket.awaits_reply);
        if found.is_some() || Instant::now() >= deadline {
            return found.with_context(|| format!("the mail from {sender} has not arrived"));
        }
        sleep(POLL_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_mail_comes_from_the_address_that_its_ticket_is_found_by() {
        let worked_on = [INVOICE_REQUEST, INVOICE_ANSWER, FERRY, DELAYED_BAG];
        for mail in worked_on.iter().chain(&UNTOUCHED) {
            let from = mail.source.lines().find(|line| line.starts_with("From: ")).unwrap();
            assert!(from.ends_with(&format!("<{}>", mail.sender)), "{from}");
        }
    }
}
