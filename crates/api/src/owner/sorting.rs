//! Reclassifies a conversation that was opened without a message, once its first message arrives.
//!
//! The conversation is routed as if the message had come with the `Open` request. This runs in the
//! background and never delays a message. If the leader changes first, it runs again when the
//! customer reconnects or sends another message.
//!
//! It uses `classify`, `routing_hook` and `last_agent`. The ACD decides what happens to the queue
//! position.

use domain::cell::command::{Command, Open, Sort};
use domain::cell::conversation::Conversation;
use domain::cell::transcript::Item;
use domain::ids::{ConversationId, Sequence};

use super::CellOwner;

/// Upper bound on the duration of a classification, in milliseconds. The routing hook and archive
/// timeouts are shorter.
const READING_MS: u64 = 5_000;

impl CellOwner {
    /// Starts a background task that routes the conversation by its first message, if that is still
    /// pending.
    ///
    /// `stored` is the sequence number of the message that was just committed. A later message
    /// starts the task again only if the first attempt has timed out.
    pub(super) fn sort_by_words(&self, id: ConversationId, stored: Option<Sequence>) {
        let opening = self.handle.view().with(|cell, _| {
            let state = cell.state();
            let found = state.conversation(id)?;
            let words = found.first_words()?;
            let is_later = stored.is_some_and(|stored| stored != words.sequence);
            let is_read = is_later && state.now().since_ms(words.at) < READING_MS;
            as_opened_now(found, &words).filter(|_| !is_read)
        });
        let Some(open) = opening else {
            return;
        };
        let owner = self.clone();
        let sorting = async move { owner.sort(id, open).await };
        self.handle.env().edge.spawn("sorting", sorting).detach();
    }

    async fn sort(&self, conversation: ConversationId, mut open: Open) {
        open.says = self.says(&open).await;
        open.decided = self.decided(&open).await;
        open.closed = self.out_of_hours(&open);
        let moves = self.handle.view().with(|cell, _| {
            let state = cell.state();
            let found = state.conversation(conversation);
            found.is_some_and(|found| state.would_move(found, &open))
        });
        // If no rule or hook depends on the message, there is no need to log that it was
        // classified.
        if !moves && open.says.is_none() && self.hook.is_none() {
            return;
        }
        if moves && open.closed.is_none() {
            open.served_by = self.served_before(&open).await;
        }
        open.body = None;
        let open = Box::new(open);
        let sort = Command::Sort(Sort { conversation, open });
        // On failure, this runs again when the customer sends another message or reconnects.
        drop(self.handle.act(sort).await);
    }
}

/// Builds the `Open` command that the customer would have sent with this first message.
fn as_opened_now(found: &Conversation, words: &Item) -> Option<Open> {
    let message = words.message()?;
    let opening = Open::new(
        message.id.clone(),
        found.account.clone(),
        found.customer.clone(),
        found.site.clone(),
    );
    Some(Open {
        display_name: found.display_name.to_string(),
        language: found.language.clone(),
        topics: found.topics.iter().map(ToString::to_string).collect(),
        attributes: found.attributes.to_vec(),
        body: Some(message.body.clone()),
        previous: found.previous,
        ..opening
    })
}
