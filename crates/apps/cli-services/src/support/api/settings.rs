//! `antiphon settings`: reads and changes the records that the API replaces as a whole.
//!
//! A record is handled as the request that would store it unchanged. `get` prints that request, and
//! `set` applies its arguments to it.
//!
//! Invariant: the request carries the revision that was read, so a concurrent change makes it fail
//! with `CONFLICT`.

use std::path::PathBuf;

use clap::builder::{PossibleValue, PossibleValuesParser};
use clap::{Args, Command, Subcommand};
use prost_reflect::{DynamicMessage, FieldDescriptor, ReflectMessage as _, Value};
use proto_api::rpc::encode;

use super::input::{self, Assignment};
use super::{Completion, ConfirmDeletion, request_fields, set_request_id, value_paths, view};
use crate::support::args::{ConnectionArgs, IdempotencyArgs};
use crate::support::call::{Pages, Running};
use crate::support::connection::CliConnection;
use crate::support::error::{CliError, Exit};
use crate::support::schema::{self, Method};
use crate::support::{OutputFormat, json};

/// The field in which a request can name single values, instead of carrying the whole record.
const SINGLE_CHANGES: &str = "changes";

/// The name of some settings, and the methods that read and replace them.
struct Definition {
    name: &'static str,
    get: &'static str,
    set: &'static str,
    /// The field of the `set` request that selects one of several records.
    key: Option<&'static str>,
}

const fn define(name: &'static str, get: &'static str, set: &'static str) -> Definition {
    Definition { name, get, set, key: None }
}

impl Definition {
    const fn by(self, key: &'static str) -> Self {
        Self { key: Some(key), ..self }
    }
}

static DEFINITIONS: &[Definition] = &[
    define("assist", "GetAssistSettings", "SetAssistSettings"),
    define("attachments", "GetAttachmentSettings", "SetAttachmentSettings"),
    define("bot", "ListBots", "SetBot").by("account"),
    define("callbacks", "GetCallbackSettings", "SetCallbackSettings").by("account"),
    define("coaching", "GetCoachingSettings", "SetCoachingSettings"),
    define("company", "GetCompany", "SetCompany"),
    define("crm", "GetCrmSettings", "SetCrmSettings"),
    define("customer", "GetCustomer", "UpdateCustomer").by("customer_id"),
    define("desk", "GetDeskSettings", "SetDeskSettings"),
    define("forecast", "GetForecastSettings", "SetForecastSettings").by("queue"),
    define("hotline", "ListHotlines", "SetHotline").by("account"),
    define("incident", "GetIncident", "UpdateIncident").by("incident_id"),
    define("macros", "ListMacros", "SetMacros"),
    define("playbook", "ListPlaybooks", "SetPlaybook").by("playbook.name"),
    define("procedure", "ListProcedures", "SetProcedure").by("procedure.name"),
    define("quality", "GetQualitySettings", "SetQualitySettings"),
    define("region", "ListRegions", "SetRegionProfile").by("region"),
    define("rules", "ListRules", "SetRules"),
    define("schedules", "GetScheduleSettings", "SetScheduleSettings"),
    define("surveys", "GetSurveySettings", "SetSurveySettings").by("account"),
    define("tickets", "GetTicketSettings", "SetTicketSettings"),
    define("voice", "GetVoiceSettings", "SetVoiceSettings"),
    define("wallboard", "GetThresholds", "SetThresholds"),
];

/// The subcommands of `antiphon settings`.
#[derive(Debug, Subcommand)]
pub enum SettingsCommand {
    /// Show settings.
    ///
    /// With `--output json`, prints a file that `antiphon settings set` accepts as `--input`.
    Get(GetArgs),
    /// Change the given fields, and keep all others.
    Set(SetArgs),
}

/// Arguments of `antiphon settings get`.
#[derive(Debug, Args)]
pub struct GetArgs {
    /// Which settings to show.
    #[arg(value_parser = names())]
    name: String,
    /// The account, queue, name or ID, for settings that have one.
    key: Option<String>,
    #[command(flatten)]
    conn: ConnectionArgs,
}

/// Change the given fields, and keep all others.
///
/// `antiphon settings set NAME --help` describes the fields. If the settings are changed at the same
/// time, the command fails with `CONFLICT` and changes nothing.
#[derive(Debug, Args)]
#[command(disable_help_flag = true, after_help = input::SYNTAX)]
pub struct SetArgs {
    /// Which settings to change.
    #[arg(value_parser = names(), required_unless_present = "help")]
    name: Option<String>,
    /// The account, queue, name or ID, for settings that have one, and then the fields to change.
    #[arg(value_name = "FIELD=VALUE")]
    words: Vec<String>,
    /// Replace all fields with the JSON from `antiphon settings get`, or `-` for standard input.
    /// Fails if the settings have changed since.
    #[arg(long, value_name = "FILE")]
    input: Option<PathBuf>,
    /// Do not ask before deleting many items.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    idempotency: IdempotencyArgs,
    #[command(flatten)]
    conn: ConnectionArgs,
    /// Print help, or describe the fields of the settings.
    #[arg(long, short)]
    help: bool,
}

fn names() -> PossibleValuesParser {
    PossibleValuesParser::new(DEFINITIONS.iter().map(|definition| {
        let value = PossibleValue::new(definition.name);
        match definition.key {
            Some(key) => value.help(format!("followed by {}", placeholder(key))),
            None => value,
        }
    }))
}

/// Returns how the help names a key, such as `ACCOUNT`.
fn placeholder(key: &str) -> String {
    key.replace('.', "_").to_uppercase()
}

impl SettingsCommand {
    /// Runs the command, and returns its exit code.
    pub fn run(&self, confirm: ConfirmDeletion) -> Running<'_> {
        Box::pin(async move {
            match self {
                Self::Get(args) => get(args).await?,
                Self::Set(args) => set(args, confirm).await?,
            }
            Ok(Exit::Ok)
        })
    }

    /// Checks the arguments against empty settings, without a cluster and without reading files.
    pub fn check(&self) -> Result<(), CliError> {
        match self {
            Self::Get(args) => Settings::find(&args.name)?.check_key(args.key.as_deref()),
            Self::Set(SetArgs { name: Some(name), words, help: false, .. }) => {
                let settings = Settings::find(name)?;
                let (key, fields) = settings.split_key(words)?;
                let assignments = input::parse(fields, None, |_| Ok(Vec::new()))?;
                settings.change(&mut settings.empty_request(), key, &assignments)
            }
            Self::Set(_) => Ok(()),
        }
    }
}

async fn get(args: &GetArgs) -> Result<(), CliError> {
    let settings = Settings::find(&args.name)?;
    settings.check_key(args.key.as_deref())?;
    settings.show(&CliConnection::from_args(&args.conn)?, args.key.as_deref()).await
}

async fn set(args: &SetArgs, confirm: ConfirmDeletion) -> Result<(), CliError> {
    let Some(name) = &args.name else {
        out!("{}", SetArgs::augment_args(Command::new("antiphon settings set")).render_long_help());
        return Ok(());
    };
    let settings = Settings::find(name)?;
    if args.help {
        out!("{}", settings.describe());
        return Ok(());
    }
    let (key, fields) = settings.split_key(&args.words)?;
    if fields.is_empty() && args.input.is_none() {
        return Err(CliError::usage("nothing to change; give FIELD=VALUE or --input"));
    }
    let assignments = input::parse(fields, args.input.as_deref(), input::read_file)?;
    let conn = CliConnection::from_args(&args.conn)?;
    let mut request = match &args.input {
        Some(file) => input::read_message(settings.set.descriptor.input(), file)?,
        None => settings.read(&conn, key).await?.unwrap_or_else(|| settings.empty_request()),
    };
    settings.change(&mut request, key, &assignments)?;
    set_request_id(&mut request, &args.idempotency)?;
    if !args.yes {
        confirm(&conn, settings.set.path, encode(&request).into()).await?;
    }
    conn.send(&settings.set, request, Pages::First).await.map_err(explain_refusal)?;
    eprintln!("saved the settings");
    settings.show(&conn, key).await
}

/// Adds the next step to the refusals that follow from reading the settings before writing them.
fn explain_refusal(error: CliError) -> CliError {
    match error.reason.as_deref() {
        Some("CONFLICT") => error.with_hint("antiphon settings get, then make your change again"),
        // A repeated command reads a newer revision, so its request differs from the first one. The
        // server's advice to use a new ID would append or remove an item twice.
        Some("REQUEST_ID_REUSED") => {
            let message = "a change with this request ID has already been saved".to_owned();
            CliError { message, ..error }.with_hint("antiphon settings get, to see the result")
        }
        _ => error,
    }
}

pub(super) fn completions() -> Result<Vec<Completion>, CliError> {
    let mut completions = Vec::new();
    for definition in DEFINITIONS {
        let fields = value_paths(Settings::find(definition.name)?.fields());
        completions.push(Completion { name: definition.name, fields });
    }
    Ok(completions)
}

/// A [`Definition`] with its descriptors.
struct Settings {
    definition: &'static Definition,
    get: Method,
    set: Method,
    /// The field of the request that holds the settings, if there is just one. Paths leave it out.
    body: Option<FieldDescriptor>,
}

impl Settings {
    fn find(name: &str) -> Result<Self, CliError> {
        let definition = DEFINITIONS.iter().find(|definition| definition.name == name);
        let definition =
            definition.ok_or_else(|| CliError::usage(format!("unknown settings `{name}`")))?;
        let set = Method::find(definition.set)?;
        let request = set.descriptor.input();
        let is_record = |field: &FieldDescriptor| {
            field.kind().as_message().is_some() && field.name() != SINGLE_CHANGES
        };
        let messages: Vec<FieldDescriptor> = request.fields().filter(is_record).collect();
        let body = match messages.as_slice() {
            [only] if !only.is_list() => Some(only.clone()),
            _ => None,
        };
        Ok(Self { definition, get: Method::find(definition.get)?, set, body })
    }

    fn empty_request(&self) -> DynamicMessage {
        DynamicMessage::new(self.set.descriptor.input())
    }

    fn check_key(&self, key: Option<&str>) -> Result<(), CliError> {
        let name = self.definition.name;
        match (self.definition.key, key) {
            (Some(path), None) => {
                Err(CliError::usage(format!("expected {} after `{name}`", placeholder(path))))
            }
            (None, Some(word)) => Err(CliError::usage(format!(
                "unexpected `{word}`; `{name}` applies to the whole cluster"
            ))),
            _ => Ok(()),
        }
    }

    /// Splits the arguments of `set` into the key and the assignments.
    fn split_key<'a>(
        &self,
        words: &'a [String],
    ) -> Result<(Option<&'a str>, &'a [String]), CliError> {
        let (key, fields) = match words {
            [first, rest @ ..] if !first.contains('=') => (Some(first.as_str()), rest),
            _ => (None, words),
        };
        self.check_key(key)?;
        Ok((key, fields))
    }

    /// Returns the request that would store the current record, or `None` if a list does not have it.
    async fn read(
        &self,
        conn: &CliConnection,
        key: Option<&str>,
    ) -> Result<Option<DynamicMessage>, CliError> {
        let mut query = DynamicMessage::new(self.get.descriptor.input());
        let field = self.definition.key.and_then(|path| query.descriptor().get_field_by_name(path));
        if let (Some(field), Some(key)) = (field, key) {
            query.set_field(&field, Value::String(key.to_owned()));
        }
        let response = conn.send(&self.get, query, Pages::All).await?;
        let mut request = self.select(&response, key);
        if let Some(request) = &mut request {
            self.set_key(request, key)?;
        }
        Ok(request)
    }

    /// Returns the field of the response that holds the record or a list of them, or `None` if the
    /// response is the record.
    fn record_field(&self) -> Option<FieldDescriptor> {
        let response = self.get.descriptor.output();
        let first = response.fields().next();
        first.filter(|_| response.get_field_by_name("revision").is_none())
    }

    fn select(&self, response: &DynamicMessage, key: Option<&str>) -> Option<DynamicMessage> {
        let Some(field) = self.record_field() else {
            return Some(self.request_for(response));
        };
        let value = response.get_field(&field);
        let Some(records) = value.as_list() else {
            return value.as_message().map(|record| self.request_for(record));
        };
        let mut requests =
            records.iter().filter_map(Value::as_message).map(|record| self.request_for(record));
        requests.find(|request| self.key_of(request).as_deref() == key)
    }

    /// Copies a record into a request, either as one field or field by field.
    fn request_for(&self, record: &DynamicMessage) -> DynamicMessage {
        let mut request = self.empty_request();
        for field in self.set.descriptor.input().fields() {
            if field.kind().as_message() == Some(&record.descriptor()) {
                request.set_field(&field, Value::Message(record.clone()));
            } else if let Some(value) = record.get_field_by_name(field.name()) {
                request.set_field(&field, value.into_owned());
            }
        }
        request
    }

    fn key_of(&self, request: &DynamicMessage) -> Option<String> {
        let path = self.definition.key?;
        Some(view::text_at(&view::flatten(request), path).to_owned())
    }

    fn set_key(&self, request: &mut DynamicMessage, key: Option<&str>) -> Result<(), CliError> {
        match (self.definition.key, key) {
            (Some(path), Some(key)) => Assignment::new(path, key).apply(request),
            _ => Ok(()),
        }
    }

    fn change(
        &self,
        request: &mut DynamicMessage,
        key: Option<&str>,
        assignments: &[Assignment],
    ) -> Result<(), CliError> {
        for assignment in assignments {
            let (first, _) = input::split_path(&assignment.path);
            let body = self.body.as_ref().filter(|body| {
                let is_in_body =
                    body.kind().as_message().is_some_and(|body| schema::field(body, first).is_ok());
                is_in_body || schema::field(body.parent_message(), first).is_err()
            });
            match body.and_then(|body| request.get_field_mut(body).as_message_mut()) {
                Some(body) => assignment.apply(body)?,
                None => assignment.apply(request)?,
            }
        }
        let named = self.key_of(request).filter(|named| !named.is_empty());
        match (named, key) {
            (Some(named), Some(key)) if named != key => {
                Err(CliError::usage(format!("the fields are those of `{named}`, not of `{key}`")))
            }
            _ => self.set_key(request, key),
        }
    }

    async fn show(&self, conn: &CliConnection, key: Option<&str>) -> Result<(), CliError> {
        let Some(request) = self.read(conn, key).await? else {
            let message =
                format!("there is no {} `{}`", self.definition.name, key.unwrap_or_default());
            let error = CliError::new(message).with_reason("NOT_FOUND").with_exit(Exit::Refused);
            return Err(error.with_hint(format!("antiphon api {}", self.definition.get)));
        };
        if conn.output == OutputFormat::Json {
            return Ok(json::print_message(&request)?);
        }
        let mut leaves = view::flatten(&request);
        // An empty field beside the body is write-only, as a secret is.
        leaves
            .retain(|leaf| self.body.is_none() || leaf.path.contains('.') || !leaf.text.is_empty());
        leaves.retain(|leaf| leaf.path != "request_id");
        for leaf in &mut leaves {
            leaf.path = self.shorten(&leaf.path);
        }
        out!("{}", view::render_leaves(&leaves));
        Ok(())
    }

    /// Removes the body's name from a path of the request.
    fn shorten(&self, path: &str) -> String {
        let rest =
            self.body.as_ref().and_then(|body| path.strip_prefix(body.name())?.strip_prefix('.'));
        rest.unwrap_or(path).to_owned()
    }

    /// Returns the fields that `set` accepts.
    fn fields(&self) -> Vec<(String, FieldDescriptor)> {
        let mut fields = request_fields(&self.set);
        fields.retain(|(path, _)| Some(path.as_str()) != self.definition.key);
        fields.retain(|(path, _)| path.split('.').next() != Some(SINGLE_CHANGES));
        fields.into_iter().map(|(path, field)| (self.shorten(&path), field)).collect()
    }

    fn describe(&self) -> String {
        let key = self.definition.key.map(|key| format!(" {}", placeholder(key)));
        format!(
            "Usage: antiphon settings set {}{} [FIELD=VALUE]... [OPTIONS]\n\nFields:\n{}\n\
             For the syntax of fields and for the options, run `antiphon settings set --help`.\n",
            self.definition.name,
            key.unwrap_or_default(),
            view::render_help(&self.fields()),
        )
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Returns the request of `antiphon settings set NAME LINE` after it has read `response`.
    fn request(
        name: &str,
        line: &str,
        response: serde_json::Value,
    ) -> Result<serde_json::Value, CliError> {
        let settings = Settings::find(name)?;
        let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
        let (key, fields) = settings.split_key(&words)?;
        let response =
            DynamicMessage::deserialize(settings.get.descriptor.output(), response).unwrap();
        let mut request =
            settings.select(&response, key).unwrap_or_else(|| settings.empty_request());
        settings.change(&mut request, key, &input::parse(fields, None, input::read_file)?)?;
        Ok(serde_json::to_value(&request).unwrap())
    }

    #[test]
    fn set_keeps_the_other_fields_and_the_revision_that_was_read() {
        let read = json!({"thresholds": {"waiting": 20, "sampleSize": 5}, "revision": "7"});
        let expected = json!({"thresholds": {"waiting": 3, "sampleSize": 5}, "revision": "7"});
        assert_eq!(request("wallboard", "waiting=3", read), Ok(expected));
    }

    #[test]
    fn key_selects_a_record_of_a_list_or_creates_one() {
        let read =
            json!({"playbooks": [{"name": "a", "revision": "1"}, {"name": "b", "revision": "2"}]});
        let set = |line: &str| request("playbook", line, read.clone());
        let changed = json!({"playbook": {"name": "b", "description": "x", "revision": "2"}});
        assert_eq!(set("b description=x"), Ok(changed));
        assert_eq!(
            set("c description=x"),
            Ok(json!({"playbook": {"name": "c", "description": "x"}}))
        );
        assert!(set("description=x").unwrap_err().message.contains("expected PLAYBOOK_NAME"));
        assert!(set("b name=a").unwrap_err().message.contains("not of `b`"));
    }

    /// A field that is not read would be cleared by every change.
    #[test]
    fn every_record_has_a_revision_and_all_fields_of_its_request() {
        for definition in DEFINITIONS {
            let settings = Settings::find(definition.name).unwrap();
            let record = match settings.record_field() {
                Some(field) => field.kind().as_message().unwrap().clone(),
                None => settings.get.descriptor.output(),
            };
            assert!(
                settings.fields().iter().any(|(path, _)| path == "revision"),
                "{}",
                definition.name
            );
            let key = definition.key.unwrap_or_default();
            let write_only = ["request_id", "turn_secret", "confirm_backlog", SINGLE_CHANGES, key];
            for field in settings.set.descriptor.input().fields() {
                let source = record.get_field_by_name(field.name());
                let is_read = field.kind().as_message() == Some(&record)
                    || source.is_some_and(|source| source.kind() == field.kind());
                assert!(is_read || write_only.contains(&field.name()), "{}", field.full_name());
            }
        }
    }

    #[test]
    fn all_settings_are_defined_unless_they_have_their_own_command() {
        let methods = Method::all().unwrap();
        let mut names: Vec<&str> = methods.iter().map(|method| method.descriptor.name()).collect();
        names.retain(|name| DEFINITIONS.iter().all(|definition| definition.set != *name));
        let others =
            names.iter().filter_map(|name| name.strip_prefix("Set")?.strip_suffix("Settings"));
        assert_eq!(others.collect::<Vec<_>>(), ["Backup", "DataExport", "Retention", "Widget"]);
    }
}
