//! Checks each change of a bucket that a second cluster or an operator uses too.
//!
//! Properties:
//! * **OneOwner**: nobody else deletes an object of the cluster's generation, or writes its lease or its points.
//! * **HeldStays**: the cluster deletes no object that a running drill or a held point needs.

use std::collections::BTreeSet;

use highwater_core::remote::names;
use highwater_core::remote::store::Operation;

use crate::oracle::Oracle;

/// The objects that must stay.
#[derive(Debug)]
pub struct Protection {
    /// The name of the lease or the hold that says so.
    pub marker: String,
    objects: BTreeSet<String>,
}

impl Oracle {
    /// Protects those objects of the newest point that have a prefix.
    pub fn protect_newest_point(&mut self, marker: String, prefix: &str) {
        let objects = self.tiers.points.needed.iter().filter(|name| name.starts_with(prefix)).cloned().collect();
        self.tiers.protection = Some(Protection { marker, objects });
    }

    /// Checks an operation of a second cluster, or of a command, against the cluster's `generation`.
    pub fn judge_foreign_operation(&mut self, generation: u64, operation: &Operation) {
        let trespass = match operation {
            Operation::Delete(deleted) => {
                deleted.iter().find(|name| name.starts_with(&names::generation_prefix(generation)))
            }
            // A copy may upload extents before it notices, but their names are new.
            Operation::Put { name, .. } | Operation::Swap { name, .. } => Some(name)
                .filter(|name| **name == names::lease(generation) || names::point_number(generation, name).is_some()),
            Operation::Get { .. } | Operation::List { .. } => None,
        };
        self.require(trespass.is_none(), "OneOwner", || format!("another cluster or a command changes {trespass:?}"));
    }

    pub(super) fn judge_protection(&mut self, name: &str) {
        let Some(Protection { marker, objects }) = &self.tiers.protection else { return };
        // Holds need listings that show every object, as those of S3 do.
        let was_listed = self.tiers.bucket.below(marker).all(|(_, object)| !object.may_be_missed);
        if was_listed && objects.contains(name) {
            let witness = format!("{name} is deleted in spite of {marker}");
            self.require(false, "HeldStays", || witness);
        }
    }
}
