//! Tests of `RegionService`, with a fake engine and the real history.

use std::collections::BTreeMap;
use std::future::ready;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use channels::testing::Neighbors;
use kit::CELL_WAIT;
use kit::testing::FixedStaff;
use parking_lot::Mutex;
use ports::requests::errors::outcome_unknown;
use ports::requests::methods::Handlers;
use proto_api::rpc::Rpc;
use proto_api::v1::{self as api, ConversationState, ErrorReason, Principal, Role};
use service_testkit::{SAMPLE_ROUTING, TestNode, conversation_response, deref_to_node, root_as};

use crate::Regions;
use crate::regions::model_test::profile;
use crate::regions::patience::REFRESH_INTERVAL_MS;
use crate::regions::stored::HoldingCheck;
use crate::regions::v1::{self, RegionProfile};
use crate::testing::start_reporting;

const ACCOUNT: &str = "web-cn";

#[derive(Default)]
struct World {
    conversation: Mutex<api::ConversationSummary>,
    /// The notices by idempotency key.
    notices: Mutex<BTreeMap<String, String>>,
}

fn engine(handlers: &mut Handlers<Arc<World>>) {
    handlers.add::<api::GetConversationRequest>(|world, _, _| {
        conversation_response(Some(world.conversation.lock().clone()))
    });
    // The response to the first attempt is lost.
    handlers.add::<api::PostNoticeRequest>(|world, request, _| {
        let key = request.request_id.clone();
        let text = request.text.clone();
        let earlier = world.notices.lock().insert(key, text);
        let response = earlier.map(|_| api::PostNoticeResponse::default());
        Box::pin(ready(response.ok_or_else(outcome_unknown)))
    });
}

struct Fixture {
    node: TestNode,
    world: Arc<World>,
    regions: Arc<Regions>,
}

deref_to_node!(Fixture);

impl Fixture {
    /// Starts the service with a history in which the region `sha` has a patience of 400 s.
    async fn start() -> Self {
        let mut node = TestNode::with_routing(SAMPLE_ROUTING);
        let world = Arc::<World>::default();
        let channels = Neighbors::start(&node.context, &mut node.registry, &node.memory).channels;
        let staff = Arc::new(FixedStaff(&[]));
        let reporting = start_reporting(&node.context, &mut node.registry, staff, channels);
        let regions = crate::regions::register(&node.context, &mut node.registry, reporting);
        node.serve_engine(&[engine], world.clone());
        node.start_runner();

        let fixture = Self { node, world, regions };
        fixture.abandon(0..30, 400).await;
        fixture
    }

    /// Records that the customers of these conversations in `sha` have each left after `wait_s`.
    async fn abandon(&self, numbers: Range<u32>, wait_s: u64) {
        let facts = format!(
            "segment=1 origin=opened last=true outcome=abandoned queue=city-zh region=sha channel=app \
             thresholdMs=20000 definition=4 waitMs={} startedWallMs={}",
            wait_s * 1_000,
            self.context.now_ms()
        );
        let facts =
            Vec::from_iter(facts.split_whitespace().filter_map(|fact| fact.split_once('=')));
        for number in numbers {
            self.append_event(2, "segment.updated", &format!("c2-{}", number + 1), &facts);
        }
        self.pass(1_000).await;
    }

    async fn call<R: Rpc>(&self, request: R) -> Result<R::Response, ErrorReason> {
        self.call_limited(request, Vec::new()).await
    }

    async fn call_limited<R: Rpc>(
        &self,
        request: R,
        sites: Vec<String>,
    ) -> Result<R::Response, ErrorReason> {
        self.try_as(Principal { sites, ..root_as(Role::Admin) }, request).await
    }

    /// Creates a region's profile, and lets the first estimate run.
    async fn create(&self, region: &str, is_enabled: bool) -> Result<(), ErrorReason> {
        let request = v1::SetRegionProfileRequest {
            region: region.to_owned(),
            profile: Some(RegionProfile {
                posts_holding_message: is_enabled,
                suggests_callback: is_enabled,
                ..profile()
            }),
            ..Default::default()
        };
        self.call(request).await?;
        self.pass(0).await;
        Ok(())
    }

    /// Advances the clock, and lets the worker and the timers run.
    async fn pass(&self, ms: u64) {
        self.clock.advance_ms(ms);
        tokio::time::sleep(Duration::from_secs(3)).await;
    }

    async fn open(&self) {
        self.append_event(1, "conversation.opened", "c1-1", &[("account", ACCOUNT)]);
        self.pass(0).await;
    }

    /// Lets `ms` pass, after which the conversation is in `state`. Returns its notices.
    async fn wait(&self, ms: u64, state: ConversationState, waited_ms: u64) -> Vec<String> {
        *self.world.conversation.lock() = api::ConversationSummary {
            account: ACCOUNT.to_owned(),
            language: "zh".to_owned(),
            state: state.into(),
            waited_ms,
            ..Default::default()
        };
        self.pass(ms).await;
        self.world.notices.lock().values().cloned().collect()
    }

    async fn has_check(&self) -> bool {
        let found = self.context.store.get::<HoldingCheck>(1, "c1-1").await;
        found.unwrap().is_some()
    }

    fn target_s(&self) -> Option<f64> {
        let regions = self.regions.list().unwrap();
        regions.first()?.answer_within_s
    }
}

#[tokio::test(start_paused = true)]
async fn holding_message_is_posted_once_after_the_wait_that_follows_a_bot() {
    let fixture = Fixture::start().await;
    fixture.create("sha", true).await.unwrap();
    fixture.open().await;
    assert!(fixture.wait(42_000, ConversationState::Bot, 0).await.is_empty());
    let early = fixture.wait(42_000, ConversationState::Queued, 30_000).await;
    assert!(early.is_empty());
    let posted = fixture.wait(12_000, ConversationState::Queued, 42_000).await;
    assert_eq!(posted, ["请稍候"]);
    assert!(!fixture.has_check().await);
}

#[tokio::test(start_paused = true)]
async fn answered_customer_gets_no_holding_message() {
    let fixture = Fixture::start().await;
    fixture.create("sha", true).await.unwrap();
    fixture.open().await;
    assert!(fixture.has_check().await);
    let posted = fixture.wait(42_000, ConversationState::Active, 0).await;
    assert!(posted.is_empty() && !fixture.has_check().await);
}

#[tokio::test(start_paused = true)]
async fn customers_notice_nothing_until_the_profile_enables_it() {
    for is_enabled in [false, true] {
        let fixture = Fixture::start().await;
        fixture.create("sha", is_enabled).await.unwrap();
        fixture.open().await;
        assert_eq!(fixture.has_check().await, is_enabled);
        let regions = &fixture.regions;
        assert_eq!(regions.offers_callback(ACCOUNT, 115_000), is_enabled);
        assert!(!regions.offers_callback(ACCOUNT, 114_999));
        assert!(!regions.offers_callback("web-de", 115_000));
    }
}

#[tokio::test(start_paused = true)]
async fn estimate_is_refreshed_hourly_and_survives_a_missing_site() {
    let fixture = Fixture::start().await;
    assert_eq!(fixture.target_s(), None);
    let request = v1::EstimatePatienceRequest::default();
    fixture.call(request).await.unwrap();
    assert_eq!(fixture.target_s(), Some(21.0));
    fixture.abandon(30..60, 1_200).await;
    fixture.pass(REFRESH_INTERVAL_MS).await;
    assert_eq!(fixture.target_s(), Some(21.0), "no profile exists");

    fixture.create("sha", false).await.unwrap();
    assert_eq!(fixture.target_s(), Some(41.0));
    fixture.abandon(60..120, 2_400).await;
    fixture.pass(REFRESH_INTERVAL_MS).await;
    assert_eq!(fixture.target_s(), Some(82.0));

    fixture.memory.groups[2].set_quorum(false);
    fixture.pass(REFRESH_INTERVAL_MS).await;
    tokio::time::sleep(CELL_WAIT).await;
    let listed = fixture.call(v1::ListRegionsRequest {}).await.unwrap();
    assert_eq!(listed.missing_sites, ["sha"]);
    assert_eq!(fixture.target_s(), Some(82.0));
}

#[tokio::test(start_paused = true)]
async fn profile_needs_a_site_and_the_current_revision() {
    let fixture = Fixture::start().await;
    assert_eq!(fixture.create("mars", false).await, Err(ErrorReason::NotFound));
    fixture.create("sha", false).await.unwrap();
    assert_eq!(fixture.create("sha", true).await, Err(ErrorReason::Conflict));
}

#[tokio::test(start_paused = true)]
async fn card_exists_while_the_region_has_a_profile() {
    let fixture = Fixture::start().await;
    let account = ACCOUNT.to_owned();
    let read = v1::GetRegionCardRequest { account };
    fixture.create("sha", false).await.unwrap();
    let card = fixture.call(read.clone()).await.unwrap().card.unwrap();
    assert_eq!([card.name, card.time_zone], ["China", "Asia/Shanghai"]);
    let delete = v1::DeleteRegionProfileRequest { region: "sha".to_owned(), ..Default::default() };
    fixture.call(delete).await.unwrap();
    assert_eq!(fixture.call(read).await.unwrap().card, None);
}

#[tokio::test(start_paused = true)]
async fn caller_who_is_limited_to_a_site_lists_only_its_region() {
    let fixture = Fixture::start().await;
    let sites = vec!["fra".to_owned()];
    let listed = fixture.call_limited(v1::ListRegionsRequest {}, sites).await;
    let regions = listed.unwrap().regions.into_iter().map(|region| region.region);
    assert_eq!(regions.collect::<Vec<_>>(), ["fra"]);
}
