//! Leader hints for a client that contacted the wrong broker, which save it a Metadata request.
//!
//! Source: KIP-951.

use std::collections::BTreeSet;

use super::call::Context;
use super::describe;
use crate::ids::{BrokerId, PartitionId};

/// The leaders that one response names.
#[derive(Default)]
pub(super) struct NewLeaders(BTreeSet<BrokerId>);

impl NewLeaders {
    /// A partition's leader id and leader epoch, -1 where unknown. The leader is added to [`Self::endpoints`].
    pub(super) fn name(&mut self, context: &Context<'_>, id: PartitionId) -> (i32, i32) {
        let Some(partition) = context.image.partition(id) else { return (-1, -1) };
        let leader = context.leader_in(id, partition);
        self.0.extend(leader);
        (leader.map_or(-1, |leader| leader.0), partition.leader_epoch.0)
    }

    /// The id, host, port and rack of each named leader, on the client's listener.
    pub(super) fn endpoints(&self, context: &Context<'_>) -> impl Iterator<Item = (i32, String, i32, Option<String>)> {
        self.0.iter().filter_map(move |&leader| describe::endpoint(context, context.image.broker(leader)?))
    }
}
