//! Parses a Rust source file into the tokens and functions that `tidy` inspects, with line numbers.
//!
//! Comments produce no word tokens and each literal is a single token, so a word in prose is never
//! mistaken for code.

mod scan;

use proc_macro2::{TokenStream, TokenTree};
use syn::visit::{self, Visit};

/// The kind of a token. Bracketed groups are flattened into `Open` and `Close` tokens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TokenKind {
    /// An identifier or keyword.
    Ident,
    /// A single punctuation character.
    Punct,
    /// A string, number or character literal.
    Literal,
    /// The start of a bracketed group.
    Open,
    /// The end of a bracketed group.
    Close,
}

/// A token and its line number.
#[derive(Clone, Debug)]
pub struct Token {
    /// The kind of token.
    pub kind: TokenKind,
    /// The source text of the token.
    pub text: String,
    /// The 1-based line number.
    pub line: usize,
}

/// An inclusive range of lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LineRange {
    /// The first line, 1-based.
    pub first: usize,
    /// The last line, inclusive.
    pub last: usize,
}

impl LineRange {
    /// Returns the number of lines in the range.
    pub fn count(self) -> usize {
        self.last + 1 - self.first
    }

    /// Returns true if `line` is in the range.
    pub fn contains(self, line: usize) -> bool {
        (self.first..=self.last).contains(&line)
    }
}

/// The kind of clock that a function runs on, according to its test attribute.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TestClock {
    /// An async test with `start_paused = true`, in which sleeping takes no real time.
    Paused,
    /// An async test that runs in real time.
    Running,
    /// Not an async test, so the function uses its caller's clock.
    Inherited,
}

/// A function with a body.
#[derive(Clone, Debug)]
pub struct Function {
    /// The lines from `fn` to the closing brace.
    pub lines: LineRange,
    /// The clock that the function runs on, according to its attributes.
    pub clock: TestClock,
}

/// A parsed Rust source file.
#[derive(Clone, Debug, Default)]
pub struct RustCode {
    /// All tokens, in order.
    pub tokens: Vec<Token>,
    /// All functions that have a body, including nested functions.
    pub functions: Vec<Function>,
    /// The line ranges of the inline `#[cfg(test)]` modules.
    pub test_modules: Vec<LineRange>,
    /// The lines of function parameters that are tuple patterns, except in trait implementations,
    /// where the trait dictates the signature.
    pub tuple_parameters: Vec<usize>,
}

impl RustCode {
    /// Parses a source file. On failure, returns the line number and the error message.
    pub fn parse(text: &str) -> Result<Self, (usize, String)> {
        let scan::Scan { tokens, outline } = scan::scan(text);
        let lexed: TokenStream = outline.parse().map_err(|error: proc_macro2::LexError| {
            (error.span().start().line, error.to_string())
        })?;
        let file: syn::File =
            syn::parse2(lexed).map_err(|error| (error.span().start().line, error.to_string()))?;
        let mut code = Self { tokens, ..Self::default() };
        code.visit_file(&file);
        Ok(code)
    }

    /// Returns the innermost function that contains `line`.
    pub fn function_at(&self, line: usize) -> Option<&Function> {
        let around = self.functions.iter().filter(|function| function.lines.contains(line));
        around.min_by_key(|function| function.lines.count())
    }

    /// Returns the clock in effect at `line`. A non-test function counts as paused if all async
    /// tests in the file are paused.
    pub fn clock_at(&self, line: usize) -> TestClock {
        let own = self.function_at(line).map_or(TestClock::Inherited, |function| function.clock);
        let has = |clock: TestClock| self.functions.iter().any(|function| function.clock == clock);
        match own {
            TestClock::Inherited if has(TestClock::Paused) && !has(TestClock::Running) => {
                TestClock::Paused
            }
            own => own,
        }
    }

    /// Returns true if `line` is inside an inline test module.
    pub fn in_test_module(&self, line: usize) -> bool {
        self.test_modules.iter().any(|lines| lines.contains(line))
    }

    /// Returns the lines on which the token sequence `pattern` starts.
    pub fn find_sequence(&self, pattern: &[&str]) -> Vec<usize> {
        let same = |window: &&[Token]| {
            // Few windows start with the right token, and checking that first is much cheaper.
            window[0].text == pattern[0]
                && window.iter().map(|token| token.text.as_str()).eq(pattern.iter().copied())
        };
        self.tokens.windows(pattern.len()).filter(same).map(|window| window[0].line).collect()
    }

    fn add_function(&mut self, sig: &syn::Signature, attrs: &[syn::Attribute], body: &syn::Block) {
        let lines = LineRange {
            first: sig.fn_token.span.start().line,
            last: body.brace_token.span.close().end().line,
        };
        self.functions.push(Function { lines, clock: clock_from_attrs(attrs) });
    }

    fn add_tuple_parameters(&mut self, sig: &syn::Signature) {
        for input in &sig.inputs {
            if let syn::FnArg::Typed(parameter) = input
                && is_tuple_pattern(&parameter.pat)
            {
                self.tuple_parameters.push(parameter.colon_token.spans[0].start().line);
            }
        }
    }
}

impl<'a> Visit<'a> for RustCode {
    fn visit_item_fn(&mut self, item: &'a syn::ItemFn) {
        self.add_function(&item.sig, &item.attrs, &item.block);
        self.add_tuple_parameters(&item.sig);
        visit::visit_item_fn(self, item);
    }

    fn visit_item_impl(&mut self, item: &'a syn::ItemImpl) {
        for member in &item.items {
            if let syn::ImplItem::Fn(method) = member
                && item.trait_.is_none()
            {
                self.add_tuple_parameters(&method.sig);
            }
        }
        visit::visit_item_impl(self, item);
    }

    fn visit_impl_item_fn(&mut self, item: &'a syn::ImplItemFn) {
        self.add_function(&item.sig, &item.attrs, &item.block);
        visit::visit_impl_item_fn(self, item);
    }

    fn visit_trait_item_fn(&mut self, item: &'a syn::TraitItemFn) {
        if let Some(body) = &item.default {
            self.add_function(&item.sig, &item.attrs, body);
        }
        self.add_tuple_parameters(&item.sig);
        visit::visit_trait_item_fn(self, item);
    }

    fn visit_item_mod(&mut self, item: &'a syn::ItemMod) {
        if let (Some((brace, _)), true) = (&item.content, item.attrs.iter().any(is_cfg_test)) {
            let first = item.mod_token.span.start().line;
            self.test_modules.push(LineRange { first, last: brace.span.close().end().line });
        }
        visit::visit_item_mod(self, item);
    }
}

/// Determines a function's clock from attributes such as `#[tokio::test(start_paused = true)]`.
fn clock_from_attrs(attrs: &[syn::Attribute]) -> TestClock {
    let mut async_tests = attrs.iter().filter(|attr| {
        let segments = &attr.path().segments;
        segments.len() > 1 && segments.last().is_some_and(|last| last.ident == "test")
    });
    match async_tests.next() {
        None => TestClock::Inherited,
        Some(attr) if starts_paused(attr) => TestClock::Paused,
        Some(_) => TestClock::Running,
    }
}

fn starts_paused(attr: &syn::Attribute) -> bool {
    let syn::Meta::List(list) = &attr.meta else {
        return false;
    };
    list.tokens.to_string().replace(' ', "").contains("start_paused=true")
}

fn is_tuple_pattern(pattern: &syn::Pat) -> bool {
    match pattern {
        syn::Pat::Tuple(tuple) => !tuple.elems.is_empty(),
        syn::Pat::Reference(reference) => is_tuple_pattern(&reference.pat),
        _ => false,
    }
}

fn is_cfg_test(attr: &syn::Attribute) -> bool {
    let syn::Meta::List(list) = &attr.meta else {
        return false;
    };
    let names_test = |tree: TokenTree| matches!(tree, TokenTree::Ident(word) if word == "test");
    list.path.is_ident("cfg") && list.tokens.clone().into_iter().any(names_test)
}
