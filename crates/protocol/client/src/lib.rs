//! The Rust SDK for Antiphon. It serves customers, agents, supervisors and operators through any
//! node of a cluster.
//!
//! Create a [`Client`], then get the handle for a role: [`Customer`], [`Agent`], [`Supervisor`] or
//! [`Operator`]. All handles share one pool of endpoints and connections. Unary calls go through a
//! retry loop with backoff and hedging. The two resumable streams, [`Conversation`] and
//! [`AgentSession`], are state machines run by a common event loop. [`Client::call`] and
//! [`Client::stream`] reach the other services, such as the inbox. The guide is `sdk/rust/README.md`.
//!
//! The SDK guarantees the following:
//!
//! - A retried call keeps its request ID, so retries are idempotent.
//! - A resumable stream continues from its cursor at any endpoint, without gaps or duplicates.
//! - Only one message per conversation is in flight at a time.
//! - Every queue, wait and retry loop is bounded.
//! - Networking, randomness and task spawning all go through [`ClientDeps`].
//!
//! The server-side behavior of the calls is in the `acd` crate, and the command-line interface is
//! in `cli`.
//!
//! ```no_run
//! # async fn example() -> Result<(), client::CallError> {
//! let client = client::Client::connect(["127.0.0.1:7400"], client::Options::default())?;
//! let customer = client.customer();
//! let opened = customer
//!     .open(client::api::OpenRequest {
//!         account: "web".into(),
//!         customer: "ann".into(),
//!         text: "Where is my parcel?".into(),
//!         ..Default::default()
//!     })
//!     .await?;
//! let mut conversation = customer.stream_conversation(&opened.conversation_id, 0);
//! while let Some(event) = conversation.next().await {
//!     println!("{event:?}");
//! }
//! # Ok(())
//! # }
//! ```

#![warn(missing_docs)]

mod agent;
mod agent_session;
mod backoff;
pub mod call;
mod conversation_stream;
mod customer;
mod deps;
mod endpoints;
mod error;
mod operator;
mod options;
mod reconnect;
mod server_stream;
mod spooled;
mod stream_driver;
mod supervisor;
#[cfg(test)]
mod tests;
mod transcript;
pub mod unary;

use std::sync::Arc;
use std::time::Duration;

use prost::bytes::Bytes;
use proto_api::rpc::{Rpc, StreamRpc};

pub use agent::Agent;
pub use agent_session::{
    ActionError, AgentLogin, AgentSession, AgentSessionEvent, AgentSessionHandle,
    TransferDestination,
};
pub use backoff::Backoff;
pub use conversation_stream::{Conversation, ConversationEvent, ConversationWriter, UnsentMessage};
pub use customer::Customer;
pub use deps::{BoxIo, ClientDeps, Dial, Io, RandomSource, Spawn};
pub use error::{CALL_ID, CallError, CallErrorKind, REQUEST_ID, reason_name};
pub use operator::Operator;
pub use options::{
    ATTEMPTS_MAX, CALL_BUDGET_DEFAULT, CONNECT_TIMEOUT_DEFAULT, KEEPALIVE_INTERVAL,
    KEEPALIVE_TIMEOUT, Options, RETRY_FOR_MAX,
};
pub use proto_api::v1 as api;
pub use server_stream::{EncodedStream, ServerStream};
pub use supervisor::{StatsWatcher, Supervisor};
pub use transcript::{CustomerTranscript, Transcript};

use crate::call::{CallEffect, CallPolicy, ClientCore};

/// A client for one cluster. It knows several endpoints and uses one at a time.
///
/// Cheap to clone. Clones share connections, endpoint order and endpoint health.
#[derive(Clone)]
pub struct Client {
    core: Arc<ClientCore>,
}

impl Client {
    /// Creates a client for the cluster at `endpoints` (`host:port`, in order of preference).
    /// Connections are opened lazily.
    ///
    /// Endpoints of the form `https://host:port` use TLS, as do all endpoints that the client then
    /// learns from the cluster. See [`Options::ca_pem`]. The two forms cannot be mixed.
    pub fn connect<I, A>(endpoints: I, options: Options) -> Result<Self, CallError>
    where
        I: IntoIterator<Item = A>,
        A: Into<String>,
    {
        Self::connect_with(endpoints, options, ClientDeps::default())
    }

    /// Creates a client with a custom connector, random source and task spawner.
    pub fn connect_with<I, A>(
        endpoints: I,
        options: Options,
        deps: ClientDeps,
    ) -> Result<Self, CallError>
    where
        I: IntoIterator<Item = A>,
        A: Into<String>,
    {
        let addresses: Vec<String> = endpoints.into_iter().map(Into::into).collect();
        let core = ClientCore::new(addresses, options, deps)?;
        Ok(Self { core: Arc::new(core) })
    }

    /// Returns the handle for customer operations.
    pub fn customer(&self) -> Customer {
        Customer::new(self.core.clone())
    }

    /// Returns the handle for agent operations.
    pub fn agent(&self) -> Agent {
        Agent::new(self.core.clone())
    }

    /// Returns the handle for supervisor operations.
    pub fn supervisor(&self) -> Supervisor {
        Supervisor::new(self.core.clone())
    }

    /// Returns the handle for cluster administration.
    pub fn operator(&self) -> Operator {
        Operator::new(self.core.clone())
    }

    /// Returns a client that attaches the W3C `traceparent` header to every call and stream. It
    /// shares connections with this client, and its clones and handles inherit the header.
    pub fn traced(&self, traceparent: &str) -> Result<Self, CallError> {
        let core = self.core.traced(traceparent)?;
        Ok(Self { core: Arc::new(core) })
    }

    /// Returns a client that authenticates with `token`: an API key, a staff token or a visitor
    /// token. It shares connections with this client, and its clones and handles inherit the token.
    pub fn with_token(&self, token: &str) -> Result<Self, CallError> {
        let core = self.core.with_token(token)?;
        Ok(Self { core: Arc::new(core) })
    }

    /// Calls any unary RPC, with the same retries and failover as the typed methods. An empty
    /// request ID is generated.
    pub async fn call<R: Rpc>(&self, mut request: R) -> Result<R::Response, CallError> {
        let effect = CallEffect::of(R::READ_ONLY, request.request_id_mut().is_some());
        unary::call(&self.core, self.core.policy(effect), request).await
    }

    /// Like [`Self::call`], with `budget` in place of [`Options::call_budget`].
    pub async fn call_within<R: Rpc>(
        &self,
        mut request: R,
        budget: Duration,
    ) -> Result<R::Response, CallError> {
        let effect = CallEffect::of(R::READ_ONLY, request.request_id_mut().is_some());
        let policy = CallPolicy { budget: budget.min(RETRY_FOR_MAX), ..self.core.policy(effect) };
        unary::call(&self.core, policy, request).await
    }

    /// Like [`Self::call`], for programs that build requests from the schemas at run time. `path` is
    /// the RPC's gRPC path. If the request has a `request_id` field, the caller sets it, for example
    /// to [`Self::request_id`], and passes the same ID here.
    pub async fn call_encoded(
        &self,
        path: &'static str,
        read_only: bool,
        request_id: Option<String>,
        request: Bytes,
    ) -> Result<Bytes, CallError> {
        let policy = self.core.policy(CallEffect::of(read_only, request_id.is_some()));
        let response = self.core.call(policy, path, request).await;
        response.map_err(|error| error.with_request_id(request_id))
    }

    /// Follows a server stream such as `WatchInbox`, which the first [`ServerStream::next`] opens.
    /// It is opened again if it breaks, or if it is silent for 20 seconds and one attempt timeout.
    /// For statistics, use [`Supervisor::watch`].
    pub fn stream<R: StreamRpc>(&self, request: R) -> ServerStream<R> {
        ServerStream::new(self.core.clone(), request)
    }

    /// Like [`Self::stream`], for an encoded request to the RPC with this gRPC path.
    pub fn stream_encoded(&self, path: &'static str, request: Bytes) -> EncodedStream {
        EncodedStream::new(self.core.clone(), path, request)
    }

    /// Generates a new request ID, which is a random UUID.
    pub fn request_id(&self) -> String {
        self.core.request_id()
    }

    /// Returns the known endpoint addresses in order of preference: the configured ones, then those
    /// discovered from the cluster.
    pub fn addresses(&self) -> Vec<String> {
        let scheme = self.core.pool.scheme_prefix();
        let addresses = self.core.pool.addresses().into_iter();
        addresses.map(|address| format!("{scheme}{address}")).collect()
    }
}
