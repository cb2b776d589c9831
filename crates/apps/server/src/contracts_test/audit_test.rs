//! Checks that what an RPC declares about the audit log fits the rest of its declaration.

use proto_api::rpc::{Audit, RpcInfo};
use proto_api::v1::{AuditExemption, AuditMode, Role};

use crate::public_schemas::SCHEMAS;

/// Returns why the declaration cannot be true, if it cannot.
fn contradiction(rpc: &RpcInfo) -> Option<&'static str> {
    let admits_key = !rpc.scope.is_empty() || rpc.roles.contains(&Role::Integration);
    let admits_user = rpc.roles.iter().any(|role| *role != Role::Customer);
    // A public RPC ignores the credential.
    let knows_staff = !rpc.public && (admits_key || admits_user);
    // `VerifyCell` starts work on each node, and changes no data.
    let is_read = rpc.read_only || rpc.streaming || rpc.path.ends_with("/VerifyCell");
    match rpc.audit {
        Audit::Exempt(AuditExemption::NoStaff) => knows_staff.then_some("staff can call it"),
        Audit::Recorded(AuditMode::Handler) => None,
        _ if !knows_staff => Some("it needs AUDIT_EXEMPTION_NO_STAFF or AUDIT_MODE_HANDLER"),
        Audit::Exempt(
            AuditExemption::Settings | AuditExemption::Figures | AuditExemption::Preparation,
        ) => (!is_read).then_some("a write cannot have this exemption"),
        Audit::Exempt(AuditExemption::OwnData) => {
            (admits_key && !is_read).then_some("an API key has no data of its own to change")
        }
        Audit::Recorded(AuditMode::Atomic | AuditMode::Periodic) => {
            is_read.then_some("this mode is for unary writes")
        }
        Audit::Recorded(AuditMode::Delegated) => {
            let is_engine = rpc.path.starts_with("/antiphon.api.v1.");
            (!is_engine).then_some("only the engine has a transcript and a routing history")
        }
        _ => None,
    }
}

#[test]
fn no_audit_declaration_contradicts_its_rpc() {
    let rpcs = SCHEMAS.iter().flat_map(|schema| schema.rpcs);
    let found = rpcs.filter_map(|rpc| Some(format!("{}: {}", rpc.path, contradiction(rpc)?)));
    let found = Vec::from_iter(found);
    assert!(found.is_empty(), "see docs/contributing/add-an-rpc.md: {found:#?}");
}
