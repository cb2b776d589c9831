//! Stores each site's Asterisk with its password, and chooses the one for a new call.
//!
//! Invariant: the ARI password leaves the cluster only in the files of `GetAsteriskConfig`, and in
//! requests to the address that an admin has set.

use std::net::Ipv4Addr;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures::StreamExt as _;
use futures::future::join_all;
use futures::stream::FuturesOrdered;
use kit::{
    CONTROL_GROUP, DAY_MS, Entity as _, Order, Scan, SealedValue, ServiceContext, Stored,
    Transaction, hex, not_allowed, require,
};
use ports::requests::errors::{field_invalid, internal, not_found, refusal};
use proto_api::v1::{ErrorReason, Refusal};
use proto_internal::raft::v1::ForwardCall;
use reqwest::Url;
use ring::hmac;

use crate::asterisk::ari::Ari;
use crate::asterisk::config;
use crate::stored::ServerRecord;
use crate::{Service, lines, settings, v1};

const SIP_PORT: u16 = 5060;
const RTP_PORTS: (u16, u16) = (10_000, 19_999);

kit::entity!(|record| ServerRecord { kind: "voice_server", id: record.site.clone() });

kit::declare_handlers!(|service: &Arc<Service>, request, call| {
    v1::ListVoiceServersRequest => list(service).await,
    v1::SetVoiceServerRequest => set(&service.context, request, call).await,
    v1::DeleteVoiceServerRequest => delete(&service.context, request, call).await,
    v1::GetAsteriskConfigRequest => config_files(&service.context, request).await,
});

/// How to reach one site's Asterisk. It has no `Debug`, because of the password.
#[derive(Clone, PartialEq)]
pub(crate) struct Server {
    pub(crate) site: String,
    /// An origin, such as `http://10.1.0.5:8088`.
    pub(crate) ari_url: String,
    /// A host and a port.
    pub(crate) sip_address: String,
    pub(crate) password: String,
    pub(crate) allow_private_host: bool,
}

fn password_name(site: &str) -> String {
    format!("voice/ari/{site}")
}

/// Makes a site's Asterisk and its password move with the site's ID.
pub(crate) fn follow_site_renames(context: &ServiceContext) {
    context.names_sites::<ServerRecord>(
        |record, rename| rename.apply([&mut record.site]),
        |_, _| Some("the site has a phone server: move its calls, and delete it".to_owned()),
    );
    let vault = context.vault.clone();
    context.extensions.site_renames.lock().push(Box::new(move |rename, records, writes| {
        let former = password_name(rename.from);
        if let Some(sealed) = records.get::<SealedValue>(&former)? {
            let password = vault.seal(&password_name(rename.to), &vault.open(&sealed.value)?);
            writes.delete::<SealedValue>(&former).put(&password);
        }
        Ok(())
    }));
}

fn with_password(record: ServerRecord, password: Option<Vec<u8>>) -> Result<Server, Refusal> {
    let password = password.and_then(|password| String::from_utf8(password).ok());
    Ok(Server {
        password: password.ok_or_else(|| internal("an Asterisk's password is missing"))?,
        site: record.site,
        ari_url: record.ari_url,
        sip_address: record.sip_address,
        allow_private_host: record.allow_private_host,
    })
}

fn from_replica(context: &ServiceContext, record: ServerRecord) -> Result<Server, Refusal> {
    let password = context.vault.get(&password_name(&record.site))?;
    with_password(record, password)
}

async fn from_leader(context: &ServiceContext, record: ServerRecord) -> Result<Server, Refusal> {
    let name = password_name(&record.site);
    let sealed = context.store.get_or_local::<SealedValue>(&name).await?;
    with_password(record, sealed.map(|sealed| context.vault.open(&sealed.value)).transpose()?)
}

/// Returns all Asterisks from the local replica, sorted by site.
///
/// A restored cluster has none until it is resumed. It would otherwise displace the original
/// cluster's controllers, and hang up every call that its backup does not have.
pub(crate) fn all(context: &ServiceContext) -> Result<Vec<Server>, Refusal> {
    if context.store.is_outbound_paused() {
        return Ok(Vec::new());
    }
    let records = context.store.local_control().all::<ServerRecord>()?;
    records.into_iter().map(|stored| from_replica(context, stored.value)).collect()
}

/// Returns a site's Asterisk from the local replica, or `NOT_FOUND`.
pub(crate) fn of_site(context: &ServiceContext, site: &str) -> Result<Server, Refusal> {
    if context.store.is_outbound_paused() {
        return Err(kit::not_allowed("calls are paused after a restore"));
    }
    let stored = context.store.local_control().get::<ServerRecord>(site)?;
    from_replica(context, stored.ok_or_else(|| not_found(ServerRecord::KIND, site))?.value)
}

/// Returns the cell whose leader receives the new calls of a site's Asterisk.
pub(crate) fn entry_cell(context: &ServiceContext, site: &str) -> Option<u32> {
    let is_local = |name: &String| {
        context.channel_account(name).is_ok_and(|account| account.site.as_str() == site)
    };
    let mut accounts = lines::accounts(context).into_iter().filter(is_local);
    let cell = accounts.find_map(|account| context.cluster.cell_for_customer(&account, site).ok());
    cell.or_else(|| context.cluster.first_cell())
}

/// Returns when an Asterisk started, which shows that it responds.
async fn probe(service: &Service, server: &Server) -> Result<String, Refusal> {
    let ari = Ari::new(service, server).await?;
    Ok(ari.started().await?)
}

/// Returns a responding Asterisk within an account's residency, and when it started. It prefers the
/// account's site, and then this node's. `account` may be empty.
pub(crate) async fn choose(service: &Service, account: &str) -> Result<(Server, String), Refusal> {
    let context = &service.context;
    let mut servers = all(context)?;
    servers.sort_by_key(|server| server.site != context.site);
    if !account.is_empty() {
        let account = context.channel_account(account)?;
        servers.retain(|server| lines::allows_site(&account, &server.site));
        servers.sort_by_key(|server| server.site != account.site.as_str());
    }
    // All are asked at once, so several that are silent cost only one timeout.
    let mut probes = FuturesOrdered::new();
    for server in servers {
        probes.push_back(async move {
            let started = probe(service, &server).await;
            (server, started)
        });
    }
    let mut refused = not_allowed("no site that may carry this call has an Asterisk");
    while let Some((server, started)) = probes.next().await {
        match started {
            Ok(started) => return Ok((server, started)),
            Err(_) => refused = refusal(ErrorReason::NodeUnreachable, "no Asterisk responds"),
        }
    }
    Err(refused)
}

/// Returns the STUN and TURN servers, with credentials for a day in the form of coturn's
/// `use-auth-secret`.
pub(crate) fn ice_servers(context: &ServiceContext) -> Result<Vec<v1::IceServer>, Refusal> {
    let urls = settings::local(context)?.ice_urls;
    let (turn, stun): (Vec<_>, Vec<_>) = urls.into_iter().partition(|url| settings::is_turn(url));
    let mut servers = vec![v1::IceServer { urls: stun, ..v1::IceServer::default() }];
    if let Some(secret) = context.vault.get(settings::TURN_SECRET)? {
        let username = format!("{}:antiphon", (context.now_ms() + DAY_MS) / 1_000);
        let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, &secret);
        let credential = STANDARD.encode(hmac::sign(&key, username.as_bytes()));
        servers.push(v1::IceServer { urls: turn, username, credential });
    }
    servers.retain(|server| !server.urls.is_empty());
    Ok(servers)
}

/// Splits `HOST` or `HOST:PORT`. An IPv6 address keeps its brackets.
pub(crate) fn parse_address(address: &str) -> Option<(String, Option<u16>)> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b".-_:[]".contains(&byte);
    let url = Url::parse(&format!("any://{address}")).ok()?;
    let host = url.host_str().filter(|host| !host.is_empty())?;
    (address.bytes().all(is_plain) && url.port() != Some(0)).then(|| (host.to_owned(), url.port()))
}

async fn status(service: &Service, stored: Stored<ServerRecord>) -> v1::VoiceServerStatus {
    let record = stored.value;
    let probed = match from_leader(&service.context, record.clone()).await {
        Ok(server) => probe(service, &server).await,
        Err(refused) => Err(refused),
    };
    v1::VoiceServerStatus {
        server: Some(describe(record)),
        revision: stored.revision,
        responding: probed.is_ok(),
        problem: probed.err().map(|refused| refused.message).unwrap_or_default(),
    }
}

fn describe(record: ServerRecord) -> v1::VoiceServer {
    v1::VoiceServer {
        site: record.site,
        ari_url: record.ari_url,
        sip_address: record.sip_address,
        allow_private_host: record.allow_private_host,
    }
}

async fn list(service: &Service) -> Result<v1::ListVoiceServersResponse, Refusal> {
    let store = &service.context.store;
    let scan = Scan::prefix(ServerRecord::KIND, Order::Id, "");
    // Operators need the state most during an outage.
    let stored = store.scan_all::<ServerRecord>(CONTROL_GROUP, scan).await;
    let mut statuses = Vec::new();
    for stored in stored.or_else(|_| store.local_control().all())? {
        statuses.push(status(service, stored));
    }
    Ok(v1::ListVoiceServersResponse { servers: join_all(statuses).await })
}

async fn parse(context: &ServiceContext, given: v1::VoiceServer) -> Result<ServerRecord, Refusal> {
    let is_site = context.routing_config()?.sites.keys().any(|site| site.as_str() == given.site);
    let problem =
        "is not in the routing configuration; add it there, or on a new node add an agent";
    require(is_site, "server.site", problem)?;
    let is_origin = |url: &Url| {
        matches!(url.scheme(), "http" | "https")
            && url.as_str().trim_end_matches('/') == url.origin().ascii_serialization()
    };
    let url = Url::parse(&given.ari_url).ok().filter(is_origin);
    let problem = "must be a URL without a path, such as http://10.1.0.5:8088";
    let url = url.ok_or_else(|| field_invalid("server.ari_url", problem))?;
    let address = match given.sip_address.as_str() {
        "" => url.host_str().unwrap_or_default(),
        address => address,
    };
    let malformed = || field_invalid("server.sip_address", "must be like 10.1.0.5:5060");
    let (sip_host, sip_port) = parse_address(address).ok_or_else(malformed)?;
    context.check_url("server.ari_url", url.as_str(), given.allow_private_host).await?;
    context.check_host("server.sip_address", &sip_host, given.allow_private_host).await?;
    Ok(ServerRecord {
        site: given.site,
        ari_url: url.origin().ascii_serialization(),
        sip_address: format!("{sip_host}:{}", sip_port.unwrap_or(SIP_PORT)),
        allow_private_host: given.allow_private_host,
    })
}

pub(crate) async fn set(
    context: &ServiceContext,
    request: &v1::SetVoiceServerRequest,
    call: &ForwardCall,
) -> Result<v1::SetVoiceServerResponse, Refusal> {
    let record = parse(context, request.server.clone().unwrap_or_default()).await?;
    let rule = || async {
        let mut writes = context.store.replace(&record, request.revision).await?;
        if request.revision == 0 {
            let mut random = [0; 24];
            context.env.random.fill(&mut random);
            writes.put(&context.vault.seal(&password_name(&record.site), hex(&random).as_bytes()));
        }
        Ok((writes, ()))
    };
    let store = &context.store;
    store.write(call, CONTROL_GROUP, &request.request_id, rule).await?;
    let shown = store.read_back(store.get::<ServerRecord>(CONTROL_GROUP, &record.site)).await?;
    let revision = shown.as_ref().map_or(0, |stored| stored.revision);
    Ok(v1::SetVoiceServerResponse { server: shown.map(|stored| describe(stored.value)), revision })
}

pub(crate) async fn delete(
    context: &ServiceContext,
    request: &v1::DeleteVoiceServerRequest,
    call: &ForwardCall,
) -> Result<v1::DeleteVoiceServerResponse, Refusal> {
    let site = &request.site;
    let rule = || async {
        let found = context.store.existing::<ServerRecord>(CONTROL_GROUP, site).await?;
        let mut writes = Transaction::default();
        writes.require_unchanged(&found).delete::<ServerRecord>(site);
        writes.delete::<SealedValue>(&password_name(site));
        Ok((writes, v1::DeleteVoiceServerResponse {}))
    };
    context.store.write(call, CONTROL_GROUP, request.request_id.as_str(), rule).await
}

/// Completes a request with the addresses at which the nodes expect the Asterisk.
fn config_options(
    server: Server,
    request: &v1::GetAsteriskConfigRequest,
) -> Result<config::Options, Refusal> {
    let port_or = |given: u32, default: u16| {
        u16::try_from(given).ok().filter(|port| *port != 0).unwrap_or(default)
    };
    let ip = |field: &str, text: &str| {
        text.parse::<Ipv4Addr>().map_err(|_| field_invalid(field, "must be an IPv4 address"))
    };
    let (sip_host, sip_port) = parse_address(&server.sip_address).unwrap_or_default();
    let ari_port = Url::parse(&server.ari_url).ok().and_then(|url| url.port_or_known_default());
    let address = if request.address.is_empty() { &sip_host } else { &request.address };
    let external_address = Some(&request.external_address).filter(|text| !text.is_empty());
    Ok(config::Options {
        address: ip("address", address)?,
        sip_port: port_or(request.sip_port, sip_port.unwrap_or(SIP_PORT)),
        ari_port: port_or(request.ari_port, ari_port.unwrap_or_default()),
        rtp_ports: (
            port_or(request.rtp_port_first, RTP_PORTS.0),
            port_or(request.rtp_port_last, RTP_PORTS.1),
        ),
        password: server.password,
        nodes: request.nodes.clone(),
        trunk: request.trunk.clone(),
        trunk_sources: request.trunk_sources.clone(),
        external_address: external_address.map(|text| ip("external_address", text)).transpose()?,
        local_networks: request.local_networks.clone(),
    })
}

pub(crate) async fn config_files(
    context: &ServiceContext,
    request: &v1::GetAsteriskConfigRequest,
) -> Result<v1::GetAsteriskConfigResponse, Refusal> {
    let record = context.store.existing::<ServerRecord>(CONTROL_GROUP, &request.site).await?.value;
    let options = config_options(from_leader(context, record).await?, request)?;
    options.check()?;
    let files = config::render(&options).into_iter();
    let files = files.map(|(name, content)| v1::AsteriskFile { name, content });
    Ok(v1::GetAsteriskConfigResponse { files: files.collect() })
}
