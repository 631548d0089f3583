//! `cargo test -p ringmaster-domain --test work_limits -- --ignored --nocapture`
//!
//! It reports the least CPU time of three runs over a store in memory, and needs Linux.

#![allow(clippy::print_stdout, reason = "the figures are the result")]

use std::collections::BTreeMap;
use std::time::Duration;

use ringmaster_domain::iam::{Action, ConditionContext};
use ringmaster_domain::posix::ChildRef;
use ringmaster_domain::rows::PolicyStatement;
use ringmaster_domain::terms::{FileRef, Policy, ReplaceConditions};
use ringmaster_domain::{
    AccessKey, Command, FileId, Permission, Permit, Proposal, Schema, StampedProposal, StoreOverlay, Version, WallTime,
    apply, command, query,
};

use crate::cluster::{ADA, BOB, Cluster, at, file};
use crate::fixture::{adas, deep, deny, deny_if, named, pattern, renewal, shared_lock, slow_search, write_share};

const COMMAND_MS: u64 = 50;
const PAGE_MS: u64 = 250;

fn cpu_time() -> Duration {
    // The kernel updates the figure when the thread leaves the processor.
    std::thread::sleep(Duration::from_micros(100));
    let fields = std::fs::read_to_string("/proc/thread-self/schedstat").expect("this is Linux");
    Duration::from_nanos(fields.split(' ').next().and_then(|field| field.parse().ok()).expect("nanoseconds"))
}

/// By limit and name: the longest time under any policy, and its outcome.
#[derive(Default)]
struct Results(BTreeMap<(u64, &'static str), (Duration, String)>);

impl Results {
    fn measure<T>(&mut self, limit: u64, name: &'static str, run: impl Fn() -> query::QueryResult<T>) {
        let timed = |_| {
            let start = cpu_time();
            let refusal = run().expect("no fault").err();
            (cpu_time() - start, refusal.map_or_else(|| "ok".to_owned(), |it| format!("{:?}", it.kind)))
        };
        let (best, worst) = ((0..3).map(timed).min().expect("three runs"), self.0.entry((limit, name)).or_default());
        *worst = best.max(worst.clone());
    }
}

/// Each policy uses the whole search limit, and fills the rest of its 20 KiB with the patterns that are slowest to
/// decode or to compare. None denies anything, so every statement is evaluated.
fn policies() -> Vec<Vec<PolicyStatement>> {
    let searches = [deny(&slow_search()), deny_if("s3:prefix", vec![pattern(&slow_search())])];
    let fillers = [
        deny(&"#?".repeat(9800)),
        deny_if("aws:username", vec![pattern("#"); 4900]),
        PolicyStatement { actions: vec![pattern("*???w*"); 1600], ..deny("#") },
    ];
    searches.iter().flat_map(|search| fillers.iter().map(move |filler| vec![search.clone(), filler.clone()])).collect()
}

fn id_of(cluster: &Cluster, path: &str) -> FileId {
    query::stat(&cluster.store, ADA, &file(path)).expect("no fault").expect("it exists").file_id
}

/// Branch 0 has locked and shared files, branch 1 has free files, and every folder of branch 2 is locked. Returns bob's
/// lease.
fn populate(cluster: &mut Cluster, groups: usize) -> u64 {
    cluster.must(command::SetPolicy(Policy::default()).into());
    cluster.group("team", &["bob"]);
    let files = cluster.fill(&deep(0), 400);
    cluster.fill(&deep(1), 2);
    cluster.fill(&deep(2), 1);
    let overwrite = overwrite(cluster, 1);
    cluster.must(overwrite);
    cluster.share_with_groups(groups, &[deep(1), deep(2)]);
    for number in 0..128 {
        cluster.must(write_share(&format!("{}/{number}", deep(0)), "bob"));
        let (access_key, bound_to) = (AccessKey(number + 1), Some(named(&format!("{}/{number}", deep(0)))));
        cluster.must(
            command::MakeKey {
                user: BOB,
                access_key,
                name: format!("key{number}"),
                bound_to: bound_to.filter(|_| number > 0),
                permission: Permission::Write,
                sealed: vec![1; 32],
                ttl_ms: None,
                terms: None,
                manage: false,
                imported_id: None,
            }
            .into(),
        );
    }
    let locked = deep(2);
    for (end, _) in locked.match_indices('/').skip(26) {
        cluster.must(shared_lock(BOB, named(&locked[..end])));
    }
    for id in &files {
        cluster.must(shared_lock(BOB, FileRef::Id(*id)));
    }
    let lease = cluster.lease(&files);
    cluster.multiply_ranges(lease, files[0], 1000);
    lease
}

fn overwrite(cluster: &mut Cluster, branch: usize) -> Command {
    let write = command::Write::new(BOB, adas(&format!("{}/0", deep(branch))), cluster.content());
    command::Write { replace: Some(ReplaceConditions::default()), ..write }.into()
}

fn proposals(cluster: &mut Cluster, lease: u64) -> Vec<(&'static str, Proposal)> {
    let [source, target] = [0, 1].map(|name| format!("{}/{name}", deep(1)));
    let (user, parent, locked) = (BOB, id_of(cluster, &deep(1)), id_of(cluster, &deep(2)));
    let child = |parent, name: &str| ChildRef { parent, name: name.to_owned() };
    let rename = |to| command::Rename { user, from: child(parent, "0"), to, no_replace: false, time: None }.into();
    let copy = command::CopyFile {
        user,
        from: named(&source),
        to: adas(&target),
        described: None,
        tags: None,
        precondition: None,
        replace: Some(ReplaceConditions::default()),
        replace_directory: false,
        version: None,
        acl: None,
        retain_until: None,
        legal_hold: None,
    };
    let delete = command::Delete {
        user,
        file: named(&deep(0)),
        recursive: true,
        precondition: None,
        lock: None,
        permanently: false,
        break_locks: false,
    };
    let restore =
        command::RestoreVersion { user, file: named(&source), version: Version(1), precondition: None, lock: None };
    let commands: [(_, Command); 16] = [
        ("renew a lease", renewal(lease)),
        ("end a lease", command::EndLease { user, lease }.into()),
        ("overwrite", overwrite(cluster, 1)),
        ("overwrite below locks", overwrite(cluster, 2)),
        ("write with new folders", overwrite(cluster, 9)),
        ("make folders", command::Mkdir { user, at: adas(&deep(9)), keeps_nothing: false }.into()),
        ("copy", copy.into()),
        ("restore a version", restore.into()),
        ("rename over a file", rename(child(parent, "1"))),
        ("rename below locks", rename(child(locked, "0"))),
        (
            "move a folder",
            command::Move { break_locks: true, ..command::Move::new(ADA, file("/b/0"), at("/b/9")) }.into(),
        ),
        ("unlink", command::Unlink { user, at: child(parent, "0"), directory: false, time: None }.into()),
        ("delete a folder", delete.into()),
        ("lock below locks", shared_lock(BOB, named(&format!("{}/0", deep(2))))),
        ("share with a user", write_share("/b/1", "bob")),
        ("share with a group", write_share("/b/1", "team")),
    ];
    let permit = Permit {
        bucket: id_of(cluster, "/b"),
        owner: ADA,
        key: source.strip_prefix("/b/").map(str::to_owned),
        version: None,
        actions: vec![Action::PutObject, Action::PutNewObjectTagging],
        context: Some(ConditionContext::default()),
        is_delegated: false,
    };
    let put =
        Proposal { key: Some(AccessKey(1)), permit: Some(Box::new(permit)), ..Proposal::new(overwrite(cluster, 1)) };
    commands.into_iter().map(|(name, command)| (name, Proposal::new(command))).chain([("S3 PutObject", put)]).collect()
}

fn measure_pages(results: &mut Results, mut cluster: Cluster) {
    let start = cluster.changes(None).position;
    // One move between two deep folders is the most expensive event.
    for branch in [0, 3] {
        let name = usize::from(branch > 0);
        cluster.relocate(&format!("{}/{name}", deep(1)), &format!("{}/moved", deep(branch))).expect("it is not locked");
    }
    let (store, folder, now) = (&cluster.store, deep(0), cluster.time());
    let (id, locked) = (id_of(&cluster, &folder), format!("{}/0", deep(2)));
    let wanted = query::ObjectListQuery { prefix: String::new(), delimiter: None, after: String::new(), limit: 1000 };
    results.measure(PAGE_MS, "changes", || query::changes(store, BOB, &named("/b"), Some(start), now, 1000));
    results.measure(PAGE_MS, "list", || query::list(store, BOB, &named(&folder), None, 1000));
    results.measure(PAGE_MS, "list for a mount", || query::inodes(store, BOB, id, "", 1000));
    results.measure(PAGE_MS, "objects", || query::objects(store, BOB, &adas(&folder), &wanted));
    results.measure(PAGE_MS, "versions", || query::versions(store, BOB, &named(&locked), None, 1000));
    results.measure(PAGE_MS, "shares", || query::shared(store, BOB, None, 1000));
    results.measure(PAGE_MS, "locks", || query::locks(store, BOB, None, 1000));
    results.measure(PAGE_MS, "locks on a path", || query::lock_state(store, BOB, &adas(&locked)));
    results.measure(PAGE_MS, "keys", || query::access_keys(store, BOB, now).map(Ok));
    for name in ["search", "all"] {
        let page = |cursor: Option<&str>| match name {
            "search" => query::search(store, BOB, &named("/b"), &|_| true, cursor, 1000),
            _ => query::all(store, BOB, None, cursor, 1000),
        };
        // Later pages must also find their way back to the cursor.
        let mut cursor: Option<String> = None;
        for _ in 0..4 {
            results.measure(PAGE_MS, name, || page(cursor.as_deref()));
            cursor = page(cursor.as_deref()).expect("no fault").expect("bob has a share").next;
        }
    }
}

fn measure_all(results: &mut Results, groups: usize) {
    let mut cluster = Cluster::with_shared_bucket(Schema::SECOND);
    let lease = populate(&mut cluster, groups);
    // Schema 3 refuses to take so many nested locks, but an upgraded cluster can have them.
    cluster.must(command::RaiseSchema { to: command::TargetSchema(Schema::THIRD) }.into());
    for policy in policies() {
        cluster.set_policy(policy);
        for (name, proposal) in proposals(&mut cluster, lease) {
            let stamped = StampedProposal { at: cluster.time(), wall: WallTime(cluster.now), proposal };
            results.measure(COMMAND_MS, name, || apply(&mut StoreOverlay::new(&cluster.store), 0, &stamped));
        }
        measure_pages(results, cluster.clone());
    }
}

#[test]
#[ignore = "a benchmark"]
fn worst_legal_input() {
    let mut results = Results::default();
    for groups in [0, 99] {
        measure_all(&mut results, groups);
    }
    for ((limit, name), (time, outcome)) in &results.0 {
        println!("{name:24} {time:8.1?} of {limit:3} ms  {outcome}");
    }
    results.0.retain(|(limit, _), (time, _)| *time > Duration::from_millis(*limit));
    assert!(results.0.is_empty(), "over the limit: {:?}", results.0);
}
