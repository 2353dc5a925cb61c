//! A decision under construction.

use std::sync::Arc;

use highwater_base::ids::Offset;
use highwater_metadata::Image;
use highwater_metadata::record::Record;

use super::rules::Totals;

/// The records decided so far, and the image with them applied: the second topic of a request must see the first.
pub(super) struct Draft {
    before: Arc<Image>,
    image: Arc<Image>,
    records: Vec<Record>,
    /// What the topics count towards the rules' limits, as far as that was needed.
    pub totals: Totals,
}

/// An earlier state of a [`Draft`].
pub(super) struct Savepoint {
    image: Arc<Image>,
    records: usize,
}

impl Draft {
    pub fn new(image: &Arc<Image>) -> Self {
        Self { before: Arc::clone(image), image: Arc::clone(image), records: Vec::new(), totals: Totals::new() }
    }

    /// The image with all pushed records applied.
    pub fn image(&self) -> &Image {
        &self.image
    }

    /// The image before this decision.
    pub fn before(&self) -> &Image {
        &self.before
    }

    /// An offset above all earlier records, and not above the offset that this decision will get.
    pub fn offset(&self) -> Offset {
        self.before.offset().advanced(1)
    }

    pub fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// Adds a record to the decision.
    pub fn push(&mut self, record: Record) {
        let offset = self.offset();
        Arc::make_mut(&mut self.image).apply(offset, &record);
        self.records.push(record);
    }

    /// Drops all records, for a `validate_only` request.
    pub fn discard(&mut self) {
        self.image = Arc::clone(&self.before);
        self.records.clear();
        self.totals.clear();
    }

    pub fn savepoint(&self) -> Savepoint {
        Savepoint { image: Arc::clone(&self.image), records: self.records.len() }
    }

    /// Drops the records that were pushed after a savepoint.
    pub fn roll_back(&mut self, savepoint: Savepoint) {
        self.image = savepoint.image;
        self.records.truncate(savepoint.records);
    }

    pub fn into_records(self) -> Vec<Record> {
        self.records
    }
}

impl Savepoint {
    pub fn image(&self) -> &Image {
        &self.image
    }
}
