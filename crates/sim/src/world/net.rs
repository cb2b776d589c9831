//! The simulated network: links with latency, loss and partitions, carrying TCP-like connections.
//!
//! A lost or blocked packet is retransmitted with exponential backoff, and data arrives in order or
//! not at all. A host without power does not respond, while a host whose process died responds with
//! a reset. The same seed and calls always give the same behavior.
//!
//! Hosts are run by the parent module, and faults are scheduled by `faults`.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::task::Waker;

use parking_lot::Mutex;
use pb::raft::v1::Lane;
use runtime::Random;

use super::conn::{Dialled, SimConn};
use super::lane::Said;
use super::pipe::{Content, HostId, Pipe, RETRANSMIT_US_MAX};
use crate::trace::Trace;

/// Maximum number of connections waiting to be accepted on one port, like a kernel's listen
/// backlog.
const BACKLOG_MAX: usize = 128;
/// Initial SYN retransmission timeout in microseconds, as on Linux. It doubles with each retry.
const SYN_AGAIN_US: u64 = 1_000_000;
/// The first ephemeral port.
const FIRST_FREE_PORT: u16 = 40_000;
/// The denominator for rates in parts per million.
pub const MILLION: u64 = 1_000_000;

/// The properties of the link from one host to another, in one direction.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Link {
    /// Minimum one-way latency, in microseconds.
    pub delay_us: u64,
    /// Maximum random extra latency, in microseconds.
    pub jitter_us: u64,
    /// Packet loss rate, in parts per million. Lost packets are retransmitted.
    pub loss: u64,
    /// Number of active faults that block this link. Traffic flows only when it is 0.
    pub cuts: u32,
    /// Extra latency added by active faults, in microseconds.
    pub slower_us: u64,
}

/// Counters for the traffic that the network has carried.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Carried {
    /// Number of packets delivered.
    pub pieces: u64,
    /// Number of payload bytes delivered.
    pub bytes: u64,
    /// Number of retransmissions.
    pub again: u64,
    /// Number of connections established.
    pub connections: u64,
}

/// A handle to the simulated network. Clones share the same state.
#[derive(Clone)]
pub struct Net {
    pub(super) state: Arc<Mutex<State>>,
}

pub(super) struct State {
    pub(super) now_us: u64,
    random: Random,
    trace: Trace,
    pub(super) window: usize,
    pub(super) hosts: Vec<HostState>,
    links: BTreeMap<(HostId, HostId), Link>,
    /// The stalled Raft channels, as (source, destination, channel).
    stalls: BTreeSet<(HostId, HostId, Lane)>,
    pub(super) ports: BTreeMap<(HostId, u16), Port>,
    pub(super) pipes: BTreeMap<u64, Pipe>,
    pub(super) dials: BTreeMap<u64, Dialling>,
    events: BTreeMap<(u64, u64), Event>,
    next: u64,
    carried: Carried,
}

/// The network's view of one host.
pub(super) struct HostState {
    /// True if the host has power. A host without power does not respond.
    pub(super) on: bool,
    /// Incremented on each power cut, which silently invalidates the host's open sockets.
    pub(super) life: u64,
}

/// A listening port.
#[derive(Default)]
pub(super) struct Port {
    pub(super) backlog: VecDeque<(SimConn, SocketAddr)>,
    pub(super) waker: Option<Waker>,
}

/// A connection attempt in progress.
pub(super) struct Dialling {
    from: HostId,
    to: SocketAddr,
    again_us: u64,
    pub(super) waker: Option<Waker>,
    pub(super) answer: Option<Dialled>,
    pending: Option<Dialled>,
}

#[derive(Debug, Clone, Copy)]
enum Event {
    Asked(u64),
    Answered(u64),
    Piece(u64),
    Reset(u64),
}

impl Net {
    /// Creates a network in which each connection may have `window` bytes in flight per direction.
    pub fn new(seed: u64, window: usize, trace: Trace) -> Self {
        let state = State {
            now_us: 0,
            random: Random::from_seed(seed),
            trace,
            window,
            hosts: Vec::new(),
            links: BTreeMap::new(),
            stalls: BTreeSet::new(),
            ports: BTreeMap::new(),
            pipes: BTreeMap::new(),
            dials: BTreeMap::new(),
            events: BTreeMap::new(),
            next: 0,
            carried: Carried::default(),
        };
        Self {
            state: Arc::new(Mutex::new(state)),
        }
    }

    /// Adds a powered-on host and returns its ID.
    pub fn add_host(&self) -> HostId {
        let mut state = self.state.lock();
        state.hosts.push(HostState { on: true, life: 0 });
        state.hosts.len() - 1
    }

    /// Modifies the link from `from` to `to`. Blocked packets are delivered at their next
    /// retransmission.
    pub fn link(&self, from: HostId, to: HostId, change: impl FnOnce(&mut Link)) {
        let mut state = self.state.lock();
        let link = state.links.entry((from, to)).or_default();
        change(link);
        if link.cuts == 0 {
            // Acknowledgments for the reverse direction can flow again.
            let told = state.pipes.values_mut();
            told.filter(|pipe| (pipe.to, pipe.from) == (from, to))
                .for_each(Pipe::tell);
        }
    }

    /// Stalls or resumes one Raft channel from `from` to `to`. New connections for a stalled
    /// channel are established and then stall as well.
    pub fn stall(&self, from: HostId, to: HostId, lane: Lane, stalled: bool) {
        let mut state = self.state.lock();
        match stalled {
            true => state.stalls.insert((from, to, lane)),
            false => state.stalls.remove(&(from, to, lane)),
        };
        let of_lane =
            |pipe: &&mut Pipe| (pipe.from, pipe.to, pipe.said) == (from, to, Said::Lane(lane));
        let pipes = state.pipes.values_mut().filter(of_lane);
        pipes.for_each(|pipe| pipe.stalled = stalled);
    }

    /// Cuts a host's power. It stops sending, and its ports are closed.
    pub fn power_off(&self, host: HostId) {
        let mut state = self.state.lock();
        state.hosts[host].on = false;
        state.hosts[host].life += 1;
        let ports: Vec<_> = state
            .ports
            .extract_if(.., |(at, _), _| *at == host)
            .collect();
        let dials: Vec<_> = state
            .dials
            .extract_if(.., |_, dial| dial.from == host)
            .collect();
        for pipe in state.pipes.values_mut() {
            pipe.reader_gone |= pipe.to == host;
            pipe.writer_gone |= pipe.from == host;
            if pipe.from == host {
                pipe.under_way.clear();
            }
        }
        drop(state);
        // Close the connections that these own after releasing the lock.
        drop((ports, dials));
    }

    /// Restores a host's power.
    pub fn power_on(&self, host: HostId) {
        self.state.lock().hosts[host].on = true;
    }

    /// Returns the traffic counters.
    pub fn carried(&self) -> Carried {
        self.state.lock().carried
    }

    /// Returns the time until the next scheduled network event in microseconds, or `u64::MAX` if
    /// there is none.
    pub fn silent_us(&self) -> u64 {
        let state = self.state.lock();
        let next = state.events.first_key_value();
        next.map_or(u64::MAX, |((due_us, _), _)| {
            due_us.saturating_sub(state.now_us)
        })
    }

    /// Processes all events due by `now_us` and returns the hosts that they affected.
    pub fn run_until(&self, now_us: u64) -> Vec<HostId> {
        let mut state = self.state.lock();
        let mut hear = Vec::new();
        while let Some(entry) = state.events.first_entry() {
            if entry.key().0 > now_us {
                break;
            }
            let ((due_us, _), event) = entry.remove_entry();
            state.now_us = state.now_us.max(due_us);
            hear.extend(state.concerned(event).into_iter().flatten());
            match event {
                Event::Asked(dial) => state.asked(self, dial),
                Event::Answered(dial) => state.answered(dial),
                Event::Piece(pipe) => state.piece(pipe),
                Event::Reset(pipe) => state.reset(pipe),
            }
        }
        state.now_us = now_us;
        hear
    }
}

/// Returns the socket address of `port` on `host`.
pub fn address(host: HostId, port: u16) -> SocketAddr {
    SocketAddr::new(IpAddr::V4(Ipv4Addr::new(10, 0, 0, octet(host))), port)
}

fn octet(host: HostId) -> u8 {
    // A simulation has only about ten hosts, so one octet is enough.
    u8::try_from(host + 1).unwrap_or(u8::MAX)
}

/// Returns the host that owns `address`.
pub(super) fn host_of(address: SocketAddr) -> Option<HostId> {
    match address.ip() {
        IpAddr::V4(ip) => usize::from(ip.octets()[3]).checked_sub(1),
        IpAddr::V6(_) => None,
    }
}

impl State {
    fn at(&mut self, due_us: u64, event: Event) {
        self.next += 1;
        self.events.insert((due_us, self.next), event);
    }

    /// Returns the hosts that `event` affects.
    fn concerned(&self, event: Event) -> [Option<HostId>; 2] {
        match event {
            Event::Asked(dial) => [
                self.dials.get(&dial).and_then(|dial| host_of(dial.to)),
                None,
            ],
            Event::Answered(dial) => [self.dials.get(&dial).map(|dial| dial.from), None],
            Event::Piece(pipe) => [self.pipes.get(&pipe).map(|pipe| pipe.to), None],
            Event::Reset(pipe) => {
                let pipe = self.pipes.get(&pipe);
                [pipe.map(|pipe| pipe.from), pipe.map(|pipe| pipe.to)]
            }
        }
    }

    fn new_id(&mut self) -> u64 {
        self.next += 1;
        self.next
    }

    fn link(&self, from: HostId, to: HostId) -> Link {
        self.links.get(&(from, to)).copied().unwrap_or_default()
    }

    /// Draws the latency of a packet sent now, in microseconds. A lost packet takes `lost_us`
    /// longer.
    fn delay(&self, from: HostId, to: HostId, lost_us: u64) -> u64 {
        let link = self.link(from, to);
        let jitter = match link.jitter_us {
            0 => 0,
            most => self.random.below(most + 1),
        };
        let lost = link.loss > 0 && self.random.below(MILLION) < link.loss;
        link.delay_us + link.slower_us + jitter + if lost { lost_us } else { 0 }
    }

    /// Returns true if the link is not cut and the destination has power.
    fn passes(&self, from: HostId, to: HostId) -> bool {
        self.link(from, to).cuts == 0 && self.hosts[to].on
    }

    pub(super) fn free_port(&self, host: HostId) -> Option<u16> {
        (FIRST_FREE_PORT..=u16::MAX).find(|port| !self.ports.contains_key(&(host, *port)))
    }

    pub(super) fn ask(&mut self, from: HostId, to: SocketAddr) -> u64 {
        let dial = self.new_id();
        let dialling = Dialling {
            from,
            to,
            again_us: SYN_AGAIN_US,
            waker: None,
            answer: None,
            pending: None,
        };
        self.dials.insert(dial, dialling);
        let delay = host_of(to).map_or(0, |to| self.delay(from, to, SYN_AGAIN_US));
        self.at(self.now_us + delay, Event::Asked(dial));
        dial
    }

    fn asked(&mut self, net: &Net, id: u64) {
        let Some(dial) = self.dials.get(&id) else {
            return;
        };
        let (from, to) = (dial.from, dial.to);
        let Some(host) = host_of(to).filter(|host| *host < self.hosts.len()) else {
            return self.answer(id, Dialled::Refused, from);
        };
        let key = (host, to.port());
        let full = self
            .ports
            .get(&key)
            .is_some_and(|port| port.backlog.len() >= BACKLOG_MAX);
        if !self.passes(from, host) || full {
            return self.ask_again(id);
        }
        if !self.ports.contains_key(&key) {
            return self.answer(id, Dialled::Refused, host);
        }
        let (up, down) = (self.new_id(), self.new_id());
        self.pipes.insert(up, Pipe::new(from, host, down));
        let mut answers = Pipe::new(host, from, up);
        answers.said = Said::Other;
        self.pipes.insert(down, answers);
        let lives = (self.hosts[from].life, self.hosts[host].life);
        let near = SimConn::new(net, (from, lives.0), down, up);
        let far = SimConn::new(net, (host, lives.1), up, down);
        if let Some(port) = self.ports.get_mut(&key) {
            port.backlog.push_back((far, address(from, 0)));
            if let Some(waker) = port.waker.take() {
                waker.wake();
            }
        }
        self.answer(id, Dialled::Up(near), host);
    }

    fn ask_again(&mut self, id: u64) {
        self.carried.again += 1;
        if let Some(dial) = self.dials.get_mut(&id) {
            let again_us = dial.again_us;
            dial.again_us *= 2;
            self.at(self.now_us + again_us, Event::Asked(id));
        }
    }

    fn answer(&mut self, id: u64, answer: Dialled, by: HostId) {
        let Some(dial) = self.dials.get_mut(&id) else {
            return;
        };
        dial.pending = Some(answer);
        let from = dial.from;
        let delay = self.delay(by, from, SYN_AGAIN_US);
        self.at(self.now_us + delay, Event::Answered(id));
    }

    fn answered(&mut self, id: u64) {
        let Some(dial) = self.dials.get(&id) else {
            return;
        };
        let by = host_of(dial.to).filter(|host| *host < self.hosts.len());
        let passes = by.is_none_or(|by| self.passes(by, dial.from));
        if !passes {
            self.at(self.now_us + SYN_AGAIN_US, Event::Answered(id));
            return;
        }
        if let Some(dial) = self.dials.get_mut(&id) {
            self.carried.connections += u64::from(matches!(dial.pending, Some(Dialled::Up(_))));
            dial.answer = dial.pending.take();
            if let Some(waker) = dial.waker.take() {
                waker.wake();
            }
        }
    }

    /// Queues `content` on pipe `id` and schedules its delivery.
    pub(super) fn send(&mut self, id: u64, content: Content) {
        let Some(pipe) = self.pipes.get(&id) else {
            return;
        };
        let due_us = self.now_us + self.delay(pipe.from, pipe.to, pipe.retransmit_us);
        let Some(pipe) = self.pipes.get_mut(&id) else {
            return;
        };
        let due_us = pipe.push(due_us, content);
        if !std::mem::replace(&mut pipe.scheduled, true) {
            self.at(due_us, Event::Piece(id));
        }
    }

    fn piece(&mut self, id: u64) {
        let Some(pipe) = self.pipes.get_mut(&id) else {
            return;
        };
        pipe.scheduled = false;
        let (from, to, stalled) = (pipe.from, pipe.to, pipe.stalled);
        if pipe.under_way.is_empty() {
            return self.forget(id);
        }
        if stalled || !self.passes(from, to) {
            return self.piece_again(id);
        }
        let Some(pipe) = self.pipes.get_mut(&id) else {
            return;
        };
        if pipe.reader_gone {
            pipe.under_way.clear();
            let delay = self.delay(to, from, 0);
            self.at(self.now_us + delay, Event::Reset(id));
            return;
        }
        while pipe
            .under_way
            .front()
            .is_some_and(|piece| piece.due_us <= self.now_us)
        {
            if let Some(Content::Bytes(bytes)) = pipe.under_way.front().map(|piece| &piece.content)
            {
                self.trace.piece(self.now_us, (from, to), bytes);
                self.carried.bytes += bytes.len() as u64;
                pipe.said = pipe.said.and(bytes);
            }
            self.carried.pieces += 1;
            pipe.arrive();
        }
        if let Said::Lane(lane) = pipe.said {
            pipe.stalled = self.stalls.contains(&(from, to, lane));
        }
        if let Some(next) = pipe.under_way.front() {
            let due_us = next.due_us;
            pipe.scheduled = true;
            self.at(due_us, Event::Piece(id));
        }
        self.forget(id);
    }

    fn piece_again(&mut self, id: u64) {
        self.carried.again += 1;
        if let Some(pipe) = self.pipes.get_mut(&id) {
            let again_us = self.now_us + pipe.retransmit_us;
            pipe.retransmit_us = (pipe.retransmit_us * 2).min(RETRANSMIT_US_MAX);
            pipe.scheduled = true;
            self.at(again_us, Event::Piece(id));
        }
    }

    fn reset(&mut self, id: u64) {
        let Some(pipe) = self.pipes.get(&id) else {
            return;
        };
        let (from, to, twin) = (pipe.from, pipe.to, pipe.twin);
        if !self.passes(to, from) {
            self.at(self.now_us + RETRANSMIT_US_MAX, Event::Reset(id));
            return;
        }
        for id in [id, twin] {
            if let Some(pipe) = self.pipes.get_mut(&id) {
                pipe.break_off();
            }
        }
        self.forget(id);
    }

    /// Removes a connection once both ends are closed and nothing is in flight.
    pub(super) fn forget(&mut self, id: u64) {
        let done = |pipe: &Pipe| pipe.writer_gone && pipe.reader_gone && pipe.under_way.is_empty();
        let Some(twin) = self
            .pipes
            .get(&id)
            .filter(|pipe| done(pipe))
            .map(|pipe| pipe.twin)
        else {
            return;
        };
        if self.pipes.get(&twin).is_none_or(done) {
            self.pipes.remove(&id);
            self.pipes.remove(&twin);
        }
    }

    /// Returns true if acknowledgments can travel from the pipe's reader to its writer.
    pub(super) fn gets_back(&self, pipe: &Pipe) -> bool {
        self.link(pipe.to, pipe.from).cuts == 0
    }
}
