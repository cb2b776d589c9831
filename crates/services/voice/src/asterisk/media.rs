//! Reads one call's channels from Asterisk, and corrects the difference to its layout.
//!
//! Invariant: every command may be sent twice. What this module remembers only saves requests, or
//! tells a sound that has finished from one that has not begun. A new leader knows neither, and so
//! at worst repeats a prompt.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use proto_api::v1::Refusal;
use tokio::time::Instant;

use crate::asterisk::ari::{Ari, AriError, Direction, RecordingState, Rejection};
use crate::asterisk::site::{Connection, Site};
use crate::audio::prompts;
use crate::call::{application, call_of_name};
use crate::controller::Cell;
use crate::driver::{HangUp, Mailbox};
use crate::flow::{ChannelState, Facts, STORED_AUDIO, VOICEMAIL};
use crate::layout::{Audio, Layout};
use crate::lines::dialing;
use crate::stored::leg::Role;
use crate::stored::{Call, Leg, Playback, Stage};
use crate::v1::{CallOutcome, Line};

/// How long an agent's phone rings. It is shorter than the time that the agent has to connect.
const AGENT_RING_S: u32 = 25;
/// How long any other number rings.
const RING_S: u32 = 50;
/// Uploaded music that ends sooner than this is not repeated.
const MUSIC_DURATION_MIN: Duration = Duration::from_secs(1);
/// How often the members of a bridge are checked.
const BRIDGE_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// How long the event that says why a channel has ended may arrive after the channel is gone.
const EVENT_LAG: Duration = Duration::from_millis(200);
/// The part of a call's name that names the playback of uploaded music.
const MUSIC: &str = "music";

/// Returns what the end of a leg's channel means. The causes are those of ITU-T Q.850.
pub(crate) fn outcome_of(leg: &Leg, hang_up: Option<HangUp>) -> CallOutcome {
    let was_dialed = !leg.number.is_empty();
    match hang_up {
        Some(hang_up) if was_dialed && !leg.is_up => match hang_up.cause {
            1..=3 | 22 | 28 => CallOutcome::InvalidNumber,
            17 | 21 => CallOutcome::Busy,
            0 | 16 | 18..=20 => CallOutcome::NoAnswer,
            _ => CallOutcome::Failed,
        },
        None if was_dialed && !leg.is_up => CallOutcome::Failed,
        // Asterisk is shutting down, or the audio has stopped arriving.
        Some(HangUp { is_soft: true, .. }) => CallOutcome::Lost,
        _ => CallOutcome::HungUp,
    }
}

/// Turns Asterisk's refusal into `false`. It normally means that a party has just hung up.
fn is_accepted(result: Result<(), AriError>) -> Result<bool, Refusal> {
    match result {
        Ok(()) => Ok(true),
        Err(AriError::Refused { status, .. }) => {
            tracing::debug!(status, "Asterisk has refused a command");
            Ok(false)
        }
        Err(unreachable) => Err(unreachable.into()),
    }
}

/// One call's side of Asterisk.
pub(crate) struct Media {
    cell: Arc<Cell>,
    site: Arc<Site>,
    mailbox: Arc<Mailbox>,
    /// The connection through which the call's channel was subscribed.
    subscribed: Weak<Connection>,
    /// The IDs of the channels that are not hung up yet, by the number of their leg.
    channels: BTreeMap<u32, String>,
    /// The legs that were created or answered, and whether Asterisk accepted that.
    started: BTreeMap<u32, bool>,
    /// The bridges that exist, and whether they have their members.
    bridges: BTreeMap<String, bool>,
    bridges_checked: Instant,
    /// What each leg is hearing, where that is known.
    audio: BTreeMap<u32, Audio>,
    /// The latest taps whose recordings were started.
    recorded: Option<[u32; 2]>,
    /// When the uploaded music last began.
    music_began: Option<Instant>,
    has_music_failed: bool,
    has_voicemail_begun: bool,
}

impl Media {
    pub(crate) fn new(cell: Arc<Cell>, site: Arc<Site>, mailbox: Arc<Mailbox>) -> Self {
        Self {
            cell,
            site,
            mailbox,
            subscribed: Weak::new(),
            channels: BTreeMap::new(),
            started: BTreeMap::new(),
            bridges: BTreeMap::new(),
            bridges_checked: Instant::now(),
            audio: BTreeMap::new(),
            recorded: None,
            music_began: None,
            has_music_failed: false,
            has_voicemail_begun: false,
        }
    }

    /// Learns the IDs of the channels of a call's legs, and returns all that are known.
    pub(crate) fn locate(&mut self, call: &Call) -> impl Iterator<Item = &String> {
        for leg in &call.legs {
            let id = match leg.channel_id.as_str() {
                "" if leg.is_browser() => self.site.browser_channel(&call.extension(leg.serial)),
                "" => Some(call.name(leg.serial)),
                id => Some(id.to_owned()),
            };
            self.channels.extend(id.map(|id| (leg.serial, id)));
        }
        self.channels.values()
    }

    pub(crate) fn channel_id(&self, leg: &Leg) -> Option<&str> {
        self.channels.get(&leg.serial).map(String::as_str)
    }

    /// Returns the client for one command, once the leadership is confirmed.
    async fn fenced<'a>(&self, connection: &'a Connection) -> Result<&'a Ari, Refusal> {
        self.cell.confirm_leadership().await?;
        Ok(&connection.ari)
    }

    /// Adds the state of the channels, the playback and the voicemail to `facts`.
    pub(crate) async fn observe(
        &mut self,
        connection: &Arc<Connection>,
        call: &Call,
        facts: &mut Facts,
    ) -> Result<(), Refusal> {
        self.adopt(connection, call).await?;
        let ari = &connection.ari;
        for leg in &call.legs {
            facts.channels.insert(leg.serial, self.state_of(ari, leg).await?);
        }
        if let Some((playback, leg)) = call.playback.as_ref().zip(call.leg(Role::Customer)) {
            let heard = Audio::Playback(playback.serial);
            let has_begun = self.audio.get(&leg.serial) == Some(&heard);
            if ari.is_playing(&call.name(playback.serial)).await? {
                self.audio.insert(leg.serial, heard);
            } else if has_begun {
                facts.is_playback_over = true;
                facts.has_playback_failed = self.has_failed(ari, call, playback).await?;
            }
        }
        if call.stage() == Stage::Voicemail && call.recording_wall_ms != 0 {
            let state = ari.recording_state(&call.name(VOICEMAIL)).await?;
            self.has_voicemail_begun |= !matches!(state, RecordingState::Absent);
            facts.is_voicemail_over =
                self.has_voicemail_begun && !matches!(state, RecordingState::Live);
        }
        Ok(())
    }

    /// Returns true if a playback ended with stored audio that could not be played, and reports that.
    async fn has_failed(
        &self,
        ari: &Ari,
        call: &Call,
        playback: &Playback,
    ) -> Result<bool, Refusal> {
        let Some(last) = playback.media.last().filter(|uri| uri.starts_with(STORED_AUDIO)) else {
            return Ok(false);
        };
        // The event can arrive after the playback is gone. A hang-up also fails a playback.
        tokio::time::sleep(EVENT_LAG).await;
        let customer = call.leg(Role::Customer).and_then(|leg| self.channel_id(leg));
        if ari.channel(customer.unwrap_or_default()).await?.is_none() {
            return Ok(false);
        }
        let has_failed = self.mailbox.has_failed(&call.name(playback.serial));
        let uri = self.resolve(last).unwrap_or_else(|| last.clone());
        let url = has_failed.then(|| uri.trim_start_matches("sound:"));
        self.cell.service.health.report_prompt(&self.site.name, url);
        Ok(has_failed)
    }

    /// Takes over the call through a new connection.
    async fn adopt(&mut self, connection: &Arc<Connection>, call: &Call) -> Result<(), Refusal> {
        if Weak::ptr_eq(&self.subscribed, &Arc::downgrade(connection)) {
            return Ok(());
        }
        let bridges = connection.bridges.iter().filter(|id| call_of_name(id) == Some(&call.id));
        self.bridges.extend(bridges.map(|id| (id.clone(), false)));
        for leg in call.legs.iter().filter(|leg| !leg.channel_id.is_empty()) {
            let application = application(self.cell.number);
            is_accepted(connection.ari.subscribe(&application, &leg.channel_id).await)?;
        }
        self.subscribed = Arc::downgrade(connection);
        Ok(())
    }

    async fn state_of(&self, ari: &Ari, leg: &Leg) -> Result<ChannelState, Refusal> {
        let started = self.started.get(&leg.serial).copied();
        if started == Some(false) && leg.channel_id.is_empty() {
            return Ok(ChannelState::Gone(CallOutcome::Failed));
        }
        let Some(id) = self.channel_id(leg) else {
            let gone = ChannelState::Gone(CallOutcome::HungUp);
            return Ok(if leg.exists { gone } else { ChannelState::Absent });
        };
        Ok(match ari.channel(id).await? {
            Some(channel) if !channel.is_up || !channel.is_in_stasis => ChannelState::Ringing,
            // The dialplan answers a browser before ICE and DTLS have finished, which they may never do.
            Some(_)
                if leg.is_browser()
                    && !leg.is_up
                    && !matches!(ari.has_audio(id).await, Ok(true)) =>
            {
                ChannelState::Ringing
            }
            Some(_) => ChannelState::Up,
            None if leg.exists || started.is_some() || leg.is_browser() => {
                if self.mailbox.hang_up_of(id).is_none() {
                    tokio::time::sleep(EVENT_LAG).await;
                }
                ChannelState::Gone(outcome_of(leg, self.mailbox.hang_up_of(id)))
            }
            None => ChannelState::Absent,
        })
    }

    /// Makes Asterisk match a call. What must stop, stops first.
    pub(crate) async fn apply(
        &mut self,
        connection: &Connection,
        call: &Call,
        line: &Line,
    ) -> Result<(), Refusal> {
        let layout = Layout::of(call);
        let name = |[first, second]: [u32; 2]| call.name(format_args!("{first}x{second}"));
        let wanted = BTreeSet::from_iter(layout.bridges.iter().copied().map(name));
        self.hang_up_dropped(connection, call).await?;
        // A command of a leader that was frozen can arrive late.
        if self.bridges_checked.elapsed() >= BRIDGE_CHECK_INTERVAL {
            self.bridges_checked = Instant::now();
            self.bridges.values_mut().for_each(|is_joined| *is_joined = false);
        }
        for id in Vec::from_iter(self.bridges.keys().filter(|id| !wanted.contains(*id)).cloned()) {
            self.bridges.insert(id.clone(), false);
            is_accepted(self.fenced(connection).await?.delete_bridge(&id).await)?;
            self.bridges.remove(&id);
        }
        for (serial, audio) in &layout.audio {
            self.set_audio(connection, call, line, *serial, *audio).await?;
        }
        for pair in &layout.bridges {
            let id = name(*pair);
            if self.bridges.get(&id) != Some(&true)
                && let [Some(first), Some(second)] = pair.map(|serial| self.channels.get(&serial))
            {
                self.bridges.insert(id.clone(), false);
                let joined = self.fenced(connection).await?.join(&id, [first, second]).await;
                self.bridges.insert(id, is_accepted(joined)?);
            }
        }
        for leg in &call.legs {
            let is_ringing_in = !leg.channel_id.is_empty() && !leg.is_up;
            let is_new = leg.is_tap() || (!leg.exists && !leg.is_browser());
            if (is_ringing_in || is_new) && !self.started.contains_key(&leg.serial) {
                if !leg.number.is_empty() {
                    // A number is dialed at most once, even if the command times out.
                    self.cell.confirm_leadership().await?;
                    self.started.insert(leg.serial, true);
                }
                let is_started = self.start(connection, call, line, leg).await?;
                self.started.insert(leg.serial, is_started);
                self.mailbox.wake();
            }
        }
        if let Some(taps) = layout.recorded.filter(|taps| self.recorded != Some(*taps)) {
            self.record(connection, call, taps).await?;
        }
        self.begin_voicemail(connection, call).await
    }

    async fn hang_up_dropped(
        &mut self,
        connection: &Connection,
        call: &Call,
    ) -> Result<(), Refusal> {
        let mut dropped = self.channels.clone();
        dropped.retain(|serial, _| call.legs.iter().all(|leg| leg.serial != *serial));
        for (serial, id) in dropped {
            is_accepted(self.fenced(connection).await?.hang_up(&id, Rejection::Normal).await)?;
            self.channels.remove(&serial);
            self.started.remove(&serial);
            self.audio.remove(&serial);
        }
        Ok(())
    }

    /// Answers, dials or taps. Returns false if that is refused.
    async fn start(
        &self,
        connection: &Connection,
        call: &Call,
        line: &Line,
        leg: &Leg,
    ) -> Result<bool, Refusal> {
        if !leg.channel_id.is_empty() {
            return is_accepted(self.fenced(connection).await?.answer(&leg.channel_id).await);
        }
        let (id, application) = (call.name(leg.serial), application(self.cell.number));
        if !leg.is_tap() {
            if !self.may_dial(call, leg).await? {
                return Ok(false);
            }
            let ring_s = if leg.party.is_empty() { RING_S } else { AGENT_RING_S };
            let ari = self.fenced(connection).await?;
            return is_accepted(
                ari.dial(&id, &application, &leg.number, &line.caller_id, ring_s).await,
            );
        }
        let Some(source) = self.channels.get(&leg.source) else {
            return Ok(false);
        };
        let whispers = |other: &Leg| other.serial == leg.partner && other.role() == Role::Whisperer;
        let (spy, whisper) = match leg.role() {
            Role::CustomerTap => (Direction::In, Direction::None),
            Role::AgentTap => (Direction::Out, Direction::None),
            _ if call.legs.iter().any(whispers) => (Direction::Both, Direction::Out),
            _ => (Direction::Both, Direction::None),
        };
        let ari = self.fenced(connection).await?;
        is_accepted(ari.snoop(&id, &application, source, spy, whisper).await)
    }

    /// Starts the recordings of a pair of taps. A tap that is refused counts as failed.
    async fn record(
        &mut self,
        connection: &Connection,
        call: &Call,
        taps: [u32; 2],
    ) -> Result<(), Refusal> {
        for serial in taps {
            let id = call.name(serial);
            if !is_accepted(self.fenced(connection).await?.record(&id, &id, false).await)? {
                tracing::warn!(site = self.site.name, "Asterisk cannot record a call");
                self.started.insert(serial, false);
                self.mailbox.wake();
            }
        }
        self.recorded = Some(taps);
        Ok(())
    }

    /// Checks a number against the current rules, which may be stricter than when it was stored.
    async fn may_dial(&self, call: &Call, leg: &Leg) -> Result<bool, Refusal> {
        let context = &self.cell.service.context;
        let mut checked =
            dialing::check_number(&self.cell.service, "number", &leg.number).await.map(drop);
        // The numbers that users ask for were counted then.
        let reason = match leg.party.as_str() {
            "" => (call.stage() == Stage::Forwarded).then_some(dialing::Reason::Forward),
            agent => Some(dialing::Reason::AgentPhone(agent)),
        };
        if let Some(reason) = reason.filter(|_| checked.is_ok()) {
            checked = dialing::spend(context, &call.id, reason).await;
        }
        if let Err(refused) = &checked {
            tracing::warn!(call = call.id, reason = ?refused.reason(), "a number may not be called");
        }
        Ok(checked.is_ok())
    }

    async fn begin_voicemail(
        &mut self,
        connection: &Connection,
        call: &Call,
    ) -> Result<(), Refusal> {
        let is_due = call.stage() == Stage::Voicemail && call.recording_wall_ms != 0;
        let customer = call.leg(Role::Customer).and_then(|leg| self.channel_id(leg));
        if let Some(channel_id) = customer.filter(|_| is_due && !self.has_voicemail_begun) {
            let ari = self.fenced(connection).await?;
            is_accepted(ari.record(&call.name(VOICEMAIL), channel_id, true).await)?;
            self.has_voicemail_begun = true;
        }
        Ok(())
    }

    /// Changes what a leg hears.
    async fn set_audio(
        &mut self,
        connection: &Connection,
        call: &Call,
        line: &Line,
        serial: u32,
        audio: Audio,
    ) -> Result<(), Refusal> {
        let Some(channel_id) = self.channels.get(&serial).cloned() else {
            return Ok(());
        };
        let before = self.audio.get(&serial).copied();
        if before != Some(audio) {
            let ari = self.fenced(connection).await?;
            // A command that times out may still take effect, so the sound is unknown from here on.
            // Only a playback must be remembered until it has stopped.
            if !matches!(before, Some(Audio::Playback(_))) {
                self.audio.remove(&serial);
            }
            let may_be = |other| before.is_none_or(|before| before == other) && audio != other;
            if let Some(Audio::Playback(playback)) = before {
                is_accepted(ari.stop_playback(&call.name(playback)).await)?;
            }
            if may_be(Audio::Music) && call.connected(Role::Customer) == Some(serial) {
                is_accepted(ari.stop_playback(&call.name(MUSIC)).await)?;
                is_accepted(ari.set_music(&channel_id, false).await)?;
                self.music_began = None;
            }
            if may_be(Audio::Ringing) {
                is_accepted(ari.set_ringing(&channel_id, false).await)?;
            }
            self.audio.remove(&serial);
        }
        let is_playing = match audio {
            Audio::Music => self.play_music(connection, call, line, &channel_id, before).await?,
            _ if before == Some(audio) => true,
            Audio::Silence => true,
            Audio::Ringing => {
                is_accepted(self.fenced(connection).await?.set_ringing(&channel_id, true).await)?
            }
            Audio::Playback(playback) => {
                let media = call.playback.iter().flat_map(|playback| &playback.media);
                let media = Vec::from_iter(media.filter_map(|uri| self.resolve(uri)));
                let id = call.name(playback);
                let ari = self.fenced(connection).await?;
                is_accepted(ari.play(&id, &channel_id, &media, &call.language).await)?
            }
        };
        // A prompt that cannot be played counts as finished, so that the caller is not stuck.
        self.audio.insert(serial, audio);
        if let (false, Audio::Playback(playback)) = (is_playing, audio) {
            self.mailbox.playback_failed(call.name(playback));
        }
        Ok(())
    }

    /// Starts Asterisk's music, or keeps the line's own repeating.
    async fn play_music(
        &mut self,
        connection: &Connection,
        call: &Call,
        line: &Line,
        channel_id: &str,
        before: Option<Audio>,
    ) -> Result<bool, Refusal> {
        let music = line.waiting.as_ref().and_then(|waiting| waiting.music.as_ref());
        let music = music.filter(|music| !music.audio_id.is_empty() && !self.has_music_failed);
        let context = &self.cell.service.context;
        let uri = music.and_then(|music| prompts::media_uri(context, &call.site, &music.audio_id));
        if let Some(uri) = uri {
            let id = call.name(MUSIC);
            if connection.ari.is_playing(&id).await? {
                return Ok(true);
            }
            let is_too_short =
                self.music_began.is_some_and(|began| began.elapsed() < MUSIC_DURATION_MIN);
            if !is_too_short && !self.mailbox.has_failed(&id) {
                self.music_began = Some(Instant::now());
                let ari = self.fenced(connection).await?;
                return is_accepted(ari.play(&id, channel_id, &[uri], &call.language).await);
            }
            self.has_music_failed = true;
        } else if before == Some(Audio::Music) {
            return Ok(true);
        }
        is_accepted(self.fenced(connection).await?.set_music(channel_id, true).await)
    }

    /// Returns the media URI that Asterisk can play.
    fn resolve(&self, uri: &str) -> Option<String> {
        match uri.strip_prefix(STORED_AUDIO) {
            Some(id) => prompts::media_uri(&self.cell.service.context, &self.site.name, id),
            None => Some(uri.to_owned()),
        }
    }
}
