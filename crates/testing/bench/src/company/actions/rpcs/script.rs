//! The format of the scripts in the directory `rpcs`. They are read at run time, so an edit needs no build.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anyhow::Context as _;
use console_page::script::{Method, Variables};
use proto_api::rpc::RpcInfo;
use serde::Deserialize;
use server::public_schemas::SCHEMAS;

/// The script that runs before each of the others.
pub const SETUP: &str = "setup";
const DIRECTORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/rpcs");
const ROUTING_FILE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/rpcs-routing.toml");

/// The calls about one subject, in order.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Script {
    #[serde(skip)]
    pub name: String,
    /// True if its calls need the [fake servers](super::outside_servers).
    #[serde(default)]
    pub outside_servers: bool,
    #[serde(default)]
    pub variables: Variables,
    #[serde(rename = "call")]
    pub calls: Vec<Call>,
}

/// One call. The fields before `request` take effect before it is made.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Call {
    pub rpc: Method,
    /// The variable that holds the caller's token.
    #[serde(rename = "as")]
    pub caller: Option<String>,
    /// True if the call only prepares later ones. It is made at the data's site, and is not counted.
    #[serde(default)]
    pub prepare: bool,
    /// A mail that arrives in the mailbox.
    pub mail: Option<IncomingMail>,
    /// The time that background work gets.
    #[serde(default)]
    pub wait_ms: u64,
    /// The variables to set from the mails that the cluster has sent, each with a pattern that has a group.
    #[serde(default)]
    pub keep_from_mail: BTreeMap<String, String>,
    /// JSON with variables.
    pub request: Option<String>,
    /// The content of a file, which is sent to the path that the response grants.
    pub upload: Option<String>,
    /// The variables to set from the response, each with a JSON pointer.
    #[serde(default)]
    pub keep: BTreeMap<String, String>,
    /// The interval at which the call is repeated in the background.
    pub repeat_ms: Option<u64>,
    pub needs: Option<Needs>,
    pub exception: Option<Exception>,
    pub refused: Option<ExpectedRefusal>,
}

/// A customer's mail. Its texts may have variables.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct IncomingMail {
    pub from: String,
    pub subject: String,
    pub text: String,
    pub html: bool,
    pub message_id: Option<String>,
    pub references: Vec<String>,
    /// The content of each attached file, by its name.
    pub files: BTreeMap<String, String>,
}

/// What a write needs beyond one cell.
#[derive(Clone, Copy, Deserialize)]
pub enum Needs {
    #[serde(rename = "control")]
    Control,
    #[serde(rename = "second cell")]
    SecondCell,
}

/// A limit above the budget.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Exception {
    pub round_trips: u64,
    pub reason: String,
}

/// The end of a call that cannot succeed on this cluster. It is counted up to there.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ExpectedRefusal {
    /// An `ErrorReason` without its prefix.
    pub error: String,
    pub reason: String,
}

impl Script {
    pub fn load(name: &str) -> anyhow::Result<Self> {
        let path = Path::new(DIRECTORY).join(format!("{name}.toml"));
        let text = fs::read_to_string(&path);
        let text = text.with_context(|| format!("cannot read {}", path.display()))?;
        let script = toml::from_str(&text).with_context(|| format!("{name}.toml is invalid"))?;
        Ok(Self { name: name.to_owned(), ..script })
    }
}

impl Call {
    /// Returns the options of its RPC.
    pub fn info(&self) -> &'static RpcInfo {
        let mut rpcs = SCHEMAS.iter().flat_map(|schema| schema.rpcs);
        rpcs.find(|rpc| rpc.path == self.rpc.path).expect("a method is in the schemas")
    }
}

/// Returns the names of all scripts but the setup.
pub fn names() -> anyhow::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(DIRECTORY).with_context(|| format!("cannot list {DIRECTORY}"))? {
        let file = entry?.file_name();
        let name = file.to_str().and_then(|file| file.strip_suffix(".toml"));
        names.extend(name.filter(|name| *name != SETUP).map(str::to_owned));
    }
    names.sort();
    Ok(names)
}

/// Returns the routing configuration with which every script starts.
pub fn routing_config() -> anyhow::Result<String> {
    fs::read_to_string(ROUTING_FILE).with_context(|| format!("cannot read {ROUTING_FILE}"))
}

/// Returns the name by which scripts know an RPC, such as `TicketService/GetTicket`.
pub fn name_of(rpc: &RpcInfo) -> &'static str {
    rpc.path.rsplit('.').next().unwrap_or(rpc.path)
}
