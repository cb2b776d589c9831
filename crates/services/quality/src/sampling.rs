//! Selects conversations for review as they end or receive a survey score.
//!
//! Invariant: the random draw depends only on the conversation, so a repeated event does not give it
//! a second chance.

use proto_api::v1::Refusal;
use requests::validate;
use ring::digest::{SHA256, digest};
use service_kit::{Entity as _, Event, FeedEvent, Snapshot, Transaction, Worker, event_fact};

use crate::Reviews;
use crate::model::{BACKLOG, UNTOUCHED_MS};
use crate::stored::{SamplingBatch, StoredReview};
use crate::v1::{QualityReview, QualitySettings, ReviewReason};

const COMPLETED: &str = "conversation.completed";
const SCORED: &str = "survey.scored";
const BATCH_ID: &str = "latest";

service_kit::entity!(|batch| SamplingBatch {
    kind: "quality_sampling_batch",
    id: BATCH_ID.to_owned(),
});

/// Returns a number in `0..100` that is uniformly distributed over conversations.
fn draw(cluster_id: &str, conversation_id: &str) -> u32 {
    let hash = digest(&SHA256, [cluster_id, conversation_id].concat().as_bytes());
    let bytes = hash.as_ref().first_chunk().copied().unwrap_or_default();
    u32::from_be_bytes(bytes) % 100
}

/// Returns the rule that selects the event's conversation, and the backlog at which that rule pauses.
/// The rules that take a share leave half of the backlog to those that find problems.
fn select(
    settings: &QualitySettings,
    event: &Event,
    (draw, is_new_agent): (u32, bool),
) -> Option<(ReviewReason, u32)> {
    let number = |name| event_fact(event, name).parse::<u64>().unwrap_or_default();
    let all = settings.backlog_max;
    let half = settings.backlog_max.div_ceil(2);
    let long_ms = u64::from(settings.long_wait_seconds) * 1_000;
    if event.kind == SCORED {
        let is_low = (1..=u64::from(settings.low_csat_max)).contains(&number("score"));
        is_low.then_some((ReviewReason::LowCsat, all))
    } else if (1..=number("waitMs")).contains(&long_ms)
        && event_fact(event, "asynchronous").is_empty()
    {
        Some((ReviewReason::LongWait, all))
    } else if is_new_agent && draw < settings.new_agent_percent {
        Some((ReviewReason::NewAgent, half))
    } else {
        (draw < settings.random_percent).then_some((ReviewReason::Random, half))
    }
}

/// Returns true for an asynchronous conversation in which its agent wrote nothing, such as one that
/// ended because its ticket was snoozed or merged.
fn has_nothing_to_review(event: &Event) -> bool {
    event.kind == COMPLETED
        && !event_fact(event, "asynchronous").is_empty()
        && event_fact(event, "firstReplyMs").is_empty()
}

impl Worker for Reviews {
    fn name(&self) -> &'static str {
        "quality"
    }

    fn handle(
        &self,
        group: u32,
        records: &Snapshot,
        entry: &FeedEvent,
        writes: &mut Transaction,
    ) -> Result<(), Refusal> {
        let event = &entry.event;
        // The survey of a ticket names the conversation to review.
        let id = match event_fact(event, "conversation") {
            "" => event.subject.as_str(),
            conversation_id => conversation_id,
        };
        let facts @ [agent, ..] = ["agent", "queue", "site"].map(|name| event_fact(event, name));
        if ![COMPLETED, SCORED].contains(&event.kind.as_str())
            || agent.is_empty()
            || has_nothing_to_review(event)
            || !event_fact(event, "synthetic").is_empty()
            || !validate::conversation(id).is_ok_and(|id| id.cell.0 == group)
        {
            return Ok(());
        }
        let settings = self.settings()?;
        let context = &self.context;
        let is_new_agent = context.links.coaching.get()?.is_new_agent(agent);
        let draw = draw(&context.cluster_id, id);
        let Some((reason, backlog_max)) = select(&settings, event, (draw, is_new_agent)) else {
            return Ok(());
        };
        // `records` does not show the reviews that this transaction has already added.
        let base_revision = records.0.revision();
        let batch = writes.latest::<SamplingBatch>(records, BATCH_ID)?;
        let batch = batch.filter(|batch| batch.base_revision == base_revision);
        let added = batch.map_or(0, |batch| batch.added);
        let room = backlog_max.saturating_sub(added) as usize;
        let pending = records.0.count(StoredReview::KIND, BACKLOG);
        if pending >= room || writes.latest::<StoredReview>(records, id)?.is_some() {
            return Ok(());
        }
        let review = QualityReview::new(id, facts, reason, (&settings, entry.wall_ms));
        writes.create(&StoredReview {
            review: Some(review),
            customer_key: String::new(),
            expires_wall_ms: entry.wall_ms + UNTOUCHED_MS,
        });
        writes.overwrite(&SamplingBatch { base_revision, added: added + 1 });
        Ok(())
    }
}
