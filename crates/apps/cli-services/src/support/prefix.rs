//! Resolves queue names, agent names and conversation IDs from unique prefixes.
//!
//! An exact match always wins, and an ambiguous prefix is an error that lists the candidates.
//! Commands that make changes are stricter. With `--yes` they require the full name or ID. They
//! also never expand a complete conversation ID, because it may refer to a conversation that no
//! longer exists.

use client::api::{self, ErrorReason};
use platform::WallClock;
use platform::real::SystemClock;

use crate::support::connection::CliConnection;
use crate::support::error::{CliError, Exit};

/// The maximum number of candidates listed for an ambiguous prefix.
const MAX_CANDIDATES_SHOWN: usize = 5;
/// The number of conversations requested per page.
const PAGE_SIZE: u32 = 1_000;
/// The maximum number of result pages searched for an ID prefix, per listing. Beyond
/// that, the user must give the full ID.
const MAX_PAGES: usize = 20;
/// How long after a conversation ends its ID can be abbreviated, in milliseconds. Searching the whole
/// archive for a prefix would take too long.
const RECENT_MS: u64 = 600_000;

/// Returns the one entry of `names` that equals or starts with `input`. `kind` is the command that
/// lists such names.
fn resolve(kind: &str, input: &str, names: &[String]) -> Result<String, CliError> {
    if names.iter().any(|name| name == input) {
        return Ok(input.to_owned());
    }
    let candidates: Vec<&str> =
        names.iter().map(String::as_str).filter(|name| name.starts_with(input)).collect();
    let next = format!("antiphon {kind} list");
    match candidates.as_slice() {
        [one] => Ok((*one).to_owned()),
        [] => Err(CliError::new(format!("no {kind} matches {input}"))
            .with_reason(format!("{}_NOT_FOUND", kind.to_uppercase()))
            .with_exit(Exit::Refused)
            .with_hint(next)),
        several => {
            let shown = several.iter().take(MAX_CANDIDATES_SHOWN).copied();
            let shown = shown.collect::<Vec<_>>().join(", ");
            let more = match several.len().saturating_sub(MAX_CANDIDATES_SHOWN) {
                0 => String::new(),
                more => format!(" and {more} more"),
            };
            let message = format!("{input} is ambiguous; it matches {shown}{more}");
            Err(CliError::usage(message).with_hint(next))
        }
    }
}

/// Expands a prefix to a full queue name. Returns the input unchanged if it is empty, or if `--yes`
/// skips the prompt that would show the expanded name.
pub async fn queue(
    conn: &CliConnection,
    input: String,
    mode: ResolveMode,
) -> Result<String, CliError> {
    if input.is_empty() || mode == ResolveMode::UnconfirmedChange {
        return Ok(input);
    }
    let supervisor = conn.client.supervisor();
    let listed = supervisor.list_queues(api::ListQueuesRequest {}).await?;
    let names: Vec<String> = listed.queues.into_iter().map(|queue| queue.queue).collect();
    resolve("queue", &input, &names)
}

/// Expands a prefix to a full agent name. Returns the input unchanged if it is empty, if `--yes`
/// skips the prompt that would show the expanded name, or if an unreachable cell makes the agent
/// list incomplete.
pub async fn agent(
    conn: &CliConnection,
    input: String,
    mode: ResolveMode,
) -> Result<String, CliError> {
    if input.is_empty() || mode == ResolveMode::UnconfirmedChange {
        return Ok(input);
    }
    let listed = conn.client.supervisor().agents("").await?;
    if !listed.missing_cells.is_empty() {
        return Ok(input);
    }
    let names: Vec<String> = listed.agents.into_iter().map(|agent| agent.agent).collect();
    resolve("agent", &input, &names)
}

/// How a name will be used, which determines whether a prefix is accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResolveMode {
    /// A read-only command.
    Read,
    /// A change that follows a prompt showing the resolved name.
    ConfirmedChange,
    /// A change without a prompt.
    UnconfirmedChange,
}

impl ResolveMode {
    /// Returns the mode for a change, given whether `--yes` was passed.
    pub fn for_change(yes: bool) -> Self {
        if yes { Self::UnconfirmedChange } else { Self::ConfirmedChange }
    }

    /// Returns true if `input` may be expanded as a prefix of a conversation ID.
    fn allows_prefix(self, input: &str) -> bool {
        match self {
            Self::Read => true,
            Self::ConfirmedChange => !is_full_id(input),
            Self::UnconfirmedChange => false,
        }
    }
}

/// Returns true if `input` has the form of a complete ID, such as `c1-42`. It may still be a prefix
/// of another ID, such as `c1-421`.
fn is_full_id(input: &str) -> bool {
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let parts = input.strip_prefix('c').and_then(|rest| rest.split_once('-'));
    parts.is_some_and(|(cell, index)| is_number(cell) && is_number(index))
}

/// Resolves a conversation ID. Open conversations take precedence over ended ones.
pub async fn conversation(
    conn: &CliConnection,
    input: String,
    mode: ResolveMode,
) -> Result<String, CliError> {
    let request = api::GetConversationRequest { conversation_id: input.clone() };
    match conn.client.supervisor().get_conversation(request).await {
        Ok(_) => return Ok(input),
        Err(error)
            if matches!(
                error.reason,
                ErrorReason::ConversationNotFound | ErrorReason::FieldInvalid
            ) => {}
        Err(error) => return Err(error.into()),
    }
    if !mode.allows_prefix(&input) {
        return Err(conversation_not_found(&input));
    }
    let mut found = find_open(conn, &input).await?;
    if found.ids.is_empty() && found.complete {
        found = find_recently_ended(conn, &input).await?;
    }
    let id = found.resolve(&input)?;
    eprintln!("resolved {input} to {id}");
    Ok(id)
}

fn conversation_not_found(input: &str) -> CliError {
    let message = if is_full_id(input) {
        format!("conversation {input} not found")
    } else {
        format!("{input} is not a full conversation ID, which --yes requires")
    };
    CliError::new(message)
        .with_reason("CONVERSATION_NOT_FOUND")
        .with_exit(Exit::Refused)
        .with_hint("antiphon conversation list")
}

/// The conversation IDs that match a prefix.
#[derive(Debug)]
struct PrefixMatches {
    ids: Vec<String>,
    /// Whether every page was searched.
    complete: bool,
}

impl PrefixMatches {
    /// Returns the unique match. A single match is not known to be unique unless every page was
    /// searched.
    fn resolve(&self, input: &str) -> Result<String, CliError> {
        if !self.complete && self.ids.len() < 2 {
            let message = format!(
                "cannot resolve prefix {input}: there are too many conversations to search"
            );
            return Err(CliError::usage(message).with_hint("the same command with the full ID"));
        }
        resolve("conversation", input, &self.ids)
    }
}

/// Finds the open conversations whose IDs start with `input`.
async fn find_open(conn: &CliConnection, input: &str) -> Result<PrefixMatches, CliError> {
    find_by_prefix(input, async |page_token| {
        let request = api::ListConversationsRequest {
            page_size: PAGE_SIZE,
            page_token,
            ..Default::default()
        };
        let page = conn.client.supervisor().list_conversations(request).await?;
        Ok((page.conversations, page.next_page_token))
    })
    .await
}

/// Finds the conversations whose IDs start with `input` and that ended within [`RECENT_MS`].
async fn find_recently_ended(conn: &CliConnection, input: &str) -> Result<PrefixMatches, CliError> {
    let from_ms = SystemClock.now_ms().saturating_sub(RECENT_MS);
    find_by_prefix(input, async |page_token| {
        let request = api::SearchArchiveRequest {
            from_ms,
            include_synthetic: true,
            page_size: PAGE_SIZE,
            page_token,
            ..Default::default()
        };
        let page = conn.client.supervisor().search_archive(request).await?;
        Ok((page.conversations, page.next_page_token))
    })
    .await
}

/// Collects the IDs that start with `input` from a paged list. `read_page` takes a page token and
/// returns the rows and the next token.
async fn find_by_prefix(
    input: &str,
    read_page: impl AsyncFn(String) -> Result<(Vec<api::ConversationSummary>, String), CliError>,
) -> Result<PrefixMatches, CliError> {
    let mut ids = Vec::new();
    let mut page_token = String::new();
    for _ in 0..MAX_PAGES {
        let (rows, next) = read_page(page_token).await?;
        let found = rows.into_iter().map(|one| one.conversation_id);
        ids.extend(found.filter(|id| id.starts_with(input)));
        page_token = next;
        if page_token.is_empty() {
            let complete = true;
            return Ok(PrefixMatches { ids, complete });
        }
    }
    let complete = false;
    Ok(PrefixMatches { ids, complete })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names() -> Vec<String> {
        ["orders", "orders-vip", "refunds"].map(str::to_owned).to_vec()
    }

    #[test]
    fn resolves_unique_prefix_and_exact_name() {
        assert_eq!(resolve("queue", "ref", &names()).unwrap(), "refunds");
        assert_eq!(resolve("queue", "orders", &names()).unwrap(), "orders");
    }

    #[test]
    fn ambiguous_prefix_lists_candidates() {
        let failure = resolve("queue", "or", &names()).unwrap_err();
        assert_eq!(failure.exit, Exit::Usage);
        assert_eq!(failure.message, "or is ambiguous; it matches orders, orders-vip");
    }

    #[test]
    fn unmatched_prefix_suggests_list_command() {
        let failure = resolve("agent", "zo", &names()).unwrap_err();
        assert_eq!(failure.exit, Exit::Refused);
        assert_eq!(failure.reason.as_deref(), Some("AGENT_NOT_FOUND"));
        assert_eq!(failure.hint.as_deref(), Some("antiphon agent list"));
    }

    fn found(ids: &[&str], complete: bool) -> PrefixMatches {
        PrefixMatches { ids: ids.iter().map(|id| (*id).to_owned()).collect(), complete }
    }

    #[test]
    fn single_match_is_rejected_if_search_is_incomplete() {
        assert_eq!(found(&["c1-421"], true).resolve("c1-4").unwrap(), "c1-421");
        for ids in [&["c1-421"][..], &[]] {
            let failure = found(ids, false).resolve("c1-4").unwrap_err();
            assert_eq!(failure.exit, Exit::Usage);
            assert!(failure.message.contains("cannot resolve prefix"), "{failure:?}");
        }
        let several = found(&["c1-421", "c1-43"], false).resolve("c1-4");
        assert!(several.unwrap_err().message.contains("c1-421, c1-43"));
    }

    #[test]
    fn changes_never_expand_full_conversation_id() {
        for full_id in ["c1-42", "c12-0", "c1-4"] {
            assert!(is_full_id(full_id), "{full_id}");
            assert!(ResolveMode::Read.allows_prefix(full_id));
            assert!(!ResolveMode::for_change(false).allows_prefix(full_id), "{full_id}");
            assert!(!ResolveMode::for_change(true).allows_prefix(full_id), "{full_id}");
        }
        for prefix in ["c1-", "c1", "c", "c1-4x", "-4"] {
            assert!(!is_full_id(prefix), "{prefix}");
            assert!(ResolveMode::for_change(false).allows_prefix(prefix));
            assert!(!ResolveMode::for_change(true).allows_prefix(prefix));
        }
        let failure = conversation_not_found("c1-42");
        assert_eq!(failure.exit, Exit::Refused);
        assert_eq!(failure.message, "conversation c1-42 not found");
    }
}
