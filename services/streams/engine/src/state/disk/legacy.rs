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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::disk::test_file::TestFile;
    use crate::state::disk::{Reader, TABLE_BYTES};

    const VALUE: &[u8] = b"high water";

    fn old_file() -> Arc<TestFile> {
        let file = Arc::new(TestFile::default());
        let database = Database::builder().create_with_backend(Checksummed::open(file.clone()).unwrap()).unwrap();
        let transaction = database.begin_write().unwrap();
        let marks = br#"{"topics":{},"offsets":{"words-0":7},"current_at":1}"#;
        for (name, value) in [("words", VALUE), (MARKS, &marks[..])] {
            let mut table = transaction.open_table(TableDefinition::<&[u8], &[u8]>::new(name)).unwrap();
            table.insert(&b""[..], value).unwrap();
        }
        transaction.commit().unwrap();
        file
    }

    fn convert(old: Arc<TestFile>, new: Arc<TestFile>) -> Result<Disk, DiskError> {
        let shapes = ["added", "words"].map(|name| (name.to_owned(), Shape::Global)).into();
        let options = DiskOptions { table_bytes: TABLE_BYTES, verifies_checksums: true };
        Conversion { old, new, shapes, options }.run()
    }

    #[test]
    fn a_conversion_succeeds_after_a_full_disk() {
        let old = old_file();
        let full = Arc::new(TestFile::default());
        full.content().changes_left = Some(2);
        assert!(matches!(convert(old.clone(), full), Err(DiskError::Failed(_))));

        let disk = convert(old, Arc::default()).unwrap();
        assert_eq!(disk.marks().unwrap().offsets["words-0"], 7);
        let reader = Reader::new(disk, 0);
        assert_eq!(reader.get(reader.tree_of("words").unwrap(), b"").unwrap().as_deref(), Some(VALUE));
    }

    #[test]
    fn a_damaged_value_is_not_converted() {
        let old = old_file();
        let at = old.content().bytes.windows(VALUE.len()).position(|bytes| bytes == VALUE).unwrap();
        old.content().bytes[at] ^= 1;
        assert!(matches!(convert(old, Arc::default()), Err(DiskError::Damaged(_))));
    }
}
