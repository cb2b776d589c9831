//! Tests of scans of several pages, and of lists over several groups.

use platform::config::Config;
use proto_api::v1::ErrorReason;

use crate::store::store_test::{Item, item};
use crate::testing::context;
use crate::{
    Entity as _, Order, RETURNED_MAX, Returned, Scan, Store, Transaction, invalid_page_token,
    merged_page, mirror, scan_below, unmirror,
};

/// Returns a store in which each letter of `names[n]` is an item in group `n`.
async fn store_with(names: [&str; 3]) -> Store {
    let store = context(platform::memory::env(1), Config::default()).0.store;
    for (group, names) in (0..).zip(names) {
        for name in names.chars() {
            let mut writes = Transaction::default();
            writes.put(&item(&name.to_string()));
            store.commit(group, writes).await.unwrap();
        }
    }
    store
}

fn scan(limit: u32) -> Scan {
    Scan { limit, ..Scan::prefix(Item::KIND, Order::Id, "") }
}

/// Returns all pages of two entries of the cells' lowercase items, in descending order.
async fn merged_pages(store: &Store, pages_max: usize) -> Vec<String> {
    let select = |item: Item| (item.name == item.name.to_lowercase()).then_some(item.name);
    let scan = Scan { reverse: true, ..scan(2) };
    let read = |cell, below: String| {
        store.scan_run(cell, scan_below(&scan, "", &below), pages_max, Item::id, select)
    };
    let mut pages = Vec::new();
    let mut token = String::new();
    while pages.is_empty() || !token.is_empty() {
        let page = merged_page(&store.cells(), &token, 2, read).await.unwrap();
        pages.push(page.rows.concat());
        token = page.next_page_token;
    }
    pages
}

#[tokio::test]
async fn whole_scan_reads_every_page() {
    let store = store_with(["abcde", "", ""]).await;
    let expected = ["a", "b", "c", "d", "e"].map(item);
    assert_eq!(store.scan_values::<Item>(0, scan(2)).await.unwrap(), expected);
    assert_eq!(store.local_control().scan_values::<Item>(scan(2)).unwrap(), expected);
}

#[tokio::test]
async fn merged_pages_have_no_gaps_or_repeats() {
    let store = store_with(["", "adef", "bcd"]).await;
    assert_eq!(merged_pages(&store, 1).await, ["fe", "dc", "ba"]);
}

#[tokio::test]
async fn merged_page_ends_where_a_cell_has_unread_records() {
    let store = store_with(["", "2XY", "1"]).await;
    assert_eq!(merged_pages(&store, 1).await, ["", "21"]);
    assert_eq!(merged_pages(&store, 2).await, ["21"]);
}

#[tokio::test]
async fn list_does_not_end_while_a_cell_is_missing() {
    let (context, memory) = context(platform::memory::env(1), Config::default());
    let store = &context.store;
    for (cell, name) in [(1, "a"), (2, "b")] {
        let mut writes = Transaction::default();
        writes.put(&item(name));
        store.commit(cell, writes).await.unwrap();
    }
    let select = |item: Item| Some(item.name);
    let scan = Scan { reverse: true, ..scan(2) };
    let read = |cell, below: String| {
        store.scan_run(cell, scan_below(&scan, "", &below), 1, Item::id, select)
    };
    memory.groups[2].set_quorum(false);
    let first = merged_page(&[1, 2], "", 2, read).await.unwrap();
    assert_eq!(first.rows, ["a"]);
    assert_eq!(first.missing_cells, ["c2"]);
    let refused = merged_page(&[1, 2], &first.next_page_token, 2, read).await.unwrap_err();
    assert_eq!(refused.reason(), ErrorReason::QuorumLost);

    memory.groups[2].set_quorum(true);
    let last = merged_page(&[1, 2], &first.next_page_token, 2, read).await.unwrap();
    assert_eq!(last.rows, ["b"]);
    assert_eq!(last.next_page_token, "");
}

#[tokio::test]
async fn groups_are_listed_in_turn() {
    let store = store_with(["abcd", "e", "fg"]).await;
    let mut token = String::new();
    for expected in ["abc", "de", "fg"] {
        let (page, _) = store.scan_in_turn::<Item>(store.groups(), scan(3), &token).await.unwrap();
        assert_eq!(String::from_iter(page.items.iter().map(|found| found.value.id())), expected);
        token = page.next_cursor;
    }
    assert_eq!(token, "");
    let refused = store.scan_in_turn::<Item>(store.groups(), scan(3), "next").await;
    assert_eq!(refused, Err(invalid_page_token()));
}

#[test]
fn mirrored_positions_sort_in_the_opposite_order() {
    let ascending = ["1", "1\0a", "10", "2", "T1-5", "T1-50"];
    assert!(ascending.map(mirror).is_sorted_by(|a, b| a > b));
    assert_eq!(ascending.map(|text| unmirror(&mirror(text))), ascending);
}

/// Returns a page of a list that has `rows` in this order.
fn page_of(rows: Vec<usize>, size: usize, token: &str) -> (Vec<usize>, String) {
    Returned::parse(token).unwrap().page(rows, false, size, usize::to_string).unwrap()
}

#[test]
fn rows_that_move_between_pages_are_returned_once() {
    let (first, token) = page_of(vec![4, 3, 2, 1], 2, "");
    let (second, token) = page_of(vec![1, 3, 2, 4], 2, &token);
    assert_eq!((first, second, &*token), (vec![4, 3], vec![1, 2], ""));
}

#[test]
fn order_that_can_change_fails_instead_of_ending_early() {
    let (_, token) = page_of(Vec::from_iter(0..RETURNED_MAX), RETURNED_MAX, "");
    assert_eq!(token, "");
    let (_, token) = page_of(Vec::from_iter(0..=RETURNED_MAX), RETURNED_MAX, "");
    assert_eq!(Returned::parse(&token).unwrap_err().reason(), ErrorReason::NotAllowed);
}
