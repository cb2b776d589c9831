//! The RPCs that open, change and list incidents and their scripts.

use std::cmp::Reverse;
use std::sync::Arc;

use kit::wording::locales;
use kit::{
    CONTROL_GROUP, DAY_MS, Entity, Order, Page, Reference, Scan, account_config, agent_profile,
    check_revision, not_allowed, principal, queue_config,
};
use ports::requests::errors::{field_invalid, not_found};
use ports::requests::limits::PageLimits;
use proto_api::v1::{Principal, Refusal, Role};
use proto_internal::raft::v1::ForwardCall;
use types::routing_config::{AgentProfile, RoutingConfig};

use crate::incidents::edit::Edit;
use crate::incidents::model::{self, contains, label, part_id, parts_of};
use crate::incidents::stored::{EntryRecord, IncidentRecord, ScriptRecord};
use crate::incidents::v1::{self, IncidentDetails, IncidentState};
use crate::incidents::{Incidents, playbooks, texts, with_leader_timeout};

/// Maximum number of reported incidents, and separately of scheduled and open ones.
const ACTIVE_MAX: usize = 50;
/// The length of a timeline at which notes are refused.
const NOTES_MAX: usize = 500;
const SCRIPTS_MAX: usize = 50;
const PAGE: PageLimits = PageLimits { default: 50, max: 100 };
/// How long ago an incident can have started when staff enter its start.
const START_AGE_DAYS_MAX: u64 = 7;

kit::declare_handlers!(|service: &Arc<Incidents>, request, call| {
    v1::OpenIncidentRequest => open(service, request, call).await,
    v1::UpdateIncidentRequest => update(service, request, call).await,
    v1::ResolveIncidentRequest => resolve(service, request, call).await,
    v1::AddIncidentNoteRequest => add_note(service, request, call).await,
    v1::ProposeScriptRequest => propose(service, request, call).await,
    v1::ApproveScriptRequest => approve(service, request, call).await,
    v1::ListIncidentsRequest => list(service, request).await,
    v1::GetIncidentRequest => get(service, request).await,
    v1::ListDeskIncidentsRequest => list_for_desk(service, principal(call)?),
});

impl Incidents {
    /// Starts a caller's change to an incident.
    async fn edit(&self, id: &str, call: &ForwardCall) -> Result<Edit, Refusal> {
        let found = model::read(&self.context.store, model::parse_id(id)?).await?;
        Ok(Edit::of(self, found, Some(principal(call)?)))
    }

    /// Starts a change to an incident whose scope must be within the caller's limits.
    pub(crate) async fn manage(&self, id: &str, call: &ForwardCall) -> Result<Edit, Refusal> {
        let edit = self.edit(id, call).await?;
        self.require_control(principal(call)?, edit.record.scope())?;
        Ok(edit)
    }

    /// Scans the control group through its leader, or else in the local replica.
    pub(crate) async fn scan_control<E: Entity>(&self, scan: Scan) -> Result<Page<E>, Refusal> {
        let store = &self.context.store;
        let found = with_leader_timeout(store.scan(CONTROL_GROUP, scan.clone())).await;
        found.or_else(|_| store.local_control().scan(scan))
    }

    /// Returns an incident's timeline or scripts.
    pub(crate) async fn parts<E: Entity>(&self, number: u64) -> Result<Vec<E>, Refusal> {
        let store = &self.context.store;
        let read = store.scan_values(CONTROL_GROUP, parts_of::<E>(number));
        let found = with_leader_timeout(read).await;
        found.or_else(|_| store.local_control().scan_values(parts_of::<E>(number)))
    }

    /// Reads an incident through the control leader, or else from the local replica.
    pub(crate) async fn incident(&self, id: &str) -> Result<IncidentRecord, Refusal> {
        let store = &self.context.store;
        let number = model::parse_id(id)?;
        let id = model::record_id(number);
        let found = with_leader_timeout(store.get::<IncidentRecord>(CONTROL_GROUP, &id)).await;
        let found = found.or_else(|_| store.local_control().get(&id))?;
        Ok(found.ok_or_else(|| model::missing(number))?.value.with_present_sites(&self.context))
    }
}

/// Returns the refusal for a limit that waiting does not lift.
pub(crate) fn too_many(what: &str, limit: usize) -> Refusal {
    let message = format!("the limit of {limit} {what} is reached");
    not_allowed(message)
}

async fn check_room(service: &Incidents, is_report: bool) -> Result<(), Refusal> {
    let active = model::active(&service.context.store).await?;
    let is_alike =
        |other: &&IncidentRecord| (other.state() == IncidentState::Reported) == is_report;
    if active.iter().filter(is_alike).count() < ACTIVE_MAX {
        return Ok(());
    }
    let what = if is_report { "unconfirmed reports" } else { "open and scheduled incidents" };
    Err(too_many(what, ACTIVE_MAX))
}

/// Refuses a start so long ago that it is probably mistyped. The customers of all the mail that has
/// waited since then would receive the notice.
fn check_start(details: &IncidentDetails, now_ms: u64) -> Result<(), Refusal> {
    let earliest_ms = now_ms.saturating_sub(START_AGE_DAYS_MAX * DAY_MS);
    if (1..earliest_ms).contains(&details.starts_wall_ms) {
        let problem = format!("must be at most {START_AGE_DAYS_MAX} days ago");
        return Err(field_invalid("details.starts_wall_ms", problem));
    }
    Ok(())
}

/// Opens an incident that is not open yet, or schedules it if it starts later.
async fn confirm(service: &Incidents, edit: &mut Edit, caller: &Principal) -> Result<(), Refusal> {
    let details = edit.record.details();
    playbooks::find(service, caller, &details.playbook).await?;
    check_start(&details, edit.now_ms)?;
    if details.starts_wall_ms <= edit.now_ms {
        return edit.open(&service.context.store, "").await;
    }
    let start = texts::format_time(details.starts_wall_ms);
    edit.enter(IncidentState::Scheduled, "scheduled", &start);
    edit.emit("updated");
    Ok(())
}

async fn open(
    service: &Incidents,
    request: &v1::OpenIncidentRequest,
    call: &ForwardCall,
) -> Result<v1::OpenIncidentResponse, Refusal> {
    let caller = principal(call)?;
    let rule = || async {
        let details = &request.details.clone().unwrap_or_default();
        service.check_details(caller, details)?;
        let is_report = caller.role() == Role::Agent;
        let mut edit = Edit::create(service, details.clone(), Some(caller)).await?;
        check_room(service, is_report).await?;
        if is_report {
            edit.enter(IncidentState::Reported, "reported", "");
            edit.emit("reported");
        } else {
            confirm(service, &mut edit, caller).await?;
        }
        let incident_id = model::public_id(edit.record.number);
        Ok((edit.finish(), Reference::to(&incident_id)))
    };
    let opened =
        service.context.store.write(call, CONTROL_GROUP, &request.request_id, rule).await?;
    let incident = written(service, &opened.id).await?;
    Ok(v1::OpenIncidentResponse { incident_id: opened.id, incident })
}

/// Returns the names of the fields that differ, for the timeline.
fn changed_fields(before: &IncidentDetails, after: &IncidentDetails) -> String {
    let severity = format!("severity ({})", label(after.severity().as_str_name()));
    let times = |details: &IncidentDetails| (details.starts_wall_ms, details.ends_wall_ms);
    let fields = [
        ("title", before.title != after.title),
        ("description", before.description != after.description),
        ("kind", before.kind != after.kind),
        (&*severity, before.severity != after.severity),
        ("scope", before.scope != after.scope),
        ("responders", before.responders != after.responders),
        ("notice", before.notice != after.notice),
        ("schedule", times(before) != times(after)),
        ("playbook", before.playbook != after.playbook),
    ];
    let changed = fields.iter().filter(|field| field.1).map(|field| field.0);
    changed.collect::<Vec<_>>().join(", ")
}

async fn update(
    service: &Incidents,
    request: &v1::UpdateIncidentRequest,
    call: &ForwardCall,
) -> Result<v1::UpdateIncidentResponse, Refusal> {
    let caller = principal(call)?;
    let rule = || async {
        let after = &request.details.clone().unwrap_or_default();
        service.check_details(caller, after)?;
        let mut edit = service.edit(&request.incident_id, call).await?;
        edit.require_active()?;
        // A report affects nothing yet, so a supervisor may narrow it to their own limits.
        match edit.record.state() {
            IncidentState::Reported => check_room(service, false).await?,
            _ => service.require_control(caller, edit.record.scope())?,
        }
        check_revision("incident", edit.record.revision, request.revision)?;
        let before = edit.record.details.replace(after.clone());
        let before = before.unwrap_or_default();
        edit.revise();
        if before != *after {
            edit.log("updated", changed_fields(&before, after));
        }
        if !edit.record.is_open() {
            confirm(service, &mut edit, caller).await?;
            return Ok((edit.finish(), ()));
        }
        if after.starts_wall_ms > edit.now_ms {
            let problem = "cannot be in the future, because the incident is open";
            return Err(field_invalid("details.starts_wall_ms", problem));
        }
        if after.starts_wall_ms != before.starts_wall_ms && after.starts_wall_ms != 0 {
            check_start(after, edit.now_ms)?;
            edit.record.opened_wall_ms = after.starts_wall_ms;
        }
        if before.playbook != after.playbook {
            playbooks::replace(service, &mut edit, caller, &after.playbook).await?;
        }
        if before.scope != after.scope || before.notice.is_some() != after.notice.is_some() {
            edit.start_sweep();
        }
        edit.emit("updated");
        Ok((edit.finish(), ()))
    };
    service.context.store.write(call, CONTROL_GROUP, &request.request_id, rule).await?;
    Ok(v1::UpdateIncidentResponse { incident: written(service, &request.incident_id).await? })
}

async fn resolve(
    service: &Incidents,
    request: &v1::ResolveIncidentRequest,
    call: &ForwardCall,
) -> Result<v1::ResolveIncidentResponse, Refusal> {
    let rule = || async {
        let mut edit = service.manage(&request.incident_id, call).await?;
        edit.require_active()?;
        edit.resolve(&request.resolution);
        Ok((edit.finish(), ()))
    };
    service.context.store.write(call, CONTROL_GROUP, &request.request_id, rule).await?;
    Ok(v1::ResolveIncidentResponse { incident: written(service, &request.incident_id).await? })
}

async fn add_note(
    service: &Incidents,
    request: &v1::AddIncidentNoteRequest,
    call: &ForwardCall,
) -> Result<v1::AddIncidentNoteResponse, Refusal> {
    let rule = || async {
        let mut edit = service.edit(&request.incident_id, call).await?;
        if edit.record.entries as usize >= NOTES_MAX {
            return Err(too_many("timeline entries", NOTES_MAX));
        }
        edit.log("note", &request.text);
        let note = Reference::to(&part_id(edit.record.number, edit.record.entries));
        Ok((edit.finish(), note))
    };
    let store = &service.context.store;
    let note = store.write(call, CONTROL_GROUP, &request.request_id, rule).await?;
    let shown = store.read_back(store.get::<EntryRecord>(CONTROL_GROUP, &note.id)).await?;
    Ok(v1::AddIncidentNoteResponse { entry: shown.and_then(|stored| stored.value.entry) })
}

async fn propose(
    service: &Incidents,
    request: &v1::ProposeScriptRequest,
    call: &ForwardCall,
) -> Result<v1::ProposeScriptResponse, Refusal> {
    locales::check_languages("texts", request.texts.keys())?;
    let rule = || async {
        let mut edit = service.edit(&request.incident_id, call).await?;
        edit.require_active()?;
        if edit.record.script_versions.len() >= SCRIPTS_MAX {
            return Err(too_many("script versions", SCRIPTS_MAX));
        }
        let version = edit.add_script_version();
        edit.writes.put(&ScriptRecord {
            incident: edit.record.number,
            script: Some(v1::Script {
                version,
                texts: request.texts.clone(),
                author: edit.by.clone(),
                approved_by: String::new(),
            }),
        });
        edit.log("script_proposed", format!("Version {version}"));
        let proposed = Reference::to(&part_id(edit.record.number, version));
        Ok((edit.finish(), proposed))
    };
    let store = &service.context.store;
    let proposed = store.write(call, CONTROL_GROUP, &request.request_id, rule).await?;
    let shown = store.read_back(store.get::<ScriptRecord>(CONTROL_GROUP, &proposed.id)).await?;
    let script = shown.and_then(|stored| stored.value.script);
    Ok(v1::ProposeScriptResponse {
        version: script.as_ref().map_or(0, |script| script.version),
        script,
    })
}

async fn approve(
    service: &Incidents,
    request: &v1::ApproveScriptRequest,
    call: &ForwardCall,
) -> Result<v1::ApproveScriptResponse, Refusal> {
    let store = &service.context.store;
    let version = request.version;
    let rule = || async {
        let mut edit = service.manage(&request.incident_id, call).await?;
        edit.require_active()?;
        let id = part_id(edit.record.number, version);
        let found = store.get::<ScriptRecord>(CONTROL_GROUP, &id).await?;
        let found = found.ok_or_else(|| not_found("script version", &version.to_string()))?;
        let mut approved = found.value;
        approved.script.get_or_insert_default().approved_by = edit.by.clone();
        edit.writes.put(&approved);
        edit.record.script = approved.script;
        edit.log("script_approved", format!("Version {version}"));
        edit.emit("updated");
        Ok((edit.finish(), ()))
    };
    store.write(call, CONTROL_GROUP, &request.request_id, rule).await?;
    Ok(v1::ApproveScriptResponse { incident: written(service, &request.incident_id).await? })
}

async fn list(
    service: &Incidents,
    request: &v1::ListIncidentsRequest,
) -> Result<v1::ListIncidentsResponse, Refusal> {
    let mut scan = if request.active_only {
        model::newest(model::ACTIVE, 0)
    } else {
        Scan { reverse: true, ..Scan::prefix(IncidentRecord::KIND, Order::Id, "") }
    };
    scan.limit = PAGE.size(request.page_size) as u32;
    scan.cursor.clone_from(&request.page_token);
    let page = service.scan_control::<IncidentRecord>(scan).await?;
    let records = page.items.into_iter().map(|stored| stored.value);
    let incidents = records.map(|it| it.with_present_sites(&service.context).into_api()).collect();
    Ok(v1::ListIncidentsResponse { incidents, next_page_token: page.next_cursor })
}

/// Returns an incident that the current call has opened or changed.
pub(crate) async fn written(
    service: &Incidents,
    id: &str,
) -> Result<Option<v1::Incident>, Refusal> {
    let read = async { Ok(Some(service.incident(id).await?.into_api())) };
    service.context.store.read_back(read).await
}

async fn get(
    service: &Incidents,
    request: &v1::GetIncidentRequest,
) -> Result<v1::GetIncidentResponse, Refusal> {
    let record = service.incident(&request.incident_id).await?;
    let (entries, scripts) = futures::future::try_join(
        service.parts::<EntryRecord>(record.number),
        service.parts::<ScriptRecord>(record.number),
    )
    .await?;
    Ok(v1::GetIncidentResponse {
        incident: Some(record.into_api()),
        timeline: entries.into_iter().filter_map(|record| record.entry).collect(),
        scripts: scripts.into_iter().filter_map(|record| record.script).collect(),
    })
}

/// Returns true if an agent is at a site in scope, or serves a queue in scope without overflow or
/// through the incident's playbook. An account stands for its default queue.
fn includes_agent(
    record: &IncidentRecord,
    config: &RoutingConfig,
    id: &str,
    agent: &AgentProfile,
) -> bool {
    let Some(scope) = record.scope() else {
        return true;
    };
    let serves = |queue: &str, pool| {
        queue_config(config, queue).is_some_and(|rules| {
            let step = Option::and_then(pool, |pool| rules.step_admitting(pool));
            let mut requires = rules.requirements_at(step.unwrap_or(0)).iter();
            rules.staff.admits(id, Some(agent))
                && requires.all(|requirement| requirement.is_met_by(agent))
        })
    };
    let accounts = scope.accounts.iter();
    let mut accounts = accounts.filter_map(|account| account_config(config, account));
    let mut steps = record.steps.iter().filter(|step| step.is_wanted);
    contains(&scope.sites, agent.site.as_str())
        || scope.queues.iter().any(|queue| serves(queue, None))
        || accounts.any(|account| serves(account.queue.as_str(), None))
        || steps.any(|step| step.pool == agent.pool.name() && serves(&step.queue, Some(agent.pool)))
}

fn list_for_desk(
    service: &Incidents,
    caller: &Principal,
) -> Result<v1::ListDeskIncidentsResponse, Refusal> {
    let config = service.context.cluster.routing_config();
    let agent = (config.as_deref())
        .and_then(|config| Some((config, agent_profile(config, &caller.agent)?)));
    let supervises = caller.role() != Role::Agent;
    let is_shown = |record: &IncidentRecord| {
        let team = record.details.as_ref().map_or(&[][..], |details| &details.responders);
        let responds = contains(team, &caller.name) || (team.is_empty() && supervises);
        let is_in_scope = || {
            agent.is_some_and(|(config, profile)| {
                includes_agent(record, config, &caller.agent, profile)
            })
        };
        match record.state() {
            IncidentState::Reported => supervises,
            IncidentState::Open => responds || is_in_scope(),
            _ => false,
        }
    };
    let local = service.context.store.local_control();
    let mut records: Vec<IncidentRecord> = local.scan_values(model::newest(model::ACTIVE, 0))?;
    records.retain(is_shown);
    records.sort_by_key(|record| Reverse(record.severity()));
    let incidents = records.into_iter().map(IncidentRecord::into_api).collect();
    Ok(v1::ListDeskIncidentsResponse { incidents })
}
