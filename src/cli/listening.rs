//! Whether a server can listen on an address, and what to do if it cannot.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;

use tokio::net::TcpSocket;

/// Binds a socket without listening on it. This fails if another socket listens there, and does not disturb a server
/// that is starting.
pub(super) fn reserve(address: SocketAddr) -> io::Result<TcpSocket> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    // Connections of an earlier process may linger on the port.
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    Ok(socket)
}

/// The problem and its fix. `setting` is the option or key that sets the address.
pub(super) fn explain(address: SocketAddr, setting: &str, error: &io::Error) -> (String, String) {
    let (cause, fix) = match error.kind() {
        ErrorKind::AddrInUse => (
            "the port is in use".to_owned(),
            format!(
                "stop the process that uses it (`ss -ltnp` shows which one has port {}), or choose another port with \
                 {setting}",
                address.port()
            ),
        ),
        ErrorKind::AddrNotAvailable => (
            format!("{} is not an address of this machine", address.ip()),
            format!("set {setting} to one of the addresses that `ip address` shows"),
        ),
        ErrorKind::PermissionDenied => (error.to_string(), format!("choose a port above 1023 with {setting}")),
        _ => (error.to_string(), format!("choose another address with {setting}")),
    };
    (format!("cannot listen on {address}: {cause}"), fix)
}
