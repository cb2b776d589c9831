//! The demo's first survey answers. The simulated customers add more.

use client::Client;
use client::api::{BargeRequest, CloseRequest, OpenRequest};
use futures::future::try_join_all;
use surveys::v1::{AnswerSurveyRequest, SurveyAnswers};

/// The customer's name, their question, the four scores and the comment.
type Sample = (&'static str, &'static str, [u32; 4], &'static str);

const ENGLISH: [Sample; 3] = [
    (
        "Olivia Grant",
        "Can I add a bag to my booking?",
        [5, 5, 5, 5],
        "I found it in two minutes. Thank you!",
    ),
    (
        "Tom Alvarez",
        "Where is the refund for my canceled flight?",
        [1, 1, 2, 3],
        "This is the third time that I have asked about my refund.",
    ),
    ("Priya Nair", "Is breakfast included?", [4, 3, 5, 4], ""),
];
const CHINESE: [Sample; 2] = [
    ("周敏", "请问可以开电子发票吗？", [5, 4, 5, 5], "很方便，发票马上就收到了。"),
    ("孙浩", "我想改签到明天的航班。", [3, 2, 4, 4], "问题解决了，就是等得有点久。"),
];

/// Stores the sample data.
pub(super) async fn store(admin: &Client) -> anyhow::Result<()> {
    let english = ENGLISH.map(|sample| ("web-us", "en", sample));
    let chinese = CHINESE.map(|sample| ("web-cn", "zh", sample));
    let samples = english.into_iter().chain(chinese).enumerate();
    try_join_all(samples.map(|(number, sample)| answer(admin, number, sample))).await?;
    Ok(())
}

async fn answer(
    admin: &Client,
    number: usize,
    (account, language, (name, question, scores, comment)): (&str, &str, Sample),
) -> anyhow::Result<()> {
    let open = OpenRequest {
        account: account.to_owned(),
        customer: format!("surveyed-{number}"),
        display_name: name.to_owned(),
        language: language.to_owned(),
        text: question.to_owned(),
        ..OpenRequest::default()
    };
    let survey_id = admin.customer().open(open).await?.conversation_id;
    // Without a reply, the ticket would stay open.
    let text = match language {
        "zh" => "您好！详情已发送到您的邮箱。",
        _ => "Hello! I have sent you the details by email.",
    };
    let reply = BargeRequest {
        conversation_id: survey_id.clone(),
        text: text.to_owned(),
        ..BargeRequest::default()
    };
    admin.call(reply).await?;
    let close = CloseRequest { conversation_id: survey_id.clone(), ..CloseRequest::default() };
    admin.customer().close(close).await?;
    let [score, speed, resolution, attitude] = scores;
    let request = AnswerSurveyRequest {
        request_id: String::new(),
        survey_id,
        answers: Some(SurveyAnswers {
            score,
            speed,
            resolution,
            attitude,
            comment: comment.to_owned(),
        }),
    };
    admin.call(request).await?;
    Ok(())
}
