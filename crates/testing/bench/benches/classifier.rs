//! Benchmarks intent classification on banking questions: accuracy, coverage at each confidence
//! threshold, calibration and speed.
//!
//! Every question is classified by a model that was not trained on it, and accuracy is reported for
//! all five folds. To choose a threshold for a tenant's own phrases, use `Evaluation` instead.
//!
//! The optional argument is the absolute path of `banking77.csv` from
//! PolyAI-LDN/task-specific-datasets (CC BY 4.0). Without a file, the benchmark uses the 10% sample
//! from the classifier's tests.

#![allow(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    reason = "a single-threaded benchmark can read the system clock directly"
)]

use std::collections::BTreeMap;
use std::time::Instant;

use classifier::{
    Accuracy, Contact, Evaluation, IntentModel, NormalizedText, Rule, RuleSet, parse_training_csv,
};

const GROUPS: &str = include_str!("../../../model/classifier/tests/data/banking77-groups.txt");
const SLICE: &str = include_str!("../../../model/classifier/tests/data/banking77-slice.txt");

fn main() {
    let file = std::env::args().skip(1).find(|argument| !argument.starts_with('-'));
    let questions = match &file {
        Some(path) => {
            let table = std::fs::read_to_string(path).expect("the file is readable");
            parse_training_csv(&table).expect("every row has a question and an intent")
        }
        None => pairs(SLICE),
    };
    let teams: BTreeMap<String, String> = pairs(GROUPS).into_iter().collect();
    let phrases: Vec<(&str, &str)> = questions
        .iter()
        .filter_map(|(intent, question)| Some((teams.get(intent)?.as_str(), question.as_str())))
        .collect();
    println!("{} questions, {} teams", phrases.len(), team_count(&phrases));
    quality(&phrases);
    speed(&phrases);
}

fn team_count(phrases: &[(&str, &str)]) -> usize {
    let teams: std::collections::BTreeSet<&str> = phrases.iter().map(|(team, _)| *team).collect();
    teams.len()
}

fn quality(phrases: &[(&str, &str)]) {
    let held_out =
        |fold| Evaluation::held_out(phrases.iter().copied(), fold).expect("the phrases are valid");
    let first = held_out(0);
    println!("\nteam     accuracy    total");
    for (team, share) in first.accuracy_by_intent() {
        println!("{team:<10} {} {:>8}", percent(share.permille()), share.total);
    }
    let all = first.accuracy_by_confidence(0..=1_000);
    println!("{:<10} {} {:>8}", "all", percent(all.permille()), all.total);
    print!("each fold ");
    for fold in 0..5 {
        print!(" {}", percent(held_out(fold).accuracy_by_confidence(0..=1_000).permille()));
    }
    println!("\n\nthreshold accuracy coverage");
    for threshold in [0, 500, 600, 700, 800, 900, 950, 990] {
        let share = first.accuracy_by_confidence(threshold..=1_000);
        let answered = percent(share.total * 1_000 / all.total);
        println!("{} {} {answered:>9}", percent(threshold.into()), percent(share.permille()));
    }
    println!("\nconfidence accuracy  total");
    let mut calibration_error = 0;
    for low in (0..1_000).step_by(100) {
        let high = if low == 900 { 1_000 } else { low + 99 };
        let share = first.accuracy_by_confidence(low..=high);
        calibration_error +=
            share.total * share.permille().abs_diff(share.confidence_permille.into());
        if share != Accuracy::default() {
            let confidence = percent(share.confidence_permille.into());
            println!("{confidence} {} {:>8}", percent(share.permille()), share.total);
        }
    }
    println!("mean calibration error: {}", percent(calibration_error / all.total));
}

fn speed(phrases: &[(&str, &str)]) {
    let started = Instant::now();
    let intents = IntentModel::train(phrases.iter().copied()).expect("the phrases are valid");
    println!("\ntrained in {:.2} s", started.elapsed().as_secs_f64());
    let each = |name: &str, classify: &dyn Fn(&str)| {
        let started = Instant::now();
        phrases.iter().for_each(|(_, question)| classify(question));
        let us = started.elapsed().as_secs_f64() * 1e6 / phrases.len() as f64;
        println!("{name}: {us:.1} us per question");
    };
    each("normalize", &|question| {
        std::hint::black_box(NormalizedText::new(question));
    });
    each("normalize and predict", &|question| {
        std::hint::black_box(intents.predict(&NormalizedText::new(question)));
    });
    // None of the 100 rules matches, so every keyword and pattern is evaluated.
    let rules = RuleSet::compile((0..100).map(|number| Rule {
        keywords: (0..10).map(|word| format!("word{number}x{word}")).collect(),
        ..Rule::default()
    }));
    let patterns = RuleSet::compile((0..100).map(|number| Rule {
        pattern: Some(format!(r"\b(order|订单)\s*(number)?\s*{number}\d{{6}}\b")),
        ..Rule::default()
    }));
    for (name, rules) in [("1,000 keywords", rules), ("100 patterns", patterns)] {
        let rules = rules.expect("the rules are valid");
        each(name, &|question| {
            std::hint::black_box(rules.first_match(&Contact::new(&NormalizedText::new(question))));
        });
    }
}

fn percent(permille: usize) -> String {
    format!("{:>4}.{} %", permille / 10, permille % 10)
}

/// Splits each non-comment line into its first word and the remainder.
fn pairs(text: &str) -> Vec<(String, String)> {
    let lines = text.lines().filter(|line| !line.starts_with('#'));
    let pairs = lines.filter_map(|line| line.split_once(' '));
    pairs.map(|(first, rest)| (first.to_owned(), rest.to_owned())).collect()
}
