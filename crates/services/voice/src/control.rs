//! Serves `ControlCall`.

use std::sync::Arc;

use kit::{principal, require, short_hash};
use ports::requests::errors::is_transient;
use proto_api::v1::{OpenRequest, Principal, Refusal};
use proto_internal::raft::v1::ForwardCall;
use tokio::sync::OnceCell;

use crate::call::cell_of;
use crate::flow::actions;
use crate::lines::dialing;
use crate::softphone::{Loaded, not_on_call};
use crate::stored::{Call, Consultation};
use crate::v1::CallAction;
use crate::v1::participation::Role as Part;
use crate::{Service, engine, v1};

kit::declare_handlers!(|service: &Arc<Service>, request, call| {
    v1::ControlCallRequest where cell = cell_of(&request.call_id).ok()
        => control(service, request, call).await,
});

async fn control(
    service: &Service,
    request: &v1::ControlCallRequest,
    rpc: &ForwardCall,
) -> Result<v1::ControlCallResponse, Refusal> {
    let context = &service.context;
    let attempt = Attempt { service, request, user: principal(rpc)?, party: OnceCell::new() };
    let rule = || async {
        let loaded = Loaded::read(context, &request.call_id).await?;
        let call = attempt.act(&loaded).await?;
        Ok((loaded.update(&call), v1::ControlCallResponse {}))
    };
    let result =
        context.store.write(rpc, cell_of(&request.call_id)?, &request.request_id, rule).await;
    let offered = attempt.party.get().filter(|party| !party.conversation_id.is_empty());
    if let Some(party) = offered.filter(|_| result.as_ref().is_err_and(|e| !is_transient(e))) {
        context.tolerate(
            "end a refused party's conversation",
            engine::end(context, &party.conversation_id).await,
        );
    }
    result
}

/// One call of `ControlCall`.
struct Attempt<'a> {
    service: &'a Service,
    request: &'a v1::ControlCallRequest,
    user: &'a Principal,
    /// The third party, who is reserved or paid for only once, however often the rule runs.
    party: OnceCell<Consultation>,
}

impl Attempt<'_> {
    /// Returns the call after the action.
    async fn act(&self, loaded: &Loaded) -> Result<Call, Refusal> {
        let now_ms = self.service.context.now_ms();
        let mut call = loaded.read.value.clone();
        let (part, leg) = loaded.view().part_of(self.user).ok_or_else(not_on_call)?;
        match self.request.action() {
            CallAction::Leave => {
                if let Some(leg) = leg.filter(|leg| [0, leg.serial].contains(&self.request.leg)) {
                    actions::disconnect(&mut call, leg, now_ms);
                }
            }
            _ if part != Part::Agent => return Err(not_on_call()),
            CallAction::Hold => actions::set_held(&mut call, true, now_ms)?,
            CallAction::Resume => actions::set_held(&mut call, false, now_ms)?,
            CallAction::HangUp => actions::hang_up(&mut call, now_ms),
            CallAction::PauseRecording => actions::set_paused(&mut call, true, now_ms)?,
            CallAction::ResumeRecording => actions::set_paused(&mut call, false, now_ms)?,
            CallAction::CompleteTransfer => actions::complete_transfer(&mut call, now_ms)?,
            CallAction::Consult | CallAction::TransferToNumber => {
                actions::check_consultable(&call)?;
                let party = self.party.get_or_try_init(|| self.third_party(loaded)).await?;
                actions::consult(&mut call, party.clone(), now_ms)?;
            }
            CallAction::Unspecified => {}
        }
        Ok(call)
    }

    /// Checks an outside number, or offers a colleague the consultation.
    async fn third_party(&self, loaded: &Loaded) -> Result<Consultation, Refusal> {
        let context = &self.service.context;
        let request = self.request;
        let is_blind = request.action() == CallAction::TransferToNumber;
        if is_blind || request.agent.is_empty() {
            let number = dialing::check_number(self.service, "number", &request.number).await?;
            dialing::spend(context, &request.call_id, dialing::Reason::User(&self.user.name))
                .await?;
            return Ok(Consultation { number, is_blind, ..Consultation::default() });
        }
        require(request.number.is_empty(), "number", "must be empty if `agent` is set")?;
        require(request.agent != self.user.agent, "agent", "must be a colleague")?;
        let call = &loaded.read.value;
        let unique = short_hash(&[&call.id, &request.request_id]);
        let open = OpenRequest {
            thread: call.consultation_thread(&unique),
            queue: loaded.conversation.queue.clone(),
            agent: request.agent.clone(),
            synthetic: true,
            outgoing_call: true,
            ..engine::open_request(call, unique)
        };
        let conversation_id = context.api.call_as_system(&open).await?.conversation_id;
        Ok(Consultation {
            agent: request.agent.clone(),
            conversation_id,
            ..Consultation::default()
        })
    }
}
