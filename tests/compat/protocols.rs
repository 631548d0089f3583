//! An S3 or WebDAV request that succeeded in a frozen release still succeeds, unless `wrong_results.toml` lists it.
//!
//! The program that recorded the releases' results also sends the requests here, so both see the same requests.

use std::process::Command;

use ringmaster_harness::{ServeProcess, this_release};
use ringmaster_testkit::packages::from_pypi;
use ringmaster_testkit::skip::skip;

use crate::release::{output, repository};

#[test]
fn s3_and_webdav_requests_that_succeeded_still_succeed() {
    let botocore = match from_pypi("clients/s3_requests") {
        Ok(folder) => folder,
        Err(why) => return skip("S3 and WebDAV compatibility", &format!("botocore could not be installed: {why}")),
    };
    let ports = ServeProcess::ports();
    let mut command = Command::new("/usr/bin/python3");
    command.arg("-B").arg(repository().join("scripts/lib/freeze/requests_gate.py")).env("PYTHONPATH", botocore);
    output(command.arg("--port").arg(ports[0].number().to_string()).arg(this_release()).arg("check"));
}
