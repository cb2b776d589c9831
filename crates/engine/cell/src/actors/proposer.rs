//! Proposes the commands of all conversation actors of a cell, and combines messages into batches.
//!
//! An idle cell proposes a message immediately. While an entry of messages is committing, further
//! messages wait for it, for at most [`LINGER`], and then share one entry. The batch size therefore
//! follows the load.
//!
//! Invariant: commands enter the log in the order in which they were submitted.

use std::panic::AssertUnwindSafe;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use acd::command::reply::CommandResult;
use acd::command::{Command, Send};
use futures::FutureExt;
use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt};
use platform::tasks::mailbox;
use platform::trace::TraceContext;
use records::Txn;
use tokio::sync::oneshot;
use tokio::task::coop::unconstrained;
use tokio::time::{Instant, Sleep, sleep};
use tokio_util::sync::CancellationToken;

use crate::actors::action::{ActionState, CellActionFuture};
use crate::actors::actor::ReplySender;
use crate::actors::backlog::BACKLOG_MAX;
use crate::actors::error::{BACKPRESSURE_RETRY_MS, CellActionError};
use crate::actors::handle::CellCore;
use crate::actors::replica::ReplicaShared;

/// Maximum number of messages in one log entry. It bounds how long the entry blocks readers.
pub const BATCH_MESSAGES_MAX: usize = 256;
/// Total size of message bodies from which a batch takes no further message, in bytes.
const BATCH_BYTES_MAX: usize = 64 * 1_024;
/// The longest time that a message waits for an earlier batch to commit. Commits between distant
/// sites take much longer, so several batches are then in flight.
pub const LINGER: Duration = Duration::from_millis(4);

type Outcome = Result<CommandResult, CellActionError>;

/// A command to propose in `term`, with the transaction and trace of its request, if any.
pub(crate) struct Proposal {
    pub(crate) term: u64,
    pub(crate) command: Command,
    pub(crate) txn: Option<Arc<Txn>>,
    pub(crate) trace: Option<Box<TraceContext>>,
}

/// The recipient of a command's outcome. The command is part of the backlog until this is dropped.
pub(crate) struct Waiter {
    answer: ReplySender<CommandResult>,
    slot: BacklogSlot,
}

impl Waiter {
    fn reply(self, outcome: Outcome) {
        drop(self.slot);
        // Sending fails only if the actor has panicked.
        let _ = self.answer.send(outcome);
    }
}

struct BacklogSlot {
    shared: Arc<ReplicaShared>,
    bytes: usize,
}

impl Drop for BacklogSlot {
    fn drop(&mut self) {
        let shared = &self.shared;
        shared.backlog.remove(self.bytes, || shared.mono_ms());
    }
}

/// A proposal in the proposer's queue.
pub(crate) type Submission = (Proposal, Waiter);

/// Creates the proposer's queue. The backlog limit keeps it from filling up.
pub(crate) fn queue() -> (mailbox::Sender<Submission>, mailbox::Receiver<Submission>) {
    mailbox::bounded("proposals", BACKLOG_MAX)
}

/// Queues a proposal. Returns a future for its outcome, which need not be polled.
pub(crate) fn submit(core: &CellCore, proposal: Proposal) -> CellActionFuture {
    let refused = |error| CellActionFuture(ActionState::Ready(Some(Err(error))));
    let bytes = match &proposal.command {
        Command::Send(send) => send.body.size_bytes(),
        Command::Answer(answer) => answer.body.as_ref().map_or(0, |body| body.size_bytes()),
        Command::Note(note) => note.body.size_bytes(),
        _ => 0,
    };

    let shared = Arc::clone(&core.view.shared);
    if !shared.backlog.try_add(bytes) {
        return refused(CellActionError::Exhausted { retry_after_ms: BACKPRESSURE_RETRY_MS });
    }

    let (answer, outcome) = oneshot::channel();
    let slot = BacklogSlot { shared, bytes };
    match core.proposals.try_send((proposal, Waiter { answer, slot })) {
        Ok(()) => CellActionFuture(ActionState::Enqueued(outcome)),
        Err(_) => refused(CellActionError::Stopped),
    }
}

/// Runs the proposer until `stop` is canceled and every proposal has an outcome.
pub(crate) async fn run(
    core: Arc<CellCore>,
    mut queue: mailbox::Receiver<Submission>,
    stop: CancellationToken,
) {
    loop {
        let proposing = Proposer::new(core.clone()).run(&mut queue, &stop);
        match AssertUnwindSafe(proposing).catch_unwind().await {
            Ok(()) => return,
            // The commands that it held report an unknown outcome, and their senders retry them.
            Err(_) => tracing::error!("the cell's proposer panicked and was restarted"),
        }
    }
}

/// Messages that wait to be proposed together.
#[derive(Default)]
struct Batch {
    term: u64,
    sends: Vec<Send>,
    waiters: Vec<Waiter>,
    bytes: usize,
}

/// A proposed entry that has an outcome.
struct Completed {
    /// True if the entry was proposed as a batch, even of one message.
    is_batch: bool,
    waiters: Vec<Waiter>,
    outcome: Outcome,
}

struct Proposer {
    core: Arc<CellCore>,
    batch: Batch,
    in_flight: FuturesUnordered<BoxFuture<'static, Completed>>,
    batches_in_flight: usize,
    /// True if the linger timer is running for the current batch.
    is_lingering: bool,
}

impl Proposer {
    fn new(core: Arc<CellCore>) -> Self {
        Self {
            core,
            batch: Batch::default(),
            in_flight: FuturesUnordered::new(),
            batches_in_flight: 0,
            is_lingering: false,
        }
    }

    async fn run(mut self, queue: &mut mailbox::Receiver<Submission>, stop: &CancellationToken) {
        let dispatcher = self.core.view.shared.dispatcher.clone();
        let mut linger = pin!(sleep(LINGER));
        let mut stopped = pin!(stop.cancelled());
        loop {
            tokio::select! {
                biased;
                Some(completed) = self.in_flight.next() => self.complete(completed),
                () = dispatcher.has_deferred_wakers.notified() => {}
                () = &mut linger, if self.is_lingering => self.propose_batch(),
                () = &mut stopped => break,
                Some((proposal, waiter)) = queue.recv() => self.accept(proposal, waiter),
            }
            dispatcher.take_deferred_wakers().for_each(Waker::wake);

            // Commands that arrive during this loop wait for the next one, so that replies go out.
            for _ in 0..queue.len() {
                if let Some((proposal, waiter)) = queue.try_recv() {
                    self.accept(proposal, waiter);
                }
            }
            self.propose_or_linger(linger.as_mut());
        }

        // What has not been proposed is refused. What has been still gets its outcome.
        queue.close();
        let queued = std::iter::from_fn(|| queue.try_recv()).map(|(_, waiter)| waiter);
        for waiter in self.batch.waiters.drain(..).chain(queued) {
            waiter.reply(Err(CellActionError::Stopped));
        }
        while let Some(completed) = self.in_flight.next().await {
            self.complete(completed);
        }
    }

    /// Adds a message to the batch, or proposes any other command after the messages before it.
    fn accept(&mut self, proposal: Proposal, waiter: Waiter) {
        match proposal {
            // An entry has room for only one transaction and one trace.
            Proposal { term, command: Command::Send(send), txn: None, trace: None } => {
                if term != self.batch.term {
                    self.propose_batch();
                }
                let batch = &mut self.batch;
                batch.term = term;
                batch.bytes += waiter.slot.bytes;
                batch.sends.push(send);
                batch.waiters.push(waiter);
                if batch.sends.len() >= BATCH_MESSAGES_MAX || batch.bytes >= BATCH_BYTES_MAX {
                    self.propose_batch();
                }
            }
            proposal => {
                self.propose_batch();
                self.propose(proposal, vec![waiter], false);
            }
        }
    }

    /// Proposes the waiting messages, unless they should wait for a batch that is committing.
    fn propose_or_linger(&mut self, linger: Pin<&mut Sleep>) {
        if self.batches_in_flight == 0 {
            self.propose_batch();
        } else if !self.is_lingering && !self.batch.sends.is_empty() {
            self.is_lingering = true;
            linger.reset(Instant::now() + LINGER);
        }
    }

    fn propose_batch(&mut self) {
        self.is_lingering = false;
        let batch = std::mem::take(&mut self.batch);
        let command = match <[Send; 1]>::try_from(batch.sends) {
            Ok([send]) => Command::Send(send),
            Err(sends) if sends.is_empty() => return,
            Err(sends) => Command::SendBatch(sends),
        };
        let proposal = Proposal { term: batch.term, command, txn: None, trace: None };
        self.batches_in_flight += 1;
        self.propose(proposal, batch.waiters, true);
    }

    fn propose(&mut self, proposal: Proposal, waiters: Vec<Waiter>, is_batch: bool) {
        let (core, term) = (self.core.clone(), proposal.term);
        let payload = core.stamp_request(proposal.command, proposal.txn, proposal.trace.as_deref());
        let committing = async move {
            let outcome = core.propose(term, payload).await;
            Completed { is_batch, waiters, outcome }
        };
        // The first poll hands the entry to Raft, which fixes its place in the log. Tokio's
        // cooperative budget must not postpone that.
        let mut committing = unconstrained(committing).boxed();
        match (&mut committing).now_or_never() {
            Some(completed) => self.complete(completed),
            None => self.in_flight.push(committing),
        }
    }

    fn complete(&mut self, completed: Completed) {
        self.batches_in_flight -= usize::from(completed.is_batch);
        let waiters = completed.waiters.into_iter();
        match completed.outcome {
            Ok(CommandResult::Batch(replies)) => {
                for (waiter, reply) in waiters.zip(replies) {
                    waiter.reply(reply.map_err(CellActionError::Refused));
                }
            }
            outcome => waiters.for_each(|waiter| waiter.reply(outcome.clone())),
        }
    }
}
