//! The `sim` command: simulates a cluster under faults for one seed.
//!
//! The last line of output gives the seed, simulated hours, violation count and trace hash. The
//! exit code is 1 if there is a violation. The simulation itself is in `sim::run`.

use std::ffi::OsString;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::Context as _;
use clap::Parser;
use mutants::Mutant;
use rand::SeedableRng as _;
use sim::checker::conversation::{self, Completeness, HistoryReport};
use sim::checker::history::History;
use sim::faults::{self, Fault, FaultKind, KINDS};
use sim::params::{RunOptions, RunParams};
use sim::run::{RunReport, Simulation};
use sim::shrink::{first_violation, shrink};
use sim::trace::Trace;

/// The same allocator as `antiphon`. Its use of the system clock and randomness does not affect the
/// simulation.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Runs a deterministic simulation of a production cluster under faults and checks its invariants.
#[derive(Debug, Parser)]
struct Args {
    /// Seed that determines the cluster layout, workload and faults.
    #[arg(long, required_unless_present_any = ["mutants", "check"])]
    seed: Option<u64>,
    /// Simulated hours of fault injection. Use at least 0.2 to exercise the archive. Values of 2 or
    /// more select a night workload with little traffic and infrequent faults.
    #[arg(long, default_value_t = 0.25)]
    hours: f64,
    /// Number of sites, from 3 to 10, each with its own cell, customers and agents. By default, the
    /// seed determines the sites and cells.
    #[arg(long, value_parser = clap::value_parser!(u8).range(3..=10))]
    sites: Option<u8>,
    /// Comma-separated fault names to inject, or `all` or `none`.
    #[arg(long, default_value = "all")]
    faults: String,
    /// Injects only the faults with these comma-separated numbers from the seed's schedule.
    #[arg(long, value_delimiter = ',')]
    only: Option<Vec<usize>>,
    /// Searches for a minimal set of faults that violates the same invariant, running each attempt
    /// in a new process. `--trace` and `--history` record the minimized run.
    #[arg(long)]
    shrink: bool,
    /// Writes a trace of all events to this file.
    #[arg(long)]
    trace: Option<PathBuf>,
    /// Log filter for the nodes, such as `info,raft=trace`. A hash of the log is printed, and the
    /// log is included in the `--trace` file.
    #[arg(long)]
    log: Option<String>,
    /// Writes the history of client calls to this file, as JSON Lines.
    #[arg(long)]
    history: Option<PathBuf>,
    /// Enables a mutant (a deliberate bug). Requires a build with the `mutants` feature.
    #[arg(long)]
    mutant: Option<Mutant>,
    /// Lists the mutants (deliberate bugs that the simulation must detect). The columns are name,
    /// minutes of faults needed, violated invariant and faults needed.
    #[arg(long)]
    mutants: bool,
    /// Checks a file in the `--history` format for linearizability instead of running a simulation.
    #[arg(long, conflicts_with_all = ["seed", "shrink", "trace", "history"])]
    check: Option<PathBuf>,
}

fn main() -> anyhow::Result<ExitCode> {
    let args = Args::parse();
    if let Some(path) = &args.check {
        return check(path);
    }
    let Some(seed) = args.seed.filter(|_| !args.mutants) else {
        list_mutants();
        return Ok(ExitCode::SUCCESS);
    };
    // Hash maps normally take their seeds from the operating system. Derive them from our seed
    // instead.
    mad_turmoil::rand::set_rng(rand::rngs::StdRng::seed_from_u64(seed));
    if let Some(mutant) = args.mutant {
        enable_mutant(mutant)?;
    }
    let trace = match &args.trace {
        Some(path) if !args.shrink => {
            Trace::to_file(path).with_context(|| format!("cannot write {}", path.display()))?
        }
        _ => Trace::default(),
    };
    let filter = args.log.as_deref().or(args.trace.as_ref().map(|_| "info"));
    // Always install the subscriber. Its hash maps consume random numbers, so omitting it would
    // change the run.
    log_to(&trace, filter.unwrap_or("off"))?;
    let options = RunOptions { seed, hours: args.hours, sites: args.sites.map(usize::from) };
    let params = RunParams::draw(&options);
    println!("{params}");
    let schedule = faults::schedule(&params, &parse_kinds(&args.faults)?);
    let schedule: Vec<_> = schedule
        .into_iter()
        .filter(|fault| args.only.as_ref().is_none_or(|only| only.contains(&fault.number)))
        .collect();
    if args.shrink {
        return run_shrink(&args, seed, &schedule);
    }
    let run = Simulation::new(&params, trace.clone());
    let checker = run.checker();
    checker.install_panic_hook();
    let began = uptime_s();
    let report = run.execute(&schedule);
    let took = uptime_s() - began;
    trace.flush()?;
    if let Some(path) = &args.history {
        let mut file = std::io::BufWriter::new(std::fs::File::create(path)?);
        checker.history(|history| history.write(&mut file))?;
        file.flush()?;
    }
    print_report(&params, &report, took);
    if args.log.is_some() {
        println!("logged {}", trace.log_hash());
    }
    Ok(print_summary(&args, seed, &report, &trace.hash()))
}

fn list_mutants() {
    for mutant in mutants::ALL {
        let (name, minutes, faults) =
            (mutant.name, mutant.fault_minutes(), mutant.required_faults());
        println!("{name}\t{minutes}\t{}\t{faults}", mutant.breaks);
    }
}

#[cfg(feature = "mutants")]
fn enable_mutant(mutant: Mutant) -> anyhow::Result<()> {
    Ok(mutants::enable(mutant)?)
}

#[cfg(not(feature = "mutants"))]
fn enable_mutant(mutant: Mutant) -> anyhow::Result<()> {
    anyhow::bail!("cannot enable mutant {mutant} in this build; rebuild with `--features mutants`")
}

/// Checks the history in the file at `path` and prints the result.
fn check(path: &Path) -> anyhow::Result<ExitCode> {
    let file = std::fs::File::open(path);
    let read = file.and_then(|file| History::read(std::io::BufReader::new(file)));
    let history = read.with_context(|| format!("cannot read {}", path.display()))?;
    let result = conversation::check_history(history.calls(), Completeness::Complete);
    for violation in &result.violations {
        print!("{violation}");
    }
    print_linearizability(&result);
    println!(
        "history {} calls {} violations {}",
        path.display(),
        history.calls().len(),
        result.violations.len()
    );
    match result.violations.len() {
        0 => Ok(ExitCode::SUCCESS),
        _ => Ok(ExitCode::FAILURE),
    }
}

fn print_linearizability(result: &HistoryReport) {
    println!(
        "linearizability: checked {} calls to {} conversations ({} concurrent calls, {} \
         conversations undecided) and {} agents",
        result.calls,
        result.conversations,
        result.concurrent_calls,
        result.undecided.len(),
        result.agents
    );
    for id in &result.undecided {
        println!("undecided: linearizability of conversation {id}");
    }
}

/// Prints any violations with a replay command, then the summary line, and returns the exit code.
fn print_summary(args: &Args, seed: u64, report: &RunReport, hash: &str) -> ExitCode {
    let hours = report.ran_ms as f64 / 3_600_000.0;
    for violation in &report.violations {
        print!("{violation}");
    }
    let violations = report.violations.len();
    if violations > 0 {
        println!("replay: {}", replay_command(args, seed));
    }
    println!("seed {seed} hours {hours:.3} violations {violations} trace {hash}");
    match violations {
        0 => ExitCode::SUCCESS,
        _ => ExitCode::FAILURE,
    }
}

/// Returns the command that reproduces this run. It uses the same build profile, because another
/// profile may produce a different run. Features enabled only by other crates' tests, such as the
/// bug injection points of `acd/defects`, are inactive here and have no effect.
fn replay_command(args: &Args, seed: u64) -> String {
    let profile = if cfg!(debug_assertions) { "" } else { " --release" };
    let only = args.only.as_ref().map(|only| {
        let only: Vec<String> = only.iter().map(ToString::to_string).collect();
        format!(" --only {}", only.join(","))
    });
    let mutant_args =
        args.mutant.map(|mutant| (" --features mutants", format!(" --mutant {mutant}")));
    let (features, mutant) = mutant_args.unwrap_or_default();
    let sites = args.sites.map(|sites| format!(" --sites {sites}"));
    format!(
        "cargo run{profile} -p sim{features} -- --seed {seed}{} --hours {} --faults {}{}{mutant}",
        sites.unwrap_or_default(),
        args.hours,
        args.faults,
        only.unwrap_or_default()
    )
}

/// Runs the full fault schedule, shrinks it while the same invariant is violated, and runs the
/// result.
fn run_shrink(args: &Args, seed: u64, schedule: &[Fault]) -> anyhow::Result<ExitCode> {
    let program = std::env::current_exe()?;
    let play = |numbers: &[usize]| {
        let mut command = std::process::Command::new(&program);
        command.args(child_args(args, seed, numbers));
        command
    };
    let all: Vec<usize> = schedule.iter().map(|fault| fault.number).collect();
    let whole = play(&all).output()?;
    let Some(target) = first_violation(&String::from_utf8_lossy(&whole.stdout)) else {
        anyhow::ensure!(
            whole.status.success(),
            "the run with the full fault schedule failed with {}",
            whole.status
        );
        println!("all {} faults: passed, nothing to shrink", all.len());
        // End with the summary line, as every other run does.
        let printed = String::from_utf8_lossy(&whole.stdout);
        println!("{}", printed.lines().last().unwrap_or_default());
        return Ok(ExitCode::SUCCESS);
    };
    println!("all {} faults: {target}", all.len());
    let fails = |numbers: &[usize]| {
        let output = play(numbers).output().ok();
        let found =
            output.and_then(|output| first_violation(&String::from_utf8_lossy(&output.stdout)));
        let same = found.as_ref() == Some(&target);
        let outcome = match found {
            Some(other) if !same => format!("different violation: {other}"),
            Some(_) => "same violation".to_owned(),
            None => "passed".to_owned(),
        };
        println!("{} of {} faults: {outcome}", numbers.len(), all.len());
        same
    };
    let needed = shrink(&all, fails);
    for fault in schedule.iter().filter(|fault| needed.contains(&fault.number)) {
        println!("{fault}");
    }
    let ended = play(&needed).args(output_args(args)).status()?;
    Ok(if ended.success() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Returns the arguments for a run that injects only the faults in `numbers`.
fn child_args(args: &Args, seed: u64, numbers: &[usize]) -> Vec<String> {
    let (seed, hours) = (seed.to_string(), args.hours.to_string());
    let mut argv = vec!["--seed".to_owned(), seed, "--hours".to_owned(), hours];
    if let Some(sites) = args.sites {
        argv.extend(["--sites".to_owned(), sites.to_string()]);
    }
    if let Some(mutant) = args.mutant {
        argv.extend(["--mutant".to_owned(), mutant.to_string()]);
    }
    let only: Vec<String> = numbers.iter().map(ToString::to_string).collect();
    if only.is_empty() {
        argv.extend(["--faults", "none"].map(str::to_owned));
    } else {
        argv.extend(["--faults".to_owned(), args.faults.clone()]);
        argv.extend(["--only".to_owned(), only.join(",")]);
    }
    argv
}

/// Returns the `--trace`, `--history` and `--log` arguments to forward to a child run.
fn output_args(args: &Args) -> Vec<OsString> {
    let files = [("--trace", &args.trace), ("--history", &args.history)];
    let mut argv = Vec::new();
    for (flag, path) in files {
        if let Some(path) = path {
            argv.push(OsString::from(flag));
            argv.push(OsString::from(path));
        }
    }
    if let Some(filter) = &args.log {
        argv.push(OsString::from("--log"));
        argv.push(OsString::from(filter));
    }
    argv
}

fn parse_kinds(requested: &str) -> anyhow::Result<Vec<FaultKind>> {
    match requested {
        "all" => Ok(KINDS.iter().map(|(kind, _)| *kind).collect()),
        "none" => Ok(Vec::new()),
        names => names.split(',').map(|name| name.parse().map_err(anyhow::Error::msg)).collect(),
    }
}

fn print_report(params: &RunParams, report: &RunReport, took_s: f64) {
    let s = report.ran_ms as f64 / 1_000.0;
    let per_hour = |count: u64| count as f64 * 3_600.0 / s.max(0.001);
    println!(
        "ran {s:.0} s at {:.0} x real time: {} entries ({:.1}/s), {} elections ({:.1}/h), {} conversations, {} messages",
        s / took_s.max(0.01),
        report.entries,
        report.entries as f64 / s.max(0.001),
        report.elections,
        per_hour(report.elections),
        report.conversations,
        report.messages
    );
    println!(
        "cluster: {} sites, {} nodes, {} cells, {} remote agent requests, {} remote agents reserved",
        params.sites.len(),
        params.nodes(),
        report.cells,
        report.cross_cell.requests,
        report.cross_cell.reservations
    );
    println!("entries with several messages: {}", report.batches);
    println!(
        "tickets: {} private offers, {} changes of owner, {} waiting customers, {} reported waits",
        report.tickets.private_offers,
        report.tickets.owner_changes,
        report.tickets.waiting_customers,
        report.tickets.reported_waits
    );
    let table_kib = report.table_sizes.iter().sum::<u64>() >> 10;
    println!("tables of records: {}, {table_kib} KiB", report.table_sizes.len());
    let [done, refused, unknown] = report.calls;
    println!("calls: {done} succeeded, {refused} refused, {unknown} unknown");
    print_linearizability(&report.linearizability);
    let network = report.network;
    println!(
        "network: {} packets, {} MiB, {} retransmissions, {} connections",
        network.packets,
        network.bytes >> 20,
        network.retransmissions,
        network.connections
    );
    let faults: Vec<String> = report
        .faults
        .iter()
        .map(|(kind, count)| format!("{count} {kind} ({:.1}/h)", per_hour(*count)))
        .collect();
    println!("faults: {}", faults.join(", "));
    if report.has_lost_site {
        println!("a site was lost because the status allowed it");
    }
    if report.has_survived_broken_link {
        println!("a broken link changed nothing for clients");
    }
    for (reason, count) in &report.exits {
        println!("{count} processes exited: {reason}");
    }
}

/// Sends the log output of nodes and libraries to the trace.
fn log_to(trace: &Trace, filter: &str) -> anyhow::Result<()> {
    use tracing_subscriber::prelude::*;
    let trace = trace.clone();
    let lines = tracing_subscriber::fmt::layer()
        .without_time()
        .with_ansi(false)
        .with_writer(move || TraceWriter(trace.clone()));
    let filter = tracing_subscriber::EnvFilter::try_new(filter)?;
    tracing_subscriber::registry().with(filter).with(lines).init();
    Ok(())
}

struct TraceWriter(Trace);

impl Write for TraceWriter {
    fn write(&mut self, line: &[u8]) -> std::io::Result<usize> {
        self.0.record_log(line)?;
        Ok(line.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

/// Returns the system uptime in seconds. It measures real time, because the process's own clocks
/// are simulated.
fn uptime_s() -> f64 {
    let text = std::fs::read_to_string("/proc/uptime").unwrap_or_default();
    text.split(' ').next().and_then(|first| first.parse().ok()).unwrap_or(0.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn faults_required_by_mutants_exist() {
        for mutant in mutants::ALL {
            let known = parse_kinds(mutant.required_faults()).is_ok();
            assert!(known, "{} needs {}", mutant.name, mutant.required_faults());
        }
    }

    #[test]
    fn minimized_run_receives_output_arguments() {
        let requested = ["--trace", "t.txt", "--history", "h.jsonl", "--log", "info"];
        let argv = ["sim", "--seed", "7", "--shrink"].into_iter().chain(requested);
        assert_eq!(output_args(&Args::parse_from(argv)), requested);
        let plain = Args::parse_from(["sim", "--seed", "7", "--shrink"]);
        assert!(output_args(&plain).is_empty());
    }

    #[test]
    fn replayed_and_minimized_runs_keep_the_number_of_sites() {
        let args = Args::parse_from(["sim", "--seed", "7", "--sites", "10"]);
        assert!(replay_command(&args, 7).contains(" --seed 7 --sites 10 "));
        assert!(child_args(&args, 7, &[]).join(" ").contains(" --sites 10 "));
    }

    #[test]
    fn replay_command_uses_same_build_profile() {
        let argv = ["sim", "--seed", "7", "--hours", "0.02", "--only", "3,5"];
        let profile = if cfg!(debug_assertions) { "" } else { " --release" };
        assert_eq!(
            replay_command(&Args::parse_from(argv), 7),
            format!("cargo run{profile} -p sim -- --seed 7 --hours 0.02 --faults all --only 3,5")
        );
    }
}
