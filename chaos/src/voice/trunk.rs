//! The carrier's side of the SIP trunk: it places calls, answers every call, and listens to each.
//!
//! Each party sends one G.711 sample over and over, which is their `Party::sample`. A packet therefore
//! shows who is connected to a phone. Asterisk is on the same host, so nothing is retransmitted.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, MissedTickBehavior, interval};

/// The number that callers dial.
pub(super) const LINE_NUMBER: &str = "+493055500000";
/// The number of callers, and of agents, that two digits and the loud G.711 samples can distinguish.
pub(crate) const PARTIES_MAX: u8 = 100;
const PACKET_INTERVAL: Duration = Duration::from_millis(20);
const PACKET_SAMPLES: usize = 160;
const RTP_HEADER_BYTES: usize = 12;
/// A call without audio for this long counts as dropped.
const SILENCE_MAX: Duration = Duration::from_secs(1);

/// The owner of a phone.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Party {
    Caller(u8),
    Agent(u8),
}

impl Party {
    fn all() -> impl Iterator<Item = Self> {
        (0..PARTIES_MAX).flat_map(|index| [Self::Caller(index), Self::Agent(index)])
    }

    pub(super) fn with_number(number: &str) -> Option<Self> {
        Self::all().find(|party| party.number() == number)
    }

    pub(super) fn number(self) -> String {
        match self {
            Self::Caller(index) => format!("+4930555010{index:02}"),
            Self::Agent(index) => format!("+4930555020{index:02}"),
        }
    }

    fn sample(self) -> u8 {
        match self {
            Self::Caller(index) => 0x80 + index,
            Self::Agent(index) => index,
        }
    }
}

/// What a phone has received.
#[derive(Debug, Clone, Copy)]
pub(super) struct Audio {
    /// Who spoke in the latest packet. `None` for music or a prompt.
    pub(super) speaker: Option<Party>,
    /// Whether `speaker` has changed since the call was last watched.
    pub(super) has_changed: bool,
    longest_gap: Duration,
    received_at: Instant,
}

impl Audio {
    fn new(speaker: Option<Party>, now: Instant) -> Self {
        Self { speaker, has_changed: false, longest_gap: Duration::ZERO, received_at: now }
    }

    fn receive(&mut self, speaker: Option<Party>, now: Instant) {
        self.has_changed |= speaker != self.speaker;
        self.longest_gap = self.longest_gap(now);
        self.speaker = speaker;
        self.received_at = now;
    }

    /// Returns the longest time without a packet, including a silence that still lasts.
    pub(super) fn longest_gap(&self, now: Instant) -> Duration {
        self.longest_gap.max(now - self.received_at)
    }
}

/// One call, from its INVITE to its BYE.
struct Dialog {
    party: Party,
    /// The `From` header of our requests.
    local: String,
    /// The `To` header of our requests.
    remote: String,
    /// Asterisk's RTP port, once the call is answered.
    media_port: Option<u16>,
    packets_sent: u32,
    audio: Option<Audio>,
}

/// The phones of all callers and agents.
pub(super) struct Trunk {
    sip: UdpSocket,
    rtp: UdpSocket,
    address: SocketAddr,
    rtp_port: u16,
    asterisk: SocketAddr,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The calls in progress, by their `Call-ID`.
    dialogs: BTreeMap<String, Dialog>,
    /// The number of calls that the phones have placed.
    placed: usize,
    /// The number of calls that Asterisk has placed.
    answered: usize,
}

impl Trunk {
    /// Binds free ports at `ip`, in the current thread's network namespace.
    pub(super) fn bind(ip: IpAddr, asterisk: SocketAddr) -> io::Result<Self> {
        let sip = UdpSocket::bind((ip, 0))?;
        let rtp = UdpSocket::bind((ip, 0))?;
        sip.set_nonblocking(true)?;
        rtp.set_nonblocking(true)?;
        let address = sip.local_addr()?;
        let rtp_port = rtp.local_addr()?.port();
        Ok(Self { sip, rtp, address, rtp_port, asterisk, state: Mutex::default() })
    }

    /// Returns the address at which Asterisk reaches the trunk.
    pub(super) fn address(&self) -> SocketAddr {
        self.address
    }

    /// Exchanges signaling and audio until a socket fails.
    pub(super) async fn run(&self) -> io::Result<()> {
        let sip = tokio::net::UdpSocket::from_std(self.sip.try_clone()?)?;
        let rtp = tokio::net::UdpSocket::from_std(self.rtp.try_clone()?)?;
        let mut message = vec![0; 8_192];
        let mut packet = vec![0; 2_048];
        let mut ticker = interval(PACKET_INTERVAL);
        ticker.set_missed_tick_behavior(MissedTickBehavior::Skip);
        loop {
            tokio::select! {
                biased;
                _ = ticker.tick() => self.speak(),
                received = sip.recv(&mut message) => {
                    self.on_message(&String::from_utf8_lossy(&message[..received?]));
                }
                received = rtp.recv_from(&mut packet) => {
                    let (length, source) = received?;
                    self.on_packet(source.port(), &packet[..length]);
                }
            }
        }
    }

    /// Calls the line from the party's phone.
    pub(super) fn call(&self, party: Party) {
        let mut state = self.state.lock();
        state.placed += 1;
        let id = format!("chaos-{}", state.placed);
        let dialog = Dialog {
            party,
            local: format!("<sip:{}@{}>;tag={id}", party.number(), self.address),
            remote: format!("<sip:{LINE_NUMBER}@{}>", self.asterisk),
            media_port: None,
            packets_sent: 0,
            audio: None,
        };
        self.request("INVITE", &id, &dialog);
        state.dialogs.insert(id, dialog);
    }

    /// Ends the party's call, if they have one.
    pub(super) fn hang_up(&self, party: Party) {
        let mut state = self.state.lock();
        for (id, dialog) in state.dialogs.extract_if(.., |_, dialog| dialog.party == party) {
            self.request("BYE", &id, &dialog);
        }
    }

    /// Returns what the party's phone has received, or `None` if it has no call with audio.
    pub(super) fn audio(&self, party: Party) -> Option<Audio> {
        let state = self.state.lock();
        let own = state.dialogs.values().filter(|dialog| dialog.party == party);
        own.filter_map(|dialog| dialog.audio).max_by_key(|audio| audio.received_at)
    }

    /// Returns true if the party's call has not been hung up, and carries audio.
    pub(super) fn is_up(&self, party: Party) -> bool {
        self.audio(party).is_some_and(|audio| audio.received_at.elapsed() < SILENCE_MAX)
    }

    /// Returns true if the party now hears `speaker`, or music if that is `None`.
    pub(super) fn hears(&self, party: Party, speaker: Option<Party>) -> bool {
        self.is_up(party) && self.audio(party).is_some_and(|audio| audio.speaker == speaker)
    }

    /// Forgets the earlier gaps and changes in the party's call.
    pub(super) fn watch(&self, party: Party) {
        let mut state = self.state.lock();
        for dialog in state.dialogs.values_mut().filter(|dialog| dialog.party == party) {
            dialog.audio = dialog.audio.map(|audio| Audio::new(audio.speaker, audio.received_at));
        }
    }

    /// Returns how many calls Asterisk has placed.
    pub(super) fn answered(&self) -> usize {
        self.state.lock().answered
    }

    fn speak(&self) {
        for dialog in self.state.lock().dialogs.values_mut() {
            let Some(port) = dialog.media_port else { continue };
            dialog.packets_sent += 1;
            let sample = dialog.party.sample();
            // RFC 3550: version 2, PCMU, the sequence number, the timestamp and the source.
            let mut packet = vec![0x80, 0];
            packet.extend((dialog.packets_sent as u16).to_be_bytes());
            packet.extend((dialog.packets_sent * PACKET_SAMPLES as u32).to_be_bytes());
            packet.extend([1, 0, 0, sample]);
            packet.extend([sample; PACKET_SAMPLES]);
            // A packet that cannot be sent is a gap at the other phone.
            self.rtp.send_to(&packet, (self.asterisk.ip(), port)).ok();
        }
    }

    fn on_packet(&self, port: u16, packet: &[u8]) {
        let Some(samples @ [first, ..]) = packet.get(RTP_HEADER_BYTES..) else { return };
        let is_steady = samples.iter().all(|sample| sample == first);
        let speaker = Party::all().find(|party| is_steady && party.sample() == *first);
        let now = Instant::now();
        let mut state = self.state.lock();
        for dialog in state.dialogs.values_mut().filter(|dialog| dialog.media_port == Some(port)) {
            dialog.audio.get_or_insert(Audio::new(speaker, now)).receive(speaker, now);
        }
    }

    fn on_message(&self, message: &str) {
        let id = header(message, "Call-ID");
        let mut words = message.split_whitespace();
        let mut state = self.state.lock();
        match (words.next().unwrap_or_default(), words.next().unwrap_or_default()) {
            ("SIP/2.0", status) if header(message, "CSeq").ends_with("INVITE") => {
                if let ("200", Some(dialog)) = (status, state.dialogs.get_mut(id)) {
                    dialog.remote = header(message, "To").to_owned();
                    dialog.media_port = media_port(message);
                    self.request("ACK", id, dialog);
                } else if !status.starts_with('1') {
                    state.dialogs.remove(id);
                }
            }
            ("SIP/2.0" | "ACK" | "", _) => {}
            ("INVITE", uri) => {
                if !state.dialogs.contains_key(id) {
                    state.answered += 1;
                    let dialog = answered_dialog(uri, message);
                    state.dialogs.extend(dialog.map(|dialog| (id.to_owned(), dialog)));
                }
                self.confirm(message);
            }
            ("BYE", _) => {
                state.dialogs.remove(id);
                self.confirm(message);
            }
            _ => self.confirm(message),
        }
    }

    fn request(&self, method: &str, id: &str, dialog: &Dialog) {
        let sequence = if method == "BYE" { 2 } else { 1 };
        let head = format!(
            "{method} sip:{LINE_NUMBER}@{} SIP/2.0\r\n\
             Via: SIP/2.0/UDP {};branch=z9hG4bK-{id}-{method}\r\n\
             Max-Forwards: 70\r\nFrom: {}\r\nTo: {}\r\nCall-ID: {id}\r\n\
             CSeq: {sequence} {method}\r\n",
            self.asterisk, self.address, dialog.local, dialog.remote
        );
        self.send(&head, method == "INVITE");
    }

    /// Answers a request with 200.
    fn confirm(&self, request: &str) {
        let mut head = format!("SIP/2.0 200 OK\r\nTo: {}\r\n", tagged_recipient(request));
        for name in ["Via", "From", "Call-ID", "CSeq"] {
            head.push_str(&format!("{name}: {}\r\n", header(request, name)));
        }
        self.send(&head, request.starts_with("INVITE"));
    }

    fn send(&self, head: &str, has_sdp: bool) {
        let mut message = format!("{head}Contact: <sip:{}>\r\n", self.address);
        let mut body = String::new();
        if has_sdp {
            let ip = self.address.ip();
            message.push_str("Content-Type: application/sdp\r\n");
            body = format!(
                "v=0\r\no=- 1 1 IN IP4 {ip}\r\ns=-\r\nc=IN IP4 {ip}\r\nt=0 0\r\n\
                 m=audio {} RTP/AVP 0\r\na=rtpmap:0 PCMU/8000\r\n",
                self.rtp_port
            );
        }
        message.push_str(&format!("Content-Length: {}\r\n\r\n{body}", body.len()));
        // A message that cannot be sent is a call that does not connect or does not end.
        self.sip.send_to(message.as_bytes(), self.asterisk).ok();
    }
}

/// Returns the dialog for Asterisk's INVITE to `uri`, or `None` if no party has that number.
fn answered_dialog(uri: &str, invite: &str) -> Option<Dialog> {
    let (number, _) = uri.strip_prefix("sip:")?.split_once('@')?;
    Some(Dialog {
        party: Party::with_number(number)?,
        local: tagged_recipient(invite),
        remote: header(invite, "From").to_owned(),
        media_port: media_port(invite),
        packets_sent: 0,
        audio: None,
    })
}

fn tagged_recipient(request: &str) -> String {
    let recipient = header(request, "To");
    if recipient.contains(";tag=") {
        recipient.to_owned()
    } else {
        format!("{recipient};tag=chaos")
    }
}

/// Returns the value of a header in Asterisk's spelling, or an empty string.
fn header<'m>(message: &'m str, name: &str) -> &'m str {
    let value = message.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    value.unwrap_or_default().trim()
}

fn media_port(message: &str) -> Option<u16> {
    let media = message.lines().find_map(|line| line.strip_prefix("m=audio "))?;
    media.split(' ').next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn audio_keeps_its_longest_gap_and_counts_a_lasting_silence() {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        let mut audio = Audio::new(None, start);
        for ms in [20, 320, 340] {
            audio.receive(None, at(ms));
        }
        assert_eq!(audio.longest_gap(at(360)), Duration::from_millis(300));
        assert_eq!(audio.longest_gap(at(1_340)), Duration::from_secs(1));
    }

    #[test]
    fn one_packet_of_music_changes_a_call() {
        let now = Instant::now();
        let agent = Some(Party::Agent(3));
        let mut audio = Audio::new(agent, now);
        audio.receive(agent, now);
        assert!(!audio.has_changed);
        audio.receive(None, now);
        audio.receive(agent, now);
        assert!(audio.has_changed);
    }
}
