//! Tests the import of an API from its start to the deletion of its token, and an export's limits.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;
use proto_api::rpc::{Rpc, decode_response};
use proto_api::v1::{ErrorReason, Refusal};
use records::Key;
use requests::methods::Handlers;
use service_kit::portable::{Exported, ImportRun, Item, Outcome, Portable, Verdict};
use service_kit::testing::{WithoutAccount, admin_call};
use service_kit::{Entity as _, People, SealedValue, ServiceContext, StaffUser, Timer as _};
use service_testkit::{SAMPLE_ROUTING, TestNode};

use super::chatwoot_test::{CONVERSATIONS, answer};
use super::fake_test::{Fake, TOKEN};
use super::sitemap_test;
use crate::pull::Puller;
use crate::stored::Job;
use crate::upload::{Receiver, Uploads};
use crate::v1::{self, ImportState};
use crate::{Service, Shared};

/// The services that own the data. They add every item, and no person.
#[derive(Default)]
struct Owners {
    thread_ids: Mutex<Vec<String>>,
}

#[async_trait::async_trait]
impl Portable for Owners {
    async fn import(&self, items: &[Item], _: &dyn ImportRun) -> Result<Vec<Outcome>, Refusal> {
        for item in items {
            if let Item::Thread(thread) = item {
                self.thread_ids.lock().push(thread.id.clone());
            }
        }
        Ok(vec![Outcome::of(Verdict::Added); items.len()])
    }

    async fn export(&self, _: &str, _: &BTreeSet<String>) -> Result<Exported, Refusal> {
        Ok(Exported::default())
    }
}

#[async_trait::async_trait]
impl People for Owners {
    async fn import(&self, _: &str, _: &str) -> Result<String, Refusal> {
        Err(service_kit::not_allowed("this cluster takes no staff"))
    }

    fn everyone(&self) -> Result<Vec<StaffUser>, Refusal> {
        Ok(Vec::new())
    }
}

/// Returns a node at `fra`. Only the site `iad` may have the account `web-us`.
fn node(owners: &Arc<Owners>) -> ServiceContext {
    let mut env = platform::memory::env(1);
    env.network = Arc::new(platform::real::Tcp);
    let node = TestNode::new(env, config::Config::default());
    node.set_routing(SAMPLE_ROUTING);
    node.restrict_account("web-us", &["iad"]);
    let context = node.context;
    let links = &context.links;
    let portable: Arc<dyn Portable> = owners.clone();
    links.portable_articles.set(&portable);
    links.portable_customers.set(&portable);
    links.portable_replies.set(&portable);
    links.portable_threads.set(&portable);
    links.people.set(&(owners.clone() as Arc<dyn People>));
    context
}

/// Returns the service as it is after a restart.
fn restarted(context: &ServiceContext) -> Arc<Service> {
    let clients = outbound::http::Clients::default();
    Arc::new(Service { context: context.clone(), clients, uploads: Uploads::default() })
}

async fn call<R: Rpc>(context: &ServiceContext, mut request: R) -> Result<R::Response, Refusal> {
    if let Some(id) = request.request_id_mut() {
        *id = context.env.random.uuid();
    }
    let service = restarted(context);
    let shared = Shared { _receiver: Arc::new(Receiver(service.clone())), service };
    let handlers = Handlers::<Shared>::new(&[crate::export::declare, crate::handlers::declare]);
    decode_response(handlers.call(&shared, &admin_call(&request)).await)
}

fn start_request(fake: &Fake, token: &str) -> v1::StartImportRequest {
    let source = v1::ImportSource {
        kind: v1::SourceKind::Chatwoot.into(),
        url: format!("{}/", fake.url),
        user: "7".to_owned(),
        allow_private_host: true,
        ..Default::default()
    };
    v1::StartImportRequest {
        source: Some(source),
        token: token.to_owned(),
        account: "mail-us".to_owned(),
        ..Default::default()
    }
}

fn secrets(context: &ServiceContext) -> usize {
    context.store.local_control().all::<SealedValue>().unwrap().len()
}

#[tokio::test]
async fn import_continues_after_each_restart_and_then_deletes_its_token() {
    let fake = Fake::start(answer).await;
    let owners = Arc::new(Owners::default());
    let context = node(&owners);
    let refused = call(&context, start_request(&fake, "wrong")).await.unwrap_err();
    assert_eq!(refused.reason(), ErrorReason::FieldInvalid);
    assert_eq!(secrets(&context), 0);

    let started = call(&context, start_request(&fake, TOKEN)).await.unwrap();
    let import_id = started.import.unwrap().import_id;
    assert_eq!(secrets(&context), 1);
    for _ in 0..100 {
        let key = Key::new(Job::KIND, &import_id);
        let read = context.store.read_local(1, move |records| Ok(records.0.get(&key)));
        let record = read.await.unwrap().unwrap();
        if record.due_at_ms != 0 {
            Puller(restarted(&context)).fire(1, &record).await.unwrap();
        }
    }
    let done = call(&context, v1::GetImportRequest { import_id }).await.unwrap().import.unwrap();
    assert_eq!(done.state(), ImportState::Done, "{}", done.problem);
    assert_eq!(BTreeSet::from_iter(owners.thread_ids.lock().clone()).len() as u64, CONVERSATIONS);
    assert_eq!(secrets(&context), 0);
}

#[tokio::test]
async fn import_without_an_account_goes_to_an_email_channel() {
    let fake = Fake::start(answer).await;
    let context = node(&Arc::new(Owners::default()));
    for dry_run in [true, false] {
        let request = v1::StartImportRequest {
            account: String::new(),
            dry_run,
            ..start_request(&fake, TOKEN)
        };
        let import = call(&context, request).await.unwrap().import.unwrap();
        assert_eq!(context.channel_account(&import.account).unwrap().channel.as_str(), "email");
    }
}

#[tokio::test]
async fn export_stays_at_the_sites_that_may_have_its_accounts() {
    let owners = Arc::new(Owners::default());
    let fra = node(&owners);
    let iad = ServiceContext { site: "iad".to_owned(), ..fra.clone() };
    let partial = call(&fra, v1::StartExportRequest::default()).await.unwrap();
    assert_eq!(partial.excluded_accounts, ["web-us"]);

    let complete = call(&iad, v1::StartExportRequest::default()).await.unwrap();
    let read = v1::ReadExportRequest { page_token: complete.page_token };
    assert!(call(&iad, read.clone()).await.is_ok());
    assert_eq!(call(&fra, read).await.unwrap_err().reason(), ErrorReason::NotAllowed);
}

#[tokio::test]
async fn a_sitemap_is_imported_without_a_token_and_only_from_an_allowed_address() {
    let owners = Arc::new(Owners::default());
    let context = node(&owners);
    let fake = Fake::start(sitemap_test::answer).await;
    let start = |allow_private_host| {
        let source = v1::ImportSource { allow_private_host, ..sitemap_test::source(&fake, "") };
        call(&context, v1::StartImportRequest { source: Some(source), ..Default::default() })
    };
    assert_eq!(start(false).await.unwrap_err().reason(), ErrorReason::FieldInvalid);
    let id = start(true).await.unwrap().import.unwrap().import_id;
    let cell = crate::job::cell_of(&id).unwrap();
    let service = restarted(&context);
    while service.job(&id).await.unwrap().value.due_at_ms() > 0 {
        let key = Key::new(Job::KIND, &id);
        let read = context.store.read_local(cell, move |records| Ok(records.0.get(&key)));
        let due = read.await.unwrap().unwrap();
        Puller(service.clone()).fire(cell, &due).await.unwrap();
    }
    let import = service.job(&id).await.unwrap().value.progress.unwrap();
    assert_eq!((import.state(), import.account.as_str()), (ImportState::Done, ""));
    assert_eq!(import.counts.last().unwrap().added, 2);
}

#[tokio::test]
async fn export_respects_the_residency_of_a_removed_account() {
    let owners = Arc::new(Owners::default());
    let mut fra = node(&owners);
    fra.cluster = Arc::new(WithoutAccount(fra.cluster.clone(), "web-us"));
    let partial = call(&fra, v1::StartExportRequest::default()).await.unwrap();
    assert_eq!(partial.excluded_accounts, ["web-us"]);
}
