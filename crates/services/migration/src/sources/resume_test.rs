//! Tests whole imports from a Zendesk whose tokens expire, which limits its rate and has outages.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use axum::response::Response;
use parking_lot::Mutex;
use proto_api::v1::ErrorReason;
use serde_json::{Value, json};

use super::fake_test::{Call, Fake, TOKEN, ok, reply};
use super::pull_test::{Node, Owners, call, fire, node, restarted, secrets};
use crate::v1::{self, Import, ImportSource, ImportState, SourceKind};

const TICKETS: u64 = 120;
const EXPORT_PAGE_TICKETS: u64 = 10;
/// How many requests of the incremental exports Zendesk allows in a minute.
const EXPORTS_PER_MINUTE: u32 = 10;
const CLIENT_ID: &str = "antiphon";

#[derive(Default)]
struct Zendesk {
    /// How many more requests each access token is good for.
    tokens: BTreeMap<String, u32>,
    /// The requests after which a token expires, although it was promised for 30 minutes.
    token_life: u32,
    exports_this_minute: u32,
    /// How many more requests for comments fail with an internal error.
    outage: u32,
    /// How often each path was delivered.
    delivered: BTreeMap<String, u32>,
}

impl Zendesk {
    fn issue(&mut self, grant: &Value) -> Response {
        let is_valid = grant["grant_type"] == "client_credentials"
            && grant["scope"] == "read"
            && grant["client_id"] == CLIENT_ID
            && grant["client_secret"] == TOKEN;
        if !is_valid {
            let body = json!({"error": "invalid_client", "error_description": grant.to_string()});
            return reply(401, &[], &body.to_string());
        }
        let token = format!("token-{}", self.tokens.len());
        self.tokens.insert(format!("Bearer {token}"), self.token_life);
        ok(&json!({"access_token": token, "token_type": "bearer", "expires_in": 1800}))
    }

    fn answer(&mut self, call: &Call) -> Response {
        let path = call.path.trim_start_matches("/api/v2/").trim_end_matches(".json");
        if path == "/oauth/tokens" {
            return self.issue(&call.body);
        }
        match self.tokens.get_mut(call.header("authorization")) {
            Some(left) if *left > 0 => *left -= 1,
            _ if path.starts_with("/access/") => return reply(200, &[], "Sign in"),
            _ if path.starts_with("/files/") => {
                return reply(302, &[("location", "/access/unauthenticated")], "");
            }
            _ => return reply(401, &[], r#"{"error": "invalid_token"}"#),
        }
        if path.starts_with("incremental/") {
            self.exports_this_minute += 1;
            if self.exports_this_minute > EXPORTS_PER_MINUTE {
                return reply(429, &[("retry-after", "900")], "");
            }
        }
        if path.ends_with("comments") && self.outage > 0 {
            self.outage -= 1;
            return reply(500, &[], "");
        }
        *self.delivered.entry(format!("{path}{}", call.parameter("cursor"))).or_default() += 1;
        content(call, path)
    }

    /// Returns how often the comments of a ticket were delivered.
    fn comment_requests(&self) -> u32 {
        let paths = self.delivered.iter().filter(|(path, _)| path.ends_with("comments"));
        paths.map(|(_, count)| count).sum()
    }
}

fn content(call: &Call, path: &str) -> Response {
    let ticket = |id: u64| json!({"id": id, "status": "closed", "requester_id": 2});
    ok(&match Vec::from_iter(path.split('/')).as_slice() {
        ["users", "me"] => json!({"user": {"id": 1, "role": "admin"}}),
        ["incremental", "tickets", "cursor"] => {
            let after = call.parameter("cursor").parse().unwrap_or(0);
            let end = after + EXPORT_PAGE_TICKETS;
            let tickets = Vec::from_iter((after + 1..=end).map(ticket));
            json!({"tickets": tickets, "after_cursor": end, "end_of_stream": end == TICKETS})
        }
        ["tickets", "show_many"] => {
            let ids = call.parameter("ids").split(',');
            let tickets = Vec::from_iter(ids.map(|id| ticket(id.parse().unwrap())));
            json!({"tickets": tickets, "users": [{"id": 2, "email": "ann@example.com"}]})
        }
        ["tickets", id, "comments"] => {
            let files = json!([{"file_name": "a.txt", "content_url": format!("/files/{id}")}]);
            json!({"comments": [{"id": id, "author_id": 2, "public": true, "attachments": files}]})
        }
        ["", "files", _] => json!("content"),
        _ => json!({}),
    })
}

struct Setup {
    zendesk: Arc<Mutex<Zendesk>>,
    owners: Arc<Owners>,
    node: Node,
    fake: Fake,
}

impl Setup {
    async fn new(token_life: u32) -> Self {
        let zendesk = Arc::new(Mutex::new(Zendesk { token_life, ..Zendesk::default() }));
        let shared = zendesk.clone();
        let fake = Fake::start(move |call| shared.lock().answer(call)).await;
        let owners = Arc::new(Owners::default());
        Self { zendesk, node: node(&owners), owners, fake }
    }

    fn source(&self, client_id: &str) -> ImportSource {
        ImportSource {
            kind: SourceKind::Zendesk.into(),
            url: self.fake.url.clone(),
            client_id: client_id.to_owned(),
            allow_private_host: true,
            ..ImportSource::default()
        }
    }

    fn request(&self, client_id: &str, token: &str) -> v1::StartImportRequest {
        v1::StartImportRequest {
            source: Some(self.source(client_id)),
            token: token.to_owned(),
            account: "mail-us".to_owned(),
            ..Default::default()
        }
    }

    /// Runs an import until it has no timer. Its leader changes after every tenth step.
    async fn run(&self, id: &str) -> Import {
        let mut service = restarted(&self.node);
        for step in 1.. {
            let Some(job) = fire(&service, id).await else { break };
            let mut zendesk = self.zendesk.lock();
            if zendesk.exports_this_minute > EXPORTS_PER_MINUTE {
                let pause_ms = job.import().paused_until_wall_ms - job.import().updated_wall_ms;
                assert!(pause_ms > 890_000, "Retry-After is ignored");
                zendesk.exports_this_minute = 0;
            }
            if step % 10 == 0 {
                service = restarted(&self.node);
            }
        }
        service.job(id).await.unwrap().value.progress.unwrap()
    }

    fn assert_complete(&self, import: &Import) {
        assert_eq!(import.state(), ImportState::Done, "{}", import.problem);
        let threads = self.owners.threads.lock();
        let ids = BTreeSet::from_iter(threads.iter().map(|thread| &thread.id));
        assert_eq!([ids.len(), threads.len()], [TICKETS as usize; 2]);
        assert_eq!(*self.owners.files.lock(), [r#""content""#; TICKETS as usize]);
        assert_eq!((import.skipped_items, secrets(&self.node)), (0, 0));
        let zendesk = self.zendesk.lock();
        let mut exports = zendesk.delivered.iter().filter(|(path, _)| path.contains("incremental"));
        assert!(exports.all(|(_, count)| *count == 1));
    }
}

#[tokio::test]
async fn all_tickets_arrive_once_although_tokens_expire_within_pages_and_downloads() {
    let setup = Setup::new(17).await;
    let started = call(&setup.node, setup.request(CLIENT_ID, TOKEN)).await.unwrap();
    let done = setup.run(&started.import.unwrap().import_id).await;
    setup.assert_complete(&done);
    let zendesk = setup.zendesk.lock();
    assert_eq!(u64::from(zendesk.comment_requests()), TICKETS);
    assert!((15..30).contains(&zendesk.tokens.len()), "{} tokens", zendesk.tokens.len());
}

#[tokio::test]
async fn token_is_renewed_a_minute_before_it_expires() {
    let setup = Setup::new(u32::MAX).await;
    let mut attempt = setup.fake.attempt().await;
    for (minute, tokens) in [(0, 1), (28, 1), (29, 2), (30, 2)] {
        attempt.now_ms = minute * 60_000 + minute * 1_000;
        let reader = super::open(&setup.source(CLIENT_ID), TOKEN, attempt.clone()).unwrap();
        reader.check().await.unwrap();
        assert_eq!(setup.zendesk.lock().tokens.len(), tokens, "in minute {minute}");
    }
}

#[tokio::test]
async fn wrong_secret_is_refused_with_zendesks_code_and_without_the_secret() {
    let setup = Setup::new(17).await;
    let refused = call(&setup.node, setup.request(CLIENT_ID, "hunter2")).await.unwrap_err();
    assert!(refused.message.contains("invalid_client"), "{}", refused.message);
    assert!(!refused.message.contains("hunter2"));
}

#[tokio::test]
async fn import_whose_token_has_expired_continues_at_its_cursor_with_another_credential() {
    // The first token expires among the comments of a page, and the second among its files.
    for life in [126, 135] {
        let setup = Setup::new(u32::MAX).await;
        setup.zendesk.lock().tokens.insert("Bearer given".to_owned(), life);
        let started = call(&setup.node, setup.request("", "given")).await.unwrap();
        let import_id = started.import.unwrap().import_id;
        assert_eq!(setup.run(&import_id).await.state(), ImportState::Failed);
        assert_eq!((setup.owners.threads.lock().len(), secrets(&setup.node)), (50, 0));

        let mut request = v1::ContinueImportRequest {
            import_id: import_id.clone(),
            token: "given".to_owned(),
            ..Default::default()
        };
        let refused = call(&setup.node, request.clone()).await.unwrap_err();
        assert_eq!(refused.reason(), ErrorReason::FieldInvalid);
        CLIENT_ID.clone_into(&mut request.client_id);
        TOKEN.clone_into(&mut request.token);
        call(&setup.node, request).await.unwrap();
        let done = setup.run(&import_id).await;
        setup.assert_complete(&done);
        assert!(done.counts.iter().any(|count| count.added == TICKETS));
        let requests = u64::from(setup.zendesk.lock().comment_requests());
        assert!(requests <= TICKETS + EXPORT_PAGE_TICKETS, "{requests} requests");
    }
}

#[tokio::test]
async fn short_outage_skips_no_ticket() {
    let setup = Setup::new(u32::MAX).await;
    setup.zendesk.lock().outage = 12;
    let started = call(&setup.node, setup.request(CLIENT_ID, TOKEN)).await.unwrap();
    setup.assert_complete(&setup.run(&started.import.unwrap().import_id).await);
}
