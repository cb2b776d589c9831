//! Skips a poison log entry that halts every replica of a cell: validates the request and has the
//! leader write a skip marker.
//!
//! An entry is never skipped if it does not exist or if any replica has applied it. The request is
//! idempotent. The `raft` crate implements how replicas handle the marker.

use std::time::Duration;

use cluster::cells::LocalCell;
use cluster::forward::serve::NodeStatusSource;
use ports::requests::errors;
use ports::{Group, HaltRemedy, ProposeError};
use proto_api::v1::{
    ErrorReason, GroupView, HaltView, Refusal, SkipEntryRequest, SkipEntryResponse,
};
use proto_internal::raft::v1::{NodeStatusResponse, SkipMarkerRequest, SkipMarkerResponse};
use raft::SkipMarker;
use tokio::time::{Instant, sleep};
use topology::state::CellRecord;
use types::ids::CellId;

use crate::status::StatusAggregator;

/// How long to search for the cell's Raft leader. Covers several elections in the slowest timing
/// profile.
const LEADER_SEARCH_TIMEOUT: Duration = Duration::from_secs(6);
/// How long to wait for the replicas to resume. Slower replicas are listed in the response.
const RESUME_TIMEOUT: Duration = Duration::from_secs(3);
/// Polling interval while waiting for a leader or for the replicas to resume.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Timeout for one request to one node.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// Appends a skip marker, which tells all replicas to skip an earlier entry, to a cell's log. The
/// local replica must be the leader.
pub async fn write_marker(
    cell: &LocalCell,
    marker: SkipMarkerRequest,
    wall_ms: u64,
) -> Result<SkipMarkerResponse, Refusal> {
    let index = marker.index;
    if let Some(marker_index) = cell.group.skip_marker_index(index) {
        return Ok(SkipMarkerResponse { marker_index });
    }
    // Validate again: since the statuses were collected, a replica that applied the entry and
    // responded to its client may have become the leader.
    match cell.group.halted().borrow().as_deref() {
        Some(halt) if halt.index == index && halt.remedy == HaltRemedy::Skip => {}
        None if *cell.group.applied().borrow() < index => return Err(errors::not_leader(None)),
        _ => {
            return Err(refused(format!(
                "cannot skip entry {index}: the leader's replica is not halted at that entry"
            )));
        }
    }
    let reported = SkipMarker { index, by: marker.by, reason: marker.reason, wall_ms };
    match cell.group.skip(reported).await {
        Ok(marker_index) => Ok(SkipMarkerResponse { marker_index }),
        Err(ProposeError::NotLeader { leader }) => Err(errors::not_leader(leader)),
        Err(ProposeError::Busy | ProposeError::DiskFull) => Err(errors::not_leader(None)),
        Err(ProposeError::Stopped { reason }) => Err(refused(reason)),
        Err(ProposeError::TooLarge { .. } | ProposeError::OutcomeUnknown) => {
            Err(errors::outcome_unknown())
        }
    }
}

fn refused(message: impl Into<String>) -> Refusal {
    errors::refusal(ErrorReason::WrongState, message)
}

/// One node's report on its own replica of the cell.
struct ReplicaReport<'a> {
    node: &'a str,
    view: &'a GroupView,
    halted: Option<&'a HaltView>,
}

/// Extracts the reports of the nodes that have a replica of the cell.
fn replica_reports<'a>(cell: &str, all: &'a [NodeStatusResponse]) -> Vec<ReplicaReport<'a>> {
    let to_report = |reported: &'a NodeStatusResponse| {
        let node = reported.node.as_ref()?.node.as_str();
        let view = reported.groups.iter().find(|view| view.group == cell)?;
        let own = view.members.iter().find(|member| member.node == node)?;
        Some(ReplicaReport { node, view, halted: own.halted.as_ref() })
    };
    all.iter().filter_map(to_report).collect()
}

/// The outcome of validating a request to skip an entry.
#[derive(Debug, PartialEq, Eq)]
enum SkipDecision {
    /// The entry may be skipped, and the log entry that tells replicas to skip it (the skip marker)
    /// must be written.
    Write,
    /// The log entry that tells replicas to skip (the skip marker) was already written, at this log
    /// index.
    Written(u64),
}

/// Checks whether an entry may be skipped, and returns an explanation if it may not.
fn validate_skip(
    index: u64,
    voters: usize,
    reported: &[ReplicaReport<'_>],
) -> Result<SkipDecision, String> {
    let markers = reported.iter().flat_map(|one| &one.view.skipped_entries);
    if let Some(marker) = markers.into_iter().find(|marker| marker.index == index) {
        return Ok(SkipDecision::Written(marker.marker_index));
    }
    let committed = reported.iter().map(|one| one.view.committed).max();
    let Some(committed) = committed else {
        return Err("no node with a replica of the cell responded".to_owned());
    };
    if index > committed {
        return Err(format!(
            "entry {index} does not exist: the log is committed up to {committed}"
        ));
    }
    let mut stopped = 0;
    for one in reported {
        match one.halted {
            None if one.view.applied >= index => return Err(already_applied_message(index, one)),
            None => {}
            Some(halt) if halt.index == index && halt.skippable => stopped += 1,
            Some(halt) if halt.index == index => {
                return Err(format!(
                    "the replica on {} halted for a reason that skipping an entry cannot fix: {}",
                    one.node, halt.reason
                ));
            }
            // A replica that must be replaced is no evidence about this entry.
            Some(halt) if !halt.skippable => {}
            Some(halt) => {
                return Err(format!(
                    "the replica on {} halted at entry {}, not at {index}",
                    one.node, halt.index
                ));
            }
        }
    }
    if stopped * 2 > voters {
        return Ok(SkipDecision::Write);
    }
    Err(format!(
        "only {stopped} of {voters} replicas are known to be halted at entry {index}; skipping \
         it requires a majority"
    ))
}

fn already_applied_message(index: u64, one: &ReplicaReport<'_>) -> String {
    let covered =
        if one.view.snapshot >= index { " and its snapshot includes that entry" } else { "" };
    format!(
        "the replica on {} has applied entry {index}{covered}, so the entry cannot be skipped; \
         replace the halted replicas instead",
        one.node
    )
}

/// Validates a skip request, writes the skip marker and waits for the replicas to resume.
pub async fn skip(
    aggregator: &StatusAggregator,
    request: SkipEntryRequest,
) -> Result<SkipEntryResponse, Refusal> {
    let (id, cell) = find_cell(aggregator, &request.cell)?;
    let all = aggregator.node_statuses().await;
    let reported = replica_reports(&request.cell, &all);
    let decision =
        validate_skip(request.index, cell.voters().count(), &reported).map_err(refused)?;
    let marker_index = match decision {
        SkipDecision::Written(marker_index) => marker_index,
        SkipDecision::Write => {
            let marker = SkipMarkerRequest {
                index: request.index,
                by: request.requested_by,
                reason: request.reason,
            };
            write_at_leader(aggregator, id, &request.cell, marker).await?
        }
    };
    let (resumed, pending_nodes) =
        wait_for_resume(aggregator, &request.cell, &cell, marker_index).await;
    Ok(SkipEntryResponse { marker_index, resumed_nodes: resumed, pending_nodes })
}

fn find_cell(aggregator: &StatusAggregator, name: &str) -> Result<(CellId, CellRecord), Refusal> {
    let control = aggregator.node_status.control.latest();
    let mut cells = control.cells.iter();
    let found = cells.find(|(_, cell)| cell.name == name);
    found
        .map(|(id, cell)| (*id, cell.clone()))
        .ok_or_else(|| errors::field_invalid("cell", format!("{name} does not exist")))
}

/// Finds the cell's Raft leader, which exists even when all replicas are halted, and has it write
/// the skip marker.
async fn write_at_leader(
    aggregator: &StatusAggregator,
    id: CellId,
    name: &str,
    marker: SkipMarkerRequest,
) -> Result<u64, Refusal> {
    let until = Instant::now() + LEADER_SEARCH_TIMEOUT;
    loop {
        let answer = match leader(aggregator, name).await {
            Some(node) => write_at(aggregator, node, id, marker.clone()).await,
            None => Err(errors::not_leader(None)),
        };
        match answer {
            Err(refusal)
                if refusal.reason() == ErrorReason::NotLeader
                    && Instant::now() + POLL_INTERVAL < until => {}
            answer => return answer,
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Returns the leader reported by the replica with the highest term.
async fn leader(aggregator: &StatusAggregator, name: &str) -> Option<u64> {
    let all = aggregator.node_statuses().await;
    let reported = replica_reports(name, &all);
    let named = reported.iter().filter(|one| !one.view.leader.is_empty());
    let newest = named.max_by_key(|one| one.view.term)?;
    let control = aggregator.node_status.control.latest();
    let mut nodes = control.member_nodes();
    let found = nodes.find(|(_, node)| node.name.as_str() == newest.view.leader);
    found.map(|(id, _)| id.0)
}

async fn write_at(
    aggregator: &StatusAggregator,
    node: u64,
    cell: CellId,
    marker: SkipMarkerRequest,
) -> Result<u64, Refusal> {
    if node == aggregator.node_status.node {
        let written = aggregator.node_status.skip(cell.0, marker).await?;
        return Ok(written.marker_index);
    }
    let forwarder = &aggregator.node_status.forwarder;
    let written = forwarder.append_skip_marker(node, cell.0, marker, REQUEST_TIMEOUT).await?;
    Ok(written.marker_index)
}

/// Waits for the replicas to apply the skip marker. Returns the names of the nodes that have
/// resumed and of those that have not.
async fn wait_for_resume(
    aggregator: &StatusAggregator,
    name: &str,
    cell: &CellRecord,
    logged: u64,
) -> (Vec<String>, Vec<String>) {
    let until = Instant::now() + RESUME_TIMEOUT;
    loop {
        let all = aggregator.node_statuses().await;
        let on = replica_reports(name, &all);
        let on = on.iter().filter(|one| one.halted.is_none() && one.view.applied >= logged);
        let resumed: Vec<String> = on.map(|one| one.node.to_owned()).collect();
        if resumed.len() == cell.voters().count() || Instant::now() >= until {
            let control = aggregator.node_status.control.latest();
            let names = cell.voters().map(|member| {
                let node = control.nodes.get(&member);
                node.map_or_else(|| format!("node {}", member.0), |node| node.name.to_string())
            });
            let behind = names.filter(|name| !resumed.contains(name)).collect();
            return (resumed, behind);
        }
        sleep(POLL_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use proto_api::v1::{MemberView, SkippedEntry};

    use super::*;

    /// Builds the status of a replica from its applied index and, if it is halted, the halt index
    /// and whether the entry is skippable.
    fn replica(applied: u64, halted: Option<(u64, bool)>) -> GroupView {
        GroupView {
            committed: 100,
            applied,
            members: vec![MemberView {
                halted: halted.map(|(index, skippable)| HaltView {
                    index,
                    skippable,
                    reason: "it broke".to_owned(),
                }),
                ..MemberView::default()
            }],
            ..GroupView::default()
        }
    }

    fn decision(index: u64, views: &[GroupView]) -> Result<SkipDecision, String> {
        let to_report =
            |view| ReplicaReport { node: "sha-n1", view, halted: view.members[0].halted.as_ref() };
        let reported: Vec<_> = views.iter().map(to_report).collect();
        validate_skip(index, 3, &reported)
    }

    #[test]
    fn entry_is_skippable_when_a_majority_halted_and_none_applied_it() {
        let at_40 = || replica(39, Some((40, true)));
        assert_eq!(decision(40, &[at_40(), at_40(), at_40()]), Ok(SkipDecision::Write));
        assert_eq!(
            decision(40, &[at_40(), at_40()]),
            Ok(SkipDecision::Write),
            "one replica is unreachable"
        );
        assert_eq!(
            decision(40, &[at_40(), at_40(), replica(20, None)]),
            Ok(SkipDecision::Write),
            "one replica is lagging"
        );
        let differs = replica(30, Some((31, false)));
        assert_eq!(decision(40, &[at_40(), at_40(), differs]), Ok(SkipDecision::Write));
    }

    #[test]
    fn repeated_skip_returns_the_original_marker_only_for_that_entry() {
        let mut resumed = replica(100, None);
        resumed.skipped_entries.push(SkippedEntry {
            index: 40,
            marker_index: 57,
            ..SkippedEntry::default()
        });
        let views = [resumed, replica(100, None)];
        assert_eq!(decision(40, &views), Ok(SkipDecision::Written(57)));
        assert!(decision(41, &views).is_err());
    }

    #[test]
    fn mistaken_skip_requests_are_refused() {
        let at_40 = || replica(39, Some((40, true)));
        let assert_refused = |judged: Result<SkipDecision, String>, text: &str| {
            let reported = judged.expect_err("the request is refused");
            assert!(reported.contains(text), "{reported}");
        };
        let healthy = || replica(100, None);
        assert_refused(decision(40, &[healthy(), healthy(), healthy()]), "has applied entry 40");
        assert_refused(decision(101, &[at_40(), at_40()]), "committed up to 100");
        assert_refused(decision(41, &[at_40(), at_40()]), "halted at entry 40, not at 41");
        assert_refused(
            decision(40, &[at_40(), at_40(), healthy()]),
            "replace the halted replicas instead",
        );
        assert_refused(decision(40, &[at_40()]), "1 of 3 replicas");
        assert_refused(decision(40, &[]), "no node");
        let newer = replica(39, Some((40, false)));
        assert_refused(decision(40, &[newer]), "cannot fix");
        let mut snapped = healthy();
        snapped.snapshot = 60;
        assert_refused(decision(40, &[at_40(), at_40(), snapped]), "its snapshot includes");
    }
}
