//! The replies to IMAP commands.

use std::ops::RangeInclusive;

use crate::State;

/// A command that waits for another line keeps its tag here.
#[derive(Default)]
pub(crate) enum Session {
    #[default]
    Ready,
    Authenticating(String),
    Idling(String),
}

impl Session {
    pub(crate) fn is_idling(&self) -> bool {
        matches!(self, Self::Idling(_))
    }

    /// Returns the reply to a line, without its final line break.
    pub(crate) fn reply(&mut self, state: &mut State, tag: &str, command: &str) -> String {
        if let Self::Authenticating(pending) | Self::Idling(pending) = std::mem::take(self) {
            return format!("{pending} OK done");
        }
        *self = match command.split(' ').next() {
            Some("AUTHENTICATE") => Self::Authenticating(tag.to_owned()),
            Some("IDLE") => Self::Idling(tag.to_owned()),
            _ => match execute(state, command) {
                Some(data) => return format!("{data}{tag} OK done"),
                None => return format!("{tag} BAD invalid arguments"),
            },
        };
        "+ continue".to_owned()
    }
}

/// Runs a command, and returns its untagged responses, or `None` if its arguments are invalid.
fn execute(state: &mut State, command: &str) -> Option<String> {
    let count = state.mails.len();
    let mut data = String::new();
    match Vec::from_iter(command.split(' '))[..] {
        ["CAPABILITY"] if state.lacks_idle => data += "* CAPABILITY IMAP4rev1\r\n",
        ["CAPABILITY"] => data += "* CAPABILITY IMAP4rev1 IDLE\r\n",
        ["SELECT", _] => {
            data += &format!("* OK [UIDVALIDITY {}] valid\r\n", state.renumberings + 1);
            data += &format!("* OK [UIDNEXT {}] next\r\n", count + 1);
        }
        ["UID", "SEARCH", "UID", range, ref criteria @ ..] => {
            data += "* SEARCH";
            for uid in uids(range, count)? {
                if criteria != ["UNSEEN"] || !state.mails[uid - 1].is_seen {
                    data += &format!(" {uid}");
                }
            }
            data += "\r\n";
        }
        ["UID", "STORE", range, ..] => {
            uids(range, count)?.for_each(|uid| state.mails[uid - 1].is_seen = true);
        }
        ["UID", "FETCH", set, item] => {
            for range in set.split(',') {
                for uid in uids(range, count)? {
                    let value = fetch(&state.mails[uid - 1].text, item)?;
                    data += &format!("* {uid} FETCH (UID {uid} {value})\r\n");
                }
            }
        }
        _ => {}
    }
    Some(data)
}

/// Returns the existing UIDs in a range such as `7`, `7:9` or `7:*`. As in RFC 3501, the bounds may
/// be in either order, so `7:*` always includes the last mail.
fn uids(range: &str, count: usize) -> Option<RangeInclusive<usize>> {
    let (first, last) = range.split_once(':').unwrap_or((range, range));
    let first: usize = first.parse().ok()?;
    let last = if last == "*" { count } else { last.parse().ok()? };
    Some(first.min(last).max(1)..=first.max(last).min(count))
}

/// Returns the start of a mail if `item` asks for it, or else its size.
fn fetch(mail: &str, item: &str) -> Option<String> {
    let Some(limit) = item.strip_prefix("(BODY.PEEK[]<0.") else {
        return Some(format!("RFC822.SIZE {}", mail.len()));
    };
    let length = mail.len().min(limit.trim_end_matches(">)").parse().ok()?);
    Some(format!("BODY[]<0> {{{length}}}\r\n{}", mail.get(..length)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mail_is_unseen_until_it_is_marked() {
        let mut state = State::default();
        state.mails.resize_with(3, || crate::StoredMail { text: String::new(), is_seen: false });
        execute(&mut state, r"UID STORE 1:2 +FLAGS.SILENT (\Seen)").unwrap();
        assert_eq!(execute(&mut state, "UID SEARCH UID 1:1000 UNSEEN").unwrap(), "* SEARCH 3\r\n");
        assert_eq!(execute(&mut state, "UID SEARCH UID 2:*").unwrap(), "* SEARCH 2 3\r\n");
    }
}
