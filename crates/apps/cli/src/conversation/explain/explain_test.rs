//! Tests for the text of `antiphon conversation explain`.

use super::*;

fn waiting() -> api::ExplainConversationResponse {
    let conversation = api::ConversationSummary {
        conversation_id: "c1-7".into(),
        state: ConversationState::Queued.into(),
        queue: "sales".into(),
        position: 3,
        ..Default::default()
    };
    api::ExplainConversationResponse {
        conversation: Some(conversation),
        time_in_state_ms: 38_000,
        queue_depth: 12,
        eligible: 4,
        logged_in: 2,
        at_ms: 600_000,
        ..Default::default()
    }
}

fn cause(kind: wait_cause::Kind) -> WaitCause {
    WaitCause {
        kind: kind.into(),
        agent: "ana".into(),
        supervisor: "mia".into(),
        reason: "maintenance".into(),
        duration_ms: 120_000,
        ahead: 2,
        log_index: 881,
        sites: vec!["fra".into(), "muc".into()],
    }
}

#[test]
fn describes_state_and_wait_causes() {
    let explanation = waiting();
    let conversation = explanation.conversation.clone().unwrap();
    assert_eq!(
        describe_state(&conversation, &explanation),
        "Waiting in queue sales at position 3 of 12 for 0:38."
    );
    let describe = |kind| describe_wait_cause(&cause(kind), &conversation, None);
    use wait_cause::Kind;
    assert_eq!(
        describe(Kind::PausedBySupervisor),
        "mia paused queue sales 2 min ago: maintenance."
    );
    assert_eq!(describe(Kind::PreferredAgent), "It is reserved for ana for another 2 min.");
    assert_eq!(describe(Kind::BehindOthers), "2 conversations are ahead of it in the queue.");
    assert_eq!(
        describe(Kind::Quarantined),
        "It was quarantined after an internal error at log index 881; a supervisor must unquarantine it."
    );
    assert_eq!(
        describe(Kind::Residency),
        "Data residency limits it to agents at fra, muc, even during an outage."
    );
}

#[test]
fn formats_customer_attributes_on_one_line() {
    let attribute =
        |name: &str, value: &str| api::CustomerAttribute { name: name.into(), value: value.into() };
    let conversation = api::ConversationSummary {
        attributes: vec![attribute("level", "gold"), attribute("tag", "vip")],
        ..Default::default()
    };
    assert_eq!(format_attributes(&conversation), "level gold, tag vip");
}

#[test]
fn staffing_lists_requirements_and_agent_counts() {
    let mut explanation = waiting();
    let all = "4 agents eligible, 2 logged in.";
    assert_eq!(describe_staffing(&explanation), format!("It has no special requirements; {all}"));
    explanation.requires =
        vec![api::Requirement { kind: "skill".into(), name: "law".into(), level: 2 }];
    assert_eq!(describe_staffing(&explanation), format!("It requires skill law 2; {all}"));
}

#[test]
fn names_home_cell_when_other_cells_exist() {
    use wait_cause::Kind;
    let mut explanation = waiting();
    let describe = |explanation: &api::ExplainConversationResponse| {
        let conversation = explanation.conversation.clone().unwrap();
        let no_agents = cause(Kind::NoAgentsLoggedIn);
        describe_wait_cause(&no_agents, &conversation, home_cell(explanation))
    };
    explanation.cell = "iad-c1".into();
    assert_eq!(describe(&explanation), "No eligible agent is logged in.");
    explanation.cells = vec![api::CellAvailability::default()];
    assert_eq!(describe(&explanation), "In its home cell iad-c1, no eligible agent is logged in.");
    assert!(describe_staffing(&explanation).ends_with(", 2 logged in to cell iad-c1."));
}

#[test]
fn verdict_shows_reason_supervisor_and_remaining_time() {
    let agent = api::AgentSummary {
        status: Some(api::AgentStatus { ready: false, reason: "tea".into() }),
        status_set_by: "mia".into(),
        ..Default::default()
    };
    let verdict = |why: IneligibleReason, ends_in_ms| api::AgentEligibility {
        agent: None,
        ineligible_reason: why.into(),
        ends_in_ms,
    };
    let describe = |why, ends_in_ms| describe_verdict(&verdict(why, ends_in_ms), &agent);
    assert_eq!(describe(IneligibleReason::NotReady, 0), "not ready: tea, set by mia");
    assert_eq!(
        describe(IneligibleReason::Backoff, 9_000),
        "backing off after a missed offer (9 s left)"
    );
    assert_eq!(describe(IneligibleReason::AtCapacity, 0), "at capacity");
}

fn considered(agent: &str, reason: &str) -> api::AgentConsidered {
    api::AgentConsidered { agent: agent.into(), reason: reason.into() }
}

#[test]
fn history_is_chronological() {
    let mut explanation = waiting();
    let offered = api::RoutingDecision {
        log_index: 90,
        at_ms: 300_000,
        routing_config_version: 4,
        decision: "offered".into(),
        agent: "ana".into(),
        rule: "longest idle".into(),
        candidates: 3,
        considered: vec![considered("ana", "idle for 60 s"), considered("cem", "idle for 20 s")],
        outcome: "declined".into(),
        decline_reason: "in a call".into(),
        excluded: vec![api::ExcludedAgent { agent: "ben".into(), reason: "not ready".into() }],
        ..Default::default()
    };
    let requeued = api::RoutingDecision {
        log_index: 99,
        at_ms: 480_000,
        routing_config_version: 4,
        decision: "requeued".into(),
        by: Some(api::Author {
            kind: api::author::Kind::Supervisor.into(),
            name: "mia".into(),
            display_name: "mia".into(),
        }),
        reason: "too slow".into(),
        ..Default::default()
    };
    explanation.routing_decisions = vec![offered, requeued];
    let change = api::ConversationChange {
        kind: api::conversation_change::Kind::Requeued.into(),
        text: "by a supervisor".into(),
        ..Default::default()
    };
    explanation.changes = vec![api::TranscriptItem {
        sequence: 2,
        at_ms: 480_000,
        content: Some(api::transcript_item::Content::Change(change)),
        ..Default::default()
    }];
    assert_eq!(
        history_lines(&explanation),
        [
            " 5 min ago  offered to ana: longest idle, 3 available (log index 90, routing v4); \
             declined: in a call",
            "              ana: idle for 60 s",
            "              runner-up cem: idle for 20 s",
            "              skipped ben: not ready",
            " 2 min ago  requeued: by a supervisor",
            " 2 min ago  requeued (log index 99, routing v4), by supervisor mia: too slow",
        ]
    );
}

#[test]
fn offer_lists_the_cells_that_were_compared() {
    let cell = |cell: &str, requested, reason: &str| api::CellConsidered {
        cell: cell.into(),
        requested,
        reason: reason.into(),
        ..Default::default()
    };
    let decision = api::RoutingDecision {
        log_index: 90,
        routing_config_version: 4,
        decision: "offered".into(),
        agent: "li-wei".into(),
        rule: "longest idle".into(),
        candidates: 3,
        cells: vec![
            cell("sha-c1", true, "had the best free agent: li-wei (idle for 9 s)"),
            cell("iad-c1", false, "no idle agents"),
        ],
        cells_omitted: 1,
        ..Default::default()
    };
    assert_eq!(
        decision_lines(&decision),
        [
            "offered to li-wei: longest idle, 3 available (log index 90, routing v4)",
            "  cell sha-c1: had the best free agent: li-wei (idle for 9 s)",
            "  cell iad-c1: no idle agents",
            "  and 1 more cell",
        ]
    );
}

#[test]
fn decision_names_unknown_customer_attribute() {
    let decision = api::RoutingDecision {
        log_index: 90,
        routing_config_version: 4,
        decision: "accepted".into(),
        rule: "without values unknown to the routing configuration".into(),
        reason: "level = golden".into(),
        ..Default::default()
    };
    assert_eq!(
        describe_decision(&decision),
        "accepted without values unknown to the routing configuration (log index 90, routing \
         v4): level = golden"
    );
}

#[test]
fn suggests_commands_for_fixable_causes() {
    use wait_cause::Kind;
    let mut explanation = waiting();
    explanation.causes = vec![cause(Kind::PausedBySupervisor), cause(Kind::NoAgentsAvailable)];
    assert_eq!(
        suggested_commands(&explanation),
        ["antiphon queue resume sales --reason TEXT", "antiphon agent list"]
    );
}

#[test]
fn describes_remote_cell_availability() {
    let describe = |responded, staffed, idle_capacity, waiting| {
        describe_remote_cell(&api::CellAvailability {
            cell: "sha-c1".into(),
            responded,
            staffed,
            idle_capacity,
            waiting,
        })
    };
    assert_eq!(describe(true, true, 1, 0), "Cell sha-c1 has capacity for 1 such conversation.");
    assert_eq!(
        describe(true, true, 0, 4),
        "No eligible agent is available in cell sha-c1; 4 waiting in the same queue there."
    );
    assert_eq!(describe(true, false, 0, 0), "No eligible agent is logged in to cell sha-c1.");
    assert_eq!(describe(false, false, 0, 0), "Cell sha-c1 did not respond.");
}
