//! Puts a distance between node processes on one machine, without privileges.
//!
//! Each node advertises a relay in this process as its peer address.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use platform::real::Tcp;
use platform::{AbortOnDrop, BoxConn, Executor, Network as _};
use tokio::io::copy_bidirectional;
use tokio::sync::watch;

const PEER_PORT: u16 = 7401;
const RELAY_PORT: u16 = 7411;

/// The relays. They stop when this is dropped.
pub struct Wan {
    /// The one-way delay of new connections.
    delay: watch::Sender<Duration>,
    relays: Vec<AbortOnDrop<()>>,
}

impl Wan {
    /// Creates a network without relays and without a delay.
    pub fn new() -> Self {
        Self { delay: watch::Sender::new(Duration::ZERO), relays: Vec::new() }
    }

    /// Starts a relay to the node at `ip`, and returns its address.
    pub async fn add_relay(&mut self, ip: IpAddr, executor: &Executor) -> anyhow::Result<String> {
        let address = SocketAddr::new(ip, RELAY_PORT);
        let mut listener = Tcp.listen(address).await?;
        let (delay, spawner) = (self.delay.subscribe(), executor.clone());
        let accepting = async move {
            while let Ok((near, _)) = listener.accept().await {
                let relaying = relay(near, ip, *delay.borrow(), spawner.clone());
                spawner.spawn("relay", relaying).detach();
            }
        };
        self.relays.push(executor.spawn("relay listener", accepting).abort_on_drop());
        Ok(address.to_string())
    }

    /// Delays the connections that are opened from now on.
    pub fn start_delay(&self, round_trip: Duration) {
        self.delay.send_replace(round_trip / 2);
    }
}

/// Passes a connection on until either side closes it. The nodes report a failure themselves.
async fn relay(mut near: BoxConn, ip: IpAddr, delay: Duration, executor: Executor) {
    if let Ok(far) = Tcp.dial(&SocketAddr::new(ip, PEER_PORT).to_string()).await {
        let mut far = server::dev::delayed(&executor, far, delay);
        copy_bidirectional(&mut near, &mut far).await.ok();
    }
}
