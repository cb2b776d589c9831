//! `antiphon shift`: shows agents' shift status.
//!
//! Reserve agents who can be called in are listed first, starting with the most rested. Shifts are
//! defined in the routing configuration, and the `acd` crate handles the end of a shift.

use std::cmp::Reverse;

use pb::api::v1 as api;

use crate::args::{Output, ShiftArgs, ShiftCommand};
use crate::date;
use crate::failure::{Exit, Failure};
use crate::json;
use crate::reach::Reach;
use crate::table::{columns, indented, or_dash, span};

pub async fn run(args: ShiftArgs) -> Result<Exit, Failure> {
    let ShiftCommand::Show { at, site, reach } = args.command;
    let reach = Reach::of(&reach)?;
    let mut listed = reach
        .client
        .supervisor()
        .shifts(at.unwrap_or(0), &site)
        .await?;
    listed.shifts.sort_by_key(called_first);
    match reach.output {
        Output::Json => json::print("ListShiftsResponse", &listed)?,
        Output::Table => {
            out!("{}", rows(&listed));
            let (at, version) = (date::shown(listed.at_wall_ms), listed.plan_version);
            eprintln!("as of {at} (UTC), routing configuration version {version}");
            if listed.shifts.is_empty() {
                eprintln!("no agents have a shift or are in reserve; configure these under [agent.NAME]");
            }
        }
    }
    Ok(Exit::Ok)
}

/// Returns a sort key that puts off-duty reserve agents first, most rested first, and leaves the
/// others in order. An agent with no shift in the past week counts as the most rested.
fn called_first(one: &api::ShiftView) -> (bool, Reverse<u64>) {
    let may_be_called = one.reserve && !one.on;
    let rested_ms = one.rested_ms.unwrap_or(u64::MAX);
    match may_be_called {
        true => (false, Reverse(rested_ms)),
        false => (true, Reverse(0)),
    }
}

fn rows(listed: &api::ListShiftsResponse) -> String {
    let mut table = columns(&[
        "AGENT",
        "NAME",
        "SITE",
        "SHIFT",
        "STATUS",
        "UNTIL (UTC)",
        "RESTED>",
    ]);
    for one in &listed.shifts {
        let now = match (one.on, one.reserve) {
            (true, _) => "on shift",
            (false, true) => "on call",
            (false, false) => "off shift",
        };
        table.add_row([
            one.agent.clone(),
            one.display_name.clone(),
            one.site.clone(),
            or_dash(&one.shift),
            now.to_owned(),
            date::shown(one.changes_wall_ms),
            one.rested_ms.map_or_else(|| "-".to_owned(), span),
        ]);
    }
    indented(&table)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn off_duty_reserves_sort_first_by_rest_time() {
        let agent = |agent: &str, on, reserve, rested_ms| api::ShiftView {
            agent: agent.to_owned(),
            on,
            reserve,
            rested_ms,
            ..api::ShiftView::default()
        };
        let mut shifts = [
            agent("works", true, true, None),
            agent("off", false, false, None),
            agent("rested", false, true, Some(8 * 3_600_000)),
            agent("free all week", false, true, None),
            agent("tired", false, true, Some(3_600_000)),
        ];
        shifts.sort_by_key(called_first);
        let order: Vec<&str> = shifts.iter().map(|one| &*one.agent).collect();
        assert_eq!(order, ["free all week", "rested", "tired", "works", "off"]);
    }
}
