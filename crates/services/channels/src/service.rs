//! The service's state on one node, and the lookups that all its parts share.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use channel_adapter::{Adapter, AdapterFactory, Capabilities, OptionError, Options};
use customers::Customers;
use files::Files;
use futures::future::try_join_all;
use kit::{
    Address, Entity, LateBound, SealedValue, ServiceContext, Snapshot, Stored, Transaction,
    contended, not_allowed,
};
use parking_lot::Mutex;
use ports::requests::errors::internal;
use proto_api::v1::Refusal;
use tokio::sync::Semaphore;

use crate::accounts::grants::StoredTokens;
use crate::accounts::health::Monitor;
use crate::inbound::health::Waiting;
use crate::inbound::mail_loops::LoopDetector;
use crate::inbound::screening::budget::Budget;
use crate::mail_fields::is_own;
use crate::metrics::Metrics;
use crate::model::{Timestamped, identity_id, secret_name};
use crate::outbound::hold::Unrecorded;
use crate::outbound::pacing::Pacer;
use crate::outbound::provider_send::RecentSends;
use crate::outbound::rules::{self, Allowance};
use crate::stored::{Account, Contact, Usage, WebhookLog};
use crate::v1::{ChannelSettings, FailedCalls, ProviderProblem, Route};
use crate::{MailboxChoices, Threads, VisitorTokens};

/// The authentic webhook requests of one account that a node handles at the same time.
const WEBHOOKS_MAX: usize = 128;
/// How long a read waits for a leader before it uses the local replica.
pub(crate) const LEADER_WAIT: Duration = Duration::from_millis(1_500);

/// Reaches customers on external channels.
pub struct Channels {
    /// The tickets that messages belong to. The `tickets` service sets this.
    pub tickets: LateBound<dyn Threads>,
    /// The mailboxes of chats. The `contact` service sets this.
    pub mailbox_choices: LateBound<dyn MailboxChoices>,
    /// Admits the holder of a resume link. The `auth` service sets this.
    pub visitor_tokens: LateBound<dyn VisitorTokens>,
    pub(crate) files: Arc<Files>,
    pub(crate) customers: Arc<Customers>,
    pub(crate) context: ServiceContext,
    pub(crate) factories: BTreeMap<&'static str, Arc<dyn AdapterFactory>>,
    pub(crate) metrics: Metrics,
    pub(crate) locals: Mutex<BTreeMap<String, Arc<Local>>>,
    /// What this node last counted as a leader, by cell and account.
    pub(crate) waiting: Mutex<BTreeMap<u32, BTreeMap<String, Waiting>>>,
    /// Set while suspended messages have files for which there is no room.
    pub(crate) suspended_files_problem: Mutex<Option<String>>,
}

/// What this node keeps in memory for one account.
pub(crate) struct Local {
    /// The adapter, with the revision of the settings that it was built from.
    adapter: tokio::sync::Mutex<Option<(u64, Arc<dyn Adapter>)>>,
    pub(crate) webhooks: Arc<Semaphore>,
    pub(crate) monitor: Monitor,
    pub(crate) pacer: Pacer,
    pub(crate) recent_sends: RecentSends,
    pub(crate) unrecorded_hold: Unrecorded,
    /// The requests to the webhook. Absent until this node has something to add to its record.
    pub(crate) webhook_log: Mutex<Option<WebhookLog>>,
    /// Why the last poll failed, if this node starts the polls and sending still works.
    pub(crate) poll_problem: Mutex<Option<ProviderProblem>>,
    pub(crate) failed_calls: Mutex<Vec<FailedCalls>>,
    pub(crate) budget: Mutex<Budget>,
    pub(crate) loops: Mutex<LoopDetector>,
    /// Why the last inbound events could be neither stored nor held, and when that happened.
    pub(crate) inbound_refusal: Mutex<Option<(String, tokio::time::Instant)>>,
}

/// An account's adapter, and the limits that apply to it.
pub(crate) struct Connection {
    pub(crate) adapter: Arc<dyn Adapter>,
    pub(crate) limits: Capabilities,
    /// The revision of the settings.
    pub(crate) revision: u64,
}

impl Connection {
    /// Returns true if each probe is a sign-in, which providers count.
    pub(crate) fn signs_in(&self) -> bool {
        self.limits.probe_interval.is_none()
    }
}

pub(crate) fn no_adapter(account: &str) -> Refusal {
    not_allowed(format!("the channel account {account} has no adapter"))
}

impl Channels {
    pub(crate) fn new(
        context: ServiceContext,
        files: Arc<Files>,
        customers: Arc<Customers>,
        factories: Vec<Arc<dyn AdapterFactory>>,
        metrics: Metrics,
    ) -> Self {
        let named = factories.into_iter().map(|factory| (factory.spec().name, factory));
        Self {
            tickets: LateBound::default(),
            mailbox_choices: LateBound::default(),
            visitor_tokens: LateBound::default(),
            files,
            customers,
            context,
            factories: named.collect(),
            metrics,
            locals: Mutex::default(),
            waiting: Mutex::default(),
            suspended_files_problem: Mutex::default(),
        }
    }

    /// Returns the state of an account that has an adapter.
    pub(crate) fn local(&self, account: &str) -> Arc<Local> {
        let create = || {
            Arc::new(Local {
                adapter: tokio::sync::Mutex::default(),
                webhooks: Arc::new(Semaphore::new(WEBHOOKS_MAX)),
                monitor: Monitor::default(),
                pacer: Pacer::default(),
                recent_sends: RecentSends::default(),
                unrecorded_hold: Unrecorded::default(),
                webhook_log: Mutex::default(),
                poll_problem: Mutex::default(),
                failed_calls: Mutex::default(),
                budget: Mutex::default(),
                loops: Mutex::default(),
                inbound_refusal: Mutex::default(),
            })
        };
        self.locals.lock().entry(account.to_owned()).or_insert_with(create).clone()
    }

    /// Reads a record from the local replica of the control group. A corrupt one counts as absent.
    pub(crate) fn control<E: Entity>(&self, id: &str) -> Option<E> {
        let found = self.context.store.local_control().get::<E>(id);
        Some(found.ok()??.value)
    }

    /// Returns an account's settings, which are empty if it has no adapter.
    pub(crate) fn settings(&self, account: &str) -> ChannelSettings {
        self.control::<Account>(account).and_then(|account| account.settings).unwrap_or_default()
    }

    pub(crate) fn exchanges_mail(&self, settings: ChannelSettings) -> bool {
        let factory = self.factories.get(settings.adapter.as_str());
        let options = settings.options.into_iter().collect();
        factory.is_some_and(|factory| factory.is_email(&options))
    }

    /// Returns true if an account's customers are email addresses.
    pub(crate) fn is_mailbox(&self, account: &str) -> bool {
        self.exchanges_mail(self.settings(account))
    }

    /// Returns true if an account has an adapter whose senders cannot be forged, unlike mail and SMS.
    pub(crate) fn authenticates_senders(&self, account: &str) -> bool {
        let account = self.control::<Account>(account).unwrap_or_default();
        let settings = account.settings();
        self.factories.contains_key(settings.adapter.as_str())
            && !self.can_be_forged(&account)
            && settings.adapter != "twilio"
            && !self.exchanges_mail(settings)
    }

    /// Returns true if someone other than the provider can write as any customer of an account.
    pub(crate) fn has_forgeable_senders(&self, account: &str) -> bool {
        self.control::<Account>(account).is_some_and(|account| self.can_be_forged(&account))
    }

    /// Returns true if an account's messages are not signed, or if an API key that may not act for
    /// customers has set its options.
    fn can_be_forged(&self, account: &Account) -> bool {
        let adapter = account.settings.as_ref().map_or("", |settings| &settings.adapter);
        let factory = self.factories.get(adapter);
        account.has_forgeable_senders
            || factory.is_some_and(|factory| !factory.signs_messages(&account.secret_options))
    }

    /// Returns true if a normalized address leads to one of the cluster's mailboxes.
    pub(crate) fn is_own_address(&self, address: &str) -> bool {
        is_own(address, &self.own_addresses())
    }

    /// Returns the other mailboxes that have an account's residency, sorted by name.
    pub(crate) fn other_mailboxes(&self, account: &str) -> Vec<String> {
        let all = self.context.store.local_control().all::<Account>().unwrap_or_default();
        let mut names = Vec::new();
        for Stored { value: other, .. } in all {
            if other.name != account
                && self.exchanges_mail(other.settings())
                && self.shares_residency(account, &other.name)
            {
                names.push(other.name);
            }
        }
        names
    }

    /// Returns true if both accounts exist, and their data may be at the same sites.
    pub(crate) fn shares_residency(&self, one: &str, other: &str) -> bool {
        let residency =
            |account| self.context.channel_account(account).ok().map(|config| config.residency);
        residency(one).is_some_and(|own| Some(own) == residency(other))
    }

    /// Returns an account's adapter, which is built from the local replica on first use.
    pub(crate) async fn connect(&self, name: &str) -> Result<Connection, Refusal> {
        let control = self.context.store.local_control();
        let account = control.get::<Account>(name)?.ok_or_else(|| no_adapter(name))?;
        let settings = account.value.settings();
        let local = self.local(name);
        let mut cached = local.adapter.lock().await;
        let adapter = match &*cached {
            Some((revision, adapter)) if *revision >= account.revision => adapter.clone(),
            _ => {
                let mut options = self.secrets(control.get(&secret_name(name))?)?;
                options.extend(settings.options.clone());
                let built = self.build(&account.value, &settings, &options).await;
                let adapter = built.map_err(|error| internal(error.to_string()))?;
                *cached = Some((account.revision, adapter.clone()));
                adapter
            }
        };
        let limits = rules::limits(adapter.capabilities(), &settings);
        Ok(Connection { adapter, limits, revision: account.revision })
    }

    pub(crate) async fn build(
        &self,
        account: &Account,
        settings: &ChannelSettings,
        options: &BTreeMap<String, String>,
    ) -> Result<Arc<dyn Adapter>, OptionError> {
        let missing = || OptionError::new("adapter", "names an adapter that this node lacks");
        let factory = self.factories.get(settings.adapter.as_str()).ok_or_else(missing)?;
        let given = options.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        let options = Options::new(factory.spec().options, given)?;
        let options = options.with_private_host(settings.allow_private_host);
        let tokens = Arc::new(StoredTokens::new(&self.context, account));
        let options = options.with_token_store(tokens);
        factory.build(&account.name, &options, &self.context.env).await
    }

    /// Decrypts an account's secret options.
    pub(crate) fn secrets(
        &self,
        sealed: Option<Stored<SealedValue>>,
    ) -> Result<BTreeMap<String, String>, Refusal> {
        let Some(sealed) = sealed else {
            return Ok(BTreeMap::new());
        };
        let json = self.context.vault.open(&sealed.value)?;
        serde_json::from_slice(&json).map_err(|_| internal("a channel's secrets are corrupt"))
    }

    /// Returns the name that customers know an account by.
    pub(crate) fn display_name(&self, account: &str) -> String {
        let Some(settings) = self.control::<Account>(account).and_then(|account| account.settings)
        else {
            return "Web".to_owned();
        };
        match self.factories.get(settings.adapter.as_str()) {
            _ if !settings.display_name.is_empty() => settings.display_name,
            Some(factory) => factory.spec().display_name.to_owned(),
            None => settings.adapter,
        }
    }

    /// Returns the route to an identity. An account without an adapter is a widget.
    pub(crate) fn route_to(&self, identity: &Address) -> Route {
        Route {
            account: identity.account.clone(),
            address: identity.customer.clone(),
            display_name: self.display_name(&identity.account),
            is_widget: self.control::<Account>(&identity.account).is_none(),
        }
    }

    /// Returns the cell for an identity's new records. [`Self::get_near`] finds the stored ones.
    pub(crate) fn cell_of(&self, identity: &Address) -> Result<u32, Refusal> {
        self.context.cluster.cell_for_customer(&identity.account, &identity.customer)
    }

    /// Returns the cell for an account's new data that belongs to no customer.
    pub(crate) fn account_cell(&self, account: &str) -> Result<u32, Refusal> {
        self.context.cluster.cell_for_customer(account, account)
    }

    /// Returns a group's records if this node leads it. Lookups in a cell need `Store::read`.
    pub(crate) fn led(&self, group: u32) -> Option<Snapshot> {
        let replica = self.context.store.replica(group)?;
        replica.is_leader().then(|| Snapshot(replica.records()))
    }

    /// Reads from a cell's leader, or from the local replica if the leader does not respond. This
    /// lets an isolated site spool a message.
    async fn read_available<E: Entity>(
        &self,
        cell: u32,
        remote: impl Future<Output = Result<Option<Stored<E>>, Refusal>>,
        local: impl FnOnce(&Snapshot) -> Result<Option<Stored<E>>, Refusal> + Send + 'static,
    ) -> Result<Option<E>, Refusal> {
        let store = &self.context.store;
        let found = if store.replica(cell).is_some() {
            match tokio::time::timeout(LEADER_WAIT, remote).await {
                Ok(Ok(found)) => Ok(found),
                _ => store.read_local(cell, local).await,
            }
        } else {
            remote.await
        };
        Ok(found?.map(|stored| stored.value))
    }

    pub(crate) async fn get_available<E: Entity>(
        &self,
        cell: u32,
        id: &str,
    ) -> Result<Option<E>, Refusal> {
        let remote = self.context.store.get(cell, id);
        let id = id.to_owned();
        self.read_available(cell, remote, move |records| records.get(&id)).await
    }

    /// Returns the first record with an index key in each of an account's cells, with that cell.
    pub(crate) async fn find_near<E: Entity>(
        &self,
        account: &str,
        key: &str,
    ) -> Result<Vec<(u32, E)>, Refusal> {
        let cells = self.context.cluster.account_cells(account)?;
        let mut reads = Vec::new();
        for &cell in &cells {
            let remote = self.context.store.find::<E>(cell, key);
            let key = key.to_owned();
            reads.push(self.read_available(cell, remote, move |records| records.find(&key)));
        }
        Ok(with_cells(cells, try_join_all(reads).await?))
    }

    /// Returns the record with an ID in each of `cells`, with that cell.
    pub(crate) async fn get_in<E: Entity>(
        &self,
        cells: Vec<u32>,
        id: &str,
    ) -> Result<Vec<(u32, E)>, Refusal> {
        let reads = Vec::from_iter(cells.iter().map(|cell| self.get_available::<E>(*cell, id)));
        Ok(with_cells(cells, try_join_all(reads).await?))
    }

    /// Returns the newest version of a record in the cells of an identity's account. That need not
    /// be the one in the current cell, because an account can move back.
    pub(crate) async fn get_near<E: Timestamped>(
        &self,
        identity: &Address,
        id: &str,
    ) -> Result<Option<E>, Refusal> {
        let cells = self.context.cluster.account_cells(&identity.account)?;
        let found = self.get_in::<E>(cells, id).await?;
        Ok(found.into_iter().rev().map(|(_, record)| record).max_by_key(Timestamped::wall_ms))
    }

    /// Commits a transaction, and returns the new revision or `CONFLICT`.
    pub(crate) async fn commit(&self, group: u32, writes: Transaction) -> Result<u64, Refusal> {
        self.context.store.commit(group, writes).await?.ok_or_else(contended)
    }

    /// Returns what may still be sent to an identity from a thread in `cell`.
    pub(crate) async fn allowance(&self, cell: u32, to: &Address) -> Result<Allowance, Refusal> {
        let limits = self.connect(&to.account).await?.limits;
        let store = &self.context.store;
        let id = identity_id(to);
        let opt_outs = async {
            if limits.sender_is_forgeable { Ok(Vec::new()) } else { self.opt_outs(to).await }
        };
        // Nothing is sent through an account that was removed.
        self.context.channel_account(&to.account)?;
        let mut others = self.context.cluster.account_cells(&to.account)?;
        others.retain(|other| *other != cell && !limits.sender_is_forgeable);
        let (contact, stored_usage, opt_outs, elsewhere) = futures::try_join!(
            store.get::<Contact>(cell, &id),
            store.get::<Usage>(cell, &id),
            opt_outs,
            self.get_in::<Contact>(others, &id),
        )?;
        let mut contact = value_or_default(contact.as_ref());
        let mut usage = value_or_default(stored_usage.as_ref());
        // The identity may have written more recently in a ticket of its own.
        if let Some((home, own)) = elsewhere.into_iter().max_by_key(|(_, own)| own.wall_ms)
            && own.wall_ms > contact.wall_ms
        {
            contact = own;
            if usage.window_wall_ms != contact.wall_ms {
                usage = self.get_available(home, &id).await?.unwrap_or_default();
            }
        }
        usage.id = id;
        Ok(Allowance { limits, contact, usage, stored_usage, is_opted_out: !opt_outs.is_empty() })
    }
}

/// Pairs the records that were found with their cells.
fn with_cells<E>(cells: Vec<u32>, found: Vec<Option<E>>) -> Vec<(u32, E)> {
    cells.into_iter().zip(found).filter_map(|(cell, found)| Some((cell, found?))).collect()
}

/// Returns a stored value, or the default if there is none.
pub(crate) fn value_or_default<E: Clone + Default>(stored: Option<&Stored<E>>) -> E {
    stored.map(|stored| stored.value.clone()).unwrap_or_default()
}
