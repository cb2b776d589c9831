//! `antiphon cluster profile`: changes the cluster's timing profile.

use cli_services::support::connection::CliConnection;
use cli_services::support::error::{CliError, Exit};
use proto_api::v1::SetTimingProfileRequest;

use crate::args::ProfileCommand;

/// Runs `antiphon cluster profile`.
pub async fn run(command: ProfileCommand) -> Result<Exit, CliError> {
    let ProfileCommand::Set { profile, conn } = command;
    let conn = CliConnection::from_args(&conn)?;
    let request = SetTimingProfileRequest {
        profile: profile.as_str().to_owned(),
        ..SetTimingProfileRequest::default()
    };
    conn.show(request, |done| eprintln!("the cluster uses timing profile {}", done.profile)).await
}
