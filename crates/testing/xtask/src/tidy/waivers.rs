//! Waivers: comments that exempt one line from one tidy rule.
//!
//! Only some rules can be waived. A waiver must give a reason, and an unused waiver is itself a
//! finding.
//!
//! Write `tidy: allow(sleep) the reason` in a comment on the affected line or the line above.

use crate::finding::Finding;
use crate::tree::TextFile;

/// The rules that can be waived, because they have legitimate exceptions that the lint cannot
/// recognize.
const WAIVABLE: &[&str] = &["dropped-error", "sleep", "test-purity"];

struct Waiver {
    line: usize,
    rule: String,
    reason: String,
    used: bool,
}

/// Removes waived findings and adds a finding for each invalid or unused waiver.
pub fn apply(file: &TextFile, findings: Vec<Finding>) -> Vec<Finding> {
    let mut waivers = read(&file.text);
    let mut remaining: Vec<Finding> =
        findings.into_iter().filter(|finding| !waived(&mut waivers, finding)).collect();
    remaining.extend(waivers.iter().filter_map(|waiver| waiver_finding(file, waiver)));
    remaining
}

fn read(text: &str) -> Vec<Waiver> {
    let mut waivers = Vec::new();
    for (at, line) in text.lines().enumerate() {
        let Some((_, rest)) = line.split_once(concat!("// tidy:", " allow(")) else {
            continue;
        };
        let (rule, reason) = rest.split_once(')').unwrap_or((rest, ""));
        waivers.push(Waiver {
            line: at + 1,
            rule: rule.to_owned(),
            reason: reason.trim().to_owned(),
            used: false,
        });
    }
    waivers
}

fn waived(waivers: &mut [Waiver], finding: &Finding) -> bool {
    let near =
        |waiver: &&mut Waiver| finding.line == waiver.line || finding.line == waiver.line + 1;
    let matching = waivers.iter_mut().filter(near).find(|waiver| waiver.rule == finding.rule);
    match matching {
        Some(waiver) if is_valid(waiver) => {
            waiver.used = true;
            true
        }
        _ => false,
    }
}

fn is_valid(waiver: &Waiver) -> bool {
    WAIVABLE.contains(&waiver.rule.as_str()) && !waiver.reason.is_empty()
}

fn waiver_finding(file: &TextFile, waiver: &Waiver) -> Option<Finding> {
    let text = if !WAIVABLE.contains(&waiver.rule.as_str()) {
        format!("`{}` cannot be waived", waiver.rule)
    } else if waiver.reason.is_empty() {
        "a waiver needs a reason after the closing parenthesis".to_owned()
    } else if waiver.used {
        return None;
    } else {
        "unused waiver: remove it".to_owned()
    };
    Some(Finding::at(&file.path, waiver.line, "waiver", text))
}

#[cfg(test)]
mod tests {
    use crate::tidy::fixture::found_in_code;

    const MARK: &str = concat!("// tidy:", " allow");

    #[test]
    fn waiver_covers_its_own_line_and_the_next() {
        let above = format!("{MARK}(test-purity) the oracle is in floats\ntype A = f64;\n");
        let same_line = format!("type A = f64; {MARK}(test-purity) the oracle is in floats\n");
        assert_eq!(found_in_code("crates/model/acd/src/a_test.rs", &above), []);
        assert_eq!(found_in_code("crates/model/acd/src/a_test.rs", &same_line), []);
        let far = format!("{MARK}(test-purity) the oracle is in floats\n\ntype A = f64;\n");
        assert_eq!(
            found_in_code("crates/model/acd/src/a_test.rs", &far),
            [(2, "waiver"), (4, "test-purity")]
        );
    }

    #[test]
    fn unused_waiver_or_missing_reason_is_reported() {
        let bare = format!("type A = f64; {MARK}(test-purity)\n");
        assert_eq!(
            found_in_code("crates/model/acd/src/a_test.rs", &bare),
            [(2, "test-purity"), (2, "waiver")]
        );
        assert_eq!(
            found_in_code("a.rs", &format!("{MARK}(sleep) no reason any more\n")),
            [(2, "waiver")]
        );
    }

    #[test]
    fn most_rules_cannot_be_waived() {
        let product = format!("type A = f64; {MARK}(purity) it is quick\n");
        assert_eq!(
            found_in_code("crates/model/acd/src/a.rs", &product),
            [(2, "purity"), (2, "waiver")]
        );
        let code = format!("#[ignore] {MARK}(ignored-test) it is slow\nfn a() {{}}\n");
        assert_eq!(found_in_code("a.rs", &code), [(2, "ignored-test"), (2, "waiver")]);
    }
}
