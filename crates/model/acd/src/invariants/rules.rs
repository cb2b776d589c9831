//! The names of a cell's invariants, as reported by verification and simulation.
//!
//! Names are stable. Each invariant is implemented in its own file.

use std::fmt;

/// An invariant that is true in every cell at every log index.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum InvariantKind {
    /// At most one agent owns a conversation for each value of its owner epoch, the fencing token
    /// that increases when it changes hands.
    OneOwnerPerEpoch,
    /// A conversation's owner epoch (the fencing token that increases when it changes hands) never
    /// decreases.
    EpochsMonotonic,
    /// An open offer carries the conversation's current fencing token (owner epoch) and targets an
    /// agent with a live session.
    OffersMatchEpoch,
    /// No entry that reserves capacity units takes an agent over their capacity.
    WithinCapacity,
    /// Outsourced agents get no more work than their contract allows.
    WithinContractLimit,
    /// A conversation is in exactly one state and at most one queue, and is counted once.
    OneState,
    /// No eligible agent is available while a conversation could be offered to them, unless
    /// matching is still in progress.
    WorkConserving,
    /// Matching of conversations to agents that spans several log entries terminates within a
    /// bounded number of them.
    MatchingTerminates,
    /// A conversation's queue position never moves back.
    QueuePositionKept,
    /// A newer conversation can overtake an older one only by the difference between their boosts
    /// (head starts in the queue, in waiting time).
    OvertakesBounded,
    /// A transcript has no gaps, is append-only, and matches its counters.
    TranscriptsGapless,
    /// A request ID is processed once, and idempotency tables are bounded.
    RequestsIdempotent,
    /// Every deadline either fires exactly once, when it is due, or is canceled by an event.
    DeadlinesFireOnce,
    /// The cell's own clock, which all timers use, never goes backward.
    TimeMonotonic,
    /// Derived indexes match the stored records.
    IndexesConsistent,
    /// A queue that a supervisor has paused makes no offers.
    PausedOffersNothing,
    /// An agent who declines a conversation is excluded from it for a limited time.
    DeclinesRespected,
    /// A conversation is only offered to agents at sites that its residency restriction allows.
    ResidencyRespected,
    /// Only the members of its queue are offered a conversation, or own it.
    MembershipRespected,
    /// An ended conversation never changes once it is sealed for archiving, and is removed from the
    /// state only after it has been archived.
    SealedImmutable,
    /// A server-side outage never counts against a customer or an agent.
    NoOutagePenalty,
    /// Every list in a record or in the cell stays within its size limit.
    MemoryBounded,
    /// A conversation uses the capacity of another cell's agent exactly while that cell has it
    /// reserved for the conversation, and a released reservation uses none.
    RemoteRequestsConsistent,
    /// An agent is given work only while they are configured, ready, on shift and skilled.
    OnlyEligibleGetWork,
}

impl fmt::Display for InvariantKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::OneOwnerPerEpoch => "one owner per owner epoch",
            Self::EpochsMonotonic => "owner epochs never decrease",
            Self::OffersMatchEpoch => "an open offer carries the current owner epoch",
            Self::WithinCapacity => "agents never exceed their capacity",
            Self::WithinContractLimit => "outsourced agents stay within their contract limit",
            Self::OneState => "a conversation is in exactly one state and queue",
            Self::WorkConserving => "no eligible agent is idle while work is waiting",
            Self::MatchingTerminates => "matching terminates in a bounded number of steps",
            Self::QueuePositionKept => "queue positions never move back",
            Self::OvertakesBounded => "overtaking is bounded by the boost",
            Self::TranscriptsGapless => "transcripts have no gaps",
            Self::RequestsIdempotent => "a request id is answered once",
            Self::DeadlinesFireOnce => "every deadline fires once",
            Self::TimeMonotonic => "cell time never decreases",
            Self::IndexesConsistent => "indexes match the records",
            Self::PausedOffersNothing => "a paused queue makes no offers",
            Self::DeclinesRespected => "an agent who declined is temporarily excluded",
            Self::MembershipRespected => "only members get a queue's conversations",
            Self::ResidencyRespected => "offers respect residency restrictions",
            Self::SealedImmutable => {
                "a sealed conversation is immutable and removed only after archiving"
            }
            Self::NoOutagePenalty => "outages never count against customers or agents",
            Self::OnlyEligibleGetWork => "only eligible agents are given work",
            Self::MemoryBounded => "memory is bounded",
            Self::RemoteRequestsConsistent => "every remote agent request is released",
        })
    }
}
