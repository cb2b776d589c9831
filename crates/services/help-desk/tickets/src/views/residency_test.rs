//! Tests that saved searches and blocked addresses stay within the residency of `mail-de`, in cell 2.

use std::time::Duration;

use kit::{CONTROL_GROUP, DataSubject, Entity as _, PersonalData as _, ResidentText};
use proto_api::v1::ErrorReason;
use tokio::time::sleep;
use types::version::{FIRST_VERSION, VERSION_11};

use crate::edit::service_test::{DAY, list};
use crate::fixture_test::{FELIX, Fixture, GRACE, address};
use crate::search::documents_test::with_index;
use crate::stored::{BlockRecord, SavedViews};
use crate::v1::*;

const ADDRESS: &str = "kowalski@example.com";

/// Returns the groups in which a view, a block or a resident text has `word`.
fn groups_with(fixture: &Fixture, word: &str) -> Vec<u32> {
    let has_word = |group: &u32| {
        let records = fixture.records(*group).0;
        let kinds = [SavedViews::KIND, BlockRecord::KIND, ResidentText::KIND];
        let mut all = kinds.into_iter().flat_map(|kind| records.of_kind(kind));
        all.any(|record| String::from_utf8_lossy(&record.value).contains(word))
    };
    [CONTROL_GROUP, 1, 2].into_iter().filter(has_word).collect()
}

fn search(word: &str, accounts: &[&str]) -> TicketView {
    let conditions = Some(TicketConditions { accounts: list(accounts), ..Default::default() });
    TicketView {
        name: format!("About {word}"),
        filter: Some(TicketFilter { query: word.to_owned(), conditions, ..Default::default() }),
        ..Default::default()
    }
}

async fn save(fixture: &Fixture, user: &str, view: TicketView) -> Result<TicketView, ErrorReason> {
    let request = SaveTicketViewRequest { view: Some(view), ..Default::default() };
    Ok(fixture.call(user, request).await?.view.unwrap())
}

/// Returns the name and the count of each saved view.
async fn saved(fixture: &Fixture, user: &str) -> Vec<(String, u32)> {
    let views = fixture.call(user, ListTicketViewsRequest {}).await.unwrap().views;
    views.into_iter().filter(|view| !view.standard).map(|view| (view.name, view.count)).collect()
}

async fn block(fixture: &Fixture) -> AddBlockResponse {
    let kind = BlockKind::Email.into();
    let request = AddBlockRequest { kind, value: ADDRESS.to_owned(), ..Default::default() };
    fixture.call("root", request).await.unwrap()
}

async fn blocked(fixture: &Fixture) -> Vec<String> {
    let blocks = fixture.call("root", ListBlocksRequest::default()).await.unwrap().blocks;
    blocks.into_iter().map(|block| block.value).collect()
}

#[tokio::test(start_paused = true)]
async fn saved_search_stays_in_the_cell_and_finds_its_tickets() {
    let (fixture, _index) = with_index();
    fixture.create(|request| request.subject = "kowalski".to_owned()).await;
    fixture.create(|_| {}).await;

    let view = save(&fixture, "root", search("kowalski", &[])).await.unwrap();
    assert_eq!(view.filter.as_ref().unwrap().query, "kowalski");
    assert_eq!(groups_with(&fixture, "kowalski"), [2]);
    assert_eq!(saved(&fixture, "root").await, [("About kowalski".to_owned(), 1)]);
    let request = ListTicketsRequest { view_id: view.view_id.clone(), ..Default::default() };
    assert_eq!(fixture.call("root", request).await.unwrap().tickets.len(), 1);

    let changed = TicketView { view_id: view.view_id, revision: 1, ..search("nowak", &[]) };
    let view_id = save(&fixture, "root", changed).await.unwrap().view_id;
    fixture.pass(DAY).await;
    assert_eq!(
        [groups_with(&fixture, "kowalski"), groups_with(&fixture, "nowak")],
        [vec![], vec![2]]
    );
    fixture.call("root", DeleteTicketViewRequest { view_id, ..Default::default() }).await.unwrap();
    fixture.pass(DAY).await;
    assert!(groups_with(&fixture, "nowak").is_empty());
}

#[tokio::test(start_paused = true)]
async fn inbox_stream_counts_a_search_whose_words_are_in_a_cell() {
    let (fixture, _index) = with_index();
    fixture.create(|request| request.subject = "kowalski".to_owned()).await;
    save(&fixture, "sam", search("kowalski", &[])).await.unwrap();

    // The stream's service is another instance, which has not read the words.
    let watch = fixture.node.watch("sam").await;
    let view = watch.views.last().unwrap();
    assert_eq!((view.name.as_str(), view.count), ("About kowalski", 1));
}

#[tokio::test(start_paused = true)]
async fn search_that_covers_no_restricted_account_needs_no_cell() {
    let (fixture, _index) = with_index();
    save(&fixture, "root", search("smith", &["web-us"])).await.unwrap();
    save(&fixture, GRACE, search("jones", &[])).await.unwrap();
    save(&fixture, FELIX, search("kowalski", &[])).await.unwrap();
    let groups = ["smith", "jones", "kowalski"].map(|word| groups_with(&fixture, word));
    assert_eq!(groups, [[CONTROL_GROUP], [CONTROL_GROUP], [2]]);
}

#[tokio::test(start_paused = true)]
async fn two_residencies_need_the_accounts_of_a_search_and_the_tickets_of_an_address() {
    let (fixture, _index) = with_index();
    fixture.restrict_account("mail-us", &["iad"]);
    let refused = save(&fixture, "root", search("smith", &[])).await;
    assert_eq!(refused, Err(ErrorReason::FieldInvalid));
    save(&fixture, "root", search("smith", &["mail-us"])).await.unwrap();
    assert_eq!(groups_with(&fixture, "smith"), [1]);

    fixture.requested("mail-us", ADDRESS).await;
    block(&fixture).await;
    assert_eq!(groups_with(&fixture, ADDRESS), [1]);
}

#[tokio::test(start_paused = true)]
async fn blocked_address_stays_in_the_cell_until_its_erasure() {
    let fixture = Fixture::start();
    assert_eq!(block(&fixture).await.block.unwrap().value, ADDRESS);
    fixture.pass(2 * DAY).await;
    assert_eq!(groups_with(&fixture, ADDRESS), [2]);
    assert_eq!(blocked(&fixture).await, [ADDRESS]);

    let subject = DataSubject { identity: address("mail-de", ADDRESS), conversation_ids: vec![] };
    fixture.service.erase(&subject).await.unwrap();
    assert!(groups_with(&fixture, ADDRESS).is_empty());
}

#[tokio::test(start_paused = true)]
async fn words_of_format_10_move_to_the_cell_once_format_11_is_finalized() {
    let (fixture, _index) = with_index();
    *fixture.cluster.version.lock() = FIRST_VERSION;
    let view = save(&fixture, FELIX, search("kowalski", &[])).await.unwrap();
    block(&fixture).await;
    sleep(Duration::from_secs(70)).await;
    assert_eq!(groups_with(&fixture, "kowalski"), [CONTROL_GROUP]);

    *fixture.cluster.version.lock() = VERSION_11;
    sleep(Duration::from_secs(70)).await;
    assert_eq!(groups_with(&fixture, "kowalski"), [2]);
    let views = fixture.call(FELIX, ListTicketViewsRequest {}).await.unwrap().views;
    assert_eq!(views.last(), Some(&view));
    assert_eq!(blocked(&fixture).await, [ADDRESS]);
}
