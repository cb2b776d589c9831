//! Reads the CPU time and memory usage of processes from the kernel.
//!
//! All values are zero for a process that has exited.

use std::path::Path;

use platform::ResourceUsage as _;
use platform::real::ProcessUsage;
use testkit::cluster::LocalCluster;

/// Returns the CPU seconds that a process has used, in user and kernel mode.
pub fn cpu_s(pid: u32) -> f64 {
    ProcessUsage::for_pid(pid).cpu_seconds().unwrap_or(0.0)
}

/// Returns how often the running threads of a process have gone to sleep.
pub fn wakeups(pid: u32) -> u64 {
    let threads = std::fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
    let statuses =
        threads.filter_map(|thread| std::fs::read_to_string(thread.path().join("status")).ok());
    statuses.filter_map(|status| number(&status, "voluntary_ctxt_switches:")).sum()
}

/// Returns the peak resident set size of a process, in MiB.
pub fn peak_rss_mib(pid: u32) -> f64 {
    status_mib(pid, "VmHWM:")
}

/// Returns the current resident set size of a process, in MiB.
pub fn rss_mib(pid: u32) -> f64 {
    status_mib(pid, "VmRSS:")
}

/// Returns the part of a process's current resident set that no file backs, in MiB.
pub fn anonymous_rss_mib(pid: u32) -> f64 {
    status_mib(pid, "RssAnon:")
}

/// Returns the current resident set size of each node of a cluster, in MiB.
pub fn rss_mib_by_node(cluster: &LocalCluster) -> Vec<f64> {
    let pids = (0..cluster.nodes.len()).map(|at| cluster.pid(at));
    pids.map(|pid| pid.map_or(0.0, rss_mib)).collect()
}

fn status_mib(pid: u32, key: &str) -> f64 {
    let text = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    number(&text, key).map_or(0.0, |kib| (kib as f64) / 1_024.0)
}

/// Returns true if `dir` exists and is not on an in-memory file system, where fsync timings would
/// be meaningless.
pub fn is_on_disk(dir: &Path) -> bool {
    let Ok(dir) = dir.canonicalize() else {
        return false;
    };
    let mounts = std::fs::read_to_string("/proc/self/mounts").unwrap_or_default();
    !matches!(file_system(&mounts, &dir), Some("tmpfs" | "ramfs"))
}

fn number(status: &str, key: &str) -> Option<u64> {
    let line = status.lines().find_map(|line| line.strip_prefix(key))?;
    line.split_whitespace().next()?.parse().ok()
}

fn file_system<'a>(mounts: &'a str, dir: &Path) -> Option<&'a str> {
    let parsed = mounts.lines().filter_map(|line| {
        let mut fields = line.split(' ').skip(1);
        Some((fields.next()?, fields.next()?))
    });
    let containing = parsed.filter(|(point, _)| dir.starts_with(point));
    containing.max_by_key(|(point, _)| point.len()).map(|(_, kind)| kind)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_peak_memory_in_kib() {
        assert_eq!(number("VmPeak:\t1 kB\nVmHWM:\t  2048 kB\n", "VmHWM:"), Some(2_048));
    }

    #[test]
    fn longest_mount_point_determines_file_system() {
        let mounts = "/dev/a / ext4 rw 0 0\ntmpfs /tmp tmpfs rw 0 0\n";
        assert_eq!(file_system(mounts, Path::new("/tmp/x")), Some("tmpfs"));
        assert_eq!(file_system(mounts, Path::new("/var")), Some("ext4"));
    }

    #[test]
    fn reports_memory_of_current_process() {
        // Both counters are approximate, so the peak can be a few pages below the current value.
        assert!(rss_mib(std::process::id()) > 1.0);
        assert!(peak_rss_mib(std::process::id()) > 1.0);
        assert_eq!(cpu_s(0), 0.0);
    }
}
