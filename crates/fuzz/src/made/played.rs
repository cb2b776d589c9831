//! Two short command histories, for a cell and for the control group, based on the sample routing
//! configuration.
//!
//! The cell ends up with conversations in several phases, and the entries cover every kind of
//! command. The parent module encodes them.

use std::collections::BTreeMap;
use std::sync::Arc;

use domain::cell::Cell;
use domain::cell::archive::ArchivedUpto;
use domain::cell::checkpoint::{Digest, Mark};
use domain::cell::command::{
    Accept, Actor, AgentTarget, Assign, Close, Command, CustomerPresence, Decline, Entry,
    GiveAgents, HandOff, Instance, Intent, LeaderStarted, Lease, LeaseState, LogIn, LogOut, Note,
    OfferRef, Open, OwnerAct, QueueAct, Rate, Release, Requeue, Send, SetIntent, Sort, TakeRegion,
    Target, Transfer,
};
use domain::cell::conversation::{Conversation, Phase};
use domain::cell::homes::{BucketSet, HeldBuckets};
use domain::cell::version::NEWEST_VERSION;
use domain::control::command::{
    Addresses, ApplyLayout, ApplyPlan, ClusterId, ControlCommand, CreateCell, Drain, Found,
    GiveUpCell, Join, LayoutChange, NodeAddress, Place, PlaceCell, Profile, Refound, RemoveNode,
    ReplaceSite, Resume, RetireNode, SiteProfile, StageLayout,
};
use domain::control::placement::cell_members;
use domain::control::{Bucket, Control, ControlEntry, SiteState};
use domain::ids::{
    Body, CellId, CellTime, ConversationId, IdError, LogIndex, MachineVersion, NodeId, OwnerEpoch,
    PlanVersion, RequestId, Session,
};
use domain::plan::{AttributePlan, AttributeType, CustomerAttribute, FloorPlan, VersionedPlan};
use wire::cell::Applier;

const AGENTS: [&str; 4] = ["li-wei", "wang-fang", "grace-miller", "anna-becker"];
/// The start time in Unix milliseconds.
const WALL_MS: u64 = 1_700_000_000_000;

fn id<T: std::str::FromStr<Err = IdError>>(text: &str) -> T {
    text.parse().expect("the ID is valid")
}

fn request(number: u64) -> RequestId {
    id_of_request(&format!("00000000-0000-4000-8000-{number:012x}"))
}

fn id_of_request(text: &str) -> RequestId {
    RequestId::new(text).expect("the request ID is valid")
}

/// Returns the sample routing configuration with an added `level` customer attribute.
fn sample() -> Arc<FloorPlan> {
    let mut plan = wire::floor::parse(wire::floor::SAMPLE).expect("the sample configuration is valid");
    let level = AttributePlan::Any(AttributeType::Text);
    plan.attributes.insert(id("level"), level);
    Arc::new(plan)
}

/// Builds a cell and records the entries that were applied to it.
#[derive(Default)]
struct Play {
    cell: Option<Cell>,
    applier: Applier,
    entries: Vec<Entry>,
}

impl Play {
    fn cell(&mut self) -> &mut Cell {
        self.cell.get_or_insert_with(|| Cell::new(CellId(1)))
    }

    fn step(&mut self, command: Command) {
        let index = self.entries.len() as u64 + 1;
        let entry = Entry {
            at: CellTime(index * 1_500),
            wall_ms: WALL_MS + index * 1_500,
            command,
        };
        self.cell();
        if let Some(cell) = &mut self.cell {
            self.applier.apply(cell, LogIndex(index), &entry);
        }
        self.entries.push(entry);
    }

    fn request(&self) -> RequestId {
        request(self.entries.len() as u64)
    }

    fn session(&mut self, agent: &str) -> Session {
        let agent = self.cell().state().agent(&id(agent));
        agent.and_then(|agent| agent.session).unwrap_or(Session(1))
    }

    fn conversations(&mut self) -> Vec<Arc<Conversation>> {
        self.cell().state().conversations().cloned().collect()
    }

    fn offered(&mut self) -> Option<(OfferRef, OwnerEpoch)> {
        self.conversations()
            .iter()
            .find_map(|found| match &found.phase {
                Phase::Offered(offered) => offered.to.last().map(|offer| {
                    let named = OfferRef {
                        offer: offer.id,
                        agent: offer.agent.clone(),
                        session: offer.session,
                    };
                    (named, found.owner_epoch)
                }),
                _ => None,
            })
    }

    /// Returns the `nth` conversation that has an assigned agent, and that agent.
    fn owned(&mut self, nth: usize) -> Option<(ConversationId, Actor)> {
        let all = self.conversations();
        let found = all
            .iter()
            .filter(|found| found.phase.owner().is_some())
            .nth(nth)?;
        let agent = found.phase.owner()?.clone();
        let session = self.session(agent.as_str());
        let by = Actor::Agent {
            agent,
            session,
            owner_epoch: found.owner_epoch,
        };
        Some((found.id, by))
    }
}

/// Returns an `Open` command. `number` determines its language and customer.
fn open(request_id: RequestId, number: u64) -> Command {
    Command::Open(Open {
        display_name: "小明".to_owned(),
        language: Some(id(if number.is_multiple_of(2) { "zh" } else { "en" })),
        topics: vec!["酒店".to_owned(), "buses".to_owned()],
        attributes: vec![CustomerAttribute {
            name: id("level"),
            value: "gold".into(),
        }],
        boost_ms: number * 100,
        bot_first: number % 7 == 6,
        body: (number % 3 != 2).then(|| Body::clear("你好")),
        sent_ms: number,
        ..Open::new(
            request_id,
            id("web-cn"),
            id(&format!("customer-{}", number % 5)),
            id("fra"),
        )
    })
}

/// Returns a cell with conversations in several phases, and the entries that produced it.
pub fn cell_history() -> (Cell, Vec<Entry>) {
    let mut play = Play::default();
    begin(&mut play);
    for number in 0..9 {
        play.step(open(play.request(), number));
        talk(&mut play, number);
    }
    act(&mut play);
    end(&mut play);
    let cell = play.cell().clone();
    (cell, play.entries)
}

fn begin(play: &mut Play) {
    play.step(Command::LeaderStarted(LeaderStarted {
        wall_ms: WALL_MS,
        without_leader_ms: 0,
        after_restart_of_all: false,
    }));
    play.step(Command::RaiseVersion(NEWEST_VERSION));
    play.step(Command::AdoptPlan(VersionedPlan {
        version: PlanVersion(1),
        plan: sample(),
    }));
    for agent in AGENTS {
        play.step(Command::LogIn(LogIn {
            agent: id(agent),
            request_id: play.request(),
            device: id("device-1"),
            session: None,
            intent: Intent::Ready,
            site: id("iad"),
            seat: LogIndex(0),
        }));
    }
    let mut set = BucketSet::default();
    set.add(Bucket::numbered(17).expect("the bucket number is in range"));
    play.step(Command::HoldBuckets(Arc::new(HeldBuckets {
        regions: BTreeMap::from([(id("nowhere"), set)]),
        others: true,
    })));
    play.step(Command::GiveRegion(id("nowhere")));
    play.step(Command::TakeRegion(Arc::new(TakeRegion {
        region: id("nowhere"),
        from: CellId(7),
        customers: vec![(id("web-xx"), id("customer-7"))],
        whole: true,
    })));
    play.step(Command::GiveAgents(GiveAgents {
        agents: vec![(id("li-wei"), LogIndex(7))],
    }));
}

/// Responds to the pending offer, if there is one, and sends a customer message.
fn talk(play: &mut Play, number: u64) {
    if let Some((offer, owner_epoch)) = play.offered() {
        let request_id = play.request();
        play.step(match number % 4 {
            3 => Command::Decline(Decline {
                request_id,
                offer,
                reason: "busy".to_owned(),
            }),
            2 => Command::OfferShown(offer),
            _ => Command::Accept(Accept {
                request_id,
                offer,
                owner_epoch,
            }),
        });
    }
    let Some(last) = play.conversations().last().cloned() else {
        return;
    };
    play.step(Command::Send(Send {
        conversation: last.id,
        request_id: play.request(),
        author: Actor::Customer,
        body: Body::clear("hello"),
        sent_ms: number,
        instance: Some(Instance {
            device: id("phone"),
            counter: number,
        }),
    }));
}

/// Applies actions by the assigned agents.
fn act(play: &mut Play) {
    let acts: [fn(OwnerAct) -> Command; 3] =
        [Command::Hold, Command::Resume, Command::FinishWrapUp];
    for make in acts {
        if let Some((conversation, by)) = play.owned(0) {
            let request_id = play.request();
            play.step(make(OwnerAct {
                conversation,
                request_id,
                by,
            }));
        }
    }
    if let Some((conversation, by)) = play.owned(1) {
        let request_id = play.request();
        play.step(Command::Note(Note {
            conversation,
            request_id,
            author: by.clone(),
            body: Body::clear("a remark"),
        }));
        play.step(Command::Transfer(Transfer {
            conversation,
            request_id: play.request(),
            by,
            target: Target::Queue(id("travel-en")),
            note: Some(Body::clear("please go on")),
        }));
    }
}

/// Closes conversations and applies the commands that the leader proposes itself.
fn end(play: &mut Play) {
    for (nth, wrap_up) in [(0, false), (0, true)] {
        if let Some((conversation, by)) = play.owned(nth) {
            play.step(Command::Close(Close {
                conversation,
                request_id: play.request(),
                by,
                reason: "done".to_owned(),
                wrap_up,
            }));
        }
    }
    let closed = play
        .conversations()
        .into_iter()
        .find(|found| found.phase.is_over());
    if let Some(closed) = closed {
        play.step(Command::Rate(Rate {
            conversation: closed.id,
            request_id: play.request(),
            score: 5,
            comment: "谢谢".to_owned(),
        }));
    }
    play.step(Command::tick());
    play.step(Command::MatchMore);
    let mark = play.cell().state().meta().chain;
    play.step(Command::Checkpoint(Mark {
        index: LogIndex(play.entries.len() as u64),
        log: Digest([7; 16]),
        machine: mark,
    }));
}

fn queue_act() -> QueueAct {
    QueueAct {
        queue: id("travel-en"),
        request_id: request(1),
        staff: id("mia"),
        reason: "maintenance".to_owned(),
    }
}

fn set_intent() -> SetIntent {
    SetIntent {
        agent: id("li-wei"),
        request_id: request(2),
        session: Some(Session(4)),
        staff: None,
        intent: Intent::NotReady {
            reason: "lunch".to_owned(),
        },
        why: String::new(),
    }
}

fn sort(conversation: ConversationId) -> Sort {
    let open = Open::new(request(2), id("web-cn"), id("customer-1"), id("fra"));
    Sort {
        conversation,
        open: Box::new(open),
    }
}

/// Returns entries for the commands that the history does not use.
pub fn other_commands() -> Vec<Entry> {
    let conversation = ConversationId {
        cell: CellId(1),
        index: LogIndex(9),
    };
    let set = set_intent();
    let (staff, reason) = (id("mia"), "a second look".to_owned());
    let commands = vec![
        Command::SetIntent(set.clone()),
        Command::SetNextStatus(set),
        Command::PauseQueue(queue_act()),
        Command::ResumeQueue(queue_act()),
        Command::CustomerPresence(CustomerPresence {
            conversation,
            attached: true,
            our_fault: false,
        }),
        Command::Sort(sort(conversation)),
        Command::HandOff(HandOff {
            conversation,
            request_id: request(3),
            owner_epoch: OwnerEpoch(1),
        }),
        Command::LogOut(LogOut {
            agent: id("li-wei"),
            request_id: request(4),
            session: Session(4),
            device: None,
        }),
        Command::Lease(Lease {
            agent: id("li-wei"),
            session: Session(4),
            state: LeaseState::Lost,
            our_fault: true,
        }),
        Command::Release(Release {
            conversation,
            request_id: request(5),
            staff: id("mia"),
            reason: "seen".to_owned(),
        }),
        Command::Requeue(Requeue {
            conversation,
            request_id: request(6),
            staff: id("mia"),
            reason: "seen".to_owned(),
        }),
        Command::Assign(Assign {
            conversation,
            request_id: request(7),
            staff,
            to: AgentTarget::new(id("wang-fang"), true),
            reason,
        }),
        Command::ArchivedUpto(ArchivedUpto {
            upto: LogIndex(20),
            count: 1,
            day: 20_454,
            keep_from_day: 20_400,
            digest: Digest([9; 16]),
        }),
    ];
    let entry = |command| Entry {
        at: CellTime(500_000),
        wall_ms: WALL_MS,
        command,
    };
    commands.into_iter().map(entry).collect()
}

fn join(node: &str, site: &str) -> Join {
    Join {
        request_id: id_of_request(node),
        node: id(node),
        site: SiteProfile {
            site: id(site),
            time_zone: "Europe/Berlin".to_owned(),
        },
        addresses: Addresses {
            peer: format!("{node}:1"),
            api: format!("{node}:2"),
        },
        profile: Profile::Regional,
        program: "0.1.0".to_owned(),
        machine: NEWEST_VERSION,
    }
}

fn founding() -> ControlCommand {
    let first = join("fra-n1", "fra");
    ControlCommand::Found(Found {
        cluster: ClusterId::new("c-1").expect("the cluster ID is valid"),
        cluster_name: "demo".to_owned(),
        profile: first.profile,
        node: first.node,
        site: first.site,
        addresses: first.addresses,
        program: first.program,
        machine: first.machine,
        one_cell: true,
    })
}

/// Returns commands that report the state of sites and nodes or change their layout.
fn of_places() -> [ControlCommand; 13] {
    [
        ControlCommand::DeclareNode {
            node: NodeId(1),
            absent: true,
        },
        ControlCommand::MeasureSite {
            site: id("iad"),
            away_ms: [(id("sha"), 220)].into(),
        },
        ControlCommand::DeclareSite {
            site: id("iad"),
            state: SiteState::Down,
        },
        ControlCommand::Drain(Drain {
            request_id: request(5),
            by: id("op"),
            place: Place::Site(id("sha")),
            reason: "new disks".to_owned(),
            spread_ms: 60_000,
        }),
        ControlCommand::Resume(Resume {
            request_id: request(6),
            by: id("op"),
            place: Place::Node(NodeId(1)),
        }),
        ControlCommand::StageLayout(StageLayout {
            request_id: request(7),
            by: id("op"),
            change: LayoutChange::Assign {
                cell: CellId(1),
                sites: ["fra", "iad", "sha"].into_iter().map(id).collect(),
            },
        }),
        ControlCommand::ApplyLayout(ApplyLayout {
            request_id: request(8),
            by: id("op"),
            version: 1,
        }),
        ControlCommand::MoveRegion {
            region: id("sha"),
            cell: CellId(1),
        },
        ControlCommand::MoveAgents(vec![(id("li-wei"), LogIndex(7))]),
        ControlCommand::CreateCell(CreateCell {
            request_id: request(9),
            by: id("op"),
            name: "second".to_owned(),
            home: id("fra"),
            members: BTreeMap::from([(id("fra"), NodeId(1))]),
        }),
        ControlCommand::GiveUpCell(GiveUpCell {
            request_id: request(10),
            by: id("op"),
            cell: CellId(2),
        }),
        ControlCommand::ReplaceSite(ReplaceSite {
            request_id: request(11),
            by: id("op"),
            site: id("iad"),
            nodes: [NodeId(3)].into(),
            successor: id("sha"),
        }),
        ControlCommand::Refound(Refound {
            cluster: ClusterId::new("c-2").expect("the cluster ID is valid"),
            node: NodeId(1),
            kept: [CellId(1)].into(),
        }),
    ]
}

/// Returns a control group with three sites, a cell and a routing configuration, and the entries
/// that produced it.
pub fn control_history() -> (Control, Vec<ControlEntry>) {
    let mut control = Control::new();
    let mut entries = Vec::new();
    let members = |control: &Control| cell_members(control.parts());
    let commands: [&dyn Fn(&Control) -> ControlCommand; 11] = [
        &|_| founding(),
        &|_| ControlCommand::Join(join("sha-n1", "sha")),
        &|_| ControlCommand::Join(join("iad-n1", "iad")),
        &|_| ControlCommand::Join(join("iad-n2", "iad")),
        &|control| {
            ControlCommand::CreateCell(CreateCell {
                request_id: request(1),
                by: id("op"),
                name: "main".to_owned(),
                home: id("fra"),
                members: members(control),
            })
        },
        &|_| ControlCommand::CellRunning { cell: CellId(1) },
        &|control| {
            ControlCommand::PlaceCell(PlaceCell {
                cell: CellId(1),
                members: members(control),
                deputies: BTreeMap::from([(id("iad"), NodeId(4))]),
            })
        },
        &|_| {
            ControlCommand::NodeAddress(NodeAddress {
                node: NodeId(2),
                addresses: join("sha-n2", "sha").addresses,
                profile: Profile::Regional,
                program: "0.1.1".to_owned(),
                machine: MachineVersion(2),
            })
        },
        &|_| {
            ControlCommand::RemoveNode(RemoveNode {
                request_id: request(2),
                by: id("op"),
                node: NodeId(4),
            })
        },
        &|_| ControlCommand::Join(join("sha-n3", "sha")),
        &|_| {
            ControlCommand::RetireNode(RetireNode {
                request_id: request(4),
                by: id("op"),
                node: NodeId(2),
                successor: Some(NodeId(5)),
            })
        },
    ];
    for command in commands {
        step(&mut control, &mut entries, command);
    }
    for command in of_places() {
        step(&mut control, &mut entries, &|_| command.clone());
    }
    step(&mut control, &mut entries, &|_| {
        ControlCommand::ApplyPlan(ApplyPlan {
            request_id: request(3),
            by: id("op"),
            expected: PlanVersion(0),
            plan: sample(),
        })
    });
    (control, entries)
}

fn step(
    control: &mut Control,
    entries: &mut Vec<ControlEntry>,
    command: &dyn Fn(&Control) -> ControlCommand,
) {
    let index = entries.len() as u64 + 1;
    let entry = ControlEntry {
        at: CellTime(index * 10),
        wall_ms: WALL_MS + index,
        command: command(control),
    };
    control.apply(LogIndex(index), &entry);
    entries.push(entry);
}
