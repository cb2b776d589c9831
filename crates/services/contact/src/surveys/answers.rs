//! Shows a survey to its customer, and stores their answers.

use std::sync::Arc;

use kit::{Entity as _, Reference, Stored, Transaction, has_ended, not_allowed};
use ports::requests::access::customer_access::CustomerAccess;
use ports::requests::errors::{RefusalExt as _, is_conversation_gone, not_found, refusal};
use ports::requests::limits::RETRY_BUSY_MS;
use proto_api::v1::{ConversationSummary, ErrorReason, RateRequest, Refusal, ServedBy};
use proto_internal::raft::v1::ForwardCall;

use crate::surveys::invitations::Asking;
use crate::surveys::model::{self, OPEN_MS};
use crate::surveys::stored::{Handover, Survey};
use crate::surveys::v1::{self, CustomerSurvey, SurveyAnswers};
use crate::surveys::{Surveys, link};

kit::declare_handlers!(|service: &Arc<Surveys>, request, call| {
    v1::GetSurveyRequest => {
        let claim = Claim::of_caller(&request.survey_id, call)?;
        let survey = Some(service.show(&claim).await?);
        Ok(v1::GetSurveyResponse { survey })
    },
    v1::GetLinkedSurveyRequest => {
        let survey = Some(service.show(&Claim::of_link(service, &request.token)?).await?);
        Ok(v1::GetLinkedSurveyResponse { survey })
    },
    v1::AnswerSurveyRequest where cell = Some(model::locate(&request.survey_id).ok()?.0) => {
        let claim = Claim::of_caller(&request.survey_id, call)?;
        let given = request.answers.as_ref();
        let survey = Some(service.answer(&claim, &request.request_id, given, call).await?);
        Ok(v1::AnswerSurveyResponse { survey })
    },
    v1::AnswerLinkedSurveyRequest where cell = Some(Claim::of_link(service, &request.token).ok()?.cell)
        => {
        let claim = Claim::of_link(service, &request.token)?;
        let given = request.answers.as_ref();
        let survey = Some(service.answer(&claim, &request.request_id, given, call).await?);
        Ok(v1::AnswerLinkedSurveyResponse { survey })
    },
});

/// The survey that a caller asks for, and their proof that it is theirs.
struct Claim<'a> {
    cell: u32,
    id: String,
    proof: Proof<'a>,
}

enum Proof<'a> {
    Credential(CustomerAccess<'a>),
    Link(link::CustomerHash),
}

impl<'a> Claim<'a> {
    fn of_caller(id: &str, call: &'a ForwardCall) -> Result<Self, Refusal> {
        let proof = Proof::Credential(CustomerAccess::of(call.principal.as_deref())?);
        let (cell, id) = model::locate(id)?;
        Ok(Self { cell, id, proof })
    }

    fn of_link(service: &Surveys, token: &str) -> Result<Self, Refusal> {
        let (id, customer) = link::open(service, token)?;
        let (cell, id) = model::locate(&id).map_err(|_| link::invalid())?;
        let proof = Proof::Link(customer);
        Ok(Self { cell, id, proof })
    }
}

/// A survey as it is now.
pub(crate) struct Current {
    /// The record, if there is one.
    pub(crate) stored: Option<Stored<Survey>>,
    /// The survey, including a rating that the engine has and the record still lacks.
    pub(crate) survey: Survey,
}

impl Surveys {
    /// Returns a survey, or `None` if there is none with this ID.
    pub(crate) async fn current(&self, cell: u32, id: &str) -> Result<Option<Current>, Refusal> {
        let stored = self.context.store.get::<Survey>(cell, id).await?;
        let known = stored.as_ref().map(|stored| stored.value.clone());
        let survey = match known {
            Some(known) if known.score != 0 => Some(known),
            known if model::is_ticket(id) => known,
            known => self.of_conversation(id, known).await?,
        };
        Ok(survey.map(|survey| Current { stored, survey }))
    }

    /// Returns the survey of a conversation that has ended, with the engine's rating. One that no one
    /// served has none, unless an admin or an integration has rated it.
    async fn of_conversation(
        &self,
        id: &str,
        known: Option<Survey>,
    ) -> Result<Option<Survey>, Refusal> {
        let found = match self.context.api.conversation_as_system(id).await {
            Ok(found) => Some(found),
            Err(refused) if is_conversation_gone(&refused) => None,
            Err(refused) => return Err(refused),
        };
        let Some(found) = found.filter(|found| has_ended(found.state()) && !found.synthetic) else {
            return Ok(known);
        };
        let served_by = found.served_by();
        if served_by == ServedBy::Unspecified && found.score == 0 {
            return Ok(known);
        }
        let rating = SurveyAnswers {
            score: found.score,
            comment: model::trimmed(&found.rating_comment),
            ..SurveyAnswers::default()
        };
        let ended_ms = match found.ended_wall_ms {
            0 => self.context.now_ms(),
            ended_ms => ended_ms,
        };
        let (agent, queue) = self.credited(&found).await?;
        let handover = self.handover(id).await?;
        let started_wall_ms = match handover.map_or(0, |handover| handover.started_wall_ms) {
            0 => found.opened_wall_ms,
            started_ms => started_ms,
        };
        let mut survey = known.unwrap_or(Survey {
            id: id.to_owned(),
            account: found.account,
            customer: found.customer,
            customer_name: found.customer_display_name,
            language: found.language,
            queue,
            site: found.site,
            agent,
            is_unstaffed: served_by != ServedBy::Staff,
            started_wall_ms,
            closes_wall_ms: ended_ms + OPEN_MS,
            expires_wall_ms: ended_ms + OPEN_MS,
            ..Survey::default()
        });
        survey.fill(&rating, &self.settings(&survey.account)?);
        Ok(Some(survey))
    }

    async fn handover(&self, conversation_id: &str) -> Result<Option<Handover>, Refusal> {
        let (cell, id) = model::locate(conversation_id)?;
        let stored = self.context.store.get::<Handover>(cell, &id).await?;
        Ok(stored.map(|stored| stored.value))
    }

    /// Returns the agent and the queue that get the rating of a conversation that has ended.
    async fn credited(&self, found: &ConversationSummary) -> Result<(String, String), Refusal> {
        if !found.last_writer.is_empty() {
            return Ok((found.last_writer.clone(), self.writer_queue(found).await?));
        }
        let handover = self.handover(&found.conversation_id).await?;
        Ok(match handover.filter(|earlier| found.agent.is_empty() && !earlier.agent.is_empty()) {
            Some(earlier) => (earlier.agent, earlier.queue),
            None => (found.agent.clone(), found.queue.clone()),
        })
    }

    /// Returns the queue in which a conversation's last writer wrote, or else its last queue.
    pub(crate) async fn writer_queue(
        &self,
        found: &ConversationSummary,
    ) -> Result<String, Refusal> {
        if found.last_writer.is_empty() || found.last_writer == found.agent {
            return Ok(found.queue.clone());
        }
        let handover = self.handover(&found.conversation_id).await?;
        let handover = handover.filter(|handover| handover.agent == found.last_writer);
        Ok(handover.map_or_else(|| found.queue.clone(), |handover| handover.queue))
    }

    /// Returns the writes that store the answers that the record lacks, and their consequences.
    /// The customer gave those answers at `given_ms`.
    pub(crate) fn save(
        &self,
        current: &mut Current,
        given_ms: u64,
    ) -> Result<Transaction, Refusal> {
        let Current { stored, survey } = current;
        let mut writes = Transaction::default();
        let before = stored.as_ref().map(|stored| stored.value.clone());
        let before = before.unwrap_or_default();
        if survey.answers() != before.answers() {
            let settings = self.settings(&survey.account)?;
            survey.conclude(&before, &settings, given_ms, self.context.now_ms(), &mut writes);
            writes.create_or_update(stored.as_ref(), survey);
            writes.use_headroom(kit::Headroom::Upkeep);
        }
        Ok(writes)
    }

    /// Returns the survey if it is the caller's. Any other survey looks like a missing one.
    async fn claimed(&self, claim: &Claim<'_>) -> Result<Current, Refusal> {
        match claim.proof {
            Proof::Link(_) => {
                if self.context.is_revoked(&link::credential(claim.cell, &claim.id)).await? {
                    return Err(link::closed());
                }
            }
            Proof::Credential(access) if access.reaches(&claim.id) => {}
            Proof::Credential(_) => return Err(not_found(Survey::KIND, &claim.id)),
        }
        let is_own = |Current { survey, .. }: &Current| match claim.proof {
            Proof::Link(customer) => customer == link::customer_hash(self, survey),
            Proof::Credential(access) => access.allows(&survey.account, &survey.customer),
        };
        let current = self.current(claim.cell, &claim.id).await?.filter(is_own);
        current.ok_or_else(|| not_found(Survey::KIND, &claim.id))
    }

    async fn show(&self, claim: &Claim<'_>) -> Result<CustomerSurvey, Refusal> {
        let survey = self.claimed(claim).await?.survey;
        let is_invited = matches!(claim.proof, Proof::Link(_));
        let is_shown = is_invited
            || if survey.is_answered() {
                !self.is_outdated(&survey).await?
            } else {
                self.is_due(&survey.id, Asking::OnScreen).await?
            };
        if !is_shown {
            return Err(not_found(Survey::KIND, &claim.id));
        }
        Ok(survey.for_customer(self.context.now_ms()))
    }

    async fn answer(
        &self,
        claim: &Claim<'_>,
        request_id: &str,
        given: Option<&SurveyAnswers>,
        call: &ForwardCall,
    ) -> Result<CustomerSurvey, Refusal> {
        let given = model::checked(given)?;
        let rule = || async {
            let mut current = self.claimed(claim).await?;
            let survey = &mut current.survey;
            survey.admit(&given, self.context.now_ms())?;
            if self.is_rated_elsewhere(survey).await? {
                return Err(not_allowed("the resolution was already rated at the end of its chat"));
            }
            let is_first_score = survey.score == 0 && given.score != 0;
            survey.fill(&given, &self.settings(&survey.account)?);
            if is_first_score && !model::is_ticket(&survey.id) {
                self.rate(survey).await?;
            }
            let writes = self.save(&mut current, self.context.now_ms())?;
            Ok((writes, current.survey.for_customer(self.context.now_ms())))
        };
        let store = &self.context.store;
        let refer = |_: &CustomerSurvey| Reference::default();
        let written = store.write_object(call, claim.cell, request_id, refer, rule).await?;
        let read =
            |_| async { Ok(self.claimed(claim).await?.survey.for_customer(self.context.now_ms())) };
        written.or_read(store, read).await
    }

    /// Gives the overall score to the engine, unless it has archived the conversation.
    async fn rate(&self, survey: &Survey) -> Result<(), Refusal> {
        let request = RateRequest {
            conversation_id: survey.id.clone(),
            request_id: self.context.env.random.uuid(),
            score: survey.score,
            comment: survey.comment.clone(),
        };
        let Err(refused) = self.context.api.call_as_system(&request).await else {
            return Ok(());
        };
        match refused.reason() {
            ErrorReason::ConversationClosed | ErrorReason::ConversationNotFound => Ok(()),
            ErrorReason::NotAllowed => {
                let message = "another request rated the conversation; retry after a short delay";
                Err(refusal(ErrorReason::Conflict, message).retry(RETRY_BUSY_MS))
            }
            _ => Err(refused),
        }
    }
}
