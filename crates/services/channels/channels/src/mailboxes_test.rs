//! Tests of connecting a mailbox with the real adapter, of its stored tokens and its acknowledgment.

use std::sync::Arc;

use channel_adapter::{ProviderError, TokenStore as _, Tokens};
use opening_hours::Hours;
use parking_lot::Mutex;
use platform::BoxConn;
use proto_api::v1::{ErrorReason, Principal, Role};
use service_kit::{HOUR_MS, NewRequest};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};

use crate::acknowledgment::write;
use crate::fixture_test::{Fixture, MAIL, SALES, wait};
use crate::grants::StoredTokens;
use crate::stored::Account;
use crate::v1::{self, MailProblemKind as Kind, MailProvider, MailboxSource};

type Lines = Arc<Mutex<Vec<String>>>;

/// Plays an IMAP server with three mails, of which two are unseen, or an SMTP server.
async fn serve(connection: BoxConn, port: u16, received: Lines) -> std::io::Result<()> {
    let (reader, mut writer) = tokio::io::split(connection);
    let mut lines = BufReader::new(reader).lines();
    let greeting = if port == 143 { "* OK hello\r\n" } else { "220 hello\r\n" };
    writer.write_all(greeting.as_bytes()).await?;
    while let Some(line) = lines.next_line().await? {
        let (tag, command) = line.split_once(' ').unwrap_or_default();
        let is_revoked = received.lock().iter().any(|earlier| earlier == "revoke");
        let is_refused = is_revoked || command.contains("wrong");
        let reply = match command {
            _ if port != 143 => "250 done".to_owned(),
            "STARTTLS" => format!("{tag} BAD unknown"),
            _ if command.starts_with("LOGIN") && is_refused => format!("{tag} NO wrong"),
            "SELECT \"INBOX\"" => {
                format!("* OK [UIDVALIDITY 1] x\r\n* OK [UIDNEXT 4] x\r\n{tag} OK done")
            }
            _ if command.starts_with("SELECT") => format!("{tag} NO unknown"),
            "UID SEARCH UID 1:3 UNSEEN" => format!("* SEARCH 1 2\r\n{tag} OK done"),
            _ => format!("{tag} OK done"),
        };
        received.lock().push(command.to_owned());
        writer.write_all(format!("{reply}\r\n").as_bytes()).await?;
    }
    Ok(())
}

async fn start() -> (Fixture, Lines) {
    let fixture = Fixture::start().await;
    let env = &fixture.context.env;
    let received = Lines::default();
    for port in [143, 587] {
        let mut listener = env.network.listen(([127, 0, 0, 1], port).into()).await.unwrap();
        let edge = env.edge.clone();
        let received = received.clone();
        let accept = async move {
            while let Ok((connection, _)) = listener.accept().await {
                edge.spawn("session", serve(connection, port, received.clone())).detach();
            }
        };
        env.edge.spawn("accept", accept).detach();
    }
    (fixture, received)
}

fn source(extra: &[(&str, &str)]) -> MailboxSource {
    let base = [
        ("address", "help@acme.test"),
        ("password", "hunter2"),
        ("imap_host", "127.0.0.1"),
        ("imap_security", "none"),
        ("smtp_host", "127.0.0.1"),
        ("smtp_security", "none"),
        ("smtp_auth", "false"),
    ];
    let mut mailbox = MailboxSource { allow_private_host: true, ..MailboxSource::default() };
    for (name, value) in base.iter().chain(extra) {
        mailbox.options.insert((*name).to_owned(), (*value).to_owned());
    }
    mailbox
}

async fn check(fixture: &Fixture, mailbox: MailboxSource) -> v1::CheckMailboxResponse {
    fixture.call(v1::CheckMailboxRequest { mailbox: Some(mailbox) }).await.unwrap()
}

fn connection(fixture: &Fixture, account: &str, sign_in: &str) -> v1::ConnectMailboxRequest {
    v1::ConnectMailboxRequest {
        request_id: fixture.id(),
        account: account.to_owned(),
        sign_in: sign_in.to_owned(),
        ..Default::default()
    }
}

fn account(fixture: &Fixture) -> Account {
    fixture.context.store.local_control().get::<Account>(SALES).unwrap().unwrap().value
}

#[tokio::test(start_paused = true)]
async fn check_names_the_cause_and_the_server() {
    let (fixture, _) = start().await;
    let unknown = [("imap_host", "imap.acme.test"), ("imap_security", "tls")];
    for (mailbox, kind, outgoing) in [
        (source(&[("password", "wrong")]), Kind::Credentials, false),
        (source(&unknown), Kind::UnknownHost, false),
        (source(&[("imap_security", "starttls")]), Kind::Encryption, false),
        (source(&[("imap_mailbox", "Support")]), Kind::NoMailbox, false),
        (source(&[("smtp_port", "25")]), Kind::Unreachable, true),
        (MailboxSource { allow_private_host: false, ..source(&[]) }, Kind::PrivateHost, false),
    ] {
        let checked = check(&fixture, mailbox).await;
        let problem = checked.problem.unwrap();
        assert_eq!((problem.kind(), problem.outgoing), (kind, outgoing), "{problem:?}");
        assert!(checked.sign_in.is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn connected_mailbox_skips_existing_mail_and_asks_for_a_sign_in_when_it_is_refused() {
    let (fixture, received) = start().await;
    let checked = check(&fixture, source(&[])).await;
    assert_eq!(checked.unread_count, 2);
    fixture.call(connection(&fixture, SALES, &checked.sign_in)).await.unwrap();
    received.lock().clear();
    wait(2).await;
    assert!(received.lock().iter().any(|line| line.starts_with("UID SEARCH UID 4:")));
    assert!(!received.lock().iter().any(|line| line.contains("UNSEEN")));
    let twice = fixture.call(connection(&fixture, MAIL, &checked.sign_in)).await;
    assert_eq!(twice.unwrap_err().reason(), ErrorReason::NotAllowed);

    received.lock().push("revoke".to_owned());
    wait(90).await;
    let read = fixture.call(v1::GetChannelRequest { account: SALES.to_owned() }).await.unwrap();
    assert!(read.channel.unwrap().needs_sign_in);
    assert_eq!(read.secret_options_set, ["password"]);
    let connected_ms = account(&fixture).connected_wall_ms;
    fixture.call(connection(&fixture, SALES, &checked.sign_in)).await.unwrap();
    assert_eq!(account(&fixture).connected_wall_ms, connected_ms, "the cursor stays valid");
}

#[tokio::test(start_paused = true)]
async fn sign_in_needs_its_state_and_its_caller_and_expires() {
    let fixture = Fixture::start().await;
    let provider = i32::from(MailProvider::Microsoft);
    let app = v1::MailApp {
        provider,
        client_id: "app".to_owned(),
        client_secret: "hunter2".to_owned(),
        ..Default::default()
    };
    fixture.call(v1::SetMailAppRequest { request_id: fixture.id(), app: Some(app) }).await.unwrap();
    let listed = fixture.call(v1::ListMailAppsRequest {}).await.unwrap();
    assert!(listed.apps[0].client_secret.is_empty());
    let redirect_url = "https://acme.test/back".to_owned();
    let start = v1::StartMailSignInRequest { provider, redirect_url, ..Default::default() };
    let started = fixture.call(start).await.unwrap();
    let state = started.url.split('&').find_map(|pair| pair.strip_prefix("state=")).unwrap();
    let finish = |state: &str| v1::FinishMailSignInRequest {
        attempt: started.attempt.clone(),
        state: state.to_owned(),
        code: "code".to_owned(),
    };
    let other = Principal { role: Role::Admin.into(), name: "eve".into(), ..Default::default() };
    let forged = fixture.call(finish("forged")).await;
    let stolen = fixture.call_as(other, finish(state)).await;
    fixture.pass(HOUR_MS).await;
    for result in [forged, stolen, fixture.call(finish(state)).await] {
        assert_eq!(result.unwrap_err().reason(), ErrorReason::NotAllowed);
    }
}

#[tokio::test(start_paused = true)]
async fn tokens_outlast_other_settings_but_not_a_new_sign_in() {
    let fixture = Fixture::start().await;
    let oauth = [
        ("oauth_token_url", "http://127.0.0.1:9/token"),
        ("oauth_client_id", "app"),
        ("oauth_refresh_token", "r0"),
    ];
    let settings = v1::ChannelSettings {
        adapter: "email".to_owned(),
        options: source(&oauth).options,
        allow_private_host: true,
        ..Default::default()
    };
    let set = v1::SetChannelRequest { settings: Some(settings), ..fixture.setting(SALES, &[]) };
    fixture.call(set).await.unwrap();
    let current = || StoredTokens::new(&fixture.context, &account(&fixture));
    let store = current();
    let tokens = Tokens { generation: 1, refresh: "r1".to_owned(), ..Tokens::default() };
    assert_eq!(store.replace(0, &tokens).await, Ok(true));
    assert_eq!(store.replace(0, &tokens).await, Ok(false));

    for (option, expected) in [("oauth_client_secret", "r1"), ("oauth_refresh_token", "")] {
        let renew = |settings: &mut v1::ChannelSettings| {
            settings.options.insert(option.to_owned(), "new".to_owned());
        };
        fixture.configure(SALES, renew).await;
        assert_eq!(current().load().await.unwrap().0.refresh, expected);
    }
    assert_eq!(store.load().await.unwrap().1, 0, "the old tokens are deleted");
    assert!(matches!(store.replace(0, &tokens).await, Err(ProviderError::Refused(_))));
}

#[test]
fn acknowledgment_names_the_hours_and_repeats_only_a_plain_first_name() {
    // Monday, 23 November 2026, at 10:00 in Berlin.
    const MONDAY_MS: u64 = 1_795_424_400_000;
    let hours = Hours::from_config("Europe/Berlin", &["Mon-Fri 08:00-20:00".to_owned()]).unwrap();
    let text = |customer_name: &str, language: &str, now_ms: u64| {
        let request = NewRequest { number: "T1-7", customer_name, language, ..Default::default() };
        write(&v1::Acknowledgment::default(), &request, "Acme", Some(&hours), now_ms)
    };
    let open = text("Anna Berg", "", MONDAY_MS);
    assert!(open.starts_with("Hello Anna,") && open.ends_with("Acme"), "{open}");
    assert!(open.contains("T1-7") && open.contains("until 20:00 Berlin time today"), "{open}");
    let closed = text("win.example/prize", "", MONDAY_MS + 12 * HOUR_MS);
    assert!(closed.starts_with("Hello,") && closed.contains("November 24 at 08:00"), "{closed}");
    assert!(text("Berg, Anna", "de-AT", MONDAY_MS).starts_with("Hallo Anna,"));
}
