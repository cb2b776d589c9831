//! The sample bot, and the widget in which it answers.

use client::Client;
use contact::widget::v1::{GetWidgetSettingsRequest, SetWidgetSettingsRequest, WidgetSettings};
use futures::future::try_join;
use self_service::bots::v1::{Bot, BotField, BotKind, BotTexts, FieldFormat, SetBotRequest};

use super::procedures;
use crate::VISITOR_ACCOUNT;

pub(crate) const ACCOUNT: &str = "demo-bot";

/// The language, the greeting, the suggested questions, and the question for the booking reference.
const TEXTS: [(&str, &str, [&str; 2], &str); 4] = [
    (
        "en",
        "Hello! I am the automated assistant of Meridian Travel. What would you like to know?",
        ["How do I change my flight?", "What is the baggage allowance?"],
        "What is your booking reference?",
    ),
    (
        "de",
        "Guten Tag! Ich bin der automatische Assistent von Meridian Travel. Was möchten Sie wissen?",
        ["Flug umbuchen", "Verlorenes oder beschädigtes Gepäck melden"],
        "Wie lautet Ihre Buchungsnummer?",
    ),
    (
        "zh-Hans",
        "您好！我是 Meridian Travel 的智能助手，请问您想了解什么？",
        ["改签航班", "免费行李额"],
        "请问您的预订编号是多少？",
    ),
    (
        "zh-Hant",
        "您好！我是 Meridian Travel 的智慧助理，請問您想了解什麼？",
        ["改簽航班", "免費行李額"],
        "請問您的訂位代號是多少？",
    ),
];

/// Stores the sample bot, and gives its account the same widget as the demo page has. If the
/// shop runs, its page may embed that widget, and the bot has procedures.
pub(crate) async fn store(admin: &Client, shop_url: Option<&str>) -> anyhow::Result<()> {
    let mut bot = Bot {
        enabled: true,
        kind: BotKind::BuiltIn.into(),
        answer_while_waiting: true,
        ticket_when_closed: true,
        ..Default::default()
    };
    let mut booking = BotField {
        name: "Booking reference".to_owned(),
        format: FieldFormat::Reference.into(),
        ..Default::default()
    };
    for (language, greeting, suggestions, question) in TEXTS {
        let texts = BotTexts {
            greeting: greeting.to_owned(),
            suggestions: suggestions.map(str::to_owned).to_vec(),
        };
        bot.texts.insert(language.to_owned(), texts);
        (booking.questions).insert(language.to_owned(), question.to_owned());
    }
    bot.fields.push(booking);
    let set_bot = admin.call(SetBotRequest {
        account: ACCOUNT.to_owned(),
        bot: Some(bot),
        ..Default::default()
    });
    let copy_widget = async {
        let account = VISITOR_ACCOUNT.to_owned();
        let found = admin.call(GetWidgetSettingsRequest { account }).await?;
        let request = SetWidgetSettingsRequest {
            account: ACCOUNT.to_owned(),
            settings: found.settings.map(|copy| WidgetSettings {
                help_center: false,
                allowed_origins: shop_url.map(str::to_owned).into_iter().collect(),
                ..copy
            }),
            ..Default::default()
        };
        admin.call(request).await
    };
    try_join(set_bot, copy_widget).await?;
    match shop_url {
        Some(url) => procedures::store(admin, url).await,
        None => Ok(()),
    }
}
