//! Tests of what the `History` link tells scorecards, forecasts and patience estimates about segments.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use channels::testing::Neighbors;
use kit::testing::FixedStaff;
use kit::{DAY_MS, Event, HOUR_MS};
use service_testkit::{SAMPLE_ROUTING, TestNode};
use ticket_clock::{ReplyWait, TicketClock, WaitState};

use crate::reporting::Reporting;
use crate::{Deps, Dimension, MeasureQuery};

const START_MS: u64 = 20_808 * DAY_MS + 12 * HOUR_MS;
const PERIOD: Range<u64> = START_MS..START_MS + HOUR_MS;

/// Ann answers a chat in triage after 30 s, and transfers it 10 s later. Bob accepts it after 5 s, and
/// closes it without writing. The customer gives one star. Then two mails arrive, and one gets a reply.
/// Each event has the second at which its segment started, and the second at which it happens.
const EVENTS: [(&str, u64, u64, &str); 7] = [
    ("c1-1", 0, 0, "segment=1 queue=triage channel=web origin=opened"),
    (
        "c1-1",
        0,
        40,
        "segment=1 queue=triage channel=web agent=ann waitMs=30000 replyMs=2000 responseMs=32000 \
         firstResponseMs=32000 outcome=transferred durationMs=40000 handleMs=10000",
    ),
    ("c1-1", 40, 40, "segment=2 queue=billing channel=web origin=transferred"),
    (
        "c1-1",
        40,
        46,
        "segment=2 queue=billing channel=web agent=bob waitMs=5000 outcome=closed durationMs=6000 \
         handleMs=1000 last=true lastWriter=ann",
    ),
    ("c1-2", 60, 60, "segment=1 queue=billing channel=email asynchronous=true origin=opened"),
    ("c1-3", 60, 60, "segment=1 queue=billing channel=email asynchronous=true origin=opened"),
    (
        "c1-3",
        60,
        400,
        "segment=1 queue=billing channel=email asynchronous=true agent=cy waitMs=100000 \
         replyMs=240000 responseMs=340000 firstResponseMs=340000",
    ),
];

struct OneSite;

impl crate::reporting::Placement for OneSite {
    fn hosts(&self, _: u32) -> Vec<String> {
        Vec::new()
    }

    fn home_site(&self, _: u32) -> Option<String> {
        Some("fra".to_owned())
    }
}

fn event(kind: &str, subject: &str, facts: &str) -> Event {
    let facts = facts.split_whitespace().map(|fact| fact.split_once('=').unwrap());
    Event {
        kind: kind.to_owned(),
        subject: subject.to_owned(),
        data: facts.map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
        ..Event::default()
    }
}

/// Returns the clock of a mail that has two hours for its reply.
fn mail(id: &str, queue: &str, since_wall_ms: u64, state: WaitState) -> Event {
    let target_ms = 2 * HOUR_MS;
    let due_wall_ms = since_wall_ms + target_ms;
    let wait =
        ReplyWait { number: 1, state, since_wall_ms, target_ms, due_wall_ms, ..Default::default() };
    let mut event = event(TicketClock::EVENT, id, &format!("account=mail-de queue={queue}"));
    event.data.push(TicketClock { waits: vec![wait], ..TicketClock::default() }.to_fact());
    event
}

/// Returns the service after it has recorded [`EVENTS`], and the node that it needs.
async fn recorded() -> (Arc<Reporting>, TestNode) {
    let mut node = TestNode::with_routing(SAMPLE_ROUTING);
    node.clock.set_ms(START_MS + 600_000);
    let channels = Neighbors::start(&node.context, &mut node.registry, &node.memory).channels;
    let staff = Arc::new(FixedStaff(&[]));
    let deps = Deps { staff, placement: Arc::new(OneSite), channels };
    let service = crate::reporting::register(&node.context, &mut node.registry, deps);
    node.start_runner();
    for (id, started_s, at_s, facts) in EVENTS {
        let started_ms = START_MS + started_s * 1_000;
        let facts =
            format!("{facts} startedWallMs={started_ms} region=fra thresholdMs=20000 definition=4");
        let updated = event("segment.updated", id, &facts);
        node.memory.groups[1].append_event(updated, START_MS + at_s * 1_000);
    }
    for (id, state) in [("T1-2", WaitState::Waiting), ("T1-3", WaitState::Answered)] {
        let clock = mail(id, "billing", START_MS + 60_000, state);
        node.memory.groups[1].append_event(clock, START_MS + 400_000);
    }
    let scored = event("survey.scored", "c1-1", "agent=ann queue=triage score=1");
    node.memory.groups[1].append_event(scored, START_MS + 500_000);
    node.pass(0).await;
    (service, node)
}

#[tokio::test(start_paused = true)]
async fn each_queue_of_a_transfer_has_its_own_demand_and_mail_is_deferred() {
    let (service, _node) = recorded().await;
    let triage = service.demand("triage", PERIOD).await.unwrap().rows.remove(0);
    assert_eq!((triage.offered, triage.answered, triage.handle_ms), (1, 1, 10_000));
    let billing = service.demand("billing", PERIOD).await.unwrap().rows.remove(0);
    assert_eq!((billing.offered, billing.answered, billing.handle_ms), (1, 1, 1_000));
    assert_eq!((billing.deferred, billing.deferred_open), (2, 1));
    assert_eq!((billing.deferred_timed, billing.deferred_handle_ms), (1, 240_000));
}

#[tokio::test(start_paused = true)]
async fn wait_before_a_transfer_counts_toward_patience() {
    let rows = recorded().await.0.waits(PERIOD).await.unwrap().rows;
    let waits = Vec::from_iter(rows.iter().map(|row| (row.queue.as_str(), row.wait_ms)));
    assert_eq!(waits, [("billing", 5_000), ("triage", 30_000)]);
}

#[tokio::test(start_paused = true)]
async fn agent_who_wrote_keeps_their_handle_time_and_the_rating() {
    let query =
        MeasureQuery { wall_ms: PERIOD, group_by: vec![Dimension::Agent], ..Default::default() };
    let rows = recorded().await.0.measures(&query).await.unwrap().rows;
    let figures = |agent: &str| {
        let row = rows.iter().find(|row| row.names == [agent]).unwrap();
        ["handled", "aht", "reply_time", "csat"].map(|id| row.value(id))
    };
    assert_eq!(figures("ann"), [Some(1.0), Some(10.0), Some(2.0), Some(0.0)]);
    assert_eq!(figures("bob"), [Some(1.0), None, None, None]);
}

#[tokio::test(start_paused = true)]
async fn overdue_has_what_is_late_now_whenever_it_arrived() {
    let (service, _node) = recorded().await;
    let mut writes = kit::Transaction::default();
    writes.event(mail("T1-4", "triage", START_MS - 90 * DAY_MS, WaitState::Waiting));
    service.context.store.commit(1, writes).await.unwrap();
    tokio::time::sleep(Duration::from_secs(2)).await;
    let query = MeasureQuery { wall_ms: PERIOD, ..Default::default() };
    assert_eq!(service.measures(&query).await.unwrap().rows[0].value("overdue"), Some(0.0));
    let endless = MeasureQuery { wall_ms: 0..u64::MAX, ..query };
    assert!(service.measures(&endless).await.is_err());
    let rows = service.overdue(&[Dimension::Queue]).await.unwrap().rows;
    let found =
        Vec::from_iter(rows.iter().map(|row| {
            (row.names[0].as_str(), row.values["waiting_messages"], row.values["overdue"])
        }));
    assert_eq!(found, [("billing", 1.0, 0.0), ("triage", 1.0, 1.0)]);
}
