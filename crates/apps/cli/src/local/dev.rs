//! `antiphon dev`: runs a three-site development cluster in one process.
//!
//! The command needs no configuration files. It prints the URL to open, the addresses to connect to
//! and some commands to try. The nodes are started by the server's `dev` module, and sample data and
//! traffic come from `demo`.

use cli_services::support::error::{CliError, Exit};
use cli_services::support::terminal::Terminal;
use platform::Env;
use platform::config::Config;
use platform::real::Threads;
use platform::telemetry::log::{LogContext, LogHandles};
use server::ProcessHandles;
use server::dev::{DevCluster, DevOptions, SITES};

use crate::args::DevArgs;
use crate::local::process::{self, ShutdownSignals};
use crate::local::{node_failure, settings};
use crate::permissions::restrict_data_dir;

pub fn dev(args: DevArgs, terminal: Terminal) -> Result<Exit, CliError> {
    let mut config = Config::default();
    config.log.level = log_level();
    let logs = process::init_logging(&config, LogContext::default())?;
    let production = server::production(Threads::default())?;
    let result = production.block_on(run(args, production.env(), terminal, logs));
    process::shutdown_executors(production);
    result
}

/// Returns `ANTIPHON_LOG_LEVEL`, or by default only errors, because logs from three nodes would
/// bury the startup message with the addresses. The warnings of bots are included, because nothing
/// else tells a bot's developer why it failed.
#[allow(clippy::disallowed_methods, reason = "the CLI may read environment variables")]
fn log_level() -> String {
    std::env::var("ANTIPHON_LOG_LEVEL").unwrap_or_else(|_| "error,bots=warn".to_owned())
}

async fn run(
    args: DevArgs,
    env: Env,
    terminal: Terminal,
    logs: LogHandles,
) -> Result<Exit, CliError> {
    let mut signals = ShutdownSignals::listen()?;
    let prefixes =
        ["ANTIPHON_ATTACHMENTS_", "ANTIPHON_OIDC_", "ANTIPHON_WEBHOOKS_", "ANTIPHON_LISTEN_SIP"];
    let configured = settings::from_environment(&prefixes)?;
    let options = DevOptions {
        attachments: configured.attachments,
        oidc: configured.oidc,
        webhooks: configured.webhooks,
        port: args.port,
        sip: configured.listen.sip,
        data: args.data.clone(),
        wan: args.wan,
        one_cell: args.one_cell,
        routing_config: (!args.no_demo).then(demo::routing_config),
        drills_reset_clients: true,
        origins: args.origins.clone(),
        process: ProcessHandles { logs: Some(logs), settings: None },
        ..DevOptions::default()
    };
    let dev = tokio::select! {
        biased;
        () = signals.next() => return Ok(Exit::Ok),
        started = server::dev::dev(env.clone(), options) => started.map_err(node_failure)?,
    };
    for (site, _) in SITES {
        let dir = args.data.as_ref().map(|data| data.join(site));
        if let Some(warning) = dir.and_then(|dir| restrict_data_dir(&dir)) {
            eprintln!("warning: {warning}");
        }
    }
    let shop = start_shop(&args, &dev, &env).await;
    let shop_url = shop.as_ref().map(|shop| shop.url.as_str());
    let ready = tokio::select! {
        biased;
        () = signals.next() => None,
        is_new_demo = prepare(&args, &dev, shop_url) => Some(Ok(is_new_demo)),
        error = dev.failure() => Some(Err(node_failure(error))),
    };
    let result = match ready {
        None => Ok(Exit::Ok),
        Some(Err(failure)) => Err(failure),
        Some(Ok(is_new_demo)) => {
            let _seeding = is_new_demo.then(|| {
                let export_dir = data_root(&args).join("export");
                let seeding = demo::store_workforce(dev.api_addresses(), export_dir);
                env.edge.spawn("demo-seed", seeding).abort_on_drop()
            });
            let endpoints = DevAddresses::from_cluster(&dev, shop_url);
            out!("{}", banner(&args, &endpoints, terminal));
            run_until_signal(&args, &dev, &env, &mut signals).await
        }
    };
    signals.exit_on_next(&env.edge);
    dev.shutdown().await;
    result
}

/// Starts the demo's shop. A failure is only reported.
async fn start_shop(args: &DevArgs, dev: &DevCluster, env: &Env) -> Option<demo::Shop> {
    let address = dev.api_addresses().into_iter().next().filter(|_| !args.no_demo)?;
    let started = demo::Shop::start(env, args.port, &address).await;
    started.inspect_err(|error| eprintln!("warning: cannot start the sample shop: {error}")).ok()
}

/// Returns the parent directory of the sample backups and the sample export, which is in memory if
/// the cluster's data is.
fn data_root(args: &DevArgs) -> std::path::PathBuf {
    let data = args.data.as_ref().and_then(|dir| std::path::absolute(dir).ok());
    data.unwrap_or_else(|| server::dev::MEMORY_ROOT.into())
}

/// Waits until the cluster runs, and stores the sample users and the demo's data. Failures are only
/// reported, because the cluster is useful without that data. Returns true if the demo is new.
async fn prepare(args: &DevArgs, dev: &DevCluster, shop_url: Option<&str>) -> bool {
    let backup_dir = data_root(args).join("backups");
    dev.all_cells_running().await;
    match create_sample_users(dev).await {
        Ok(admin) => !args.no_demo && demo::prepare(&admin, &backup_dir, shop_url).await,
        Err(error) => {
            eprintln!("warning: cannot create the sample users and data: {error}");
            false
        }
    }
}

/// Creates the sample users, which the nodes do when the users are first listed. Returns a client
/// with the admin token.
async fn create_sample_users(dev: &DevCluster) -> Result<client::Client, client::CallError> {
    let client = client::Client::connect(dev.api_addresses(), client::Options::default())?;
    let client = client.with_token(auth::DEV_TOKEN)?;
    client.call(auth::v1::ListUsersRequest::default()).await?;
    Ok(client)
}

/// Runs the demo, if enabled, until a signal arrives or a node fails.
async fn run_until_signal(
    args: &DevArgs,
    dev: &DevCluster,
    env: &Env,
    signals: &mut ShutdownSignals,
) -> Result<Exit, CliError> {
    let demo = (!args.no_demo).then(|| {
        let play = demo::play(dev.api_addresses(), env.random.fork());
        env.edge.spawn("demo", play).abort_on_drop()
    });
    let result = tokio::select! {
        biased;
        () = signals.next() => Ok(Exit::Ok),
        error = dev.failure() => Err(node_failure(error)),
    };
    drop(demo);
    result
}

/// The nodes' API addresses and metrics URLs, in site order.
struct DevAddresses {
    api: Vec<String>,
    admin: Vec<String>,
    /// The page of the demo's shop.
    shop: Option<String>,
}

impl DevAddresses {
    fn from_cluster(dev: &DevCluster, shop_url: Option<&str>) -> Self {
        let admins = dev.nodes().iter().map(|node| node.addresses().admin);
        Self {
            api: dev.api_addresses(),
            shop: shop_url.map(str::to_owned),
            admin: admins.flatten().map(|address| format!("http://{address}/metrics")).collect(),
        }
    }
}

fn banner(args: &DevArgs, endpoints: &DevAddresses, terminal: Terminal) -> String {
    let sites: Vec<&str> = SITES.iter().map(|(site, _)| *site).collect();
    let addresses = &endpoints.api;
    let labeled: Vec<String> =
        sites.iter().zip(addresses).map(|(site, address)| format!("{address} ({site})")).collect();
    let api = format!("  API   {}\n", labeled.join("   "));
    if args.headless {
        return api;
    }
    let metrics = format!("  metrics  {}\n", endpoints.admin.join("   "));
    let state = match &args.data {
        Some(folder) => format!("stored in {}", folder.display()),
        None => "in memory".to_owned(),
    };
    let latency_note = if args.wan { ", with simulated intercontinental latency" } else { "" };
    let title = format!(
        "antiphon dev - 3 sites ({}) in one process, {state}{latency_note}",
        sites.join(", ")
    );
    let (invitation, demo) = if args.no_demo {
        ("Sign in there as admin with the password dev.", "")
    } else {
        (
            "Chat as a customer, answer as an agent, then take Frankfurt down and keep chatting.",
            "  demo  simulated customers and agents are chatting; use --no-demo to turn them off\n",
        )
    };
    let shop = endpoints.shop.as_ref();
    let shop = shop.map(|url| format!("  shop  {url}/ (a signed-in customer tries procedures)\n"));
    let shop = shop.unwrap_or_default();
    let users = format!(
        "  users  {} (password {dev}); admin token: {dev}\n",
        auth::SAMPLE_USERS.map(|user| user.name).join(", "),
        dev = auth::DEV_TOKEN,
    );
    let all = addresses.join(",");
    let first = addresses.first().map_or("", String::as_str);
    format!(
        "Open {}\n{invitation}\n\n{}, {}\n{api}{metrics}{users}{demo}{shop}try:  antiphon status --watch --addr {first}\n      \
         antiphon queue list --addr {first}\n      \
         antiphon conversation list --addr {first}\n      \
         antiphon replay FILE.jsonl --addr {all}\n",
        terminal.heading(&format!("http://{first}/")),
        terminal.heading(&title),
        terminal.warn("NOT for production"),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn args(headless: bool) -> DevArgs {
        DevArgs {
            data: None,
            port: 7400,
            headless,
            no_demo: true,
            wan: false,
            one_cell: false,
            origins: Vec::new(),
        }
    }

    #[test]
    fn banner_shows_addresses_and_example_commands() {
        let addresses = ["127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3"].map(str::to_owned);
        let endpoints = DevAddresses {
            api: addresses.to_vec(),
            shop: None,
            admin: vec!["http://127.0.0.1:4/metrics".to_owned()],
        };
        let text = banner(&args(false), &endpoints, Terminal::plain());
        assert!(text.contains("  metrics  http://127.0.0.1:4/metrics\n"));
        assert!(text.starts_with("Open http://127.0.0.1:1/\n"));
        assert!(text.contains(
            "\nantiphon dev - 3 sites (sha, fra, iad) in one process, in memory, NOT for production\n"
        ));
        assert!(
            text.contains("  API   127.0.0.1:1 (sha)   127.0.0.1:2 (fra)   127.0.0.1:3 (iad)\n")
        );
        assert!(text.contains("try:  antiphon status --watch --addr 127.0.0.1:1\n"));
        assert_eq!(
            banner(&args(true), &endpoints, Terminal::plain()),
            "  API   127.0.0.1:1 (sha)   127.0.0.1:2 (fra)   127.0.0.1:3 (iad)\n"
        );
    }
}
