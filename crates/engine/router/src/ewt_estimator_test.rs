//! Tests which positions and waits customers are told, in one cell and across two.

use acd::testing::{TestAcd, agent, channel, queue, site, skill};
use types::ids::{AccountId, CellId, CellTime, ChannelId, ConversationId, QueueId};
use types::routing_config::{
    AgentProfile, Level, OverflowStep, OverflowTrigger, Requirement, Residency, RoutingConfig,
};

use crate::ewt_estimator::{EwtEstimator, QueuePart};
use crate::reports::{REPORT_TTL_MS, answer_queue_query, cell_report_from_wire};

const WEST: CellId = CellId(2);

fn eu() -> Residency {
    Residency::restricted_to([site("fra")].into())
}

/// The web chats of a queue that have one residency.
struct Chats(QueueId, ChannelId, Residency);

impl Chats {
    fn new(name: &str, residency: &Residency) -> Self {
        Self(queue(name), channel("web"), residency.clone())
    }

    fn part(&self) -> QueuePart<'_> {
        QueuePart { queue: &self.0, channel: &self.1, residency: &self.2 }
    }
}

/// Only Frankfurt may serve the account `app`. Ana works there and takes one chat at a time. Ben takes
/// four, in Virginia.
fn two_sites(config: &mut RoutingConfig) {
    config.channel_accounts.get_mut(&AccountId::new("app").unwrap()).unwrap().residency = eu();
    config.agents.get_mut(&agent("ana")).unwrap().capacity = 25;
    config.agents.get_mut(&agent("ben")).unwrap().site = site("iad");
    acd::testing::relax_first_reply(config);
}

/// Signs an agent in, and gives them all the chats that they can take.
fn keep_busy(acd: &mut TestAcd, name: &str, chats: usize) {
    acd.log_in(name);
    for n in 0..chats {
        acd.wait_ms(5_000);
        acd.open_and_accept(&format!("{name}-{n}"));
    }
}

/// Opens chats on an account, a second apart, and returns the last.
fn line_up(acd: &mut TestAcd, account: &str, chats: usize) -> ConversationId {
    let opened = (0..chats).map(|_| {
        acd.now_ms += 1_000;
        acd.open_on(&format!("customer-{}", acd.index), account)
    });
    opened.last().unwrap()
}

/// Returns a customer's position, and their mean wait in seconds, two seconds from now.
fn told(estimator: &mut EwtEstimator, acd: &TestAcd, id: ConversationId) -> (u64, Option<u64>) {
    let place = estimator.place(acd.state(), CellTime(acd.now_ms + 2_000), acd.conversation(id));
    (place.position, place.wait.map(|wait| wait.mean_ms() / 1_000))
}

/// Returns an estimator that has just received the report of another cell, whose clock is the same.
fn hearing_from(other: &TestAcd) -> EwtEstimator {
    let now = CellTime(other.now_ms);
    let report = cell_report_from_wire(&answer_queue_query(other.state(), now)).unwrap();
    let mut estimator = EwtEstimator::default();
    estimator.record_report(WEST, now, report);
    estimator
}

#[test]
fn older_chats_of_another_queue_are_ahead_only_if_the_agent_serves_it() {
    for (is_shared, expected) in [(true, (11, Some(3_304))), (false, (1, Some(304)))] {
        let mut acd = TestAcd::with(|config| {
            two_sites(config);
            if !is_shared {
                let sales = config.queues.get_mut(&queue("sales")).unwrap();
                sales.requires = vec![Requirement::Skill(skill("selling"), Level(1))];
            }
        });
        acd.log_in("ana");
        acd.open_in("first", "billing");
        line_up(&mut acd, "web", 10);
        let billing = acd.open_in("last", "billing");

        assert_eq!(told(&mut EwtEstimator::default(), &acd, billing), expected);
    }
}

#[test]
fn agent_outside_the_residency_gives_no_estimate_and_does_not_count_as_ready() {
    let mut acd = TestAcd::with(two_sites);
    acd.log_in("ben");
    let second = line_up(&mut acd, "app", 2);

    let (mut estimator, now) = (EwtEstimator::default(), CellTime(acd.now_ms));
    assert_eq!(told(&mut estimator, &acd, second), (2, None));
    assert!(!estimator.knows_ready_agent(acd.state(), now, Chats::new("sales", &eu()).part()));
    let mut next_ms = |residency| {
        let wait = estimator.next_wait(acd.state(), now, Chats::new("sales", residency).part());
        wait.map(|wait| wait.p80_ms())
    };
    assert_eq!([next_ms(&eu()), next_ms(Residency::ANYWHERE)], [None, Some(0)]);
}

#[test]
fn restricted_customers_wait_for_their_own_agents_and_hold_up_no_one_else() {
    let mut acd = TestAcd::with(two_sites);
    keep_busy(&mut acd, "ana", 1);
    keep_busy(&mut acd, "ben", 4);
    let fourth = line_up(&mut acd, "app", 4);
    let anywhere = line_up(&mut acd, "web", 1);

    let mut estimator = EwtEstimator::default();
    assert_eq!(told(&mut estimator, &acd, fourth), (4, Some(1_204)));
    assert_eq!(told(&mut estimator, &acd, anywhere), (1, Some(79)));
}

#[test]
fn estimate_follows_the_agents_who_are_ready() {
    let mut acd = TestAcd::with(two_sites);
    keep_busy(&mut acd, "ana", 1);
    keep_busy(&mut acd, "ben", 4);
    let fifth = line_up(&mut acd, "web", 5);
    let mut estimator = EwtEstimator::default();
    assert_eq!(told(&mut estimator, &acd, fifth), (5, Some(304)));

    acd.not_ready("ben");
    assert_eq!(told(&mut estimator, &acd, fifth), (5, Some(1_504)));
    acd.not_ready("ana");
    assert_eq!(told(&mut estimator, &acd, fifth), (5, None));
    acd.ready("ben");
    assert_eq!(told(&mut estimator, &acd, fifth), (5, Some(379)));
}

#[test]
fn agents_and_older_chats_of_another_cell_count_until_its_report_expires() {
    let mut west = TestAcd::in_cell(WEST, two_sites);
    keep_busy(&mut west, "ben", 4);
    west.open_in("billing", "billing");
    line_up(&mut west, "web", 2);
    let mut east = TestAcd::with(two_sites);
    east.now_ms = west.now_ms;
    let (restricted, anywhere) = (line_up(&mut east, "app", 1), line_up(&mut east, "web", 1));
    west.now_ms = east.now_ms;

    let (mut estimator, now) = (hearing_from(&west), CellTime(east.now_ms));
    assert_eq!(told(&mut estimator, &east, restricted), (1, None));
    assert_eq!(told(&mut estimator, &east, anywhere), (4, Some(304)));
    let mut is_staffed = |residency| {
        estimator.is_staffed_elsewhere(east.state(), now, Chats::new("sales", residency).part())
    };
    assert_eq!([is_staffed(&eu()), is_staffed(Residency::ANYWHERE)], [false, true]);

    east.now_ms += REPORT_TTL_MS;
    assert_eq!(told(&mut estimator, &east, anywhere), (1, None));
}

#[test]
fn cell_of_an_older_release_counts_with_what_it_reports() {
    let mut west = TestAcd::in_cell(WEST, two_sites);
    keep_busy(&mut west, "ben", 4);
    line_up(&mut west, "web", 3);
    let mut east = TestAcd::with(two_sites);
    east.now_ms = west.now_ms;
    let waiting = line_up(&mut east, "web", 1);

    let now = CellTime(east.now_ms);
    let mut sent = answer_queue_query(west.state(), now);
    sent.agents.clear();
    sent.queues.iter_mut().for_each(|queue| queue.kinds.clear());
    let mut estimator = EwtEstimator::default();
    estimator.record_report(WEST, now, cell_report_from_wire(&sent).unwrap());

    assert_eq!(told(&mut estimator, &east, waiting), (4, Some(304)));
    assert!(estimator.is_staffed_elsewhere(
        east.state(),
        now,
        Chats::new("sales", Residency::ANYWHERE).part()
    ));
}

#[test]
fn new_leader_takes_from_the_log_that_another_cell_is_staffed() {
    let mut acd = TestAcd::new();
    acd.apply(acd::command::Command::ShareQueues([queue("sales")].into()));

    let (mut estimator, now) = (EwtEstimator::default(), CellTime(acd.now_ms));
    let mut is_staffed = |name| {
        estimator.is_staffed_elsewhere(
            acd.state(),
            now,
            Chats::new(name, Residency::ANYWHERE).part(),
        )
    };
    assert_eq!([is_staffed("sales"), is_staffed("billing")], [true, false]);
}

#[test]
fn chats_ahead_in_another_cell_are_counted_exactly_near_the_head_and_closely_behind_it() {
    let mut west = TestAcd::in_cell(WEST, two_sites);
    let mut east = TestAcd::with(two_sites);
    let mut ours = Vec::new();
    for older in [10, 90] {
        line_up(&mut west, "web", older);
        east.now_ms = west.now_ms + 500;
        ours.push(east.open(&format!("after-{older}")));
    }
    line_up(&mut west, "web", 20);
    east.now_ms = west.now_ms;

    let mut estimator = hearing_from(&west);
    assert_eq!(told(&mut estimator, &east, ours[0]).0, 11);
    assert!((102..=108).contains(&told(&mut estimator, &east, ours[1]).0));
}

#[test]
fn burst_gets_consecutive_positions_and_reads_do_not_postpone_the_next_lineup() {
    let (mut acd, mut estimator) = (TestAcd::new(), EwtEstimator::default());
    let mut waiting = Vec::new();
    for position in 1..=80 {
        waiting.push(acd.open(&format!("customer-{position}")));
        assert_eq!(told(&mut estimator, &acd, waiting[waiting.len() - 1]).0, position);
    }
    for _ in 0..1_000 {
        estimator.pace(acd.state(), CellTime(acd.now_ms + 2_000), &queue("sales"));
    }

    acd.close_by(waiting[0], acd::testing::supervisor()).unwrap();
    acd.now_ms += 10;
    assert_eq!(told(&mut estimator, &acd, waiting[79]).0, 79);
}

#[test]
fn wait_for_a_specialist_ends_when_the_queue_overflows_to_free_agents() {
    let mut acd = TestAcd::with(|config| {
        two_sites(config);
        config.agents.get_mut(&agent("ana")).unwrap().skills.insert(skill("selling"), Level(1));
        let sales = config.queues.get_mut(&queue("sales")).unwrap();
        sales.requires = vec![Requirement::Skill(skill("selling"), Level(1))];
        sales.overflow = vec![OverflowStep {
            after_ms: 60_000,
            trigger: OverflowTrigger::default(),
            requires: Vec::new(),
            callback: false,
        }];
    });
    keep_busy(&mut acd, "ana", 1);
    let second = line_up(&mut acd, "web", 2);
    let mut estimator = EwtEstimator::default();
    assert_eq!(told(&mut estimator, &acd, second), (2, Some(604)));

    // The step is due in 58 s, and an agent takes 4 s to accept.
    acd.log_in("ben");
    assert_eq!(told(&mut estimator, &acd, second), (2, Some(62)));
    acd.not_ready("ana");
    assert_eq!(told(&mut estimator, &acd, second), (2, Some(62)));
}

#[test]
fn agent_of_another_cell_who_never_takes_chats_does_not_count_for_them() {
    let ways: [fn(&mut AgentProfile); 2] =
        [|ana| ana.count_max = [(channel("web"), 0)].into(), |ana| ana.capacity = 10];
    for exclude_chats in ways {
        let configure = |config: &mut RoutingConfig| {
            exclude_chats(config.agents.get_mut(&agent("ana")).unwrap())
        };
        let (mut west, east) = (TestAcd::in_cell(WEST, configure), TestAcd::with(configure));
        let chats = Chats::new("sales", Residency::ANYWHERE);
        let is_staffed_and_ready = |west: &TestAcd| {
            let (mut estimator, now) = (hearing_from(west), CellTime(west.now_ms));
            let is_staffed = estimator.is_staffed_elsewhere(east.state(), now, chats.part());
            (is_staffed, estimator.knows_ready_agent(east.state(), now, chats.part()))
        };

        west.log_in("ana");
        assert_eq!(is_staffed_and_ready(&west), (false, false));

        // Ben has the same skills, but Ana must not stand for him.
        west.log_in("ben");
        assert_eq!(is_staffed_and_ready(&west), (true, true));
        west.not_ready("ben");
        assert_eq!(is_staffed_and_ready(&west), (true, false));
    }
}
