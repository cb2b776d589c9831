//! Arranges the binary, man pages, completions, unit and documentation under an installation
//! prefix.

use std::path::Path;
use std::process::Command;

use anyhow::Result;

use super::Release;
use super::system::{copy, gzip, output, read, write};

/// The repository files that are installed as examples.
const EXAMPLES: [&str; 5] = [
    "deploy/alerts.yml",
    "deploy/dashboards/antiphon.json",
    "deploy/routing-minimal.toml",
    "deploy/routing.toml",
    "deploy/systemd/backup-directory.conf",
];

/// Where a package is installed.
#[derive(Clone, Copy)]
pub enum Prefix {
    /// `/usr`, for the Debian package.
    System,
    /// `/usr/local`, for the tarball.
    Local,
}

/// Writes the files that belong under `prefix` to `tree`.
pub fn install(release: &Release, tree: &Path, prefix: Prefix) -> Result<()> {
    let (program, zsh_dir) = match prefix {
        Prefix::System => ("/usr/bin/antiphon", "vendor-completions"),
        Prefix::Local => ("/usr/local/bin/antiphon", "site-functions"),
    };
    copy(&release.binary, &tree.join("bin/antiphon"))?;
    let unit = read(&release.root.join("deploy/systemd/antiphon.service"))?;
    let unit = unit.replace("/usr/bin/antiphon", program);
    write(&tree.join("lib/systemd/system/antiphon.service"), &unit)?;

    let share = tree.join("share");
    let man = share.join("man/man1");
    output(Command::new(&release.binary).args(["man", "--dir"]).arg(&man))?;
    gzip(&man)?;
    for (shell, path) in [
        ("bash", "bash-completion/completions/antiphon"),
        ("fish", "fish/vendor_completions.d/antiphon.fish"),
        ("zsh", &format!("zsh/{zsh_dir}/_antiphon")),
    ] {
        let script = output(Command::new(&release.binary).args(["completion", shell]))?;
        write(&share.join(path), &script)?;
    }
    documentation(release, &share.join("doc/antiphon"), prefix)
}

fn documentation(release: &Release, doc: &Path, prefix: Prefix) -> Result<()> {
    let root = &release.root;
    match prefix {
        Prefix::System => {
            copy(&root.join("deploy/debian/copyright"), &doc.join("copyright"))?;
            copy(&root.join("CHANGELOG.md"), &doc.join("NEWS"))?;
            gzip(&doc.join("NEWS"))?;
        }
        Prefix::Local => {
            copy(&root.join("LICENSE"), &doc.join("LICENSE"))?;
            copy(&root.join("CHANGELOG.md"), &doc.join("CHANGELOG.md"))?;
        }
    }
    copy(&release.notices, &doc.join("THIRD-PARTY-NOTICES.txt"))?;
    copy(&release.sbom, &doc.join("sbom.cdx.json"))?;
    let sysroot = output(Command::new("rustc").args(["--print", "sysroot"]))?;
    let rust_notices = Path::new(sysroot.trim()).join("share/doc/rust/COPYRIGHT-library.html");
    copy(&rust_notices, &doc.join("COPYRIGHT-library.html"))?;

    let examples = doc.join("examples");
    for path in EXAMPLES {
        copy(&root.join(path), &examples.join(crate::tree::file_name(path)))?;
    }
    let defaults = output(Command::new(&release.binary).args(["config", "default"]))?;
    write(&examples.join("antiphon.toml"), &defaults)
}
