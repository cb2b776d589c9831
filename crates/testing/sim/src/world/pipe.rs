//! One direction of a simulated connection: packets in flight, received bytes and the tasks waiting
//! on them.
//!
//! Bytes arrive exactly once and in order. In-flight and unread bytes together never exceed the
//! window. `net` decides when each packet is delivered.

use std::collections::VecDeque;
use std::task::Waker;

use bytes::Bytes;

use super::classify::TrafficKind;

/// Initial retransmission timeout in microseconds, as on Linux.
pub(super) const RETRANSMIT_US: u64 = 200_000;
/// Maximum retransmission timeout in microseconds. Linux backs off to two minutes, but our clients
/// and nodes close an unresponsive connection long before that.
pub(super) const RETRANSMIT_US_MAX: u64 = 6_400_000;

/// The index of a host in the simulated world.
pub type HostId = usize;

/// A packet in flight: the bytes of one write, or the end of the stream.
pub(super) struct Packet {
    pub(super) due_us: u64,
    pub(super) content: PacketContent,
}

pub(super) enum PacketContent {
    Bytes(Bytes),
    End,
}

/// One direction of a connection.
pub(super) struct Pipe {
    pub(super) from: HostId,
    pub(super) to: HostId,
    /// ID of the pipe for the opposite direction of the same connection.
    pub(super) twin: u64,
    /// The kind of traffic, classified from the bytes delivered so far.
    pub(super) traffic: TrafficKind,
    /// True if the writer has opened the connection.
    pub(super) is_from_dialer: bool,
    /// True while a fault stalls this pipe.
    pub(super) stalled: bool,
    pub(super) in_flight: VecDeque<Packet>,
    /// True if a delivery event is scheduled for the first packet.
    pub(super) scheduled: bool,
    pub(super) retransmit_us: u64,
    last_due_us: u64,
    arrived: VecDeque<Bytes>,
    /// Bytes written but not yet acknowledged as read.
    outstanding: usize,
    /// Bytes read whose acknowledgment is blocked because the reverse link is cut.
    unacked: usize,
    ended: bool,
    reset: bool,
    pub(super) writer_gone: bool,
    pub(super) reader_gone: bool,
    pub(super) reader: Option<Waker>,
    pub(super) writer: Option<Waker>,
}

/// The result of a read.
pub(super) enum ReadOutcome {
    Bytes(Bytes),
    End,
    Reset,
    Pending,
}

impl Pipe {
    pub(super) fn new(from: HostId, to: HostId, twin: u64) -> Self {
        Self {
            from,
            to,
            twin,
            traffic: TrafficKind::Unknown,
            is_from_dialer: false,
            stalled: false,
            in_flight: VecDeque::new(),
            scheduled: false,
            retransmit_us: RETRANSMIT_US,
            last_due_us: 0,
            arrived: VecDeque::new(),
            outstanding: 0,
            unacked: 0,
            ended: false,
            reset: false,
            writer_gone: false,
            reader_gone: false,
            reader: None,
            writer: None,
        }
    }

    /// Returns the free space in the window in bytes, or `None` if the connection was reset.
    pub(super) fn free_window(&self, window: usize) -> Option<usize> {
        (!self.reset).then(|| window.saturating_sub(self.outstanding))
    }

    /// Queues a packet and returns its delivery time, which is never earlier than that of the
    /// previous packet.
    pub(super) fn push(&mut self, due_us: u64, content: PacketContent) -> u64 {
        let due_us = due_us.max(self.last_due_us);
        self.last_due_us = due_us;
        if let PacketContent::Bytes(bytes) = &content {
            self.outstanding += bytes.len();
        }
        self.in_flight.push_back(Packet { due_us, content });
        due_us
    }

    /// Delivers the first packet in flight and wakes the reader.
    pub(super) fn deliver(&mut self) {
        match self.in_flight.pop_front().map(|piece| piece.content) {
            Some(PacketContent::Bytes(bytes)) => self.arrived.push_back(bytes),
            Some(PacketContent::End) => self.ended = true,
            None => return,
        }
        self.retransmit_us = RETRANSMIT_US;
        wake(&mut self.reader);
    }

    /// Reads up to `max` bytes. They are acknowledged to the writer immediately only if `can_ack`
    /// is true.
    pub(super) fn read(&mut self, max: usize, can_ack: bool) -> ReadOutcome {
        let Some(mut first) = self.arrived.pop_front() else {
            return match (self.ended, self.reset) {
                (_, true) => ReadOutcome::Reset,
                (true, false) => ReadOutcome::End,
                (false, false) => ReadOutcome::Pending,
            };
        };
        let taken = first.split_to(first.len().min(max));
        if !first.is_empty() {
            self.arrived.push_front(first);
        }
        if can_ack {
            self.credit(taken.len());
        } else {
            self.unacked += taken.len();
        }
        ReadOutcome::Bytes(taken)
    }

    /// Acknowledges all bytes read so far, which reopens the writer's window.
    pub(super) fn flush_acks(&mut self) {
        let unacked = std::mem::take(&mut self.unacked);
        self.credit(unacked);
    }

    fn credit(&mut self, bytes: usize) {
        if bytes > 0 {
            self.outstanding = self.outstanding.saturating_sub(bytes);
            wake(&mut self.writer);
        }
    }

    /// Resets the connection, dropping packets in flight and waking both ends.
    pub(super) fn abort(&mut self) {
        self.reset = true;
        self.in_flight.clear();
        wake(&mut self.reader);
        wake(&mut self.writer);
    }
}

fn wake(waker: &mut Option<Waker>) {
    if let Some(waker) = waker.take() {
        waker.wake();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes(pipe: &mut Pipe, max: usize) -> Vec<u8> {
        match pipe.read(max, true) {
            ReadOutcome::Bytes(bytes) => bytes.to_vec(),
            _ => Vec::new(),
        }
    }

    #[test]
    fn bytes_arrive_in_order_despite_different_delays() {
        let mut pipe = Pipe::new(0, 1, 1);
        assert_eq!(pipe.push(50, PacketContent::Bytes(Bytes::from_static(b"ab"))), 50);
        assert_eq!(pipe.push(20, PacketContent::Bytes(Bytes::from_static(b"cd"))), 50);
        pipe.push(60, PacketContent::End);
        for _ in 0..3 {
            pipe.deliver();
        }
        assert_eq!(bytes(&mut pipe, 1), b"a");
        assert_eq!(bytes(&mut pipe, 9), b"b");
        assert_eq!(bytes(&mut pipe, 9), b"cd");
        assert!(matches!(pipe.read(9, true), ReadOutcome::End));
    }

    #[test]
    fn window_counts_unread_and_unacknowledged_bytes() {
        let mut pipe = Pipe::new(0, 1, 1);
        pipe.push(0, PacketContent::Bytes(Bytes::from_static(b"abcd")));
        assert_eq!(pipe.free_window(6), Some(2));
        pipe.deliver();
        assert!(matches!(pipe.read(4, false), ReadOutcome::Bytes(_)));
        assert_eq!(pipe.free_window(6), Some(2), "the acknowledgment is blocked");
        pipe.flush_acks();
        assert_eq!(pipe.free_window(6), Some(6));
        pipe.abort();
        assert_eq!(pipe.free_window(6), None);
    }
}
