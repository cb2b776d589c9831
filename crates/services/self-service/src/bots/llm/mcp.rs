//! The client of MCP servers, over streamable HTTP.
//!
//! Each operation has a session of its own, so customers share no state on a server. The client
//! declares no capabilities, so a server can ask it for nothing.
//!
//! Invariant: a call is sent at most once, and its identity is in `_meta`, which a model cannot write.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use kit::{NamedSecret, SecretPurpose, ServiceContext, address_refusal, not_allowed, require};
use parking_lot::Mutex;
use platform::outbound::address_guard::parse_url;
use platform::outbound::http::root_cause;
use ports::requests::errors::field_invalid;
use proto_api::v1::Refusal;
use proto_internal::raft::v1::ForwardCall;
use rmcp::model::{
    CallToolRequestParams, CallToolResult, ClientCapabilities, ClientConfig, Implementation,
    ProtocolVersion, Tool,
};
use rmcp::service::{ClientInitializeError, RunningService};
use rmcp::transport::StreamableHttpClientTransport;
use rmcp::transport::streamable_http_client::StreamableHttpClientTransportConfig;
use rmcp::{ClientLifecycleMode, RoleClient, ServiceError, serve_client_with_lifecycle};
use serde_json::{Map, Value, json};
use tokio::time::{Instant, timeout};

use crate::ChatTool;
use crate::bots::Service;
use crate::bots::answers::log_failure;
use crate::bots::llm::tools::{PROCEDURE_PREFIX, arguments_of};
use crate::bots::model::LABEL_BYTES_MAX;
use crate::bots::procedures::Attempt;
use crate::bots::stored::{Call, Proof, Run, Settings};
use crate::bots::texts::{line, shorten};
use crate::bots::turn::Turn;
use crate::bots::v1::{self, AllowedTool, Bot, BotKind, McpServer};

const RESPONSE_BYTES_MAX: usize = 1024 * 1024;
const PAGES_MAX: usize = 10;
const LISTED_MAX: usize = 200;
const DESCRIPTION_BYTES_MAX: usize = 1_024;
/// A tool with a larger schema is not offered, because each prompt would contain it.
const SCHEMA_BYTES_MAX: usize = 8_192;
const RESULT_BYTES_MAX: usize = 4_096;
/// How long the settings form and a call wait for a server's handshake and tools.
const SERVER_TIME: Duration = Duration::from_secs(4);
/// How long a turn waits for a server's tools. The rest of its time is the model's.
const LISTING_TIME: Duration = Duration::from_millis(1_500);
/// How long a node reuses a bot's tools. The allow list applies at once.
const CACHE_TIME: Duration = Duration::from_secs(60);
const TOO_SLOW: &str = "no answer in time";

type Connection = RunningService<RoleClient, ClientConfig>;

/// The allowed tools that this node has seen recently, by channel account.
pub(crate) type Listings = Mutex<BTreeMap<String, Listing>>;

/// The tools of a bot's servers.
pub(crate) struct Listing {
    servers: Vec<McpServer>,
    expires: Instant,
    tools: Vec<ChatTool>,
}

impl Bot {
    /// Returns the allow list, with the server of each tool. Only an LLM bot has one.
    pub(crate) fn allowed_tools(&self) -> impl Iterator<Item = (&McpServer, &AllowedTool)> {
        let is_llm = self.kind() == BotKind::Llm;
        let servers = self.mcp_servers.iter().filter(move |_| is_llm);
        servers.flat_map(|server| server.tools.iter().map(move |tool| (server, tool)))
    }

    /// Returns the tool that a call names, if it is on the allow list.
    pub(crate) fn tool_of(&self, call: &Call) -> Option<(&McpServer, &AllowedTool)> {
        self.allowed_tools()
            .find(|(server, tool)| server.url == call.server && tool.name == call.name)
    }
}

impl McpServer {
    /// Returns true if `other` is the same server, and allows no call that this one does not.
    pub(crate) fn covers(&self, other: &Self) -> bool {
        let Self { url, secret_name, allow_private_host, tools } = other;
        self.url == *url
            && self.secret_name == *secret_name
            && self.allow_private_host == *allow_private_host
            && tools.iter().all(|tool| self.tools.iter().any(|own| own.covers(tool)))
    }
}

impl AllowedTool {
    /// A tool that only reads is called without a confirmation, so that flag allows more.
    fn covers(&self, other: &Self) -> bool {
        let Self { name, read_only, allow_unverified, label: _ } = other;
        self.name == *name
            && (self.read_only || !read_only)
            && (self.allow_unverified || !allow_unverified)
    }

    pub(crate) fn label_or_name(&self) -> &str {
        if self.label.is_empty() { &self.name } else { &self.label }
    }
}

/// Checks everything about a bot's servers that does not depend on other records or the network.
pub(crate) fn check(bot: &Bot) -> Result<(), Refusal> {
    let tools = Vec::from_iter(bot.mcp_servers.iter().flat_map(|server| &server.tools));
    for (at, tool) in tools.iter().enumerate() {
        let field = "bot.mcp_servers.tools.name";
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"_-.".contains(&byte);
        let problem = "must consist of ASCII letters, digits, dots, hyphens and underscores";
        require(tool.name.bytes().all(is_plain), field, problem)?;
        let problem = format!("must not start with {PROCEDURE_PREFIX}");
        require(!tool.name.starts_with(PROCEDURE_PREFIX), field, problem)?;
        let name = model_name(tool);
        let is_unique = tools[..at].iter().all(|other| model_name(other) != name);
        require(is_unique, field, "must be unique")?;
        let field = "bot.mcp_servers.tools.allow_unverified";
        require(
            tool.read_only || !tool.allow_unverified,
            field,
            "requires a tool that only reads",
        )?;
    }
    Ok(())
}

/// Returns a tool's name as model endpoints accept it.
pub(crate) fn model_name(tool: &AllowedTool) -> String {
    tool.name.replace('.', "_")
}

/// Checks that a server's address is allowed and that its secret exists. `path` names it in errors.
pub(crate) async fn check_server(
    context: &ServiceContext,
    path: &str,
    server: &McpServer,
    secret: NamedSecret<'_>,
) -> Result<(), Refusal> {
    let refused = |error| address_refusal(&format!("{path}.url"), error);
    let url = parse_url(&server.url).map_err(refused)?;
    let host = url.host_str().unwrap_or_default();
    context.guard(server.allow_private_host).check_host(host).await.map_err(refused)?;
    if server.secret_name.is_empty() {
        return Ok(());
    }
    let field = format!("{path}.secret_name");
    let secret =
        context.vault.check_secret(&field, secret, SecretPurpose::Bot, &server.url).await?;
    require(secret.is_some(), &field, "must name a stored secret")
}

fn describe_handshake(error: &ClientInitializeError) -> String {
    match error {
        _ if error.is_authorization_required() => "the server requires a valid token".to_owned(),
        ClientInitializeError::LegacyFallbackFailed { fallback, .. } => {
            describe_handshake(fallback)
        }
        ClientInitializeError::TransportError { .. } => {
            "the server cannot be reached, or refused the connection".to_owned()
        }
        _ => "the server does not speak a supported version of MCP".to_owned(),
    }
}

fn describe(error: &ServiceError) -> String {
    match error {
        ServiceError::McpError(error) => format!("JSON-RPC error {}", error.code.0),
        _ => "the response is missing, invalid or too large".to_owned(),
    }
}

async fn list(connection: &Connection) -> Result<Vec<Tool>, String> {
    let listed = connection.peer().list_all_tools_with_max_pages(PAGES_MAX).await;
    listed.map(|listed| listed.items).map_err(|error| describe(&error))
}

fn description(tool: &Tool) -> String {
    shorten(tool.description.as_deref().unwrap_or_default(), DESCRIPTION_BYTES_MAX)
}

/// Returns the tools of the allow list that a server has.
fn allowed(server: &McpServer, listed: &[Tool]) -> Vec<ChatTool> {
    let tools = server.tools.iter().filter_map(|allowed| {
        let tool = listed.iter().find(|tool| tool.name == allowed.name.as_str())?;
        let parameters = Value::Object(Map::clone(&tool.input_schema));
        Some(ChatTool { name: model_name(allowed), description: description(tool), parameters })
    });
    tools.filter(|tool| tool.parameters.to_string().len() <= SCHEMA_BYTES_MAX).collect()
}

fn parameters(run: &Run, tool: &str, arguments: Map<String, Value>) -> CallToolRequestParams {
    let id = (run.proof() != Proof::Unspecified).then_some(&run.customer);
    let customer = json!({"account": run.account, "id": id, "verified": id.is_some()});
    let mut meta = Map::new();
    meta.insert("antiphon/customer".to_owned(), customer);
    meta.insert("antiphon/conversation".to_owned(), json!(run.conversation_id));
    meta.insert("antiphon/idempotencyKey".to_owned(), json!(run.run_id));
    let mut parameters = CallToolRequestParams::new(tool.to_owned());
    parameters.arguments = Some(arguments);
    parameters.meta = Some(meta.into());
    parameters
}

/// Returns the text of a result. Images and other content are left out.
fn result_text(result: &CallToolResult) -> String {
    let blocks = result.content.iter().filter_map(|block| block.as_text());
    let text = Vec::from_iter(blocks.map(|block| block.text.as_str())).join("\n");
    match &result.structured_content {
        Some(structured) if text.is_empty() => shorten(&structured.to_string(), RESULT_BYTES_MAX),
        _ => shorten(&text, RESULT_BYTES_MAX),
    }
}

impl Service {
    /// Opens a session, which ends when it is dropped.
    async fn connect_mcp(&self, server: &McpServer) -> Result<Connection, String> {
        let url = parse_url(&server.url).map_err(|problem| format!("the URL {problem}"))?;
        let mut config = StreamableHttpClientTransportConfig::with_uri(url.as_str())
            .max_json_response_size(RESPONSE_BYTES_MAX)
            .max_sse_event_size(RESPONSE_BYTES_MAX)
            .reinit_on_expired_session(false);
        if !server.secret_name.is_empty() {
            let name = &server.secret_name;
            let secret = self.context.vault.secret(name, SecretPurpose::Bot, &server.url);
            let secret = secret.map_err(|refused| refused.message)?;
            config = config.auth_header(String::from_utf8_lossy(&secret).trim());
        }
        let ca_file = self.context.config.borrow().webhooks.ca_file.clone();
        let http = self.clients.http.get(&self.context.env, &ca_file, server.allow_private_host);
        let http = http.await.map_err(|error| root_cause(&error))?;
        let transport = StreamableHttpClientTransport::with_client(http.clone(), config);
        let product = Implementation::new("antiphon", env!("CARGO_PKG_VERSION"));
        let client = ClientConfig::new(ClientCapabilities::default(), product);
        let lifecycle = ClientLifecycleMode::Auto {
            preferred_versions: vec![ProtocolVersion::LATEST],
            legacy_version: Some(ProtocolVersion::LATEST_WITH_INITIALIZE),
        };
        let connection = Box::pin(serve_client_with_lifecycle(client, transport, lifecycle)).await;
        connection.map_err(|error| describe_handshake(&error))
    }

    async fn fetch_tools(&self, server: &McpServer, time: Duration) -> Result<Vec<Tool>, String> {
        let fetch = async {
            let connection = self.connect_mcp(server).await?;
            list(&connection).await
        };
        timeout(time, fetch).await.unwrap_or_else(|_| Err(TOO_SLOW.to_owned()))
    }

    pub(crate) async fn list_mcp_tools(
        &self,
        request: &v1::ListMcpToolsRequest,
        call: &ForwardCall,
    ) -> Result<v1::ListMcpToolsResponse, Refusal> {
        let server = request.server.clone().unwrap_or_default();
        kit::authorize_private_host(call, server.allow_private_host, false)?;
        let secret = NamedSecret::authorize(call, &server.secret_name, false)?;
        check_server(&self.context, "server", &server, secret).await?;
        if self.context.store.is_outbound_paused() {
            return Err(not_allowed("outbound traffic is paused"));
        }
        let listed = self.fetch_tools(&server, SERVER_TIME).await;
        let listed = listed
            .map_err(|problem| field_invalid("server", format!("lists no tools: {problem}")))?;
        let tools = listed.iter().take(LISTED_MAX).map(|tool| v1::McpTool {
            name: line(&tool.name, LABEL_BYTES_MAX),
            title: line(
                tool.title.as_deref().unwrap_or_default(),
                LABEL_BYTES_MAX - '…'.len_utf8(),
            ),
            description: description(tool),
        });
        Ok(v1::ListMcpToolsResponse { tools: tools.collect() })
    }

    /// Returns the tools of a bot's allow list. A server that fails is left out
    /// until the listing expires, so that the bot still answers from articles in time.
    pub(crate) async fn mcp_tools(&self, turn: &Turn) -> Vec<ChatTool> {
        let account = &turn.conversation.account;
        let servers = &turn.bot.mcp_servers;
        let is_fresh =
            |listing: &&Listing| listing.servers == *servers && Instant::now() < listing.expires;
        let cached = (self.clients.mcp.lock().get(account).filter(is_fresh))
            .map(|listing| listing.tools.clone());
        if let Some(tools) = cached {
            return tools;
        }
        let mut fetches = Vec::new();
        for server in servers.iter().filter(|server| !server.tools.is_empty()) {
            fetches.push(async move { (server, self.fetch_tools(server, LISTING_TIME).await) });
        }
        let mut tools = Vec::new();
        for (server, listed) in join_all(fetches).await {
            match listed {
                Ok(listed) => tools.extend(allowed(server, &listed)),
                Err(problem) => log_failure(account, &format!("an MCP server: {problem}")),
            }
        }
        let expires = Instant::now() + CACHE_TIME;
        let listing = Listing { servers: servers.clone(), expires, tools: tools.clone() };
        self.clients.mcp.lock().insert(account.clone(), listing);
        tools
    }

    /// Returns a session with the server of a call, if the account's bot still allows the tool.
    async fn prepare_call(&self, account: &str, call: &Call) -> Result<Connection, String> {
        let settings = self.context.store.local_control().get::<Settings>(account);
        let settings = settings.map_err(|refused| refused.message)?;
        let bot = settings.and_then(|stored| stored.value.bot).unwrap_or_default();
        let (server, _) = bot.tool_of(call).ok_or("the tool is no longer allowed")?;
        let connection = self.connect_mcp(server).await?;
        // The SDK learns from the listing which arguments the server also needs as headers.
        let listed = list(&connection).await?;
        if listed.iter().any(|tool| tool.name == call.name.as_str()) {
            Ok(connection)
        } else {
            Err("the server no longer has the tool".to_owned())
        }
    }

    /// Sends the call of a run that the gate has admitted. The caller limits the time.
    pub(crate) async fn call_tool(&self, run: &Run) -> Attempt {
        let call = run.call.clone().unwrap_or_default();
        let Ok(arguments) = arguments_of(&call) else {
            return Attempt::Refused("an argument is invalid".to_owned());
        };
        let connection = match timeout(SERVER_TIME, self.prepare_call(&run.account, &call)).await {
            Ok(Ok(connection)) => connection,
            Ok(Err(problem)) => return Attempt::Refused(problem),
            Err(_) => return Attempt::Refused(TOO_SLOW.to_owned()),
        };
        // Unlike the connection's method of the same name, the peer's never sends a second request.
        let sent = connection.peer().call_tool(parameters(run, &call.name, arguments)).await;
        let problem = match sent {
            Ok(result) if result.is_error == Some(true) => "the tool reported an error".to_owned(),
            Ok(result) => return Attempt::Done(result_text(&result)),
            Err(error) => describe(&error),
        };
        // An error does not say how far a change has come.
        if run.changes { Attempt::Lost(problem) } else { Attempt::Refused(problem) }
    }
}
