//! `antiphon user`: manages staff users, their passwords and their second factors.
//!
//! A password is never a command-line argument, because other users of the machine could see it.

use std::io::IsTerminal as _;

use auth::v1;
use clap::{Args, ValueEnum};
use client::api::Role;

use crate::command::{Command, command, group, printed, standalone, with_args};
use crate::support::args::ConnectionArgs;
use crate::support::connection::{CliConnection, is_local_link};
use crate::support::contexts::Token;
use crate::support::error::{CliError, Exit};
use crate::support::labels::enum_label;
use crate::support::table::{new_table, or_dash, render_table};
use crate::support::terminal::read_line;
use crate::support::{OutputFormat, json};

pub(crate) const COMMAND: Command = group("user")
    .about("Manage staff users, their passwords and their second factors.")
    .subcommands(&[
        command("invite", &with_args(invite)),
        command("link", &with_args(link)),
        command("update", &with_args(update)),
        command("add", &standalone(add)),
        LIST,
        command("disable", &with_args(disable)),
        command("enable", &with_args(enable)),
        command("set-role", &standalone(set_role)),
        command("reset-password", &standalone(reset_password)),
        CHANGE_PASSWORD,
        TOTP,
    ]);

const LIST: Command =
    command("list", &printed::<v1::ListUsersRequest>(print_list)).about("List the users.");

const CHANGE_PASSWORD: Command =
    command("change-password", &with_args(async |conn, ()| change_password(conn).await)).about(
        "Change your own password and revoke your other tokens.\n\n\
         Without a terminal, reads the current and the new password from two lines of standard \
         input.",
    );

const TOTP: Command = group("totp")
    .about("Manage the second factor: time-based one-time passwords (TOTP).")
    .subcommands(&[
        ENROLL,
        command("reset", &with_args(reset_totp)),
        command("require", &with_args(require_totp)),
    ]);

const ENROLL: Command = command("enroll", &with_args(async |conn, ()| enroll_totp(conn).await))
    .about(
        "Add an authenticator app to your own account.\n\n\
         Asks for your password, prints a secret for the app, and asks for the app's first \
         code.",
    );

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum RoleArg {
    /// Handles conversations.
    Agent,
    /// Monitors and manages queues, agents and conversations.
    Supervisor,
    /// May do everything.
    Admin,
}

/// What a user may do.
#[derive(Args)]
struct RightsArgs {
    /// The user's role.
    #[arg(long, value_enum)]
    role: RoleArg,
    /// Agent in the routing configuration that the user works as. For the agent role, defaults to
    /// the user name.
    #[arg(long)]
    agent: Option<String>,
    /// Limit a supervisor to this site. Can be repeated.
    #[arg(long = "site", value_name = "SITE")]
    sites: Vec<String>,
    /// Limit a supervisor to this queue. Can be repeated.
    #[arg(long = "queue", value_name = "QUEUE")]
    queues: Vec<String>,
}

/// Where a new password comes from.
#[derive(Args)]
struct PasswordArgs {
    /// Read the password from the first line of standard input.
    #[arg(long)]
    password_stdin: bool,
    /// Generate a password and print it once.
    #[arg(long, conflicts_with = "password_stdin")]
    generate_password: bool,
}

fn parse_token(text: &str) -> Result<Token, std::convert::Infallible> {
    Ok(Token(text.to_owned()))
}

/// Add people by their email addresses, and print the link with which each chooses a password.
///
/// Each person who answers customers also becomes an agent in the routing configuration. If a mailbox
/// is connected, the links are mailed too. A link works once, for 7 days.
#[derive(Args)]
struct InviteArgs {
    /// Up to 50 email addresses.
    #[arg(required = true, value_name = "EMAIL")]
    emails: Vec<String>,
    /// Their role.
    #[arg(long, value_enum, default_value = "agent")]
    role: RoleArg,
    /// Let a supervisor or an admin answer customers too.
    #[arg(long)]
    answers: bool,
    /// Give them the skills and languages of this queue. Can be repeated.
    #[arg(long = "join", value_name = "QUEUE")]
    join_queues: Vec<String>,
    /// Site at which they work. Defaults to the site of the node that is called.
    #[arg(long = "works-at", value_name = "SITE")]
    works_at: Option<String>,
    /// Language of the mail.
    #[arg(long, default_value = "en", value_name = "TAG")]
    language: String,
}

async fn invite(conn: &CliConnection, args: InviteArgs) -> Result<Exit, CliError> {
    let invitee = |email| v1::Invitee { email, ..Default::default() };
    let request = v1::InviteUsersRequest {
        request_id: String::new(),
        people: args.emails.into_iter().map(invitee).collect(),
        role: role(args.role).into(),
        answers: args.answers,
        join_queues: args.join_queues,
        site: args.works_at.unwrap_or_default(),
        language: args.language,
    };
    conn.show(request, print_invitations).await
}

/// Says so if no one else can open `link`.
fn warn_if_local(link: &v1::PasswordLink) {
    if is_local_link(&link.url) {
        eprintln!("links open only on the server itself, because it has no public address");
        eprintln!("to set one, run: antiphon cluster address set https://support.example.com");
    }
}

fn print_invitations(response: v1::InviteUsersResponse) {
    if let Some(link) = response.invitations.iter().find_map(|invited| invited.link.as_ref()) {
        warn_if_local(link);
    }
    let mut table = new_table(&["NAME", "EMAIL", "STATE", "LINK"]);
    for invitation in response.invitations {
        let user = invitation.user.unwrap_or_default();
        let state = match &invitation.link {
            None => "can sign in",
            Some(link) if link.emailed => "emailed",
            Some(_) => "send the link",
        };
        let url = invitation.link.unwrap_or_default().url;
        table.add_row([user.name, or_dash(&user.email), state.to_owned(), or_dash(&url)]);
    }
    out!("{}", render_table(&table));
}

/// Print a link with which a user chooses a new password.
///
/// The link works once, for 24 hours, or for 7 days if the user has no password yet. A second factor
/// stays required.
#[derive(Args)]
struct LinkArgs {
    /// Its name.
    name: String,
    /// Also mail the link to the user.
    #[arg(long)]
    email: bool,
    /// Language of the mail.
    #[arg(long, default_value = "en", value_name = "TAG")]
    language: String,
}

async fn link(conn: &CliConnection, args: LinkArgs) -> Result<Exit, CliError> {
    let request = v1::CreatePasswordLinkRequest {
        request_id: String::new(),
        name: args.name,
        send_email: args.email,
        language: args.language,
    };
    let wants_mail = args.email;
    let print = move |response: v1::CreatePasswordLinkResponse| {
        let link = response.link.unwrap_or_default();
        if wants_mail && !link.emailed {
            eprintln!(
                "no mail was sent, because the user has no address, has changed it themselves, or no \
                 mailbox sends staff mail"
            );
            eprintln!("to choose a mailbox, run: antiphon channel staff-mail ACCOUNT");
        }
        warn_if_local(&link);
        outln!("{}", link.url);
    };
    conn.show(request, print).await
}

/// Change a person, and keep their agent in the routing configuration in step.
#[derive(Args)]
struct UpdateArgs {
    /// Its name.
    name: String,
    /// Name for display.
    #[arg(long, value_name = "TEXT")]
    display_name: Option<String>,
    /// Email address.
    #[arg(long)]
    email: Option<String>,
    /// New role. It removes a supervisor's limits, which `set-role` sets.
    #[arg(long, value_enum)]
    role: Option<RoleArg>,
    /// Whether a supervisor or an admin answers customers.
    #[arg(long, value_name = "BOOL")]
    answers: Option<bool>,
    /// Give the agent the skills and languages of this queue. Can be repeated.
    #[arg(long = "join", value_name = "QUEUE")]
    join_queues: Vec<String>,
    /// Take the agent out of this queue. Can be repeated.
    #[arg(long = "leave", value_name = "QUEUE")]
    leave_queues: Vec<String>,
    /// Site at which the agent works.
    #[arg(long = "works-at", value_name = "SITE")]
    works_at: Option<String>,
}

async fn update(conn: &CliConnection, args: UpdateArgs) -> Result<(), CliError> {
    let request = v1::UpdateUserRequest {
        name: args.name,
        display_name: args.display_name.unwrap_or_default(),
        email: args.email.unwrap_or_default(),
        role: args.role.map_or(Role::Unspecified, role).into(),
        answers: args.answers,
        join_queues: args.join_queues,
        leave_queues: args.leave_queues,
        site: args.works_at.unwrap_or_default(),
        ..Default::default()
    };
    let v1::UpdateUserResponse { user, unconfirmed_nodes } = conn.client.call(request).await?;
    warn_of_suspended_keys(user.as_ref().filter(|user| user.role() != Role::Admin));
    report_removal(conn, user, "updated", None, &unconfirmed_nodes)
}

/// Add a user who signs in with a password, and their agent if it is missing.
///
/// Prompts for the password. Without a terminal or --password-stdin, generates one and prints it
/// once.
#[derive(Args)]
struct AddArgs {
    /// Its name.
    name: String,
    #[command(flatten)]
    conn: ConnectionArgs,
    #[command(flatten)]
    rights: RightsArgs,
    #[command(flatten)]
    password: PasswordArgs,
    /// Name for display.
    #[arg(long, value_name = "TEXT")]
    display_name: Option<String>,
    /// Create the first admin with the token that `antiphon init` printed. Needs no sign-in.
    #[arg(long, value_name = "TOKEN", value_parser = parse_token, conflicts_with_all = ["agent", "sites", "queues"])]
    setup_token: Option<Token>,
}

async fn add(args: AddArgs) -> Result<(), CliError> {
    if args.setup_token.is_some() && args.rights.role != RoleArg::Admin {
        return Err(CliError::usage("--setup-token creates an admin")
            .with_hint("the same command with --role admin"));
    }
    let conn = CliConnection::from_args(&args.conn)?;
    let (password, generated) = new_password(&args.password)?;
    let name = args.name;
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
    if let Some(user) = user.as_ref().filter(|user| !user.agent.is_empty()) {
        add_agent(&conn, user.name.clone()).await;
    }
    report(&conn, user, "added", generated)
}

/// Creates a new user's agent. A failure only warns, because the password must still be printed.
async fn add_agent(conn: &CliConnection, name: String) {
    let request = v1::UpdateUserRequest { name, answers: Some(true), ..Default::default() };
    if let Err(error) = conn.client.call(request).await {
        eprintln!("warning: the user's agent was not added: {}", error.message);
    }
}

fn print_list(all: v1::ListUsersResponse) {
    let mut table = new_table(&["NAME", "ROLE", "AGENT", "SITES", "QUEUES", "SIGN-IN", "STATE"]);
    for user in &all.users {
        let method = match (user.sso, user.totp) {
            _ if user.pending => "none yet",
            (true, _) => "sso",
            (false, true) => "password+totp",
            (false, false) => "password",
        };
        table.add_row([
            user.name.clone(),
            enum_label(user.role()),
            or_dash(&user.agent),
            or_dash(&user.sites.join(",")),
            or_dash(&user.queues.join(",")),
            method.to_owned(),
            if user.disabled { "disabled" } else { "enabled" }.to_owned(),
        ]);
    }
    out!("{}", render_table(&table));
}

/// Replace a user's role and limits. They keep their agent, unless --agent names another.
#[derive(Args)]
struct SetRoleArgs {
    /// Its name.
    name: String,
    #[command(flatten)]
    conn: ConnectionArgs,
    #[command(flatten)]
    rights: RightsArgs,
}

async fn set_role(args: SetRoleArgs) -> Result<(), CliError> {
    let conn = CliConnection::from_args(&args.conn)?;
    let request = v1::UpdateUserRequest {
        name: args.name,
        role: role(args.rights.role).into(),
        agent: args.rights.agent.unwrap_or_default(),
        sites: args.rights.sites,
        queues: args.rights.queues,
        ..Default::default()
    };
    let v1::UpdateUserResponse { user, unconfirmed_nodes } = conn.client.call(request).await?;
    warn_of_suspended_keys(user.as_ref().filter(|user| user.role() != Role::Admin));
    report_removal(&conn, user, "set the role of", None, &unconfirmed_nodes)
}

/// Set a user's password, revoke their tokens and suspend their API keys.
#[derive(Args)]
struct ResetPasswordArgs {
    /// Its name.
    name: String,
    #[command(flatten)]
    conn: ConnectionArgs,
    #[command(flatten)]
    password: PasswordArgs,
}

async fn reset_password(args: ResetPasswordArgs) -> Result<(), CliError> {
    let conn = CliConnection::from_args(&args.conn)?;
    let (password, generated) = new_password(&args.password)?;
    let request = v1::ResetPasswordRequest { name: args.name, password, ..Default::default() };
    let reset = conn.client.call(request).await?;
    warn_of_suspended_keys(reset.user.as_ref());
    if let Some(user) = reset.user.as_ref().filter(|user| user.totp) {
        let name = &user.name;
        eprintln!("the second factor stays; to remove it, run: antiphon user totp reset {name}");
    }
    report_removal(&conn, reset.user, "reset the password of", generated, &reset.unconfirmed_nodes)
}

fn warn_of_suspended_keys(user: Option<&v1::User>) {
    for key in user.iter().flat_map(|user| &user.api_keys) {
        eprintln!("API key {key} is suspended; if you know it, run: antiphon api-key resume {key}");
    }
}

pub(crate) fn warn_of_unconfirmed(nodes: &[String]) {
    if !nodes.is_empty() {
        eprintln!("warning: these nodes have not confirmed the change: {}", nodes.join(", "));
        eprintln!("they may honor the earlier access for now; for the cause, run: antiphon status");
    }
}

async fn change_password(conn: &CliConnection) -> Result<Exit, CliError> {
    let request = v1::ChangePasswordRequest {
        current_password: read_hidden("Current password: ")?,
        new_password: read_new_password()?,
        ..Default::default()
    };
    conn.submit(request, "changed your password and revoked your other tokens").await
}

async fn enroll_totp(conn: &CliConnection) -> Result<(), CliError> {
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
    report_removal(conn, user, action, generated, &[])
}

/// Like [`report`], for a change that takes access away, and that some nodes may not have confirmed.
fn report_removal(
    conn: &CliConnection,
    user: Option<v1::User>,
    action: &str,
    generated: Option<String>,
    unconfirmed_nodes: &[String],
) -> Result<(), CliError> {
    warn_of_unconfirmed(unconfirmed_nodes);
    let user = user.unwrap_or_default();
    if conn.output == OutputFormat::Json {
        let mut value = serde_json::json!({"user": json::to_value("User", &user)?});
        if let Some(password) = generated {
            value["password"] = password.into();
        }
        if !unconfirmed_nodes.is_empty() {
            value["unconfirmedNodes"] = unconfirmed_nodes.into();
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
    if std::io::stdin().is_terminal() {
        Ok(rpassword::prompt_password(prompt)?)
    } else {
        Ok(read_line()?)
    }
}

/// Disable a user, revoke their tokens, and remove their agent from the routing configuration.
///
/// What they wrote is kept, and `enable` brings them back.
#[derive(Args)]
struct DisableArgs {
    /// Its name.
    name: String,
}

async fn disable(conn: &CliConnection, args: DisableArgs) -> Result<(), CliError> {
    let request = v1::DisableUserRequest { name: args.name, ..Default::default() };
    let response = conn.client.call(request).await?;
    if !response.agent_problem.is_empty() {
        eprintln!("warning: the agent was not removed: {}", response.agent_problem);
    }
    warn_of_suspended_keys(response.user.as_ref());
    report_removal(conn, response.user, "disabled", None, &response.unconfirmed_nodes)
}

/// Let a disabled user sign in again, and restore their agent.
#[derive(Args)]
struct EnableArgs {
    /// Its name.
    name: String,
}

async fn enable(conn: &CliConnection, args: EnableArgs) -> Result<(), CliError> {
    let request = v1::EnableUserRequest { name: args.name, ..Default::default() };
    report(conn, conn.client.call(request).await?.user, "enabled", None)
}

/// Remove a user's second factor and revoke their tokens.
#[derive(Args)]
struct ResetArgs {
    /// Its name.
    name: String,
}

async fn reset_totp(conn: &CliConnection, args: ResetArgs) -> Result<(), CliError> {
    let request = v1::ResetTotpRequest { name: args.name, ..Default::default() };
    let reset = conn.client.call(request).await?;
    report_removal(conn, reset.user, "removed the second factor of", None, &reset.unconfirmed_nodes)
}

/// Show or replace the roles that need a second factor.
///
/// Users of these roles who have none are signed out, and enroll one when they sign in.
#[derive(Args)]
struct RequireArgs {
    /// A role that needs a second factor. Can be repeated.
    #[arg(long = "role", value_enum, value_name = "ROLE")]
    roles: Vec<RoleArg>,
    /// Require it of no role.
    #[arg(long, conflicts_with = "roles")]
    none: bool,
}

async fn require_totp(conn: &CliConnection, args: RequireArgs) -> Result<Exit, CliError> {
    if args.roles.is_empty() && !args.none {
        return conn.show(v1::GetSignInPolicyRequest {}, print_policy).await;
    }
    let request = v1::SetSignInPolicyRequest {
        request_id: String::new(),
        second_factor_roles: args.roles.into_iter().map(|given| i32::from(role(given))).collect(),
        revision: conn.client.call(v1::GetSignInPolicyRequest {}).await?.revision,
    };
    conn.submit(request, "set the roles that need a second factor").await
}

fn print_policy(policy: v1::GetSignInPolicyResponse) {
    let roles = Vec::from_iter(policy.second_factor_roles().map(enum_label));
    outln!("{}", or_dash(&roles.join(",")));
}
