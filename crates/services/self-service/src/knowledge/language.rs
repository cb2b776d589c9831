//! Normalizes language tags, and chooses an article's language for a reader.

use kit::wording::locales;

const TAG_BYTES_MAX: usize = 35;

/// Returns a tag in its conventional case, such as `zh-Hans` or `en-GB`, or `None` if it is not one.
pub(crate) fn normalize(tag: &str) -> Option<String> {
    let mut parts = Vec::new();
    for part in tag.split(['-', '_']) {
        let is_alphabetic = part.bytes().all(|byte| byte.is_ascii_alphabetic());
        let is_alphanumeric = part.bytes().all(|byte| byte.is_ascii_alphanumeric());
        let lower = part.to_ascii_lowercase();
        parts.push(match (parts.is_empty(), part.len()) {
            (true, 2..=3) if is_alphabetic => lower,
            (false, 2) if is_alphabetic => part.to_ascii_uppercase(),
            (false, 4) if is_alphabetic => part[..1].to_ascii_uppercase() + &lower[1..],
            (false, 3..=8) if is_alphanumeric => lower,
            _ => return None,
        });
    }
    (tag.len() <= TAG_BYTES_MAX).then(|| parts.join("-"))
}

/// Returns a language's name in that language, or else its tag. Articles may have languages without a
/// catalog.
pub(crate) fn name(tag: &str) -> String {
    let regional = || {
        let (language, region) = tag.split_once('-')?;
        Some(format!("{} ({region})", known_name(language)?))
    };
    known_name(tag).map(str::to_owned).or_else(regional).unwrap_or_else(|| tag.to_owned())
}

fn known_name(tag: &str) -> Option<&'static str> {
    match tag {
        _ if locales::languages().contains(&tag) => Some(locales::text(tag, "languageName")),
        "pt" => Some("Português"),
        "zh" => Some("中文"),
        "zh-CN" => Some("简体中文"),
        "zh-TW" => Some("繁體中文"),
        _ => None,
    }
}

/// Returns the value of the `dir` attribute for a normalized tag.
pub(crate) fn direction(tag: &str) -> &'static str {
    match tag.split('-').next() {
        Some("ar" | "ckb" | "dv" | "fa" | "he" | "ps" | "ur" | "yi") => "rtl",
        _ => "ltr",
    }
}

/// Returns the available language that suits a reader best. `wanted` is in order of preference.
/// Without any agreement, that is English, or else the first one.
pub(crate) fn choose<'a>(wanted: &[String], available: &[&'a str]) -> Option<&'a str> {
    let mut wanted = wanted.iter().map(String::as_str).chain(["en"]);
    let best = wanted.find_map(|tag| locales::best_match(tag, available.iter().copied()));
    available.get(best.unwrap_or(0)).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reader_gets_the_closest_language() {
        let available = ["de", "en", "zh-Hans", "zh-Hant"];
        for (wanted, expected) in
            [("ZH_tw", "zh-Hant"), ("zh", "zh-Hans"), ("de-AT", "de"), ("fr", "en")]
        {
            let wanted = [normalize(wanted).unwrap()];
            assert_eq!(choose(&wanted, &available), Some(expected));
        }
        for invalid in ["", "e", "en-", "en.x", "en-好a", "images"] {
            assert_eq!(normalize(invalid), None, "{invalid}");
        }
    }
}
