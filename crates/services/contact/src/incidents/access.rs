//! Checks what staff enter, and whether it is within their limits.

use kit::wording::locales;
use kit::{account_config, allows, is_unlimited, queue_config};
use ports::requests::errors::{field_invalid, permission_denied};
use proto_api::v1::{Principal, Refusal, Role};
use types::ids::SiteId;

use crate::incidents::Incidents;
use crate::incidents::v1::{IncidentDetails, IncidentScope, Notice};

/// Checks that all names in a list are known.
pub(crate) fn check_names(
    field: &str,
    names: &[String],
    is_known: impl Fn(&str) -> bool,
) -> Result<(), Refusal> {
    match names.iter().find(|name| !is_known(name)) {
        Some(name) => Err(field_invalid(field, format!("has the unknown name {name}"))),
        None => Ok(()),
    }
}

/// Returns true if the caller may affect a whole queue, at every site.
pub(crate) fn controls_queue(caller: &Principal, queue: &str) -> bool {
    caller.sites.is_empty() && allows(&caller.queues, queue)
}

fn controls_site(caller: &Principal, site: &str) -> bool {
    caller.queues.is_empty() && allows(&caller.sites, site)
}

impl Incidents {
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
        if is_unlimited(caller) || scope.is_some_and(is_within) {
            Ok(())
        } else {
            Err(permission_denied(
                "the incident's scope exceeds the sites and queues that you supervise",
            ))
        }
    }

    /// Checks that the details of a request are valid, and that the caller may set them.
    pub(crate) fn check_details(
        &self,
        caller: &Principal,
        details: &IncidentDetails,
    ) -> Result<(), Refusal> {
        let is_staff = |name: &str| matches!(self.staff.get(name), Ok(Some(_)));
        check_names("details.responders", &details.responders, is_staff)?;
        (details.scope.iter()).try_for_each(|scope| self.check_scope(scope))?;
        details.notice.iter().try_for_each(check_notice)?;
        let ends_ms = details.ends_wall_ms;
        if ends_ms > 0 && ends_ms <= details.starts_wall_ms.max(self.context.now_ms()) {
            let problem = "must be in the future, and after the start";
            return Err(field_invalid("details.ends_wall_ms", problem));
        }
        if caller.role() != Role::Agent {
            self.require_control(caller, details.scope.as_ref())?;
        } else if !details.playbook.is_empty() || details.starts_wall_ms > 0 || ends_ms > 0 {
            let message = "only a supervisor can schedule an incident or choose its playbook";
            return Err(permission_denied(message));
        }
        Ok(())
    }

    fn check_scope(&self, scope: &IncidentScope) -> Result<(), Refusal> {
        let config = self.context.routing_config()?;
        let is_site = |site: &str| {
            SiteId::new(site).is_ok_and(|site| config.sites.contains_key(&site))
                || self.context.cluster.nodes().iter().any(|node| node.site == site)
        };
        let is_account = |account: &str| account_config(&config, account).is_some();
        let is_queue = |queue: &str| queue_config(&config, queue).is_some();
        check_names("details.scope.sites", &scope.sites, is_site)?;
        check_names("details.scope.accounts", &scope.accounts, is_account)?;
        check_names("details.scope.queues", &scope.queues, is_queue)
    }
}

fn check_notice(notice: &Notice) -> Result<(), Refusal> {
    locales::check_languages("details.notice.texts", notice.texts.keys())?;
    locales::check_languages("details.notice.workarounds", notice.workarounds.keys())?;
    // The hotline copies the URI into a SIP header.
    let uri = &notice.announcement_uri;
    let target = uri.strip_prefix("sip:").or(uri.strip_prefix("sips:"));
    let is_safe = |byte: u8| byte.is_ascii_graphic() && !b"<>\"".contains(&byte);
    let is_valid = |target: &str| (1..=250).contains(&target.len()) && target.bytes().all(is_safe);
    if uri.is_empty() || target.is_some_and(is_valid) {
        Ok(())
    } else {
        Err(field_invalid(
            "details.notice.announcement_uri",
            "must be a SIP URI, such as sip:outage@pbx.example.com",
        ))
    }
}
