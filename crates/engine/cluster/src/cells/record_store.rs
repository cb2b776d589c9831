//! Gives services access to the record store of every Raft group.
//!
//! Transactions travel to the group's leader like any other call, and so do the queries that
//! `reads` does not allow on the local replica. The handlers are in `cell::handlers` and
//! `control_plane`, and the store itself is in `records`.

use std::sync::Arc;

use cell::actors::ReplicaView;
use parking_lot::Mutex;
use ports::requests::errors::{internal, outcome_unknown, records_unreadable};
use ports::{Group, LeaderClient as _, RecordReplica, RecordStore, Scope};
use proto_api::rpc::decode_response;
use proto_api::v1::Refusal;
use proto_internal::raft::v1::ForwardCall;
use proto_internal::store::v1::CommitTxnRequest;
use records::{Query, QueryResult, Records, Txn, TxnResult};
use tokio::sync::watch;
use topology::reply::ControlReply;
use types::ids::CellId;

use crate::cells::CellHost;
use crate::cells::reads::ScopedClient;
use crate::control_state::{CONTROL_GROUP, ControlStateWatch};

/// The record stores of the cluster, as one node reaches them.
pub struct ClusterRecords {
    leaders: Arc<ScopedClient>,
    control: Arc<ControlReplica>,
    cells: CellHost,
}

impl ClusterRecords {
    /// Creates the stores from the node's forwarder and its replicas.
    pub fn new(
        leaders: Arc<ScopedClient>,
        group: Arc<dyn Group<ControlReply>>,
        state: ControlStateWatch,
        cells: CellHost,
    ) -> Self {
        let control = ControlReplica::new(group, state);
        Self { leaders, control, cells }
    }

    /// Returns `None` if the current scope may not read the local replica, or if a follower's disk fails.
    async fn query_replica(
        &self,
        group: u32,
        query: Query,
    ) -> Result<Option<QueryResult>, Refusal> {
        let Some(replica) = self.leaders.readable(group).await? else {
            return Ok(None);
        };
        let records = replica.read();
        if matches!(query, Query::Revision | Query::Changes { .. }) {
            return Ok(Some(records.query(&query)));
        }

        let env = &self.cells.shared.deps.env;
        let reading =
            ports::look_up_records(&env.disk_reads, records, move |records| records.query(&query));
        let result = platform::unless_stalled(&*env.disk, reading).await;
        match result.map_err(records_unreadable).and_then(|read| read.map_err(records_unreadable)) {
            Err(_) if !replica.is_leader() => Ok(None),
            result => result.map(Some),
        }
    }

    async fn query_leader(
        &self,
        group: u32,
        query: Query,
        newer_than: Option<u64>,
    ) -> Result<QueryResult, Refusal> {
        let request = codec::records::query_to_wire(query, newer_than);
        let call = ForwardCall { group, ..ForwardCall::new(&request) };
        let response = decode_response(self.leaders.ask_leader(call).await)?;
        codec::records::query_result(response).map_err(|error| internal(error.to_string()))
    }
}

#[dyn_async::dyn_async]
impl RecordStore for ClusterRecords {
    fn groups(&self) -> Vec<u32> {
        let state = self.control.state.latest();
        let running = state.cells.iter().filter(|(_, cell)| cell.running);
        let cells = running.map(|(id, _)| id.0);
        std::iter::once(CONTROL_GROUP).chain(cells).collect()
    }

    async fn query(
        &self,
        group: u32,
        query: Query,
        newer_than: Option<u64>,
    ) -> Result<QueryResult, Refusal> {
        let local = match newer_than {
            Some(_) => None,
            None => self.query_replica(group, query.clone()).await?,
        };
        let result = match local {
            Some(result) => result,
            None => self.query_leader(group, query, newer_than).await?,
        };

        let newest = result.records.iter().map(|record| record.revision).max();
        if let Some((scope, revision)) = Scope::current().zip(newest) {
            scope.note_record(group, revision);
        }
        Ok(result)
    }

    async fn commit(&self, group: u32, txn: Txn, may_wait: bool) -> Result<TxnResult, Refusal> {
        if let Err(invalid) = txn.validate() {
            return Ok(Err(invalid));
        }
        let txn = Some(codec::records::txn_to_wire(&txn));
        let call = ForwardCall { group, ..ForwardCall::new(&CommitTxnRequest { txn, may_wait }) };
        let response = decode_response(self.leaders.call(call).await)?;
        codec::records::txn_result(response).map_err(|_| outcome_unknown())
    }

    async fn confirm_reads(&self) -> Result<(), Refusal> {
        self.leaders.confirm_reads().await
    }

    fn replica(&self, group: u32) -> Option<Arc<dyn RecordReplica>> {
        if group == CONTROL_GROUP {
            return Some(self.control.clone());
        }
        let cell = self.cells.serving_replica(CellId(group))?;
        // A damaged replica may have no state at all, and would report every record as absent.
        if cell.group.needs_repair() {
            return None;
        }
        Some(Arc::new(CellReplica(cell.view.clone())))
    }

    fn encode_txn(&self, txn: &Txn) -> Vec<u8> {
        codec::records::encode_txn(txn)
    }

    fn decode_txn(&self, bytes: &[u8]) -> Result<Txn, Refusal> {
        codec::records::decode_txn(bytes).map_err(|error| internal(error.to_string()))
    }
}

impl CellHost {
    /// Reads the value of one of a cell's records from the cell's leader.
    pub async fn read_record(
        &self,
        cell: CellId,
        kind: &str,
        id: &str,
    ) -> Result<Option<Vec<u8>>, Refusal> {
        let request = codec::records::query_to_wire(Query::Get(records::Key::new(kind, id)), None);
        let found = codec::records::query_result(self.call_leader(cell, request).await?);
        let found = found.map_err(|error| internal(error.to_string()))?;
        Ok(found.records.first().map(|record| record.value.to_vec()))
    }
}

struct CellReplica(ReplicaView);

impl RecordReplica for CellReplica {
    fn records(&self) -> Records {
        self.0.records()
    }

    fn revisions(&self) -> watch::Receiver<u64> {
        self.0.record_revisions()
    }

    fn leader_term(&self) -> Option<u64> {
        self.0.serving_term()
    }

    fn causes(&self) -> Arc<ports::Causes> {
        self.0.causes().clone()
    }
}

/// This node's replica of the control group's records.
pub struct ControlReplica {
    group: Arc<dyn Group<ControlReply>>,
    state: ControlStateWatch,
    /// The last term in which this node was seen to lead, and the end of its log at that moment. No
    /// entry of an earlier term lies beyond it.
    inherited: Mutex<(u64, u64)>,
}

impl ControlReplica {
    /// Creates the view of a running replica.
    pub fn new(group: Arc<dyn Group<ControlReply>>, state: ControlStateWatch) -> Arc<Self> {
        Arc::new(Self { group, state, inherited: Mutex::default() })
    }
}

impl RecordReplica for ControlReplica {
    fn records(&self) -> Records {
        self.state.records()
    }

    fn revisions(&self) -> watch::Receiver<u64> {
        self.state.record_revisions()
    }

    fn leader_term(&self) -> Option<u64> {
        let leadership = *self.group.leadership().borrow();
        if !leadership.is_self {
            return None;
        }
        let status = self.group.status();
        let mut inherited = self.inherited.lock();
        if inherited.0 != leadership.term {
            *inherited = (leadership.term, status.last_log);
        }
        (status.applied >= inherited.1).then_some(leadership.term)
    }
}
