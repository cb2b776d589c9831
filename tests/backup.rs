//! Tests of `antiphon backup` with single-node clusters, as an operator would run it.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context as _, ensure};
use client::{Client, Options};

use crate::support::machine::{Machine, Node};
use crate::support::{CommandOutput, data, people};

const PASSWORD: &str = "correct horse battery staple";
const BOT_TOKEN: &str = "4711:stored-encrypted";
/// Where the offline commands find the backups and their key.
const SOURCE: &str = "--from backups --recovery-key-file recovery-key";

/// Creates a single-node cluster, and saves the key that `init` prints as `recovery-key`.
async fn init(machine: &Machine) -> anyhow::Result<CommandOutput> {
    fs::copy(data("routing.toml"), machine.path("routing.toml"))?;
    let flags = machine.flags("fra");
    let line = format!("init --single-node --routing routing.toml {flags}");
    let output = machine.run(&line).await?;
    let mut lines = output.stderr.lines();
    let key = lines.find_map(|line| line.strip_prefix("recovery key: "));
    let key = key.with_context(|| format!("no recovery key in {output:?}"))?;
    fs::write(machine.path("recovery-key"), key)?;
    Ok(output)
}

/// Opens a conversation, and returns its ID.
async fn open(machine: &Machine, node: &Node<'_>, customer: &str) -> anyhow::Result<String> {
    let client = Client::connect(vec![machine.api.clone()], Options::default())?;
    let client = client.with_token(&node.token)?;
    people::open(&client, customer, &format!("Hier ist {customer}")).await
}

/// Writes a backup to the directory `backups`, and returns its ID.
async fn back_up(node: &Node<'_>, encrypt: bool) -> anyhow::Result<String> {
    let flag = if encrypt { "" } else { " --encrypt false" };
    let configure = format!("backup configure --to $PWD/backups --every off{flag}");
    node.succeed(&configure).await?;
    node.succeed("backup create").await.map(|id| id.trim().to_owned())
}

/// Returns a new machine that has nothing but the backups and the recovery key of `old`.
fn move_backups(old: &Machine) -> anyhow::Result<Machine> {
    let new = Machine::new()?;
    for name in ["backups", "recovery-key"] {
        fs::rename(old.path(name), new.path(name))?;
    }
    Ok(new)
}

/// Returns a machine with one backup of a cluster that no longer exists.
async fn machine_with_backup(encrypt: bool) -> anyhow::Result<Machine> {
    let old = Machine::new()?;
    init(&old).await?;
    let node = old.serve("").await?;
    let id = open(&old, &node, "erika").await?;
    node.succeed(&format!("conversation attachment upload {id} routing.toml")).await?;
    back_up(&node, encrypt).await?;
    node.kill().await?;
    move_backups(&old)
}

fn restore_command(machine: &Machine) -> String {
    format!("backup restore {SOURCE} {}", machine.flags("fra"))
}

/// Fails unless a command is refused for `reason` and leaves every file as it was.
async fn ensure_refused(machine: &Machine, line: &str, reason: &str) -> anyhow::Result<()> {
    let before = machine.files()?;
    let refused = machine.run(line).await?;
    refused.ensure_stderr(&format!("reason: {reason}"))?;
    ensure!(refused.code == Some(5), "{refused:?}");
    ensure!(machine.files()? == before, "`{line}` wrote something");
    Ok(())
}

/// Returns the path and content of each file of the backups.
fn backup_files(machine: &Machine) -> anyhow::Result<Vec<(PathBuf, Vec<u8>)>> {
    let mut files = machine.files()?;
    files.retain(|path, _| path.starts_with(machine.path("backups")) && path.is_file());
    // The destination's mark is not part of any backup.
    files.retain(|path, _| !path.ends_with("antiphon-backups.id"));
    Ok(files.into_iter().collect())
}

#[tokio::test]
async fn customer_export_contains_the_files_that_no_transcript_names() -> anyhow::Result<()> {
    let machine = Machine::new()?;
    init(&machine).await?;
    let node = machine.serve("").await?;
    let id = open(&machine, &node, "erika").await?;
    node.succeed(&format!("conversation attachment upload {id} routing.toml")).await?;
    node.succeed("customer export web-de:erika --to export").await?;
    ensure!(machine.path("export/conversations").join(id).join("transcript.json").exists());
    let files = Vec::from_iter(fs::read_dir(machine.path("export/files"))?);
    let [Ok(file)] = &files[..] else { anyhow::bail!("expected one file: {files:?}") };
    ensure!(fs::read(file.path())? == fs::read(data("routing.toml"))?);
    node.kill().await
}

#[tokio::test]
async fn single_node_has_no_redundancy_and_stores_no_recovery_key_or_erased_text()
-> anyhow::Result<()> {
    let machine = Machine::new()?;
    init(&machine).await?.ensure_stderr("no redundancy")?;
    let key = fs::read_to_string(machine.path("recovery-key"))?;
    ensure!(key.starts_with("antr_"), "{key}");
    let node = machine.serve("").await?;
    let status = node.run("status --wait healthy", "").await?;
    ensure!(status.code == Some(0), "{status:?}");
    ensure!(status.stdout.contains("redundancy"), "{status:?}");
    open(&machine, &node, "erased-4711").await?;
    open(&machine, &node, "kept-4712").await?;
    let erased =
        node.run("customer erase web-de:erased-4711 --reason asked --yes --wait", "").await?;
    ensure!(erased.code == Some(0), "{erased:?}");
    erased.ensure_stderr("purged the erased data from all nodes")?;
    node.ensure_prints("retention purge", &["every erasure has been purged"]).await?;
    node.kill().await?;
    let mut has_kept_text = false;
    for (path, content) in machine.files()? {
        let text = String::from_utf8_lossy(&content);
        ensure!(text.contains(&key) == path.ends_with("recovery-key"), "{path:?}");
        ensure!(!text.contains("erased-4711"), "{path:?}");
        has_kept_text |= text.contains("kept-4712");
    }
    ensure!(has_kept_text, "the search could not have found the erased customer");
    Ok(())
}

#[tokio::test]
async fn restored_cluster_keeps_credentials_and_refuses_old_tokens() -> anyhow::Result<()> {
    let old = Machine::new()?;
    init(&old).await?;
    let node = old.serve("").await?;
    let telegram = "--adapter telegram --option api_url=http://127.0.0.1:9 --secret bot_token \
        --allow-private-host";
    for (line, input) in [
        ("user add maria --role admin --password-stdin", PASSWORD),
        ("secret set crm-key", "stored encrypted"),
        (&format!("channel set web-de {telegram}"), BOT_TOKEN),
    ] {
        node.run(line, input).await?.into_stdout(line)?;
    }
    let api_key = node.succeed("api-key create crm --scope cluster:read");
    let api_key = api_key.await?;
    let conversation = open(&old, &node, "erika").await?;
    let id = back_up(&node, true).await?;
    node.succeed("api SetCannedReply reply.shortcut=late reply.text=Afterward reply.shared=true")
        .await?;
    node.ensure_prints("backup verify", &[&id, "is intact"]).await?;
    node.ensure_prints("backup list", &[&id, "verified"]).await?;
    let old_token = node.token.clone();
    node.kill().await?;

    let new = move_backups(&old)?;
    let listed = new.succeed("backup list --from backups").await?;
    ensure!(listed.contains(&id), "{listed}");
    new.succeed(&format!("backup verify {id} {SOURCE}")).await?;
    let restored = new.run(&restore_command(&new)).await?;
    ensure!(!restored.stderr.contains("ignores the pause"), "{restored:?}");
    restored.into_stdout("backup restore")?;
    let node = new.serve("").await?;
    node.succeed("verify").await?;
    let show = format!("conversation show {conversation}");
    node.ensure_prints(&show, &["Hier ist erika"]).await?;
    ensure!(!node.succeed("api ListCannedReplies").await?.contains("late"));
    node.ensure_login("maria", PASSWORD).await?;
    node.whoami(&api_key).await?.into_stdout("whoami")?;
    let refused = node.whoami(&old_token).await?;
    refused.ensure_stderr("reason: UNAUTHENTICATED")?;
    node.ensure_prints("secret list", &["crm-key"]).await?;
    node.run("backup list", "").await?.ensure_stderr("paused")?;
    node.succeed("backup resume").await?;
    let rotated = node.run("backup rotate-key --yes", "").await?;
    rotated.ensure_stderr("antiphon cluster key rotate")?;
    node.ensure_channel_secrets("web-de").await
}

#[tokio::test]
async fn restored_node_greets_with_the_port_on_which_it_starts() -> anyhow::Result<()> {
    let machine = machine_with_backup(true).await?;
    machine.succeed(&format!("{} --config data/antiphon.toml", restore_command(&machine))).await?;

    let port = testkit::cluster::free_port()?.port();
    let start = format!("start --data data --port {port}");
    let mut node = machine.start_until(&start, &format!("http://localhost:{port}")).await?;
    Ok(node.kill().await?)
}

#[tokio::test]
async fn damage_to_any_file_is_refused_before_anything_is_written() -> anyhow::Result<()> {
    for encrypt in [true, false] {
        let machine = machine_with_backup(encrypt).await?;
        let (restore, files) = (restore_command(&machine), backup_files(&machine)?);
        // A manifest, two indexes, two states and the attachment.
        ensure!(files.len() >= 6, "only {} files", files.len());
        let is_readable = |it: &(_, Vec<u8>)| String::from_utf8_lossy(&it.1).contains("erika");
        ensure!(files.iter().any(is_readable) != encrypt);
        for (path, content) in files {
            let (middle, mut tampered) = (content.len() / 2, content.clone());
            tampered[0] ^= 0x10;
            for damaged in [&content[..middle], &tampered] {
                fs::write(&path, damaged)?;
                let refused = ensure_refused(&machine, &restore, "BACKUP_DAMAGED").await;
                refused.with_context(|| path.display().to_string())?;
            }
            let verify = format!("backup verify {SOURCE}");
            ensure_refused(&machine, &verify, "BACKUP_DAMAGED").await?;
            fs::write(&path, content)?;
        }
        machine.succeed(&restore).await?;
    }
    Ok(())
}

#[tokio::test]
async fn restore_explains_each_mistake() -> anyhow::Result<()> {
    let machine = machine_with_backup(false).await?;
    wrong_key_and_existing_data_are_refused(&machine).await?;
    fs::remove_dir_all(machine.path("data"))?;
    restore_on_another_node_names_what_is_absent(&machine).await
}

async fn wrong_key_and_existing_data_are_refused(machine: &Machine) -> anyhow::Result<()> {
    let other = Machine::new()?;
    init(&other).await?;
    let (restore, key) = (restore_command(machine), machine.path("recovery-key"));
    let right_key = fs::read(&key)?;
    fs::copy(other.path("recovery-key"), &key)?;
    ensure_refused(machine, &restore, "RECOVERY_KEY_WRONG").await?;
    fs::write(&key, right_key)?;
    fs::rename(other.path("data"), machine.path("data"))?;
    ensure_refused(machine, &restore, "DATA_EXISTS").await
}

#[tokio::test]
async fn unusable_destination_fails_the_backup_and_not_the_service() -> anyhow::Result<()> {
    let machine = Machine::new()?;
    init(&machine).await?;
    let node = machine.serve("").await?;
    // Unlike missing permissions, a file in place of the directory also stops root.
    fs::write(machine.path("backups"), "")?;
    let failed = back_up(&node, true).await.err().context("it succeeded")?;
    ensure!(failed.to_string().contains("BACKUP_FAILED"), "{failed}");
    let listed = node.succeed("backup list").await?;
    let is_failed = listed.contains("failed") && !listed.contains("complete");
    ensure!(is_failed, "{listed}");
    open(&machine, &node, "erika").await?;
    let status = node.run("status", "").await?;
    let is_named = status.stdout.contains("the newest backup failed");
    ensure!(status.code == Some(3) && is_named, "{status:?}");
    node.succeed("status --wait healthy --timeout 20s").await?;
    for (line, problem) in [
        ("backup configure --every 1s", "from 1m to 31d"),
        ("backup configure --to $PWD/data/backups", "data directory"),
    ] {
        node.run(line, "").await?.ensure_stderr(problem)?;
    }
    for (line, problem) in [
        ("cluster bootstrap-secret --site a --secret-name A:b", "lowercase"),
        ("cluster bootstrap-secret --site a --data absent", "absent"),
        ("init --single-node --site fra,sha --data new", "one site"),
    ] {
        machine.run(line).await?.ensure_stderr(problem)?;
    }

    fs::remove_file(machine.path("backups"))?;
    let id = back_up(&node, true).await?;
    node.ensure_prints("backup verify", &[&id]).await
}

async fn restore_on_another_node_names_what_is_absent(machine: &Machine) -> anyhow::Result<()> {
    let restore = format!("{} --set node.name=fra-new", restore_command(machine));
    ensure_refused(machine, &format!("{restore} --cell c1,c9"), "NOT_FOUND").await?;
    machine.run(&restore).await?.ensure_stderr("restored backup")?;
    let node = machine.serve("").await?;
    let resumed = node.run("backup resume --yes", "").await?;
    resumed.ensure_stderr("fra-n1 is not in this cluster")
}
