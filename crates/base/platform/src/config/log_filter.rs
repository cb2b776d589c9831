//! The syntax of a log filter, as used by `log.level` and by runtime overrides.

use types::text::suggest::nearest;

/// Maximum filter length in bytes, enough for about twenty module directives.
pub const FILTER_BYTES_MAX: usize = 512;
/// Maximum number of directives in a filter. Each is matched once against every call site.
const DIRECTIVES_MAX: usize = 32;
/// The valid level names.
const LEVELS: [&str; 6] = ["off", "error", "warn", "info", "debug", "trace"];

/// Splits a comma-separated filter into its `LEVEL` and `MODULE=LEVEL` directives.
///
/// # Errors
/// The message names the invalid directive and suggests a correction.
pub fn directives(text: &str) -> Result<Vec<&str>, String> {
    if text.len() > FILTER_BYTES_MAX {
        let bytes = text.len();
        return Err(format!("the filter is {bytes} bytes long; the limit is {FILTER_BYTES_MAX}"));
    }
    let directives: Vec<&str> = text.split(',').map(str::trim).collect();
    if directives.len() > DIRECTIVES_MAX {
        let count = directives.len();
        return Err(format!("the filter has {count} directives; the limit is {DIRECTIVES_MAX}"));
    }
    directives.iter().try_for_each(|part| check_directive(part))?;
    Ok(directives)
}

/// Validates one directive. A bare word must be a level. Otherwise `EnvFilter` would treat it as a
/// module name, enable all of that module's events and silence everything else.
fn check_directive(part: &str) -> Result<(), String> {
    match part.split_once('=') {
        None if part.is_empty() => Err("the filter has an empty directive".to_owned()),
        None if is_level(part) => Ok(()),
        None => Err(format!("`{part}` is neither a level nor MODULE=LEVEL{}", level_hint(part))),
        Some((module, _)) if !is_module(module) => {
            Err(format!("in `{part}`, `{module}` is not a valid module name"))
        }
        Some((_, level)) if !is_level(level) => {
            Err(format!("in `{part}`, `{level}` is not a valid level{}", level_hint(level)))
        }
        Some(_) => Ok(()),
    }
}

fn is_level(word: &str) -> bool {
    LEVELS.iter().any(|level| level.eq_ignore_ascii_case(word))
}

fn is_module(word: &str) -> bool {
    let is_name_char =
        |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b':' | b'-');
    !word.is_empty() && word.bytes().all(is_name_char)
}

fn level_hint(word: &str) -> String {
    match nearest(word, LEVELS) {
        Some(level) => format!("; did you mean {level}?"),
        None => format!("; valid levels are {}", LEVELS.join(", ")),
    }
}
