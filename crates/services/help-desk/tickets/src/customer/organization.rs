//! Keeps a customer's tickets in step with the organization of their profile.
//!
//! Invariant: a mail without proof of its sender gets no organization, as it gets no level.

use kit::{Address, Stored, contended};
use proto_api::v1::Refusal;

use crate::conditions::normalize;
use crate::edit::events::TicketEvent;
use crate::edit::{Actor, Edit};
use crate::model::entities::tickets_of;
use crate::rules::schedule::LIST_ID;
use crate::stored::{MacrosRecord, RulesRecord, TicketRecord};
use crate::v1::{ConditionField, RuleConditions, TicketStatus};
use crate::{CustomerAccess, Tickets};

/// Returns true if one of some conditions compares the organization with this name.
fn names_organization(conditions: Option<&RuleConditions>, name: &str) -> bool {
    let mut named = conditions.into_iter().flat_map(RuleConditions::named);
    named.any(|(field, _, value)| {
        field == ConditionField::Organization && normalize(value) == normalize(name)
    })
}

impl Tickets {
    /// See [`customers::CustomerRequests::has_proven_request`].
    pub(crate) async fn has_written_with_proof(&self, identity: &Address) -> Result<bool, Refusal> {
        for cell in self.cells_of(identity)? {
            let mut pages = self.context.store.pages(cell, tickets_of(identity));
            while let Some(page) = pages.next_page::<TicketRecord>().await? {
                let mut access = page.iter().map(|found| found.value.customer_access());
                if access.any(|access| access == CustomerAccess::FromCustomer) {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// See [`customers::CustomerRequests::set_organization`].
    pub(crate) async fn move_to_organization(
        &self,
        identity: &Address,
        name: &str,
    ) -> Result<(), Refusal> {
        for cell in self.cells_of(identity)? {
            let mut pages = self.context.store.pages(cell, tickets_of(identity));
            while let Some(page) = pages.next_page::<TicketRecord>().await? {
                for found in page {
                    if self.follows_profile(&found.value, name) {
                        Box::pin(self.store_organization(cell, found, name)).await?;
                    }
                }
            }
        }
        Ok(())
    }

    /// Returns true if a ticket must take the organization that its customer has now.
    fn follows_profile(&self, record: &TicketRecord, name: &str) -> bool {
        let ticket = record.ticket();
        if ticket.organization == name || ticket.status() == TicketStatus::Merged {
            return false;
        }
        if ticket.organization.is_empty() {
            return record.shows_customer;
        }
        ticket.is_active() || !self.customers.has_organization(&ticket.organization)
    }

    async fn store_organization(
        &self,
        cell: u32,
        found: Stored<TicketRecord>,
        name: &str,
    ) -> Result<(), Refusal> {
        let policy = self.policy()?;
        let before = found.value.ticket().clone();
        let writes = if before.is_active() {
            let mut edit = Edit::new(&policy, found, Actor::system());
            name.clone_into(&mut edit.ticket.organization);
            edit.log_changes(&before);
            self.finish(edit)?.0
        } else {
            // A resolved ticket passes no rule, and keeps its place in lists.
            let mut edit = Edit::resume(&policy, found, Actor::system());
            name.clone_into(&mut edit.ticket.organization);
            let changed = ["organization".to_owned()];
            edit.emit(TicketEvent::Updated { changed: &changed, spam_conversation_ids: None });
            edit.finish_quietly()
        };
        self.context.store.commit(cell, writes).await?.map(drop).ok_or_else(contended)
    }

    /// See [`customers::CustomerRequests::uses_of_organization`].
    pub(crate) fn settings_with_organization(&self, name: &str) -> Result<Vec<String>, Refusal> {
        let mut uses = Vec::new();
        for rule in self.context.store.local_settings::<RulesRecord>(LIST_ID)?.rules {
            if names_organization(rule.conditions.as_ref(), name) {
                uses.push(format!("the rule {}", rule.name));
            }
        }
        for saved in self.context.store.local_settings::<MacrosRecord>(LIST_ID)?.macros {
            if names_organization(saved.conditions.as_ref(), name) {
                uses.push(format!("the macro {}", saved.name));
            }
        }
        for sla in self.policy()?.settings.sla_policies {
            let matching = sla.conditions.as_ref().and_then(|all| all.matching.as_ref());
            if names_organization(matching, name) {
                uses.push(format!("the SLA policy {}", sla.name));
            }
        }
        Ok(uses)
    }
}
