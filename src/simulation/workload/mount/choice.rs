//! Chooses the next calls.

use fastrand::Rng;

use super::call::{MountCall, MountFileName};
use super::edit::PatchEdit;
use super::model::MountModel;
use crate::scenario::one_of;

/// Calls to send at the same time. Only patches of one file come together, because their versions reveal the commit
/// order.
pub(super) fn choose(random: &mut Rng, model: &MountModel, names: &[MountFileName]) -> Vec<MountCall> {
    let other = names[random.usize(..names.len())];
    let Some((&at, file)) = random.choice(&model.files) else { return vec![MountCall::Create(other)] };
    let patch = |random: &mut Rng, at, draft, lease| {
        let edit = PatchEdit::choose(random, file.bytes.len());
        MountCall::Patch { at, edit, writer: one_of(random, [0, 1, 1, 2]), draft, lease }
    };
    let call = match (random.u8(..28), &model.draft) {
        (0 | 1, _) => MountCall::Create(other),
        (2, _) => MountCall::Unlink(at),
        (3 | 4, _) if other != at => MountCall::Rename { from: at, to: other, no_replace: random.bool() },
        (5, _) => MountCall::SetUid(at, model.events.len() as u32),
        // Smaller than an extent, so an interrupted request leaves no unfinished upload.
        (6, _) => MountCall::Replace(at, (0..random.usize(..4000)).map(|_| random.u8(..)).collect()),
        (7..13, None) => MountCall::OpenDraft { at, file_id: file.id, empty: random.bool() },
        (7..10, Some(draft)) => MountCall::PatchDraft(draft.id, PatchEdit::choose(random, draft.bytes.len())),
        (10..13, Some(draft)) => match model.files.iter().find(|(_, file)| file.id == draft.file_id) {
            Some((&at, _)) if random.u8(..4) > 0 => patch(random, at, Some(draft.id), None),
            _ => MountCall::CloseDraft(draft.id),
        },
        (13..19, _) => model.leases.choose(random, file.id),
        (19 | 20, _) => {
            let lease = model.leases.any(random);
            patch(random, at, None, lease)
        }
        _ => return (0..random.u8(1..=3)).map(|_| patch(random, at, None, None)).collect(),
    };
    vec![call]
}
