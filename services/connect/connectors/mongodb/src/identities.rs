//! Notices when the records of a topic start to identify their documents by other fields.
//!
//! After a key column is renamed, rows get new documents and the old ones remain. A business key that lacks a field
//! matches the documents of other keys.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_connect_api::{WarningKind, Warnings};
use mongodb::bson::RawDocument;

use crate::id::ID;
use crate::statement::Statement;

/// The most topics that are watched. A transform can make any number of them.
const TOPICS_MAX: usize = 4096;

/// The fields of the first filter of each topic.
#[derive(Default)]
pub(crate) struct Identities(BTreeMap<Arc<str>, Vec<String>>);

impl Identities {
    pub(crate) fn check(&mut self, topic: &Arc<str>, statement: &Statement, warnings: &Warnings) {
        let Some(fields) = statement.filter().map(fields_of) else { return };
        let Some(first) = self.0.get(topic) else {
            if self.0.len() < TOPICS_MAX {
                self.0.insert(Arc::clone(topic), fields.into_iter().map(str::to_owned).collect());
            }
            return;
        };

        if *first != fields {
            let message = format_args!(
                "Records of {topic} identify their documents both by {first:?} and by {fields:?}, so they may miss \
                 their own or change others. If the key has changed, empty the collection and take a snapshot."
            );
            warnings.raise(WarningKind::WeakDelivery, topic, message);
        }
    }
}

/// The fields of a compound `_id`, whose order matters, or else the filter's own.
fn fields_of(filter: &RawDocument) -> Vec<&str> {
    let compound_id = filter.get_document(ID).and_then(|condition| condition.get_document("$eq")).ok();
    let mut names: Vec<_> = compound_id.unwrap_or(filter).iter().flatten().map(|(name, _)| name.as_str()).collect();
    if compound_id.is_none() {
        names.sort_unstable();
    }
    names
}
