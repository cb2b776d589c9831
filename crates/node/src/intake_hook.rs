//! Client for the intake hook, an external service that chooses the queue for new conversations.
//!
//! A customer never waits for the hook longer than `intake.hook_timeout_ms`. Failures are logged at
//! most once a minute. The `api` crate builds the request and applies the response, and the
//! `outbound` module manages the connection.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use pb::hook::v1::{DecideRequest, DecideResponse};
use ports::IntakeHook;
use rpc::hook::v1::intake_service_client::IntakeServiceClient;
use runtime::measure::{Counter, Kind, Series};
use runtime::{Env, Seldom};
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tonic::transport::Channel;
use tonic::{Code, Request};

use crate::config::IntakeConfig;
use crate::error::NodeError;
use crate::outside::{Outside, Way, reason_of};

/// Maximum number of concurrent hook calls. Further conversations are routed by the routing
/// configuration alone.
const ASKED_MAX: usize = 256;
/// Maximum response size. Well above a response with the longest possible queue name.
const ANSWER_BYTES_MAX: usize = 4 * 1024;
/// Timeout for connecting to the hook.
const CONNECT_WAIT: Duration = Duration::from_secs(5);
/// Number of consecutive timeouts after which the client reconnects. A host that loses power does
/// not close its connections.
const LATE_MAX: u32 = 8;
/// Minimum interval between failure log messages.
const TOLD_EVERY: Duration = Duration::from_secs(60);

/// Counts intake hook calls by outcome.
pub(crate) const ANSWERS: Series = Series {
    name: "antiphon_intake_hook_total",
    kind: Kind::Counter,
    help: "New conversations submitted to the intake hook (`intake.hook`), by outcome: answered, \
     timeout, failed, or busy (skipped because too many calls were in progress). Answers that \
     name a queue missing from the routing configuration are also counted as rejected.",
    labels: &["outcome"],
};

/// The intake hook client shared by this node's cells.
pub(crate) struct CalledHook {
    way: Way,
    line: Mutex<Line>,
    within: Duration,
    room: Semaphore,
    counted: Counts,
    told: Seldom,
}

/// A connection to the hook and its health.
struct Line {
    client: IntakeServiceClient<Channel>,
    /// The number of consecutive calls that timed out.
    late: u32,
}

impl Line {
    fn on(way: &Way) -> Self {
        let client = IntakeServiceClient::new(way.connection());
        Self {
            client: client.max_decoding_message_size(ANSWER_BYTES_MAX),
            late: 0,
        }
    }
}

#[derive(Default)]
struct Counts {
    answered: Counter,
    rejected: Counter,
    late: Counter,
    failed: Counter,
    busy: Counter,
}

impl CalledHook {
    /// Creates a client for the configured hook, or returns `None` if there is none. The client
    /// connects on first use.
    ///
    /// # Errors
    /// Fails if the address is invalid or the CA certificates cannot be read.
    pub(crate) async fn new(
        config: &IntakeConfig,
        env: &Env,
    ) -> Result<Option<Arc<Self>>, NodeError> {
        if config.hook.is_empty() {
            return Ok(None);
        }
        let within = Duration::from_millis(config.hook_wait_ms);
        let service = Outside {
            key: "intake.hook",
            address: &config.hook,
            ca_file: &config.hook_ca_file,
            connect_within: CONNECT_WAIT,
        };
        let way = service.way(env).await?;
        Ok(Some(Arc::new(Self {
            line: Mutex::new(Line::on(&way)),
            way,
            within,
            room: Semaphore::new(ASKED_MAX),
            counted: Counts::default(),
            told: Seldom::default(),
        })))
    }

    /// Returns the number of hook calls for each outcome.
    pub(crate) fn counts(&self) -> [(&'static str, u64); 5] {
        let counted = &self.counted;
        [
            ("answered", counted.answered.get()),
            ("rejected", counted.rejected.get()),
            ("timeout", counted.late.get()),
            ("failed", counted.failed.get()),
            ("busy", counted.busy.get()),
        ]
    }

    fn was_late(&self) {
        let mut line = self.line.lock();
        line.late += 1;
        if line.late >= LATE_MAX {
            *line = Line::on(&self.way);
        }
    }

    fn tell(&self, reason: &str) {
        if self.told.is_due(TOLD_EVERY) {
            tracing::warn!(
                reason,
                next = "check that the service in intake.hook is running and responsive; \
                 antiphon_intake_hook_total counts further failures",
                "the intake hook gave no usable answer; falling back to the routing configuration"
            );
        }
    }
}

#[async_trait::async_trait]
impl IntakeHook for CalledHook {
    async fn decide(&self, asked: DecideRequest) -> Option<DecideResponse> {
        let Ok(_room) = self.room.try_acquire() else {
            self.counted.busy.count();
            self.tell("too many concurrent hook calls");
            return None;
        };
        let mut request = Request::new(asked);
        // Send the deadline so that the hook can stop working on the request too.
        request.set_timeout(self.within);
        let mut client = self.line.lock().client.clone();
        let failure = match timeout(self.within, client.decide(request)).await {
            Ok(Ok(answer)) => {
                self.counted.answered.count();
                self.line.lock().late = 0;
                return Some(answer.into_inner());
            }
            Ok(Err(status)) if !is_late(status.code()) => Some(reason_of(&status)),
            _ => None,
        };
        match failure {
            Some(reason) => {
                self.counted.failed.count();
                self.tell(&reason);
            }
            None => {
                self.counted.late.count();
                self.was_late();
                self.tell(&format!("no response within {:?}", self.within));
            }
        }
        None
    }

    fn reject(&self, why: &str) {
        self.counted.rejected.count();
        self.tell(why);
    }
}

/// Returns true if the status code indicates a timeout. Both sides enforce the deadline, and either
/// may notice first.
fn is_late(code: Code) -> bool {
    matches!(code, Code::DeadlineExceeded | Code::Cancelled)
}

#[cfg(test)]
#[path = "intake_hook_test.rs"]
mod intake_hook_test;
