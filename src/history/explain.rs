//! The text of a failure: the response that fits no order, and how far the search came.

use super::operation::{ModelPath, RecordedOperation};
use super::search::SearchDeadEnd;
use super::tree::{ModelItem, ModelItemId};

/// How many operations of the linearizable prefix are shown.
const SHOWN: usize = 25;

pub(super) fn explain(operations: &[&RecordedOperation], dead_end: &SearchDeadEnd) -> String {
    let SearchDeadEnd { order, state, due, concurrent } = dead_end;
    let listed = |indices: &[usize]| indices.iter().map(|it| format!("  {}", operations[*it])).collect::<Vec<_>>();
    let mut lines = vec![format!("no order of the operations explains {}", operations[*due])];
    lines.push(format!("the longest linearizable prefix has {} operations, and ends with:", order.len()));
    lines.extend(listed(&order[order.len().saturating_sub(SHOWN)..]));
    lines.push("the state of the model is then:".to_owned());
    lines.extend(state.tree.items.iter().map(|(path, item)| format!("  {}", describe(*path, item))));
    for trashed in &state.tree.trash {
        let until = trashed.lasts_until;
        lines.extend(
            trashed.items.iter().map(|(at, item)| format!("  in the trash for {until:?}: {}", describe(*at, item))),
        );
    }
    if !concurrent.is_empty() {
        lines.push("these operations are concurrent, and do not help:".to_owned());
        lines.extend(listed(concurrent));
    }
    lines.join("\n")
}

fn describe(path: ModelPath, item: &ModelItem) -> String {
    let mut words = vec![path.to_string()];
    if let ModelItemId::Seen(id) = item.id {
        words.push(format!("id {id}"));
    }
    words.extend(item.versions.iter().map(|it| format!("v{} {:?}", it.number, it.content)));
    words.extend(item.shares.iter().map(|(user, permission)| format!("{user:?} may {permission:?}")));
    words.extend(item.lock.iter().map(|lock| format!("{lock:?}")));
    words.join(", ")
}
