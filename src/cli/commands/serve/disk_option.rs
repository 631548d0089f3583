//! `serve --disk`: adds folders to `server.data_dirs` in the file server's configuration.

use std::fs;
use std::path::{Path, PathBuf};

use super::config_error;
use super::folder::ServeFolder;
use super::mounts::MarkedDataDir;
use crate::commands::secret;
use crate::commands::server_args::ServeArgs;
use crate::error::CliError;
use ringmaster_config::{FileServerConfig, ProcessRole};
use ringmaster_fileserver::{check_folders, uuid_of};
use ringmaster_platform::local;

const ALLOW_SHARED: &str = "allow_shared_file_system";

/// Checks the disks for a folder that does not exist yet.
pub(super) fn check_new(folder: &ServeFolder, args: &ServeArgs) -> Result<(), CliError> {
    check(folder, Vec::new(), &requested_disks(args)?, args.allow_shared_file_system)
}

/// Saves the disks that are not listed yet. It never removes one.
///
/// # Errors
/// When a disk cannot be used, or the file cannot be edited. Nothing is changed then.
pub(super) fn save(folder: &ServeFolder, args: &ServeArgs) -> Result<(), CliError> {
    if args.disks.is_empty() {
        return Ok(());
    }
    let (file, server) = (folder.file_server(), folder.read()?.1.server);
    let mut listed = server.folders().to_vec();
    if server.data_dirs.is_empty() {
        MarkedDataDir::for_file_server(&file, &server.data_dir).check()?;
        let is_first_start = folder.unclaimed().exists() || folder.joining().exists();
        if is_first_start && uuid_of(&server.data_dir)?.is_none() {
            listed.clear();
        }
    }
    let mut new = requested_disks(args)?;
    new.retain(|disk| !listed.contains(disk));
    let starts_sharing = args.allow_shared_file_system && !server.allow_shared_file_system;
    if new.is_empty() && !starts_sharing && !server.data_dirs.is_empty() {
        return Ok(());
    }
    // Check the new disks only against the listed disks that are present, so that a missing disk does not prevent the
    // start.
    let present = listed.iter().filter(|disk| matches!(uuid_of(disk), Ok(Some(_)))).cloned().collect();
    check(folder, present, &new, starts_sharing || server.allow_shared_file_system)?;
    listed.extend(new);

    let update_error = |error: std::io::Error| CliError::local(format!("cannot update {}", file.display()), &error);
    let relative = listed.iter().map(|disk| disk.strip_prefix(folder.path()).unwrap_or(disk));
    let text =
        with_disks(&fs::read_to_string(&file).map_err(update_error)?, &relative.collect::<Vec<_>>(), starts_sharing)?;
    let draft = file.with_extension("toml.next");
    drop(fs::remove_file(&draft));
    secret::write(&draft, text.as_bytes())?;
    let result = match FileServerConfig::load(&draft, ringmaster_config::environment_of(ProcessRole::FileServer), &[]) {
        Ok(config) if config.server.data_dirs == listed => Ok(()),
        Ok(_) => Err(CliError::usage(format!("cannot add --disk to {}", file.display()))),
        Err(error) => Err(config_error(&file, &error)),
    };
    if let Err(error) = result {
        drop(fs::remove_file(&draft));
        return Err(error.hint("nothing was changed; set `server.data_dirs` in that file or in the environment"));
    }
    fs::rename(&draft, &file).and_then(|()| local::sync_folder(folder.path())).map_err(update_error)
}

fn requested_disks(args: &ServeArgs) -> Result<Vec<PathBuf>, CliError> {
    let absolute = |disk: &PathBuf| match std::path::absolute(disk) {
        Ok(path) => Ok(path.components().collect()),
        Err(error) => Err(CliError::local(format!("cannot use the disk {}", disk.display()), &error)),
    };
    args.disks.iter().map(absolute).collect()
}

fn check(folder: &ServeFolder, mut all: Vec<PathBuf>, new: &[PathBuf], may_share: bool) -> Result<(), CliError> {
    if let Some(disk) = new.iter().find(|disk| folder.path().starts_with(disk)) {
        return Err(CliError::usage(format!("--disk {} contains {}", disk.display(), folder.path().display()))
            .hint("give the disk a folder of its own"));
    }
    all.extend_from_slice(new);
    match check_folders(&all, may_share).first() {
        Some(error) => Err(CliError::usage(format!("{error:#}")).hint("nothing was changed")),
        None => Ok(()),
    }
}

/// The configuration with `disks` in place of its `data_dir` or `data_dirs`, which may span several lines.
fn with_disks(text: &str, disks: &[&Path], starts_sharing: bool) -> Result<String, CliError> {
    // A JSON array of strings is also a TOML array.
    let list = serde_json::to_string(disks).map_err(|error| CliError::usage(format!("cannot save --disk: {error}")))?;
    let (mut edited, mut is_in_list) = (String::new(), false);
    for line in text.lines() {
        let key = line.split('=').next().unwrap_or_default().trim();
        if matches!(key, "data_dir" | "data_dirs") {
            edited.extend(["data_dirs = ", &list, "\n"]);
            edited.extend(starts_sharing.then_some([ALLOW_SHARED, " = true\n"]).into_iter().flatten());
            is_in_list = key == "data_dirs";
        } else if !(is_in_list || (starts_sharing && key == ALLOW_SHARED)) {
            edited.extend([line, "\n"]);
        }
        is_in_list &= !line.contains(']');
    }
    Ok(edited)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replaces_only_the_disks_in_a_configuration() {
        let disks = [Path::new("files"), Path::new("/mnt/\"b")];
        let expected = "[server]\ndata_dirs = [\"files\",\"/mnt/\\\"b\"]\nzone = \"a\" # mine\n";
        for old in ["data_dir = \"files\"", "data_dirs = [\"files\"]", "data_dirs = [\n  \"files\",\n]"] {
            let text = format!("[server]\n{old}\nzone = \"a\" # mine\n");
            assert_eq!(with_disks(&text, &disks, false).expect(old), expected);
        }
    }
}
