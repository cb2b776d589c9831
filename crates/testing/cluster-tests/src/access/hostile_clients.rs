//! Property test that sends random requests to every method of the public API.
//!
//! Requests are generated from the compiled schema, so new methods and fields are covered
//! automatically. Each request must succeed or be refused with a reason other than an internal
//! error. Nothing may panic, no replica may halt, and the nodes must keep serving.
//!
//! Malformed bytes are tested in `malformed_requests`, and each error reason in `error_reasons`.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::stream;
use platform::memory;
use proptest::collection::vec;
use proptest::prelude::{BoxedStrategy, Just, Strategy, any, prop_oneof};
use proptest::strategy::ValueTree;
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};
use prost::Message as _;
use prost::encoding::{WireType, encode_key, encode_varint};
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{DescriptorProto, FieldDescriptorProto, FileDescriptorSet};
use proto_api::v1::{
    AgentSessionResponse, ErrorReason, OpenRequest, Refusal, ResumeQueueRequest,
    StreamConversationResponse, agent_session_response, stream_conversation_response,
};
use server::dev::DevOptions;
use tokio::time::timeout;
use tonic::Status;
use tonic_types::StatusExt;

use crate::engine::conversations::formed_with;
use crate::faults::divergence::cell;
use crate::stubs::{RawClient, Stubs, opening};

/// The protobuf package of the public API.
const PUBLIC: &str = "antiphon.api.v1";
/// Number of generated requests per run.
const CASES: usize = 1_500;
/// Maximum number of messages sent on one stream.
const STREAM_MAX: usize = 5;
/// Maximum nesting depth of generated messages.
const DEPTH_MAX: usize = 3;
/// How long to read the responses of one stream.
const READ_TIMEOUT: Duration = Duration::from_secs(12);

/// One method of the API.
#[derive(Debug, Clone)]
struct Method {
    path: String,
    input_type: String,
    is_client_streaming: bool,
    streams: bool,
}

/// The methods and messages of the public API, from the compiled descriptors.
struct Schema {
    methods: Vec<Method>,
    messages: BTreeMap<String, DescriptorProto>,
}

impl Schema {
    fn compiled() -> Self {
        let mut schema = FileDescriptorSet::decode(proto_api::DESCRIPTORS).unwrap();
        schema.file.retain(|file| file.package() == PUBLIC);
        let (mut methods, mut messages) = (Vec::new(), BTreeMap::new());
        for file in schema.file {
            for service in &file.service {
                methods.extend(service.method.iter().map(|method| Method {
                    path: format!("/{PUBLIC}.{}/{}", service.name(), method.name()),
                    input_type: method.input_type().to_owned(),
                    is_client_streaming: method.client_streaming(),
                    streams: method.client_streaming() || method.server_streaming(),
                }));
            }
            for message in file.message_type {
                messages.insert(format!(".{PUBLIC}.{}", message.name()), message);
            }
        }
        Self { methods, messages }
    }

    /// Generates an encoded message of the named type.
    fn message(&self, name: &str, known: &[String], depth: usize) -> BoxedStrategy<Vec<u8>> {
        let found = self.messages.get(name).filter(|_| depth < DEPTH_MAX);
        let Some(message) = found else {
            return Just(Vec::new()).boxed();
        };
        let fields = message.field.iter();
        let fields: Vec<_> = fields.map(|field| self.field(field, known, depth)).collect();
        fields.prop_map(|fields| fields.concat()).boxed()
    }

    /// Generates an encoded field. It may be absent, or occur several times if it is repeated.
    fn field(
        &self,
        field: &FieldDescriptorProto,
        known: &[String],
        depth: usize,
    ) -> BoxedStrategy<Vec<u8>> {
        let number = u32::try_from(field.number()).unwrap();
        let one: BoxedStrategy<Vec<u8>> = match field.r#type() {
            Type::String => text(field.name(), known)
                .prop_map(move |text| length_delimited(number, text.as_bytes()))
                .boxed(),
            Type::Message => self
                .message(field.type_name(), known, depth + 1)
                .prop_map(move |message| length_delimited(number, &message))
                .boxed(),
            _ => numbers().prop_map(move |value| varint(number, value)).boxed(),
        };
        let times = match field.label() {
            Label::Repeated => 0..20_usize,
            _ => 0..2,
        };
        // Usually set the field, because a request without an ID is refused before anything else is
        // validated.
        let often = vec(one.clone(), 1..=1).prop_map(|some| some.concat());
        let maybe = vec(one, times).prop_map(|some| some.concat());
        prop_oneof![8 => often, 2 => maybe].boxed()
    }
}

fn length_delimited(number: u32, bytes: &[u8]) -> Vec<u8> {
    let mut encoded = Vec::new();
    encode_key(number, WireType::LengthDelimited, &mut encoded);
    encode_varint(bytes.len() as u64, &mut encoded);
    encoded.extend_from_slice(bytes);
    encoded
}

fn varint(number: u32, value: u64) -> Vec<u8> {
    let mut encoded = Vec::new();
    encode_key(number, WireType::Varint, &mut encoded);
    encode_varint(value, &mut encoded);
    encoded
}

fn numbers() -> BoxedStrategy<u64> {
    let edges = [0, 1, 2, 5, 1 << 31, u64::from(u32::MAX), 1 << 63, u64::MAX];
    prop_oneof![
        3 => proptest::sample::select(edges.to_vec()),
        2 => 0..200_u64,
        1 => any::<u64>(),
    ]
    .boxed()
}

/// Generates the value of a string field. Most values are known names or well-formed IDs.
fn text(field: &str, known: &[String]) -> BoxedStrategy<String> {
    let fresh = any::<u64>().prop_map(|n| format!("r{n:x}"));
    let known = proptest::sample::select(known.to_vec());
    let usual = match field {
        "request_id" => fresh.boxed(),
        _ => known.boxed(),
    };
    prop_oneof![6 => usual, 1 => edge_case_text(), 1 => random()].boxed()
}

/// Generates strings at and beyond the limits of what is valid.
fn edge_case_text() -> BoxedStrategy<String> {
    let texts = [
        String::new(),
        " ".to_owned(),
        "\0".to_owned(),
        "\u{202e}\u{200b}".to_owned(),
        "\u{1f4a5}".repeat(33),
        "x".repeat(36),
        "x".repeat(37),
        "x".repeat(128),
        "x".repeat(129),
        "x".repeat(4_097),
        "x".repeat(64 * 1_024 + 1),
        "c1-0".to_owned(),
        "c0-1".to_owned(),
        "o0-1-1".to_owned(),
        "c1--1".to_owned(),
        "c4294967296-1".to_owned(),
        "c1-18446744073709551615".to_owned(),
        "c1-18446744073709551616".to_owned(),
        "o1-1-18446744073709551615".to_owned(),
        "../../etc/passwd".to_owned(),
        "{{\"a\":[[[[".to_owned(),
        "[queue.desk]\nwaiting_max = -1".to_owned(),
        "=[a]=".to_owned(),
    ];
    proptest::sample::select(texts.to_vec()).boxed()
}

fn random() -> BoxedStrategy<String> {
    let chars = vec(any::<char>(), 0..60);
    chars.prop_map(|chars| chars.into_iter().collect()).boxed()
}

/// A generated test case: a method and its request messages.
type Case = (Method, Vec<Vec<u8>>);

fn cases(schema: &Schema, known: &[String]) -> BoxedStrategy<Case> {
    let one = |method: &Method| {
        let message = schema.message(&method.input_type, known, 0);
        let count = if method.is_client_streaming { 1..=STREAM_MAX } else { 1..=1 };
        (Just(method.clone()), vec(message, count)).boxed()
    };
    let all: Vec<_> = schema.methods.iter().map(one).collect();
    proptest::strategy::Union::new(all).boxed()
}

/// Checks that a status is one of the API's own refusals and not an internal error.
fn check_status(status: &Status) -> Result<(), String> {
    let details = status.get_error_details();
    let info = details.error_info().ok_or("the status has no error reason")?;
    if info.domain != "antiphon" {
        return Err(format!("unexpected error domain {}", info.domain));
    }
    let name = format!("ERROR_REASON_{}", info.reason);
    let reason = ErrorReason::from_str_name(&name);
    check_reason(reason.ok_or("the error reason is not in the schema")?)
}

fn check_reason(reason: ErrorReason) -> Result<(), String> {
    use ErrorReason as R;
    match reason {
        R::Internal | R::StateMachineFault => Err("the reason is an internal error".to_owned()),
        _ => Ok(()),
    }
}

/// Checks the refusal in a stream message, if it has one.
fn check_stream_message(path: &str, message: &[u8]) -> Result<(), String> {
    let check_refusal =
        |refusal: Option<Refusal>| check_reason(refusal.unwrap_or_default().reason());
    if path.ends_with("/StreamConversation") {
        use stream_conversation_response::Response;
        match StreamConversationResponse::decode(message).unwrap().response {
            Some(Response::Refused(refused)) => check_refusal(refused.refusal),
            Some(Response::Ended(ended)) => check_reason(ended.reason()),
            _ => Ok(()),
        }
    } else if path.ends_with("/AgentSession") {
        use agent_session_response::Response;
        match AgentSessionResponse::decode(message).unwrap().response {
            Some(Response::Refused(refused)) => check_refusal(refused.refusal),
            Some(Response::Ended(ended)) => check_reason(ended.reason()),
            _ => Ok(()),
        }
    } else if path.ends_with("/WatchRealtimeStats") {
        Ok(())
    } else {
        Err("the test does not know this stream's messages".to_owned())
    }
}

async fn run_case(raw: &RawClient, method: Method, messages: Vec<Vec<u8>>) -> Result<(), String> {
    if !method.streams {
        let message = messages.into_iter().next().unwrap_or_default();
        let answer = raw.call(&method.path, message).await;
        return answer.map_or_else(|status| check_status(&status), |_| Ok(()));
    }
    let opened = raw.stream(&method.path, stream::iter(messages)).await;
    let mut down = match opened {
        Ok(down) => down,
        Err(status) => return check_status(&status),
    };
    let listening = async {
        loop {
            match down.message().await {
                Ok(Some(message)) => check_stream_message(&method.path, &message)?,
                Ok(None) => return Ok(()),
                Err(status) => return check_status(&status),
            }
        }
    };
    // A server-streaming call does not end by itself, so a timeout is a success.
    timeout(READ_TIMEOUT, listening).await.unwrap_or(Ok(()))
}

#[tokio::test(start_paused = true)]
async fn random_requests_get_response_or_refusal_and_nodes_keep_serving() {
    let env = memory::env(71);
    let routing_config = include_str!("../error_reasons/routing.toml").to_owned();
    let options = DevOptions { routing_config: Some(routing_config), ..DevOptions::default() };
    let dev = formed_with(&env, options).await;
    let mut node = Stubs::at(&env, &dev.nodes()[0]).await;
    let mut known: Vec<String> =
        ["web", "desk", "strict", "ana", "ben", "kim", "de", "c1"].map(str::to_owned).to_vec();
    known.extend(["sha-n1", "fra-n1", "mia", "o1-1-1", "o1-1-2", "phone"].map(str::to_owned));
    for customer in ["one", "two", "three"] {
        known.push(node.open_conversation(customer).await);
    }
    let raws = [0, 1].map(|at| Stubs::at(&env, &dev.nodes()[at]));
    let raws: Vec<RawClient> = futures::future::join_all(raws)
        .await
        .into_iter()
        .map(|stubs| RawClient(stubs.channel))
        .collect();
    let drawn = cases(&Schema::compiled(), &known);
    let rng = TestRng::deterministic_rng(RngAlgorithm::ChaCha);
    let mut runner = TestRunner::new_with_rng(Config::default(), rng);
    // Collect the first failure of each method and report them together.
    let mut found = BTreeMap::new();
    for number in 0..CASES {
        let case = drawn.new_tree(&mut runner).unwrap().current();
        let raw = &raws[number % raws.len()];
        let (method, messages) = case.clone();
        if let Err(why) = run_case(raw, method, messages).await {
            let failure = format!("case {number}: {why}: {case:?}");
            found.entry(case.0.path).or_insert(failure);
        }
    }
    assert!(found.is_empty(), "{found:#?}");
    for at in 0..3 {
        let cell = cell(&dev, at);
        assert_eq!(cell.view.actor_failures(), 0);
        assert_eq!(*cell.group.halted().borrow(), None);
    }
    assert_still_serving(&mut node).await;
    dev.shutdown().await;
}

/// Asserts that the node still opens conversations. A random request may have paused the queue, so
/// resume it first.
async fn assert_still_serving(node: &mut Stubs) {
    let resume = ResumeQueueRequest {
        queue: "strict".to_owned(),
        request_id: node.id(),
        supervisor: "lin".to_owned(),
        reason: "on again".to_owned(),
    };
    let _ = node.supervisor.resume_queue(resume).await;
    let request =
        OpenRequest { request_id: node.id(), queue: "strict".to_owned(), ..opening("afterwards") };
    node.customers.open(request).await.unwrap();
}
