//! The size limits, timeouts and retry hints of the API, each with its rationale.
//!
//! These constants bound the queues, fields, pages and waits of the API. The `listener` crate
//! configures the listener from the `SERVER_*` constants.

use std::time::Duration;

/// Maximum length of a message or note, in bytes. Enforced by validation rather than by the receive
/// limit, so that an oversized text gets a typed refusal and the stream stays open.
pub const TEXT_BYTES_MAX: usize = types::ids::BODY_BYTES_MAX;
/// Maximum length of the reason for closing a conversation or for a supervisor action, in bytes.
pub const CLOSE_REASON_BYTES_MAX: usize = types::ids::REASON_BYTES_MAX;
/// Maximum length of a rating comment, in bytes.
pub const COMMENT_BYTES_MAX: usize = types::ids::COMMENT_BYTES_MAX;
/// Maximum length of a short field, in bytes: names, display names and agent status reasons.
pub const SHORT_BYTES_MAX: usize = types::ids::NAME_BYTES_MAX;
/// Maximum number of topics per conversation.
pub const TOPICS_MAX: usize = types::ids::TOPICS_MAX;
/// Maximum number of customer attributes in an `Open` request.
pub const ATTRIBUTES_MAX: usize = types::routing_config::ATTRIBUTES_MAX;
/// Maximum size of a routing configuration file, in bytes: 20,000 agents of 300 bytes each. An
/// agent with a name, a site, a team and a few skills takes 140.
pub const ROUTING_CONFIG_BYTES_MAX: usize = 6 * 1024 * 1024;

/// Maximum size of a request, in bytes. It is far above the 64 KiB text limit so that an oversized
/// text, such as a pasted log, is still decoded and refused with its own size and limit.
pub const RECEIVE_BYTES_MAX: usize = 1024 * 1024;
const _: () = assert!(TEXT_BYTES_MAX < RECEIVE_BYTES_MAX);
/// Maximum size of a `ClusterService` request, in bytes: twice the routing configuration limit,
/// which leaves room for escaping it in JSON.
pub const RECEIVE_CLUSTER_BYTES_MAX: usize = 2 * ROUTING_CONFIG_BYTES_MAX;
/// Maximum size of a response, in bytes. A transcript page or an assigned conversation has less
/// than 4 MiB, and a list of 1,000 agents is far smaller than the limit.
pub const SEND_BYTES_MAX: usize = 16 * 1024 * 1024;
const _: () = assert!(RECEIVE_CLUSTER_BYTES_MAX <= SEND_BYTES_MAX);

/// Maximum duration of a unary call, regardless of the client's deadline.
pub const UNARY_DEADLINE: Duration = Duration::from_secs(10);
/// How long before the client's deadline the edge times out, so that the client still receives a
/// typed error.
///
/// The round-trip time between the most distant sites is 220 ms, or twice that with one
/// retransmission. The margin is capped at a quarter of the client's timeout.
pub const DEADLINE_MARGIN: Duration = Duration::from_millis(500);
/// The longest that the edge waits for each of several cells before reporting it as missing. Longer
/// than an election under the slowest timing profile. The caller's deadline shortens it.
///
/// A service's own timeout is not shortened in this way, so services use `kit::CELL_WAIT`.
pub const CELLS_WAIT: Duration = Duration::from_secs(5);
const _: () = assert!(CELLS_WAIT.as_millis() < UNARY_DEADLINE.as_millis());
/// How long a check of a new routing configuration waits to read the cluster's active configuration
/// before it uses this node's possibly stale copy.
pub const CHECK_CONFIG_WAIT: Duration = Duration::from_secs(2);
/// How long the edge waits for a stream's first message before it ends the stream.
pub const FIRST_MESSAGE_WAIT: Duration = Duration::from_secs(10);
/// How long the edge waits for the leader to accept a stream before it refuses the stream.
pub const OPEN_STREAM_WAIT: Duration = Duration::from_secs(10);

/// Upper bound on the connections of any listener, and the largest valid value of
/// `limits.connections`.
pub const CONNECTIONS_MAX: usize = 131_072;
/// The number of client connections that a node accepts by default, however little memory it has.
pub const CONNECTIONS_MIN: usize = 2_048;
/// The memory that a node is assumed to have if the system does not say, in bytes.
const ASSUMED_MEMORY_BYTES: u64 = 1 << 30;
/// The memory that a node must have for each client connection that it accepts by default, in
/// bytes. At an estimated 64 KiB for a connection with TLS, connections use a quarter of it.
const MEMORY_PER_CONNECTION_BYTES: u64 = 256 * 1024;
/// Upper bound on the client streams of a node: two for each connection. An idle one uses about 20 KB.
pub const STREAMS_MAX: usize = 2 * CONNECTIONS_MAX;
/// Maximum number of refusals that the edge itself produced and that a stream's client has not yet
/// read. At the limit, the edge stops reading from the client.
pub const STREAM_REFUSALS_MAX: usize = 16;
/// Maximum number of actions per stream that are proposed and awaiting a response. At the limit,
/// the next action waits.
pub const STREAM_ACTIONS_MAX: usize = 128;
/// Maximum time for which the leader stops reading from a rate-limited stream. Reading resumes
/// earlier if the rate limit allows it.
pub const RATE_LIMIT_PAUSE_MAX: Duration = Duration::from_secs(1);
/// How long an ending stream waits for the results of actions that were already proposed. Long
/// enough for a few commits.
pub const FINAL_RESPONSES_WAIT: Duration = Duration::from_millis(500);

/// Retry hint for a leader change, in milliseconds: about one election under the `lan` profile.
pub const RETRY_LEADER_MS: u64 = 150;
/// Retry hint while the cluster is forming, in milliseconds.
pub const RETRY_FORMING_MS: u64 = 500;
/// Retry hint for a lost quorum, in milliseconds.
pub const RETRY_QUORUM_MS: u64 = 1_000;
/// Retry hint for an exhausted limit, in milliseconds.
pub const RETRY_BUSY_MS: u64 = 250;
/// Retry hint while an archive is being indexed or repaired, in milliseconds.
pub const RETRY_ARCHIVE_MS: u64 = 1_000;
/// Retry hint for a draining or full node, in milliseconds. Clients should move to another node
/// promptly, but not all at the same instant.
pub const RETRY_OTHER_NODE_MS: u64 = 100;

/// Default and maximum number of transcript items per page.
pub const TRANSCRIPT_PAGE: PageLimits = PageLimits { default: 500, max: 1_000 };
/// Default and maximum number of conversations per page.
pub const CONVERSATIONS_PAGE: PageLimits = PageLimits { default: 100, max: 1_000 };
/// Default and maximum number of agents per page.
pub const AGENTS_PAGE: PageLimits = PageLimits { default: 200, max: 1_000 };
/// Default and maximum number of archived conversations per page.
pub const ARCHIVE_PAGE: PageLimits = PageLimits { default: 50, max: crate::ARCHIVE_PAGE_MAX };
/// Number of encoded bytes after which a page of conversation summaries ends early. Clients accept
/// responses of up to 4 MiB, and a summary can exceed 10 KiB.
pub const LIST_PAGE_BYTES: usize = 2 * 1024 * 1024;
/// Maximum estimated size of the transcript items in one response, in bytes.
pub const TRANSCRIPT_PAGE_BYTES: usize = 2 * 1024 * 1024;
/// Maximum estimated size of the notes in one response, in bytes. Together with the transcript
/// items, they stay below the 4 MiB that gRPC clients accept by default.
pub const NOTES_PAGE_BYTES: usize = 1536 * 1024;
const _: () = assert!(TRANSCRIPT_PAGE_BYTES + NOTES_PAGE_BYTES < 4 << 20);
/// Number of conversations that a listing scans before it yields to other tasks. Takes about one
/// millisecond.
pub const LISTING_SCAN_MAX: usize = 4_096;
/// Maximum number of waiting conversations returned from the head of a queue.
pub const QUEUE_HEAD_MAX: usize = 100;
/// Maximum number of transcript state changes shown when explaining how a conversation was routed:
/// four times the eight routing decisions that a conversation keeps.
pub const CHANGES_EXPLAINED_MAX: usize = 32;
/// Maximum number of lines in the summary of changes between two routing configurations.
pub const CHANGES_MAX: usize = 1_000;
/// Maximum total size of the structured differences between two routing configurations, in bytes.
/// Clients accept responses of up to 4 MiB.
pub const DIFFERENCES_BYTES_MAX: usize = 1024 * 1024;

/// How long a statistics stream waits for any node with a replica to respond. The stream then ends
/// so that the client can reconnect to another node.
pub const STATS_UNREACHABLE_TIMEOUT: Duration = Duration::from_secs(10);
/// Number of intervals without a state change after which a statistics stream sends an update
/// anyway, to refresh durations.
pub const STATS_IDLE_INTERVALS: u32 = 10;
/// Timeout for fetching real-time statistics from other nodes.
pub const STATS_FETCH_TIMEOUT: Duration = Duration::from_secs(1);
/// Minimum interval between updates on a statistics stream, in milliseconds.
pub const STATS_INTERVAL_MS_MIN: u32 = 250;
/// Default interval between updates on a statistics stream, in milliseconds.
pub const STATS_INTERVAL_MS_DEFAULT: u32 = 1_000;
/// Maximum interval between updates on a statistics stream, in milliseconds.
pub const STATS_INTERVAL_MS_MAX: u32 = 60_000;

/// Maximum number of concurrent HTTP/2 streams per connection.
pub const SERVER_STREAMS_PER_CONNECTION: u32 = 256;
/// Maximum number of calls in progress per connection. A streaming call counts only until it has
/// started.
pub const SERVER_CALLS_PER_CONNECTION: usize = 256;
/// Maximum number of HTTP/2 stream resets that the server sends because of errors before it closes
/// the connection.
pub const SERVER_LOCAL_RESETS_MAX: usize = 256;
/// Maximum size of a request's header list, in bytes.
pub const SERVER_HEADER_BYTES_MAX: u32 = 8 * 1024;
/// Interval between HTTP/2 keepalive pings to an idle client.
pub const SERVER_KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
/// How long the server waits for a ping response before it closes the connection.
pub const SERVER_KEEPALIVE_WAIT: Duration = Duration::from_secs(5);
/// Timeout for a call, including reading its request. For a stream, it applies only until the
/// stream has started. Twice [`UNARY_DEADLINE`], to allow as long for sending as for processing.
pub const SERVER_CALL_WAIT: Duration = UNARY_DEADLINE.saturating_mul(2);
/// How long a client may take to send or receive a file. A `PUT` request, which uploads one, has
/// this time in addition to [`SERVER_CALL_WAIT`].
pub const FILE_TRANSFER_WAIT: Duration = Duration::from_secs(120);
/// Timeout for receiving the body of a unary request.
pub const REQUEST_BODY_WAIT: Duration = SERVER_CALL_WAIT.saturating_sub(UNARY_DEADLINE);
/// Timeout for setting up a connection, including the TLS handshake.
pub const SERVER_HANDSHAKE_WAIT: Duration = Duration::from_secs(5);

/// Returns how many client connections a node accepts if `limits.connections` is `configured`. For
/// 0, the number follows the memory that the process may use. The open file limit can lower it.
pub fn client_connections(configured: u32, memory_bytes: Option<u64>) -> usize {
    if configured > 0 {
        return configured as usize;
    }
    let fitting = memory_bytes.unwrap_or(ASSUMED_MEMORY_BYTES) / MEMORY_PER_CONNECTION_BYTES;
    usize::try_from(fitting).unwrap_or(usize::MAX).clamp(CONNECTIONS_MIN, CONNECTIONS_MAX)
}

/// Returns how many client streams a node accepts if it accepts `connections` client connections.
pub fn client_streams(connections: usize) -> usize {
    connections.saturating_mul(2).min(STREAMS_MAX)
}

/// Returns the maximum gap between two messages on a statistics stream with the interval `every`.
///
/// The gap is the longer of the idle and unreachable timeouts, plus the interval and fetch that
/// detect the condition. Each update carries this value, and clients must wait at least that long.
pub fn stats_gap_max(every: Duration) -> Duration {
    STATS_UNREACHABLE_TIMEOUT.max(every * STATS_IDLE_INTERVALS) + every + STATS_FETCH_TIMEOUT
}

/// The default and maximum size of a page.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PageLimits {
    /// The size used if the request specifies 0.
    pub default: usize,
    /// The maximum size. Larger requests are capped, not refused.
    pub max: usize,
}

impl PageLimits {
    /// Returns the page size to use for the requested size.
    pub fn size(self, requested: u32) -> usize {
        match requested {
            0 => self.default,
            requested => usize::try_from(requested).unwrap_or(self.max).min(self.max),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_limits_follow_the_memory() {
        assert_eq!(client_connections(0, None), 4_096);
        assert_eq!(client_connections(0, Some(256 << 20)), 2_048);
        assert_eq!(client_connections(0, Some(4 << 30)), 16_384);
        assert_eq!(client_connections(0, Some(1 << 40)), CONNECTIONS_MAX);
        assert_eq!(client_connections(7, Some(4 << 30)), 7);
        assert_eq!([2_048, 16_384].map(client_streams), [4_096, 32_768]);
    }

    #[test]
    fn page_size_is_defaulted_and_capped() {
        assert_eq!(TRANSCRIPT_PAGE.size(0), 500);
        assert_eq!(TRANSCRIPT_PAGE.size(7), 7);
        assert_eq!(TRANSCRIPT_PAGE.size(u32::MAX), 1_000);
    }
}
