//! Network namespaces, each with one TUN device that connects it to the userspace switch of the
//! simulated WAN.
//!
//! Dropping a `Namespace` kills the processes in it and removes it. Namespaces left behind by a
//! killed run are removed by the next run. The namespace that the harness started in is never
//! modified. Packets are forwarded by `switch`.

use std::net::Ipv4Addr;
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use anyhow::{Context as _, bail, ensure};
use parking_lot::Mutex;

use super::tun;

/// Name prefix of every namespace that the harness creates. It is followed by the ID of the
/// creating process.
const PREFIX: &str = "antiphon-chaos-";
/// The name of the TUN device in every namespace.
const DEVICE: &str = "wan0";

/// A network namespace that is removed on drop.
#[derive(Debug)]
pub struct Namespace {
    name: String,
    address: Mutex<Ipv4Addr>,
}

impl Namespace {
    /// Creates a namespace with the given address in a /16 network. Also returns the file
    /// descriptor of its TUN device.
    ///
    /// # Errors
    /// Fails without root, or if the kernel lacks namespace or TUN support.
    pub fn create(label: &str, address: Ipv4Addr) -> anyhow::Result<(Self, OwnedFd)> {
        let name = format!("{PREFIX}{}-{label}", std::process::id());
        ip(&["netns", "add", &name])?;
        let made = Self { name, address: Mutex::new(address) };
        let device = made.device()?;
        let cidr = format!("{address}/16");
        let name = made.name.as_str();
        ip(&["-n", name, "link", "set", "lo", "up"])?;
        ip(&["-n", name, "addr", "add", &cidr, "dev", DEVICE])?;
        ip(&["-n", name, "link", "set", DEVICE, "up"])?;
        Ok((made, device))
    }

    /// Returns the IP address of the namespace's device.
    pub fn address(&self) -> Ipv4Addr {
        *self.address.lock()
    }

    /// Replaces the IP address of the namespace's device.
    ///
    /// # Errors
    /// Fails if `ip` does.
    pub fn set_address(&self, address: Ipv4Addr) -> anyhow::Result<()> {
        ip(&["-n", &self.name, "-4", "addr", "flush", "dev", DEVICE])?;
        ip(&["-n", &self.name, "addr", "add", &format!("{address}/16"), "dev", DEVICE])?;
        *self.address.lock() = address;
        Ok(())
    }

    /// Returns the command prefix that runs a program in this namespace. The prefix execs the
    /// program, so no wrapper process remains.
    pub fn command(&self) -> Vec<String> {
        let words = ["ip", "netns", "exec", &self.name];
        words.map(str::to_owned).to_vec()
    }

    /// Returns the path that threads use to enter the namespace.
    pub fn path(&self) -> PathBuf {
        PathBuf::from("/run/netns").join(&self.name)
    }

    #[allow(
        clippy::disallowed_methods,
        reason = "a thread that enters a namespace cannot be reused for other work"
    )]
    fn device(&self) -> anyhow::Result<OwnedFd> {
        let path = self.path();
        let opened = std::thread::spawn(move || {
            tun::enter(&path)?;
            tun::open(DEVICE)
        });
        let opened = opened.join().ok().context("the thread that opens the TUN device panicked")?;
        opened.with_context(|| format!("cannot create a TUN device in {}", self.name))
    }
}

impl Drop for Namespace {
    fn drop(&mut self) {
        remove(&self.name);
    }
}

/// Permanently moves the calling thread into the namespace at `path`.
///
/// # Errors
/// Fails without the required privileges.
pub fn enter(path: &std::path::Path) -> std::io::Result<()> {
    tun::enter(path)
}

/// Checks that this machine and user can create namespaces with a TUN device.
///
/// # Errors
/// Returns an error that describes the missing prerequisite.
pub fn check_support() -> anyhow::Result<()> {
    ensure!(rustix::process::geteuid().is_root(), "network namespaces require root");
    let tried = Namespace::create("trial", Ipv4Addr::new(10, 77, 255, 1));
    tried.map(drop).context("cannot create a network namespace")
}

/// Removes the namespaces of earlier runs whose process no longer exists.
pub fn remove_stale() {
    for name in names() {
        let owner = name[PREFIX.len()..].split('-').next().unwrap_or_default();
        let is_alive = std::path::Path::new("/proc").join(owner).exists();
        if !owner.is_empty() && !is_alive {
            remove(&name);
        }
    }
}

fn names() -> Vec<String> {
    let listed = Command::new("ip").args(["netns", "list"]).output();
    let Ok(listed) = listed else {
        return Vec::new();
    };
    let text = String::from_utf8_lossy(&listed.stdout).into_owned();
    let words = text.lines().filter_map(|line| line.split(' ').next());
    let ours = words.filter(|name| name.starts_with(PREFIX));
    ours.map(str::to_owned).collect()
}

fn remove(name: &str) {
    let inside = Command::new("ip").args(["netns", "pids", name]).output();
    let inside = inside.map(|out| String::from_utf8_lossy(&out.stdout).into_owned());
    for pid in inside.unwrap_or_default().lines() {
        let pid = pid.trim().parse().ok();
        // Do not kill the harness itself, which is listed while one of its client threads is in the
        // namespace.
        let pid = pid.filter(|pid| u32::try_from(*pid) != Ok(std::process::id()));
        if let Some(pid) = pid.and_then(rustix::process::Pid::from_raw) {
            let _gone = rustix::process::kill_process(pid, rustix::process::Signal::KILL);
        }
    }
    if let Err(error) = ip(&["netns", "del", name]) {
        eprintln!("failed to remove namespace {name}: {error:#}");
    }
}

fn ip(words: &[&str]) -> anyhow::Result<()> {
    let output = Command::new("ip")
        .args(words)
        .stdin(Stdio::null())
        .output()
        .context("cannot run `ip`; install iproute2")?;
    if !output.status.success() {
        let why = String::from_utf8_lossy(&output.stderr).trim().to_owned();
        bail!("`ip {}` failed with {}: {why}", words.join(" "), output.status);
    }
    Ok(())
}
