//! Lints for module headers, module style, file and function length, parameters and vague names.
//!
//! Reports one finding for each file, function, test module or name that breaks a rule. Forbidden
//! identifiers and macros are checked by `calls`.

use crate::finding::Finding;
use crate::rust_code::RustCode;
use crate::tree::{TextFile, Tree, extension_of, file_name};

/// Maximum function length. A function that fits on one screen is easier to review.
const FUNCTION_LINES_MAX: usize = 70;
/// The file length above which tidy warns. A longer file often covers two subjects.
const FILE_LINES_WARN: usize = 600;
/// Maximum file length.
const FILE_LINES_MAX: usize = 1_000;
/// Maximum length of an inline test module. Longer ones obscure the code and belong in `x_test.rs`.
const TEST_MODULE_LINES_MAX: usize = 200;

/// Vague words that are not allowed in type names.
const VAGUE_TYPE_WORDS: &[&str] = &["Manager", "Helper", "Util", "Utils"];
/// Vague words that are not allowed in module and file names.
const VAGUE_MODULE_WORDS: &[&str] = &["manager", "managers", "helper", "helpers", "util", "utils"];

/// Checks the header and length of a Rust file.
pub fn check_text(file: &TextFile, findings: &mut Vec<Finding>) {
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
    let lines = file.text.lines().count();
    if lines > FILE_LINES_MAX {
        let text = format!(
            "the file has {lines} lines and the limit is {FILE_LINES_MAX}: split it by subject"
        );
        findings.push(Finding::for_file(path, "file-length", text));
    }
}

/// Returns a warning for a file that is long but within the limit.
pub fn length_warning(file: &TextFile) -> Option<Finding> {
    let lines = file.text.lines().count();
    let text = format!("the file has {lines} lines: split it if it covers more than one subject");
    (lines > FILE_LINES_WARN && lines <= FILE_LINES_MAX)
        .then(|| Finding::for_file(&file.path, "file-length", text))
}

/// Checks the module style, functions, test module lengths and declared names in a Rust file.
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
    for function in &code.functions {
        let lines = function.lines.count();
        if lines > FUNCTION_LINES_MAX {
            let text = format!(
                "`{}` has {lines} lines and the limit is {FUNCTION_LINES_MAX}: keep the control \
                 flow here and extract the computations",
                function.name
            );
            findings.push(Finding::at(path, function.lines.first, "function-length", text));
        }
    }
    for line in &code.tuple_parameters {
        let text = "the parameter is a tuple pattern: use separate parameters or a named struct";
        findings.push(Finding::at(path, *line, "tuple-parameter", text));
    }
    for module in &code.test_modules {
        let lines = module.count();
        if lines > TEST_MODULE_LINES_MAX {
            let text = format!(
                "the test module has {lines} lines and the limit is {TEST_MODULE_LINES_MAX}: \
                 move it to `x_test.rs`"
            );
            findings.push(Finding::at(path, module.first, "test-module-length", text));
        }
    }
    for named in &code.names {
        if let Some(word) = find_vague_word(&named.name) {
            findings.push(Finding::at(
                path,
                named.line,
                "vague-name",
                vague_name_message(&named.name, word),
            ));
        }
    }
}

/// Checks the names of Rust files and their directories for vague words.
pub fn file_names(tree: &Tree) -> Vec<Finding> {
    let mut findings = Vec::new();
    for file in tree.with_extension("rs") {
        let stem =
            file_name(&file.path).trim_end_matches(extension_of(&file.path)).trim_end_matches('.');
        let folders = file.path.rsplit_once('/').map_or("", |(folders, _)| folders);
        let word = folders.split('/').chain([stem]).find_map(find_vague_word);
        if let Some(word) = word {
            findings.push(Finding::for_file(
                &file.path,
                "vague-name",
                vague_name_message(&file.path, word),
            ));
        }
    }
    findings
}

fn vague_name_message(name: &str, word: &str) -> String {
    format!("`{name}`: `{word}` is too vague; use a specific domain term")
}

fn find_vague_word(name: &str) -> Option<&'static str> {
    let in_type = VAGUE_TYPE_WORDS.iter().find(|word| camel_parts(name).any(|part| part == **word));
    in_type
        .or_else(|| {
            VAGUE_MODULE_WORDS.iter().find(|word| name.split('_').any(|part| part == **word))
        })
        .copied()
}

/// Splits a CamelCase name into words, for example `OfferQueue` into `Offer` and `Queue`.
fn camel_parts(name: &str) -> impl Iterator<Item = &str> {
    let mut starts: Vec<usize> =
        name.char_indices().filter(|(_, c)| c.is_uppercase()).map(|(at, _)| at).collect();
    starts.push(name.len());
    (1..starts.len()).map(move |next| &name[starts[next - 1]..starts[next]])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tidy::fixture::{found, found_in_code};

    /// Returns the source of a function that is `lines` lines long, including its braces.
    fn function(lines: usize) -> String {
        format!("fn long() {{\n{}}}\n", "    step();\n".repeat(lines - 2))
    }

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
    fn function_length_is_limited() {
        assert_eq!(found_in_code("a.rs", &function(FUNCTION_LINES_MAX)), []);
        assert_eq!(
            found_in_code("a.rs", &function(FUNCTION_LINES_MAX + 1)),
            [(2, "function-length")]
        );
    }

    #[test]
    fn length_limit_applies_to_methods_and_default_methods() {
        let method =
            format!("struct A;\nimpl A {{\n{}}}\ntrait B {{\n{}}}\n", function(71), function(71));
        assert_eq!(
            found_in_code("a.rs", &method),
            [(4, "function-length"), (77, "function-length")]
        );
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
    fn file_length_is_limited() {
        let file =
            |lines: usize| format!("//! Owns a.\n{}", "const A: u8 = 0;\n".repeat(lines - 1));
        assert_eq!(found("a.rs", &file(FILE_LINES_MAX)), []);
        assert_eq!(found("a.rs", &file(FILE_LINES_MAX + 1)), [(0, "file-length")]);
    }

    #[test]
    fn long_file_within_the_limit_gets_a_warning() {
        let warnings = |lines: usize| {
            crate::tidy::warnings(&Tree::from_pairs(&[("a.rs", &"//\n".repeat(lines))])).len()
        };
        assert_eq!([600, 601, 1_000, 1_001].map(warnings), [0, 1, 1, 0]);
    }

    #[test]
    fn long_inline_test_module_is_reported() {
        let module = |lines: usize| {
            format!("#[cfg(test)]\nmod tests {{\n{}}}\n", "const A: u8 = 0;\n".repeat(lines - 2))
        };
        assert_eq!(found_in_code("a.rs", &module(TEST_MODULE_LINES_MAX)), []);
        assert_eq!(
            found_in_code("a.rs", &module(TEST_MODULE_LINES_MAX + 1)),
            [(3, "test-module-length")]
        );
    }

    #[test]
    fn vague_names_are_reported_in_types_modules_and_files() {
        assert_eq!(found_in_code("a.rs", "struct OfferManager;\n"), [(2, "vague-name")]);
        assert_eq!(found_in_code("a.rs", "enum HelperKind {}\n"), [(2, "vague-name")]);
        assert_eq!(found_in_code("a.rs", "mod string_utils;\n"), [(2, "vague-name")]);
        assert_eq!(found_in_code("a/util.rs", ""), [(0, "vague-name")]);
        assert_eq!(found_in_code("a/helpers/b.rs", ""), [(0, "vague-name")]);
        assert_eq!(found_in_code("a.rs", "struct Utilisation;\nstruct Managed;\n"), []);
    }

    #[test]
    fn syntax_error_is_reported() {
        assert_eq!(found_in_code("a.rs", "fn a( {}\n").len(), 1);
    }
}
