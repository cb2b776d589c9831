//! Tests of which peers a node trusts.

use std::io;
use std::sync::Arc;

use platform::memory::ManualClock;
use platform::{BoxConn, PeerIdentity, PeerSecurity, Random, WallClock};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};

use super::*;

const NOW_MS: u64 = 1_800_000_000_000;

fn key(id: u64) -> NodeKey {
    NodeKey::generate(&Random::from_seed(id))
}

fn pins(next_id: u64, members: &[u64]) -> Pins {
    let members = members.iter().map(|id| (*id, key(*id).public())).collect();
    Pins { next_id, members }
}

/// Returns the admission of the last node, where each node admitted the next.
fn admission(nodes: &[u64]) -> Admission {
    nodes.windows(2).fold(Admission::default(), |chain, pair| {
        chain.extend(pair[0], &key(pair[0]), pair[1], &key(pair[1]).public())
    })
}

/// A cluster whose members are nodes 1 and 2. Node 3 was removed.
struct Cluster(Authority, ManualClock);

impl Cluster {
    fn new() -> Self {
        let authority = Authority::generate("c", NOW_MS).unwrap();
        let clock = ManualClock::default();
        clock.set_ms(NOW_MS);
        Self(authority, clock)
    }

    fn node(&self, id: u64) -> MemberTls {
        self.claiming(id, key(id), Admission::default())
    }

    fn claiming(&self, node_id: u64, key: NodeKey, admission: Admission) -> MemberTls {
        let name =
            NodeName { cluster_id: "c".to_owned(), site: "fra".to_owned(), node_id, admission };
        let clock: Arc<dyn WallClock> = Arc::new(self.1.clone());
        MemberTls::new(self.0.clone(), name, key, pins(4, &[1, 2]), clock, 1).unwrap()
    }
}

async fn dial(
    from: &dyn PeerSecurity,
    to: &MemberTls,
    wanted: Option<u64>,
) -> io::Result<(BoxConn, BoxConn, PeerIdentity)> {
    let (near, far) = duplex(64 * 1024);
    let (near, far) = tokio::join!(from.connect(Box::new(near), wanted), to.accept(Box::new(far)));
    let (near, (far, identity)) = (near?, far?);
    Ok((near, far, identity))
}

/// Returns the member that `to` takes `from` for.
async fn member_seen(from: &dyn PeerSecurity, to: &MemberTls) -> Option<u64> {
    dial(from, to, None).await.unwrap().2.member
}

#[tokio::test]
async fn open_connection_of_a_member_fails_once_it_is_removed() {
    let cluster = Cluster::new();
    let (one, two) = (cluster.node(1), cluster.node(2));
    let (mut near, far, identity) = dial(&two, &one, Some(1)).await.unwrap();
    assert_eq!(identity.member, Some(2));
    let mut far = far.move_to_current_runtime().unwrap();
    near.write_all(b"ab").await.unwrap();
    near.flush().await.unwrap();
    assert_eq!(far.read_u8().await.unwrap(), b'a');
    one.update_pins(&pins(4, &[1]));
    assert!(far.read_u8().await.is_err());
}

#[tokio::test]
async fn removed_node_is_refused_in_both_directions_under_any_id() {
    let cluster = Cluster::new();
    let one = cluster.node(1);
    let own_admission = admission(&[1, 3]).extend(3, &key(3), 9, &key(3).public());
    for id in [2, 3, 9] {
        let removed = cluster.claiming(id, key(3), own_admission.clone());
        assert_eq!(member_seen(&removed, &one).await, None, "{id}");
        assert!(dial(&one, &removed, Some(id)).await.is_err(), "{id}");
    }
}

#[tokio::test]
async fn member_cannot_answer_for_another_member() {
    let cluster = Cluster::new();
    assert!(dial(&cluster.node(1), &cluster.node(2), Some(1)).await.is_err());
}

#[tokio::test]
async fn node_of_another_cluster_is_refused() {
    let (ours, theirs) = (Cluster::new().node(1), Cluster::new().node(2));
    let error = dial(&ours, &theirs, None).await.err().unwrap();
    assert_eq!(error.to_string(), OTHER_CLUSTER);
}

#[tokio::test]
async fn node_that_missed_two_joins_trusts_the_newest_node() {
    let cluster = Cluster::new();
    let newest = cluster.claiming(5, key(5), admission(&[1, 2, 4, 5]));
    assert_eq!(member_seen(&newest, &cluster.node(1)).await, Some(5));
}

#[tokio::test]
async fn joining_node_proves_its_key_and_checks_the_ca() {
    let cluster = Cluster::new();
    let joining = GuestTls::joining(&key(7), cluster.0.fingerprint(), NOW_MS).unwrap();
    let (_, _, identity) = dial(&joining, &cluster.node(1), None).await.unwrap();
    assert_eq!((identity.member, identity.public_key), (None, Some(key(7).public())));
    assert!(dial(&joining, &Cluster::new().node(1), None).await.is_err());
    let probe = GuestTls::anonymous().unwrap();
    assert_eq!(member_seen(&probe, &cluster.node(1)).await, None);
}

#[tokio::test]
async fn expired_certificate_is_refused_until_it_is_renewed() {
    let cluster = Cluster::new();
    let (one, two) = (cluster.node(1), cluster.node(2));
    cluster.1.advance_ms(2 * types::time_units::DAY_MS);
    one.renew(1).unwrap();
    assert_eq!(member_seen(&two, &one).await, None);
    two.renew(1).unwrap();
    assert_eq!(member_seen(&two, &one).await, Some(2));
}

#[test]
fn older_view_neither_restores_nor_drops_a_member() {
    let mut current = pins(5, &[1, 4]);
    current.merge(&pins(3, &[1, 2]));
    assert_eq!(current, pins(5, &[1, 4]));
    current.merge(&pins(7, &[4, 6]));
    assert_eq!(Pins::decode(&current.encode()), Some(pins(7, &[4, 6])));
}
