//! Tests of scans of several pages, and of lists over several groups.

use config::Config;

use crate::store_test::{Item, item};
use crate::testing::context;
use crate::{Entity as _, Order, Scan, Store, Transaction, invalid_page_token, merge_runs};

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
    let mut scan = Scan { reverse: true, ..scan(2) };
    let mut pages = Vec::new();
    while !scan.end.is_empty() {
        let read = |cell| store.scan_run(cell, scan.clone(), pages_max, Item::id, select);
        let (page, token) = merge_runs(store.ask_cells(read).await.found, 2);
        pages.push(page.concat());
        scan.end = token;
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
fn time_token_is_a_time_and_an_id() {
    for token in ["", "1800000000000T1-48213307", "0000000000007/1-ab"] {
        assert_eq!(crate::check_time_token(token), Ok(()), "{token}");
    }
    for token in ["zzz-garbage", "zzzzzzzzzzzzz-garbage", "1800000000000", "1800000000000\0"] {
        assert_eq!(crate::check_time_token(token), Err(invalid_page_token()), "{token}");
    }
}
