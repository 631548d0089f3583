//! The values that all other crates share: ids, paths, and the binary encoding of stored records.
//!
//! This crate is pure and synchronous. It knows no rule of the state machine, so a change to a rule does not rebuild
//! the crates that only need these values. Start with [`ids`], then [`record`](mod@record).

mod copy_sum;
mod fault;
mod generation;
pub mod ids;
pub mod injected_bug;
mod json;
pub mod path;
pub mod record;
pub mod simulation;
mod wrapped_key;

pub use copy_sum::CopySum;
pub use fault::Fault;
pub use generation::{Generation, GenerationRelation};
pub use ids::*;
pub use json::parse_sha256;
pub use path::{FilePath, PathError};
pub use record::Schema;
pub use wrapped_key::WrappedKey;

/// The features that are meant only for tests, and whether this build has each. `cargo build --workspace` enables the
/// first two.
pub const TEST_FEATURES: [(&str, bool); 3] = [
    ("injected-bugs", injected_bug::is_possible()),
    ("simulation", simulation::IS_POSSIBLE),
    ("next-schema", cfg!(feature = "next-schema")),
];
