//! Deliberate violations. Each rule must find its own, on the right line, and must accept code that only resembles one.

use std::collections::BTreeSet;

use crate::rules;
use crate::source::{SourceFile, Token};

fn file(name: &str, text: &str) -> SourceFile {
    SourceFile::parse(name, text)
}

/// Asserts that there is exactly one finding, at `place`.
#[track_caller]
fn finds(problems: &[String], place: &str) {
    assert!(problems.len() == 1 && problems[0].starts_with(place), "not {place}: {problems:#?}");
}

#[track_caller]
fn passes(problems: &[String]) {
    assert!(problems.is_empty(), "{problems:#?}");
}

fn manifest(dependency: &str) -> String {
    format!("[dependencies]\n{dependency}.workspace = true\n\n[dev-dependencies]\nringmaster-cli.workspace = true\n")
}

#[test]
fn finds_a_dependency_on_a_higher_or_equal_layer() {
    for (name, used) in
        [("domain", "protocol"), ("client", "consensus"), ("fileserver", "directory"), ("api", "harness")]
    {
        finds(&rules::layers(name, &manifest(&format!("ringmaster-{used}"))), &format!("{name}/Cargo.toml:2: "));
    }
    finds(&rules::layers("gossip", ""), "gossip/Cargo.toml: add the crate");
}

#[test]
fn accepts_lower_layers_and_dependencies_of_tests() {
    for (name, used) in [("cli", "ringmaster-api"), ("domain", "ringmaster-types"), ("harness", "ringmaster-client")] {
        passes(&rules::layers(name, &manifest(used)));
    }
}

#[test]
fn finds_a_confined_library_in_another_crate() {
    for (name, used) in [("directory", "openraft"), ("backup", "rocksdb"), ("client", "getrandom"), ("domain", "tokio")]
    {
        finds(&rules::confined(name, &manifest(used)), &format!("{name}/Cargo.toml:2: "));
    }
    passes(&rules::confined("consensus", &manifest("openraft")));
}

#[test]
fn finds_a_cycle_in_a_folder() {
    let cycle = [
        file("client/lib.rs", "mod a; mod b; mod c;"),
        file("client/a.rs", "\nuse super::b::B;"),
        file("client/b.rs", "use crate::c::C;"),
        file("client/c.rs", "\n\nuse super::{a::A};"),
    ];
    let problems = rules::cycles(&cycle);
    assert_eq!(problems.len(), 3, "{problems:#?}");
    assert!(problems[0].contains("client/a.rs:2") && problems[0].contains("client/c.rs:3"), "{problems:#?}");
    passes(&rules::cycles(&cycle[..3]));
}

#[test]
fn finds_a_cycle_across_the_topics_of_the_directory() {
    let mut files = vec![
        file("directory/node.rs", "use crate::health::monitor::Monitor;"),
        file("directory/health/monitor.rs", ""),
        file("directory/health/detection.rs", "use crate::node::App;"),
    ];
    passes(&rules::cycles(&files));
    files[1] = file("directory/health/monitor.rs", "use crate::node::App;");
    assert_eq!(rules::cycles(&files).len(), 2);
}

#[test]
fn finds_an_api_that_bypasses_the_service() {
    for text in [
        "use ringmaster_client::{Calls, blobs::Blobs};",
        "use ringmaster_domain::{Command, FileId};",
        "fn f() { ringmaster_domain::command::Mkdir {} }",
    ] {
        finds(&rules::api_calls_the_service(&[file("api/dav/put.rs", &format!("\n{text}"))]), "api/dav/put.rs:2: ");
    }
    passes(&rules::api_calls_the_service(&[
        file("api/http/write.rs", "use ringmaster_domain::{FileId, query, terms::FileRef};"),
        file("directory/node.rs", "use ringmaster_domain::Command;"),
    ]));
}

#[test]
fn finds_io_in_the_state_machine() {
    for text in
        ["async fn f() {}", "use std::{fmt, fs::File};", "use std::net::SocketAddr;", "fn f() { std::env::var(X); }"]
    {
        finds(&rules::pure_state_machine(&[file("domain/ring.rs", &format!("\n{text}"))]), "domain/ring.rs:2: ");
    }
    passes(&rules::pure_state_machine(&[
        file("domain/ring.rs", "use std::collections::BTreeMap; // not async\nfn net(x: u64) {}"),
        file("domain/ring.rs", "#[cfg(test)]\nmod tests { use std::fs; }"),
        file("domain/tests.rs", "use std::fs;"),
        file("client/lib.rs", "use std::net::SocketAddr;"),
    ]));
}

#[test]
fn finds_a_folder_without_a_description() {
    finds(&rules::descriptions(&[file("api/s3/mod.rs", "mod a;"), file("api/s3/a.rs", "")]), "api/s3/mod.rs:1: ");
    passes(&rules::descriptions(&[file("api/s3/mod.rs", "//! The S3 API.\nmod a;"), file("api/s3/a.rs", "")]));
}

#[test]
fn finds_long_files_and_vague_names() {
    finds(&rules::sizes_and_names(&[file("client/mod.rs", &"\n".repeat(501))]), "client/mod.rs:501: ");
    passes(&rules::sizes_and_names(&[file("client/mod.rs", &"\n".repeat(500))]));
    for name in ["utils", "common", "manager", "helper"] {
        for place in [format!("client/{name}.rs"), format!("client/{name}/mod.rs"), format!("client/{name}/x.rs")] {
            finds(&rules::sizes_and_names(&[file(&place, "")]), &format!("{place}:1: "));
        }
        let inline = format!("\nmod {name} {{}}");
        finds(&rules::sizes_and_names(&[file("client/mod.rs", &inline)]), "client/mod.rs:2: ");
    }
}

#[test]
fn finds_machine_specific_paths() {
    for folder in rules::machine_folders() {
        finds(&rules::machine_paths("scripts/x", &format!("a\ncd {folder}main")), "scripts/x:2: ");
    }
    passes(&rules::machine_paths("README.md", "a/root.rs, the network/ and /home/ann"));
}

#[test]
fn reads_paths_and_skips_comments_and_literals() {
    let text = r##"
        //! crate::comment::x and /* not */ "here"
        use crate::{alpha::One, beta::{self, two::Three}};
        use super::gamma::*;
        fn f<'a>(c: char) -> &'a str { let _ = ('"', b'\'', r#"crate::raw::x"#); crate::delta::f(); "crate::text::x" }
        #[cfg(test)]
        mod tests { use super::super::epsilon::x; }
        fn g() { self::zeta(); std::io::Error::other::<super::Eta>() }
    "##;
    let file = SourceFile::parse("domain/inner.rs", text);
    let paths: BTreeSet<(String, usize)> = file.paths().iter().map(|used| (used.path.join("::"), used.line)).collect();
    let expected = [
        ("domain::alpha::One", 3),
        ("domain::beta", 3),
        ("domain::beta::two::Three", 3),
        ("domain::delta::f", 5),
        ("domain::Eta", 8),
        ("domain::gamma", 4),
        ("domain::inner::zeta", 8),
    ];
    assert_eq!(paths, expected.iter().map(|(path, line)| ((*path).to_owned(), *line)).collect());
    assert_eq!(file.lines_with("char"), [5]);
    assert!(file.lines_with("raw").is_empty() && file.lines_with("comment").is_empty());
    assert!(file.tokens.contains(&Token::Word("Three".into())));
}
