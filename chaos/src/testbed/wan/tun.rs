//! TUN devices, which expose a namespace's IP packets as reads and writes on a file descriptor.
//!
//! A device exists as long as its file descriptor is open. The thread that opens one exits instead
//! of returning to its original namespace. Addresses and routes are set up by `namespace`, and
//! packets are forwarded by `switch`.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;

use rustix::fs::{Mode, OFlags};
use rustix::ioctl::{Setter, opcode};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

/// The kernel's `IFNAMSIZ`.
const NAME_BYTES: usize = 16;
/// `IFF_TUN | IFF_NO_PI`: raw IP packets without a packet information header.
const FLAGS: u16 = 0x0001 | 0x1000;
/// `TUNSETIFF`, whose opcode the kernel defines with an `int` argument.
const SET_DEVICE: rustix::ioctl::Opcode = opcode::write::<i32>(b'T', 202);

/// `struct ifreq`: a name followed by a 24-byte union whose first two bytes are the flags.
#[repr(C)]
struct IfReq {
    name: [u8; NAME_BYTES],
    flags: u16,
    rest: [u8; 22],
}

/// Permanently moves the calling thread into a network namespace.
///
/// # Errors
/// Fails without the required privileges, or if the namespace does not exist.
pub fn enter(namespace: &Path) -> io::Result<()> {
    let file = File::open(namespace)?;
    move_into_link_name_space(file.as_fd(), Some(LinkNameSpaceType::Network))?;
    Ok(())
}

/// Creates a TUN device in the calling thread's namespace and returns its non-blocking file
/// descriptor.
///
/// # Errors
/// Fails without the required privileges, or if the kernel lacks TUN support.
pub fn open(name: &str) -> io::Result<OwnedFd> {
    let flags = OFlags::RDWR | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let file = rustix::fs::open("/dev/net/tun", flags, Mode::empty())?;
    let mut request = IfReq { name: [0; NAME_BYTES], flags: FLAGS, rest: [0; 22] };
    // Leave the last byte as the NUL terminator.
    for (to, from) in request.name[..NAME_BYTES - 1].iter_mut().zip(name.bytes()) {
        *to = from;
    }
    set_device(&file, request)?;
    Ok(file)
}

#[expect(
    unsafe_code,
    reason = "this ioctl is the only way to create a TUN device, and it has no safe wrapper"
)]
fn set_device(file: &OwnedFd, request: IfReq) -> io::Result<()> {
    // SAFETY: `IfReq` has the size and layout of `struct ifreq`, which `TUNSETIFF` reads and does
    // not retain.
    unsafe { rustix::ioctl::ioctl(file, Setter::<SET_DEVICE, IfReq>::new(request)) }?;
    Ok(())
}
