//! `antiphon drill`: simulates a site outage on a running cluster and reports its impact.
//!
//! The site is isolated as in a real outage, and reconnects automatically even if this process
//! dies. The first Ctrl-C ends the drill, and the second exits the process. Customer impact is
//! measured with real API calls. The nodes implement the isolation itself.

mod probe;
mod record;

use std::time::Duration;

use client::api::{self, GetStatusResponse};
use client::{CallError, Client, Kind, Options};
use runtime::Lane;
use tokio::time::{Instant, sleep};

use crate::args::{DrillArgs, DrillCommand, DrillEndArgs, DrillSiteArgs, Output};
use crate::failure::{Exit, Failure};
use crate::local::Signals;
use crate::reach::Reach;
use crate::terminal::{Terminal, staff};
use probe::Probes;
use record::{Part, Record, Records, Took};

/// Interval between polls for group leadership.
const LOOK_EVERY: Duration = Duration::from_millis(100);
/// How long to wait after the drill for the site to become reachable before reporting a failure.
const BACK_PATIENCE: Duration = Duration::from_secs(60);
/// Timeout for one probe call. It is longer than any leader election.
const CALL_PATIENCE: Duration = Duration::from_secs(60);

pub async fn run(args: DrillArgs, terminal: Terminal) -> Result<Exit, Failure> {
    match args.command {
        DrillCommand::Site(site) => of_site(site, terminal).await,
        DrillCommand::End(end) => ended(end).await,
    }
}

/// Ends the drill of a site and waits until the site is reachable again.
async fn ended(args: DrillEndArgs) -> Result<Exit, Failure> {
    let reach = Reach::of(&args.reach)?;
    end(&reach.client, &args.site).await?;
    let sides = Sides::of(&status(&reach.client).await?, &args.site);
    match back(&reach.client, &sides).await {
        true => {
            eprintln!("all nodes of site {} are reachable", args.site);
            Ok(Exit::Ok)
        }
        false => Err(gone(&args.site)),
    }
}

async fn end(client: &Client, site: &str) -> Result<(), Failure> {
    let request = api::EndDrillRequest {
        site: site.to_owned(),
        staff: staff(),
    };
    client.operator().end_drill(request).await?;
    Ok(())
}

fn gone(site: &str) -> Failure {
    Failure::plain(format!("site {site} is still unreachable"))
        .with_exit(Exit::Degraded)
        .with_next("antiphon status")
}

/// The cluster's nodes, split into those of the drilled site and all others.
struct Sides {
    lost: Vec<api::NodeView>,
    staying: Vec<api::NodeView>,
}

impl Sides {
    fn of(status: &GetStatusResponse, site: &str) -> Self {
        let nodes = status.nodes.iter().cloned();
        let (lost, staying) = nodes.partition(|node| node.site == site);
        Self { lost, staying }
    }

    fn is_lost(&self, node: &str) -> bool {
        self.lost.iter().any(|lost| lost.node == node)
    }

    /// Returns the site's agents and the cells that it leads.
    async fn part(
        &self,
        client: &Client,
        (status, site): (&GetStatusResponse, &str),
    ) -> Result<Part, Failure> {
        let agents = client.supervisor().agents(site).await?.agents;
        let groups = status.groups.iter();
        let led = groups.filter(|group| self.is_lost(&group.leader));
        Ok(Part {
            site: site.to_owned(),
            cells: led.map(|group| group.cell).collect(),
            agents: agents.into_iter().map(|agent| agent.agent).collect(),
        })
    }

    /// Returns the completed drill once a reachable node of the site reports one that it had not
    /// reported before.
    fn drill(&self, status: &GetStatusResponse) -> Option<api::DrillView> {
        let before = |node: &api::NodeView| {
            let known = self.lost.iter().find(|lost| lost.node == node.node);
            known.map(|known| known.drill.clone())
        };
        let mut nodes = status.nodes.iter().filter(|node| node.reachable);
        let back = nodes.find(|node| before(node).is_some_and(|drill| drill != node.drill))?;
        back.drill.clone()
    }

    fn addresses(nodes: &[api::NodeView]) -> impl Iterator<Item = String> + '_ {
        nodes.iter().map(|node| node.api_address.clone())
    }
}

async fn of_site(args: DrillSiteArgs, terminal: Terminal) -> Result<Exit, Failure> {
    let reach = Reach::of(&args.reach)?;
    let status = status(&reach.client).await?;
    let sides = Sides::of(&status, &args.site);
    if sides.lost.is_empty() {
        let failure = Failure::usage(format!("unknown site {}", args.site));
        return Err(failure.with_next("antiphon site list"));
    }
    let here: Vec<String> = Sides::addresses(&sides.staying).collect();
    let there = Sides::addresses(&sides.lost).chain(here.iter().cloned());
    let (elsewhere, through) = (patient(here.clone())?, patient(there)?);
    let site = &args.site;
    let seconds = args.lasts.as_secs();
    let question = format!(
        "Isolate site {site} for {seconds} s? Its conversations will be interrupted until \
         another site takes over."
    );
    terminal.confirm(&question, args.yes)?;

    let part = sides.part(&elsewhere, (&status, site)).await?;
    let before = Took::look(&elsewhere, &part).await?;
    let probes = Probes::prepare(&elsewhere, &through, &before.touched).await;
    let request = api::WithdrawSiteRequest {
        site: site.clone(),
        for_ms: u64::try_from(args.lasts.as_millis()).unwrap_or(u64::MAX),
        staff: staff(),
    };
    let signals = Signals::listen()?;
    if let Err(error) = elsewhere.operator().withdraw_site(request).await {
        return Err(not_begun(&elsewhere, site, error).await);
    }
    eprintln!("site {site} is isolated; it reconnects after {seconds} s, or when you press Ctrl-C");
    let lane = Lane::new("drill", tokio::runtime::Handle::current());
    let probing = probes.begin(&lane);
    let until = Instant::now() + args.lasts;
    let cells = follow(&elsewhere, (&status, &sides), until, (signals, &lane)).await?;
    let during = Took::look(&elsewhere, &part).await?;
    let is_back = back(&elsewhere, &sides).await;
    let seen = probing.end().await;
    let unread = seen.unread;
    let drill = self::status(&elsewhere).await.ok();
    let drill = drill.and_then(|status| sides.drill(&status));
    let drill = drill.unwrap_or_else(|| api::DrillView {
        lasted_ms: args.lasts.as_secs() * 1_000,
        ..api::DrillView::default()
    });
    let record = Record::new((&status, site, drill), cells, seen, (&before, &during));
    let records = Records::of(args.record);
    let last = records.last(&record);
    match reach.output {
        Output::Json => outln!("{:#}", serde_json::json!(record)),
        Output::Table => out!("{}", record.told(last.as_ref())),
    }
    records.keep(&record);
    if record.leaves_cells() {
        eprintln!("other sites now lead its cells; to fail back, run: antiphon site resume {site}");
    }
    concluded(&record, is_back, unread)
}

/// Converts a failure to start the drill into a CLI error. If the outcome is unknown, tries to end
/// the drill so that it does not run unattended.
async fn not_begun(client: &Client, site: &str, error: CallError) -> Failure {
    let may_run = error.kind == Kind::OutcomeUnknown;
    let failure = Failure::from(error);
    match may_run {
        false => failure,
        true if end(client, site).await.is_ok() => {
            eprintln!("ended the drill of site {site} in case it had started");
            failure.with_next("antiphon status")
        }
        true => failure.with_next(format!("antiphon drill end --site {site}")),
    }
}

/// Derives the command's exit status or error from the result of the drill.
fn concluded(record: &Record, is_back: bool, unread: u64) -> Result<Exit, Failure> {
    match (is_back, record.lost) {
        (_, 0) if unread > 0 => {
            let sentence = format!("could not verify {unread} conversations because they were unreadable after the drill");
            Err(Failure::plain(sentence)
                .with_exit(Exit::Degraded)
                .with_next("antiphon status"))
        }
        (true, 0) => Ok(Exit::Ok),
        (_, 1..) => Err(Failure::plain("acknowledged messages were lost").with_next(
            "antiphon support-bundle and antiphon verify, then report this bug to the project",
        )),
        (false, 0) => Err(gone(&record.site)),
    }
}

/// Monitors the drill until it ends, and ends it early on a signal. Returns the groups that failed
/// over to other sites.
async fn follow(
    client: &Client,
    (before, sides): (&GetStatusResponse, &Sides),
    until: Instant,
    (mut signals, lane): (Signals, &Lane),
) -> Result<Vec<String>, Failure> {
    let mut moved = Vec::new();
    let interrupted = tokio::select! {
        biased;
        () = signals.next() => true,
        () = watch(client, (before, sides), until, &mut moved) => false,
    };
    signals.exit_at_the_next(lane);
    if interrupted && let Some(lost) = sides.lost.first() {
        eprintln!(
            "ending the drill of site {}; press Ctrl-C again to exit without a report",
            lost.site
        );
        end(client, &lost.site).await?;
        watch(client, (before, sides), until, &mut moved).await;
    }
    Ok(moved)
}

async fn status(client: &Client) -> Result<GetStatusResponse, Failure> {
    let operator = client.operator();
    Ok(operator.get_status(api::GetStatusRequest {}).await?)
}

/// Creates a client with a long timeout that uses only these addresses, in order of preference. It
/// sees what customers of those nodes see.
fn patient(addresses: impl IntoIterator<Item = String>) -> Result<Client, Failure> {
    let options = Options {
        call_budget: CALL_PATIENCE,
        learn_endpoints: false,
        ..Options::default()
    };
    Ok(Client::connect(addresses, options)?)
}

/// Prints each failover of the site's groups as it happens and adds the group to `moved`. Returns
/// at `until`, or when the site reports that the drill has ended.
async fn watch(
    client: &Client,
    (before, sides): (&GetStatusResponse, &Sides),
    until: Instant,
    moved: &mut Vec<String>,
) {
    let groups = before.groups.iter();
    let led = groups.filter(|group| sides.is_lost(&group.leader));
    let mut orphans: Vec<&str> = led.map(|group| group.group.as_str()).collect();
    orphans.retain(|group| !moved.iter().any(|moved| moved == group));
    while Instant::now() < until {
        if let Ok(status) = status(client).await {
            for group in &status.groups {
                let is_led = !group.leader.is_empty() && !sides.is_lost(&group.leader);
                let orphan = orphans.iter().position(|orphan| *orphan == group.group);
                if let Some(at) = orphan.filter(|_| is_led) {
                    eprintln!("{} failed over to {}", group.group, group.leader);
                    moved.push(orphans.remove(at).to_owned());
                }
            }
            if sides.drill(&status).is_some() {
                return;
            }
        }
        let pause = match orphans.is_empty() {
            true => LOOK_EVERY * 10,
            false => LOOK_EVERY,
        };
        sleep(pause).await;
    }
}

/// Waits until every node of the site is reachable. Returns false on timeout.
async fn back(client: &Client, sides: &Sides) -> bool {
    let until = Instant::now() + BACK_PATIENCE;
    while Instant::now() < until {
        if let Ok(status) = status(client).await {
            let mut nodes = status.nodes.iter();
            if nodes.all(|node| node.reachable || !sides.is_lost(&node.node)) {
                return true;
            }
        }
        sleep(LOOK_EVERY * 5).await;
    }
    false
}
