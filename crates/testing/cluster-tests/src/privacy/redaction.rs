//! Redacts unique strings from an archived chat, a live chat, a mail and notes, and looks for them in
//! the API's responses and in every node's files.

use std::path::Path;

use admin::audit::v1::ListAuditEntriesRequest;
use admin::retention::v1::{GetPurgeStatusRequest, StartPurgeRequest};
use bytes::Bytes;
use channel_simulator::v1::SendSimulatedMessageRequest;
use channels::v1::{
    ChannelSettings, GetSuspendedMessageRequest, ListSuspendedMessagesRequest, SetChannelRequest,
};
use client::Client;
use client::api::{
    ErrorReason, OpenRequest, SendRequest, SupervisorServiceGetTranscriptRequest, WhisperRequest,
};
use platform::Env;
use server::dev::{DevCluster, DevOptions, SITES, config, dev};
use tickets::v1::{
    DeleteNoteRequest, EditNoteRequest, GetTicketMailRequest, GetTicketRequest, GetTicketResponse,
    ListTicketsRequest, MergeTicketsRequest, NewComment, NewMail, RedactEntryRequest,
    ReplyToTicketRequest, TicketEntry, TicketFilter, UpdateTicketRequest,
};

use crate::access::visitors::visitor;
use crate::archives::archiving::{SEAL_WAIT, evicted};
use crate::engine::conversations::{
    addresses_leader_last, client_of, env_with_running_clock, slow_heartbeat_options, texts,
    wait_ready,
};
use crate::help_desk::attached_files::transfer;
use crate::help_desk::channel_failover::until;
use crate::privacy::erasure_canary::{
    Canaries, KEPT, all_of, ask_bot, canaries_in, canary, chat, grep,
};
use crate::recovery::recover::start_and_wait_ready;
use crate::time::fast_forward;

const MAILBOX: &str = "mail-us";
/// `zqxbody` in Base64.
const ENCODED_BODY: &str = "enF4Ym9keQ==";

async fn start(seed: u64) -> (Env, DevOptions, DevCluster, impl Fn(u64)) {
    let (env, clock) = env_with_running_clock(seed);
    let options =
        DevOptions { data: Some("/cluster".into()), one_cell: true, ..slow_heartbeat_options() };
    let cluster = dev(env.clone(), options.clone()).await.unwrap();
    wait_ready(&cluster).await;
    (env, options, cluster, move |ms| clock.advance_ms(ms))
}

/// Reads a ticket by its own ID or by that of a conversation.
async fn read(client: &Client, id: &str) -> GetTicketResponse {
    let request = if id.starts_with('T') {
        GetTicketRequest { ticket_id: id.to_owned(), ..Default::default() }
    } else {
        GetTicketRequest { conversation_id: id.to_owned(), ..Default::default() }
    };
    client.call(request).await.unwrap()
}

/// Returns a ticket's ID and its first entry that has `text`.
async fn entry_with(client: &Client, id: &str, text: &str) -> (String, TicketEntry) {
    let page = read(client, id).await;
    let entry = page.entries.into_iter().find(|entry| format!("{entry:?}").contains(text));
    (page.ticket.unwrap().ticket_id, entry.expect(text))
}

/// Redacts a canary from the first entry that has it, together with that entry's files.
async fn redact(client: &Client, id: &str, word: &str) {
    let (ticket_id, entry) = entry_with(client, id, &canary(word)).await;
    let request = RedactEntryRequest {
        ticket_id,
        sequence: entry.sequence,
        texts: vec![canary(word)],
        attachment_ids: entry.attachments.into_iter().map(|file| file.id).collect(),
        ..Default::default()
    };
    assert!(client.call(request).await.unwrap().complete, "{word}");
}

async fn transcript(client: &Client, id: &str) -> String {
    let conversation_id = id.to_owned();
    let request = SupervisorServiceGetTranscriptRequest { conversation_id, ..Default::default() };
    format!("{:?}", client.call(request).await.unwrap())
}

/// Starts the purge that the redactions have asked for, and waits for it.
async fn purge(client: &Client) {
    let start = async || client.call(StartPurgeRequest::default()).await.ok();
    let number = until("the jobs have completed", start).await.purge;
    assert_ne!(number, 0, "a purge was requested");
    let status = async || client.call(GetPurgeStatusRequest {}).await.ok();
    until("every node has purged", async || status().await.filter(|now| now.completed >= number))
        .await;
}

async fn assert_on_each_disk(env: &Env, expected: &Canaries) {
    for (site, _) in SITES {
        let matches = grep(env, &Path::new("/cluster").join(site)).await;
        assert_eq!(all_of(&matches), *expected, "{matches:#?}");
    }
}

#[tokio::test(start_paused = true)]
async fn archived_chat_loses_a_secret_and_a_file_on_every_disk_and_keeps_the_rest() {
    let (env, options, cluster, advance_clock) = start(941).await;
    let addresses = cluster.api_addresses();
    let admin = client_of(&env, &addresses);
    let ann = visitor(&env, &addresses).await;
    let id = chat(&env, &addresses[0], &admin, &ann).await;
    advance_clock(SEAL_WAIT.as_secs() * 1_000);
    fast_forward(&env, SEAL_WAIT).await;
    evicted(&cluster, &id).await;
    let kept = Canaries::from(["name", "reply", "survey", "topic"]);
    // A file's content need not be on every node.
    let stored = all_of(&grep(&env, Path::new("/cluster")).await);
    assert_eq!(stored, &kept | &Canaries::from(["chat", "content", "file"]));

    let absent = (addresses_leader_last(&cluster).await.1 + 1) % 3;
    cluster.nodes()[absent].shutdown().await;
    let admin = client_of(&env, &[1, 2].map(|step| addresses[(absent + step) % 3].clone()));
    redact(&admin, &id, "chat").await;
    redact(&admin, &id, "file").await;
    let shown = transcript(&admin, &id).await;
    assert_eq!(canaries_in(shown.as_bytes()), kept, "{shown}");

    admin.call(StartPurgeRequest::default()).await.unwrap();
    let _returned = start_and_wait_ready(&env, config(&options, absent)).await.unwrap();
    purge(&admin).await;
    assert_on_each_disk(&env, &kept).await;
    assert_eq!(texts(&ann, &id).await, ["███", "███", &canary("reply")]);
}

#[tokio::test(start_paused = true)]
async fn live_chat_and_its_notes_lose_their_secrets_and_sync_does_not_bring_them_back() {
    let (env, _, cluster, _) = start(942).await;
    let addresses = cluster.api_addresses();
    let admin = client_of(&env, &addresses);
    let ann = visitor(&env, &addresses).await;
    let text = format!("{} is my password, {}", canary("chat"), canary(KEPT));
    let open = OpenRequest { language: "en".to_owned(), text, ..Default::default() };
    let id = ann.customer().open(open).await.unwrap().conversation_id;
    for text in [format!("It is {}", canary("chat")), canary("reply"), canary("ticket")] {
        let note = WhisperRequest { conversation_id: id.clone(), text, ..Default::default() };
        admin.call(note).await.unwrap();
    }
    let (ticket_id, note) = entry_with(&admin, &id, &canary("reply")).await;
    let sequence = note.sequence;
    // The ticket does not have this repetition yet.
    let send = |text| SendRequest { conversation_id: id.clone(), text, ..Default::default() };
    ann.call(send(format!("again: {}", canary("chat")))).await.unwrap();
    let redaction = RedactEntryRequest {
        ticket_id: ticket_id.clone(),
        sequence,
        texts: vec![canary("chat")],
        ..Default::default()
    };
    let refused = admin.call(redaction.clone()).await.unwrap_err();
    assert_eq!(refused.reason, ErrorReason::FieldInvalid, "that entry lacks the text");
    admin.call(RedactEntryRequest { sequence: sequence - 1, ..redaction }).await.unwrap();
    let delete = DeleteNoteRequest { ticket_id: ticket_id.clone(), sequence, ..Default::default() };
    admin.call(delete).await.unwrap();
    let text = "Corrected".to_owned();
    let edit = EditNoteRequest { ticket_id, sequence: sequence + 1, text, ..Default::default() };
    admin.call(edit).await.unwrap();
    ann.call(send("still there?".to_owned())).await.unwrap();

    let first = format!("███ is my password, {}", canary(KEPT));
    assert_eq!(texts(&ann, &id).await, [first.as_str(), "again: ███", "still there?"]);
    let page = read(&admin, &id).await;
    assert_eq!(page.ticket.unwrap().subject, first);
    assert!(page.entries.iter().any(|entry| entry.text == "Corrected"));
    purge(&admin).await;
    assert_on_each_disk(&env, &Canaries::from([KEPT])).await;
    let audit = admin.call(ListAuditEntriesRequest::default()).await.unwrap().entries;
    for action in ["RedactEntry", "EditNote", "DeleteNote"] {
        assert!(audit.iter().any(|entry| entry.action.ends_with(action)), "{action}");
    }
}

#[tokio::test(start_paused = true)]
async fn question_to_a_bot_leaves_its_session_and_the_failed_searches() {
    let (env, _, cluster, _) = start(943).await;
    let admin = client_of(&env, &cluster.api_addresses());
    ask_bot(&cluster, &admin, &visitor(&env, &cluster.api_addresses()).await).await;
    let listed = async || admin.call(ListTicketsRequest::default()).await.unwrap().tickets.pop();
    let ticket = until("the chat has a ticket", listed).await;
    redact(&admin, &ticket.conversation_id, "question").await;
    purge(&admin).await;
    assert_on_each_disk(&env, &Canaries::new()).await;
}

async fn deliver(admin: &Client, subject: &str, rest: &str) {
    let address = "ann@example.com".to_owned();
    let raw = format!("From: {address}\nTo: help@example.com\nSubject: {subject}\n{rest}");
    let raw = format!("Authentication-Results: mx; dmarc=pass\n{raw}").replace('\n', "\r\n");
    let account = MAILBOX.to_owned();
    let send = SendSimulatedMessageRequest { account, address, raw, ..Default::default() };
    admin.call(send).await.unwrap();
}

/// Delivers a mail as spam, and returns the ID of the suspended message.
async fn suspend(admin: &Client, subject: &str, rest: &str) -> String {
    deliver(admin, subject, &format!("X-Spam-Flag: YES\n{rest}")).await;
    let list = ListSuspendedMessagesRequest::default;
    let listed = async || admin.call(list()).await.unwrap().messages.pop();
    until("the mail is suspended", listed).await.id
}

/// Delivers a mail, and returns the ID of the ticket with its subject.
async fn receive(admin: &Client, subject: &str, rest: &str) -> String {
    deliver(admin, subject, rest).await;
    let listed = async || {
        let tickets = admin.call(ListTicketsRequest::default()).await.unwrap().tickets;
        tickets.into_iter().find(|ticket| ticket.subject == subject)
    };
    until("the mail has a ticket", listed).await.ticket_id
}

async fn search(admin: &Client, word: &str) -> usize {
    let filter = Some(TicketFilter { query: canary(word), ..Default::default() });
    admin.call(ListTicketsRequest { filter, ..Default::default() }).await.unwrap().tickets.len()
}

#[tokio::test(start_paused = true)]
async fn mail_loses_a_secret_in_its_original_in_waiting_mails_and_in_a_merged_ticket() {
    let (env, _, cluster, _) = start(944).await;
    let addresses = cluster.api_addresses();
    let admin = client_of(&env, &addresses);
    let adapter = channel_simulator::ADAPTER.to_owned();
    let options = [("kind".to_owned(), "mailbox".to_owned())].into();
    let settings = Some(ChannelSettings { adapter, options, ..Default::default() });
    let set = SetChannelRequest { account: MAILBOX.to_owned(), settings, ..Default::default() };
    admin.call(set).await.unwrap();
    let parts = format!(
        "Message-ID: <1@example.com>\nContent-Type: multipart/alternative; boundary=b\n\n\
         --b\nContent-Type: text/plain\nContent-Transfer-Encoding: base64\n\n{ENCODED_BODY}\n\
         --b\nContent-Type: text/html\n\n<p>zqx<b>body</b> and zqxbody, zqxkept</p>\n--b--\n"
    );
    let first = receive(&admin, "Card zqxbody", &parts).await;
    let spam = suspend(&admin, "Again zqxbody", &parts.replace("<1@", "<3@")).await;
    let other = receive(&admin, "Other", "Message-ID: <2@example.com>\n\nHello\n").await;
    until("the mail is indexed", async || (search(&admin, "body").await == 1).then_some(())).await;
    let (_, mail) = entry_with(&admin, &first, "has_html: true").await;
    let comment = Some(NewComment { text: canary("reply"), ..Default::default() });
    let note = UpdateTicketRequest { ticket_id: first.clone(), comment, ..Default::default() };
    admin.call(note).await.unwrap();
    let reply = ReplyToTicketRequest {
        ticket_id: first.clone(),
        mail: Some(NewMail { html: "<p>Is zqxbody right?</p>".to_owned(), ..Default::default() }),
        seen_sequence: read(&admin, &first).await.ticket.unwrap().last_sequence,
        ..Default::default()
    };
    admin.call(reply).await.unwrap();
    let (ticket_id, into_ticket_id) = (first.clone(), other.clone());
    admin
        .call(MergeTicketsRequest { ticket_id, into_ticket_id, ..Default::default() })
        .await
        .unwrap();

    redact(&admin, &other, "body").await;
    let (ticket_id, note) = entry_with(&admin, &other, &canary("reply")).await;
    let delete = DeleteNoteRequest { ticket_id, sequence: note.sequence, ..Default::default() };
    admin.call(delete).await.unwrap();

    let get = GetTicketMailRequest { ticket_id: first.clone(), sequence: mail.sequence };
    let body = admin.call(get).await.unwrap();
    assert_eq!(body.html, "<p>███<b></b> and ███, zqxkept</p>");
    let path = &body.original_url[body.original_url.find("/files/").unwrap()..];
    let original = transfer(&env, &addresses[0], "GET", path, Bytes::new()).await;
    let original = String::from_utf8(original.to_vec()).unwrap();
    assert!(
        original.contains("Subject: Card ███") && !original.contains(ENCODED_BODY),
        "{original}"
    );
    let spam = admin.call(GetSuspendedMessageRequest { id: spam }).await.unwrap();
    assert_eq!(spam.message.unwrap().subject, "Again ███");
    assert!(!String::from_utf8_lossy(&spam.raw).contains(ENCODED_BODY));
    // The simulated provider stores the reply in the cluster, so the search below covers what left.
    let is_sent = async || format!("{:?}", read(&admin, &first).await).contains("state: Sent");
    until("the reply is sent", async || is_sent().await.then_some(())).await;
    for word in ["body", "reply"] {
        until(word, async || (search(&admin, word).await == 0).then_some(())).await;
    }
    purge(&admin).await;
    assert_on_each_disk(&env, &Canaries::from([KEPT])).await;
}
