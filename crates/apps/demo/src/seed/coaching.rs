//! The demo's training assignments, and one agent in onboarding.

use client::Client;
use futures::future::try_join_all;
use workforce::coaching::v1::{
    AssignTrainingRequest, CompleteTrainingRequest, TrainedSkill, UpdateDevelopmentPlanRequest,
};

/// A training that the demo assigns.
struct Sample {
    agent: &'static str,
    title: &'static str,
    minutes: u32,
    /// The skill and the level that the training earns.
    raises: Option<(&'static str, u32)>,
    is_done: bool,
}

const TRAINING: [Sample; 5] = [
    Sample {
        agent: "mia",
        title: "Rebooking after a canceled flight",
        minutes: 60,
        raises: Some(("travel", 3)),
        is_done: false,
    },
    Sample {
        agent: "noah",
        title: "Calming an angry customer",
        minutes: 30,
        raises: None,
        is_done: false,
    },
    Sample {
        agent: "lucas-price",
        title: "Refunds and vouchers",
        minutes: 60,
        raises: Some(("account", 4)),
        is_done: false,
    },
    Sample {
        agent: "liu-yang",
        title: "Getting around Shanghai",
        minutes: 90,
        raises: Some(("city", 3)),
        is_done: true,
    },
    Sample {
        agent: "jonas-weber",
        title: "Data protection refresher",
        minutes: 30,
        raises: None,
        is_done: true,
    },
];

/// Stores the sample data.
pub(crate) async fn store(admin: &Client) -> anyhow::Result<()> {
    try_join_all(TRAINING.map(|sample| assign(admin, sample))).await?;
    let onboarding = UpdateDevelopmentPlanRequest {
        agent: "lucas-price".to_owned(),
        concurrent_max: Some(2),
        onboarding_days: Some(30),
        ..Default::default()
    };
    admin.call(onboarding).await?;
    Ok(())
}

async fn assign(admin: &Client, sample: Sample) -> anyhow::Result<()> {
    let Sample { agent, title, minutes, raises, is_done } = sample;
    let request = AssignTrainingRequest {
        agent: agent.to_owned(),
        title: title.to_owned(),
        minutes,
        raises: raises.map(|(skill, level)| TrainedSkill { skill: skill.to_owned(), level }),
        ..Default::default()
    };
    let assigned = admin.call(request).await?.assignment;
    if let Some(assignment) = assigned.filter(|_| is_done) {
        let request = CompleteTrainingRequest {
            request_id: String::new(),
            training_id: assignment.training_id,
        };
        admin.call(request).await?;
    }
    Ok(())
}
