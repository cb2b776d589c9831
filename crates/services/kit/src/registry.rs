//! Adds a service's messages, handlers and background work to a node.

use std::sync::Arc;

use futures::StreamExt as _;
use futures::stream::BoxStream;
use ports::requests::errors::message_malformed;
use ports::requests::field_limits;
use ports::requests::methods::{Handlers, MethodTable};
use proto_api::rpc::{Schema, StreamRpc, encode};
use proto_api::v1::Refusal;
use proto_internal::raft::v1::ForwardCall;

use crate::{AnyJob, Worker};

/// Includes the messages that the crate's build script has generated.
///
/// `include_messages!("antiphon.desk")` defines the public module `v1` from `antiphon.desk.v1`. With
/// `stored` as a second argument, it also defines `stored` from `antiphon.desk.store.v1`.
#[macro_export]
macro_rules! include_messages {
    ($package:literal) => {
        /// The service's public API.
        #[allow(clippy::all, clippy::too_many_lines, reason = "generated code")]
        pub mod v1 {
            include!(concat!(env!("OUT_DIR"), "/", $package, ".v1/", $package, ".v1.rs"));
        }
    };
    ($package:literal, stored) => {
        $crate::include_messages!($package);

        // The nesting matches the package, because stored messages refer to public ones.
        #[allow(clippy::all, clippy::too_many_lines, reason = "generated code")]
        mod store {
            pub(crate) mod v1 {
                include!(concat!(env!("OUT_DIR"), "/", $package, ".v1/", $package, ".store.v1.rs"));
            }
        }
        use self::store::v1 as stored;
    };
}

/// Defines a module's function `declare`, which [`Registry::serve`] takes.
///
/// Each arm maps a request type to an expression that returns `Result<Response, Refusal>` and may
/// await. The first line names the references to the service, the request and the call.
///
/// `where cell =` sends the whole call to a cell's leader, which runs it within
/// [`Store::as_leader`](crate::Store::as_leader). Its value is an `Option<u32>`. A read-only call goes
/// there only if the edge's replica cannot serve it.
///
/// ```text
/// kit::declare_handlers!(|desk: &Desk, request, call| {
///     v1::GetDeskSettingsRequest => get(desk).await,
///     v1::SetDispositionRequest where cell = cell_of(&request.conversation_id)
///         => set(desk, request, call).await,
/// });
/// ```
#[macro_export]
macro_rules! declare_handlers {
    (|$service:ident: &$state:ty, $request:ident, $call:ident| {
        $($rpc:ty $(where cell = $cell:expr)? => $handler:expr,)+
    }) => {
        #[allow(unused_variables, reason = "each handler takes only what it needs")]
        pub(crate) fn declare(handlers: &mut $crate::methods::Handlers<$state>) {
            $(handlers.add_encoded(
                <$rpc as $crate::Rpc>::PATH,
                <$rpc as $crate::Rpc>::READ_ONLY,
                |$service, $call| $crate::require_receipt(
                    <$rpc as $crate::Rpc>::NEEDS_RECEIPT,
                    Box::pin(async move {
                        let $request = &$crate::methods::decode::<$rpc>($call)?;
                        $crate::methods::respond::<$rpc>($handler)
                    }),
                ),
            );
            $(handlers.set_cell(<$rpc as $crate::Rpc>::PATH, |$service, $call| {
                let $request = &$call.request::<$rpc>()?;
                $cell
            });)?)+
        }
    };
}

/// The function that [`declare_handlers!`] defines, for a service with the state `S`.
pub type Declare<S> = fn(&mut Handlers<S>);

/// The responses of a server stream. A refusal ends it.
pub type Responses<T> = BoxStream<'static, Result<T, Refusal>>;

/// Everything that the services add to a node.
#[derive(Default)]
pub struct Registry {
    /// The RPCs and their schemas.
    pub methods: MethodTable,
    /// The consumers of the event feeds.
    pub workers: Vec<Arc<dyn Worker>>,
    /// The work for due records. Each is a [`Job`](crate::Job).
    pub jobs: Vec<Arc<dyn AnyJob>>,
    /// Plain HTTP routes on the API port, such as a provider's webhook. They bypass authentication
    /// and rate limits, so each one checks its own signature and bounds its own work. The cluster's
    /// own pages may call them across origins.
    pub routes: Vec<axum::Router>,
    /// The node's metrics registry.
    pub metrics: platform::telemetry::metrics::Registry,
}

impl Registry {
    /// Publishes a service's schema, and serves its RPCs with the declared handlers.
    ///
    /// # Panics
    /// Panics unless each RPC has exactly one handler. This fails every test that starts a node.
    pub fn serve<S: Send + Sync + 'static>(
        &mut self,
        schema: &'static Schema,
        declarations: &[Declare<S>],
        service: S,
    ) {
        self.methods.add_local(Handlers::new(declarations), service);
        self.publish(schema);
    }

    /// Serves a server-streaming RPC on the node that receives it. Call this before [`Self::serve`].
    ///
    /// `open` receives a request that meets its field limits. The connection polls the responses, so
    /// they are produced only as fast as the client reads. They are dropped when the client leaves,
    /// its credential becomes invalid or the node drains.
    pub fn serve_stream<R: StreamRpc>(
        &mut self,
        open: impl Fn(R, &ForwardCall) -> Result<Responses<R::Response>, Refusal>
        + Send
        + Sync
        + 'static,
    ) {
        let handler = move |call: &ForwardCall| -> Result<Responses<bytes::Bytes>, Refusal> {
            let request = R::decode(call.payload.clone()).map_err(|_| message_malformed())?;
            request.check_limits(field_limits::check)?;
            let responses = open(request, call)?;
            Ok(responses.map(|result| result.map(|response| encode(&response))).boxed())
        };
        self.methods.add_stream(R::PATH, Arc::new(handler));
    }

    fn publish(&mut self, schema: &'static Schema) {
        for rpc in schema.rpcs {
            let is_stream = self.methods.streams().any(|(path, _)| path == rpc.path);
            assert!(
                is_stream || self.methods.get(rpc.path).is_some(),
                "{} has no handler; see docs/contributing/add-a-service.md",
                rpc.path
            );
        }
        self.methods.add_schema(schema);
    }
}
