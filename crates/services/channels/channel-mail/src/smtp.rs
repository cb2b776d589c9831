//! Submits mail with SMTP, on one connection for each mail.

use std::net::{Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::sync::{Mutex, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;
use std::{fmt, io};

use channel_adapter::ProviderError;
use lettre::transport::smtp::Error;
use lettre::transport::smtp::authentication::{Credentials, Mechanism};
use lettre::transport::smtp::client::{AsyncSmtpConnection, AsyncTokioStream};
use lettre::transport::smtp::commands::{Data, Mail, Rcpt};
use lettre::transport::smtp::extension::{ClientId, Extension, MailParameter};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};

use crate::compose::Composed;
use crate::credentials::Secret;
use crate::one_line;
use crate::settings::{Account, Security};
use crate::wire::{Stream, Wire, unavailable};

/// The delay after a temporary refusal of one mail.
const RETRY_DELAY: Duration = Duration::from_secs(60);
/// How long to wait for the reply to `QUIT`. The result of the call does not depend on it.
const QUIT_TIMEOUT: Duration = Duration::from_millis(200);
const REPLY_BYTES_MAX: usize = 16 * 1024;

/// Submits one mail. Returns after the server has taken responsibility for it.
///
/// If the server refuses the first recipient, nothing is sent. If it refuses only others, the mail
/// goes to the rest, and the result is [`ProviderError::CopiesRefused`].
pub(crate) async fn send(account: &Account, mail: &Composed) -> Result<(), ProviderError> {
    let mut connection = connect(account).await?;
    let result = submit(&mut connection, account, mail).await;
    let _ = tokio::time::timeout(QUIT_TIMEOUT, connection.quit()).await;
    result
}

/// Checks that the server responds and accepts the credentials.
pub(crate) async fn probe(account: &Account) -> Result<(), ProviderError> {
    let mut connection = connect(account).await?;
    let _ = tokio::time::timeout(QUIT_TIMEOUT, connection.quit()).await;
    Ok(())
}

async fn submit(
    connection: &mut AsyncSmtpConnection,
    account: &Account,
    mail: &Composed,
) -> Result<(), ProviderError> {
    let mut parameters = Vec::new();
    if mail.recipients.iter().any(|recipient| !recipient.to_string().is_ascii()) {
        if !connection.server_info().supports_feature(Extension::SmtpUtfEight) {
            let reason = "the SMTP server supports only addresses in ASCII";
            return Err(ProviderError::Refused(reason.into()));
        }
        parameters.push(MailParameter::SmtpUtfEight);
    }
    // A refusal of the sender concerns every mail of the account.
    let sender = Mail::new(Some(account.identity.address.clone()), parameters);
    connection.command(sender).await.map_err(server_failure)?;
    let refusal = add_recipients(connection, mail).await?;
    let ready = connection.command(Data).await.map_err(mail_failure)?;
    if !ready.has_code(354) {
        return Err(unavailable("SMTP", "did not ask for the mail"));
    }
    let accepted = connection.message(&mail.bytes).await.map_err(mail_failure)?;
    if !accepted.has_code(250) {
        return Err(unavailable("SMTP", "did not confirm the mail"));
    }
    refusal.map_or(Ok(()), Err)
}

/// Names the recipients. Returns the error to report after sending, if a copy is refused. That
/// includes a temporary refusal, so that a copy never delays the answer to the customer.
async fn add_recipients(
    connection: &mut AsyncSmtpConnection,
    mail: &Composed,
) -> Result<Option<ProviderError>, ProviderError> {
    let mut refused = Vec::new();
    let mut detail = String::new();
    for (index, recipient) in mail.recipients.iter().enumerate() {
        let Err(error) = connection.command(Rcpt::new(recipient.clone(), Vec::new())).await else {
            continue;
        };
        detail = one_line(&error.to_string(), 200);
        match mail_failure(error) {
            ProviderError::Refused(_) | ProviderError::RetryAfter(_) if index > 0 => {
                refused.push(recipient.to_string());
            }
            ProviderError::Refused(_) => {
                let reason = format!("the SMTP server refused the mail to {recipient}: {detail}");
                return Err(ProviderError::Refused(reason));
            }
            failure => return Err(failure),
        }
    }
    Ok((!refused.is_empty()).then(|| ProviderError::CopiesRefused {
        provider_id: mail.message_id.clone(),
        reason: format!("the SMTP server refused the copy to {}: {detail}", refused.join(", ")),
        recipients: refused,
    }))
}

fn server_failure(error: Error) -> ProviderError {
    unavailable("SMTP", format!("failed: {}", one_line(&error.to_string(), 200)))
}

fn mail_failure(error: Error) -> ProviderError {
    match error.status().map(u16::from) {
        // The server is shutting down, or requires authentication.
        None | Some(421 | 530 | 534 | 535 | 538) => server_failure(error),
        Some(400..500) => ProviderError::RetryAfter(RETRY_DELAY),
        Some(_) => ProviderError::Refused(format!(
            "the SMTP server refused the mail: {}",
            one_line(&error.to_string(), 200)
        )),
    }
}

/// Connects and signs in. The greeting and `STARTTLS` are handled here instead of in lettre, so
/// that SMTP uses the node's network and the same TLS configuration as IMAP.
async fn connect(account: &Account) -> Result<AsyncSmtpConnection, ProviderError> {
    let domain = account.identity.address.domain();
    let mut wire = Wire::dial(account, &account.smtp).await?;
    expect_reply(&mut wire, b"220", "refused the connection").await?;
    if account.smtp.security == Security::StartTls {
        wire.write_line(&format!("EHLO {domain}")).await?;
        expect_reply(&mut wire, b"250", "refused EHLO").await?;
        wire.write_line("STARTTLS").await?;
        expect_reply(&mut wire, b"220", "does not support STARTTLS").await?;
        wire = wire.start_tls(account, &account.smtp).await?;
    }
    // lettre expects to read the greeting itself.
    let (reader, writer) = tokio::io::split(wire.into_stream());
    let greeted = tokio::io::join(b"220 ready\r\n".as_slice().chain(reader), writer);
    let transport = Box::new(Transport(Mutex::new(Box::new(greeted))));
    let hello = ClientId::Domain(domain.to_owned());
    let connected = AsyncSmtpConnection::connect_with_transport(transport, &hello).await;
    let mut connection = connected.map_err(server_failure)?;

    let Some(credentials) = &account.smtp_credentials else {
        return Ok(connection);
    };
    let (mechanisms, secret): (&[Mechanism], _) = match &credentials.secret {
        Secret::Password(password) => (&[Mechanism::Plain, Mechanism::Login], password.clone()),
        Secret::OAuth(oauth) => (&[Mechanism::Xoauth2], oauth.access_token().await?),
    };
    if connection.server_info().get_auth_mechanism(mechanisms).is_none() {
        return Err(unavailable("SMTP", "offers no sign-in method for these credentials"));
    }
    let login = Credentials::new(credentials.username.clone(), secret);
    if connection.auth(mechanisms, &login).await.is_err() {
        credentials.forget_token();
        // The server's text is left out, because it may repeat the credentials.
        return Err(unavailable("SMTP", "refused the credentials"));
    }
    Ok(connection)
}

/// Reads a reply, and fails with `problem` unless it has the given code.
async fn expect_reply(wire: &mut Wire, code: &[u8; 3], problem: &str) -> Result<(), ProviderError> {
    let mut reply = Vec::new();
    loop {
        let start = reply.len();
        wire.read_line(&mut reply, REPLY_BYTES_MAX - start).await?;
        match reply[start..].strip_prefix(code) {
            Some([b'-', ..]) => {}
            Some(_) => return Ok(()),
            None => return Err(unavailable("SMTP", problem)),
        }
    }
}

/// A stream with the traits that lettre requires. The mutex only makes it `Sync`.
struct Transport(Mutex<Box<dyn Stream>>);

impl Transport {
    fn stream(self: Pin<&mut Self>) -> Pin<&mut Box<dyn Stream>> {
        Pin::new(self.get_mut().0.get_mut().unwrap_or_else(PoisonError::into_inner))
    }
}

impl fmt::Debug for Transport {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Transport")
    }
}

impl AsyncTokioStream for Transport {
    fn peer_addr(&self) -> io::Result<SocketAddr> {
        Ok((Ipv4Addr::UNSPECIFIED, 0).into())
    }
}

impl AsyncRead for Transport {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.stream().poll_read(context, buffer)
    }
}

impl AsyncWrite for Transport {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.stream().poll_write(context, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.stream().poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.stream().poll_shutdown(context)
    }
}
