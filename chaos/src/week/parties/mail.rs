//! The company's mail provider and its customers' mailboxes: Postfix and Dovecot for the domain
//! `x.test`, in the observer's network namespace.
//!
//! Customers submit their mail over SMTP. What they receive is read from the files that Dovecot has
//! written, so a reply counts only after both servers have handled it.

use std::fs;
use std::net::IpAddr;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use platform::{BoxConn, Env};
use serde_json::{Value, json};
use testkit::cluster::NodeLocation;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::process::Command;
use tokio::time::timeout;
use workload::admin::PATIENCE;
use workload::mail::{ADDRESS, Delivered, Mail, PostOffice};

use crate::testbed::network::TestNetwork;

const SERVERS: &str = include_str!("../../../../tests/interop/email/servers.sh");
/// The first of the ports that `servers.sh` lists.
const FIRST_PORT: u16 = 2500;
const IMAP_PORT: u16 = FIRST_PORT + 1;
const SMTP_PORT: u16 = FIRST_PORT + 3;

/// Starts the servers in the directory `$1`, with a mailbox for every address of the domain.
const START: &str = r#"
configure_mail_servers "$@"
cat >>"$1/dovecot.conf" <<END
userdb {
  driver = static
  args = uid=mail gid=mail home=$1/mail/%u allow_all_users=yes
}
END
run_mail_servers "$1"
"#;

/// Postfix and Dovecot. They stop when this is dropped.
pub(crate) struct MailSystem {
    env: Env,
    location: NodeLocation,
    ip: IpAddr,
    dir: PathBuf,
}

impl MailSystem {
    /// Starts the servers, with their files below the run's temporary directory `dir`.
    pub(crate) async fn start(network: &TestNetwork, dir: &Path) -> anyhow::Result<Self> {
        // The servers' unprivileged users must be able to reach their directory.
        fs::set_permissions(dir, fs::Permissions::from_mode(0o711))?;
        let this = Self {
            env: network.observer.env().clone(),
            location: network.observer_placement(),
            ip: network.observer_ip(),
            dir: dir.join("mail"),
        };
        let log = || fs::read_to_string(this.dir.join("start.log")).unwrap_or_default();
        this.run(START).await.with_context(log)?;
        Ok(this)
    }

    /// Drops every packet from the IMAP and SMTP servers to the nodes. Customers' mail still arrives.
    pub(crate) async fn take_down(&self) -> anyhow::Result<()> {
        self.run(&format!("ip rule add sport {IMAP_PORT}-{SMTP_PORT} blackhole")).await
    }

    /// Reverts `take_down`.
    pub(crate) async fn bring_back(&self) -> anyhow::Result<()> {
        self.run(&format!("ip rule delete sport {IMAP_PORT}-{SMTP_PORT} blackhole")).await
    }

    /// Returns the name and the log of each server.
    pub(crate) fn logs(&self) -> [(String, String); 2] {
        ["postfix", "dovecot"].map(|name| {
            let log = fs::read(self.dir.join(format!("{name}.log"))).unwrap_or_default();
            (name.to_owned(), String::from_utf8_lossy(&log).into_owned())
        })
    }

    /// Builds a command that runs `script` with the functions and the arguments of `servers.sh`.
    fn command(&self, script: &str) -> Command {
        let mut command = self.location.run(Path::new("bash"));
        command.args(["-ec", &format!("{SERVERS}{script}"), "servers.sh"]);
        command.arg(&self.dir).arg(FIRST_PORT.to_string()).arg(self.ip.to_string());
        command
    }

    async fn run(&self, script: &str) -> anyhow::Result<()> {
        let status = self.command(script).status().await?;
        ensure!(status.success(), "`{}` failed with {status}", script.trim());
        Ok(())
    }
}

impl PostOffice for MailSystem {
    /// Returns the `settings` of `SetChannel` that connect the mailbox, over TLS.
    fn channel_settings(&self) -> Value {
        let options = json!({
            "address": ADDRESS,
            "password": "secret",
            "imap_host": self.ip.to_string(),
            "imap_port": IMAP_PORT.to_string(),
            "smtp_host": self.ip.to_string(),
            "smtp_port": SMTP_PORT.to_string(),
            "ca_file": self.dir.join("ca.pem"),
        });
        json!({"adapter": "email", "options": options, "allowPrivateHost": true})
    }

    /// Submits a customer's mail, and returns when Postfix has queued it.
    async fn send(&self, mail: &Mail) -> anyhow::Result<()> {
        let data = String::from_utf8(mail.render()?)?.replace("\r\n.", "\r\n..");
        let commands = [
            "HELO client.test".to_owned(),
            format!("MAIL FROM:<{}>", mail.from),
            format!("RCPT TO:<{ADDRESS}>"),
            "DATA".to_owned(),
            format!("{data}."),
        ];
        let network = self.env.network.clone();
        let address = format!("{}:{SMTP_PORT}", self.ip);
        let submission = async move {
            let mut smtp = BufReader::new(network.dial(&address).await?);
            expect_success(&mut smtp).await?;
            for command in commands {
                smtp.write_all(format!("{command}\r\n").as_bytes()).await?;
                smtp.flush().await?;
                expect_success(&mut smtp).await?;
            }
            smtp.write_all(b"QUIT\r\n").await?;
            anyhow::Ok(smtp.flush().await?)
        };
        // The connection must originate in the observer's network namespace.
        let task = self.env.edge.spawn("smtp", async move { timeout(PATIENCE, submission).await });
        task.await?.context("Postfix did not answer")?
    }

    /// Returns the mails that customers have received since the last call, oldest first.
    fn take_delivered(&self) -> anyhow::Result<Vec<Delivered>> {
        let mut delivered = Vec::new();
        for mailbox in fs::read_dir(self.dir.join("mail"))? {
            let mailbox = mailbox?;
            let recipient = mailbox.file_name().to_string_lossy().into_owned();
            let unread = mailbox.path().join("new");
            // Dovecot may still be creating the mailbox.
            if recipient == ADDRESS || !unread.exists() {
                continue;
            }
            for file in fs::read_dir(unread)? {
                let file = file?;
                let mail = Delivered::parse(&recipient, &fs::read(file.path())?);
                let mail = mail.with_context(|| format!("{recipient} got a malformed mail"))?;
                delivered.push((file.metadata()?.modified()?, mail));
                fs::rename(file.path(), mailbox.path().join("cur").join(file.file_name()))?;
            }
        }
        delivered.sort_by_key(|(written_at, _)| *written_at);
        Ok(delivered.into_iter().map(|(_, mail)| mail).collect())
    }
}

impl Drop for MailSystem {
    fn drop(&mut self) {
        if let Err(error) = self.command(r#"stop_mail_servers "$1""#).into_std().status() {
            eprintln!("cannot stop the mail servers: {error}");
        }
    }
}

/// Reads an SMTP reply of one line.
async fn expect_success(smtp: &mut BufReader<BoxConn>) -> anyhow::Result<()> {
    let mut reply = String::new();
    smtp.read_line(&mut reply).await?;
    ensure!(reply.starts_with(['2', '3']), "Postfix answered {reply:?}");
    Ok(())
}
