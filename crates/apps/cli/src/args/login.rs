//! Arguments of the commands that manage the CLI's own credentials.

use clap::{Args, Subcommand};
use cli_services::support::OutputFormat;
use cli_services::support::args::{AddrArgs, ConnectionArgs};

#[derive(Debug, Args)]
pub struct LoginArgs {
    /// Address of the cluster, such as `https://support.example.com`. It takes the place of `--addr`.
    #[arg(value_name = "URL")]
    pub url: Option<String>,
    /// User name. Defaults to the context's last user, or is prompted for.
    #[arg(long, value_name = "NAME")]
    pub user: Option<String>,
    /// Read the password from the first line of standard input instead of prompting for it.
    #[arg(long)]
    pub password_stdin: bool,
    /// Current one-time code, if the user has enrolled a second factor.
    #[arg(long, value_name = "CODE")]
    pub totp: Option<String>,
    /// Sign in with the cluster's OpenID Connect provider, in a browser on this machine.
    #[arg(long, conflicts_with_all = ["user", "password_stdin", "totp"])]
    pub sso: bool,
    /// Port of the redirect URI `http://127.0.0.1:PORT/callback`, which must be registered with the
    /// provider.
    #[arg(long, default_value_t = 7499, requires = "sso", value_name = "PORT")]
    pub sso_port: u16,
    #[command(flatten)]
    pub nodes: AddrArgs,
}

#[derive(Debug, Args)]
pub struct LogoutArgs {
    /// Context to sign out of instead of the current one.
    #[arg(long, env = "ANTIPHON_CONTEXT", value_name = "NAME")]
    pub context: Option<String>,
}

#[derive(Debug, Args)]
pub struct WhoamiArgs {
    #[command(flatten)]
    pub conn: ConnectionArgs,
}

#[derive(Debug, Args)]
pub struct ContextArgs {
    #[command(subcommand)]
    pub command: ContextCommand,
}

#[derive(Debug, Subcommand)]
pub enum ContextCommand {
    /// List the saved contexts.
    List {
        /// Output format.
        #[arg(long, value_enum, default_value_t)]
        output: OutputFormat,
    },
    /// Make a context the current one.
    Use {
        /// Context name.
        name: String,
    },
    /// Delete a context from this machine. To also end its session, run `antiphon logout` first.
    Remove {
        /// Context name.
        name: String,
    },
}
