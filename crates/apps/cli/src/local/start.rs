//! `antiphon start`: creates a single node or joins a new site to a cluster, and runs the node.
//!
//! It is `init --single-node` or `join`, and then `serve`, with defaults that let a cluster grow. The
//! flags are saved in the configuration file. The node runs in the foreground, or as the installed
//! [`service`].
//!
//! Invariant: a service never creates a node. Its empty directory is usually a missing volume.

use std::io::{self, IsTerminal as _, Write as _};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::unix::process::parent_id;
use std::path::{Path, PathBuf};

use admin::cluster_keys::Invitation;
use cli_services::support::error::{CliError, Exit};
use platform::Env;
use platform::config::{Config, ConfigOrigin, LayeredConfig};
use platform::real::Threads;
use rustix::net::{AddressFamily, SocketType, socket, sockopt};
use server::{InitOptions, JoinTokens, NodeError};
use tempfile::NamedTempFile;
use toml_edit::{DocumentMut, Item, Value};

use crate::args::{NodeConfigArgs, StartArgs};
use crate::local::settings::{self, ConfigLayers};
use crate::local::{greeting, is_member, node_failure, process, service};

const DEFAULT_DIR: &str = "antiphon-data";
const SITE: &str = "main";
/// The name of the node at [`SITE`]. It leaves out the site, which is likely to be renamed.
const NODE: &str = "n1";
const HTTPS_PORT: u16 = 443;
/// The lowest port that needs no privilege.
const UNPRIVILEGED_PORT_MIN: u16 = 1024;
/// Variables that systemd, supervisord and OpenRC set for the processes that they run.
const SERVICE_VARIABLES: [&str; 4] =
    ["INVOCATION_ID", "NOTIFY_SOCKET", "SUPERVISOR_ENABLED", "RC_SVCNAME"];

/// Where a node keeps its data and its configuration.
struct Home {
    dir: PathBuf,
    file: PathBuf,
}

impl Home {
    fn of_service() -> Self {
        Self {
            dir: service::DATA_DIR.into(),
            file: Path::new(service::CONFIG_DIR).join(settings::CONFIG_FILE),
        }
    }

    fn in_dir(dir: &Path) -> io::Result<Self> {
        let dir = std::path::absolute(dir)?;
        Ok(Self { file: dir.join(settings::CONFIG_FILE), dir })
    }

    fn load(&self, set: Vec<String>) -> Result<(NodeConfigArgs, LayeredConfig), CliError> {
        let node = NodeConfigArgs {
            config: Some(self.file.clone()),
            data: Some(self.dir.display().to_string()),
            set,
            ..NodeConfigArgs::default()
        };
        let layered = settings::load_new(&node, &[])?;
        Ok((node, layered))
    }
}

/// Runs a node until it receives a termination signal or fails, or starts it as the service.
pub fn start(args: &StartArgs) -> Result<Exit, CliError> {
    if args.prepare_service {
        return prepare(args, &Home::of_service()).map(|_| Exit::Ok);
    }
    // A trial in the current directory keeps its data when it gets a host name.
    let is_for_service =
        args.data.is_none() && service::is_available() && !is_member(Path::new(DEFAULT_DIR));
    let home = if is_for_service {
        Home::of_service()
    } else {
        Home::in_dir(args.data.as_deref().unwrap_or(Path::new(DEFAULT_DIR)))?
    };
    if !is_member(&home.dir) {
        refuse_under_service_manager(args, &home.dir)?;
    }
    let result = if is_for_service {
        check_ports(args, &home).and_then(|()| service::start())
    } else {
        check_ports(args, &home).and_then(|()| run(&home, &prepare(args, &home)?))
    };
    result.map_err(|failure| match failure.reason.as_deref() {
        Some("ADDRESS_UNAVAILABLE") => failure.with_hint(
            "the same command with --port PORT; to use port 443, stop the program that has it, or \
             run with sudo",
        ),
        _ => failure,
    })
}

/// Refuses to create a new cluster for a service. Joining is safe, because a token works only once.
fn refuse_under_service_manager(args: &StartArgs, dir: &Path) -> Result<(), CliError> {
    if args.join.is_some() || !is_service() {
        return Ok(());
    }
    let message = format!("{} has no node, and a service never creates one", dir.display());
    Err(CliError::new(message).with_reason("NOT_INITIALIZED").with_exit(Exit::Refused).with_hint(
        "mount the node's volume; for a new node, run this command once from a shell, or use \
         antiphon init --single-node and antiphon serve",
    ))
}

/// Runs the prepared node in the foreground.
fn run(home: &Home, prepared: &LayeredConfig) -> Result<Exit, CliError> {
    let mut unsaved = Vec::from_iter(local_url_key(&prepared.config));
    // The link must not scroll away.
    if io::stderr().is_terminal() && prepared.origin("log.level") == Some(&ConfigOrigin::Default) {
        unsaved.push("log.level=warn".to_owned());
    }
    let (node, layered) = home.load(unsaved)?;
    let layers = ConfigLayers::new(node, Vec::new());
    let say = |text: &str| {
        text.split('\n').for_each(|line| eprintln!("{line}"));
        Ok(())
    };
    process::run(layered, layers, |node| greeting::spawn(node, say))
}

/// Returns the configuration that the flags ask for. Nothing is written.
fn configure(args: &StartArgs, home: &Home) -> Result<LayeredConfig, CliError> {
    let (is_new, dir) = (!home.file.exists(), home.dir.display());
    let invitation = args.invitation()?;
    if is_new && is_member(&home.dir) && invitation.is_none() {
        let message = format!("{dir} has a node whose configuration is elsewhere");
        return Err(CliError::new(message).with_hint("antiphon serve --config FILE"));
    }
    let keys = match invitation {
        Some(invitation) if is_new || !is_member(&home.dir) => {
            let mut set = Vec::from_iter(invitation.settings.iter().map(as_flag));
            set.extend(args.set.clone());
            let invited = home.load(set)?.1.config;
            let own = joining_keys(args, &invited)
                .into_iter()
                .map(|(key, value)| (key.to_owned(), value));
            invitation.settings.into_iter().chain(own).collect()
        }
        _ => {
            let keys = keys(args, &home.load(args.set.clone())?.1.config, is_new);
            Vec::from_iter(keys.into_iter().map(|(key, value)| (key.to_owned(), value)))
        }
    };
    // Of two flags for one key, the later one counts.
    let set = keys.iter().map(as_flag).chain(args.set.clone());
    let (_, layered) = home.load(set.collect())?;
    match layered.config.problems() {
        problems if problems.is_empty() => Ok(layered),
        problems => Err(node_failure(NodeError::Config(problems))),
    }
}

fn as_flag(setting: &(String, String)) -> String {
    let (key, value) = setting;
    format!("{key}={value}")
}

/// Runs `task` with the production environment.
fn with_env<T>(task: impl AsyncFnOnce(&Env) -> Result<T, CliError>) -> Result<T, CliError> {
    let production = server::production(Threads::default())?;
    let result = production.block_on(task(&production.env()));
    process::shutdown_executors(production);
    result
}

/// Checks that a new node will get its ports. A cluster must not gain a member that cannot start.
fn check_ports(args: &StartArgs, home: &Home) -> Result<(), CliError> {
    if is_member(&home.dir) {
        return Ok(());
    }
    let listen = configure(args, home)?.config.listen;
    with_env(async |env| {
        for (key, address) in [("listen.api", listen.api), ("listen.peer", listen.peer)] {
            let listening = env.network.listen(address).await;
            listening.map_err(|source| node_failure(NodeError::Listen { key, address, source }))?;
        }
        Ok(())
    })
}

/// Saves the flags, and makes the directory a node if it is none.
fn prepare(args: &StartArgs, home: &Home) -> Result<LayeredConfig, CliError> {
    let layered = configure(args, home)?;
    let config = &layered.config;
    let save = || {
        save_flags(&home.file, &layered).map_err(|error| CliError::unwritable(&home.file, &error))
    };
    match (args.invitation()?, is_member(&home.dir)) {
        (Some(invitation), true) => check_same_site(&invitation, config).and_then(|()| save())?,
        // A refused command leaves no file behind.
        (Some(invitation), false) => join(invitation, config).and_then(|()| save())?,
        (None, true) => check_site_flag(args, home).and_then(|()| save())?,
        (None, false) if !config.cluster.join.is_empty() => {
            let message = format!("{} is configured to join a cluster", home.file.display());
            return Err(CliError::new(message).with_hint("antiphon start --join TOKEN"));
        }
        (None, false) => {
            // The file comes first, so that an interrupted first run can be repeated.
            save()?;
            let options = InitOptions { single_node: true, ..InitOptions::default() };
            with_env(async |env| server::init(config, env, options).await.map_err(node_failure))?;
            eprintln!("created a new node in {}", home.dir.display());
        }
    }
    Ok(layered)
}

fn join(invitation: Invitation, config: &Config) -> Result<(), CliError> {
    let mut config = config.clone();
    config.cluster.join_token = invitation.token;
    let (site, peer) = (&config.site.name, &config.listen.advertise_peer);
    eprintln!("joining as site {site} through {}", config.cluster.join.join(", "));
    with_env(async |env| {
        if let Err(error) = env.network.resolve(peer).await {
            let failure = CliError::new(format!("the other sites could not find {peer}: {error}"));
            return Err(failure.with_hint("add this server's DNS record, then the same command"));
        }
        server::enroll(&config, env).await.map(drop).map_err(|error| {
            let failure = node_failure(&error);
            match error.reason() {
                "JOIN_TOKEN_INVALID" | "UNAUTHENTICATED" => {
                    failure.with_hint(format!("antiphon site add {site}, for a new command"))
                }
                "UNREACHABLE" => {
                    failure.with_hint("open that port to this server, then the same command")
                }
                _ => failure,
            }
        })
    })
}

/// Refuses to restart a node of another cluster or site in answer to `--join`.
fn check_same_site(invitation: &Invitation, config: &Config) -> Result<(), CliError> {
    let dir = Path::new(&config.node.data_dir);
    let tokens = with_env(async |env| Ok(JoinTokens::load(env, dir).await?))?;
    let site = ("site.name".to_owned(), config.site.name.clone());
    if tokens.is_from_this_cluster(&invitation.token) && invitation.settings.contains(&site) {
        return Ok(());
    }
    let message = format!("{} already has a node of another cluster or site", dir.display());
    let hint = "stop that node, move its data and its antiphon.toml aside, then the same command";
    Err(CliError::new(message).with_reason("DATA_EXISTS").with_exit(Exit::Refused).with_hint(hint))
}

/// Refuses a `--site` that an existing node does not have, and did not have before a rename.
fn check_site_flag(args: &StartArgs, home: &Home) -> Result<(), CliError> {
    let Some(wanted) = &args.site else {
        return Ok(());
    };
    let site_with = |set| home.load(set).map(|(_, layered)| layered.config.site.name);
    let present = site_with(Vec::new())?;
    if site_with(vec![format!("site.name={wanted}")])? == present {
        return Ok(());
    }
    let failure = CliError::new(format!("this node is at site {present}")).with_exit(Exit::Refused);
    Err(failure.with_hint(format!("antiphon site rename {present} {wanted}")))
}

/// Returns true if a service manager or a container runtime has started this process.
#[allow(clippy::disallowed_methods, reason = "the CLI may read environment variables")]
fn is_service() -> bool {
    let own_id = std::process::id();
    let first_command = std::fs::read_to_string("/proc/1/cmdline");
    if own_id == 1 || first_command.is_ok_and(|command| runs_start(&command)) {
        return true;
    }
    // systemd names the process that it has started, which may be a wrapper script.
    let main_id = std::env::var("SYSTEMD_EXEC_PID").ok().and_then(|id| id.parse::<u32>().ok());
    if main_id == Some(own_id) || (main_id == Some(parent_id()) && !io::stdin().is_terminal()) {
        return true;
    }
    // Terminals and CI jobs inherit the variables, so they prove nothing there.
    let is_set = |name: &str| std::env::var_os(name).is_some();
    let has_terminal = std::fs::File::open("/dev/tty").is_ok();
    !has_terminal && !is_set("CI") && SERVICE_VARIABLES.into_iter().any(is_set)
}

/// Returns true if a command line from `/proc` wraps this command, as that of `docker run --init` does.
fn runs_start(command: &str) -> bool {
    command.replace('\0', " ").contains("antiphon start")
}

/// Returns the keys that the flags set, apart from `--set`. `saved` is the file with `--set` applied.
fn keys(args: &StartArgs, saved: &Config, is_new: bool) -> Vec<(&'static str, String)> {
    let mut keys = Vec::new();
    match &args.site {
        Some(site) if is_new => keys.push(("site.name", site.clone())),
        None if is_new && saved.site.name.is_empty() => {
            keys.extend([("site.name", SITE.to_owned()), ("node.name", NODE.to_owned())]);
        }
        _ => {}
    }
    let (mut api, mut peer) = (saved.listen.api, saved.listen.peer);
    let is_peer_set = args.set.iter().any(|set| set.starts_with("listen.peer="));
    if let Some(port) = args.port.filter(|port| is_new && *port >= UNPRIVILEGED_PORT_MIN) {
        keys.push(("listen.admin", format!("127.0.0.1:{}", port + 2)));
        if !is_peer_set {
            peer.set_port(port + 1);
        }
    }
    if let Some(host) = &args.host {
        let is_first_host = saved.listen.advertise_api.is_empty();
        if is_first_host && api.ip().is_loopback() && saved.tls.api != "proxy" {
            api = SocketAddr::new(every_address(), HTTPS_PORT);
        }
        keys.push(("cluster.address", format!("https://{host}")));
        keys.push(("listen.advertise_api", format!("{host}:{HTTPS_PORT}")));
        if saved.tls.api == "auto" && saved.tls.cert_file.is_empty() {
            keys.push(("tls.api", "acme".to_owned()));
        }
        if peer.ip().is_loopback() && saved.listen.advertise_peer.is_empty() && !is_peer_set {
            peer.set_ip(every_address());
        }
        // The node advertises its site's own name in place of this one, as soon as the site has one.
        let advertised = split_port(&saved.listen.advertise_peer).map(|(host, _)| host);
        let previous = split_port(&saved.listen.advertise_api).map(|(host, _)| host);
        if peer.ip().is_unspecified() && (advertised.is_none() || advertised == previous) {
            keys.push(("listen.advertise_peer", format!("{host}:{}", peer.port())));
        }
    }
    api.set_port(args.port.unwrap_or(api.port()));
    if api != saved.listen.api {
        keys.push(("listen.api", api.to_string()));
    }
    if peer != saved.listen.peer {
        keys.push(("listen.peer", peer.to_string()));
    }
    keys
}

/// Returns the keys with which a new site listens where its invitation says that it does.
fn joining_keys(args: &StartArgs, invited: &Config) -> Vec<(&'static str, String)> {
    let listen = &invited.listen;
    let (host, api_port) = split_port(&listen.advertise_api).unwrap_or_default();
    let (_, peer_port) = split_port(&listen.advertise_peer).unwrap_or_default();
    let is_local = platform::config::is_loopback_address(&listen.advertise_api);
    let loopback = host.trim_matches(['[', ']']).parse().unwrap_or(Ipv4Addr::LOCALHOST.into());
    let ip = if is_local { loopback } else { every_address() };
    let mut keys = vec![("listen.peer", SocketAddr::new(ip, peer_port).to_string())];
    let api = match invited.tls.api.as_str() {
        "proxy" if !is_local => listen.api,
        _ => SocketAddr::new(ip, api_port),
    };
    let port = args.port.unwrap_or(api.port());
    keys.push(("listen.api", SocketAddr::new(api.ip(), port).to_string()));
    if let Some(admin) = port.checked_add(2).filter(|_| port >= UNPRIVILEGED_PORT_MIN) {
        keys.push(("listen.admin", format!("127.0.0.1:{admin}")));
    }
    if !is_local && invited.tls.api == "auto" && invited.tls.cert_file.is_empty() {
        keys.push(("tls.api", "acme".to_owned()));
    }
    keys
}

fn split_port(address: &str) -> Option<(&str, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    Some((host, port.parse().ok()?))
}

/// Returns the wildcard address for both IPv6 and IPv4, or for IPv4 if one socket cannot serve both.
fn every_address() -> IpAddr {
    let probe = socket(AddressFamily::INET6, SocketType::STREAM, None);
    match probe.and_then(sockopt::ipv6_v6only) {
        Ok(false) => Ipv6Addr::UNSPECIFIED.into(),
        _ => Ipv4Addr::UNSPECIFIED.into(),
    }
}

/// Writes the values that flags have set to the configuration file, and keeps the rest of it.
fn save_flags(file: &Path, layered: &LayeredConfig) -> io::Result<()> {
    let dir = file.parent().ok_or(io::ErrorKind::InvalidInput)?;
    let saved = if file.exists() { std::fs::read_to_string(file)? } else { String::new() };
    let mut document: DocumentMut = saved.parse().map_err(io::Error::other)?;
    for (key, text, origin) in layered.values() {
        let is_flag = origin == ConfigOrigin::Flag && key != platform::config::JOIN_TOKEN_KEY;
        let Some((section, name)) = key.split_once('.').filter(|_| is_flag) else {
            continue;
        };
        let value: Value = text.parse().map_err(io::Error::other)?;
        let table = document.entry(section).or_insert_with(toml_edit::table);
        table[name] = Item::Value(value.decorated(" ", ""));
    }
    let text = document.to_string();
    if text == saved {
        return Ok(());
    }
    std::fs::create_dir_all(dir)?;
    let mut temporary = NamedTempFile::new_in(dir).map_err(|error| error.kind())?;
    temporary.write_all(text.as_bytes())?;
    temporary.as_file().sync_all()?;
    temporary.persist(file)?;
    std::fs::File::open(dir)?.sync_all()
}

/// Returns the key that names a local node `localhost`, because Google and Microsoft return only there
/// after a mailbox's sign-in. It is not saved, because a later `--host` or `--port` changes the address.
fn local_url_key(config: &Config) -> Option<String> {
    let api = config.listen.api;
    let is_local = config.api_origin(api) == format!("http://127.0.0.1:{}", api.port());
    // Single sign-on returns only to the address that is registered with the provider.
    let may_rename = api.port() != 0 && config.oidc.issuer.is_empty();
    (is_local && may_rename).then(|| format!("listen.advertise_api=localhost:{}", api.port()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn flags(host: Option<&str>, port: Option<u16>) -> StartArgs {
        StartArgs { host: host.map(str::to_owned), port, ..StartArgs::default() }
    }

    /// Returns the flags for a node that exists already.
    fn set(args: &StartArgs, saved: &Config) -> Vec<String> {
        keys(args, saved, false).iter().map(|(key, value)| format!("{key}={value}")).collect()
    }

    #[test]
    fn restart_without_flags_changes_nothing() {
        assert!(keys(&flags(None, None), &Config::default(), false).is_empty());
    }

    #[test]
    fn links_of_a_local_node_use_the_printed_address() {
        let mut config = Config::default();
        config.listen.api = SocketAddr::from((Ipv4Addr::LOCALHOST, 7400));
        assert_eq!(local_url_key(&config).unwrap(), "listen.advertise_api=localhost:7400");
        "https://id.example.com".clone_into(&mut config.oidc.issuer);
        assert_eq!(local_url_key(&config), None);
        config.oidc.issuer.clear();
        "help.example.com:443".clone_into(&mut config.listen.advertise_api);
        assert_eq!(local_url_key(&config), None);
    }

    #[test]
    fn host_name_opens_a_local_node_to_clients_and_other_sites() {
        let expected = [
            "cluster.address=https://help.example.com".to_owned(),
            "listen.advertise_api=help.example.com:443".to_owned(),
            "tls.api=acme".to_owned(),
            "listen.advertise_peer=help.example.com:7401".to_owned(),
            format!("listen.api={}", SocketAddr::new(every_address(), 443)),
            format!("listen.peer={}", SocketAddr::new(every_address(), 7401)),
        ];
        assert_eq!(set(&flags(Some("help.example.com"), None), &Config::default()), expected);
    }

    #[test]
    fn new_site_behind_a_proxy_opens_only_its_peer_port() {
        let mut invited = Config::default();
        "sha.example.com:443".clone_into(&mut invited.listen.advertise_api);
        "sha.example.com:7401".clone_into(&mut invited.listen.advertise_peer);
        let public = |port| SocketAddr::new(every_address(), port).to_string();
        let keys = joining_keys(&StartArgs::default(), &invited);
        assert_eq!(keys[..2], [("listen.peer", public(7401)), ("listen.api", public(443))]);
        "proxy".clone_into(&mut invited.tls.api);
        let keys = joining_keys(&StartArgs::default(), &invited);
        let loopback = "127.0.0.1:7400".to_owned();
        assert_eq!(keys[..2], [("listen.peer", public(7401)), ("listen.api", loopback)]);
    }

    #[test]
    fn container_is_a_service_only_if_it_exists_to_run_the_node() {
        assert!(runs_start("/sbin/docker-init\0--\0/usr/local/bin/antiphon\0start\0"));
        assert!(runs_start("sh\0-c\0antiphon start --data /data\0"));
        assert!(!runs_start("/sbin/docker-init\0--\0bash\0"));
    }

    #[test]
    fn node_behind_a_proxy_stays_on_the_loopback_address() {
        let mut saved = Config::default();
        "proxy".clone_into(&mut saved.tls.api);
        let keys = set(&flags(Some("help.example.com"), None), &saved);
        assert!(!keys.iter().any(|key| key.starts_with("listen.api=") || key.starts_with("tls.")));
    }

    #[test]
    fn flags_are_saved_beside_the_operators_own_lines() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join(settings::CONFIG_FILE);
        std::fs::write(&file, "# Mine.\n[site]\nname = \"fra\"\n").unwrap();
        let set = set(&flags(None, Some(8000)), &Config::default());
        let node = NodeConfigArgs { config: Some(file.clone()), set, ..NodeConfigArgs::default() };
        save_flags(&file, &settings::load_new(&node, &[]).unwrap()).unwrap();
        let text = std::fs::read_to_string(&file).unwrap();
        assert!(text.starts_with("# Mine.\n[site]\nname = \"fra\"\n"), "{text}");
        assert!(text.contains("[listen]\napi = \"127.0.0.1:8000\"\n"), "{text}");
    }
}
