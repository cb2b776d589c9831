//! Selects conversations for review as they end or receive a survey score.
//!
//! A review is about the last agent who wrote to the customer, in the queue in which they wrote.
//!
//! Invariant: the random draw depends only on the conversation, so a repeated event does not give it
//! a second chance.

use kit::{DAY_MS, Entity as _, Event, FeedEvent, Snapshot, Transaction, Worker, event_fact};
use ports::requests::validate;
use proto_api::v1::Refusal;
use ring::digest::{SHA256, digest};

use crate::quality::Reviews;
use crate::quality::model::{BACKLOG, UNTOUCHED_MS};
use crate::quality::stored::{EarlierSegments, SamplingBatch, StoredReview};
use crate::quality::v1::{QualityReview, QualitySettings, ReviewReason};

const SEGMENT: &str = "segment.updated";
const SCORED: &str = "survey.scored";
const BATCH_ID: &str = "latest";
/// How long earlier segments are remembered. A later review uses the conversation's last queue.
const EARLIER_SEGMENTS_MS: u64 = 90 * DAY_MS;

kit::entity!(|earlier| EarlierSegments {
    kind: "quality_earlier_segments",
    id: earlier.conversation_id.clone(),
    expires_at_ms: earlier.expires_wall_ms,
});

kit::entity!(|batch| SamplingBatch { kind: "quality_sampling_batch", id: BATCH_ID.to_owned() });

/// Returns a number in `0..100` that is uniformly distributed over conversations.
fn draw(cluster_id: &str, conversation_id: &str) -> u32 {
    let hash = digest(&SHA256, [cluster_id, conversation_id].concat().as_bytes());
    let bytes = hash.as_ref().first_chunk().copied().unwrap_or_default();
    u32::from_be_bytes(bytes) % 100
}

/// Returns how long a live customer waited in the event's segment.
fn live_wait_ms(event: &Event) -> u64 {
    let is_live = event_fact(event, "asynchronous").is_empty();
    event_fact(event, "waitMs").parse().ok().filter(|_| is_live).unwrap_or_default()
}

/// Returns true if the agent of the event's segment wrote in it, or took it as a call.
fn has_reply(event: &Event) -> bool {
    let has = |name: &str| !event_fact(event, name).is_empty();
    has("replyMs") || (has("call") && has("agent"))
}

fn is_long(settings: &QualitySettings, wait_ms: u64) -> bool {
    (1..=wait_ms).contains(&(u64::from(settings.long_wait_seconds) * 1_000))
}

/// Returns the rule that selects the event's conversation, and the backlog at which that rule pauses.
/// The rules that take a share leave half of the backlog to those that find problems.
fn select(
    settings: &QualitySettings,
    event: &Event,
    draw: u32,
    is_new_agent: bool,
    wait_ms: u64,
) -> Option<(ReviewReason, u32)> {
    let number = |name| event_fact(event, name).parse::<u64>().unwrap_or_default();
    let all = settings.backlog_max;
    let half = settings.backlog_max.div_ceil(2);
    if event.kind == SCORED {
        let is_low = (1..=u64::from(settings.low_csat_max)).contains(&number("score"));
        is_low.then_some((ReviewReason::LowCsat, all))
    } else if is_long(settings, wait_ms) {
        Some((ReviewReason::LongWait, all))
    } else if is_new_agent && draw < settings.new_agent_percent {
        Some((ReviewReason::NewAgent, half))
    } else {
        (draw < settings.random_percent).then_some((ReviewReason::Random, half))
    }
}

/// Records the writer or the long wait of a segment that is not the last of its conversation.
fn remember(
    settings: &QualitySettings,
    records: &Snapshot,
    writes: &mut Transaction,
    entry: &FeedEvent,
) -> Result<(), Refusal> {
    let event = &entry.event;
    let has_reply = has_reply(event);
    if !has_reply && !is_long(settings, live_wait_ms(event)) {
        return Ok(());
    }
    let mut earlier =
        writes.latest::<EarlierSegments>(records, &event.subject)?.unwrap_or_default();
    earlier.conversation_id.clone_from(&event.subject);
    if has_reply {
        event_fact(event, "agent").clone_into(&mut earlier.writer);
        event_fact(event, "queue").clone_into(&mut earlier.queue);
    }
    earlier.wait_ms = earlier.wait_ms.max(live_wait_ms(event));
    earlier.expires_wall_ms = entry.wall_ms + EARLIER_SEGMENTS_MS;
    writes.overwrite(&earlier);
    Ok(())
}

impl Worker for Reviews {
    fn name(&self) -> &'static str {
        "quality"
    }

    fn may_wait(&self) -> bool {
        true
    }

    fn handle(
        &self,
        group: u32,
        records: &Snapshot,
        entry: &FeedEvent,
        writes: &mut Transaction,
    ) -> Result<(), Refusal> {
        let event = &entry.event;
        let fact = |name: &str| event_fact(event, name);
        // The survey of a ticket names the conversation to review.
        let id = match fact("conversation") {
            "" => event.subject.as_str(),
            conversation_id => conversation_id,
        };
        let is_segment_end = event.kind == SEGMENT && !fact("outcome").is_empty();
        if !(is_segment_end || event.kind == SCORED)
            || !fact("synthetic").is_empty()
            || !validate::conversation(id).is_ok_and(|id| id.cell.0 == group)
        {
            return Ok(());
        }
        let settings = self.settings()?;
        if is_segment_end && fact("last").is_empty() {
            return remember(&settings, records, writes, entry);
        }
        let agent = fact(if is_segment_end { "lastWriter" } else { "agent" });
        if agent.is_empty() {
            return Ok(());
        }
        let earlier = writes.latest::<EarlierSegments>(records, id)?.unwrap_or_default();
        let is_earlier = is_segment_end && !has_reply(event) && earlier.writer == agent;
        let queue = if is_earlier { earlier.queue.as_str() } else { fact("queue") };
        let wait_ms = earlier.wait_ms.max(live_wait_ms(event));
        let context = &self.context;
        let is_new_agent = self.coaching.is_new_agent(agent);
        let draw = draw(&context.cluster_id, id);
        let selected = select(&settings, event, draw, is_new_agent, wait_ms);
        let Some((reason, backlog_max)) = selected else {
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
        let facts = [fact("account"), agent, queue, fact("site")];
        let review = QualityReview::new(id, facts, reason, &settings, entry.wall_ms);
        writes.create(&StoredReview {
            review: Some(review),
            customer_key: String::new(),
            expires_wall_ms: entry.wall_ms + UNTOUCHED_MS,
        });
        writes.overwrite(&SamplingBatch { base_revision, added: added + 1 });
        Ok(())
    }
}
