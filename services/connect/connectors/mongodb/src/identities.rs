//! Notices when the records of a topic start to identify their documents by other fields.
//!
//! After a key or one of its columns is added, renamed or removed, rows get new documents and the old ones remain. A
//! business key that lacks a field matches the documents of other keys.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use highwater_connect_api::{Result, WarningKind, Warnings};
use mongodb::bson::{Bson, RawDocument};

use crate::id::ID;
use crate::namespace::Namespace;
use crate::primary::Primary;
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

    /// Compares a statement with its topic's previous one, and the first with the documents of earlier runs.
    pub(crate) async fn check(
        &mut self,
        topic: &Arc<str>,
        namespace: &Namespace,
        statement: &Statement,
        has_envelopes: bool,
        primary: &Primary,
    ) -> Result<()> {
        let identity = match statement.filter() {
            Some(filter) => Identity::of_filter(filter),
            None if has_envelopes => Identity::Keyless,
            None => return Ok(()),
        };

        match self.latest.get(topic) {
            Some(latest) if !latest.agrees_with(&identity) => self.warn_of_change(topic, latest, &identity).await,
            // The fields of a filter say more than an insert does.
            Some(Identity::Keyless) => {}
            Some(Identity::CompoundId(_) | Identity::Fields(_)) => return Ok(()),
            None if self.latest.len() == TOPICS_MAX => return Ok(()),
            None => {
                let mut ids = Vec::new();
                if has_envelopes || matches!(identity, Identity::CompoundId(_)) {
                    ids.extend(primary.outermost_ids(namespace, "object").await?);
                }
                if has_envelopes {
                    ids.extend(primary.outermost_ids(namespace, "objectId").await?);
                }
                self.compare_stored(topic, &ids, &identity).await;
            }
        }
        self.latest.insert(Arc::clone(topic), identity);
        Ok(())
    }

    async fn compare_stored(&self, topic: &str, ids: &[Bson], identity: &Identity) {
        let stored: Vec<_> = ids.iter().map(Identity::of_id).collect();
        let Some(other) = stored.iter().find(|earlier| !earlier.agrees_with(identity)) else { return };
        if !stored.iter().any(|earlier| earlier.agrees_with(identity)) {
            return self.warn_of_change(topic, other, identity).await;
        }

        // The change precedes this run, and a lasting warning would undo its acknowledgement.
        let message = format_args!(
            "Records of {topic} identify their documents both by {other} and by {identity}, and the collection has \
             both. If the key has changed, empty the collection, take a snapshot, and restart the task."
        );
        self.warnings.raise(WarningKind::WeakDelivery, topic, message);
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

fn names_in(document: &RawDocument) -> Vec<String> {
    document.iter().flatten().map(|(name, _)| name.as_str().to_owned()).collect()
}
