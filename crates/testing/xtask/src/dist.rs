//! Builds the release packages for `cargo xtask dist`.
//!
//! `components` lists the third-party software in the binary, and `sbom` and `notices` describe it.
//! `layout` arranges the files that the tarball and the Debian package (`deb`) both install.
//!
//! Invariant: the same binary, commit and system tools produce the same bytes. No package records
//! the current time, the user or a path of the build machine.

mod components;
mod deb;
mod layout;
mod notices;
mod sbom;
mod system;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use self::layout::Prefix;
use self::system::{output, write};
use crate::gate::cargo;

/// Selects the package and features of the released binary, for both the build and the SBOM.
const SELECTION: [&str; 3] = ["--package", "cli", "--locked"];
const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The flags of `cargo xtask dist`.
#[derive(Debug, Default, PartialEq)]
pub struct Options {
    binary: Option<PathBuf>,
    out: Option<PathBuf>,
}

impl Options {
    /// Parses the flags. Returns `None` if one is unknown or has no value.
    pub fn parse(flags: &[&str]) -> Option<Self> {
        let mut options = Self::default();
        for pair in flags.chunks(2) {
            match pair {
                ["--binary", path] => options.binary = Some(path.into()),
                ["--out", path] => options.out = Some(path.into()),
                _ => return None,
            }
        }
        Some(options)
    }
}

/// The inputs that all packages share.
struct Release {
    root: PathBuf,
    /// The stripped binary.
    binary: PathBuf,
    sbom: PathBuf,
    notices: PathBuf,
    /// The directory in which packages are assembled.
    staging: PathBuf,
    /// The modification time of every packaged file, in seconds since 1970.
    epoch: String,
    /// If true, compression favors speed over size.
    fast: bool,
}

/// Writes the packages and their checksums, and prints their paths.
pub fn run(root: &Path, options: &Options) -> Result<()> {
    let host = output(Command::new("rustc").args(["--print", "host-tuple"]))?;
    let host = host.trim();
    let metadata = metadata(root, host)?;
    let target = Path::new(text(&metadata, "target_directory")?);
    let out = options.out.clone();
    let out = std::path::absolute(out.unwrap_or_else(|| target.join("dist-packages")))?;
    let name = format!("antiphon-{VERSION}-{host}");
    let release = Release {
        root: root.to_owned(),
        binary: out.join("antiphon"),
        sbom: out.join(format!("{name}.cdx.json")),
        notices: out.join("THIRD-PARTY-NOTICES.txt"),
        staging: out.join(".staging"),
        epoch: epoch(root)?,
        fast: options.binary.is_some(),
    };

    // A license problem should stop the command before the long build.
    let inventory = components::read(root, &metadata)?;
    let notices = notices::render(&inventory.components);
    let built = match &options.binary {
        Some(binary) => std::path::absolute(binary)?,
        None => build(root, target)?,
    };
    check_version(&built)?;
    if release.staging.exists() {
        fs::remove_dir_all(&release.staging)?;
    }
    write(&release.notices, &notices)?;
    write(&release.sbom, &format!("{:#}\n", sbom::render(&inventory)))?;
    let mut strip = Command::new("strip");
    strip.args(["--remove-section=.comment", "-o"]);
    output(strip.arg(&release.binary).arg(built))?;

    let tarball = tarball(&release, &name, &out)?;
    let deb = deb::build(&release, &out)?;
    fs::remove_dir_all(&release.staging)?;
    let files = [release.binary, tarball, deb, release.sbom, release.notices];
    let names = files.iter().filter_map(|file| file.file_name());
    let sums = output(Command::new("sha256sum").current_dir(&out).args(names))?;
    write(&out.join("SHA256SUMS"), &sums)?;
    for file in files.iter().chain([&out.join("SHA256SUMS")]) {
        println!("{}", file.display());
    }
    Ok(())
}

fn metadata(root: &Path, host: &str) -> Result<Value> {
    let mut command = Command::new(cargo());
    command.args(["metadata", "--format-version=1", "--locked"]);
    command.args(["--filter-platform", host]).current_dir(root);
    Ok(serde_json::from_str(&output(&mut command)?)?)
}

/// Returns the string field `key` of a JSON object.
fn text<'a>(object: &'a Value, key: &str) -> Result<&'a str> {
    let value = object[key].as_str();
    value.with_context(|| format!("the field `{key}` is missing"))
}

/// Returns `SOURCE_DATE_EPOCH`, or the time of the last commit.
fn epoch(root: &Path) -> Result<String> {
    #[allow(
        clippy::disallowed_methods,
        reason = "reproducible builds set this variable by convention"
    )]
    if let Ok(epoch) = std::env::var("SOURCE_DATE_EPOCH") {
        return Ok(epoch);
    }
    let mut git = Command::new("git");
    let time = output(git.args(["log", "-1", "--format=%ct"]).current_dir(root));
    let time = time.context("outside a Git repository, set SOURCE_DATE_EPOCH")?;
    Ok(time.trim().to_owned())
}

fn build(root: &Path, target: &Path) -> Result<PathBuf> {
    let mut build = Command::new(cargo());
    build.args(["build", "--profile", "dist"]).args(SELECTION);
    output(build.current_dir(root))?;
    Ok(target.join("dist/antiphon"))
}

/// Refuses a binary of another version, because the SBOM and the notices describe this checkout.
fn check_version(binary: &Path) -> Result<()> {
    let printed = output(Command::new(binary).arg("--version"))?;
    ensure!(
        printed.split_whitespace().nth(1) == Some(VERSION),
        "{} is `{}`, but this checkout is version {VERSION}",
        binary.display(),
        printed.trim()
    );
    Ok(())
}

fn tarball(release: &Release, name: &str, out: &Path) -> Result<PathBuf> {
    let tree = release.staging.join(name);
    layout::install(release, &tree, Prefix::Local)?;
    system::normalize_modes(&tree)?;
    let path = out.join(format!("{name}.tar.gz"));
    let level = if release.fast { 1 } else { 9 };
    let mut tar = Command::new("tar");
    tar.args(["--create", "--format=gnu", "--sort=name"])
        .args(["--owner=0", "--group=0", "--numeric-owner"])
        .arg(format!("--mtime=@{}", release.epoch))
        .arg(format!("--use-compress-program=gzip -n -{level}"));
    tar.arg("--file").arg(&path).arg(name);
    output(tar.current_dir(&release.staging))?;
    Ok(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_or_incomplete_flags_are_refused() {
        assert_eq!(Options::parse(&["--binary"]), None);
        assert_eq!(Options::parse(&["--target", "x"]), None);
        let options = Options::parse(&["--out", "a", "--binary", "b"]).unwrap();
        assert_eq!(options.out, Some("a".into()));
        assert_eq!(options.binary, Some("b".into()));
    }
}
