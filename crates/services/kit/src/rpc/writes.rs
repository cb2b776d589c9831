//! Executes the writes of clients, each at most once for its request ID.
//!
//! A write commits together with its [receipt](ports::requests::shared_records::receipts), on the condition that there is
//! none yet. The receipt has a fingerprint of the request, and a [`Rememberable`] result.
//!
//! Invariant: a retry shows an object by reading it again as its caller. It therefore never returns
//! what has been erased since, or what the caller may no longer see.
//!
//! Invariant: a request that has committed is recognized whatever has happened to its caller's rights
//! or to the cluster key. A refusal would say that nothing was written, and invite a second write.

use std::cell::Cell;
use std::sync::Arc;

use futures::future::{BoxFuture, join_all};
use ports::requests::errors::{RefusalExt as _, internal, is_permanent, outcome_unknown, refusal};
use ports::requests::shared_records::receipts;
use ports::requests::{CONTROL_GROUP, validate};
use ports::{CallResult, Scope, catch_up};
use proto_api::rpc::Rememberable;
use proto_api::v1::{ErrorReason, Principal, Refusal, Role};
use proto_internal::raft::v1::ForwardCall;
use records::{Key, Precondition, Query, Record, Txn};

use crate::store::Pending;
use crate::{Snapshot, Store, Transaction, hex, retry_on_conflict};

/// The length of a request's fingerprint, which is a truncated HMAC.
const FINGERPRINT_BYTES: usize = 16;
/// Once receipts take this part of the control group's quota, each caller has a budget for them.
const RECEIPTS_QUOTA_DIVISOR: u64 = 8;
/// That budget, for each node and day. It takes about 600 KB, so no caller can fill the group.
pub(crate) const CONTROL_WRITES_PER_DAY: u64 = 2_000;

/// Names what a write has created or changed.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Reference {
    /// The object's ID, which must not be personal data.
    #[prost(string, tag = "1")]
    pub id: String,
    /// A part of the object, such as an entry of a timeline, or 0.
    #[prost(uint64, tag = "2")]
    pub number: u64,
}

impl Reference {
    /// Refers to a whole object.
    pub fn to(id: &str) -> Self {
        Self { id: id.to_owned(), number: 0 }
    }
}

impl Rememberable for Reference {}

/// The result of [`Store::write_object`].
#[derive(Debug)]
pub enum Written<T> {
    /// This call has committed what its rule returned.
    Now(T),
    /// An earlier attempt of the request has committed.
    Earlier(Reference),
}

impl<T: Default> Written<T> {
    /// Returns the object. For a retry, `read` shows it as it is now, and must check the caller's
    /// access. If the object is gone, or is hidden from the caller, the result is empty.
    ///
    /// # Errors
    /// Returns only `OUTCOME_UNKNOWN`, like [`Store::read_back`].
    pub async fn or_read<F>(
        self,
        store: &Store,
        read: impl FnOnce(Reference) -> F,
    ) -> Result<T, Refusal>
    where
        F: Future<Output = Result<T, Refusal>>,
    {
        match self {
            Self::Now(object) => Ok(object),
            Self::Earlier(reference) => {
                let result = Box::pin(read(reference)).await;
                result.or_else(|refused| store.check_is_hidden(&refused).map(|()| T::default()))
            }
        }
    }
}

impl Store {
    /// Executes a client's write, and returns its result.
    ///
    /// `rule` reads what it needs and returns the writes and the result. It runs again if a
    /// precondition fails. For 24 hours, a retry with the same `request_id` returns the first result
    /// without running the rule, even if it names another cell. The call's audit entry commits
    /// together with the writes.
    ///
    /// A retry skips the rule's access checks too. Whatever the handler reads for its response
    /// therefore needs a check of its own.
    ///
    /// # Errors
    /// Returns the rule's refusal, `REQUEST_ID_REUSED`, `CONFLICT`, `RECORD_QUOTA_EXCEEDED`,
    /// `RATE_LIMITED` or a failure to reach the leader.
    pub async fn write<R, F>(
        &self,
        call: &ForwardCall,
        group: u32,
        request_id: &str,
        rule: impl Fn() -> F,
    ) -> Result<R, Refusal>
    where
        R: Rememberable,
        F: Future<Output = Result<(Transaction, R), Refusal>>,
    {
        let mut write = Write::begin(self, call, group, request_id).await?;
        retry_on_conflict!({
            if write.result.is_none() {
                let decided = rule().await.map(|(writes, result)| (writes, result.encode_to_vec()));
                write.attempt(decided).await?;
            }
            if let Some(result) = &write.result {
                return R::decode(result.as_slice()).map_err(|_| corrupt_receipt());
            }
        })
    }

    /// Like [`Self::write`], for a rule that has the whole object at hand. Only what `refer` makes of
    /// it is remembered.
    ///
    /// # Errors
    /// Returns the refusals of [`Self::write`].
    pub async fn write_object<T, F>(
        &self,
        call: &ForwardCall,
        group: u32,
        request_id: &str,
        refer: fn(&T) -> Reference,
        rule: impl Fn() -> F,
    ) -> Result<Written<T>, Refusal>
    where
        F: Future<Output = Result<(Transaction, T), Refusal>>,
    {
        let mut write = Write::begin(self, call, group, request_id).await?;
        retry_on_conflict!({
            if write.result.is_none() {
                match rule().await {
                    Ok((writes, object)) => {
                        let reference = prost::Message::encode_to_vec(&refer(&object));
                        if write.attempt(Ok((writes, reference))).await? {
                            return Ok(Written::Now(object));
                        }
                    }
                    Err(refused) => {
                        write.attempt(Err(refused)).await?;
                    }
                }
            }
            if let Some(result) = &write.result {
                let reference = prost::Message::decode(result.as_slice());
                return reference.map(Written::Earlier).map_err(|_| corrupt_receipt());
            }
        })
    }

    /// Returns the result of an earlier attempt of a request, if a local replica has it.
    ///
    /// A handler asks this first if it checks or changes something before its [`Self::write`], because
    /// a late retry can fail a check that the first attempt passed.
    ///
    /// # Errors
    /// Returns `FIELD_INVALID` or `REQUEST_ID_REUSED`.
    pub async fn remembered<R: Rememberable>(
        &self,
        call: &ForwardCall,
        request_id: &str,
    ) -> Result<Option<R>, Refusal> {
        let key = self.receipt_key(call, request_id)?;
        let Some(receipt) = self.local_receipt(&self.groups(), &key).await else {
            return Ok(None);
        };
        let result = self.replay(call, &receipt)?;
        R::decode(result.as_slice()).map(Some).map_err(|_| corrupt_receipt())
    }

    /// Reads what a call has written, for its response. This node's replicas serve the read, so it
    /// costs no round trip. If the object is gone, or is hidden from the caller, the result is empty.
    ///
    /// # Errors
    /// Returns only `OUTCOME_UNKNOWN`, because any other refusal would say that nothing was written.
    pub async fn read_back<T: Default>(
        &self,
        read: impl Future<Output = Result<T, Refusal>>,
    ) -> Result<T, Refusal> {
        let read = Box::pin(read);
        let result = match Scope::current() {
            Some(scope) => {
                // Some views take a part from this replica directly.
                if let Some(control) = self.replica(CONTROL_GROUP) {
                    catch_up(control.revisions(), scope.seen_of(CONTROL_GROUP)).await;
                }
                scope.read_own_writes(read).await
            }
            None => Some(read.await),
        };
        let result = result.unwrap_or_else(|| Err(internal("a read has tried to write")));
        result.or_else(|refused| self.check_is_hidden(&refused).map(|()| T::default()))
    }

    /// Succeeds if a written object cannot be read because it is gone, or is not for the caller.
    fn check_is_hidden(&self, refused: &Refusal) -> Result<(), Refusal> {
        if is_permanent(refused) || refused.reason() == ErrorReason::PermissionDenied {
            return Ok(());
        }
        self.failures.note("read what was written", refused);
        Err(outcome_unknown())
    }

    /// Returns true if a [`Self::write`] of this request has committed in a cell. A local replica
    /// decides if there is one, so this is for cells that no longer receive such requests.
    pub(crate) async fn has_receipt(
        &self,
        cell: u32,
        call: &ForwardCall,
        request_id: &str,
    ) -> Result<bool, Refusal> {
        let key = self.receipt_key(call, request_id)?;
        let receipt = match self.replica(cell) {
            Some(_) => self.local_receipt(&[cell], &key).await,
            None => self.record(cell, Query::Get(key)).await?,
        };
        Ok(receipt.is_some())
    }

    /// Looks for a receipt in this node's replicas. One that cannot be read is logged and skipped, so
    /// that it does not stop the writes to other groups.
    fn local_receipt(&self, groups: &[u32], key: &Key) -> BoxFuture<'_, Option<Arc<Record>>> {
        let mut reads = Vec::new();
        for replica in groups.iter().filter_map(|group| self.replica(*group)) {
            let records = replica.records();
            if records.usage_of(receipts::KIND).records > 0 {
                let key = key.clone();
                reads.push(self.read(records, move |records: &Snapshot| Ok(records.0.get(&key))));
            }
        }
        Box::pin(async move { join_all(reads).await.into_iter().flatten().flatten().next() })
    }

    /// Returns the key of a request's receipt. It is specific to the method and the caller, so that no
    /// caller meets the request IDs of another.
    fn receipt_key(&self, call: &ForwardCall, request_id: &str) -> Result<Key, Refusal> {
        validate::request_id(request_id)?;
        note_receipt();
        let caller = match call.principal.as_deref() {
            Some(caller) if caller.is_service() => "service".to_owned(),
            Some(caller) => identity_of(caller),
            // Callers without a credential differ only in what they send, such as a link's token.
            None => hex(&self.fingerprint(call)),
        };
        Ok(receipts::key(&[&call.method, &caller, request_id]))
    }

    /// Identifies a request's content. The hash is keyed, because a request can contain a password.
    fn fingerprint(&self, call: &ForwardCall) -> Vec<u8> {
        let content = receipts::canonical(&call.payload);
        self.keyring.lasting_hash("request fingerprint", &content)[..FINGERPRINT_BYTES].to_vec()
    }

    /// Returns the result in a receipt, if that belongs to the same request.
    fn replay(&self, call: &ForwardCall, receipt: &Record) -> Result<Vec<u8>, Refusal> {
        let (fingerprint, result) =
            receipt.value.split_at_checked(FINGERPRINT_BYTES).ok_or_else(corrupt_receipt)?;
        if self.fingerprint(call) != fingerprint {
            return Err(receipts::reused());
        }
        Ok(result.to_vec())
    }

    /// Counts a new write to the control group, if receipts threaten to fill it. Admins are exempt,
    /// because they must be able to stop the caller who is responsible.
    fn charge_control_write(&self, call: &ForwardCall) -> Result<(), Refusal> {
        let Some(caller) = call.principal.as_deref().filter(|caller| caller.role() != Role::Admin)
        else {
            return Ok(());
        };
        let used_bytes = self.local_control().0.usage_of(receipts::KIND).bytes;
        if used_bytes < self.quota_bytes(CONTROL_GROUP) / RECEIPTS_QUOTA_DIVISOR {
            return Ok(());
        }
        self.control_writes.charge(Some(identity_of(caller)), 1).map_err(|refused| {
            let message = "you have made too many changes in the last day; retry later";
            refusal(ErrorReason::RateLimited, message).retry(refused.retry_after_ms)
        })
    }
}

/// The progress of a [`Store::write`].
struct Write<'a> {
    store: &'a Store,
    call: &'a ForwardCall,
    group: u32,
    /// The key of the receipt.
    key: Key,
    /// The call's audit entry.
    attached: Txn,
    /// The encoded result, once this or an earlier attempt of the request has committed.
    result: Option<Vec<u8>>,
}

impl<'a> Write<'a> {
    /// Validates the request ID, and looks for the result of an earlier attempt.
    fn begin(
        store: &'a Store,
        call: &'a ForwardCall,
        group: u32,
        request_id: &'a str,
    ) -> Pending<'a, Self> {
        Box::pin(async move {
            let key = store.receipt_key(call, request_id)?;
            let attached = if call.attached_txn.is_empty() {
                Txn::default()
            } else {
                store.records.decode_txn(&call.attached_txn)?
            };
            let mut write = Self { store, call, group, key, attached, result: None };
            write.result = write.earlier_result().await?;
            if write.result.is_none() && group != CONTROL_GROUP {
                // The customer may have moved or been merged since an earlier attempt.
                let mut others = store.cells();
                others.retain(|cell| *cell != group);
                let receipt = store.local_receipt(&others, &write.key).await;
                write.result = receipt.map(|receipt| store.replay(call, &receipt)).transpose()?;
            }
            if write.result.is_none() && group == CONTROL_GROUP {
                store.charge_control_write(call)?;
            }
            Ok(write)
        })
    }

    async fn earlier_result(&self) -> Result<Option<Vec<u8>>, Refusal> {
        let receipt = self.store.record(self.group, Query::Get(self.key.clone())).await?;
        receipt.map(|receipt| self.store.replay(self.call, &receipt)).transpose()
    }

    /// Acts on what the rule has decided, and returns true if that has committed. The result stays
    /// unset if the rule must run again.
    fn attempt(&mut self, decided: Result<(Transaction, Vec<u8>), Refusal>) -> Pending<'_, bool> {
        Box::pin(async move {
            let refused = match decided {
                Ok((transaction, result)) => {
                    if self.commit(transaction, &result).await? {
                        self.result = Some(result);
                        return Ok(true);
                    }
                    None
                }
                Err(refused) => Some(refused),
            };
            // A concurrent attempt of the same request may have caused the conflict or the refusal.
            self.result = self.earlier_result().await?;
            refused.filter(|_| self.result.is_none()).map_or(Ok(false), Err)
        })
    }

    /// Returns false if a precondition does not hold.
    async fn commit(&self, transaction: Transaction, result: &[u8]) -> Result<bool, Refusal> {
        let store = self.store;
        let mut attached = self.attached.clone();
        if let Some(entry) = attached.puts.first_mut() {
            entry.value = [&entry.value[..], &transaction.audit_details[..]].concat().into();
        }
        let mut value = store.fingerprint(self.call);
        value.extend(result);
        attached.puts.push(receipts::record(self.key.clone(), value, store.clock.now_ms()));
        let mut txn = store.finish(self.group, transaction);
        txn.quota_bytes += attached.bytes();
        txn.puts.extend(attached.puts);
        txn.preconditions.push(Precondition::Absent(self.key.clone()));
        Ok(store.send(self.group, txn, false).await?.is_some())
    }
}

/// Tells callers apart, including customers. A user's role is no part of it, so that a retry does not
/// run again after a promotion.
fn identity_of(caller: &Principal) -> String {
    format!("{}\0{}\0{}", caller.label(), caller.account, caller.name)
}

fn corrupt_receipt() -> Refusal {
    internal("the receipt of an earlier attempt is corrupt")
}

/// What a handler has done so far.
#[derive(Default)]
struct Conduct {
    has_effect: Cell<bool>,
    has_receipt: Cell<bool>,
}

tokio::task_local! {
    static HANDLER: Conduct;
}

/// Notes that the current handler, if there is one, commits something or calls an RPC that does.
pub(crate) fn note_effect() {
    HANDLER.try_with(|handler| handler.has_effect.set(true)).ok();
}

/// Notes that the current handler, if there is one, recognizes a retry.
pub(crate) fn note_receipt() {
    HANDLER.try_with(|handler| handler.has_receipt.set(true)).ok();
}

/// In a debug build, fails a handler that writes although it has ignored its `request_id`. The first
/// test of such an RPC therefore finds the mistake.
#[doc(hidden)]
pub fn require_receipt(
    needs_receipt: bool,
    handler: BoxFuture<'_, CallResult>,
) -> BoxFuture<'_, CallResult> {
    if !cfg!(debug_assertions) {
        return handler;
    }
    Box::pin(HANDLER.scope(Conduct::default(), async move {
        let response = handler.await?;
        let is_forgotten = HANDLER.with(|done| done.has_effect.get() && !done.has_receipt.get());
        if needs_receipt && is_forgotten {
            return Err(internal(
                "the handler would repeat a retry; use `Store::write`, or declare the RPC IDEMPOTENT",
            ));
        }
        Ok(response)
    }))
}
