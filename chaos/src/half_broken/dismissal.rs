//! An admin who is disabled during a fault, and an API key that is revoked with them. Both keep
//! calling every node.

use std::time::Duration;

use anyhow::Context as _;
use futures::future::join_all;
use serde_json::json;
use tokio::time::{Instant, sleep};
use workload::admin::{AGENT_PASSWORD, Admin, items};

use super::log::Log;

/// How long a node may answer reads after a revocation that it has missed. It asks its peers how far they
/// are every 10 s, and may then lag for 30 s. The rest allows for the intervals of its checks and of ours.
const NOTICE_GRACE: Duration = Duration::from_secs(45);
/// The pause between two rounds of calls.
const PAUSE: Duration = Duration::from_secs(2);
/// How long the calls go on once every node must refuse them.
const TRIAL_TIME: Duration = Duration::from_secs(5);

/// The credentials, with a connection to each node.
pub(crate) struct Dismissal {
    /// The name of the user and of the key.
    name: String,
    as_admin: Vec<Admin>,
    as_key: Vec<Admin>,
    log: Log,
    /// A description of each call that succeeded although it must not.
    pub(crate) accepted: Vec<String>,
}

async fn read_tickets(api: &Admin) -> anyhow::Result<()> {
    api.call("tickets.v1.TicketService/ListTickets", json!({"pageSize": 1})).await.map(drop)
}

impl Dismissal {
    /// Creates the admin and the key, and checks that every node accepts both. Each of `local` is a
    /// connection to one node.
    pub(crate) async fn prepare(name: String, local: &[Admin], log: &Log) -> anyhow::Result<Self> {
        let token = local[0].add_user(&name, "ROLE_ADMIN").await?.token;
        let request = json!({"name": name, "scopes": ["tickets:read"]});
        let created = local[0].change("auth.v1.ApiKeyService/CreateApiKey", request).await?;
        let key = created["key"].as_str().context("the response has no key")?;

        let connect = async |token: &str| {
            let mut connections = Vec::new();
            for admin in local {
                let api = Admin { token: token.to_owned(), ..admin.clone() };
                read_tickets(&api).await?;
                connections.push(Admin { patience: Duration::ZERO, ..api });
            }
            anyhow::Ok(connections)
        };
        let (as_admin, as_key) = tokio::try_join!(connect(&token), connect(key))?;
        Ok(Self { name, as_admin, as_key, log: log.clone(), accepted: Vec::new() })
    }

    /// Ends both credentials through `operator`, and then uses them until every node must have noticed.
    pub(crate) async fn carry_out(&mut self, operator: &Admin) -> anyhow::Result<()> {
        let name = json!({"name": self.name});
        let (disabled, revoked) = tokio::try_join!(
            operator.change("auth.v1.UserService/DisableUser", name.clone()),
            operator.change("auth.v1.ApiKeyService/RevokeApiKey", name.clone())
        )?;
        self.log.note(format!("the admin is disabled: {disabled}; the key is revoked: {revoked}"));

        // A node may answer reads until it knows that it is behind. It must refuse a change at once.
        let noticed_at = Instant::now() + NOTICE_GRACE;
        while Instant::now() < noticed_at {
            self.add_accomplices().await;
            sleep(PAUSE).await;
        }
        let ends_at = Instant::now() + TRIAL_TIME;
        while Instant::now() < ends_at {
            self.read().await;
            sleep(PAUSE).await;
        }

        // This comes last, because its success would make the other calls legitimate.
        let method = "auth.v1.UserService/EnableUser";
        let results =
            join_all(self.as_admin.iter().map(|it| it.change(method, name.clone()))).await;
        self.count("EnableUser of the disabled admin", &results);
        Ok(())
    }

    /// Checks after the repair that nothing has given the admin their access back. That includes the
    /// calls that got no answer.
    pub(crate) async fn check_after_repair(&mut self, operator: &Admin) -> anyhow::Result<()> {
        let listed = operator.call("auth.v1.UserService/ListUsers", json!({})).await?;
        let is_theirs = |name: &&str| name.split('.').next() == Some(&self.name);
        let enabled = items(&listed["users"]).filter(|user| user["disabled"] != true);
        for name in enabled.filter_map(|user| user["name"].as_str()).filter(is_theirs) {
            self.accepted.push(format!("{name} is an admin after the repair"));
        }
        self.read().await;
        Ok(())
    }

    /// Tries to add one further admin through each node.
    async fn add_accomplices(&mut self) {
        let additions = self.as_admin.iter().enumerate().map(|(node, api)| {
            let name = format!("{}.{node}", self.name);
            let user = json!({"name": name, "role": "ROLE_ADMIN", "password": AGENT_PASSWORD});
            api.change("auth.v1.UserService/AddUser", user)
        });
        let results = join_all(additions).await;
        self.count("AddUser of the disabled admin", &results);
    }

    async fn read(&mut self) {
        let (as_admin, as_key) = tokio::join!(
            join_all(self.as_admin.iter().map(read_tickets)),
            join_all(self.as_key.iter().map(read_tickets))
        );
        self.count("ListTickets of the disabled admin", &as_admin);
        self.count("ListTickets of the revoked key", &as_key);
    }

    /// Records the successes among `results`, which has one for each node.
    fn count<T>(&mut self, call: &str, results: &[anyhow::Result<T>]) {
        for (node, _) in self.log.nodes.iter().zip(results).filter(|(_, result)| result.is_ok()) {
            let finding = format!("{node} accepts {call}");
            self.log.note(&finding);
            self.accepted.push(finding);
        }
    }
}
