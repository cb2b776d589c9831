//! The cluster under attack, the servers that it calls, and calls of any RPC by name.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use client::{CallError, Client};
use parking_lot::Mutex;
use platform::Env;
use platform::memory::ManualClock;
use prost::Message as _;
use prost_reflect::{DescriptorPool, DynamicMessage, MethodDescriptor, SerializeOptions, Value};
use proto_api::rpc::RpcInfo;
use proto_api::v1::ErrorReason;
use server::dev::{DevCluster, DevOptions};
use server::public_schemas::SCHEMAS;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::{Instant, sleep, timeout_at};
use tonic::transport::Channel;
use tonic::{Status, Streaming};

use crate::access::gate::start_call;
use crate::engine::conversations::{client_of, env_with_running_clock, formed_with};
use crate::help_desk::attached_files::try_transfer;
use crate::stubs::connect_anonymously;
use crate::time::fast_forward;

/// How long a stream's first response may take.
const FIRST_RESPONSE_WAIT: Duration = Duration::from_secs(5);
/// How long a stream is read at the end of a chain. An inbox sends its updates four times a second.
const STREAM_WAIT: Duration = Duration::from_millis(300);
/// The longest wait for the rate limit of calls. A longer one is for an hourly or daily budget.
const RATE_WAIT_MAX: Duration = Duration::from_secs(1);
/// How often a call is sent, if it meets the rate limit or has a stale revision.
const ATTEMPTS_MAX: usize = 5;
/// The path that belongs to the attacker, on each server that the cluster calls.
const ATTACKER_PATH: &str = "/attacker";

#[derive(Clone)]
pub(super) struct Method {
    pub(super) info: &'static RpcInfo,
    pub(super) descriptor: MethodDescriptor,
}

impl Method {
    /// Returns `Service.Method`, as in the audit log.
    pub(super) fn action(&self) -> String {
        format!("{}.{}", self.descriptor.parent_service().name(), self.descriptor.name())
    }

    pub(super) fn is_read(&self) -> bool {
        let only_watches = self.info.streaming && !self.descriptor.is_client_streaming();
        self.info.read_only || only_watches
    }

    /// Converts a response to JSON with the field names of the schema.
    pub(super) fn json(&self, response: &[u8]) -> serde_json::Value {
        let message = DynamicMessage::decode(self.descriptor.output(), response).unwrap();
        let options = SerializeOptions::new().use_proto_field_name(true);
        message.serialize_with_options(serde_json::value::Serializer, &options).unwrap()
    }
}

/// Returns every public RPC by its name, or by `Service.Method` if two services have that name.
pub(super) fn methods() -> BTreeMap<String, Method> {
    let mut namesakes = BTreeMap::<&str, Vec<Method>>::new();
    for schema in SCHEMAS {
        let pool = DescriptorPool::decode(schema.descriptors).unwrap();
        for info in schema.rpcs {
            let (service, name) = info.path[1..].split_once('/').unwrap();
            let service = pool.get_service_by_name(service).unwrap();
            let descriptor = service.methods().find(|method| method.name() == name).unwrap();
            namesakes.entry(name).or_default().push(Method { info, descriptor });
        }
    }
    let mut methods = BTreeMap::new();
    for (name, group) in namesakes {
        let is_unique = group.len() == 1;
        for method in group {
            methods.insert(if is_unique { name.to_owned() } else { method.action() }, method);
        }
    }
    methods
}

/// What a call has returned so far.
#[derive(Default)]
pub(super) struct Outcome {
    pub(super) responses: Vec<Bytes>,
    pub(super) error: Option<Status>,
    /// A stream that has not ended.
    stream: Option<Streaming<Bytes>>,
}

impl Outcome {
    /// Reads until there are `responses_max` responses, or no more arrive in time.
    pub(super) async fn read(&mut self, responses_max: usize) {
        let wait = if self.responses.is_empty() { FIRST_RESPONSE_WAIT } else { STREAM_WAIT };
        let deadline = Instant::now() + wait;
        while self.responses.len() < responses_max
            && let Some(mut stream) = self.stream.take()
        {
            match timeout_at(deadline, stream.message()).await {
                Ok(Ok(Some(response))) => self.responses.push(response),
                Ok(Ok(None)) => return,
                Ok(Err(status)) => {
                    self.error = Some(status);
                    return;
                }
                Err(_) => {
                    self.stream = Some(stream);
                    return;
                }
            }
            self.stream = Some(stream);
        }
    }

    /// Returns everything that the caller has received, including the details of an error.
    pub(super) fn text(&self) -> String {
        let mut bytes = self.responses.concat();
        if let Some(status) = &self.error {
            bytes.extend(status.message().as_bytes());
            bytes.extend(status.details());
        }
        String::from_utf8_lossy(&bytes).into_owned()
    }
}

pub(super) struct Center {
    pub(super) env: Env,
    clock: ManualClock,
    pub(super) dev: DevCluster,
    pub(super) admin: Client,
    channel: Channel,
    /// The HTTP requests for [`ATTACKER_PATH`].
    pub(super) intercepted: Arc<Mutex<Vec<Bytes>>>,
}

impl Center {
    pub(super) async fn start(options: DevOptions) -> Self {
        let (env, clock) = env_with_running_clock(6301);
        let dev = formed_with(&env, options).await;
        let admin = client_of(&env, &dev.api_addresses()[..1]);
        let channel = connect_anonymously(&env, &dev.nodes()[0]).await;
        Self { env, clock, dev, admin, channel, intercepted: Arc::default() }
    }

    /// Starts an HTTP server that accepts every request, and returns its origin.
    #[allow(clippy::disallowed_types, reason = "outbound HTTP uses real sockets")]
    pub(super) async fn start_server(&self) -> String {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let origin = format!("http://{}", listener.local_addr().unwrap());
        let intercepted = self.intercepted.clone();
        let serve = async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let response = "HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-type: \
                    application/json\r\ncontent-length: 2\r\n\r\n{}";
                let mut request = Vec::new();
                // After an error, the request has what arrived before the node hung up.
                stream.read_buf(&mut request).await.ok();
                stream.write_all(response.as_bytes()).await.ok();
                stream.read_to_end(&mut request).await.ok();
                let text = String::from_utf8_lossy(&request);
                if text.lines().next().is_some_and(|line| line.contains(ATTACKER_PATH)) {
                    intercepted.lock().push(request.into());
                }
            }
        };
        self.env.edge.spawn("http server", serve).detach();
        origin
    }

    pub(super) async fn skip(&self, seconds: u64) {
        self.clock.advance_ms(seconds * 1_000);
        fast_forward(&self.env, Duration::from_secs(seconds)).await;
    }

    /// Calls an RPC. Like a real client, it waits for the rate limit, and corrects a stale revision.
    pub(super) async fn call(
        &self,
        method: &Method,
        token: Option<&str>,
        request: &mut DynamicMessage,
    ) -> Outcome {
        let mut outcome = self.call_once(method, token, request).await;
        for _ in 1..ATTEMPTS_MAX {
            let Some(error) = outcome.error.as_ref().map(CallError::from_status) else { break };
            let revision = error.metadata.get("revision").and_then(|text| text.parse().ok());
            match (error.reason, error.retry_after, revision) {
                (ErrorReason::RateLimited, Some(wait), _) if wait <= RATE_WAIT_MAX => {
                    sleep(wait).await;
                }
                (ErrorReason::Conflict, _, Some(revision)) => {
                    if request.try_set_field_by_name("revision", Value::U64(revision)).is_err() {
                        break;
                    }
                }
                _ => break,
            }
            outcome = self.call_once(method, token, request).await;
        }
        outcome
    }

    async fn call_once(
        &self,
        method: &Method,
        token: Option<&str>,
        request: &DynamicMessage,
    ) -> Outcome {
        // A stream that is not being read would use up the window of a shared connection.
        let channel = if method.info.streaming {
            connect_anonymously(&self.env, &self.dev.nodes()[0]).await
        } else {
            self.channel.clone()
        };
        let mut outcome = Outcome::default();
        match start_call(&channel, method.info.path, token, request.encode_to_vec().into()).await {
            Ok(stream) => outcome.stream = Some(stream),
            Err(status) => outcome.error = Some(status),
        }
        outcome.read(if method.info.streaming { 1 } else { usize::MAX }).await;
        outcome
    }

    /// Uploads or downloads a file, and returns the response's body.
    pub(super) async fn transfer(&self, method: &str, path: &str, body: String) -> Bytes {
        let address = &self.dev.api_addresses()[0];
        try_transfer(&self.env, address, method, path, body.into()).await.1
    }
}
