//! Dialogue scripts: the text that customers send and agents reply with.
//!
//! Both sides of a conversation follow the same dialogue, turn by turn, and start over at its end.
//! The `customers` and `agents` modules decide when to send.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use cli_services::support::dialogue::{self, Dialogue, Speaker};
use parking_lot::Mutex;

/// Separates the two parts of a customer ID: the simulated client's name, and the visit number that
/// counts the conversations it has opened.
pub const VISIT_SEPARATOR: char = '.';

/// The dialogues that can be assigned to customers.
pub type Dialogues = Vec<Arc<Dialogue>>;

/// Reads dialogues from `files`, or the sample in `tests/data` if `files` is empty.
///
/// # Errors
/// Fails if a file cannot be read or contains no dialogue.
pub fn read(files: &[PathBuf]) -> anyhow::Result<Dialogues> {
    let samples = ["dialogues-en.jsonl", "dialogues-zh.jsonl"];
    let folder = PathBuf::from(concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/data"));
    let read = if files.is_empty() {
        dialogue::read(&samples.map(|name| folder.join(name)))
    } else {
        dialogue::read(files)
    };
    Ok(read?)
}

/// The dialogue assigned to each customer.
pub struct Scripts {
    dialogues: Dialogues,
    cursors: Mutex<BTreeMap<String, ScriptCursor>>,
}

/// One dialogue and the number of turns that each side has sent.
struct ScriptCursor {
    dialogue: Arc<Dialogue>,
    turns_sent: [usize; 2],
}

impl Scripts {
    /// Creates scripts from a non-empty list of dialogues.
    pub fn new(dialogues: &Dialogues) -> Self {
        Self { dialogues: dialogues.clone(), cursors: Mutex::default() }
    }

    /// Assigns a dialogue to a customer.
    pub fn assign(&self, customer: &str, number: usize) {
        let dialogue = self.dialogues[number % self.dialogues.len()].clone();
        let cursor = ScriptCursor { dialogue, turns_sent: [0, 0] };
        self.cursors.lock().insert(customer.to_owned(), cursor);
    }

    /// Returns the next turn for `side` in the customer's conversation.
    pub fn next(&self, customer: &str, side: Speaker) -> String {
        let name = customer.split(VISIT_SEPARATOR).next().unwrap_or(customer);
        let mut cursors = self.cursors.lock();
        let Some(cursor) = cursors.get_mut(name) else {
            return String::new();
        };
        let turns = cursor.dialogue.turns.iter().filter(|turn| turn.from == side);
        let texts: Vec<&String> = turns.map(|turn| &turn.text).collect();
        let turns_sent = &mut cursor.turns_sent[usize::from(side == Speaker::Agent)];
        let text = texts.get(*turns_sent % texts.len().max(1));
        *turns_sent += 1;
        text.map(|text| (*text).clone()).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use cli_services::support::dialogue::Turn;

    use super::*;

    fn turn(from: Speaker, text: &str) -> Turn {
        Turn { from, text: text.to_owned() }
    }

    #[test]
    fn each_side_sends_its_turns_in_order_and_wraps_around() {
        let dialogue = Dialogue {
            id: "a".to_owned(),
            language: "en".to_owned(),
            topics: Vec::new(),
            turns: vec![
                turn(Speaker::Customer, "one"),
                turn(Speaker::Agent, "yes?"),
                turn(Speaker::Customer, "two"),
            ],
        };
        let scripts = Scripts::new(&vec![Arc::new(dialogue)]);
        scripts.assign("ann", 5);
        let next_turn = || scripts.next("ann", Speaker::Customer);
        assert_eq!([next_turn(), next_turn(), next_turn()], ["one", "two", "one"]);
        assert_eq!(scripts.next("ann.7", Speaker::Agent), "yes?");
        assert_eq!(scripts.next("bob", Speaker::Agent), "", "unknown customer");
    }

    #[test]
    fn reads_sample_dialogues_by_default() {
        assert_eq!(read(&[]).unwrap().len(), 20);
    }
}
