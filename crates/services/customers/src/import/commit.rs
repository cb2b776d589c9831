//! Stores the rows of an import, in few log entries.
//!
//! A profile whose pointers are all in its own cell needs no claims, because it commits together with
//! them. Any other row, and every row after a conflict, is linked by itself.

use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use interchange::commit_together;
use kit::Transaction;
use proto_api::v1::{ErrorReason, Refusal};

use super::{CONCURRENT_ROWS, Person};
use crate::Customers;
use crate::directory::within_lease;
use crate::model::cell_of;
use crate::proof::Plan;

impl Customers {
    /// Stores each person by their plan. Repeating this is harmless.
    pub(super) async fn store_people(
        &self,
        people: &[Person],
        plans: &[Plan],
    ) -> Result<(), Refusal> {
        let mut alone = Vec::new();
        let mut together = Vec::new();
        for (person, plan) in people.iter().zip(plans) {
            if plan.before.as_ref().is_some_and(|before| before.value == plan.after) {
                continue;
            }
            if self.is_in_one_cell(person, plan)? {
                together.push((person, plan));
            } else {
                alone.push(person);
            }
        }

        match within_lease(self.commit_plans(&together)).await {
            Err(refused)
                if matches!(
                    refused.reason(),
                    ErrorReason::Conflict | ErrorReason::AlreadyExists
                ) =>
            {
                alone.extend(together.iter().map(|(person, _)| *person));
            }
            committed => committed?,
        }

        let mut links = Vec::new();
        for person in alone {
            links.push(self.link_proven(&person.identities, &person.details));
        }
        let linked: Vec<_> = stream::iter(links).buffered(CONCURRENT_ROWS).collect().await;
        linked.into_iter().try_for_each(|result| result.map(drop))
    }

    /// Returns true if the row has all identities of its profile, and their pointers are in its cell.
    fn is_in_one_cell(&self, person: &Person, plan: &Plan) -> Result<bool, Refusal> {
        let cell = cell_of(&plan.after.id)?;
        let mut pointers = plan.lookups.iter().filter_map(|found| found.pointer.as_ref());
        Ok(plan.absorbed.is_empty()
            && plan.after.members.len() == person.identities.len()
            && pointers.all(|(pointer_cell, _)| *pointer_cell == cell)
            && person.identities.iter().all(|identity| self.home_cell(identity).ok() == Some(cell)))
    }

    async fn commit_plans(&self, plans: &[(&Person, &Plan)]) -> Result<(), Refusal> {
        let mut preparations = Vec::new();
        for (_, plan) in plans {
            preparations.push(self.writes_of(plan));
        }
        let all: Vec<_> =
            stream::iter(preparations).buffered(CONCURRENT_ROWS).try_collect().await?;
        commit_together(&self.context.store, all).await
    }

    async fn writes_of(&self, plan: &Plan) -> Result<(u32, Transaction), Refusal> {
        let before = plan.before.as_ref();
        let mut writes = self.save(before, plan.after.clone(), &[]).await?;
        writes.append(Box::pin(self.claim_external_id(before, &plan.after)).await?);
        Ok((cell_of(&plan.after.id)?, writes))
    }
}
