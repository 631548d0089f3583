//! What a unit of `Type=notify` is told: lines of text, each a datagram to the socket that systemd names.

use std::env;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};

/// Whether the process runs in such a unit.
pub(super) fn is_listening() -> bool {
    env::var_os("NOTIFY_SOCKET").is_some()
}

/// `READY=1`, `RELOADING=1` or `STOPPING=1`. Says nothing where nobody listens.
pub(super) fn tell(state: &str) {
    let Some(socket) = env::var_os("NOTIFY_SOCKET") else { return };
    let address = match socket.as_bytes() {
        // No file, but a name that the kernel keeps.
        [b'@', name @ ..] => SocketAddr::from_abstract_name(name),
        _ => SocketAddr::from_pathname(&socket),
    };
    let told = address.and_then(|address| UnixDatagram::unbound()?.send_to_addr(state.as_bytes(), &address));
    if let Err(error) = told {
        tracing::warn!(%error, state, "cannot notify systemd, which may stop this process: check NOTIFY_SOCKET");
    }
}
