//! Tests for `KnowledgeService` and the help center, with a fake server of embeddings.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use axum::body::{Body, Bytes, to_bytes};
use axum::http::{Request, StatusCode};
use axum::routing::post;
use contact::widget::v1 as widget;
use files::testing::PNG;
use kit::{AnyJob as _, Entity as _};
use parking_lot::Mutex;
use proto_api::rpc::Rpc;
use proto_api::v1::{ErrorReason, Principal, Refusal};
use serde_json::{Value, json};
use service_testkit::{SAMPLE_ROUTING, TestNode, deref_to_node};
use tickets::testing::Neighbors;
use tower::ServiceExt as _;

use crate::ArticleQuery;
use crate::assist::testing::{ModelServer, Task};
use crate::fixture_test::{Base, STAFF};
use crate::knowledge::markdown::IMAGE_PATH;
use crate::knowledge::stored::{Image, Text};
use crate::knowledge::v1::{self, ArticleAction as Action, ArticleState};
use crate::knowledge::{Knowledge, budget, help, model};

/// The embedding model.
#[derive(Default)]
struct World {
    is_model_down: AtomicBool,
    embedded: Mutex<Vec<String>>,
}

impl World {
    fn embed(&self, request: &[u8]) -> Result<String, StatusCode> {
        let mut request: Value = serde_json::from_slice(request).unwrap();
        let texts: Vec<String> = serde_json::from_value(request["input"].take()).unwrap();
        if self.is_model_down.load(Relaxed) {
            return Err(StatusCode::INTERNAL_SERVER_ERROR);
        }
        if texts.iter().any(|text| text == "Rejected") {
            return Err(StatusCode::BAD_REQUEST);
        }

        self.embedded.lock().extend_from_slice(&texts);
        let data = texts.iter().enumerate().map(|(index, text)| {
            let is_pet = text.contains("ets") || text.contains("ferret");
            let embedding = if is_pet { [1, 0] } else { [0, 1] };
            json!({"index": index, "embedding": embedding})
        });
        Ok(json!({"data": Vec::from_iter(data)}).to_string())
    }
}

struct Fixture {
    node: TestNode,
    service: Arc<Knowledge>,
    world: Arc<World>,
    lower: Neighbors,
}

deref_to_node!(Fixture);

/// Starts the service. No model may receive the data of the account `restricted`.
fn fixture() -> Fixture {
    let mut node = TestNode::with_routing(SAMPLE_ROUTING);
    node.add_account("web", "web", "web-us");
    node.add_account("restricted", "web", "web-de");
    node.restrict_account("restricted", &["fra"]);
    let Base { lower, knowledge, .. } = Base::start(&mut node);
    Fixture { node, service: knowledge, world: Arc::default(), lower }
}

fn image(label: &str) -> Bytes {
    [PNG, label.as_bytes()].concat().into()
}

fn content(title: &str, body: &str) -> v1::ArticleContent {
    v1::ArticleContent { title: title.into(), body: body.into(), ..Default::default() }
}

impl Fixture {
    async fn call<R: Rpc>(&self, user: &str, request: R) -> Result<R::Response, Refusal> {
        self.call_as(STAFF.principal(user), request).await
    }

    /// Saves over `base`, which creates an article if its revision is 0.
    async fn save(
        &self,
        user: &str,
        action: Action,
        base: &v1::Article,
        content: v1::ArticleContent,
    ) -> Result<v1::Article, Refusal> {
        let request = v1::SaveArticleRequest {
            request_id: self.service.context.env.random.uuid(),
            article_id: base.article_id.clone(),
            revision: base.revision,
            content: Some(content),
            slug: base.slug.clone(),
            language: base.language.clone(),
            action: action.into(),
            ..Default::default()
        };
        Ok(self.call(user, request).await?.article.unwrap())
    }

    async fn publish(&self, id: &str, content: v1::ArticleContent) -> v1::Article {
        (self.save("sam", Action::Publish, &new(id), content).await).unwrap()
    }

    async fn change(
        &self,
        user: &str,
        base: &v1::Article,
        action: Action,
    ) -> Result<v1::Article, Refusal> {
        let request = v1::ChangeArticleRequest {
            request_id: self.service.context.env.random.uuid(),
            article_id: base.article_id.clone(),
            revision: base.revision,
            action: action.into(),
            note: "shorter".into(),
        };
        Ok(self.call(user, request).await?.article.unwrap())
    }

    async fn get(&self, id: &str, version: u32) -> Result<v1::GetArticleResponse, Refusal> {
        let article_id = id.to_owned();
        (self.call("mia", v1::GetArticleRequest { article_id, version })).await
    }

    /// Returns the titles that the bot finds.
    async fn ask(&self, account: &str, language: &str, text: &str) -> Vec<String> {
        let query = ArticleQuery {
            account: account.into(),
            customer: "ann".into(),
            language: language.into(),
            text: text.into(),
            previous: String::new(),
            limit: 5,
            record_miss: true,
        };
        let found = self.service.search_public(&query).await.unwrap();
        found.into_iter().map(|article| article.title).collect()
    }

    async fn find(&self, text: &str) -> Vec<String> {
        self.ask("web", "en", text).await
    }

    /// Returns the status and the body of a response from the help center.
    async fn fetch(&self, method: &str, path: &str, host: u8) -> (u16, String) {
        let from = listener::RemoteAddress(SocketAddr::from(([192, 0, 2, host], 1)));
        let request = Request::builder().method(method).uri(path).extension(from);
        let forged = self.service.context.env.random.next_u64() as u8;
        let request = request.header("x-forwarded-for", format!("10.0.0.{forged}"));
        let router = help::router(self.service.clone());
        let response = router.oneshot(request.body(Body::empty()).unwrap()).await;
        let (head, body) = response.unwrap().into_parts();
        assert!(head.headers.contains_key("content-security-policy"));
        let body = to_bytes(body, usize::MAX).await.unwrap();
        (head.status.as_u16(), String::from_utf8_lossy(&body).into())
    }

    async fn page(&self, path: &str) -> (u16, String) {
        self.fetch("GET", path, 1).await
    }

    /// Adds an endpoint with an embedding model, which works for as long as the result is kept.
    async fn add_model(&self) -> ModelServer {
        let world = self.world.clone();
        let embed = move |body: Bytes| std::future::ready(world.embed(&body));
        let router = axum::Router::new().route("/embeddings", post(embed));
        let server = ModelServer::start(&self.context.env, router).await.unwrap();
        server.connect(&self.memory, Task::Embedding);
        server
    }

    fn count(&self, kind: &str) -> u64 {
        let records = self.service.context.store.local_control();
        records.0.usage_of(kind).records
    }
}

fn new(id: &str) -> v1::Article {
    let (slug, language) = model::split_id(id);
    v1::Article { slug: slug.into(), language: language.into(), ..Default::default() }
}

fn reason<T: std::fmt::Debug>(result: Result<T, Refusal>) -> ErrorReason {
    result.unwrap_err().reason()
}

#[tokio::test(start_paused = true)]
async fn agent_contributes_and_readers_see_only_what_a_supervisor_has_published() {
    let fixture = fixture();
    let first = content("Lost bags", "Go to the desk.");
    let direct = (fixture.save("mia", Action::Publish, &new(".en"), first.clone())).await;
    assert_eq!(reason(direct), ErrorReason::PermissionDenied);
    let draft = (fixture.save("mia", Action::Submit, &new(".en"), first).await).unwrap();
    assert_eq!((&*draft.article_id, draft.state()), ("lost-bags.en", ArticleState::InReview));
    assert_eq!(fixture.find("lost bag").await, [""; 0]);
    let returned = fixture.change("sam", &draft, Action::Return).await.unwrap();
    assert_eq!((&*returned.review_note, returned.state()), ("shorter", ArticleState::Draft));
    let live = fixture.change("sam", &returned, Action::Publish).await.unwrap();
    assert_eq!(live.url, "https://fra.example.com/help/en/lost-bags");

    let second = content("Missing bags", "Call us.");
    let edited = (fixture.save("mia", Action::Unspecified, &live, second).await).unwrap();
    assert_eq!(fixture.find("bag").await, ["Lost bags"]);
    let foreign = fixture.change("noah", &edited, Action::Discard).await;
    assert_eq!(reason(foreign), ErrorReason::PermissionDenied);
    let live = fixture.change("mia", &edited, Action::Discard).await.unwrap();
    assert_eq!((&*live.title, live.state()), ("Lost bags", ArticleState::Published));
    let withdrawn = fixture.change("sam", &live, Action::Unpublish).await.unwrap();
    assert_eq!(fixture.find("bag").await, [""; 0]);
    assert_eq!(fixture.get("lost-bags.en", 0).await.unwrap().text, "Go to the desk.");
    let again = fixture.change("sam", &withdrawn, Action::Publish).await.unwrap();
    assert_eq!((again.published_version, fixture.find("bag").await.len()), (2, 1));

    let records = fixture.service.context.store.local_control().0;
    let events = Vec::from_iter(records.events_after(0));
    let kinds = Vec::from_iter(events.iter().map(|entry| &entry.event.kind[8..]));
    assert_eq!(kinds, ["submitted", "published", "unpublished", "published"]);
}

#[tokio::test(start_paused = true)]
async fn stale_and_invalid_edits_change_nothing() {
    let fixture = fixture();
    let read = fixture.publish("a.en", content("A", "one")).await;
    fixture.save("mia", Action::Unspecified, &read, content("A", "two")).await.unwrap();
    let stale = fixture.save("mia", Action::Unspecified, &read, content("A", "three")).await;
    assert_eq!(reason(stale), ErrorReason::Conflict);
    assert_eq!(reason(fixture.change("sam", &read, Action::Publish).await), ErrorReason::Conflict);
    let twice = fixture.save("mia", Action::Unspecified, &new("a.EN"), content("A", "four")).await;
    assert_eq!(reason(twice), ErrorReason::AlreadyExists);
    let unknown_image = format!("![](/help/images/{})", "a".repeat(64));
    for (id, title, body) in [
        ("b.en", " ", "text"),
        ("b.en", "B", ""),
        ("b.en", "B", &*unknown_image),
        ("b.en", "B", &*"*a* ".repeat(10_000)),
        ("B/.en", "B", "text"),
        ("b.english!", "B", "text"),
    ] {
        let refused =
            fixture.save("mia", Action::Unspecified, &new(id), content(title, body)).await;
        assert_eq!(reason(refused), ErrorReason::FieldInvalid, "{id}");
    }
    assert_eq!(fixture.get("a.en", 0).await.unwrap().text, "two");
    assert_eq!(fixture.count(Text::KIND), 2);
}

#[tokio::test(start_paused = true)]
async fn history_is_bounded_and_deleted_with_its_article() {
    let fixture = fixture();
    let mut article = new("a.en");
    for version in 1..=12 {
        let text = content("A", &format!("text {version}"));
        article = (fixture.save("sam", Action::Publish, &article, text).await).unwrap();
    }
    assert_eq!(fixture.get("a.en", 3).await.unwrap().text, "text 3");
    assert_eq!(reason(fixture.get("a.en", 2).await), ErrorReason::NotFound);
    assert_eq!(fixture.find("text").await, ["A"]);
    let delete = v1::DeleteArticleRequest {
        request_id: "d".into(),
        article_id: article.article_id,
        revision: article.revision,
    };
    fixture.call("sam", delete).await.unwrap();
    assert_eq!((fixture.count(Text::KIND), fixture.find("text").await.len()), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn customers_never_see_internal_articles_and_search_needs_no_quorum() {
    let fixture = fixture();
    let mut secret = content("Voucher limits", "Secret voucher rules.");
    fixture.publish("terms.en", content("Voucher terms", "A year.")).await;
    let leaked = fixture.publish("limits.en", secret.clone()).await;
    assert_eq!(fixture.find("voucher").await.len(), 2);
    secret.internal = true;
    (fixture.save("sam", Action::Publish, &leaked, secret).await).unwrap();
    (fixture.memory.groups.iter()).for_each(|group| group.set_quorum(false));

    assert_eq!(fixture.find("secret voucher limits").await, ["Voucher terms"]);
    assert_eq!(fixture.page("/help/en/limits").await.0, 404);
    for path in ["/help", "/help/en?q=voucher", "/help/en?category="] {
        let (status, page) = fixture.page(path).await;
        assert!(status == 200 && page.contains("Voucher terms") && !page.contains("limits"));
    }
    let search = v1::SearchArticlesRequest { query: "voucher limits".into(), ..Default::default() };
    let first = fixture.call("mia", search).await.unwrap().hits.remove(0).article;
    assert_eq!(first.map(|article| (article.internal, article.url)), Some((true, String::new())));
}

#[tokio::test(start_paused = true)]
async fn translations_are_one_result_in_the_language_of_the_question_or_the_reader() {
    let fixture = fixture();
    fixture.publish("bags.en", content("Lost bags", "Report them.")).await;
    fixture.publish("bags.zh-Hans", content("行李遗失", "请登记。")).await;
    fixture.publish("bags.zh-Hant", content("行李遺失", "請登記。")).await;
    assert_eq!(fixture.ask("web", "zh-TW", "行李遗失").await, ["行李遺失"]);
    assert_eq!(fixture.ask("web", "zh-CN", "行李遺失").await, ["行李遗失"]);
    assert_eq!(fixture.ask("web", "zh-CN", "lost bag").await, ["Lost bags"]);
    let list = async |page_token| {
        let request = v1::ListArticlesRequest { page_size: 2, page_token, ..Default::default() };
        fixture.call("mia", request).await.unwrap()
    };
    let last = list(list(String::new()).await.next_page_token).await;
    assert_eq!((last.articles.len(), &*last.next_page_token), (1, ""));
}

#[tokio::test(start_paused = true)]
async fn help_center_has_the_name_logo_and_contact_form_of_its_widget() {
    let fixture = fixture();
    fixture.publish("contact.en", content("Our addresses", "Write to us.")).await;
    assert!(!fixture.page("/help").await.1.contains("/help/contact"));
    assert_eq!(fixture.page("/help/contact/en").await.0, 404);

    let texts = widget::WidgetTexts { title: "<b>Lark & Way".into(), ..Default::default() };
    let appearance = widget::WidgetAppearance {
        logo: "data:image/png;base64,AAAA".into(),
        texts: [("en".to_owned(), texts)].into(),
        ..Default::default()
    };
    let settings = widget::WidgetSettings {
        enabled: true,
        appearance: Some(appearance),
        ..Default::default()
    };
    let enable = widget::SetWidgetSettingsRequest {
        account: "web".into(),
        settings: Some(settings),
        ..Default::default()
    };
    fixture.node.call(enable).await.unwrap();
    let (_, article) = fixture.page("/help/en/contact").await;
    assert!(article.contains("<title>Our addresses · &lt;b&gt;Lark &amp; Way</title>"));
    assert!(article.contains(r#"<img src="data:image/png;base64,AAAA""#));
    assert!(article.contains("/help/requests/en") && !article.contains("<script"));
    let (_, form) = fixture.page("/help/contact/ar-EG").await;
    assert!(form.contains(r#"<html lang="ar" dir="rtl">"#), "{form}");
    assert!(form.contains(r#"data-account="web" data-view="contact""#), "{form}");
}

#[tokio::test(start_paused = true)]
async fn article_address_finds_the_closest_variant_of_its_language() {
    let fixture = fixture();
    fixture.publish("41.en-US", content("Returns", "Send it back.")).await;
    fixture.publish("41.zh-CN", content("退货", "请寄回。")).await;
    for (tag, title) in [("en", "Returns"), ("en-us", "Returns"), ("zh-Hans", "退货")] {
        let (status, page) = fixture.page(&format!("/help/{tag}/41")).await;
        assert!(status == 200 && page.contains(&format!("<h1>{title}</h1>")), "{tag}");
        assert!(page.contains(">English (US)</a>"), "{page}");
    }
    assert_eq!(fixture.page("/help/de/41").await.0, 404);
}

#[tokio::test(start_paused = true)]
async fn help_center_escapes_what_authors_and_readers_write() {
    let fixture = fixture();
    let attack = "\"><script>x</script>";
    let mut hostile = content(attack, &format!("{attack} [a](https://a.test/\"><script>)"));
    hostile.category = attack.into();
    fixture.publish("a.de", hostile).await;
    let encoded = "%22%3E%3Cscript%3Ex%3C/script%3E";
    for path in ["", "/de/a", &format!("/de?q={encoded}"), &format!("/de?category={encoded}")] {
        let (status, page) = fixture.page(&format!("/help{path}")).await;
        assert!(status == 200 && page.contains("&lt;script") && !page.contains("<script"));
        assert!(page.contains("Hilfe-Center"));
    }
    assert_eq!(fixture.page(&format!("/help/{encoded}")).await.0, 404);
}

#[tokio::test(start_paused = true)]
async fn votes_count_once_for_each_address_and_cannot_flood_the_store() {
    let fixture = fixture();
    let article = fixture.publish("a.en", content("A", "text")).await;
    let vote = async |answer, host| {
        let path = format!("/help/en/a?helpful={answer}");
        fixture.fetch("POST", &path, host).await.0
    };
    for answer in ["no", "yes", "yes"] {
        assert_eq!(vote(answer, 0).await, 303);
    }
    for host in 1..=budget::BURST as u8 - 2 {
        assert_eq!(vote("no", host).await, 303);
    }
    assert_eq!(vote("no", 200).await, 429);
    let now = fixture.get("a.en", 0).await.unwrap().article.unwrap();
    assert_eq!((now.helpful_votes, now.unhelpful_votes), (1, budget::BURST - 2));
    assert_eq!(now.revision, article.revision);
}

#[tokio::test(start_paused = true)]
async fn failed_searches_are_masked_counted_and_limited_to_the_supervisor() {
    let fixture = fixture();
    fixture.publish("a.en", content("Lost bags", "Report them.")).await;
    for text in ["Visa for ann@a.test?", "visa  for AB1234", "lost bags", "12345"] {
        fixture.find(text).await;
    }
    let list = v1::ListFailedSearchesRequest {};
    let searches = fixture.call("sam", list).await.unwrap().groups.remove(0).searches;
    assert_eq!(
        Vec::from_iter(searches.iter().map(|search| (&*search.query, search.count))),
        [("visa for …", 2)]
    );
    let limited = Principal { sites: vec!["sha".into()], ..STAFF.principal("sam") };
    assert_eq!(fixture.call_as(limited, list).await.unwrap().groups, []);
}

#[tokio::test(start_paused = true)]
async fn unanswered_questions_are_grouped_until_they_are_dismissed() {
    let fixture = fixture();
    for text in ["wheelchair", "wheelchair", "visa for japan", "japan visa", "japan visa rules"] {
        fixture.find(text).await;
    }
    fixture.publish("a.en", content("Visa rules for Japan", "Ask the embassy.")).await;
    let list = async || {
        let listed = fixture.call("sam", v1::ListFailedSearchesRequest {}).await.unwrap();
        listed.groups
    };
    let groups = list().await;
    let summary = groups.iter().map(|group| (group.count, group.nearest_article_id.as_str()));
    assert_eq!(Vec::from_iter(summary), [(3, "a.en"), (2, "")]);
    let queries = groups[0].searches.iter().map(|search| search.query.clone()).collect();
    let dismiss = v1::DismissFailedSearchesRequest { queries };
    let limited = Principal { sites: vec!["sha".into()], ..STAFF.principal("sam") };
    fixture.call_as(limited, dismiss.clone()).await.unwrap();
    assert_eq!(list().await, groups);
    fixture.call("sam", dismiss).await.unwrap();
    assert_eq!(list().await, groups[1..]);
}

#[tokio::test(start_paused = true)]
async fn a_question_with_a_rejected_answer_is_counted_once() {
    let fixture = fixture();
    fixture.publish("a.en", content("Lost bags", "Report them.")).await;
    for text in ["lost bags", "visa"] {
        fixture.find(text).await;
        let query = ArticleQuery {
            account: "web".to_owned(),
            customer: "ann".to_owned(),
            text: text.to_owned(),
            limit: 3,
            ..ArticleQuery::default()
        };
        fixture.service.record_rejection(&query).await;
    }
    let groups = fixture.call("sam", v1::ListFailedSearchesRequest {}).await.unwrap().groups;
    assert_eq!(Vec::from_iter(groups.iter().map(|group| group.count)), [1, 1]);
}

#[tokio::test(start_paused = true)]
async fn failed_search_is_exported_and_erased_with_its_customer() {
    use kit::{Address, DataSubject, PersonalData as _};
    let fixture = fixture();
    fixture.find("Visa for Ann Miller").await;
    let subject = |customer: &str| DataSubject {
        identity: Address { account: "web".to_owned(), customer: customer.to_owned() },
        conversation_ids: Vec::new(),
    };
    fixture.service.erase(&subject("bob")).await.unwrap();
    assert_eq!(fixture.service.export(&subject("ann")).await.unwrap().len(), 1);
    fixture.service.erase(&subject("ann")).await.unwrap();
    let listed = fixture.call("sam", v1::ListFailedSearchesRequest {}).await.unwrap();
    assert_eq!(listed.groups, []);
}

#[tokio::test(start_paused = true)]
async fn images_are_public_only_with_their_article_and_unused_ones_are_deleted() {
    let fixture = fixture();
    let upload = async |label: &str| {
        let request = v1::UploadArticleImageRequest { data: image(label) };
        fixture.call("mia", request).await.unwrap().path
    };
    let used = upload("used").await;
    let _ = upload("unused").await;
    let text = content("A", &format!("![map]({used})"));
    let draft = (fixture.save("mia", Action::Submit, &new("a.en"), text).await).unwrap();
    let signed = &fixture.get("a.en", 0).await.unwrap().markup[0].children[0].url;
    assert_eq!(fixture.page(signed).await, (200, String::from_utf8_lossy(&image("used")).into()));
    assert_eq!(fixture.page(&format!("{used}?signature=00")).await.0, 404);
    fixture.change("sam", &draft, Action::Publish).await.unwrap();
    assert_eq!(fixture.page(&used).await.0, 200);

    let context = &fixture.service.context;
    let sweeper = files::assets::Sweeper::<Image>::new(fixture.lower.files.clone());
    for _ in ["mark", "delete"] {
        let records = context.store.local_control().0;
        for due in Vec::from_iter(records.timers(Image::KIND)) {
            sweeper.fire(&context.store, 0, &due).await.unwrap();
        }
    }
    assert_eq!(fixture.lower.assets(), [used.trim_start_matches(IMAGE_PATH)]);
    assert_eq!(fixture.count(Image::KIND), 1);
}

#[tokio::test(start_paused = true)]
async fn embeddings_find_synonyms_within_residency_and_keywords_remain_when_they_fail() {
    let fixture = fixture();
    fixture.publish("pets.en", content("Pets", "Pets fly too.")).await;
    fixture.publish("bags.en", content("Bags", "Two are free.")).await;
    fixture.publish("pets.zh-Hans", content("宠物 (pets)", "Pets")).await;
    let _model = fixture.add_model().await;
    assert_eq!(fixture.find("ferret").await, [""; 0]);
    drop(fixture.service.cache.embedding.lock().await);
    assert_eq!(fixture.ask("web", "de", "ferret").await, ["Pets"]);
    assert_eq!(fixture.ask("web", "zh", "ferret").await, ["宠物 (pets)"]);

    fixture.world.embedded.lock().clear();
    assert_eq!(fixture.ask("restricted", "en", "ferret").await, [""; 0]);
    fixture.publish("seats.en", content("Seats", "Pick one.")).await;
    assert_eq!(fixture.find("seat").await, ["Seats"]);
    drop(fixture.service.cache.embedding.lock().await);
    assert_eq!(*fixture.world.embedded.lock(), ["Seats", "Pick one."]);
    fixture.world.is_model_down.store(true, Relaxed);
    assert_eq!(fixture.find("bag").await, ["Bags"]);
}

#[tokio::test(start_paused = true)]
async fn internal_articles_are_not_sent_to_the_embedding_endpoint() {
    let fixture = fixture();
    fixture.publish("pets.en", content("Pets", "Pets fly too.")).await;
    let secret = v1::ArticleContent { internal: true, ..content("Limits", "Secret rules.") };
    fixture.publish("limits.en", secret).await;
    let _model = fixture.add_model().await;
    fixture.find("ferret").await;
    drop(fixture.service.cache.embedding.lock().await);
    assert_eq!(*fixture.world.embedded.lock(), ["Pets", "Pets fly too."]);

    let search = v1::SearchArticlesRequest { query: "secret limits".into(), ..Default::default() };
    let mut found = fixture.call("mia", search).await.unwrap();
    assert!(found.semantic);
    assert_eq!(found.hits.remove(0).article.unwrap().title, "Limits");
}

#[tokio::test(start_paused = true)]
async fn saving_a_draft_as_internal_hides_the_article_until_it_is_published_again() {
    let fixture = fixture();
    let public = content("Voucher limits", "Voucher rules.");
    let article = fixture.publish("limits.en", public.clone()).await;
    assert_eq!(fixture.find("voucher").await.len(), 1);

    let secret = v1::ArticleContent { internal: true, ..public.clone() };
    let article = fixture.save("mia", Action::Unspecified, &article, secret).await.unwrap();
    assert_eq!((article.url.as_str(), fixture.page("/help/en/limits").await.0), ("", 404));
    assert_eq!(fixture.find("voucher").await, [""; 0]);

    let article = fixture.save("mia", Action::Unspecified, &article, public).await.unwrap();
    assert_eq!(fixture.page("/help/en/limits").await.0, 404);
    fixture.change("sam", &article, Action::Publish).await.unwrap();
    assert_eq!(fixture.page("/help/en/limits").await.0, 200);
}

#[tokio::test(start_paused = true)]
async fn internal_draft_of_an_earlier_release_hides_the_article() {
    let fixture = fixture();
    fixture.publish("limits.en", content("Voucher limits", "Voucher rules.")).await;
    let store = &fixture.context.store;
    let stored =
        store.existing::<crate::knowledge::stored::Article>(0, "limits.en").await.unwrap().value;
    let mut writes = kit::Transaction::default();
    writes.put(&crate::knowledge::stored::Article { is_internal: true, ..stored });
    store.commit(0, writes).await.unwrap();

    assert_eq!(fixture.page("/help/en/limits").await.0, 404);
    assert!(!fixture.page("/help/en?q=voucher").await.1.contains("limits"));
}

#[tokio::test(start_paused = true)]
async fn a_rejected_article_does_not_disable_semantic_search_and_an_outage_skips_none() {
    let fixture = fixture();
    for title in ["Bags", "Rejected", "Pets"] {
        let id = format!("{}.en", title.to_lowercase());
        fixture.publish(&id, content(title, title)).await;
    }
    let model = fixture.add_model().await;
    for is_down in [true, false] {
        model.connect(&fixture.memory, Task::Embedding);
        fixture.world.is_model_down.store(is_down, Relaxed);
        assert_eq!(fixture.find("ferret").await, [""; 0]);
        drop(fixture.service.cache.embedding.lock().await);
    }
    assert_eq!(fixture.find("ferret").await, ["Pets"]);
    assert!(fixture.find("rejected").await.iter().any(|title| title == "Rejected"));
}

#[tokio::test(start_paused = true)]
async fn slow_images_do_not_delay_pages() {
    let fixture = fixture();
    let upload = v1::UploadArticleImageRequest { data: image("map") };
    let path = fixture.call("mia", upload).await.unwrap().path;
    fixture.publish("a.en", content("A", &format!("![map]({path})"))).await;
    // Reads that are stuck hold all the permits for images.
    let _stuck = fixture.service.budgets.images.take(None, u32::MAX).await;
    let images = futures::future::join_all((0..budget::READS_MAX).map(|_| fixture.page(&path)));
    let page = async {
        tokio::time::sleep(Duration::from_secs(1)).await;
        tokio::time::timeout(Duration::from_secs(1), fixture.page("/help/en/a")).await
    };
    let (images, page) = futures::future::join(images, page).await;
    assert_eq!((images[0].0, page.unwrap().0), (429, 200));
}
