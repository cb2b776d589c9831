//! The demo's sample data: the widget, canned replies, suggested tags and team chat messages.
//! The modules in `seed/` have the rest.
//!
//! The data is written only while the demo's widget has no stored settings, so a restart with
//! `--data` neither repeats it nor undoes changes to it.

pub(crate) mod bots;
mod channels;
mod coaching;
pub(crate) mod forecasting;
mod inbox;
mod intraday;
mod knowledge;
mod names;
mod procedures;
mod quality;
mod regions;
mod reporting;
mod surveys;
mod tickets;
mod voice;
mod workforce;

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use client::Client;
use futures::future::{join, join3, join4};

use super::{VISITOR_ACCOUNT, routing};

const COMPANY: &str = "Meridian Travel";
/// The color of the company on the demo page.
const COMPANY_COLOR: &str = "#0b6358";

/// The widget's language, greeting and text outside opening hours.
const WIDGET_TEXTS: [(&str, &str, &str); 4] = [
    (
        "en",
        "Hello! How can we help with your trip?",
        "We are closed right now. Leave a message, and we will answer when we are back.",
    ),
    (
        "de",
        "Guten Tag! Wie können wir Ihnen bei Ihrer Reise helfen?",
        "Wir haben gerade geschlossen. Hinterlassen Sie uns gern eine Nachricht.",
    ),
    ("zh-Hans", "您好！您的行程需要什么帮助？", "现在是非服务时间，请留言，我们会尽快回复。"),
    ("zh-Hant", "您好！您的行程需要什麼協助？", "目前為非服務時間，請留言，我們會盡快回覆。"),
];

/// The shortcut and text of each shared canned reply.
const CANNED_REPLIES: [(&str, &str); 8] = [
    (
        "hello",
        "Hello {{customer.first_name}}, this is {{agent.first_name}} at Meridian Travel. How can I help?",
    ),
    (
        "hallo",
        "Guten Tag {{customer.name}}, hier ist {{agent.name}} von Meridian Travel. Wie kann ich helfen?",
    ),
    (
        "nihao",
        "{{customer.name}}，您好！我是 Meridian Travel 的 {{agent.name}}，请问有什么可以帮您？",
    ),
    (
        "booking",
        "Could you send me your booking reference? It is at the top of your confirmation email.",
    ),
    ("moment", "Thank you, {{customer.first_name}}. Please give me a moment to look into this."),
    ("rebook", "I can move you to another flight at no charge. Which day and time would suit you?"),
    (
        "refund",
        "Your refund will arrive within five business days. Your reference is {{ticket.id}}.",
    ),
    ("bye", "Thank you for traveling with us, {{customer.first_name}}. Have a good trip!"),
];

const SUGGESTED_TAGS: [&str; 8] =
    ["baggage", "booking", "complaint", "delay", "hotel", "rebooking", "refund", "vip"];

/// The author, room and text of each team chat message, oldest first.
const TEAM_MESSAGES: [(&str, &str, &str); 5] = [
    (
        "supervisor",
        "all",
        "Storms over the East Coast are delaying flights today. Rebooking is free until midnight.",
    ),
    (
        "supervisor",
        "all",
        "Type / in a reply to use the new canned replies, such as /rebook and /refund.",
    ),
    (
        "noah",
        "team:concierge",
        "Does the free rebooking also cover connecting flights from Frankfurt?",
    ),
    (
        "supervisor",
        "team:concierge",
        "Yes, if both flights are on the same booking. Please tag those chats with \"delay\".",
    ),
    ("noah", "team:concierge", "Will do, thanks!"),
];

/// Makes a cluster ready for the demo page, and returns true if it had no sample data yet. Failures
/// are only reported. `admin` must have the admin token, and the sample users must exist.
pub async fn prepare(admin: &Client, backup_dir: &Path, shop_url: Option<&str>) -> bool {
    if let Err(error) = routing::ensure_applied(admin).await {
        warn(error.context("cannot set up the demo page's chat"));
        return false;
    }
    match enable_widget(admin).await {
        Ok(true) => {}
        Ok(false) => return false,
        Err(error) => {
            warn(error.context("cannot enable the demo page's widget"));
            return false;
        }
    }
    // The chats end before the inbox's samples, in which Mia and Noah reply without a session.
    let (chats, ()) =
        join(Box::pin(quality::play_chats(admin)), Box::pin(store_samples(admin, shop_url))).await;
    let (inbox, reviews) = join(inbox::store(admin), Box::pin(review(admin, chats))).await;
    let results = [
        inbox.context("cannot fill the inbox with samples"),
        reviews.context("cannot store the sample reviews and surveys"),
        voice::store(admin).await.context("cannot store the sample phone line"),
        start_backup(admin, backup_dir).await.context("cannot start the sample backup"),
    ];
    results.into_iter().filter_map(Result::err).for_each(warn);
    true
}

/// Stores the reviews and the surveys of the sample chats, if those were played.
async fn review(admin: &Client, chats: anyhow::Result<[String; 4]>) -> anyhow::Result<()> {
    let chats = chats?;
    // This resolves the chats' tickets, and must not find the follow-up of a bad rating.
    quality::store(admin, chats.clone()).await?;
    surveys::store(admin, chats).await
}

/// Stores the settings, and the samples that need no conversation. Failures are only reported.
async fn store_samples(admin: &Client, shop_url: Option<&str>) {
    if let Err(error) = names::store(admin).await {
        warn(error.context("cannot store the sample names"));
    }
    if let Err(error) = store_company(admin).await {
        warn(error.context("cannot store the sample company"));
    }
    let (replies, tags, messages, mut failures) = join4(
        store_canned_replies(admin),
        suggest_tags(admin),
        post_team_messages(admin),
        channels::store(admin),
    )
    .await;
    let (articles, tickets, bot) =
        join3(knowledge::store(admin), tickets::store(admin), bots::store(admin, shop_url)).await;
    let results = [
        articles.context("cannot store the sample articles"),
        tickets.context("cannot store the sample tickets"),
        bot.context("cannot set up the sample bot"),
        replies.context("cannot store the sample canned replies"),
        tags.context("cannot store the sample tags"),
        messages.context("cannot post the sample team messages"),
    ];
    failures.extend(results.into_iter().filter_map(Result::err));
    failures.into_iter().for_each(warn);
}

fn warn(error: anyhow::Error) {
    eprintln!("warning: {error:#}");
}

/// Stores the sample history and everything that is planned from it, and then exports it. This takes
/// many seconds in a debug build, so it runs while the demo already serves.
pub async fn store_workforce(addresses: Vec<String>, export_dir: PathBuf) {
    let history_address = addresses.first().cloned().unwrap_or_default();
    let options = client::Options {
        call_budget: super::CALL_BUDGET,
        attempt_timeout: std::time::Duration::from_secs(10),
        ..client::Options::default()
    };
    let admin =
        Client::connect(addresses, options).and_then(|client| client.with_token(auth::DEV_TOKEN));
    let admin = &match admin {
        Ok(admin) => admin,
        Err(error) => return warn(error.into()),
    };
    let report = |what: &str, stored: anyhow::Result<()>| {
        if let Err(error) = stored {
            warn(error.context(format!("cannot store the sample {what}")));
        }
    };
    report("history", reporting::store(&history_address).await);
    report("regions", regions::store(admin).await);
    report("forecasts", forecasting::store(admin).await);
    report("training", coaching::store(admin).await);
    report("schedules", workforce::store(admin).await);
    report("shift requests", intraday::store(admin).await);
    report("data export", schedule_export(admin, &export_dir).await);
}

/// Schedules an hourly data export to `dir`, which starts at once.
async fn schedule_export(admin: &Client, dir: &Path) -> anyhow::Result<()> {
    use admin::backup::v1;
    let url = dir.display().to_string();
    let settings = Some(v1::DataExportSettings {
        destination: Some(v1::Destination { url, ..Default::default() }),
        interval_ms: 3_600_000,
        ..Default::default()
    });
    admin.call(v1::SetDataExportSettingsRequest { settings, ..Default::default() }).await?;
    Ok(())
}

/// Schedules hourly backups to `dir`, and starts the first one.
async fn start_backup(admin: &Client, dir: &Path) -> anyhow::Result<()> {
    use admin::backup::v1;
    let settings = v1::BackupSettings {
        destination: Some(v1::Destination { url: dir.display().to_string(), ..Default::default() }),
        interval_ms: 3_600_000,
        keep_last: 3,
        ..Default::default()
    };
    let request = v1::SetBackupSettingsRequest { settings: Some(settings), ..Default::default() };
    admin.call(request).await?;
    admin.call(v1::CreateBackupRequest::default()).await?;
    Ok(())
}

/// Stores the widget's settings. Returns false if it already has some.
async fn enable_widget(admin: &Client) -> anyhow::Result<bool> {
    use contact::widget::v1;
    let account = VISITOR_ACCOUNT.to_owned();
    let get = v1::GetWidgetSettingsRequest { account: account.clone() };
    if admin.call(get).await?.revision != 0 {
        return Ok(false);
    }
    let mut appearance = v1::WidgetAppearance {
        color: COMPANY_COLOR.to_owned(),
        ask_name: true,
        ..Default::default()
    };
    for (language, greeting, closed) in WIDGET_TEXTS {
        let texts = v1::WidgetTexts {
            title: COMPANY.to_owned(),
            greeting: greeting.to_owned(),
            closed: closed.to_owned(),
            ..Default::default()
        };
        appearance.texts.insert(language.to_owned(), texts);
    }
    let set = v1::SetWidgetSettingsRequest {
        account,
        settings: Some(v1::WidgetSettings {
            enabled: true,
            help_center: true,
            appearance: Some(appearance),
            ..Default::default()
        }),
        ..Default::default()
    };
    admin.call(set).await?;
    Ok(true)
}

async fn store_company(admin: &Client) -> anyhow::Result<()> {
    let set = auth::v1::SetCompanyRequest {
        name: COMPANY.to_owned(),
        setup_finished: true,
        revision: admin.call(auth::v1::GetCompanyRequest::default()).await?.revision,
        ..Default::default()
    };
    admin.call(set).await?;
    Ok(())
}

async fn store_canned_replies(admin: &Client) -> anyhow::Result<()> {
    let author = sign_in(admin, "admin").await?;
    for (shortcut, text) in CANNED_REPLIES {
        let set = ::tickets::desk::v1::SetCannedReplyRequest {
            reply: Some(::tickets::desk::v1::CannedReply {
                shortcut: shortcut.to_owned(),
                text: text.to_owned(),
                shared: true,
                ..Default::default()
            }),
            ..Default::default()
        };
        author.call(set).await?;
    }
    Ok(())
}

async fn suggest_tags(admin: &Client) -> anyhow::Result<()> {
    let get = ::tickets::desk::v1::GetDeskSettingsRequest::default();
    let stored = admin.call(get).await?;
    if stored.revision != 0 {
        return Ok(());
    }
    let set = ::tickets::desk::v1::SetDeskSettingsRequest {
        settings: Some(::tickets::desk::v1::DeskSettings {
            suggested_tags: SUGGESTED_TAGS.map(str::to_owned).to_vec(),
            ..stored.settings.unwrap_or_default()
        }),
        ..Default::default()
    };
    admin.call(set).await?;
    Ok(())
}

async fn post_team_messages(admin: &Client) -> anyhow::Result<()> {
    let supervisor = sign_in(admin, "supervisor").await?;
    let noah = sign_in(admin, "noah").await?;
    for (user, room, text) in TEAM_MESSAGES {
        let author = if user == "noah" { &noah } else { &supervisor };
        let post = ::workforce::team_chat::v1::PostTeamMessageRequest {
            room: room.to_owned(),
            text: text.to_owned(),
            ..Default::default()
        };
        author.call(post).await?;
    }
    Ok(())
}

/// Returns a client that acts as a sample user.
pub(super) async fn sign_in(client: &Client, name: &str) -> anyhow::Result<Client> {
    let request = auth::v1::SignInRequest {
        name: name.to_owned(),
        password: auth::DEV_TOKEN.to_owned(),
        ..Default::default()
    };
    let token = client.call(request).await?.token;
    Ok(client.with_token(&token)?)
}
