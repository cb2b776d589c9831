//! A connection to a mail server: dialing, TLS and bounded reads.

use std::fmt::Display;

use channel_adapter::ProviderError;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};

use crate::settings::{Account, Security, Server};

/// A connection with or without TLS.
pub(crate) trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Stream for T {}

pub(crate) struct Wire {
    protocol: &'static str,
    stream: BufReader<Box<dyn Stream>>,
}

/// Describes a failure of the IMAP or SMTP server. `problem` is the rest of the sentence.
pub(crate) fn unavailable(protocol: &str, problem: impl Display) -> ProviderError {
    ProviderError::Unavailable(format!("the {protocol} server {problem}"))
}

impl Wire {
    /// Connects, and starts TLS if the server expects it before its greeting.
    pub async fn dial(account: &Account, server: &Server) -> Result<Self, ProviderError> {
        let dialed = account.env.network.dial(&server.address).await;
        let unreachable = |error| unavailable(server.protocol, format!("is unreachable: {error}"));
        let wire = Self {
            protocol: server.protocol,
            stream: BufReader::new(Box::new(dialed.map_err(unreachable)?)),
        };
        match server.security {
            Security::Tls => wire.start_tls(account, server).await,
            Security::StartTls | Security::None => Ok(wire),
        }
    }

    /// Starts TLS and verifies the certificate. Buffered bytes are discarded, because an attacker
    /// could have inserted them.
    pub async fn start_tls(
        self,
        account: &Account,
        server: &Server,
    ) -> Result<Self, ProviderError> {
        let protocol = self.protocol;
        let handshake = account.tls.connect(server.name.clone(), self.stream.into_inner());
        let failed = |error| unavailable(protocol, format!("failed the TLS handshake: {error}"));
        let stream: Box<dyn Stream> = Box::new(handshake.await.map_err(failed)?);
        Ok(Self { protocol, stream: BufReader::new(stream) })
    }

    /// Sends `line` and a line break.
    pub async fn write_line(&mut self, line: &str) -> Result<(), ProviderError> {
        let written = self.stream.write_all(format!("{line}\r\n").as_bytes()).await;
        written.map_err(|_| self.closed())?;
        self.stream.flush().await.map_err(|_| self.closed())
    }

    /// Appends a line of at most `bytes_max` bytes to `buffer`.
    pub async fn read_line(
        &mut self,
        buffer: &mut Vec<u8>,
        bytes_max: usize,
    ) -> Result<(), ProviderError> {
        let mut limited = (&mut self.stream).take(bytes_max as u64);
        match limited.read_until(b'\n', buffer).await {
            Ok(1..) if buffer.ends_with(b"\n") => Ok(()),
            Ok(read) if read == bytes_max => Err(unavailable(self.protocol, "sent too much data")),
            _ => Err(self.closed()),
        }
    }

    /// Appends exactly `length` bytes to `buffer`.
    pub async fn read_exact(
        &mut self,
        buffer: &mut Vec<u8>,
        length: usize,
    ) -> Result<(), ProviderError> {
        match (&mut self.stream).take(length as u64).read_to_end(buffer).await {
            Ok(read) if read == length => Ok(()),
            _ => Err(self.closed()),
        }
    }

    /// Waits until a read would make progress. Unlike a read, this can be canceled.
    pub async fn readable(&mut self) {
        // tidy: allow(dropped-error) the read that follows reports a failure
        let _ = self.stream.fill_buf().await;
    }

    pub fn into_stream(self) -> Box<dyn Stream> {
        Box::new(self.stream)
    }

    fn closed(&self) -> ProviderError {
        unavailable(self.protocol, "closed the connection")
    }
}
