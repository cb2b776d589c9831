//! Moves the reviews of release 0.3.0 from their own period to that of reports.

use kit::{DAY_MS, DataClass, ServiceContext, Snapshot};

use crate::quality::settings::SETTINGS_ID;
use crate::quality::stored::{StoredQualitySettings, StoredReview};
use crate::quality::v1::QualitySettings;

pub(crate) fn register(context: &ServiceContext) {
    context.follows_reports::<StoredReview>(former_days, convert);
}

/// Returns the period that reviews had. The settings keep it, and it can no longer be changed.
fn former_days(control: &Snapshot) -> u32 {
    let stored = control.get::<StoredQualitySettings>(SETTINGS_ID).ok().flatten();
    let settings = stored.and_then(|stored| stored.value.settings);
    settings.unwrap_or_else(QualitySettings::initial).retention_days
}

fn convert(record: &mut StoredReview, context: &ServiceContext) {
    // A selection that no one has started to evaluate still expires.
    let Some(review) = record.review.as_ref().filter(|review| !review.evaluations.is_empty())
    else {
        return;
    };
    if DataClass::Operations.owns(record.expires_wall_ms) {
        return;
    }

    // The period may have been another one when the review last changed.
    let period_ms = u64::from(former_days(&context.store.local_control())) * DAY_MS;
    let submissions = review.evaluations.iter().map(|evaluation| evaluation.submitted_wall_ms);
    let known_ms = submissions.fold(review.created_wall_ms, u64::max);
    let changed_ms = record.expires_wall_ms.saturating_sub(period_ms).max(known_ms);
    record.expires_wall_ms = DataClass::Operations.expiry(changed_ms);
}
