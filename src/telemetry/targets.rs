//! Keeps log filters such as `ringmaster::consensus=debug` working.
//!
//! The target of a log line is its module path, which starts with the name of its crate (`ringmaster_consensus`).
//! Filters in users' configuration files may name the paths of release 0.1.0, which was a single crate. Both the old
//! and the current paths match.

/// The path of each logging module in release 0.1.0, and its path in 0.2.0. The longest matching entry applies.
const MOVED: &[(&str, &str)] = &[
    ("ringmaster::cli", "ringmaster_cli"),
    ("ringmaster::client", "ringmaster_client"),
    ("ringmaster::client::issuer", "ringmaster_client::oidc"),
    ("ringmaster::client::issuer::kept", "ringmaster_client::oidc::cache"),
    ("ringmaster::clock", "ringmaster_platform::clock"),
    ("ringmaster::consensus", "ringmaster_consensus"),
    ("ringmaster::consensus::handle::recall", "ringmaster_consensus::handle::rollback"),
    ("ringmaster::consensus::handle::room", "ringmaster_consensus::handle::free_space"),
    ("ringmaster::directory", "ringmaster_directory"),
    ("ringmaster::directory::accounts", "ringmaster_directory::service::accounts"),
    ("ringmaster::directory::accounts::by_issuer", "ringmaster_directory::service::accounts::oidc"),
    ("ringmaster::directory::admin", "ringmaster_directory::service::admin"),
    ("ringmaster::directory::allocator", "ringmaster_directory::placement::allocator"),
    ("ringmaster::directory::caller", "ringmaster_directory::service::caller"),
    ("ringmaster::directory::damage", "ringmaster_directory::repair::damage"),
    ("ringmaster::directory::detection", "ringmaster_directory::health::detection"),
    ("ringmaster::directory::endings", "ringmaster_directory::repair::expiry"),
    ("ringmaster::directory::leader", "ringmaster_directory::repair::leader"),
    ("ringmaster::directory::logins", "ringmaster_directory::service::logins"),
    ("ringmaster::directory::lookout", "ringmaster_directory::health::monitor"),
    ("ringmaster::directory::members", "ringmaster_directory::membership"),
    ("ringmaster::directory::placement", "ringmaster_directory::placement::leases"),
    ("ringmaster::directory::read_file", "ringmaster_directory::transfer::read_file"),
    ("ringmaster::directory::replication", "ringmaster_directory::repair"),
    ("ringmaster::directory::replication::shift", "ringmaster_directory::repair::scheduler"),
    ("ringmaster::directory::room", "ringmaster_directory::placement::free_space"),
    ("ringmaster::directory::rotation", "ringmaster_directory::security::rotation"),
    ("ringmaster::directory::secrets", "ringmaster_directory::security::secrets"),
    ("ringmaster::directory::store_file", "ringmaster_directory::transfer::store_file"),
    ("ringmaster::directory::users_certificate", "ringmaster_directory::security::users_certificate"),
    ("ringmaster::directory::welcome", "ringmaster_directory::security::setup_code"),
    ("ringmaster::directory::witness", "ringmaster_directory::security::audit_head"),
    ("ringmaster::doors", "ringmaster_api"),
    ("ringmaster::doors::s3::course", "ringmaster_api::s3::context"),
    ("ringmaster::fileserver", "ringmaster_fileserver"),
    ("ringmaster::fileserver::clearing", "ringmaster_fileserver::compaction"),
    ("ringmaster::fileserver::http::answer", "ringmaster_fileserver::http::error"),
    ("ringmaster::fileserver::store::refusal", "ringmaster_fileserver::store::write_errors"),
    ("ringmaster::fileserver::vouching", "ringmaster_fileserver::crash_verification"),
    ("ringmaster::listener", "ringmaster_listener"),
    ("ringmaster::listener::refusal", "ringmaster_listener::rejection"),
    ("ringmaster::monitoring", "ringmaster_listener::monitoring"),
    ("ringmaster::trust", "ringmaster_trust"),
];

/// Logging modules that moved after 0.2.0, and their current paths. Add an entry when you move or rename such a module.
const RENAMED: &[(&str, &str)] = &[
    ("ringmaster_consensus::handle::replicas", "ringmaster_consensus::handle::comparison"),
    ("ringmaster_directory::transfer::places", "ringmaster_directory::transfer::locations"),
    ("ringmaster_fileserver::joining", "ringmaster_fileserver::enrollment"),
    ("ringmaster_fileserver::stock", "ringmaster_fileserver::startup_scan"),
    ("ringmaster_fileserver::store::growing", "ringmaster_fileserver::store::file_writer"),
];

/// Returns `filter` with added directives for the current paths of all modules that it selects by a path from an
/// earlier release.
pub(crate) fn translate(filter: &str) -> String {
    apply_moves(&apply_moves(filter, "ringmaster:", MOVED), "ringmaster_", RENAMED)
}

fn apply_moves(filter: &str, prefix: &str, moves: &[(&str, &str)]) -> String {
    // A directive is `target[span{field=value}]=level`, where every part is optional.
    let released: Vec<(&str, &str)> = filter
        .split(',')
        .map(str::trim)
        .filter(|directive| directive.starts_with(prefix))
        .map(|directive| directive.split_at(directive.find(['[', '=']).unwrap_or(directive.len())))
        .collect();
    let mut added = Vec::new();
    for (old, new) in moves {
        // Targets match by prefix and the longest wins. Of two equal directives the later wins, so order them by
        // length.
        let mut covering: Vec<_> = released.iter().filter(|(target, _)| old.starts_with(target)).collect();
        covering.sort_by_key(|(target, _)| target.len());
        added.extend(covering.into_iter().map(|(_, rest)| format!("{new}{rest}")));
    }
    for (target, rest) in &released {
        let within = moves.iter().filter(|(old, _)| target.starts_with(old)).max_by_key(|(old, _)| old.len());
        added.extend(within.map(|(old, new)| format!("{new}{}{rest}", &target[old.len()..])));
    }
    // The user's own directives come last, so that one with a current path wins over a translated one.
    added.push(filter.to_owned());
    added.join(",")
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use tracing_subscriber::filter::{LevelFilter, Targets};

    use super::*;

    fn level(filter: &str, target: &str) -> LevelFilter {
        let targets: Targets = translate(filter).parse().expect("a valid filter");
        let levels = [LevelFilter::TRACE, LevelFilter::DEBUG, LevelFilter::INFO, LevelFilter::WARN, LevelFilter::ERROR];
        let enabled = |level: &LevelFilter| targets.would_enable(target, &level.into_level().expect("not OFF"));
        levels.into_iter().find(enabled).unwrap_or(LevelFilter::OFF)
    }

    #[test]
    fn released_paths_select_the_modules_that_moved() {
        let setup_code = "ringmaster_directory::security::setup_code";
        let scheduler = "ringmaster_directory::repair::scheduler";
        for (filter, target, expected) in [
            ("info,ringmaster::consensus=debug", "ringmaster_consensus::log", LevelFilter::DEBUG),
            ("info,ringmaster::consensus=debug", "ringmaster_api::http", LevelFilter::INFO),
            ("info,ringmaster::consensus::log=debug", "ringmaster_consensus::log::flusher", LevelFilter::DEBUG),
            ("info,ringmaster::consensus::log=debug", "ringmaster_consensus::apply", LevelFilter::INFO),
            ("info,ringmaster::doors::http=debug", "ringmaster_api::http::finish", LevelFilter::DEBUG),
            ("info,ringmaster::doors", "ringmaster_api::s3", LevelFilter::TRACE),
            ("warn,ringmaster::fileserver::stock=debug", "ringmaster_fileserver::startup_scan", LevelFilter::DEBUG),
            (
                "ringmaster_fileserver::stock=off,ringmaster_fileserver",
                "ringmaster_fileserver::startup_scan",
                LevelFilter::OFF,
            ),
            ("ringmaster_consensus::handle::replicas", "ringmaster_consensus::handle::comparison", LevelFilter::TRACE),
            ("warn,ringmaster=debug", scheduler, LevelFilter::DEBUG),
            ("warn,ringmaster::directory::replication=debug", scheduler, LevelFilter::DEBUG),
            ("warn,ringmaster::directory::welcome=error", setup_code, LevelFilter::ERROR),
            ("ringmaster::directory::welcome=off,ringmaster::directory=debug", setup_code, LevelFilter::OFF),
            ("ringmaster::directory::welcome=off,ringmaster::directory=debug", scheduler, LevelFilter::DEBUG),
            ("ringmaster_consensus=trace,ringmaster::consensus=warn", "ringmaster_consensus", LevelFilter::TRACE),
        ] {
            assert_eq!(level(filter, target), expected, "{filter} for {target}");
        }
    }

    #[test]
    fn every_current_path_is_a_module() {
        let crates = Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("src");
        for (_, new) in MOVED.iter().chain(RENAMED) {
            let path = crates.join(new.trim_start_matches("ringmaster_").replace("::", "/"));
            assert!(path.is_dir() || path.with_extension("rs").is_file(), "{new} has moved: update its entry");
        }
    }
}
