//! The admin tokens with which the tests' clients authenticate.
//!
//! They are recovery tokens, which work before a cluster has formed and have no rate limit.

use std::cell::RefCell;

use cluster::forward::link;
use platform::Env;
use platform::keyring::Keyring;
use server::Node;
use testkit::bearer::{AuthChannel, FAR_FUTURE_WALL_MS, with_token};

thread_local! {
    /// The key and ID of the cluster that this thread's test started last.
    static CLUSTER: RefCell<Option<(Keyring, String)>> = const { RefCell::new(None) };
}

/// Returns an admin token for the cluster of `node`.
pub(crate) fn admin_token(node: &Node) -> String {
    let cluster_id = &node.identity().cluster_id;
    auth::recovery_token(node.cluster_key(), cluster_id, FAR_FUTURE_WALL_MS)
}

/// Makes `client_of` authenticate for the cluster of `node`. The helpers that start a cluster call
/// this.
pub(crate) fn use_cluster_of(node: &Node) {
    let cluster_id = node.identity().cluster_id.clone();
    CLUSTER.set(Some((node.cluster_key().clone(), cluster_id)));
}

/// Returns an admin token for the cluster given to [`use_cluster_of`], or else the `dev` token.
pub(crate) fn current_admin_token() -> String {
    CLUSTER.with_borrow(|cluster| match cluster {
        Some((key, id)) => auth::recovery_token(key, id, FAR_FUTURE_WALL_MS),
        None => auth::DEV_TOKEN.to_owned(),
    })
}

/// Connects to the API port of `node` as an admin.
pub(crate) async fn admin_channel(env: &Env, node: &Node) -> AuthChannel {
    let address = node.addresses().api.to_string();
    let channel = link::connect(env.network.clone(), address, None).await;
    with_token(channel.unwrap(), &admin_token(node))
}
