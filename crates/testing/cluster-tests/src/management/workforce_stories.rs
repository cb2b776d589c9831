//! User stories of `workforce` on a cluster.

/// Tests of published schedules. The clock stands at 08:00 on Thursday, 1 January 2026, in Shanghai.
mod schedules {
    use client::api::{AgentAvailability, GetRoutingConfigRequest};
    use client::{AgentLogin, Client};
    use platform::memory;
    use tokio::time::timeout;
    use workforce::schedules::v1::{GetScheduleRequest, PublishScheduleRequest, SetShiftRequest};

    use crate::engine::conversations::{WAIT, addresses_leader_last, client_of, formed};

    const AGENT: &str = "li-wei";
    const WEEK: &str = "2025-12-29";

    /// Gives the agent a shift on Thursday, and publishes it.
    async fn publish(client: &Client, template: &str) {
        let read = GetScheduleRequest { week: WEEK.to_owned(), ..GetScheduleRequest::default() };
        let set = SetShiftRequest {
            week: WEEK.to_owned(),
            agent: AGENT.to_owned(),
            days: vec![3],
            template: template.to_owned(),
            // No other agent has a week, so the week's revision is the agent's.
            revision: client.call(read.clone()).await.unwrap().revision,
            ..SetShiftRequest::default()
        };
        client.call(set).await.unwrap();
        let publish = PublishScheduleRequest {
            week: WEEK.to_owned(),
            revision: client.call(read).await.unwrap().revision,
            ..PublishScheduleRequest::default()
        };
        client.call(publish).await.unwrap();
    }

    async fn wait_for(client: &Client, wanted: AgentAvailability) {
        let mut watcher = client.supervisor().watch(250).with_agents();
        let reached = async {
            loop {
                let agents = watcher.next().await.unwrap().agents;
                if agents.iter().any(|it| it.agent == AGENT && it.availability() == wanted) {
                    return;
                }
            }
        };
        let reached = timeout(WAIT, reached).await;
        reached.unwrap_or_else(|_| panic!("the agent never became {wanted:?}"));
    }

    #[tokio::test(start_paused = true)]
    async fn published_schedule_takes_an_agent_off_shift_and_back_across_a_failover() {
        let env = memory::env(411);
        let dev = formed(&env, false).await;
        let (addresses, leader) = addresses_leader_last(&dev).await;
        let client = client_of(&env, &addresses[..2]);
        let version = async || {
            let config = client.call(GetRoutingConfigRequest::default()).await;
            config.unwrap().version
        };
        let before = version().await;
        let mut session = client.agent().start_session(AgentLogin {
            agent: AGENT.to_owned(),
            device_id: String::new(),
            session: 0,
            ready: true,
        });
        let desk = async move { while session.next().await.is_some() {} };
        env.edge.spawn("desk", desk).detach();
        wait_for(&client, AgentAvailability::Ready).await;

        publish(&client, "late").await;
        wait_for(&client, AgentAvailability::OffShift).await;
        dev.nodes()[leader].kill().await;
        publish(&client, "early").await;
        wait_for(&client, AgentAvailability::Ready).await;
        publish(&client, "").await;
        wait_for(&client, AgentAvailability::OffShift).await;
        assert_eq!(version().await, before);
        dev.shutdown().await;
    }
}

/// Tests of the limits that `coaching` sets.
mod limits {
    use std::time::Duration;

    use client::api::ExplainAgentRequest;
    use client::api::idle_cause::Kind;
    use client::{AgentLogin, AgentSessionEvent, Client};
    use platform::{Env, memory};
    use tokio::sync::watch;
    use tokio::time::{sleep, timeout};
    use workforce::coaching::v1::UpdateDevelopmentPlanRequest;

    use crate::engine::conversations::{
        WAIT, addresses_leader_last, client_of, formed, open_conversation_as, resolve,
    };

    const AGENT: &str = "grace-miller";
    /// Virtual time in which a limit takes effect, or in which a wrong offer would be made.
    const SETTLE: Duration = Duration::from_secs(20);

    /// Signs the agent in. They accept every offer, and the result lists their conversations.
    fn work(env: &Env, client: &Client) -> watch::Receiver<Vec<String>> {
        let mut session = client.agent().start_session(AgentLogin {
            agent: AGENT.to_owned(),
            device_id: String::new(),
            session: 0,
            ready: true,
        });
        let (sender, accepted) = watch::channel(Vec::new());
        let desk = async move {
            while let Some(event) = session.next().await {
                if let AgentSessionEvent::Offer(offer) = event
                    && session.accept(&offer).await.is_ok()
                {
                    let id = offer.conversation.unwrap().conversation_id;
                    sender.send_modify(|ids| ids.push(id));
                }
            }
        };
        env.edge.spawn("desk", desk).detach();
        accepted
    }

    async fn set_limits(client: &Client, concurrent_max: u32, daily_max: u32) {
        let request = UpdateDevelopmentPlanRequest {
            agent: AGENT.to_owned(),
            concurrent_max: Some(concurrent_max),
            daily_max: Some(daily_max),
            ..Default::default()
        };
        client.call(request).await.unwrap();
    }

    /// Checks that the agent gets `count` conversations and no more, and returns the last one.
    async fn stops_at(accepted: &mut watch::Receiver<Vec<String>>, count: usize) -> String {
        let reached = timeout(2 * WAIT, accepted.wait_for(|ids| ids.len() >= count)).await;
        drop(reached.expect("the agent gets work").unwrap());
        sleep(SETTLE).await;
        let ids = accepted.borrow().clone();
        assert_eq!(ids.len(), count);
        ids[count - 1].clone()
    }

    async fn is_explained_by(client: &Client, kind: Kind) -> bool {
        let agent = AGENT.to_owned();
        let explained = client.call(ExplainAgentRequest { agent }).await.unwrap();
        explained.causes.iter().any(|cause| cause.kind() == kind)
    }

    #[tokio::test(start_paused = true)]
    async fn cap_and_daily_limit_are_obeyed_across_a_failover() {
        let env = memory::env(412);
        let dev = formed(&env, false).await;
        let (addresses, leader) = addresses_leader_last(&dev).await;
        let client = client_of(&env, &addresses[..2]);
        set_limits(&client, 1, 2).await;
        sleep(SETTLE).await;
        let mut accepted = work(&env, &client);
        for customer in ["ann", "bob"] {
            open_conversation_as(&client, customer).await;
        }
        let first = stops_at(&mut accepted, 1).await;
        assert!(is_explained_by(&client, Kind::ConcurrencyCap).await);

        resolve(&client, &first).await;
        let second = stops_at(&mut accepted, 2).await;
        resolve(&client, &second).await;
        dev.nodes()[leader].kill().await;
        set_limits(&client, 0, 2).await;
        open_conversation_as(&client, "cem").await;
        stops_at(&mut accepted, 2).await;
        assert!(is_explained_by(&client, Kind::DailyLimit).await);

        set_limits(&client, 0, 0).await;
        stops_at(&mut accepted, 3).await;
        dev.shutdown().await;
    }
}
