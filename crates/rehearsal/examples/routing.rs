//! Runs the routing benchmark standalone. `routing AGENTS DAYS [FILE]` prints the same output as
//! `antiphon bench routing --output json`.

use std::error::Error;

use rehearsal::floor::Links;
use rehearsal::profile::Days;
use rehearsal::routing::{Settings, run};
use rehearsal::scenario::Scenario;

fn main() -> Result<(), Box<dyn Error>> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [agents, days, file @ ..] = &args[..] else {
        return Err("usage: routing AGENTS DAYS [FILE]".into());
    };
    let record = match file.first() {
        Some(file) => Days::read(&std::fs::read_to_string(file)?)?,
        None => Days::built_in(),
    };
    let settings = Settings {
        scenario: Scenario {
            agents: agents.parse()?,
            days: days.parse()?,
            seed: 1,
            elsewhere_ms: 0,
        },
        links: Links {
            round_trip_ms: 100,
            commit_ms: 100,
        },
    };
    println!(
        "{}",
        serde_json::to_string(&run(&settings, &record, &|_| {}))?
    );
    Ok(())
}
