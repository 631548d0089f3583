//! `cluster/kubernetes`.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};

use super::{ContainerSpec, FolderMap, assert_cluster_works, empty_cluster, read_repo_file, strings, yaml};
use ringmaster_harness::METRICS_TOKEN;
use ringmaster_testkit::packages::from_pypi;
use ringmaster_testkit::skip::skip;

const FOLDER: &str = "cluster/kubernetes";

/// All resources, and the kustomization that names their files.
fn manifests() -> Option<(Value, Vec<Value>)> {
    let kustomization = yaml(&format!("{FOLDER}/kustomization.yaml"))?.remove(0);
    let files = strings(&kustomization["resources"]);
    let resources = files.iter().filter_map(|file| yaml(&format!("{FOLDER}/{file}"))).flatten().collect();
    Some((kustomization, resources))
}

fn of_kind<'a>(resources: &'a [Value], kind: &str) -> Vec<&'a Value> {
    let found: Vec<&Value> = resources.iter().filter(|resource| resource["kind"] == kind).collect();
    assert!(!found.is_empty(), "there is no {kind}");
    found
}

fn names(list: &Value) -> BTreeSet<&str> {
    list.as_array().into_iter().flatten().filter_map(|item| item["name"].as_str()).collect()
}

fn list(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

#[test]
fn manifest_references_resolve() {
    let Some((kustomization, resources)) = manifests() else { return };
    let configurations = names(&kustomization["configMapGenerator"]);
    let sets = of_kind(&resources, "StatefulSet");
    for set in &sets {
        let (name, pod) = (set["metadata"]["name"].as_str().expect("a name"), &set["spec"]["template"]["spec"]);
        let services = of_kind(&resources, "Service");
        assert!(services.iter().any(|service| service["metadata"]["name"] == set["spec"]["serviceName"]), "{name}");
        let mut volumes = names(&pod["volumes"]);
        volumes
            .extend(list(&set["spec"]["volumeClaimTemplates"]).filter_map(|claim| claim["metadata"]["name"].as_str()));
        for volume in list(&pod["volumes"]).filter_map(|volume| volume["configMap"]["name"].as_str()) {
            assert!(configurations.contains(volume), "{name}: {volume} is not made by kustomization.yaml");
        }
        assert_eq!(pod["securityContext"]["runAsNonRoot"], true, "{name}");
        for container in list(&pod["containers"]).chain(list(&pod["initContainers"])) {
            let wanted = json!({"allowPrivilegeEscalation": false, "readOnlyRootFilesystem": true, "capabilities": {"drop": ["ALL"]}});
            assert_eq!(container["securityContext"], wanted, "{name}");
            assert!(names(&container["volumeMounts"]).is_subset(&volumes), "{name}: a volume is missing");
            if container["name"] == "ringmaster" {
                assert_eq!(container["readinessProbe"]["httpGet"]["path"], "/readyz", "{name}");
            }
            let ports = names(&container["ports"]);
            for probe in ["startupProbe", "livenessProbe", "readinessProbe"] {
                let port = container[probe]["httpGet"]["port"].as_str();
                assert!(port.is_none_or(|port| ports.contains(port)), "{name}: {probe} asks at {port:?}");
            }
        }
    }
    for resource in of_kind(&resources, "Service").into_iter().chain(of_kind(&resources, "PodDisruptionBudget")) {
        let selector = &resource["spec"]["selector"];
        let labels = selector.get("matchLabels").unwrap_or(selector);
        let set = sets.iter().find(|set| set["spec"]["template"]["metadata"]["labels"] == *labels);
        let set = set.unwrap_or_else(|| panic!("{labels} selects nothing"));
        let ports = names(&set["spec"]["template"]["spec"]["containers"][0]["ports"]);
        for port in list(&resource["spec"]["ports"]) {
            assert!(ports.contains(port["targetPort"].as_str().expect("a name")), "{port} leads nowhere");
        }
    }
}

#[test]
fn manifests_match_the_kubernetes_schemas() {
    let home = match from_pypi("clients") {
        Ok(home) => home,
        Err(why) => {
            return skip("a check against the schemas of Kubernetes", &format!("they could not be fetched: {why}"));
        }
    };
    let check = "import sys, yaml, kubernetes_validate as schemas
for name in sys.argv[1:]:
    for resource in yaml.safe_load_all(open(name, encoding='utf-8')):
        for version in '1.28', '1.37':
            schemas.validate(resource, version, strict=True)";
    let files = ["directory.yaml", "fileserver.yaml"].map(|file| format!("{FOLDER}/{file}"));
    let checked = Command::new("/usr/bin/python3")
        .args(["-c", check])
        .args(files)
        .env("PYTHONPATH", &home)
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .output()
        .expect("python3 runs");
    super::assert_success(&checked);
}

#[tokio::test(flavor = "multi_thread")]
async fn pods_form_a_working_cluster() {
    let Some((kustomization, resources)) = manifests() else { return };
    let cluster = empty_cluster();
    let given = cluster.dir.path().join("given");
    fs::create_dir(&given).expect("made");
    let page = read_repo_file("docs/operate/install.md");
    for (name, text) in [("cluster.secret", &*"5a".repeat(32)), ("metrics.token", METRICS_TOKEN)] {
        assert!(page.contains(&format!("--from-literal={name}=")), "docs/operate/install.md makes no {name}");
        fs::write(given.join(name), text).expect("written");
        // Kubernetes makes secrets readable by the pod's group.
        fs::set_permissions(given.join(name), fs::Permissions::from_mode(0o440)).expect("set");
    }
    let mut containers = Vec::new();
    for set in of_kind(&resources, "StatefulSet") {
        let first = set["spec"]["ordinals"]["start"].as_u64().unwrap_or(0);
        for at in first..first + set["spec"]["replicas"].as_u64().expect("a number") {
            containers.push(pod(cluster.dir.path(), &kustomization, set, at));
        }
    }
    assert_cluster_works(cluster, &given.join("cluster.secret"), containers).await;
}

/// The container that Kubernetes would create for pod `at` of a StatefulSet.
fn pod(dir: &Path, kustomization: &Value, set: &Value, at: u64) -> ContainerSpec {
    let (template, service) = (&set["spec"]["template"]["spec"], set["spec"]["serviceName"].as_str().expect("a name"));
    let name = format!("{}-{at}", set["metadata"]["name"].as_str().expect("a name"));
    let container = &template["containers"][0];
    let mut folders = FolderMap::default();
    folders.add("/run/given", dir.join("given"));
    folders.add("/run/ringmaster", dir.join(&name).join("secrets"));
    folders.add("/var/lib/ringmaster", dir.join(&name).join("data"));
    for before in list(&template["initContainers"]) {
        folders.run(&before["command"]);
    }
    let mut environment: Vec<(String, String)> = Vec::new();
    for variable in list(&container["env"]) {
        let value = match variable["valueFrom"]["fieldRef"]["fieldPath"].as_str() {
            Some("metadata.name") => name.clone(),
            Some("metadata.labels['apps.kubernetes.io/pod-index']") => at.to_string(),
            Some("spec.nodeName") => format!("machine-{at}"),
            Some(other) => panic!("{other} is not known here"),
            None => variable["value"].as_str().expect("text").to_owned(),
        };
        let value = environment.iter().fold(value, |text, (name, known)| text.replace(&format!("$({name})"), known));
        environment.push((variable["name"].as_str().expect("a name").to_owned(), value));
    }
    let configuration = list(&template["volumes"]).find_map(|volume| volume["configMap"]["name"].as_str());
    let mut generated =
        list(&kustomization["configMapGenerator"]).filter(|generated| generated["name"].as_str() == configuration);
    let file = generated.next().and_then(|generated| generated["files"][0].as_str()).expect("a configuration");
    let verb = if file.starts_with("directory") { "directory" } else { "fileserver" };
    let command = ["ringmaster", verb, "--config", &format!("/etc/ringmaster/{file}")];
    assert_eq!(strings(&container["command"]), command, "{name}");
    let ports = list(&container["ports"]).filter_map(|port| u16::try_from(port["containerPort"].as_u64()?).ok());
    // Only full names resolve here: a shorter one would be a public name for a client outside the namespace.
    let namespace = kustomization["namespace"].as_str().expect("a namespace");
    ContainerSpec {
        addresses: ports.map(|port| (format!("{name}.{service}.{namespace}.svc.cluster.local:{port}"), port)).collect(),
        configuration: read_repo_file(&format!("{FOLDER}/{file}")),
        name,
        verb,
        environment,
        folders,
    }
}
