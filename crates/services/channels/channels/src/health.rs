//! Probes providers, and records each account's health.
//!
//! One node of each site probes and keeps the site's breaker. The control group's leader combines
//! the sites' states, so that nodes with different views of the network cannot alternate the result.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use parking_lot::Mutex;
use requests::CONTROL_GROUP;
use service_kit::{ClusterNode, Event, Transaction, truncate};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use types::ids::SiteId;

use crate::breaker::{self, Breaker, RETRY_INTERVAL, SendFailures};
use crate::service::Service;
use crate::stored::peer_request::Action;
use crate::stored::{Account, Health, SiteState};
use crate::v1::ChannelHealth;

/// How often the loops compare the local state with the records.
pub(crate) const TICK: Duration = Duration::from_millis(100);
/// The duration after which a pending call makes the sites probe.
const SLOW: Duration = Duration::from_secs(1);
/// The shortest time between two alarms about slow calls, which some providers always have.
const SLOW_ALARM_INTERVAL: Duration = Duration::from_secs(10);
/// How long a state that a prober has shared replaces its record.
const SHARED_TTL: Duration = Duration::from_secs(10);
/// The deadline of a health record's commit, and of a call that only informs a node.
const NOTIFY_TIMEOUT: Duration = Duration::from_secs(1);

/// What one node knows about one account's health, beyond the records.
#[derive(Default)]
pub(crate) struct Monitor {
    state: Mutex<State>,
    alarm_raised: Notify,
    probe_requested: Notify,
}

#[derive(Default)]
struct State {
    /// The site's breaker, while this node probes.
    breaker: Option<Breaker>,
    /// True if a call has failed since the last alarm.
    has_failed: bool,
    last_slow_alarm: Option<Instant>,
    /// The results of the sends that this node has started, through any site.
    sends: SendFailures,
    /// The sites that the next alarm informs that they fail every send.
    failing_sites: BTreeSet<String>,
    /// The states that sites could not commit, by site.
    shared: BTreeMap<String, (SiteState, Instant)>,
}

impl Monitor {
    /// Counts a failed send, poll or download, and makes every site probe.
    pub(crate) fn report_failure(&self) {
        self.state.lock().has_failed = true;
        self.alarm_raised.notify_one();
    }

    /// Counts a send that the provider has accepted.
    pub(crate) fn report_sent(&self, recipient: &str) {
        let mut state = self.state.lock();
        state.sends.succeed(recipient, Instant::now());
        state.failing_sites.clear();
    }

    /// Counts a send that has failed through a site.
    pub(crate) fn report_unsent(&self, recipient: &str, site: &str, started: Instant) {
        let mut state = self.state.lock();
        let mut sites = state.sends.fail(recipient, site, started, Instant::now());
        if !sites.is_empty() {
            state.failing_sites.append(&mut sites);
            self.alarm_raised.notify_one();
        }
    }

    /// Handles a node's finding that every send through this site fails.
    pub(crate) fn receive_failing_sends(&self) {
        if let Some(breaker) = &mut self.state.lock().breaker {
            breaker.fail_sends(Instant::now());
        }
    }

    /// Runs a call, and makes every site probe if it is slow.
    pub(crate) async fn watch<T>(&self, call: impl Future<Output = T>) -> T {
        let mut call = std::pin::pin!(call);
        if let Ok(result) = timeout(SLOW, &mut call).await {
            return result;
        }
        {
            let last = &mut self.state.lock().last_slow_alarm;
            if last.is_none_or(|last| last.elapsed() >= SLOW_ALARM_INTERVAL) {
                *last = Some(Instant::now());
                self.alarm_raised.notify_one();
            }
        }
        call.await
    }

    /// Handles a node's alarm. `has_failed` is true if a call from this site has failed.
    pub(crate) fn receive_alarm(&self, has_failed: bool) {
        let mut state = self.state.lock();
        // A breaker that is down keeps its backoff.
        if let Some(breaker) =
            state.breaker.as_mut().filter(|breaker| breaker.health != ChannelHealth::Down)
        {
            if has_failed {
                breaker.suspect(Instant::now());
            }
            self.probe_requested.notify_one();
        }
    }

    pub(crate) fn receive_state(&self, state: SiteState) {
        self.state.lock().shared.insert(state.site.clone(), (state, Instant::now()));
    }

    /// Returns the states that were shared recently, by site.
    fn shared(&self) -> BTreeMap<String, SiteState> {
        let shared = &mut self.state.lock().shared;
        shared.retain(|_, (_, received)| received.elapsed() < SHARED_TTL);
        shared.iter().map(|(site, (state, _))| (site.clone(), state.clone())).collect()
    }
}

/// A reachable site that may call an account's provider.
pub(crate) struct Site {
    /// The node that probes and relays.
    pub(crate) node: ClusterNode,
    pub(crate) state: SiteState,
}

impl Service {
    /// Returns one node of each reachable site within an account's residency, sorted by site.
    pub(crate) fn probers(&self, account: &str) -> Vec<ClusterNode> {
        let Ok(config) = self.context.channel_account(account) else {
            return Vec::new();
        };
        let mut nodes = self.context.cluster.nodes();
        nodes.retain(|node| {
            let is_resident =
                SiteId::new(&node.site).is_ok_and(|site| config.residency.allows(&site));
            is_resident && (node.is_reachable || node.name == self.context.node_name)
        });
        nodes.sort_by_key(|node| (node.site.clone(), node.is_drained));
        nodes.dedup_by(|one, other| one.site == other.site);
        nodes
    }

    fn recorded_state(&self, account: &str, site: &str) -> SiteState {
        self.control(&format!("{account}/{site}")).unwrap_or_else(|| SiteState {
            account: account.to_owned(),
            site: site.to_owned(),
            health: ChannelHealth::Up.into(),
            ..SiteState::default()
        })
    }

    pub(crate) fn sites(&self, account: &str) -> Vec<Site> {
        let mut shared = self.local(account).monitor.shared();
        let site = |node: ClusterNode| {
            let recorded = self.recorded_state(account, &node.site);
            let shared = shared.remove(&node.site);
            let newer = shared.filter(|shared| shared.since_wall_ms > recorded.since_wall_ms);
            Site { state: newer.unwrap_or(recorded), node }
        };
        self.probers(account).into_iter().map(site).collect()
    }

    fn health_of_sites(&self, account: &str) -> ChannelHealth {
        let states = self.sites(account).into_iter().map(|site| site.state.health());
        breaker::overall(&Vec::from_iter(states))
    }

    /// Returns an account's health, which is unspecified if it has no adapter.
    pub(crate) fn health(&self, name: &str) -> ChannelHealth {
        match self.control::<Account>(name) {
            None => ChannelHealth::Unspecified,
            Some(account) if account.disabled => ChannelHealth::Disabled,
            // Sites share their states while the control group cannot record them.
            Some(_) if !self.local(name).monitor.shared().is_empty() => self.health_of_sites(name),
            Some(_) => match self.control::<Health>(name).map(|health| health.health()) {
                None => ChannelHealth::Up,
                Some(ChannelHealth::Disabled) => self.health_of_sites(name),
                Some(recorded) => recorded,
            },
        }
    }

    /// Returns true if an account has an adapter that can send.
    pub(crate) fn is_usable(&self, account: &str) -> bool {
        matches!(self.health(account), ChannelHealth::Up | ChannelHealth::Degraded)
    }

    /// Probes for as long as this node is its site's prober.
    pub(crate) async fn run_probes(&self, account: &str) {
        let local = self.local(account);
        let monitor = &local.monitor;
        let mut is_requested = false;
        // New settings may have removed the cause of an outage.
        monitor.state.lock().breaker = None;
        loop {
            let probers = self.probers(account);
            let started = Instant::now();
            if !probers.iter().any(|node| node.name == self.context.node_name) {
                monitor.state.lock().breaker = None;
                sleep(5 * TICK).await;
                continue;
            }
            let interval = self.probe_once(account, monitor, is_requested).await;
            sleep_until(started + interval.clamp(TICK, RETRY_INTERVAL)).await;
            let request =
                tokio::time::timeout_at(started + interval, monitor.probe_requested.notified());
            is_requested = request.await.is_ok();
        }
    }

    /// Probes, updates the breaker, and returns the time until the next probe.
    async fn probe_once(&self, account: &str, monitor: &Monitor, is_requested: bool) -> Duration {
        let recorded = self.recorded_state(account, &self.context.site).health();
        let create = || Breaker::new(recorded);
        let limit = monitor.state.lock().breaker.get_or_insert_with(create).probe_timeout;
        let connection = self.connect(account).await;
        let started = Instant::now();
        let probe = async {
            let connection = connection.as_ref().map_err(|refused| refused.message.clone())?;
            connection.adapter.probe().await.or_else(|error| match error {
                channel_adapter::ProviderError::RetryAfter(_) => Ok(()),
                error => Err(error.to_string()),
            })
        };
        // A requested probe raises no alarm when it is slow, or the sites would never stop.
        let result = if is_requested {
            timeout(limit, probe).await
        } else {
            monitor.watch(timeout(limit, probe)).await
        };
        let mut state = monitor.state.lock();
        let now = Instant::now();
        let breaker = state.breaker.get_or_insert_with(create);
        if breaker.health != ChannelHealth::Down && !matches!(result, Ok(Ok(()))) {
            monitor.alarm_raised.notify_one();
        }
        match result {
            Ok(Ok(())) => breaker.succeed(started, now),
            Ok(Err(error)) => {
                breaker.error = truncate(&error, 512).to_owned();
                breaker.fail(started, now);
            }
            Err(_) => {
                breaker.error = format!("the provider did not respond in {} ms", limit.as_millis());
                breaker.time_out(started, now);
            }
        }
        let healthy =
            connection.map_or(RETRY_INTERVAL, |connection| connection.limits.probe_interval);
        breaker.interval(healthy, now)
    }

    /// Passes this node's alarms to the probers, at most once per second.
    pub(crate) async fn run_alarms(&self, account: &str) {
        let local = self.local(account);
        loop {
            local.monitor.alarm_raised.notified().await;
            let next = Instant::now() + RETRY_INTERVAL;
            let has_failed = std::mem::take(&mut local.monitor.state.lock().has_failed);
            let failing = std::mem::take(&mut local.monitor.state.lock().failing_sites);
            let probers = self.probers(account);
            let alarms = probers.iter().map(|node| {
                let action = if failing.contains(&node.site) {
                    Action::FailingSends(true)
                } else {
                    Action::Alarm(has_failed && node.site == self.context.site)
                };
                self.relay(&node.name, account, action, NOTIFY_TIMEOUT)
            });
            join_all(alarms).await;
            sleep_until(next).await;
        }
    }

    /// Records the changes of this site's breaker. Without a control quorum, it sends them to every
    /// node, so that delivery still follows the provider's state.
    pub(crate) async fn run_site_records(&self, account: &str) {
        let local = self.local(account);
        let site = &self.context.site;
        let mut was_shared = false;
        loop {
            sleep(TICK).await;
            if !self.is_usable(account) {
                // The failures of this outage say nothing about the time after it.
                local.monitor.state.lock().sends.reset();
            }
            let Some(breaker) = local.monitor.state.lock().breaker.clone() else {
                continue;
            };
            let recorded = self.recorded_state(account, site);
            if recorded.health() == breaker.health && !was_shared {
                continue;
            }
            let state = SiteState {
                health: breaker.health.into(),
                error: breaker.error,
                since_wall_ms: self.context.now_ms().max(recorded.since_wall_ms + 1),
                ..recorded
            };
            let mut writes = Transaction::default();
            writes.put(&state);
            let committed = timeout(NOTIFY_TIMEOUT, self.commit(CONTROL_GROUP, writes)).await;
            was_shared = !matches!(committed, Ok(Ok(_)));
            if was_shared {
                let nodes = self.context.cluster.nodes();
                let share =
                    |node| self.relay(node, account, Action::State(state.clone()), NOTIFY_TIMEOUT);
                join_all(nodes.iter().map(|node| share(&node.name))).await;
                sleep(5 * TICK).await;
            }
        }
    }

    /// Records an account's overall health while this node leads the control group.
    pub(crate) async fn run_health_records(&self, account: &str) {
        loop {
            if let Some(writes) = self.health_change(account) {
                // The next round repeats a write that failed.
                self.context.tolerate(
                    "record a channel's health",
                    self.commit(CONTROL_GROUP, writes).await,
                );
            }
            sleep(TICK).await;
        }
    }

    fn health_change(&self, name: &str) -> Option<Transaction> {
        let records = self.led(CONTROL_GROUP)?;
        let account = records.get::<Account>(name).ok()??;
        let config = self.context.channel_account(name).ok()?;
        let stored = records.get::<Health>(name).ok()?;
        let before = stored.as_ref().map(|stored| stored.value.clone()).unwrap_or_default();
        let health = if account.value.disabled {
            ChannelHealth::Disabled
        } else {
            self.health_of_sites(name)
        };
        if health == before.health() {
            return None;
        }
        let mut after = Health {
            account: name.to_owned(),
            health: health.into(),
            since_wall_ms: self.context.now_ms(),
            recovered_wall_ms: before.recovered_wall_ms,
        };
        let mut writes = Transaction::default();
        if health.is_outage() != before.health().is_outage() {
            if !health.is_outage() {
                after.recovered_wall_ms = after.since_wall_ms;
            }
            writes.event(health_event(name, config.site.as_str(), health));
        }
        writes.require_unchanged(&account).create_or_update(stored.as_ref(), &after);
        Some(writes)
    }
}

/// Returns the event for the start or the end of an outage.
pub(crate) fn health_event(account: &str, site: &str, health: ChannelHealth) -> Event {
    let (kind, cause) = match health {
        ChannelHealth::Down => ("channel.down", "unreachable"),
        ChannelHealth::Disabled => ("channel.down", "disabled"),
        ChannelHealth::Unspecified => ("channel.up", "deleted"),
        ChannelHealth::Up | ChannelHealth::Degraded => ("channel.up", "recovered"),
    };
    event(kind, account, &[("account", account), ("site", site), ("cause", cause)])
}

/// Creates a feed event of the system.
pub(crate) fn event(kind: &str, subject: &str, data: &[(&str, &str)]) -> Event {
    let data = data.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    Event {
        kind: kind.to_owned(),
        subject: subject.to_owned(),
        principal: "system".to_owned(),
        data: data.collect(),
    }
}
