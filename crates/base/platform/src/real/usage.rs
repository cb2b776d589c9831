//! Reads a process's resource usage from Linux's `/proc`, and raises its open file limit.
//!
//! Each query reads a few small files at most, and returns `None` if the process has exited.

use std::path::{Path, PathBuf};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::ResourceUsage;

/// The highest open file limit to request, which is Linux's default for `fs.nr_open`.
const OPEN_FILES_WANTED: u64 = 1 << 20;
/// The memory page size in bytes, assumed to be the same on all supported machines.
const PAGE_BYTES: u64 = 4_096;
/// The clock ticks per second in which `/proc` reports CPU time, regardless of the kernel's
/// internal rate.
const TICKS_PER_SECOND: f64 = 100.0;
/// The position of user time among the `/proc/self/stat` fields that follow the process name, which
/// ends at the last parenthesis. User and system time are fields 14 and 15 overall, and the name is
/// field 2.
const USER_TICKS_AT: usize = 11;

/// Raises this process's soft limit on open files to the hard limit, if it is permitted to.
///
/// The usual soft limit of 1,024 exists only for programs that call `select`.
pub fn raise_open_file_limit() {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let wanted = maximum.unwrap_or(u64::MAX).min(OPEN_FILES_WANTED);
    if current.is_some_and(|current| current < wanted) {
        let current = Some(wanted);
        // After a failure, the node works within the limit that it has.
        let _ = setrlimit(Resource::Nofile, Rlimit { current, maximum });
    }
}

/// Reports the resource usage of one process.
#[derive(Clone, Debug)]
pub struct ProcessUsage {
    dir: PathBuf,
    is_current: bool,
}

impl ProcessUsage {
    /// Creates a reader for the current process.
    #[must_use]
    pub fn current() -> Self {
        Self { dir: PathBuf::from("/proc/self"), is_current: true }
    }

    /// Creates a reader for the process with the given ID.
    #[must_use]
    pub fn for_pid(pid: u32) -> Self {
        Self { dir: PathBuf::from(format!("/proc/{pid}")), is_current: false }
    }

    fn read(&self, name: &str) -> Option<String> {
        std::fs::read_to_string(self.dir.join(name)).ok()
    }
}

impl ResourceUsage for ProcessUsage {
    fn cpu_seconds(&self) -> Option<f64> {
        cpu_seconds(&self.read("stat")?)
    }

    fn resident_bytes(&self) -> Option<u64> {
        let pages = self.read("statm")?.split_whitespace().nth(1)?.parse::<u64>().ok()?;
        Some(pages * PAGE_BYTES)
    }

    fn memory_max_bytes(&self) -> Option<u64> {
        let read = |path: &Path| std::fs::read_to_string(path).ok();
        memory_max_bytes(&self.read("cgroup").unwrap_or_default(), &read)
    }

    fn open_files(&self) -> Option<u64> {
        let open = std::fs::read_dir(self.dir.join("fd")).ok()?;
        u64::try_from(open.count()).ok()
    }

    fn open_files_max(&self) -> Option<u64> {
        // Reading the limit from `/proc` would itself need a file descriptor.
        self.is_current.then(|| getrlimit(Resource::Nofile).current).flatten()
    }
}

/// Returns the lowest of the machine's memory and the limits of the control groups that are listed
/// in `cgroups` and of their ancestors. A container sees its own group as the root.
fn memory_max_bytes(cgroups: &str, read: &dyn Fn(&Path) -> Option<String>) -> Option<u64> {
    let meminfo = read(Path::new("/proc/meminfo"))?;
    let total = meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    let mut lowest = total.split_whitespace().next()?.parse::<u64>().ok()? * 1_024;
    for line in cgroups.lines() {
        let (root, file, group) = match line.splitn(3, ':').collect::<Vec<_>>()[..] {
            [_, "", group] => ("/sys/fs/cgroup", "memory.max", group),
            [_, "memory", group] => ("/sys/fs/cgroup/memory", "memory.limit_in_bytes", group),
            _ => continue,
        };
        for ancestor in Path::new(group.trim_start_matches('/')).ancestors() {
            let text = read(&Path::new(root).join(ancestor).join(file));
            let limit = text.and_then(|text| text.trim().parse::<u64>().ok());
            lowest = lowest.min(limit.unwrap_or(u64::MAX));
        }
    }
    Some(lowest)
}

fn cpu_seconds(stat: &str) -> Option<f64> {
    let (_, after_name) = stat.rsplit_once(')')?;
    let mut ticks = after_name.split_whitespace().skip(USER_TICKS_AT);
    let user: u64 = ticks.next()?.parse().ok()?;
    let system: u64 = ticks.next()?.parse().ok()?;
    Some((user + system) as f64 / TICKS_PER_SECOND)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_time_is_parsed_after_any_process_name() {
        let stat = "7 (an odd) name) S 1 7 7 0 -1 4194560 9 0 0 0 150 50 0 0 20 0 4 0 33 1 2 3";
        assert_eq!(cpu_seconds(stat), Some(2.0));
        assert_eq!(cpu_seconds("7 (short) S"), None);
        let stat = "7 (a) b) S 1 1 1 0 -1 4194560 10 0 0 0 120 30 0 0 20 0 9 0 55";
        assert_eq!(cpu_seconds(stat), Some(1.5));
        assert_eq!(cpu_seconds(""), None);
    }

    #[test]
    fn memory_limit_is_the_lowest_of_the_machine_and_the_control_groups() {
        let files = [
            ("/proc/meminfo", "MemTotal:       8000 kB\nMemFree: 1 kB\n"),
            ("/sys/fs/cgroup/slice/node/memory.max", "max\n"),
            ("/sys/fs/cgroup/slice/memory.max", "5000\n"),
            ("/sys/fs/cgroup/memory/memory.limit_in_bytes", "7000\n"),
        ];
        let read = |path: &Path| {
            let file = files.iter().find(|(name, _)| Path::new(name) == path);
            file.map(|(_, text)| (*text).to_owned())
        };
        assert_eq!(memory_max_bytes("0::/\n", &read), Some(8_192_000));
        assert_eq!(memory_max_bytes("0::/slice/node\n", &read), Some(5_000));
        assert_eq!(memory_max_bytes("5:cpu:/\n4:memory:/docker/a\n", &read), Some(7_000));
    }

    #[test]
    fn this_process_has_memory_and_files() {
        assert!(ProcessUsage::current().resident_bytes().unwrap() > PAGE_BYTES);
        assert!(ProcessUsage::current().open_files().unwrap() > 0);
    }
}
