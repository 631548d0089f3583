//! Changes of a bucket's settings, share and published name, and the requests of a guest and of anonymous clients.
//!
//! A request must fail unless the settings may allow it. The reverse is checked only after the faults and with retries, because a
//! node that lags behind can resolve a name or choose between a share and a policy by an older state.

use std::collections::BTreeMap;

use http::Method;
use serde_json::{Value, json};

use super::register::Register;
use super::requests::{close_signup, prepare, setting, with_content, write};
use super::s3::{Key, Reply, send};
use crate::scenario::one_of;
use crate::workload::actor::{Actor, Attempt};
use crate::workload::audit::BOUND;
use crate::workload::request::Request;
use crate::world;
use ringmaster_history::operation::{Content, User};
use ringmaster_protocol::buckets::PublicAccessBlock;

const NAME: &str = "site";
const BUCKET: &str = "/site";
/// Visitors read this file, and write the next one.
const PAGE: &str = "/site/page";
const UPLOAD: &str = "/site/upload";
const GUEST: Key = Key("guest");
/// The bucket settings, as the REST API names them.
const SETTINGS: [&str; 8] =
    ["policy", "acl", "cors", "tags", "ownership", "public_access_block", "versioning", "published"];

pub(in crate::workload) struct Access {
    guest: User,
    /// The administrator has no number of its own, so its login follows those of the users.
    admin: User,
    page: Content,
    /// The [`SETTINGS`], `share`, `attached` and `cluster_block`. Null if they are not set.
    values: BTreeMap<&'static str, Register<Value>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Visitor {
    Anonymous,
    Guest,
    /// Only a share admits the guest to the REST API.
    GuestByRest,
}

#[derive(Clone, Copy, Debug)]
struct Visit {
    visitor: Visitor,
    writes: bool,
}

impl Access {
    pub(super) async fn create(actor: &mut Actor) -> Option<Self> {
        let users = actor.stage.mix.users;
        let (guest, admin) = (User(users), User(users + 1));
        let mut as_guest = Actor { user: guest, ..actor.fork() };
        as_guest.sign_up().await?;
        GUEST.import(&mut as_guest, false).await?;
        actor.stage.logins.lock().push(actor.stage.cluster.admin_token()?.into());
        close_signup(actor).await?;
        let (request, page) = write(actor, PAGE);
        prepare(actor, request).await?;
        let names = SETTINGS.into_iter().chain(["share", "attached", "cluster_block"]);
        Some(Self { guest, admin, page, values: names.map(|name| (name, Register::default())).collect() })
    }

    pub(super) async fn step(&mut self, actor: &mut Actor) {
        if actor.random.bool() {
            return self.change(actor).await;
        }
        let visitor =
            one_of(&mut actor.random, [Visitor::Anonymous, Visitor::Guest, Visitor::Guest, Visitor::GuestByRest]);
        let writes = visitor != Visitor::GuestByRest && actor.random.u8(..3) == 0;
        self.visit(actor, Visit { visitor, writes }).await;
    }

    /// Reads the settings back, and makes each kind of visit.
    pub(super) async fn audit(self, actor: &mut Actor) {
        if actor.may_have_forgotten() {
            return;
        }
        let request = Request::new(Method::GET, format!("/buckets/settings?path={BUCKET}"));
        let body = actor.tidy(request.clone()).await.unwrap_or_default();
        let shown: Value = serde_json::from_slice(&body).unwrap_or_default();
        if shown.is_null() || !SETTINGS.iter().all(|name| self.values[name].may(|it| *it == shown["settings"][name])) {
            actor.fail("buckets keep their settings", &request, format_args!("{shown} does not fit {:?}", self.values));
        }
        for visitor in [Visitor::Anonymous, Visitor::Guest, Visitor::GuestByRest] {
            let visit = Visit { visitor, writes: visitor != Visitor::GuestByRest && actor.random.bool() };
            let must_pass = self.allows(visit, true) && self.must_resolve(visitor) && !actor.may_be_unreadable();
            actor.deadline = world::now() + BOUND;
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
    fn choose(&self, actor: &mut Actor) -> (User, Request, Vec<(&'static str, Value)>) {
        let (owner, on, blocks) = (actor.user, actor.random.u8(..3) > 0, actor.random.u8(..3) == 0);
        let when = |is_set: bool, value: Value| if is_set { value } else { Value::Null };
        let (published, block) = (("published", json!(true)), json!(PublicAccessBlock::all(true)));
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
                let request = Request::post("/admin/public-access-block", &json!(PublicAccessBlock::all(blocks)));
                (self.admin, request, vec![("cluster_block", when(blocks, block))])
            }
            11 if on => (self.admin, Request::post("/admin/buckets/free", &name), unpublished),
            11 => (owner, setting(BUCKET, "published", &Value::Null), unpublished),
            12..15 if on => {
                let mut share = share;
                share["permission"] = "write".into();
                (owner, Request::post("/share", &share), vec![("share", json!(true)), published.clone()])
            }
            12..15 => (owner, Request::post("/unshare", &share), vec![("share", Value::Null)]),
            _ => {
                let request = Request::post(if on { "/buckets/attach" } else { "/buckets/detach" }, &name);
                (self.guest, request, vec![("attached", when(on, json!(true)))])
            }
        }
    }

    /// Sends one attempt, so that a refusal means that nothing has changed.
    async fn change(&mut self, actor: &mut Actor) {
        let (user, request, values) = self.choose(actor);
        let (outcome, is_acknowledged) = match (Actor { user, ..actor.fork() }).attempt(&request, 0).await {
            Attempt::Success(_) => ("done", true),
            Attempt::Unknown => ("unknown", false),
            Attempt::Refused(_) => return actor.ledger().count("bucket setting", "refused"),
            Attempt::Unavailable => return,
        };
        actor.ledger().count("bucket setting", outcome);
        for (name, value) in values {
            self.values.entry(name).or_default().write(value, is_acknowledged);
        }
    }

    /// Whether the settings allow a visit: with all their possible values if `surely`, and else with the most favourable ones.
    fn allows(&self, Visit { visitor, writes }: Visit, surely: bool) -> bool {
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
            Visitor::Anonymous => is_public,
            Visitor::Guest => is_undenied && (is_public || is_set("share") || holds("policy", &|it| *it == personal)),
            Visitor::GuestByRest => is_undenied && is_set("share"),
        }
    }

    fn must_resolve(&self, visitor: Visitor) -> bool {
        let is_set = |name: &str| self.values[name].must(|value| !value.is_null());
        match visitor {
            Visitor::Anonymous => is_set("published"),
            Visitor::Guest => is_set("published") && is_set("attached"),
            Visitor::GuestByRest => true,
        }
    }

    /// Returns whether the visit has succeeded.
    async fn visit(&self, actor: &mut Actor, visit: Visit) -> bool {
        let request = match visit {
            Visit { visitor: Visitor::GuestByRest, .. } => {
                Request::new(Method::GET, format!("/read?path={PAGE}&owner={:?}", actor.user))
            }
            Visit { writes: true, .. } => with_content(actor, Request::new(Method::PUT, UPLOAD.into())).0,
            Visit { writes: false, .. } => Request::new(Method::GET, PAGE.into()),
        };
        let reply = match visit.visitor {
            Visitor::Anonymous => send(actor, None, &request).await,
            Visitor::Guest => send(actor, Some(GUEST), &request).await,
            Visitor::GuestByRest => match (Actor { user: self.guest, ..actor.fork() }).attempt(&request, 0).await {
                Attempt::Success(response) => Reply::Done(response),
                Attempt::Refused(_) => Reply::Denied,
                Attempt::Unavailable | Attempt::Unknown => Reply::Unknown,
            },
        };
        actor.ledger().count("bucket visit", reply.name());
        let Reply::Done(response) = reply else { return false };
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
