//! Tests for stateless request validation.

use proto_api::v1::agent_session_request::Request;
use proto_api::v1::{
    AcceptOfferRequest, AgentStatus, CustomerAttribute, ErrorReason, OpenRequest,
    PauseQueueRequest, RateRequest, ReassignAgentRequest, ReplyRequest, ResumeQueueRequest,
    SendRequest, SetAgentStatusRequest, SupervisorServiceTransferConversationRequest,
};

use super::*;

fn refused<T: std::fmt::Debug>(result: Result<T, Refusal>) -> (ErrorReason, String) {
    let refusal = result.expect_err("should be refused");
    let field = refusal.metadata.get("field").cloned().unwrap_or_default();
    (refusal.reason(), field)
}

fn a_send(text: &str) -> SendRequest {
    SendRequest { request_id: "r1".into(), text: text.into(), ..SendRequest::default() }
}

fn an_open() -> OpenRequest {
    OpenRequest {
        request_id: "r1".into(),
        account: "web-cn".into(),
        customer: "li".into(),
        ..OpenRequest::default()
    }
}

#[test]
fn ids_in_the_control_group_are_not_found() {
    let id = conversation("c0-5");
    assert_eq!(refused(id).0, ErrorReason::ConversationNotFound);
    assert_eq!(refused(offer("o0-1-1")).0, ErrorReason::OfferNotFound);
    assert!(conversation("c1-5").is_ok() && offer("o1-1-1").is_ok());
}

#[test]
fn an_empty_message_is_refused() {
    assert_eq!(refused(customer::send(&a_send(""))).0, ErrorReason::MessageEmpty);
}

#[test]
fn a_message_over_64_kib_is_refused_with_its_size_and_the_limit() {
    assert_eq!(customer::send(&a_send(&"x".repeat(65_536))), Ok(()));
    let refusal = customer::send(&a_send(&"x".repeat(65_537))).expect_err("too large");
    assert_eq!(refusal.reason(), ErrorReason::MessageTooLarge);
    assert_eq!(refusal.metadata["bytes"], "65537");
    assert_eq!(refusal.metadata["limitBytes"], "65536");
}

#[test]
fn missing_or_malformed_request_id_names_the_field() {
    for id in ["", "a b", "\u{e4}", &"x".repeat(37)] {
        let request =
            SendRequest { request_id: id.into(), text: "hi".into(), ..SendRequest::default() };
        assert_eq!(
            refused(customer::send(&request)),
            (ErrorReason::FieldInvalid, "request_id".into()),
            "{id}"
        );
    }
}

#[test]
fn open_requires_account_and_customer_and_limits_topics() {
    assert_eq!(customer::open(&an_open()), Ok(()));
    let unnamed = OpenRequest { customer: String::new(), ..an_open() };
    assert_eq!(refused(customer::open(&unnamed)).1, "customer");
    let nowhere = OpenRequest { account: "a\n".into(), ..an_open() };
    assert_eq!(refused(customer::open(&nowhere)).1, "account");
    let chatty = OpenRequest { topics: vec!["t".into(); 17], ..an_open() };
    assert_eq!(refused(customer::open(&chatty)).1, "topics");
    let elsewhere = OpenRequest {
        attributes: vec![CustomerAttribute { name: "region".into(), value: "fra".into() }],
        topics: Vec::new(),
        ..chatty
    };
    assert_eq!(refused(customer::open(&elsewhere)).1, "attributes");
}

#[test]
fn a_score_outside_1_to_5_is_refused() {
    for score in [0, 6] {
        let request = RateRequest { request_id: "r1".into(), score, ..RateRequest::default() };
        assert_eq!(refused(customer::rate(&request)).0, ErrorReason::ScoreOutOfRange);
    }
}

#[test]
fn malformed_ids_name_the_field() {
    assert_eq!(refused(conversation("17")), (ErrorReason::FieldInvalid, "conversation_id".into()));
    let accept = AcceptOfferRequest {
        request_id: "r1".into(),
        offer_id: "c1-2".into(),
        ..Default::default()
    };
    assert_eq!(
        refused(action(&Request::Accept(accept))),
        (ErrorReason::FieldInvalid, "offer_id".into())
    );
}

#[test]
fn action_fields_include_the_draft_text() {
    let reply =
        ReplyRequest { request_id: "r1".into(), text: "hello".into(), ..ReplyRequest::default() };
    assert_eq!(action_fields(&Request::Reply(reply)).draft, "hello");
}

#[test]
fn supervisor_action_requires_supervisor_name() {
    use ErrorReason::FieldInvalid;
    let pause = PauseQueueRequest {
        queue: "sales".into(),
        request_id: "r1".into(),
        supervisor: "mia".into(),
        reason: "maintenance".into(),
    };
    assert_eq!(supervisor::pause(&pause), Ok(()));
    let anonymous = PauseQueueRequest { supervisor: String::new(), ..pause.clone() };
    assert_eq!(refused(supervisor::pause(&anonymous)), (FieldInvalid, "supervisor".into()));
}

macro_rules! action {
    ($name:literal, $check:path, $reason:ident, $request:ident { $($field:ident: $value:expr),* }) => {
        ($name, $check(&$request {
            request_id: "r1".into(),
            supervisor: "mia".into(),
            reason: $reason.to_owned(),
            $($field: $value,)*
        }).map(drop))
    };
}

type NamedResult = (&'static str, Result<(), Refusal>);

/// Validates every supervisor action on a conversation, using the given reason.
fn conversation_actions(reason: &str) -> [NamedResult; 5] {
    use proto_api::v1::supervisor_service_transfer_conversation_request::Target;
    use proto_api::v1::{
        AssignConversationRequest, EndConversationRequest, RequeueConversationRequest,
        UnquarantineConversationRequest,
    };
    let id = || "c1-7".to_owned();
    let to = Some(Target::ToAgent("ana".into()));
    [
        action!(
            "end",
            supervisor::end,
            reason,
            EndConversationRequest { conversation_id: id(), unless_unread_after: None }
        ),
        action!(
            "transfer",
            supervisor::transfer,
            reason,
            SupervisorServiceTransferConversationRequest {
                conversation_id: id(),
                target: to,
                wait: false
            }
        ),
        action!(
            "requeue",
            supervisor::requeue,
            reason,
            RequeueConversationRequest { conversation_id: id() }
        ),
        action!(
            "assign",
            supervisor::assign,
            reason,
            AssignConversationRequest { conversation_id: id(), agent: "ana".into(), wait: false }
        ),
        action!(
            "release",
            supervisor::unquarantine,
            reason,
            UnquarantineConversationRequest { conversation_id: id() }
        ),
    ]
}

/// Validates every other audited action, using the given reason.
fn other_actions(reason: &str) -> [NamedResult; 6] {
    let intent = |ready| {
        let reason = if ready { "" } else { "tea" }.to_owned();
        Some(AgentStatus { ready, reason })
    };
    [
        action!(
            "set not ready",
            supervisor::set_agent_status,
            reason,
            SetAgentStatusRequest { agent: "ana".into(), status: intent(false) }
        ),
        action!(
            "set ready",
            supervisor::set_agent_status,
            reason,
            SetAgentStatusRequest { agent: "ana".into(), status: intent(true) }
        ),
        action!(
            "reassign agent",
            supervisor::reassign_agent,
            reason,
            ReassignAgentRequest {
                agent: "ana".into(),
                team: "night".into(),
                pool: String::new(),
                skills: [("refunds".to_owned(), 5)].into()
            }
        ),
        action!("pause", supervisor::pause, reason, PauseQueueRequest { queue: "sales".into() }),
        action!("resume", supervisor::resume, reason, ResumeQueueRequest { queue: "sales".into() }),
        ("skip", supervisor::audit_reason(reason)),
    ]
}

fn actions_with_reason(reason: &str) -> impl Iterator<Item = NamedResult> {
    conversation_actions(reason).into_iter().chain(other_actions(reason))
}

#[test]
fn supervisor_and_operator_actions_require_a_reason() {
    for (name, outcome) in actions_with_reason("it has to be") {
        assert_eq!(outcome, Ok(()), "{name}");
    }
    for invalid in ["", " ", "\t\n", "\u{3000}", &"x".repeat(1_025)] {
        for (name, outcome) in actions_with_reason(invalid) {
            let actual = refused(outcome);
            let expected = (ErrorReason::FieldInvalid, "reason".to_owned());
            assert_eq!(actual, expected, "{name} with reason {invalid:?}");
        }
    }
}

#[test]
fn unknown_pool_is_refused_with_the_valid_pools() {
    let moved = |pool: &str| {
        supervisor::reassign_agent(&ReassignAgentRequest {
            agent: "ana".into(),
            request_id: "r1".into(),
            supervisor: "mia".into(),
            reason: "a peak".into(),
            pool: pool.into(),
            ..ReassignAgentRequest::default()
        })
    };
    assert_eq!(moved("reserve"), Ok(()));
    assert_eq!(
        moved("spare").unwrap_err().message,
        "pool must be one of frontline, reserve, back-office, outsourcer"
    );
}

#[test]
fn set_status_requires_status_and_transfer_requires_target() {
    use ErrorReason::FieldInvalid;
    let set = SetAgentStatusRequest {
        agent: "ana".into(),
        request_id: "r1".into(),
        supervisor: "mia".into(),
        status: None,
        reason: "asked for".into(),
    };
    assert_eq!(refused(supervisor::set_agent_status(&set)), (FieldInvalid, "status".into()));
    let not_ready = |reason: &str| SetAgentStatusRequest {
        status: Some(AgentStatus { ready: false, reason: reason.into() }),
        ..set.clone()
    };
    assert_eq!(supervisor::set_agent_status(&not_ready("tea")), Ok(()));
    let long = not_ready(&"x".repeat(129));
    assert_eq!(
        refused(supervisor::set_agent_status(&long)),
        (FieldInvalid, "status.reason".into())
    );
    let transfer = SupervisorServiceTransferConversationRequest {
        conversation_id: "c1-7".into(),
        request_id: "r1".into(),
        supervisor: "mia".into(),
        reason: "speaks Chinese".into(),
        ..Default::default()
    };
    assert_eq!(refused(supervisor::transfer(&transfer)), (FieldInvalid, "target".into()));
}

const BLANK: [&str; 7] =
    [" ", "\n\t\u{a0}", "\u{200b}\u{200d}", "\u{3164}", "\u{2800}", "\u{fe0f}\u{e0020}", "\0"];

#[test]
fn blank_text_is_refused_in_every_kind_of_message() {
    use proto_api::v1::{AddNoteRequest, TransferConversationRequest};
    macro_rules! with_text {
        ($kind:ident($request:ident), $field:ident: $text:expr) => {
            action(&Request::$kind($request {
                request_id: "r1".into(),
                conversation_id: "c1-7".into(),
                owner_epoch: 2,
                $field: $text.into(),
                ..$request::default()
            }))
        };
    }
    for text in BLANK {
        let first = OpenRequest { text: text.into(), ..an_open() };
        for outcome in [
            customer::open(&first),
            customer::send(&a_send(text)),
            with_text!(Reply(ReplyRequest), text: text),
            with_text!(Note(AddNoteRequest), text: text),
            with_text!(Transfer(TransferConversationRequest), note: text),
        ] {
            assert_eq!(refused(outcome).0, ErrorReason::MessageEmpty, "{text:?}");
        }
    }
}

#[test]
fn blank_names_and_audit_reasons_are_refused() {
    for text in BLANK {
        assert_eq!(refused(name("supervisor", text)).1, "supervisor");
        assert_eq!(refused(customer_id(text)).1, "customer");
        assert_eq!(refused(supervisor::audit_reason(text)).1, "reason");
    }
}

#[test]
fn customer_id_fits_the_longest_email_address() {
    let with_length = |bytes: usize| OpenRequest {
        customer: format!("{}@example.com", "a".repeat(bytes - 12)),
        ..an_open()
    };
    assert_eq!(customer::open(&with_length(254)), Ok(()));
    assert!(types::ids::CustomerKey::new(&with_length(254).customer).is_ok());
    let metadata = customer::open(&with_length(255)).unwrap_err().metadata;
    assert_eq!((&*metadata["bytes"], &*metadata["limit"]), ("255", "254"));
}

#[test]
fn missing_owner_epoch_or_session_names_the_field() {
    let reply = |session, owner_epoch| {
        Request::Reply(ReplyRequest {
            agent: "ana".into(),
            request_id: "r1".into(),
            conversation_id: "c1-7".into(),
            text: "hello".into(),
            session,
            owner_epoch,
            sent_ms: 0,
            attachments: Vec::new(),
        })
    };
    assert_eq!(unary_action(&reply(5, 2)), Ok(()));
    assert_eq!(action(&reply(0, 2)), Ok(()), "a stream knows its session");
    let invalid = |field: &str| (ErrorReason::FieldInvalid, field.to_owned());
    assert_eq!(refused(action(&reply(5, 0))), invalid("owner_epoch"));
    assert_eq!(unary_action(&reply(0, 2)), Ok(()), "a reply may use the current session");
    let hold = proto_api::v1::HoldConversationRequest {
        agent: "ana".into(),
        session: 0,
        request_id: "r1".into(),
        conversation_id: "c1-7".into(),
        owner_epoch: 2,
    };
    assert_eq!(unary_action(&Request::Hold(hold)), Ok(()));
    let heartbeat = proto_api::v1::HeartbeatRequest { agent: "ana".into(), session: 0 };
    assert_eq!(refused(unary_action(&Request::Heartbeat(heartbeat))), invalid("session"));
}

#[test]
fn attachments_are_bounded_and_replace_the_text() {
    let file = |id: &str, name: &str| proto_api::v1::Attachment {
        id: id.repeat(64),
        name: name.to_owned(),
        ..Default::default()
    };
    assert!(super::message("", &vec![file("a", "a.png"); 10]).is_ok());
    for files in [
        vec![],
        vec![file("a", "a.png"); 11],
        vec![file("A", "a.png")],
        vec![file("aa", "a.png")],
        vec![file("a", "a\n.png")],
        vec![file("a", &"n".repeat(256))],
    ] {
        assert!(super::message("", &files).is_err(), "{files:?}");
    }
}
