//! The conventions of mount(8): `-o` options, and the arguments that it gives to a helper program.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::Duration;

use url::Url;

use crate::paths;
use crate::session::{parse_duration, parse_profile, parse_url};

/// The programs that mount(8) runs for the types `ringmaster` and `fuse.ringmaster`.
const PROGRAMS: [&str; 2] = ["mount.ringmaster", "mount.fuse.ringmaster"];
/// Options that mount(8) and systemd handle, or that request behaviour that the file system always has.
const NO_EFFECT: &str = "defaults auto noauto user nouser users owner group nofail _netdev comment async noatime \
                         nodiratime relatime default_permissions";

#[derive(Clone, Debug)]
pub(super) enum FstabOption {
    ReadOnly(bool),
    Suid(bool),
    Dev(bool),
    Exec(bool),
    AllowOther,
    Url(Url),
    CaFile(PathBuf),
    Profile(String),
    Timeout(Duration),
    KeyFile(PathBuf),
    CacheDir(PathBuf),
    CacheSize(u64),
    OutageTimeout(Duration),
    LogFile(PathBuf),
    NoEffect,
}

impl FromStr for FstabOption {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (name, value) = text.split_once('=').map_or((text, None), |(name, value)| (name, Some(value)));
        let given = || value.filter(|value| !value.is_empty()).ok_or_else(|| format!("write {name}=VALUE"));
        let path = || paths::expand(given()?.into());
        Ok(match (name.replace('-', "_").as_str(), value) {
            ("ro" | "rw", None) => Self::ReadOnly(name == "ro"),
            ("suid" | "nosuid", None) => Self::Suid(name == "suid"),
            ("dev" | "nodev", None) => Self::Dev(name == "dev"),
            ("exec" | "noexec", None) => Self::Exec(name == "exec"),
            ("allow_other", None) => Self::AllowOther,
            ("url", _) => Self::Url(parse_url(given()?)?),
            ("ca_file", _) => Self::CaFile(path()?),
            ("profile", _) => Self::Profile(parse_profile(given()?)?),
            ("timeout", _) => Self::Timeout(parse_duration(given()?)?),
            ("key_file", _) => Self::KeyFile(path()?),
            ("cache_dir", _) => Self::CacheDir(path()?),
            ("cache_size", _) => Self::CacheSize(ringmaster_config::parse_size(given()?)?),
            ("outage_timeout", _) => Self::OutageTimeout(parse_duration(given()?)?),
            ("log_file", _) => Self::LogFile(path()?),
            ("remount", _) => return Err("remounting is not supported: unmount, then mount again".to_owned()),
            _ if name.starts_with("x-") || name.starts_with("X-") => Self::NoEffect,
            _ if NO_EFFECT.split(' ').any(|known| known == name) => Self::NoEffect,
            _ if name.contains("://") => return Err("write url= before each URL".to_owned()),
            _ => return Err("unknown mount option; `ringmaster help mount` lists the options".to_owned()),
        })
    }
}

/// This process's arguments. Those of a mount helper, `SOURCE TARGET [-sfnv] [-o OPTIONS] [-t TYPE]`, become the
/// equivalent `ringmaster mount --background`.
pub(crate) fn arguments() -> Vec<OsString> {
    let mut given = std::env::args_os().peekable();
    if given.next_if(|program| PROGRAMS.iter().any(|name| Path::new(program).ends_with(name))).is_none() {
        return given.collect();
    }
    let mut arguments = Vec::from(["ringmaster", "mount", "--background", "--quiet"].map(OsString::from));
    while let Some(argument) = given.next() {
        match argument.to_str() {
            Some("-s" | "-n" | "-v") => {}
            Some("-t") => drop(given.next()),
            Some("-f") => arguments.push("--fake".into()),
            _ => arguments.push(argument),
        }
    }
    arguments
}
