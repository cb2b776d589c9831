//! `antiphon voice server` and `antiphon voice config`: each site's Asterisk, and its files.

use std::fs::OpenOptions;
use std::io::Write as _;
use std::net::Ipv4Addr;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use ::voice::v1 as api;
use clap::Args;

use super::connect_patiently;
use crate::command::{Command, command, group, printed, with_args};
use crate::support::args::assign;
use crate::support::connection::CliConnection;
use crate::support::error::{CliError, Exit};
use crate::support::table::{new_table, render_table};
use crate::support::terminal::Terminal;
use crate::support::{OutputFormat, json};

const SIP_PORT: u16 = 5060;
const ARI_PORT: u16 = 8088;
/// The files hold passwords. The group may read them, because Asterisk runs as another user.
const FILE_MODE: u32 = 0o640;

pub(super) const CONFIG: Command =
    command("config", &with_args(config)).connects(connect_patiently);

pub(super) const COMMAND: Command = group("server")
    .about("Manage where the nodes reach each site's Asterisk.")
    .connects(connect_patiently)
    .subcommands(&[LIST, command("set", &with_args(set)), command("delete", &with_args(delete))]);

const LIST: Command = command("list", &printed::<api::ListVoiceServersRequest>(print_list))
    .about("List the Asterisks, and whether each one answers the responding node.");

fn print_list(listed: api::ListVoiceServersResponse) {
    let mut table = new_table(&["SITE", "ARI", "SIP", "STATE"]);
    for status in listed.servers {
        let server = status.server.unwrap_or_default();
        let state =
            if status.responding { "up".to_owned() } else { format!("down: {}", status.problem) };
        table.add_row([server.site, server.ari_url, server.sip_address, state]);
    }
    out!("{}", render_table(&table));
}

/// Returns a request that would leave a site's Asterisk unchanged. Its revision is 0 if there is none.
async fn current(conn: &CliConnection, site: &str) -> Result<api::SetVoiceServerRequest, CliError> {
    let listed = conn.client.call(api::ListVoiceServersRequest {}).await?.servers;
    let is_of_site = |server: &api::VoiceServer| server.site == site;
    let found = listed.into_iter().find(|status| status.server.as_ref().is_some_and(is_of_site));
    let found = found.unwrap_or_default();
    let new = api::VoiceServer { site: site.to_owned(), ..Default::default() };
    let server = api::VoiceServer { allow_private_host: true, ..found.server.unwrap_or(new) };
    Ok(api::SetVoiceServerRequest {
        request_id: String::new(),
        server: Some(server),
        revision: found.revision,
    })
}

/// Add a site's Asterisk, or change its addresses. It keeps its password.
#[derive(Args)]
struct SetArgs {
    /// Site ID.
    site: String,
    /// Origin of its HTTP server, such as `http://10.1.0.5:8088`.
    #[arg(long, value_name = "URL")]
    ari_url: String,
    /// Host and port at which it receives SIP. By default, port 5060 on the same host.
    #[arg(long, value_name = "HOST:PORT")]
    sip_address: Option<String>,
}

async fn set(conn: &CliConnection, args: SetArgs) -> Result<Exit, CliError> {
    let mut request = current(conn, &args.site).await?;
    let server = request.server.get_or_insert_default();
    server.ari_url = args.ari_url;
    server.sip_address = args.sip_address.unwrap_or_default();
    conn.submit(request, &format!("updated the Asterisk of {}", args.site)).await
}

/// Remove a site's Asterisk. Its calls count as cut off, and their callers are owed a callback.
#[derive(Args)]
struct DeleteArgs {
    /// Site ID.
    site: String,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
}

async fn delete(conn: &CliConnection, args: DeleteArgs) -> Result<Exit, CliError> {
    let site = args.site;
    let question = format!("Remove the Asterisk of {site}, and cut off its calls?");
    Terminal::detect().confirm(&question, args.yes)?;
    let done = format!("removed the Asterisk of {site}");
    conn.submit(api::DeleteVoiceServerRequest { request_id: String::new(), site }, &done).await
}

/// Write the configuration of a site's Asterisk, and add that Asterisk to the cluster if it is new.
#[derive(Args)]
struct ConfigArgs {
    /// Site ID.
    site: String,
    /// Directory for the files, such as /etc/asterisk. Files with the same names are replaced.
    #[arg(long)]
    dir: PathBuf,
    /// Address on which Asterisk listens. It is required for a new one.
    #[arg(long, value_name = "IP")]
    address: Option<Ipv4Addr>,
    /// Addresses or ranges from which the nodes of all sites connect.
    #[arg(long, value_name = "CIDR", value_delimiter = ',', required = true)]
    node: Vec<String>,
    /// The carrier's host, to which outbound calls go.
    #[arg(long, value_name = "HOST[:PORT]")]
    trunk: String,
    /// Addresses or ranges from which calls arrive. By default, the trunk's host.
    #[arg(long, value_name = "CIDR", value_delimiter = ',')]
    trunk_source: Vec<String>,
    /// SIP port. For a new Asterisk, the default is 5060.
    #[arg(long, value_name = "PORT")]
    sip_port: Option<u16>,
    /// HTTP port. For a new Asterisk, the default is 8088.
    #[arg(long, value_name = "PORT")]
    ari_port: Option<u16>,
    /// UDP ports for audio. By default, 10000-19999.
    #[arg(long, value_name = "FIRST-LAST", value_parser = parse_ports)]
    rtp_ports: Option<(u16, u16)>,
    /// Public address of an Asterisk behind NAT.
    #[arg(long, value_name = "IP")]
    external_address: Option<Ipv4Addr>,
    /// Networks that Asterisk reaches without NAT, in addition to the nodes.
    #[arg(long, value_name = "CIDR", value_delimiter = ',')]
    local_network: Vec<String>,
    /// Where the nodes reach its HTTP server, if not at the address on which it listens.
    #[arg(long, value_name = "URL")]
    ari_url: Option<String>,
    /// Where the nodes send it SIP, if not to the address on which it listens.
    #[arg(long, value_name = "HOST:PORT")]
    sip_address: Option<String>,
}

fn parse_ports(text: &str) -> Result<(u16, u16), &'static str> {
    let parse = || {
        let (first, last) = text.split_once('-')?;
        Some((first.parse().ok()?, last.parse().ok()?))
    };
    parse().ok_or("expected two ports, such as 10000-19999")
}

/// Stores a new Asterisk, or the addresses that are given for a known one. Returns true if it is new.
async fn register(conn: &CliConnection, args: &ConfigArgs) -> Result<bool, CliError> {
    let mut request = current(conn, &args.site).await?;
    let is_new = request.revision == 0;
    let server = request.server.get_or_insert_default();
    let before = server.clone();
    if let Some(address) = args.address.filter(|_| is_new) {
        server.ari_url = format!("http://{address}:{}", args.ari_port.unwrap_or(ARI_PORT));
        server.sip_address = format!("{address}:{}", args.sip_port.unwrap_or(SIP_PORT));
    }
    assign(&mut server.ari_url, args.ari_url.clone());
    assign(&mut server.sip_address, args.sip_address.clone());
    if server.ari_url.is_empty() {
        return Err(CliError::usage(format!("{} has no Asterisk yet; pass --address", args.site)));
    }
    eprintln!("the nodes reach this Asterisk at {}; --ari-url changes that", server.ari_url);
    if *server != before {
        conn.client.call(request).await?;
    }
    Ok(is_new)
}

fn write_files(dir: &Path, files: &[api::AsteriskFile]) -> Result<(), CliError> {
    std::fs::create_dir_all(dir).map_err(|error| CliError::unwritable(dir, &error))?;
    for file in files {
        if Path::new(&file.name).file_name().is_none_or(|name| name != file.name.as_str()) {
            return Err(CliError::new(format!("the node sent the file name {}", file.name)));
        }
        let path = dir.join(&file.name);
        let mut options = OpenOptions::new();
        let opened = options.write(true).create(true).truncate(true).mode(FILE_MODE).open(&path);
        let written = opened.and_then(|mut opened| opened.write_all(file.content.as_bytes()));
        written.map_err(|error| CliError::unwritable(&path, &error))?;
    }
    Ok(())
}

async fn fetch_and_write(
    conn: &CliConnection,
    args: ConfigArgs,
) -> Result<api::GetAsteriskConfigResponse, CliError> {
    let text = |address: Option<Ipv4Addr>| address.map(|ip| ip.to_string()).unwrap_or_default();
    let (rtp_port_first, rtp_port_last) = args.rtp_ports.unwrap_or_default();
    let request = api::GetAsteriskConfigRequest {
        site: args.site,
        address: text(args.address),
        sip_port: args.sip_port.map_or(0, u32::from),
        ari_port: args.ari_port.map_or(0, u32::from),
        rtp_port_first: rtp_port_first.into(),
        rtp_port_last: rtp_port_last.into(),
        nodes: args.node,
        trunk: args.trunk,
        trunk_sources: args.trunk_source,
        external_address: text(args.external_address),
        local_networks: args.local_network,
    };
    let response = conn.client.call(request).await?;
    write_files(&args.dir, &response.files)?;
    eprintln!("wrote {} files to {}", response.files.len(), args.dir.display());
    Ok(response)
}

async fn config(conn: &CliConnection, args: ConfigArgs) -> Result<(), CliError> {
    let site = args.site.clone();
    let is_new = register(conn, &args).await?;
    let written = fetch_and_write(conn, args).await;
    if written.is_err() && is_new {
        // An Asterisk without its files would only show as a problem.
        let request =
            api::DeleteVoiceServerRequest { request_id: String::new(), site: site.clone() };
        conn.client.call(request).await?;
    }
    let mut written = written?;
    if conn.client.call(api::ListLinesRequest {}).await?.lines.is_empty() {
        eprintln!("next: antiphon voice line add phone --site {site} --queue QUEUE");
    }
    eprintln!("next: start or restart Asterisk, and check `antiphon voice server list`");
    if matches!(conn.output, OutputFormat::Json) {
        // Only the names are printed, because the contents have passwords.
        written.files.iter_mut().for_each(|file| file.content.clear());
        json::print("GetAsteriskConfigResponse", &written)?;
    }
    Ok(())
}
