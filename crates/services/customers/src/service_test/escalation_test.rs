//! Tests that staff gain nothing from a profile that they create, or from a code that has come back.

use kit::{Entity as _, Order, Scan};

use super::*;
use crate::stored::{Code, CrmSettings, Endpoint};

#[tokio::test(start_paused = true)]
async fn profile_that_an_agent_creates_shows_no_orders() {
    let fixture = Fixture::new();
    let mut writes = Transaction::default();
    writes.put(&CrmSettings {
        endpoints: vec![Endpoint { accounts: vec!["web-cn".to_owned()], ..Endpoint::default() }],
    });
    fixture.context.store.commit(0, writes).await.unwrap();
    let create = CreateCustomerRequest {
        request_id: fixture.id(),
        identities: vec![identity("web-cn:silent", false)],
        details: Some(Default::default()),
    };
    fixture.call_as(Role::Agent, create).await.unwrap();
    let read = GetCrmRecordsRequest { customer_id: fixture.id_of("web-cn:silent").await };
    assert!(fixture.call(read.clone()).await.unwrap().configured);
    assert!(!fixture.call_as(Role::Agent, read).await.unwrap().configured);
}

#[tokio::test(start_paused = true)]
async fn revoked_code_verifies_nothing() {
    let fixture = Fixture::new();
    let customer_id = fixture.id_of("c1-1").await;
    fixture.add(Role::Agent, &customer_id, identity(MAIL, false)).await.unwrap();
    let send = SendVerificationCodeRequest {
        request_id: fixture.id(),
        customer_id: customer_id.clone(),
        identity: key(MAIL),
    };
    fixture.call(send).await.unwrap();
    let scan = Scan::prefix(Code::KIND, Order::Id, "");
    let (cell, code) = fixture.context.store.scan_cells::<Code>(scan).await.unwrap().remove(0);
    fixture.context.revoke_credential(&code.credential(cell)).await.unwrap();
    write_as(&fixture, engine::author::Kind::Customer, &format!("{MAIL} {}", code.digits));
    let confirm = ConfirmVerificationCodeRequest {
        request_id: fixture.id(),
        customer_id,
        identity: key(MAIL),
        code: code.digits,
        conversation_id: "c1-1".to_owned(),
    };
    assert_eq!(fixture.call(confirm).await.unwrap_err().reason(), ErrorReason::FieldInvalid);
}

#[tokio::test(start_paused = true)]
async fn sender_that_an_api_key_can_forge_gets_no_orders_and_links_no_address() {
    let fixture = Fixture::new();
    let customer_id = fixture.id_of("c1-1").await;
    fixture.add(Role::Agent, &customer_id, identity(MAIL, false)).await.unwrap();
    *fixture.others.1.lock() = true;
    let crm = &fixture.service;
    assert!(crm.orders(&at(CONVERSATIONS[0])).await.is_err());
    let confirm = ConfirmVerificationCodeRequest {
        request_id: fixture.id(),
        customer_id,
        identity: key(MAIL),
        code: "123456".to_owned(),
        conversation_id: "c1-1".to_owned(),
    };
    assert!(fixture.call(confirm.clone()).await.unwrap_err().message.contains("can be forged"));

    // An admin replaces the secrets.
    *fixture.others.1.lock() = false;
    *fixture.others.3.lock() = true;
    assert!(fixture.call(confirm).await.unwrap_err().message.contains("without proof"));
}

#[tokio::test(start_paused = true)]
async fn mail_confirms_no_code_after_its_mailbox_is_disconnected() {
    let fixture = Fixture::new();
    let customer_id = fixture.id_of("c1-2").await;
    *fixture.others.2.lock() = true;
    let confirm = ConfirmVerificationCodeRequest {
        request_id: fixture.id(),
        customer_id,
        identity: key(MAIL),
        code: "123456".to_owned(),
        conversation_id: "c1-2".to_owned(),
    };
    assert!(fixture.call(confirm).await.unwrap_err().message.contains("does not prove"));
}

#[tokio::test(start_paused = true)]
async fn request_of_an_added_identity_does_not_show_the_profile() {
    let fixture = Fixture::new();
    fixture.import("name,identity.web-de\nBob,bob\n").await;
    let customer_id = fixture.id_of("web-de:bob").await;
    // An agent can add it until Bob's requests are hidden from them.
    fixture.add(Role::Admin, &customer_id, identity("web-us:accomplice", false)).await.unwrap();
    let get = GetCustomerRequest { customer_id: customer_id.clone(), ..Default::default() };
    let refused = fixture.call_as(Role::Agent, get.clone()).await.unwrap_err();
    assert_eq!(refused.reason(), ErrorReason::NotFound);
    let listed = fixture.call_as(Role::Agent, SearchCustomersRequest::default()).await;
    assert!(listed.unwrap().customers.is_empty());
    let customers = &fixture.service;
    let profile = customers.find(&at("web-de:bob")).await.unwrap().unwrap();
    assert_eq!(profile.claimed, [at("web-us:accomplice")]);

    fixture.add(Role::Admin, &customer_id, identity("web-us:accomplice", true)).await.unwrap();
    fixture.call_as(Role::Agent, get).await.unwrap();
}
