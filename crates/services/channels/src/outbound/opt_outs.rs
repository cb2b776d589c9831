//! Finds a customer's opt-outs.
//!
//! A customer opts out of a number or an app, and knows nothing of account names. An opt-out
//! therefore also applies after that number or app has moved to an account with another name.

use std::collections::BTreeMap;

use futures::future::try_join_all;
use kit::{Address, CONTROL_GROUP};
use proto_api::v1::Refusal;

use crate::model::{hash, identity, identity_id};
use crate::service::{Channels, value_or_default};
use crate::stored::{Account, OptOut, Origin};

/// The numbers or apps that are remembered for one account.
pub(crate) const FINGERPRINTS_MAX: usize = 32;

kit::entity!(|origin| Origin { kind: "channel_origin", id: origin.account.clone() });

impl Channels {
    /// Returns an account's origin once it uses `adapter` with `options`, which include the secrets.
    pub(crate) async fn next_origin(
        &self,
        account: &str,
        adapter: &str,
        options: &BTreeMap<String, String>,
    ) -> Result<Origin, Refusal> {
        let stored = self.context.store.get::<Origin>(CONTROL_GROUP, account).await?;
        let sender = self.factories.get(adapter).and_then(|factory| factory.sender_id(options));
        let latest = hash(&[adapter, &sender.unwrap_or_default()]);
        let mut fingerprints = value_or_default(stored.as_ref()).fingerprints;
        fingerprints.retain(|known| *known != latest);
        fingerprints.insert(0, latest);
        fingerprints.truncate(FINGERPRINTS_MAX);
        Ok(Origin { account: account.to_owned(), fingerprints })
    }

    /// Returns the other accounts that have had one of the origins of `account`. One that is running
    /// with the same origin is left out: it must be a sender that the adapter cannot tell apart.
    fn former_names(&self, account: &str) -> Result<Vec<String>, Refusal> {
        let control = self.context.store.local_control();
        let own = value_or_default(control.get::<Origin>(account)?.as_ref()).fingerprints;
        let mut names = Vec::new();
        for other in control.all::<Origin>()?.into_iter().map(|stored| stored.value) {
            let is_shared = other.fingerprints.iter().any(|known| own.contains(known));
            if other.account == account || !is_shared {
                continue;
            }
            let connected = control.get::<Account>(&other.account)?;
            let is_running = connected.is_some_and(|connected| !connected.value.disabled)
                && self.context.channel_account(&other.account).is_ok();
            if !is_running || other.fingerprints.first() != own.first() {
                names.push(other.account);
            }
        }
        Ok(names)
    }

    /// Returns the opt-outs that apply to any spelling of an identity, each with its cell.
    pub(crate) async fn opt_outs(&self, to: &Address) -> Result<Vec<(u32, OptOut)>, Refusal> {
        let mut accounts = self.former_names(&to.account)?;
        accounts.push(to.account.clone());
        let spellings = self.customers.spellings(to);
        let mut found = Vec::new();
        for account in accounts {
            let cells = self.context.cluster.account_cells(&account)?;
            let ids = spellings.iter().map(|one| identity_id(&identity(&account, &one.customer)));
            let ids = Vec::from_iter(ids);
            let reads =
                Vec::from_iter(ids.iter().map(|id| self.get_in::<OptOut>(cells.clone(), id)));
            found.extend(try_join_all(reads).await?.into_iter().flatten());
        }
        Ok(found)
    }
}
