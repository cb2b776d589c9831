//! `antiphon start`: initializes a single node if there is none, and runs it.
//!
//! It is `init --single-node` and `serve` with defaults, so the node can later grow into a cluster.
//! The configuration file is in the data directory, and the flags are saved in it.
//!
//! Invariant: a service never creates a node. Its empty directory is usually a missing volume.

use std::io::{self, IsTerminal as _, Write as _};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::unix::process::parent_id;
use std::path::Path;
use std::time::Duration;

use cli_core::error::{CliError, Exit};
use config::{ApiTlsMode, Config, ConfigOrigin, LayeredConfig};
use platform::real::Threads;
use rustix::net::{AddressFamily, SocketType, socket, sockopt};
use server::{InitOptions, Node, NodeError};
use tempfile::NamedTempFile;
use toml_edit::{DocumentMut, Item, Value};

use crate::args::{NodeConfigArgs, StartArgs};
use crate::local::settings::{self, ConfigLayers};
use crate::local::{is_member, node_failure, process};

const CONFIG_FILE: &str = "antiphon.toml";
const SITE: &str = "main";
const HTTPS_PORT: u16 = 443;
/// The lowest port that needs no privilege.
const UNPRIVILEGED_PORT_MIN: u16 = 1024;
/// Interval between attempts to read whether there is an admin, while the node elects its leaders.
const LEADER_POLL: Duration = Duration::from_millis(200);
/// Variables that systemd, supervisord and OpenRC set for the processes that they run.
const SERVICE_VARIABLES: [&str; 4] =
    ["INVOCATION_ID", "NOTIFY_SOCKET", "SUPERVISOR_ENABLED", "RC_SVCNAME"];

/// Runs a single node until it receives a termination signal or fails.
pub fn start(args: &StartArgs) -> Result<Exit, CliError> {
    let dir = std::path::absolute(&args.data)?;
    if !is_member(&dir) && is_service() {
        let message = format!("{} has no node, and a service never creates one", dir.display());
        return Err(CliError::new(message).with_reason("NOT_INITIALIZED").with_exit(Exit::Refused).with_hint(
            "mount the node's volume; for a new node, run this command once from a shell, or use \
             antiphon init --single-node and antiphon serve",
        ));
    }
    let file = dir.join(CONFIG_FILE);
    let is_new = !file.exists();
    if is_new && is_member(&dir) {
        let message = format!("{} has a node whose configuration is elsewhere", dir.display());
        return Err(CliError::new(message).with_hint("antiphon serve --config FILE"));
    }
    let node = NodeConfigArgs {
        config: Some(file.clone()),
        data: Some(dir.display().to_string()),
        set: args.set.clone(),
        ..NodeConfigArgs::default()
    };
    let set = keys(args, &settings::load_new(&node, &[])?.config, is_new);
    let node = NodeConfigArgs { set, ..node };
    let layered = settings::load_new(&node, &[])?;
    let problems = layered.config.problems();
    if !problems.is_empty() {
        return Err(node_failure(NodeError::Config(problems)));
    }
    // The file comes first, so that an interrupted first run can be repeated.
    save_flags(&dir, &layered).map_err(|error| CliError::unwritable(&file, &error))?;
    if !is_member(&dir) {
        initialize(&layered.config)?;
        eprintln!("created a new node in {}", dir.display());
    }
    let node = NodeConfigArgs { set: Vec::from_iter(local_url_key(&layered.config)), ..node };
    let layered = settings::load_new(&node, &[])?;
    let config = layered.config.clone();
    let result = process::run(layered, ConfigLayers::new(node, Vec::new()), |node| {
        let context = node.service_context();
        let greeting = context.stop.clone().run_until_cancelled_owned(greet(node.clone(), config));
        context.env.edge.spawn("greeting", greeting).detach();
    });
    result.map_err(|failure| {
        if failure.reason.as_deref() == Some("ADDRESS_UNAVAILABLE") {
            failure.with_hint(
            "the same command with --port PORT; to use port 443, stop the program that has it, or \
             run with sudo",
        )
        } else {
            failure
        }
    })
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

/// Returns the keys that the flags set, as `KEY=VALUE`. `saved` is the file with `--set` applied.
fn keys(args: &StartArgs, saved: &Config, is_new: bool) -> Vec<String> {
    let mut keys = Vec::new();
    if is_new {
        keys.push(("site.name", SITE.to_owned()));
        // The link must not scroll away.
        keys.push(("log.level", "warn".to_owned()));
    }
    let mut api = saved.listen.api;
    if let Some(host) = &args.host {
        let is_first_host = saved.listen.advertise_api.is_empty();
        if is_first_host && api.ip().is_loopback() && saved.tls.api != "proxy" {
            api = SocketAddr::new(every_address(), HTTPS_PORT);
        }
        keys.push(("listen.advertise_api", format!("{host}:{HTTPS_PORT}")));
        if saved.tls.api == "auto" && saved.tls.cert_file.is_empty() {
            keys.push(("tls.api", "acme".to_owned()));
        }
    }
    if let Some(port) = args.port {
        api.set_port(port);
        if is_new && port >= UNPRIVILEGED_PORT_MIN {
            keys.push(("listen.peer", format!("127.0.0.1:{}", port + 1)));
            keys.push(("listen.admin", format!("127.0.0.1:{}", port + 2)));
        }
    }
    if api != saved.listen.api {
        keys.push(("listen.api", api.to_string()));
    }
    let is_set = |key: &str| args.set.iter().any(|set| set.split('=').next() == Some(key));
    let defaults = keys.into_iter().filter(|(key, _)| !is_set(key));
    defaults.map(|(key, value)| format!("{key}={value}")).chain(args.set.clone()).collect()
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
fn save_flags(dir: &Path, layered: &LayeredConfig) -> io::Result<()> {
    let file = dir.join(CONFIG_FILE);
    let saved = if file.exists() { std::fs::read_to_string(&file)? } else { String::new() };
    let mut document: DocumentMut = saved.parse().map_err(io::Error::other)?;
    for (key, text, origin) in layered.values() {
        let is_flag = origin == ConfigOrigin::Flag && key != config::JOIN_TOKEN_KEY;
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
    temporary.persist(&file)?;
    std::fs::File::open(dir)?.sync_all()
}

fn initialize(config: &Config) -> Result<(), CliError> {
    let options = InitOptions { single_node: true, ..InitOptions::default() };
    let production = server::production(Threads::default())?;
    let initialized = production.block_on(server::init(config, &production.env(), options));
    process::shutdown_executors(production);
    initialized.map(drop).map_err(node_failure)
}

/// Returns the address at which to open the console. A local node is named `localhost`, because
/// Google and Microsoft return only there after a mailbox's sign-in.
fn console_url(config: &Config, bound: SocketAddr) -> String {
    let url = config.public_url(bound);
    // Single sign-on returns only to the exact public URL.
    if !config.oidc.issuer.is_empty() {
        return url;
    }
    url.replacen("http://127.0.0.1:", "http://localhost:", 1)
}

/// Returns the key that makes links in messages use the console's address, if they would not. It is
/// not saved, because a later `--host` or `--port` changes the address.
fn local_url_key(config: &Config) -> Option<String> {
    let api = config.listen.api;
    let url = console_url(config, api);
    (api.port() != 0 && url != config.public_url(api)).then(|| format!("listen.public_url={url}"))
}

/// Prints the address of the console once it works, with the setup token until there is an admin.
async fn greet(node: Node, config: Config) {
    if config.tls.api_mode() == ApiTlsMode::Acme {
        eprintln!("checking the certificate for {}", config.public_host().unwrap_or_default());
    }
    if let Err(problem) = node.certificate_issued().await {
        eprintln!("warning: {problem}");
        eprintln!("the node keeps trying; to try at once, run this command again");
    }
    drop(node.ready().wait_for(|is_ready| *is_ready).await);
    let has_admin = loop {
        if let Ok(has_admin) = auth::has_had_admin(node.store()).await {
            break has_admin;
        }
        tokio::time::sleep(LEADER_POLL).await;
    };
    let url = console_url(&config, node.addresses().api);
    if has_admin {
        eprintln!("\nAntiphon is running. Sign in at {url}");
        return;
    }
    let context = node.service_context();
    if let Some(key) = ::backup::RecoveryKey::first_of(&context.keyring) {
        eprintln!("\nrecovery key: {key}");
        eprintln!("  store it away from this machine now: no backup can be restored without it");
    }
    let token = auth::setup_token(&context.keyring, &context.cluster_id);
    eprintln!(
        "\nAntiphon is running. To create the first admin, open this link, which works once:"
    );
    eprintln!("\n  {url}/setup#{token}\n");
}

#[cfg(test)]
mod tests {
    use super::*;

    fn flags(host: Option<&str>, port: Option<u16>) -> StartArgs {
        StartArgs { host: host.map(str::to_owned), data: "data".into(), port, set: Vec::new() }
    }

    #[test]
    fn restart_without_flags_changes_nothing() {
        assert!(keys(&flags(None, None), &Config::default(), false).is_empty());
    }

    #[test]
    fn local_console_is_at_localhost_unless_it_has_single_sign_on() {
        let bound = SocketAddr::from((Ipv4Addr::LOCALHOST, 7400));
        let mut config = Config::default();
        assert_eq!(console_url(&config, bound), "http://localhost:7400");
        "https://id.example.com".clone_into(&mut config.oidc.issuer);
        assert_eq!(console_url(&config, bound), "http://127.0.0.1:7400");
    }

    #[test]
    fn links_of_a_local_node_use_the_printed_address() {
        let mut config = Config::default();
        config.listen.api = SocketAddr::from((Ipv4Addr::LOCALHOST, 7400));
        assert_eq!(local_url_key(&config).unwrap(), "listen.public_url=http://localhost:7400");
        "help.example.com:443".clone_into(&mut config.listen.advertise_api);
        assert_eq!(local_url_key(&config), None);
    }

    #[test]
    fn host_name_makes_a_local_node_public() {
        let api = format!("listen.api={}", SocketAddr::new(every_address(), 443));
        let expected = ["listen.advertise_api=help.example.com:443", "tls.api=acme", api.as_str()];
        assert_eq!(
            keys(&flags(Some("help.example.com"), None), &Config::default(), false),
            expected
        );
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
        let keys = keys(&flags(Some("help.example.com"), None), &saved, false);
        assert_eq!(keys, ["listen.advertise_api=help.example.com:443"]);
    }

    #[test]
    fn flags_are_saved_beside_the_operators_own_lines() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join(CONFIG_FILE);
        std::fs::write(&file, "# Mine.\n[site]\nname = \"fra\"\n").unwrap();
        let set = keys(&flags(None, Some(8000)), &Config::default(), false);
        let node = NodeConfigArgs { config: Some(file.clone()), set, ..NodeConfigArgs::default() };
        save_flags(dir.path(), &settings::load_new(&node, &[]).unwrap()).unwrap();
        let text = std::fs::read_to_string(&file).unwrap();
        assert!(text.starts_with("# Mine.\n[site]\nname = \"fra\"\n"), "{text}");
        assert!(text.contains("[listen]\napi = \"127.0.0.1:8000\"\n"), "{text}");
    }
}
