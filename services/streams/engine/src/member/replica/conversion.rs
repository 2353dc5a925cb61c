//! Converts the state files of release 0.1.0, before the member joins its group.
//!
//! They are converted one at a time, which needs the least disk space. An old file is removed once the new one is
//! durable. As long as it exists, its conversion starts over.

use super::local::{FILE_SUFFIX, Flush, StateFolder, Work, unusable};
use crate::Result;
use crate::context::Shared;
use crate::layout::Layout;
use crate::member::{Level, Outbox, Requests, Stats};
use crate::state::{Conversion, DiskError, DiskOptions};

const OLD_SUFFIX: &str = ".redb";

/// Converts the old files of a state folder, one after another.
#[derive(Default)]
pub(in crate::member) struct Converter {
    converting: Option<Converting>,
}

/// The conversion under way.
struct Converting {
    /// The name of both files, without a suffix.
    stem: String,
    /// Is adopted afterwards.
    layout: Layout,
}

impl Converter {
    /// Returns whether the first layout must wait for a conversion.
    pub fn maybe_convert(
        &mut self,
        shared: Shared<'_>,
        folder: &StateFolder,
        requests: &mut Requests,
        out: &mut Outbox,
    ) -> Result<bool> {
        if let Some(converting) = &mut self.converting {
            converting.layout = shared.layout.clone();
            return Ok(true);
        }
        let names = folder.list()?;
        let Some(stem) = names.iter().find_map(|name| name.strip_suffix(OLD_SUFFIX)) else { return Ok(false) };

        let [old_name, new_name] = both_names(stem);
        folder.remove(&new_name)?;
        let conversion = Conversion {
            old: folder.open(&old_name)?,
            new: folder.open(&new_name)?,
            shapes: shared.graph.stores.iter().map(|spec| (spec.name.clone(), spec.shape)).collect(),
            options: DiskOptions::new(shared.settings),
        };

        out.lines.push((Level::Info, format!("converting the local state in {old_name} to {new_name}")));
        out.flushes.push(Flush::new(requests.next_id(), Work::Convert(conversion)));
        self.converting = Some(Converting { stem: stem.to_owned(), layout: shared.layout.clone() });
        Ok(true)
    }

    pub fn is_converting(&self) -> bool {
        self.converting.is_some()
    }

    /// Ends the conversion under way, and returns the layout that has waited for it.
    pub fn finish(
        &mut self,
        error: Option<DiskError>,
        folder: &StateFolder,
        stats: &mut Stats,
        out: &mut Outbox,
    ) -> Result<Layout> {
        let converted = self.converting.take().expect("a conversion is under way");
        let [old_name, new_name] = both_names(&converted.stem);
        if let Some(error) = error {
            folder.remove(&new_name)?;
            match error {
                DiskError::Damaged(reason) => stats.note_rebuild(&old_name, &reason, out),
                DiskError::Failed(reason) => return Err(unusable(reason)),
            }
        }

        folder.remove(&old_name)?;
        Ok(converted.layout)
    }
}

fn both_names(stem: &str) -> [String; 2] {
    [OLD_SUFFIX, FILE_SUFFIX].map(|suffix| format!("{stem}{suffix}"))
}
