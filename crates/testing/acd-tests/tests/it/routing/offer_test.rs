//! Tests for offers that are accepted, declined, expired or rescinded, and for late responses.

use acd::command::refusal::Refusal;
use acd::command::*;
use acd::conversation::Phase;
use acd::event::{Alarm, Event};
use acd::testing::*;
use types::ids::*;

#[test]
fn offer_reserves_capacity() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    acd.open("zoe");
    assert_eq!(acd.used_units("ana"), 25);
}

#[test]
fn expired_offer_keeps_queue_position_and_starts_backoff() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let first = acd.open("zoe");
    acd.not_ready("ana");
    acd.ready("ana");
    acd.wait_ms(19_999);
    assert!(matches!(acd.phase(first), Phase::Offered(_)));
    let second = acd.open("yan");
    acd.wait_ms(1);
    assert!(matches!(acd.phase(first), Phase::Queued(_)));
    assert_eq!(
        acd.queued_ids("sales")[0],
        first,
        "the conversation is back at the head of the queue"
    );
    assert!(
        matches!(acd.phase(second), Phase::Offered(_)),
        "an offer made before the backoff stays open"
    );
}

#[test]
fn first_of_accept_and_expiry_wins() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let id = acd.open("zoe");
    let accept = acd.accept_command(id);
    acd.wait_ms(20_000);
    let late = acd.submit(Command::Accept(accept));
    assert!(
        matches!(late, Err(Refusal::OfferEnded { outcome: "expired", by: None, late_ms: 0, .. })),
        "{late:?}"
    );
    acd.wait_ms(10_000);
    assert_eq!(acd.offered_to(id).as_deref(), Some("ana"), "the backoff has ended");
    acd.accept(id);
    acd.wait_ms(20_000);
    assert_eq!(acd.owner(id).as_deref(), Some("ana"), "an accepted offer does not expire");
}

#[test]
fn late_accept_names_current_owner() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let id = acd.open("zoe");
    let late = acd.accept_command(id);
    acd.not_ready("ana");
    acd.log_in("ben");
    acd.accept(id);
    acd.now_ms += 700;
    let refused = acd.submit(Command::Accept(late.clone()));
    assert_eq!(
        refused,
        Err(Refusal::OfferEnded {
            offer: late.offer.offer,
            outcome: "rescinded",
            by: Some(agent("ben")),
            late_ms: 700
        })
    );
}

#[test]
fn second_accept_with_new_request_id_is_refused_as_accepted() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let id = acd.open("zoe");
    let accept = acd.accept_command(id);
    let first = acd.submit(Command::Accept(accept.clone()));
    assert_eq!(
        acd.submit(Command::Accept(accept.clone())),
        first,
        "the retry gets the original reply"
    );
    let again = Accept { request_id: rid("other"), ..accept };
    let refused = acd.submit(Command::Accept(again));
    assert!(matches!(refused, Err(Refusal::OfferEnded { outcome: "accepted", .. })), "{refused:?}");
}

#[test]
fn accepting_foreign_or_unknown_offer_is_refused() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let id = acd.open("zoe");
    acd.log_in("ben");
    let mut accept = acd.accept_command(id);
    accept.offer.agent = agent("ben");
    accept.offer.session = acd.session("ben");
    let refused = acd.submit(Command::Accept(accept.clone()));
    assert!(matches!(refused, Err(Refusal::OfferNotYours { .. })));
    accept.offer.offer.n = 77;
    assert!(matches!(acd.submit(Command::Accept(accept)), Err(Refusal::OfferNotFound { .. })));
}

#[test]
fn accept_with_stale_session_or_epoch_is_refused() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let id = acd.open("zoe");
    let mut accept = acd.accept_command(id);
    accept.offer.session = Session(1);
    assert!(matches!(acd.submit(Command::Accept(accept)), Err(Refusal::StaleSession { .. })));
    let mut accept = acd.accept_command(id);
    accept.owner_epoch = OwnerEpoch(0);
    assert!(matches!(acd.submit(Command::Accept(accept)), Err(Refusal::StaleOwnerEpoch { .. })));
}

#[test]
fn decline_excludes_agent_temporarily() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let id = acd.open("zoe");
    acd.decline(id).unwrap();
    assert!(matches!(acd.phase(id), Phase::Queued(_)), "ana is excluded after declining");
    acd.log_in("ben");
    assert_eq!(acd.offered_to(id).as_deref(), Some("ben"));
    acd.decline(id).unwrap();
    acd.wait_ms(60_000);
    assert!(acd.offered_to(id).is_some(), "the exclusion has expired");
}

#[test]
fn two_consecutive_misses_mark_agent_not_responding_until_they_act() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let id = acd.open("zoe");
    acd.connect_customer(id);
    acd.wait_ms(20_000);
    acd.wait_ms(10_000);
    assert!(acd.offered_to(id).is_some());
    acd.wait_ms(20_000);
    let backoff = acd.state().agent(&agent("ana")).unwrap().backoffs[0].clone();
    assert_eq!((backoff.misses, backoff.backoff_ms, backoff.not_responding), (2, 20_000, true));
    acd.wait_ms(600_000);
    assert!(acd.offered_to(id).is_none(), "time alone does not clear not responding");
    acd.ready("ana");
    assert!(acd.offered_to(id).is_some(), "an agent action clears not responding");
}

#[test]
fn offer_expiring_while_edge_is_unreachable_is_not_a_miss() {
    let mut acd = TestAcd::with(|config| {
        let one_offer_each = |name: &str| (agent(name), agent_config(name, 25));
        config.agents = [one_offer_each("ana"), one_offer_each("ben")].into();
    });
    acd.log_in("ana");
    acd.log_in("ben");
    let (first, second) = (acd.open("zoe"), acd.open("yan"));
    assert!(acd.offered_to(first).is_some() && acd.offered_to(second).is_some());
    acd.now_ms += 20_000;
    let due = acd.state().agents_with_expiring_offers(CellTime(acd.now_ms));
    assert_eq!(due, [agent("ana"), agent("ben")]);
    acd.apply(Command::Tick(Tick { unreachable: vec![agent("ana")] }));
    let backoffs = |name: &str| acd.state().agent(&agent(name)).unwrap().backoffs.len();
    assert_eq!(
        (backoffs("ana"), backoffs("ben")),
        (0, 1),
        "only ben was reachable, so only his offer counts as missed"
    );
}

#[test]
fn missed_offer_backoff_doubles_up_to_limit() {
    let mut acd = TestAcd::with(|config| {
        config.queues.get_mut(&queue("sales")).unwrap().timers.max_missed_offers = 99
    });
    acd.log_in("ana");
    acd.open("zoe");
    let mut backoffs = Vec::new();
    for _ in 0..5 {
        acd.wait_ms(20_000);
        let backoff = acd.state().agent(&agent("ana")).unwrap().backoffs[0].backoff_ms;
        backoffs.push(backoff);
        acd.wait_ms(backoff);
    }
    assert_eq!(backoffs, [10_000, 20_000, 40_000, 60_000, 60_000]);
}

#[test]
fn offer_acked_after_quarter_of_timeout_is_not_a_miss() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let id = acd.open("zoe");
    acd.wait_ms(5_001);
    let shown = acd.offer_ref(id);
    acd.submit(Command::AckOffer(shown)).unwrap();
    acd.wait_ms(15_000);
    assert!(acd.state().agent(&agent("ana")).unwrap().backoffs.is_empty());
}

#[test]
fn offer_acked_in_time_and_unanswered_is_a_miss() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let id = acd.open("zoe");
    acd.wait_ms(5_000);
    let shown = acd.offer_ref(id);
    acd.submit(Command::AckOffer(shown)).unwrap();
    acd.wait_ms(15_000);
    assert_eq!(acd.state().agent(&agent("ana")).unwrap().backoffs[0].misses, 1);
}

#[test]
fn expiry_spike_stops_counting_misses_and_raises_one_alarm() {
    let names: Vec<String> = (0..14).map(|n| format!("a{n:02}")).collect();
    let mut acd = TestAcd::with(|config| {
        config.agents = names.iter().map(|name| (agent(name), agent_config(name, 25))).collect();
    });
    for name in &names {
        acd.log_in(name);
    }
    for n in 0..14 {
        acd.open(&format!("c{n}"));
    }
    acd.now_ms += 20_000;
    acd.apply(Command::tick());
    let alarms = acd
        .last_events
        .iter()
        .filter(|event| matches!(event, Event::Alarm(Alarm::OfferExpirySpike { .. })))
        .count();
    assert_eq!(alarms, 1);
    let missed = acd.state().agents().filter(|agent| !agent.backoffs.is_empty()).count();
    assert_eq!(missed, 9, "misses are not counted from the tenth expired offer on");
    assert!(acd.state().queue(&queue("sales")).unwrap().spike_since.is_some());
}

#[test]
fn routing_decisions_explain_choice_and_exclusions() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    acd.log_in("ben");
    acd.not_ready("ben");
    let id = acd.open("zoe");
    let decision = acd.conversation(id).routing_decisions[0].clone();
    assert_eq!(
        (decision.index, decision.config_version),
        (LogIndex(acd.index), RoutingConfigVersion(1))
    );
    assert_eq!((decision.candidates, decision.chosen.clone()), (1, Some(agent("ana"))));
    assert_eq!(
        decision.excluded,
        [(agent("ben"), acd::matching::routing_decisions::Exclusion::NotReady)]
    );
    acd.connect_customer(id);
    for _ in 0..20 {
        acd.decline(id).unwrap();
        acd.wait_ms(60_000);
    }
    assert_eq!(acd.conversation(id).routing_decisions.len(), 8, "bounded");
}

#[test]
fn expiry_spike_ends_after_a_minute() {
    let mut acd = TestAcd::with(|config| {
        config.policy.expiry_spike_min = 2;
    });
    for name in ["ana", "ben"] {
        acd.log_in(name);
    }
    for n in 0..4 {
        acd.open(&format!("c{n}"));
    }
    acd.wait_ms(20_000);
    let view = |acd: &TestAcd| acd.queue_view("sales");
    assert!(view(&acd).spike_since.is_some());
    for name in ["ana", "ben"] {
        acd.not_ready(name);
    }
    acd.now_ms += 61_000;
    acd.apply(Command::tick());
    assert_eq!(view(&acd).spike_since, None);
    let over = |event: &Event| matches!(event, Event::SpikeChanged { since: None, .. });
    assert!(acd.last_events.iter().any(over));
}

#[test]
fn offers_expiring_together_count_as_one_miss() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    for n in 0..4 {
        acd.open(&format!("c{n}"));
    }
    acd.wait_ms(20_000);
    let backoff = &acd.state().agent(&agent("ana")).unwrap().backoffs[0];
    assert_eq!((backoff.misses, backoff.not_responding), (1, false));
}

#[test]
fn offer_made_before_backoff_is_not_a_second_miss() {
    for (backoff_ms, later_ms) in [(10_000, 5_000), (1_000, 15_000)] {
        let mut acd = TestAcd::with(|config| {
            let sales = config.queues.get_mut(&queue("sales")).unwrap();
            sales.timers.missed_offer_backoff_ms = backoff_ms;
        });
        acd.log_in("ana");
        let first = acd.open("zoe");
        acd.wait_ms(later_ms);
        let second = acd.open("yan");
        acd.wait_ms(20_000 - later_ms);
        assert!(acd.offered_to(first).is_none() && acd.offered_to(second).is_some());
        acd.close_by(first, Actor::Customer).unwrap();
        acd.wait_ms(later_ms);
        let totals = acd.state().totals(&queue("sales"));
        assert_eq!(totals.offers_expired, 2);
        let backoff = &acd.state().agent(&agent("ana")).unwrap().backoffs[0];
        assert_eq!(
            (backoff.misses, backoff.not_responding),
            (1, false),
            "both expiries count as one miss with a backoff of {backoff_ms} ms"
        );
    }
}

#[test]
fn expiry_spike_starts_above_30_percent() {
    let (expiries, accepts) = (15, 35);
    for (accepted, spikes) in [(accepts, false), (accepts - 1, true)] {
        let mut acd = TestAcd::with(|config| {
            let mut ana = agent_config("ana", 10_000);
            ana.display_name = "Ana".into();
            config.agents = [(agent("ana"), ana)].into();
        });
        acd.log_in("ana");
        let ids: Vec<_> = (0..expiries + accepted).map(|n| acd.open(&format!("c{n}"))).collect();
        for id in &ids[expiries..] {
            acd.accept(*id);
        }
        acd.wait_ms(20_000);
        let totals = acd.state().totals(&queue("sales"));
        assert_eq!(totals.offers_expired, expiries as u64);
        let view = acd.queue_view("sales");
        assert_eq!(
            view.spike_since.is_some(),
            spikes,
            "{expiries} of {} offers expired",
            expiries + accepted
        );
    }
}
