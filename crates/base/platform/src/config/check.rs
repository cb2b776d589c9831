//! Semantic validation of a node configuration.
//!
//! Reports every problem, each with its key and a suggested fix. `layers` reports unknown keys and
//! type errors. Problems that depend on the machine are detected at startup.

use std::fmt;
use std::net::SocketAddr;

use crate::config::address::{ADDRESS_BYTES_MAX, dial_problem, ip_problem};
use crate::config::{Config, keys, log_filter, security};

/// The valid values of `cluster.profile`.
pub(crate) const TIMING_PROFILES: &[&str] = &["", "dedicated", "lan", "regional", "global"];
/// Maximum length of a cluster, site, region or node name in bytes, the same as for every other ID.
const NAME_BYTES_MAX: usize = 128;

/// A configuration problem that prevents the node from starting.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigProblem {
    /// The affected key, as `section.key`.
    pub key: String,
    /// What is wrong and how to fix it, as one sentence without a trailing period.
    pub message: String,
}

impl fmt::Display for ConfigProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.key, self.message)
    }
}

pub(super) fn problems(config: &Config) -> Vec<ConfigProblem> {
    let mut found = Vec::new();
    check_names(config, &mut found);
    security::check(config, &mut found);
    check_addresses(config, &mut found);
    check_origins(config, &mut found);
    check_port_conflicts(config, &mut found);
    check_services(config, &mut found);
    check_ranges(config, &mut found);
    if let Err(reason) = log_filter::directives(&config.log.level) {
        push(&mut found, "log.level", reason);
    }
    found
}

pub(crate) fn push(found: &mut Vec<ConfigProblem>, key: &str, message: impl Into<String>) {
    found.push(ConfigProblem { key: key.to_owned(), message: message.into() });
}

fn check_names(config: &Config, found: &mut Vec<ConfigProblem>) {
    if config.site.name.is_empty() {
        push(
            found,
            "site.name",
            "is required; set it in the configuration file, with --site, or with ANTIPHON_SITE_NAME",
        );
    } else if let Some(problem) = name_problem(&config.site.name) {
        push(found, "site.name", problem);
    } else if let Some(problem) = name_problem(&config.node_name()) {
        push(found, "node.name", problem);
    }
    if config.cluster.name.is_empty() {
        push(found, "cluster.name", "must not be empty");
    } else if let Some(problem) = name_problem(&config.cluster.name) {
        push(found, "cluster.name", problem);
    }
    if let Some(problem) = name_problem(&config.site.region) {
        push(found, "site.region", problem);
    }
    if config.node.data_dir.is_empty() {
        push(found, "node.data_dir", "must not be empty");
    }
    let profile = &config.cluster.profile;
    if !TIMING_PROFILES.contains(&profile.as_str()) {
        push(
            found,
            "cluster.profile",
            format!("\"{profile}\" is not one of dedicated, lan, regional, global"),
        );
    }
    for address in &config.cluster.join {
        if let Some(problem) = dial_problem(address) {
            push(found, "cluster.join", format!("\"{address}\" {problem}"));
        }
    }
}

/// Returns the reason why a name cannot be stored, if there is one.
fn name_problem(name: &str) -> Option<String> {
    if name.len() > NAME_BYTES_MAX {
        return Some(format!("is longer than {NAME_BYTES_MAX} bytes"));
    }
    let message = "contains a control character or another character that is not allowed";
    name.contains(char::is_control).then(|| message.to_owned())
}

fn check_addresses(config: &Config, found: &mut Vec<ConfigProblem>) {
    let listen = &config.listen;
    let each =
        [("api", listen.api, &listen.advertise_api), ("peer", listen.peer, &listen.advertise_peer)];
    for (name, address, advertised) in each {
        let key = format!("listen.advertise_{name}");
        if advertised.is_empty() {
            if let Some(problem) = ip_problem(address.ip()) {
                push(found, &key, format!("is required because {address} {problem}"));
            }
        } else if let Some(problem) = dial_problem(advertised) {
            push(found, &key, format!("\"{advertised}\" {problem}"));
        }
    }
    let [api, peer] = each.map(|(_, address, advertised)| {
        if advertised.is_empty() { address.to_string() } else { advertised.to_lowercase() }
    });
    let is_advertised = !listen.advertise_api.is_empty() || !listen.advertise_peer.is_empty();
    if is_advertised && api == peer {
        let message = format!("{peer} is also advertised as the API address; use separate ports");
        push(found, "listen.advertise_peer", message);
    }
}

fn check_origins(config: &Config, found: &mut Vec<ConfigProblem>) {
    let allowed = config.cors.allowed_origins.iter();
    let allowed = allowed.map(|origin| ("cors.allowed_origins", origin));
    let own =
        [("cluster.address", &config.cluster.address), ("site.address", &config.site.address)];
    for (key, origin) in allowed.chain(own.into_iter().filter(|(_, url)| !url.is_empty())) {
        if !is_origin(origin) {
            let message = format!(
                "\"{origin}\" is not a valid origin; use https://host or https://host:port, \
                 without a wildcard or a path"
            );
            push(found, key, message);
        }
    }
}

fn check_port_conflicts(config: &Config, found: &mut Vec<ConfigProblem>) {
    let listen = &config.listen;
    match listen.admin() {
        Ok(Some(admin)) => {
            for (name, other) in [("api", listen.api), ("peer", listen.peer)] {
                if same_port(admin, other) {
                    let message = format!("{admin} is already used by listen.{name}");
                    push(found, "listen.admin", message);
                }
            }
        }
        Ok(None) => {}
        Err(_) => {
            let message = format!("\"{}\" is not of the form address:port", listen.admin);
            push(found, "listen.admin", message);
        }
    }
    if listen.sip().is_err() {
        let message = format!("\"{}\" is not of the form address:port", listen.sip);
        push(found, "listen.sip", message);
    }
    if same_port(listen.api, listen.peer) {
        push(found, "listen.peer", format!("{} is already used by listen.api", listen.peer));
    }
}

fn check_services(config: &Config, found: &mut Vec<ConfigProblem>) {
    let (telemetry, intake) = (&config.telemetry, &config.intake);
    check_service("telemetry.otlp", &telemetry.otlp, &telemetry.otlp_ca_file, found);
    check_service("intake.hook", &intake.hook, &intake.hook_ca_file, found);
}

/// Validates the URL of an external service. Its CA file is configured under `key` with the suffix
/// `_ca_file`.
fn check_service(key: &str, address: &str, ca_file: &str, found: &mut Vec<ConfigProblem>) {
    let has_scheme = |scheme| address.strip_prefix(scheme).is_some_and(is_host_and_port);
    if !ca_file.is_empty() && !address.starts_with("https://") {
        let message = format!(
            "requires an https://host:port address in {key}; set one or leave this key empty"
        );
        push(found, &format!("{key}_ca_file"), message);
    }
    if address.is_empty() || has_scheme("http://") || has_scheme("https://") {
        return;
    }
    // The part before `@` may be a secret, so reject the address without echoing it.
    let message = if address.contains('@') {
        "must not contain a user name or password, because operators can view it; use only \
             http://host:port or https://host:port"
            .to_owned()
    } else {
        format!("\"{address}\" is not of the form http://host:port or https://host:port")
    };
    push(found, key, message);
}

fn check_ranges(config: &Config, found: &mut Vec<ConfigProblem>) {
    // JSON can represent every `u64`, which a TOML value cannot.
    let values = serde_json::to_value(config).unwrap_or_default();
    for key in keys::all() {
        if let Some((min, max)) = key.range
            && let Some(value) = values[key.section][key.name].as_u64()
            && !(min..=max).contains(&value)
        {
            let message = format!("{value} is out of range; it must be between {min} and {max}");
            push(found, &key.path(), message);
        }
    }
}

fn same_port(a: SocketAddr, b: SocketAddr) -> bool {
    let is_wildcard = a.ip().is_unspecified() || b.ip().is_unspecified();
    let overlap = a.ip() == b.ip() || (is_wildcard && a.is_ipv4() == b.is_ipv4());
    overlap && a.port() == b.port() && a.port() != 0
}

/// Returns true if `text` is an origin exactly as browsers serialize it. Any other spelling would
/// never match a request.
#[must_use]
pub fn is_origin(text: &str) -> bool {
    let Some((scheme, host)) = text.split_once("://") else {
        return false;
    };
    let default_port = match scheme {
        "https" => ":443",
        "http" => ":80",
        _ => return false,
    };
    let after_host = host.rsplit(']').next().unwrap_or(host);
    let is_valid_host = if after_host.contains(':') {
        is_host_and_port(host) && !host.ends_with(default_port)
    } else {
        is_host_and_port(&format!("{host}:1"))
    };
    is_valid_host
        && host.len() <= ADDRESS_BYTES_MAX
        && !text.bytes().any(|byte| byte.is_ascii_uppercase())
}

fn is_host_and_port(text: &str) -> bool {
    // Other characters could introduce a path or credentials.
    let is_host_char = |letter: char| letter.is_ascii_alphanumeric() || ".-_:[]".contains(letter);
    let is_number = |port: &str| port.bytes().all(|byte| byte.is_ascii_digit());
    text.rsplit_once(':').is_some_and(|(host, port)| {
        !host.is_empty()
            && host.chars().all(is_host_char)
            && is_number(port)
            && port.parse::<u16>().is_ok()
    })
}
