//! Checks what staff enter, and whether it is within their limits.

use proto_api::v1::{Principal, Refusal, Role};
use requests::errors::{field_invalid, no_routing_config, permission_denied};
use requests::validate;
use types::ids::{QueueId, SiteId};
use types::routing_config::{QueueConfig, RoutingConfig};

use crate::model::{account_config, contains};
use crate::v1::{IncidentDetails, IncidentKind, IncidentScope, Notice, Severity};
use crate::{Service, texts};

const SCOPE_ENTRIES_MAX: usize = 64;
const RESPONDERS_MAX: usize = 32;
/// The end of the year 2200, in Unix milliseconds.
const WALL_MS_MAX: u64 = 7_289_654_400_000;

pub(crate) fn queue_config<'c>(config: &'c RoutingConfig, queue: &str) -> Option<&'c QueueConfig> {
    config.queues.get(&QueueId::new(queue).ok()?)
}

/// Checks that a list has at most `max` names, and that all of them are known.
pub(crate) fn check_names(
    (field, names): (&'static str, &[String]),
    max: usize,
    is_known: impl Fn(&str) -> bool,
) -> Result<(), Refusal> {
    if names.len() > max {
        return Err(field_invalid(field, format!("has more than {max} entries")));
    }
    for name in names {
        validate::name(field, name)?;
        if !is_known(name) {
            return Err(field_invalid(field, format!("has the unknown name {name}")));
        }
    }
    Ok(())
}

/// Returns true if the caller may affect a whole queue, at every site.
pub(crate) fn controls_queue(caller: &Principal, queue: &str) -> bool {
    caller.sites.is_empty() && (caller.queues.is_empty() || contains(&caller.queues, queue))
}

fn controls_site(caller: &Principal, site: &str) -> bool {
    caller.queues.is_empty() && (caller.sites.is_empty() || contains(&caller.sites, site))
}

impl Service {
    /// Fails with `PERMISSION_DENIED` unless the whole scope is within the caller's limits.
    pub(crate) fn require_control(
        &self,
        caller: &Principal,
        scope: Option<&IncidentScope>,
    ) -> Result<(), Refusal> {
        let config = self.context.cluster.routing_config();
        let controls_account = |account: &String| {
            let found = (config.as_deref()).and_then(|config| account_config(config, account));
            found.is_some_and(|found| controls_site(caller, found.site.as_str()))
        };
        let is_within = |scope: &IncidentScope| {
            !scope.is_everything()
                && scope.sites.iter().all(|site| controls_site(caller, site))
                && scope.queues.iter().all(|queue| controls_queue(caller, queue))
                && scope.accounts.iter().all(controls_account)
        };
        let is_unlimited = caller.sites.is_empty() && caller.queues.is_empty();
        match is_unlimited || scope.is_some_and(is_within) {
            true => Ok(()),
            false => Err(permission_denied(
                "the incident's scope exceeds the sites and queues that you supervise",
            )),
        }
    }

    /// Returns the details of a request if they are valid, and if the caller may set them.
    pub(crate) fn check_details<'d>(
        &self,
        caller: &Principal,
        details: Option<&'d IncidentDetails>,
    ) -> Result<&'d IncidentDetails, Refusal> {
        let details = details.ok_or_else(|| field_invalid("details", "is required"))?;
        texts::check_required("details.title", &details.title, 256)?;
        validate::max_bytes("details.description", &details.description, 4_096)?;
        validate::name_or_empty("details.playbook", &details.playbook)?;
        if details.kind() == IncidentKind::Unspecified {
            return Err(field_invalid("details.kind", "is required"));
        }
        if details.severity() == Severity::Unspecified {
            return Err(field_invalid("details.severity", "is required"));
        }
        let is_staff = |name: &str| matches!(self.staff.get(name), Ok(Some(_)));
        let responders = ("details.responders", &*details.responders);
        check_names(responders, RESPONDERS_MAX, is_staff)?;
        (details.scope.iter()).try_for_each(|scope| self.check_scope(scope))?;
        details.notice.iter().try_for_each(check_notice)?;
        check_time("details.starts_wall_ms", details.starts_wall_ms)?;
        check_time("details.ends_wall_ms", details.ends_wall_ms)?;
        let ends_ms = details.ends_wall_ms;
        if ends_ms > 0 && ends_ms <= details.starts_wall_ms.max(self.now_ms()) {
            let problem = "must be in the future, and after the start";
            return Err(field_invalid("details.ends_wall_ms", problem));
        }
        if caller.role() != Role::Agent {
            self.require_control(caller, details.scope.as_ref())?;
        } else if !details.playbook.is_empty() || details.starts_wall_ms > 0 || ends_ms > 0 {
            let message = "only a supervisor can schedule an incident or choose its playbook";
            return Err(permission_denied(message));
        }
        Ok(details)
    }

    fn check_scope(&self, scope: &IncidentScope) -> Result<(), Refusal> {
        let cluster = &self.context.cluster;
        let config = cluster.routing_config().ok_or_else(no_routing_config)?;
        let is_site = |site: &str| {
            SiteId::new(site).is_ok_and(|site| config.sites.contains_key(&site))
                || cluster.nodes().iter().any(|node| node.site == site)
        };
        let is_account = |account: &str| account_config(&config, account).is_some();
        let is_queue = |queue: &str| queue_config(&config, queue).is_some();
        let max = SCOPE_ENTRIES_MAX;
        check_names(("details.scope.sites", &scope.sites), max, is_site)?;
        check_names(("details.scope.accounts", &scope.accounts), max, is_account)?;
        check_names(("details.scope.queues", &scope.queues), max, is_queue)
    }
}

fn check_time(field: &'static str, wall_ms: u64) -> Result<(), Refusal> {
    match wall_ms <= WALL_MS_MAX {
        true => Ok(()),
        false => Err(field_invalid(field, "is too far in the future")),
    }
}

fn check_notice(notice: &Notice) -> Result<(), Refusal> {
    texts::check("details.notice.texts", &notice.texts, 1_024)?;
    texts::check("details.notice.workarounds", &notice.workarounds, 1_024)?;
    let recovery_ms = notice.expected_recovery_wall_ms;
    check_time("details.notice.expected_recovery_wall_ms", recovery_ms)?;
    validate::name_or_empty("details.notice.hotline", &notice.hotline)?;
    // The hotline copies the URI into a SIP header.
    let uri = &notice.announcement_uri;
    let target = uri.strip_prefix("sip:").or(uri.strip_prefix("sips:"));
    let is_safe = |byte: u8| byte.is_ascii_graphic() && !b"<>\"".contains(&byte);
    let is_valid = |target: &str| (1..=250).contains(&target.len()) && target.bytes().all(is_safe);
    match uri.is_empty() || target.is_some_and(is_valid) {
        true => Ok(()),
        false => Err(field_invalid(
            "details.notice.announcement_uri",
            "must be a SIP URI, such as sip:outage@pbx.example.com",
        )),
    }
}
