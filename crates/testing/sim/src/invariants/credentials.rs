//! Invariants: every node accepts a valid visitor token, whatever the faults, and no node accepts a
//! revoked API key once the faults have ended.

use client::CallError;
use client::api::ErrorReason;

use super::CheckResult;

/// The name of the invariant about visitor tokens in violation reports.
pub const VALID_RULE: &str = "a valid token is accepted";
/// The name of the invariant about API keys in violation reports.
pub const REVOKED_RULE: &str = "a revoked API key is refused";

/// Checks the result of a call with a valid visitor token.
///
/// # Errors
/// Fails if a node refused the token as invalid.
pub fn check_valid(result: &Result<(), CallError>) -> CheckResult {
    match result {
        Err(error) if error.reason == ErrorReason::Unauthenticated => {
            Err((VALID_RULE, error.to_string()))
        }
        _ => Ok(()),
    }
}

/// Checks the result of a call with a revoked API key.
///
/// # Errors
/// Fails if the call succeeded.
pub fn check_revoked(result: &Result<(), CallError>) -> CheckResult {
    match result {
        Ok(()) => Err((REVOKED_RULE, "a node accepted the key".to_owned())),
        Err(_) => Ok(()),
    }
}
