//! Finds where the quoted history of a reply starts.
//!
//! Invariant: the history is the end of the text. Lines that start with `>` belong to it only if no
//! answer follows them, so inline answers stay next to their questions.

use std::sync::LazyLock;

use regex::Regex;

use crate::pattern;

/// A longer line is never an attribution, a header or a separator.
const LINE_BYTES_MAX: usize = 400;
const SIGNATURE_LINES_MAX: usize = 12;

static SEPARATOR: LazyLock<Regex> = LazyLock::new(|| {
    pattern(concat!(
        r"(?i)^[-_=]{2,}\s*(?:original[ -]?(?:message|nachricht)|reply message|",
        r"ursprüngliche nachricht|原始邮件|原始郵件|回复的原邮件|原邮件)\s*[-_=]{2,}$"
    ))
});
static FORWARD: LazyLock<Regex> = LazyLock::new(|| {
    pattern(concat!(
        r"(?i)^[-> ]*(?:(?:begin )?forwarded message|(?:anfang der )?weitergeleiteten? nachricht|",
        r"转发的?(?:邮件|原邮件)(?:信息)?)[-: ]*$"
    ))
});
/// A line of the headers that Outlook and others put above the earlier mail. Group 1 is `From`.
static HEADER: LazyLock<Regex> = LazyLock::new(|| {
    pattern(concat!(
        r"(?i)^[*|]?\s*(?:(from|von|de|发件人|寄件者|寄件人)|sent|date|to|cc|subject|gesendet|datum|an|",
        r"envoyé|à|objet|enviado(?: el)?|para|asunto|",
        r"betreff|发送时间|发送日期|日期|时间|收件人|收件者|抄送|主\s*题|寄件日期|主旨)\*?\s*[:：|]"
    ))
});
static ATTRIBUTION: LazyLock<Regex> = LazyLock::new(|| {
    pattern(concat!(
        r"^(?:-* ?On .*[0-9].*[ >]wrote ?(?::|-+)|Am .*[0-9].* schrieb.*:|.* schrieb am .*[0-9].*:|",
        r".*[0-9].*(?:写道|寫道) ?[:：]|.*[0-9]:[0-9]{2}.*@.*> ?:|.*@.* (?:wrote|schrieb):)$"
    ))
});
/// Words with which a customer points to answers inside the quoted mail, where nothing marks them.
static POINTER: LazyLock<Regex> = LazyLock::new(|| {
    pattern(
        r"(?i)\b(?:below|inline|unten|in (?:red|blue|green|rot|blau|grün))\b|下面|下方|红色|紅色",
    )
});
static TIME_OR_ADDRESS: LazyLock<Regex> = LazyLock::new(|| pattern("[0-9]:[0-9]{2}|@"));
static DEVICE_SIGNATURE: LazyLock<Regex> = LazyLock::new(|| {
    pattern(concat!(
        r"^(?:Sent from my (?:\S+ ){0,3}(?:iPhone|iPad|BlackBerry|Galaxy|Android|phone|smartphone|device)\.?|",
        r"Get Outlook for \S+(?: \S+)?|Von meinem \S+(?: \S+)? gesendet\.?|",
        r"发自我的\s?\S{1,12}|从我的\s?\S{1,12}\s?发送)$"
    ))
});

/// Returns the length of the part of `text` in front of its history, without the blank end. If that
/// part is blank or refers to the history, or if a mail is forwarded, all of the text is new.
pub(crate) fn new_bytes(text: &str) -> usize {
    let raw_lines: Vec<&str> = text.split_inclusive('\n').collect();
    let lines: Vec<&str> = raw_lines.iter().map(|line| line.trim()).collect();
    if lines.iter().any(|line| is_match(&FORWARD, line)) {
        return text.len();
    }
    let mut end = unmarked_quote_start(&lines).unwrap_or(lines.len());
    // Some clients put the signature below the quoted mail.
    let signature = signature_start(&lines[..end]);
    let marked = marked_quote_start(&lines[..signature]);
    if marked < signature {
        end = marked;
    }
    let length: usize = raw_lines[..end].iter().map(|line| line.len()).sum();
    let new = text[..length].trim_end();
    if new.is_empty() || POINTER.is_match(new) { text.len() } else { new.len() }
}

fn is_match(regex: &Regex, line: &str) -> bool {
    !line.is_empty() && line.len() <= LINE_BYTES_MAX && regex.is_match(line)
}

fn is_quoted(line: &str) -> bool {
    line.starts_with('>')
}

/// Returns the number of lines without the empty ones and the rules at the end.
fn content_end(lines: &[&str]) -> usize {
    let is_rule = |line: &str| line.len() >= 8 && line.trim_matches(['_', '-']).is_empty();
    let last = lines.iter().rposition(|line| !line.is_empty() && !is_rule(line));
    last.map_or(0, |last| last + 1)
}

/// Finds an earlier mail that follows a separator, headers or an attribution without `>` marks.
fn unmarked_quote_start(lines: &[&str]) -> Option<usize> {
    let start = (0..lines.len()).find(|&index| {
        let line = lines[index];
        let below = &lines[index + 1..];
        if line.is_empty() || is_quoted(line) {
            return false;
        }
        let introduces = is_match(&SEPARATOR, line)
            || (is_match(&ATTRIBUTION, line) && is_match(&TIME_OR_ADDRESS, line))
            || starts_headers(&lines[index..]);
        let is_text = |line: &&&str| !line.is_empty() && !is_match(&HEADER, line);
        introduces && !below.iter().take(20).find(is_text).is_some_and(|line| is_quoted(line))
    })?;
    Some(content_end(&lines[..start]))
}

/// Returns true if `lines` start with at least three headers, one of which names the sender. An
/// itinerary also has `From`, `To` and `Date`, so there must be an address or a fourth header.
fn starts_headers(lines: &[&str]) -> bool {
    let headers = lines.iter().take(6).take_while(|line| is_match(&HEADER, line));
    let headers: Vec<&str> = headers.copied().collect();
    let is_sender =
        |line: &&str| HEADER.captures(line).is_some_and(|captures| captures.get(1).is_some());
    let has_address = headers.iter().any(|line| line.contains('@'));
    headers.len() >= if has_address { 3 } else { 4 } && headers.iter().any(is_sender)
}

/// Returns where the final block of `>` lines and its introduction start.
fn marked_quote_start(lines: &[&str]) -> usize {
    let last_own = lines.iter().rposition(|line| !line.is_empty() && !is_quoted(line));
    let end = last_own.map_or(0, |last| last + 1);
    if !lines[end..].iter().any(|line| is_quoted(line)) {
        return lines.len();
    }
    let is_introduction = |line: &&&str| is_match(&HEADER, line) || is_match(&SEPARATOR, line);
    let headers = lines[..end].iter().rev().take_while(is_introduction).count();
    let start = end - headers;
    if headers > 0 && (is_match(&SEPARATOR, lines[start]) || starts_headers(&lines[start..])) {
        return content_end(&lines[..start]);
    }
    // Clients wrap a long attribution. Only the forms with a known first word span lines.
    let starts = (end.saturating_sub(3)..end).rev();
    let mut wrapped = starts.take_while(|&start| !lines[start].is_empty()).filter(|&start| {
        ["On ", "Am ", "在"].iter().any(|word| lines[start].starts_with(word))
            && is_match(&ATTRIBUTION, &lines[start..end].join(" "))
    });
    let single = end.checked_sub(1).filter(|&last| is_match(&ATTRIBUTION, lines[last]));
    wrapped.next().or(single).unwrap_or(end)
}

/// Returns where the signature starts, or the number of lines if there is none.
fn signature_start(lines: &[&str]) -> usize {
    let end = content_end(lines);
    let tail = (end.saturating_sub(SIGNATURE_LINES_MAX)..end).rev();
    let mut own = tail.take_while(|&index| !is_quoted(lines[index]));
    let delimiter = own.find(|&index| lines[index] == "--");
    let device = end.checked_sub(1).filter(|&last| is_match(&DEVICE_SIGNATURE, lines[last]));
    delimiter.or(device).unwrap_or(lines.len())
}
