//! The options of an adapter: their descriptions, and their values for one channel account.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::sync::Arc;

use crate::{Secrets, TokenStore};

/// Describes one option.
#[derive(Debug, Clone, Copy)]
pub struct OptionSpec {
    /// The name, such as `imap_host`. An option that names a server must end in `_host`, `_port` or
    /// `_url`, so that it is checked, and changing it requires the secrets again.
    pub name: &'static str,
    /// What the option does, in one sentence.
    pub description: &'static str,
    /// The value that applies if the option is not set, or `None` if it is required.
    pub default: Option<&'static str>,
    /// True if the value is stored encrypted and never shown.
    pub secret: bool,
}

impl OptionSpec {
    /// Describes an option that must have a value.
    pub const fn required(name: &'static str, description: &'static str) -> Self {
        Self { name, description, default: None, secret: false }
    }

    /// Describes an option with a default, which may be empty.
    pub const fn optional(
        name: &'static str,
        default: &'static str,
        description: &'static str,
    ) -> Self {
        Self { default: Some(default), ..Self::required(name, description) }
    }

    /// Marks the option as secret.
    #[must_use]
    pub const fn secret(self) -> Self {
        Self { secret: true, ..self }
    }
}

/// An option that is unknown, missing or malformed. It never contains the value.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the option `{name}` {problem}")]
pub struct OptionError {
    /// The option's name.
    pub name: String,
    /// The rest of the sentence, such as `is required`.
    pub problem: String,
}

impl OptionError {
    /// Creates an error from an option's name and the rest of the sentence.
    pub fn new(name: &str, problem: impl Into<String>) -> Self {
        Self { name: name.to_owned(), problem: problem.into() }
    }
}

/// The value of every option of one adapter. It contains secrets, so it does not implement `Debug`.
#[derive(Clone)]
pub struct Options {
    values: BTreeMap<&'static str, String>,
    secrets: Secrets,
    allows_private_host: bool,
    token_store: Option<Arc<dyn TokenStore>>,
}

impl Options {
    /// Combines the given values with the defaults. An empty value counts as not set.
    ///
    /// # Errors
    /// Fails if a name is unknown, or if a required option has no value.
    pub fn new<'a>(
        specs: &[OptionSpec],
        given: impl IntoIterator<Item = (&'a str, &'a str)>,
    ) -> Result<Self, OptionError> {
        let mut given: BTreeMap<&str, &str> = given.into_iter().collect();
        let mut values = BTreeMap::new();
        let mut missing = None;
        for spec in specs {
            let value = given.remove(spec.name).filter(|value| !value.is_empty());
            match value.or(spec.default) {
                Some(value) => drop(values.insert(spec.name, value.to_owned())),
                None => missing = missing.or(Some(spec.name)),
            }
        }
        if let Some(unknown) = given.keys().next() {
            let names = Vec::from_iter(specs.iter().map(|spec| spec.name)).join(", ");
            let problem = format!("is unknown; the adapter has: {names}");
            return Err(OptionError::new(unknown, problem));
        }
        if let Some(name) = missing {
            return Err(OptionError::new(name, "is required"));
        }
        let secret_specs = specs.iter().filter(|spec| spec.secret);
        let secrets = Secrets::new(secret_specs.map(|spec| values[spec.name].as_str()));
        Ok(Self { values, secrets, allows_private_host: false, token_store: None })
    }

    /// Returns the values of the secret options, for [`crate::ProviderError::with_reply`].
    pub fn secrets(&self) -> Secrets {
        self.secrets.clone()
    }

    /// Sets whether the account's servers may be in a private network. By default, they may not.
    #[must_use]
    pub fn with_private_host(self, allows_private_host: bool) -> Self {
        Self { allows_private_host, ..self }
    }

    /// Returns true if the account's servers may be in a private network. Every connection of an
    /// adapter must use the address policy that follows from this.
    pub fn allows_private_host(&self) -> bool {
        self.allows_private_host
    }

    /// Sets where the account's OAuth2 tokens are kept. Without a store, they stay in memory.
    #[must_use]
    pub fn with_token_store(self, token_store: Arc<dyn TokenStore>) -> Self {
        Self { token_store: Some(token_store), ..self }
    }

    /// Returns where the account's OAuth2 tokens are kept.
    pub fn token_store(&self) -> Option<Arc<dyn TokenStore>> {
        self.token_store.clone()
    }

    /// Returns an option's value, which is empty if it has none.
    pub fn get(&self, name: &str) -> &str {
        self.values.get(name).map_or("", String::as_str)
    }

    /// Parses an option's value. `expected` describes a valid one, such as `a port number`.
    ///
    /// # Errors
    /// Fails if the value does not parse.
    pub fn parse<T: FromStr>(&self, name: &str, expected: &str) -> Result<T, OptionError> {
        let invalid = |_| OptionError::new(name, format!("must be {expected}"));
        self.get(name).parse().map_err(invalid)
    }
}
