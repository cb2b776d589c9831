//! The RPCs of `BotService`.

use std::sync::Arc;

use kit::{
    CONTROL_GROUP, Entity as _, NamedSecret, Order, Scan, Transaction, authorize_private_host,
    check_revision, has_ended, locate_conversation,
};
use ports::requests::errors::refusal;
use proto_api::v1::{ConversationState, ErrorReason, GetTranscriptRequest, Refusal};
use proto_internal::raft::v1::ForwardCall;

use crate::bots::llm::mcp;
use crate::bots::model::Dialogue;
use crate::bots::stored::{BotAccount, Reason, Session, Settings, Sweep};
use crate::bots::turn::new_session;
use crate::bots::{Service, external, settings, v1};

kit::declare_handlers!(|service: &Arc<Service>, request, call| {
    v1::ListBotsRequest => service.list().await,
    v1::SetBotRequest => service.set(request, call).await,
    v1::DeleteBotRequest => service.delete(request, call).await,
    v1::ListMcpToolsRequest => service.list_mcp_tools(request, call).await,
    v1::TestBotRequest => Box::pin(service.test(request)).await,
    v1::GetBotChoicesRequest => service.choices(request, call).await,
    v1::HandOffConversationRequest where cell = kit::conversation_cell(&request.conversation_id)
        => service.hand_off(request, call).await,
});

impl Service {
    async fn list(&self) -> Result<v1::ListBotsResponse, Refusal> {
        let scan = Scan::prefix(Settings::KIND, Order::Id, "");
        let all = self.context.store.scan_all::<Settings>(CONTROL_GROUP, scan).await?;
        let bots = all.into_iter().map(|stored| v1::AccountBot {
            account: stored.value.account,
            bot: stored.value.bot,
            revision: stored.revision,
        });
        Ok(v1::ListBotsResponse { bots: bots.collect() })
    }

    /// Returns the writes that enable or disable an account's bot, and start a sweep.
    fn switch(&self, account: &str, is_enabled: bool) -> Transaction {
        let mut writes = Transaction::default();
        let now_ms = self.context.now_ms();
        if is_enabled {
            writes.put(&BotAccount { account: account.to_owned() });
        } else {
            writes.delete::<BotAccount>(account);
        }
        writes.put(&Sweep { due_wall_ms: now_ms, changed_wall_ms: now_ms });
        writes
    }

    /// Checks the servers that a bot calls, and that the caller may choose them. Disabling a bot must
    /// work even if a host or a secret is gone.
    async fn check_servers(
        &self,
        call: &ForwardCall,
        before: Option<&v1::Bot>,
        bot: &v1::Bot,
    ) -> Result<(), Refusal> {
        let is_unchanged = before.is_some_and(|before| before.has_same_server(bot));
        authorize_private_host(call, bot.allow_private_host, is_unchanged)?;
        if bot.is_external() {
            let secret = NamedSecret::authorize(call, &bot.secret_name, is_unchanged)?;
            if bot.enabled {
                external::check(&self.context, bot, secret).await?;
            }
        }
        let stored = before.map(|before| before.mcp_servers.as_slice()).unwrap_or_default();
        for server in &bot.mcp_servers {
            let is_covered = stored.iter().any(|stored| stored.covers(server));
            authorize_private_host(call, server.allow_private_host, is_covered)?;
            let secret = NamedSecret::authorize(call, &server.secret_name, is_covered)?;
            if bot.enabled {
                mcp::check_server(&self.context, "bot.mcp_servers", server, secret).await?;
            }
        }
        Ok(())
    }

    async fn set(
        &self,
        request: &v1::SetBotRequest,
        call: &ForwardCall,
    ) -> Result<v1::SetBotResponse, Refusal> {
        let account = &request.account;
        let store = &self.context.store;
        let bot = &request.bot.clone().unwrap_or_default();
        settings::check(bot)?;
        let settings = Settings { account: account.clone(), bot: Some(bot.clone()) };
        let rule = || async {
            self.context.channel_account(account)?;
            let read = store.get::<Settings>(CONTROL_GROUP, account).await?;
            let before = read.as_ref().and_then(|read| read.value.bot.as_ref());
            self.check_servers(call, before, bot).await?;
            check_revision(
                Settings::KIND,
                read.as_ref().map_or(0, |read| read.revision),
                request.revision,
            )?;
            let mut writes = self.switch(account, bot.enabled);
            writes.create_or_update(read.as_ref(), &settings);
            if read.is_some() && !bot.enabled {
                writes.use_reserve();
            }
            Ok((writes, ()))
        };
        store.write(call, CONTROL_GROUP, &request.request_id, rule).await?;
        let shown = store.read_back(self.list()).await?;
        Ok(v1::SetBotResponse {
            bot: shown.bots.into_iter().find(|shown| shown.account == *account),
        })
    }

    async fn delete(
        &self,
        request: &v1::DeleteBotRequest,
        call: &ForwardCall,
    ) -> Result<v1::DeleteBotResponse, Refusal> {
        let account = &request.account;
        let store = &self.context.store;
        let rule = || async {
            let read = store.existing::<Settings>(CONTROL_GROUP, account).await?;
            let mut writes = self.switch(account, false);
            writes.require_unchanged(&read).delete::<Settings>(account);
            Ok((writes, v1::DeleteBotResponse {}))
        };
        store.write(call, CONTROL_GROUP, &request.request_id, rule).await
    }

    async fn choices(
        &self,
        request: &v1::GetBotChoicesRequest,
        call: &ForwardCall,
    ) -> Result<v1::GetBotChoicesResponse, Refusal> {
        let (cell, id) = locate_conversation(&request.conversation_id)?;
        let read = GetTranscriptRequest {
            conversation_id: id.clone(),
            page_size: 1,
            ..GetTranscriptRequest::default()
        };
        // The engine decides whether the caller may see the conversation.
        self.context.api.call_as_caller(&read, call).await?;
        let session = self.context.store.get::<Session>(cell, &id);
        let choices = session.await?.into_iter().flat_map(|stored| stored.value.choices);
        Ok(v1::GetBotChoicesResponse { choices: choices.map(|choice| choice.label).collect() })
    }

    async fn hand_off(
        &self,
        request: &v1::HandOffConversationRequest,
        call: &ForwardCall,
    ) -> Result<v1::HandOffConversationResponse, Refusal> {
        let (cell, id) = locate_conversation(&request.conversation_id)?;
        // This applies a supervisor's site and queue limits.
        let conversation = self.context.api.conversation_as_caller(&id, call).await?;
        if has_ended(conversation.state()) {
            let message = format!("conversation {id} has ended");
            return Err(refusal(ErrorReason::ConversationClosed, message));
        }
        if conversation.state() == ConversationState::Bot {
            let stored = self.context.store.get::<Session>(cell, &id);
            let stored = stored.await?.map(|stored| stored.value);
            let mut session = stored.unwrap_or_else(|| new_session(&conversation));
            session.farewell.clear();
            let mut dialogue = Dialogue {
                bot: &v1::Bot::default(),
                session: &mut session,
                is_closed: self.is_closed(&conversation.queue),
                said: &[],
            };
            dialogue.leave(Reason::Supervisor);
            self.end(cell, &conversation, session, false).await?;
        }
        Ok(v1::HandOffConversationResponse {})
    }
}
