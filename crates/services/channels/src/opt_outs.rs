//! Finds a customer's opt-outs.
//!
//! A customer opts out of a number or an app, and knows nothing of account names. An opt-out
//! therefore also applies after its account was removed and connected again under another name.

use channel_adapter::AdapterSpec;
use proto_api::v1::Refusal;
use service_kit::Address;

use crate::model::{hash, identity, identity_id};
use crate::service::Service;
use crate::stored::{Account, OptOut, Origin};

service_kit::entity!(|origin| Origin { kind: "channel_origin", id: origin.account.clone() });

impl Origin {
    pub(crate) fn of(account: &Account, spec: &AdapterSpec) -> Self {
        // The stored settings have no secret options.
        let options = account.settings().options;
        let required = spec.options.iter().filter(|option| option.default.is_none());
        let mut parts = vec![spec.name];
        parts.extend(required.filter_map(|option| options.get(option.name)).map(String::as_str));
        Self { account: account.name.clone(), fingerprint: hash(&parts) }
    }
}

impl Service {
    /// Returns the removed accounts that had the same origin as `account`.
    fn former_names(&self, account: &str) -> Result<Vec<String>, Refusal> {
        let control = self.context.store.local_control();
        let Some(own) = control.get::<Origin>(account)? else {
            return Ok(Vec::new());
        };
        let origins = control.all::<Origin>()?.into_iter().map(|stored| stored.value);
        let same = origins.filter(|origin| origin.fingerprint == own.value.fingerprint);
        let names = same.map(|origin| origin.account);
        Ok(names.filter(|name| self.context.channel_account(name).is_err()).collect())
    }

    /// Returns the opt-outs that apply to an identity, each with its cell.
    pub(crate) async fn opt_outs(&self, to: &Address) -> Result<Vec<(u32, OptOut)>, Refusal> {
        let mut accounts = self.former_names(&to.account)?;
        accounts.push(to.account.clone());
        let mut found = Vec::new();
        for account in accounts {
            let cells = self.context.cluster.account_cells(&account)?;
            let id = identity_id(&identity(&account, &to.customer));
            found.extend(self.get_in::<OptOut>(cells, &id).await?);
        }
        Ok(found)
    }
}
