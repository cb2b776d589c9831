//! Validates the ranges of timers and limits, and the order of timers that depend on each other.
//!
//! The `acd` crate defines what each timer does.

use types::routing_config::{QueueTimers, RoutingConfig, StickyRouting};
use types::time_units::DAY_MS;

use super::{ErrorCollector, RoutingKeyPath, TIMER_MS_MAX, UNITS_MAX, ValidationProblem};

/// Minimum of a queue's `agent_lost` timer (how long an agent's client may be silent).
const AGENT_LOST_MS_MIN: u64 = 15_000;
/// Maximum of a queue's `agent_lost` timer.
const AGENT_LOST_MS_MAX: u64 = 120_000;

/// Maximum configurable interval between offers to an agent who has just signed in, in
/// milliseconds.
const LOGIN_RAMP_UP_MS_MAX: u64 = 10 * 60 * 1_000;
/// Maximum look-back window for last-agent (sticky) routing: one year.
const STICKY_WITHIN_MS_MAX: u64 = 366 * DAY_MS;

pub(super) fn check_policy(config: &RoutingConfig, errors: &mut ErrorCollector) {
    let path = RoutingKeyPath::keys(["policy"]);
    let policy = &config.policy;
    let mut timer = TimerValidator { path: &path, errors };
    timer.range("heartbeat", policy.heartbeat_ms, 1, TIMER_MS_MAX);
    timer.range("agent_suspect_timeout", policy.agent_suspect_timeout_ms, 1, TIMER_MS_MAX);
    timer.range("agent_lost_timeout", policy.agent_lost_timeout_ms, 1, TIMER_MS_MAX);
    timer.range(
        "agent_lost_site_down_timeout",
        policy.agent_lost_site_down_timeout_ms,
        1,
        TIMER_MS_MAX,
    );
    timer.after(
        "agent_suspect_timeout",
        policy.agent_suspect_timeout_ms,
        "heartbeat",
        policy.heartbeat_ms,
    );
    timer.after(
        "agent_lost_timeout",
        policy.agent_lost_timeout_ms,
        "agent_suspect_timeout",
        policy.agent_suspect_timeout_ms,
    );
    timer.after(
        "agent_lost_site_down_timeout",
        policy.agent_lost_site_down_timeout_ms,
        "heartbeat",
        policy.heartbeat_ms,
    );
    timer.range("failback", policy.failback_ms, 0, TIMER_MS_MAX);
    timer.range("login_ramp_up", policy.login_ramp_up_ms, 0, LOGIN_RAMP_UP_MS_MAX);
    if policy.customer_commands_max > 0 {
        timer.range("customer_window", policy.customer_window_ms, 1, TIMER_MS_MAX);
    }
    let permille = u64::from(policy.expiry_spike_permille);
    errors.require_range(path.key("expiry_spike_share"), permille, 1, 1_000);
    errors.require_range(
        path.key("expiry_spike_min"),
        policy.expiry_spike_min.into(),
        1,
        UNITS_MAX.into(),
    );
}

pub(super) fn check_channels(config: &RoutingConfig, errors: &mut ErrorCollector) {
    for (id, channel) in &config.channels {
        let path = RoutingKeyPath::keys(["channel", id.as_str()]);
        errors.require_range(path.key("cost"), channel.cost.into(), 1, UNITS_MAX.into());
        if let Some(count) = channel.count_max {
            errors.require_range(path.key("count_max"), count.into(), 1, UNITS_MAX.into());
        }
        let mut timer = TimerValidator { path: &path, errors };
        timer.range("abandon_timeout", channel.abandon_timeout_ms, 1, TIMER_MS_MAX);
        timer.range("abandon_timeout_outage", channel.abandon_timeout_outage_ms, 1, TIMER_MS_MAX);
        timer.range("short_abandon", channel.short_abandon_ms, 0, TIMER_MS_MAX);
    }
}

pub(super) fn check_sticky(
    path: &RoutingKeyPath,
    sticky: &StickyRouting,
    errors: &mut ErrorCollector,
) {
    let mut timer = TimerValidator { path, errors };
    timer.range("within", sticky.within_ms, 1, STICKY_WITHIN_MS_MAX);
    timer.range("wait", sticky.wait_ms, 0, TIMER_MS_MAX);
}

pub(super) fn check_queue(
    path: &RoutingKeyPath,
    timers: &QueueTimers,
    errors: &mut ErrorCollector,
) {
    errors.require_range(path.key("max_missed_offers"), timers.max_missed_offers.into(), 1, 1_000);
    let mut timer = TimerValidator { path, errors };
    for (key, value) in [
        ("offer", timers.offer_ms),
        ("missed_offer_backoff", timers.missed_offer_backoff_ms),
        ("missed_offer_backoff_max", timers.missed_offer_backoff_max_ms),
        ("first_reply_warn", timers.first_reply_warn_ms),
        ("first_reply_reclaim", timers.first_reply_reclaim_ms),
        ("customer_idle_warning", timers.customer_idle_warning_ms),
        ("customer_idle_hold", timers.customer_idle_hold_ms),
        ("hold_close", timers.hold_close_ms),
    ] {
        timer.range(key, value, 1, TIMER_MS_MAX);
    }
    timer.range("preferred_agent_wait", timers.preferred_agent_wait_ms, 0, TIMER_MS_MAX);
    timer.range("wrap_up", timers.wrap_up_ms, 0, TIMER_MS_MAX);
    timer.range("agent_lost", timers.agent_lost_ms, AGENT_LOST_MS_MIN, AGENT_LOST_MS_MAX);
    timer.after(
        "first_reply_reclaim",
        timers.first_reply_reclaim_ms,
        "first_reply_warn",
        timers.first_reply_warn_ms,
    );
    timer.after(
        "customer_idle_hold",
        timers.customer_idle_hold_ms,
        "customer_idle_warning",
        timers.customer_idle_warning_ms,
    );
    if timers.missed_offer_backoff_max_ms < timers.missed_offer_backoff_ms {
        timer.after(
            "missed_offer_backoff_max",
            timers.missed_offer_backoff_max_ms,
            "missed_offer_backoff",
            timers.missed_offer_backoff_ms,
        );
    }
}

/// Validates the timers of one TOML table.
struct TimerValidator<'a> {
    path: &'a RoutingKeyPath,
    errors: &'a mut ErrorCollector,
}

impl TimerValidator<'_> {
    fn range(&mut self, key: &str, value_ms: u64, least_ms: u64, most_ms: u64) {
        self.errors.require_ms(self.path.key(key), value_ms, least_ms, most_ms);
    }

    fn after(&mut self, key: &str, value_ms: u64, earlier: &'static str, earlier_ms: u64) {
        if value_ms <= earlier_ms {
            self.errors.add(
                self.path.key(key),
                ValidationProblem::TimerOrder { value_ms, earlier, earlier_ms },
            );
        }
    }
}
