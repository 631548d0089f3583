//! Installs the npm and PyPI packages that tests use into the build folder. A file beside the tests pins their
//! versions, and they are reinstalled only when that file changes.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Installs the packages in `tests/FOLDER/package-lock.json` and returns the parent of their `node_modules`.
///
/// # Errors
/// Returns the error output of `npm` if the installation fails.
pub fn from_npm(folder: &str) -> Result<PathBuf, String> {
    fetch(folder, "package-lock.json", |home, from| {
        fs::copy(from.join("package.json"), home.join("package.json")).map_err(|error| error.to_string())?;
        run(Command::new("npm").args(["ci", "--ignore-scripts", "--no-audit", "--no-fund"]).current_dir(home))
    })
}

/// Installs the packages in `tests/FOLDER/requirements.txt` and returns the folder for `PYTHONPATH`. Programs are in
/// its `bin`.
///
/// # Errors
/// Returns the error output of `pip` if the installation fails.
pub fn from_pypi(folder: &str) -> Result<PathBuf, String> {
    fetch(folder, "requirements.txt", |home, _| {
        let options = ["-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--upgrade", "--target", "."];
        run(Command::new("/usr/bin/python3").args(options).args(["-r", "requirements.txt"]).current_dir(home))
    })
}

fn fetch(folder: &str, list: &str, fetch: impl Fn(&Path, &Path) -> Result<(), String>) -> Result<PathBuf, String> {
    let from = crate::repository().join("tests").join(folder);
    let home = crate::build_folder().with_file_name("tmp").join(folder).join(list.replace('.', "-"));
    let text = |error: std::io::Error| error.to_string();
    fs::create_dir_all(&home).map_err(text)?;
    // Tests run in separate processes, and only one of them may install into this folder.
    let lock = fs::File::create(home.join(".lock")).map_err(text)?;
    lock.lock().map_err(text)?;
    let wanted = fs::read(from.join(list)).map_err(text)?;
    let mark = home.join(".fetched");
    if fs::read(&mark).ok().as_ref() != Some(&wanted) {
        fs::write(home.join(list), &wanted).map_err(text)?;
        fetch(&home, &from)?;
        fs::write(&mark, wanted).map_err(text)?;
    }
    Ok(home)
}

fn run(command: &mut Command) -> Result<(), String> {
    let output = command.output().map_err(|error| error.to_string())?;
    if output.status.success() { Ok(()) } else { Err(String::from_utf8_lossy(&output.stderr).into_owned()) }
}
