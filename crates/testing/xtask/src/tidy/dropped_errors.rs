//! Checks that node code does not discard the result of an operation that it has awaited.
//!
//! Such a failure appears in no log and no metric. The code must handle it or log it, which a service
//! does with `ServiceContext::tolerate`. A waiver says why a failure is harmless.

use crate::finding::Finding;
use crate::rust_code::{RustCode, Token, TokenKind};
use crate::tidy::isolation::NON_NODE_CRATES;
use crate::tidy::{is_test_file, is_under};
use crate::tree::TextFile;

/// Calls whose error says only that the time is up or that the other end of a channel is gone.
const WAITS: &[&str] = &["changed", "send", "timeout", "timeout_at", "wait_for"];

/// Reports `x.await.ok();`, `let _ = x.await;` and `drop(x.await)`.
pub fn check(file: &TextFile, code: &RustCode, findings: &mut Vec<Finding>) {
    let path = &file.path;
    if !path.starts_with("crates/") || is_under(path, NON_NODE_CRATES) || is_test_file(path) {
        return;
    }
    for (at, token) in code.tokens.iter().enumerate() {
        if token.text != "await" || code.in_test_module(token.line) {
            continue;
        }
        let (before, opener) = expression_before(&code.tokens[..at]);
        let is_wait = before.get(1).is_some_and(|callee| WAITS.contains(&callee.text.as_str()));
        if !is_wait && is_discarded(&before, opener, &code.tokens[at + 1..]) {
            let line = before.last().map_or(token.line, |first| first.line);
            let text = "this drops an error silently: handle it, or log it with `context.tolerate`";
            findings.push(Finding::at(path, line, "dropped-error", text));
        }
    }
}

/// Returns the last tokens back to the start of their statement or group, nearest first and without
/// any brackets and their contents. For a group, it also returns the token before it.
fn expression_before(tokens: &[Token]) -> (Vec<&Token>, Option<&Token>) {
    let mut outer = Vec::new();
    let mut depth = 0;
    for (at, token) in tokens.iter().enumerate().rev() {
        match token.kind {
            TokenKind::Open if depth == 0 => return (outer, tokens[..at].last()),
            _ if depth == 0 && matches!(token.text.as_str(), ";" | "}") => break,
            TokenKind::Open => depth -= 1,
            TokenKind::Close => depth += 1,
            _ if depth == 0 => outer.push(token),
            _ => {}
        }
    }
    (outer, None)
}

fn is_discarded(before: &[&Token], opener: Option<&Token>, after: &[Token]) -> bool {
    let before = Vec::from_iter(before.iter().map(|token| token.text.as_str()));
    let after = after.iter().map(|token| token.text.as_str());
    let after = Vec::from_iter(after.skip_while(|text| *text == "?").take(5));
    match after[..] {
        [".", "ok", "(", ")", ";"] => !before.contains(&"=") && !before.contains(&"return"),
        [";", ..] => before.ends_with(&["=", "_", "let"]) || before.ends_with(&["=", "_"]),
        [")", ..] => opener.is_some_and(|name| name.text == "drop"),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use crate::tidy::fixture::found_in_code;

    fn found(body: &str) -> Vec<(usize, &'static str)> {
        found_in_code("crates/services/a/src/a.rs", &format!("async fn a() {{ {body} }}\n"))
    }

    #[test]
    fn discarded_result_is_reported() {
        for body in [
            "store.commit(writes).await.ok();",
            "if let Some(a) = b {} store.commit(writes).await.ok();",
            "let _ = store.commit(Writes { a }).await;",
            "drop(store.commit(writes).await);",
        ] {
            assert_eq!(found(body), [(2, "dropped-error")], "{body}");
        }
    }

    #[test]
    fn used_result_and_mere_wait_are_allowed() {
        for body in [
            "let found = store.get(id).await.ok();",
            "context.tolerate(action, store.commit(writes).await);",
            "timeout(limit, changed).await.ok();",
            "let _ = out.send(frame).await;",
        ] {
            assert_eq!(found(body), [], "{body}");
        }
    }
}
