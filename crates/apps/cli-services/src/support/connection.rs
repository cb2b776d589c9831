//! Creates the API client that CLI commands use to connect to a cluster.
//!
//! The token is `--token`, or else the one saved in the context, or else `dev` if every address is
//! a loopback address. A saved token is never sent to an `--addr` outside its context. Plain text
//! leaves this machine only if the user wrote `http://`.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use client::{BoxIo, Client, ClientDeps, Options};
use platform::outbound::address_guard::Guard;
use platform::outbound::proxy::Scheme;

use crate::support::OutputFormat;
use crate::support::args::{AddrArgs, ConnectionArgs};
use crate::support::contexts::{Contexts, Token};
use crate::support::error::CliError;

/// The default API address: the first node on this machine.
pub const DEFAULT_ADDR: &str = "127.0.0.1:7400";
/// The total time allowed for a call, including retries. It exceeds two leader elections under the
/// longest Raft timeouts that a cluster can use.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
const HTTP: &str = "http://";
const HTTPS: &str = "https://";

/// An API client and the output format that the user selected.
pub struct CliConnection {
    /// The client for the selected cluster.
    pub client: Client,
    /// The value of `--output`.
    pub output: OutputFormat,
}

impl CliConnection {
    /// Creates a client for the cluster that `args` select. It connects on the first call.
    pub fn from_args(args: &ConnectionArgs) -> Result<Self, CliError> {
        Ok(Self { client: connect(&args.nodes)?, output: args.output })
    }

    /// Like [`Self::from_args`], for calls that a node may take up to `timeout` to answer. A stream
    /// tries to reconnect for just as long.
    pub fn with_timeout(args: &ConnectionArgs, timeout: Duration) -> Result<Self, CliError> {
        let target = Target::from_args(&args.nodes)?;
        let options = Options {
            call_budget: timeout,
            attempt_timeout: timeout,
            retry_for: timeout,
            ..Options::default()
        };
        Ok(Self { client: target.connect_to(&target.addresses, options)?, output: args.output })
    }
}

/// Creates a client for the cluster that `args` select.
pub fn connect(args: &AddrArgs) -> Result<Client, CliError> {
    Target::from_args(args)?.connect()
}

/// Creates a client that tries each address once, for a command that can do without a cluster.
pub fn connect_without_retries(args: &AddrArgs) -> Result<Client, CliError> {
    let target = Target::from_args(args)?;
    let options = Options {
        call_budget: CALL_TIMEOUT,
        attempts: u32::try_from(target.addresses.len()).unwrap_or(u32::MAX),
        ..Options::default()
    };
    target.connect_to(&target.addresses, options)
}

/// The cluster that a command connects to, and the credential to use there.
#[derive(Debug)]
pub struct Target {
    /// The addresses as the user wrote them, in order of preference.
    pub addresses: Vec<String>,
    token: Option<Token>,
    /// The name of the context that the token comes from.
    context: Option<String>,
    ca_pem: Option<Vec<u8>>,
}

impl Target {
    /// Combines the command line with the saved contexts. With both `--addr` and `--token`, a
    /// context only supplies the CA, so the command also works if the contexts cannot be read.
    pub fn from_args(args: &AddrArgs) -> Result<Self, CliError> {
        let is_optional = !args.addr.is_empty() && args.token.is_some() && args.context.is_none();
        if is_optional {
            Self::resolve(args, &Contexts::load().unwrap_or_default())
        } else {
            Self::resolve(args, &Contexts::load()?)
        }
    }

    /// Creates a target without a credential.
    pub fn anonymous(addresses: Vec<String>, ca_file: Option<&Path>) -> Result<Self, CliError> {
        let read = |file| std::fs::read(file).map_err(|error| CliError::unreadable(file, &error));
        Ok(Self { addresses, token: None, context: None, ca_pem: ca_file.map(read).transpose()? })
    }

    fn resolve(args: &AddrArgs, saved: &Contexts) -> Result<Self, CliError> {
        let args = &saved.respell(args);
        let name = args.context.as_ref().or_else(|| saved.matching(&args.addr));
        let context = name.map(|name| saved.get(name)).transpose()?;
        let addresses = match context {
            Some(context) => context.addresses_for(&args.addr),
            None if args.addr.is_empty() => vec![DEFAULT_ADDR.to_owned()],
            None => args.addr.clone(),
        };
        let given = args.token.clone().filter(|token| !token.0.is_empty());
        if given.is_none() && context.is_some_and(|context| !context.has_all(&addresses)) {
            let message = "--addr has an address that is not in the context";
            return Err(CliError::usage(message).with_hint(
                "antiphon login --addr HOST:PORT,... with every address of the cluster",
            ));
        }
        let saved_token = context.and_then(|context| context.token.clone());
        let is_local = addresses.iter().all(|address| is_loopback(address));
        let dev = is_local.then(|| Token(auth::DEV_TOKEN.to_owned()));
        let ca_file = args.ca_file.as_deref();
        let ca_file = ca_file.or_else(|| context?.ca_file.as_deref());
        Ok(Self {
            context: name.filter(|_| given.is_none() && saved_token.is_some()).cloned(),
            token: given.or(saved_token).or(dev),
            ..Self::anonymous(addresses, ca_file)?
        })
    }

    /// Returns true if the token comes from a context and every address uses TLS. A plain-text
    /// address may be a tunnel, and the cluster's own addresses may then lead elsewhere from here.
    pub fn may_save_fallbacks(&self) -> bool {
        let has_tls = |address: &String| self.endpoint(address).starts_with(HTTPS);
        self.context.is_some() && self.addresses.iter().all(has_tls)
    }

    /// Replaces the fallbacks of the session's context with those of `origins` that have TLS.
    pub fn save_fallbacks(&self, origins: impl Iterator<Item = String>) -> Result<(), CliError> {
        let mut saved = Contexts::load()?;
        let context = self.context.as_ref().and_then(|name| saved.contexts.get_mut(name));
        // Another command may have signed in elsewhere meanwhile.
        let Some(context) = context.filter(|context| context.token == self.token) else {
            return Ok(());
        };
        let mut fallbacks = Vec::new();
        for origin in origins.filter(|origin| origin.starts_with(HTTPS)) {
            let address = parse_address(&origin);
            if !context.addresses.contains(&address) && !fallbacks.contains(&address) {
                fallbacks.push(address);
            }
        }
        if fallbacks == context.fallbacks {
            return Ok(());
        }
        context.fallbacks = fallbacks;
        saved.save()
    }

    /// Returns the CA certificates to trust instead of the system's, in the PEM format.
    pub fn ca_pem(&self) -> Option<&[u8]> {
        self.ca_pem.as_deref()
    }

    /// Creates a client with the CLI's usual timeout.
    pub fn connect(&self) -> Result<Client, CliError> {
        let options = Options { call_budget: CALL_TIMEOUT, ..Options::default() };
        self.connect_to(&self.addresses, options)
    }

    /// Creates a client for `addresses`, which must be this target's own or those that its cluster
    /// reports for its nodes.
    pub fn connect_to(&self, addresses: &[String], options: Options) -> Result<Client, CliError> {
        let options = Options {
            learn_endpoints: options.learn_endpoints && self.may_learn_endpoints(),
            ca_pem: self.ca_pem.clone(),
            ..options
        };
        let endpoints = addresses.iter().map(|address| self.endpoint(address));
        let uses_tls = endpoints.clone().any(|endpoint| endpoint.starts_with(HTTPS));
        let scheme = if uses_tls { Scheme::Https } else { Scheme::Http };
        let dial = move |address: String| async move {
            let connection = Guard::for_command_line().connect(scheme, &address).await?;
            Ok(Box::new(connection) as BoxIo)
        };
        let deps = ClientDeps { dial: Arc::new(dial), ..ClientDeps::default() };
        let client = Client::connect_with(endpoints, options, deps)
            .map_err(|error| CliError::usage(error.message).with_hint("--addr HOST:PORT"))?;
        match &self.token {
            Some(token) => client
                .with_token(&token.0)
                .map_err(|error| CliError::usage(error.message).with_hint("antiphon login")),
            None => Ok(client),
        }
    }

    /// Returns true if the SDK may also use the addresses that nodes advertise. Through a tunnel on
    /// loopback, it would send the token to them in plain text.
    fn may_learn_endpoints(&self) -> bool {
        let is_dev = (self.token.as_ref()).is_some_and(|token| token.0 == auth::DEV_TOKEN);
        let is_safe = |address: &String| {
            address.starts_with(HTTP) || self.endpoint(address).starts_with(HTTPS)
        };
        is_dev || (self.context.is_none() && self.addresses.iter().all(is_safe))
    }

    /// Returns `address` in the SDK's form: `https://host:port` for TLS, or else `host:port`.
    pub fn endpoint(&self, address: &str) -> String {
        let host = host_and_port(address);
        // An address that the cluster reported has no scheme, and inherits that of the first one.
        let mut given = self.addresses.iter().map(String::as_str);
        let written = if host == address && !given.clone().any(|own| own == address) {
            given.next().unwrap_or(address)
        } else {
            address
        };
        if is_plain(written, host, self.ca_pem.is_some()) {
            host.to_owned()
        } else {
            format!("{HTTPS}{host}")
        }
    }
}

/// Returns true if `host` is reached in plain text, with the scheme of `written`.
fn is_plain(written: &str, host: &str, has_ca: bool) -> bool {
    written.starts_with(HTTP) || (!written.starts_with(HTTPS) && is_loopback(host) && !has_ca)
}

/// Returns true if two addresses name the same host and port, and agree on TLS.
pub(crate) fn is_same_endpoint(one: &str, other: &str, has_ca: bool) -> bool {
    let endpoint = |address: &str| {
        let host = host_and_port(address).to_ascii_lowercase();
        let numeric = host.strip_prefix("localhost:").map(|port| format!("127.0.0.1:{port}"));
        (is_plain(address, &host, has_ca), numeric.unwrap_or(host))
    };
    endpoint(one) == endpoint(other)
}

/// Returns an address with its port, and without the path of a page. A domain name alone stands for
/// HTTPS. Anything else is returned as it is, for the SDK to check.
pub fn parse_address(typed: &str) -> String {
    let typed = typed.trim();
    let rest = host_and_port(typed);
    let authority = rest.split(['/', '?', '#']).next().unwrap_or(rest);
    let scheme = &typed[..typed.len() - rest.len()];
    let has_port = authority.rsplit(']').next().is_some_and(|end| end.contains(':'));
    let is_domain = platform::config::certifiable_host(&format!("{HTTPS}{authority}")).is_some();
    match scheme {
        "" if typed.contains("://") => typed.to_owned(),
        _ if has_port => format!("{scheme}{authority}"),
        HTTP => format!("{HTTP}{authority}:80"),
        "" if !is_domain => typed.to_owned(),
        _ => format!("{HTTPS}{authority}:443"),
    }
}

/// Removes the scheme from an address.
pub fn host_and_port(address: &str) -> &str {
    let rest = address.strip_prefix(HTTPS).or(address.strip_prefix(HTTP));
    rest.unwrap_or(address)
}

fn is_loopback(address: &str) -> bool {
    platform::config::is_loopback_address(host_and_port(address))
}

/// Returns true if a link opens only on the machine that serves it.
pub fn is_local_link(url: &str) -> bool {
    let address = platform::config::host_and_port(url).map(|(host, port)| format!("{host}:{port}"));
    address.is_some_and(|address| is_loopback(&address))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::support::contexts::Context;

    fn resolve(addr: &[&str], context: Option<&str>) -> Result<Target, CliError> {
        let prod = Context {
            addresses: vec!["a:1".to_owned(), "b:1".to_owned()],
            token: Some(Token("saved-secret".to_owned())),
            ..Context::default()
        };
        let saved = Contexts {
            current: Some("prod".to_owned()),
            contexts: [("prod".to_owned(), prod)].into(),
        };
        let args = AddrArgs {
            addr: addr.iter().map(|&address| address.to_owned()).collect(),
            context: context.map(str::to_owned),
            ..AddrArgs::default()
        };
        Target::resolve(&args, &saved)
    }

    fn token(addr: &[&str]) -> Option<String> {
        resolve(addr, None).unwrap().token.map(|token| token.0)
    }

    #[test]
    fn saved_token_is_sent_only_to_the_addresses_of_its_context() {
        assert_eq!(token(&[]).unwrap(), "saved-secret");
        assert_eq!(token(&["b:1"]).unwrap(), "saved-secret");
        assert_eq!(token(&["a:1", "c:1"]), None);
        assert_eq!(token(&["http://a:1"]), None);
        assert!(resolve(&["c:1"], Some("prod")).is_err());
        let target = resolve(&[], None).unwrap();
        assert!(!target.may_learn_endpoints());
        assert!(!format!("{target:?}").contains("secret"));
    }

    #[test]
    fn other_spelling_of_an_address_is_signed_in_only_if_it_is_the_same_endpoint() {
        for (signed_in, given, is_same) in [
            ("http://127.0.0.1:1", "127.0.0.1:1", true),
            ("127.0.0.1:1", "http://127.0.0.1:1", true),
            ("http://localhost:1", "127.0.0.1:1", true),
            ("https://a.example:1", "A.example:1", true),
            ("http://127.0.0.1:1", "127.0.0.1:2", false),
            ("http://localhost:1", "127.0.0.2:1", false),
            ("https://127.0.0.1:1", "127.0.0.1:1", false),
            ("https://a.example:1", "http://a.example:1", false),
            ("http://a.example:1", "a.example:1", false),
        ] {
            let token = Some(Token("saved".to_owned()));
            let addresses = vec![signed_in.to_owned()];
            let context = Context { addresses, token: token.clone(), ..Context::default() };
            let saved = Contexts { current: None, contexts: [("prod".to_owned(), context)].into() };

            let args = AddrArgs { addr: vec![given.to_owned()], ..AddrArgs::default() };
            let target = Target::resolve(&args, &saved).unwrap();

            assert_eq!(target.token == token, is_same, "{given} after {signed_in}");
            assert_eq!(target.addresses, [if is_same { signed_in } else { given }]);
        }
    }

    #[test]
    fn given_token_keeps_the_ca_of_the_context() {
        let ca_file = tempfile::NamedTempFile::new().unwrap();
        let prod = Context {
            addresses: vec!["a:1".to_owned()],
            ca_file: Some(ca_file.path().to_owned()),
            ..Context::default()
        };
        let saved = Contexts {
            current: Some("prod".to_owned()),
            contexts: [("prod".to_owned(), prod)].into(),
        };
        for addr in [Vec::new(), vec!["a:1".to_owned()]] {
            let args =
                AddrArgs { addr, token: Some(Token("given".to_owned())), ..AddrArgs::default() };
            let target = Target::resolve(&args, &saved).unwrap();
            assert_eq!(target.token, args.token);
            assert!(target.ca_pem.is_some());
        }
    }

    #[test]
    fn address_of_a_page_is_accepted() {
        for (typed, address) in [
            ("https://support.example.com", "https://support.example.com:443"),
            ("https://support.example.com/setup#ants_1", "https://support.example.com:443"),
            ("support.example.com", "https://support.example.com:443"),
            ("http://localhost:7400/", "http://localhost:7400"),
            ("http://[::1]", "http://[::1]:80"),
            ("10.0.0.1:7400", "10.0.0.1:7400"),
            ("10.0.0.1", "10.0.0.1"),
            ("ftp://a.example:1", "ftp://a.example:1"),
        ] {
            assert_eq!(parse_address(typed), address);
        }
    }

    #[test]
    fn fallbacks_follow_the_contexts_addresses_unless_a_node_is_selected() {
        let (own, fallback) = (vec!["a:1".to_owned()], vec!["b:1".to_owned()]);
        let context =
            Context { addresses: own.clone(), fallbacks: fallback.clone(), ..Context::default() };
        assert_eq!(context.addresses_for(&[]), ["a:1", "b:1"]);
        assert_eq!(context.addresses_for(&own), ["a:1", "b:1"]);
        assert_eq!(context.addresses_for(&fallback), ["b:1"]);
        assert!(context.has_all(&fallback));
    }

    #[test]
    fn link_is_local_only_if_its_host_is_loopback() {
        for url in ["http://localhost:7400/welcome#a", "https://127.0.0.2/", "http://[::1]/a"] {
            assert!(is_local_link(url), "{url}");
        }
        for url in ["https://localhost.example.com/", "https://example.com/localhost", ""] {
            assert!(!is_local_link(url), "{url}");
        }
    }

    #[test]
    fn dev_token_is_tried_only_on_loopback() {
        assert_eq!(token(&["localhost:1", "[::1]:2"]).unwrap(), "dev");
        assert_eq!(token(&["127.0.0.1:1", "10.0.0.1:1"]), None);
        assert_eq!(token(&["localhost:1@example.com:1"]), None);
    }

    #[test]
    fn plain_text_leaves_the_machine_only_on_request() {
        let endpoint = |given, address| resolve(&[given], None).unwrap().endpoint(address);
        assert_eq!(endpoint("c:1", "c:1"), "https://c:1");
        assert_eq!(endpoint("127.0.0.1:1", "127.0.0.1:1"), "127.0.0.1:1");
        assert_eq!(endpoint("127.0.0.1:1", "d:1"), "https://d:1");
        assert_eq!(endpoint("http://c:1", "http://c:1"), "c:1");
        assert_eq!(endpoint("http://c:1", "d:1"), "d:1");
        assert_eq!(endpoint("https://c:1", "[::1]:1"), "https://[::1]:1");
    }
}
