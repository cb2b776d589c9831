//! Keeps API keys from stopping mail to staff through the routing configuration.
//!
//! The `channels` service stores the choice of the mailbox in the control group.

use prost::Message as _;
use proto_api::v1::Refusal;
use records::{Key, Records};
use types::routing_config::RoutingConfig;

use crate::requests::errors::{internal, permission_denied};

/// The kind of a connected channel account's record, whose ID is the account's.
pub const CHANNEL: &str = "channel";

/// The field of a [`CHANNEL`] record that marks the mailbox.
#[derive(Clone, PartialEq, prost::Message)]
struct Channel {
    #[prost(bool, tag = "9")]
    sends_staff_mail: bool,
}

/// Checks an edit of the routing configuration by someone who is not an admin.
///
/// # Errors
/// Returns `PERMISSION_DENIED` if the edit removes the staff mailbox, or changes its channel, its site
/// or its residency.
pub fn require_unchanged(
    control: &Records,
    before: &RoutingConfig,
    after: &RoutingConfig,
) -> Result<(), Refusal> {
    for (account, old) in &before.channel_accounts {
        let is_kept = after.channel_accounts.get(account).is_some_and(|new| {
            new.channel == old.channel && new.site == old.site && new.residency == old.residency
        });
        if !is_kept && sends_staff_mail(control, account.as_str())? {
            return Err(permission_denied(format!(
                "{account} sends password links to staff, so only an admin can remove it, or change \
                 its channel, site or residency"
            )));
        }
    }
    Ok(())
}

fn sends_staff_mail(control: &Records, account: &str) -> Result<bool, Refusal> {
    let Some(record) = control.get(&Key::new(CHANNEL, account)) else {
        return Ok(false);
    };
    let channel = Channel::decode(&*record.value).map_err(|error| internal(error.to_string()))?;
    Ok(channel.sends_staff_mail)
}
