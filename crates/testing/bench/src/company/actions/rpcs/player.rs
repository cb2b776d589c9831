//! Makes the calls of scripts on one cluster, and times them.
//!
//! The placement is the worst possible. The caller, the data and the control group's leader are at three
//! different sites, each one round trip from the others.

use std::any::Any;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use console_page::script::{Variables, variables};
use console_page::{Connection, Failure, Messages, Timing};
use platform::Env;
use platform::telemetry::log::{LogOptions, subscriber};
use prost_reflect::DescriptorPool;
use regex::Regex;
use serde_json::{Value, json};
use server::ProcessHandles;
use server::dev::DevOptions;
use tokio::time::{sleep, timeout};
use workload::mail::{Delivered, FakeMail, File, Mail, PostOffice as _};

use super::script::{self, Call, IncomingMail, Script};
use super::variables::Values;
use super::{Count, RpcsReport, Trace, budget, outside_servers};
use crate::company::actions::meter::{Meter, ROUND_TRIP, ROUND_TRIP_MS, round_trips};
use crate::company::actions::{ADMIN_TOKEN, simulated_env, timed};

/// Where the counted calls are made.
const CALLER_SITE: &str = "sha";
/// The site of the control group's leader and of the default cell.
const CONTROL_SITE: &str = "fra";
/// The site of the accounts and the agents, where the calls that prepare others are made.
const DATA_SITE: &str = "iad";
const DEFAULT_CALLER: &str = "admin";
/// The caller who has no token.
const NOBODY: &str = "nobody";
/// A failed call is not repeated, and a slow one is still counted.
const TIMING: Timing = Timing { attempt: Duration::from_secs(120), patience: Duration::ZERO };
/// How long a stream may take to send what a script keeps from it.
const STREAM_TIMEOUT: Duration = Duration::from_secs(30);
/// The pause after a write, in which it reaches every site. The next call must not wait for it.
const SETTLE: Duration = ROUND_TRIP.saturating_mul(2);

/// A cluster, and the clients that call it.
pub struct Player {
    env: Env,
    meter: Meter,
    descriptors: DescriptorPool,
    is_traced: bool,
    mail_server: FakeMail,
    /// What the cluster has mailed, oldest first.
    sent_mails: Vec<Delivered>,
    variables: Variables,
    /// Each caller's connection, by its site and its token.
    connections: BTreeMap<(&'static str, Option<String>), Arc<Connection>>,
    /// The log's level can be set only while its subscriber exists.
    _log_subscriber: Box<dyn Any>,
}

/// The result of a call.
struct Answer {
    /// The response, or the first message of a stream.
    message: Value,
    /// The further messages of a stream.
    stream: Option<Messages>,
}

impl Player {
    pub async fn start(descriptors: DescriptorPool, is_traced: bool) -> anyhow::Result<Self> {
        let env = simulated_env();
        let routing = script::routing_config()?;
        let mail_server = FakeMail::start(&env, Ipv4Addr::LOCALHOST.into()).await?;
        let variables = variables(json!({
            "root": ADMIN_TOKEN,
            "routing": routing,
            "mail_settings": mail_server.channel_settings(),
        }));

        // The log's handles let scripts read and set its level. Nothing writes to it.
        let (log_subscriber, logs) = subscriber(LogOptions::new("info"), std::io::sink)?;
        let options = DevOptions {
            process: ProcessHandles { logs: Some(logs), settings: None },
            round_trips: [
                (CALLER_SITE, CONTROL_SITE, ROUND_TRIP_MS),
                (CALLER_SITE, DATA_SITE, ROUND_TRIP_MS),
                (CONTROL_SITE, DATA_SITE, ROUND_TRIP_MS),
            ],
            founding_site: CONTROL_SITE,
            routing_config: Some(routing),
            ..DevOptions::default()
        };
        let meter = Meter::start(&env, options).await?;
        ensure!(meter.leads_control_and_default_cell(CONTROL_SITE)?, "a leader is misplaced");

        Ok(Self {
            env,
            meter,
            descriptors,
            is_traced,
            mail_server,
            sent_mails: Vec::new(),
            variables,
            connections: BTreeMap::new(),
            _log_subscriber: Box::new(log_subscriber),
        })
    }

    /// Makes every call of a script. It continues after a failure, so that one run shows them all.
    pub async fn play(&mut self, script: Script) -> RpcsReport {
        self.variables.extend(script.variables);
        let mut report = RpcsReport::default();
        if script.outside_servers {
            match outside_servers::start(&self.env).await {
                Ok(addresses) => self.variables.extend(addresses),
                Err(error) => report.failures.push(format!("{}.toml: {error}", script.name)),
            }
        }

        for (call, number) in script.calls.iter().zip(1..) {
            let mut outcome = Ok(());
            match self.perform(&script.name, call).await {
                Ok(_) if call.prepare => {}
                Ok(count) => {
                    outcome = budget::check(call, count.round_trips);
                    report.counts.push(count);
                }
                Err(error) => outcome = Err(error),
            }
            if let Err(error) = outcome {
                let place = format!("{}.toml, call {number}", script.name);
                report.failures.push(format!("{place}, {}: {error:#}", call.rpc.name));
            }

            if !call.info().read_only {
                sleep(SETTLE).await;
            }
        }
        report
    }

    async fn perform(&mut self, script: &str, call: &Call) -> anyhow::Result<Count> {
        if let Some(mail) = &call.mail {
            self.mail_server.send(&self.compose(mail)?).await?;
        }
        sleep(Duration::from_millis(call.wait_ms)).await;
        self.keep_from_mail(call)?;
        let request = self.request(call)?;
        let connection = self.connection(call).await?;

        let is_traced = self.is_traced && !call.prepare;
        let before = if is_traced { Some(self.meter.read().await?) } else { None };
        let (waited, result) = timed(send(&connection, call, &request)).await;
        let answer = expect(call, result)?;
        let mut trace = None;
        if let Some(before) = before {
            let (mut commits, barriers) = self.meter.since(&before).await?;
            let control_entries = self.meter.control_entries_since(&before);
            commits.extend((control_entries > 0).then(|| ("control".to_owned(), control_entries)));
            trace = Some(Trace { commits, barriers, response: answer.message.clone() });
        }

        self.keep(call, &connection, answer).await?;
        if let Some(repeat_ms) = call.repeat_ms {
            self.repeat(connection, call, request, Duration::from_millis(repeat_ms));
        }

        let exception = call.exception.as_ref().map(|exception| &exception.reason);
        let refusal = call.refused.as_ref().map(|refused| &refused.reason);
        Ok(Count {
            script: script.to_owned(),
            rpc: call.rpc.name.clone(),
            round_trips: round_trips(waited),
            waited_ms: waited.as_millis() as u64,
            budget: budget::of(call),
            reason: exception.or(refusal).cloned(),
            trace,
        })
    }

    fn fill(&self, template: &str) -> anyhow::Result<String> {
        let now_ms = self.env.clock.now_ms();
        Values { kept: &self.variables, now_ms, random: &self.env.random }.fill(template)
    }

    fn compose(&self, mail: &IncomingMail) -> anyhow::Result<Mail> {
        let references = mail.references.iter().map(|id| self.fill(id));
        let files = mail.files.iter().map(|(name, content)| File {
            name: name.clone(),
            bytes: content.clone().into_bytes(),
        });
        Ok(Mail {
            from: self.fill(&mail.from)?,
            subject: self.fill(&mail.subject)?,
            text: self.fill(&mail.text)?,
            is_html: mail.html,
            message_id: self.fill(mail.message_id.as_deref().unwrap_or("${uuid}@customer.test"))?,
            references: references.collect::<anyhow::Result<_>>()?,
            files: files.collect(),
        })
    }

    /// Sets a call's variables from the latest mails that match their patterns.
    fn keep_from_mail(&mut self, call: &Call) -> anyhow::Result<()> {
        for (name, pattern) in &call.keep_from_mail {
            self.sent_mails.extend(self.mail_server.take_delivered()?);
            let pattern = Regex::new(pattern)?;
            let texts = Vec::from_iter(self.sent_mails.iter().rev().map(|mail| &mail.text));
            let found = texts.iter().find_map(|text| pattern.captures(text)?.get(1));
            let found = found.with_context(|| format!("no mail matches {pattern}: {texts:?}"))?;
            self.variables.insert(name.clone(), found.as_str().into());
        }
        Ok(())
    }

    /// Returns a call's request, with a new request ID if it takes one and the script names none.
    fn request(&self, call: &Call) -> anyhow::Result<Value> {
        let text = self.fill(call.request.as_deref().unwrap_or("{}"))?;
        let request = serde_json::from_str::<serde_json::Map<String, Value>>(&text);
        let mut request = request.with_context(|| format!("{text} is not a JSON object"))?;

        let (service, method) = call.rpc.path[1..].split_once('/').context("malformed path")?;
        let service = self.descriptors.get_service_by_name(service).context("unknown service")?;
        let method = service.methods().find(|known| known.name() == method);
        if method.context("unknown method")?.input().get_field_by_name("request_id").is_some() {
            request.entry("requestId").or_insert_with(|| self.env.random.uuid().into());
        }
        Ok(request.into())
    }

    /// Returns the connection of a call's caller.
    async fn connection(&mut self, call: &Call) -> anyhow::Result<Arc<Connection>> {
        let site = if call.prepare { DATA_SITE } else { CALLER_SITE };
        let token = match call.caller.as_deref().unwrap_or(DEFAULT_CALLER) {
            NOBODY => None,
            caller => Some(self.fill(&format!("${{{caller}}}"))?),
        };
        let key = (site, token);
        if let Some(connection) = self.connections.get(&key) {
            return Ok(connection.clone());
        }

        let site = self.meter.site(site)?;
        let random = self.env.random.fork();
        let connection = Arc::new(Connection::new(site.dial, &site.addresses, TIMING, random)?);
        // As in the console, the first response brings the session token.
        connection.call("ConsoleService/GetConsoleInfo", &json!({})).await?;
        if let Some(token) = &key.1 {
            connection.authorize(token);
        }
        self.connections.insert(key, connection.clone());
        Ok(connection)
    }

    /// Sets a call's variables from its answer. A stream is read until each has had a value, and then
    /// stays open.
    async fn keep(
        &mut self,
        call: &Call,
        connection: &Connection,
        answer: Answer,
    ) -> anyhow::Result<()> {
        let Answer { mut message, mut stream } = answer;
        if let Some(content) = &call.upload {
            let path = message["path"].as_str().context("the response grants no path")?;
            let uploaded = connection.upload(path, content.clone().into_bytes()).await;
            message["uploaded"] = uploaded.context("the upload failed")?;
        }

        let mut missing = call.keep.clone();
        loop {
            missing.retain(|name, pointer| {
                let value = message.pointer(pointer).filter(|value| !value.is_null());
                self.variables.extend(value.map(|value| (name.clone(), value.clone())));
                value.is_none()
            });
            if missing.is_empty() {
                break;
            }
            let lacking = format!("found no {missing:?} in {message}");
            let stream = stream.as_mut().context(lacking.clone())?;
            let next = timeout(STREAM_TIMEOUT, next_message(stream)).await;
            message = next.context(lacking.clone())?.context(lacking)?;
        }

        if let Some(mut stream) = stream {
            let reading = async move { while stream.next().await.is_ok() {} };
            self.env.edge.spawn("stream", reading).detach();
        }
        Ok(())
    }

    /// Repeats a call until it fails, as a heartbeat does once the agent has logged out.
    fn repeat(&self, connection: Arc<Connection>, call: &Call, request: Value, pause: Duration) {
        let method = call.rpc.name.clone();
        let repeating = async move {
            sleep(pause).await;
            while connection.call(&method, &request).await.is_ok() {
                sleep(pause).await;
            }
        };
        self.env.edge.spawn("repeated call", repeating).detach();
    }
}

/// Makes a call, and waits for its response or for the first message of its stream.
async fn send(connection: &Connection, call: &Call, request: &Value) -> Result<Answer, Failure> {
    if !call.info().streaming {
        let message = connection.call(&call.rpc.name, request).await?;
        return Ok(Answer { message, stream: None });
    }
    let mut stream = connection.stream(&call.rpc, request).await?;
    Ok(Answer { message: next_message(&mut stream).await?, stream: Some(stream) })
}

/// Returns the next message of a stream. One that ends the stream is a failure.
async fn next_message(stream: &mut Messages) -> Result<Value, Failure> {
    let message = stream.next().await?;
    match console_page::interruption(&message) {
        Some(failure) => Err(failure),
        None => serde_json::from_slice(&message).map_err(|error| Failure::new("INTERNAL", &error)),
    }
}

/// Fails unless a call has ended as its script expects.
fn expect(call: &Call, result: Result<Answer, Failure>) -> anyhow::Result<Answer> {
    match (result, &call.refused) {
        (Ok(answer), None) => Ok(answer),
        (Ok(_), Some(refused)) => bail!("succeeds, but the script expects {}", refused.error),
        (Err(failure), Some(refused)) if failure.reason == refused.error => {
            Ok(Answer { message: failure.to_string().into(), stream: None })
        }
        (Err(failure), _) => Err(failure.into()),
    }
}
