//! Suggests the servers of a mail address: from a list of providers, from the domain's autoconfig
//! file or MX record, or by trying the conventional names. No credential is sent, and no third party
//! is asked.

use std::sync::LazyLock;
use std::time::Duration;

use futures::future::{join, join_all, join4};
use platform::outbound::address_guard::{AddressPolicy, Guard};
use platform::{Env, Network as _};
use regex::Regex;
use tokio::time::timeout;

use crate::account::mx::mail_exchanger;
use crate::account::settings::parse_address;
use crate::pattern;

/// The deadline of each attempt. All attempts run together.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(3);
const AUTOCONFIG_BYTES_MAX: usize = 64 * 1024;

/// The domains of a provider, its IMAP server, and its SMTP server with the port.
type Provider = (&'static [&'static str], &'static str, &'static str, u16);

/// The providers by the domains of their addresses.
const PROVIDERS: &[Provider] = &[
    (&["gmail.com", "googlemail.com"], "imap.gmail.com", "smtp.gmail.com", 587),
    (&["outlook.com", "hotmail.com"], "outlook.office365.com", "smtp-mail.outlook.com", 587),
    (&["yahoo.com", "ymail.com"], "imap.mail.yahoo.com", "smtp.mail.yahoo.com", 465),
    (&["icloud.com", "me.com", "mac.com"], "imap.mail.me.com", "smtp.mail.me.com", 587),
    (&["fastmail.com", "fastmail.fm"], "imap.fastmail.com", "smtp.fastmail.com", 465),
    (&["zoho.com", "zohomail.com"], "imap.zoho.com", "smtp.zoho.com", 465),
    (&["gmx.de", "gmx.net", "gmx.at", "gmx.ch"], "imap.gmx.net", "mail.gmx.net", 587),
    (&["web.de"], "imap.web.de", "smtp.web.de", 587),
    (&["t-online.de"], "secureimap.t-online.de", "securesmtp.t-online.de", 465),
    (&["posteo.de", "posteo.net"], "posteo.de", "posteo.de", 465),
    (&["qq.com", "foxmail.com"], "imap.qq.com", "smtp.qq.com", 465),
    (&["163.com"], "imap.163.com", "smtp.163.com", 465),
    (&["126.com"], "imap.126.com", "smtp.126.com", 465),
];
/// The providers that host other domains, by the domains of their MX servers.
const HOSTS: &[Provider] = &[
    (&["google.com", "googlemail.com"], "imap.gmail.com", "smtp.gmail.com", 587),
    (&["outlook.com", "mx.microsoft"], "outlook.office365.com", "smtp.office365.com", 587),
    (&["messagingengine.com"], "imap.fastmail.com", "smtp.fastmail.com", 465),
    (&["zoho.com"], "imappro.zoho.com", "smtppro.zoho.com", 465),
    (&["zoho.eu"], "imappro.zoho.eu", "smtppro.zoho.eu", 465),
    (&["ionos.de", "kundenserver.de"], "imap.ionos.de", "smtp.ionos.de", 465),
    (&["ionos.com", "1and1.com"], "imap.ionos.com", "smtp.ionos.com", 465),
    (&["rzone.de"], "imap.strato.de", "smtp.strato.de", 465),
    (&["mailbox.org"], "imap.mailbox.org", "smtp.mailbox.org", 465),
    (&["mail.ovh.net"], "ssl0.ovh.net", "ssl0.ovh.net", 465),
    (&["gandi.net"], "mail.gandi.net", "mail.gandi.net", 465),
    (&["hostinger.com"], "imap.hostinger.com", "smtp.hostinger.com", 465),
    (&["privateemail.com"], "mail.privateemail.com", "mail.privateemail.com", 465),
    (&["qq.com"], "imap.exmail.qq.com", "smtp.exmail.qq.com", 465),
    (&["mxhichina.com", "qiye.aliyun.com"], "imap.qiye.aliyun.com", "smtp.qiye.aliyun.com", 465),
];

static SERVER: LazyLock<Regex> = LazyLock::new(|| {
    pattern(r#"(?s)<(?:incoming|outgoing)Server\s+type=["'](\w+)["']\s*>(.*?)</\w+Server>"#)
});

/// A mail server that encrypts its connections.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SuggestedServer {
    /// The host name.
    pub host: String,
    /// The port.
    pub port: u16,
    /// `tls` or `starttls`.
    pub security: &'static str,
}

/// The servers of a mailbox.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Suggestion {
    /// The IMAP server.
    pub incoming: SuggestedServer,
    /// The SMTP server.
    pub outgoing: SuggestedServer,
    /// True if nothing confirms that both servers exist.
    pub is_guess: bool,
}

fn server(host: &str, port: u16) -> SuggestedServer {
    let security = if matches!(port, 993 | 465) { "tls" } else { "starttls" };
    SuggestedServer { host: host.to_owned(), port, security }
}

fn find_provider(providers: &[Provider], matches: impl Fn(&str) -> bool) -> Option<Suggestion> {
    let &(_, imap, smtp, smtp_port) =
        providers.iter().find(|(domains, ..)| domains.iter().copied().any(&matches))?;
    let outgoing = server(smtp, smtp_port);
    Some(Suggestion { incoming: server(imap, 993), outgoing, is_guess: false })
}

/// Returns the servers of the provider to which an MX server belongs.
pub(crate) fn host_of(exchanger: &str) -> Option<Suggestion> {
    find_provider(HOSTS, |domain| exchanger.ends_with(&format!(".{domain}")))
}

async fn hosted(env: &Env, domain: &str) -> Option<Suggestion> {
    let exchanger = timeout(ATTEMPT_TIMEOUT, mail_exchanger(env, domain)).await.ok()??;
    host_of(&exchanger)
}

/// Suggests the servers of an address within 3 seconds. Returns `None` if the address is malformed.
pub async fn suggest_servers(
    env: &Env,
    address: &str,
    allows_private_host: bool,
) -> Option<Suggestion> {
    let domain = parse_address(address)?.domain().to_ascii_lowercase();
    if let Some(known) = find_provider(PROVIDERS, |known| known == domain) {
        return Some(known);
    }
    let policy = AddressPolicy::of(allows_private_host);
    let guard = Guard::new(env, policy);
    let [imap, smtp, mail] = ["imap", "smtp", "mail"].map(|name| format!("{name}.{domain}"));
    let incoming = [server(&imap, 993), server(&mail, 993), server(&imap, 143), server(&mail, 143)];
    let outgoing = [server(&smtp, 587), server(&smtp, 465), server(&mail, 587), server(&mail, 465)];
    let (published, host, open_incoming, open_outgoing) = join4(
        autoconfig(env, &domain, policy),
        hosted(env, &domain),
        first_open(&guard, &incoming),
        first_open(&guard, &outgoing),
    )
    .await;
    Some(published.or(host).unwrap_or_else(|| Suggestion {
        is_guess: open_incoming.is_none() || open_outgoing.is_none(),
        incoming: open_incoming.unwrap_or_else(|| server(&imap, 993)),
        outgoing: open_outgoing.unwrap_or_else(|| server(&smtp, 587)),
    }))
}

/// Returns the first candidate that accepts a connection.
async fn first_open(guard: &Guard, candidates: &[SuggestedServer]) -> Option<SuggestedServer> {
    let mut attempts = Vec::new();
    for candidate in candidates {
        attempts.push(is_open(guard, format!("{}:{}", candidate.host, candidate.port)));
    }
    let position = join_all(attempts).await.into_iter().position(|is_open| is_open)?;
    candidates.get(position).cloned()
}

async fn is_open(guard: &Guard, address: String) -> bool {
    matches!(timeout(ATTEMPT_TIMEOUT, guard.dial(&address)).await, Ok(Ok(_)))
}

/// Reads the file in Thunderbird's autoconfig format that a domain can publish.
async fn autoconfig(env: &Env, domain: &str, policy: AddressPolicy) -> Option<Suggestion> {
    let builder = platform::outbound::http::client(env, "ca_file", "", policy).await.ok()?;
    let client = builder.timeout(ATTEMPT_TIMEOUT).build().ok()?;
    let own_host = format!("https://autoconfig.{domain}/mail/config-v1.1.xml");
    let well_known = format!("https://{domain}/.well-known/autoconfig/mail/config-v1.1.xml");
    let (first, second) =
        join(fetch(&client, &own_host, domain), fetch(&client, &well_known, domain)).await;
    first.or(second)
}

async fn fetch(client: &reqwest::Client, url: &str, domain: &str) -> Option<Suggestion> {
    let response = client.get(url).send().await.ok()?;
    let body = platform::outbound::http::read_body(response, AUTOCONFIG_BYTES_MAX).await.ok()?;
    parse_autoconfig(&String::from_utf8_lossy(&body), domain)
}

pub(crate) fn parse_autoconfig(xml: &str, domain: &str) -> Option<Suggestion> {
    let find = |kind: &str| {
        let mut listed = SERVER.captures_iter(xml).filter(|found| &found[1] == kind);
        listed.find_map(|found| parse_server(&found[2], domain))
    };
    Some(Suggestion { incoming: find("imap")?, outgoing: find("smtp")?, is_guess: false })
}

fn parse_server(xml: &str, domain: &str) -> Option<SuggestedServer> {
    let security = match element(xml, "socketType")? {
        "SSL" => "tls",
        "STARTTLS" => "starttls",
        _ => return None,
    };
    let host = element(xml, "hostname")?.replace("%EMAILDOMAIN%", domain);
    let is_name = host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-".contains(&byte));
    let port = element(xml, "port")?.parse().ok()?;
    (is_name && (1..=253).contains(&host.len())).then_some(SuggestedServer { host, port, security })
}

fn element<'x>(xml: &'x str, name: &str) -> Option<&'x str> {
    let (_, rest) = xml.split_once(format!("<{name}>").as_str())?;
    Some(rest.split_once('<')?.0.trim())
}

/// Returns true for a lowercase domain of a known provider at which anyone can have an address.
pub fn is_public_provider(domain: &str) -> bool {
    PROVIDERS.iter().any(|(domains, ..)| domains.contains(&domain))
}
