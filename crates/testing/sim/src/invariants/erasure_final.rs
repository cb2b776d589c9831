//! Invariant: an erasure never reaches data that was written after it reported success.
//!
//! `load::erasures` erases customers amid the faults, and has each of them return at once.

use proto_api::v1::ErrorReason;

use super::CheckResult;

/// The name of this invariant in violation reports.
pub const RULE: &str = "an erasure never reaches data written after its success";

/// Checks the reason for which a returned customer's profile could not be read.
///
/// # Errors
/// Fails if the profile is gone. Faults cause all other refusals.
pub fn check_refusal(reason: ErrorReason) -> CheckResult {
    if reason == ErrorReason::NotFound {
        return Err((RULE, "the profile from after the erasure is gone".to_owned()));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_profile_is_a_violation_and_an_outage_is_not() {
        assert!(check_refusal(ErrorReason::NotFound).is_err());
        assert!(check_refusal(ErrorReason::QuorumLost).is_ok());
    }
}
