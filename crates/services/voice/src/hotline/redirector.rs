//! Decides how to answer each datagram, and which probes to send.
//!
//! Invariant: a source that no hotline lists receives nothing, so the port cannot be used to reflect
//! traffic to other hosts.

use std::collections::{BTreeMap, VecDeque};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use contact::Incidents;
use kit::ServiceContext;
use kit::block_list::Blocked;
use rsipstack::sip::Method;
use tokio::time::Instant;
use types::routing_config::RoutingConfig;

use crate::hotline::health::Health;
use crate::hotline::plan::{Plan, Target};
use crate::hotline::sip::{self, Answer, Datagram, Message, Request};
use crate::hotline::{stored, v1};

/// How long a client retransmits an `INVITE`: timer B of RFC 3261.
const RETRANSMISSION_TIME: Duration = Duration::from_secs(32);
/// Maximum number of remembered answers. Beyond it, the oldest is forgotten early.
const ANSWERS_MAX: usize = 32_768;

/// The hotlines of the local replica, the state of their PBXs, and the recent answers.
pub(crate) struct Redirector {
    context: ServiceContext,
    incidents: Arc<Incidents>,
    /// The revision of the control group's records that `plans` reflects.
    revision: u64,
    config: Option<Arc<RoutingConfig>>,
    plans: Vec<Plan>,
    /// By URI.
    health: BTreeMap<Arc<str>, Health>,
    /// By transaction.
    answers: BTreeMap<u64, Answer>,
    /// The keys of `answers`, oldest first.
    answered: VecDeque<(Instant, u64)>,
}

impl Redirector {
    pub(crate) fn new(context: ServiceContext, incidents: Arc<Incidents>) -> Self {
        Self {
            context,
            incidents,
            revision: 0,
            config: None,
            plans: Vec::new(),
            health: BTreeMap::new(),
            answers: BTreeMap::new(),
            answered: VecDeque::new(),
        }
    }

    /// Handles a datagram, and returns the response if it needs one.
    pub(crate) fn receive(&mut self, datagram: &[u8], source: SocketAddr) -> Option<Datagram> {
        self.refresh();
        let ip = source.ip();
        let may_call = self.plans.iter().any(|plan| plan.admits(ip));
        if !may_call && !self.health.values().any(|pbx| pbx.address.ip() == ip) {
            return None;
        }
        let request = match sip::parse(datagram, source)? {
            Message::Request(request) => may_call.then_some(request)?,
            Message::Response { call_id, status } => {
                for pbx in self.health.values_mut() {
                    pbx.answered(&call_id, status);
                }
                return None;
            }
        };
        let answer = match request.method {
            Method::Invite => self.answer_once(&request, ip),
            Method::Ack => return None,
            Method::Options => Answer::Ok,
            _ => Answer::MethodNotAllowed,
        };
        Some(request.respond(&answer))
    }

    /// Returns a probe from `local` for each PBX.
    pub(crate) fn probes(&mut self, local: SocketAddr) -> Vec<Datagram> {
        self.refresh();
        let probe = |(uri, pbx): (&Arc<str>, &mut Health)| {
            let id = self.context.env.random.uuid();
            let text = sip::probe(uri, local, &id);
            pbx.probed(id);
            Datagram { to: pbx.address, text }
        };
        self.health.iter_mut().map(probe).collect()
    }

    /// Returns the state of the PBXs in `settings`, which may be newer than the local replica.
    pub(crate) fn states(
        &mut self,
        account: &str,
        settings: &v1::HotlineSettings,
    ) -> Vec<v1::HotlineTargetState> {
        self.refresh();
        let config = self.config.as_deref();
        let known = self.plan_of(account);
        let plan = Plan::new(account.to_owned(), settings.clone(), config, known);
        let now_ms = self.context.now_ms();
        let nodes = self.context.cluster.nodes();
        let state = |target: &Target| v1::HotlineTargetState {
            site: target.site.clone(),
            open: target.is_open(now_ms, &nodes),
            responding: is_responding(&self.health, target),
            redirects: target.redirects,
        };
        plan.targets.iter().map(state).collect()
    }

    fn plan_of(&self, account: &str) -> Option<&Plan> {
        self.plans.iter().find(|plan| plan.account == account)
    }

    /// Answers an `INVITE`. A retransmission receives the first answer, and is not counted.
    fn answer_once(&mut self, request: &Request, source: IpAddr) -> Answer {
        while let Some(&(at, oldest)) = self.answered.front()
            && (at.elapsed() > RETRANSMISSION_TIME || self.answered.len() > ANSWERS_MAX)
        {
            self.answered.pop_front();
            self.answers.remove(&oldest);
        }
        let key = request.transaction;
        if let Some(earlier) = self.answers.get(&key) {
            return earlier.clone();
        }
        let answer = self.answer(request, source);
        self.answers.insert(key, answer.clone());
        self.answered.push_back((Instant::now(), key));
        answer
    }

    fn answer(&mut self, request: &Request, source: IpAddr) -> Answer {
        let number = request.number.as_str();
        let is_dialed = |plan: &&mut Plan| plan.settings.number == number && plan.admits(source);
        let Some(plan) = self.plans.iter_mut().find(is_dialed) else {
            return Answer::NotFound;
        };
        if self.context.is_blocked(Blocked::Phone(&request.caller)) {
            return Answer::Decline;
        }
        if let Some(uri) = announcement_uri(&self.incidents, &plan.account) {
            return Answer::Redirect(vec![uri.into()]);
        }
        let now_ms = self.context.now_ms();
        let nodes = self.context.cluster.nodes();
        let uris = plan.distribute(|target| {
            target.is_open(now_ms, &nodes) && is_responding(&self.health, target)
        });
        if uris.is_empty() { Answer::Unavailable } else { Answer::Redirect(uris) }
    }

    /// Rebuilds the plans if the control group's records or the routing configuration have changed.
    fn refresh(&mut self) {
        let records = self.context.store.local_control();
        let config = self.context.cluster.routing_config();
        let is_same_config =
            config.as_ref().map(Arc::as_ptr) == self.config.as_ref().map(Arc::as_ptr);
        if records.0.revision() == self.revision && is_same_config {
            return;
        }
        (self.revision, self.config) = (records.0.revision(), config);
        let plans = records.all::<stored::Hotline>().and_then(|hotlines| {
            let plans = hotlines.into_iter().map(|stored| {
                let settings = stored.value.decode_settings()?;
                let account = stored.value.account;
                let config = self.config.as_deref();
                let previous = self.plan_of(&account);
                Ok(Plan::new(account, settings, config, previous))
            });
            plans.collect()
        });
        match plans {
            Ok(plans) => self.plans = plans,
            Err(_) => tracing::error!("a stored hotline is corrupt, so changes are not applied"),
        }
        let mut known = std::mem::take(&mut self.health);
        for target in self.plans.iter().flat_map(|plan| &plan.targets) {
            let health = known.remove(&target.uri);
            let health = health.unwrap_or_else(|| Health::new(target.address));
            self.health.entry(target.uri.clone()).or_insert(health);
        }
    }
}

fn is_responding(health: &BTreeMap<Arc<str>, Health>, target: &Target) -> bool {
    health.get(&target.uri).is_some_and(|health| !health.breaker.is_open())
}

/// Returns the announcement that an incident redirects this account's calls to.
pub(crate) fn announcement_uri(incidents: &Incidents, account: &str) -> Option<String> {
    incidents.announcement_uri(account).filter(|uri| sip::is_safe_uri(uri))
}
