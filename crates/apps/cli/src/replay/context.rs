//! The clients and state that all dialogues of a replay share.
//!
//! Customers connect to the first node and agents to the second, and transcripts are read from the
//! third. Each client fails over to the other nodes. `player` plays a single dialogue.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use anyhow::Context as _;
use cli_services::support::connection::{Target, host_and_port};
use cli_services::support::error::CliError;
use client::api::{self, ErrorReason};
use client::{CallError, Client, Options, RETRY_FOR_MAX, Transcript};
use indicatif::ProgressBar;
use tokio::time::{Instant, sleep};

use super::accounts::ChannelAccounts;
use super::agents::{CUSTOMER_PREFIX, ReplayAgents};
use super::player::{PROGRESS_TIMEOUT, RETRY_DELAY};
use super::stats::ReplayStats;
use crate::args::ReplaySpeed;

/// Simulated typing speed, in characters per second.
const TYPING_CHARS_PER_S: f64 = 5.0;
/// The longest pause before a turn, at speed 1.
const MAX_PAUSE: Duration = Duration::from_secs(60);

/// Returns the simulated time needed to type `text` at the given replay speed.
pub fn pause_before(text: &str, speed: ReplaySpeed) -> Duration {
    let ReplaySpeed::Times(times) = speed else {
        return Duration::ZERO;
    };
    let typed = Duration::from_secs_f64((text.chars().count() as f64) / TYPING_CHARS_PER_S);
    // Dividing by a speed close to zero would overflow `Duration`.
    Duration::try_from_secs_f64(typed.min(MAX_PAUSE).as_secs_f64() / times).unwrap_or(MAX_PAUSE)
}

/// The three clients of a replay, each of which prefers a different node.
#[derive(Clone)]
pub struct ReplayClients {
    /// The client used by customers.
    pub customers: Client,
    /// The client used by agents.
    pub agents: Client,
    /// The client that reads transcripts back.
    pub reader: Client,
}

impl ReplayClients {
    /// Connects to the first three addresses of `target`. If there are fewer, discovers more nodes
    /// from the cluster status.
    pub async fn connect(target: &Target) -> Result<Self, CliError> {
        let mut addresses = target.addresses.clone();
        let first = client_at(target, &addresses, 0)?;
        if addresses.len() < 3 {
            let status = first.operator().get_status(api::GetStatusRequest {}).await?;
            let discovered = status.nodes.into_iter().filter(|node| node.reachable);
            for address in discovered.map(|node| node.api_address) {
                if !addresses.iter().any(|known| host_and_port(known) == address) {
                    addresses.push(address);
                }
            }
        }
        Ok(Self {
            customers: client_at(target, &addresses, 0)?,
            agents: client_at(target, &addresses, 1)?,
            reader: client_at(target, &addresses, 2)?,
        })
    }
}

/// Creates a client that prefers the address at index `at` and fails over to the others.
fn client_at(target: &Target, addresses: &[String], at: usize) -> Result<Client, CliError> {
    let mut order = addresses.to_vec();
    if !order.is_empty() {
        let len = order.len();
        order.rotate_left(at % len);
    }
    let options = Options {
        // A restarted node returns within seconds, so a longer call would count as a failure
        // anyway.
        call_budget: RETRY_FOR_MAX,
        ..Options::default()
    };
    target.connect_to(&order, options)
}

/// The state shared by all dialogues of a replay.
pub struct ReplayContext {
    /// The client used by customers.
    pub customers: Client,
    /// The client used by agents.
    pub agents: Client,
    /// The client that reads transcripts back.
    pub reader: Client,
    /// The channel accounts, such as chat widgets, that the simulated customers contact.
    pub accounts: ChannelAccounts,
    /// The simulated agents.
    pub replay_agents: ReplayAgents,
    /// The playback speed.
    pub speed: ReplaySpeed,
    /// Whether the conversations are marked as test traffic.
    pub synthetic: bool,
    /// A run ID that distinguishes this replay's customers from those of other replays.
    pub run_id: String,
    /// The progress bar, which counts acknowledged messages.
    pub progress_bar: ProgressBar,
    /// The measurements collected so far.
    pub stats: Mutex<ReplayStats>,
}

impl ReplayContext {
    /// Returns the ID of the simulated customer for the dialogue with index `number`.
    pub fn customer_key(&self, number: usize) -> String {
        format!("{CUSTOMER_PREFIX}{}-{number}", self.run_id)
    }

    /// Updates the measurements under their lock.
    pub fn measure(&self, add: impl FnOnce(&mut ReplayStats)) {
        add(&mut self.stats.lock().unwrap_or_else(PoisonError::into_inner));
    }

    /// Reads a transcript through the `reader` client, which prefers a different node than the
    /// customers and agents. Retries for up to `PROGRESS_TIMEOUT`.
    pub async fn read_back(&self, conversation_id: &str) -> anyhow::Result<Transcript> {
        let supervisor = self.reader.supervisor();
        let read = retry(|| supervisor.transcript(conversation_id)).await;
        read.context("failed to read the transcript")
    }
}

/// Repeats a call for up to `PROGRESS_TIMEOUT`. A full queue is also retried, because it drains
/// over time.
pub async fn retry<T, F>(call: impl Fn() -> F) -> anyhow::Result<T>
where
    F: Future<Output = Result<T, CallError>>,
{
    let began = Instant::now();
    loop {
        let error = match call().await {
            Ok(response) => return Ok(response),
            Err(error) => error,
        };
        let is_transient = error.is_retryable() || error.reason == ErrorReason::QueueFull;
        if !is_transient || began.elapsed() >= PROGRESS_TIMEOUT {
            anyhow::bail!("{error} ({})", error.reason_name());
        }
        sleep(RETRY_DELAY).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pause_is_inversely_proportional_to_speed() {
        let text = "ten chars!";
        let pause = |speed| pause_before(text, speed);
        assert_eq!(pause(ReplaySpeed::Times(1.0)), Duration::from_secs(2));
        assert_eq!(pause(ReplaySpeed::Times(2.0)), Duration::from_secs(1));
        assert_eq!(pause(ReplaySpeed::Max), Duration::ZERO);
        assert_eq!(pause(ReplaySpeed::Times(1e-300)), MAX_PAUSE);
    }
}
