//! Answers the dialogue's queries within the turn's deadline, behind a circuit breaker.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};
use service_kit::{Address, ArticleMatch, ArticleQuery, CircuitBreaker};
use tokio::time::error::Elapsed;
use tokio::time::{Instant, timeout_at};

use crate::model::{Answer, PLAUSIBLE_PERCENT, Query};
use crate::stored::{Reason, Session};
use crate::turn::Turn;
use crate::v1::BotKind;
use crate::{Service, llm};

/// How long after a message its answer is due, including the time that the turn waited to start.
const ANSWER_TIME: Duration = Duration::from_millis(4_200);
/// The time that a turn still gets if it starts late, as after a failover.
const LATE_ANSWER_TIME: Duration = Duration::from_secs(1);
/// How long an open circuit skips the bot before it admits one trial.
const OPEN_TIME: Duration = Duration::from_secs(30);
const MATCHES_MAX: usize = 3;

/// This node's circuit breakers by channel account, each with the revision of the bot that it guards.
pub(crate) type Breakers = Mutex<BTreeMap<String, (u64, CircuitBreaker)>>;

impl Service {
    /// Returns the result of a query. Any failure is a missing answer, which leads to a handoff.
    pub(crate) async fn answer(&self, turn: &Turn, session: &Session, query: Query) -> Answer {
        let waited =
            Duration::from_millis(self.context.now_ms().saturating_sub(turn.written_wall_ms));
        let left = ANSWER_TIME.saturating_sub(waited).max(LATE_ANSWER_TIME);
        let deadline = Instant::now() + left.min(turn.bot.timeout());
        let search = |question, record_miss| {
            let query = ArticleQuery {
                account: turn.conversation.account.clone(),
                customer: turn.conversation.customer.clone(),
                language: session.language.clone(),
                text: question,
                limit: MATCHES_MAX,
                record_miss: record_miss && !turn.conversation.synthetic,
            };
            self.search(query, deadline)
        };
        let answer = match query {
            Query::Orders(text) => self.orders(turn, &text, deadline).await,
            // Searching again ensures that the article is still public.
            Query::Article { question, id } => search(question, false).await.map(|mut found| {
                found.retain(|article| article.id == id);
                found.iter_mut().for_each(|article| article.confidence_percent = 100);
                Answer::Articles(found)
            }),
            Query::Question(text) => match turn.bot.kind() {
                BotKind::Unspecified | BotKind::BuiltIn => {
                    search(text, true).await.map(Answer::Articles)
                }
                BotKind::Llm => match search(text.clone(), true).await {
                    Some(found) => self.generate(turn, session, (&text, found), deadline).await,
                    None => None,
                },
                BotKind::Webhook | BotKind::Grpc => {
                    let call = self.call_external(turn, session, text);
                    self.guarded(turn, deadline, call).await
                }
            },
        };
        answer.unwrap_or(Answer::Missing(Reason::BotFailed))
    }

    async fn search(&self, query: ArticleQuery, deadline: Instant) -> Option<Vec<ArticleMatch>> {
        let knowledge = self.context.links.knowledge.get().ok()?;
        let found = timeout_at(deadline, knowledge.search_public(&query)).await;
        logged(&query.account, found.map(|result| result.map_err(|refusal| refusal.message)))
    }

    /// Returns the orders of the conversation's own customer. An order number in `text` only
    /// narrows that list.
    async fn orders(&self, turn: &Turn, text: &str, deadline: Instant) -> Option<Answer> {
        let customer = Address::of(&turn.conversation);
        let crm = self.context.links.crm.get().ok()?;
        let found = timeout_at(deadline, crm.orders(&customer)).await;
        let found = found.map(|result| result.map_err(|refusal| refusal.message));
        let mut orders = logged(&customer.account, found)?.unwrap_or_default();
        let text = text.to_lowercase();
        let is_named = |id: &str| !id.is_empty() && text.contains(&id.to_lowercase());
        if orders.iter().any(|order| is_named(&order.id)) {
            orders.retain(|order| is_named(&order.id));
        }
        Some(Answer::Orders(orders))
    }

    async fn generate(
        &self,
        turn: &Turn,
        session: &Session,
        (question, mut sources): (&str, Vec<ArticleMatch>),
        deadline: Instant,
    ) -> Option<Answer> {
        sources.retain(|article| article.confidence_percent >= PLAUSIBLE_PERCENT);
        if sources.is_empty() {
            return Some(Answer::Missing(Reason::LowConfidence));
        }
        let mut request = llm::request(turn, question, &sources);
        request.timeout = deadline.saturating_duration_since(Instant::now());
        let (_, budget) = turn.bot.token_limits();
        if session.tokens.saturating_add(llm::estimate_tokens(&request)) > budget {
            return Some(Answer::Missing(Reason::Budget));
        }
        let models = self.context.links.models.get().ok()?;
        let call = async {
            let reply = models.chat(&request).await.map_err(|refusal| refusal.message)?;
            // A customer can provoke a bad reply, so it does not count against the circuit.
            let checked = llm::check(reply, &request, sources, &session.last_answer);
            let answer = logged(&request.account, Ok(checked));
            Ok(answer.unwrap_or(Answer::Missing(Reason::BotFailed)))
        };
        self.guarded(turn, deadline, call).await
    }

    /// Calls an outside service, unless its circuit is open. An error must contain no message text.
    async fn guarded(
        &self,
        turn: &Turn,
        deadline: Instant,
        call: impl Future<Output = Result<Answer, String>>,
    ) -> Option<Answer> {
        let account = turn.conversation.account.as_str();
        if self.context.store.is_outbound_paused() || !self.breaker(turn).admit() {
            return None;
        }
        let answer = logged(account, timeout_at(deadline, call).await);
        match answer {
            Some(_) => self.breaker(turn).record_success(),
            None => self.breaker(turn).record_failure(),
        };
        answer
    }

    /// Returns the breaker of a turn's bot. A change of the bot's settings closes it.
    fn breaker(&self, turn: &Turn) -> MappedMutexGuard<'_, CircuitBreaker> {
        MutexGuard::map(self.breakers.lock(), |breakers| {
            let closed = || (turn.revision, CircuitBreaker::for_calls(OPEN_TIME));
            let entry = breakers.entry(turn.conversation.account.clone()).or_insert_with(closed);
            if entry.0 != turn.revision {
                *entry = closed();
            }
            &mut entry.1
        })
    }
}

/// Returns the result of a call, or logs why there is none.
fn logged<T>(account: &str, result: Result<Result<T, String>, Elapsed>) -> Option<T> {
    let result = result.unwrap_or_else(|_| Err("no answer in time".to_owned()));
    result.inspect_err(|error| log_failure(account, error)).ok()
}

pub(crate) fn log_failure(account: &str, error: &str) {
    tracing::warn!(account, error, "a bot failed to answer");
}
