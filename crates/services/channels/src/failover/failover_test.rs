//! Tests for health, both levels of failover, failback and resume links.

use kit::{Entity as _, HOUR_MS, Transaction};
use proto_api::v1::{ErrorReason, Principal, Role};

use crate::fixture_test::{CHAT, Fixture, MAIL, WEB, forged, mail, wait, written};
use crate::model::WEEK_MS;
use crate::v1::*;
use crate::{Delivery, OutboxMessage, UnverifiedAccess};

const ADDRESS: &str = "ann@example.com";

/// Starts with the ticket `T1-1` and its conversation `c1-1` on [`CHAT`], whose customer has a verified mail address.
async fn linked() -> Fixture {
    let node = Fixture::start().await;
    node.link("ann", MAIL, ADDRESS);
    node.write(CHAT, "ann", "hello").await;
    node
}

async fn account_of(node: &Fixture, id: &str) -> String {
    node.delivery(id).await.route.unwrap().account
}

/// Has a link to `c1-1` sent, and returns the token that its customer receives.
async fn sent_link(node: &Fixture) -> String {
    // The messenger splits the link into many parts.
    node.configure(CHAT, |settings| settings.reply_quota = 100).await;
    let request = SendResumeLinkRequest {
        request_id: node.id(),
        conversation_id: "c1-1".into(),
        ticket_id: String::new(),
    };
    node.call(request).await.unwrap();
    wait(1).await;
    assert_eq!(node.last_sent(CHAT).recipient, "ann");
    node.sent(CHAT).concat().rsplit_once('#').unwrap().1.to_owned()
}

fn redeeming(node: &Fixture, token: &str) -> RedeemResumeLinkRequest {
    RedeemResumeLinkRequest { request_id: node.id(), token: token.to_owned() }
}

#[tokio::test(start_paused = true)]
async fn conversation_moves_to_a_verified_identity_and_returns_after_recovery() {
    let node = linked().await;
    node.set_down(CHAT, true);
    node.reply("T1-1", "one").await;
    node.reply("T1-1", "two").await;
    wait(5).await;
    assert_eq!(node.events(0), ["channel.down"]);
    let page =
        platform::telemetry::metrics::MetricsPage::gather(&node.registry.metrics).into_text();
    assert!(page.contains("antiphon_channel_up{account=\"app-cn\"} 0"), "{page}");
    let sent = node.sent(MAIL);
    assert_eq!(sent[1..], ["one", "two"]);
    for expected in ["Fake ist zurzeit", "https://fra.example.com/resume#", "+49 800 1"] {
        assert!(sent[0].contains(expected), "{}", sent[0]);
    }

    node.set_down(CHAT, false);
    wait(5).await;
    assert_eq!(node.events(0), ["channel.down", "channel.up"]);
    assert_eq!(account_of(&node, "T1-1").await, MAIL);
    wait(9).await;
    node.reply("T1-1", "three").await;
    wait(1).await;
    assert_eq!(node.sent(CHAT), ["three"]);
    assert_eq!(node.events(1), ["conversation.channel_changed"; 2]);
    assert_eq!(node.world.ticket("T1-1", |ticket| ticket.causes.clone()), ["failover", "failback"]);
    node.write(MAIL, ADDRESS, "I prefer mail").await;
    assert_eq!(account_of(&node, "T1-1").await, MAIL);
}

#[tokio::test(start_paused = true)]
async fn unlinked_identity_neither_receives_replies_nor_joins_the_conversation() {
    let node = linked().await;
    node.set_down(CHAT, true);
    wait(5).await;
    node.write(MAIL, ADDRESS, "here I am").await;
    node.set_down(CHAT, false);
    wait(20).await;
    assert_eq!(account_of(&node, "T1-1").await, MAIL);

    node.unlink_all();
    node.reply("T1-1", "secret").await;
    wait(1).await;
    assert_eq!(node.sent(CHAT), ["secret"]);
    assert!(!node.sent(MAIL).contains(&"secret".to_owned()));
    let before = node.world.messages("c1-1");
    node.write(MAIL, ADDRESS, "a stranger").await;
    assert_eq!(node.world.messages("c1-1"), before);
    assert_eq!(account_of(&node, "T1-1").await, CHAT);
}

#[tokio::test(start_paused = true)]
async fn hanging_provider_is_down_within_5_s_and_blocks_no_other_channel() {
    let node = linked().await;
    let messages =
        (0..70).map(|number| channel_adapter::Event::Message(written(&format!("u{number}"), "hi")));
    assert_eq!(node.post(CHAT, "signed", messages.collect()).await, 200);
    node.write(MAIL, "bob@example.com", "hello").await;
    node.world.provider(CHAT, |provider| provider.hangs = true);
    for number in 1..=71 {
        node.reply(&format!("T1-{number}"), "stuck").await;
    }
    node.reply("T2-72", "free").await;
    wait(1).await;
    assert_eq!(node.sent(MAIL), ["free"]);
    wait(4).await;
    assert_eq!(node.events(0), ["channel.down"]);
    wait(2).await;
    assert_eq!(node.sent(MAIL)[2], "stuck");
}

#[tokio::test(start_paused = true)]
async fn another_site_sends_and_polls_for_one_that_is_cut_off() {
    let node = linked().await;
    for account in [CHAT, MAIL] {
        node.world.provider(account, |provider| provider.cut.insert("fra"));
    }
    node.reply("T1-1", "one").await;
    node.write(MAIL, "bob@example.com", "hello").await;
    wait(5).await;
    assert_eq!(node.world.provider(CHAT, |provider| provider.sent[0].0), "iad");
    assert_eq!(node.world.messages("c2-2").len(), 1);
    let delivery = node.delivery("T1-1").await;
    assert_eq!((delivery.health(), delivery.changes.len()), (ChannelHealth::Degraded, 0));
}

#[tokio::test(start_paused = true)]
async fn replies_without_a_fallback_wait_even_after_closing_and_without_a_control_quorum() {
    let node = Fixture::start().await;
    node.write(CHAT, "ann", "hello").await;
    node.set_down(CHAT, true);
    wait(5).await;
    node.reply("T1-1", "one").await;
    node.reply("T1-1", "two").await;
    node.world.close("c1-1");
    wait(1).await;
    node.world.group(0).set_quorum(false);
    node.set_down(CHAT, false);
    wait(4).await;
    assert_eq!(node.sent(CHAT), ["one", "two"]);
}

#[tokio::test(start_paused = true)]
async fn reply_fails_after_a_week_on_a_disabled_account() {
    let node = Fixture::start().await;
    node.write(CHAT, "ann", "hello").await;
    let disable = SetChannelEnabledRequest {
        request_id: node.id(),
        account: CHAT.into(),
        ..Default::default()
    };
    node.call(disable).await.unwrap();
    node.reply("T1-1", "one").await;
    wait(1).await;
    assert!(matches!(node.states("T1-1")[..], [Delivery::Held(_)]));
    node.pass(WEEK_MS).await;
    assert!(matches!(node.states("T1-1")[..], [Delivery::Failed(_)]));
    assert!(node.sent(CHAT).is_empty());
}

#[tokio::test(start_paused = true)]
async fn conversation_does_not_return_to_a_closed_window() {
    let node = linked().await;
    node.set_down(CHAT, true);
    wait(5).await;
    node.pass(HOUR_MS).await;
    node.set_down(CHAT, false);
    wait(15).await;
    assert_eq!(account_of(&node, "T1-1").await, MAIL);
}

#[tokio::test(start_paused = true)]
async fn staff_move_only_to_verified_identities_and_the_route_stays() {
    let node = linked().await;
    let moving = |address: &str| MoveConversationRequest {
        request_id: node.id(),
        ticket_id: "T1-1".into(),
        account: MAIL.into(),
        address: address.into(),
        ..Default::default()
    };
    let refused = node.call(moving("eve@example.com")).await.unwrap_err();
    assert_eq!(refused.reason(), ErrorReason::NotAllowed);
    node.call(moving(ADDRESS)).await.unwrap();
    wait(12).await;
    assert_eq!(account_of(&node, "T1-1").await, MAIL);
    assert_eq!(node.delivery("T1-1").await.alternatives[0].account, CHAT);
}

#[tokio::test(start_paused = true)]
async fn canceled_reply_ends_the_earlier_resume_links() {
    let node = linked().await;
    let create = || sent_link(&node);
    let earlier = create().await;
    node.pass(1_000).await;
    let not_before_ms = node.context.now_ms() + HOUR_MS;
    node.enqueue(OutboxMessage { not_before_ms, ..node.draft("T1-1", "wrong") }).await;
    let mut writes = Transaction::default();
    node.service.cancel(&mut writes, 1, "T1-1", 1).await.unwrap();
    node.context.store.commit(1, writes).await.unwrap().unwrap();
    let refused = node.call(redeeming(&node, &earlier)).await.unwrap_err();
    assert_eq!(refused.reason(), ErrorReason::Unauthenticated);
    node.call(redeeming(&node, &create().await)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn resume_link_works_once_and_expires() {
    let node = linked().await;
    let create = || sent_link(&node);
    let token = create().await;
    let unused = create().await;
    let request = redeeming(&node, &token);
    for _ in 0..2 {
        assert_eq!(node.call(request.clone()).await.unwrap().visitor_token, "ann c1-1");
    }
    for invalid in [token, forged(&unused)] {
        let refused = node.call(redeeming(&node, &invalid)).await.unwrap_err();
        assert_eq!(refused.reason(), ErrorReason::Unauthenticated);
    }
    node.reply("T1-1", "in the widget").await;
    node.pass(HOUR_MS).await;
    let refused = node.call(redeeming(&node, &unused)).await.unwrap_err();
    assert_eq!(refused.reason(), ErrorReason::TokenExpired);
    node.write(CHAT, "ann", "back").await;
    node.reply("T1-1", "in the chat").await;
    wait(1).await;
    assert_eq!(node.last_sent(CHAT).text, "in the chat");
    assert_eq!(node.states("T1-1"), [Delivery::InWidget, Delivery::Sent]);
}

#[tokio::test(start_paused = true)]
async fn resume_link_that_a_mail_quotes_is_hidden_from_staff() {
    let node = linked().await;
    let token = sent_link(&node).await;
    let quoted = format!("> https://fra.example.com/resume#{token}");
    node.receive(MAIL, mail(ADDRESS, "Out of office", &quoted)).await;
    let text = node.last_envelope().text;
    assert!(text.contains("/resume#xxx") && !text.contains(&token), "{text}");
    assert!(ports::requests::link_tokens::hide(&token).ends_with("xxxx"), "{token}");
}

#[tokio::test(start_paused = true)]
async fn email_ticket_never_continues_in_the_widget() {
    let node = linked().await;
    let identities = [(CHAT, "ann"), (MAIL, ADDRESS), (WEB, "user-1")];
    node.link_all(&identities.map(|(account, address)| crate::model::identity(account, address)));
    node.world.close("c1-1");
    node.configure(CHAT, |settings| settings.reply_quota = 100).await;
    node.configure(MAIL, |settings| settings.fallback_accounts = vec![WEB.into(), CHAT.into()])
        .await;
    node.receive(MAIL, mail(ADDRESS, "Invoice", "another matter")).await;
    let request = SendResumeLinkRequest {
        request_id: node.id(),
        ticket_id: "T2-2".into(),
        conversation_id: String::new(),
    };
    assert_eq!(node.call(request).await.unwrap_err().reason(), ErrorReason::NotAllowed);
    assert!(node.delivery("T2-2").await.alternatives.iter().all(|route| !route.is_widget));
    node.set_down(MAIL, true);
    node.reply("T2-2", "about the invoice").await;
    wait(5).await;
    assert_eq!(account_of(&node, "T2-2").await, CHAT);
    let announcement = node.sent(CHAT).concat();
    assert!(announcement.contains("+49") && !announcement.contains("https:"), "{announcement}");
}

#[tokio::test(start_paused = true)]
async fn widget_fallback_is_offered_to_its_visitor_and_keeps_unseen_replies() {
    let node = Fixture::start().await;
    node.link("ann", WEB, "user-1");
    node.write(CHAT, "ann", "hello").await;
    node.set_down(CHAT, true);
    node.reply("T1-1", "one").await;
    wait(5).await;
    for (name, finds) in [("user-1", true), ("user-2", false)] {
        let visitor = Principal {
            role: Role::Customer.into(),
            account: WEB.into(),
            name: name.into(),
            verified: true,
            ..Default::default()
        };
        let found = node.call_as(visitor, FindMovedConversationRequest { request_id: node.id() });
        assert_eq!(!found.await.unwrap().token.is_empty(), finds);
    }
    node.set_down(CHAT, false);
    wait(15).await;
    assert_eq!(node.sent(CHAT), ["one"]);
}

#[tokio::test(start_paused = true)]
async fn customer_who_answers_on_the_fallback_stays_there_until_it_goes_down() {
    let node = linked().await;
    node.set_down(CHAT, true);
    wait(5).await;
    node.write(MAIL, ADDRESS, "got it").await;
    assert_eq!(node.world.messages("c1-1")[1].0, "got it");
    node.set_down(CHAT, false);
    wait(15).await;
    assert_eq!(account_of(&node, "T1-1").await, MAIL);
    node.set_down(MAIL, true);
    wait(5).await;
    assert_eq!(account_of(&node, "T1-1").await, CHAT);
}

#[tokio::test(start_paused = true)]
async fn separated_identity_does_not_reopen_the_other_customers_conversation() {
    let node = linked().await;
    node.set_down(CHAT, true);
    wait(5).await;
    node.world.close("c1-1");
    wait(1).await;
    let token = node.last_sent(MAIL).reply_token;
    let answer = |text: &str| channel_adapter::InboundMessage {
        reply_tokens: vec![token.clone()],
        ..mail(ADDRESS, "Re: help", text)
    };
    node.receive(MAIL, answer("one more thing")).await;
    assert_eq!(node.world.summary("c1-2").customer, "ann");
    node.world.close("c1-2");
    node.unlink_all();
    wait(1).await;
    node.receive(MAIL, answer("I am someone else")).await;
    assert_eq!(node.world.summary("c2-3").customer, ADDRESS);
}

/// Opens a conversation on [`CHAT`], and replies with a message that the provider fails.
async fn fail_reply(node: &Fixture, customer: &str) {
    node.write(CHAT, customer, "hello").await;
    node.world.provider(CHAT, |provider| provider.broken.insert(customer.to_owned()));
    let id = format!("T1-{}", node.world.tickets.lock().len());
    node.reply(&id, customer).await;
}

#[tokio::test(start_paused = true)]
async fn provider_that_answers_probes_but_fails_every_send_is_down() {
    let node = Fixture::start().await;
    for customer in ["ann", "bob", "eve"] {
        fail_reply(&node, customer).await;
    }
    wait(5).await;
    assert_eq!(node.events(0), ["channel.down"]);
    node.world.provider(CHAT, |provider| provider.broken.clear());
    wait(20).await;
    assert_eq!(node.events(0), ["channel.down"]);
    wait(15).await;
    assert_eq!(node.events(0), ["channel.down", "channel.up"]);
    assert_eq!(node.sent(CHAT).len(), 3);
}

#[tokio::test(start_paused = true)]
async fn messages_that_fail_while_others_succeed_never_take_a_channel_down() {
    let node = linked().await;
    for customer in ["bob", "eve", "joe"] {
        fail_reply(&node, customer).await;
        wait(4).await;
        node.reply("T1-1", "fine").await;
    }
    wait(40).await;
    assert!(node.events(0).is_empty());
}

#[tokio::test(start_paused = true)]
async fn messenger_identity_with_its_own_conversation_is_not_taken_over() {
    let node = linked().await;
    node.configure(MAIL, |settings| settings.fallback_accounts = vec![CHAT.into()]).await;
    node.receive(MAIL, mail(ADDRESS, "Invoice", "another matter")).await;
    node.set_down(MAIL, true);
    node.reply("T2-2", "about the invoice").await;
    wait(5).await;
    assert_eq!(account_of(&node, "T2-2").await, MAIL);
    assert!(matches!(node.states("T2-2")[..], [Delivery::Held(_)]));
}

#[tokio::test(start_paused = true)]
async fn send_and_resolve_fails_over_but_a_backlog_hears_nothing_of_an_outage() {
    let node = linked().await;
    node.link("bob", MAIL, "bob@example.com");
    node.write(CHAT, "bob", "hello").await;
    node.pass(2 * HOUR_MS).await;
    node.set_down(CHAT, true);
    wait(5).await;
    assert!(node.sent(MAIL).is_empty());

    node.world.close("c1-1");
    node.reply("T1-1", "solved").await;
    wait(1).await;
    assert_eq!(node.sent(MAIL)[1..], ["solved"]);
    assert_eq!(account_of(&node, "T1-2").await, CHAT);
}

#[tokio::test(start_paused = true)]
async fn reply_outside_the_window_takes_a_verified_fallback() {
    let node = linked().await;
    node.pass(2 * HOUR_MS).await;
    node.reply("T1-1", "late").await;
    wait(1).await;
    let sent = node.sent(MAIL);
    assert!(!sent[0].contains("zurzeit") && sent[1] == "late", "{sent:?}");
}

#[tokio::test(start_paused = true)]
async fn mail_that_fails_the_checks_changes_no_route() {
    let node = linked().await;
    node.set_down(CHAT, true);
    wait(5).await;
    let mut forged = mail(ADDRESS, "Re: help", "stay on mail");
    forged.reply_tokens.push(node.last_sent(MAIL).reply_token);
    forged.mail.as_mut().unwrap().sender_check = channel_adapter::SenderCheck::Failed;
    node.receive(MAIL, forged).await;
    assert_eq!(node.texts("c1-1")[1], "stay on mail\n[This mail failed the sender checks.]");
    node.set_down(CHAT, false);
    wait(15).await;
    assert_eq!(account_of(&node, "T1-1").await, CHAT);
}

async fn is_stored(node: &Fixture, marker: &UnverifiedAccess) -> bool {
    node.context.store.get::<UnverifiedAccess>(1, &marker.id()).await.unwrap().is_some()
}

#[tokio::test(start_paused = true)]
async fn used_resume_link_marks_the_conversation_unverified() {
    let node = linked().await;
    let marker = UnverifiedAccess::of_conversation(&node.context, "c1-1");
    let token = sent_link(&node).await;
    assert!(!is_stored(&node, &marker).await);
    node.call(redeeming(&node, &token)).await.unwrap();
    assert!(is_stored(&node, &marker).await);
}

#[tokio::test(start_paused = true)]
async fn mail_marks_a_messengers_conversation_unverified_and_its_own_sender_does_not() {
    let node = linked().await;
    let marker = UnverifiedAccess::of_conversation(&node.context, "c1-1");
    node.write(CHAT, "ann", "again").await;
    assert!(!is_stored(&node, &marker).await);
    node.set_down(CHAT, true);
    wait(5).await;
    node.write(MAIL, ADDRESS, "yes").await;
    assert!(is_stored(&node, &marker).await);
}

#[tokio::test(start_paused = true)]
async fn mail_that_reopens_a_messengers_ticket_opens_an_unverified_conversation() {
    let node = linked().await;
    node.set_down(CHAT, true);
    wait(5).await;
    node.world.close("c1-1");
    wait(1).await;
    let mut answer = mail(ADDRESS, "Re: help", "cancel my order");
    answer.reply_tokens.push(node.last_sent(MAIL).reply_token);
    node.receive(MAIL, answer).await;
    assert!(node.world.summary("c1-1").verified);
    assert!(!node.world.summary("c1-2").verified);
}

#[tokio::test(start_paused = true)]
async fn mailbox_on_a_web_channel_gives_no_proof_and_counts_as_unverified() {
    let node = Fixture::start().await;
    node.call(node.setting(WEB, &[])).await.unwrap();
    node.receive(WEB, mail(ADDRESS, "help", "hello")).await;
    assert!(!node.world.summary("c1-1").verified);

    node.reply("T1-1", "How can I help?").await;
    wait(1).await;
    let mut answer = mail(ADDRESS, "Re: help", "cancel my order");
    answer.reply_tokens.push(node.last_sent(WEB).reply_token);
    node.receive(WEB, answer).await;
    assert!(is_stored(&node, &UnverifiedAccess::of_conversation(&node.context, "c1-1")).await);
}

#[tokio::test(start_paused = true)]
async fn breaker_of_a_site_that_has_left_is_neither_shown_nor_counted() {
    let node = Fixture::start().await;
    let chat = async || {
        let channels = node.call(ListChannelsRequest::default()).await.unwrap().channels;
        channels.into_iter().find(|channel| channel.account == CHAT).unwrap()
    };
    let has_gauge = || format!("{:?}", node.registry.metrics.gather()).contains("\"iad\"");
    node.world.provider(CHAT, |provider| provider.cut.insert("iad"));
    wait(70).await;
    assert_eq!(chat().await.health(), ChannelHealth::Degraded);
    assert!(has_gauge());

    node.cluster.nodes.lock().retain(|member| member.site != "iad");
    wait(2).await;
    let channel = chat().await;
    assert_eq!(channel.health(), ChannelHealth::Up);
    assert!(channel.sites.iter().all(|state| state.site != "iad"));
    assert!(!has_gauge());
}
