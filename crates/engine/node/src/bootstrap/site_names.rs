//! Follows a change of the ID of this node's site.
//!
//! The node cannot write its configuration, so it lists its site's IDs in the data directory, oldest
//! first. It then starts again, and a `site.name` that is in the list stands for the last one.

use std::io;
use std::path::{Path, PathBuf};

use cluster::control_state::ControlStateWatch;
use platform::Env;
use storage::{DataDir, NodeIdentity, files};
use types::ids::SiteId;

use crate::bootstrap::NodeError;

/// The file that lists the IDs, one on each line. Only the node of a renamed site has it.
pub const SITE_NAMES_FILE: &str = "site-names";

/// Returns the present ID of the site `name`, if the text of [`SITE_NAMES_FILE`] shows that it has changed.
pub fn renamed_site<'a>(list: &'a str, name: &str) -> Option<&'a str> {
    list.lines().skip_while(|former| *former != name).skip(1).last()
}

async fn read(env: &Env, dir: &Path) -> io::Result<String> {
    let stored = files::read(env, &dir.join(SITE_NAMES_FILE)).await?;
    Ok(String::from_utf8_lossy(&stored.unwrap_or_default()).into_owned())
}

/// Waits until the cluster has renamed `site`, and records that. Returns why the node must stop.
pub async fn watch(
    env: Env,
    dir: PathBuf,
    site: String,
    mut control: ControlStateWatch,
) -> NodeError {
    let own = SiteId::new(&site).ok();
    let present = loop {
        let state = control.latest_and_mark_seen();
        if let Some(present) = own.as_ref().and_then(|own| state.renamed_site(own)) {
            break present.to_string();
        }
        if control.changed().await.is_err() {
            return std::future::pending().await;
        }
    };
    let record = async {
        let mut list = read(&env, &dir).await?;
        if list.is_empty() {
            list = format!("{site}\n");
        }
        files::write(&env, &dir, SITE_NAMES_FILE, format!("{list}{present}\n").into()).await
    };
    match record.await {
        Ok(()) => NodeError::SiteRenamed { site: present },
        Err(error) => error.into(),
    }
}

/// Gives a starting node's identity the ID that [`watch`] has recorded.
///
/// # Errors
/// Fails on a disk error.
pub async fn update_identity(env: &Env, data: &mut DataDir) -> Result<(), NodeError> {
    let Some(identity) = data.identity().cloned() else {
        return Ok(());
    };
    let list = read(env, data.path()).await?;
    if let Some(site) = renamed_site(&list, &identity.site) {
        data.replace_identity(NodeIdentity { site: site.to_owned(), ..identity }).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_former_id_stands_for_the_last() {
        let present =
            ["main", "fra", "muc", "sha"].map(|name| renamed_site("main\nfra\nmuc\n", name));
        assert_eq!(present, [Some("muc"), Some("muc"), None, None]);
    }
}
