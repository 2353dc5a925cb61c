//! What a shard may delete: only what was due before a renewal of the lease began that has since cleared deletions.
//!
//! That renewal has proved that this cluster is no stale copy, and has seen the lease of every drill that was restored
//! from a point which names the object.

use crate::ids::Offset;
use crate::metadata::Image;
use crate::metadata::remote::Bucket;
use crate::planted::{self, Bug};
use crate::time::Instant;

/// Three moments in a shard's view of the bucket's state.
#[derive(Default)]
pub(super) struct Permit {
    latest: Option<(Instant, Bucket)>,
    /// The last one before the newest renewal.
    pending: Option<(Instant, Bucket)>,
    /// The last one before a renewal that has cleared deletions.
    granted: Option<(Instant, Bucket)>,
}

impl Permit {
    pub fn follow(&mut self, now: Instant, image: &Image) {
        let bucket = image.bucket();
        let previous = self.latest.replace((now, bucket));
        for (at, earlier) in [self.pending, previous].into_iter().flatten() {
            if earlier.ownership.sequence < bucket.ownership.cleared {
                self.granted = Some((at, earlier));
            }
            if earlier.ownership.sequence < bucket.ownership.sequence {
                self.pending = Some((at, earlier));
            }
        }

        if planted::is(Bug::BucketDeletionUnproven) {
            self.granted = self.latest;
        }
    }

    /// Whether an object may be deleted that is `due`, and to which no pointer leads from a metadata offset on.
    pub fn allows(&self, due: Instant, unreferenced_since: Offset) -> bool {
        let allows = |(at, bucket): (Instant, Bucket)| due <= at && bucket.has_released(unreferenced_since);
        self.granted.is_some_and(allows) && self.latest.is_some_and(allows)
    }
}
