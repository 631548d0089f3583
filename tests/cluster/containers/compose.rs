//! `cluster/compose`.

use serde_json::Value;

use super::{ContainerSpec, FolderMap, assert_cluster_works, empty_cluster, read_repo_file, strings, yaml};

const FOLDER: &str = "cluster/compose";

#[tokio::test(flavor = "multi_thread")]
async fn compose_cluster_starts_without_manual_steps() {
    let Some(documents) = yaml(&format!("{FOLDER}/compose.yaml")) else { return };
    let cluster = empty_cluster();
    let dir = cluster.dir.path();
    let (mut containers, mut secrets) = (Vec::new(), None);
    for (name, service) in documents[0]["services"].as_object().expect("services") {
        let (mut folders, mut file) = (FolderMap::default(), None);
        for volume in strings(&service["volumes"]) {
            let (from, to) = volume.trim_end_matches(":ro").split_once(':').expect("from:to");
            match from.strip_prefix("./") {
                Some(own) => file = Some((own, to)),
                None => {
                    assert!(
                        documents[0]["volumes"].as_object().is_some_and(|known| known.contains_key(from)),
                        "{from}"
                    );
                    folders.add(to, dir.join("volumes").join(from));
                }
            }
        }
        let Some((file, to)) = file else {
            secrets = Some((folders, service["command"].clone()));
            continue;
        };
        let verb = if name.starts_with("directory") { "directory" } else { "fileserver" };
        assert_eq!(strings(&service["command"]), ["ringmaster", verb, "--config", to], "{name}");
        assert_eq!(service["depends_on"]["secrets"]["condition"], "service_completed_successfully", "{name}");
        assert_eq!((&service["read_only"], &service["cap_drop"][0]), (&Value::Bool(true), &"ALL".into()), "{name}");
        let mut called: Vec<(String, u16)> = [7402, 7403].map(|port| (format!("{name}:{port}"), port)).into();
        called.retain(|(_, port)| (*port == 7402) == (verb == "directory"));
        for published in service["ports"].as_array().into_iter().flatten() {
            let (outside, inside) = published.as_str().and_then(|text| text.rsplit_once(':')).expect("host:port:port");
            called.push((outside.to_owned(), inside.parse().expect("a port")));
        }
        let environment = service["environment"].as_object().expect("variables").iter();
        containers.push(ContainerSpec {
            name: name.clone(),
            verb,
            configuration: read_repo_file(&format!("{FOLDER}/{file}")),
            environment: environment
                .map(|(key, value)| (key.clone(), value.as_str().expect("text").to_owned()))
                .collect(),
            addresses: called,
            folders,
        });
    }
    let (folders, mut command) = secrets.expect("a service makes the secrets");
    let script = command[2].as_str().expect("a script").replace("$$", "$");
    // The image has the account `ringmaster`.
    assert!(script.contains("chown -R ringmaster: "), "the secrets stay root's: {script}");
    command[2] = script.replace("chown -R ringmaster: ", "ls ").into();
    // Every `docker compose up` reruns the script.
    folders.run(&command);
    let made = dir.join("volumes/secret/cluster.secret");
    let first = std::fs::read(&made).expect("made");
    folders.run(&command);
    assert_eq!(std::fs::read(&made).expect("still there"), first, "the secret stays as it is");
    assert_cluster_works(cluster, &made, containers).await;
}
