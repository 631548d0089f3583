//! A format-independent description of an interface, and the rules for a compatible change.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use crate::release::Release;

/// The facts about an interface that existing clients depend on.
#[derive(Default)]
pub(super) struct Contract {
    /// Features that a client may use. Entries may be added, but not removed or changed.
    offers: BTreeMap<String, Value>,
    /// Constraints that a client must meet, by scope and name. Entries may be removed or relaxed. They may be added
    /// only in a new scope, which no existing client uses.
    demands: BTreeMap<(String, String), Demand>,
}

#[derive(Debug, PartialEq)]
pub(super) enum Demand {
    Exactly(Value),
    AtLeast(f64),
    AtMost(f64),
}

impl Contract {
    /// Declares that something exists: an operation, a field, a flag. It can then be the scope of a demand.
    pub(super) fn offers(&mut self, name: &str) {
        self.offers.insert(name.to_owned(), Value::Null);
    }

    /// Declares a property that must keep its value. Null means that the property is absent.
    pub(super) fn offers_value(&mut self, name: &str, property: &str, value: &Value) {
        if !value.is_null() {
            self.offers.insert(format!("{name} {property}"), value.clone());
        }
    }

    /// Declares each element of a JSON array, so that the array may grow.
    pub(super) fn offers_each(&mut self, name: &str, values: &Value) {
        for value in values.as_array().into_iter().flatten() {
            self.offers(&format!("{name} {value}"));
        }
    }

    pub(super) fn demands(&mut self, scope: &str, name: &str, demand: Demand) {
        self.demands.insert((scope.to_owned(), name.to_owned()), demand);
    }

    /// Declares that a client must supply `name` whenever it uses `scope`.
    pub(super) fn requires(&mut self, scope: &str, name: &str) {
        self.demands(scope, &format!("{name} is required"), Demand::Exactly(Value::Null));
    }

    /// Describes each change in `current` that could break a client of this contract.
    pub(super) fn violations(&self, current: &Self) -> Vec<String> {
        let mut found = Vec::new();
        let mut removed = BTreeSet::new();
        for (name, old) in &self.offers {
            match current.offers.get(name) {
                Some(new) if new == old => {}
                Some(new) => found.push(format!("changed: {name} was {old}, is {new}")),
                None => {
                    // The properties of a removed item need no lines of their own.
                    if !name.match_indices(' ').any(|(end, _)| removed.contains(&name[..end])) {
                        found.push(format!("removed: {name}"));
                    }
                    removed.insert(name.as_str());
                }
            }
        }
        for (key @ (scope, name), new) in &current.demands {
            match (self.demands.get(key), new) {
                (None, _) if self.offers.contains_key(scope) => found.push(format!("new restriction: {scope}: {name}")),
                (None, _) => {}
                (Some(Demand::AtLeast(old)), Demand::AtLeast(new)) if new <= old => {}
                (Some(Demand::AtMost(old)), Demand::AtMost(new)) if new >= old => {}
                (Some(old), new) if old == new => {}
                (Some(old), new) => found.push(format!("changed: {scope} {name} was {old:?}, is {new:?}")),
            }
        }
        found
    }

    pub(super) fn assert_kept_by(&self, current: &Self, release: &Release) {
        assert!(!self.offers.is_empty(), "the frozen interface of release {} is empty", release.commit);
        let violations = self.violations(current);
        assert!(
            violations.is_empty(),
            "incompatible with release {} (see docs/develop/compatibility.md):\n{}",
            release.commit,
            violations.join("\n")
        );
    }
}

/// The fields of a JSON object; none for any other value.
pub(super) fn fields(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}

/// The violations after setting the value at a JSON pointer in `document`, or removing it if `value` is null.
pub(super) fn violations_after(
    contract: fn(&Value) -> Contract,
    document: &Value,
    pointer: &str,
    value: Value,
) -> Vec<String> {
    let mut edited = document.clone();
    let (parent, key) = pointer.rsplit_once('/').expect("a JSON pointer");
    let object = edited.pointer_mut(parent).and_then(Value::as_object_mut).expect("the parent is an object");
    match value {
        Value::Null => drop(object.remove(key).expect("the value exists")),
        value => drop(object.insert(key.to_owned(), value)),
    }
    contract(document).violations(&contract(&edited))
}
