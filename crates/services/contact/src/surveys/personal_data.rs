//! Exports and erases a customer's surveys.
//!
//! Invariant: an erasure keeps the scores, as the reports do, so that both have the same CSAT.

use futures::future::try_join_all;
use kit::{
    DataSubject, Entity as _, PersonalData, Redaction, Scan, SingleRequest, Store, Transaction,
};
use proto_api::v1::Refusal;
use serde_json::{Value, json};

use crate::surveys::Surveys;
use crate::surveys::stored::{QuietPeriod, Step, Survey, Task};

/// The surveys that one transaction erases.
const ERASED_PER_COMMIT: usize = 100;

/// Removes the customer and their words from a survey, closes it, and cancels its pending work.
fn erase_survey(survey: &Survey, writes: &mut Transaction) {
    for step in [Step::Open, Step::Import, Step::FollowUp, Step::Invite, Step::Thank] {
        writes.delete::<Task>(&Task::new(&survey.id, step, 0).id());
    }
    if survey.score == 0 {
        writes.delete::<Survey>(&survey.id());
        return;
    }
    writes.put(&Survey {
        customer: String::new(),
        customer_name: String::new(),
        language: String::new(),
        comment: String::new(),
        follow_up_ticket_id: String::new(),
        conversation_id: String::new(),
        closes_wall_ms: 0,
        copy_due_wall_ms: None,
        ..survey.clone()
    });
}

fn exported(survey: &Survey) -> (&'static str, Value) {
    let value = json!({
        "surveyId": survey.id, "answeredWallMs": survey.answered_wall_ms, "score": survey.score,
        "speed": survey.speed, "resolution": survey.resolution, "attitude": survey.attitude,
        "comment": survey.comment,
    });
    (Survey::KIND, value)
}

impl Surveys {
    /// Returns the surveys about a request, each with its cell.
    async fn about_request(&self, request: &SingleRequest) -> Result<Vec<(u32, Survey)>, Refusal> {
        let scan = Scan::index_key(Survey::KIND, &request.customer.index_key());
        let mut surveys = self.context.store.scan_cells::<Survey>(scan).await?;
        surveys.retain(|(_, survey)| request.covers(&survey.id));
        Ok(surveys)
    }
}

/// Erases a cell's records of the customer who has this index key.
async fn erase_in(store: &Store, cell: u32, key: &str) -> Result<(), Refusal> {
    let mut writes = Transaction::default();
    // Reading first keeps the customer's ID out of the logs of the other cells.
    if store.get::<QuietPeriod>(cell, key).await?.is_some() {
        writes.delete::<QuietPeriod>(key);
    }

    let surveys = store.scan_values::<Survey>(cell, Scan::index_key(Survey::KIND, key)).await?;
    for batch in surveys.chunks(ERASED_PER_COMMIT) {
        for survey in batch {
            erase_survey(survey, &mut writes);
        }
        writes.use_reserve();
        store.commit(cell, std::mem::take(&mut writes)).await?;
    }
    if !writes.is_empty() {
        store.commit(cell, writes).await?;
    }
    Ok(())
}

#[dyn_async::dyn_async]
impl PersonalData for Surveys {
    async fn export(&self, subject: &DataSubject) -> Result<Vec<(&'static str, Value)>, Refusal> {
        let scan = Scan::index_key(Survey::KIND, &subject.identity.index_key());
        let surveys = self.context.store.scan_cells::<Survey>(scan).await?;
        Ok(surveys.iter().map(|(_, survey)| exported(survey)).collect())
    }

    async fn export_request(
        &self,
        request: &SingleRequest,
    ) -> Result<Vec<(&'static str, Value)>, Refusal> {
        Ok(self.about_request(request).await?.iter().map(|(_, survey)| exported(survey)).collect())
    }

    async fn erase_request(&self, request: &SingleRequest) -> Result<(), Refusal> {
        for (cell, survey) in self.about_request(request).await? {
            let mut writes = Transaction::default();
            erase_survey(&survey, &mut writes);
            writes.use_reserve();
            self.context.store.commit(cell, writes).await?;
        }
        Ok(())
    }

    async fn erase(&self, subject: &DataSubject) -> Result<(), Refusal> {
        let key = subject.identity.index_key();
        let mut erasures = Vec::new();
        for cell in self.context.store.cells() {
            erasures.push(erase_in(&self.context.store, cell, &key));
        }
        try_join_all(erasures).await.map(drop)
    }

    /// The ticket for a bad score repeats the survey's comment.
    async fn redact(&self, subject: &DataSubject, redaction: &Redaction) -> Result<(), Refusal> {
        let store = &self.context.store;
        let scan = Scan::index_key(Survey::KIND, &subject.identity.index_key());
        for (cell, survey) in store.scan_cells::<Survey>(scan).await? {
            let redact = |survey: &mut Survey| redaction.mask(&mut survey.comment);
            if subject.conversation_ids.contains(&survey.id)
                || redaction.ticket_ids.contains(&survey.id)
                || redaction.ticket_ids.contains(&survey.follow_up_ticket_id)
            {
                store.amend(cell, &survey.id(), redact).await?;
            }
        }
        Ok(())
    }
}
