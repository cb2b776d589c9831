//! `antiphon intents evaluate`: measures the accuracy of the intent classifier.
//!
//! A fifth of the example phrases is held out as a test set, so no result is measured on training
//! data. Training and classification are in the `classifier` crate.

use std::path::Path;

use client::api;
use triage::{Assessment, Share, TrainError, labelled};

use crate::args::{AssessArgs, IntentsArgs, IntentsCommand, Output};
use crate::failure::{Exit, Failure};
use crate::floor::read;
use crate::reach::Reach;
use crate::table::{columns, grouped, indented, percent};

/// The `min_confidence` thresholds to report, in thousandths. A threshold of 0 accepts every
/// prediction.
const SURE_PERMILLE: [u16; 8] = [0, 500, 600, 700, 800, 900, 950, 990];

/// Pairs of an intent and an example phrase.
type Phrases = Vec<(String, String)>;

pub async fn run(args: IntentsArgs) -> Result<Exit, Failure> {
    let IntentsCommand::Evaluate(args) = args.command;
    evaluate(args).await
}

async fn evaluate(args: AssessArgs) -> Result<Exit, Failure> {
    let phrases = match (&args.phrases, &args.file) {
        (Some(table), _) => of_table(table)?,
        (None, Some(plan)) => of_plan(&read(plan)?)?,
        (None, None) => of_plan(&in_force(&Reach::of(&args.reach)?).await?)?,
    };
    if phrases.is_empty() {
        let failure = Failure::usage("no example phrases to train on");
        return Err(failure.with_next(
            "antiphon intents evaluate --phrases FILE, or add phrases under [intent.NAME] in the \
             routing configuration",
        ));
    }
    let pairs = phrases.iter();
    let pairs = pairs.map(|(intent, phrase)| (intent.as_str(), phrase.as_str()));
    let found = Assessment::held_out(pairs, 0).map_err(|error| unteachable(&error, &phrases))?;
    match args.reach.output {
        Output::Json => outln!("{:#}", as_json(&found)),
        Output::Table => out!("{}", tables(&found)),
    }
    eprintln!(
        "tested on {} of {} phrases after training on the rest; a prediction below an intake \
         rule's `min_confidence` falls through to the next rule",
        grouped(found.confident(0..=1_000).of as u64),
        grouped(phrases.len() as u64),
    );
    Ok(Exit::Ok)
}

async fn in_force(reach: &Reach) -> Result<String, Failure> {
    let request = api::GetFloorPlanRequest { version: 0 };
    let plan = reach.client.operator().get_floor_plan(request).await?;
    Ok(plan.toml)
}

fn of_table(file: &Path) -> Result<Phrases, Failure> {
    let table = std::fs::read_to_string(file);
    let table = table.map_err(|error| Failure::unreadable(file, &error))?;
    labelled(&table).map_err(|error| Failure::usage(format!("{}: {error}", file.display())))
}

/// Returns the phrases of every intent in a routing configuration, including intents that no intake
/// rule uses.
fn of_plan(text: &str) -> Result<Phrases, Failure> {
    let plan = text.parse::<toml::Table>().map_err(|error| {
        let failure = Failure::usage(format!("the routing configuration is not valid TOML: {error}"));
        failure.with_next("antiphon routing check FILE, to locate the error")
    })?;
    let mut found = Vec::new();
    let intents = plan.get("intent").and_then(toml::Value::as_table);
    for (intent, taught) in intents.into_iter().flatten() {
        let phrases = taught.get("phrases").and_then(toml::Value::as_array);
        let phrases = phrases.into_iter().flatten();
        let phrases = phrases.filter_map(toml::Value::as_str);
        found.extend(phrases.map(|phrase| (intent.clone(), phrase.to_owned())));
    }
    Ok(found)
}

/// Converts a training error into a usage error that quotes the offending phrase, if there is one.
fn unteachable(error: &TrainError, phrases: &[(String, String)]) -> Failure {
    let phrase = match error {
        TrainError::Phrase { phrase, .. } => phrases.get(phrase.saturating_sub(1)),
        TrainError::Intents { .. } | TrainError::TooManyPhrases => None,
    };
    Failure::usage(match phrase {
        Some((intent, phrase)) => format!("{error}: {phrase:?} in intent {intent}"),
        None => error.to_string(),
    })
}

fn tables(found: &Assessment) -> String {
    let mut intents = columns(&["INTENT", "TESTED>", "ACCURACY>", "MOST CONFUSED WITH"]);
    for (intent, share) in found.intents() {
        let taken_for = found.taken_for(intent);
        intents.add_row([
            intent.to_owned(),
            share.of.to_string(),
            right(share),
            taken_for.map_or_else(String::new, |(other, count)| format!("{other} ({count})")),
        ]);
    }
    let mut sure = columns(&["MIN CONFIDENCE>", "COVERAGE>", "ACCURACY>"]);
    let all = found.confident(0..=1_000).of;
    for permille in SURE_PERMILLE {
        let share = found.confident(permille..=1_000);
        let answered = Share {
            right: share.of,
            of: all,
            ..Share::default()
        };
        sure.add_row([format!("{}%", permille / 10), right(answered), right(share)]);
    }
    format!("{}{}", indented(&intents), indented(&sure))
}

fn right(share: Share) -> String {
    let basis_points = u32::try_from(share.permille() * 10).ok();
    percent(basis_points.filter(|_| share.of > 0))
}

fn as_json(found: &Assessment) -> serde_json::Value {
    let intents = found.intents().map(|(intent, share)| {
        let taken_for = found.taken_for(intent);
        serde_json::json!({
            "intent": intent,
            "tested": share.of,
            "correct": share.right,
            "confusedWith": taken_for.map(|(other, _)| other),
        })
    });
    let sure = SURE_PERMILLE.map(|permille| {
        let share = found.confident(permille..=1_000);
        serde_json::json!({
            "minConfidencePermille": permille,
            "classified": share.of,
            "correct": share.right,
        })
    });
    serde_json::json!({
        "tested": found.confident(0..=1_000).of,
        "intents": serde_json::Value::from_iter(intents),
        "thresholds": serde_json::Value::from_iter(sure),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a configuration with two clearly distinct intents of ten phrases each.
    fn plan() -> String {
        let list = |phrase: &str| {
            let phrases = (0..10).map(|order| format!("\"{phrase} {order}\""));
            phrases.collect::<Vec<_>>().join(", ")
        };
        let refunds = list("I want my money back for order");
        let parcels = list("where is the parcel number");
        format!("[intent.refund]\nphrases = [{refunds}]\n[intent.parcel]\nphrases = [{parcels}]\n")
    }

    #[test]
    fn reports_accuracy_for_configured_phrases() {
        let phrases = of_plan(&plan()).unwrap();
        assert_eq!(phrases.len(), 20);
        let pairs = phrases.iter();
        let pairs = pairs.map(|(intent, phrase)| (intent.as_str(), phrase.as_str()));
        let found = Assessment::held_out(pairs, 0).unwrap();
        let text = tables(&found);
        let rows: Vec<Vec<&str>> = text
            .lines()
            .map(|line| line.split_whitespace().collect())
            .collect();
        assert_eq!(rows[1], ["parcel", "2", "100.0%"], "{text}");
        assert_eq!(rows[2], ["refund", "2", "100.0%"], "{text}");
        assert_eq!(rows[4], ["0%", "100.0%", "100.0%"], "{text}");
        let told = as_json(&found);
        assert_eq!(told["tested"], 4);
        assert_eq!(told["thresholds"][0]["correct"], 4);
    }

    #[test]
    fn training_error_quotes_unusable_phrase() {
        let phrases = [("a", "one"), ("b", "?!")];
        let phrases = phrases.map(|(intent, phrase)| (intent.to_owned(), phrase.to_owned()));
        let error = TrainError::Phrase {
            phrase: 2,
            chars: 2,
        };
        let told = unteachable(&error, &phrases);
        assert!(told.sentence.ends_with(": \"?!\" in intent b"), "{told:?}");
        assert_eq!(told.exit, Exit::Usage);
    }
}
