//! Tests for the evaluation of conditions and for their error messages.

use std::collections::BTreeSet;

use proptest::prelude::*;

use super::{Attribute, DEPTH_MAX, Expression, SOURCE_BYTES_MAX, Subject, ValueType};

#[derive(Debug, Clone, PartialEq)]
enum TestAttribute {
    Skill(String),
    Tier,
    Site,
    Tags,
}

impl Attribute for TestAttribute {
    const NAMES: &'static [&'static str] = &["skill.", "tier", "site", "tags"];

    fn lookup(name: &str, member: Option<&str>) -> Option<(Self, ValueType)> {
        match (name, member) {
            ("skill", Some(skill)) => Some((Self::Skill(skill.to_owned()), ValueType::Number)),
            ("tier", None) => Some((Self::Tier, ValueType::Number)),
            ("site", None) => Some((Self::Site, ValueType::Text)),
            ("tags", None) => Some((Self::Tags, ValueType::TextSet)),
            _ => None,
        }
    }
}

/// A tier 2 agent in Frankfurt with the travel skill at level 3 and the tag `refunds`.
struct Ana;

impl Subject<TestAttribute> for Ana {
    fn number(&self, attribute: &TestAttribute) -> u64 {
        match attribute {
            TestAttribute::Skill(skill) if skill == "travel" => 3,
            TestAttribute::Tier => 2,
            _ => 0,
        }
    }

    fn text(&self, _: &TestAttribute) -> &str {
        "fra"
    }

    fn has(&self, _: &TestAttribute, text: &str) -> bool {
        BTreeSet::from(["refunds"]).contains(text)
    }
}

fn evaluates_true(source: &str) -> bool {
    Expression::compile(source).expect(source).evaluate(&Ana)
}

#[test]
fn evaluates_comparisons_sets_and_lists() {
    for source in [
        "skill.travel >= 3",
        "skill.travel == 3",
        "3 <= skill.travel",
        "skill.\"travel\" > 2",
        "skill.law == 0",
        "tier in [1, 2]",
        "site == \"fra\"",
        "site != 'sha'",
        "site in [\"sha\", \"fra\"]",
        "tags has \"refunds\"",
        "\"refunds\" in tags",
    ] {
        assert!(evaluates_true(source), "{source}");
        assert!(!evaluates_true(&format!("not ({source})")), "not {source}");
    }
}

#[test]
fn precedence_is_not_then_and_then_or() {
    assert!(evaluates_true("tier == 2 or tier == 3 and site == \"sha\""));
    assert!(!evaluates_true("(tier == 2 or tier == 3) and site == \"sha\""));
    assert!(evaluates_true("not tier == 3 and site == \"fra\""));
    assert!(!evaluates_true("not (tier == 2 or site == \"sha\")"));
}

#[test]
fn errors_report_location_and_expectation() {
    for (source, part, problem) in [
        ("tier == \"2\"", "\"2\"", "expected a number without quotes"),
        ("site == 2", "2", "expected a quoted string"),
        (
            "site == fra",
            "fra",
            "unknown attribute \"fra\"; the attributes are skill.NAME, tier, site, tags",
        ),
        ("tags == \"refunds\"", "\"refunds\"", "use \"has\" to test a set: tags has \"refunds\""),
        ("skill >= 2", "skill", "\"skill\" needs a name after a dot"),
        ("tier >=", "", "expected an attribute or a value, but the condition ends here"),
        (
            "tier == 2 site == \"fra\"",
            "site",
            "expected \"and\", \"or\" or the end of the condition",
        ),
        ("(tier == 2", "", "expected \")\", but the condition ends here"),
        ("site == \"fra", "\"fra", "the string has no closing \""),
        ("tier & 2", "&", "unexpected character \"&\""),
        ("", "", "expected an attribute or a value, but the condition ends here"),
    ] {
        let error = Expression::<TestAttribute>::compile(source).expect_err(source);
        let found = (&source[error.at.clone()], error.problem.as_str());
        assert_eq!(found, (part, problem), "{source}");
    }
    let error = Expression::<TestAttribute>::compile("teir == 2").expect_err("the name is unknown");
    assert_eq!(error.suggestion.as_deref(), Some("tier"));
}

#[test]
fn length_and_depth_are_bounded() {
    let nested = |depth: usize| format!("{}tier == 2{}", "(".repeat(depth), ")".repeat(depth));
    assert!(Expression::<TestAttribute>::compile(&nested(DEPTH_MAX)).is_ok());
    assert!(Expression::<TestAttribute>::compile(&nested(DEPTH_MAX + 1)).is_err());
    let long = format!("tier == 2{}", " ".repeat(SOURCE_BYTES_MAX));
    assert!(Expression::<TestAttribute>::compile(&long).is_err());
}

#[test]
fn too_long_error_starts_at_a_character_boundary() {
    let long = "酒".repeat(SOURCE_BYTES_MAX);
    let error = Expression::<TestAttribute>::compile(&long).expect_err("too long");
    assert!(long.get(error.at).is_some());
}

proptest! {
    #[test]
    fn arbitrary_input_never_panics(source in "(tier|skill\\.|site|tags|and|or|not|in|has|[\\[\\]()<>=!.,'\" 0-9]|\\PC){0,40}") {
        match Expression::<TestAttribute>::compile(&source) {
            Ok(condition) => {
                condition.evaluate(&Ana);
                prop_assert_eq!(condition.source(), source);
            }
            Err(error) => prop_assert!(source.get(error.at).is_some()),
        }
    }
}
