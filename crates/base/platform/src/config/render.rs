//! Renders the declared keys for operators: as a commented TOML file and as a Markdown page.

use crate::config::Config;
use crate::config::keys::{self, Key};
use crate::config::layers::to_table;
use crate::config::sections::SECTIONS;

/// The width at which descriptions are wrapped.
const LINE_WIDTH: usize = 100;

const TOML_HEADER: &str = "\
# Antiphon node configuration.
#
# Flags override environment variables (ANTIPHON_SITE_NAME sets site.name), which override this
# file, which overrides the defaults shown below. A running node reloads the file on SIGHUP and
# applies the keys marked (live). All other keys take effect after a restart.
";

const REFERENCE_HEADER: &str = "\
# Node configuration

<!-- Generated from crates/base/platform/src/config/sections.rs by `UPDATE_DOCS=1 cargo test -p platform`. -->

A node reads one TOML file. Flags override environment variables, which override the file, which
overrides the defaults. In an environment variable or a flag, separate list items with commas.
The variables that Kubernetes and Docker links inject for other services are ignored.

A running node reloads the file on SIGHUP or `antiphon config reload` and applies the keys marked
(live). All other keys take effect after a restart.

`antiphon config default` prints a commented file to start from, `antiphon config check` validates a
configuration, and `antiphon config show` prints each value with its source.
";

/// Renders a file that sets every key to its default.
pub(crate) fn default_toml() -> String {
    let mut text = TOML_HEADER.to_owned();
    for section in SECTIONS {
        text += &format!("\n[{}]\n", section.name);
        for key in section.keys {
            text += &wrap("# ", &key.description().replace('`', ""));
            text += &format!("{} = {}\n", key.name, default_value(key));
        }
    }
    text
}

/// Renders the reference page.
pub(crate) fn reference() -> String {
    let mut text = REFERENCE_HEADER.to_owned();
    for section in SECTIONS {
        text += &format!("\n## `[{}]`\n\n{}\n", section.name, section.summary);
        for key in section.keys {
            text += &format!(
                "\n### `{}`\n\n{}\n- Value: {}\n- Default: `{}`\n- Environment variable: `{}`\n",
                key.path(),
                wrap("", &key.description()),
                key.value_type.phrase(),
                default_value(key),
                keys::env_name(key.section, key.name),
            );
        }
    }
    text
}

fn default_value(key: &Key) -> String {
    let defaults = to_table(&Config::default());
    key.value_in(&defaults).map(ToString::to_string).unwrap_or_default()
}

/// Breaks `text` into lines that start with `prefix`.
fn wrap(prefix: &str, text: &str) -> String {
    let mut lines: Vec<String> = Vec::new();
    for word in text.split_whitespace() {
        match lines.last_mut() {
            Some(line) if line.len() + word.len() < LINE_WIDTH => line.extend([" ", word]),
            _ => lines.push(format!("{prefix}{word}")),
        }
    }
    lines.join("\n") + "\n"
}
