//! Chooses what a caller hears. The stock sounds are those of Asterisk's core package.

use crate::stored::{Call, Playback};
use crate::v1::Prompt;

/// The start of a media URI that names stored audio. The controller replaces it with an address.
pub(crate) const STORED_AUDIO: &str = "prompt:";

pub(super) fn stock(name: &str) -> String {
    format!("sound:{name}")
}

pub(super) fn stored(audio_id: &str) -> String {
    format!("{STORED_AUDIO}{audio_id}")
}

/// Returns the media URI of a prompt, if it has audio.
pub(super) fn custom(prompt: Option<&Prompt>) -> Option<String> {
    prompt.filter(|prompt| !prompt.audio_id.is_empty()).map(|prompt| stored(&prompt.audio_id))
}

pub(super) fn custom_or(prompt: Option<&Prompt>, stock_name: &str) -> String {
    custom(prompt).unwrap_or_else(|| stock(stock_name))
}

/// Adds to what the caller hears next. A playback that has begun must be removed first.
pub(super) fn say(call: &mut Call, media: impl IntoIterator<Item = String>) {
    let mut media = media.into_iter().peekable();
    if media.peek().is_none() {
        return;
    }
    let mut playback = match call.playback.take() {
        Some(playback) => playback,
        None => Playback { serial: call.next_serial(), ..Playback::default() },
    };
    playback.media.extend(media);
    call.playback = Some(playback);
}
