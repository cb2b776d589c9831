//! `antiphon recover`: the last resort after a majority of nodes is permanently lost.
//!
//! The command reports, for each Raft group, which data survives and which is lost. It changes
//! nothing without `--accept-data-loss`. The `server` crate performs the recovery.

use cli_core::date;
use cli_core::error::{CliError, Exit};
use cli_core::table::{new_table, render_table};
use platform::real::Threads;
use server::{NodeError, RecoverError, RecoveryPlan};

use super::settings;
use crate::args::RecoverArgs;

/// Turns this node into a new single-node cluster. Without `--accept-data-loss`, only prints what would
/// be lost and returns a refusal.
pub fn recover(args: &RecoverArgs) -> Result<Exit, CliError> {
    let layered = settings::load_to_run(&args.node)?;
    let config = &layered.config;
    let production = server::production(Threads::default())?;
    let env = production.env();
    super::check_data_format(&production, config.node.data_dir.as_ref())?;
    let recorded = production.block_on(server::check_recorded_conflict(config, &env));
    if let Err(NodeError::RolledBack { dir }) = recorded {
        eprintln!(
            "warning: the data in {dir} was rolled back and lacks acknowledged writes, even if its \
             entries are the latest; prefer a node that was not rolled back"
        );
    }
    if !args.accept_data_loss {
        let recovery_plan = production.block_on(server::plan_recovery(config, &env));
        show(&recovery_plan.map_err(|error| refused(&error))?);
        return Err(unconfirmed(&config.node.data_dir));
    }
    let recovered = production.block_on(server::recover(config, &env));
    let recovered = recovered.map_err(|error| refused(&error))?;
    show(&recovered.plan);
    eprintln!(
        "{} is now a single-node cluster with ID {}",
        recovered.plan.node, recovered.cluster_id
    );
    if !config.cluster.join.is_empty() {
        eprintln!("remove cluster.join from the configuration: it lists nodes of the old cluster");
    }
    let file = args.node.config.as_ref();
    let flag = file.map(|file| format!(" --config {}", file.display()));
    eprintln!("next, start this node: antiphon serve{}", flag.unwrap_or_default());
    super::print_join_steps(config);
    Ok(Exit::Ok)
}

fn unconfirmed(dir: &str) -> CliError {
    let warning =
        "recovery permanently abandons all other nodes and loses any data that this node lacks";
    let refused = CliError::new(format!("{warning}; {dir} was not changed"));
    refused.with_exit(Exit::Refused).with_hint(
        "wait for a majority of sites to return, or run the same command with --accept-data-loss",
    )
}

fn refused(error: &RecoverError) -> CliError {
    let failure = CliError::new(error.to_string()).with_exit(Exit::Refused);
    match error {
        RecoverError::VerificationFailed { .. } => {
            failure.with_hint("antiphon verify --data DIR, on each node")
        }
        RecoverError::NoCell => failure.with_hint("the same command on another node"),
        _ => failure,
    }
}

fn show(recovery_plan: &RecoveryPlan) {
    out!("{}", table(recovery_plan));
    eprintln!("data acknowledged after these times is lost");
    if !recovery_plan.lost_cells.is_empty() {
        eprintln!(
            "{} has no replica of these cells, so they are lost entirely: {}; their customers \
             start new conversations in a surviving cell",
            recovery_plan.node,
            recovery_plan.lost_cells.join(", ")
        );
    }
}

fn table(recovery_plan: &RecoveryPlan) -> String {
    let mut table = new_table(&["GROUP", "LAST ENTRY>", "DATA UNTIL", "OPEN CONVERSATIONS>"]);
    for replica in &recovery_plan.groups {
        table.add_row([
            replica.group.clone(),
            replica.last_index.to_string(),
            date::format_timestamp(replica.until_wall_ms),
            replica.conversations.to_string(),
        ]);
    }
    for cell in &recovery_plan.lost_cells {
        table.add_row([cell.clone(), "-".into(), "lost entirely".into(), "-".into()]);
    }
    render_table(&table)
}
