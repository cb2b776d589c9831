//! Tests for bounded mailboxes.

use std::mem::size_of;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Wake;

use futures::{FutureExt, poll};

use super::*;

/// A waker that records whether it was woken.
#[derive(Default)]
struct WakeFlag(AtomicBool);

impl Wake for WakeFlag {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl WakeFlag {
    fn poll_receiver<T>(self: &Arc<Self>, receiver: &mut Receiver<T>) -> Poll<Option<T>> {
        let waker = Waker::from(Arc::clone(self));
        receiver.poll_recv(&mut Context::from_waker(&waker))
    }

    fn was_woken(&self) -> bool {
        self.0.swap(false, Ordering::Relaxed)
    }
}

#[test]
fn full_mailbox_returns_the_message() {
    let (sender, mut receiver) = bounded("test", 1);
    assert_eq!(sender.try_send(1), Ok(()));
    assert_eq!(sender.try_send(2), Err(SendError::Full(2)));
    assert_eq!(sender.len(), 1);
    assert_eq!(receiver.try_recv(), Some(1));
    assert_eq!(receiver.try_recv(), None);
    drop(receiver);
    assert_eq!(sender.try_send(3), Err(SendError::Closed(3)));
}

#[test]
fn idle_mailbox_is_small_and_frees_burst_capacity() {
    assert!(size_of::<Shared<u64>>() <= 192, "{}", size_of::<Shared<u64>>());
    let (sender, mut receiver) = bounded("test", 256);
    let capacity = |sender: &Sender<u64>| sender.shared.state.lock().queue.capacity();
    assert_eq!(capacity(&sender), 0);
    for number in 0..256 {
        assert_eq!(sender.try_send(number), Ok(()));
    }
    assert!(capacity(&sender) >= 256);
    for number in 0..256 {
        assert_eq!(receiver.try_recv(), Some(number));
    }
    assert!(capacity(&sender) <= RETAINED_CAPACITY);
    assert_eq!(sender.len(), 0);
}

#[tokio::test]
async fn recv_ends_when_all_senders_are_dropped_and_queue_is_empty() {
    let (sender, mut receiver) = bounded("test", 4);
    let other = sender.clone();
    drop(sender);
    let mut next = Box::pin(receiver.recv());
    assert!(poll!(&mut next).is_pending());
    assert_eq!(other.try_send(7), Ok(()));
    drop(other);
    assert_eq!(next.await, Some(7));
    assert_eq!(receiver.recv().await, None);
}

#[test]
fn dropping_the_last_sender_wakes_the_receiver() {
    let (sender, mut receiver) = bounded::<u64>("test", 4);
    let other = sender.clone();
    let task = Arc::new(WakeFlag::default());
    assert!(task.poll_receiver(&mut receiver).is_pending());
    drop(sender);
    assert!(!task.was_woken(), "another sender still exists");
    drop(other);
    assert!(task.was_woken());
    assert_eq!(task.poll_receiver(&mut receiver), Poll::Ready(None));
}

#[tokio::test]
async fn blocked_senders_proceed_in_fifo_order() {
    let (sender, mut receiver) = bounded("test", 1);
    assert_eq!(sender.try_send(0), Ok(()));
    let mut first = Box::pin(sender.send(1));
    let mut second = Box::pin(sender.send(2));
    assert!(poll!(&mut first).is_pending());
    assert!(poll!(&mut second).is_pending());
    assert_eq!(receiver.recv().await, Some(0));
    assert!(poll!(&mut second).is_pending(), "the first sender should go first");
    assert_eq!(first.await, Ok(()));
    assert_eq!(receiver.recv().await, Some(1));
    assert_eq!(second.await, Ok(()));
    assert_eq!(receiver.recv().await, Some(2));
}

#[tokio::test]
async fn dropping_a_permit_frees_its_slot() {
    let (sender, mut receiver) = bounded("test", 1);
    let permit = sender.reserve().await.unwrap();
    assert_eq!(sender.try_send(1), Err(SendError::Full(1)));
    drop(permit);
    sender.reserve().await.unwrap().send(2);
    assert_eq!(sender.len(), 1);
    assert_eq!(receiver.recv().await, Some(2));
    assert_eq!(sender.len(), 0);
}

#[tokio::test]
async fn closed_mailbox_delivers_queued_and_reserved_messages() {
    let (sender, mut receiver) = bounded("test", 4);
    assert_eq!(sender.try_send(1), Ok(()));
    let filled = sender.reserve().await.unwrap();
    let unused = sender.reserve().await.unwrap();
    receiver.close();
    assert!(sender.is_closed());
    assert_eq!(sender.try_send(9), Err(SendError::Closed(9)));
    assert_eq!(sender.send(9).await, Err(SendError::Closed(9)));
    assert_eq!(receiver.recv().await, Some(1));
    let mut next = Box::pin(receiver.recv());
    assert!(poll!(&mut next).is_pending(), "two permits are outstanding");
    filled.send(2);
    assert_eq!(next.await, Some(2));
    let task = Arc::new(WakeFlag::default());
    assert!(task.poll_receiver(&mut receiver).is_pending(), "one permit is outstanding");
    drop(unused);
    assert!(task.was_woken());
    assert_eq!(task.poll_receiver(&mut receiver), Poll::Ready(None));
}

#[tokio::test]
async fn dropping_the_receiver_notifies_senders_and_drops_queued_messages() {
    let (sender, receiver) = bounded("test", 2);
    let (answer, mut answered) = tokio::sync::oneshot::channel::<()>();
    assert!(sender.try_send(answer).is_ok());
    let permit = sender.reserve().await.unwrap();
    let mut waiting = Box::pin(sender.reserve());
    let mut closed = Box::pin(sender.closed());
    assert!(poll!(&mut waiting).is_pending());
    assert!(poll!(&mut closed).is_pending());
    drop(receiver);
    closed.await;
    assert_eq!(waiting.await.err(), Some(Closed { name: "test" }));
    assert!(answered.try_recv().is_err(), "the queued reply channel should be dropped");
    let (late, mut unread) = tokio::sync::oneshot::channel();
    permit.send(late);
    assert!(matches!(unread.try_recv(), Err(tokio::sync::oneshot::error::TryRecvError::Closed)));
    assert!(sender.closed().now_or_never().is_some());
}

#[test]
fn dropping_the_receiver_releases_its_waker() {
    let task = Arc::new(WakeFlag::default());
    let (sender, mut receiver) = bounded::<u64>("test", 1);
    assert!(task.poll_receiver(&mut receiver).is_pending());
    drop(receiver);
    assert_eq!(Arc::strong_count(&task), 1);
    assert!(sender.is_closed());
}

#[tokio::test]
async fn busy_receiver_yields_to_other_tasks() {
    let (sender, mut receiver) = bounded("test", 4_096);
    for number in 0..4_096 {
        assert_eq!(sender.try_send(number), Ok(()));
    }
    let mut read = 0;
    let reading = async {
        while receiver.recv().await.is_some() {
            read += 1;
        }
    };
    tokio::select! { biased;
        () = reading => panic!("the receiver never yielded"),
        () = async {} => {}
    }
    assert!(read < 4_096, "{read}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_of_each_sender_keep_their_order_across_threads() {
    let (sender, mut receiver) = bounded("test", 3);
    let sending: Vec<_> = (0..4_u64)
        .map(|sender_id| {
            let sender = sender.clone();
            crate::Executor::new("test", tokio::runtime::Handle::current()).spawn(
                "sender",
                async move {
                    for number in 0..2_000_u64 {
                        sender.send((sender_id, number)).await.unwrap();
                    }
                },
            )
        })
        .collect();
    drop(sender);
    let mut next = [0; 4];
    while let Some((sender_id, number)) = receiver.recv().await {
        let next = &mut next[usize::try_from(sender_id).unwrap()];
        assert_eq!(number, *next);
        *next += 1;
    }
    assert_eq!(next, [2_000; 4]);
    for sent in sending {
        assert_eq!(sent.await, Ok(()));
    }
}
