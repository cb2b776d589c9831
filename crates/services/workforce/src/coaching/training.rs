//! Training assignments, and what other services may ask of this one.
//!
//! Invariant: a skill is raised in the transaction that completes its training, and never by the
//! agent who earns it.

use std::sync::Arc;

use kit::agent_plans::AgentDevelopment;
use kit::{
    CONTROL_GROUP, DAY_MS, DataClass, Entity as _, Event, Order, Reference, Run, Scan,
    ServiceContext, Stored, Transaction, merge_runs, not_allowed, principal, scan_below,
};
use ports::requests::access::staff_scope::StaffScope;
use ports::requests::access::visibility::may_qualify;
use ports::requests::errors::{exhausted, field_invalid, not_found};
use ports::requests::limits::PageLimits;
use ports::requests::validate;
use proto_api::v1::{Principal, Refusal, Role};
use proto_internal::raft::v1::ForwardCall;
use types::routing_config::{Level, RoutingConfig};

use crate::coaching::v1::{self, TrainingAssignment, TrainingState};
use crate::coaching::{Service, may_see, plans, require_agent, require_supervisor};

/// The days for which release 0.3.0 kept an assignment.
pub(crate) const FORMER_DAYS: u32 = 400;
const DUE_MS_MAX: u64 = 400 * DAY_MS;
const UNFINISHED_MAX: usize = 20_000;
/// The start of the positions of unfinished assignments.
const UNFINISHED: &str = "1/";
/// The pages that one call reads to find assignments that the caller may see.
const LIST_PAGES: usize = 20;
const PAGE: PageLimits = PageLimits { default: 1_000, max: 1_000 };
const ID_BYTES_MAX: usize = 64;
const TITLE_BYTES_MAX: usize = 300;

kit::entity!(|assignment| TrainingAssignment {
    kind: "training",
    id: assignment.training_id.clone(),
    index_keys: {
        let key = |agent| list_prefix(agent) + &assignment.position();
        let id = &assignment.conversation_id;
        let conversation = (!id.is_empty()).then(|| conversation_key(id));
        [key(""), key(&assignment.agent)].into_iter().chain(conversation).collect()
    },
    expires_at_ms: if assignment.is_finished() {
        DataClass::Operations.expiry(assignment.changed_wall_ms)
    } else {
        0
    },
});

/// Returns the prefix of the index keys of one agent's assignments, or of all if `agent` is empty.
fn list_prefix(agent: &str) -> String {
    format!("list/{agent}/")
}

/// Returns the index key of the assignments from a conversation's reviews.
pub(crate) fn conversation_key(conversation_id: &str) -> String {
    format!("conversation/{conversation_id}")
}

impl TrainingAssignment {
    /// Returns a text by which the list descends: the unfinished first, and then the latest finished.
    fn position(&self) -> String {
        if self.is_finished() {
            format!("0/{:013}/{}", self.changed_wall_ms, self.training_id)
        } else {
            format!("{UNFINISHED}{}", self.training_id)
        }
    }

    fn is_finished(&self) -> bool {
        matches!(self.state(), TrainingState::Completed | TrainingState::Canceled)
    }

    fn event(&self, kind: &str, principal: String) -> Event {
        let mut data = vec![("agent".to_owned(), self.agent.clone())];
        if let Some(raises) = &self.raises {
            data.push(("skill".to_owned(), raises.skill.clone()));
            data.push(("level".to_owned(), raises.level.to_string()));
        }
        Event { kind: kind.to_owned(), subject: self.training_id.clone(), principal, data }
    }
}

/// Training that an agent has yet to complete.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct TrainingTask {
    /// The assignment's ID. For a new assignment, it identifies the cause in at most 64 bytes.
    pub(crate) id: String,
    /// The agent.
    pub(crate) agent: String,
    /// What the agent is to learn.
    pub(crate) title: String,
    /// The conversation to learn from. May be empty.
    pub(crate) conversation_id: String,
    /// The time to schedule for it.
    pub(crate) minutes: u32,
    /// When it is due, or 0 if it has no deadline.
    pub(crate) due_wall_ms: u64,
    /// The user who assigned it.
    pub(crate) assigned_by: String,
}

kit::declare_handlers!(|service: &Arc<Service>, request, call| {
    v1::ListTrainingRequest => list(service, request, call).await,
    v1::AssignTrainingRequest => assign(service, request, call).await,
    v1::CompleteTrainingRequest => complete(service, request, call).await,
    v1::CancelTrainingRequest => cancel(service, request, call).await,
});

impl Service {
    /// Validates a new assignment, and returns the transaction that creates it.
    async fn create(
        &self,
        task: TrainingTask,
        raises: Option<v1::TrainedSkill>,
        principal: String,
    ) -> Result<Transaction, Refusal> {
        let config = self.context.routing_config()?;
        require_agent(&config, &task.agent)?;
        validate::max_bytes("title", &task.title, TITLE_BYTES_MAX)?;
        if task.title.trim().is_empty() || task.title.contains(char::is_control) {
            return Err(field_invalid("title", "must be one line of text"));
        }
        if !(5..=480).contains(&task.minutes) {
            return Err(field_invalid("minutes", "must be from 5 to 480"));
        }
        if task.due_wall_ms > self.context.now_ms() + DUE_MS_MAX {
            return Err(field_invalid("due_wall_ms", "must be within 400 days"));
        }
        if let Some(raises) = &raises
            && !config.skills.keys().any(|skill| skill.as_str() == raises.skill)
        {
            return Err(field_invalid(
                "raises.skill",
                "must be a skill in the routing configuration",
            ));
        }
        if self.context.store.local_control().0.count_scan(&unfinished_scan(&self.context))
            >= UNFINISHED_MAX
        {
            return Err(exhausted("unfinished training assignments", UNFINISHED_MAX));
        }
        let assignment = TrainingAssignment {
            training_id: task.id,
            agent: task.agent,
            title: task.title,
            minutes: task.minutes,
            due_wall_ms: task.due_wall_ms,
            raises,
            conversation_id: task.conversation_id,
            state: TrainingState::Open.into(),
            changed_by: task.assigned_by.clone(),
            assigned_by: task.assigned_by,
            changed_wall_ms: self.context.now_ms(),
        };
        let assignment = self.store_title(assignment).await?;
        let mut writes = Transaction::default();
        writes.create(&assignment).event(assignment.event("training.assigned", principal));
        Ok(writes)
    }

    /// Reads an unfinished assignment that the caller may see.
    async fn unfinished(
        &self,
        caller: &Principal,
        id: &str,
    ) -> Result<Stored<TrainingAssignment>, Refusal> {
        let config = self.context.routing_config()?;
        let read = (self.context.store.get::<TrainingAssignment>(CONTROL_GROUP, id)).await?;
        let read = read.filter(|read| may_see(&config, caller, &read.value.agent));
        let read = read.ok_or_else(|| not_found(TrainingAssignment::KIND, id))?;
        if read.value.is_finished() {
            let message = format!("the training {id} is already completed or canceled");
            return Err(not_allowed(message));
        }
        Ok(read)
    }

    /// Returns the transaction that moves an assignment to a state, and the changed assignment.
    fn advance(
        &self,
        read: &Stored<TrainingAssignment>,
        caller: &Principal,
        state: TrainingState,
    ) -> (Transaction, TrainingAssignment) {
        let changed = TrainingAssignment {
            state: state.into(),
            changed_by: caller.name.clone(),
            changed_wall_ms: self.context.now_ms(),
            ..read.value.clone()
        };
        let mut writes = Transaction::default();
        writes.update(read, &changed);
        (writes, changed)
    }
}

async fn list(
    service: &Service,
    request: &v1::ListTrainingRequest,
    call: &ForwardCall,
) -> Result<v1::ListTrainingResponse, Refusal> {
    let caller = principal(call)?;
    let config = service.context.routing_config()?;
    let size = PAGE.size(request.page_size);
    let is_listed = |assignment: &TrainingAssignment| {
        (request.agent.is_empty() || assignment.agent == request.agent)
            && may_see(&config, caller, &assignment.agent)
    };

    let run = if service.context.is_converted::<TrainingAssignment>() {
        let agent = if caller.role() == Role::Agent { &caller.agent } else { &request.agent };
        let prefix = list_prefix(agent);
        let all = Scan::prefix(TrainingAssignment::KIND, Order::IndexKey, &prefix);
        let scan = Scan { reverse: true, limit: size as u32, ..all };
        let scan = scan_below(&scan, &prefix, &request.page_token);
        let select = |assignment| Some(assignment).filter(is_listed);
        let store = &service.context.store;
        store
            .scan_run(CONTROL_GROUP, scan, LIST_PAGES, TrainingAssignment::position, select)
            .await?
    } else {
        let mut all = service.read_all::<TrainingAssignment>().await?;
        all.retain(is_listed);
        Run::sorted(all, TrainingAssignment::position, &request.page_token)
    };

    let (mut assignments, next_page_token) = merge_runs(vec![run], size);
    service.load_titles(&mut assignments).await;
    Ok(v1::ListTrainingResponse { assignments, next_page_token })
}

async fn assign(
    service: &Service,
    request: &v1::AssignTrainingRequest,
    call: &ForwardCall,
) -> Result<v1::AssignTrainingResponse, Refusal> {
    let caller = principal(call)?;
    let context = &service.context;
    let config = context.routing_config()?;
    require_supervisor(&config, caller, &request.agent)?;
    if let Some(raises) = &request.raises {
        check_skill(&config, caller, &request.agent, raises)?;
    }
    let rule = || async {
        let task = TrainingTask {
            id: format!("tr-{:08x}", context.env.random.next_u64() >> 32),
            agent: request.agent.clone(),
            title: request.title.clone(),
            conversation_id: String::new(),
            minutes: request.minutes,
            due_wall_ms: request.due_wall_ms,
            assigned_by: caller.name.clone(),
        };
        let assigned = Reference::to(&task.id);
        let writes = service.create(task, request.raises.clone(), caller.label()).await?;
        Ok((writes, assigned))
    };
    let assigned = context.store.write(call, CONTROL_GROUP, &request.request_id, rule).await?;
    Ok(v1::AssignTrainingResponse { assignment: written(service, &assigned.id, caller).await? })
}

/// Refuses a skill that would give an agent work from outside the caller's limits.
fn check_skill(
    config: &RoutingConfig,
    caller: &Principal,
    agent: &str,
    raises: &v1::TrainedSkill,
) -> Result<(), Refusal> {
    let mut trained = require_agent(config, agent)?.clone();
    // An unknown skill is refused when the assignment is created.
    if let Some(skill) = config.skills.keys().find(|skill| skill.as_str() == raises.skill) {
        trained.skills.insert(skill.clone(), Level(u8::try_from(raises.level).unwrap_or(u8::MAX)));
    }
    StaffScope::require(may_qualify(config, caller, agent, &trained), "the skills of other queues")
}

/// Returns an assignment that the current call has created or changed, if its caller may see it.
async fn written(
    service: &Service,
    id: &str,
    caller: &Principal,
) -> Result<Option<TrainingAssignment>, Refusal> {
    let store = &service.context.store;
    let read = async {
        let config = service.context.routing_config()?;
        let found = store.get::<TrainingAssignment>(CONTROL_GROUP, id).await?;
        let found = found.map(|stored| stored.value);
        let mut found = found.filter(|found| may_see(&config, caller, &found.agent));
        service.load_titles(found.as_mut_slice()).await;
        Ok(found)
    };
    store.read_back(read).await
}

async fn complete(
    service: &Service,
    request: &v1::CompleteTrainingRequest,
    call: &ForwardCall,
) -> Result<v1::CompleteTrainingResponse, Refusal> {
    let caller = principal(call)?;
    let store = &service.context.store;
    let rule = || async {
        let read = service.unfinished(caller, &request.training_id).await?;
        let TrainingAssignment { agent, raises, .. } = &read.value;
        let state = if raises.is_some() && caller.agent == *agent {
            TrainingState::AwaitingConfirmation
        } else {
            TrainingState::Completed
        };
        let (mut writes, assignment) = service.advance(&read, caller, state);
        if state == TrainingState::Completed {
            writes.event(assignment.event("training.completed", caller.label()));
            if let Some(raises) = raises {
                let raise = |plan: &mut AgentDevelopment| plans::raise(plan, raises);
                service.change_plan(agent, &mut writes, raise).await?;
            }
        }
        Ok((writes, ()))
    };
    store.write(call, CONTROL_GROUP, &request.request_id, rule).await?;
    Ok(v1::CompleteTrainingResponse {
        assignment: written(service, &request.training_id, caller).await?,
    })
}

async fn cancel(
    service: &Service,
    request: &v1::CancelTrainingRequest,
    call: &ForwardCall,
) -> Result<v1::CancelTrainingResponse, Refusal> {
    let caller = principal(call)?;
    let store = &service.context.store;
    let rule = || async {
        let read = service.unfinished(caller, &request.training_id).await?;
        require_supervisor(&*service.context.routing_config()?, caller, &read.value.agent)?;
        let (writes, _) = service.advance(&read, caller, TrainingState::Canceled);
        Ok((writes, ()))
    };
    store.write(call, CONTROL_GROUP, &request.request_id, rule).await?;
    Ok(v1::CancelTrainingResponse {
        assignment: written(service, &request.training_id, caller).await?,
    })
}

impl Service {
    /// Returns the control group's transaction that assigns training. It is empty if `task.id` exists.
    pub(crate) async fn assignment(&self, task: &TrainingTask) -> Result<Transaction, Refusal> {
        validate::max_bytes("training_id", &task.id, ID_BYTES_MAX)?;

        // A repeat must not replace the title in the cell.
        if self.context.store.get::<TrainingAssignment>(CONTROL_GROUP, &task.id).await?.is_some() {
            return Ok(Transaction::default());
        }
        self.create(task.clone(), None, "system".to_owned()).await
    }

    /// Returns true if the local replica has an assignment with this ID.
    pub(crate) fn is_assigned(&self, id: &str) -> Result<bool, Refusal> {
        Ok(self.context.store.local_control().get::<TrainingAssignment>(id)?.is_some())
    }

    /// Returns true if the agent is still in their onboarding period, from the local replica.
    pub(crate) fn is_new_agent(&self, agent: &str) -> bool {
        let plan = self.context.store.local_control().get::<AgentDevelopment>(agent);
        matches!(plan, Ok(Some(plan)) if plan.value.concurrent_until_wall_ms > self.context.now_ms())
    }
}

/// Returns a scan that finds all unfinished assignments. Until those of release 0.3.0 are
/// converted, it also finds the others.
fn unfinished_scan(context: &ServiceContext) -> Scan {
    if context.is_converted::<TrainingAssignment>() {
        Scan::prefix(TrainingAssignment::KIND, Order::IndexKey, &(list_prefix("") + UNFINISHED))
    } else {
        Scan::prefix(TrainingAssignment::KIND, Order::Id, "")
    }
}

/// Returns the open assignments, from the local replica.
pub(crate) fn open_training(context: &ServiceContext) -> Result<Vec<TrainingTask>, Refusal> {
    let control = context.store.local_control();
    let all = control.scan_values::<TrainingAssignment>(unfinished_scan(context))?;
    let open = all.into_iter().filter(|assignment| assignment.state() == TrainingState::Open);
    let task = |assignment: TrainingAssignment| TrainingTask {
        id: assignment.training_id,
        agent: assignment.agent,
        title: assignment.title,
        conversation_id: assignment.conversation_id,
        minutes: assignment.minutes,
        due_wall_ms: assignment.due_wall_ms,
        assigned_by: assignment.assigned_by,
    };
    Ok(open.map(task).collect())
}
