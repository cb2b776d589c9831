//! The `antiphon backup` commands that call a cluster. Those that read a destination are in `cli`.

use std::time::Duration;

use ::backup::v1::{self as api, BackupState, VerificationState};
use cli_core::OutputFormat;
use cli_core::connection::CliConnection;
use cli_core::date::format_timestamp;
use cli_core::error::{CliError, Exit};
use cli_core::json;
use cli_core::table::{format_duration, new_table, or_dash, render_table};
use cli_core::terminal::Terminal;
use proto_api::v1::GetUpgradeRequest;

use crate::args::{BackupConfigureArgs, ClusterBackupCommand, S3Args};

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Runs one of the subcommands.
pub async fn run(command: ClusterBackupCommand, terminal: Terminal) -> Result<Exit, CliError> {
    match command {
        ClusterBackupCommand::Configure(args) => configure(*args).await?,
        ClusterBackupCommand::Create { full, adopt, no_wait, idempotency, conn } => {
            let request = api::CreateBackupRequest {
                request_id: idempotency.request_id,
                full,
                adopt_url: adopt.unwrap_or_default(),
            };
            return create(&CliConnection::from_args(&conn)?, request, no_wait).await;
        }
        ClusterBackupCommand::RotateKey { yes, idempotency, conn } => {
            let conn = CliConnection::from_args(&conn)?;
            let request_id = idempotency.request_id;
            terminal.confirm("Replace the recovery key for all future backups?", yes)?;
            let rotated = conn.client.call(api::RotateRecoveryKeyRequest { request_id }).await?;
            match conn.output {
                OutputFormat::Json => json::print("RotateRecoveryKeyResponse", &rotated)?,
                OutputFormat::Table => outln!("{}", rotated.recovery_key),
            }
            eprintln!(
                "store this key outside the cluster; its fingerprint is {}",
                rotated.recovery_key_id
            );
            eprintln!("earlier backups still need the previous key");
            eprintln!(
                "warning: the previous key still opens the cluster key in those backups; if it may be \
                 known to others, also run: antiphon key rotate"
            );
        }
        ClusterBackupCommand::Resume { yes, conn } => {
            let conn = CliConnection::from_args(&conn)?;
            let question =
                "Send pending replies and webhooks, and start fetching the channels' messages?";
            terminal.confirm_if_interactive(question, yes)?;
            let resumed = conn.client.call(api::ResumeOutboundRequest::default()).await?;
            match conn.output {
                OutputFormat::Json => json::print("ResumeOutboundResponse", &resumed)?,
                OutputFormat::Table => {
                    eprintln!("channels, webhooks and scheduled backups are running")
                }
            }
            warn_about_absent_writers(&conn).await?;
        }
    }
    Ok(Exit::Ok)
}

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

/// Overwrites the settings that the arguments specify.
fn merge(settings: &mut api::BackupSettings, args: BackupConfigureArgs) -> Result<(), CliError> {
    settings.interval_ms = args.every.unwrap_or(settings.interval_ms);
    settings.keep_last = args.keep_last.unwrap_or(settings.keep_last);
    settings.keep_daily = args.keep_daily.unwrap_or(settings.keep_daily);
    settings.encrypt = args.encrypt.unwrap_or(settings.encrypt);
    let Some(url) = args.to else {
        return match args.s3.destination("") == api::Destination::default() {
            true => Ok(()),
            false => Err(CliError::usage("the settings of a destination need --to")),
        };
    };
    let destination = Some(api::Destination {
        node: args.node.unwrap_or_default(),
        shared: args.shared,
        sites: args.sites,
        access_key_id: args.access_key_id.unwrap_or_default(),
        secret: args.secret.unwrap_or_default(),
        ..args.s3.destination(&url)
    });
    match args.cell {
        None => settings.destination = destination,
        Some(cell) => {
            settings.cells.retain(|known| known.cell != cell);
            settings
                .cells
                .extend((!url.is_empty()).then_some(api::CellDestination { cell, destination }));
        }
    }
    Ok(())
}

async fn configure(args: BackupConfigureArgs) -> Result<(), CliError> {
    let conn = CliConnection::from_args(&args.conn)?;
    let read = || conn.client.call(api::GetBackupSettingsRequest {});
    let mut current = read().await?;
    let mut settings = current.settings.clone().unwrap_or_default();
    let has_new_destination = args.to.as_ref().is_some_and(|url| !url.is_empty());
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
    }
    warn_if_paused(&current);
    Ok(())
}

/// Warns if the latest finished backup has failed, is damaged or lacks data. `backups` is ordered
/// from newest to oldest.
pub fn warn_if_failing(backups: &[api::Backup]) {
    let latest = backups.iter().find(|backup| backup.state() != BackupState::Running);
    if let Some(latest) = latest.filter(|backup| !backup.error.is_empty()) {
        let id = &latest.backup_id;
        let error = &latest.error;
        eprintln!("warning: the latest backup, {id}, has a problem: {error}");
    }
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

fn settings_table(current: &api::GetBackupSettingsResponse) -> String {
    let describe = |destination: &Option<api::Destination>| match destination {
        None => "none; set one with --to".to_owned(),
        Some(destination) if destination.node.is_empty() => {
            format!("{} {}", destination.url, destination.endpoint)
        }
        Some(destination) => format!("{} on {}", destination.url, destination.node),
    };
    let settings = current.settings.clone().unwrap_or_default();
    let mut table = new_table(&["SETTING", "VALUE"]);
    table.add_row(["destination", &describe(&settings.destination)]);
    for cell in &settings.cells {
        table.add_row([format!("destination of {}", cell.cell), describe(&cell.destination)]);
    }
    let schedule = match settings.interval_ms {
        0 => "off".to_owned(),
        ms if ms % 3_600_000 == 0 => format!("every {} h", ms / 3_600_000),
        ms => format!("every {} min", ms / 60_000),
    };
    if settings.destination.is_some() {
        table.add_row(["schedule", &schedule]);
        table.add_row(["next (UTC)", &format_timestamp(current.next_wall_ms)]);
        table.add_row(["keep last", &settings.keep_last.to_string()]);
        table.add_row(["keep daily", &settings.keep_daily.to_string()]);
        table.add_row(["encrypt", &settings.encrypt.to_string()]);
    }
    table.add_row(["recovery key", &current.recovery_key_id]);
    render_table(&table)
}

/// Waits until a backup is neither running nor being verified, and returns it.
async fn wait_for(conn: &CliConnection, backup_id: &str) -> Result<api::Backup, CliError> {
    loop {
        let listed = conn.client.call(api::ListBackupsRequest {}).await?.backups;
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

async fn create(
    conn: &CliConnection,
    request: api::CreateBackupRequest,
    no_wait: bool,
) -> Result<Exit, CliError> {
    let started = conn.client.call(request).await?;
    let backup = match no_wait {
        true => api::Backup {
            backup_id: started.backup_id,
            state: BackupState::Running.into(),
            ..api::Backup::default()
        },
        false => wait_for(conn, &started.backup_id).await?,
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
    if !no_wait {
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
    print_verified(&backup, conn.output)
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
