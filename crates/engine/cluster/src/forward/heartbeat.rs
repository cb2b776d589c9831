//! The heartbeats of a forwarding connection, which both ends send.
//!
//! They keep a working connection from seeming silent. The hello and every twentieth heartbeat
//! are larger than a packet, so a path that drops only large packets does fall silent.

use std::time::Duration;

use platform::TimerClock;
use proto_internal::raft::v1::ForwardHeartbeat;
use tokio::sync::mpsc;
use tonic::codegen::Bytes;

const INTERVAL: Duration = Duration::from_millis(ports::KEEPALIVE_INTERVAL.as_millis() as u64 / 2);
/// The number of heartbeats in five seconds.
const PADDED_EVERY: usize = (5_000 / INTERVAL.as_millis()) as usize;
/// More than Ethernet's MTU of 1,500 bytes.
pub(super) const PADDING: Bytes = Bytes::from_static(&[0; 2 * 1024]);

/// Sends heartbeats until the connection closes, so that the peer has no need to ping this node.
///
/// A peer sends a keepalive ping when it receives no data. If it is sending a large frame over a
/// slow link, the ping waits behind that frame, and this node would seem silent.
pub(super) async fn send_heartbeats<Frame>(
    out: &mpsc::Sender<Frame>,
    clock: &TimerClock,
    frame: impl Fn(ForwardHeartbeat) -> Frame,
) {
    for number in (1..=PADDED_EVERY).cycle() {
        clock.wait_for_poll(INTERVAL).await;
        let padding = if number == PADDED_EVERY { PADDING } else { Bytes::new() };
        let heartbeat = ForwardHeartbeat { padding, direct_peers: Vec::new() };
        if out.send(frame(heartbeat)).await.is_err() {
            return;
        }
    }
}
