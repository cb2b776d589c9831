//! Ends access and redacts text after a backup, and looks for them in a cluster restored from it.

use std::time::Duration;

use admin::backup::v1::ResumeOutboundRequest;
use auth::v1::{
    AddUserRequest, CreateApiKeyRequest, DisableUserRequest, GetSignInPolicyRequest,
    ListUsersRequest, ResetPasswordRequest, RevokeApiKeyRequest, SetSignInPolicyRequest,
    SignInRequest, UpdateUserRequest,
};
use client::Client;
use client::api::{
    ApplyRoutingConfigRequest, ErrorReason, GetRoutingConfigRequest, GetStatusRequest, Role,
    WhisperRequest,
};
use platform::Env;
use self_service::knowledge::v1::{
    ArticleAction, ArticleContent, ChangeArticleRequest, DeleteArticleRequest, ListArticlesRequest,
    SaveArticleRequest,
};
use server::Node;
use server::dev::{DevCluster, DevOptions};
use tickets::v1::{
    AddBlockRequest, AddPushDeviceRequest, BlockKind, DeleteNoteRequest, EditNoteRequest,
    GetNotificationSettingsRequest, GetTicketRequest, GetTicketResponse, ListBlocksRequest,
    RedactEntryRequest, RemovePushDeviceRequest, TicketChanges, UpdateTicketRequest,
};
use tokio::time::sleep;

use crate::archives::archiving::message;
use crate::engine::conversations::{
    client_of, env_with_running_clock, formed_with, open_conversation_as, texts,
};
use crate::help_desk::channel_failover::until;
use crate::recovery::backups::{back_up, newest_backup, node_config};
use crate::recovery::recover::{options, start_and_wait_ready};

const OLD_PASSWORD: &str = "correct horse battery staple";
const NEW_PASSWORD: &str = "amber ferry ladder";
const CARD: &str = "4111 1111 1111 1234";

async fn start(seed: u64) -> (Env, DevCluster, Client) {
    let (env, _) = env_with_running_clock(seed);
    let dev = formed_with(&env, DevOptions { one_cell: true, ..options() }).await;
    let admin = client_of(&env, &dev.api_addresses());
    (env, dev, admin)
}

/// Replaces a cluster with a node that is restored from its newest backup.
async fn restore(env: &Env, dev: DevCluster) -> (Node, Client) {
    // The manual promises that the destination learns of a change within seconds.
    sleep(Duration::from_secs(5)).await;
    let backup = newest_backup(env, &dev.nodes()[0]).await;
    dev.shutdown().await;

    let config = node_config(1, "restored");
    server::offline::restore(&config, env, &backup, &[1]).await.unwrap();
    let node = start_and_wait_ready(env, config).await.unwrap();
    let admin = client_of(env, &[node.addresses().api.to_string()]);
    (node, admin)
}

async fn resume(admin: &Client) {
    until("it resumes", async || admin.call(ResumeOutboundRequest::default()).await.ok()).await;
}

async fn can_sign_in(client: &Client, name: &str, password: &str) -> bool {
    let (name, password) = (name.to_owned(), password.to_owned());
    match client.call(SignInRequest { name, password, ..Default::default() }).await {
        Ok(_) => true,
        Err(refused) if refused.reason == ErrorReason::Unauthenticated => false,
        Err(refused) => panic!("{refused}"),
    }
}

async fn create_key(admin: &Client, name: &str) -> String {
    let (name, scopes) = (name.to_owned(), vec!["cluster:read".to_owned()]);
    admin.call(CreateApiKeyRequest { name, scopes, ..Default::default() }).await.unwrap().key
}

async fn is_accepted(client: &Client, key: &str) -> bool {
    client.with_token(key).unwrap().call(GetStatusRequest {}).await.is_ok()
}

#[tokio::test(start_paused = true)]
async fn restore_gives_no_one_the_access_that_they_have_lost_since_the_backup() {
    let (env, dev, admin) = start(1151).await;
    for name in ["kept", "dismissed", "demoted", "reset"] {
        let (name, password) = (name.to_owned(), OLD_PASSWORD.to_owned());
        let add = AddUserRequest { name, password, role: Role::Admin.into(), ..Default::default() };
        admin.call(add).await.unwrap();
    }
    let sign_in = SignInRequest {
        name: "demoted".into(),
        password: OLD_PASSWORD.into(),
        ..Default::default()
    };
    let demoted = admin.with_token(&admin.call(sign_in).await.unwrap().token).unwrap();
    let revoke = || RevokeApiKeyRequest { name: "kept".into(), ..Default::default() };
    // An earlier key with this name has an ending, which the backup already has.
    create_key(&admin, "kept").await;
    admin.call(revoke()).await.unwrap();
    let kept_key = create_key(&admin, "kept").await;
    let revoked_key = create_key(&admin, "revoked").await;
    let suspended_key = create_key(&demoted, "suspended").await;
    back_up(&admin).await;

    admin.call(RevokeApiKeyRequest { name: "revoked".into(), ..revoke() }).await.unwrap();
    admin
        .call(DisableUserRequest { name: "dismissed".into(), ..Default::default() })
        .await
        .unwrap();
    let role = Role::Supervisor.into();
    let demote = UpdateUserRequest { name: "demoted".into(), role, ..Default::default() };
    admin.call(demote).await.unwrap();
    let password = NEW_PASSWORD.to_owned();
    let reset = ResetPasswordRequest { name: "reset".into(), password, ..Default::default() };
    admin.call(reset).await.unwrap();
    let (kind, value) = (BlockKind::Domain.into(), "spam.example".to_owned());
    admin.call(AddBlockRequest { kind, value, ..Default::default() }).await.unwrap();
    let second_factor_roles = vec![Role::Agent.into()];
    admin.call(SetSignInPolicyRequest { second_factor_roles, ..Default::default() }).await.unwrap();

    let (node, admin) = restore(&env, dev).await;
    assert!(!is_accepted(&admin, &revoked_key).await);
    assert!(!is_accepted(&admin, &suspended_key).await);
    assert!(is_accepted(&admin, &kept_key).await);
    assert!(!can_sign_in(&admin, "dismissed", OLD_PASSWORD).await);
    assert!(!can_sign_in(&admin, "reset", OLD_PASSWORD).await);
    assert!(can_sign_in(&admin, "reset", NEW_PASSWORD).await);
    assert!(can_sign_in(&admin, "kept", OLD_PASSWORD).await);
    let users = admin.call(ListUsersRequest::default()).await.unwrap().users;
    let demoted = users.iter().find(|user| user.name == "demoted").unwrap();
    assert_eq!(demoted.role(), Role::Supervisor);
    let blocks = admin.call(ListBlocksRequest::default()).await.unwrap().blocks;
    assert_eq!(blocks[0].value, "spam.example");
    let policy = admin.call(GetSignInPolicyRequest::default()).await.unwrap();
    assert_eq!(policy.second_factor_roles, [i32::from(Role::Agent)]);
    node.kill().await;
}

async fn ticket_of(admin: &Client, conversation_id: &str) -> GetTicketResponse {
    let conversation_id = conversation_id.to_owned();
    admin.call(GetTicketRequest { conversation_id, ..Default::default() }).await.unwrap()
}

/// Returns the ticket's ID, and the number of its last entry that has `text`.
async fn entry_with(admin: &Client, conversation_id: &str, text: &str) -> (String, u32) {
    let page = ticket_of(admin, conversation_id).await;
    let entry = page.entries.iter().rfind(|entry| entry.text.contains(text)).unwrap();
    (page.ticket.unwrap().ticket_id, entry.sequence)
}

async fn redact(admin: &Client, conversation_id: &str, text: &str) {
    let (ticket_id, sequence) = entry_with(admin, conversation_id, text).await;
    let texts = vec![text.to_owned()];
    let request = RedactEntryRequest { ticket_id, sequence, texts, ..Default::default() };
    assert!(admin.call(request).await.unwrap().complete);
}

#[tokio::test(start_paused = true)]
async fn restore_brings_back_no_redacted_text_and_no_deleted_note() {
    let (env, dev, admin) = start(1152).await;
    let id = open_conversation_as(&admin, "joe").await;
    let text = "Joe is rude".to_owned();
    let note = WhisperRequest { conversation_id: id.clone(), text, ..Default::default() };
    admin.call(note).await.unwrap();
    // The ticket has the note at the time of the backup, and may still lack the message.
    let (ticket_id, sequence) = entry_with(&admin, &id, "rude").await;
    let text = "His PIN is 9021, he says".to_owned();
    let note = WhisperRequest { conversation_id: id.clone(), text, ..Default::default() };
    admin.call(note).await.unwrap();
    let (_, edited) = entry_with(&admin, &id, "PIN").await;
    let secrets = format!("Card {CARD}, password hunter22, order 77");
    admin.customer().send(message(&id, "secrets", &secrets)).await.unwrap();
    back_up(&admin).await;

    // Staff select the card in a message that the backup lacks. That moves the password.
    admin.customer().send(message(&id, "again", &format!("Again: {CARD}"))).await.unwrap();
    redact(&admin, &id, CARD).await;
    sleep(Duration::from_secs(1)).await;
    redact(&admin, &id, "hunter22").await;
    admin
        .call(EditNoteRequest {
            ticket_id: ticket_id.clone(),
            sequence: edited,
            text: "His PIN is known, he says".to_owned(),
            ..Default::default()
        })
        .await
        .unwrap();
    admin.call(DeleteNoteRequest { ticket_id, sequence, ..Default::default() }).await.unwrap();

    let (node, admin) = restore(&env, dev).await;
    resume(&admin).await;
    assert_eq!(texts(&admin, &id).await, ["hello", "Card ███, password ███, order 77"]);
    let ticket = format!("{:?}", ticket_of(&admin, &id).await);
    assert!(ticket.contains("order 77"), "{ticket}");
    assert!(ticket.contains("His PIN is ███ he says"), "{ticket}");
    for removed in [CARD, "hunter22", "rude", "is 9021"] {
        assert!(!ticket.contains(removed), "{removed} in {ticket}");
    }
    node.kill().await;
}

#[tokio::test(start_paused = true)]
async fn restore_republishes_no_withdrawn_article_and_revives_no_push_device() {
    let (env, dev, admin) = start(1153).await;
    let save = |title: &str, internal| SaveArticleRequest {
        content: Some(ArticleContent {
            title: title.to_owned(),
            body: "Refunds need no receipt.".to_owned(),
            internal,
            ..Default::default()
        }),
        ..Default::default()
    };
    let mut articles = Vec::new();
    for title in ["deleted", "hidden", "unpublished", "untouched"] {
        let (language, action) = ("en".to_owned(), ArticleAction::Publish.into());
        let request = SaveArticleRequest { language, action, ..save(title, false) };
        let article = admin.call(request).await.unwrap().article.unwrap();
        articles.push((article.article_id, article.revision));
    }
    let (name, password) = ("ada".to_owned(), OLD_PASSWORD.to_owned());
    let sign_in =
        SignInRequest { name: name.clone(), password: password.clone(), ..Default::default() };
    let add = AddUserRequest { name, password, role: Role::Admin.into(), ..Default::default() };
    admin.call(add).await.unwrap();
    let ada = admin.with_token(&admin.call(sign_in.clone()).await.unwrap().token).unwrap();
    let mut device_ids = Vec::new();
    for name in ["lost", "kept"] {
        let device = AddPushDeviceRequest {
            name: name.to_owned(),
            endpoint: format!("http://127.0.0.1/{name}"),
            p256dh: "BCVxsr7N_eNgVRqvHtD0zTZsEc6-VV-JvLexhqUzORcx\
                     aOzi6-AYWXvTBHm4bjyPjs7Vd8pZGH6SRpkNtoIAiw4"
                .to_owned(),
            auth: "BTBZMqHH6r4Tts7J_aSIgg".to_owned(),
            allow_private_host: true,
            ..Default::default()
        };
        device_ids.push(ada.call(device).await.unwrap().device_id);
    }
    back_up(&admin).await;

    let (article_id, revision) = articles.remove(0);
    admin.call(DeleteArticleRequest { article_id, revision, ..Default::default() }).await.unwrap();
    let (article_id, revision) = articles.remove(0);
    admin.call(SaveArticleRequest { article_id, revision, ..save("hidden", true) }).await.unwrap();
    let (article_id, revision) = articles.remove(0);
    let action = ArticleAction::Unpublish.into();
    let unpublish = ChangeArticleRequest { article_id, revision, action, ..Default::default() };
    admin.call(unpublish).await.unwrap();
    let device_id = device_ids.remove(0);
    ada.call(RemovePushDeviceRequest { device_id, ..Default::default() }).await.unwrap();

    let (node, admin) = restore(&env, dev).await;
    resume(&admin).await;
    let listed = admin.call(ListArticlesRequest::default()).await.unwrap().articles;
    let mut states = Vec::from_iter(
        listed.iter().map(|it| (it.slug.as_str(), it.published_version > 0, it.internal)),
    );
    states.sort_unstable();
    let expected =
        [("hidden", true, true), ("unpublished", false, false), ("untouched", true, false)];
    assert_eq!(states, expected);
    let ada = admin.with_token(&admin.call(sign_in).await.unwrap().token).unwrap();
    let devices = ada.call(GetNotificationSettingsRequest {}).await.unwrap().devices;
    assert_eq!(Vec::from_iter(devices.into_iter().map(|device| device.name)), ["kept"]);
    node.kill().await;
}

async fn edit_routing(admin: &Client, edit: impl FnOnce(&str) -> String) {
    let active = admin.call(GetRoutingConfigRequest::default()).await.unwrap();
    let (toml, expected_version) = (edit(&active.toml), active.version);
    let request = ApplyRoutingConfigRequest { toml, expected_version, ..Default::default() };
    assert_eq!(admin.call(request).await.unwrap().errors, []);
}

#[tokio::test(start_paused = true)]
async fn restore_opens_no_private_queue_and_no_ticket_that_was_moved_into_one() {
    let (env, dev, admin) = start(1154).await;
    let private = |id, members| format!("\n[queue.{id}]\nprivate = true\nmembers = {members}\n");
    let legal = private("legal", r#"["ann", "bob"]"#);
    edit_routing(&admin, |toml| format!("{toml}{legal}")).await;
    let id = open_conversation_as(&admin, "joe").await;
    ticket_of(&admin, &id).await;
    back_up(&admin).await;

    let later = private("legal", r#"["ann", "cai"]"#) + &private("fraud", r#"["dee"]"#);
    edit_routing(&admin, |toml| toml.replace(&legal, &later)).await;
    sleep(Duration::from_secs(1)).await;
    let ticket = ticket_of(&admin, &id).await.ticket.unwrap();
    let request = UpdateTicketRequest {
        ticket_id: ticket.ticket_id,
        revision: ticket.revision,
        changes: Some(TicketChanges { queue: Some("fraud".to_owned()), ..Default::default() }),
        ..Default::default()
    };
    admin.call(request).await.unwrap();

    let (node, admin) = restore(&env, dev).await;
    resume(&admin).await;
    let config = node.service_context().routing_config().unwrap();
    for (queue, member) in [("legal", "ann"), ("fraud", "dee")] {
        let staff = &kit::queue_config(&config, queue).unwrap().staff;
        assert!(staff.private, "{queue}");
        assert_eq!(Vec::from_iter(&staff.members), [member], "{queue}");
    }
    assert_eq!(ticket_of(&admin, &id).await.ticket.unwrap().queue, "fraud");
    node.kill().await;
}
