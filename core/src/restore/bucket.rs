//! Finds generations and restore points in a bucket, and reads verified objects.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use highwater_security::encryption::MasterKeys;

use super::RestoreError;
use crate::config::BrokerConfig;
use crate::metadata::Image;
use crate::metadata::remote::{ObjectId, PointId};
use crate::remote::extent::Footer;
use crate::remote::framing::Framed as _;
use crate::remote::manifest::{Entry, Manifest};
use crate::remote::names;
use crate::remote::point::{OpenPointError, RestorePoint};
use crate::remote::store::{NAMES_MAX, Operation, StoreError, StoreResult};

/// A store whose requests block.
pub type Store<'a> = dyn FnMut(Operation) -> StoreResult + 'a;

/// Which restore point is wanted. What is not given is the newest.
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
    let candidates = match selection.generation {
        Some(generation) => BTreeSet::from([generation]),
        None => generations(store)?,
    };
    for generation in candidates.into_iter().rev() {
        let numbers = point_numbers(store, generation)?;
        let Some(&newest) = numbers.last() else { continue };
        let number = selection.number.unwrap_or(newest);
        if !numbers.contains(&number) {
            return Err(RestoreError::Refused(format!(
                "generation {generation:016x} has no restore point {number}, only {numbers:?}"
            )));
        }

        let point = read_point(store, PointId { generation, number }, masters)?;
        if selection.generation.is_none() {
            check_origin(store, &point)?;
        }
        return Ok(point);
    }
    Err(RestoreError::NoPoint)
}

/// Fails if the cluster from which this one was restored has continued, as it does during a drill.
fn check_origin(store: &mut Store<'_>, point: &RestorePoint) -> Result<(), RestoreError> {
    let Some(origin) = point.origin else { return Ok(()) };
    if point_numbers(store, origin.generation)?.last().is_none_or(|newest| *newest <= origin.number) {
        return Ok(());
    }
    Err(RestoreError::Refused(format!(
        "generation {:016x} was restored from generation {:016x}, which has taken restore points since; choose one \
         with --generation",
        point.generation, origin.generation
    )))
}

/// All generations that were ever claimed.
///
/// # Errors
/// The store fails.
pub fn generations(store: &mut Store<'_>) -> Result<BTreeSet<u64>, RestoreError> {
    list_numbers(store, names::CLAIMS, |name| Some(names::parse_claim(name)?.0))
}

/// The numbers of a generation's points.
pub(super) fn point_numbers(store: &mut Store<'_>, generation: u64) -> Result<BTreeSet<u64>, RestoreError> {
    list_numbers(store, &names::cuts_prefix(generation), |name| names::point_number(generation, name))
}

pub(super) fn read_point(
    store: &mut Store<'_>,
    id: PointId,
    masters: &MasterKeys,
) -> Result<RestorePoint, RestoreError> {
    let name = names::point(id);
    RestorePoint::from_object(id, &get(store, &name)?, masters).map_err(|error| match error {
        OpenPointError::Format(_) => RestoreError::damaged(&name, error),
        OpenPointError::MissingKey(_) => RestoreError::Refused(format!("cannot read {name}: {error}")),
    })
}

/// A point's metadata.
///
/// # Errors
/// It is of a newer version.
pub fn image_of(point: &RestorePoint, config: Arc<BrokerConfig>) -> Result<Image, RestoreError> {
    point.image(config).map_err(|error| RestoreError::damaged(&names::point(point.id()), error))
}

/// The roots of a point's manifests, under their names in another generation.
pub(super) fn read_roots(
    store: &mut Store<'_>,
    point: &RestorePoint,
    generation: u64,
) -> Result<Vec<(String, Bytes)>, RestoreError> {
    let mut roots = Vec::new();
    for pointer in point.logs.iter().filter_map(|log| log.pointer.as_ref()) {
        let Some(root) = pointer.manifest.root else { continue };
        let manifest = read_manifest(store, &names::object(pointer.id, root))?;
        roots.push((names::object(pointer.id, ObjectId { generation, ..root }), manifest.to_bytes()));
    }
    Ok(roots)
}

/// A root or a page.
///
/// # Errors
/// It is missing or corrupt, or the store fails.
pub fn read_manifest(store: &mut Store<'_>, name: &str) -> Result<Manifest, RestoreError> {
    Manifest::from_bytes(&get(store, name)?).map_err(|error| RestoreError::damaged(name, error))
}

/// The batches of a piece, or of any other extent.
///
/// # Errors
/// It is missing or corrupt, or the store fails.
pub fn read_piece(store: &mut Store<'_>, name: &str, entry: &Entry) -> Result<Bytes, RestoreError> {
    let bytes = get(store, name)?;
    let part = |range: std::ops::Range<u64>| bytes.get(range.start as usize..range.end as usize).unwrap_or_default();
    let footer = Footer::of(entry, part(entry.footer_range())).map_err(|error| RestoreError::damaged(name, error))?;
    for block in &footer.blocks {
        block.verify(part(block.range())).map_err(|error| RestoreError::damaged(name, error))?;
    }
    Ok(bytes.slice(..entry.span.bytes as usize))
}

pub(super) fn put(store: &mut Store<'_>, name: String, bytes: Bytes) -> Result<(), RestoreError> {
    store(Operation::Put { name: name.clone(), parts: vec![bytes] }).map(drop).map_err(failed("write", &name))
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
        let names = store(Operation::List { prefix: prefix.to_owned(), after }).map_err(failed("list", prefix))?.names;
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
    match store(Operation::Get { name: name.to_owned(), range: None }) {
        Ok(response) => Ok(response.body),
        Err(error @ StoreError::NotFound) => Err(RestoreError::damaged(name, error)),
        Err(error) => Err(failed("read", name)(error)),
    }
}
