//! The files of a backup: manifests and objects.
//!
//! A manifest is `"antiback" | format u32 | Manifest | signature 32 | checksum 32`, with the format
//! in big-endian order. The signature is a BLAKE3 hash that is keyed with the recovery key, and the
//! checksum a plain one, so damage is detected without the key. The manifest holds the hash of each
//! part's index, which holds the hashes of the other objects, or of the pages that list them. The
//! signature thus covers everything.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use platform::Env;
use prost::Message as _;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};

use crate::backup::storage::Storage;
use crate::backup::stored::{Manifest, Object, PartIndex};
use crate::backup::{BackupError, RecoveryKey, Result};

const MAGIC: &[u8; 8] = b"antiback";
/// The format of the files that this release writes.
const FORMAT: u32 = 2;
pub(crate) const MANIFEST_SUFFIX: &str = ".manifest";
const MANIFEST_BYTES_MAX: usize = 1 << 20;
/// The largest object that is read.
const OBJECT_BYTES_MAX: usize = 1 << 30;
/// The most that encryption adds to an object.
const CIPHER_OVERHEAD_BYTES: usize = 64;
/// The number of requests to a destination that are in flight for one part.
pub(crate) const CONCURRENT_REQUESTS: usize = 4;
/// How many times as long as a step took a running node pauses after it.
const PAUSE_FACTOR: u32 = 4;

/// Runs the CPU-bound steps of all backups on a node. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Pacer {
    env: Env,
    /// Present if the steps run one at a time, with pauses.
    turn: Option<Arc<Mutex<()>>>,
}

impl Pacer {
    /// Uses at most a fifth of one core, so that customers and agents do not notice.
    pub(crate) fn in_background(env: &Env) -> Self {
        let env = env.clone();
        let turn = Some(Arc::default());
        Self { env, turn }
    }

    pub(crate) fn at_full_speed(env: &Env) -> Self {
        let env = env.clone();
        let turn = None;
        Self { env, turn }
    }

    pub(crate) async fn run<T: Send + 'static>(
        &self,
        step: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        let Some(turn) = &self.turn else {
            return self.env.compute.run(step).await;
        };
        let _turn = turn.lock().await;
        // The time that a step waits in the pool's queue, as behind a snapshot, earns no pause.
        let timed = move || {
            let started = Instant::now();
            (step(), started.elapsed())
        };
        let (result, took) = self.env.compute.run(timed).await;
        sleep(took * PAUSE_FACTOR).await;
        result
    }
}

fn sign(key: &RecoveryKey, signed: &[u8]) -> blake3::Hash {
    blake3::keyed_hash(&key.derive("manifest signature"), signed)
}

pub(crate) fn encode_manifest(manifest: &Manifest, key: &RecoveryKey) -> Bytes {
    let mut bytes = [&MAGIC[..], &FORMAT.to_be_bytes(), &manifest.encode_to_vec()].concat();
    bytes.extend(sign(key, &bytes).as_bytes());
    bytes.extend(blake3::hash(&bytes).as_bytes());
    bytes.into()
}

/// Reads the manifest of a backup. It can be trusted only if `key` is given.
pub(crate) async fn read_manifest(
    cluster: &Storage,
    backup_id: &str,
    key: Option<&RecoveryKey>,
) -> Result<Manifest> {
    let name = format!("{backup_id}{MANIFEST_SUFFIX}");
    let bytes = cluster.get(&name, MANIFEST_BYTES_MAX).await?;
    let damaged = || BackupError::Damaged(format!("{name} is truncated or was modified"));
    let (checked, checksum) = bytes.split_last_chunk::<32>().ok_or_else(damaged)?;
    let (signed, signature) = checked.split_last_chunk::<32>().ok_or_else(damaged)?;
    let body = signed.strip_prefix(MAGIC).filter(|_| blake3::hash(checked) == *checksum);
    let (format, body) = body.and_then(<[u8]>::split_first_chunk).ok_or_else(damaged)?;
    if u32::from_be_bytes(*format) > FORMAT {
        return Err(BackupError::TooNew("a newer release of Antiphon".to_owned()));
    }
    let manifest = Manifest::decode(body).map_err(|_| damaged())?;
    match key {
        Some(key) if key.id() != manifest.recovery_key_id => {
            Err(BackupError::WrongKey { needed: manifest.recovery_key_id, given: key.id() })
        }
        Some(key) if sign(key, signed) != *signature => Err(damaged()),
        _ if manifest.backup_id != backup_id => Err(damaged()),
        _ => Ok(manifest),
    }
}

/// The objects of one group in one destination. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Objects {
    pub(crate) storage: Storage,
    pub(crate) key: RecoveryKey,
    pub(crate) is_encrypted: bool,
    pub(crate) pacer: Pacer,
}

impl Objects {
    pub(crate) async fn hash(&self, data: Bytes) -> Bytes {
        let key = self.key.derive("object hash");
        let hash = self.pacer.run(move || blake3::keyed_hash(&key, &data)).await;
        Bytes::copy_from_slice(hash.as_bytes())
    }

    /// Stores `data` under `name`, and returns the number of bytes that were sent.
    pub(crate) async fn put(&self, name: &str, data: Bytes) -> Result<u64> {
        if data.len() > OBJECT_BYTES_MAX {
            return Err(io::Error::other("the cell has too much data for one backup").into());
        }
        let cipher = self.is_encrypted.then(|| self.key.cipher());
        let random = self.pacer.env.random.clone();
        let context = name.to_owned();
        let encode = move || {
            let compressed = lz4_flex::compress(&data);
            match cipher {
                Some(cipher) => cipher.seal(&context, &compressed, &random),
                None => compressed,
            }
        };
        let stored = Bytes::from(self.pacer.run(encode).await);
        self.storage.put(name, stored.clone()).await?;
        Ok(stored.len() as u64)
    }

    /// Returns an object's data, after checking it against its hash.
    pub(crate) async fn get(&self, object: &Object) -> Result<Bytes> {
        let path = self.storage.path_of(&object.name);
        let damaged = |problem| BackupError::Damaged(format!("{} {problem}", path.display()));
        let size = usize::try_from(object.size_bytes).unwrap_or(usize::MAX).min(OBJECT_BYTES_MAX);
        let bytes_max = lz4_flex::block::get_maximum_output_size(size) + CIPHER_OVERHEAD_BYTES;
        let stored = match self.storage.get(&object.name, bytes_max).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Err(damaged("is missing"));
            }
            read => read?,
        };
        let key = self.key.clone();
        let is_encrypted = self.is_encrypted;
        let expected = object.clone();
        let decode = move || {
            let compressed = if is_encrypted {
                key.cipher().open(&expected.name, &stored).ok()?.into()
            } else {
                stored
            };
            let data = lz4_flex::decompress(&compressed, size).ok()?;
            let hash = blake3::keyed_hash(&key.derive("object hash"), &data);
            (hash == expected.hash[..]).then(|| Bytes::from(data))
        };
        let data = self.pacer.run(decode).await;
        data.ok_or_else(|| damaged("is truncated or was modified"))
    }

    pub(crate) async fn index(&self, object: Option<&Object>) -> Result<PartIndex> {
        let damaged = || BackupError::Damaged("a part has no valid index".to_owned());
        PartIndex::decode(self.get(object.ok_or_else(damaged)?).await?).map_err(|_| damaged())
    }

    /// Reads every object of a part.
    pub(crate) async fn verify(&self, index: Option<&Object>) -> Result<()> {
        let index = self.index(index).await?;
        self.read_all(&index).await?;
        for page in &index.pages {
            let listed = self.index(page.object.as_ref()).await?;
            self.read_all(&listed).await?;
        }
        Ok(())
    }

    async fn read_all(&self, index: &PartIndex) -> Result<()> {
        let objects = Vec::from_iter(index.objects().cloned());
        let reads =
            stream::iter(objects).map(|object| async move { self.get(&object).await.map(drop) });
        reads.buffer_unordered(CONCURRENT_REQUESTS).try_collect().await
    }
}

impl PartIndex {
    /// Returns the objects, apart from the pages and those that the pages list.
    pub(crate) fn objects(&self) -> impl Iterator<Item = &Object> {
        let pieces = self.files.iter().flat_map(|file| &file.pieces);
        self.snapshot.iter().chain(&self.rows).chain(pieces)
    }
}

/// A set of the names of objects. A backup numbers its objects consecutively, so each takes a bit.
#[derive(Default)]
pub(crate) struct ObjectNames {
    /// For each backup ID, words of 64 bits by their position.
    words: BTreeMap<String, BTreeMap<u64, u64>>,
}

impl ObjectNames {
    /// Returns the backup ID and the number in an object's name.
    fn parse(name: &str) -> Option<(&str, u64)> {
        let (backup_id, number) = name.rsplit('/').next()?.split_once('.')?;
        Some((backup_id, number.parse().ok()?))
    }

    /// Adds a name, unless it is not that of an object.
    pub(crate) fn insert(&mut self, name: &str) {
        if let Some((backup_id, number)) = Self::parse(name) {
            let words = self.words.entry(backup_id.to_owned()).or_default();
            *words.entry(number / 64).or_default() |= 1 << (number % 64);
        }
    }

    pub(crate) fn contains(&self, name: &str) -> bool {
        Self::parse(name).is_some_and(|(backup_id, number)| {
            let word = self.words.get(backup_id).and_then(|words| words.get(&(number / 64)));
            word.is_some_and(|word| word & (1 << (number % 64)) != 0)
        })
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn waiting_for_a_busy_pool_does_not_lengthen_the_pause() {
        let delay = Duration::from_secs(1);
        let compute = platform::Compute::slow_inline(delay);
        let env = Env { compute, ..platform::memory::env(1) };
        let started = Instant::now();
        Pacer::in_background(&env).run(|| ()).await;
        assert_eq!(started.elapsed(), delay);
    }
}
