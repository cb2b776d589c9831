//! Tests for matching: which conversation is offered next, and to which agent.

use acd::command::*;
use acd::matching::routing_classes::ClassKey;
use acd::testing::*;
use types::routing_config::*;

#[test]
fn oldest_conversation_of_class_is_offered_first() {
    let mut acd = TestAcd::new();
    let ids: Vec<_> = (0..4).map(|n| acd.open(&format!("c{n}"))).collect();
    acd.log_in("ana");
    let offered: Vec<_> = acd.last_offers().iter().map(|made| made.conversation).collect();
    assert_eq!(offered, ids);
}

#[test]
fn priority_outranks_age() {
    let mut acd = TestAcd::with(|config| {
        config.queues.get_mut(&queue("billing")).unwrap().priority = Priority::Urgent;
        config.agents.get_mut(&agent("ana")).unwrap().capacity = 25;
    });
    let old = acd.open_in("a", "sales");
    acd.wait_ms(3_600_000);
    let urgent = acd.open_in("b", "billing");
    acd.log_in("ana");
    assert!(acd.offered_to(urgent).is_some());
    assert!(acd.offered_to(old).is_none());
}

#[test]
fn each_priority_outranks_the_next() {
    let scale = [Priority::Urgent, Priority::High, Priority::Normal, Priority::Low];
    for (higher, lower) in scale.iter().zip(&scale[1..]) {
        let mut acd = TestAcd::with(|config| {
            config.queues.get_mut(&queue("billing")).unwrap().priority = *higher;
            config.queues.get_mut(&queue("sales")).unwrap().priority = *lower;
            config.agents.get_mut(&agent("ana")).unwrap().capacity = 25;
        });
        acd.open_in("a", "sales");
        let newer = acd.open_in("b", "billing");
        acd.log_in("ana");
        assert!(acd.offered_to(newer).is_some(), "{higher:?}");
    }
}

#[test]
fn boost_overtakes_only_within_boost_difference() {
    for (apart_ms, swapped) in [(2_999, true), (3_000, false), (5_000, false)] {
        let mut acd =
            TestAcd::with(|config| config.agents.get_mut(&agent("ana")).unwrap().capacity = 25);
        let mut first = acd.open_command("a");
        first.boost_ms = 1_000;
        let first = acd.opened(first).conversation;
        acd.wait_ms(apart_ms);
        let mut second = acd.open_command("b");
        second.boost_ms = 4_000;
        let second = acd.opened(second).conversation;
        acd.log_in("ana");
        assert_eq!(acd.offered_to(second).is_some(), swapped, "{apart_ms} ms apart");
        assert_eq!(acd.offered_to(first).is_some(), !swapped, "{apart_ms} ms apart");
    }
}

#[test]
fn a_boost_is_capped_by_its_queue() {
    let mut acd = TestAcd::new();
    let mut open = acd.open_command("a");
    open.boost_ms = u64::MAX;
    let id = acd.opened(open).conversation;
    assert_eq!(acd.conversation(id).boost_ms, 60_000);
}

/// Returns a cell that gives a head start in the queue of `rule_ms` to the topic `flights` and of
/// `account_ms` to the channel account `app`. Agent ana has capacity for one conversation.
fn with_boosts(rule_ms: u64, account_ms: u64) -> TestAcd {
    TestAcd::with(|config| {
        config.intake = vec![IntakeRule {
            topic: Some("flights".into()),
            boost_ms: rule_ms,
            ..IntakeRule::catch_all(queue("sales"))
        }];
        for (name, account) in &mut config.channel_accounts {
            account.boost_ms = if name.as_str() == "app" { account_ms } else { 0 };
        }
        config.agents.get_mut(&agent("ana")).unwrap().capacity = 25;
    })
}

#[test]
fn intake_rule_boost_overtakes_by_at_most_its_amount() {
    // The queue caps boosts at 60 s, so a rule's boost of 90 s counts as 60 s.
    for (rule_ms, apart_ms, overtakes) in [
        (30_000, 29_999, true),
        (30_000, 30_000, false),
        (90_000, 59_999, true),
        (90_000, 60_000, false),
    ] {
        let mut acd = with_boosts(rule_ms, 0);
        let older = acd.open("a");
        acd.wait_ms(apart_ms);
        let mut open = acd.open_command("b");
        open.topics = vec!["flights".into()];
        let boosted = acd.opened(open).conversation;
        acd.log_in("ana");
        let offered = [boosted, older].map(|id| acd.offered_to(id).is_some());
        assert_eq!(offered, [overtakes, !overtakes], "{rule_ms} ms, {apart_ms} ms apart");
    }
}

#[test]
fn reopened_ticket_keeps_boost_of_intake_rule() {
    let mut acd = with_boosts(30_000, 0);
    let older = acd.open("a");
    acd.wait_ms(1_000);
    let mut open = acd.open_command("b");
    open.topics = vec!["flights".into()];
    open.queue = Some(queue("sales"));
    open.thread = Some("ticket:T1-1001".parse().unwrap());
    let reopened = acd.opened(open).conversation;
    acd.log_in("ana");
    assert_eq!([reopened, older].map(|id| acd.offered_to(id).is_some()), [true, false]);
}

#[test]
fn configured_boosts_overtake_only_within_their_difference() {
    for (apart_ms, swapped) in [(19_999, true), (20_000, false)] {
        let mut acd = with_boosts(30_000, 10_000);
        let slow = acd.open_on("a", "app");
        acd.wait_ms(apart_ms);
        let mut open = acd.open_command("b");
        open.topics = vec!["flights".into()];
        let fast = acd.opened(open).conversation;
        acd.log_in("ana");
        let offered = [fast, slow].map(|id| acd.offered_to(id).is_some());
        assert_eq!(offered, [swapped, !swapped], "{apart_ms} ms apart");
    }
}

#[test]
fn rule_account_and_command_boosts_add_up_to_cap() {
    let mut acd = with_boosts(20_000, 10_000);
    for (account, topic, named, requested_ms, boost_ms) in [
        ("web", "weather", None, 0, 0),
        ("web", "flights", None, 0, 20_000),
        ("app", "weather", None, 0, 10_000),
        ("app", "flights", None, 0, 30_000),
        ("app", "flights", None, 5_000, 35_000),
        ("app", "flights", None, 50_000, 60_000),
        ("app", "flights", None, u64::MAX, 60_000),
        // Naming a queue bypasses the intake rule, so its boost does not apply.
        ("app", "flights", Some("sales"), 0, 10_000),
    ] {
        let customer = format!("{account}-{topic}-{requested_ms}-{}", named.is_some());
        let mut open = acd.open_command(&customer);
        open.account = types::ids::AccountId::new(account).unwrap();
        open.topics = vec![topic.into()];
        open.queue = named.map(queue);
        open.boost_ms = requested_ms;
        let id = acd.opened(open).conversation;
        assert_eq!(acd.conversation(id).boost_ms, boost_ms, "{customer}");
    }
}

/// Builds the reference scenario for agent ranking: agents a, b, c and d, with a chat cost of 20
/// units.
fn ranking_scenario(strategy: Strategy) -> TestAcd {
    let mut acd = TestAcd::with(|config| {
        config.channels.get_mut(&channel("web")).unwrap().cost = 20;
        let capacities = [("a", 100), ("b", 80), ("c", 100), ("d", 60)];
        config.agents =
            capacities.map(|(name, capacity)| (agent(name), agent_config(name, capacity))).into();
        let sales = config.queues.get_mut(&queue("sales")).unwrap();
        sales.strategy = strategy;
        sales.timers.wrap_up_ms = 0;
    });
    // At the end of the setup, c has been idle for 7 minutes, a for 5 minutes, and b and d have
    // only just closed a conversation.
    for (name, busy, idle_ms) in
        [("c", 3, 120_000), ("a", 3, 299_000), ("b", 3, 1_000), ("d", 0, 0)]
    {
        acd.log_in(name);
        let ids: Vec<_> = (0..=busy).map(|n| acd.open_and_accept(&format!("{name}{n}"))).collect();
        for id in &ids {
            acd.agent_sends(*id, "hello");
            acd.customer_sends(*id, "hello");
        }
        acd.close_by(ids[0], supervisor()).unwrap();
        acd.set_status(name, AgentStatus::NotReady { reason: "set-up".into() }).unwrap();
        acd.wait_ms(idle_ms);
    }
    acd
}

#[test]
fn least_load_offers_in_order_d_c_a_b() {
    let mut acd = ranking_scenario(Strategy::LeastLoad);
    let used: Vec<u32> = ["a", "b", "c", "d"].iter().map(|name| acd.used_units(name)).collect();
    assert_eq!(used, [60, 60, 60, 0]);
    let ids: Vec<_> = (0..4).map(|n| acd.open(&format!("new{n}"))).collect();
    // Make all agents ready while the queue is paused. Each can take one more conversation.
    let mut paused = (**acd.state().routing_config().unwrap()).clone();
    for (name, most) in [("a", 4), ("b", 4), ("c", 4), ("d", 1)] {
        paused.agents.get_mut(&agent(name)).unwrap().count_max.insert(channel("web"), most);
    }
    let open = paused.clone();
    paused.queues.get_mut(&queue("sales")).unwrap().paused = true;
    acd.activate_config(2, paused);
    ["a", "b", "c", "d"].iter().for_each(|name| acd.ready(name));
    assert!(ids.iter().all(|id| acd.offered_to(*id).is_none()));
    acd.activate_config(3, open);
    let by: Vec<_> = ids.iter().map(|id| acd.offered_to(*id).unwrap()).collect();
    assert_eq!(by, ["d", "c", "a", "b"]);
}

#[test]
fn least_load_ranks_agents_d_c_a_b() {
    let acd = ranking_scenario(Strategy::LeastLoad);
    let class = ClassKey {
        strategy: Strategy::LeastLoad,
        ..ClassKey::without_rules(&queue("sales"), &channel("web"))
    };
    let mut keys: Vec<_> = ["a", "b", "c", "d"]
        .iter()
        .map(|name| {
            let view = acd.state().agent_view(&agent(name)).unwrap();
            acd::agent::capacity::AgentRank::new(&class, view.agent, &view.load)
        })
        .collect();
    keys.sort();
    let order: Vec<&str> = keys.iter().map(|key| key.agent.as_str()).collect();
    assert_eq!(order, ["d", "c", "a", "b"]);
}

#[test]
fn longest_idle_picks_agent_whose_last_conversation_ended_first() {
    let mut acd = TestAcd::new();
    for name in ["cem", "ben", "ana"] {
        acd.log_in(name);
        acd.now_ms += 1_000;
    }
    let by: Vec<_> = (0..3)
        .map(|n| {
            let id = acd.open(&format!("c{n}"));
            let name = acd.offered_to(id).unwrap();
            acd.accept(id);
            acd.close_by(id, supervisor()).unwrap();
            acd.now_ms += 10;
            acd.finish_wrap_up(id).unwrap();
            name
        })
        .collect();
    assert_eq!(by, ["cem", "ben", "ana"]);
    let id = acd.open("next");
    assert_eq!(acd.offered_to(id).as_deref(), Some("cem"));
}

#[test]
fn busy_agents_rank_after_idle_agents() {
    let strategies = [Strategy::LongestIdle, Strategy::BestSkill, Strategy::TierOrder];
    for strategy in strategies {
        let mut acd = TestAcd::with(|config| {
            config.queues.get_mut(&queue("sales")).unwrap().strategy = strategy;
        });
        for name in ["cem", "ben", "ana"] {
            acd.log_in(name);
            acd.now_ms += 1_000;
        }
        // Offered, accepted and wrap-up work all count as busy, so no agent gets a second
        // conversation until all have one.
        let ids: Vec<_> = (0..5).map(|n| acd.open(&format!("c{n}"))).collect();
        let by: Vec<_> = ids.iter().map(|id| acd.offered_to(*id).unwrap()).collect();
        assert_eq!(by, ["cem", "ben", "ana", "cem", "ben"], "{strategy:?}");
    }
}

#[test]
fn status_change_decline_and_expiry_do_not_reset_idle_time() {
    let mut acd = TestAcd::new();
    acd.log_in("ana");
    let idle_since = acd.state().agent(&agent("ana")).unwrap().idle_since;
    acd.now_ms += 5_000;
    acd.not_ready("ana");
    acd.ready("ana");
    let id = acd.open("zoe");
    acd.decline(id).unwrap();
    acd.open("yan");
    acd.wait_ms(20_000);
    assert_eq!(acd.state().agent(&agent("ana")).unwrap().idle_since, idle_since);
}

#[test]
fn agent_without_skill_gets_no_offer() {
    let mut acd = TestAcd::with(|config| {
        let law = Requirement::Skill(skill("law"), Level(3));
        config.queues.get_mut(&queue("sales")).unwrap().requires = vec![law];
        config.agents.get_mut(&agent("ana")).unwrap().skills.insert(skill("law"), Level(2));
        config.agents.get_mut(&agent("ben")).unwrap().skills.insert(skill("law"), Level(3));
    });
    acd.log_in("ana");
    let id = acd.open("zoe");
    assert!(acd.offered_to(id).is_none());
    acd.log_in("ben");
    assert_eq!(acd.offered_to(id).as_deref(), Some("ben"));
}

#[test]
fn agent_of_two_queues_gets_oldest_conversation_of_either() {
    let mut acd = TestAcd::with(|config| {
        config.queues.get_mut(&queue("billing")).unwrap().strategy = Strategy::LeastLoad;
        config.agents.get_mut(&agent("ana")).unwrap().capacity = 25;
    });
    let billing = acd.open_in("a", "billing");
    acd.now_ms += 1;
    let sales = acd.open_in("b", "sales");
    acd.log_in("ana");
    assert!(acd.offered_to(billing).is_some());
    assert!(acd.offered_to(sales).is_none());
}

#[test]
fn one_entry_makes_at_most_64_matches_and_reports_more_due() {
    let mut acd =
        TestAcd::with(|config| config.agents.get_mut(&agent("ana")).unwrap().capacity = 25 * 150);
    for n in 0..150 {
        acd.open(&format!("c{n}"));
    }
    acd.log_in("ana");
    assert_eq!(acd.last_offers().len(), 64);
    assert!(acd.cell.more_due());
    acd.apply(Command::MatchMore);
    assert_eq!(acd.last_offers().len(), 64);
    assert!(acd.cell.more_due());
    acd.apply(Command::MatchMore);
    assert_eq!(acd.last_offers().len(), 22);
    assert!(!acd.cell.more_due());
}

#[test]
fn queue_positions_count_from_head() {
    let mut acd = TestAcd::new();
    let ids: Vec<_> = (0..3).map(|n| acd.open(&format!("c{n}"))).collect();
    let positions: Vec<_> = ids.iter().map(|id| acd.state().position(*id).unwrap()).collect();
    assert_eq!(positions, [1, 2, 3]);
}
