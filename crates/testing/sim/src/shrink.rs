//! Minimizes a failing fault schedule.
//!
//! The result violates the same invariant as the full schedule, and the search takes at most
//! [`RUNS_MAX`] runs. `main` runs each attempt in a new process so that attempts cannot affect each
//! other.
//!
//! The algorithm is delta debugging (Zeller and Hildebrandt, "Simplifying and isolating
//! failure-inducing input", 2002). It drops a chunk of faults whenever the run still fails without
//! it, and then tries smaller chunks.

/// Maximum number of attempts, each of which is a full simulation run.
pub const RUNS_MAX: usize = 200;

/// Parses a run's output and returns the first violated invariant, or `None` if the run passed. For
/// state machine and liveness violations, the result includes the specific rule.
pub fn first_violation(printed: &str) -> Option<String> {
    let mut lines = printed.lines();
    let rule = lines.find_map(|line| line.strip_prefix("violation: "))?;
    let more = lines.take_while(|line| line.starts_with(' '));
    let which = more.filter_map(|line| line.trim_start().strip_prefix("rule: "));
    let words: Vec<&str> = std::iter::once(rule).chain(which).collect();
    Some(words.join(", "))
}

/// Returns a subset of the fault `numbers` for which `fails` is still true, with unnecessary faults
/// removed.
pub fn shrink(numbers: &[usize], mut fails: impl FnMut(&[usize]) -> bool) -> Vec<usize> {
    let mut needed = numbers.to_vec();
    let mut chunk = needed.len().div_ceil(2);
    let mut runs = 0;
    while chunk > 0 && !needed.is_empty() {
        let mut from = 0;
        let mut left_out = false;
        while from < needed.len() && runs < RUNS_MAX {
            let to = (from + chunk).min(needed.len());
            let without: Vec<usize> = [&needed[..from], &needed[to..]].concat();
            runs += 1;
            if fails(&without) {
                needed = without;
                left_out = true;
            } else {
                from = to;
            }
        }
        if runs >= RUNS_MAX {
            break;
        }
        chunk = match (chunk, left_out) {
            (1, true) => 1,
            (1, false) => 0,
            (chunk, _) => chunk.div_ceil(2),
        };
    }
    needed
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keeps_only_jointly_required_faults() {
        let all: Vec<usize> = (0..100).collect();
        let needs = |numbers: &[usize]| numbers.contains(&17) && numbers.contains(&80);
        assert_eq!(shrink(&all, needs), [17, 80]);
    }

    #[test]
    fn failure_without_faults_shrinks_to_empty() {
        assert_eq!(shrink(&[1, 2, 3], |_| true), [] as [usize; 0]);
    }

    #[test]
    fn parses_first_violation_and_its_rule() {
        let passed = "sites [1, 1, 1]\nseed 7 hours 0.1 violations 0 trace ab\n";
        assert_eq!(first_violation(passed), None);
        let one = "ran 5 s\nviolation: state machine invariants\n  group 1: x\n    rule: deadlines\n    \
         entry 5\nviolation: liveness\n  the cluster: y\n    rule: it forms\n";
        assert_eq!(first_violation(one).as_deref(), Some("state machine invariants, deadlines"));
        let plain = "violation: log matching\n  entry 5: z\nreplay: cargo run\n";
        assert_eq!(first_violation(plain).as_deref(), Some("log matching"));
    }

    #[test]
    fn attempts_are_bounded_and_result_still_fails() {
        let all: Vec<usize> = (0..1_000).collect();
        let mut runs = 0;
        let odd =
            |numbers: &[usize]| numbers.iter().filter(|number| **number % 2 == 1).count() == 500;
        let left = shrink(&all, |numbers| {
            runs += 1;
            odd(numbers)
        });
        assert!(runs <= RUNS_MAX);
        assert!(odd(&left));
    }
}
