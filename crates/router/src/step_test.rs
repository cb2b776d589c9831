//! Tests which actions the router emits and when, mostly for a cell without local agents.

use std::collections::BTreeMap;
use std::sync::Arc;

use domain::cell::across::{ClaimAnswer, Who};
use domain::cell::agent::Shift;
use domain::cell::command::{
    AgentTarget, Assign, ClaimAnswered, Command, Entry, Intent, LogIn, Open, Reserve, StartClaim,
};
use domain::cell::reply::Done;
use domain::cell::{Cell, Room};
use domain::ids::*;
use domain::plan::{Early, FloorPlan, Pool, QueuePlan, Sticky, StickyIf, VersionedPlan, Widening};

use super::choice::Kind;
use super::step::{Act, At, Came, Facts, Router};
use super::wait::{Pace, Seen};

pub(super) const WEST: CellId = CellId(2);
const SOUTH: CellId = CellId(3);

/// A test fixture with a cell and its router.
pub(super) struct Floor {
    cell: Cell,
    pub(super) router: Router,
    pub(super) at_ms: u64,
    /// The rates reported for every queue.
    pace: Option<Pace>,
}

impl Floor {
    fn new() -> Self {
        Self::where_elsewhere_costs(0)
    }

    fn where_elsewhere_costs(ms: u64) -> Self {
        Self::with(|queue| queue.elsewhere_ms = ms)
    }

    /// Creates a fixture from the sample routing configuration, applying `change` to each queue.
    pub(super) fn with(change: impl Fn(&mut QueuePlan)) -> Self {
        let mut plan = wire::floor::parse(wire::floor::SAMPLE).unwrap();
        plan.queues.values_mut().for_each(change);
        Self::of(plan)
    }

    pub(super) fn of(plan: FloorPlan) -> Self {
        let mut floor = Self {
            cell: Cell::new(CellId(1)),
            router: Router::default(),
            at_ms: 10_000,
            pace: None,
        };
        floor.log(Command::AdoptPlan(VersionedPlan {
            version: PlanVersion(1),
            plan: Arc::new(plan),
        }));
        floor
    }

    pub(super) fn log(&mut self, command: Command) -> Done {
        let index = LogIndex(self.cell.applied().0 + 1);
        let entry = Entry {
            at: CellTime(self.at_ms),
            wall_ms: 1,
            command,
        };
        self.cell.apply(index, &entry).reply.unwrap()
    }

    pub(super) fn open(&mut self, customer: &str) -> ConversationId {
        self.open_in(customer, None)
    }

    pub(super) fn log_in(&mut self, agent: &str, intent: Intent) {
        let n = self.cell.applied().0;
        self.log(Command::LogIn(LogIn {
            agent: AgentId::new(agent).unwrap(),
            request_id: RequestId::new(&format!("00000000-0000-4000-8000-{n:012}")).unwrap(),
            device: DeviceId::new("desk").unwrap(),
            session: None,
            intent,
            site: SiteId::new("fra").unwrap(),
            seat: LogIndex(0),
        }));
    }

    fn open_in(&mut self, customer: &str, queue: Option<QueueId>) -> ConversationId {
        let open = self.open_command(customer, queue);
        match self.log(Command::Open(open)) {
            Done::Opened(opened) => opened.conversation,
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

    pub(super) fn look(&mut self) -> Vec<Act> {
        let state = self.cell.state();
        self.router.look(Facts {
            now_ms: self.at_ms,
            cell_now: CellTime(self.at_ms),
            wall_ms: self.at_ms,
            state,
            due: &state.due_across(CellTime(self.at_ms)),
            cells: &[WEST, SOUTH],
            cell_of: &|agent| (agent.as_str() == "li-wei").then_some(WEST),
            site_of: &|cell| SiteId::new(if cell == WEST { "sha" } else { "iad" }).ok(),
            pace: &|_| self.pace,
            site_ails: false,
        })
    }

    pub(super) fn came(&mut self, act: Act, came: Came) {
        let at = At {
            now_ms: self.at_ms,
            draw: 0,
        };
        self.router.came(act, came, at);
    }

    /// Answers the load queries with the given idle slots, and returns the actions of the next
    /// poll.
    fn hear(&mut self, idle: [u32; 2]) -> Vec<Act> {
        for act in self.look() {
            let Act::AskIdle(cell, _) = act else {
                panic!("{act:?}")
            };
            self.came(act, idle_slots(idle[usize::from(cell == SOUTH)]));
        }
        self.look()
    }

    /// Commits the new remote agent requests, and returns the reservation requests of the next
    /// poll.
    fn start(&mut self, acts: Vec<Act>) -> Vec<Reserve> {
        for act in acts {
            let Act::Start(start) = &act else {
                panic!("{act:?}")
            };
            self.log(Command::StartClaim(start.clone()));
            self.came(act, Came::Done);
        }
        let asked = self.look().into_iter().map(|act| match act {
            Act::Reserve(asked) => asked,
            other => panic!("{other:?}"),
        });
        asked.collect()
    }
}

/// Returns the load report of a cell with `idle` idle slots.
fn idle_slots(idle: u32) -> Came {
    let room = Room {
        idle,
        staffed_from: Some(0),
        served_from: Some(0),
        ..Room::default()
    };
    Came::Idle(vec![room])
}

#[test]
fn no_cell_is_queried_while_queues_are_empty() {
    assert_eq!(Floor::new().look(), []);
}

#[test]
fn request_goes_to_idle_cell_with_one_action_in_flight() {
    let mut floor = Floor::new();
    let ann = floor.open("ann");
    let acts = floor.hear([0, 1]);
    let [Act::Start(start)] = &acts[..] else {
        panic!("{acts:?}")
    };
    assert_eq!((start.conversation, start.agent_cell), (ann, SOUTH));
    assert_eq!(floor.look(), [], "the proposal is in flight");
    let asked = floor.start(acts);
    assert_eq!(asked.len(), 1);
    assert_eq!(floor.look(), [], "the reservation request is in flight");
    let unheard = Act::Reserve(asked[0].clone());
    floor.came(unheard.clone(), Came::Failed);
    assert_eq!(floor.look(), [], "a failed action backs off");
    floor.at_ms += 250;
    assert!(floor.look().contains(&unheard));
}

/// With 100 concurrent conversations of five minutes each, one ends every three seconds.
#[test]
fn short_local_wait_delays_remote_request_and_long_wait_does_not() {
    let mut floor = Floor::where_elsewhere_costs(5_000);
    let past = Seen {
        handled: 995,
        handle_ms: 995 * 300_000,
        ..Seen::default()
    };
    floor.pace = Some(Pace::new(100, past));
    let (ann, ben) = (floor.open("ann"), floor.open("ben"));
    let claimed_for = |acts: Vec<Act>| -> Vec<ConversationId> {
        let started = acts.into_iter().filter_map(|act| match act {
            Act::Start(start) => Some(start.conversation),
            _ => None,
        });
        started.collect()
    };
    assert_eq!(claimed_for(floor.hear([0, 2])), [ben], "a 6 s wait exceeds the routing cost");
    floor.at_ms += 4_999;
    assert_eq!(claimed_for(floor.hear([0, 2])), []);
    floor.at_ms += 1;
    let later = claimed_for(floor.look());
    assert_eq!(later, [ann], "the actual wait has reached the routing cost");
}

/// Zoe's previous agent is on a break, and zoe waits for that agent even though a colleague is
/// free.
#[test]
fn queue_overflows_on_estimated_wait_unless_an_agent_is_idle() {
    let mut floor = Floor::with(|queue| {
        queue.sticky = Some(Sticky {
            within_ms: 86_400_000,
            wait_ms: 600_000,
            only_if: StickyIf::LoggedIn,
        });
        queue.widen = vec![Widening {
            after_ms: 600_000,
            early: Early {
                below_target: true,
                ..Early::default()
            },
            requires: Vec::new(),
        }];
    });
    floor.pace = Some(Pace::new(1, Seen::default()));
    let away = Intent::NotReady {
        reason: "lunch".into(),
    };
    floor.log_in("anna-becker", away);
    floor.log_in("jonas-weber", Intent::Ready);
    let mut open = floor.open_command("zoe", None);
    open.served_by = Some(AgentId::new("anna-becker").unwrap());
    floor.log(Command::Open(open));
    let widens = |acts: Vec<Act>| acts.iter().any(|act| matches!(act, Act::Widen(_)));
    assert!(!widens(floor.look()), "jonas is free for the next customer");
    for n in 0..4 {
        floor.open(&format!("max-{n}"));
    }
    floor.at_ms += 1_000;
    assert!(widens(floor.look()), "jonas now has four conversations");
}

#[test]
fn unstaffed_queue_requests_remote_agent_immediately() {
    let mut floor = Floor::where_elsewhere_costs(5_000);
    floor.open("ann");
    assert_eq!(claimed(&floor.hear([0, 2])), [SOUTH]);
}

/// With 100 concurrent conversations of five minutes each, ann waits 3 s for the next local agent.
#[test]
fn cheap_site_is_preferred_over_site_with_more_idle_agents() {
    let mut floor = Floor::with(|queue| {
        let site = |name| SiteId::new(name).unwrap();
        queue.elsewhere_at_ms = [(site("sha"), 1_000), (site("iad"), 60_000)].into();
    });
    let past = Seen {
        handled: 995,
        handle_ms: 995 * 300_000,
        ..Seen::default()
    };
    floor.pace = Some(Pace::new(100, past));
    floor.open("ann");
    floor.open("ben");
    assert_eq!(claimed(&floor.hear([1, 9])), [WEST], "ben waits for a local agent");
}

/// Returns the target cells of the new remote agent requests.
fn claimed(acts: &[Act]) -> Vec<CellId> {
    let started = acts.iter().filter_map(|act| match act {
        Act::Start(start) => Some(start.agent_cell),
        _ => None,
    });
    started.collect()
}

impl Floor {
    /// Commits a response that the other cell has no free agent for the request.
    fn refuse(&mut self, asked: Reserve) {
        let answer = ClaimAnswer::NobodyFree;
        self.log(Command::ClaimAnswered(ClaimAnswered {
            offer: asked.offer,
            answer: answer.clone(),
        }));
        self.came(Act::Reserve(asked), Came::Claimed(answer));
    }
}

#[test]
fn refusal_triggers_new_load_query_and_request_to_next_cell() {
    let mut floor = Floor::new();
    floor.open("ann");
    let acts = floor.hear([1, 2]);
    let asked = floor.start(acts).remove(0);
    assert_eq!(asked.offer.agent_cell, SOUTH);
    floor.refuse(asked);
    let acts = floor.look();
    assert_eq!(claimed(&acts), [WEST]);
    let anew = acts.iter().any(|act| matches!(act, Act::AskIdle(SOUTH, _)));
    assert!(anew, "{acts:?}");
}

#[test]
fn cell_is_backed_off_after_four_refusals() {
    let mut floor = Floor::new();
    floor.open("ann");
    let mut refused = 0;
    loop {
        let acts = floor.hear([1, 0]);
        if claimed(&acts).is_empty() {
            break;
        }
        let asked = floor.start(acts).remove(0);
        floor.refuse(asked);
        refused += 1;
        floor.at_ms += 249;
    }
    assert_eq!(refused, 4);
    floor.at_ms += 1;
    assert_eq!(claimed(&floor.look()), [WEST], "after the minimum backoff");
}

#[test]
fn unanswered_request_is_abandoned_after_two_seconds_plus_two_round_trips() {
    let mut floor = Floor::new();
    floor.open("ann");
    for act in floor.look() {
        floor.at_ms += 50;
        floor.came(act, idle_slots(1));
    }
    let acts = floor.look();
    let asked = floor.start(acts).remove(0);
    floor.at_ms += 2_199;
    floor.came(Act::Reserve(asked.clone()), Came::Failed);
    let given_up = Act::GiveUp(asked.offer);
    assert!(!floor.look().contains(&given_up));
    floor.at_ms += 1;
    let acts = floor.look();
    assert!(acts.contains(&given_up));
    assert!(!acts.contains(&Act::Reserve(asked)), "the request is not sent again");
}

/// The cell of agent li-wei is unresponsive for a minute.
#[test]
fn named_agent_request_to_unresponsive_cell_is_retried_without_log_entries() {
    let mut floor = Floor::new();
    let ann = floor.open_in("ann", QueueId::new("travel-zh").ok());
    floor.log(Command::Assign(Assign {
        conversation: ann,
        request_id: RequestId::new("00000000-0000-4000-8000-00000000a551").unwrap(),
        staff: "mia".parse().unwrap(),
        to: AgentTarget {
            cell: Some(WEST),
            ..AgentTarget::new(AgentId::new("li-wei").unwrap(), true)
        },
        reason: "knows the case".into(),
    }));
    for act in floor.look() {
        if let Act::Start(start) = &act {
            floor.log(Command::StartClaim(start.clone()));
        }
        floor.came(act, Came::Done);
    }
    let mut questions = 0;
    for _ in 0..60 {
        for act in floor.look() {
            match &act {
                Act::AskIdle(..) => {}
                Act::Reserve(asked) => {
                    assert_eq!(asked.needs.who, Who::Named("li-wei".parse().unwrap()));
                    let waits_there = asked.needs.place.is_some();
                    assert!(waits_there, "queued in the agent's personal queue");
                    questions += 1;
                }
                logged => panic!("{logged:?}"),
            }
            floor.came(act, Came::Failed);
        }
        floor.at_ms += 1_000;
    }
    assert_eq!(questions, 60);
}

#[test]
fn stale_report_of_unresponsive_cell_is_not_used() {
    let mut floor = Floor::new();
    let ann = floor.open("ann");
    let acts = floor.hear([0, 1]);
    let asked = floor.start(acts).remove(0);
    assert_eq!(asked.offer.agent_cell, SOUTH);
    floor.at_ms += 2_000;
    floor.came(Act::Reserve(asked.clone()), Came::Failed);
    floor.log(Command::AbandonClaim(asked.offer));
    let acts = floor.look();
    assert_eq!(claimed(&acts), [], "{ann} waits for a cell that responds");
    for act in acts {
        if let Act::AskIdle(cell, _) = &act {
            let idle = idle_slots(u32::from(*cell == WEST));
            floor.came(act, idle);
        }
    }
    assert_eq!(claimed(&floor.look()), [WEST]);
}

/// The west cell has lost its quorum, and 300 requests to it have been abandoned.
#[test]
fn unresponsive_cell_does_not_block_messages_to_other_cells() {
    let mut floor = Floor::new();
    for n in 0..300 {
        let conversation = floor.open(&format!("customer {n}"));
        floor.log(Command::StartClaim(StartClaim {
            conversation,
            agent_cell: WEST,
            in_line: false,
            choice: None,
        }));
        let offer = OfferId {
            cell: CellId(1),
            agent_cell: WEST,
            n: n + 1,
        };
        floor.log(Command::AbandonClaim(offer));
    }
    let settles = |acts: &[Act]| {
        let settles = acts.iter().filter(|act| matches!(act, Act::Settle(_)));
        settles.count()
    };
    let mut acts = floor.look();
    assert_eq!(settles(&acts), 256);
    let south = |act: &Act| matches!(act, Act::AskIdle(SOUTH, _));
    let asked = acts.iter().position(south).expect("the south cell is queried");
    floor.came(acts.remove(asked), idle_slots(1));
    assert!(claimed(&floor.look()).contains(&SOUTH));
    for act in acts.drain(1..) {
        floor.came(act, Came::Failed);
    }
    assert_eq!(settles(&floor.look()), 3, "one more is still in flight");
    floor.came(acts.remove(0), Came::Done);
    assert!(settles(&floor.look()) > 3, "the cell has responded");
}

#[test]
fn queue_with_overflow_steps_is_queried_despite_long_queues_ahead() {
    let mut floor = Floor::new();
    let state = floor.cell.state();
    let steps = |rules: &domain::plan::QueuePlan| !rules.widen.is_empty();
    let plan = state.plan().unwrap();
    let found = plan.queues.iter().find(|(_, rules)| steps(rules));
    let widened = found.expect("the sample has a queue with overflow steps").0.clone();
    for n in 0..100 {
        floor.open(&format!("before {n}"));
    }
    floor.open_in("last", Some(widened.clone()));
    let asked = floor.look().into_iter().find_map(|act| match act {
        Act::AskIdle(_, kinds) => Some(kinds),
        _ => None,
    });
    let asked = asked.expect("other cells are queried");
    assert!(asked.iter().any(|kind| kind.queue == widened), "{asked:?}");
}

impl Floor {
    /// Reports one idle slot per cell for the categories that match `is_served`, and returns the
    /// conversations that get a request.
    fn claimed_where_idle(&mut self, is_served: impl Fn(&Kind) -> bool) -> Vec<ConversationId> {
        for act in self.look() {
            let Act::AskIdle(_, kinds) = &act else {
                continue;
            };
            let rooms = kinds.iter().map(|kind| Room {
                idle: u32::from(is_served(kind)),
                ..Room::default()
            });
            let rooms = rooms.collect();
            self.came(act, Came::Idle(rooms));
        }
        let started = self.look().into_iter().filter_map(|act| match act {
            Act::Start(start) => Some(start.conversation),
            _ => None,
        });
        started.collect()
    }
}

#[test]
fn long_unservable_queue_does_not_starve_other_queues() {
    let mut floor = Floor::new();
    for n in 0..100 {
        floor.open(&format!("before {n}"));
    }
    floor.at_ms += 60_000;
    let english = QueueId::new("account-en").unwrap();
    let [ann, ben] = ["ann", "ben"].map(|name| floor.open_in(name, Some(english.clone())));
    floor.open_in("cat", Some(english.clone()));
    let claimed = floor.claimed_where_idle(|kind| kind.queue == english);
    assert_eq!(claimed, [ann, ben], "one request per idle slot, in queue order");
}

#[test]
fn backlog_on_one_channel_does_not_starve_other_channels() {
    let mut floor = Floor::new();
    for n in 0..100 {
        let mail = Open {
            account: AccountId::new("mail-de").unwrap(),
            ..floor.open_command(&format!("before {n}"), None)
        };
        floor.log(Command::Open(mail));
    }
    floor.at_ms += 60_000;
    let ann = floor.open("ann");
    let claimed = floor.claimed_where_idle(|kind| kind.channel.as_str() == "web");
    assert_eq!(claimed, [ann]);
}

#[test]
fn remote_queue_position_reflects_current_wait_minus_site_cost() {
    let at = |site, ms| (SiteId::new(site).unwrap(), ms);
    let mut floor = Floor::with(|queue| {
        queue.elsewhere_at_ms = BTreeMap::from([at("sha", 2_000), at("iad", 60_000)]);
    });
    let ann = floor.open("ann");
    floor.at_ms += 20_000;
    let acts = floor.hear([0, 0]);
    let [Act::Start(start)] = &acts[..] else {
        panic!("{acts:?}")
    };
    let to = (start.conversation, start.agent_cell, start.in_line);
    assert_eq!(to, (ann, WEST, true));
    let asked = floor.start(acts).remove(0);
    let waited_ms = |asked: &Reserve| asked.needs.place.map(|place| place.waited_ms);
    assert_eq!(waited_ms(&asked), Some(20_000 - 5_000 - 2_000));
    floor.came(Act::Reserve(asked), Came::Claimed(ClaimAnswer::InLine));
    // No entries are committed in the meantime.
    floor.at_ms += 1_000;
    let again = floor.look().into_iter().find_map(|act| match act {
        Act::Reserve(asked) => Some(asked),
        _ => None,
    });
    assert_eq!(again.as_ref().and_then(waited_ms), Some(14_000));
}

impl Floor {
    /// Advances time and commits any resulting shift changes.
    fn pass_ms(&mut self, ms: u64) {
        self.at_ms += ms;
        for act in self.look() {
            if let Act::Shift(set) = &act {
                self.log(Command::SetShift(set.clone()));
            }
            self.came(act, Came::Done);
        }
    }
}

/// Anna's shift is from 02:00 to 10:00, and the test starts at midnight.
#[test]
fn called_in_reserve_agent_gets_work_until_next_shift_ends() {
    const HOUR_MS: u64 = 3_600_000;
    let shift = "[hours.early]\ntime_zone = \"UTC\"\nopen = [\"daily 02:00-10:00\"]";
    let text = format!("{}\n{shift}\n", wire::floor::SAMPLE);
    let anna = AgentId::new("anna-becker").unwrap();
    let at = |pool| {
        let mut plan = wire::floor::parse(&text).unwrap();
        let profile = plan.agents.get_mut(&anna).unwrap();
        profile.shift = Some("early".parse().unwrap());
        profile.pool = pool;
        let mut floor = Floor::of(plan);
        floor.pass_ms(1_000);
        let mut stood = Vec::new();
        floor.log_in("anna-becker", Intent::Ready);
        for hours in [0, 1, 2, 8] {
            floor.pass_ms(hours * HOUR_MS + 2_000);
            stood.push(floor.cell.state().agent(&anna).unwrap().shift);
        }
        stood
    };
    assert_eq!(at(Pool::Floor)[..2], [Shift::Over; 2]);
    assert_eq!(at(Pool::Reserve)[..3], [Shift::On; 3]);
    assert_ne!(
        at(Pool::Reserve)[3],
        Shift::On,
        "staying after the shift does not count as being called in"
    );
}
