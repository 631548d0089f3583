//! Generations distinguish a recovered cluster from the cluster that it replaced, although both have the same id and
//! secret.

use std::cmp::Ordering;
use std::fmt;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::Incarnation;

/// One period in the life of a cluster. Each recovery starts a new one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Generation {
    counter: u32,
    /// Random, so that two separate recoveries differ even when they choose the same counter.
    id: u128,
}

/// How another process's generation relates to this process's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GenerationRelation {
    Same,
    Older,
    Newer,
    /// The same counter from a separate recovery.
    Rival,
}

impl Generation {
    /// The generation of a cluster that was never recovered. It is also assumed for a process that sends no generation.
    pub const ORIGINAL: Self = Self { counter: 0, id: 0 };

    /// The generation after the one with `counter`, or `None` if no counter is left.
    pub fn after(counter: u32, random: u128) -> Option<Self> {
        Some(Self { counter: counter.checked_add(1)?, id: random })
    }

    pub const fn counter(self) -> u32 {
        self.counter
    }

    pub const fn is_original(&self) -> bool {
        self.counter == 0
    }

    /// How this generation relates to `own`.
    pub fn relative_to(self, own: Self) -> GenerationRelation {
        match self.counter.cmp(&own.counter) {
            Ordering::Less => GenerationRelation::Older,
            Ordering::Greater => GenerationRelation::Newer,
            Ordering::Equal if self.id == own.id => GenerationRelation::Same,
            Ordering::Equal => GenerationRelation::Rival,
        }
    }

    /// Reads the only spelling that `Display` writes.
    pub fn parse(text: &str) -> Option<Self> {
        let parsed = match text.split_once('-') {
            Some((counter, id)) => Self { counter: counter.parse().ok()?, id: Incarnation::parse(id)?.0 },
            None => Self::ORIGINAL,
        };
        (parsed.to_string() == text).then_some(parsed)
    }
}

impl fmt::Display for Generation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_original() { f.write_str("0") } else { write!(f, "{}-{:032x}", self.counter, self.id) }
    }
}

impl Serialize for Generation {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Generation {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::parse(&String::deserialize(deserializer)?).ok_or_else(|| D::Error::custom("the generation is malformed"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counters_order_generations_and_ids_tell_rivals_apart() {
        let after = |counter, id| Generation::after(counter, id).expect("a counter is left");
        let own = after(0, 7);
        assert_eq!(own.relative_to(own), GenerationRelation::Same);
        assert_eq!(Generation::ORIGINAL.relative_to(own), GenerationRelation::Older);
        assert_eq!(after(1, 1).relative_to(own), GenerationRelation::Newer);
        assert_eq!(after(0, 8).relative_to(own), GenerationRelation::Rival);
        assert_eq!(Generation::after(u32::MAX, 1), None);
    }

    #[test]
    fn a_generation_has_one_spelling() {
        for generation in [Generation::ORIGINAL, Generation::after(41, 0xab).expect("a counter is left")] {
            assert_eq!(Generation::parse(&generation.to_string()), Some(generation));
        }
        let id = "0".repeat(31) + "1";
        for text in ["", "1", "00", "1-1", &format!("0-{id}"), &format!("01-{id}"), &format!("+1-{id}")] {
            assert_eq!(Generation::parse(text), None, "{text}");
        }
    }
}
