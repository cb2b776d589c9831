//! Lints for forbidden identifiers and macros. Which ones are forbidden depends on the file's
//! location.
//!
//! Comments and string literals never match, and test code has its own rules. Items that can be
//! banned by resolved path are listed in `clippy.toml` instead.

use crate::finding::Finding;
use crate::rust_code::{RustCode, TestClock, Token, TokenKind};
use crate::tidy::{is_test_file, is_under};
use crate::tree::TextFile;

/// Placeholder macros that would panic in production.
const UNFINISHED: &[&str] = &[concat!("to", "do"), concat!("unimple", "mented")];
/// Sources of nondeterminism that could make two replicas of the same log diverge.
const IMPURE: &[&str] = &[
    "HashMap",
    "HashSet",
    "RandomState",
    "DefaultHasher",
    "f32",
    "f64",
    "Instant",
    "SystemTime",
    "async",
    "await",
];
/// The sources of nondeterminism that are forbidden in `codec`. It may use hash maps while parsing,
/// but not clocks or async code.
const IMPURE_IN_CODEC: &[&str] = &["Instant", "SystemTime", "async", "await"];

/// The source of the replicated state machines and their libraries, in which all of [`IMPURE`] is forbidden.
pub const STATE_MACHINES: &[&str] =
    &["crates/model/acd/src/", "crates/model/topology/src/", "crates/base/types/src/"];
/// The source of the `codec` crate.
pub const CODEC: &str = "crates/model/codec/src/";
/// The source of the `platform` crate.
pub const PLATFORM: &str = "crates/base/platform/src/";
/// Crates that may refer to a simulation: test tools, `whatif`, which simulates a workload, and the
/// simulated channels of the demo, whose API is one of the public schemas.
pub const SIMULATION_AWARE: &[&str] = &[
    "crates/apps/demo/",
    "crates/apps/cli/src/routing/whatif.rs",
    "crates/apps/server/",
    "crates/base/mutants/",
    "crates/engine/whatif/",
    "crates/services/channel-simulator/",
    "crates/testing/",
];
/// The substring that marks an identifier as referring to the simulation.
const SIMULATED: &str = "simulat";

/// Runs all token-based lints on one file.
pub fn check(file: &TextFile, code: &RustCode, findings: &mut Vec<Finding>) {
    let mut found = Vec::new();
    ignored_tests(code, &mut found);
    unfinished(code, &mut found);
    unbiased_selects(code, &mut found);
    sleeping_tests(file, code, &mut found);
    redirects(file, code, &mut found);
    impurities(file, code, &mut found);
    environment_probes(file, code, &mut found);
    simulation_references(file, code, &mut found);
    findings.extend(
        found.into_iter().map(|(line, rule, text)| Finding::at(&file.path, line, rule, text)),
    );
}

type Found = Vec<(usize, &'static str, String)>;

fn ignored_tests(code: &RustCode, found: &mut Found) {
    let text = "ignored tests are not allowed: fix or delete this test";
    let plain = code.find_sequence(&["#", "[", "ignore"]);
    let conditional = code.find_sequence(&["cfg_attr", "("]).into_iter().filter(|line| {
        code.tokens.iter().any(|token| token.line == *line && token.text == "ignore")
    });
    found.extend(
        plain.into_iter().chain(conditional).map(|line| (line, "ignored-test", text.to_owned())),
    );
}

fn unfinished(code: &RustCode, found: &mut Found) {
    for name in UNFINISHED {
        let text = format!("`{name}!` would panic in production: finish the code or remove it");
        found.extend(
            code.find_sequence(&[name, "!"])
                .into_iter()
                .map(|line| (line, "unfinished", text.clone())),
        );
    }
}

/// Reports `select!` without `biased;`. It polls its branches in random order, so a simulation run
/// would not be reproducible.
fn unbiased_selects(code: &RustCode, found: &mut Found) {
    for window in code.tokens.windows(5) {
        let [name, bang, open, first, second] = window else {
            continue;
        };
        let call = name.text == "select" && bang.text == "!" && open.kind == TokenKind::Open;
        if call && !(first.text == "biased" && second.text == ";") {
            let text =
                "`select!` must start with `biased;` so that a run is reproducible from its seed";
            found.push((name.line, "unbiased-select", text.to_owned()));
        }
    }
}

fn sleeping_tests(file: &TextFile, code: &RustCode, found: &mut Found) {
    for (at, token) in code.tokens.iter().enumerate() {
        let in_test = || is_test_file(&file.path) || code.in_test_module(token.line);
        if !is_sleep_call(&code.tokens, at) || !in_test() {
            continue;
        }
        let paused = code.clock_at(token.line) == TestClock::Paused;
        if !paused || is_thread_sleep(&code.tokens, at) {
            let text = "a test that sleeps is slow or flaky: wait for the event, or use `start_paused = true`";
            found.push((token.line, "sleep", text.to_owned()));
        }
    }
}

fn is_sleep_call(tokens: &[Token], at: usize) -> bool {
    let name = matches!(tokens[at].text.as_str(), "sleep" | "sleep_until");
    let called = tokens.get(at + 1).is_some_and(|next| next.text == "(");
    let defined = at > 0 && tokens[at - 1].text == "fn";
    name && called && !defined
}

fn is_thread_sleep(tokens: &[Token], at: usize) -> bool {
    at >= 3 && tokens[at - 3].text == "thread"
}

/// The only production file that answers with a redirect.
const REDIRECT_FILE: &str = "crates/services/kit/src/rpc/redirect.rs";
const REDIRECT_STATUSES: &[&str] =
    &["MOVED_PERMANENTLY", "FOUND", "SEE_OTHER", "TEMPORARY_REDIRECT", "PERMANENT_REDIRECT"];

/// Reports a redirect that is built by hand, and so has an unchecked address.
fn redirects(file: &TextFile, code: &RustCode, found: &mut Found) {
    if file.path == REDIRECT_FILE || is_test_file(&file.path) {
        return;
    }
    for &status in REDIRECT_STATUSES {
        for line in code.find_sequence(&["StatusCode", ":", ":", status]) {
            let text = "this redirect's address is not checked: use `kit::Redirect`";
            found.push((line, "redirect", text.to_owned()));
        }
    }
}

fn impurities(file: &TextFile, code: &RustCode, found: &mut Found) {
    let (forbidden, floats_allowed) = match &file.path {
        path if is_under(path, STATE_MACHINES) => (IMPURE, false),
        path if path.starts_with(CODEC) => (IMPURE_IN_CODEC, true),
        _ => return,
    };
    for (at, token) in code.tokens.iter().enumerate() {
        let word = token.kind == TokenKind::Ident && forbidden.contains(&token.text.as_str());
        let float = !floats_allowed && is_float_literal(&code.tokens, at);
        if word || float {
            let in_test = is_test_file(&file.path) || code.in_test_module(token.line);
            let rule = if in_test { "test-purity" } else { "purity" };
            let text = format!(
                "`{}` is not allowed in this crate: it could make replicas of the same log diverge",
                token.text
            );
            found.push((token.line, rule, text));
        }
    }
}

/// The one allowed query. Nodes skip TLS on an in-process network, because TLS draws randomness that
/// the simulation cannot control.
const TLS_PROBE: &str = "is_in_process";

/// Reports `(&self) -> bool` methods on platform traits. A node must not be able to detect whether
/// its environment is real, or it could behave differently in the simulation.
fn environment_probes(file: &TextFile, code: &RustCode, found: &mut Found) {
    if !file.path.starts_with(PLATFORM) {
        return;
    }
    let signature = ["(", "&", "self", ")", "-", ">", "bool"];
    let (mut depth, mut trait_depth) = (0_usize, None);
    for (at, token) in code.tokens.iter().enumerate() {
        match token.kind {
            TokenKind::Open => depth += 1,
            TokenKind::Close => depth = depth.saturating_sub(1),
            _ if token.text == "trait" => trait_depth = Some(depth),
            _ => {}
        }
        if token.text == "}" && trait_depth == Some(depth) {
            trait_depth = None;
        }
        let next = code.tokens[at..].iter().map(|next| next.text.as_str());
        let is_exempt = code.tokens[..at].last().is_some_and(|name| name.text == TLS_PROBE);
        if trait_depth.is_some() && !is_exempt && next.take(signature.len()).eq(signature) {
            let text = "a boolean query on a platform trait lets a node detect the simulation: inject the \
             behavior that differs instead";
            found.push((token.line, "simulation-detection", text.to_owned()));
        }
    }
}

/// Reports identifiers and Cargo features in production code that refer to the simulation. Such
/// code could differ from the code that the simulation verified.
fn simulation_references(file: &TextFile, code: &RustCode, found: &mut Found) {
    if !file.path.starts_with("crates/") || is_under(&file.path, SIMULATION_AWARE) {
        return;
    }
    for (at, token) in code.tokens.iter().enumerate() {
        let is_feature_name = at >= 2 && code.tokens[at - 2].text == "feature";
        let mentions_sim = match token.kind {
            TokenKind::Ident if token.text.len() < SIMULATED.len() => false,
            TokenKind::Ident if token.text == "channel_simulator" => false,
            TokenKind::Ident => token.text.to_lowercase().contains(SIMULATED),
            TokenKind::Literal if is_feature_name => {
                token.text == "\"sim\"" || token.text.contains(SIMULATED)
            }
            _ => false,
        };
        if mentions_sim {
            let text = "production code must not know whether it runs in the simulation: inject the \
             behavior that differs instead";
            found.push((token.line, "simulation-detection", text.to_owned()));
        }
    }
}

fn is_float_literal(tokens: &[Token], at: usize) -> bool {
    let tuple_fields = at > 0 && tokens[at - 1].text == "."; // `pair.0.1` is tokenized as `pair` `.` `0.1`
    tokens[at].kind == TokenKind::Literal && !tuple_fields && is_float(&tokens[at].text)
}

/// Returns true for float literals such as `1.5`, `1e3` and `2f64`, and false for integer,
/// hexadecimal and string literals.
fn is_float(literal: &str) -> bool {
    let decimal = literal.starts_with(|c: char| c.is_ascii_digit()) && !literal.starts_with("0x");
    decimal
        && (literal.contains('.')
            || literal.contains("f32")
            || literal.contains("f64")
            || has_exponent(literal))
}

fn has_exponent(literal: &str) -> bool {
    let number = literal.trim_end_matches("usize").trim_end_matches("isize");
    number.contains(['e', 'E'])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tidy::fixture::found_in_code;

    #[test]
    fn ignored_test_is_reported() {
        assert_eq!(found_in_code("a.rs", "#[test]\n#[ignore]\nfn a() {}\n"), [(3, "ignored-test")]);
        assert_eq!(
            found_in_code("a.rs", "#[ignore = \"slow\"]\nfn a() {}\n"),
            [(2, "ignored-test")]
        );
        assert_eq!(
            found_in_code("a.rs", "#[cfg_attr(miri, ignore)]\nfn a() {}\n"),
            [(2, "ignored-test")]
        );
    }

    #[test]
    fn placeholder_macro_is_reported_in_code_but_not_comments() {
        let code = format!("// never {0}!()\nfn a() {{ {0}!(\"later\") }}\n", UNFINISHED[0]);
        assert_eq!(found_in_code("a.rs", &code), [(3, "unfinished")]);
        assert_eq!(
            found_in_code("a.rs", &format!("fn a() {{ {}!() }}\n", UNFINISHED[1])),
            [(2, "unfinished")]
        );
    }

    #[test]
    fn redirect_by_hand_is_reported() {
        let code = "const A: StatusCode = StatusCode::SEE_OTHER;\n";
        assert_eq!(found_in_code("a.rs", code), [(2, "redirect")]);
        assert_eq!(found_in_code(REDIRECT_FILE, code), []);
    }

    #[test]
    fn select_without_biased_is_reported() {
        let select = |first: &str| {
            format!("async fn a() {{\n tokio::select! {{ {first} x = b() => x }}\n}}\n")
        };
        assert_eq!(found_in_code("a.rs", &select("")), [(3, "unbiased-select")]);
        assert_eq!(found_in_code("a.rs", &select("biased;")), []);
    }

    #[test]
    fn test_may_sleep_only_on_paused_clock() {
        let test = |attribute: &str, call: &str| {
            format!("#[tokio::test{attribute}]\nasync fn a() {{\n {call}(S).await;\n}}\n")
        };
        let paused = "(start_paused = true)";
        assert_eq!(found_in_code("a_test.rs", &test("", "tokio::time::sleep")), [(4, "sleep")]);
        assert_eq!(found_in_code("crates/a/tests/b.rs", &test("", "sleep")), [(4, "sleep")]);
        assert_eq!(found_in_code("a_test.rs", &test(paused, "tokio::time::sleep")), []);
        assert_eq!(found_in_code("a_test.rs", &test(paused, "std::thread::sleep")), [(4, "sleep")]);
        assert_eq!(
            found_in_code("a.rs", &test("", "tokio::time::sleep")),
            [],
            "clippy checks non-test code"
        );
    }

    #[test]
    fn shared_function_may_sleep_only_if_all_tests_are_paused() {
        let shared = "async fn until() {\n tokio::time::sleep(S).await;\n}\n";
        let paused = "#[tokio::test(start_paused = true)]\nasync fn a() { until().await }\n";
        let running = "#[tokio::test]\nasync fn b() { until().await }\n";
        assert_eq!(found_in_code("a_test.rs", shared), [(3, "sleep")]);
        assert_eq!(found_in_code("a_test.rs", &format!("{shared}{paused}")), []);
        assert_eq!(
            found_in_code("a_test.rs", &format!("{shared}{paused}{running}")),
            [(3, "sleep")]
        );
        assert_eq!(
            found_in_code("a_test.rs", "fn a() { sleep_ms(1); }\n"),
            [],
            "sleep_ms is a project function, not a real sleep"
        );
    }

    #[test]
    fn sleep_in_inline_test_module_is_reported() {
        let code = "#[cfg(test)]\nmod tests {\n fn a() { std::thread::sleep(S); }\n}\n";
        assert_eq!(found_in_code("a.rs", code), [(4, "sleep")]);
    }

    #[test]
    fn nondeterminism_is_reported_in_deterministic_crates() {
        for word in IMPURE.iter().filter(|word| !matches!(**word, "async" | "await")) {
            let code = format!("type A = {word};\n");
            for source in STATE_MACHINES {
                let found = found_in_code(&format!("{source}a.rs"), &code);
                assert_eq!(found, [(2, "purity")], "{word} in {source}");
            }
            assert_eq!(
                found_in_code("crates/engine/storage/src/a.rs", &code),
                [],
                "{word} elsewhere"
            );
        }
        let awaiting = "async fn a() {\n b().await;\n}\n";
        assert_eq!(
            found_in_code("crates/model/acd/src/a.rs", awaiting),
            [(2, "purity"), (3, "purity")]
        );
        assert_eq!(
            found_in_code("crates/model/acd/src/a.rs", "const A: u8 = b(1.5, c.0.1);\n"),
            [(2, "purity")]
        );
        assert_eq!(
            found_in_code("crates/model/acd/src/a_test.rs", "type A = f64;\n"),
            [(2, "test-purity")]
        );
        assert_eq!(
            found_in_code("crates/model/codec/src/a.rs", "type A = SystemTime;\n"),
            [(2, "purity")]
        );
        assert_eq!(found_in_code("crates/model/codec/src/a.rs", "type A = f64;\n"), []);
    }

    #[test]
    fn boolean_query_on_platform_trait_is_reported() {
        let code = "pub trait Disk {\n fn free(&self) -> u64;\n fn is_real(&self) -> bool;\n}\n\
                    impl Task {\n fn is_over(&self) -> bool { true }\n}\n";
        let found = found_in_code("crates/base/platform/src/a.rs", code);
        assert_eq!(found, [(4, "simulation-detection")]);
        assert_eq!(found_in_code("crates/engine/storage/src/a.rs", code), []);
    }

    #[test]
    fn simulation_reference_in_production_code_is_reported() {
        for code in [
            "fn sync(is_simulated: bool) {}\n",
            "const IN_SIMULATION: bool = true;\n",
            "#[cfg(feature = \"simulated\")]\nfn a() {}\n",
            "fn a() -> bool { cfg!(feature = \"sim\") }\n",
        ] {
            let found = found_in_code("crates/engine/storage/src/a.rs", code);
            assert_eq!(found, [(2, "simulation-detection")], "{code}");
            assert_eq!(found_in_code("crates/testing/sim/src/a.rs", code), [], "{code}");
        }
        let prose = "/// As in the simulation.\nfn a() -> &'static str { \"simulated\" }\n";
        assert_eq!(found_in_code("crates/engine/storage/src/a.rs", prose), []);
    }

    #[test]
    fn float_literals_are_distinguished_from_integers() {
        for float in ["1.5", "1.", "1e3", "2f64", "1_0.0"] {
            assert!(is_float(float), "{float}");
        }
        for other in ["1", "0xfe", "1_000u64", "\"1.5\"", "3usize", "4isize"] {
            assert!(!is_float(other), "{other}");
        }
    }
}
