//! The one form of the addresses of each kind of channel.
//!
//! A form is the spelling in which the channel's provider reports a sender, so an address that a
//! person or a program gives meets the customer's own messages. `identities` applies the
//! forms to accounts.
//!
//! Invariant: the account decides what an address is. Only the IDs of [`AddressForm::CompanyId`] are
//! read by their shape, because nothing else is known about them.

use std::ops::RangeInclusive;

use platform::Compute;
use platform::outbound::phone::{self, Plans, Tariff};
use ports::requests::normalize;

use crate::ChannelInfo;
use crate::email_address::is_address;

/// What Twilio puts before an address on WhatsApp.
pub const TWILIO_WHATSAPP: &str = "whatsapp:";

/// What is wrong with a text for which [`is_rounded_number`] is true.
pub const ROUNDED_NUMBER: &str =
    "is a number that a spreadsheet has rounded; format the column as text";

/// The length of a number with its country code (ITU-T E.164).
const DIGITS: RangeInclusive<usize> = 7..=15;

/// How a kind of channel writes its customers' addresses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AddressForm {
    /// A mailbox: `ann@example.com`.
    Email,
    /// SMS and calls: `+15550100001`.
    Phone,
    /// Meta's Cloud API: `15550100001`, or a user ID such as `US.1349`.
    WhatsApp,
    /// WhatsApp through Twilio: `whatsapp:+15550100001`, or a user ID after the same prefix.
    TwilioWhatsApp,
    /// An ID that a messenger assigns, which has no other spelling.
    ProviderId,
    /// An ID that the company assigns, as in the widget. See [`normalize::customer`].
    CompanyId,
}

impl AddressForm {
    /// Returns the form of an account that has an adapter.
    pub fn of(channel: &ChannelInfo) -> Self {
        let sender = &channel.provider_account;
        match channel.adapter.as_str() {
            _ if channel.is_email => Self::Email,
            "whatsapp" => Self::WhatsApp,
            "twilio" if sender.starts_with(TWILIO_WHATSAPP) => Self::TwilioWhatsApp,
            // Twilio's other channels also have a prefix.
            "twilio" if !sender.contains(':') => Self::Phone,
            "telegram" | "wechat" | "weibo" => Self::ProviderId,
            _ => Self::CompanyId,
        }
    }

    /// Returns true if the addresses are phone numbers, which alone have several spellings in
    /// stored records.
    pub fn has_numbers(self) -> bool {
        matches!(self, Self::Phone | Self::WhatsApp | Self::TwilioWhatsApp)
    }

    /// Converts an address that a person or a program has given.
    ///
    /// # Errors
    /// Returns what the text must be, if it is no address of this form.
    pub async fn parse(self, pool: &Compute, given: &str) -> Result<String, &'static str> {
        self.parse_exact(pool, &self.as_seen(given)).await
    }

    /// Returns a pasted address without its invisible characters, and with ordinary spaces. An ID that
    /// the company assigns can differ from another in any character.
    pub(crate) fn as_seen(self, given: &str) -> String {
        if self == Self::CompanyId {
            return given.to_owned();
        }
        let visible = types::text::trim(given)
            .chars()
            .filter(|character| !types::text::is_ignorable(*character));
        visible.map(|character| if character.is_whitespace() { ' ' } else { character }).collect()
    }

    async fn parse_exact(self, pool: &Compute, given: &str) -> Result<String, &'static str> {
        if is_rounded_number(given) {
            return Err(ROUNDED_NUMBER);
        }
        let text = given.trim_ascii();
        match self {
            Self::Email => Some(normalize::customer(text))
                .filter(|address| is_address(address))
                .ok_or("must be an email address, such as ann@example.com"),
            Self::Phone | Self::WhatsApp | Self::TwilioWhatsApp => self
                .parse_number(pool, text)
                .await
                .ok_or("must be a phone number with its country code, such as +49 69 1234567"),
            Self::ProviderId if is_provider_id(text) => Ok(text.to_owned()),
            Self::ProviderId => Err("must be the ID that the messenger has for the customer"),
            Self::CompanyId => Ok(normalize::customer(given)),
        }
    }

    /// Like [`Self::parse`], but keeps invisible characters, and a text that is no address. Providers
    /// report such senders, and earlier releases stored whatever they were given.
    pub async fn convert(self, pool: &Compute, given: &str) -> String {
        let parsed = self.parse_exact(pool, given).await;
        parsed.unwrap_or_else(|_| self.respell(&normalize::customer(given)))
    }

    async fn parse_number(self, pool: &Compute, text: &str) -> Option<String> {
        let on_whatsapp = text.strip_prefix(TWILIO_WHATSAPP);
        // One of Twilio's messaging services can carry both SMS and WhatsApp.
        let form =
            if self == Self::Phone && on_whatsapp.is_some() { Self::TwilioWhatsApp } else { self };
        let text = on_whatsapp.unwrap_or(text).to_owned();
        match form {
            Self::WhatsApp if is_whatsapp_user_id(&text) => Some(text),
            Self::TwilioWhatsApp if is_whatsapp_user_id(&text) => {
                Some(format!("{TWILIO_WHATSAPP}{text}"))
            }
            _ => phone::with_plans(pool, move |plans| form.read_number(plans, &text)).await,
        }
    }

    /// Reads a number that has its country code. It need not be assigned.
    fn read_number(self, plans: &Plans, text: &str) -> Option<String> {
        let text = text.strip_prefix("tel:").unwrap_or(text);
        if let Some(number) = plans.international(text) {
            return Some(self.write_number(number.trim_start_matches('+')));
        }

        // Without a plus sign, a dot may be a decimal point, and a short number may be a national one.
        let digits = phone::compact(text);
        plans.country_code(&digits).filter(|_| !text.contains('.'))?;
        let is_international = digits.len() >= phone::BARE_INTERNATIONAL_DIGITS_MIN
            || (self != Self::Phone && plans.tariff(&format!("+{digits}")) != Tariff::Unknown);
        (is_international && DIGITS.contains(&digits.len())).then(|| self.write_number(&digits))
    }

    fn write_number(self, digits: &str) -> String {
        match self {
            Self::WhatsApp => digits.to_owned(),
            Self::TwilioWhatsApp => format!("{TWILIO_WHATSAPP}+{digits}"),
            _ => format!("+{digits}"),
        }
    }

    /// Returns the digits of a stored address that is a phone number, in any of its spellings.
    pub fn digits(self, address: &str) -> Option<&str> {
        let number = match self {
            Self::WhatsApp | Self::TwilioWhatsApp => {
                address.strip_prefix(TWILIO_WHATSAPP).unwrap_or(address)
            }
            Self::Phone
                if address.starts_with('+')
                    || address.len() >= phone::BARE_INTERNATIONAL_DIGITS_MIN =>
            {
                address
            }
            _ => return None,
        };
        let digits = number.strip_prefix('+').unwrap_or(number);
        let is_number = DIGITS.contains(&digits.len())
            && !digits.starts_with('0')
            && digits.bytes().all(|byte| byte.is_ascii_digit());
        is_number.then_some(digits)
    }

    /// Converts an address that is stored or comes from a provider. Its digits are not doubted.
    pub fn respell(self, address: &str) -> String {
        self.digits(address).map_or_else(|| address.to_owned(), |digits| self.write_number(digits))
    }

    /// Returns a stored address, and then its other spellings. Those are in records from before
    /// format 11, and from before the account got its adapter.
    pub fn spellings(self, address: &str) -> Vec<String> {
        let mut spellings = vec![address.to_owned()];
        let Some(digits) = self.digits(address) else {
            return spellings;
        };
        for form in [Self::Phone, Self::WhatsApp, Self::TwilioWhatsApp] {
            let spelling = form.write_number(digits);
            if spelling != address && self.digits(&spelling).is_some() {
                spellings.push(spelling);
            }
        }
        spellings
    }
}

/// Returns true for a number in a spreadsheet's scientific notation, such as `4.47701E+11`. It has
/// lost its last digits, so it stands for many people.
pub fn is_rounded_number(text: &str) -> bool {
    let is_digits = |part: &str| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit());
    let text = text.trim_ascii().trim_start_matches('+').to_ascii_uppercase();
    text.split_once("E+").is_some_and(|(mantissa, exponent)| {
        mantissa.splitn(2, ['.', ',']).all(is_digits) && is_digits(exponent)
    })
}

fn is_provider_id(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    !text.is_empty() && text.bytes().all(is_allowed)
}

/// Returns true for a business-scoped user ID, such as `US.1349` or `US.ENT.1181`.
fn is_whatsapp_user_id(text: &str) -> bool {
    text.split_once('.').is_some_and(|(country, id)| {
        country.len() == 2
            && country.bytes().all(|byte| byte.is_ascii_uppercase())
            && id.split('.').all(is_provider_id)
    })
}

#[cfg(test)]
mod tests {
    use super::AddressForm::*;
    use super::*;

    async fn parse(form: AddressForm, given: &str) -> Option<String> {
        form.parse(&Compute::inline(), given).await.ok()
    }

    #[tokio::test]
    async fn every_spelling_of_a_number_gets_the_form_of_the_provider() {
        for (form, expected) in [
            (Phone, "+447700900123"),
            (WhatsApp, "447700900123"),
            (TwilioWhatsApp, "whatsapp:+447700900123"),
        ] {
            for given in [
                expected,
                "+447700900123",
                "447700900123",
                " +44 (0)7700 900-123 ",
                "+44 07700 900123",
                "0044 7700 900123",
                "tel:+44-7700-900123",
            ] {
                assert_eq!(parse(form, given).await.as_deref(), Some(expected), "{given}");
            }
        }
    }

    #[tokio::test]
    async fn pasted_address_loses_invisible_characters_and_odd_spaces() {
        for (form, pasted, expected) in [
            (Email, "ann@example.com\u{a0}", "ann@example.com"),
            (Email, "\u{200b}Ann@exam\u{ad}ple.com\u{3000}", "ann@example.com"),
            (Phone, "\u{202a}+44\u{202f}7700\u{a0}900123\u{202c}", "+447700900123"),
            (WhatsApp, "\u{feff}4477\u{2060}00900123\u{2009}", "447700900123"),
            (ProviderId, "\u{200e}15550100001\u{a0}", "15550100001"),
            (CompanyId, "\u{200b}jo\u{a0}", "\u{200b}jo\u{a0}"),
        ] {
            assert_eq!(parse(form, pasted).await.as_deref(), Some(expected), "{pasted:?}");
        }

        // A mail server tells this sender apart from Ann.
        let sender = "\u{200b}ann@example.com";
        assert_eq!(Email.convert(&Compute::inline(), sender).await, sender);
    }

    #[tokio::test]
    async fn address_that_a_provider_reports_is_unchanged() {
        for (form, address) in [
            (Phone, "+15550100001"),
            (Phone, "whatsapp:+15550100001"),
            (WhatsApp, "15550100001"),
            (WhatsApp, "6591234567"),
            (WhatsApp, "5215512345678"),
            (WhatsApp, "22507123456"),
            (WhatsApp, "US.ENT.11815799212886844830aB"),
            (TwilioWhatsApp, "whatsapp:US.13491208655302741918"),
            (ProviderId, "-oGZUI0egBJY1_zhBYw"),
            (ProviderId, "15550100001"),
            (CompanyId, "15550100001"),
            (Email, "jörg+shop@bücher.example"),
        ] {
            assert_eq!(parse(form, address).await.as_deref(), Some(address));
            assert_eq!(form.respell(address), address);
        }
    }

    #[tokio::test]
    async fn text_that_is_no_address_on_the_channel_is_refused() {
        let numbers = ["", "n/a", "07700 900123", "5550100001", "447700900123.0", "+999123456789"];
        for form in [Phone, WhatsApp, TwilioWhatsApp] {
            for given in numbers.into_iter().chain(["ann@example.com", "jo.smith", "+1234"]) {
                assert_eq!(parse(form, given).await, None, "{form:?} {given}");
            }
        }
        for given in ["not an email", "sam.example.com", "sam@example", "a@b.example; c@d.example"]
        {
            assert_eq!(parse(Email, given).await, None, "{given}");
        }
        for given in ["@ann", "+15550100001"] {
            assert_eq!(parse(ProviderId, given).await, None, "{given}");
        }
        for form in [Email, Phone, WhatsApp, TwilioWhatsApp, ProviderId, CompanyId] {
            for given in ["4.47701E+11", "4,47701E+11", "5e+11"] {
                assert_eq!(parse(form, given).await, None, "{form:?} {given}");
            }
        }
    }

    #[test]
    fn only_a_number_on_a_channel_of_numbers_has_other_spellings() {
        let all = ["15550100001", "+15550100001", "whatsapp:+15550100001"];
        assert_eq!(WhatsApp.spellings(all[0]), all);
        assert_eq!(Phone.spellings(all[1]), [all[1], all[0]]);
        // Without its plus sign, this number of Singapore is one of the United States.
        assert_eq!(Phone.spellings("+6591234567"), ["+6591234567"]);
        for form in [ProviderId, CompanyId] {
            assert_eq!(form.spellings(all[0]), [all[0]]);
        }
    }
}
