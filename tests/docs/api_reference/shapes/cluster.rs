//! Response types for operators: nodes, file servers, replication, members and backups.

use ringmaster::protocol::{accounts, admin, api, restore};

use super::super::schema::SchemaChecker;
use super::{text, time};

pub(super) fn check(shapes: &mut SchemaChecker<'_>) {
    check_nodes(shapes);
    check_servers(shapes);
    check_replication(shapes);
    check_admin(shapes);
}

fn check_nodes(shapes: &mut SchemaChecker<'_>) {
    let node = api::NodeInfo {
        node_id: 1,
        role: api::NodeRole::Leader,
        url: text(),
        peer: text(),
        reachable: false,
        last_seen: Some(time()),
        last_log_index: Some(1),
        applied_index: Some(1),
        lag: Some(0),
        snapshot_index: Some(1),
        disk_free: Some(1),
        room: api::NodeRoom::Low,
        sync_ms: Some(1),
        clock_off_ms: Some(1),
        version: text(),
        trouble: Some(text()),
    };
    let silent = api::NodeInfo {
        last_seen: None,
        last_log_index: None,
        applied_index: None,
        lag: None,
        snapshot_index: None,
        disk_free: None,
        sync_ms: None,
        clock_off_ms: None,
        version: String::new(),
        trouble: None,
        ..node.clone()
    };
    shapes.response("NodeInfo", &node, &silent);
    let change = api::SecretChange { under_way: true, keys: vec!["00".repeat(8)], waits_for: vec![text()] };
    shapes.response("SecretChange", &change, &change);
    let cluster = api::Cluster {
        cluster_id: text(),
        name: text(),
        node_id: 1,
        leader_id: Some(1),
        term: 1,
        schema: 1,
        directory_full: false,
        nodes: vec![node],
        secret_change: Some(change),
    };
    let minimal = api::Cluster { leader_id: None, nodes: Vec::new(), secret_change: None, ..cluster.clone() };
    shapes.response("Cluster", &cluster, &minimal);
    shapes.variants::<api::NodeRole>("NodeRole");
    shapes.variants::<api::NodeRoom>("NodeRoom");
}

fn check_servers(shapes: &mut SchemaChecker<'_>) {
    let checking = api::Checking { copies: 1, of: 2, damaged: 0 };
    shapes.response("Checking", &checking, &checking);
    let server = api::ServerInfo {
        server_id: 1,
        url: text(),
        state: api::ServerState::Down,
        epoch: 1,
        successor: Some(2),
        primaries: 1,
        backups: 1,
        bytes: 1,
        capacity: 1,
        zone: text(),
        down_since: Some(time()),
        awaited_ms: Some(1000),
        stale: 0,
        leaving: false,
        drained: false,
        moving: 0,
        held_up: Some(text()),
        checking: Some(checking),
        full: true,
        cannot_write: Some(text()),
    };
    let minimal = api::ServerInfo {
        successor: None,
        down_since: None,
        cannot_write: None,
        held_up: None,
        checking: None,
        ..server.clone()
    };
    shapes.response("ServerInfo", &server, &minimal);
    let machine = admin::Machine::new(text(), vec![1]);
    shapes.response("Machine", &machine, &machine);
    let ring = |servers| {
        admin::RingStatus::new(api::Ring { copies: 2, order: vec![1], servers }, 1, vec![machine.clone()], vec![text()])
    };
    let report = |status| ringmaster_protocol::admin::RingReport::new(status, [("1".to_owned(), 1)].into());
    shapes.response("Ring", &report(ring(vec![server])), &report(ring(Vec::new())));
    shapes.variants::<api::ServerState>("ServerState");
}

fn check_replication(shapes: &mut SchemaChecker<'_>) {
    let sweep = |through| api::SweepInfo { kind: api::SweepName::Copies, state: api::SweepState::Running, through };
    shapes.response("SweepInfo", &sweep(Some(text())), &sweep(None));
    let file = |name: Option<String>| api::FileAtRisk { file_id: 2, copies: 1, owner: name.clone(), path: name };
    shapes.response("FileAtRisk", &file(Some(text())), &file(None));
    let listed = |until: Option<String>| api::ToDelete {
        server_id: 1,
        copies: 1,
        bytes: until.as_ref().map(|_| 1),
        first_at: time(),
        last_at: time(),
        held_until: until,
    };
    shapes.response("ToDelete", &listed(Some(time())), &listed(None));
    let replication = api::Replication {
        pending: 1,
        in_flight: 1,
        bytes_per_second: 1,
        seconds_left: Some(1),
        oldest_age_ms: Some(1),
        last_run_at: Some(time()),
        by_copies: vec![0, 1],
        servers_down: 1,
        to_verify: 1,
        to_move: 1,
        sweeps: vec![sweep(None)],
        garbage: 1,
        to_delete: vec![listed(None)],
        backup_until: Some(time()),
        at_risk: vec![file(None)],
        held_up: Some(text()),
    };
    shapes.response("Replication", &replication, &api::Replication::default());
    shapes.variants::<api::SweepName>("SweepName");
    shapes.variants::<api::SweepState>("SweepState");
}

fn check_admin(shapes: &mut SchemaChecker<'_>) {
    let policy = admin::Policy {
        copies: 2,
        garbage_linger_ms: 1,
        garbage_grace_ms: 1,
        operation_ttl_ms: 1,
        session_ttl_ms: 1,
        receipt_ttl_ms: 1,
        rebalance_percent: 1,
        versions_keep: 1,
        versions_ms: 1,
        trash_ms: 1,
        quota_bytes: 1,
        quota_files: 1,
        extent_bytes: 4_194_304,
        part_min_bytes: 5_242_880,
        signup_mode: accounts::SignupMode::Open,
        audit_ms: 1,
        audit_bytes: 1,
        audit_files: true,
        held_up: Some(text()),
    };
    let full = |base| admin::FullPolicy::new(base, 1, 1);
    shapes.response("Policy", &full(policy.clone()), &full(admin::Policy { held_up: None, ..policy }));
    let mut health = ringmaster::protocol::cluster_health::ClusterHealth::default();
    health.actions.push(text());
    let unknown = ringmaster::protocol::cluster_health::DataHealth::default();
    let (mut data, mut measured) = (unknown, health.clone());
    (data.repair_seconds_left, data.usable_free_bytes) = (Some(1), Some(1));
    measured.data = Some(data);
    shapes.response("DataHealth", &data, &unknown);
    shapes.response("ClusterHealth", &measured, &health);
    let cause = ringmaster::protocol::safe_mode::SafeModeCause::default();
    shapes.response("SafeModeCause", &cause, &cause);
    let mut safe_mode = ringmaster::protocol::safe_mode::SafeMode::default();
    safe_mode.causes.push(cause);
    shapes.response("SafeMode", &safe_mode, &safe_mode);
    let failure = admin::ScrubFailure { server_id: 1, reason: text() };
    shapes.response("ScrubFailure", &failure, &failure);
    let scrubbing = admin::Scrubbing { started: vec![1], failed: vec![failure] };
    shapes.response("Scrubbing", &scrubbing, &admin::Scrubbing::default());
    let plan = admin::RingPlan {
        unreadable: 1,
        unreadable_bytes: 1,
        copies: 1,
        bytes: 1,
        room: Some(1),
        files: vec![api::FileAtRisk { file_id: 1, copies: 0, owner: Some(text()), path: Some(text()) }],
        next_cursor: Some(text()),
    };
    shapes.response("RingPlan", &plan, &admin::RingPlan::default());
    let token = ringmaster::protocol::join::JoinToken {
        authority: ringmaster::domain::PublicKey([1; 32]),
        id: ringmaster::domain::TokenId(2),
        ends_ms: 3,
        replaces: None,
    };
    let secret = ringmaster::protocol::secret::ClusterSecret::from_bytes([4; 32]);
    let created = admin::JoinTokenMade { token: token.sign(&secret), expires_at: time() };
    shapes.response("JoinTokenMade", &created, &created);
    let member = admin::AddMember { node_id: 1, url: text(), peer: text() };
    let members = admin::Members { free_id: 2, members: vec![member] };
    shapes.response("Members", &members, &members);
    let progress = |number| admin::MemberProgress {
        node_id: 4,
        stage: admin::MemberStage::CatchingUp,
        done: false,
        lag: number,
        snapshot_sent: number,
        snapshot_bytes: number,
    };
    shapes.response("MemberProgress", &progress(Some(1)), &progress(None));
    shapes.variants::<admin::MemberStage>("MemberStage");
    let mut checked = admin::NodeCheck::default();
    (checked.digest, checked.rows) = (Some(text()), Some(1));
    shapes.response("NodeCheck", &checked, &admin::NodeCheck::default());
    shapes.response("ReplicaCheck", &admin::ReplicaCheck::new(Some(1), vec![checked]), &admin::ReplicaCheck::default());
    let counts = restore::Came {
        entries: 1,
        users: 1,
        grants: 1,
        contents: 1,
        versions: 1,
        trash: 1,
        retentions: 1,
        properties: 1,
        keys: 1,
        groups: 1,
    };
    let status = |backup: Option<String>| restore::Status {
        came: backup.as_ref().map(|_| counts),
        state: restore::State::New,
        backup,
        cluster_id: text(),
        cluster_name: text(),
        schema_version: 1,
        data_key: Some(restore::DataKey { secret: "00".repeat(8), sealed: "AAAA".to_owned() }),
    };
    shapes.response(
        "RestoreStatus",
        &status(Some("00".repeat(32))),
        &restore::Status { data_key: None, ..status(None) },
    );
    shapes.variants::<restore::State>("RestoreState");
}
