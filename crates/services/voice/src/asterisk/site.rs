//! A cell's connection to one Asterisk: it passes events to the drivers, admits new calls, and
//! removes the channels and bridges that no call has any more.
//!
//! Events only make things prompt. Apart from keys, everything is also found by listing.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use proto_api::v1::Refusal;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::asterisk::ari::{self, Ari, Channel, Event, Events, Rejection};
use crate::asterisk::servers::Server;
use crate::call::{call_of_name, cell_of};
use crate::controller::Cell;
use crate::stored::Call;
use crate::{admission, call};

/// The pause before the next attempt to connect.
const RECONNECT_DELAY: Duration = Duration::from_millis(250);
/// How often the channels are listed. This also detects a connection that has died silently.
const SWEEP_INTERVAL: Duration = Duration::from_secs(2);
/// How long a browser's channel is remembered after it was last seen.
const BROWSER_MEMORY: Duration = Duration::from_secs(10);
/// How long a call rings while its cell has no leader, or that leader cannot reach the Asterisk.
const ANSWER_WAIT: Duration = Duration::from_secs(20);
/// Maximum number of calls that are admitted at the same time. The next sweep finds the others.
const ADMISSIONS_MAX: usize = 64;

/// Whether an Asterisk answers.
#[derive(Clone)]
pub(crate) enum Link {
    Down { since: Instant },
    Up(Arc<Connection>),
}

/// One connection to an Asterisk.
pub(crate) struct Connection {
    pub(crate) ari: Ari,
    /// When the Asterisk started.
    pub(crate) started: String,
    /// The IDs of the bridges that existed when the connection was made.
    pub(crate) bridges: Vec<String>,
}

/// What a cell's leader knows about one Asterisk.
pub(crate) struct Site {
    pub(crate) name: String,
    pub(crate) link: watch::Sender<Link>,
    /// The IDs that Asterisk gave the channels of browsers, and when they were seen, by extension.
    browsers: Mutex<BTreeMap<String, (String, Instant)>>,
}

impl Site {
    pub(crate) fn new(name: &str) -> Self {
        let link = watch::Sender::new(Link::Down { since: Instant::now() });
        Self { name: name.to_owned(), link, browsers: Mutex::default() }
    }

    /// Returns the subject under which a driver follows one of this Asterisk's channels.
    pub(crate) fn subject(&self, channel_id: &str) -> String {
        format!("{}/{channel_id}", self.name)
    }

    /// Returns the channel of the browser that has dialed an extension.
    pub(crate) fn browser_channel(&self, extension: &str) -> Option<String> {
        self.browsers.lock().get(extension).map(|(channel_id, _)| channel_id.clone())
    }

    /// Records that there is no connection.
    pub(crate) fn disconnect(&self) {
        self.link.send_if_modified(|link| {
            let was_up = matches!(link, Link::Up(_));
            if was_up {
                *link = Link::Down { since: Instant::now() };
            }
            was_up
        });
    }

    /// Keeps the connection until the task is dropped.
    pub(crate) async fn run(
        self: Arc<Self>,
        cell: Arc<Cell>,
        server: Server,
        applications: Vec<String>,
    ) {
        let is_entry = applications.iter().any(|name| name == ari::ENTRY_APPLICATION);
        loop {
            // Connecting displaces the current controller.
            cell.require_leader_check();
            if cell.confirm_leadership().await.is_ok() {
                let ended = match connect(&cell, &server, &applications).await {
                    Ok((connection, events)) => {
                        Session { site: &self, cell: &cell, connection, is_entry }.run(events).await
                    }
                    Err(refused) => refused,
                };
                self.disconnect();
                cell.service.health.report(cell.number, &self.name, Some(ended.message));
            }
            sleep(RECONNECT_DELAY).await;
        }
    }
}

async fn connect(
    cell: &Cell,
    server: &Server,
    applications: &[String],
) -> Result<(Arc<Connection>, Events), Refusal> {
    let ari = Ari::new(&cell.service, server).await?;
    let started = ari.started().await?;
    cell.confirm_leadership().await?;
    let events = ari.events(applications).await?;
    let bridges = ari.bridges().await?.into_iter().map(|bridge| bridge.id).collect();
    Ok((Arc::new(Connection { ari, started, bridges }), events))
}

/// The life of one connection.
struct Session<'a> {
    site: &'a Site,
    cell: &'a Cell,
    connection: Arc<Connection>,
    /// Whether this cell admits the Asterisk's new calls.
    is_entry: bool,
}

impl Session<'_> {
    /// Returns why the connection has ended.
    async fn run(&self, events: Events) -> Refusal {
        let Err(ended) = tokio::select! {
            biased;
            ended = self.listen(events) => ended,
            ended = self.sweep() => ended,
        };
        ended
    }

    async fn listen(&self, mut events: Events) -> Result<Infallible, Refusal> {
        let mut admissions = FuturesUnordered::new();
        loop {
            let event = tokio::select! {
                biased;
                Some(()) = admissions.next() => continue,
                event = events.next() => event?,
            };
            if let Some(channel) = self.deliver(event)?
                && admissions.len() < ADMISSIONS_MAX
            {
                admissions.push(self.admit(channel));
            }
        }
    }

    /// Passes an event to its driver. Returns the channel if it is a new call.
    fn deliver(&self, event: Event) -> Result<Option<Channel>, Refusal> {
        let follower = |channel_id: &str| self.cell.follower(&self.site.subject(channel_id));
        match event {
            Event::Entered { channel, .. } if self.is_new_call(&channel) => {
                return Ok(Some(channel));
            }
            Event::Entered { channel, .. } => {
                self.remember_browser(&channel);
                let name = if is_browser(&channel) { &channel.extension } else { &channel.id };
                if let Some(driver) = call_of_name(name).and_then(|id| self.cell.follower(id)) {
                    driver.wake();
                }
            }
            // The entry application receives a copy of each key.
            Event::Digit { application, .. } if application == ari::ENTRY_APPLICATION => {}
            Event::Digit { channel_id, digit, .. } => {
                follower(&channel_id).inspect(|driver| driver.press(&channel_id, digit));
            }
            Event::HungUp { channel_id, cause, is_soft } => {
                follower(&channel_id).inspect(|driver| driver.hung_up(&channel_id, cause, is_soft));
            }
            Event::Changed { channel_id } => {
                follower(&channel_id).inspect(|driver| driver.wake());
            }
            Event::PlaybackFailed { channel_id, playback_id } => {
                follower(&channel_id).inspect(|driver| driver.playback_failed(playback_id));
            }
            Event::Replaced => {
                let message = "another controller has taken over its application";
                return Err(kit::not_allowed(message));
            }
        }
        Ok(None)
    }

    fn is_new_call(&self, channel: &Channel) -> bool {
        self.is_inbound(channel) && channel.call_id.is_empty()
    }

    /// Returns true for a call from the trunk, if this cell admits them.
    fn is_inbound(&self, channel: &Channel) -> bool {
        self.is_entry
            && channel.context == ari::TRUNK_CONTEXT
            && channel.is_in_stasis
            // A channel that a controller has dialed is in the same context.
            && call_of_name(&channel.id).is_none()
    }

    fn remember_browser(&self, channel: &Channel) {
        if is_browser(channel) && channel.is_in_stasis && self.own_call(channel).is_some() {
            let seen = (channel.id.clone(), Instant::now());
            self.site.browsers.lock().insert(channel.extension.clone(), seen);
        }
    }

    /// Admits a call. After a failure, the next sweep tries again.
    async fn admit(&self, channel: Channel) {
        let admitted = admission::admit(self.cell, &self.site.name, &self.connection, &channel);
        if let Err(refused) = admitted.await {
            let site = &self.site.name;
            tracing::warn!(site, reason = ?refused.reason(), "cannot admit a call yet");
        }
    }

    /// Returns the call of this cell that a channel belongs to.
    fn own_call<'c>(&self, channel: &'c Channel) -> Option<&'c str> {
        let call_id = match channel.call_id.as_str() {
            _ if is_browser(channel) => call_of_name(&channel.extension),
            "" => call_of_name(&channel.id),
            call_id => call_of_name(&channel.id).or(Some(call_id)),
        };
        call_id.filter(|id| cell_of(id).is_ok_and(|cell| cell == self.cell.number))
    }

    /// Lists the channels again and again, until Asterisk does not answer.
    async fn sweep(&self) -> Result<Infallible, Refusal> {
        let mut suspects = BTreeSet::new();
        let mut unanswered = BTreeMap::new();
        let mut is_first = true;
        loop {
            let channels = self.connection.ari.channels().await?;
            channels.iter().for_each(|channel| self.remember_browser(channel));
            self.site.browsers.lock().retain(|_, (_, seen)| seen.elapsed() < BROWSER_MEMORY);
            // The drivers start only now, because they need the channels of the browsers.
            if std::mem::take(&mut is_first) {
                self.site.link.send_replace(Link::Up(self.connection.clone()));
                self.cell.service.health.report(self.cell.number, &self.site.name, None);
            }
            let new_calls = channels.iter().filter(|channel| self.is_new_call(channel));
            let admissions = new_calls.take(ADMISSIONS_MAX).map(|call| self.admit(call.clone()));
            futures::future::join_all(admissions).await;
            unanswered = self.refuse_unanswered(&channels, &unanswered).await;
            // A failure here says nothing about the connection, and the next sweep tries again.
            suspects = self.remove_orphans(&channels, &suspects).await.unwrap_or_default();
            sleep(SWEEP_INTERVAL).await;
        }
    }

    /// Refuses the calls that their cell has not answered in time, so that the carrier can try
    /// another site. Takes and returns when each unanswered channel was first seen.
    async fn refuse_unanswered(
        &self,
        channels: &[Channel],
        earlier: &BTreeMap<String, Instant>,
    ) -> BTreeMap<String, Instant> {
        let mut unanswered = BTreeMap::new();
        for channel in channels.iter().filter(|channel| self.is_inbound(channel) && !channel.is_up)
        {
            let seen = earlier.get(&channel.id).copied().unwrap_or_else(Instant::now);
            if seen.elapsed() >= ANSWER_WAIT && self.cell.confirm_leadership().await.is_ok() {
                tracing::warn!(site = self.site.name, "refused a call that no leader has answered");
                if self.connection.ari.hang_up(&channel.id, Rejection::Congestion).await.is_err() {
                    tracing::warn!(site = self.site.name, "failed to hang up a refused call");
                }
            }
            unanswered.insert(channel.id.clone(), seen);
        }
        unanswered
    }

    /// Removes what belongs to no call. A browser's channel exists a moment before its leg, so only
    /// the `suspects` of the previous sweep are removed. Returns the new suspects.
    async fn remove_orphans(
        &self,
        channels: &[Channel],
        suspects: &BTreeSet<String>,
    ) -> Result<BTreeSet<String>, Refusal> {
        let ari = &self.connection.ari;
        let mut found = BTreeSet::new();
        for channel in channels {
            let Some(call_id) = self.own_call(channel) else { continue };
            if self.cell.follower(&self.site.subject(&channel.id)).is_some() {
                continue;
            }
            found.insert(channel.id.clone());
            if suspects.contains(&channel.id) && !self.has_leg(call_id, channel).await? {
                self.cell.confirm_leadership().await?;
                ari.hang_up(&channel.id, Rejection::Normal).await?;
            }
        }
        for bridge in ari.bridges().await? {
            let call_id = call_of_name(&bridge.id);
            let is_own = |id: &&str| cell_of(id).is_ok_and(|cell| cell == self.cell.number);
            if let Some(call_id) = call_id.filter(is_own)
                && self.cell.follower(call_id).is_none()
                && self.read(call_id).await?.is_none_or(|call| call.is_over())
            {
                self.cell.confirm_leadership().await?;
                ari.delete_bridge(&bridge.id).await?;
            }
        }
        Ok(found)
    }

    async fn read(&self, call_id: &str) -> Result<Option<Call>, Refusal> {
        let store = &self.cell.service.context.store;
        Ok(store.get::<Call>(call::cell_of(call_id)?, call_id).await?.map(|read| read.value))
    }

    async fn has_leg(&self, call_id: &str, channel: &Channel) -> Result<bool, Refusal> {
        let Some(call) = self.read(call_id).await? else {
            return Ok(false);
        };
        Ok(call.legs.iter().any(|leg| {
            leg.channel_id == channel.id
                || call.name(leg.serial) == channel.id
                || (is_browser(channel) && call.extension(leg.serial) == channel.extension)
        }))
    }
}

fn is_browser(channel: &Channel) -> bool {
    channel.context == ari::BROWSER_CONTEXT && call_of_name(&channel.id).is_none()
}
