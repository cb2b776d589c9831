//! Interprets and validates the keys for TLS, proxies, webhook networks and single sign-on.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::{IpNet, Ipv4Net, Ipv6Net};

use crate::config::check::{ConfigProblem, push};
use crate::config::{Config, OidcConfig, TlsConfig, is_loopback_address};

/// The valid values of `tls.api`.
pub(crate) const API_TLS_CHOICES: &[&str] = &["auto", "files", "acme", "cluster", "proxy"];
const LOOPBACK_NETWORKS: [IpNet; 2] = [
    IpNet::V4(Ipv4Net::new_assert(Ipv4Addr::new(127, 0, 0, 0), 8)),
    IpNet::V6(Ipv6Net::new_assert(Ipv6Addr::LOCALHOST, 128)),
];

/// Where the API port's certificate comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ApiTlsMode {
    /// The node serves plain text, on loopback or behind a proxy that terminates TLS.
    Plain,
    /// The operator provides the certificate and key as files.
    Files,
    /// A certificate authority issues the certificate by ACME.
    Acme,
    /// The cluster's CA issues the certificate.
    Cluster,
}

impl TlsConfig {
    /// Returns how the API port is encrypted, with `auto` resolved.
    #[must_use]
    pub fn api_mode(&self) -> ApiTlsMode {
        match self.api.as_str() {
            "acme" => ApiTlsMode::Acme,
            "cluster" => ApiTlsMode::Cluster,
            "proxy" => ApiTlsMode::Plain,
            "auto" if self.cert_file.is_empty() => ApiTlsMode::Plain,
            _ => ApiTlsMode::Files,
        }
    }
}

impl Config {
    /// Returns the networks whose `X-Forwarded-For` is believed: those in `proxy.trusted`, and
    /// loopback in proxy mode. Entries that validation rejects are left out.
    #[must_use]
    pub fn trusted_proxies(&self) -> Vec<IpNet> {
        let listed = self.proxy.trusted.iter().filter_map(|entry| parse_network(entry));
        let local = LOOPBACK_NETWORKS.into_iter().filter(|_| self.tls.api == "proxy");
        listed.chain(local).collect()
    }

    fn has_reachable_api(&self) -> bool {
        !self.listen.api.ip().to_canonical().is_loopback()
    }

    /// Returns true if other machines can reach the API port and no choice about TLS has been made.
    #[must_use]
    pub fn needs_api_tls_choice(&self) -> bool {
        let is_undecided = self.tls.api == "auto" && self.tls.cert_file.is_empty();
        is_undecided && self.has_reachable_api()
    }
}

/// Parses a network in CIDR notation, or a single IP address.
#[must_use]
pub fn parse_network(text: &str) -> Option<IpNet> {
    let single = || text.parse::<IpAddr>().ok().map(IpNet::from);
    text.parse().ok().or_else(single)
}

pub(crate) fn check(config: &Config, found: &mut Vec<ConfigProblem>) {
    check_tls(config, found);
    check_oidc(&config.oidc, found);
    check_bucket(&config.attachments, found);
    check_proxy(config, found);
}

fn check_proxy(config: &Config, found: &mut Vec<ConfigProblem>) {
    if config.tls.api == "proxy" && config.has_reachable_api() && config.proxy.trusted.is_empty() {
        let message = format!(
            "is required if tls.api is \"proxy\" and the API listens on {}, or all visitors would \
             count as one; set it to the proxy's address, or to 127.0.0.1 if the proxy connects \
             through loopback",
            config.listen.api
        );
        push(found, "proxy.trusted", message);
    }
    for entry in config.proxy.trusted.iter().filter(|entry| parse_network(entry).is_none()) {
        let message = format!("\"{entry}\" is not an IP address or a network such as 10.0.0.0/8");
        push(found, "proxy.trusted", message);
    }
}

fn check_bucket(config: &crate::config::AttachmentsConfig, found: &mut Vec<ConfigProblem>) {
    if config.bucket.is_empty() {
        return;
    }
    let is_name = |text: &str| {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b".-_/".contains(&byte);
        text.starts_with(|c: char| c.is_ascii_alphanumeric()) && text.bytes().all(is_allowed)
    };
    let mut require = |is_valid: bool, key, message: &str| {
        if !is_valid {
            push(found, key, message.to_owned());
        }
    };
    require(
        config.bucket.strip_prefix("s3://").is_some_and(is_name),
        "attachments.bucket",
        "must have the form s3://BUCKET or s3://BUCKET/PREFIX",
    );
    require(
        config.endpoint.is_empty() || crate::config::is_origin(&config.endpoint),
        "attachments.endpoint",
        "must be an origin such as https://s3.example.com",
    );
    require(is_name(&config.region), "attachments.region", "must be a name such as eu-central-1");
    require(
        is_name(&config.access_key_id),
        "attachments.access_key_id",
        "must be the ID of an access key if attachments.bucket is set",
    );
}

fn check_tls(config: &Config, found: &mut Vec<ConfigProblem>) {
    let tls = &config.tls;
    if !API_TLS_CHOICES.contains(&tls.api.as_str()) {
        let choices = API_TLS_CHOICES.join(", ");
        return push(found, "tls.api", format!("\"{}\" is not one of {choices}", tls.api));
    }
    if config.needs_api_tls_choice() {
        let message = format!(
            "{} is reachable from other machines and needs TLS; set tls.cert_file and \
             tls.key_file to use your own certificate, tls.api = \"cluster\" to use one from the \
             cluster's CA, or tls.api = \"proxy\" if a proxy terminates TLS",
            config.listen.api
        );
        push(found, "listen.api", message);
    }
    if tls.api_mode() == ApiTlsMode::Acme {
        if crate::config::certifiable_host(&config.api_origin(config.listen.api)).is_none() {
            let message = "must have a public DNS name, such as support.example.com:443, if \
                           tls.api is \"acme\"";
            push(found, "listen.advertise_api", message);
        }
        if !tls.acme_directory.starts_with("https://") {
            push(found, "tls.acme_directory", "must be an https:// URL");
        }
    }
    let uses_files = tls.api_mode() == ApiTlsMode::Files;
    for (key, file) in [("tls.cert_file", &tls.cert_file), ("tls.key_file", &tls.key_file)] {
        if uses_files && file.is_empty() {
            push(found, key, "is required to serve TLS from files");
        } else if !uses_files && !file.is_empty() {
            let message = "has no effect; set tls.api = \"files\" and both files, or remove it";
            push(found, key, message);
        }
    }
}

fn check_oidc(oidc: &OidcConfig, found: &mut Vec<ConfigProblem>) {
    if oidc.issuer.is_empty() {
        if *oidc != OidcConfig::default() {
            push(found, "oidc.issuer", "is required if other oidc keys are set");
        }
        return;
    }
    if !is_issuer(&oidc.issuer) {
        // The value is not echoed, because it may contain a password.
        let message = "must be an https:// URL without credentials, a query or a fragment; \
                       http:// is allowed only for a loopback address";
        push(found, "oidc.issuer", message);
    }
    if oidc.client_id.is_empty() {
        push(found, "oidc.client_id", "is required if oidc.issuer is set");
    }
    let groups = [&oidc.admin_groups, &oidc.supervisor_groups, &oidc.agent_groups];
    if groups.iter().all(|groups| groups.is_empty()) {
        let message = "admits no users; set oidc.admin_groups, oidc.supervisor_groups or \
                       oidc.agent_groups";
        push(found, "oidc.issuer", message);
    }
}

fn is_issuer(url: &str) -> bool {
    let Some((scheme, rest)) = url.split_once("://") else {
        return false;
    };
    let host = rest.split('/').next().unwrap_or_default();
    let is_loopback = is_loopback_address(host) || is_loopback_address(&format!("{host}:80"));
    let is_forbidden = |letter: char| "@?#\\".contains(letter) || !letter.is_ascii_graphic();
    !host.is_empty()
        && !rest.contains(is_forbidden)
        && (scheme == "https" || (scheme == "http" && is_loopback))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn problem_keys(change: impl FnOnce(&mut Config)) -> Vec<String> {
        let (mut config, mut found) = (Config::default(), Vec::new());
        change(&mut config);
        check(&config, &mut found);
        found.into_iter().map(|problem| problem.key).collect()
    }

    #[test]
    fn certificate_and_key_files_are_set_together() {
        let only_certificate = problem_keys(|config| config.tls.cert_file = "a.pem".into());
        assert_eq!(only_certificate, ["tls.key_file"]);
        let only_key = problem_keys(|config| config.tls.key_file = "a.pem".into());
        assert_eq!(only_key, ["tls.key_file"]);
        let neither = problem_keys(|config| config.tls.api = "files".into());
        assert_eq!(neither, ["tls.cert_file", "tls.key_file"]);
    }

    #[test]
    fn acme_needs_a_public_host_name() {
        let keys = |address: &str| {
            problem_keys(|config| {
                config.tls.api = "acme".into();
                config.listen.advertise_api = address.into();
            })
        };
        assert!(keys("support.example.com:443").is_empty());
        for address in ["", "localhost:443", "192.0.2.1:443", "[2001:db8::1]:443"] {
            assert_eq!(keys(address), ["listen.advertise_api"], "{address}");
        }
    }

    #[test]
    fn networks_are_addresses_or_cidr_blocks() {
        let keys = problem_keys(|config| {
            config.proxy.trusted = vec!["10.0.0.0/8".into(), "::1".into(), "lb.example".into()];
        });
        assert_eq!(keys, ["proxy.trusted"]);
    }

    #[test]
    fn proxy_mode_trusts_loopback_and_needs_any_other_proxy_listed() {
        let trusts = |config: &Config, address: &str| {
            let address: IpAddr = address.parse().unwrap();
            config.trusted_proxies().iter().any(|network| network.contains(&address))
        };
        let mut config = Config::default();
        assert!(!trusts(&config, "127.0.0.1"));
        config.tls.api = "proxy".into();
        assert!(trusts(&config, "127.0.0.1") && trusts(&config, "::1"));
        assert!(!trusts(&config, "10.0.0.2"));

        let keys = |listen: &str, trusted: &[&str]| {
            problem_keys(|config| {
                config.tls.api = "proxy".into();
                config.listen.api = listen.parse().unwrap();
                config.proxy.trusted = trusted.iter().map(|entry| (*entry).to_owned()).collect();
            })
        };
        assert!(keys("127.0.0.1:7400", &[]).is_empty());
        assert_eq!(keys("0.0.0.0:7400", &[]), ["proxy.trusted"]);
        assert!(keys("0.0.0.0:7400", &["10.0.0.2"]).is_empty());
    }

    #[test]
    fn issuer_needs_https_unless_it_is_on_loopback() {
        for valid in ["https://id.example/realms/a", "http://127.0.0.1:9000", "http://localhost"] {
            assert!(is_issuer(valid), "{valid}");
        }
        for invalid in ["id.example", "http://id.example", "https://a:b@id.example", "https://"] {
            assert!(!is_issuer(invalid), "{invalid}");
        }
    }
}
