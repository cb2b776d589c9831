//! Tests of `TeamChatService`, on in-memory stores.

use std::sync::Arc;

use kit::testing::FixedStaff;
use kit::{DAY_MS, Entity as _};
use proto_api::rpc::Rpc;
use proto_api::v1::{ErrorReason, Refusal, Role};
use records::{Key, Query};
use service_testkit::{SAMPLE_ROUTING, TestNode, deref_to_node};

use crate::team_chat::stored::RoomHead;
use crate::team_chat::v1::*;

/// An agent in the team `asia`.
const LI: &str = "li-wei";
/// An agent in the team `europe`.
const FELIX: &str = "felix-braun";
const STAFF: FixedStaff =
    FixedStaff(&[(FELIX, Role::Agent), (LI, Role::Agent), ("sue", Role::Supervisor)]);

struct Fixture {
    node: TestNode,
}

deref_to_node!(Fixture);

impl Fixture {
    fn start() -> Self {
        let mut node = TestNode::with_routing(SAMPLE_ROUTING);
        crate::team_chat::register(&node.context, &mut node.registry, Arc::new(STAFF));
        Self { node }
    }

    async fn call<R: Rpc>(&self, user: &str, request: R) -> Result<R::Response, Refusal> {
        self.call_as(STAFF.principal(user), request).await
    }

    async fn post(&self, user: &str, room: &str, text: &str) -> Result<u64, ErrorReason> {
        let request = PostTeamMessageRequest {
            request_id: self.context.env.random.uuid(),
            room: room.to_owned(),
            text: text.to_owned(),
        };
        let posted = self.call(user, request).await;
        posted.map(|message| message.number).map_err(|refusal| refusal.reason())
    }

    /// Returns the numbers of a page's messages, and whether there are more.
    async fn page(
        &self,
        user: &str,
        room: &str,
        after_number: u64,
    ) -> Result<(Vec<u64>, bool), ErrorReason> {
        let request =
            ListTeamMessagesRequest { room: room.to_owned(), after_number, ..Default::default() };
        let page = self.call(user, request).await.map_err(|refusal| refusal.reason())?;
        let numbers = page.messages.iter().map(|message| message.number);
        Ok((numbers.collect(), !page.next_page_token.is_empty()))
    }

    async fn mark_read(&self, user: &str, room: &str, number: u64) {
        let request = MarkRoomReadRequest {
            request_id: self.context.env.random.uuid(),
            room: room.to_owned(),
            number,
        };
        self.call(user, request).await.unwrap();
    }

    /// Returns the user's rooms as `ROOM=UNREAD`.
    async fn unread(&self, user: &str) -> String {
        let rooms = self.call(user, ListRoomsRequest {}).await.unwrap().rooms;
        let rooms = rooms.iter().map(|room| format!("{}={}", room.room, room.unread));
        Vec::from_iter(rooms).join(" ")
    }
}

#[tokio::test(start_paused = true)]
async fn only_members_read_and_post() {
    let chat = Fixture::start();
    assert_eq!(chat.post(LI, "all", "hi").await, Err(ErrorReason::PermissionDenied));
    assert_eq!(chat.post(LI, "team:europe", "hi").await, Err(ErrorReason::NotFound));
    assert_eq!(chat.page(LI, "team:europe", 0).await, Err(ErrorReason::NotFound));
    assert_eq!(chat.post("sue", "all", "news").await, Ok(1));
    assert_eq!(chat.post("sue", "team:asia", "hi").await, Ok(1));
    assert_eq!(chat.post(FELIX, "user:li-wei", "hi").await, Ok(1));
    assert_eq!(chat.post(LI, "user:felix-braun", "hello").await, Ok(2));
    assert_eq!(chat.unread(LI).await, "all=1 team:asia=1 user:felix-braun=0");
    assert_eq!(chat.unread(FELIX).await, "all=1 team:europe=0 user:li-wei=1");
    assert!(!chat.unread("sue").await.contains("user:"));
    assert_eq!(chat.page("sue", "user:li-wei", 0).await, Ok((vec![], false)));
}

#[tokio::test(start_paused = true)]
async fn bad_input_is_refused() {
    let chat = Fixture::start();
    let too_long = "x".repeat(8 * 1024 + 1);
    for (room, text, reason) in [
        ("lobby", "hi", ErrorReason::FieldInvalid),
        ("user:", "hi", ErrorReason::FieldInvalid),
        ("user:a/b", "hi", ErrorReason::FieldInvalid),
        ("user:a\0", "hi", ErrorReason::FieldInvalid),
        ("user:li-wei", "hi", ErrorReason::FieldInvalid),
        ("user:unknown", "hi", ErrorReason::NotFound),
        ("team:asia", " ", ErrorReason::MessageEmpty),
        ("team:asia", too_long.as_str(), ErrorReason::MessageTooLarge),
    ] {
        assert_eq!(chat.post(LI, room, text).await, Err(reason), "{room}");
    }
    assert_eq!(chat.page(LI, "all", u64::MAX).await, Ok((vec![], false)));
}

#[tokio::test(start_paused = true)]
async fn pages_go_both_ways_and_the_read_position_only_advances() {
    let chat = Fixture::start();
    for _ in 0..102 {
        chat.post("sue", "all", "news").await.unwrap();
    }
    assert_eq!(chat.page(LI, "all", 0).await, Ok((Vec::from_iter(3..=102), true)));
    let mut request = ListTeamMessagesRequest { room: "all".to_owned(), ..Default::default() };
    request.page_token = chat.call(LI, request.clone()).await.unwrap().next_page_token;
    let earlier = chat.call(LI, request).await.unwrap();
    assert_eq!(Vec::from_iter(earlier.messages.iter().map(|message| message.number)), [1, 2]);
    assert_eq!(earlier.next_page_token, "");
    assert_eq!(chat.page(LI, "all", 1).await, Ok((Vec::from_iter(2..=101), true)));
    chat.mark_read(LI, "all", 100).await;
    chat.mark_read(LI, "all", 5).await;
    assert_eq!(chat.unread(LI).await, "all=2 team:asia=0");
    chat.mark_read(LI, "all", u64::MAX).await;
    chat.post("sue", "all", "news").await.unwrap();
    assert_eq!(chat.unread(LI).await, "all=1 team:asia=0");
}

#[tokio::test(start_paused = true)]
async fn expired_messages_disappear_and_numbering_continues() {
    let chat = Fixture::start();
    for _ in 0..2 {
        chat.post("sue", "all", "news").await.unwrap();
        chat.clock.advance_ms(20 * DAY_MS);
    }
    assert_eq!(chat.page(LI, "all", 0).await, Ok((vec![2], false)));
    assert_eq!(chat.unread(LI).await, "all=1 team:asia=0");
    chat.clock.advance_ms(20 * DAY_MS);
    assert_eq!(chat.unread(LI).await, "all=0 team:asia=0");
    let store = &chat.context.store;
    let query = Query::Get(Key::new(RoomHead::KIND, "all"));
    let due = store.query(1, query, None).await.unwrap().records.remove(0);
    chat.registry.jobs[0].fire(&chat.context.store, 1, &due).await.unwrap();
    let head = store.get::<RoomHead>(1, "all").await.unwrap().unwrap().value;
    assert_eq!(head.due_at_ms(), 0);
    assert_eq!(head.last.unwrap().text, "");
    assert_eq!(chat.post("sue", "all", "news").await, Ok(3));
    assert_eq!(chat.unread(LI).await, "all=1 team:asia=0");
}

#[test]
fn numbers_that_a_restore_skipped_are_not_unread() {
    let mut head = RoomHead::default();
    let mut append = |era| head.append(crate::team_chat::stored::Post::default(), era).number;
    let era = kit::Era::above(1_000_000);
    let numbers = [Default::default(), Default::default(), era, era].map(&mut append);
    assert_eq!(numbers, [1, 2, era.number() + 1, era.number() + 2]);
    let unread = [0, 1, 2, 9, era.number() + 1].map(|read| head.unread(read, 0));
    assert_eq!(unread, [4, 3, 2, 2, 1]);
}

#[tokio::test(start_paused = true)]
async fn supervisors_still_read_the_room_of_a_renamed_team() {
    let chat = Fixture::start();
    chat.post(LI, "team:asia", "hi").await.unwrap();
    chat.set_routing(&SAMPLE_ROUTING.replace("\"asia\"", "\"pacific\""));
    assert!(chat.unread("sue").await.contains("team:asia=1"));
    assert_eq!(chat.page("sue", "team:asia", 0).await, Ok((vec![1], false)));
    assert_eq!(chat.post("sue", "team:asia", "hi").await, Err(ErrorReason::NotFound));
    assert_eq!(chat.page(FELIX, "team:asia", 0).await, Err(ErrorReason::NotFound));
}
