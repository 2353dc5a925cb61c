//! Notices when the records of a topic start to identify their documents by other fields.
//!
//! After a key column is renamed, rows get new documents and the old ones remain. A business key that lacks a field
//! matches the documents of other keys.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_connect_api::{Result, WarningKind, Warnings};
use mongodb::bson::RawDocument;

use crate::id::ID;
use crate::namespace::Namespace;
use crate::primary::Primary;
use crate::statement::Statement;

/// The most topics that are watched. A transform can make any number of them.
const TOPICS_MAX: usize = 4096;

/// The fields of the first filter of each topic.
#[derive(Default)]
pub(crate) struct Identities(BTreeMap<Arc<str>, Vec<String>>);

impl Identities {
    /// Compares a statement with its topic's first one, and that with the documents of earlier runs.
    pub(crate) async fn check(
        &mut self,
        topic: &Arc<str>,
        namespace: &Namespace,
        statement: &Statement,
        primary: &Primary,
        warnings: &Warnings,
    ) -> Result<()> {
        let Some(filter) = statement.filter() else { return Ok(()) };
        let fields = fields_of(filter);
        let compare = |earlier: &[String]| {
            if earlier != fields {
                let message = format_args!(
                    "Records of {topic} identify their documents both by {earlier:?} and by {fields:?}, so they may \
                     miss their own or change others. If the key has changed, empty the collection and take a snapshot."
                );
                warnings.raise(WarningKind::WeakDelivery, topic, message);
            }
        };

        if let Some(first) = self.0.get(topic) {
            compare(first);
        } else if self.0.len() < TOPICS_MAX {
            if compound_id(filter).is_some() {
                for id in primary.outermost_compound_ids(namespace).await? {
                    compare(&id.keys().cloned().collect::<Vec<_>>());
                }
            }
            self.0.insert(Arc::clone(topic), fields.into_iter().map(str::to_owned).collect());
        }
        Ok(())
    }
}

fn compound_id(filter: &RawDocument) -> Option<&RawDocument> {
    filter.get_document(ID).and_then(|condition| condition.get_document("$eq")).ok()
}

/// The fields of a compound `_id`, whose order matters, or else the filter's own.
fn fields_of(filter: &RawDocument) -> Vec<&str> {
    let compound_id = compound_id(filter);
    let mut names: Vec<_> = compound_id.unwrap_or(filter).iter().flatten().map(|(name, _)| name.as_str()).collect();
    if compound_id.is_none() {
        names.sort_unstable();
    }
    names
}
