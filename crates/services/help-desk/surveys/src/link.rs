//! The links in invitations: `/survey#ID.EXPIRY.KEY.CUSTOMER.TAG`.
//!
//! `TAG` signs what precedes it. `CUSTOMER` is a keyed hash of the customer's address, because a
//! restored cluster can give a survey's ID to another customer.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use proto_api::v1::{ErrorReason, Refusal};
use requests::errors::{refusal, unauthenticated};
use ring::hmac;
use service_kit::Credential;

use crate::Surveys;
use crate::model::OPEN_MS;
use crate::stored::Survey;

const PURPOSE: &str = "survey link";
/// The length of `CUSTOMER`. The signature makes it unforgeable, so it only has to be distinctive.
const CUSTOMER_BYTES: usize = 6;

const _: () = assert!(OPEN_MS <= Credential::LIFETIME_MS_MAX);

/// Identifies the links of a survey in `cell`. All invitations of a ticket share it.
pub(crate) fn credential(cell: u32, survey_id: &str) -> Credential {
    Credential::new(cell, &[PURPOSE, survey_id])
}

pub(crate) fn invalid() -> Refusal {
    unauthenticated("the survey link is invalid")
}

pub(crate) fn closed() -> Refusal {
    refusal(ErrorReason::TokenExpired, "the survey has closed")
}

fn customer_hash(key: &hmac::Key, survey: &Survey) -> String {
    let text = format!("{}\0{}", survey.id, survey.address().index_key());
    URL_SAFE_NO_PAD.encode(&hmac::sign(key, text.as_bytes()).as_ref()[..CUSTOMER_BYTES])
}

/// Returns a survey's link.
pub(crate) fn url(service: &Surveys, survey: &Survey) -> Option<String> {
    let context = &service.context;
    let key_id = context.keyring.active();
    let key = context.signing_key(key_id, PURPOSE)?;
    let expiry_s = survey.closes_wall_ms / 1_000;
    let customer = customer_hash(&key, survey);
    let signed = format!("{}.{expiry_s}.{key_id}.{customer}", survey.id);
    let tag = URL_SAFE_NO_PAD.encode(hmac::sign(&key, signed.as_bytes()));
    let origin = context.public_url();
    Some(format!("{origin}/survey#{signed}.{tag}"))
}

/// Returns the ID that a token names, without verifying it.
pub(crate) fn survey_id(token: &str) -> &str {
    token.split('.').next().unwrap_or_default()
}

/// Returns the key, the expiry in Unix seconds and the customer's hash of a genuine token.
fn open<'a>(service: &Surveys, token: &'a str) -> Option<(hmac::Key, u64, &'a str)> {
    let (signed, tag) = token.rsplit_once('.')?;
    let [_, expiry_s, key_id, customer] = Vec::from_iter(signed.splitn(4, '.'))[..] else {
        return None;
    };
    let key = service.context.signing_key(key_id.parse().ok()?, PURPOSE)?;
    hmac::verify(&key, signed.as_bytes(), &URL_SAFE_NO_PAD.decode(tag).ok()?).ok()?;
    Some((key, expiry_s.parse().ok()?, customer))
}

/// Refuses a token that is forged or has expired. This reads no record.
pub(crate) fn check(service: &Surveys, token: &str) -> Result<(), Refusal> {
    let (_, expiry_s, _) = open(service, token).ok_or_else(invalid)?;
    if service.context.now_ms() / 1_000 < expiry_s { Ok(()) } else { Err(closed()) }
}

/// Returns true if the token was issued for this survey and its customer.
pub(crate) fn is_for(service: &Surveys, token: &str, survey: &Survey) -> bool {
    open(service, token).is_some_and(|(key, _, customer)| customer == customer_hash(&key, survey))
}
