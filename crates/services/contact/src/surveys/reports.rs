//! Lists and summarizes the answered surveys of all cells for supervisors.
//!
//! A period selects the ratings that the reports count in it: those whose work started in it.

use std::sync::Arc;

use kit::{
    Answers, Entity as _, Merged, Order, Run, Scan, agent_profile, ask_groups, merged_page,
    principal, scan_below,
};
use ports::requests::limits::PageLimits;
use proto_api::v1::{Principal, Refusal};
use proto_internal::raft::v1::ForwardCall;
use reports::SATISFIED_SCORE_MIN;
use types::routing_config::RoutingConfig;

use crate::surveys::model::{self, ANSWERED, STARTED};
use crate::surveys::stored::Survey;
use crate::surveys::{Surveys, v1};

const PAGE: PageLimits = PageLimits { default: 50, max: 200 };
/// The most pages that one request reads from a cell.
const PAGES_MAX: usize = 100;
/// The latest time whose index key sorts correctly.
const WALL_MS_MAX: u64 = 9_999_999_999_999;

kit::declare_handlers!(|service: &Arc<Surveys>, request, call| {
    v1::ListSurveysRequest => list(service, request, call).await,
    v1::SummarizeSurveysRequest => summarize(service, request, call).await,
});

/// The surveys that a caller asks for and may see.
struct Selection<'a> {
    service: &'a Surveys,
    caller: &'a Principal,
    config: Option<Arc<RoutingConfig>>,
    filter: v1::SurveyFilter,
    cells: Vec<u32>,
    /// The prefix of the index keys that are read.
    index: &'static str,
    scan: Scan,
}

impl<'a> Selection<'a> {
    fn new(
        service: &'a Surveys,
        filter: Option<&v1::SurveyFilter>,
        call: &'a ForwardCall,
    ) -> Result<Self, Refusal> {
        let mut filter = filter.cloned().unwrap_or_default();
        let mut cells = service.context.store.cells();
        // An answer follows the start, so the latest answers can come first if the period has no end.
        let has_end = (1..=WALL_MS_MAX).contains(&filter.to_wall_ms);
        let index = if has_end { STARTED } else { ANSWERED };
        let mut scan = Scan {
            start: format!("{index}{:013}", filter.from_wall_ms.min(WALL_MS_MAX)),
            reverse: true,
            ..Scan::prefix(Survey::KIND, Order::IndexKey, index)
        };
        if has_end {
            scan.end = format!("{index}{:013}", filter.to_wall_ms);
        }
        if !filter.survey_id.is_empty() {
            let (cell, id) = model::locate(&filter.survey_id)?;
            cells.retain(|other| *other == cell);
            // The range includes the surveys of a ticket's earlier resolutions.
            let end = format!("{id}#{}", char::MAX);
            scan = Scan { order: Order::Id, end, ..Scan::index_key(Survey::KIND, &id) };
            filter.survey_id = id;
        }
        Ok(Self {
            service,
            caller: principal(call)?,
            config: service.context.cluster.routing_config(),
            filter,
            cells,
            index,
            scan,
        })
    }

    fn contains(&self, survey: &Survey) -> bool {
        let filter = &self.filter;
        let context = &self.service.context;
        let at_ms = survey.started_wall_ms;
        let is = |wanted: &str, value: &str| wanted.is_empty() || wanted == value;
        let request = kit::RequestFacts {
            account: &survey.account,
            queue: &survey.queue,
            site: &survey.site,
            agent: &survey.agent,
            is_involved: false,
            is_for_supervisors: true,
            // Only a request that was served is rated.
            is_unrouted: false,
        };
        survey.answered_wall_ms != 0
            && (!survey.is_spam || !filter.survey_id.is_empty())
            && at_ms >= filter.from_wall_ms
            && (filter.to_wall_ms == 0 || at_ms < filter.to_wall_ms)
            && is(&filter.account, &survey.account)
            && is(&filter.queue, &survey.queue)
            && is(&filter.agent, &survey.agent)
            && (filter.scores.is_empty() || filter.scores.contains(&survey.score))
            && !(filter.commented && survey.comment.is_empty())
            && context.may_see(self.caller, &request)
    }

    /// Reads and converts a cell's selected surveys below a position, newest first.
    async fn read<T: Send>(
        &self,
        cell: u32,
        below: String,
        convert: fn(Survey) -> T,
    ) -> Result<Run<T>, Refusal> {
        let store = &self.service.context.store;
        let select = |survey: Survey| self.contains(&survey).then(|| convert(survey));
        let position = |survey: &Survey| survey.position(self.index);
        if self.scan.order == Order::IndexKey {
            let scan = scan_below(&self.scan, "", &below);
            return store.scan_run(cell, scan, PAGES_MAX, position, select).await;
        }
        // The few surveys of one ticket are in the order of their IDs.
        let all = store.scan_values(cell, self.scan.clone()).await?;
        let sorted = Run::sorted(all, position, &below).entries.into_iter();
        let entries = sorted.filter_map(|(position, survey)| Some((position, select(survey)?)));
        Ok(Run { entries: entries.collect(), frontier: String::new() })
    }

    fn for_staff(&self, survey: Survey) -> Result<v1::Survey, Refusal> {
        let profile =
            (self.config.as_deref()).and_then(|config| agent_profile(config, &survey.agent));
        let agent_name = match profile.map(|profile| &profile.display_name) {
            Some(name) if !name.is_empty() => name.clone(),
            _ => self.service.staff.display_name(&survey.agent)?,
        };
        Ok(v1::Survey {
            about_ticket: model::is_ticket(&survey.id),
            answers: Some(survey.answers()),
            sample: survey.is_sample(),
            survey_id: survey.id,
            answered_wall_ms: survey.answered_wall_ms,
            account: survey.account,
            queue: survey.queue,
            agent: survey.agent,
            agent_name,
            customer_name: survey.customer_name,
            language: survey.language,
            follow_up_ticket_id: survey.follow_up_ticket_id,
        })
    }
}

async fn list(
    service: &Surveys,
    request: &v1::ListSurveysRequest,
    call: &ForwardCall,
) -> Result<v1::ListSurveysResponse, Refusal> {
    let mut selection = Selection::new(service, request.filter.as_ref(), call)?;
    let size = PAGE.size(request.page_size);
    selection.scan.limit = size as u32;
    let read = |cell, below| selection.read(cell, below, |survey| survey);
    let Merged { rows: found, next_page_token, missing_cells } =
        merged_page(&selection.cells, &request.page_token, size, read).await?;
    let found = service
        .context
        .without_private(selection.caller, found, request_of, &missing_cells)
        .await?;
    let surveys = found.into_iter().map(|survey| selection.for_staff(survey));
    Ok(v1::ListSurveysResponse {
        surveys: surveys.collect::<Result<_, _>>()?,
        next_page_token,
        missing_cells,
    })
}

/// Returns the ID of the conversation or the ticket that a survey is about. A sample has neither.
fn request_of(survey: &Survey) -> &str {
    if survey.is_sample() { "" } else { &survey.id }
}

async fn summarize(
    service: &Surveys,
    request: &v1::SummarizeSurveysRequest,
    call: &ForwardCall,
) -> Result<v1::SummarizeSurveysResponse, Refusal> {
    let mut selection = Selection::new(service, request.filter.as_ref(), call)?;
    // A total counts private tickets, as the reports do, but must not be narrowed to one of them.
    if service.context.has_private_ticket(selection.caller, &selection.filter.survey_id).await? {
        selection.cells.clear();
    }
    let figures = |survey: Survey| (survey.scores(), survey.needs_follow_up);
    let read = |cell| selection.read(cell, String::new(), figures);
    let Answers { found, missing_cells, .. } = ask_groups(&selection.cells, read).await;
    let truncated = found.iter().any(|run| !run.frontier.is_empty());
    let entries = found.into_iter().flat_map(|run| run.entries);
    let found = Vec::from_iter(entries.map(|(_, answer)| answer));
    let summary = |question: usize| {
        let count =
            |score| found.iter().filter(|answer| answer.0[question] == score).count() as u32;
        let counts = Vec::from_iter((1..=5).map(count));
        let total: u64 = counts.iter().copied().map(u64::from).sum();
        let sum: u64 = found.iter().map(|answer| u64::from(answer.0[question])).sum();
        let average = (100 * sum + total / 2).checked_div(total);
        let satisfied = found.iter().filter(|answer| answer.0[question] >= SATISFIED_SCORE_MIN);
        Some(v1::ScoreSummary {
            counts,
            average_hundredths: average.unwrap_or(0) as u32,
            satisfied: (total != 0).then(|| satisfied.count() as f64 / total as f64),
        })
    };
    Ok(v1::SummarizeSurveysResponse {
        answered: found.len() as u32,
        follow_ups: found.iter().filter(|answer| answer.1).count() as u32,
        score: summary(0),
        speed: summary(1),
        resolution: summary(2),
        attitude: summary(3),
        truncated,
        missing_cells,
    })
}
