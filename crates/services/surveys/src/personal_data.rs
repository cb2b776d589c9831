//! Exports and erases a customer's surveys. Tasks name only a survey, and end when it is gone.

use proto_api::v1::Refusal;
use serde_json::{Value, json};
use service_kit::{DataSubject, Entity as _, PersonalData, Scan, Transaction};

use crate::Surveys;
use crate::model::customer_key;
use crate::stored::{QuietPeriod, Survey};

impl Surveys {
    async fn of_customer(&self, cell: u32, key: &str) -> Result<Vec<Survey>, Refusal> {
        let (mut scan, mut all) = (Scan::index_key(Survey::KIND, key), Vec::new());
        loop {
            let page = self.context.store.scan(cell, scan.clone()).await?;
            all.extend(page.items.into_iter().map(|it| it.value));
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
        let (key, mut exported) = (customer_key(&subject.identity), Vec::new());
        for cell in self.cells() {
            for it in self.of_customer(cell, &key).await? {
                let value = json!({
                    "surveyId": it.id, "answeredWallMs": it.answered_wall_ms, "score": it.score,
                    "speed": it.speed, "resolution": it.resolution, "attitude": it.attitude,
                    "comment": it.comment,
                });
                exported.push((Survey::KIND, value));
            }
        }
        Ok(exported)
    }

    async fn erase(&self, subject: &DataSubject) -> Result<(), Refusal> {
        let (key, store) = (customer_key(&subject.identity), &self.context.store);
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
