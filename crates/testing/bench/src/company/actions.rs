//! Actions benchmark: counts what each action of an agent costs, when nothing else happens.
//!
//! Three nodes run in this process, under simulated time. Computing takes no time there, so an
//! action's duration is the sum of the round trips that it waits for, and every count is exact. The
//! desks send the console's requests. The mailbox and the chat are at one desk's site, and the other
//! desk is 200 ms away. The third site is 600 ms from both.
//!
//! [`rpcs`] counts the round trips of each single RPC in the same way.

mod chat;
mod meter;
pub mod rpcs;

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use console_page::script::{Variables, variables};
use console_page::{Company as _, ListedTicket};
use platform::memory::{self, ManualClock};
use platform::{AbortOnDrop, Env, Random};
use serde::Serialize;
use serde_json::{Value, json};
use server::dev::{DevOptions, SITES};
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, timeout};
use workload::admin::new_user;
use workload::ledger::{Ledger, Outcome};
use workload::mail::{Correspondents, FakeMail, MAILBOX, PostOffice as _, thread_number};
use workload::office::{Habits, Office, Person};

use self::meter::{Meter, ROUND_TRIP, ROUND_TRIP_MS, Tally, round_trips};
use super::SENDERS;
use super::cluster::routing_toml;
use crate::soak::chats::TIMING;
use crate::soak::routing_config;

type Page = console_page::Page<Person>;

/// The site of the mailbox, the chat and one desk.
const HOME: usize = 0;
/// The site of the other desk.
const AWAY: usize = 1;
/// The round-trip time to the third site, which must make no difference to the desks.
const SLOW_ROUND_TRIP_MS: u64 = 600;
/// The token of a development cluster's admin.
const ADMIN_TOKEN: &str = "dev";
/// The mails that arrive at once, and then fill the list.
const BURST_MAILS: usize = 300;
/// How long the background work of an action may take.
const SETTLE: Duration = Duration::from_secs(5);
/// The same for a reply, which waits for ten seconds in which its author can undo it.
const SETTLE_REPLY: Duration = Duration::from_secs(20);
/// The same for new staff, after which each cell looks through its tickets twice.
const SETTLE_SETUP: Duration = Duration::from_secs(60);
const SHOWN_TIMEOUT: Duration = Duration::from_secs(60);
/// The resolution of the simulated wall clock.
const CLOCK_TICK_MS: u64 = 10;
/// The method that an open page repeats whatever the agent does.
const HEARTBEAT: &str = "AgentService/Heartbeat";

/// The highest allowed round trips, log entries, quorum reads, RPCs and bytes of each action.
///
/// They are today's counts, with a margin for sizes and for the burst. Lower them when a count falls.
const LIMITS: [(&str, [u64; 5]); 11] = [
    ("sign_in", [1, 1, 1, 14, 4_000]),
    ("list_view", [0, 0, 0, 1, 5_000]),
    ("search", [0, 1, 0, 3, 2_000]),
    ("open_mail", [0, 1, 0, 2, 3_000]),
    ("open_new_chat", [0, 6, 0, 8, 5_000]),
    ("switch_chat", [0, 0, 0, 2, 2_000]),
    ("reply_own_site", [1, 8, 0, 4, 5_000]),
    ("reply_other_site", [2, 8, 0, 4, 5_000]),
    ("mail_in", [4, 5, 0, 0, 0]),
    ("mail_burst", [12, 700, 12, 0, 0]),
    ("whole_chat", [1, 39, 0, 42, 8_000]),
];
const COUNT_NAMES: [&str; 5] = ["round_trips", "entries", "quorum_reads", "rpcs", "bytes"];

/// What one action costs.
#[derive(Debug, Serialize)]
pub struct Cost {
    /// The round trips between sites for which the agent waits, one after another.
    round_trips: u64,
    /// The entries in the cells' logs, with all background work.
    entries: u64,
    /// The reads that went to a leader, which asked a quorum.
    quorum_reads: u64,
    /// The desk's unary calls, without heartbeats.
    rpcs: u64,
    /// The size of their responses, as they are sent to a browser.
    bytes: u64,
    waited_ms: u64,
    entries_by_cause: Tally,
    quorum_reads_by_cause: Tally,
    rpcs_by_method: Tally,
}

impl Cost {
    fn counts(&self) -> [u64; 5] {
        [self.round_trips, self.entries, self.quorum_reads, self.rpcs, self.bytes]
    }
}

/// The cost of each action, by its name.
pub type ActionsReport = BTreeMap<&'static str, Cost>;

/// An agent's open page.
struct Desk {
    page: Arc<Page>,
    /// The ticket of each mail that the page's stream has shown.
    tickets: watch::Receiver<BTreeMap<usize, String>>,
    _following: AbortOnDrop<()>,
}

struct Bench {
    env: Env,
    meter: Arc<Meter>,
    office: Arc<Office>,
    correspondents: Arc<Correspondents<FakeMail>>,
    report: ActionsReport,
}

/// Performs every action.
pub fn run() -> anyhow::Result<ActionsReport> {
    in_simulated_time(perform_all())
}

/// Runs `work` on this thread, with a clock that advances whenever every task waits.
fn in_simulated_time<T>(work: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_all().start_paused(true).build()?;
    #[allow(clippy::disallowed_methods, reason = "this thread has nothing else to do")]
    runtime.block_on(Box::pin(work))
}

/// Returns an environment in memory whose wall clock follows the simulated time.
fn simulated_env() -> Env {
    let clock = ManualClock::default();
    let env = Env { clock: Arc::new(clock.clone()), ..memory::env(1) };
    let ticking = async move {
        let mut ticks = interval(Duration::from_millis(CLOCK_TICK_MS));
        ticks.set_missed_tick_behavior(MissedTickBehavior::Burst);
        loop {
            ticks.tick().await;
            clock.advance_ms(CLOCK_TICK_MS);
        }
    };
    env.edge.spawn("wall clock", ticking).detach();
    env
}

async fn perform_all() -> anyhow::Result<ActionsReport> {
    let env = simulated_env();
    let options = DevOptions {
        round_trips: [
            ("sha", "fra", ROUND_TRIP_MS),
            ("sha", "iad", SLOW_ROUND_TRIP_MS),
            ("fra", "iad", SLOW_ROUND_TRIP_MS),
        ],
        routing_config: Some(routing_toml(SITES.len(), SITES.len())),
        ..DevOptions::default()
    };
    let meter = Arc::new(Meter::start(&env, options).await?);
    let sites = vec![meter.site("fra")?, meter.site("sha")?];
    let habits = Habits { timing: TIMING, ..Habits::PROMPT };
    let office = Office::new(Ledger::new(0), Random::from_seed(2), sites, habits, None)?;
    let mail_server = FakeMail::start(&env, Ipv4Addr::LOCALHOST.into()).await?;
    let channel = json!({"account": MAILBOX, "settings": mail_server.channel_settings()});
    let correspondents = Correspondents::new(&office, mail_server, SENDERS);
    let mut bench = Bench { env, meter, office, correspondents, report: ActionsReport::new() };

    bench.set_up(HOME, "ChannelService/SetChannel", channel).await?;
    bench.take_in_burst().await?;
    let near = open_desk(bench.env.clone(), bench.join(HOME).await?).await;
    drop(bench.join(AWAY).await?);
    sleep(SETTLE_SETUP).await;

    let far = bench.sign_in(AWAY).await?;
    bench.read(&far).await?;
    bench.answer("reply_other_site", &far).await?;
    drop(far);
    bench.answer("reply_own_site", &near).await?;
    Box::pin(bench.chat(&near)).await?;
    Ok(bench.report)
}

/// Returns how long `work` takes.
async fn timed<T>(work: impl Future<Output = T>) -> (Duration, T) {
    let started = Instant::now();
    let output = work.await;
    (started.elapsed(), output)
}

impl Desk {
    /// Waits until the page shows a mail, and returns the ID of its ticket.
    async fn shown(&self, mail: usize) -> anyhow::Result<String> {
        let mut tickets = self.tickets.clone();
        let shown = timeout(SHOWN_TIMEOUT, tickets.wait_for(|shown| shown.contains_key(&mail)));
        let shown = shown.await.context("a mail was never shown")??;
        Ok(shown[&mail].clone())
    }
}

impl Bench {
    /// Measures an action, which returns the time that the agent has waited.
    async fn measure<T>(
        &mut self,
        name: &'static str,
        settle: Duration,
        action: impl Future<Output = anyhow::Result<(Duration, T)>>,
    ) -> anyhow::Result<T> {
        let before = self.meter.read().await?;
        let earlier_errors = self.office.take_log().errors();
        ensure!(earlier_errors.is_empty(), "calls failed before {name}: {earlier_errors:?}");

        let (waited, output) = action.await?;
        sleep(settle).await;
        let (entries_by_cause, quorum_reads_by_cause) = self.meter.since(&before).await?;
        let mut calls = self.office.take_log();
        let errors = calls.errors();
        ensure!(errors.is_empty(), "calls failed during {name}: {errors:?}");

        calls.latencies.remove(HEARTBEAT);
        let counted =
            calls.latencies.into_iter().map(|(method, calls)| (method, calls.len() as u64));
        let rpcs_by_method = Tally::from_iter(counted);
        let cost = Cost {
            round_trips: round_trips(waited),
            entries: entries_by_cause.values().sum(),
            quorum_reads: quorum_reads_by_cause.values().sum(),
            rpcs: rpcs_by_method.values().sum(),
            bytes: calls.bytes as u64,
            waited_ms: waited.as_millis() as u64,
            entries_by_cause,
            quorum_reads_by_cause,
            rpcs_by_method,
        };
        self.report.insert(name, cost);
        Ok(output)
    }

    /// Makes a call that sets up the benchmark, as an admin.
    async fn set_up(&self, site: usize, method: &str, mut request: Value) -> anyhow::Result<()> {
        request["requestId"] = self.office.random.uuid().into();
        self.office.gateway(site, ADMIN_TOKEN)?.call(method, &request).await?;
        Ok(())
    }

    /// Adds the user of a site's agent, and signs them in.
    async fn join(&self, site: usize) -> anyhow::Result<Page> {
        let user = format!("agent-{site}");
        let agent = routing_config::agent_id(site);
        self.set_up(site, "UserService/AddUser", new_user(&user, Some(&agent))).await?;
        self.office.sign_in(site, &user, Some(agent)).await
    }

    async fn sign_in(&mut self, site: usize) -> anyhow::Result<Desk> {
        let (env, office) = (self.env.clone(), self.office.clone());
        let agent = Some(routing_config::agent_id(site));
        let signing_in = async {
            let started = Instant::now();
            let page = office.sign_in(site, &format!("agent-{site}"), agent).await?;
            let desk = open_desk(env, page).await;
            Ok((started.elapsed(), desk))
        };
        self.measure("sign_in", SETTLE, signing_in).await
    }

    /// Fills the mailbox, and waits until every mail is a ticket.
    async fn take_in_burst(&mut self) -> anyhow::Result<()> {
        sleep(SETTLE_REPLY).await;
        let (correspondents, meter) = (self.correspondents.clone(), self.meter.clone());
        let arriving = async {
            let before = meter.read().await?;
            for _ in 0..BURST_MAILS {
                correspondents.write(&correspondents.start_thread(), Vec::new()).await?;
            }
            let stored = async {
                while meter.tickets_since(&before).await < BURST_MAILS {
                    sleep(ROUND_TRIP).await;
                }
            };
            let (waited, stored) = timed(timeout(SHOWN_TIMEOUT, stored)).await;
            Ok((waited, stored.context("a mail never became a ticket")?))
        };
        self.measure("mail_burst", SETTLE_REPLY, arriving).await
    }

    /// Lists and searches the tickets of another site.
    async fn read(&mut self, desk: &Desk) -> anyhow::Result<()> {
        let script = &desk.page.company.script().desk;
        let listing = timed(desk.page.perform(&script.open_view, Variables::new()));
        self.measure("list_view", SETTLE, async { Ok(listing.await) }).await?;
        let query = variables(json!({"query": "parcel"}));
        let searching = timed(desk.page.perform(&script.search, query));
        self.measure("search", SETTLE, async { Ok(searching.await) }).await?;
        Ok(())
    }

    /// Lets a mail arrive, and opens and answers it. Of the arrivals and the openings, the report keeps
    /// those of the first desk, which is the distant one.
    async fn answer(&mut self, name: &'static str, desk: &Desk) -> anyhow::Result<()> {
        let earlier = ["mail_in", "open_mail"].map(|kept| self.report.remove_entry(kept));
        let page = &desk.page;
        let script = &page.company.script().desk;
        let correspondents = self.correspondents.clone();
        let thread = correspondents.start_thread();
        let arriving = async {
            let request = correspondents.write(&thread, Vec::new()).await?.request;
            let (waited, ticket_id) = timed(desk.shown(thread.number)).await;
            Ok((waited, (request, ticket_id?)))
        };
        let (request, ticket_id) = self.measure("mail_in", SETTLE, arriving).await?;

        let ledger = self.office.ledger.clone();
        let reply = ledger.reply(&page.company.name, &request.marker()).context("no request")?;
        let known = variables(json!({
            "ticketId": ticket_id,
            // This costs as much as the next ticket of a real list.
            "nextTicketId": ticket_id,
            "address": thread.address,
            "html": format!("<div>{}</div>", self.office.answer(reply)),
        }));
        let opening = timed(page.perform(&script.open_mail, known));
        let known = self.measure("open_mail", SETTLE, async { Ok(opening.await) }).await?;
        self.report.extend(earlier.into_iter().flatten());

        let answering = timed(page.perform(&script.answer_mail, known));
        self.measure(name, SETTLE_REPLY, async { Ok(answering.await) }).await?;
        ledger.settled(reply, Outcome::Acknowledged);
        correspondents.receive()?;
        ensure!(ledger.outstanding().replies == 0, "the mail of {name} was not sent");
        Ok(())
    }
}

/// Loads the inbox, and follows the unassigned tickets.
async fn open_desk(env: Env, page: Page) -> Desk {
    let page = Arc::new(page);
    page.set("focus", json!({"viewIds": ["unassigned"]}));
    let (shown, tickets) = watch::channel(BTreeMap::new());
    let follower = page.clone();
    let following = async move {
        let on_ticket = |ticket: ListedTicket| {
            let mail = thread_number(&ticket.subject);
            shown.send_modify(|shown| shown.extend(mail.map(|mail| (mail, ticket.ticket_id))));
        };
        follower.follow_changes(&on_ticket).await;
    };
    let script = page.company.script();
    page.perform(&script.open_console, Variables::new()).await;
    let following = env.edge.spawn("changes", following).abort_on_drop();
    page.perform(&script.desk.open, Variables::new()).await;
    Desk { page, tickets, _following: following }
}

/// Fails with every count that is above its limit.
pub fn check_limits(report: &ActionsReport) -> anyhow::Result<()> {
    let mut excesses = Vec::new();
    for (action, limits) in LIMITS {
        let cost = report.get(action).with_context(|| format!("{action} was not measured"))?;
        for ((name, count), limit) in COUNT_NAMES.into_iter().zip(cost.counts()).zip(limits) {
            if count > limit {
                excesses.push(format!("{action} has {count} {name}, above {limit}: {cost:#?}"));
            }
        }
    }
    ensure!(excesses.is_empty(), "{}", excesses.join("\n"));
    Ok(())
}

/// Formats the report as a table.
pub fn lines(report: &ActionsReport) -> Vec<String> {
    let heading = COUNT_NAMES.map(|name| format!("{name:>14}")).concat();
    let mut lines = vec![format!("{:<18}{heading}", "action")];
    for (action, cost) in report {
        let counts = cost.counts().map(|count| format!("{count:>14}")).concat();
        lines.push(format!("{action:<18}{counts}"));
    }
    lines
}

#[cfg(test)]
mod tests {
    #[test]
    fn no_count_is_above_its_limit() {
        let checked = super::run().and_then(|report| super::check_limits(&report));
        checked.unwrap_or_else(|error| panic!("{error:#}"));
    }
}
