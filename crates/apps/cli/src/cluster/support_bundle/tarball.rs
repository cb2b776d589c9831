//! Writes a support bundle as a `.tar.gz` file with checksums.
//!
//! The extracted files pass `sha256sum -c SHA256SUMS`. File names from nodes are sanitized to
//! prevent path traversal, and only the owner can read the bundle. The parent module collects the
//! contents.

use std::fs::File;
use std::io::{Read as _, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use cli_services::support::error::{CliError, Exit};
use flate2::Compression;
use flate2::write::GzEncoder;
use sha2::{Digest as _, Sha256};

/// The top-level directory inside the archive.
const ROOT_DIR: &str = "antiphon-support";
/// The name of the checksum file.
const CHECKSUM_FILE: &str = "SHA256SUMS";
/// Owner-only permissions, because the bundle contains agent names and addresses.
const FILE_MODE: u32 = 0o600;

/// The files of a support bundle, in insertion order.
#[derive(Default)]
pub struct BundleFiles {
    files: Vec<(String, Vec<u8>)>,
}

impl BundleFiles {
    /// Adds a cluster-level file.
    pub fn add(&mut self, name: &str, content: Vec<u8>) {
        self.files.push((name.to_owned(), content));
    }

    /// Adds a cluster-level JSON file.
    pub fn add_json(&mut self, name: &str, content: &serde_json::Value) {
        self.add(name, format!("{content:#}\n").into_bytes());
    }

    /// Adds a file from a node under `nodes/NODE/`, sanitizing both names.
    pub fn add_node_file(&mut self, node: &str, name: &str, content: Vec<u8>) {
        let name = format!("nodes/{}/{}", sanitize_name(node), sanitize_name(name));
        self.add(&name, content);
    }

    /// Returns the file names in order.
    #[cfg(test)]
    pub fn names(&self) -> Vec<&str> {
        self.files.iter().map(|(name, _)| name.as_str()).collect()
    }

    /// Returns one checksum line per file, in `sha256sum` format.
    fn checksums(&self) -> String {
        let line =
            |(name, content): &(String, Vec<u8>)| format!("{}  {name}\n", sha256_hex(content));
        self.files.iter().map(line).collect()
    }
}

fn sanitize_name(name: &str) -> String {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-_.".contains(letter);
    let plain: String =
        name.chars().map(|letter| if is_plain(letter) { letter } else { '_' }).collect();
    match plain.trim_matches('.') {
        "" => "_".to_owned(),
        _ => plain,
    }
}

fn sha256_hex(content: &[u8]) -> String {
    let digest = Sha256::digest(content);
    digest.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Returns the hex-encoded SHA-256 checksum of a file.
pub fn file_sha256(file: &Path) -> std::io::Result<String> {
    let mut content = Vec::new();
    File::open(file)?.read_to_end(&mut content)?;
    Ok(sha256_hex(&content))
}

/// Writes the bundle to a new file and returns the number of files in it.
///
/// The file only appears at `path` once it is complete and synced, so a partial bundle cannot be
/// mistaken for a complete one.
pub fn write(path: &Path, bundle: &BundleFiles) -> Result<usize, CliError> {
    // Fail early instead of writing a temporary file that cannot be used.
    if path.symlink_metadata().is_ok() {
        let exists = std::io::ErrorKind::AlreadyExists.into();
        return Err(unwritable(path, &exists));
    }
    let dir = match path.parent() {
        Some(dir) if !dir.as_os_str().is_empty() => dir,
        _ => Path::new("."),
    };
    let written = write_atomically(dir, path, bundle);
    written.map_err(|error| unwritable(path, &error))?;
    Ok(bundle.files.len() + 1)
}

fn write_atomically(dir: &Path, path: &Path, bundle: &BundleFiles) -> std::io::Result<()> {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let temp_path = dir.join(format!(".{name}.{}.part", std::process::id()));
    let mut options = File::options();
    let file = options.write(true).create_new(true).mode(FILE_MODE).open(&temp_path)?;
    // Unlike a rename, a hard link fails if the destination exists. The temporary file is removed
    // either way.
    let packed = pack(file, bundle).and_then(|()| std::fs::hard_link(&temp_path, path));
    let removed = std::fs::remove_file(&temp_path);
    packed.and(removed)?;
    File::open(dir)?.sync_all()
}

fn pack(file: File, bundle: &BundleFiles) -> std::io::Result<()> {
    let mut archive = tar::Builder::new(GzEncoder::new(file, Compression::default()));
    let mut add = |name: &str, content: &[u8]| {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        header.set_mode(FILE_MODE);
        archive.append_data(&mut header, format!("{ROOT_DIR}/{name}"), content)
    };
    for (name, content) in &bundle.files {
        add(name, content)?;
    }
    add(CHECKSUM_FILE, bundle.checksums().as_bytes())?;
    let mut file = archive.into_inner()?.finish()?;
    file.flush()?;
    file.sync_all()
}

fn unwritable(path: &Path, error: &std::io::Error) -> CliError {
    if error.kind() == std::io::ErrorKind::AlreadyExists {
        return CliError::new(format!("{} already exists and was not overwritten", path.display()))
            .with_reason("FILE_EXISTS")
            .with_exit(Exit::Refused)
            .with_hint("antiphon support-bundle OTHER-FILE.tar.gz");
    }
    CliError::unwritable(path, error)
}

#[cfg(test)]
mod tests {
    use flate2::read::GzDecoder;

    use super::*;

    fn bundle() -> BundleFiles {
        let mut bundle = BundleFiles::default();
        bundle.add("meta.json", b"{}\n".to_vec());
        bundle.add_node_file("fra-n1", "log.txt", b"a line\n".to_vec());
        bundle
    }

    #[test]
    fn bundle_round_trips_with_valid_checksums() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("report.tar.gz");
        assert_eq!(write(&path, &bundle()).unwrap(), 3);
        let mut archive = tar::Archive::new(GzDecoder::new(File::open(&path).unwrap()));
        let mut read = Vec::new();
        for entry in archive.entries().unwrap() {
            let mut entry = entry.unwrap();
            let name = entry.path().unwrap().display().to_string();
            let mut text = String::new();
            entry.read_to_string(&mut text).unwrap();
            read.push((name, text));
        }
        let names: Vec<&str> = read.iter().map(|(name, _)| name.as_str()).collect();
        assert_eq!(
            names,
            [
                "antiphon-support/meta.json",
                "antiphon-support/nodes/fra-n1/log.txt",
                "antiphon-support/SHA256SUMS"
            ]
        );
        // The `sha256sum` output for `{}` followed by a newline.
        let first = "ca3d163bab055381827226140568f3bef7eaac187cebd76878e0b63e9e442356  meta.json\n";
        assert!(read[2].1.starts_with(first), "{}", read[2].1);
        assert_eq!(read[1].1, "a line\n");
    }

    #[test]
    fn existing_file_is_not_overwritten() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("report.tar.gz");
        std::fs::write(&path, "mine").unwrap();
        let failure = write(&path, &bundle()).unwrap_err();
        assert_eq!((failure.exit, failure.reason.as_deref()), (Exit::Refused, Some("FILE_EXISTS")));
        assert_eq!(std::fs::read(&path).unwrap(), b"mine");
    }

    #[test]
    fn failed_write_leaves_no_files() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("report.tar.gz");
        let mut bundle = bundle();
        // Tar rejects a name with a NUL byte, so packing fails partway through.
        bundle.add("a\0b", vec![b'x'; 100_000]);
        let failure = write(&path, &bundle).unwrap_err();
        assert_eq!(failure.exit, Exit::Error, "{failure:?}");
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
    }

    #[test]
    fn concurrently_created_file_is_kept_and_temp_file_removed() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("report.tar.gz");
        write(&path, &bundle()).unwrap();
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 1);
        let before = std::fs::read(&path).unwrap();
        let error = write_atomically(dir.path(), &path, &BundleFiles::default()).unwrap_err();
        assert_eq!(error.kind(), std::io::ErrorKind::AlreadyExists);
        assert_eq!(std::fs::read(&path).unwrap(), before);
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 1);
    }

    #[test]
    fn node_file_names_cannot_escape_bundle() {
        let mut bundle = BundleFiles::default();
        bundle.add_node_file("..", "../../etc/passwd", Vec::new());
        bundle.add_node_file("a/b", "", Vec::new());
        assert_eq!(bundle.names(), ["nodes/_/.._.._etc_passwd", "nodes/a_b/_"]);
    }
}
