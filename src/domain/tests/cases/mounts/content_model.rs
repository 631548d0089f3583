//! Random patches, drafts, compactions, copies and deletions, compared with a model of every byte.

use std::collections::BTreeMap;

use ringmaster_domain::attributes::VersionAttributes;
use ringmaster_domain::rows::{Entry, OldVersion};
use ringmaster_domain::terms::{Policy, ReplaceConditions};
use ringmaster_domain::{FileId, ReadStore, Sha256, Version};
use ringmaster_types::record::Record as _;

use super::*;

const PATHS: [&str; 4] = ["/b/x", "/b/y", "/x", "/y"];

/// Every written byte has a unique value, and a hole is 0.
type Bytes = Vec<u32>;

struct ModelDraft {
    id: u64,
    path: &'static str,
    opened_on: Inode,
    empty: bool,
    bytes: Bytes,
}

struct Model {
    cluster: Cluster,
    random: Random,
    last_value: u32,
    blobs: BTreeMap<ContentId, Bytes>,
    /// Every version that has ever been current.
    versions: BTreeMap<(FileId, Version), Bytes>,
    drafts: Vec<ModelDraft>,
}

impl Model {
    fn new(seed: u64) -> Self {
        let mut cluster = with_bucket(ADA, Vec::new());
        let policy = Policy { versions_keep: (seed % 4) as u32, versions_ms: 1_000_000, ..Policy::default() };
        cluster.step(command::SetPolicy(policy));
        let (blobs, versions, drafts) = Default::default();
        Self { cluster, random: Random(seed), last_value: 0, blobs, versions, drafts }
    }

    fn new_blob(&mut self, id: ContentId, size: u64) -> Bytes {
        let bytes: Bytes = (self.last_value + 1..).take(size as usize).collect();
        self.last_value += size as u32;
        self.blobs.insert(id, bytes.clone());
        bytes
    }

    fn read(&self, id: ContentId, size: u64) -> Bytes {
        let mut bytes = vec![0; size as usize];
        for slice in self.cluster.slices(id, &(0..u64::MAX)) {
            let source = &self.blobs[&slice.content_id][slice.from as usize..][..slice.length as usize];
            bytes[slice.offset as usize..slice.end() as usize].copy_from_slice(source);
        }
        bytes
    }

    /// A random edit, which is also applied to `bytes`.
    fn edit(&mut self, bytes: &mut Bytes) -> ContentEdit {
        let random = &mut self.random;
        let [truncate, extend, append] = [3000, 3000, 20].map(|max| (random.below(12) == 0).then(|| random.below(max)));
        let [holes, writes] = [3, 15].map(|max| {
            let ranges = (0..random.below(max)).map(|_| {
                let longest = if random.below(100) == 0 { 1500 } else { 5 };
                ByteRange { offset: random.below(2500), length: 1 + random.below(longest) }
            });
            ranges.collect::<Vec<_>>()
        });
        let (extend, append) = (extend.unwrap_or(0), append.unwrap_or(0));
        let data = self.cluster.extent(append + writes.iter().map(|write| write.length).sum::<u64>());
        let mut new = self.new_blob(ContentId::of(data.blob_id), data.size).into_iter();
        bytes.resize(truncate.map_or(bytes.len(), |size| size as usize), 0);
        for hole in &holes {
            bytes.iter_mut().skip(hole.offset as usize).take(hole.length as usize).for_each(|byte| *byte = 0);
        }
        for offset in writes.iter().flat_map(|write| write.range()) {
            bytes.resize(bytes.len().max(offset as usize + 1), 0);
            bytes[offset as usize] = new.next().expect("the blob is long enough");
        }
        bytes.resize(bytes.len().max(extend as usize), 0);
        bytes.extend(new);
        ContentEdit { truncate, holes, writes, extend, append, data: (data.size > 0).then_some(data), ..no_edit() }
    }

    /// Runs a command that gives `path` these bytes.
    fn commit(&mut self, command: impl Into<Command>, path: &str, bytes: Bytes) {
        self.cluster.must(command.into());
        let inode = self.cluster.inode(path);
        let known = self.versions.entry((inode.file_id, inode.posix.version)).or_insert_with(|| bytes.clone());
        assert!(*known == bytes, "a version number of {path} was reused");
    }

    fn patch(&mut self, path: &str, bytes: &mut Bytes) {
        let patch = command::Patch { writer: self.random.below(3), ..patch(path, self.edit(bytes)) };
        self.commit(patch, path, bytes.clone());
    }

    fn step(&mut self) {
        let (path, other) = (self.random.choose(&PATHS), self.random.choose(&PATHS));
        if !self.cluster.is_live(path) {
            return self.commit(self.cluster.make_inode(path, InodeKind::File), path, Vec::new());
        }
        let (inode, replace) = (self.cluster.inode(path), Some(ReplaceConditions::default()));
        let mut bytes = self.versions[&(inode.file_id, inode.posix.version)].clone();
        match self.random.below(26) {
            0 => {
                let write = self.cluster.object(path, self.random.below(3000), VersionAttributes::default());
                let bytes = self.new_blob(ContentId::of(write.content.blob_id), write.content.size);
                self.commit(write, path, bytes);
            }
            1 => self.commit(
                command::CopyFile { replace, ..command::CopyFile::new(ADA, file(path), at(other)) },
                other,
                bytes,
            ),
            2 => self.commit(self.cluster.rename(path, other), other, bytes),
            3 if path != other => {
                let moved =
                    command::Move { replace, as_version: true, ..command::Move::new(ADA, file(path), at(other)) };
                self.commit(moved, other, bytes);
            }
            4 => drop(self.cluster.must(self.cluster.unlink(path, false).into())),
            5 | 6 if inode.size > 0 => {
                let start = self.random.below(2) * self.random.below(inode.size);
                let end = inode.size - self.random.below(2) * self.random.below(inode.size - start);
                let compact = self.cluster.compaction(path, &(start..end));
                self.blobs.insert(ContentId::of(compact.data.blob_id), bytes[start as usize..end as usize].to_vec());
                self.cluster.must(compact.into());
                assert_eq!(self.cluster.inode(path), inode);
            }
            7 => {
                let page = query::versions(&self.cluster.store, ADA, &file(path), None, 100).expect("no fault");
                let version = self.random.choose(&page.expect("a file").versions).version;
                if let Some(old) =
                    self.versions.get(&(inode.file_id, version)).filter(|_| version != inode.posix.version)
                {
                    let restore = command::RestoreVersion {
                        user: ADA,
                        file: file(path),
                        version,
                        precondition: None,
                        lock: None,
                    };
                    self.commit(restore, path, old.clone());
                }
            }
            8 => drop(self.cluster.configure(self.random.choose(&[ENABLED, ENABLED, SUSPENDED])).expect("ada owns it")),
            9..=11 if path.starts_with("/b/") => {
                let (key, id, _) = self.random.choose(&self.cluster.all_versions("/b"));
                self.cluster.must(delete_object(&format!("/b/{key}"), Some(id)).into());
            }
            12 | 13 => self.background(),
            14 | 15 => {
                let empty = self.random.below(3) == 0;
                let (id, bytes) =
                    (self.cluster.handle(open_draft(path, empty)), if empty { Vec::new() } else { bytes });
                self.drafts.push(ModelDraft { id, path, opened_on: inode, empty, bytes });
            }
            16..=19 => self.use_draft(),
            _ => (0..=self.random.below(4)).for_each(|_| self.patch(path, &mut bytes)),
        }
    }

    fn use_draft(&mut self) {
        let Some(mut draft) = self.drafts.pop() else { return };
        let edit = self.edit(&mut draft.bytes);
        if self.random.below(2) == 0 {
            self.cluster.must(command::PatchDraft { user: ADA, draft: draft.id, edit }.into());
            return self.drafts.push(draft);
        }
        let commit = command::Patch { draft: Some(draft.id), writer: 1, ..patch(draft.path, edit) };
        let (then, now) = (&draft.opened_on, self.cluster.is_live(draft.path).then(|| self.cluster.inode(draft.path)));
        if now
            .is_some_and(|now| now.file_id == then.file_id && (draft.empty || now.posix.version == then.posix.version))
        {
            return self.commit(commit, draft.path, draft.bytes);
        }
        self.cluster.refusal_of(commit);
        self.cluster.must(command::CloseDraft { user: ADA, draft: draft.id }.into());
    }

    /// Timers, digests, and some of the reaper's work.
    fn background(&mut self) {
        let cluster = &mut self.cluster;
        cluster.now += self.random.below(500_000);
        cluster.must(command::Expire { limit: 500 }.into());
        self.drafts.retain(|draft| query::draft(&cluster.store, ADA, draft.id).expect("no fault").is_ok());
        for _ in 0..8 {
            cluster.must(command::Reap { limit: self.random.choose(&[1, 20, 1000]), ..Default::default() }.into());
        }
        for found in query::patched_files(&cluster.store, FileId(0), 100).expect("no fault") {
            let (content_id, sha256) = (found.current.map(|(_, content)| content.content_id), Some(Sha256([1; 32])));
            cluster.must(command::SettlePatches { file_id: found.file_id, seen: found.row, content_id, sha256 }.into());
        }
    }

    /// All versions and drafts have their bytes, and no version is exempt from usage for more bytes than it shares.
    fn verify(&self) {
        self.cluster.assert_consistent();
        let rows = |table| self.cluster.store.scan(table, &[], None, usize::MAX).expect("no fault");
        let old = rows(Table::Versions);
        for (key, value) in rows(Table::Entries) {
            let entry = Entry::from_bytes(&value).expect("an entry");
            let old = old
                .iter()
                .filter(|row| row.0.starts_with(&key))
                .map(|row| OldVersion::from_bytes(&row.1).expect("a version").file);
            let mut newer = Vec::new();
            for version in entry.file().map(|file| file.current.clone()).into_iter().chain(old).filter(|it| !it.marker)
            {
                let (id, bytes) = ((entry.file_id, version.version), self.read(version.content_id, version.size));
                // A move renumbers the history that it leaves in the trash.
                let is_renumbered = || self.versions.range((id.0, Version(0))..id).any(|(_, old)| *old == bytes);
                assert!(self.versions.get(&id).map_or_else(is_renumbered, |known| *known == bytes), "{id:?}");
                assert!(
                    version.shared <= bytes.iter().zip(&newer).filter(|(old, new)| old == new).count() as u64,
                    "{id:?}"
                );
                newer = bytes;
            }
        }
        for draft in &self.drafts {
            let content = query::draft(&self.cluster.store, ADA, draft.id).expect("no fault").expect("it is open");
            assert!(self.read(content.content_id, content.size) == draft.bytes, "draft {}", draft.id);
        }
    }

    /// Ends all drafts, and reaps everything that is dead.
    fn drain(&mut self) {
        self.drafts.clear();
        for _ in 0..3 {
            self.cluster.now += DAY;
            for job in [
                Command::from(command::Expire { limit: 500 }),
                command::Reap { limit: 500, ..Default::default() }.into(),
            ] {
                while matches!(self.cluster.must(job.clone()), Outcome::Progress { more: true, .. }) {}
            }
        }
    }

    /// Continues in a restored copy, deletes everything there, and expects that nothing is left.
    fn finish(mut self) {
        self.drain();
        let usage = self.cluster.usage_of(ADA);
        self.cluster = self.cluster.restored_copy();
        self.verify();
        assert_eq!(self.cluster.usage_of(ADA), usage);
        for path in ["/b", "/x", "/y"] {
            self.cluster.run(delete(path, true).into()).ok();
        }
        self.cluster.now += 400 * DAY;
        self.drain();
        self.background();
        self.cluster.assert_consistent();
        assert_eq!(
            [Table::Contents, Table::Drafts, Table::Patched].map(|table| self.cluster.number_of_rows(table)),
            [0; 3]
        );
        assert_eq!(self.cluster.usage_of(ADA), (0, 0, 0));
    }
}

#[test]
fn random_operations_match_a_byte_model_and_survive_a_restore() {
    for seed in 0..12 {
        let mut model = Model::new(seed);
        for _ in 0..10 {
            (0..15).for_each(|_| model.step());
            model.verify();
        }
        model.finish();
    }
}

#[test]
fn deep_trees_match_a_byte_model() {
    let (mut model, mut bytes, mut max_slices) = (Model::new(2), Vec::new(), 0);
    model.commit(model.cluster.make_inode("/x", InodeKind::File), "/x", Vec::new());
    for _ in 0..500 {
        model.patch("/x", &mut bytes);
        let content = model.cluster.current_content("/x").expect("a file");
        assert!(model.read(content.content_id, content.size) == bytes);
        max_slices = max_slices.max(model.cluster.slices(content.content_id, &(0..u64::MAX)).len());
    }
    assert!(max_slices > 144, "{max_slices} slices fit into two levels");
    model.finish();
}
