//! Bounded multi-producer, single-consumer channels with a small idle footprint.
//!
//! A mailbox never queues more than its bound, and senders observe when it is full. An empty
//! mailbox uses almost no memory, so tens of thousands of idle streams and conversations can each
//! have one. Use `tokio::sync` for broadcast and watch channels.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use futures::Stream;
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore, TryAcquireError};
use tokio::task::coop::poll_proceed;

/// The queue capacity that an empty mailbox retains, enough for occasional messages. A larger
/// allocation is freed when the last message of a burst is received.
const RETAINED_CAPACITY: usize = 8;

/// Creates a mailbox that holds at most `bound` messages (at least one). The name appears in errors
/// and metrics.
pub fn bounded<T>(name: &'static str, bound: usize) -> (Sender<T>, Receiver<T>) {
    let bound = bound.clamp(1, Semaphore::MAX_PERMITS);
    let shared = Arc::new(Shared {
        name,
        bound,
        permits: Semaphore::new(bound),
        on_close: Notify::new(),
        state: Mutex::new(State {
            queue: VecDeque::new(),
            reader: None,
            senders: 1,
            receiver_state: ReceiverState::Open,
        }),
    });
    let sender = Sender { shared: Arc::clone(&shared) };
    (sender, Receiver { shared })
}

/// An error sending a message. It contains the unsent message.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum SendError<T> {
    /// The mailbox is at capacity.
    #[error("the mailbox is full")]
    Full(T),
    /// The receiver was closed or dropped.
    #[error("the mailbox is closed")]
    Closed(T),
}

/// The error returned when the receiver was closed or dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the mailbox {name} is closed")]
pub struct Closed {
    /// The mailbox's name.
    pub name: &'static str,
}

/// State shared by the senders and the receiver. By comparison, an empty Tokio channel uses a
/// kilobyte, for a block of 32 slots and cache-line padding.
#[derive(Debug)]
struct Shared<T> {
    name: &'static str,
    bound: usize,
    /// One permit per free slot. A sender that takes a permit must fill the slot or return the
    /// permit.
    permits: Semaphore,
    /// Notified when the mailbox stops accepting messages.
    on_close: Notify,
    state: Mutex<State<T>>,
}

#[derive(Debug)]
struct State<T> {
    queue: VecDeque<T>,
    reader: Option<Waker>,
    senders: usize,
    receiver_state: ReceiverState,
}

/// The state of the receiver.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ReceiverState {
    /// The receiver accepts all messages.
    Open,
    /// The receiver gets only queued messages and those sent with existing permits.
    Closed,
    /// The receiver was dropped.
    Dropped,
}

impl<T> State<T> {
    fn take(&mut self) -> Option<T> {
        let message = self.queue.pop_front();
        if self.queue.is_empty() && self.queue.capacity() > RETAINED_CAPACITY {
            self.queue = VecDeque::new();
        }
        message
    }
}

impl<T> Shared<T> {
    /// Puts `message` in a reserved slot. Returns the message if the receiver was dropped.
    fn fill(&self, message: T) -> Result<(), T> {
        let mut state = self.state.lock();
        if state.receiver_state == ReceiverState::Dropped {
            return Err(message);
        }
        state.queue.push_back(message);
        let reader = state.reader.take();
        drop(state);
        wake(reader);
        Ok(())
    }

    /// Releases a reserved slot that was not filled.
    fn release_slot(&self) {
        self.permits.add_permits(1);
        let mut state = self.state.lock();
        // A closed mailbox ends when its last permit is released, so wake the receiver.
        let reader = match state.receiver_state {
            ReceiverState::Open => None,
            ReceiverState::Closed | ReceiverState::Dropped => state.reader.take(),
        };
        drop(state);
        wake(reader);
    }

    fn take(&self) -> Option<T> {
        let message = self.state.lock().take()?;
        self.permits.add_permits(1);
        Some(message)
    }

    /// Stops accepting messages. Queued messages can still be received.
    fn close(&self) {
        self.permits.close();
        self.state.lock().receiver_state = ReceiverState::Closed;
        self.on_close.notify_waiters();
    }

    /// Stops accepting messages and drops the queued ones.
    fn abandon(&self) {
        self.permits.close();
        let mut state = self.state.lock();
        state.receiver_state = ReceiverState::Dropped;
        // Drop the messages outside the lock, because dropping a reply channel wakes the task that
        // waits on it.
        let unread = std::mem::take(&mut state.queue);
        let reader = state.reader.take();
        drop(state);
        drop((unread, reader));
        self.on_close.notify_waiters();
    }
}

fn wake(reader: Option<Waker>) {
    if let Some(reader) = reader {
        reader.wake();
    }
}

/// The sending half of a mailbox. Cheap to clone.
#[derive(Debug)]
pub struct Sender<T> {
    shared: Arc<Shared<T>>,
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        self.shared.state.lock().senders += 1;
        Self { shared: Arc::clone(&self.shared) }
    }
}

impl<T> Drop for Sender<T> {
    fn drop(&mut self) {
        let mut state = self.shared.state.lock();
        state.senders -= 1;
        let reader = match state.senders {
            0 => state.reader.take(),
            _ => None,
        };
        drop(state);
        wake(reader);
    }
}

/// A reserved slot in a mailbox. Dropping it without sending releases the slot.
#[derive(Debug)]
pub struct Permit<'a, T> {
    shared: &'a Shared<T>,
    filled: bool,
}

impl<T> Permit<'_, T> {
    /// Sends `message` using the reserved slot. This cannot fail.
    pub fn send(mut self, message: T) {
        self.filled = true;
        // If the receiver was dropped, the message is discarded.
        let _ = self.shared.fill(message);
    }
}

impl<T> Drop for Permit<'_, T> {
    fn drop(&mut self) {
        if !self.filled {
            self.shared.release_slot();
        }
    }
}

impl<T> Sender<T> {
    /// Sends `message` without waiting. Fails if the mailbox is full or closed.
    pub fn try_send(&self, message: T) -> Result<(), SendError<T>> {
        match self.shared.permits.try_acquire() {
            Ok(permit) => permit.forget(),
            Err(TryAcquireError::NoPermits) => return Err(SendError::Full(message)),
            Err(TryAcquireError::Closed) => return Err(SendError::Closed(message)),
        }
        self.shared.fill(message).map_err(SendError::Closed)
    }

    /// Like [`Self::try_send`], but returns the waker of a waiting receiver instead of waking it.
    /// The caller must wake it, and can do so for many mailboxes from their receivers' own thread.
    pub fn try_send_without_waking(&self, message: T) -> Result<Option<Waker>, SendError<T>> {
        match self.shared.permits.try_acquire() {
            Ok(permit) => permit.forget(),
            Err(TryAcquireError::NoPermits) => return Err(SendError::Full(message)),
            Err(TryAcquireError::Closed) => return Err(SendError::Closed(message)),
        }
        let mut state = self.shared.state.lock();
        if state.receiver_state == ReceiverState::Dropped {
            return Err(SendError::Closed(message));
        }
        state.queue.push_back(message);
        // The waker stays registered, so that the next ordinary send is not delayed.
        Ok(state.reader.clone())
    }

    /// Sends `message`, waiting for capacity. Fails only with [`SendError::Closed`].
    pub async fn send(&self, message: T) -> Result<(), SendError<T>> {
        match self.shared.permits.acquire().await {
            Ok(permit) => permit.forget(),
            Err(_) => return Err(SendError::Closed(message)),
        }
        self.shared.fill(message).map_err(SendError::Closed)
    }

    /// Waits for capacity and reserves a slot, so that the message can be built just before it is
    /// sent.
    pub async fn reserve(&self) -> Result<Permit<'_, T>, Closed> {
        let name = self.shared.name;
        let permit = self.shared.permits.acquire().await;
        permit.map_err(|_| Closed { name })?.forget();
        Ok(Permit { shared: &self.shared, filled: false })
    }

    /// Returns the number of queued messages plus reserved slots.
    pub fn len(&self) -> usize {
        self.shared.bound - self.shared.permits.available_permits()
    }

    /// Returns true if no messages are queued and no slots are reserved.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns true if the receiver was closed or dropped.
    pub fn is_closed(&self) -> bool {
        self.shared.permits.is_closed()
    }

    /// Waits until the receiver is closed or dropped.
    pub async fn closed(&self) {
        // Register for the notification before checking, so that a concurrent close is not missed.
        let on_close = self.shared.on_close.notified();
        if !self.is_closed() {
            on_close.await;
        }
    }
}

/// The receiving half of a mailbox.
#[derive(Debug)]
pub struct Receiver<T> {
    shared: Arc<Shared<T>>,
}

impl<T> Receiver<T> {
    /// Receives the next message. Returns `None` once all senders are dropped and the queue is
    /// empty.
    pub async fn recv(&mut self) -> Option<T> {
        poll_fn(|context| self.poll_recv(context)).await
    }

    fn poll_recv(&mut self, context: &mut Context<'_>) -> Poll<Option<T>> {
        // Use Tokio's cooperative budget, so that a task with a busy mailbox still yields.
        let budget = std::task::ready!(poll_proceed(context));
        let mut state = self.shared.state.lock();
        let message = state.take();
        let is_finished = message.is_none()
            && match state.receiver_state {
                ReceiverState::Open => state.senders == 0,
                // An outstanding permit may still deliver a message.
                ReceiverState::Closed | ReceiverState::Dropped => {
                    self.shared.permits.available_permits() == self.shared.bound
                }
            };
        if message.is_none() && !is_finished {
            state.reader = Some(context.waker().clone());
            return Poll::Pending;
        }
        drop(state);
        budget.made_progress();
        if message.is_some() {
            self.shared.permits.add_permits(1);
        }
        Poll::Ready(message)
    }

    /// Returns the next message if one is queued, without waiting.
    pub fn try_recv(&mut self) -> Option<T> {
        self.shared.take()
    }

    /// Stops accepting messages. Queued messages can still be received.
    pub fn close(&mut self) {
        self.shared.close();
    }

    /// Returns the number of queued messages.
    pub fn len(&self) -> usize {
        self.shared.state.lock().queue.len()
    }

    /// Returns true if no messages are queued.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

impl<T> Drop for Receiver<T> {
    fn drop(&mut self) {
        self.shared.abandon();
    }
}

/// Yields the same messages as [`Receiver::recv`], for callers that poll directly.
impl<T> Stream for Receiver<T> {
    type Item = T;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<T>> {
        self.poll_recv(context)
    }
}

#[cfg(test)]
mod mailbox_test;
