//! Submits mail with SMTP (RFC 5321), on connections that are kept for the next mail.
//!
//! The dialog is written here, because lettre's client fails on a reply that is not UTF-8, as those
//! of Chinese providers are.
//!
//! Invariant: a mail is repeated on a new connection only if the server cannot have accepted it.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use channel_adapter::{Accepted, Bounce, Cause, ProviderError, Retry, Scope, Secrets};
use platform::AbortOnDrop;
use tokio::sync::{Mutex, Semaphore};
use tokio::time::{Instant, sleep_until, timeout};

use crate::account::credentials::{Credentials, Secret};
use crate::account::settings::{Account, Security};
use crate::compose::Composed;
use crate::servers::refusals::{self, MOMENT, SmtpPhase as Phase};
use crate::servers::wire::{SIGN_IN_TIMEOUT, Wire, fault, of_sign_in, within};

/// The most connections of one mailbox. Exchange Online allows no more.
pub(crate) const CONNECTIONS_MAX: u32 = 3;
/// How long an unused connection is kept. Servers wait five minutes (RFC 5321, section 4.5.3.2.7).
const IDLE_TIME_MAX: Duration = Duration::from_secs(60);
/// How long a kept connection has to show that it still works.
const RESUME_TIMEOUT: Duration = Duration::from_secs(3);
/// A connection that has worked this recently is probably still open.
const RECENT_USE: Duration = Duration::from_secs(5);
/// The deadline of a command. The reply to the mail itself has only the caller's.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(20);
/// How long to wait for the last reply on a connection, such as that to `QUIT`.
const QUIT_TIMEOUT: Duration = Duration::from_millis(200);
const REPLY_BYTES_MAX: usize = 16 * 1024;
/// How often a node hands over a mail that the server does not answer. Each copy may have arrived.
const UNANSWERED_COPIES_MAX: u32 = 3;
/// The delay after each such copy but the first.
const UNANSWERED_DELAY: Duration = Duration::from_secs(300);
/// The most unanswered mails that a node remembers for one mailbox.
const UNANSWERED_MAILS_MAX: usize = 1_024;
/// How many new connections in a row the server may refuse before mails stop opening more.
const REFUSED_CONNECTIONS_MAX: u32 = 2;
/// How long they stop. Meanwhile, the probes find out whether the server refuses the account.
const REFUSED_PAUSE: Duration = Duration::from_secs(30);

/// The refusals of new connections in a row, with the time of the latest. Without this count, every
/// waiting mail would sign in.
#[derive(Default)]
struct Refused(Mutex<Option<(u32, Instant)>>);

impl Refused {
    /// Fails if a mail must not open a connection yet.
    async fn admit(&self) -> Result<(), ProviderError> {
        match *self.0.lock().await {
            Some((REFUSED_CONNECTIONS_MAX.., latest)) if latest.elapsed() < REFUSED_PAUSE => {
                let retry = Retry::After(REFUSED_PAUSE.saturating_sub(latest.elapsed()));
                let summary = "the SMTP server has just refused other mail";
                Err(ProviderError::message(Cause::ProviderFault, retry, summary))
            }
            _ => Ok(()),
        }
    }

    /// Counts the result of a new connection's first mail.
    async fn count(&self, result: &Result<Accepted, ProviderError>) {
        let mut refused = self.0.lock().await;
        let count = refused.map_or(0, |(count, _)| count).saturating_add(1);
        *refused =
            result.as_ref().is_err_and(refusals::is_open_ended).then(|| (count, Instant::now()));
    }
}

/// Counts the copies of each mail that the server has received and not answered, by Message-ID.
#[derive(Default)]
struct Unanswered(Mutex<BTreeMap<String, u32>>);

impl Unanswered {
    /// Fails if a mail may not be handed over again.
    async fn admit(&self, message_id: &str) -> Result<(), ProviderError> {
        let mut counts = self.0.lock().await;
        if counts.get(message_id).is_none_or(|copies| *copies < UNANSWERED_COPIES_MAX) {
            return Ok(());
        }
        counts.remove(message_id);
        let summary = "the SMTP server never confirmed the mail, which may still have arrived";
        Err(ProviderError::message(Cause::Rejected, Retry::Never, summary))
    }

    /// Waits for the reply to a mail. The copy stays counted if that fails or is canceled.
    async fn count(
        &self,
        message_id: &str,
        reply: impl Future<Output = Result<Reply, ProviderError>>,
    ) -> Result<Reply, ProviderError> {
        let copies = {
            let mut counts = self.0.lock().await;
            if counts.len() >= UNANSWERED_MAILS_MAX {
                counts.clear();
            }
            *counts.entry(message_id.to_owned()).and_modify(|copies| *copies += 1).or_insert(1)
        };
        match reply.await {
            Ok(reply) => {
                self.0.lock().await.remove(message_id);
                Ok(reply)
            }
            Err(error) if copies == 1 => Err(error),
            Err(error) => {
                let retry = Retry::After(UNANSWERED_DELAY);
                Err(ProviderError::message(error.cause, retry, error.summary()))
            }
        }
    }
}

/// The connections of one mailbox. A canceled call closes the one that it was using.
pub(crate) struct Pool {
    slots: Semaphore,
    /// The unused connections with their expiry, oldest first.
    idle: Arc<Mutex<Vec<(Connection, Instant)>>>,
    /// The task that closes them.
    closer: Mutex<Option<AbortOnDrop<()>>>,
    unanswered: Unanswered,
    refused: Refused,
}

impl Default for Pool {
    fn default() -> Self {
        Self {
            slots: Semaphore::new(CONNECTIONS_MAX as usize),
            idle: Arc::default(),
            closer: Mutex::default(),
            unanswered: Unanswered::default(),
            refused: Refused::default(),
        }
    }
}

impl Pool {
    /// Submits one mail. Returns after the server has taken responsibility for it.
    ///
    /// If the server refuses the first recipient, nothing is sent. If it refuses only others, the
    /// mail goes to the rest.
    pub async fn send(
        &self,
        account: &Account,
        mail: &Composed,
    ) -> Result<Accepted, ProviderError> {
        self.unanswered.admit(&mail.message_id).await?;
        let _slot = self.slots.acquire().await;
        if let Some(mut kept) = self.resume(account, Some(mail)).await {
            match kept.submit(account, mail, &self.unanswered).await {
                Err(error) if kept.may_be_worn_out(&error) => kept.quit().await,
                result => return self.finish(account, kept, result).await,
            }
        }

        self.refused.admit().await?;
        let result = self.send_on_new_connection(account, mail).await;
        self.refused.count(&result).await;
        result
    }

    async fn send_on_new_connection(
        &self,
        account: &Account,
        mail: &Composed,
    ) -> Result<Accepted, ProviderError> {
        let mut connection = Connection::open(account).await?;
        let result = connection.submit(account, mail, &self.unanswered).await;
        self.finish(account, connection, result).await
    }

    /// Checks that the server responds. It signs in only if no connection is open.
    pub async fn probe(&self, account: &Account) -> Result<(), ProviderError> {
        let Ok(_slot) = self.slots.try_acquire() else {
            // Waiting behind large mails would look like an outage.
            Connection::greet(account).await?.quit().await;
            return Ok(());
        };
        match self.resume(account, None).await {
            Some(kept) => self.keep(account, kept).await,
            // Another site may be the one that sends, and needs the account's connections.
            None => Connection::open(account).await?.quit().await,
        }
        Ok(())
    }

    /// Signs in on a new connection, and checks that the server accepts the mailbox as a sender.
    pub async fn check(&self, account: &Account) -> Result<(), ProviderError> {
        let _slot = self.slots.acquire().await;
        self.close().await;
        let mut connection = Connection::open(account).await?;
        let named = connection.name_sender(account, "").await;
        connection.quit().await;
        named
    }

    /// Closes the unused connections.
    pub async fn close(&self) {
        let idle = std::mem::take(&mut *self.idle.lock().await);
        futures::future::join_all(idle.into_iter().map(|(connection, _)| connection.quit())).await;
    }

    /// Returns the latest unused connection, unless the server has closed it. `next` is the mail that
    /// it will carry.
    async fn resume(&self, account: &Account, next: Option<&Composed>) -> Option<Connection> {
        let (mut connection, expiry) = self.idle.lock().await.pop()?;
        // An envelope that is sent ahead can delay the reply that shows the connection to work.
        let is_recent = Instant::now() + IDLE_TIME_MAX < expiry + RECENT_USE;
        if connection.reset(account, next.filter(|_| is_recent)).await.is_ok() {
            return Some(connection);
        }
        // The others have been unused for even longer.
        self.idle.lock().await.clear();
        None
    }

    /// Keeps a connection if it can carry another mail, and returns the result of its last one.
    async fn finish(
        &self,
        account: &Account,
        connection: Connection,
        result: Result<Accepted, ProviderError>,
    ) -> Result<Accepted, ProviderError> {
        match &result {
            // The next command could take a late answer for its own.
            _ if connection.progress == Progress::InDoubt => drop(connection),
            Err(error) if error.is_outage() || error.cause.is_sign_in() || is_crowded(error) => {
                connection.quit().await;
            }
            _ => self.keep(account, connection).await,
        }
        result
    }

    async fn keep(&self, account: &Account, connection: Connection) {
        let mut closer = self.closer.lock().await;
        self.idle.lock().await.push((connection, Instant::now() + IDLE_TIME_MAX));
        let closing = close_expired(self.idle.clone());
        *closer = Some(account.env.edge.spawn("idle SMTP connections", closing).abort_on_drop());
    }
}

/// Closes each unused connection when it expires, until none is left.
async fn close_expired(idle: Arc<Mutex<Vec<(Connection, Instant)>>>) {
    loop {
        let mut connections = idle.lock().await;
        let Some(&(_, expiry)) = connections.first() else {
            return;
        };
        let expired = (expiry <= Instant::now()).then(|| connections.remove(0));
        drop(connections);
        match expired {
            Some((connection, _)) => connection.quit().await,
            None => sleep_until(expiry).await,
        }
    }
}

/// Returns true if the server has too many connections of this mailbox.
fn is_crowded(error: &ProviderError) -> bool {
    error.retry == Retry::After(MOMENT)
}

/// How far the submission of a mail has come.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Progress {
    /// The server has not accepted the sender yet.
    Begun,
    /// It has accepted the sender, and has not received the mail or has answered it.
    Named,
    /// It may have received the mail, and has not answered.
    InDoubt,
}

struct Reply {
    code: u16,
    /// The text of each line.
    lines: Vec<String>,
}

struct Connection {
    wire: Wire,
    secrets: Secrets,
    /// The lines of the reply to `EHLO`, in uppercase.
    extensions: Vec<String>,
    progress: Progress,
    /// The commands that were sent ahead, and whose replies have not been read.
    ahead: VecDeque<String>,
}

impl Connection {
    async fn open(account: &Account) -> Result<Self, ProviderError> {
        let attempt = || within("SMTP", SIGN_IN_TIMEOUT, Self::connect(account));
        match &account.smtp_credentials {
            Some(credentials) => credentials.sign_in(attempt).await,
            None => attempt().await,
        }
    }

    async fn connect(account: &Account) -> Result<Self, ProviderError> {
        let mut connection = Self::greet(account).await?;
        if let Some(credentials) = &account.smtp_credentials {
            let signed_in = connection.authenticate(credentials).await;
            signed_in.map_err(|error| of_sign_in("SMTP", error))?;
        }
        Ok(connection)
    }

    /// Connects and starts TLS, without signing in.
    async fn greet(account: &Account) -> Result<Self, ProviderError> {
        let mut connection = Self {
            wire: Wire::dial(account, &account.smtp).await?,
            secrets: account.secrets.clone(),
            extensions: Vec::new(),
            progress: Progress::Begun,
            ahead: VecDeque::new(),
        };
        let greeting = connection.read().await?;
        connection.expect(greeting, 2, Phase::Greeting)?;

        let hello = format!("EHLO {}", account.identity.address.domain());
        let mut offer = connection.require(&hello, 2, Phase::Greeting).await?;
        if account.smtp.security == Security::StartTls {
            connection.require("STARTTLS", 2, Phase::StartTls).await?;
            connection.wire = connection.wire.start_tls(account, &account.smtp).await?;
            offer = connection.require(&hello, 2, Phase::Greeting).await?;
        }
        connection.extensions.extend(offer.lines.iter().map(|line| line.to_ascii_uppercase()));
        Ok(connection)
    }

    /// Returns the parameters of an extension, if the server offers it.
    fn extension(&self, name: &str) -> Option<Vec<&str>> {
        self.extensions.iter().find_map(|line| {
            let mut words = line.split([' ', '=']);
            (words.next() == Some(name)).then(|| words.collect())
        })
    }

    async fn authenticate(&mut self, credentials: &Credentials) -> Result<(), ProviderError> {
        let mechanisms = self.extension("AUTH").unwrap_or_default();
        let [plain, login, oauth] =
            ["PLAIN", "LOGIN", "XOAUTH2"].map(|it| mechanisms.contains(&it));
        let user = &credentials.username;
        let (command, answers) = match &credentials.secret {
            Secret::Password(password) if plain => {
                let answer = STANDARD.encode(format!("\0{user}\0{password}"));
                (format!("AUTH PLAIN {answer}"), Vec::new())
            }
            Secret::Password(password) if login => {
                ("AUTH LOGIN".to_owned(), vec![STANDARD.encode(user), STANDARD.encode(password)])
            }
            Secret::OAuth(tokens) if oauth => {
                let token = tokens.access_token().await?;
                self.secrets = self.secrets.and(&token);
                let answer = STANDARD.encode(format!("user={user}\x01auth=Bearer {token}\x01\x01"));
                // A challenge describes an error, and takes an empty answer.
                (format!("AUTH XOAUTH2 {answer}"), vec![String::new()])
            }
            _ => {
                let cause = match self.extension("STARTTLS") {
                    _ if oauth => Cause::OauthRequired,
                    Some(_) => Cause::Encryption,
                    None => Cause::SignInDisabled,
                };
                let summary = "the SMTP server offers no sign-in method for these credentials";
                return Err(ProviderError::account(cause, Retry::Never, summary));
            }
        };

        let mut reply = self.command(&command).await?;
        for answer in answers {
            if reply.code == 334 {
                reply = self.command(&answer).await?;
            }
        }
        self.expect(reply, 2, Phase::SignIn).map(drop)
    }

    /// Forgets the previous mail. If the server allows it (RFC 2920), the envelope of the next one is
    /// sent in the same round trip. `DATA` never is, because a refused recipient must stop the mail.
    async fn reset(
        &mut self,
        account: &Account,
        next: Option<&Composed>,
    ) -> Result<(), ProviderError> {
        let mut deadline = RESUME_TIMEOUT;
        if let Some(mail) = next.filter(|_| self.extension("PIPELINING").is_some())
            && let Ok(options) = self.options_for(mail)
        {
            let mut commands = vec!["RSET".to_owned(), sender_command(account, &options)];
            commands.extend(mail.recipients.iter().map(recipient_command));
            self.wire.write_line(&commands.join("\r\n")).await?;
            self.ahead.extend(commands);
            deadline = COMMAND_TIMEOUT;
        }
        within("SMTP", deadline, self.require("RSET", 2, Phase::Sender)).await.map(drop)
    }

    async fn name_sender(&mut self, account: &Account, options: &str) -> Result<(), ProviderError> {
        self.require(&sender_command(account, options), 2, Phase::Sender).await.map(drop)
    }

    /// Returns the options of `MAIL FROM` that a mail needs, and fails if the server cannot take it.
    fn options_for(&self, mail: &Composed) -> Result<String, ProviderError> {
        let is_ascii = mail.recipients.iter().all(|recipient| recipient.to_string().is_ascii());
        if !is_ascii && self.extension("SMTPUTF8").is_none() {
            let summary = "the SMTP server supports only addresses in ASCII";
            return Err(ProviderError::message(Cause::Recipient, Retry::Never, summary));
        }
        // Some servers close the connection on a larger mail, which would look like an outage.
        let bytes_max = self.extension("SIZE").and_then(|size| size.first()?.parse::<usize>().ok());
        if let Some(bytes_max) = bytes_max.filter(|max| (1..mail.bytes.len()).contains(max)) {
            let summary = format!("the SMTP server accepts no mail above {bytes_max} bytes");
            return Err(ProviderError::message(Cause::TooLarge, Retry::Never, summary));
        }

        // Only an attached mail makes the body 8-bit.
        let is_8bit = self.extension("8BITMIME").is_some() && !mail.bytes.is_ascii();
        let body = if is_8bit { " BODY=8BITMIME" } else { "" };
        let addresses = if is_ascii { "" } else { " SMTPUTF8" };
        Ok(format!("{body}{addresses}"))
    }

    async fn submit(
        &mut self,
        account: &Account,
        mail: &Composed,
        unanswered: &Unanswered,
    ) -> Result<Accepted, ProviderError> {
        self.progress = Progress::Begun;
        self.name_sender(account, &self.options_for(mail)?).await?;
        self.progress = Progress::Named;
        let refused_copies = self.name_recipients(account, mail).await?;
        self.require("DATA", 3, Phase::Content).await?;

        // From here until its reply, the server may have the mail, so a failure must not repeat it
        // at once.
        self.progress = Progress::InDoubt;
        let reply = match self.wire.write(&as_data(&mail.bytes)).await {
            Ok(()) => unanswered.count(&mail.message_id, self.read()).await?,
            // A server may refuse a mail and close the connection before it has read all of it.
            Err(closed) => match timeout(QUIT_TIMEOUT, self.read()).await {
                Ok(Ok(refusal)) if refusal.code >= 400 => refusal,
                _ => return Err(closed),
            },
        };
        self.progress = Progress::Named;
        self.expect(reply, 2, Phase::Content)?;
        Ok(Accepted { provider_id: mail.message_id.clone(), refused_copies, ..Accepted::default() })
    }

    /// Returns the copies that are refused. That includes a temporary refusal, so that a copy never
    /// delays the answer to the customer.
    async fn name_recipients(
        &mut self,
        account: &Account,
        mail: &Composed,
    ) -> Result<Option<Bounce>, ProviderError> {
        let mut recipients = Vec::new();
        let mut last_refusal = None;
        for (index, recipient) in mail.recipients.iter().enumerate() {
            let address = recipient.to_string();
            let command = recipient_command(recipient);
            let is_signed_in = account.smtp_credentials.is_some();
            let phase = Phase::Recipient { address: &address, is_signed_in };
            let Err(error) = self.require(&command, 2, phase).await else {
                continue;
            };
            // A server that has accepted the first recipient relays for this mailbox.
            let is_about_copy = error.scope == Scope::Message || error.cause == Cause::NotPermitted;
            if index == 0 || !is_about_copy {
                return Err(error);
            }
            recipients.push(address);
            last_refusal = Some(error);
        }

        Ok(last_refusal.map(|refusal| {
            let summary = format!("the SMTP server refused the copy to {}", recipients.join(", "));
            let error = ProviderError::message(Cause::Recipient, Retry::Never, summary);
            let error = error.with_reply(refusal.code(), refusal.words(), &self.secrets);
            Bounce { recipients, error }
        }))
    }

    /// Returns true if a mail has certainly not been accepted, and a new connection might accept it.
    /// Servers limit the age of a connection and the number of its mails, and each says so differently.
    fn may_be_worn_out(&self, error: &ProviderError) -> bool {
        match self.progress {
            Progress::Begun => {
                error.scope == Scope::Account && error.cause != Cause::Quota && !is_crowded(error)
            }
            Progress::Named => error.is_outage() || error.cause == Cause::Credentials,
            Progress::InDoubt => false,
        }
    }

    async fn quit(mut self) {
        let _ = timeout(QUIT_TIMEOUT, self.command("QUIT")).await;
    }

    /// Sends a command, and fails unless the first digit of the reply is `class`.
    async fn require(
        &mut self,
        command: &str,
        class: u16,
        phase: Phase<'_>,
    ) -> Result<Reply, ProviderError> {
        let reply = within("SMTP", COMMAND_TIMEOUT, self.command(command)).await?;
        self.expect(reply, class, phase)
    }

    fn expect(&self, reply: Reply, class: u16, phase: Phase<'_>) -> Result<Reply, ProviderError> {
        if reply.code / 100 == class {
            return Ok(reply);
        }
        let mut lines = reply.lines.iter();
        let mut text = lines.next().cloned().unwrap_or_default();
        for line in lines {
            // Each line repeats the enhanced status code.
            text.extend([" ", refusals::split_status(line).1]);
        }
        Err(refusals::smtp(phase, reply.code, &text, &self.secrets))
    }

    /// Returns the reply to a command, and sends it unless it was sent ahead.
    async fn command(&mut self, command: &str) -> Result<Reply, ProviderError> {
        // The commands before it belong to a mail that was given up.
        while let Some(sent) = self.ahead.pop_front() {
            let reply = self.read().await?;
            if sent == command {
                return Ok(reply);
            }
        }

        self.wire.write_line(command).await?;
        self.read().await
    }

    async fn read(&mut self) -> Result<Reply, ProviderError> {
        let mut raw = Vec::new();
        let mut lines = Vec::new();
        loop {
            let start = raw.len();
            self.wire.read_line(&mut raw, REPLY_BYTES_MAX - start).await?;
            let line = raw[start..].trim_ascii_end();
            let code = line.get(..3).and_then(|code| std::str::from_utf8(code).ok()?.parse().ok());
            let code = code.ok_or_else(|| fault("SMTP", "sent a malformed reply"))?;
            let text = crate::inbound::charset::decode(line.get(4..).unwrap_or_default(), None);
            lines.push(text.trim().to_owned());
            if line.get(3) != Some(&b'-') {
                return Ok(Reply { code, lines });
            }
        }
    }
}

fn sender_command(account: &Account, options: &str) -> String {
    format!("MAIL FROM:<{}>{options}", account.identity.address)
}

fn recipient_command(address: &impl std::fmt::Display) -> String {
    format!("RCPT TO:<{address}>")
}

/// Doubles each dot that starts a line, and appends the line that ends the data. A bare CR or LF
/// counts as a line break, because some servers accept one.
fn as_data(mail: &[u8]) -> Vec<u8> {
    let mut data = Vec::with_capacity(mail.len() + 16);
    for line in mail.split_inclusive(|byte| matches!(byte, b'\r' | b'\n')) {
        if line.starts_with(b".") {
            data.push(b'.');
        }
        data.extend_from_slice(line);
    }
    if !data.ends_with(b"\r\n") {
        data.extend_from_slice(b"\r\n");
    }
    data.extend_from_slice(b".\r\n");
    data
}
