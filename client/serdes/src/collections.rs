//! Collections and tuples as [`Json`].
//!
//! Deliberately absent:
//! * `Vec` of other integers than `u8`. With a second candidate, `vec![1, 2]` would no longer be inferred to be bytes.
//! * `Box<T>` and `&T`, for which applications may have implementations of their own.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet, VecDeque};
use std::hash::{BuildHasher, Hash};
use std::ops::{Deref, DerefMut};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::Json;

/// Makes any serde type [`Data`](crate::Data), as JSON: `AsJson<Vec<i64>>`, or a type of another crate.
///
/// # Examples
/// ```
/// # use highwater_serdes::{AsJson, Data};
/// let mut bytes = Vec::new();
/// Data::encode(&AsJson(vec![3_i64, 5]), &mut bytes)?;
/// assert_eq!(bytes, b"[3,5]");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct AsJson<T>(pub T);

impl<T> Deref for AsJson<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T> DerefMut for AsJson<T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.0
    }
}

/// Any type that can be a part of a [`Json`] value.
pub trait Part: Serialize + DeserializeOwned + Clone + Send + Sync + 'static {}

impl<T: Serialize + DeserializeOwned + Clone + Send + Sync + 'static> Part for T {}

/// The elements of a `Vec` that is written as JSON.
pub trait Element: Part {}

impl<T: Json> Element for T {}
impl<T: Part> Element for Option<T> {}
impl Element for String {}
impl Element for Vec<u8> {}
impl Element for bool {}
impl Element for char {}
impl Element for f32 {}
impl Element for f64 {}

impl<T: Part> Json for AsJson<T> {}
impl<T: Element> Json for Vec<T> {}
impl<T: Part> Json for VecDeque<T> {}
impl<T: Part + Ord> Json for BTreeSet<T> {}
impl<K: Part + Ord, V: Part> Json for BTreeMap<K, V> {}
impl<T: Part + Eq + Hash, S: BuildHasher + Default + Clone + Send + Sync + 'static> Json for HashSet<T, S> {}
impl<K: Part + Eq + Hash, V: Part, S: BuildHasher + Default + Clone + Send + Sync + 'static> Json for HashMap<K, V, S> {}
impl Json for serde_json::Map<String, serde_json::Value> {}

impl<A: Part, B: Part> Json for (A, B) {}
impl<A: Part, B: Part, C: Part> Json for (A, B, C) {}
impl<A: Part, B: Part, C: Part, D: Part> Json for (A, B, C, D) {}
impl<A: Part, B: Part, C: Part, D: Part, E: Part> Json for (A, B, C, D, E) {}
impl<A: Part, B: Part, C: Part, D: Part, E: Part, F: Part> Json for (A, B, C, D, E, F) {}
