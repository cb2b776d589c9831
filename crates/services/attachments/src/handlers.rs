//! Issues signed paths to callers who may write to or read a conversation.

use std::sync::Arc;

use proto_api::v1::{
    ConversationState, ConversationSummary, ErrorReason, GetConversationRequest,
    GetTranscriptRequest, Principal, Refusal, Role, SupervisorServiceGetTranscriptRequest,
};
use proto_internal::raft::v1::ForwardCall;
use requests::errors::{internal, permission_denied, refusal};
use requests::methods::Handlers;
use requests::validate;
use service_kit::{Address, agent_profile, principal};

use crate::stored::Grant;
use crate::{Attachments, MINUTE_MS, content, v1};

/// How long a path is valid.
const PATH_MS: u64 = 10 * MINUTE_MS;

pub(crate) fn declare(handlers: &mut Handlers<Arc<Attachments>>) {
    handlers.add::<v1::CreateUploadRequest>(|service, request, call| {
        Box::pin(service.create_upload(request, call))
    });
    handlers.add::<v1::GetDownloadRequest>(|service, request, call| {
        Box::pin(service.get_download(request, call))
    });
}

/// Returns the owner of a conversation's files.
pub(crate) fn owner_of(conversation: &ConversationSummary) -> Address {
    Address { account: conversation.account.clone(), customer: conversation.customer.clone() }
}

fn customer(caller: &Principal) -> Address {
    Address { account: caller.account.clone(), customer: caller.name.clone() }
}

fn required(found: Option<ConversationSummary>) -> Result<ConversationSummary, Refusal> {
    found.ok_or_else(|| internal("the response has no conversation"))
}

impl Attachments {
    async fn create_upload(
        &self,
        request: &v1::CreateUploadRequest,
        call: &ForwardCall,
    ) -> Result<v1::CreateUploadResponse, Refusal> {
        let caller = principal(call)?;
        validate::max_bytes("name", &request.name, content::NAME_BYTES_MAX)?;
        let is_customer = caller.role() == Role::Customer;
        // A token from a resume link reaches only its conversation.
        let conversation_id = match request.conversation_id.is_empty() {
            true => &caller.conversation_id,
            false => &request.conversation_id,
        };
        let is_unclaimed = is_customer && conversation_id.is_empty();
        let owner = match is_unclaimed {
            true => customer(caller),
            false => owner_of(&self.writable(conversation_id, call).await?),
        };
        self.settings()?.check_size(request.size_bytes)?;
        let path = self.sign(&Grant {
            owner: Some(self.uploading_owner(&owner)?),
            expires_wall_ms: self.now_ms() + PATH_MS,
            attachment_id: String::new(),
            name: request.name.clone(),
            size_bytes: request.size_bytes,
            is_customer,
            is_anonymous: is_customer && !caller.verified,
            is_unclaimed,
        });
        Ok(v1::CreateUploadResponse { path })
    }

    async fn get_download(
        &self,
        request: &v1::GetDownloadRequest,
        call: &ForwardCall,
    ) -> Result<v1::GetDownloadResponse, Refusal> {
        let owner = self.readable(&request.conversation_id, call).await?;
        let owner = self.owner(&owner)?;
        let (cell, file) = self.find(&owner, &request.attachment_id).await?;
        if file.is_unclaimed {
            self.claim(cell, &owner.hash).await?;
        }
        let caller = principal(call)?;
        let is_customer = caller.role() == Role::Customer;
        let path = self.sign(&Grant {
            owner: Some(owner),
            expires_wall_ms: self.now_ms() + PATH_MS,
            attachment_id: file.sha256,
            is_customer,
            is_anonymous: is_customer && !caller.verified,
            ..Grant::default()
        });
        Ok(v1::GetDownloadResponse { path })
    }

    /// Returns the owner of a conversation's files, if the engine shows its transcript to the caller.
    async fn readable(&self, id: &str, call: &ForwardCall) -> Result<Address, Refusal> {
        let caller = principal(call)?;
        let api = &self.context.api;
        validate::conversation(id)?;
        if caller.role() == Role::Customer {
            let request = GetTranscriptRequest {
                conversation_id: id.to_owned(),
                page_size: 1,
                ..Default::default()
            };
            api.call_as_caller(&request, call).await?;
            return Ok(customer(caller));
        }
        let request = SupervisorServiceGetTranscriptRequest {
            conversation_id: id.to_owned(),
            page_size: 1,
            ..Default::default()
        };
        let found = api.call_as_caller(&request, call).await?;
        Ok(owner_of(&required(found.conversation)?))
    }

    /// Returns an open conversation to which the caller may write.
    async fn writable(&self, id: &str, call: &ForwardCall) -> Result<ConversationSummary, Refusal> {
        let caller = principal(call)?;
        let api = &self.context.api;
        validate::conversation(id)?;
        let request = GetConversationRequest { conversation_id: id.to_owned() };
        let found = if caller.role() == Role::Customer {
            self.readable(id, call).await?;
            api.call_as_system(&request).await?
        } else {
            api.call_as_caller(&request, call).await?
        };
        let found = required(found.conversation)?;
        let is_agent = !caller.agent.is_empty()
            && caller.agent == found.agent
            && found.state() != ConversationState::Offered;
        let has_role = match caller.role() {
            Role::Admin | Role::Integration | Role::Customer => true,
            Role::Supervisor => self.is_within_limits(caller, &found),
            Role::Agent | Role::Unspecified => false,
        };
        if !is_agent && !has_role {
            let message = "only the conversation's agent and its supervisors can add files";
            return Err(permission_denied(message));
        }
        if found.ended_wall_ms != 0 {
            let message = "the conversation has ended";
            return Err(refusal(ErrorReason::ConversationClosed, message));
        }
        Ok(found)
    }

    /// Returns true if the conversation is in one of the supervisor's queues, and it or its agent
    /// belongs to one of their sites.
    fn is_within_limits(&self, supervisor: &Principal, found: &ConversationSummary) -> bool {
        let allows = |limit: &[String], name: &str| {
            limit.is_empty() || limit.iter().any(|allowed| allowed == name)
        };
        let config = self.context.cluster.routing_config();
        let agent = (config.as_deref()).and_then(|config| agent_profile(config, &found.agent));
        allows(&supervisor.queues, &found.queue)
            && (allows(&supervisor.sites, &found.site)
                || agent.is_some_and(|agent| allows(&supervisor.sites, agent.site.as_str())))
    }
}
