//! A [planted bug](crate::planted): a coordinator that keeps serving after another broker has become the leader.

use bytes::Bytes;
use highwater_wire::records::Batches;

use super::{Coordinator, HostedCoordinators, Hosting, respond};
use crate::group::GroupCoordinator;
use crate::ids::{BrokerId, Offset, PartitionId};
use crate::outbox::Outbox;
use crate::partition::LocalReplicas;
use crate::planted::{self, Bug};
use crate::replicated::{AppendFailure, Hosted, MachineLog};
use crate::time::Now;
use crate::txn::TxnCoordinator;

/// A coordinator that wrongly keeps serving after its partition has got another leader.
pub(super) struct Deposed<M: Coordinator> {
    hosted: Hosted<M>,
    log: Nowhere,
}

/// A log that only counts offsets.
struct Nowhere(Offset);

impl<M: Coordinator> Deposed<M> {
    pub(super) fn respond(&mut self, now: Now, request: &M::Request, out: &mut Outbox) {
        _ = self.hosted.handle(&mut self.log, now, request);
        self.hosted.commit(self.log.0);
        for (origin, response) in self.hosted.take_released() {
            respond::<M>(origin, response, out);
        }
    }
}

impl HostedCoordinators {
    /// Keeps a coordinator that should end, until the next one begins here.
    pub(crate) fn maybe_keep_deposed(&mut self, id: PartitionId, broker: BrokerId, replicas: &dyn LocalReplicas) {
        self.maybe_keep::<GroupCoordinator>(id, broker, replicas);
        self.maybe_keep::<TxnCoordinator>(id, broker, replicas);
    }

    fn maybe_keep<M: Coordinator>(&mut self, id: PartitionId, broker: BrokerId, replicas: &dyn LocalReplicas) {
        let leader = self.image.as_ref().and_then(|image| image.partition(id)?.leader);
        let all = M::hosted_mut(self);
        all.deposed.remove(&id);
        let is_deposed = leader != Some(broker) && all.by_partition.get(&id).is_some_and(Hosting::is_live);
        if is_deposed && planted::is(Bug::DeposedCoordinatorAnswers) {
            let hosted = all.by_partition.remove(&id).expect("it was found live").hosted;
            let log = Nowhere(replicas.expect_leader(id).replica.log.end_offset());
            all.deposed.insert(id, Deposed { hosted, log });
        }
    }
}

impl MachineLog for Nowhere {
    fn end_offset(&self) -> Offset {
        self.0
    }

    fn append(&mut self, batch: &Bytes, _: Now) -> Result<Offset, AppendFailure> {
        let records: i64 = Batches(batch.clone()).flatten().map(|(header, _)| i64::from(header.record_count)).sum();
        let base = self.0;
        self.0 = Offset(base.0 + records);
        Ok(base)
    }
}
