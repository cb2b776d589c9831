//! A fake mail server that speaks as much IMAP and SMTP as the `email` adapter uses.
//!
//! It serves the mails of the log, and adds the replies that it accepts to the log.

use std::net::{IpAddr, SocketAddr};
use std::ops::RangeInclusive;
use std::sync::Arc;

use anyhow::Context as _;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use parking_lot::Mutex;
use platform::{AbortOnDrop, BoxConn, Env, Listener};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, WriteHalf};
use tokio::sync::watch;

use super::log::{Log, MAILBOX, REPLY, Received, number_in};

/// The IMAP and SMTP servers of one mailbox.
pub(super) struct MailServer {
    imap: SocketAddr,
    smtp: SocketAddr,
    /// The number of mails after the latest delivery.
    deliveries: watch::Sender<usize>,
    pub(super) log: Mutex<Log>,
}

impl MailServer {
    /// Listens at `ip` until the returned task is dropped. Must be called on the runtime of `env`.
    pub(super) async fn start(
        env: Env,
        ip: IpAddr,
        log: Log,
    ) -> anyhow::Result<(Arc<Self>, AbortOnDrop<()>)> {
        let imap = env.network.listen(SocketAddr::new(ip, 0)).await?;
        let smtp = env.network.listen(SocketAddr::new(ip, 0)).await?;
        let server = Arc::new(Self {
            imap: imap.local_addr()?,
            smtp: smtp.local_addr()?,
            deliveries: watch::Sender::new(log.mails.len()),
            log: Mutex::new(log),
        });
        let serving = env.edge.spawn("mail server", server.clone().serve(imap, smtp));
        Ok((server, serving.abort_on_drop()))
    }

    /// Returns the options that connect the `email` adapter to this server.
    pub(super) fn options(&self) -> Value {
        json!({
            "address": MAILBOX,
            "password": "any",
            "allow_plaintext": "true",
            "imap_host": self.imap.ip().to_string(),
            "imap_port": self.imap.port().to_string(),
            "imap_security": "none",
            "smtp_host": self.smtp.ip().to_string(),
            "smtp_port": self.smtp.port().to_string(),
            "smtp_security": "none",
            "smtp_auth": "false",
        })
    }

    /// Delivers the customers' next mail.
    pub(super) fn deliver_next(&self) {
        let mut log = self.log.lock();
        log.write_next();
        self.deliveries.send_replace(log.mails.len());
    }

    async fn serve(self: Arc<Self>, mut imap: Box<dyn Listener>, mut smtp: Box<dyn Listener>) {
        let mut sessions = FuturesUnordered::new();
        loop {
            tokio::select! {
                biased;
                accepted = imap.accept() => {
                    let Ok((connection, _)) = accepted else { continue };
                    sessions.push(self.clone().serve_imap(connection).boxed());
                }
                accepted = smtp.accept() => {
                    let Ok((connection, _)) = accepted else { continue };
                    sessions.push(self.clone().serve_smtp(connection).boxed());
                }
                Some(_closed) = sessions.next() => {}
            }
        }
    }

    async fn serve_imap(self: Arc<Self>, connection: BoxConn) -> anyhow::Result<()> {
        let (reader, mut writer) = tokio::io::split(connection);
        let mut lines = BufReader::new(reader).lines();
        let mut deliveries = self.deliveries.subscribe();
        respond(&mut writer, "* OK ready\r\n").await?;
        while let Some(line) = lines.next_line().await? {
            let (tag, command) = line.split_once(' ').context("the command has no tag")?;
            if command == "IDLE" {
                respond(&mut writer, "+ idling\r\n").await?;
                loop {
                    tokio::select! {
                        biased;
                        _done = lines.next_line() => break,
                        _ = deliveries.changed() => {}
                    }
                    let count = *deliveries.borrow();
                    respond(&mut writer, &format!("* {count} EXISTS\r\n")).await?;
                }
            }
            let data = execute(&mut self.log.lock(), command)?;
            respond(&mut writer, &format!("{data}{tag} OK done\r\n")).await?;
        }
        Ok(())
    }

    async fn serve_smtp(self: Arc<Self>, connection: BoxConn) -> anyhow::Result<()> {
        let (reader, mut writer) = tokio::io::split(connection);
        let mut lines = BufReader::new(reader).lines();
        let mut recipients = Vec::new();
        respond(&mut writer, "220 ready\r\n").await?;
        while let Some(line) = lines.next_line().await? {
            recipients.extend(line.strip_prefix("RCPT TO:").and_then(in_brackets));
            if line == "DATA" {
                respond(&mut writer, "354 continue\r\n").await?;
                let mut mail = String::new();
                while !mail.ends_with("\n.\n") {
                    mail.push_str(&lines.next_line().await?.context("the mail is incomplete")?);
                    mail.push('\n');
                }
                let received = parse_reply(&mail, std::mem::take(&mut recipients));
                self.log.lock().received.extend(received);
            }
            respond(&mut writer, "250 done\r\n").await?;
        }
        Ok(())
    }
}

async fn respond(writer: &mut WriteHalf<BoxConn>, lines: &str) -> std::io::Result<()> {
    writer.write_all(lines.as_bytes()).await?;
    writer.flush().await
}

/// Returns the first text between angle brackets.
fn in_brackets(text: &str) -> Option<String> {
    Some(text.split_once('<')?.1.split_once('>')?.0.to_owned())
}

/// Returns `None` for a mail that no agent has written, such as a survey.
fn parse_reply(mail: &str, recipients: Vec<String>) -> Option<Received> {
    let message_id = in_brackets(mail.split_once("Message-ID:")?.1)?;
    Some(Received { reply: number_in(mail, REPLY)?, recipients, message_id })
}

/// Returns the existing UIDs in a range such as `7`, `7:9` or `7:*`.
fn uids(range: &str, count: usize) -> anyhow::Result<RangeInclusive<usize>> {
    let (first, last) = range.split_once(':').unwrap_or((range, range));
    let last = if last == "*" { count } else { last.parse()? };
    Ok(first.parse::<usize>()?.max(1)..=last.min(count))
}

/// Runs an IMAP command, and returns its untagged responses.
fn execute(log: &mut Log, command: &str) -> anyhow::Result<String> {
    let count = log.mails.len();
    let words = Vec::from_iter(command.split(' '));
    let mut data = String::new();
    match words[..] {
        ["CAPABILITY"] => data.push_str("* CAPABILITY IMAP4rev1 IDLE\r\n"),
        ["SELECT", _] => {
            data.push_str("* OK [UIDVALIDITY 1] valid\r\n");
            data.push_str(&format!("* OK [UIDNEXT {}] next\r\n", count + 1));
        }
        ["UID", "SEARCH", "UID", range, ..] => {
            let skipped = if command.ends_with(" UNSEEN") { log.seen } else { 0 };
            data.push_str("* SEARCH");
            for uid in uids(range, count)?.filter(|uid| *uid > skipped) {
                data.push_str(&format!(" {uid}"));
            }
            data.push_str("\r\n");
        }
        ["UID", "STORE", range, ..] => log.seen = log.seen.max(*uids(range, count)?.end()),
        ["UID", "FETCH", set, _] => {
            for range in set.split(',') {
                for uid in uids(range, count)? {
                    let mail = log.mails[uid - 1].render(uid - 1);
                    let size = mail.len();
                    data.push_str(&format!(
                        "* {uid} FETCH (UID {uid} RFC822.SIZE {size} BODY[]<0> {{{size}}}\r\n{mail})\r\n"
                    ));
                }
            }
        }
        _ => {}
    }
    Ok(data)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mail_is_unseen_until_it_is_marked() {
        let mut log = Log::with_backlog(3);
        execute(&mut log, r"UID STORE 1:2 +FLAGS.SILENT (\Seen)").unwrap();
        assert_eq!(execute(&mut log, "UID SEARCH UID 1:1000 UNSEEN").unwrap(), "* SEARCH 3\r\n");
        assert_eq!(execute(&mut log, "UID SEARCH UID 2:*").unwrap(), "* SEARCH 2 3\r\n");
        assert!(!log.is_drained());
    }

    #[test]
    fn reply_is_not_mistaken_for_one_that_it_quotes() {
        let mail = "In-Reply-To: <a@b>\nMessage-ID:\n <c@d>\n\nReply 7\n\n> Reply 3\n.\n";
        let received = parse_reply(mail, Vec::new()).unwrap();
        assert_eq!((received.reply, received.message_id.as_str()), (7, "c@d"));
    }
}
