//! Connects the node's keys to the peer port and to the key service.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bootstrap::NodeKeys;
use cluster_keys::{KeyHost, Member};
use control_state::{CONTROL_GROUP, ControlStateWatch};
use forward::Forwarder;
use forward::serve::PeerKeys;
use keyring::{Key, KeyId, Keyring};
use platform::PublicKey;
use proto_api::v1::Refusal;
use proto_internal::raft::v1::{
    FetchKeysRequest, FetchKeysResponse, JoinRequest, JoinResponse, StoreKeyRequest,
    StoreKeyResponse,
};
use requests::errors;
use service_kit::ServiceContext;

/// Timeout for sending a key to one member, or for fetching its keys.
const KEY_TIMEOUT: Duration = Duration::from_millis(1_500);

/// The node's keys, with access to the rest of the cluster.
pub(crate) struct ConnectedKeys {
    pub(crate) keys: Arc<NodeKeys>,
    pub(crate) context: ServiceContext,
    pub(crate) forwarder: Forwarder,
    pub(crate) control: ControlStateWatch,
    pub(crate) node_id: u64,
}

impl ConnectedKeys {
    /// Copies the key `id`, and the earlier ones that this node missed, from a member that has it.
    async fn fetch(&self, id: KeyId) -> io::Result<()> {
        for node in self.forwarder.connected() {
            let call =
                self.forwarder.call_node(node, CONTROL_GROUP, FetchKeysRequest {}, KEY_TIMEOUT);
            let theirs = call.await.and_then(|found| Keyring::decode(&found.keyring).ok());
            let Some(theirs) = theirs.filter(|theirs| theirs.export(id).is_some()) else {
                continue;
            };
            for missed in 1..=id {
                if let Some(key) = theirs.export(missed) {
                    self.keys.store(missed, key).await?;
                }
            }
            return Ok(());
        }
        Err(io::Error::other("no connected node has the key"))
    }
}

#[async_trait]
impl KeyHost for ConnectedKeys {
    fn new_token_id(&self) -> u64 {
        bootstrap::token::new_id(&self.context.env.random)
    }

    fn join_token(&self, site: &str, expires_wall_ms: u64, id: u64) -> String {
        self.keys.join_tokens().encode(site, expires_wall_ms, id)
    }

    async fn files_to_copy(&self) -> Option<u64> {
        attachments::files_to_copy(&self.context).await
    }

    fn members(&self) -> Vec<Member> {
        let state = self.control.latest();
        let standby = topology::placement::standby_site(&state).map(|(site, _)| site);
        let members = state.member_nodes().map(|(id, node)| Member {
            id: id.0,
            name: node.name.to_string(),
            site: node.site.to_string(),
            peer_address: node.addresses.peer.clone(),
            is_leaving: !node.is_active(),
            is_standby: standby.as_ref() == Some(&node.site),
        });
        members.collect()
    }

    async fn send(&self, node: u64, key_id: KeyId, key: Key) -> bool {
        if node == self.node_id {
            return self.keys.store(key_id, key).await.is_ok();
        }
        let key = key.to_vec().into();
        let request = StoreKeyRequest { key_id, key };
        let call = self.forwarder.call_node(node, CONTROL_GROUP, request, KEY_TIMEOUT);
        call.await.is_some()
    }

    async fn activate(&self, id: KeyId) -> io::Result<()> {
        if self.keys.keyring().export(id).is_none() {
            self.fetch(id).await?;
        }
        self.keys.activate(id).await
    }
}

#[async_trait]
impl PeerKeys for ConnectedKeys {
    async fn authorize(&self, request: &mut JoinRequest) -> Result<(), Refusal> {
        let verified_with = self.keys.keyring().active();
        self.keys.authorize(request, &self.control.latest())?;
        // A node that has missed a rotation would accept the tokens that it invalidated.
        if cluster_keys::active_key(&self.context.store).await? > verified_with {
            return Err(errors::forming("this node's copy of the cluster key"));
        }
        // A first node that rebuilds itself may be configured with the name that all sites share.
        let addresses = self.context.addresses();
        for address in [&mut request.api_address, &mut request.peer_address] {
            if let Some(own) = addresses.unshared(&request.site, address) {
                *address = own;
            }
        }
        cluster_keys::check_not_revoked(&self.context.store, request.token_id).await
    }

    fn welcome(&self, response: &mut JoinResponse, key: &PublicKey) {
        self.keys.welcome(response, key);
    }

    async fn store_key(&self, request: &StoreKeyRequest) -> Result<StoreKeyResponse, Refusal> {
        let key = Key::try_from(&request.key[..]).map_err(|_| errors::message_malformed())?;
        let stored = self.keys.store(request.key_id, key).await;
        stored.map_err(|error| errors::internal(error.to_string()))?;
        Ok(StoreKeyResponse {})
    }

    fn fetch_keys(&self) -> FetchKeysResponse {
        FetchKeysResponse { keyring: self.keys.keyring().encode().into() }
    }
}
