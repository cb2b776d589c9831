//! The readers of other products' data: the APIs of Zendesk and Chatwoot, mailbox files and sitemaps.
//!
//! `api` makes the requests of both APIs, and `json` reads their responses. `markdown` and
//! `placeholders` convert articles and canned replies.
//!
//! Invariant: one unreadable item is listed as skipped, and never ends an import.

mod api;
mod chatwoot;
mod json;
mod markdown;
pub(crate) mod mbox;
mod placeholders;
mod sitemap;
mod zendesk;

#[cfg(test)]
mod chatwoot_test;
#[cfg(test)]
mod fake_test;
#[cfg(test)]
mod mbox_test;
#[cfg(test)]
mod pull_test;
#[cfg(test)]
mod sitemap_test;
#[cfg(test)]
mod zendesk_test;

use outbound::address_guard::parse_url;
use proto_api::v1::Refusal;
use requests::errors::field_invalid;

use crate::source::Source;
use crate::v1::{ImportSource, SourceKind};

/// Creates the reader of an API, without making a request. `client` must follow no redirects.
///
/// # Errors
/// Returns `FIELD_INVALID` if the address, the user or the token is malformed.
pub(crate) fn open(
    source: &ImportSource,
    token: &str,
    client: reqwest::Client,
    now_ms: u64,
) -> Result<Box<dyn Source>, Refusal> {
    let url = parse_url(&source.url).map_err(|error| field_invalid("source.url", error))?;
    if source.kind() == SourceKind::Sitemap {
        let api = api::Api::new(client, url, now_ms);
        return Ok(Box::new(sitemap::Sitemap::new(api, &source.path_prefix)));
    }
    if url.scheme() == "http" && !source.allow_private_host {
        return Err(field_invalid("source.url", "must start with https://, to protect the token"));
    }
    let token = token.trim();
    if token.is_empty() {
        return Err(field_invalid("token", "is required"));
    }
    let user = source.user.trim();
    let api = api::Api::new(client, url, now_ms);
    match source.kind() {
        SourceKind::Zendesk => Ok(Box::new(zendesk::Zendesk::new(api, user, token)?)),
        SourceKind::Chatwoot => Ok(Box::new(chatwoot::Chatwoot::new(api, user, token)?)),
        _ => Err(field_invalid("source.kind", "is not an API")),
    }
}
