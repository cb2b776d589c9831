//! What the search index stores about a ticket, and the conditions that select tickets in it.
//!
//! A ticket and its comments are one document. Its terms let the index apply a filter and the
//! caller's rights before it ranks, so tickets that are not wanted never displace those that are.
//!
//! Invariant: [`conditions`] selects the same tickets as a list does. A search still checks each hit
//! against its record, because the index lags.

use std::collections::BTreeSet;
use std::fmt::Display;

use proto_api::v1::{Principal, Role};
use records::Record;
use service_kit::{
    Address, Entity as _, Order, Scan, SearchDocument, SearchSource, Snapshot, Stored, truncate,
};

use crate::Service;
use crate::entities::{customer_key, parts_prefix};
use crate::model::{Policy, user_of};
use crate::stored::{EntryRecord, TicketRecord};
use crate::v1::{EntryKind, Ticket, TicketFilter, TicketSource};

pub(crate) const INDEX: &str = "tickets";
/// The text of a ticket beyond this size is not searched.
const TEXT_BYTES_MAX: usize = 256 * 1024;

fn term(name: &str, value: impl Display) -> String {
    format!("{name}:{value}")
}

fn any_of(name: &str, values: impl IntoIterator<Item: Display>) -> Vec<String> {
    values.into_iter().map(|value| term(name, value)).collect()
}

fn not(name: &str, value: impl Display) -> String {
    format!("!{}", term(name, value))
}

fn terms(record: &TicketRecord) -> Vec<String> {
    let ticket = record.ticket();
    let flags = [
        (ticket.problem, "problem"),
        (ticket.is_breached(), "breached"),
        (ticket.is_escalated(), "escalated"),
        (ticket.awaits_approval(), "awaiting_approval"),
        (ticket.deadline_ms() != 0, "due"),
    ];
    let mut terms = vec![
        term("status", ticket.status),
        term("priority", ticket.priority),
        term("type", &ticket.r#type),
        term("department", &ticket.department),
        term("level", &ticket.customer_level),
        term("account", &ticket.account),
        term("source", ticket.source),
        term("assignee", &ticket.assignee),
        term("customer", customer_key(&ticket.identity())),
        term("problem", &ticket.problem_id),
        term("queue", &ticket.queue),
        term("site", &ticket.site),
    ];
    terms.extend(any_of("tag", &ticket.tags));
    terms.extend(any_of("involved", record.audience().involved));
    terms.extend(flags.iter().filter(|(is_set, _)| *is_set).map(|(_, flag)| term("is", flag)));
    terms
}

/// Returns the search filters for the tickets that pass `filter` and that the caller may see.
pub(crate) fn conditions(
    policy: &Policy,
    caller: &Principal,
    filter: &TicketFilter,
) -> Vec<Vec<String>> {
    let conditions = filter.conditions.clone().unwrap_or_default();
    let mut lists = vec![
        any_of("status", conditions.statuses),
        any_of("priority", conditions.priorities),
        any_of("type", conditions.types),
        any_of("department", conditions.departments),
        any_of("level", conditions.customer_levels),
        any_of("account", conditions.accounts),
        any_of("source", conditions.sources),
        any_of("tag", conditions.tags),
        any_of("assignee", &filter.assignee),
    ];
    lists.retain(|list| !list.is_empty());
    let customer = customer_key(&Address {
        account: filter.account.clone(),
        customer: filter.customer.clone(),
    });
    let single = [
        (filter.mine, term("assignee", user_of(caller))),
        (!filter.customer.is_empty(), term("customer", customer)),
        (!filter.problem_id.is_empty(), term("problem", &filter.problem_id)),
        (filter.problems, term("is", "problem")),
        (filter.breached, term("is", "breached")),
        (filter.escalated, term("is", "escalated")),
        (filter.awaiting_approval, term("is", "awaiting_approval")),
        (filter.by_due_time, term("is", "due")),
    ];
    lists.extend(
        single.into_iter().filter(|(applies, _)| *applies).map(|(_, condition)| vec![condition]),
    );
    lists.extend(rights(policy, caller));
    lists
}

/// Expresses [`Policy::admits`] as search filters.
fn rights(policy: &Policy, caller: &Principal) -> Vec<Vec<String>> {
    let involved = term("involved", &caller.name);
    let departments = &policy.settings.departments;
    let outside = |sites: &[String]| {
        let configs = policy.routing.iter();
        let accounts = configs.flat_map(|config| config.channel_accounts.keys());
        let excluded = accounts.filter(|account| !policy.is_resident(account.as_str(), sites));
        Vec::from_iter(excluded.map(|account| vec![not("account", account)]))
    };
    let mut lists = Vec::new();
    match caller.role() {
        Role::Admin | Role::Integration => {}
        Role::Supervisor => {
            let own = departments.iter().filter(|department| department.has(&caller.name));
            let mut own = any_of("department", own.map(|department| &department.key));
            own.push(involved);
            for (name, limit) in [("queue", &caller.queues), ("site", &caller.sites)] {
                if !limit.is_empty() {
                    lists.push([any_of(name, limit), vec![term(name, "")], own.clone()].concat());
                }
            }
            if !caller.sites.is_empty() {
                lists.extend(outside(&caller.sites));
            }
        }
        Role::Agent => {
            let hidden = (departments.iter())
                .filter(|department| department.private && !department.has(&caller.name));
            let hidden = hidden.map(|department| not("department", &department.key));
            let hidden = hidden.chain([not("source", TicketSource::Survey as i32)]);
            lists.extend(hidden.map(|exclusion| vec![involved.clone(), exclusion]));
            lists.extend(outside(&policy.sites_of(&caller.agent)));
        }
        Role::Customer | Role::Unspecified => lists.push(Vec::new()),
    }
    lists
}

/// Returns the start of a ticket's searchable text, apart from its subject.
fn text(records: &Snapshot, ticket: &Ticket) -> Option<String> {
    let names = [&ticket.ticket_id, &ticket.customer_name, &ticket.customer];
    let words =
        (names.into_iter().chain(&ticket.tags)).chain(BTreeSet::from_iter(ticket.fields.values()));
    let mut text = Vec::from_iter(words.map(String::as_str)).join("\n");
    let prefix = parts_prefix(&ticket.ticket_id);
    let mut scan = Scan::prefix(EntryRecord::KIND, Order::Id, &prefix);
    while text.len() < TEXT_BYTES_MAX {
        let page = records.scan::<EntryRecord>(scan.clone()).ok()?;
        let entries = page.items.into_iter().filter_map(|stored| stored.value.entry);
        for comment in entries.filter(|entry| entry.kind() == EntryKind::Comment) {
            text.extend(["\n", comment.text.as_str()]);
        }
        if page.next_cursor.is_empty() {
            break;
        }
        scan.cursor = page.next_cursor;
    }
    Some(truncate(&text, TEXT_BYTES_MAX).to_owned())
}

/// The index includes internal comments. Only staff can search it: customers have no such RPC.
impl SearchSource for Service {
    fn index(&self) -> &'static str {
        INDEX
    }

    /// Every new comment also changes its ticket's record.
    fn kind(&self) -> &'static str {
        TicketRecord::KIND
    }

    fn document(&self, records: &Snapshot, record: &Record) -> Option<SearchDocument> {
        let record = Stored::<TicketRecord>::decode(record).ok()?.value;
        Some(SearchDocument {
            text: text(records, record.ticket())?,
            filters: terms(&record),
            title: record.ticket?.subject,
        })
    }
}
