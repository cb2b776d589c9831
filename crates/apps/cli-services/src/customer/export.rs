//! `antiphon customer export`: writes everything about a customer to two directories. One can be handed
//! to the customer, and the other has what staff and other people wrote.
//!
//! Each is readable only by its owner, and gets its name only when it is complete.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use clap::Args;
use client::{Client, api};
use customers::v1::ExportCustomerRequest;
use files::v1::GetDownloadRequest;
use proto_api::v1::ErrorReason;
use reqwest::Url;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::connect;
use super::selection::SelectionArgs;
use crate::attachment;
use crate::support::args::ConnectionArgs;
use crate::support::connection::Target;
use crate::support::error::{CliError, Exit};
use crate::support::{OutputFormat, json};

type Transcript = api::SupervisorServiceGetTranscriptResponse;

/// Write a customer's profile, records, transcripts and files to a new directory.
///
/// Staff notes and other people's mail go to `DIR-internal`, so that `DIR` can be handed over.
#[derive(Args)]
pub struct ExportArgs {
    #[command(flatten)]
    selection: SelectionArgs,
    /// The directory to create.
    #[arg(long, value_name = "DIR")]
    to: PathBuf,
    #[command(flatten)]
    conn: ConnectionArgs,
}

/// One of the two directories, while it is being written.
struct Part {
    to: PathBuf,
    partial: TempDir,
    /// The files of its records that no transcript has had so far.
    other_files: Vec<ListedFile>,
    file_count: u64,
}

impl Part {
    fn create(to: PathBuf) -> Result<Self, CliError> {
        if to.exists() {
            let message = format!("{} already exists", to.display());
            return Err(CliError::usage(message).with_hint("--to with a new directory"));
        }
        let partial = tempfile::Builder::new()
            .permissions(fs::Permissions::from_mode(0o700))
            .tempdir_in(to.parent().unwrap_or(&to));
        let partial = partial.map_err(|error| CliError::unwritable(&to, &error))?;
        Ok(Self { to, partial, other_files: Vec::new(), file_count: 0 })
    }

    fn add_records(&mut self, records_json: &str) -> Result<(), CliError> {
        self.other_files = listed_files(records_json)?;
        write(&self.partial.path().join("records.json"), records_json)
    }

    /// Writes a transcript with its files.
    async fn add_transcript(
        &mut self,
        client: &Client,
        target: &Target,
        id: &str,
        transcript: Transcript,
    ) -> Result<(), CliError> {
        let dir = self.partial.path().join("conversations").join(file_name(id));
        let value = json::to_value("SupervisorServiceGetTranscriptResponse", &transcript)?;
        write(&dir.join("transcript.json"), format!("{value:#}\n"))?;

        let messages = transcript.items.iter().filter_map(message_in);
        let files = messages.flat_map(|message| &message.attachments);
        for (file_id, name) in BTreeMap::from_iter(files.map(|file| (&file.id, &file.name))) {
            let Some(bytes) = download(client, target, id, file_id).await? else {
                eprintln!("warning: the file {name} of {id} no longer exists");
                continue;
            };
            write(&dir.join("files").join(file_name(&format!("{file_id:.12}-{name}"))), bytes)?;
            self.other_files.retain(|file| file.id != *file_id);
            self.file_count += 1;
        }
        Ok(())
    }

    /// Adds the remaining files, names the directory, and returns the number of its files.
    async fn finish(self, target: &Target) -> Result<u64, CliError> {
        let dir = self.partial.path();
        let saved = save_files(target, self.other_files, &dir.join("files")).await?;
        fs::rename(dir, &self.to).map_err(|error| CliError::unwritable(&self.to, &error))?;
        Ok(self.file_count + saved)
    }
}

pub async fn run(args: ExportArgs) -> Result<Exit, CliError> {
    let mut internal_name = args.to.file_name().unwrap_or_default().to_owned();
    internal_name.push("-internal");
    let internal_to = args.to.with_file_name(internal_name);
    let mut own = Part::create(args.to.clone())?;
    let mut internal = Part::create(internal_to.clone())?;

    let client = connect(&args.conn)?.client;
    let target = Target::from_args(&args.conn.nodes)?;
    let selection = args.selection.resolve(&client).await?;
    eprint!("{}", selection.describe("exported"));
    let mut request = ExportCustomerRequest {
        customer_id: selection.customer_id,
        identity: selection.identity,
        match_ids: selection.match_ids,
        ..ExportCustomerRequest::default()
    };

    let mut page = client.call(request.clone()).await?;
    if let Some(profile) = &page.customer {
        let profile = json::to_value("antiphon.customers.v1.Customer", profile)?;
        write(&own.partial.path().join("profile.json"), format!("{profile:#}\n"))?;
    } else {
        eprintln!("{} has no profile", args.selection.customer);
    }
    own.add_records(&page.records_json)?;
    internal.add_records(&page.internal_records_json)?;
    let internal_ids = BTreeSet::from_iter(std::mem::take(&mut page.internal_message_ids));

    let mut conversations = 0_u64;
    loop {
        for conversation in page.conversations {
            let id = conversation.conversation_id;
            let mut whole = transcript(&client, &id).await?;
            let withheld = set_apart(&mut whole, &internal_ids);
            own.add_transcript(&client, &target, &id, whole).await?;
            if withheld != Transcript::default() {
                internal.add_transcript(&client, &target, &id, withheld).await?;
            }
            conversations += 1;
        }
        if page.next_page_token.is_empty() {
            break;
        }
        request.page_token = page.next_page_token;
        page = client.call(request.clone()).await?;
    }

    let files = internal.finish(&target).await? + own.finish(&target).await?;
    match args.conn.output {
        OutputFormat::Json => outln!("{}", json!({"conversations": conversations, "files": files})),
        OutputFormat::Table => {
            let to = args.to.display();
            eprintln!("wrote {to}; conversations: {conversations}, files: {files}");
            eprintln!("staff notes and other people's mail are in {}", internal_to.display());
        }
    }
    Ok(Exit::Ok)
}

fn message_in(item: &api::TranscriptItem) -> Option<&api::Message> {
    match &item.content {
        Some(api::transcript_item::Content::Message(message)) => Some(message),
        _ => None,
    }
}

/// Takes the notes out of a transcript, and the messages that have one of `message_ids`.
fn set_apart(whole: &mut Transcript, message_ids: &BTreeSet<String>) -> Transcript {
    let is_internal = |item: &mut api::TranscriptItem| {
        message_in(item).is_some_and(|message| message_ids.contains(&message.request_id))
    };
    Transcript {
        items: whole.items.extract_if(.., is_internal).collect(),
        notes: std::mem::take(&mut whole.notes),
        ..Transcript::default()
    }
}

/// A file of the customer, such as a mail's body or a ticket's attachment.
struct ListedFile {
    id: String,
    name: String,
    /// The signed path, which every node serves.
    path: String,
}

/// Returns the files that the exported records name.
fn listed_files(records_json: &str) -> Result<Vec<ListedFile>, CliError> {
    let invalid = || CliError::new("the server's list of the customer's files is invalid");
    let records: Value = serde_json::from_str(records_json).map_err(|_| invalid())?;
    let parse = |file: &Value| {
        let url: Url = file["url"].as_str()?.parse().ok()?;
        Some(ListedFile {
            id: file["id"].as_str()?.to_owned(),
            name: file["name"].as_str()?.to_owned(),
            path: url.path().to_owned(),
        })
    };
    let files = records["attachment"].as_array().into_iter().flatten();
    files.map(|file| parse(file).ok_or_else(invalid)).collect()
}

/// Downloads files into `dir`, and returns how many of them still existed.
async fn save_files(target: &Target, files: Vec<ListedFile>, dir: &Path) -> Result<u64, CliError> {
    let mut saved = 0;
    for ListedFile { id, name, path } in files {
        let Some(bytes) = fetch(target, &path).await? else {
            eprintln!("warning: the file {name} no longer exists");
            continue;
        };
        write(&dir.join(file_name(&format!("{id:.12}-{name}"))), bytes)?;
        saved += 1;
    }
    Ok(saved)
}

/// Makes text from the server safe as one path component, and keeps its extension.
fn file_name(text: &str) -> String {
    let is_safe = |character: char| character.is_alphanumeric() || matches!(character, '.' | '-');
    let safe = text.replace(|character| !is_safe(character), "_");
    let name = if safe.len() > 200 {
        let head = safe.floor_char_boundary(180);
        let tail = safe.len() - 16;
        [&safe[..head], &safe[safe.floor_char_boundary(tail)..]].concat()
    } else {
        safe
    };
    name.trim_start_matches('.').to_owned()
}

fn write(path: &Path, content: impl AsRef<[u8]>) -> Result<(), CliError> {
    let created = path.parent().map_or(Ok(()), fs::create_dir_all);
    let written = created.and_then(|()| fs::write(path, content));
    written.map_err(|error| CliError::unwritable(path, &error))
}

/// Reads a whole transcript with its notes.
async fn transcript(client: &Client, id: &str) -> Result<Transcript, CliError> {
    let mut all = Transcript::default();
    loop {
        let request = api::SupervisorServiceGetTranscriptRequest {
            conversation_id: id.to_owned(),
            after_sequence: all.items.last().map_or(0, |item| item.sequence),
            after_note: all.notes.last().map_or(0, |note| note.number),
            page_size: 0,
            ..Default::default()
        };
        let page = client.call(request).await?;
        all.conversation = page.conversation;
        all.items.extend(page.items);
        all.notes.extend(page.notes);
        if page.next_page_token.is_empty() {
            return Ok(all);
        }
    }
}

/// Returns a conversation's file, or `None` if it no longer exists.
async fn download(
    client: &Client,
    target: &Target,
    conversation_id: &str,
    attachment_id: &str,
) -> Result<Option<Vec<u8>>, CliError> {
    let request = GetDownloadRequest {
        conversation_id: conversation_id.to_owned(),
        attachment_id: attachment_id.to_owned(),
    };
    let path = match client.call(request).await {
        Err(error) if error.reason == ErrorReason::NotFound => return Ok(None),
        found => found?.path,
    };
    fetch(target, &path).await
}

/// Fetches a signed path from the first node that serves it. Returns `None` if the file is gone.
async fn fetch(target: &Target, path: &str) -> Result<Option<Vec<u8>>, CliError> {
    match attachment::transfer(target, reqwest::Method::GET, path, Vec::new()).await {
        Err(error) if error.reason.as_deref() == Some("NOT_FOUND") => Ok(None),
        fetched => fetched.map(Some),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_name_cannot_leave_the_directory() {
        assert_eq!(file_name("../../etc/passwd"), "_.._etc_passwd");
        let long = file_name(&format!("{}.pdf", "发票".repeat(50)));
        assert!(long.len() <= 200 && long.ends_with(".pdf"));
    }
}
