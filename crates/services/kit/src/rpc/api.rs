//! Lets a service call the node's public unary RPCs without a network connection.

use std::sync::{Arc, Weak};

use futures::future::BoxFuture;
use ports::requests::errors::{internal, is_leader_unavailable, not_leader};
use ports::{CallResult, Dispatcher};
use proto_api::rpc::{Rpc, decode_response};
use proto_api::v1::{ConversationSummary, GetConversationRequest, Principal, Refusal, Role};
use proto_internal::raft::v1::ForwardCall;
use tokio::sync::SetOnce;

use crate::jobs::failures::FailureLog;

/// A client for the node's own API. Cheap to clone.
///
/// Services start before the method table is complete, so a call waits for [`ApiClient::connect`].
#[derive(Clone, Default)]
pub struct ApiClient {
    dispatcher: Arc<SetOnce<Weak<dyn Dispatcher>>>,
    failures: FailureLog,
}

impl ApiClient {
    /// Connects this client and its clones. Later calls have no effect. The reference is weak
    /// because the method table contains the services.
    pub fn connect(&self, dispatcher: &Arc<dyn Dispatcher>) {
        self.dispatcher.set(Arc::downgrade(dispatcher)).ok();
    }

    /// Calls an RPC as the caller of `parent`, so that the RPC's object checks apply to that caller.
    ///
    /// # Errors
    /// Returns the RPC's refusal.
    pub async fn call_as_caller<R: Rpc>(
        &self,
        request: &R,
        parent: &ForwardCall,
    ) -> Result<R::Response, Refusal> {
        decode_response(self.dispatch_as_caller(ForwardCall::new(request), parent).await)
    }

    /// Calls an RPC with an admin's rights. The service must decide what its own caller may see of
    /// the response.
    ///
    /// # Errors
    /// Returns the RPC's refusal.
    pub async fn call_as_system<R: Rpc>(&self, request: &R) -> Result<R::Response, Refusal> {
        decode_response(self.dispatch_as_system(ForwardCall::new(request)).await)
    }

    /// Like [`Self::call_as_system`], with a deadline in milliseconds from now. 0 selects the
    /// default. An RPC that asks all cells reports those that miss the deadline.
    ///
    /// # Errors
    /// Returns the RPC's refusal.
    pub async fn call_as_system_with_deadline<R: Rpc>(
        &self,
        request: &R,
        deadline_ms: u64,
    ) -> Result<R::Response, Refusal> {
        let call = ForwardCall { deadline_ms, ..ForwardCall::new(request) };
        decode_response(self.dispatch_as_system(call).await)
    }

    /// Like [`Self::call_as_system`], and commits a transaction in the same log entry if the command
    /// succeeds. `attached_txn` comes from [`Store::attachment`](crate::Store::attachment), and is
    /// written to the group that serves the call.
    ///
    /// # Errors
    /// Returns the RPC's refusal, or `CONFLICT` if a precondition does not hold.
    pub async fn call_as_system_with_writes<R: Rpc>(
        &self,
        request: &R,
        attached_txn: Vec<u8>,
    ) -> Result<R::Response, Refusal> {
        let call = ForwardCall { attached_txn: attached_txn.into(), ..ForwardCall::new(request) };
        decode_response(self.dispatch_as_system(call).await)
    }

    /// Returns a conversation that the caller of `parent` may read.
    ///
    /// # Errors
    /// Returns `CONVERSATION_NOT_FOUND` for any other, or a failure to reach its cell.
    pub async fn conversation_as_caller(
        &self,
        id: &str,
        parent: &ForwardCall,
    ) -> Result<ConversationSummary, Refusal> {
        // The engine does not restrict a call without a principal.
        crate::principal(parent)?;
        let request = GetConversationRequest { conversation_id: id.to_owned() };
        self.call_as_caller(&request, parent).await?.conversation.ok_or_else(no_conversation)
    }

    /// Returns a conversation, with an admin's rights.
    ///
    /// # Errors
    /// Returns `CONVERSATION_NOT_FOUND`, or a failure to reach its cell.
    pub async fn conversation_as_system(&self, id: &str) -> Result<ConversationSummary, Refusal> {
        let request = GetConversationRequest { conversation_id: id.to_owned() };
        self.call_as_system(&request).await?.conversation.ok_or_else(no_conversation)
    }

    fn dispatch_as_caller(
        &self,
        call: ForwardCall,
        parent: &ForwardCall,
    ) -> BoxFuture<'_, CallResult> {
        // A bulk request calls itself for each cell, and those calls have the receipts.
        if call.method == parent.method {
            crate::rpc::writes::note_receipt();
        }
        Box::pin(self.dispatch(ForwardCall {
            principal: parent.principal.clone(),
            client_address: parent.client_address.clone(),
            deadline_ms: parent.deadline_ms,
            ..call
        }))
    }

    fn dispatch_as_system(&self, call: ForwardCall) -> BoxFuture<'_, CallResult> {
        let principal = Principal {
            role: Role::Admin.into(),
            name: "system".to_owned(),
            ..Principal::default()
        };
        let call = ForwardCall { principal: Some(Box::new(principal)), ..call };
        Box::pin(self.dispatch(call))
    }

    async fn dispatch(&self, call: ForwardCall) -> CallResult {
        if !call.read_only {
            crate::rpc::writes::note_effect();
        }
        // The dispatcher is gone only while the node shuts down.
        let dispatcher = self.dispatcher.wait().await.upgrade();
        let dispatcher = dispatcher.ok_or_else(|| not_leader(None))?;
        // Any other refusal is an answer, such as that a conversation has ended.
        dispatcher.dispatch(call).await.inspect_err(|refused| {
            if is_leader_unavailable(refused) {
                self.failures.note("call a leader", refused);
            }
        })
    }
}

fn no_conversation() -> Refusal {
    internal("the response has no conversation")
}
