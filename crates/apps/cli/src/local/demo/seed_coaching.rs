//! The demo's training assignments, and one agent in onboarding.

use client::Client;
use coaching::v1::{
    AssignTrainingRequest, CompleteTrainingRequest, TrainedSkill, UpdateDevelopmentPlanRequest,
};
use futures::future::try_join_all;

/// The agent, the title, the minutes, the skill level that it earns, and whether it is completed.
type Sample = (&'static str, &'static str, u32, Option<(&'static str, u32)>, bool);

const TRAINING: [Sample; 5] = [
    ("mia", "Rebooking after a canceled flight", 60, Some(("travel", 3)), false),
    ("noah", "Calming an angry customer", 30, None, false),
    ("lucas-price", "Refunds and vouchers", 60, Some(("account", 4)), false),
    ("liu-yang", "Getting around Shanghai", 90, Some(("city", 3)), true),
    ("jonas-weber", "Data protection refresher", 30, None, true),
];

/// Stores the sample data.
pub(super) async fn store(admin: &Client) -> anyhow::Result<()> {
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

async fn assign(
    admin: &Client,
    (agent, title, minutes, raises, is_done): Sample,
) -> anyhow::Result<()> {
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
