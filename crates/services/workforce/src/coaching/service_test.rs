//! Tests of `CoachingService`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kit::agent_plans::AgentDevelopment;
use kit::testing::{FixedStaff, set_retention};
use kit::{DAY_MS, Retention, Settings as _};
use ports::requests::access::visibility::may_qualify;
use ports::requests::methods::Handlers;
use proto_api::rpc::Rpc;
use proto_api::v1::{ErrorReason, GetLayoutRequest, Principal, Role};
use reports::MeasureRow;
use service_testkit::{SAMPLE_ROUTING, TestNode, deref_to_node, parse_routing};
use types::routing_config::{AgentProfile, Level};
use types::version::{FIRST_VERSION, VERSION_11};

use crate::coaching::v1::{self, TrainingState};
use crate::coaching::{Service, TrainingTask, open_training, scorecards};
use crate::fixture_test;
use crate::schedules::service_test::{place_training, placed_training};

const LI: &str = "li-wei";
const ANNA: &str = "anna-becker";
const STAFF: FixedStaff = FixedStaff(&[
    ("root", Role::Admin),
    ("sue", Role::Supervisor),
    (LI, Role::Agent),
    (ANNA, Role::Agent),
]);

fn measures(agent: &str, values: &[(&str, f64)]) -> MeasureRow {
    let values = values.iter().map(|(id, value)| ((*id).to_owned(), *value)).collect();
    MeasureRow { names: vec![agent.to_owned()], values, ..MeasureRow::default() }
}

struct Fixture {
    node: TestNode,
    service: Arc<Service>,
    /// The measures that [`Self::scorecards`] assumes.
    totals: Vec<MeasureRow>,
}

deref_to_node!(Fixture);

fn supervisor_of(site: &str) -> Principal {
    Principal { sites: vec![site.to_owned()], ..STAFF.principal("sue") }
}

/// Names no home of any cell.
fn engine(handlers: &mut Handlers<()>) {
    handlers
        .add::<GetLayoutRequest>(|(), _, _| Box::pin(std::future::ready(Ok(Default::default()))));
}

impl Fixture {
    /// Assigns training as a review does.
    async fn assign_task(&self, task: &TrainingTask) {
        let writes = self.service.assignment(task).await.unwrap();
        self.context.store.commit(kit::CONTROL_GROUP, writes).await.unwrap().unwrap();
    }

    fn start() -> Self {
        let mut node = TestNode::with_routing(SAMPLE_ROUTING);
        node.clock.advance_ms(DAY_MS);
        node.serve_engine(&[engine], ());
        let deps = fixture_test::deps(&mut node, STAFF);
        let schedules = fixture_test::schedules(&mut node, &deps);
        let service =
            crate::coaching::register(&node.context, &mut node.registry, &deps, schedules);

        let row = |(agent, csat)| measures(agent, &[("handled", 30.0), ("csat", csat)]);
        Self { node, service, totals: [(LI, 0.85), (ANNA, 0.68)].map(row).into() }
    }

    /// Asks for the scorecards of a month in which Anna has a quality of 85%, and Li an adherence of 90%.
    async fn scorecards(
        &self,
        caller: Principal,
        request: v1::GetScorecardsRequest,
    ) -> Result<v1::GetScorecardsResponse, ErrorReason> {
        let zone = v1::CoachingSettings::defaults().time_zone;
        let (_, month) = scorecards::month(&request.month, &zone, self.context.now_ms()).unwrap();
        let shares = [(ANNA, 0.85), (LI, 0.9)];
        let shares = shares.map(|(agent, share)| BTreeMap::from([(agent.to_owned(), share)]));
        scorecards::assume(&self.service, month.start, self.totals.clone(), shares).await;
        self.try_as(caller, request).await
    }

    async fn call<R: Rpc>(&self, user: &str, request: R) -> Result<R::Response, ErrorReason> {
        self.try_as(STAFF.principal(user), request).await
    }

    fn record(&self, agent: &str) -> Option<AgentDevelopment> {
        let stored = self.context.store.local_control().get(agent).unwrap();
        stored.map(|stored| stored.value)
    }

    async fn complete(&self, user: &str, id: &str) -> Result<TrainingState, ErrorReason> {
        let request =
            v1::CompleteTrainingRequest { training_id: id.to_owned(), ..Default::default() };
        Ok(self.call(user, request).await?.assignment.unwrap().state())
    }
}

fn training(skill: &str, level: u32) -> v1::AssignTrainingRequest {
    let skill = skill.to_owned();
    v1::AssignTrainingRequest {
        agent: LI.to_owned(),
        title: "Refunds".to_owned(),
        minutes: 60,
        raises: Some(v1::TrainedSkill { skill, level }),
        ..Default::default()
    }
}

#[tokio::test]
async fn agent_sees_the_board_but_only_their_own_figures() {
    let fixture = Fixture::start();
    let request = || v1::GetScorecardsRequest { csv: true, ..Default::default() };
    let seen = fixture.scorecards(STAFF.principal(ANNA), request()).await.unwrap();
    let cards =
        Vec::from_iter(seen.scorecards.iter().map(|card| (&*card.agent, card.rank, card.score)));
    assert_eq!(cards, [(ANNA, 2, Some(90.0))]);
    assert_eq!(Vec::from_iter(seen.board.iter().map(|entry| &entry.agent)), [LI, ANNA]);
    assert!(!seen.csv.contains(LI));
    let seen = fixture.scorecards(supervisor_of("sha"), request()).await.unwrap();
    assert_eq!(Vec::from_iter(seen.scorecards.iter().map(|card| &card.agent)), [LI]);
    let plans = fixture.call(ANNA, v1::ListDevelopmentPlansRequest {}).await;
    assert_eq!(plans.unwrap().plans.len(), 1);
}

#[tokio::test]
async fn each_agent_of_a_transfer_has_the_figures_of_their_own_segment() {
    let mut fixture = Fixture::start();
    fixture.totals = vec![
        measures("", &[("handled", 0.0), ("csat", 1.0)]),
        measures(ANNA, &[("handled", 1.0), ("aht", 10.0), ("reply_time", 2.0), ("csat", 0.0)]),
        measures(LI, &[("handled", 1.0), ("aht", 1.0)]),
        measures("idle", &[("handled", 0.0), ("occupancy", 0.0)]),
    ];
    let seen = fixture
        .scorecards(STAFF.principal("root"), v1::GetScorecardsRequest::default())
        .await
        .unwrap();
    let figures = |agent: &str| {
        let card = seen.scorecards.iter().find(|card| card.agent == agent).unwrap();
        [card.handle_time, card.reply_time, card.csat].map(|result| Some(result?.value))
    };
    assert_eq!(seen.scorecards.len(), 2);
    assert_eq!(figures(ANNA), [Some(10.0), Some(2.0), Some(0.0)]);
    assert_eq!(figures(LI), [Some(1.0), None, None]);
}

#[tokio::test]
async fn weights_change_the_score_and_are_validated() {
    let fixture = Fixture::start();
    let set = |weight, target, revision| {
        let mut settings = v1::CoachingSettings::defaults();
        settings.quality = Some(v1::ScorecardGoal { weight, target });
        let request = v1::SetCoachingSettingsRequest {
            settings: Some(settings),
            revision,
            ..Default::default()
        };
        fixture.call("root", request)
    };
    for (weight, target) in [(101, 85.0), (5, 0.0), (5, 101.0), (5, f64::NAN)] {
        assert_eq!(set(weight, target, 0).await, Err(ErrorReason::FieldInvalid));
    }
    set(0, 85.0, 0).await.unwrap();
    assert_eq!(set(1, 85.0, 0).await, Err(ErrorReason::Conflict));
    let seen = fixture.scorecards(STAFF.principal(ANNA), v1::GetScorecardsRequest::default()).await;
    assert_eq!(seen.unwrap().scorecards[0].score, Some(80.0));
}

#[tokio::test(start_paused = true)]
async fn figures_name_a_missing_site_and_are_reused_while_settings_apply_at_once() {
    let fixture = Fixture::start();
    let get = async || fixture.call(ANNA, v1::GetScorecardsRequest::default()).await.unwrap();
    fixture.memory.groups[2].set_quorum(false);
    // The reviews report the cell, and the history its site.
    assert_eq!(get().await.missing_sites, ["c2", "sha"]);

    fixture.memory.groups[2].set_quorum(true);
    let quality = Some(v1::ScorecardGoal { weight: 0, target: 85.0 });
    let settings = Some(v1::CoachingSettings { quality, ..v1::CoachingSettings::defaults() });
    fixture
        .call("root", v1::SetCoachingSettingsRequest { settings, ..Default::default() })
        .await
        .unwrap();
    let reused = get().await;
    assert!(!reused.missing_sites.is_empty());
    assert_eq!(reused.settings.unwrap().quality, quality);

    fixture.clock.advance_ms(scorecards::CACHE_MS);
    assert_eq!(get().await.missing_sites, [""; 0]);
}

#[tokio::test]
async fn skill_is_raised_only_when_a_supervisor_confirms() {
    let fixture = Fixture::start();
    let assigned = fixture.call("sue", training("account", 3)).await.unwrap();
    let id = assigned.assignment.unwrap().training_id;
    assert_eq!(fixture.complete(ANNA, &id).await, Err(ErrorReason::NotFound));
    assert_eq!(fixture.complete(LI, &id).await, Ok(TrainingState::AwaitingConfirmation));
    let promoted = Principal { agent: LI.to_owned(), ..STAFF.principal("sue") };
    let own = v1::CompleteTrainingRequest { training_id: id.clone(), ..Default::default() };
    fixture.try_as(promoted, own).await.unwrap();
    assert_eq!(fixture.record(LI), None);
    assert_eq!(fixture.complete("sue", &id).await, Ok(TrainingState::Completed));
    assert_eq!(fixture.record(LI).unwrap().skills[0].level, 3);
    assert_eq!(fixture.complete("sue", &id).await, Err(ErrorReason::NotAllowed));
    let withdraw = v1::UpdateDevelopmentPlanRequest {
        agent: LI.to_owned(),
        withdraw_skills: vec!["account".to_owned()],
        ..Default::default()
    };
    fixture.call("sue", withdraw).await.unwrap();
    assert_eq!(fixture.record(LI), None);
}

#[tokio::test]
async fn invalid_or_foreign_training_is_refused() {
    let fixture = Fixture::start();
    for wrong in [training("juggling", 3), training("account", 6)] {
        assert_eq!(fixture.call("sue", wrong).await, Err(ErrorReason::FieldInvalid));
    }
    let foreign = fixture.try_as(supervisor_of("fra"), training("account", 3));
    assert_eq!(foreign.await, Err(ErrorReason::PermissionDenied));
}

#[tokio::test]
async fn training_from_a_review_is_assigned_once() {
    let fixture = Fixture::start();
    let task = TrainingTask {
        id: "review-1".to_owned(),
        agent: LI.to_owned(),
        title: "Greet by name".to_owned(),
        minutes: 30,
        ..TrainingTask::default()
    };
    fixture.assign_task(&task).await;
    assert_eq!(open_training(&fixture.context).unwrap(), std::slice::from_ref(&task));
    assert_eq!(fixture.complete(LI, &task.id).await, Ok(TrainingState::Completed));
    assert!(fixture.service.assignment(&task).await.unwrap().is_empty());
    assert_eq!(open_training(&fixture.context).unwrap(), []);
}

#[tokio::test(start_paused = true)]
async fn title_from_a_review_moves_to_its_restricted_cell_once_format_11_is_finalized() {
    let fixture = Fixture::start();
    fixture.cluster.place_accounts("-de", &[2]);
    fixture.restrict_account("mail-de", &["fra"]);
    let assign = async |conversation_id: &str, title: &str| {
        let task = TrainingTask {
            id: format!("review-{conversation_id}"),
            agent: LI.to_owned(),
            title: title.to_owned(),
            conversation_id: conversation_id.to_owned(),
            minutes: 30,
            ..TrainingTask::default()
        };
        fixture.assign_task(&task).await;
    };
    let in_control_group = || {
        Vec::from_iter(open_training(&fixture.context).unwrap().into_iter().map(|task| task.title))
    };

    place_training(&fixture, LI, &["Refunds", "Kowalski"]);
    *fixture.cluster.version.lock() = FIRST_VERSION;
    assign("c1-1", "Refunds").await;
    assign("c2-1", "Kowalski").await;
    tokio::time::sleep(Duration::from_secs(70)).await;
    assert_eq!(in_control_group(), ["Refunds", "Kowalski"]);

    *fixture.cluster.version.lock() = VERSION_11;
    assign("c2-2", "Nowak").await;
    assign("c2-2", "A repeat").await;
    assert_eq!(in_control_group(), ["Refunds", "Kowalski", "Review of c2-2"]);
    tokio::time::sleep(Duration::from_secs(70)).await;
    assert_eq!(in_control_group(), ["Refunds", "Review of c2-1", "Review of c2-2"]);
    assert_eq!(placed_training(&fixture), ["Refunds", "Review of c2-1"]);

    let listed = fixture.call(LI, v1::ListTrainingRequest::default()).await.unwrap().assignments;
    let titles = Vec::from_iter(listed.into_iter().map(|assignment| assignment.title));
    assert_eq!(titles, ["Nowak", "Kowalski", "Refunds"]);
}

#[tokio::test]
async fn erasure_removes_the_titles_of_training_from_the_customers_conversations() {
    let fixture = Fixture::start();
    fixture.cluster.place_accounts("-de", &[2]);
    fixture.restrict_account("mail-de", &["fra"]);
    *fixture.cluster.version.lock() = VERSION_11;
    for (conversation_id, title) in [("c1-1", "Nowak"), ("c1-2", "Refunds"), ("c2-1", "Ms Nowak")] {
        let task = TrainingTask {
            id: format!("review-{conversation_id}"),
            agent: LI.to_owned(),
            title: title.to_owned(),
            conversation_id: conversation_id.to_owned(),
            minutes: 30,
            ..TrainingTask::default()
        };
        fixture.assign_task(&task).await;
    }

    place_training(&fixture, LI, &["Nowak", "Refunds"]);
    let service = fixture.context.extensions.personal_data.lock()[0].upgrade().unwrap();
    let conversation_ids = vec!["c1-1".to_owned(), "c2-1".to_owned()];
    let subject = kit::DataSubject { conversation_ids, ..Default::default() };
    let exported = service.export(&subject).await.unwrap();
    assert_eq!(Vec::from_iter(exported.iter().map(|(_, it)| &it["title"])), ["Nowak", "Ms Nowak"]);

    service.erase(&subject).await.unwrap();
    let listed = fixture.call(LI, v1::ListTrainingRequest::default()).await.unwrap().assignments;
    let titles = Vec::from_iter(listed.into_iter().map(|assignment| assignment.title));
    assert_eq!(titles, ["Review of c2-1", "Refunds", "Review of c1-1"]);
    assert_eq!(placed_training(&fixture), ["Review of c1-1", "Refunds"]);
}

#[tokio::test]
async fn cap_ends_with_onboarding_and_the_daily_limit_stays() {
    let fixture = Fixture::start();
    let update = v1::UpdateDevelopmentPlanRequest {
        agent: LI.to_owned(),
        concurrent_max: Some(1),
        onboarding_days: Some(14),
        daily_max: Some(40),
        ..Default::default()
    };
    fixture.call("sue", update).await.unwrap();
    assert!(fixture.service.is_new_agent(LI) && !fixture.service.is_new_agent(ANNA));
    fixture.clock.advance_ms(14 * DAY_MS);
    assert!(!fixture.service.is_new_agent(LI));
    let listed = fixture.call(LI, v1::ListDevelopmentPlansRequest {}).await;
    let plan = listed.unwrap().plans.remove(0);
    assert_eq!((plan.concurrent_max, plan.daily_max), (0, 40));
}

#[test]
fn late_overflow_step_does_not_extend_a_supervisors_reach() {
    let mut config = parse_routing(SAMPLE_ROUTING);
    let queue = config.queues.get_mut(&"city-zh".parse().unwrap()).unwrap();
    queue.overflow.last_mut().unwrap().requires.clear();
    config.channel_accounts.clear();
    let caller = Principal { queues: vec!["city-zh".to_owned()], ..STAFF.principal("sue") };
    let reached = [LI, ANNA].map(|agent| crate::coaching::supervises(&config, &caller, agent));
    assert_eq!(reached, [true, false]);
}

#[test]
fn limited_supervisor_cannot_qualify_an_agent_for_another_queue() {
    let mut config = parse_routing(SAMPLE_ROUTING);
    let german = config.queues.get_mut(&"account-de".parse().unwrap()).unwrap();
    german.staff.teams.insert("europe".to_owned());
    let caller = Principal { queues: vec!["city-zh".to_owned()], ..STAFF.principal("sue") };
    let allows = |change: fn(&mut AgentProfile)| {
        let mut changed = crate::coaching::require_agent(&config, LI).unwrap().clone();
        change(&mut changed);
        may_qualify(&config, &caller, LI, &changed)
    };
    assert!(allows(|agent| _ = agent.skills.insert("city".parse().unwrap(), Level(5))));
    assert!(allows(|agent| _ = agent.skills.insert("travel".parse().unwrap(), Level(1))));
    assert!(!allows(|agent| _ = agent.skills.insert("account".parse().unwrap(), Level(1))));
    assert!(!allows(|agent| agent.team = "europe".to_owned()));
}

#[tokio::test(start_paused = true)]
async fn finished_training_lasts_as_long_as_reports_and_unfinished_training_stays() {
    let fixture = Fixture::start();
    fixture.start_runner();
    let assigned = fixture.call("sue", training("account", 3)).await.unwrap();
    fixture.complete("sue", &assigned.assignment.unwrap().training_id).await.unwrap();
    fixture.call("sue", training("account", 4)).await.unwrap();
    let states = async || {
        let listed = fixture.call(LI, v1::ListTrainingRequest::default()).await.unwrap();
        Vec::from_iter(listed.assignments.iter().map(v1::TrainingAssignment::state))
    };

    fixture.pass(900 * DAY_MS).await;
    assert_eq!(states().await, [TrainingState::Open, TrainingState::Completed]);

    let periods = Retention { report_days: 800, ..Retention::default() };
    set_retention(&fixture.context.store, &periods).await;
    fixture.pass(0).await;
    assert_eq!(states().await, [TrainingState::Open]);
}

#[tokio::test]
async fn scorecards_are_refused_once_a_part_of_their_month_is_deleted() {
    let fixture = Fixture::start();
    let current = fixture
        .scorecards(STAFF.principal("sue"), v1::GetScorecardsRequest::default())
        .await
        .unwrap();
    let request = v1::GetScorecardsRequest { month: current.month, ..Default::default() };
    let periods = Retention { report_days: 90, ..Retention::default() };
    set_retention(&fixture.context.store, &periods).await;

    fixture.clock.advance_ms(55 * DAY_MS);
    assert_eq!(
        fixture.scorecards(STAFF.principal("sue"), request.clone()).await.unwrap().board,
        current.board
    );
    fixture.clock.advance_ms(35 * DAY_MS + 1);
    assert_eq!(fixture.call("sue", request).await, Err(ErrorReason::NotAllowed));
}

#[tokio::test]
async fn month_keeps_the_weights_with_which_it_ended() {
    let fixture = Fixture::start();
    let weigh_quality = async |weight| {
        let read = fixture.call("root", v1::GetCoachingSettingsRequest {}).await.unwrap();
        let quality = Some(v1::ScorecardGoal { weight, target: 85.0 });
        let request = v1::SetCoachingSettingsRequest {
            settings: Some(v1::CoachingSettings { quality, ..read.settings.unwrap() }),
            revision: read.revision,
            ..Default::default()
        };
        fixture.call("root", request).await.unwrap();
    };
    let score = async |month: &str| {
        let request = v1::GetScorecardsRequest { month: month.to_owned(), ..Default::default() };
        let seen = fixture.scorecards(STAFF.principal(ANNA), request).await.unwrap();
        (seen.month, seen.scorecards[0].score.unwrap())
    };
    let (first, _) = score("").await;

    fixture.clock.advance_ms(62 * DAY_MS);
    weigh_quality(75).await;
    weigh_quality(0).await;
    let (second, _) = score("").await;
    fixture.clock.advance_ms(31 * DAY_MS);
    weigh_quality(75).await;
    assert_eq!(
        [score(&first).await.1, score(&second).await.1, score("").await.1],
        [90.0, 80.0, 95.0]
    );
}
