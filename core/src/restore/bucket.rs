//! Finds restore points in a bucket, and reads verified objects.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use highwater_security::encryption::MasterKeys;

use super::{Generations, RestoreError};
use crate::config::BrokerConfig;
use crate::metadata::Image;
use crate::metadata::remote::PointId;
use crate::remote::extent::Footer;
use crate::remote::framing::Framed;
use crate::remote::manifest::{Entry, Manifest};
use crate::remote::names;
use crate::remote::point::{OpenPointError, PointHeader, RestorePoint, piece};
use crate::remote::store::{BlockingStore, NAMES_MAX, Operation, StoreError, StoreResult};

/// A store whose requests block.
pub type Store<'a> = dyn BlockingStore + 'a;

/// Which restore point is wanted. The default is production's newest.
#[derive(Clone, Copy, Debug, Default)]
pub struct Selection {
    /// Its generation.
    pub generation: Option<u64>,
    /// Its number.
    pub number: Option<u64>,
}

/// Reads a restore point.
///
/// # Errors
/// There is none, it cannot be read, or two clusters have run side by side and no generation is selected.
pub fn find_point(
    store: &mut Store<'_>,
    masters: &MasterKeys,
    selection: Selection,
) -> Result<RestorePoint, RestoreError> {
    let Some(generation) = selection.generation else {
        let generations = Generations::read(store)?;
        let generation = generations.to_restore(store)?;
        let point = find_point(store, masters, Selection { generation: Some(generation), ..selection })?;
        return generations.check_unambiguous(store, masters, &point).map(|()| point);
    };

    let numbers = point_numbers(store, generation)?;
    let number = selection.number.unwrap_or(*numbers.last().ok_or(RestoreError::NoPoint)?);
    if !numbers.contains(&number) {
        return Err(RestoreError::Refused(format!(
            "generation {generation:016x} has no restore point {number}, only {numbers:?}"
        )));
    }
    read_point(store, PointId { generation, number }, masters)
}

/// The numbers of a generation's points.
///
/// # Errors
/// The store fails.
pub fn point_numbers(store: &mut Store<'_>, generation: u64) -> Result<BTreeSet<u64>, RestoreError> {
    list_numbers(store, &names::cuts_prefix(generation), |name| names::point_number(generation, name))
}

/// The numbers of those that an operator holds.
///
/// # Errors
/// The store fails.
pub fn held_numbers(store: &mut Store<'_>, generation: u64) -> Result<BTreeSet<u64>, RestoreError> {
    list_numbers(store, &names::cuts_prefix(generation), |name| names::held_number(generation, name))
}

/// A point's header, which needs no master key.
///
/// # Errors
/// It is missing or corrupt, or the store fails.
pub fn read_header(store: &mut Store<'_>, id: PointId, masters: &MasterKeys) -> Result<PointHeader, RestoreError> {
    match read_point(store, id, masters) {
        Err(RestoreError::Locked { error: OpenPointError::MissingKey(_, header), .. }) => Ok(header),
        point => Ok(point?.header()),
    }
}

pub(super) fn read_point(
    store: &mut Store<'_>,
    id: PointId,
    masters: &MasterKeys,
) -> Result<RestorePoint, RestoreError> {
    let name = names::point(id);
    RestorePoint::from_object(id, &get(store, &name)?, masters).map_err(|error| match error {
        OpenPointError::Format(_) => RestoreError::damaged(&name, error),
        OpenPointError::MissingKey(..) => RestoreError::Locked { name, error },
    })
}

/// A point's metadata.
///
/// # Errors
/// It is of a newer version.
pub fn image_of(point: &RestorePoint, config: Arc<BrokerConfig>) -> Result<Image, RestoreError> {
    point.image(config).map_err(|error| RestoreError::damaged(&names::point(point.id()), error))
}

/// A root or a page.
///
/// # Errors
/// It is missing or corrupt, or the store fails.
pub fn read_manifest(store: &mut Store<'_>, name: &str) -> Result<Manifest, RestoreError> {
    parse(name, &get(store, name)?)
}

/// The verified batches in a piece or any other extent. `key` is empty unless the object is encrypted whole.
///
/// # Errors
/// It is corrupt.
pub fn batches_of(name: &str, entry: &Entry, key: &[u8], object: Bytes) -> Result<Bytes, RestoreError> {
    let bytes = piece::decrypt(key, entry, object).ok_or_else(|| RestoreError::damaged(name, "its tag is wrong"))?;
    let part = |range: std::ops::Range<u64>| bytes.get(range.start as usize..range.end as usize).unwrap_or_default();
    let footer = Footer::of(entry, part(entry.footer_range())).map_err(|error| RestoreError::damaged(name, error))?;
    for block in &footer.blocks {
        block.verify(part(block.range())).map_err(|error| RestoreError::damaged(name, error))?;
    }
    Ok(bytes.slice(..entry.span.bytes as usize))
}

/// Reads objects in parallel. A missing one is an error in its place.
///
/// # Errors
/// The store fails.
pub fn get_all(store: &mut Store<'_>, names: &[String]) -> Result<Vec<Result<Bytes, RestoreError>>, RestoreError> {
    let reads = names.iter().map(|name| Operation::Get { name: name.clone(), range: None }).collect();
    let body = |(name, result): (&String, StoreResult)| match result {
        Ok(response) => Ok(Ok(response.body)),
        Err(error @ StoreError::NotFound) => Ok(Err(RestoreError::damaged(name, error))),
        Err(error) => Err(failed("read", name)(error)),
    };
    names.iter().zip(store.execute_all(reads)).map(body).collect()
}

pub(super) fn parse<T: Framed>(name: &str, object: &[u8]) -> Result<T, RestoreError> {
    T::from_bytes(object).map_err(|error| RestoreError::damaged(name, error))
}

pub(super) fn put(store: &mut Store<'_>, name: String, bytes: Bytes) -> Result<(), RestoreError> {
    put_all(store, &[(name, bytes)])
}

pub(super) fn put_all(store: &mut Store<'_>, objects: &[(String, Bytes)]) -> Result<(), RestoreError> {
    let writes = objects.iter().cloned().map(|(name, bytes)| Operation::Put { name, parts: vec![bytes] }).collect();
    for ((name, _), result) in objects.iter().zip(store.execute_all(writes)) {
        result.map_err(failed("write", name))?;
    }
    Ok(())
}

pub(super) fn delete(store: &mut Store<'_>, names: Vec<String>) -> Result<(), RestoreError> {
    let Some(first) = names.first().cloned() else { return Ok(()) };
    store.execute(Operation::Delete(names)).map(drop).map_err(failed("delete", &first))
}

/// Calls `visit` with each page of the names that have a prefix.
///
/// # Errors
/// The store or `visit` fails.
pub fn list(
    store: &mut Store<'_>,
    prefix: &str,
    mut visit: impl FnMut(&mut Store<'_>, Vec<String>) -> Result<(), RestoreError>,
) -> Result<(), RestoreError> {
    let mut after = None;
    loop {
        let names =
            store.execute(Operation::List { prefix: prefix.to_owned(), after }).map_err(failed("list", prefix))?.names;
        after = names.get(NAMES_MAX - 1).cloned();
        visit(store, names)?;
        if after.is_none() {
            return Ok(());
        }
    }
}

pub(super) fn failed(action: &'static str, name: &str) -> impl FnOnce(StoreError) -> RestoreError {
    move |error| RestoreError::Store { action, name: name.to_owned(), error }
}

fn list_numbers(
    store: &mut Store<'_>,
    prefix: &str,
    parse: impl Fn(&str) -> Option<u64>,
) -> Result<BTreeSet<u64>, RestoreError> {
    let mut numbers = BTreeSet::new();
    list(store, prefix, |_, names| {
        numbers.extend(names.iter().filter_map(|name| parse(name)));
        Ok(())
    })?;
    Ok(numbers)
}

fn get(store: &mut Store<'_>, name: &str) -> Result<Bytes, RestoreError> {
    get_all(store, &[name.to_owned()])?.remove(0)
}
