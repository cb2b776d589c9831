//! What the end of a conversation does to its ticket, for every channel, closer and last message.

use channels::Threads as _;
use kit::Transaction;
use proto_api::v1::author::Kind as By;
use proto_api::v1::{ConversationState, OpenRequest};

use crate::CallFacts;
use crate::conversation::engine_test::author;
use crate::fixture_test::{Fixture, GRACE, LINE, MESSENGER, address};
use crate::reply::mail_test::mail;
use crate::v1::GetTicketRequest;

/// The ticket after the end. Each line is a [`Channel`], the [`LastAuthor`] and what is [`Unread`],
/// and each column is a [`Closer`].
///
/// A cell has the status, then `*` if the customer awaits a reply, and `>` if a new conversation
/// offers the ticket again. A `-` means that there is no ticket.
///
/// The fixture has one call for all conversations. After an answered call, a new conversation
/// therefore counts as answered too, and ends the wait.
const OUTCOMES: &str = "
channel   last      unread    Customer  Agent     Reader    Bot       Timer     Service   Ticket    Reply
Chat      Customer  Nothing   Resolved  Resolved  Resolved  New*>     New*>     New*      New*>     Resolved
Chat      Customer  Latest    New*      New*>     Resolved  New*>     New*>     New*      New*>     New*>
Chat      Customer  All       New       Resolved  Resolved  New*>     New*>     New*      New*>     Resolved
Chat      Agent     Nothing   Resolved  Resolved  Resolved  Pending   Pending   Open      Open      Resolved
Chat      Agent     Latest    Open*     Open*>    Resolved  Open*>    Open*>    Open*     Open*>    Open*>
Chat      Agent     All       Resolved  Resolved  Resolved  Pending   Pending   Open      Open>     Resolved
Chat      Bot       Nothing   Resolved  Resolved  Resolved  New*>     New*>     New*      New*>     Resolved
Chat      Bot       Latest    New*      New*>     Resolved  New*>     New*>     New*      New*>     New*>
Chat      Bot       All       Resolved  Resolved  Resolved  Resolved  Resolved  New*      New*>     Resolved
Offline   Customer  Nothing   Resolved  Resolved  Resolved  New*>     New*>     New*      New*>     Resolved
Offline   Customer  Latest    New*      New*>     Resolved  New*>     New*>     New*      New*>     New*>
Offline   Customer  All       New       Resolved  Resolved  New*>     New*>     New*      New*>     Resolved
Offline   Agent     Nothing   Resolved  Resolved  Resolved  Open      Open      Open      Open      Resolved
Offline   Agent     Latest    Open*     Open*>    Resolved  Open*>    Open*>    Open*     Open*>    Open*>
Offline   Agent     All       Resolved  Resolved  Resolved  Open>     Open>     Open      Open>     Resolved
Offline   Bot       Nothing   Resolved  Resolved  Resolved  New*>     New*>     New*      New*>     Resolved
Offline   Bot       Latest    New*      New*>     Resolved  New*>     New*>     New*      New*>     New*>
Offline   Bot       All       Resolved  Resolved  Resolved  Resolved  Resolved  New*      New*>     Resolved
Messenger Customer  Nothing   Resolved  Resolved  Resolved  New*>     New*>     New*      New*>     Resolved
Messenger Customer  Latest    New*      New*>     Resolved  New*>     New*>     New*      New*>     New*>
Messenger Customer  All       New       Resolved  Resolved  New*>     New*>     New*      New*>     Resolved
Messenger Agent     Nothing   Resolved  Resolved  Resolved  Open      Open      Open      Open      Resolved
Messenger Agent     Latest    Open*     Open*>    Resolved  Open*>    Open*>    Open*     Open*>    Open*>
Messenger Agent     All       Resolved  Resolved  Resolved  Open>     Open>     Open      Open>     Resolved
Messenger Bot       Nothing   Resolved  Resolved  Resolved  New*>     New*>     New*      New*>     Resolved
Messenger Bot       Latest    New*      New*>     Resolved  New*>     New*>     New*      New*>     New*>
Messenger Bot       All       Resolved  Resolved  Resolved  Resolved  Resolved  New*      New*>     Resolved
Mail      Customer  Nothing   Resolved  Resolved  Resolved  New*>     New*>     New*      New*>     New*>
Mail      Customer  Latest    New*      New*>     Resolved  New*>     New*>     New*      New*>     New*>
Mail      Customer  All       New       Resolved  Resolved  New*>     New*>     New*      New*>     New*>
Mail      Agent     Nothing   Resolved  Resolved  Resolved  Open      Open      Open      Open      Open
Mail      Agent     Latest    Open*     Open*>    Resolved  Open*>    Open*>    Open*     Open*>    Open*>
Mail      Agent     All       Resolved  Resolved  Resolved  Open>     Open>     Open      Open>     Open>
Mail      Bot       Nothing   Resolved  Resolved  Resolved  New*>     New*>     New*      New*>     New*>
Mail      Bot       Latest    New*      New*>     Resolved  New*>     New*>     New*      New*>     New*>
Mail      Bot       All       Resolved  Resolved  Resolved  Resolved  Resolved  New*      New*>     New*>
Call      Customer  Nothing   Resolved  Resolved  Resolved  Resolved  Resolved  Resolved  Open      Resolved
Call      Customer  Latest    Open*     Open*     Open*     Open*     Open*     Open*     Open>     Open*
Call      Customer  All       -         -         -         -         -         -         -         -
Call      Agent     Nothing   Resolved  Resolved  Resolved  Resolved  Resolved  Resolved  Open      Resolved
Call      Agent     Latest    Open*     Open*     Open*     Open*     Open*     Open*     Open>     Open*
Call      Agent     All       Resolved  Resolved  Resolved  Resolved  Resolved  Resolved  New*>     Resolved
Call      Bot       Nothing   Resolved  Resolved  Resolved  Resolved  Resolved  Resolved  Open      Resolved
Call      Bot       Latest    Open*     Open*     Open*     Open*     Open*     Open*     Open>     Open*
Call      Bot       All       -         -         -         -         -         -         -         -
Voicemail Customer  Nothing   New*      New*      New*      New*      New*      New*      New*>     New*
Voicemail Customer  Latest    New*      New*      New*      New*      New*      New*      New*>     New*
Voicemail Customer  All       New*>     New*>     New*>     New*>     New*>     New*      New*>     New*>
Voicemail Agent     Nothing   New*      New*      New*      New*      New*      New*      New*>     New*
Voicemail Agent     Latest    New*      New*      New*      New*      New*      New*      New*>     New*
Voicemail Agent     All       New*>     New*>     New*>     New*>     New*>     New*      New*>     New*>
Voicemail Bot       Nothing   New*      New*      New*      New*      New*      New*      New*>     New*
Voicemail Bot       Latest    New*      New*      New*      New*      New*      New*      New*>     New*
Voicemail Bot       All       New*>     New*>     New*>     New*>     New*>     New*      New*>     New*>
";

/// The reason with which a ticket ends its conversation. Archives hold this text.
const TICKET_REASON: &str = "The ticket has changed.";
/// The reason with which the engine ends a mail's conversation after a reply. Archives hold this text.
const REPLY_REASON: &str = "Staff have replied.";

#[derive(Debug, Clone, Copy, PartialEq)]
enum Channel {
    /// A live chat.
    Chat,
    /// A message that a visitor has left in the widget.
    Offline,
    Messenger,
    Mail,
    /// A call, which is answered if an agent takes it.
    Call,
    /// A voicemail that no one calls back.
    Voicemail,
}

/// Who writes last, just before the end.
#[derive(Debug, Clone, Copy, PartialEq)]
enum LastAuthor {
    Customer,
    Agent,
    /// A bot. It still has the conversation, unless an agent has taken that.
    Bot,
}

/// Which of the customer's messages no agent has had the time to read.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Unread {
    /// An agent has taken the conversation after the question.
    Nothing,
    /// An agent has taken it, and a second message arrives in the moment of the end.
    Latest,
    /// No agent has taken it.
    All,
}

#[derive(Debug, Clone, Copy)]
enum Closer {
    Customer,
    /// An agent whose client does not say how far they have read.
    Agent,
    /// An agent who states that they have read the whole transcript.
    Reader,
    Bot,
    /// The engine, after a silence.
    Timer,
    /// A service other than the tickets, such as an erasure.
    Service,
    /// The ticket itself.
    Ticket,
    /// The engine, because an agent has replied.
    Reply,
}

const CHANNELS: [Channel; 6] = [
    Channel::Chat,
    Channel::Offline,
    Channel::Messenger,
    Channel::Mail,
    Channel::Call,
    Channel::Voicemail,
];
const CLOSERS: [Closer; 8] = [
    Closer::Customer,
    Closer::Agent,
    Closer::Reader,
    Closer::Bot,
    Closer::Timer,
    Closer::Service,
    Closer::Ticket,
    Closer::Reply,
];

/// A new customer's conversation.
struct Story<'a> {
    fixture: &'a Fixture,
    channel: Channel,
    customer: String,
    conversation: String,
}

impl<'a> Story<'a> {
    /// Plays a conversation up to the moment of its end.
    async fn play(
        fixture: &'a Fixture,
        channel: Channel,
        last_author: LastAuthor,
        unread: Unread,
    ) -> Self {
        let engine = &fixture.engine;
        let number = engine.list(true).len();
        let customer = match channel {
            Channel::Mail => format!("customer-{number}@example.com"),
            _ => format!("+44207946{number:04}"),
        };
        let mut story = Self { fixture, channel, customer, conversation: String::new() };
        *fixture.others.call.lock() = CallFacts::default();

        story.customer_writes(if channel == Channel::Call { "" } else { "question" }).await;
        if last_author == LastAuthor::Bot && unread == Unread::All {
            engine.edit(&story.conversation, |open| open.summary.set_state(ConversationState::Bot));
        }
        fixture.pass(1).await;

        if unread != Unread::All {
            engine.pick(&story.conversation, GRACE).unwrap();
            if channel == Channel::Call {
                fixture.others.call.lock().answered_wall_ms = fixture.service.context.now_ms();
            }
            fixture.pass(1).await;
        }

        if unread == Unread::Latest {
            story.customer_writes("afterthought").await;
        }
        match last_author {
            LastAuthor::Customer => {}
            LastAuthor::Agent => _ = engine.say(&story.conversation, By::Agent, GRACE, "answer"),
            LastAuthor::Bot => _ = engine.say(&story.conversation, By::Bot, "", "answer"),
        }
        story
    }

    async fn customer_writes(&mut self, text: &str) {
        let fixture = self.fixture;
        let message_id = format!("{text}-{}", self.customer);
        let (account, thread) = match self.channel {
            Channel::Chat | Channel::Offline => ("web-us", ""),
            Channel::Messenger => (MESSENGER, ""),
            Channel::Mail => ("mail-us", "mail:a"),
            Channel::Call | Channel::Voicemail => (LINE, "call:1"),
        };

        if self.channel == Channel::Mail {
            let envelope = mail(&self.customer, &message_id, |_| {});
            let sender = address(account, &self.customer);
            let mut writes = Transaction::default();
            fixture.service.attach_envelope(&mut writes, &sender, &envelope);
            fixture.service.context.store.commit(1, writes).await.unwrap();
        }

        let request = OpenRequest {
            request_id: message_id,
            account: account.to_owned(),
            customer: self.customer.clone(),
            thread: thread.to_owned(),
            text: text.to_owned(),
            asynchronous: !matches!(self.channel, Channel::Chat | Channel::Call),
            ..OpenRequest::default()
        };
        self.conversation = fixture.engine.open_in(1, &request);
    }

    fn close(&self, closer: Closer) {
        let engine = &self.fixture.engine;
        let last_item = engine.get(&self.conversation).summary.last_sequence;
        let (by, reason, read_item) = match closer {
            Closer::Customer => (author(By::Customer, &self.customer), "", None),
            Closer::Agent => (author(By::Agent, GRACE), "", None),
            Closer::Reader => (author(By::Agent, GRACE), "", Some(last_item)),
            Closer::Bot => (author(By::Bot, ""), "", None),
            Closer::Timer => (author(By::System, ""), "", None),
            Closer::Service => (author(By::Supervisor, "system"), "erased", None),
            Closer::Ticket => (author(By::Supervisor, "system"), TICKET_REASON, Some(last_item)),
            Closer::Reply => (author(By::Agent, GRACE), REPLY_REASON, None),
        };
        engine.close_having_read(&self.conversation, by, reason, read_item).unwrap();
    }

    /// Returns the ticket as a cell of [`OUTCOMES`].
    async fn outcome(&self) -> String {
        self.fixture.pass(0).await;
        let conversation_id = self.conversation.clone();
        let request = GetTicketRequest { conversation_id, ..Default::default() };
        let Ok(response) = self.fixture.call("root", request).await else {
            return "-".to_owned();
        };

        let ticket = response.ticket.unwrap();
        let status = ticket.status();
        let waits = if ticket.awaits_reply { "*" } else { "" };
        let is_offered = if ticket.conversation_id.is_empty() { "" } else { ">" };
        format!("{status:?}{waits}{is_offered}")
    }
}

/// Formats a line of [`OUTCOMES`].
fn line(cells: &[String]) -> String {
    let padded = Vec::from_iter(cells.iter().map(|cell| format!("{cell:<9}")));
    format!("{}\n", padded.join(" ").trim_end())
}

#[tokio::test(start_paused = true)]
async fn end_of_a_conversation_has_the_outcome_in_the_table() {
    let mut heading = ["channel", "last", "unread"].map(str::to_owned).to_vec();
    heading.extend(CLOSERS.map(|closer| format!("{closer:?}")));
    let mut table = format!("\n{}", line(&heading));

    for channel in CHANNELS {
        for last_author in [LastAuthor::Customer, LastAuthor::Agent, LastAuthor::Bot] {
            let fixture = Fixture::start();
            for unread in [Unread::Nothing, Unread::Latest, Unread::All] {
                let mut cells =
                    vec![format!("{channel:?}"), format!("{last_author:?}"), format!("{unread:?}")];
                for closer in CLOSERS {
                    let story = Story::play(&fixture, channel, last_author, unread).await;
                    story.close(closer);
                    cells.push(story.outcome().await);
                }
                table.push_str(&line(&cells));
            }
        }
    }

    assert!(table == OUTCOMES, "the outcomes have changed, and are now:{table}");
}

#[tokio::test(start_paused = true)]
async fn reason_that_a_customer_types_does_not_change_the_outcome() {
    for (channel, typed) in [(Channel::Chat, TICKET_REASON), (Channel::Mail, REPLY_REASON)] {
        let fixture = Fixture::start();
        let story = Story::play(&fixture, channel, LastAuthor::Agent, Unread::Nothing).await;
        let customer = author(By::Customer, &story.customer);
        fixture.engine.close(&story.conversation, customer, typed).unwrap();
        assert_eq!(story.outcome().await, "Resolved", "{typed}");
    }
}
