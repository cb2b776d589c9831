//! Tests of the service's behavior, through its RPCs, its worker and its timers.

use kit::PersonalData as _;
use kit::{DataSubject, MINUTE_MS};
use proto_api::v1::ErrorReason::{
    AccountNotFound, Conflict, FieldInvalid, MessageEmpty, NotAllowed, NotFound, PermissionDenied,
};
use proto_api::v1::{Principal, Priority};

use crate::conversation::sync_test::ask;
use crate::fixture_test::{FELIX, Fixture, GRACE, address, customer, staff};
use crate::rules::rules_test::{condition, rule};
use crate::v1::{NotificationKind as Kind, TicketStatus as Status, *};
use crate::views::node_test;
use crate::{NewTicket, TicketOrigin};

const HOUR: u64 = 60;
pub(crate) const DAY: u64 = 24 * HOUR;

pub(crate) fn comment(text: &str, public: bool) -> Option<NewComment> {
    Some(NewComment { text: text.to_owned(), public, attachment_ids: Vec::new() })
}

pub(crate) fn changes(change: impl FnOnce(&mut TicketChanges)) -> Option<TicketChanges> {
    let mut changes = TicketChanges::default();
    change(&mut changes);
    Some(changes)
}

pub(crate) fn list(names: &[&str]) -> Vec<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}

pub(crate) fn reply(id: &str) -> ReplyToMyTicketRequest {
    ReplyToMyTicketRequest {
        ticket_id: id.to_owned(),
        text: "Not yet".to_owned(),
        ..Default::default()
    }
}

pub(crate) fn office_policy(
    first_response_minutes: u32,
    resolution_minutes: u32,
) -> Vec<SlaPolicy> {
    vec![SlaPolicy {
        name: "Office".to_owned(),
        conditions: None,
        first_response_minutes,
        next_response_minutes: 0,
        resolution_minutes,
        hours: "office".to_owned(),
        warning_percent: 50,
        escalation_minutes: 60,
    }]
}

#[tokio::test(start_paused = true)]
async fn second_editor_gets_a_conflict_but_can_comment() {
    let fixture = Fixture::start();
    let id = fixture.create(|_| {}).await;
    let edit = |priority| UpdateTicketRequest {
        ticket_id: id.to_lowercase(),
        revision: 1,
        changes: changes(|changes| changes.set_priority(priority)),
        ..Default::default()
    };
    fixture.call(GRACE, edit(Priority::High)).await.unwrap();
    assert_eq!(fixture.call(FELIX, edit(Priority::Low)).await, Err(Conflict));
    let note = UpdateTicketRequest {
        request_id: "once".to_owned(),
        changes: None,
        comment: comment("请@Grace-Miller看看, cc x@sam.", false),
        ..edit(Priority::Low)
    };
    fixture.call(FELIX, note.clone()).await.unwrap();
    fixture.call(FELIX, note).await.unwrap();

    let found = fixture.read(GRACE, &id).await.unwrap();
    let ticket = found.ticket.unwrap();
    assert_eq!((ticket.priority(), ticket.revision), (Priority::High, 2));
    assert_eq!(found.entries.len(), 3);
    assert_eq!(found.entries[2].mentions, [GRACE]);
    assert_eq!(fixture.unread(GRACE).await, [Kind::Mention]);
    fixture.call(GRACE, MarkTicketNotificationsReadRequest { ticket_id: id }).await.unwrap();
    assert_eq!(fixture.unread(GRACE).await, []);
}

#[tokio::test(start_paused = true)]
async fn bad_input_is_refused_and_changes_nothing() {
    let fixture = Fixture::start();
    let field = CustomField {
        key: "day".to_owned(),
        name: "Day".to_owned(),
        kind: FieldKind::Date.into(),
        required: true,
        ..CustomField::default()
    };
    fixture.configure(|settings| settings.fields.push(field)).await.unwrap();
    let id = fixture.create(|_| {}).await;
    let before = fixture.read("root", &id).await;
    let invalid: [fn(&mut TicketChanges); 9] = [
        |changes| changes.subject = Some("a\nb".to_owned()),
        |changes| changes.status = 99,
        |changes| changes.queue = Some("none".to_owned()),
        |changes| changes.assignee = Some("ghost".to_owned()),
        |changes| changes.add_tags = list(&["a,b"]),
        |changes| changes.fields = [("day".to_owned(), "2027-02-30".to_owned())].into(),
        |changes| changes.fields = [("other".to_owned(), "x".to_owned())].into(),
        |changes| changes.problem_id = Some("T1-\0".to_owned()),
        |changes| changes.set_status(Status::Resolved),
    ];
    for change in invalid {
        let result = fixture.update(&id, |request| {
            (request.changes, request.comment) = (changes(change), comment("x", true))
        });
        assert_eq!(result.await, Err(FieldInvalid));
    }
    assert_eq!(
        fixture.update(&id, |request| request.comment = comment(" ", true)).await,
        Err(MessageEmpty)
    );
    assert_eq!(fixture.read("root", &id).await, before);
    assert_eq!(fixture.read("root", "T9-1").await, Err(NotFound));
    let unknown = CreateTicketRequest {
        account: "fax".to_owned(),
        customer: "x".to_owned(),
        subject: "x".to_owned(),
        ..Default::default()
    };
    assert_eq!(fixture.call("root", unknown).await, Err(AccountNotFound));
    assert_eq!(fixture.configure(|settings| settings.types.clear()).await, Err(FieldInvalid));
    assert_eq!(
        fixture.configure(|settings| settings.sla_policies[0].hours = "x".to_owned()).await,
        Err(FieldInvalid)
    );
}

#[tokio::test(start_paused = true)]
async fn rules_dispatch_a_new_ticket_and_those_that_trigger_each_other_stop() {
    let fixture = Fixture::start();
    let swap = |from: &str, to: &str| {
        let tagged = condition(ConditionField::Tags, Comparison::Is, &[from]);
        rule(from, RuleTrigger::Matched, &[tagged], |actions| {
            actions.changes = changes(|changes| {
                changes.remove_tags = list(&[from]);
                changes.add_tags = list(&[to]);
            });
            actions.notify = list(&["sam"]);
        })
    };
    fixture.set_queue_staff("vip", node_test::tiers(&[FELIX], &[]));
    let is_gold = condition(ConditionField::CustomerLevel, Comparison::Is, &["gold"]);
    let dispatch = rule("Gold", RuleTrigger::Created, &[is_gold], |actions| {
        actions.changes = changes(|changes| {
            changes.queue = Some("vip".to_owned());
            changes.set_priority(Priority::Urgent);
        });
    });
    fixture.set_rules(vec![dispatch, swap("ping", "pong"), swap("pong", "ping")]).await.unwrap();
    let gold = changes(|changes| changes.customer_level = Some("gold".to_owned()));
    let gold = fixture.ticket(&fixture.create(|request| request.changes = gold).await).await;
    assert_eq!((&*gold.queue, &*gold.assignee), ("vip", FELIX));
    assert_eq!(gold.sla.unwrap().policy, "Urgent");
    assert_eq!(fixture.unread(FELIX).await, [Kind::Assigned]);

    let id = fixture.create(|_| {}).await;
    let ticket = fixture
        .update(&id, |request| {
            request.changes = changes(|changes| changes.add_tags = list(&["Ping"]))
        })
        .await
        .unwrap();
    assert_eq!((&*ticket.queue, ticket.tags), ("account-en", list(&["ping"])));
    fixture.pass(1).await;
    assert_eq!(fixture.unread("sam").await, [Kind::Rule, Kind::Rule]);
}

#[tokio::test(start_paused = true)]
async fn sla_counts_business_hours_and_pauses_for_the_customer() {
    let fixture = Fixture::start();
    fixture.configure(|settings| settings.sla_policies = office_policy(0, 20 * 60)).await.unwrap();
    let id = fixture.create(|_| {}).await;
    let start_ms = fixture.service.context.now_ms();
    let minutes = |ticket: Ticket| (ticket.deadline_ms() - start_ms) / MINUTE_MS;
    // Thursday and Friday have 8 hours each.
    assert_eq!(minutes(fixture.ticket(&id).await), 4 * DAY + 13 * HOUR);

    fixture.pass(10 * HOUR).await;
    let paused = fixture.move_to(&id, Status::Pending).await.sla.unwrap();
    assert_eq!(paused.resolution.unwrap().state(), SlaState::Paused);
    fixture.pass(7 * DAY).await;
    fixture.call_as(customer("web-us", "ann"), reply(&id)).await.unwrap();
    assert_eq!(minutes(fixture.ticket(&id).await), 11 * DAY + 13 * HOUR);
    let resolved = fixture.move_to(&id, Status::Resolved).await.sla.unwrap();
    assert_eq!(resolved.resolution.unwrap().state(), SlaState::Met);
    assert_eq!(fixture.events("ticket.sla_warning"), 0);
}

#[tokio::test(start_paused = true)]
async fn missed_target_warns_and_escalates_through_the_tiers_once_each() {
    let fixture = Fixture::start();
    let configured = fixture.configure(|settings| {
        settings.sla_policies = office_policy(60, 0);
    });
    fixture.set_queue_staff("account-en", node_test::tiers(&[GRACE], &[FELIX]));
    configured.await.unwrap();
    let id = fixture.create(|_| {}).await;
    let counts = || {
        ["ticket.sla_warning", "ticket.sla_breached", "ticket.escalated"]
            .map(|kind| fixture.events(kind))
    };
    for (minutes, expected) in [
        (9 * HOUR + 29, [0, 0, 0]),
        (1, [1, 0, 0]),
        (30, [1, 1, 1]),
        (59, [1, 1, 1]),
        (1, [1, 1, 2]),
        (9 * DAY, [1, 1, 2]),
    ] {
        fixture.pass(minutes).await;
        assert_eq!(counts(), expected, "after {minutes} more minutes");
    }
    let ticket = fixture.ticket(&id).await;
    assert_eq!((ticket.tier, &*ticket.assignee, ticket.is_breached()), (3, FELIX, true));
    assert_eq!(
        fixture.unread(GRACE).await,
        [Kind::Assigned, Kind::SlaWarning, Kind::SlaBreached, Kind::Escalated]
    );
    assert_eq!(fixture.unread("sam").await, [Kind::SlaBreached, Kind::Escalated]);
}

#[tokio::test(start_paused = true)]
async fn response_in_time_meets_the_target() {
    let fixture = Fixture::start();
    fixture.configure(|settings| settings.sla_policies = office_policy(60, 0)).await.unwrap();
    let id = fixture.create(|_| {}).await;
    let ticket =
        fixture.update(&id, |request| request.comment = comment("Hello", true)).await.unwrap();
    assert_eq!(ticket.status(), Status::Open);
    fixture.pass(5 * DAY).await;
    let target = fixture.ticket(&id).await.sla.unwrap().first_response.unwrap();
    assert_eq!((target.state(), fixture.events("ticket.sla_breached")), (SlaState::Met, 0));
}

#[tokio::test(start_paused = true)]
async fn customer_reaches_only_the_public_parts_of_their_own_tickets() {
    let fixture = Fixture::start();
    let ann = customer("web-us", "ann");
    let file = fixture.put_file(&address("web-us", "ann"), "receipt").await;
    let id = fixture.create(|request| request.description = comment("secret", false)).await;
    let hidden = fixture.create(|request| request.internal = true).await;
    for (text, public) in [("secret", false), ("hello", true)] {
        let comment = comment(text, public)
            .map(|comment| NewComment { attachment_ids: vec![file.clone()], ..comment });
        fixture.update(&id, |request| request.comment = comment).await.unwrap();
    }
    let get = |id: &str| GetMyTicketRequest { ticket_id: id.to_owned(), ..Default::default() };
    let listed =
        fixture.call_as(ann.clone(), ListMyTicketsRequest::default()).await.unwrap().tickets;
    assert_eq!(Vec::from_iter(listed.iter().map(|ticket| &ticket.ticket_id)), [&id]);
    let found = fixture.call_as(ann.clone(), get(&id)).await.unwrap();
    assert_eq!(
        Vec::from_iter(found.comments.iter().map(|comment| (comment.sequence, &*comment.text))),
        [(4, "hello")]
    );
    let download = |sequence| GetTicketDownloadRequest {
        ticket_id: id.clone(),
        sequence,
        attachment_id: file.clone(),
        ..Default::default()
    };
    assert_eq!(fixture.call_as(ann.clone(), download(3)).await, Err(NotFound));
    assert_eq!(fixture.call_as(ann.clone(), download(0)).await, Err(NotFound));
    fixture.call("root", download(0)).await.unwrap();
    fixture.call_as(ann.clone(), download(4)).await.unwrap();
    assert_eq!(fixture.call_as(ann.clone(), get(&hidden)).await, Err(NotFound));
    let resumed = Principal { conversation_id: "c1-1".to_owned(), ..ann };
    for other in [customer("web-us", "bob"), customer("app-us", "ann"), resumed] {
        assert_eq!(fixture.call_as(other.clone(), get(&id)).await, Err(NotFound));
        assert_eq!(fixture.call_as(other, reply(&id)).await, Err(NotFound));
    }
    fixture.pass(1).await;
    assert!(fixture.sent().iter().all(|message| !message.text.contains("secret")));
}

#[tokio::test(start_paused = true)]
async fn staff_are_limited_by_residency_queue_and_site() {
    let fixture = Fixture::start();
    fixture.set_queue_staff("legal", node_test::private(&[FELIX]));
    let german = fixture
        .create(|request| {
            (request.account, request.customer) = ("mail-de".into(), "ann@example.com".into())
        })
        .await;
    let private = fixture
        .create(|request| {
            request.changes = changes(|changes| changes.queue = Some("legal".to_owned()))
        })
        .await;
    let subtask = fixture
        .create(|request| {
            (request.parent_id, request.account, request.customer) =
                (private.clone(), String::new(), String::new())
        })
        .await;
    assert_eq!(fixture.read(GRACE, &subtask).await, Err(NotFound));
    for (id, refusal) in [(&german, None), (&private, Some(FieldInvalid))] {
        assert_eq!(fixture.read(GRACE, id).await, Err(NotFound));
        fixture.read(FELIX, id).await.unwrap();
        let noted = fixture.update(id, |request| request.comment = comment("@grace-miller", false));
        assert_eq!(noted.await.err(), refusal);
    }
    assert_eq!(fixture.read(GRACE, &german).await, Err(NotFound));
    assert_eq!(fixture.read(GRACE, &private).await, Err(NotFound));
    let assign = changes(|changes| changes.assignee = Some(GRACE.to_owned()));
    assert_eq!(
        fixture.update(&german, |request| request.changes = assign).await,
        Err(FieldInvalid)
    );

    let limited = Principal { sites: list(&["fra"]), ..staff("sam") };
    let escalate = EscalateTicketRequest {
        ticket_id: private,
        to_supervisor: true,
        reason: "Angry".to_owned(),
        ..Default::default()
    };
    fixture.call(FELIX, escalate).await.unwrap();
    let listed =
        fixture.call_as(limited.clone(), ListTicketsRequest::default()).await.unwrap().tickets;
    assert_eq!(Vec::from_iter(listed.iter().map(|ticket| &ticket.ticket_id)), [&german]);
    assert_eq!(
        fixture.call_as(limited, ListTicketNotificationsRequest {}).await.unwrap().unread_count,
        0
    );
    assert_eq!(fixture.unread("sue").await, [Kind::Escalated]);
}

#[tokio::test(start_paused = true)]
async fn customer_of_a_manual_ticket_receives_its_status_until_they_write() {
    let fixture = Fixture::start();
    let id = fixture.create(|_| {}).await;
    fixture.move_to(&id, Status::Resolved).await;
    fixture.call_as(customer("web-us", "ann"), reply(&id)).await.unwrap();
    let ticket = fixture.ticket(&id).await;
    assert!(ticket.status() == Status::Open && !ticket.conversation_id.is_empty());
    fixture.move_to(&id, Status::Resolved).await;
    let sent = Vec::from_iter(fixture.sent().into_iter().map(|message| message.text));
    assert_eq!(sent.len(), 2, "{sent:?}");
    assert!(sent[0].contains(&id) && sent[0].contains("erhalten"), "{sent:?}");
    assert!(sent[1].contains("gelöst"), "{sent:?}");
}

#[tokio::test(start_paused = true)]
async fn rule_reopens_and_changes_the_ticket_of_a_tagged_conversation_once() {
    let fixture = Fixture::start();
    let tagged = |tag: &str| {
        let has_tag = condition(ConditionField::Tags, Comparison::Is, &[tag]);
        rule(tag, RuleTrigger::Matched, &[has_tag], |actions| {
            actions.changes = changes(|changes| changes.subject = Some(tag.to_owned()));
            actions.keep_open = true;
        })
    };
    fixture.set_rules(vec![tagged("refund"), tagged("other")]).await.unwrap();
    let (conversation, id) = ask(&fixture, "web-us").await;
    let tickets = &fixture.service;
    let caller = proto_api::v1::Principal::default();
    for (tag, expected) in [("refund", Status::Open), ("vip", Status::Resolved)] {
        fixture.move_to(&id, Status::Resolved).await;
        let mut writes = kit::Transaction::default();
        tickets
            .change_conversation_tags(&mut writes, &conversation, &[tag.to_owned()], &[], &caller)
            .await
            .unwrap();
        fixture.context.store.commit(1, writes).await.unwrap().unwrap();
        fixture.pass(0).await;
        let ticket = fixture.ticket(&id).await;
        assert_eq!((ticket.status(), &*ticket.subject), (expected, "refund"));
        assert_eq!(tickets.conversation_tags(&conversation).await.unwrap(), ticket.tags);
    }
}

#[tokio::test(start_paused = true)]
async fn dialogue_has_the_messages_without_the_notes_and_needs_access() {
    let fixture = Fixture::start();
    let (conversation, id) = ask(&fixture, "web-us").await;
    let note = crate::v1::UpdateTicketRequest {
        ticket_id: id.clone(),
        comment: Some(crate::v1::NewComment { text: "Private".to_owned(), ..Default::default() }),
        ..Default::default()
    };
    fixture.call(GRACE, note).await.unwrap();
    let tickets = &fixture.service;
    let mut caller = proto_api::v1::Principal::default();
    assert!(tickets.dialogue(&id, &caller).await.is_err());
    caller.set_role(proto_api::v1::Role::Admin);
    for named in [&id, &conversation] {
        let messages = tickets.dialogue(named, &caller).await.unwrap().messages;
        let texts = Vec::from_iter(messages.into_iter().map(|(_, message)| message.text));
        assert_eq!(texts, ["Where-is-my-bag?"]);
    }
}

#[tokio::test(start_paused = true)]
async fn event_of_an_update_names_the_fields_without_their_values() {
    let fixture = Fixture::start();
    let id = fixture.create(|_| {}).await;
    let updated = fixture.update(&id, |request| {
        request.changes = changes(|changes| {
            changes.subject = Some("typed subject".to_owned());
            changes.add_tags = list(&["typed-tag"]);
        });
        request.comment = comment("typed note", false);
    });
    updated.await.unwrap();
    let records = fixture.records(1);
    let found = records.0.events_after(0).find(|stored| stored.event.kind == "ticket.updated");
    let facts = format!("{:?}", found.unwrap().event.data);
    assert!(facts.contains("subject") && !facts.contains("typed"), "{facts}");
}

#[tokio::test(start_paused = true)]
async fn problem_resolves_its_tickets_in_all_cells_despite_an_outage() {
    let fixture = Fixture::start();
    let problem = fixture
        .create(|request| {
            (request.problem, request.account, request.customer) =
                (true, String::new(), String::new())
        })
        .await;
    let link = || changes(|changes| changes.problem_id = Some(problem.clone()));
    let near = fixture.create(|request| request.changes = link()).await;
    let far = fixture
        .create(|request| (request.account, request.changes) = ("web-de".to_owned(), link()))
        .await;
    fixture
        .call(GRACE, ReportProblemRequest { ticket_id: problem.clone(), ..Default::default() })
        .await
        .unwrap();
    assert_eq!(
        (fixture.events("problem.reported"), fixture.unread("sam").await),
        (1, vec![Kind::ProblemReported])
    );

    fixture.memory.groups[2].set_quorum(false);
    let resolve = changes(|changes| changes.set_status(Status::Resolved));
    fixture
        .update(&problem, |request| {
            (request.changes, request.comment) = (resolve, comment("Fixed", true))
        })
        .await
        .unwrap();
    fixture.pass(1).await;
    assert_eq!(fixture.ticket(&near).await.status(), Status::Resolved);
    fixture.call_as(customer("web-us", "ann"), reply(&near)).await.unwrap();
    fixture.memory.groups[2].set_quorum(true);
    fixture.pass(1).await;
    fixture.pass(2).await;

    let found = fixture.read("root", &far).await.unwrap();
    assert_eq!(found.ticket.unwrap().status(), Status::Resolved);
    assert_eq!(
        found.entries.iter().filter(|entry| entry.public && entry.text == "Fixed").count(),
        1
    );
    assert_eq!(fixture.ticket(&near).await.status(), Status::Open);
}

#[tokio::test(start_paused = true)]
async fn resolved_subtask_is_reported_to_its_ticket() {
    let fixture = Fixture::start();
    let parent = fixture
        .create(|request| {
            request.changes = changes(|changes| changes.assignee = Some(GRACE.to_owned()))
        })
        .await;
    let child = fixture
        .create(|request| {
            (request.parent_id, request.account, request.customer) =
                (parent.clone(), String::new(), String::new())
        })
        .await;
    assert_eq!(
        fixture.update(&child, |request| request.comment = comment("x", true)).await,
        Err(NotAllowed)
    );
    fixture.move_to(&child, Status::Resolved).await;
    fixture.pass(1).await;
    let found = fixture.read(GRACE, &parent).await.unwrap();
    assert_eq!(
        (&found.subtasks[0].ticket_id, &found.entries.last().unwrap().text),
        (&child, &child)
    );
    assert_eq!(fixture.unread(GRACE).await, [Kind::Assigned, Kind::SubtaskResolved]);
}

#[tokio::test(start_paused = true)]
async fn compensation_above_the_total_limit_needs_another_supervisor() {
    let fixture = Fixture::start();
    let id = fixture.requested("web-us", "ann").await;
    let mut states = Vec::new();
    for amount_minor in [3_000, 2_000, 1] {
        let request = RequestCompensationRequest {
            ticket_id: id.clone(),
            amount_minor,
            reason: "Voucher".to_owned(),
            ..Default::default()
        };
        states.push(fixture.call("sam", request).await.unwrap().ticket.unwrap().awaits_approval());
    }
    assert_eq!(states, [false, false, true]);
    assert_eq!(fixture.unread("sue").await, [Kind::ApprovalRequested]);
    let approve =
        DecideCompensationRequest { ticket_id: id, number: 3, approve: true, ..Default::default() };
    assert_eq!(fixture.call("sam", approve.clone()).await, Err(PermissionDenied));
    let ticket = fixture.call("sue", approve.clone()).await.unwrap().ticket.unwrap();
    assert_eq!(ticket.compensations[2].state(), CompensationState::Approved);
    assert_eq!(fixture.call("root", approve).await, Err(NotAllowed));
    assert_eq!(fixture.unread("sam").await, [Kind::ApprovalDecided]);
}

#[tokio::test(start_paused = true)]
async fn due_follow_up_reopens_the_ticket_for_its_user_unless_canceled() {
    let fixture = Fixture::start();
    let id = fixture.create(|_| {}).await;
    let due_wall_ms = fixture.service.context.now_ms() + HOUR * MINUTE_MS;
    let schedule = ScheduleFollowUpRequest {
        ticket_id: id.clone(),
        due_wall_ms,
        note: "Call".to_owned(),
        ..Default::default()
    };
    fixture.call(GRACE, schedule.clone()).await.unwrap();
    fixture.call(FELIX, schedule).await.unwrap();
    fixture
        .call(
            FELIX,
            CancelFollowUpRequest { ticket_id: id.clone(), number: 2, ..Default::default() },
        )
        .await
        .unwrap();
    fixture.move_to(&id, Status::Resolved).await;
    // The runner looks for misdated timers meanwhile, and must not take the follow-up for one.
    fixture.pass(0).await;
    fixture.pass(HOUR - 1).await;
    assert_eq!(fixture.ticket(&id).await.status(), Status::Resolved);
    fixture.pass(1).await;
    let ticket = fixture.ticket(&id).await;
    assert_eq!((ticket.status(), &*ticket.assignee), (Status::Open, GRACE));
    assert_eq!(fixture.unread(GRACE).await, [Kind::Assigned, Kind::FollowUpDue]);
}

#[tokio::test(start_paused = true)]
async fn survey_follow_up_reaches_only_the_supervisors_once() {
    let fixture = Fixture::start();
    let new = NewTicket {
        key: "survey".to_owned(),
        origin: TicketOrigin::Survey,
        customer: address("mail-us", "ann"),
        customer_name: String::new(),
        language: String::new(),
        queue: String::new(),
        conversation_id: String::new(),
        subject: "差".repeat(500),
        description: "Slow".to_owned(),
    };
    let id = fixture.service.create(&new).await.unwrap();
    assert_eq!(fixture.service.create(&new).await.unwrap(), id);
    assert_eq!(fixture.unread("sam").await, [Kind::SurveyFollowUp]);
    assert_eq!(fixture.read(GRACE, &id).await, Err(NotFound));
    fixture.move_to(&id, Status::Resolved).await;
    fixture.pass(1).await;
    assert_eq!(fixture.sent().len(), 0);
    let records = fixture.records(1);
    let resolved = records.0.events_after(0).find(|stored| stored.event.kind == "ticket.resolved");
    assert!(resolved.unwrap().event.data.contains(&("internal".to_owned(), "true".to_owned())));
}

#[tokio::test(start_paused = true)]
async fn bulk_update_reports_each_failure_and_repeats_nothing() {
    let fixture = Fixture::start();
    let ids = [
        fixture.create(|_| {}).await,
        fixture.create(|request| request.account = "web-de".to_owned()).await,
        fixture.create(|_| {}).await,
    ];
    fixture.move_to(&ids[2], Status::Open).await;
    let request = BulkUpdateTicketsRequest {
        request_id: "bulk".to_owned(),
        tickets: ids
            .clone()
            .map(|ticket_id| TicketRevision { ticket_id, revision: 1, seen_sequence: 0 })
            .into(),
        changes: changes(|changes| changes.add_tags = list(&["storm"])),
        comment: comment("Storm", false),
    };
    let response = fixture.call(GRACE, request.clone()).await.unwrap();
    assert_eq!((response.updated, &*response.failures[0].reason), (2, "CONFLICT"));
    assert_eq!(fixture.call(GRACE, request).await.unwrap(), response);
    assert_eq!(fixture.read(GRACE, &ids[1]).await.unwrap().entries.len(), 3);
}

#[tokio::test(start_paused = true)]
async fn saved_views_are_private_or_shared_by_supervisors() {
    let fixture = Fixture::start();
    fixture
        .create(|request| request.changes = changes(|changes| changes.add_tags = list(&["vip"])))
        .await;
    fixture.create(|_| {}).await;
    let save = |view: TicketView| SaveTicketViewRequest { view: Some(view), ..Default::default() };
    let conditions = Some(TicketConditions { tags: list(&["VIP"]), ..Default::default() });
    let own = TicketView {
        name: "VIP".to_owned(),
        filter: Some(TicketFilter { conditions, ..Default::default() }),
        ..Default::default()
    };
    let shared = TicketView { shared: true, ..own.clone() };
    assert_eq!(fixture.call(GRACE, save(shared.clone())).await, Err(PermissionDenied));
    fixture.call("sam", save(shared)).await.unwrap();
    let saved = fixture.call(GRACE, save(own)).await.unwrap().view.unwrap();
    fixture.call(GRACE, save(saved.clone())).await.unwrap();
    assert_eq!(fixture.call(GRACE, save(saved)).await, Err(Conflict));
    for (user, expected) in [(GRACE, &[2, 1, 1][..]), (FELIX, &[2, 1])] {
        let views = fixture.call(user, ListTicketViewsRequest {}).await.unwrap().views;
        let views = views.iter().filter(|view| !view.standard || view.view_id == "unassigned");
        assert_eq!(Vec::from_iter(views.map(|view| view.count)), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn retention_and_erasure_leave_nothing_behind() {
    let fixture = Fixture::start();
    let left = || {
        ["ticket", "ticket_entry", "ticket_notification", "ticket_latest"]
            .map(|kind| fixture.records(1).0.of_kind(kind).count())
    };
    let id = fixture.create(|request| request.description = comment("@sam", false)).await;
    fixture.move_to(&id, Status::Resolved).await;
    fixture.pass(1_000 * DAY).await;
    fixture.read("root", &id).await.unwrap();
    let periods = kit::Retention { ticket_days: 1_001, ..Default::default() };
    kit::testing::set_retention(&fixture.service.context.store, &periods).await;
    fixture.pass(0).await;
    fixture.read("root", &id).await.unwrap();
    fixture.pass(DAY).await;
    assert_eq!(left(), [0; 4]);

    fixture
        .create(|request| {
            request.customer = "ann@example.com".to_owned();
            (request.account, request.description) =
                ("mail-us".to_owned(), comment("@sam diary", false))
        })
        .await;
    fixture.pass(0).await;
    let subject = DataSubject {
        identity: address("mail-us", "ann@example.com"),
        conversation_ids: Vec::new(),
    };
    let mut exported = fixture.service.export(&subject).await.unwrap();
    exported.retain(|(_, value)| value.to_string().contains("diary"));
    assert_eq!(Vec::from_iter(exported.into_iter().map(|(kind, _)| kind)), ["internal_entry"]);
    fixture.service.erase(&subject).await.unwrap();
    assert_eq!(left(), [0; 4]);
}

#[tokio::test(start_paused = true)]
async fn retention_spares_a_reopened_ticket() {
    let fixture = Fixture::start();
    let periods = kit::Retention { ticket_days: 1, ..Default::default() };
    kit::testing::set_retention(&fixture.service.context.store, &periods).await;
    let id = fixture.create(|_| {}).await;
    fixture.move_to(&id, Status::Resolved).await;
    fixture.move_to(&id, Status::Open).await;
    fixture.pass(30 * DAY).await;
    fixture.read("root", &id).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn restart_skips_at_most_a_block_of_numbers() {
    let fixture = Fixture::start();
    for expected in ["T1-1001", "T1-1002", "T1-1003"] {
        assert_eq!(fixture.service.next_id(1).await.unwrap(), expected);
        fixture.pass(1).await;
    }
    let restarted = crate::Tickets::above(
        &fixture.node.lower,
        fixture.context.clone(),
        fixture.service.staff.clone(),
    );
    assert_eq!(restarted.next_id(1).await.unwrap(), "T1-1011");
}

#[tokio::test(start_paused = true)]
async fn only_a_change_of_the_status_needs_the_revision() {
    let fixture = Fixture::start();
    let ticket_id = fixture.create(|_| {}).await;
    let update = |changes| UpdateTicketRequest {
        ticket_id: ticket_id.clone(),
        changes: Some(changes),
        ..Default::default()
    };
    let tag = TicketChanges { add_tags: vec!["vip".to_owned()], ..Default::default() };
    assert_eq!(fixture.call("root", update(tag)).await.unwrap().ticket.unwrap().tags, ["vip"]);

    let status = Status::Resolved.into();
    let resolve = update(TicketChanges { status, ..Default::default() });
    let refused = fixture.call("root", resolve).await.unwrap_err();
    assert_eq!(refused, Conflict);
}
