//! Keeps erased customers out of an import.
//!
//! An address counts as erased if it has a tombstone on its own account, in any spelling, or on any
//! mailbox. Its profile and threads are skipped, and so are its mails and its name in other customers' threads.
//! A customer of an API also counts as erased if their ID there has a tombstone.

use std::collections::BTreeSet;

use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use interchange::{Author, Item, Mailbox, Thread, source_key};
use kit::recovery::erasures::Tombstone;
use kit::{Address, Entity as _, Order, Scan};
use ports::requests::normalize;
use ports::requests::shared_records::customer_records::identity_id;
use proto_api::v1::Refusal;

use crate::Service;
use crate::job::Tally;
use crate::prepare::{describe, listed_id};
use crate::v1::{ItemKind, SkipReason};

const CONCURRENT_LOOKUPS: usize = 64;

fn on_account(account: &str, mailbox: &Mailbox) -> Address {
    Address { account: account.to_owned(), customer: normalize::customer(&mailbox.address) }
}

/// Returns the source's ID of the customer that an item belongs to, if it has one.
fn source_id(item: &Item) -> Option<&str> {
    let id = match item {
        Item::Customer(customer) => &customer.source_id,
        Item::Thread(thread) => &thread.customer_source_id,
        _ => return None,
    };
    Some(id.as_str()).filter(|id| !id.is_empty())
}

/// Returns the identities of the customer that an item belongs to.
fn owners(item: &Item) -> Vec<Address> {
    match item {
        Item::Customer(customer) => {
            customer.identities.iter().map(|identity| identity.to_address()).collect()
        }
        Item::Thread(thread) => vec![thread.customer.to_address()],
        _ => Vec::new(),
    }
}

fn participants(thread: &Thread) -> impl Iterator<Item = Address> {
    let mails = thread.messages.iter().filter_map(|message| message.mail.as_ref());
    let mailboxes = mails.flat_map(|mail| mail.from.iter().chain(&mail.to).chain(&mail.cc));
    mailboxes.map(|mailbox| on_account(&thread.customer.account, mailbox))
}

fn remove_participants(thread: &mut Thread, erased: &BTreeSet<Address>, tally: &mut Tally) {
    let id = listed_id(thread);
    let account = thread.customer.account.clone();
    let is_erased = |mailbox: &Mailbox| erased.contains(&on_account(&account, mailbox));
    for mut message in std::mem::take(&mut thread.messages) {
        if let Some(mail) = &mut message.mail {
            if message.author == Author::Customer && mail.from.as_ref().is_some_and(is_erased) {
                tally.skip(ItemKind::Message, &id, SkipReason::Erased, "");
                continue;
            }
            mail.to.retain(|mailbox| !is_erased(mailbox));
            mail.cc.retain(|mailbox| !is_erased(mailbox));
        }
        thread.messages.push(message);
    }
}

impl Service {
    /// Returns the cells that have a tombstone. In a new cluster, this saves every lookup.
    async fn cells_with_tombstones(&self) -> Result<Vec<u32>, Refusal> {
        let store = &self.context.store;
        let any = Scan { limit: 1, ..Scan::prefix(Tombstone::KIND, Order::Id, "") };
        let answers = store.ask_cells(|cell| store.scan::<Tombstone>(cell, any.clone())).await;
        answers.require_all()?;
        let pages = answers.cells.into_iter().zip(answers.found);
        Ok(pages.filter(|(_, page)| !page.items.is_empty()).map(|(cell, _)| cell).collect())
    }

    fn mailboxes(&self) -> Result<Vec<String>, Refusal> {
        let config = self.context.routing_config()?;
        let accounts = config.channel_accounts.keys().map(|account| account.to_string());
        let is_mailbox =
            |account: &String| self.channels.info(account).is_some_and(|info| info.is_email);
        Ok(accounts.filter(is_mailbox).collect())
    }

    /// Returns an identity if it is erased. Only `cells` have tombstones.
    async fn if_erased(
        &self,
        identity: Address,
        mailboxes: &[String],
        cells: &[u32],
    ) -> Result<Option<Address>, Refusal> {
        let cluster = &self.context.cluster;
        let on_mailbox =
            |account: &String| Address { account: account.clone(), ..identity.clone() };
        let mut names = BTreeSet::from_iter(mailboxes.iter().map(on_mailbox));
        names.extend(self.customers.spellings(&identity));
        for Address { account, customer } in names {
            let id = identity_id(&account, &customer);
            let mut own = cluster.account_cells(&account)?;
            own.retain(|cell| cells.contains(cell));
            for cell in own {
                if self.context.store.get::<Tombstone>(cell, &id).await?.is_some() {
                    return Ok(Some(identity));
                }
            }
        }
        Ok(None)
    }

    /// Returns a customer's ID at the source if they are erased. Only `cells` have tombstones.
    async fn if_erased_at_source(
        &self,
        source_id: String,
        cells: &[u32],
    ) -> Result<Option<String>, Refusal> {
        for cell in cells {
            if self.context.store.get::<Tombstone>(*cell, &source_key(&source_id)).await?.is_some()
            {
                return Ok(Some(source_id));
            }
        }
        Ok(None)
    }

    /// Removes what belongs to erased customers from prepared items.
    pub(crate) async fn screen(
        &self,
        items: &mut Vec<Item>,
        tally: &mut Tally,
    ) -> Result<(), Refusal> {
        let cells = self.cells_with_tombstones().await?;
        if cells.is_empty() {
            return Ok(());
        }
        let mut identities = BTreeSet::new();
        for item in items.iter() {
            identities.extend(owners(item));
            if let Item::Thread(thread) = item {
                identities.extend(participants(thread));
            }
        }
        // A problem has no customer.
        identities.retain(|identity| !identity.account.is_empty());
        let mailboxes = self.mailboxes()?;
        let mut lookups = Vec::new();
        for identity in identities {
            lookups.push(self.if_erased(identity, &mailboxes, &cells));
        }
        let found: Vec<Option<Address>> =
            stream::iter(lookups).buffered(CONCURRENT_LOOKUPS).try_collect().await?;
        let erased = BTreeSet::from_iter(found.into_iter().flatten());
        let mut lookups = Vec::new();
        for id in items.iter().filter_map(source_id) {
            lookups.push(self.if_erased_at_source(id.to_owned(), &cells));
        }
        let found: Vec<Option<String>> =
            stream::iter(lookups).buffered(CONCURRENT_LOOKUPS).try_collect().await?;
        let erased_ids = BTreeSet::from_iter(found.into_iter().flatten());
        for mut item in std::mem::take(items) {
            if owners(&item).iter().any(|owner| erased.contains(owner))
                || source_id(&item).is_some_and(|id| erased_ids.contains(id))
            {
                let (kind, id) = describe(&item);
                tally.skip(kind, &id, SkipReason::Erased, "");
                continue;
            }
            if let Item::Thread(thread) = &mut item {
                remove_participants(thread, &erased, tally);
            }
            items.push(item);
        }
        Ok(())
    }
}
