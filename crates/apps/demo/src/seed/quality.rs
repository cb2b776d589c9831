//! The demo's first reviews: `mia` and `noah` each handle two chats, which the supervisor reviews.
//! Sampling adds more from the simulated agents' conversations.

use std::time::Duration;

use anyhow::{Context as _, bail};
use client::{AgentLogin, AgentSession, AgentSessionEvent, Client, api};
use futures::future::{try_join, try_join_all, try_join3, try_join4};
use tokio::time::timeout;
use workforce::quality::v1::ReviewAnswer::{self, No, NotApplicable, Partly, Yes};
use workforce::quality::v1::{
    CreateReviewRequest, RespondToReviewRequest, ReviewComment, ScoreReviewRequest,
};

use super::channels::store_chat_customer;
use super::sign_in;
use crate::model::UNITED_STATES;

/// How long an agent may take to handle their chats.
const WORK_TIME_MAX: Duration = Duration::from_secs(30);

#[derive(Clone, Copy)]
struct Chat {
    /// The customer's name.
    name: &'static str,
    /// The customer and the agent take turns.
    messages: [&'static str; 4],
}

const MIA: [Chat; 2] = [
    Chat {
        name: "Hannah Weiss",
        messages: [
            "My flight to Lisbon was canceled. Can I still get there today?",
            "I am sorry about that, Hannah. There is a seat at 18:40, at no charge. Shall I book it?",
            "Yes, please. What about my suitcase?",
            "You are booked, and your suitcase moves with you.",
        ],
    },
    Chat {
        name: "Paolo Conti",
        messages: [
            "Can I take my cello on board?",
            "Hello Paolo! Yes, if you book an extra seat for it. That costs the base fare without taxes.",
            "Good. How do I book that?",
            "Open your booking, choose Extras and then Extra seat, at least 48 hours before departure.",
        ],
    },
];
const NOAH: [Chat; 2] = [
    Chat {
        name: "Grace Liu",
        messages: [
            "I was promised a refund two weeks ago, and nothing has arrived.",
            "Good morning, Grace. The refund was approved yesterday.",
            "So when do I get my money?",
            "That depends on your bank.",
        ],
    },
    Chat {
        name: "Daniel Okoye",
        messages: [
            "My last name is misspelled on my ticket. It says Okoy.",
            "Thanks for checking, Daniel. I can correct up to three letters for free.",
            "That would be great.",
            "Done. The new ticket is on its way to your inbox.",
        ],
    },
];

/// Plays the chats, and returns the IDs of Mia's and then Noah's. This signs both agents in and out,
/// so it must end before a person can sign in as one of them.
pub(crate) async fn play_chats(admin: &Client) -> anyhow::Result<[String; 4]> {
    let ([canceled, cello], [refund, name]) =
        try_join(work(admin, "mia", MIA), work(admin, "noah", NOAH)).await?;
    Ok([canceled, cello, refund, name])
}

/// Stores the reviews of the chats that [`play_chats`] has returned.
pub(crate) async fn store(admin: &Client, chats: [String; 4]) -> anyhow::Result<()> {
    let [canceled, cello, refund, name] = chats;
    let [supervisor, noah, manager] =
        ["supervisor", "noah", "admin"].map(|name| sign_in(admin, name));
    let (supervisor, noah, manager) = try_join3(supervisor, noah, manager).await?;
    let submitted = score(
        &supervisor,
        &canceled,
        false,
        [Yes, Yes, Yes, Yes, Partly, Yes, Yes],
        [
            "Fast and warm. Close with the next steps.",
            "Also tell her where to find the new boarding pass.",
        ],
    );
    // The admin is the first reviewer, so that the supervisor can decide the appeal.
    let appealed = async {
        let answers = [Yes, Yes, Partly, No, No, NotApplicable, Yes];
        let feedback = [
            "She waited two weeks, and got neither an apology nor a date.",
            "Give the usual time: five business days.",
        ];
        score(&manager, &refund, false, answers, feedback).await?;
        let appeal = RespondToReviewRequest {
            request_id: String::new(),
            review_id: refund.clone(),
            appeal: Some("We were told not to promise dates during the bank's outage.".to_owned()),
        };
        noah.call(appeal).await?;
        anyhow::Ok(())
    };
    let calibration = score(
        &manager,
        &name,
        true,
        [Partly, Yes, Yes, Yes, Partly, Yes, Yes],
        ["Correct and quick.", "Confirm the new spelling."],
    );
    let pending = try_join_all([&cello, &name].map(|id| create(admin, id, false)));
    try_join4(submitted, appealed, calibration, pending).await?;
    resolve_tickets(admin).await
}

/// Resolves the tickets of the chats, so that the agents' inboxes hold only unfinished work.
async fn resolve_tickets(admin: &Client) -> anyhow::Result<()> {
    let mut found = admin.call(tickets::v1::ListTicketsRequest::default()).await?.tickets;
    found.retain(|ticket| ticket.account == UNITED_STATES.concierge_account);
    Ok(crate::supervisor::resolve(admin, found).await?)
}

/// Handles two chats as an agent, signs out again, and returns their IDs.
async fn work(admin: &Client, agent: &str, chats: [Chat; 2]) -> anyhow::Result<[String; 2]> {
    let mut session = admin.agent().start_session(AgentLogin {
        agent: agent.to_owned(),
        ready: true,
        ..AgentLogin::default()
    });
    let handled = timeout(WORK_TIME_MAX, async {
        let is_ready = |event| matches!(event, AgentSessionEvent::Ready).then_some(());
        next(&mut session, is_ready).await?;
        let first = handle(admin, &mut session, agent, chats[0]).await?;
        anyhow::Ok([first, handle(admin, &mut session, agent, chats[1]).await?])
    });
    let handled = handled.await;
    session.log_out().await?;
    handled.with_context(|| format!("{agent} was not offered the sample chats"))?
}

/// Waits for the first event that `select` accepts.
async fn next<T>(
    session: &mut AgentSession,
    select: impl Fn(AgentSessionEvent) -> Option<T>,
) -> anyhow::Result<T> {
    while let Some(event) = session.next().await {
        if let Some(selected) = select(event) {
            return Ok(selected);
        }
    }
    bail!("the agent's session has ended")
}

async fn handle(
    admin: &Client,
    session: &mut AgentSession,
    agent: &str,
    chat: Chat,
) -> anyhow::Result<String> {
    let Chat { name, messages: [question, answer, follow_up, last] } = chat;
    let customer = name.to_lowercase().replace(' ', "-");
    store_chat_customer(admin, &UNITED_STATES, &customer, name).await?;
    let open = api::OpenRequest {
        account: UNITED_STATES.concierge_account.to_owned(),
        customer,
        display_name: name.to_owned(),
        language: UNITED_STATES.language.to_owned(),
        text: question.to_owned(),
        agent: agent.to_owned(),
        ..Default::default()
    };
    let id = admin.customer().open(open).await?.conversation_id;
    let own_offer = |event| match event {
        AgentSessionEvent::Offer(offer) if offer.conversation.as_ref()?.conversation_id == id => {
            Some(offer)
        }
        _ => None,
    };
    let offer = next(session, own_offer).await?;
    let epoch = session.accept(&offer).await?.owner_epoch;
    session.reply(&id, epoch, answer).await?;
    let send = api::SendRequest {
        conversation_id: id.clone(),
        text: follow_up.to_owned(),
        ..Default::default()
    };
    admin.customer().send(send).await?;
    session.reply(&id, epoch, last).await?;
    // If the agent closed the chat this soon, the follow-up would count as unseen.
    let close = api::CloseRequest { conversation_id: id.clone(), ..Default::default() };
    admin.customer().close(close).await?;
    session.finish_wrap_up(&id, epoch).await?;
    Ok(id)
}

async fn create(reviewer: &Client, id: &str, calibration: bool) -> anyhow::Result<String> {
    let request = CreateReviewRequest {
        request_id: String::new(),
        conversation_id: id.to_owned(),
        calibration,
    };
    Ok(reviewer.call(request).await?.review_id)
}

/// Reviews a conversation, with a summary and a comment on its last message.
async fn score(
    reviewer: &Client,
    id: &str,
    calibration: bool,
    answers: [ReviewAnswer; 7],
    [summary, comment]: [&str; 2],
) -> anyhow::Result<()> {
    let read = api::SupervisorServiceGetTranscriptRequest {
        conversation_id: id.to_owned(),
        ..Default::default()
    };
    let mut items = reviewer.call(read).await?.items;
    items.retain(|item| matches!(item.content, Some(api::transcript_item::Content::Message(_))));
    let request = ScoreReviewRequest {
        review_id: create(reviewer, id, calibration).await?,
        revision: 1,
        answers: answers.map(i32::from).into(),
        summary: summary.to_owned(),
        comments: Vec::from_iter(
            items
                .last()
                .map(|last| ReviewComment { sequence: last.sequence, text: comment.to_owned() }),
        ),
        ..Default::default()
    };
    reviewer.call(request).await?;
    Ok(())
}
