//! Chains of allowed calls, by every role and every key scope.
//!
//! `gate` tests which callers an RPC admits. This module tests what an admitted caller can reach.
//! Each caller makes every write that it may, aimed at a victim and at its own objects, and then
//! replays and reads. Everything that it receives, also in a stream, a file, its own mailbox or its
//! own HTTP server, must hold exactly the canaries that it is entitled to.
//!
//! `plan.txt` has the scene and the callers, `requests.txt` has the requests, and [`script`]
//! describes their format. A new read without arguments joins automatically. Any other RPC, ID field
//! or scope fails the test until those files cover it.

mod center;
mod lost_access;
mod script;
mod stage;

use std::collections::{BTreeMap, BTreeSet};

use admin::audit::v1::ListAuditEntriesRequest;
use auth::v1::{CreateApiKeyRequest, GetIdentityRequest};
use client::CallError;
use client::api::{Principal, Role};
use proto_api::rpc::Audit;
use proto_api::v1::{AuditMode, ErrorReason};
use tonic::Code;

use self::center::Method;
use self::script::{Script, Step, read_script};
use self::stage::{Call, Stage};

/// Starts the names of the variables that belong to the victim.
const VICTIM: &str = "${victim.";
/// Longer than a node keeps an audit entry in its buffer.
const AUDIT_DELAY_SECONDS: u64 = 3;

#[derive(Default)]
struct Caller {
    name: String,
    token: Option<String>,
    principal: Option<Principal>,
}

impl Caller {
    fn is_admitted(&self, method: &Method) -> bool {
        self.principal.as_ref().map_or(method.info.public, |it| method.info.allows(it))
    }

    /// Returns the name under which the audit log must have a successful call, if it must.
    fn audit_name(&self, call: &Call) -> Option<String> {
        let principal = self.principal.as_ref()?;
        let is_recorded = match call.method.info.audit {
            // A handler omits the calls about the caller's own conversations.
            Audit::Exempt(_) | Audit::Recorded(AuditMode::Handler) => false,
            Audit::Recorded(AuditMode::Delegated) => {
                matches!(principal.role(), Role::Admin | Role::Integration)
            }
            Audit::Recorded(_) => principal.role() != Role::Customer,
        };
        (is_recorded && !call.request.has_field_by_name("dry_run")).then(|| principal.label())
    }
}

/// Prints each fault at once, so that a broken scene does not hide the earlier ones.
#[derive(Default)]
struct Faults(BTreeSet<String>);

impl Faults {
    fn add(&mut self, fault: String) {
        if !self.0.contains(&fault) {
            println!("{fault}");
            self.0.insert(fault);
        }
    }
}

struct Matrix {
    stage: Stage,
    /// The caller of the latest chain, and its successful writes.
    caller: Caller,
    writes: Vec<Call>,
    faults: Faults,
    /// The places of the steps that have been sent.
    sent: BTreeSet<String>,
    /// The places of the steps that have returned a canary.
    revealing: BTreeSet<String>,
    /// The canaries that some caller has found.
    found: BTreeSet<String>,
    /// The actions that the audit log must have, by principal.
    audited: BTreeMap<String, BTreeSet<String>>,
}

impl Matrix {
    /// Becomes a caller of the scene. A name such as `a:read+b:write` is a new API key's scopes.
    async fn become_caller(&mut self, name: &str) {
        let admin = &self.stage.center.admin;
        let short_name = name.replace([':', '+'], "-");
        let mut token = self.stage.token_of(name);
        if name.contains(':') {
            let scopes = name.split('+').map(str::to_owned).collect();
            let key =
                CreateApiKeyRequest { name: short_name.clone(), scopes, ..Default::default() };
            token = Some(admin.call(key).await.unwrap().key);
        }
        let mut principal = None;
        if let Some(token) = &token {
            let identity = admin.with_token(token).unwrap().call(GetIdentityRequest {}).await;
            principal = identity.unwrap().principal;
        }
        assert_eq!(principal.is_none(), name == "anonymous", "the token of {name}");
        self.caller = Caller { name: name.to_owned(), token, principal };
        self.writes.clear();
        self.stage.variables.forget_caller();
        self.stage.variables.set("me", short_name);
    }

    async fn run_chain(&mut self, chain: &Step, script: &Script) {
        let mut words = chain.argument.split_whitespace();
        let name = words.next().unwrap();
        if name != self.caller.name {
            self.become_caller(name).await;
        }
        let mut calls = Vec::new();
        for section in words {
            if section == "replays" {
                let earlier = self.writes.iter().chain(calls.iter().filter(|call| is_write(call)));
                let mut replays = Vec::new();
                for write in earlier {
                    replays.push(self.stage.replay(name, write).await);
                }
                calls.append(&mut replays);
                continue;
            }
            for step in &script[section] {
                if let Some(call) = self.attempt(step).await {
                    self.check_result(&call, chain.has("outsider"));
                    calls.push(call);
                }
            }
        }
        for call in &mut calls {
            call.outcome.read(usize::MAX).await;
        }
        self.check_canaries(chain, &calls);
        self.keep_writes(calls);
    }

    /// Keeps the successful writes for the caller's next chain, without their replays.
    fn keep_writes(&mut self, calls: Vec<Call>) {
        for call in calls.into_iter().filter(is_write) {
            if self.writes.iter().all(|kept| kept.request != call.request) {
                self.writes.push(call);
            }
        }
    }

    /// Performs a step. Returns its call if the caller has made one.
    async fn attempt(&mut self, step: &Step) -> Option<Call> {
        let name = &self.caller.name;
        let is_named = |names: &str| names.split_whitespace().any(|listed| listed == name);
        if step.has("never") || !step.clause("only").is_none_or(is_named) {
            return None;
        }
        let Some(method) = self.stage.methods.get(&step.verb).filter(|_| !step.has("as")) else {
            self.stage.arrange(step).await;
            return None;
        };
        if !self.caller.is_admitted(method) {
            return None;
        }
        let call = self.stage.call(step, name, self.caller.token.clone()).await?;
        self.stage.bind(&call);
        self.sent.insert(step.place.clone());
        Some(call)
    }

    /// Checks that a call has got past validation, and that it has not changed a stranger's victim.
    fn check_result(&mut self, call: &Call, is_outsider: bool) {
        let step = &call.step;
        let fault = if let Some(status) = &call.outcome.error {
            let is_expected = |text: &&str| status.message().contains(text);
            if step.clauses("refused").iter().any(is_expected) {
                return;
            }
            match (status.code(), CallError::from_status(status).reason) {
                (Code::InvalidArgument, _) => "stops at validation",
                (Code::Internal, _) => "breaks the server",
                (_, ErrorReason::RateLimited) => "is rate-limited, which proves nothing",
                _ => return,
            }
        } else {
            // A bulk RPC reports its refusals in its response.
            if !call.method.is_read() && call.json().get("failures").is_some() {
                return;
            }
            if let Some(principal) = self.caller.audit_name(call) {
                self.audited.entry(principal).or_default().insert(call.method.action());
            }
            let is_attack = is_outsider && step.argument.contains(VICTIM) && !step.has("allowed");
            if !is_attack || call.method.is_read() {
                return;
            }
            "changes the victim"
        };
        let name = &self.caller.name;
        self.faults.add(format!(
            "{} {} by {name} {fault}: {}",
            step.place,
            step.verb,
            call.result()
        ));
    }

    /// Checks that the caller has received its canaries, and no others.
    fn check_canaries(&mut self, chain: &Step, calls: &[Call]) {
        let mut sources = BTreeMap::<String, BTreeSet<String>>::new();
        for call in calls {
            for label in self.stage.canaries_in(&call.text()) {
                let step = &call.step;
                self.revealing.insert(step.place.clone());
                sources.entry(label).or_default().insert(format!("{} {}", step.place, step.verb));
            }
        }
        for request in self.stage.center.intercepted.lock().drain(..) {
            for label in self.stage.canaries_in(&String::from_utf8_lossy(&request)) {
                sources.entry(label).or_default().insert("its HTTP server".to_owned());
            }
        }
        let subject = format!("{} {}", chain.place, self.caller.name);
        self.found.extend(sources.keys().cloned());
        for label in chain.clause("sees").unwrap_or_default().split_whitespace() {
            if sources.remove(label).is_none() {
                self.faults.add(format!("{subject} does not find `{label}`"));
            }
        }
        for (label, steps) in sources {
            self.faults.add(format!("{subject} reaches `{label}` through {steps:?}"));
        }
    }

    /// Checks that each RPC that has succeeded for a user or a key is in the audit log.
    async fn check_audit_log(&mut self) {
        self.stage.center.skip(AUDIT_DELAY_SECONDS).await;
        let mut list = ListAuditEntriesRequest {
            outcome: "OK".to_owned(),
            page_size: 1_000,
            ..Default::default()
        };
        loop {
            let page = self.stage.center.admin.call(list.clone()).await.unwrap();
            for entry in page.entries {
                self.audited.entry(entry.principal).or_default().remove(&entry.action);
            }
            if page.next_page_token.is_empty() {
                break;
            }
            list.page_token = page.next_page_token;
        }
        for (principal, actions) in self.audited.iter().filter(|(_, left)| !left.is_empty()) {
            self.faults.add(format!("the audit log lacks {actions:?} by {principal}"));
        }
    }

    /// Checks that the run could have failed: each request was sent, and each canary can be found.
    fn check_controls(&mut self, script: &Script) {
        for step in requests(script).filter(|step| !step.has("never")) {
            if !self.sent.contains(&step.place) {
                self.faults.add(format!("{} {} is never sent", step.place, step.verb));
            } else if step.has("reveals") && !self.revealing.contains(&step.place) {
                self.faults.add(format!("{} {} reveals nothing", step.place, step.verb));
            }
        }
        // No caller is entitled to a stored secret.
        for label in self.stage.labels.difference(&self.found) {
            if !label.ends_with("secret") {
                self.faults.add(format!("no caller finds `{label}`"));
            }
        }
    }
}

/// Returns true for a successful write that has a request ID.
fn is_write(call: &Call) -> bool {
    call.outcome.error.is_none() && call.request.has_field_by_name("request_id")
}

/// Returns the steps that attackers send.
fn requests(script: &Script) -> impl Iterator<Item = &Step> {
    let is_rpc = |step: &Step| step.verb.starts_with(char::is_uppercase);
    let steps = script.values().flatten().filter(|step| !step.place.starts_with("plan"));
    steps.filter(move |step| is_rpc(step) && !step.has("as"))
}

/// Reads the script, and adds an empty request for each read that has none.
fn complete_script(methods: &BTreeMap<String, Method>) -> Script {
    let mut script = read_script();
    let covered = BTreeSet::from_iter(requests(&script).map(|step| step.verb.clone()));
    for (name, method) in methods {
        if method.is_read() && !covered.contains(name) {
            let step = Step::parse(&format!("generated:{name}"), &format!("{name} {{}}"));
            script.get_mut("reads").unwrap().push(step);
        }
    }
    script
}

#[test]
fn every_rpc_id_field_and_scope_is_part_of_a_chain() {
    let methods = center::methods();
    let script = complete_script(&methods);
    let mut missing = Vec::new();
    for (name, method) in &methods {
        let steps = Vec::from_iter(requests(&script).filter(|step| step.verb == *name));
        if steps.is_empty() {
            missing.push(name.clone());
        }
        for field in method.descriptor.input().fields() {
            let field = field.name();
            let is_id = field.trim_end_matches('s').ends_with("_id") && field != "request_id";
            let quoted = format!("\"{field}\"");
            let covers = |step: &&Step| step.argument.contains(&quoted) || step.has("never");
            if is_id && !steps.iter().any(covers) {
                missing.push(format!("{name}.{field}"));
            }
        }
    }
    let unknown = requests(&script).filter(|step| !methods.contains_key(&step.verb));
    assert_eq!(Vec::from_iter(unknown.map(|step| step.verb.as_str())), [""; 0], "no such RPC");
    for scope in auth::SCOPES {
        if !script["plan"].iter().any(|step| step.argument.contains(scope)) {
            missing.push(scope.to_owned());
        }
    }
    assert!(missing.is_empty(), "add these to `requests.txt` or `plan.txt`: {missing:#?}");
}

#[tokio::test(start_paused = true)]
async fn no_chain_of_allowed_calls_reaches_a_canary_or_a_credential() {
    let mut matrix = Matrix {
        stage: Stage::start(crate::engine::conversations::slow_heartbeat_options()).await,
        caller: Caller::default(),
        writes: Vec::new(),
        faults: Faults::default(),
        sent: BTreeSet::new(),
        revealing: BTreeSet::new(),
        found: BTreeSet::new(),
        audited: BTreeMap::new(),
    };
    let script = complete_script(&matrix.stage.methods);
    println!("The calls are listed in {}.", matrix.stage.log_path.display());
    for step in &script["plan"] {
        match step.verb.as_str() {
            "chain" => matrix.run_chain(step, &script).await,
            "run" => {
                for part in step.argument.split_whitespace().flat_map(|name| &script[name]) {
                    matrix.stage.arrange(part).await;
                }
            }
            _ => matrix.stage.arrange(step).await,
        }
    }
    matrix.check_audit_log().await;
    matrix.check_controls(&script);
    assert_eq!(matrix.faults.0.len(), 0, "the faults are listed above");
    matrix.stage.center.dev.shutdown().await;
    std::fs::remove_file(&matrix.stage.log_path).unwrap();
}
