//! An agent or a customer, who makes calls and files their results in the office.

use std::sync::Arc;
use std::time::Duration;

use console_page::script::Script;
use console_page::{Company, Connection, Failure};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::{FILE_NAME, Office};
use crate::admin::{items, text};
use crate::ledger::Outcome;

/// A call that takes longer than this is noted.
const SLOW_CALL: Duration = Duration::from_secs(3);

/// An agent or a customer.
pub struct Person {
    pub name: String,
    pub office: Arc<Office>,
}

impl Person {
    /// Makes a call with a new request ID. It is retried until it has a definite result, like a
    /// message in the outbox of the console or the widget.
    pub(crate) async fn change(
        &self,
        connection: &Connection,
        method: &str,
        mut request: Value,
    ) -> Result<Value, Failure> {
        request["requestId"] = self.request_id().into();
        let on_retry =
            |failure: &Failure| self.office.count_error(method, &failure.reason, &failure.message);
        self.timed(method, connection.insist(method, &request, &on_retry).boxed()).await
    }

    /// Makes a call that the page gives up after a while.
    pub(crate) async fn call(
        &self,
        connection: &Connection,
        method: &str,
        request: Value,
    ) -> Result<Value, Failure> {
        self.timed(method, connection.call(method, &request).boxed()).await
    }

    /// Uploads a file to the path that `method` grants, and returns the attachment.
    pub(crate) async fn upload(
        &self,
        connection: &Connection,
        method: &str,
        mut owner: Value,
        content: Vec<u8>,
    ) -> Result<Value, Failure> {
        owner["name"] = FILE_NAME.into();
        owner["sizeBytes"] = content.len().into();
        let grant = self.call(connection, method, owner).await?;
        self.timed("upload", connection.upload(text(&grant["path"]), content).boxed()).await
    }

    /// Returns the content of each file of a conversation's message.
    pub(crate) async fn download(
        &self,
        connection: &Connection,
        conversation_id: &str,
        message: &Value,
    ) -> Result<Vec<Vec<u8>>, Failure> {
        let mut files = Vec::new();
        for file in items(&message["attachments"]) {
            let request = json!({"conversationId": conversation_id, "attachmentId": file["id"]});
            let grant = self.call(connection, "AttachmentService/GetDownload", request).await?;
            let downloading = connection.download(text(&grant["path"])).boxed();
            files.push(self.timed("download", downloading).await?);
        }
        Ok(files)
    }

    /// The call is boxed, so that a person who is only waiting needs no memory for one.
    async fn timed<T>(
        &self,
        method: &str,
        call: BoxFuture<'_, Result<T, Failure>>,
    ) -> Result<T, Failure> {
        let started = Instant::now();
        let result = call.await;
        self.record(method, started.elapsed(), 0);
        result.inspect_err(|failure| self.count_failure(method, failure))
    }
}

impl Company for Person {
    fn script(&self) -> &Script {
        &self.office.script
    }

    fn request_id(&self) -> String {
        self.office.random.uuid()
    }

    fn record(&self, method: &str, latency: Duration, bytes: usize) {
        if latency > SLOW_CALL {
            self.office.note(format_args!("{}: {method} has taken {latency:.1?}", self.name));
        }
        self.office.log.lock().add_call(method, latency, bytes);
    }

    fn count_failure(&self, method: &str, failure: &Failure) {
        let what = format!("{}: {method}: {failure}", self.name);
        if failure.reason == "INTERNAL" {
            self.office.violation(what);
        } else {
            self.office.note(what);
        }
        self.office.log.lock().add_failure(method, &failure.reason);
        self.office.count_error(method, &failure.reason, &failure.message);
    }
}

/// Returns what a page tells the sender of a message.
pub(crate) fn outcome(result: &Result<Value, Failure>) -> Outcome {
    match result {
        Ok(_) => Outcome::Acknowledged,
        // A caller who has lost the right to a call does not learn what became of an earlier attempt.
        Err(failure) if failure.reason == "UNAUTHENTICATED" => Outcome::Unknown,
        Err(_) => Outcome::Refused,
    }
}
