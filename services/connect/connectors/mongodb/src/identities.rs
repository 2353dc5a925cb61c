//! Notices when the records of a topic start to identify their documents by other fields.
//!
//! After a key or one of its columns is added, renamed or removed, rows get new documents and the old ones remain. That
//! stops a copy of a captured table, unless the operator has said what becomes of such documents. Other topics may mix
//! kinds of keys on purpose, and get a warning: a business key that lacks a field matches the documents of other keys.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use highwater_connect_api::repair::COLUMNS_HEADER;
use highwater_connect_api::{Error, Record, Result, WarningKind, Warnings};
use mongodb::bson::{Bson, RawDocument};

use crate::id::ID;
use crate::namespace::Namespace;
use crate::primary::Primary;
use crate::settings::TopicSettings;
use crate::statement::Statement;

/// The most topics that are watched. A transform can make any number of them.
const TOPICS_MAX: usize = 4096;

/// How the latest record of each topic has identified its document.
pub(crate) struct Identities {
    latest: BTreeMap<Arc<str>, Identity>,
    warnings: Warnings,
}

#[derive(PartialEq, Eq)]
enum Identity {
    /// The fields of a compound `_id`, whose order matters.
    CompoundId(Vec<String>),
    /// The fields of any other filter, sorted.
    Fields(Vec<String>),
    /// An inserted row of a table without a key.
    Keyless,
}

impl Identities {
    pub(crate) fn new(warnings: Warnings) -> Self {
        Self { latest: BTreeMap::new(), warnings }
    }

    /// Whether the statement changes the key of a copy, so that [`Self::check`] needs the earlier ones written.
    pub(crate) fn may_stop(&self, record: &Record, statement: &Statement, settings: &TopicSettings) -> bool {
        let Some(latest) = self.latest.get(&record.topic) else { return false };
        stops_at_change(record, settings)
            && Identity::of(statement, settings).is_some_and(|identity| !latest.agrees_with(&identity))
    }

    /// Compares a statement with its topic's previous one, and the first with the documents of earlier runs.
    ///
    /// # Errors
    /// The statement would leave extra documents in a copy.
    pub(crate) async fn check(
        &mut self,
        record: &Record,
        namespace: &Namespace,
        statement: &Statement,
        settings: &TopicSettings,
        primary: &Primary,
    ) -> Result<()> {
        let topic = &record.topic;
        let Some(identity) = Identity::of(statement, settings) else { return Ok(()) };
        match self.latest.get(topic) {
            Some(latest) if !latest.agrees_with(&identity) => {
                // Without stored ids, the next run would not stop again.
                if stops_at_change(record, settings)
                    && !stored_identities(namespace, settings.has_envelopes(), primary).await?.is_empty()
                {
                    return Err(changed_key(topic, latest, &identity));
                }
                self.warn_of_change(topic, latest, &identity).await;
            }
            // The fields of a filter say more than an insert does.
            Some(Identity::Keyless) => {}
            Some(Identity::CompoundId(_) | Identity::Fields(_)) => return Ok(()),
            None if self.latest.len() == TOPICS_MAX => return Ok(()),
            None if settings.has_envelopes() || matches!(identity, Identity::CompoundId(_)) => {
                let stored = stored_identities(namespace, settings.has_envelopes(), primary).await?;
                self.compare_stored(record, settings, &stored, &identity).await?;
            }
            None => {}
        }
        self.latest.insert(Arc::clone(topic), identity);
        Ok(())
    }

    async fn compare_stored(
        &self,
        record: &Record,
        settings: &TopicSettings,
        stored: &[Identity],
        identity: &Identity,
    ) -> Result<()> {
        let topic = &*record.topic;
        let Some(other) = stored.iter().find(|earlier| !earlier.agrees_with(identity)) else { return Ok(()) };
        if stored.iter().any(|earlier| earlier.agrees_with(identity)) {
            // The change precedes this run, and a lasting warning would undo its acknowledgement.
            let message = format_args!(
                "Records of {topic} identify their documents both by {other} and by {identity}, and the collection \
                 has both. If the key has changed, empty the collection, take a snapshot, and restart the task."
            );
            self.warnings.raise(WarningKind::WeakDelivery, topic, message);
        } else if stops_at_change(record, settings) {
            return Err(changed_key(topic, other, identity));
        } else {
            self.warn_of_change(topic, other, identity).await;
        }
        Ok(())
    }

    async fn warn_of_change(&self, topic: &str, earlier: &Identity, current: &Identity) {
        let message = format!(
            "Records of {topic} identify their documents both by {earlier} and by {current}, so they may miss their \
             own or change others. Once all records have the same key fields and the sink has caught up, empty the \
             collection, take a snapshot, and acknowledge this warning."
        );
        self.warnings.raise_lasting(WarningKind::WeakDelivery, topic, message);

        // After the write, the next run would take the change for one that is known.
        self.warnings.stored().await;
    }
}

impl Identity {
    /// `None` for the insert of a plain document.
    fn of(statement: &Statement, settings: &TopicSettings) -> Option<Self> {
        match statement.filter() {
            Some(filter) => Some(Self::of_filter(filter)),
            None => settings.has_envelopes().then_some(Self::Keyless),
        }
    }

    fn of_filter(filter: &RawDocument) -> Self {
        if let Ok(id) = filter.get_document(ID).and_then(|condition| condition.get_document("$eq")) {
            return Self::CompoundId(names_in(id));
        }

        let mut names = names_in(filter);
        names.sort_unstable();
        Self::Fields(names)
    }

    fn of_id(id: &Bson) -> Self {
        id.as_document().map_or(Self::Keyless, |fields| Self::CompoundId(fields.keys().cloned().collect()))
    }

    /// A row without a key is updated and deleted by its fields.
    fn agrees_with(&self, other: &Self) -> bool {
        self == other || matches!((self, other), (Self::Keyless, Self::Fields(_)) | (Self::Fields(_), Self::Keyless))
    }
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::CompoundId(names) => write!(f, "an _id of {:.200}", names.join(", ")),
            Self::Fields(names) => write!(f, "the fields {:.200}", names.join(", ")),
            Self::Keyless => f.write_str("a random _id"),
        }
    }
}

/// Whether the record's collection copies a captured table, and no key says what becomes of extra documents.
fn stops_at_change(record: &Record, settings: &TopicSettings) -> bool {
    let is_captured = settings.has_envelopes() || record.headers.iter().any(|header| header.key == COLUMNS_HEADER);
    is_captured && settings.follows_repairs() && settings.repair_deletes.is_none()
}

/// The forms of the outermost compound ids, and with `has_random_ids` of the random ones.
async fn stored_identities(namespace: &Namespace, has_random_ids: bool, primary: &Primary) -> Result<Vec<Identity>> {
    let mut ids = primary.outermost_ids(namespace, "object").await?;
    if has_random_ids {
        ids.extend(primary.outermost_ids(namespace, "objectId").await?);
    }
    Ok(ids.iter().map(Identity::of_id).collect())
}

fn changed_key(topic: &str, earlier: &Identity, current: &Identity) -> Error {
    let cause = format!("the key of {topic} has changed from {earlier} to {current}, so old documents would stay");
    Error::config(cause).with_remedy(
        "Set repair.delete.enabled=true and run `highwater connect snapshot SOURCE TABLE --repair`, or empty the \
         collection and take a snapshot. To keep them, set repair.delete.enabled=false.",
    )
}

fn names_in(document: &RawDocument) -> Vec<String> {
    document.iter().flatten().map(|(name, _)| name.as_str().to_owned()).collect()
}
