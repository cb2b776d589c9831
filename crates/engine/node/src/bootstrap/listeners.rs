//! Checks that a running node could listen on its configured addresses after a restart.

use std::net::SocketAddr;

use platform::Env;
use platform::config::Config;

use crate::bootstrap::NodeError;

/// The configured addresses with which a node has started.
#[derive(Debug, Clone)]
pub struct ListenAddresses(Vec<SocketAddr>);

impl ListenAddresses {
    /// Returns the addresses in a node's configuration.
    pub fn of(config: &Config) -> Self {
        Self(listen_keys(config).into_iter().map(|(_, address)| address).collect())
    }

    /// Briefly binds each address of `config` that has been edited since the start.
    ///
    /// # Errors
    /// Returns [`NodeError::Listen`] for the first address that cannot be bound.
    pub async fn check_edits(&self, config: &Config, env: &Env) -> Result<(), NodeError> {
        for (key, address) in listen_keys(config) {
            if self.0.contains(&address) {
                continue;
            }
            // The node's own ports are free once it has stopped.
            let is_own_port = self.0.iter().any(|own| own.port() == address.port());
            let mut probe = address;
            if is_own_port {
                probe.set_port(0);
            }
            if let Err(source) = env.network.listen(probe).await {
                return Err(NodeError::Listen { key, address, source });
            }
        }
        Ok(())
    }
}

fn listen_keys(config: &Config) -> Vec<(&'static str, SocketAddr)> {
    let mut keys = vec![("listen.api", config.listen.api), ("listen.peer", config.listen.peer)];
    if let Ok(Some(address)) = config.listen.admin() {
        keys.push(("listen.admin", address));
    }
    keys
}
