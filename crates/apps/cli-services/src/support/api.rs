//! `antiphon api`: calls any method of the public API.
//!
//! The arguments, the help, the completions and the tables all come from the API's descriptors, so a
//! new RPC needs no code here. [`settings`] builds on the same parts.

mod input;
pub mod settings;
mod view;

use std::path::PathBuf;
use std::pin::Pin;
use std::time::Duration;

use anyhow::Context as _;
use clap::builder::PossibleValuesParser;
use clap::{Arg, ArgAction, Args, Command};
use prost_reflect::{
    DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, ReflectMessage as _, Value,
};
use proto_api::rpc::encode;

use self::input::ReadFile;
use crate::support::args::{ConnectionArgs, IdempotencyArgs, parse_duration};
use crate::support::call::{Pages, Running, strings};
use crate::support::connection::CliConnection;
use crate::support::error::{CliError, Exit, exit_for_missing_cells};
use crate::support::schema::{self, Method};
use crate::support::{OutputFormat, json};

/// Asks for confirmation if the encoded request of the method with this gRPC path would delete many
/// items. The `cli-services` crate provides it, because it has the types that can count them.
pub type ConfirmDeletion = for<'a> fn(&'a CliConnection, &'static str, Vec<u8>) -> Confirming<'a>;

/// A confirmation that has been started.
pub type Confirming<'a> = Pin<Box<dyn Future<Output = Result<(), CliError>> + 'a>>;

/// Call any method of the API.
///
/// Without a method, lists all methods. `antiphon api METHOD --help` describes a method and its
/// fields. A stream is followed until you interrupt it. A call that would delete many items
/// asks first.
#[derive(Debug, Args)]
#[command(disable_help_flag = true, after_help = input::SYNTAX)]
pub struct ApiArgs {
    /// Method, such as `ListTickets` or `SupervisorService/GetTranscript`.
    method: Option<String>,
    /// Fields of the request.
    #[arg(value_name = "FIELD=VALUE")]
    fields: Vec<String>,
    /// Start with the request in this JSON file, or in standard input with `-`.
    #[arg(long, value_name = "FILE")]
    input: Option<PathBuf>,
    /// Read all pages of a list.
    #[arg(long)]
    paginate: bool,
    /// Comma-separated fields to show for each item of the response's first list.
    #[arg(long, value_name = "FIELD", value_delimiter = ',', conflicts_with = "output")]
    columns: Vec<String>,
    /// Print only the value of this field of the response, such as `ticket.revision`.
    #[arg(long, value_name = "FIELD", conflicts_with_all = ["output", "columns"])]
    print: Option<String>,
    /// Maximum time to wait for a response, up to 2m.
    #[arg(long, default_value = "15s", value_parser = parse_duration, value_name = "DURATION")]
    timeout: Duration,
    /// Do not ask before deleting many items.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    idempotency: IdempotencyArgs,
    #[command(flatten)]
    conn: ConnectionArgs,
    /// Print help, or describe the method.
    #[arg(long, short)]
    help: bool,
}

impl ApiArgs {
    /// Runs the command, and returns its exit code.
    pub fn run(&self, confirm: ConfirmDeletion) -> Running<'_> {
        Box::pin(async move {
            match self.method.as_deref().map(Method::find).transpose()? {
                Some(method) if self.help => out!("{}", describe(&method)),
                Some(method) => return self.call(&method, confirm).await,
                None if self.help => {
                    out!("{}", Self::augment_args(Command::new("antiphon api")).render_long_help())
                }
                None => list_methods()?,
            }
            Ok(Exit::Ok)
        })
    }

    /// Checks the method and the fields, without a cluster and without reading files.
    pub fn check(&self) -> Result<(), CliError> {
        let Some(name) = &self.method else {
            return Ok(());
        };
        let method = Method::find(name)?;
        let mut request = DynamicMessage::new(method.descriptor.input());
        self.prepare(&method, &mut request, |_| Ok(Vec::new()))
    }

    /// Checks that the flags suit the method, and sets the fields of `request`.
    fn prepare(
        &self,
        method: &Method,
        request: &mut DynamicMessage,
        read: ReadFile,
    ) -> Result<(), CliError> {
        if method.descriptor.is_client_streaming() {
            let error = CliError::usage(format!("{} takes a stream of requests", method.name()));
            return Err(error.with_hint("an SDK, or the other methods of the same service"));
        }
        self.check_output_flags(&method.descriptor.output())?;
        for assignment in input::parse(&self.fields, self.input.as_deref(), read)? {
            assignment.apply(request)?;
        }
        set_request_id(request, &self.idempotency)
    }

    fn check_output_flags(&self, response: &MessageDescriptor) -> Result<(), CliError> {
        if self.paginate && !is_paged_list(response) {
            return Err(CliError::usage("--paginate needs a method that returns pages of a list"));
        }
        let item = response.fields().find(view::is_table).map(|list| list.kind());
        for column in &self.columns {
            let Some(item) = item.as_ref().and_then(|kind| kind.as_message()) else {
                return Err(CliError::usage("--columns needs a method that returns a list"));
            };
            check_value_path(item, column)?;
        }
        let Some(path) = &self.print else {
            return Ok(());
        };
        if response.get_field_by_name(path).is_some_and(|field| field.kind() == Kind::Bytes) {
            let error = CliError::usage(format!("--print cannot show the binary field `{path}`"));
            return Err(error.with_hint("--output json, which has it in Base64"));
        }
        check_value_path(response, path)
    }

    async fn call(&self, method: &Method, confirm: ConfirmDeletion) -> Result<Exit, CliError> {
        let mut request = match &self.input {
            Some(file) => input::read_message(method.descriptor.input(), file)?,
            None => DynamicMessage::new(method.descriptor.input()),
        };
        self.prepare(method, &mut request, input::read_file)?;
        let conn = CliConnection::with_timeout(&self.conn, self.timeout)?;
        if method.descriptor.is_server_streaming() {
            let mut stream = conn.client.stream_encoded(method.path, encode(&request));
            loop {
                let response =
                    DynamicMessage::decode(method.descriptor.output(), stream.next().await?);
                let response = response.context("the response is malformed")?;
                match conn.output {
                    OutputFormat::Json => json::print_message_line(&response)?,
                    OutputFormat::Table => out!("{}", self.render(&response)),
                }
            }
        }
        if !self.yes {
            confirm(&conn, method.path, encode(&request).into()).await?;
        }
        let pages = if self.paginate { Pages::All } else { Pages::First };
        let response = conn.send(method, request, pages).await?;
        match conn.output {
            OutputFormat::Json => json::print_message(&response)?,
            OutputFormat::Table => self.print_text(method, &response),
        }
        if response.has_field_by_name("failures") {
            let error = CliError::new("some items were not changed").with_exit(Exit::Refused);
            return Err(error.with_hint(
                "the same command for the items in `failures`, after fixing their causes",
            ));
        }
        Ok(exit_for_missing_parts(&response))
    }

    fn render(&self, response: &DynamicMessage) -> String {
        let Some(path) = &self.print else {
            return view::render_response(response, &self.columns);
        };
        let leaves = view::flatten(response);
        let value = view::text_at(&leaves, path);
        if value.ends_with('\n') { value.to_owned() } else { format!("{value}\n") }
    }

    fn print_text(&self, method: &Method, response: &DynamicMessage) {
        let text = self.render(response);
        out!("{text}");
        if response.has_field_by_name("next_page_token") {
            if is_paged_list(&method.descriptor.output()) {
                eprintln!("there are more pages; to read them all, add --paginate");
            } else {
                eprintln!("there are more pages; --output json shows the next page_token");
            }
        } else if text.is_empty() {
            eprintln!("{}", if method.is_read_only() { "no results" } else { "done" });
        }
    }
}

/// Returns true if pages can be joined. Anything but a list would keep only its last values.
fn is_paged_list(response: &MessageDescriptor) -> bool {
    let is_list = response.fields().next().is_some_and(|first| first.is_list());
    is_list && response.get_field_by_name("next_page_token").is_some()
}

fn set_request_id(request: &mut DynamicMessage, args: &IdempotencyArgs) -> Result<(), CliError> {
    if args.request_id.is_empty() {
        return Ok(());
    }
    let Some(field) = request.descriptor().get_field_by_name("request_id") else {
        return Err(CliError::usage("this method takes no --request-id"));
    };
    request.set_field(&field, Value::String(args.request_id.clone()));
    Ok(())
}

/// Returns the paths of the fields that are not messages.
fn value_paths(mut fields: Vec<(String, FieldDescriptor)>) -> Vec<String> {
    fields.retain(|(_, field)| schema::value_kind(field).as_message().is_none());
    fields.into_iter().map(|(path, _)| path).collect()
}

/// Checks that `path` names a value of `message`, with any indexes and keys.
fn check_value_path(message: &MessageDescriptor, path: &str) -> Result<(), CliError> {
    let is_match = |pattern: &String| {
        let mut segments = pattern.split('.').zip(path.split('.'));
        pattern.split('.').count() == path.split('.').count()
            && segments.all(|(expected, given)| match expected {
                "KEY" => true,
                "0" => given.parse::<usize>().is_ok(),
                name => name == given,
            })
    };
    let known = value_paths(schema::field_paths(message));
    if known.iter().any(is_match) {
        Ok(())
    } else {
        Err(schema::unknown("response field", path, &known))
    }
}

/// Warns and returns [`Exit::Degraded`] if a response lacks the data of some cells or sites.
fn exit_for_missing_parts(response: &DynamicMessage) -> Exit {
    let sites = strings(response, "missing_sites");
    if sites.is_empty() {
        return exit_for_missing_cells(&strings(response, "missing_cells"));
    }
    let sites = sites.join(", ");
    eprintln!("results are incomplete; these sites did not respond: {sites}; try: antiphon status");
    Exit::Degraded
}

fn list_methods() -> Result<(), CliError> {
    let mut service = "";
    for method in &Method::all()? {
        if service != method.descriptor.parent_service().name() {
            service = method.descriptor.parent_service().name();
            outln!("{service}:");
        }
        outln!("  {:28}  {}", method.name(), method.summary());
    }
    Ok(())
}

/// Returns the fields of a method's request, except for the one that `--request-id` sets.
fn request_fields(method: &Method) -> Vec<(String, FieldDescriptor)> {
    let mut fields = schema::field_paths(&method.descriptor.input());
    fields.retain(|(path, _)| path != "request_id");
    fields
}

fn describe(method: &Method) -> String {
    let mut text = format!(
        "{}\n\nUsage: antiphon api {} [FIELD=VALUE]... [OPTIONS]\n\nRequest:\n{}\nResponse:\n",
        method.comment(),
        method.name(),
        view::render_help(&request_fields(method)),
    );
    for path in value_paths(schema::field_paths(&method.descriptor.output())) {
        text += &format!("  {path}\n");
    }
    text + "\nFor the syntax of fields and for the options, run `antiphon api --help`.\n"
}

/// Turns the methods and the settings into subcommands of `program`, so that a completion script
/// offers them and their fields. The result is not meant for parsing.
pub fn with_completions(program: Command) -> Result<Command, CliError> {
    let methods = Method::all()?;
    let completion = |method: &Method| Completion {
        name: method.name(),
        fields: value_paths(request_fields(method)),
    };
    let methods: Vec<Completion> = methods.iter().map(completion).collect();
    let for_set = settings::completions()?;
    let for_get: Vec<Completion> =
        for_set.iter().map(|set| Completion { name: set.name, fields: Vec::new() }).collect();
    let program = program.mut_subcommand("api", |api| complete("api", &api, &methods));
    Ok(program.disable_help_subcommand(true).mut_subcommand("settings", |settings| {
        settings
            .mut_subcommand("get", |get| complete("get", &get, &for_get))
            .mut_subcommand("set", |set| complete("set", &set, &for_set))
    }))
}

/// The name of a method or of settings, and the fields that may follow it.
struct Completion {
    name: &'static str,
    fields: Vec<String>,
}

fn complete(name: &'static str, original: &Command, completions: &[Completion]) -> Command {
    let flags = || original.get_arguments().filter(|argument| !argument.is_positional());
    let about = original.get_about().cloned().unwrap_or_default();
    let mut command =
        Command::new(name).about(about).disable_help_flag(true).args(flags().cloned());
    for completion in completions {
        // The flags are plain words here. Copies of them would make the script many times larger.
        let words = completion.fields.iter().map(|path| format!("{path}="));
        let words = words.chain(flags().filter_map(Arg::get_long).map(|long| format!("--{long}")));
        // Clap takes static strings, and the process ends when the script is printed.
        let words = PossibleValuesParser::new(words.map(|word| -> &'static str { word.leak() }));
        let fields = Arg::new("fields").action(ArgAction::Append).num_args(0..).value_parser(words);
        command = command.subcommand(Command::new(completion.name).arg(fields));
    }
    command
}

#[cfg(test)]
mod tests {
    use clap::FromArgMatches as _;

    use super::*;

    fn check(line: &str) -> Result<(), CliError> {
        let command = ApiArgs::augment_args(Command::new("api")).no_binary_name(true);
        ApiArgs::from_arg_matches(&command.try_get_matches_from(line.split(' '))?)?.check()
    }

    #[test]
    fn flags_that_do_not_suit_the_method_are_refused_before_the_call() {
        assert_eq!(check("ListTickets --paginate --columns subject,fields.order"), Ok(()));
        assert_eq!(check("ListTickets --print tickets.3.subject"), Ok(()));
        for (line, expected) in [
            ("AgentSession", "stream of requests"),
            ("ReadExport --paginate", "pages of a list"),
            ("GetArticleImage --print data", "binary field"),
            ("ListTickets --request-id r-1", "no --request-id"),
            ("ListTickets --columns subjct", "did you mean `subject`?"),
            ("OpenIncident --columns title", "returns a list"),
            ("OpenIncident --print incident", "unknown response field"),
        ] {
            let error = check(line).unwrap_err();
            assert!(error.message.contains(expected), "{line}: {error:?}");
        }
    }

    #[test]
    fn help_has_the_types_and_the_comments_of_the_schema() {
        let help = describe(&Method::find("UpdateTicket").unwrap());
        assert!(help.contains("changes.priority  <low | normal | high | urgent>"), "{help}");
        assert!(help.contains("The `Ticket.revision` that was read."), "{help}");
    }
}
