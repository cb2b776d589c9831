//! `TeamChatService`: lists rooms and messages, posts, and records how far a user has read.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::{try_join, try_join3};
use kit::{Entity, Order, Scan, Stored, Transaction, principal};
use ports::requests::errors::{message_too_large, no_routing_config};
use ports::requests::limits::PageLimits;
use ports::requests::validate;
use proto_api::v1::{ErrorReason, Principal, Refusal};
use proto_internal::raft::v1::ForwardCall;

use crate::team_chat::model::{SHARED_ROOMS, direct_rooms_of, post_id};
use crate::team_chat::rooms::{Room, supervised_team};
use crate::team_chat::stored::{Post, ReadPositions, RoomHead};
use crate::team_chat::{TeamChat, v1};

/// The maximum length of a message.
pub const TEXT_BYTES_MAX: usize = 8 * 1024;
const PAGE: PageLimits = PageLimits { default: 100, max: 100 };
const DIRECT_ROOMS_MAX: u32 = 100;
/// How often a post starts over after the store's last attempt. An attempt fails only because
/// another write succeeded, so 128 concurrent posts to one room all succeed.
const POST_ROUNDS_MAX: usize = 8;
/// The longest random pause between those rounds, in milliseconds.
const POST_PAUSE_MS_MAX: u64 = 50;

kit::declare_handlers!(|chat: &TeamChat, request, call| {
    v1::ListRoomsRequest => chat.list_rooms(call).await,
    v1::ListTeamMessagesRequest => chat.list_messages(request, call).await,
    v1::PostTeamMessageRequest where cell = chat.cell().ok() => chat.post(request, call).await,
    v1::MarkRoomReadRequest where cell = chat.cell().ok() => chat.mark_read(request, call).await,
});

/// Returns a copy of the caller's stored read positions, or empty ones.
fn positions_of(caller: &Principal, found: Option<&Stored<ReadPositions>>) -> ReadPositions {
    ReadPositions {
        user: caller.name.clone(),
        positions: found.map(|found| found.value.positions.clone()).unwrap_or_default(),
    }
}

impl TeamChat {
    pub(crate) fn cell(&self) -> Result<u32, Refusal> {
        self.context.cluster.first_cell().ok_or_else(no_routing_config)
    }

    /// Lists the rooms with two index scans and one lookup, which run concurrently.
    async fn list_rooms(&self, call: &ForwardCall) -> Result<v1::ListRoomsResponse, Refusal> {
        let caller = principal(call)?;
        let cell = self.cell()?;
        let store = &self.context.store;
        let direct = Scan {
            reverse: true,
            limit: DIRECT_ROOMS_MAX,
            ..Scan::prefix(RoomHead::KIND, Order::IndexKey, &direct_rooms_of(&caller.name))
        };
        let (shared, direct, positions) = try_join3(
            store.scan::<RoomHead>(cell, Scan::index_key(RoomHead::KIND, SHARED_ROOMS)),
            store.scan::<RoomHead>(cell, direct),
            store.get::<ReadPositions>(cell, &caller.name),
        )
        .await?;
        let positions = positions_of(caller, positions.as_ref());
        let now_ms = self.context.now_ms();
        let mut members = vec![Room::All];
        let current_teams = self.teams_of(caller)?;
        let mut teams = current_teams.clone();
        teams.extend(
            shared.items.iter().filter_map(|head| supervised_team(caller, &head.value.room)),
        );
        members.extend(teams.into_iter().map(Room::Team));
        let others = direct.items.iter().flat_map(|head| &head.value.users);
        members.extend(others.filter(|user| **user != caller.name).cloned().map(Room::Direct));
        let heads = shared.items.into_iter().chain(direct.items);
        let mut heads: BTreeMap<_, _> = heads.map(|head| (head.value.id(), head.value)).collect();
        let mut rooms = Vec::new();
        for room in members {
            let head = heads.remove(&room.key(caller)).unwrap_or_default();
            let unread = head.unread(positions.get(&head.room, now_ms), now_ms);
            let last_message = head.last.and_then(|last| last.into_api(now_ms));
            let is_former = matches!(&room, Room::Team(team) if !current_teams.contains(team));
            let display_name = match &room {
                Room::All => String::new(),
                Room::Team(_) if is_former && last_message.is_none() => continue,
                Room::Team(team) => team.clone(),
                Room::Direct(_) if last_message.is_none() => continue,
                Room::Direct(user) => self.staff.display_name(user)?,
            };
            rooms.push(v1::Room {
                room: room.id(),
                display_name,
                unread,
                last_message,
                can_post: !is_former && self.check_can_post(caller, &room).is_ok(),
            });
        }
        Ok(v1::ListRoomsResponse { rooms })
    }

    async fn list_messages(
        &self,
        request: &v1::ListTeamMessagesRequest,
        call: &ForwardCall,
    ) -> Result<v1::ListTeamMessagesResponse, Refusal> {
        let caller = principal(call)?;
        let key = self.readable_room(caller, &request.room).await?.key(caller);
        let reverse = request.after_number == 0;
        let scan = Scan {
            kind: Post::KIND.to_owned(),
            start: post_id(&key, request.after_number.saturating_add(1)),
            end: post_id(&key, u64::MAX),
            reverse,
            cursor: request.page_token.clone(),
            limit: PAGE.size(request.page_size) as u32,
            ..Scan::default()
        };
        let page = self.context.store.scan::<Post>(self.cell()?, scan).await?;
        let now_ms = self.context.now_ms();
        let posts = page.items.into_iter();
        let mut messages: Vec<_> = posts.filter_map(|post| post.value.into_api(now_ms)).collect();
        if reverse {
            messages.reverse();
        }
        // Messages expire in order, so none precede a page that has only expired ones.
        let is_last = reverse && messages.is_empty();
        let next_page_token = if is_last { String::new() } else { page.next_cursor };
        Ok(v1::ListTeamMessagesResponse { messages, next_page_token })
    }

    async fn post(
        &self,
        request: &v1::PostTeamMessageRequest,
        call: &ForwardCall,
    ) -> Result<v1::PostTeamMessageResponse, Refusal> {
        let number = self.commit_post(request, call).await?;
        let caller = principal(call)?;
        let store = &self.context.store;
        let read = async {
            let key = self.readable_room(caller, &request.room).await?.key(caller);
            store.get::<Post>(self.cell()?, &post_id(&key, number)).await
        };
        let post = store.read_back(read).await?;
        let message = post.and_then(|post| post.value.into_api(self.context.now_ms()));
        Ok(v1::PostTeamMessageResponse { number, message })
    }

    /// Stores a message, and returns its number.
    async fn commit_post(
        &self,
        request: &v1::PostTeamMessageRequest,
        call: &ForwardCall,
    ) -> Result<u64, Refusal> {
        if request.text.len() > TEXT_BYTES_MAX {
            return Err(message_too_large(request.text.len(), TEXT_BYTES_MAX));
        }
        validate::text(&request.text)?;
        let caller = principal(call)?;
        let cell = self.cell()?;
        let write = || {
            let rule = move || self.append(cell, caller, request);
            self.context.store.write(call, cell, request.request_id.as_str(), rule)
        };
        for _ in 1..POST_ROUNDS_MAX {
            match write().await {
                Err(refused) if refused.reason() == ErrorReason::Conflict => {}
                result => return result,
            }
            let pause_ms = self.context.env.random.next_u64() % POST_PAUSE_MS_MAX;
            tokio::time::sleep(Duration::from_millis(pause_ms)).await;
        }
        write().await
    }

    /// Returns the writes that add a message to its room and mark the room as read for its author.
    async fn append(
        &self,
        cell: u32,
        caller: &Principal,
        request: &v1::PostTeamMessageRequest,
    ) -> Result<(Transaction, u64), Refusal> {
        let room = self.room(caller, &request.room)?;
        self.check_can_post(caller, &room)?;
        let key = room.key(caller);
        let store = &self.context.store;
        let (found_head, found_positions) = try_join(
            store.get::<RoomHead>(cell, &key),
            store.get::<ReadPositions>(cell, &caller.name),
        )
        .await?;
        let mut head = RoomHead {
            room: key,
            users: room.users(caller),
            ..found_head.clone().map(|found| found.value).unwrap_or_default()
        };
        let now_ms = self.context.now_ms();
        let post = Post {
            request_id: request.request_id.clone(),
            user: caller.name.clone(),
            display_name: self.staff.display_name(&caller.name)?,
            text: request.text.clone(),
            wall_ms: now_ms,
            ..Post::default()
        };
        let post = head.append(post, self.context.store.era());
        let mut writes = Transaction::default();
        writes.put(&post).create_or_update(found_head.as_ref(), &head);
        let mut positions = positions_of(caller, found_positions.as_ref());
        if positions.advance(&head, post.number, now_ms) {
            writes.create_or_update(found_positions.as_ref(), &positions);
        }
        Ok((writes, post.number))
    }

    async fn mark_read(
        &self,
        request: &v1::MarkRoomReadRequest,
        call: &ForwardCall,
    ) -> Result<v1::MarkRoomReadResponse, Refusal> {
        let caller = principal(call)?;
        let cell = self.cell()?;
        let store = &self.context.store;
        let key = self.readable_room(caller, &request.room).await?.key(caller);
        let rule = || async {
            let (head, found) = try_join(
                store.get::<RoomHead>(cell, &key),
                store.get::<ReadPositions>(cell, &caller.name),
            )
            .await?;
            let mut positions = positions_of(caller, found.as_ref());
            let mut writes = Transaction::default();
            if head.is_some_and(|head| {
                positions.advance(&head.value, request.number, self.context.now_ms())
            }) {
                writes.create_or_update(found.as_ref(), &positions);
            }
            Ok((writes, v1::MarkRoomReadResponse {}))
        };
        store.write(call, cell, &request.request_id, rule).await
    }
}
