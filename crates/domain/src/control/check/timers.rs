//! Validates the ranges of timers and limits, and the order of timers that depend on each other.
//!
//! The `acd` crate defines what each timer does.

use super::{Faults, PlanPath, PlanProblem, TIMER_MS_MAX, UNITS_MAX};
use crate::plan::{FloorPlan, Sticky, Timers};

/// Minimum and maximum of a queue's `agent_lost` timer, in milliseconds.
const AGENT_LOST_MS: (u64, u64) = (15_000, 120_000);

/// Maximum interval between offers during login ramp-up, in milliseconds.
const RAMP_MS_MAX: u64 = 10 * 60 * 1_000;
/// Maximum look-back window for last-agent (sticky) routing: one year.
const STICKY_WITHIN_MS_MAX: u64 = 366 * 24 * 3_600 * 1_000;

pub(super) fn check_policy(plan: &FloorPlan, faults: &mut Faults) {
    let path = PlanPath::keys(["policy"]);
    let policy = &plan.policy;
    let mut timer = Checker {
        path: &path,
        faults,
    };
    timer.range("heartbeat", policy.heartbeat_ms, (1, TIMER_MS_MAX));
    timer.range("agent_suspect_timeout", policy.suspect_ms, (1, TIMER_MS_MAX));
    timer.range("agent_lost_timeout", policy.lost_ms, (1, TIMER_MS_MAX));
    timer.range(
        "agent_lost_site_down_timeout",
        policy.lost_site_down_ms,
        (1, TIMER_MS_MAX),
    );
    timer.after(
        "agent_suspect_timeout",
        policy.suspect_ms,
        ("heartbeat", policy.heartbeat_ms),
    );
    timer.after("agent_lost_timeout", policy.lost_ms, ("agent_suspect_timeout", policy.suspect_ms));
    timer.after(
        "agent_lost_site_down_timeout",
        policy.lost_site_down_ms,
        ("heartbeat", policy.heartbeat_ms),
    );
    timer.range("failback", policy.failback_ms, (0, TIMER_MS_MAX));
    timer.range("login_ramp_up", policy.ramp_ms, (0, RAMP_MS_MAX));
    if policy.customer_commands_max > 0 {
        timer.range(
            "customer_window",
            policy.customer_window_ms,
            (1, TIMER_MS_MAX),
        );
    }
    let permille = u64::from(policy.expiry_spike_permille);
    faults.require_range(path.key("expiry_spike_share"), permille, (1, 1_000));
    faults.require_range(
        path.key("expiry_spike_min"),
        policy.expiry_spike_min.into(),
        (1, UNITS_MAX.into()),
    );
}

pub(super) fn check_channels(plan: &FloorPlan, faults: &mut Faults) {
    for (id, channel) in &plan.channels {
        let path = PlanPath::keys(["channel", id.as_str()]);
        faults.require_range(path.key("cost"), channel.cost.into(), (1, UNITS_MAX.into()));
        if let Some(count) = channel.count_max {
            faults.require_range(path.key("count_max"), count.into(), (1, UNITS_MAX.into()));
        }
        let mut timer = Checker {
            path: &path,
            faults,
        };
        timer.range("abandon_timeout", channel.gone_ms, (1, TIMER_MS_MAX));
        timer.range(
            "abandon_timeout_outage",
            channel.gone_our_fault_ms,
            (1, TIMER_MS_MAX),
        );
        timer.range("short_abandon", channel.short_abandon_ms, (0, TIMER_MS_MAX));
    }
}

pub(super) fn check_sticky(path: &PlanPath, sticky: &Sticky, faults: &mut Faults) {
    let mut timer = Checker { path, faults };
    timer.range("within", sticky.within_ms, (1, STICKY_WITHIN_MS_MAX));
    timer.range("wait", sticky.wait_ms, (0, TIMER_MS_MAX));
}

pub(super) fn check_queue(path: &PlanPath, timers: &Timers, faults: &mut Faults) {
    faults.require_range(path.key("max_missed_offers"), timers.misses_max.into(), (1, 1_000));
    let mut timer = Checker { path, faults };
    for (key, value) in [
        ("offer", timers.offer_ms),
        ("missed_offer_backoff", timers.back_off_ms),
        ("missed_offer_backoff_max", timers.back_off_ms_max),
        ("first_reply_warn", timers.first_reply_warn_ms),
        ("first_reply_reclaim", timers.first_reply_reclaim_ms),
        ("customer_idle_warning", timers.silent_warn_ms),
        ("customer_idle_hold", timers.silent_hold_ms),
        ("hold_close", timers.hold_close_ms),
    ] {
        timer.range(key, value, (1, TIMER_MS_MAX));
    }
    timer.range("preferred_agent_wait", timers.prefer_ms, (0, TIMER_MS_MAX));
    timer.range("wrap_up", timers.wrap_up_ms, (0, TIMER_MS_MAX));
    timer.range("agent_lost", timers.agent_lost_ms, AGENT_LOST_MS);
    timer.after(
        "first_reply_reclaim",
        timers.first_reply_reclaim_ms,
        ("first_reply_warn", timers.first_reply_warn_ms),
    );
    timer.after(
        "customer_idle_hold",
        timers.silent_hold_ms,
        ("customer_idle_warning", timers.silent_warn_ms),
    );
    if timers.back_off_ms_max < timers.back_off_ms {
        timer.after(
            "missed_offer_backoff_max",
            timers.back_off_ms_max,
            ("missed_offer_backoff", timers.back_off_ms),
        );
    }
}

/// Validates the timers of one TOML table.
struct Checker<'a> {
    path: &'a PlanPath,
    faults: &'a mut Faults,
}

impl Checker<'_> {
    fn range(&mut self, key: &str, value_ms: u64, range: (u64, u64)) {
        self.faults.require_ms(self.path.key(key), value_ms, range);
    }

    fn after(&mut self, key: &str, value_ms: u64, (earlier, earlier_ms): (&'static str, u64)) {
        if value_ms <= earlier_ms {
            self.faults.add(
                self.path.key(key),
                PlanProblem::TimerOrder {
                    value_ms,
                    earlier,
                    earlier_ms,
                },
            );
        }
    }
}
