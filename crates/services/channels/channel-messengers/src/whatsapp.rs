//! The `whatsapp` adapter: one phone number of the WhatsApp Cloud API.
//!
//! A Meta app sends the events of all its phone numbers to one webhook, in batches. The adapter
//! ignores those of other numbers.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use channel_adapter::formatting::{self, Style};
use channel_adapter::{
    Adapter, AdapterSpec, Capabilities, InboundMessage, OptionSpec, Options, OutboundFile,
    OutboundMessage, ProviderError, Template, Unauthentic, Webhook, WebhookRequest,
};
use data_encoding::HEXLOWER_PERMISSIVE;
use reqwest::RequestBuilder;
use reqwest::multipart::Form;
use ring::hmac;
use serde_json::{Value, json};
use url::Url;

use crate::api::{self, Api, as_outage, refused, unavailable};
use crate::inbound::{self, text};
use crate::signature::{self, Fields, WRONG_SIGNATURE};
use crate::{Created, whatsapp_events};

/// The domains from which Meta serves media.
const MEDIA_DOMAINS: [&str; 3] = ["lookaside.fbsbx.com", "fbcdn.net", "whatsapp.net"];
const HIDDEN_OBJECT: &str = "the phone number ID is wrong, or the access token may not use it";
const OFFICE_TYPE_PREFIX: &str = "application/vnd.openxmlformats-officedocument.";

pub(crate) static SPEC: AdapterSpec = AdapterSpec {
    name: "whatsapp",
    display_name: "WhatsApp",
    description: "Receives and answers the messages of a number on the WhatsApp Cloud API.",
    experimental: false,
    options: &[
        OptionSpec::required("phone_number_id", "Meta's ID of the phone number."),
        OptionSpec::required("access_token", "A system user's access token.").secret(),
        OptionSpec::required("app_secret", "The app secret, which signs webhooks.").secret(),
        OptionSpec::required("verify_token", "The webhook's verify token.").secret(),
        api::api_url("https://graph.facebook.com/v23.0"),
        api::probe_interval_ms("5000"),
        api::CA_FILE,
    ],
};

pub(crate) fn create(api: Api, options: &Options) -> Created {
    Ok(Arc::new(WhatsApp {
        api,
        number_id: api::path_option(options, "phone_number_id")?,
        access_token: options.get("access_token").to_owned(),
        key: hmac::Key::new(hmac::HMAC_SHA256, options.get("app_secret").as_bytes()),
        verify_token: options.get("verify_token").to_owned(),
    }))
}

struct WhatsApp {
    api: Api,
    number_id: String,
    access_token: String,
    key: hmac::Key,
    verify_token: String,
}

impl WhatsApp {
    /// Makes a call, and returns the text at the JSON pointer `field` of its response.
    async fn call(&self, request: RequestBuilder, field: &str) -> Result<String, ProviderError> {
        let request = request.bearer_auth(&self.access_token);
        let reply = self.api.call(request).await?;
        let error = &reply.json["error"];
        let Some(code) = error["code"].as_u64() else {
            let value = reply.json.pointer(field).filter(|_| reply.is_success());
            return value.map(text).ok_or_else(|| reply.unexpected());
        };
        let is_outage = matches!(
            code,
            0..=3 | 10 | 33 | 190 | 200..=299 | 368 | 131_000 | 131_005 | 131_016 | 131_031
                | 131_042 | 131_057 | 133_004 | 133_010
        );
        // Subcode 33 means that the object in the path does not exist, or is hidden from the token.
        let is_hidden = code == 100 && error["error_subcode"] == 33;
        Err(match code {
            4 | 17 | 613 | 80_007 | 80_008 | 130_429 | 131_056 => reply.delay(),
            _ if reply.status == 429 => reply.delay(),
            _ if is_hidden => unavailable(HIDDEN_OBJECT),
            _ if is_outage || reply.status >= 500 => unavailable(explain(code)),
            _ => refused(explain(code)),
        })
    }

    /// Uploads a file, and returns the object that refers to it in a message of type `kind`.
    async fn upload(&self, file: &OutboundFile, kind: &str) -> Result<Value, ProviderError> {
        let form = Form::new()
            .text("messaging_product", "whatsapp")
            .text("type", file.content_type.clone())
            .part("file", api::file_part(file)?);
        let request = self.api.post(&format!("{}/media", self.number_id));
        let id = self.call(request.multipart(form), "/id").await?;
        Ok(match kind {
            "document" => json!({"id": id, "filename": file.name}),
            _ => json!({"id": id}),
        })
    }
}

#[async_trait::async_trait]
impl Adapter for WhatsApp {
    fn capabilities(&self) -> Capabilities {
        Capabilities {
            reply_window: Some(Duration::from_secs(24 * 3_600)),
            templates: true,
            ..self.api.capabilities(4_096)
        }
    }

    fn receive(&self, request: &WebhookRequest) -> Result<Webhook, Unauthentic> {
        if request.method == http::Method::GET {
            let query = Fields::from_form(request.query.as_bytes());
            return signature::secrets_match(query.get("hub.verify_token"), &self.verify_token)
                .then(|| signature::echo(query.get("hub.challenge")))
                .ok_or(Unauthentic("the verify token is wrong"));
        }
        let tag = signature::header(request, "x-hub-signature-256").strip_prefix(b"sha256=");
        let tag = tag.and_then(|tag| HEXLOWER_PERMISSIVE.decode(tag).ok());
        hmac::verify(&self.key, &request.body, &tag.unwrap_or_default())
            .map_err(|_| WRONG_SIGNATURE)?;
        Ok(whatsapp_events::parse(&request.body, &self.number_id))
    }

    fn release(&self, raw: &Bytes) -> Option<InboundMessage> {
        let message = whatsapp_events::parse_message(&inbound::parse_json(raw), &Value::Null);
        inbound::released(message, raw)
    }

    async fn download(&self, reference: &str, bytes_max: usize) -> Result<Bytes, ProviderError> {
        if !api::is_path_segment(reference) {
            return Err(api::missing_file());
        }
        let url = match self.call(self.api.get(reference), "/url").await {
            Err(error) if error == unavailable(HIDDEN_OBJECT) => return Err(api::missing_file()),
            result => Url::parse(&result?).ok(),
        };
        let url = url.filter(|url| self.api.is_trusted(url, &MEDIA_DOMAINS));
        let request = self.api.client.get(url.ok_or_else(api::foreign_file)?);
        let request = request.bearer_auth(&self.access_token);
        self.api.download(request, &MEDIA_DOMAINS, bytes_max).await
    }

    async fn send(&self, message: &OutboundMessage) -> Result<String, ProviderError> {
        let media = api::lone_file(message).and_then(|file| Some((file, media_kind(file)?)));
        let (kind, content) = match (&message.template, media) {
            (Some(template), _) => ("template", template_json(template)),
            (None, Some((file, kind))) => (kind, self.upload(file, kind).await?),
            (None, None) => {
                let text = formatting::replace_marks(&message.text, mark_of);
                ("text", json!({"body": api::with_links(text, message)?}))
            }
        };
        // Meta accepts a user ID in `to`, but takes it for a phone number and delivers nothing.
        let is_user_id = whatsapp_events::is_user_id(&message.recipient);
        let address_field = if is_user_id { "recipient" } else { "to" };
        let request = self.api.post(&format!("{}/messages", self.number_id));
        let request = request.json(&json!({
            "messaging_product": "whatsapp",
            "recipient_type": "individual",
            address_field: message.recipient,
            "type": kind,
            kind: content,
        }));
        self.call(request, "/messages/0/id").await
    }

    async fn probe(&self) -> Result<(), ProviderError> {
        let request = self.api.get(&self.number_id).query(&[("fields", "id")]);
        self.call(request, "/id").await.map(drop).map_err(as_outage)
    }
}

fn mark_of(style: Style) -> &'static str {
    match style {
        Style::Bold => "*",
        Style::Italic => "_",
        Style::Strike => "~",
        Style::Code => "`",
    }
}

/// Returns the type of message that can carry a file, if there is one.
fn media_kind(file: &OutboundFile) -> Option<&'static str> {
    let (kind, megabytes_max) = match file.content_type.as_str() {
        "image/jpeg" | "image/png" => ("image", 5),
        "audio/aac" | "audio/amr" | "audio/mpeg" => ("audio", 16),
        "video/mp4" => ("video", 16),
        "application/pdf" | "text/plain" => ("document", 100),
        other if other.starts_with(OFFICE_TYPE_PREFIX) => ("document", 100),
        _ => return None,
    };
    (file.bytes.len() <= megabytes_max * 1_000_000).then_some(kind)
}

fn template_json(template: &Template) -> Value {
    let mut json = json!({"name": template.name, "language": {"code": template.language}});
    if !template.parameters.is_empty() {
        let parameter = |value| json!({"type": "text", "text": value});
        let parameters = Value::from_iter(template.parameters.iter().map(parameter));
        json["components"] = json!([{"type": "body", "parameters": parameters}]);
    }
    json
}

/// Describes an error code. Meta's own text is not used, because it can repeat the request.
pub(crate) fn explain(code: u64) -> String {
    let reason = match code {
        131_047 => "the 24-hour reply window has closed; send a template",
        131_026 => "the customer cannot receive WhatsApp messages",
        131_048 | 131_049 => "WhatsApp is limiting the messages that this number may start",
        131_050 => "the customer has opted out of marketing messages",
        131_052 | 131_053 => "WhatsApp does not accept the file",
        131_062 => "this template can be sent only to a phone number, which the customer hides",
        132_000 | 132_012 => "the parameters do not match the template",
        132_001 => "the template is not approved in this language",
        132_015 | 132_016 => "the template is paused or disabled",
        0 | 3 | 10 | 190 | 200..=299 | 131_005 => "the provider refused the credentials",
        368 | 131_031 => "the business account is restricted",
        131_042 => "the business account has a payment problem",
        _ => "the request failed",
    };
    format!("{reason} (WhatsApp error {code})")
}
