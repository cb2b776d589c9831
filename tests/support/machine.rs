//! A working directory in which a test runs commands as an operator would, and the node in it.
//!
//! A command is given as one line, which is split at whitespace. `$PWD` stands for the directory.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Stdio;

use anyhow::{Context as _, bail, ensure};
use tempfile::TempDir;
use testkit::cluster::free_port;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::process::{Child, Command};
use tokio::time::timeout;

use super::{CommandOutput, TIMEOUT, binary, isolate, temp_dir, wait_until, with_timeout};

/// The file that receives the log of [`Machine::spawn`].
const LOG: &str = "node.log";

/// An empty working directory and free ports.
pub struct Machine {
    /// The working directory, which is removed when the machine is dropped.
    pub dir: TempDir,
    /// The address for clients.
    pub api: String,
    /// The address for other nodes.
    pub peer: String,
    /// The address for metrics and health checks.
    pub admin: String,
}

impl Machine {
    /// Creates the directory and chooses the ports.
    pub fn new() -> anyhow::Result<Self> {
        Ok(Self {
            dir: temp_dir()?,
            api: free_port()?.to_string(),
            peer: free_port()?.to_string(),
            admin: free_port()?.to_string(),
        })
    }

    /// Returns the absolute path of a file in the working directory.
    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Returns every path in the working directory with its content, which is empty for a directory.
    pub fn files(&self) -> anyhow::Result<BTreeMap<PathBuf, Vec<u8>>> {
        let (mut files, mut dirs) = (BTreeMap::new(), vec![self.dir.path().to_owned()]);
        while let Some(dir) = dirs.pop() {
            for entry in fs::read_dir(dir)? {
                let path = entry?.path();
                dirs.extend(path.is_dir().then(|| path.clone()));
                let content = path.is_file().then(|| fs::read(&path)).transpose()?;
                files.insert(path, content.unwrap_or_default());
            }
        }
        Ok(files)
    }

    /// Returns the flags that describe a node of `site` on this machine.
    pub fn flags(&self, site: &str) -> String {
        let (api, peer, admin) = (&self.api, &self.peer, &self.admin);
        format!("--site {site} --data data --api {api} --peer {peer} --set listen.admin={admin}")
    }

    /// Builds a command that inherits a umask with which every file would be public.
    pub fn command(&self, line: &str) -> Command {
        let mut command = Command::new("sh");
        isolate(&mut command);
        command.env("XDG_CONFIG_HOME", self.dir.path());
        command.args(["-c", "umask 0 && exec \"$0\" \"$@\""]);
        let dir = self.dir.path().to_string_lossy();
        let words = line.split_whitespace().map(|it| it.replace("$PWD", &dir));
        command.arg(binary()).args(words);
        command.current_dir(self.dir.path()).stdin(Stdio::null());
        command.kill_on_drop(true);
        command
    }

    /// Runs a command to completion.
    pub async fn run(&self, line: &str) -> anyhow::Result<CommandOutput> {
        self.run_with_input(line, "").await
    }

    /// Runs a command to completion, with `input` on its standard input.
    pub async fn run_with_input(&self, line: &str, input: &str) -> anyhow::Result<CommandOutput> {
        let mut command = self.command(line);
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

    /// Runs a command that must succeed, and returns its standard output.
    pub async fn succeed(&self, line: &str) -> anyhow::Result<String> {
        self.run(line).await?.into_stdout(line)
    }

    /// Starts a command and waits until a line of its stderr contains `text`.
    pub async fn start_until(&self, line: &str, text: &str) -> anyhow::Result<Child> {
        let mut child = self.command(line).stderr(Stdio::piped()).spawn()?;
        let mut seen = String::new();
        if let Some(stderr) = child.stderr.as_mut() {
            let mut lines = BufReader::new(stderr).lines();
            while let Some(next) = timeout(TIMEOUT, lines.next_line()).await?? {
                if next.contains(text) {
                    return Ok(child);
                }
                seen += &next;
            }
        }
        bail!("`antiphon {line}` ended without printing {text:?}: {seen}")
    }

    /// Creates a cluster and runs its first node.
    pub async fn bootstrap(&self) -> anyhow::Result<Child> {
        self.succeed(&format!("init --profile lan {}", self.flags("fra"))).await?;
        self.start_until("serve", "ready api=").await
    }

    /// Starts `antiphon serve` with `flags`, without waiting for it.
    pub fn spawn(&self, flags: &str) -> anyhow::Result<Node<'_>> {
        let mut command = self.command(&format!("serve {flags}"));
        Ok(Node {
            machine: self,
            process: command.stderr(File::create(self.path(LOG))?).spawn()?,
            token: String::new(),
        })
    }

    /// Starts `antiphon serve` with `flags`, and waits until it serves.
    pub async fn serve(&self, flags: &str) -> anyhow::Result<Node<'_>> {
        let mut node = self.spawn(flags)?;
        node.wait_until_serving().await?;
        Ok(node)
    }
}

/// A running node, which is killed when it is dropped. A failed test shows its log.
pub struct Node<'a> {
    machine: &'a Machine,
    process: Child,
    /// An admin token, once the node serves.
    pub token: String,
}

impl Node<'_> {
    /// Waits until the node listens and every cell answers.
    #[allow(clippy::disallowed_types, reason = "the node is a real process")]
    pub async fn wait_until_serving(&mut self) -> anyhow::Result<()> {
        let machine = self.machine;
        let is_listening = || async { tokio::net::TcpStream::connect(&machine.api).await.is_ok() };
        tokio::select! {
            biased;
            ended = self.process.wait() => bail!("the node ended with {}", ended?),
            listening = wait_until("the node to listen", is_listening) => listening?,
        }
        let has_joined = || async { machine.path("data/identity").exists() };
        wait_until("the node to join", has_joined).await?;
        let token = machine.succeed("token admin --data data").await?;
        token.trim().clone_into(&mut self.token);
        let is_serving = || async { self.succeed("conversation list").await.is_ok() };
        wait_until("the cells to answer", is_serving).await
    }

    /// Runs a command as an admin, with `input` on its standard input.
    pub async fn run(&self, line: &str, input: &str) -> anyhow::Result<CommandOutput> {
        let line = format!("{line} --addr {} --token {}", self.machine.api, self.token);
        self.machine.run_with_input(&line, input).await
    }

    /// Runs a command as an admin that must succeed, and returns its standard output.
    pub async fn succeed(&self, line: &str) -> anyhow::Result<String> {
        self.run(line, "").await?.into_stdout(line)
    }

    /// Fails unless a command succeeds and prints all of `texts`.
    pub async fn ensure_prints(&self, line: &str, texts: &[&str]) -> anyhow::Result<()> {
        let printed = self.succeed(line).await?;
        let missing = Vec::from_iter(texts.iter().filter(|text| !printed.contains(**text)));
        ensure!(missing.is_empty(), "`{line}` lacks {missing:?}:\n{printed}");
        Ok(())
    }

    /// Fails unless a user can sign in with a password.
    pub async fn ensure_login(&self, user: &str, password: &str) -> anyhow::Result<()> {
        let api = &self.machine.api;
        let line = format!("login --addr {api} --user {user} --password-stdin");
        let output = self.machine.run_with_input(&line, password).await?;
        output.into_stdout(&line).map(drop)
    }

    /// Runs `antiphon whoami` with a token or an API key.
    pub async fn whoami(&self, token: &str) -> anyhow::Result<CommandOutput> {
        let line = format!("whoami --addr {} --token {token}", self.machine.api);
        self.machine.run(&line).await
    }

    /// Fails unless the node can decrypt a channel account's secrets. A change of any setting decrypts
    /// them, in order to validate the adapter's options.
    pub async fn ensure_channel_secrets(&self, account: &str) -> anyhow::Result<()> {
        let set = format!("channel set {account} --hotline 5550142");
        self.succeed(&set).await.map(drop)
    }

    /// Kills the node, and waits until it has released its data directory.
    pub async fn kill(mut self) -> anyhow::Result<()> {
        Ok(self.process.kill().await?)
    }
}

impl Drop for Node<'_> {
    fn drop(&mut self) {
        let log = fs::read_to_string(self.machine.path(LOG)).unwrap_or_default();
        eprintln!("log of the node at {}:\n{log}", self.machine.api);
    }
}
