//! Tests that every spelling of a number reaches the same ticket, opt-out and block.

use kit::Transaction;
use kit::block_list::Blocked;
use types::version::{FIRST_VERSION, VERSION_11};

use crate::fixture_test::{CHAT, Fixture, wait};
use crate::inbound::screening::screening_test::block;
use crate::model::{identity, identity_id};
use crate::stored::OptOut;
use crate::v1::*;

const GIVEN: &str = "+15550100007";
/// The same number as Meta reports it.
const REPORTED: &str = "15550100007";
const WITH_NINTH_DIGIT: &str = "+55 11 98765-4321";
const WA_ID: &str = "551187654321";

async fn on_whatsapp() -> Fixture {
    let node = Fixture::start().await;
    node.configure(CHAT, |settings| {
        "whatsapp".clone_into(&mut settings.adapter);
        settings.options.insert("token".to_owned(), "hunter2".to_owned());
    })
    .await;
    node
}

/// Opens a ticket for an address, and returns its ID.
async fn open_for(node: &Fixture, address: &str) -> String {
    let start = StartConversationRequest {
        request_id: node.id(),
        account: CHAT.into(),
        address: address.into(),
        agent: "li-wei".into(),
        ..Default::default()
    };
    node.call(start).await.unwrap();
    node.world.tickets.lock().last().unwrap().id.clone()
}

async fn send_template(node: &Fixture, ticket_id: &str) {
    let template = SendTemplateRequest {
        request_id: node.id(),
        ticket_id: ticket_id.to_owned(),
        name: "order".into(),
        language: "en".into(),
        parameters: vec!["7".into()],
        ..Default::default()
    };
    node.call(template).await.unwrap();
    wait(1).await;
}

fn ticket_count(node: &Fixture) -> usize {
    node.world.tickets.lock().len()
}

#[tokio::test(start_paused = true)]
async fn answer_to_a_template_joins_its_ticket_even_if_format_10_opened_it() {
    for version in [VERSION_11, FIRST_VERSION] {
        let node = on_whatsapp().await;
        *node.cluster.version.lock() = version;
        let ticket_id = open_for(&node, GIVEN).await;
        *node.cluster.version.lock() = VERSION_11;
        send_template(&node, &ticket_id).await;
        assert_eq!(node.last_sent(CHAT).recipient, REPORTED);

        node.write(CHAT, REPORTED, "thanks").await;
        assert_eq!((ticket_count(&node), node.texts("c1-1")), (1, vec!["thanks".to_owned()]));

        // The answer has opened the ticket's reply window.
        node.reply(&ticket_id, "welcome").await;
        wait(1).await;
        assert_eq!(node.last_sent(CHAT).text, "welcome");
    }
}

#[tokio::test(start_paused = true)]
async fn id_in_the_providers_response_is_an_alias_of_the_recipient() {
    let node = on_whatsapp().await;
    node.world.provider(CHAT, |provider| WA_ID.clone_into(&mut provider.recipient_alias));
    let ticket_id = open_for(&node, WITH_NINTH_DIGIT).await;
    send_template(&node, &ticket_id).await;

    node.write(CHAT, WA_ID, "obrigada").await;
    assert_eq!((ticket_count(&node), node.texts("c1-1")), (1, vec!["obrigada".to_owned()]));
    node.reply(&ticket_id, "de nada").await;
    wait(1).await;
    let sent = node.last_sent(CHAT);
    assert_eq!([sent.recipient, sent.text], [WA_ID, "de nada"]);

    // An export or an erasure of the alias reaches the customer too.
    let data = node.context.extensions.personal_data.lock()[0].upgrade().unwrap();
    let holders = data.holders(&format!("+{WA_ID}")).await.unwrap();
    let holders = Vec::from_iter(holders.into_iter().map(|holder| holder.identity));
    assert_eq!(holders, [identity(CHAT, "5511987654321")]);
}

#[tokio::test(start_paused = true)]
async fn alias_that_has_written_before_becomes_the_same_customer() {
    let node = on_whatsapp().await;
    node.write(CHAT, WA_ID, "oi").await;
    node.world.provider(CHAT, |provider| WA_ID.clone_into(&mut provider.recipient_alias));
    let ticket_id = open_for(&node, WITH_NINTH_DIGIT).await;
    send_template(&node, &ticket_id).await;

    node.write(CHAT, WA_ID, "obrigada").await;
    assert_eq!(node.texts("c1-2"), ["obrigada"]);
    let both = [identity(CHAT, WA_ID), identity(CHAT, "5511987654321")];
    assert_eq!(node.people(), [both]);
}

#[tokio::test(start_paused = true)]
async fn opt_out_matches_under_either_spelling() {
    for spelling in [GIVEN, REPORTED] {
        let node = on_whatsapp().await;
        let ticket_id = open_for(&node, GIVEN).await;
        assert!(!node.delivery(&ticket_id).await.opted_out);

        let mut writes = Transaction::default();
        writes.put(&OptOut { id: identity_id(&identity(CHAT, spelling)), ..OptOut::default() });
        node.context.store.commit(1, writes).await.unwrap().unwrap();
        assert!(node.delivery(&ticket_id).await.opted_out, "{spelling}");
    }
}

#[tokio::test(start_paused = true)]
async fn block_matches_under_either_spelling() {
    for spelling in [GIVEN, REPORTED] {
        let node = on_whatsapp().await;
        block(&node, Blocked::Customer(&identity(CHAT, spelling)));
        node.write(CHAT, REPORTED, "buy now").await;
        node.write(CHAT, "15550100008", "hello").await;
        assert_eq!((ticket_count(&node), node.texts("c1-1")), (1, vec!["hello".to_owned()]));
    }
}
