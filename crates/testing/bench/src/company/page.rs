//! Adds the company's users, and opens their pages.
//!
//! A page knows only the node of its site. A failed call is counted, and is not repeated.

use std::sync::Arc;
use std::time::Duration;

use client::BoxIo;
use console_page::script::Script;
use console_page::{Connection, Timing};
pub use console_page::{ListedTicket, Messages};
use platform::real::Tcp;
use platform::{Network, Random};
use serde_json::{Value, json};
use testkit::cluster::LocalCluster;

use super::{Company, INBOX_SERVICES, REPLY};
use crate::soak::state::{CALL_TIMEOUT, Failure};

const PASSWORD: &str = "correct horse battery staple";
const TIMING: Timing = Timing { attempt: CALL_TIMEOUT, patience: Duration::ZERO };

/// One user's page.
pub type Page = console_page::Page<Company>;

/// A node's API port, and an admin's token for it.
#[derive(Clone)]
pub struct Site {
    pub network: Arc<dyn Network>,
    pub address: String,
    pub admin_token: String,
}

impl From<console_page::Failure> for Failure {
    fn from(failure: console_page::Failure) -> Self {
        Self::new(&failure.reason, &failure.message)
    }
}

impl console_page::Company for Company {
    fn script(&self) -> &Script {
        &self.script
    }

    fn request_id(&self) -> String {
        self.soak.request_id()
    }

    fn record(&self, method: &str, latency: Duration, bytes: usize) {
        let mut latencies = self.latencies.lock();
        latencies.bytes += bytes;
        if INBOX_SERVICES.iter().any(|service| method.starts_with(service)) {
            latencies.inbox.record(latency);
            if method != REPLY {
                latencies.reads.record(latency);
            }
        }
        latencies.by_method.entry(method.to_owned()).or_default().record(latency);
    }

    fn count_failure(&self, method: &str, failure: &console_page::Failure) {
        self.soak.count_failure(method, failure.clone());
    }
}

impl Site {
    /// Returns the site of the node with this index, modulo their number.
    pub fn of(cluster: &LocalCluster, index: usize) -> Self {
        Self {
            network: Arc::new(Tcp),
            address: cluster.nodes[index % cluster.nodes.len()].api.clone(),
            admin_token: cluster.token.clone(),
        }
    }

    fn connect(&self) -> anyhow::Result<Connection> {
        let network = self.network.clone();
        let dial = move |address: String| {
            let network = network.clone();
            async move { Ok(Box::new(network.dial(&address).await?) as BoxIo) }
        };
        let addresses = std::slice::from_ref(&self.address);
        Connection::new(Arc::new(dial), addresses, TIMING, Random::from_seed(1))
    }

    /// Makes a call that sets up the benchmark, as an admin.
    pub async fn set_up(&self, method: &str, request: Value) -> anyhow::Result<Value> {
        let connection = self.connect()?;
        connection.authorize(&self.admin_token);
        Ok(connection.call(method, &request).await?)
    }

    /// Adds a user and signs them in. A user without an agent is a supervisor.
    pub async fn join(
        &self,
        company: &Arc<Company>,
        name: String,
        agent: Option<String>,
    ) -> anyhow::Result<Page> {
        let user = json!({
            "requestId": company.soak.request_id(),
            "name": name,
            "role": if agent.is_some() { "ROLE_AGENT" } else { "ROLE_SUPERVISOR" },
            "password": PASSWORD,
            "agent": agent,
        });
        self.set_up("UserService/AddUser", user).await?;
        self.sign_in(company, name, agent).await
    }

    /// Signs a user in who has joined.
    pub async fn sign_in(
        &self,
        company: &Arc<Company>,
        name: String,
        agent: Option<String>,
    ) -> anyhow::Result<Page> {
        Ok(Page::sign_in(company, self.connect()?, &name, PASSWORD, agent).await?)
    }
}
