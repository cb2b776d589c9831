//! Scorecard forms, the settings that contain them, and the formula of the score.

use std::collections::BTreeSet;

use kit::require;
use ports::requests::errors::field_invalid;
use proto_api::v1::Refusal;

use crate::quality::v1::{QualitySettings, ReviewAnswer, ReviewForm, ReviewQuestion};

/// The text and the weight of each default question. Those without a weight are critical.
const DEFAULT_QUESTIONS: [(&str, u32); 7] = [
    ("Greeted the customer and set a friendly tone", 10),
    ("Understood the request before answering", 20),
    ("Gave correct and complete information", 30),
    ("Wrote clearly and showed empathy", 20),
    ("Confirmed the solution and the next steps", 20),
    ("Protected the customer's personal and payment data", 0),
    ("Stayed respectful throughout", 0),
];

impl ReviewAnswer {
    /// Returns the share of a question's weight that the answer earns, if it counts.
    pub(crate) fn credit(self) -> Option<f64> {
        match self {
            Self::Yes => Some(1.0),
            Self::Partly => Some(0.5),
            Self::No => Some(0.0),
            Self::Unspecified | Self::NotApplicable => None,
        }
    }
}

impl ReviewForm {
    /// Returns the score from 0 to 1, and whether a critical question has failed. The score is the
    /// earned weight divided by the applicable weight, or 0 after a critical failure.
    ///
    /// # Errors
    /// Returns `FIELD_INVALID` if a question is unanswered or no weighted question applies.
    pub(crate) fn score(&self, answers: &[ReviewAnswer]) -> Result<(f64, bool), Refusal> {
        let mut earned = 0.0;
        let mut possible = 0.0;
        let mut has_failed = false;
        for (index, question) in self.questions.iter().enumerate() {
            let answer = answers.get(index).copied().unwrap_or_default();
            if answer == ReviewAnswer::Unspecified {
                let problem = format!("has no answer to question {}", index + 1);
                return Err(field_invalid("answers", problem));
            }
            has_failed |= question.critical && answer == ReviewAnswer::No;
            if let Some(credit) = answer.credit() {
                earned += credit * f64::from(question.weight);
                possible += f64::from(question.weight);
            }
        }
        match (has_failed, possible > 0.0) {
            (true, _) => Ok((0.0, true)),
            (false, true) => Ok((earned / possible, false)),
            (false, false) => {
                Err(field_invalid("answers", "must apply to at least one weighted question"))
            }
        }
    }

    fn check(&self) -> Result<(), Refusal> {
        if self.questions.iter().any(|question| question.weight == 0 && !question.critical) {
            let problem = "may be 0 only for a critical question";
            return Err(field_invalid("forms.questions.weight", problem));
        }
        let has_weight = self.questions.iter().any(|question| question.weight > 0);
        require(has_weight, "forms.questions", "needs a weighted one")
    }
}

impl QualitySettings {
    /// Returns the settings of a new cluster.
    pub(crate) fn initial() -> Self {
        let question = |(text, weight): (&str, u32)| ReviewQuestion {
            text: text.to_owned(),
            weight,
            critical: weight == 0,
        };
        Self {
            forms: vec![ReviewForm {
                name: "Standard".to_owned(),
                version: 1,
                queues: Vec::new(),
                questions: DEFAULT_QUESTIONS.map(question).into(),
            }],
            random_percent: 2,
            new_agent_percent: 20,
            low_csat_max: 2,
            long_wait_seconds: 600,
            backlog_max: 200,
            appeal_days: 7,
            retention_days: 400,
        }
    }

    /// Returns a copy of the form that a queue uses, without its list of queues.
    pub(crate) fn form_for(&self, queue: &str) -> Option<ReviewForm> {
        let own = (self.forms.iter()).find(|form| form.queues.iter().any(|name| name == queue));
        let form = own.or_else(|| self.forms.iter().find(|form| form.queues.is_empty()))?;
        Some(ReviewForm { queues: Vec::new(), ..form.clone() })
    }

    /// Validates the settings.
    pub(crate) fn check(&self) -> Result<(), Refusal> {
        let mut names = BTreeSet::new();
        let mut queues = BTreeSet::new();
        for form in &self.forms {
            form.check()?;
            if !names.insert(&form.name) {
                let problem = format!("has two forms named {}", form.name);
                return Err(field_invalid("forms", problem));
            }
            if let Some(queue) = form.queues.iter().find(|queue| !queues.insert(*queue)) {
                let problem = format!("has two forms for the queue {queue}");
                return Err(field_invalid("forms", problem));
            }
        }
        match self.forms.iter().filter(|form| form.queues.is_empty()).count() {
            1 => Ok(()),
            _ => Err(field_invalid(
                "forms",
                "must have exactly one form without queues, which serves all other queues",
            )),
        }
    }

    /// Sets each form's version, given the settings that these replace.
    pub(crate) fn set_versions(&mut self, previous: &Self) {
        for form in &mut self.forms {
            let old = previous.forms.iter().find(|old| old.name == form.name);
            let next = |old: &ReviewForm| old.version + u32::from(old.questions != form.questions);
            form.version = old.map_or(1, next);
        }
    }
}
