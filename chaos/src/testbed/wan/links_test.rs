//! Tests of the link model: delay, jitter, loss, bandwidth, cuts, buffer limits and determinism.

use super::links::{EndpointId, Link, Links, PacketCounts, PacketOutcome};

const A: EndpointId = EndpointId(0);
const B: EndpointId = EndpointId(1);
const MS_NS: u64 = 1_000_000;

fn delayed(ms: u64) -> Link {
    Link { delay_us: ms * 1_000, ..Link::default() }
}

fn links_with(link: Link) -> Links {
    let mut links = Links::new(7);
    links.set(A, B, link);
    links
}

/// Sends one packet per millisecond and returns the outcome of each.
fn arrivals(links: &mut Links, packets: u64) -> Vec<PacketOutcome> {
    (0..packets).map(|at| links.send(at * MS_NS, A, B, vec![0; 100])).collect()
}

#[test]
fn packet_arrives_exactly_after_delay() {
    let mut links = links_with(delayed(80));
    assert_eq!(links.send(5 * MS_NS, A, B, b"x".to_vec()), PacketOutcome::Arrives(85 * MS_NS));
    assert_eq!(links.next_ns(), Some(85 * MS_NS));
    assert_eq!(links.pop_arrived(85 * MS_NS - 1), None);
    assert_eq!(links.pop_arrived(85 * MS_NS), Some((B, b"x".to_vec())));
    assert_eq!(links.pop_arrived(u64::MAX), None);
}

#[test]
fn directions_are_independent() {
    let mut links = links_with(Link { is_cut: true, ..delayed(80) });
    assert_eq!(links.send(0, A, B, vec![1]), PacketOutcome::Cut);
    assert_eq!(links.send(0, B, A, vec![1]), PacketOutcome::Arrives(0));
}

#[test]
fn cut_delivers_only_packets_already_in_flight() {
    let mut links = links_with(delayed(80));
    links.send(0, A, B, vec![1]);
    links.set(A, B, Link { is_cut: true, ..delayed(80) });
    assert_eq!(links.send(1, A, B, vec![2]), PacketOutcome::Cut);
    assert_eq!(links.pop_arrived(u64::MAX), Some((B, vec![1])));
    assert_eq!(links.pop_arrived(u64::MAX), None);
}

#[test]
fn firewall_drops_only_tcp_packets_to_its_port() {
    let mut links = links_with(Link { blocked_port: Some(7401), ..Link::default() });
    let mut send = |protocol: u8, source_port: u16, destination_port: u16| {
        let mut packet = vec![0; 20];
        packet[0] = 0x45;
        packet[9] = protocol;
        packet.extend(source_port.to_be_bytes());
        packet.extend(destination_port.to_be_bytes());
        links.send(0, A, B, packet)
    };
    assert_eq!(send(6, 40_000, 7401), PacketOutcome::Cut);
    assert_eq!(send(6, 7401, 40_000), PacketOutcome::Arrives(0), "an answer");
    assert_eq!(send(17, 40_000, 7401), PacketOutcome::Arrives(0), "UDP");
}

#[test]
fn broken_mtu_drops_only_large_packets() {
    let mut links = links_with(Link { packet_bytes_max: Some(1_280), ..Link::default() });
    assert_eq!(links.send(0, A, B, vec![0; 1_280]), PacketOutcome::Arrives(0));
    assert_eq!(links.send(0, A, B, vec![0; 1_281]), PacketOutcome::Cut);
}

#[test]
fn jitter_is_bounded_and_preserves_order() {
    let mut links = links_with(Link { jitter_us: 300_000, ..delayed(10) });
    let mut last = 0;
    let mut spread = false;
    for (at, outcome) in (0..).zip(arrivals(&mut links, 1_000)) {
        let PacketOutcome::Arrives(due) = outcome else { panic!("{outcome:?}") };
        let (from, to) = ((at + 10) * MS_NS, (at + 310) * MS_NS);
        assert!((from..=to).contains(&due), "packet {at} at {due}");
        assert!(due >= last, "packet {at} was reordered");
        spread |= due > from + 100 * MS_NS;
        last = due;
    }
    assert!(spread, "no packet had significant jitter");
}

#[test]
fn loss_rate_matches_setting() {
    let mut links = links_with(Link { loss_ppm: 50_000, ..delayed(1) });
    let outcomes = arrivals(&mut links, 10_000);
    let lost = outcomes.iter().filter(|outcome| **outcome == PacketOutcome::Lost).count();
    assert!((400..600).contains(&lost), "{lost} of 10,000");
    assert_eq!(
        links.counts(),
        PacketCounts { passed: 10_000 - lost as u64, lost: lost as u64, ..PacketCounts::default() }
    );
}

#[test]
fn bandwidth_limit_queues_packets() {
    // 100 bytes are 800 bits: 8 ms at 100 kbit/s.
    let mut links = links_with(Link { rate_kbit: 100, ..delayed(1) });
    let due = |at| PacketOutcome::Arrives(at * MS_NS);
    assert_eq!(links.send(0, A, B, vec![0; 100]), due(9));
    assert_eq!(links.send(0, A, B, vec![0; 100]), due(17));
    assert_eq!(links.send(50 * MS_NS, A, B, vec![0; 100]), due(59));
}

#[test]
fn full_buffer_drops_packets_until_drained() {
    let mut links = links_with(delayed(1));
    let mebibyte = || vec![0; 1024 * 1024];
    for _ in 0..16 {
        assert_eq!(links.send(0, A, B, mebibyte()), PacketOutcome::Arrives(MS_NS));
    }
    assert_eq!(links.send(0, A, B, vec![1]), PacketOutcome::BufferFull);
    assert!(links.pop_arrived(MS_NS).is_some());
    assert_eq!(links.send(0, A, B, mebibyte()), PacketOutcome::Arrives(MS_NS));
}

#[test]
fn outcomes_are_determined_by_seed() {
    let link = Link { jitter_us: 20_000, loss_ppm: 100_000, ..delayed(40) };
    let run = |seed| {
        let mut links = Links::new(seed);
        links.set(A, B, link);
        arrivals(&mut links, 500)
    };
    assert_eq!(run(3), run(3));
    assert_ne!(run(3), run(4));
}
