//! Exports and erases a customer's surveys. Tasks name only a survey, and end when it is gone.

use proto_api::v1::Refusal;
use serde_json::{Value, json};
use service_kit::{DataSubject, Entity as _, PersonalData, Scan, Transaction};

use crate::Surveys;
use crate::stored::{QuietPeriod, Survey};

#[async_trait::async_trait]
impl PersonalData for Surveys {
    async fn export(&self, subject: &DataSubject) -> Result<Vec<(&'static str, Value)>, Refusal> {
        let scan = Scan::index_key(Survey::KIND, &subject.identity.index_key());
        let mut exported = Vec::new();
        for (_, survey) in self.context.store.scan_cells::<Survey>(scan).await? {
            let value = json!({
                "surveyId": survey.id, "answeredWallMs": survey.answered_wall_ms, "score": survey.score,
                "speed": survey.speed, "resolution": survey.resolution, "attitude": survey.attitude,
                "comment": survey.comment,
            });
            exported.push((Survey::KIND, value));
        }
        Ok(exported)
    }

    async fn erase(&self, subject: &DataSubject) -> Result<(), Refusal> {
        let key = subject.identity.index_key();
        let store = &self.context.store;
        for cell in store.cells() {
            let scan = Scan::index_key(Survey::KIND, &key);
            for batch in store.scan_values::<Survey>(cell, scan).await?.chunks(500) {
                let mut writes = Transaction::default();
                for survey in batch {
                    writes.delete::<Survey>(&survey.id);
                }
                store.commit(cell, writes).await?;
            }
            // Reading first keeps the customer's ID out of the logs of the other cells.
            if store.get::<QuietPeriod>(cell, &key).await?.is_some() {
                let mut writes = Transaction::default();
                writes.delete::<QuietPeriod>(&key);
                store.commit(cell, writes).await?;
            }
        }
        Ok(())
    }
}
