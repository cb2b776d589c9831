//! A visitor who sends requests at a fixed rate, whatever the responses are.
//!
//! The requests name a conversation that does not exist. Those that pass the rate limit reach the
//! cell's leader, but change nothing that the history checker would have to know about.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use client::api::SendRequest;
use client::{BoxIo, Client, ClientDeps, Options};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use platform::Env;
use tokio::sync::watch;
use tokio::time::interval;

/// Maximum number of unanswered requests.
const IN_FLIGHT_MAX: usize = 1_000;

/// Returns a client of the node at `address` that has no token and never retries.
pub(super) fn connect(env: &Env, address: String) -> anyhow::Result<Client> {
    let (network, random, executor) = (env.network.clone(), env.random.fork(), env.edge.clone());
    let deps = ClientDeps {
        dial: Arc::new(move |address: String| {
            let network = network.clone();
            async move { Ok(Box::new(network.dial(&address).await?) as BoxIo) }
        }),
        random: Arc::new(move || random.next_u64()),
        spawn: Arc::new(move |name: &'static str, task| executor.spawn(name, task).detach()),
    };
    let options = Options { attempts: 1, learn_endpoints: false, ..Options::default() };
    Ok(Client::connect_with([address], options, deps)?)
}

/// Like [`connect`], with a visitor token.
pub(super) async fn visitor(env: Env, address: String, account: String) -> anyhow::Result<Client> {
    let client = connect(&env, address)?;
    let request = auth::v1::CreateVisitorTokenRequest { account, ..Default::default() };
    let created = client.call(request).await;
    let created = created.context("the flooding client cannot get a visitor token")?;
    Ok(client.with_token(&created.token)?)
}

/// Sends one request per `period` until the load stops.
pub(super) async fn run(client: Client, period: Duration, mut stop: watch::Receiver<bool>) {
    let request = SendRequest {
        conversation_id: "c1-999999999".to_owned(),
        text: "flood".to_owned(),
        ..SendRequest::default()
    };
    let (mut ticker, mut in_flight) = (interval(period), FuturesUnordered::new());
    loop {
        tokio::select! {
            biased;
            _ = stop.changed() => return,
            Some(_) = in_flight.next() => {}
            _ = ticker.tick(), if in_flight.len() < IN_FLIGHT_MAX => {
                in_flight.push(client.call(request.clone()));
            }
        }
    }
}
