//! Administration of a single node: log filter, configuration reload, support bundle, spooled
//! messages and drills.
//!
//! A request can be sent to any node and is forwarded to the node that it names. Requests are safe
//! to repeat. No response contains message text or secrets. The gRPC services are in the `api`
//! crate, log filtering is in `log`, and the active configuration is in `config`.

mod page;
mod report;
mod told;

#[cfg(test)]
mod hands_test;

use std::sync::Arc;
use std::time::Duration;

use api::errors::RefusalWith;
use pb::api::v1::{
    DrillView, ErrorReason, GetLogLevelResponse, ReloadConfigResponse, SetLogLevelRequest,
    SetLogLevelResponse,
};
use pb::raft::v1::forward_answer::Response;
use pb::raft::v1::forward_call::Request;
use pb::raft::v1::{WithdrawRequest, WithdrawResponse};
use ports::CallAnswer;
use runtime::{Env, Stop};
use store::Identity;
use tokio::time::Instant;

use crate::config::{ConfigFault, Live, Reloaded, Settings};
use crate::control::StateWatch;
use crate::doors::{Doors, millis};
use crate::drill::{Drills, Lookout};
use crate::log::Logs;
use crate::log::level::{self, Change};
use crate::outage::Outage;
use crate::refuse::{self, field_invalid};
use crate::spool::Spool;
use crate::start::Addresses;

/// Timeout for a request forwarded to another node. Its part of a support bundle can be several
/// MiB, and collecting its metrics can take 2 s.
const PEER_WAIT: Duration = Duration::from_secs(8);
/// Delay before a drill isolates the node, which gives the response time to be sent.
const LAST_WORDS: Duration = Duration::from_millis(300);
/// Default duration of a log filter override.
const BY_HAND: Duration = Duration::from_secs(15 * 60);
/// Maximum duration of a log filter override. For a longer change, edit the configuration.
const BY_HAND_MAX: Duration = Duration::from_secs(24 * 3_600);

/// Process-level facilities that a node exposes to operators.
#[derive(Clone, Default)]
pub struct Process {
    /// The handle to the process's logging, if this node is allowed to control it.
    pub logs: Option<Logs>,
    /// The source for reloading the configuration, if it was loaded from files, environment
    /// variables and flags.
    pub settings: Option<Arc<dyn Settings>>,
}

impl std::fmt::Debug for Process {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Process")
            .field("logs", &self.logs.is_some())
            .field("settings", &self.settings.is_some())
            .finish()
    }
}

/// Dependencies of `LocalNodeAdmin`.
pub(crate) struct HandsParts {
    pub(crate) env: Env,
    pub(crate) identity: Identity,
    pub(crate) addresses: Addresses,
    pub(crate) started: Instant,
    pub(crate) logs: Option<Logs>,
    pub(crate) live: Live,
    pub(crate) control: StateWatch,
    pub(crate) doors: Doors,
    pub(crate) outage: Outage,
    pub(crate) drills: Drills,
    pub(crate) spool: Spool,
    pub(crate) stop: Stop,
}

/// Runs admin requests on this node, or forwards them to the node that they name. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Hands(Arc<HandsParts>);

#[async_trait::async_trait]
impl ports::Hands for Hands {
    async fn act(&self, node: &str, request: Request) -> CallAnswer {
        if node.is_empty() || node == self.0.identity.node_name {
            return self.here(request).await;
        }
        let control = self.0.control.latest();
        let found = control
            .living_nodes()
            .find(|(_, known)| known.name.as_str() == node);
        let Some((id, _)) = found else {
            let message = format!("node {node} does not exist; run `antiphon status` to list the nodes");
            return Err(api::errors::refusal(ErrorReason::NodeNotFound, message).with("node", node));
        };
        let answered = self.0.doors.node_act(id.0, request, PEER_WAIT).await;
        answered.unwrap_or_else(|| {
            let message = format!("node {node} is unreachable");
            Err(api::errors::refusal(ErrorReason::NodeUnreachable, message).with("node", node))
        })
    }
}

impl HandsParts {
    /// Waits for a drill to end and returns its summary. `started` is the time at which the drill
    /// was requested, so any request to end it comes later.
    async fn drill(&self, began: Instant, lasts: Duration) -> DrillView {
        let began_wall_ms = self.env.clock.now_ms();
        let lookout = Lookout {
            network: self.outage.beside(),
            identity: self.identity.clone(),
            control: self.control.clone(),
        };
        let ended_early = tokio::select! {
            biased;
            () = self.stop.stopped() => String::new(),
            () = tokio::time::sleep(lasts) => String::new(),
            reason = lookout.called_back(began) => reason,
        };
        DrillView {
            began_wall_ms,
            lasted_ms: millis(began.elapsed()),
            ended_early,
        }
    }
}

impl Hands {
    pub(crate) fn new(parts: HandsParts) -> Self {
        Self(Arc::new(parts))
    }

    /// Runs an admin request on this node.
    async fn here(&self, request: Request) -> CallAnswer {
        match request {
            Request::GetLogLevel(_) => self.log_level().map(Response::GetLogLevel),
            Request::SetLogLevel(request) => {
                self.set_log_level(&request).map(Response::SetLogLevel)
            }
            Request::ReloadConfig(request) => self
                .reload_config(&request.staff)
                .map(Response::ReloadConfig),
            Request::GetNodeReport(_) => Ok(Response::GetNodeReport(report::of(&self.0).await)),
            Request::ListStoredMessages(_) => {
                let stored = self.0.spool.stored(&self.0.identity.node_name);
                Ok(Response::ListStoredMessages(stored))
            }
            Request::DropStoredMessage(request) => {
                let node = &self.0.identity.node_name;
                let dropped = self.0.spool.let_go(node, &request).await;
                dropped.map(Response::DropStoredMessage)
            }
            Request::Withdraw(request) => Ok(Response::Withdraw(self.withdraw(&request))),
            _ => Err(refuse::internal("a Raft group request was sent to the node admin handler")),
        }
    }

    /// Starts a drill: isolates this node, shortly after responding, until the requested duration
    /// expires or the drill is ended early.
    fn withdraw(&self, request: &WithdrawRequest) -> WithdrawResponse {
        let lasts = Duration::from_millis(request.for_ms);
        let (node, by) = (self.0.identity.node_name.clone(), &request.staff);
        tracing::warn!(
            at_node = node,
            by,
            for_ms = request.for_ms,
            "starting a drill: this node will be isolated"
        );
        let (parts, began) = (Arc::clone(&self.0), Instant::now());
        let silence = async move {
            tokio::time::sleep(LAST_WORDS).await;
            if parts.outage.set(true) {
                let drill = parts.drill(began, lasts).await;
                let early = drill.ended_early.clone();
                parts.drills.went_through(drill);
                parts.outage.set(false);
                tracing::warn!(at_node = node, early, "the drill has ended");
            }
        };
        self.0.env.edge.spawn("drill", silence).detach();
        WithdrawResponse {}
    }

    fn logs(&self) -> Result<&Logs, pb::api::v1::Refusal> {
        self.0.logs.as_ref().ok_or_else(|| {
            let message = "cannot access the log filter: this node does not control the process's logging";
            api::errors::refusal(ErrorReason::NotAllowed, message)
        })
    }

    fn log_level(&self) -> Result<GetLogLevelResponse, pb::api::v1::Refusal> {
        let level = told::level(&self.0.identity.node_name, self.logs()?);
        Ok(GetLogLevelResponse { level: Some(level) })
    }

    fn set_log_level(
        &self,
        request: &SetLogLevelRequest,
    ) -> Result<SetLogLevelResponse, pb::api::v1::Refusal> {
        let logs = self.logs()?;
        let wrong = |error: crate::log::LogError| field_invalid("filter", error.told());
        let (node, staff) = (&self.0.identity.node_name, &request.staff);
        if request.filter.is_empty() {
            logs.levels.end_by_hand(None).map_err(wrong)?;
            tracing::info!(
                at_node = node,
                staff,
                "restored the configured log filter"
            );
            return Ok(SetLogLevelResponse {
                level: Some(told::level(node, logs)),
            });
        }
        let lasts = lasts(request.for_ms)?;
        // Validate the filter before logging it, because invalid input can contain anything and be
        // of any length.
        level::read(&request.filter).map_err(wrong)?;
        // Log before applying the filter, because the new filter may suppress this message.
        let lasts_ms = millis(lasts);
        tracing::warn!(
            at_node = node,
            staff,
            filter = request.filter,
            lasts_ms,
            "overriding the log filter"
        );
        let set = logs.levels.set_by_hand(&request.filter, lasts);
        let (change, until) = set.map_err(wrong)?;
        let ending = self.clone().end_at(change, until);
        let ending = self.0.env.edge.spawn("log filter expiry", ending);
        logs.levels.ended_by(ending.abort_on_drop());
        Ok(SetLogLevelResponse {
            level: Some(told::level(node, logs)),
        })
    }

    /// Removes a log filter override when it expires or the node stops.
    async fn end_at(self, change: Change, until: Instant) {
        tokio::select! {
            biased;
            () = self.0.stop.stopped() => {}
            () = tokio::time::sleep_until(until) => {}
        }
        let Some(logs) = &self.0.logs else { return };
        let node = &self.0.identity.node_name;
        match logs.levels.end_by_hand(Some(change)) {
            Ok(true) => tracing::info!(at_node = node, "restored the configured log filter"),
            Ok(false) => {}
            Err(error) => tracing::warn!(at_node = node, %error, "failed to restore the configured log filter"),
        }
    }

    fn reload_config(&self, staff: &str) -> Result<ReloadConfigResponse, pb::api::v1::Refusal> {
        if !self.0.live.can_reload() {
            let message = "cannot reload: this node's configuration was set programmatically, not loaded from a file";
            return Err(api::errors::refusal(ErrorReason::NotAllowed, message));
        }
        let node = self.0.identity.node_name.clone();
        Ok(match self.reload(staff) {
            Ok(reloaded) => ReloadConfigResponse {
                node,
                taken: reloaded.taken.iter().map(told::change).collect(),
                waiting: reloaded.waiting.iter().map(told::change).collect(),
                ..ReloadConfigResponse::default()
            },
            Err(faults) => ReloadConfigResponse {
                node,
                faults: faults.iter().map(told::fault).collect(),
                ..ReloadConfigResponse::default()
            },
        })
    }

    /// Reloads the configuration and logs the outcome.
    pub(crate) fn reload(&self, by: &str) -> Result<Reloaded, Vec<ConfigFault>> {
        let node = &self.0.identity.node_name;
        let reloaded = self.0.live.reload().inspect_err(|faults| {
            for fault in faults {
                tracing::error!(at_node = node, %fault, "the configuration is invalid; no changes were applied");
            }
        })?;
        for change in &reloaded.taken {
            let (key, old, new) = (&change.key, &change.old, &change.new);
            tracing::info!(at_node = node, key, old, new, by, "applied a configuration change");
        }
        for change in &reloaded.waiting {
            let (key, old, new) = (&change.key, &change.old, &change.new);
            tracing::warn!(
                at_node = node,
                key,
                old,
                new,
                by,
                "a configuration change requires a restart"
            );
        }
        if reloaded == Reloaded::default() {
            tracing::info!(
                at_node = node,
                by,
                "reloaded the configuration; nothing changed"
            );
        }
        let level = &self.0.live.layered().config.log.level;
        if let Some(Err(error)) = self
            .0
            .logs
            .as_ref()
            .map(|logs| logs.levels.configure(level))
        {
            tracing::warn!(at_node = node, %error, "failed to apply the configured log filter");
        }
        Ok(reloaded)
    }
}

fn lasts(for_ms: u64) -> Result<Duration, pb::api::v1::Refusal> {
    let lasts = match for_ms {
        0 => BY_HAND,
        ms => Duration::from_millis(ms),
    };
    let range = Duration::from_secs(1)..=BY_HAND_MAX;
    if !range.contains(&lasts) {
        let problem = "must be between 1 s and 24 h; for a longer change, set log.level in the configuration";
        return Err(field_invalid("for_ms", problem));
    }
    Ok(lasts)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filter_override_duration_defaults_to_15_minutes_and_is_bounded() {
        assert_eq!(lasts(0), Ok(BY_HAND));
        assert_eq!(lasts(1_000), Ok(Duration::from_secs(1)));
        assert_eq!(lasts(86_400_000), Ok(BY_HAND_MAX));
        for ms in [1, 999, 86_400_001, u64::MAX] {
            let refused = lasts(ms).unwrap_err();
            assert_eq!(refused.reason(), ErrorReason::FieldInvalid);
            assert!(refused.message.starts_with("for_ms must be between"));
        }
    }
}
