//! Changes of the free disk space.

use crate::disk::space::SpaceLevel;
use crate::ids::ShardId;
use crate::message::ShardMessage;
use crate::outbox::Outbox;
use crate::partition::{Partitions, Readiness};
use crate::time::Now;

impl Partitions {
    /// Adopts the level that the controller's shard has decided.
    pub(crate) fn handle_space_level(&mut self, now: Now, level: SpaceLevel, out: &mut Outbox) {
        if level > self.replicas.disk.level() {
            self.replicas.release_unused_space();
        }
        self.replicas.disk.set_level(level);
        self.review_space(now, out);
    }

    /// Notifies the controller's shard if a measurement has found less space than it knows of.
    pub(crate) fn maybe_report_space(&mut self, out: &mut Outbox) {
        let measured = self.replicas.disk.measured_level();
        if measured > self.reported_space {
            self.reported_space = measured;
            out.shards.push((ShardId::CONTROLLER, ShardMessage::SpaceDropped));
        }
    }

    /// Measures the free space. While it is short, removes the WAL and applies retention ahead of its schedule.
    pub(in crate::partition) fn review_space(&mut self, now: Now, out: &mut Outbox) {
        self.replicas.disk.measure();
        self.reported_space = self.replicas.disk.level();
        if self.replicas.disk.level() == SpaceLevel::Ample || self.readiness != Readiness::Ready {
            return;
        }

        self.durability.wal_mut().retire(&mut self.replicas, out);
        for id in self.replicas.ids() {
            self.apply_retention(now, id, out);
        }
    }
}
