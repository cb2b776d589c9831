//! Replaces the variables in a script's texts. `rpcs/setup.toml` lists them.

use anyhow::Context as _;
use console_page::script::Variables;
use jiff::Timestamp;
use jiff::tz::TimeZone;
use platform::Random;
use ring::hmac;
use serde_json::Value;

const DAY_MS: i64 = 86_400_000;
/// For how long an authenticator app shows each code.
const TOTP_STEP_MS: i64 = 30_000;

/// The values of the variables at one time.
pub struct Values<'a> {
    pub kept: &'a Variables,
    pub now_ms: u64,
    pub random: &'a Random,
}

impl Values<'_> {
    /// Replaces each `${name}`. A string is inserted with JSON's escapes and without its quotes, and
    /// any other value as JSON.
    pub fn fill(&self, template: &str) -> anyhow::Result<String> {
        let mut filled = String::new();
        let mut rest = template;
        while let Some((before, after)) = rest.split_once("${") {
            let (name, after) = after.split_once('}').context("a variable's name has no end")?;
            let value = self.get(name).with_context(|| format!("${{{name}}} has no value"))?;
            let json = value.to_string();
            filled += before;
            filled += if value.is_string() { &json[1..json.len() - 1] } else { &json };
            rest = after;
        }
        Ok(filled + rest)
    }

    fn get(&self, name: &str) -> Option<Value> {
        if let Some(value) = self.kept.get(name) {
            return Some(value.clone());
        }

        if let Some(reference) = name.strip_prefix("query:") {
            let (url, parameter) = reference.split_once(':')?;
            let mut pairs = self.kept.get(url)?.as_str()?.split(['?', '&']);
            return pairs
                .find_map(|pair| pair.strip_prefix(parameter)?.strip_prefix('='))
                .map(Value::from);
        }

        let (name, offset) = match name.find(['+', '-']) {
            Some(sign) => (&name[..sign], name[sign..].parse::<i64>().ok()?),
            None => (name, 0),
        };
        let now_ms = i64::try_from(self.now_ms).ok()?;
        match name {
            "uuid" => Some(self.random.uuid().into()),
            "now_ms" => Some((now_ms + offset).into()),
            "today" => {
                let time = Timestamp::from_millisecond(now_ms + offset * DAY_MS).ok()?;
                Some(time.to_zoned(TimeZone::UTC).date().to_string().into())
            }
            _ => {
                let secret = self.kept.get(name.strip_prefix("totp:")?)?.as_str()?;
                let secret = data_encoding::BASE32_NOPAD.decode(secret.as_bytes()).ok()?;
                Some(totp_code(&secret, now_ms / TOTP_STEP_MS + offset).into())
            }
        }
    }
}

/// Returns the code that an authenticator app shows in a time step (RFC 6238).
fn totp_code(secret: &[u8], step: i64) -> String {
    let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, secret);
    let tag = hmac::sign(&key, &step.to_be_bytes());
    let tag = tag.as_ref();
    let at = usize::from(tag[tag.len() - 1] & 0xf);
    let number = u32::from_be_bytes([tag[at] & 0x7f, tag[at + 1], tag[at + 2], tag[at + 3]]);
    format!("{:06}", number % 1_000_000)
}

#[cfg(test)]
mod tests {
    use console_page::script::variables;
    use serde_json::json;

    use super::*;

    fn fill(template: &str) -> anyhow::Result<String> {
        let kept = variables(json!({"text": "a \"b\"\n", "object": {"size": 1}}));
        Values { kept: &kept, now_ms: 59_000, random: &Random::from_seed(1) }.fill(template)
    }

    #[test]
    fn filled_request_is_json() {
        let filled = fill(r#"{"text": "${text}", "object": ${object}}"#).unwrap();
        let parsed: Value = serde_json::from_str(&filled).unwrap();
        assert_eq!(parsed, json!({"text": "a \"b\"\n", "object": {"size": 1}}));
    }

    #[test]
    fn times_take_an_offset() {
        assert_eq!(fill("${now_ms-9000} ${today+31}").unwrap(), "50000 1970-02-01");
    }

    #[test]
    fn unknown_variable_is_an_error() {
        assert_eq!(fill("${ticket}").unwrap_err().to_string(), "${ticket} has no value");
    }
}
