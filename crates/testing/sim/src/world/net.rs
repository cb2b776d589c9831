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
use platform::Random;
use proto_internal::raft::v1::ChannelKind;

use super::classify::TrafficKind;
use super::conn::{DialOutcome, SimConn};
use super::pipe::{HostId, PacketContent, Pipe, RETRANSMIT_US_MAX};
use crate::trace::Trace;

/// Maximum number of connections waiting to be accepted on one port, like a kernel's listen
/// backlog.
const BACKLOG_MAX: usize = 128;
/// Initial SYN retransmission timeout in microseconds, as on Linux. It doubles with each retry.
const SYN_RETRY_US: u64 = 1_000_000;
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
    /// Number of active faults that block the connections which the sender opens, including those that
    /// exist. The receiver's connections keep working in both directions.
    pub firewalls: u32,
    /// Extra latency added by active faults, in microseconds.
    pub extra_delay_us: u64,
}

impl Link {
    /// Returns true if packets pass, on a connection that their sender has or has not opened.
    fn carries(self, is_from_dialer: bool) -> bool {
        self.cuts == 0 && (self.firewalls == 0 || !is_from_dialer)
    }
}

/// Counters for the traffic that the network has carried.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct NetworkStats {
    /// Number of packets delivered.
    pub packets: u64,
    /// Number of payload bytes delivered.
    pub bytes: u64,
    /// Number of retransmissions.
    pub retransmissions: u64,
    /// Number of connections established.
    pub connections: u64,
}

/// A handle to the simulated network. Clones share the same state.
#[derive(Clone)]
pub struct Net {
    pub(super) state: Arc<Mutex<NetState>>,
}

pub(super) struct NetState {
    pub(super) now_us: u64,
    random: Random,
    trace: Trace,
    pub(super) window: usize,
    pub(super) hosts: Vec<HostState>,
    links: BTreeMap<(HostId, HostId), Link>,
    /// The stalled kinds of Raft traffic, such as appends, as (source, destination, kind).
    stalls: BTreeSet<(HostId, HostId, ChannelKind)>,
    pub(super) ports: BTreeMap<(HostId, u16), Port>,
    pub(super) pipes: BTreeMap<u64, Pipe>,
    pub(super) dials: BTreeMap<u64, DialAttempt>,
    events: BTreeMap<(u64, u64), NetEvent>,
    next: u64,
    stats: NetworkStats,
}

/// The network's view of one host.
pub(super) struct HostState {
    /// True if the host has power. A host without power does not respond.
    pub(super) powered: bool,
    /// Incremented on each power cut, which silently invalidates the host's open sockets.
    pub(super) incarnation: u64,
}

/// A listening port.
#[derive(Default)]
pub(super) struct Port {
    pub(super) backlog: VecDeque<(SimConn, SocketAddr)>,
    pub(super) waker: Option<Waker>,
}

/// A connection attempt in progress.
pub(super) struct DialAttempt {
    from: HostId,
    to: SocketAddr,
    retry_us: u64,
    pub(super) waker: Option<Waker>,
    pub(super) answer: Option<DialOutcome>,
    pending: Option<DialOutcome>,
}

#[derive(Debug, Clone, Copy)]
enum NetEvent {
    Syn(u64),
    SynReply(u64),
    Packet(u64),
    Reset(u64),
}

impl Net {
    /// Creates a network in which each connection may have `window` bytes in flight per direction.
    pub fn new(seed: u64, window: usize, trace: Trace) -> Self {
        let state = NetState {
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
            stats: NetworkStats::default(),
        };
        Self { state: Arc::new(Mutex::new(state)) }
    }

    /// Adds a powered-on host and returns its ID.
    pub fn add_host(&self) -> HostId {
        let mut state = self.state.lock();
        state.hosts.push(HostState { powered: true, incarnation: 0 });
        state.hosts.len() - 1
    }

    /// Modifies the link from `from` to `to`. Blocked packets are delivered at their next
    /// retransmission.
    pub fn link(&self, from: HostId, to: HostId, change: impl FnOnce(&mut Link)) {
        let mut state = self.state.lock();
        let link = state.links.entry((from, to)).or_default();
        change(link);
        let link = *link;

        // Acknowledgments for the reverse direction may flow again.
        let pipes = state.pipes.values_mut().filter(|pipe| (pipe.to, pipe.from) == (from, to));
        pipes.filter(|pipe| link.carries(!pipe.is_from_dialer)).for_each(Pipe::flush_acks);
    }

    /// Stalls or resumes one kind of Raft traffic, such as appends, from `from` to `to`. New
    /// connections for that traffic are established and then stall as well.
    pub fn stall(&self, from: HostId, to: HostId, channel: ChannelKind, stalled: bool) {
        let mut state = self.state.lock();
        if stalled {
            state.stalls.insert((from, to, channel))
        } else {
            state.stalls.remove(&(from, to, channel))
        };
        let of_channel = |pipe: &&mut Pipe| {
            (pipe.from, pipe.to, pipe.traffic) == (from, to, TrafficKind::Channel(channel))
        };
        let pipes = state.pipes.values_mut().filter(of_channel);
        pipes.for_each(|pipe| pipe.stalled = stalled);
    }

    /// Cuts a host's power. It stops sending, and its ports are closed.
    pub fn power_off(&self, host: HostId) {
        let mut state = self.state.lock();
        state.hosts[host].powered = false;
        state.hosts[host].incarnation += 1;
        let ports: Vec<_> = state.ports.extract_if(.., |(at, _), _| *at == host).collect();
        let dials: Vec<_> = state.dials.extract_if(.., |_, dial| dial.from == host).collect();
        for pipe in state.pipes.values_mut() {
            pipe.reader_gone |= pipe.to == host;
            pipe.writer_gone |= pipe.from == host;
            if pipe.from == host {
                pipe.in_flight.clear();
            }
        }
        drop(state);
        // Close the connections that these own after releasing the lock.
        drop((ports, dials));
    }

    /// Restores a host's power.
    pub fn power_on(&self, host: HostId) {
        self.state.lock().hosts[host].powered = true;
    }

    /// Returns the traffic counters.
    pub fn stats(&self) -> NetworkStats {
        self.state.lock().stats
    }

    /// Returns the time until the next scheduled network event in microseconds, or `u64::MAX` if
    /// there is none.
    pub fn next_event_in_us(&self) -> u64 {
        let state = self.state.lock();
        let next = state.events.first_key_value();
        next.map_or(u64::MAX, |((due_us, _), _)| due_us.saturating_sub(state.now_us))
    }

    /// Processes all events due by `now_us` and returns the hosts that they affected.
    pub fn run_until(&self, now_us: u64) -> Vec<HostId> {
        let mut state = self.state.lock();
        let mut affected = Vec::new();
        while let Some(entry) = state.events.first_entry() {
            if entry.key().0 > now_us {
                break;
            }
            let ((due_us, _), event) = entry.remove_entry();
            state.now_us = state.now_us.max(due_us);
            affected.extend(state.affected_hosts(event).into_iter().flatten());
            match event {
                NetEvent::Syn(dial) => state.on_syn(self, dial),
                NetEvent::SynReply(dial) => state.on_syn_reply(dial),
                NetEvent::Packet(pipe) => state.deliver(pipe),
                NetEvent::Reset(pipe) => state.reset(pipe),
            }
        }
        state.now_us = now_us;
        affected
    }
}

/// Returns the socket address of `port` on `host`.
pub fn address(host: HostId, port: u16) -> SocketAddr {
    SocketAddr::new(IpAddr::V4(Ipv4Addr::new(10, 0, 0, octet(host))), port)
}

fn octet(host: HostId) -> u8 {
    // A simulation has at most a few dozen hosts, so one octet is enough.
    u8::try_from(host + 1).unwrap_or(u8::MAX)
}

/// Returns the host that owns `address`.
pub(super) fn host_of(address: SocketAddr) -> Option<HostId> {
    match address.ip() {
        IpAddr::V4(ip) => usize::from(ip.octets()[3]).checked_sub(1),
        IpAddr::V6(_) => None,
    }
}

impl NetState {
    fn schedule(&mut self, due_us: u64, event: NetEvent) {
        self.next += 1;
        self.events.insert((due_us, self.next), event);
    }

    /// Returns the hosts that `event` affects.
    fn affected_hosts(&self, event: NetEvent) -> [Option<HostId>; 2] {
        match event {
            NetEvent::Syn(dial) => [self.dials.get(&dial).and_then(|dial| host_of(dial.to)), None],
            NetEvent::SynReply(dial) => [self.dials.get(&dial).map(|dial| dial.from), None],
            NetEvent::Packet(pipe) => [self.pipes.get(&pipe).map(|pipe| pipe.to), None],
            NetEvent::Reset(pipe) => {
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
        link.delay_us + link.extra_delay_us + jitter + if lost { lost_us } else { 0 }
    }

    /// Returns true if the link carries a packet and the destination has power.
    fn is_reachable(&self, from: HostId, to: HostId, is_from_dialer: bool) -> bool {
        self.link(from, to).carries(is_from_dialer) && self.hosts[to].powered
    }

    pub(super) fn free_port(&self, host: HostId) -> Option<u16> {
        (FIRST_FREE_PORT..=u16::MAX).find(|port| !self.ports.contains_key(&(host, *port)))
    }

    pub(super) fn connect(&mut self, from: HostId, to: SocketAddr) -> u64 {
        let dial = self.new_id();
        let attempt = DialAttempt {
            from,
            to,
            retry_us: SYN_RETRY_US,
            waker: None,
            answer: None,
            pending: None,
        };
        self.dials.insert(dial, attempt);
        let delay = host_of(to).map_or(0, |to| self.delay(from, to, SYN_RETRY_US));
        self.schedule(self.now_us + delay, NetEvent::Syn(dial));
        dial
    }

    fn on_syn(&mut self, net: &Net, id: u64) {
        let Some(dial) = self.dials.get(&id) else {
            return;
        };
        let (from, to) = (dial.from, dial.to);
        let Some(host) = host_of(to).filter(|host| *host < self.hosts.len()) else {
            return self.send_syn_reply(id, DialOutcome::Refused, from);
        };
        let key = (host, to.port());
        let full = self.ports.get(&key).is_some_and(|port| port.backlog.len() >= BACKLOG_MAX);
        if !self.is_reachable(from, host, true) || full {
            return self.retransmit_syn(id);
        }
        if !self.ports.contains_key(&key) {
            return self.send_syn_reply(id, DialOutcome::Refused, host);
        }
        let (up, down) = (self.new_id(), self.new_id());
        let mut requests = Pipe::new(from, host, down);
        requests.is_from_dialer = true;
        self.pipes.insert(up, requests);
        let mut answers = Pipe::new(host, from, up);
        answers.traffic = TrafficKind::Other;
        self.pipes.insert(down, answers);
        let incarnations = (self.hosts[from].incarnation, self.hosts[host].incarnation);
        let near = SimConn::new(net, from, incarnations.0, down, up);
        let far = SimConn::new(net, host, incarnations.1, up, down);
        if let Some(port) = self.ports.get_mut(&key) {
            port.backlog.push_back((far, address(from, 0)));
            if let Some(waker) = port.waker.take() {
                waker.wake();
            }
        }
        self.send_syn_reply(id, DialOutcome::Connected(near), host);
    }

    fn retransmit_syn(&mut self, id: u64) {
        self.stats.retransmissions += 1;
        if let Some(dial) = self.dials.get_mut(&id) {
            let retry_us = dial.retry_us;
            dial.retry_us *= 2;
            self.schedule(self.now_us + retry_us, NetEvent::Syn(id));
        }
    }

    fn send_syn_reply(&mut self, id: u64, answer: DialOutcome, by: HostId) {
        let Some(dial) = self.dials.get_mut(&id) else {
            return;
        };
        dial.pending = Some(answer);
        let from = dial.from;
        let delay = self.delay(by, from, SYN_RETRY_US);
        self.schedule(self.now_us + delay, NetEvent::SynReply(id));
    }

    fn on_syn_reply(&mut self, id: u64) {
        let Some(dial) = self.dials.get(&id) else {
            return;
        };
        let by = host_of(dial.to).filter(|host| *host < self.hosts.len());
        let is_reachable = by.is_none_or(|by| self.is_reachable(by, dial.from, false));
        if !is_reachable {
            self.schedule(self.now_us + SYN_RETRY_US, NetEvent::SynReply(id));
            return;
        }
        if let Some(dial) = self.dials.get_mut(&id) {
            self.stats.connections +=
                u64::from(matches!(dial.pending, Some(DialOutcome::Connected(_))));
            dial.answer = dial.pending.take();
            if let Some(waker) = dial.waker.take() {
                waker.wake();
            }
        }
    }

    /// Queues `content` on pipe `id` and schedules its delivery.
    pub(super) fn send(&mut self, id: u64, content: PacketContent) {
        let Some(pipe) = self.pipes.get(&id) else {
            return;
        };
        let due_us = self.now_us + self.delay(pipe.from, pipe.to, pipe.retransmit_us);
        let Some(pipe) = self.pipes.get_mut(&id) else {
            return;
        };
        let due_us = pipe.push(due_us, content);
        if !std::mem::replace(&mut pipe.scheduled, true) {
            self.schedule(due_us, NetEvent::Packet(id));
        }
    }

    fn deliver(&mut self, id: u64) {
        let Some(pipe) = self.pipes.get_mut(&id) else {
            return;
        };
        pipe.scheduled = false;
        let (from, to, stalled) = (pipe.from, pipe.to, pipe.stalled);
        let is_from_dialer = pipe.is_from_dialer;
        if pipe.in_flight.is_empty() {
            return self.remove_if_closed(id);
        }
        if stalled || !self.is_reachable(from, to, is_from_dialer) {
            return self.retransmit(id);
        }
        let Some(pipe) = self.pipes.get_mut(&id) else {
            return;
        };
        if pipe.reader_gone {
            pipe.in_flight.clear();
            let delay = self.delay(to, from, 0);
            self.schedule(self.now_us + delay, NetEvent::Reset(id));
            return;
        }
        while pipe.in_flight.front().is_some_and(|packet| packet.due_us <= self.now_us) {
            if let Some(PacketContent::Bytes(bytes)) =
                pipe.in_flight.front().map(|packet| &packet.content)
            {
                self.trace.record_packet(self.now_us, from, to, bytes);
                self.stats.bytes += bytes.len() as u64;
                pipe.traffic = pipe.traffic.observe(bytes);
            }
            self.stats.packets += 1;
            pipe.deliver();
        }
        if let TrafficKind::Channel(channel) = pipe.traffic {
            pipe.stalled = self.stalls.contains(&(from, to, channel));
        }
        if let Some(next) = pipe.in_flight.front() {
            let due_us = next.due_us;
            pipe.scheduled = true;
            self.schedule(due_us, NetEvent::Packet(id));
        }
        self.remove_if_closed(id);
    }

    fn retransmit(&mut self, id: u64) {
        self.stats.retransmissions += 1;
        if let Some(pipe) = self.pipes.get_mut(&id) {
            let retry_us = self.now_us + pipe.retransmit_us;
            pipe.retransmit_us = (pipe.retransmit_us * 2).min(RETRANSMIT_US_MAX);
            pipe.scheduled = true;
            self.schedule(retry_us, NetEvent::Packet(id));
        }
    }

    fn reset(&mut self, id: u64) {
        let Some(pipe) = self.pipes.get(&id) else {
            return;
        };
        let (from, to, twin) = (pipe.from, pipe.to, pipe.twin);
        if !self.is_reachable(to, from, !pipe.is_from_dialer) {
            self.schedule(self.now_us + RETRANSMIT_US_MAX, NetEvent::Reset(id));
            return;
        }
        for id in [id, twin] {
            if let Some(pipe) = self.pipes.get_mut(&id) {
                pipe.abort();
            }
        }
        self.remove_if_closed(id);
    }

    /// Removes a connection once both ends are closed and nothing is in flight.
    pub(super) fn remove_if_closed(&mut self, id: u64) {
        let done = |pipe: &Pipe| pipe.writer_gone && pipe.reader_gone && pipe.in_flight.is_empty();
        let Some(twin) = self.pipes.get(&id).filter(|pipe| done(pipe)).map(|pipe| pipe.twin) else {
            return;
        };
        if self.pipes.get(&twin).is_none_or(done) {
            self.pipes.remove(&id);
            self.pipes.remove(&twin);
        }
    }

    /// Returns true if acknowledgments can travel from the pipe's reader to its writer.
    pub(super) fn can_ack(&self, pipe: &Pipe) -> bool {
        self.link(pipe.to, pipe.from).carries(!pipe.is_from_dialer)
    }
}
