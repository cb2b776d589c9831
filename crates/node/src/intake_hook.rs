//! The company's own service that says where new conversations go.
//! Promise: no customer waits longer for it than `intake.hook_wait_ms`; why it is of no use is logged once a minute.
//! Not here: what it is asked and what its answer does (`api`), the way to it (`outside`).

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

/// Conversations about which it is asked at one time; more go as the floor plan says.
const ASKED_MAX: usize = 256;
/// Far above an answer with the longest name of a queue.
const ANSWER_BYTES_MAX: usize = 4 * 1024;
/// A connection to it takes no longer.
const CONNECT_WAIT: Duration = Duration::from_secs(5);
/// So many late answers in a row, and the next is asked for on another connection: a machine that has lost its power
/// closes none.
const LATE_MAX: u32 = 8;
/// How often its failures are logged.
const TOLD_EVERY: Duration = Duration::from_secs(60);

/// What came of asking it.
pub(crate) const ANSWERS: Series = Series {
    name: "antiphon_intake_hook_total",
    kind: Kind::Counter,
    help: "New conversations about which the service in `intake.hook` was to be asked, by outcome: it answered (of these it \
           counts rejected where the floor plan lacks the queue), was late, failed, or too many were being asked (busy).",
    labels: &["outcome"],
};

/// The service as the nodes' cells ask it.
pub(crate) struct CalledHook {
    way: Way,
    line: Mutex<Line>,
    within: Duration,
    room: Semaphore,
    counted: Counts,
    told: Seldom,
}

/// A connection and how it does.
struct Line {
    client: IntakeServiceClient<Channel>,
    /// Answers in a row that did not come in time.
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
    /// The service of the configuration, if it names one. Nothing is dialled yet.
    ///
    /// # Errors
    /// When its address cannot be used, or the authorities for its certificate cannot be read.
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

    /// What came of asking, by outcome.
    pub(crate) fn counts(&self) -> [(&'static str, u64); 5] {
        let counted = &self.counted;
        [
            ("answered", counted.answered.get()),
            ("rejected", counted.rejected.get()),
            ("late", counted.late.get()),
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
                next = "see that the service in intake.hook is there and quick; antiphon_intake_hook_total counts on",
                "a new conversation goes as the floor plan says, without the company's own service"
            );
        }
    }
}

#[async_trait::async_trait]
impl IntakeHook for CalledHook {
    async fn decide(&self, asked: DecideRequest) -> Option<DecideResponse> {
        let Ok(_room) = self.room.try_acquire() else {
            self.counted.busy.count();
            self.tell("too many conversations begin at once");
            return None;
        };
        let mut request = Request::new(asked);
        // So that the service can give up too.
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
                self.tell(&format!("no answer within {:?}", self.within));
            }
        }
        None
    }

    fn reject(&self, why: &str) {
        self.counted.rejected.count();
        self.tell(why);
    }
}

/// Both sides watch the deadline, and either may be the first to see it pass.
fn is_late(code: Code) -> bool {
    matches!(code, Code::DeadlineExceeded | Code::Cancelled)
}

#[cfg(test)]
#[path = "intake_hook_test.rs"]
mod intake_hook_test;
