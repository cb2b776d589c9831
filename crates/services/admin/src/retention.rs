//! The retention periods, and the purges that remove erased customers' bytes from all disks.
//!
//! `kit` enforces the periods for records, and `archive` for transcripts. `model` has the
//! records and rules of a purge, `schedule` starts and completes one for the cluster, and `node`
//! carries it out on this node. `space` warns before the disk is too full for that. `former_cells`
//! uses the same steps to remove a cell that this node has left.

mod former_cells;
mod model;
mod node;
#[cfg(test)]
mod purge_test;
mod schedule;
mod space;

use std::sync::Arc;

use kit::{
    DataClass, Registry, Retention, ServiceContext, Store, Stored, check_revision, group_name,
};
use ports::requests::CONTROL_GROUP;
use proto_api::v1::Refusal;
use proto_internal::raft::v1::ForwardCall;

pub use model::{is_purging, lacks_space_to_purge};
pub use node::NodeStorage;
pub use schedule::METRICS;
pub use space::PurgeSpace;

kit::include_messages!("antiphon.retention");

kit::declare_handlers!(|service: &Service, request, call| {
    v1::GetRetentionSettingsRequest => preview(&service.context, request).await,
    v1::SetRetentionSettingsRequest => set(&service.context, request, call).await,
    v1::StartPurgeRequest => service.start_purge(request, call).await,
    v1::GetPurgeStatusRequest => service.status().await,
});

#[derive(Clone)]
struct Service {
    context: ServiceContext,
    storage: Arc<dyn NodeStorage>,
}

/// Adds the service to a node.
pub fn register(context: &ServiceContext, registry: &mut Registry, storage: Arc<dyn NodeStorage>) {
    let service = Service { context: context.clone(), storage };
    schedule::spawn(service.clone(), &registry.metrics);
    node::spawn(service.clone());
    registry.serve(&v1::SCHEMA, &[declare], service);
}

async fn get(store: &Store) -> Result<v1::GetRetentionSettingsResponse, Refusal> {
    let Stored { value, revision } = store.settings::<Retention>(Retention::ID).await?;
    let settings = Some(v1::RetentionSettings {
        ticket_days: value.ticket_days,
        profile_days: value.profile_days,
        file_days: value.file_days,
        report_days: value.report_days,
        audit_days: value.audit_days,
        purge_hours: value.purge_deadline_hours(),
    });
    Ok(v1::GetRetentionSettingsResponse { settings, revision, expired: None })
}

/// Returns the settings, with what the request's proposed ones would delete.
async fn preview(
    context: &ServiceContext,
    request: &v1::GetRetentionSettingsRequest,
) -> Result<v1::GetRetentionSettingsResponse, Refusal> {
    let store = &context.store;
    let response = get(store).await?;
    let Some(proposed) = &request.proposed else {
        return Ok(response);
    };
    let before = store.settings::<Retention>(Retention::ID).await?.value;
    let periods = periods_of(proposed).replacing(&before, context.now_ms());

    let mut expired = v1::ExpiredRecords::default();
    for group in store.groups() {
        if store.replica(group).is_none() {
            expired.missing_cells.push(group_name(group));
            continue;
        }
        let count = |class| context.count_expired(group, &periods, class);
        expired.tickets += count(DataClass::Tickets).await?;
        expired.profiles += count(DataClass::Profiles).await?;
        expired.files += count(DataClass::Files).await?;
        expired.reports += count(DataClass::Reports).await? + count(DataClass::Operations).await?;
        expired.audit += count(DataClass::Audit).await?;
    }
    Ok(v1::GetRetentionSettingsResponse { expired: Some(expired), ..response })
}

fn periods_of(given: &v1::RetentionSettings) -> Retention {
    Retention {
        ticket_days: given.ticket_days,
        profile_days: given.profile_days,
        file_days: given.file_days,
        report_days: given.report_days,
        audit_days: given.audit_days,
        purge_hours: given.purge_hours,
        ..Retention::default()
    }
}

async fn set(
    context: &ServiceContext,
    request: &v1::SetRetentionSettingsRequest,
    call: &ForwardCall,
) -> Result<v1::SetRetentionSettingsResponse, Refusal> {
    let store = &context.store;
    let periods = request.settings.as_ref().map_or_else(Retention::default, periods_of);
    let rule = || async {
        let before = store.settings::<Retention>(Retention::ID).await?;
        check_revision(Retention::RECORD_KIND, before.revision, request.revision)?;
        let periods = periods.clone().replacing(&before.value, context.now_ms());
        let mut writes = store.replace(&periods, request.revision).await?;
        for class in DataClass::ALL {
            let old = before.value.days(class);
            let new = periods.days(class);
            if old != new {
                let change = format!("{}->{}", period_text(old), period_text(new));
                writes.audit_detail(class_name(class), change);
            }
        }
        let old_hours = before.value.purge_deadline_hours();
        let new_hours = periods.purge_deadline_hours();
        if old_hours != new_hours {
            writes.audit_detail("purge", format!("{old_hours}h->{new_hours}h"));
        }
        Ok((writes, ()))
    };
    store.write(call, CONTROL_GROUP, &request.request_id, rule).await?;
    let shown = store.read_back(get(store)).await?;
    Ok(v1::SetRetentionSettingsResponse { settings: shown.settings, revision: shown.revision })
}

fn class_name(class: DataClass) -> &'static str {
    match class {
        DataClass::Tickets => "tickets",
        DataClass::Profiles => "profiles",
        DataClass::Files => "files",
        DataClass::Reports | DataClass::Operations => "reports",
        DataClass::Audit => "audit",
    }
}

fn period_text(days: Option<u32>) -> String {
    days.map_or_else(|| "forever".to_owned(), |days| format!("{days}d"))
}

#[cfg(test)]
mod tests {
    use kit::testing;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn nothing_expires_until_periods_are_set() {
        let (context, _) =
            testing::context(platform::memory::env(1), platform::config::Config::default());
        let store = &context.store;
        let defaults = v1::RetentionSettings { purge_hours: 24, ..Default::default() };
        assert_eq!(get(store).await.unwrap().settings, Some(defaults));
        let request = v1::SetRetentionSettingsRequest {
            request_id: "r1".to_owned(),
            settings: Some(v1::RetentionSettings {
                ticket_days: 2,
                profile_days: 3,
                file_days: 4,
                report_days: 5,
                audit_days: 0,
                purge_hours: 6,
            }),
            revision: 0,
        };
        set(&context, &request, &testing::admin_call(&request)).await.unwrap();
        assert_eq!(get(store).await.unwrap().settings, request.settings);
    }

    #[tokio::test(start_paused = true)]
    async fn preview_counts_what_each_proposed_period_would_delete() {
        let (context, memory) =
            testing::context(platform::memory::env(1), platform::config::Config::default());
        let classes = DataClass::ALL.into_iter().chain([DataClass::Operations]);
        let mut puts = Vec::new();
        for class in classes {
            for age_days in [3, 10] {
                let key = records::Key::new("sample", &format!("{class:?}/{age_days}"));
                let expires_at_ms = class.expiry(context.now_ms() - age_days * kit::DAY_MS);
                puts.push(records::Record {
                    expires_at_ms,
                    ..records::Record::new(key, Vec::new())
                });
            }
        }
        memory.groups[1].apply(&records::Txn { puts, quota_bytes: u64::MAX, ..Default::default() });

        let proposed = Some(v1::RetentionSettings {
            ticket_days: 30,
            profile_days: 1,
            file_days: 5,
            report_days: 1,
            audit_days: 5,
            purge_hours: 0,
        });
        let response = preview(&context, &v1::GetRetentionSettingsRequest { proposed }).await;
        let expected = v1::ExpiredRecords {
            profiles: 2,
            files: 1,
            reports: 4,
            audit: 1,
            ..Default::default()
        };
        assert_eq!(response.unwrap().expired, Some(expected));
    }
}
