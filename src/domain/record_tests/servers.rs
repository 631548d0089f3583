//! File servers in every state.

use super::GoldenRecords;
use crate::rows::{RecountProgress, ReplicaTally, Server, ServerState, UnconfirmedCopies};
use crate::{BlobId, ClusterTime, Epoch, Incarnation, ServerId, ServerUuid, WallTime};

pub(super) fn rows(golden: &mut GoldenRecords) {
    let server = |state, down_since| Server {
        url: "http://127.0.0.1:3031".to_owned(),
        zone: "a".to_owned(),
        epoch: Epoch(2),
        state,
        full: true,
        capacity: 1 << 40,
        primaries: 3,
        backups: 4,
        bytes: 5,
        down_since,
        ..Server::new(ServerId(1), ServerUuid(0xabc), ClusterTime(0))
    };
    let leaving = Server {
        stale: 7,
        changed_at: ClusterTime(8),
        flaps: 9,
        incarnation: Some(Incarnation(10)),
        leaving: true,
        ..server(ServerState::Draining, None)
    };
    golden.add("row.server.leaving", &leaving);
    let tally = ReplicaTally { primaries: 1, backups: 2, bytes: 3, stale: 4 };
    let recount = |through| Some(RecountProgress { through, tally });
    golden.add("row.server.recount", &Server { recount: recount(Some(BlobId(5))), ..leaving.clone() });
    golden.add("row.server.recount.new", &Server { recount: Some(RecountProgress::default()), ..leaving.clone() });
    let doubt = |tally| Some(UnconfirmedCopies { from: Epoch(1), tally, since: ClusterTime(7) });
    golden.add("row.server.doubt", &Server { doubt: doubt(Some(tally)), ..leaving.clone() });
    golden.add("row.server.doubt.uncounted", &Server { doubt: doubt(None), ..leaving.clone() });
    golden.add("row.server.confirmed", &Server { counted_from: Some(Epoch(1)), ..leaving.clone() });
    golden.add("row.server.again", &Server { previous: Some(Incarnation(9)), ..leaving });
    golden.add("row.server.up", &server(ServerState::Up, None));
    golden.add("row.server.down", &server(ServerState::Down, Some(WallTime(6))));
    golden.add("row.server.draining", &server(ServerState::Draining, None));
}
