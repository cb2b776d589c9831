//! The parts of a node's machine that can be made to fail: its wall clock, file syncs and disk.
//!
//! Clock and sync faults need an `LD_PRELOAD` library (`shim`), and disk faults need a dedicated
//! file system (`disk`). A node gets each only if the scenario needs it. `faults` triggers the
//! failures.

use std::path::Path;

use anyhow::Context as _;

use crate::scenario::{Prerequisite, Scenario};
use crate::testbed::disk::{Disk, MOUNT_PREFIX, unmount};
use crate::testbed::shim::{Shim, ShimControl};

/// The clock, sync and disk fault controls of one node.
#[derive(Default)]
pub struct Machine {
    env: Vec<(String, String)>,
    shim_control: Option<ShimControl>,
    disk: Option<Disk>,
}

/// Creates a `Machine` for each node of the scenario. The node directories are in `dir`.
///
/// # Errors
/// Fails if the `LD_PRELOAD` shim for clock and sync faults cannot be compiled, or a disk cannot be
/// mounted.
pub fn create_all(scenario: &Scenario, dir: &Path) -> anyhow::Result<Vec<Machine>> {
    let has_shim = scenario.needs.contains(&Prerequisite::Compiler);
    let shim = has_shim.then(|| Shim::compile(dir)).transpose()?;
    let mut all = Vec::new();
    for node in (0..scenario.node_count()).map(|at| scenario.node_name(at)) {
        let mut machine = Machine::default();
        if let Some(shim) = &shim {
            let shim_control = ShimControl::new(dir.join(format!("{node}.orders")))?;
            machine.env = shim.env(&shim_control);
            machine.shim_control = Some(shim_control);
        }
        if scenario.disk_mib > 0 {
            machine.disk = Some(Disk::mount(&dir.join(node), scenario.disk_mib)?);
        }
        all.push(machine);
    }
    Ok(all)
}

impl Machine {
    /// Returns the environment variables to start the node with.
    pub fn env(&self) -> Vec<(String, String)> {
        self.env.clone()
    }

    /// Returns the handle that controls the node's shim, the `LD_PRELOAD` library that injects
    /// clock and file sync faults.
    ///
    /// # Errors
    /// Fails if the scenario did not request the shim.
    pub fn shim_control(&self) -> anyhow::Result<&ShimControl> {
        let shim_control = self.shim_control.as_ref();
        shim_control.context("this fault requires `compiler` in the scenario's `needs`")
    }

    /// Returns the node's dedicated disk.
    ///
    /// # Errors
    /// Fails if the scenario did not request dedicated disks.
    pub fn disk(&self) -> anyhow::Result<&Disk> {
        let disk = self.disk.as_ref();
        disk.context("this fault requires `disk_mib` in the scenario")
    }

    /// Simulates a brief power loss. If the node has a dedicated disk, its unsynced data is lost.
    ///
    /// # Errors
    /// Fails if the disk cannot be remounted.
    pub fn lose_power(&mut self) -> anyhow::Result<()> {
        self.disk.as_mut().map_or(Ok(()), Disk::lose_power)
    }

    /// Prepares the machine for a replacement node whose directory is `home`. If the old node had a
    /// dedicated disk, the new one gets a fresh disk.
    ///
    /// # Errors
    /// Fails if the disk cannot be mounted.
    pub fn prepare_replacement(&mut self, home: &Path) -> anyhow::Result<()> {
        if let Some(disk) = &mut self.disk {
            *disk = Disk::mount(home, disk.mib())?;
        }
        Ok(())
    }

    /// Clears all clock, sync and disk-full faults.
    ///
    /// # Errors
    /// Fails if the file that controls the clock and sync faults cannot be written.
    pub fn heal(&self) -> anyhow::Result<()> {
        if let Some(shim_control) = &self.shim_control {
            shim_control.shift_wall_s(0.0)?;
            shim_control.slow_syncs_ms(0.0)?;
            shim_control.fail_syncs(0)?;
        }
        match &self.disk {
            Some(disk) => disk.free(),
            None => Ok(()),
        }
    }
}

/// Unmounts and removes the disks and directories of earlier runs whose process no longer exists.
pub fn remove_stale() {
    let mounts = std::fs::read_to_string("/proc/self/mounts").unwrap_or_default();
    // Unmount in reverse order, because later mounts are nested inside earlier ones.
    for line in mounts.lines().rev() {
        let Some(dir) = line.split(' ').nth(1).map(Path::new) else {
            continue;
        };
        let mut folders = dir.iter().filter_map(|part| part.to_str());
        if folders.any(is_stale) {
            unmount(dir);
        }
    }
    let folders = std::fs::read_dir(std::env::temp_dir()).into_iter().flatten();
    for folder in folders.flatten() {
        if folder.file_name().to_str().is_some_and(is_stale) {
            let _still_in_use = std::fs::remove_dir_all(folder.path());
        }
    }
}

/// Returns true if `name` was created by a harness process that no longer exists.
fn is_stale(name: &str) -> bool {
    let owner = name.strip_prefix(MOUNT_PREFIX).and_then(|rest| rest.split('-').next());
    let owner = owner.and_then(|owner| owner.parse::<u32>().ok());
    owner.is_some_and(|owner| !Path::new("/proc").join(owner.to_string()).exists())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_of_dead_harness_processes_are_stale() {
        let own = std::process::id();
        assert!(!is_stale(&format!("antiphon-chaos-{own}-x")));
        // Larger than any process ID that the kernel assigns.
        assert!(is_stale("antiphon-chaos-99999999-x"));
        assert!(is_stale("antiphon-chaos-99999999"));
        assert!(!is_stale("antiphon-chaos-x"));
        assert!(!is_stale("other-99999999"));
    }
}
