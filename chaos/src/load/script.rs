//! Dialogue scripts: the text that customers send and agents reply with.
//!
//! Both sides of a conversation follow the same dialogue, turn by turn, and start over at its end.
//! The `customers` and `agents` modules decide when to send.

#[path = "../../../crates/cli/src/replay/dialogue.rs"]
pub mod dialogue;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::Mutex;

use dialogue::{Dialogue, Side};

/// Separates a client's name from its visit number in a customer ID.
pub const AFTER_NAME: char = '.';

/// The dialogues that can be assigned to customers.
pub type Dialogues = Vec<Arc<Dialogue>>;

/// Reads dialogues from `files`, or the sample in `tests/data` if `files` is empty.
///
/// # Errors
/// Fails if a file cannot be read or contains no dialogue.
pub fn read(files: &[PathBuf]) -> anyhow::Result<Dialogues> {
    let ours = ["dialogues-en.jsonl", "dialogues-zh.jsonl"];
    let folder = PathBuf::from(concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/data"));
    let read = match files.is_empty() {
        true => dialogue::read(&ours.map(|name| folder.join(name))),
        false => dialogue::read(files),
    };
    Ok(read?)
}

/// The dialogue assigned to each customer.
pub struct Scripts {
    dialogues: Dialogues,
    parts: Mutex<BTreeMap<String, Part>>,
}

/// One dialogue and the number of turns that each side has sent.
struct Part {
    dialogue: Arc<Dialogue>,
    said: [usize; 2],
}

impl Scripts {
    /// Creates scripts from a non-empty list of dialogues.
    pub fn new(dialogues: &Dialogues) -> Self {
        Self {
            dialogues: dialogues.clone(),
            parts: Mutex::default(),
        }
    }

    /// Assigns a dialogue to a customer.
    pub fn give(&self, customer: &str, number: usize) {
        let dialogue = self.dialogues[number % self.dialogues.len()].clone();
        let part = Part {
            dialogue,
            said: [0, 0],
        };
        self.parts.lock().insert(customer.to_owned(), part);
    }

    /// Returns the next turn for `side` in the customer's conversation.
    pub fn next(&self, customer: &str, side: Side) -> String {
        let name = customer.split(AFTER_NAME).next().unwrap_or(customer);
        let mut parts = self.parts.lock();
        let Some(part) = parts.get_mut(name) else {
            return String::new();
        };
        let turns = part.dialogue.turns.iter().filter(|turn| turn.from == side);
        let texts: Vec<&String> = turns.map(|turn| &turn.text).collect();
        let said = &mut part.said[usize::from(side == Side::Agent)];
        let text = texts.get(*said % texts.len().max(1));
        *said += 1;
        text.map(|text| (*text).clone()).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::dialogue::Turn;
    use super::*;

    fn turn(from: Side, text: &str) -> Turn {
        Turn {
            from,
            text: text.to_owned(),
        }
    }

    #[test]
    fn each_side_sends_its_turns_in_order_and_wraps_around() {
        let dialogue = Dialogue {
            id: "a".to_owned(),
            language: "en".to_owned(),
            topics: Vec::new(),
            turns: vec![
                turn(Side::Customer, "one"),
                turn(Side::Agent, "yes?"),
                turn(Side::Customer, "two"),
            ],
        };
        let scripts = Scripts::new(&vec![Arc::new(dialogue)]);
        scripts.give("ann", 5);
        let said = || scripts.next("ann", Side::Customer);
        assert_eq!([said(), said(), said()], ["one", "two", "one"]);
        assert_eq!(scripts.next("ann.7", Side::Agent), "yes?");
        assert_eq!(scripts.next("bob", Side::Agent), "", "unknown customer");
    }

    #[test]
    fn reads_sample_dialogues_by_default() {
        assert_eq!(read(&[]).unwrap().len(), 20);
    }
}
