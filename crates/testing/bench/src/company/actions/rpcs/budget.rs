//! The round trips between sites for which a call may wait.

use anyhow::ensure;

use super::script::Call;

/// A read, or a stream until its first message, uses the caller's own site.
const READ: u64 = 0;
/// A read that must be current takes one barrier.
const LINEARIZABLE_READ: u64 = 1;
/// A write reaches its cell's leader, which reaches a majority.
const WRITE: u64 = 2;
/// A write that needs the control group or a second cell also takes a barrier.
const WRITE_WITH_SECOND_GROUP: u64 = 3;

/// Returns the budget of a call, without its exception.
pub fn of(call: &Call) -> u64 {
    let rpc = call.info();
    if rpc.linearizable {
        LINEARIZABLE_READ
    } else if rpc.read_only || rpc.streaming {
        READ
    } else if call.needs.is_some() {
        WRITE_WITH_SECOND_GROUP
    } else {
        WRITE
    }
}

/// Fails if a call has waited for too many round trips, or has an exception that it does not need.
pub fn check(call: &Call, round_trips: u64) -> anyhow::Result<()> {
    let budget = of(call);
    let Some(exception) = &call.exception else {
        ensure!(
            round_trips <= budget,
            "takes {round_trips} round trips, above its budget of {budget}"
        );
        return Ok(());
    };

    let allowed = exception.round_trips;
    ensure!(!exception.reason.trim().is_empty(), "has an exception without a reason");
    ensure!(
        round_trips <= allowed,
        "takes {round_trips} round trips, above its exception of {allowed}"
    );
    ensure!(round_trips > budget, "is within its budget of {budget}; remove its exception");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the counts up to 5 that a call may have.
    fn allowed(rpc: &str, keys: &str) -> Vec<u64> {
        let call = toml::from_str(&format!("rpc = '{rpc}'\n{keys}")).unwrap();
        (0..=5).filter(|round_trips| check(&call, *round_trips).is_ok()).collect()
    }

    #[test]
    fn budget_follows_the_kind_of_call() {
        assert_eq!(allowed("TicketService/GetTicket", ""), [0]);
        assert_eq!(allowed("InboxService/WatchInbox", ""), [0]);
        assert_eq!(allowed("TicketService/ListTicketChanges", ""), [0, 1]);
        assert_eq!(allowed("TicketService/UpdateTicket", ""), [0, 1, 2]);
        assert_eq!(allowed("UserService/AddUser", "needs = 'control'"), [0, 1, 2, 3]);
    }

    #[test]
    fn second_group_does_not_raise_the_budget_of_a_read() {
        assert_eq!(allowed("UserService/ListUsers", "needs = 'control'"), [0]);
    }

    #[test]
    fn exception_must_be_needed_and_have_a_reason() {
        let exception = |reason| format!("exception = {{ round_trips = 4, reason = '{reason}' }}");
        assert_eq!(allowed("TicketService/UpdateTicket", &exception("asks every node")), [3, 4]);
        assert!(allowed("TicketService/UpdateTicket", &exception(" ")).is_empty());
    }
}
