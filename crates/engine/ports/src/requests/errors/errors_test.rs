//! Tests for the mapping from refusals to gRPC statuses.

use proto_api::v1::{ErrorReason, Refusal};
use tonic::Code;
use tonic_types::StatusExt;

use super::*;

/// Returns every `ErrorReason` by counting up from 0. Asserts that `NODE_UNREACHABLE` is included,
/// so that a gap in the numbering does not silently shorten the list.
fn reasons() -> Vec<ErrorReason> {
    let all: Vec<_> = (0..1_000).map_while(|number| ErrorReason::try_from(number).ok()).collect();
    assert!(all.contains(&ErrorReason::NodeUnreachable));
    all
}

#[test]
fn every_reason_has_a_code_and_a_valid_error_info_name() {
    for reason in reasons() {
        assert_ne!(code(reason), Code::Ok, "{reason:?}");
        let text = reason_text(reason);
        assert!(text.len() <= 63 && !text.starts_with("ERROR_REASON"), "{text}");
        assert!(text.bytes().all(|byte| byte.is_ascii_uppercase() || byte == b'_'), "{text}");
    }
}

#[test]
fn unavailable_means_definitely_not_applied() {
    use ErrorReason as R;
    let failed = [
        R::RoutingConfigBehind,
        R::MigrationInProgress,
        R::NotLeader,
        R::QuorumLost,
        R::NodeDraining,
        R::ClusterForming,
        R::ArchiveUnreachable,
        R::NodeUnreachable,
    ];
    for reason in reasons() {
        assert_eq!(code(reason) == Code::Unavailable, failed.contains(&reason), "{reason:?}");
    }
    assert_eq!(code(R::OutcomeUnknown), Code::Unknown);
}

#[test]
fn a_status_carries_one_error_info_and_a_retry_hint() {
    let refusal = Refusal { retry_after_ms: 250, ..message_too_large(70_000, 65_536) };
    let status = status(refusal);
    assert_eq!(status.code(), Code::InvalidArgument);
    let details = status.get_error_details();
    let info = details.error_info().expect("an ErrorInfo");
    assert_eq!((info.reason.as_str(), info.domain.as_str()), ("MESSAGE_TOO_LARGE", "antiphon"));
    assert_eq!(info.metadata["limitBytes"], "65536");
    let retry = details.retry_info().expect("a RetryInfo").retry_delay;
    assert_eq!(retry, Some(std::time::Duration::from_millis(250)));
}

#[test]
fn permanent_refusal_has_no_retry_hint() {
    let status = status(message_empty());
    assert!(status.get_error_details().retry_info().is_none());
}

#[test]
fn exhausted_resource_tells_built_in_retries_how_long_to_wait_or_to_stop() {
    let pushback = |refusal| status(refusal).metadata().get("grpc-retry-pushback-ms").cloned();
    let limited = refusal(ErrorReason::RateLimited, "too many calls");
    assert_eq!(pushback(limited.clone().retry(10)).unwrap(), "500");
    assert_eq!(pushback(limited.clone().retry(2_000)).unwrap(), "2000");
    assert_eq!(pushback(limited.clone().retry(60_000)).unwrap(), "-1");
    assert_eq!(pushback(limited).unwrap(), "-1");
    assert_eq!(pushback(refusal(ErrorReason::NotLeader, "no leader").retry(50)), None);
}
