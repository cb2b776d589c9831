//! Calls a provider from a site that can reach it.
//!
//! Invariant: no file and no inbound message passes between nodes here. The node that calls the
//! provider reads and stores them itself.

use std::time::Duration;

use bytes::Bytes;
use channel_adapter::{OutboundFile, OutboundMail, OutboundMessage, ProviderError, html};
use prost::Message as _;
use proto_api::v1::{ErrorReason, Refusal};
use requests::errors::message_malformed;
use service_kit::{Address, PeerHandler, Span};
use tokio::time::{Instant, sleep, timeout};

use crate::breaker::PROBE_TIMEOUT_MAX;
use crate::health::TICK;
use crate::masking::mask_text;
use crate::model::{WEEK_MS, hash};
use crate::rules::millis;
use crate::service::{Connection, Service};
use crate::stored::peer_request::Action;
use crate::stored::peer_response::Outcome;
use crate::stored::{Download, Outgoing, OutgoingMail, PeerRequest, PeerResponse, RefusedCopies};
use crate::trail::failure_name;
use crate::v1::ChannelHealth;

pub(crate) const METHOD: &str = "channels.relay";
/// The deadline of a provider's answer to a send or a download.
const CALL_TIMEOUT: Duration = Duration::from_secs(30);
/// The deadline of a provider's answer to a poll, which waits up to 25 s and then downloads.
const POLL_TIMEOUT: Duration = Duration::from_secs(90);
/// The time that a relayed call gets for its work in the cluster.
const STORE_TIMEOUT: Duration = Duration::from_secs(60);
/// The largest mail that `Files::put_mail` stores.
const MAIL_BYTES_MAX: usize = service_kit::MAIL_BYTES_MAX;
const _: () = assert!(channel_mail::DOWNLOAD_BYTES_MAX <= MAIL_BYTES_MAX);

/// Converts a failure inside the cluster. It does not count against the provider.
pub(crate) fn from_refusal(refused: Refusal) -> ProviderError {
    match refused.reason() {
        ErrorReason::MessageTooLarge
        | ErrorReason::NotAllowed
        | ErrorReason::NotFound
        | ErrorReason::FieldInvalid
        | ErrorReason::MessageEmpty => ProviderError::Refused(refused.message),
        _ => ProviderError::Unavailable(refused.message),
    }
}

fn unavailable(reason: &str) -> ProviderError {
    ProviderError::Unavailable(reason.to_owned())
}

impl Service {
    /// Runs an action at the healthiest site, preferably this one. Later attempts rotate among the
    /// sites that are not down. The call is canceled when its site or the account goes down or up.
    pub(crate) async fn call_provider(
        &self,
        account: &str,
        action: Action,
        attempt: u32,
    ) -> Result<Vec<u8>, ProviderError> {
        if self.context.store.is_outbound_paused() {
            return Err(unavailable("channels are paused after a restore"));
        }
        let mut sites = self.sites(account);
        let is_down = |site: &crate::health::Site| site.state.health() == ChannelHealth::Down;
        if !sites.iter().all(is_down) {
            sites.retain(|site| !is_down(site));
        }
        sites.sort_by_key(|site| (site.state.health, site.node.site != self.context.site));
        let site = sites.get(attempt as usize % sites.len().max(1));
        let site =
            site.ok_or_else(|| unavailable("no site in the account's residency is reachable"))?;
        let node = if site.node.site == self.context.site {
            &self.context.node_name
        } else {
            &site.node.name
        };
        let limit = match action {
            Action::Poll(_) => POLL_TIMEOUT,
            _ => CALL_TIMEOUT,
        };
        let before = self.reach(account, &site.node.site);
        let changed = async {
            // A recovery does not cancel a send, which could then be repeated.
            let is_poll = limit == POLL_TIMEOUT;
            loop {
                sleep(2 * TICK).await;
                let now = self.reach(account, &site.node.site);
                if now != before && (is_poll || now < before) {
                    return;
                }
            }
        };
        let recipient = match &action {
            Action::Send(message) => Some(hash(&[&message.recipient])),
            _ => None,
        };
        let local = self.local(account);
        let started = Instant::now();
        let result = tokio::select! {
            biased;
            result = self.relay(node, account, action, limit + STORE_TIMEOUT) => result,
            () = changed => return Err(unavailable("the channel's health changed during the call")),
        };
        match (&result, recipient) {
            (Ok(_), Some(recipient)) => local.monitor.report_sent(&recipient),
            (Err(ProviderError::Unavailable(_)), Some(recipient)) => {
                local.monitor.report_unsent(&recipient, &site.node.site, started);
            }
            _ => {}
        }
        result
    }

    /// Returns whether an account is usable, and whether a site reaches its provider.
    fn reach(&self, account: &str, site: &str) -> (bool, bool) {
        let mut sites = self.sites(account).into_iter();
        let reaches = sites.any(|candidate| {
            candidate.node.site == site && candidate.state.health() != ChannelHealth::Down
        });
        (self.is_usable(account), reaches)
    }

    /// Runs an action on a node.
    pub(crate) async fn relay(
        &self,
        node: &str,
        account: &str,
        action: Action,
        limit: Duration,
    ) -> Result<Vec<u8>, ProviderError> {
        if node == self.context.node_name {
            let result = timeout(limit, self.execute(account, action)).await;
            return result.unwrap_or_else(|_| Err(unavailable("the call timed out")));
        }
        let request = PeerRequest { account: account.to_owned(), action: Some(action) };
        let response = self.context.peers.call(node, METHOD, request.encode_to_vec().into(), limit);
        let response = response.await.map_err(|refused| unavailable(&refused.message))?;
        match PeerResponse::decode(response).ok().and_then(|response| response.outcome) {
            Some(Outcome::Done(value)) => Ok(value.into()),
            Some(Outcome::Unavailable(reason)) => Err(ProviderError::Unavailable(reason)),
            Some(Outcome::RetryAfterMs(ms)) => {
                Err(ProviderError::RetryAfter(Duration::from_millis(ms)))
            }
            Some(Outcome::Refused(reason)) => Err(ProviderError::Refused(reason)),
            Some(Outcome::CopiesRefused(RefusedCopies { provider_id, recipients, reason })) => {
                Err(ProviderError::CopiesRefused { provider_id, recipients, reason })
            }
            None => Err(unavailable("the relaying node's response is malformed")),
        }
    }

    /// The future is boxed because a poll can cause a download.
    fn execute<'a>(
        &'a self,
        account: &'a str,
        action: Action,
    ) -> futures::future::BoxFuture<'a, Result<Vec<u8>, ProviderError>> {
        Box::pin(async move {
            let connection = self.connect(account).await;
            let connection = connection.map_err(|refused| unavailable(&refused.message));
            match action {
                Action::Send(message) => {
                    return self.send_here(account, &connection?, message).await;
                }
                Action::Poll(cursor) => {
                    return self.poll_here(account, &connection?, &cursor).await;
                }
                Action::Download(file) => {
                    return self.download_here(account, &connection?, file).await;
                }
                Action::Probe(_) => {
                    let probed = timeout(PROBE_TIMEOUT_MAX, connection?.adapter.probe()).await;
                    probed.map_err(|_| unavailable("the provider did not respond"))??;
                }
                Action::Alarm(has_failed) => self.local(account).monitor.receive_alarm(has_failed),
                Action::FailingSends(_) => self.local(account).monitor.receive_failing_sends(),
                Action::State(state) => self.local(account).monitor.receive_state(state),
            }
            Ok(Vec::new())
        })
    }

    /// Runs an adapter's call with a deadline and a span, and reports its failure to the breaker.
    async fn observe<T>(
        &self,
        name: &str,
        account: &str,
        limit: Duration,
        call: impl Future<Output = Result<T, ProviderError>>,
    ) -> Result<T, ProviderError> {
        let mut span = Span::provider_call(name);
        span.set("antiphon.account", account);
        let result = timeout(limit, call).await;
        let result = result.unwrap_or_else(|_| Err(unavailable("the provider did not respond")));
        if let Err(error) = &result {
            span.fail(failure_name(error));
        }
        if matches!(result, Err(ProviderError::Unavailable(_))) {
            self.local(account).monitor.report_failure();
        }
        result
    }

    /// Returns the text of an HTML file, or an empty string if there is none or it has expired.
    async fn load_html(&self, owner: &Address, file_id: &str) -> Result<String, Refusal> {
        if file_id.is_empty() {
            return Ok(String::new());
        }
        let files = self.context.links.files.get()?;
        match files.get(owner, file_id).await {
            Ok((_, bytes)) => Ok(String::from_utf8_lossy(&bytes).into_owned()),
            Err(refused) if refused.reason() == ErrorReason::NotFound => Ok(String::new()),
            Err(refused) => Err(refused),
        }
    }

    async fn load_mail(
        &self,
        owner: &Address,
        mail: OutgoingMail,
    ) -> Result<OutboundMail, Refusal> {
        let body = self.load_html(owner, &mail.html_file_id).await?;
        let mut quoted_html = self.load_html(owner, &mail.quoted_html_file_id).await?;
        let quoted_text = mail.quoted_text;
        if quoted_html.is_empty() && !quoted_text.is_empty() {
            let convert = move || html::from_mail_text(&quoted_text, usize::MAX);
            quoted_html = self.context.env.compute.run(convert).await;
        }
        Ok(OutboundMail {
            alias: mail.alias,
            ticket_reference: mail.ticket_reference,
            subject: mail.subject,
            to: mail.to,
            cc: mail.cc,
            bcc: mail.bcc,
            references: mail.references,
            html: body,
            quote_heading: mail.quote_heading,
            quoted_html,
        })
    }

    async fn send_here(
        &self,
        account: &str,
        connection: &Connection,
        outgoing: Outgoing,
    ) -> Result<Vec<u8>, ProviderError> {
        // The node that chose the account may have an older replica than this one.
        if outgoing.is_for_staff && !self.sends_staff_mail(account) {
            return Err(unavailable("the mailbox does not send mail to staff"));
        }
        let owner = Address { account: outgoing.owner_account, customer: outgoing.owner_customer };
        let mut files = Vec::new();
        for attached in outgoing.files {
            let id = &attached.id;
            let store = self.context.links.files.get().map_err(from_refusal)?;
            let (file, bytes) = store.get(&owner, id).await.map_err(from_refusal)?;
            let url = store.url(&owner, id, WEEK_MS).map_err(from_refusal)?;
            files.push(OutboundFile {
                name: if attached.name.is_empty() { file.name } else { attached.name },
                content_type: file.content_type,
                bytes,
                url,
                content_id: attached.content_id,
            });
        }
        let mail = self.load_mail(&owner, outgoing.mail.unwrap_or_default()).await;
        let message = OutboundMessage {
            idempotency_key: outgoing.key,
            recipient: outgoing.recipient,
            author_name: outgoing.author_name,
            text: outgoing.text,
            mail: mail.map_err(from_refusal)?,
            files,
            template: outgoing.template.map(|template| channel_adapter::Template {
                name: template.name,
                language: template.language,
                parameters: template.parameters,
            }),
            is_automatic: outgoing.is_automatic,
            thread: outgoing.thread,
            reply_token: outgoing.reply_token,
            webhook_url: self.webhook_urls(account).into_iter().next().unwrap_or_default(),
        };
        let local = self.local(account);
        let send = connection.adapter.send(&message);
        let sent =
            local.monitor.watch(self.observe("provider send", account, CALL_TIMEOUT, send)).await;
        // A spam filter can name the link to which it objects.
        sent.map(String::into_bytes).map_err(|error| match error {
            ProviderError::Refused(reason) => ProviderError::Refused(mask_text(&reason)),
            ProviderError::Unavailable(reason) => ProviderError::Unavailable(mask_text(&reason)),
            error => error,
        })
    }

    /// Returns the new cursor after every event is stored.
    async fn poll_here(
        &self,
        account: &str,
        connection: &Connection,
        cursor: &str,
    ) -> Result<Vec<u8>, ProviderError> {
        let polled = self
            .observe("provider poll", account, POLL_TIMEOUT, connection.adapter.poll(cursor))
            .await;
        // The provider answers, so no probe would notice that its messages do not arrive.
        if let Err(ProviderError::Refused(reason)) = &polled {
            self.note_inbound_result(
                account,
                &Err(requests::errors::refusal(proto_api::v1::ErrorReason::WrongState, reason)),
            );
        }
        let polled = polled?;
        let stored = self.accept_all(account, polled.events).await;
        stored.map_err(|refused| unavailable(&refused.message))?;
        Ok(polled.cursor.into_bytes())
    }

    async fn download_here(
        &self,
        account: &str,
        connection: &Connection,
        file: Download,
    ) -> Result<Vec<u8>, ProviderError> {
        let store = self.context.links.files.get().map_err(from_refusal)?;
        let bytes_max = if file.is_mail {
            MAIL_BYTES_MAX
        } else {
            usize::try_from(store.size_bytes_max()).unwrap_or(usize::MAX)
        };
        let download = connection.adapter.download(&file.reference, bytes_max);
        let bytes = self.observe("provider download", account, CALL_TIMEOUT, download).await?;
        let owner = Address { account: file.owner_account, customer: file.owner_customer };
        let stored = if file.is_mail {
            store.put_mail(&owner, &file.name, bytes).await
        } else {
            store.put(&owner, &file.name, bytes).await
        };
        match stored.map_err(from_refusal) {
            Ok(attachment) => Ok(attachment.encode_to_vec()),
            // The provider has done its part, and the file needs space.
            Err(ProviderError::Unavailable(_)) => Err(ProviderError::RetryAfter(Duration::ZERO)),
            Err(error) => Err(error),
        }
    }
}

#[async_trait::async_trait]
impl PeerHandler for Service {
    async fn handle(&self, request: Bytes) -> Result<Bytes, Refusal> {
        let request = PeerRequest::decode(request).map_err(|_| message_malformed())?;
        let action = request.action.ok_or_else(message_malformed)?;
        let outcome = match self.execute(&request.account, action).await {
            Ok(value) => Outcome::Done(value.into()),
            Err(ProviderError::Unavailable(reason)) => Outcome::Unavailable(reason),
            Err(ProviderError::RetryAfter(delay)) => Outcome::RetryAfterMs(millis(delay)),
            Err(ProviderError::Refused(reason)) => Outcome::Refused(reason),
            Err(ProviderError::CopiesRefused { provider_id, recipients, reason }) => {
                Outcome::CopiesRefused(RefusedCopies { provider_id, recipients, reason })
            }
        };
        Ok(PeerResponse { outcome: Some(outcome) }.encode_to_vec().into())
    }
}
