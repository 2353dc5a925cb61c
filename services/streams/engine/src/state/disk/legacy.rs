//! Converts the files of release 0.1.0, which are redb databases with a table for each store.
//!
//! A rebuild would not always do: a global table has no changelog, and its topic may have lost records to retention.

mod checksums;

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use redb::{Database, ReadTransaction, ReadableDatabase, ReadableTable, TableDefinition, TableError};

use self::checksums::Checksummed;
use super::builder::RunBuilder;
use super::tree::Tree;
use super::{Disk, DiskError, DiskOptions, Manifest, Marks, Transaction};
use crate::File;
use crate::state::Shape;

/// The table with the marks, as JSON under the empty key.
const MARKS: &str = "#marks";
/// Each page is read once.
const CACHE_BYTES: usize = 1 << 20;

type Table = redb::ReadOnlyTable<&'static [u8], &'static [u8]>;

pub(crate) struct Conversion {
    pub old: Arc<dyn File>,
    /// Must be empty.
    pub new: Arc<dyn File>,
    /// The stores of the topology.
    pub shapes: BTreeMap<String, Shape>,
    pub options: DiskOptions,
}

impl Conversion {
    /// Blocks until the new file durably has all entries and the marks.
    pub fn run(self) -> Result<Disk, DiskError> {
        // redb asserts much about its file, so a panic means damage too.
        catch_unwind(AssertUnwindSafe(|| self.copy()))
            .unwrap_or_else(|_| Err(DiskError::damaged("its structure is invalid")))
    }

    fn copy(self) -> Result<Disk, DiskError> {
        let backend = Checksummed::open(self.old)?;
        let database =
            Database::builder().set_cache_size(CACHE_BYTES).create_with_backend(backend).map_err(classify)?;
        let snapshot = database.begin_read().map_err(classify)?;

        let empty = Disk::open(self.new, self.options)?;
        let mut transaction = Transaction::begin(&empty)?;
        let mut trees = Vec::new();
        for (store, shape) in &self.shapes {
            let Some(table) = open_table(&snapshot, store)? else { continue };
            let mut tree = Tree::new(store, *shape);
            let mut builder = RunBuilder::new(&mut transaction, tree.prefixes, false);
            for row in table.iter().map_err(classify)? {
                let (key, value) = row.map_err(classify)?;
                builder.add(key.value(), Some(value.value()))?;
            }
            tree.push_run(builder.finish()?);
            trees.push(tree);
        }
        transaction.commit(Manifest { marks: read_marks(&snapshot)?, trees })
    }
}

fn read_marks(snapshot: &ReadTransaction) -> Result<Option<Marks>, DiskError> {
    let Some(table) = open_table(snapshot, MARKS)? else { return Ok(None) };
    let json = table.get(&b""[..]).map_err(classify)?;
    json.map(|json| serde_json::from_slice(json.value())).transpose().map_err(DiskError::damaged)
}

fn open_table(snapshot: &ReadTransaction, name: &str) -> Result<Option<Table>, DiskError> {
    match snapshot.open_table(TableDefinition::new(name)) {
        Err(TableError::TableDoesNotExist(_)) => Ok(None),
        table => table.map(Some).map_err(classify),
    }
}

fn classify(error: impl Into<redb::Error>) -> DiskError {
    match error.into() {
        redb::Error::Io(error) => error.into(),
        error => DiskError::damaged(error),
    }
}
