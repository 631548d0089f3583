//! The HTTP API for users. Each file has the handlers of one family of routes.

pub(crate) mod accounts;
pub(crate) mod admin;
pub(crate) mod audit;
pub(crate) mod auth;
pub(crate) mod backup;
pub(crate) mod body;
mod buckets;
mod changes;
pub(crate) mod cluster;
pub(crate) mod conditional;
pub(crate) mod digests;
pub(crate) mod entries;
pub(crate) mod finish;
mod fs;
pub(crate) mod groups;
pub(crate) mod invites;
pub(crate) mod keys;
#[cfg(feature = "next-schema")]
mod labels;
pub(crate) mod layers;
pub(crate) mod linger;
pub(crate) mod links;
pub(crate) mod locks;
mod lost;
pub(crate) mod nodes;
pub(crate) mod oidc;
mod parameter_guard;
pub(crate) mod properties;
pub(crate) mod read;
pub(crate) mod request;
pub(crate) mod retention;
pub(super) mod route;
pub(crate) mod safe_mode;
mod sessions;
pub(crate) mod sharing;
mod shed;
pub(crate) mod state;
mod thumbnails;
pub(crate) mod tickets;
pub(crate) mod uploads;
pub(crate) mod usage;
pub(crate) mod users;
pub(crate) mod versions;
pub(crate) mod view;
pub(crate) mod write;
pub(crate) mod write_routing;
pub(crate) mod zip;

use axum::Router;
use axum::routing::{delete, get, head};

use super::web;
use ringmaster_directory::node::SharedNode;
use ringmaster_directory::service::shedding::RequestClass;
use route::{ApiRoute, router_of};

/// The endpoints of the users' port. `docs/openapi.json` and `docs/use/http-api.md` describe them, and a test compares
/// them with this table.
fn routes() -> Vec<ApiRoute> {
    vec![
        ApiRoute::post("/signup", accounts::signup).class(RequestClass::Logins),
        ApiRoute::post("/login", accounts::login).class(RequestClass::Logins),
        ApiRoute::post("/logout", accounts::logout),
        ApiRoute::post("/password", sessions::change_password).class(RequestClass::Logins),
        ApiRoute::get("/oidc/begin", oidc::begin).class(RequestClass::Logins),
        ApiRoute::get("/oidc/callback", oidc::callback).class(RequestClass::Logins),
        ApiRoute::post("/oidc/login", oidc::login).class(RequestClass::Logins),
        ApiRoute::post("/oidc/link", oidc::link).class(RequestClass::Logins),
        ApiRoute::post("/oidc/unlink", oidc::unlink),
        ApiRoute::get("/oidc/identity", oidc::identity),
        ApiRoute::get_and_post("/account", sessions::account, sessions::set_account),
        ApiRoute::get("/sessions", sessions::list),
        ApiRoute::post("/sessions/end", sessions::end),
        ApiRoute::get_and_post("/keys", keys::list, keys::create),
        ApiRoute::with("/keys/{access_key}", "DELETE", delete(keys::revoke)),
        ApiRoute::get("/links", keys::links),
        ApiRoute::post("/links/upload", keys::create_upload_link),
        ApiRoute::with(
            "/link/{link}",
            "GET, HEAD, POST",
            get(links::open).post(links::visit).put(links::upload::put_without_name),
        )
        .class(RequestClass::Reads),
        ApiRoute::put("/link/{link}/{name}", links::upload::put),
        ApiRoute::get("/groups", groups::own),
        ApiRoute::get_and_post("/groups/members", groups::members, groups::set_member),
        ApiRoute::post("/groups/members/remove", groups::remove_member),
        ApiRoute::get("/admin/audit", audit::audit).class(RequestClass::Listings),
        ApiRoute::get_and_post("/admin/invites", invites::list, invites::create).class(RequestClass::Cluster),
        ApiRoute::post("/admin/invites/revoke", invites::revoke).class(RequestClass::Cluster),
        ApiRoute::put_or_post("/write", write::write),
        ApiRoute::put_or_post("/update", write::update),
        ApiRoute::post("/patch", fs::patches::patch).class(RequestClass::Uploads),
        ApiRoute::get("/read", read::read),
        ApiRoute::with("/thumbnail", "GET, HEAD", thumbnails::handler()).class(RequestClass::Reads),
        ApiRoute::get("/zip", zip::zip),
        ApiRoute::post("/ticket", tickets::create).class(RequestClass::Reads),
        ApiRoute::get_and_post("/share", sharing::shares, sharing::share),
        ApiRoute::post("/unshare", sharing::unshare),
        ApiRoute::get("/shared", sharing::shared).class(RequestClass::Listings),
        ApiRoute::get("/shares/given", sharing::outgoing).class(RequestClass::Listings),
        ApiRoute::post("/shares/leave", sharing::leave),
        ApiRoute::get("/shares/waiting", sharing::pending),
        ApiRoute::post("/shares/answer", sharing::decide),
        ApiRoute::get("/all", entries::all).class(RequestClass::Listings),
        ApiRoute::get("/list", entries::list).class(RequestClass::Listings),
        ApiRoute::get("/search", entries::search).class(RequestClass::Listings),
        // This class is exempt from load shedding. The handler instead takes a request slot for each read of the feed,
        // and holds none while it waits.
        ApiRoute::get("/changes", changes::list).class(RequestClass::Cluster),
        ApiRoute::get("/stat", entries::stat),
        ApiRoute::get("/readable", lost::readable),
        ApiRoute::get_and_post("/properties", properties::list, properties::set),
        ApiRoute::post("/mkdir", entries::mkdir),
        #[cfg(feature = "next-schema")]
        ApiRoute::get_and_post("/label", labels::show, labels::set),
        #[cfg(feature = "next-schema")]
        ApiRoute::post("/label/mkdir", labels::mkdir),
        ApiRoute::post("/move", entries::r#move),
        ApiRoute::post("/copy", entries::copy),
        ApiRoute::post("/delete", entries::delete),
        // POST is the creation extension of tus.
        ApiRoute::with(
            "/uploads",
            "GET, HEAD, POST",
            get(uploads::list).post(uploads::create).options(uploads::options),
        )
        .with_method_override(),
        ApiRoute::with(
            "/uploads/{upload_id}",
            "HEAD, PATCH, DELETE",
            head(uploads::head).patch(uploads::patch).delete(uploads::delete).options(uploads::options_of_upload),
        )
        .with_method_override(),
        ApiRoute::post("/uploads/finish", uploads::finish),
        ApiRoute::post("/uploads/parts", uploads::parts::begin),
        ApiRoute::with(
            "/uploads/parts/{upload_id}",
            "GET, HEAD, PUT, DELETE",
            get(uploads::parts::list).put(uploads::parts::put).delete(uploads::delete),
        ),
        ApiRoute::post("/uploads/parts/{upload_id}/complete", uploads::parts::complete),
        ApiRoute::get("/extents", uploads::extents).class(RequestClass::Listings),
        ApiRoute::get("/versions", versions::versions).class(RequestClass::Listings),
        ApiRoute::post("/versions/restore", versions::restore_version),
        ApiRoute::get("/trash", versions::trash).class(RequestClass::Listings),
        ApiRoute::post("/trash/restore", versions::restore_trashed),
        ApiRoute::post("/trash/empty", versions::empty_trash),
        ApiRoute::get_and_post("/retention", retention::show, retention::set),
        ApiRoute::get("/retention/all", retention::all),
        ApiRoute::get("/buckets", buckets::list).class(RequestClass::Listings),
        ApiRoute::get_and_post("/buckets/settings", buckets::show, buckets::set),
        ApiRoute::post("/buckets/dry-run", buckets::dry_run).class(RequestClass::Listings),
        ApiRoute::post("/buckets/attach", buckets::attach),
        ApiRoute::post("/buckets/detach", buckets::detach),
        ApiRoute::get("/public-access-block", buckets::cluster_block),
        ApiRoute::post("/admin/public-access-block", buckets::set_cluster_block).class(RequestClass::Cluster),
        ApiRoute::get("/admin/buckets", buckets::names).class(RequestClass::Listings),
        ApiRoute::post("/admin/buckets/free", buckets::free).class(RequestClass::Cluster),
        ApiRoute::get("/usage", usage::usage),
        ApiRoute::post("/lock", locks::lock),
        ApiRoute::post("/renew", locks::renew),
        ApiRoute::post("/unlock", locks::unlock),
        ApiRoute::post("/locks/break", locks::break_lock),
        ApiRoute::get("/locks", locks::locks).class(RequestClass::Listings),
        ApiRoute::get("/fs/inode", fs::inodes::show),
        ApiRoute::get("/fs/lookup", fs::inodes::lookup),
        ApiRoute::get("/fs/list", fs::inodes::list).class(RequestClass::Listings),
        ApiRoute::get("/fs/read", fs::read::read),
        ApiRoute::post("/fs/create", fs::inodes::create),
        ApiRoute::post("/fs/attributes", fs::inodes::set),
        ApiRoute::post("/fs/unlink", fs::inodes::unlink),
        ApiRoute::post("/fs/rename", fs::inodes::rename),
        ApiRoute::post("/fs/draft/open", fs::patches::open_draft),
        ApiRoute::post("/fs/draft/patch", fs::patches::patch_draft).class(RequestClass::Uploads),
        ApiRoute::post("/fs/draft/close", fs::patches::close_draft),
        // Lease renewals are exempt from load shedding. Otherwise a mount would lose its locks whenever the node is
        // busy.
        ApiRoute::post("/fs/lease", fs::leases::renew).class(RequestClass::Cluster),
        ApiRoute::post("/fs/lease/end", fs::leases::end),
        ApiRoute::get_and_post("/fs/lock", fs::leases::test_lock, fs::leases::set_lock),
        ApiRoute::get("/cluster", cluster::cluster).class(RequestClass::Cluster),
        ApiRoute::get("/endpoints", cluster::endpoints).class(RequestClass::Cluster),
        ApiRoute::get("/ring", cluster::ring).class(RequestClass::Cluster),
        ApiRoute::get("/replication", cluster::replication).class(RequestClass::Cluster),
        ApiRoute::get("/health", cluster::health).class(RequestClass::Cluster),
        ApiRoute::get("/safe-mode", safe_mode::show).class(RequestClass::Cluster),
        ApiRoute::post("/admin/safe-mode", safe_mode::set).class(RequestClass::Cluster),
        ApiRoute::get_and_post("/admin/policy", admin::policy, admin::set_policy).class(RequestClass::Cluster),
        ApiRoute::get_and_post("/admin/users", users::list, users::add).class(RequestClass::Listings),
        ApiRoute::post("/admin/users/set", users::set).class(RequestClass::Cluster),
        ApiRoute::post("/admin/users/reset", users::reset).class(RequestClass::Cluster),
        ApiRoute::post("/admin/users/remove", users::remove).class(RequestClass::Cluster),
        ApiRoute::get_and_post("/admin/groups", groups::all, groups::add).class(RequestClass::Listings),
        ApiRoute::post("/admin/groups/remove", groups::remove).class(RequestClass::Cluster),
        ApiRoute::post("/admin/quota", users::set_quota).class(RequestClass::Cluster),
        ApiRoute::post("/admin/drain", admin::drain).class(RequestClass::Cluster),
        ApiRoute::post("/admin/restart", admin::restart).class(RequestClass::Cluster),
        ApiRoute::post("/admin/remove", admin::remove).class(RequestClass::Cluster),
        ApiRoute::post("/admin/rebalance", admin::rebalance).class(RequestClass::Cluster),
        ApiRoute::post("/admin/scrub", admin::scrub).class(RequestClass::Cluster),
        ApiRoute::get("/admin/ring-plan", admin::ring_plan).class(RequestClass::Listings),
        ApiRoute::get("/admin/lost/files", lost::files).class(RequestClass::Listings),
        ApiRoute::get("/admin/lost/extents", lost::extents).class(RequestClass::Listings),
        ApiRoute::put("/admin/lost/refill", lost::refill).class(RequestClass::Cluster),
        ApiRoute::post("/admin/lost/write-off", lost::write_off).class(RequestClass::Cluster),
        ApiRoute::post("/admin/backup/hold", backup::hold).class(RequestClass::Cluster),
        ApiRoute::post("/admin/backup/release", backup::release).class(RequestClass::Cluster),
        ApiRoute::get("/admin/backup/index", backup::index).class(RequestClass::Cluster),
        ApiRoute::get("/admin/backup/blob", backup::blob).class(RequestClass::Cluster),
        ApiRoute::post("/admin/members", nodes::add).class(RequestClass::Cluster),
        ApiRoute::post("/admin/members/address", nodes::set_address).class(RequestClass::Cluster),
        ApiRoute::post("/admin/members/remove", nodes::remove).class(RequestClass::Cluster),
        ApiRoute::post("/admin/transfer", nodes::transfer).class(RequestClass::Cluster),
        ApiRoute::get_and_post("/admin/check", nodes::replica_check, nodes::start_replica_check)
            .class(RequestClass::Cluster),
        ApiRoute::post("/admin/join-token", admin::create_join_token).class(RequestClass::Cluster),
        ApiRoute::get_and_post("/admin/secret", admin::secret_change, admin::change_secret)
            .class(RequestClass::Cluster),
        ApiRoute::get("/healthz", cluster::healthz).class(RequestClass::Cluster),
        ApiRoute::get("/readyz", cluster::readyz).class(RequestClass::Cluster),
        ApiRoute::get("/", web::page).class(RequestClass::Cluster),
        ApiRoute::get("/docs", web::page).class(RequestClass::Cluster),
        ApiRoute::get("/openapi.json", web::openapi).class(RequestClass::Cluster),
        ApiRoute::get("/web/{folder}/{file}", web::file).class(RequestClass::Cluster),
    ]
}

/// Every path that users may call, with the methods that it takes.
pub fn calls() -> Vec<(&'static str, &'static str)> {
    routes().iter().map(ApiRoute::call).collect()
}

/// The router of the users' port.
pub(crate) fn router(node: SharedNode) -> Router {
    router_of(layers::PortAudience::Users, routes().into_iter().map(ApiRoute::guarded).collect(), node)
}
