//! Tests restores whose cells were captured at different times.

use super::*;

/// Restores the cluster with an earlier state of one cell, and lets it settle.
async fn restore(fixture: &Fixture, cell: usize, captured: records::Records) {
    fixture.memory.groups[cell].roll_back(captured);
    for group in &fixture.memory.groups {
        group.begin_era(Era::above(1_000_000), 0);
    }
    // The first step schedules the pointer updates, which are due in the second.
    for _ in 0..2 {
        fixture.pass(MINUTE_MS).await;
    }
}

#[tokio::test(start_paused = true)]
async fn identity_that_was_linked_during_a_backup_is_found_after_the_restore() {
    let fixture = Fixture::new();
    let id = fixture.id_of("c1-3").await;
    let captured = fixture.memory.groups[2].capture();
    fixture.add(Role::Admin, &id, identity(MAIL, true)).await.unwrap();
    restore(&fixture, 2, captured).await;
    assert_eq!(fixture.id_of(MAIL).await, id);
}

#[tokio::test(start_paused = true)]
async fn profiles_that_were_merged_during_a_backup_are_one_after_the_restore() {
    let fixture = Fixture::new();
    let kept = fixture.id_of("c1-3").await;
    let merged = fixture.id_of("c1-2").await;
    let captured = fixture.memory.groups[2].capture();
    fixture.merge(&kept, &merged).await.unwrap();
    restore(&fixture, 2, captured).await;
    assert_eq!(fixture.id_of(MAIL).await, kept);
}

#[tokio::test(start_paused = true)]
async fn erasure_that_one_cell_has_is_repeated_unless_it_is_old_or_its_customer_has_returned() {
    let fixture = Fixture::new();
    fixture.import("identity.web-us\nlost\nearlier\nreturned\n").await;
    let now_ms = fixture.context.now_ms();
    let mut known = Transaction::default();
    for (text, erased_wall_ms) in [
        // An erasure is dated when its last pass begins, which can be before the backup.
        ("web-us:lost", now_ms - MINUTE_MS),
        ("web-us:earlier", now_ms - HOUR_MS),
        ("web-us:returned", now_ms),
    ] {
        known.put(&erasures::Tombstone { erased_wall_ms, id: hash_of(&at(text)) });
    }
    fixture.context.store.commit(2, known).await.unwrap();
    fixture.add_ended("web-us:returned");
    for group in &fixture.memory.groups {
        group.begin_era(Era::above(1_000_000), now_ms);
    }
    tokio::time::sleep(Duration::from_secs(10)).await;
    assert!(fixture.get("web-us:lost").await.is_err());
    assert!(fixture.get("web-us:earlier").await.is_ok());
    assert!(fixture.get("web-us:returned").await.is_ok());
    assert_eq!(fixture.context.store.local_control().all::<RestoredErasures>().unwrap(), []);
}
