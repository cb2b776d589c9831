//! The load of the voice scenarios: callers who talk to agents, and callers who wait in a known order.
//!
//! A real Asterisk (`asterisk`) and all phones (`trunk`) run in the observer's network namespace, so the
//! figures are what the phones hear. `desk` has the steps of callers and agents. The first callers each
//! talk to the agent with the same index. The live chats are those of `load`.

mod asterisk;
mod desk;
mod trunk;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use client::AgentLogin;
use platform::AbortOnDrop;
use serde::Serialize;
use serde_json::json;
use sim::load::{ClientCtx, ClientProfile, WorkloadState};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use workload::admin::{Admin, POLL_INTERVAL, items, settle};

use crate::metrics::count_reordered;
use crate::report::ScenarioReport;
use crate::scenario::{FaultAction, Scenario, Voice};
use desk::{Conversation, Desk, agent_name};
use trunk::{LINE_NUMBER, Party, Trunk};

pub use asterisk::Asterisk;
pub(crate) use trunk::PARTIES_MAX;

/// The line's channel account, which is also the name of its queue and of its agents' team.
const ACCOUNT: &str = "phone";
/// The language that only the line's agents speak, which keeps calls and chats apart.
pub(crate) const LANGUAGE: &str = "en";
/// The talking caller who is held and resumed throughout the faults.
const PROBED: u8 = 0;
/// The talking caller who is put on hold at the first fault, of which a frozen leader knows nothing.
const HELD: u8 = 1;
/// The agent who serves the whole queue at the end, so that the order is unambiguous.
const SERVING: u8 = 0;

/// The metrics that only the voice scenarios measure.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct VoiceMetrics {
    /// Number of callers whose call was hung up or silent after the faults.
    pub calls_dropped: usize,
    /// Number of phones that heard another party or music, or that rang, without a request for it.
    pub calls_changed: usize,
    /// Number of callers who did not speak to an agent in the end, or not to their own.
    pub callers_lost: usize,
    /// The longest time for which any phone received no audio.
    pub audio_gap_ms: f64,
    /// The longest time from one audible hold or resume to the next. `None` if Asterisk is killed.
    pub controls_back_ms: Option<f64>,
    /// Number of channels, bridges, conversations and busy agents after the last call.
    pub left_behind: usize,
}

impl VoiceMetrics {
    /// Returns the value of the named metric, or `None` if it is not one of these or was not measured.
    pub(crate) fn get(&self, name: &str) -> Option<f64> {
        match name {
            "calls_dropped" => Some(self.calls_dropped as f64),
            "calls_changed" => Some(self.calls_changed as f64),
            "callers_lost" => Some(self.callers_lost as f64),
            "audio_gap_ms" => Some(self.audio_gap_ms),
            "controls_back_ms" => self.controls_back_ms,
            "left_behind" => Some(self.left_behind as f64),
            _ => None,
        }
    }
}

/// Asterisk, the callers and their agents.
pub struct VoiceLoad {
    settings: Voice,
    asterisk: Asterisk,
    desk: Desk,
    /// The IDs of the talking callers' calls.
    call_ids: Vec<String>,
    /// The number of callers so far. They called in the order of their indexes.
    callers: u8,
    /// The trunk and the agents' sessions.
    tasks: Vec<AbortOnDrop<()>>,
    stop: watch::Sender<bool>,
    /// Returns `controls_back_ms`. It runs unless the scenario kills Asterisk.
    probe: Option<AbortOnDrop<anyhow::Result<f64>>>,
    /// The hold and the new call that follow the first fault.
    reaction: Option<AbortOnDrop<anyhow::Result<()>>>,
    /// How many calls Asterisk had placed before the faults.
    answered_before: usize,
    metrics: VoiceMetrics,
    violations: Vec<String>,
}

/// Returns the routing configuration of the line, which is at the first site, and of its agents.
pub fn routing_config(sites: &[&str], settings: &Voice) -> String {
    let mut config = format!(
        "\n[channel.voice]\n\n[queue.{ACCOUNT}]\nlanguages = {{ {LANGUAGE} = 3 }}\n\
         wrap_up = \"on-request\"\n\n[channel_account.{ACCOUNT}]\nchannel = \"voice\"\n\
         site = \"{}\"\nqueue = \"{ACCOUNT}\"\n",
        sites[0]
    );
    for (name, site) in (0..settings.talking).map(agent_name).zip(sites.iter().cycle()) {
        config.push_str(&format!(
            "\n[agent.{name}]\nname = \"{name}\"\nsite = \"{site}\"\nteam = \"{ACCOUNT}\"\n\
             languages = {{ {LANGUAGE} = 5 }}\n"
        ));
    }
    config
}

impl VoiceLoad {
    /// Starts the trunk. Also returns the options with which `antiphon voice config` must run next.
    pub(crate) async fn new(
        settings: &Voice,
        asterisk: Asterisk,
        admin: Admin,
    ) -> anyhow::Result<(Self, Vec<String>)> {
        let executor = admin.env.edge.clone();
        let sip = asterisk.sip;
        let binding = executor.spawn("trunk", async move { Trunk::bind(sip.ip(), sip) });
        let trunk = Arc::new(binding.await??);
        let mut options = asterisk.config_options();
        options.push(format!("--trunk={}", trunk.address()));
        let desk = Desk { trunk: trunk.clone(), admin, agents: Vec::new() };
        let running = executor.spawn("trunk", async move {
            if let Err(error) = trunk.run().await {
                eprintln!("the trunk has stopped: {error}");
            }
        });
        let load = Self {
            settings: settings.clone(),
            asterisk,
            desk,
            call_ids: Vec::new(),
            callers: settings.talking + settings.waiting,
            tasks: vec![running.abort_on_drop()],
            stop: watch::Sender::new(false),
            probe: None,
            reaction: None,
            answered_before: 0,
            metrics: VoiceMetrics::default(),
            violations: Vec::new(),
        };
        Ok((load, options))
    }

    /// Starts Asterisk and the agents, and places one call after another.
    pub(crate) async fn ramp_up(
        &mut self,
        scenario: &Scenario,
        shared: &WorkloadState,
    ) -> anyhow::Result<()> {
        self.asterisk.start().await?;
        self.configure().await?;
        for index in 0..self.settings.talking {
            self.sign_in(index, shared).await?;
            self.desk.trunk.call(Party::Caller(index));
            let connected = self.desk.connect(index, index, false).await;
            self.call_ids.push(connected.with_context(|| format!("caller {index}"))?);
        }
        for caller in self.settings.talking..self.callers {
            self.desk.join_queue(caller).await.with_context(|| format!("caller {caller}"))?;
        }
        self.parties().for_each(|party| self.desk.trunk.watch(party));
        self.answered_before = self.desk.trunk.answered();
        if !scenario.actions().any(FaultAction::is_for_asterisk) {
            let call_id = self.call_ids[usize::from(PROBED)].clone();
            let probe = probe_controls(self.desk.clone(), call_id, self.stop.subscribe());
            self.probe = Some(self.desk.admin.env.edge.spawn("probe", probe).abort_on_drop());
        }
        Ok(())
    }

    /// Allows calls to the phones, and gives the line a caller ID and only music.
    async fn configure(&self) -> anyhow::Result<()> {
        let admin = &self.desk.admin;
        let settings = json!({
            "allowedPrefixes": ["+49"],
            "userCallsPerHourMax": 1_000,
            "clusterCallsPerHourMax": 10_000,
        });
        let request = json!({"settings": settings});
        admin.change("voice.v1.VoiceSettingsService/SetVoiceSettings", request).await?;
        let request = json!({"account": ACCOUNT, "line": {"callerId": LINE_NUMBER, "waiting": {}}});
        admin.change("voice.v1.VoiceSettingsService/SetLine", request).await?;
        Ok(())
    }

    async fn sign_in(&mut self, agent: u8, shared: &WorkloadState) -> anyhow::Result<()> {
        let admin = &self.desk.admin;
        let name = agent_name(agent);
        let api = admin.add_agent(&name).await?;
        let phone = json!({"phone": Party::Agent(agent).number()});
        api.change("voice.v1.CallService/SetSoftphone", phone).await?;
        let ctx = ClientCtx::new(&admin.env, &admin.nodes, shared, &name, ClientProfile::Standard);
        let login = AgentLogin { agent: name, ready: true, ..AgentLogin::default() };
        let accepting = desk::accept_offers(ctx.client.agent().start_session(login));
        self.tasks.push(admin.env.edge.spawn("phone agent", accepting).abort_on_drop());
        self.desk.agents.push(api);
        Ok(())
    }

    fn parties(&self) -> impl Iterator<Item = Party> + use<> {
        let agents = (0..self.settings.talking).map(Party::Agent);
        (0..self.callers).map(Party::Caller).chain(agents)
    }

    /// Applies a fault of Asterisk. The first fault of a node is followed by a hold and a new call.
    pub(crate) async fn on_fault(&mut self, action: &FaultAction) -> anyhow::Result<()> {
        match action {
            FaultAction::KillAsterisk => self.asterisk.kill().await?,
            FaultAction::StartAsterisk => self.asterisk.start().await?,
            _ if self.probe.is_some() && self.reaction.is_none() => {
                let call_id = self.call_ids[usize::from(HELD)].clone();
                let reaction = hold_and_call(self.desk.clone(), call_id, self.callers);
                let task = self.desk.admin.env.edge.spawn("new caller", reaction);
                self.reaction = Some(task.abort_on_drop());
                self.callers += 1;
            }
            _ => {}
        }
        Ok(())
    }

    /// Measures the calls, serves every caller, and adds the results to the report.
    pub(crate) async fn audit(&mut self, report: &mut ScenarioReport) -> anyhow::Result<()> {
        self.stop.send_replace(true);
        if let Some(probe) = self.probe.take() {
            self.metrics.controls_back_ms = self.check("the controls", probe.await?);
        }
        let has_held = match self.reaction.take() {
            Some(reaction) => self.check("after the first fault", reaction.await?).is_some(),
            None => false,
        };
        let dropped = self.measure_calls();
        self.asterisk.start().await?;
        if has_held {
            let resumed = self.desk.hold(HELD, &self.call_ids[usize::from(HELD)], false).await;
            self.check("the held call", resumed);
        }
        self.call_again(&dropped).await;
        for index in 0..self.settings.talking {
            let connected = self.desk.connect(index, index, dropped.contains(&index)).await;
            let is_served = self.check(&format!("caller {index}"), connected).is_some();
            self.metrics.callers_lost += usize::from(!is_served);
        }
        report.order_changed += self.serve_queue().await;
        (0..self.callers).for_each(|caller| self.desk.trunk.hang_up(Party::Caller(caller)));
        let leftovers = settle(async || self.leftovers().await, Vec::is_empty).await?;
        self.metrics.left_behind = leftovers.len();
        report.violation_details.append(&mut self.violations);
        report.violation_details.extend(leftovers.iter().map(|it| format!("left behind: {it}")));
        report.checks_passed.push(format!("{} callers followed by their audio", self.callers));
        report.voice = Some(self.metrics.clone());
        Ok(())
    }

    /// Records a failed step as a violation.
    fn check<T>(&mut self, step: &str, result: anyhow::Result<T>) -> Option<T> {
        result.map_err(|error| self.violations.push(format!("{step}: {error:#}"))).ok()
    }

    /// Measures what the phones have heard. Hangs up the silent ones, and returns their callers.
    fn measure_calls(&mut self) -> BTreeSet<u8> {
        let trunk = &self.desk.trunk;
        let now = Instant::now();
        let mut dropped = BTreeSet::new();
        self.metrics.calls_changed = trunk.answered() - self.answered_before;
        for party in self.parties() {
            // A hold changes the audio on purpose. The held caller is watched once it is audible.
            let is_exempt = matches!(party, Party::Caller(PROBED) | Party::Agent(PROBED | HELD));
            if let Some(audio) = trunk.audio(party).filter(|_| !is_exempt) {
                let gap_ms = audio.longest_gap(now).as_secs_f64() * 1e3;
                self.metrics.audio_gap_ms = self.metrics.audio_gap_ms.max(gap_ms);
                self.metrics.calls_changed += usize::from(audio.has_changed);
            }
            if let (Party::Caller(caller), false) = (party, trunk.is_up(party)) {
                dropped.insert(caller);
                trunk.hang_up(party);
                trunk.hang_up(Party::Agent(caller));
            }
        }
        self.metrics.calls_dropped = dropped.len();
        dropped
    }

    /// Makes half of the waiting callers who were dropped call again, from the back of the queue to its
    /// front. Then a new caller joins the queue.
    async fn call_again(&mut self, dropped: &BTreeSet<u8>) {
        let returning = dropped.range(self.settings.talking..).rev().step_by(2);
        let new_caller = self.callers;
        self.callers += 1;
        for caller in returning.copied().chain([new_caller]) {
            let queued = self.desk.join_queue(caller).await;
            self.check(&format!("caller {caller} did not join the queue"), queued);
        }
    }

    /// Frees one agent, who takes the waiting callers one by one. Returns how many were out of order.
    async fn serve_queue(&mut self) -> usize {
        let mut waiting: BTreeSet<u8> = (self.settings.talking..self.callers).collect();
        let mut positions = Vec::new();
        self.desk.trunk.hang_up(Party::Caller(SERVING));
        while !waiting.is_empty() {
            let served = self.serve_next(&waiting).await;
            let Some(caller) = self.check("serving the queue", served) else { break };
            waiting.remove(&caller);
            positions.push((u64::from(caller), positions.len() as u64));
        }
        self.metrics.callers_lost += waiting.len();
        count_reordered(positions)
    }

    /// Connects the waiting caller whose conversation the agent gets next, and ends that call.
    async fn serve_next(&self, waiting: &BTreeSet<u8>) -> anyhow::Result<u8> {
        let caller_of = |it: &Conversation| match Party::with_number(&it.customer) {
            Some(Party::Caller(caller)) if waiting.contains(&caller) => Some(caller),
            _ => None,
        };
        let next = self.desk.find(|it| it.is_handled_by(SERVING) && caller_of(it).is_some());
        let caller = caller_of(&next.await?).context("the caller is unknown")?;
        let party = Party::Caller(caller);
        let calls_back = self.desk.trunk.audio(party).is_none();
        let connected = self.desk.connect(caller, SERVING, calls_back).await;
        connected.with_context(|| format!("caller {caller}"))?;
        self.desk.trunk.hang_up(party);
        Ok(caller)
    }

    /// Describes everything that is still in use for calls.
    async fn leftovers(&self) -> anyhow::Result<Vec<String>> {
        let admin = &self.desk.admin;
        let mut leftovers = self.asterisk.list(admin, "channels").await?;
        leftovers.extend(self.asterisk.list(admin, "bridges").await?);
        leftovers.extend(self.desk.conversations().await?.iter().map(|it| format!("{it:?}")));
        let listed = admin.call("api.v1.SupervisorService/ListAgents", json!({})).await?;
        let agents: Vec<_> = items(&listed["agents"]).filter(|it| it["team"] == ACCOUNT).collect();
        ensure!(agents.len() == self.desk.agents.len(), "some agents are not listed: {listed}");
        let busy = agents.iter().filter(|agent| agent["usedUnits"].as_u64().unwrap_or(0) > 0);
        leftovers.extend(busy.map(|agent| format!("the capacity of {}", agent["agent"])));
        Ok(leftovers)
    }

    /// Returns what Asterisk has printed.
    pub(crate) fn asterisk_log(&self) -> String {
        self.asterisk.log()
    }
}

/// Holds and resumes one call until the load stops. Returns the longest time between two effects, in
/// milliseconds.
async fn probe_controls(
    desk: Desk,
    call_id: String,
    stop: watch::Receiver<bool>,
) -> anyhow::Result<f64> {
    let mut longest = Duration::ZERO;
    while !*stop.borrow() {
        for is_held in [true, false] {
            let began = Instant::now();
            sleep(POLL_INTERVAL).await;
            desk.hold(PROBED, &call_id, is_held).await?;
            longest = longest.max(began.elapsed());
        }
    }
    Ok(longest.as_secs_f64() * 1e3)
}

/// Puts one call on hold, and places a new one at the same time.
async fn hold_and_call(desk: Desk, call_id: String, new_caller: u8) -> anyhow::Result<()> {
    let holding = async {
        desk.hold(HELD, &call_id, true).await?;
        // The agent's last packets may still be on their way.
        sleep(POLL_INTERVAL).await;
        desk.trunk.watch(Party::Caller(HELD));
        anyhow::Ok(())
    };
    let (held, queued) = tokio::join!(holding, desk.join_queue(new_caller));
    held.and(queued.context("the new caller did not join the queue"))
}
