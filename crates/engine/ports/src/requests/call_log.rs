//! Gives each call on the API port an ID, and logs the call under it.
//!
//! The response carries the ID, so an operator can find the call that a user reports. A failed call
//! is logged at the default level, and so is a change that the audit log records. Any other is logged
//! at `debug`, because a node serves thousands per second.
//!
//! Invariant: a line has no text that the client has chosen. A path can hold a signed token, and a
//! refusal's message can name a customer.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use platform::trace::TraceContext;
use platform::{Random, Throttle};
use proto_api::CALL_ID_HEADER;
use tokio::time::Instant;
use tonic::Code;
use tonic::codegen::http::{HeaderMap, HeaderValue, Response, StatusCode};

use crate::requests::errors::REASON_HEADER;
use crate::requests::metrics::{OTHER, RpcMetrics, code_name, is_server_error};

/// The target of the lines, by which `log.level` selects them.
const TARGET: &str = "calls";
/// How many calls of a kind are logged in each [`WINDOW`], so that a flood cannot fill the disk.
const LINES_PER_WINDOW: u64 = 200;
const WINDOW: Duration = Duration::from_secs(10);
/// The longest first segment of a plain HTTP route.
const ROUTE_BYTES_MAX: usize = 16;

/// Counts the lines of the current window.
#[derive(Debug, Default)]
struct LineBudget {
    window: Throttle,
    used: AtomicU64,
}

impl LineBudget {
    fn take(&self) -> bool {
        if self.window.is_due(WINDOW) {
            self.used.store(0, Ordering::Relaxed);
        }
        let used = self.used.fetch_add(1, Ordering::Relaxed);
        if used == LINES_PER_WINDOW {
            tracing::info!(target: TARGET, "too many calls to log; leaving some out for up to 10 s");
        }
        used < LINES_PER_WINDOW
    }
}

/// The log of one listener's calls.
pub struct CallLog {
    random: Random,
    /// The budgets are separate, so that refused clients cannot hide the node's own failures.
    refusals: LineBudget,
    failures: LineBudget,
    changes: LineBudget,
}

impl CallLog {
    /// Creates a log that draws its IDs from `random`.
    pub fn new(random: Random) -> Arc<Self> {
        Arc::new(Self {
            random,
            refusals: LineBudget::default(),
            failures: LineBudget::default(),
            changes: LineBudget::default(),
        })
    }

    /// Begins the record of a call to `path`.
    pub fn begin(self: &Arc<Self>, metrics: &Arc<RpcMetrics>, path: &str) -> CallRecord {
        let route = match metrics.find(path) {
            Some(method) => Route::Rpc(metrics.clone(), method),
            None => Route::Plain(first_segment(path)),
        };
        CallRecord(Arc::new(Call {
            log: self.clone(),
            id: format!("{:016x}", self.random.next_u64()),
            route,
            started_at: Instant::now(),
            trace: OnceLock::new(),
            code: OnceLock::new(),
            reason: OnceLock::new(),
            http_status: OnceLock::new(),
        }))
    }
}

/// Returns the start of a path, such as `/files`, if it is a plain word.
fn first_segment(path: &str) -> String {
    let word = path.split('/').nth(1).unwrap_or_default();
    let is_plain = word.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'-');
    if is_plain && word.len() <= ROUTE_BYTES_MAX { format!("/{word}") } else { OTHER.to_owned() }
}

enum Route {
    /// The position of a method among those of the metrics.
    Rpc(Arc<RpcMetrics>, usize),
    Plain(String),
}

struct Call {
    log: Arc<CallLog>,
    id: String,
    route: Route,
    started_at: Instant,
    trace: OnceLock<TraceContext>,
    code: OnceLock<Code>,
    reason: OnceLock<HeaderValue>,
    http_status: OnceLock<StatusCode>,
}

/// What is known about one call. It is in the request's extensions, and the call is logged when the
/// last clone is dropped. Of each fact, the first value counts.
#[derive(Clone)]
pub struct CallRecord(Arc<Call>);

impl std::fmt::Debug for CallRecord {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "call {}", self.id())
    }
}

impl CallRecord {
    /// Returns the call's ID.
    pub fn id(&self) -> &str {
        &self.0.id
    }

    pub(crate) fn set_trace(&self, trace: TraceContext) {
        self.0.trace.get_or_init(|| trace);
    }

    /// Sets the gRPC status code, and returns the one that counts. A listener that ends a call itself
    /// sets it before it drops the service's future, or the call would count as canceled.
    pub fn set_code(&self, code: Code) -> Code {
        *self.0.code.get_or_init(|| code)
    }

    /// Notes the reason of a refusal, if the headers or trailers of a response have one.
    pub(crate) fn note_reason(&self, headers: &HeaderMap) {
        if let Some(reason) = headers.get(REASON_HEADER) {
            self.0.reason.get_or_init(|| reason.clone());
        }
    }

    /// Notes the head of the response, and adds the call's ID to it.
    pub fn respond<B>(&self, response: &mut Response<B>) {
        self.0.http_status.get_or_init(|| response.status());
        self.note_reason(response.headers());
        if let Ok(id) = HeaderValue::from_str(self.id()) {
            response.headers_mut().insert(CALL_ID_HEADER, id);
        }
    }
}

impl Call {
    fn is_audited(&self) -> bool {
        matches!(&self.route, Route::Rpc(metrics, method) if metrics.is_audited(*method))
    }

    fn route(&self) -> &str {
        let is_unknown = self.http_status.get() == Some(&StatusCode::NOT_FOUND)
            || self.code.get() == Some(&Code::Unimplemented);
        match &self.route {
            Route::Rpc(metrics, method) => metrics.path_of(*method),
            Route::Plain(_) if is_unknown => OTHER,
            Route::Plain(start) => start,
        }
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        let code = self.code.get().copied();
        let http_status = self.http_status.get().map(StatusCode::as_u16);
        macro_rules! log {
            ($level:ident, $message:literal) => {
                tracing::$level!(
                    target: TARGET,
                    call_id = self.id,
                    route = self.route(),
                    code = code.map(code_name),
                    reason = self.reason.get().and_then(|reason| reason.to_str().ok()),
                    http_status,
                    took_ms = self.started_at.elapsed().as_millis() as u64,
                    trace_id = self.trace.get().map(|trace| format!("{:032x}", trace.id)),
                    $message
                )
            };
        }
        let has_failed = code.is_some_and(is_server_error) || http_status >= Some(500);
        let is_refused = match code {
            Some(Code::Cancelled) => false,
            Some(Code::Ok) | None => http_status >= Some(400),
            Some(_) => true,
        };
        // A warning would repeat what is known: `internal` logs an error, and the status an outage.
        if has_failed && self.log.failures.take() {
            log!(info, "call failed");
        } else if is_refused && !has_failed && self.log.refusals.take() {
            log!(info, "call refused");
        } else if code == Some(Code::Ok) && self.is_audited() && self.log.changes.take() {
            log!(info, "call succeeded");
        } else {
            log!(debug, "call ended");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn route_keeps_nothing_that_could_identify_a_person() {
        assert_eq!(first_segment("/files/signed-token"), "/files");
        assert_eq!(first_segment("/ann@example.com/x"), OTHER);
        assert_eq!(first_segment("/4915112345678"), OTHER);
    }

    #[tokio::test(start_paused = true)]
    async fn flood_of_failures_is_cut_off_until_the_next_window() {
        let budget = LineBudget::default();
        assert_eq!((0..1_000).filter(|_| budget.take()).count() as u64, LINES_PER_WINDOW);
        tokio::time::advance(WINDOW).await;
        assert!(budget.take());
    }
}
