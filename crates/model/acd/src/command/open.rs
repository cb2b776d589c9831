//! The command that opens a conversation, including the routing inputs that the leader adds.
//!
//! `Open::new` provides defaults, so callers set only the fields they need. `decide::intake`
//! chooses the queue.

use std::fmt;

use super::ClientInstance;
use types::ids::{
    AccountId, AgentId, Body, CellId, ConversationId, CustomerKey, LanguageId, QueueId, RequestId,
    RoutingConfigVersion, SiteId,
};
use types::routing_config::{CustomerAttribute, Priority};

/// The command that opens a conversation.
#[derive(Clone, PartialEq, Eq)]
pub struct Open {
    /// The idempotency key of the request. Also the ID of the first message, if there is one.
    pub request_id: RequestId,
    /// The channel account that the customer contacted.
    pub account: AccountId,
    /// The customer's key on that account.
    pub customer: CustomerKey,
    /// The customer's name as shown to agents. May be empty.
    pub display_name: String,
    /// The site of the edge that received the request.
    pub site: SiteId,
    /// The requested queue, or `None` to use the intake table of the routing configuration.
    pub queue: Option<QueueId>,
    /// The customer's language.
    pub language: Option<LanguageId>,
    /// The conversation's topics, at most 16.
    pub topics: Vec<String>,
    /// Customer attributes supplied by the client, at most 16.
    pub attributes: Vec<CustomerAttribute>,
    /// A queue boost in milliseconds, added to any boost from the routing configuration. The queue
    /// caps the total.
    pub boost_ms: u64,
    /// Whether a bot handles the conversation first.
    pub bot_first: bool,
    /// The customer's first message, if any.
    pub body: Option<Body>,
    /// When the message was written according to the client, in Unix milliseconds, or 0 if unknown.
    pub sent_ms: u64,
    /// The client device that sent the message.
    pub instance: Option<ClientInstance>,
    /// The customer's last conversation according to the archive, for a customer who has no record
    /// in the state.
    pub previous: Option<ConversationId>,
    /// The customer's previous cell, if it has confirmed that the customer has no open conversation
    /// there.
    pub cleared_by_cell: Option<CellId>,
    /// Set if the target queue is outside its opening hours according to the leader's clock.
    pub closed: Option<Box<OutOfHours>>,
    /// The intake rules that the first message matches, as classified by the leader.
    pub intake_matches: Option<Box<IntakeMatches>>,
    /// The result of the external routing hook, if one was called.
    pub hook_result: Option<Box<RoutingHookResult>>,
    /// The customer's last agent, if the queue uses last-agent routing for returning customers.
    pub last_agent: Option<AgentId>,
    /// Whether an eligible agent is on duty in another cell. The leader checks this only if none is
    /// on duty in this cell.
    pub staffed_elsewhere: bool,
}

impl Open {
    /// Creates the command with no first message and no routing preferences.
    pub fn new(
        request_id: RequestId,
        account: AccountId,
        customer: CustomerKey,
        site: SiteId,
    ) -> Self {
        Self {
            request_id,
            account,
            customer,
            display_name: String::new(),
            site,
            queue: None,
            language: None,
            topics: Vec::new(),
            attributes: Vec::new(),
            boost_ms: 0,
            bot_first: false,
            body: None,
            sent_ms: 0,
            instance: None,
            previous: None,
            cleared_by_cell: None,
            closed: None,
            intake_matches: None,
            hook_result: None,
            last_agent: None,
            staffed_elsewhere: false,
        }
    }
}

/// The command that routes a conversation by its first message, if it was opened without one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Classify {
    /// The ID of the conversation.
    pub conversation: ConversationId,
    /// The `Open` command as it would be built now, with the leader's routing inputs. It omits the
    /// message, which is already stored.
    pub open: Box<Open>,
}

/// The rules of an intake table that a first message matches.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IntakeMatches {
    /// The routing configuration version that the table belongs to. The matches do not apply to any
    /// other version.
    pub config_version: RoutingConfigVersion,
    /// The zero-based indexes of the matching rows, in ascending order.
    pub rows: Vec<u32>,
}

/// The queue and priority that the company's external routing hook chose for a new conversation.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct RoutingHookResult {
    /// The queue, which overrides any requested queue. `None` leaves the queue unchanged.
    pub queue: Option<QueueId>,
    /// The priority class. `None` leaves it unchanged.
    pub priority: Option<Priority>,
    /// A queue boost in milliseconds, added to all other boosts.
    pub boost_ms: u64,
}

/// Identifies a queue that is outside its opening hours.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OutOfHours {
    /// The closed queue.
    pub queue: QueueId,
    /// When the queue next opens, in Unix milliseconds, or 0 if it does not open within a year.
    pub opens_wall_ms: u64,
}

/// Omits the customer's key and name.
impl fmt::Debug for Open {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Open")
            .field("request_id", &self.request_id)
            .field("account", &self.account)
            .field("site", &self.site)
            .field("queue", &self.queue)
            .field("body", &self.body)
            .finish_non_exhaustive()
    }
}
