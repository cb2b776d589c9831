//! Tests tracing across a whole cluster, using an in-process collector.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use listener::{ListenerLimits, ListenerRole, Server, ServiceSet};
use opentelemetry_proto::tonic::collector::trace::v1::trace_service_server::{
    TraceService, TraceServiceServer,
};
use opentelemetry_proto::tonic::collector::trace::v1::{
    ExportTraceServiceRequest, ExportTraceServiceResponse,
};
use opentelemetry_proto::tonic::trace::v1::Span;
use parking_lot::Mutex;
use platform::telemetry::traces::{BATCH_WAIT, EXPORT_TIMEOUT};
use platform::{Env, memory};
use server::dev::{DevCluster, DevOptions};
use testkit::canaries::find_canaries;
use tokio::time::{Instant, sleep, timeout};
use tonic::service::Routes;
use tonic::{Request, Response, Status};

use crate::engine::conversations::{
    addresses_leader_last, client_of, formed_with, open_conversation, texts,
};
use crate::privacy::log_privacy::dialogue;

const COLLECTOR: &str = "127.0.0.1:4317";
const TRACEPARENT: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
const TRACE_ID: &str = "0af7651916cd43dd8448eb211c80319c";
const CLIENT_SPAN: &str = "b7ad6b7169203331";
/// One minute of virtual time, far longer than any deadline involved.
const WAIT: Duration = Duration::from_secs(60);

/// A received span and the node that exported it.
#[derive(Debug, Clone)]
pub(crate) struct ReceivedSpan {
    pub(crate) node: String,
    pub(crate) span: Span,
}

/// A fake collector that stores everything it receives.
#[derive(Clone, Default)]
pub(crate) struct Collector {
    pub(crate) received: Arc<Mutex<Vec<ReceivedSpan>>>,
    pub(crate) raw_requests: Arc<Mutex<String>>,
}

#[tonic::async_trait]
impl TraceService for Collector {
    async fn export(
        &self,
        request: Request<ExportTraceServiceRequest>,
    ) -> Result<Response<ExportTraceServiceResponse>, Status> {
        let request = request.into_inner();
        self.raw_requests.lock().push_str(&format!("{request:?}\n"));
        for node_spans in request.resource_spans {
            let attributes = node_spans.resource.unwrap_or_default().attributes;
            let node = attributes.iter().find(|attribute| attribute.key == "service.instance.id");
            let node = format!("{:?}", node.and_then(|node| node.value.clone()));
            for span in node_spans.scope_spans.into_iter().flat_map(|scope| scope.spans) {
                let node = node.clone();
                self.received.lock().push(ReceivedSpan { node, span });
            }
        }
        Ok(Response::new(ExportTraceServiceResponse::default()))
    }
}

impl Collector {
    /// Starts a collector on the network of `env`.
    pub(crate) async fn start(env: &Env) -> (Self, Server) {
        let collector = Self::default();
        let listener = env.network.listen(COLLECTOR.parse().unwrap()).await.unwrap();
        let callers = ListenerRole::Clients(ServiceSet {
            metrics: None,
            routes: Routes::new(TraceServiceServer::new(collector.clone())).prepare(),
            executor: env.edge.clone(),
        });
        let server = Server::start(listener, callers, ListenerLimits::api(16, WAIT), &env.random);
        (collector, server)
    }

    /// Waits until the spans that belong or link to the test trace satisfy `enough`, and returns
    /// them.
    async fn wait_for_trace(&self, enough: impl Fn(&[ReceivedSpan]) -> bool) -> Vec<ReceivedSpan> {
        let polling = async {
            loop {
                let all = self.received.lock().clone();
                let ours: Vec<ReceivedSpan> = all.into_iter().filter(is_in_test_trace).collect();
                if enough(&ours) {
                    return ours;
                }
                sleep(Duration::from_millis(100)).await;
            }
        };
        let received = timeout(WAIT, polling).await;
        received.unwrap_or_else(|_| panic!("{:#?}", self.received.lock()))
    }
}

pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn is_in_test_trace(received: &ReceivedSpan) -> bool {
    let linked = received.span.links.iter().any(|link| hex(&link.trace_id) == TRACE_ID);
    linked || hex(&received.span.trace_id) == TRACE_ID
}

fn spans_named<'s>(received: &'s [ReceivedSpan], name: &str) -> Vec<&'s ReceivedSpan> {
    received.iter().filter(|received| received.span.name == name).collect()
}

pub(crate) async fn traced_cluster(env: &Env, sample: f64) -> DevCluster {
    let mut options = DevOptions::default();
    options.telemetry.otlp = format!("http://{COLLECTOR}");
    options.telemetry.sample_ratio = sample.try_into().unwrap();
    formed_with(env, options).await
}

/// Returns true if there are spans from the edge, from the leader, and from all three replicas that
/// applied the entry.
fn is_trace_complete(received: &[ReceivedSpan], edge: &str, owner: &str) -> bool {
    let nodes: BTreeSet<&str> =
        spans_named(received, "apply").iter().map(|received| &*received.node).collect();
    !spans_named(received, edge).is_empty()
        && !spans_named(received, owner).is_empty()
        && nodes.len() == 3
}

#[tokio::test(start_paused = true)]
async fn call_is_traced_through_edge_leader_and_replicas() {
    let env = memory::env(51);
    let (collector, _server) = Collector::start(&env).await;
    let dev = traced_cluster(&env, 0.0).await;
    let (order, leader) = addresses_leader_last(&dev).await;
    let client = client_of(&env, &order[..1]);
    open_conversation(&client.traced(TRACEPARENT).unwrap()).await;
    let edge = "/antiphon.api.v1.ConversationService/Open";
    let received =
        collector.wait_for_trace(|received| is_trace_complete(received, edge, "handle Open")).await;
    // A request that arrives before the cell has its routing configuration is refused and retried,
    // so follow the span IDs of the successful attempt.
    let find_span = |name: &str, span_id: &[u8]| {
        let found = spans_named(&received, name).into_iter();
        let mut found = found.filter(|one| one.span.span_id == span_id);
        found.next().unwrap_or_else(|| panic!("{name}: {received:#?}"))
    };
    let answer =
        find_span("handle Open", &spans_named(&received, "apply")[0].span.links[0].span_id);
    let call = find_span(edge, &answer.span.parent_span_id);
    assert_eq!(hex(&call.span.parent_span_id), CLIENT_SPAN);
    assert_eq!(answer.span.parent_span_id, call.span.span_id);
    assert_eq!(hex(&answer.span.trace_id), TRACE_ID);
    let leading = dev.nodes()[leader].identity().node_name.clone();
    assert!(answer.node.contains(&leading), "{answer:?}");
    assert!(!call.node.contains(&leading), "the call entered through a follower");
    // The trace continues in the work that the conversation causes, which has entries too.
    let mut applies = spans_named(&received, "apply");
    applies.retain(|apply| apply.span.links[0].span_id == answer.span.span_id);
    for apply in &applies {
        assert_ne!(
            hex(&apply.span.trace_id),
            TRACE_ID,
            "an apply span links to the trace instead of joining it"
        );
    }
    assert_eq!(applies.len(), 3, "{received:#?}");
    dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn stream_message_has_a_span_on_each_node_it_passes() {
    let env = memory::env(52);
    let (collector, _server) = Collector::start(&env).await;
    let dev = traced_cluster(&env, 0.0).await;
    let (order, _) = addresses_leader_last(&dev).await;
    let client = client_of(&env, &order[..1]);
    let id = open_conversation(&client).await;
    let conversation = client.traced(TRACEPARENT).unwrap().customer().stream_conversation(&id, 0);
    conversation.send("one").await.unwrap();
    conversation.send("two").await.unwrap();
    let enough = |received: &[ReceivedSpan]| {
        spans_named(received, "apply").len() >= 6
            && spans_named(received, "handle action").len() >= 2
    };
    let received = collector.wait_for_trace(enough).await;
    let (up, actions) =
        (spans_named(&received, "stream send"), spans_named(&received, "handle action"));
    assert_eq!((up.len(), actions.len()), (2, 2), "{received:#?}");
    for action in actions {
        let parent = up.iter().find(|up| up.span.span_id == action.span.parent_span_id);
        assert!(parent.is_some_and(|up| up.node != action.node), "{received:#?}");
    }
    dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn sampling_follows_ratio_and_spans_contain_no_personal_data() {
    for (seed, sample) in [(53, 1.0), (54, 0.0)] {
        let env = memory::env(seed);
        let (collector, _server) = Collector::start(&env).await;
        let dev = traced_cluster(&env, sample).await;
        let (order, _) = addresses_leader_last(&dev).await;
        let (customers, agents) = (client_of(&env, &order[..1]), client_of(&env, &order[1..2]));
        dialogue(&env, &customers, &agents).await;
        dev.shutdown().await;
        sleep(BATCH_WAIT * 2).await;
        let received = collector.received.lock().clone();
        let ours = received.iter().filter(|received| received.span.name.contains("stream")).count();
        assert_eq!(ours > 0, sample > 0.0, "{received:#?}");
        let found = find_canaries(&collector.raw_requests.lock());
        assert!(found.is_empty(), "{found:#?}");
    }
}

/// Sends ten messages in sequence through a follower and returns the highest latency.
async fn max_message_latency(env: &Env, dev: &DevCluster) -> Duration {
    let (order, _) = addresses_leader_last(dev).await;
    let client = client_of(env, &order[..1]);
    let id = open_conversation(&client).await;
    let conversation = client.customer().stream_conversation(&id, 0);
    let mut longest = Duration::ZERO;
    let mut sent = vec!["hello".to_owned()];
    for turn in 0..10 {
        let started_at = Instant::now();
        conversation.send(&turn.to_string()).await.unwrap();
        longest = longest.max(started_at.elapsed());
        sent.push(turn.to_string());
    }
    assert_eq!(texts(&client, &id).await, sent);
    longest
}

/// Starts a collector that accepts connections but never reads or responds.
async fn start_hanging_collector(env: &Env) {
    let listener = env.network.listen(COLLECTOR.parse().unwrap()).await;
    let mut listener = listener.unwrap();
    let holding = async move {
        let mut held = Vec::new();
        while let Ok((connection, _)) = listener.accept().await {
            held.push(connection);
        }
    };
    env.edge.spawn("hanging collector", holding).detach();
}

#[tokio::test(start_paused = true)]
async fn missing_or_hanging_collector_only_drops_spans() {
    let untraced = {
        let env = memory::env(55);
        let dev = formed_with(&env, DevOptions::default()).await;
        let longest = max_message_latency(&env, &dev).await;
        dev.shutdown().await;
        longest
    };
    for hangs in [false, true] {
        let env = memory::env(55);
        if hangs {
            start_hanging_collector(&env).await;
        }
        let dev = traced_cluster(&env, 1.0).await;
        let longest = max_message_latency(&env, &dev).await;
        // Virtual time advances only during waits, so blocking on the collector would add its
        // timeout to the latency.
        assert!(
            longest <= untraced + Duration::from_millis(20),
            "latency is {longest:?} with tracing and {untraced:?} without; hangs: {hangs}"
        );
        sleep(EXPORT_TIMEOUT + BATCH_WAIT * 2).await;
        let counts = dev.nodes().iter().map(|node| node.telemetry().counts());
        let (sent, dropped) = counts.fold((0, 0), |sum, one| (sum.0 + one.0, sum.1 + one.1));
        assert_eq!(sent, 0, "hangs: {hangs}");
        assert!(dropped > 0, "dropped spans must be counted; hangs: {hangs}");
        let started_at = Instant::now();
        dev.shutdown().await;
        assert!(started_at.elapsed() < Duration::from_secs(5), "hangs: {hangs}");
    }
}
