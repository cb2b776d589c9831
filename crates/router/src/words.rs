//! Rows of an intake table that go by what customers write and by what came before, and the phrases that teach intents.
//! Promise: a plan without a fault here can be read by every node; nothing is learned where no row asks for it.
//! Not here: when a message is read and what came before it (`api`, `rehearsal`), the rules and intents themselves (`triage`).

use domain::control::{PlanFault, PlanPath, PlanProblem};
use domain::ids::Body;
use domain::plan::{FloorPlan, WordRule};
pub use triage::Intents;
use triage::{Contact, Past, Recent, Rule, RuleError, Rules, Text};

/// The rows of a table that ask for words or for earlier conversations, compiled.
pub struct Reader {
    /// The place of each in the table.
    rows: Vec<u32>,
    rules: Rules,
    /// How far back they ask for earlier conversations, in milliseconds, if any does.
    pub looks_back_ms: Option<u64>,
}

/// An earlier conversation of a customer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Earlier {
    /// What it was about.
    pub topics: Vec<String>,
    /// How long ago it ended, in milliseconds.
    pub ended_ago_ms: u64,
}

impl Reader {
    /// The rows of the table, by their places from 0, whose words a first message says and whose past the customer has. Without
    /// `intents`, rows that ask for one fit nobody.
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
        // What is sealed is for its readers alone.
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

/// Compiles the rows that ask for words; `None` where there is none.
///
/// # Errors
/// The first keyword or pattern that cannot be read.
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

/// Phrases with their intents; none where no row asks for an intent.
fn phrases(plan: &FloorPlan) -> impl Iterator<Item = (&str, &str)> {
    let asked = asking(plan).any(|(_, words)| !words.intents.is_empty());
    let intents = plan.intents.iter().filter(move |_| asked);
    intents.flat_map(|(intent, phrases)| {
        phrases
            .iter()
            .map(move |phrase| (intent.as_str(), phrase.as_str()))
    })
}

/// Learns the intents that rows ask for, which takes seconds for thousands of phrases; `None` where none does, and for a plan with
/// a fault.
pub fn learn(plan: &FloorPlan) -> Option<Intents> {
    Intents::train(phrases(plan)).ok()
}

/// Every fault of rows that ask for words, and of phrases.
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
    fn words_and_phrases_that_cannot_be_read_are_told_where_they_stand() {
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
        assert_eq!(found, ["intake[0].intents: there is no intent \"refund\""]);
        let one = "[intent.refund]\nphrases = [\"money back\"]\n\n[[intake]]\nintents = [\"refund\"]\nqueue = \"account-en\"";
        let found = with(one);
        assert!(found[0].starts_with("intent: 1 intents"), "{found:?}");
    }
}
