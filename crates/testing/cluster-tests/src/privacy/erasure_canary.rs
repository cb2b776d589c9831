//! Puts unique strings into everything that one customer can leave behind, erases the customer, and
//! looks for the strings in every node's files, in a new backup and in a restored older one.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use admin::audit::v1::ListAuditEntriesRequest;
use admin::backup::v1::{
    BackupSettings, Destination, ResumeOutboundRequest, SetBackupSettingsRequest,
};
use admin::retention::v1::{GetPurgeStatusRequest, StartPurgeRequest};
use bytes::Bytes;
use channel_simulator::v1::SendSimulatedMessageRequest;
use channels::v1::{ChannelSettings, SetChannelRequest};
use client::Client;
use client::api::{
    Attachment, BargeRequest, ListConversationsRequest, OpenRequest, SearchArchiveRequest,
    SendRequest,
};
use contact::surveys::v1::{AnswerSurveyRequest, ListSurveysRequest, SurveyAnswers};
use customers::v1::{
    EraseCustomerRequest, GetCustomerRequest, IdentityKey, SearchCustomersRequest,
};
use files::v1::CreateUploadRequest;
use platform::Env;
use ports::requests::shared_records::customer_records::identity_id;
use reports::reporting::v1::{ReportGrouping, ReportQuery, RunReportRequest};
use self_service::knowledge::v1::ListFailedSearchesRequest;
use server::dev::{DevCluster, DevOptions, SITES, config, dev};
use tickets::v1::{CreateTicketRequest, ListTicketsRequest};
use tokio::time::{Instant, sleep};

use crate::access::visitors::{open, visitor};
use crate::archives::archiving::{SEAL_WAIT, evicted};
use crate::engine::conversations::{
    addresses_leader_last, client_of, env_with_running_clock, open_conversation_as, resolve,
    slow_heartbeat_options, texts, wait_ready,
};
use crate::engine::disk_records::purge;
use crate::help_desk::attached_files::transfer;
use crate::help_desk::channel_failover::until;
use crate::recovery::backups::{back_up_again, newest_backup, node_config};
use crate::recovery::recover::start_and_wait_ready;
use crate::time::fast_forward;

/// Starts every canary. Canaries have only lowercase letters, which no normalization changes.
const PREFIX: &str = "zqx";
/// What the erased customer leaves behind. None is the start of another.
const ERASED: [&str; 12] = [
    "address", "body", "chat", "content", "file", "name", "question", "reply", "subject", "survey",
    "ticket", "topic",
];
/// The ID of another customer.
pub(crate) const KEPT: &str = "kept";
const MAIL_ACCOUNT: &str = "mail-us";
const MAIL_ADDRESS: &str = "zqxaddress@example.com";
const BACKUPS: &str = "/backups";

pub(crate) type Canaries = BTreeSet<&'static str>;

pub(crate) fn canary(word: &str) -> String {
    format!("{PREFIX}{word}")
}

pub(crate) fn canaries_in(bytes: &[u8]) -> Canaries {
    // Most of a log segment is preallocated.
    let written = Vec::from_iter(bytes.chunks(4_096).filter(|page| *page != [0; 4_096])).concat();
    let text = String::from_utf8_lossy(&written);
    let mut found = Canaries::new();
    for rest in text.split(PREFIX).skip(1) {
        found.extend(ERASED.into_iter().chain([KEPT]).find(|word| rest.starts_with(word)));
    }
    found
}

/// Reads the length in an LZ4 sequence that starts as `nibble`.
fn lz4_length(nibble: u8, input: &mut impl Iterator<Item = u8>) -> usize {
    let mut length = usize::from(nibble);
    if nibble == 15 {
        for byte in input {
            length += usize::from(byte);
            if byte != 255 {
                break;
            }
        }
    }
    length
}

/// Decompresses an LZ4 block up to `bytes_max`, or as far as it is valid. Unlike a library, this
/// needs neither the block's end nor its exact size.
fn decompress(block: &[u8], bytes_max: usize) -> Vec<u8> {
    let mut input = block.iter().copied();
    let mut output = Vec::new();
    while output.len() < bytes_max
        && let Some(token) = input.next()
    {
        let literals = lz4_length(token >> 4, &mut input);
        output.extend(input.by_ref().take(literals));
        let Some((low, high)) = input.next().zip(input.next()) else { break };
        let distance = usize::from(u16::from_le_bytes([low, high]));
        if distance == 0 || distance > output.len() {
            break;
        }
        for _ in 0..lz4_length(token & 15, &mut input) + 4 {
            output.push(output[output.len() - distance]);
        }
    }
    output
}

/// Like [`canaries_in`], and also decompresses whatever looks like a block of the archive.
fn canaries_in_blocks(bytes: &[u8]) -> Canaries {
    let mut found = canaries_in(bytes);
    for (at, header) in bytes.windows(8).enumerate() {
        if let &[low, middle, high, 0, 1, 1..=16, 0, 0] = header {
            let size_bytes = u32::from_le_bytes([low, middle, high, 0]) as usize;
            found.extend(canaries_in(&decompress(&bytes[at + 8..], size_bytes)));
        }
    }
    found
}

/// Returns each file under `root` that has a canary, with its canaries.
pub(crate) async fn grep(env: &Env, root: &Path) -> Vec<(PathBuf, Canaries)> {
    let mut matches = Vec::new();
    let mut dirs = vec![root.to_owned()];
    while let Some(dir) = dirs.pop() {
        // A running node can delete a directory or a file at any time.
        let children = env.disk.list_dirs(&dir).await.unwrap_or_default();
        dirs.extend(children.into_iter().map(|name| dir.join(name)));
        for name in env.disk.list(&dir).await.unwrap_or_default() {
            let path = dir.join(name);
            let bytes = env.disk.read(&path, 1 << 30).await.unwrap_or_default();
            let found = if path.starts_with(BACKUPS) {
                canaries_in_blocks(&decompress(&bytes, usize::MAX))
            } else if path.iter().any(|part| part == "archive") {
                canaries_in_blocks(&bytes)
            } else {
                canaries_in(&bytes)
            };
            matches.extend((!found.is_empty()).then_some((path, found)));
        }
    }
    matches
}

pub(crate) fn all_of(matches: &[(PathBuf, Canaries)]) -> Canaries {
    matches.iter().flat_map(|(_, found)| found).copied().collect()
}

/// Returns the canaries in the responses of the RPCs that list what customers have written.
async fn listed(admin: &Client) -> Canaries {
    let query = ReportQuery { group_by: ReportGrouping::Topic.into(), ..Default::default() };
    let report = RunReportRequest { query: Some(query), ..Default::default() };
    let responses = [
        format!("{:?}", admin.call(report).await.unwrap()),
        format!("{:?}", admin.call(ListConversationsRequest::default()).await.unwrap()),
        format!("{:?}", admin.call(ListFailedSearchesRequest {}).await.unwrap()),
        format!("{:?}", admin.call(ListSurveysRequest::default()).await.unwrap()),
        format!("{:?}", admin.call(ListTicketsRequest::default()).await.unwrap()),
        format!("{:?}", admin.call(SearchArchiveRequest::default()).await.unwrap()),
        format!("{:?}", admin.call(SearchCustomersRequest::default()).await.unwrap()),
    ];
    canaries_in(responses.concat().as_bytes())
}

async fn until_listed(admin: &Client, word: &str) {
    until(word, async || listed(admin).await.contains(word).then_some(())).await;
}

/// Has a chat with a topic, a file, a reply and a survey. Returns its ID.
pub(crate) async fn chat(env: &Env, address: &str, admin: &Client, ann: &Client) -> String {
    let open = OpenRequest {
        display_name: canary("name"),
        language: "en".to_owned(),
        topics: vec![canary("topic")],
        text: canary("chat"),
        ..Default::default()
    };
    let id = ann.customer().open(open).await.unwrap().conversation_id;
    let content = Bytes::from([&b"\x89PNG\r\n\x1a\n"[..], canary("content").as_bytes()].concat());
    let file = Attachment {
        id: String::new(),
        name: canary("file.png"),
        content_type: "image/png".to_owned(),
        size_bytes: content.len() as u64,
    };
    let upload = CreateUploadRequest {
        conversation_id: id.clone(),
        name: file.name.clone(),
        size_bytes: file.size_bytes,
    };
    let path = ann.call(upload).await.unwrap().path;
    let stored = transfer(env, address, "PUT", &path, content).await;
    let stored: serde_json::Value = serde_json::from_slice(&stored).unwrap();
    let attachments = vec![Attachment { id: stored["id"].as_str().unwrap().to_owned(), ..file }];
    let send = SendRequest { conversation_id: id.clone(), attachments, ..Default::default() };
    ann.call(send).await.unwrap();
    let reply =
        BargeRequest { conversation_id: id.clone(), text: canary("reply"), ..Default::default() };
    admin.call(reply).await.unwrap();
    resolve(admin, &id).await;
    // A bad score also puts the comment into a complaint.
    let answers = SurveyAnswers { score: 1, comment: canary("survey"), ..Default::default() };
    let answer =
        AnswerSurveyRequest { survey_id: id.clone(), answers: Some(answers), ..Default::default() };
    ann.call(answer).await.unwrap();
    id
}

/// Asks a bot what no article answers.
pub(crate) async fn ask_bot(cluster: &DevCluster, admin: &Client, ann: &Client) {
    let bot = Some(self_service::bots::v1::Bot { enabled: true, ..Default::default() });
    let set = self_service::bots::v1::SetBotRequest {
        account: "web-us".to_owned(),
        bot,
        ..Default::default()
    };
    admin.call(set).await.unwrap();
    for node in cluster.nodes() {
        let has_bot =
            async || node.store().local_control().0.of_kind("bot_account").next().map(drop);
        until("the bot is enabled", has_bot).await;
    }
    let id = open(ann).await.unwrap();
    until("the bot greets", async || (texts(ann, &id).await.len() >= 2).then_some(())).await;
    let text = format!("What is a {}?", canary("question"));
    ann.call(SendRequest { conversation_id: id, text, ..Default::default() }).await.unwrap();
    let failed = async || admin.call(ListFailedSearchesRequest {}).await.unwrap().groups.pop();
    until("the search fails", failed).await;
}

/// Writes a mail, and has staff create a ticket for its sender. Returns the sender's profile ID.
async fn mail(admin: &Client) -> String {
    let account = MAIL_ACCOUNT.to_owned();
    let adapter = channel_simulator::ADAPTER.to_owned();
    let options = [("kind".to_owned(), "mailbox".to_owned())].into();
    let settings = Some(ChannelSettings { adapter, options, ..Default::default() });
    let set = SetChannelRequest { account: account.clone(), settings, ..Default::default() };
    admin.call(set).await.unwrap();
    let write = SendSimulatedMessageRequest {
        account: account.clone(),
        address: MAIL_ADDRESS.to_owned(),
        subject: canary("subject"),
        text: canary("body"),
        ..Default::default()
    };
    admin.call(write).await.unwrap();
    until_listed(admin, "subject").await;
    let create = CreateTicketRequest {
        account: account.clone(),
        customer: MAIL_ADDRESS.to_owned(),
        subject: canary("ticket"),
        ..Default::default()
    };
    admin.call(create).await.unwrap();
    let identity = Some(IdentityKey { account, address: MAIL_ADDRESS.to_owned() });
    let get = GetCustomerRequest { identity, ..Default::default() };
    let profile = async || admin.call(get.clone()).await.ok()?.customer;
    until("the sender has a profile", profile).await.customer_id
}

/// Makes the first backup. It is not encrypted, so that it can be searched.
async fn back_up_in_clear(admin: &Client) {
    let destination = Destination { url: BACKUPS.to_owned(), shared: true, ..Default::default() };
    let settings =
        BackupSettings { destination: Some(destination), unencrypted: true, ..Default::default() };
    let set = SetBackupSettingsRequest { settings: Some(settings), ..Default::default() };
    admin.call(set).await.unwrap();
    back_up_again(admin).await;
}

async fn erase_profile(admin: &Client, customer_id: String) {
    let reason = "requested".to_owned();
    admin.call(EraseCustomerRequest { customer_id, reason, ..Default::default() }).await.unwrap();
}

/// Erases an identity that has no profile, which the audit log then names by its hash.
async fn erase_without_profile(admin: &Client) {
    let address = canary("address@example.org");
    let target = identity_id(MAIL_ACCOUNT, &address);
    let identity = Some(IdentityKey { account: MAIL_ACCOUNT.to_owned(), address });
    let reason = "requested".to_owned();
    admin.call(EraseCustomerRequest { identity, reason, ..Default::default() }).await.unwrap();
    let list = ListAuditEntriesRequest { target, ..Default::default() };
    let entries = admin.call(list).await.unwrap().entries;
    assert!(entries.iter().any(|entry| entry.action.ends_with("EraseCustomer")), "{entries:?}");
}

/// Restores a backup into `dir`, and returns what the restored cluster lists.
async fn listed_after_restore(
    env: &Env,
    backup: &admin::backup::StoredBackup,
    dir: &str,
) -> Canaries {
    let config = node_config(1, dir);
    server::offline::restore(&config, env, backup, &[1]).await.unwrap();
    let node = start_and_wait_ready(env, config).await.unwrap();
    let admin = client_of(env, &[node.addresses().api.to_string()]);
    let resumed = async || admin.call(ResumeOutboundRequest::default()).await.ok();
    until("the erasures are applied", resumed).await;
    let found = listed(&admin).await;
    node.kill().await;
    found
}

#[tokio::test(start_paused = true)]
async fn erased_customer_leaves_no_byte_on_any_node_or_in_a_new_backup() {
    let (env, clock) = env_with_running_clock(631);
    let options =
        DevOptions { data: Some("/cluster".into()), one_cell: true, ..slow_heartbeat_options() };
    let cluster = dev(env.clone(), options.clone()).await.unwrap();
    wait_ready(&cluster).await;
    let addresses = cluster.api_addresses();
    let admin = client_of(&env, &addresses);
    let ann = visitor(&env, &addresses).await;
    let archived = chat(&env, &addresses[0], &admin, &ann).await;
    resolve(&admin, &open_conversation_as(&admin, &canary(KEPT)).await).await;
    clock.advance_ms(SEAL_WAIT.as_secs() * 1_000);
    fast_forward(&env, SEAL_WAIT).await;
    evicted(&cluster, &archived).await;
    ask_bot(&cluster, &admin, &ann).await;
    let get = GetCustomerRequest { conversation_id: archived, ..Default::default() };
    let chat_profile = admin.call(get).await.unwrap().customer.unwrap().customer_id;
    let mail_profile = mail(&admin).await;

    let everything = Canaries::from_iter(ERASED.into_iter().chain([KEPT]));
    let kept = Canaries::from([KEPT]);
    back_up_in_clear(&admin).await;
    let old_backup = newest_backup(&env, &cluster.nodes()[0]).await;
    for root in ["/cluster", BACKUPS] {
        assert_eq!(all_of(&grep(&env, Path::new(root)).await), everything, "{root}");
    }

    erase_without_profile(&admin).await;
    let started = Instant::now();
    erase_profile(&admin, mail_profile).await;
    purge(&env, &cluster).await;
    assert!(started.elapsed() < Duration::from_secs(30), "{:?}", started.elapsed());

    let absent = (addresses_leader_last(&cluster).await.1 + 1) % 3;
    let present = [(absent + 1) % 3, (absent + 2) % 3];
    cluster.nodes()[absent].shutdown().await;
    let admin = client_of(&env, &present.map(|at| addresses[at].clone()));
    erase_profile(&admin, chat_profile).await;
    assert_eq!(listed(&admin).await, kept);
    let number = admin.call(StartPurgeRequest::default()).await.unwrap().purge;
    let completed = async || admin.call(GetPurgeStatusRequest {}).await.unwrap().completed;
    sleep(Duration::from_secs(20)).await;
    assert!(completed().await < number, "the absent node still has the data");
    let returned = start_and_wait_ready(&env, config(&options, absent)).await.unwrap();
    until("the purge completes", async || (completed().await >= number).then_some(())).await;
    for (site, _) in SITES {
        let matches = grep(&env, &Path::new("/cluster").join(site)).await;
        assert_eq!(all_of(&matches), kept, "{matches:#?}");
    }

    back_up_again(&admin).await;
    let new_backup = newest_backup(&env, &returned).await;
    for node in [&returned, &cluster.nodes()[present[0]], &cluster.nodes()[present[1]]] {
        node.kill().await;
    }
    // The new backup's objects are its own, and those that it shares with the older one.
    let new_id = new_backup.summary().backup_id;
    let mut own = grep(&env, Path::new(BACKUPS)).await;
    own.retain(|(path, _)| path.to_string_lossy().contains(&new_id));
    assert!(all_of(&own).is_subset(&kept), "{own:#?}");
    server::offline::restore(&node_config(1, "new"), &env, &new_backup, &[1]).await.unwrap();
    let matches = grep(&env, Path::new("/cluster/new")).await;
    assert_eq!(all_of(&matches), kept, "{matches:#?}");
    assert_eq!(listed_after_restore(&env, &old_backup, "old").await, kept);
}
