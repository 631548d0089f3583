//! The README and the getting-started page, followed from an archive of this build. `scripts/test-release` does the
//! same with a release archive in a minimal Debian system.

use std::fs::{Permissions, set_permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

use ringmaster_testkit::skip::skip;

#[test]
fn the_guide_leads_from_one_machine_to_three() {
    if !Command::new("unshare").args(["--net", "true"]).status().is_ok_and(|status| status.success()) {
        return skip("network namespaces", "they need root");
    }
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let folder = tempfile::tempdir().expect("a temporary folder");
    set_permissions(folder.path(), Permissions::from_mode(0o755)).expect("an ordinary user may enter it");
    let archive = folder.path().join(concat!("ringmaster-", env!("CARGO_PKG_VERSION"), "-linux-x86_64.tar.gz"));

    let packed =
        Command::new(root.join("scripts/lib/archive")).arg(env!("CARGO_BIN_EXE_ringmaster")).arg(&archive).status();
    assert!(packed.expect("the script starts").success(), "packing failed; see the output above");
    let followed =
        Command::new("python3").arg(root.join("tests/guide/follow.py")).arg(&archive).arg(folder.path()).status();
    assert!(followed.expect("Python starts").success(), "a command of the guide failed; see the output above");
}
