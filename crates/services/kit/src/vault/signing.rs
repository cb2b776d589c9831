//! Signs what a service gives to clients, so that any node can verify it without reading a record.
//!
//! [`platform::keyring::token`] defines the format and the rule for key rotation.

use platform::keyring::token::{ScopedPurpose, Token, TokenError};

use crate::ServiceContext;

impl ServiceContext {
    /// Returns a token that is valid only for `purpose`. Its holder can read the payload.
    pub fn sign_token<'a>(
        &self,
        purpose: impl Into<ScopedPurpose<'a>>,
        payload: &[u8],
        expires_wall_ms: u64,
    ) -> String {
        self.keyring.sign(purpose, payload, expires_wall_ms)
    }

    /// Returns the content of a token from [`Self::sign_token`].
    ///
    /// # Errors
    /// Fails if the token is forged, has expired or is from before a restore, or if its key was retired.
    pub fn verify_token<'a>(
        &self,
        purpose: impl Into<ScopedPurpose<'a>>,
        token: &str,
    ) -> Result<Token, TokenError> {
        self.keyring.verify(purpose, token, self.now_ms())
    }

    /// Like [`Self::verify_token`], for a link that must outlive a restore and signs no one in.
    ///
    /// # Errors
    /// See [`platform::keyring::Keyring::verify_across_restores`].
    pub fn verify_token_across_restores<'a>(
        &self,
        purpose: impl Into<ScopedPurpose<'a>>,
        token: &str,
    ) -> Result<Token, TokenError> {
        self.keyring.verify_across_restores(purpose, token, self.now_ms())
    }

    /// Like [`Self::sign_token`], but the holder cannot read the payload.
    pub fn sign_private_token<'a>(
        &self,
        purpose: impl Into<ScopedPurpose<'a>>,
        payload: &[u8],
        expires_wall_ms: u64,
    ) -> String {
        self.keyring.sign_private(purpose, payload, expires_wall_ms, &self.env.random)
    }

    /// Returns the content of a token from [`Self::sign_private_token`].
    ///
    /// # Errors
    /// See [`Self::verify_token`].
    pub fn verify_private_token<'a>(
        &self,
        purpose: impl Into<ScopedPurpose<'a>>,
        token: &str,
    ) -> Result<Token, TokenError> {
        self.keyring.verify_private(purpose, token, self.now_ms())
    }
}
