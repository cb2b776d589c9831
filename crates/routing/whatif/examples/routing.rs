//! Runs the routing benchmark standalone. `routing AGENTS DAYS [FILE]` prints the same output as
//! `antiphon bench routing --output json`.

use std::error::Error;

use whatif::arrival_profile::ArrivalProfile;
use whatif::benchmark::{BenchmarkSettings, run};
use whatif::scenario::Scenario;
use whatif::simulator::CellLatency;

fn main() -> Result<(), Box<dyn Error>> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [agents, days, file @ ..] = &args[..] else {
        return Err("usage: routing AGENTS DAYS [FILE]".into());
    };
    let profile = match file.first() {
        Some(file) => ArrivalProfile::parse(&std::fs::read_to_string(file)?)?,
        None => ArrivalProfile::built_in(),
    };
    let settings = BenchmarkSettings {
        scenario: Scenario {
            agents: agents.parse()?,
            days: days.parse()?,
            seed: 1,
            local_wait_ms: 0,
        },
        latency: CellLatency {
            round_trip_ms: 100,
            commit_ms: 100,
        },
    };
    println!(
        "{}",
        serde_json::to_string(&run(&settings, &profile, &|_| {}))?
    );
    Ok(())
}
