//! Gives the customers of another help desk's messengers their identities here.
//!
//! Invariant: an imported address is exactly the one under which the account's adapter reports the
//! customer's next message.

use std::collections::BTreeMap;

use channels::ChannelInfo;
use customers::AddressForm;
use customers::address_form::TWILIO_WHATSAPP;
use interchange::{Identity, Item};
use kit::not_allowed;
use proto_api::v1::Refusal;

use crate::Service;
use crate::source::Batch;
use crate::v1::{Import, ImportState, ItemKind, SkipReason};

/// A messenger that has an adapter here.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Messenger {
    WhatsApp,
    Sms,
    Telegram,
}

impl Messenger {
    /// Returns the usual adapter, which is one of [`interchange::MESSENGERS`].
    fn adapter(self) -> &'static str {
        match self {
            Self::WhatsApp => "whatsapp",
            Self::Sms => "twilio",
            Self::Telegram => "telegram",
        }
    }

    fn is_served_by(self, account: &ChannelInfo) -> bool {
        if account.provider_account.starts_with(TWILIO_WHATSAPP) {
            self == Self::WhatsApp
        } else {
            account.adapter == self.adapter()
        }
    }
}

/// A number or a bot of the other help desk.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Inbox {
    messenger: Messenger,
    /// Its number, the provider's ID of it and its name, as far as the source has them.
    names: Vec<String>,
}

/// Returns a name or a number without its punctuation.
fn comparable(name: &str) -> String {
    let characters = name.trim_start_matches(TWILIO_WHATSAPP).chars();
    characters.filter(|character| character.is_alphanumeric()).collect::<String>().to_lowercase()
}

impl Inbox {
    /// `names` identify it, the most reliable one first. Any of them may be empty.
    pub(crate) fn new(messenger: Messenger, names: impl IntoIterator<Item = String>) -> Self {
        let names = names.into_iter().map(|name| comparable(&name));
        Self { messenger, names: names.filter(|name| !name.is_empty()).collect() }
    }

    /// Returns what an identity has in place of its account. No account has such an ID.
    pub(crate) fn key(&self) -> String {
        format!("{:?}:{}", self.messenger, self.names.join(":"))
    }

    /// Returns the position of the account that has the inbox's number or name.
    fn position_in(&self, accounts: &[(String, ChannelInfo)]) -> Option<usize> {
        self.names.iter().find_map(|name| {
            accounts.iter().position(|(_, info)| {
                let own = [&info.provider_account, &info.public_address, &info.display_name];
                own.iter().any(|own| comparable(own) == *name)
            })
        })
    }
}

/// The channel account that receives an inbox's customers.
struct Destination {
    account: String,
    form: AddressForm,
}

pub(crate) fn identities(item: &mut Item) -> &mut [Identity] {
    match item {
        Item::Customer(customer) => &mut customer.identities,
        Item::Thread(thread) => std::slice::from_mut(&mut thread.customer),
        _ => &mut [],
    }
}

impl Service {
    /// Returns the connected account of an inbox, and lists the choice if it is a guess.
    fn connected_account(
        &self,
        inbox: &Inbox,
        batch: &mut Batch,
    ) -> Result<Option<Destination>, Refusal> {
        let mut accounts = Vec::new();
        for id in self.context.routing_config()?.channel_accounts.keys() {
            let info =
                self.channels.info(id.as_str()).filter(|info| inbox.messenger.is_served_by(info));
            accounts.extend(info.map(|info| (id.to_string(), info)));
        }
        let position = inbox.position_in(&accounts);
        let Some((account, info)) = accounts.get(position.unwrap_or(0)).cloned() else {
            return Ok(None);
        };
        if position.is_none() && accounts.len() > 1 {
            let detail = format!("no channel has its number or name, so {account} receives it");
            batch.skip(ItemKind::Unspecified, &inbox.key(), SkipReason::Incomplete, &detail);
        }
        Ok(Some(Destination { account, form: AddressForm::of(&info) }))
    }

    /// Returns an account that the admin connects later, because connecting a messenger takes its
    /// messages away from the other help desk. It is added unless the import only counts.
    async fn awaited_account(
        &self,
        import: &Import,
        messenger: Messenger,
    ) -> Result<Destination, Refusal> {
        let adapter = messenger.adapter();
        let config = self.context.routing_config()?;
        let unconnected = config.channel_accounts.iter().find(|(id, account)| {
            account.channel.as_str().split('-').next() == Some(adapter)
                && self.channels.info(id.as_str()).is_none()
        });
        let account = match unconnected {
            Some((id, _)) => id.to_string(),
            None if !self.context.channel_account(&import.account)?.residency.is_anywhere() => {
                return Err(not_allowed(format!(
                    "{} has a data residency, so add a channel of the type {adapter} with the sites \
                     that it may use",
                    import.account
                )));
            }
            None if import.state() == ImportState::Counting => import.account.clone(),
            None => self.add_account(adapter, false).await?,
        };
        let awaited = ChannelInfo { adapter: adapter.to_owned(), ..ChannelInfo::default() };
        Ok(Destination { account, form: AddressForm::of(&awaited) })
    }

    /// Replaces the inboxes in a batch's identities by channel accounts.
    ///
    /// # Errors
    /// Returns `NOT_ALLOWED` if an account is missing and cannot be added.
    pub(crate) async fn place_on_messengers(
        &self,
        import: &Import,
        batch: &mut Batch,
    ) -> Result<(), Refusal> {
        let mut destinations = BTreeMap::new();
        for inbox in std::mem::take(&mut batch.inboxes) {
            let destination = match self.connected_account(&inbox, batch)? {
                Some(connected) => connected,
                None => Box::pin(self.awaited_account(import, inbox.messenger)).await?,
            };
            destinations.insert(inbox.key(), destination);
        }
        for identity in batch.items.iter_mut().flat_map(identities) {
            if let Some(to) = destinations.get(&identity.account) {
                identity.address =
                    to.form.convert(&self.context.env.compute, &identity.address).await;
                identity.account.clone_from(&to.account);
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tickets_expect_the_adapter_of_every_messenger() {
        for messenger in [Messenger::WhatsApp, Messenger::Sms, Messenger::Telegram] {
            assert!(interchange::MESSENGERS.contains(&messenger.adapter()));
        }
    }

    #[test]
    fn number_decides_between_accounts_before_the_name() {
        let account = |number: &str, name: &str| {
            let provider_account = number.to_owned();
            let display_name = name.to_owned();
            (String::new(), ChannelInfo { provider_account, display_name, ..Default::default() })
        };
        let accounts = [account("+15550100", "Sales"), account("+15550101", "Help")];
        let inbox = |names: [&str; 2]| Inbox::new(Messenger::Sms, names.map(str::to_owned));
        assert_eq!(inbox(["+1 555 0101", "Sales"]).position_in(&accounts), Some(1));
        assert_eq!(inbox(["", "sales"]).position_in(&accounts), Some(0));
        assert_eq!(inbox(["", ""]).position_in(&accounts), None);
    }
}
