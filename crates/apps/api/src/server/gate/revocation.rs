//! Ends a stream when its credential expires, is revoked or changes its rights, or when the node can
//! no longer tell.
//!
//! The connection does not poll the response of a client that has stopped reading. A separate task
//! therefore drops the handler's stream, which stops both directions. The status follows when the
//! client reads again.

use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures::task::AtomicWaker;
use http_body::{Body, Frame};
use parking_lot::Mutex;
use platform::AbortOnDrop;
use ports::requests::errors::{permission_denied, status};
use proto_api::v1::{Principal, Refusal};
use tokio::sync::watch;
use tonic::Status;
use tonic::codegen::http::{HeaderMap, Response};
use tonic::service::AxumBody;

use super::AccessControl;
use super::stale_replica::has_same_rights;
use crate::edge::Edge;

/// The shortest wait before the expiry time is checked again, in milliseconds.
const EXPIRY_CHECK_MS_MIN: u64 = 250;
/// The longest such wait. The wall clock can jump, so one long timer would not do.
const EXPIRY_CHECK_MS_MAX: u64 = 5_000;

/// The credential with which a stream was opened.
pub(super) struct Credential {
    /// The stream's RPC.
    pub(super) path: &'static str,
    pub(super) token: String,
    pub(super) address: Option<IpAddr>,
    pub(super) principal: Principal,
    pub(super) changes: watch::Receiver<u64>,
    pub(super) access: Arc<AccessControl>,
    pub(super) edge: Edge,
}

impl Credential {
    /// Returns `response` with a body that ends as soon as this credential becomes invalid.
    pub(super) fn guard(self, response: Response<AxumBody>) -> Response<AxumBody> {
        if response.headers().contains_key(Status::GRPC_STATUS) {
            return response;
        }
        // Subscribe first, so that a logout right after the check is not missed.
        let logouts = self.access.authenticator.logouts(&self.principal);
        let mut is_behind = self.access.is_control_behind.clone();
        is_behind.mark_unchanged();
        // The client may have delayed its request until after a revocation.
        if let Err(refused) = self.verify() {
            return status(refused).into_http();
        }
        let executor = self.access.executor.clone();
        response.map(|body| {
            let shared = Arc::new(Shared {
                state: Mutex::new(State::Open(body)),
                reader: AtomicWaker::new(),
            });
            let stream = shared.clone();
            let watch = async move { stream.revoke(self.invalidated(logouts, is_behind).await) };
            let _watcher = executor.spawn("stream credential", watch).abort_on_drop();
            AxumBody::new(GuardedBody { shared, _watcher })
        })
    }

    /// Checks that the token is still valid and has the same rights.
    fn verify(&self) -> Result<(), Refusal> {
        let current = self.access.authenticator.authenticate_from(&self.token, self.address)?;
        self.access.require_current(self.path, &current)?;
        if has_same_rights(&self.principal, current) {
            Ok(())
        } else {
            Err(permission_denied("the caller's rights have changed; open the stream again"))
        }
    }

    /// Waits until the credential is no longer valid, and returns the reason.
    async fn invalidated(
        mut self,
        mut logouts: Option<watch::Receiver<u64>>,
        mut is_behind: watch::Receiver<bool>,
    ) -> Refusal {
        loop {
            tokio::select! {
                biased;
                () = changed(Some(&mut self.changes)) => {}
                () = changed(logouts.as_mut()) => {}
                () = changed(Some(&mut is_behind)) => {}
                () = expired(&self.edge, self.principal.expires_wall_ms) => {}
            }
            if let Err(refused) = self.verify() {
                return refused;
            }
        }
    }
}

async fn changed<T>(changes: Option<&mut watch::Receiver<T>>) {
    if let Some(changes) = changes
        && changes.changed().await.is_ok()
    {
        return;
    }
    std::future::pending().await
}

/// Waits until the wall clock has reached `expires_wall_ms`, or forever if that is 0.
async fn expired(edge: &Edge, expires_wall_ms: u64) {
    if expires_wall_ms == 0 {
        return std::future::pending().await;
    }

    loop {
        // All streams check at the same moments, so that they wake the thread once.
        let now_ms = edge.clock().now_ms();
        let check_ms = expires_wall_ms.min((now_ms + 1).next_multiple_of(EXPIRY_CHECK_MS_MAX));
        let wait_ms = check_ms.saturating_sub(now_ms).max(EXPIRY_CHECK_MS_MIN);
        tokio::time::sleep(Duration::from_millis(wait_ms)).await;
        if edge.clock().now_ms() >= expires_wall_ms {
            return;
        }
    }
}

enum State {
    Open(AxumBody),
    /// The handler's stream has been dropped, and the client has yet to receive this status.
    Revoked(Refusal),
    Ended,
}

struct Shared {
    state: Mutex<State>,
    reader: AtomicWaker,
}

impl Shared {
    fn revoke(&self, refused: Refusal) {
        let mut state = self.state.lock();
        if matches!(*state, State::Open(_)) {
            *state = State::Revoked(refused);
        }
        drop(state);
        self.reader.wake();
    }
}

struct GuardedBody {
    shared: Arc<Shared>,
    _watcher: AbortOnDrop<()>,
}

impl Drop for GuardedBody {
    /// Releases the handler's stream now, and not when the watcher has been aborted.
    fn drop(&mut self) {
        *self.shared.state.lock() = State::Ended;
    }
}

impl Body for GuardedBody {
    type Data = Bytes;
    type Error = <AxumBody as Body>::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        self.shared.reader.register(context.waker());
        let mut state = self.shared.state.lock();
        let frame = match &mut *state {
            State::Open(body) => std::task::ready!(Pin::new(body).poll_frame(context)),
            State::Revoked(refused) => Some(Ok(Frame::trailers(trailers(refused.clone())))),
            State::Ended => None,
        };
        if !matches!(&frame, Some(Ok(frame)) if frame.is_data()) {
            *state = State::Ended;
        }
        Poll::Ready(frame)
    }
}

fn trailers(refused: Refusal) -> HeaderMap {
    let mut trailers = HeaderMap::new();
    if let Err(error) = status(refused).add_header(&mut trailers) {
        tracing::error!(%error, "failed to encode a refusal into response trailers");
    }
    trailers
}
