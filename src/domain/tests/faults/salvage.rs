//! A state that has lost rows of any table, or has older versions of them, is consistent and usable after a salvage.

use proptest::prelude::*;
use ringmaster_domain::{MemoryStore, ReadStore, Schema, Store, Table, WallTime, check, query, salvage};

use super::source::Source;
use super::{config, populated, steps};

/// Replaces every `stride`-th row of `table` with its version in `older`, if there is one.
fn damage(store: &mut MemoryStore, older: &MemoryStore, table: Table, stride: usize) {
    let rows = store.rows().chain(older.rows()).filter(|row| row.0 == table);
    for key in rows.step_by(stride).map(|(_, key, _)| key.to_vec()).collect::<Vec<_>>() {
        match older.get(table, &key).unwrap() {
            Some(value) => store.put(table, &key, &value).unwrap(),
            None => store.delete(table, &key).unwrap(),
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: config().cases / 10, max_shrink_iters: 0, ..config() })]

    #[test]
    fn a_salvaged_state_keeps_every_invariant(before in steps(150), after in steps(150), stride in 1..4_usize) {
        let mut fixture = populated();
        before.iter().for_each(|step| fixture.step(step, false));
        let older = fixture.counting.store.clone();
        after.iter().for_each(|step| fixture.step(step, false));
        let intact = fixture.counting.store.clone();
        let cluster = query::cluster_info(&intact).unwrap().unwrap();
        let mut broken = Vec::new();
        for table in Table::KNOWN.into_iter().filter(|table| intact.rows().any(|row| row.0 == *table)) {
            for (kind, older) in [("lost", &MemoryStore::new()), ("outdated", &older)] {
                let mut store = intact.clone();
                damage(&mut store, older, table, stride);
                salvage::restore_identity(&mut store, &cluster, Schema::NEWEST).unwrap();
                salvage::reconcile(&mut store, WallTime(1)).unwrap();
                if let Some(violation) = check(&store).unwrap().first() {
                    broken.push(format!("{kind} rows of {table:?}: {violation:?}"));
                    continue;
                }
                if salvage::role(table) != salvage::TableRole::Primary {
                    let mut kept = intact.rows().filter(|row| matches!(row.0, Table::Entries | Table::Versions));
                    assert!(kept.all(|(table, key, _)| store.get(table, key).unwrap().is_some()), "{table:?}");
                }
                if matches!(table, Table::Entries | Table::Contents | Table::Users) {
                    fixture.counting.store = store;
                    after.iter().take(20).for_each(|step| fixture.step(step, false));
                    fixture.run_leader_jobs(&mut Source::new(&[]));
                    fixture.assert_consistent();
                }
            }
        }
        assert!(broken.is_empty(), "{broken:#?}");
    }
}
