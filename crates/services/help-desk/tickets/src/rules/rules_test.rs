//! Tests of rules and macros.

use channels::{Delivery, Purpose, SenderRisk, Threads as _};
use kit::{CONTROL_GROUP, Dispatcher as _, Transaction};
use proto_api::v1::author::Kind as By;
use proto_api::v1::{ErrorReason, Principal, Priority, Role};

use crate::conversation::sync_test::{answer, ask};
use crate::edit::service_test::{DAY, changes, list};
use crate::fixture_test::{FELIX, Fixture, GRACE, MESSENGER};
use crate::reply::mail_test::{ANN, deliver, mail};
use crate::rules::STREAK_MAX;
use crate::v1::{ConditionField as Field, RuleTrigger as Trigger, TicketStatus as Status, *};

/// An endpoint of the `webhooks` service.
#[derive(Clone, PartialEq, prost::Message)]
struct Endpoint {
    #[prost(string, tag = "1")]
    id: String,
}

kit::entity!(|endpoint| Endpoint { kind: "webhook", id: endpoint.id.clone() });

pub(crate) fn condition(field: Field, comparison: Comparison, values: &[&str]) -> RuleCondition {
    RuleCondition {
        field: field.into(),
        comparison: comparison.into(),
        values: list(values),
        key: String::new(),
    }
}

pub(crate) fn rule(
    name: &str,
    trigger: Trigger,
    all: &[RuleCondition],
    act: impl FnOnce(&mut RuleActions),
) -> Rule {
    let mut actions = RuleActions::default();
    act(&mut actions);
    Rule {
        name: name.to_owned(),
        trigger: trigger.into(),
        conditions: Some(RuleConditions { all: all.to_vec(), any: Vec::new() }),
        actions: Some(actions),
        ..Rule::default()
    }
}

pub(crate) fn tagging(tag: &'static str) -> impl FnOnce(&mut RuleActions) {
    move |actions| actions.changes = changes(|changes| changes.add_tags = list(&[tag]))
}

pub(crate) fn replying(text: &'static str, status: Status) -> impl FnOnce(&mut RuleActions) {
    move |actions| {
        actions.reply = text.to_owned();
        actions.changes = changes(|changes| changes.set_status(status));
    }
}

pub(crate) fn after_days(days: u32, rule: Rule) -> Rule {
    Rule { minutes: days * 24 * 60, ..rule }
}

impl Fixture {
    pub(crate) async fn set_rules(&self, rules: Vec<Rule>) -> Result<(), ErrorReason> {
        let revision = self.call("root", ListRulesRequest {}).await?.revision;
        self.call("root", SetRulesRequest { rules, revision, ..Default::default() }).await.map(drop)
    }

    async fn outcomes(&self, id: &str) -> Vec<RuleOutcome> {
        let entries = self.read("root", id).await.unwrap().entries;
        entries.iter().flat_map(|entry| entry.outcomes()).collect()
    }

    fn count_sent(&self, text: &str) -> usize {
        self.sent().iter().filter(|message| message.text == text).count()
    }
}

#[tokio::test(start_paused = true)]
async fn conditions_examine_text_sender_hours_and_level_regardless_of_case() {
    let fixture = Fixture::start();
    let closed = condition(Field::Hours, Comparison::Is, &["closed"]);
    let conditions = [
        ("text", condition(Field::Text, Comparison::Contains, &["RÜCKZAHLUNG", "退貨"])),
        ("domain", condition(Field::Sender, Comparison::Is, &["Example.com"])),
        ("suffix", condition(Field::Sender, Comparison::Is, &["ample.com"])),
        ("closed", RuleCondition { key: "office".to_owned(), ..closed }),
        ("gold", condition(Field::CustomerLevel, Comparison::Is, &["Gold"])),
        ("chat", condition(Field::Channel, Comparison::IsNot, &["email"])),
    ];
    let rules = conditions.map(|(tag, one)| rule(tag, Trigger::Created, &[one], tagging(tag)));
    fixture.set_rules(rules.into()).await.unwrap();
    let id = deliver(&fixture, ANN, "mail:a", mail(ANN, "我要退货", |_| {})).await;
    assert_eq!(fixture.ticket(&id).await.tags, ["closed", "domain", "text"]);
    fixture.pass(10 * 60).await;
    let id = deliver(&fixture, "zoe", "mail:b", mail("zoe", "rückzahlungen", |_| {})).await;
    assert_eq!(fixture.ticket(&id).await.tags, ["gold", "text"]);
}

#[tokio::test(start_paused = true)]
async fn rules_run_from_top_to_bottom_and_not_on_a_problem() {
    let fixture = Fixture::start();
    let setting = |priority: Priority| {
        rule(priority.as_str_name(), Trigger::Created, &[], |actions| {
            actions.changes = changes(|changes| changes.set_priority(priority));
        })
    };
    fixture.set_rules(vec![setting(Priority::High), setting(Priority::Low)]).await.unwrap();
    let id = fixture.create(|_| {}).await;
    assert_eq!(fixture.ticket(&id).await.priority(), Priority::Low);

    let subject = "Outage".to_owned();
    let request = CreateTicketRequest { subject, problem: true, ..Default::default() };
    let problem = fixture.call("root", request).await.unwrap().ticket.unwrap();
    assert_ne!(problem.priority(), Priority::Low);
}

#[tokio::test(start_paused = true)]
async fn ticket_waits_for_the_crm_only_if_an_enabled_rule_or_an_sla_needs_the_answer() {
    let fixture = Fixture::start();
    let waits = || fixture.service.policy().unwrap().depends_on_level_or_tags();
    let is_vip = condition(Field::CustomerTags, Comparison::Is, &["vip"]);
    let vip = rule("VIP", Trigger::Created, &[is_vip], tagging("vip"));
    fixture.set_rules(vec![vip.clone()]).await.unwrap();
    assert!(waits());
    fixture.set_rules(vec![Rule { disabled: true, ..vip }]).await.unwrap();
    assert!(!waits());
    let configured = fixture.configure(|settings| {
        let conditions = settings.sla_policies[0].conditions.get_or_insert_default();
        conditions.customer_levels = list(&["gold"]);
    });
    configured.await.unwrap();
    assert!(waits());
}

#[tokio::test(start_paused = true)]
async fn automatic_reply_repeats_no_link_from_the_subject() {
    let fixture = Fixture::start();
    let act = replying("One moment", Status::Unspecified);
    fixture.set_rules(vec![rule("Greet", Trigger::CustomerWrote, &[], act)]).await.unwrap();
    let forged = mail(ANN, "one", |mail| mail.subject = "Acme.example: example.net/pay".to_owned());
    deliver(&fixture, ANN, "mail:a", forged).await;
    let sent = fixture.sent();
    let reply = sent.iter().find(|message| message.text == "One moment").unwrap();
    assert_eq!(reply.mail.subject, "Re: Acme.example: […]");
}

#[tokio::test(start_paused = true)]
async fn automatic_reply_is_no_response_is_not_repeated_and_never_answers_a_robot() {
    let fixture = Fixture::start();
    let act = replying("Hello {{customer.name}}, one moment", Status::Unspecified);
    fixture.set_rules(vec![rule("Secret", Trigger::CustomerWrote, &[], act)]).await.unwrap();
    let id = deliver(&fixture, ANN, "mail:a", mail(ANN, "one", |_| {})).await;
    deliver(&fixture, ANN, "mail:a", mail(ANN, "two", |_| {})).await;
    let mut sent = fixture.sent();
    sent.retain(|message| message.text.ends_with("one moment"));
    assert_eq!(sent.len(), 1);
    assert_eq!(sent[0].purpose, Purpose::Announcement);
    assert_eq!(sent[0].author_name, "");
    let ticket = fixture.ticket(&id).await;
    assert!(ticket.awaits_reply && ticket.status() == Status::New);
    assert_eq!(ticket.sla.unwrap().first_response.unwrap().state(), SlaState::Running);

    let bulk = mail(ANN, "news", |mail| mail.is_bulk = true);
    let forged = mail(ANN, "forged", |mail| mail.sender_risk = Some(SenderRisk::FailedChecks));
    for (key, envelope) in [("mail:b", bulk), ("mail:c", forged)] {
        let id = deliver(&fixture, ANN, key, envelope).await;
        assert_eq!(fixture.outcomes(&id).await, [RuleOutcome::ReplySkipped], "{key}");
        assert!(fixture.sent().iter().all(|message| message.thread != id), "{key}");
    }
}

#[tokio::test(start_paused = true)]
async fn request_is_not_buried_by_a_reply_that_does_not_arrive() {
    let fixture = Fixture::start();
    let act = replying("See our guide", Status::Resolved);
    let known = condition(Field::Text, Comparison::Is, &["news", "one"]);
    fixture.set_rules(vec![rule("Guide", Trigger::CustomerWrote, &[known], act)]).await.unwrap();
    let bulk = mail(ANN, "news", |mail| mail.is_bulk = true);
    let id = deliver(&fixture, ANN, "mail:b", bulk).await;
    assert_eq!(fixture.ticket(&id).await.status(), Status::New);

    let id = deliver(&fixture, ANN, "mail:a", mail(ANN, "one", |_| {})).await;
    assert_eq!(fixture.ticket(&id).await.status(), Status::Resolved);
    let reply = fixture.sent().into_iter().find(|message| message.text == "See our guide").unwrap();
    let skipped = Delivery::Skipped("too many automatic messages".to_owned());
    fixture.service.report_delivery(&id, reply.sequence, &skipped, None).await.unwrap();
    let ticket = fixture.ticket(&id).await;
    assert_eq!(ticket.status(), Status::Open);
    assert_eq!(ticket.sla.unwrap().first_response.unwrap().state(), SlaState::Running);
}

#[tokio::test(start_paused = true)]
async fn reply_reaches_a_live_chat_and_does_not_end_it() {
    let fixture = Fixture::start();
    let act = replying("We are closed", Status::Resolved);
    fixture.set_rules(vec![rule("Closed", Trigger::Created, &[], act)]).await.unwrap();
    let (_, id) = ask(&fixture, "web-us").await;
    fixture.pass(0).await;
    assert_eq!(fixture.texts(&id).await, ["Where-is-my-bag?", "We are closed"]);
    assert_eq!(fixture.outcomes(&id).await, [RuleOutcome::Replied, RuleOutcome::StatusKept]);
}

#[tokio::test(start_paused = true)]
async fn answered_chat_is_resolved_once_it_is_no_longer_live() {
    let fixture = Fixture::start();
    let close = rule("Close", Trigger::CustomerSilent, &[], replying("", Status::Resolved));
    fixture.set_rules(vec![Rule { minutes: 1, ..close }]).await.unwrap();
    let (conversation, id) = ask(&fixture, "web-us").await;
    fixture.call("root", answer(&id, Status::Open)).await.unwrap();
    fixture.pass(2).await;
    assert_eq!(fixture.ticket(&id).await.status(), Status::Open);

    fixture.engine.edit(&conversation, |found| found.summary.asynchronous = true);
    fixture.engine.emit(&conversation, "conversation.made_asynchronous", &[]);
    fixture.pass(0).await;
    fixture.pass(1).await;
    assert_eq!(fixture.ticket(&id).await.status(), Status::Resolved);
}

#[tokio::test(start_paused = true)]
async fn silent_customer_is_reminded_once_and_each_answer_restarts_the_days() {
    let fixture = Fixture::start();
    let remind = replying("Still there?", Status::Unspecified);
    let rules = vec![
        after_days(3, rule("Remind", Trigger::CustomerSilent, &[], remind)),
        after_days(7, rule("Close", Trigger::CustomerSilent, &[], replying("", Status::Resolved))),
    ];
    fixture.set_rules(rules).await.unwrap();
    let id = deliver(&fixture, ANN, "mail:a", mail(ANN, "one", |_| {})).await;
    fixture.call("root", answer(&id, Status::Pending)).await.unwrap();
    fixture.pass(2 * DAY).await;
    deliver(&fixture, ANN, "mail:a", mail(ANN, "two", |_| {})).await;
    fixture.pass(10 * DAY).await;
    assert_eq!(fixture.ticket(&id).await.status(), Status::Open);

    fixture.call("root", answer(&id, Status::Pending)).await.unwrap();
    for (minutes, reminders) in [(3 * DAY - 1, 0), (1, 1), (3 * DAY, 1)] {
        fixture.pass(minutes).await;
        assert_eq!(fixture.count_sent("Still there?"), reminders);
        assert_eq!(fixture.ticket(&id).await.status(), Status::Pending);
    }
    fixture.pass(DAY).await;
    assert_eq!(fixture.ticket(&id).await.status(), Status::Resolved);
}

#[tokio::test(start_paused = true)]
async fn new_time_rule_is_previewed_and_reaches_old_tickets_but_no_unanswered_one() {
    let fixture = Fixture::start();
    let answered = deliver(&fixture, ANN, "mail:a", mail(ANN, "one", |_| {})).await;
    let unanswered = deliver(&fixture, ANN, "mail:b", mail(ANN, "two", |_| {})).await;
    fixture.call("root", answer(&answered, Status::Pending)).await.unwrap();
    fixture.pass(40 * DAY).await;
    let old = after_days(30, rule("Old", Trigger::Unresolved, &[], replying("", Status::Resolved)));
    let preview = fixture.call("root", PreviewRuleRequest { rule: Some(old.clone()) }).await;
    assert_eq!(preview.unwrap().matches.len(), 2);
    assert_eq!(fixture.ticket(&answered).await.status(), Status::Pending);

    let request = SetRulesRequest { rules: vec![old], ..Default::default() };
    let call = fixture.build_call(crate::fixture_test::staff("root"), request.clone());
    let refused = fixture.api.dispatch(call).await.unwrap_err();
    assert_eq!(refused.metadata["count"], "2");

    fixture.call("root", SetRulesRequest { confirm_backlog: true, ..request }).await.unwrap();
    fixture.pass(1).await;
    fixture.pass(DAY).await;
    assert_eq!(fixture.ticket(&answered).await.status(), Status::Resolved);
    assert_eq!(fixture.outcomes(&unanswered).await, [RuleOutcome::StatusKept]);
}

#[tokio::test(start_paused = true)]
async fn time_rule_that_would_act_on_waiting_tickets_at_once_needs_a_confirmation() {
    let fixture = Fixture::start();
    let id = deliver(&fixture, ANN, "mail:a", mail(ANN, "one", |_| {})).await;
    fixture.pass(3 * DAY).await;
    let old = |days| after_days(days, rule("Old", Trigger::Unresolved, &[], tagging("old")));
    let disabled = Rule { disabled: true, ..old(2) };

    // It can be new, shortened or enabled.
    assert_eq!(fixture.set_rules(vec![old(2)]).await, Err(ErrorReason::NotAllowed));
    for harmless in [old(30), disabled] {
        fixture.set_rules(vec![harmless]).await.unwrap();
        assert_eq!(fixture.set_rules(vec![old(2)]).await, Err(ErrorReason::NotAllowed));
    }
    fixture.pass(1).await;
    assert!(fixture.ticket(&id).await.tags.is_empty());
}

#[tokio::test(start_paused = true)]
async fn preview_refuses_an_unknown_variable() {
    let fixture = Fixture::start();
    let reply = replying("{{order}} is late", Status::Unspecified);
    let rule = Some(rule("Late", Trigger::Created, &[], reply));
    let refused = fixture.call("root", PreviewRuleRequest { rule }).await.unwrap_err();
    assert_eq!(refused, ErrorReason::FieldInvalid);
}

#[tokio::test(start_paused = true)]
async fn preview_reads_the_messages_of_recent_tickets() {
    let fixture = Fixture::start();
    let id = deliver(&fixture, ANN, "mail:a", mail(ANN, "Refund", |_| {})).await;
    deliver(&fixture, ANN, "mail:b", mail(ANN, "other", |_| {})).await;
    let refund = condition(Field::Text, Comparison::Contains, &["refund"]);
    let rule = Some(rule("Refunds", Trigger::Created, &[refund], |_| {}));
    let mut preview = fixture.call("root", PreviewRuleRequest { rule }).await.unwrap();
    assert_eq!((preview.examined, preview.matches.len()), (2, 1));
    assert_eq!(preview.matches.remove(0).ticket.unwrap().ticket_id, id);
}

#[tokio::test(start_paused = true)]
async fn webhook_that_calls_back_cannot_loop() {
    let fixture = Fixture::start();
    let mut writes = Transaction::default();
    writes.put(&Endpoint { id: "wh_1".to_owned() });
    fixture.service.context.store.commit(CONTROL_GROUP, writes).await.unwrap();
    let act = |actions: &mut RuleActions| {
        actions.webhook_id = "wh_1".to_owned();
        actions.changes = changes(|changes| changes.remove_tags = list(&["sync"]));
    };
    let tagged = condition(Field::Tags, Comparison::Is, &["sync"]);
    fixture.set_rules(vec![rule("Sync", Trigger::Matched, &[tagged], act)]).await.unwrap();
    let key =
        Principal { role: Role::Integration.into(), name: "erp".to_owned(), ..Default::default() };
    let add_tag = || changes(|changes| changes.add_tags = list(&["sync"]));
    let id = fixture.create(|_| {}).await;
    for _ in 0..STREAK_MAX + 5 {
        let request = UpdateTicketRequest {
            ticket_id: id.clone(),
            revision: fixture.ticket(&id).await.revision,
            changes: add_tag(),
            ..Default::default()
        };
        fixture.call_as(key.clone(), request).await.unwrap();
    }
    assert_eq!(fixture.events("rule.called"), STREAK_MAX as usize);
    assert_eq!(fixture.outcomes(&id).await.last(), Some(&RuleOutcome::Stopped));

    let request = CreateTicketRequest {
        account: "web-us".to_owned(),
        customer: "ann".to_owned(),
        subject: "Copy".to_owned(),
        changes: add_tag(),
        ..Default::default()
    };
    let id = fixture.call_as(key, request).await.unwrap().ticket.unwrap().ticket_id;
    assert_eq!(fixture.outcomes(&id).await, [RuleOutcome::WebhookSkipped]);
}

#[tokio::test(start_paused = true)]
async fn invalid_rule_is_refused_and_one_with_a_deleted_target_does_the_rest() {
    let fixture = Fixture::start();
    let text = condition(Field::Text, Comparison::Contains, &["refund"]);
    let misspelled = condition(Field::Priority, Comparison::Is, &["urgnet"]);
    for invalid in [
        rule("No action", Trigger::Created, &[], |_| {}),
        rule("No time", Trigger::CustomerSilent, &[], tagging("a")),
        rule("No message", Trigger::SlaBreached, &[text], tagging("a")),
        rule("Typo", Trigger::Created, &[misspelled], tagging("a")),
        rule("Variable", Trigger::Created, &[], replying("{{name}}", Status::Unspecified)),
        rule("Webhook", Trigger::Created, &[], |actions| actions.webhook_id = "wh_9".to_owned()),
    ] {
        assert_eq!(fixture.set_rules(vec![invalid]).await, Err(ErrorReason::FieldInvalid));
    }
    let act = |actions: &mut RuleActions| {
        actions.changes = changes(|changes| {
            changes.r#type = Some("complaint".to_owned());
            changes.set_priority(Priority::High);
        });
    };
    fixture.set_rules(vec![rule("All", Trigger::Created, &[], act)]).await.unwrap();
    fixture.configure(|settings| settings.types.truncate(1)).await.unwrap();
    let id = fixture.create(|_| {}).await;
    assert_eq!(fixture.ticket(&id).await.priority(), Priority::High);
    assert_eq!(fixture.outcomes(&id).await, [RuleOutcome::TargetMissing]);
    let mut listed = fixture.call("root", ListRulesRequest {}).await.unwrap();
    assert_eq!(listed.problems.len(), 1);
    listed.rules[0].disabled = true;
    fixture.set_rules(listed.rules).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn macro_answers_in_the_callers_name_once_and_leaves_an_unseen_message_open() {
    let fixture = Fixture::start();
    let unassigned = condition(Field::Assignee, Comparison::IsEmpty, &[]);
    let parts = rule("", Trigger::Matched, &[unassigned], |actions| {
        replying("Refunded {{ticket.id}}", Status::Resolved)(actions);
        actions.assign_to_caller = true;
        actions.notify = list(&[FELIX]);
    });
    let macros = vec![Macro {
        name: "Refund".to_owned(),
        conditions: parts.conditions,
        actions: parts.actions,
        macro_id: "refund".to_owned(),
    }];
    fixture.call("root", SetMacrosRequest { macros, ..Default::default() }).await.unwrap();
    let mailed = deliver(&fixture, ANN, "mail:a", mail(ANN, "one", |_| {})).await;
    let (conversation, chatted) = ask(&fixture, MESSENGER).await;
    let seen_sequence = fixture.ticket(&chatted).await.last_sequence;
    fixture.engine.say(&conversation, By::Customer, "", "Wait");
    let taken = changes(|changes| changes.assignee = Some(GRACE.to_owned()));
    let taken = fixture.create(|request| request.changes = taken).await;
    let target = |id: &String, seen_sequence| MacroTarget {
        ticket_id: id.clone(),
        seen_sequence,
        seen_conversation_sequence: 0,
    };
    let request = ApplyMacroRequest {
        request_id: "apply".to_owned(),
        macro_id: "refund".to_owned(),
        tickets: vec![target(&mailed, 0), target(&chatted, seen_sequence), target(&taken, 0)],
        reply: None,
    };
    for _ in 0..2 {
        let applied = fixture.call("root", request.clone()).await.unwrap();
        assert_eq!(applied.tickets[0].status(), Status::Resolved);
        assert_eq!(applied.tickets[0].assignee, "root");
        assert!(applied.tickets[1].is_workable());
        assert_eq!(applied.failures[0].ticket_id, taken);
    }
    assert_eq!(
        fixture.texts(&mailed).await,
        ["one", "Thanks", format!("Refunded {mailed}").as_str()]
    );
    assert_eq!(fixture.outcomes(&mailed).await, [RuleOutcome::Notified]);
    assert_eq!(fixture.wait_states(&mailed), [ticket_clock::WaitState::Answered]);
    let offered = fixture.call("root", ListMacrosRequest { ticket_id: taken }).await.unwrap();
    assert!(offered.macros.is_empty());
}

#[tokio::test(start_paused = true)]
async fn ticket_sends_at_most_five_automatic_mails() {
    let fixture = Fixture::start();
    let answering = |name: &str| {
        rule(name, Trigger::CustomerWrote, &[], replying("One moment", Status::Unspecified))
    };
    fixture.set_rules(["A", "B", "C", "D", "E", "F"].map(answering).into()).await.unwrap();
    deliver(&fixture, ANN, "mail:a", mail(ANN, "one", |_| {})).await;
    assert_eq!(fixture.sent().len(), 5);
}
