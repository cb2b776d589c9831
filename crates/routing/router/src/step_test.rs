//! Tests which actions the router emits and when, mostly for a cell without local agents.

use std::collections::BTreeMap;
use std::sync::Arc;

use acd::agent::Shift;
use acd::command::{
    AgentStatus, AgentTarget, Assign, Command, Entry, LogIn, Open, RemoteRequestAnswered,
    RequestRemoteAgent, Reserve, Route,
};
use acd::cross_cell::{AgentSelector, ReservationReply};
use acd::reply::CommandResult;
use acd::ticket_routing::Assignee;
use acd::{Cell, CellLoad};
use records::{Key, Record, Txn};
use time_units::HOUR_MS;
use types::ids::*;
use types::routing_config::{
    OverflowStep, OverflowTrigger, Pool, QUEUE_REINFORCEMENT, QueueConfig, Requirement,
    RoutingConfig, StickyCondition, StickyRouting, VersionedRoutingConfig,
};

use super::cell_selection::WorkCategory;
use super::ewt::{QueueRates, WaitTotals};
use super::step::{ActionOutcome, CompletionContext, Router, RouterAction, RouterInputs};

pub(super) const WEST: CellId = CellId(2);
const SOUTH: CellId = CellId(3);

/// A test fixture with a cell and its router.
pub(super) struct RouterFixture {
    pub(super) cell: Cell,
    pub(super) plans: Option<crate::AgentPlans>,
    pub(super) router: Router,
    pub(super) at_ms: u64,
    /// The rates reported for every queue.
    rates: Option<QueueRates>,
}

impl RouterFixture {
    fn new() -> Self {
        Self::with_remote_cost(0)
    }

    fn with_remote_cost(ms: u64) -> Self {
        Self::with(|queue| queue.local_wait_ms = ms)
    }

    /// Creates a fixture from the sample routing configuration, applying `change` to each queue.
    pub(super) fn with(change: impl Fn(&mut QueueConfig)) -> Self {
        let mut config = codec::routing_toml::parse(codec::routing_toml::SAMPLE).unwrap();
        config.queues.values_mut().for_each(change);
        Self::from_config(config)
    }

    pub(super) fn from_config(config: RoutingConfig) -> Self {
        let mut fixture = Self {
            cell: Cell::new(CellId(1)),
            plans: Some(crate::AgentPlans::default()),
            router: Router::default(),
            at_ms: 10_000,
            rates: None,
        };
        fixture.apply(Command::ActivateRoutingConfig(VersionedRoutingConfig {
            version: RoutingConfigVersion(1),
            config: Arc::new(config),
        }));
        fixture
    }

    pub(super) fn apply(&mut self, command: Command) -> CommandResult {
        let index = LogIndex(self.cell.applied().0 + 1);
        let entry = Entry { at: CellTime(self.at_ms), wall_ms: 1, command, txn: None };
        self.cell.apply(index, &entry).reply.unwrap()
    }

    pub(super) fn open(&mut self, customer: &str) -> ConversationId {
        self.open_in(customer, None)
    }

    pub(super) fn log_in(&mut self, agent: &str, status: AgentStatus) {
        let n = self.cell.applied().0;
        self.apply(Command::LogIn(LogIn {
            agent: AgentId::new(agent).unwrap(),
            request_id: RequestId::new(&format!("00000000-0000-4000-8000-{n:012}")).unwrap(),
            device: DeviceId::new("desk").unwrap(),
            session: None,
            status,
            site: SiteId::new("fra").unwrap(),
            placement: LogIndex(0),
        }));
    }

    fn open_in(&mut self, customer: &str, queue: Option<QueueId>) -> ConversationId {
        let open = self.open_command(customer, queue);
        match self.apply(Command::Open(open)) {
            CommandResult::Opened(opened) => opened.conversation,
            other => panic!("{other:?}"),
        }
    }

    fn open_command(&self, customer: &str, queue: Option<QueueId>) -> Open {
        let n = self.cell.applied().0;
        let open = Open::new(
            RequestId::new(&format!("00000000-0000-4000-8000-{n:012}")).unwrap(),
            AccountId::new("web-de").unwrap(),
            CustomerKey::new(customer).unwrap(),
            SiteId::new("fra").unwrap(),
        );
        Open { queue, ..open }
    }

    pub(super) fn poll(&mut self) -> Vec<RouterAction> {
        let state = self.cell.state();
        self.router.poll(RouterInputs {
            now_ms: self.at_ms,
            cell_now: CellTime(self.at_ms),
            wall_ms: self.at_ms,
            state,
            due: &state.pending_cross_cell_messages(CellTime(self.at_ms)),
            cells: &[WEST, SOUTH],
            cell_of: &|agent| (agent.as_str() == "li-wei").then_some(WEST),
            site_of: &|cell| SiteId::new(if cell == WEST { "sha" } else { "iad" }).ok(),
            rates: &|_| self.rates,
            site_unhealthy: false,
            plans: self.plans.as_ref(),
        })
    }

    pub(super) fn complete(&mut self, action: RouterAction, outcome: ActionOutcome) {
        let at = CompletionContext { now_ms: self.at_ms, random: 0 };
        self.router.complete(action, outcome, at);
    }

    /// Answers the load queries with the given idle slots, and returns the actions of the next
    /// poll.
    fn report_idle(&mut self, idle: [u32; 2]) -> Vec<RouterAction> {
        for action in self.poll() {
            let RouterAction::QueryLoad(cell, _) = action else { panic!("{action:?}") };
            self.complete(action, idle_slots(idle[usize::from(cell == SOUTH)]));
        }
        self.poll()
    }

    /// Commits the new remote agent requests, and returns the reservation requests of the next
    /// poll.
    fn commit_requests(&mut self, actions: Vec<RouterAction>) -> Vec<Reserve> {
        for action in actions {
            let RouterAction::CreateRequest(start) = &action else { panic!("{action:?}") };
            self.apply(Command::RequestRemoteAgent(start.clone()));
            self.complete(action, ActionOutcome::Done);
        }
        let asked = self.poll().into_iter().map(|action| match action {
            RouterAction::Reserve(asked) => asked,
            other => panic!("{other:?}"),
        });
        asked.collect()
    }
}

/// Returns the load report of a cell with `idle` idle slots.
fn idle_slots(idle: u32) -> ActionOutcome {
    let load =
        CellLoad { idle, staffed_from: Some(0), served_from: Some(0), ..CellLoad::default() };
    ActionOutcome::Load(vec![load])
}

#[test]
fn no_cell_is_queried_while_queues_are_empty() {
    assert_eq!(RouterFixture::new().poll(), []);
}

#[test]
fn request_goes_to_idle_cell_with_one_action_in_flight() {
    let mut fixture = RouterFixture::new();
    let ann = fixture.open("ann");
    let actions = fixture.report_idle([0, 1]);
    let [RouterAction::CreateRequest(start)] = &actions[..] else { panic!("{actions:?}") };
    assert_eq!((start.conversation, start.agent_cell), (ann, SOUTH));
    assert_eq!(fixture.poll(), [], "the proposal is in flight");
    let asked = fixture.commit_requests(actions);
    assert_eq!(asked.len(), 1);
    assert_eq!(fixture.poll(), [], "the reservation request is in flight");
    let unanswered = RouterAction::Reserve(asked[0].clone());
    fixture.complete(unanswered.clone(), ActionOutcome::Failed);
    assert_eq!(fixture.poll(), [], "a failed action backs off");
    fixture.at_ms += 250;
    assert!(fixture.poll().contains(&unanswered));
}

/// With 100 concurrent conversations of five minutes each, one ends every three seconds.
#[test]
fn short_local_wait_delays_remote_request_and_long_wait_does_not() {
    let mut fixture = RouterFixture::with_remote_cost(5_000);
    let past = WaitTotals { handled: 995, handle_ms: 995 * 300_000, ..WaitTotals::default() };
    fixture.rates = Some(QueueRates::new(100, past));
    let (ann, ben) = (fixture.open("ann"), fixture.open("ben"));
    let requested_for = |actions: Vec<RouterAction>| -> Vec<ConversationId> {
        let started = actions.into_iter().filter_map(|action| match action {
            RouterAction::CreateRequest(start) => Some(start.conversation),
            _ => None,
        });
        started.collect()
    };
    assert_eq!(
        requested_for(fixture.report_idle([0, 2])),
        [ben],
        "a 6 s wait exceeds the routing cost"
    );
    fixture.at_ms += 4_999;
    assert_eq!(requested_for(fixture.report_idle([0, 2])), []);
    fixture.at_ms += 1;
    let later = requested_for(fixture.poll());
    assert_eq!(later, [ann], "the actual wait has reached the routing cost");
}

/// The previous agent of customer `zoe` is on a break, and the customer waits for that agent even
/// though a colleague is free.
#[test]
fn queue_overflows_on_estimated_wait_unless_an_agent_is_idle() {
    let mut fixture = RouterFixture::with(|queue| {
        queue.sticky = Some(StickyRouting {
            within_ms: 86_400_000,
            wait_ms: 600_000,
            only_if: StickyCondition::LoggedIn,
        });
        queue.overflow = vec![OverflowStep {
            after_ms: 600_000,
            trigger: OverflowTrigger { below_target: true, ..OverflowTrigger::default() },
            requires: Vec::new(),
            callback: false,
        }];
    });
    fixture.rates = Some(QueueRates::new(1, WaitTotals::default()));
    let away = AgentStatus::NotReady { reason: "lunch".into() };
    fixture.log_in("anna-becker", away);
    fixture.log_in("jonas-weber", AgentStatus::Ready);
    let mut open = fixture.open_command("zoe", None);
    open.last_agent = Some(AgentId::new("anna-becker").unwrap());
    fixture.apply(Command::Open(open));
    let overflows = |actions: Vec<RouterAction>| {
        actions.iter().any(|action| matches!(action, RouterAction::SetOverflow(_)))
    };
    assert!(!overflows(fixture.poll()), "jonas is free for the next customer");
    for n in 0..4 {
        fixture.open(&format!("max-{n}"));
    }
    fixture.at_ms += 1_000;
    assert!(overflows(fixture.poll()), "jonas now has four conversations");
}

#[test]
fn reinforcement_holds_the_first_step_that_admits_its_pool_until_it_is_removed() {
    let step = |after_ms, pools: &[Pool]| OverflowStep {
        after_ms,
        trigger: OverflowTrigger::default(),
        requires: vec![Requirement::Pools(pools.iter().copied().collect())],
        callback: false,
    };
    let mut fixture = RouterFixture::with(|queue| {
        queue.overflow = vec![
            step(600_000, &[Pool::Frontline]),
            step(700_000, &[Pool::Frontline, Pool::Reserve]),
            step(800_000, &[Pool::Frontline, Pool::Reserve, Pool::Outsourcer]),
        ];
    });
    let away = AgentStatus::NotReady { reason: "lunch".into() };
    fixture.log_in("anna-becker", away);
    fixture.open("zoe");
    let level_after = |fixture: &mut RouterFixture, command| {
        fixture.apply(command);
        fixture.at_ms += 1_000;
        for action in fixture.poll() {
            if let RouterAction::SetOverflow(overflow) = &action {
                fixture.apply(Command::OverflowQueue(overflow.clone()));
                fixture.complete(action, ActionOutcome::Done);
            }
        }
        let queue = QueueId::new("account-de").unwrap();
        fixture.cell.state().queue(&queue).unwrap().overflow_steps
    };
    let key = Key::new(QUEUE_REINFORCEMENT, "7/reserve/account-de");
    let mut txn = Txn {
        puts: vec![Record::new(key.clone(), Vec::new())],
        quota_bytes: 1 << 20,
        ..Txn::default()
    };
    assert_eq!(level_after(&mut fixture, Command::Txn(txn.clone().into())), 2);
    let next = Command::ActivateRoutingConfig(VersionedRoutingConfig {
        version: RoutingConfigVersion(2),
        config: fixture.cell.state().routing_config().unwrap().clone(),
    });
    assert_eq!(level_after(&mut fixture, next), 2);
    (txn.puts, txn.deletes) = (Vec::new(), vec![key]);
    fixture.at_ms += 60_000;
    assert_eq!(level_after(&mut fixture, Command::Txn(txn.into())), 0);
}

#[test]
fn unstaffed_queue_requests_remote_agent_immediately() {
    let mut fixture = RouterFixture::with_remote_cost(5_000);
    fixture.open("ann");
    assert_eq!(requested(&fixture.report_idle([0, 2])), [SOUTH]);
}

/// With 100 concurrent conversations of five minutes each, customer `ann` waits 3 s for the next
/// local agent.
#[test]
fn cheap_site_is_preferred_over_site_with_more_idle_agents() {
    let mut fixture = RouterFixture::with(|queue| {
        let site = |name| SiteId::new(name).unwrap();
        queue.local_wait_by_site_ms = [(site("sha"), 1_000), (site("iad"), 60_000)].into();
    });
    let past = WaitTotals { handled: 995, handle_ms: 995 * 300_000, ..WaitTotals::default() };
    fixture.rates = Some(QueueRates::new(100, past));
    fixture.open("ann");
    fixture.open("ben");
    assert_eq!(requested(&fixture.report_idle([1, 9])), [WEST], "ben waits for a local agent");
}

/// Returns the target cells of the new remote agent requests.
fn requested(actions: &[RouterAction]) -> Vec<CellId> {
    let started = actions.iter().filter_map(|action| match action {
        RouterAction::CreateRequest(start) => Some(start.agent_cell),
        _ => None,
    });
    started.collect()
}

impl RouterFixture {
    /// Commits a response that the other cell has no free agent for the request.
    fn refuse(&mut self, asked: Reserve) {
        let answer = ReservationReply::NoAgentAvailable;
        self.apply(Command::RemoteRequestAnswered(RemoteRequestAnswered {
            offer: asked.offer,
            reply: answer.clone(),
        }));
        self.complete(RouterAction::Reserve(asked), ActionOutcome::ReservationAnswered(answer));
    }
}

#[test]
fn refusal_triggers_new_load_query_and_request_to_next_cell() {
    let mut fixture = RouterFixture::new();
    fixture.open("ann");
    let actions = fixture.report_idle([1, 2]);
    let asked = fixture.commit_requests(actions).remove(0);
    assert_eq!(asked.offer.agent_cell, SOUTH);
    fixture.refuse(asked);
    let actions = fixture.poll();
    assert_eq!(requested(&actions), [WEST]);
    let queried_again =
        actions.iter().any(|action| matches!(action, RouterAction::QueryLoad(SOUTH, _)));
    assert!(queried_again, "{actions:?}");
}

#[test]
fn cell_is_backed_off_after_four_refusals() {
    let mut fixture = RouterFixture::new();
    fixture.open("ann");
    let mut refused = 0;
    loop {
        let actions = fixture.report_idle([1, 0]);
        if requested(&actions).is_empty() {
            break;
        }
        let asked = fixture.commit_requests(actions).remove(0);
        fixture.refuse(asked);
        refused += 1;
        fixture.at_ms += 249;
    }
    assert_eq!(refused, 4);
    fixture.at_ms += 1;
    assert_eq!(requested(&fixture.poll()), [WEST], "after the minimum backoff");
}

#[test]
fn unanswered_request_is_abandoned_after_two_seconds_plus_two_round_trips() {
    let mut fixture = RouterFixture::new();
    fixture.open("ann");
    for action in fixture.poll() {
        fixture.at_ms += 50;
        fixture.complete(action, idle_slots(1));
    }
    let actions = fixture.poll();
    let asked = fixture.commit_requests(actions).remove(0);
    fixture.at_ms += 2_199;
    fixture.complete(RouterAction::Reserve(asked.clone()), ActionOutcome::Failed);
    let abandon = RouterAction::AbandonRequest(asked.offer);
    assert!(!fixture.poll().contains(&abandon));
    fixture.at_ms += 1;
    let actions = fixture.poll();
    assert!(actions.contains(&abandon));
    assert!(!actions.contains(&RouterAction::Reserve(asked)), "the request is not sent again");
}

/// The cell of agent li-wei is unresponsive for a minute.
#[test]
fn named_agent_request_to_unresponsive_cell_is_retried_without_log_entries() {
    let mut fixture = RouterFixture::new();
    let ann = fixture.open_in("ann", QueueId::new("travel-zh").ok());
    fixture.apply(Command::Assign(Assign {
        conversation: ann,
        request_id: RequestId::new("00000000-0000-4000-8000-00000000a551").unwrap(),
        supervisor: "mia".parse().unwrap(),
        to: AgentTarget {
            cell: Some(WEST),
            ..AgentTarget::new(AgentId::new("li-wei").unwrap(), true)
        },
        reason: "knows the case".into(),
    }));
    for action in fixture.poll() {
        if let RouterAction::CreateRequest(start) = &action {
            fixture.apply(Command::RequestRemoteAgent(start.clone()));
        }
        fixture.complete(action, ActionOutcome::Done);
    }
    let mut attempts = 0;
    for _ in 0..60 {
        for action in fixture.poll() {
            match &action {
                RouterAction::QueryLoad(..) => {}
                RouterAction::Reserve(asked) => {
                    assert_eq!(
                        asked.criteria.selector,
                        AgentSelector::Named("li-wei".parse().unwrap())
                    );
                    let is_queued = asked.criteria.queue_priority.is_some();
                    assert!(is_queued, "queued in the agent's personal queue");
                    attempts += 1;
                }
                logged => panic!("{logged:?}"),
            }
            fixture.complete(action, ActionOutcome::Failed);
        }
        fixture.at_ms += 1_000;
    }
    assert_eq!(attempts, 60);
}

#[test]
fn stale_report_of_unresponsive_cell_is_not_used() {
    let mut fixture = RouterFixture::new();
    let ann = fixture.open("ann");
    let actions = fixture.report_idle([0, 1]);
    let asked = fixture.commit_requests(actions).remove(0);
    assert_eq!(asked.offer.agent_cell, SOUTH);
    fixture.at_ms += 2_000;
    fixture.complete(RouterAction::Reserve(asked.clone()), ActionOutcome::Failed);
    fixture.apply(Command::CancelRemoteRequest(asked.offer));
    let actions = fixture.poll();
    assert_eq!(requested(&actions), [], "{ann} waits for a cell that responds");
    for action in actions {
        if let RouterAction::QueryLoad(cell, _) = &action {
            let idle = idle_slots(u32::from(*cell == WEST));
            fixture.complete(action, idle);
        }
    }
    assert_eq!(requested(&fixture.poll()), [WEST]);
}

/// The west cell has lost its quorum, and 300 requests to it have been abandoned.
#[test]
fn unresponsive_cell_does_not_block_messages_to_other_cells() {
    let mut fixture = RouterFixture::new();
    for n in 0..300 {
        let conversation = fixture.open(&format!("customer {n}"));
        fixture.apply(Command::RequestRemoteAgent(RequestRemoteAgent {
            conversation,
            agent_cell: WEST,
            queued: false,
            selection: None,
        }));
        let offer = OfferId { cell: CellId(1), agent_cell: WEST, n: n + 1 };
        fixture.apply(Command::CancelRemoteRequest(offer));
    }
    let releases = |actions: &[RouterAction]| {
        let releases =
            actions.iter().filter(|action| matches!(action, RouterAction::ReleaseReservation(_)));
        releases.count()
    };
    let mut actions = fixture.poll();
    assert_eq!(releases(&actions), 256);
    let south = |action: &RouterAction| matches!(action, RouterAction::QueryLoad(SOUTH, _));
    let asked = actions.iter().position(south).expect("the south cell is queried");
    fixture.complete(actions.remove(asked), idle_slots(1));
    assert!(requested(&fixture.poll()).contains(&SOUTH));
    for action in actions.drain(1..) {
        fixture.complete(action, ActionOutcome::Failed);
    }
    assert_eq!(releases(&fixture.poll()), 3, "one more is still in flight");
    fixture.complete(actions.remove(0), ActionOutcome::Done);
    assert!(releases(&fixture.poll()) > 3, "the cell has responded");
}

#[test]
fn queue_with_overflow_steps_is_queried_despite_long_queues_ahead() {
    let mut fixture = RouterFixture::new();
    let state = fixture.cell.state();
    let steps = |rules: &types::routing_config::QueueConfig| !rules.overflow.is_empty();
    let config = state.routing_config().unwrap();
    let found = config.queues.iter().find(|(_, rules)| steps(rules));
    let overflow_queue = found.expect("the sample has a queue with overflow steps").0.clone();
    for n in 0..100 {
        fixture.open(&format!("before {n}"));
    }
    fixture.open_in("last", Some(overflow_queue.clone()));
    let asked = fixture.poll().into_iter().find_map(|action| match action {
        RouterAction::QueryLoad(_, kinds) => Some(kinds),
        _ => None,
    });
    let asked = asked.expect("other cells are queried");
    assert!(asked.iter().any(|kind| kind.queue == overflow_queue), "{asked:?}");
}

impl RouterFixture {
    /// Reports one idle slot per cell for the categories that match `all_served`, and returns the
    /// conversations that get a request.
    fn requested_when_idle(
        &mut self,
        all_served: impl Fn(&WorkCategory) -> bool,
    ) -> Vec<ConversationId> {
        for action in self.poll() {
            let RouterAction::QueryLoad(_, kinds) = &action else {
                continue;
            };
            let loads = kinds
                .iter()
                .map(|kind| CellLoad { idle: u32::from(all_served(kind)), ..CellLoad::default() });
            let loads = loads.collect();
            self.complete(action, ActionOutcome::Load(loads));
        }
        let started = self.poll().into_iter().filter_map(|action| match action {
            RouterAction::CreateRequest(start) => Some(start.conversation),
            _ => None,
        });
        started.collect()
    }
}

#[test]
fn long_unservable_queue_does_not_starve_other_queues() {
    let mut fixture = RouterFixture::new();
    for n in 0..100 {
        fixture.open(&format!("before {n}"));
    }
    fixture.at_ms += 60_000;
    let english = QueueId::new("account-en").unwrap();
    let [ann, ben] = ["ann", "ben"].map(|name| fixture.open_in(name, Some(english.clone())));
    fixture.open_in("cat", Some(english.clone()));
    let requested = fixture.requested_when_idle(|kind| kind.queue == english);
    assert_eq!(requested, [ann, ben], "one request per idle slot, in queue order");
}

#[test]
fn backlog_on_one_channel_does_not_starve_other_channels() {
    let mut fixture = RouterFixture::new();
    for n in 0..100 {
        let mail = Open {
            account: AccountId::new("mail-de").unwrap(),
            ..fixture.open_command(&format!("before {n}"), None)
        };
        fixture.apply(Command::Open(mail));
    }
    fixture.at_ms += 60_000;
    let ann = fixture.open("ann");
    let requested = fixture.requested_when_idle(|kind| kind.channel.as_str() == "web");
    assert_eq!(requested, [ann]);
}

#[test]
fn remote_queue_position_reflects_current_wait_minus_site_cost() {
    let at = |site, ms| (SiteId::new(site).unwrap(), ms);
    let mut fixture = RouterFixture::with(|queue| {
        queue.local_wait_by_site_ms = BTreeMap::from([at("sha", 2_000), at("iad", 60_000)]);
    });
    let ann = fixture.open("ann");
    fixture.at_ms += 20_000;
    let actions = fixture.report_idle([0, 0]);
    let [RouterAction::CreateRequest(start)] = &actions[..] else { panic!("{actions:?}") };
    let to = (start.conversation, start.agent_cell, start.queued);
    assert_eq!(to, (ann, WEST, true));
    let asked = fixture.commit_requests(actions).remove(0);
    let waited_ms =
        |asked: &Reserve| asked.criteria.queue_priority.map(|position| position.waited_ms);
    assert_eq!(waited_ms(&asked), Some(20_000 - 5_000 - 2_000));
    fixture.complete(
        RouterAction::Reserve(asked),
        ActionOutcome::ReservationAnswered(ReservationReply::Queued),
    );
    // No entries are committed in the meantime.
    fixture.at_ms += 1_000;
    let again = fixture.poll().into_iter().find_map(|action| match action {
        RouterAction::Reserve(asked) => Some(asked),
        _ => None,
    });
    assert_eq!(again.as_ref().and_then(waited_ms), Some(14_000));
}

impl RouterFixture {
    /// Advances time and commits any resulting changes of shifts and limits.
    pub(super) fn advance_ms(&mut self, ms: u64) {
        self.at_ms += ms;
        for action in self.poll() {
            match &action {
                RouterAction::SetShift(set) => drop(self.apply(Command::SetShift(set.clone()))),
                RouterAction::SetLimits(set) => drop(self.apply(Command::SetLimits(set.clone()))),
                _ => {}
            }
            self.complete(action, ActionOutcome::Done);
        }
    }
}

/// Anna's shift is from 02:00 to 10:00, and the test starts at midnight.
#[test]
fn called_in_reserve_agent_gets_work_until_next_shift_ends() {
    let shift = "[hours.early]\ntime_zone = \"UTC\"\nopen = [\"daily 02:00-10:00\"]";
    let text = format!("{}\n{shift}\n", codec::routing_toml::SAMPLE);
    let anna = AgentId::new("anna-becker").unwrap();
    let at = |pool| {
        let mut config = codec::routing_toml::parse(&text).unwrap();
        let profile = config.agents.get_mut(&anna).unwrap();
        profile.shift = Some("early".parse().unwrap());
        profile.pool = pool;
        let mut fixture = RouterFixture::from_config(config);
        fixture.advance_ms(1_000);
        let mut states = Vec::new();
        fixture.log_in("anna-becker", AgentStatus::Ready);
        for hours in [0, 1, 2, 8] {
            fixture.advance_ms(hours * HOUR_MS + 2_000);
            states.push(fixture.cell.state().agent(&anna).unwrap().shift);
        }
        states
    };
    assert_eq!(at(Pool::Frontline)[..2], [Shift::Over; 2]);
    assert_eq!(at(Pool::Reserve)[..3], [Shift::On; 3]);
    assert_ne!(
        at(Pool::Reserve)[3],
        Shift::On,
        "staying after the shift does not count as being called in"
    );
}

#[test]
fn request_follows_an_assignee_who_has_moved_to_another_cell() {
    let mut fixture = RouterFixture::new();
    let open = Open { asynchronous: true, gets_ticket: true, ..fixture.open_command("zoe", None) };
    let CommandResult::Opened(opened) = fixture.apply(Command::Open(open)) else {
        panic!("the conversation was not opened");
    };
    let conversation = opened.conversation;
    fixture.apply(Command::Route(Route {
        conversation,
        revision: 1,
        assignment_revision: 1,
        queue: None,
        priority: None,
        due_wall_ms: None,
        assignee: Assignee::Agent(AgentId::new("li-wei").unwrap()),
    }));
    let request_to =
        |agent_cell| RequestRemoteAgent { conversation, agent_cell, queued: true, selection: None };
    fixture.apply(Command::RequestRemoteAgent(request_to(SOUTH)));
    let offer = OfferId { cell: CellId(1), agent_cell: SOUTH, n: 1 };
    assert!(fixture.poll().contains(&RouterAction::AbandonRequest(offer)));
    fixture.apply(Command::CancelRemoteRequest(offer));
    assert!(fixture.poll().contains(&RouterAction::CreateRequest(request_to(WEST))));
}
