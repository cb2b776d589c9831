//! Tests supervisor actions: requeuing, assigning and transferring conversations, pausing queues,
//! setting agent status, and the `explain` commands.
//!
//! All cases share one cluster. Each action uses the public API or the CLI, and is observed in the
//! agent's session. The `acd` crate tests the rules themselves, and the `cli` crate tests
//! individual messages.

use std::process::Stdio;

use anyhow::Context as _;
use client::api::supervisor_service_transfer_conversation_request::Target;
use client::api::{self, ErrorReason};
use client::{AgentSession, AgentSessionEvent, Client};
use serde_json::Value;

use crate::support::people::{self, opening, reason, refusal};
use crate::support::{CommandOutput, TestCluster, antiphon, wait_until, with_timeout};

#[tokio::test(flavor = "multi_thread")]
async fn supervisor_actions_on_any_node_reach_agents() -> anyhow::Result<()> {
    let cluster = TestCluster::start_small().await?;
    let client = cluster.client_at(0)?;
    let tester =
        TestSupervisor { client: cluster.client_at(2)?, addresses: cluster.addresses().join(",") };
    let (mut ana, _) = people::sign_in(&cluster.client_at(1)?, "ana").await?;
    let (mut ben, _) = people::sign_in(&cluster.client_at(1)?, "ben").await?;
    let id = requeue_and_transfer_move_conversation(&client, &tester, &mut ana, &mut ben).await?;
    action_without_reason_or_in_wrong_state_is_refused(&tester, &id).await?;
    paused_queue_makes_no_offers(&client, &tester, &mut ben).await?;
    agent_sees_supervisor_status_change(&tester, &mut ana).await?;
    cli_explains_and_requires_confirmation(&client, &tester).await?;
    agent_show_reports_reassignment(&tester).await?;
    realtime_stats_include_agents_on_request(&tester).await?;
    Ok(())
}

/// A supervisor with an API client on one node and a CLI that connects to another.
struct TestSupervisor {
    client: Client,
    addresses: String,
}

impl TestSupervisor {
    async fn run(&self, line: &str) -> anyhow::Result<CommandOutput> {
        let (command, quoted) = line.split_once(" --reason ").unwrap_or((line, ""));
        let mut run = antiphon();
        run.args(command.split_whitespace());
        if !quoted.is_empty() {
            run.args(["--reason", quoted]);
        }
        run.args(["--addr", &self.addresses]).stdin(Stdio::null());
        let ended = with_timeout("a command to exit", run.output()).await??;
        Ok(CommandOutput {
            stdout: String::from_utf8(ended.stdout)?,
            stderr: String::from_utf8(ended.stderr)?,
            code: ended.status.code(),
        })
    }

    async fn json(&self, line: &str) -> anyhow::Result<Value> {
        let output = self.run(&format!("{line} --output json")).await?;
        anyhow::ensure!(output.code == Some(0), "{line}: {}", output.stderr);
        serde_json::from_str(&output.stdout).with_context(|| output.stdout.clone())
    }

    fn requeue(&self, id: &str) -> api::RequeueConversationRequest {
        api::RequeueConversationRequest {
            conversation_id: id.to_owned(),
            supervisor: "mia".to_owned(),
            reason: "zu langsam".to_owned(),
            ..Default::default()
        }
    }

    fn assign(&self, id: &str, agent: &str) -> api::AssignConversationRequest {
        api::AssignConversationRequest {
            conversation_id: id.to_owned(),
            supervisor: "mia".to_owned(),
            agent: agent.to_owned(),
            reason: "kennt den Fall".to_owned(),
            ..Default::default()
        }
    }

    fn status_request(&self, ready: bool) -> api::SetAgentStatusRequest {
        api::SetAgentStatusRequest {
            agent: "ana".to_owned(),
            supervisor: "mia".to_owned(),
            status: Some(api::AgentStatus {
                ready,
                reason: if ready { "" } else { "Schulung" }.to_owned(),
            }),
            reason: "neues Produkt".to_owned(),
            ..Default::default()
        }
    }
}

async fn realtime_stats_include_agents_on_request(tester: &TestSupervisor) -> anyhow::Result<()> {
    let supervisor = tester.client.supervisor();
    let sums = with_timeout("a real-time stats update", supervisor.watch(250).next()).await??;
    assert_eq!(sums.agents, []);
    let mut views = supervisor.watch(250).with_agents();
    let shown = with_timeout("an update with agent work time", async {
        loop {
            let view = views.next().await?;
            if view.agents.iter().any(|agent| agent.worked_ms > 0) {
                return Ok::<_, client::CallError>(view);
            }
        }
    });
    let shown = shown.await??;
    let names: Vec<&str> = shown.agents.iter().map(|agent| &*agent.agent).collect();
    assert_eq!(names, ["ana", "ben"]);
    Ok(())
}

/// Waits for the next agent session event that matches a pattern.
macro_rules! next_event {
    ($session:expr, $pattern:pat => $value:expr) => {
        loop {
            if let $pattern = people::event($session).await? {
                break $value;
            }
        }
    };
}

async fn requeue_and_transfer_move_conversation(
    client: &Client,
    tester: &TestSupervisor,
    ana: &mut AgentSession,
    ben: &mut AgentSession,
) -> anyhow::Result<String> {
    let supervisor = tester.client.supervisor();
    let (id, epoch) = people::open_and_accept(client, ana, "taken").await?;
    supervisor.requeue_conversation(tester.requeue(&id)).await?;
    let gone = next_event!(ana, AgentSessionEvent::Removed(gone) => gone);
    assert_eq!(gone.conversation_id, id);
    assert!(gone.reason.contains("system:recovery, zu langsam"), "{gone:?}");
    let failed = ana.reply(&id, epoch, "Einen Moment").await;
    let failed = failed.expect_err("ana is no longer the assignee");
    assert_eq!(failed.error.reason, ErrorReason::StaleOwnerEpoch);
    assert_eq!(failed.draft.as_deref(), Some("Einen Moment"));
    let offered = people::offer(ben).await?;
    let done = ben.accept(&offered).await?;
    assert_eq!(done.conversation_id, id, "the conversation goes to ben, not back to ana");

    let to_ana = api::SupervisorServiceTransferConversationRequest {
        conversation_id: id.clone(),
        supervisor: "mia".to_owned(),
        target: Some(Target::ToAgent("ana".to_owned())),
        reason: "sie kennt den Kunden".to_owned(),
        ..Default::default()
    };
    supervisor.transfer_conversation(to_ana).await?;
    drop(next_event!(ben, AgentSessionEvent::Removed(gone) => gone));
    let offered = people::offer(ana).await?;
    let done = ana.accept(&offered).await?;
    assert_eq!(done.conversation_id, id);
    let held = next_event!(ana, AgentSessionEvent::Assigned(held) => held);
    let notes: Vec<&str> = held.notes.iter().map(|note| note.text.as_str()).collect();
    assert_eq!(notes, ["zu langsam", "sie kennt den Kunden"]);
    let owned = supervisor.assign_conversation(tester.assign(&id, "ben")).await;
    assert_eq!(reason(owned), ErrorReason::WrongState, "the conversation is assigned to ana");
    Ok(id)
}

async fn action_without_reason_or_in_wrong_state_is_refused(
    tester: &TestSupervisor,
    id: &str,
) -> anyhow::Result<()> {
    let supervisor = tester.client.supervisor();
    let without_reason =
        api::RequeueConversationRequest { reason: String::new(), ..tester.requeue(id) };
    let refused = refusal(supervisor.requeue_conversation(without_reason).await);
    assert_eq!(refused.reason, ErrorReason::FieldInvalid);
    let field = refused.metadata.get("field").map(String::as_str);
    assert_eq!(field, Some("reason"), "{refused:?}");
    let release = api::UnquarantineConversationRequest {
        conversation_id: id.to_owned(),
        supervisor: "mia".to_owned(),
        reason: "noch ein Versuch".to_owned(),
        ..Default::default()
    };
    let released = supervisor.unquarantine_conversation(release).await;
    assert_eq!(reason(released), ErrorReason::WrongState, "the conversation is not quarantined");
    let first = api::RequeueConversationRequest {
        request_id: tester.client.request_id(),
        ..tester.requeue("c1-999999999")
    };
    let unknown = supervisor.requeue_conversation(first).await;
    assert_eq!(reason(unknown), ErrorReason::ConversationNotFound);
    Ok(())
}

async fn paused_queue_makes_no_offers(
    client: &Client,
    tester: &TestSupervisor,
    ben: &mut AgentSession,
) -> anyhow::Result<()> {
    let supervisor = tester.client.supervisor();
    let not_paused = tester.run("queue resume quick --yes --reason Wartung vorbei").await?;
    assert_eq!(not_paused.code, Some(5), "{}", not_paused.stderr);
    assert!(not_paused.stderr.contains("reason: QUEUE_NOT_PAUSED"));
    let waiting = api::OpenRequest { queue: "quick".to_owned(), ..opening("waits", "Guten Tag") };
    // Ana is busy, so the offer goes to Ben. He lets it expire, which requeues the conversation.
    let id = client.customer().open(waiting).await?.conversation_id;
    people::offer(ben).await?;
    let output = tester.run("queue pause quick --yes --reason Wartung bis 12 Uhr").await?;
    assert_eq!(output.code, Some(0), "{}", output.stderr);
    assert!(output.stderr.contains("Wartung bis 12 Uhr"), "{}", output.stderr);
    wait_until("an expired offer to return to the paused queue", || async {
        let shown = tester.json("queue list").await.unwrap_or_default();
        let queues = shown["queues"].as_array().cloned().unwrap_or_default();
        let quick = queues.into_iter().find(|queue| queue["queue"] == "quick");
        quick.is_some_and(|quick| quick["waiting"] == 1 && quick["paused"] == true)
    })
    .await?;
    let again = tester.run("queue pause quick --yes --reason noch einmal").await?;
    assert_eq!(again.code, Some(5));
    assert!(again.stderr.contains("Wartung bis 12 Uhr"), "{}", again.stderr);
    assert!(again.stderr.contains("try: antiphon queue resume quick"), "{}", again.stderr);
    let new = api::OpenRequest { queue: "quick".to_owned(), ..opening("comes", "Guten Tag") };
    let refused = refusal(client.customer().open(new).await);
    assert_eq!(refused.reason, ErrorReason::QueuePaused);
    let assigned = supervisor.assign_conversation(tester.assign(&id, "ana")).await;
    assert_eq!(reason(assigned), ErrorReason::QueuePaused);
    let explained = tester.json(&format!("conversation explain {id}")).await?;
    assert_eq!(explained["causes"][0]["kind"], "KIND_PAUSED_BY_SUPERVISOR");
    assert_eq!(explained["causes"][0]["reason"], "Wartung bis 12 Uhr");
    let resumed = tester.run("queue resume quick --yes --reason Wartung vorbei").await?;
    assert_eq!(resumed.code, Some(0), "{}", resumed.stderr);
    let end = format!("conversation end {id} --yes --reason Test vorbei");
    let ended = tester.run(&end).await?;
    assert_eq!(ended.code, Some(0), "{}", ended.stderr);
    Ok(())
}

async fn agent_sees_supervisor_status_change(
    tester: &TestSupervisor,
    ana: &mut AgentSession,
) -> anyhow::Result<()> {
    let supervisor = tester.client.supervisor();
    supervisor.set_agent_status(tester.status_request(false)).await?;
    let own = loop {
        let own = next_event!(ana, AgentSessionEvent::Agent(own) => own);
        if !own.status_set_by.is_empty() {
            break own;
        }
    };
    assert_eq!(
        (own.status_set_by.as_str(), own.status_set_reason.as_str()),
        ("system:recovery", "neues Produkt")
    );
    let explained = tester.run("agent explain ana").await?;
    let expected = "system:recovery set ana to not ready";
    assert!(explained.stdout.contains(expected), "{}", explained.stdout);
    assert!(explained.stdout.contains("try: antiphon agent set ana --ready"));
    let output = tester.run("agent set ana --ready --yes --reason Schulung vorbei").await?;
    assert_eq!(output.code, Some(0), "{}", output.stderr);
    let status = api::AgentStatus { ready: false, reason: "Mittag".to_owned() };
    ana.set_status(status).await?;
    let refused = supervisor.set_agent_status(tester.status_request(true)).await;
    assert_eq!(
        reason(refused),
        ErrorReason::NotAllowed,
        "a supervisor cannot override an agent's own not-ready status"
    );
    let shown = tester.json("agent show ana").await?;
    assert_eq!(shown["agent"]["status"]["reason"], "Mittag");
    assert_eq!(shown["agent"]["statusSetBy"], "");
    Ok(())
}

async fn agent_show_reports_reassignment(tester: &TestSupervisor) -> anyhow::Result<()> {
    let planned = tester.json("agent show ana").await?;
    assert_eq!(planned["agent"]["reassignedBy"], "");
    let moved = tester.run("agent move ana --pool reserve --yes --reason Andrang am Abend").await?;
    assert_eq!(moved.code, Some(0), "{}", moved.stderr);
    let shown = tester.json("agent show ana").await?;
    assert_eq!(shown["agent"]["pool"], "reserve");
    assert_eq!(shown["agent"]["reassignReason"], "Andrang am Abend");
    let mistyped =
        tester.run("agent move ana --team tsets --yes --reason Andrang am Abend").await?;
    assert_ne!(mistyped.code, Some(0));
    assert!(mistyped.stderr.contains("\"tests\""), "{}", mistyped.stderr);
    let back = tester.run("agent move ana --reset --yes --reason ruhig").await?;
    assert_eq!(back.code, Some(0), "{}", back.stderr);
    let shown = tester.json("agent show ana").await?;
    assert_eq!(shown["agent"]["pool"], planned["agent"]["pool"]);
    Ok(())
}

async fn cli_explains_and_requires_confirmation(
    client: &Client,
    tester: &TestSupervisor,
) -> anyhow::Result<()> {
    let supervisor = tester.client.supervisor();
    let ben =
        api::SetAgentStatusRequest { agent: "ben".to_owned(), ..tester.status_request(false) };
    supervisor.set_agent_status(ben).await?;
    let id = people::open(client, "explained", "Guten Tag").await?;
    let explained = tester.run(&format!("conversation explain {id}")).await?;
    for expected in [
        "Waiting in queue desk at position 1 of 1",
        "In its home cell c1, no eligible agent is available.",
        "It requires skill help 1, language de 3; 2 agents eligible, 2 logged in to cell c1.",
        "not ready: Mittag",
        "not ready: Schulung, set by system:recovery",
        "try: antiphon agent list",
    ] {
        assert!(explained.stdout.contains(expected), "{expected}:\n{}", explained.stdout);
    }
    let command = format!("conversation assign {id} --to-agent ben --reason jetzt");
    let unconfirmed = tester.run(&command).await?;
    assert_eq!(unconfirmed.code, Some(2), "there is no terminal to confirm on");
    unconfirmed.ensure_stderr("try: the same command with --yes")?;
    let command = format!("conversation assign {id} --to-agent ben --yes --reason jetzt");
    let busy = tester.run(&command).await?;
    assert_eq!(busy.code, Some(5));
    busy.ensure_stderr("reason: AGENT_NOT_READY")?;
    busy.ensure_stderr("try: antiphon agent explain ben")?;
    let command =
        format!("conversation assign {id} --to-agent ben --wait --yes --reason er weiss mehr");
    let output = tester.run(&command).await?;
    assert_eq!(output.code, Some(0), "{}", output.stderr);
    let explained = tester.run(&format!("conversation explain {id}")).await?;
    let expected = "It is waiting in ben's personal queue.";
    assert!(explained.stdout.contains(expected), "{}", explained.stdout);
    let decision = "placed in ben's personal queue";
    assert!(explained.stdout.contains(decision), "{}", explained.stdout);
    assert!(explained.stdout.contains("er weiss mehr"), "{}", explained.stdout);
    let command = format!("conversation requeue {id} --yes --reason doch nicht");
    let requeued = tester.run(&command).await?;
    assert_eq!(requeued.code, Some(0), "{}", requeued.stderr);
    let command = format!("conversation transfer {id} --to-queue quick --yes --reason schneller");
    let transferred = tester.run(&command).await?;
    assert_eq!(transferred.code, Some(0), "{}", transferred.stderr);
    let shown = tester.json(&format!("conversation show {id}")).await?;
    assert_eq!(shown["conversation"]["queue"], "quick");
    Ok(())
}
