//! A client for the Asterisk REST Interface (ARI).
//!
//! Invariants:
//! - Commands can be repeated. Creating what exists and deleting what is gone both succeed.
//! - No error contains the password or a URL, whose query may have a phone number.

mod events;

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use platform::outbound::http::{read_body, root_cause};
use ports::requests::errors::{internal, refusal};
use proto_api::v1::{ErrorReason, Refusal};
use reqwest::{Method, RequestBuilder, Response, Url};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::Service;
use crate::asterisk::servers::Server;

pub(crate) use events::{Event, Events};

/// The application that new calls from the trunk enter.
pub(crate) const ENTRY_APPLICATION: &str = "antiphon";
/// The dialplan context of the trunk's channels, in both directions.
pub(crate) const TRUNK_CONTEXT: &str = "antiphon-trunk";
/// The dialplan context of browsers' channels.
pub(crate) const BROWSER_CONTEXT: &str = "antiphon-browser";
/// The extension of the echo test.
pub(crate) const ECHO_EXTENSION: &str = "echo";

const USER: &str = "antiphon";
const CALL_VARIABLE: &str = "ANTIPHON_CALL";
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
const DOWNLOAD_TIMEOUT: Duration = Duration::from_secs(60);
/// A channel takes about 700 bytes, so this is room for more than 10,000.
const RESPONSE_BYTES_MAX: usize = 8 << 20;
const ERROR_BYTES_MAX: usize = 1_024;
/// Ends a recording that no controller ends. At 16,000 bytes a second, it stays within
/// [`RECORDING_BYTES_MAX`].
const RECORDING_S_MAX: &str = "1500";
const RECORDING_BYTES_MAX: usize = files::FILE_BYTES_MAX;
const NOT_FOUND: u16 = 404;
const CONFLICT: u16 = 409;

type Query<'a> = &'a [(&'a str, &'a str)];

/// Why a request to Asterisk failed.
#[derive(Debug)]
pub(crate) enum AriError {
    /// There was no usable response. The request may have been applied.
    Unreachable(String),
    /// Asterisk responded with an error.
    Refused { status: u16, message: String },
}

impl fmt::Display for AriError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unreachable(cause) => write!(f, "Asterisk cannot be reached: {cause}"),
            Self::Refused { status: 401, .. } => f.write_str(
                "Asterisk refuses the password; run `antiphon voice config` and restart Asterisk",
            ),
            Self::Refused { status, message } => {
                write!(f, "Asterisk responded with status {status}: {message}")
            }
        }
    }
}

impl From<reqwest::Error> for AriError {
    fn from(error: reqwest::Error) -> Self {
        Self::Unreachable(root_cause(&error.without_url()))
    }
}

impl From<AriError> for Refusal {
    fn from(error: AriError) -> Self {
        refusal(ErrorReason::NodeUnreachable, error.to_string())
    }
}

/// One leg of a call, or a snoop channel.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(from = "WireChannel")]
pub(crate) struct Channel {
    pub(crate) id: String,
    /// True once the channel is answered.
    pub(crate) is_up: bool,
    pub(crate) context: String,
    /// What was dialed to reach Asterisk. It is `s` for a channel that Asterisk created.
    pub(crate) extension: String,
    pub(crate) caller_number: String,
    pub(crate) caller_name: String,
    /// What [`Ari::set_call_id`] stored, or empty.
    pub(crate) call_id: String,
    /// False while the channel rings or waits in the dialplan. It can then only be hung up.
    pub(crate) is_in_stasis: bool,
}

#[derive(Deserialize)]
struct WireChannel {
    id: String,
    state: String,
    caller: WireCaller,
    dialplan: WireDialplan,
    #[serde(default)]
    channelvars: BTreeMap<String, String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct WireCaller {
    name: String,
    number: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct WireDialplan {
    context: String,
    exten: String,
    app_name: String,
}

impl From<WireChannel> for Channel {
    fn from(mut wire: WireChannel) -> Self {
        Self {
            id: wire.id,
            is_up: wire.state == "Up",
            context: wire.dialplan.context,
            extension: wire.dialplan.exten,
            caller_number: wire.caller.number,
            caller_name: wire.caller.name,
            call_id: wire.channelvars.remove(CALL_VARIABLE).unwrap_or_default(),
            is_in_stasis: wire.dialplan.app_name == "Stasis",
        }
    }
}

/// Channels that hear each other.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
pub(crate) struct Bridge {
    pub(crate) id: String,
    #[serde(rename = "channels")]
    pub(crate) channel_ids: Vec<String>,
}

/// The response to a call that is hung up before it is answered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Rejection {
    /// SIP status 603.
    Normal,
    /// SIP status 404.
    Unallocated,
    /// SIP status 403.
    Rejected,
    /// SIP status 503, after which a carrier may try another site.
    Congestion,
}

/// Which audio of a channel a snoop channel hears or adds to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Direction {
    None,
    /// What the channel's party says.
    In,
    /// What the channel's party hears.
    Out,
    Both,
}

impl Direction {
    fn as_str(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::In => "in",
            Self::Out => "out",
            Self::Both => "both",
        }
    }
}

/// What Asterisk has under a recording's name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RecordingState {
    Absent,
    Live,
    Stored,
}

/// A client for one Asterisk.
#[derive(Clone)]
pub(crate) struct Ari {
    client: reqwest::Client,
    url: Url,
    password: String,
}

impl Ari {
    /// Creates a client without connecting.
    pub(crate) async fn new(service: &Service, server: &Server) -> Result<Self, Refusal> {
        let context = &service.context;
        let ca_file = context.config.borrow().webhooks.ca_file.clone();
        let client = service.clients.get(&context.env, &ca_file, server.allow_private_host).await;
        let client = client.map_err(|error| internal(error.to_string()))?.clone();
        let url = Url::parse(&server.ari_url).map_err(|error| internal(error.to_string()))?;
        Ok(Self { client, url, password: server.password.clone() })
    }

    /// Becomes the controller of `applications`, which displaces any other.
    pub(crate) async fn events(&self, applications: &[String]) -> Result<Events, AriError> {
        let request = self.request(Method::GET, &["events"], &[("app", &applications.join(","))]);
        let connected = tokio::time::timeout(REQUEST_TIMEOUT, Events::connect(request)).await;
        connected.map_err(|_| AriError::Unreachable("the connection timed out".to_owned()))?
    }

    /// Returns the time at which Asterisk started. It changes when all calls have been lost.
    pub(crate) async fn started(&self) -> Result<String, AriError> {
        #[derive(Deserialize)]
        struct Info {
            status: Status,
        }
        #[derive(Deserialize)]
        struct Status {
            startup_time: String,
        }
        let info: Info = self.get(&["asterisk", "info"], &[("only", "status")]).await?;
        Ok(info.status.startup_time)
    }

    /// Lists the channels of all applications, and those in the dialplan.
    pub(crate) async fn channels(&self) -> Result<Vec<Channel>, AriError> {
        self.get(&["channels"], &[]).await
    }

    pub(crate) async fn channel(&self, id: &str) -> Result<Option<Channel>, AriError> {
        self.find(&["channels", id]).await
    }

    /// Returns true once a channel has received audio.
    pub(crate) async fn has_audio(&self, id: &str) -> Result<bool, AriError> {
        let statistics: Option<serde_json::Value> =
            self.find(&["channels", id, "rtp_statistics"]).await?;
        Ok(statistics.is_some_and(|statistics| statistics["rxcount"].as_u64() > Some(0)))
    }

    pub(crate) async fn bridges(&self) -> Result<Vec<Bridge>, AriError> {
        self.get(&["bridges"], &[]).await
    }

    /// Sends a channel's events to `application` too. The subscription outlives a connection.
    pub(crate) async fn subscribe(
        &self,
        application: &str,
        channel_id: &str,
    ) -> Result<(), AriError> {
        let path = ["applications", application, "subscription"];
        self.post(&path, &[("eventSource", &format!("channel:{channel_id}"))]).await
    }

    pub(crate) async fn set_call_id(
        &self,
        channel_id: &str,
        call_id: &str,
    ) -> Result<(), AriError> {
        let query = [("variable", CALL_VARIABLE), ("value", call_id)];
        self.post(&["channels", channel_id, "variable"], &query).await
    }

    pub(crate) async fn answer(&self, channel_id: &str) -> Result<(), AriError> {
        self.post(&["channels", channel_id, "answer"], &[]).await
    }

    pub(crate) async fn hang_up(
        &self,
        channel_id: &str,
        rejection: Rejection,
    ) -> Result<(), AriError> {
        let reason = match rejection {
            Rejection::Normal => "normal",
            Rejection::Unallocated => "unallocated",
            Rejection::Rejected => "rejected",
            Rejection::Congestion => "congestion",
        };
        self.delete(&["channels", channel_id], &[("reason", reason)]).await
    }

    /// Calls a checked E.164 number through the trunk. Once the channel has ended, the same ID dials
    /// again.
    pub(crate) async fn dial(
        &self,
        channel_id: &str,
        application: &str,
        number: &str,
        caller_id: &str,
        timeout_s: u32,
    ) -> Result<(), AriError> {
        let endpoint = format!("PJSIP/{number}@trunk");
        let timeout_s = timeout_s.to_string();
        let query = [
            ("endpoint", endpoint.as_str()),
            ("app", application),
            ("callerId", caller_id),
            ("timeout", timeout_s.as_str()),
        ];
        self.create(&["channels", channel_id], &query).await
    }

    /// Creates a channel that hears the `spy` audio of another, and speaks into its `whisper` audio.
    pub(crate) async fn snoop(
        &self,
        channel_id: &str,
        application: &str,
        source_channel_id: &str,
        spy: Direction,
        whisper: Direction,
    ) -> Result<(), AriError> {
        let query = [("app", application), ("spy", spy.as_str()), ("whisper", whisper.as_str())];
        let path = ["channels", source_channel_id, "snoop", channel_id];
        let created = self.post(&path, &query).await;
        // Asterisk reports an ID that is taken as an internal error.
        let may_exist = matches!(created, Err(AriError::Refused { status: 500, .. }));
        if may_exist && self.channel(channel_id).await?.is_some() {
            return Ok(());
        }
        created
    }

    /// Puts two channels into a bridge, which is created if necessary.
    pub(crate) async fn join(
        &self,
        bridge_id: &str,
        channel_ids: [&str; 2],
    ) -> Result<(), AriError> {
        let path = ["bridges", bridge_id];
        let bridge = self.find::<Bridge>(&path).await?;
        if bridge.is_none() {
            self.create(&path, &[("type", "mixing,dtmf_events,proxy_media")]).await?;
        }
        // A member that is added again leaves and re-enters, which interrupts its audio.
        let members = bridge.unwrap_or_default().channel_ids;
        let mut missing = channel_ids.to_vec();
        missing.retain(|id| !members.iter().any(|member| member == id));
        if missing.is_empty() {
            return Ok(());
        }
        self.post(&["bridges", bridge_id, "addChannel"], &[("channel", &missing.join(","))]).await
    }

    /// Deletes a bridge. Its channels stay up.
    pub(crate) async fn delete_bridge(&self, id: &str) -> Result<(), AriError> {
        self.delete(&["bridges", id], &[]).await
    }

    /// Starts or stops hold music. A playback also stops it, and so does stopping the ringing.
    pub(crate) async fn set_music(&self, channel_id: &str, on: bool) -> Result<(), AriError> {
        self.switch(&["channels", channel_id, "moh"], on).await
    }

    /// Starts or stops the ringing tone, before or after the answer.
    pub(crate) async fn set_ringing(&self, channel_id: &str, on: bool) -> Result<(), AriError> {
        self.switch(&["channels", channel_id, "ring"], on).await
    }

    /// Plays media URIs in order. Asterisk skips any that it cannot load.
    pub(crate) async fn play(
        &self,
        playback_id: &str,
        channel_id: &str,
        media: &[String],
        language: &str,
    ) -> Result<(), AriError> {
        // Asterisk would accept the same ID again, and play the media twice.
        if self.is_playing(playback_id).await? {
            return Ok(());
        }
        let path = ["channels", channel_id, "play", playback_id];
        self.post(&path, &[("media", &media.join(",")), ("lang", language)]).await
    }

    /// Returns true if a playback is queued or has not finished.
    pub(crate) async fn is_playing(&self, playback_id: &str) -> Result<bool, AriError> {
        #[derive(Deserialize)]
        struct Playback {
            state: String,
        }
        let playback = self.find::<Playback>(&["playbacks", playback_id]).await?;
        Ok(playback.is_some_and(|playback| !matches!(playback.state.as_str(), "done" | "failed")))
    }

    pub(crate) async fn stop_playback(&self, playback_id: &str) -> Result<(), AriError> {
        self.delete(&["playbacks", playback_id], &[]).await
    }

    /// Records a channel as 8 kHz WAV, unless the name is taken. A voicemail starts with a beep, and
    /// ends after 3 minutes, 10 seconds of silence or `#`.
    pub(crate) async fn record(
        &self,
        name: &str,
        channel_id: &str,
        is_voicemail: bool,
    ) -> Result<(), AriError> {
        let mut query = vec![("name", name), ("format", "wav"), ("ifExists", "fail")];
        if is_voicemail {
            query.extend([("maxDurationSeconds", "180"), ("maxSilenceSeconds", "10")]);
            query.extend([("beep", "true"), ("terminateOn", "#")]);
        } else {
            query.push(("maxDurationSeconds", RECORDING_S_MAX));
        }
        let started = self.post(&["channels", channel_id, "record"], &query).await;
        // A channel that is not in Stasis yet is a conflict too.
        let may_exist = matches!(started, Err(AriError::Refused { status: CONFLICT, .. }));
        if may_exist && self.recording_state(name).await? != RecordingState::Absent {
            return Ok(());
        }
        started
    }

    pub(crate) async fn recording_state(&self, name: &str) -> Result<RecordingState, AriError> {
        // The order matters: a live recording's unfinished file is listed as stored too.
        for (kind, state) in [("live", RecordingState::Live), ("stored", RecordingState::Stored)] {
            if self.find::<serde_json::Value>(&["recordings", kind, name]).await?.is_some() {
                return Ok(state);
            }
        }
        Ok(RecordingState::Absent)
    }

    /// Downloads a stored recording of at most 25 MiB.
    pub(crate) async fn fetch_recording(&self, name: &str) -> Result<Option<Bytes>, AriError> {
        let request = self.request(Method::GET, &["recordings", "stored", name, "file"], &[]);
        let file = send(request.timeout(DOWNLOAD_TIMEOUT), RECORDING_BYTES_MAX).await;
        Ok(tolerate(NOT_FOUND, file)?.map(Bytes::from))
    }

    pub(crate) async fn delete_recording(&self, name: &str) -> Result<(), AriError> {
        self.delete(&["recordings", "stored", name], &[]).await
    }

    fn request(&self, method: Method, path: &[&str], query: Query<'_>) -> RequestBuilder {
        let mut url = self.url.clone();
        if let Ok(mut segments) = url.path_segments_mut() {
            segments.pop_if_empty().push("ari").extend(path);
        }
        self.client.request(method, url).query(query).basic_auth(USER, Some(&self.password))
    }

    async fn call(
        &self,
        method: Method,
        path: &[&str],
        query: Query<'_>,
    ) -> Result<Vec<u8>, AriError> {
        send(self.request(method, path, query).timeout(REQUEST_TIMEOUT), RESPONSE_BYTES_MAX).await
    }

    async fn get<T: DeserializeOwned>(
        &self,
        path: &[&str],
        query: Query<'_>,
    ) -> Result<T, AriError> {
        let body = self.call(Method::GET, path, query).await?;
        // The parser's message may quote a phone number.
        serde_json::from_slice(&body)
            .map_err(|_| AriError::Unreachable("the response is not from ARI".to_owned()))
    }

    async fn find<T: DeserializeOwned>(&self, path: &[&str]) -> Result<Option<T>, AriError> {
        tolerate(NOT_FOUND, self.get(path, &[]).await)
    }

    async fn post(&self, path: &[&str], query: Query<'_>) -> Result<(), AriError> {
        self.call(Method::POST, path, query).await.map(drop)
    }

    async fn create(&self, path: &[&str], query: Query<'_>) -> Result<(), AriError> {
        tolerate(CONFLICT, self.post(path, query).await).map(drop)
    }

    async fn delete(&self, path: &[&str], query: Query<'_>) -> Result<(), AriError> {
        tolerate(NOT_FOUND, self.call(Method::DELETE, path, query).await).map(drop)
    }

    async fn switch(&self, path: &[&str], on: bool) -> Result<(), AriError> {
        if on { self.post(path, &[]).await } else { self.delete(path, &[]).await }
    }
}

async fn send(request: RequestBuilder, bytes_max: usize) -> Result<Vec<u8>, AriError> {
    let response = request.send().await?;
    if !response.status().is_success() {
        return Err(error_of(response).await);
    }
    let body = read_body(response, bytes_max).await;
    body.map_err(|error| AriError::Unreachable(root_cause(&error)))
}

async fn error_of(response: Response) -> AriError {
    let status = response.status().as_u16();
    let body = read_body(response, ERROR_BYTES_MAX).await.unwrap_or_default();
    let body: serde_json::Value = serde_json::from_slice(&body).unwrap_or_default();
    let message = body["message"].as_str().unwrap_or("no details").to_owned();
    AriError::Refused { status, message }
}

/// Turns a refusal with the `expected` status into `None`.
fn tolerate<T>(expected: u16, result: Result<T, AriError>) -> Result<Option<T>, AriError> {
    match result {
        Err(AriError::Refused { status, .. }) if status == expected => Ok(None),
        other => other.map(Some),
    }
}
