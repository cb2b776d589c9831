//! Generates the configuration of a stock Asterisk 20 or 22 from the templates in `asterisk/`.
//!
//! Two files belong to the operator and are never generated: `asterisk.conf`, which names the
//! directories, and the optional `pjsip_local.conf`, which has the carrier's credentials.

use std::net::Ipv4Addr;

use ports::requests::errors::field_invalid;
use proto_api::v1::Refusal;
use ring::digest::{SHA256, digest};

/// The SIP header in which a node presents [`sip_key`].
pub(crate) const KEY_HEADER: &str = "X-Antiphon-Key";

const NETWORKS_MAX: usize = 64;
const HEADER: &str = "; Written by `antiphon voice config`, which overwrites any changes.\n\n";
const TEMPLATES: [(&str, &str); 10] = [
    ("ari.conf", include_str!("../../asterisk/ari.conf")),
    ("extensions.conf", include_str!("../../asterisk/extensions.conf")),
    ("http.conf", include_str!("../../asterisk/http.conf")),
    ("indications.conf", include_str!("../../asterisk/indications.conf")),
    ("logger.conf", include_str!("../../asterisk/logger.conf")),
    ("modules.conf", include_str!("../../asterisk/modules.conf")),
    ("musiconhold.conf", include_str!("../../asterisk/musiconhold.conf")),
    ("pjsip.conf", include_str!("../../asterisk/pjsip.conf")),
    ("res_http_media_cache.conf", include_str!("../../asterisk/res_http_media_cache.conf")),
    ("rtp.conf", include_str!("../../asterisk/rtp.conf")),
];
/// Files that Asterisk expects. Empty ones select the defaults, and replace a package's samples,
/// which may turn on the manager interface or call records.
const EMPTY_FILES: [&str; 10] = [
    "acl.conf",
    "ccss.conf",
    "cdr.conf",
    "cel.conf",
    "features.conf",
    "manager.conf",
    "pjproject.conf",
    "stasis.conf",
    "udptl.conf",
    "websocket_client.conf",
];

/// What differs between installations. A network is an IPv4 address or a CIDR block.
#[derive(Clone)]
pub struct Options {
    /// Asterisk's own address, on which SIP and ARI listen.
    pub address: Ipv4Addr,
    /// The port for SIP over UDP and TCP.
    pub sip_port: u16,
    /// The port for ARI.
    pub ari_port: u16,
    /// The first and last UDP port for audio. A channel takes two.
    pub rtp_ports: (u16, u16),
    /// The password of the ARI user.
    pub password: String,
    /// The networks from which nodes connect.
    pub nodes: Vec<String>,
    /// The `host` or `host:port` to which outbound calls go.
    pub trunk: String,
    /// The networks from which inbound calls come. If empty, they come from the trunk's host.
    pub trunk_sources: Vec<String>,
    /// The public address, if Asterisk is behind NAT.
    pub external_address: Option<Ipv4Addr>,
    /// The networks, besides those of the nodes, that Asterisk reaches without NAT.
    pub local_networks: Vec<String>,
}

impl Options {
    /// Checks that the options can work, and that none can add a line to a file.
    ///
    /// # Errors
    /// Returns `FIELD_INVALID` with the name of the field.
    pub fn check(&self) -> Result<(), Refusal> {
        let require = |is_valid: bool, field: &str, problem: &str| {
            if is_valid { Ok(()) } else { Err(field_invalid(field, problem)) }
        };
        let is_specific = !self.address.is_unspecified();
        require(is_specific, "address", "must be an address of Asterisk's machine")?;
        require(self.sip_port > 0, "sip_port", "must not be 0")?;
        let is_free = self.ari_port > 0 && self.ari_port != self.sip_port;
        require(is_free, "ari_port", "must not be 0 or the SIP port")?;
        let (first, last) = self.rtp_ports;
        let is_range = first >= 1_024 && first < last;
        require(is_range, "rtp_ports", "must be a rising range that starts at 1024 or above")?;
        let is_password =
            (16..=128).contains(&self.password.len()) && consists_of(&self.password, "_.~+/=-");
        require(is_password, "password", "must have 16 to 128 letters, digits or _.~+/=-")?;
        require(is_host_and_port(&self.trunk), "trunk", "must be HOST or HOST:PORT")?;
        require(!self.nodes.is_empty(), "nodes", "is required")?;
        let lists = [
            ("nodes", &self.nodes),
            ("trunk_sources", &self.trunk_sources),
            ("local_networks", &self.local_networks),
        ];
        for (field, networks) in lists {
            let is_valid =
                networks.len() <= NETWORKS_MAX && networks.iter().all(|text| is_network(text));
            require(is_valid, field, "must have at most 64 IPv4 addresses or CIDR blocks")?;
        }
        Ok(())
    }
}

/// Returns the name and content of each file. The options must have passed [`Options::check`].
pub fn render(options: &Options) -> Vec<(String, String)> {
    let values = placeholders(options);
    let empty = EMPTY_FILES.map(|name| (name, ""));
    let mut files = Vec::new();
    for (name, template) in TEMPLATES.into_iter().chain(empty) {
        let mut content = format!("{HEADER}{template}");
        for (placeholder, value) in &values {
            content = content.replace(&["{{", *placeholder, "}}"].concat(), value);
        }
        files.push((name.to_owned(), content));
    }
    files
}

/// Derives the key that identifies a node's `INVITE`. SIP is not encrypted, so the key must not
/// reveal the password.
pub(crate) fn sip_key(password: &str) -> String {
    kit::hex(digest(&SHA256, format!("sip:{password}").as_bytes()).as_ref())
}

fn placeholders(options: &Options) -> Vec<(&'static str, String)> {
    let address = options.address;
    let trunk_sources = if options.trunk_sources.is_empty() {
        options.trunk.split(':').next().unwrap_or_default().to_owned()
    } else {
        options.trunk_sources.join(",")
    };
    let mut nat = Vec::new();
    let mut ice_host_candidates = String::new();
    if let Some(external) = options.external_address {
        nat.push(format!("external_signaling_address = {external}"));
        nat.push(format!("external_media_address = {external}"));
        // Asterisk rewrites only those addresses in SDP that are local themselves.
        nat.push(format!("local_net = {address}"));
        let networks = options.nodes.iter().chain(&options.local_networks);
        nat.extend(networks.map(|network| format!("local_net = {network}")));
        ice_host_candidates = format!("{address} => {external},include_local_address");
    }
    vec![
        ("address", address.to_string()),
        ("sip_port", options.sip_port.to_string()),
        ("ari_port", options.ari_port.to_string()),
        ("rtp_first", options.rtp_ports.0.to_string()),
        ("rtp_last", options.rtp_ports.1.to_string()),
        ("password", options.password.clone()),
        ("key_header", KEY_HEADER.to_owned()),
        ("key", sip_key(&options.password)),
        ("nodes", options.nodes.join(",")),
        ("trunk", options.trunk.clone()),
        ("trunk_sources", trunk_sources),
        ("nat", nat.join("\n")),
        ("ice_host_candidates", ice_host_candidates),
    ]
}

fn consists_of(text: &str, punctuation: &str) -> bool {
    let is_allowed =
        |character: char| character.is_ascii_alphanumeric() || punctuation.contains(character);
    !text.is_empty() && text.chars().all(is_allowed)
}

fn is_host_and_port(text: &str) -> bool {
    let (host, port) = text.split_once(':').unwrap_or((text, "5060"));
    let is_port = consists_of(port, "") && port.parse::<u16>().is_ok_and(|port| port > 0);
    host.len() <= 253 && consists_of(host, ".-") && is_port
}

fn is_network(text: &str) -> bool {
    let (address, prefix) = text.split_once('/').unwrap_or((text, "32"));
    let is_prefix = consists_of(prefix, "") && prefix.parse::<u8>().is_ok_and(|bits| bits <= 32);
    address.parse::<Ipv4Addr>().is_ok() && is_prefix
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::asterisk::ari::{BROWSER_CONTEXT, ECHO_EXTENSION, ENTRY_APPLICATION, TRUNK_CONTEXT};

    fn options() -> Options {
        Options {
            address: Ipv4Addr::new(10, 0, 0, 5),
            sip_port: 5060,
            ari_port: 8088,
            rtp_ports: (10_000, 19_999),
            password: "correct-horse-battery".into(),
            nodes: vec!["10.0.0.0/24".into(), "10.1.0.7".into()],
            trunk: "sip.example.com:5070".into(),
            trunk_sources: Vec::new(),
            external_address: None,
            local_networks: Vec::new(),
        }
    }

    fn file(options: &Options, name: &str) -> String {
        render(options).into_iter().find(|file| file.0 == name).unwrap().1
    }

    #[test]
    fn every_placeholder_is_filled_and_the_operators_files_are_left_alone() {
        options().check().unwrap();
        for (name, content) in render(&options()) {
            assert!(!content.contains("{{"), "{name}");
            assert!(name != "asterisk.conf" && name != "pjsip_local.conf");
            assert_eq!(content.contains(&options().password), name == "ari.conf");
        }
    }

    #[test]
    fn the_dialplan_has_the_names_that_the_controller_expects_and_never_dials() {
        let dialplan = file(&options(), "extensions.conf");
        assert!(dialplan.contains(&format!("[{TRUNK_CONTEXT}]")));
        assert!(dialplan.contains(&format!("[{BROWSER_CONTEXT}]\nexten => {ECHO_EXTENSION},")));
        assert!(dialplan.contains(&format!("Stasis({ENTRY_APPLICATION})")));
        assert!(!dialplan.contains("Dial("));
    }

    #[test]
    fn only_nodes_and_the_trunk_are_admitted() {
        let sip = file(&options(), "pjsip.conf");
        assert!(sip.contains("deny = 0.0.0.0/0\npermit = 10.0.0.0/24,10.1.0.7\n"));
        assert!(sip.contains("match = sip.example.com\n"));
    }

    #[test]
    fn the_external_address_is_announced_to_the_trunk_and_to_browsers() {
        let external_address = Some(Ipv4Addr::new(203, 0, 113, 7));
        let options = Options { external_address, ..options() };
        let sip = file(&options, "pjsip.conf");
        assert!(sip.contains("external_media_address = 203.0.113.7\nlocal_net = 10.0.0.5\n"));
        assert!(file(&options, "rtp.conf").contains("10.0.0.5 => 203.0.113.7,"));
    }

    #[test]
    fn options_that_cannot_work_or_would_add_a_line_are_refused() {
        let cases = [
            ("address", Options { address: Ipv4Addr::UNSPECIFIED, ..options() }),
            ("ari_port", Options { ari_port: 5060, ..options() }),
            ("rtp_ports", Options { rtp_ports: (20_000, 10_000), ..options() }),
            ("password", Options { password: "0123456789abcdef;".into(), ..options() }),
            ("trunk", Options { trunk: "a\n#exec b".into(), ..options() }),
            ("nodes", Options { nodes: Vec::new(), ..options() }),
            ("nodes", Options { nodes: vec!["10.0.0.0/33".into()], ..options() }),
            ("trunk_sources", Options { trunk_sources: vec!["10.0.0.1\n".into()], ..options() }),
        ];
        for (field, options) in cases {
            assert!(options.check().unwrap_err().message.starts_with(field), "{field}");
        }
    }
}
