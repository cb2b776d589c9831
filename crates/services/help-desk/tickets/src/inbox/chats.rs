//! Which live chats await a reply.
//!
//! The lines of a live chat reach its ticket only later, because each copy costs log entries. While a
//! client lists a colleague's chat, its node reads the conversations instead, once for all streams.

use std::sync::Arc;
use std::time::Duration;

use proto_api::v1::{ConversationState, ListConversationsRequest, Refusal};
use tokio::time::sleep;

use super::Inbox;
use crate::inbox::streams::subscriber::Chats;

const READ_PAUSE: Duration = Duration::from_secs(2);
const PAGE_SIZE: u32 = 1_000;
/// The pages of one state. The lists show later chats as their tickets know them.
const PAGES_MAX: usize = 10;

/// Tells the streams about the chats in their focus, until it is dropped.
pub(super) async fn run(inbox: Arc<Inbox>) {
    loop {
        match read(&inbox).await {
            Ok(chats) => inbox.subscribers().iter().for_each(|stream| stream.show_chats(&chats)),
            Err(refused) => {
                tracing::debug!(reason = refused.reason().as_str_name(), "failed to list chats");
            }
        }
        sleep(READ_PAUSE).await;
    }
}

async fn read(inbox: &Inbox) -> Result<Chats, Refusal> {
    let mut chats = Chats::new();
    for state in [ConversationState::Active, ConversationState::OnHold] {
        let mut request = ListConversationsRequest {
            state: state.into(),
            page_size: PAGE_SIZE,
            ..ListConversationsRequest::default()
        };
        for _ in 0..PAGES_MAX {
            let page = inbox.service.context.api.call_as_system(&request).await?;
            let live = page.conversations.into_iter().filter(|found| !found.asynchronous);
            chats.extend(live.map(|chat| (chat.conversation_id.clone(), chat)));
            request.page_token = page.next_page_token;
            if request.page_token.is_empty() {
                break;
            }
        }
    }
    Ok(chats)
}
