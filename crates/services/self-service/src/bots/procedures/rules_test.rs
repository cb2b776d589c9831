//! Tests for definitions, placeholders and the results of attempts.

use std::collections::HashMap;

use super::definition::check;
use super::http::read_response;
use super::runs::Attempt;
use super::template::fill_url;
use crate::bots::stored::{Call, Run};
use crate::bots::v1::{BotField, HttpMethod, Procedure, RunState};

fn english(text: &str) -> HashMap<String, String> {
    HashMap::from([("en".to_owned(), text.to_owned())])
}

/// Returns a procedure that cancels an order at `origin`.
pub(super) fn cancel(origin: &str) -> Procedure {
    let order =
        BotField { name: "order".to_owned(), questions: english("Which?"), ..BotField::default() };
    Procedure {
        name: "cancel".to_owned(),
        titles: english("Cancel an order"),
        enabled: true,
        fields: vec![order],
        method: HttpMethod::Post.into(),
        url: format!("{origin}/orders/{{order}}"),
        secret_name: "shop".to_owned(),
        allow_private_host: true,
        replies: english("{order} is canceled. Refund: {response.refunds.0}"),
        changes: true,
        ..Procedure::default()
    }
}

pub(super) fn call(order: &str) -> Call {
    let values = HashMap::from([("order".to_owned(), order.to_owned())]);
    Call { name: "cancel".to_owned(), server: String::new(), values }
}

#[test]
fn placeholder_is_allowed_only_in_the_path_and_the_query() {
    let is_valid = |url: &str| check(&Procedure { url: url.to_owned(), ..cancel("") }).is_ok();
    assert!(is_valid("https://shop.example/{order}?of={customer.id}"));
    for url in [
        "{order}://shop.example/",
        "https://{order}.example/",
        "https:///{order}",
        "https://shop.example{order}/",
        "https://shop.example:{order}/",
        "https://shop.example{order}@shop.example/",
        "https://shop.example/#{order}",
        "https://shop.example/{other}",
        "https://shop.example/{order",
    ] {
        assert!(!is_valid(url), "{url}");
    }
}

#[test]
fn unsafe_definition_is_refused() {
    let valid = cancel("https://shop.example");
    let public = Procedure { allow_unverified: true, ..valid.clone() };
    let lookup = Procedure { changes: false, method: HttpMethod::Get.into(), ..public.clone() };
    assert!(check(&lookup).is_ok());
    for invalid in [
        public,
        Procedure { url: "https://shop.example/{customer.id}".to_owned(), ..lookup.clone() },
        Procedure { body: "{}".to_owned(), ..lookup },
        Procedure { body: r#"{"order": {order}}"#.to_owned(), ..valid.clone() },
        Procedure { replies: english("{other}"), ..valid.clone() },
        Procedure { name: "Cancel it".to_owned(), ..valid },
    ] {
        assert!(check(&invalid).is_err(), "{invalid:?}");
    }
}

#[test]
fn value_cannot_change_the_structure_of_a_request() {
    let url = |value: &str| fill_url("/orders/{order}", &|_| Some(value.to_owned()));
    assert_eq!(url("1/a?b=#{c}").unwrap(), "/orders/1%2Fa%3Fb%3D%23%7Bc%7D");
    for parent in ["..", "../admin", "1/../../admin", "..\\admin", "..;/admin"] {
        assert_eq!(url(parent), Err("order".to_owned()), "{parent}");
    }

    let run = Run { call: Some(call(r#"{customer.id}","admin":"1"#)), ..Run::default() };
    let procedure = Procedure { body: r#"{"ids": ["{order}"]}"#.to_owned(), ..cancel("") };
    let body = procedure.fill_body(&|name| run.value(name)).unwrap();
    assert_eq!(body, r#"{"ids":["{customer.id}\",\"admin\":\"1"]}"#);
}

#[test]
fn response_without_a_value_fails_a_lookup_but_not_a_change() {
    let read = |changes, body: &str| {
        let run = Run { call: Some(call("A1")), changes, ..Run::default() };
        read_response(&cancel(""), &run, body.as_bytes())
    };
    let done = Attempt::Done("A1 is canceled. Refund: 12".to_owned());
    assert_eq!(read(true, r#"{"refunds": [12]}"#), done);
    assert_eq!(read(true, "<html>"), Attempt::Done(String::new()));
    assert!(matches!(read(false, "{}"), Attempt::Refused(_)));
}

#[test]
fn change_counts_as_failed_only_if_its_only_attempt_was_refused() {
    let state = |changes, attempts, attempt: fn(String) -> Attempt| {
        let mut run = Run { changes, attempts, ..Run::default() };
        run.settle(attempt(String::new()), 1);
        run.state()
    };
    assert_eq!(state(true, 1, Attempt::Refused), RunState::Failed);
    assert_eq!(state(true, 2, Attempt::Refused), RunState::Unknown);
    assert_eq!(state(true, 1, Attempt::Lost), RunState::Unknown);
    assert_eq!(state(false, 2, Attempt::Lost), RunState::Failed);
}

#[test]
fn change_of_a_tool_is_never_repeated() {
    let tool = Run { changes: true, attempts: 1, ..Run::default() };
    assert!(!tool.may_be_repeated());
    assert!(Run { changes: false, ..tool.clone() }.may_be_repeated());
    assert!(Run { procedure: Some(cancel("")), ..tool }.may_be_repeated());
}
