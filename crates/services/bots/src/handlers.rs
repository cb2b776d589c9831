//! The RPCs of `BotService`.

use std::sync::Arc;

use proto_api::v1::{
    ConversationState, ErrorReason, GetConversationRequest, GetTranscriptRequest, Refusal,
};
use proto_internal::raft::v1::ForwardCall;
use requests::errors::{RefusalExt as _, field_invalid, no_routing_config, not_found, refusal};
use requests::methods::Handlers;
use requests::validate;
use service_kit::{CONTROL_GROUP, Entity, Order, Scan, Transaction};
use types::ids::AccountId;

use crate::model::Dialogue;
use crate::stored::{BotAccount, Reason, Session, Settings, Sweep};
use crate::turn::new_session;
use crate::{Service, external, settings, v1};

pub(crate) fn declare(handlers: &mut Handlers<Arc<Service>>) {
    handlers.add::<v1::ListBotsRequest>(|service, _, _| Box::pin(service.list()));
    handlers
        .add::<v1::SetBotRequest>(|service, request, call| Box::pin(service.set(request, call)));
    handlers.add::<v1::DeleteBotRequest>(|service, request, call| {
        Box::pin(service.delete(request, call))
    });
    handlers.add::<v1::GetBotChoicesRequest>(|service, request, call| {
        Box::pin(service.choices(request, call))
    });
    handlers.add::<v1::HandOffConversationRequest>(|service, request, call| {
        Box::pin(service.hand_off(request, call))
    });
}

impl Service {
    async fn list(&self) -> Result<v1::ListBotsResponse, Refusal> {
        let mut bots = Vec::new();
        let mut scan = Scan::prefix(Settings::KIND, Order::Id, "");
        loop {
            let page = (self.context.store).scan::<Settings>(CONTROL_GROUP, scan.clone());
            let page = page.await?;
            bots.extend(page.items.into_iter().map(|stored| v1::AccountBot {
                account: stored.value.account,
                bot: stored.value.bot,
                revision: stored.revision,
            }));
            scan.cursor = page.next_cursor;
            if scan.cursor.is_empty() {
                return Ok(v1::ListBotsResponse { bots });
            }
        }
    }

    fn check_account(&self, account: &str) -> Result<(), Refusal> {
        let config = (self.context.cluster.routing_config()).ok_or_else(no_routing_config)?;
        if AccountId::new(account).is_ok_and(|id| config.channel_accounts.contains_key(&id)) {
            return Ok(());
        }
        let message = format!("the channel account {account} is not in the routing configuration");
        Err(refusal(ErrorReason::AccountNotFound, message).with("account", account))
    }

    /// Returns the writes that enable or disable an account's bot, and start a sweep.
    fn switch(&self, account: &str, is_enabled: bool) -> Transaction {
        let mut writes = Transaction::default();
        let now_ms = self.now_ms();
        match is_enabled {
            true => writes.put(&BotAccount { account: account.to_owned() }),
            false => writes.delete::<BotAccount>(account),
        };
        writes.put(&Sweep { due_wall_ms: now_ms, changed_wall_ms: now_ms });
        writes
    }

    async fn set(
        &self,
        request: &v1::SetBotRequest,
        call: &ForwardCall,
    ) -> Result<v1::SetBotResponse, Refusal> {
        let account = &request.account;
        let store = &self.context.store;
        validate::name("account", account)?;
        let bot = (request.bot.as_ref()).ok_or_else(|| field_invalid("bot", "is required"))?;
        settings::check(bot)?;
        let settings = Settings { account: account.clone(), bot: Some(bot.clone()) };
        let rule = || async {
            self.check_account(account)?;
            // Disabling a bot must work even if its host or its secret is gone.
            if bot.enabled && bot.is_external() {
                external::check(&self.context, bot).await?;
            }
            let read = store.get::<Settings>(CONTROL_GROUP, account).await?;
            if read.as_ref().map_or(0, |read| read.revision) != request.revision {
                let message = "the bot has changed since it was read; read it and try again";
                return Err(refusal(ErrorReason::Conflict, message));
            }
            let mut writes = self.switch(account, bot.enabled);
            writes.create_or_update(read.as_ref(), &settings);
            if read.is_some() && !bot.enabled {
                writes.use_reserve();
            }
            Ok((writes, v1::SetBotResponse {}))
        };
        let target = (CONTROL_GROUP, request.request_id.as_str());
        store.write(call, target, rule).await
    }

    async fn delete(
        &self,
        request: &v1::DeleteBotRequest,
        call: &ForwardCall,
    ) -> Result<v1::DeleteBotResponse, Refusal> {
        let account = &request.account;
        let store = &self.context.store;
        validate::name("account", account)?;
        let rule = || async {
            let read = store.get::<Settings>(CONTROL_GROUP, account).await?;
            let read = read.ok_or_else(|| not_found(Settings::KIND, account))?;
            let mut writes = self.switch(account, false);
            writes.require_unchanged(&read).delete::<Settings>(account);
            Ok((writes, v1::DeleteBotResponse {}))
        };
        let target = (CONTROL_GROUP, request.request_id.as_str());
        store.write(call, target, rule).await
    }

    async fn choices(
        &self,
        request: &v1::GetBotChoicesRequest,
        call: &ForwardCall,
    ) -> Result<v1::GetBotChoicesResponse, Refusal> {
        let id = validate::conversation(&request.conversation_id)?;
        let read = GetTranscriptRequest {
            conversation_id: id.to_string(),
            page_size: 1,
            ..GetTranscriptRequest::default()
        };
        // The engine decides whether the caller may see the conversation.
        self.context.api.call_as_caller(&read, call).await?;
        let session = (self.context.store).get::<Session>(id.cell.0, &read.conversation_id);
        let choices = session.await?.into_iter().flat_map(|stored| stored.value.choices);
        Ok(v1::GetBotChoicesResponse { choices: choices.map(|choice| choice.label).collect() })
    }

    async fn hand_off(
        &self,
        request: &v1::HandOffConversationRequest,
        call: &ForwardCall,
    ) -> Result<v1::HandOffConversationResponse, Refusal> {
        use ConversationState::{Abandoned, Bot, Closed, WrapUp};
        let id = validate::conversation(&request.conversation_id)?;
        let read = GetConversationRequest { conversation_id: id.to_string() };
        // This applies a supervisor's site and queue limits.
        let found = self.context.api.call_as_caller(&read, call).await?;
        let conversation = found.conversation.unwrap_or_default();
        if matches!(conversation.state(), WrapUp | Closed | Abandoned) {
            let message = format!("conversation {id} has ended");
            return Err(refusal(ErrorReason::ConversationClosed, message));
        }
        if conversation.state() == Bot {
            let stored = (self.context.store).get::<Session>(id.cell.0, &read.conversation_id);
            let stored = stored.await?.map(|stored| stored.value);
            let mut session = stored.unwrap_or_else(|| new_session(&conversation));
            session.farewell.clear();
            let mut dialogue = Dialogue {
                bot: &v1::Bot::default(),
                session: &mut session,
                is_closed: self.closure(&conversation.queue).is_some(),
            };
            dialogue.leave(Reason::Supervisor);
            self.end(id.cell.0, &conversation, session, false).await?;
        }
        Ok(v1::HandOffConversationResponse {})
    }
}
