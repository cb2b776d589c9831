//! Tests of the inbox stream and of presence.

use std::fs;
use std::path::Path;

use kit::{CONTROL_GROUP, Transaction};
use ports::requests::access::staff_mailbox::CHANNEL;
use ports::requests::access::visibility::TICKET_SETTINGS;
use proto_api::v1::ErrorReason;
use proto_api::v1::author::Kind as By;
use proto_api::v1::conversation_change::Kind as Change;
use records::{Key, Record, Txn};

use crate::conversation::sync_test::ask;
use crate::fixture_test::Fixture;
use crate::inbox::streams::topics::{SOURCES, USER_KIND};
use crate::stored::{SavedViews, TicketRecord};
use crate::v1::{
    GetTicketRequest, InboxFocus, InboxTopic, SetPresenceRequest, TicketFilter, TicketUpdate,
    TicketView, WatchInboxResponse,
};
use crate::views::node_test::{
    FELIX, GRACE, LEISURE, Node, OLIVIA, TRAVEL, Watch, mention, number_of, ticket,
};

fn count(response: &WatchInboxResponse, view_id: &str) -> u32 {
    response.views.iter().find(|view| view.view_id == view_id).unwrap().count
}

/// Returns true if the responses had no content.
fn is_silent(response: &WatchInboxResponse) -> bool {
    *response == WatchInboxResponse::default()
}

fn removal(ticket_id: &str) -> TicketUpdate {
    TicketUpdate { ticket_id: ticket_id.to_owned(), ..Default::default() }
}

#[tokio::test(start_paused = true)]
async fn changes_and_counts_reach_only_those_who_see_the_ticket() {
    let first = Node::start();
    first.put(1, [ticket(1, TRAVEL, |_| {})]).await;
    for (number, node) in (2..).zip([&first, &first.start_second()]) {
        let mut grace = node.watch(GRACE).await;
        let mut olivia = node.watch(OLIVIA).await;
        assert!(grace.opening.reset);
        assert_eq!(u64::from(count(&grace.opening, "unassigned")), number - 1);

        let record = ticket(number, TRAVEL, |_| {});
        first.put(1, [record.clone()]).await;
        first.put(1, [mention(number, GRACE)]).await;
        let response = grace.read(4).await;
        assert!(!response.reset);
        assert_eq!(response.updates.len(), 1);
        assert_eq!(response.updates[0].ticket, record.ticket);
        assert_eq!(response.updates[0].view_ids, ["unassigned", "mentions", "active", "all"]);
        assert_eq!(u64::from(count(&response, "unassigned")), number);
        assert_eq!(response.topics, [InboxTopic::Notifications as i32]);
        assert!(is_silent(&olivia.read(1).await));
    }
}

#[tokio::test(start_paused = true)]
async fn only_those_who_could_see_a_ticket_learn_that_it_is_gone() {
    let first = Node::start();
    for node in [&first, &first.start_second()] {
        first.put(1, [ticket(1, TRAVEL, |_| {}), ticket(2, LEISURE, |_| {})]).await;
        let mut grace = node.watch(GRACE).await;
        first.put(1, [ticket(1, LEISURE, |_| {})]).await;
        let mut writes = Transaction::default();
        writes.delete::<TicketRecord>("T1-2");
        first.context.store.commit(1, writes).await.unwrap();
        let response = grace.read(4).await;
        assert_eq!(response.updates, [removal("T1-1")]);
        assert_eq!(count(&response, "active"), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn idle_stream_sends_keepalives_and_needs_no_quorum_read() {
    let first = Node::start();
    // A new leader checks its tickets twice.
    tokio::time::sleep(2 * crate::clock::replan::PASS_INTERVAL).await;
    let reads = || first.memory.groups.iter().map(|group| group.quorum_reads()).sum::<usize>();
    let reads_before = reads();
    for node in [&first, &first.start_second()] {
        let mut grace = node.watch(GRACE).await;
        let responses = grace.responses(60).await;
        assert!((4..=6).contains(&responses.len()));
        assert!(responses.iter().all(is_silent));
    }
    assert_eq!(reads(), reads_before);
}

#[tokio::test(start_paused = true)]
async fn burst_becomes_a_reset_and_does_not_delay_own_tickets() {
    let node = Node::start();
    let mut grace = node.watch(GRACE).await;
    let mut responses = Vec::new();
    for second in 0..10 {
        let start = 1_000 + second * 300;
        node.put(1, (start..start + 300).map(|number| ticket(number, TRAVEL, |_| {}))).await;
        node.put(1, [ticket(9_000, TRAVEL, |ticket| ticket.assignee = GRACE.to_owned())]).await;
        let latest = grace.responses(1).await;
        let mut updates = latest.iter().flat_map(|response| &response.updates);
        assert!(updates.any(|update| number_of(&update.ticket_id) == 9_000), "{second}");
        responses.extend(latest);
    }
    let updates: usize = responses.iter().map(|response| response.updates.len()).sum();
    assert!(updates < 350, "{updates}");
    let resets = responses.iter().filter(|response| response.reset).count();
    assert!((1..=3).contains(&resets), "{resets}");
}

#[tokio::test(start_paused = true)]
async fn changed_rights_reset_the_stream() {
    let node = Node::start();
    node.put(1, [ticket(1, TRAVEL, |_| {})]).await;
    let mut grace = node.watch(GRACE).await;
    node.set_queue_staff(TRAVEL, crate::views::node_test::private(&[FELIX]));
    let response = grace.read(4).await;
    assert!(response.reset);
    assert_eq!(count(&response, "active"), 0);

    node.put(1, [ticket(2, TRAVEL, |_| {})]).await;
    assert!(is_silent(&grace.read(4).await));
}

#[tokio::test(start_paused = true)]
async fn saved_view_arrives_with_its_count() {
    let node = Node::start();
    node.put(1, [ticket(1, TRAVEL, |_| {})]).await;
    let mut grace = node.watch(GRACE).await;
    let views = vec![TicketView { view_id: "shared-1".to_owned(), ..Default::default() }];
    node.put(
        CONTROL_GROUP,
        [SavedViews { owner: "shared".to_owned(), views, searches: Vec::new() }],
    )
    .await;
    assert_eq!(count(&grace.read(4).await, "shared-1"), 1);
}

#[tokio::test(start_paused = true)]
async fn cell_without_a_leader_is_missing_until_it_returns() {
    let first = Node::start();
    for node in [&first, &first.start_second()] {
        let mut grace = node.watch(GRACE).await;
        first.memory.groups[2].set_quorum(false);
        assert_eq!(grace.read(15).await.missing_cells, ["c2"]);
        first.put(1, [ticket(1, TRAVEL, |_| {})]).await;
        assert_eq!(grace.read(2).await.updates.len(), 1);

        first.memory.groups[2].set_quorum(true);
        let responses = grace.responses(15).await;
        assert!(responses.last().unwrap().missing_cells.is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn topics_go_only_to_the_staff_who_have_the_list() {
    let node = Node::start();
    let mut watches = Vec::new();
    for user in [GRACE, FELIX, "sam"] {
        watches.push((user, node.watch(user).await));
    }
    let cases: [(&str, &str, InboxTopic, &[&str]); 7] = [
        ("team_room", "direct:felix-braun/zoe", InboxTopic::Team, &[FELIX]),
        ("team_room", "team:americas", InboxTopic::Team, &[GRACE, "sam"]),
        ("team_room", "all", InboxTopic::Team, &[GRACE, FELIX, "sam"]),
        ("team_read_positions", GRACE, InboxTopic::Team, &[GRACE]),
        ("conversation_grant", "c1-7/sam", InboxTopic::Consultations, &["sam"]),
        ("canned_reply", "felix-braun/hello", InboxTopic::Settings, &[FELIX]),
        ("canned_reply", "/hello", InboxTopic::Settings, &[GRACE, FELIX, "sam"]),
    ];
    for (kind, id, topic, recipients) in cases {
        let puts = vec![Record::new(Key::new(kind, id), Vec::new())];
        let txn = Txn { puts, quota_bytes: u64::MAX, ..Txn::default() };
        node.memory.groups[1].apply(&txn);
        for (user, watch) in &mut watches {
            let expected = Vec::from_iter(recipients.contains(user).then_some(topic as i32));
            assert_eq!(watch.read(2).await.topics, expected, "{user} {kind} {id}");
        }
    }
}

/// Returns the code under `path`, without its tests.
fn product_code(path: &Path) -> String {
    if path.is_dir() {
        let entries = fs::read_dir(path).unwrap();
        return entries.map(|entry| product_code(&entry.unwrap().path())).collect();
    }
    let name = path.to_str().unwrap();
    if name.ends_with(".rs") && !name.ends_with("_test.rs") {
        fs::read_to_string(path).unwrap()
    } else {
        String::new()
    }
}

#[test]
fn every_topic_follows_a_kind_that_a_service_declares() {
    let code = product_code(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../.."));
    for kind in SOURCES.map(|(kind, _, _)| kind).into_iter().chain([USER_KIND]) {
        let is_declared = code.contains(&format!("kind: {kind:?}"))
            || code.contains(&format!("KIND: &'static str = {kind:?}"));
        let is_shared =
            [CHANNEL, ports::requests::CONVERSATION_GRANT, TICKET_SETTINGS].contains(&kind);
        assert!(is_declared || is_shared, "{kind}");
    }
}

fn presence(watch: &Watch, ticket_id: &str, typing: bool) -> SetPresenceRequest {
    let stream_id = watch.opening.stream_id.clone();
    SetPresenceRequest { stream_id, ticket_id: ticket_id.to_owned(), typing, focus: None }
}

/// Returns the viewers that a stream reports in the next seconds, each with their `typing`.
async fn viewers(watch: &mut Watch, seconds: u64) -> Vec<(String, bool)> {
    let viewers = watch.read(seconds).await.presence.unwrap().viewers;
    viewers.into_iter().map(|viewer| (viewer.user, viewer.typing)).collect()
}

/// Opens `T1-1` for Grace on `first`, and for Felix, who is typing, on `second`.
async fn open_together(first: &Node, second: &Node) -> (Watch, Watch) {
    first.put(1, [ticket(1, TRAVEL, |_| {})]).await;
    let mut grace = first.watch(GRACE).await;
    let felix = second.watch(FELIX).await;
    first.call(GRACE, presence(&grace, "T1-1", false)).await.unwrap();
    second.call(FELIX, presence(&felix, "T1-1", true)).await.unwrap();
    assert_eq!(viewers(&mut grace, 2).await, [(FELIX.to_owned(), true)]);
    (grace, felix)
}

#[tokio::test(start_paused = true)]
async fn presence_crosses_nodes_and_ends_with_its_stream() {
    let first = Node::start();
    let second = first.start_second();
    let (mut grace, felix) = open_together(&first, &second).await;
    assert_eq!(viewers(&mut grace, 60).await, [(FELIX.to_owned(), false)]);
    drop(felix);
    assert!(viewers(&mut grace, 2).await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn presence_of_a_failed_node_lapses() {
    let first = Node::start();
    let second = first.start_second();
    let (mut grace, _felix) = open_together(&first, &second).await;
    second.context.stop.cancel();
    assert!(viewers(&mut grace, 20).await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn presence_is_only_for_those_who_see_the_ticket() {
    let node = Node::start();
    let (mut grace, felix) = open_together(&node, &node).await;
    let olivia = node.watch(OLIVIA).await;
    let hidden = node.call(OLIVIA, presence(&olivia, "T1-1", false)).await;
    assert_eq!(hidden.err(), Some(ErrorReason::NotFound));
    let foreign = node.call(GRACE, presence(&felix, "", false)).await;
    assert_eq!(foreign.err(), Some(ErrorReason::NotFound));

    node.put(1, [ticket(1, LEISURE, |ticket| ticket.assignee = FELIX.to_owned())]).await;
    assert!(viewers(&mut grace, 2).await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn live_chat_is_pushed_only_while_a_colleague_has_its_ticket_open() {
    let fixture = Fixture::start();
    let (conversation, id) = ask(&fixture, "web-us").await;
    fixture.engine.pick(&conversation, GRACE).unwrap();
    fixture.pass(0).await;
    let cases =
        [(FELIX, &*id, "one", true), (FELIX, "", "two", false), (GRACE, &*id, "three", false)];
    for (user, open_id, text, is_pushed) in cases {
        let mut watch = fixture.node.watch(user).await;
        fixture.node.call(user, presence(&watch, open_id, false)).await.unwrap();
        watch.read(2).await;
        fixture.engine.say(&conversation, By::Customer, "ann", text);
        let updates = watch.read(3).await.updates;
        let preview = updates.last().map(|update| &*update.ticket.as_ref().unwrap().preview);
        assert_eq!(preview, is_pushed.then_some(text), "{text}");
        assert!(watch.read(30).await.updates.is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn requeued_chat_is_pushed_to_its_former_agent_until_they_have_it_again() {
    let fixture = Fixture::start();
    let (conversation, id) = ask(&fixture, "web-us").await;
    fixture.engine.pick(&conversation, GRACE).unwrap();
    fixture.pass(0).await;
    let mut watch = fixture.node.watch(GRACE).await;
    fixture.node.call(GRACE, presence(&watch, &id, false)).await.unwrap();

    fixture.engine.requeue(&conversation, Change::Requeued, "");
    watch.read(2).await;
    fixture.engine.say(&conversation, By::Customer, "ann", "Hello?");
    let updates = watch.read(3).await.updates;
    let preview = updates.last().map(|update| &*update.ticket.as_ref().unwrap().preview);
    assert_eq!(preview, Some("Hello?"));

    fixture.engine.pick(&conversation, GRACE).unwrap();
    watch.read(2).await;
    fixture.engine.say(&conversation, By::Customer, "ann", "Thank you.");
    assert!(watch.read(3).await.updates.is_empty());
}

#[tokio::test(start_paused = true)]
async fn consultation_reaches_those_who_have_its_ticket_open() {
    let node = Node::start();
    let (mut grace, _felix) = open_together(&node, &node).await;
    let mut sam = node.watch("sam").await;
    node.put(1, [ticket(1, TRAVEL, |ticket| ticket.conversation_id = "c1-7".to_owned())]).await;
    grace.read(2).await;

    let puts =
        vec![Record::new(Key::new(ports::requests::CONVERSATION_GRANT, "c1-7/zoe"), Vec::new())];
    node.memory.groups[1].apply(&Txn { puts, quota_bytes: u64::MAX, ..Txn::default() });
    assert_eq!(grace.read(2).await.topics, [InboxTopic::Consultations as i32]);
    assert!(sam.read(2).await.topics.is_empty());
}

#[tokio::test(start_paused = true)]
async fn consultation_reaches_a_viewer_who_reports_its_ticket_only_afterwards() {
    let node = Node::start();
    let chat = |number, id: &str| {
        ticket(number, TRAVEL, |ticket| id.clone_into(&mut ticket.conversation_id))
    };
    node.put(1, [chat(1, "c1-7"), chat(2, "c1-8")]).await;
    let mut grace = node.watch(GRACE).await;
    let puts =
        vec![Record::new(Key::new(ports::requests::CONVERSATION_GRANT, "c1-7/zoe"), Vec::new())];
    node.memory.groups[1].apply(&Txn { puts, quota_bytes: u64::MAX, ..Txn::default() });
    assert!(grace.read(2).await.topics.is_empty());

    node.call(GRACE, presence(&grace, "T1-2", false)).await.unwrap();
    assert!(grace.read(2).await.topics.is_empty());
    node.call(GRACE, presence(&grace, "T1-1", false)).await.unwrap();
    assert_eq!(grace.read(2).await.topics, [InboxTopic::Consultations as i32]);
    assert!(grace.read(30).await.topics.is_empty());
}

/// Limits Grace's stream to one view and some tickets.
async fn set_focus(node: &Node, watch: &Watch, view_id: &str, ids: &[&str]) {
    let focus = Some(InboxFocus {
        view_ids: vec![view_id.to_owned()],
        ids: ids.iter().map(|id| (*id).to_owned()).collect(),
        customers: vec!["zoe".to_owned()],
        chat_ids: Vec::new(),
    });
    node.call(GRACE, SetPresenceRequest { focus, ..presence(watch, "", false) }).await.unwrap();
}

fn updated(response: &WatchInboxResponse) -> Vec<&str> {
    response.updates.iter().map(|update| update.ticket_id.as_str()).collect()
}

#[tokio::test(start_paused = true)]
async fn focus_limits_the_updates_but_not_the_counts() {
    let node = Node::start();
    let mut grace = node.watch(GRACE).await;
    set_focus(&node, &grace, "snoozed", &["T1-2", "T1-6"]).await;
    node.put(1, [ticket(1, TRAVEL, |_| {})]).await;
    let response = grace.read(4).await;
    assert!(response.updates.is_empty());
    assert_eq!(count(&response, "unassigned"), 1);

    let tickets = [
        ticket(2, TRAVEL, |_| {}),
        ticket(3, TRAVEL, |ticket| ticket.parent_id = "T1-2".to_owned()),
        ticket(4, TRAVEL, |ticket| ticket.customer = "zoe".to_owned()),
        ticket(5, TRAVEL, |ticket| ticket.assignee = GRACE.to_owned()),
        ticket(6, LEISURE, |_| {}),
    ];
    node.put(1, tickets).await;
    assert_eq!(updated(&grace.read(4).await), ["T1-2", "T1-3", "T1-4", "T1-5"]);
}

#[tokio::test(start_paused = true)]
async fn ticket_that_leaves_the_shown_view_is_sent_once_more() {
    let first = Node::start();
    for node in [&first, &first.start_second()] {
        first.put(1, [ticket(1, TRAVEL, |_| {})]).await;
        let mut grace = node.watch(GRACE).await;
        set_focus(node, &grace, "unassigned", &[]).await;
        for expected in [1, 0] {
            first.put(1, [ticket(1, TRAVEL, |ticket| ticket.assignee = FELIX.to_owned())]).await;
            assert_eq!(grace.read(2).await.updates.len(), expected);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn new_focus_brings_the_newest_version_of_what_has_just_been_skipped() {
    let node = Node::start();
    let mut grace = node.watch(GRACE).await;
    set_focus(&node, &grace, "mine", &[]).await;
    node.put(1, [ticket(1, TRAVEL, |_| {})]).await;
    grace.read(12).await;
    node.put(1, [ticket(2, TRAVEL, |_| {}), ticket(3, LEISURE, |_| {})]).await;
    grace.read(1).await;
    let taken = ticket(2, TRAVEL, |ticket| ticket.assignee = GRACE.to_owned());
    node.put(1, [taken.clone()]).await;
    grace.read(1).await;

    set_focus(&node, &grace, "unassigned", &[]).await;
    let response = grace.read(1).await;
    assert_eq!(updated(&response), ["T1-2"]);
    assert_eq!(response.updates[0].ticket, taken.ticket);
}

#[tokio::test(start_paused = true)]
async fn burst_outside_the_focus_resets_only_a_stream_that_turns_to_it() {
    let node = Node::start();
    let mut grace = node.watch(GRACE).await;
    set_focus(&node, &grace, "mine", &[]).await;
    for start in (1..2_400).step_by(300) {
        node.put(1, (start..start + 300).map(|number| ticket(number, TRAVEL, |_| {}))).await;
        assert!(!grace.read(1).await.reset);
    }
    set_focus(&node, &grace, "mine", &["T1-1"]).await;
    assert!(grace.read(1).await.reset);
}

#[tokio::test(start_paused = true)]
async fn topic_for_all_staff_reaches_a_large_team_in_turns() {
    let node = Node::start();
    let mut watches = Vec::new();
    for _ in 0..50 {
        watches.push(node.watch(GRACE).await);
    }
    let puts = vec![Record::new(Key::new("incident", "1"), Vec::new())];
    node.memory.groups[1].apply(&Txn { puts, quota_bytes: u64::MAX, ..Txn::default() });
    let mut reached = Vec::new();
    for _ in 0..5 {
        let responses =
            futures::future::join_all(watches.iter_mut().map(|watch| watch.read(1))).await;
        reached.push(responses.iter().filter(|response| !response.topics.is_empty()).count());
    }
    assert!(reached.iter().all(|count| *count <= 25), "{reached:?}");
    assert_eq!(reached.iter().sum::<usize>(), 50);
}

#[tokio::test(start_paused = true)]
async fn opening_a_chat_copies_its_messages_only_for_a_caller_without_its_stream() {
    let fixture = Fixture::start();
    let (conversation, _) = ask(&fixture, "web-us").await;
    fixture.engine.pick(&conversation, GRACE).unwrap();
    fixture.pass(0).await;
    fixture.engine.say(&conversation, By::Customer, "ann", "latest");
    for has_stream in [true, false] {
        let conversation_id = conversation.clone();
        let request = GetTicketRequest { conversation_id, has_stream, ..Default::default() };
        let ticket = fixture.node.call(GRACE, request).await.unwrap().ticket.unwrap();
        assert_eq!(ticket.preview == "latest", !has_stream);
    }
}

#[tokio::test(start_paused = true)]
async fn new_focus_does_not_bring_back_a_ticket_that_was_hidden_during_a_burst() {
    let node = Node::start();
    let mut grace = node.watch(GRACE).await;
    set_focus(&node, &grace, "mine", &[]).await;
    node.put(1, [ticket(999, TRAVEL, |_| {})]).await;
    grace.read(1).await;
    node.put(1, (490..=999).map(|number| ticket(number, LEISURE, |_| {}))).await;
    grace.read(1).await;
    set_focus(&node, &grace, "unassigned", &[]).await;
    assert!(grace.read(1).await.updates.is_empty());
}

#[tokio::test(start_paused = true)]
async fn edit_of_the_shown_view_resets_the_stream() {
    let node = Node::start();
    let mut grace = node.watch(GRACE).await;
    set_focus(&node, &grace, "shared-1", &[]).await;
    for (breached, is_reset) in [(true, false), (false, true)] {
        let filter = Some(TicketFilter { breached, ..Default::default() });
        let views =
            vec![TicketView { view_id: "shared-1".to_owned(), filter, ..Default::default() }];
        node.put(
            CONTROL_GROUP,
            [SavedViews { owner: "shared".to_owned(), views, searches: Vec::new() }],
        )
        .await;
        assert_eq!(grace.read(6).await.reset, is_reset);
    }
}

#[tokio::test(start_paused = true)]
async fn listed_chat_shows_its_wait_without_a_write() {
    let fixture = Fixture::start();
    let (conversation, _) = ask(&fixture, "web-us").await;
    let mut sam = fixture.node.watch("sam").await;
    let focus = Some(InboxFocus { chat_ids: vec![conversation.clone()], ..Default::default() });
    let request = SetPresenceRequest { focus, ..presence(&sam, "", false) };
    fixture.node.call("sam", request).await.unwrap();
    for since_ms in [0, 5_000, 0] {
        fixture.engine.edit(&conversation, |chat| chat.summary.unanswered_since_wall_ms = since_ms);
        let response = sam.read(4).await;
        assert_eq!(response.chat_waits.unwrap().since_wall_ms[&conversation], since_ms);
        assert!(response.updates.is_empty());
    }
}
