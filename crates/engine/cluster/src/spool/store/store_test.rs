//! Tests of the spool's files, limits and recovery.

use platform::{Certainty, CreateMode, DiskQueue, OpenFileOptions, WallClock, memory};
use proto_api::v1::{OpenRequest, SendRequest};

use super::*;

/// Builds a message whose customer key equals its conversation ID.
fn message(conversation: &str, id: &str, text: &str) -> SpoolRecord {
    let message = SendRequest {
        conversation_id: conversation.to_owned(),
        request_id: id.to_owned(),
        text: text.to_owned(),
        ..SendRequest::default()
    };
    SpoolRecord {
        message: Some(message),
        open: Some(opening(conversation, id, "")),
        ..SpoolRecord::default()
    }
}

fn opening(customer: &str, id: &str, text: &str) -> OpenRequest {
    OpenRequest {
        customer: customer.to_owned(),
        request_id: id.to_owned(),
        text: text.to_owned(),
        ..OpenRequest::default()
    }
}

fn texts(spool_store: &SpoolStore) -> Vec<Vec<String>> {
    let text = |(_, record): &(u64, Arc<SpoolRecord>)| match record.message.clone() {
        Some(message) => message.text,
        None => record.open.clone().unwrap().text,
    };
    let customers = spool_store.by_customer();
    customers.iter().map(|record| record.iter().map(text).collect()).collect()
}

#[tokio::test]
async fn messages_survive_a_restart_in_order_until_removed() {
    let env = memory::env(1);
    let dir = Path::new("/data");
    let spool_store = SpoolStore::open(&env, dir).await.unwrap();
    for (conversation, id) in [("b", "1"), ("a", "2"), ("b", "3"), ("b", "1")] {
        let record = message(conversation, id, &format!("{conversation}{id}"));
        spool_store.insert(record).await.unwrap();
    }
    assert_eq!(spool_store.pending_count(), 3, "a duplicate should be stored once");
    let reused = spool_store.insert(message("b", "1", "other words")).await;
    assert!(matches!(reused, Err(SpoolError::IdReused)));
    let spool_store = SpoolStore::open(&env, dir).await.unwrap();
    assert_eq!(texts(&spool_store), [vec!["a2"], vec!["b1", "b3"]]);
    spool_store.remove(1).await.unwrap();
    spool_store.insert(message("b", "4", "b4")).await.unwrap();
    let spool_store = SpoolStore::open(&env, dir).await.unwrap();
    assert_eq!(texts(&spool_store), [vec!["a2"], vec!["b3", "b4"]]);
}

#[tokio::test]
async fn opening_message_precedes_later_messages_and_is_deduplicated() {
    let env = memory::env(4);
    let spool_store = SpoolStore::open(&env, Path::new("/data")).await.unwrap();
    let first = |text| SpoolRecord {
        message: None,
        open: Some(opening("ann", "1", text)),
        ..SpoolRecord::default()
    };
    spool_store.insert(first("hello")).await.unwrap();
    spool_store.insert(message("ben", "1", "of ben")).await.unwrap();
    spool_store.insert(message("ann", "2", "and more")).await.unwrap();
    spool_store.insert(first("hello")).await.unwrap();
    assert_eq!(texts(&spool_store), [vec!["hello", "and more"], vec!["of ben"]]);
    let reused = spool_store.insert(first("other words")).await;
    assert!(matches!(reused, Err(SpoolError::IdReused)));
}

#[tokio::test]
async fn message_resent_with_another_device_id_is_deduplicated() {
    let env = memory::env(8);
    let spool_store = SpoolStore::open(&env, Path::new("/data")).await.unwrap();
    let make_message = |device: &str| {
        let mut record = message("c1-7", "1", "hello?");
        let sent = record.message.as_mut().unwrap();
        (sent.device_id, sent.sent_ms) = (device.to_owned(), device.len() as u64);
        record
    };
    for device in ["tab", "another tab"] {
        spool_store.insert(make_message(device)).await.unwrap();
    }
    assert_eq!(spool_store.pending_count(), 1);
    let writer = spool_store.conversation_customer("c1-7").unwrap();
    assert_eq!(spool_store.customer_messages(&writer.0, &writer.1).len(), 1);
    assert_eq!(spool_store.conversation_customer("c1-8"), None);
    assert_eq!(spool_store.conversation_customer("c1-"), None);
    spool_store.remove(1).await.unwrap();
    assert!(!spool_store.has_customer(&writer.0, &writer.1));
    assert_eq!(spool_store.conversation_customer("c1-7"), None);
}

#[tokio::test(start_paused = true)]
async fn duplicate_does_not_wait_for_a_write_in_progress() {
    let env = memory::env(9);
    let spool_store = SpoolStore::open(&env, Path::new("/data")).await.unwrap();
    spool_store.insert(message("a", "1", "one")).await.unwrap();
    let _written = spool_store.write_lock.lock().await;
    let again = spool_store.insert(message("a", "1", "one"));
    let inserted = tokio::time::timeout(tokio::time::Duration::from_secs(1), again).await;
    inserted.expect("storing a duplicate should not block").unwrap();
}

#[tokio::test]
async fn message_removed_after_listing_is_reported_as_gone() {
    let env = memory::env(7);
    let spool_store = SpoolStore::open(&env, Path::new("/data")).await.unwrap();
    for id in ["1", "2", "3"] {
        spool_store.insert(message("a", id, id)).await.unwrap();
    }
    let listed = spool_store.by_customer();
    spool_store.remove(2).await.unwrap();
    let still: Vec<bool> = listed[0].iter().map(|(at, _)| spool_store.contains(*at)).collect();
    assert_eq!(still, [true, false, true]);
}

#[tokio::test]
async fn corrupt_message_is_skipped_and_its_file_is_kept() {
    let env = memory::env(2);
    let dir = Path::new("/data");
    let spool_store = SpoolStore::open(&env, dir).await.unwrap();
    spool_store.insert(message("a", "1", "one")).await.unwrap();
    spool_store.insert(message("a", "2", "two")).await.unwrap();
    let open = OpenFileOptions { create: CreateMode::Never, queue: DiskQueue::Bulk };
    let path = dir.join(SPOOL_DIR).join(file_name(1));
    let file = env.disk.open(&path, open).await.unwrap();
    file.write_at(9, Bytes::from_static(b"!")).await.unwrap();
    let spool_store = SpoolStore::open(&env, dir).await.unwrap();
    assert_eq!(texts(&spool_store), [["two"]]);
    assert!(files::read(&env, &path).await.unwrap().is_some());
}

#[tokio::test]
async fn files_with_non_canonical_names_are_ignored() {
    let env = memory::env(6);
    let dir = Path::new("/data");
    let folder = dir.join(SPOOL_DIR);
    let last = file_name(u64::MAX);
    for name in [last.as_str(), "7.message", "+0000000000000000007.message"] {
        let content = encode_file(&message("a", "1", "one"));
        files::write(&env, &folder, name, content).await.unwrap();
    }
    let spool_store = SpoolStore::open(&env, dir).await.unwrap();
    assert_eq!(spool_store.pending_count(), 0);
    spool_store.insert(message("a", "2", "two")).await.unwrap();
    assert_eq!(texts(&spool_store), [["two"]]);
}

#[tokio::test]
async fn full_spool_rejects_new_messages() {
    let env = memory::env(3);
    let spool_store = SpoolStore::open(&env, Path::new("/data")).await.unwrap();
    let large = "x".repeat(64 * 1024);
    let fits = BYTES_MAX / (64 * 1024 + 64);
    for number in 0..fits {
        let customer = number.to_string();
        spool_store.insert(message(&customer, "1", &large)).await.unwrap();
    }
    let refused = spool_store.insert(message("more", "1", &large)).await;
    assert!(matches!(refused, Err(SpoolError::Full)), "{refused:?}");
}

#[tokio::test]
async fn per_customer_limit_leaves_space_for_other_customers() {
    let env = memory::env(5);
    let spool_store = SpoolStore::open(&env, Path::new("/data")).await.unwrap();
    let make_message = |customer, number: usize| SpoolRecord {
        message: None,
        open: Some(opening(customer, &number.to_string(), "hello?")),
        ..SpoolRecord::default()
    };
    for number in 0..MESSAGES_MAX {
        let inserted = spool_store.insert(make_message("ann", number)).await;
        assert_eq!(inserted.is_ok(), number < PER_CUSTOMER_MAX, "{number}: {inserted:?}");
    }
    spool_store
        .insert(make_message("ann", 0))
        .await
        .expect("a duplicate should be accepted at the limit");
    spool_store.insert(make_message("ben", 0)).await.unwrap();
    assert_eq!(spool_store.pending_count(), PER_CUSTOMER_MAX + 1);
}

#[tokio::test]
async fn purge_deletes_unreadable_files_and_keeps_messages() {
    let env = memory::env(6);
    let dir = Path::new("/data").join(SPOOL_DIR);
    let spool_store = SpoolStore::open(&env, Path::new("/data")).await.unwrap();
    spool_store.insert(message("c1-1", "1", "kept")).await.unwrap();
    for name in [file_name(7), format!("{}.new", file_name(8))] {
        files::write(&env, &dir, &name, Bytes::from_static(b"secret")).await.unwrap();
    }
    spool_store.remove_unreadable().await.unwrap();
    assert_eq!(env.disk.list(&dir).await.unwrap(), [file_name(1)]);
}

#[tokio::test]
async fn purge_keeps_an_intact_message_that_was_absent_at_the_start() {
    let env = memory::env(7);
    let spool_store = SpoolStore::open(&env, Path::new("/data")).await.unwrap();
    let content = encode_file(&message("c1-1", "1", "put back"));
    files::write(&env, &spool_store.dir, &file_name(7), content).await.unwrap();
    spool_store.remove_unreadable().await.unwrap();
    assert_eq!(texts(&spool_store), [["put back"]]);
}

/// A clock that shows 0 until it has the time of its peers.
#[derive(Debug, Default)]
struct SlowClock(std::sync::OnceLock<u64>);

impl WallClock for SlowClock {
    fn now_ms(&self) -> u64 {
        self.0.get().copied().unwrap_or(0)
    }

    fn certainty(&self) -> Certainty {
        self.0.get().map_or(Certainty::InDoubt, |_| Certainty::Trusted)
    }
}

#[tokio::test(start_paused = true)]
async fn message_spooled_under_an_unchecked_clock_is_dated_by_its_age() {
    let clock = Arc::new(SlowClock::default());
    let env = Env { clock: clock.clone(), ..memory::env(1) };
    let spool_store = SpoolStore::open(&env, Path::new("/data")).await.unwrap();
    let record = message("a", "1", "hello");
    spool_store.insert(record.clone()).await.unwrap();
    assert_eq!(spool_store.spooled_wall_ms(1, &record), None);
    tokio::time::advance(std::time::Duration::from_secs(5)).await;
    clock.0.set(60_000).unwrap();
    assert_eq!(spool_store.spooled_wall_ms(1, &record), Some(55_000));
}

#[tokio::test(start_paused = true)]
async fn undated_message_counts_as_spooled_at_the_last_restart() {
    let clock = Arc::new(SlowClock::default());
    let env = Env { clock: clock.clone(), ..memory::env(1) };
    let record = message("a", "1", "hello");
    let first_run = SpoolStore::open(&env, Path::new("/data")).await.unwrap();
    first_run.insert(record.clone()).await.unwrap();
    let second_run = SpoolStore::open(&env, Path::new("/data")).await.unwrap();
    assert_eq!(second_run.spooled_wall_ms(1, &record), None);
    tokio::time::advance(std::time::Duration::from_secs(5)).await;
    clock.0.set(60_000).unwrap();
    assert_eq!(second_run.spooled_wall_ms(1, &record), Some(55_000));
}
