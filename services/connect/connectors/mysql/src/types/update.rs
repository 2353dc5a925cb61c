//! Finds the columns that updates have changed, without decoding a value.

use std::collections::BTreeSet;

use super::packed::has_bit;
use super::storage::Storage;
use super::table_map::TableMap;
use crate::schema::TableDefinition;

/// The columns that differ in any pair of complete images. `None` if the events do not fit the definition.
pub fn changed_columns(table: &TableDefinition, table_map: &[u8], mut images: &[u8]) -> Option<BTreeSet<usize>> {
    let storages = TableMap::parse(table_map)?.storage(table).ok()?;
    let mut changed = BTreeSet::new();
    while !images.is_empty() {
        let before = take_image(&storages, &mut images)?;
        let after = take_image(&storages, &mut images)?;
        changed.extend((0..storages.len()).filter(|index| before[*index] != after[*index]));
    }
    Some(changed)
}

/// The bytes of each column that is not null.
fn take_image<'a>(storages: &[Storage], images: &mut &'a [u8]) -> Option<Vec<Option<&'a [u8]>>> {
    let nulls = images.split_off(..storages.len().div_ceil(8))?;
    let mut cells = Vec::with_capacity(storages.len());
    for (index, storage) in storages.iter().enumerate() {
        cells.push(if has_bit(nulls, index) { None } else { Some(storage.take(images)?) });
    }
    Some(cells)
}
