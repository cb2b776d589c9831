//! The public URLs of the nodes, and the browser origins that may call the API.
//!
//! The control group already knows each node's advertised API address. A node whose public URL is not
//! plain HTTP at that address stores it in a record.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use proto_api::v1::Refusal;
use service_kit::{CONTROL_GROUP, Entity as _, Transaction};
use topology::state::NodeRecord;
use types::ids::NodeId;

use crate::Console;
use crate::stored::PublicUrl;

/// The delays between attempts to publish the URL double from the first value to the second.
const RETRY_DELAYS: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(8));

service_kit::entity!(|url| PublicUrl {
    kind: "public_url",
    reserved: true,
    id: url.node_id.to_string(),
});

impl Console {
    /// Returns true if a page from `origin` may call the API with a request that is sent to `host`.
    pub fn allows_origin(&self, origin: &str, host: &str) -> bool {
        let is_same_origin = config::is_origin(origin)
            && origin.split_once("://").is_some_and(|(_, own)| own.eq_ignore_ascii_case(host));
        // With DNS rebinding, any page can be same-origin. That gains it nothing unless the node
        // accepts well-known credentials.
        if is_same_origin && (!self.node.dev_credentials || is_loopback(host)) {
            return true;
        }
        let is_listed = |listed: &[String]| listed.iter().any(|allowed| allowed == origin);
        let is_configured = is_listed(&self.context.config.borrow().cors.allowed_origins);
        is_configured || self.own_origins().contains(origin)
    }

    /// Returns the origin at which browsers reach a node.
    pub fn public_url_of(&self, id: NodeId, node: &NodeRecord) -> String {
        if id.0 == self.node.id {
            return self.node.public_url.clone();
        }
        let records = self.context.store.local_control();
        match records.get::<PublicUrl>(&id.0.to_string()) {
            Ok(Some(published)) => published.value.url,
            _ => config::origin_of(&node.addresses.api, false),
        }
    }

    /// Returns the site and the public URL of every member, sorted by site. Each URL appears once.
    pub(crate) fn public_urls(&self) -> Vec<(String, String)> {
        let state = (self.node.control)();
        let mut urls = vec![(self.node.site.clone(), self.node.public_url.clone())];
        for (id, node) in &state.nodes {
            if id.0 == self.node.id || node.removed_wall_ms.is_some() {
                continue;
            }
            urls.push((node.site.to_string(), self.public_url_of(*id, node)));
        }
        urls.sort();
        let mut seen = BTreeSet::new();
        urls.retain(|(_, url)| config::is_origin(url) && seen.insert(url.clone()));
        urls
    }

    /// Returns the origins of the cluster's own pages: the public URLs and their loopback aliases.
    pub(crate) fn own_origins(&self) -> BTreeSet<String> {
        let urls = self.public_urls().into_iter();
        urls.flat_map(|(_, url)| loopback_alias(&url).into_iter().chain([url])).collect()
    }

    /// Makes this node's record match its configuration, and deletes the records of removed nodes.
    async fn update_record(&self) -> Result<(), Refusal> {
        let node = &self.node;
        let store = &self.context.store;
        let is_implied = node.public_url == config::origin_of(&node.api_address, false);
        let wanted =
            (!is_implied).then(|| PublicUrl { node_id: node.id, url: node.public_url.clone() });
        let id = node.id.to_string();
        let current = store.get::<PublicUrl>(CONTROL_GROUP, &id).await?;
        if current.map(|current| current.value) == wanted {
            return Ok(());
        }
        let mut writes = Transaction::default();
        match &wanted {
            Some(record) => writes.put(record),
            None => writes.delete::<PublicUrl>(&id),
        };
        let state = (node.control)();
        for record in store.local_control().all::<PublicUrl>()? {
            let other = NodeId(record.value.node_id);
            let is_removed = match state.nodes.get(&other) {
                Some(known) => known.removed_wall_ms.is_some(),
                None => other < state.next_node,
            };
            if is_removed && other.0 != node.id {
                writes.delete::<PublicUrl>(&record.value.id());
            }
        }
        store.commit(CONTROL_GROUP, writes).await.map(drop)
    }
}

/// Publishes the node's public URL, and retries until that succeeds or the node stops.
pub(crate) async fn publish(console: Arc<Console>) {
    let attempts = async {
        let (mut delay, delay_max) = RETRY_DELAYS;
        while let Err(refusal) = console.update_record().await {
            tracing::debug!(reason = ?refusal.reason(), "failed to publish the public URL");
            tokio::time::sleep(delay).await;
            delay = delay_max.min(delay * 2);
        }
    };
    tokio::select! {
        biased;
        () = console.context.stop.cancelled() => {}
        () = attempts => {}
    }
}

/// Splits `host` or `host:port` into the host and the rest.
fn split_port(authority: &str) -> (&str, &str) {
    let colon = authority.rfind(':').filter(|_| !authority.ends_with(']'));
    authority.split_at(colon.unwrap_or(authority.len()))
}

fn is_loopback(authority: &str) -> bool {
    let host = split_port(authority).0;
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    host.eq_ignore_ascii_case("localhost") || address.is_ok_and(|address| address.is_loopback())
}

/// Returns `origin` with `localhost` in place of `127.0.0.1`, or the reverse.
fn loopback_alias(origin: &str) -> Option<String> {
    let (scheme, authority) = origin.split_once("://")?;
    match split_port(authority) {
        ("localhost", port) => Some(format!("{scheme}://127.0.0.1{port}")),
        ("127.0.0.1", port) => Some(format!("{scheme}://localhost{port}")),
        _ => None,
    }
}
