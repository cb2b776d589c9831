//! Commands that run a node or manage its configuration on the local machine.
//!
//! These are thin wrappers around the `server` crate. The first signal shuts a node down
//! gracefully, and a second one exits immediately. Commands that call a running cluster are in the
//! other modules.

mod check;
mod demo;
mod dev;
mod process;
mod recover;
mod settings;

use std::path::{Path, PathBuf};

use node::config::Layered;
use node::{Config, InitOptions, NodeError, Profile};
use runtime::real::Threads;

pub use check::check;
pub use dev::dev;
pub use process::Signals;
pub use recover::recover;

use crate::args::{ConfigCommand, InitArgs, JoinArgs, NodeArgs, Output, ServeArgs};
use crate::failure::{Exit, Failure};
use crate::local::settings::Layers;
use crate::table::{columns, indented};

/// Initializes an empty data directory as the first node of a new cluster.
pub fn init(args: InitArgs) -> Result<Exit, Failure> {
    let file = settings::file_to_write(&args.node);
    let layered = settings::load(&args.node, &[])?;
    let floor = args.floor.as_deref().map(read).transpose()?;
    let options = InitOptions {
        profile: Profile::from_word(args.profile.word()),
        floor,
        one_cell: args.one_cell,
    };
    let production = node::production(Threads::default())?;
    let founded = production.block_on(node::init(&layered.config, &production.env(), options));
    let identity = founded.map_err(of_node)?;
    settings::write(&file, &layered)?;
    eprintln!(
        "initialized cluster {} ({})",
        layered.config.cluster.name, identity.cluster_id
    );
    eprintln!(
        "  profile {}, first node {} at site {}",
        identity.profile, identity.node_name, identity.site
    );
    eprintln!("next, start this node: antiphon serve --config {}", file.display());
    eprintln!(
        "then, at each other site: antiphon join {} --site SITE",
        dialled(&layered.config)
    );
    Ok(Exit::Ok)
}

/// Returns the address at which peers reach this node.
fn dialled(config: &Config) -> String {
    match config.listen.advertise_peer.is_empty() {
        true => config.listen.peer.to_string(),
        false => config.listen.advertise_peer.clone(),
    }
}

/// Runs a node until it receives a termination signal or fails.
pub fn serve(args: ServeArgs) -> Result<Exit, Failure> {
    run(args.node, Vec::new())
}

/// Runs a node with a reloadable configuration. `overrides` are keys set by the command itself.
fn run(args: NodeArgs, more: Vec<(String, String)>) -> Result<Exit, Failure> {
    let layered = settings::load(&args, &more)?;
    process::run(layered, Layers::new(args, more))
}

/// Joins a cluster and then runs the node. Later restarts use `antiphon serve`.
pub fn join(args: JoinArgs) -> Result<Exit, Failure> {
    let file = settings::file_to_write(&args.node);
    let more = vec![("cluster.join".to_owned(), args.members.join(","))];
    let layered = settings::load(&args.node, &more)?;
    let is_new = settings::write(&file, &layered)?;
    let data = PathBuf::from(&layered.config.node.data_dir);
    let members = args.members.join(", ");
    eprintln!("joining through {members}; this process will then run the node");
    eprintln!(
        "to restart it later: antiphon serve --config {}",
        file.display()
    );
    let ended = run(args.node, more);
    if ended.is_err() && is_new && !is_member(&data) {
        // The join failed, so remove the new file. A retry with other flags writes its own.
        let _ = std::fs::remove_file(&file);
    }
    ended
}

/// Returns true if the data directory belongs to a node that has bootstrapped or joined a cluster.
fn is_member(data: &Path) -> bool {
    data.join("identity").exists()
}

/// Returns the configured data directory, for commands that read it while the node is stopped.
pub fn data_dir(config: Option<&Path>) -> Result<PathBuf, Failure> {
    let args = NodeArgs {
        config: config.map(Path::to_owned),
        ..NodeArgs::default()
    };
    let layered = settings::load(&args, &[])?;
    Ok(PathBuf::from(layered.config.node.data_dir))
}

/// Runs an `antiphon config` subcommand that needs no running node.
pub fn config(command: ConfigCommand) -> Result<Exit, Failure> {
    match command {
        ConfigCommand::Schema => outln!("{:#}", Config::schema()),
        ConfigCommand::Reload { .. } => {
            return Err(Failure::plain("this command requires a running node"));
        }
        ConfigCommand::Default => out!("{}", Config::default_toml()),
        ConfigCommand::Check { node } => {
            check_config(&node)?;
            eprintln!("the configuration is valid");
        }
        ConfigCommand::Show { node, output } => show(&settings::load(&node, &[])?, output),
    }
    Ok(Exit::Ok)
}

fn check_config(node: &NodeArgs) -> Result<(), Failure> {
    let layered = settings::load(node, &[])?;
    let problems = layered.config.problems();
    problems.iter().for_each(|problem| eprintln!("{problem}"));
    match problems.len() {
        0 => Ok(()),
        1 => Err(settings::invalid("the configuration has one problem")),
        many => Err(settings::invalid(&format!(
            "the configuration has {many} problems"
        ))),
    }
}

fn show(layered: &Layered, output: Output) {
    let values = layered.values();
    if output == Output::Json {
        let keys = values.into_iter().map(|(key, value, origin)| {
            let live = Config::is_live(&key);
            let origin = origin.to_string();
            let told = serde_json::json!({"value": value, "origin": origin, "live": live});
            (key, told)
        });
        outln!("{:#}", serde_json::Value::Object(keys.collect()));
        return;
    }
    let mut table = columns(&["KEY", "VALUE", "SOURCE", "APPLIED"]);
    for (key, value, origin) in values {
        let when = match Config::is_live(&key) {
            true => "on reload",
            false => "on restart",
        };
        table.add_row([key, value, origin.to_string(), when.to_owned()]);
    }
    out!("{}", indented(&table));
}

fn read(file: &Path) -> Result<String, Failure> {
    std::fs::read_to_string(file).map_err(|error| Failure::unreadable(file, &error))
}

/// Converts a node error into a CLI failure with an exit code and a suggested next step.
fn of_node(error: NodeError) -> Failure {
    let sentence = error.to_string();
    let failure = Failure::plain(sentence);
    match error {
        NodeError::Config(_) => settings::invalid(&failure.sentence),
        NodeError::JoinRefused { reason, message } => Failure {
            sentence: format!("the cluster refused this node: {message}"),
            next: Some(after_refusal(&reason).to_owned()),
            reason: Some(reason),
            exit: Exit::Refused,
        },
        NodeError::JoinUnanswered { .. } => failure
            .with_exit(Exit::Unreachable)
            .with_next("antiphon status --addr HOST:PORT, on a node of the cluster"),
        NodeError::AlreadyInitialised { .. } => failure
            .with_exit(Exit::Refused)
            .with_next("antiphon serve, or antiphon init --data DIR with an empty directory"),
        NodeError::NoCluster { .. } => failure
            .with_exit(Exit::Refused)
            .with_next("antiphon init, or antiphon join HOST:PORT"),
        NodeError::IdentityDiffers { .. } => failure
            .with_exit(Exit::Refused)
            .with_next("antiphon config show, to see the source of each value"),
        NodeError::OtherCluster { .. } => failure
            .with_exit(Exit::Refused)
            .with_next(
                "the same command with --data DIR and an empty directory; after antiphon \
                 recover, remove cluster.join from the configuration",
            ),
        NodeError::FloorPlan(_) => failure
            .with_reason("PLAN_INVALID")
            .with_exit(Exit::Refused)
            .with_next("fix the routing configuration, then run the command again"),
        NodeError::Listen { .. } => failure.with_next("antiphon preflight"),
        _ => failure,
    }
}

/// Returns the suggested next step after the cluster refuses a join for `reason`.
fn after_refusal(reason: &str) -> &'static str {
    match reason {
        "NODE_NAME_TAKEN" => {
            "the same command with --node NAME; antiphon status --addr HOST:PORT lists the names in use"
        }
        "PROFILE_DIFFERS" => "the same command with --set cluster.profile=PROFILE, using the cluster's profile",
        _ => "antiphon preflight, then antiphon status --addr HOST:PORT, on a node of the cluster",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn startup_refusals_suggest_next_step() {
        let dir = || "/data".to_owned();
        let refused = |reason: &str| NodeError::JoinRefused {
            reason: reason.to_owned(),
            message: "the name fra-n1 is in use by node 2".to_owned(),
        };
        let initialised = NodeError::AlreadyInitialised {
            dir: dir(),
            node: "fra-n1".to_owned(),
            cluster: "c".to_owned(),
        };
        let other = NodeError::OtherCluster {
            dir: dir(),
            message: "it belongs to cluster c".to_owned(),
        };
        for (error, next) in [
            (refused("NODE_NAME_TAKEN"), "--node NAME"),
            (refused("PROFILE_DIFFERS"), "cluster.profile"),
            (refused("WRONG_CLUSTER"), "antiphon preflight"),
            (initialised, "antiphon serve"),
            (NodeError::NoCluster { dir: dir() }, "antiphon init"),
            (other, "--data DIR"),
        ] {
            let failure = of_node(error);
            assert_eq!(failure.exit, Exit::Refused, "{failure:?}");
            assert!(failure.next.unwrap().contains(next), "{next}");
        }
    }
}
