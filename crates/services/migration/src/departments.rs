//! Keeps the tickets of departments private, in an export of data format 6.
//!
//! That format had departments besides queues, and its export does not say which were private. Each
//! therefore becomes a private queue of the admins, until they add members or open it.

use std::collections::BTreeSet;

use interchange::Item;
use kit::not_allowed;
use proto_api::v1::{Refusal, Role};

use crate::Service;
use crate::accounts::NewQueue;

impl Service {
    /// Moves each thread that has a department to that department's queue, and adds missing queues.
    pub(crate) async fn place_departments(
        &self,
        items: &mut [Item],
        is_dry: bool,
    ) -> Result<(), Refusal> {
        let mut missing = BTreeSet::new();
        for item in items {
            let Item::Thread(thread) = item else { continue };
            if thread.department.is_empty() {
                continue;
            }
            let queue = format!("department-{}", thread.department);
            if !self.has_queue(&queue) {
                missing.insert(queue.clone());
            }
            let former = std::mem::replace(&mut thread.queue, queue);
            thread.fields.entry("former_queue".to_owned()).or_insert(former);
        }
        if missing.is_empty() {
            return Ok(());
        }

        // A private queue needs a member, and admins see every ticket anyway.
        let mut admins = Vec::new();
        for user in self.people.everyone()? {
            if user.role == Role::Admin {
                admins.push(if user.agent.is_empty() { user.name } else { user.agent });
            }
        }
        if admins.is_empty() {
            return Err(not_allowed(
                "the departments become private queues of the admins, and this cluster has none; \
                 add one with `antiphon user add NAME --role admin`, and import again",
            ));
        }

        let new_queue = |id| NewQueue { id, private_to: Some(admins.clone()) };
        let queues = Vec::from_iter(missing.into_iter().map(new_queue));
        self.add_to_routing(&[], &queues, is_dry).await.map(drop)
    }
}
