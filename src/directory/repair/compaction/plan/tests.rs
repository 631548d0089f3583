use super::*;

const KIB: u64 = 1 << 10;
const MIB: u64 = 1 << 20;

/// A file's slices by their ends, the sizes of its sources, and the bytes that compaction has written.
#[derive(Default)]
struct File {
    slices: BTreeMap<u64, Slice>,
    sizes: Vec<u64>,
    rewritten: u64,
}

impl File {
    fn after(&self, offset: u64) -> impl Iterator<Item = Slice> {
        self.slices.range(offset + 1..).map(|(_, slice)| *slice)
    }

    /// Returns the number of slices that were hit.
    fn punch(&mut self, range: &Range<u64>) -> usize {
        let hit: Vec<_> = self.after(range.start).take_while(|slice| slice.offset < range.end).collect();
        for slice in &hit {
            self.slices.remove(&slice.end());
            let kept = [slice.within(0..range.start), slice.within(range.end..u64::MAX)];
            self.slices.extend(kept.into_iter().flatten().map(|part| (part.end(), part)));
        }
        hit.len()
    }

    fn write(&mut self, offset: u64, length: u64) {
        assert!(self.punch(&(offset..offset + length)) <= MAX_COMPACTED_SLICES);
        let content_id = ContentId(self.sizes.len() as u128);
        self.sizes.push(length);
        self.slices.insert(offset + length, Slice { offset, length, content_id, from: 0 });
    }

    /// Returns whether anything changed.
    fn pass(&mut self, mode: CompactionMode<'_>) -> bool {
        let (mut offset, before) = (0, self.rewritten);
        loop {
            offset = match plan(&self.after(offset).take(WINDOW).collect::<Vec<_>>(), mode, 16 * MIB) {
                CompactionPlan::Rewrite(Range { start, end }) => {
                    assert!((1..=16 * MIB).contains(&(end - start)));
                    self.write(start, end - start);
                    self.rewritten += end - start;
                    end
                }
                CompactionPlan::Skip(next) => next,
                CompactionPlan::End => return self.rewritten > before,
            };
        }
    }

    fn settle(&mut self) {
        for _ in 0..5 {
            let mut sources = SourceUsage::default();
            self.after(0).for_each(|slice| sources.add(&slice, self.sizes[slice.content_id.0 as usize], usize::MAX));
            if !self.pass(CompactionMode::Idle(&sources)) {
                return;
            }
        }
        panic!("compaction does not end");
    }

    fn stored(&self) -> u64 {
        let used: BTreeMap<_, _> =
            self.after(0).map(|it| (it.content_id, self.sizes[it.content_id.0 as usize])).collect();
        used.values().sum()
    }
}

#[test]
fn appends_to_a_busy_file_are_rewritten_once() {
    let mut file = File::default();
    for at in 0..100_000 {
        file.write(at * 4 * KIB, 4 * KIB);
        if at % 1500 == 0 {
            file.pass(CompactionMode::Busy);
            assert!(file.slices.len() < 1200);
        }
    }
    file.settle();
    assert!(file.rewritten < 100_000 * 5 * KIB, "{}", file.rewritten);
    assert!(file.slices.len() <= 100);
}

#[test]
fn random_overwrites_of_a_large_file_have_a_bounded_cost() {
    // As dense as 100,000 overwrites of 10 GiB.
    let size = 1 << 29;
    for idle_every in [5000, 1000, 250, 20] {
        let (mut file, mut random) = (File::default(), 1_u64);
        file.write(0, size);
        for count in 1..=5000 {
            random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            file.write((random >> 24) % (size / 4096) * 4096, 4096);
            if count % idle_every == 0 {
                file.pass(CompactionMode::Busy);
                file.settle();
            }
        }
        let (cost, slices, stored) = (file.rewritten / 5000, file.slices.len() as u64, file.stored());
        assert!(
            cost < 2 * BYTES_PER_SLICE && stored <= 2 * size && size / slices >= BYTES_PER_SLICE,
            "{cost} bytes per patch, {slices} slices, {stored} bytes stored"
        );
    }
}

#[test]
fn a_source_is_rewritten_only_when_less_than_half_is_used() {
    let mut file = File::default();
    file.write(0, 100 * MIB);
    file.write(MIB, 4 * KIB);
    file.punch(&(51 * MIB..100 * MIB));
    file.settle();
    assert_eq!(file.rewritten, 0);
    file.punch(&(49 * MIB..100 * MIB));
    assert!(!file.pass(CompactionMode::Busy));
    file.settle();
    assert_eq!((file.rewritten, file.stored()), (49 * MIB, 49 * MIB));
}

#[test]
fn only_small_holes_are_filled() {
    for (hole, slices) in [(SMALL_HOLE, 4), (SMALL_HOLE + 1, 3000)] {
        let mut file = File::default();
        (0..3000).for_each(|at| file.write(at * (hole + 4 * KIB), 4 * KIB));
        file.pass(CompactionMode::Busy);
        file.settle();
        assert_eq!(file.slices.len(), slices);
    }
}

#[test]
fn a_source_that_was_not_counted_in_full_is_not_wasteful() {
    let slice = Slice { offset: 0, length: 4, content_id: ContentId(1), from: 0 };
    let mut sources = SourceUsage::default();
    sources.add(&slice, 10, 0);
    sources.add(&slice, 10, 100);
    assert!(!sources.is_wasteful(&slice));
}
