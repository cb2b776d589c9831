//! The `twilio` adapter: SMS and MMS through Twilio's Messaging API.
//!
//! Twilio signs the URL that it called and the decoded form, but no timestamp. Messages and delivery
//! reports arrive at the same webhook.

use std::collections::BTreeSet;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use channel_adapter::{
    Adapter, AdapterSpec, Capabilities, Consent, DeliveryStatus, Event, InboundMessage, OptionSpec,
    Options, OutboundFile, OutboundMessage, ProviderError, Unauthentic, Webhook, WebhookRequest,
};
use reqwest::RequestBuilder;
use ring::hmac;
use url::{Position, Url};

use crate::Created;
use crate::api::{self, Api, as_outage, refused};
use crate::content::{self, describe, describe_fields, join_lines, label};
use crate::inbound;
use crate::signature::{self, Fields, WRONG_SIGNATURE};

/// The domains to which a request for media is redirected.
const MEDIA_DOMAINS: [&str; 2] = ["twiliocdn.com", "s3-external-1.amazonaws.com"];
const IMAGE_BYTES_MAX: usize = 5_000_000;
const FILES_MAX: usize = 10;
/// The largest webhook body, which must be decoded before it can be verified.
const FORM_BYTES_MAX: usize = 64 * 1024;
/// The longest text that can be a keyword with punctuation.
const KEYWORD_BYTES_MAX: usize = 32;

pub(crate) static SPEC: AdapterSpec = AdapterSpec {
    name: "twilio",
    display_name: "SMS",
    description: "Receives and answers the SMS and MMS of a Twilio phone number.",
    experimental: false,
    options: &[
        OptionSpec::required("account_sid", "The account's SID, which starts with `AC`."),
        OptionSpec::required("auth_token", "The account's primary auth token.").secret(),
        OptionSpec::required(
            "from",
            "The phone number in E.164 form, or the SID of a messaging service.",
        ),
        OptionSpec::optional(
            "mms",
            "true",
            "Whether images are sent as MMS. If `false`, they are sent as links.",
        ),
        api::api_url("https://api.twilio.com"),
        api::probe_interval_ms("2000"),
        api::CA_FILE,
    ],
};

pub(crate) fn create(api: Api, options: &Options) -> Created {
    let auth_token = options.get("auth_token").to_owned();
    Ok(Arc::new(Twilio {
        api,
        account_sid: api::path_option(options, "account_sid")?,
        key: hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, auth_token.as_bytes()),
        auth_token,
        from: options.get("from").to_owned(),
        sends_mms: options.parse("mms", "`true` or `false`")?,
    }))
}

struct Twilio {
    api: Api,
    account_sid: String,
    auth_token: String,
    key: hmac::Key,
    from: String,
    sends_mms: bool,
}

impl Twilio {
    fn account_path(&self, rest: &str) -> String {
        format!("2010-04-01/Accounts/{}{rest}", self.account_sid)
    }

    fn authorize(&self, request: RequestBuilder) -> RequestBuilder {
        request.basic_auth(&self.account_sid, Some(&self.auth_token))
    }

    /// Makes a call, and returns the resource in its response.
    async fn call(&self, request: RequestBuilder) -> Result<serde_json::Value, ProviderError> {
        let reply = self.api.call(self.authorize(request)).await?;
        match reply.json["code"].as_u64() {
            Some(code) if reply.status == 400 => Err(refused(explain(code))),
            _ if reply.is_success() && reply.json["sid"].is_string() => Ok(reply.json),
            _ => Err(reply.unexpected()),
        }
    }

    /// Returns true if the signature covers one of the request's URLs, followed by the form's sorted
    /// names and values.
    fn is_authentic(&self, request: &WebhookRequest) -> bool {
        let tag = STANDARD.decode(signature::header(request, "x-twilio-signature"));
        let Some(tag) = tag.ok().filter(|_| request.body.len() <= FORM_BYTES_MAX) else {
            return false;
        };
        let pairs = BTreeSet::from_iter(url::form_urlencoded::parse(&request.body));
        let form = String::from_iter(pairs.into_iter().flat_map(<[_; 2]>::from));
        let separator = if request.query.is_empty() { "" } else { "?" };
        let mut urls = request.urls.iter().filter_map(|url| port_variants(url)).flatten();
        urls.any(|url| {
            let content = format!("{url}{separator}{}{form}", request.query);
            hmac::verify(&self.key, content.as_bytes(), &tag).is_ok()
        })
    }

    fn is_mms(&self, file: &OutboundFile) -> bool {
        self.sends_mms
            && ["image/jpeg", "image/png", "image/gif"].contains(&file.content_type.as_str())
            && file.bytes.len() <= IMAGE_BYTES_MAX
            && !file.url.is_empty()
    }
}

#[async_trait::async_trait]
impl Adapter for Twilio {
    fn capabilities(&self) -> Capabilities {
        self.api.capabilities(1_600)
    }

    fn receive(&self, request: &WebhookRequest) -> Result<Webhook, Unauthentic> {
        if !self.is_authentic(request) {
            return Err(WRONG_SIGNATURE);
        }
        let form = match request.method {
            http::Method::GET => request.query.as_bytes(),
            _ => &request.body,
        };
        Ok(Webhook {
            events: Vec::from_iter(parse_event(form)),
            response: "<Response/>".to_owned(),
            response_type: "text/xml",
        })
    }

    async fn download(&self, reference: &str, bytes_max: usize) -> Result<Bytes, ProviderError> {
        // Only the two IDs are taken from the URL, so it cannot direct the credentials elsewhere.
        let segments = Vec::from_iter(reference.rsplit('/').take(4));
        let path = match segments[..] {
            [media, "Media", message, "Messages"]
                if api::is_path_segment(media) && api::is_path_segment(message) =>
            {
                self.account_path(&format!("/Messages/{message}/Media/{media}"))
            }
            _ => return Err(api::foreign_file()),
        };
        let request = self.authorize(self.api.get(&path));
        self.api.download(request, &MEDIA_DOMAINS, bytes_max).await
    }

    async fn send(&self, message: &OutboundMessage) -> Result<String, ProviderError> {
        let sender_field = if self.from.starts_with("MG") && self.from.len() == 34 {
            "MessagingServiceSid"
        } else {
            "From"
        };
        let mut form = vec![
            (sender_field, self.from.clone()),
            ("To", message.recipient.clone()),
            match api::lone_file(message).filter(|file| self.is_mms(file)) {
                Some(file) => ("MediaUrl", file.url.clone()),
                None => ("Body", api::plain_text(message)?),
            },
        ];
        // Twilio refuses the whole message for a callback address such as a development cluster's.
        if message.webhook_url.starts_with("https://") {
            form.push(("StatusCallback", message.webhook_url.clone()));
        }
        let request = self.api.post(&self.account_path("/Messages.json"));
        let created = self.call(request.form(&form)).await?;
        Ok(inbound::text(&created["sid"]))
    }

    async fn probe(&self) -> Result<(), ProviderError> {
        let request = self.api.get(&self.account_path(".json"));
        let account = self.call(request).await.map_err(as_outage)?;
        match account["status"].as_str() {
            Some("suspended" | "closed") => Err(api::unavailable("the account is not active")),
            _ => Ok(()),
        }
    }
}

/// Returns a URL with and without its port, because Twilio signs either form.
fn port_variants(url: &str) -> Option<[String; 2]> {
    let url = Url::parse(url).ok()?;
    let origin = &url[..Position::AfterHost];
    let path = url.path();
    let port = url.port_or_known_default()?;
    Some([format!("{origin}{path}"), format!("{origin}:{port}{path}")])
}

/// Describes an error code. Twilio's own text is not used, because it can repeat the request.
fn explain(code: u64) -> String {
    let reason = match code {
        21610 => "the customer has unsubscribed, and must send START to receive messages again",
        21211 | 21614 | 30005 | 30006 => "the customer's number cannot receive SMS",
        21408 | 21612 => "the account cannot send to the customer's country",
        21212 | 21606 | 21659 | 21660 => "the account cannot send from the number in `from`",
        21617 => "the text is too long",
        30003 => "the customer's phone is unreachable",
        30004 | 30007 => "the carrier blocked the message",
        _ => "the message could not be delivered",
    };
    format!("{reason} (Twilio error {code})")
}

/// Converts a message or a delivery report. Ignores reports that are not final, such as `sent`.
fn parse_event(form: &[u8]) -> Option<Event> {
    let fields = Fields::from_form(form);
    let id = fields.get("MessageSid").to_owned();
    let status = match fields.get("MessageStatus") {
        "" | "received" => return Some(inbound::message_event(parse_message(id, &fields), form)),
        "delivered" => DeliveryStatus::Delivered,
        "read" => DeliveryStatus::Read,
        "failed" | "undelivered" => {
            DeliveryStatus::Failed(explain(fields.get("ErrorCode").parse().unwrap_or(30008)))
        }
        _ => return None,
    };
    Some(inbound::report_event(id, status, form))
}

/// Converts a message. Only RCS and WhatsApp senders have more than a body and media.
fn parse_message(provider_id: String, fields: &Fields) -> InboundMessage {
    let files = Vec::from_iter((0..FILES_MAX).filter_map(|index| {
        let url = fields.0.get(&format!("MediaUrl{index}"))?;
        let name = content::file_name("media", fields.get(&format!("MediaContentType{index}")));
        Some(inbound::remote_file("", &name, url.clone()))
    }));
    let mut text = read_text(fields);
    if text.is_empty() && files.is_empty() {
        text = label(fields.get("MessageType"));
    }
    InboundMessage {
        provider_id,
        sender: fields.get("From").to_owned(),
        sender_alias: fields.get("ExternalUserId").to_owned(),
        sender_name: fields.get("ProfileName").to_owned(),
        text,
        files,
        relation: inbound::quote(fields.get("OriginalRepliedMessageSid").to_owned(), ""),
        consent: consent_of(fields),
        ..InboundMessage::default()
    }
}

fn read_text(fields: &Fields) -> String {
    let field = |name: &str| fields.get(name);
    let first_of = |names: &[&str]| {
        names.iter().map(|name| fields.get(name)).find(|value| !value.is_empty()).unwrap_or("")
    };
    let mut lines = Vec::new();
    if field("Forwarded") == "true" {
        lines.push(label("Forwarded"));
    }
    // The body of a list's answer is the item's ID.
    lines.push(first_of(&["ListTitle", "Body", "ButtonText"]).to_owned());
    if !field("Latitude").is_empty() {
        lines.push(describe("Location", &["Latitude", "Longitude", "Label", "Address"].map(field)));
    }
    let form = first_of(&["FlowData", "InteractiveData"]);
    if !form.is_empty() {
        let answers = content::form_answers(&serde_json::Value::from(form));
        lines.push(describe_fields("Form", &answers));
    }
    let referral = ["ReferralHeadline", "ReferralBody", "ReferralSourceUrl"].map(field);
    if referral.iter().any(|detail| !detail.is_empty()) {
        lines.push(describe("Ad", &referral));
    }
    join_lines(lines)
}

/// Returns the decision that a message stands for, if the whole message is a keyword.
fn consent_of(fields: &Fields) -> Option<Consent> {
    // A messaging service reports its own keywords, which can be in any language.
    match fields.get("OptOutType") {
        "STOP" => return Some(Consent::Withdrawn),
        "START" => return Some(Consent::Given),
        "HELP" => return None,
        _ => {}
    }
    let body = Some(fields.get("Body").trim()).filter(|body| body.len() <= KEYWORD_BYTES_MAX)?;
    let exact = body.to_uppercase();
    match exact.replace(|character: char| !character.is_alphanumeric(), "").as_str() {
        "STOP" | "STOPALL" | "UNSUBSCRIBE" | "OPTOUT" | "ARRET" | "ARRÊT" => {
            return Some(Consent::Withdrawn);
        }
        "START" | "UNSTOP" => return Some(Consent::Given),
        _ => {}
    }
    // These words also answer questions. They count only where Twilio itself acts on them.
    match exact.as_str() {
        _ if fields.get("From").starts_with("whatsapp:") => None,
        "CANCEL" | "END" | "QUIT" | "REVOKE" => Some(Consent::Withdrawn),
        "YES" => Some(Consent::Given),
        _ => None,
    }
}
