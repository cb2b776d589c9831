//! `antiphon agent shifts`: shows agents' shift status.
//!
//! Reserve agents who can be called in are listed first, starting with the most rested. Shifts are
//! defined in the routing configuration, and the `acd` crate handles the end of a shift.

use std::cmp::Reverse;

use cli_services::support::connection::CliConnection;
use cli_services::support::error::{CliError, Exit};
use cli_services::support::table::{format_duration, new_table, or_dash, render_table};
use cli_services::support::{OutputFormat, date, json};
use proto_api::v1 as api;

use crate::args::ShiftArgs;

pub async fn run(args: ShiftArgs) -> Result<Exit, CliError> {
    let ShiftArgs { at, site, conn } = args;
    let conn = CliConnection::from_args(&conn)?;
    let mut response = conn.client.supervisor().shifts(at.unwrap_or(0), &site).await?;
    response.shifts.sort_by_key(call_in_order);
    match conn.output {
        OutputFormat::Json => json::print("ListShiftsResponse", &response)?,
        OutputFormat::Table => {
            out!("{}", shift_table(&response));
            let (at, version) =
                (date::format_timestamp(response.at_wall_ms), response.routing_config_version);
            eprintln!("as of {at} (UTC), routing configuration version {version}");
            if response.shifts.is_empty() {
                eprintln!(
                    "no agents have a shift or are in reserve; configure these under [agent.NAME]"
                );
            }
        }
    }
    Ok(Exit::Ok)
}

/// Returns a sort key that puts off-duty reserve agents first, most rested first, and leaves the
/// others in order. An agent with no shift in the past week counts as the most rested.
fn call_in_order(shift: &api::ShiftView) -> (bool, Reverse<u64>) {
    let on_call = shift.reserve && !shift.on_shift;
    let rested_ms = shift.rested_ms.unwrap_or(u64::MAX);
    if on_call { (false, Reverse(rested_ms)) } else { (true, Reverse(0)) }
}

fn shift_table(response: &api::ListShiftsResponse) -> String {
    let mut table =
        new_table(&["AGENT", "NAME", "SITE", "SHIFT", "STATUS", "UNTIL (UTC)", "RESTED>"]);
    for shift in &response.shifts {
        let now = match (shift.on_shift, shift.reserve) {
            (true, _) => "on shift",
            (false, true) => "on call",
            (false, false) => "off shift",
        };
        table.add_row([
            shift.agent.clone(),
            shift.display_name.clone(),
            shift.site.clone(),
            or_dash(&shift.shift),
            now.to_owned(),
            date::format_timestamp(shift.next_change_wall_ms),
            shift.rested_ms.map_or_else(|| "-".to_owned(), format_duration),
        ]);
    }
    render_table(&table)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn off_duty_reserves_sort_first_by_rest_time() {
        let agent = |agent: &str, on_shift, reserve, rested_ms| api::ShiftView {
            agent: agent.to_owned(),
            on_shift,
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
        shifts.sort_by_key(call_in_order);
        let order: Vec<&str> = shifts.iter().map(|shift| &*shift.agent).collect();
        assert_eq!(order, ["free all week", "rested", "tired", "works", "off"]);
    }
}
