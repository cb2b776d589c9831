//! Tests that this build reads the data directories and backups that each release wrote.
//!
//! `tests/data/golden/generate.sh` stored everything that these tests look for. If one fails, the
//! change would break existing installations, so fix the code and leave the files as they are.

use std::fs::{self, File};

use anyhow::{Context as _, ensure};
use flate2::read::GzDecoder;

use crate::support::machine::{Machine, Node};
use crate::support::{data, wait_until};

/// A build that has golden files.
struct Release {
    name: &'static str,
    /// The content of its file `format`.
    format: &'static str,
    /// What it has stored in addition to [`RECORDS`].
    records: &'static [Printed],
}

/// A command, and texts that it prints.
type Printed = (&'static str, &'static [&'static str]);

/// Oldest first.
const RELEASES: [Release; 3] = [
    Release { name: "0.3.0", format: "10 0.3.0", records: &[] },
    Release { name: "0.3.0-c911ee51", format: "10 0.3.0", records: &[] },
    Release { name: "0.4.0", format: "11 0.4.0", records: CATEGORIES },
];
/// The content of the file `format` once the newest format is finalized.
const NEWEST_FORMAT: &str = "11 0.4.0";
/// Keeps the files for as long as possible, because they age while they are in the repository.
const LONGEST_RETENTION: &str = "--set storage.journal_retention_days=3650";

/// The records that the services of every release have stored.
const RECORDS: &[Printed] = &[
    ("routing show", &["[queue.golden]", "李伟"]),
    ("user list", &["maria", "sam"]),
    ("secret list", &["crm-signing-key"]),
    (
        "api GetCustomer identity.account=golden identity.address=erika",
        &["Mustermann", "vip", "gold"],
    ),
    ("api ListCannedReplies", &["Thank you for waiting."]),
    ("channel widget show web-de", &["Acme Hilfe"]),
    ("webhook list", &["Agent feed"]),
    ("settings get hotline phone-us", &["+18005550100"]),
    ("settings get callbacks web-de", &["true"]),
    ("settings get wallboard", &[" 42\n"]),
    ("api ListPlaybooks", &["storm", "Bad weather"]),
    ("settings get attachments", &[" 20971520\n"]),
    ("audit list --limit 1000", &["CreateApiKey"]),
];

/// A ticket with a custom field and an organization, and what uses those.
const CATEGORIES: &[Printed] = &[
    ("api ListOrganizations", &["Teehaus Nord", "teehaus.example"]),
    ("api GetCustomer external_id=1001", &["Jo Weber", "Teehaus Nord"]),
    ("api ListTickets view_id=all --output json", &["Wasserkocher", "Teehaus Nord", "Kettles"]),
    ("api ListTicketViews --output json", &["All kettles", "CONDITION_FIELD_CUSTOM"]),
    ("settings get tickets", &["matching.all.0.values"]),
    ("report --by organization --from 2027-01-08 --to 2027-01-10", &["Teehaus Nord"]),
    ("report --by field --field product --from 2027-01-08 --to 2027-01-10", &["kettle"]),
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
async fn check_content(
    release: &Release,
    machine: &Machine,
    node: &Node<'_>,
) -> anyhow::Result<()> {
    node.succeed("verify").await?;
    for (line, texts) in RECORDS.iter().chain(release.records) {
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
    let ticket = format!("api GetTicket conversation_id={id} --columns text");
    node.ensure_prints(&ticket, &["Hier ist der Beleg."]).await?;
    node.ensure_prints(&format!("api GetAnnotations conversation_id={id}"), &["delivery"]).await?;
    let file = saved(machine, "attachment-id")?;
    node.succeed(&format!("conversation attachment download {id} {file} receipt.txt")).await?;
    ensure!(saved(machine, "receipt.txt")? == "Order 4711: one teapot");
    fs::remove_file(machine.path("receipt.txt"))?;

    let show = format!("conversation show {}", saved(machine, "open-id")?);
    node.ensure_prints(&show, &["Guten Tag", "Ich habe eine Frage."]).await
}

/// Waits until a search by text finds the ticket that [`check_search_index`] has created.
async fn wait_until_found(node: &Node<'_>) -> anyhow::Result<()> {
    wait_until("the ticket to be indexed", || async {
        node.ensure_prints("api ListTickets filter.query=Teekanne", &["Teekanne-zerbrochen"])
            .await
            .is_ok()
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
    node.succeed("api CreateTicket subject=Teekanne-zerbrochen account=golden customer=erika")
        .await?;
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

/// Checks that the node has kept the old format, so that it could still be rolled back, and that its
/// content is the same after finalizing.
async fn check_finalizing(
    release: &Release,
    machine: &Machine,
    node: &Node<'_>,
) -> anyhow::Result<()> {
    ensure!(saved(machine, "data/format")? == release.format);
    if release.format == NEWEST_FORMAT {
        return node.ensure_prints("cluster upgrade status", &["nothing to finalize"]).await;
    }

    wait_until("the node to report its release", || async {
        let texts = ["uses data format 10", "every node is upgraded"];
        node.ensure_prints("cluster upgrade status", &texts).await.is_ok()
    })
    .await?;

    node.succeed("cluster upgrade finalize --yes").await?;
    wait_for_newest_format(machine).await?;
    check_content(release, machine, node).await
}

async fn wait_for_newest_format(machine: &Machine) -> anyhow::Result<()> {
    wait_until("the newest format to be recorded", || async {
        saved(machine, "data/format").is_ok_and(|format| format == NEWEST_FORMAT)
    })
    .await
}

async fn check_data_directory(release: &Release) -> anyhow::Result<()> {
    let machine = unpack(release.name)?;
    let verified = machine.succeed("verify --data data").await?;
    ensure!(verified.contains("2 segments"), "no journal: {verified}");
    let node = serve(&machine).await?;
    check_content(release, &machine, &node).await?;
    let show = format!("conversation show {}", saved(&machine, "open-id")?);
    wait_until("the spooled message to be delivered", || async {
        let shown = node.ensure_prints(&show, &["Sind Sie noch da?"]);
        shown.await.is_ok()
    })
    .await?;
    check_finalizing(release, &machine, &node).await?;
    if RELEASES.last().is_some_and(|last| last.name == release.name) {
        check_search_index(&machine, node).await
    } else {
        Ok(())
    }
}

async fn check_backup(release: &Release, directory: &str) -> anyhow::Result<()> {
    let machine = unpack(release.name)?;
    fs::remove_dir_all(machine.path("data"))?;
    let source = format!("--from {directory} --recovery-key-file recovery-key");
    machine.succeed(&format!("backup verify {source}")).await?;
    let flags = machine.flags("fra");
    let restore = format!("backup restore {source} {flags} {LONGEST_RETENTION}");
    machine.succeed(&restore).await?;
    let node = serve(&machine).await?;
    node.succeed("backup resume --yes").await?;
    check_content(release, &machine, &node).await?;
    check_finalizing(release, &machine, &node).await
}

#[tokio::test]
async fn new_cluster_and_its_restored_backup_have_the_newest_format() -> anyhow::Result<()> {
    let machine = Machine::new()?;
    let flags = machine.flags("fra");
    machine.succeed(&format!("init --single-node {flags}")).await?;
    let node = serve(&machine).await?;
    node.ensure_prints("cluster upgrade status", &["nothing to finalize"]).await?;
    wait_for_newest_format(&machine).await?;

    node.succeed("backup configure --to $PWD/backups --every off --encrypt false").await?;
    let key = node.succeed("api RotateRecoveryKey --print recovery_key").await?;
    fs::write(machine.path("recovery-key"), key)?;
    node.succeed("backup create").await?;
    node.kill().await?;
    fs::remove_dir_all(machine.path("data"))?;

    // An older release must refuse the directory even before this one has served from it.
    let source = "--from backups --recovery-key-file recovery-key";
    machine.succeed(&format!("backup restore {source} {flags}")).await?;
    let format = saved(&machine, "data/format")?;
    ensure!(format == NEWEST_FORMAT, "the restored directory claims format {format}");
    Ok(())
}

#[tokio::test]
async fn data_directory_of_every_release_is_served() -> anyhow::Result<()> {
    for release in &RELEASES {
        check_data_directory(release).await.context(release.name)?;
    }
    Ok(())
}

#[tokio::test]
async fn backups_of_every_release_are_restored() -> anyhow::Result<()> {
    for release in &RELEASES {
        for directory in ["backup-encrypted", "backup-plain"] {
            let checked = check_backup(release, directory).await;
            checked.with_context(|| format!("{directory} of {}", release.name))?;
        }
    }
    Ok(())
}

/// Checks that the commands that open the data directory refuse it and leave it unchanged.
async fn check_refused(machine: &Machine, message: &str, reason: &str) -> anyhow::Result<()> {
    let before = machine.files()?;
    let flags = machine.flags("fra");
    for command in [
        format!("serve {flags}"),
        format!("recover --accept-data-loss {flags}"),
        "verify --data data".to_owned(),
    ] {
        let refused = machine.run(&command).await?;
        refused.ensure_stderr(message)?;
        refused.ensure_stderr(&format!("reason: {reason}"))?;
        ensure!(machine.files()? == before, "{command} changed the data");
    }
    Ok(())
}

#[tokio::test]
async fn newer_data_format_is_refused_with_the_release_that_it_needs() -> anyhow::Result<()> {
    let machine = unpack("0.3.0")?;
    fs::write(machine.path("data/format"), "999 47.1.0\n")?;
    check_refused(&machine, "needs Antiphon 47.1.0 or later", "RELEASE_TOO_OLD").await
}

#[tokio::test]
async fn data_from_before_the_first_release_is_refused() -> anyhow::Result<()> {
    let machine = unpack("0.3.0")?;
    fs::write(machine.path("data/format"), "9 0.3.0\n")?;
    check_refused(&machine, "development build", "DATA_TOO_OLD").await?;
    fs::remove_file(machine.path("data/format"))?;
    check_refused(&machine, "development build", "DATA_TOO_OLD").await
}
