//! Staff users, and how admins manage them.
//!
//! Invariant: no admin's change leaves the cluster without an enabled admin.

use std::collections::BTreeSet;
use std::sync::Arc;

use kit::{
    CONTROL_GROUP, Entity as _, PasswordHistory, Scan, SealedValue, Stored, Transaction,
    not_allowed, require,
};
use ports::requests::errors::{
    RefusalExt as _, already_exists, field_invalid, internal, not_found,
};
use proto_api::v1::{GetRoutingConfigRequest, Principal, Refusal, Role};
use proto_internal::raft::v1::ForwardCall;

use crate::password::links;
use crate::sign_in::totp;
use crate::staff::{lost_access, samples};
use crate::stored::{PasswordHash, PasswordNotice, SetupDone, User};
use crate::{Auth, DEV_TOKEN, api_keys, v1};

/// The roles that a user can have, from the least to the most privileged.
pub const STAFF_ROLES: [Role; 3] = [Role::Agent, Role::Supervisor, Role::Admin];

/// The index key of enabled admins.
const ADMINS: &str = "admins";

kit::entity!(|user| User {
    kind: "user",
    id: user.name.clone(),
    index_keys: {
        let admin = user.is_enabled_admin().then(|| ADMINS.to_owned());
        let agent = (!user.agent.is_empty()).then(|| agent_key(&user.agent));
        admin.into_iter().chain(agent).collect()
    },
    unique_keys: {
        let identity = (!user.sso_identity.is_empty()).then(|| user.sso_identity.clone());
        let email = (!user.email.is_empty()).then(|| email_key(&user.email));
        let imported = (!user.imported_name.is_empty()).then(|| imported_key(&user.imported_name));
        identity.into_iter().chain(email).chain(imported).chain([name_key(&user.name)]).collect()
    },
});

/// Returns the index key that names share if they differ only by case.
pub(crate) fn name_key(name: &str) -> String {
    format!("name/{}", name.to_ascii_lowercase())
}

/// Returns the index key of the user who has a normalized email address.
pub(crate) fn email_key(email: &str) -> String {
    format!("email/{email}")
}

/// Returns the index key of the person who was imported with this name and without an address.
pub(crate) fn imported_key(display_name: &str) -> String {
    format!("imported/{display_name}")
}

/// Returns the index key of the users who work as `agent`.
pub(crate) fn agent_key(agent: &str) -> String {
    format!("agent/{agent}")
}

/// How a user gets a new password.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum PasswordChange {
    /// They have entered the old one. The generation of their latest reset stays.
    Routine { reset_generation: u64 },
    /// A link or an admin has set it.
    Reset,
}

impl User {
    fn is_enabled_admin(&self) -> bool {
        self.role() == Role::Admin && !self.disabled && self.has_joined()
    }

    /// Returns true if the user has a way to prove their identity.
    pub(crate) fn has_joined(&self) -> bool {
        self.password.is_some() || self.sample || !self.sso_identity.is_empty()
    }

    /// Adds the record to a transaction. Saving an admin also invalidates the setup token.
    pub(crate) fn save(&self, transaction: &mut Transaction) {
        transaction.put(self);
        if self.role() == Role::Admin {
            transaction.put(&SetupDone {});
        }
    }

    pub(crate) fn revoke_tokens(&mut self) {
        self.generation += 1;
        self.oldest_session_generation = None;
        self.kept_session.clear();
        self.ended_sessions.clear();
    }

    /// Replaces the password and ends what the old one has set up, in the transaction that stores the
    /// user. It also adds the announcement.
    pub(crate) fn set_password(
        &mut self,
        password: PasswordHash,
        change: PasswordChange,
        transaction: &mut Transaction,
        now_ms: u64,
    ) {
        let replaced = self.has_joined();
        self.password = Some(password);
        self.sample = false;
        self.link_expires_wall_ms = 0;
        self.revoke_tokens();
        transaction.delete::<SealedValue>(&totp::pending_name(&self.name));
        transaction.put(&PasswordHistory {
            user: self.name.clone(),
            changed_generation: self.generation,
            reset_generation: match change {
                PasswordChange::Routine { reset_generation } => reset_generation,
                PasswordChange::Reset => self.generation,
            },
        });
        if !self.email.is_empty() {
            transaction.put(&PasswordNotice {
                id: format!("{}/{}", self.name, self.generation),
                email: self.email.clone(),
                language: self.mail_language.clone(),
                wall_ms: now_ms,
                user: self.name.clone(),
                replaced,
                reset: change == PasswordChange::Reset,
                totp: self.totp,
            });
        }
    }

    /// Refuses a user whose credentials the identity provider manages.
    pub(crate) fn require_local(&self) -> Result<(), Refusal> {
        if self.sso_identity.is_empty() {
            return Ok(());
        }
        let message = format!(
            "user {} signs in through the identity provider and has no password",
            self.name
        );
        Err(not_allowed(message))
    }

    /// Validates and sets the role, the agent, and the limits to sites and queues.
    pub(crate) fn assign(
        &mut self,
        role: Role,
        agent: &str,
        limits: [&[String]; 2],
    ) -> Result<(), Refusal> {
        if !STAFF_ROLES.contains(&role) {
            return Err(field_invalid("role", "must be agent, supervisor or admin"));
        }
        for (field, names) in ["sites", "queues"].into_iter().zip(limits) {
            if !names.is_empty() && role != Role::Supervisor {
                return Err(field_invalid(field, "can be set only for a supervisor"));
            }
        }
        self.set_role(role);
        self.agent = match (role, agent) {
            (Role::Agent, "") => self.name.clone(),
            _ => agent.to_owned(),
        };
        [self.sites, self.queues] = limits.map(<[String]>::to_vec);
        Ok(())
    }

    pub(crate) fn into_principal(self, credential_id: String, expires_wall_ms: u64) -> Principal {
        // A user of single sign-on keeps their limits while the provider gives them another role.
        let (sites, queues) = match self.role() {
            Role::Supervisor => (self.sites, self.queues),
            _ => Default::default(),
        };
        Principal {
            role: self.role,
            name: self.name,
            display_name: self.display_name,
            agent: self.agent,
            sites,
            queues,
            expires_wall_ms,
            credential_id,
            credential_generation: self.generation,
            ..Principal::default()
        }
    }
}

impl From<User> for v1::User {
    fn from(user: User) -> Self {
        Self {
            pending: !user.has_joined(),
            name: user.name,
            role: user.role,
            display_name: user.display_name,
            agent: user.agent,
            sites: user.sites,
            queues: user.queues,
            disabled: user.disabled,
            totp: user.totp,
            sso: !user.sso_identity.is_empty(),
            created_wall_ms: user.created_wall_ms,
            email: user.email,
            imported: user.imported,
            link_expires_wall_ms: user.link_expires_wall_ms,
            api_keys: Vec::new(),
        }
    }
}

/// Returns true if what an admin has vouched for at `generation` no longer counts: they have lost
/// access since, or are not an enabled admin. An admin without a record is always trusted.
pub(crate) fn has_lost_trust(auth: &Auth, admin: &str, generation: u64) -> Result<bool, Refusal> {
    let control = auth.context.store.local_control();
    let has_left = control.get::<User>(admin)?.is_some_and(|user| !user.value.is_enabled_admin());
    Ok(has_left || control.password_history(admin)?.ends_shared(generation))
}

/// Returns a user with what depends on other records.
fn describe(auth: &Auth, mut user: User) -> Result<v1::User, Refusal> {
    if links::is_withdrawn(auth, &user)? {
        user.link_expires_wall_ms = 0;
    }
    Ok(v1::User { api_keys: api_keys::owned_by(auth, &user.name)?, ..user.into() })
}

/// Returns true if the name of a user or an API key may contain this character.
pub(crate) fn is_name_character(character: char) -> bool {
    character.is_ascii_alphanumeric() || "._-@+".contains(character)
}

/// Validates the name of a new user or API key.
pub(crate) fn validate_name(name: &str) -> Result<(), Refusal> {
    let is_valid = name.chars().all(is_name_character);
    require(is_valid, "name", "may contain only ASCII letters, digits and . _ - @ +")
}

kit::declare_handlers!(|auth: &Arc<Auth>, request, call| {
    v1::AddUserRequest => add(auth, request, call).await,
    v1::ListUsersRequest => list(auth, request).await,
    v1::ResetPasswordRequest => reset_password(auth, request, call).await,
    v1::ResetTotpRequest => reset_totp(auth, request, call).await,
});

/// Refuses a supervisor's sites and queues unless the routing configuration has them. Before the
/// first configuration, any name is accepted.
pub(crate) async fn check_limits(
    auth: &Auth,
    role: Role,
    [sites, queues]: [&[String]; 2],
) -> Result<(), Refusal> {
    if role != Role::Supervisor || (sites.is_empty() && queues.is_empty()) {
        return Ok(());
    }
    let request = GetRoutingConfigRequest::default();
    let active = auth.context.api.call_as_system(&request).await?;
    if active.version == 0 {
        return Ok(());
    }
    let config = codec::routing_toml::parse_unchecked(&active.toml)
        .map_err(|_| internal("the routing configuration cannot be parsed"))?;
    let known_sites: BTreeSet<&str> = config.sites.keys().map(|id| id.as_str()).collect();
    let known_queues: BTreeSet<&str> = config.queues.keys().map(|id| id.as_str()).collect();
    for (field, names, known) in [("sites", sites, known_sites), ("queues", queues, known_queues)] {
        if let Some(name) = names.iter().find(|name| !known.contains(name.as_str())) {
            let problem = format!("has {name}, which is not in the routing configuration");
            return Err(field_invalid(field, problem));
        }
    }
    Ok(())
}

/// Validates a new user and hashes their password.
pub(crate) async fn new_user(auth: &Auth, request: &v1::AddUserRequest) -> Result<User, Refusal> {
    validate_name(&request.name)?;
    let mut user = User {
        name: request.name.clone(),
        display_name: request.display_name.clone(),
        created_wall_ms: auth.context.now_ms(),
        sample: auth.deps.dev_credentials && request.password == DEV_TOKEN,
        ..User::default()
    };
    user.assign(request.role(), &request.agent, [&request.sites, &request.queues])?;
    check_limits(auth, request.role(), [&request.sites, &request.queues]).await?;
    if !user.sample {
        user.password = Some(auth.hasher.hash("password", &request.password, &user).await?);
    }
    Ok(user)
}

/// Returns the transaction that creates a user whose name is free, ignoring case.
pub(crate) async fn insert(auth: &Auth, user: &User) -> Result<Transaction, Refusal> {
    let store = &auth.context.store;
    let key = name_key(&user.name);
    if let Some(existing) = store.find::<User>(CONTROL_GROUP, &key).await? {
        return Err(already_exists(User::KIND, &existing.value.name));
    }
    let mut transaction = Transaction::default();
    user.save(transaction.require_absent::<User>(&user.name));
    Ok(transaction)
}

async fn add(
    auth: &Auth,
    request: &v1::AddUserRequest,
    call: &ForwardCall,
) -> Result<v1::AddUserResponse, Refusal> {
    let user = new_user(auth, request).await?;
    let rule = || async { Ok((insert(auth, &user).await?, ())) };
    auth.context.store.write(call, CONTROL_GROUP, &request.request_id, rule).await?;
    Ok(v1::AddUserResponse { user: written(auth, &user.name).await? })
}

async fn list(
    auth: &Auth,
    request: &v1::ListUsersRequest,
) -> Result<v1::ListUsersResponse, Refusal> {
    samples::create(auth).await?;
    let page = auth.list::<User>("", request.page_size, &request.page_token).await?;
    let users = page.items.into_iter().map(|user| describe(auth, user.value));
    Ok(v1::ListUsersResponse {
        users: users.collect::<Result<_, _>>()?,
        next_page_token: page.next_cursor,
    })
}

/// Adds the replacement of a user to a transaction, unless no enabled admin would remain. The change
/// may use the reserved headroom, so that an admin can take rights away while the store is full.
pub(crate) async fn replace(
    auth: &Auth,
    read: &Stored<User>,
    user: &User,
    transaction: &mut Transaction,
) -> Result<(), Refusal> {
    if read.value.is_enabled_admin() && !user.is_enabled_admin() {
        let name = &user.name;
        let scan = Scan { limit: 2, ..Scan::index_key(User::KIND, ADMINS) };
        let admins = auth.context.store.scan::<User>(CONTROL_GROUP, scan).await?.items;
        let Some(other) = admins.iter().find(|admin| admin.value.name != *name) else {
            let message = format!("{name} is the last enabled admin; add another admin first");
            return Err(not_allowed(message).with("cause", "lastAdmin"));
        };
        transaction.require_unchanged(other);
    }
    let mut user = user.clone();
    lost_access::record(auth, &read.value, &mut user, transaction).await?;
    user.save(transaction.require_unchanged(read));
    transaction.use_reserve();
    Ok(())
}

/// Applies `change` to a user.
pub(crate) async fn update(
    auth: &Auth,
    call: &ForwardCall,
    request_id: &str,
    name: &str,
    change: impl Fn(&mut User, &mut Transaction) -> Result<(), Refusal>,
) -> Result<Option<v1::User>, Refusal> {
    let rule = || async {
        let read = auth.get::<User>(name).await?.ok_or_else(|| not_found(User::KIND, name))?;
        let mut user = read.value.clone();
        let mut transaction = Transaction::default();
        change(&mut user, &mut transaction)?;
        replace(auth, &read, &user, &mut transaction).await?;
        Ok((transaction, ()))
    };
    auth.context.store.write(call, CONTROL_GROUP, request_id, rule).await?;
    written(auth, name).await
}

/// Returns a user that the current call has created or changed.
pub(crate) async fn written(auth: &Auth, name: &str) -> Result<Option<v1::User>, Refusal> {
    let user = auth.context.store.read_back(auth.get::<User>(name)).await?;
    user.map(|user| describe(auth, user.value)).transpose()
}

async fn reset_password(
    auth: &Auth,
    request: &v1::ResetPasswordRequest,
    call: &ForwardCall,
) -> Result<v1::ResetPasswordResponse, Refusal> {
    let owner = auth.get::<User>(&request.name).await?;
    let owner = owner.ok_or_else(|| not_found(User::KIND, &request.name))?.value;
    let password = auth.hasher.hash("password", &request.password, &owner).await?;
    let updated = update(auth, call, &request.request_id, &request.name, |user, transaction| {
        user.require_local()?;
        user.set_password(
            password.clone(),
            PasswordChange::Reset,
            transaction,
            auth.context.now_ms(),
        );
        Ok(())
    });
    let user = updated.await?;
    Ok(v1::ResetPasswordResponse { user, unconfirmed_nodes: auth.unconfirmed_nodes().await })
}

async fn reset_totp(
    auth: &Auth,
    request: &v1::ResetTotpRequest,
    call: &ForwardCall,
) -> Result<v1::ResetTotpResponse, Refusal> {
    let updated = update(auth, call, &request.request_id, &request.name, |user, transaction| {
        user.totp = false;
        user.revoke_tokens();
        transaction.delete::<SealedValue>(&totp::secret_name(&user.name));
        transaction.delete::<SealedValue>(&totp::pending_name(&user.name));
        Ok(())
    });
    let user = updated.await?;
    Ok(v1::ResetTotpResponse { user, unconfirmed_nodes: auth.unconfirmed_nodes().await })
}
