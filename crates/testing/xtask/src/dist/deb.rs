//! Builds the Debian package from the templates and scripts in `deploy/debian`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use super::layout::{self, Prefix};
use super::system::{self, copy, output, read, write};
use super::{Release, VERSION};

const MAINTAINER: &str = "Antiphon maintainers <maintainers@antiphon.example>";

/// Files in `deploy/debian`, and their paths in the package.
const FILES: [(&str, &str); 6] = [
    ("conffiles", "DEBIAN/conffiles"),
    ("postinst", "DEBIAN/postinst"),
    ("postrm", "DEBIAN/postrm"),
    ("prerm", "DEBIAN/prerm"),
    ("default", "etc/default/antiphon"),
    ("needrestart.conf", "etc/needrestart/conf.d/antiphon.conf"),
];

/// Writes the package to `out`, and returns its path.
pub fn build(release: &Release, out: &Path) -> Result<PathBuf> {
    let source = release.root.join("deploy/debian");
    let tree = release.staging.join("debian/antiphon");
    layout::install(release, &tree.join("usr"), Prefix::System)?;
    for (name, path) in FILES {
        copy(&source.join(name), &tree.join(path))?;
    }

    // A tilde makes a pre-release sort before its release.
    let version = VERSION.replacen('-', "~", 1);
    let template = |name: &str| -> Result<String> {
        let text = read(&source.join(name))?.replace("@VERSION@", &version);
        Ok(text.replace("@MAINTAINER@", MAINTAINER))
    };
    let date = output(Command::new("date").args(["-uR", &format!("-d@{}", release.epoch)]))?;
    let changelog = tree.join("usr/share/doc/antiphon/changelog");
    write(&changelog, &template("changelog")?.replace("@DATE@", date.trim()))?;
    system::gzip(&changelog)?;

    let mut files = system::files(&tree)?;
    files.retain(|path| path.starts_with("usr/"));
    let sums = output(Command::new("md5sum").args(&files).current_dir(&tree))?;
    write(&tree.join("DEBIAN/md5sums"), &sums)?;
    let mut size_kib = 0;
    for path in &files {
        size_kib += fs::metadata(tree.join(path))?.len().div_ceil(1024);
    }
    let architecture = output(Command::new("dpkg").arg("--print-architecture"))?;
    let architecture = architecture.trim();
    let control = template("control")?
        .replace("@ARCHITECTURE@", architecture)
        .replace("@INSTALLED_SIZE@", &size_kib.to_string())
        .replace("@LIBRARIES@", &libraries(&release.staging)?);
    write(&tree.join("DEBIAN/control"), &control)?;
    system::normalize_modes(&tree)?;

    let path = out.join(format!("antiphon_{version}_{architecture}.deb"));
    let compression = if release.fast { ["-Zgzip", "-z1"] } else { ["-Zxz", "-z6"] };
    let mut dpkg = Command::new("dpkg-deb");
    dpkg.env("SOURCE_DATE_EPOCH", &release.epoch);
    dpkg.args(compression).args(["--root-owner-group", "--build"]);
    output(dpkg.arg(&tree).arg(&path))?;
    Ok(path)
}

/// Returns the packages of the shared libraries that the binary needs, as a `Depends` value.
fn libraries(staging: &Path) -> Result<String> {
    // dpkg-shlibdeps runs only in a directory that looks like a source package.
    write(&staging.join("debian/control"), "Source: antiphon\n")?;
    let mut command = Command::new("dpkg-shlibdeps");
    command.args(["-O", "debian/antiphon/usr/bin/antiphon"]);
    let printed = output(command.current_dir(staging))?;
    let list = printed.trim().strip_prefix("shlibs:Depends=");
    Ok(list.context("dpkg-shlibdeps found no library")?.to_owned())
}
