//! Compares pages of objects with a naively sorted and grouped list of all keys.

use super::*;
use crate::terms::Policy;
use crate::{ClusterId, ClusterTime, Command, MemoryStore, Proposal, StampedProposal, WallTime, apply, command};

const ADA: UserId = UserId(1);

/// A tree without files, so it needs no file server. Explicitly created directories are listed as objects.
struct DirectoryTree(MemoryStore);

impl DirectoryTree {
    fn new() -> Self {
        let mut tree = Self(MemoryStore::new());
        let (cluster_id, name) = (ClusterId(1), "objects".to_owned());
        tree.run(command::Bootstrap { cluster_id, name, policy: Policy::default() }.into());
        tree.run(command::Signup { username: "ada".to_owned(), password_hash: "hash".to_owned() }.into());
        tree
    }

    fn run(&mut self, command: Command) {
        let proposal = Proposal::new(command);
        let stamped = StampedProposal { at: ClusterTime(0), wall: WallTime(0), proposal };
        apply(&mut self.0, 1, &stamped).expect("no fault in memory").expect("the command is allowed");
    }

    fn mkdir(&mut self, key: &str) {
        self.run(command::Mkdir { user: ADA, at: at(&format!("b/{key}")), keeps_nothing: false }.into());
    }

    /// Concatenates all pages, each of at most `limit` entries.
    fn list(&self, prefix: &str, delimiter: Option<&str>, after: &str, limit: usize) -> Vec<String> {
        let (prefix, delimiter) = (prefix.to_owned(), delimiter.map(str::to_owned));
        let mut request = ObjectListQuery { prefix, delimiter, after: after.to_owned(), limit };
        let mut found = Vec::new();
        loop {
            let page = objects(&self.0, ADA, &at("b"), &request).expect("no fault").expect("it is ada's");
            assert!(page.objects.len() + page.groups.len() <= limit);
            let mut listed: Vec<String> =
                page.objects.into_iter().map(|object| object.key).chain(page.groups).collect();
            listed.sort_unstable();
            found.extend(listed);
            match page.next {
                Some(next) => request.after = next,
                None => return found,
            }
        }
    }
}

fn at(path: &str) -> PathRef {
    PathRef { owner: None, path: FilePath::parse(path).expect("a path") }
}

fn expected(keys: &[String], prefix: &str, delimiter: Option<&str>, after: &str) -> Vec<String> {
    let mut listed: Vec<String> = Vec::new();
    for key in keys.iter().filter(|key| key.starts_with(prefix) && key.as_str() > after) {
        let end = delimiter.and_then(|text| Some(key[prefix.len()..].find(text)? + prefix.len() + text.len()));
        let text = end.map_or(key.as_str(), |end| &key[..end]);
        if listed.last().is_none_or(|last| last != text) && text > after {
            listed.push(text.to_owned());
        }
    }
    listed
}

#[test]
fn pages_equal_a_sorted_list_of_all_keys() {
    let mut tree = DirectoryTree::new();
    let mut keys = Vec::new();
    let names = ["a", "a-", "a-b", "a.", "a0", "ab", "b", "-"];
    for (number, first) in names.iter().enumerate() {
        for second in names.iter().skip(number % 3).step_by(2) {
            tree.mkdir(&format!("{first}/{second}"));
            keys.push(format!("{first}/{second}/"));
        }
        if number % 2 == 0 {
            tree.mkdir(&format!("{first}/a/a-b/a"));
            keys.push(format!("{first}/a/a-b/a/"));
        }
    }
    for key in ["/", "/a/", "//b/", "a//", "a//a/", "a//b//", ".a/", "a/.a/", "a/0/"] {
        tree.mkdir(stored_key(key).strip_suffix('/').expect("it is a folder"));
        keys.push(key.to_owned());
    }
    keys.sort_unstable();
    keys.dedup();
    let mut texts: Vec<String> = keys.iter().flat_map(|key| [key.clone(), key[..key.len() - 1].to_owned()]).collect();
    texts
        .extend(["", "a", "a/", "a/a", "a-", "a-/", "a//", "/", "a/.", "zz", "a-b/a/a-", "b/a/a-b"].map(str::to_owned));
    for prefix in ["", "a", "a/", "a-", "a/a", "a-b/", "a-b/a/a", "/", "a//", "zz", "a/a/", "a/none/", ".", "a/."] {
        for delimiter in [None, Some("/"), Some("-"), Some("a"), Some("/a"), Some(".")] {
            for after in &texts {
                let expected = expected(&keys, prefix, delimiter, after);
                for limit in [1, 3, 1000] {
                    let found = tree.list(prefix, delimiter, after, limit);
                    assert_eq!(found, expected, "{prefix:?} {delimiter:?} {after:?} {limit}");
                }
            }
        }
    }
}
