//! Exports and erases a customer's surveys. Tasks name only a survey, and end when it is gone.

use proto_api::v1::Refusal;
use serde_json::{Value, json};
use service_kit::{DataSubject, Entity as _, PersonalData, Scan, Transaction};

use crate::Surveys;
use crate::model::customer_key;
use crate::stored::{QuietPeriod, Survey};

impl Surveys {
    async fn of_customer(&self, cell: u32, key: &str) -> Result<Vec<Survey>, Refusal> {
        let mut scan = Scan::index_key(Survey::KIND, key);
        let mut all = Vec::new();
        loop {
            let page = self.context.store.scan(cell, scan.clone()).await?;
            all.extend(page.items.into_iter().map(|stored| stored.value));
            if page.next_cursor.is_empty() {
                return Ok(all);
            }
            scan.cursor = page.next_cursor;
        }
    }
}

#[async_trait::async_trait]
impl PersonalData for Surveys {
    async fn export(&self, subject: &DataSubject) -> Result<Vec<(&'static str, Value)>, Refusal> {
        let key = customer_key(&subject.identity);
        let mut exported = Vec::new();
        for cell in self.cells() {
            for survey in self.of_customer(cell, &key).await? {
                let value = json!({
                    "surveyId": survey.id, "answeredWallMs": survey.answered_wall_ms, "score": survey.score,
                    "speed": survey.speed, "resolution": survey.resolution, "attitude": survey.attitude,
                    "comment": survey.comment,
                });
                exported.push((Survey::KIND, value));
            }
        }
        Ok(exported)
    }

    async fn erase(&self, subject: &DataSubject) -> Result<(), Refusal> {
        let key = customer_key(&subject.identity);
        let store = &self.context.store;
        for cell in self.cells() {
            for batch in self.of_customer(cell, &key).await?.chunks(500) {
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
