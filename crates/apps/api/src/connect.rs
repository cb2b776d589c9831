//! HTTP/JSON for every RPC, by the [Connect protocol](https://connectrpc.com/docs/protocol/).
//!
//! This layer translates a Connect request into a gRPC request, and the response back, so that
//! authentication, limits and metrics exist only once. The body is translated when the inner service
//! reads it, so a request that is refused for its credential is never parsed. The layer also serves
//! `/openapi.json`.

mod compression;
#[cfg(test)]
mod connect_test;
mod errors;
mod json;
#[cfg(test)]
mod json_test;
mod messages;
mod openapi;

use std::convert::Infallible;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};

use bytes::Bytes;
use futures::future::{BoxFuture, Either};
use futures::stream;
use http_body_util::BodyExt as _;
use ports::requests::errors::{field_invalid, internal, status};
use prost_reflect::{DescriptorPool, MessageDescriptor, MethodDescriptor};
use proto_api::rpc::Schema;
use proto_api::session::SESSION_HEADER;
use tonic::codegen::http::header::{ALLOW, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE};
use tonic::codegen::http::{self, HeaderMap, HeaderValue, Method, StatusCode, Version};
use tonic::service::AxumBody;
use tonic::{Code, Status};
use tower::{Layer, Service, ServiceExt as _};

use self::json::JsonWriter;
use self::messages::{END_STREAM, Encoding, Envelopes, envelope};

type Request = http::Request<AxumBody>;
type Response = http::Response<AxumBody>;

const OPENAPI_PATH: &str = "/openapi.json";
const JSON: &str = "application/json";

/// The public schemas. They are parsed on first use, because many nodes serve only gRPC.
struct Schemas {
    schemas: Vec<&'static Schema>,
    pool: OnceLock<DescriptorPool>,
    json: OnceLock<JsonWriter>,
    openapi: OnceLock<Bytes>,
}

impl Schemas {
    fn pool(&self) -> &DescriptorPool {
        self.pool.get_or_init(|| {
            let mut pool = DescriptorPool::new();
            for schema in &self.schemas {
                let added = pool.decode_file_descriptor_set(schema.descriptors);
                added.expect("the build script has compiled these descriptors");
            }
            pool
        })
    }

    fn json(&self) -> &JsonWriter {
        self.json.get_or_init(|| JsonWriter::new(self.pool()))
    }

    fn method(&self, path: &str) -> Option<MethodDescriptor> {
        let (service, method) = path.strip_prefix('/')?.split_once('/')?;
        let service = self.pool().get_service_by_name(service)?;
        service.methods().find(|known| known.name() == method)
    }
}

/// A layer that serves the Connect protocol in front of a gRPC service.
#[derive(Clone)]
pub(crate) struct ConnectLayer(Arc<Schemas>);

impl ConnectLayer {
    /// Creates the layer for the RPCs of `schemas`.
    pub(crate) fn new(schemas: impl Iterator<Item = &'static Schema>) -> Self {
        Self(Arc::new(Schemas {
            schemas: schemas.collect(),
            pool: OnceLock::new(),
            json: OnceLock::new(),
            openapi: OnceLock::new(),
        }))
    }
}

impl<S> Layer<S> for ConnectLayer {
    type Service = Connect<S>;

    fn layer(&self, inner: S) -> Connect<S> {
        Connect { schemas: self.0.clone(), inner }
    }
}

/// The service that [`ConnectLayer`] creates.
#[derive(Clone)]
pub(crate) struct Connect<S> {
    schemas: Arc<Schemas>,
    inner: S,
}

impl<S> Service<Request> for Connect<S>
where
    S: Service<Request, Response = Response, Error = Infallible> + Clone + Send + 'static,
    S::Future: Send,
{
    type Response = Response;
    type Error = Infallible;
    type Future = Either<S::Future, BoxFuture<'static, Result<Response, Infallible>>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: Request) -> Self::Future {
        if content_type(request.headers()).starts_with("application/grpc") {
            return Either::Left(self.inner.call(request));
        }
        let (schemas, inner) = (self.schemas.clone(), self.inner.clone());
        Either::Right(Box::pin(async move { Ok(serve(&schemas, inner, request).await) }))
    }
}

/// Returns the media type without its parameters.
fn content_type(headers: &HeaderMap) -> &str {
    let value = headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok());
    value.and_then(|value| value.split(';').next()).unwrap_or_default().trim()
}

async fn serve<S>(schemas: &Arc<Schemas>, inner: S, request: Request) -> Response
where
    S: Service<Request, Response = Response, Error = Infallible>,
{
    if request.uri().path() == OPENAPI_PATH && request.method() == Method::GET {
        let document = || openapi::document(schemas.pool(), &schemas.schemas).to_string().into();
        return response(JSON, schemas.openapi.get_or_init(document).clone());
    }
    let request = if content_type(request.headers()).starts_with("application/connect+") {
        request
    } else {
        messages::prefetch(request).await
    };
    let Some(method) = schemas.method(request.uri().path()) else {
        let message = format!("no RPC has this path; {OPENAPI_PATH} lists the RPCs");
        return errors::protocol_error(StatusCode::NOT_FOUND, &message);
    };
    if request.method() != Method::POST {
        let mut refused =
            errors::protocol_error(StatusCode::METHOD_NOT_ALLOWED, "call an RPC with POST");
        refused.headers_mut().insert(ALLOW, HeaderValue::from_static("POST"));
        return refused;
    }
    let streaming = method.is_client_streaming() || method.is_server_streaming();
    let requested = content_type(request.headers());
    let mut encodings = [Encoding::Json, Encoding::Proto].into_iter();
    let Some(encoding) =
        encodings.find(|one| one.content_type(streaming).eq_ignore_ascii_case(requested))
    else {
        let message =
            format!("set the content-type header to {}", Encoding::Json.content_type(streaming));
        return errors::protocol_error(StatusCode::UNSUPPORTED_MEDIA_TYPE, &message);
    };
    let may_compress = compression::is_allowed(&method, request.headers());
    let grpc = match to_grpc(request, &method, encoding, streaming) {
        Ok(request) => {
            let Ok(grpc) = inner.oneshot(request).await;
            grpc
        }
        Err(refused) => refused.into_http(),
    };
    if streaming {
        return stream_response(schemas.clone(), grpc, &method, encoding);
    }
    let token = grpc.headers().get(SESSION_HEADER).cloned();
    let mut response = match unary_response(schemas, grpc, &method, encoding).await {
        Ok(response) if may_compress => compression::apply(response).await,
        Ok(response) => response,
        Err(failed) => errors::unary(&failed),
    };
    if let Some(token) = token {
        response.headers_mut().insert(SESSION_HEADER, token);
    }
    response
}

/// Translates the headers of a request, and wraps its body in a translator.
fn to_grpc(
    request: Request,
    method: &MethodDescriptor,
    encoding: Encoding,
    streaming: bool,
) -> Result<Request, Status> {
    let (mut parts, body) = request.into_parts();
    let headers = &mut parts.headers;
    for name in [CONTENT_ENCODING.as_str(), "connect-content-encoding"] {
        if headers.get(name).is_some_and(|value| value != "identity") {
            return Err(Status::unimplemented("compressed requests are not supported"));
        }
    }
    if let Some(timeout) = headers.remove("connect-timeout-ms") {
        let invalid = || status(field_invalid("connect-timeout-ms", "must be a positive number"));
        let millis = timeout.to_str().ok().and_then(|text| text.parse::<u64>().ok());
        // gRPC allows eight digits.
        let millis = millis.filter(|millis| *millis > 0).ok_or_else(invalid)?.min(99_999_999);
        headers.insert("grpc-timeout", format!("{millis}m").parse().map_err(|_| invalid())?);
    }
    for name in [CONTENT_LENGTH.as_str(), "grpc-encoding", "grpc-accept-encoding"] {
        headers.remove(name);
    }
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    parts.version = Version::HTTP_2;
    parts.extensions.insert(crate::grpc_web::HalfDuplex);
    let limit = crate::server::receive_limit(parts.uri.path());
    let meter = crate::server::BodyMeter::default();
    let body = meter.wrap(body);
    parts.extensions.insert(meter);
    let body = request_body(body, method.input(), limit, encoding, streaming);
    Ok(Request::from_parts(parts, body))
}

/// Translates a body with `input` messages of at most `limit` bytes as it is read.
fn request_body(
    body: AxumBody,
    input: MessageDescriptor,
    limit: usize,
    encoding: Encoding,
    streaming: bool,
) -> AxumBody {
    if streaming {
        AxumBody::from_stream(stream::try_unfold(
            Envelopes::new(body, limit),
            move |mut envelopes| {
                let input = input.clone();
                async move {
                    let Some(message) = envelopes.next().await? else {
                        return Ok::<_, Status>(None);
                    };
                    Ok(Some((envelope(0, &encoding.decode(&input, message)?), envelopes)))
                }
            },
        ))
    } else {
        AxumBody::from_stream(stream::once(async move {
            let message = messages::read_whole(body, &input, limit, encoding).await?;
            Ok::<_, Status>(envelope(0, &message))
        }))
    }
}

/// Returns the failure that gRPC headers or trailers report, if any.
fn failure(headers: &HeaderMap) -> Option<Status> {
    Status::from_header_map(headers).filter(|status| status.code() != Code::Ok)
}

async fn unary_response(
    schemas: &Schemas,
    grpc: Response,
    method: &MethodDescriptor,
    encoding: Encoding,
) -> Result<Response, Status> {
    if let Some(failed) = failure(grpc.headers()) {
        return Err(failed);
    }
    let collected =
        grpc.into_body().collect().await.map_err(|error| Status::from_error(error.into()))?;
    if let Some(failed) = collected.trailers().and_then(failure) {
        return Err(failed);
    }
    let framed = collected.to_bytes();
    if framed.len() < messages::PREFIX_BYTES {
        return Err(status(internal("the RPC returned no message")));
    }
    let message = framed.slice(messages::PREFIX_BYTES..);
    let message = encoding.encode(schemas.json(), &method.output(), message)?;
    Ok(response(encoding.content_type(false), message))
}

/// Translates a stream's messages, and ends it with a message that holds its error, if any.
fn stream_response(
    schemas: Arc<Schemas>,
    grpc: Response,
    method: &MethodDescriptor,
    encoding: Encoding,
) -> Response {
    if let Some(failed) = failure(grpc.headers()) {
        return response(
            encoding.content_type(true),
            envelope(END_STREAM, &errors::end_of_stream(Some(&failed))),
        );
    }
    let output = method.output();
    let envelopes = Envelopes::new(grpc.into_body(), usize::MAX);
    let body = stream::unfold(Some(envelopes), move |envelopes| {
        let (schemas, output) = (schemas.clone(), output.clone());
        async move {
            let mut envelopes = envelopes?;
            let next = envelopes.next().await.transpose();
            let failed =
                match next.map(|message| encoding.encode(schemas.json(), &output, message?)) {
                    Some(Ok(message)) => {
                        return Some((Ok::<_, Infallible>(envelope(0, &message)), Some(envelopes)));
                    }
                    Some(Err(failed)) => Some(failed),
                    None => failure(&envelopes.trailers),
                };
            Some((Ok(envelope(END_STREAM, &errors::end_of_stream(failed.as_ref()))), None))
        }
    });
    response(encoding.content_type(true), AxumBody::from_stream(body))
}

fn response(content_type: &'static str, body: impl Into<AxumBody>) -> Response {
    let mut response = Response::new(body.into());
    let headers = [
        ("content-type", content_type),
        ("cache-control", "no-store"),
        ("x-content-type-options", "nosniff"),
    ];
    for (name, value) in headers {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}
