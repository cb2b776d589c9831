//! The names that screens show in place of IDs.
//!
//! Sites and agents have their names in the routing configuration, and users in their records. The
//! names of the other kinds are records of their own, which routing never reads.

use std::collections::BTreeMap;

use channels::Channels;
use kit::{CONTROL_GROUP, DisplayName, Snapshot, Store, Transaction, group_name};
use ports::requests::errors::field_invalid;
use proto_api::v1::Refusal;
use proto_internal::raft::v1::ForwardCall;
use topology::ControlState;
use types::routing_config::RoutingConfig;

use crate::Console;
use crate::v1::{ListNamesResponse, Name, NameKind, SetNameRequest, SetNameResponse};

/// The number of stored names beyond which new ones are refused. Concurrent calls can add a few more.
const NAMES_MAX: usize = 10_000;

/// The kinds whose names are stored here, each with the start of its records' IDs.
const STORED_KINDS: [(NameKind, &str); 4] = [
    (NameKind::Queue, "queue/"),
    (NameKind::Skill, "skill/"),
    (NameKind::Account, "account/"),
    (NameKind::Hours, "hours/"),
];

/// Names by kind and ID.
type Names = BTreeMap<(NameKind, String), String>;

/// Returns every name from the local replica, sorted by kind and ID.
pub(crate) fn list(console: &Console) -> Result<ListNamesResponse, Refusal> {
    let context = &console.context;
    let state = (console.node.control)();
    let mut names = Names::new();
    if let Some(config) = context.cluster.routing_config() {
        names.extend(configured_names(&config, &state));
        names.extend(channel_names(&config, &console.channels));
    }
    for user in console.auth.everyone()? {
        names.insert((NameKind::User, user.name), user.display_name);
    }
    let stored = stored_names(&context.store.local_control())?;
    let mut names = merge(names, stored);
    let invited = auth::invited_users(context)?;
    for name in &mut names {
        name.invited = name.kind() == NameKind::User && invited.contains(&name.id);
    }
    Ok(ListNamesResponse { names })
}

/// Puts the stored names in place of those of the `existing` entries, and marks the others.
fn merge(existing: Names, stored: Names) -> Vec<Name> {
    let mut names = existing.clone();
    names.extend(stored);
    let to_api = |(key, name): ((NameKind, String), String)| {
        let removed = !existing.contains_key(&key);
        Name { kind: key.0.into(), id: key.1, name, removed, invited: false }
    };
    names.into_iter().map(to_api).collect()
}

/// Returns the configured entries. Only sites and agents have names there, and a cell has that of
/// its home site.
fn configured_names(config: &RoutingConfig, state: &ControlState) -> Names {
    let mut names = Names::new();
    let unnamed = |kind: NameKind, id: &str| ((kind, id.to_owned()), String::new());
    names.extend(config.queues.keys().map(|id| unnamed(NameKind::Queue, id.as_str())));
    names.extend(config.skills.keys().map(|id| unnamed(NameKind::Skill, id.as_str())));
    names.extend(config.hours.keys().map(|id| unnamed(NameKind::Hours, id.as_str())));
    names.extend(config.channel_accounts.keys().map(|id| unnamed(NameKind::Account, id.as_str())));
    for (id, site) in &config.sites {
        names.insert((NameKind::Site, id.to_string()), site.display_name.clone());
    }
    // Older conversations and tickets have a site's former ID.
    for (former, present) in &config.former_sites {
        let site = config.sites.get(present);
        let name = site.map_or_else(|| present.to_string(), |site| site.display_name.clone());
        names.insert((NameKind::Site, former.to_string()), name);
    }
    for (id, agent) in &config.agents {
        names.insert((NameKind::Agent, id.to_string()), agent.display_name.clone());
    }
    for (id, cell) in &state.cells {
        let Some(home) = config.sites.get(&cell.home) else {
            continue;
        };
        names.insert((NameKind::Cell, group_name(id.0)), home.display_name.clone());
        names.insert((NameKind::Cell, cell.name.clone()), home.display_name.clone());
    }
    names
}

/// Names each connected account as customers know it, unless that would not tell two apart.
fn channel_names(config: &RoutingConfig, channels: &Channels) -> Names {
    let mut accounts_by_name = BTreeMap::<String, Vec<String>>::new();
    for account in config.channel_accounts.keys() {
        let Some(info) = channels.info(account.as_str()) else {
            continue;
        };
        let name = if info.is_email { info.public_address } else { info.display_name };
        accounts_by_name.entry(name).or_default().push(account.to_string());
    }
    let mut names = Names::new();
    for (name, accounts) in accounts_by_name {
        if let [account] = accounts.as_slice() {
            names.insert((NameKind::Account, account.clone()), name);
        }
    }
    names
}

fn stored_names(records: &Snapshot) -> Result<Names, Refusal> {
    let mut names = Names::new();
    for stored in records.all::<DisplayName>()? {
        for (kind, prefix) in STORED_KINDS {
            if let Some(id) = stored.value.key.strip_prefix(prefix) {
                names.insert((kind, id.to_owned()), stored.value.name.clone());
            }
        }
    }
    Ok(names)
}

/// Stores a name, or deletes it if it is empty.
pub(crate) async fn set(
    store: &Store,
    request: &SetNameRequest,
    call: &ForwardCall,
) -> Result<SetNameResponse, Refusal> {
    let stored_kind = STORED_KINDS.into_iter().find(|(kind, _)| *kind == request.kind());
    let Some((_, prefix)) = stored_kind else {
        return Err(field_invalid("kind", "must be a queue, a skill, an account or hours"));
    };
    let key = format!("{prefix}{}", request.id);
    let record = DisplayName { key, name: request.name.trim().to_owned() };
    let local = store.local_control();
    let is_new = !record.name.is_empty() && local.get::<DisplayName>(&record.key)?.is_none();
    if is_new && local.all::<DisplayName>()?.len() >= NAMES_MAX {
        let problem = format!("would exceed the limit of {NAMES_MAX} names; clear an unused one");
        return Err(field_invalid("name", problem));
    }
    let rule = || async {
        let mut writes = Transaction::default();
        if record.name.is_empty() {
            writes.delete::<DisplayName>(&record.key);
        } else {
            writes.put(&record);
        }
        Ok((writes, SetNameResponse {}))
    };
    store.write(call, CONTROL_GROUP, &request.request_id, rule).await
}

#[cfg(test)]
mod tests {
    use kit::testing;
    use proto_api::v1::ErrorReason;

    use super::*;

    fn store() -> Store {
        testing::context(platform::memory::env(1), platform::config::Config::default()).0.store
    }

    async fn rename(store: &Store, step: u32, kind: NameKind, name: &str) -> Result<(), Refusal> {
        let request = SetNameRequest {
            request_id: format!("step-{step}"),
            kind: kind.into(),
            id: "billing/eu".to_owned(),
            name: name.to_owned(),
        };
        set(store, &request, &testing::admin_call(&request)).await.map(drop)
    }

    #[tokio::test]
    async fn name_is_kept_as_typed_until_it_is_replaced_or_cleared() {
        let store = store();
        let names = || stored_names(&store.local_control()).unwrap();
        let queue = (NameKind::Queue, "billing/eu".to_owned());
        rename(&store, 1, NameKind::Queue, "Rückerstattungen & Zahlungen").await.unwrap();
        rename(&store, 2, NameKind::Skill, "Billing").await.unwrap();
        assert_eq!(names()[&queue], "Rückerstattungen & Zahlungen");
        rename(&store, 3, NameKind::Queue, "退款").await.unwrap();
        assert_eq!(names()[&queue], "退款");
        rename(&store, 4, NameKind::Queue, "").await.unwrap();
        assert_eq!(names().into_values().collect::<Vec<_>>(), ["Billing"]);
    }

    #[test]
    fn stored_name_wins_and_outlasts_its_entry() {
        let account = |id: &str, name: &str| ((NameKind::Account, id.to_owned()), name.to_owned());
        let existing = Names::from([account("mail", "help@acme.example")]);
        let stored = Names::from([account("mail", "Help desk"), account("old", "Old shop")]);
        let merged = merge(existing, stored);
        let shown: Vec<_> = merged.iter().map(|entry| (&*entry.name, entry.removed)).collect();
        assert_eq!(shown, [("Help desk", false), ("Old shop", true)]);
    }

    #[tokio::test]
    async fn name_that_belongs_in_the_routing_configuration_is_refused() {
        let store = store();
        let refusal = rename(&store, 1, NameKind::Site, "Frankfurt").await.unwrap_err();
        assert_eq!(refusal.reason(), ErrorReason::FieldInvalid);
        assert!(stored_names(&store.local_control()).unwrap().is_empty());
    }
}
