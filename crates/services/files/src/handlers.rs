//! Issues signed paths to callers who may write to or read a conversation.

use std::sync::Arc;

use kit::block_list::visitor_block_ids;
use kit::{Address, Entity as _, MINUTE_MS, principal};
use ports::requests::errors::{internal, not_found, permission_denied, refusal};
use ports::requests::validate;
use proto_api::v1::{
    ConversationSummary, ErrorReason, GetTranscriptRequest, Principal, Refusal, Role,
    SupervisorServiceGetTranscriptRequest,
};
use proto_internal::raft::v1::ForwardCall;

use crate::stored::{File, Grant};
use crate::{Files, v1};

/// How long a path is valid.
pub(crate) const PATH_MS: u64 = 10 * MINUTE_MS;

kit::declare_handlers!(|service: &Arc<Files>, request, call| {
    v1::CreateUploadRequest => service.create_upload(request, call).await,
    v1::CreateUploadCheckRequest => crate::upload_check::create(service),
    v1::GetDownloadRequest => service.get_download(request, call).await,
});

fn customer(caller: &Principal) -> Address {
    Address { account: caller.account.clone(), customer: caller.name.clone() }
}

impl Files {
    async fn create_upload(
        &self,
        request: &v1::CreateUploadRequest,
        call: &ForwardCall,
    ) -> Result<v1::CreateUploadResponse, Refusal> {
        let caller = principal(call)?;
        let is_customer = caller.role() == Role::Customer;
        // A token from a resume link reaches only its conversation.
        let conversation_id = if request.conversation_id.is_empty() {
            &caller.conversation_id
        } else {
            &request.conversation_id
        };
        let owner = if is_customer && conversation_id.is_empty() {
            customer(caller)
        } else {
            Address::of(&self.writable(conversation_id, call).await?)
        };
        self.settings()?.check_size(request.size_bytes)?;
        let path = self.sign(&Grant {
            owner: Some(self.uploading_owner(&owner)?),
            expires_wall_ms: self.context.now_ms() + PATH_MS,
            attachment_id: String::new(),
            name: request.name.clone(),
            size_bytes: request.size_bytes,
            block_ids: if is_customer {
                visitor_block_ids(&owner, caller.verified)
            } else {
                Vec::new()
            },
            is_customer,
            is_anonymous: is_customer && !caller.verified,
            is_inbound: false,
            is_unclaimed: true,
            is_draft: false,
            conversation_id: conversation_id.clone(),
            network_group: 0,
            uploader: if is_customer { String::new() } else { caller.label() },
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
        // A file that has a conversation is claimed by its ticket, or when it would expire.
        if file.lacks_conversation() {
            self.claim(cell, &owner.hash, &request.conversation_id).await?;
        }
        let caller = principal(call)?;
        // The scopes of this RPC show transcripts, and not what else a ticket keeps.
        let is_allowed = if caller.role() == Role::Integration {
            file.uploaders.contains(&caller.label())
        } else {
            self.may_read(caller, &file).await?
        };
        // The file may have no ticket yet, and a guest reads a transcript without its ticket.
        if !is_allowed && !self.sent_files(&request.conversation_id).await?.contains(&file.sha256) {
            return Err(not_found(File::KIND, &request.attachment_id));
        }
        let is_customer = caller.role() == Role::Customer;
        let path = self.sign(&Grant {
            owner: Some(owner),
            expires_wall_ms: self.context.now_ms() + PATH_MS,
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
        let missing = || internal("the response has no conversation");
        Ok(Address::of(&found.conversation.ok_or_else(missing)?))
    }

    /// Returns an open conversation to which the caller may write.
    async fn writable(&self, id: &str, call: &ForwardCall) -> Result<ConversationSummary, Refusal> {
        let caller = principal(call)?;
        let api = &self.context.api;
        validate::conversation(id)?;
        let is_customer = caller.role() == Role::Customer;
        let found = if is_customer {
            self.readable(id, call).await?;
            api.conversation_as_system(id).await?
        } else {
            api.conversation_as_caller(id, call).await?
        };
        if !is_customer && !self.context.manages(caller, &found) {
            let message = "only the conversation's agent and its supervisors can add files";
            return Err(permission_denied(message));
        }
        if found.ended_wall_ms != 0 {
            let message = "the conversation has ended";
            return Err(refusal(ErrorReason::ConversationClosed, message));
        }
        Ok(found)
    }
}
