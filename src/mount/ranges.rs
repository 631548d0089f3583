//! A set of byte offsets.

use std::collections::BTreeMap;
use std::ops::Range;

/// Ranges that neither overlap nor touch.
#[derive(Clone, Debug, Default)]
pub(crate) struct ByteRangeSet {
    /// Maps the end of each range to its start.
    starts: BTreeMap<u64, u64>,
    bytes: u64,
}

impl ByteRangeSet {
    pub(crate) fn insert(&mut self, mut range: Range<u64>) {
        if range.is_empty() {
            return;
        }
        while let Some((&end, &start)) = self.starts.range(range.start..).next()
            && start <= range.end
        {
            self.starts.remove(&end);
            self.bytes -= end - start;
            range = range.start.min(start)..range.end.max(end);
        }
        self.bytes += range.end - range.start;
        self.starts.insert(range.end, range.start);
    }

    pub(crate) fn remove(&mut self, range: &Range<u64>) {
        for found in self.overlapping(range).collect::<Vec<_>>() {
            self.starts.remove(&found.end);
            self.bytes -= found.end - found.start;
            self.insert(found.start..range.start);
            self.insert(range.end..found.end);
        }
    }

    pub(crate) fn overlapping(&self, range: &Range<u64>) -> impl Iterator<Item = Range<u64>> {
        let later = self.starts.range(range.start.saturating_add(1)..).map(|(end, start)| *start..*end);
        later.take_while(|found| !overlap(found, range).is_empty())
    }

    pub(crate) fn contains(&self, range: &Range<u64>) -> bool {
        self.overlapping(range).next().is_some_and(|found| overlap(&found, range) == *range)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = Range<u64>> {
        self.starts.iter().map(|(end, start)| *start..*end)
    }

    pub(crate) fn count(&self) -> usize {
        self.starts.len()
    }

    pub(crate) const fn bytes(&self) -> u64 {
        self.bytes
    }
}

pub(crate) fn overlap(one: &Range<u64>, other: &Range<u64>) -> Range<u64> {
    one.start.max(other.start)..one.end.min(other.end)
}

/// The indexes of `range` in a buffer that starts at the file offset `origin`.
pub(crate) const fn indexes(range: &Range<u64>, origin: u64) -> Range<usize> {
    (range.start - origin) as usize..(range.end - origin) as usize
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn agrees_with_a_bitmap() {
        for (bits, start, end) in (0..1_u64 << 13).map(|case| (case >> 6, case >> 3 & 7, case & 7)) {
            let mask: u64 = (start..end).map(|bit| 1 << bit).sum();
            for (inserts, expected) in [(true, bits | mask), (false, bits & !mask)] {
                let mut set = ByteRangeSet::default();
                (0..7).filter(|bit| bits >> bit & 1 == 1).for_each(|bit| set.insert(bit..bit + 1));
                assert_eq!(set.contains(&(start..end)), mask != 0 && bits & mask == mask);
                if inserts {
                    set.insert(start..end)
                } else {
                    set.remove(&(start..end))
                }
                assert_eq!(set.iter().flatten().map(|bit| 1 << bit).sum::<u64>(), expected);
                assert_eq!(set.bytes(), u64::from(expected.count_ones()));
                assert_eq!(set.count(), (expected & !(expected << 1)).count_ones() as usize);
            }
        }
    }
}
