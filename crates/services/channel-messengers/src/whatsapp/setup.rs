//! Interprets what the WhatsApp Cloud API says about a phone number's setup.
//!
//! Messages arrive only if the app is subscribed to the business account, and to the webhook field
//! `messages`. Meta's dashboard shows only the second.

use channel_adapter::{Cause, ProviderError, Secrets};
use serde_json::Value;

use crate::inbound::{first_text, items, text};
use crate::refusals::broken;

/// A number's `health_status`, which has one entity each for the number, its business account, the
/// business and the token's app.
pub(crate) struct Health(pub(crate) Value);

impl Health {
    fn entity(&self, kind: &str) -> &Value {
        let mut entities = items(&self.0["entities"]).iter();
        entities.find(|entity| entity["entity_type"] == kind).unwrap_or(&Value::Null)
    }

    /// Returns the ID of the business account, or an empty string.
    pub(crate) fn business_account_id(&self) -> String {
        text(&self.entity("WABA")["id"])
    }

    /// Fails if Meta blocks the number's messages.
    pub(crate) fn check_sending(&self, secrets: &Secrets) -> Result<(), ProviderError> {
        let mut entities = items(&self.0["entities"]).iter();
        let Some(blocked) = entities.find(|entity| entity["can_send_message"] == "BLOCKED") else {
            return Ok(());
        };
        // The codes from 138000 on are about calls.
        let mut errors = items(&blocked["errors"]).iter();
        let error = errors.find(|error| !text(&error["error_code"]).starts_with("138"));
        let error = error.unwrap_or(&Value::Null);
        let cause = if error["error_code"] == 141_006 { Cause::Billing } else { Cause::Suspended };
        let words = [&error["error_description"], &error["possible_solution"]].map(text).join(" ");
        let blocked = broken(cause, "Meta blocks some or all of the number's messages");
        Err(blocked.with_reply(text(&error["error_code"]), &words, secrets))
    }

    /// Fails unless the token's app is among the business account's `subscribed_apps`, and receives
    /// its messages. Returns the app's own callback address for that account, which may be empty.
    pub(crate) fn check_subscription(&self, apps: &Value) -> Result<String, ProviderError> {
        let app = self.entity("APP");
        let app_id = text(&app["id"]);
        let is_ours = |listed: &&Value| {
            app_id.is_empty() || text(&listed["whatsapp_business_api_data"]["id"]) == app_id
        };
        let Some(subscription) = items(apps).iter().find(is_ours) else {
            let id = self.business_account_id();
            let summary = format!("the app is not in `{id}/subscribed_apps`");
            return Err(broken(Cause::NotSubscribed, &summary));
        };
        if items(&app["additional_info"]).iter().any(|note| text(note).contains("not subscribed")) {
            let summary = "the app is not subscribed to the webhook field `messages`";
            return Err(broken(Cause::NotSubscribed, summary));
        }
        Ok(text(&subscription["override_callback_uri"]))
    }
}

/// Returns the address that Meta calls, from a number's `webhook_configuration`, or an empty string.
/// The number's address overrides the business account's, which overrides the app's.
pub(crate) fn callback_url(configuration: &Value, of_subscription: &str) -> String {
    first_text(&[
        &configuration["phone_number"],
        &configuration["whatsapp_business_account"],
        &Value::from(of_subscription),
        &configuration["application"],
    ])
}
