//! What a seed stands for: how many sites, how far apart, who calls, which faults.
//! Promise: everything is drawn from the seed and the options alone.
//! Not here: when which fault comes (`faults::plan`).

use std::fmt;

use node::Profile;
use runtime::Random;

/// Milliseconds of a simulated hour.
const HOUR_MS: f64 = 3_600_000.0;

/// From so many hours on a run is a night of distant regions: few write, faults are far between, and what is timed in
/// minutes and hours comes to its end.
const NIGHT_HOURS: f64 = 2.0;

/// A wall clock that nobody sets is off by so much at most.
pub const CLOCK_OFF_MS_MAX: u64 = 600_000;
/// The clocks of a machine run too fast or too slow by so many millionths at most: as much as the time service of a
/// system makes up for.
pub const DRIFT_PPM_MAX: u64 = 500;

/// One seed in so many is crowded.
const CROWDED_ONE_IN: u64 = 16;
/// Customers of each site in a crowd: with all of them in line, the login of one agent brings more matches than end one
/// entry.
const CROWD: usize = 150;
/// Each of a crowd does something at most as often.
const CROWD_PACE_MS: u64 = 20_000;

/// What was asked for.
#[derive(Debug, Clone, PartialEq)]
pub struct Options {
    /// The seed.
    pub seed: u64,
    /// Simulated hours of the phase with faults.
    pub hours: f64,
}

/// What one run does.
#[derive(Debug, Clone, PartialEq)]
pub struct Params {
    /// The seed.
    pub seed: u64,
    /// How long faults come, simulated milliseconds.
    pub safety_ms: u64,
    /// Nodes of each site, in the order of the sites.
    pub sites: Vec<usize>,
    /// All sites share one cell; else each has its own, and work crosses them.
    pub one_cell: bool,
    /// A site whose agents stay at home: all its customers are served by others.
    pub unstaffed: Option<usize>,
    /// The last node is not there when the cluster forms: it joins later.
    pub joins_late: bool,
    /// How far time moves at once.
    pub tick_ms: u64,
    /// The cluster's timing profile.
    pub profile: Profile,
    /// One-way delay between two sites, at least and at most, microseconds; each pair has one between them.
    pub delay_us: (u64, u64),
    /// How much longer a piece may take.
    pub jitter_us: u64,
    /// Bytes that a connection has on the way in each direction.
    pub window: usize,
    /// Customers of each site.
    pub customers: usize,
    /// They are so many that most wait for the few agents, who come at the same moments and take as much as they can.
    pub is_crowded: bool,
    /// Mean pause between the acts of a customer or an agent, milliseconds.
    pub pace_ms: u64,
    /// What a sync of a disk takes.
    pub sync_ms: u64,
    /// MiB of log that make a snapshot due; with 0 twice the last one is enough.
    pub snapshot_log_mib: u32,
    /// Entries that are kept behind a snapshot.
    pub keep_entries: u32,
    /// Mean pause between two faults, milliseconds.
    pub fault_every_ms: u64,
    /// Pause between two looks at what the nodes have, milliseconds.
    pub look_ms: u64,
    /// How far the wall clock of each node is off while no fault moves it, milliseconds.
    pub clocks_ms: Vec<i64>,
    /// By how many millionths the clocks of each node run too fast while no fault changes that.
    pub drifts_ppm: Vec<i64>,
}

impl Params {
    /// Those of a seed.
    #[must_use]
    pub fn draw(options: &Options) -> Self {
        let random = Random::from_seed(options.seed ^ 0x5eed);
        let between = |least: u64, most: u64| least + random.below(most - least + 1);
        let night = options.hours >= NIGHT_HOURS;
        let far = random.below(4) == 0 || night;
        let sites = between(3, 4 + u64::from(random.below(4) == 0)) as usize;
        let nodes = (0..sites).map(|_| 1 + usize::from(random.below(4) == 0));
        let sites: Vec<usize> = nodes.collect();
        // Three sites are the least that forms.
        let spare = sites.len() > 3 || sites.last().is_some_and(|nodes| *nodes > 1);
        // Most centers are quiet most of the time: what rests and what times out comes into its own there.
        let quiet = random.below(3) == 0 || night;
        let snapshot_log_mib = u32::from(random.below(3) == 0);
        let keep_entries = [0, 20, 1_000][random.below(3) as usize];
        let nodes = sites.iter().sum();
        let clocks_ms = each(options.seed ^ 0xc10c, nodes, CLOCK_OFF_MS_MAX);
        let drifts_ppm = each(options.seed ^ 0xd41f, nodes, DRIFT_PPM_MAX);
        let one_cell = Random::from_seed(options.seed ^ 0xce11).below(2) == 0;
        let closed = Random::from_seed(options.seed ^ 0xab5e).below(2 * sites.len() as u64);
        let is_crowded =
            !night && Random::from_seed(options.seed ^ 0xc40d).below(CROWDED_ONE_IN) == 0;
        let unstaffed = Some(closed as usize).filter(|site| !one_cell && *site < sites.len());
        Self {
            seed: options.seed,
            safety_ms: (options.hours * HOUR_MS) as u64,
            sites,
            one_cell,
            unstaffed,
            joins_late: spare && random.below(2) == 0,
            tick_ms: match (quiet, far) {
                _ if night => between(10, 25),
                (true, _) => between(3, 8),
                (false, true) => between(2, 5),
                (false, false) => between(1, 5),
            },
            profile: if far { Profile::Global } else { Profile::Lan },
            delay_us: if far { (20_000, 110_000) } else { (200, 2_000) },
            jitter_us: if far {
                between(0, 20_000)
            } else {
                between(0, 1_000)
            },
            window: 1 << between(14, 19),
            customers: match between(2, 6) as usize {
                _ if is_crowded => CROWD,
                few => few,
            },
            is_crowded,
            pace_ms: match (night, quiet) {
                (true, _) => between(20_000, 120_000),
                (false, true) => between(3_000, 20_000),
                (false, false) => between(200, 3_000),
            }
            .max(u64::from(is_crowded) * CROWD_PACE_MS),
            sync_ms: match random.below(4) {
                0 => between(10, 60),
                _ => between(0, 3),
            },
            snapshot_log_mib,
            // With frequent snapshots and nothing kept, an entry is purged before any witness has seen it.
            keep_entries: keep_entries.max(if snapshot_log_mib == 0 { 100 } else { 0 }),
            // A short run has its faults too.
            fault_every_ms: (between(4_000, 40_000) * if night { 10 } else { 1 })
                .min((options.hours * HOUR_MS) as u64 / 4)
                .max(1),
            look_ms: if night { 200 } else { 20 },
            clocks_ms,
            drifts_ppm,
        }
    }

    /// Nodes in all.
    #[must_use]
    pub fn nodes(&self) -> usize {
        self.sites.iter().sum()
    }
}

/// How far the clocks of so many nodes are off: not at all in every second seed, each by itself, and by `most`, in the
/// others.
fn each(seed: u64, nodes: usize, most: u64) -> Vec<i64> {
    let random = Random::from_seed(seed);
    let off = random.below(2) == 0;
    let one = || random.below(2 * most + 1) as i64 - most as i64;
    (0..nodes).map(|_| if off { one() } else { 0 }).collect()
}

impl fmt::Display for Params {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "sites {:?}{}{}{}, profile {:?}, tick {} ms, delay {}-{} us + {} us, window {} B, {} customers a site, pace {} ms, \
             sync {} ms, {} entries kept, a fault each {} ms, {} s of faults, wall clocks off by {:?} ms, clocks too fast by {:?} ppm",
            self.sites,
            if self.one_cell { ", one cell" } else { "" },
            match self.unstaffed {
                Some(site) => format!(", nobody works at site {site}"),
                None => String::new(),
            },
            if self.joins_late {
                ", the last node joins late"
            } else {
                ""
            },
            self.profile,
            self.tick_ms,
            self.delay_us.0,
            self.delay_us.1,
            self.jitter_us,
            self.window,
            self.customers,
            self.pace_ms,
            self.sync_ms,
            self.keep_entries,
            self.fault_every_ms,
            self.safety_ms / 1_000,
            self.clocks_ms,
            self.drifts_ppm
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// So many matches end one entry.
    const MATCHES_MAX: usize = 64;

    fn of(seed: u64) -> Params {
        Params::draw(&Options { seed, hours: 0.1 })
    }

    #[test]
    fn a_long_run_is_a_night_with_few_writers_and_faults_far_between() {
        for seed in 1..=40 {
            let night = Params::draw(&Options { seed, hours: 4.0 });
            assert!(
                night.pace_ms >= 20_000 && night.fault_every_ms >= 40_000,
                "{night}"
            );
            assert!(of(seed).pace_ms <= 20_000);
        }
    }

    #[test]
    fn a_few_seeds_are_crowded_and_nobody_there_is_in_a_hurry() {
        let all: Vec<Params> = (1..=200).map(of).collect();
        let crowded = all.iter().filter(|params| params.is_crowded);
        let crowded: Vec<&Params> = crowded.collect();
        assert!((5..=25).contains(&crowded.len()), "{}", crowded.len());
        for params in crowded {
            assert!(params.customers > 2 * MATCHES_MAX, "{params}");
            assert!(params.pace_ms >= CROWD_PACE_MS, "{params}");
        }
    }

    #[test]
    fn every_node_has_a_wall_clock_and_some_are_far_off() {
        let all: Vec<Params> = (1..=40).map(of).collect();
        let most = CLOCK_OFF_MS_MAX as i64;
        for params in &all {
            assert_eq!(params.clocks_ms.len(), params.nodes());
            let within = |off: &i64| (-most..=most).contains(off);
            assert!(params.clocks_ms.iter().all(within), "{params}");
        }
        let right = |params: &&Params| params.clocks_ms.iter().all(|off| *off == 0);
        let right = all.iter().filter(right).count();
        assert!(
            (10..=30).contains(&right),
            "{right} seeds with right clocks"
        );
        assert_eq!(of(7), of(7));
    }

    #[test]
    fn the_clocks_of_every_second_run_go_wrong_by_a_little_from_its_beginning_to_its_end() {
        let all: Vec<Params> = (1..=40).map(of).collect();
        let most = DRIFT_PPM_MAX as i64;
        for params in &all {
            assert_eq!(params.drifts_ppm.len(), params.nodes());
            let within = |drift: &i64| (-most..=most).contains(drift);
            assert!(params.drifts_ppm.iter().all(within), "{params}");
        }
        let wrong = |params: &&Params| params.drifts_ppm.iter().any(|drift| *drift != 0);
        let wrong = all.iter().filter(wrong).count();
        assert!((10..=30).contains(&wrong), "{wrong} seeds with a drift");
    }
}
