//! Hashes and verifies passwords with Argon2id.
//!
//! Invariant: a node computes one hash at a time, so other work on the compute pool waits for at
//! most one hash however many sign-ins arrive.

pub(crate) mod links;
pub(crate) mod mail;
mod rules;

use std::sync::Arc;

use argon2::{Algorithm, Argon2, Params, Version};
use platform::Env;
use ports::requests::errors::{RefusalExt as _, exhausted, field_invalid, internal};
use proto_api::v1::Refusal;
use tokio::sync::Semaphore;

use crate::jwt::secrets_match;
use crate::stored::{PasswordHash, User};

/// The memory cost in KiB and the number of passes that OWASP recommends for one lane.
const MEMORY_KIB: u32 = 19 * 1024;
const ITERATIONS: u32 = 2;
const SALT_BYTES: usize = 16;
const HASH_BYTES: usize = 32;
/// Maximum number of waiting hashes. At about 30 ms each, the last one waits two seconds.
const WAITING_MAX: usize = 64;
/// Maximum number of further waiting hashes, for users at an address where they have signed in.
const RESERVED_MAX: usize = 16;

/// Computes password hashes with bounded concurrency.
pub(crate) struct Hasher {
    env: Env,
    waiting: Semaphore,
    reserved: Semaphore,
    running: Arc<Semaphore>,
}

impl Hasher {
    pub(crate) fn new(env: &Env) -> Self {
        Self {
            env: env.clone(),
            waiting: Semaphore::new(WAITING_MAX),
            reserved: Semaphore::new(RESERVED_MAX),
            running: Arc::new(Semaphore::new(1)),
        }
    }

    /// Validates a user's new password in the request's `field`, and hashes it with a random salt.
    pub(crate) async fn hash(
        &self,
        field: &'static str,
        password: &str,
        user: &User,
    ) -> Result<PasswordHash, Refusal> {
        if let Some(problem) = rules::problem(password, &[&user.name, &user.display_name]) {
            return Err(field_invalid(field, problem.text).with("cause", problem.cause));
        }
        let mut hashed = self.new_parameters();
        hashed.hash = self.compute(password, hashed.clone(), false).await?.into();
        Ok(hashed)
    }

    /// Returns true if `password` matches. Without a stored hash, it does the same work and returns
    /// false, so that the response time does not reveal which users exist. A client that
    /// `is_known` may take a reserved place in the queue, so a flood of guesses cannot keep it out.
    pub(crate) async fn verify(
        &self,
        password: &str,
        stored: Option<&PasswordHash>,
        is_known: bool,
    ) -> Result<bool, Refusal> {
        let parameters = stored.cloned().unwrap_or_else(|| self.new_parameters());
        let hash = self.compute(password, parameters, is_known).await?;
        Ok(stored.is_some_and(|stored| secrets_match(&stored.hash, hash)))
    }

    fn new_parameters(&self) -> PasswordHash {
        let mut salt = vec![0; SALT_BYTES];
        self.env.random.fill(&mut salt);
        PasswordHash {
            memory_kib: MEMORY_KIB,
            iterations: ITERATIONS,
            salt: salt.into(),
            ..PasswordHash::default()
        }
    }

    async fn compute(
        &self,
        password: &str,
        parameters: PasswordHash,
        is_known: bool,
    ) -> Result<Vec<u8>, Refusal> {
        let busy = || exhausted("password checks in progress", WAITING_MAX);
        let _waiting = match self.waiting.try_acquire() {
            Err(_) if is_known => self.reserved.try_acquire(),
            ordinary => ordinary,
        }
        .map_err(|_| busy())?;
        let running = self.running.clone().acquire_owned().await.map_err(|_| busy())?;
        let password = password.to_owned();
        let job = move || -> Result<Vec<u8>, argon2::Error> {
            // The job holds the permit, because it keeps running if the client disconnects.
            let _running = running;
            let params = Params::new(parameters.memory_kib, parameters.iterations, 1, None)?;
            let mut hash = vec![0; HASH_BYTES];
            Argon2::new(Algorithm::Argon2id, Version::V0x13, params).hash_password_into(
                password.as_bytes(),
                &parameters.salt,
                &mut hash,
            )?;
            Ok(hash)
        };
        let hash = self.env.compute.run(job).await;
        hash.map_err(|error| internal(format!("cannot hash a password: {error}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn full_queue_still_admits_a_known_client() {
        let hasher = Hasher::new(&platform::memory::env(1));
        let _flood = hasher.waiting.try_acquire_many(WAITING_MAX as u32).unwrap();
        assert!(hasher.verify("guess", None, false).await.is_err());
        assert_eq!(hasher.verify("guess", None, true).await, Ok(false));
    }
}
