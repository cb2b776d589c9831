//! Forces a group that has permanently lost its majority to continue with a single voter.
//!
//! Every entry in the node's log is kept, including entries that no quorum confirmed. An operator
//! decides whether this is acceptable, and a new cluster ID keeps the former members out.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use bytes::Bytes;
use openraft::entry::RaftPayload;
use prost::Message;
use proto_internal::raft::v1 as pb;
use storage::{GroupLog, LogRecord};
use tokio::sync::oneshot;

use crate::log::to_log_id;
use crate::transport::wire;
use crate::types::{Body, Command, Member, Membership};

/// Makes `node` the only voter of a stopped group by writing directly to its log, without a quorum,
/// and then appends `commands` for the state machine.
///
/// The entries are durable when this returns, and the whole log counts as committed once it is
/// closed. Calling it twice is harmless.
///
/// # Errors
/// Fails if the stored vote cannot be decoded or the log cannot be written.
pub async fn force_new_cluster(
    log: &GroupLog,
    node: u64,
    member: Member,
    commands: Vec<Bytes>,
) -> io::Result<()> {
    let voted = match log.vote() {
        Some(bytes) => pb::Vote::decode(bytes).map_err(io::Error::other)?.term,
        None => 0,
    };
    let last = log.last().or_else(|| log.purged());
    let term = voted.max(last.map_or(0, |last| last.term)) + 1;
    let vote = pb::Vote { term, node, committed: false };
    let saved = log.save_vote(Bytes::from(vote.encode_to_vec())).await;
    saved.map_err(io::Error::other)?;
    let membership = sole_voter(node, member)?;
    let commands = commands.into_iter().map(Command::Machine);
    let bodies = std::iter::once(Body::blank().with_membership(membership))
        .chain(commands.map(|command| Body::blank().with_normal(command)));
    let next = last.map_or(0, |last| last.index + 1);
    let records = (next..).zip(bodies).map(|(index, body)| LogRecord {
        term,
        leader_node: node,
        index,
        payload: body.encoded().clone(),
    });
    let (done, durable) = oneshot::channel();
    let appended = log.append(records.collect(), |result| drop(done.send(result)));
    appended.await.map_err(io::Error::other)?;
    let durable = durable.await.map_err(io::Error::other)?;
    durable.map_err(io::Error::other)?;
    if let Some(last) = log.last() {
        let committed = wire::log_id_to_proto(&to_log_id(last));
        log.save_committed(committed.encode_to_vec().into());
    }
    Ok(())
}

pub(crate) fn sole_voter(node: u64, member: Member) -> io::Result<Membership> {
    let voters = vec![BTreeSet::from([node])];
    let membership = Membership::new(voters, BTreeMap::from([(node, member)]));
    membership.map_err(|error| io::Error::other(error.to_string()))
}
