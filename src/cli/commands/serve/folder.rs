//! What `serve` keeps in its folder: the files that `directory` and `fileserver` take, and the cluster secret. They are made
//! once, and its user's to change.

use std::fs;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use crate::commands::secret;
use crate::error::CliError;
use ringmaster_config::{BaseUrl, DirectoryConfig, FileServerConfig, Role};
use ringmaster_platform::local;
use ringmaster_protocol::admin::AddMember;

use super::certificate;
use super::wrong;

pub(super) const SECRET: &str = "cluster.secret";
const DIRECTORY: &str = "directory.toml";
const FILE_SERVER: &str = "fileserver.toml";
/// There until the first account is made.
const UNCLAIMED: &str = "unclaimed";
/// There until the cluster has taken this node in.
const JOINING: &str = "joining";
pub(super) const PORT: u16 = 7400;

/// The folder of one `serve`.
pub(super) struct Folder(PathBuf);

/// Where a process is reached: four ports from that one on.
#[derive(Clone, Copy)]
pub(super) struct Place {
    pub(super) address: IpAddr,
    pub(super) port: u16,
    /// Users of other machines are served without TLS.
    pub(super) insecure: bool,
}

/// What a new folder is for.
pub(super) enum Purpose {
    /// A cluster of its own.
    Alone,
    /// One more directory node, and one more file server.
    Joining { id: u64, members: Vec<AddMember> },
}

impl Place {
    pub(super) const HERE: Self = Self { address: IpAddr::V4(Ipv4Addr::LOCALHOST), port: PORT, insecure: false };

    fn at(self, offset: u16) -> SocketAddr {
        SocketAddr::new(self.address, self.port + offset)
    }

    /// Whether users are served over TLS.
    fn has_tls(self) -> bool {
        !self.insecure && !self.address.to_canonical().is_loopback()
    }

    /// This node, as the others know it.
    pub(super) fn member(self, id: u64) -> AddMember {
        let url = BaseUrl::of(self.at(0), self.has_tls()).as_str().to_owned();
        AddMember { node_id: id, url, peer: format!("https://{}", self.at(2)) }
    }
}

/// Whether it is the directory that the root of a new ext4 file system has.
fn is_lost_and_found(entry: &fs::DirEntry) -> bool {
    entry.file_name() == "lost+found" && entry.file_type().is_ok_and(|kind| kind.is_dir())
}

impl Folder {
    pub(super) fn new(path: &Path) -> Result<Self, CliError> {
        let whole = std::path::absolute(path);
        whole.map(Self).map_err(|error| CliError::local(format!("{} is no folder", path.display()), &error))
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

    pub(super) fn unclaimed(&self) -> PathBuf {
        self.0.join(UNCLAIMED)
    }

    pub(super) fn joining(&self) -> PathBuf {
        self.0.join(JOINING)
    }

    pub(super) fn is_set_up(&self) -> bool {
        self.directory().exists()
    }

    /// # Errors
    /// When one of the two files is not right: with each line that is not.
    pub(super) fn read(&self) -> Result<(DirectoryConfig, FileServerConfig), CliError> {
        let (directory, file_server) = (self.directory(), self.file_server());
        let node = DirectoryConfig::load(&directory, ringmaster_config::environment_of(Role::Directory), &[])
            .map_err(|error| wrong(&directory, &error))?;
        let server = FileServerConfig::load(&file_server, ringmaster_config::environment_of(Role::FileServer), &[]);
        Ok((node, server.map_err(|error| wrong(&file_server, &error))?))
    }

    /// Makes the folder with all that a first start needs. The last file that it makes says that the others are there.
    pub(super) fn set_up(&self, place: Place, secret: &str, purpose: Purpose) -> Result<(), CliError> {
        let folder = &self.0;
        let cannot = |error: std::io::Error| CliError::local(format!("cannot set up {}", folder.display()), &error);
        local::make_folders(folder, 0o700).map_err(cannot)?;
        // Another cluster's secret may be in it, say.
        if fs::read_dir(folder).map_err(cannot)?.any(|entry| !entry.is_ok_and(|entry| is_lost_and_found(&entry))) {
            return Err(CliError::usage(format!("{} is not empty, and has no {DIRECTORY}", folder.display()))
                .hint("name a folder that is empty or not there yet, or one that `ringmaster serve` has made"));
        }
        let mark = if matches!(purpose, Purpose::Alone) { UNCLAIMED } else { JOINING };
        let (directory, file_server) = configuration(place, purpose);
        for (name, text) in [(SECRET, secret), (mark, ""), (FILE_SERVER, &file_server), (DIRECTORY, &directory)] {
            secret::write(&folder.join(name), text.as_bytes())?;
        }
        local::sync_folder(folder).map_err(cannot)
    }

    /// Has the process listen at another address of this machine from now on. What its user has written into the files stays.
    pub(super) fn move_to(&self, address: IpAddr, insecure: bool) -> Result<(), CliError> {
        let (node, _) = self.read()?;
        let (old, new) = (host(node.node.listen.ip()), host(address));
        if old == new && (node.insecure || !insecure) {
            return Ok(());
        }
        let begins_tls = !address.to_canonical().is_loopback() && !insecure && !node.insecure && node.tls().is_none();
        let mut written = Vec::new();
        for name in [FILE_SERVER, DIRECTORY] {
            let file = self.0.join(name);
            let cannot = |error: std::io::Error| CliError::local(format!("cannot change {}", file.display()), &error);
            let mut text = fs::read_to_string(&file).map_err(cannot)?.replace(&format!("{old}:"), &format!("{new}:"));
            if name == DIRECTORY && insecure && !node.insecure {
                text = format!("{INSECURE}{text}");
            }
            if name == DIRECTORY && begins_tls {
                text = text.replace(&format!("http://{new}:"), &format!("https://{new}:"));
                text = format!("{}\n\n{}", text.trim_end(), certificate::SECTION);
            }
            let next = self.0.join(format!("{name}.next"));
            let _ = fs::remove_file(&next);
            secret::write(&next, text.as_bytes())?;
            written.push((next, file));
        }
        let checked = DirectoryConfig::load(&written[1].0, ringmaster_config::environment_of(Role::Directory), &[]);
        if let Err(error) = checked {
            written.iter().for_each(|(next, _)| drop(fs::remove_file(next)));
            return Err(wrong(&written[1].1, &error).hint("nothing was changed"));
        }
        for (next, file) in written {
            let renamed = fs::rename(&next, &file).and_then(|()| local::sync_folder(&self.0));
            renamed.map_err(|error| CliError::local(format!("cannot change {}", file.display()), &error))?;
        }
        Ok(())
    }
}

/// As urls and sockets have it.
fn host(address: IpAddr) -> String {
    match address {
        IpAddr::V4(address) => address.to_string(),
        IpAddr::V6(address) => format!("[{address}]"),
    }
}

const INSECURE: &str = "# Passwords and files go over the network in clear.\ninsecure = true\n\n";

/// The files of the directory node and of the file server.
fn configuration(place: Place, purpose: Purpose) -> (String, String) {
    let (id, others) = match purpose {
        Purpose::Alone => (1, Vec::new()),
        Purpose::Joining { id, members } => (id, members),
    };
    let joins = !others.is_empty();
    // A node that joins knows the others by this list; one that founds a cluster stands in it itself.
    let this = place.member(id);
    let known = if joins { others } else { vec![this.clone()] };
    let members: String = known
        .iter()
        .map(|AddMember { node_id, url, peer }| {
            format!("[[cluster.members]]\nid = {node_id}\nurl = \"{url}\"\npeer = \"{peer}\"\n\n")
        })
        .collect();
    let peers: Vec<String> =
        known.iter().chain(joins.then_some(&this)).map(|member| format!("\"{}\"", member.peer)).collect();
    let (insecure, join) = (if place.insecure { INSECURE } else { "" }, if joins { "join = true\n" } else { "" });
    let tls = if place.has_tls() { certificate::SECTION } else { "" };
    let copies = "# Read once. One copy for now; it rises to two when another machine joins.\n[replication]\ncopies = 1\ngrow = true\n\n";
    let directory = format!(
        "# Made by `ringmaster serve`, and yours to change. docs/operate/configuration.md has all keys.\n\n{insecure}\
         [node]\nid = {id}\ndata_dir = \"directory\"\nlisten = \"{}\"\npeer_listen = \"{}\"\n\n\
         [s3]\nlisten = \"{}\"\n\n{tls}\
         [cluster]\nsecret_file = \"{SECRET}\"\n{join}\n{members}{}\
         [log]\nlevel = \"warn,ringmaster::directory::welcome=error\"\n",
        place.at(0),
        place.at(2),
        place.at(1),
        if joins { "" } else { copies },
    );
    let file_server = format!(
        "# Made by `ringmaster serve`, and yours to change. docs/operate/configuration.md has all keys.\n\n\
         [server]\ndata_dir = \"files\"\nlisten = \"{}\"\n\n\
         [cluster]\ndirectory = [{}]\n",
        place.at(3),
        peers.join(", "),
    );
    (directory, file_server)
}
