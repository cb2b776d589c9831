//! The health of the channel accounts in `antiphon status`.

use std::time::Duration;

use channels::v1::{ChannelHealth, ListChannelsRequest, ListChannelsResponse};
use cli_services::channel;
use cli_services::support::connection::CliConnection;
use cli_services::support::table::pluralize;
use cli_services::support::terminal::Terminal;

/// How long `status` waits for details that it can do without.
pub const TIMEOUT: Duration = Duration::from_secs(1);

/// Returns the accounts that have an adapter, or none if the caller or the node cannot list them.
pub async fn fetch(conn: &CliConnection) -> ListChannelsResponse {
    let listed = super::with_timeout(TIMEOUT, conn.client.call(ListChannelsRequest {})).await;
    let mut listed = listed.unwrap_or_default();
    listed.channels.retain(|channel| !channel.adapter.is_empty());
    listed
}

/// Renders a summary line, and a row for each account that is not up.
pub fn render(listed: &ListChannelsResponse, verbose: bool, terminal: Terminal) -> String {
    let all = &listed.channels;
    if all.is_empty() {
        return String::new();
    }
    let is_up = |channel: &channels::v1::Channel| channel.health() == ChannelHealth::Up;
    let up = all.iter().filter(|channel| is_up(channel)).count();
    let total = pluralize(all.len() as u64, "account", "accounts");
    let mut text = format!("\n{}   {up} of {total} up\n", terminal.heading("CHANNELS"));
    if verbose || up < all.len() {
        let shown = all.iter().filter(|channel| verbose || !is_up(channel));
        text.push_str(&channel::table(shown, terminal));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_accounts_that_are_not_up_get_a_row() {
        let text = |accounts: &[(&str, ChannelHealth)]| {
            let channel = |&(account, health): &(&str, ChannelHealth)| channels::v1::Channel {
                account: account.to_owned(),
                health: health.into(),
                ..Default::default()
            };
            let channels = accounts.iter().map(channel).collect();
            render(&ListChannelsResponse { channels }, false, Terminal::plain())
        };
        let accounts = [("mail", ChannelHealth::Up), ("wechat", ChannelHealth::Down)];
        assert_eq!(text(&[]), "");
        assert_eq!(text(&accounts[..1]), "\nCHANNELS   1 of 1 account up\n");
        let both = text(&accounts);
        assert!(both.contains("wechat") && !both.contains("mail"), "{both}");
    }
}
