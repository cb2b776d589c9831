//! Tests for the `when` conditions of intake rules in `routing.toml`.

use types::routing_config::RoutingConfig;

use super::{RoutingTomlError, SAMPLE, parse};

/// Parses the sample configuration with an added first intake rule that has this condition.
fn parse_with_condition(condition: &str) -> Result<RoutingConfig, Vec<RoutingTomlError>> {
    let declared =
        "[attribute.level]\nvalues = [\"gold\"]\n\n[attribute.orders]\ntype = \"number\"";
    let row = format!("[[intake]]\nwhen = '{condition}'\nqueue = \"account-en\"");
    let first = format!("{declared}\n\n{row}\n\n[[intake]]");
    parse(&SAMPLE.replacen("[[intake]]", &first, 1))
}

#[test]
fn condition_supports_and_or_and_not() {
    let condition =
        "customer.level has \"gold\" and not channel == \"voice\" or number.orders >= 3";
    let config = parse_with_condition(condition).expect("the configuration is valid");
    let words = config.intake[0].criteria.as_ref().expect("the rule has criteria");
    let found = words.condition.as_ref().map(|found| found.source());
    assert_eq!(found, Some(condition));
}

#[test]
fn unsatisfiable_condition_is_reported_at_its_position() {
    let messages = |condition: &str| {
        let errors = parse_with_condition(condition).expect_err("the configuration is invalid");
        let messages = errors.iter().map(|error| {
            let message = error.message.trim_start_matches("intake[0].when");
            (error.column, message.to_owned())
        });
        messages.collect::<Vec<_>>()
    };
    for (condition, column, message) in [
        ("customer.levle has \"gold\"", 9, ": unknown attribute \"levle\""),
        ("customer.level has \"golden\"", 28, ": unknown value \"golden\""),
        ("customer.orders has \"3\"", 9, ": \"orders\" is a number: use number.orders >= 1"),
        ("number.level >= 3", 9, ": \"level\" is not a number: use customer.level has \"a value\""),
        ("region == \"far\"", 19, ": unknown site \"far\""),
        (
            "topics == \"refund\"",
            19,
            " at \"refund\": use \"has\" to test a set: tags has \"refunds\"",
        ),
    ] {
        assert_eq!(messages(condition), [(column, message.to_owned())]);
    }
}

#[test]
fn topics_and_languages_are_normalized() {
    let condition = r#"topics has " Hotels" and language in ["DE"]"#;
    let row = format!(
        "[[intake]]\ntopic = \"ＶＩＰ\"\nlanguage = \"EN\"\nwhen = '{condition}'\n\
         recent = {{ within = \"1d\", topic = \"Refund\" }}\nqueue = \"account-en\"\n\n[[intake]]"
    );
    let config = parse(&SAMPLE.replacen("\n[[intake]]", &format!("\n{row}"), 1)).unwrap();
    let rule = &config.intake[0];
    let criteria = rule.criteria.as_ref().unwrap();
    assert_eq!(rule.topic.as_deref(), Some("vip"));
    assert_eq!(rule.language.as_ref().unwrap().as_str(), "en");
    let recent = criteria.recent.as_ref().unwrap();
    assert_eq!(recent.topic.as_deref(), Some("refund"));
    let references = criteria.condition.as_ref().unwrap().references();
    let literals: Vec<_> = references.into_iter().filter_map(|one| one.text).collect();
    assert_eq!(literals, ["hotels".into(), "de".into()]);
}

#[test]
fn two_spellings_of_one_declaration_are_refused() {
    let flag = "type = \"flag\"";
    for text in [
        SAMPLE.replacen("[language]\n", "[language]\nDE = \"Deutsch\"\n", 1),
        format!("{SAMPLE}\n[attribute.level]\nvalues = [\"gold\", \"Gold\"]"),
        format!("{SAMPLE}\n[attribute.vip]\n{flag}\n[attribute.VIP]\n{flag}"),
    ] {
        assert_eq!(parse(&text).unwrap_err().len(), 1);
    }
}
