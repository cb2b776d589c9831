//! The RPCs about one review.

use std::sync::Arc;

use customers::CustomerRequests as _;
use kit::{
    Address, CONTROL_GROUP, DataClass, Entity as _, RequestFacts, Stored, Transaction,
    agent_profile, not_allowed, principal,
};
use ports::requests::errors::{field_invalid, not_found, permission_denied};
use ports::requests::validate;
use proto_api::v1::{self as api, ConversationState, Principal, Refusal, Role};
use proto_internal::raft::v1::ForwardCall;
use types::version::VERSION_11;

use crate::coaching::TrainingTask;
use crate::quality::Reviews;
use crate::quality::model::{self, UNTOUCHED_MS};
use crate::quality::stored::{EarlierSegments, StoredReview};
use crate::quality::v1::{self, QualityReview, ReviewReason, ReviewState, ScoreObstacle};

kit::declare_handlers!(|service: &Arc<Reviews>, request, call| {
    v1::CreateReviewRequest where cell = service.cell_of(&request.conversation_id)
        => create(service, request, call).await,
    v1::GetReviewRequest => get(service, request, call).await,
    v1::GetReviewTranscriptRequest => transcript(service, request, call).await,
    v1::ScoreReviewRequest where cell = service.cell_of(&request.review_id)
        => score(service, request, call).await,
    v1::RespondToReviewRequest where cell = service.cell_of(&request.review_id)
        => respond(service, request, call).await,
    v1::CloseReviewRequest where cell = service.cell_of(&request.review_id)
        => close(service, request, call).await,
    v1::AssignReviewTrainingRequest => assign_training(service, request, call).await,
});

impl Reviews {
    /// Returns the cell of a review or a conversation, if it exists.
    fn cell_of(&self, id: &str) -> Option<u32> {
        let (cell, _) = model::locate(id).ok()?;
        (!self.context.store.lacks_cell(cell)).then_some(cell)
    }

    /// Returns true if the caller may read the review.
    pub(crate) fn may_see(&self, caller: &Principal, review: &QualityReview) -> bool {
        if review.is_about(caller) {
            return review.score.is_some();
        }
        let request = RequestFacts {
            account: &review.account,
            queue: &review.queue,
            site: &review.site,
            agent: &review.agent,
            is_involved: false,
            is_for_supervisors: true,
            // Only a conversation that has ended is reviewed.
            is_unrouted: false,
        };
        caller.role() != Role::Agent && self.context.may_see(caller, &request)
    }

    /// Fills in the names for display.
    pub(crate) fn add_names(&self, review: &mut QualityReview) -> Result<(), Refusal> {
        let config = self.context.cluster.routing_config();
        let profile = (config.as_deref()).and_then(|config| agent_profile(config, &review.agent));
        let name = profile.map(|profile| &profile.display_name);
        review.agent_name = (name.filter(|name| !name.is_empty()).unwrap_or(&review.agent)).clone();
        for evaluation in &mut review.evaluations {
            evaluation.reviewer_name = self.staff.display_name(&evaluation.reviewer)?;
        }
        Ok(())
    }

    /// Links a review to the training that was assigned from it.
    pub(crate) fn add_training(&self, review: &mut QualityReview) -> Result<(), Refusal> {
        let id = training_id(review);
        if self.coaching.is_assigned(&id)? {
            review.training_id = id;
        }
        Ok(())
    }

    /// Reads a review and its record. One that the caller may not see is `NOT_FOUND`.
    async fn read(
        &self,
        caller: &Principal,
        id: &str,
    ) -> Result<(QualityReview, Stored<StoredReview>), Refusal> {
        let (cell, id) = model::locate(id)?;
        let found = self.context.store.get::<StoredReview>(cell, &id).await?;
        let found = found.and_then(|stored| Some((stored.value.review.clone()?, stored)));
        let missing = || not_found(StoredReview::KIND, &id);
        let found = found.filter(|(review, _)| self.may_see(caller, review));
        let (review, stored) = found.ok_or_else(missing)?;
        // The reviewed agent keeps their evaluation, and loses only the transcript.
        if !review.is_about(caller)
            && self.context.has_private_ticket(caller, &review.conversation_id).await?
        {
            return Err(missing());
        }
        Ok((review, stored))
    }

    /// Changes a review and restarts its retention. `rule` returns the type of the event to emit,
    /// if any, and the response. It can also set the record's customer key.
    async fn change<R: kit::Rememberable>(
        &self,
        call: &ForwardCall,
        id: &str,
        request_id: &str,
        rule: impl Fn(&mut QualityReview, &mut String) -> Result<(Option<&'static str>, R), Refusal>,
    ) -> Result<R, Refusal> {
        let caller = principal(call)?;
        let cell = model::locate(id)?.0;
        let attempt = || async {
            let (mut review, read) = self.read(caller, id).await?;
            let mut customer_key = read.value.customer_key.clone();
            let (event, response) = rule(&mut review, &mut customer_key)?;
            let mut writes = Transaction::default();
            if let Some(kind) = event {
                writes.event(review.event(kind, caller));
                Box::pin(self.notify(&review, caller, &mut writes)).await?;
            }
            review.revision = self.context.store.era().next(review.revision);
            let now_ms = self.context.now_ms();
            let expires_wall_ms = if review.evaluations.is_empty() {
                now_ms + UNTOUCHED_MS
            } else {
                DataClass::Operations.expiry(now_ms)
            };
            let record = StoredReview { review: Some(review), customer_key, expires_wall_ms };
            writes.update(&read, &record);
            Ok((writes, response))
        };
        self.context.store.write(call, cell, request_id, attempt).await
    }

    pub(crate) async fn transcript_page(
        &self,
        review: &QualityReview,
        after_sequence: u64,
        after_note: u64,
    ) -> Result<api::SupervisorServiceGetTranscriptResponse, Refusal> {
        let request = api::SupervisorServiceGetTranscriptRequest {
            conversation_id: review.conversation_id.clone(),
            after_sequence,
            page_size: 1_000,
            after_note,
            ..Default::default()
        };
        let mut page = self.context.api.call_as_system(&request).await?;
        self.tickets.add_replies(&mut page).await?;
        Ok(page)
    }
}

async fn create(
    service: &Reviews,
    request: &v1::CreateReviewRequest,
    call: &ForwardCall,
) -> Result<v1::CreateReviewResponse, Refusal> {
    let caller = principal(call)?;
    let context = &service.context;
    let id = validate::conversation(&request.conversation_id)?;
    let conversation = context.api.conversation_as_caller(&id.to_string(), call).await?;
    let has_ended =
        [ConversationState::Closed, ConversationState::WrapUp].contains(&conversation.state());
    if !has_ended || conversation.last_writer.is_empty() {
        let problem = "only an ended conversation in which an agent has written can be reviewed";
        return Err(not_allowed(problem));
    }
    let reason = if request.calibration { ReviewReason::Calibration } else { ReviewReason::Manual };
    let settings = service.settings()?;
    let now_ms = service.context.now_ms();
    let writer = conversation.last_writer.as_str();
    let earlier = context.store.get::<EarlierSegments>(id.cell.0, &id.to_string()).await?;
    let earlier = earlier.map(|stored| stored.value);
    let earlier =
        earlier.filter(|earlier| earlier.writer == writer && conversation.agent != writer);
    let queue = earlier.as_ref().map_or(&conversation.queue, |earlier| &earlier.queue);
    let facts = [conversation.account.as_str(), writer, queue.as_str(), &conversation.site];
    let new = QualityReview::new(&id.to_string(), facts, reason, &settings, now_ms);
    if new.is_about(caller) {
        return Err(permission_denied("you cannot review your own conversation"));
    }
    let rule = || async {
        let mut review = new.clone();
        let mut writes = Transaction::default();
        let review_id = review.review_id.clone();
        let read = (context.store.get::<StoredReview>(id.cell.0, &review_id)).await?;
        let old = read.as_ref().and_then(|read| read.value.review.as_ref());
        // A dismissed review starts again.
        if old.is_none_or(|old| old.state() == ReviewState::Closed && old.evaluations.is_empty()) {
            review.revision += old.map_or(0, |old| old.revision);
            let record = StoredReview {
                review: Some(review),
                customer_key: Address::of(&conversation).index_key(),
                expires_wall_ms: now_ms + UNTOUCHED_MS,
            };
            writes.create_or_update(read.as_ref(), &record);
        }
        Ok((writes, ()))
    };
    context.store.write(call, id.cell.0, &request.request_id, rule).await?;
    let review = written(service, &new.review_id, call).await?;
    Ok(v1::CreateReviewResponse { review_id: new.review_id, review })
}

/// Returns a review that a call has created or changed, as its caller may see it.
async fn written(
    service: &Reviews,
    id: &str,
    call: &ForwardCall,
) -> Result<Option<QualityReview>, Refusal> {
    let request = v1::GetReviewRequest { review_id: id.to_owned() };
    Ok(service.context.store.read_back(get(service, &request, call)).await?.review)
}

async fn get(
    service: &Reviews,
    request: &v1::GetReviewRequest,
    call: &ForwardCall,
) -> Result<v1::GetReviewResponse, Refusal> {
    let caller = principal(call)?;
    let now_ms = service.context.now_ms();
    let (mut review, _) = service.read(caller, &request.review_id).await?;
    // A transcript that cannot be read must not hide the review. Scoring checks again.
    let is_awaited = review.awaits(caller);
    let inspected = if is_awaited { service.inspect(&review).await.ok() } else { None };
    let obstacle = service.obstacle(caller, &review, &inspected.unwrap_or_default()).await?;

    review.redact(caller);
    service.add_names(&mut review)?;
    service.add_training(&mut review)?;
    Ok(v1::GetReviewResponse {
        spreads: if review.is_calibration() { review.spreads() } else { Vec::new() },
        may_score: is_awaited && obstacle == ScoreObstacle::Unspecified,
        obstacle: obstacle.into(),
        may_acknowledge: review.check_response(caller, false, now_ms).is_ok(),
        may_appeal: review.check_response(caller, true, now_ms).is_ok(),
        review: Some(review),
    })
}

async fn transcript(
    service: &Reviews,
    request: &v1::GetReviewTranscriptRequest,
    call: &ForwardCall,
) -> Result<v1::GetReviewTranscriptResponse, Refusal> {
    let (review, _) = service.read(principal(call)?, &request.review_id).await?;
    let page = service.transcript_page(&review, request.after_sequence, request.after_note).await?;
    let account = page.conversation.as_ref().map_or("", |found| found.account.as_str());
    // The reviewed agent may have moved to a site that the account's residency excludes.
    if !service.context.may_serve(principal(call)?, account) {
        return Err(not_found(StoredReview::KIND, &request.review_id));
    }
    if let Some(conversation) = &page.conversation
        && service.context.is_private_from(principal(call)?, conversation).await?
    {
        return Err(not_found(StoredReview::KIND, &request.review_id));
    }
    Ok(v1::GetReviewTranscriptResponse { page: Some(page) })
}

async fn score(
    service: &Reviews,
    request: &v1::ScoreReviewRequest,
    call: &ForwardCall,
) -> Result<v1::ScoreReviewResponse, Refusal> {
    let caller = principal(call)?;
    let settings = service.settings()?;
    let (review, _) = service.read(caller, &request.review_id).await?;
    let inspected = service.inspect(&review).await?;
    service.obstacle(caller, &review, &inspected).await?.require_none()?;
    let (key, messages) = (inspected.customer_key, inspected.messages);
    let mut commented = request.comments.iter().map(|comment| comment.sequence);
    if let Some(sequence) = commented.find(|sequence| !messages.contains(sequence)) {
        let problem = format!("must name a message, but the transcript has none at {sequence}");
        return Err(field_invalid("comments.sequence", problem));
    }
    let rule = |review: &mut QualityReview, customer_key: &mut String| {
        customer_key.clone_from(&key);
        let event = review.evaluate(caller, request, &settings, service.context.now_ms())?;
        let revision = service.context.store.era().next(review.revision);
        Ok((event, revision))
    };
    let revision = service.change(call, &request.review_id, &request.request_id, rule).await?;
    Ok(v1::ScoreReviewResponse {
        revision,
        review: written(service, &request.review_id, call).await?,
    })
}

async fn respond(
    service: &Reviews,
    request: &v1::RespondToReviewRequest,
    call: &ForwardCall,
) -> Result<v1::RespondToReviewResponse, Refusal> {
    let caller = principal(call)?;
    let rule = |review: &mut QualityReview, _: &mut String| {
        let event = review.respond(caller, request.appeal.as_deref(), service.context.now_ms())?;
        Ok((Some(event), ()))
    };
    service.change(call, &request.review_id, &request.request_id, rule).await?;
    Ok(v1::RespondToReviewResponse { review: written(service, &request.review_id, call).await? })
}

async fn close(
    service: &Reviews,
    request: &v1::CloseReviewRequest,
    call: &ForwardCall,
) -> Result<v1::CloseReviewResponse, Refusal> {
    let rule = |review: &mut QualityReview, _: &mut String| {
        review.close(request.revision)?;
        Ok((None, ()))
    };
    service.change(call, &request.review_id, &request.request_id, rule).await?;
    Ok(v1::CloseReviewResponse { review: written(service, &request.review_id, call).await? })
}

/// Returns the ID that a review's training has. The review therefore need not store it.
fn training_id(review: &QualityReview) -> String {
    format!("review-{}", review.review_id)
}

async fn assign_training(
    service: &Reviews,
    request: &v1::AssignReviewTrainingRequest,
    call: &ForwardCall,
) -> Result<v1::AssignReviewTrainingResponse, Refusal> {
    let caller = principal(call)?;
    validate::request_id(&request.request_id)?;
    let (review, _) = service.read(caller, &request.review_id).await?;
    if review.is_about(caller) {
        return Err(permission_denied("you cannot assign training to yourself"));
    }
    // A review is also visible at its conversation's site, where the agent may not work.
    if !service.context.supervises_agent(caller, &review.agent) {
        return Err(permission_denied(format!("{} is outside your sites or queues", review.agent)));
    }
    if review.score.is_none() {
        return Err(not_allowed("only a submitted review can lead to training"));
    }

    let task = TrainingTask {
        id: training_id(&review),
        agent: review.agent,
        title: request.title.clone(),
        conversation_id: review.conversation_id,
        minutes: request.minutes,
        due_wall_ms: 0,
        assigned_by: caller.name.clone(),
    };
    let rule = || async { Ok((service.coaching.assignment(&task).await?, ())) };
    service.context.store.write(call, CONTROL_GROUP, &request.request_id, rule).await?;

    // A node of release 0.3.0 shows only a link that the review stores.
    if service.context.cluster.cluster_version() < VERSION_11 {
        let link = |review: &mut QualityReview, _: &mut String| {
            review.training_id.clone_from(&task.id);
            Ok((None, ()))
        };
        service.change(call, &request.review_id, &request.request_id, link).await?;
    }

    Ok(v1::AssignReviewTrainingResponse {
        training_id: task.id,
        review: written(service, &request.review_id, call).await?,
    })
}
