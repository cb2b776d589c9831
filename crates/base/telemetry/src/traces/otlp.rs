//! Converts spans to OpenTelemetry Protocol (OTLP) messages.
//!
//! IDs use the W3C (big-endian) byte order. An exported span contains only what the original span
//! recorded. The parent module sends the messages.

use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::common::v1::{AnyValue, InstrumentationScope, KeyValue, any_value};
use opentelemetry_proto::tonic::resource::v1::Resource;
use opentelemetry_proto::tonic::trace::v1::{
    ResourceSpans, ScopeSpans, Span as Exported, Status, span, status,
};
use platform::trace::{AttributeValue, Span, SpanKind, TraceContext};

use super::TraceOptions;

/// The W3C `sampled` trace flag.
const SAMPLED: u32 = 1;

/// Builds the OTLP resource that identifies this node.
pub(super) fn resource(options: &TraceOptions) -> Resource {
    let attributes = [
        ("service.name", "antiphon".to_owned()),
        ("service.version", env!("CARGO_PKG_VERSION").to_owned()),
        ("service.instance.id", options.node.clone()),
        ("antiphon.site", options.site.clone()),
    ];
    Resource {
        attributes: attributes
            .map(|(key, text)| attribute(key, AttributeValue::Text(text)))
            .to_vec(),
        ..Resource::default()
    }
}

/// Builds the export request for one batch of spans.
pub(super) fn request(resource: &Resource, spans: Vec<Span>) -> ExportTraceServiceRequest {
    let scope = InstrumentationScope {
        name: "antiphon".to_owned(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        ..InstrumentationScope::default()
    };
    ExportTraceServiceRequest {
        resource_spans: vec![ResourceSpans {
            resource: Some(resource.clone()),
            scope_spans: vec![ScopeSpans {
                scope: Some(scope),
                spans: spans.into_iter().map(encode_span).collect(),
                ..ScopeSpans::default()
            }],
            ..ResourceSpans::default()
        }],
    }
}

fn encode_span(finished: Span) -> Exported {
    let parent = match finished.parent {
        0 => Vec::new(),
        parent => parent.to_be_bytes().to_vec(),
    };
    Exported {
        trace_id: trace_id(finished.trace),
        span_id: finished.trace.span.to_be_bytes().to_vec(),
        parent_span_id: parent,
        flags: SAMPLED,
        name: finished.name,
        kind: kind(finished.kind).into(),
        start_time_unix_nano: finished.start_ns,
        end_time_unix_nano: finished.end_ns,
        attributes: finished
            .attributes
            .into_iter()
            .map(|(key, value)| attribute(key, value))
            .collect(),
        links: finished.link.map(link).into_iter().collect(),
        status: finished.error.map(|error| Status {
            message: error.to_owned(),
            code: status::StatusCode::Error.into(),
        }),
        ..Exported::default()
    }
}

fn link(cause: TraceContext) -> span::Link {
    span::Link {
        trace_id: trace_id(cause),
        span_id: cause.span.to_be_bytes().to_vec(),
        flags: SAMPLED,
        ..span::Link::default()
    }
}

fn trace_id(trace: TraceContext) -> Vec<u8> {
    trace.id.to_be_bytes().to_vec()
}

fn kind(kind: SpanKind) -> span::SpanKind {
    match kind {
        SpanKind::Server => span::SpanKind::Server,
        SpanKind::Producer => span::SpanKind::Producer,
        SpanKind::Consumer => span::SpanKind::Consumer,
    }
}

fn attribute(key: &str, value: AttributeValue) -> KeyValue {
    let value = match value {
        AttributeValue::Text(text) => any_value::Value::StringValue(text),
        AttributeValue::Number(number) => any_value::Value::IntValue(number),
    };
    KeyValue {
        key: key.to_owned(),
        value: Some(AnyValue { value: Some(value) }),
        ..KeyValue::default()
    }
}
