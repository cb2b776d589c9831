//! Limits what callers without a staff token or an API key can hold and store on this node.
//!
//! Invariant: each network has only a share of the calls, streams and request buffers, and verified
//! customers share none of them with anonymous callers. Every write of a customer counts against their
//! budget for text before it is forwarded or spooled. The budgets for conversations are on the cell's
//! leader, and those for files in the `files` service.

use std::net::IpAddr;
use std::sync::{Arc, OnceLock};

use futures::StreamExt as _;
use http_body_util::{BodyExt as _, BodyStream, StreamBody};
use platform::MemoryBudget;
use platform::config::{AnonymousConfig, RateLimitConfig};
use ports::Caller;
use ports::requests::budget::{Budget, CustomerBudget, DAY, RefusalLog};
use ports::requests::errors::status;
use ports::requests::limits::STREAMS_MAX;
use ports::requests::metrics::RpcMetrics;
use ports::requests::network::network_of;
use ports::requests::slots::{Slot, Slots};
use proto_api::v1::{Refusal, Role};
use tonic::Status;
use tonic::codegen::http::Request;
use tonic::service::AxumBody;

use crate::edge::Edge;

/// A network may have this many seconds' worth of `rate_limit.per_address` in progress as unary
/// calls, and as many again as streams.
const HELD_SECONDS: u32 = 10;
/// The part of each request body that counts against no limit, in KiB.
const FREE_BODY_KIB: usize = 16;
/// Maximum size of the rest of the request bodies in progress from one network, in KiB.
const BODIES_PER_NETWORK_KIB: u32 = 32 * 1024;
/// Maximum size of the rest of the request bodies in progress from all networks, in KiB. It shrinks
/// with the node's memory.
const BODIES_KIB: usize = 16 * BODIES_PER_NETWORK_KIB as usize;
/// What a write costs a network beyond its request, in bytes: its log entry's header and its receipt.
const WRITE_OVERHEAD_BYTES: u64 = 128;
/// What each visitor may add to their conversations beyond their network's budget, in bytes per day.
const REPLY_BYTES_PER_DAY: u64 = 16 * 1024;

/// The resources of one class of callers.
pub(super) struct Shares {
    calls: Slots,
    streams: Slots,
    bodies: Slots,
}

impl Shares {
    fn new(config: &RateLimitConfig, streams_max: usize, memory: MemoryBudget) -> Self {
        let bodies_kib = memory.scale(BODIES_KIB) as u32;
        let per_network = match config.per_address {
            0 => u32::MAX,
            rate => rate.saturating_mul(HELD_SECONDS),
        };
        Self {
            calls: Slots::new("calls in progress", per_network, STREAMS_MAX as u32),
            streams: Slots::new("streams", per_network, streams_max as u32),
            bodies: Slots::new("KiB of requests in progress", BODIES_PER_NETWORK_KIB, bodies_kib),
        }
    }

    /// Takes the slot that a call holds until its response has been sent.
    pub(super) fn take(&self, network: Option<IpAddr>, is_stream: bool) -> Result<Slot, Refusal> {
        let slots = if is_stream { &self.streams } else { &self.calls };
        slots.try_take(network, 1)
    }

    /// Makes the body of `request` count against the share of `network` as it arrives.
    pub(super) fn meter(
        &self,
        network: Option<IpAddr>,
        request: Request<AxumBody>,
    ) -> Request<AxumBody> {
        let (meter, request) = match request.extensions().get::<BodyMeter>().cloned() {
            Some(meter) => (meter, request),
            None => {
                let meter = BodyMeter::default();
                let request = request.map(|body| meter.wrap(body));
                (meter, request)
            }
        };
        meter.0.get_or_init(|| (self.bodies.clone(), network));
        request
    }
}

/// The limits on customers and on callers without a credential.
pub(super) struct CustomerLimits {
    anonymous: Shares,
    verified: Shares,
    text: Arc<TextBudgets>,
}

impl CustomerLimits {
    pub(super) fn new(
        edge: &Edge,
        rates: &RateLimitConfig,
        budgets: &AnonymousConfig,
        memory: MemoryBudget,
    ) -> Self {
        let streams_max = edge.streams().limit();
        let text_bytes = u64::from(budgets.text_mib_per_day) << 20;
        let total_bytes = text_bytes * u64::from(budgets.total_factor);
        Self {
            // The last fifth of the node's streams is for verified customers and staff.
            anonymous: Shares::new(rates, streams_max - streams_max / 5, memory),
            verified: Shares::new(rates, streams_max, memory),
            text: Arc::new(TextBudgets {
                customers: CustomerBudget::text(),
                networks: Budget::new("text", DAY, text_bytes, total_bytes),
                replies: Budget::new("replies", DAY, REPLY_BYTES_PER_DAY, 0),
                refusals: RefusalLog::default(),
                metrics: edge.rpc().clone(),
            }),
        }
    }

    /// Returns the resources that `caller` draws on, or `None` for staff and API keys.
    pub(super) fn shares_of(&self, caller: &Caller) -> Option<&Shares> {
        match &caller.principal {
            Some(principal) if principal.role() != Role::Customer => None,
            Some(principal) if principal.verified => Some(&self.verified),
            _ => Some(&self.anonymous),
        }
    }

    /// Returns the budget for the writes of `caller`, if they are a customer.
    pub(super) fn write_budget(&self, caller: &Caller) -> Option<WriteBudget> {
        let customer = caller.principal.as_ref().filter(|who| who.role() == Role::Customer)?;
        Some(WriteBudget {
            text: self.text.clone(),
            account: customer.account.clone(),
            customer: customer.name.clone(),
            is_verified: customer.verified,
            network: caller.address.map(network_of),
        })
    }
}

/// What customers may write through this node.
struct TextBudgets {
    customers: CustomerBudget,
    /// What the anonymous visitors of each network share.
    networks: Budget,
    /// By visitor. It is used only for replies, and only when `networks` is used up.
    replies: Budget<String>,
    refusals: RefusalLog,
    metrics: Arc<RpcMetrics>,
}

/// The request extension with the budgets that a customer's writes count against.
#[derive(Clone)]
pub(crate) struct WriteBudget {
    text: Arc<TextBudgets>,
    account: String,
    customer: String,
    is_verified: bool,
    network: Option<IpAddr>,
}

impl WriteBudget {
    /// Counts a write whose request has this size. A write that is refused later counts too, because
    /// it may be in the log.
    ///
    /// # Errors
    /// Returns `RATE_LIMITED` if a budget is used up.
    pub(crate) fn charge(&self, bytes: usize, is_reply: bool) -> Result<(), Refusal> {
        let Self { text, account, customer, .. } = self;
        let bytes = bytes as u64;
        let charged = text.customers.charge(account, customer, bytes).and_then(|()| {
            let shared = self.charge_network(bytes, is_reply);
            shared.inspect_err(|_| text.customers.refund(account, customer, bytes))
        });
        charged.inspect_err(|_| text.metrics.count_rate_limited("text"))
    }

    /// Counts an anonymous visitor's write against their network, because a new identity is free.
    ///
    /// A flood must not silence the visitors who already have a conversation, so a reply can also
    /// use the visitor's own allowance. The budgets for conversations bound the sum of those.
    fn charge_network(&self, bytes: u64, is_reply: bool) -> Result<(), Refusal> {
        if self.is_verified {
            return Ok(());
        }

        let text = &self.text;
        let cost = bytes + WRITE_OVERHEAD_BYTES;
        let Err(refused) = text.networks.charge(self.network, cost) else {
            return Ok(());
        };
        if is_reply
            && cost <= REPLY_BYTES_PER_DAY
            && text.replies.charge(Some(self.customer.clone()), cost).is_ok()
        {
            return Ok(());
        }
        text.refusals.record(&refused);
        Err(refused)
    }

    /// Returns the budget of a visitor after a flood has used up that of all networks together.
    #[cfg(test)]
    pub(crate) fn after_flood(edge: &Edge) -> Self {
        let budgets = AnonymousConfig { total_factor: 1, ..AnonymousConfig::default() };
        let text = CustomerLimits::new(
            edge,
            &RateLimitConfig::default(),
            &budgets,
            MemoryBudget::default(),
        )
        .text;
        text.networks.charge(None, u64::MAX).expect("the budget is unused");
        Self {
            text,
            account: "web".to_owned(),
            customer: "ann".to_owned(),
            is_verified: false,
            network: Some([192, 0, 2, 1].into()),
        }
    }
}

/// Counts the bytes of a request body, once the gate has found that they count.
///
/// A layer that buffers the body before the gate sees it wraps the body itself, and adds the meter
/// to the request's extensions.
#[derive(Clone, Default)]
pub(crate) struct BodyMeter(Arc<OnceLock<(Slots, Option<IpAddr>)>>);

impl BodyMeter {
    /// Returns a body that fails with `RESOURCE_EXHAUSTED` when it exceeds its network's share.
    pub(crate) fn wrap(&self, body: AxumBody) -> AxumBody {
        let meter = self.clone();
        let mut slot = None;
        let mut received = 0;
        let frames = BodyStream::new(body).map(move |frame| {
            let frame = frame.map_err(|error| Status::from_error(error.into_inner()))?;
            received += frame.data_ref().map_or(0, |data| data.len());
            meter.hold(&mut slot, received).map_err(status)?;
            Ok::<_, Status>(frame)
        });
        AxumBody::new(StreamBody::new(frames))
    }

    fn hold(&self, slot: &mut Option<Slot>, received_bytes: usize) -> Result<(), Refusal> {
        let kib = (received_bytes / 1024).saturating_sub(FREE_BODY_KIB);
        let Some((bodies, network)) = self.0.get().filter(|_| kib > 0) else {
            return Ok(());
        };
        match slot {
            Some(slot) => slot.grow_to(kib),
            None => slot.insert(bodies.try_take(*network, 0)?).grow_to(kib),
        }
    }
}

/// Returns a response body that holds `slot` until it is dropped.
pub(super) fn holding(body: AxumBody, slot: Slot) -> AxumBody {
    AxumBody::new(body.map_frame(move |frame| {
        let _held = &slot;
        frame
    }))
}

#[cfg(test)]
mod tests {
    use futures::stream;

    use super::*;

    /// Reads a body of 1 MiB that never ends, and returns it unless that fails.
    async fn stall(shares: &Shares, host: u8) -> Option<AxumBody> {
        let start = stream::iter([Ok::<_, Status>(vec![0_u8; (1024 + FREE_BODY_KIB) * 1024])]);
        let request = Request::new(AxumBody::from_stream(start.chain(stream::pending())));
        let mut body = shares.meter(Some([192, 0, 2, host].into()), request).into_body();
        body.frame().await?.ok()?;
        Some(body)
    }

    #[tokio::test]
    async fn unfinished_requests_fill_only_the_buffers_of_their_own_network() {
        let shares = Shares::new(&RateLimitConfig::default(), 10, MemoryBudget::default());
        let mut stalled = Vec::new();
        while let Some(body) = stall(&shares, 1).await {
            stalled.push(body);
        }
        assert_eq!(stalled.len(), 32);
        assert!(stall(&shares, 2).await.is_some());
        stalled.pop();
        assert!(stall(&shares, 1).await.is_some());
    }

    #[test]
    fn stream_counts_against_its_network_until_its_response_is_dropped() {
        let shares = Shares::new(&RateLimitConfig::default(), 16_000, MemoryBudget::default());
        let take = |host: u8| shares.take(Some([192, 0, 2, host].into()), true).ok();
        let open = std::iter::from_fn(|| Some(holding(AxumBody::empty(), take(1)?)));
        let mut open = Vec::from_iter(open);
        assert_eq!(open.len(), 1_000);
        assert!(take(2).is_some());
        open.pop();
        assert!(take(1).is_some());
    }
}
