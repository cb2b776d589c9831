//! Arguments of the commands that manage users, API keys and secrets.

use clap::builder::PossibleValuesParser;
use clap::{Args, Subcommand, ValueEnum};
use cli_core::args::ConnectionArgs;
use cli_core::contexts::Token;

/// Arguments of `antiphon user`.
#[derive(Debug, Args)]
pub struct UserArgs {
    #[command(subcommand)]
    pub(crate) command: UserCommand,
}

#[derive(Debug, Subcommand)]
pub enum UserCommand {
    /// Add a user who signs in with a password.
    ///
    /// Prompts for the password. Without a terminal or --password-stdin, generates one and prints it
    /// once.
    Add(UserAddArgs),
    /// List the users.
    List(ConnectionArgs),
    /// Disable a user, revoke their tokens and end their open streams.
    Disable(NameArgs),
    /// Let a disabled user sign in again.
    Enable(NameArgs),
    /// Replace a user's role, agent and limits.
    SetRole {
        #[command(flatten)]
        user: NameArgs,
        #[command(flatten)]
        rights: RightsArgs,
    },
    /// Set a user's password and revoke their tokens.
    ResetPassword {
        #[command(flatten)]
        user: NameArgs,
        #[command(flatten)]
        password: PasswordArgs,
    },
    /// Change your own password and revoke your other tokens.
    ///
    /// Without a terminal, reads the current and the new password from two lines of standard input.
    ChangePassword(ConnectionArgs),
    /// Manage the second factor: time-based one-time passwords (TOTP).
    #[command(subcommand)]
    Totp(TotpCommand),
}

#[derive(Debug, Subcommand)]
pub enum TotpCommand {
    /// Add an authenticator app to your own account.
    ///
    /// Asks for your password, prints a secret for the app, and asks for the app's first code.
    Enroll(ConnectionArgs),
    /// Remove a user's second factor and revoke their tokens.
    Reset(NameArgs),
}

/// Selects a user, an API key or a secret.
#[derive(Debug, Args)]
pub struct NameArgs {
    /// Its name.
    pub name: String,
    #[command(flatten)]
    pub conn: ConnectionArgs,
}

#[derive(Debug, Args)]
pub struct UserAddArgs {
    #[command(flatten)]
    pub user: NameArgs,
    #[command(flatten)]
    pub rights: RightsArgs,
    #[command(flatten)]
    pub password: PasswordArgs,
    /// Name for display.
    #[arg(long, value_name = "TEXT")]
    pub display_name: Option<String>,
    /// Create the first admin with the token that `antiphon init` printed. Needs no sign-in.
    #[arg(long, value_name = "TOKEN", value_parser = parse_token, conflicts_with_all = ["agent", "sites", "queues"])]
    pub setup_token: Option<Token>,
}

fn parse_token(text: &str) -> Result<Token, std::convert::Infallible> {
    Ok(Token(text.to_owned()))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum RoleArg {
    /// Handles conversations.
    Agent,
    /// Monitors and manages queues, agents and conversations.
    Supervisor,
    /// May do everything.
    Admin,
}

/// What a user may do.
#[derive(Debug, Args)]
pub struct RightsArgs {
    /// The user's role.
    #[arg(long, value_enum)]
    pub role: RoleArg,
    /// Agent in the routing configuration that the user works as. For the agent role, defaults to
    /// the user name.
    #[arg(long)]
    pub agent: Option<String>,
    /// Limit a supervisor to this site. Can be repeated.
    #[arg(long = "site", value_name = "SITE")]
    pub sites: Vec<String>,
    /// Limit a supervisor to this queue. Can be repeated.
    #[arg(long = "queue", value_name = "QUEUE")]
    pub queues: Vec<String>,
}

/// Where a new password comes from.
#[derive(Debug, Args)]
pub struct PasswordArgs {
    /// Read the password from the first line of standard input.
    #[arg(long)]
    pub password_stdin: bool,
    /// Generate a password and print it once.
    #[arg(long, conflicts_with = "password_stdin")]
    pub generate_password: bool,
}

/// Arguments of `antiphon api-key`.
#[derive(Debug, Args)]
pub struct ApiKeyArgs {
    #[command(subcommand)]
    pub(crate) command: ApiKeyCommand,
}

#[derive(Debug, Subcommand)]
pub enum ApiKeyCommand {
    /// Create an API key and print it. It cannot be shown again.
    Create {
        #[command(flatten)]
        key: NameArgs,
        /// What the key may do. Can be repeated or comma-separated.
        #[arg(long = "scope", value_name = "SCOPE", required = true, value_delimiter = ',', value_parser = PossibleValuesParser::new(auth::SCOPES))]
        scopes: Vec<String>,
        /// Number of days until the key expires. By default, it never expires.
        #[arg(long, value_parser = clap::value_parser!(u64).range(1..=3_650))]
        days: Option<u64>,
    },
    /// List the API keys.
    List(ConnectionArgs),
    /// Revoke an API key and end its open streams.
    Revoke(NameArgs),
}

/// Arguments of `antiphon secret`.
#[derive(Debug, Args)]
pub struct SecretArgs {
    #[command(subcommand)]
    pub(crate) command: SecretCommand,
}

#[derive(Debug, Subcommand)]
pub enum SecretCommand {
    /// Create or replace a secret. Reads the value from standard input, without a final line break.
    Set(NameArgs),
    /// List the names of the secrets. Values cannot be read back.
    List(ConnectionArgs),
    /// Delete a secret.
    Delete(NameArgs),
}
