//! `antiphon token join`, `list` and `revoke`.

use std::path::Path;

use admin::cluster_keys::v1::{
    CreateJoinTokenRequest, CreateJoinTokenResponse, ListJoinTokensRequest, RevokeJoinTokenRequest,
};
use cli_services::support::args::ConnectionArgs;
use cli_services::support::connection::CliConnection;
use cli_services::support::error::{CliError, Exit};
use cli_services::support::table::{new_table, render_table};
use cli_services::support::{OutputFormat, date, json};
use platform::real::Threads;
use server::JoinTokens;

use crate::args::{JoinTokenArgs, RevokeTokenArgs};

/// Prints a join token. Only the token goes to standard output, so that a script can capture it.
pub fn join_token(args: &JoinTokenArgs) -> Result<Exit, CliError> {
    let request = CreateJoinTokenRequest {
        site: args.site.clone(),
        ttl_ms: u64::try_from(args.ttl.as_millis()).unwrap_or(u64::MAX),
    };
    match &args.data {
        Some(dir) => print_token(args, &issue_from_directory(dir, &request)?),
        None => crate::run_as_client(async {
            let conn = CliConnection::from_args(&args.conn)?;
            print_token(args, &conn.client.call(request).await?)
        }),
    }
}

fn issue_from_directory(
    dir: &Path,
    request: &CreateJoinTokenRequest,
) -> Result<CreateJoinTokenResponse, CliError> {
    let production = server::production(Threads::default())?;
    let env = production.env();
    let expires_wall_ms = admin::cluster_keys::token_expiry(request, env.clock.now_ms())
        .map_err(|refused| CliError::usage(refused.message))?;
    let tokens = production.block_on(JoinTokens::load(&env, dir))?;
    Ok(CreateJoinTokenResponse {
        token: tokens.issue(&request.site, expires_wall_ms, &env.random),
        expires_wall_ms,
        token_id: String::new(),
    })
}

fn print_token(args: &JoinTokenArgs, created: &CreateJoinTokenResponse) -> Result<Exit, CliError> {
    if args.conn.output == OutputFormat::Json {
        json::print("CreateJoinTokenResponse", created)?;
        return Ok(Exit::Ok);
    }
    outln!("{}", created.token);
    let expires = date::format_timestamp(created.expires_wall_ms);
    eprintln!("the token admits one node, until {expires}");
    if !created.token_id.is_empty() {
        eprintln!("to end it earlier: antiphon token revoke {}", created.token_id);
    }
    eprintln!(
        "next, on the new machine: antiphon join HOST:PORT --site {} --token TOKEN",
        args.site
    );
    Ok(Exit::Ok)
}

/// Prints the join tokens that can still admit a node.
pub async fn list_tokens(args: &ConnectionArgs) -> Result<Exit, CliError> {
    let conn = CliConnection::from_args(args)?;
    conn.show_all(ListJoinTokensRequest::default(), |open| {
        let mut table = new_table(&["ID", "SITE", "CREATED BY", "EXPIRES"]);
        for token in open.tokens {
            let expires = date::format_timestamp(token.expires_wall_ms);
            table.add_row([token.token_id, token.site, token.created_by, expires]);
        }
        out!("{}", render_table(&table));
    })
    .await
}

/// Revokes a join token.
pub async fn revoke_token(args: &RevokeTokenArgs) -> Result<Exit, CliError> {
    let conn = CliConnection::from_args(&args.conn)?;
    let request = RevokeJoinTokenRequest { token_id: args.id.clone(), ..Default::default() };
    conn.submit(request, &format!("revoked join token {}", args.id)).await
}
