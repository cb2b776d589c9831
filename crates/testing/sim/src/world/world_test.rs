//! Tests of simulated hosts and the network between them.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use platform::memory::MemoryDisk;
use platform::{ConnPurpose, PREAMBLE_BYTES};
use proto_internal::raft::v1::ChannelKind;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{Instant, Interval, interval_at};

use super::classify::opening;
use super::{HostId, Termination, World, address};
use crate::trace::Trace;

const PORT: u16 = 7;

/// Returns an interval that first ticks after 100 ms instead of immediately.
fn every_100_ms() -> Interval {
    every_ms(100)
}

fn every_ms(ms: u64) -> Interval {
    let every = Duration::from_millis(ms);
    interval_at(Instant::now() + every, every)
}

/// An echo server and a client with a one-way latency of 5 ms.
struct Pair {
    world: World,
    server: HostId,
    client: HostId,
    received: Arc<Mutex<Vec<(u64, String)>>>,
}

impl Pair {
    fn new(seed: u64) -> Self {
        let mut world = World::new(seed, 1, 1 << 16, Trace::default());
        let (server, client) = (world.add_host("server"), world.add_host("client"));
        for (from, to) in [(server, client), (client, server)] {
            world.net().link(from, to, |link| link.delay_us = 5_000);
        }
        let mut pair = Self { world, server, client, received: Arc::default() };
        pair.serve();
        pair
    }

    fn serve(&mut self) {
        let server = self.server;
        self.world.start(server, MemoryDisk::default(), |env| async move {
            let mut listener = env.network.listen(address(server, PORT)).await.unwrap();
            while let Ok((mut conn, _)) = listener.accept().await {
                let answering = async move {
                    let mut buffer = [0; 64];
                    while let Ok(read @ 1..) = conn.read(&mut buffer).await {
                        if conn.write_all(&buffer[..read]).await.is_err() {
                            return;
                        }
                    }
                };
                env.edge.spawn("answer", answering).detach();
            }
        });
    }

    /// Starts a client that sends a message every 100 ms on one connection and records each
    /// response or error with its time.
    fn start_client(&mut self) {
        let (server, received) = (self.server, self.received.clone());
        self.world.start(self.client, MemoryDisk::default(), move |env| async move {
            let began = Instant::now();
            let note = |what: String| {
                let ms = u64::try_from(began.elapsed().as_millis()).unwrap();
                received.lock().push((ms, what));
            };
            let mut conn = match env.network.dial(&address(server, PORT).to_string()).await {
                Ok(conn) => conn,
                Err(error) => return note(error.kind().to_string()),
            };
            let mut pause = every_100_ms();
            note("up".to_owned());
            for number in 0..100 {
                let line = format!("{number}");
                if let Err(error) = conn.write_all(line.as_bytes()).await {
                    return note(error.kind().to_string());
                }
                let mut buffer = [0; 64];
                match conn.read(&mut buffer).await {
                    Ok(0) => return note("end".to_owned()),
                    Ok(read) => note(String::from_utf8_lossy(&buffer[..read]).into_owned()),
                    Err(error) => return note(error.kind().to_string()),
                }
                pause.tick().await;
            }
        });
    }

    fn run(&mut self, ms: u64) {
        for _ in 0..ms {
            self.world.step();
        }
    }

    fn last(&self) -> (u64, String) {
        self.received.lock().last().cloned().unwrap()
    }
}

#[test]
fn round_trip_takes_both_link_delays() {
    let mut pair = Pair::new(1);
    pair.start_client();
    pair.run(100);
    let received = pair.received.lock().clone();
    assert_eq!(received[0].1, "up");
    assert!((10..=13).contains(&received[0].0), "{received:?}");
    let round = received[1].0 - received[0].0;
    assert!((10..=13).contains(&round), "{received:?}");
}

#[test]
fn idle_time_is_skipped_but_never_past_a_delivery() {
    let mut world = World::new(1, 1, 1 << 16, Trace::default());
    world.add_host("alone");
    world.advance(4);
    assert_eq!(world.now_ms(), 4, "no host is sending");
    let mut pair = Pair::new(1);
    pair.start_client();
    while pair.received.lock().is_empty() {
        pair.world.advance(4);
    }
    // The SYN leaves at the end of the first 4 ms step and then takes 5 ms in each direction.
    assert_eq!(pair.world.now_ms(), 4 + 5 + 5);
    assert_eq!(pair.last().1, "up");
}

#[test]
fn idle_host_runs_less_often_without_missing_timers() {
    let mut pair = Pair::new(8);
    let (server, client) = (pair.server, pair.client);
    pair.world.start(client, MemoryDisk::default(), move |env| async move {
        let to = address(server, PORT).to_string();
        let mut conn = env.network.dial(&to).await.unwrap();
        let mut pause = every_ms(1);
        for _ in 0..10_000 {
            conn.write_all(b"x").await.unwrap();
            pause.tick().await;
        }
    });
    let alone = pair.world.add_host("alone");
    let ticks = Arc::<Mutex<Vec<u64>>>::default();
    let noted = ticks.clone();
    pair.world.start(alone, MemoryDisk::default(), move |env| async move {
        let mut tick = every_ms(1);
        for _ in 0..10_000 {
            tick.tick().await;
            noted.lock().push(env.clock.now_ms());
        }
    });
    while pair.world.now_ms() < 1_000 {
        pair.world.advance(4);
    }
    let mut runs = ticks.lock().clone();
    assert!((990..=1_004).contains(&runs.len()), "{}", runs.len());
    // The wall clock is constant while a host runs, so each distinct value is one run.
    runs.dedup();
    assert!((240..=270).contains(&runs.len()), "{}", runs.len());
}

#[test]
fn firewall_blocks_only_the_connections_that_its_side_opens() {
    let mut pair = Pair::new(2);
    let (server, client) = (pair.server, pair.client);
    pair.world.net().link(server, client, |link| link.firewalls = 1);
    pair.start_client();
    pair.run(250);
    assert_eq!(pair.last().1, "2", "the server's answers pass");

    pair.world.net().link(client, server, |link| link.firewalls = 1);
    pair.run(1_000);
    assert_eq!(pair.last().1, "2", "the open connection is blocked");
    pair.world.terminate(client, Termination::Killed);
    pair.start_client();
    pair.run(500);
    assert_eq!(pair.last().1, "2", "no new connection opens");

    pair.world.net().link(client, server, |link| link.firewalls = 0);
    pair.run(550);
    assert_eq!(pair.last().1, "0");
}

#[test]
fn data_blocked_by_partition_arrives_in_order_after_healing() {
    let mut pair = Pair::new(2);
    pair.start_client();
    pair.run(50);
    let (server, client) = (pair.server, pair.client);
    pair.world.net().link(server, client, |link| link.cuts = 1);
    pair.run(2_000);
    let before = pair.last().1;
    pair.world.net().link(server, client, |link| link.cuts = 0);
    pair.run(8_000);
    let texts: Vec<String> =
        pair.received.lock().iter().skip(1).map(|(_, text)| text.clone()).collect();
    let wanted: Vec<String> = (0..texts.len()).map(|number| number.to_string()).collect();
    assert_eq!(texts, wanted);
    assert!(texts.len() > before.parse::<usize>().unwrap() + 10, "{texts:?}");
}

#[test]
fn killed_process_closes_connections_but_power_cut_is_silent() {
    let mut pair = Pair::new(3);
    pair.start_client();
    pair.run(500);
    pair.world.terminate(pair.server, Termination::Killed);
    pair.run(200);
    assert_eq!(pair.last().1, "end");

    let mut pair = Pair::new(4);
    pair.start_client();
    pair.run(500);
    pair.world.terminate(pair.server, Termination::PowerCut);
    let before = pair.last();
    pair.run(3_000);
    assert_eq!(pair.last(), before, "a host without power must not respond");
    pair.serve();
    pair.run(8_000);
    assert_eq!(pair.last().1, "connection reset");
}

#[test]
fn frozen_host_wakes_with_pending_data_and_advanced_clock() {
    let mut pair = Pair::new(5);
    pair.start_client();
    pair.run(500);
    let (before, client) = (pair.last(), pair.client);
    pair.world.freeze(client);
    pair.run(3_000);
    assert_eq!(pair.last(), before);
    pair.world.wake(client);
    pair.run(20);
    let (ms, text) = pair.last();
    assert_ne!(text, before.1);
    assert!(ms >= before.0 + 3_000, "{ms} after {}", before.0);
}

#[test]
fn stalled_channel_blocks_old_and_new_connections_but_not_other_channels() {
    let mut pair = Pair::new(6);
    let (server, client, received) = (pair.server, pair.client, pair.received.clone());
    let stall = |pair: &Pair, stalled| {
        pair.world.net().stall(client, server, ChannelKind::Append, stalled);
    };
    pair.world.start(client, MemoryDisk::default(), move |env| async move {
        let to = address(server, PORT).to_string();
        // The last connection is opened while its channel is stalled.
        let all = [(ChannelKind::Control, 0), (ChannelKind::Append, 0), (ChannelKind::Append, 200)];
        for (number, (channel, at_ms)) in (0..).zip(all) {
            let (network, to, received) = (env.network.clone(), to.clone(), received.clone());
            let asking = async move {
                let begins = tokio::time::Instant::now() + Duration::from_millis(at_ms);
                tokio::time::interval_at(begins, Duration::from_secs(1)).tick().await;
                let mut conn = ConnPurpose::Consensus.dial(&*network, &to).await.unwrap();
                let hello = opening(channel);
                conn.write_all(&hello).await.unwrap();
                let mut data = vec![0; PREAMBLE_BYTES + hello.len()];
                conn.read_exact(&mut data).await.unwrap();
                received.lock().push((number, "up".to_owned()));
                every_100_ms().tick().await;
                conn.write_all(b"x").await.unwrap();
                conn.read_exact(&mut data[..1]).await.unwrap();
                received.lock().push((number, "answered".to_owned()));
            };
            env.edge.spawn("ask", asking).detach();
        }
        std::future::pending::<()>().await;
    });
    let received = |pair: &Pair, what: &str| {
        let received = pair.received.lock();
        let of_kind = received.iter().filter(|(_, data)| data == what);
        let mut numbers: Vec<u64> = of_kind.map(|(number, _)| *number).collect();
        numbers.sort_unstable();
        numbers
    };
    pair.run(60);
    stall(&pair, true);
    pair.run(3_000);
    assert_eq!(received(&pair, "up"), [0, 1, 2]);
    assert_eq!(received(&pair, "answered"), [0]);
    stall(&pair, false);
    pair.run(8_000);
    assert_eq!(received(&pair, "answered"), [0, 1, 2]);
}

#[test]
fn same_seed_gives_same_execution() {
    let execution = |seed| {
        let mut pair = Pair::new(seed);
        pair.world.net().link(pair.client, pair.server, |link| {
            (link.jitter_us, link.loss) = (20_000, 100_000);
        });
        pair.start_client();
        pair.run(20_000);
        pair.received.lock().clone()
    };
    assert_eq!(execution(7), execution(7));
    assert_ne!(execution(7), execution(8));
}
