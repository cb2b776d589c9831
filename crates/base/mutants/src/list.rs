//! The list of mutants, with each one's name, effect and the invariant that it violates.
//!
//! Names must remain stable because the table of detection results refers to them. The bugs
//! themselves are in the crates that they affect.

/// Metadata about a mutant: a deliberate bug that the simulation is expected to detect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MutantInfo {
    /// The mutant that this entry describes.
    pub mutant: Mutant,
    /// The mutant's command-line name, in kebab-case.
    pub name: &'static str,
    /// The invariant that the mutant violates.
    pub breaks: &'static str,
}

impl MutantInfo {
    /// Returns how many minutes of fault injection a simulation run needs to trigger this mutant.
    ///
    /// Most mutants need two minutes. The others depend on slow or rare events:
    ///
    /// - A closed conversation is archived only after ten minutes.
    /// - Some faults occur only once every few minutes: a bit flip in a node's log, a leader that
    ///   freezes while other nodes write, a former leader being reelected, all nodes crashing
    ///   together, a restart after a routing configuration change, or a configuration that makes a
    ///   site's agents outsourced.
    /// - A customer's departure is missed only after a leader has run undisturbed for 30 seconds.
    #[must_use]
    pub fn fault_minutes(&self) -> u32 {
        match self.mutant {
            Mutant::CountArchiveBehind | Mutant::ArchiveLosesLastItem => 15,
            Mutant::CutCoveredTail
            | Mutant::ReadWithoutQuorum
            | Mutant::ProposeWithoutLeader
            | Mutant::LeadsOnAfterRestart
            | Mutant::ReadControlInApply
            | Mutant::ContractIgnored
            | Mutant::PassivateWithUnsentOutput => 6,
            _ => 2,
        }
    }

    /// Returns the name of the simulation fault that triggers this mutant, or `all` if the full mix
    /// of faults is enough.
    ///
    /// `VoteByCommitted` needs a leader to fail before the others learn what it committed, while
    /// its successor lacks those entries. Only one of about 30 fault kinds causes this.
    ///
    /// The mutants with `none` are triggered by the workload alone. Without faults, the inbox's audit
    /// reports them after two minutes instead of thirty.
    #[must_use]
    pub fn required_faults(&self) -> &'static str {
        match self.mutant {
            Mutant::VoteByCommitted => "partial-append",
            Mutant::RollbackUnnoticed => "disk-rollback",
            Mutant::TrustOwnClock => "far-clock",
            Mutant::CommitInAnyTerm | Mutant::AnswerWithoutBarrier => "freeze",
            Mutant::ReplicaStaysFresh => "isolate",
            Mutant::LostSessionUnassigns | Mutant::ReleaseNotRouted | Mutant::MergedWaitCounts => {
                "none"
            }
            _ => "all",
        }
    }
}

/// Generates `Mutant` and `ALL` from one row per mutant: variant, name and violated invariant.
macro_rules! mutants {
    ($($(#[$doc:meta])* $variant:ident = $name:literal breaks $breaks:literal;)*) => {
        /// A deliberate bug that the simulation is expected to detect.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Mutant {
            $($(#[$doc])* $variant,)*
        }

        /// Metadata for every mutant.
        pub const ALL: &[MutantInfo] = &[
            $(MutantInfo { mutant: Mutant::$variant, name: $name, breaks: $breaks },)*
        ];
    };
}

mutants! {
    /// The log acknowledges a batch before it is written and synced.
    AckBeforeSync = "ack-before-sync"
        breaks "an acknowledged message survives any power loss";
    /// A vote is granted but never persisted.
    VoteNotKept = "vote-not-kept"
        breaks "each term has at most one leader";
    /// A voter compares a candidate's log with its committed entries instead of its whole log.
    VoteByCommitted = "vote-by-committed"
        breaks "an elected leader has every committed entry";
    /// A restarted node resumes leadership in the term in which it led before the restart.
    LeadsOnAfterRestart = "leads-on-after-restart"
        breaks "each term has at most one leader, and leadership ends at a restart";
    /// The log's running hash, which is used to compare the replicas' logs, does not cover entry
    /// terms.
    ChainWithoutTerm = "chain-without-term"
        breaks "logs with the same hash chain have the same entries";
    /// The leader treats an append that it sent as acknowledged.
    CommitWithoutQuorum = "commit-without-quorum"
        breaks "a committed entry is stored on a quorum";
    /// The log acknowledges entries that it never writes.
    AckWithoutWrite = "ack-without-write"
        breaks "an entry that the log acknowledged is on disk";
    /// A node that lost its disk rejoins under its old name and receives its old ID.
    ReuseIdWithEmptyDisk = "reuse-id-with-empty-disk"
        breaks "a node that lost its disk never votes again under its old ID";
    /// Nodes accept a peer whose disk was restored from an old copy.
    RollbackUnnoticed = "rollback-unnoticed"
        breaks "a node whose disk was rolled back never serves again under its old ID";
    /// A synced but corrupt batch of log entries is truncated as if it were a torn write.
    CutCoveredTail = "cut-covered-tail"
        breaks "synced data is never silently discarded";
    /// The log is purged one entry beyond the end of the snapshot.
    PurgeOneTooMany = "purge-one-too-many"
        breaks "the snapshot and the log together contain every entry";
    /// A snapshot becomes current without being synced.
    SnapshotNotSynced = "snapshot-not-synced"
        breaks "the log is purged only up to a durable snapshot";
    /// A snapshot is labeled with the last log entry, which may not have been applied yet.
    SnapshotMissesLastEntry = "snapshot-misses-last-entry"
        breaks "a replica's state equals the result of applying its log";
    /// A received snapshot is stored and recorded, but the state machine keeps its old state.
    SnapshotWithoutState = "snapshot-without-state"
        breaks "a replica's state equals the result of applying its log";
    /// The idempotency tables, which recognize retried requests, are not written to snapshots.
    DropDedupFromSnapshot = "drop-dedup-from-snapshot"
        breaks "a request ID takes effect once, even after a snapshot";
    /// The idempotency tables, which recognize retried requests, are not restored from snapshots.
    ForgetDedupAfterSnapshot = "forget-dedup-after-snapshot"
        breaks "a request ID takes effect once, even after a snapshot";
    /// After a snapshot is installed, an entry is applied twice.
    ApplyTwice = "apply-twice"
        breaks "each entry is applied exactly once";
    /// The leader appends a proposal that the same node received in an earlier term.
    ProposeWithoutLeader = "propose-without-leader"
        breaks "a proposal is appended in its own term or not at all";
    /// The leader serves requests before it has applied an entry of its own term.
    ServeBeforeBarrier = "serve-before-barrier"
        breaks "no request is served before the leader's first entry is applied";
    /// A read is served without confirming leadership with a quorum.
    ReadWithoutQuorum = "read-without-quorum"
        breaks "a read sees every write that was acknowledged before it";
    /// A node serves reads from its local replica even if it is not the leader.
    ReadAtFollower = "read-at-follower"
        breaks "a read sees every write that was acknowledged before it";
    /// A node lists conversations from its local replica even if it is not the leader.
    ListAtFollower = "list-at-follower"
        breaks "a listing includes every write that was acknowledged before the request";
    /// A node that is not serving as leader still accepts forwarded actions.
    ForwardUnfenced = "forward-unfenced"
        breaks "a stale leader rejects forwarded requests";
    /// An appended command whose outcome is unknown is reported as refused.
    RefuseAppended = "refuse-appended"
        breaks "a refused request never takes effect";
    /// An unknown outcome is reported to the client as a definite refusal.
    UnknownToldAsRefused = "unknown-told-as-refused"
        breaks "a refused request never takes effect";
    /// The SDK uses a new request ID when it retries a message.
    NewIdOnRetry = "new-id-on-retry"
        breaks "a retried call keeps its request ID";
    /// The response to a duplicate message has a different sequence number than the original.
    AnswerDiffers = "answer-differs"
        breaks "a repeated request ID returns the original response";
    /// Messages are not deduplicated by message ID.
    ForgetMessageIds = "forget-message-ids"
        breaks "a message is stored exactly once";
    /// The idempotency tables are never consulted, so a retried request is applied again.
    ForgetRequests = "forget-requests"
        breaks "a request ID takes effect once";
    /// The SDK resumes a stream one item too early and delivers that item again.
    ResumeOffByOne = "resume-off-by-one"
        breaks "a stream has no gaps or duplicates";
    /// A conversation's actor task stops as soon as the customer's last stream closes, without
    /// reporting the disconnect to the state machine.
    PassivateWithUnsentOutput = "passivate-with-unsent-output"
        breaks "a customer who leaves is recorded as gone";
    /// A new leader does not notify other cells about requests for their agents that were made
    /// before it took over.
    EffectLostOnLeaderChange = "effect-lost-on-leader-change"
        breaks "every remote agent request is eventually released, across leader changes";
    /// A new leader does not renew presence leases and pending offers for their full duration.
    LeaderRenewsNothing = "leader-renews-nothing"
        breaks "a server outage never counts as a missed offer";
    /// An expired offer counts as missed by the agent, even though the leader changed after the
    /// offer was made.
    MissedThroughOutage = "missed-through-outage"
        breaks "a server outage never counts as a missed offer";
    /// An offer reserves none of the agent's capacity.
    OfferWithoutUnits = "offer-without-units"
        breaks "capacity units are reserved when the offer is made";
    /// Wrap-up uses none of the agent's capacity.
    WrapUpWithoutUnits = "wrap-up-without-units"
        breaks "capacity units remain in use during wrap-up";
    /// An agent's capacity is not checked.
    CapacityIgnored = "capacity-ignored"
        breaks "units in use never exceed the agent's capacity";
    /// Routing ignores the contract that limits which work an outsourcer's site may take.
    ContractIgnored = "contract-ignored"
        breaks "outsourcers never handle more conversations than their contract allows";
    /// A conversation is offered to two agents at the same time.
    TwoOffers = "two-offers"
        breaks "a conversation has at most one offer";
    /// An unreachable agent receives offers.
    OfferToLost = "offer-to-lost"
        breaks "a pending offer belongs to a reachable agent";
    /// An agent who declined a conversation is immediately offered it again.
    DeclineForgotten = "decline-forgotten"
        breaks "an agent who declined is skipped for a while";
    /// The newest conversation in a queue is served first.
    YoungestFirst = "youngest-first"
        breaks "a waiting conversation is overtaken only within the allowed bound";
    /// A requeued conversation loses its original enqueue time.
    RequeueNewAge = "requeue-new-age"
        breaks "no fault costs a conversation its queue position";
    /// Waiting conversations are not matched to an agent who becomes available again.
    IdleBesideWork = "idle-beside-work"
        breaks "no eligible agent is idle while work could be offered";
    /// The step that matches conversations to agents always reports that more work is pending, so
    /// it never finishes.
    MatchingNeverEnds = "matching-never-ends"
        breaks "matching terminates once it has no more work";
    /// A queue that a supervisor paused continues to make offers.
    PauseForgotten = "pause-forgotten"
        breaks "a paused queue makes no offers";
    /// A timer in the state machine fires twice.
    DeadlineTwice = "deadline-twice"
        breaks "every deadline fires exactly once";
    /// The deadline of an offer is never scheduled.
    DeadlineNever = "deadline-never"
        breaks "every deadline fires";
    /// The leader never proposes the tick entries that advance the state machine's clock, so its
    /// timers do not fire.
    TickNever = "tick-never"
        breaks "due deadlines fire after faults end";
    /// A new leader expires all pending offers.
    LeaderExpiresOffers = "leader-expires-offers"
        breaks "a server outage never counts as a missed offer";
    /// An agent's action is accepted with a stale owner epoch (the conversation's fencing token,
    /// which increases whenever it changes hands).
    SkipOwnerEpoch = "skip-owner-epoch"
        breaks "a late action by a previous assignee is fenced";
    /// Accepting an offer does not increment the owner epoch (the conversation's fencing token).
    AcceptKeepsEpoch = "accept-keeps-epoch"
        breaks "each owner epoch has one assignee";
    /// A customer's second open request creates a second conversation.
    OpenTwice = "open-twice"
        breaks "a customer has at most one open conversation per channel account and thread";
    /// A transcript sequence number is skipped.
    SequenceSkipped = "sequence-skipped"
        breaks "transcripts have no gaps";
    /// A conversation is removed from the state as soon as it closes.
    DropAtClose = "drop-at-close"
        breaks "an acknowledged message is always readable, even after its conversation closes";
    /// The leader timestamps entries with its wall clock.
    WallClockStamps = "wall-clock-stamps"
        breaks "the wall clock affects only displayed times";
    /// Agents are selected in hash set iteration order.
    OrderByHash = "order-by-hash"
        breaks "the same log produces the same state";
    /// Applying an entry reads the local clock.
    LocalClockInApply = "local-clock-in-apply"
        breaks "the same log produces the same state";
    /// Applying an entry reads the control group's latest routing configuration instead of the one
    /// that the entry refers to.
    ReadControlInApply = "read-control-in-apply"
        breaks "the same log produces the same state";
    /// Applying an entry reads whether the customer is connected from this node's open streams
    /// instead of from the entry.
    ReadNodeInApply = "read-node-in-apply"
        breaks "the same log produces the same state";
    /// A node whose archive has not written every record still counts toward the quorum that must
    /// store conversations before they are evicted from memory.
    CountArchiveBehind = "count-archive-behind"
        breaks "a conversation is evicted only after enough archives have stored it";
    /// An ended conversation is archived without the last item of its transcript.
    ArchiveLosesLastItem = "archive-loses-last-item"
        breaks "an acknowledged message is always readable, even after it is archived";
    /// Reserving an agent for a conversation in another cell uses none of the agent's capacity.
    SlotTakesNoUnits = "slot-takes-no-units"
        breaks "an agent's units in use, including reservations, never exceed the capacity";
    /// An agent's reservation for a conversation in another cell continues to use capacity after it
    /// is released.
    SettledSlotStays = "settled-slot-stays"
        breaks "a reservation is freed if and only if it is released";
    /// When an agent becomes unreachable, the agent's cell frees the capacity that other cells have
    /// reserved on that agent, without their consent.
    SlotFreedBySilence = "slot-freed-by-silence"
        breaks "another cell's reservation is never freed by a timer";
    /// A cell's request for an agent of another cell still counts as holding that agent after the
    /// request has ended.
    EndedClaimHeld = "ended-claim-held"
        breaks "a remote agent's units are in use exactly while the request is held";
    /// A cell keeps holding an agent borrowed from another cell after the agent has left the
    /// conversation.
    ClaimOutlivesWork = "claim-outlives-work"
        breaks "every remote agent request is eventually released";
    /// A replica that restores a snapshot loses the reservations that other cells hold on its
    /// agents.
    SlotsForgottenInSnapshot = "slots-forgotten-in-snapshot"
        breaks "the same log produces the same state";
    /// Two of a cell's requests for agents of other cells receive the same identifying number.
    ClaimNumberTwice = "claim-number-twice"
        breaks "remote agent requests to a cell are numbered without gaps or duplicates";
    /// An agent of another cell is offered a conversation that another agent already has.
    GrantForWhoIsServed = "grant-for-who-is-served"
        breaks "a conversation never has two assignees or two offers";
    /// A late message between cells recreates a reservation of an agent that was already released.
    SettledSlotTakenAgain = "settled-slot-taken-again"
        breaks "a released reservation stays released despite late or duplicate messages";
    /// An agent of another cell who was reserved for a conversation that no longer exists is never
    /// released.
    GrantForgotten = "grant-forgotten"
        breaks "every remote agent request is eventually released";
    /// A cell that takes over a site's customers does not learn which of them have open
    /// conversations in other cells.
    RegionWithoutItsBusy = "region-without-its-busy"
        breaks "a handover lists every customer with an open conversation";
    /// A conversation requests a second agent of a cell while its first request to that cell is pending.
    ClaimedTwice = "claimed-twice"
        breaks "a conversation has at most one remote agent request";
    /// A transaction may give a record a unique index key that another record already has.
    UniqueKeyUnchecked = "unique-key-unchecked"
        breaks "unique keys stay unique";
    /// A deleted record is removed only from memory, so its copy on disk reappears.
    DeleteLeavesNoTombstone = "delete-leaves-no-tombstone"
        breaks "a replica's state equals the result of applying its log";
    /// A checkpoint does not sync the table, although the next snapshot depends on it.
    TableNotSynced = "table-not-synced"
        breaks "the snapshot and the log together contain every entry";
    /// A worker's cursor advances past an event that the worker has not handled.
    CursorSkipsEvent = "cursor-skips-event"
        breaks "a worker sees every event at least once";
    /// The outbox drops a message that it should hold, and reports nothing.
    OutboxForgetsHeld = "outbox-forgets-held"
        breaks "every reply is delivered, or shown as held or failed";
    /// The outbox continues with the next message after a failed attempt, as if it had succeeded.
    OutboxSkipsAfterFailure = "outbox-skips-after-failure"
        breaks "every reply is delivered, or shown as held or failed";
    /// The status counts every voter whose node responds, even if its replica cannot catch up.
    StuckVoterCounts = "stuck-voter-counts"
        breaks "a site can be lost whenever the status says so";
    /// A node uses its machine's clock instead of the time that a majority agrees on.
    TrustOwnClock = "trust-own-clock"
        breaks "no record is deleted before its expiry";
    /// The messages of a conversation that has ended are not copied into its ticket.
    SyncSkipsEnded = "sync-skips-ended"
        breaks "every accepted message is in its ticket's timeline";
    /// Staff resolve a ticket although it has a customer's message that they have not seen.
    ResolveBuriesUnseen = "resolve-buries-unseen"
        breaks "every accepted request is answered, or is in a view that someone can see";
    /// A snoozed ticket does not open again at its time.
    SnoozeNeverWakes = "snooze-never-wakes"
        breaks "every accepted request is answered, or is in a view that someone can see";
    /// Asynchronous work is offered before the rules have run on its ticket.
    OfferBeforeRules = "offer-before-rules"
        breaks "an offer goes only to someone who may see the ticket";
    /// A ticket is unassigned when its agent's session ends.
    LostSessionUnassigns = "lost-session-unassigns"
        breaks "an owner changes only by a person, a rule or the policy";
    /// The conversation of a released ticket keeps waiting for the assignee.
    ReleaseNotRouted = "release-not-routed"
        breaks "a waiting customer is eventually offered to someone, or reported";
    /// The reports keep counting the wait of a ticket that was merged into another.
    MergedWaitCounts = "merged-wait-counts"
        breaks "the reports equal the sum of the tickets' clocks";
    /// A replica answers a session's read without having reached its token.
    ReadIgnoresToken = "read-ignores-token"
        breaks "a session reads its own writes, and never goes back";
    /// A replica that was once fresh keeps answering, however old its last barrier is.
    ReplicaStaysFresh = "replica-stays-fresh"
        breaks "a read from a replica misses only the last 30 seconds";
    /// A write that was decided on a leader's own replica commits in any term.
    CommitInAnyTerm = "commit-in-any-term"
        breaks "a deposed leader commits nothing that it read earlier";
    /// A leader that has read its own replica and writes nothing returns without a barrier.
    AnswerWithoutBarrier = "answer-without-barrier"
        breaks "a deposed leader commits nothing that it read earlier";
}
