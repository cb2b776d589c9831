//! Remembers an account's latest failed calls on this node, for its test.
//!
//! Invariant: nothing of a message is kept, even if the provider quotes it.

use channel_adapter::{Bounce, DeliveryStatus, OutboundMessage, ProviderError, Secrets};

use crate::accounts::problems::to_problem;
use crate::service::Channels;
use crate::v1::FailedCalls;

/// The kinds of failure that a node remembers for one account.
const KINDS_MAX: usize = 10;
/// A provider's words count as a quote if this many characters in a row are in the message.
const QUOTE_CHARS_MIN: usize = 12;
/// Shorter texts occur in a provider's words by chance.
const TEXT_CHARS_MIN: usize = 3;
/// How much of each of a message's texts is searched.
const SEARCHED_CHARS_MAX: usize = 16 * 1024;

impl Channels {
    /// Counts a failure that the provider reports after it has accepted the message. Its words are
    /// left out, because the message that they may quote is not at hand.
    pub(crate) fn note_failed_report(&self, account: &str, status: &DeliveryStatus) {
        let (error, summary) = match status {
            DeliveryStatus::Failed(error) => (error, error.summary()),
            DeliveryStatus::Bounced(Bounce { error, .. }) => (error, "a mail has bounced"),
            DeliveryStatus::Delivered | DeliveryStatus::Read => return,
        };
        let wordless = ProviderError::message(error.cause, error.retry, summary);
        let wordless = wordless.with_reply(error.code(), "", &Secrets::default());
        self.note_failed_call(account, &wordless, None);
    }

    /// Counts a failed call. `message` is the one that it was to send.
    pub(crate) fn note_failed_call(
        &self,
        account: &str,
        error: &ProviderError,
        message: Option<&OutboundMessage>,
    ) {
        let problem = match message {
            Some(message) => to_problem(&without_message(error, message)),
            None => to_problem(error),
        };
        let local = self.local(account);
        let mut kinds = local.failed_calls.lock();
        let position = kinds.iter().position(|known| {
            let known = known.problem.as_ref();
            known.is_some_and(|known| known.cause == problem.cause && known.code == problem.code)
        });
        let earlier_count = position.map_or(0, |position| kinds.remove(position).count);
        let failed = FailedCalls {
            site: self.context.site.clone(),
            problem: Some(problem),
            wall_ms: self.context.now_ms(),
            count: earlier_count + 1,
        };
        kinds.insert(0, failed);
        kinds.truncate(KINDS_MAX);
    }
}

/// Returns an error that repeats nothing of a message, so that it may outlive the message.
pub(crate) fn without_message(error: &ProviderError, message: &OutboundMessage) -> ProviderError {
    let texts = texts_of(message);
    let summary = without_quotes(error.summary(), &texts);
    let words = without_quotes(error.words(), &texts);
    let mut cleaned = ProviderError::message(error.cause, error.retry, summary);
    cleaned.scope = error.scope;
    cleaned.with_reply(error.code(), &words, &Secrets::default())
}

/// Returns everything in a message that a person has chosen.
fn texts_of(message: &OutboundMessage) -> Vec<&str> {
    let own = [&message.text, &message.mail.subject, &message.recipient, &message.author_name];
    let names = message.files.iter().map(|file| &file.name);
    let values = message.template.iter().flat_map(|template| template.values.values());
    own.into_iter().chain(names).chain(values).map(String::as_str).collect()
}

/// Replaces each part of `words` that repeats one of `texts`, or a part of one.
fn without_quotes(words: &str, texts: &[&str]) -> String {
    let letters = Vec::from_iter(words.chars());
    let mut is_quoted = vec![false; letters.len()];
    for text in texts {
        // The provider's words have been joined into one line.
        let start = String::from_iter(text.chars().take(SEARCHED_CHARS_MAX));
        let text = Vec::from_iter(start.split_whitespace()).join(" ");
        let width = text.chars().take(QUOTE_CHARS_MIN).count();
        if width < TEXT_CHARS_MIN {
            continue;
        }
        for (position, window) in letters.windows(width).enumerate() {
            if text.contains(&String::from_iter(window)) {
                is_quoted[position..position + width].fill(true);
            }
        }
    }
    let mut kept = String::new();
    for (position, letter) in letters.into_iter().enumerate() {
        if !is_quoted[position] {
            kept.push(letter);
        } else if position == 0 || !is_quoted[position - 1] {
            kept.push_str("[hidden]");
        }
    }
    kept
}
