//! Measures round-trip times over one simulated link, to separate the harness's overhead from the
//! server's latency.
//!
//! One UDP packet is echoed every 20 ms, and packets that do not return count as lost. The link
//! model is in `links`.

use std::io;
use std::net::{Ipv4Addr, UdpSocket};
use std::path::PathBuf;
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::Context as _;
use tokio::time::Instant;

use super::{Link, Namespace, Switch, enter};

/// The UDP port of the echo server.
const PORT: u16 = 7_777;
/// Interval between packets.
const PROBE_INTERVAL: Duration = Duration::from_millis(20);
/// A packet that has not returned after this time counts as lost.
const LOST_AFTER: Duration = Duration::from_secs(2);
/// The addresses of the two machines.
const MACHINES: [Ipv4Addr; 2] = [Ipv4Addr::new(10, 77, 251, 1), Ipv4Addr::new(10, 77, 251, 2)];

/// Sends `packets` packets over a symmetric link and returns the round-trip time in milliseconds of
/// each one that came back.
///
/// # Errors
/// Fails without root or network namespaces.
pub fn round_trips(link: Link, packets: usize, seed: u64) -> anyhow::Result<Vec<f64>> {
    let (one, here) = Namespace::create("measure-1", MACHINES[0])?;
    let (other, there) = Namespace::create("measure-2", MACHINES[1])?;
    let switch = Switch::start(seed, vec![(MACHINES[0], here), (MACHINES[1], there)])?;
    let [from, to] = [switch.ends()[0], switch.ends()[1]];
    switch.set(from, to, link);
    switch.set(to, from, link);
    let echo_thread = spawn(other.path(), move || echo(packets))?;
    let probe_thread = spawn(one.path(), move || send_probes(packets))?;
    let asked = probe_thread.join().ok().context("the sender thread panicked")?;
    let _answered = echo_thread.join();
    Ok(asked?)
}

#[allow(
    clippy::disallowed_methods,
    reason = "the thread needs its own network namespace and is not part of a node"
)]
fn spawn<T: Send + 'static>(
    namespace: PathBuf,
    run: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<JoinHandle<io::Result<T>>> {
    std::thread::Builder::new().spawn(move || {
        enter(&namespace)?;
        run()
    })
}

fn echo(packets: usize) -> io::Result<()> {
    let socket = UdpSocket::bind((MACHINES[1], PORT))?;
    // Stop when no more packets arrive.
    socket.set_read_timeout(Some(LOST_AFTER * 2))?;
    let mut packet = [0; 8];
    for _ in 0..packets {
        let (bytes, from) = socket.recv_from(&mut packet)?;
        socket.send_to(&packet[..bytes], from)?;
    }
    Ok(())
}

/// Sends the probes and reads the replies between sends, on a single thread.
fn send_probes(packets: usize) -> io::Result<Vec<f64>> {
    let socket = UdpSocket::bind((MACHINES[0], 0))?;
    let began = Instant::now();
    let mut sent = Vec::new();
    let mut rtts_ms = Vec::new();
    let due = |number: usize| began + PROBE_INTERVAL * u32::try_from(number).unwrap_or(u32::MAX);
    for number in 0..packets {
        sent.push(Instant::now());
        socket.send_to(&(number as u64).to_ne_bytes(), (MACHINES[1], PORT))?;
        receive_replies(&socket, due(number + 1), &sent, &mut rtts_ms)?;
    }
    receive_replies(&socket, Instant::now() + LOST_AFTER, &sent, &mut rtts_ms)?;
    Ok(rtts_ms)
}

/// Reads replies and records their round-trip times until the deadline.
fn receive_replies(
    socket: &UdpSocket,
    until: Instant,
    sent: &[Instant],
    rtts_ms: &mut Vec<f64>,
) -> io::Result<()> {
    let mut packet = [0; 8];
    loop {
        let left = until.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return Ok(());
        }
        socket.set_read_timeout(Some(left))?;
        match socket.recv(&mut packet) {
            Ok(_) => {
                let number = usize::try_from(u64::from_ne_bytes(packet)).unwrap_or(usize::MAX);
                let asked = sent.get(number);
                rtts_ms.extend(asked.map(|at| at.elapsed().as_secs_f64() * 1e3));
            }
            Err(error) if is_timeout(&error) => return Ok(()),
            Err(error) => return Err(error),
        }
    }
}

fn is_timeout(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut)
}
