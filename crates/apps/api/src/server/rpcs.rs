//! Serves the API's RPCs over gRPC.
//!
//! One untyped service handles every unary RPC in the method table, and another the streams of
//! services. The engine's streams are the hot path, so they stay typed and decode each message only
//! once.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::future::{Ready, ready};

use bytes::Bytes;
use futures::future::BoxFuture;
use grpc::codec::{RawBytes, SmallBuffers};
use ports::Caller;
use ports::requests::errors::status;
use ports::requests::limits;
use ports::requests::methods::{Method, MethodTable, StreamHandler};
use proto_api::rpc::Rpc as _;
use proto_api::session::SESSION_HEADER;
use proto_api::v1::{CloseRequest, SendRequest, WatchRealtimeStatsRequest};
use tonic::body::Body;
use tonic::codec::Codec;
use tonic::codegen::http;
use tonic::server::{Grpc, ServerStreamingService, StreamingService, UnaryService};
use tonic::service::{AxumBody, AxumRouter};
use tonic::{Request, Response, Status, Streaming};

use super::WriteBudget;
use super::proxies::with_heartbeats;
use crate::edge::{Edge, Responses, service_stream, stats_stream};

/// A service whose requests contain a whole routing configuration.
const CLUSTER_SERVICE: &str = "antiphon.api.v1.ClusterService";
/// The other service whose requests contain a whole routing configuration.
const CONFIG_EDITOR_SERVICE: &str = "antiphon.console.v1.ConfigEditorService";
/// The methods with which a customer continues a conversation or a ticket.
const REPLIES: [&str; 2] =
    [SendRequest::PATH, "/antiphon.tickets.v1.TicketService/ReplyToMyTicket"];

/// Adds a route for each method in the table and for each stream.
pub(super) fn add_routes(mut router: AxumRouter, edge: &Edge, methods: &MethodTable) -> AxumRouter {
    let rpcs = methods.schemas().flat_map(|schema| schema.rpcs);
    let linearizable = BTreeSet::from_iter(rpcs.filter(|rpc| rpc.linearizable).map(|rpc| rpc.path));
    for method in methods.iter() {
        let reads_replicas = method.read_only && !linearizable.contains(method.path);
        let service = Unary { edge: edge.clone(), method: method.clone(), reads_replicas };
        router = route(router, method.path, service, |service, request| {
            let mut server = server(RawBytes, &request);
            Box::pin(async move { server.unary(service, request).await })
        });
    }
    for (path, handler) in methods.streams() {
        let service = ServiceStream { edge: edge.clone(), path, handler: handler.clone() };
        router = route(router, path, service, |service, request| {
            let mut server = server(RawBytes, &request);
            Box::pin(async move { server.server_streaming(service, request).await })
        });
    }
    let path = "/antiphon.api.v1.ConversationService/StreamConversation";
    router = route(router, path, edge.clone(), |edge, request| {
        let service = StartStream(edge, Edge::stream_conversation);
        let mut server = server(SmallBuffers::default(), &request);
        Box::pin(async move { server.streaming(service, request).await })
    });
    let path = "/antiphon.api.v1.AgentService/AgentSession";
    router = route(router, path, edge.clone(), |edge, request| {
        let service = StartStream(edge, Edge::agent_session);
        let mut server = server(SmallBuffers::default(), &request);
        Box::pin(async move { server.streaming(service, request).await })
    });
    let path = "/antiphon.api.v1.SupervisorService/WatchRealtimeStats";
    route(router, path, edge.clone(), |edge, request| {
        let service = StartStream(edge, |edge, request: Request<WatchRealtimeStatsRequest>| {
            let caller = request.extensions().get::<Caller>();
            let principal = caller.and_then(|caller| caller.principal.as_ref());
            stats_stream::start(edge, *request.get_ref(), principal)
        });
        let mut server = server(SmallBuffers::default(), &request);
        Box::pin(async move { server.server_streaming(service, request).await })
    })
}

/// Returns the maximum size in bytes of a request to the RPC at `path`.
pub(crate) fn receive_limit(path: &str) -> usize {
    let path = path.trim_start_matches('/');
    if path.starts_with(CLUSTER_SERVICE) || path.starts_with(CONFIG_EDITOR_SERVICE) {
        limits::RECEIVE_CLUSTER_BYTES_MAX
    } else {
        limits::RECEIVE_BYTES_MAX
    }
}

type HttpRequest = http::Request<AxumBody>;

/// Routes `path` to `serve`, which receives a clone of `state` with each request.
fn route<S: Clone + Send + Sync + 'static>(
    router: AxumRouter,
    path: &str,
    state: S,
    serve: fn(S, HttpRequest) -> BoxFuture<'static, http::Response<Body>>,
) -> AxumRouter {
    let service = tower::service_fn(move |request: HttpRequest| {
        futures::FutureExt::map(serve(state.clone(), request), Ok::<_, Infallible>)
    });
    router.route_service(path, service)
}

/// Returns the gRPC framing for one request, with the size limits of its RPC.
fn server<C: Codec>(codec: C, request: &HttpRequest) -> Grpc<C> {
    Grpc::new(codec)
        .max_decoding_message_size(receive_limit(request.uri().path()))
        .max_encoding_message_size(limits::SEND_BYTES_MAX)
}

/// Executes one method of the table.
#[derive(Clone)]
struct Unary {
    edge: Edge,
    method: Method,
    /// True if this node's replicas may serve it.
    reads_replicas: bool,
}

impl UnaryService<Bytes> for Unary {
    type Response = Bytes;
    type Future = BoxFuture<'static, Result<Response<Bytes>, Status>>;

    fn call(&mut self, request: Request<Bytes>) -> Self::Future {
        let Self { edge, method, reads_replicas } = self.clone();
        let (metadata, mut extensions, payload) = request.into_parts();
        let caller = extensions.remove::<Caller>().unwrap_or_default();
        let write_budget = extensions.remove::<WriteBudget>();
        Box::pin(async move {
            // A customer can always end their conversation, which stores little and only once.
            let is_charged = !method.read_only && method.path != CloseRequest::PATH;
            if is_charged && let Some(budget) = write_budget {
                budget.charge(payload.len(), REPLIES.contains(&method.path)).map_err(status)?;
            }
            let (result, token) =
                edge.call_in_session(&method, reads_replicas, payload, &metadata, caller).await;
            let mut result = result.map(Response::new).map_err(status);
            let metadata = match &mut result {
                Ok(response) => response.metadata_mut(),
                Err(status) => status.metadata_mut(),
            };
            if let Ok(token) = token.to_string().parse() {
                metadata.insert(SESSION_HEADER, token);
            }
            result
        })
    }
}

/// Starts one stream of the table.
#[derive(Clone)]
struct ServiceStream {
    edge: Edge,
    path: &'static str,
    handler: StreamHandler,
}

impl ServerStreamingService<Bytes> for ServiceStream {
    type Response = Bytes;
    type ResponseStream = Responses<Bytes>;
    type Future = Ready<Result<Response<Responses<Bytes>>, Status>>;

    fn call(&mut self, request: Request<Bytes>) -> Self::Future {
        let (_, mut extensions, payload) = request.into_parts();
        let caller = extensions.remove::<Caller>().unwrap_or_default();
        respond(service_stream::start(&self.edge, self.path, &self.handler, payload, caller))
    }
}

/// Answers a call with its stream. Every stream passes through here, and so gets heartbeats.
fn respond<Out: Default + Send + 'static>(
    started: Result<Responses<Out>, Status>,
) -> Ready<Result<Response<Responses<Out>>, Status>> {
    ready(started.map(with_heartbeats).map(Response::new))
}

/// Starts a stream of `Out` messages for a request with the body `In`.
struct StartStream<In, Out>(Edge, fn(&Edge, Request<In>) -> Result<Responses<Out>, Status>);

impl<In, Out: Default + Send + 'static> StreamingService<In> for StartStream<Streaming<In>, Out> {
    type Response = Out;
    type ResponseStream = Responses<Out>;
    type Future = Ready<Result<Response<Responses<Out>>, Status>>;

    fn call(&mut self, request: Request<Streaming<In>>) -> Self::Future {
        respond(self.1(&self.0, request))
    }
}

impl<In, Out: Default + Send + 'static> ServerStreamingService<In> for StartStream<In, Out> {
    type Response = Out;
    type ResponseStream = Responses<Out>;
    type Future = Ready<Result<Response<Responses<Out>>, Status>>;

    fn call(&mut self, request: Request<In>) -> Self::Future {
        respond(self.1(&self.0, request))
    }
}
