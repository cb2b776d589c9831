//! `antiphon preflight`: finds problems that would prevent this node from starting.
//!
//! Every check runs and is reported, even if an earlier one fails, and no check changes anything.
//! `settings` loads the configuration, and `status` diagnoses running nodes.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use node::Config;
use runtime::Env;
use runtime::real::Threads;
use tokio::time::{Instant, timeout};

use crate::args::{CheckArgs, Output};
use crate::failure::{Exit, Failure};
use crate::local::{process, settings};
use crate::table::{columns, indented};
use crate::terminal::Terminal;

/// Connection timeout, long enough for a peer on another continent.
const DIAL_WAIT: Duration = Duration::from_secs(2);
/// Number of connections made to each peer. The fastest one gives the round-trip time, because it
/// excludes the initial DNS lookup.
const DIALS: usize = 3;
/// The fsync latency above which users start to notice slow acknowledgments.
const SYNC_SLOW: Duration = Duration::from_millis(20);
/// Number of fsyncs to time. The check uses the median.
const SYNCS: usize = 5;
/// Bytes written before each timed fsync.
const PROBE_BYTES: usize = 4_096;
/// Recommended open file limit: enough for 10,000 clients plus peers and data files.
const OPEN_FILES_WANTED: u64 = 12_000;

/// The outcome of one check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Ok,
    Warning,
    Failed,
}

struct Finding {
    what: String,
    verdict: Verdict,
    said: String,
}

impl Finding {
    fn new(what: &str, verdict: Verdict, said: impl Into<String>) -> Self {
        Self {
            what: what.to_owned(),
            verdict,
            said: said.into(),
        }
    }
}

pub fn check(args: CheckArgs, terminal: Terminal) -> Result<Exit, Failure> {
    let layered = settings::load(&args.node, &[])?;
    let production = node::production(Threads::default())?;
    let findings = production.block_on(look(&layered.config, &production.env()));
    process::end(production);
    print(&findings, args.output, terminal);
    let failed = findings
        .iter()
        .filter(|finding| finding.verdict == Verdict::Failed)
        .count();
    let sentence = match failed {
        0 => return Ok(Exit::Ok),
        1 => "1 check failed; this node cannot start".to_owned(),
        many => format!("{many} checks failed; this node cannot start"),
    };
    Err(Failure::plain(sentence)
        .with_reason("CHECK_FAILED")
        .with_next("fix the failed checks above, then run antiphon preflight again"))
}

async fn look(config: &Config, env: &Env) -> Vec<Finding> {
    let mut findings = vec![configuration(config)];
    findings.push(port(env, "listen.api", config.listen.api).await);
    findings.push(port(env, "listen.peer", config.listen.peer).await);
    // The configuration check already reports an invalid admin address.
    if let Ok(Some(admin)) = config.listen.admin() {
        findings.push(port(env, "listen.admin", admin).await);
    }
    findings.push(disk(Path::new(&config.node.data_dir)));
    findings.extend(peers(env, config).await);
    findings.push(open_files());
    findings
}

fn configuration(config: &Config) -> Finding {
    let problems: Vec<String> = config.problems().iter().map(ToString::to_string).collect();
    match problems.is_empty() {
        true => Finding::new(
            "configuration",
            Verdict::Ok,
            "all values are valid",
        ),
        false => Finding::new("configuration", Verdict::Failed, problems.join("; ")),
    }
}

async fn port(env: &Env, key: &str, address: SocketAddr) -> Finding {
    match env.network.listen(address).await {
        Ok(_) => Finding::new(key, Verdict::Ok, format!("{address} is free")),
        Err(error) => Finding::new(
            key,
            Verdict::Failed,
            format!("cannot listen on {address}: {error}"),
        ),
    }
}

/// Checks the members in `cluster.join` and the timing profile. An unreachable member is only a
/// warning if another member responds or this node has already joined.
async fn peers(env: &Env, config: &Config) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut farthest = None;
    for member in &config.cluster.join {
        let (finding, distance) = peer(env, member).await;
        findings.push(finding);
        farthest = farthest.max(distance.map(|took| (took, member.as_str())));
    }
    let answers = |finding: &Finding| finding.verdict == Verdict::Ok;
    let data = Path::new(&config.node.data_dir);
    if super::is_member(data) || findings.iter().any(answers) {
        for finding in findings.iter_mut().filter(|finding| !answers(finding)) {
            finding.verdict = Verdict::Warning;
        }
    }
    findings.extend(farthest.map(|farthest| profile(&config.cluster.profile, farthest)));
    findings
}

/// Checks that a member is reachable and measures the round-trip time to it. A TCP handshake takes
/// one round trip.
async fn peer(env: &Env, member: &str) -> (Finding, Option<Duration>) {
    let mut quickest: Option<Duration> = None;
    for _ in 0..DIALS {
        let begun = Instant::now();
        let said = match timeout(DIAL_WAIT, env.network.dial(member)).await {
            Ok(Ok(_)) => {
                let took = begun.elapsed();
                quickest = Some(quickest.map_or(took, |known| known.min(took)));
                continue;
            }
            Ok(Err(error)) => format!("{member}: {error}"),
            Err(_) => format!("{member} did not respond within {DIAL_WAIT:?}"),
        };
        return (Finding::new("cluster.join", Verdict::Failed, said), None);
    }
    let ms = quickest.unwrap_or_default().as_millis();
    let said = format!("{member} responded in {ms} ms");
    (Finding::new("cluster.join", Verdict::Ok, said), quickest)
}

/// Finds the timing profile that suits the round-trip time to the farthest member. Warns if there
/// is none, or if the `expected` profile does not allow that much latency.
fn profile(expected: &str, (took, member): (Duration, &str)) -> Finding {
    let profiles = node::timing_profiles();
    let far = format!("round-trip time to {member}: {} ms", took.as_millis());
    let fits = profiles.iter().find(|(_, most)| took <= *most);
    let known = profiles.iter().find(|(name, _)| *name == expected);
    let (verdict, said) = match (fits, known) {
        (None, _) => {
            let said = "no timing profile supports this latency, so expect unnecessary leader elections";
            (Verdict::Warning, said.to_owned())
        }
        (Some((fits, _)), Some((name, most))) if took > *most => {
            let most = most.as_millis();
            let said = format!(
                "profile {name} supports at most {most} ms, so expect unnecessary leader \
                 elections; create the cluster with antiphon init --profile {fits}"
            );
            (Verdict::Warning, said)
        }
        (Some((fits, _)), _) => (Verdict::Ok, format!("profile {fits} is suitable")),
    };
    Finding::new("cluster.profile", verdict, format!("{far}; {said}"))
}

/// Checks that the data directory is writable and measures its fsync latency, which every
/// acknowledgment includes.
fn disk(folder: &Path) -> Finding {
    let probed = existing(folder).and_then(|folder| Ok((probe(&folder)?, folder)));
    match probed {
        Ok((median, folder)) => {
            let said = format!(
                "{} is writable, fsync takes {:.1} ms",
                folder.display(),
                median.as_secs_f64() * 1e3
            );
            let verdict = if median > SYNC_SLOW {
                Verdict::Warning
            } else {
                Verdict::Ok
            };
            Finding::new("node.data_dir", verdict, said)
        }
        Err(error) => {
            let said = format!("{} is not writable: {error}", folder.display());
            Finding::new("node.data_dir", Verdict::Failed, said)
        }
    }
}

/// Returns the directory or its nearest existing ancestor. Fails if that path is not a directory.
fn existing(folder: &Path) -> std::io::Result<PathBuf> {
    let absolute = std::path::absolute(folder)?;
    let found = absolute.ancestors().find(|above| above.exists());
    match found {
        Some(found) if found.is_dir() => Ok(found.to_owned()),
        Some(_) => Err(std::io::ErrorKind::NotADirectory.into()),
        None => Err(std::io::ErrorKind::NotFound.into()),
    }
}

fn probe(folder: &Path) -> std::io::Result<Duration> {
    use std::io::Write as _;
    let mut file = tempfile::tempfile_in(folder)?;
    let mut times = Vec::with_capacity(SYNCS);
    for _ in 0..SYNCS {
        file.write_all(&[0; PROBE_BYTES])?;
        let begun = Instant::now();
        file.sync_data()?;
        times.push(begun.elapsed());
    }
    times.sort();
    Ok(times[SYNCS / 2])
}

fn open_files() -> Finding {
    let limits = std::fs::read_to_string("/proc/self/limits").unwrap_or_default();
    let line = limits
        .lines()
        .find_map(|line| line.strip_prefix("Max open files"));
    let soft = line
        .and_then(|line| line.split_whitespace().next())
        .and_then(|word| word.parse::<u64>().ok());
    match soft {
        Some(files) if files < OPEN_FILES_WANTED => {
            let said = format!(
                "the limit is {files}, but {OPEN_FILES_WANTED} is recommended: ulimit -n {OPEN_FILES_WANTED}"
            );
            Finding::new("open files", Verdict::Warning, said)
        }
        Some(files) => Finding::new("open files", Verdict::Ok, format!("the limit is {files}")),
        None => Finding::new("open files", Verdict::Ok, "no limit detected"),
    }
}

fn print(findings: &[Finding], output: Output, terminal: Terminal) {
    let word = |verdict| match verdict {
        Verdict::Ok => "ok",
        Verdict::Warning => "warning",
        Verdict::Failed => "failed",
    };
    if output == Output::Json {
        let list: Vec<serde_json::Value> = findings
            .iter()
            .map(|finding| {
                let (check, said) = (&finding.what, &finding.said);
                serde_json::json!({"check": check, "verdict": word(finding.verdict), "said": said})
            })
            .collect();
        outln!("{:#}", serde_json::Value::Array(list));
        return;
    }
    let mut table = columns(&["CHECK", "RESULT", "DETAILS"]);
    for finding in findings {
        let verdict = match finding.verdict {
            Verdict::Ok => terminal.good("o ok"),
            Verdict::Warning => terminal.warn("! warning"),
            Verdict::Failed => terminal.bad("x failed"),
        };
        table.add_row([finding.what.clone(), verdict, finding.said.clone()]);
    }
    out!("{}", indented(&table));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn probes_missing_directory_in_nearest_ancestor() {
        let above = tempfile::tempdir().unwrap();
        let finding = disk(&above.path().join("a/b/c"));
        assert_ne!(finding.verdict, Verdict::Failed, "{}", finding.said);
        assert_eq!(std::fs::read_dir(above.path()).unwrap().count(), 0);
    }

    #[test]
    fn reports_directory_under_a_file() {
        let finding = disk(Path::new("/dev/null/data"));
        assert_eq!(finding.verdict, Verdict::Failed);
        assert!(finding.said.starts_with("/dev/null/data is not writable"));
    }

    #[test]
    fn checks_profile_against_farthest_member_rtt() {
        let judged = |expected, ms| {
            let finding = profile(expected, (Duration::from_millis(ms), "fra:7402"));
            (finding.verdict, finding.said)
        };
        let (verdict, said) = judged("", 84);
        assert_eq!(verdict, Verdict::Ok);
        assert_eq!(
            said,
            "round-trip time to fra:7402: 84 ms; profile global is suitable"
        );
        assert_eq!(judged("global", 2).0, Verdict::Ok, "a profile also supports lower latency");
        let (verdict, said) = judged("lan", 50);
        assert_eq!(verdict, Verdict::Warning);
        assert!(said.ends_with("antiphon init --profile regional"), "{said}");
        assert_eq!(judged("global", 400).0, Verdict::Warning);
    }

    #[tokio::test]
    async fn reports_used_port_and_unreachable_member() {
        let production = node::production(Threads::default()).unwrap();
        let env = production.env();
        let taken = env
            .network
            .listen(([127, 0, 0, 1], 0).into())
            .await
            .unwrap();
        let address = taken.local_addr().unwrap();
        assert_eq!(
            port(&env, "listen.api", address).await.verdict,
            Verdict::Failed
        );
        let (finding, distance) = peer(&env, &address.to_string()).await;
        assert_eq!(finding.verdict, Verdict::Ok);
        assert!(distance.is_some());
        let (finding, distance) = peer(&env, "127.0.0.1:1").await;
        assert_eq!((finding.verdict, distance), (Verdict::Failed, None));
        // A runtime must not be dropped inside another one.
        std::mem::forget(production);
    }
}
