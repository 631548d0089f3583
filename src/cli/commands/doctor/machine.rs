//! Checks of this machine for the servers that are configured on it: ports, certificates, disk space and sync latency.

use std::io::{self, ErrorKind, Write as _};
use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

use rustix::fs::Access;
use url::Url;

use super::report::{DoctorCheck, DoctorReport};
use super::servers::{ConfiguredNode, ConfiguredServers};
use crate::listening;
use crate::table::human_size;
use ringmaster_platform::clock::SharedClock;
use ringmaster_platform::task::spawn_blocking;
use ringmaster_trust::{CertificateFaults, CertificateKeyPair};

const GIB: u64 = 1 << 30;
/// The sync latency is the median of this many syncs, or of those that fit into [`SYNC_BUDGET`].
const SYNC_SAMPLES: usize = 15;
const SYNC_BUDGET: Duration = Duration::from_secs(1);
/// After this long the disk counts as hanging.
const SYNC_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) const RENEW_HINT: &str = "replace the files of tls.certificate and tls.key; `ringmaster serve` renews its own \
                                certificate when it starts, and `ringmaster certificate --role node` issues one";

pub(super) async fn check(servers: &ConfiguredServers, ca_file: Option<&Path>, report: &mut DoctorReport) {
    let mut taken = Vec::new();
    for node in &servers.nodes {
        let config = &node.config;
        let mut sockets = vec![("node.listen", config.node.listen), ("node.peer_listen", config.node.peer_listen)];
        sockets.extend(config.s3.listen.map(|listen| ("s3.listen", listen)));
        sockets.push(("metrics.listen", config.metrics_listen()));
        ports(&format!("directory node {}", config.node.id), node.is_running, &sockets, &mut taken, report);
        certificate(node, ca_file, report);
        // The formulas for the reserved disk space are copied from the servers, because a client-only build lacks their
        // crates.
        let reserve = |total: u64| config.storage.reserve.unwrap_or_else(|| (total / 20).clamp(GIB, 16 * GIB));
        if disk(&config.node.data_dir, reserve, "free space on that disk, or lower storage.reserve", report) {
            sync(&config.node.data_dir, config.raft.election_min, report).await;
        }
    }
    for server in &servers.file_servers {
        let config = &server.config;
        let sockets = [("server.listen", config.server.listen), ("metrics.listen", config.metrics_listen())];
        ports("the file server", server.is_running, &sockets, &mut taken, report);
        let fix = "free space on that disk, or add a file server";
        for folder in config.server.folders() {
            disk(folder, |total| (total / 100).min(GIB), fix, report);
        }
    }
}

/// `taken` collects the sockets of the servers that were checked before.
fn ports(
    server_name: &str,
    is_running: bool,
    sockets: &[(&str, SocketAddr)],
    taken: &mut Vec<SocketAddr>,
    report: &mut DoctorReport,
) {
    let mut all_ok = true;
    for (key, socket) in sockets {
        match listening::reserve(*socket) {
            _ if taken.contains(socket) => report.failed(
                DoctorCheck::Ports,
                format!("two servers are configured to listen on {socket}"),
                format!("choose another port with {key} for {server_name}"),
            ),
            Ok(_) if is_running => report.warning(
                DoctorCheck::Ports,
                format!("{server_name} is running, but does not listen on {socket} ({key})"),
                "restart it if its configuration has changed; run `doctor` with the same RINGMASTER__ variables",
            ),
            Ok(_) => continue,
            Err(error) if is_running && matches!(error.kind(), ErrorKind::AddrInUse | ErrorKind::PermissionDenied) => {
                continue;
            }
            Err(error) => {
                let (problem, fix) = listening::explain(*socket, key, &error);
                report.failed(DoctorCheck::Ports, format!("{server_name} {problem}"), fix);
            }
        }
        all_ok = false;
    }
    taken.extend(sockets.iter().map(|(_, socket)| *socket));
    let listed = sockets.iter().map(|(_, socket)| socket.to_string()).collect::<Vec<_>>().join(", ");
    if all_ok && is_running {
        report.ok(DoctorCheck::Ports, format!("{server_name} is running and listens on {listed}"));
    } else if all_ok {
        report.ok(DoctorCheck::Ports, format!("{server_name} is not running; its ports are free: {listed}"));
    }
}

fn certificate(node: &ConfiguredNode, ca_file: Option<&Path>, report: &mut DoctorReport) {
    let check = DoctorCheck::Certificates;
    let Some((certificate, key)) = node.config.tls() else { return };
    let (shown, now_ms) = (certificate.display().to_string(), SharedClock::system().wall_ms());
    match CertificateKeyPair::read(certificate, key) {
        Ok(pair) => report.expiry(&shown, pair.ends_ms, now_ms, RENEW_HINT),
        Err(error) => return report.failed(check, format!("{error:#}"), RENEW_HINT),
    }
    let url = node.config.node.advertise().as_str().parse::<Url>().ok();
    let host = url.as_ref().and_then(Url::host_str).unwrap_or_default();
    let ca_file = ca_file.map(Path::to_owned).or_else(|| node.ca_file());
    let faults = match CertificateFaults::of(certificate, host, ca_file.as_deref(), now_ms) {
        Ok(faults) => faults,
        Err(error) => return report.failed(check, format!("{error:#}"), "pass the CA certificate with --ca-file"),
    };
    if faults.is_for_other_name {
        let fix = format!("get a certificate for {host}, or set node.advertise to a name that the certificate lists");
        report.failed(check, format!("{shown} is not valid for {host}"), fix);
    }
    if faults.is_not_valid_yet {
        report.failed(check, format!("{shown} is not valid yet"), "synchronize this machine's clock with NTP");
    }
    if faults.is_untrusted {
        let fix = "append the intermediate certificates to it; for a private CA, pass that CA with --ca-file";
        report.warning(check, format!("{shown} is not trusted on this machine"), fix);
    }
}

/// Returns the folder if it exists, otherwise its nearest existing ancestor.
fn nearest_existing(folder: &Path) -> &Path {
    folder.ancestors().find(|path| path.exists()).unwrap_or_else(|| Path::new("."))
}

/// Checks the free space of a data directory. `reserve` maps the disk's total size to the number of bytes that must
/// stay free. Returns whether the directory is writable.
fn disk(folder: &Path, reserve: impl Fn(u64) -> u64, fix: &str, report: &mut DoctorReport) -> bool {
    let (shown, existing) = (folder.display(), nearest_existing(folder));
    let writable = if existing.is_dir() {
        rustix::fs::access(existing, Access::WRITE_OK | Access::EXEC_OK).and_then(|()| rustix::fs::statvfs(existing))
    } else {
        Err(rustix::io::Errno::NOTDIR)
    };
    let space = match writable {
        Ok(space) => space,
        Err(error) => {
            let fix = "run `doctor` as the server's user; that user must own the directory, on a writable file system";
            report.failed(DoctorCheck::Disk, format!("cannot write to {shown}: {error}"), fix);
            return false;
        }
    };
    let [free, total] = [space.f_bavail, space.f_blocks].map(|blocks| blocks.saturating_mul(space.f_frsize));
    let reserve = reserve(total);
    let message = format!("{shown} has {} free; writes stop below {}", human_size(free), human_size(reserve));
    if free < reserve {
        report.failed(DoctorCheck::Disk, message, fix);
    } else if free < reserve.saturating_mul(2) {
        report.warning(DoctorCheck::Disk, message, fix);
    } else {
        report.ok(DoctorCheck::Disk, message);
    }
    true
}

async fn sync(folder: &Path, election_min: Duration, report: &mut DoctorReport) {
    let (shown, existing) = (folder.display(), nearest_existing(folder).to_owned());
    let measuring = spawn_blocking(move || median_sync(&existing));
    let measured = match tokio::time::timeout(SYNC_TIMEOUT, measuring).await {
        Ok(joined) => joined.unwrap_or_else(|error| Err(error.into())),
        Err(_) => Err(ErrorKind::TimedOut.into()),
    };
    match measured {
        Ok(median) => report.sync(&format!("in {shown}"), median, election_min),
        Err(error) => report.failed(
            DoctorCheck::Sync,
            format!("cannot sync a file in {shown}: {error}"),
            "check the disk's free space, and the kernel log (`dmesg`) for I/O errors",
        ),
    }
}

/// Appends and syncs as the Raft log does, in a file without a name.
fn median_sync(folder: &Path) -> io::Result<Duration> {
    let mut file = tempfile::tempfile_in(folder)?;
    let (started, mut samples) = (Instant::now(), Vec::new());
    while samples.is_empty() || (samples.len() < SYNC_SAMPLES && started.elapsed() < SYNC_BUDGET) {
        file.write_all(&[1; 4096])?;
        let before = Instant::now();
        file.sync_data()?;
        samples.push(before.elapsed());
    }
    samples.sort_unstable();
    Ok(samples[samples.len() / 2])
}
