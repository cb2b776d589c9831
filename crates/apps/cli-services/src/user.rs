//! `antiphon user`: manages staff users, their passwords and their second factors.
//!
//! A password is never a command-line argument, because other users of the machine could see it.

use std::io::IsTerminal as _;

use auth::v1;
use cli_core::OutputFormat;
use cli_core::args::ConnectionArgs;
use cli_core::connection::CliConnection;
use cli_core::error::{CliError, Exit};
use cli_core::json;
use cli_core::table::{new_table, or_dash, render_table};
use client::api::Role;

use crate::args::{
    NameArgs, PasswordArgs, RightsArgs, RoleArg, TotpCommand, UserAddArgs, UserArgs, UserCommand,
};

/// Runs `antiphon user`.
pub async fn run(args: UserArgs) -> Result<Exit, CliError> {
    match args.command {
        UserCommand::Add(args) => add(args).await?,
        UserCommand::List(conn) => list(&conn).await?,
        UserCommand::Disable(NameArgs { name, conn }) => {
            let conn = CliConnection::from_args(&conn)?;
            let request = v1::DisableUserRequest { name, ..Default::default() };
            report(&conn, conn.client.call(request).await?.user, "disabled", None)?;
        }
        UserCommand::Enable(NameArgs { name, conn }) => {
            let conn = CliConnection::from_args(&conn)?;
            let request = v1::EnableUserRequest { name, ..Default::default() };
            report(&conn, conn.client.call(request).await?.user, "enabled", None)?;
        }
        UserCommand::SetRole { user, rights } => set_role(user, rights).await?,
        UserCommand::ResetPassword { user, password } => reset_password(user, &password).await?,
        UserCommand::ChangePassword(conn) => change_password(&conn).await?,
        UserCommand::Totp(TotpCommand::Enroll(conn)) => enroll_totp(&conn).await?,
        UserCommand::Totp(TotpCommand::Reset(NameArgs { name, conn })) => {
            let conn = CliConnection::from_args(&conn)?;
            let request = v1::ResetTotpRequest { name, ..Default::default() };
            let user = conn.client.call(request).await?.user;
            report(&conn, user, "removed the second factor of", None)?;
        }
    }
    Ok(Exit::Ok)
}

async fn add(args: UserAddArgs) -> Result<(), CliError> {
    if args.setup_token.is_some() && args.rights.role != RoleArg::Admin {
        return Err(CliError::usage("--setup-token creates an admin")
            .with_hint("the same command with --role admin"));
    }
    let conn = CliConnection::from_args(&args.user.conn)?;
    let (password, generated) = new_password(&args.password)?;
    let name = args.user.name;
    let display_name = args.display_name.unwrap_or_default();
    let user = match args.setup_token {
        Some(token) => {
            let request = v1::CreateFirstAdminRequest {
                setup_token: token.0,
                name,
                password,
                display_name,
                ..Default::default()
            };
            conn.client.call(request).await?.user
        }
        None => {
            let request = v1::AddUserRequest {
                name,
                role: role(args.rights.role).into(),
                password,
                display_name,
                agent: args.rights.agent.unwrap_or_default(),
                sites: args.rights.sites,
                queues: args.rights.queues,
                ..Default::default()
            };
            conn.client.call(request).await?.user
        }
    };
    report(&conn, user, "added", generated)
}

async fn list(args: &ConnectionArgs) -> Result<(), CliError> {
    let conn = CliConnection::from_args(args)?;
    let mut all = v1::ListUsersResponse::default();
    loop {
        let request = v1::ListUsersRequest { page_token: all.next_page_token };
        let page = conn.client.call(request).await?;
        all.users.extend(page.users);
        all.next_page_token = page.next_page_token;
        if all.next_page_token.is_empty() {
            break;
        }
    }
    if conn.output == OutputFormat::Json {
        return json::print("ListUsersResponse", &all);
    }
    let mut table = new_table(&["NAME", "ROLE", "AGENT", "SITES", "QUEUES", "SIGN-IN", "STATE"]);
    for user in &all.users {
        let method = match (user.sso, user.totp) {
            (true, _) => "sso",
            (false, true) => "password+totp",
            (false, false) => "password",
        };
        table.add_row([
            user.name.clone(),
            user.role().as_str_name().trim_start_matches("ROLE_").to_lowercase(),
            or_dash(&user.agent),
            or_dash(&user.sites.join(",")),
            or_dash(&user.queues.join(",")),
            method.to_owned(),
            if user.disabled { "disabled" } else { "enabled" }.to_owned(),
        ]);
    }
    out!("{}", render_table(&table));
    Ok(())
}

async fn set_role(user: NameArgs, rights: RightsArgs) -> Result<(), CliError> {
    let conn = CliConnection::from_args(&user.conn)?;
    let request = v1::SetUserRoleRequest {
        name: user.name,
        role: role(rights.role).into(),
        agent: rights.agent.unwrap_or_default(),
        sites: rights.sites,
        queues: rights.queues,
        ..Default::default()
    };
    report(&conn, conn.client.call(request).await?.user, "set the role of", None)
}

async fn reset_password(user: NameArgs, source: &PasswordArgs) -> Result<(), CliError> {
    let conn = CliConnection::from_args(&user.conn)?;
    let (password, generated) = new_password(source)?;
    let request = v1::ResetPasswordRequest { name: user.name, password, ..Default::default() };
    let user = conn.client.call(request).await?.user;
    report(&conn, user, "reset the password of", generated)
}

async fn change_password(args: &ConnectionArgs) -> Result<(), CliError> {
    let conn = CliConnection::from_args(args)?;
    let request = v1::ChangePasswordRequest {
        current_password: read_hidden("Current password: ")?,
        new_password: read_new_password()?,
        ..Default::default()
    };
    let changed = conn.client.call(request).await?;
    match conn.output {
        OutputFormat::Json => json::print("ChangePasswordResponse", &changed)?,
        OutputFormat::Table => eprintln!("changed your password and revoked your other tokens"),
    }
    Ok(())
}

async fn enroll_totp(args: &ConnectionArgs) -> Result<(), CliError> {
    let conn = CliConnection::from_args(args)?;
    let request =
        v1::EnrollTotpRequest { password: read_hidden("Password: ")?, ..Default::default() };
    let enrollment = conn.client.call(request).await?;
    eprintln!("add this secret or URI to your authenticator app:");
    match conn.output {
        OutputFormat::Json => json::print_line("EnrollTotpResponse", &enrollment)?,
        OutputFormat::Table => out!("{}\n{}\n", enrollment.secret, enrollment.uri),
    }
    let request = v1::ConfirmTotpRequest {
        code: read_hidden("Code from the app: ")?.replace(' ', ""),
        ..Default::default()
    };
    conn.client.call(request).await?;
    eprintln!("signing in now requires a code");
    Ok(())
}

fn role(role: RoleArg) -> Role {
    match role {
        RoleArg::Agent => Role::Agent,
        RoleArg::Supervisor => Role::Supervisor,
        RoleArg::Admin => Role::Admin,
    }
}

/// Prints the result of a change. A generated password is the only text on stdout, or the field
/// `password` of the JSON output.
fn report(
    conn: &CliConnection,
    user: Option<v1::User>,
    action: &str,
    generated: Option<String>,
) -> Result<(), CliError> {
    let user = user.unwrap_or_default();
    if conn.output == OutputFormat::Json {
        let mut value = serde_json::json!({"user": json::to_value("User", &user)?});
        if let Some(password) = generated {
            value["password"] = password.into();
        }
        out!("{value:#}\n");
        return Ok(());
    }
    eprintln!("{action} user {}", user.name);
    if let Some(password) = generated {
        eprintln!("the generated password is shown only once:");
        outln!("{password}");
    }
    Ok(())
}

/// Returns a new password, and a copy of it if it was generated.
fn new_password(source: &PasswordArgs) -> Result<(String, Option<String>), CliError> {
    if source.password_stdin {
        return Ok((read_line()?, None));
    }
    if source.generate_password || !std::io::stdin().is_terminal() {
        let password = platform::Random::from_os().uuid();
        return Ok((password.clone(), Some(password)));
    }
    Ok((read_new_password()?, None))
}

/// Reads a new password, twice if the user types it.
fn read_new_password() -> Result<String, CliError> {
    let password = read_hidden("New password: ")?;
    if std::io::stdin().is_terminal() && read_hidden("Repeat it: ")? != password {
        return Err(CliError::new("the passwords differ; nothing was changed"));
    }
    Ok(password)
}

/// Prompts without echo on a terminal, and otherwise reads a line from stdin.
pub(crate) fn read_hidden(prompt: &str) -> Result<String, CliError> {
    match std::io::stdin().is_terminal() {
        true => Ok(rpassword::prompt_password(prompt)?),
        false => read_line(),
    }
}

fn read_line() -> Result<String, CliError> {
    let mut line = String::new();
    std::io::stdin().read_line(&mut line)?;
    Ok(line.trim_end_matches(['\r', '\n']).to_owned())
}
