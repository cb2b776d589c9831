//! Tests of nodes whose machines have a wrong clock, and of changing the timing profile.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use admin::cluster_keys::v1::{GetKeyStatusRequest, RotateKeyRequest};
use client::Client;
use client::api::{
    ConfirmClockRequest, ErrorReason, GetStatusRequest, GetStatusResponse, Health,
    SetTimingProfileRequest,
};
use kit::{CONTROL_GROUP, Entity, Transaction};
use node::bootstrap::{InitOptions, init};
use platform::config::Config;
use platform::memory::{self, MemoryDisk};
use platform::{Env, WallClock};
use server::Node;
use server::dev::{DevOptions, SAMPLE_ROUTING_CONFIG, config};
use tokio::time::{Instant, sleep};

use crate::engine::conversations::{addresses_leader_last, anonymous_client_of, client_of, formed};
use crate::recovery::recover::start_and_wait_ready;

const START_MS: i64 = 1_767_225_600_000;
const DAY_MS: i64 = types::time_units::DAY_MS.cast_signed();
const TWO_YEARS_MS: i64 = 730 * DAY_MS;
/// Long enough for a node to compare the clocks, follow a step and run retention.
const SETTLE_TIME: Duration = Duration::from_secs(40);

/// A machine's clock, which follows Tokio's time with an error that the test sets.
struct MachineClock {
    started: Instant,
    error_ms: AtomicI64,
}

impl WallClock for MachineClock {
    fn now_ms(&self) -> u64 {
        let true_ms = START_MS + self.started.elapsed().as_millis() as i64;
        (true_ms + self.error_ms.load(Ordering::SeqCst)) as u64
    }
}

/// A record that expires a week after the test begins.
#[derive(Clone, PartialEq, prost::Message)]
struct Expiring {}

impl Entity for Expiring {
    const KIND: &'static str = "expiring";

    fn id(&self) -> String {
        "only".to_owned()
    }

    fn expires_at_ms(&self) -> u64 {
        (START_MS + 7 * DAY_MS) as u64
    }
}

kit::record_kind!(Expiring);

struct Machine {
    clock: Arc<MachineClock>,
    env: Env,
    config: Config,
    node: Node,
}

impl Machine {
    /// Starts the first node of a cluster, or a node that joins `first`.
    async fn start(env: &Env, started: Instant, at: usize, first: Option<&Node>) -> Self {
        let clock = Arc::new(MachineClock { started, error_ms: AtomicI64::new(0) });
        let env =
            Env { clock: clock.clone(), disk: Arc::new(MemoryDisk::default()), ..env.clone() };
        let mut config = config(&DevOptions::default(), at);
        if let Some(first) = first {
            config.cluster.join = vec![first.addresses().peer.to_string()];
            config.cluster.join_token = first.join_token(&config.site.name);
        } else {
            let options = InitOptions {
                routing_config: Some(SAMPLE_ROUTING_CONFIG.to_owned()),
                single_node: true,
                ..InitOptions::default()
            };
            init(&config, &env, options).await.unwrap();
        }
        let node = start_and_wait_ready(&env, config.clone()).await.unwrap();
        Self { clock, env, config, node }
    }

    fn set_error_ms(&self, error_ms: i64) {
        self.clock.error_ms.store(error_ms, Ordering::SeqCst);
    }

    async fn restart(&mut self) {
        self.node.shutdown().await;
        let started = start_and_wait_ready(&self.env, self.config.clone());
        self.node = started.await.unwrap();
    }

    fn admin(&self) -> Client {
        client_of(&self.env, &[self.node.addresses().api.to_string()])
    }

    async fn status(&self) -> GetStatusResponse {
        self.admin().call(GetStatusRequest {}).await.unwrap()
    }

    async fn has_record(&self) -> bool {
        let store = &self.node.service_context().store;
        let found = store.get::<Expiring>(CONTROL_GROUP, "only").await;
        found.unwrap().is_some()
    }
}

/// Starts a cluster with one node at each of `sites` sites, and stores the expiring record.
async fn cluster(seed: u64, sites: usize) -> Vec<Machine> {
    let (env, started) = (memory::env(seed), Instant::now());
    let mut machines: Vec<Machine> = Vec::new();
    for at in 0..sites {
        let first = machines.first().map(|first| &first.node);
        machines.push(Machine::start(&env, started, at, first).await);
    }
    let mut writes = Transaction::default();
    writes.put(&Expiring {});
    let store = &machines[0].node.service_context().store;
    store.commit(CONTROL_GROUP, writes).await.unwrap();
    sleep(SETTLE_TIME).await;
    machines
}

#[tokio::test(start_paused = true)]
async fn record_expires_by_the_majority_of_clocks_and_not_by_any_one() {
    let machines = cluster(5901, 3).await;
    for machine in &machines {
        machine.set_error_ms(TWO_YEARS_MS);
        sleep(SETTLE_TIME).await;
        assert!(machine.has_record().await);
        let status = machine.status().await;
        assert_eq!(status.health(), Health::Degraded);
        assert!(status.wall_ms < (START_MS + DAY_MS) as u64);
        let refused = machine.admin().call(ConfirmClockRequest::default()).await;
        assert_eq!(refused.unwrap_err().reason, ErrorReason::WrongState);
        machine.set_error_ms(0);
    }

    for machine in &machines[1..] {
        machine.set_error_ms(8 * DAY_MS);
    }
    sleep(SETTLE_TIME).await;
    assert!(!machines[0].has_record().await);
}

#[tokio::test(start_paused = true)]
async fn single_node_holds_deletion_after_a_jump_until_an_operator_confirms() {
    for jump_ms in [8 * DAY_MS, TWO_YEARS_MS] {
        let mut machine = cluster(5902, 1).await.remove(0);
        machine.set_error_ms(jump_ms);
        sleep(SETTLE_TIME).await;
        machine.restart().await;
        sleep(SETTLE_TIME).await;
        assert!(machine.has_record().await);
        let status = machine.status().await;
        assert!(status.nodes[0].unconfirmed_wall_ms > (START_MS + jump_ms) as u64);
        let problems = status.problems.join("\n");
        assert!(problems.contains("antiphon node confirm-clock"), "{problems}");

        let confirmed = machine.admin().call(ConfirmClockRequest::default()).await;
        assert!(confirmed.unwrap().wall_ms > (START_MS + jump_ms) as u64);
        sleep(SETTLE_TIME).await;
        assert!(!machine.has_record().await);
        assert_eq!(machine.status().await.problems, [""; 0]);
        machine.node.shutdown().await;
    }
}

#[tokio::test(start_paused = true)]
async fn replaced_key_retires_by_itself_but_not_by_an_unconfirmed_clock() {
    let mut machine = cluster(5904, 1).await.remove(0);
    let keyring = machine.node.service_context().keyring.clone();
    let cluster_id = machine.node.identity().cluster_id.clone();
    let token = auth::recovery_token(&keyring, &cluster_id, u64::MAX);
    let accepts_token = async |machine: &Machine| {
        let client = anonymous_client_of(&machine.env, &[machine.node.addresses().api.to_string()]);
        client.with_token(&token).unwrap().call(GetKeyStatusRequest {}).await.is_ok()
    };
    machine.admin().call(RotateKeyRequest::default()).await.unwrap();

    // Visitors' tokens last for 180 days.
    machine.set_error_ms(170 * DAY_MS);
    sleep(SETTLE_TIME).await;
    machine.admin().call(ConfirmClockRequest::default()).await.unwrap();
    sleep(SETTLE_TIME).await;
    assert!(accepts_token(&machine).await);

    // The node follows this jump at its start, but doubts it.
    machine.node.kill().await;
    machine.set_error_ms(190 * DAY_MS);
    machine.node = start_and_wait_ready(&machine.env, machine.config.clone()).await.unwrap();
    sleep(SETTLE_TIME).await;
    assert!(accepts_token(&machine).await);

    machine.admin().call(ConfirmClockRequest::default()).await.unwrap();
    sleep(SETTLE_TIME).await;
    assert!(!accepts_token(&machine).await);
    assert_eq!(machine.node.service_context().keyring.oldest_stored(), 2);
    machine.node.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn changed_timing_profile_applies_without_a_restart() {
    let env = memory::env(5903);
    let dev = formed(&env, false).await;
    let (addresses, leader) = addresses_leader_last(&dev).await;
    let admin = client_of(&env, &addresses[..1]);
    let set = |profile: &str| {
        admin.call(SetTimingProfileRequest {
            profile: profile.to_owned(),
            ..SetTimingProfileRequest::default()
        })
    };
    let refused = set("fast").await.unwrap_err();
    assert_eq!(refused.reason, ErrorReason::FieldInvalid);
    set("dedicated").await.unwrap();
    sleep(Duration::from_secs(5)).await;
    let before = admin.call(GetStatusRequest {}).await.unwrap();
    assert_eq!(before.profile, "dedicated");

    dev.nodes()[leader].kill().await;
    // With `lan`, no election begins within a second.
    sleep(Duration::from_secs(1)).await;
    let survivors = dev.nodes().iter().enumerate();
    let mut survivors = survivors.filter(|(at, _)| *at != leader);
    assert!(survivors.any(|(_, node)| {
        let led = node.service_context().store.led_groups();
        led.iter().any(|(group, _)| *group != CONTROL_GROUP)
    }));
}
