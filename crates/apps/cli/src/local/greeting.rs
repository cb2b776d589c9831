//! What `antiphon start` tells the operator while the node comes up.

use std::io;
use std::time::Duration;

use admin::cluster_keys::v1::{ListNewSitesRequest, NewSite, NewSiteState};
use platform::config::{ApiTlsMode, Config};
use server::Node;
use tokio::time::{sleep, timeout};
use types::ids::NodeId;

use crate::cluster::new_site;

/// Interval between attempts to read whether there is an admin, while the node elects its leaders.
const LEADER_POLL: Duration = Duration::from_millis(200);
/// Interval between reports of a copy's progress.
const COPY_POLL: Duration = Duration::from_secs(1);
/// How long a node that has joined waits for the cluster before it suspects a closed port.
const CONTACT_TIMEOUT: Duration = Duration::from_secs(20);
/// The words with which the last part of every greeting begins.
pub const RUNNING: &str = "Antiphon is running.";

/// Shows the operator some lines.
pub trait Say: FnMut(&str) -> io::Result<()> + Send + 'static {}

impl<F: FnMut(&str) -> io::Result<()> + Send + 'static> Say for F {}

/// Starts to pass the greeting to `say`.
pub fn spawn(node: &Node, mut say: impl Say) {
    let (context, node) = (node.service_context(), node.clone());
    let greeting = async move {
        if let Err(error) = greet(&node, &mut say).await {
            tracing::debug!(%error, "nothing reads the greeting any more");
        }
    };
    context
        .env
        .edge
        .spawn("greeting", context.stop.clone().run_until_cancelled_owned(greeting))
        .detach();
}

/// Prints the address of the console once it works, with the setup token until there is an admin.
async fn greet(node: &Node, say: &mut impl Say) -> io::Result<()> {
    let context = node.service_context();
    let config = context.config.borrow().clone();
    let has_joined = !config.cluster.join.is_empty();
    if has_joined && timeout(CONTACT_TIMEOUT, node.public_address()).await.is_err() {
        let peer = &config.listen.advertise_peer;
        say(&format!("waiting for the other sites; check that they can reach {peer}"))?;
    }
    wait_until_announced(node, &config).await;
    let url = node.public_address().await;
    let last_progress = if has_joined { follow_copy(node, say).await? } else { None };
    if config.tls.api_mode() == ApiTlsMode::Acme {
        say(&format!("checking the certificate for {url}"))?;
    }
    if let Err(problem) = node.certificate_issued().await {
        say(&format!("warning: {problem}"))?;
        say("the node keeps trying; to try at once, run this command again")?;
    }
    drop(node.ready().wait_for(|is_ready| *is_ready).await);
    let has_admin = loop {
        if let Ok(has_admin) = auth::has_had_admin(node.store()).await {
            break has_admin;
        }
        sleep(LEADER_POLL).await;
    };
    if let Some(ready) = last_progress {
        say(&ready)?;
    }
    if has_admin {
        return say(&format!("\n{RUNNING} Sign in at {url}"));
    }
    let key = admin::backup::RecoveryKey::first_of(&context.keyring);
    say(&format!("\nrecovery key: {key}"))?;
    say("  store it away from this machine now: no backup can be restored without it")?;
    let token = auth::setup_token(&context.keyring, &context.cluster_id);
    say(&format!("\n{RUNNING} To create the first admin, open this link, which works once:"))?;
    say(&format!("\n  {url}/setup#{token}\n"))
}

/// Waits until the cluster has recorded the API address of this run. After a restore or a change of the
/// port, the record has another, which a cluster without a public address would hand out.
async fn wait_until_announced(node: &Node, config: &Config) {
    let context = node.service_context();
    let mut configured = config.listen.advertise_api.clone();
    if configured.is_empty() {
        configured = node.addresses().api.to_string();
    }

    loop {
        let own = context.addresses().unshared(&context.site, &configured);
        let state = node.control().latest();
        let record = state.nodes.get(&NodeId(node.identity().node_id));
        if record.is_some_and(|record| record.addresses.api == *own.as_ref().unwrap_or(&configured))
        {
            return;
        }
        sleep(LEADER_POLL).await;
    }
}

/// Prints each step of a new site's copy. Returns the line that says that it is ready, or `None` if the
/// site is not new.
async fn follow_copy(node: &Node, say: &mut impl Say) -> io::Result<Option<String>> {
    let context = node.service_context();
    // Until its replica has this node's join, a new site has no node.
    let is_own = |new: &&NewSite| {
        new.site == context.site && (new.node.is_empty() || new.node == context.node_name)
    };
    let mut shown = String::new();
    loop {
        let line = match context.api.call_as_system(&ListNewSitesRequest {}).await {
            Ok(listed) => match listed.sites.iter().find(is_own) {
                None => return Ok(None),
                Some(own) if own.state() == NewSiteState::Ready => {
                    return Ok(Some(new_site::describe(own)));
                }
                Some(own) => new_site::describe(own),
            },
            Err(refused) => format!("waiting: {}", refused.message),
        };
        if line != shown {
            say(&line)?;
            shown = line;
        }
        sleep(COPY_POLL).await;
    }
}
