//! Tests of `antiphon login` and contexts, and of the commands that manage credentials, against
//! `antiphon dev`.

use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Stdio;

use anyhow::{Context as _, ensure};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::process::Child;

use crate::support::{CommandOutput, antiphon, temp_dir, wait_until, with_timeout};

/// Runs a command with its contexts in `config_home` and `input` on its standard input.
async fn run(config_home: &Path, line: &str, input: &str) -> anyhow::Result<CommandOutput> {
    let mut command = antiphon();
    command.args(line.split_whitespace()).kill_on_drop(true);
    command.env("XDG_CONFIG_HOME", config_home);
    command.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = command.stderr(Stdio::piped()).spawn()?;
    let mut stdin = child.stdin.take().context("stdin")?;
    stdin.write_all(input.as_bytes()).await?;
    drop(stdin);
    let ended = with_timeout(line, child.wait_with_output()).await??;
    Ok(CommandOutput {
        code: ended.status.code(),
        stdout: String::from_utf8(ended.stdout)?,
        stderr: String::from_utf8(ended.stderr)?,
    })
}

/// Starts `antiphon dev`, and returns the process and its API address.
async fn start_dev() -> anyhow::Result<(Child, String)> {
    let mut dev = antiphon();
    dev.args(["dev", "--headless", "--no-demo", "--port", "0"]);
    let mut dev = dev.stdout(Stdio::piped()).kill_on_drop(true).spawn()?;
    let mut lines = BufReader::new(dev.stdout.as_mut().context("stdout")?).lines();
    let banner = with_timeout("the addresses", lines.next_line()).await??;
    let banner = banner.context("`antiphon dev` exited")?;
    let addr = banner.split_whitespace().nth(1).context("no address")?;
    Ok((dev, addr.to_owned()))
}

#[tokio::test]
async fn credentials_are_managed_and_used() -> anyhow::Result<()> {
    let (_dev, addr) = start_dev().await?;
    tokio::try_join!(
        users_api_keys_and_secrets_are_managed_from_the_command_line(&addr),
        login_saves_a_private_context_that_later_commands_use(&addr),
    )?;
    Ok(())
}

async fn users_api_keys_and_secrets_are_managed_from_the_command_line(
    addr: &str,
) -> anyhow::Result<()> {
    let dir = temp_dir()?;
    let attempt = async |line: &str, input: &str| {
        run(dir.path(), &format!("{line} --addr {addr}"), input).await
    };
    let succeed = async |line: &str, input: &str| {
        let output = attempt(line, input).await?;
        ensure!(output.code == Some(0), "{line}: {output:?}");
        anyhow::Ok(output.stdout)
    };

    succeed("user add ines --role agent --password-stdin", "dev\n").await?;
    let twin = attempt("user add Ines --role agent --password-stdin", "dev\n").await?;
    twin.ensure_stderr("reason: ALREADY_EXISTS")?;
    succeed("user set-role ines --role supervisor --site fra", "").await?;
    succeed("user reset-password ines --password-stdin", "correct horse battery\n").await?;
    succeed("user disable ines", "").await?;
    let users = succeed("user list", "").await?;
    let row = users.lines().find(|row| row.contains("ines"));
    let has = |word: &&str| row.is_some_and(|row| row.contains(*word));
    ensure!(["supervisor", "fra", "disabled"].iter().all(has), "{users}");

    let key = succeed("api-key create monitor --scope cluster:read", "").await?;
    let with_key = format!("whoami --token {}", key.trim());
    let keys = succeed("api-key list", "").await?;
    ensure!(keys.contains("monitor") && !keys.contains(key.trim()), "{keys}");
    wait_until("the key to be accepted", || async { succeed(&with_key, "").await.is_ok() }).await?;
    succeed("api-key revoke monitor", "").await?;
    wait_until("the key to be refused", || async {
        let output = attempt(&with_key, "").await;
        output.is_ok_and(|output| output.stderr.contains("reason: UNAUTHENTICATED"))
    })
    .await?;

    succeed("secret set smtp", "hunter2\n").await?;
    let secrets = succeed("secret list", "").await?;
    ensure!(secrets.contains("smtp") && !secrets.contains("hunter2"), "{secrets}");
    succeed("secret delete smtp", "").await?;
    let deleted = attempt("secret delete smtp", "").await?;
    deleted.ensure_stderr("reason: NOT_FOUND")
}

async fn login_saves_a_private_context_that_later_commands_use(addr: &str) -> anyhow::Result<()> {
    let dir = temp_dir()?;
    let home = dir.path();
    let succeed = async |line: &str, input: &str| {
        let output = run(home, line, input).await?;
        ensure!(output.code == Some(0), "{line}: {output:?}");
        anyhow::Ok(output.stdout)
    };

    // Without a credential, the CLI tries the token `dev`.
    succeed(&format!("whoami --addr {addr}"), "").await?;
    let refused = run(home, &format!("queue list --addr {addr} --token x"), "").await?;
    refused.ensure_stderr("try: antiphon login")?;

    let login = format!("login --addr {addr} --context lab --user admin --password-stdin");
    let signed_in = run(home, &login, "dev\n").await?;
    ensure!(signed_in.code == Some(0), "{signed_in:?}");
    ensure!(signed_in.stderr.contains(&format!("{addr}; the current context")), "{signed_in:?}");
    let file = home.join("antiphon/contexts.toml");
    ensure!(file.metadata()?.permissions().mode() & 0o777 == 0o600);
    let saved: toml::Table = std::fs::read_to_string(&file)?.parse()?;
    let token = saved["contexts"]["lab"]["token"].as_str().context("token")?;
    let identity: Value = serde_json::from_str(&succeed("whoami --output json", "").await?)?;
    ensure!(identity["principal"]["name"] == "admin", "{identity}");
    let listed = succeed("context list", "").await?;
    ensure!(listed.contains(addr) && !listed.contains(token), "{listed}");
    let wrong = run(home, &login, "wrong\n").await?;
    wrong.ensure_stderr("reason: UNAUTHENTICATED")?;

    succeed("logout", "").await?;
    ensure!(!std::fs::read_to_string(&file)?.contains(token));
    let with_old_token = format!("whoami --token {token}");
    wait_until("the token to be refused", || async {
        let output = run(home, &with_old_token, "").await;
        output.is_ok_and(|output| output.stderr.contains("reason: UNAUTHENTICATED"))
    })
    .await?;
    succeed("context use lab", "").await?;
    succeed("context remove lab", "").await?;
    let removed = run(home, "whoami --context lab", "").await?;
    removed.ensure_stderr("reason: CONTEXT_NOT_FOUND")
}
