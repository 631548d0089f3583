//! Random steps against a model of bucket settings and published names. `check` runs after each step.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;

use super::*;

const USERS: [(UserId, &str); 3] = [(ADA, "ada"), (BOB, "bob"), (CYD, "cyd")];
const NAMES: [&str; 2] = ["x", "y"];

#[derive(Clone, Copy, Debug)]
enum Step {
    Create { is_public: bool },
    Delete,
    Acl { is_public: bool },
    Cors(bool),
    Tags(bool),
    Publish(bool),
    Share { with: usize },
    Attach(bool),
    Free,
    BlockCluster(bool),
    Restore,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        5 => any::<bool>().prop_map(|is_public| Step::Create { is_public }),
        2 => Just(Step::Delete),
        3 => any::<bool>().prop_map(|is_public| Step::Acl { is_public }),
        2 => any::<bool>().prop_map(Step::Cors),
        1 => any::<bool>().prop_map(Step::Tags),
        3 => any::<bool>().prop_map(Step::Publish),
        3 => (0..USERS.len()).prop_map(|with| Step::Share { with }),
        4 => proptest::bool::weighted(0.8).prop_map(Step::Attach),
        3 => Just(Step::Free),
        2 => proptest::bool::weighted(0.3).prop_map(Step::BlockCluster),
        1 => Just(Step::Restore),
    ]
}

#[derive(Clone, Default)]
struct ModelBucket {
    is_public: bool,
    has_cors: bool,
    has_tags: bool,
    shared_with: BTreeSet<UserId>,
}

#[derive(Clone)]
struct ModelName {
    owner: UserId,
    is_in_use: bool,
    was_public: bool,
    attached: BTreeSet<UserId>,
}

#[derive(Clone, Default)]
struct Model {
    buckets: BTreeMap<(UserId, &'static str), ModelBucket>,
    names: BTreeMap<&'static str, ModelName>,
    is_blocked: bool,
}

fn allow(is_allowed: bool) -> Option<()> {
    is_allowed.then_some(())
}

impl Model {
    fn published(&self, name: &str) -> Option<&ModelName> {
        self.names.get(name).filter(|row| row.is_in_use)
    }

    fn owner_for(&self, user: Option<UserId>, name: &'static str) -> Option<UserId> {
        let own = user.filter(|user| self.buckets.contains_key(&(*user, name)));
        let is_trusted = |row: &&ModelName| user.is_none_or(|user| row.owner == ADA || row.attached.contains(&user));
        own.or_else(|| self.published(name).filter(is_trusted).map(|row| row.owner))
    }

    fn publish(&mut self, owner: UserId, name: &'static str) -> Option<()> {
        let unused = ModelName { owner, is_in_use: false, was_public: false, attached: BTreeSet::new() };
        let row = self.names.entry(name).or_insert(unused);
        allow(row.owner == owner)?;
        row.is_in_use = true;
        row.was_public |= self.buckets[&(owner, name)].is_public;
        Some(())
    }

    /// A name that has been public stays reserved.
    fn release(&mut self, owner: UserId, name: &'static str) {
        if let Some(row) = self.names.get_mut(name).filter(|row| row.owner == owner) {
            (row.is_in_use, row.attached) = (false, BTreeSet::new());
        }
        self.names.retain(|_, row| row.is_in_use || row.was_public);
    }

    /// The model after a step, or `None` if the step is refused.
    fn after(mut self, user: UserId, name: &'static str, step: Step) -> Option<Self> {
        let bucket = self.buckets.get_mut(&(user, name));
        match step {
            Step::Create { is_public } => {
                allow(self.owner_for(Some(user), name).is_none())?;
                self.buckets.insert((user, name), ModelBucket::default());
                if is_public {
                    return self.after(user, name, Step::Acl { is_public });
                }
            }
            Step::Delete => {
                self.buckets.remove(&(user, name))?;
                self.release(user, name);
            }
            Step::Acl { is_public } => {
                bucket?.is_public = is_public;
                let is_published = self.publish(user, name).is_some();
                allow(!is_public || (is_published && !self.is_blocked))?;
            }
            Step::Cors(on) => {
                bucket?.has_cors = on;
                allow(!on || self.publish(user, name).is_some())?;
            }
            Step::Tags(on) => bucket?.has_tags = on,
            Step::Publish(true) => {
                bucket?;
                self.publish(user, name)?;
            }
            Step::Publish(false) => {
                bucket.filter(|bucket| !bucket.is_public && !bucket.has_cors)?;
                self.release(user, name);
            }
            Step::Share { with } => {
                allow(USERS[with].0 != user)?;
                bucket?.shared_with.insert(USERS[with].0);
                _ = self.publish(user, name);
            }
            Step::Attach(on) => {
                let row = self.names.get_mut(name).filter(|row| row.is_in_use)?;
                let bucket = &self.buckets[&(row.owner, name)];
                allow(!on || (row.owner != user && (bucket.is_public || bucket.shared_with.contains(&user))))?;
                row.attached.retain(|other| *other != user);
                row.attached.extend(on.then_some(user));
            }
            Step::Free => _ = self.names.remove(name).filter(|_| user == ADA)?,
            Step::BlockCluster(on) => {
                allow(user == ADA)?;
                self.is_blocked = on;
            }
            Step::Restore => {}
        }
        Some(self)
    }

    fn compare(&self, cluster: &Cluster) {
        cluster.assert_consistent();
        for name in NAMES {
            for user in [None, Some(ADA), Some(BOB), Some(CYD)] {
                assert_eq!(owner_for(cluster, user, name), self.owner_for(user, name), "{name} for {user:?}");
            }
        }
        for (&(owner, name), bucket) in &self.buckets {
            let found =
                query::bucket_settings(&cluster.store, owner, &file(name)).expect("no fault").expect("it exists");
            let is_published = self.published(name).is_some_and(|row| row.owner == owner);
            assert_eq!(
                (
                    found.bucket.settings.acl.is_some(),
                    found.cors.is_some(),
                    found.tags.is_some(),
                    found.bucket.is_public()
                ),
                (
                    bucket.is_public,
                    bucket.has_cors,
                    bucket.has_tags,
                    bucket.is_public && is_published && !self.is_blocked
                ),
                "{name} of {owner}"
            );
        }
        let names = query::bucket_names(&cluster.store, None, 10).expect("no fault");
        let names: Vec<_> = names.iter().map(|row| (row.name.as_str(), row.is_in_use, row.was_public)).collect();
        assert_eq!(names, Vec::from_iter(self.names.iter().map(|(name, row)| (*name, row.is_in_use, row.was_public))));
    }
}

fn command_of(user: UserId, name: &str, step: Step) -> Option<Command> {
    Some(match step {
        Step::Create { is_public } => create(user, name, Vec::from_iter(is_public.then(|| public(user)))),
        Step::Delete => delete(user, name),
        Step::Acl { is_public: true } => set(user, name, public(user)),
        Step::Acl { is_public: false } => set(user, name, BucketChange::Acl { to: None }),
        Step::Cors(on) => set(user, name, if on { cors("*", "GET") } else { BucketChange::Cors { to: None } }),
        Step::Tags(on) => set(user, name, tags(0..usize::from(on))),
        Step::Publish(on) => set(user, name, if on { BucketChange::Publish } else { BucketChange::Unpublish }),
        Step::Share { with } => share(user, name, USERS[with].1),
        Step::Attach(on) => attach(user, name, on),
        Step::Free => command::FreeBucketName { user, name: name.to_owned() }.into(),
        Step::BlockCluster(on) => {
            let block = PublicAccessBlock { block_public_acls: on, ignore_public_acls: on, ..Default::default() };
            command::SetPublicAccessBlock { user, block }.into()
        }
        Step::Restore => return None,
    })
}

/// Bob has shared his folder `x` before the upgrade to the second schema, which publishes nothing.
fn upgraded() -> (Cluster, Model) {
    let (mut cluster, mut model) = (Cluster::new(), Model::default());
    cluster.signup("cyd");
    set_signup(&mut cluster, SignupMode::Closed);
    cluster.must(command::Mkdir { user: BOB, at: at("x"), keeps_nothing: false }.into());
    cluster.must(share(BOB, "x", "cyd"));
    cluster.raise_to_second_schema();
    model.buckets.insert((BOB, "x"), ModelBucket { shared_with: [CYD].into(), ..ModelBucket::default() });
    (cluster, model)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 128, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn settings_and_names_behave_like_the_model(
        steps in proptest::collection::vec((0..USERS.len(), proptest::sample::select(&NAMES[..]), step()), 1..80),
    ) {
        let (mut cluster, mut model) = upgraded();
        model.compare(&cluster);
        for (user, name, step) in steps {
            let user = USERS[user].0;
            let Some(command) = command_of(user, name, step) else {
                cluster = cluster.restored_copy();
                model.compare(&cluster);
                continue;
            };
            let (result, next) = (cluster.run(command), model.clone().after(user, name, step));
            assert_eq!(result.is_ok(), next.is_some(), "{step:?} of {name} by {user}: {result:?}");
            model = next.unwrap_or(model);
            cluster.pass_time(0);
            model.compare(&cluster);
        }
    }
}
