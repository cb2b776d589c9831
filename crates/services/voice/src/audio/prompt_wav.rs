//! Converts a WAV file to the format that Asterisk plays: 8 kHz, mono, 16 bits.

use std::f32::consts::PI;
use std::io::Cursor;

use hound::{SampleFormat, WavReader, WavSpec, WavWriter};

const RATE_HZ: u32 = 8_000;
const SOURCE_RATE_HZ_MAX: u32 = 192_000;
const CHANNELS_MAX: u16 = 8;
const DURATION_SECONDS_MAX: u32 = 300;
/// The highest frequency that is kept, as a share of 4 kHz. The rest is the filter's slope.
const PASSBAND: f32 = 0.9;
/// How far the filter reaches to each side, in output samples.
const FILTER_RADIUS: usize = 12;
/// The number of the filter's precomputed weights for each output sample.
const FILTER_STEPS: usize = 256;

/// The format tags of G.711 in a WAV file.
const FORMAT_A_LAW: u16 = 6;
const FORMAT_MU_LAW: u16 = 7;

/// A sound in the format of prompts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PromptWav {
    /// The WAV file.
    pub bytes: Vec<u8>,
    /// Its length, in milliseconds.
    pub duration_ms: u32,
}

/// Converts a PCM or G.711 WAV file of at most five minutes. A converted file stays unchanged.
///
/// # Errors
/// Returns what is wrong, as words that follow the file's name.
pub fn to_prompt_wav(mut wav: Vec<u8>) -> Result<PromptWav, String> {
    let unreadable =
        |error: hound::Error| format!("is not a PCM, mu-law or A-law WAV file ({error})");
    correct_data_length(&mut wav);
    let wav = expand_g711(&wav).unwrap_or(wav);
    let reader = WavReader::new(wav.as_slice()).map_err(unreadable)?;
    let spec = reader.spec();
    if !(RATE_HZ..=SOURCE_RATE_HZ_MAX).contains(&spec.sample_rate)
        || !(1..=CHANNELS_MAX).contains(&spec.channels)
        || !(8..=32).contains(&spec.bits_per_sample)
    {
        return Err("must have 8 to 192 kHz, 8 to 32 bits and at most 8 channels".to_owned());
    }
    if reader.duration() > DURATION_SECONDS_MAX * spec.sample_rate {
        return Err(format!("is longer than {DURATION_SECONDS_MAX} seconds"));
    }
    let samples = resample(read_mono(reader).map_err(unreadable)?, spec.sample_rate);
    if samples.is_empty() {
        return Err("has no audio".to_owned());
    }
    let duration_ms = samples.len() as u32 / (RATE_HZ / 1_000);
    Ok(PromptWav { bytes: encode(&samples).map_err(unreadable)?, duration_ms })
}

/// Limits the declared length of the audio to what the file has. A server that streams speech
/// writes the header before it knows the length. Returns `None` if the file has no audio chunk.
fn correct_data_length(wav: &mut [u8]) -> Option<()> {
    let (format, _) = find_chunk(wav, *b"fmt ")?;
    let frame_bytes = usize::from(u16::from_le_bytes(*wav.get(format + 12..)?.first_chunk()?));
    let (start, declared) = find_chunk(wav, *b"data")?;
    let available = wav.len() - start;
    let length = if (1..=available).contains(&declared) { declared } else { available };
    let length = u32::try_from(length - length.checked_rem(frame_bytes)?).ok()?;
    wav[start - 4..start].copy_from_slice(&length.to_le_bytes());
    Some(())
}

/// Returns where a chunk's content starts, and its declared length.
fn find_chunk(wav: &[u8], wanted: [u8; 4]) -> Option<(usize, usize)> {
    let mut chunk = 12_usize;
    loop {
        let (name, rest) = wav.get(chunk..)?.split_first_chunk::<4>()?;
        let declared = u32::from_le_bytes(*rest.first_chunk()?) as usize;
        if *name == wanted {
            return Some((chunk + 8, declared));
        }
        chunk = (chunk + 8).checked_add(declared)?.checked_add(declared % 2)?;
    }
}

/// Converts a telephone's file, which has G.711 in mono at 8 kHz, to PCM. Returns `None` for others.
fn expand_g711(wav: &[u8]) -> Option<Vec<u8>> {
    let (format, _) = find_chunk(wav, *b"fmt ")?;
    let (tag, rest) = wav.get(format..)?.split_first_chunk::<2>()?;
    let expand: fn(u8) -> i16 = match u16::from_le_bytes(*tag) {
        FORMAT_A_LAW => expand_a_law,
        FORMAT_MU_LAW => expand_mu_law,
        _ => return None,
    };
    let (channels, rest) = rest.split_first_chunk::<2>()?;
    if u16::from_le_bytes(*channels) != 1 || u32::from_le_bytes(*rest.first_chunk()?) != RATE_HZ {
        return None;
    }
    let (start, length) = find_chunk(wav, *b"data")?;
    let codes = wav.get(start..)?.get(..length)?;
    encode(&Vec::from_iter(codes.iter().map(|code| f32::from(expand(*code)) / 32_768.0))).ok()
}

fn expand_mu_law(code: u8) -> i16 {
    const BIAS: i16 = 0x84;
    let (exponent, mantissa) = ((!code >> 4) & 7, i16::from(!code & 0x0f));
    let level = (((mantissa << 3) + BIAS) << exponent) - BIAS;
    if code < 0x80 { -level } else { level }
}

fn expand_a_law(code: u8) -> i16 {
    let code = code ^ 0x55;
    let (exponent, mantissa) = ((code >> 4) & 7, i16::from(code & 0x0f));
    let level = match exponent {
        0 => (mantissa << 4) + 8,
        _ => ((mantissa << 4) + 0x108) << (exponent - 1),
    };
    if code < 0x80 { -level } else { level }
}

/// Returns the mean of the channels, from -1 to 1.
fn read_mono(mut reader: WavReader<&[u8]>) -> hound::Result<Vec<f32>> {
    let spec = reader.spec();
    let samples: hound::Result<Vec<f32>> = match spec.sample_format {
        SampleFormat::Float => reader.samples::<f32>().collect(),
        SampleFormat::Int => {
            let full_scale = 2_f32.powi(i32::from(spec.bits_per_sample) - 1);
            reader.samples::<i32>().map(|sample| Ok(sample? as f32 / full_scale)).collect()
        }
    };
    let mean = |frame: &[f32]| frame.iter().sum::<f32>() / f32::from(spec.channels);
    Ok(samples?.chunks_exact(spec.channels.into()).map(mean).collect())
}

/// Returns the weight of an input that is `distance` output samples away: a sinc in a Hann window.
fn filter_weight(distance: f32) -> f32 {
    let phase = PI * PASSBAND * distance;
    let sinc = if phase == 0.0 { 1.0 } else { phase.sin() / phase };
    sinc * 0.5 * (1.0 + (PI * distance / FILTER_RADIUS as f32).cos())
}

/// Reduces the rate to 8 kHz. Without the low-pass filter, high tones would return as noise.
fn resample(input: Vec<f32>, rate_hz: u32) -> Vec<f32> {
    if rate_hz == RATE_HZ {
        return input;
    }
    let steps = 0..=FILTER_RADIUS * FILTER_STEPS;
    let weights =
        Vec::from_iter(steps.map(|step| filter_weight(step as f32 / FILTER_STEPS as f32)));
    let ratio = f64::from(rate_hz) / f64::from(RATE_HZ);
    let reach = FILTER_RADIUS as f64 * ratio;
    let output_at = |index: usize| {
        let center = index as f64 * ratio;
        let first = (center - reach).max(0.0) as usize;
        let end = input.len().min((center + reach) as usize + 1);
        let mut sum = 0.0_f32;
        for (position, sample) in (first..).zip(&input[first..end]) {
            let step = (position as f64 - center).abs() / ratio * FILTER_STEPS as f64;
            sum += sample * weights.get(step.round() as usize).copied().unwrap_or(0.0);
        }
        sum * PASSBAND / ratio as f32
    };
    let length = input.len() as u64 * u64::from(RATE_HZ) / u64::from(rate_hz);
    (0..length as usize).map(output_at).collect()
}

fn encode(samples: &[f32]) -> hound::Result<Vec<u8>> {
    let spec = WavSpec {
        channels: 1,
        sample_rate: RATE_HZ,
        bits_per_sample: 16,
        sample_format: SampleFormat::Int,
    };
    let mut bytes = Vec::new();
    let mut writer = WavWriter::new(Cursor::new(&mut bytes), spec)?;
    for sample in samples {
        // The cast clips.
        writer.write_sample((sample * 32_768.0).round() as i16)?;
    }
    writer.finalize()?;
    Ok(bytes)
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// Returns a quarter of a second of a tone at half of the full scale.
    pub(crate) fn tone(frequency_hz: f32, sample_rate: u32, channels: u16, bits: u16) -> Vec<u8> {
        let sample_format = SampleFormat::Int;
        let spec = WavSpec { channels, sample_rate, bits_per_sample: bits, sample_format };
        let mut bytes = Vec::new();
        let mut writer = WavWriter::new(Cursor::new(&mut bytes), spec).unwrap();
        for index in 0..sample_rate / 4 {
            let level = (2.0 * PI * frequency_hz * index as f32 / sample_rate as f32).sin();
            for _ in 0..channels {
                writer.write_sample((level * 2_f32.powi(i32::from(bits) - 2)) as i32).unwrap();
            }
        }
        writer.finalize().unwrap();
        bytes
    }

    /// Converts a file, and returns its peak level away from the edges.
    fn peak(wav: Vec<u8>) -> f32 {
        let converted = to_prompt_wav(wav).unwrap();
        assert!((249..=250).contains(&converted.duration_ms));
        let reader = WavReader::new(converted.bytes.as_slice()).unwrap();
        assert_eq!((reader.spec().sample_rate, reader.spec().channels), (8_000, 1));
        read_mono(reader).unwrap()[100..1_900].iter().copied().fold(0.0, f32::max)
    }

    #[test]
    fn common_formats_keep_their_length_and_level() {
        for (rate_hz, channels, bits) in [(8_000, 1, 8), (22_050, 1, 16), (48_000, 2, 24)] {
            let level = peak(tone(440.0, rate_hz, channels, bits));
            assert!((level - 0.5).abs() < 0.02, "{rate_hz}: {level}");
        }
    }

    #[test]
    fn tone_above_the_telephone_band_is_removed() {
        assert!(peak(tone(6_000.0, 44_100, 2, 16)) < 0.01);
    }

    #[test]
    fn converted_file_stays_unchanged() {
        let once = to_prompt_wav(tone(440.0, 16_000, 2, 16)).unwrap();
        assert_eq!(to_prompt_wav(once.bytes.clone()).unwrap(), once);
    }

    #[test]
    fn streamed_file_without_a_length_is_read() {
        let mut wav = tone(440.0, 24_000, 1, 16);
        wav[4..8].fill(0xff);
        wav[40..44].fill(0xff);
        assert_eq!(to_prompt_wav(wav).unwrap().duration_ms, 250);
    }

    #[test]
    fn mu_law_and_a_law_are_expanded() {
        for (tag, codes, levels) in [
            (FORMAT_MU_LAW, [0xff, 0x80, 0x00], [0, 32_124, -32_124]),
            (FORMAT_A_LAW, [0xd5, 0xaa, 0x2a], [8, 32_256, -32_256]),
        ] {
            let mut wav = tone(440.0, 8_000, 1, 8)[..44].to_vec();
            wav[20..22].copy_from_slice(&tag.to_le_bytes());
            wav.extend_from_slice(&codes);
            let converted = to_prompt_wav(wav).unwrap();
            let reader = WavReader::new(converted.bytes.as_slice()).unwrap();
            assert_eq!(Vec::from_iter(reader.into_samples::<i16>().map(Result::unwrap)), levels);
        }
    }

    #[test]
    fn other_content_is_refused() {
        let header = tone(440.0, 8_000, 1, 16)[..44].to_vec();
        for wav in [Vec::new(), b"ID3 and more text".to_vec(), header, tone(440.0, 4_000, 1, 16)] {
            assert!(to_prompt_wav(wav).is_err());
        }
    }
}
