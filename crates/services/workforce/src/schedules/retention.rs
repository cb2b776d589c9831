//! Schedules follow the period of reports. Figures are refused where their shifts are gone.

use jiff::tz::TimeZone;
use kit::{DAY_MS, Entity as _, ServiceContext, Stored, not_allowed};
use proto_api::v1::Refusal;

use crate::schedules::Workforce;
use crate::schedules::model::Week;
use crate::schedules::setup::describe;
use crate::schedules::stored::{AgentWeek, ApprovedTimeOff, RequestRecord};

/// The days for which release 0.3.0 kept shifts and time off.
const FORMER_SHIFT_DAYS: u32 = 120;
/// The same for requests.
const FORMER_REQUEST_DAYS: u32 = 35;

/// Has the records of release 0.3.0 converted.
pub(crate) fn register(context: &ServiceContext) {
    context.follows_reports::<AgentWeek>(|_| FORMER_SHIFT_DAYS, convert_week);
    context.follows_reports::<ApprovedTimeOff>(|_| FORMER_SHIFT_DAYS, |_, _| {});
    context.follows_reports::<RequestRecord>(|_| FORMER_REQUEST_DAYS, |_, _| {});
}

fn convert_week(row: &mut AgentWeek, context: &ServiceContext) {
    if let Some(config) = context.cluster.routing_config() {
        row.published_for = describe(&config, &row.agent);
    }
    let deleted_ms = row.start_ms() + u64::from(FORMER_SHIFT_DAYS) * DAY_MS;
    row.follows_deleted_week = deleted_ms <= context.now_ms();
}

impl AgentWeek {
    /// Returns when the week starts in UTC.
    fn start_ms(&self) -> u64 {
        Week::parse("week", &self.week).map_or(0, |week| week.midnight(0, &TimeZone::UTC))
    }
}

impl Workforce {
    /// Checks that no shift and no status from `start_wall_ms` on has been deleted.
    pub(crate) fn require_shifts_from(&self, start_wall_ms: u64) -> Result<(), Refusal> {
        self.context.require_history_from(start_wall_ms)?;

        let control = self.context.store.local_control();
        let Some(oldest) = control.0.of_kind(AgentWeek::KIND).next() else {
            return Ok(());
        };
        let oldest = Stored::<AgentWeek>::decode(&oldest)?.value;
        // A shift of the week before can run into this one.
        if oldest.follows_deleted_week && start_wall_ms < oldest.start_ms() + DAY_MS {
            return Err(not_allowed(format!(
                "the figures would be wrong, because an earlier release has deleted the shifts \
                 before {}; choose a later period",
                oldest.week
            )));
        }
        Ok(())
    }
}
