//! Answers the dialogue's queries within the turn's deadline, behind a circuit breaker.

use std::collections::BTreeMap;
use std::time::Duration;

use kit::{Address, CircuitBreaker};
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};
use tokio::time::error::Elapsed;
use tokio::time::{Instant, timeout_at};

use crate::bots::Service;
use crate::bots::model::{Answer, Query};
use crate::bots::stored::{Reason, Session};
use crate::bots::turn::Turn;
use crate::bots::understanding::codes;
use crate::bots::understanding::recognize::is_request;
use crate::bots::v1::BotKind;
use crate::{ArticleMatch, ArticleQuery};

/// How long after a message its answer is due, including the time that the turn waited to start. A
/// bot with a longer time limit has that instead.
const ANSWER_TIME: Duration = Duration::from_millis(4_200);
/// The time that a turn still gets if it starts late, as after a failover.
const LATE_ANSWER_TIME: Duration = Duration::from_secs(1);
/// How long an open circuit skips the bot before it admits one trial.
const OPEN_TIME: Duration = Duration::from_secs(30);
/// How long a reply waits for a rejected answer to be reported.
const REPORT_TIME: Duration = Duration::from_millis(500);
const MATCHES_MAX: usize = 3;

/// This node's circuit breakers by channel account, each with the revision of the bot that it guards.
pub(crate) type Breakers = Mutex<BTreeMap<String, (u64, CircuitBreaker)>>;

impl Service {
    /// Returns the result of a query. Any failure is a missing answer, which leads to a handoff.
    pub(crate) async fn answer(&self, turn: &Turn, session: &Session, query: Query) -> Answer {
        let waited =
            Duration::from_millis(self.context.now_ms().saturating_sub(turn.written_wall_ms));
        let due = ANSWER_TIME.max(turn.bot.timeout());
        let left = due.saturating_sub(waited).max(LATE_ANSWER_TIME);
        let deadline = Instant::now() + left.min(turn.bot.timeout());
        let search = |question: String, record_miss: bool| {
            // A request for a procedure needs no article.
            let record_miss = record_miss && !is_request(&turn.offer.procedures, &question);
            let query = ArticleQuery {
                account: turn.conversation.account.clone(),
                customer: turn.conversation.customer.clone(),
                language: session.language.clone(),
                text: question,
                previous: session.previous_questions(),
                limit: MATCHES_MAX,
                record_miss: record_miss && !turn.conversation.synthetic,
            };
            self.search(query, deadline)
        };
        let answer = match query {
            Query::Orders(text) => self.orders(turn, &text, deadline).await,
            Query::Article(id) => self.article(turn, &id, deadline).await,
            Query::Question(text) => match turn.bot.kind() {
                BotKind::Unspecified | BotKind::BuiltIn => {
                    search(text, true).await.map(Answer::Articles)
                }
                BotKind::Llm => match search(text.clone(), true).await {
                    Some(found) if found.is_empty() && !turn.has_tools() => {
                        Some(Answer::Articles(found))
                    }
                    Some(found) => {
                        let call = self.generate(turn, session, &text, found, deadline);
                        self.guarded(turn, deadline, Box::pin(call)).await
                    }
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

    /// Tells the knowledge base that the answer to the latest question did not help.
    pub(crate) async fn report_rejection(&self, turn: &Turn, session: &Session) {
        let question = session.questions.last().filter(|_| !turn.conversation.synthetic);
        let Some(question) = question else {
            return;
        };
        let query = ArticleQuery {
            account: turn.conversation.account.clone(),
            customer: turn.conversation.customer.clone(),
            language: session.language.clone(),
            text: question.clone(),
            previous: session.previous_questions(),
            limit: MATCHES_MAX,
            record_miss: true,
        };
        let recorded = self.knowledge.record_rejection(&query);
        timeout_at(Instant::now() + REPORT_TIME, recorded).await.ok();
    }

    /// Returns the articles that match a text, and records no miss.
    pub(crate) async fn closest_articles(
        &self,
        turn: &Turn,
        language: &str,
        text: &str,
    ) -> Vec<ArticleMatch> {
        let query = ArticleQuery {
            account: turn.conversation.account.clone(),
            customer: turn.conversation.customer.clone(),
            language: language.to_owned(),
            text: text.to_owned(),
            previous: String::new(),
            limit: MATCHES_MAX,
            record_miss: false,
        };
        self.search(query, Instant::now() + LATE_ANSWER_TIME).await.unwrap_or_default()
    }

    async fn search(&self, query: ArticleQuery, deadline: Instant) -> Option<Vec<ArticleMatch>> {
        let found = timeout_at(deadline, self.knowledge.search_public(&query)).await;
        logged(&query.account, found.map(|result| result.map_err(|refusal| refusal.message)))
    }

    /// Returns a suggested article, unless it is no longer public.
    async fn article(&self, turn: &Turn, id: &str, deadline: Instant) -> Option<Answer> {
        let found = timeout_at(deadline, self.knowledge.public_article(id)).await;
        let found = logged(&turn.conversation.account, found.map(Ok))?;
        Some(found.map_or(Answer::Articles(Vec::new()), Answer::Chosen))
    }

    /// Returns the orders of the conversation's own customer. An order number in `text` only
    /// narrows that list.
    async fn orders(&self, turn: &Turn, text: &str, deadline: Instant) -> Option<Answer> {
        let customer = Address::of(&turn.conversation);
        let channel = self.channels.info(&customer.account);
        if channel.is_some_and(|channel| channel.doubts(&turn.conversation)) {
            return None;
        }
        let found = timeout_at(deadline, self.customers.orders(&customer)).await;
        let found = found.map(|result| result.map_err(|refusal| refusal.message));
        let mut orders = logged(&customer.account, found)?.unwrap_or_default();
        let text = codes::compact(text);
        let is_named = |id: &str| !id.is_empty() && text.contains(&codes::compact(id));
        if orders.iter().any(|order| is_named(&order.id)) {
            orders.retain(|order| is_named(&order.id));
        }
        Some(Answer::Orders(orders))
    }

    /// Calls an outside service, unless its circuit is open. An error must contain no message text.
    async fn guarded(
        &self,
        turn: &Turn,
        deadline: Instant,
        call: impl Future<Output = Result<Answer, String>>,
    ) -> Option<Answer> {
        let account = turn.conversation.account.as_str();
        if self.context.store.is_outbound_paused() {
            return None;
        }
        // A test must not open or close the circuit for customers.
        if turn.is_trial {
            return logged(account, timeout_at(deadline, call).await);
        }
        if !self.breaker(turn).admit() {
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
