//! How the partitions call what is built on them, without knowing it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_wire::ErrorCode;

use super::{Assignment, LocalReplicas};
use crate::group::GroupRequest;
use crate::ids::{Offset, PartitionId};
use crate::log::TransactionEnd;
use crate::metadata::Image;
use crate::outbox::Outbox;
use crate::replicated::Origin;
use crate::time::Now;

/// The changes of a partition that others must handle at once, before the step that causes them continues.
///
/// Whatever can wait for the end of a step is no hook: the shard does it between the steps.
pub(crate) trait Hooks {
    /// An image is about to be applied to the `changed` partitions, of which the `assigned` ones have a replica here.
    fn handle_image(
        &mut self,
        now: Now,
        image: &Arc<Image>,
        changed: &BTreeSet<PartitionId>,
        assigned: &BTreeMap<PartitionId, Assignment>,
    );

    /// A leader here has begun an epoch.
    fn handle_epoch_begun(&mut self, now: Now, id: PartitionId, replicas: &mut dyn LocalReplicas, out: &mut Outbox);

    /// The epoch that was led here ends, if there is one. The next may be led here too.
    fn handle_epoch_ended(&mut self, id: PartitionId, replicas: &dyn LocalReplicas, out: &mut Outbox);

    /// Another broker leads, or may have led since the last image, or the replica is about to be removed. A leader
    /// here is still in place.
    fn handle_leadership_lost(&mut self, now: Now, id: PartitionId, replicas: &mut dyn LocalReplicas, out: &mut Outbox);

    /// A leader's high watermark may have advanced, or a leadership check may be complete.
    fn handle_commit(&mut self, now: Now, id: PartitionId, replicas: &mut dyn LocalReplicas, out: &mut Outbox);

    /// Whether a transaction marker must not be appended now.
    fn blocks_markers(&self, id: PartitionId) -> bool;

    /// A transaction marker was appended at `offset`.
    fn handle_marker(&mut self, id: PartitionId, offset: Offset, end: &TransactionEnd, out: &mut Outbox);

    /// The offsets that a group commits in a transaction have their `verdict`.
    fn handle_verified_offsets(
        &mut self,
        now: Now,
        id: PartitionId,
        commit: (Origin, GroupRequest),
        verdict: Result<(), ErrorCode>,
        replicas: &mut dyn LocalReplicas,
        out: &mut Outbox,
    );

    /// DeleteRecords has asked the leader of a tiered partition to start at `start`.
    fn handle_tiered_deletion(
        &mut self,
        now: Now,
        id: PartitionId,
        start: Offset,
        replicas: &mut dyn LocalReplicas,
        out: &mut Outbox,
    );
}
