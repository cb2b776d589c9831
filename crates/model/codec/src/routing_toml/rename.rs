//! Gives a site a new ID in the text of a routing configuration, and keeps the comments.
//!
//! Conditions are not parsed here. Validation reports each one that names the former ID.

use toml_edit::{DocumentMut, Item, Key, TableLike, TomlError};
use types::ids::SiteId;

use super::retire::{replace, tables};

/// Returns `text` with `to` wherever a key or a value is the ID of the site `from`.
///
/// # Errors
/// Fails if `text` is not TOML.
pub fn with_site_renamed(text: &str, from: &SiteId, to: &SiteId) -> Result<String, TomlError> {
    let (from, to) = (from.as_str(), to.as_str());
    let mut document: DocumentMut = text.parse()?;
    rename_key(document.get_mut("site"), from, to);
    for kind in ["channel_account", "agent", "queue"] {
        for table in tables(&mut document, kind) {
            rename_in(table, from, to);
        }
    }
    Ok(document.to_string())
}

/// Renames the site in an account, an agent, a queue or one of a queue's overflow steps.
fn rename_in(table: &mut dyn TableLike, from: &str, to: &str) {
    rename_key(table.get_mut("local_wait_by_site"), from, to);
    for (key, item) in table.iter_mut() {
        let names_sites = ["site", "sites", "residency"].contains(&key.get());
        match item {
            Item::ArrayOfTables(steps) => {
                steps.iter_mut().for_each(|step| rename_in(step, from, to));
            }
            Item::Value(toml_edit::Value::Array(values)) => {
                for value in values.iter_mut() {
                    if let Some(step) = value.as_inline_table_mut() {
                        rename_in(step, from, to);
                    } else if names_sites && value.as_str() == Some(from) {
                        replace(value, to);
                    }
                }
            }
            Item::Value(value) if names_sites && value.as_str() == Some(from) => replace(value, to),
            _ => {}
        }
    }
}

/// Renames an entry of a table. One that the table already has under the new key is kept instead.
fn rename_key(table: Option<&mut Item>, from: &str, to: &str) {
    let Some(table) = table.and_then(Item::as_table_like_mut) else {
        return;
    };
    let decor = table.key(from).map(|key| key.leaf_decor().clone()).unwrap_or_default();
    if let Some(item) = table.remove(from) {
        table.entry_format(&Key::new(to).with_leaf_decor(decor)).or_insert(item);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_use_as_a_site_changes_and_no_other() {
        let text = "# Head office.\n[site.SITE]\nname = \"main\"\n\
                    [channel_account.main]\nsite = \"SITE\" # EU\nqueue = \"main\"\n\
                    residency = [\"SITE\", \"sha\"]\n\
                    [agent]\nmei = { site = \"SITE\", team = \"main\" }\n\
                    [queue.main]\nsites = [\"SITE\"]\nlocal_wait_by_site = { SITE = \"9s\" }\n\
                    [[queue.main.overflow]]\nsites = [\"SITE\"]\n\
                    [queue.vip]\noverflow = [{ sites = [\"SITE\"] }]\n";
        let [from, to] = ["main", "fra"].map(|name| SiteId::new(name).unwrap());
        let renamed = with_site_renamed(&text.replace("SITE", "main"), &from, &to).unwrap();
        assert_eq!(renamed, text.replace("SITE", "fra"));
    }
}
