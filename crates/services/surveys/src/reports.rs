//! Lists and summarizes the answered surveys of all cells for supervisors.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use proto_api::v1::{Principal, Refusal};
use proto_internal::raft::v1::ForwardCall;
use requests::errors::field_invalid;
use requests::methods::Handlers;
use requests::{limits, validate};
use service_kit::{Entity as _, Order, Scan, agent_profile, group_name, principal};
use tokio::time::{Instant, timeout};
use types::routing_config::RoutingConfig;

use crate::model::{self, ANSWERED};
use crate::stored::Survey;
use crate::{Surveys, v1};

const PAGE_SIZE_MAX: u32 = 200;
/// The most pages of 1,000 records that one request reads from a cell.
const PAGES_MAX: usize = 100;
/// How long a request keeps reading further pages. It is well within [`limits::CELLS_WAIT`].
const READ_TIME: Duration = Duration::from_secs(3);
/// The latest time whose index key sorts correctly.
const WALL_MS_MAX: u64 = 9_999_999_999_999;

pub(crate) fn declare(handlers: &mut Handlers<Arc<Surveys>>) {
    handlers.add::<v1::ListSurveysRequest>(|service, request, call| {
        Box::pin(list(service, request, call))
    });
    handlers.add::<v1::SummarizeSurveysRequest>(|service, request, call| {
        Box::pin(summarize(service, request, call))
    });
}

/// The surveys that a caller asks for and may see.
struct Selection<'a> {
    service: &'a Surveys,
    caller: &'a Principal,
    config: Option<Arc<RoutingConfig>>,
    filter: v1::SurveyFilter,
    cells: Vec<u32>,
    scan: Scan,
}

impl<'a> Selection<'a> {
    fn new(
        service: &'a Surveys,
        filter: Option<&v1::SurveyFilter>,
        call: &'a ForwardCall,
    ) -> Result<Self, Refusal> {
        let filter = filter.cloned().unwrap_or_default();
        validate::name_or_empty("filter.account", &filter.account)?;
        validate::name_or_empty("filter.queue", &filter.queue)?;
        validate::name_or_empty("filter.agent", &filter.agent)?;
        if filter.scores.len() > 5 || filter.scores.iter().any(|score| !(1..=5).contains(score)) {
            let problem = "must have at most five scores from 1 to 5";
            return Err(field_invalid("filter.scores", problem));
        }
        let mut cells = service.cells();
        let mut scan = Scan {
            start: format!("{ANSWERED}{:013}", filter.from_wall_ms.min(WALL_MS_MAX)),
            reverse: true,
            ..Scan::prefix(Survey::KIND, Order::IndexKey, ANSWERED)
        };
        if (1..=WALL_MS_MAX).contains(&filter.to_wall_ms) {
            scan.end = format!("{ANSWERED}{:013}", filter.to_wall_ms);
        }
        if !filter.survey_id.is_empty() {
            let (cell, id) = model::locate(&filter.survey_id)?;
            cells.retain(|other| *other == cell);
            scan = Scan { order: Order::Id, ..Scan::index_key(Survey::KIND, &id) };
        }
        Ok(Self {
            service,
            caller: principal(call)?,
            config: service.context.cluster.routing_config(),
            filter,
            cells,
            scan,
        })
    }

    fn contains(&self, survey: &Survey) -> bool {
        let filter = &self.filter;
        let caller = self.caller;
        let at_ms = survey.answered_wall_ms;
        let is = |wanted: &str, value: &str| wanted.is_empty() || wanted == value;
        let allows =
            |limit: &[String], name: &str| limit.is_empty() || limit.iter().any(|l| l == name);
        let agent = || agent_profile(self.config.as_deref()?, &survey.agent);
        at_ms >= filter.from_wall_ms.max(1)
            && (filter.to_wall_ms == 0 || at_ms < filter.to_wall_ms)
            && is(&filter.account, &survey.account)
            && is(&filter.queue, &survey.queue)
            && is(&filter.agent, &survey.agent)
            && (filter.scores.is_empty() || filter.scores.contains(&survey.score))
            && !(filter.commented && survey.comment.is_empty())
            && allows(&caller.queues, &survey.queue)
            && (allows(&caller.sites, &survey.site)
                || agent().is_some_and(|agent| allows(&caller.sites, agent.site.as_str())))
    }

    /// Converts up to about `wanted` of a cell's surveys, newest first. If more may follow, it also
    /// returns the position of the last record that it has read.
    async fn read<T>(
        &self,
        cell: u32,
        wanted: usize,
        convert: fn(Survey) -> T,
    ) -> Result<(Vec<T>, Option<String>), Refusal> {
        let store = &self.service.context.store;
        let deadline = Instant::now() + READ_TIME;
        let mut scan = self.scan.clone();
        let mut found = Vec::new();
        let mut last = None;
        for _ in 0..PAGES_MAX {
            let page = store.scan::<Survey>(cell, scan.clone()).await?;
            last = page.items.last().map(|stored| stored.value.position());
            let surveys = page.items.into_iter().map(|stored| stored.value);
            found.extend(surveys.filter(|survey| self.contains(survey)).map(convert));
            if page.next_cursor.is_empty() {
                return Ok((found, None));
            }
            if found.len() >= wanted || deadline <= Instant::now() {
                break;
            }
            (scan.cursor, scan.limit) = (page.next_cursor, 0);
        }
        Ok((found, last))
    }

    /// Reads all cells. Returns the surveys, the position down to which every cell was read unless
    /// all were read to their end, and the cells that did not respond.
    async fn read_all<T>(
        &self,
        wanted: usize,
        convert: fn(Survey) -> T,
    ) -> (Vec<T>, Option<String>, Vec<String>) {
        let read = |cell: &u32| timeout(limits::CELLS_WAIT, self.read(*cell, wanted, convert));
        let results = join_all(self.cells.iter().map(read)).await;
        let mut all = Vec::new();
        let mut frontier = None;
        let mut missing = Vec::new();
        for (cell, result) in self.cells.iter().zip(results) {
            match result {
                Ok(Ok((found, last))) => {
                    all.extend(found);
                    frontier = frontier.max(last);
                }
                _ => missing.push(group_name(*cell)),
            }
        }
        (all, frontier, missing)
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
    let scan = &mut selection.scan;
    let token = &request.page_token;
    validate::name_or_empty("page_token", token)?;
    if token.starts_with(ANSWERED) && scan.order == Order::IndexKey {
        scan.end = token.min(&scan.end).clone();
    } else if !token.is_empty() {
        return Err(field_invalid("page_token", "is not from a previous page"));
    }
    scan.limit = match request.page_size {
        0 => 50,
        size => size.min(PAGE_SIZE_MAX),
    };
    let size = scan.limit as usize;
    let (mut found, mut next, missing_cells) = selection.read_all(size, |survey| survey).await;
    // Below the frontier, one of the cells may have newer surveys than those that were read.
    found.retain(|survey| Some(survey.position()) >= next);
    found.sort_by_cached_key(|survey| std::cmp::Reverse(survey.position()));
    if found.len() > size {
        found.truncate(size);
        next = found.last().map(Survey::position);
    }
    let surveys = found.into_iter().map(|survey| selection.for_staff(survey));
    Ok(v1::ListSurveysResponse {
        surveys: surveys.collect::<Result<_, _>>()?,
        next_page_token: next.unwrap_or_default(),
        missing_cells,
    })
}

async fn summarize(
    service: &Surveys,
    request: &v1::SummarizeSurveysRequest,
    call: &ForwardCall,
) -> Result<v1::SummarizeSurveysResponse, Refusal> {
    let selection = Selection::new(service, request.filter.as_ref(), call)?;
    let figures = |survey: Survey| (survey.scores(), survey.needs_follow_up);
    let (found, frontier, missing_cells) = selection.read_all(usize::MAX, figures).await;
    let summary = |question: usize| {
        let count =
            |score| found.iter().filter(|answer| answer.0[question] == score).count() as u32;
        let counts = Vec::from_iter((1..=5).map(count));
        let total: u64 = counts.iter().copied().map(u64::from).sum();
        let sum: u64 = found.iter().map(|answer| u64::from(answer.0[question])).sum();
        let average = (100 * sum + total / 2).checked_div(total);
        Some(v1::ScoreSummary { counts, average_hundredths: average.unwrap_or(0) as u32 })
    };
    Ok(v1::SummarizeSurveysResponse {
        answered: found.len() as u32,
        follow_ups: found.iter().filter(|answer| answer.1).count() as u32,
        score: summary(0),
        speed: summary(1),
        resolution: summary(2),
        attitude: summary(3),
        truncated: frontier.is_some(),
        missing_cells,
    })
}
