//! Hands the node of `antiphon start` to the installed systemd service.
//!
//! Root creates nothing itself: it runs the command again as the service's user. It then restarts the
//! service, which sends its greeting through a socket in the data directory. The setup link and the
//! recovery key therefore never reach the journal.

use std::io::{self, BufRead as _, BufReader, Write as _};
use std::os::unix::fs::{MetadataExt as _, lchown};
use std::os::unix::net::{UnixListener, UnixStream};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;

use cli_services::support::error::{CliError, Exit};
use server::Node;

use crate::local::greeting;

/// The directory of the file that the unit passes to `antiphon serve`. It belongs to the service's user.
pub const CONFIG_DIR: &str = "/etc/antiphon";
/// The only directory to which the unit may write.
pub const DATA_DIR: &str = "/var/lib/antiphon";
/// Exists if systemd runs the machine.
const SYSTEMD_DIR: &str = "/run/systemd/system";
/// The socket in the data directory at which `antiphon start` waits for the greeting.
const SOCKET_FILE: &str = "start.sock";
const JOURNAL_HINT: &str = "journalctl --unit antiphon --lines 20";

/// Returns true if the service is installed, and this process may control it.
pub fn is_available() -> bool {
    let is_installed = [CONFIG_DIR, SYSTEMD_DIR].iter().all(|dir| Path::new(dir).is_dir());
    is_installed && rustix::process::geteuid().is_root()
}

/// Creates the service's node if there is none, restarts the service, and prints its greeting.
pub fn start() -> Result<Exit, CliError> {
    let owner = std::fs::metadata(CONFIG_DIR)?;
    let (user, group) = (owner.uid(), owner.gid());
    // A volume that was just mounted here belongs to root.
    std::fs::create_dir_all(DATA_DIR)?;
    lchown(DATA_DIR, Some(user), Some(group))?;
    let mut prepare = Command::new(std::env::current_exe()?);
    prepare.args(std::env::args_os().skip(1)).arg("--prepare-service");
    let prepared = prepare.uid(user).gid(group).current_dir(DATA_DIR).status()?;
    if !prepared.success() {
        // The command has printed its error.
        std::process::exit(prepared.code().unwrap_or(1));
    }
    let socket = Path::new(DATA_DIR).join(SOCKET_FILE);
    if socket.symlink_metadata().is_ok() {
        std::fs::remove_file(&socket)?;
    }
    let listener = UnixListener::bind(&socket)?;
    lchown(&socket, Some(user), Some(group))?;
    let restarted = systemctl("enable").and_then(|()| systemctl("restart"));
    std::fs::remove_file(&socket)?;
    restarted?;
    eprintln!("the service antiphon runs the node, also after Ctrl-C and after a reboot");
    print_greeting(&listener)
}

fn systemctl(action: &str) -> Result<(), CliError> {
    match Command::new("systemctl").args([action, "antiphon"]).status() {
        Ok(status) if status.success() => Ok(()),
        Ok(_) => {
            Err(CliError::new(format!("systemctl {action} antiphon failed"))
                .with_hint(JOURNAL_HINT))
        }
        Err(error) => Err(CliError::new(format!("cannot run systemctl: {error}"))),
    }
}

fn print_greeting(listener: &UnixListener) -> Result<Exit, CliError> {
    // The node connects before it reports to systemd that it has started.
    listener.set_nonblocking(true)?;
    let (stream, _) = listener.accept().map_err(|_| {
        let failure = CliError::new(format!("the service does not run the node in {DATA_DIR}"));
        failure.with_hint("systemctl cat antiphon, to find the drop-in that changes it")
    })?;
    stream.set_nonblocking(false)?;
    let mut is_running = false;
    for line in BufReader::new(stream).lines() {
        let line = line?;
        is_running |= line.starts_with(greeting::RUNNING);
        eprintln!("{line}");
    }
    if !is_running {
        return Err(CliError::new("the node stopped before it was ready").with_hint(JOURNAL_HINT));
    }
    Ok(Exit::Ok)
}

/// Sends the greeting to the `antiphon start` that has restarted this service, if one is waiting.
pub fn greet_starter(node: &Node) {
    let socket = node.service_context().data_dir.join(SOCKET_FILE);
    // A reader that is suspended must not block the node.
    let connected = UnixStream::connect(socket).and_then(|stream| {
        stream.set_nonblocking(true)?;
        Ok(stream)
    });
    match connected {
        Ok(mut stream) => greeting::spawn(node, move |text: &str| writeln!(stream, "{text}")),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => tracing::debug!(%error, "no `antiphon start` is waiting for this node"),
    }
}
