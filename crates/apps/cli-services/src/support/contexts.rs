//! Contexts: the cluster addresses and sessions that `antiphon login` saves.
//!
//! All contexts are in one file that only its owner can read. It is replaced atomically.

use std::collections::BTreeMap;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::{fmt, fs};

use serde::{Deserialize, Serialize};

use crate::support::args::AddrArgs;
use crate::support::connection::is_same_endpoint;
use crate::support::error::CliError;

/// A bearer token. Its `Debug` output hides the value.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Token(pub String);

impl From<String> for Token {
    fn from(token: String) -> Self {
        Self(token.trim().to_owned())
    }
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Token(..)")
    }
}

/// How to reach one cluster, and the session there.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Context {
    /// The API addresses, as the user wrote them.
    pub addresses: Vec<String>,
    /// The other addresses that the cluster last reported, which are tried after `addresses`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub fallbacks: Vec<String>,
    /// The absolute path of the CA certificates for verifying the nodes.
    pub ca_file: Option<PathBuf>,
    /// The user who last signed in.
    pub user: String,
    /// The session token, or `None` after `antiphon logout`.
    pub token: Option<Token>,
}

/// The contents of the contexts file.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Contexts {
    /// The name of the context that commands use by default.
    pub current: Option<String>,
    /// The contexts by name.
    pub contexts: BTreeMap<String, Context>,
}

impl Contexts {
    /// Reads the user's contexts. Returns none if the file does not exist.
    pub fn load() -> Result<Self, CliError> {
        let Some(file) = file() else {
            return Ok(Self::default());
        };
        let text = match fs::read_to_string(&file) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Self::default()),
            Err(error) => return Err(CliError::unreadable(&file, &error)),
        };
        // The parser's message is omitted, because it can quote a token.
        toml::from_str(&text).map_err(|_| {
            CliError::new(format!("{} is not a valid contexts file", file.display()))
                .with_reason("FILE_UNREADABLE")
                .with_hint(format!("rm {}, then antiphon login", file.display()))
        })
    }

    /// Replaces the user's contexts file.
    pub fn save(&self) -> Result<(), CliError> {
        let file = file().ok_or_else(|| {
            CliError::new("cannot save the context, because HOME is not set")
                .with_hint("the same command with XDG_CONFIG_HOME=DIR")
        })?;
        self.write(&file).map_err(|error| CliError::unwritable(&file, &error))
    }

    fn write(&self, file: &Path) -> io::Result<()> {
        let dir = file.parent().unwrap_or(Path::new("."));
        fs::create_dir_all(dir)?;
        // A temporary file has mode 0600 from the start.
        let mut new = tempfile::NamedTempFile::new_in(dir)?;
        new.write_all(toml::to_string(self).map_err(io::Error::other)?.as_bytes())?;
        new.as_file().sync_all()?;
        new.persist(file)?;
        Ok(())
    }

    /// Returns the context with this name, or a usage error.
    pub fn get(&self, name: &str) -> Result<&Context, CliError> {
        self.contexts.get(name).ok_or_else(|| {
            CliError::usage(format!("context {name} does not exist"))
                .with_reason("CONTEXT_NOT_FOUND")
                .with_hint("antiphon context list")
        })
    }

    /// Returns `args` with their addresses as a context spells them, if one has them all. Its token
    /// then goes only to the addresses at which the user signed in.
    pub fn respell(&self, args: &AddrArgs) -> AddrArgs {
        let chosen = args.context.as_ref().or_else(|| self.matching(&args.addr));
        let others = self.current.iter().chain(self.contexts.keys()).filter(|_| chosen.is_none());
        let mut contexts =
            chosen.into_iter().chain(others).filter_map(|name| self.contexts.get(name));

        let respelled = contexts.find_map(|context| {
            let has_ca = args.ca_file.is_some() || context.ca_file.is_some();
            let spelling = |given: &String| {
                let mut own = context.addresses.iter().chain(&context.fallbacks);
                own.find(|own| is_same_endpoint(own, given, has_ca)).cloned()
            };
            args.addr.iter().map(spelling).collect::<Option<Vec<String>>>()
        });
        AddrArgs { addr: respelled.unwrap_or_else(|| args.addr.clone()), ..args.clone() }
    }

    /// Returns the name of a context that has all of `addresses`, preferring the current one.
    /// Without addresses, only the current context matches.
    pub fn matching(&self, addresses: &[String]) -> Option<&String> {
        let others = self.contexts.keys().filter(|_| !addresses.is_empty());
        let mut names = self.current.iter().chain(others);
        names.find(|name| self.get(name).is_ok_and(|context| context.has_all(addresses)))
    }
}

impl Context {
    /// Returns true if every one of `addresses` belongs to this context.
    pub fn has_all(&self, addresses: &[String]) -> bool {
        addresses.iter().all(|one| self.addresses.contains(one) || self.fallbacks.contains(one))
    }

    /// Returns the addresses to try for a command that was `given` these. Giving the context's own
    /// addresses is like giving none, while any other choice selects particular nodes.
    pub fn addresses_for(&self, given: &[String]) -> Vec<String> {
        if given.is_empty() || given == self.addresses {
            return [self.addresses.as_slice(), &self.fallbacks].concat();
        }
        given.to_vec()
    }
}

/// Returns the path of the contexts file, or `None` if the user has no home directory.
#[allow(clippy::disallowed_methods, reason = "the CLI may read environment variables")]
fn file() -> Option<PathBuf> {
    let dir = |name: &str| {
        let value = std::env::var_os(name).map(PathBuf::from);
        value.filter(|path| path.is_absolute())
    };
    let base = dir("XDG_CONFIG_HOME").or_else(|| Some(dir("HOME")?.join(".config")))?;
    Some(base.join("antiphon/contexts.toml"))
}
