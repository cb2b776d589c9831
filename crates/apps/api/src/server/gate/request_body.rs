//! Bounds how slowly a unary request, and how quickly the messages of a stream, may arrive.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use http_body::{Body, Frame};
use ports::requests::errors::{request_timeout, status};
use ports::requests::limits::REQUEST_BODY_WAIT;
use tokio::time::{Instant, Sleep, sleep, sleep_until};
use tonic::Status;
use tonic::service::AxumBody;

use super::rate_limit::{Budget, RateLimits};

/// The size of the prefix of a gRPC message: a compression flag and a 32-bit length.
const PREFIX_BYTES: usize = 5;

type PolledFrame = Poll<Option<Result<Frame<Bytes>, Status>>>;

fn poll_inner(body: &mut AxumBody, context: &mut Context<'_>) -> PolledFrame {
    let polled = Pin::new(body).poll_frame(context);
    polled.map_err(|error| Status::from_error(error.into_inner()))
}

/// The body of a unary request. It fails with `REQUEST_TIMEOUT` if it does not end in time.
pub(super) struct DeadlineBody {
    body: AxumBody,
    deadline: Instant,
    /// Created only if the body has to wait.
    timer: Option<Pin<Box<Sleep>>>,
}

impl DeadlineBody {
    pub(super) fn new(body: AxumBody) -> Self {
        Self { body, deadline: Instant::now() + REQUEST_BODY_WAIT, timer: None }
    }
}

impl Body for DeadlineBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> PolledFrame {
        let this = self.get_mut();
        if let Poll::Ready(frame) = poll_inner(&mut this.body, context) {
            return Poll::Ready(frame);
        }
        let start_timer = || Box::pin(sleep_until(this.deadline));
        let timer = this.timer.get_or_insert_with(start_timer);
        ready!(timer.poll_unpin(context));
        Poll::Ready(Some(Err(status(request_timeout()))))
    }
}

/// The request body of a stream. Each message counts as one request. Above the rate limit, reading
/// pauses, so the stream stays open and no message is lost.
pub(super) struct ThrottledBody {
    body: AxumBody,
    limits: Arc<RateLimits>,
    budget: Budget,
    /// Bytes that have been received but not yet passed on.
    unread: Bytes,
    /// The part of the current message's prefix that has been passed on. Empty between messages.
    prefix: Vec<u8>,
    /// The bytes that remain of the current message, once its prefix is complete.
    remaining: usize,
    pause: Option<Pin<Box<Sleep>>>,
}

impl ThrottledBody {
    pub(super) fn new(body: AxumBody, limits: Arc<RateLimits>, budget: Budget) -> Self {
        Self {
            body,
            limits,
            budget,
            unread: Bytes::new(),
            prefix: Vec::new(),
            remaining: 0,
            pause: None,
        }
    }

    /// Waits until the rate limits allow another message.
    fn poll_permit(&mut self, context: &mut Context<'_>) -> Poll<()> {
        loop {
            if let Some(pause) = &mut self.pause {
                ready!(pause.poll_unpin(context));
                self.pause = None;
            }
            let Err(refused) = self.limits.charge(&self.budget) else {
                return Poll::Ready(());
            };
            let wait = Duration::from_millis(refused.retry_after_ms);
            self.pause = Some(Box::pin(sleep(wait)));
        }
    }

    /// Removes and returns the unread bytes that belong to the current message.
    fn take_current_message(&mut self) -> Bytes {
        let of_prefix = self.unread.len().min(PREFIX_BYTES - self.prefix.len());
        self.prefix.extend_from_slice(&self.unread[..of_prefix]);
        let mut of_payload = 0;
        if let [_, a, b, c, d] = self.prefix[..] {
            if of_prefix > 0 {
                self.remaining = u32::from_be_bytes([a, b, c, d]) as usize;
            }
            of_payload = self.remaining.min(self.unread.len() - of_prefix);
            self.remaining -= of_payload;
            if self.remaining == 0 {
                self.prefix.clear();
            }
        }
        if of_prefix + of_payload == self.unread.len() {
            // An idle stream must not hold on to the connection's read buffer.
            return std::mem::take(&mut self.unread);
        }
        self.unread.split_to(of_prefix + of_payload)
    }
}

impl Body for ThrottledBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> PolledFrame {
        let this = self.get_mut();
        while this.unread.is_empty() {
            match ready!(poll_inner(&mut this.body, context)) {
                Some(Ok(frame)) => match frame.into_data() {
                    Ok(data) => this.unread = data,
                    Err(trailers) => return Poll::Ready(Some(Ok(trailers))),
                },
                ended => return Poll::Ready(ended),
            }
        }
        if this.prefix.is_empty() {
            ready!(this.poll_permit(context));
        }
        Poll::Ready(Some(Ok(Frame::data(this.take_current_message()))))
    }
}

#[cfg(test)]
mod tests {
    use platform::config::RateLimitConfig;
    use ports::Caller;
    use ports::requests::metrics::RpcMetrics;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn stream_messages_are_paced_however_they_are_split() {
        let sent = [&[0, 0, 0, 0, 2, 7, 7][..], &[0; 5]].concat().repeat(3);
        for chunk_bytes in 1..=sent.len() {
            let config = RateLimitConfig { per_address: 1, ..RateLimitConfig::default() };
            let limits = Arc::new(RateLimits::new(&config, Arc::new(RpcMetrics::new([]))));
            let budget =
                Budget::of(&Caller { principal: None, address: Some([192, 0, 2, 1].into()) });
            let chunks = sent.chunks(chunk_bytes).map(|chunk| Ok(chunk.to_vec()));
            let chunks: Vec<Result<Vec<u8>, Status>> = chunks.collect();
            let body = AxumBody::from_stream(futures::stream::iter(chunks));
            let mut body = ThrottledBody::new(body, limits, budget);
            let (start, mut received) = (Instant::now(), Vec::new());
            while let Some(frame) =
                std::future::poll_fn(|context| Pin::new(&mut body).poll_frame(context)).await
            {
                received.extend(frame.unwrap().into_data().unwrap());
            }
            assert_eq!(received, sent);
            // Two of the six messages are the burst.
            assert_eq!(start.elapsed().as_secs(), 4, "{chunk_bytes}");
        }
    }
}
