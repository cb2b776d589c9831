//! Runs system tools and accesses files, with errors that name the command or the path.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};

/// Runs a command and returns its standard output. Its standard error goes to the terminal.
pub fn output(command: &mut Command) -> Result<String> {
    let result = command.env("LC_ALL", "C").stderr(Stdio::inherit()).output();
    let result = result.with_context(|| format!("cannot start {:?}", command.get_program()))?;
    ensure!(result.status.success(), "{command:?}: {}", result.status);
    Ok(String::from_utf8(result.stdout)?)
}

/// Reads a text file, and replaces any bytes that are not UTF-8.
pub fn read(path: &Path) -> Result<String> {
    let bytes = fs::read(path).with_context(|| format!("cannot read {}", path.display()))?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// Writes a file, and creates its directory if necessary.
pub fn write(path: &Path, text: &str) -> Result<()> {
    create_parent(path)?;
    fs::write(path, text).with_context(|| format!("cannot write {}", path.display()))
}

/// Copies a file with its mode, and creates the destination's directory if necessary.
pub fn copy(from: &Path, to: &Path) -> Result<()> {
    create_parent(to)?;
    let copied = fs::copy(from, to).map(drop);
    copied.with_context(|| format!("cannot copy {} to {}", from.display(), to.display()))
}

fn create_parent(path: &Path) -> Result<()> {
    let parent = path.parent().unwrap_or(path);
    fs::create_dir_all(parent).with_context(|| format!("cannot create {}", parent.display()))
}

/// Returns the sorted paths of all files under `dir`, relative to it.
pub fn files(dir: &Path) -> Result<Vec<String>> {
    let mut find = Command::new("find");
    let listing = output(find.arg(dir).args(["-type", "f", "-printf", "%P\\n"]))?;
    let mut paths: Vec<String> = listing.lines().map(str::to_owned).collect();
    paths.sort();
    Ok(paths)
}

/// Replaces a file, or each file in a directory, with a compressed one that has no timestamp.
pub fn gzip(path: &Path) -> Result<()> {
    output(Command::new("gzip").arg("-9nr").arg(path)).map(drop)
}

/// Sets every mode under `dir` to 0755 or 0644, so that packages do not depend on the umask.
pub fn normalize_modes(dir: &Path) -> Result<()> {
    output(Command::new("chmod").args(["-R", "u=rwX,go=rX,a-s"]).arg(dir)).map(drop)
}
