//! The mailbox that sends mail to staff. Its server sees password links, so only admins control it.
//!
//! Invariant: the choice is part of the account's record. It therefore ends when the account is
//! deleted, and it conflicts with a concurrent change of the servers.

use std::collections::BTreeMap;

use kit::{
    CONTROL_GROUP, Entity as _, Order, Scan, Stored, Transaction, not_allowed, principal, require,
};
use ports::requests::errors::{RefusalExt as _, permission_denied};
use proto_api::v1::{Refusal, Role};
use proto_internal::raft::v1::ForwardCall;

use crate::accounts::settings::NEUTRAL_OPTIONS;
use crate::service::Channels;
use crate::stored::Account;
use crate::v1::{ChannelSettings, SetStaffMailboxRequest, SetStaffMailboxResponse};

/// The scope with which an API key acts for any customer.
const CUSTOMER_SCOPE: &str = "conversations:write";

/// Returns the options that can decide where an account's messages come from.
fn deciding_options(settings: &ChannelSettings) -> BTreeMap<&String, &String> {
    let options = settings.options.iter();
    options.filter(|(name, _)| !NEUTRAL_OPTIONS.contains(&name.as_str())).collect()
}

impl Account {
    /// Refuses a change of the staff mailbox by anyone but an admin.
    pub(crate) fn authorize_change(&self, call: &ForwardCall) -> Result<(), Refusal> {
        if !self.sends_staff_mail || principal(call)?.role() == Role::Admin {
            return Ok(());
        }
        Err(permission_denied(
            "this mailbox sends password links to staff, so only an admin can change it",
        ))
    }

    /// Lets only an admin delete an account whose webhooks can be forged. Its record is what keeps
    /// the forged conversations from looking up orders and confirming codes.
    pub(crate) fn authorize_deletion(&self, call: &ForwardCall) -> Result<(), Refusal> {
        if !self.has_forgeable_senders || principal(call)?.role() == Role::Admin {
            return Ok(());
        }
        Err(permission_denied(
            "an API key has connected this channel, so only an admin can delete it; disable it instead",
        ))
    }
}

impl Channels {
    async fn accounts(&self) -> Result<Vec<Stored<Account>>, Refusal> {
        self.context.store.scan_all(CONTROL_GROUP, Scan::prefix(Account::KIND, Order::Id, "")).await
    }

    /// Returns true if an account is the staff mailbox, according to the local replica.
    pub(crate) fn sends_staff_mail(&self, account: &str) -> bool {
        self.control::<Account>(account).is_some_and(|account| account.sends_staff_mail)
    }

    /// Notes who gives an account new settings, before they replace the stored ones. The cluster's
    /// first mailbox becomes the staff mailbox if an admin connects it.
    pub(crate) async fn note_connection(
        &self,
        call: &ForwardCall,
        account: &mut Account,
        settings: &ChannelSettings,
    ) -> Result<(), Refusal> {
        let before = account.settings();
        let is_new_adapter = before.adapter != settings.adapter;
        let caller = principal(call)?;
        if caller.role() != Role::Admin {
            account.is_connected_by_key |= is_new_adapter || before.options != settings.options;
            if is_new_adapter || deciding_options(&before) != deciding_options(settings) {
                account.has_forgeable_senders |= !caller.has_scope(CUSTOMER_SCOPE);
            }
            return Ok(());
        }
        let mut secrets = account.secret_options.iter();
        if is_new_adapter || secrets.all(|name| settings.options.contains_key(name)) {
            account.is_connected_by_key = false;
            account.has_forgeable_senders = false;
        }
        if !self.exchanges_mail(settings.clone()) {
            account.sends_staff_mail = false;
        } else if is_new_adapter {
            let accounts = self.accounts().await?;
            if !accounts.iter().any(|other| self.exchanges_mail(other.value.settings())) {
                account.sends_staff_mail = true;
            }
        }
        Ok(())
    }

    /// Handles `SetStaffMailbox`.
    pub(crate) async fn set_staff_mailbox(
        &self,
        request: &SetStaffMailboxRequest,
        call: &ForwardCall,
    ) -> Result<SetStaffMailboxResponse, Refusal> {
        let rule = || async {
            let accounts = self.accounts().await?;
            if !request.account.is_empty() {
                self.check_choice(&accounts, &request.account)?;
            }
            let mut writes = Transaction::default();
            for stored in &accounts {
                let sends_staff_mail = stored.value.name == request.account;
                if sends_staff_mail != stored.value.sends_staff_mail {
                    writes.update(stored, &Account { sends_staff_mail, ..stored.value.clone() });
                } else if self.exchanges_mail(stored.value.settings()) {
                    writes.require_unchanged(stored);
                }
            }
            writes.use_reserve();
            Ok((writes, ()))
        };
        self.context.store.write(call, CONTROL_GROUP, &request.request_id, rule).await?;
        Ok(SetStaffMailboxResponse {
            channel: crate::accounts::settings::written(self, &request.account).await?.channel,
        })
    }

    fn check_choice(&self, accounts: &[Stored<Account>], name: &str) -> Result<(), Refusal> {
        self.context.channel_account(name)?;
        let chosen =
            accounts.iter().map(|stored| &stored.value).find(|account| account.name == name);
        let is_mailbox = chosen.is_some_and(|account| self.exchanges_mail(account.settings()));
        require(is_mailbox, "account", "must be a connected mailbox")?;
        if chosen.is_some_and(|account| account.is_connected_by_key) {
            let message = format!(
                "an API key has set the servers of {name}; check them, and connect it again first"
            );
            return Err(not_allowed(message).with("cause", "connectedByKey"));
        }
        Ok(())
    }
}
