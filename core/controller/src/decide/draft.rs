//! A decision in the making.

use std::sync::Arc;

use highwater_base::ids::Offset;
use highwater_metadata::Image;
use highwater_metadata::record::Record;

/// The image as it would be if what has been decided so far were appended: the second topic of a request must see the
/// first.
pub(super) struct Draft {
    before: Arc<Image>,
    image: Arc<Image>,
    records: Vec<Record>,
}

impl Draft {
    pub fn new(image: &Arc<Image>) -> Self {
        Self { before: Arc::clone(image), image: Arc::clone(image), records: Vec::new() }
    }

    /// The image with everything that was pushed.
    pub fn image(&self) -> &Image {
        &self.image
    }

    /// An offset above everything that was there before the decision, and not above where it will lie itself.
    pub fn offset(&self) -> Offset {
        self.before.offset().advanced(1)
    }

    /// Adds a record to the decision.
    pub fn push(&mut self, record: Record) {
        let offset = self.offset();
        Arc::make_mut(&mut self.image).apply(offset, &record);
        self.records.push(record);
    }

    /// Forgets everything: the request only asked what would happen.
    pub fn discard(&mut self) {
        self.image = Arc::clone(&self.before);
        self.records.clear();
    }

    pub fn into_records(self) -> Vec<Record> {
        self.records
    }
}
