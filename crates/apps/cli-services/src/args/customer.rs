//! Arguments of `antiphon customer`.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use cli_core::args::{ConnectionArgs, IdempotencyArgs, parse_reason};

/// Arguments of `antiphon customer`.
#[derive(Debug, Args)]
pub struct CustomerArgs {
    #[command(subcommand)]
    pub(crate) command: CustomerCommand,
}

#[derive(Debug, Subcommand)]
pub enum CustomerCommand {
    /// Search profiles, or list those that changed most recently.
    List {
        /// The start of a word in the name, of an address, of the external ID or of a tag.
        query: Option<String>,
        /// Continue from the token that the previous page printed.
        #[arg(long, value_name = "TOKEN")]
        page_token: Option<String>,
        #[command(flatten)]
        conn: ConnectionArgs,
    },
    /// Show a profile with its conversations.
    Show {
        /// Profile ID, identity as `ACCOUNT:ADDRESS`, or conversation ID.
        customer: String,
        #[command(flatten)]
        conn: ConnectionArgs,
    },
    /// Create a profile and print its ID.
    Create {
        /// The customer's identities. The first one determines where the profile is stored.
        #[arg(required = true, value_name = "ACCOUNT:ADDRESS")]
        identities: Vec<IdentityArg>,
        /// Vouch that the identities are one person, so that conversations can move between them.
        #[arg(long)]
        verified: bool,
        #[command(flatten)]
        details: DetailsArgs,
        #[command(flatten)]
        idempotency: IdempotencyArgs,
        #[command(flatten)]
        conn: ConnectionArgs,
    },
    /// Change a profile's details. An empty value removes one.
    Update {
        /// Profile ID, identity as `ACCOUNT:ADDRESS`, or conversation ID.
        customer: String,
        #[command(flatten)]
        details: DetailsArgs,
        #[command(flatten)]
        conn: ConnectionArgs,
    },
    /// Add an identity to a profile.
    Link {
        /// Profile ID, identity as `ACCOUNT:ADDRESS`, or conversation ID.
        customer: String,
        /// The identity to add.
        #[arg(value_name = "ACCOUNT:ADDRESS")]
        identity: IdentityArg,
        /// Vouch that the identity is this customer's, so that conversations can move to it.
        #[arg(long)]
        verified: bool,
        #[command(flatten)]
        conn: ConnectionArgs,
    },
    /// Remove an identity from a profile.
    Unlink {
        /// The identity to remove.
        #[arg(value_name = "ACCOUNT:ADDRESS")]
        identity: IdentityArg,
        #[command(flatten)]
        conn: ConnectionArgs,
    },
    /// Send a one-time code to an identity, or confirm the code that the customer repeats.
    Verify {
        /// The identity to verify.
        #[arg(value_name = "ACCOUNT:ADDRESS")]
        identity: IdentityArg,
        /// The code that the customer gave. Without it, a code is sent.
        #[arg(long, requires = "conversation")]
        code: Option<String>,
        /// The conversation in which the customer gave the code.
        #[arg(long, requires = "code", value_name = "ID")]
        conversation: Option<String>,
        #[command(flatten)]
        conn: ConnectionArgs,
    },
    /// Merge one profile into another. This verifies no identity.
    Merge {
        /// The profile to merge: its ID, an identity or a conversation ID.
        customer: String,
        /// The profile that remains.
        #[arg(long, value_name = "CUSTOMER")]
        into: String,
        #[command(flatten)]
        conn: ConnectionArgs,
    },
    /// Restore a profile that was merged into another one.
    Unmerge {
        /// The ID of the merged profile, which `customer show` lists.
        id: String,
        #[command(flatten)]
        conn: ConnectionArgs,
    },
    /// Create or update profiles from a CSV file. If any row is invalid, nothing is imported.
    Import {
        /// The CSV file, in UTF-8.
        file: PathBuf,
        /// Only validate the file.
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        conn: ConnectionArgs,
    },
    /// Write a customer's profile, records, transcripts and files to a new directory.
    Export {
        /// Profile ID, identity as `ACCOUNT:ADDRESS`, or conversation ID.
        customer: String,
        /// The directory to create.
        #[arg(long, value_name = "DIR")]
        to: PathBuf,
        #[command(flatten)]
        conn: ConnectionArgs,
    },
    /// Delete a customer's profile, records and files, and hide their conversations permanently.
    Erase {
        /// Profile ID, identity as `ACCOUNT:ADDRESS`, or conversation ID.
        customer: String,
        /// The reason for the audit log, such as a request number. Do not name the customer.
        #[arg(long, value_parser = parse_reason)]
        reason: String,
        /// Skip the confirmation prompt.
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        conn: ConnectionArgs,
    },
    /// Show a customer's records in the CRM, or list, set or remove the CRM endpoints.
    Crm(CrmArgs),
}

#[derive(Debug, Args)]
pub struct DetailsArgs {
    /// The customer's name.
    #[arg(long)]
    pub name: Option<String>,
    /// The language tag, such as `zh`.
    #[arg(long)]
    pub language: Option<String>,
    /// The country or region, such as `DE`.
    #[arg(long)]
    pub region: Option<String>,
    /// The time zone, such as `Europe/Berlin`.
    #[arg(long, value_name = "ZONE")]
    pub time_zone: Option<String>,
    /// The membership level.
    #[arg(long)]
    pub level: Option<String>,
    /// Comma-separated tags, which replace the current ones.
    #[arg(long, value_delimiter = ',')]
    pub tags: Option<Vec<String>>,
    /// A custom field. Can be repeated.
    #[arg(long = "field", value_name = "NAME=VALUE", value_parser = parse_field)]
    pub fields: Vec<(String, String)>,
    /// The customer's ID in the CRM.
    #[arg(long, value_name = "ID")]
    pub external_id: Option<String>,
}

#[derive(Debug, Args)]
pub struct CrmArgs {
    /// Profile ID, identity or conversation ID. Without it, the endpoints are listed.
    #[arg(conflicts_with_all = ["set", "remove"])]
    pub customer: Option<String>,
    /// Add or replace the endpoint with this URL.
    #[arg(long, value_name = "URL", requires = "secret")]
    pub set: Option<String>,
    /// The name of the secret that signs the requests.
    #[arg(long, value_name = "NAME", requires = "set")]
    pub secret: Option<String>,
    /// The deadline in milliseconds, at most 5000. Defaults to 2000.
    #[arg(long, value_name = "MS", requires = "set")]
    pub timeout_ms: Option<u32>,
    /// Comma-separated channel accounts to serve. Defaults to all that have no residency.
    #[arg(long, value_delimiter = ',', requires = "set")]
    pub accounts: Vec<String>,
    /// Remove the endpoint with this URL.
    #[arg(long, value_name = "URL", conflicts_with = "set")]
    pub remove: Option<String>,
    #[command(flatten)]
    pub conn: ConnectionArgs,
}

/// An identity that is written as `ACCOUNT:ADDRESS`.
#[derive(Debug, Clone)]
pub struct IdentityArg(pub customers::v1::IdentityKey);

impl std::str::FromStr for IdentityArg {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let expected = "expected ACCOUNT:ADDRESS, such as mail-de:jo@example.com";
        let (account, address) = text.split_once(':').ok_or(expected)?;
        Ok(Self(customers::v1::IdentityKey {
            account: account.to_owned(),
            address: address.to_owned(),
        }))
    }
}

fn parse_field(text: &str) -> Result<(String, String), String> {
    let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}
