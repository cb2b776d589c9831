//! Lets an address enter in every way, and then searches for it, exports it and erases it.

use admin::audit::v1::ListAuditEntriesRequest;
use admin::webhooks::v1::ListEventsRequest;
use channel_simulator::v1::{ListSimulatedMessagesRequest, SendSimulatedMessageRequest};
use channels::v1::{ChannelSettings, SetChannelRequest};
use client::Client;
use client::api::{EndConversationRequest, OpenRequest};
use contact::callbacks::v1::{
    CallbackSettings, RequestCallbackRequest, SetCallbackSettingsRequest,
};
use contact::widget::v1::{GetVisitorDetailsRequest, SetVisitorDetailsRequest, VisitorDetails};
use customers::v1::{
    CustomerMatch, EraseCustomerRequest, ExportCustomerRequest, ExportCustomerResponse,
    IdentityKey, ImportCustomersRequest, ListCustomerMatchesRequest, SearchCustomersRequest,
};
use platform::Env;
use ports::requests::shared_records::customer_records::identity_id;
use proto_api::v1::ErrorReason;
use server::dev::DevCluster;
use tickets::v1::{
    ConfirmEmailRequest, CreateTicketRequest, GetTicketRequest, ListTicketsRequest, NewComment,
    ReplyState, SetMyEmailRequest, Ticket, UpdateTicketRequest,
};

use crate::access::visitors::visitor;
use crate::engine::conversations::{
    client_of, env_with_running_clock, formed_with, slow_heartbeat_options,
};
use crate::help_desk::channel_failover::until;

const MAILBOX: &str = "mail-us";
const WEBSITE: &str = "web-us";
const MESSENGER: &str = "app-us";
/// A customer whom no test erases.
const OTHER: &str = "other@example.com";
/// The sender of a contact form.
const FORM: &str = "website@forms.example";

/// A way in which an address enters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Way {
    Mail,
    Messenger,
    TicketByStaff,
    CompanyId,
    Import,
    ConfirmedInWidget,
    UnconfirmedInWidget,
    PreChatForm,
    Callback,
    Copied,
}

/// Whether the data that came with an address counts as its owner's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Covered {
    Always,
    IfChosen,
    Never,
}

const WAYS: [(Way, Covered); 10] = [
    (Way::Mail, Covered::Always),
    (Way::Messenger, Covered::Always),
    (Way::TicketByStaff, Covered::Always),
    (Way::CompanyId, Covered::Always),
    (Way::Import, Covered::Always),
    (Way::ConfirmedInWidget, Covered::Always),
    (Way::UnconfirmedInWidget, Covered::IfChosen),
    (Way::PreChatForm, Covered::IfChosen),
    (Way::Callback, Covered::IfChosen),
    (Way::Copied, Covered::Never),
];

fn on_any_account(address: &str) -> Option<IdentityKey> {
    Some(IdentityKey { account: String::new(), address: address.to_owned() })
}

struct Center {
    env: Env,
    dev: DevCluster,
    admin: Client,
}

impl Center {
    async fn start(seed: u64) -> Self {
        let (env, _) = env_with_running_clock(seed);
        let dev = formed_with(&env, slow_heartbeat_options()).await;
        // One node, whose replicas have what it has written.
        let admin = client_of(&env, &dev.api_addresses()[..1]);
        for (account, kind) in [(MAILBOX, "mailbox"), (MESSENGER, "messenger")] {
            let adapter = channel_simulator::ADAPTER.to_owned();
            let options = [("kind".to_owned(), kind.to_owned())].into();
            let settings = Some(ChannelSettings { adapter, options, ..Default::default() });
            let set = SetChannelRequest { account: account.into(), settings, ..Default::default() };
            admin.call(set).await.unwrap();
        }
        let settings = Some(CallbackSettings { phone: true });
        let offer =
            SetCallbackSettingsRequest { account: WEBSITE.into(), settings, ..Default::default() };
        admin.call(offer).await.unwrap();
        Self { env, dev, admin }
    }

    async fn visitor(&self) -> Client {
        visitor(&self.env, &self.dev.api_addresses()[..1]).await
    }

    async fn tickets(&self) -> Vec<Ticket> {
        self.admin.call(ListTicketsRequest::default()).await.unwrap().tickets
    }

    /// Waits for the ticket whose subject is `text`.
    async fn ticket(&self, text: &str) -> Ticket {
        until(text, async || self.tickets().await.into_iter().find(|it| it.subject == text)).await
    }

    /// Returns the mails that were sent to or from an address.
    async fn mailbox(&self, address: &str) -> Vec<channel_simulator::v1::SimulatedMessage> {
        let list =
            ListSimulatedMessagesRequest { account: MAILBOX.into(), address: address.into() };
        self.admin.call(list).await.unwrap().messages
    }

    async fn mail(&self, from: &str, cc: &[&str], text: &str) -> Ticket {
        let send = SendSimulatedMessageRequest {
            account: MAILBOX.to_owned(),
            address: from.to_owned(),
            cc: cc.iter().map(|address| (*address).to_owned()).collect(),
            subject: text.to_owned(),
            text: text.to_owned(),
            ..Default::default()
        };
        self.admin.call(send).await.unwrap();
        self.ticket(text).await
    }

    /// Sends a mail as a contact form does that no admin has listed.
    async fn form_mail(&self, author: &str, text: &str) -> Ticket {
        let raw = format!(
            "Authentication-Results: simulator; dmarc=pass\r\nFrom: {FORM}\r\n\
             Reply-To: {author}\r\nSubject: {text}\r\nMessage-ID: <{text}@forms.example>\r\n\
             \r\n{text}"
        );
        let send = SendSimulatedMessageRequest {
            account: MAILBOX.to_owned(),
            address: FORM.to_owned(),
            raw,
            ..Default::default()
        };
        self.admin.call(send).await.unwrap();
        self.ticket(text).await
    }

    async fn message(&self, from: &str, text: &str) {
        let send = SendSimulatedMessageRequest {
            account: MESSENGER.to_owned(),
            address: from.to_owned(),
            text: text.to_owned(),
            ..Default::default()
        };
        self.admin.call(send).await.unwrap();
    }

    /// Writes to a number on the messenger, and returns what has become of the message.
    async fn write_to(&self, number: &str) -> ReplyState {
        let description =
            NewComment { text: "News".to_owned(), public: true, ..Default::default() };
        let create = CreateTicketRequest {
            account: MESSENGER.to_owned(),
            customer: number.to_owned(),
            subject: "News".to_owned(),
            description: Some(description),
            ..Default::default()
        };
        let ticket_id = self.admin.call(create).await.unwrap().ticket.unwrap().ticket_id;
        let get = GetTicketRequest { ticket_id, ..Default::default() };
        let settled = async || {
            let entries = self.admin.call(get.clone()).await.unwrap().entries;
            let state = entries.into_iter().find_map(|entry| entry.delivery)?.state();
            (state != ReplyState::Queued).then_some(state)
        };
        until("the message leaves the outbox", settled).await
    }

    /// Leaves a message in the widget, with an address for the answer.
    async fn leave_message(&self, browser: &Client, address: &str, text: &str) {
        let set = SetMyEmailRequest { address: address.to_owned(), ..Default::default() };
        browser.call(set).await.unwrap();
        let open = OpenRequest {
            text: text.to_owned(),
            display_name: text.to_owned(),
            ..Default::default()
        };
        browser.customer().open(open).await.unwrap();
        let has_address = async || (self.ticket(text).await.reply_email == address).then_some(());
        until("the ticket has the address", has_address).await;
    }

    async fn confirm(&self, browser: &Client, address: &str) {
        let link = async || {
            let mails = self.mailbox(address).await;
            let mut links = mails.iter().filter_map(|mail| mail.text.split_once("/confirm-email"));
            Some(links.next()?.1.split_once('#')?.1.lines().next()?.to_owned())
        };
        let token = until("the link arrives", link).await;
        browser.call(ConfirmEmailRequest { token }).await.unwrap();
    }

    /// Lets an address enter together with `text`.
    async fn enter(&self, way: Way, address: &str, text: &str) {
        let admin = &self.admin;
        let open = OpenRequest { text: text.to_owned(), ..Default::default() };
        match way {
            Way::Mail => drop(self.mail(address, &[], text).await),
            Way::Copied => drop(self.mail(OTHER, &[address], text).await),
            Way::Messenger => self.message(address, text).await,
            Way::TicketByStaff => {
                let create = CreateTicketRequest {
                    account: MAILBOX.to_owned(),
                    customer: address.to_owned(),
                    subject: text.to_owned(),
                    ..Default::default()
                };
                admin.call(create).await.unwrap();
            }
            Way::CompanyId => {
                let open =
                    OpenRequest { account: WEBSITE.into(), customer: address.into(), ..open };
                admin.customer().open(open).await.unwrap();
            }
            Way::Import => {
                let csv = format!("name,identity.{MAILBOX}\n{text},{address}\n");
                admin.call(ImportCustomersRequest { csv, ..Default::default() }).await.unwrap();
                return;
            }
            Way::ConfirmedInWidget | Way::UnconfirmedInWidget => {
                let browser = self.visitor().await;
                self.leave_message(&browser, address, text).await;
                if way == Way::ConfirmedInWidget {
                    self.confirm(&browser, address).await;
                }
            }
            Way::PreChatForm => {
                let browser = self.visitor().await;
                let conversation_id = browser.customer().open(open).await.unwrap().conversation_id;
                let email = address.to_uppercase();
                let details = Some(VisitorDetails { email, ..Default::default() });
                let set =
                    SetVisitorDetailsRequest { conversation_id, details, ..Default::default() };
                browser.call(set).await.unwrap();
            }
            Way::Callback => {
                let request = RequestCallbackRequest {
                    phone: address.to_owned(),
                    text: text.to_owned(),
                    ..Default::default()
                };
                self.visitor().await.call(request).await.unwrap();
            }
        }
        self.ticket(text).await;
    }

    /// Returns how many customers a search finds.
    async fn search(&self, query: &str) -> usize {
        let search = SearchCustomersRequest { query: query.to_owned(), ..Default::default() };
        let found = self.admin.call(search).await.unwrap();
        assert_eq!(found.missing_cells, [""; 0]);
        found.customers.len() + found.address_matches.len()
    }

    async fn matches(&self, address: &str) -> Vec<CustomerMatch> {
        let identity = on_any_account(address);
        let list = ListCustomerMatchesRequest { identity, ..Default::default() };
        self.admin.call(list).await.unwrap().matches
    }

    async fn export(&self, address: &str, match_ids: &[String]) -> ExportCustomerResponse {
        let identity = on_any_account(address);
        let match_ids = match_ids.to_vec();
        let export = ExportCustomerRequest { identity, match_ids, ..Default::default() };
        self.admin.call(export).await.unwrap()
    }

    /// Returns the number of erased identities, and that of the erasure's events.
    async fn erase(&self, request: EraseCustomerRequest) -> (u32, usize) {
        let event_types = vec!["customer.erased".to_owned()];
        let list = ListEventsRequest { event_types, ..Default::default() };
        let cursor = self.admin.call(list.clone()).await.unwrap().next_cursor;
        let reason = "requested".to_owned();
        let erased = self.admin.call(EraseCustomerRequest { reason, ..request }).await.unwrap();
        let events = self.admin.call(ListEventsRequest { cursor, ..list }).await.unwrap().events;
        (erased.identities, events.len())
    }

    /// Checks that the export and the erasure of an address cover one ticket, and leave another.
    async fn check_only_reaches(
        &self,
        address: &str,
        match_ids: Vec<String>,
        own: &Ticket,
        other: &Ticket,
    ) {
        let exported = self.export(address, &match_ids).await;
        let ids = exported.conversations.iter().map(|it| it.conversation_id.clone());
        assert_eq!(Vec::from_iter(ids), own.conversation_ids);
        assert!(exported.records_json.contains(&own.subject), "{exported:?}");
        assert!(!format!("{exported:?}").contains(&other.subject), "{exported:?}");

        let identity = on_any_account(address);
        self.erase(EraseCustomerRequest { identity, match_ids, ..Default::default() }).await;
        let left = self.everything().await;
        assert!(!left.contains(&own.subject) && !left.contains(address), "{left}");
        assert!(left.contains(&other.subject), "{left}");
        let supervisor = self.admin.supervisor();
        assert!(supervisor.transcript(&own.conversation_ids[0]).await.is_err());
        supervisor.transcript(&other.conversation_ids[0]).await.unwrap();
    }

    /// Returns what staff can read about all customers, in lowercase.
    async fn everything(&self) -> String {
        let admin = &self.admin;
        let mut text =
            format!("{:?}", admin.call(SearchCustomersRequest::default()).await.unwrap());
        text += &format!(
            "{:?}",
            admin.call(contact::callbacks::v1::ListCallbacksRequest::default()).await
        );
        for ticket in self.tickets().await {
            let get = GetTicketRequest { ticket_id: ticket.ticket_id, ..Default::default() };
            text += &format!("{:?}", admin.call(get).await.unwrap());
            for conversation_id in ticket.conversation_ids {
                let details = admin.call(GetVisitorDetailsRequest { conversation_id }).await;
                text += &format!("{details:?}");
            }
        }
        text.to_lowercase()
    }
}

#[tokio::test(start_paused = true)]
async fn address_is_found_exported_and_erased_however_it_entered() {
    let center = Center::start(641).await;
    let choices =
        |covered| if covered == Covered::IfChosen { &[true, false][..] } else { &[false] };
    let cases = WAYS.iter().flat_map(|(way, covered)| {
        choices(*covered).iter().map(move |is_chosen| (*way, *covered, *is_chosen))
    });
    for (number, (way, covered, is_chosen)) in (10..).zip(cases) {
        let case = format!("{way:?}, chosen: {is_chosen}");
        let address = match way {
            Way::Messenger | Way::Callback => format!("+120255501{number}"),
            _ => format!("person{number}@example.com"),
        };
        let text = format!("secret{number}");
        center.enter(way, &address, &text).await;
        assert_eq!(center.search(&address.to_uppercase()).await, 1, "{case}");

        let [found] = <[_; 1]>::try_from(center.matches(&address).await).expect(&case);
        assert_eq!(found.confirmed, covered != Covered::IfChosen, "{case}");
        let match_ids = Vec::from_iter(is_chosen.then_some(found.match_id));
        let is_covered = covered == Covered::Always || is_chosen;
        let exported = format!("{:?}", center.export(&address, &match_ids).await);
        assert_eq!(exported.contains(&text), is_covered, "{case}: {exported}");

        let identity = on_any_account(&address);
        let erase = EraseCustomerRequest { identity, match_ids, ..Default::default() };
        let (_, events) = center.erase(erase).await;
        let left = center.everything().await;
        assert!(!left.contains(&address), "{case}: {left}");
        assert_eq!(left.contains(&text), !is_covered, "{case}: {left}");
        assert_eq!(center.search(&address).await, 0, "{case}");
        assert!(events > 0, "{case}");
    }
    center.dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn profile_reaches_the_form_that_confirmed_its_address_and_no_other() {
    const JO: &str = "jo@example.com";
    let center = Center::start(642).await;
    let admin = &center.admin;
    center.mail(JO, &[], "by-mail").await;
    let browser = center.visitor().await;
    center.leave_message(&browser, JO, "by-form").await;
    center.confirm(&browser, JO).await;
    let stranger = center.visitor().await;
    center.leave_message(&stranger, JO, "by-stranger").await;

    let has_profile =
        async || Some(center.matches(JO).await).filter(|all| !all[0].customer_id.is_empty());
    let matches = until("the sender has a profile", has_profile).await;
    let listed = matches.iter().map(|it| (it.tickets[0].subject.as_str(), it.confirmed));
    let expected = [("by-mail", true), ("by-form", true), ("by-stranger", false)];
    assert_eq!(Vec::from_iter(listed), expected);

    // The visitor does not lead to the mail.
    let identity = matches[1].identities.first().cloned().unwrap();
    let identity = Some(IdentityKey { account: identity.account, address: identity.address });
    let customer_id = matches[1].customer_id.clone();
    let identity = identity.filter(|_| customer_id.is_empty());
    let of_visitor =
        admin.call(ListCustomerMatchesRequest { customer_id, identity }).await.unwrap();
    assert_eq!(of_visitor.matches.len(), 1);

    let erase = EraseCustomerRequest {
        customer_id: matches[0].customer_id.clone(),
        reason: "requested".to_owned(),
        ..Default::default()
    };
    let mistyped = EraseCustomerRequest { match_ids: vec!["0f".to_owned()], ..erase.clone() };
    assert_eq!(admin.call(mistyped).await.unwrap_err().reason, ErrorReason::FieldInvalid);
    assert_eq!(center.erase(erase).await, (2, 2));
    let [left] = <[_; 1]>::try_from(center.tickets().await).unwrap();
    assert_eq!((left.subject.as_str(), left.reply_email.as_str()), ("by-stranger", ""));
    center.dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn opt_out_is_exported_and_outlasts_the_erasure_however_the_number_returns() {
    const NUMBER: &str = "+12025550150";
    const TYPED: &str = "+1 (202) 555-0150";
    let center = Center::start(644).await;
    center.enter(Way::Messenger, NUMBER, "hello").await;
    assert_ne!(center.write_to(TYPED).await, ReplyState::Failed);
    center.message(NUMBER, "STOP").await;
    let has_opt_out = async || {
        center.export(TYPED, &[]).await.records_json.contains("channel_opt_out").then_some(())
    };
    until("the opt-out is exported", has_opt_out).await;

    for way in [Way::TicketByStaff, Way::Import, Way::Messenger, Way::Callback] {
        let identity = on_any_account(TYPED);
        center.erase(EraseCustomerRequest { identity, ..Default::default() }).await;
        match way {
            // The message below is such a ticket.
            Way::TicketByStaff => {}
            Way::Import => {
                let csv = format!("identity.{MESSENGER}\n{TYPED}\n");
                let import = ImportCustomersRequest { csv, ..Default::default() };
                assert_eq!(center.admin.call(import).await.unwrap().created, 1);
            }
            _ => center.enter(way, NUMBER, &format!("{way:?}")).await,
        }
        assert_eq!(center.write_to(TYPED).await, ReplyState::Failed, "{way:?}");
    }
    center.dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn export_sets_notes_and_other_peoples_mail_apart() {
    const JO: &str = "jo@example.com";
    let center = Center::start(643).await;
    let admin = &center.admin;
    let ticket_id = center.mail(JO, &[OTHER], "own-words").await.ticket_id;
    let answer = SendSimulatedMessageRequest {
        account: MAILBOX.to_owned(),
        address: OTHER.to_owned(),
        cc: vec![JO.to_owned()],
        text: "other-words".to_owned(),
        in_reply_to: center.mailbox(JO).await.remove(0).mail.unwrap().message_id,
        ..Default::default()
    };
    admin.call(answer).await.unwrap();
    let get = GetTicketRequest { ticket_id: ticket_id.clone(), ..Default::default() };
    let has_answer = async || {
        format!("{:?}", admin.call(get.clone()).await).contains("other-words").then_some(())
    };
    until("the answer joins the ticket", has_answer).await;
    let comment = Some(NewComment { text: "staff-words".to_owned(), ..Default::default() });
    admin.call(UpdateTicketRequest { ticket_id, comment, ..Default::default() }).await.unwrap();

    let exported = center.export(JO, &[]).await;
    let words =
        |json: &str| ["own-words\"", "other-words", "staff-words"].map(|it| json.contains(it));
    assert_eq!(words(&exported.records_json), [true, false, false]);
    assert_eq!(words(&exported.internal_records_json)[1..], [true, true]);

    let id = &exported.conversations[0].conversation_id;
    let mut shown = Vec::new();
    for item in admin.supervisor().transcript(id).await.unwrap().items {
        if let Some(client::api::transcript_item::Content::Message(message)) = item.content
            && !exported.internal_message_ids.contains(&message.request_id)
        {
            shown.push(message.text);
        }
    }
    assert!(shown.concat().contains("own-words"), "{shown:?}");
    assert!(!shown.concat().contains("other-words"), "{shown:?}");

    // The other person's export has their mail, and nothing else of the ticket.
    let of_other = center.export(OTHER, &[]).await.records_json;
    assert!(of_other.contains("other-words") && !of_other.contains("staff-words"), "{of_other}");
    center.dev.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn request_in_a_shared_browser_or_from_a_form_belongs_to_its_address() {
    const JO: &str = "jo@example.com";
    const SAM: &str = "sam@example.com";
    let center = Center::start(645).await;
    let browser = center.visitor().await;
    center.leave_message(&browser, JO, "from-jo").await;
    center.confirm(&browser, JO).await;
    let of_jo = center.ticket("from-jo").await;
    let end = EndConversationRequest {
        conversation_id: of_jo.conversation_ids[0].clone(),
        supervisor: "mia".to_owned(),
        reason: "done".to_owned(),
        ..Default::default()
    };
    center.admin.call(end).await.unwrap();
    center.leave_message(&browser, OTHER, "from-other").await;
    center.confirm(&browser, OTHER).await;
    let of_other = center.ticket("from-other").await;
    let [found] = <[_; 1]>::try_from(center.matches(JO).await).unwrap();
    assert!(found.confirmed && found.single_request);
    center.check_only_reaches(JO, Vec::new(), &of_jo, &of_other).await;
    let exported = format!("{:?}", center.export(OTHER, &[]).await);
    assert!(!exported.contains("from-jo"), "the browser's profile has Jo's name: {exported}");

    // Anyone can put any address in `Reply-To`, so the admin chooses.
    let of_sam = center.form_mail(SAM, "form-of-sam").await;
    let of_other = center.form_mail(OTHER, "form-of-other").await;
    assert!(!center.export(SAM, &[]).await.records_json.contains("form-of-sam"));
    let unconfirmed = center.matches(SAM).await.into_iter().filter(|found| !found.confirmed);
    let match_ids = unconfirmed.map(|found| found.match_id).collect();
    center.check_only_reaches(SAM, match_ids, &of_sam, &of_other).await;

    // A request that is left out loses the address, and its ticket's ID then names it.
    let of_lee = center.form_mail("lee@example.com", "form-of-lee").await;
    let identity = on_any_account("lee@example.com");
    center.erase(EraseCustomerRequest { identity, ..Default::default() }).await;
    center.check_only_reaches(&of_lee.ticket_id, Vec::new(), &of_lee, &of_other).await;

    // The audit log has one target for an address, however it is typed.
    let identity = on_any_account("\u{200b}Kim@example.com\u{a0}");
    center.erase(EraseCustomerRequest { identity, ..Default::default() }).await;
    let target = identity_id("", "kim@example.com");
    let list = ListAuditEntriesRequest { target, ..Default::default() };
    assert!(!center.admin.call(list).await.unwrap().entries.is_empty());
    center.dev.shutdown().await;
}
