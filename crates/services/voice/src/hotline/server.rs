//! Moves datagrams between the UDP socket and the redirector, and sends the probes.

use std::net::{IpAddr, SocketAddr};

use tokio::net::UdpSocket;
use tokio::time::{MissedTickBehavior, interval};

use crate::hotline::Hotlines;
use crate::hotline::health::PROBE_INTERVAL;

/// Hands a bound, nonblocking socket to an executor. The platform's network has no UDP, so this is
/// the only file of the service that uses the operating system.
pub(crate) fn register_socket(
    socket: std::net::UdpSocket,
    executor: &platform::Executor,
) -> std::io::Result<UdpSocket> {
    let _runtime = executor.handle().enter();
    UdpSocket::from_std(socket)
}

/// The largest UDP payload.
const DATAGRAM_BYTES_MAX: usize = 65_535;

/// Serves SIP until the node stops.
pub(crate) async fn run(hotlines: Hotlines, socket: UdpSocket) {
    let Some(local) = hotlines.address else {
        return;
    };
    let mut buffer = vec![0; DATAGRAM_BYTES_MAX];
    let mut probes = interval(PROBE_INTERVAL);
    // Probes in quick succession would leave a PBX no time to answer.
    probes.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        let outgoing = tokio::select! {
            biased;
            () = hotlines.context.stop.cancelled() => return,
            _ = probes.tick() => hotlines.redirector.lock().probes(local),
            received = socket.recv_from(&mut buffer) => {
                // An error concerns one datagram, such as a probe that was sent to a closed port.
                let Ok((length, source)) = received else { continue };
                let source = SocketAddr::new(source.ip().to_canonical(), source.port());
                Vec::from_iter(hotlines.redirector.lock().receive(&buffer[..length], source))
            }
        };
        for mut datagram in outgoing {
            if let (IpAddr::V4(ip), true) = (datagram.to.ip(), local.is_ipv6()) {
                datagram.to.set_ip(ip.to_ipv6_mapped().into());
            }
            if let Err(error) = socket.send_to(datagram.text.as_bytes(), datagram.to).await {
                tracing::debug!(to = %datagram.to, %error, "failed to send a SIP message");
            }
        }
    }
}
