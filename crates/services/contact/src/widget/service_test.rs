//! Tests for `WidgetService`, with a fake engine.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use kit::redaction::Secrets;
use kit::testing::FixedStaff;
use kit::{DataSubject, Entity as _, Order, PersonalData as _, Redaction, Scan, Transaction};
use ports::Consents as _;
use ports::requests::errors::{quorum_lost, refusal};
use ports::requests::methods::Handlers;
use proto_api::rpc::Rpc;
use proto_api::v1::{self as api, ErrorReason, Refusal, Role};
use service_testkit::{SAMPLE_ROUTING, TestNode, root_as};
use tickets::testing::Neighbors;
use types::version::{FIRST_VERSION, VERSION_11};

use crate::widget::availability::with_default_title;
use crate::widget::pre_chat_test::{appearance, form};
use crate::widget::stored::Visitor;
use crate::widget::{Widgets, register, v1};

const ACCOUNT: &str = "web-de";
/// The only conversation that the caller may read.
const OWN: &str = "c1-1";

struct Fixture {
    node: TestNode,
    widgets: Arc<Widgets>,
}

/// Declares an engine that lists the queues once, and then loses its quorum.
fn engine(handlers: &mut Handlers<AtomicUsize>) {
    handlers.add::<api::ListQueuesRequest>(|calls, _, _| {
        // The only ready agent takes mail, and no chats.
        let part = |channel: &str| api::QueuePartView {
            channel: channel.to_owned(),
            has_ready_agent: channel == "email",
            ..api::QueuePartView::default()
        };
        let queue = api::QueueView {
            queue: "account-de".to_owned(),
            staffing: Some(api::QueueStaffing { ready: 1, ..api::QueueStaffing::default() }),
            parts: vec![part("email"), part("web")],
            ..api::QueueView::default()
        };
        let listing =
            api::ListQueuesResponse { queues: vec![queue], ..api::ListQueuesResponse::default() };
        let is_first = calls.fetch_add(1, Ordering::Relaxed) == 0;
        Box::pin(async move { is_first.then_some(listing).ok_or_else(quorum_lost) })
    });
    handlers.add::<api::GetTranscriptRequest>(|_, request, _| {
        Box::pin(async {
            let mut found: api::GetTranscriptResponse = read(&request.conversation_id).await?;
            found.conversation.get_or_insert_default().account = ACCOUNT.to_owned();
            Ok(found)
        })
    });
    handlers.add::<api::SupervisorServiceGetTranscriptRequest>(|_, request, _| {
        let conversation = Some(api::ConversationSummary {
            conversation_id: request.conversation_id.clone(),
            account: ACCOUNT.to_owned(),
            customer: "jo".to_owned(),
            ..Default::default()
        });
        Box::pin(async {
            Ok(api::SupervisorServiceGetTranscriptResponse { conversation, ..Default::default() })
        })
    });
    handlers.add::<api::GetConversationRequest>(|_, request, _| {
        Box::pin(async {
            let conversation = Some(read(&request.conversation_id).await?);
            Ok(api::GetConversationResponse { conversation, ..Default::default() })
        })
    });
}

async fn read<R: Default>(id: &str) -> Result<R, Refusal> {
    let hidden = || refusal(ErrorReason::ConversationNotFound, "not found");
    (id == OWN).then(R::default).ok_or_else(hidden)
}

impl Fixture {
    fn new() -> Self {
        let mut node = TestNode::with_routing(SAMPLE_ROUTING);
        node.serve_engine(&[engine], AtomicUsize::new(0));
        let staff = Arc::new(FixedStaff(&[]));
        let lower =
            Neighbors::start(&node.context, &mut node.registry, &node.memory, staff.clone());
        let deps = crate::testing::deps(&node.context, &mut node.registry, &lower, staff);
        let widgets = register(&node.context, &mut node.registry, &deps);
        Self { node, widgets }
    }

    async fn call<R: Rpc>(&self, request: R) -> Result<R::Response, ErrorReason> {
        self.node.try_as(root_as(Role::Admin), request).await
    }

    async fn enable(&self, account: &str, origin: &str) -> Result<(), ErrorReason> {
        let request = v1::SetWidgetSettingsRequest {
            request_id: self.widgets.context.env.random.uuid(),
            account: account.to_owned(),
            settings: Some(v1::WidgetSettings {
                enabled: true,
                allowed_origins: vec![origin.to_owned()],
                appearance: Some(appearance()),
                ..v1::WidgetSettings::default()
            }),
            revision: 0,
        };
        self.call(request).await.map(drop)
    }

    async fn availability(&self) -> Result<v1::Availability, ErrorReason> {
        let account = ACCOUNT.to_owned();
        let widget = self.call(v1::GetWidgetRequest { account }).await?;
        Ok(widget.availability())
    }
}

#[tokio::test(start_paused = true)]
async fn settings_need_an_account_valid_origins_and_the_current_revision() {
    let fixture = Fixture::new();
    let origin = "https://a.example";
    let unknown = fixture.enable("unknown", origin).await;
    assert_eq!(unknown, Err(ErrorReason::AccountNotFound));
    let injected = fixture.enable(ACCOUNT, "https://a.example; script-src *").await;
    assert_eq!(injected, Err(ErrorReason::FieldInvalid));
    fixture.enable(ACCOUNT, "https://A.example/help/").await.unwrap();
    let stale = fixture.enable(ACCOUNT, "https://b.example").await;
    assert_eq!(stale, Err(ErrorReason::Conflict));
    assert_eq!(fixture.widgets.allowed_origins(ACCOUNT).unwrap(), [origin]);
}

#[tokio::test(start_paused = true)]
async fn availability_is_cached_and_unknown_without_a_quorum() {
    let fixture = Fixture::new();
    assert_eq!(fixture.availability().await, Err(ErrorReason::AccountNotFound));
    fixture.enable(ACCOUNT, "https://a.example").await.unwrap();
    for _ in 0..2 {
        assert_eq!(fixture.availability().await, Ok(v1::Availability::Away));
    }
    tokio::time::advance(Duration::from_secs(2)).await;
    assert_eq!(fixture.availability().await, Ok(v1::Availability::Unspecified));
}

#[tokio::test(start_paused = true)]
async fn visitor_details_need_access_to_the_conversation() {
    let fixture = Fixture::new();
    let set = |id: &str| v1::SetVisitorDetailsRequest {
        request_id: id.to_owned(),
        conversation_id: id.to_owned(),
        details: Some(v1::VisitorDetails {
            page_url: "https://ada:secret@a.example/cart?token=1#top".to_owned(),
            ..v1::VisitorDetails::default()
        }),
    };
    let get = |id: &str| v1::GetVisitorDetailsRequest { conversation_id: id.to_owned() };
    let hidden = Some(ErrorReason::ConversationNotFound);
    assert_eq!(fixture.call(set("c1-2")).await.err(), hidden);
    assert_eq!(fixture.call(get("c1-2")).await.err(), hidden);
    fixture.call(set(OWN)).await.unwrap();
    let details = fixture.call(get(OWN)).await.unwrap().details.unwrap();
    assert_eq!(details.page_url, "https://a.example/cart");
}

#[tokio::test(start_paused = true)]
async fn later_page_keeps_the_address_and_a_path_in_its_fragment() {
    let fixture = Fixture::new();
    for (email, page) in [("ada@a.example", "/"), ("", "/app#/cart?token=1")] {
        let request = v1::SetVisitorDetailsRequest {
            request_id: fixture.widgets.context.env.random.uuid(),
            conversation_id: OWN.to_owned(),
            details: Some(v1::VisitorDetails {
                email: email.to_owned(),
                page_url: format!("https://a.example{page}"),
                ..v1::VisitorDetails::default()
            }),
        };
        fixture.call(request).await.unwrap();
    }
    let get = v1::GetVisitorDetailsRequest { conversation_id: OWN.to_owned() };
    let details = fixture.call(get).await.unwrap().details.unwrap();
    assert_eq!(details.email, "ada@a.example");
    assert_eq!(details.page_url, "https://a.example/app#/cart");
}

#[tokio::test(start_paused = true)]
async fn pre_chat_form_is_checked_kept_exported_and_erased() {
    let fixture = Fixture::new();
    fixture.enable(ACCOUNT, "https://a.example").await.unwrap();
    let set = |form: Option<v1::PreChatForm>| v1::SetVisitorDetailsRequest {
        request_id: fixture.widgets.context.env.random.uuid(),
        conversation_id: OWN.to_owned(),
        details: Some(v1::VisitorDetails { form, ..v1::VisitorDetails::default() }),
    };
    let without_consent = fixture.call(set(Some(form(&[("Order", "42")], "")))).await;
    assert_eq!(without_consent.err(), Some(ErrorReason::FieldInvalid));
    fixture.call(set(Some(form(&[("Order", "4711")], "I agree")))).await.unwrap();
    fixture.call(set(None)).await.unwrap();

    let subject = DataSubject { conversation_ids: vec![OWN.to_owned()], ..DataSubject::default() };
    let exported = fixture.widgets.export(&subject).await.unwrap();
    assert_eq!(exported[0].1["form"]["answers"][0]["value"], "4711");
    assert_eq!(exported[0].1["form"]["consent"], "I agree");
    let secrets = Secrets::new(&["4711".to_owned()]);
    fixture.widgets.redact(&subject, &Redaction { secrets, ..Redaction::default() }).await.unwrap();
    let exported = fixture.widgets.export(&subject).await.unwrap();
    assert_eq!(exported[0].1["form"]["answers"][0]["value"], "███");
    fixture.widgets.erase(&subject).await.unwrap();
    let get = v1::GetVisitorDetailsRequest { conversation_id: OWN.to_owned() };
    assert_eq!(fixture.call(get).await.unwrap().details, None);
}

#[tokio::test(start_paused = true)]
async fn conversation_needs_the_current_consent_which_later_answers_keep() {
    let fixture = Fixture::new();
    let widgets = &fixture.widgets;
    assert_eq!(widgets.check(ACCOUNT, ""), Ok(false));
    fixture.enable(ACCOUNT, "https://a.example").await.unwrap();
    for text in ["", "An earlier text"] {
        assert_eq!(widgets.check(ACCOUNT, text).unwrap_err().metadata["field"], "consent");
    }
    assert_eq!(widgets.check(ACCOUNT, "I agree"), Ok(true));
    widgets.record(ACCOUNT, OWN, "I agree").await.unwrap();

    let details =
        v1::VisitorDetails { form: Some(form(&[("Order", "42")], "")), ..Default::default() };
    let set = v1::SetVisitorDetailsRequest {
        request_id: "answers".to_owned(),
        conversation_id: OWN.to_owned(),
        details: Some(details),
    };
    fixture.call(set).await.unwrap();
    let get = v1::GetVisitorDetailsRequest { conversation_id: OWN.to_owned() };
    let stored = fixture.call(get).await.unwrap().details.unwrap().form.unwrap();
    assert_eq!((&*stored.consent, &*stored.answers[0].value), ("I agree", "42"));
}

#[test]
fn widget_without_a_title_has_the_name_of_the_company() {
    let named = with_default_title(v1::WidgetAppearance::default(), "Tea Shop".to_owned());
    assert_eq!(named.texts["en"].title, "Tea Shop");
    assert_eq!(with_default_title(named.clone(), "Larkway".to_owned()), named);
}

#[tokio::test(start_paused = true)]
async fn title_that_repeats_the_company_gives_way_to_its_new_name() {
    let fixture = Fixture::new();
    for (account, title) in [(ACCOUNT, "Tea Shop"), ("web-cn", "Larkway")] {
        let appearance = with_default_title(v1::WidgetAppearance::default(), title.to_owned());
        let settings = v1::WidgetSettings { appearance: Some(appearance), ..Default::default() };
        let request = v1::SetWidgetSettingsRequest {
            request_id: account.to_owned(),
            account: account.to_owned(),
            settings: Some(settings),
            revision: 0,
        };
        fixture.call(request).await.unwrap();
    }

    fixture.widgets.context.drop_company_copies("Tea Shop").await.unwrap();
    for (account, title) in [(ACCOUNT, "Tea House"), ("web-cn", "Larkway")] {
        let stored = fixture.widgets.appearance(account).unwrap();
        assert_eq!(with_default_title(stored, "Tea House".to_owned()).texts["en"].title, title);
    }
}

#[tokio::test(start_paused = true)]
async fn help_center_uses_the_preferred_one_of_the_enabled_widgets() {
    let fixture = Fixture::new();
    assert_eq!(fixture.widgets.for_help_center("en"), None);
    fixture.enable("web-cn", "https://a.example").await.unwrap();
    assert_eq!(fixture.widgets.for_help_center("en").unwrap().account, "web-cn");

    let mut appearance = appearance();
    appearance.texts.entry("en".to_owned()).or_default().title = "Larkway".to_owned();
    let settings = v1::WidgetSettings {
        enabled: true,
        help_center: true,
        appearance: Some(appearance),
        ..v1::WidgetSettings::default()
    };
    let request = v1::SetWidgetSettingsRequest {
        request_id: "prefer".to_owned(),
        account: ACCOUNT.to_owned(),
        settings: Some(settings),
        revision: 0,
    };
    fixture.call(request).await.unwrap();
    let chosen = fixture.widgets.for_help_center("de-AT").unwrap();
    assert_eq!(chosen.account, ACCOUNT);
    assert_eq!(chosen.title, "Larkway");
}

/// A visitor's details, without the index key of their address.
#[derive(Clone, PartialEq, prost::Message)]
struct Format10Visitor {
    #[prost(string, tag = "1")]
    conversation_id: String,
    #[prost(string, tag = "2")]
    email: String,
}

kit::entity!(|visitor| Format10Visitor {
    kind: Visitor::KIND,
    id: visitor.conversation_id.clone(),
});

#[tokio::test(start_paused = true)]
async fn address_that_format_10_stored_is_found_before_and_after_it_is_indexed() {
    let fixture = Fixture::new();
    let context = &fixture.node.context;
    *fixture.node.cluster.version.lock() = FIRST_VERSION;
    let mut writes = Transaction::default();
    for number in 1..=1_001 {
        let email = format!("Jo{}@Example.com", number % 1_000);
        writes.put(&Format10Visitor { conversation_id: format!("c1-{number}"), email });
    }
    context.store.commit(1, writes).await.unwrap();
    let found = async || {
        customers::with_address::<Visitor>(context, "jo1@example.com").await.unwrap().len()
    };
    let indexed = async || {
        let scan = Scan::prefix(Visitor::KIND, Order::IndexKey, "");
        context.store.scan_values::<Visitor>(1, scan).await.unwrap().len()
    };

    tokio::time::sleep(Duration::from_secs(70)).await;
    assert_eq!((found().await, indexed().await), (2, 0));

    *fixture.node.cluster.version.lock() = VERSION_11;
    tokio::time::sleep(Duration::from_secs(70)).await;
    assert_eq!((found().await, indexed().await), (2, 1_001));
}
