//! The method table: the target and the handler of each unary RPC, and the services' streams.
//!
//! The `.proto` file gives an RPC its path and its kind, read or write (see [`Rpc`]). The crate that
//! implements the RPC declares it in its [`Handlers`], with a handler and, if the handler runs on
//! another node, a route. The edge merges these declarations into one [`MethodTable`], in which it
//! looks up calls by path. Messages are typed inside a route or a handler, and bytes everywhere else.
//!
//! `docs/contributing/add-an-rpc.md` has a complete example.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::BoxFuture;
use futures::stream::BoxStream;
use prost::bytes::Bytes;
use proto_api::rpc::{Rpc, Schema, encode};
use proto_api::v1::Refusal;
use proto_internal::raft::v1::ForwardCall;
use types::ids::{CellId, ConversationId};

use crate::CallResult;
use crate::requests::errors::{internal, message_malformed};
use crate::requests::{field_limits, validate};

/// The peer method that copies files between nodes. Its calls have a connection of their own, so
/// that no chat message waits behind a file.
pub const FILE_COPIES_METHOD: &str = "attachments.files";

/// The place to which the edge forwards a call.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Target {
    /// The leader of the control group.
    Control,
    /// The leader of a cell.
    Cell(CellId),
    /// The leader of the named agent's home cell.
    Agent(String),
    /// The named node, or the edge's own node if the name is empty.
    Node(String),
}

impl Target {
    /// Validates a conversation ID and targets the conversation's cell.
    pub fn conversation(id: &str) -> Result<Self, Refusal> {
        validate::conversation(id).map(Self::from)
    }

    /// Validates a node name and targets that node.
    pub fn node(name: &str) -> Result<Self, Refusal> {
        validate::name_or_empty("node", name)?;
        Ok(Self::Node(name.to_owned()))
    }
}

impl From<ConversationId> for Target {
    fn from(conversation: ConversationId) -> Self {
        Self::Cell(conversation.cell)
    }
}

/// Validates a request at the edge and returns its target.
pub type Route<R> = fn(&R) -> Result<Target, Refusal>;

/// Executes a request with the context `C`. The call holds the deadline, the trace and the origin.
pub type Handler<C, R> = for<'a> fn(
    &'a C,
    &'a R,
    &'a ForwardCall,
) -> BoxFuture<'a, Result<<R as Rpc>::Response, Refusal>>;

/// A [`Route`] that decodes the request itself, and also returns it encoded again. Encoding drops
/// unknown and repeated fields, so only validated bytes travel between nodes.
pub type ErasedRoute = Arc<dyn Fn(&ForwardCall) -> Result<(Target, Bytes), Refusal> + Send + Sync>;

/// A [`Handler`] that calls [`decode`] and [`respond`] itself, and so needs no second future.
pub type EncodedHandler<C> = for<'a> fn(&'a C, &'a ForwardCall) -> BoxFuture<'a, CallResult>;

/// Returns the cell whose data a service's call concerns, or `None` if it names none.
pub type CellOf<C> = fn(&C, &ForwardCall) -> Option<u32>;

type ErasedHandler<C> =
    Box<dyn for<'a> Fn(&'a C, &'a ForwardCall) -> BoxFuture<'a, CallResult> + Send + Sync>;

struct Entry<C> {
    read_only: bool,
    route: Option<ErasedRoute>,
    cell_of: Option<CellOf<C>>,
    handler: ErasedHandler<C>,
}

/// The methods that run with the context `C`, such as a cell's leader.
pub struct Handlers<C>(BTreeMap<&'static str, Entry<C>>);

impl<C: Send + Sync + 'static> Handlers<C> {
    /// Collects the methods that the given functions declare.
    ///
    /// # Panics
    ///
    /// Panics if a method is declared twice.
    pub fn new(declarations: &[fn(&mut Self)]) -> Self {
        let mut handlers = Self(BTreeMap::new());
        for declare in declarations {
            declare(&mut handlers);
        }
        handlers
    }

    /// Declares a method that the edge forwards to the target that `route` returns.
    pub fn routed<R: Rpc>(&mut self, route: Route<R>, handler: Handler<C, R>) {
        let route: ErasedRoute = Arc::new(move |call| {
            let request = decode(call)?;
            Ok((route(&request)?, encode(&request)))
        });
        self.insert(R::PATH, R::READ_ONLY, Some(route), erase(handler));
    }

    /// Declares a method without a route. It either runs on the edge, or is called by other
    /// handlers and nodes, which choose the target themselves.
    pub fn add<R: Rpc>(&mut self, handler: Handler<C, R>) {
        self.insert(R::PATH, R::READ_ONLY, None, erase(handler));
    }

    /// Like [`Self::add`], for the method with this path and [`Rpc::READ_ONLY`].
    pub fn add_encoded(&mut self, path: &'static str, read_only: bool, handler: EncodedHandler<C>) {
        self.insert(path, read_only, None, Box::new(handler));
    }

    /// Makes a service's method, which is already declared, run on the leader of a cell.
    pub fn set_cell(&mut self, path: &'static str, cell_of: CellOf<C>) {
        if let Some(entry) = self.0.get_mut(path) {
            entry.cell_of = Some(cell_of);
        }
    }

    fn insert(
        &mut self,
        path: &'static str,
        read_only: bool,
        route: Option<ErasedRoute>,
        handler: ErasedHandler<C>,
    ) {
        let previous = self.0.insert(path, Entry { read_only, route, cell_of: None, handler });
        assert!(previous.is_none(), "{path} is declared twice");
    }

    /// Returns true if the method with this path is declared.
    pub fn contains(&self, path: &str) -> bool {
        self.0.contains_key(path)
    }

    /// Runs the handler of a call.
    ///
    /// # Errors
    ///
    /// Returns the handler's refusal, `MESSAGE_MALFORMED` if the request cannot be decoded,
    /// `FIELD_INVALID` if a field breaks its `limit` option, or `INTERNAL` if the method is not
    /// declared here.
    pub fn call<'a>(&self, context: &'a C, call: &'a ForwardCall) -> BoxFuture<'a, CallResult> {
        match self.0.get(call.method.as_str()) {
            Some(entry) => (entry.handler)(context, call),
            None => {
                let message = format!("the call's target does not handle {}", call.method);
                Box::pin(std::future::ready(Err(internal(message))))
            }
        }
    }
}

/// Wraps a handler in the decoding and encoding of its messages. This is compiled once for each RPC,
/// so anything that does not need the types belongs in [`Handlers::call`].
fn erase<C: Send + Sync + 'static, R: Rpc>(handler: Handler<C, R>) -> ErasedHandler<C> {
    Box::new(move |context, call| {
        Box::pin(async move {
            let request = decode::<R>(call)?;
            respond::<R>(handler(context, &request, call).await)
        })
    })
}

/// Encodes the result of a handler.
///
/// # Errors
///
/// Returns the handler's refusal.
pub fn respond<R: Rpc>(result: Result<R::Response, Refusal>) -> CallResult {
    match result {
        Ok(response) => Ok(encode(&response)),
        Err(refused) => Err(refused),
    }
}

/// Decodes a call's request, and checks the limits that its `.proto` file declares.
///
/// # Errors
///
/// Returns `MESSAGE_MALFORMED` if the payload is not an `R`, or `FIELD_INVALID`.
pub fn decode<R: Rpc>(call: &ForwardCall) -> Result<R, Refusal> {
    let request: R = call.request().ok_or_else(message_malformed)?;
    request.check_limits(field_limits::check)?;
    Ok(request)
}

/// [`Handlers`] together with their context.
pub trait BoundHandlers: Send + Sync {
    /// Runs the handler of a call.
    fn call<'a>(&'a self, call: &'a ForwardCall) -> BoxFuture<'a, CallResult>;

    /// Returns the cell whose leader should run the handler, if there is one.
    fn cell_of(&self, call: &ForwardCall) -> Option<u32>;
}

impl<C: Send + Sync + 'static> BoundHandlers for (Handlers<C>, C) {
    fn call<'a>(&'a self, call: &'a ForwardCall) -> BoxFuture<'a, CallResult> {
        self.0.call(&self.1, call)
    }

    fn cell_of(&self, call: &ForwardCall) -> Option<u32> {
        let (handlers, context) = self;
        let cell_of = handlers.0.get(call.method.as_str())?.cell_of?;
        cell_of(context, call)
    }
}

/// How the edge executes a method.
#[derive(Clone)]
pub enum Dispatch {
    /// The handler runs on the edge, unless the call [names a cell](BoundHandlers::cell_of). It may
    /// call other nodes, for example to merge all cells' data.
    Local(Arc<dyn BoundHandlers>),
    /// The edge forwards the encoded request to the route's target.
    Forward(ErasedRoute),
}

/// A unary RPC that clients can call.
#[derive(Clone)]
pub struct Method {
    /// The gRPC path, such as `/antiphon.api.v1.ConversationService/Send`.
    pub path: &'static str,
    /// True if the method has no side effects.
    pub read_only: bool,
    /// Where the handler runs.
    pub dispatch: Dispatch,
}

/// Opens a server stream on the edge, and returns its encoded responses. A refusal ends the stream.
pub type StreamHandler =
    Arc<dyn Fn(&ForwardCall) -> Result<BoxStream<'static, CallResult>, Refusal> + Send + Sync>;

/// Every unary RPC and every stream of a service that clients can call, by gRPC path. Adding a path
/// twice panics.
#[derive(Clone, Default)]
pub struct MethodTable {
    methods: BTreeMap<&'static str, Method>,
    streams: BTreeMap<&'static str, StreamHandler>,
    /// The schemas of the services, without that of the engine's own API.
    schemas: Vec<&'static Schema>,
}

impl MethodTable {
    /// Publishes a service's schema, which holds the access rules of its RPCs.
    pub fn add_schema(&mut self, schema: &'static Schema) {
        self.schemas.push(schema);
    }

    /// Adds the methods, the streams and the schemas of another table.
    pub fn extend(&mut self, other: &Self) {
        self.schemas.extend(&other.schemas);
        for method in other.iter() {
            self.insert(method.path, method.read_only, method.dispatch.clone());
        }
        for (path, handler) in other.streams() {
            self.add_stream(path, handler.clone());
        }
    }

    /// Returns the schema of every public package, starting with `antiphon.api.v1`.
    pub fn schemas(&self) -> impl Iterator<Item = &'static Schema> + '_ {
        std::iter::once(&proto_api::v1::SCHEMA).chain(self.schemas.iter().copied())
    }

    /// Adds all methods of `handlers`, to run on the edge with `context`.
    pub fn add_local<C: Send + Sync + 'static>(&mut self, handlers: Handlers<C>, context: C) {
        let bound = Arc::new((handlers, context));
        for (path, entry) in &bound.0.0 {
            self.insert(path, entry.read_only, Dispatch::Local(bound.clone()));
        }
    }

    /// Adds the methods of `handlers` that have a route. The others stay unreachable for clients.
    pub fn add_routed<C>(&mut self, handlers: &Handlers<C>) {
        for (path, entry) in &handlers.0 {
            if let Some(route) = &entry.route {
                self.insert(path, entry.read_only, Dispatch::Forward(route.clone()));
            }
        }
    }

    /// Adds the server stream with this gRPC path.
    pub fn add_stream(&mut self, path: &'static str, handler: StreamHandler) {
        let previous = self.streams.insert(path, handler);
        assert!(previous.is_none(), "{path} is declared twice");
    }

    fn insert(&mut self, path: &'static str, read_only: bool, dispatch: Dispatch) {
        let previous = self.methods.insert(path, Method { path, read_only, dispatch });
        assert!(previous.is_none(), "{path} is declared twice");
    }

    /// Returns the method with this gRPC path.
    pub fn get(&self, path: &str) -> Option<&Method> {
        self.methods.get(path)
    }

    /// Returns all methods, ordered by path.
    pub fn iter(&self) -> impl Iterator<Item = &Method> {
        self.methods.values()
    }

    /// Returns all server streams with their paths, ordered by path.
    pub fn streams(&self) -> impl Iterator<Item = (&'static str, &StreamHandler)> {
        self.streams.iter().map(|(path, handler)| (*path, handler))
    }
}

#[cfg(test)]
mod tests {
    use proto_api::v1::{GetLayoutRequest, GetLayoutResponse};

    use super::*;

    #[test]
    fn route_drops_unknown_fields() {
        let handlers = Handlers::<()>::new(&[|handlers| {
            handlers.routed::<GetLayoutRequest>(
                |_| Ok(Target::Control),
                |(), _, _| Box::pin(async { Ok(GetLayoutResponse::default()) }),
            );
        }]);
        let route = handlers.0[GetLayoutRequest::PATH].route.clone().unwrap();
        let padded = ForwardCall {
            // Field 15, which the request does not have, with three bytes.
            payload: Bytes::from_static(b"\x7a\x03pad"),
            ..ForwardCall::new(&GetLayoutRequest::default())
        };
        assert_eq!(route(&padded), Ok((Target::Control, Bytes::new())));
    }
}
