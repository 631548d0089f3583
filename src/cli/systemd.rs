//! Notifications for a systemd unit of `Type=notify`. Each is a text datagram to `NOTIFY_SOCKET`.

use std::env;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};

/// Whether the process runs in a `Type=notify` unit.
pub(super) fn is_listening() -> bool {
    env::var_os("NOTIFY_SOCKET").is_some()
}

/// Sends `READY=1`, `RELOADING=1` or `STOPPING=1`. Does nothing if `NOTIFY_SOCKET` is not set.
pub(super) fn notify(state: &str) {
    let Some(socket) = env::var_os("NOTIFY_SOCKET") else { return };
    let address = match socket.as_bytes() {
        // A leading `@` denotes the abstract socket namespace.
        [b'@', name @ ..] => SocketAddr::from_abstract_name(name),
        _ => SocketAddr::from_pathname(&socket),
    };
    let sent = address.and_then(|address| UnixDatagram::unbound()?.send_to_addr(state.as_bytes(), &address));
    if let Err(error) = sent {
        tracing::warn!(%error, state, "cannot notify systemd, which may stop this process: check NOTIFY_SOCKET");
    }
}
