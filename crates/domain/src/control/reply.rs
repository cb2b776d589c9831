//! What the control machine answers, and what it tells those who follow it.
//! Promise: the same command in the same state gives the same reply and events on every replica.
//! Not here: the decisions (`decide`).

use std::sync::Arc;

use super::command::{ClusterId, NodeAddress, Place, PlaceCell, Profile, Refound, SiteProfile};
use super::distance::Away;
use super::layout::Layout;
use super::requests::RequestRow;
use super::sites::SiteState;
use super::state::{Cell, Drained, Leaving, Node, StoredPlan};
use crate::ids::{
    AgentId, CellId, LogIndex, NodeId, NodeName, PlanVersion, RequestId, SiteId, StaffId,
};
use crate::plan::Residency;

/// The answer to one control command.
pub type ControlReply = Result<ControlDone, ControlRefusal>;

/// What applying one entry did.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ControlApplied {
    /// The answer to the proposer.
    pub reply: ControlReply,
    /// What changed, in order; empty after a refusal or a repeat.
    pub changed: Vec<ControlEvent>,
}

/// What was done.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ControlDone {
    /// Nothing more to say.
    Nothing,
    /// The node is a member, or was already by the same request.
    Joined {
        /// Its id.
        node: NodeId,
    },
    /// The cell exists.
    CellCreated {
        /// Its id.
        cell: CellId,
    },
    /// The layout is staged or in force.
    Layout {
        /// Its version; 0 where nothing is staged.
        version: u64,
    },
    /// The plan is in force.
    PlanApplied {
        /// Its version.
        version: PlanVersion,
        /// Whether the plan was the one in force already, so that no version was made.
        unchanged: bool,
    },
}

/// A change of the control state. Followers of the machine read these to open connections,
/// start cells and copy plans; a lost one harms nobody, for the state holds everything.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ControlEvent {
    /// The cluster has begun.
    Founded {
        /// Its id.
        cluster: ClusterId,
        /// Its name for people.
        name: String,
        /// Its timing profile.
        profile: Profile,
        /// All sites share one cell.
        one_cell: bool,
    },
    /// A node is a member.
    NodeJoined {
        /// Its id.
        id: NodeId,
        /// Its record.
        node: Box<Node>,
        /// Its site, for a site that is new.
        site: SiteProfile,
    },
    /// A node listens elsewhere, or runs another version.
    NodeMoved(NodeAddress),
    /// A node is on its way out: others take its votes over.
    NodeLeaving {
        /// Its id.
        node: NodeId,
        /// Who wanted it, and who follows.
        leaving: Leaving,
    },
    /// A node or a site is to be empty, or to serve again.
    Drained {
        /// Which.
        place: Place,
        /// Who wants it empty; `None` to serve.
        drained: Option<Drained>,
    },
    /// The cells of a site are at home at another one.
    HomeMoved {
        /// The site.
        from: SiteId,
        /// The other one.
        to: SiteId,
    },
    /// A node is a member no longer.
    NodeRemoved {
        /// Its id.
        node: NodeId,
    },
    /// A cell exists.
    CellCreated {
        /// Its id.
        id: CellId,
        /// Its record.
        cell: Box<Cell>,
    },
    /// A cell has other voters.
    CellPlaced(PlaceCell),
    /// A cell has had its first election.
    CellStarted {
        /// The cell.
        cell: CellId,
    },
    /// A cell is gone for good.
    CellGivenUp {
        /// The cell.
        cell: CellId,
        /// Who said so.
        by: StaffId,
    },
    /// The cluster goes on with one node, under a new id.
    Refounded(Refound),
    /// What the next layout is to be; `None` where it stays as it is.
    LayoutStaged(Option<Layout>),
    /// A layout is in force.
    LayoutApplied(Layout),
    /// A plan version is in force.
    PlanApplied(Arc<StoredPlan>),
    /// Customers of a region begin in another cell.
    RegionMoved {
        /// The region.
        region: SiteId,
        /// The cell.
        cell: CellId,
    },
    /// Agents belong where their sites say.
    AgentsMoved(Vec<AgentId>),
    /// A site is otherwise than before.
    SiteDeclared {
        /// The site.
        site: SiteId,
        /// How it is.
        state: SiteState,
    },
    /// A node is absent, or there again.
    NodeDeclared {
        /// The node.
        node: NodeId,
        /// Whether it is absent.
        absent: bool,
    },
    /// A site is elsewhere than was known.
    SiteMeasured {
        /// The site.
        site: SiteId,
        /// Round trips to others.
        away_ms: Away,
    },
    /// A request is remembered beside what it changed.
    RequestRemembered {
        /// Where.
        place: RequestPlace,
        /// What.
        row: RequestRow,
    },
}

/// The object that remembers a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum RequestPlace {
    /// What is wanted of nodes and sites.
    Nodes,
    /// Cells and where they vote.
    Cells,
    /// Versions of the plan.
    Plan,
}

/// Why a control command was refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ControlRefusal {
    /// Nothing can be asked before `Found`.
    #[error("the cluster is not initialised")]
    NotFounded,
    /// A cluster is founded once.
    #[error("the cluster {cluster} exists already")]
    AlreadyFounded {
        /// Its id.
        cluster: ClusterId,
    },
    /// Timing profiles must be equal everywhere.
    #[error("the cluster runs profile {cluster}, the node {node}")]
    ProfileDiffers {
        /// The cluster's.
        cluster: Profile,
        /// The node's.
        node: Profile,
    },
    /// A living node has this name.
    #[error("the name {name} is in use by node {node}")]
    NodeNameInUse {
        /// The name.
        name: NodeName,
        /// Who has it.
        node: NodeId,
    },
    /// No such node.
    #[error("node {node} does not exist")]
    NodeNotFound {
        /// The id.
        node: NodeId,
    },
    /// The node was taken out; its data directory is to be set aside and it joins as a new one.
    #[error("node {node} was removed from the cluster")]
    NodeRemoved {
        /// The id.
        node: NodeId,
    },
    /// The node still votes in a cell.
    #[error("node {node} is a member of cell {cell}")]
    NodeInCell {
        /// The node.
        node: NodeId,
        /// The cell.
        cell: CellId,
    },
    /// A group would have fewer votes without it.
    #[error("without node {node} a vote of {group} would have no node to cast it")]
    NoSuccessor {
        /// The node that is to go.
        node: NodeId,
        /// `control`, or the cell's name.
        group: String,
    },
    /// The same, since others may not keep what the cell has.
    #[error(
        "without node {node} a vote of {cell} would have no node to cast it: what customers write there is kept at {residency} alone"
    )]
    NoSuccessorWithin {
        /// The node that is to go.
        node: NodeId,
        /// The cell's name.
        cell: String,
        /// Where its members may be.
        residency: Residency,
    },
    /// The node that was named cannot take the votes over.
    #[error(
        "node {successor} cannot take over the votes of node {node}: it is leaving, votes beside it already, or is at a site that is to have no further vote"
    )]
    NotASuccessor {
        /// The node that is to go.
        node: NodeId,
        /// The node that was named.
        successor: NodeId,
    },
    /// Nothing of the site is lost.
    #[error("every node of site {site} answers: say which other site is to take over what it has")]
    SiteWhole {
        /// The site.
        site: SiteId,
    },
    /// The site that is to take over has nobody who could.
    #[error("site {site} has no node that could take over")]
    NobodyThere {
        /// The site.
        site: SiteId,
    },
    /// A group would have nobody to lead it.
    #[error("nobody would be left to lead {group}")]
    NobodyToLead {
        /// `control`, or the cell's name.
        group: String,
    },
    /// The cluster must keep a node.
    #[error("node {node} is the last of the cluster")]
    LastNode {
        /// The node.
        node: NodeId,
    },
    /// As many nodes as a cluster may have.
    #[error("the cluster has {limit} nodes already")]
    TooManyNodes {
        /// The limit.
        limit: usize,
    },
    /// As many cells as a cluster may have.
    #[error("the cluster has had {limit} cells already")]
    TooManyCells {
        /// The limit.
        limit: usize,
    },
    /// No such site.
    #[error("site {site} does not exist")]
    SiteNotFound {
        /// The id.
        site: SiteId,
    },
    /// No such cell.
    #[error("cell {cell} does not exist")]
    CellNotFound {
        /// The id.
        cell: CellId,
    },
    /// A cell's name is never used twice.
    #[error("the name {name} is in use by cell {cell}")]
    CellNameInUse {
        /// The name.
        name: String,
        /// Who has it.
        cell: CellId,
    },
    /// A cell needs at least one member.
    #[error("a cell needs at least one member")]
    NoMembers,
    /// A member is listed under a site that is not its own.
    #[error("node {node} is not of site {site}")]
    MemberOfOtherSite {
        /// The node.
        node: NodeId,
        /// The site under which it was listed.
        site: SiteId,
    },
    /// A second vote of a site needs a first one, and the other sites a majority without both.
    #[error("site {site} cannot have a second vote in the cell")]
    NoDeputyAt {
        /// The site.
        site: SiteId,
    },
    /// The home of a cell must be a site of its members.
    #[error("site {site} has no member of the cell")]
    HomeWithoutMember {
        /// The site.
        site: SiteId,
    },
    /// Votes that come in twos, or at too few sites, do not survive the loss of one.
    #[error("a cell votes at 3 or 5 sites, not at {count}")]
    VotesUneven {
        /// How many were named.
        count: usize,
    },
    /// What is kept in the cell may not be there.
    #[error(
        "site {site} may not vote in cell {cell}: what customers write there is kept at {residency} alone"
    )]
    OutsideResidency {
        /// The cell's name.
        cell: String,
        /// The site.
        site: SiteId,
        /// Where its members may be.
        residency: Residency,
    },
    /// The plan in force would be broken from its first moment.
    #[error("{fault}")]
    PlanMisplaced {
        /// The first fault, with what mends it.
        fault: String,
    },
    /// Nobody could vote there.
    #[error("site {site} has no node that could vote")]
    NoNodeAt {
        /// The site.
        site: SiteId,
    },
    /// No such layout, or none any more.
    #[error("layout version {version} is not kept")]
    LayoutNotFound {
        /// The version.
        version: u64,
    },
    /// Something else is staged than what was seen.
    #[error("layout version {staged} is staged, not {expected}")]
    LayoutVersionDiffers {
        /// The version that was to be applied.
        expected: u64,
        /// The staged one, 0 for none.
        staged: u64,
    },
    /// Another version is in force than the change was made against.
    #[error("floor plan version {current} is in force, not {expected}")]
    PlanVersionDiffers {
        /// The version that was expected.
        expected: PlanVersion,
        /// The version in force, 0 for none.
        current: PlanVersion,
    },
    /// Nobody could take what the cell had.
    #[error("no other cell runs: who began or belonged in {cell} would have none")]
    NoOtherCell {
        /// Its name.
        cell: String,
    },
    /// A text is empty or too long.
    #[error("{field} must have 1 to {limit} bytes")]
    BadText {
        /// Which.
        field: &'static str,
        /// The limit in bytes.
        limit: usize,
    },
    /// The same id came with another content.
    #[error("request id {request_id} was used with another content")]
    RequestIdReused {
        /// The id.
        request_id: RequestId,
    },
    /// The table of remembered requests is full.
    #[error("too many requests within ten minutes")]
    TooManyRequests {
        /// Try again after this many milliseconds; the id stays.
        retry_after_ms: u64,
    },
    /// A defect of the machine; the command changed nothing.
    #[error("a defect at log index {index} stopped the command")]
    MachineDefect {
        /// Where it happened.
        index: LogIndex,
    },
}

/// Longest address in bytes: a host name has at most 253, a port 6 with its colon.
pub const ADDRESS_BYTES_MAX: usize = 256;
