//! Takes a retired site out of the text of a routing configuration, and keeps the comments.
//!
//! Rules and conditions that name the site are decisions of their author, so they stay. Validation
//! then reports each of them.

use toml_edit::{DocumentMut, Item, TableLike, TomlError, Value};
use types::ids::SiteId;

/// Returns `text` with the channel accounts and agents of `site` at `successor`, and without the
/// site's own section, its local waits and its place in residencies. A successor that has no section
/// takes over the site's time zone.
///
/// # Errors
/// Fails if `text` is not TOML.
pub fn without_site(text: &str, site: &SiteId, successor: &SiteId) -> Result<String, TomlError> {
    let (site, successor) = (site.as_str(), successor.as_str());
    let mut document: DocumentMut = text.parse()?;
    if let Some(sites) = document.get_mut("site").and_then(Item::as_table_like_mut)
        && let Some(mut section) = sites.remove(site)
        && !sites.contains_key(successor)
    {
        if let Some(name) = section.get_mut("name").and_then(Item::as_value_mut) {
            replace(name, successor);
        }
        sites.insert(successor, section);
    }
    for kind in ["channel_account", "agent"] {
        for table in tables(&mut document, kind) {
            let own = table.get_mut("site").and_then(Item::as_value_mut);
            if let Some(own) = own.filter(|own| own.as_str() == Some(site)) {
                replace(own, successor);
            }
            let residency = table.get_mut("residency").and_then(Item::as_array_mut);
            // An empty list would lift the restriction.
            if let Some(residency) = residency.filter(|residency| residency.len() > 1) {
                residency.retain(|allowed| allowed.as_str() != Some(site));
            }
        }
    }
    for queue in tables(&mut document, "queue") {
        if let Some(waits) = queue.get_mut("local_wait_by_site").and_then(Item::as_table_like_mut) {
            waits.remove(site);
        }
    }
    Ok(document.to_string())
}

/// Returns the tables of one kind, such as each `[agent.NAME]`.
pub(super) fn tables<'a>(document: &'a mut DocumentMut, kind: &str) -> Vec<&'a mut dyn TableLike> {
    let Some(all) = document.get_mut(kind).and_then(Item::as_table_like_mut) else {
        return Vec::new();
    };
    all.iter_mut().filter_map(|(_, item)| item.as_table_like_mut()).collect()
}

/// Replaces a value, and keeps the comment after it.
pub(super) fn replace(value: &mut Value, text: &str) {
    let decor = value.decor().clone();
    *value = text.into();
    *value.decor_mut() = decor;
}

#[cfg(test)]
mod tests {
    use super::*;

    fn edited(text: &str) -> String {
        let [site, successor] = ["sha", "fra"].map(|name| SiteId::new(name).unwrap());
        without_site(text, &site, &successor).unwrap()
    }

    #[test]
    fn accounts_and_agents_move_and_other_rules_stay() {
        let before = "[site.fra]\n[site.sha]\n\
                      [channel_account.web]\nsite = \"sha\" # China\nresidency = [\"fra\", \"sha\"]\n\
                      [agent]\nmei = { site = \"sha\" }\n\
                      [queue.vip]\nsites = [\"sha\"]\nlocal_wait_by_site = { sha = \"9s\" }\n";
        let after = "[site.fra]\n\
                     [channel_account.web]\nsite = \"fra\" # China\nresidency = [\"fra\"]\n\
                     [agent]\nmei = { site = \"fra\" }\n\
                     [queue.vip]\nsites = [\"sha\"]\nlocal_wait_by_site = {}\n";
        assert_eq!(edited(before), after);
    }

    #[test]
    fn successor_without_a_section_inherits_the_time_zone() {
        let before = "[site.sha]\nname = \"Shanghai\"\ntime_zone = \"Asia/Shanghai\"\n";
        assert_eq!(edited(before), "[site.fra]\nname = \"fra\"\ntime_zone = \"Asia/Shanghai\"\n");
    }
}
