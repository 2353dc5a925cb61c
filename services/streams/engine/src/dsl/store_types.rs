//! The encodings of a store's keys and values, so that a later version does not misread its bytes.
//!
//! Only the built-in encodings have names: any eight bytes are both an `i64` and an `f64`. All other types count as
//! one, so they can be renamed and gain fields. An entry that such a type cannot decode is an error when it is read.

use std::any::TypeId;

use super::Builder;
use crate::state::Shape;
use crate::topology::StoreId;

impl Builder {
    /// Adds a store whose keys and values are the application's.
    pub(super) fn typed_store<K: 'static, V: 'static>(
        &self,
        name: &str,
        shape: Shape,
        signature: impl Into<String>,
    ) -> StoreId {
        let store = self.store(name, shape, signature);
        let types = format!("<{}, {}>", encoding::<K>(), encoding::<V>());
        self.0.borrow_mut().graph.store_types.insert(store, types);
        store
    }
}

/// The name of a type's encoding. These names are stored in checkpoints.
fn encoding<T: 'static>() -> &'static str {
    let built_in = [
        (ids_of::<String>(), "string"),
        (ids_of::<Box<str>>(), "string"),
        (ids_of::<std::sync::Arc<str>>(), "string"),
        (ids_of::<std::borrow::Cow<str>>(), "string"),
        (ids_of::<char>(), "string"),
        (ids_of::<usize>(), "u64"),
        (ids_of::<i8>(), "i8"),
        (ids_of::<u8>(), "u8"),
        (ids_of::<u16>(), "u16"),
        (ids_of::<i128>(), "i128"),
        (ids_of::<u128>(), "u128"),
        (ids_of::<Vec<u8>>(), "bytes"),
        (ids_of::<bool>(), "bool"),
        (ids_of::<i16>(), "i16"),
        (ids_of::<i32>(), "i32"),
        (ids_of::<i64>(), "i64"),
        (ids_of::<u32>(), "u32"),
        (ids_of::<u64>(), "u64"),
        (ids_of::<f32>(), "f32"),
        (ids_of::<f64>(), "f64"),
    ];
    let found = built_in.into_iter().find(|(ids, _)| ids.contains(&TypeId::of::<T>()));
    found.map_or("custom", |(_, name)| name)
}

/// A type and its nullable form, which has the same bytes.
fn ids_of<T: 'static>() -> [TypeId; 2] {
    [TypeId::of::<T>(), TypeId::of::<Option<T>>()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_of_one_size_differ_and_renamed_types_do_not() {
        struct Order;
        struct Purchase;

        assert_ne!(encoding::<i64>(), encoding::<f64>());
        assert_ne!(encoding::<String>(), encoding::<Order>());
        assert_eq!(encoding::<Option<i64>>(), encoding::<i64>());
        assert_eq!(encoding::<Order>(), encoding::<Purchase>());
    }
}
