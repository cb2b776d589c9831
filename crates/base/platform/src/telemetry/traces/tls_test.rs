//! Tests trace export over TLS.
//!
//! The collector's certificate and the CAs are in `certificates`. They were generated once with
//! openssl and are valid from 2020 to 2120. Their keys are test data, not secrets.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use opentelemetry_proto::tonic::collector::trace::v1::trace_service_server::{
    TraceService, TraceServiceServer,
};
use opentelemetry_proto::tonic::collector::trace::v1::{
    ExportTraceServiceRequest, ExportTraceServiceResponse,
};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_util::sync::CancellationToken;
use tonic::transport::server::Connected;
use tonic::transport::{Identity, Server, ServerTlsConfig};
use tonic::{Request, Response, Status};

use super::*;
use crate::telemetry::log::{LogHandles, LogOptions, subscriber};
use crate::trace::SpanKind;
use crate::{BoxConn, CreateMode, DiskQueue, OpenFileOptions, memory};

const CA: &[u8] = include_bytes!("certificates/ca.pem");
const OTHER_CA: &[u8] = include_bytes!("certificates/other-ca.pem");
const CERTIFICATE: &[u8] = include_bytes!("certificates/collector.pem");
const KEY: &[u8] = include_bytes!("certificates/collector.key");
const CA_FILE: &str = "/etc/antiphon/ca.pem";
const ADDRESS: &str = "127.0.0.1:4317";
/// One minute of virtual time, far longer than any deadline involved.
const WAIT: Duration = Duration::from_secs(60);

/// A fake collector that stores the names of the spans that it receives.
#[derive(Clone, Default)]
struct Collector(Arc<Mutex<Vec<String>>>);

#[tonic::async_trait]
impl TraceService for Collector {
    async fn export(
        &self,
        request: Request<ExportTraceServiceRequest>,
    ) -> Result<Response<ExportTraceServiceResponse>, Status> {
        let nodes = request.into_inner().resource_spans.into_iter();
        let spans = nodes.flat_map(|node| node.scope_spans).flat_map(|scope| scope.spans);
        self.0.lock().extend(spans.map(|span| span.name));
        Ok(Response::new(ExportTraceServiceResponse::default()))
    }
}

/// Wraps an accepted connection for tonic's server.
struct AcceptedConn(BoxConn);

impl Connected for AcceptedConn {
    type ConnectInfo = ();

    fn connect_info(&self) {}
}

impl AsyncRead for AcceptedConn {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(context, into)
    }
}

impl AsyncWrite for AcceptedConn {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(context)
    }
}

/// Starts a TLS-only collector on the network of `env`.
async fn start_collector(env: &Env) -> Collector {
    let collector = Collector::default();
    let listener = env.network.listen(ADDRESS.parse().unwrap()).await;
    let accepted = futures::stream::unfold(listener.unwrap(), |mut listener| async move {
        let accepted = listener.accept().await;
        Some((accepted.map(|(connection, _)| AcceptedConn(connection)), listener))
    });
    let tls = ServerTlsConfig::new().identity(Identity::from_pem(CERTIFICATE, KEY));
    let serving = Server::builder()
        .tls_config(tls)
        .unwrap()
        .add_service(TraceServiceServer::new(collector.clone()))
        .serve_with_incoming(accepted);
    let serving = async move { serving.await.unwrap() };
    env.edge.spawn("collector with TLS", serving).detach();
    collector
}

async fn write_ca_file(env: &Env, content: &[u8]) {
    let open = OpenFileOptions { create: CreateMode::New, queue: DiskQueue::Bulk };
    let path = std::path::Path::new(CA_FILE);
    let dir = path.parent().unwrap();
    env.disk.create_dir_all(dir).await.unwrap();
    let file = env.disk.open(path, open).await.unwrap();
    file.write_at(0, Bytes::copy_from_slice(content)).await.unwrap();
}

fn options() -> TraceOptions {
    TraceOptions {
        collector: format!("https://{ADDRESS}"),
        ca_file: CA_FILE.to_owned(),
        sample_millionths: 1_000_000,
        site: "fra".to_owned(),
        node: "fra-n1".to_owned(),
    }
}

/// Starts capturing this thread's log output.
fn capture_logs() -> (LogHandles, tracing::subscriber::DefaultGuard) {
    let (subscriber, logs) = subscriber(LogOptions::new("info"), io::sink).unwrap();
    (logs, tracing::subscriber::set_default(subscriber))
}

/// Creates a span and waits until it is exported or dropped. Returns the (sent, dropped) counts.
async fn export_one_span(telemetry: &Telemetry, env: &Env) -> (u64, u64) {
    let before = telemetry.counts();
    drop(env.tracer.start_span(None, "work", SpanKind::Server));
    let counted = async {
        while telemetry.counts() == before {
            sleep(BATCH_WAIT).await;
        }
    };
    timeout(WAIT, counted).await.expect("the exporter attempts an export");
    telemetry.counts()
}

#[tokio::test(start_paused = true)]
async fn collector_signed_by_configured_ca_receives_spans() {
    let env = memory::env(71);
    let collector = start_collector(&env).await;
    write_ca_file(&env, CA).await;
    let (logs, _guard) = capture_logs();
    let stop = CancellationToken::new().drop_guard();
    let started = Telemetry::start(&options(), env, stop.token().clone()).await;
    let (telemetry, env) = started.unwrap();
    assert_eq!(export_one_span(&telemetry, &env).await, (1, 0), "{}", logs.ring.text().0);
    assert_eq!(*collector.0.lock(), ["work"]);
    stop.token().cancel();
}

#[tokio::test(start_paused = true)]
async fn untrusted_collector_is_logged_once_with_advice() {
    let env = memory::env(72);
    let collector = start_collector(&env).await;
    write_ca_file(&env, OTHER_CA).await;
    let (logs, _guard) = capture_logs();
    let stop = CancellationToken::new().drop_guard();
    let started = Telemetry::start(&options(), env, stop.token().clone()).await;
    let (telemetry, env) = started.unwrap();
    for dropped in 1..=3 {
        assert_eq!(export_one_span(&telemetry, &env).await, (0, dropped));
    }
    assert_eq!(*collector.0.lock(), Vec::<String>::new());
    let (output, _) = logs.ring.text();
    let warnings = output.lines().filter(|line| line.contains("trace export failed"));
    let warnings: Vec<&str> = warnings.collect();
    assert_eq!(warnings.len(), 1, "{output}");
    assert!(warnings[0].contains("certificate"), "{output}");
    assert!(warnings[0].contains("UnknownIssuer"), "{output}");
    assert!(warnings[0].contains("telemetry.otlp_ca_file"), "{output}");
    stop.token().cancel();
}

#[tokio::test(start_paused = true)]
async fn unreadable_ca_file_fails_startup() {
    for (file, expected) in [(None, "file not found"), (Some("none"), "no PEM certificate")] {
        for ca_file in ["", CA_FILE] {
            let env = memory::env(73);
            let mut options = options();
            options.ca_file = ca_file.to_owned();
            if let Some(content) = file {
                write_ca_file(&env, content.as_bytes()).await;
            }
            let started = Telemetry::start(&options, env, CancellationToken::new()).await;
            let refused = started.map(drop).expect_err("startup must fail without a usable CA");
            let output = refused.to_string();
            assert!(output.contains("telemetry.otlp_ca_file"), "{output}");
            if ca_file.is_empty() {
                assert!(output.contains("ca-certificates.crt"), "{output}");
            } else {
                assert!(output.contains(CA_FILE) && output.contains(expected), "{output}");
            }
        }
    }
}
