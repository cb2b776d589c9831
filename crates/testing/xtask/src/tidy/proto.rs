//! Checks that every element of a protobuf schema has a comment above it.
//!
//! Covers messages, fields, enums, enum values, oneofs, services and RPCs. The check scans line by
//! line, which is sufficient for conventionally formatted files. In CI, buf parses the schemas
//! fully and checks names, packages and breaking changes.

use crate::finding::Finding;
use crate::tree::TextFile;

/// Prefixes of lines that do not declare a documented element.
const NON_DECLARATIONS: &[&str] =
    &["syntax", "package", "import", "option", "reserved", "extend ", "extensions", "}", "]", "{"];

/// Reports undocumented elements in one `.proto` file.
pub fn check(file: &TextFile, findings: &mut Vec<Finding>) {
    let mut commented = false;
    let mut ended = true;
    let mut in_block_comment = false;
    for (at, line) in file.text.lines().enumerate() {
        let line = line.trim();
        if in_block_comment || line.starts_with("/*") {
            in_block_comment = !line.ends_with("*/");
            commented = true;
            continue;
        }
        if line.starts_with("//") {
            commented = true;
            continue;
        }
        if ended && declares(line) && !commented {
            let text =
                format!("`{line}` has no comment above it: document its meaning, unit and range");
            findings.push(Finding::at(&file.path, at + 1, "proto-comment", text));
        }
        ended = line.is_empty() || ends_statement(line);
        commented = false;
    }
}

fn declares(line: &str) -> bool {
    !line.is_empty() && !NON_DECLARATIONS.iter().any(|start| line.starts_with(start))
}

/// Returns true if `line` ends a statement. A field or RPC may span several lines.
fn ends_statement(line: &str) -> bool {
    let code = line.split("//").next().unwrap_or("").trim_end();
    // The fields of an option's value belong to the option's statement.
    code.ends_with([';', '{', '}']) && !code.ends_with("= {")
}

#[cfg(test)]
mod tests {
    use crate::tidy::fixture::found;

    const GOOD: &str = "syntax = \"proto3\";\npackage a.v1;\n\n// An offer.\nmessage Offer {\n  // Its id.\n  string id = 1;\n  \
        reserved 2;\n  /* When it lapses,\n     in ms. */\n  uint64 lapses_ms = 3 [\n    deprecated = true\n  ];\n}\n\n// Ends.\nenum End {\n  // Unknown.\n  \
        END_UNSPECIFIED = 0;\n}\n\n// Offers.\nservice Offers {\n  // Takes it.\n  rpc Accept(A)\n    returns (B);\n}\n";

    #[test]
    fn documented_schema_has_no_findings() {
        assert_eq!(found("a.proto", GOOD), []);
    }

    #[test]
    fn each_undocumented_element_is_reported() {
        for (comment, line) in [
            ("// An offer.\n", 4),
            ("  // Its id.\n", 6),
            ("// Ends.\n", 16),
            ("  // Unknown.\n", 18),
            ("// Offers.\n", 22),
            ("  // Takes it.\n", 24),
        ] {
            let bare = GOOD.replacen(comment, "", 1);
            assert_ne!(bare, GOOD, "{comment}");
            assert_eq!(found("a.proto", &bare), [(line, "proto-comment")], "{comment}");
        }
    }

    #[test]
    fn comment_applies_only_to_next_element() {
        let schema = "// An offer.\nmessage Offer {\n  // Its id.\n  string id = 1;\n  string agent = 2;\n}\n";
        assert_eq!(found("a.proto", schema), [(5, "proto-comment")]);
    }
}
