//! Keeps customer data private to the user who runs Antiphon.
//!
//! The process's umask covers every file that it creates, including those that libraries create. A
//! data directory that already existed is restricted separately.

use std::fs::{self, DirEntry, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use rustix::fs::Mode;

/// The permission bits of the group and of other users.
const GROUP_AND_OTHERS: u32 = 0o077;
/// The sticky bit, which marks a directory that all users share, such as `/tmp`.
const STICKY: u32 = 0o1000;
/// The directories that a node's own volume contains, in addition to `damaged-ID`.
const OWN_DIRS: &[&str] =
    &["archive", "journal", "log", "lost+found", "search", "snapshots", "spool"];

/// Makes this process create files with mode 0600 and directories with mode 0700.
pub fn restrict_new_files() {
    rustix::process::umask(Mode::RWXG | Mode::RWXO);
}

/// Removes the access of other users to a data directory. Returns a warning if they keep it, which
/// happens if the directory belongs to another user or also has other purposes.
pub fn restrict_data_dir(dir: &Path) -> Option<String> {
    let error = restrict(dir).err()?;
    let dir = dir.display();
    Some(format!(
        "other users can access the data directory {dir} ({error}); use a dedicated directory \
         with mode 0700"
    ))
}

fn restrict(dir: &Path) -> io::Result<()> {
    let mode = fs::metadata(dir)?.permissions().mode();
    if mode & GROUP_AND_OTHERS == 0 {
        return Ok(());
    }
    if mode & STICKY != 0 || fs::read_dir(dir)?.flatten().any(is_foreign_dir) {
        return Err(io::Error::other("it is shared with other programs"));
    }
    fs::set_permissions(dir, Permissions::from_mode(mode & !GROUP_AND_OTHERS))
}

fn is_foreign_dir(entry: DirEntry) -> bool {
    let name = entry.file_name();
    let name = name.to_string_lossy();
    entry.path().is_dir() && !OWN_DIRS.contains(&&*name) && !name.starts_with("damaged-")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the mode of a directory after it is restricted, and whether there was a warning.
    fn restricted(mode: u32, child: &str) -> (u32, bool) {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join(child)).unwrap();
        fs::set_permissions(dir.path(), Permissions::from_mode(mode)).unwrap();
        let warning = restrict_data_dir(dir.path());
        let mode = fs::metadata(dir.path()).unwrap().permissions().mode();
        (mode & 0o7777, warning.is_some())
    }

    #[test]
    fn dedicated_directory_is_made_private() {
        assert_eq!(restricted(0o755, "log"), (0o700, false));
        assert_eq!(restricted(0o777, "damaged-2"), (0o700, false));
    }

    #[test]
    fn shared_directory_is_reported_and_left_unchanged() {
        assert_eq!(restricted(0o755, "postgresql"), (0o755, true));
        assert_eq!(restricted(0o1777, "log"), (0o1777, true));
    }
}
