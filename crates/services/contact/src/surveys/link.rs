//! The links in invitations: `/survey#TOKEN`.
//!
//! The token has a keyed hash of the customer's address and the survey's ID. It needs the hash, because
//! a restored cluster can give a survey's ID to another customer.

use kit::Credential;
use kit::token::{TokenError, TokenPurpose};
use ports::requests::errors::{refusal, unauthenticated};
use proto_api::v1::{ErrorReason, Refusal};

use crate::surveys::Surveys;
use crate::surveys::model::OPEN_MS;
use crate::surveys::stored::Survey;

const PURPOSE: TokenPurpose = TokenPurpose::SurveyLink;
/// The length of the hash. The signature makes it unforgeable, so it only has to be distinctive.
const CUSTOMER_BYTES: usize = 6;

/// Tells the customer of a link from others.
pub(crate) type CustomerHash = [u8; CUSTOMER_BYTES];

const _: () = assert!(OPEN_MS <= Credential::LIFETIME_MS_MAX);

/// Identifies the links of a survey in `cell`. All invitations of a ticket share it.
pub(crate) fn credential(cell: u32, survey_id: &str) -> Credential {
    Credential::new(cell, &[PURPOSE.label(), survey_id])
}

pub(crate) fn invalid() -> Refusal {
    unauthenticated("the survey link is invalid")
}

pub(crate) fn closed() -> Refusal {
    refusal(ErrorReason::TokenExpired, "the survey has closed")
}

pub(crate) fn customer_hash(service: &Surveys, survey: &Survey) -> CustomerHash {
    let text = format!("{}\0{}", survey.id, survey.address().index_key());
    let hash = service.context.keyring.lasting_hash(PURPOSE.label(), text.as_bytes());
    hash.first_chunk().copied().unwrap_or_default()
}

/// Returns a survey's link.
pub(crate) fn url(service: &Surveys, survey: &Survey) -> String {
    let context = &service.context;
    let payload = [&customer_hash(service, survey)[..], survey.id.as_bytes()].concat();
    let token = context.sign_token(PURPOSE, &payload, survey.closes_wall_ms);
    format!("{}/survey#{token}", context.public_url())
}

/// Returns the survey's ID and the customer in a valid token. This reads no record.
pub(crate) fn open(service: &Surveys, token: &str) -> Result<(String, CustomerHash), Refusal> {
    let verified = service.context.verify_token_across_restores(PURPOSE, token);
    let token = verified.map_err(|error| match error {
        TokenError::Expired | TokenError::Retired => closed(),
        TokenError::Invalid | TokenError::UnknownKey => invalid(),
    })?;
    let (customer, id) = token.payload.split_first_chunk().ok_or_else(invalid)?;
    Ok((String::from_utf8(id.to_vec()).map_err(|_| invalid())?, *customer))
}
