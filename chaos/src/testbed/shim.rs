//! An `LD_PRELOAD` shim that injects wall clock and file sync faults into a node.
//!
//! The shim is compiled from `shim.c` on demand with the system C compiler. It has no effect until
//! `faults` configures a fault through its control file.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, bail};

/// The name of the system C compiler.
const COMPILER: &str = "cc";
/// Size of the memory-mapped control file.
const PAGE_BYTES: u64 = 4_096;
/// Byte offset of the clock shift in the control file. The next two constants locate the sync
/// settings.
const WALL_OFFSET: u64 = 0;
const SYNC_DELAY: u64 = 8;
const SYNC_FAILS: u64 = 16;

/// Returns the reason why the shim cannot be built on this machine, or `None` if it can.
pub fn missing_prerequisite() -> Option<String> {
    let mut compiler = Command::new(COMPILER);
    let asked = compiler.arg("--version").stdout(Stdio::null()).stderr(Stdio::null()).status();
    let is_available = asked.is_ok_and(|status| status.success());
    (!is_available)
        .then(|| format!("requires a C compiler (`{COMPILER}`) to build the clock and sync shim"))
}

/// The compiled shim library.
pub struct Shim {
    library: PathBuf,
}

/// The control file that configures the shim for one node.
pub struct ShimControl {
    file: File,
    path: PathBuf,
}

impl Shim {
    /// Compiles the shim into `dir`.
    ///
    /// # Errors
    /// Fails with the compiler's output if compilation fails.
    pub fn compile(dir: &Path) -> anyhow::Result<Self> {
        let (source, library) = (dir.join("shim.c"), dir.join("shim.so"));
        std::fs::write(&source, include_str!("shim.c"))?;
        let mut compiler = Command::new(COMPILER);
        compiler.args(["-O2", "-shared", "-fPIC", "-o"]).arg(&library).arg(&source).arg("-ldl");
        let output = compiler.stdin(Stdio::null()).output().context("cannot run the C compiler")?;
        if !output.status.success() {
            bail!("failed to compile the shim: {}", String::from_utf8_lossy(&output.stderr));
        }
        Ok(Self { library })
    }

    /// Returns the environment variables that load the shim into a process with the given control
    /// file.
    pub fn env(&self, control: &ShimControl) -> Vec<(String, String)> {
        let text = |path: &Path| path.display().to_string();
        vec![
            ("LD_PRELOAD".to_owned(), text(&self.library)),
            ("CHAOS_SHIM_ORDERS".to_owned(), text(&control.path)),
        ]
    }
}

impl ShimControl {
    /// Creates a control file with no faults set.
    ///
    /// # Errors
    /// Fails if the file cannot be created.
    pub fn new(path: PathBuf) -> anyhow::Result<Self> {
        let mut options = File::options();
        let file = options.create(true).truncate(true).read(true).write(true).open(&path)?;
        file.set_len(PAGE_BYTES)?;
        Ok(Self { file, path })
    }

    /// Sets the wall clock ahead by `shift_s` seconds, or behind if it is negative.
    ///
    /// # Errors
    /// Fails if the control file cannot be written.
    pub fn shift_wall_s(&self, shift_s: f64) -> anyhow::Result<()> {
        self.write_setting(WALL_OFFSET, (shift_s * 1e9) as i64)
    }

    /// Delays every file sync by `delay_ms` milliseconds. A change also applies to the syncs that wait.
    ///
    /// # Errors
    /// Fails if the control file cannot be written.
    pub fn slow_syncs_ms(&self, delay_ms: f64) -> anyhow::Result<()> {
        self.write_setting(SYNC_DELAY, (delay_ms * 1e3) as i64)
    }

    /// Makes the next `count` file syncs fail.
    ///
    /// # Errors
    /// Fails if the control file cannot be written.
    pub fn fail_syncs(&self, count: u32) -> anyhow::Result<()> {
        self.write_setting(SYNC_FAILS, i64::from(count))
    }

    fn write_setting(&self, at: u64, value: i64) -> anyhow::Result<()> {
        Ok(self.file.write_all_at(&value.to_ne_bytes(), at)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs real processes under the shim with a shifted clock and with a failing sync.
    #[test]
    fn shim_shifts_clock_and_fails_syncs() {
        let dir = tempfile::tempdir().unwrap();
        let shim = Shim::compile(dir.path()).unwrap();
        let control = ShimControl::new(dir.path().join("orders")).unwrap();
        let hour = || {
            let mut date = Command::new("date");
            let output = date.arg("+%s").envs(shim.env(&control)).output().unwrap();
            let text = String::from_utf8(output.stdout).unwrap();
            text.trim().parse::<i64>().unwrap() / 3_600
        };
        let before = hour();
        control.shift_wall_s(7_200.0).unwrap();
        assert!((2..=3).contains(&(hour() - before)));
        let syncs = || {
            let mut sync = Command::new("dd");
            let to = format!("of={}", dir.path().join("file").display());
            sync.args(["if=/dev/null", &to, "conv=fsync"]).envs(shim.env(&control));
            sync.stderr(Stdio::null()).status().unwrap().success()
        };
        assert!(syncs());
        control.fail_syncs(1).unwrap();
        assert!(!syncs(), "one sync fails");
        assert!(syncs(), "later syncs succeed");
    }
}
