//! Tests that a caller's number finds a profile, and proves nothing.

use super::*;

const CALLER: &str = "line-us:+442079460123";

async fn create(fixture: &Fixture, owner: &str, phone: &str) -> String {
    let details = CustomerDetails {
        name: "Ann".to_owned(),
        level: "gold".to_owned(),
        fields: [("phone".to_owned(), phone.to_owned())].into(),
        ..Default::default()
    };
    let request = CreateCustomerRequest {
        request_id: fixture.id(),
        details: Some(details),
        identities: vec![identity(owner, true)],
    };
    fixture.call(request).await.unwrap().customer_id
}

async fn profile_of_caller(fixture: &Fixture) -> String {
    let service = &fixture.service;
    let Address { account, customer } = at(CALLER);
    let call = engine::ConversationSummary { account, customer, ..Default::default() };
    service.profile_for(&call).await.unwrap().id
}

#[tokio::test(start_paused = true)]
async fn caller_joins_the_profile_with_their_number_without_its_rights() {
    for (owner, phone) in [("app-us:ann", "+44 20 7946-0123"), ("app-us:+442079460123", "")] {
        let fixture = Fixture::new();
        let id = create(&fixture, owner, phone).await;
        let customers = &fixture.service;
        assert_eq!(customers.caller_name(&at(CALLER)).await.unwrap(), "Ann");
        assert_eq!(profile_of_caller(&fixture).await, id);
        let found = customers.find(&at(CALLER)).await.unwrap().unwrap();
        assert!(found.verified.is_empty() && found.level.is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn shared_number_matches_no_profile() {
    let fixture = Fixture::new();
    let ann = create(&fixture, "app-us:ann", "+442079460123").await;
    let bob = create(&fixture, "app-us:bob", "+442079460123").await;
    assert!(![ann, bob].contains(&profile_of_caller(&fixture).await));
}

#[tokio::test(start_paused = true)]
async fn number_that_the_company_has_linked_is_still_not_verified() {
    let fixture = Fixture::new();
    let customers = &fixture.service;
    customers.link(&[at("app-us:ann"), at(CALLER)]).await.unwrap();
    for own in ["app-us:ann", CALLER] {
        assert!(customers.find(&at(own)).await.unwrap().unwrap().verified.is_empty());
    }
    assert!(fixture.get(CALLER).await.unwrap().identities.contains(&identity(CALLER, false)));
}

#[tokio::test(start_paused = true)]
async fn call_from_the_widget_joins_the_visitors_profile() {
    let fixture = Fixture::new();
    let customers = &fixture.service;
    let chat = conversations().next().unwrap();
    for _ in 0..2 {
        customers.attach(&chat, &at("line-us:chat:0a1b")).await.unwrap();
    }
    assert_eq!(fixture.id_of("line-us:chat:0a1b").await, fixture.id_of("c1-1").await);
}
