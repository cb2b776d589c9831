//! `SimulatorService`: the customers' side of the simulated provider, and its outages.

use proto_api::v1::Refusal;
use proto_internal::raft::v1::ForwardCall;
use requests::{normalize, validate};
use service_kit::{
    CONTROL_GROUP, DAY_MS, Entity as _, ServiceContext, Stored, Transaction, not_allowed,
};

use crate::provider::{self};
use crate::stored::{Entry, Outage};
use crate::v1;

const LISTED_MAX: usize = 100;

pub(crate) struct Simulator {
    pub(crate) context: ServiceContext,
    pub(crate) is_dev: bool,
}

service_kit::declare_handlers!(|simulator: &Simulator, request, call| {
    v1::SendSimulatedMessageRequest => simulator.send(request, call).await,
    v1::ListSimulatedMessagesRequest => simulator.list(request).await,
    v1::SetSimulatedOutageRequest => simulator.set_outage(request, call).await,
});

impl Simulator {
    /// Checks that this is a development cluster, and that it has the account.
    fn admit(&self, account: &str) -> Result<(), Refusal> {
        if !self.is_dev {
            let message = "the simulator exists only under `antiphon dev`";
            return Err(not_allowed(message));
        }
        self.context.channel_account(account).map(drop)
    }

    async fn send(
        &self,
        request: &v1::SendSimulatedMessageRequest,
        call: &ForwardCall,
    ) -> Result<v1::SendSimulatedMessageResponse, Refusal> {
        self.admit(&request.account)?;
        validate::text(&request.text)?;
        let store = &self.context.store;
        let entry = Entry {
            account: request.account.clone(),
            key: format!("in-{}", request.request_id),
            address: normalize::customer(&request.address),
            display_name: request.display_name.clone(),
            from_customer: true,
            text: request.text.clone(),
            file_names: Vec::new(),
            wall_ms: self.context.now_ms(),
        };
        let rule = || async {
            // A message outlives its request's receipt.
            let writes = match store.get::<Entry>(CONTROL_GROUP, &entry.id()).await? {
                Some(_) => Transaction::default(),
                None => provider::append(&store.local_control(), &entry)?,
            };
            Ok((writes, v1::SendSimulatedMessageResponse {}))
        };
        let target = (CONTROL_GROUP, request.request_id.as_str());
        store.write(call, target, rule).await
    }

    async fn list(
        &self,
        request: &v1::ListSimulatedMessagesRequest,
    ) -> Result<v1::ListSimulatedMessagesResponse, Refusal> {
        let store = &self.context.store;
        let account = &request.account;
        self.admit(account)?;
        let outage = store.get::<Outage>(CONTROL_GROUP, account).await?;
        let key = provider::thread_key(account, &normalize::customer(&request.address));
        let found = provider::entries(&store.local_control(), &key, 0)?;
        let older = found.len().saturating_sub(LISTED_MAX);
        let message = |Stored { value, .. }: Stored<Entry>| v1::SimulatedMessage {
            id: value.key,
            from_customer: value.from_customer,
            text: value.text,
            file_names: value.file_names,
            wall_ms: value.wall_ms,
        };
        Ok(v1::ListSimulatedMessagesResponse {
            messages: found.into_iter().skip(older).map(message).collect(),
            down: outage.is_some(),
        })
    }

    async fn set_outage(
        &self,
        request: &v1::SetSimulatedOutageRequest,
        call: &ForwardCall,
    ) -> Result<v1::SetSimulatedOutageResponse, Refusal> {
        self.admit(&request.account)?;
        let rule = || async {
            let mut writes = Transaction::default();
            match request.down {
                true => writes.put(&Outage {
                    account: request.account.clone(),
                    expires_wall_ms: self.context.now_ms() + DAY_MS,
                }),
                false => writes.delete::<Outage>(&request.account),
            };
            Ok((writes, v1::SetSimulatedOutageResponse {}))
        };
        let target = (CONTROL_GROUP, request.request_id.as_str());
        self.context.store.write(call, target, rule).await
    }
}
