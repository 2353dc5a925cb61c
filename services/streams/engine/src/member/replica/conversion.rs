//! Converts the state files of release 0.1.0, before the member joins its group.
//!
//! They are converted one at a time, which needs the least disk space. An old file is removed once the new one is
//! durable. As long as it exists, its conversion starts over.

use highwater_base::time::Now;

use super::local::{FILE_SUFFIX, Flush, Work, unusable};
use crate::Result;
use crate::layout::Layout;
use crate::member::{Level, Member, Outbox};
use crate::state::{Conversion, DiskError, DiskOptions};

const OLD_SUFFIX: &str = ".redb";

/// The conversion under way.
pub(in crate::member) struct Converting {
    /// The name of both files, without a suffix.
    stem: String,
    /// Is adopted afterwards.
    layout: Layout,
}

impl Member {
    /// Returns whether the first layout must wait for a conversion.
    pub(in crate::member) fn maybe_convert(&mut self, layout: &Layout, out: &mut Outbox) -> Result<bool> {
        if let Some(converting) = &mut self.converting {
            converting.layout = layout.clone();
            return Ok(true);
        }
        let names = self.directory.list().map_err(unusable)?;
        let Some(stem) = names.iter().find_map(|name| name.strip_suffix(OLD_SUFFIX)) else { return Ok(false) };

        let [old_name, new_name] = both_names(stem);
        self.directory.remove(&new_name).map_err(unusable)?;
        let conversion = Conversion {
            old: self.directory.open(&old_name).map_err(unusable)?,
            new: self.directory.open(&new_name).map_err(unusable)?,
            shapes: self.topology.0.stores.iter().map(|spec| (spec.name.clone(), spec.shape)).collect(),
            options: DiskOptions::new(&self.settings),
        };

        out.lines.push((Level::Info, format!("converting the local state in {old_name} to {new_name}")));
        out.flushes.push(Flush::new(self.requests.next_id(), Work::Convert(conversion)));
        self.converting = Some(Converting { stem: stem.to_owned(), layout: layout.clone() });
        Ok(true)
    }

    pub(super) fn handle_converted(
        &mut self,
        now: Now,
        converted: Converting,
        error: Option<DiskError>,
        out: &mut Outbox,
    ) -> Result<()> {
        let [old_name, new_name] = both_names(&converted.stem);
        if let Some(error) = error {
            self.directory.remove(&new_name).map_err(unusable)?;
            match error {
                DiskError::Damaged(reason) => self.note_rebuild(&old_name, &reason, out),
                DiskError::Failed(reason) => return Err(unusable(reason)),
            }
        }

        self.directory.remove(&old_name).map_err(unusable)?;
        self.adopt(now, converted.layout, out)
    }
}

fn both_names(stem: &str) -> [String; 2] {
    [OLD_SUFFIX, FILE_SUFFIX].map(|suffix| format!("{stem}{suffix}"))
}
