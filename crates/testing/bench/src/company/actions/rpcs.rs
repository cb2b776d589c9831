//! Counts the round trips for which the caller of each public RPC waits, and checks its budget.
//!
//! The [scripts](script) in the directory `rpcs` name the calls. A [`player`] makes those of one script
//! on a cluster of its own, at the worst site. Scripts are independent, so they run in parallel.

mod budget;
mod outside_servers;
mod player;
mod script;
mod variables;

use std::collections::BTreeSet;
use std::num::NonZeroUsize;
use std::thread;

use anyhow::ensure;
use parking_lot::Mutex;
use prost_reflect::DescriptorPool;
use serde::Serialize;
use serde_json::Value;
use server::public_schemas::SCHEMAS;

use self::player::Player;
use self::script::Script;
use super::meter::Tally;

/// The stack of a thread that runs a cluster, which is as large as that of a main thread.
const STACK_BYTES: usize = 8 << 20;

/// What one call costs.
#[derive(Debug, Serialize)]
pub struct Count {
    script: String,
    rpc: String,
    round_trips: u64,
    waited_ms: u64,
    budget: u64,
    /// Why it may exceed the budget, or why it is refused.
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<String>,
    #[serde(flatten)]
    trace: Option<Trace>,
}

/// What the cluster did during a call, including background work.
#[derive(Debug, Serialize)]
struct Trace {
    commits: Tally,
    barriers: Tally,
    response: Value,
}

/// The results of some scripts.
#[derive(Debug, Default, Serialize)]
pub struct RpcsReport {
    counts: Vec<Count>,
    failures: Vec<String>,
}

/// Runs every script. An RPC that none of them counts is a failure.
pub fn count_all() -> anyhow::Result<RpcsReport> {
    let mut report = play_scripts(&script::names()?, false)?;

    let counted = BTreeSet::from_iter(report.counts.iter().map(|count| count.rpc.as_str()));
    let names = SCHEMAS.iter().flat_map(|schema| schema.rpcs).map(script::name_of);
    let missing = names.filter(|name| !counted.contains(name));
    report.failures.extend(missing.map(|name| format!("{name} has no count in any script")));
    Ok(report)
}

/// Runs the scripts with these names, and also reports each call's commits, barriers and response.
pub fn trace(names: &[String]) -> anyhow::Result<RpcsReport> {
    play_scripts(names, true)
}

fn play_scripts(names: &[String], is_traced: bool) -> anyhow::Result<RpcsReport> {
    let mut descriptors = DescriptorPool::new();
    for schema in SCHEMAS {
        descriptors.decode_file_descriptor_set(schema.descriptors)?;
    }

    let waiting = Mutex::new(names.iter());
    let finished = Mutex::new(Vec::new());
    let take_next = || waiting.lock().next();
    let work = || {
        while let Some(name) = take_next() {
            let played = play_script(name, &descriptors, is_traced);
            finished.lock().push((name, played));
        }
    };
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().map_or(1, NonZeroUsize::get) {
            thread::Builder::new().stack_size(STACK_BYTES).spawn_scoped(scope, work)?;
        }
        anyhow::Ok(())
    })?;

    let mut finished = finished.into_inner();
    finished.sort_by_key(|(name, _)| *name);
    let mut report = RpcsReport::default();
    for (name, played) in finished {
        match played {
            Ok(played) => {
                report.counts.extend(played.counts);
                report.failures.extend(played.failures);
            }
            Err(error) => report.failures.push(format!("{name}: {error:#}")),
        }
    }
    Ok(report)
}

fn play_script(
    name: &str,
    descriptors: &DescriptorPool,
    is_traced: bool,
) -> anyhow::Result<RpcsReport> {
    let setup = Script::load(script::SETUP)?;
    let script = (name != script::SETUP).then(|| Script::load(name)).transpose()?;
    super::in_simulated_time(async {
        let mut player = Player::start(descriptors.clone(), is_traced).await?;
        let prepared = player.play(setup).await;
        prepared.check()?;
        Ok(match script {
            Some(script) => player.play(script).await,
            None => prepared,
        })
    })
}

impl RpcsReport {
    /// Fails with every failure.
    pub fn check(&self) -> anyhow::Result<()> {
        ensure!(self.failures.is_empty(), "{}", self.failures.join("\n"));
        Ok(())
    }

    /// Formats the counts as a table.
    pub fn lines(&self) -> Vec<String> {
        let mut lines =
            vec![format!("{:<52}{:>12}{:>8}{:>8}", "rpc", "round_trips", "budget", "ms")];
        for Count { rpc, round_trips, budget, waited_ms, reason, trace, .. } in &self.counts {
            let mut line = format!("{rpc:<52}{round_trips:>12}{budget:>8}{waited_ms:>8}");
            if let Some(Trace { commits, barriers, .. }) = trace {
                line += &format!("  commits {commits:?}  barriers {barriers:?}");
            }
            if let Some(reason) = reason {
                line += &format!("  {reason}");
            }
            lines.push(line);
        }
        lines
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_rpc_is_in_a_script() {
        let scripts = script::names().unwrap().into_iter().map(|name| Script::load(&name).unwrap());
        let calls = scripts.flat_map(|script| script.calls).filter(|call| !call.prepare);
        let counted = BTreeSet::from_iter(calls.map(|call| call.rpc.name));

        let names = SCHEMAS.iter().flat_map(|schema| schema.rpcs).map(script::name_of);
        let missing = Vec::from_iter(names.filter(|name| !counted.contains(*name)));
        assert!(missing.is_empty(), "no script in crates/testing/bench/rpcs calls {missing:#?}");
    }
}
