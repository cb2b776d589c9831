//! Compiles and evaluates the intake rules that depend on a customer's first message or contact
//! history, and trains the intent model.
//!
//! A routing configuration that passes validation here compiles on every node. No model is trained
//! unless a rule uses an intent. `api` and `whatif` decide when to classify a message and load the
//! history, and `classifier` implements the rules and the model.

use domain::control::{PlanFault, PlanPath, PlanProblem};
use domain::ids::Body;
use domain::plan::{FloorPlan, WordRule};
pub use triage::Intents;
use triage::{Contact, Past, Recent, Rule, RuleError, Rules, Text};

/// The compiled intake rules that match on message text or earlier conversations.
pub struct Reader {
    /// The index of each compiled rule in the intake table.
    rows: Vec<u32>,
    rules: Rules,
    /// The longest history window that any rule uses, in milliseconds, or `None` if no rule uses
    /// history.
    pub looks_back_ms: Option<u64>,
}

/// A summary of one of a customer's earlier conversations.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Earlier {
    /// The topics of the conversation.
    pub topics: Vec<String>,
    /// The time since the conversation ended, in milliseconds.
    pub ended_ago_ms: u64,
}

impl Reader {
    /// Returns the zero-based indexes of the intake rules that match the first message and the
    /// customer's history. If `intents` is `None`, rules that require an intent never match.
    pub fn fitting(
        &self,
        first: Option<&Body>,
        earlier: &[Earlier],
        intents: Option<&Intents>,
    ) -> Vec<u32> {
        let topics: Vec<Vec<&str>> = (earlier.iter())
            .map(|past| past.topics.iter().map(String::as_str).collect())
            .collect();
        let history = topics.iter().zip(earlier).map(|(topics, past)| Past {
            topics,
            ended_ago_ms: past.ended_ago_ms,
        });
        let history: Vec<Past<'_>> = history.collect();
        // Encrypted messages can only be read by their recipients.
        let body = first.filter(|body| body.key_id == 0);
        let written = body.and_then(|body| std::str::from_utf8(&body.bytes).ok());
        let text = Text::read(written.unwrap_or_default());
        let intents = intents.filter(|_| written.is_some());
        let contact = Contact {
            guess: intents.and_then(|known| known.guess(&text)),
            history: &history,
            ..Contact::new(&text)
        };
        let fitting = self.rules.fitting(&contact);
        fitting.map(|index| self.rows[index]).collect()
    }
}

fn asking(plan: &FloorPlan) -> impl Iterator<Item = (u32, &WordRule)> {
    let rows = (0..).zip(&plan.intake);
    let asking = rows.filter_map(|(at, row)| Some((at, row.words.as_deref()?)));
    asking.filter(|(_, words)| words.needs_reader())
}

/// Compiles the intake rules that match on text or history. Returns `None` if there are none.
///
/// # Errors
/// Returns an error for the first invalid keyword or pattern.
pub fn compile(plan: &FloorPlan) -> Result<Option<Reader>, PlanFault> {
    let rules = asking(plan).map(|(_, words)| Rule {
        keywords: words.keywords.clone(),
        pattern: words.pattern.clone(),
        intents: words.intents.iter().map(ToString::to_string).collect(),
        confidence_permille: words.sure_permille,
        recent: words.recent.as_ref().map(|recent| Recent {
            count_min: recent.count_min as usize,
            within_ms: recent.within_ms,
            topic: recent.topic.clone(),
        }),
        ..Rule::default()
    });
    let rows: Vec<u32> = asking(plan).map(|(at, _)| at).collect();
    let recent = asking(plan).filter_map(|(_, words)| words.recent.as_ref());
    let looks_back_ms = recent.map(|recent| recent.within_ms).max();
    match Rules::compile(rules) {
        Ok(_) if rows.is_empty() => Ok(None),
        Ok(rules) => Ok(Some(Reader {
            rows,
            rules,
            looks_back_ms,
        })),
        Err(wrong) => {
            let (rule, key, said) = match &wrong {
                RuleError::Pattern {
                    rule,
                    column,
                    fault,
                } => (*rule, "pattern", format!("column {column}: {fault}")),
                RuleError::Keyword { rule, .. } => (*rule, "keywords", wrong.to_string()),
                RuleError::TooMany { rule } => (*rule, "keywords", wrong.to_string()),
            };
            let row = rows.get(rule.saturating_sub(1)).copied().unwrap_or(0);
            let path = PlanPath::keys(["intake"]).index(row as usize).key(key);
            Err(fault(path, said))
        }
    }
}

/// Returns the training data as pairs of intent and phrase. It is empty if no rule uses an intent.
fn phrases(plan: &FloorPlan) -> impl Iterator<Item = (&str, &str)> {
    let asked = asking(plan).any(|(_, words)| !words.intents.is_empty());
    let intents = plan.intents.iter().filter(move |_| asked);
    intents.flat_map(|(intent, phrases)| {
        phrases
            .iter()
            .map(move |phrase| (intent.as_str(), phrase.as_str()))
    })
}

/// Trains the intent model, which takes seconds for thousands of phrases. Returns `None` if no rule
/// uses an intent or the phrases are invalid.
pub fn learn(plan: &FloorPlan) -> Option<Intents> {
    Intents::train(phrases(plan)).ok()
}

/// Returns the validation errors in the text-matching rules and the training phrases.
pub(crate) fn check(plan: &FloorPlan) -> Vec<PlanFault> {
    let rows = compile(plan).err();
    let taught = phrases(plan).next().is_some();
    let unteachable = if taught {
        Intents::check(phrases(plan)).err()
    } else {
        None
    };
    let phrases = unteachable.map(|wrong| fault(PlanPath::keys(["intent"]), wrong.to_string()));
    rows.into_iter().chain(phrases).collect()
}

fn fault(path: PlanPath, said: String) -> PlanFault {
    PlanFault {
        path,
        problem: PlanProblem::Unreadable { said },
        suggestion: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_patterns_and_phrases_are_reported_with_their_path() {
        let with = |more: &str| {
            let text =
                wire::floor::SAMPLE.replacen("[[intake]]", &format!("{more}\n\n[[intake]]"), 1);
            let faults = wire::floor::parse_with(&text, check)
                .err()
                .unwrap_or_default();
            faults
                .into_iter()
                .map(|fault| fault.message)
                .collect::<Vec<_>>()
        };
        let row = |asks: &str| with(&format!("[[intake]]\n{asks}\nqueue = \"account-en\""));
        assert_eq!(row("keywords = [\"refund*\", \"退款\"]"), [""; 0]);
        let found = row("pattern = '(refund'");
        assert!(
            found[0].starts_with("intake[0].pattern: column 1: "),
            "{found:?}"
        );
        let found = row("intents = [\"refund\"]");
        assert_eq!(found, ["intake[0].intents: unknown intent \"refund\""]);
        let one = "[intent.refund]\nphrases = [\"money back\"]\n\n[[intake]]\nintents = [\"refund\"]\nqueue = \"account-en\"";
        let found = with(one);
        assert!(found[0].starts_with("intent: found 1 intents"), "{found:?}");
    }
}
