//! Changes of a bucket's settings, share and published name, and the requests of a guest and of anonymous clients.
//!
//! A request must fail unless the settings may allow it. The reverse is checked only after the faults and with retries,
//! because a node that lags behind can resolve a name or choose between a share and a policy by an older state.

use std::collections::BTreeMap;

use http::Method;
use serde_json::{Value, json};

use super::register::UncertainRegister;
use super::requests::{close_signup, prepare, setting, with_content, write};
use super::s3::{ImportedKeyId, S3Reply, send};
use crate::scenario::one_of;
use crate::workload::actor::{AttemptResult, ClientActor};
use crate::workload::audit::LIVENESS_BOUND;
use crate::workload::request::WorkloadRequest;
use crate::world;
use ringmaster_history::operation::{Content, User};
use ringmaster_protocol::buckets::PublicAccessBlockConfig;

const NAME: &str = "site";
const BUCKET: &str = "/site";
/// Visitors read this file, and write the next one.
const PAGE: &str = "/site/page";
const UPLOAD: &str = "/site/upload";
const GUEST: ImportedKeyId = ImportedKeyId("guest");
/// The bucket settings, as the REST API names them.
const SETTINGS: [&str; 8] =
    ["policy", "acl", "cors", "tags", "ownership", "public_access_block", "versioning", "published"];

pub(in crate::workload) struct AccessWorkload {
    guest: User,
    /// The administrator has no number of its own, so its login follows those of the users.
    admin: User,
    page: Content,
    /// The [`SETTINGS`], `share`, `attached` and `cluster_block`. Null if they are not set.
    values: BTreeMap<&'static str, UncertainRegister<Value>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum BucketVisitor {
    Anonymous,
    Guest,
    /// Only a share admits the guest to the REST API.
    GuestByRest,
}

#[derive(Clone, Copy, Debug)]
struct BucketVisit {
    visitor: BucketVisitor,
    writes: bool,
}

impl AccessWorkload {
    pub(super) async fn create(actor: &mut ClientActor) -> Option<Self> {
        let users = actor.context.mix.users;
        let (guest, admin) = (User(users), User(users + 1));
        let mut as_guest = ClientActor { user: guest, ..actor.fork() };
        as_guest.sign_up().await?;
        GUEST.import(&mut as_guest, false).await?;
        actor.context.logins.lock().push(actor.context.cluster.admin_token()?.into());
        close_signup(actor).await?;
        let (request, page) = write(actor, PAGE);
        prepare(actor, request).await?;
        let names = SETTINGS.into_iter().chain(["share", "attached", "cluster_block"]);
        Some(Self { guest, admin, page, values: names.map(|name| (name, UncertainRegister::default())).collect() })
    }

    pub(super) async fn step(&mut self, actor: &mut ClientActor) {
        if actor.random.bool() {
            return self.change(actor).await;
        }
        let visitor = one_of(
            &mut actor.random,
            [BucketVisitor::Anonymous, BucketVisitor::Guest, BucketVisitor::Guest, BucketVisitor::GuestByRest],
        );
        let writes = visitor != BucketVisitor::GuestByRest && actor.random.u8(..3) == 0;
        self.visit(actor, BucketVisit { visitor, writes }).await;
    }

    /// Reads the settings back, and makes each kind of visit.
    pub(super) async fn audit(self, actor: &mut ClientActor) {
        if actor.may_have_forgotten() {
            return;
        }
        let request = WorkloadRequest::new(Method::GET, format!("/buckets/settings?path={BUCKET}"));
        let body = actor.send_unrecorded(request.clone()).await.unwrap_or_default();
        let shown: Value = serde_json::from_slice(&body).unwrap_or_default();
        if shown.is_null() || !SETTINGS.iter().all(|name| self.values[name].may(|it| *it == shown["settings"][name])) {
            actor.fail("buckets keep their settings", &request, format_args!("{shown} does not fit {:?}", self.values));
        }
        for visitor in [BucketVisitor::Anonymous, BucketVisitor::Guest, BucketVisitor::GuestByRest] {
            let visit = BucketVisit { visitor, writes: visitor != BucketVisitor::GuestByRest && actor.random.bool() };
            let must_pass = self.allows(visit, true) && self.must_resolve(visitor) && !actor.may_be_unreadable();
            actor.deadline = world::now() + LIVENESS_BOUND;
            let mut failures = 0;
            while !self.visit(actor, visit).await && must_pass {
                if !actor.back_off(failures).await {
                    return world::fail("allowed requests succeed", format_args!("{visit:?} with {:?}", self.values));
                }
                failures += 1;
            }
        }
    }

    fn policy(&self, effect: &str, is_public: bool) -> Value {
        let principal =
            if is_public { json!("*") } else { json!({"AWS": format!("arn:aws:iam:::user/{:?}", self.guest)}) };
        let (actions, resource) = (["s3:GetObject", "s3:PutObject"], format!("arn:aws:s3:::{NAME}/*"));
        let statement = json!({"Effect": effect, "Principal": principal, "Action": actions, "Resource": resource});
        json!({"Version": "2012-10-17", "Statement": [statement]}).to_string().into()
    }

    /// A random change: its sender, its request, and the values that it gives.
    fn choose(&self, actor: &mut ClientActor) -> (User, WorkloadRequest, Vec<(&'static str, Value)>) {
        let (owner, on, blocks) = (actor.user, actor.random.u8(..3) > 0, actor.random.u8(..3) == 0);
        let when = |is_set: bool, value: Value| if is_set { value } else { Value::Null };
        let (published, block) = (("published", json!(true)), json!(PublicAccessBlockConfig::all(true)));
        let unpublished = vec![("published", Value::Null), ("attached", Value::Null)];
        let set = |name: &'static str, value: Value, publishes: bool| {
            let request = setting(BUCKET, name, &value);
            (owner, request, [(name, value)].into_iter().chain(publishes.then(|| published.clone())).collect())
        };
        let (share, name) = (json!({"path": BUCKET, "username": format!("{:?}", self.guest)}), json!({"name": NAME}));
        match actor.random.u8(..18) {
            0..4 => {
                let (effect, is_public) =
                    one_of(&mut actor.random, [("Allow", true), ("Allow", false), ("Deny", false)]);
                set("policy", when(on, self.policy(effect, is_public)), on)
            }
            // The private ACL publishes the name too.
            4 | 5 => set("acl", when(on, json!([{"Grantee": "group:AllUsers", "Permission": "WRITE"}])), true),
            6 => {
                set("cors", when(on, json!({"CORSRules": [{"AllowedOrigins": ["*"], "AllowedMethods": ["GET"]}]})), on)
            }
            7 => match actor.random.u8(..3) {
                0 => set("tags", when(on, json!({"number": actor.random.u8(..).to_string()})), false),
                1 => set("ownership", when(on, json!("BucketOwnerPreferred")), false),
                _ => set("published", json!(true), false),
            },
            8 => set("versioning", json!(if on { "Suspended" } else { "Enabled" }), false),
            9 => set("public_access_block", when(blocks, block), false),
            10 => {
                let request =
                    WorkloadRequest::post("/admin/public-access-block", &json!(PublicAccessBlockConfig::all(blocks)));
                (self.admin, request, vec![("cluster_block", when(blocks, block))])
            }
            11 if on => (self.admin, WorkloadRequest::post("/admin/buckets/free", &name), unpublished),
            11 => (owner, setting(BUCKET, "published", &Value::Null), unpublished),
            12..15 if on => {
                let mut share = share;
                share["permission"] = "write".into();
                (owner, WorkloadRequest::post("/share", &share), vec![("share", json!(true)), published.clone()])
            }
            12..15 => (owner, WorkloadRequest::post("/unshare", &share), vec![("share", Value::Null)]),
            _ => {
                let request = WorkloadRequest::post(if on { "/buckets/attach" } else { "/buckets/detach" }, &name);
                (self.guest, request, vec![("attached", when(on, json!(true)))])
            }
        }
    }

    /// Sends one attempt, so that a refusal means that nothing has changed.
    async fn change(&mut self, actor: &mut ClientActor) {
        let (user, request, values) = self.choose(actor);
        let (outcome, is_acknowledged) = match (ClientActor { user, ..actor.fork() }).attempt(&request, 0).await {
            AttemptResult::Success(_) => ("done", true),
            AttemptResult::Unknown => ("unknown", false),
            AttemptResult::Refused(_) => return actor.ledger().count("bucket setting", "refused"),
            AttemptResult::Unavailable => return,
        };
        actor.ledger().count("bucket setting", outcome);
        for (name, value) in values {
            self.values.entry(name).or_default().write(value, is_acknowledged);
        }
    }

    /// Whether the settings allow a visit: with all their possible values if `surely`, and else with the most
    /// favourable ones.
    fn allows(&self, BucketVisit { visitor, writes }: BucketVisit, surely: bool) -> bool {
        let holds = |name: &str, test: &dyn Fn(&Value) -> bool| {
            if surely { self.values[name].must(test) } else { self.values[name].may(test) }
        };
        let is_set = |name: &str| holds(name, &|value| !value.is_null());
        let (public, personal, denial) =
            (self.policy("Allow", true), self.policy("Allow", false), self.policy("Deny", false));
        let is_unblocked = holds("public_access_block", &Value::is_null) && holds("cluster_block", &Value::is_null);
        let is_public = is_unblocked && (holds("policy", &|it| *it == public) || (writes && is_set("acl")));
        let is_undenied = holds("policy", &|it| *it != denial);
        match visitor {
            BucketVisitor::Anonymous => is_public,
            BucketVisitor::Guest => {
                is_undenied && (is_public || is_set("share") || holds("policy", &|it| *it == personal))
            }
            BucketVisitor::GuestByRest => is_undenied && is_set("share"),
        }
    }

    fn must_resolve(&self, visitor: BucketVisitor) -> bool {
        let is_set = |name: &str| self.values[name].must(|value| !value.is_null());
        match visitor {
            BucketVisitor::Anonymous => is_set("published"),
            BucketVisitor::Guest => is_set("published") && is_set("attached"),
            BucketVisitor::GuestByRest => true,
        }
    }

    /// Returns whether the visit has succeeded.
    async fn visit(&self, actor: &mut ClientActor, visit: BucketVisit) -> bool {
        let request = match visit {
            BucketVisit { visitor: BucketVisitor::GuestByRest, .. } => {
                WorkloadRequest::new(Method::GET, format!("/read?path={PAGE}&owner={:?}", actor.user))
            }
            BucketVisit { writes: true, .. } => with_content(actor, WorkloadRequest::new(Method::PUT, UPLOAD.into())).0,
            BucketVisit { writes: false, .. } => WorkloadRequest::new(Method::GET, PAGE.into()),
        };
        let reply = match visit.visitor {
            BucketVisitor::Anonymous => send(actor, None, &request).await,
            BucketVisitor::Guest => send(actor, Some(GUEST), &request).await,
            BucketVisitor::GuestByRest => {
                match (ClientActor { user: self.guest, ..actor.fork() }).attempt(&request, 0).await {
                    AttemptResult::Success(response) => S3Reply::Done(response),
                    AttemptResult::Refused(_) => S3Reply::Denied,
                    AttemptResult::Unavailable | AttemptResult::Unknown => S3Reply::Unknown,
                }
            }
        };
        actor.ledger().count("bucket visit", reply.name());
        let S3Reply::Done(response) = reply else { return false };
        if actor.may_have_forgotten() {
            return true;
        }
        if !self.allows(visit, false) {
            actor.fail("denied requests fail", &request, format_args!("{visit:?} succeeds with {:?}", self.values));
        }
        let has_page = actor.ledger().contents.bytes(self.page) == response.body;
        if !visit.writes && !has_page && response.interruption.is_none() {
            actor.fail("versions are kept", &request, "the response has other bytes");
        }
        true
    }
}
