//! The timer of an import. It reads one page of an API each time that it fires, ends a wait that has
//! lasted too long, and deletes the source's token afterward.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use proto_api::v1::{ErrorReason, Refusal};
use records::Record;
use requests::errors::{RefusalExt as _, internal, refusal};
use service_kit::portable::{File, ImportRun};
use service_kit::{
    CONTROL_GROUP, Entity as _, MINUTE_MS, RetryPolicy, SealedValue, SecretPurpose, Stored, Timer,
    Transaction, not_allowed,
};
use tokio::time::{sleep, timeout};

use crate::Service;
use crate::apply::Counted;
use crate::job::token_name;
use crate::source::{Source, SourceError};
use crate::stored::Job;
use crate::v1::{Import, ImportSource, ImportState, SourceKind};

/// An import gives up after failing for about a day.
const RETRY: RetryPolicy = RetryPolicy::growing(2_000, 10 * MINUTE_MS).with_attempts(150);
/// The failures of a page, in about eight minutes, after which files that do not arrive are skipped.
const FAILURES_BEFORE_SKIPPING: u32 = 8;
const PAGE_TIMEOUT: Duration = Duration::from_secs(600);
/// The longest pause that a source can ask for.
const PAUSE_MAX: Duration = Duration::from_secs(600);
/// How long an import waits for its token, which is stored after it.
const TOKEN_WAIT_MS: u64 = MINUTE_MS;
/// How often one file waits for a rate limit.
const FILE_ATTEMPTS_MAX: usize = 5;
/// The largest file that `AttachmentSettings` can allow.
const FILE_BYTES_MAX: usize = service_kit::FILE_BYTES_MAX;

/// The import that a batch belongs to.
pub(crate) struct Run<'a> {
    is_dry: bool,
    is_export: bool,
    source: Option<&'a dyn Source>,
    skips_unavailable: bool,
}

impl<'a> Run<'a> {
    pub(crate) fn new(job: &Job, source: Option<&'a dyn Source>) -> Self {
        Self {
            is_dry: job.import().state() == ImportState::Counting,
            is_export: job.import().source_kind() == SourceKind::Export,
            source,
            skips_unavailable: job.failures >= FAILURES_BEFORE_SKIPPING,
        }
    }

    fn unavailable(&self, problem: String) -> Refusal {
        if self.skips_unavailable {
            not_allowed(problem)
        } else {
            refusal(ErrorReason::NodeUnreachable, problem).retry(1_000)
        }
    }
}

#[async_trait::async_trait]
impl ImportRun for Run<'_> {
    fn is_dry(&self) -> bool {
        self.is_dry
    }

    fn is_export(&self) -> bool {
        self.is_export
    }

    async fn content(&self, file: &File) -> Result<Bytes, Refusal> {
        let Some(source) = self.source.filter(|_| !file.url.is_empty()) else {
            return Ok(file.data.clone());
        };
        for _ in 0..FILE_ATTEMPTS_MAX {
            match source.fetch(&file.url, FILE_BYTES_MAX).await {
                Ok(bytes) => return Ok(bytes),
                // Repeating the page would fetch its other files again, and reach the limit again.
                Err(SourceError::RateLimited(pause)) => sleep(pause.min(PAUSE_MAX)).await,
                Err(SourceError::Unavailable(problem)) => return Err(self.unavailable(problem)),
                Err(SourceError::Refused(problem)) => return Err(not_allowed(problem)),
            }
        }
        Err(self.unavailable("the source keeps limiting the rate of downloads".to_owned()))
    }
}

/// Returns the ID of the record that holds an import's token.
pub(crate) fn sealed_name(import_id: &str) -> String {
    format!("secret/{}", token_name(import_id))
}

fn to_source_error(refused: Refusal) -> SourceError {
    SourceError::Unavailable(refused.message)
}

impl Service {
    /// Creates the reader of an API, whose connections pass the address guard.
    pub(crate) async fn open(
        &self,
        source: &ImportSource,
        token: &str,
    ) -> Result<Box<dyn Source>, Refusal> {
        let context = &self.context;
        let ca_file = context.config.borrow().webhooks.ca_file.clone();
        let client = self.clients.get(&context.env, &ca_file, source.allow_private_host).await;
        let client = client.map_err(|error| internal(error.to_string()))?;
        crate::sources::open(source, token, client.clone(), context.now_ms())
    }

    async fn delete_token(&self, import_id: &str) -> Result<(), Refusal> {
        let mut writes = Transaction::default();
        writes.delete::<SealedValue>(&sealed_name(import_id));
        self.context.store.commit(CONTROL_GROUP, writes).await.map(drop)
    }

    /// Returns an import's token, which is empty if its source needs none.
    async fn token(&self, import: &Import, settings: &ImportSource) -> Result<String, SourceError> {
        if !settings.kind().needs_token() {
            return Ok(String::new());
        }
        let name = token_name(&import.import_id);
        let vault = &self.context.vault;
        let token = vault.check_secret("token", &name, SecretPurpose::Import, &settings.url).await;
        let Some(token) = token.map_err(to_source_error)? else {
            return Err(if self.context.now_ms() < import.started_wall_ms + TOKEN_WAIT_MS {
                SourceError::RateLimited(Duration::ZERO)
            } else {
                SourceError::Refused("its token is missing; start it again".to_owned())
            });
        };
        Ok(String::from_utf8(token).unwrap_or_default())
    }

    async fn import_page(&self, due: &Stored<Job>) -> Result<(), SourceError> {
        let import = due.value.import();
        let settings = import.source.clone().unwrap_or_default();
        let token = self.token(import, &settings).await?;
        let source = self.open(&settings, &token).await.map_err(to_source_error)?;
        let Ok(page) = timeout(PAGE_TIMEOUT, source.read(&due.value.cursor)).await else {
            return Err(SourceError::Unavailable("the source does not answer".to_owned()));
        };
        let page = page?;
        let run = Run::new(&due.value, Some(&*source));
        let mut counted = Counted::default();
        let applied = Box::pin(self.apply(import, page.batch, &run, &mut counted)).await;
        let tally = applied.map_err(to_source_error)?;
        let mut job = due.value.clone();
        let is_last = page.next_cursor.is_none();
        job.cursor = page.next_cursor.unwrap_or_default();
        job.import_mut().percent = page.percent.max(import.percent).min(99);
        self.advance(due, job, tally, is_last).await.map(drop).map_err(to_source_error)
    }
}

impl Job {
    /// Pauses or ends an import after a page has failed.
    fn fail(&mut self, error: SourceError, now_ms: u64) {
        match error {
            SourceError::RateLimited(pause) => {
                let pause_ms = pause.min(PAUSE_MAX).as_millis() as u64;
                self.import_mut().paused_until_wall_ms = now_ms + pause_ms.max(1_000);
            }
            SourceError::Unavailable(problem) if !RETRY.is_exhausted(self.failures) => {
                self.failures += 1;
                let due_ms = RETRY.due_ms(self.failures, now_ms);
                let import = self.import_mut();
                import.paused_until_wall_ms = due_ms;
                import.problem = problem;
            }
            SourceError::Unavailable(problem) | SourceError::Refused(problem) => {
                self.move_to(ImportState::Failed, &problem);
            }
        }
    }
}

/// The timer of [`Job`].
pub(crate) struct Puller(pub(crate) Arc<Service>);

#[async_trait::async_trait]
impl Timer for Puller {
    fn kind(&self) -> &'static str {
        Job::KIND
    }

    async fn fire(&self, _cell: u32, due: &Record) -> Result<(), Refusal> {
        let service = &*self.0;
        let due = Stored::<Job>::decode(due)?;
        let mut job = due.value.clone();
        if job.import().is_reading() {
            let Err(error) = service.import_page(&due).await else {
                return Ok(());
            };
            job.fail(error, service.context.now_ms());
        } else if job.import().state() == ImportState::Waiting {
            job.move_to(ImportState::Canceled, "no admin has continued it within seven days");
        } else {
            service.delete_token(&job.id()).await?;
            job.has_token = false;
        }
        service.save(&due, job).await.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_refusal_or_a_long_outage_ends_an_import() {
        let mut job = Job { has_token: true, ..Job::default() };
        job.start_importing();
        job.fail(SourceError::RateLimited(Duration::from_secs(60)), 1_000);
        assert_eq!(job.due_at_ms(), 61_000);
        let outage = SourceError::Unavailable("no answer".to_owned());
        for _ in 0..RETRY.attempts_max {
            job.fail(outage.clone(), 1_000);
        }
        assert!(job.import().is_reading());
        job.fail(outage, 1_000);
        assert_eq!(job.import().state(), ImportState::Failed);
        assert_eq!(job.due_at_ms(), 1, "the token is deleted at once");
    }
}
