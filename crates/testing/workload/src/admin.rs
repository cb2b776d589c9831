//! Calls the APIs that the SDK has no types for as an admin, in JSON over HTTP.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use platform::Env;
use platform::outbound::address_guard::AddressPolicy;
use serde_json::{Value, json};
use testkit::cluster::LocalCluster;
use tokio::time::{Instant, sleep};

/// Time allowed for a call with its retries, or for the cluster to reach a state.
pub const PATIENCE: Duration = Duration::from_secs(60);
/// Interval between retries and between checks of a state.
pub const POLL_INTERVAL: Duration = Duration::from_millis(100);
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(10);
const CALLS_IN_FLIGHT: usize = 16;
pub const AGENT_PASSWORD: &str = "the password of a simulated person";

/// An admin's connection to all nodes.
#[derive(Clone)]
pub struct Admin {
    pub env: Env,
    pub http: reqwest::Client,
    pub nodes: Vec<String>,
    pub token: String,
    /// How long a failed call is repeated.
    pub patience: Duration,
}

impl Admin {
    /// Creates a connection to the cluster's current nodes, which originates in `env`.
    pub async fn new(env: &Env, cluster: &LocalCluster) -> anyhow::Result<Self> {
        Ok(Self {
            env: env.clone(),
            http: platform::outbound::http::client(env, "", "", AddressPolicy::Any)
                .await?
                .build()?,
            nodes: cluster.addresses(),
            token: cluster.token.clone(),
            patience: PATIENCE,
        })
    }

    /// Returns a connection to each node that knows no other node.
    pub fn by_node(&self) -> Vec<Self> {
        let at_node = |node: &String| Self { nodes: vec![node.clone()], ..self.clone() };
        self.nodes.iter().map(at_node).collect()
    }

    /// Sends one HTTP request that must succeed, and returns the response's body.
    pub async fn send(&self, request: reqwest::RequestBuilder) -> anyhow::Result<Vec<u8>> {
        let attempt = self.env.edge.spawn("admin", async move {
            let response = request.timeout(PATIENCE).send().await?;
            response.error_for_status()?.bytes().await
        });
        Ok(attempt.await??.into())
    }

    /// Calls a method, such as `channels.v1.ChannelService/ListChannels`, on one node after another
    /// until it succeeds, is refused as invalid, or names a revision that is stale.
    pub async fn call(&self, method: &str, request: Value) -> anyhow::Result<Value> {
        self.call_or(method, request, None).await
    }

    /// Like `call`, but returns null at once if the object is not found.
    pub async fn find(&self, method: &str, request: Value) -> anyhow::Result<Value> {
        self.call_or(method, request, Some(Value::Null)).await
    }

    async fn call_or(
        &self,
        method: &str,
        request: Value,
        if_missing: Option<Value>,
    ) -> anyhow::Result<Value> {
        let deadline = Instant::now() + self.patience;
        let mut attempts = 0;
        loop {
            let node = &self.nodes[attempts % self.nodes.len()];
            let post = self.http.post(format!("http://{node}/antiphon.{method}"));
            let post = post.bearer_auth(&self.token).json(&request);
            // The connection must originate in the observer's network namespace.
            let attempt = self.env.edge.spawn("admin", async move {
                let response = post.timeout(ATTEMPT_TIMEOUT).send().await?;
                reqwest::Result::Ok((response.status().as_u16(), response.text().await?))
            });
            let outcome = attempt.await?;
            if let Ok((200, body)) = &outcome {
                return serde_json::from_str(body).with_context(|| format!("{method}: {body}"));
            }
            if let (Ok((404, _)), Some(missing)) = (&outcome, &if_missing) {
                return Ok(missing.clone());
            }
            let is_stale = request.get("revision").is_some() && matches!(outcome, Ok((409, _)));
            let is_final =
                is_stale || matches!(outcome, Ok((400, _))) || Instant::now() >= deadline;
            ensure!(!is_final, "{method} failed: {outcome:?}");
            attempts += 1;
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Like `call`, for a method that needs a request ID.
    pub async fn change(&self, method: &str, mut request: Value) -> anyhow::Result<Value> {
        request["requestId"] = self.env.random.uuid().into();
        self.call(method, request).await
    }

    /// Creates a user who can sign in at a desk. A user without an agent is a supervisor.
    pub async fn hire(&self, name: &str, agent: Option<&str>) -> anyhow::Result<()> {
        self.change("auth.v1.UserService/AddUser", new_user(name, agent)).await.map(drop)
    }

    /// Creates an agent's user, and returns a connection with their token.
    pub async fn add_agent(&self, name: &str) -> anyhow::Result<Self> {
        self.add_user(name, "ROLE_AGENT").await
    }

    /// Like `add_agent`, for any role.
    pub async fn add_user(&self, name: &str, role: &str) -> anyhow::Result<Self> {
        let user = json!({"name": name, "role": role, "password": AGENT_PASSWORD});
        self.change("auth.v1.UserService/AddUser", user).await?;
        self.sign_in(name).await
    }

    /// Returns a connection with the token of a user whom this admin has added.
    pub async fn sign_in(&self, name: &str) -> anyhow::Result<Self> {
        let credentials = json!({"name": name, "password": AGENT_PASSWORD});
        let session = self.call("auth.v1.AuthService/SignIn", credentials).await?;
        let token = session["token"].as_str().context("the response has no token")?;
        Ok(Self { token: token.to_owned(), ..self.clone() })
    }

    /// Returns the accounts that have the given health, such as `CHANNEL_HEALTH_UP`.
    pub async fn accounts_with(&self, health: &str) -> anyhow::Result<Vec<String>> {
        let method = "channels.v1.ChannelService/ListChannels";
        let listed = self.call(method, json!({})).await?;
        let found = items(&listed["channels"]).filter(|it| it["health"] == health);
        let names = found.filter_map(|it| it["account"].as_str().map(str::to_owned));
        Ok(names.collect())
    }

    /// Reads one page of tickets, and repeats that until every cell has answered.
    pub async fn list_tickets(&self, request: Value) -> anyhow::Result<Value> {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let page = self.call("tickets.v1.TicketService/ListTickets", request.clone()).await?;
            if page["missingCells"][0].is_null() {
                return Ok(page);
            }
            ensure!(Instant::now() < deadline, "{} do not list tickets", page["missingCells"]);
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns every ticket. They are listed by age, so that a change moves none to an earlier page.
    pub async fn all_tickets(&self) -> anyhow::Result<Vec<Value>> {
        let mut tickets = Vec::new();
        let mut request = json!({"filter": {"oldestFirst": true}, "pageSize": 100});
        loop {
            let page = self.list_tickets(request.clone()).await?;
            tickets.extend(items(&page["tickets"]).cloned());
            if text(&page["nextPageToken"]).is_empty() {
                return Ok(tickets);
            }
            request["pageToken"] = page["nextPageToken"].clone();
        }
    }
}

/// Returns the request of [`Admin::hire`], without its request ID.
pub fn new_user(name: &str, agent: Option<&str>) -> Value {
    let role = if agent.is_some() { "ROLE_AGENT" } else { "ROLE_SUPERVISOR" };
    json!({"name": name, "agent": agent, "role": role, "password": AGENT_PASSWORD})
}

/// Returns a string field, which is empty if it is absent.
pub fn text(field: &Value) -> &str {
    field.as_str().unwrap_or_default()
}

/// Returns an integer field. JSON has those of 64 bits as strings.
pub fn number(field: &Value) -> u64 {
    field.as_u64().or_else(|| field.as_str()?.parse().ok()).unwrap_or(0)
}

/// Returns the elements of a repeated field, or none if the message that has it is absent.
pub fn items(field: &Value) -> impl Iterator<Item = &Value> {
    field.as_array().into_iter().flatten()
}

/// Runs calls with bounded concurrency, and returns their results in order.
pub async fn run_all<T>(
    calls: impl Iterator<Item = impl Future<Output = anyhow::Result<T>>>,
) -> anyhow::Result<Vec<T>> {
    let calls = stream::iter(calls).buffered(CALLS_IN_FLIGHT);
    calls.try_collect().await
}

/// Repeats `read` until its result satisfies `is_done` or `PATIENCE` ends. Returns the last result.
pub async fn settle<T>(
    read: impl AsyncFn() -> anyhow::Result<T>,
    is_done: impl Fn(&T) -> bool,
) -> anyhow::Result<T> {
    settle_within(PATIENCE, read, is_done).await
}

/// Like `settle`, with another time limit.
pub async fn settle_within<T>(
    limit: Duration,
    read: impl AsyncFn() -> anyhow::Result<T>,
    is_done: impl Fn(&T) -> bool,
) -> anyhow::Result<T> {
    let deadline = Instant::now() + limit;
    loop {
        let result = read().await?;
        if is_done(&result) || Instant::now() >= deadline {
            return Ok(result);
        }
        sleep(10 * POLL_INTERVAL).await;
    }
}

/// Waits until `count` is zero, or has not reached a new low for `stall`. Returns its lowest value.
pub async fn count_down(count: impl Fn() -> usize, stall: Duration) -> usize {
    let mut lowest = usize::MAX;
    let mut advanced_at = Instant::now();
    while lowest > 0 && advanced_at.elapsed() < stall {
        sleep(10 * POLL_INTERVAL).await;
        let left = count();
        if left < lowest {
            lowest = left;
            advanced_at = Instant::now();
        }
    }
    lowest
}
