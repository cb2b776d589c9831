//! Invites, changes, disables and enables people: a user, and the agent that they work as.
//!
//! A rule first makes all its checks, then changes the agents, and returns the users' transaction
//! last. Disabling and enabling change the user first, because no problem of routing may decide about
//! a person's access.

use std::sync::Arc;

use futures::future::{join, try_join_all};
use kit::{CONTROL_GROUP, Entity as _, Scan, Stored, Transaction, require, truncate};
use ports::requests::errors::{RefusalExt as _, already_exists, field_invalid};
use ports::requests::{limits, normalize};
use proto_api::v1::{ErrorReason, Refusal, Role};
use proto_internal::raft::v1::ForwardCall;

use crate::password::links::{self, INVITATION_MS};
use crate::password::mail::Requested;
use crate::staff::agents::{self, AgentEdit, Presence};
use crate::staff::{lost_access, programs, users};
use crate::stored::User;
use crate::{Auth, v1};

/// The longest part of a generated user name before its number, in bytes.
const STEM_BYTES_MAX: usize = 64;
/// How many numbers are tried for a user name before it gets a random one.
const NUMBERS_MAX: u32 = 20;

// It has only staff users, which every admin may see, and is remembered without its links.
impl kit::Rememberable for v1::InviteUsersResponse {}

kit::declare_handlers!(|auth: &Arc<Auth>, request, call| {
    v1::InviteUsersRequest => invite(auth, request, call).await,
    v1::ReadInviteesRequest => super::invitees::read(&request.text),
    v1::UpdateUserRequest => update(auth, request, call).await,
    v1::DisableUserRequest => disable(auth, request, call).await,
    v1::EnableUserRequest => enable(auth, request, call).await,
});

/// Returns the normal form of one email address without a name, or `None` for any other text.
pub(crate) fn parse_email(text: &str) -> Option<String> {
    let email = normalize::customer(text);
    let is_special = |c: char| c.is_whitespace() || c.is_control() || "@<>()[],;:\\\"".contains(c);
    let is_part = |part: &str| !part.contains(is_special) && !part.split('.').any(str::is_empty);
    let (local, domain) = email.split_once('@')?;
    let is_valid = is_part(local) && is_part(domain) && domain.contains('.');
    (is_valid && email.len() <= limits::SHORT_BYTES_MAX).then_some(email)
}

/// Like [`parse_email`] for an address that a person has typed. Fails with `FIELD_INVALID`.
pub(crate) fn require_email(field: &str, text: &str) -> Result<String, Refusal> {
    let problem = "must be an email address such as grace@example.com";
    let email = parse_email(&normalize::typed_customer(text));
    email.ok_or_else(|| field_invalid(field, problem).with("value", text))
}

/// Returns the user who has a normalized address, as their email address or as their name.
pub(crate) async fn find_by_email(
    auth: &Auth,
    email: &str,
) -> Result<Option<Stored<User>>, Refusal> {
    let store = &auth.context.store;
    match store.find(CONTROL_GROUP, &users::email_key(email)).await? {
        Some(user) => Ok(Some(user)),
        None => store.find(CONTROL_GROUP, &users::name_key(email)).await,
    }
}

/// Returns a word with its first letter in uppercase.
pub(crate) fn capitalize(word: &str) -> String {
    let mut letters = word.chars();
    letters.next().into_iter().flat_map(char::to_uppercase).chain(letters).collect()
}

/// Returns the given name for display, or else `Grace Miller` for `grace.miller@example.com`.
pub(crate) fn display_name(given: &str, email: &str) -> String {
    let mut name = normalize::metadata(given);
    if name.is_empty() {
        let local = email.split(['@', '+']).next().unwrap_or_default();
        let words = local.split(['.', '_', '-']).filter(|word| !word.is_empty());
        name = Vec::from_iter(words.map(capitalize)).join(" ");
    }
    truncate(&name, limits::SHORT_BYTES_MAX).to_owned()
}

/// Returns the user name that an address or a person's name suggests, such as `grace.miller`.
pub(crate) fn name_stem(text: &str) -> String {
    let local = text.split('@').next().unwrap_or_default().to_ascii_lowercase();
    let words = local.split(|letter: char| !letter.is_ascii_alphanumeric());
    let stem = Vec::from_iter(words.filter(|word| !word.is_empty())).join(".");
    match stem.as_str() {
        // The services act under the name `system`.
        "" | "system" => "person".to_owned(),
        stem => truncate(stem, STEM_BYTES_MAX).to_owned(),
    }
}

/// Returns `stem`, with a number if a user has it as their name or their agent, or if it is `taken`.
pub(crate) async fn free_name(
    auth: &Auth,
    stem: &str,
    taken: &[String],
) -> Result<String, Refusal> {
    let store = &auth.context.store;
    let stem = truncate(stem, STEM_BYTES_MAX);
    for number in 1..=NUMBERS_MAX {
        let name = if number == 1 { stem.to_owned() } else { format!("{stem}{number}") };
        if !taken.contains(&name)
            && store.find::<User>(CONTROL_GROUP, &users::name_key(&name)).await?.is_none()
            && store.find::<User>(CONTROL_GROUP, &users::agent_key(&name)).await?.is_none()
        {
            return Ok(name);
        }
    }
    Ok(format!("{stem}{}", u32::from_be_bytes(auth.random())))
}

/// Returns the users other than `name` who have `agent`, including removed ones.
async fn other_holders(auth: &Auth, agent: &str, name: &str) -> Result<Vec<User>, Refusal> {
    let scan = Scan::index_key(User::KIND, &users::agent_key(agent));
    let holders = auth.context.store.scan::<User>(CONTROL_GROUP, scan).await?.items;
    Ok(holders.into_iter().map(|holder| holder.value).filter(|user| user.name != name).collect())
}

/// Returns true if an enabled user other than `name` works as `agent`.
async fn is_shared(auth: &Auth, agent: &str, name: &str) -> Result<bool, Refusal> {
    Ok(other_holders(auth, agent, name).await?.iter().any(|holder| !holder.disabled))
}

/// Returns the agent that a user has, or else a name for one that no other user works as.
async fn own_agent(auth: &Auth, user: &User) -> Result<String, Refusal> {
    if !user.agent.is_empty() {
        return Ok(user.agent.clone());
    }
    if is_shared(auth, &user.name, &user.name).await? {
        free_name(auth, &user.name, &[]).await
    } else {
        Ok(user.name.clone())
    }
}

async fn invite(
    auth: &Auth,
    request: &v1::InviteUsersRequest,
    call: &ForwardCall,
) -> Result<v1::InviteUsersResponse, Refusal> {
    let store = &auth.context.store;
    let rule = || {
        Box::pin(async {
            let decided = decide_invitations(auth, request, call).await?;
            agents::apply(auth, call, decided.edits).await?;
            Ok((decided.transaction, decided.response))
        })
    };
    // The log stores the rule's response, so the links are added afterward.
    let mut response: v1::InviteUsersResponse =
        store.write(call, CONTROL_GROUP, &request.request_id, rule).await?;
    let requested = Requested { call, request_id: &request.request_id };
    let invitations = response.invitations.iter_mut();
    try_join_all(
        invitations.map(|invitation| add_link(auth, invitation, &request.language, requested)),
    )
    .await?;
    Ok(response)
}

async fn add_link(
    auth: &Auth,
    invitation: &mut v1::Invitation,
    language: &str,
    requested: Requested<'_>,
) -> Result<(), Refusal> {
    let name = invitation.user.as_ref().map_or("", |user| user.name.as_str());
    let user = auth.context.store.existing::<User>(CONTROL_GROUP, name).await?.value;
    // A retry has no audit entry, so it must not get a later link.
    if !user.has_joined() && user.link_id == requested.request_id {
        let mut link = links::issue(auth, &user, Some(language), Some(requested)).await;
        if !programs::may_see_link(kit::principal(requested.call)?, &user) {
            link.url.clear();
        }
        invitation.link = Some(link);
    }
    Ok(())
}

/// What inviting people changes.
struct Invitations {
    transaction: Transaction,
    edits: Vec<AgentEdit>,
    response: v1::InviteUsersResponse,
}

async fn decide_invitations(
    auth: &Auth,
    request: &v1::InviteUsersRequest,
    call: &ForwardCall,
) -> Result<Invitations, Refusal> {
    let admin = kit::principal(call)?;
    programs::check_grant(admin, request.role())?;
    let mut transaction = Transaction::default();
    let mut response = v1::InviteUsersResponse::default();
    let mut names = Vec::new();
    let mut emails = Vec::new();
    let mut edits = Vec::new();
    for invitee in &request.people {
        let email = require_email("people.email", &invitee.email)?;
        let read = find_by_email(auth, &email).await?;
        let is_listed = read.as_ref().is_some_and(|read| names.contains(&read.value.name));
        if is_listed || emails.contains(&email) {
            continue;
        }
        let mut user = match &read {
            Some(read) => read.value.clone(),
            None => User {
                name: free_name(auth, &name_stem(&email), &names).await?,
                created_wall_ms: auth.context.now_ms(),
                ..User::default()
            },
        };
        if user.disabled || !user.has_joined() {
            read.iter().try_for_each(|read| programs::check_role(admin, read.value.role()))?;
            user.email.clone_from(&email);
            let before = user.clone();
            prepare_invitee(auth, &mut user, invitee, request).await?;
            let shares_agent = !other_holders(auth, &user.agent, &user.name).await?.is_empty();
            programs::check_change(admin, &before, &user, shares_agent)?;
            if read.is_some() && programs::is_key(admin) && !user.has_link_from(admin) {
                // Someone else has made this account, so `may_see_link` must keep its link from the key.
                user.revoke_tokens();
            }
            user.start_link(admin, &request.request_id, auth.context.now_ms() + INVITATION_MS);
            if let Some(read) = &read {
                lost_access::record(auth, &read.value, &mut user, &mut transaction).await?;
            }
            transaction.create_or_update(read.as_ref(), &user);
            if !user.agent.is_empty() {
                edits.push(AgentEdit {
                    site: request.site.clone(),
                    join_queues: request.join_queues.clone(),
                    ..AgentEdit::add(&user)
                });
            }
        } else if let Some(read) = &read {
            transaction.require_unchanged(read);
        }
        transaction.audit_detail("user", user.name.clone());
        names.push(user.name.clone());
        emails.push(email);
        response.invitations.push(v1::Invitation { user: Some(user.into()), link: None });
    }
    Ok(Invitations { transaction, edits, response })
}

/// Gives a new, imported, removed or still invited person what the invitation says.
async fn prepare_invitee(
    auth: &Auth,
    user: &mut User,
    invitee: &v1::Invitee,
    request: &v1::InviteUsersRequest,
) -> Result<(), Refusal> {
    if user.display_name.is_empty() || !invitee.display_name.is_empty() {
        user.display_name = display_name(&invitee.display_name, &user.email);
    }
    let agent = if !invitee.agent.is_empty() {
        invitee.agent.clone()
    } else if request.answers || request.role() == Role::Agent {
        own_agent(auth, user).await?
    } else if user.disabled {
        String::new()
    } else {
        user.agent.clone()
    };
    user.assign(request.role(), &agent, [&[], &[]])?;
    if user.disabled {
        // The password of a person who was removed must not work again.
        user.password = None;
        user.sample = false;
        user.revoke_tokens();
    }
    user.disabled = false;
    user.imported = false;
    user.has_own_role = !user.sso_identity.is_empty();
    user.own_email_generation = None;
    user.mail_language.clone_from(&request.language);
    Ok(())
}

async fn update(
    auth: &Auth,
    request: &v1::UpdateUserRequest,
    call: &ForwardCall,
) -> Result<v1::UpdateUserResponse, Refusal> {
    let rule = || Box::pin(decide_update(auth, request, call));
    auth.context.store.write(call, CONTROL_GROUP, &request.request_id, rule).await?;

    let user = users::written(auth, &request.name).await?;
    let sets_rights = request.role() != Role::Unspecified;
    let unconfirmed_nodes = if sets_rights { auth.unconfirmed_nodes().await } else { Vec::new() };
    Ok(v1::UpdateUserResponse { user, unconfirmed_nodes })
}

async fn decide_update(
    auth: &Auth,
    request: &v1::UpdateUserRequest,
    call: &ForwardCall,
) -> Result<(Transaction, ()), Refusal> {
    let read = auth.context.store.existing::<User>(CONTROL_GROUP, &request.name).await?;
    let caller = kit::principal(call)?;
    programs::check_role(caller, read.value.role())?;
    let mut user = read.value.clone();
    if !request.display_name.is_empty() {
        user.display_name = display_name(&request.display_name, &user.email);
    }
    // A key may repeat the address, but does not vouch for it by that.
    let is_repeated = caller.role() == Role::Integration
        && parse_email(&request.email).as_ref() == Some(&user.email);
    if !request.email.is_empty() && !is_repeated {
        user.email = require_email("email", &request.email)?;
        let holder = find_by_email(auth, &user.email).await?;
        if user.email != read.value.email
            && holder.is_some_and(|holder| holder.value.name != user.name)
        {
            return Err(already_exists(User::KIND, &user.email));
        }
        if !user.has_joined() && user.email != read.value.email {
            // Anyone at the new address can ask for the invitation, so it now depends on this admin.
            user.start_link(caller, &request.request_id, 0);
        }
        if caller.name != user.name {
            user.own_email_generation = None;
        } else if user.email != read.value.email || user.own_email_generation.is_some() {
            user.own_email_generation = Some(caller.credential_generation);
        }
    }
    if request.role() != Role::Unspecified {
        let queues = Vec::from_iter(kit::added(&request.queues, &read.value.queues).cloned());
        let sites = Vec::from_iter(kit::added(&request.sites, &read.value.sites).cloned());
        users::check_limits(auth, request.role(), [&sites, &queues]).await?;
        user.assign(request.role(), &read.value.agent, [&request.sites, &request.queues])?;
    }
    let is_agent = user.role() == Role::Agent;
    require(!is_agent || request.answers != Some(false), "answers", "must be true for an agent")?;
    let previous = &read.value.agent;
    let has_agent = !previous.is_empty() || !request.agent.is_empty();
    let answers = is_agent || request.answers.unwrap_or(has_agent);
    user.agent = if !answers {
        String::new()
    } else if request.agent.is_empty() {
        own_agent(auth, &read.value).await?
    } else {
        request.agent.clone()
    };
    programs::check_grant(caller, user.role())?;
    let shares_agent = !other_holders(auth, &user.agent, &user.name).await?.is_empty();
    programs::check_change(caller, &read.value, &user, shares_agent)?;

    let mut transaction = Transaction::default();
    users::replace(auth, &read, &user, &mut transaction).await?;
    if answers {
        let creates = !user.disabled && (request.answers == Some(true) || user.agent != *previous);
        let edit = AgentEdit {
            presence: if creates { Presence::Required } else { Presence::Unchanged },
            renames: !user.display_name.is_empty() && user.display_name != read.value.display_name,
            site: request.site.clone(),
            join_queues: request.join_queues.clone(),
            leave_queues: request.leave_queues.clone(),
            ..AgentEdit::add(&user)
        };
        agents::apply(auth, call, vec![edit]).await?;
    } else if !previous.is_empty() && !is_shared(auth, previous, &user.name).await? {
        agents::apply(auth, call, vec![AgentEdit::remove(previous)]).await?;
    }
    Ok((transaction, ()))
}

async fn disable(
    auth: &Auth,
    request: &v1::DisableUserRequest,
    call: &ForwardCall,
) -> Result<v1::DisableUserResponse, Refusal> {
    let name = &request.name;
    let agent = auth.context.store.existing::<User>(CONTROL_GROUP, name).await?.value.agent;
    let settings = settings_to_save(auth, &agent, name).await;
    let saved = settings.clone().unwrap_or_default();
    let updated = users::update(auth, call, &request.request_id, name, |user, _| {
        programs::check_role(kit::principal(call)?, user.role())?;
        // A repeated call no longer finds the agent.
        if !user.disabled || !saved.is_empty() {
            user.saved_agent.clone_from(&saved);
        }
        user.disabled = true;
        user.revoke_tokens();
        Ok(())
    });
    let user = updated.await?;

    let removal = async {
        match settings {
            // A late retry finds a user who has been enabled again.
            _ if !user.as_ref().is_some_and(|user| user.disabled) => Ok(()),
            Ok(settings) if settings.is_empty() => Ok(()),
            Ok(_) => agents::apply(auth, call, vec![AgentEdit::remove(&agent)]).await,
            Err(refused) => Err(refused),
        }
    };
    let (removed, unconfirmed_nodes) = join(removal, auth.unconfirmed_nodes()).await;

    let mut response = v1::DisableUserResponse { user, unconfirmed_nodes, ..Default::default() };
    if let Err(refused) = removed {
        response.last_agent_of = refused.metadata.get("queue").cloned().unwrap_or_default();
        response.agent_problem.clone_from(&refused.message);
    }
    Ok(response)
}

/// Returns the settings of the agent that leaves with the user `name`, or nothing if none does.
pub(crate) async fn settings_to_save(
    auth: &Auth,
    agent: &str,
    name: &str,
) -> Result<String, Refusal> {
    if agent.is_empty() || is_shared(auth, agent, name).await? {
        return Ok(String::new());
    }
    agents::settings(auth, agent).await
}

async fn enable(
    auth: &Auth,
    request: &v1::EnableUserRequest,
    call: &ForwardCall,
) -> Result<v1::EnableUserResponse, Refusal> {
    let updated = users::update(auth, call, &request.request_id, &request.name, |user, _| {
        programs::check_grant(kit::principal(call)?, user.role())?;
        user.disabled = false;
        user.imported = false;
        Ok(())
    });
    let response = v1::EnableUserResponse { user: updated.await? };
    let user = auth.context.store.existing::<User>(CONTROL_GROUP, &request.name).await?.value;
    if user.disabled || user.agent.is_empty() || user.saved_agent.is_empty() {
        return Ok(response);
    }
    let restore = AgentEdit { saved: user.saved_agent.clone(), ..AgentEdit::add(&user) };
    let mut restored = agents::apply(auth, call, vec![restore]).await;
    if restored.as_ref().is_err_and(|refused| refused.reason() == ErrorReason::NotAllowed) {
        // A skill, a shift or a site in the settings no longer exists.
        restored = agents::apply(auth, call, vec![AgentEdit::add(&user)]).await;
    }
    restored.map(|()| response)
}
