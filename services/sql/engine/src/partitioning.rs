//! Where the producers of a topic have put its keys.
//!
//! A join, an aggregation or a table without a repartition relies on equal keys being in equal partitions. Streams and Java's
//! producer hash keys with murmur2, and librdkafka by default with CRC-32. The planner samples a topic and repartitions
//! it unless that is safe to omit. Streams stops a running query at a key that breaks this.

mod producers;

use highwater_client_machine::partition_of_key;
use highwater_sql_syntax::Result;
use highwater_sql_syntax::ast::SourceKind;
use serde::{Deserialize, Serialize};

pub(crate) use self::producers::Producers;
use crate::plan::{Operation, Step};
use crate::topics::{Edge, partition_count, sample};
use crate::{Catalog, Platform, Source};

/// The property that makes a new query repartition all its sources, or none that it need not.
pub(crate) const REPARTITION_PROPERTY: &str = "highwater.repartition.sources";

/// The bits of a set of partitioners.
const MURMUR2: u8 = 1;
const CRC32: u8 = 2;
const ALL: u8 = MURMUR2 | CRC32;

/// What the planner takes the partitions of a topic's keys to be, from the best case to the worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Partitioning {
    /// The user vouches for them, and they are not checked.
    Trusted,
    /// Keys are where Java's partitioner puts them, which is enough for a join.
    Java,
    /// Each key is in only one partition, which is enough for an aggregation.
    Consistent,
    /// A key may be in several.
    Scattered,
}

impl Partitioning {
    /// Judges a source by its oldest and newest records.
    pub fn of(source: &Source, catalog: &Catalog, platform: &dyn Platform) -> Result<Self> {
        let partitions = partition_count(platform, &source.topic)?;
        if partitions != source.partitions {
            return Ok(Self::Scattered);
        }
        if partitions == 1 {
            return Ok(Self::Java);
        }

        let mut candidates = ALL;
        for edge in [Edge::Oldest, Edge::Newest] {
            for (partition, record) in sample(platform, &source.topic, partitions, edge)? {
                // A stream's records without a key are one group, and can be in any partition.
                let without_key = if source.kind == SourceKind::Stream && partition != 0 { 0 } else { ALL };
                candidates &= record.key.map_or(without_key, |key| partitioners_of(&key, partition, partitions));
            }
        }

        // If both partitioners fit, as in an empty topic, nothing is known about the producers.
        let is_written_by_query = catalog.creating_query(&source.name).is_some();
        Ok(match (candidates & MURMUR2 != 0, candidates & CRC32 != 0) {
            (true, false) => Self::Java,
            (true, true) if is_written_by_query => Self::Java,
            (_, true) => Self::Consistent,
            (false, false) => Self::Scattered,
        })
    }
}

impl Step {
    /// What has decided the partitions of its rows: the producers of a source, or with `None` Streams.
    pub fn origins(&self) -> Vec<Option<&Source>> {
        match &self.operation {
            Operation::Scan(source, _) => vec![Some(source)],
            Operation::Rekey { .. }
            | Operation::Repartition
            | Operation::TopN(_)
            | Operation::Over(_)
            | Operation::WindowRows(_) => vec![None],
            Operation::Aggregate(_) if self.inputs[0].kind() == SourceKind::Table => vec![None],
            // The right table's responses come through an internal topic.
            Operation::Join(join) if join.is_foreign => [self.inputs[0].origins(), vec![None]].concat(),
            _ => self.inputs.iter().flat_map(Self::origins).collect(),
        }
    }

    pub fn kind(&self) -> SourceKind {
        match &self.operation {
            Operation::Scan(source, _) => source.kind,
            Operation::Aggregate(_) | Operation::TopN(_) => SourceKind::Table,
            _ => self.inputs.first().map_or(SourceKind::Stream, Self::kind),
        }
    }
}

/// The partitioners that put a key into this partition.
fn partitioners_of(key: &[u8], partition: i32, partitions: i32) -> u8 {
    let mut partitioners = 0;
    if by_murmur2(key, partitions) == partition {
        partitioners |= MURMUR2;
    }
    if by_crc32(key, partitions) == partition {
        partitioners |= CRC32;
    }
    partitioners
}

fn by_murmur2(key: &[u8], partitions: i32) -> i32 {
    partition_of_key(key, partitions as usize) as i32
}

fn by_crc32(key: &[u8], partitions: i32) -> i32 {
    (crc32fast::hash(key) % partitions.cast_unsigned()).cast_signed()
}

#[cfg(test)]
mod tests;
