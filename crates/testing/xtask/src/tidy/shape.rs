//! Lints for module headers, module style and parameters.
//!
//! Forbidden identifiers and macros are checked by `calls`.

use crate::finding::Finding;
use crate::rust_code::RustCode;
use crate::tree::{TextFile, file_name};

/// Checks the header of a Rust file.
pub fn check_header(file: &TextFile, findings: &mut Vec<Finding>) {
    let path = &file.path;
    match file.text.lines().next().and_then(|line| line.strip_prefix("//! ")) {
        None => findings.push(Finding::at(
            path,
            1,
            "header",
            "the first line must be a `//!` comment that describes the module",
        )),
        Some(subject) if subject.starts_with("Placeholder") => {
            findings.push(Finding::at(
                path,
                1,
                "header",
                "the module header is a placeholder: describe what the module does",
            ));
        }
        Some(_) => {}
    }
}

/// Checks the module style and the function parameters of a Rust file.
pub fn check_code(file: &TextFile, code: &RustCode, findings: &mut Vec<Finding>) {
    let path = &file.path;
    if file_name(path) == "mod.rs" {
        let text = "name the file after its module: `foo.rs` next to the directory `foo/`";
        findings.push(Finding::for_file(path, "module-style", text));
    }
    for line in code.find_sequence(&["#", "[", "path", "="]) {
        let text = "do not use `#[path]`: move shared code to a crate, such as `testkit`";
        findings.push(Finding::at(path, line, "module-style", text));
    }
    for line in &code.tuple_parameters {
        let text = "the parameter is a tuple pattern: use separate parameters or a named struct";
        findings.push(Finding::at(path, *line, "tuple-parameter", text));
    }
}

#[cfg(test)]
mod tests {
    use crate::tidy::fixture::{found, found_in_code};

    #[test]
    fn missing_header_is_reported() {
        assert_eq!(found("a.rs", "fn a() {}\n"), [(1, "header")]);
        assert_eq!(found("a.rs", "\n//! Late.\n"), [(1, "header")]);
        assert_eq!(found("a.rs", "//! Placeholder.\n"), [(1, "header")]);
        assert_eq!(found("a.rs", "//! Owns a.\nfn a() {}\n"), []);
    }

    #[test]
    fn mod_rs_and_path_attribute_are_reported() {
        assert_eq!(found_in_code("a/mod.rs", ""), [(0, "module-style")]);
        let code = "#[path = \"../b.rs\"]\nmod b;\n";
        assert_eq!(found_in_code("a.rs", code), [(2, "module-style")]);
    }

    #[test]
    fn tuple_parameters_are_reported_except_in_closures_and_trait_impls() {
        for code in [
            "fn a((b, c): (u8, u8)) {}\n",
            "impl A { fn a(&self, &(b, c): &Pair) {} }\n",
            "trait A { fn a((b, c): Pair) {} }\n",
        ] {
            assert_eq!(found_in_code("a.rs", code), [(2, "tuple-parameter")], "{code}");
        }
        for code in [
            "fn a() { pairs().map(|(b, c)| b + c); }\n",
            "impl From<Pair> for A { fn from((b, c): Pair) -> Self { Self(b, c) } }\n",
            "fn a(State(b): State<B>) {}\n",
        ] {
            assert_eq!(found_in_code("a.rs", code), [], "{code}");
        }
    }

    #[test]
    fn syntax_error_is_reported() {
        assert_eq!(found_in_code("a.rs", "fn a( {}\n").len(), 1);
    }
}
