//! The objects of one topic partition that are not committed yet.
//!
//! An *open* object still takes records, and a *complete* one waits for the next commit. The *claim* is this task's
//! ownership of the partition in the store, and holds the committed offset.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use highwater_connect_api::{Data, Error, Origin, Result, restore};

use super::Settings;
use crate::commit::{Claim, Ledger, Object};
use crate::format::ShapeId;

pub(super) struct Partition {
    claim: Claim,
    /// What follows the offset in the names of objects.
    name_suffix: String,
    /// The objects with the records from the claim's offset up to `complete_end`.
    complete: Vec<Object>,
    complete_end: Option<i64>,
    /// The objects with the records from `complete_end` up to `end`, by folder and schema.
    open: BTreeMap<(String, ShapeId), Object>,
    end: Option<i64>,
    pub(super) open_records: usize,
    /// When `end` first moved past `complete_end`.
    pub(super) opened_ms: Option<i64>,
    /// The time of the first open record, by the extractor.
    pub(super) first_time_ms: Option<i64>,
}

impl Partition {
    pub(super) fn new(claim: Claim, name_suffix: String) -> Self {
        let end = claim.offset();
        Self {
            claim,
            name_suffix,
            complete: Vec::new(),
            complete_end: end,
            open: BTreeMap::new(),
            end,
            open_records: 0,
            opened_ms: None,
            first_time_ms: None,
        }
    }

    pub(super) fn committed(&self) -> Option<i64> {
        self.claim.offset()
    }

    pub(super) fn leader_epoch(&self) -> Option<i32> {
        self.claim.leader_epoch()
    }

    /// Moves a partition that was just opened into the current leader epoch, and back to a `rewound` offset.
    pub(super) async fn set_position(
        &mut self,
        ledger: &Ledger,
        settings: &Settings,
        epoch: i32,
        rewound: Option<i64>,
    ) -> Result<()> {
        let restores = epoch / restore::EPOCH_STEP;
        if restores == 0 && rewound.is_none() {
            return Ok(());
        }

        // An object with lost records may start at the same offset as a new one.
        self.name_suffix += &format!("{}r{restores}", settings.delimiter);
        self.end = rewound.or(self.committed());
        self.complete_end = self.end;
        ledger.set_position(&mut self.claim, epoch, self.end).await
    }

    pub(super) fn open_objects(&self) -> usize {
        self.open.len()
    }

    pub(super) fn complete_objects(&self) -> usize {
        self.complete.len()
    }

    pub(super) fn bytes(&self) -> usize {
        self.complete.iter().chain(self.open.values()).map(|object| object.buffer.bytes()).sum()
    }

    /// Records that everything below `offset` is buffered or skipped.
    pub(super) fn advance(&mut self, offset: i64, now_ms: i64) -> Result<()> {
        match self.end {
            // To skip such records would lose them, and to write them would overwrite older objects.
            Some(end) if offset < end => Err(Error::config(format_args!("offset {offset} follows offset {end}"))
                .with_remedy("If the topic was created anew, choose another topics.dir.")),
            Some(end) if offset == end => Ok(()),
            _ => {
                self.end = Some(offset);
                self.opened_ms.get_or_insert(now_ms);
                Ok(())
            }
        }
    }

    /// Buffers a row, and returns how many bytes that takes. An error leaves everything as it was.
    pub(super) fn add(
        &mut self,
        settings: &mut Settings,
        folder: String,
        row: &Data,
        origin: &Origin,
    ) -> Result<usize> {
        let shape = settings.format.shape(row)?;
        let grown = match self.open.entry((folder, shape.id)) {
            Entry::Occupied(entry) => {
                let buffer = &mut entry.into_mut().buffer;
                let before = buffer.bytes();
                settings.format.push(row, buffer)?;
                buffer.bytes() - before
            }
            Entry::Vacant(entry) => {
                let path = settings.path(&entry.key().0, origin, &self.name_suffix)?;
                let mut object = Object { path, buffer: shape.buffer() };
                settings.format.push(row, &mut object.buffer)?;
                entry.insert(object).buffer.bytes()
            }
        };
        self.open_records += 1;
        Ok(grown)
    }

    /// Completes the open objects.
    pub(super) fn complete(&mut self) {
        self.complete.extend(std::mem::take(&mut self.open).into_values());
        self.complete_end = self.end;

        self.open_records = 0;
        self.opened_ms = None;
        self.first_time_ms = None;
    }

    pub(super) fn has_commit(&self) -> bool {
        self.complete_end != self.committed()
    }

    /// Commits the complete objects, and returns the bytes that they took.
    pub(super) async fn commit(&mut self, ledger: &Ledger) -> Result<usize> {
        let end = self.complete_end.expect("an offset that has moved exists");
        let bytes = self.complete.iter().map(|object| object.buffer.bytes()).sum();
        ledger.commit(&mut self.claim, std::mem::take(&mut self.complete), end).await?;
        Ok(bytes)
    }
}
