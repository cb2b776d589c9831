//! Checks that node code accesses files, sockets and processes only through injected interfaces,
//! and keeps no mutable process-wide state.
//!
//! The real implementations of those interfaces are listed here and are exempt. All other code that
//! runs in a node or a simulated client is checked. Clocks, threads and randomness are banned in
//! `clippy.toml` instead.

use crate::finding::Finding;
use crate::rust_code::{RustCode, Token, TokenKind};
use crate::tidy::{is_test_file, is_under};
use crate::tree::TextFile;

/// Crates whose code never runs inside a node.
pub const NON_NODE_CRATES: &[&str] = &[
    "crates/apps/cli/",
    "crates/apps/cli-services/",
    "crates/apps/demo/",
    "crates/base/mutants/",
    "crates/protocol/proto-build/",
    "crates/engine/whatif/",
    "crates/testing/",
];
/// The real implementations of the injected interfaces, which may access the operating system.
pub const REAL_IMPLEMENTATIONS: &[&str] = &[
    "crates/protocol/client/src/deps.rs",
    "crates/base/platform/src/real.rs",
    "crates/base/platform/src/real/",
    "crates/engine/storage/src/archive/index/sled_index.rs",
    "crates/services/voice/src/hotline/server.rs",
    "crates/services/help-desk/tickets/src/search/directory.rs",
];
/// A file that may keep process-wide state, because only tests enable it.
pub const TEST_ONLY_GLOBALS: &str = "crates/model/acd/src/defects.rs";
/// Modules that access the operating system directly.
const OS_MODULES: &[(&str, &str)] = &[
    ("std", "fs"),
    ("std", "process"),
    ("tokio", "fs"),
    ("tokio", "net"),
    ("tokio", "process"),
    ("tokio", "signal"),
];
/// Types with interior mutability. Types whose names start with `Atomic` also count.
const INTERIOR_MUTABLE_TYPES: &[&str] = &["Mutex", "RwLock", "RefCell", "OnceCell", "OnceLock"];

/// Reports direct operating system access and mutable global state in one file.
pub fn check(file: &TextFile, code: &RustCode, findings: &mut Vec<Finding>) {
    let path = file.path.as_str();
    let is_crate_source = path.starts_with("crates/") && path.contains("/src/");
    if !is_crate_source
        || is_test_file(path)
        || is_under(path, NON_NODE_CRATES)
        || is_under(path, REAL_IMPLEMENTATIONS)
    {
        return;
    }
    let mut found = find_os_access(&code.tokens);
    if path != TEST_ONLY_GLOBALS {
        found.extend(find_global_state(&code.tokens));
    }
    let in_product = found.into_iter().filter(|(line, _)| !code.in_test_module(*line));
    findings.extend(in_product.map(|(line, text)| Finding::at(path, line, "isolation", text)));
}

type Found = Vec<(usize, String)>;

fn find_os_access(tokens: &[Token]) -> Found {
    let mut found = Vec::new();
    for (at, root) in tokens.iter().enumerate() {
        let rest = &tokens[at + 1..];
        let Some(inside) = rest.get(2..).filter(|_| rest[..2].iter().all(is_colon)) else {
            continue;
        };
        for module in next_segments(inside) {
            if OS_MODULES.contains(&(root.text.as_str(), module.text.as_str())) {
                let text = format!(
                    "`{}::{}` accesses the operating system directly and bypasses the \
                     simulation: use the interfaces in `Env`",
                    root.text, module.text
                );
                found.push((module.line, text));
            }
        }
    }
    found
}

fn is_colon(token: &Token) -> bool {
    token.text == ":"
}

/// Returns the next segment of a path: a single name, or the first name of each item in a `{...}`
/// group.
fn next_segments(tokens: &[Token]) -> Vec<&Token> {
    match tokens {
        [name, ..] if name.kind == TokenKind::Ident => vec![name],
        [open, group @ ..] if open.text == "{" => first_names(group),
        _ => Vec::new(),
    }
}

/// Returns the first name of each item in a `use` group, up to its closing brace.
fn first_names(group: &[Token]) -> Vec<&Token> {
    let (mut depth, mut begins, mut names) = (0_usize, true, Vec::new());
    for token in group {
        match token.kind {
            TokenKind::Open => depth += 1,
            TokenKind::Close if depth == 0 => break,
            TokenKind::Close => depth -= 1,
            TokenKind::Ident if begins => names.push(token),
            _ => {}
        }
        begins = depth == 0 && token.text == ",";
    }
    names
}

/// Finds mutable statics and thread-locals. The simulation runs several nodes in one process, so
/// they would share that state.
fn find_global_state(tokens: &[Token]) -> Found {
    let mut found = Vec::new();
    for (at, token) in tokens.iter().enumerate() {
        let is_lifetime = at > 0 && tokens[at - 1].text == "'";
        let is_shared = match token.text.as_str() {
            "thread_local" => true,
            "static" if !is_lifetime => static_declaration(&tokens[at + 1..]).any(is_mutable),
            _ => false,
        };
        if is_shared {
            let text = "the simulation runs several nodes in one process: move this global state into a \
             value that the node owns";
            found.push((token.line, text.to_owned()));
        }
    }
    found
}

/// Returns the tokens for the name and type of a static.
fn static_declaration(tokens: &[Token]) -> impl Iterator<Item = &Token> {
    tokens.iter().take_while(|token| !matches!(token.text.as_str(), "=" | ";"))
}

fn is_mutable(token: &Token) -> bool {
    let name = token.text.as_str();
    name == "mut" || INTERIOR_MUTABLE_TYPES.contains(&name) || name.starts_with("Atomic")
}

#[cfg(test)]
mod tests {
    use crate::tidy::fixture::found_in_code;

    const NODE: &str = "crates/apps/server/src/a.rs";

    #[test]
    fn direct_os_access_is_reported_for_every_import_style() {
        for code in [
            "use std::fs;\n",
            "use std::{fmt, fs, io};\n",
            "use std::{fmt::{self, Debug}, fs::File};\n",
            "fn a() { tokio::net::lookup_host(B); }\n",
            "fn a() { std::process::exit(1) }\n",
        ] {
            assert_eq!(found_in_code(NODE, code), [(2, "isolation")], "{code}");
            for prefix in [
                "crates/base/platform/src/real/a.rs",
                "crates/apps/cli/src/a.rs",
                "crates/apps/server/src/a_test.rs",
                "crates/apps/server/benches/a.rs",
            ] {
                assert_eq!(found_in_code(prefix, code), [], "{prefix}: {code}");
            }
        }
        let allowed =
            "use std::{fmt::{self, process}, io};\nuse crate::fs;\nuse std::net::IpAddr;\n";
        assert_eq!(found_in_code(NODE, allowed), []);
        let in_test = "#[cfg(test)]\nmod tests {\n use std::fs;\n}\n";
        assert_eq!(found_in_code(NODE, in_test), []);
    }

    #[test]
    fn mutable_global_state_is_reported() {
        for code in [
            "static NEXT: AtomicU64 = AtomicU64::new(0);\n",
            "pub static KNOWN: std::sync::Mutex<Vec<u8>> = B;\n",
            "static mut LAST: u8 = 0;\n",
            "thread_local! { static A: Cell<u8> = const { Cell::new(0) }; }\n",
        ] {
            assert_eq!(found_in_code(NODE, code), [(2, "isolation")], "{code}");
        }
        let allowed = "static TABLE: LazyLock<Vec<u8>> = B;\nfn a(b: &'static Mutex<u8>) {}\n";
        assert_eq!(found_in_code(NODE, allowed), []);
    }
}
