//! Tests that a chain of allowed calls yields no credential and no authority of someone else.

use auth::v1 as users;
use channel_simulator::v1::{self as simulator, SimulatedMessage};
use channels::v1::{self as channel, ChannelSettings};
use client::Client;
use client::api::{ApplyRoutingConfigRequest, ErrorReason, GetRoutingConfigRequest, Role};
use self_service::bots::v1::{HttpMethod, Procedure, RunProcedureRequest, SetProcedureRequest};
use server::dev::DevCluster;
use tickets::v1::{
    CompensationState, CreateTicketRequest, NewComment, RedactEntryRequest,
    RequestCompensationRequest,
};

use crate::engine::conversations::{
    client_of, env_with_running_clock, formed_with, slow_heartbeat_options,
};
use crate::help_desk::channel_failover::until;

const MAILBOX: &str = "mail-us";
/// An account whose name sorts before [`MAILBOX`].
const FIRST_ACCOUNT: &str = "app-us";
const OWNER: &str = "olga@example.org";
const PASSWORD: &str = "violet tram window";

fn mailbox(account: &str, revision: u64) -> channel::SetChannelRequest {
    let settings = ChannelSettings {
        adapter: channel_simulator::ADAPTER.to_owned(),
        options: [("kind".to_owned(), "mailbox".to_owned())].into(),
        ..Default::default()
    };
    channel::SetChannelRequest {
        account: account.to_owned(),
        settings: Some(settings),
        revision,
        ..Default::default()
    }
}

fn token_in(text: &str) -> String {
    let (_, rest) = text.split_once("/welcome#").unwrap();
    rest.split_whitespace().next().unwrap().to_owned()
}

/// Quotes a text as a mail program with a narrow window does.
fn quoted(text: &str) -> String {
    let rows = text.lines().flat_map(|line| line.as_bytes().chunks(40));
    let rows = rows.map(|row| format!("> {}", String::from_utf8_lossy(row)));
    Vec::from_iter(rows).join("\r\n")
}

/// A cluster with a mailbox that an admin has connected, and the admin `olga`.
struct Company {
    dev: DevCluster,
    admin: Client,
}

impl Company {
    async fn start(seed: u64) -> Self {
        let (env, _) = env_with_running_clock(seed);
        let dev = formed_with(&env, slow_heartbeat_options()).await;
        let admin = client_of(&env, &dev.api_addresses()[..1]);
        admin.call(mailbox(MAILBOX, 0)).await.unwrap();
        let company = Self { dev, admin };
        company.add_user("olga", Role::Admin).await;
        let update = users::UpdateUserRequest {
            name: "olga".to_owned(),
            email: OWNER.to_owned(),
            ..Default::default()
        };
        company.admin.call(update).await.unwrap();
        company
    }

    async fn add_user(&self, name: &str, role: Role) -> Client {
        let add = users::AddUserRequest {
            name: name.to_owned(),
            role: role.into(),
            password: auth::DEV_TOKEN.to_owned(),
            ..Default::default()
        };
        self.admin.call(add.clone()).await.unwrap();
        let sign_in =
            users::SignInRequest { name: add.name, password: add.password, ..Default::default() };
        self.admin.with_token(&self.admin.call(sign_in).await.unwrap().token).unwrap()
    }

    /// Creates an API key with a comma-separated list of scopes.
    async fn key_with(&self, scopes: &str) -> Client {
        let create = users::CreateApiKeyRequest {
            name: scopes.replace([':', ','], "-"),
            scopes: scopes.split(',').map(str::to_owned).collect(),
            ..Default::default()
        };
        self.admin.with_token(&self.admin.call(create).await.unwrap().key).unwrap()
    }

    /// Waits until [`MAILBOX`] has sent the owner a mail that contains `text`.
    async fn mail_with(&self, text: &str) -> SimulatedMessage {
        let find = async || {
            let list = simulator::ListSimulatedMessagesRequest {
                account: MAILBOX.to_owned(),
                address: OWNER.to_owned(),
            };
            let mails = self.admin.call(list).await.ok()?.messages;
            mails.into_iter().find(|mail| !mail.from_customer && mail.text.contains(text))
        };
        until("the admin's mailbox sends the mail", find).await
    }

    async fn mail_link(&self) -> SimulatedMessage {
        let create = users::CreatePasswordLinkRequest {
            name: "olga".to_owned(),
            send_email: true,
            ..Default::default()
        };
        let link = self.admin.call(create).await.unwrap().link.unwrap();
        self.mail_with(&link.url).await
    }

    /// Sends a mail from the owner, and takes it out of the suspended messages.
    async fn suspended(&self, headers: &str, body: &str) -> channel::GetSuspendedMessageResponse {
        let send = simulator::SendSimulatedMessageRequest {
            account: MAILBOX.to_owned(),
            address: OWNER.to_owned(),
            raw: format!("From: {OWNER}\r\n{headers}\r\n\r\nI did not ask for this.\r\n\r\n{body}"),
            ..Default::default()
        };
        self.admin.call(send).await.unwrap();
        let find = async || {
            let list = channel::ListSuspendedMessagesRequest::default();
            self.admin.call(list).await.unwrap().messages.pop()
        };
        let id = until("the answer is suspended", find).await.id;
        let kept = self.admin.call(channel::GetSuspendedMessageRequest { id: id.clone() }).await;
        let delete = channel::DeleteSuspendedMessageRequest { id, ..Default::default() };
        self.admin.call(delete).await.unwrap();
        kept.unwrap()
    }

    async fn rename_account(&self, from: &str, to: &str) {
        let active = self.admin.call(GetRoutingConfigRequest::default()).await.unwrap();
        let request = ApplyRoutingConfigRequest {
            toml: active.toml.replace(from, to),
            expected_version: active.version,
            ..Default::default()
        };
        assert!(self.admin.call(request).await.unwrap().version > active.version);
    }

    async fn add_refund_procedure(&self) {
        let origin = "http://127.0.0.1:9";
        let secret = users::SetSecretRequest {
            name: "shop".to_owned(),
            value: "token".into(),
            purpose: users::SecretPurpose::Bot.into(),
            endpoint_url: origin.to_owned(),
            ..Default::default()
        };
        self.admin.call(secret).await.unwrap();
        let procedure = Procedure {
            name: "refund".to_owned(),
            titles: [("en".to_owned(), "Refund".to_owned())].into(),
            replies: [("en".to_owned(), "Done".to_owned())].into(),
            enabled: true,
            method: HttpMethod::Post.into(),
            url: format!("{origin}/refund"),
            secret_name: "shop".to_owned(),
            allow_private_host: true,
            ..Default::default()
        };
        let set = SetProcedureRequest { procedure: Some(procedure), ..Default::default() };
        self.admin.call(set).await.unwrap();
    }
}

/// Creates a ticket for a customer who has never written, and returns its ID.
async fn invent_ticket(staff: &Client) -> String {
    let create = CreateTicketRequest {
        account: "web-us".to_owned(),
        customer: "shopper-7".to_owned(),
        subject: "Refund".to_owned(),
        ..Default::default()
    };
    staff.call(create).await.unwrap().ticket.unwrap().ticket_id
}

#[tokio::test(start_paused = true)]
async fn api_key_cannot_redirect_a_password_link() {
    let company = Company::start(881).await;
    let key = company.key_with("channels:write").await;
    let written = key.call(mailbox(FIRST_ACCOUNT, 0)).await.unwrap();
    assert_ne!(written.revision, 0);
    assert_eq!(written.settings.unwrap_or_default().adapter, "", "the key lacks channels:read");
    company.mail_link().await;

    let account = MAILBOX.to_owned();
    let read = channel::GetChannelRequest { account: account.clone() };
    let revision = company.admin.call(read).await.unwrap().revision;
    let delete = channel::DeleteChannelRequest { account: account.clone(), ..Default::default() };
    let connect = channel::ConnectMailboxRequest { account: account.clone(), ..Default::default() };
    let disable = channel::SetChannelEnabledRequest { account, ..Default::default() };
    for refused in [
        key.call(mailbox(MAILBOX, revision)).await.unwrap_err(),
        key.call(connect).await.unwrap_err(),
        key.call(disable).await.unwrap_err(),
        key.call(delete).await.unwrap_err(),
        key.call(channel::SetMailAppRequest::default()).await.unwrap_err(),
    ] {
        assert_eq!(refused.reason, ErrorReason::PermissionDenied, "{refused}");
    }
    company.dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn new_password_is_announced_to_its_owner() {
    let company = Company::start(882).await;
    let choose = users::UsePasswordLinkRequest {
        token: token_in(&company.mail_link().await.text),
        password: PASSWORD.to_owned(),
        ..Default::default()
    };
    company.admin.call(choose).await.unwrap();
    company.mail_with("has a new password").await;
    company.dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn key_cannot_take_the_staff_mailbox_out_of_the_routing_configuration() {
    let company = Company::start(887).await;
    let key = company.key_with("cluster:read,cluster:write").await;
    company.rename_account(MAILBOX, "mail-away").await;
    company.rename_account("mail-away", MAILBOX).await;
    let active = company.admin.call(GetRoutingConfigRequest::default()).await.unwrap();
    let rename = |account: &str| ApplyRoutingConfigRequest {
        toml: active.toml.replace(account, "renamed"),
        expected_version: active.version,
        ..Default::default()
    };
    assert_eq!(key.call(rename(MAILBOX)).await.unwrap_err().reason, ErrorReason::PermissionDenied);
    let revert = client::api::RevertRoutingConfigRequest {
        to_version: active.version - 1,
        expected_version: active.version,
        ..Default::default()
    };
    assert_eq!(key.call(revert).await.unwrap_err().reason, ErrorReason::PermissionDenied);
    assert!(key.call(rename(FIRST_ACCOUNT)).await.unwrap().version > active.version);
    company.mail_link().await;
    company.dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn announcement_waits_while_the_staff_mailbox_is_removed() {
    let company = Company::start(886).await;
    let choose = users::UsePasswordLinkRequest {
        token: token_in(&company.mail_link().await.text),
        password: PASSWORD.to_owned(),
        ..Default::default()
    };
    company.rename_account(MAILBOX, "mail-away").await;
    company.admin.call(choose).await.unwrap();
    let absence = std::time::Duration::from_secs(5);
    tokio::time::sleep(absence).await;
    company.rename_account("mail-away", MAILBOX).await;
    company.mail_with("has a new password").await;
    company.dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn answer_to_a_password_link_loses_its_body_and_revokes_the_link() {
    let company = Company::start(883).await;
    for case in ["wrapped", "rewritten", "spam", "subject only", "forwarded", "html", "pasted"] {
        let sent = company.mail_link().await;
        let token = token_in(&sent.text);
        let mail = sent.mail.unwrap();
        let reply = format!("In-Reply-To: <{}>", mail.message_id);
        let rewritten = format!("https://filter.example/{}", kit::hex(token.as_bytes()));
        let other_subject = "Subject: Is this real?".to_owned();
        let (headers, body) = match case {
            "wrapped" => (reply, quoted(&sent.text)),
            "rewritten" => (reply, rewritten),
            "spam" => (format!("X-Spam-Flag: YES\r\n{reply}"), rewritten),
            "subject only" => (format!("Subject: Re: {}", mail.subject), rewritten),
            "forwarded" => (other_subject, sent.text.replace(&token, &rewritten)),
            "html" => {
                ("Content-Type: text/html".to_owned(), quoted(&token).replace('>', "<br>&gt;"))
            }
            _ => (other_subject, quoted(&token)),
        };
        let open = users::GetPasswordLinkRequest { token };
        company.admin.call(open.clone()).await.unwrap();
        let kept = company.suspended(&headers, &body).await;
        assert!(kept.raw.is_empty() && kept.text.is_empty(), "{case}: {kept:?}");
        assert!(!kept.message.unwrap().releasable, "{case}");
        assert_eq!(company.admin.call(open).await.unwrap_err().reason, ErrorReason::NotAllowed);
    }
    company.dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn own_ticket_allows_no_procedure() {
    let company = Company::start(884).await;
    company.add_refund_procedure().await;
    for (name, role) in [("grace-miller", Role::Agent), ("sue", Role::Supervisor)] {
        let staff = company.add_user(name, role).await;
        let run = RunProcedureRequest {
            ticket_id: invent_ticket(&staff).await,
            name: "refund".to_owned(),
            vouched: true,
            ..Default::default()
        };
        let refused = staff.call(run).await.unwrap_err();
        assert!(refused.to_string().contains("has not written"), "{refused}");
    }
    company.dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn compensation_on_an_own_ticket_needs_approval() {
    let company = Company::start(885).await;
    let agent = company.add_user("grace-miller", Role::Agent).await;
    let request = RequestCompensationRequest {
        ticket_id: invent_ticket(&agent).await,
        amount_minor: 100,
        reason: "Voucher".to_owned(),
        ..Default::default()
    };
    let ticket = agent.call(request).await.unwrap().ticket.unwrap();
    assert_eq!(ticket.compensations[0].state(), CompensationState::Pending);
    company.dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn key_that_may_not_read_learns_nothing_from_a_guess() {
    let company = Company::start(885).await;
    let create = CreateTicketRequest {
        account: MAILBOX.to_owned(),
        customer: "ann@example.org".to_owned(),
        subject: "Payment".to_owned(),
        description: Some(NewComment { text: "Card 4111 1111".to_owned(), ..Default::default() }),
        ..Default::default()
    };
    let ticket = company.admin.call(create).await.unwrap().ticket.unwrap();
    let redact = |texts: &[&str]| RedactEntryRequest {
        ticket_id: ticket.ticket_id.clone(),
        sequence: ticket.last_sequence,
        texts: texts.iter().map(ToString::to_string).collect(),
        ..Default::default()
    };

    let writer = company.key_with("tickets:write").await;
    let right = writer.call(redact(&["Card 4111", "x"])).await.unwrap_err();
    let wrong = writer.call(redact(&["Card 4112", "x"])).await.unwrap_err();
    assert_eq!(right.message, wrong.message);
    assert!(right.message.ends_with("the scope tickets:read"), "{}", right.message);

    let reader = company.key_with("tickets:read,tickets:write").await;
    reader.call(redact(&["4111 1111"])).await.unwrap();
    company.dev.shutdown().await;
}
