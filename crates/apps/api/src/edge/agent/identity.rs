//! Binds agent actions to the authenticated caller.
//!
//! Agents and supervisors act only as the agent of their account. Admins and API keys may name any
//! agent. The ACD then checks that the session, the offer and the conversation are that agent's.

use cell::handlers::acts_as_self;
use ports::requests::errors::{permission_denied, refusal};
use proto_api::v1::agent_session_request::Request as Action;
use proto_api::v1::{ErrorReason, Principal, Refusal};

/// Fills in the caller's agent if the action names none.
///
/// # Errors
/// Returns `PERMISSION_DENIED` if the caller may not act as the named agent.
pub(crate) fn bind(principal: Option<&Principal>, action: &mut Action) -> Result<(), Refusal> {
    bind_name(principal, agent_mut(action))
}

/// Like [`bind`], for the `agent` field of a request that is not a stream action.
pub(crate) fn bind_name(principal: Option<&Principal>, named: &mut String) -> Result<(), Refusal> {
    let own = principal.map_or("", |principal| principal.agent.as_str());
    if named.is_empty() {
        own.clone_into(named);
    }
    if !acts_as_self(principal) {
        Ok(())
    } else if own.is_empty() {
        Err(permission_denied(
            "your account does not work as an agent; ask an admin to give it one",
        ))
    } else if named.as_str() != own {
        Err(other_agent(own))
    } else {
        Ok(())
    }
}

/// Returns the refusal for naming an agent other than `own`.
pub(crate) fn other_agent(own: &str) -> Refusal {
    permission_denied(format!("you can act only as the agent {own}; leave the agent field empty"))
}

/// Removes what a refusal says about the work of other agents, such as who has a conversation.
pub(crate) fn conceal(refused: &mut Refusal) {
    let message = match refused.reason() {
        ErrorReason::NotOwner | ErrorReason::StaleOwnerEpoch => {
            "the conversation is not assigned to you with this owner epoch"
        }
        ErrorReason::OfferAgentMismatch => "the offer was not made to you",
        _ => return,
    };
    *refused = refusal(refused.reason(), message);
}

fn agent_mut(action: &mut Action) -> &mut String {
    macro_rules! agent_of {
        ($($variant:ident),*) => {
            match action { $(Action::$variant(request) => &mut request.agent,)* }
        };
    }
    agent_of!(
        Hello,
        Heartbeat,
        AckOffer,
        Accept,
        Decline,
        Reply,
        Note,
        Indicator,
        Hold,
        Resume,
        Transfer,
        Close,
        FinishWrapUp,
        SetStatus,
        SetNextStatus,
        LogOut
    )
}

#[cfg(test)]
mod tests {
    use proto_api::v1::{HeartbeatRequest, Role};

    use super::*;

    fn bound(role: Role, own: &str, named: &str) -> Result<String, ErrorReason> {
        let principal = Principal { role: role.into(), agent: own.into(), ..Principal::default() };
        let mut action = Action::Heartbeat(HeartbeatRequest { agent: named.into(), session: 1 });
        bind(Some(&principal), &mut action).map_err(|refused| refused.reason())?;
        Ok(agent_mut(&mut action).clone())
    }

    #[test]
    fn agents_and_supervisors_act_only_as_themselves() {
        for role in [Role::Agent, Role::Supervisor] {
            assert_eq!(bound(role, "ana", ""), Ok("ana".to_owned()));
            assert_eq!(bound(role, "ana", "ana"), Ok("ana".to_owned()));
            assert_eq!(bound(role, "ana", "bo"), Err(ErrorReason::PermissionDenied));
            assert_eq!(bound(role, "", ""), Err(ErrorReason::PermissionDenied));
        }
    }

    #[test]
    fn admins_and_api_keys_may_name_any_agent() {
        for role in [Role::Admin, Role::Integration] {
            assert_eq!(bound(role, "", "bo"), Ok("bo".to_owned()));
        }
    }
}
