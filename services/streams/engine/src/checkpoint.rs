//! What a task commits with its offsets, as their metadata.
//!
//! It has the end of each changelog, so restoration needs no broker's word on where a log ends. It also has every
//! clock, so a task that moves drops and emits the same records as one that stays.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::Result;
use crate::error::fail;
use crate::state::Clock;
use crate::topology::StoreSpec;

/// The default of the brokers' `offset.metadata.max.bytes`.
const METADATA_BYTES_MAX: usize = 4096;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Checkpoint {
    /// The stream time, or -1.
    pub time: i64,
    pub stores: BTreeMap<String, StoreMark>,
    /// The time that the other tasks of its sub-topology should not run far ahead of.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pace: Option<i64>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct StoreMark {
    /// The store's signature.
    pub kind: String,
    /// The low bits of the changelog's topic id.
    pub topic: u32,
    pub end: i64,
    pub clock: Clock,
}

impl Checkpoint {
    /// `None` for the metadata of another program, such as a tool that has reset the offsets.
    pub fn parse(metadata: &str) -> Option<Self> {
        serde_json::from_str(metadata).ok()
    }

    pub fn print(&self) -> String {
        serde_json::to_string(self).expect("its keys are strings")
    }
}

/// Fails if the checkpoint of these stores could be too large for a broker.
pub(crate) fn check_size<'a>(stores: impl Iterator<Item = &'a StoreSpec>) -> Result<()> {
    let (end, clock) = (i64::MAX, Clock(crate::context::TIME_MAX, i32::MAX));
    let mark =
        |it: &StoreSpec| (it.name.clone(), StoreMark { kind: it.signature.clone(), topic: u32::MAX, end, clock });
    let largest = Checkpoint { time: i64::MAX, stores: stores.map(mark).collect(), pace: None };
    if largest.print().len() > METADATA_BYTES_MAX {
        let (count, first) = (largest.stores.len(), largest.stores.keys().next().map_or("", String::as_str));
        fail!(
            Topology,
            "the sub-topology of store {first} has too many stores ({count}): divide it with a repartition"
        );
    }
    Ok(())
}
