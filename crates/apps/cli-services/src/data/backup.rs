//! The `antiphon backup` commands that call a cluster. Those that read a destination are in `cli`.

use std::time::Duration;

use admin::backup::v1 as api;
use admin::backup::v1::{BackupState, VerificationState};
use clap::{Args, value_parser};
use proto_api::v1::GetUpgradeRequest;
use types::time_units::{HOUR_MS, MINUTE_MS};

use crate::command::{Command, command, with_args};
use crate::support::args::{IdempotencyArgs, parse_duration};
use crate::support::connection::CliConnection;
use crate::support::date::format_timestamp;
use crate::support::error::{CliError, Exit};
use crate::support::table::{format_duration, new_table, or_dash, render_table};
use crate::support::terminal::Terminal;
use crate::support::{OutputFormat, json};

pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(250);

pub(crate) const CONFIGURE: Command = command("configure", &with_args(configure));
pub(crate) const CREATE: Command = command("create", &with_args(create));
pub(crate) const ROTATE_KEY: Command = command("rotate-key", &with_args(rotate_key));
pub(crate) const RESUME: Command = command("resume", &with_args(resume));

/// Warns about directories whose node has not become part of the restored cluster.
async fn warn_about_absent_writers(conn: &CliConnection) -> Result<(), CliError> {
    let current = conn.client.call(api::GetBackupSettingsRequest {}).await?;
    let nodes = conn.client.call(GetUpgradeRequest {}).await?.nodes;
    let settings = current.settings.unwrap_or_default();
    let cells = settings.cells.into_iter().filter_map(|cell| cell.destination);
    for api::Destination { url, node, .. } in cells.chain(settings.destination) {
        if !node.is_empty() && nodes.iter().all(|known| known.node != node) {
            eprintln!(
                "warning: backups to {url} fail because its node {node} is not in this cluster; \
                 choose another: antiphon backup configure --to DIR --node NAME"
            );
        }
    }
    Ok(())
}

/// How to reach an S3 service.
#[derive(Debug, Clone, Args)]
pub struct S3Args {
    /// The URL of an S3-compatible service. Defaults to Amazon S3.
    #[arg(long, value_name = "URL")]
    pub endpoint: Option<String>,
    /// The bucket's region. Defaults to `us-east-1`.
    #[arg(long, value_name = "REGION")]
    pub s3_region: Option<String>,
    /// A PEM file with the CAs to trust for S3, in place of the system's.
    #[arg(long, value_name = "FILE")]
    pub s3_ca_file: Option<String>,
}

impl S3Args {
    /// Returns the destination at `url`, without credentials.
    pub fn destination(&self, url: &str) -> api::Destination {
        api::Destination {
            url: url.to_owned(),
            endpoint: self.endpoint.clone().unwrap_or_default(),
            region: self.s3_region.clone().unwrap_or_default(),
            ca_file: self.s3_ca_file.clone().unwrap_or_default(),
            ..api::Destination::default()
        }
    }
}

fn parse_interval_ms(text: &str) -> Result<u64, String> {
    parse_schedule_ms(text, 31)
}

/// Parses `off` as 0, or a duration from one minute to `days_max` days.
pub(crate) fn parse_schedule_ms(text: &str, days_max: u64) -> Result<u64, String> {
    let seconds = match text.strip_suffix('d').map(str::parse::<u16>) {
        _ if text == "off" => return Ok(0),
        Some(Ok(days)) => u64::from(days) * 86_400,
        _ => parse_duration(text)?.as_secs(),
    };
    if (60..=days_max * 86_400).contains(&seconds) {
        Ok(seconds * 1_000)
    } else {
        Err(format!("must be `off`, or from 1m to {days_max}d"))
    }
}

/// Overwrites the settings that the arguments specify.
fn merge(settings: &mut api::BackupSettings, args: ConfigureArgs) -> Result<(), CliError> {
    settings.interval_ms = args.every.unwrap_or(settings.interval_ms);
    settings.keep_last = args.keep_last.unwrap_or(settings.keep_last);
    settings.keep_daily = args.keep_daily.unwrap_or(settings.keep_daily);
    settings.unencrypted = args.encrypt.map_or(settings.unencrypted, |encrypt| !encrypt);
    args.destination.apply(&mut settings.destination, &mut settings.cells)
}

impl DestinationArgs {
    /// Replaces the main destination or that of a cell, if the arguments specify one.
    pub(crate) fn apply(
        self,
        main: &mut Option<api::Destination>,
        cells: &mut Vec<api::CellDestination>,
    ) -> Result<(), CliError> {
        let Some(url) = self.to else {
            return if self.s3.destination("") == api::Destination::default() {
                Ok(())
            } else {
                Err(CliError::usage("the settings of a destination need --to"))
            };
        };
        let destination = Some(api::Destination {
            node: self.node.unwrap_or_default(),
            shared: self.shared,
            sites: self.sites,
            access_key_id: self.access_key_id.unwrap_or_default(),
            secret: self.secret.unwrap_or_default(),
            allow_private_host: self.allow_private_host,
            ..self.s3.destination(&url)
        });
        match self.cell {
            None => *main = destination,
            Some(cell) => {
                cells.retain(|known| known.cell != cell);
                let own = api::CellDestination { cell, destination };
                cells.extend((!url.is_empty()).then_some(own));
            }
        }
        Ok(())
    }
}

// The flags that set a destination. A doc comment would become the command's help text.
#[derive(Args)]
pub(crate) struct DestinationArgs {
    /// The destination: an absolute path on the nodes, or `s3://BUCKET/PREFIX`. This replaces the
    /// current destination with all of its settings.
    #[arg(long, value_name = "URL")]
    to: Option<String>,
    /// Set the destination of this cell only. With `--to ''`, the cell uses the main one again.
    #[arg(long, value_name = "CELL", requires = "to")]
    cell: Option<String>,
    /// The only node that writes to the destination. For a directory, this defaults to the node that
    /// the command connects to.
    #[arg(long, value_name = "NODE", requires = "to")]
    node: Option<String>,
    /// Every node sees the same directory at this path, as with NFS.
    #[arg(long, requires = "to", conflicts_with = "node")]
    shared: bool,
    /// Comma-separated sites whose jurisdiction the destination is in. A cell with a data residency
    /// restriction needs this.
    #[arg(long, value_name = "SITE", value_delimiter = ',', requires = "to")]
    sites: Vec<String>,
    #[command(flatten)]
    s3: S3Args,
    /// The S3 access key ID.
    #[arg(long, value_name = "ID", requires = "to")]
    access_key_id: Option<String>,
    /// The name under which `antiphon secret set --for backup` has stored the S3 secret access key.
    #[arg(long, value_name = "NAME", requires = "to")]
    secret: Option<String>,
    /// Allow an S3 service in a private network or on loopback. Only an admin can do this.
    #[arg(long, requires = "to")]
    allow_private_host: bool,
}

/// Show or change the destinations, the schedule and the retention.
#[derive(Args)]
struct ConfigureArgs {
    #[command(flatten)]
    destination: DestinationArgs,
    /// The time between scheduled backups, such as `15m`, `1h` or `7d`, or `off`. At first `1h`.
    #[arg(long, value_name = "DURATION", value_parser = parse_interval_ms)]
    every: Option<u64>,
    /// Keep this many of the latest complete backups. At first 24.
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(u32).range(1..))]
    keep_last: Option<u32>,
    /// Also keep the last backup of this many days. At first 7.
    #[arg(long, value_name = "DAYS")]
    keep_daily: Option<u32>,
    /// Whether to encrypt all data with the recovery key, which is the default. A restore needs the
    /// key either way.
    #[arg(long, value_name = "BOOL")]
    encrypt: Option<bool>,
}

async fn configure(conn: &CliConnection, args: ConfigureArgs) -> Result<(), CliError> {
    let read = || conn.client.call(api::GetBackupSettingsRequest {});
    let mut current = read().await?;
    let mut settings = current.settings.clone().unwrap_or_default();
    let has_new_destination = args.destination.to.as_ref().is_some_and(|url| !url.is_empty());
    merge(&mut settings, args)?;
    if current.settings.as_ref() != Some(&settings) {
        let request = api::SetBackupSettingsRequest {
            request_id: String::new(),
            settings: Some(settings),
            revision: current.revision,
        };
        conn.client.call(request).await?;
        current = read().await?;
    }
    match conn.output {
        OutputFormat::Json => json::print("GetBackupSettingsResponse", &current)?,
        OutputFormat::Table => out!("{}", settings_table(&current)),
    }
    if has_new_destination {
        eprintln!("the destination has not been tried yet; to do so: antiphon backup create");
        remind_of_recovery_key(&current.recovery_key_id);
    }
    if current.settings.as_ref().is_some_and(|settings| settings.unencrypted) {
        eprintln!(
            "warning: any reader of the destination can read the conversations; to prevent that: \
             antiphon backup configure --encrypt true"
        );
    }
    warn_if_paused(&current);
    Ok(())
}

/// Says what a restore needs. The cluster has its own copy of the key, so nothing that it reports
/// shows that the operator has one.
fn remind_of_recovery_key(key_id: &str) {
    eprintln!("a restore needs the recovery key (ID {key_id}), so keep it outside the cluster");
    eprintln!("to test your copy: antiphon backup verify --from URL --recovery-key-file FILE");
    eprintln!("if you have none: antiphon backup rotate-key, and then make a new backup");
}

/// Returns the note for `antiphon status` if no backups are scheduled.
pub fn note(current: &api::GetBackupSettingsResponse) -> Option<String> {
    let settings = current.settings.as_ref()?;
    let note = if settings.destination.is_none() {
        "nothing is backed up; to start hourly backups: antiphon backup configure --to DIR"
    } else if settings.interval_ms != 0 {
        return None;
    } else if settings.keep_daily == 0 {
        // Without daily ones, the hourly backups would replace all earlier ones within a day.
        "no backups are scheduled; to change that: antiphon backup configure --every 1h --keep-daily 7"
    } else {
        "no backups are scheduled; to change that: antiphon backup configure --every 1h"
    };
    Some(note.to_owned())
}

/// Tells the operator that a restored cluster has not been resumed yet, if that is so.
pub fn warn_if_paused(settings: &api::GetBackupSettingsResponse) {
    if !settings.paused_after_restore.is_empty() {
        eprintln!(
            "warning: channels, webhooks and scheduled backups are paused since the restore of {}; \
             to resume them: antiphon backup resume",
            settings.paused_after_restore
        );
    }
}

/// Returns the rows of a table of settings that describe the destinations.
pub(crate) fn destination_rows(
    main: &Option<api::Destination>,
    cells: &[api::CellDestination],
) -> Vec<[String; 2]> {
    let describe = |destination: &Option<api::Destination>| match destination {
        None => "none; set one with --to".to_owned(),
        Some(destination) if destination.node.is_empty() => {
            format!("{} {}", destination.url, destination.endpoint)
        }
        Some(destination) => format!("{} on {}", destination.url, destination.node),
    };
    let mut rows = vec![["destination".to_owned(), describe(main)]];
    for cell in cells {
        rows.push([format!("destination of {}", cell.cell), describe(&cell.destination)]);
    }
    rows
}

pub(crate) fn describe_schedule(interval_ms: u64) -> String {
    match interval_ms {
        0 => "off".to_owned(),
        ms if ms % HOUR_MS == 0 => format!("every {} h", ms / HOUR_MS),
        ms => format!("every {} min", ms / MINUTE_MS),
    }
}

fn settings_table(current: &api::GetBackupSettingsResponse) -> String {
    let settings = current.settings.clone().unwrap_or_default();
    let mut table = new_table(&["SETTING", "VALUE"]);
    for row in destination_rows(&settings.destination, &settings.cells) {
        table.add_row(row);
    }
    if settings.destination.is_some() {
        table.add_row(["schedule", &describe_schedule(settings.interval_ms)]);
        table.add_row(["next (UTC)", &format_timestamp(current.next_wall_ms)]);
        table.add_row(["keep last", &settings.keep_last.to_string()]);
        table.add_row(["keep daily", &settings.keep_daily.to_string()]);
        table.add_row(["encrypt", &(!settings.unencrypted).to_string()]);
    }
    table.add_row(["recovery key", &current.recovery_key_id]);
    render_table(&table)
}

/// Waits until a backup is neither running nor being verified, and returns it.
async fn wait_for(conn: &CliConnection, backup_id: &str) -> Result<api::Backup, CliError> {
    loop {
        let listed = conn.poll_operation(api::ListBackupsRequest {}).await?.backups;
        let found = listed.into_iter().find(|backup| backup.backup_id == backup_id);
        let found =
            found.ok_or_else(|| CliError::new(format!("backup {backup_id} has expired")))?;
        if found.state() != BackupState::Running
            && found.verification() != VerificationState::Running
        {
            return Ok(found);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Back up the whole cluster while it serves, and print the backup's ID.
#[derive(Args)]
struct CreateArgs {
    /// Upload all data again, instead of referring to what earlier backups have stored.
    #[arg(long)]
    full: bool,
    /// Accept the destination at this URL although it lacks its mark, because its disk or bucket
    /// was replaced on purpose.
    #[arg(long, value_name = "URL")]
    adopt: Option<String>,
    /// Return as soon as the backup has started.
    #[arg(long)]
    no_wait: bool,
    #[command(flatten)]
    idempotency: IdempotencyArgs,
}

async fn create(conn: &CliConnection, args: CreateArgs) -> Result<Exit, CliError> {
    let request = api::CreateBackupRequest {
        request_id: args.idempotency.request_id,
        full: args.full,
        adopt_url: args.adopt.unwrap_or_default(),
    };
    let started = conn.client.call(request).await?;
    let backup = if args.no_wait {
        api::Backup {
            backup_id: started.backup_id,
            state: BackupState::Running.into(),
            ..api::Backup::default()
        }
    } else {
        wait_for(conn, &started.backup_id).await?
    };
    if backup.state() == BackupState::Failed {
        let failure =
            CliError::new(format!("backup {} failed: {}", backup.backup_id, backup.error));
        if !backup.unmarked_url.is_empty() {
            return Err(destination_missing(failure));
        }
        return Err(failure
            .with_reason("BACKUP_FAILED")
            .with_hint("antiphon backup configure, to check the destinations"));
    }
    match conn.output {
        OutputFormat::Json => json::print("Backup", &backup)?,
        OutputFormat::Table => outln!("{}", backup.backup_id),
    }
    if !args.no_wait {
        eprint!("{}", parts_table(&backup));
    }
    Ok(exit_for_warning(&backup))
}

fn destination_missing(failure: CliError) -> CliError {
    failure
        .with_reason("DESTINATION_MISSING")
        .with_hint("the same command, once the destination is mounted")
}

/// Prints the warning of a complete backup that lacks data, and returns the exit code.
pub fn exit_for_warning(backup: &api::Backup) -> Exit {
    if backup.error.is_empty() {
        return Exit::Ok;
    }
    eprintln!("warning: {}", backup.error);
    Exit::Degraded
}

/// Has the cluster read a backup back, or the newest one if `backup_id` is empty.
pub async fn verify(conn: &CliConnection, backup_id: String) -> Result<Exit, CliError> {
    let request = api::VerifyBackupRequest { request_id: String::new(), backup_id };
    let backup = wait_for(conn, &conn.client.call(request).await?.backup_id).await?;
    if backup.verification() == VerificationState::Failed {
        let failure = CliError::new(format!(
            "backup {} failed verification: {}",
            backup.backup_id, backup.error
        ));
        if !backup.unmarked_url.is_empty() {
            return Err(destination_missing(failure));
        }
        return Err(failure
            .with_reason("BACKUP_DAMAGED")
            .with_hint("antiphon backup create --full"));
    }
    let exit = print_verified(&backup, conn.output)?;
    remind_of_recovery_key(&backup.recovery_key_id);
    Ok(exit)
}

/// Reports that a backup has passed verification.
pub fn print_verified(backup: &api::Backup, output: OutputFormat) -> Result<Exit, CliError> {
    match output {
        OutputFormat::Json => json::print("Backup", backup)?,
        OutputFormat::Table => {
            out!("{}", parts_table(backup));
            outln!("backup {} is intact", backup.backup_id);
        }
    }
    Ok(exit_for_warning(backup))
}

/// Lists the backups in the cluster's catalog.
pub async fn list(conn: &CliConnection) -> Result<Exit, CliError> {
    print_list(conn.client.call(api::ListBackupsRequest {}).await?.backups, conn.output)?;
    warn_if_paused(&conn.client.call(api::GetBackupSettingsRequest {}).await?);
    Ok(Exit::Ok)
}

/// Prints backups.
pub fn print_list(backups: Vec<api::Backup>, output: OutputFormat) -> Result<(), CliError> {
    if output == OutputFormat::Json {
        return json::print("ListBackupsResponse", &api::ListBackupsResponse { backups });
    }
    if backups.is_empty() {
        outln!("  no backups");
        return Ok(());
    }
    let mut table =
        new_table(&["BACKUP", "STATE", "TOOK>", "SIZE>", "UPLOADED>", "ENCRYPTED", "KEY", "NOTE"]);
    for backup in backups {
        let state = match (backup.state(), backup.verification()) {
            (BackupState::Complete, VerificationState::Passed) => "verified",
            (BackupState::Complete, VerificationState::Failed) => "unverifiable",
            (BackupState::Complete, _) => "complete",
            (BackupState::Running, _) => "running",
            _ => "failed",
        };
        let took = backup.finished_wall_ms.checked_sub(backup.started_wall_ms);
        table.add_row([
            backup.backup_id,
            state.to_owned(),
            or_dash(&took.map(format_duration).unwrap_or_default()),
            format_size(backup.parts.iter().map(|part| part.size_bytes).sum()),
            format_size(backup.parts.iter().map(|part| part.uploaded_bytes).sum()),
            if backup.encrypted { "yes" } else { "no" }.to_owned(),
            or_dash(&backup.recovery_key_id),
            or_dash(&backup.error),
        ]);
    }
    out!("{}", render_table(&table));
    Ok(())
}

fn parts_table(backup: &api::Backup) -> String {
    let mut table =
        new_table(&["GROUP", "LOG INDEX>", "FILES>", "SIZE>", "UPLOADED>", "NODE", "DESTINATION"]);
    for part in &backup.parts {
        table.add_row([
            part.group.clone(),
            part.log_index.to_string(),
            part.files.to_string(),
            format_size(part.size_bytes),
            format_size(part.uploaded_bytes),
            part.node.clone(),
            part.url.clone(),
        ]);
    }
    render_table(&table)
}

fn format_size(bytes: u64) -> String {
    let (shift, unit) = match bytes.checked_ilog2() {
        None => return "-".to_owned(),
        Some(..20) => (10, "KiB"),
        Some(20..30) => (20, "MiB"),
        Some(_) => (30, "GiB"),
    };
    format!("{:.1} {unit}", bytes as f64 / f64::from(1 << shift))
}

/// Replace the recovery key, and print the new one. Earlier backups still need the old key.
#[derive(Args)]
struct RotateKeyArgs {
    /// Do not ask for confirmation.
    #[arg(long, short)]
    yes: bool,
    #[command(flatten)]
    idempotency: IdempotencyArgs,
}

async fn rotate_key(conn: &CliConnection, args: RotateKeyArgs) -> Result<(), CliError> {
    Terminal::detect().confirm("Replace the recovery key for all future backups?", args.yes)?;
    let request_id = args.idempotency.request_id;
    let rotated = conn.client.call(api::RotateRecoveryKeyRequest { request_id }).await?;
    match conn.output {
        OutputFormat::Json => json::print("RotateRecoveryKeyResponse", &rotated)?,
        OutputFormat::Table => outln!("{}", rotated.recovery_key),
    }
    eprintln!("store this key outside the cluster; its fingerprint is {}", rotated.recovery_key_id);
    eprintln!("earlier backups still need the previous key");
    eprintln!(
        "warning: the previous key still opens the cluster key in those backups; if it may be \
         known to others, also run: antiphon cluster key rotate --retire"
    );
    Ok(())
}

/// Resume the channels, webhooks and scheduled backups of a restored cluster.
#[derive(Args)]
struct ResumeArgs {
    /// Do not ask for confirmation.
    #[arg(long, short)]
    yes: bool,
}

async fn resume(conn: &CliConnection, args: ResumeArgs) -> Result<(), CliError> {
    let question = "Send pending replies and webhooks, and start fetching the channels' messages?";
    Terminal::detect().confirm_if_interactive(question, args.yes)?;
    let done = "channels, webhooks and scheduled backups are running";
    conn.submit(api::ResumeOutboundRequest::default(), done).await?;
    warn_about_absent_writers(conn).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proposed_schedule_keeps_daily_backups() {
        let unscheduled = |keep_daily| {
            let destination = Some(api::Destination::default());
            let settings = api::BackupSettings { destination, keep_daily, ..Default::default() };
            let settings = Some(settings);
            note(&api::GetBackupSettingsResponse { settings, ..Default::default() }).unwrap()
        };
        assert!(unscheduled(0).ends_with("--every 1h --keep-daily 7"));
        assert!(unscheduled(30).ends_with("--every 1h"));
    }
}
