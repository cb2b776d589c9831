//! Reads, lists and searches tickets.
//!
//! A list scans one index range per cell and status, and merges them by position. Each scan is
//! bounded, so its cost does not depend on the number of tickets. The page token is a position.

use std::collections::BTreeSet;

use futures::future::{try_join, try_join_all};
use proto_api::v1::{Principal, Refusal};
use proto_internal::raft::v1::ForwardCall;
use requests::limits::PageLimits;
use requests::{normalize, validate};
use service_kit::{
    Address, Entity, Order, Run, Scan, SearchQuery, check_time_token, merge_runs, principal,
};

use crate::check;
use crate::entities::{Dimension, customer_key, part_id, parts_prefix};
use crate::model::{self, ACTIVE, Policy, allows, user_of};
use crate::stored::{EntryRecord, TicketRecord};
use crate::v1::{self, Ticket, TicketFilter, TicketStatus};
use crate::{Service, Shared, search_index, views};

pub(crate) const ENTRIES_PER_PAGE: u32 = 200;
const PAGE: PageLimits = PageLimits { default: 50, max: 100 };
/// The number of times that a range is read to fill one page of a selective filter.
const READS_PER_RANGE: usize = 4;
/// The limit on a view's query and the caller's together.
const JOINED_QUERY_BYTES_MAX: usize = 256;

service_kit::declare_handlers!(|service: &Shared, request, call| {
    v1::GetTicketRequest => get(service, request, call).await,
    v1::ListTicketsRequest => list(service, request, call).await,
});

/// Validates and normalizes a filter.
pub(crate) fn check_filter(filter: &mut TicketFilter) -> Result<(), Refusal> {
    check::conditions(&mut filter.conditions)?;
    if !filter.account.is_empty() || !filter.customer.is_empty() {
        filter.customer = normalize::customer(&filter.customer);
        validate::name("account", &filter.account)?;
        validate::customer_id(&filter.customer)?;
    }
    if !filter.problem_id.is_empty() {
        filter.problem_id = model::parse_id(&filter.problem_id)?.1;
    }
    Ok(())
}

/// The tickets that pass a filter and that a caller may see.
pub(crate) struct Selection<'a> {
    service: &'a Service,
    policy: &'a Policy,
    caller: &'a Principal,
    filter: TicketFilter,
    /// The caller's user name.
    user: String,
    /// The key of the filter's customer, or empty.
    customer: String,
    /// Selects only this ticket's sub-tasks, unless it is empty.
    parent_id: String,
}

/// The selected tickets at the start of one index range.
pub(crate) type Range = Run<TicketRecord>;

/// Merges ranges into one page, and returns it with the next page's token.
pub(crate) fn merge(ranges: Vec<Vec<Range>>, size: usize) -> (Vec<TicketRecord>, String) {
    let (mut found, token) = merge_runs(ranges.into_iter().flatten().collect(), size);
    // A ticket that changes between two scans can be in both.
    let mut seen = BTreeSet::new();
    found.retain(|record| seen.insert(record.id()));
    (found, token)
}

pub(crate) fn tickets(records: Vec<TicketRecord>) -> Vec<Ticket> {
    records.into_iter().filter_map(|record| record.ticket).collect()
}

impl<'a> Selection<'a> {
    pub(crate) fn new(
        service: &'a Service,
        policy: &'a Policy,
        caller: &'a Principal,
        filter: TicketFilter,
    ) -> Self {
        let identity = (!filter.customer.is_empty()).then(|| Address {
            account: filter.account.clone(),
            customer: filter.customer.clone(),
        });
        Self {
            service,
            policy,
            caller,
            filter,
            user: user_of(caller),
            customer: identity.as_ref().map(customer_key).unwrap_or_default(),
            parent_id: String::new(),
        }
    }

    pub(crate) fn contains(&self, record: &TicketRecord) -> bool {
        let filter = &self.filter;
        let ticket = record.ticket();
        let is = |wanted: &str, value: &str| wanted.is_empty() || wanted == value;
        ticket.meets(&filter.conditions)
            && filter.assignee.as_ref().is_none_or(|user| *user == ticket.assignee)
            && (!filter.mine || ticket.assignee == self.user)
            && is(&filter.account, &ticket.account)
            && is(&filter.customer, &ticket.customer)
            && is(&filter.problem_id, &ticket.problem_id)
            && is(&self.parent_id, &ticket.parent_id)
            && (!filter.problems || ticket.problem)
            && (!filter.breached || ticket.is_breached())
            && (!filter.escalated || ticket.is_escalated())
            && (!filter.awaiting_approval || ticket.awaits_approval())
            && (!filter.by_due_time || ticket.deadline_ms() != 0)
            && self.policy.shows(self.caller, record)
    }

    /// Returns the narrowest dimension that contains all selected tickets of a status.
    fn dimension(&self, status: TicketStatus) -> Dimension<'_> {
        fn only(list: Option<&Vec<String>>) -> Option<&str> {
            list.filter(|list| list.len() == 1)?.first().map(String::as_str)
        }
        let filter = &self.filter;
        let conditions = self.filter.conditions.as_ref();
        let if_active = conditions.filter(|_| ACTIVE.contains(&status));
        let candidates = [
            filter.by_due_time.then_some(Dimension::Due),
            (!self.parent_id.is_empty()).then_some(Dimension::Parent(&self.parent_id)),
            (!self.customer.is_empty()).then_some(Dimension::Customer(&self.customer)),
            (!filter.problem_id.is_empty()).then_some(Dimension::Problem(&filter.problem_id)),
            filter.awaiting_approval.then_some(Dimension::AwaitingApproval),
            filter.problems.then_some(Dimension::Problems),
            filter.mine.then_some(Dimension::Assignee(&self.user)),
            filter.assignee.as_deref().map(Dimension::Assignee),
            filter.escalated.then_some(Dimension::Escalated),
            filter.breached.then_some(Dimension::Breached),
            only(conditions.map(|conditions| &conditions.tags)).map(Dimension::Tag),
            only(if_active.map(|conditions| &conditions.departments)).map(Dimension::Department),
            only(if_active.map(|conditions| &conditions.types)).map(Dimension::Type),
        ];
        candidates.into_iter().flatten().next().unwrap_or(Dimension::All)
    }

    /// Reads up to `size` tickets of each status in one cell, from below the position `token`.
    pub(crate) async fn scan(
        &self,
        cell: u32,
        token: &str,
        size: usize,
    ) -> Result<Vec<Range>, Refusal> {
        let wanted =
            self.filter.conditions.as_ref().map_or(&[][..], |conditions| &conditions.statuses);
        let mut ranges = Vec::new();
        for status in [&ACTIVE[..], &[TicketStatus::Resolved, TicketStatus::Closed]].concat() {
            if allows(wanted, &status.into()) {
                ranges.push(self.scan_range(cell, status, token, size));
            }
        }
        try_join_all(ranges).await
    }

    async fn scan_range(
        &self,
        cell: u32,
        status: TicketStatus,
        token: &str,
        size: usize,
    ) -> Result<Range, Refusal> {
        let dimension = self.dimension(status);
        let prefix = dimension.status_prefix(status);
        let mut scan = Scan::prefix(TicketRecord::KIND, Order::IndexKey, &prefix);
        scan.reverse = true;
        scan.limit = size as u32;
        if !token.is_empty() {
            scan.end = prefix + token;
        }
        let store = &self.service.context.store;
        let position = |record: &TicketRecord| dimension.position(record.ticket());
        let select = |record: TicketRecord| self.contains(&record).then_some(record);
        store.scan_run(cell, scan, READS_PER_RANGE, position, select).await
    }

    pub(crate) fn is_search(&self) -> bool {
        !self.filter.query.trim().is_empty()
    }

    /// Returns up to `size` of the best matches in one cell, with their scores.
    pub(crate) async fn search(
        &self,
        cell: u32,
        size: usize,
    ) -> Result<Vec<(f32, TicketRecord)>, Refusal> {
        let context = &self.service.context;
        let hits = match model::parse_id(&self.filter.query) {
            Ok((_, id)) => vec![(f32::MAX, id)],
            Err(_) => {
                let query = SearchQuery {
                    index: search_index::INDEX.to_owned(),
                    text: self.filter.query.clone(),
                    filters: search_index::conditions(self.policy, self.caller, &self.filter),
                    limit: size,
                };
                let hits = context.links.search.get()?.query(cell, &query).await?;
                hits.into_iter().map(|hit| (hit.score, hit.id)).collect()
            }
        };
        let mut reads = Vec::new();
        for (_, id) in &hits {
            reads.push(context.store.get::<TicketRecord>(cell, id));
        }
        let mut found = Vec::new();
        for (hit, read) in hits.iter().zip(try_join_all(reads).await?) {
            let selected = read.filter(|stored| self.contains(&stored.value));
            found.extend(selected.map(|stored| (hit.0, stored.value)));
        }
        Ok(found)
    }
}

async fn list(
    service: &Service,
    request: &v1::ListTicketsRequest,
    call: &ForwardCall,
) -> Result<v1::ListTicketsResponse, Refusal> {
    let caller = principal(call)?;
    let token = request.page_token.as_str();
    check_time_token(token)?;
    let mut filter = request.filter.clone().unwrap_or_default();
    if !request.view_id.is_empty() {
        let saved = views::filter(service, caller, &request.view_id).await?;
        let query = format!("{} {}", saved.query, filter.query).trim().to_owned();
        validate::max_bytes("filter.query", &query, JOINED_QUERY_BYTES_MAX)?;
        filter = TicketFilter { query, ..saved };
    }
    if !filter.conversation_id.is_empty() {
        let found =
            service.context.api.conversation_as_caller(&filter.conversation_id, call).await?;
        (filter.account, filter.customer) = (found.account, found.customer);
    }
    check_filter(&mut filter)?;
    let size = PAGE.size(request.page_size);
    let policy = service.policy()?;
    let selection = Selection::new(service, &policy, caller, filter);
    let store = &service.context.store;
    let ((records, next_page_token), missing_cells) = if selection.is_search() {
        let answers = store.ask_cells(|cell| selection.search(cell, size)).await;
        let mut found = answers.found.concat();
        found.sort_by(|a, b| b.0.total_cmp(&a.0));
        let best = found.into_iter().take(size).map(|(_, record)| record);
        ((best.collect(), String::new()), answers.missing_cells)
    } else {
        let answers = store.ask_cells(|cell| selection.scan(cell, token, size)).await;
        (merge(answers.found, size), answers.missing_cells)
    };
    Ok(v1::ListTicketsResponse { tickets: tickets(records), next_page_token, missing_cells })
}

async fn get(
    service: &Service,
    request: &v1::GetTicketRequest,
    call: &ForwardCall,
) -> Result<v1::GetTicketResponse, Refusal> {
    let caller = principal(call)?;
    let policy = service.policy()?;
    let (cell, found) = service.visible(&request.ticket_id, caller).await?;
    let id = found.value.id();
    let end = match request.before_sequence {
        // Later entries would not match the ticket that was read.
        0 => found.value.last_sequence + 1,
        before => before,
    };
    let scan = Scan {
        end: part_id(&id, end),
        reverse: true,
        limit: ENTRIES_PER_PAGE,
        ..Scan::prefix(EntryRecord::KIND, Order::Id, &parts_prefix(&id))
    };
    let subtasks = Selection {
        parent_id: id,
        ..Selection::new(service, &policy, caller, TicketFilter::default())
    };
    let entries = service.context.store.scan::<EntryRecord>(cell, scan);
    let (page, subtasks) = try_join(entries, subtasks.scan(cell, "", PAGE.default)).await?;
    let entries = page.items.into_iter().rev().filter_map(|stored| stored.value.entry);
    Ok(v1::GetTicketResponse {
        ticket: found.value.ticket,
        entries: entries.collect(),
        has_earlier_entries: !page.next_cursor.is_empty(),
        subtasks: tickets(merge(vec![subtasks], PAGE.default).0),
    })
}
