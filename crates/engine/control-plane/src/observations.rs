//! This node's latest measurements of its peers: clock offsets and round-trip times.
//!
//! `node::status` takes the measurements. The control leader uses them to place voters.

use std::collections::BTreeMap;
use std::sync::Arc;

use codec::control::site_rtts_to_wire;
use parking_lot::Mutex;
use proto_internal::store::v1::SiteRtt;
use topology::placement::rtt::SiteRtts;
use types::ids::SiteId;

/// Shared access to the latest peer measurements and the warnings derived from them. Cheap to
/// clone.
#[derive(Clone, Default)]
pub struct PeerObservations(Arc<Mutex<PeerProbeResult>>);

/// The result of one round of peer measurements.
#[derive(Default)]
pub struct PeerProbeResult {
    /// The problems that the measurements show, as messages for operators.
    pub warnings: Vec<String>,
    /// How far this node's wall clock is ahead of its peers, if any peer responded.
    pub clock_ahead_ms: Option<i64>,
    /// The round-trip times from this node to other sites.
    pub site_rtts_ms: SiteRtts,
    /// The round-trip times from each other site, as measured by one of its nodes.
    pub remote_site_rtts: BTreeMap<SiteId, SiteRtts>,
}

impl PeerObservations {
    /// Replaces the measurements with those of a newer round.
    pub fn set(&self, probe: PeerProbeResult) {
        *self.0.lock() = probe;
    }

    /// Returns the round-trip times between sites. This node's measurements are used for its own
    /// site, `own`.
    pub(crate) fn rtts_by_site(&self, own: &SiteId) -> BTreeMap<SiteId, SiteRtts> {
        let probe = self.0.lock();
        let mut all = probe.remote_site_rtts.clone();
        all.insert(own.clone(), probe.site_rtts_ms.clone());
        all
    }

    /// Returns how far this node's wall clock is ahead of its peers, in milliseconds, or `None` if
    /// no peer responded.
    pub fn clock_ahead_ms(&self) -> Option<i64> {
        self.0.lock().clock_ahead_ms
    }

    /// Returns this node's round-trip times to other sites, for its status response.
    pub fn site_rtts_to_wire(&self) -> Vec<SiteRtt> {
        site_rtts_to_wire(&self.0.lock().site_rtts_ms)
    }

    /// Returns the problems that the latest measurements show.
    pub fn warnings(&self) -> Vec<String> {
        self.0.lock().warnings.clone()
    }
}
