//! A company's bad week: one run that has everything at once, with default settings.
//!
//! The cluster has a `history` of tickets. The `company` has the customers and desks of `workload`, and
//! its outside `parties` are real programs. The seed decides the `plan`, by which the `faults` hit the
//! servers and the `events` hit the company. The ledger records what people did and saw, and gives the
//! `verdict`.

mod company;
mod events;
mod faults;
mod history;
mod operator;
mod parties;
mod plan;
mod verdict;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use futures::future::{join_all, try_join_all};
use platform::Random;
use serde_json::{Value, json};
use sim::checker::Checker;
use tempfile::TempDir;
use testkit::cluster::{ClusterSetup, LocalCluster};
use tokio::time::sleep;
use workload::admin::{Admin, count_down, settle};
use workload::ledger::{Ledger, Places, Scope};
use workload::office::{Habits, Office, Site};
use workload::print_event;

use self::company::Company;
use self::faults::Servers;
use self::operator::Operator;
pub use self::parties::missing_prerequisite;
use self::parties::{Browser, GrpcClient, PUBLIC_ADDRESS, PublicName};
use self::plan::{Day, Event};
pub use self::verdict::WeekMetrics;
use crate::faults::FaultInjector;
use crate::report::ScenarioReport;
use crate::run::Options;
use crate::scenario::{self, Scenario};
use crate::testbed::machine;
use crate::testbed::network::TestNetwork;

/// The longest time that a run may take.
const DURATION_MAX: Duration = Duration::from_secs(30 * 60);
const HEALTH_INTERVAL: Duration = Duration::from_secs(1);
/// How long the last answers may take without any of them arriving. A message on the messenger waits
/// five minutes for an assignee who is absent, but by then every agent has signed in again.
const STALL_TIMEOUT: Duration = Duration::from_secs(90);

/// A run in progress.
struct Week<'a> {
    scenario: &'a Scenario,
    company: &'a Company,
    operator: &'a Operator,
    /// The run's temporary directory.
    dir: &'a Path,
}

/// Runs the week. The logs and the ledger go into `out`, even if it fails.
///
/// # Errors
/// Fails if the cluster cannot be started. Later failures are violations in the report.
pub async fn run(
    scenario: &Scenario,
    size: &scenario::Week,
    options: &Options,
    out: &Path,
) -> anyhow::Result<ScenarioReport> {
    std::fs::create_dir_all(out)?;
    let network = TestNetwork::wan(scenario)?;
    let temporary = TempDir::with_prefix(format!("antiphon-chaos-{}-", std::process::id()))?;
    let dir = temporary.path();
    let clock = Checker::real_time();
    let injector = start_cluster(scenario, size, options, &network, dir).await?;
    let admin = Admin::new(network.observer.env(), &injector.cluster).await?;
    let name = PublicName::start(&network, &admin, scenario, dir).await?;
    let sites = sites(scenario, &network, &name);
    let pause = Duration::from_millis(scenario.load.pause_ms);
    let habits = Habits { pause, has_files: true, ..Habits::HUMAN };
    let random = Random::from_seed(scenario.seed);
    let notes = out.join("clients.log");
    let office = Office::new(Ledger::new(clock.now_us()), random, sites, habits, Some(&notes))?;
    let operator = Operator::new(&office, admin, &options.antiphon, &network, &injector.cluster);
    let company = Company::open(&office, size, &operator.admin(), &network, &name, dir).await?;
    let mut servers = Servers { injector, network: &network, name: &name, clock };

    let week = Week { scenario, company: &company, operator: &operator, dir };
    if let Err(error) = Box::pin(week.live(&mut servers, out)).await {
        office.violation(format!("the week has ended early: {error:#}"));
    }
    if Duration::from_micros(office.ledger.now_us()) > DURATION_MAX {
        office.violation(format!("the run has taken more than {DURATION_MAX:?}"));
    }
    let mut report = ScenarioReport::new(scenario);
    let log = office.take_log();
    report.clients = log.calls();
    report.violation_details = log.violations;
    for (name, text) in servers.injector.logs().into_iter().chain(company.logs()) {
        std::fs::write(out.join(format!("{name}.log")), text)?;
    }
    verdict::judge(&office.ledger.audit(Scope::WEEK), out, &mut report)?;
    report.violations = report.violation_details.len();
    report.check_limits(scenario);
    Ok(report)
}

/// Returns where the people are. A page starts at the public name, and knows the sites' own names.
fn sites(scenario: &Scenario, network: &TestNetwork, name: &PublicName) -> Vec<Site> {
    let mut sites = Vec::new();
    for (site, site_name) in scenario.sites.iter().enumerate() {
        let resolver = name.resolver(site);
        sites.push(Site {
            name: site_name.clone(),
            executor: network.client_runtimes[site].executor().clone(),
            dial: resolver.client_deps().dial,
            addresses: [vec![PUBLIC_ADDRESS.to_owned()], resolver.site_addresses()].concat(),
            own_address: 1,
        });
    }
    sites
}

async fn start_cluster<'a>(
    scenario: &'a Scenario,
    size: &scenario::Week,
    options: &Options,
    network: &'a TestNetwork,
    dir: &Path,
) -> anyhow::Result<FaultInjector<'a>> {
    let machines = machine::create_all(scenario, dir)?;
    let routing = dir.join("routing.toml");
    std::fs::write(&routing, company::routing_config(&scenario.sites, size))?;
    let setup = ClusterSetup {
        locations: network.placements(scenario, &machines),
        overrides: scenario.set.clone(),
        profile: Some(scenario.profile.clone()),
        routing_config: Some(routing),
        ..ClusterSetup::default()
    };
    let cluster = LocalCluster::start(&options.antiphon, dir, &setup).await?;
    Ok(FaultInjector::new(cluster, network, machines, scenario))
}

impl Week<'_> {
    fn office(&self) -> &Office {
        &self.company.office
    }

    fn ledger(&self) -> &Ledger {
        &self.office().ledger
    }

    fn announce(&self, what: &str) {
        print_event(self.ledger().now_us(), what);
        self.office().note(what);
    }

    /// Returns the value of a step. A failure fails the run, but the week goes on.
    fn checked<T>(&self, step: &str, result: anyhow::Result<T>) -> Option<T> {
        result.inspect_err(|error| self.office().violation(format!("{step}: {error:#}"))).ok()
    }

    /// Returns how long a site is slow or dead, and how long a link or a channel is down.
    fn fault_duration(&self) -> Duration {
        Duration::from_secs_f64(self.scenario.after_s)
    }

    async fn live(&self, servers: &mut Servers<'_>, out: &Path) -> anyhow::Result<()> {
        Box::pin(self.prepare(servers)).await?;
        let worked = tokio::select! {
            biased;
            worked = self.work(servers, out) => worked,
            () = self.company.correspondents.clone().keep_receiving() => Ok(()),
            () = self.monitor_health() => Ok(()),
        };
        self.checked("the work has ended early", worked);
        self.company.close();
        servers.network.clear_impairments();
        let probes = self.probes(servers);
        let places = probes.places(self);
        let reading = Box::pin(self.ledger().read_back(&places));
        let verifying = async {
            self.operator.run(&["verify"]).await;
            self.announce("`antiphon verify` has ended");
        };
        let (read, ()) = tokio::join!(reading, verifying);
        if self.checked("cannot read everything back", read).is_some() {
            self.announce("everything was read back");
        }
        for crash in servers.injector.crashed() {
            self.office().violation(format!("a node has crashed: {}", crash.summary));
        }
        Box::pin(self.restore(servers)).await.context("cannot check the backup")
    }

    /// Replaces the cluster with one node that is restored from the backup, and reads that.
    async fn restore(&self, servers: &mut Servers<'_>) -> anyhow::Result<()> {
        let cluster = &mut servers.injector.cluster;
        cluster.destroy().await?;
        cluster.restore(&self.backups()).await?;
        self.operator.update(servers.network, &servers.injector.cluster);
        let mut probes = self.probes(servers);
        probes.admins.truncate(1);
        probes.dirs.truncate(1);
        // The node responds before its groups have elected it.
        let admin = &probes.admins[0];
        let read_status = async || admin.call("api.v1.ClusterService/GetStatus", json!({})).await;
        let is_serving = |status: &Value| status["health"] != "HEALTH_DOWN";
        let status = settle(read_status, is_serving).await?;
        ensure!(is_serving(&status), "the restored node is down: {}", status["problems"]);
        self.announce("the backup is restored, on a new node");
        self.ledger().read_restored(&probes.places(self)).await
    }

    fn backups(&self) -> PathBuf {
        self.dir.join("backups")
    }

    /// Imports the history and signs the first shift in, over a fast network, which only saves time.
    async fn prepare(&self, servers: &Servers<'_>) -> anyhow::Result<()> {
        servers.network.clear_impairments();
        let admin = self.operator.admin();
        tokio::try_join!(self.import_history(), self.company.hire(&admin))?;
        // Indexing yields to all other work, so under load it could take much of the week.
        let probes = self.probes(servers);
        let indexing = probes.admins.iter().map(|admin| self.ledger().wait_until_indexed(admin));
        self.checked("the search in the history", try_join_all(indexing).await);
        self.announce("every node has indexed the history");
        tokio::try_join!(self.company.start_first_shift(), self.operator.wait_until_healthy())?;
        servers.network.restore_links();
        self.announce("the first shift has signed in");
        Ok(())
    }

    async fn import_history(&self) -> anyhow::Result<()> {
        let export = self.dir.join("history.jsonl");
        let tickets = self.company.size.tickets;
        let random = &self.office().random;
        history::write_export(&export, tickets, &self.scenario.sites, self.ledger(), random)?;
        let cli = self.operator.cli();
        cli.require(&["import", "antiphon", &export.to_string_lossy()]).await?;
        std::fs::remove_file(export)?;
        std::fs::create_dir(self.backups())?;
        let backups = self.backups().display().to_string();
        cli.require(&["backup", "configure", "--to", &backups, "--shared", "--every", "off"])
            .await?;
        self.announce(&format!("{tickets} tickets are imported"));
        Ok(())
    }

    /// Starts the customers, lets every day pass, and waits for the last answers.
    async fn work(&self, servers: &mut Servers<'_>, out: &Path) -> anyhow::Result<()> {
        let admin = self.operator.admin();
        let sites = self.scenario.sites.len();
        let mut days = plan::days(self.scenario.seed, sites);
        // The browser is where it is hardest: at the site that will be lost.
        let site = days.iter().find_map(Day::lost_site).context("no site is lost")?;
        let other_site = (site + 1) % sites;
        let (browser, grpc) = tokio::join!(
            Browser::start(servers.name, &admin, site, self.ledger(), out),
            GrpcClient::start(servers.name, &admin, other_site, self.ledger(), out)
        );
        let browser = self.checked("the browser", browser);
        let grpc = self.checked("the gRPC client", grpc);
        self.company.admit_customers(self.scenario.load.active, &admin);
        self.announce("the company is at work");
        sleep(Duration::from_secs_f64(self.scenario.before_s)).await;
        let mut is_repaired = true;
        for (day, number) in days.iter_mut().zip(1..) {
            // A further fault could take the quorum, which would hide what the other events do.
            day.fault = day.fault.filter(|_| is_repaired);
            self.announce(&format!("day {number}: {day:?}"));
            is_repaired = Box::pin(self.pass_day(day, is_repaired, servers)).await;
        }
        self.office().close();
        let (recalled, browser, grpc) = tokio::join!(
            self.company.recall_first_shift(),
            try_join_all(browser.map(Browser::stop)),
            try_join_all(grpc.map(GrpcClient::stop))
        );
        self.checked("the return of the first shift", recalled);
        self.checked("the browser", browser);
        self.checked("the gRPC client", grpc);
        self.wait_for_answers().await;
        Ok(())
    }

    /// Lets a day pass. Returns true if every fault so far has been repaired.
    async fn pass_day(&self, day: &Day, was_repaired: bool, servers: &mut Servers<'_>) -> bool {
        // The search for a customer's data needs every node, so it runs before and after the day.
        let mut erased = None;
        if day.events.iter().any(|(_, event)| *event == Event::Erasure) {
            let chosen = self.choose_for_erasure(servers).await;
            erased = self.checked("the search before the erasure", chosen);
        }
        let events = day.events.iter().map(async |(start, event)| {
            sleep(self.fault_duration().mul_f64(*start)).await;
            let name = event.to_string();
            self.ledger().event_began(&name);
            self.checked(&name, self.happen(*event, erased.as_deref()).await);
            self.ledger().event_ended(&name);
        });
        let fault = try_join_all(day.fault.map(|fault| self.inflict(fault, servers)));
        let (fault, _) = tokio::join!(fault, join_all(events));
        let mut is_repaired = self.checked("the fault's repair", fault).is_some() && was_repaired;
        if is_repaired {
            let waited = self.operator.wait_until_healthy().await;
            is_repaired = self.checked("the end of the day", waited).is_some();
        }
        if erased.is_some() {
            let searched = self.ledger().after_purge(&self.probes(servers).places(self)).await;
            self.checked("the search after the purge", searched);
        }
        is_repaired
    }

    async fn monitor_health(&self) {
        let mut known = BTreeSet::<String>::new();
        loop {
            let admin = self.operator.admin();
            let (problems, ()) =
                tokio::join!(self.ledger().poll_health(&admin), sleep(HEALTH_INTERVAL));
            for problem in problems.difference(&known) {
                self.office().note(format!("a problem has begun: {problem}"));
            }
            for problem in known.difference(&problems) {
                self.office().note(format!("a problem has ended: {problem}"));
            }
            known = problems;
        }
    }

    /// Waits until every customer has their answers and has left, or until nothing happens any more.
    async fn wait_for_answers(&self) {
        let outstanding = || self.ledger().outstanding().total() + self.company.visitors();
        let least = count_down(outstanding, STALL_TIMEOUT).await;
        self.announce(&format!(
            "the week is over, and {least} answers or visitors are outstanding"
        ));
    }

    fn probes(&self, servers: &Servers<'_>) -> Probes {
        let nodes = servers.injector.cluster.nodes.iter();
        Probes {
            admins: self.operator.admin().by_node(),
            dirs: nodes.filter_map(|node| Some(node.data.parent()?.to_owned())).collect(),
        }
    }
}

/// A connection to each node, and its directory with its data and its log.
struct Probes {
    admins: Vec<Admin>,
    dirs: Vec<PathBuf>,
}

impl Probes {
    fn places<'a>(&'a self, week: &'a Week<'_>) -> Places<'a> {
        let sites = &week.scenario.sites;
        Places { admins: &self.admins, sites, dirs: &self.dirs }
    }
}
