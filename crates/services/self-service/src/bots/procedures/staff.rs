//! Which staff may run a procedure, whether they may vouch, and how often they may run it.

use kit::{not_allowed, principal};
use ports::requests::errors::RefusalExt as _;
use proto_api::v1::{ErrorReason, Refusal, Role};
use proto_internal::raft::v1::ForwardCall;
use tickets::daily_limits::{Limit, count_daily};

use crate::bots::Service;
use crate::bots::v1::{Procedure, StaffGroup};

pub(super) const DEFAULT_DAILY_CHANGES: u32 = 10;
const DEFAULT_DAILY_LOOKUPS: u32 = 200;
/// Keeps the record of one user's runs under 40 KiB.
pub(super) const DAILY_LIMIT_MAX: u32 = 1_000;

impl StaffGroup {
    fn includes(self, role: Role) -> bool {
        match self {
            Self::Agents => matches!(role, Role::Agent | Role::Supervisor | Role::Admin),
            Self::Supervisors => matches!(role, Role::Supervisor | Role::Admin),
            Self::Admins => role == Role::Admin,
            Self::NoOne | Self::Unspecified => false,
        }
    }

    fn or(self, default: Self) -> Self {
        if self == Self::Unspecified { default } else { self }
    }
}

impl Procedure {
    pub(super) fn is_runnable_by(&self, role: Role) -> bool {
        self.run_by().or(StaffGroup::Agents).includes(role)
    }

    /// An agent can pose as an unverified customer, so by default they cannot vouch for a change.
    pub(super) fn allows_vouching_by(&self, role: Role) -> bool {
        let default = if self.changes { StaffGroup::Supervisors } else { StaffGroup::Agents };
        self.vouched_by().or(default).includes(role)
    }

    pub(super) fn runs_per_day(&self) -> u32 {
        match self.daily_limit {
            0 if self.changes => DEFAULT_DAILY_CHANGES,
            0 => DEFAULT_DAILY_LOOKUPS,
            chosen => chosen,
        }
    }

    /// Returns true if `other` lets no staff run it, run it more often or vouch, beyond this version.
    pub(super) fn covers_staff(&self, other: &Self) -> bool {
        let is_covered = |role: Role| {
            !other.is_runnable_by(role)
                || (self.is_runnable_by(role)
                    && (self.allows_vouching_by(role) || !other.allows_vouching_by(role)))
        };
        other.runs_per_day() <= self.runs_per_day()
            && [Role::Agent, Role::Supervisor, Role::Admin].into_iter().all(is_covered)
    }
}

impl Service {
    /// Counts a run toward the caller's limit, across all cells. Returns `NOT_ALLOWED` beyond it.
    pub(super) async fn count_run(
        &self,
        procedure: &Procedure,
        call: &ForwardCall,
    ) -> Result<(), Refusal> {
        let per_day = procedure.runs_per_day() as usize;
        let limit = Limit { name: "runs of a procedure", per_day };
        let subject = format!("{}/{}", procedure.name, principal(call)?.label());
        match count_daily(&self.context, limit, &subject, call).await {
            // A client would repeat a call that is only rate-limited.
            Err(refused) if refused.reason() == ErrorReason::RateLimited => {
                let message = format!(
                    "you have reached this procedure's limit of {per_day} runs a day; ask a supervisor"
                );
                Err(not_allowed(message).with("cause", "procedureLimit"))
            }
            counted => counted,
        }
    }
}
