//! Visibility, bounds and expiry of the change feed.

use ringmaster_domain::Store;
use ringmaster_domain::query::{FeedPosition, FeedReadResult};
use ringmaster_domain::rows::{ConditionTest, FEED_MS, Feed, FeedEvent, NotificationRule};
use ringmaster_types::record::Record as _;

use super::*;

pub(super) struct Watcher {
    user: UserId,
    file: FileRef,
    position: Option<FeedPosition>,
    expired: bool,
}

impl Watcher {
    pub(super) fn new(cluster: &mut Cluster, user: UserId, path: &str) -> Self {
        let mut watcher = Self { user, file: FileRef::Id(cluster.inode(path).file_id), position: None, expired: false };
        cluster.step(command::Subscribe { user, file: adas(path) });
        assert!(watcher.events(cluster).is_empty() && !watcher.expired);
        watcher
    }

    /// Reads one event per page, until the end of the feed or the expiry of the position.
    pub(super) fn events(&mut self, cluster: &Cluster) -> Vec<FeedEvent> {
        let mut events = Vec::new();
        loop {
            let changes = query::changes(&cluster.store, self.user, &self.file, self.position, cluster.time(), 1);
            let FeedReadResult::Page(page) = changes.expect("no fault").expect("it is visible") else {
                self.expired = true;
                return events;
            };
            events.extend(page.events);
            self.position = Some(page.position);
            if !page.more {
                return events;
            }
        }
    }

    fn lines(&mut self, cluster: &Cluster) -> Vec<String> {
        let line = |event: FeedEvent| {
            let from = event.from.map(|from| format!("{} ", from.path)).unwrap_or_default();
            format!("{:?} {from}{}", event.kind, event.place.path)
        };
        self.events(cluster).into_iter().map(line).chain(self.expired.then(|| "expired".to_owned())).collect()
    }
}

fn adas_feed(cluster: &Cluster) -> Feed {
    query::feed(&cluster.store, ADA).expect("no fault").expect("it is subscribed")
}

#[test]
fn a_recipient_sees_only_changes_inside_the_share() {
    let mut cluster = with_file();
    cluster.signup("cyd");
    cluster.share("/b", "bob");
    assert_eq!(cluster.refusal_of(command::Subscribe { user: BOB, file: adas("/") }), RejectionKind::NotFound);
    let (mut ada, mut bob) = (Watcher::new(&mut cluster, ADA, "/"), Watcher::new(&mut cluster, BOB, "/b"));
    cluster.write("/s/g");
    cluster.step(cluster.rename("/s", "/b/d"));
    cluster.share("/b/f", "cyd");
    cluster.step(cluster.rename("/b/f", "/s"));
    cluster.step(delete("/b/d", true));
    cluster.pass_time(1);
    assert_eq!(bob.lines(&cluster), ["Created /b/d", "Deleted /b/f", "Deleted /b/d"]);
    assert_eq!(
        ada.lines(&cluster),
        ["Created /s", "Created /s/g", "Moved /s /b/d", "Grants /b/f", "Moved /b/f /s", "Deleted /b/d"]
    );
}

#[test]
fn changes_during_a_loss_of_access_are_never_shown() {
    let unshare = Command::from(command::Unshare { user: ADA, file: file("/b/d"), with: "team".to_owned() });
    let leave = command::DropGroupMember { user: ADA, group: "team".to_owned(), username: "bob".to_owned() };
    for loss in [unshare, leave.into(), delete("/b/d", false).into()] {
        for moves in [false, true] {
            let mut cluster = with_bucket(ADA, vec![ENABLED]);
            cluster.put_object("/b/d/e/f", 1);
            cluster.group("team", &["bob"]);
            cluster.share("/b/d", "team");
            let mut bob = Watcher::new(&mut cluster, BOB, "/b/d/e");
            cluster.repeat_until_done(loss.clone());
            cluster.write("/b/d/e/secret");
            if moves {
                cluster.step(cluster.rename("/b/d/e", "/b/e"));
            }
            cluster.share("/b", "bob");
            let lines = bob.lines(&cluster);
            assert!(bob.expired && !lines.concat().contains("secret"), "{loss:?}: {lines:?}");
        }
    }
}

#[test]
fn a_feed_exists_only_while_it_is_renewed() {
    let mut cluster = with_file();
    cluster.step(command::Subscribe { user: BOB, file: file("/") });
    cluster.write("/unwatched");
    assert_eq!(cluster.number_of_rows(Table::Events), 0);
    let mut watcher = Watcher::new(&mut cluster, ADA, "/");
    for number in 0..900 {
        cluster.mkdir(&format!("/{number}"));
    }
    assert_eq!(watcher.events(&cluster).len(), 900);
    cluster.pass_time(FEED_MS);
    cluster.write("/missed");
    Watcher::new(&mut cluster, ADA, "/");
    assert_eq!(watcher.lines(&cluster), ["expired"]);
    cluster.pass_time(FEED_MS);
    cluster.pass_time(100);
    assert_eq!([Table::Feeds, Table::Events].map(|table| cluster.number_of_rows(table)), [0; 2]);
}

#[test]
fn a_full_feed_drops_its_oldest_events() {
    for (next, bytes) in [(100_000, 0), (10, 33 << 20)] {
        let mut cluster = with_file();
        let mut watcher = Watcher::new(&mut cluster, ADA, "/");
        cluster.write("/first");
        // Filling the feed with commands would take too long.
        let full = Feed { next, bytes, ..adas_feed(&cluster) };
        cluster.store.put(Table::Feeds, &ADA.0.to_be_bytes(), &full.to_bytes()).expect("no fault");
        cluster.write("/last");
        assert_eq!(cluster.number_of_rows(Table::Events), 1);
        assert_eq!(watcher.lines(&cluster), ["expired"]);
    }
}

#[test]
fn notification_rules_keep_the_feed_until_their_bucket_is_gone() {
    let mut cluster = with_file();
    let [id, target, arn, prefix, suffix] = ["id", "hook", "arn", "", ""].map(str::to_owned);
    let advance = command::AdvanceNotifications {
        owner: ADA,
        bucket: cluster.inode("/b").file_id,
        target: target.clone(),
        next: 99,
        last: true,
    };
    let rules = vec![NotificationRule { id, target, arn, events: Vec::new(), prefix, suffix }];
    let set = command::SetNotifications { user: ADA, bucket: file("/b"), rules: rules.clone() };
    let key = cluster.bucket_key(1, None, false);
    assert_eq!(cluster.refused_by(key, set.clone()), RejectionKind::Forbidden);
    cluster.step(set);
    cluster.pass_time(2 * FEED_MS);
    cluster.write("/b/g");
    cluster.step(advance.clone());
    let row = |cluster: &Cluster| query::notifying_buckets(&cluster.store).expect("no fault").remove(0).row;
    assert_eq!(row(&cluster).deliveries[0].next, 1);
    assert_eq!(row(&cluster.restored_copy()).rules, rules);
    cluster.step(delete("/b", true));
    cluster.pass_time(1);
    cluster.step(advance);
    cluster.pass_time(FEED_MS);
    assert_eq!(cluster.number_of_rows(Table::Feeds), 0);
}

/// Bob has a share of `/b`, whose policy denies listing below `private`.
fn with_private_prefix() -> Cluster {
    let mut cluster = with_file();
    cluster.share("/b", "bob");
    let patterns = Vec::from_iter(compile_pattern("private/*", PatternSyntax { wildcards: true, variables: false }));
    let (key, test) = ("s3:prefix".to_owned(), ConditionTest::Text { patterns });
    cluster.deny_if(
        "listbucket",
        "b",
        vec![PolicyCondition { key, test, negated: false, for_all: false, if_absent: false }],
    );
    cluster
}

#[test]
fn a_policy_that_denies_a_listing_hides_its_events() {
    let mut cluster = with_private_prefix();
    let mut bob = Watcher::new(&mut cluster, BOB, "/b");
    cluster.write("/b/private/secret");
    cluster.step(cluster.rename("/b/private/secret", "/b/public"));
    assert_eq!(bob.lines(&cluster), ["Created /b/private", "Created /b/public"]);
}

#[test]
fn events_stay_hidden_after_the_policy_is_removed() {
    let mut cluster = with_private_prefix();
    let (mut ada, mut bob) = (Watcher::new(&mut cluster, ADA, "/b"), Watcher::new(&mut cluster, BOB, "/b"));
    cluster.write("/b/private/secret");
    cluster.configure(BucketChange::Policy { to: None }).expect("ada owns it");
    assert_eq!(bob.lines(&cluster), ["expired"]);
    assert_eq!(ada.lines(&cluster), ["Created /b/private", "Created /b/private/secret"]);
}

#[test]
fn events_stay_hidden_after_a_folder_returns_from_a_denied_name() {
    let mut cluster = with_private_prefix();
    cluster.mkdir("/b/public");
    let mut bob = Watcher::new(&mut cluster, BOB, "/b/public");
    cluster.step(cluster.rename("/b/public", "/b/private"));
    cluster.write("/b/private/secret");
    cluster.step(cluster.rename("/b/private", "/b/public"));
    assert_eq!(bob.lines(&cluster), ["expired"]);
}

#[test]
fn a_recipients_position_expires_when_the_account_is_disabled() {
    let mut cluster = with_file();
    cluster.share("/b", "bob");
    let mut bob = Watcher::new(&mut cluster, BOB, "/b");
    let set = |disabled| command::SetAccount { user: ADA, username: "bob".to_owned(), disabled, admin: None };
    cluster.step(set(Some(true)));
    cluster.write("/b/secret");
    cluster.step(set(Some(false)));
    assert_eq!(bob.lines(&cluster), ["expired"]);
}
