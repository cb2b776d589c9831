//! Simulates a day of calls beside other work, to show that the other work does not starve them.
//!
//! Every run has the same callers. Entries bypass the invariant checks, which `call_test` applies.

use std::collections::BTreeMap;

use acd::command::reply::CommandResult;
use acd::command::*;
use acd::conversation::Phase;
use acd::testing::*;
use types::ids::*;
use types::routing_config::*;

const AGENTS: usize = 10;
const DAY_S: u64 = 8 * 3_600;
/// The mean time between calls. Calls alone keep six of the agents busy.
const CALL_GAP_S: f64 = 30.0;
const CALL_S: f64 = 180.0;
const OTHER_WORK_S: f64 = 300.0;
/// The number of other conversations that are always waiting.
const BACKLOG: usize = 20;
const THRESHOLD_S: u64 = 20;

/// A seeded source of exponentially distributed durations.
struct Durations(u64);

impl Durations {
    fn next_s(&mut self, mean_s: f64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        let uniform = ((self.0 >> 11) + 1) as f64 / (1_u64 << 53) as f64;
        (-uniform.ln() * mean_s).ceil() as u64
    }
}

/// The work that competes with the calls: its account, and whether it is asynchronous.
type Backlog = Option<(&'static str, bool)>;

#[derive(Debug, Default)]
struct Outcome {
    calls: u64,
    /// The wait of each answered call.
    waits_s: Vec<u64>,
    other_handled: u64,
}

impl Outcome {
    /// Returns the percentage of all calls that were answered within `limit_s`.
    fn answered_within(&self, limit_s: u64) -> f64 {
        let in_time = self.waits_s.iter().filter(|wait_s| **wait_s <= limit_s).count();
        100.0 * in_time as f64 / self.calls as f64
    }
}

struct Center {
    acd: TestAcd,
    /// The handle time of each open conversation, in seconds.
    open: BTreeMap<ConversationId, u64>,
    outcome: Outcome,
}

impl Center {
    fn new() -> Self {
        let names: Vec<String> = (0..AGENTS).map(|number| format!("agent-{number}")).collect();
        let mut acd = TestAcd::with(|config| {
            super::call_test::add_email(config);
            relax_first_reply(config);
            config.queues.values_mut().for_each(|queue| queue.wrap_up = WrapUpMode::OnRequest);
            config.agents =
                names.iter().map(|name| (agent(name), agent_config(name, 100))).collect();
        });
        for name in &names {
            acd.log_in(name);
        }
        Self { acd, open: BTreeMap::new(), outcome: Outcome::default() }
    }

    fn submit(&mut self, command: Command) -> CommandResult {
        self.acd.index += 1;
        let entry = Entry { at: CellTime(self.acd.now_ms), wall_ms: 0, command, txn: None };
        self.acd.cell.apply(LogIndex(self.acd.index), &entry).reply.unwrap()
    }

    fn arrive(&mut self, account: &str, asynchronous: bool, handle_s: u64) {
        let customer = format!("customer-{}", self.acd.index);
        let account = AccountId::new(account).unwrap();
        let open = Open { account, asynchronous, body: None, ..self.acd.open_command(&customer) };
        let CommandResult::Opened(opened) = self.submit(Command::Open(open)) else {
            panic!("expected a conversation");
        };
        let conversation = opened.conversation;
        let presence = CustomerPresence { conversation, attached: true, our_fault: false };
        self.submit(Command::CustomerPresence(presence));
        self.open.insert(conversation, handle_s);
    }

    /// Accepts each offer after two seconds, and closes each conversation after its handle time.
    fn work(&mut self) {
        let now = CellTime(self.acd.now_ms);
        for (id, handle_s) in self.open.clone() {
            let found = self.acd.conversation(id);
            let (is_call, wait_s) = (found.is_call(), now.since_ms(found.created_at) / 1_000);
            match &found.phase {
                Phase::Offered(offered) if now.since_ms(offered.made_at) >= 2_000 => {
                    let accept = self.acd.accept_command(id);
                    self.submit(Command::Accept(accept));
                    self.outcome.waits_s.extend(is_call.then_some(wait_s));
                }
                Phase::Active(active) if now.since_ms(active.since) >= handle_s * 1_000 => {
                    let (by, request_id) = (self.acd.owner_actor(id), self.acd.next_request_id());
                    let reason = String::new();
                    let close = Close {
                        conversation: id,
                        request_id,
                        by,
                        reason,
                        wrap_up: false,
                        read_sequence: None,
                    };
                    self.submit(Command::Close(close));
                    self.open.remove(&id);
                    self.outcome.other_handled += u64::from(!is_call);
                }
                _ => {}
            }
        }
    }

    fn waiting_other(&self) -> usize {
        let open = self.open.keys().map(|id| self.acd.conversation(*id));
        open.filter(|found| found.is_waiting() && !found.is_call()).count()
    }
}

fn simulate(backlog: Backlog) -> Outcome {
    let (mut center, mut callers, mut others) = (Center::new(), Durations(1), Durations(2));
    let mut next_call_s = 600;
    // The last half hour has no new callers, so that every call can be answered.
    for second in 0..DAY_S + 1_800 {
        center.acd.now_ms += 1_000;
        center.work();
        while let Some((account, asynchronous)) =
            backlog.filter(|_| center.waiting_other() < BACKLOG)
        {
            center.arrive(account, asynchronous, others.next_s(OTHER_WORK_S));
        }
        if second == next_call_s && second < DAY_S {
            center.arrive("voice", false, callers.next_s(CALL_S));
            center.outcome.calls += 1;
            next_call_s += callers.next_s(CALL_GAP_S).max(1);
        }
    }
    let outcome = center.outcome;
    println!(
        "{backlog:?}: {} of {} calls answered, {:.1}% in time, mean wait {} s, longest {:?} s; {} others",
        outcome.waits_s.len(),
        outcome.calls,
        outcome.answered_within(THRESHOLD_S),
        outcome.waits_s.iter().sum::<u64>() / outcome.waits_s.len().max(1) as u64,
        outcome.waits_s.iter().max(),
        outcome.other_handled,
    );
    outcome
}

#[test]
fn endless_deferred_work_costs_calls_under_three_points_of_service_level() {
    let alone = simulate(None).answered_within(THRESHOLD_S);
    assert!((80.0..99.0).contains(&alone), "some calls should have to wait: {alone}");
    for account in ["email", "app"] {
        let outcome = simulate(Some((account, true)));
        assert!(outcome.answered_within(THRESHOLD_S) >= alone - 3.0, "{account}");
        assert!(outcome.other_handled > 500, "{account}");
    }
}

#[test]
fn calls_are_served_beside_saturating_chats() {
    let outcome = simulate(Some(("web", false)));
    assert_eq!(outcome.waits_s.len() as u64, outcome.calls);
    assert!(outcome.answered_within(600) >= 95.0);
    assert!(outcome.other_handled > 500, "chats get the remaining capacity");
}
