//! The events that only bucket notifications consume.

use ringmaster_domain::query::{self, FeedReadResult};
use ringmaster_domain::rows::{EventKind, NotificationRule};
use ringmaster_domain::{Schema, command};

use crate::cases::cluster::{ADA, Cluster, file};
use crate::cases::versioned::{ENABLED, delete_object, with_bucket};

#[test]
fn changes_of_history_are_recorded_from_the_third_schema_and_hidden_from_watchers() {
    use EventKind::{Created, Deleted, History, Updated};
    for is_upgraded in [false, true] {
        let mut cluster = with_bucket(ADA, vec![ENABLED]);
        if is_upgraded {
            cluster.step(command::RaiseSchema { to: command::TargetSchema(Schema::THIRD) });
        }
        let [id, target, arn, prefix, suffix] = ["id", "hook", "arn", "", ""].map(str::to_owned);
        let rules = vec![NotificationRule { id, target, arn, events: Vec::new(), prefix, suffix }];
        cluster.step(command::SetNotifications { user: ADA, bucket: file("/b"), rules });
        let page = |cluster: &Cluster, from| match query::changes(
            &cluster.store,
            ADA,
            &file("/b"),
            from,
            cluster.time(),
            99,
        ) {
            Ok(Ok(FeedReadResult::Page(page))) => page,
            other => panic!("{other:?}"),
        };
        let start = page(&cluster, None).position;

        let [old, _] = [1, 2].map(|size| cluster.put_object("/b/k", size));
        let [first, second] = [(); 2].map(|()| cluster.put_marker("/b/k"));
        for id in [old, old, second, first] {
            cluster.step(delete_object("/b/k", Some(id)));
        }

        let mut expected = vec![(Created, None), (Updated, None), (Deleted, None)];
        if is_upgraded {
            expected.extend([(History, None), (History, Some(old)), (History, Some(second))]);
        }
        expected.push((Created, is_upgraded.then_some(first)));
        let events = query::feed_events(&cluster.store, ADA, start.next, 99).expect("no fault");
        assert_eq!(events.iter().map(|(_, event)| (event.kind, event.removed)).collect::<Vec<_>>(), expected);
        let watched: Vec<_> = page(&cluster, Some(start)).events.iter().map(|event| event.kind).collect();
        assert_eq!(watched, [Created, Updated, Deleted, Created]);
    }
}
