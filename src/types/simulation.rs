//! Hooks by which the simulator (`src/simulation`) observes and varies production code.
//!
//! They exist only in builds with the feature `injected-bugs`. In any other build [`IS_POSSIBLE`] is false and the
//! compiler removes every hook. A crate declares its own [rare paths](crate::rare_paths) and
//! [bugs](crate::simulated_bugs).

use std::any::Any;
use std::ops::RangeInclusive;
use std::sync::OnceLock;

/// Whether this build can run in the simulator.
pub const IS_POSSIBLE: bool = cfg!(feature = "injected-bugs");

/// The simulator's implementation of the hooks. A process simulates a single seed, so one instance serves it for its
/// whole lifetime.
pub trait SimulationHooks: Send + Sync {
    /// Whether the run has the bug with this name.
    fn is_injected(&self, bug: &'static str) -> bool;

    /// Counts a rare path.
    fn reached(&self, path: &'static str);

    /// The run's value for a constant: the same at every call, within `range`.
    fn tuned(&self, name: &'static str, range: RangeInclusive<u64>) -> u64;

    /// Passes an event to the checks.
    fn observe(&self, event: &dyn Any);
}

static HOOKS: OnceLock<&'static dyn SimulationHooks> = OnceLock::new();

/// Installs the hooks before the run starts. Later calls have no effect.
pub fn install(hooks: &'static dyn SimulationHooks) {
    HOOKS.get_or_init(|| hooks);
}

#[doc(hidden)]
#[inline]
pub fn hooks() -> Option<&'static dyn SimulationHooks> {
    if IS_POSSIBLE { HOOKS.get().copied() } else { None }
}

/// A size or count that the simulator shrinks, so that a short run crosses the boundary often. It is `production`
/// outside the simulator, and inside it a value from `simulated` that depends only on the seed and `name`.
#[inline]
pub fn tuned(name: &'static str, production: u64, simulated: RangeInclusive<u64>) -> u64 {
    hooks().map_or(production, |hooks| hooks.tuned(name, simulated))
}

/// Reports an event to the simulator's checks. `event` is not called outside the simulator.
#[inline]
pub fn observe<T: Any>(event: impl FnOnce() -> T) {
    if let Some(hooks) = hooks() {
        hooks.observe(&event());
    }
}

/// Declares an enum of paths that tests seldom reach. `Path::Variant.reached()` counts one, and a long simulation fails
/// if one of `Path::NAMES` was never counted.
#[macro_export]
macro_rules! rare_paths {
    ($(#[$meta:meta])* $visibility:vis enum $name:ident { $($(#[$doc:meta])* $variant:ident = $text:literal,)+ }) => {
        $crate::named_variants! { $(#[$meta])* $visibility enum $name { $($(#[$doc])* $variant = $text,)+ } }

        impl $name {
            /// Counts this path in the simulator.
            #[inline]
            pub fn reached(self) {
                if let Some(hooks) = $crate::simulation::hooks() {
                    hooks.reached(self.name());
                }
            }
        }
    };
}

/// Declares an enum of bugs that only the simulator injects. `Bug::Variant.is_injected()` guards the code that prevents
/// one. Unlike an [`InjectedBug`](crate::injected_bug::InjectedBug), several can be active at once, so that a test can
/// also disable a second safeguard that would hide the bug.
#[macro_export]
macro_rules! simulated_bugs {
    ($(#[$meta:meta])* $visibility:vis enum $name:ident { $($(#[$doc:meta])* $variant:ident = $text:literal,)+ }) => {
        $crate::named_variants! { $(#[$meta])* $visibility enum $name { $($(#[$doc])* $variant = $text,)+ } }

        impl $name {
            /// Whether this run of the simulator has the bug.
            #[inline]
            pub fn is_injected(self) -> bool {
                $crate::simulation::hooks().is_some_and(|hooks| hooks.is_injected(self.name()))
            }
        }
    };
}

#[doc(hidden)]
#[macro_export]
macro_rules! named_variants {
    ($(#[$meta:meta])* $visibility:vis enum $name:ident { $($(#[$doc:meta])* $variant:ident = $text:literal,)+ }) => {
        $(#[$meta])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        $visibility enum $name {
            $($(#[$doc])* $variant,)+
        }

        impl $name {
            /// The names of all variants.
            pub const NAMES: &[&str] = &[$($text),+];

            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $text,)+
                }
            }
        }
    };
}
