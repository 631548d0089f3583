//! S3 with common clients. Their scripts are in `tests/clients`.

use std::path::Path;
use std::process::{Command, Output};
use std::time::Duration;

use serde_json::json;

use crate::proxies::start_for_s3;
use ringmaster_harness::{Cluster, Setup, User, until};

/// An access key and its secret.
pub(crate) struct AccessKey(pub(crate) String, pub(crate) String);

impl AccessKey {
    pub(crate) async fn create(cluster: &Cluster, user: &User) -> Self {
        let (status, created) = cluster.post(user, 0, "/keys", &json!({"name": "s3", "permission": "write"})).await;
        assert_eq!(status, 201, "{created}");
        let field = |of: &str| created[of].as_str().expect("text").to_owned();
        Self(field("access_key"), field("secret_key"))
    }

    /// The command for a script in `tests/clients`. `ENDPOINTS` holds the S3 URLs of all nodes, and `ENDPOINT` that of
    /// the first.
    pub(crate) fn client(&self, cluster: &Cluster, program: &str, script: &str) -> Command {
        let endpoints: Vec<String> = (0..cluster.nodes.len()).map(|node| cluster.s3_url(node)).collect();
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/clients").join(script);
        let mut command = Command::new(program);
        command.arg(script).current_dir(cluster.dir.path());
        command.env("HOME", cluster.dir.path()).env("no_proxy", "*").env("NO_PROXY", "*");
        // The machine may set `AWS_CA_BUNDLE`, which rclone cannot use.
        command.env_remove("AWS_CA_BUNDLE").env("ENDPOINT", &endpoints[0]).env("ENDPOINTS", endpoints.join(" "));
        command.env("AWS_ACCESS_KEY_ID", &self.0).env("AWS_SECRET_ACCESS_KEY", &self.1);
        command
    }
}

pub(crate) async fn run(mut command: Command) -> Output {
    let output = tokio::task::spawn_blocking(move || command.output()).await.expect("it ends");
    output.expect("it is installed: see scripts/prerequisites --test-all")
}

/// Runs a client, which must succeed.
pub(crate) async fn run_ok(command: Command) {
    let output = run(command).await;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    assert!(output.status.success(), "{}\n{}", text(&output.stdout), text(&output.stderr));
}

/// Runs a client. The nodes from `first` on are killed in turn meanwhile, the leader among them.
pub(crate) async fn run_while_killing_nodes(cluster: &mut Cluster, first: usize, client: Command) {
    let mut work = tokio::spawn(run_ok(client));
    let mut turn = 0;
    loop {
        tokio::select! {
            done = &mut work => {
                done.expect("the client comes to its end");
                break;
            }
            () = tokio::time::sleep(Duration::from_secs(5)) => {}
        }
        turn += 1;
        let node = first + turn % (cluster.nodes.len() - first);
        cluster.nodes[node].kill();
        cluster.nodes[node].start();
        cluster.wait_ready().await;
    }
    assert!(turn > 0, "nothing was killed");
}

#[tokio::test(flavor = "multi_thread")]
async fn every_call_as_boto3_sends_it() {
    let cluster = Cluster::start(3, 2).await;
    let user = cluster.user("ada").await;
    let key = AccessKey::create(&cluster, &user).await;
    run_ok(key.client(&cluster, "/usr/bin/python3", "boto3_calls.py")).await;

    // The other APIs show the same files.
    assert_eq!(cluster.read(&user, 1, "/photos/sent").await, Ok(b"by url".to_vec()));
    assert_eq!(cluster.put_with_retry(&user, 2, "/write?path=/photos/by/rest", b"by rest").await.0, 201);
    let listed = run(key.client(&cluster, "/bin/sh", "rclone_cat.sh")).await;
    assert_eq!(String::from_utf8_lossy(&listed.stdout), "by rest", "{}", String::from_utf8_lossy(&listed.stderr));
}

#[tokio::test(flavor = "multi_thread")]
async fn aws_cli_survives_leader_kills() {
    let mut cluster = Cluster::start(3, 2).await;
    let key = AccessKey::create(&cluster, &cluster.user("ada").await).await;
    let client = key.client(&cluster, "/bin/bash", "aws.sh");
    run_while_killing_nodes(&mut cluster, 1, client).await;
}

/// A tree is synchronised, backed up, pruned and restored through a load balancer, while the nodes are killed in turn,
/// including the leader and the node in use.
#[tokio::test(flavor = "multi_thread")]
async fn rclone_s3cmd_and_restic_survive_kills_of_their_node() {
    let mut cluster = Cluster::prepare(&Setup::new(3, 3));
    cluster.start_all();
    cluster.wait_ready().await;
    cluster.admin = cluster.user("admin").await;
    cluster.wait_for_servers(3).await;
    let user = cluster.user("ada").await;
    let key = AccessKey::create(&cluster, &user).await;
    let proxy = start_for_s3(&cluster).await;
    let mut client = key.client(&cluster, "/bin/bash", "backups.sh");
    client.env("ENDPOINT", &proxy.url);
    run_while_killing_nodes(&mut cluster, 0, client).await;

    // The space of pruned and deleted objects is reclaimed, as S3 clients expect.
    until("the room comes back", async || {
        let usage = cluster.get_as(&user, 0, "/usage").await.1;
        usage["files"] == 0 && usage["bytes"] == 0
    })
    .await;
}
