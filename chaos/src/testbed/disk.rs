//! Per-node disks: an in-memory ext4 file system that can be filled up or can lose power.
//!
//! A power loss discards exactly the data that was not synced. The disk is unmounted when its
//! `Disk` is dropped. The `faults` module decides when these faults happen.

use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, bail};
use rustix::fs::{FallocateFlags, fallocate, fstatvfs};
use rustix::ioctl::{Opcode, Setter, opcode};

/// Name prefix of every mount that the harness creates. It is followed by the ID of the process
/// that mounted it.
pub(crate) const MOUNT_PREFIX: &str = "antiphon-chaos-";
/// The program that creates the file system.
const MKFS: &str = "mkfs.ext4";
/// The bytes-per-inode ratio. A node has few, large files, so little space is needed for inodes.
const BYTES_PER_INODE: &str = "65536";
/// Options that initialize the whole file system up front, so that no background initialization
/// runs later.
const EAGER_INIT_OPTIONS: &str = "lazy_itable_init=0,lazy_journal_init=0";
/// The two files that fill a disk. The first is preallocated, and the second is written until the
/// disk is full.
const FILLERS: [&str; 2] = ["filler", "filler-rest"];
/// The last part of the free space, which a disk-full fault fills by writing instead of by
/// preallocation.
const REST_BYTES: u64 = 1024 * 1024;
/// The buffer that is written repeatedly to fill the remaining space.
static FILL_CHUNK: [u8; 64 * 1024] = [0; 64 * 1024];
/// `EXT4_IOC_SHUTDOWN`: shuts the file system down immediately.
const SHUT_DOWN: Opcode = opcode::read::<u32>(b'X', 125);
/// `EXT4_GOING_FLAGS_NOLOGFLUSH`: shuts down without flushing any data, not even the ext4 journal.
const NO_LOG_FLUSH: u32 = 2;

/// The disk of one node, mounted at the node's data directory.
pub struct Disk {
    /// The node's directory, on a tmpfs. It contains the disk image and the node's files outside
    /// its data directory.
    home: PathBuf,
    mib: u64,
    /// Number of simulated power losses so far.
    power_losses: u32,
}

/// Returns the reason why disks cannot be created on this machine, or `None` if they can.
pub fn missing_prerequisite() -> Option<String> {
    if !rustix::process::geteuid().is_root() {
        return Some("mounting a disk requires root".to_owned());
    }
    let mut make = Command::new(MKFS);
    let probe = make.arg("-V").stdout(Stdio::null()).stderr(Stdio::null());
    let is_available = probe.status().is_ok() && Path::new("/dev/loop-control").exists();
    (!is_available).then(|| format!("creating a disk requires `{MKFS}` and loop devices"))
}

impl Disk {
    /// Creates and mounts a disk of `mib` MiB for the node whose directory is `home`.
    ///
    /// # Errors
    /// Fails if the file system cannot be created or mounted.
    pub fn mount(home: &Path, mib: u64) -> anyhow::Result<Self> {
        std::fs::create_dir_all(home)?;
        // Leave room for the image and for the copy that is made on a power loss.
        let size = format!("size={}m", 2 * mib + 64);
        let source = format!("{MOUNT_PREFIX}{}", std::process::id());
        let memory = ["-t", "tmpfs", "-o", &size, &source].map(OsStr::new);
        run("mount", memory.into_iter().chain([home.as_os_str()]))?;
        let disk = Self { home: home.to_owned(), mib, power_losses: 0 };
        // Without shared propagation, nodes in other mount namespaces would keep a disk mounted
        // after it is unmounted here.
        run("mount", [OsStr::new("--make-shared"), home.as_os_str()])?;
        File::create(disk.image())?.set_len(mib * 1024 * 1024)?;
        let image = disk.image();
        let args = ["-q", "-F", "-m", "0", "-i", BYTES_PER_INODE, "-E", EAGER_INIT_OPTIONS]
            .map(OsStr::new);
        run(MKFS, args.into_iter().chain([image.as_os_str()]))?;
        disk.attach()?;
        // A new node expects an empty data directory.
        std::fs::remove_dir(disk.data().join("lost+found"))?;
        Ok(disk)
    }

    /// Returns the size of the disk in MiB.
    pub fn mib(&self) -> u64 {
        self.mib
    }

    fn data(&self) -> PathBuf {
        self.home.join("data")
    }

    fn image(&self) -> PathBuf {
        self.home.join(format!("disk-{}", self.power_losses))
    }

    fn attach(&self) -> anyhow::Result<()> {
        let (image, data) = (self.image(), self.data());
        std::fs::create_dir_all(&data)?;
        let args = ["-o", "loop"].map(OsStr::new);
        run("mount", args.into_iter().chain([image.as_os_str(), data.as_os_str()]))
    }

    /// Simulates a power loss: discards all unsynced data and remounts the disk. The node's process
    /// should already be dead.
    ///
    /// # Errors
    /// Fails if the file system cannot be shut down or remounted.
    pub fn lose_power(&mut self) -> anyhow::Result<()> {
        let data = self.data();
        shut_down(&File::open(&data)?).context("cannot shut down the file system")?;
        unmount(&data);
        let before = self.image();
        self.power_losses += 1;
        let after = self.image();
        // Mount a copy, because the kernel may still hold the old image, which no longer accepts
        // writes.
        let copy = [OsStr::new("--sparse=always"), before.as_os_str(), after.as_os_str()];
        run("cp", copy)?;
        std::fs::remove_file(before)?;
        self.attach()
    }

    /// Fills the disk to the last byte.
    ///
    /// # Errors
    /// Fails if the filler files cannot be created.
    pub fn fill(&self) -> anyhow::Result<()> {
        let [reserved, rest] = FILLERS.map(|name| File::create(self.data().join(name)));
        let (reserved, mut rest) = (reserved?, rest?);
        let stats = fstatvfs(&reserved)?;
        let free = stats.f_bavail * stats.f_frsize;
        if free > REST_BYTES {
            // This can fail if the node writes concurrently. The loops below fill the remaining
            // space either way.
            let _most = fallocate(&reserved, FallocateFlags::empty(), 0, free - REST_BYTES);
        }
        // Write whole chunks, then single bytes.
        while rest.write_all(&FILL_CHUNK).is_ok() {}
        while rest.write_all(&FILL_CHUNK[..1]).is_ok() {}
        Ok(())
    }

    /// Frees the space that `fill` used.
    ///
    /// # Errors
    /// Fails if the filler files cannot be removed.
    pub fn free(&self) -> anyhow::Result<()> {
        for name in FILLERS {
            match std::fs::remove_file(self.data().join(name)) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error.into()),
                _ => {}
            }
        }
        Ok(())
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        unmount(&self.data());
        unmount(&self.home);
    }
}

pub(crate) fn unmount(dir: &Path) {
    // Unmount lazily, because a process that was just killed may still be exiting.
    let unmount = Command::new("umount").arg("-l").arg(dir).status();
    if !unmount.is_ok_and(|status| status.success()) {
        eprintln!("failed to unmount {}", dir.display());
    }
}

fn run<'w>(program: &str, args: impl IntoIterator<Item = &'w OsStr>) -> anyhow::Result<()> {
    let mut command = Command::new(program);
    command.args(args).stdin(Stdio::null());
    let output = command.output();
    let output = output.with_context(|| format!("cannot run `{program}`"))?;
    if !output.status.success() {
        bail!("{program}: {}", String::from_utf8_lossy(&output.stderr));
    }
    Ok(())
}

#[expect(
    unsafe_code,
    reason = "this ioctl is the only way to shut down a file system without flushing, and it has no safe wrapper"
)]
fn shut_down(folder: &File) -> io::Result<()> {
    // SAFETY: for `EXT4_IOC_SHUTDOWN` the kernel reads one `__u32` and does not retain the pointer.
    unsafe { rustix::ioctl::ioctl(folder, Setter::<SHUT_DOWN, u32>::new(NO_LOG_FLUSH)) }?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt as _;

    use super::*;

    #[test]
    fn power_loss_discards_only_unsynced_data() {
        if let Some(why) = missing_prerequisite() {
            eprintln!("skipped: {why}");
            return;
        }
        let prefix = format!("{MOUNT_PREFIX}{}-", std::process::id());
        let dir = tempfile::TempDir::with_prefix(prefix).unwrap();
        let mut disk = Disk::mount(&dir.path().join("fra-n1"), 64).unwrap();
        let path = disk.data().join("log");
        let file = File::create(&path).unwrap();
        fallocate(&file, FallocateFlags::empty(), 0, 8_192).unwrap();
        file.write_all_at(&[1; 4_096], 0).unwrap();
        file.sync_all().unwrap();
        file.write_all_at(&[2; 4_096], 4_096).unwrap();
        std::fs::write(disk.data().join("new"), "x").unwrap();
        drop(file);

        disk.lose_power().unwrap();
        let left = std::fs::read(&path).unwrap();
        assert_eq!(left, [[1; 4_096], [0; 4_096]].concat());
        assert!(!disk.data().join("new").exists());

        disk.fill().unwrap();
        let full = File::create(disk.data().join("more")).unwrap();
        assert!(full.write_all_at(&FILL_CHUNK, 0).is_err(), "the disk should be full");
        disk.free().unwrap();
        full.write_all_at(&FILL_CHUNK, 0).unwrap();
    }
}
