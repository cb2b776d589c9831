//! The SDK's injectable dependencies: a connector, a random source and a task spawner.
//!
//! The SDK reaches the outside world only through these and `tokio::time`, so it behaves the same
//! in simulation as in production.

use std::collections::hash_map::RandomState;
use std::future::Future;
use std::hash::{BuildHasher, Hasher};
use std::io;
use std::pin::Pin;
use std::sync::Arc;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite};

/// System CA bundle locations for Debian and Alpine, Fedora, SUSE, and macOS and the BSDs.
const SYSTEM_CA_BUNDLES: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

/// A bidirectional byte stream, such as a TCP connection.
pub trait Io: AsyncRead + AsyncWrite + Unpin + Send + 'static {}
impl<T: AsyncRead + AsyncWrite + Unpin + Send + 'static> Io for T {}

/// A boxed connection.
pub type BoxIo = Box<dyn Io>;

/// Opens connections to endpoints.
pub trait Dial: Send + Sync + 'static {
    /// Connects to `host:port`. The SDK applies its own timeout.
    fn dial(&self, address: String) -> BoxFuture<'static, io::Result<BoxIo>>;
}

impl<F, Fut> Dial for F
where
    F: Fn(String) -> Fut + Send + Sync + 'static,
    Fut: Future<Output = io::Result<BoxIo>> + Send + 'static,
{
    fn dial(&self, address: String) -> BoxFuture<'static, io::Result<BoxIo>> {
        Box::pin(self(address))
    }
}

/// A source of random numbers.
pub trait RandomSource: Send + Sync + 'static {
    /// Returns 64 random bits.
    fn next_u64(&self) -> u64;
}

impl<F: Fn() -> u64 + Send + Sync + 'static> RandomSource for F {
    fn next_u64(&self) -> u64 {
        self()
    }
}

/// Spawns background tasks.
pub trait Spawn: Send + Sync + 'static {
    /// Runs `task` to completion in the background.
    fn spawn(&self, name: &'static str, task: BoxFuture<'static, ()>);
}

impl<F: Fn(&'static str, BoxFuture<'static, ()>) + Send + Sync + 'static> Spawn for F {
    fn spawn(&self, name: &'static str, task: BoxFuture<'static, ()>) {
        self(name, task);
    }
}

/// The external dependencies of the SDK. Replace them in tests or simulations.
#[derive(Clone)]
pub struct ClientDeps {
    /// Opens connections to endpoints.
    pub dial: Arc<dyn Dial>,
    /// The random source for jitter and request IDs.
    pub random: Arc<dyn RandomSource>,
    /// Spawns the SDK's background tasks.
    pub spawn: Arc<dyn Spawn>,
}

impl Default for ClientDeps {
    /// Uses TCP, a generator seeded by the operating system, and the caller's Tokio runtime.
    fn default() -> Self {
        Self {
            dial: Arc::new(dial_tcp),
            random: Arc::new(Xoshiro256::from_os()),
            spawn: Arc::new(spawn_on_tokio),
        }
    }
}

impl ClientDeps {
    /// Returns a random number in `0..=max`.
    pub(crate) fn random_up_to(&self, max: u64) -> u64 {
        match max.checked_add(1) {
            Some(choices) => self.random.next_u64() % choices,
            None => self.random.next_u64(),
        }
    }

    /// Returns a random (version 4) UUID.
    pub(crate) fn uuid(&self) -> String {
        let high = self.random.next_u64() & !0xf000 | 0x4000;
        let low = self.random.next_u64() & !(0b11 << 62) | (0b10 << 62);
        format!(
            "{:08x}-{:04x}-{:04x}-{:04x}-{:012x}",
            high >> 32,
            high >> 16 & 0xffff,
            high & 0xffff,
            low >> 48,
            low & 0xffff_ffff_ffff
        )
    }
}

#[allow(clippy::disallowed_types, reason = "this is the default connector for applications")]
async fn dial_tcp(address: String) -> io::Result<BoxIo> {
    let stream = tokio::net::TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    Ok(Box::new(stream))
}

#[allow(clippy::disallowed_methods, reason = "this is the default spawner for applications")]
fn spawn_on_tokio(_name: &'static str, task: Pin<Box<dyn Future<Output = ()> + Send>>) {
    tokio::spawn(task);
}

/// Reads the system's CA certificates, in PEM format.
pub(crate) fn system_ca_bundle() -> Option<Vec<u8>> {
    let mut paths = SYSTEM_CA_BUNDLES.iter();
    paths.find_map(|path| std::fs::read(path).ok())
}

/// The xoshiro256++ generator by Blackman and Vigna. Suitable for IDs and jitter, but not for
/// secrets.
struct Xoshiro256 {
    state: Mutex<[u64; 4]>,
}

impl Xoshiro256 {
    /// Seeds the generator from `RandomState`, whose keys come from the operating system.
    fn from_os() -> Self {
        let seed_word = |salt: u64| {
            let mut hasher = RandomState::new().build_hasher();
            hasher.write_u64(salt);
            hasher.finish()
        };
        Self { state: Mutex::new([seed_word(1), seed_word(2), seed_word(3), seed_word(4) | 1]) }
    }
}

impl RandomSource for Xoshiro256 {
    fn next_u64(&self) -> u64 {
        let mut state = self.state.lock();
        let [a, b, c, d] = *state;
        let drawn = a.wrapping_add(d).rotate_left(23).wrapping_add(a);
        let (c, d) = (c ^ a, d ^ b);
        *state = [a ^ d, b ^ c, c ^ (b << 17), d.rotate_left(45)];
        drawn
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_ids_are_unique_v4_uuids() {
        let deps = ClientDeps::default();
        let ids: Vec<String> = (0..1_000).map(|_| deps.uuid()).collect();
        for id in &ids {
            assert_eq!(id.len(), 36);
            assert_eq!(id.as_bytes()[14], b'4');
            assert!(b"89ab".contains(&id.as_bytes()[19]));
        }
        let distinct: std::collections::BTreeSet<&String> = ids.iter().collect();
        assert_eq!(distinct.len(), ids.len());
    }

    #[test]
    fn generators_are_seeded_independently() {
        assert_ne!(Xoshiro256::from_os().next_u64(), Xoshiro256::from_os().next_u64());
    }
}
