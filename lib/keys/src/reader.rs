//! Typed access to validated values.
//!
//! A key that is missing from its table, or has another type there, is a bug and panics. A test reads every key.

use crate::{Key, Value};

/// Reads the values of one table of keys.
pub struct Reader<F>(pub F);

impl<F: Fn(&str) -> Option<Value>> Reader<F> {
    /// The value of a boolean key.
    pub fn boolean(&self, name: &str) -> bool {
        match (self.0)(name) {
            Some(Value::Boolean(value)) => value,
            other => panic!("{name} is {other:?}, not a boolean"),
        }
    }

    /// The value of an integer key that has no default.
    pub fn maybe_integer(&self, name: &str) -> Option<i64> {
        match (self.0)(name) {
            Some(Value::Integer(value)) => Some(value),
            None => None,
            other => panic!("{name} is {other:?}, not an integer"),
        }
    }

    /// An integer of the type that the key's check guarantees.
    pub fn integer<T: TryFrom<i64>>(&self, name: &str) -> T {
        let value = self.maybe_integer(name).unwrap_or_else(|| panic!("{name} has a default"));
        T::try_from(value).unwrap_or_else(|_| panic!("{name} = {value} passed its check"))
    }

    /// An integer for which every negative number means "none".
    pub fn limit(&self, name: &str) -> Option<u64> {
        u64::try_from(self.integer::<i64>(name)).ok()
    }

    /// The value of a floating-point key.
    pub fn double(&self, name: &str) -> f64 {
        match (self.0)(name) {
            Some(Value::Double(value)) => value,
            other => panic!("{name} is {other:?}, not a number"),
        }
    }

    /// The value of a string key that has no default.
    pub fn maybe_text(&self, name: &str) -> Option<String> {
        match (self.0)(name) {
            Some(Value::Text(value)) => Some(value),
            None => None,
            other => panic!("{name} is {other:?}, not a text"),
        }
    }

    /// The value of a string key.
    pub fn text(&self, name: &str) -> String {
        self.maybe_text(name).unwrap_or_else(|| panic!("{name} has a default"))
    }

    /// The value of a list key; empty if it is not set.
    pub fn list(&self, name: &str) -> Vec<String> {
        match (self.0)(name) {
            Some(Value::List(value)) => value,
            None => Vec::new(),
            other => panic!("{name} is {other:?}, not a list"),
        }
    }
}

/// Unwraps the lookup of a key that a typed configuration reads.
pub fn known(key: Option<&'static Key>, name: &str) -> &'static Key {
    key.unwrap_or_else(|| panic!("{name} is in no table"))
}
