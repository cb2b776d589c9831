//! Loads the repository's files into memory for `tidy`.
//!
//! Every check sees the same sorted list of files, whether it came from git, a directory walk or a
//! test.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};

/// Directories to skip when git is unavailable: build output and downloaded tools.
const SKIPPED: &[&str] = &[".git", "target", "node_modules"];
/// The data directory of a local node. Only the one at the root is skipped.
const NODE_DATA: &str = "data";

/// A text file and its contents.
#[derive(Clone, Debug)]
pub struct TextFile {
    /// The path relative to the repository root, with `/` separators.
    pub path: String,
    /// The contents of the file.
    pub text: String,
}

/// The files of a repository. For files that are not UTF-8, only the path is stored.
#[derive(Clone, Debug, Default)]
pub struct Tree {
    files: Vec<TextFile>,
    names: BTreeSet<String>,
}

impl Tree {
    /// Loads the tracked and non-ignored files under `root`. Without git, walks the directory
    /// instead.
    pub fn read(root: &Path) -> Result<Self> {
        let names = match git_paths(root) {
            Some(names) => names,
            None => walk_paths(root)?,
        };
        let mut tree = Self::default();
        for name in names {
            let path = root.join(&name);
            if !path.is_file() {
                continue; // deleted from the working tree but still in the index
            }
            let bytes = fs::read(&path).with_context(|| format!("cannot read {name}"))?;
            tree.names.insert(name.clone());
            if let Ok(text) = String::from_utf8(bytes) {
                tree.files.push(TextFile { path: name, text });
            }
        }
        Ok(tree)
    }

    /// Builds a test tree from (path, text) pairs.
    #[cfg(test)]
    pub fn from_pairs(pairs: &[(&str, &str)]) -> Self {
        let file =
            |(path, text): &(&str, &str)| TextFile { path: (*path).into(), text: (*text).into() };
        Self {
            files: pairs.iter().map(file).collect(),
            names: pairs.iter().map(|(path, _)| (*path).to_owned()).collect(),
        }
    }

    /// Returns all text files, sorted by path.
    pub fn files(&self) -> &[TextFile] {
        &self.files
    }

    /// Returns the text files with the given extension.
    pub fn with_extension<'a>(&'a self, extension: &'a str) -> impl Iterator<Item = &'a TextFile> {
        self.files.iter().filter(move |file| extension_of(&file.path) == extension)
    }

    /// Returns the text file at `path`, if there is one.
    pub fn file(&self, path: &str) -> Option<&TextFile> {
        self.files.iter().find(|file| file.path == path)
    }

    /// Returns true if `path` is a file or directory in the tree.
    pub fn contains(&self, path: &str) -> bool {
        let folder = format!("{path}/");
        path.is_empty()
            || self.names.contains(path)
            || self.names.iter().any(|name| name.starts_with(&folder))
    }
}

/// Returns the extension of the file name, or an empty string if it has none.
pub fn extension_of(path: &str) -> &str {
    file_name(path).rsplit_once('.').map_or("", |(_, extension)| extension)
}

/// Returns the last component of `path`.
pub fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

/// Lists the tracked files and the untracked files that are not ignored. Returns `None` if git is
/// unavailable or `root` is not in a repository.
fn git_paths(root: &Path) -> Option<BTreeSet<String>> {
    let listing = ["ls-files", "-z", "--cached", "--others", "--exclude-standard"];
    let output = Command::new("git").arg("-C").arg(root).args(listing).output().ok()?;
    if !output.status.success() {
        return None;
    }
    let names = String::from_utf8(output.stdout).ok()?;
    Some(names.split('\0').filter(|name| !name.is_empty()).map(str::to_owned).collect())
}

fn walk_paths(root: &Path) -> Result<BTreeSet<String>> {
    let mut names = BTreeSet::new();
    let mut folders = vec![String::new()];
    while let Some(folder) = folders.pop() {
        let entries =
            fs::read_dir(root.join(&folder)).with_context(|| format!("cannot list {folder:?}"))?;
        for entry in entries {
            let entry = entry?;
            let Ok(name) = entry.file_name().into_string() else {
                continue;
            };
            let path = if folder.is_empty() { name.clone() } else { format!("{folder}/{name}") };
            if !entry.file_type()?.is_dir() {
                names.insert(path);
            } else if !SKIPPED.contains(&name.as_str()) && path != NODE_DATA {
                folders.push(path);
            }
        }
    }
    Ok(names)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directory_walk_skips_build_output() {
        let folder = tempfile::tempdir().unwrap();
        for (path, text) in [("crates/a/src/lib.rs", "//! A."), ("target/junk.rs", "junk")] {
            let path = folder.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        fs::write(folder.path().join("picture.png"), [0xff, 0xfe, 0x00]).unwrap();

        let tree = Tree::read(folder.path()).unwrap();

        let paths: Vec<&str> = tree.files().iter().map(|file| file.path.as_str()).collect();
        assert_eq!(paths, ["crates/a/src/lib.rs"]);
        assert!(tree.contains("picture.png"), "binary files are listed by path");
        assert!(tree.contains("crates/a"), "directories are part of the tree");
        assert!(!tree.contains("crates/b"));
    }

    #[test]
    fn walk_skips_only_the_data_directory_at_the_root() {
        let folder = tempfile::tempdir().unwrap();
        for directory in ["data", "tests/data"] {
            fs::create_dir_all(folder.path().join(directory)).unwrap();
            fs::write(folder.path().join(directory).join("a.md"), "").unwrap();
        }
        let tree = Tree::read(folder.path()).unwrap();
        assert!(tree.contains("tests/data/a.md") && !tree.contains("data/a.md"));
    }

    #[test]
    fn extension_comes_from_file_name_only() {
        assert_eq!(extension_of("a.b/run"), "");
        assert_eq!(extension_of("a/x.rs"), "rs");
    }
}
