//! A value together with a result that is derived from it, and computed again only after a mutable access.
//!
//! No code that changes the value has to invalidate the result, so none can forget to. The result must depend on the
//! value alone, and on no part of it with interior mutability.

use std::cell::Cell;
use std::ops::{Deref, DerefMut};

/// A `T` with the result `R`. Every mutable access to the `T` discards the result.
#[derive(Debug, Default)]
pub struct Memoized<T, R: Copy> {
    value: T,
    result: Cell<Option<R>>,
}

/// A value whose invariants are asserted only if it may have changed.
pub type Checked<T> = Memoized<T, ()>;

impl<T, R: Copy> Memoized<T, R> {
    /// A value whose result is not known yet.
    pub fn new(value: T) -> Self {
        Self { value, result: Cell::new(None) }
    }

    /// The result of `compute`, which must be the same function at every call.
    #[inline]
    pub fn memoized(&self, compute: impl FnOnce(&T) -> R) -> R {
        let result = self.result.get().unwrap_or_else(|| compute(&self.value));
        self.result.set(Some(result));
        result
    }

    /// Whether the value may have changed since its result was computed.
    pub fn is_changed(&self) -> bool {
        self.result.get().is_none()
    }

    /// The value alone.
    pub fn into_inner(self) -> T {
        self.value
    }
}

impl<T, R: Copy> Deref for Memoized<T, R> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

impl<T, R: Copy> DerefMut for Memoized<T, R> {
    fn deref_mut(&mut self) -> &mut T {
        self.result.set(None);
        &mut self.value
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_to_a_checked_prefix_is_checked_again() {
        let mut offsets = Memoized::new(vec![1, 2, 3]);
        assert!(offsets.memoized(|offsets| offsets.is_sorted()));

        assert_eq!(offsets[0], 1);
        assert!(offsets.memoized(|_| unreachable!("a read changes nothing")));

        offsets[0] = 9;
        assert!(!offsets.memoized(|offsets| offsets.is_sorted()));
    }
}
