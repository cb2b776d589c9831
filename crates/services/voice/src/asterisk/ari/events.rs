//! The WebSocket on which Asterisk reports what happens to channels.

use std::time::Duration;

use bytes::Bytes;
use futures::{SinkExt as _, StreamExt as _};
use reqwest::header::{CONNECTION, SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_VERSION, UPGRADE};
use reqwest::{RequestBuilder, StatusCode, Upgraded};
use serde::Deserialize;
use tokio::time::{Instant, timeout_at};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::handshake::client::generate_key;
use tokio_tungstenite::tungstenite::protocol::{Role, WebSocketConfig};

use super::{AriError, Channel, error_of};

/// The silence after which a ping is sent, and the time that Asterisk has to respond.
const PING_INTERVAL: Duration = Duration::from_secs(5);
const EVENT_BYTES_MAX: usize = 1 << 20;

/// An event that a controller acts on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Event {
    /// A channel entered an application.
    Entered { application: String, channel: Channel },
    /// A key was pressed. Each application that follows the channel gets its own event.
    Digit { application: String, channel_id: String, digit: char },
    /// A channel is ending. Several of these may arrive, and the first has the reason.
    ///
    /// If `is_soft`, Asterisk ended the channel, and `cause` is 1 for an RTP timeout, 4 for a shutdown
    /// or 32 for a command. Otherwise `cause` is from ITU-T Q.850.
    HungUp { channel_id: String, cause: u32, is_soft: bool },
    /// A channel changed its state or left its application, or its playback or recording ended.
    Changed { channel_id: String },
    /// The last sound of a playback could not be played.
    PlaybackFailed { channel_id: String, playback_id: String },
    /// Another connection has taken over an application.
    Replaced,
}

/// A connection that controls some applications until it is dropped.
pub(crate) struct Events {
    socket: WebSocketStream<Upgraded>,
    deadline: Instant,
    is_awaiting_pong: bool,
}

impl Events {
    /// Upgrades a request, so that the socket has the HTTP client's address guard and CA certificates.
    pub(super) async fn connect(request: RequestBuilder) -> Result<Self, AriError> {
        let request = request
            .header(CONNECTION, "Upgrade")
            .header(UPGRADE, "websocket")
            .header(SEC_WEBSOCKET_VERSION, "13")
            .header(SEC_WEBSOCKET_KEY, generate_key());
        let response = request.send().await?;
        if response.status() != StatusCode::SWITCHING_PROTOCOLS {
            return Err(error_of(response).await);
        }
        let stream = response.upgrade().await?;
        let config = WebSocketConfig::default()
            .max_message_size(Some(EVENT_BYTES_MAX))
            .max_frame_size(Some(EVENT_BYTES_MAX));
        let socket = WebSocketStream::from_raw_socket(stream, Role::Client, Some(config)).await;
        Ok(Self { socket, deadline: Instant::now() + PING_INTERVAL, is_awaiting_pong: false })
    }

    /// Waits for the next event. Canceling the wait loses none.
    ///
    /// # Errors
    /// Fails if the connection closes, or if Asterisk is silent for 10 seconds.
    pub(crate) async fn next(&mut self) -> Result<Event, AriError> {
        loop {
            let received = timeout_at(self.deadline, self.socket.next()).await;
            self.deadline = Instant::now() + PING_INTERVAL;
            let was_awaiting_pong =
                std::mem::replace(&mut self.is_awaiting_pong, received.is_err());
            match received {
                Ok(Some(Ok(Message::Text(text)))) => {
                    if let Some(event) = parse(text.as_str()) {
                        return Ok(event);
                    }
                }
                Ok(None | Some(Ok(Message::Close(_)))) => return Err(lost("it was closed")),
                Ok(Some(Ok(_))) => {}
                Ok(Some(Err(error))) => return Err(lost(error)),
                Err(_) if was_awaiting_pong => return Err(lost("a ping got no response")),
                Err(_) => self.socket.send(Message::Ping(Bytes::new())).await.map_err(lost)?,
            }
        }
    }
}

fn lost(cause: impl std::fmt::Display) -> AriError {
    AriError::Unreachable(format!("the connection for events failed: {cause}"))
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct WireEvent {
    #[serde(rename = "type")]
    kind: String,
    application: String,
    channel: Option<Channel>,
    digit: String,
    cause: u32,
    soft: bool,
    #[serde(alias = "recording")]
    playback: Option<WireOperation>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct WireOperation {
    id: String,
    state: String,
    target_uri: String,
}

/// Returns `None` for an event that is malformed or of no interest.
fn parse(text: &str) -> Option<Event> {
    let event: WireEvent = serde_json::from_str(text).ok()?;
    let application = event.application;
    Some(match event.kind.as_str() {
        "StasisStart" => Event::Entered { application, channel: event.channel? },
        "ChannelDtmfReceived" => Event::Digit {
            application,
            channel_id: event.channel?.id,
            digit: event.digit.chars().next()?,
        },
        "ChannelHangupRequest" | "ChannelDestroyed" => {
            Event::HungUp { channel_id: event.channel?.id, cause: event.cause, is_soft: event.soft }
        }
        "ChannelStateChange" | "StasisEnd" => Event::Changed { channel_id: event.channel?.id },
        "PlaybackFinished" | "RecordingFinished" | "RecordingFailed" => {
            let operation = event.playback?;
            let channel_id = operation.target_uri.strip_prefix("channel:")?.to_owned();
            if event.kind == "PlaybackFinished" && operation.state == "failed" {
                Event::PlaybackFailed { channel_id, playback_id: operation.id }
            } else {
                Event::Changed { channel_id }
            }
        }
        "ApplicationReplaced" => Event::Replaced,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn parse_with_channel(mut event: Value) -> Option<Event> {
        event["application"] = json!("antiphon");
        event["channel"] = json!({
            "id": "17.0",
            "name": "PJSIP/trunk-00000000",
            "state": "Ring",
            "caller": {"name": "Ada", "number": "+4917012345"},
            "dialplan": {"context": "antiphon-trunk", "exten": "+4930123", "app_name": "Stasis"},
            "channelvars": {"ANTIPHON_CALL": "c1-ab"},
        });
        parse(&event.to_string())
    }

    #[test]
    fn a_new_channel_has_its_numbers_and_its_call() {
        let channel = Channel {
            id: "17.0".into(),
            is_up: false,
            context: "antiphon-trunk".into(),
            extension: "+4930123".into(),
            caller_number: "+4917012345".into(),
            caller_name: "Ada".into(),
            call_id: "c1-ab".into(),
            is_in_stasis: true,
        };
        let entered = Event::Entered { application: "antiphon".into(), channel };
        assert_eq!(parse_with_channel(json!({"type": "StasisStart"})), Some(entered));
    }

    #[test]
    fn a_hang_up_is_soft_only_if_asterisk_says_so() {
        let hung_up =
            |cause, is_soft| Some(Event::HungUp { channel_id: "17.0".into(), cause, is_soft });
        let shutdown = json!({"type": "ChannelHangupRequest", "cause": 4, "soft": true});
        assert_eq!(parse_with_channel(shutdown), hung_up(4, true));
        let busy = json!({"type": "ChannelDestroyed", "cause": 17});
        assert_eq!(parse_with_channel(busy), hung_up(17, false));
    }

    #[test]
    fn the_end_of_a_playback_or_recording_names_its_channel() {
        for (kind, field) in [("PlaybackFinished", "playback"), ("RecordingFailed", "recording")] {
            let event = json!({"type": kind, field: {"target_uri": "channel:17.0"}});
            let changed = Event::Changed { channel_id: "17.0".into() };
            assert_eq!(parse(&event.to_string()), Some(changed));
        }
    }

    #[test]
    fn malformed_and_unknown_events_are_skipped() {
        assert_eq!(parse("{"), None);
        assert_eq!(parse(r#"{"type": "StasisStart"}"#), None);
        assert_eq!(parse_with_channel(json!({"type": "ChannelVarset"})), None);
        assert_eq!(parse_with_channel(json!({"type": "ChannelDtmfReceived", "digit": ""})), None);
    }
}
