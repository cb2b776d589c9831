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
        state_ms: 38_000,
        line: 12,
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
        staff: "mia".into(),
        reason: "maintenance".into(),
        ms: 120_000,
        ahead: 2,
        log_index: 881,
        sites: vec!["fra".into(), "muc".into()],
    }
}

#[test]
fn describes_state_and_wait_causes() {
    let explained = waiting();
    let one = explained.conversation.clone().unwrap();
    assert_eq!(
        stands(&one, &explained),
        "Waiting in queue sales at position 3 of 12 for 0:38."
    );
    let said = |kind| cause_sentence(&cause(kind), &one, None);
    use wait_cause::Kind;
    assert_eq!(
        said(Kind::PausedBySupervisor),
        "mia paused queue sales 2 min ago: maintenance."
    );
    assert_eq!(
        said(Kind::KeptForAgent),
        "It is reserved for ana for another 2 min."
    );
    assert_eq!(
        said(Kind::BehindOthers),
        "2 conversations are ahead of it in the queue."
    );
    assert_eq!(
        said(Kind::SetAside),
        "It was quarantined after an internal error at log index 881; a supervisor must unquarantine it."
    );
    assert_eq!(
        said(Kind::Residency),
        "Data residency limits it to agents at fra, muc, even during an outage."
    );
}

#[test]
fn formats_customer_attributes_on_one_line() {
    let known = |name: &str, value: &str| api::CustomerAttribute {
        name: name.into(),
        value: value.into(),
    };
    let one = api::ConversationSummary {
        attributes: vec![known("level", "gold"), known("tag", "vip")],
        ..Default::default()
    };
    assert_eq!(known_words(&one), "level gold, tag vip");
}

#[test]
fn staffing_lists_requirements_and_agent_counts() {
    let mut explained = waiting();
    let all = "4 agents eligible, 2 logged in.";
    assert_eq!(
        staffing(&explained),
        format!("It has no special requirements; {all}")
    );
    explained.requires = vec![api::Requirement {
        kind: "skill".into(),
        name: "law".into(),
        level: 2,
    }];
    assert_eq!(staffing(&explained), format!("It requires skill law 2; {all}"));
}

#[test]
fn names_home_cell_when_other_cells_exist() {
    use wait_cause::Kind;
    let mut explained = waiting();
    let said = |explained: &api::ExplainConversationResponse| {
        let one = explained.conversation.clone().unwrap();
        let nobody = cause(Kind::NobodyLoggedIn);
        cause_sentence(&nobody, &one, own_cell(explained))
    };
    explained.cell = "iad-c1".into();
    assert_eq!(said(&explained), "No eligible agent is logged in.");
    explained.cells = vec![api::CellVerdict::default()];
    assert_eq!(
        said(&explained),
        "In its home cell iad-c1, no eligible agent is logged in."
    );
    assert!(staffing(&explained).ends_with(", 2 logged in to cell iad-c1."));
}

#[test]
fn verdict_shows_reason_supervisor_and_remaining_time() {
    let agent = api::AgentSummary {
        intent: Some(api::Intent {
            ready: false,
            reason: "tea".into(),
        }),
        set_by: "mia".into(),
        ..Default::default()
    };
    let verdict = |why: WhyNot, ends_in_ms| api::AgentVerdict {
        agent: None,
        why: why.into(),
        ends_in_ms,
    };
    let words = |why, ends_in_ms| verdict_words(&verdict(why, ends_in_ms), &agent);
    assert_eq!(words(WhyNot::NotReady, 0), "not ready: tea, set by mia");
    assert_eq!(
        words(WhyNot::BackOff, 9_000),
        "backing off after a missed offer (9 s left)"
    );
    assert_eq!(words(WhyNot::AtCapacity, 0), "at capacity");
}

fn considered(agent: &str, reason: &str) -> api::AgentConsidered {
    api::AgentConsidered {
        agent: agent.into(),
        reason: reason.into(),
    }
}

#[test]
fn history_is_chronological() {
    let mut explained = waiting();
    let offered = api::Receipt {
        log_index: 90,
        at_ms: 300_000,
        plan_version: 4,
        decision: "offered".into(),
        agent: "ana".into(),
        rule: "longest idle".into(),
        candidates: 3,
        considered: vec![
            considered("ana", "idle for 60 s"),
            considered("cem", "idle for 20 s"),
        ],
        outcome: "declined".into(),
        declined: "in a call".into(),
        excluded: vec![api::Exclusion {
            agent: "ben".into(),
            reason: "not ready".into(),
        }],
        ..Default::default()
    };
    let requeued = api::Receipt {
        log_index: 99,
        at_ms: 480_000,
        plan_version: 4,
        decision: "requeued".into(),
        by: Some(api::Author {
            kind: api::author::Kind::Staff.into(),
            name: "mia".into(),
            display_name: "mia".into(),
        }),
        why: "too slow".into(),
        ..Default::default()
    };
    explained.receipts = vec![offered, requeued];
    let change = api::Change {
        kind: api::change::Kind::Requeued.into(),
        text: "by a supervisor".into(),
        ..Default::default()
    };
    explained.changes = vec![api::Item {
        sequence: 2,
        at_ms: 480_000,
        content: Some(api::item::Content::Change(change)),
        ..Default::default()
    }];
    assert_eq!(
        history(&explained),
        [
            " 5 min ago  offered to ana: longest idle, 3 available (log index 90, routing v4); \
             declined: in a call",
            "              ana: idle for 60 s",
            "              runner-up cem: idle for 20 s",
            "              skipped ben: not ready",
            " 2 min ago  requeued: by a supervisor",
            " 2 min ago  requeued (log index 99, routing v4), by staff mia: too slow",
        ]
    );
}

#[test]
fn remote_offer_lists_considered_cells() {
    let cell = |cell: &str, asked, reason: &str| api::CellConsidered {
        cell: cell.into(),
        asked,
        reason: reason.into(),
        ..Default::default()
    };
    let receipt = api::Receipt {
        log_index: 90,
        plan_version: 4,
        decision: "offered".into(),
        agent: "li-wei".into(),
        rule: "selected by another cell".into(),
        candidates: 3,
        cells: vec![
            cell("sha-c1", true, "3 idle, cost 2 s"),
            cell("iad-c1", false, "no idle agents"),
        ],
        cells_more: 1,
        ..Default::default()
    };
    assert_eq!(
        receipt_lines(&receipt),
        [
            "offered to li-wei: selected by another cell, 3 available (log index 90, routing v4)",
            "  chose cell sha-c1: 3 idle, cost 2 s",
            "  skipped cell iad-c1: no idle agents",
            "  and 1 more cell",
        ]
    );
}

#[test]
fn decision_names_unknown_customer_attribute() {
    let receipt = api::Receipt {
        log_index: 90,
        plan_version: 4,
        decision: "taken".into(),
        rule: "without values unknown to the routing configuration".into(),
        why: "level = golden".into(),
        ..Default::default()
    };
    assert_eq!(
        receipt_words(&receipt),
        "accepted without values unknown to the routing configuration (log index 90, routing \
         v4): level = golden"
    );
}

#[test]
fn suggests_commands_for_fixable_causes() {
    use wait_cause::Kind;
    let mut explained = waiting();
    explained.causes = vec![cause(Kind::PausedBySupervisor), cause(Kind::NobodyFree)];
    assert_eq!(
        nexts(&explained),
        [
            "antiphon queue resume sales --reason TEXT",
            "antiphon agent list"
        ]
    );
}

#[test]
fn describes_remote_cell_availability() {
    let there = |answered, staffed, idle, waiting| {
        elsewhere(&api::CellVerdict {
            cell: "sha-c1".into(),
            answered,
            staffed,
            idle,
            waiting,
        })
    };
    assert_eq!(
        there(true, true, 1, 0),
        "Cell sha-c1 has capacity for 1 such conversation."
    );
    assert_eq!(
        there(true, true, 0, 4),
        "No eligible agent is available in cell sha-c1; 4 waiting in the same queue there."
    );
    assert_eq!(
        there(true, false, 0, 0),
        "No eligible agent is logged in to cell sha-c1."
    );
    assert_eq!(there(false, false, 0, 0), "Cell sha-c1 did not respond.");
}
