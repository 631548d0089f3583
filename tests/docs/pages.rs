//! Checks that the documentation matches the code and has no broken links.

use std::path::Path;

use ringmaster::config::{DirectoryConfig, FileServerConfig, reference};
use ringmaster::domain::plant::Plant;

/// The text of a file, by its path relative to the repository.
pub(crate) fn page(name: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(name);
    std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// The files below `folder` whose names end in `suffix`, as paths relative to the repository.
pub(crate) fn files(folder: &str, suffix: &str) -> Vec<String> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut found = Vec::new();
    for entry in std::fs::read_dir(root.join(folder)).expect("the folder exists") {
        let name = format!("{folder}/{}", entry.expect("the folder is readable").file_name().to_string_lossy());
        if root.join(&name).is_dir() {
            found.extend(files(&name, suffix));
        } else if name.ends_with(suffix) {
            found.push(name);
        }
    }
    found
}

/// The README, the changelog and every page below `docs/`.
pub(crate) fn pages() -> Vec<String> {
    let mut pages = files("docs", ".md");
    pages.extend(["README.md".to_owned(), "CHANGELOG.md".to_owned()]);
    pages
}

#[test]
fn reference_lists_exactly_the_configuration_keys() {
    let page = page("docs/operate/configuration.md");
    let (_, rest) = page.split_once("<!-- configuration: begin -->\n").expect("the page has the reference's beginning");
    let (listed, _) = rest.split_once("<!-- configuration: end -->").expect("the page has the reference's end");
    assert!(listed == reference(), "put this between the page's two marks:\n\n{}", reference());
}

/// The anchor that GitHub generates for a heading.
fn anchor(heading: &str) -> String {
    let kept = heading.trim().chars().filter(|c| c.is_alphanumeric() || matches!(c, ' ' | '-' | '_'));
    kept.collect::<String>().to_lowercase().replace(' ', "-")
}

#[test]
fn all_links_resolve() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut wrong = Vec::new();
    for name in pages() {
        let text = page(&name);
        let targets = text.split("](").skip(1).filter_map(|rest| rest.split_once(')')).map(|(target, _)| target);
        for target in targets.filter(|target| !target.contains("://")) {
            let (file, heading) = target.split_once('#').unwrap_or((target, ""));
            let path = match file {
                "" => root.join(&name),
                file => root.join(&name).parent().expect("a page is in a folder").join(file),
            };
            let there = match std::fs::read_to_string(&path) {
                Ok(text) if !heading.is_empty() => {
                    text.lines().any(|line| line.starts_with('#') && anchor(line.trim_start_matches('#')) == heading)
                }
                _ => path.exists(),
            };
            if !there {
                wrong.push(format!("{name} leads to {target}, which is not there"));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn local_cluster_configurations_load() {
    let local = Path::new(env!("CARGO_MANIFEST_DIR")).join("cluster/local");
    let mut members = None;
    for id in 1..=3 {
        let config = DirectoryConfig::load(&local.join(format!("directory-{id}.toml")), Vec::new(), &[])
            .unwrap_or_else(|error| panic!("directory-{id}: {error}"));
        assert_eq!(config.node.id, id);
        let first = members.get_or_insert_with(|| config.cluster.members.clone());
        assert_eq!(*first, config.cluster.members, "every node lists the same members");
    }
    let urls: Vec<_> = members.into_iter().flatten().map(|member| member.peer).collect();
    for id in 1..=4 {
        let config = FileServerConfig::load(&local.join(format!("fileserver-{id}.toml")), Vec::new(), &[])
            .unwrap_or_else(|error| panic!("fileserver-{id}: {error}"));
        assert_eq!(config.cluster.directory, urls, "every file server knows all directory nodes");
    }
}

#[test]
fn the_examples_for_systemd_load() {
    let examples = Path::new(env!("CARGO_MANIFEST_DIR")).join("cluster/systemd");
    let directory = DirectoryConfig::load(&examples.join("directory.toml"), Vec::new(), &[]).expect("it is right");
    let server = FileServerConfig::load(&examples.join("fileserver.toml"), Vec::new(), &[]).expect("it is right");
    let members: Vec<_> = directory.cluster.members.into_iter().map(|member| member.peer).collect();
    assert_eq!(server.cluster.directory, members);
}

#[test]
fn every_dependency_is_justified() {
    let manifest = page("Cargo.toml");
    let reasons = page("docs/develop/dependencies.md");
    let mut in_dependencies = false;
    let mut undocumented = Vec::new();
    for line in manifest.lines() {
        if line.starts_with('[') {
            in_dependencies = line == "[workspace.dependencies]";
        } else if let Some((name, _)) = line.split_once(" =").filter(|_| in_dependencies && !line.contains("path =")) {
            let named = reasons.lines().filter(|row| row.starts_with("| ")).any(|row| {
                let first = row.trim_start_matches("| ").split('|').next().unwrap_or_default();
                first.split([',', ' ']).any(|word| word == name)
            });
            if !named {
                undocumented.push(name);
            }
        }
    }
    assert!(
        undocumented.is_empty(),
        "docs/develop/dependencies.md does not say why these are there: {}",
        undocumented.join(", ")
    );
}

#[test]
fn every_injected_bug_is_injected_and_names_its_test() {
    let rows = page("docs/develop/testing.md");
    let sources = ["tests", "src"].into_iter().flat_map(|folder| files(folder, ".rs"));
    let tests: String = sources
        .filter(|name| name.contains("tests/") && !name.starts_with("tests/compat/"))
        .map(|name| page(&name))
        .collect();
    for bug in Plant::all() {
        let mut cells = rows.lines().filter_map(|line| line.strip_prefix("| ")?.split_once(" | "));
        let row = cells.find(|(bugs, _)| bugs.contains(&format!("`{bug}`")));
        let (_, test) = row.unwrap_or_else(|| panic!("docs/develop/testing.md has no row for the bug {bug}"));
        // `documented_paths_and_functions_exist` checks that the function exists.
        let is_function = |quoted: &str| quoted.contains("tests/") && quoted.contains(".rs::");
        assert!(test.split('`').any(is_function), "the row for {bug} names no test function: {test}");
        let is_injected = tests.contains(&format!("::{bug:?},")) || tests.contains(&format!("PLANT\", \"{bug}\""));
        assert!(is_injected, "no test injects the bug {bug}");
    }
}

#[test]
fn documented_paths_and_functions_exist() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut wrong = Vec::new();
    for name in pages() {
        let text = page(&name);
        for quoted in text.split('`').skip(1).step_by(2) {
            let (path, function) = quoted.split_once("::").unwrap_or((quoted, ""));
            let path = path.split(' ').next().unwrap_or_default();
            let ours = ["tests/", "src/", "scripts/", "benches/", "docs/"].iter().any(|start| path.starts_with(start));
            if !ours {
                continue;
            }
            match std::fs::read_to_string(root.join(path)) {
                Ok(source) if function.is_empty() || source.contains(&format!("fn {function}(")) => {}
                _ if function.is_empty() && root.join(path).is_dir() => {}
                _ => wrong.push(format!("{name} names `{quoted}`, which is not there")),
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
