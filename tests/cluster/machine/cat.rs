use std::io::Read;
use std::process::Stdio;

use super::{Workstation, is_device, noise};

#[tokio::test(flavor = "multi_thread")]
async fn exits_quietly_when_the_reader_closes() {
    let desk = Workstation::new().await;
    desk.store("/a", noise(8 << 20)).await;
    let mut command = desk.ringmaster(&["cat", "/a", "/a"]);
    let (code, printed) = tokio::task::spawn_blocking(move || {
        let mut child = command.spawn().expect("it starts");
        let mut out = child.stdout.take().expect("piped");
        out.read_exact(&mut [0; 10]).expect("ten bytes");
        drop(out);
        let output = child.wait_with_output().expect("it ends");
        (output.status.code(), String::from_utf8_lossy(&output.stderr).into_owned())
    })
    .await
    .expect("no panic");
    assert_eq!((code, printed.as_str()), (Some(0), ""));
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_to_any_kind_of_stdout() {
    let desk = Workstation::new().await;
    desk.store("/a", "bytes").await;
    let file = desk.write("file", "mine ");
    std::fs::hard_link(&file, desk.at("other")).expect("linked");
    desk.sh("exec \"$R\" cat /a /a >> file").await.assert_exit(0, &[]);
    assert_eq!(desk.read("other"), b"mine bytesbytes");
    let mut command = desk.ringmaster(&["cat", "/a"]);
    command.stdout(Stdio::from(std::fs::File::options().write(true).open("/dev/full").expect("a device")));
    super::finish(command).await.assert_exit(1, &["No space left on device", "hint: free up space"]);
    let Some(null) = desk.device("null", "3") else { return };
    desk.sh("exec \"$R\" cat /a > null").await.assert_exit(0, &[]);
    assert!(is_device(&null));
}
