//! Tests of the service's behavior, through its RPCs, its worker and its timers.

use std::sync::atomic::Ordering;

use proto_api::v1::ErrorReason::{
    AccountNotFound, Conflict, FieldInvalid, MessageEmpty, NotAllowed, NotFound, PermissionDenied,
};
use proto_api::v1::Principal;
use service_kit::{DataSubject, NewTicket, PersonalData, TicketOrigin, Tickets};

use crate::MINUTE_MS;
use crate::fixture_test::{FELIX, Fixture, GRACE, address, customer, staff};
use crate::v1::{NotificationKind as Kind, TicketStatus as Status, *};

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

fn office_policy(first_response_minutes: u32, resolution_minutes: u32) -> Vec<SlaPolicy> {
    vec![SlaPolicy {
        name: "Office".to_owned(),
        conditions: None,
        first_response_minutes,
        resolution_minutes,
        hours: "office".to_owned(),
        warning_percent: 50,
        escalation_minutes: 60,
    }]
}

#[tokio::test(start_paused = true)]
async fn second_editor_gets_a_conflict_but_can_comment() {
    let it = Fixture::start();
    let id = it.create(|_| {}).await;
    let edit = |priority| UpdateTicketRequest {
        ticket_id: id.to_lowercase(),
        revision: 1,
        changes: changes(|it| it.set_priority(priority)),
        ..Default::default()
    };
    it.call(GRACE, edit(TicketPriority::High)).await.unwrap();
    assert_eq!(it.call(FELIX, edit(TicketPriority::Low)).await, Err(Conflict));
    let note = UpdateTicketRequest {
        request_id: "once".to_owned(),
        changes: None,
        comment: comment("请@Grace-Miller看看, cc x@sam.", false),
        ..edit(TicketPriority::Low)
    };
    it.call(FELIX, note.clone()).await.unwrap();
    it.call(FELIX, note).await.unwrap();

    let found = it.read(GRACE, &id).await.unwrap();
    let ticket = found.ticket.unwrap();
    assert_eq!((ticket.priority(), ticket.revision), (TicketPriority::High, 2));
    assert_eq!(found.entries.len(), 3);
    assert_eq!(found.entries[2].mentions, [GRACE]);
    assert_eq!(it.unread(GRACE).await, [Kind::Mention]);
    it.call(GRACE, MarkTicketNotificationsReadRequest { ticket_id: id }).await.unwrap();
    assert_eq!(it.unread(GRACE).await, []);
}

#[tokio::test(start_paused = true)]
async fn bad_input_is_refused_and_changes_nothing() {
    let it = Fixture::start();
    let field = CustomField {
        key: "day".to_owned(),
        name: "Day".to_owned(),
        kind: FieldKind::Date.into(),
        required: true,
        options: Vec::new(),
    };
    it.configure(|it| it.fields.push(field)).await.unwrap();
    let id = it.create(|_| {}).await;
    let before = it.read("root", &id).await;
    let invalid: [fn(&mut TicketChanges); 9] = [
        |it| it.subject = Some("a\nb".to_owned()),
        |it| it.status = 99,
        |it| it.department = Some("none".to_owned()),
        |it| it.assignee = Some("ghost".to_owned()),
        |it| it.add_tags = list(&["a,b"]),
        |it| it.fields = [("day".to_owned(), "2027-02-30".to_owned())].into(),
        |it| it.fields = [("other".to_owned(), "x".to_owned())].into(),
        |it| it.problem_id = Some("T1-\0".to_owned()),
        |it| it.set_status(Status::Resolved),
    ];
    for change in invalid {
        let result =
            it.update(&id, |it| (it.changes, it.comment) = (changes(change), comment("x", true)));
        assert_eq!(result.await, Err(FieldInvalid));
    }
    assert_eq!(it.update(&id, |it| it.comment = comment(" ", true)).await, Err(MessageEmpty));
    assert_eq!(it.read("root", &id).await, before);
    assert_eq!(it.read("root", "T9-1").await, Err(NotFound));
    let unknown = CreateTicketRequest {
        account: "fax".to_owned(),
        customer: "x".to_owned(),
        subject: "x".to_owned(),
        ..Default::default()
    };
    assert_eq!(it.call("root", unknown).await, Err(AccountNotFound));
    assert_eq!(it.configure(|it| it.departments.clear()).await, Err(FieldInvalid));
    assert_eq!(
        it.configure(|it| it.sla_policies[0].hours = "x".to_owned()).await,
        Err(FieldInvalid)
    );
}

#[tokio::test(start_paused = true)]
async fn dispatch_applies_the_first_match_and_rules_that_trigger_each_other_stop() {
    let it = Fixture::start();
    let swap = |from: &str, to: &str| AutomationRule {
        name: from.to_owned(),
        trigger: RuleTrigger::Matched.into(),
        conditions: Some(TicketConditions { tags: list(&[from]), ..Default::default() }),
        changes: changes(|it| (it.remove_tags, it.add_tags) = (list(&[from]), list(&[to]))),
        notify: list(&["sam"]),
    };
    let configured = it.configure(|it| {
        it.departments.push(Department {
            key: "vip".to_owned(),
            name: "VIP".to_owned(),
            tier1: list(&[FELIX]),
            ..Default::default()
        });
        it.dispatch_rules.push(DispatchRule {
            name: "Gold".to_owned(),
            conditions: Some(TicketConditions {
                customer_levels: list(&["gold"]),
                ..Default::default()
            }),
            changes: changes(|it| {
                (it.department, it.priority) =
                    (Some("vip".to_owned()), TicketPriority::Urgent.into())
            }),
        });
        it.automation_rules = vec![swap("ping", "pong"), swap("pong", "ping")];
    });
    configured.await.unwrap();
    let gold = changes(|it| it.customer_level = Some("gold".to_owned()));
    let gold = it.ticket(&it.create(|it| it.changes = gold).await).await;
    assert_eq!((&*gold.department, &*gold.assignee), ("vip", FELIX));
    assert_eq!(gold.sla.unwrap().policy, "Urgent");
    assert_eq!(it.unread(FELIX).await, [Kind::Assigned]);

    let id = it.create(|_| {}).await;
    let ticket = it
        .update(&id, |it| it.changes = changes(|it| it.add_tags = list(&["Ping"])))
        .await
        .unwrap();
    assert_eq!((&*ticket.department, ticket.tags), ("support", list(&["ping"])));
    it.pass(1).await;
    assert_eq!(it.unread("sam").await, [Kind::Rule, Kind::Rule]);
}

#[tokio::test(start_paused = true)]
async fn sla_counts_business_hours_and_pauses_for_the_customer() {
    let it = Fixture::start();
    it.configure(|it| it.sla_policies = office_policy(0, 20 * 60)).await.unwrap();
    let (id, start_ms) = (it.create(|_| {}).await, it.service.now_ms());
    let minutes = |ticket: Ticket| (ticket.deadline_ms() - start_ms) / MINUTE_MS;
    // Thursday and Friday have 8 hours each.
    assert_eq!(minutes(it.ticket(&id).await), 4 * DAY + 13 * HOUR);

    it.pass(10 * HOUR).await;
    let paused = it.move_to(&id, Status::Pending).await.sla.unwrap();
    assert_eq!(paused.resolution.unwrap().state(), SlaState::Paused);
    it.pass(7 * DAY).await;
    it.call_as(customer("web-us", "ann"), reply(&id)).await.unwrap();
    assert_eq!(minutes(it.ticket(&id).await), 11 * DAY + 13 * HOUR);
    let resolved = it.move_to(&id, Status::Resolved).await.sla.unwrap();
    assert_eq!(resolved.resolution.unwrap().state(), SlaState::Met);
    assert_eq!(it.events("ticket.sla_warning"), 0);
}

#[tokio::test(start_paused = true)]
async fn missed_target_warns_and_escalates_through_the_tiers_once_each() {
    let it = Fixture::start();
    let configured = it.configure(|it| {
        it.sla_policies = office_policy(60, 0);
        (it.departments[0].tier1, it.departments[0].tier2) = (list(&[GRACE]), list(&[FELIX]));
    });
    configured.await.unwrap();
    let id = it.create(|_| {}).await;
    let counts = || {
        ["ticket.sla_warning", "ticket.sla_breached", "ticket.escalated"]
            .map(|kind| it.events(kind))
    };
    for (minutes, expected) in [
        (9 * HOUR + 29, [0, 0, 0]),
        (1, [1, 0, 0]),
        (30, [1, 1, 1]),
        (59, [1, 1, 1]),
        (1, [1, 1, 2]),
        (9 * DAY, [1, 1, 2]),
    ] {
        it.pass(minutes).await;
        assert_eq!(counts(), expected, "after {minutes} more minutes");
    }
    let ticket = it.ticket(&id).await;
    assert_eq!((ticket.tier, &*ticket.assignee, ticket.is_breached()), (3, FELIX, true));
    assert_eq!(
        it.unread(GRACE).await,
        [Kind::Assigned, Kind::SlaWarning, Kind::SlaBreached, Kind::Escalated]
    );
    assert_eq!(it.unread("sam").await, [Kind::Escalated]);
}

#[tokio::test(start_paused = true)]
async fn response_in_time_meets_the_target() {
    let it = Fixture::start();
    it.configure(|it| it.sla_policies = office_policy(60, 0)).await.unwrap();
    let id = it.create(|_| {}).await;
    let ticket = it.update(&id, |it| it.comment = comment("Hello", true)).await.unwrap();
    assert_eq!(ticket.status(), Status::Open);
    it.pass(5 * DAY).await;
    let target = it.ticket(&id).await.sla.unwrap().first_response.unwrap();
    assert_eq!((target.state(), it.events("ticket.sla_breached")), (SlaState::Met, 0));
}

#[tokio::test(start_paused = true)]
async fn customer_reaches_only_the_public_parts_of_their_own_tickets() {
    let it = Fixture::start();
    let (ann, file) = (customer("web-us", "ann"), "a".repeat(64));
    let id = it.create(|it| it.description = comment("secret", false)).await;
    let hidden = it.create(|it| it.internal = true).await;
    for (text, public) in [("secret", false), ("hello", true)] {
        let comment =
            comment(text, public).map(|it| NewComment { attachment_ids: vec![file.clone()], ..it });
        it.update(&id, |it| it.comment = comment).await.unwrap();
    }
    let get = |id: &str| GetMyTicketRequest { ticket_id: id.to_owned() };
    let listed = it.call_as(ann.clone(), ListMyTicketsRequest {}).await.unwrap().tickets;
    assert_eq!(Vec::from_iter(listed.iter().map(|it| &it.ticket_id)), [&id]);
    let found = it.call_as(ann.clone(), get(&id)).await.unwrap();
    assert_eq!(
        Vec::from_iter(found.comments.iter().map(|it| (it.sequence, &*it.text))),
        [(4, "hello")]
    );
    let download = |sequence| GetTicketDownloadRequest {
        ticket_id: id.clone(),
        sequence,
        attachment_id: file.clone(),
    };
    assert_eq!(it.call_as(ann.clone(), download(3)).await, Err(NotFound));
    it.call_as(ann.clone(), download(4)).await.unwrap();
    assert_eq!(it.call_as(ann.clone(), get(&hidden)).await, Err(NotFound));
    let resumed = Principal { conversation_id: "c1-1".to_owned(), ..ann };
    for other in [customer("web-us", "bob"), customer("app-us", "ann"), resumed] {
        assert_eq!(it.call_as(other.clone(), get(&id)).await, Err(NotFound));
        assert_eq!(it.call_as(other, reply(&id)).await, Err(NotFound));
    }
    it.pass(1).await;
    assert!(!it.others.sent.lock().concat().contains("secret"));
}

#[tokio::test(start_paused = true)]
async fn staff_are_limited_by_residency_department_and_site() {
    let it = Fixture::start();
    let legal = Department {
        key: "legal".to_owned(),
        name: "Legal".to_owned(),
        members: list(&[FELIX]),
        private: true,
        ..Default::default()
    };
    it.configure(|it| it.departments.push(legal)).await.unwrap();
    let german = it.create(|it| it.account = "mail-de".to_owned()).await;
    let private =
        it.create(|it| it.changes = changes(|it| it.department = Some("legal".to_owned()))).await;
    let subtask = it
        .create(|it| {
            (it.parent_id, it.account, it.customer) =
                (private.clone(), String::new(), String::new())
        })
        .await;
    assert_eq!(it.read(GRACE, &subtask).await, Err(NotFound));
    for id in [&german, &private] {
        assert_eq!(it.read(GRACE, id).await, Err(NotFound));
        it.read(FELIX, id).await.unwrap();
        it.update(id, |it| it.comment = comment("@grace-miller", false)).await.unwrap();
    }
    assert_eq!(it.read(GRACE, &german).await, Err(NotFound));
    it.read(GRACE, &private).await.unwrap();
    let assign = changes(|it| it.assignee = Some(GRACE.to_owned()));
    assert_eq!(it.update(&german, |it| it.changes = assign).await, Err(FieldInvalid));

    let limited = Principal { sites: list(&["fra"]), ..staff("sam") };
    let escalate = EscalateTicketRequest {
        ticket_id: private,
        to_supervisor: true,
        reason: "Angry".to_owned(),
        ..Default::default()
    };
    it.call(FELIX, escalate).await.unwrap();
    let listed = it.call_as(limited.clone(), ListTicketsRequest::default()).await.unwrap().tickets;
    assert_eq!(Vec::from_iter(listed.iter().map(|it| &it.ticket_id)), [&german]);
    assert_eq!(
        it.call_as(limited, ListTicketNotificationsRequest {}).await.unwrap().unread_count,
        0
    );
    assert_eq!(it.unread("sue").await, [Kind::Escalated]);
}

#[tokio::test(start_paused = true)]
async fn notifications_survive_an_outage_in_order_and_an_answer_reopens_the_ticket() {
    let it = Fixture::start();
    it.others.is_down.store(true, Ordering::Relaxed);
    let id = it.create(|_| {}).await;
    it.pass(30).await;
    let resolve = changes(|it| it.set_status(Status::Resolved));
    it.update(&id, |it| (it.changes, it.comment) = (resolve, comment("Gefunden", true)))
        .await
        .unwrap();
    it.others.is_down.store(false, Ordering::Relaxed);
    for _ in 0..3 {
        it.pass(1).await;
    }
    let sent = it.others.sent.lock().clone();
    assert_eq!(sent.len(), 2, "{sent:?}");
    assert!(sent[0].contains(&id) && sent[0].contains("erhalten"), "{sent:?}");
    assert!(sent[1].contains("Gefunden") && sent[1].contains("gelöst"), "{sent:?}");

    it.happen("conversation.opened", "c1-5", &[]).await;
    it.happen("conversation.opened", "c1-5", &[]).await;
    let ticket = it.ticket(&id).await;
    assert_eq!((ticket.status(), ticket.conversation_ids), (Status::Open, list(&["c1-5"])));
    assert_eq!(it.unread("sam").await, [Kind::CustomerReplied]);
}

#[tokio::test(start_paused = true)]
async fn conversation_rules_create_one_ticket_each() {
    let it = Fixture::start();
    let tagged = |tag: &str| ConversationRule {
        name: tag.to_owned(),
        trigger: ConversationTrigger::Tagged.into(),
        value: tag.to_owned(),
        subject: tag.to_owned(),
        ..Default::default()
    };
    it.configure(|it| it.conversation_rules.extend([tagged("refund"), tagged("other")]))
        .await
        .unwrap();
    for _ in 0..2 {
        it.happen("conversation.tagged", "c1-1", &[]).await;
        it.happen("callback.requested", "c1-2", &[("method", "email")]).await;
        it.happen("callback.requested", "c1-3", &[("method", "phone")]).await;
        it.happen("conversation.tagged", "c1-4", &[("synthetic", "true")]).await;
    }
    let listed = it.call(GRACE, ListTicketsRequest::default()).await.unwrap().tickets;
    let mut found = Vec::from_iter(listed.iter().map(|it| (it.source(), &*it.subject)));
    found.sort();
    assert_eq!(
        found,
        [(TicketSource::Rule, "refund"), (TicketSource::OfflineMessage, "Still broken")]
    );
}

#[tokio::test(start_paused = true)]
async fn problem_resolves_its_tickets_in_all_cells_despite_an_outage() {
    let it = Fixture::start();
    let problem = it
        .create(|it| (it.problem, it.account, it.customer) = (true, String::new(), String::new()))
        .await;
    let link = || changes(|it| it.problem_id = Some(problem.clone()));
    let near = it.create(|it| it.changes = link()).await;
    let far = it.create(|it| (it.account, it.changes) = ("web-de".to_owned(), link())).await;
    it.call(GRACE, ReportProblemRequest { ticket_id: problem.clone(), ..Default::default() })
        .await
        .unwrap();
    assert_eq!(
        (it.events("problem.reported"), it.unread("sam").await),
        (1, vec![Kind::ProblemReported])
    );

    it.memory.groups[2].set_quorum(false);
    let resolve = changes(|it| it.set_status(Status::Resolved));
    it.update(&problem, |it| (it.changes, it.comment) = (resolve, comment("Fixed", true)))
        .await
        .unwrap();
    it.pass(0).await;
    assert_eq!(it.ticket(&near).await.status(), Status::Resolved);
    it.call_as(customer("web-us", "ann"), reply(&near)).await.unwrap();
    it.memory.groups[2].set_quorum(true);
    it.pass(1).await;
    it.pass(2).await;

    let found = it.read("root", &far).await.unwrap();
    assert_eq!(found.ticket.unwrap().status(), Status::Resolved);
    assert_eq!(found.entries.iter().filter(|it| it.public && it.text == "Fixed").count(), 1);
    assert_eq!(it.ticket(&near).await.status(), Status::Open);
}

#[tokio::test(start_paused = true)]
async fn resolved_subtask_is_reported_to_its_ticket() {
    let it = Fixture::start();
    let parent =
        it.create(|it| it.changes = changes(|it| it.assignee = Some(GRACE.to_owned()))).await;
    let child = it
        .create(|it| {
            (it.parent_id, it.account, it.customer) = (parent.clone(), String::new(), String::new())
        })
        .await;
    assert_eq!(it.update(&child, |it| it.comment = comment("x", true)).await, Err(NotAllowed));
    it.move_to(&child, Status::Resolved).await;
    it.pass(0).await;
    let found = it.read(GRACE, &parent).await.unwrap();
    assert_eq!(
        (&found.subtasks[0].ticket_id, &found.entries.last().unwrap().text),
        (&child, &child)
    );
    assert_eq!(it.unread(GRACE).await, [Kind::Assigned, Kind::SubtaskResolved]);
}

#[tokio::test(start_paused = true)]
async fn compensation_above_the_total_limit_needs_another_supervisor() {
    let it = Fixture::start();
    let id = it.create(|_| {}).await;
    let mut states = Vec::new();
    for amount_minor in [3_000, 2_000, 1] {
        let request = RequestCompensationRequest {
            ticket_id: id.clone(),
            amount_minor,
            reason: "Voucher".to_owned(),
            ..Default::default()
        };
        states.push(it.call("sam", request).await.unwrap().ticket.unwrap().awaits_approval());
    }
    assert_eq!(states, [false, false, true]);
    assert_eq!(it.unread("sue").await, [Kind::ApprovalRequested]);
    let approve =
        DecideCompensationRequest { ticket_id: id, number: 3, approve: true, ..Default::default() };
    assert_eq!(it.call("sam", approve.clone()).await, Err(PermissionDenied));
    let ticket = it.call("sue", approve.clone()).await.unwrap().ticket.unwrap();
    assert_eq!(ticket.compensations[2].state(), CompensationState::Approved);
    assert_eq!(it.call("root", approve).await, Err(NotAllowed));
    assert_eq!(it.unread("sam").await, [Kind::ApprovalDecided]);
}

#[tokio::test(start_paused = true)]
async fn due_follow_up_opens_a_conversation_for_its_agent_unless_canceled() {
    let it = Fixture::start();
    let id = it.create(|_| {}).await;
    let due_wall_ms = it.service.now_ms() + HOUR * MINUTE_MS;
    let schedule = ScheduleFollowUpRequest {
        ticket_id: id.clone(),
        due_wall_ms,
        note: "Call".to_owned(),
        ..Default::default()
    };
    it.call(GRACE, schedule.clone()).await.unwrap();
    it.call(FELIX, schedule).await.unwrap();
    it.call(
        FELIX,
        CancelFollowUpRequest { ticket_id: id.clone(), number: 2, ..Default::default() },
    )
    .await
    .unwrap();
    it.pass(HOUR - 1).await;
    assert_eq!(it.others.opened.lock().len(), 0);
    it.pass(1).await;
    let opened = it.others.opened.lock().clone();
    assert_eq!(
        Vec::from_iter(opened.iter().map(|it| (&*it.agent, it.asynchronous))),
        [(GRACE, true)]
    );
    assert_eq!(it.ticket(&id).await.follow_ups[0].conversation_id, "c1-77");
    assert_eq!(it.unread(GRACE).await, [Kind::FollowUpDue]);
}

#[tokio::test(start_paused = true)]
async fn survey_follow_up_reaches_only_the_supervisors_once() {
    let it = Fixture::start();
    let new = NewTicket {
        key: "survey".to_owned(),
        origin: TicketOrigin::Survey,
        customer: address("mail-us", "ann"),
        customer_name: String::new(),
        language: String::new(),
        conversation_id: String::new(),
        subject: "差".repeat(500),
        description: "Slow".to_owned(),
    };
    let id = it.service.create(&new).await.unwrap();
    assert_eq!(it.service.create(&new).await.unwrap(), id);
    assert_eq!(it.unread("sam").await, [Kind::SurveyFollowUp]);
    assert_eq!(it.read(GRACE, &id).await, Err(NotFound));
    it.move_to(&id, Status::Resolved).await;
    it.pass(1).await;
    assert_eq!(it.others.sent.lock().len(), 0);
    let records = it.records(1);
    let resolved = records.0.events_after(0).find(|it| it.event.kind == "ticket.resolved");
    assert!(resolved.unwrap().event.data.contains(&("internal".to_owned(), "true".to_owned())));
}

#[tokio::test(start_paused = true)]
async fn bulk_update_reports_each_failure_and_repeats_nothing() {
    let it = Fixture::start();
    let ids = [
        it.create(|_| {}).await,
        it.create(|it| it.account = "web-de".to_owned()).await,
        it.create(|_| {}).await,
    ];
    it.move_to(&ids[2], Status::Open).await;
    let request = BulkUpdateTicketsRequest {
        request_id: "bulk".to_owned(),
        tickets: ids.clone().map(|ticket_id| TicketRevision { ticket_id, revision: 1 }).into(),
        changes: changes(|it| it.add_tags = list(&["storm"])),
        comment: comment("Storm", false),
    };
    let response = it.call(GRACE, request.clone()).await.unwrap();
    assert_eq!((response.updated, &*response.failures[0].reason), (2, "CONFLICT"));
    assert_eq!(it.call(GRACE, request).await.unwrap(), response);
    assert_eq!(it.read(GRACE, &ids[1]).await.unwrap().entries.len(), 3);
}

#[tokio::test(start_paused = true)]
async fn saved_views_are_private_or_shared_by_supervisors() {
    let it = Fixture::start();
    it.create(|it| it.changes = changes(|it| it.add_tags = list(&["vip"]))).await;
    it.create(|_| {}).await;
    let save = |view: TicketView| SaveTicketViewRequest { view: Some(view), ..Default::default() };
    let conditions = Some(TicketConditions { tags: list(&["VIP"]), ..Default::default() });
    let own = TicketView {
        name: "VIP".to_owned(),
        filter: Some(TicketFilter { conditions, ..Default::default() }),
        ..Default::default()
    };
    let shared = TicketView { shared: true, ..own.clone() };
    assert_eq!(it.call(GRACE, save(shared.clone())).await, Err(PermissionDenied));
    it.call("sam", save(shared)).await.unwrap();
    let saved = it.call(GRACE, save(own)).await.unwrap().view.unwrap();
    it.call(GRACE, save(saved.clone())).await.unwrap();
    assert_eq!(it.call(GRACE, save(saved)).await, Err(Conflict));
    for (user, expected) in [(GRACE, &[2, 1, 1][..]), (FELIX, &[2, 1])] {
        let views = it.call(user, ListTicketViewsRequest {}).await.unwrap().views;
        let views = views.iter().filter(|it| !it.standard || it.view_id == "unassigned");
        assert_eq!(Vec::from_iter(views.map(|it| it.count)), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn closing_retention_and_erasure_leave_nothing_behind() {
    let it = Fixture::start();
    let left = || {
        ["ticket", "ticket_entry", "ticket_notification", "ticket_outgoing", "ticket_notified"]
            .map(|kind| it.records(1).0.of_kind(kind).count())
    };
    let id = it.create(|it| it.description = comment("@sam", false)).await;
    it.move_to(&id, Status::Resolved).await;
    it.pass(7 * DAY).await;
    assert_eq!(it.ticket(&id).await.status(), Status::Closed);
    assert_eq!(it.call_as(customer("web-us", "ann"), reply(&id)).await, Err(NotAllowed));
    it.pass(364 * DAY).await;
    it.read("root", &id).await.unwrap();
    it.pass(DAY).await;
    assert_eq!(left(), [0; 5]);

    it.create(|it| {
        (it.account, it.description) = ("mail-us".to_owned(), comment("@sam diary", false))
    })
    .await;
    it.pass(0).await;
    let subject = DataSubject { identity: address("mail-us", "ann"), conversation_ids: Vec::new() };
    assert!(it.service.export(&subject).await.unwrap()[0].1.to_string().contains("diary"));
    it.service.erase(&subject).await.unwrap();
    assert_eq!(left(), [0; 5]);
}
