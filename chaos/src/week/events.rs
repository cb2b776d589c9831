//! What happens in the company during the week.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::json;
use tokio::time::{Instant, sleep, timeout};
use workload::admin::{PATIENCE, POLL_INTERVAL, text};
use workload::chat;
use workload::ledger::{Channel, DeskState, Subject};
use workload::mail::MAILBOX;
use workload::messenger::Adapter;

use super::Week;
use super::faults::Servers;
use super::operator::Conclusion;
use super::plan::Event;

/// The time in which the visitors of a surge arrive.
const SURGE_DURATION: Duration = Duration::from_secs(20);
/// The shortest outage of a channel. The cluster may take 20 seconds to notice one.
const OUTAGE_MIN: Duration = Duration::from_secs(30);

fn account_of(channel: Channel) -> &'static str {
    if channel == Channel::Mail { MAILBOX } else { Adapter::Telegram.name() }
}

/// Draws a conclusion from the errors that contain `words`. Any other error is a failure.
fn on_error(words: &'static str, conclusion: Conclusion) -> impl Fn(&str) -> Conclusion {
    move |error: &str| if error.contains(words) { conclusion } else { Conclusion::Failed }
}

impl Week<'_> {
    /// Lets an event happen. `erased` identifies the customer of the day's erasure.
    pub(super) async fn happen(&self, event: Event, erased: Option<&str>) -> anyhow::Result<()> {
        match event {
            Event::Surge(site) => {
                let visitors = self.company.size.surge;
                for _ in 0..visitors {
                    self.company.start_chat(site, chat::visit(self.company.office.clone(), site));
                    sleep(SURGE_DURATION / visitors as u32).await;
                }
            }
            Event::ShiftChange(site) => self.company.change_shift(site).await?,
            Event::DeadChannel(channel) => self.interrupt(channel).await?,
            Event::AccountMoves(site, channel) => {
                let chats = format!("web-{}", self.scenario.sites[site]);
                self.move_accounts(&[&chats, account_of(channel)]).await?;
            }
            Event::AgentRemoved => {
                let agent = self.company.dismiss_busiest().context("no agent is at work")?;
                self.announce(&format!("removing {agent}"));
                self.ledger().desk(&agent, DeskState::Removed);
                self.operator.run(&["user", "disable", &agent]).await;
            }
            Event::Erasure => {
                let customer = erased.context("no customer was chosen")?;
                let erase = ["customer", "erase", customer, "--reason", "asked", "--yes"];
                // An erasure continues by itself, so a repetition may find no profile.
                let is_gone = on_error("does not exist", Conclusion::Done);
                let conclude = |error: &str| {
                    if error.contains("continues by itself") {
                        Conclusion::TooEarly
                    } else {
                        is_gone(error)
                    }
                };
                self.operator.run_with(&erase, conclude).await;
                self.announce("the customer is erased, and the purge begins");
                let is_erasing = on_error("being erased", Conclusion::TooEarly);
                self.operator.run_with(&["retention", "purge", "--wait"], is_erasing).await;
            }
            Event::Backup => {
                self.ledger().backing_up();
                let is_running = on_error("is still running", Conclusion::TooEarly);
                self.operator.run_with(&["backup", "create"], is_running).await;
            }
        }
        Ok(())
    }

    /// Takes the provider of a channel down for a while.
    async fn interrupt(&self, channel: Channel) -> anyhow::Result<()> {
        let mail = &self.company.correspondents.post;
        let provider = &self.company.messenger.provider;
        if channel == Channel::Mail {
            // The time for noticing an outage holds only for a mailbox that has something to send.
            let waiting = async {
                while !self.ledger().is_mail_on_a_desk() {
                    sleep(POLL_INTERVAL).await;
                }
            };
            timeout(PATIENCE, waiting).await.context("no agent has got a mail")?;
            mail.take_down().await?;
        } else {
            provider.stop(Adapter::Telegram);
        }
        let began_us = self.ledger().now_us();
        sleep(self.fault_duration().max(OUTAGE_MIN)).await;
        let account = Subject::Account(account_of(channel).to_owned());
        self.ledger().broken(account, began_us..self.ledger().now_us());
        if channel == Channel::Mail {
            mail.bring_back().await?;
        } else {
            provider.restore();
        }
        Ok(())
    }

    /// Gives each account the next site as its home. Removing an agent changes the configuration too,
    /// so the operator starts again if its version has changed.
    async fn move_accounts(&self, accounts: &[&str]) -> anyhow::Result<()> {
        let sites = &self.scenario.sites;
        let admin = self.operator.admin();
        let deadline = Instant::now() + PATIENCE;
        let active = async || admin.call("api.v1.ClusterService/GetRoutingConfig", json!({})).await;
        let mut homes = Vec::new();
        loop {
            let active = active().await?;
            let mut config: toml::Table = text(&active["toml"]).parse()?;
            for (position, account) in accounts.iter().enumerate() {
                let home = &mut config["channel_account"][account]["site"];
                if homes.len() == position {
                    let former = sites.iter().position(|site| home.as_str() == Some(site));
                    homes.push(&sites[(former.context("unknown site")? + 1) % sites.len()]);
                }
                *home = homes[position].as_str().into();
            }
            let file = self.dir.join("moved.toml");
            std::fs::write(&file, config.to_string())?;
            let file = file.to_string_lossy();
            let apply = ["routing", "apply", &file, "--yes", "--expect", text(&active["version"])];
            let Err(error) = self.operator.cli().require(&apply).await else { return Ok(()) };
            ensure!(Instant::now() < deadline, error);
            self.announce(&format!("{error:#}"));
            sleep(10 * POLL_INTERVAL).await;
        }
    }

    /// Chooses a customer who has been served, checks that their data can be found, and returns their ID.
    pub(super) async fn choose_for_erasure(&self, servers: &Servers<'_>) -> anyhow::Result<String> {
        let deadline = Instant::now() + 2 * PATIENCE;
        let customer = loop {
            if let Some(customer) = self.company.correspondents.served() {
                break customer;
            }
            ensure!(Instant::now() < deadline, "no customer with a file has been served");
            sleep(POLL_INTERVAL).await;
        };
        self.announce(&format!("{customer:?} will be erased"));
        self.ledger().before_erasure(customer, &self.probes(servers).places(self)).await
    }
}
