//! The messages that customers receive, and the texts of a follow-up ticket.

use crate::stored::Survey;

/// Selects one of the texts in English, German, Simplified Chinese and Traditional Chinese.
fn translated<'a>(language: &str, [en, de, hans, hant]: [&'a str; 4]) -> &'a str {
    let language = language.to_ascii_lowercase();
    let mut subtags = language.split(['-', '_']);
    match (subtags.next(), subtags.next()) {
        (Some("de"), _) => de,
        (Some("zh"), Some("hant" | "tw" | "hk" | "mo")) => hant,
        (Some("zh"), _) => hans,
        _ => en,
    }
}

pub(crate) fn invitation(language: &str, url: &str) -> String {
    let texts = [
        "How did we do? Please rate our service. It takes less than a minute:",
        "Wie zufrieden waren Sie? Bitte bewerten Sie unseren Service. Es dauert keine Minute:",
        "您对本次服务满意吗？请为我们评分，用时不到一分钟：",
        "您對這次的服務滿意嗎？請為我們評分，不到一分鐘即可完成：",
    ];
    format!("{}\n{url}", translated(language, texts))
}

pub(crate) fn thanks(language: &str) -> String {
    let texts = [
        "Thank you for your rating. We are glad that we could help.",
        "Vielen Dank für Ihre Bewertung. Es freut uns, dass wir helfen konnten.",
        "感谢您的评价，很高兴能帮到您。",
        "感謝您的評分，很高興能為您服務。",
    ];
    translated(language, texts).to_owned()
}

pub(crate) fn follow_up_subject(survey: &Survey) -> String {
    format!("Survey score {} of 5 for {}", survey.score, survey.id)
}

pub(crate) fn follow_up_description(survey: &Survey) -> String {
    let id = &survey.id;
    let score = survey.score;
    let summary = format!("The customer gave {id} an overall score of {score} of 5.");
    match survey.comment.is_empty() || survey.is_comment_late {
        true => summary,
        false => format!("{summary}\n\n{}", quoted_comment(survey)),
    }
}

/// Returns the comment for a ticket. A full-width `＠` keeps it from mentioning staff, which would
/// notify them and give them access.
pub(crate) fn quoted_comment(survey: &Survey) -> String {
    let comment = survey.comment.replace('@', "＠");
    format!("The customer's comment in the survey:\n{comment}")
}
