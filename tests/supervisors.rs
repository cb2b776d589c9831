//! Tests supervisor actions: requeuing, assigning and transferring conversations, pausing queues,
//! setting agent status, and the `explain` commands.
//!
//! All cases share one cluster. Each action uses the public API or the CLI, and is observed in the
//! agent's session. The `acd` crate tests the rules themselves, and the `cli` crate tests
//! individual messages.

use std::process::Stdio;

use anyhow::Context as _;
use client::api::floor_service_transfer_conversation_request::Target;
use client::api::{self, ErrorReason};
use client::{AgentDesk, Client, DeskEvent};
use serde_json::Value;
use tokio::process::Command;

use crate::cluster::Setup;
use crate::support::people::{self, opening, reason, refusal};
use crate::support::{TestCluster, binary, data, until, within};

#[tokio::test(flavor = "multi_thread")]
async fn supervisor_actions_on_any_node_reach_agents() -> anyhow::Result<()> {
    let setup = Setup {
        floor: Some(data("floor.toml")),
        ..Default::default()
    };
    let cluster = TestCluster::start_with(setup).await?;
    let client = cluster.client_at(0)?;
    let floor = Floor {
        client: cluster.client_at(2)?,
        addresses: cluster.addresses().join(","),
    };
    let (mut ana, _) = people::seat(&cluster.client_at(1)?, "ana").await?;
    let (mut ben, _) = people::seat(&cluster.client_at(1)?, "ben").await?;
    let id =
        taken_work_goes_to_another_and_comes_back_by_name(&client, &floor, (&mut ana, &mut ben))
            .await?;
    an_act_without_a_reason_or_on_the_wrong_state_is_refused(&floor, &id).await?;
    a_paused_queue_offers_nothing_until_it_goes_on(&client, &floor, &mut ben).await?;
    an_agent_who_is_set_not_ready_sees_who_did_it(&floor, &mut ana).await?;
    the_command_line_explains_and_asks_for_yes(&client, &floor).await?;
    an_agent_is_shown_in_the_group_of_now_with_who_did_it(&floor).await?;
    a_floor_stream_shows_agents_with_their_work_where_they_are_asked_for(&floor).await?;
    Ok(())
}

/// A supervisor with an API client on one node and a CLI that connects to another.
struct Floor {
    client: Client,
    addresses: String,
}

/// The output and exit code of a CLI command.
struct Said {
    out: String,
    talk: String,
    code: Option<i32>,
}

impl Floor {
    async fn run(&self, line: &str) -> anyhow::Result<Said> {
        let (command, quoted) = line.split_once(" --reason ").unwrap_or((line, ""));
        let mut run = Command::new(binary());
        run.args(command.split_whitespace());
        if !quoted.is_empty() {
            run.args(["--reason", quoted]);
        }
        run.args(["--addr", &self.addresses]).stdin(Stdio::null());
        let ended = within("a command to exit", run.output()).await??;
        Ok(Said {
            out: String::from_utf8(ended.stdout)?,
            talk: String::from_utf8(ended.stderr)?,
            code: ended.status.code(),
        })
    }

    async fn json(&self, line: &str) -> anyhow::Result<Value> {
        let said = self.run(&format!("{line} --output json")).await?;
        anyhow::ensure!(said.code == Some(0), "{line}: {}", said.talk);
        serde_json::from_str(&said.out).with_context(|| said.out.clone())
    }

    fn requeue(&self, id: &str) -> api::RequeueConversationRequest {
        api::RequeueConversationRequest {
            conversation_id: id.to_owned(),
            staff: "mia".to_owned(),
            reason: "zu langsam".to_owned(),
            ..Default::default()
        }
    }

    fn assign(&self, id: &str, agent: &str) -> api::AssignConversationRequest {
        api::AssignConversationRequest {
            conversation_id: id.to_owned(),
            staff: "mia".to_owned(),
            agent: agent.to_owned(),
            reason: "kennt den Fall".to_owned(),
            ..Default::default()
        }
    }

    fn set(&self, ready: bool) -> api::SetAgentIntentRequest {
        api::SetAgentIntentRequest {
            agent: "ana".to_owned(),
            staff: "mia".to_owned(),
            intent: Some(api::Intent {
                ready,
                reason: if ready { "" } else { "Schulung" }.to_owned(),
            }),
            reason: "neues Produkt".to_owned(),
            ..Default::default()
        }
    }
}

async fn a_floor_stream_shows_agents_with_their_work_where_they_are_asked_for(
    floor: &Floor,
) -> anyhow::Result<()> {
    let supervisor = floor.client.supervisor();
    let sums = within("a real-time stats update", supervisor.watch(250).next()).await??;
    assert_eq!(sums.agents, []);
    let mut views = supervisor.watch(250).with_agents();
    let shown = within("an update with agent work time", async {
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
    ($desk:expr, $pattern:pat => $value:expr) => {
        loop {
            if let $pattern = people::event($desk).await? {
                break $value;
            }
        }
    };
}

async fn taken_work_goes_to_another_and_comes_back_by_name(
    client: &Client,
    floor: &Floor,
    (ana, ben): (&mut AgentDesk, &mut AgentDesk),
) -> anyhow::Result<String> {
    let supervisor = floor.client.supervisor();
    let (id, epoch) = people::taken(client, ana, "taken").await?;
    supervisor.requeue_conversation(floor.requeue(&id)).await?;
    let gone = next_event!(ana, DeskEvent::Gone(gone) => gone);
    assert_eq!(gone.conversation_id, id);
    assert!(gone.reason.contains("mia, zu langsam"), "{gone:?}");
    let failed = ana.reply(&id, epoch, "Einen Moment").await;
    let failed = failed.expect_err("ana is no longer the assignee");
    assert_eq!(failed.error.reason, ErrorReason::StaleOwnerEpoch);
    assert_eq!(failed.draft.as_deref(), Some("Einen Moment"));
    let offered = people::offer(ben).await?;
    let done = ben.accept(&offered).await?;
    assert_eq!(done.conversation_id, id, "the conversation goes to ben, not back to ana");

    let to_ana = api::FloorServiceTransferConversationRequest {
        conversation_id: id.clone(),
        staff: "mia".to_owned(),
        target: Some(Target::ToAgent("ana".to_owned())),
        reason: "sie kennt den Kunden".to_owned(),
        ..Default::default()
    };
    supervisor.transfer_conversation(to_ana).await?;
    drop(next_event!(ben, DeskEvent::Gone(gone) => gone));
    let offered = people::offer(ana).await?;
    let done = ana.accept(&offered).await?;
    assert_eq!(done.conversation_id, id);
    let held = next_event!(ana, DeskEvent::Held(held) => held);
    let notes: Vec<&str> = held.notes.iter().map(|note| note.text.as_str()).collect();
    assert_eq!(notes, ["zu langsam", "sie kennt den Kunden"]);
    let owned = supervisor
        .assign_conversation(floor.assign(&id, "ben"))
        .await;
    assert_eq!(reason(owned), ErrorReason::WrongState, "the conversation is assigned to ana");
    Ok(id)
}

async fn an_act_without_a_reason_or_on_the_wrong_state_is_refused(
    floor: &Floor,
    id: &str,
) -> anyhow::Result<()> {
    let supervisor = floor.client.supervisor();
    let wordless = api::RequeueConversationRequest {
        reason: String::new(),
        ..floor.requeue(id)
    };
    let refused = refusal(supervisor.requeue_conversation(wordless).await);
    assert_eq!(refused.reason, ErrorReason::FieldInvalid);
    let field = refused.metadata.get("field").map(String::as_str);
    assert_eq!(field, Some("reason"), "{refused:?}");
    let release = api::ReleaseConversationRequest {
        conversation_id: id.to_owned(),
        staff: "mia".to_owned(),
        reason: "noch ein Versuch".to_owned(),
        ..Default::default()
    };
    let released = supervisor.release_conversation(release).await;
    assert_eq!(reason(released), ErrorReason::WrongState, "the conversation is not quarantined");
    let first = api::RequeueConversationRequest {
        request_id: floor.client.request_id(),
        ..floor.requeue("c1-999999999")
    };
    let unknown = supervisor.requeue_conversation(first).await;
    assert_eq!(reason(unknown), ErrorReason::ConversationNotFound);
    Ok(())
}

async fn a_paused_queue_offers_nothing_until_it_goes_on(
    client: &Client,
    floor: &Floor,
    ben: &mut AgentDesk,
) -> anyhow::Result<()> {
    let supervisor = floor.client.supervisor();
    let not_paused = floor
        .run("queue resume quick --yes --reason Wartung vorbei")
        .await?;
    assert_eq!(not_paused.code, Some(5), "{}", not_paused.talk);
    assert!(not_paused.talk.contains("reason: QUEUE_NOT_PAUSED"));
    let waiting = api::OpenRequest {
        queue: "quick".to_owned(),
        ..opening("waits", "Guten Tag")
    };
    // Ana is busy, so the offer goes to Ben. He lets it expire, which requeues the conversation.
    let id = client.customer().open(waiting).await?.conversation_id;
    people::offer(ben).await?;
    let said = floor
        .run("queue pause quick --yes --reason Wartung bis 12 Uhr")
        .await?;
    assert_eq!(said.code, Some(0), "{}", said.talk);
    assert!(said.talk.contains("Wartung bis 12 Uhr"), "{}", said.talk);
    until("an expired offer to return to the paused queue", || async {
        let shown = floor.json("queue list").await.unwrap_or_default();
        let queues = shown["queues"].as_array().cloned().unwrap_or_default();
        let quick = queues.into_iter().find(|queue| queue["queue"] == "quick");
        quick.is_some_and(|quick| quick["waiting"] == 1 && quick["paused"] == true)
    })
    .await?;
    let again = floor
        .run("queue pause quick --yes --reason noch einmal")
        .await?;
    assert_eq!(again.code, Some(5));
    assert!(again.talk.contains("Wartung bis 12 Uhr"), "{}", again.talk);
    assert!(
        again.talk.contains("try: antiphon queue resume quick"),
        "{}",
        again.talk
    );
    let new = api::OpenRequest {
        queue: "quick".to_owned(),
        ..opening("comes", "Guten Tag")
    };
    let refused = refusal(client.customer().open(new).await);
    assert_eq!(refused.reason, ErrorReason::QueuePaused);
    let assigned = supervisor
        .assign_conversation(floor.assign(&id, "ana"))
        .await;
    assert_eq!(reason(assigned), ErrorReason::QueuePaused);
    let explained = floor.json(&format!("conversation explain {id}")).await?;
    assert_eq!(explained["causes"][0]["kind"], "KIND_PAUSED_BY_SUPERVISOR");
    assert_eq!(explained["causes"][0]["reason"], "Wartung bis 12 Uhr");
    let resumed = floor
        .run("queue resume quick --yes --reason Wartung vorbei")
        .await?;
    assert_eq!(resumed.code, Some(0), "{}", resumed.talk);
    let end = format!("conversation end {id} --yes --reason Test vorbei");
    let ended = floor.run(&end).await?;
    assert_eq!(ended.code, Some(0), "{}", ended.talk);
    Ok(())
}

async fn an_agent_who_is_set_not_ready_sees_who_did_it(
    floor: &Floor,
    ana: &mut AgentDesk,
) -> anyhow::Result<()> {
    let supervisor = floor.client.supervisor();
    supervisor.set_agent_intent(floor.set(false)).await?;
    let own = loop {
        let own = next_event!(ana, DeskEvent::Agent(own) => own);
        if !own.set_by.is_empty() {
            break own;
        }
    };
    assert_eq!(
        (own.set_by.as_str(), own.set_why.as_str()),
        ("mia", "neues Produkt")
    );
    let explained = floor.run("agent explain ana").await?;
    let sentence = "mia set ana to not ready";
    assert!(explained.out.contains(sentence), "{}", explained.out);
    assert!(
        explained
            .out
            .contains("try: antiphon agent set ana --ready")
    );
    let said = floor
        .run("agent set ana --ready --yes --reason Schulung vorbei")
        .await?;
    assert_eq!(said.code, Some(0), "{}", said.talk);
    let intent = api::Intent {
        ready: false,
        reason: "Mittag".to_owned(),
    };
    ana.set_intent(intent).await?;
    let refused = supervisor.set_agent_intent(floor.set(true)).await;
    assert_eq!(reason(refused), ErrorReason::NotAllowed, "a supervisor cannot override an agent's own not-ready status");
    let shown = floor.json("agent show ana").await?;
    assert_eq!(shown["agent"]["intent"]["reason"], "Mittag");
    assert_eq!(shown["agent"]["setBy"], "");
    Ok(())
}

async fn an_agent_is_shown_in_the_group_of_now_with_who_did_it(
    floor: &Floor,
) -> anyhow::Result<()> {
    let planned = floor.json("agent show ana").await?;
    assert_eq!(planned["agent"]["movedBy"], "");
    let moved = floor
        .run("agent move ana --pool reserve --yes --reason Andrang am Abend")
        .await?;
    assert_eq!(moved.code, Some(0), "{}", moved.talk);
    let shown = floor.json("agent show ana").await?;
    assert_eq!(shown["agent"]["pool"], "reserve");
    assert_eq!(shown["agent"]["movedWhy"], "Andrang am Abend");
    let mistyped = floor
        .run("agent move ana --team tsets --yes --reason Andrang am Abend")
        .await?;
    assert_ne!(mistyped.code, Some(0));
    assert!(mistyped.talk.contains("\"tests\""), "{}", mistyped.talk);
    let back = floor
        .run("agent move ana --reset --yes --reason ruhig")
        .await?;
    assert_eq!(back.code, Some(0), "{}", back.talk);
    let shown = floor.json("agent show ana").await?;
    assert_eq!(shown["agent"]["pool"], planned["agent"]["pool"]);
    Ok(())
}

async fn the_command_line_explains_and_asks_for_yes(
    client: &Client,
    floor: &Floor,
) -> anyhow::Result<()> {
    let supervisor = floor.client.supervisor();
    let ben = api::SetAgentIntentRequest {
        agent: "ben".to_owned(),
        ..floor.set(false)
    };
    supervisor.set_agent_intent(ben).await?;
    let id = people::open(client, "explained", "Guten Tag").await?;
    let explained = floor.run(&format!("conversation explain {id}")).await?;
    for sentence in [
        "Waiting in queue desk at position 1 of 1",
        "In its home cell fra-c1, no eligible agent is available.",
        "It requires skill help 1, language de 3; 2 agents eligible, 2 logged in to cell fra-c1.",
        "not ready: Mittag",
        "not ready: Schulung, set by mia",
        "try: antiphon agent list",
    ] {
        assert!(
            explained.out.contains(sentence),
            "{sentence}:\n{}",
            explained.out
        );
    }
    let act = format!("conversation assign {id} --to-agent ben --reason jetzt");
    let unasked = floor.run(&act).await?;
    assert_eq!(unasked.code, Some(2), "there is no terminal to confirm on");
    assert!(unasked.talk.contains("try: the same command with --yes"));
    let act = format!("conversation assign {id} --to-agent ben --yes --reason jetzt");
    let busy = floor.run(&act).await?;
    assert_eq!(busy.code, Some(5));
    assert!(
        busy.talk.contains("reason: AGENT_NOT_READY"),
        "{}",
        busy.talk
    );
    assert!(
        busy.talk.contains("try: antiphon agent explain ben"),
        "{}",
        busy.talk
    );
    let act =
        format!("conversation assign {id} --to-agent ben --wait --yes --reason er weiss mehr");
    let kept = floor.run(&act).await?;
    assert_eq!(kept.code, Some(0), "{}", kept.talk);
    let explained = floor.run(&format!("conversation explain {id}")).await?;
    let sentence = "It is waiting in ben's personal queue.";
    assert!(explained.out.contains(sentence), "{}", explained.out);
    let receipt = "placed in ben's personal queue";
    assert!(explained.out.contains(receipt), "{}", explained.out);
    assert!(explained.out.contains("er weiss mehr"), "{}", explained.out);
    let act = format!("conversation requeue {id} --yes --reason doch nicht");
    let requeued = floor.run(&act).await?;
    assert_eq!(requeued.code, Some(0), "{}", requeued.talk);
    let act = format!("conversation transfer {id} --to-queue quick --yes --reason schneller");
    let passed_on = floor.run(&act).await?;
    assert_eq!(passed_on.code, Some(0), "{}", passed_on.talk);
    let shown = floor.json(&format!("conversation show {id}")).await?;
    assert_eq!(shown["conversation"]["queue"], "quick");
    Ok(())
}
