//! The encodings of the keys and values in stores and repartitions, so that a later version does not misread them.
//!
//! Only the built-in encodings have names: any eight bytes are both an `i64` and an `f64`. All other types count as
//! one, so they can be renamed, and values can gain fields. An entry that such a type cannot decode is an error when it
//! is read. Their keys are checked when a task starts.

use std::any::TypeId;

use highwater_serdes::{Data, Form};

use super::Builder;
use crate::Result;
use crate::state::Shape;
use crate::topology::{StoreId, TopicId};

const CUSTOM: &str = "custom";

impl Builder {
    /// Adds a store whose keys and values are the application's.
    pub(super) fn typed_store<K: Data, V: 'static>(
        &self,
        name: &str,
        shape: Shape,
        signature: impl Into<String>,
    ) -> StoreId {
        let store = self.store(name, shape, signature);
        let graph = &mut self.0.borrow_mut().graph;
        graph.store_types.insert(store, encodings::<K, V>());
        if encoding::<K>() == CUSTOM && graph.stores[store].is_keyed() {
            graph.key_encoders.insert(store, reencode::<K>);
        }
        store
    }

    /// Adds a repartition whose keys and values are the application's.
    pub(super) fn typed_repartition<K: 'static, V: 'static>(&self, name: &str, partitions: Option<i32>) -> TopicId {
        let topic = self.internal(format!("{name}-repartition"), partitions);
        self.0.borrow_mut().graph.repartition_types.insert(topic, encodings::<K, V>());
        topic
    }
}

fn reencode<K: Data>(stored: &[u8], form: Form) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    K::decode_internal_form(stored)?.encode_in_form(form, &mut bytes)?;
    Ok(bytes)
}

fn encodings<K: 'static, V: 'static>() -> String {
    format!("<{}, {}>", encoding::<K>(), encoding::<V>())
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
    found.map_or(CUSTOM, |(_, name)| name)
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
