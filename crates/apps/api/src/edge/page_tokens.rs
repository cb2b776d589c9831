//! Encrypts the page tokens of all lists.
//!
//! A handler's token is a plain position, which can have a customer's name or a hidden ticket's ID.
//! The edge encrypts it with the cluster key, for one method and one request. So every node accepts the
//! token, no client can read or forge it, and a handler receives only positions that it has issued.
//!
//! Invariant: a token grants nothing. It names no caller, and each page checks its own caller's rights.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use platform::Random;
use platform::keyring::Keyring;
use platform::keyring::token::{self, TokenPurpose};
use ports::CallResult;
use ports::requests::errors::{internal, invalid_page_token, message_malformed};
use prost::encoding::string;
use proto_api::rpc::{PageFields, Schema};
use proto_api::v1::Refusal;
use proto_internal::raft::v1::ForwardCall;

use super::request_types::{Field, split_fields};

/// The RPCs that page, and the keys for their tokens.
pub struct PageTokens {
    methods: BTreeMap<&'static str, PageFields>,
    keyring: Keyring,
    random: Random,
}

/// A call whose response may have a token to encrypt.
pub(super) struct PagedCall<'a> {
    tokens: &'a PageTokens,
    fields: PageFields,
    /// The method and the request's other fields, with which a token is authenticated.
    scope: String,
}

impl PageTokens {
    /// Creates the table for the RPCs of `schemas`.
    pub fn new(
        schemas: impl IntoIterator<Item = &'static Schema>,
        keyring: Keyring,
        random: Random,
    ) -> Self {
        let rpcs = schemas.into_iter().flat_map(|schema| schema.rpcs);
        let methods = rpcs.filter_map(|rpc| Some((rpc.path, rpc.paging?))).collect();
        Self { methods, keyring, random }
    }

    /// Replaces the token in a call by the handler's position. Returns `None` if the RPC does not page,
    /// or if a service calls it in its own name: those store positions, which outlive a key.
    ///
    /// # Errors
    /// Returns `FIELD_INVALID` if the token is not from a page of the same request.
    pub(super) fn open(&self, call: &mut ForwardCall) -> Result<Option<PagedCall<'_>>, Refusal> {
        let Some(&fields) = self.methods.get(call.method.as_str()) else { return Ok(None) };
        if call.principal.as_deref().is_some_and(proto_api::v1::Principal::is_service) {
            return Ok(None);
        }
        let mut request = split_fields(&call.payload).ok_or_else(message_malformed)?;
        let given = take(&mut request, fields.page_token);
        let mut payload = join(&request);
        take(&mut request, fields.page_size);
        request.sort_by_key(|field| field.number);
        let scope = format!("{} {}", call.method, URL_SAFE_NO_PAD.encode(join(&request)));
        if !given.is_empty() {
            let position = self.decrypt(&scope, given).ok_or_else(invalid_page_token)?;
            string::encode(fields.page_token, &position, &mut payload);
        }
        call.payload = payload.into();
        Ok(Some(PagedCall { tokens: self, fields, scope }))
    }

    fn decrypt(&self, scope: &str, given: &[u8]) -> Option<String> {
        // The token never expires, so the time does not matter.
        let purpose = TokenPurpose::Page.within(scope);
        let opened = self.keyring.verify_private(purpose, str::from_utf8(given).ok()?, 0);
        String::from_utf8(opened.ok()?.payload).ok()
    }
}

impl PagedCall<'_> {
    /// Replaces the handler's position in a response by a token.
    pub(super) fn seal(&self, response: Bytes) -> CallResult {
        let number = self.fields.next_page_token;
        let mut page = split_fields(&response).ok_or_else(|| internal("a page is malformed"))?;
        let position = take(&mut page, number);
        if position.is_empty() {
            return Ok(response);
        }
        let PageTokens { keyring, random, .. } = self.tokens;
        let purpose = TokenPurpose::Page.within(&self.scope);
        let sealed = keyring.sign_private(purpose, position, token::NEVER, random);
        let mut encoded = join(&page);
        string::encode(number, &sealed, &mut encoded);
        Ok(encoded.into())
    }
}

/// Removes every occurrence of a field, and returns the value of the last, as a decoder would.
fn take<'a>(fields: &mut Vec<Field<'a>>, number: u32) -> &'a [u8] {
    let last = fields.iter().rfind(|field| field.number == number).map(|field| field.value);
    fields.retain(|field| field.number != number);
    last.unwrap_or_default()
}

fn join(fields: &[Field<'_>]) -> Vec<u8> {
    Vec::from_iter(fields.iter().flat_map(|field| [field.header, field.value])).concat()
}

#[cfg(test)]
mod tests {
    use proto_api::rpc::{Rpc, decode_response, encode};
    use proto_api::v1::{ListAgentsRequest, ListAgentsResponse, ListShiftsRequest, SCHEMA};

    use super::*;

    const POSITION: &str = "ann@example.com";

    /// Returns the tokens of a node in the cluster with this seed.
    fn node(cluster: u64) -> PageTokens {
        let random = Random::from_seed(cluster);
        PageTokens::new([&SCHEMA], Keyring::generate(&random), random)
    }

    fn second_page() -> ListAgentsRequest {
        let request =
            ListAgentsRequest { site: "fra".to_owned(), page_size: 2, ..Default::default() };
        let page =
            ListAgentsResponse { next_page_token: POSITION.to_owned(), ..Default::default() };
        let tokens = node(1);
        let paged = tokens.open(&mut ForwardCall::new(&request)).unwrap().unwrap();
        let page: ListAgentsResponse = decode_response(paged.seal(encode(&page))).unwrap();
        ListAgentsRequest { page_token: page.next_page_token, ..request }
    }

    fn opened<R: Rpc>(tokens: &PageTokens, request: &R) -> Result<R, Refusal> {
        let mut call = ForwardCall::new(request);
        tokens.open(&mut call)?;
        Ok(call.request().unwrap())
    }

    #[test]
    fn token_is_unreadable_and_works_at_another_node_with_another_size() {
        let request = ListAgentsRequest { page_size: 7, ..second_page() };
        let bytes = token::unverified_payload(&request.page_token).unwrap();
        assert!(!String::from_utf8_lossy(&bytes).contains("example"));
        let expected = ListAgentsRequest { page_token: POSITION.to_owned(), ..request.clone() };
        assert_eq!(opened(&node(1), &request), Ok(expected));
    }

    #[test]
    fn token_of_another_request_method_or_cluster_is_refused() {
        let next = second_page();
        let other_filter = ListAgentsRequest { site: "iad".to_owned(), ..next.clone() };
        let forged = ListAgentsRequest { page_token: POSITION.to_owned(), ..next.clone() };
        let other_method = ListShiftsRequest {
            site: next.site.clone(),
            page_token: next.page_token.clone(),
            ..Default::default()
        };
        assert_eq!(opened(&node(1), &other_filter), Err(invalid_page_token()));
        assert_eq!(opened(&node(1), &forged), Err(invalid_page_token()));
        assert_eq!(opened(&node(1), &other_method), Err(invalid_page_token()));
        assert_eq!(opened(&node(2), &next), Err(invalid_page_token()));
    }
}
