//! Finds migrations that have computed new values and left the same definition, from their traces in the catalog.
//!
//! Such a migration gives the table a new file and writes the column's row of `pg_attribute`. `VACUUM FULL`, `CLUSTER`
//! and `TRUNCATE` create a file too, but keep the OIDs of the TOAST table and of defaults. The first two write a
//! column's row only to clear its constant (`attmissingval`). Where the traces fit both, a migration is assumed.

use serde::{Deserialize, Serialize};

use crate::shape::{Column, Shape};

/// Where a table's rows are stored.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Storage {
    file: u32,
    /// The OID of the TOAST table, or 0.
    toast: u32,
}

/// The version of a column's row in `pg_attribute`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Revision {
    xid: u32,
    /// A conversion creates the default anew.
    default_oid: Option<u32>,
    has_constant: bool,
    /// Whether one transaction wrote the table's row of `pg_class` and then this one, as when it clears a constant.
    /// A conversion has the opposite order.
    follows_table: bool,
}

impl Storage {
    /// That of `pg_class c`, as JSON.
    pub const SQL: &str = "json_build_object('file', c.relfilenode::int8, 'toast', c.reltoastrelid::int8)";
}

impl Revision {
    /// That of `pg_attribute a` in `pg_class c`, as JSON.
    pub const SQL: &str = "json_build_object('xid', a.xmin::text::int8, 'has_constant', a.atthasmissing, \
        'default_oid', (SELECT d.oid::int8 FROM pg_attrdef d WHERE adrelid = c.oid AND adnum = a.attnum), \
        'follows_table', a.xmin = c.xmin AND a.cmin::text::int8 > c.cmin::text::int8)";
}

/// Whether a column of `next` may have got new values since `earlier`.
pub fn is_recomputed(earlier: &Shape, next: &Shape, column: &Column) -> bool {
    let Some((before, after)) = earlier.storage.zip(next.storage) else { return false };
    if before.file == after.file {
        return false;
    }

    let has_toast = before.toast != 0 && after.toast != 0;
    let is_maintenance = has_toast && before.toast == after.toast;
    let Some(old) = earlier.column(column.number) else {
        // Maintenance may have cleared the constant that would show that the column was added with a default.
        return !is_maintenance || column.revision.follows_table;
    };

    let is_written = old.revision.xid != column.revision.xid;
    let has_same_default = old.revision.default_oid.is_some_and(|oid| column.revision.default_oid == Some(oid));
    let is_explained = if has_toast { is_maintenance } else { has_only_lost_constant(old, column) };
    is_written && !has_same_default && !is_explained
}

fn has_only_lost_constant(old: &Column, new: &Column) -> bool {
    let definition =
        |column: &Column| (column.type_oid, column.modifier, column.is_required, column.revision.default_oid);
    let is_cleared = old.revision.has_constant && new.revision.follows_table;
    is_cleared && old.name == new.name && definition(old) == definition(new)
}
