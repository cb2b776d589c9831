//! Where the indexes are stored: in `search/CELL.INDEX`.
//!
//! A node without a real disk keeps them in memory. The index library bypasses `env.disk`.

use std::path::{Path, PathBuf};

use fulltext::{Index, WRITER_BYTES, Writer};
use kit::ServiceContext;
use platform::{Env, MemoryBudget};

use crate::search::indexes::Failure;

/// The free disk space below which an index does not grow, to leave it to the log.
const FREE_BYTES_MIN: u64 = 1 << 30;
/// On a small disk, that space is the disk's size divided by this number.
const FREE_SHARE_DIVISOR: u64 = 20;

/// Returns the directory of the indexes, or `None` if the node has no real disk. Only the indexes of
/// a real disk need free space.
pub(crate) fn root(context: &ServiceContext) -> Option<PathBuf> {
    (context.env.indexes.min_free_bytes() > 0).then(|| context.data_dir.join("search"))
}

/// Returns the names of the index directories that exist.
pub(crate) async fn names(context: &ServiceContext) -> Vec<String> {
    match root(context) {
        Some(root) => context.env.disk.list_dirs(&root).await.unwrap_or_default(),
        None => Vec::new(),
    }
}

/// Deletes everything but the indexes of the named cells.
pub(crate) async fn sweep(context: &ServiceContext, root: &Path, cells: &[String]) {
    for name in names(context).await {
        if !cells.iter().any(|cell| belongs_to(&name, cell)) {
            let path = root.join(name);
            context.env.compute.run(move || remove(&path)).await;
        }
    }
}

/// Deletes the index directory `name`, and fails if it remains.
pub(crate) async fn remove_named(
    context: &ServiceContext,
    root: &Path,
    name: &str,
) -> Result<(), String> {
    let path = root.join(name);
    let is_removed = move || {
        remove(&path);
        !path.exists()
    };
    if context.env.compute.run(is_removed).await {
        Ok(())
    } else {
        Err(format!("the search index {name} could not be deleted"))
    }
}

pub(crate) fn belongs_to(name: &str, cell: &str) -> bool {
    name.split_once('.').is_some_and(|(prefix, _)| prefix == cell)
}

/// Deletes the directory of an index.
pub(crate) fn remove(directory: &Path) {
    if let Err(error) = std::fs::remove_dir_all(directory)
        && error.kind() != std::io::ErrorKind::NotFound
    {
        tracing::warn!(directory = %directory.display(), %error, "cannot delete a search index");
    }
}

/// Returns true if the index in an existing directory, or in memory, may be written.
///
/// Deletions need room too, and a write that fails discards the index.
pub(crate) async fn has_room(env: &Env, directory: Option<&Path>) -> bool {
    let Some(directory) = directory else {
        return true;
    };
    env.disk.space(directory).await.ok().is_none_or(|space| {
        space.free_bytes >= FREE_BYTES_MIN.min(space.total_bytes / FREE_SHARE_DIVISOR)
    })
}

/// An index with its writer.
pub(crate) struct Opened {
    pub(crate) index: Index,
    pub(crate) writer: Writer,
    /// The checkpoint of the last commit. Empty for a new index.
    pub(crate) checkpoint: String,
}

/// Opens an index, or starts an empty one if it is damaged or its checkpoint is not usable.
pub(crate) fn open(
    directory: Option<&Path>,
    memory: MemoryBudget,
    is_usable: &dyn Fn(&str) -> bool,
) -> Result<Opened, Failure> {
    let Some(directory) = directory else {
        return in_memory();
    };
    let open = || {
        std::fs::create_dir_all(directory).ok()?;
        let index = Index::open(directory).ok()?;
        let checkpoint = index.checkpoint().ok()?;
        let is_new = checkpoint.is_empty() && index.documents() == 0;
        if !is_new && !is_usable(&checkpoint) {
            return None;
        }
        let writer = index.writer_within(memory.scale(WRITER_BYTES)).ok()?;
        Some(Opened { index, writer, checkpoint })
    };
    let opened = open().or_else(|| {
        let path = directory.display();
        tracing::warn!(directory = %path, "cannot open a search index; building it again");
        remove(directory);
        open()
    });
    opened.ok_or(Failure::Unavailable)
}

/// Creates an empty index in memory.
fn in_memory() -> Result<Opened, Failure> {
    let index = Index::in_memory()?;
    let writer = index.writer()?;
    Ok(Opened { index, writer, checkpoint: String::new() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn index_belongs_to_exactly_its_cell() {
        assert!(belongs_to("c1.tickets", "c1"));
        assert!(!belongs_to("c1", "c1") && !belongs_to("c10.tickets", "c1"));
    }
}
