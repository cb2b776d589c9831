//! Decides which numbers may be called, and how often.
//!
//! Invariant: every number that Asterisk dials has passed [`check_number`] and [`spend`].

use std::time::Duration;

use kit::block_list::Blocked;
use kit::{CONTROL_GROUP, MINUTE_MS, ServiceContext, Transaction, not_allowed, retry_on_conflict};
use platform::outbound::phone::{self, Plans, Tariff};
use ports::requests::errors::{RefusalExt as _, field_invalid, refusal};
use proto_api::v1::{ErrorReason, Refusal};

use crate::stored::{CallBudget, CallsInMinute};
use crate::{Service, lines, settings};

/// Maximum number of calls in an hour that ring one agent's phone.
const AGENT_PHONE_CALLS_MAX: u32 = 120;
/// How long a call waits for the count of the whole cluster.
const CONTROL_WAIT: Duration = Duration::from_secs(2);
const WINDOW_MINUTES: u64 = 60;

/// The short numbers of police, fire and ambulance services.
const EMERGENCY_NUMBERS: &[&str] = &[
    "000", "08", "15", "17", "18", "061", "091", "100", "101", "102", "103", "106", "108", "110",
    "111", "112", "113", "115", "117", "118", "119", "120", "122", "123", "133", "144", "190",
    "191", "192", "193", "911", "912", "933", "988", "995", "997", "998", "999", "10111", "10177",
];
/// No ordinary number starts like these, and an exchange may ignore the digits that follow.
const EMERGENCY_STARTS: &[&str] = &["1911", "44112", "44999", "49110", "49112"];
/// The digits after the calling code with which an allowed prefix names a costly range.
const RANGE_DIGITS: usize = 3;

kit::entity!(|budget| CallBudget {
    kind: "call_budget",
    reserved: true,
    id: budget.id.clone(),
    expires_at_ms: budget
        .minutes
        .last()
        .map_or(0, |last| (last.minute + WINDOW_MINUTES) * MINUTE_MS),
});

/// Returns true for an emergency number, alone or after a prefix for an outside line or a country.
fn is_emergency(plans: &Plans, raw: &str) -> bool {
    let is_listed = |digits: &str| {
        EMERGENCY_NUMBERS.contains(&digits)
            || digits.strip_prefix(['0', '9']).is_some_and(|rest| EMERGENCY_NUMBERS.contains(&rest))
    };
    let digits: String = phone::compact(raw).chars().filter(char::is_ascii_digit).collect();
    let abroad = digits.strip_prefix("00").or(digits.strip_prefix("011")).unwrap_or(&digits);
    let country = plans.country_code(abroad).unwrap_or_default();
    let national = &abroad[country.len()..];
    // In Germany and China, an area code can precede the emergency number.
    let endings: &[&str] = match country {
        "49" => &["110", "112"],
        "86" => &["110", "119", "120", "122"],
        _ => &[],
    };
    let follows_area_code =
        national.len() <= 7 && endings.iter().any(|ending| national.ends_with(ending));
    raw.to_ascii_lowercase().contains("sos")
        || [digits.as_str(), abroad, national].into_iter().any(is_listed)
        || EMERGENCY_STARTS.iter().any(|start| abroad.starts_with(start))
        || follows_area_code
}

/// Returns true if a prefix covers the number. For a costly or unknown range, it must name that range.
fn is_allowed(plans: &Plans, prefixes: &[String], number: &str) -> bool {
    let code = number.strip_prefix('+').and_then(|digits| plans.country_code(digits));
    let length_min = match plans.tariff(number) {
        Tariff::Ordinary => 0,
        Tariff::Caribbean | Tariff::Special | Tariff::Unknown => {
            "+".len() + code.map_or(0, str::len) + RANGE_DIGITS
        }
    };
    prefixes.iter().any(|prefix| number.starts_with(prefix) && prefix.len() >= length_min)
}

/// Returns a number in E.164 if it may be called.
///
/// # Errors
/// Returns `FIELD_INVALID` if it is not an international number, or else `NOT_ALLOWED` with a `cause`.
pub(crate) async fn check_number(
    service: &Service,
    field: &'static str,
    raw: &str,
) -> Result<String, Refusal> {
    let raw = raw.to_owned();
    service.with_plans(move |context, plans| check_with_plans(context, plans, field, &raw)).await
}

/// Like [`check_number`], for a job that already has the plans.
pub(crate) fn check_with_plans(
    context: &ServiceContext,
    plans: &Plans,
    field: &str,
    raw: &str,
) -> Result<String, Refusal> {
    let refuse = |cause: &str, message: &str| -> Result<String, Refusal> {
        Err(not_allowed(message).with("field", field).with("cause", cause))
    };
    let number = plans.international(raw);
    if is_emergency(plans, raw)
        || number.as_deref().is_some_and(|number| is_emergency(plans, number))
    {
        return refuse("emergencyNumber", "emergency numbers cannot be called; use another phone");
    }
    let malformed = || field_invalid(field, "must be an international number, such as +4969123456");
    let number = number.ok_or_else(malformed)?;
    if lines::is_own_number(context, &number)? {
        return refuse("ownNumber", "this is the number of one of your own lines");
    }
    if !is_allowed(plans, &settings::local(context)?.allowed_prefixes, &number) {
        let message = "calls to this number are not allowed; an admin can allow its prefix";
        return refuse("prefixNotAllowed", message);
    }
    if context.is_blocked(Blocked::Phone(&number[1..])) {
        return refuse("blockedNumber", "this number is on the block list");
    }
    Ok(number)
}

impl CallBudget {
    /// Counts a call, unless the last hour already has `calls_max`.
    fn add(&mut self, minute: u64, calls_max: u32) -> bool {
        self.minutes.retain(|earlier| earlier.minute + WINDOW_MINUTES > minute);
        if self.minutes.iter().map(|earlier| earlier.calls).sum::<u32>() >= calls_max {
            return false;
        }
        // Another node's clock may be ahead.
        match self.minutes.last_mut().filter(|last| last.minute >= minute) {
            Some(last) => last.calls += 1,
            None => self.minutes.push(CallsInMinute { minute, calls: 1 }),
        }
        true
    }
}

/// Why a number is dialed. Callers can cause the last two, so those do not use up the budget of staff.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Reason<'a> {
    /// This user has asked for it.
    User(&'a str),
    /// This agent takes calls on it.
    AgentPhone(&'a str),
    /// A menu forwards a caller.
    Forward,
}

/// Counts one of a call's attempts to dial against the hourly limits. While the control group does
/// not answer, the call's cell keeps a count of its own.
///
/// # Errors
/// Returns `RATE_LIMITED`, or a failure to reach the cell's leader. Nothing is counted then.
pub(crate) async fn spend(
    context: &ServiceContext,
    call_id: &str,
    reason: Reason<'_>,
) -> Result<(), Refusal> {
    match tokio::time::timeout(CONTROL_WAIT, spend_in(context, CONTROL_GROUP, reason)).await {
        Ok(Ok(())) => Ok(()),
        Ok(Err(refused)) if refused.reason() == ErrorReason::RateLimited => Err(refused),
        _ => spend_in(context, crate::call::cell_of(call_id)?, reason).await,
    }
}

async fn spend_in(context: &ServiceContext, group: u32, reason: Reason<'_>) -> Result<(), Refusal> {
    let settings = settings::local(context)?;
    let cluster_max = settings.cluster_calls_per_hour_max;
    let limits = match reason {
        Reason::User(user) => vec![
            ("cluster".to_owned(), "cluster", cluster_max),
            (format!("user/{user}"), "user", settings.user_calls_per_hour_max),
        ],
        Reason::AgentPhone(agent) => {
            vec![(format!("phone/{agent}"), "phone", AGENT_PHONE_CALLS_MAX)]
        }
        Reason::Forward => vec![("forwards".to_owned(), "menu", cluster_max)],
    };
    retry_on_conflict!({
        let mut writes = Transaction::default();
        for (id, scope, calls_max) in &limits {
            let found = context.store.get::<CallBudget>(group, id).await?;
            let minutes = found.as_ref().map(|found| found.value.minutes.clone());
            let mut budget = CallBudget { id: id.clone(), minutes: minutes.unwrap_or_default() };
            if !budget.add(context.now_ms() / MINUTE_MS, *calls_max) {
                let message = format!(
                    "the {scope} has reached the limit of {calls_max} outbound calls in an hour; \
                     wait, or ask an admin to raise it"
                );
                let refused = refusal(ErrorReason::RateLimited, message);
                return Err(refused.with("cause", "callLimit").with("limit", calls_max));
            }
            writes.create_or_update(found.as_ref(), &budget);
        }
        if context.store.commit(group, writes).await?.is_some() {
            return Ok(());
        }
    })
}

#[cfg(test)]
mod tests {
    use platform::Compute;

    use super::*;

    async fn is_emergency(raw: &'static str) -> bool {
        phone::with_plans(&Compute::inline(), move |plans| super::is_emergency(plans, raw)).await
    }

    async fn is_allowed(prefixes: &[&str], number: &'static str) -> bool {
        let prefixes = Vec::from_iter(prefixes.iter().copied().map(str::to_owned));
        let job = move |plans: &Plans| super::is_allowed(plans, &prefixes, number);
        phone::with_plans(&Compute::inline(), job).await
    }

    #[tokio::test]
    async fn emergency_numbers_are_recognized_in_any_notation() {
        let notations = "112|9-1-1|9911|000|+112|+911|+1 911|+49 (0)112|0049110|01144999|+61 000|\
                         +49 30 112|+8610110|+86 0755 120|\
                         +1 911 555 0100|+91 112|tel:112|urn:service:sos";
        for raw in notations.split('|') {
            assert!(is_emergency(raw).await, "{raw}");
        }
    }

    #[tokio::test]
    async fn ordinary_numbers_with_the_same_digits_are_no_emergency() {
        let numbers = "+91 11 2345 6789|+91 124 456 7890|+55 11 2345 6789|+1 202 555 0911|\
                       +49 69 1234 5112|+86 139 1101 1200|+44 113 496 0999|+90 212 345 6789";
        for raw in numbers.split('|') {
            assert!(!is_emergency(raw).await, "{raw}");
        }
    }

    #[tokio::test]
    async fn costly_range_needs_its_own_prefix() {
        let countries = ["+1", "+351", "+358", "+420", "+44", "+49", "+881"];
        assert!(is_allowed(&countries, "+49301234567").await);
        assert!(is_allowed(&countries, "+441184960123").await);
        let numbers = "+499001234567 +351760123456 +358600123456 +420906123456 +18765550100 \
                       +44118118 +881612345678";
        for number in numbers.split(' ') {
            assert!(!is_allowed(&countries, number).await, "{number}");
        }
        assert!(is_allowed(&["+49900"], "+499001234567").await);
        assert!(is_allowed(&["+1876"], "+18765550100").await);
        assert!(!is_allowed(&["+499"], "+499001234567").await);
        assert!(!is_allowed(&[], "+49301234567").await);
    }

    #[test]
    fn call_counts_for_an_hour() {
        let mut budget = CallBudget::default();
        assert!(budget.add(100, 2) && budget.add(130, 2));
        assert!(!budget.add(159, 2));
        assert!(budget.add(160, 2));
        assert!(!budget.add(161, 2));
    }
}
