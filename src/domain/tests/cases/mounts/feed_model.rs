//! Replaying the feed reproduces the tree.

use std::collections::BTreeMap;

use ringmaster_domain::attributes::VersionAttributes;
use ringmaster_domain::rows::{EventKind, FeedEvent};
use ringmaster_domain::terms::ReplaceConditions;
use ringmaster_domain::{FileId, Version};

use super::feed::Watcher;
use super::*;

type Tree = BTreeMap<Vec<String>, (FileId, Version)>;

fn list(cluster: &Cluster, path: Vec<String>, inode: &Inode) -> Tree {
    let page = query::inodes(&cluster.store, ADA, inode.file_id, "", 100).expect("no fault").unwrap_or_default();
    let below = |child: &Inode| list(cluster, path.iter().chain([&child.name]).cloned().collect(), child);
    let mut tree: Tree = page.inodes.iter().flat_map(below).collect();
    tree.insert(path, (inode.file_id, inode.posix.version));
    tree
}

/// Applies an event, which must be possible at this point.
fn replay(tree: &mut Tree, event: &FeedEvent) {
    let to = event.place.path.components();
    let from = event.from.as_ref().map_or(to, |from| from.path.components());
    assert_eq!(
        tree.get(from).map(|known| known.0),
        (event.kind != EventKind::Created).then_some(event.file_id),
        "{event:?}"
    );
    let subtree: Tree;
    (subtree, *tree) = std::mem::take(tree).into_iter().partition(|(path, _)| path.starts_with(from));
    if event.kind != EventKind::Deleted {
        assert!(!tree.contains_key(to), "{event:?}");
        assert_eq!(tree.get(&to[..to.len() - 1]).map(|parent| &parent.0), event.place.above.last(), "{event:?}");
        tree.extend(subtree.into_iter().map(|(path, known)| ([to, &path[from.len()..]].concat(), known)));
        tree.insert(to.to_vec(), (event.file_id, event.file.as_ref().map_or(Version(0), |file| file.version)));
    }
}

fn random_command(cluster: &mut Cluster, random: &mut Random) -> Command {
    let [path, other] = [(); 2].map(|()| {
        let top = random.choose(&["/a", "/b"]).to_owned();
        (0..=random.below(3)).fold(top, |path, _| path + random.choose(&["/x", "/y"]))
    });
    let has_parents = [&path, &other].iter().all(|path| cluster.is_live(&path[..path.len() - 2]));
    let (replace, flag) = (Some(ReplaceConditions::default()), random.below(2) == 0);
    match random.below(16) {
        0 => command::Mkdir { user: ADA, at: at(&path), keeps_nothing: false }.into(),
        1 | 2 => delete(&path, flag).into(),
        3..=5 => command::Move {
            replace,
            replace_directory: true,
            as_version: flag,
            ..command::Move::new(ADA, file(&path), at(&other))
        }
        .into(),
        6 => command::CopyFile {
            replace,
            replace_directory: true,
            ..command::CopyFile::new(ADA, file(&path), at(&other))
        }
        .into(),
        7 => patch(&path, cluster.overwrite(1, 1)).into(),
        8 if has_parents => cluster.rename(&path, &other).into(),
        9 if has_parents => cluster.unlink(&path, flag).into(),
        10 if has_parents => cluster.make_inode(&path, InodeKind::File).into(),
        11 => {
            let newest = cluster.all_versions("/b").into_iter().find(|(key, ..)| format!("/b/{key}") == path);
            delete_object(&path, newest.filter(|_| flag).map(|found| found.1)).into()
        }
        12 => command::RestoreTrashed { user: ADA, file_id: FileId(random.below(40)), to: None }.into(),
        13 => command::Reap { limit: 5, ..Default::default() }.into(),
        _ => cluster.object(&path, 5, VersionAttributes::default()).into(),
    }
}

#[test]
fn replaying_the_feed_reproduces_the_tree() {
    for seed in 0..40 {
        let (mut cluster, mut random) = (with_bucket(ADA, vec![ENABLED]), Random(seed));
        let mut watcher = Watcher::new(&mut cluster, ADA, "/");
        let mut tree = list(&cluster, Vec::new(), &cluster.inode("/"));
        for _ in 0..250 {
            let command = random_command(&mut cluster, &mut random);
            cluster.run(command.clone()).ok();
            let actual = list(&cluster, Vec::new(), &cluster.inode("/"));
            for event in watcher.events(&cluster) {
                replay(&mut tree, &event);
                // A directory returns from the trash in one event, so a consumer lists it.
                if matches!(&command, Command::RestoreTrashed(restore) if restore.file_id == event.file_id) {
                    tree.extend(
                        actual.clone().into_iter().filter(|(path, _)| path.starts_with(event.place.path.components())),
                    );
                }
            }
            assert_eq!(tree, actual, "seed {seed}: {command:?}");
        }
        // Until a purged directory is reaped, `check` reports its deleted names as being outside their bucket.
        let reap = Command::from(command::Reap { limit: 1000, ..Default::default() });
        while matches!(cluster.must(reap.clone()), Outcome::Progress { more: true, .. }) {}
        assert_eq!(watcher.events(&cluster), []);
        cluster.assert_consistent();
    }
}
