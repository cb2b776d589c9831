//! Resolves queue names, agent names and conversation IDs from unique prefixes.
//!
//! An exact match always wins, and an ambiguous prefix is an error that lists the candidates.
//! Commands that make changes are stricter. With `--yes` they require the full name or ID. They
//! also never expand a complete conversation ID, because it may refer to a conversation that no
//! longer exists.

use client::api::{self, ConversationState, ErrorReason};

use crate::failure::{Exit, Failure};
use crate::reach::Reach;

/// The maximum number of candidates listed for an ambiguous prefix.
const SHOWN_MAX: usize = 5;
/// The number of conversations requested per page.
const PAGE: u32 = 1_000;
/// The maximum number of pages searched per state. Beyond that, the user must give the full ID.
const PAGES_MAX: usize = 20;

/// Returns the one entry of `names` that equals or starts with `input`. `kind` is the command that
/// lists such names.
fn meant(kind: &str, typed: &str, names: &[String]) -> Result<String, Failure> {
    if names.iter().any(|name| name == typed) {
        return Ok(typed.to_owned());
    }
    let fitting: Vec<&str> = names
        .iter()
        .map(String::as_str)
        .filter(|name| name.starts_with(typed))
        .collect();
    let next = format!("antiphon {kind} list");
    match fitting.as_slice() {
        [one] => Ok((*one).to_owned()),
        [] => Err(Failure::plain(format!("no {kind} matches {typed}"))
            .with_reason(format!("{}_NOT_FOUND", kind.to_uppercase()))
            .with_exit(Exit::Refused)
            .with_next(next)),
        several => {
            let shown = several.iter().take(SHOWN_MAX).copied();
            let shown = shown.collect::<Vec<_>>().join(", ");
            let more = match several.len().saturating_sub(SHOWN_MAX) {
                0 => String::new(),
                more => format!(" and {more} more"),
            };
            let sentence = format!("{typed} is ambiguous; it matches {shown}{more}");
            Err(Failure::usage(sentence).with_next(next))
        }
    }
}

/// Resolves a queue name. Returns the input unchanged if it is empty or the change is unconfirmed
/// (`--yes`).
pub async fn queue(reach: &Reach, typed: String, wanted: Wanted) -> Result<String, Failure> {
    if typed.is_empty() || wanted == Wanted::Changing {
        return Ok(typed);
    }
    let supervisor = reach.client.supervisor();
    let listed = supervisor.list_queues(api::ListQueuesRequest {}).await?;
    let names: Vec<String> = listed.queues.into_iter().map(|queue| queue.queue).collect();
    meant("queue", &typed, &names)
}

/// Resolves an agent name. Returns the input unchanged if it is empty, if the change is unconfirmed
/// (`--yes`), or if a cell is unreachable, because the agent list is then incomplete.
pub async fn agent(reach: &Reach, typed: String, wanted: Wanted) -> Result<String, Failure> {
    if typed.is_empty() || wanted == Wanted::Changing {
        return Ok(typed);
    }
    let listed = reach.client.supervisor().agents("").await?;
    if !listed.missing_cells.is_empty() {
        return Ok(typed);
    }
    let names: Vec<String> = listed.agents.into_iter().map(|agent| agent.agent).collect();
    meant("agent", &typed, &names)
}

/// How a name will be used, which determines whether a prefix is accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wanted {
    /// A read-only command.
    Looking,
    /// A change that follows a prompt showing the resolved name.
    Asking,
    /// A change without a prompt.
    Changing,
}

impl Wanted {
    /// Returns the mode for a change, given whether `--yes` was passed.
    pub fn to_act(yes: bool) -> Self {
        match yes {
            true => Self::Changing,
            false => Self::Asking,
        }
    }

    /// Returns true if `input` may be expanded as a prefix of a conversation ID.
    fn takes_beginnings(self, typed: &str) -> bool {
        match self {
            Self::Looking => true,
            Self::Asking => !is_whole(typed),
            Self::Changing => false,
        }
    }
}

/// Returns true if `input` has the form of a complete ID, such as `c1-42`. It may still be a prefix
/// of another ID, such as `c1-421`.
fn is_whole(typed: &str) -> bool {
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let parts = typed
        .strip_prefix('c')
        .and_then(|rest| rest.split_once('-'));
    parts.is_some_and(|(cell, index)| is_number(cell) && is_number(index))
}

/// Resolves a conversation ID. Open conversations take precedence over ended ones.
pub async fn conversation(reach: &Reach, typed: String, wanted: Wanted) -> Result<String, Failure> {
    let request = api::GetConversationRequest {
        conversation_id: typed.clone(),
    };
    match reach.client.supervisor().get_conversation(request).await {
        Ok(_) => return Ok(typed),
        Err(error)
            if matches!(
                error.reason,
                ErrorReason::ConversationNotFound | ErrorReason::FieldInvalid
            ) => {}
        Err(error) => return Err(error.into()),
    }
    if !wanted.takes_beginnings(&typed) {
        return Err(not_there(&typed));
    }
    let mut found = beginning(reach, &typed, ConversationState::Unspecified).await?;
    if found.ids.is_empty() && found.all_seen {
        for state in [ConversationState::Closed, ConversationState::Abandoned] {
            let ended = beginning(reach, &typed, state).await?;
            found.ids.extend(ended.ids);
            found.all_seen &= ended.all_seen;
        }
    }
    let id = found.meant(&typed)?;
    eprintln!("resolved {typed} to {id}");
    Ok(id)
}

fn not_there(typed: &str) -> Failure {
    let sentence = match is_whole(typed) {
        true => format!("conversation {typed} not found"),
        false => format!("{typed} is not a full conversation ID, which --yes requires"),
    };
    Failure::plain(sentence)
        .with_reason("CONVERSATION_NOT_FOUND")
        .with_exit(Exit::Refused)
        .with_next("antiphon conversation list")
}

/// The conversation IDs that match a prefix.
#[derive(Debug)]
struct Found {
    ids: Vec<String>,
    /// Whether every page was searched.
    all_seen: bool,
}

impl Found {
    /// Returns the unique match. A single match is not known to be unique unless every page was
    /// searched.
    fn meant(&self, typed: &str) -> Result<String, Failure> {
        if !self.all_seen && self.ids.len() < 2 {
            let seen = PAGE as usize * PAGES_MAX;
            let sentence =
                format!("cannot resolve prefix {typed}: there are more than {seen} conversations to search");
            return Err(Failure::usage(sentence).with_next("the same command with the full ID"));
        }
        meant("conversation", typed, &self.ids)
    }
}

/// Finds the conversations in `state` whose IDs start with `input`. `Unspecified` selects all open
/// conversations.
async fn beginning(reach: &Reach, typed: &str, state: ConversationState) -> Result<Found, Failure> {
    let mut ids = Vec::new();
    let mut page_token = String::new();
    for _ in 0..PAGES_MAX {
        let request = api::ListConversationsRequest {
            state: state.into(),
            page_size: PAGE,
            page_token,
            ..Default::default()
        };
        let page = reach
            .client
            .supervisor()
            .list_conversations(request)
            .await?;
        let found = page
            .conversations
            .into_iter()
            .map(|one| one.conversation_id);
        ids.extend(found.filter(|id| id.starts_with(typed)));
        page_token = page.next_page_token;
        if page_token.is_empty() {
            let all_seen = true;
            return Ok(Found { ids, all_seen });
        }
    }
    let all_seen = false;
    Ok(Found { ids, all_seen })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names() -> Vec<String> {
        ["orders", "orders-vip", "refunds"]
            .map(str::to_owned)
            .to_vec()
    }

    #[test]
    fn resolves_unique_prefix_and_exact_name() {
        assert_eq!(meant("queue", "ref", &names()).unwrap(), "refunds");
        assert_eq!(meant("queue", "orders", &names()).unwrap(), "orders");
    }

    #[test]
    fn ambiguous_prefix_lists_candidates() {
        let failure = meant("queue", "or", &names()).unwrap_err();
        assert_eq!(failure.exit, Exit::Usage);
        assert_eq!(failure.sentence, "or is ambiguous; it matches orders, orders-vip");
    }

    #[test]
    fn unmatched_prefix_suggests_list_command() {
        let failure = meant("agent", "zo", &names()).unwrap_err();
        assert_eq!(failure.exit, Exit::Refused);
        assert_eq!(failure.reason.as_deref(), Some("AGENT_NOT_FOUND"));
        assert_eq!(failure.next.as_deref(), Some("antiphon agent list"));
    }

    fn found(ids: &[&str], all_seen: bool) -> Found {
        Found {
            ids: ids.iter().map(|id| (*id).to_owned()).collect(),
            all_seen,
        }
    }

    #[test]
    fn single_match_is_rejected_if_search_is_incomplete() {
        assert_eq!(found(&["c1-421"], true).meant("c1-4").unwrap(), "c1-421");
        for ids in [&["c1-421"][..], &[]] {
            let failure = found(ids, false).meant("c1-4").unwrap_err();
            assert_eq!(failure.exit, Exit::Usage);
            assert!(failure.sentence.contains("cannot resolve prefix"), "{failure:?}");
        }
        let several = found(&["c1-421", "c1-43"], false).meant("c1-4");
        assert!(several.unwrap_err().sentence.contains("c1-421, c1-43"));
    }

    #[test]
    fn changes_never_expand_full_conversation_id() {
        for whole in ["c1-42", "c12-0", "c1-4"] {
            assert!(is_whole(whole), "{whole}");
            assert!(Wanted::Looking.takes_beginnings(whole));
            assert!(!Wanted::to_act(false).takes_beginnings(whole), "{whole}");
            assert!(!Wanted::to_act(true).takes_beginnings(whole), "{whole}");
        }
        for prefix in ["c1-", "c1", "c", "c1-4x", "-4"] {
            assert!(!is_whole(prefix), "{prefix}");
            assert!(Wanted::to_act(false).takes_beginnings(prefix));
            assert!(!Wanted::to_act(true).takes_beginnings(prefix));
        }
        let failure = not_there("c1-42");
        assert_eq!(failure.exit, Exit::Refused);
        assert_eq!(failure.sentence, "conversation c1-42 not found");
    }
}
