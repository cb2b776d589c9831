//! Values that are stored in the control group, encrypted with the cluster key.
//!
//! Every encrypted value is a [`SealedValue`], so that key rotation finds all of them in one kind.
//!
//! Invariant: a secret that a setting names is released only for the purpose and the endpoint that it
//! was stored for. Using it elsewhere means entering its value again.
//!
//! Invariant: only an admin attaches a secret to a request. See [`NamedSecret`].

pub(crate) mod credential;
pub(crate) mod password_history;
mod signing;
pub(crate) mod superseded_keys;

use platform::Env;
use platform::keyring::Keyring;
use platform::outbound::address_guard::parse_url;
use ports::requests::CONTROL_GROUP;
use ports::requests::errors::{RefusalExt as _, field_invalid, internal, permission_denied};
use proto_api::v1::{Refusal, Role};
use proto_internal::raft::v1::ForwardCall;

use crate::store::Store;
use crate::{not_allowed, principal};

/// The kinds of settings that name a stored secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SecretPurpose {
    /// The API key of a model endpoint.
    Model,
    /// The key that signs the requests to a CRM.
    Crm,
    /// The key that signs the requests to an external bot.
    Bot,
    /// The S3 secret access key of a backup destination.
    Backup,
    /// The token of the help desk that an import reads.
    Import,
}

impl SecretPurpose {
    /// Returns the name that is stored, and that `antiphon secret set --for` accepts.
    pub fn name(self) -> &'static str {
        match self {
            Self::Model => "model",
            Self::Crm => "crm",
            Self::Bot => "bot",
            Self::Backup => "backup",
            Self::Import => "import",
        }
    }
}

/// The name of a stored secret that the caller may use in a setting. [`Vault::check_secret`] accepts
/// no other.
#[derive(Debug, Clone, Copy)]
pub struct NamedSecret<'a>(&'a str);

impl<'a> NamedSecret<'a> {
    /// Checks that the caller may store or try a setting that names a secret. `is_covered` is true if
    /// the stored setting already sends this secret with every request that the new one can make, for
    /// the same people, and shows as much of each response. An empty name attaches no secret.
    ///
    /// A disabled setting needs this check too, because the admin who enables it does not review it.
    ///
    /// # Errors
    /// Returns `PERMISSION_DENIED` if a caller who is not an admin adds or widens a use.
    pub fn authorize(call: &ForwardCall, name: &'a str, is_covered: bool) -> Result<Self, Refusal> {
        if name.is_empty() || is_covered || principal(call)?.role() == Role::Admin {
            return Ok(Self(name));
        }
        Err(permission_denied(format!(
            "only an admin can attach the secret {name} to a new request, or widen who may send the \
             request or see its response; an API key can reword, narrow or disable it"
        )))
    }

    /// Wraps a name that a service has generated for a secret of its own, and that no caller chooses.
    pub fn generated(name: &'a str) -> Self {
        Self(name)
    }
}

/// Returns true if a setting for the accounts `after` applies to no more than one for `before`. An
/// empty list means all accounts, except those whose residency requires that they are listed.
pub fn covers_accounts(before: &[String], after: &[String]) -> bool {
    after.iter().all(|account| before.contains(account)) && (before.is_empty() || !after.is_empty())
}

/// An encrypted value.
#[derive(Clone, PartialEq, prost::Message)]
pub struct SealedValue {
    /// The name, which starts with its owner: `secret/smtp`, `totp/ann` or `webhook/ID`.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The output of [`Keyring::seal`].
    #[prost(bytes = "vec", tag = "2")]
    pub ciphertext: Vec<u8>,
    /// When the value was set, in Unix milliseconds.
    #[prost(uint64, tag = "3")]
    pub updated_wall_ms: u64,
    /// The name of the [`SecretPurpose`]. If it is empty, no setting can name the value.
    #[prost(string, tag = "4")]
    pub purpose: String,
    /// The only endpoint that the value is used with. Empty for Amazon S3.
    #[prost(string, tag = "5")]
    pub endpoint_url: String,
}

impl SealedValue {
    /// Allows settings of one purpose to use the value with one endpoint.
    #[must_use]
    pub fn bind(self, purpose: SecretPurpose, endpoint_url: &str) -> Self {
        Self { purpose: purpose.name().to_owned(), endpoint_url: normalize(endpoint_url), ..self }
    }

    fn is_bound_to(&self, purpose: SecretPurpose, endpoint_url: &str) -> bool {
        self.purpose == purpose.name() && self.endpoint_url == normalize(endpoint_url)
    }
}

/// Returns one spelling of a URL. The path counts, because a gateway can give one to each tenant.
fn normalize(url: &str) -> String {
    let parsed = parse_url(url).map_or_else(|_| url.to_owned(), String::from);
    parsed.trim_end_matches('/').to_owned()
}

/// Describes a secret that is not bound to a setting. The text follows a field's name.
fn binding_problem(name: &str, purpose: SecretPurpose) -> String {
    format!(
        "names a secret that was stored for another purpose or address; enter it again: \
         antiphon secret set {name} --for {} --url URL",
        purpose.name()
    )
}

crate::entity!(|value| SealedValue { kind: "sealed_value", id: value.name.clone() });

/// Encrypts and decrypts [`SealedValue`]s. Cheap to clone.
#[derive(Clone)]
pub struct Vault {
    env: Env,
    store: Store,
    keyring: Keyring,
}

impl Vault {
    /// Creates a vault on the control group's store.
    pub fn new(env: Env, store: Store, keyring: Keyring) -> Self {
        Self { env, store, keyring }
    }

    /// Encrypts a value. The caller writes the result to the control group.
    pub fn seal(&self, name: &str, plaintext: &[u8]) -> SealedValue {
        SealedValue {
            name: name.to_owned(),
            ciphertext: self.keyring.seal(name, plaintext, &self.env.random),
            updated_wall_ms: self.env.clock.now_ms(),
            ..SealedValue::default()
        }
    }

    /// Decrypts a value.
    ///
    /// # Errors
    /// Returns `INTERNAL` if the value is corrupt or this node lacks its key.
    pub fn open(&self, sealed: &SealedValue) -> Result<Vec<u8>, Refusal> {
        let opened = self.keyring.open(&sealed.name, &sealed.ciphertext);
        opened.map_err(|error| internal(format!("cannot decrypt {}: {error}", sealed.name)))
    }

    /// Reads a value from the local replica and decrypts it. This needs no quorum. `name` must not
    /// come from a setting: see [`Self::secret`].
    ///
    /// # Errors
    /// See [`Self::open`].
    pub fn get(&self, name: &str) -> Result<Option<Vec<u8>>, Refusal> {
        let stored = self.store.local_control().get::<SealedValue>(name)?;
        stored.map(|stored| self.open(&stored.value)).transpose()
    }

    /// Reads the secret that a setting names from the local replica, to use it with `endpoint_url`.
    ///
    /// # Errors
    /// Returns `NOT_ALLOWED` if it is not set, or was stored for another purpose or endpoint.
    pub fn secret(
        &self,
        name: &str,
        purpose: SecretPurpose,
        endpoint_url: &str,
    ) -> Result<Vec<u8>, Refusal> {
        match self.store.local_control().get::<SealedValue>(&format!("secret/{name}"))? {
            Some(stored) if stored.value.is_bound_to(purpose, endpoint_url) => {
                self.open(&stored.value)
            }
            Some(_) => Err(not_allowed(format!("the setting {}", binding_problem(name, purpose)))),
            None => Err(not_allowed(format!("the secret {name} is not set"))),
        }
    }

    /// Reads the latest value of the secret that a new setting names in `field`, if it is set.
    ///
    /// # Errors
    /// Returns `FIELD_INVALID` if it was stored for another purpose or endpoint.
    pub async fn check_secret(
        &self,
        field: &str,
        secret: NamedSecret<'_>,
        purpose: SecretPurpose,
        endpoint_url: &str,
    ) -> Result<Option<Vec<u8>>, Refusal> {
        let NamedSecret(name) = secret;
        let id = format!("secret/{name}");
        match self.store.get::<SealedValue>(CONTROL_GROUP, &id).await? {
            Some(stored) if stored.value.is_bound_to(purpose, endpoint_url) => {
                self.open(&stored.value).map(Some)
            }
            Some(_) => {
                let refused = field_invalid(field, binding_problem(name, purpose));
                Err(refused.with("cause", "secretElsewhere"))
            }
            None => Ok(None),
        }
    }
}
