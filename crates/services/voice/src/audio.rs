//! The audio of recordings, and the text of their transcripts. This module is pure.
//!
//! `prompts` stores what callers hear, and `recordings` moves what they say into tickets.

pub(crate) mod prompt_wav;
pub(crate) mod prompts;
pub(crate) mod recordings;
#[cfg(test)]
mod recordings_test;

use std::io::Cursor;

use hound::{SampleFormat, WavReader, WavSpec, WavWriter};
use self_service::SpokenSegment;

/// The samples in one second of telephone audio.
const SAMPLE_RATE: u32 = 8_000;
/// The samples in the shortest voicemail.
const VOICEMAIL_SAMPLES_MIN: usize = 8_000;
/// The samples over which loudness is measured.
const WINDOW_SAMPLES: usize = 800;
/// The mean amplitude below which a window is silent. This is about -55 dBFS.
const SILENCE_LEVEL: usize = 60;

/// What one speaker has said.
pub(crate) type Track = Vec<i16>;

fn spec(channels: u16) -> WavSpec {
    WavSpec {
        channels,
        sample_rate: SAMPLE_RATE,
        bits_per_sample: 16,
        sample_format: SampleFormat::Int,
    }
}

/// Returns the channels of a 16-bit WAV file at 8 kHz, or none for any other file.
///
/// The length in the header is ignored, because an Asterisk that is killed does not write it.
pub(crate) fn decode(wav: &[u8]) -> Vec<Track> {
    let Ok(reader) = WavReader::new(wav) else {
        return Vec::new();
    };
    let channels = reader.spec().channels;
    if channels > 2 || reader.spec() != spec(channels) {
        return Vec::new();
    }
    let mut tracks = vec![Track::new(); usize::from(channels)];
    let (samples, _) = reader.into_inner().as_chunks::<2>();
    for (channel, sample) in (0..tracks.len()).cycle().zip(samples) {
        tracks[channel].push(i16::from_le_bytes(*sample));
    }
    tracks
}

/// Returns a WAV file with one channel for each of one or two tracks. The shorter ends in silence.
pub(crate) fn encode(tracks: &[Track]) -> Result<Vec<u8>, hound::Error> {
    let length = tracks.iter().map(Vec::len).max().unwrap_or(0);
    let mut file = Cursor::new(Vec::new());
    let mut writer = WavWriter::new(&mut file, spec(tracks.len() as u16))?;
    for position in 0..length {
        for track in tracks {
            writer.write_sample(track.get(position).copied().unwrap_or(0))?;
        }
    }
    writer.finalize()?;
    Ok(file.into_inner())
}

/// Returns true if a track has nothing but the noise of a quiet line.
pub(crate) fn is_silent(track: &[i16]) -> bool {
    track.chunks(WINDOW_SAMPLES).all(|window| {
        let total: usize = window.iter().map(|sample| usize::from(sample.unsigned_abs())).sum();
        total < SILENCE_LEVEL * WINDOW_SAMPLES
    })
}

/// Joins Asterisk's files of a call's speakers, or the one file of a voicemail. A missing or broken
/// file is silence. Returns `None` if nothing is worth keeping.
///
/// The speakers' audio after `duration_ms` is left out, because it belongs to a pause.
pub(crate) fn merge(
    files: &[impl AsRef<[u8]>],
    duration_ms: u64,
) -> Result<Option<Vec<u8>>, hound::Error> {
    let first_channel = |wav: &[u8]| decode(wav).into_iter().next().unwrap_or_default();
    let mut tracks = Vec::from_iter(files.iter().map(|file| first_channel(file.as_ref())));
    if tracks.len() > 1 {
        let samples = duration_ms.saturating_mul(u64::from(SAMPLE_RATE / 1_000));
        let samples = usize::try_from(samples).unwrap_or(usize::MAX);
        tracks.iter_mut().for_each(|track| track.truncate(samples));
    }
    let is_empty = match tracks.as_slice() {
        [voicemail] => voicemail.len() < VOICEMAIL_SAMPLES_MIN || is_silent(voicemail),
        speakers => speakers.iter().all(Vec::is_empty),
    };
    if is_empty { Ok(None) } else { encode(&tracks).map(Some) }
}

/// Returns one file for each channel of a recording, or `None` for a silent one, in which a model
/// would invent words.
pub(crate) fn split(wav: &[u8]) -> Result<Vec<Option<Vec<u8>>>, hound::Error> {
    let file = |track: Track| (!is_silent(&track)).then(|| encode(&[track])).transpose();
    decode(wav).into_iter().map(file).collect()
}

/// Returns what the speakers have said in the order of time, with one paragraph for each turn.
pub(crate) fn dialogue(speakers: &[(&str, Vec<SpokenSegment>)]) -> String {
    let mut lines = Vec::new();
    for (speaker, segments) in speakers {
        let spoken = segments.iter().filter(|segment| !segment.text.trim().is_empty());
        lines.extend(spoken.map(|segment| (segment.start_ms, *speaker, segment.text.trim())));
    }
    lines.sort_by_key(|(start_ms, ..)| *start_ms);
    let mut turns = Vec::new();
    for turn in lines.chunk_by(|one, next| one.1 == next.1) {
        let (start_ms, speaker, _) = turn[0];
        let seconds = start_ms / 1_000;
        let words = Vec::from_iter(turn.iter().map(|(.., text)| *text)).join(" ");
        let words = kit::one_line(&words, usize::MAX);
        turns.push(format!("[{}:{:02}] {speaker}: {words}", seconds / 60, seconds % 60));
    }
    turns.join("\n\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mono(level: i16, samples: usize) -> Vec<u8> {
        encode(&[vec![level; samples]]).unwrap()
    }

    #[test]
    fn speakers_get_one_channel_each() {
        let merged = merge(&[mono(1, 3), mono(-2, 2)], 60_000).unwrap().unwrap();
        assert_eq!(decode(&merged), [[1, 1, 1], [-2, -2, 0]]);
        let cut = merge(&[mono(1, 9_000), mono(2, 9_000)], 1_000).unwrap().unwrap();
        assert_eq!(decode(&cut)[0].len(), 8_000);
        let merged = merge(&[b"broken".to_vec(), mono(2, 1)], 60_000).unwrap().unwrap();
        assert_eq!(decode(&merged), [[0], [2]]);
    }

    #[test]
    fn file_without_a_length_keeps_its_audio() {
        let mut unfinished = mono(5, 2);
        unfinished[40..44].fill(0);
        assert_eq!(decode(&unfinished), [[5, 5]]);
    }

    #[test]
    fn short_or_silent_voicemail_is_not_kept() {
        assert_eq!(merge(&[mono(1_000, 7_999)], 60_000).unwrap(), None);
        assert_eq!(merge(&[mono(8, 80_000)], 60_000).unwrap(), None);
        assert!(merge(&[mono(1_000, 8_000)], 60_000).unwrap().is_some());
    }

    #[test]
    fn dialogue_is_ordered_by_time() {
        let said = |start_ms, text: &str| SpokenSegment { start_ms, text: text.to_owned() };
        let customer =
            vec![said(2_000, " My bag"), said(3_000, "is\n\nlost."), said(65_000, "Bye")];
        let agent = vec![said(0, "Hello"), said(2_500, " "), said(9_000, "Sorry")];
        assert_eq!(
            dialogue(&[("Customer", customer), ("Agent", agent)]),
            "[0:00] Agent: Hello\n\n[0:02] Customer: My bag is lost.\n\n[0:09] Agent: Sorry\n\n\
             [1:05] Customer: Bye"
        );
    }
}
