//! Tests trace export over TLS.
//!
//! The collector's certificate and the CAs are in `certificates`. They were generated once with
//! openssl and are valid from 2020 to 2120. Their keys are test data, not secrets.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use opentelemetry_proto::tonic::collector::trace::v1::trace_service_server::TraceServiceServer;
use runtime::trace::SpanKind;
use runtime::{BoxConn, Create, DiskLane, Open, StopSource, memory};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tonic::transport::server::Connected;
use tonic::transport::{Identity, Server, ServerTlsConfig};

use super::telemetry_test::{Collector, WAIT};
use super::*;
use crate::log::{Logs, Place, subscriber};

const CA: &[u8] = include_bytes!("certificates/ca.pem");
const OTHER_CA: &[u8] = include_bytes!("certificates/other-ca.pem");
const CERTIFICATE: &[u8] = include_bytes!("certificates/collector.pem");
const KEY: &[u8] = include_bytes!("certificates/collector.key");
const CA_FILE: &str = "/etc/antiphon/ca.pem";
const ADDRESS: &str = "127.0.0.1:4317";

/// Wraps an accepted connection for tonic's server.
struct Taken(BoxConn);

impl Connected for Taken {
    type ConnectInfo = ();

    fn connect_info(&self) {}
}

impl AsyncRead for Taken {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(context, into)
    }
}

impl AsyncWrite for Taken {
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
async fn collecting(env: &Env) -> Collector {
    let collector = Collector::default();
    let listener = env.network.listen(ADDRESS.parse().unwrap()).await;
    let accepted = futures::stream::unfold(listener.unwrap(), |mut listener| async move {
        let accepted = listener.accept().await;
        Some((accepted.map(|(connection, _)| Taken(connection)), listener))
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

async fn with_file(env: &Env, content: &[u8]) {
    let open = Open {
        create: Create::New,
        lane: DiskLane::Bulk,
    };
    let path = std::path::Path::new(CA_FILE);
    let dir = path.parent().unwrap();
    env.disk.create_dir_all(dir).await.unwrap();
    let file = env.disk.open(path, open).await.unwrap();
    file.write_at(0, Bytes::copy_from_slice(content))
        .await
        .unwrap();
}

fn config() -> Config {
    let mut config = Config::default();
    config.site.name = "fra".to_owned();
    config.telemetry.otlp = format!("https://{ADDRESS}");
    config.telemetry.otlp_ca_file = CA_FILE.to_owned();
    config.telemetry.sample = 1.0.try_into().unwrap();
    assert_eq!(config.problems(), []);
    config
}

/// Starts capturing this thread's log output.
fn logged() -> (Logs, tracing::subscriber::DefaultGuard) {
    let config = Config::default();
    let (subscriber, logs) = subscriber(&config, Place::default(), false, io::sink).unwrap();
    (logs, tracing::subscriber::set_default(subscriber))
}

/// Creates a span and waits until it is exported or dropped. Returns the (sent, dropped) counts.
async fn traced(telemetry: &Telemetry, env: &Env) -> (u64, u64) {
    let before = telemetry.counts();
    drop(env.tracer.begin(None, "work", SpanKind::Server));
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
    let collector = collecting(&env).await;
    with_file(&env, CA).await;
    let (logs, _guard) = logged();
    let stop = StopSource::new();
    let started = Telemetry::start(&config(), env, stop.token()).await;
    let (telemetry, env) = started.unwrap();
    assert_eq!(
        traced(&telemetry, &env).await,
        (1, 0),
        "{}",
        logs.ring.text().0
    );
    assert_eq!(collector.names(), ["work"]);
    stop.stop();
}

#[tokio::test(start_paused = true)]
async fn untrusted_collector_is_logged_once_with_advice() {
    let env = memory::env(72);
    let collector = collecting(&env).await;
    with_file(&env, OTHER_CA).await;
    let (logs, _guard) = logged();
    let stop = StopSource::new();
    let started = Telemetry::start(&config(), env, stop.token()).await;
    let (telemetry, env) = started.unwrap();
    for dropped in 1..=3 {
        assert_eq!(traced(&telemetry, &env).await, (0, dropped));
    }
    assert_eq!(collector.names(), Vec::<String>::new());
    let (said, _) = logs.ring.text();
    let told = said.lines().filter(|line| line.contains("trace export failed"));
    let told: Vec<&str> = told.collect();
    assert_eq!(told.len(), 1, "{said}");
    assert!(told[0].contains("certificate"), "{said}");
    assert!(told[0].contains("UnknownIssuer"), "{said}");
    assert!(told[0].contains("telemetry.otlp_ca_file"), "{said}");
    stop.stop();
}

#[tokio::test(start_paused = true)]
async fn unreadable_ca_file_fails_startup() {
    for (file, why) in [
        (None, "file not found"),
        (Some("none"), "no PEM certificate"),
    ] {
        for named in ["", CA_FILE] {
            let env = memory::env(73);
            let mut config = config();
            config.telemetry.otlp_ca_file = named.to_owned();
            if let Some(content) = file {
                with_file(&env, content.as_bytes()).await;
            }
            let started = Telemetry::start(&config, env, StopSource::new().token()).await;
            let refused = started.map(drop).expect_err("startup must fail without a usable CA");
            let said = refused.to_string();
            assert!(said.contains("telemetry.otlp_ca_file"), "{said}");
            match named.is_empty() {
                true => assert!(said.contains("ca-certificates.crt"), "{said}"),
                false => assert!(said.contains(CA_FILE) && said.contains(why), "{said}"),
            }
        }
    }
}
