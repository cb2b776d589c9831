//! The list of planted bugs: its name, what it does and which promise that breaks.
//! Promise: one row for each; a name stays, because the table of what was found names it.
//! Not here: the bugs themselves.

/// What is known of a planted bug.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Bug {
    /// Which.
    pub mutant: Mutant,
    /// Its name in kebab-case.
    pub name: &'static str,
    /// The promise that it breaks.
    pub breaks: &'static str,
}

impl Bug {
    /// Minutes of faults that a run needs to meet it. What has ended rests for ten minutes before it is archived; a flip
    /// in the log of a node, or a leader that stands still while others write, comes once in some minutes, as does a node
    /// that leads again, the end of all nodes at once, a node that starts again after another floor plan, or a plan by which a
    /// site's agents work for another company; a site that joins late has its customers after three; who leaves is missed where
    /// a leader has served in peace for half a minute.
    #[must_use]
    pub fn minutes(&self) -> u32 {
        match self.mutant {
            Mutant::CountArchiveBehind | Mutant::ArchiveLosesLastItem => 15,
            Mutant::CutCoveredTail
            | Mutant::ReadWithoutQuorum
            | Mutant::ProposeWithoutLeader
            | Mutant::LeadsOnAfterRestart
            | Mutant::ReadControlInApply
            | Mutant::ContractIgnored
            | Mutant::PassivateWithUnsentOutput
            | Mutant::RegionWithoutItsBusy => 6,
            _ => 2,
        }
    }

    /// The faults that a run needs to meet it, by the names that the simulation gives them; `all` where it does among all of
    /// them. A leader that is gone before others know what it has committed, while its heir lacks that, comes about by one kind
    /// of fault, which is one of some thirty.
    #[must_use]
    pub fn faults(&self) -> &'static str {
        match self.mutant {
            Mutant::VoteByCommitted => "half-heard",
            _ => "all",
        }
    }
}

/// Writes the enum and its list from one row each: the variant, its name, the promise that it breaks.
macro_rules! mutants {
    ($($(#[$doc:meta])* $variant:ident = $name:literal breaks $breaks:literal;)*) => {
        /// A planted bug.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Mutant {
            $($(#[$doc])* $variant,)*
        }

        /// Every planted bug.
        pub const ALL: &[Bug] = &[
            $(Bug { mutant: Mutant::$variant, name: $name, breaks: $breaks },)*
        ];
    };
}

mutants! {
    /// The log answers a batch before it is written and synced.
    AckBeforeSync = "ack-before-sync"
        breaks "an acknowledged message is never lost, whatever loses power";
    /// A vote is answered and never written.
    VoteNotKept = "vote-not-kept"
        breaks "one leader in a term";
    /// A voter compares a candidate's log with what it knows to be committed, and not with all that it has.
    VoteByCommitted = "vote-by-committed"
        breaks "who is elected has everything that was committed";
    /// A process leads on in the term in which an earlier one of its node led.
    LeadsOnAfterRestart = "leads-on-after-restart"
        breaks "one leader in a term, and one life of it";
    /// The hash chain of a log does not cover the terms of its entries.
    ChainWithoutTerm = "chain-without-term"
        breaks "logs with the same chain have the same entries";
    /// A leader takes an append that was sent for one that was answered.
    CommitWithoutQuorum = "commit-without-quorum"
        breaks "what is committed is on a quorum";
    /// The log answers what it never writes.
    AckWithoutWrite = "ack-without-write"
        breaks "what a log has answered is on its disk";
    /// A node that lost its disk joins under its old name and is given its old id.
    ReuseIdWithEmptyDisk = "reuse-id-with-empty-disk"
        breaks "a node that lost its disk never votes again under its id";
    /// A damaged batch that was synced is cut off as if it were a torn tail.
    CutCoveredTail = "cut-covered-tail"
        breaks "what was synced is never thrown away in silence";
    /// The log is purged one entry further than the snapshot reaches.
    PurgeOneTooMany = "purge-one-too-many"
        breaks "snapshot and log together hold everything";
    /// A snapshot becomes the current one without having been synced.
    SnapshotNotSynced = "snapshot-not-synced"
        breaks "a log is purged only behind a durable snapshot";
    /// A snapshot claims the last entry of the log, which may not be applied yet.
    SnapshotMissesLastEntry = "snapshot-misses-last-entry"
        breaks "every state is what the entries make";
    /// A received snapshot is kept and noted, and the machine goes on from its old state.
    SnapshotWithoutState = "snapshot-without-state"
        breaks "every state is what the entries make";
    /// The tables of remembered requests are not written into snapshots.
    DropDedupFromSnapshot = "drop-dedup-from-snapshot"
        breaks "a request id is answered once, also after a snapshot";
    /// The tables of remembered requests are not read from snapshots.
    ForgetDedupAfterSnapshot = "forget-dedup-after-snapshot"
        breaks "a request id is answered once, also after a snapshot";
    /// After a snapshot was installed its last entry is applied once more.
    ApplyTwice = "apply-twice"
        breaks "each entry is applied once";
    /// The log of a leader takes what was proposed in an earlier term of the same node.
    ProposeWithoutLeader = "propose-without-leader"
        breaks "a proposal enters the log in its own term or never";
    /// A leader serves without a first entry of its own.
    ServeBeforeBarrier = "serve-before-barrier"
        breaks "nothing is served before the leader's first entry is applied";
    /// A read is answered without asking a quorum.
    ReadWithoutQuorum = "read-without-quorum"
        breaks "a read sees everything that was acknowledged before it";
    /// A node answers reads from its replica, whoever leads.
    ReadAtFollower = "read-at-follower"
        breaks "a read sees everything that was acknowledged before it";
    /// A node lists conversations from its replica, whoever leads.
    ListAtFollower = "list-at-follower"
        breaks "a list shows everything that was acknowledged before it was asked for";
    /// A node that does not serve takes acts all the same.
    ForwardUnfenced = "forward-unfenced"
        breaks "a stale leader, asked by another node, refuses";
    /// A command that was appended without an answer is refused.
    RefuseAppended = "refuse-appended"
        breaks "a refusal is final";
    /// A client is told that an unknown outcome is a definite no.
    UnknownToldAsRefused = "unknown-told-as-refused"
        breaks "a refusal is final";
    /// The SDK gives a message another request id when it sends it again.
    NewIdOnRetry = "new-id-on-retry"
        breaks "a call that is retried keeps its request id";
    /// A copy of a message is told another place than the message has.
    AnswerDiffers = "answer-differs"
        breaks "the same request id gets the first answer";
    /// The ids of messages are not compared.
    ForgetMessageIds = "forget-message-ids"
        breaks "a message is stored once";
    /// The tables of remembered requests are not looked into.
    ForgetRequests = "forget-requests"
        breaks "a request id is answered once";
    /// The SDK resumes a stream from one item too early and shows that one again.
    ResumeOffByOne = "resume-off-by-one"
        breaks "a stream has neither gap nor repeat";
    /// An actor rests as soon as its customer's last stream has gone, and has not told the machine so.
    PassivateWithUnsentOutput = "passivate-with-unsent-output"
        breaks "who has left is known to be gone";
    /// A leader tells other cells nothing of the claims that began before it.
    EffectLostOnLeaderChange = "effect-lost-on-leader-change"
        breaks "every claim settles, whoever leads";
    /// A leader's start gives no lease and no offer its full period again.
    LeaderRenewsNothing = "leader-renews-nothing"
        breaks "nobody misses an offer by our outage";
    /// An offer that lapses counts as missed although a leader has started since it was made.
    MissedThroughOutage = "missed-through-outage"
        breaks "nobody misses an offer by our outage";
    /// An offer takes no units.
    OfferWithoutUnits = "offer-without-units"
        breaks "units are taken at the offer";
    /// After-contact work takes no units.
    WrapUpWithoutUnits = "wrap-up-without-units"
        breaks "units are held through wrap-up";
    /// An agent's capacity is not looked at.
    CapacityIgnored = "capacity-ignored"
        breaks "units in use are within the capacity";
    /// A site's contract with outsourcers is not looked at.
    ContractIgnored = "contract-ignored"
        breaks "outsourcers have no more conversations than their contract allows";
    /// A conversation is offered twice at once.
    TwoOffers = "two-offers"
        breaks "a conversation has at most one offer";
    /// An agent out of reach is offered work.
    OfferToLost = "offer-to-lost"
        breaks "a pending offer names an agent who is there";
    /// An agent who declined is offered the same again at once.
    DeclineForgotten = "decline-forgotten"
        breaks "whoever declined is passed over for a while";
    /// The youngest of a line is served first.
    YoungestFirst = "youngest-first"
        breaks "overtakes are within the bound";
    /// What goes back to its line is as old as that moment.
    RequeueNewAge = "requeue-new-age"
        breaks "no fault moves a place in line back";
    /// Nobody looks for work for an agent who has come back.
    IdleBesideWork = "idle-beside-work"
        breaks "no free eligible agent beside offerable work";
    /// More matching is due for ever.
    MatchingNeverEnds = "matching-never-ends"
        breaks "matching ends in as many steps as it needs";
    /// A queue that a supervisor has paused goes on.
    PauseForgotten = "pause-forgotten"
        breaks "a paused queue offers nothing";
    /// A deadline fires twice.
    DeadlineTwice = "deadline-twice"
        breaks "every deadline fires once";
    /// The deadline of an offer is not noted.
    DeadlineNever = "deadline-never"
        breaks "every deadline fires";
    /// A leader never proposes that deadlines fire.
    TickNever = "tick-never"
        breaks "every deadline fires";
    /// A leader's start lets all offers lapse.
    LeaderExpiresOffers = "leader-expires-offers"
        breaks "nobody misses an offer by our outage";
    /// An agent speaks with an owner epoch of before.
    SkipOwnerEpoch = "skip-owner-epoch"
        breaks "a late act of an earlier owner is fenced";
    /// Accepting an offer does not raise the owner epoch.
    AcceptKeepsEpoch = "accept-keeps-epoch"
        breaks "one owner per owner epoch";
    /// A customer's second open makes a second conversation.
    OpenTwice = "open-twice"
        breaks "one open conversation of a customer on an account";
    /// A place in the transcript is left out.
    SequenceSkipped = "sequence-skipped"
        breaks "transcripts have no gap";
    /// A conversation leaves the state when it closes.
    DropAtClose = "drop-at-close"
        breaks "an acknowledged message is never absent, closed ones included";
    /// A leader stamps its wall clock.
    WallClockStamps = "wall-clock-stamps"
        breaks "no wall clock decides anything but displayed times";
    /// An agent is found in the order of a hash set.
    OrderByHash = "order-by-hash"
        breaks "the same log gives the same state";
    /// Applying reads the clock of this node.
    LocalClockInApply = "local-clock-in-apply"
        breaks "the same log gives the same state";
    /// Applying reads the newest floor plan of the control group, and not the one of the entry.
    ReadControlInApply = "read-control-in-apply"
        breaks "the same log gives the same state";
    /// Applying reads which streams are attached at this node, and not what the entry says of the customer.
    ReadNodeInApply = "read-node-in-apply"
        breaks "the same log gives the same state";
    /// An archive counts that has not written everything.
    CountArchiveBehind = "count-archive-behind"
        breaks "nothing leaves the state but what enough archives hold";
    /// A sealed conversation is written to the archive without its last item.
    ArchiveLosesLastItem = "archive-loses-last-item"
        breaks "an acknowledged message is never absent, archived ones included";
    /// A place of an agent is given to another cell and costs the agent nothing.
    SlotTakesNoUnits = "slot-takes-no-units"
        breaks "units of an agent never exceed the capacity, whoever holds them";
    /// A place that was settled stays taken.
    SettledSlotStays = "settled-slot-stays"
        breaks "nothing but a settle frees a place, and a settle does";
    /// The cell of an agent who falls silent frees the places that other cells hold, without asking them.
    SlotFreedBySilence = "slot-freed-by-silence"
        breaks "a place that another cell holds is never freed by a timer";
    /// A claim that has ended still counts as held.
    EndedClaimHeld = "ended-claim-held"
        breaks "units of another cell's agent are taken exactly while the claim is held";
    /// A claim is held on when the agent has nothing to do with the conversation any more.
    ClaimOutlivesWork = "claim-outlives-work"
        breaks "every claim settles";
    /// A replica that loads a snapshot forgets which places other cells hold.
    SlotsForgottenInSnapshot = "slots-forgotten-in-snapshot"
        breaks "the same log gives the same state";
    /// Two claims have one number.
    ClaimNumberTwice = "claim-number-twice"
        breaks "claims on a cell are numbered without a gap and without a repeat";
    /// An agent of another cell is offered a conversation that somebody has already.
    GrantForWhoIsServed = "grant-for-who-is-served"
        breaks "never two owners, never two offers";
    /// A message that comes late takes a place that was settled.
    SettledSlotTakenAgain = "settled-slot-taken-again"
        breaks "what was settled stays settled, whatever comes late or twice";
    /// An agent who was found for a conversation that is gone is forgotten, and never told to be free.
    GrantForgotten = "grant-forgotten"
        breaks "every claim settles";
    /// A cell that gets the customers of a region is not told who has something open elsewhere.
    RegionWithoutItsBusy = "region-without-its-busy"
        breaks "a customer has one open conversation, whichever cell it is in";
    /// Two agents are asked for one conversation at a time.
    ClaimedTwice = "claimed-twice"
        breaks "a conversation has one claim";
}
