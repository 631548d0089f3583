//! Checks the selection of tests in `.config/nextest.toml`, where a filter that matches nothing is no error, and checks
//! that the gate has a process test for every feature in the manual.

use std::collections::BTreeSet;
use std::fs;

use crate::{assert_no_problems, root, source};

const NEXTEST: &str = ".config/nextest.toml";
const FEATURES: &str = "tests/structure/features.txt";
/// The test programs of which the gate runs only the tests that it names.
const PARTLY_SELECTED: [&str; 5] = ["cluster", "failover", "mount", "safety", "web"];
/// Each row of the table with this header counts as a feature.
const SPECIAL_FILES_HEADER: &str = "| Local entry |";

/// One test of a test program, or a module with all its tests if `name` ends in `::`.
struct TestSelector<'a> {
    binary: &'a str,
    name: &'a str,
}

impl TestSelector<'_> {
    fn includes(&self, other: &TestSelector<'_>) -> bool {
        self.binary == other.binary
            && (self.name == other.name || self.name.ends_with("::") && other.name.starts_with(self.name))
    }

    fn exists(&self) -> bool {
        let folder = match self.binary {
            "seeds" => "src/simulation/tests".to_owned(),
            binary => format!("tests/{binary}"),
        };
        let (module, function) = self.name.rsplit_once("::").unwrap_or(("main", self.name));
        let path = root().join(folder).join(module.replace("::", "/"));
        let text = fs::read_to_string(path.with_extension("rs")).or_else(|_| fs::read_to_string(path.join("mod.rs")));
        text.is_ok_and(|text| function.is_empty() || defines_test(&text, function))
    }
}

/// Whether a source file has a test of this name that is not ignored.
fn defines_test(text: &str, name: &str) -> bool {
    let is_function = text.match_indices(&format!("fn {name}()")).any(|(start, _)| {
        let attributes = text[..start].rsplit("\n\n").next().unwrap_or_default();
        (attributes.contains("#[test]") || attributes.contains("#[tokio::test")) && !attributes.contains("#[ignore")
    });
    // These macros define one test for each argument.
    let calls = ["\nscripts!(", "\nscenarios!("].into_iter().flat_map(|call| text.split(call).skip(1));
    let mut arguments = calls.filter_map(|rest| rest.split_once(')')).flat_map(|(list, _)| list.split(','));
    is_function || arguments.any(|argument| argument.trim() == name)
}

/// Each `test(…)` in nextest filters, with the `binary(…)` that precedes it. Any form but the two exact ones is an
/// error.
fn selectors(filters: &str) -> Result<Vec<TestSelector<'_>>, String> {
    let (mut binary, mut found) = ("", Vec::new());
    for word in filters.lines().filter(|line| !line.starts_with('#')).flat_map(str::split_whitespace) {
        let word = word.trim_matches(['(', ')', '"']);
        if let Some(name) = word.strip_prefix("binary(") {
            binary = name.trim_start_matches('=');
            if !(TestSelector { binary, name: "" }).exists() {
                return Err(format!("there is no test program {binary}"));
            }
        } else if let Some((_, pattern)) = word.split_once("test(") {
            let module = pattern.strip_prefix("/^").and_then(|rest| rest.strip_suffix('/'));
            let test = pattern.strip_prefix('=').filter(|name| !name.ends_with("::"));
            let name = test.or(module.filter(|name| name.ends_with("::")));
            let name = name.ok_or_else(|| format!("write {word}) as test(=MODULE::FUNCTION) or test(/^MODULE::/)"))?;
            found.push(TestSelector { binary, name });
        }
    }
    Ok(found)
}

fn missing_tests(tests: &[TestSelector<'_>]) -> Vec<String> {
    let missing = tests.iter().filter(|test| !test.exists());
    missing.map(|test| format!("{} has no {}: update {NEXTEST} and {FEATURES}", test.binary, test.name)).collect()
}

/// Compares a page of the manual with its lines in the list of features.
fn feature_problems(page: &str, entries: &str, gate: &[TestSelector<'_>]) -> Vec<String> {
    let rows = page.lines().skip_while(|line| !line.starts_with(SPECIAL_FILES_HEADER)).skip(2);
    let rows = rows.map_while(|row| row.split('|').nth(1)).map(str::trim);
    let features: BTreeSet<&str> = page.lines().filter_map(|line| line.strip_prefix("## ")).chain(rows).collect();
    let (mut listed, mut problems) = (BTreeSet::new(), Vec::new());
    for line in entries.lines().filter(|line| !line.is_empty()) {
        let (feature, tests) = line.split_once(" = ").unwrap_or((line, ""));
        listed.insert(feature);
        if feature != "*" && !features.contains(feature) {
            problems.push(format!("\"{feature}\" is no longer on the page"));
        }
        if tests.starts_with("no feature: ") {
            continue;
        }
        let tests = tests.split(", ").map(|test| test.split_once(' ').unwrap_or(("", test)));
        let tests: Vec<_> = tests.map(|(binary, name)| TestSelector { binary, name }).collect();
        problems.extend(missing_tests(&tests));
        // For the other programs, the gate names the tests that it leaves out.
        let is_in_gate = |test: &TestSelector<'_>| {
            gate.iter().any(|selector| selector.includes(test)) == PARTLY_SELECTED.contains(&test.binary)
        };
        if !tests.iter().any(is_in_gate) {
            problems.push(format!("the gate runs no test of \"{feature}\": add one to {NEXTEST}"));
        }
    }
    if listed.is_empty() {
        problems.push(format!("add the page to {FEATURES}"));
    } else if !listed.contains("*") {
        problems.extend(features.difference(&listed).map(|feature| format!("add \"{feature}\" to {FEATURES}")));
    }
    problems
}

fn read(name: &str) -> String {
    fs::read_to_string(root().join(name)).unwrap_or_else(|error| panic!("{name}: {error}"))
}

/// The text between the line `[name]` and the next such line. Empty if there is none.
fn section<'a>(text: &'a str, name: &str) -> &'a str {
    text.split("\n[").find_map(|section| section.strip_prefix(name)?.strip_prefix("]\n")).unwrap_or_default()
}

#[test]
fn nextest_filters_name_existing_tests_exactly() {
    assert_no_problems(&missing_tests(&selectors(&read(NEXTEST)).expect(NEXTEST)));
}

#[test]
fn every_feature_in_the_manual_has_a_process_test_in_the_gate() {
    let (config, features) = (read(NEXTEST), read(FEATURES));
    let gate = selectors(section(&config, "profile.gate")).expect(NEXTEST);
    let files = ["docs/use", "docs/operate"].map(|folder| source::files_below(&root().join(folder))).concat();
    let pages = files.iter().filter(|path| path.extension().is_some_and(|extension| extension == "md"));
    let mut pages: BTreeSet<&str> = pages.filter_map(|path| path.strip_prefix(root()).ok()?.to_str()).collect();
    pages.extend(features.lines().filter_map(|line| line.strip_prefix('[')?.strip_suffix(']')));
    let mut problems = Vec::new();
    for page in pages {
        let found = feature_problems(&read(page), section(&features, page), &gate);
        problems.extend(found.iter().map(|problem| format!("{page}: {problem}")));
    }
    assert_no_problems(&problems);
}

#[test]
fn rejects_prefixes_and_missing_tests() {
    for filter in ["test(/^s3::every/)", "test(s3)", "test(=s3::)", "binary(=absent)"] {
        assert!(selectors(filter).is_err(), "{filter}");
    }
    let filter = "binary(=cluster) and (test(/^s3::/) or test(/^absent::/) or test(=s3::absent) or test(/^(s3|x)::/))";
    assert_eq!(missing_tests(&selectors(filter).unwrap()).len(), 3);
    let text = "#[test]\nfn one() {}\n\nfn helper() {}\n\n#[test]\n#[ignore]\nfn ignored() {}\n\nscripts!(two, three);";
    assert!(["one", "three"].iter().all(|name| defines_test(text, name)));
    assert!(!["on", "helper", "ignored"].iter().any(|name| defines_test(text, name)));
}

#[test]
fn rejects_features_without_a_test_in_the_gate() {
    let gate = selectors("binary(=cluster) and test(/^s3::/)").unwrap();
    let problems = |entries: &str| feature_problems("## One\n## Two\n", entries, &gate).join("\n");
    assert_eq!(problems("One = cluster s3::\nTwo = no feature: links"), "");
    assert!(problems("").contains("add the page"));
    assert!(problems("One = cluster s3::").contains("add \"Two\""));
    assert!(problems("* = cluster tls::").contains("the gate runs no test"));
    assert!(problems("Three = cluster s3::").contains("no longer on the page"));
}
