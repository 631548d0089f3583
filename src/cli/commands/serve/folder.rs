//! The folder of `serve`: the configuration files for `directory` and `fileserver`, and the cluster secret. They are
//! created once, and the user may edit them.

use std::fs;
use std::io::Write as _;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use crate::commands::secret;
use crate::error::CliError;
use ringmaster_config::{DirectoryConfig, FileServerConfig, ProcessRole};
use ringmaster_platform::local;
use ringmaster_protocol::admin::AddMemberRequest;

use super::address::{ServeAddress, check_ports};
use super::certificate;
use super::config_error;

pub(super) const SECRET: &str = "cluster.secret";
const DIRECTORY: &str = "directory.toml";
const FILE_SERVER: &str = "fileserver.toml";
const FILES: &str = "files";
/// Marker file that exists until the first account is created.
const UNCLAIMED: &str = "unclaimed";
/// Marker file that exists until this node has joined the cluster.
const JOINING: &str = "joining";
/// Marker file that exists until the server first listens on a network, which makes signups need an invitation. Folders
/// of release 0.1 never have it, and so keep their signup mode.
const LOCAL_ONLY: &str = "local-only";
/// A comment appended to each configuration line that `--at NAME` writes, so that a later `--at` can distinguish these
/// lines from the user's own.
const FROM_AT: &str = " # set by --at";

pub(super) struct ServeFolder(PathBuf);

/// The address of a `serve` process, and the first of its four consecutive ports.
pub(super) struct ServeEndpoint {
    pub(super) address: ServeAddress,
    pub(super) port: u16,
    /// Whether remote clients are served without TLS.
    pub(super) insecure: bool,
}

/// Whether a new folder starts a cluster or joins one.
pub(super) enum ServeSetupMode {
    NewCluster,
    /// Adds a directory node and a file server to an existing cluster.
    Joining {
        id: u64,
        members: Vec<AddMemberRequest>,
    },
}

impl ServeEndpoint {
    fn socket_at(&self, offset: u16) -> SocketAddr {
        SocketAddr::new(self.address.ip, self.port + offset)
    }

    /// Every socket that the process listens on: the four ports, and those for the two servers' metrics.
    pub(super) fn sockets(&self) -> impl Iterator<Item = SocketAddr> {
        let metrics = [100, 103].map(|offset| SocketAddr::new(ServeAddress::LOOPBACK.ip, self.port + offset));
        (0..4).map(|offset| self.socket_at(offset)).chain(metrics)
    }

    /// Whether users are served over TLS.
    fn has_tls(&self) -> bool {
        !self.insecure && !self.address.is_loopback()
    }

    /// This node's id and URLs as a cluster member.
    fn member(&self, id: u64) -> AddMemberRequest {
        let (host, scheme) = (self.address.host(), if self.has_tls() { "https" } else { "http" });
        let url = format!("{scheme}://{host}:{}", self.port);
        AddMemberRequest { node_id: id, url, peer: format!("https://{host}:{}", self.port + 2) }
    }
}

/// Whether `entry` is the `lost+found` directory that a new ext4 file system has in its root.
fn is_lost_and_found(entry: &fs::DirEntry) -> bool {
    entry.file_name() == "lost+found" && entry.file_type().is_ok_and(|kind| kind.is_dir())
}

impl ServeFolder {
    pub(super) fn new(path: &Path) -> Result<Self, CliError> {
        let absolute = std::path::absolute(path);
        absolute.map(Self).map_err(|error| CliError::local(format!("cannot use the folder {}", path.display()), &error))
    }

    pub(super) fn path(&self) -> &Path {
        &self.0
    }

    pub(super) fn directory(&self) -> PathBuf {
        self.0.join(DIRECTORY)
    }

    pub(super) fn file_server(&self) -> PathBuf {
        self.0.join(FILE_SERVER)
    }

    /// The data directory that a new configuration names.
    pub(super) fn files(&self) -> PathBuf {
        self.0.join(FILES)
    }

    pub(super) fn unclaimed(&self) -> PathBuf {
        self.0.join(UNCLAIMED)
    }

    pub(super) fn joining(&self) -> PathBuf {
        self.0.join(JOINING)
    }

    pub(super) fn local_only(&self) -> PathBuf {
        self.0.join(LOCAL_ONLY)
    }

    pub(super) fn is_set_up(&self) -> bool {
        self.directory().exists()
    }

    /// # Errors
    /// When either configuration file is invalid. The error lists each problem.
    pub(super) fn read(&self) -> Result<(DirectoryConfig, FileServerConfig), CliError> {
        load(&self.directory(), &self.file_server())
    }

    /// # Errors
    /// When the folder exists and has entries, such as another cluster's secret.
    pub(super) fn check_is_empty(&self) -> Result<(), CliError> {
        let folder = self.0.display();
        let mut entries = match fs::read_dir(&self.0) {
            Ok(entries) => entries,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(()),
            Err(error) => return Err(CliError::local(format!("cannot set up {folder}"), &error)),
        };
        if entries.all(|entry| entry.is_ok_and(|entry| is_lost_and_found(&entry))) {
            return Ok(());
        }
        Err(CliError::usage(format!("{folder} is not empty, and has no {DIRECTORY}"))
            .hint("use a new or empty folder, or one that `ringmaster serve` has created")
            .hint("to store existing files, upload them with `ringmaster put -r` once the server is running"))
    }

    /// Creates the folder with everything that a first start needs. `directory.toml` comes last and marks it as
    /// complete.
    ///
    /// # Errors
    /// When the folder cannot be written, or the environment makes the configuration unusable. The created files are
    /// removed again.
    pub(super) fn set_up(&self, endpoint: &ServeEndpoint, secret: &str, mode: ServeSetupMode) -> Result<(), CliError> {
        self.check_is_empty()?;
        let folder = &self.0;
        let io_error = |error: std::io::Error| CliError::local(format!("cannot set up {}", folder.display()), &error);
        let markers: &[&str] =
            if matches!(mode, ServeSetupMode::NewCluster) { &[UNCLAIMED, LOCAL_ONLY] } else { &[JOINING] };
        let (directory, file_server) = configuration(endpoint, mode);
        let configs = [(FILE_SERVER, file_server.as_str()), (DIRECTORY, directory.as_str())];
        let files = [(SECRET, secret)].into_iter().chain(markers.iter().map(|name| (*name, ""))).chain(configs);
        let new_folders: Vec<&Path> = folder.ancestors().take_while(|path| path.symlink_metadata().is_err()).collect();
        let mut new_files = Vec::new();
        let create = || {
            local::make_folders(folder, 0o700).map_err(io_error)?;
            for (name, text) in files {
                let file = folder.join(name);
                // This fails if a concurrent first start has claimed the folder. That process's files are not removed.
                let mut created = local::private().create_new(true).open(&file).map_err(io_error)?;
                new_files.push(file);
                created.write_all(text.as_bytes()).and_then(|()| created.sync_all()).map_err(io_error)?;
            }
            local::sync_folder(folder).map_err(io_error)?;
            let (node, server) = self.read()?;
            check_ports(sockets(&node, &server), "--port or the environment")
        };
        let result = create();
        if result.is_err() {
            new_files.iter().rev().for_each(|file| drop(fs::remove_file(file)));
            new_folders.iter().for_each(|folder| drop(fs::remove_dir(folder)));
        }
        result
    }

    /// Makes the process listen on another address of this machine from now on. The user's own edits of the files stay.
    ///
    /// # Errors
    /// When the new configuration is invalid or one of its ports is in use. Nothing is changed then.
    pub(super) fn move_to(&self, address: &ServeAddress, insecure: bool) -> Result<(), CliError> {
        let (node, server) = self.read()?;
        let (directory, file_server) = (self.directory(), self.file_server());
        let io_error = |error: std::io::Error| CliError::local(format!("cannot update {}", self.0.display()), &error);
        let old_directory = fs::read_to_string(&directory).map_err(io_error)?;
        let peer = node.node.peer_advertise().as_str().parse::<url::Url>().ok();
        let name = peer.and_then(|peer| peer.domain().map(str::to_owned)).filter(|_| old_directory.contains(FROM_AT));
        let old = ServeAddress { ip: node.node.listen.ip(), name };
        if old == *address && (node.insecure || !insecure) {
            return Ok(());
        }
        let (port, peer_port) = (node.node.listen.port(), node.node.peer_listen.port());
        let server_port = server.server.listen.port();
        // Metrics on loopback stay there, because they need a token anywhere else.
        let metrics = [node.metrics_listen(), server.metrics_listen()].into_iter().filter(|at| !at.ip().is_loopback());
        let others = node.s3.listen.into_iter().chain(metrics).map(|listen| listen.port());
        let ports: Vec<u16> = [port, peer_port, server_port].into_iter().chain(others).collect();
        let enables_tls = !address.is_loopback() && !insecure && !node.insecure && node.tls().is_none();
        let mut new_directory = replace_address(&old_directory, (&old, address), &ports);
        if insecure && !node.insecure {
            new_directory = format!("{INSECURE}{new_directory}");
        }
        let host = address.host();
        if enables_tls {
            let text = new_directory.replace(&format!("http://{host}:{port}"), &format!("https://{host}:{port}"));
            new_directory = format!("{}\n\n{}", text.trim_end(), certificate::CONFIG_SECTION);
        }
        let scheme = if enables_tls || node.tls().is_some() { "https" } else { "http" };
        let (url, peer) = (format!("{scheme}://{host}:{port}"), format!("https://{host}:{peer_port}"));
        let keys = [("advertise", url.as_str()), ("peer_advertise", peer.as_str())];
        let new_directory = advertising(new_directory, address, "node", &keys);
        let new_server = replace_address(&fs::read_to_string(&file_server).map_err(io_error)?, (&old, address), &ports);
        let server_url = format!("https://{host}:{server_port}");
        let new_server = advertising(new_server, address, "server", &[("advertise", &server_url)]);

        let [next_directory, next_server] = [DIRECTORY, FILE_SERVER].map(|name| self.0.join(format!("{name}.next")));
        let remove_drafts = || [&next_directory, &next_server].map(|next| fs::remove_file(next).is_ok());
        remove_drafts();
        let check = || {
            secret::write(&next_directory, new_directory.as_bytes())?;
            secret::write(&next_server, new_server.as_bytes())?;
            let (node, server) =
                load(&next_directory, &next_server).map_err(|error| error.hint("nothing was changed"))?;
            check_ports(sockets(&node, &server), "the two .toml files")
        };
        if let Err(error) = check() {
            remove_drafts();
            return Err(error);
        }
        for (next, file) in [(next_server, file_server), (next_directory, directory)] {
            fs::rename(next, file).and_then(|()| local::sync_folder(&self.0)).map_err(io_error)?;
        }
        Ok(())
    }
}

pub(super) fn remove_marker(marker: &Path) -> Result<(), CliError> {
    fs::remove_file(marker).map_err(|error| CliError::local(format!("cannot remove {}", marker.display()), &error))
}

fn load(directory: &Path, file_server: &Path) -> Result<(DirectoryConfig, FileServerConfig), CliError> {
    let node = DirectoryConfig::load(directory, ringmaster_config::environment_of(ProcessRole::Directory), &[])
        .map_err(|error| config_error(directory, &error))?;
    let server = FileServerConfig::load(file_server, ringmaster_config::environment_of(ProcessRole::FileServer), &[]);
    Ok((node, server.map_err(|error| config_error(file_server, &error))?))
}

fn sockets(node: &DirectoryConfig, server: &FileServerConfig) -> impl Iterator<Item = SocketAddr> + use<> {
    let (listen, peer_listen) = (node.node.listen, node.node.peer_listen);
    [listen, peer_listen, server.server.listen, node.metrics_listen(), server.metrics_listen()]
        .into_iter()
        .chain(node.s3.listen)
}

/// A configuration with `new` in place of `old` at this process's `ports`, and without the lines of [`advertising`].
/// Other members on the same host keep their addresses.
fn replace_address(text: &str, (old, new): (&ServeAddress, &ServeAddress), ports: &[u16]) -> String {
    let lines = text.lines().filter(|line| !line.ends_with(FROM_AT));
    let mut text = lines.fold(String::new(), |text, line| text + line + "\n");
    for (port, quote) in ports.iter().flat_map(|port| [(*port, '"'), (*port, '\'')]) {
        let socket = |address: &ServeAddress| format!("{quote}{}{quote}", SocketAddr::new(address.ip, port));
        text = text.replace(&socket(old), &socket(new));
        for end in [format!("{quote}"), format!("/{quote}")] {
            text = text.replace(&format!("//{}:{port}{end}", old.host()), &format!("//{}:{port}{end}", new.host()));
        }
    }
    text
}

/// Adds `keys` to a section of a configuration if `address` has a name. Without them a server advertises its IP
/// address.
fn advertising(text: String, address: &ServeAddress, section: &str, keys: &[(&str, &str)]) -> String {
    if address.name.is_none() {
        return text;
    }
    let header = format!("[{section}]\n");
    let lines = keys.iter().fold(header.clone(), |lines, (key, url)| format!("{lines}{key} = \"{url}\"{FROM_AT}\n"));
    text.replacen(&header, &lines, 1)
}

const HEADER: &str =
    "# Created by `ringmaster serve`; you may edit it. docs/operate/configuration.md lists all keys.\n\n";
const INSECURE: &str = "# Passwords and files travel over the network unencrypted.\ninsecure = true\n\n";

/// Generates the configuration files of the directory node and the file server.
fn configuration(endpoint: &ServeEndpoint, mode: ServeSetupMode) -> (String, String) {
    let (id, others) = match mode {
        ServeSetupMode::NewCluster => (1, Vec::new()),
        ServeSetupMode::Joining { id, members } => (id, members),
    };
    let joins = !others.is_empty();
    // A joining node lists the existing members. A node that starts a new cluster lists itself.
    let this = endpoint.member(id);
    let known = if joins { others } else { vec![this.clone()] };
    let members: String = known
        .iter()
        .map(|AddMemberRequest { node_id, url, peer }| {
            format!("[[cluster.members]]\nid = {node_id}\nurl = \"{url}\"\npeer = \"{peer}\"\n\n")
        })
        .collect();
    let peers: Vec<String> =
        known.iter().chain(joins.then_some(&this)).map(|member| format!("\"{}\"", member.peer)).collect();
    let (insecure, join) = (if endpoint.insecure { INSECURE } else { "" }, if joins { "join = true\n" } else { "" });
    let tls = if endpoint.has_tls() { certificate::CONFIG_SECTION } else { "" };
    let copies = "# Read only at the first start. One copy for now; two once another machine joins.\n\
                  [replication]\ncopies = 1\ngrow = true\n\n";
    let directory = format!(
        "{HEADER}{insecure}\
         [node]\nid = {id}\ndata_dir = \"directory\"\nlisten = \"{}\"\npeer_listen = \"{}\"\n\n\
         [s3]\nlisten = \"{}\"\n\n{tls}\
         [cluster]\nsecret_file = \"{SECRET}\"\n{join}\n{members}{}\
         [log]\nlevel = \"warn,ringmaster::directory::welcome=error\"\n",
        endpoint.socket_at(0),
        endpoint.socket_at(2),
        endpoint.socket_at(1),
        if joins { "" } else { copies },
    );
    let file_server = format!(
        "{HEADER}[server]\ndata_dir = \"{FILES}\"\nlisten = \"{}\"\n\n\
         [cluster]\ndirectory = [{}]\n",
        endpoint.socket_at(3),
        peers.join(", "),
    );
    let server_url = format!("https://{}:{}", endpoint.address.host(), endpoint.socket_at(3).port());
    (
        advertising(directory, &endpoint.address, "node", &[("advertise", &this.url), ("peer_advertise", &this.peer)]),
        advertising(file_server, &endpoint.address, "server", &[("advertise", &server_url)]),
    )
}
