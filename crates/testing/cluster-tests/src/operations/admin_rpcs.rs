//! Tests for single-node administration through the API.

use std::io;
use std::time::Duration;

use client::Client;
use client::api::{ErrorReason, GetSupportBundleRequest, SetLogLevelRequest};
use cluster::node_admin::ProcessHandles;
use platform::telemetry::log::{LogHandles, LogOptions, subscriber};
use platform::{Env, memory};
use server::dev::{DevCluster, DevOptions};
use tokio::time::{sleep, timeout};

use crate::engine::conversations::{WAIT, client_of, formed_with};

/// Starts a three-node cluster whose nodes share one log subscriber that discards its output.
async fn logging(env: &Env) -> (DevCluster, Client, LogHandles, tracing::subscriber::DefaultGuard) {
    let (subscriber, logs) = subscriber(LogOptions::new("info"), io::sink).unwrap();
    let guard = tracing::subscriber::set_default(subscriber);
    let options = DevOptions {
        process: ProcessHandles { logs: Some(logs.clone()), settings: None },
        ..DevOptions::default()
    };
    let dev = formed_with(env, options).await;
    let client = client_of(env, &dev.api_addresses()[..1]);
    (dev, client, logs, guard)
}

fn filter(text: &str, seconds: u64) -> SetLogLevelRequest {
    SetLogLevelRequest {
        filter: text.to_owned(),
        duration_ms: seconds * 1_000,
        requested_by: "mia".to_owned(),
        ..SetLogLevelRequest::default()
    }
}

#[tokio::test(start_paused = true)]
async fn invalid_log_filter_is_refused_without_being_logged() {
    let env = memory::env(61);
    let (dev, client, logs, _guard) = logging(&env).await;
    let injected = "planted\nby a caller";
    for text in [injected.to_owned(), "planted,".repeat(10_000)] {
        let refused = client.operator().set_log_level(filter(&text, 60)).await;
        let refused = refused.expect_err("the filter is invalid");
        assert_eq!(refused.reason, ErrorReason::FieldInvalid, "{refused:?}");
    }
    let (log_text, _) = logs.ring.text();
    assert!(!log_text.contains("planted"), "{log_text}");
    assert_eq!(logs.levels.status().remaining, None);
    client.operator().set_log_level(filter("info,raft=debug", 60)).await.unwrap();
    let (log_text, _) = logs.ring.text();
    assert!(log_text.contains("overriding the log filter"), "{log_text}");
    dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn repeated_filter_overrides_share_one_expiry_task() {
    let env = memory::env(62);
    let (dev, client, logs, _guard) = logging(&env).await;
    let operator = client.operator();
    operator.set_log_level(filter("debug", 24 * 3_600)).await.unwrap();
    let tasks = || tokio::runtime::Handle::current().metrics().num_alive_tasks();
    let before = tasks();
    for _ in 0..200 {
        operator.set_log_level(filter("debug", 24 * 3_600)).await.unwrap();
    }
    // Allow some slack for the short-lived tasks that serve the calls.
    assert!(tasks() < before + 50, "{} tasks, up from {before}", tasks());
    operator.set_log_level(filter("warn", 2)).await.unwrap();
    sleep(Duration::from_secs(3)).await;
    assert_eq!(logs.levels.status().remaining, None);
    dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn support_bundle_includes_metrics_and_lists_missing_files() {
    let env = memory::env(63);
    let (dev, client, ..) = logging(&env).await;
    let operator = client.operator();
    let request = operator.get_support_bundle(GetSupportBundleRequest::default());
    let part = timeout(WAIT, request).await.unwrap().unwrap();
    let names: Vec<&str> = part.files.iter().map(|file| file.name.as_str()).collect();
    // The admin port was assigned by the OS, so it cannot be taken from the configuration.
    let expected = ["node.json", "config.json", "disk.json", "log.txt", "metrics.txt"];
    assert_eq!(names, expected);
    assert_eq!(part.missing, []);
    dev.shutdown().await;
    let dev = formed_with(&env, DevOptions::default()).await;
    let client = client_of(&env, &dev.api_addresses()[..1]);
    let operator = client.operator();
    let request = operator.get_support_bundle(GetSupportBundleRequest::default());
    let part = timeout(WAIT, request).await.unwrap().unwrap();
    assert!(part.files.iter().all(|file| file.name != "log.txt"));
    let gap = &part.missing[0];
    assert_eq!(gap.name, "log.txt");
    assert!(gap.reason.contains("does not control the process's logging"), "{gap:?}");
    dev.shutdown().await;
}
