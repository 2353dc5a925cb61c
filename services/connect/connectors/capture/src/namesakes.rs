//! Warns of a *namesake*: a published column with the name of one that is excluded in another table.
//!
//! No log says where a table's rows come from, so it may be in a copy that the connector has not recognized. It is not
//! left out, since unrelated tables share names too. Each reported column has an offset, so an acknowledgement holds.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use highwater_connect_api::{Object, SourceOffset, SourceOffsets, SourcePartition, WarningKind, Warnings};

use crate::{Common, is_plain};

const PREFIX_FIELD: &str = "published_by";
const COLUMN_FIELD: &str = "published_column";

/// The namesakes that a connector has reported.
pub struct Namesakes {
    prefix: String,
    warnings: Warnings,
    /// The plain entries of the exclude list, whose tables need not be captured.
    listed: ExcludedNames,
    reported: RefCell<BTreeSet<SourcePartition>>,
    /// Those whose offsets are not yet in a batch.
    unstored: RefCell<Vec<SourcePartition>>,
}

/// The unqualified names that excluded columns have or had. Case is ignored.
#[derive(Default)]
pub struct ExcludedNames(BTreeMap<String, String>);

impl Namesakes {
    /// Reads which columns earlier tasks have reported.
    pub fn load(common: &Common, offsets: &SourceOffsets, warnings: Warnings) -> Self {
        let mut listed = ExcludedNames::default();
        for entry in common.config.list("column.exclude.list").into_iter().filter(|entry| is_plain(entry)) {
            let origin = entry.trim().replace(r"\.", ".");
            if let Some((_, name)) = origin.rsplit_once('.') {
                listed.insert(name, &origin);
            }
        }

        let prefix = common.prefix.clone();
        let reported = offsets.keys().filter(|partition| Self::owns(&prefix, partition)).cloned().collect();
        Self { prefix, warnings, listed, reported: RefCell::new(reported), unstored: RefCell::default() }
    }

    /// Whether a source partition is that of a reported column.
    pub fn owns(prefix: &str, partition: &SourcePartition) -> bool {
        partition.fields().get(PREFIX_FIELD).is_some_and(|own| own == prefix)
    }

    /// Warns of the new namesakes among the columns that a table is about to publish.
    pub fn report<'a>(&self, table: &str, published: impl Iterator<Item = &'a str>, excluded: &ExcludedNames) {
        for name in published {
            let Some(origin) = excluded.origin(name).or_else(|| self.listed.origin(name)) else { continue };
            let column = format!("{table}.{name}");
            let partition = SourcePartition::new([(PREFIX_FIELD, self.prefix.as_str()), (COLUMN_FIELD, &column)]);
            if !self.reported.borrow_mut().insert(partition.clone()) {
                continue;
            }

            let message = format!(
                "The column {column} is published, and may be a copy of the excluded {origin}. If it is, add it to \
                 column.exclude.list, and remove its values from the topic and the sinks. Then acknowledge this \
                 warning."
            );
            self.warnings.raise_lasting(WarningKind::Other, &format!("published {column}"), message);
            self.unstored.borrow_mut().push(partition);
        }
    }

    /// The offsets of the columns that were reported since the last call.
    pub fn take_offsets(&mut self) -> Vec<SourceOffset> {
        let offset = || Some(Object::from_iter([("warned".to_owned(), true.into())]));
        self.unstored.take().into_iter().map(|partition| SourceOffset { partition, offset: offset() }).collect()
    }
}

impl ExcludedNames {
    /// Adds a name. `origin` is the `NAMESPACE.TABLE.COLUMN` under which the exclude list has the column.
    pub fn insert(&mut self, name: &str, origin: &str) {
        self.0.insert(name.to_lowercase(), origin.to_owned());
    }

    fn origin(&self, name: &str) -> Option<&String> {
        self.0.get(&name.to_lowercase())
    }
}
