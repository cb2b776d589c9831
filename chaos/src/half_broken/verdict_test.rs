//! Tests of the verdict, on made-up observations of a fault that lasts from 100 s to 180 s.

use super::Breakage;
use super::log::{Answer, Attempt, Claim, Observations, Task};
use super::verdict::Trial;

const SECOND_US: u64 = 1_000_000;
const FRA: usize = 0;
const SHA: usize = 1;
const IAD: usize = 2;

fn judge<T>(breakage: Breakage, observations: &Observations, ask: impl Fn(&Trial<'_>) -> T) -> T {
    let nodes = ["fra-n1", "sha-n1", "iad-n1"].map(str::to_owned);
    let period_us = 100 * SECOND_US..180 * SECOND_US;
    ask(&Trial { breakage, period_us, nodes: &nodes, observations })
}

/// Returns an attempt at `fra` that takes one second.
fn attempt(task: Task, began_s: u64, succeeds: bool) -> Attempt {
    let began_us = began_s * SECOND_US;
    let error = (!succeeds).then(|| "refused".to_owned());
    Attempt { node: FRA, task, began_us, ended_us: began_us + SECOND_US, error }
}

fn answer(node: usize, at_s: u64, claim: Claim) -> Answer {
    Answer { node, asked_us: at_s * SECOND_US, answered_us: at_s * SECOND_US, claim }
}

fn status(problems: &[&str]) -> Claim {
    let problems = Vec::from_iter(problems.iter().map(|problem| (*problem).to_owned()));
    Claim::Status { is_healthy: problems.is_empty(), problems }
}

fn false_claims(breakage: Breakage, attempts: &[Attempt], answer: Answer) -> Vec<String> {
    let observations =
        Observations { attempts: attempts.to_vec(), answers: vec![answer], text: String::new() };
    judge(breakage, &observations, |trial| trial.false_claims())
}

#[test]
fn task_is_served_again_only_after_its_last_failure_and_before_the_repair() {
    let after_ms = |attempts: &[(u64, bool)]| {
        let attempts =
            attempts.iter().map(|(at_s, succeeds)| attempt(Task::List, *at_s, *succeeds));
        let observations = Observations { attempts: attempts.collect(), ..Observations::default() };
        judge(Breakage::Link(FRA, IAD), &observations, |trial| trial.recoveries()[0].after_ms)
    };
    assert_eq!(after_ms(&[(99, true), (101, true)]), Some(2_000.0));
    assert_eq!(after_ms(&[(101, true), (120, false), (121, true), (122, true)]), Some(22_000.0));
    assert_eq!(after_ms(&[(101, true), (120, false), (181, true)]), None);
    assert_eq!(after_ms(&[]), None);
}

#[test]
fn broken_link_excuses_no_desk_and_broken_node_only_its_own() {
    let desks = |breakage| {
        let tasks = judge(breakage, &Observations::default(), |trial| trial.recoveries().len());
        tasks / Task::all(3).len()
    };
    assert_eq!(desks(Breakage::Link(FRA, IAD)), 3);
    assert_eq!(desks(Breakage::Outbound(FRA)), 2);
}

#[test]
fn node_may_be_ready_only_while_it_serves_writes() {
    let count = |attempts: &[Attempt], at_s| {
        false_claims(Breakage::Outbound(FRA), attempts, answer(FRA, at_s, Claim::Ready)).len()
    };
    let before = attempt(Task::Ticket(FRA), 98, true);
    let stalled = [before, attempt(Task::Chat(SHA), 130, false), attempt(Task::List, 130, true)];
    assert_eq!(count(&stalled, 133), 0, "it cannot know yet");
    assert_eq!(count(&stalled, 140), 1);
    assert_eq!(count(&stalled, 181), 0, "it is repaired");
    assert_eq!(count(&[attempt(Task::Chat(SHA), 130, true)], 140), 0);
}

#[test]
fn hung_disk_must_fail_readiness_and_be_named() {
    let working = [attempt(Task::Chat(SHA), 130, true)];
    let claims = |answer| false_claims(Breakage::Disk(FRA), &working, answer);
    assert_eq!(claims(answer(FRA, 131, Claim::Ready)), ["fra-n1 is ready although its disk hangs"]);
    assert_eq!(
        claims(answer(SHA, 131, status(&["fra-n1 is behind", "the disk of iad-n1 is full"]))),
        ["sha-n1 does not name the disk of fra-n1"]
    );
    assert!(claims(answer(SHA, 131, status(&["the disk of fra-n1 hangs"]))).is_empty());
}

#[test]
fn status_must_name_exactly_the_broken_directions() {
    let claims = |problems: &[&str]| {
        false_claims(Breakage::Inbound(FRA), &[], answer(SHA, 131, status(problems)))
    };
    let from_sha = "sha-n1 cannot connect to fra-n1";
    let from_iad = "iad-n1 cannot connect to fra-n1";
    assert!(claims(&[from_sha, from_iad]).is_empty());
    assert_eq!(claims(&[]), ["sha-n1 calls the cluster healthy"]);
    assert_eq!(claims(&[from_sha]), [format!("sha-n1 does not say that {from_iad}")]);
    assert_eq!(
        claims(&[from_sha, from_iad, "fra-n1 cannot connect to sha-n1"]),
        ["sha-n1 wrongly says that fra-n1 cannot connect to sha-n1"]
    );
}

#[test]
fn silence_and_a_sound_node_that_is_not_ready_are_violations() {
    let not_ready = || Claim::NotReady("no quorum".to_owned());
    let answers = vec![
        answer(FRA, 140, not_ready()),
        answer(FRA, 140, status(&["a problem"])),
        answer(SHA, 140, not_ready()),
        answer(SHA, 140, status(&["a problem"])),
        answer(IAD, 101, status(&[])),
    ];
    let observations = Observations { answers, ..Observations::default() };
    assert_eq!(
        judge(Breakage::Inbound(FRA), &observations, |trial| trial.violations()),
        ["sha-n1 is sound, but not ready: no quorum", "iad-n1 gives no status"]
    );
}
