//! `ringmaster import` from a real MinIO. The scenarios are in `tests/clients/import`, and start their own servers.

use std::path::Path;
use std::process::Command;

use crate::s3::run_ok;
use ringmaster_harness::{ServeProcess, this_release};
use ringmaster_testkit::skip::skip;

async fn run(scenario: &str) {
    if Command::new("minio").arg("--version").output().is_err() {
        return skip("the import from MinIO", "minio is not installed (see scripts/prerequisites --test-all)");
    }
    let ports = [(); 2].map(|()| ServeProcess::ports());
    let mut command = Command::new("/usr/bin/python3");
    command.arg("-B").arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/clients/import/scenarios.py"));
    command.arg(scenario).env("RINGMASTER_BIN", this_release());
    command.env("PORTS", format!("{} {}", ports[0][0].number(), ports[1][0].number()));
    run_ok(command).await;
}

macro_rules! scenarios {
    ($($scenario:ident),*) => {
        $(#[tokio::test]
        async fn $scenario() {
            run(stringify!($scenario)).await;
        })*
    };
}

scenarios!(history, repeats, confirmations, exposure, bad_input, faults, other_stores, guide);
scenarios!(version_actions, version_samples, anonymous_denials, blocking_denials, hidden_keys, old_schema);
scenarios!(local_keys_below_objects, folder_holds, throttled_key);
