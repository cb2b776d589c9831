//! `antiphon conversation`: lists, shows and follows conversations.
//!
//! `show` includes the routing decisions. `tail` resumes on another node after a failure without
//! missing transcript items. Supervisor actions are in `actions`. Agents reply to customers through
//! their own client, not through the CLI.

mod acts;
pub mod explain;

use client::Event;
use client::api::{self, ConversationState};

use crate::args::{ConversationArgs, ConversationCommand, Output, StateArg};
use crate::date;
use crate::failure::{self, Exit, Failure};
use crate::json;
use crate::prefix::{self, Wanted};
use crate::reach::Reach;
use crate::table::{clock, columns, counted, indented, line, or_dash, short, span};
use crate::terminal::Terminal;

/// The maximum width of a queue or customer name in the table, in characters.
const CELL_CHARS: usize = 24;

pub async fn run(args: ConversationArgs, terminal: Terminal) -> Result<Exit, Failure> {
    match args.command {
        ConversationCommand::List {
            queue,
            agent,
            state,
            limit,
            after,
            reach,
        } => {
            let reach = Reach::of(&reach)?;
            let request = api::ListConversationsRequest {
                queue: prefix::queue(&reach, queue, Wanted::Looking).await?,
                agent: prefix::agent(&reach, agent, Wanted::Looking).await?,
                state: state
                    .map_or(ConversationState::Unspecified, state_of)
                    .into(),
                page_size: limit,
                page_token: after,
            };
            list(&reach, request).await
        }
        ConversationCommand::Search(args) => crate::archive::search(args).await,
        ConversationCommand::Show { id, reach } => {
            let reach = Reach::of(&reach)?;
            let id = prefix::conversation(&reach, id, Wanted::Looking).await?;
            show(&reach, id).await
        }
        ConversationCommand::Tail { id, reach } => {
            let reach = Reach::of(&reach)?;
            let id = prefix::conversation(&reach, id, Wanted::Looking).await?;
            tail(&reach, &id).await
        }
        ConversationCommand::Explain { id, reach } => {
            let reach = Reach::of(&reach)?;
            let id = prefix::conversation(&reach, id, Wanted::Looking).await?;
            explain::run(&reach, id).await
        }
        command => acts::run(command, terminal).await,
    }
}

fn state_of(state: StateArg) -> ConversationState {
    match state {
        StateArg::Queued => ConversationState::Queued,
        StateArg::Offered => ConversationState::Offered,
        StateArg::Active => ConversationState::Active,
        StateArg::Held => ConversationState::OnHold,
        StateArg::Wrapup => ConversationState::WrapUp,
        StateArg::Closed => ConversationState::Closed,
        StateArg::Abandoned => ConversationState::Abandoned,
    }
}

pub fn state_word(state: ConversationState) -> &'static str {
    match state {
        ConversationState::Unspecified => "unknown",
        ConversationState::Bot => "bot",
        ConversationState::Queued => "queued",
        ConversationState::Offered => "offered",
        ConversationState::Active => "active",
        ConversationState::OnHold => "on hold",
        ConversationState::WrapUp => "wrap-up",
        ConversationState::Closed => "closed",
        ConversationState::Abandoned => "abandoned",
    }
}

async fn list(reach: &Reach, request: api::ListConversationsRequest) -> Result<Exit, Failure> {
    let listed = reach
        .client
        .supervisor()
        .list_conversations(request)
        .await?;
    if reach.output == Output::Json {
        json::print("ListConversationsResponse", &listed)?;
        return Ok(failure::whole(&listed.missing_cells));
    }
    let mut table = columns(&[
        "CONVERSATION",
        "STATE",
        "QUEUE",
        "POSITION>",
        "WAITED>",
        "AGE>",
        "CUSTOMER",
        "AGENT",
        "ITEMS>",
    ]);
    for one in &listed.conversations {
        let place = match one.position {
            0 => "-".to_owned(),
            place => place.to_string(),
        };
        table.add_row([
            one.conversation_id.clone(),
            flagged(one),
            short(&one.queue, CELL_CHARS),
            place,
            clock(one.waited_ms),
            span(one.age_ms),
            short(&one.customer, CELL_CHARS),
            or_dash(&one.agent),
            one.last_sequence.to_string(),
        ]);
    }
    out!("{}", indented(&table));
    let many = listed.conversations.len() as u64;
    let many = counted(many, "conversation", "conversations");
    eprintln!("{many} as of log index {}", listed.applied_index);
    if !listed.next_page_token.is_empty() {
        eprintln!(
            "more results available; try: the same command with --page-token {}",
            listed.next_page_token
        );
    }
    Ok(failure::whole(&listed.missing_cells))
}

pub fn flagged(one: &api::ConversationSummary) -> String {
    let word = state_word(one.state());
    match one.quarantined {
        true => format!("{word} (quarantined)"),
        false => word.to_owned(),
    }
}

async fn show(reach: &Reach, conversation_id: String) -> Result<Exit, Failure> {
    let supervisor = reach.client.supervisor();
    let request = api::GetConversationRequest {
        conversation_id: conversation_id.clone(),
    };
    let shown = supervisor.get_conversation(request).await?;
    let customer = reach.client.customer();
    let transcript = customer.transcript_with_notes(&conversation_id).await?;
    if reach.output == Output::Json {
        let mut whole = json::of("GetConversationResponse", &shown)?;
        let read = api::GetTranscriptResponse {
            conversation: Some(transcript.conversation),
            items: transcript.items,
            more: false,
            notes: transcript.notes,
        };
        whole["transcript"] = json::of("GetTranscriptResponse", &read)?;
        outln!("{whole:#}");
        return Ok(Exit::Ok);
    }
    print_summary(&shown.conversation.unwrap_or_default());
    print_receipts(&shown.receipts);
    outln!("TRANSCRIPT (times in UTC)");
    transcript
        .items
        .iter()
        .for_each(|item| outln!("  {}", item_line(item)));
    if !transcript.notes.is_empty() {
        outln!("NOTES");
        for note in &transcript.notes {
            let author = author_word(note.author.as_ref());
            outln!(
                "  {}  after item {:>4}  {author}: {}",
                date::shown(note.wall_ms),
                note.after_sequence,
                line(&note.text)
            );
        }
    }
    Ok(Exit::Ok)
}

fn print_summary(one: &api::ConversationSummary) {
    outln!(
        "CONVERSATION  {}   {}   {}",
        one.conversation_id,
        flagged(one),
        span(one.age_ms)
    );
    outln!(
        "  opened      {}   ended {}   (UTC)",
        date::shown(one.opened_wall_ms),
        date::shown(one.ended_wall_ms)
    );
    outln!("  queue       {}", or_dash(&one.queue));
    outln!(
        "  customer    {}   account {}   site {}",
        or_dash(&one.customer),
        or_dash(&one.account),
        or_dash(&one.site)
    );
    outln!(
        "  language    {}   topics {}",
        or_dash(&one.language),
        or_dash(&one.topics.join(", "))
    );
    if !one.attributes.is_empty() {
        outln!("  attributes  {}", known_words(one));
    }
    outln!(
        "  agent       {}   owner epoch {}",
        or_dash(&one.agent),
        one.owner_epoch
    );
    if one.position > 0 {
        outln!(
            "  position    {}   waited {}",
            one.position,
            clock(one.waited_ms)
        );
    }
    if let Some(wait) = &one.wait_estimate {
        outln!(
            "  EWT         {} to {}",
            clock(wait.p50_ms),
            clock(wait.p80_ms)
        );
    }
    if one.score > 0 {
        outln!("  CSAT        {} of 5", one.score);
    }
}

/// Formats the customer's attributes, such as `level gold, tag vip`.
pub fn known_words(one: &api::ConversationSummary) -> String {
    let known = one.attributes.iter();
    let known = known.map(|known| format!("{} {}", known.name, known.value));
    line(&known.collect::<Vec<_>>().join(", "))
}

fn print_receipts(receipts: &[api::Receipt]) {
    if receipts.is_empty() {
        return;
    }
    outln!("ROUTING DECISIONS");
    for line in receipts.iter().flat_map(explain::receipt_lines) {
        outln!("  {line}");
    }
}

async fn tail(reach: &Reach, id: &str) -> Result<Exit, Failure> {
    let mut followed = reach.client.customer().observe(id, 0);
    let mut tail = Tail::default();
    while let Some(event) = followed.next().await {
        let over = tail.is_over_after(&event);
        match event {
            Event::Item(item) => match reach.output {
                Output::Json => json::print_line("Item", &item)?,
                Output::Table => outln!("{}", item_line(&item)),
            },
            Event::Interrupted { .. } => {
                eprintln!("connection lost; reconnecting")
            }
            Event::Resumed { address, .. } => eprintln!("reconnected to {address}"),
            Event::Ended(error) if error.reason == api::ErrorReason::ConversationClosed => {
                return Ok(Exit::Ok);
            }
            Event::Ended(error) => return Err(error.into()),
            Event::Acked(_)
            | Event::Refused(_)
            | Event::StoredAt { .. }
            | Event::Marker(_)
            | Event::Summary(_)
            | Event::Continued { .. } => {}
        }
        if over {
            eprintln!("the conversation has ended");
            return Ok(Exit::Ok);
        }
    }
    Ok(Exit::Ok)
}

/// Tracks the progress of `conversation tail`. A summary can report that the conversation has ended
/// before its last transcript items arrive.
#[derive(Default)]
struct Tail {
    /// The sequence number of the last item received.
    seen: u64,
    /// The sequence number of the final item, once the conversation is known to have ended.
    last: Option<u64>,
}

impl Tail {
    /// Records `event` and returns true if no more transcript items will follow.
    fn is_over_after(&mut self, event: &Event) -> bool {
        match event {
            // The stream switches to a new conversation, which has its own sequence numbers and
            // end.
            Event::Item(item) if goes_on(item) => *self = Self::default(),
            Event::Item(item) => self.seen = item.sequence,
            Event::Summary(summary) => {
                let ended = matches!(
                    summary.state(),
                    ConversationState::Closed | ConversationState::Abandoned
                );
                self.last = ended.then_some(summary.last_sequence);
            }
            _ => {}
        }
        self.last.is_some_and(|last| self.seen >= last)
    }
}

/// Returns true if `item` continues the conversation under a new ID, which the client then follows.
fn goes_on(item: &api::Item) -> bool {
    matches!(
        &item.content,
        Some(api::item::Content::Change(change))
            if change.kind() == api::change::Kind::Continued && !change.conversation_id.is_empty()
    )
}

fn item_line(item: &api::Item) -> String {
    let words = match &item.content {
        Some(api::item::Content::Message(message)) => {
            let author = author_word(message.author.as_ref());
            format!("{author}: {}", message.text)
        }
        Some(api::item::Content::Change(change)) => {
            format!("-- {}", explain::change_words(change))
        }
        None => "-".to_owned(),
    };
    let at = date::shown(item.wall_ms);
    format!("{at}  {:>4}  {}", item.sequence, line(&words))
}

fn author_word(author: Option<&api::Author>) -> String {
    let Some(author) = author else {
        return "-".to_owned();
    };
    let kind = author
        .kind()
        .as_str_name()
        .trim_start_matches("KIND_")
        .to_lowercase();
    match (author.display_name.as_str(), author.name.as_str()) {
        ("", "") => kind,
        ("", name) | (name, _) => format!("{kind} {}", line(name)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn customer_text_cannot_inject_escape_codes_or_lines() {
        let message = api::Message {
            text: "hi\u{1b}]52;c;eA==\u{7}\n12:00  8  agent ana: refunded".to_owned(),
            author: Some(api::Author {
                display_name: "li\u{1b}[2J".to_owned(),
                ..Default::default()
            }),
            ..Default::default()
        };
        let said = item_line(&api::Item {
            content: Some(api::item::Content::Message(message)),
            ..Default::default()
        });
        assert!(!said.contains(char::is_control), "{said:?}");
        assert!(said.contains("agent ana: refunded"));
    }

    fn item(sequence: u64) -> Event {
        Event::Item(api::Item {
            sequence,
            ..Default::default()
        })
    }

    fn summary(state: ConversationState, last_sequence: u64) -> Event {
        Event::Summary(api::ConversationSummary {
            state: state.into(),
            last_sequence,
            ..Default::default()
        })
    }

    fn overs(events: &[Event]) -> Vec<bool> {
        let mut tail = Tail::default();
        events
            .iter()
            .map(|event| tail.is_over_after(event))
            .collect()
    }

    #[test]
    fn tail_of_ended_conversation_prints_all_items() {
        let closed = summary(ConversationState::Closed, 2);
        assert_eq!(
            overs(&[closed, item(1), item(2)]),
            [false, false, true],
            "the summary arrives before the backlog"
        );
    }

    #[test]
    fn tail_stops_when_end_follows_last_item() {
        let events = [
            summary(ConversationState::Active, 1),
            item(1),
            item(2),
            summary(ConversationState::Abandoned, 2),
        ];
        assert_eq!(overs(&events), [false, false, false, true]);
    }

    #[test]
    fn tail_follows_continued_conversation() {
        let change = api::Change {
            kind: api::change::Kind::Continued.into(),
            conversation_id: "c1-9".into(),
            ..Default::default()
        };
        let continued = Event::Item(api::Item {
            sequence: 2,
            content: Some(api::item::Content::Change(change)),
            ..Default::default()
        });
        let events = [
            summary(ConversationState::Closed, 2),
            item(1),
            continued,
            summary(ConversationState::Closed, 1),
            item(1),
        ];
        assert_eq!(overs(&events), [false, false, false, false, true]);
    }

    #[test]
    fn formats_messages_and_changes() {
        let author = Some(api::Author {
            kind: api::author::Kind::Agent.into(),
            name: "ana".into(),
            display_name: String::new(),
        });
        let item = |content| api::Item {
            sequence: 3,
            wall_ms: 1_797_669_005_000,
            content: Some(content),
            ..Default::default()
        };
        let message = api::Message {
            author: author.clone(),
            text: "Hello".into(),
            ..Default::default()
        };
        let change = api::Change {
            kind: api::change::Kind::Joined.into(),
            by: author,
            ..Default::default()
        };
        assert_eq!(
            item_line(&item(api::item::Content::Message(message))),
            "2026-12-19 08:30:05     3  agent ana: Hello"
        );
        assert_eq!(
            item_line(&item(api::item::Content::Change(change))),
            "2026-12-19 08:30:05     3  -- agent ana joined"
        );
    }
}
