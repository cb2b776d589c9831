//! `antiphon recover`: the last resort after a majority of nodes is permanently lost.
//!
//! The command reports, for each group, which data survives and which is lost. It changes nothing
//! without `--accept-data-loss`. The `server` crate performs the recovery.

use node::{RecoverError, Remains};
use runtime::real::Threads;

use super::settings;
use crate::args::RecoverArgs;
use crate::date;
use crate::failure::{Exit, Failure};
use crate::table::{columns, indented};

/// Turns this node into a new single-node cluster. Without `--accept-data-loss`, only prints what would
/// be lost and returns a refusal.
pub fn recover(args: &RecoverArgs) -> Result<Exit, Failure> {
    let layered = settings::load(&args.node, &[])?;
    let config = &layered.config;
    let production = node::production(Threads::default())?;
    let env = production.env();
    if !args.i_lose_data {
        let remains = production.block_on(node::remains(config, &env));
        show(&remains.map_err(|error| refused(&error))?);
        return Err(unconfirmed(&config.node.data_dir));
    }
    let recovered = production.block_on(node::recover(config, &env));
    let recovered = recovered.map_err(|error| refused(&error))?;
    show(&recovered.remains);
    eprintln!(
        "{} is now a single-node cluster with ID {}",
        recovered.remains.node, recovered.cluster_id
    );
    if !config.cluster.join.is_empty() {
        eprintln!("remove cluster.join from the configuration: it lists nodes of the old cluster");
    }
    eprintln!("next, start this node: antiphon serve");
    eprintln!(
        "then, at each other site, with an empty data directory: antiphon join {} --site SITE",
        super::dialled(config)
    );
    Ok(Exit::Ok)
}

fn unconfirmed(dir: &str) -> Failure {
    let sentence = "recovery permanently abandons all other nodes and loses any data that this node lacks";
    let refused = Failure::plain(format!("{sentence}; {dir} was not changed"));
    refused.with_exit(Exit::Refused).with_next(
        "wait for a majority of sites to return, or run the same command with --accept-data-loss",
    )
}

fn refused(error: &RecoverError) -> Failure {
    let failure = Failure::plain(error.to_string()).with_exit(Exit::Refused);
    match error {
        RecoverError::Broken { .. } => {
            failure.with_next("antiphon verify --data DIR, on each node")
        }
        RecoverError::NoCell => failure.with_next("the same command on another node"),
        _ => failure,
    }
}

fn show(remains: &Remains) {
    out!("{}", table(remains));
    eprintln!("data acknowledged after these times is lost");
    if !remains.lost.is_empty() {
        eprintln!(
            "{} has no replica of these cells, so they are lost entirely: {}; their customers \
             start new conversations in a surviving cell",
            remains.node,
            remains.lost.join(", ")
        );
    }
}

fn table(remains: &Remains) -> String {
    let mut table = columns(&["GROUP", "LAST ENTRY>", "DATA UNTIL", "OPEN CONVERSATIONS>"]);
    for left in &remains.groups {
        table.add_row([
            left.group.clone(),
            left.last.to_string(),
            date::shown(left.until_wall_ms),
            left.conversations.to_string(),
        ]);
    }
    for cell in &remains.lost {
        table.add_row([cell.clone(), "-".into(), "lost entirely".into(), "-".into()]);
    }
    indented(&table)
}
