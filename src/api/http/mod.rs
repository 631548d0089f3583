//! The HTTP API for users. Each file has the handlers of one family of routes.

mod accepted;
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
pub(crate) mod properties;
pub(crate) mod read;
pub(crate) mod request;
pub(crate) mod retention;
pub(super) mod route;
pub(crate) mod routing;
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
pub(crate) mod zip;

use axum::Router;
use axum::routing::{delete, get, head};

use super::web;
use ringmaster_directory::node::App;
use ringmaster_directory::service::shedding::Class;
use route::{Route, router_of};

/// The endpoints of the users' port. `docs/openapi.json` and `docs/use/http-api.md` describe them, and a test compares them with this table.
fn routes() -> Vec<Route> {
    vec![
        Route::post("/signup", accounts::signup).of(Class::Logins),
        Route::post("/login", accounts::login).of(Class::Logins),
        Route::post("/logout", accounts::logout),
        Route::post("/password", sessions::change_password).of(Class::Logins),
        Route::get("/oidc/begin", oidc::begin).of(Class::Logins),
        Route::get("/oidc/callback", oidc::callback).of(Class::Logins),
        Route::post("/oidc/login", oidc::login).of(Class::Logins),
        Route::post("/oidc/link", oidc::link).of(Class::Logins),
        Route::post("/oidc/unlink", oidc::unlink),
        Route::get("/oidc/identity", oidc::identity),
        Route::get_and_post("/account", sessions::account, sessions::set_account),
        Route::get("/sessions", sessions::list),
        Route::post("/sessions/end", sessions::end),
        Route::get_and_post("/keys", keys::list, keys::make),
        Route::with("/keys/{access_key}", "DELETE", delete(keys::revoke)),
        Route::get("/links", keys::links),
        Route::post("/links/upload", keys::make_upload_link),
        Route::with(
            "/link/{link}",
            "GET, HEAD, POST",
            get(links::open).post(links::visit).put(links::upload::put_without_name),
        )
        .of(Class::Reads),
        Route::put("/link/{link}/{name}", links::upload::put),
        Route::get("/groups", groups::own),
        Route::get_and_post("/groups/members", groups::members, groups::set_member),
        Route::post("/groups/members/remove", groups::remove_member),
        Route::get("/admin/audit", audit::audit).of(Class::Listings),
        Route::get_and_post("/admin/invites", invites::list, invites::make).of(Class::Cluster),
        Route::post("/admin/invites/revoke", invites::revoke).of(Class::Cluster),
        Route::put_or_post("/write", write::write),
        Route::put_or_post("/update", write::update),
        Route::post("/patch", fs::patches::patch).of(Class::Uploads),
        Route::get("/read", read::read),
        Route::with("/thumbnail", "GET, HEAD", thumbnails::handler()).of(Class::Reads),
        Route::get("/zip", zip::zip),
        Route::post("/ticket", tickets::make).of(Class::Reads),
        Route::get_and_post("/share", sharing::shares, sharing::share),
        Route::post("/unshare", sharing::unshare),
        Route::get("/shared", sharing::shared).of(Class::Listings),
        Route::get("/shares/given", sharing::given).of(Class::Listings),
        Route::post("/shares/leave", sharing::leave),
        Route::get("/shares/waiting", sharing::waiting),
        Route::post("/shares/answer", sharing::answer),
        Route::get("/all", entries::all).of(Class::Listings),
        Route::get("/list", entries::list).of(Class::Listings),
        Route::get("/search", entries::search).of(Class::Listings),
        // The handler takes a request slot for each read of the feed, and holds none while it waits.
        Route::get("/changes", changes::list).of(Class::Cluster),
        Route::get("/stat", entries::stat),
        Route::get("/readable", lost::readable),
        Route::get_and_post("/properties", properties::list, properties::set),
        Route::post("/mkdir", entries::mkdir),
        #[cfg(feature = "next-schema")]
        Route::get_and_post("/label", labels::show, labels::set),
        #[cfg(feature = "next-schema")]
        Route::post("/label/mkdir", labels::mkdir),
        Route::post("/move", entries::r#move),
        Route::post("/copy", entries::copy),
        Route::post("/delete", entries::delete),
        // POST is the creation extension of tus.
        Route::with("/uploads", "GET, HEAD, POST", get(uploads::list).post(uploads::create).options(uploads::options))
            .with_method_override(),
        Route::with(
            "/uploads/{upload_id}",
            "HEAD, PATCH, DELETE",
            head(uploads::head).patch(uploads::patch).delete(uploads::delete).options(uploads::options_of_upload),
        )
        .with_method_override(),
        Route::post("/uploads/finish", uploads::finish),
        Route::post("/uploads/parts", uploads::parts::begin),
        Route::with(
            "/uploads/parts/{upload_id}",
            "GET, HEAD, PUT, DELETE",
            get(uploads::parts::list).put(uploads::parts::put).delete(uploads::delete),
        ),
        Route::post("/uploads/parts/{upload_id}/complete", uploads::parts::complete),
        Route::get("/extents", uploads::extents).of(Class::Listings),
        Route::get("/versions", versions::versions).of(Class::Listings),
        Route::post("/versions/restore", versions::restore_version),
        Route::get("/trash", versions::trash).of(Class::Listings),
        Route::post("/trash/restore", versions::restore_trashed),
        Route::post("/trash/empty", versions::empty_trash),
        Route::get_and_post("/retention", retention::show, retention::set),
        Route::get("/retention/all", retention::all),
        Route::get("/buckets", buckets::list).of(Class::Listings),
        Route::get_and_post("/buckets/settings", buckets::show, buckets::set),
        Route::post("/buckets/dry-run", buckets::dry_run).of(Class::Listings),
        Route::post("/buckets/attach", buckets::attach),
        Route::post("/buckets/detach", buckets::detach),
        Route::get("/public-access-block", buckets::cluster_block),
        Route::post("/admin/public-access-block", buckets::set_cluster_block).of(Class::Cluster),
        Route::get("/admin/buckets", buckets::names).of(Class::Listings),
        Route::post("/admin/buckets/free", buckets::free).of(Class::Cluster),
        Route::get("/usage", usage::usage),
        Route::post("/lock", locks::lock),
        Route::post("/renew", locks::renew),
        Route::post("/unlock", locks::unlock),
        Route::post("/locks/break", locks::break_lock),
        Route::get("/locks", locks::locks).of(Class::Listings),
        Route::get("/fs/inode", fs::inodes::show),
        Route::get("/fs/lookup", fs::inodes::lookup),
        Route::get("/fs/list", fs::inodes::list).of(Class::Listings),
        Route::get("/fs/read", fs::read::read),
        Route::post("/fs/create", fs::inodes::create),
        Route::post("/fs/attributes", fs::inodes::set),
        Route::post("/fs/unlink", fs::inodes::unlink),
        Route::post("/fs/rename", fs::inodes::rename),
        Route::post("/fs/draft/open", fs::patches::open_draft),
        Route::post("/fs/draft/patch", fs::patches::patch_draft).of(Class::Uploads),
        Route::post("/fs/draft/close", fs::patches::close_draft),
        // Never shed: a mount would lose its locks because the node is busy.
        Route::post("/fs/lease", fs::leases::renew).of(Class::Cluster),
        Route::post("/fs/lease/end", fs::leases::end),
        Route::get_and_post("/fs/lock", fs::leases::test_lock, fs::leases::set_lock),
        Route::get("/cluster", cluster::cluster).of(Class::Cluster),
        Route::get("/endpoints", cluster::endpoints).of(Class::Cluster),
        Route::get("/ring", cluster::ring).of(Class::Cluster),
        Route::get("/replication", cluster::replication).of(Class::Cluster),
        Route::get("/health", cluster::health).of(Class::Cluster),
        Route::get("/safe-mode", safe_mode::show).of(Class::Cluster),
        Route::post("/admin/safe-mode", safe_mode::set).of(Class::Cluster),
        Route::get_and_post("/admin/policy", admin::policy, admin::set_policy).of(Class::Cluster),
        Route::get_and_post("/admin/users", users::list, users::add).of(Class::Listings),
        Route::post("/admin/users/set", users::set).of(Class::Cluster),
        Route::post("/admin/users/reset", users::reset).of(Class::Cluster),
        Route::post("/admin/users/remove", users::remove).of(Class::Cluster),
        Route::get_and_post("/admin/groups", groups::all, groups::add).of(Class::Listings),
        Route::post("/admin/groups/remove", groups::remove).of(Class::Cluster),
        Route::post("/admin/quota", users::set_quota).of(Class::Cluster),
        Route::post("/admin/drain", admin::drain).of(Class::Cluster),
        Route::post("/admin/restart", admin::restart).of(Class::Cluster),
        Route::post("/admin/remove", admin::remove).of(Class::Cluster),
        Route::post("/admin/rebalance", admin::rebalance).of(Class::Cluster),
        Route::post("/admin/scrub", admin::scrub).of(Class::Cluster),
        Route::get("/admin/ring-plan", admin::ring_plan).of(Class::Listings),
        Route::get("/admin/lost/files", lost::files).of(Class::Listings),
        Route::get("/admin/lost/extents", lost::extents).of(Class::Listings),
        Route::put("/admin/lost/refill", lost::refill).of(Class::Cluster),
        Route::post("/admin/lost/write-off", lost::write_off).of(Class::Cluster),
        Route::post("/admin/backup/hold", backup::hold).of(Class::Cluster),
        Route::post("/admin/backup/release", backup::release).of(Class::Cluster),
        Route::get("/admin/backup/index", backup::index).of(Class::Cluster),
        Route::get("/admin/backup/blob", backup::blob).of(Class::Cluster),
        Route::post("/admin/members", nodes::add).of(Class::Cluster),
        Route::post("/admin/members/address", nodes::set_address).of(Class::Cluster),
        Route::post("/admin/members/remove", nodes::remove).of(Class::Cluster),
        Route::post("/admin/transfer", nodes::transfer).of(Class::Cluster),
        Route::get_and_post("/admin/check", nodes::replica_check, nodes::start_replica_check).of(Class::Cluster),
        Route::post("/admin/join-token", admin::make_join_token).of(Class::Cluster),
        Route::get_and_post("/admin/secret", admin::secret_change, admin::change_secret).of(Class::Cluster),
        Route::get("/healthz", cluster::healthz).of(Class::Cluster),
        Route::get("/readyz", cluster::readyz).of(Class::Cluster),
        Route::get("/", web::page).of(Class::Cluster),
        Route::get("/docs", web::page).of(Class::Cluster),
        Route::get("/openapi.json", web::description).of(Class::Cluster),
        Route::get("/web/{folder}/{file}", web::file).of(Class::Cluster),
    ]
}

/// Every path that users may call, with the methods that it takes.
pub fn calls() -> Vec<(&'static str, &'static str)> {
    routes().iter().map(Route::call).collect()
}

/// The router of the users' port.
pub(crate) fn router(node: App) -> Router {
    router_of(layers::Callers::Users, routes().into_iter().map(Route::guarded).collect(), node)
}
