//! Decodes text in its declared character encoding, or guesses the encoding.

use mail_parser::decoders::charsets::map::charset_decoder;

/// How much text a guess is based on.
const SAMPLE_BYTES_MAX: usize = 16 * 1024;
/// The multibyte encodings that can be guessed, each with frequent characters of its language.
/// Text that is decoded in the wrong encoding contains few of them.
const CANDIDATES: [(&str, &str); 4] = [
    ("gb18030", "，。？的一是不了在人有我他这个们中来上到说要就你您好请问谢订单退款没么吗为题件"),
    ("big5", "，。？的一是不了在人有我他這個們中來上到說要就你您好請問謝訂單退款沒麼嗎為題件"),
    ("shift_jis", "、。のにはをたがでてとしれさいかすまんこ"),
    ("euc-kr", "이다는의에을를하고가지한로니습요세안"),
];

/// Decodes `bytes`. The encoding is guessed if `declared` is absent or unknown, or if it is ASCII
/// or UTF-8, which many programs declare regardless of the content. Text that is evidently UTF-8 is
/// read as that.
pub(crate) fn decode(bytes: &[u8], declared: Option<&str>) -> String {
    let declared = declared.unwrap_or_default().trim().to_ascii_lowercase();
    let is_default = declared.contains("ascii") || matches!(&*declared, "" | "utf-8" | "utf8");
    let is_credible = !is_default && !is_mislabeled_utf8(bytes, &declared);
    let decoder = is_credible.then(|| charset_decoder(declared.as_bytes()));
    match decoder.flatten() {
        Some(decoder) => decoder(bytes),
        None => decode_as(guess(&bytes[..bytes.len().min(SAMPLE_BYTES_MAX)], bytes), bytes),
    }
}

/// Returns true for UTF-8 that declares another encoding. A few Chinese, Japanese or Korean
/// characters can form two-byte sequences of UTF-8 by chance, so those count only in Western text.
fn is_mislabeled_utf8(bytes: &[u8], declared: &str) -> bool {
    let is_western = matches!(declared, "iso-8859-1" | "iso-8859-15" | "windows-1252");
    let sequence_bytes_min = if is_western { 2 } else { 3 };
    let has_sequence = |text: &str| text.chars().any(|c| c.len_utf8() >= sequence_bytes_min);
    !declared.starts_with("utf") && std::str::from_utf8(bytes).is_ok_and(has_sequence)
}

fn decode_as(encoding: &str, bytes: &[u8]) -> String {
    match charset_decoder(encoding.as_bytes()) {
        Some(decoder) => decoder(bytes),
        None => String::from_utf8_lossy(bytes).into_owned(),
    }
}

fn guess(sample: &[u8], all: &[u8]) -> &'static str {
    if sample.is_ascii() && sample.windows(3).any(|window| window == b"\x1b$B") {
        return "iso-2022-jp";
    }
    let mut valid_bytes = 0;
    let mut errors = 0;
    for chunk in all.utf8_chunks() {
        valid_bytes += chunk.valid().bytes().filter(|byte| !byte.is_ascii()).count();
        errors += usize::from(!chunk.invalid().is_empty());
    }
    if valid_bytes >= errors * 8 {
        return "utf-8";
    }
    let mut best = (0, "windows-1252");
    for (encoding, frequent) in CANDIDATES {
        let text = decode_as(encoding, sample);
        let hits = text.matches(|c: char| !c.is_ascii() && frequent.contains(c)).count();
        let score = hits.saturating_sub(text.matches(char::REPLACEMENT_CHARACTER).count());
        if score > best.0 {
            best = (score, encoding);
        }
    }
    // A short Chinese text may have no frequent character. Unlike accented letters, its bytes come
    // in long runs.
    let has_run = sample.split(u8::is_ascii).any(|run| run.len() >= 4);
    if best.0 == 0 && has_run && !decode_as("gb18030", sample).contains(char::REPLACEMENT_CHARACTER)
    {
        return "gb18030";
    }
    best.1
}
