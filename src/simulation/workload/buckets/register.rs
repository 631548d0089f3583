//! The values that a setting can have, as a client that sends one request at a time knows them.

/// A change with an unknown outcome can take effect at any later time, also after newer changes, so it is never
/// forgotten.
#[derive(Debug, Default)]
pub(super) struct UncertainRegister<T> {
    acknowledged: T,
    unknown: Vec<T>,
}

impl<T> UncertainRegister<T> {
    pub(super) const fn new(acknowledged: T) -> Self {
        Self { acknowledged, unknown: Vec::new() }
    }

    pub(super) fn write(&mut self, value: T, is_acknowledged: bool) {
        if is_acknowledged {
            self.acknowledged = value;
        } else {
            self.unknown.push(value);
        }
    }

    pub(super) fn may(&self, holds: impl Fn(&T) -> bool) -> bool {
        holds(&self.acknowledged) || self.unknown.iter().any(holds)
    }

    pub(super) fn must(&self, holds: impl Fn(&T) -> bool) -> bool {
        !self.may(|value| !holds(value))
    }
}
