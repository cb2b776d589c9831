//! `SimulatorService`: the customers' side of the simulated provider, and its outages.

use kit::{CONTROL_GROUP, DAY_MS, Entity as _, ServiceContext, Transaction, not_allowed};
use ports::requests::{normalize, validate};
use proto_api::v1::Refusal;
use proto_internal::raft::v1::ForwardCall;

use crate::stored::{Entry, Outage};
use crate::{mail, provider, v1};

const LISTED_MAX: usize = 100;

pub(crate) struct Simulator {
    pub(crate) context: ServiceContext,
    pub(crate) is_dev: bool,
}

kit::declare_handlers!(|simulator: &Simulator, request, call| {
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

    /// Returns a customer's message, which is a mail if it comes from an email address.
    async fn entry(&self, request: &v1::SendSimulatedMessageRequest) -> Result<Entry, Refusal> {
        let is_mail = request.address.contains('@');
        let has_mail_content =
            [&request.subject, &request.html, &request.raw].iter().any(|field| !field.is_empty());
        if !(is_mail && has_mail_content) {
            validate::text(&request.text)?;
        }
        let entry = Entry {
            account: request.account.clone(),
            key: format!("in-{}", request.request_id),
            address: normalize::customer(&request.address),
            display_name: request.display_name.clone(),
            from_customer: true,
            text: request.text.clone(),
            wall_ms: self.context.now_ms(),
            ..Entry::default()
        };
        if !is_mail {
            return Ok(entry);
        }
        let seen =
            provider::seen_by(&self.context.store.local_control(), &entry.account, &entry.address)?;
        let earlier = Vec::from_iter(seen.into_iter().filter_map(|message| message.mail));
        let request = request.clone();
        Ok(self.context.env.compute.run(move || mail::receive(entry, &request, &earlier)).await)
    }

    async fn send(
        &self,
        request: &v1::SendSimulatedMessageRequest,
        call: &ForwardCall,
    ) -> Result<v1::SendSimulatedMessageResponse, Refusal> {
        self.admit(&request.account)?;
        let store = &self.context.store;
        let entry = self.entry(request).await?;
        let rule = || async {
            // A message outlives its request's receipt.
            let writes = match store.get::<Entry>(CONTROL_GROUP, &entry.id()).await? {
                Some(_) => Transaction::default(),
                None => provider::append(&store.local_control(), &entry)?,
            };
            Ok((writes, v1::SendSimulatedMessageResponse {}))
        };
        store.write(call, CONTROL_GROUP, &request.request_id, rule).await
    }

    async fn list(
        &self,
        request: &v1::ListSimulatedMessagesRequest,
    ) -> Result<v1::ListSimulatedMessagesResponse, Refusal> {
        let store = &self.context.store;
        let account = &request.account;
        self.admit(account)?;
        let outage = store.get::<Outage>(CONTROL_GROUP, account).await?;
        let address = normalize::customer(&request.address);
        let found = provider::seen_by(&store.local_control(), account, &address)?;
        let older = found.len().saturating_sub(LISTED_MAX);
        let message = |entry: Entry| v1::SimulatedMessage {
            id: entry.key,
            from_customer: entry.from_customer,
            text: entry.text,
            file_names: entry.file_names,
            wall_ms: entry.wall_ms,
            mail: entry.mail,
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
            if request.down {
                writes.put(&Outage {
                    account: request.account.clone(),
                    expires_wall_ms: self.context.now_ms() + DAY_MS,
                });
            } else {
                writes.delete::<Outage>(&request.account);
            }
            Ok((writes, v1::SetSimulatedOutageResponse {}))
        };
        self.context.store.write(call, CONTROL_GROUP, &request.request_id, rule).await
    }
}
