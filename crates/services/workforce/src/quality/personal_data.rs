//! Exports and erases the reviews of a customer's conversations, whose feedback can quote them.

use kit::{DataSubject, Entity as _, PersonalData, Redaction, Scan, SingleRequest};
use proto_api::v1::Refusal;
use serde_json::{Value, json};

use crate::quality::Reviews;
use crate::quality::model::locate;
use crate::quality::stored::StoredReview;
use crate::quality::v1::{QualityReview, ReviewEvaluation};

fn of_customer(subject: &DataSubject) -> Scan {
    Scan::index_key(StoredReview::KIND, &subject.identity.index_key())
}

/// Returns a review's texts. The scores and the reviewers' names are about staff, and are left out.
fn exported(review: QualityReview) -> (&'static str, Value) {
    let feedback = |evaluation: &ReviewEvaluation| {
        let comments = evaluation.comments.iter();
        let comments =
            comments.map(|comment| json!({ "sequence": comment.sequence, "text": comment.text }));
        json!({ "summary": evaluation.summary, "comments": Vec::from_iter(comments) })
    };
    let value = json!({
        "conversationId": review.conversation_id, "createdWallMs": review.created_wall_ms,
        "feedback": Vec::from_iter(review.evaluations.iter().map(feedback)), "appeal": review.appeal,
    });
    (StoredReview::KIND, value)
}

#[dyn_async::dyn_async]
impl PersonalData for Reviews {
    async fn export(&self, subject: &DataSubject) -> Result<Vec<(&'static str, Value)>, Refusal> {
        let found = self.context.store.scan_cells::<StoredReview>(of_customer(subject)).await?;
        Ok(found.into_iter().filter_map(|(_, stored)| stored.review).map(exported).collect())
    }

    async fn export_request(
        &self,
        request: &SingleRequest,
    ) -> Result<Vec<(&'static str, Value)>, Refusal> {
        let identity = request.customer.clone();
        let mut all = self.export(&DataSubject { identity, ..DataSubject::default() }).await?;
        all.retain(|(_, value)| request.is_named_in(value));
        Ok(all)
    }

    fn internal_kinds(&self) -> &'static [&'static str] {
        &[StoredReview::KIND]
    }

    async fn erase(&self, subject: &DataSubject) -> Result<(), Refusal> {
        let store = &self.context.store;
        let mut reviews = store.scan_cells::<StoredReview>(of_customer(subject)).await?;

        // A sampled review has no customer key until it has an evaluation.
        for conversation_id in &subject.conversation_ids {
            if let Ok((cell, id)) = locate(conversation_id) {
                let found = store.get::<StoredReview>(cell, &id).await?;
                reviews.extend(found.map(|found| (cell, found.value)));
            }
        }
        store.delete_all(reviews).await
    }

    async fn redact(&self, subject: &DataSubject, redaction: &Redaction) -> Result<(), Refusal> {
        let store = &self.context.store;
        let redact = |stored: &mut StoredReview| {
            let review = stored.review.as_mut();
            let Some(review) =
                review.filter(|review| subject.conversation_ids.contains(&review.conversation_id))
            else {
                return;
            };
            redaction.mask(&mut review.appeal);
            for evaluation in &mut review.evaluations {
                redaction.mask(&mut evaluation.summary);
                evaluation
                    .comments
                    .iter_mut()
                    .for_each(|comment| redaction.mask(&mut comment.text));
            }
        };
        for (cell, stored) in store.scan_cells::<StoredReview>(of_customer(subject)).await? {
            store.amend(cell, &stored.id(), redact).await?;
        }
        Ok(())
    }
}
