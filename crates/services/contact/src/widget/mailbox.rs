//! The mailbox that an admin has chosen to send a widget's answers, and whether one must be chosen.

use channels::{MailboxChoices, SendingMailbox};
use kit::require;
use ports::ProblemSource;
use proto_api::v1::Refusal;

use crate::widget::Widgets;
use crate::widget::stored::Widget;

impl MailboxChoices for Widgets {
    fn chosen_mailbox(&self, account: &str) -> Option<String> {
        let widget = self.context.store.local_settings::<Widget>(account).ok()?;
        Some(widget.decode_settings().ok()?.mailbox).filter(|mailbox| !mailbox.is_empty())
    }
}

impl ProblemSource for Widgets {
    fn problems(&self) -> Vec<String> {
        let config = self.context.cluster.routing_config();
        let mut problems = Vec::new();
        for account in config.iter().flat_map(|config| config.channel_accounts.keys()) {
            let account = account.as_str();
            if self.enabled(account).is_ok() && self.needs_mailbox(account).unwrap_or(false) {
                let names = self.mailboxes(account).unwrap_or_default().join("|");
                problems.push(format!(
                    "the visitors of {account} get no answer by email until you choose its sender: \
                     antiphon channel widget set {account} --mailbox {names}"
                ));
            }
        }
        problems
    }

    fn is_service(&self) -> bool {
        true
    }
}

impl Widgets {
    /// Returns the mailboxes that can send an account's answers.
    pub(crate) fn mailboxes(&self, account: &str) -> Result<Vec<String>, Refusal> {
        Ok(self.channels.mailboxes_beside(account))
    }

    /// Returns true if several mailboxes could send an account's answers, and nothing decides.
    pub(crate) fn needs_mailbox(&self, account: &str) -> Result<bool, Refusal> {
        Ok(self.channels.mailbox_for(account, "") == SendingMailbox::Undecided)
    }

    /// Checks a new choice. The stored one passes, so that a removed mailbox blocks no other change.
    pub(crate) fn check_mailbox(&self, account: &str, mailbox: &str) -> Result<(), Refusal> {
        let is_valid = mailbox.is_empty()
            || self.chosen_mailbox(account).is_some_and(|stored| stored == mailbox)
            || self.mailboxes(account)?.iter().any(|known| known == mailbox);
        require(is_valid, "settings.mailbox", "must be a connected mailbox with the same residency")
    }
}
