//! Validates a routing configuration: finds undefined references, out-of-range values and settings
//! that can never work.
//!
//! Validation is pure and reports every error with its key path. A cell can adopt any configuration
//! that passes. The `codec` crate maps errors to TOML lines and columns and checks the encoded
//! size.

mod agents;
mod intake;
mod queues;
mod reachability;
#[cfg(test)]
mod reachability_test;
mod requirements;
mod residency;
mod timers;
#[cfg(test)]
pub(crate) mod validate_test;

use std::fmt;

use types::routing_config::{Residency, RoutingConfig};
use types::text::suggest::nearest;
use types::time_units::DAY_MS;

/// Maximum number of work classes in a cell. A work class is a combination of a requirement set, a
/// strategy and a channel. While in use, each has its own waiting list and its own ordered set of
/// available agents. 200 queues with two overflow steps each make up to 3,000 on five channels, and
/// twice as many if each channel also has a residency restriction.
pub const CLASSES_MAX: usize = 8_192;
/// Maximum agent capacity and maximum channel cost, in capacity units.
pub const UNITS_MAX: u32 = 1_000_000;
/// Maximum timer duration: seven days. A longer value is most likely in the wrong unit.
pub const TIMER_MS_MAX: u64 = 7 * DAY_MS;
/// Maximum length of a customer-facing text, in bytes.
pub const TEXT_BYTES_MAX: usize = 4_096;
/// Maximum length of a display name or team name, in bytes.
pub const LABEL_BYTES_MAX: usize = 256;
/// Maximum boost (head start in the queue, in waiting time): one day, so that a boost cannot starve
/// other conversations for longer than that.
pub const BOOST_MS_MAX: u64 = DAY_MS;

/// One segment of a key path in the routing configuration.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum PathSegment {
    /// A key in a table.
    Key(String),
    /// A zero-based index in an array.
    Index(usize),
    /// A byte offset in a string value. It is omitted from messages and used only to point at the
    /// source location.
    Byte(usize),
}

/// The location of a value in `routing.toml`, such as `queue.orders-en.skills.orders`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct RoutingKeyPath(pub Vec<PathSegment>);

impl RoutingKeyPath {
    /// Builds a path from a sequence of keys.
    pub fn keys<'a>(keys: impl IntoIterator<Item = &'a str>) -> Self {
        Self(keys.into_iter().map(|key| PathSegment::Key(key.to_owned())).collect())
    }

    /// Returns this path with a key appended.
    #[must_use]
    pub fn key(&self, key: &str) -> Self {
        let mut steps = self.0.clone();
        steps.push(PathSegment::Key(key.to_owned()));
        Self(steps)
    }

    /// Returns this path with a byte offset in its string value appended.
    #[must_use]
    pub fn byte(&self, at: usize) -> Self {
        let mut steps = self.0.clone();
        steps.push(PathSegment::Byte(at));
        Self(steps)
    }

    /// Returns this path with an array index appended.
    #[must_use]
    pub fn index(&self, index: usize) -> Self {
        let mut steps = self.0.clone();
        steps.push(PathSegment::Index(index));
        Self(steps)
    }
}

impl fmt::Display for RoutingKeyPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, step) in self.0.iter().enumerate() {
            match step {
                PathSegment::Key(key) if at == 0 => f.write_str(key)?,
                PathSegment::Key(key) => write!(f, ".{key}")?,
                PathSegment::Index(index) => write!(f, "[{index}]")?,
                PathSegment::Byte(_) => {}
            }
        }
        Ok(())
    }
}

/// A validation error in a routing configuration.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{path}: {problem}")]
pub struct RoutingValidationError {
    /// The location of the invalid value.
    pub path: RoutingKeyPath,
    /// What is wrong with the value.
    pub problem: ValidationProblem,
    /// A similar known name, for a "did you mean" hint.
    pub suggestion: Option<String>,
}

/// The kinds of validation errors in a routing configuration.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ValidationProblem {
    /// A reference to a name that the configuration does not define.
    #[error("unknown {kind} \"{name}\"")]
    Unknown {
        /// The kind of name, such as `skill`, `language`, `queue`, `site`, `channel` or `cell`.
        kind: &'static str,
        /// The undefined name.
        name: String,
    },
    /// A skill or language level is not between 1 and 5.
    #[error("level {level} is out of range (1 to 5)")]
    LevelOutOfRange {
        /// The invalid level.
        level: u8,
    },
    /// A queue's requirements are unsorted or list the same skill or language twice.
    #[error("requirements must be sorted and list each skill and language only once")]
    RequirementsUnsorted,
    /// A time zone, opening hours, attribute, keyword or phrase is invalid.
    #[error("{message}")]
    InvalidValue {
        /// A description of the error and how to fix it.
        message: String,
    },
    /// Weights are set on a queue whose strategy ignores them.
    #[error("weights only apply with strategy = \"weighted\"")]
    UnusedWeights,
    /// A private queue was removed or has a new ID, which would reveal its tickets.
    #[error(
        "removing the private queue {queue} would reveal its tickets, also resolved ones; keep it private, and stop routing to it"
    )]
    PrivateQueueRemoved {
        /// The ID of the queue.
        queue: String,
    },
    /// The configuration has lost a site that still has nodes.
    #[error(
        "site {site} still has {nodes} node(s); keep its section, or run `antiphon site retire {site}`"
    )]
    SiteHasNodes {
        /// The ID of the site.
        site: String,
        /// The number of its nodes.
        nodes: usize,
    },
    /// The configuration defines a site by its former ID.
    #[error("site {site} was renamed to {to}; use the new ID")]
    SiteRenamed {
        /// The former ID.
        site: String,
        /// The present ID.
        to: String,
    },
    /// An overflow step would exclude agents who were eligible before it.
    #[error(
        "an overflow step can only relax requirements, but this one adds or tightens a requirement"
    )]
    OverflowStepNarrows,
    /// An overflow step has the same requirements as the previous step.
    #[error("this overflow step makes no additional agents eligible")]
    OverflowStepRedundant,
    /// The last overflow step still excludes an agent of the frontline pool who speaks the queue's
    /// language, so customers could wait while that agent is idle.
    #[error(
        "customers could wait indefinitely: agent {agent} {lacks} and can never serve this \
         queue; end `overflow` with {{ after = \"{after_min}m\", any_agent = true }} so that \
         every frontline agent who speaks the language eventually becomes eligible"
    )]
    NoCatchAll {
        /// One of the excluded agents.
        agent: String,
        /// The requirements that this agent does not meet.
        lacks: String,
        /// The suggested delay, in minutes, of an additional overflow step that admits these
        /// agents.
        after_min: u64,
    },
    /// No agent meets the queue's requirements.
    #[error("no agent can serve this queue: {nearest}")]
    NoEligibleAgent {
        /// The agent who comes closest, and the requirements that they do not meet.
        nearest: String,
    },
    /// A channel routes to the queue, but no eligible agent has the capacity for one of its
    /// conversations.
    #[error(
        "channel {channel} routes to this queue, but no eligible agent has capacity for its cost \
         of {cost} units"
    )]
    ChannelBeyondCapacity {
        /// The name of the channel.
        channel: String,
        /// The cost of one conversation on the channel, in capacity units.
        cost: u32,
    },
    /// An agent's capacity is too small for a conversation on any channel.
    #[error(
        "a capacity of {capacity} units is too small for any channel; the lowest channel cost is {cheapest}"
    )]
    CapacityTooSmall {
        /// The agent's capacity, in units.
        capacity: u32,
        /// The lowest channel cost, in units.
        cheapest: u32,
    },
    /// The configuration needs more work classes (combinations of requirements, strategy and
    /// channel) than a cell supports.
    #[error(
        "{sets} combinations of requirements and strategy x {channels} channels make {classes} \
         work classes; the limit is {limit}"
    )]
    TooManyClasses {
        /// The number of distinct requirement sets. A set that is used with two strategies counts
        /// twice.
        sets: usize,
        /// The number of channels, plus one for each distinct residency restriction on a channel's
        /// accounts.
        channels: usize,
        /// The number of work classes, each of which needs its own waiting list: `sets` times
        /// `channels`.
        classes: usize,
        /// The maximum number of work classes (combinations of requirements, strategy and channel).
        limit: usize,
    },
    /// A number is out of range.
    #[error("{value} is out of range ({least} to {most})")]
    OutOfRange {
        /// The invalid number.
        value: u64,
        /// The minimum, inclusive.
        least: u64,
        /// The maximum, inclusive.
        most: u64,
    },
    /// A duration is out of range.
    #[error("{value_ms} ms is out of range ({least_ms} ms to {most_ms} ms)")]
    TimerOutOfRange {
        /// The invalid duration, in milliseconds.
        value_ms: u64,
        /// The minimum in milliseconds, inclusive.
        least_ms: u64,
        /// The maximum in milliseconds, inclusive.
        most_ms: u64,
    },
    /// A timer is not longer than another timer that must fire before it.
    #[error("{value_ms} ms must be longer than {earlier}, which is {earlier_ms} ms")]
    TimerOrder {
        /// The invalid duration, in milliseconds.
        value_ms: u64,
        /// The key of the timer that must fire first.
        earlier: &'static str,
        /// The duration of the timer that must fire first, in milliseconds.
        earlier_ms: u64,
    },
    /// A text is empty or too long.
    #[error("the text is {bytes} bytes long; it must be {least} to {most} bytes")]
    TextLength {
        /// The length of the text, in bytes.
        bytes: usize,
        /// The minimum length, in bytes.
        least: usize,
        /// The maximum length, in bytes.
        most: usize,
    },
    /// An intake (queue selection) rule can never apply, because an earlier rule matches everything
    /// that it does.
    #[error("this rule is unreachable: rule {by} matches everything that it matches")]
    RuleUnreachable {
        /// The one-based position of the earlier rule.
        by: usize,
    },
    /// An intake rule sets a boost (a head start in the queue), but its queue does not allow
    /// boosts.
    #[error("queue \"{queue}\" does not allow a boost: its boost_max is 0")]
    BoostNotAllowed {
        /// The name of the queue.
        queue: String,
    },
    /// A channel account sets a boost (a head start in the queue), but none of the queues that it
    /// routes to allows boosts.
    #[error(
        "no queue that this channel account routes to allows a boost: boost_max is 0 in all of them"
    )]
    BoostAllowedNowhere,
    /// A residency restriction lists fewer sites than a cell needs for its voters.
    #[error(
        "{count} sites are too few: a cell needs voters at {least} sites to survive the loss of \
         one; list at least {least}"
    )]
    ResidencyTooSmall {
        /// The number of sites listed.
        count: usize,
        /// The minimum number of sites at which a cell has voters.
        least: usize,
    },
    /// A residency restriction omits the channel account's own site, which is its customers' home
    /// region.
    #[error(
        "the channel account's own site \"{site}\" is missing; add it, because it is the home \
         region of the account's customers"
    )]
    ResidencyWithoutHome {
        /// The channel account's site.
        site: String,
    },
    /// A cell that stores the account's data has a voter outside the residency restriction.
    #[error("cell {cell} stores this channel account's data but has a replica at {site}: {next}")]
    VoterOutsideResidency {
        /// The name of the cell.
        cell: String,
        /// A voter site that the restriction does not allow.
        site: String,
        /// What the operator should do next.
        next: String,
    },
    /// The residency restrictions of one site's channel accounts have too few sites in common for
    /// that site's cell.
    #[error(
        "the channel accounts of site \"{site}\" have only {count} allowed sites in common, but \
         their cell needs voters at {least}; give them at least that many in common"
    )]
    ResidencyOverlapTooSmall {
        /// The site that the channel accounts belong to.
        site: String,
        /// The number of sites that all of the accounts allow.
        count: usize,
        /// The minimum number of sites at which a cell has voters.
        least: usize,
    },
    /// No agent at the allowed sites can serve a queue that the account routes to, so conversations
    /// could wait indefinitely.
    #[error(
        "no agent at {residency} can serve queue \"{queue}\", which this channel account routes \
         to; add such an agent, or add an intake rule for the account's region before the rule \
         that selects this queue"
    )]
    NoAgentWithinResidency {
        /// The name of the queue.
        queue: String,
        /// The allowed sites.
        residency: Residency,
    },
    /// A channel account has no queue for conversations that match no intake rule.
    #[error("there is no fallback queue for conversations that match no intake rule")]
    NoFallback,
    /// A time zone is not in IANA format.
    #[error("\"{zone}\" is not an IANA time zone name such as \"Europe/Berlin\"")]
    BadTimeZone {
        /// The invalid name.
        zone: String,
    },
    /// The encoded configuration does not fit in a log entry.
    #[error("the encoded routing configuration is {bytes} bytes; the limit is {limit}")]
    TooLarge {
        /// The encoded size, in bytes.
        bytes: usize,
        /// The maximum size, in bytes.
        limit: usize,
    },
}

/// Returns all validation errors, in the order of the file's sections. An empty result means that
/// the configuration can be applied.
pub fn validate(config: &RoutingConfig) -> Vec<RoutingValidationError> {
    let mut errors = ErrorCollector::default();
    timers::check_policy(config, &mut errors);
    agents::check(config, &mut errors);
    timers::check_channels(config, &mut errors);
    let reach = reachability::ReachableQueues::new(config);
    intake::check(config, &reach, &mut errors);
    residency::check(config, &reach, &mut errors);
    queues::check(config, &reach, &mut errors);
    errors.0
}

/// Collects validation errors.
#[derive(Default)]
struct ErrorCollector(Vec<RoutingValidationError>);

impl ErrorCollector {
    fn add(&mut self, path: RoutingKeyPath, problem: ValidationProblem) {
        self.0.push(RoutingValidationError { path, problem, suggestion: None });
    }

    /// Adds an error unless `name` is in `known`.
    fn require_known<'a>(
        &mut self,
        path: RoutingKeyPath,
        kind: &'static str,
        name: &str,
        known: impl Iterator<Item = &'a str> + Clone,
    ) {
        if known.clone().any(|candidate| candidate == name) {
            return;
        }
        let suggestion = nearest(name, known).map(str::to_owned);
        self.0.push(RoutingValidationError {
            path,
            problem: ValidationProblem::Unknown { kind, name: name.to_owned() },
            suggestion,
        });
    }

    fn require_range(&mut self, path: RoutingKeyPath, value: u64, least: u64, most: u64) {
        if !(least..=most).contains(&value) {
            self.add(path, ValidationProblem::OutOfRange { value, least, most });
        }
    }

    fn require_ms(&mut self, path: RoutingKeyPath, value_ms: u64, least_ms: u64, most_ms: u64) {
        if !(least_ms..=most_ms).contains(&value_ms) {
            let problem = ValidationProblem::TimerOutOfRange { value_ms, least_ms, most_ms };
            self.add(path, problem);
        }
    }

    fn require_text(&mut self, path: RoutingKeyPath, text: &str, least: usize, most: usize) {
        let bytes = text.len();
        if !(least..=most).contains(&bytes) {
            self.add(path, ValidationProblem::TextLength { bytes, least, most });
        }
    }
}
