//! `antiphon cluster address` and `antiphon site set`: the addresses at which the cluster is reached.

use std::time::Duration;

use admin::addresses::v1::{
    Addresses, GetAddressesRequest, RemoveFormerAddressRequest, SetPublicAddressRequest,
    SetSiteAddressRequest,
};
use cli_services::support::args::{AddrArgs, ConnectionArgs};
use cli_services::support::connection::{CliConnection, Target};
use cli_services::support::error::{CliError, Exit};
use cli_services::support::output::sanitize;

use crate::args::{AddressArgs, AddressCommand};

/// How long a command waits for the sites' addresses after it has done its own work.
const LEARN_TIMEOUT: Duration = Duration::from_secs(3);

/// Runs `antiphon cluster address`.
pub async fn run(args: AddressArgs) -> Result<Exit, CliError> {
    let conn = match &args.command {
        Some(AddressCommand::Set { conn, .. } | AddressCommand::Remove { conn, .. }) => conn,
        None => &args.conn,
    };
    let nodes = conn.nodes.clone();
    let conn = CliConnection::from_args(conn)?;
    let exit = match args.command {
        None => conn.show(GetAddressesRequest {}, |read| print(read.addresses)).await?,
        Some(AddressCommand::Set { url, .. }) => {
            let request = SetPublicAddressRequest { url, ..Default::default() };
            let exit = conn.show(request, |done| print(done.addresses)).await?;
            eprintln!(
                "new links use this address; point it to the sites in DNS, and register it with \
                 your sign-in providers\nformer addresses work until you remove them"
            );
            exit
        }
        Some(AddressCommand::Remove { url, .. }) => {
            let request = RemoveFormerAddressRequest { url, ..Default::default() };
            conn.show(request, |done| print(done.addresses)).await?
        }
    };
    learn_sites(&nodes).await;
    Ok(exit)
}

/// Runs `antiphon site set`.
pub async fn set_site(site: String, host: String, conn: &ConnectionArgs) -> Result<Exit, CliError> {
    let advice = (!host.is_empty()).then(|| {
        format!("point {host} to site {site} in DNS; antiphon status shows any certificate problem")
    });
    let request = SetSiteAddressRequest { site, url: host, ..Default::default() };
    let exit = CliConnection::from_args(conn)?.show(request, |done| print(done.addresses)).await?;
    if let Some(advice) = advice {
        eprintln!("{advice}");
    }
    learn_sites(&conn.nodes).await;
    Ok(exit)
}

fn print(addresses: Option<Addresses>) {
    let addresses = addresses.unwrap_or_default();
    let unset = if addresses.is_public_url_set { "" } else { " (not set, so this site's own)" };
    let mut lines = vec![("public".to_owned(), format!("{}{unset}", addresses.public_url))];
    for site in addresses.sites {
        let note = match (site.has_nodes, site.is_own) {
            (false, _) => " (the site has no node yet)",
            (true, false) => " (the site has no address of its own)",
            (true, true) => "",
        };
        lines.push((format!("site {}", site.site), format!("{}{note}", site.url)));
    }
    lines.extend(addresses.former_urls.into_iter().map(|url| ("former".to_owned(), url)));
    let width = lines.iter().map(|(label, _)| label.chars().count()).max().unwrap_or_default();
    for (label, text) in lines {
        outln!("{:width$}  {}", sanitize(&label), sanitize(&text));
    }
}

/// Saves the cluster's addresses in the context that `nodes` select, if any, so that it outlives the site
/// at which the user has signed in. A failure leaves the context as it is.
pub async fn learn_sites(nodes: &AddrArgs) {
    let learning = async {
        let target = Target::from_args(nodes)?;
        if !target.may_save_fallbacks() {
            return Ok(());
        }
        let response = target.connect()?.call(GetAddressesRequest {}).await?;
        let addresses = response.addresses.unwrap_or_default();
        // Until a node has joined under it, a name may be mistyped, and belong to someone else.
        let sites = addresses.sites.into_iter().filter(|site| site.has_nodes).map(|site| site.url);
        target.save_fallbacks(sites.chain([addresses.public_url]))
    };
    let failure: CliError = match tokio::time::timeout(LEARN_TIMEOUT, learning).await {
        Ok(Ok(())) => return,
        Ok(Err(failure)) => failure,
        Err(_) => CliError::new("the cluster did not answer in time"),
    };
    eprintln!("warning: cannot save the sites' addresses in the context: {}", failure.message);
}
