//! The limits of a request that has all its records in one JSON array.

use std::fmt;
use std::marker::PhantomData;

use serde::de::{Error as _, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};

use super::producer::Producer;
use crate::failure::Failure;

/// The most records in a list.
const RECORDS_MAX: usize = 50_000;
/// The most memory for the encoded records of a list. A schema's defaults can make them larger than their JSON.
const COST_MAX: usize = 24 << 20;

/// Between one and [`RECORDS_MAX`] records.
pub(super) struct List<T>(pub(super) Vec<T>);

/// Fails if the records that are waiting to be submitted take too much memory.
pub(super) fn check_cost<T>(producer: &mut Producer<T>) -> Result<(), Failure> {
    if producer.cost() > COST_MAX {
        return Err(Failure::new(413, format_args!("The encoded records take more than {COST_MAX} bytes.")));
    }
    producer.reserve(None, 0)
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for List<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_seq(ListVisitor(PhantomData))
    }
}

struct ListVisitor<T>(PhantomData<T>);

impl<'de, T: Deserialize<'de>> Visitor<'de> for ListVisitor<T> {
    type Value = List<T>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "an array of 1 to {RECORDS_MAX} records")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<List<T>, A::Error> {
        let mut records = Vec::new();
        while let Some(record) = elements.next_element()? {
            if records.len() == RECORDS_MAX {
                return Err(A::Error::custom(format_args!("a request may have at most {RECORDS_MAX} records")));
            }
            records.push(record);
        }
        if records.is_empty() { Err(A::Error::invalid_length(0, &self)) } else { Ok(List(records)) }
    }
}
