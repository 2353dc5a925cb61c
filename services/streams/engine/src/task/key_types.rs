//! Stops a task whose stores have keys that the topology's key types would encode differently.
//!
//! Keys are compared by their bytes, so a type that has gained, lost or reordered a field no longer finds its state.
//! The stored keys themselves show that: a change that keeps the bytes needs no reset, and no checkpoint has to know it.

use std::ops::ControlFlow;

use super::Task;
use crate::context::{Shared, catching};
use crate::state::{Shape, Slot, State};
use crate::topology::StoreSpec;
use crate::{Error, Fault, Remedy, Result};

/// The keys of each store that are checked when a task starts.
const KEYS_MAX: usize = 1000;
/// How much of a key an error shows.
const SHOWN_CHARS_MAX: usize = 100;

impl Task {
    pub(super) fn check_key_types(&self, shared: Shared<'_>, state: &State) -> Result<()> {
        let Shared { graph, settings, .. } = shared;
        // Version 0.1.0 wrote a hash map in the order of its insertions, which decoding does not bring back.
        if !settings.checks_keys || settings.has_legacy_keys {
            return Ok(());
        }

        for store in &graph.parts[self.id.part].stores {
            let Some(reencode) = graph.key_encoders.get(store) else { continue };
            let spec = &graph.stores[*store];

            let mut checked = 0;
            let mut changed = None;
            // The index of a window store follows its entries.
            let end = spec.shape.is_timed().then_some(&[1_u8][..]);
            state.visit(*store, (&[], end), true, |stored, value| {
                // An empty key may stand for null.
                let key = value.and_then(|_| own_key(spec, stored)).filter(|key| !key.is_empty());
                let Some(key) = key else { return ControlFlow::Continue(()) };
                if !catching(|| reencode(key, settings.key_form())).is_ok_and(|bytes| bytes == key) {
                    changed = Some(String::from_utf8_lossy(key).into_owned());
                }
                checked += 1;
                if changed.is_some() || checked == KEYS_MAX {
                    ControlFlow::Break(())
                } else {
                    ControlFlow::Continue(())
                }
            })?;

            if let Some(key) = changed {
                let name = &spec.name;
                let problem =
                    format!("store {name} has the key {key:.SHOWN_CHARS_MAX$}, which its key type no longer finds");
                return Err(Error::diagnosed(Fault::StoreChanged, Remedy::RevertTopology, problem));
            }
        }
        Ok(())
    }
}

/// The application's key within a stored one.
fn own_key<'a>(store: &StoreSpec, stored: &'a [u8]) -> Option<&'a [u8]> {
    match store.shape {
        Shape::Window | Shape::Session => (stored.len() >= Slot::KEY_BYTES_MIN).then(|| Slot::of_key(stored).key),
        // The key is between its length and the version's time.
        Shape::Plain if store.signature == "versioned" => {
            stored.get(size_of::<u32>()..stored.len().checked_sub(size_of::<i64>())?)
        }
        Shape::Plain | Shape::Global => Some(stored),
    }
}
