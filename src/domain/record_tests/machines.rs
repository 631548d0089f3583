//! `min_copies`, partial changes of the policy, and the machines of file servers.

use super::*;
use crate::PolicyUpdate;
use crate::rows::Server;

pub(super) fn records(golden: &mut GoldenRecords) {
    golden.add("row.policy.min_copies", &Policy { min_copies: Some(2), ..Policy::default() });
    let server = Server::new(ServerId(1), ServerUuid(0xabc), ClusterTime(0));
    golden.add("row.server.machine", &Server { named_machine: "m".to_owned(), ..server });

    let values = PolicyUpdate {
        trash_ms: Some(0),
        garbage_quarantine_ms: Some(5),
        min_copies: Some(2),
        ..PolicyUpdate::default()
    };
    golden.command("change_policy", command::ChangePolicy { admin: UserId(1), values }.into());
    let server = command::RegisterServer {
        uuid: ServerUuid(0xabc),
        url: "https://a:1".to_owned(),
        zone: String::new(),
        capacity: 7,
        last: None,
        next: Some(Incarnation(2)),
        doubts: false,
    };
    golden.command("register_on_machine", command::RegisterOnMachine { server, machine: "m".to_owned() }.into());
    golden.command("set_machine", command::SetMachine { server_id: ServerId(1), machine: "m".to_owned() }.into());
}
