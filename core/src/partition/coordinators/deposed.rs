//! A [planted bug](crate::planted): a coordinator that goes on when another broker leads its partition.

use bytes::Bytes;
use highwater_wire::records::Batches;

use super::{Coordinator, Hosting, Partitions, answer};
use crate::ids::{Offset, PartitionId};
use crate::outbox::Outbox;
use crate::planted::{self, Bug};
use crate::replicated::{Hosted, MachineLog, Unwritten};
use crate::time::Now;

/// See the [module](self).
pub(super) struct Deposed<M: Coordinator> {
    hosted: Hosted<M>,
    log: Nowhere,
}

/// A log that only counts offsets.
struct Nowhere(Offset);

impl<M: Coordinator> Deposed<M> {
    pub(super) fn answer(&mut self, now: Now, request: &M::Request, out: &mut Outbox) {
        _ = self.hosted.handle(&mut self.log, now, request);
        self.hosted.commit(self.log.0);
        self.hosted.take_released().into_iter().for_each(|(origin, response)| answer::<M>(origin, response, out));
    }
}

impl Partitions {
    /// Keeps a coordinator that should end, until the next one begins here.
    pub(super) fn maybe_coordinate_on<M: Coordinator>(&mut self, id: PartitionId) {
        let leader = self.image.as_ref().and_then(|image| image.partition(id)?.leader);
        let all = M::hosted_mut(&mut self.coordinators);
        all.deposed.remove(&id);
        let is_deposed = leader != Some(self.config.broker) && all.by_partition.get(&id).is_some_and(Hosting::is_live);
        if is_deposed && planted::is(Bug::DeposedCoordinatorAnswers) {
            let hosted = all.by_partition.remove(&id).expect("it was found live").hosted;
            let log = Nowhere(self.replicas.leaders[&id].replica.log.end_offset());
            all.deposed.insert(id, Deposed { hosted, log });
        }
    }
}

impl MachineLog for Nowhere {
    fn end_offset(&self) -> Offset {
        self.0
    }

    fn append(&mut self, batch: &Bytes, _: Now) -> Result<Offset, Unwritten> {
        let records: i64 = Batches(batch.clone()).flatten().map(|(header, _)| i64::from(header.record_count)).sum();
        let base = self.0;
        self.0 = Offset(base.0 + records);
        Ok(base)
    }
}
