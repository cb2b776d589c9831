//! Scripts a day, and compares every figure that staff see with one that is computed from the script.
//!
//! `center` acts and notes what it did, and `expected` applies `docs/reference/measures.md` to those
//! notes. `compare` and `export` read the product's figures. They return their differences, so that
//! one failure lists them all.
//!
//! Hours pass on the wall clock only. Chats, which the engine times, take their real length.

mod center;
mod compare;
mod expected;
mod export;

use std::time::Duration;

use client::TransferDestination;
use kit::{DAY_MS, HOUR_MS, MINUTE_MS};
use tokio::time::sleep;

use self::center::Center;

/// 2026-01-01 00:00 UTC, when the test's clock starts.
const THURSDAY_MS: u64 = 1_767_225_600_000;
const MONDAY_MS: u64 = THURSDAY_MS + 4 * DAY_MS;
const TUESDAY_MS: u64 = MONDAY_MS + DAY_MS;

/// Everything has its default, except the hours of the mail queue. Only Cy can answer mail.
const ROUTING: &str = r#"
[site.sha]
name = "Shanghai"
time_zone = "Asia/Shanghai"

[site.fra]
name = "Frankfurt"
time_zone = "Europe/Berlin"

[site.iad]
name = "Virginia"
time_zone = "America/New_York"

[language]
en = "English"
de = "German"

[channel.web]
[channel.email]

[channel_account.web]
channel = "web"
site = "iad"
queue = "triage"

[channel_account.web-bot]
channel = "web"
site = "iad"
queue = "triage"

[channel_account.mailbox]
channel = "email"
site = "iad"
queue = "mail"

[hours.office]
time_zone = "UTC"
open = ["daily 09:00-18:00"]

[queue.triage]
[queue.billing]

[queue.mail]
hours = "office"
languages = { de = 3 }

[agent.ann]
name = "Ann"
site = "iad"
languages = { en = 5 }

[agent.bob]
name = "Bob"
site = "iad"
languages = { en = 5 }

[agent.cy]
name = "Cy"
site = "iad"
languages = { en = 5, de = 5 }
"#;

async fn pass(seconds: u64) {
    sleep(Duration::from_secs(seconds)).await;
}

/// Returns the differences that remain once the recorder has had time to catch up.
async fn settled(differences: impl AsyncFn() -> Vec<String>) -> Vec<String> {
    let mut found = Vec::new();
    for _ in 0..8 {
        pass(2).await;
        found = differences().await;
        if found.is_empty() {
            break;
        }
    }
    found
}

#[tokio::test(start_paused = true)]
async fn reports_wallboard_scorecards_and_export_have_the_figures_of_the_script() {
    let mut center = Box::pin(Center::start(6501)).await;
    let mut differences = Vec::new();
    // Neither is ever answered. By Tuesday, the second is late only in calendar time.
    center.skip_to(THURSDAY_MS + 10 * HOUR_MS);
    center.receive_mail("old@example.org").await;
    center.skip_to(MONDAY_MS + 8 * HOUR_MS);
    center.receive_mail("early@example.org").await;

    center.skip_to(MONDAY_MS + 10 * HOUR_MS);
    center.start_sessions().await;
    Box::pin(transfers(&mut center)).await;
    Box::pin(chats_with_the_bot(&mut center)).await;
    Box::pin(failover_and_abandons(&mut center)).await;
    differences.extend(settled(async || compare::wallboard(&center).await).await);

    differences.extend(Box::pin(mail(&mut center)).await);
    differences.extend(settled(async || compare::reports(&center).await).await);
    differences.extend(settled(async || compare::scorecards(&center).await).await);
    differences.extend(export::schedule(&center).await);
    differences.extend(settled(async || export::compare(&center).await).await);
    assert!(differences.is_empty(), "{}\n\n{}", differences.join("\n"), center.log);
    center.dev.shutdown().await;
}

async fn transfers(center: &mut Center) {
    // Ann answers late and transfers after 10 s. Bob writes nothing, so the one star is hers.
    center.open_chat("eve").await;
    pass(25).await;
    center.accept("ann").await;
    pass(3).await;
    center.reply().await;
    pass(7).await;
    center.transfer(TransferDestination::Queue("billing".to_owned())).await;
    pass(6).await;
    center.accept("bob").await;
    pass(16).await;
    center.close(4).await;
    center.rate(1).await;

    // Ann passes this one on without a word, so its first response and its rating are Bob's.
    center.open_chat("fay").await;
    pass(3).await;
    center.accept("ann").await;
    pass(5).await;
    center.transfer(TransferDestination::Agent { name: "bob".to_owned(), wait: true }).await;
    pass(9).await;
    center.accept("bob").await;
    pass(6).await;
    center.reply().await;
    pass(6).await;
    center.close(3).await;
    center.rate(5).await;
}

async fn chats_with_the_bot(center: &mut Center) {
    center.open_chat_with_bot("gus").await;
    pass(3).await;
    center.leave().await;

    // With the bot's time, this one would miss the service level.
    center.open_chat_with_bot("hal").await;
    pass(15).await;
    center.ask_for_a_person().await;
    pass(12).await;
    center.accept("bob").await;
    pass(2).await;
    center.reply().await;
    pass(3).await;
    center.close(3).await;
    center.rate(4).await;
}

async fn failover_and_abandons(center: &mut Center) {
    center.open_chat("ida").await;
    pass(24).await;
    center.leave().await;

    center.open_chat("joe").await;
    pass(2).await;
    center.accept("ann").await;
    pass(2).await;
    center.kill_leader().await;
    pass(8).await;
    center.reply().await;
    pass(4).await;
    center.close(6).await;

    // Joe returns, so his first chat did not resolve his request. He leaves before he is late.
    center.open_chat("joe").await;
    pass(3).await;
    center.leave().await;
}

/// Returns the differences of the wallboard after the first reply.
async fn mail(center: &mut Center) -> Vec<String> {
    center.skip_to(MONDAY_MS + 11 * HOUR_MS);
    let thread = center.receive_mail("kim@example.org").await;
    center.skip_to(MONDAY_MS + 11 * HOUR_MS + 10 * MINUTE_MS);
    center.resolve_mail(&thread).await;
    let differences = settled(async || compare::wallboard(center).await).await;

    center.skip_to(MONDAY_MS + 12 * HOUR_MS);
    let snoozed = center.receive_mail("lee@example.org").await;
    center.skip_to(MONDAY_MS + 13 * HOUR_MS);
    center.snooze_mail(&snoozed, MONDAY_MS + 16 * HOUR_MS).await;

    center.skip_to(MONDAY_MS + 14 * HOUR_MS);
    center.reopen_mail(&thread).await;
    center.skip_to(MONDAY_MS + 15 * HOUR_MS);
    center.resolve_mail(&thread).await;

    center.skip_to(MONDAY_MS + 16 * HOUR_MS);
    center.await_end_of_snooze(&snoozed).await;
    center.skip_to(MONDAY_MS + 19 * HOUR_MS);
    center.resolve_mail(&snoozed).await;

    center.skip_to(MONDAY_MS + 23 * HOUR_MS);
    let at_night = center.receive_mail("max@example.org").await;
    center.skip_to(TUESDAY_MS + 9 * HOUR_MS);
    center.resolve_mail(&at_night).await;
    differences
}
