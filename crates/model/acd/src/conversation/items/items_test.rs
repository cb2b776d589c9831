//! Tests that packed transcripts round-trip any item.

use std::sync::Arc;

use proptest::prelude::*;
use types::ids::*;

use super::Items;
use super::pack::{self, PackContext};
use crate::command::ClientInstance;
use crate::conversation::transcript::{
    Author, HoldReason, Item, ItemKind, Message, NoticeKind, RequeueReason,
};

fn name<T: std::str::FromStr<Err = IdError>>(text: &str) -> T {
    text.parse().expect("the name is valid")
}

/// Generates either one of a few repeated names or a random name.
fn names() -> impl Strategy<Value = String> {
    prop_oneof![Just("ana".to_owned()), Just("bo".to_owned()), "[a-zäß]{1,40}"]
}

fn numbers() -> impl Strategy<Value = u64> {
    prop_oneof![0..200_u64, 1_700_000_000_000..1_800_000_000_000_u64, any::<u64>()]
}

fn ids() -> impl Strategy<Value = RequestId> {
    prop_oneof![
        any::<[u8; 16]>().prop_map(RequestId::from_uuid),
        "[!-~]{1,36}".prop_map(|text| RequestId::new(&text).expect("the ID is valid")),
    ]
}

fn authors() -> impl Strategy<Value = Author> {
    prop_oneof![
        Just(Author::Customer),
        names().prop_map(|text| Author::Agent(name(&text))),
        Just(Author::Bot),
        names().prop_map(|text| Author::Supervisor(name(&text))),
        Just(Author::System),
    ]
}

fn instances() -> impl Strategy<Value = Option<Box<ClientInstance>>> {
    let made = (names(), numbers())
        .prop_map(|(device, counter)| Box::new(ClientInstance { device: name(&device), counter }));
    proptest::option::of(made)
}

fn messages() -> impl Strategy<Value = ItemKind> {
    let file = |(name, size_bytes): (String, u64)| Attachment {
        id: format!("{size_bytes:064x}").into(),
        name: name.into(),
        content_type: "image/png".into(),
        size_bytes,
    };
    let files = proptest::collection::vec((".{0,150}", numbers()), 0..2);
    let body = (proptest::collection::vec(any::<u8>(), 0..400), files);
    (ids(), authors(), any::<u32>(), body, numbers(), instances()).prop_map(
        move |(id, author, key_id, (bytes, files), sent_ms, instance)| {
            ItemKind::Message(Message {
                id,
                author,
                body: Body {
                    key_id,
                    bytes: bytes.into(),
                    attachments: files.into_iter().map(file).collect(),
                },
                sent_ms,
                instance,
            })
        },
    )
}

/// Generates every kind of item other than a message, with every possible reason.
fn events() -> impl Strategy<Value = ItemKind> {
    let requeue = proptest::sample::select(vec![
        RequeueReason::AgentLost,
        RequeueReason::AgentLeft,
        RequeueReason::NoFirstReply,
        RequeueReason::AgentBusy,
        RequeueReason::Quarantined,
        RequeueReason::BySupervisor,
    ]);
    let hold = proptest::sample::select(vec![
        HoldReason::ByAgent,
        HoldReason::CustomerSilent,
        HoldReason::AgentLost,
    ]);
    let notice = proptest::sample::select(vec![
        NoticeKind::Greeting,
        NoticeKind::NoAgents,
        NoticeKind::Closed,
        NoticeKind::Posted,
    ]);
    prop_oneof![
        (names(), ".{0,30}").prop_map(|(agent, shown)| ItemKind::Joined {
            agent: name(&agent),
            display_name: shown.into(),
        }),
        requeue.prop_map(|reason| ItemKind::Requeued { reason }),
        hold.prop_map(|reason| ItemKind::Held { reason }),
        Just(ItemKind::Resumed),
        names().prop_map(|queue| ItemKind::TransferredToQueue { queue: name(&queue) }),
        names().prop_map(|agent| ItemKind::TransferredToAgent { agent: name(&agent) }),
        (notice, ".{0,200}").prop_map(|(kind, text)| ItemKind::Notice { kind, text: text.into() }),
        (authors(), proptest::option::of(".{0,60}"), any::<Option<u64>>()).prop_map(
            |(by, reason, read)| ItemKind::Closed {
                by,
                reason: reason.map(Box::from),
                read_sequence: read.map(Sequence)
            }
        ),
    ]
}

fn items() -> impl Strategy<Value = Item> {
    let kinds = prop_oneof![messages(), events()];
    (numbers(), numbers(), numbers(), kinds).prop_map(|(sequence, at, wall_ms, kind)| Item {
        sequence: Sequence(sequence),
        at: CellTime(at),
        wall_ms,
        kind,
    })
}

proptest! {
    #[test]
    fn items_round_trip_in_order_and_by_index(
        all in proptest::collection::vec(items(), 0..80),
    ) {
        let packed: Items = all.iter().cloned().collect();
        prop_assert_eq!(packed.len(), all.len());
        prop_assert_eq!(packed.iter().len(), all.len());
        prop_assert!(packed.iter().eq(all.iter().cloned()));
        prop_assert!(packed.iter().rev().eq(all.iter().rev().cloned()));
        for index in 0..=all.len() {
            prop_assert_eq!(packed.get(index), all.get(index).cloned());
            let after = packed.after(index);
            prop_assert_eq!(after.len(), all.len() - index);
            prop_assert!(after.eq(all[index..].iter().cloned()));
        }
        prop_assert_eq!(packed.last(), all.last().cloned());
        prop_assert!(packed.iter().skip(3).eq(all.iter().skip(3).cloned()));
    }

    #[test]
    fn every_message_is_found_by_its_id(all in proptest::collection::vec(items(), 0..60)) {
        let packed: Items = all.iter().cloned().collect();
        for message in all.iter().filter_map(Item::message) {
            let found = packed.messages_with(&message.id).any(|item| item.message() == Some(message));
            prop_assert!(found);
        }
    }

    #[test]
    fn starts_with_matches_only_true_prefixes(
        all in proptest::collection::vec(items(), 1..60),
        cut in 0_usize..60,
    ) {
        let cut = cut.min(all.len() - 1);
        let prefix: Items = all[..cut].iter().cloned().collect();
        let mut extended = prefix.clone();
        all[cut..].iter().for_each(|item| extended.push(item));
        let collected: Items = all.iter().cloned().collect();
        prop_assert!(extended == collected);
        prop_assert!(extended.starts_with(&prefix));
        prop_assert!(!prefix.starts_with(&extended));
        let mut other = all.clone();
        other[cut].at = CellTime(other[cut].at.0 ^ 1);
        let other: Items = other.into_iter().collect();
        prop_assert!(other != extended);
        prop_assert!(!extended.starts_with(&other));
        prop_assert!(other.starts_with(&prefix));
    }

    #[test]
    fn unpacking_corrupted_bytes_never_panics(
        item in items(),
        damage in proptest::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..6),
        cut in any::<prop::sample::Index>(),
    ) {
        let mut common = PackContext::from_first_item(&item);
        let packed = pack::pack(&item, &mut common);
        prop_assert_eq!(pack::unpack(&packed, &common), Some(item));
        let mut bytes = packed.to_vec();
        let _ = pack::unpack(&bytes[..cut.index(bytes.len())], &common);
        for (index, byte) in damage {
            let index = index.index(bytes.len());
            bytes[index] = byte;
        }
        let _ = pack::unpack(&bytes, &common);
        let _ = pack::unpack(&bytes, &PackContext::default());
    }

    #[test]
    fn unpacking_random_bytes_never_panics(bytes in proptest::collection::vec(any::<u8>(), 0..300)) {
        let _ = pack::unpack(&bytes, &PackContext::default());
    }
}

/// A name that is too long to be stored inline in each item.
const LONG_NAME: &str = "anastasia.of-the-second-floor@example.org";

fn message_item(sequence: u64, text: &str) -> Item {
    Item {
        sequence: Sequence(sequence),
        at: CellTime(2_592_000_000 + sequence),
        wall_ms: 1_790_000_000_000 + sequence,
        kind: ItemKind::Message(Message {
            id: RequestId::from_uuid([7; 16]),
            author: Author::Agent(name(LONG_NAME)),
            body: Body::plaintext(text),
            sent_ms: 1_790_000_000_000,
            instance: Some(Box::new(ClientInstance {
                device: name("6f1c2d3e-0000-4abc-8def-0123456789ab"),
                counter: sequence,
            })),
        }),
    }
}

#[test]
fn message_overhead_is_at_most_thirty_bytes() {
    let mut items = Items::default();
    items.push(&message_item(1, "x"));
    items.push(&message_item(2, &"x".repeat(100)));
    let bytes = items.packed[1].len();
    assert!(bytes <= 100 + 16 + 30, "{bytes}");
}

#[test]
fn long_text_round_trips() {
    for length in [255, 256, 257, 65_536] {
        let item = message_item(1, &"x".repeat(length));
        let items: Items = [item.clone()].into_iter().collect();
        assert_eq!(items.last(), Some(item));
    }
}

#[test]
fn repeated_long_names_are_stored_once() {
    let mut items = Items::default();
    (1..=50).for_each(|n| items.push(&message_item(n, "hello")));
    let mut kept = 0;
    items.intern_strings(|_| {
        kept += 1;
        None
    });
    assert_eq!(kept, 2);
    // Items still round-trip when every message has a different name.
    let mut all: Vec<Item> = (1..=300).map(|n| message_item(n, "hello")).collect();
    for (n, item) in all.iter_mut().enumerate() {
        if let ItemKind::Message(message) = &mut item.kind {
            message.author = Author::Agent(name(&format!("{LONG_NAME}-{n}")));
        }
    }
    let packed: Items = all.iter().cloned().collect();
    assert!(packed.iter().eq(all));
}

#[test]
fn clone_shares_every_item() {
    let items: Items = (1..=100).map(|n| message_item(n, "hello")).collect();
    let copy = items.clone();
    let mut pairs = items.packed.iter().zip(&copy.packed);
    assert!(pairs.all(|(one, other)| Arc::ptr_eq(one, other)));
}

#[test]
fn only_equal_strings_are_interned() {
    let mut items: Items = [message_item(1, "hello")].into_iter().collect();
    let before = items.clone();
    items.intern_strings(|_| Some(Arc::from("zoe")));
    assert!(items == before);
    let same: Arc<str> = Arc::from(LONG_NAME);
    items.intern_strings(|_| Some(same.clone()));
    let item = items.last().expect("the transcript has one item");
    let Some(Author::Agent(agent)) = item.message().map(|message| &message.author) else {
        panic!("{item:?}")
    };
    assert!(Arc::ptr_eq(agent.text(), &same));
}

#[test]
fn debug_output_omits_message_text() {
    let items: Items = [message_item(1, "secret")].into_iter().collect();
    let shown = format!("{items:?}");
    assert!(shown.contains("6 bytes") && !shown.contains("secret"), "{shown}");
}
