//! The demo's first survey answers, which rate the reviewed chats. The simulated customers add more.

use client::Client;
use contact::surveys::v1::{AnswerSurveyRequest, SurveyAnswers};
use futures::future::try_join_all;

/// The four scores and the comment for each chat of [`super::quality`], in its order.
const ANSWERS: [([u32; 4], &str); 4] = [
    ([5, 5, 5, 5], "Rebooked in two minutes. Thank you!"),
    ([5, 4, 5, 5], ""),
    ([2, 1, 2, 3], "This is the third time that I have asked about my refund."),
    ([5, 5, 5, 4], "Quick, and it cost me nothing."),
];

/// Stores the sample data.
pub(crate) async fn store(admin: &Client, conversation_ids: [String; 4]) -> anyhow::Result<()> {
    let answers = ANSWERS.map(|([score, speed, resolution, attitude], comment)| SurveyAnswers {
        score,
        speed,
        resolution,
        attitude,
        comment: comment.to_owned(),
    });
    let calls = conversation_ids.into_iter().zip(answers).map(|(survey_id, answers)| {
        let answers = Some(answers);
        admin.call(AnswerSurveyRequest { request_id: String::new(), survey_id, answers })
    });
    try_join_all(calls).await?;
    Ok(())
}
