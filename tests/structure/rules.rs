//! The rules. Each returns its findings, which name the file, the line and the remedy.

use std::collections::{BTreeMap, BTreeSet};

use crate::source::{PathUse, SourceFile};

/// The layers of `docs/develop/architecture.md`, lowest first. Cargo rejects cycles, but not a client that depends on a
/// server.
const LAYERS: &[&[&str]] = &[
    &["types", "telemetry"],
    &["platform", "domain"],
    &["rocks"],
    &["legacy"],
    &["protocol", "config", "backup"],
    &["trust"],
    &["client", "listener", "import"],
    &["consensus", "mount"],
    &["directory", "fileserver"],
    &["api"],
    &["cli"],
];

/// Crates that only tests depend on.
const TEST_SUPPORT: &[&str] = &["testkit", "harness", "history", "simulation"];

/// A dependency, the crates that may have it, and why no other may.
const CONFINED: &[(&str, &[&str], &str)] = &[
    ("openraft", &["consensus"], "its API is unstable: use ConsensusHandle"),
    (
        "rocksdb",
        &["rocks", "legacy", "consensus", "fileserver"],
        "storage stays behind the Store trait and the blob store",
    ),
    ("ringmaster-consensus", &["directory", "cli", "simulation"], "call the directory's service"),
    ("fuser", &["mount"], "its API changes with every release: use ringmaster-mount"),
    ("getrandom", &["platform"], "use the clock, which a simulation can replace"),
    ("rand", &["platform"], "use the clock, which a simulation can replace"),
    ("uuid", &["platform"], "use the clock, which a simulation can replace"),
];

/// The crates of the state machine, in which every replica must compute the same bytes.
const PURE: &[&str] = &["types", "domain"];
const PURE_DEPENDENCIES: &[&str] = &["ringmaster-types", "base64", "hex", "prost", "serde", "sha2"];
const IMPURE_MODULES: &[&str] = &["env", "fs", "io", "net", "process", "thread"];

/// Items in the layers below the directory's service. An API that used them would bypass the service's rules.
const BELOW_THE_SERVICE: &[(&str, &[&str])] = &[
    ("ringmaster_client", &["blobs"]),
    ("ringmaster_domain", &["Command", "command", "Proposal", "ReadStore", "apply"]),
];

/// The folders of this crate group modules by topic, not by layer: the shared `Node` holds state from each of them. Its
/// modules must have no cycle, whichever folders they are in.
const GROUPED_BY_TOPIC: &str = "directory";

const MAX_LINES: usize = 500;

/// Names that do not say what a module is for.
const VAGUE_NAMES: &[&str] = &["utils", "util", "common", "manager", "helper", "helpers", "misc"];

/// The names in the `[dependencies]` of a manifest, with their lines.
fn dependencies(manifest: &str) -> impl Iterator<Item = (&str, usize)> {
    let mut in_section = false;
    manifest.lines().zip(1..).filter_map(move |(line, number)| {
        if line.starts_with('[') {
            in_section = line == "[dependencies]" || line.ends_with(".dependencies]");
            return None;
        }
        let name = line.split(['.', ' ', '=']).next()?;
        (in_section && !name.is_empty() && !name.starts_with('#')).then_some((name, number))
    })
}

pub(crate) fn layers(name: &str, manifest: &str) -> Vec<String> {
    let layer = |name: &str| LAYERS.iter().position(|layer| layer.contains(&name));
    let Some(own) = layer(name) else {
        let problem = format!("{name}/Cargo.toml: add the crate to a layer, here and in docs/develop/architecture.md");
        return if TEST_SUPPORT.contains(&name) { Vec::new() } else { vec![problem] };
    };
    dependencies(manifest)
        .filter(|(used, _)| used.strip_prefix("ringmaster-").is_some_and(|used| layer(used).is_none_or(|it| it >= own)))
        .map(|(used, line)| format!("{name}/Cargo.toml:{line}: `{used}` is not in a lower layer"))
        .collect()
}

pub(crate) fn confined(name: &str, manifest: &str) -> Vec<String> {
    let check = |(used, line): (&str, usize)| {
        if PURE.contains(&name) && !PURE_DEPENDENCIES.contains(&used) {
            return Some(format!("{name}/Cargo.toml:{line}: `{used}` is not known to be pure and synchronous"));
        }
        let (_, allowed, why) = CONFINED.iter().find(|(it, allowed, _)| *it == used && !allowed.contains(&name))?;
        Some(format!("{name}/Cargo.toml:{line}: `{used}` belongs to {}: {why}", allowed.join(", ")))
    };
    dependencies(manifest).filter_map(check).collect()
}

/// Finds cycles among the children of each folder. A child may use what its parent defines.
pub(crate) fn cycles(files: &[SourceFile]) -> Vec<String> {
    let mut folders: BTreeSet<&[String]> = BTreeSet::new();
    for file in files {
        folders.extend((0..file.module.len()).map(|depth| &file.module[..depth]));
    }
    let modules: BTreeSet<&[String]> = files.iter().map(|file| file.module.as_slice()).collect();
    let is_module = |path: &[String]| modules.contains(path) || folders.contains(path);
    let is_topic = |path: &[String]| path.len() == 2 && path[0] == GROUPED_BY_TOPIC && folders.contains(path);
    // The child of the folder `path[..depth]` that `path` leads into.
    let child = |path: &[String], depth: usize| {
        let end = depth + if is_topic(path.get(..=depth)?) { 2 } else { 1 };
        is_module(path.get(..end)?).then(|| path[depth..end].join("::"))
    };
    let mut uses: BTreeMap<&[String], Graph> = BTreeMap::new();
    for file in files.iter().filter(|file| !file.is_test()) {
        for used in file.paths() {
            for depth in (1..file.module.len()).filter(|depth| used.path.starts_with(&file.module[..*depth])) {
                let Some((from, to)) = child(&file.module, depth).zip(child(&used.path, depth)) else { continue };
                if from != to {
                    let edges = uses.entry(&file.module[..depth]).or_default().entry(from).or_default();
                    edges.entry(to).or_insert_with(|| format!("{}:{}", file.name, used.line));
                }
            }
        }
    }
    let mut problems = Vec::new();
    for (folder, children) in &uses {
        for start in children.keys() {
            let mut trail = Vec::new();
            if reaches(children, start, start, &mut trail, &mut BTreeSet::new()) {
                let trail = trail.join(", which uses ");
                problems.push(format!("{}: `{start}` uses {trail}: break this cycle", folder.join("::")));
            }
        }
    }
    problems
}

/// For each module, the modules that it uses and one place where it does.
type Graph = BTreeMap<String, BTreeMap<String, String>>;

fn reaches(uses: &Graph, from: &str, target: &str, trail: &mut Vec<String>, seen: &mut BTreeSet<String>) -> bool {
    for (next, place) in uses.get(from).into_iter().flatten() {
        trail.push(format!("`{next}` ({place})"));
        if next == target || (seen.insert(next.clone()) && reaches(uses, next, target, trail, seen)) {
            return true;
        }
        trail.pop();
    }
    false
}

/// The files of some crates, without their tests.
fn product<'a>(files: &'a [SourceFile], crates: &'a [&str]) -> impl Iterator<Item = &'a SourceFile> {
    files.iter().filter(|file| !file.is_test() && file.module.first().is_some_and(|own| crates.contains(&own.as_str())))
}

/// The paths in `file` that lead into one of the named items of another crate.
fn uses_of(file: &SourceFile, other: &str, items: &[&str]) -> Vec<PathUse> {
    let mut used = file.paths_into(other);
    used.retain(|used| used.path.get(1).is_some_and(|item| items.contains(&item.as_str())));
    used
}

pub(crate) fn api_calls_the_service(files: &[SourceFile]) -> Vec<String> {
    let mut problems = Vec::new();
    for file in product(files, &["api"]) {
        for PathUse { path, line } in BELOW_THE_SERVICE.iter().flat_map(|(other, items)| uses_of(file, other, items)) {
            problems.push(format!(
                "{}:{line}: `{}`: call directory::service, or add to it",
                file.name,
                path.join("::")
            ));
        }
    }
    problems
}

pub(crate) fn pure_state_machine(files: &[SourceFile]) -> Vec<String> {
    let mut problems = Vec::new();
    for file in product(files, PURE) {
        let modules = uses_of(file, "std", IMPURE_MODULES).into_iter().map(|used| used.line);
        for line in modules.chain(file.lines_with("async")) {
            problems.push(format!("{}:{line}: the state machine is synchronous and does no I/O", file.name));
        }
    }
    problems
}

pub(crate) fn sizes_and_names(files: &[SourceFile]) -> Vec<String> {
    let mut problems = Vec::new();
    for file in files {
        if file.lines > MAX_LINES {
            problems
                .push(format!("{}:{}: more than {MAX_LINES} lines: split it by responsibility", file.name, file.lines));
        }
        let names = file.module.iter().map(|name| (name.as_str(), 1)).chain(file.inline_modules());
        for (name, line) in names.filter(|(name, _)| VAGUE_NAMES.contains(name)) {
            problems.push(format!("{}:{line}: `{name}` is vague: name the module after what it does", file.name));
        }
    }
    problems
}

pub(crate) fn descriptions(files: &[SourceFile]) -> Vec<String> {
    let is_folder = |file: &SourceFile| {
        files.iter().any(|other| other.module.len() > file.module.len() && other.module.starts_with(&file.module))
    };
    let missing = files.iter().filter(|file| !file.has_description && !file.is_test() && is_folder(file));
    missing.map(|file| format!("{}:1: start with a `//!` comment that says what this is for", file.name)).collect()
}

/// Machine-specific path prefixes, assembled at run time so that this file does not contain them.
pub(crate) fn machine_folders() -> [String; 2] {
    ["root", "work"].map(|name| format!("/{name}/"))
}

pub(crate) fn machine_paths(name: &str, text: &str) -> Vec<String> {
    let folders = machine_folders();
    let lines = text.lines().zip(1..).filter(|(line, _)| folders.iter().any(|folder| line.contains(folder)));
    lines
        .map(|(_, number)| format!("{name}:{number}: a path of one machine: make it relative, or ask the environment"))
        .collect()
}
