//! Customers who write on a messenger, through a fake `provider`.
//!
//! Each has an identity on both of the provider's channel accounts. If the second one is verified, their
//! ticket moves there while their own channel is down.

mod provider;

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use platform::AbortOnDrop;
use serde_json::json;
use tokio::sync::watch;
use tokio::time::timeout;

use self::provider::Logged;
pub use self::provider::{Adapter, Behavior, Provider, WebhookAddress};
use crate::admin::Admin;
use crate::ledger::{Channel, CustomerId, Outcome};
use crate::office::Office;

/// The most messages of a customer who waits for the answers.
const MESSAGES_MAX: u64 = 5;

/// A customer of the messenger.
#[derive(Debug, Clone, Copy)]
pub struct Writer {
    pub customer: CustomerId,
    number: usize,
    /// The channel on which they start.
    pub home: Adapter,
    /// True if their identity on the other channel is verified.
    has_fallback: bool,
}

/// The provider and its customers. The provider stops when this is dropped.
pub struct Messenger {
    office: Arc<Office>,
    pub provider: Arc<Provider>,
    /// The site of the channel accounts.
    site: usize,
    writers: AtomicUsize,
    _serving: AbortOnDrop<()>,
}

impl Writer {
    /// Returns their address on their own channel.
    pub fn address(self) -> String {
        self.home.address(self.number)
    }

    /// Returns the channel of their last message in a log, or else their own.
    fn last_channel(self, log: &[Logged]) -> Adapter {
        let addresses = Adapter::ALL.map(|adapter| adapter.address(self.number));
        let last = log.iter().rfind(|logged| addresses.contains(&logged.address));
        last.map_or(self.home, |logged| logged.adapter)
    }
}

impl Messenger {
    /// Starts the provider at `ip`, in the network of `admin`, and connects both channel accounts to it.
    /// `site` is their home.
    pub async fn start(
        office: &Arc<Office>,
        admin: &Admin,
        site: usize,
        ip: IpAddr,
        webhook_address: WebhookAddress,
        behavior: Behavior,
    ) -> anyhow::Result<Arc<Self>> {
        // Without the provider's limits, the account's own limit would be the only one.
        let requests_per_hour = (!behavior.has_limits).then_some(u32::MAX);
        let env = admin.env.clone();
        let http = admin.http.clone();
        let starting = Provider::start(env, office.clone(), http, ip, webhook_address, behavior);
        let (provider, serving) = admin.env.edge.spawn("provider", starting).await??;

        for adapter in Adapter::ALL {
            let settings = json!({
                "adapter": adapter.name(),
                "options": provider.options(adapter),
                "allowPrivateHost": true,
                "requestsPerHour": requests_per_hour,
                "fallbackAccounts": [adapter.other().name()],
            });
            let request = json!({"account": adapter.name(), "settings": settings});
            admin.change("channels.v1.ChannelService/SetChannel", request).await?;
        }
        let writers = AtomicUsize::new(0);
        Ok(Arc::new(Self { office: office.clone(), provider, site, writers, _serving: serving }))
    }

    /// Enters a new customer in the ledger.
    pub fn new_writer(&self, home: Adapter, has_fallback: bool) -> Writer {
        let ledger = &self.office.ledger;
        let number = self.writers.fetch_add(1, Ordering::Relaxed);
        let [own, other] = [home, home.other()].map(|adapter| adapter.address(number));
        let site = &self.office.sites[self.site].name;
        let customer = ledger.customer(Channel::Messenger, site, &[&own, &other]);
        if !has_fallback {
            ledger.unverified(&other);
        }
        Writer { customer, number, home, has_fallback }
    }

    /// Tells the cluster both identities of a customer.
    pub async fn add_profile(&self, writer: Writer, admin: &Admin) -> anyhow::Result<()> {
        let identity = |adapter: Adapter, verified: bool| {
            let address = adapter.address(writer.number);
            json!({"account": adapter.name(), "address": address, "verified": verified})
        };
        let profile = json!({
            "details": {"name": format!("Customer {}", writer.number)},
            "identities": [
                identity(writer.home, true),
                identity(writer.home.other(), writer.has_fallback),
            ],
        });
        admin.change("customers.v1.CustomerService/CreateCustomer", profile).await.map(drop)
    }

    /// Sends a customer's message, which the provider refuses if that channel is down.
    pub async fn write(&self, writer: Writer, adapter: Adapter) {
        let ledger = &self.office.ledger;
        let request = ledger.request(writer.customer);
        let text = self.office.question(request);
        if !self.provider.accept(adapter, writer.number, &text) {
            return ledger.settled(request, Outcome::Refused);
        }
        ledger.settled(request, Outcome::Acknowledged);
        self.provider.pass_on(adapter, writer.number, &text).await;
    }

    /// Returns the channel on which a customer has last written.
    pub fn last_written_on(&self, writer: Writer) -> Adapter {
        writer.last_channel(&self.provider.log.lock().inbound)
    }

    /// Lets one customer after another ask a few questions, until the office closes.
    pub async fn keep_messaging(self: Arc<Self>, admin: Admin) {
        while self.office.is_open() {
            if let Err(error) = self.ask_questions(&admin).await {
                self.office.violation(format!("a customer's profile was refused: {error:#}"));
            }
        }
    }

    /// Plays a customer who waits for each answer, and writes where they were last answered. Half of them
    /// have a fallback. The others have no profile.
    async fn ask_questions(&self, admin: &Admin) -> anyhow::Result<()> {
        let office = &self.office;
        let writer = self.new_writer(Adapter::Telegram, office.random.below(2) == 0);
        if writer.has_fallback {
            self.add_profile(writer, admin).await?;
        }

        let addresses = Adapter::ALL.map(|adapter| adapter.address(writer.number));
        let addresses = [addresses[0].as_str(), addresses[1].as_str()];
        let mut adapter = writer.home;
        for _ in 0..=office.random.below(MESSAGES_MAX) {
            office.linger(office.habits.pause).await;
            if !office.is_open() || self.provider.stopped() == Some(adapter) {
                continue;
            }
            let (reply, ()) =
                tokio::join!(office.next_reply(&addresses), self.write(writer, adapter));
            if let Some((position, _)) = reply {
                adapter = Adapter::ALL[position];
            }
        }
        Ok(())
    }

    /// Lets a customer write after random pauses, answered or not, until the office closes. A change of
    /// `faults` ends the pause, so that the whole outage is observed.
    pub async fn keep_writing(self: Arc<Self>, writer: Writer, mut faults: watch::Receiver<()>) {
        let office = &self.office;
        let pause_ms = office.habits.pause.as_millis() as u64;
        loop {
            let pause = Duration::from_millis(office.random.below(2 * pause_ms + 1));
            drop(timeout(pause, faults.changed()).await);
            if !office.is_open() {
                return;
            }

            // During an outage, every second customer answers on the fallback, and then stays there. The
            // others wait for a message on their own channel, so that only a failback can return them.
            let heard_on = writer.last_channel(&self.provider.log.lock().outbound);
            let follows =
                writer.number.is_multiple_of(2) && self.provider.stopped() == Some(writer.home);
            if follows || heard_on == self.last_written_on(writer) {
                self.write(writer, heard_on).await;
            }
        }
    }
}
