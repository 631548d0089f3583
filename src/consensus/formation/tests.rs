use super::*;

fn member(id: u64) -> ClusterMember {
    ClusterMember {
        id: NodeId(id),
        url: format!("http://user.invalid/{id}"),
        peer: format!("http://peer.invalid/{id}"),
    }
}

fn identity() -> NodeIdentity {
    NodeIdentity {
        node_id: NodeId(2),
        cluster_name: "c".into(),
        cluster: None,
        removed: false,
        promised: Schema::FIRST,
        lost_ack: None,
        lineage: RecoveryLineage::default(),
    }
}

fn form(id: u128) -> FormRequest {
    FormRequest {
        cluster_id: ClusterId(id).to_string(),
        cluster_name: "c".into(),
        members: [1, 2].iter().map(|id| StoredMember::from(&member(*id))).collect(),
        schema: Schema::FIRST.0,
        generation: Generation::ORIGINAL,
    }
}

#[test]
fn node_joins_only_one_cluster() {
    let formed = accept(&identity(), form(7)).unwrap();
    assert_eq!(formed.cluster, Some(FormedCluster { id: ClusterId(7), members: vec![member(1), member(2)] }));
    assert_eq!(accept(&formed, form(7)).unwrap(), formed, "told twice is told once");
    assert!(accept(&formed, form(8)).unwrap_err().contains("already"));
    let error = accept(&identity(), FormRequest { cluster_name: "d".into(), ..form(7) }).unwrap_err();
    assert!(error.contains("correct one of the configurations"), "{error}");
    assert!(accept(&identity(), FormRequest { cluster_id: "nonsense".into(), ..form(7) }).is_err());
}

#[test]
fn identity_persists_and_belongs_to_one_node() {
    let dir = tempfile::tempdir().unwrap();
    let data = NodeDataDir::acquire(dir.path()).unwrap();
    assert_eq!(data.identity(NodeId(2), "c").unwrap(), identity());
    let formed = accept(&identity(), form(7)).unwrap();
    data.save(&formed).unwrap();
    assert_eq!(data.identity(NodeId(2), "c").unwrap(), formed);
    assert!(data.identity(NodeId(3), "c").unwrap_err().to_string().contains("belongs to node 2"));
    assert!(data.identity(NodeId(2), "d").unwrap_err().to_string().contains("belongs to the cluster"));
    let error = NodeDataDir::acquire(dir.path()).err().unwrap().to_string();
    assert!(error.contains("in use by another process"), "{error}");
    std::fs::write(dir.path().join("node.json"), "{}").unwrap();
    assert!(format!("{:#}", data.identity(NodeId(2), "c").unwrap_err()).contains("is damaged"));
}

#[test]
fn the_format_rises_only_with_a_recovery() {
    let dir = tempfile::tempdir().unwrap();
    let data = NodeDataDir::acquire(dir.path()).unwrap();
    let stored = |identity: &NodeIdentity| {
        data.save(identity).unwrap();
        serde_json::from_slice::<serde_json::Value>(&std::fs::read(dir.path().join("node.json")).unwrap()).unwrap()
    };
    let original = stored(&accept(&identity(), form(7)).unwrap());
    assert!(original["format"] == 1 && original.get("lineage").is_none(), "{original}");
    let generation = Generation::after(0, 9).unwrap();
    let mut joined = accept(&identity(), FormRequest { generation, ..form(7) }).unwrap();
    assert_eq!(stored(&joined)["format"], 2);
    assert_eq!(data.identity(NodeId(2), "c").unwrap().lineage.generation, generation);
    joined.lineage.superseded_by = Generation::after(1, 3);
    stored(&joined);
    assert!(data.identity(NodeId(2), "c").unwrap_err().to_string().contains("recovered without this node"));
}

#[test]
fn fuzz_node_json() {
    let dir = tempfile::tempdir().unwrap();
    let data = NodeDataDir::acquire(dir.path()).unwrap();
    data.save(&accept(&identity(), form(7)).unwrap()).unwrap();
    let path = dir.path().join("node.json");
    let valid = std::fs::read(&path).unwrap();
    ringmaster_testkit::fuzz::try_file_contents(&[&valid], |bytes| {
        std::fs::write(&path, bytes).unwrap();
        if let Ok(read) = data.identity(NodeId(2), "c") {
            data.save(&read).unwrap();
            assert_eq!(data.identity(NodeId(2), "c").unwrap(), read);
        }
    });
}
