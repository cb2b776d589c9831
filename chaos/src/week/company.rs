//! The company: its routing configuration, and the tasks of its agents and customers.
//!
//! Agents are spread over the sites in turn. A further sixth of them start with the late shift.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use parking_lot::Mutex;
use platform::{AbortOnDrop, Executor, Task};
use serde_json::json;
use sim::checker::Checker;

use super::chat;
use super::correspondents::{Correspondents, MAILBOX};
use super::desk::Desk;
use super::office::Office;
use super::parties::{MailSystem, PUBLIC_ADDRESS};
use crate::admin::{AGENT_PASSWORD, Admin};
use crate::channels::Adapter;
use crate::channels::provider::{Behavior, Provider};
use crate::network::TestNetwork;
use crate::scenario::Week;

/// The number of users who sign in at the same time. Each sign-in computes a password hash.
const SIGN_INS_MAX: usize = 4;
const PROVIDER: Behavior = Behavior { answer_delay: Duration::from_millis(50), has_limits: true };

/// The people of the week.
pub(super) struct Company {
    pub(super) office: Arc<Office>,
    pub(super) size: Week,
    pub(super) correspondents: Arc<Correspondents>,
    /// Runs the tasks that are at no site.
    observer: Executor,
    /// The desks of the agents who are at work, by their numbers.
    desks: Mutex<BTreeMap<usize, Arc<Desk>>>,
    /// The agents whose shift has ended.
    off_duty: Mutex<Vec<usize>>,
    chats: Mutex<Vec<Task<()>>>,
    tasks: Mutex<Vec<AbortOnDrop<()>>>,
}

fn agent_name(agent: usize) -> String {
    format!("agent-{agent}")
}

fn late_shift(size: &Week) -> Range<usize> {
    size.desks..size.desks + size.desks / 6
}

/// Returns a routing configuration that sets no timer and no limit.
pub(super) fn routing_config(sites: &[String], size: &Week) -> String {
    let mut text = "[queue.support]\nteams = [\"desks\"]\n[queue.mail]\nteams = [\"desks\"]\n\
                    [queue.vip]\nmembers = [\"browser\"]\n\
                    [channel.web]\n[channel.email]\n[channel.telegram]\n[channel.custom]\n"
        .to_owned();
    let mut account = |name: &str, channel: &str, site: &str, queue: &str| {
        let keys = format!("channel = {channel:?}\nsite = {site:?}\nqueue = {queue:?}");
        let _fits = writeln!(text, "[channel_account.{name}]\n{keys}");
    };
    account(MAILBOX, "email", &sites[0], "mail");
    account("web-vip", "web", &sites[0], "vip");
    account("web-grpc", "web", &sites[2], "support");
    for adapter in Adapter::ALL {
        account(adapter.name(), adapter.name(), &sites[1], "support");
    }
    for site in sites {
        account(&format!("web-{site}"), "web", site, "support");
    }
    for site in sites {
        text += &format!("[site.{site}]\nname = {site:?}\ntime_zone = \"Europe/Berlin\"\n");
    }
    for agent in 0..late_shift(size).end {
        let name = agent_name(agent);
        let site = &sites[agent % sites.len()];
        text += &format!("[agent.{name}]\nname = {name:?}\nsite = {site:?}\nteam = \"desks\"\n");
    }
    text + &format!("[agent.browser]\nname = \"Bea\"\nsite = {:?}\n", sites[1])
}

impl Company {
    /// Starts the mail servers and the messenger's provider, and connects the cluster to them.
    pub(super) async fn open(
        office: &Arc<Office>,
        size: &Week,
        admin: &Admin,
        network: &TestNetwork,
        clock: &Checker,
        dir: &Path,
    ) -> anyhow::Result<Self> {
        let env = &admin.env;
        // The provider knows only the public name, and is nearest to the messenger's first site.
        let resolver = office.sites[1].resolver.clone();
        let starting = Provider::start(
            env.clone(),
            clock.clone(),
            admin.http.clone(),
            network.observer_ip(),
            Box::new(move |_| resolver.address(PUBLIC_ADDRESS)),
            PROVIDER,
        );
        let (provider, serving) = env.edge.spawn("provider", starting).await??;
        let mail = MailSystem::start(network, dir).await?;
        Ok(Self {
            office: office.clone(),
            size: size.clone(),
            correspondents: Correspondents::connect(office.clone(), mail, provider, admin).await?,
            observer: env.edge.clone(),
            desks: Mutex::default(),
            off_duty: Mutex::default(),
            chats: Mutex::default(),
            tasks: Mutex::new(vec![serving]),
        })
    }

    /// Adds the users of all agents.
    pub(super) async fn hire(&self, admin: &Admin) -> anyhow::Result<()> {
        let additions = (0..late_shift(&self.size).end).map(agent_name).map(|name| {
            let user =
                json!({"name": name, "agent": name, "role": "ROLE_AGENT", "password": AGENT_PASSWORD});
            admin.change("auth.v1.UserService/AddUser", user)
        });
        stream::iter(additions).buffered(SIGN_INS_MAX).try_collect::<Vec<_>>().await?;
        Ok(())
    }

    pub(super) async fn start_first_shift(&self) -> anyhow::Result<()> {
        self.sign_in(0..self.size.desks).await
    }

    async fn sign_in(&self, agents: impl IntoIterator<Item = usize>) -> anyhow::Result<()> {
        let sign_ins = agents.into_iter().map(async |agent| {
            let site = agent % self.office.sites.len();
            let executor = &self.office.sites[site].executor;
            let signing_in = Desk::sign_in(self.office.clone(), agent_name(agent), site);
            let desk = executor.spawn("sign-in", signing_in).await??;
            let working = executor.spawn("desk", desk.clone().run(self.size.tickets));
            self.tasks.lock().push(working.abort_on_drop());
            self.desks.lock().insert(agent, desk);
            anyhow::Ok(())
        });
        stream::iter(sign_ins).buffered(SIGN_INS_MAX).try_collect().await
    }

    /// Ends the shift of half of a site's agents, while the late shift signs in.
    pub(super) async fn change_shift(&self, site: usize) -> anyhow::Result<()> {
        let period = 2 * self.office.sites.len();
        for (agent, desk) in self.desks.lock().extract_if(.., |agent, _| agent % period == site) {
            desk.end_shift();
            self.off_duty.lock().push(agent);
        }
        self.sign_in(late_shift(&self.size)).await
    }

    /// Signs the agents in again whose shift has ended, because their tickets wait for them.
    pub(super) async fn recall_first_shift(&self) -> anyhow::Result<()> {
        let agents = std::mem::take(&mut *self.off_duty.lock());
        self.sign_in(agents).await
    }

    /// Returns the agent who has the most conversations, and does not recall them later.
    pub(super) fn dismiss_busiest(&self) -> Option<String> {
        let mut desks = self.desks.lock();
        let (&agent, _) = desks.iter().max_by_key(|(_, desk)| desk.load())?;
        desks.remove(&agent).map(|desk| desk.name().to_owned())
    }

    /// Starts the customers of all channels, who keep coming until the office closes.
    pub(super) fn admit_customers(&self, chats: usize, admin: &Admin) {
        for site in (0..chats).map(|slot| slot % self.office.sites.len()) {
            self.start_chat(site, chat::keep_chatting(self.office.clone(), site));
        }
        let mail_pause = Duration::from_millis(self.size.mail_pause_ms);
        let mailing = self.correspondents.clone().keep_mailing(mail_pause);
        let mut tasks = self.tasks.lock();
        tasks.push(self.observer.spawn("mails", mailing).abort_on_drop());
        for _ in 0..self.size.messenger {
            let writing = self.correspondents.clone().keep_messaging(admin.clone());
            tasks.push(self.observer.spawn("messenger", writing).abort_on_drop());
        }
    }

    pub(super) fn start_chat(&self, site: usize, chat: impl Future<Output = ()> + Send + 'static) {
        let chatting = self.office.sites[site].executor.spawn("visitor", chat);
        self.chats.lock().push(chatting);
    }

    /// Returns the number of visitors who have not left.
    pub(super) fn visitors(&self) -> usize {
        self.chats.lock().iter().filter(|chat| !chat.is_finished()).count()
    }

    /// Stops all people and the provider.
    pub(super) fn close(&self) {
        self.chats.lock().iter().for_each(Task::abort);
        self.tasks.lock().clear();
        self.desks.lock().clear();
    }

    /// Returns the name and the log of each outside server.
    pub(super) fn logs(&self) -> impl Iterator<Item = (String, String)> {
        let log = self.correspondents.provider.log.lock();
        let text =
            format!("{}{} messages exceeded the rate limits\n", log.text(), log.rate_limited);
        self.correspondents.mail.logs().into_iter().chain([("provider".to_owned(), text)])
    }
}
