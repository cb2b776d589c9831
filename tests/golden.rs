//! Tests that this build reads the data directories and backups that each release wrote.
//!
//! `tests/data/golden/generate.sh` stored everything that these tests look for. If one fails, the
//! change would break existing installations, so fix the code and leave the files as they are.

use std::fs::{self, File};

use anyhow::{Context as _, ensure};
use flate2::read::GzDecoder;
use serde_json::Value;

use crate::support::machine::{Machine, Node};
use crate::support::{data, wait_until};

/// The releases that have golden files. The first one had no backups.
const RELEASES: [&str; 2] = ["0.1.0", "0.2.0"];
/// Keeps the files for as long as possible, because they age while they are in the repository.
const LONGEST_RETENTION: &str = "--set storage.journal_retention_days=3650";

/// Commands, and what they print for the records that the services stored.
const RECORDS: &[(&str, &[&str])] = &[
    ("routing show", &["[queue.golden]", "李伟"]),
    ("user list", &["maria", "sam"]),
    ("secret list", &["crm-signing-key"]),
    ("customer show golden:erika", &["Mustermann", "vip", "gold"]),
    ("canned-reply list", &["Thank you for waiting."]),
    ("widget show web-de", &["Acme Hilfe"]),
    ("webhook list", &["Agent feed"]),
    ("hotline list", &["+18005550100"]),
    ("callback settings web-de", &["true"]),
    ("wallboard thresholds", &[" 42\n"]),
    ("playbook list", &["storm", "Bad weather"]),
    ("attachment settings", &["image/png"]),
    ("audit list --limit 1000", &["CreateApiKey"]),
];

/// Returns a machine whose working directory holds the golden files of a release.
fn unpack(release: &str) -> anyhow::Result<Machine> {
    let machine = Machine::new()?;
    let archive = File::open(data(&format!("golden/{release}.tar.gz")))?;
    tar::Archive::new(GzDecoder::new(archive)).unpack(machine.dir.path())?;
    Ok(machine)
}

/// Reads one of the IDs and keys that were saved beside the data directory.
fn saved(machine: &Machine, name: &str) -> anyhow::Result<String> {
    Ok(fs::read_to_string(machine.path(name))?.trim().to_owned())
}

async fn serve(machine: &Machine) -> anyhow::Result<Node<'_>> {
    let flags = format!("{} {LONGEST_RETENTION}", machine.flags("fra"));
    machine.serve(&flags).await
}

/// Checks what both the data directory and the backups contain.
async fn check_content(machine: &Machine, node: &Node<'_>) -> anyhow::Result<()> {
    node.succeed("verify").await?;
    for (line, texts) in RECORDS {
        node.ensure_prints(line, texts).await?;
    }
    node.ensure_login("maria", "correct horse battery staple").await?;
    let whoami = node.whoami(&saved(machine, "api-key")?).await?;
    ensure!(whoami.stdout.contains("crm"), "{whoami:?}");
    node.ensure_channel_secrets("mail-us").await?;

    let id = saved(machine, "archived-id")?;
    let search = "conversation search --account golden --customer erika";
    node.ensure_prints(search, &[&id]).await?;
    let transcript = ["Wo ist mein Paket? 包裹在哪里？", "Hier ist der Beleg."];
    node.ensure_prints(&format!("conversation show {id}"), &transcript).await?;
    node.ensure_prints(&format!("conversation tag {id}"), &["delivery"]).await?;
    let file = saved(machine, "attachment-id")?;
    node.succeed(&format!("attachment download {id} {file} receipt.txt")).await?;
    ensure!(saved(machine, "receipt.txt")? == "Order 4711: one teapot");

    let show = format!("conversation show {}", saved(machine, "open-id")?);
    node.ensure_prints(&show, &["Guten Tag", "Ich habe eine Frage."]).await
}

/// Waits until a search by text finds the ticket that [`check_search_index`] has created.
async fn wait_until_found(node: &Node<'_>) -> anyhow::Result<()> {
    wait_until("the ticket to be indexed", || async {
        node.ensure_prints("search Teekanne", &["Teekanne-zerbrochen"]).await.is_ok()
    })
    .await
}

/// Checks that the node indexes its tickets on disk, and does so again after damage to the index.
async fn check_search_index(machine: &Machine, node: Node<'_>) -> anyhow::Result<()> {
    let dictionaries = || -> anyhow::Result<_> {
        let mut files = machine.files()?;
        files.retain(|path, _| path.extension().is_some_and(|it| it == "term"));
        ensure!(!files.is_empty(), "no index is on disk");
        Ok(files)
    };
    node.succeed("ticket create Teekanne-zerbrochen --account golden --customer erika").await?;
    wait_until_found(&node).await?;
    node.kill().await?;
    let mut damaged = dictionaries()?;
    for (path, bytes) in &mut damaged {
        bytes[0] ^= 1;
        fs::write(path, bytes)?;
    }
    let node = serve(machine).await?;
    wait_until_found(&node).await?;
    node.kill().await?;
    let is_rebuilt = dictionaries()?.keys().all(|it| !damaged.contains_key(it));
    ensure!(is_rebuilt, "the damaged index is still in use");
    Ok(())
}

async fn check_data_directory(release: &str) -> anyhow::Result<()> {
    let machine = unpack(release)?;
    let verified = machine.succeed("verify --data data").await?;
    ensure!(verified.contains("2 segments"), "no journal: {verified}");
    let node = serve(&machine).await?;
    check_content(&machine, &node).await?;
    let show = format!("conversation show {}", saved(&machine, "open-id")?);
    wait_until("the spooled message to be delivered", || async {
        let shown = node.ensure_prints(&show, &["Sind Sie noch da?"]);
        shown.await.is_ok()
    })
    .await?;
    match RELEASES.last() == Some(&release) {
        true => check_search_index(&machine, node).await,
        false => Ok(()),
    }
}

async fn check_backup(release: &str, directory: &str) -> anyhow::Result<()> {
    let machine = unpack(release)?;
    fs::remove_dir_all(machine.path("data"))?;
    let source = format!("--from {directory} --recovery-key-file recovery-key");
    machine.succeed(&format!("backup verify {source}")).await?;
    let flags = machine.flags("fra");
    let restore = format!("backup restore {source} {flags} {LONGEST_RETENTION}");
    machine.succeed(&restore).await?;
    let node = serve(&machine).await?;
    node.succeed("backup resume --yes").await?;
    check_content(&machine, &node).await
}

#[tokio::test]
async fn data_directory_of_every_release_is_served() -> anyhow::Result<()> {
    for release in RELEASES {
        check_data_directory(release).await.context(release)?;
    }
    Ok(())
}

#[tokio::test]
async fn backups_of_every_release_are_restored() -> anyhow::Result<()> {
    for release in &RELEASES[1..] {
        for directory in ["backup-encrypted", "backup-plain"] {
            let checked = check_backup(release, directory).await;
            checked.with_context(|| format!("{directory} of {release}"))?;
        }
    }
    Ok(())
}

#[tokio::test]
async fn old_data_format_is_kept_until_the_upgrade_is_finalized() -> anyhow::Result<()> {
    let machine = unpack("0.1.0")?;
    let status = async |node: &Node<'_>| -> anyhow::Result<Value> {
        let printed = node.succeed("upgrade status --output json").await?;
        Ok(serde_json::from_str(&printed)?)
    };
    let node = serve(&machine).await?;
    wait_until("the node to report its new release", || async {
        let upgrade = status(&node).await;
        upgrade.is_ok_and(|it| it["state"] == "UPGRADE_STATE_READY_TO_FINALIZE")
    })
    .await?;
    let unconfirmed = node.run("upgrade finalize", "").await?;
    unconfirmed.ensure_stderr("--yes")?;
    let expected = ["data format 1,", "0.1.0 or later", "upgrade finalize"];
    node.ensure_prints("upgrade status", &expected).await?;
    ensure!(saved(&machine, "data/format")? == "1 0.1.0");

    node.succeed("upgrade finalize --yes").await?;
    let upgrade = status(&node).await?;
    ensure!(upgrade["state"] == "UPGRADE_STATE_FINALIZED", "{upgrade}");
    let newest = &upgrade["nodes"][0]["machineVersion"];
    ensure!(upgrade["machineVersion"] == *newest, "{upgrade}");
    wait_until("the data directory to record the format", || async {
        saved(&machine, "data/format").is_ok_and(|it| it.starts_with(&format!("{newest} ")))
    })
    .await?;

    node.kill().await?;
    let node = serve(&machine).await?;
    ensure!(status(&node).await? == upgrade);
    check_content(&machine, &node).await
}

#[tokio::test]
async fn restore_of_the_first_data_format_warns_that_its_release_ignores_the_pause()
-> anyhow::Result<()> {
    let machine = unpack("0.1.0")?;
    let node = serve(&machine).await?;
    let key = node.succeed("backup rotate-key --yes").await?;
    fs::write(machine.path("recovery-key"), key.trim())?;
    node.succeed("backup configure --to $PWD/backups").await?;
    node.succeed("backup create").await?;
    node.kill().await?;
    fs::remove_dir_all(machine.path("data"))?;
    let flags = machine.flags("fra");
    let restore = format!("backup restore --from backups --recovery-key-file recovery-key {flags}");
    let restored = machine.run(&restore).await?;
    restored.ensure_stderr("release 0.1.0 can run on this data and ignores the pause")
}

#[tokio::test]
async fn newer_data_format_is_refused_with_the_release_that_it_needs() -> anyhow::Result<()> {
    let machine = unpack("0.2.0")?;
    fs::write(machine.path("data/format"), "999 47.1.0\n")?;
    let before = machine.files()?;
    let flags = machine.flags("fra");
    for command in [
        format!("serve {flags}"),
        format!("recover --accept-data-loss {flags}"),
        "verify --data data".to_owned(),
    ] {
        let refused = machine.run(&command).await?;
        refused.ensure_stderr("needs Antiphon 47.1.0 or later")?;
        refused.ensure_stderr("reason: RELEASE_TOO_OLD")?;
        ensure!(machine.files()? == before, "{command} changed the data");
    }
    Ok(())
}
