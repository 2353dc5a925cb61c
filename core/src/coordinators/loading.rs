//! Starts a coordinator when its partition gets a leader here, and rebuilds its state from the log.
//!
//! A coordinator whose log is damaged keeps loading, and its partition is handed over to another replica.

use std::collections::{BTreeMap, VecDeque};
use std::io;

use super::{Coordinator, HostedCoordinators, Hosting, Phase, Trigger};
use crate::event::Event;
use crate::group::GroupCoordinator;
use crate::ids::{JobId, PartitionId};
use crate::limits::LOAD_BYTES;
use crate::log::ReadError;
use crate::outbox::{Halt, Outbox};
use crate::partition::LocalReplicas;
use crate::planted::{self, Bug};
use crate::replicated::{Hosted, Replay, ReplayError};
use crate::time::{Instant, Now, PauseDetector};
use crate::txn::TxnCoordinator;

impl HostedCoordinators {
    /// Starts a coordinator for a new leader epoch, if the partition is a coordinator's log. The previous one must have
    /// ended.
    pub(crate) fn begin(&mut self, now: Now, id: PartitionId, replicas: &mut dyn LocalReplicas, out: &mut Outbox) {
        let leader = replicas.expect_leader(id);
        match &*leader.state().topic {
            GroupCoordinator::TOPIC => self.begin_one::<GroupCoordinator>(now, id, replicas, out),
            TxnCoordinator::TOPIC => self.begin_one::<TxnCoordinator>(now, id, replicas, out),
            _ => {}
        }
    }

    fn begin_one<M: Coordinator>(
        &mut self,
        now: Now,
        id: PartitionId,
        replicas: &mut dyn LocalReplicas,
        out: &mut Outbox,
    ) {
        let leader = replicas.expect_leader(id);
        let next = leader.replica.log.start_offset();
        let end = leader.replica.log.end_offset();

        let image = self.image.clone().expect("leadership comes from an image");
        let hosted = M::hosted_mut(self);
        let hosting = Hosting {
            hosted: Hosted::new(M::begin(&hosted.config, image), leader.high_watermark()),
            phase: Phase::Loading { next, end, job: None, skipped: 0 },
            pending: BTreeMap::new(),
            unconfirmed: VecDeque::new(),
            image_is_new: false,
            image_retry_at: Instant(0),
            retry_at: Instant(0),
            pause_detector: PauseDetector::default(),
        };
        hosted.by_partition.insert(id, hosting);

        self.continue_loading::<M>(now, id, replicas, out);
    }

    /// Replays a part of the log that a job has read.
    pub(crate) fn handle_loaded<M: Coordinator>(
        &mut self,
        now: Now,
        job: JobId,
        loaded: Result<Replay<M::Record>, ReplayError>,
        replicas: &mut dyn LocalReplicas,
        out: &mut Outbox,
    ) {
        let hosted = M::hosted_mut(self);
        let id = hosted.loads.remove(&job).expect("a job ends once");
        let Some(hosting) = hosted.by_partition.get_mut(&id) else { return };
        let Phase::Loading { next, job: expected, skipped, .. } = &mut hosting.phase else { return };

        // The job may belong to the coordinator of an earlier leader epoch.
        if *expected != Some(job) {
            return;
        }

        let replay = match loaded {
            Ok(replay) => replay,
            Err(ReplayError::Io(error)) => return replicas.handle_log_error(id, "cannot load", error, out),
            Err(ReplayError::Batch(error)) => {
                let damage = io::Error::new(io::ErrorKind::InvalidData, error);
                return replicas.handle_log_error(id, "cannot load", damage, out);
            }
            Err(unusable @ ReplayError::Record { .. }) => {
                return out.halt(Halt::Damaged(format!("cannot use partition {id} of {}: {unusable}", M::TOPIC)));
            }
        };

        assert!(replay.end > *next, "a read below the end finds a batch");
        *next = replay.end;
        *expected = None;
        *skipped += replay.skipped;
        hosting.hosted.replay(&replay.records);
        self.continue_loading::<M>(now, id, replicas, out);
    }

    fn continue_loading<M: Coordinator>(
        &mut self,
        now: Now,
        id: PartitionId,
        replicas: &mut dyn LocalReplicas,
        out: &mut Outbox,
    ) {
        let hosted = M::hosted_mut(self);
        let hosting = hosted.by_partition.get_mut(&id).expect("the caller has it");
        let Phase::Loading { next, end, job, skipped } = &mut hosting.phase else {
            unreachable!("only a loading coordinator reads its log")
        };
        let skipped = *skipped;
        if *next >= *end || planted::is(Bug::ServeBeforeLoaded) {
            return self.go_live::<M>(now, id, skipped, replicas, out);
        }

        let leader = replicas.expect_leader(id);
        // Compaction or DeleteRecords may have advanced the log start offset meanwhile.
        let from = (*next).max(leader.replica.log.start_offset());
        let read = match leader.replica.log.read(replicas.log_disk(), from, *end, LOAD_BYTES, true) {
            Ok(read) => read,
            Err(ReadError::OutOfRange { .. }) => unreachable!("a leader's log does not shrink"),
            Err(ReadError::Io(error)) => return replicas.handle_log_error(id, "cannot load", error, out),
        };
        if read.slices.is_empty() {
            return self.go_live::<M>(now, id, skipped, replicas, out);
        }

        let load = replicas.submit_job(M::load(read.slices), out);
        *job = Some(load);
        hosted.loads.insert(load, id);
    }

    fn go_live<M: Coordinator>(
        &mut self,
        now: Now,
        id: PartitionId,
        skipped: u64,
        replicas: &mut dyn LocalReplicas,
        out: &mut Outbox,
    ) {
        let hosting = M::hosted_mut(self).by_partition.get_mut(&id).expect("the caller has it");
        let leader = replicas.expect_leader(id);
        hosting.phase = Phase::Live;
        hosting.hosted.reach(leader.replica.log.end_offset());
        let log_end_offset = leader.replica.log.end_offset();
        out.events.push(Event::CoordinatorLoaded { partition: id, log_end_offset, skipped });
        self.decide::<M>(now, id, Trigger::Own, M::LOADED, replicas, out);
    }
}
