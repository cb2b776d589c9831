//! Asks the system's name servers for a domain's MX records, with `hickory-resolver`.
//!
//! The answer is not authenticated, so a credential must never go to a host that only it names.

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use hickory_resolver::Resolver;
use hickory_resolver::config::{NameServerConfig, ResolveHosts, ResolverConfig};
use hickory_resolver::net::NetError;
use hickory_resolver::net::runtime::iocompat::AsyncIoTokioAsStd;
use hickory_resolver::net::runtime::{
    RuntimeProvider, Spawn as _, TokioHandle, TokioRuntimeProvider, TokioTime,
};
use hickory_resolver::proto::rr::{Name, RData};
use platform::{Env, Network};
use resolv_conf::ScopedIp;
use tokio::io::DuplexStream;

const RESOLVER_FILE: &str = "/etc/resolv.conf";
const RESOLVER_FILE_BYTES_MAX: usize = 16 * 1024;
/// The system's resolver also ignores any further name servers.
const SERVERS_MAX: usize = 3;
const PIPE_BYTES: usize = 4 * 1024;

/// Returns the preferred server for a domain's mail, in lowercase. The caller applies a timeout.
pub(crate) async fn mail_exchanger(env: &Env, domain: &str) -> Option<String> {
    let lookup = async {
        let file = env.disk.read(Path::new(RESOLVER_FILE), RESOLVER_FILE_BYTES_MAX).await?;
        look_up(env.network.clone(), &file, domain).await
    };
    lookup.await.inspect_err(|error| tracing::debug!(%error, "found no MX record")).ok()?
}

/// Returns the name servers in a `resolv.conf`. Like the system, it skips malformed lines. The
/// resolver's own reader of that file does not exist on macOS.
fn name_servers(resolver_file: &[u8]) -> Vec<NameServerConfig> {
    let (system, _malformed) = resolv_conf::Config::parse_with_errors(resolver_file);
    // The resolver cannot name the interface of a link-local address.
    let is_reachable = |server: &&ScopedIp| !matches!(server, ScopedIp::V6(_, Some(_)));
    let servers = system.nameservers.iter().filter(is_reachable).take(SERVERS_MAX);
    servers.map(|server| NameServerConfig::tcp(server.into())).collect()
}

/// Asks the name servers in `resolver_file`.
async fn look_up(
    network: Arc<dyn Network>,
    resolver_file: &[u8],
    domain: &str,
) -> Result<Option<String>, NetError> {
    let config = ResolverConfig::from_name_servers(name_servers(resolver_file));
    let transport = Transport { network, tasks: TokioHandle::default() };
    let mut builder = Resolver::builder_with_config(config, transport);
    builder.options_mut().use_hosts_file = ResolveHosts::Never;
    let resolver = builder.build()?;
    let mut name = Name::from_utf8(domain)?;
    name.set_fqdn(true);
    let found = resolver.mx_lookup(name).await?;
    let exchangers = found.answers().iter().filter_map(|record| match &record.data {
        RData::MX(exchanger) => Some(exchanger),
        _ => None,
    });
    let preferred = exchangers.min_by_key(|exchanger| exchanger.preference);
    let host = preferred.map(|exchanger| exchanger.exchange.to_ascii());
    Ok(host.map(|host| host.trim_end_matches('.').to_ascii_lowercase()))
}

/// Connects the resolver through the node's network, which has only TCP.
#[derive(Clone)]
struct Transport {
    network: Arc<dyn Network>,
    /// The tasks of one lookup, which are aborted when it ends or is cancelled.
    tasks: TokioHandle,
}

impl RuntimeProvider for Transport {
    type Handle = TokioHandle;
    type Timer = TokioTime;
    type Udp = <TokioRuntimeProvider as RuntimeProvider>::Udp;
    type Tcp = AsyncIoTokioAsStd<DuplexStream>;

    fn create_handle(&self) -> TokioHandle {
        self.tasks.clone()
    }

    fn connect_tcp(
        &self,
        server: SocketAddr,
        _bind_address: Option<SocketAddr>,
        _timeout: Option<Duration>,
    ) -> BoxFuture<'static, io::Result<Self::Tcp>> {
        let mut transport = self.clone();
        Box::pin(async move {
            let mut connection = transport.network.dial(&server.to_string()).await?;
            // The resolver needs a stream that is `Sync`, and a connection is not.
            let (stream, mut pipe) = tokio::io::duplex(PIPE_BYTES);
            transport.tasks.spawn_bg(async move {
                if let Err(error) = tokio::io::copy_bidirectional(&mut connection, &mut pipe).await
                {
                    tracing::debug!(%error, "lost the connection to a name server");
                }
            });
            Ok(AsyncIoTokioAsStd(stream))
        })
    }

    fn bind_udp(
        &self,
        _local: SocketAddr,
        _server: SocketAddr,
    ) -> BoxFuture<'static, io::Result<Self::Udp>> {
        Box::pin(std::future::ready(Err(io::ErrorKind::Unsupported.into())))
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    const FILE: &[u8] = b"# nameserver 192.0.2.1\nsearch corp.test\nnameserver 192.0.2.2\n";
    /// A response that dnspython encoded, after its ID: an alias, then two servers.
    const ALIASED: &[u8] = b"\x81\0\0\x01\0\x03\0\0\0\0\x03www\x04acme\x04test\0\0\x0f\0\x01\
        \xc0\x0c\0\x05\0\x01\0\0\x01,\0\x02\xc0\x10\
        \xc0\x10\0\x0f\0\x01\0\0\x01,\0\x1b\0\x05\x04alt1\x05ASPMX\x01l\x06google\x03com\0\
        \xc0\x10\0\x0f\0\x01\0\0\x01,\0\x04\0\x01\xc0@";

    /// Looks up a domain at a name server that answers one query with `response`.
    async fn answered_with(response: &[u8]) -> Result<Option<String>, NetError> {
        let env = platform::memory::env(1);
        let mut listener = env.network.listen("192.0.2.2:53".parse().unwrap()).await.unwrap();
        let serve = async move {
            let mut connection = listener.accept().await.unwrap().0;
            let mut query = vec![0; usize::from(connection.read_u16().await.unwrap())];
            connection.read_exact(&mut query).await.unwrap();
            let message = [&query[..2], response].concat();
            connection.write_u16(u16::try_from(message.len()).unwrap()).await.unwrap();
            connection.write_all(&message).await.unwrap();
            connection
        };
        let lookup = look_up(env.network.clone(), FILE, "www.acme.test");
        futures::future::join(lookup, serve).await.0
    }

    #[tokio::test(start_paused = true)]
    async fn lowest_preference_behind_an_alias_wins() {
        let found = answered_with(ALIASED).await.unwrap();
        assert_eq!(found.as_deref(), Some("aspmx.l.google.com"));
    }

    #[test]
    fn malformed_lines_and_link_local_servers_are_skipped() {
        let file = b"nameserver fe80::1%en0\nnameserver router\nsearch a..b\nnameserver 192.0.2.2";
        let servers = Vec::from_iter(name_servers(file).iter().map(|server| server.ip.to_string()));
        assert_eq!(servers, ["192.0.2.2"]);
    }

    #[tokio::test(start_paused = true)]
    async fn malformed_response_is_an_error() {
        assert!(answered_with(&ALIASED[..ALIASED.len() - 1]).await.is_err());
    }
}
