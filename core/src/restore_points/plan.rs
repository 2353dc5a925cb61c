//! The partitions that take part in an attempt, and the check that their leaders were not replaced during its cut.

use std::collections::BTreeMap;

use super::name_of;
use crate::ids::{BrokerId, LeaderEpoch, PartitionId};
use crate::metadata::{Image, TRANSACTIONS_TOPIC};
use crate::planted::{self, Bug};
use crate::remote::point::piece::has_master_key;
use crate::remote::point::step::{Plan, Target};
use crate::remote::point::{LogCopy, Phase};

/// The covered partitions and those of the transaction coordinators, in one image.
pub(super) struct Layout(BTreeMap<PartitionId, Role>);

struct Role {
    leader: Option<BrokerId>,
    leader_epoch: LeaderEpoch,
    phase: Option<Phase>,
    /// The series of its pointer.
    series: Option<i64>,
}

impl Layout {
    pub(super) fn of(image: &Image) -> Self {
        let mut roles = BTreeMap::new();
        for topic in image.topics() {
            let phase = Phase::of(topic);
            if phase.is_none() && *topic.name != *TRANSACTIONS_TOPIC {
                continue;
            }
            for (index, partition) in topic.partitions() {
                let id = PartitionId { topic: topic.id, index };
                let series = image.remote_log(id).map(|pointer| pointer.id.series);
                roles
                    .insert(id, Role { leader: partition.leader, leader_epoch: partition.leader_epoch, phase, series });
            }
        }
        Self(roles)
    }

    /// Each leader's plan. Fails if a partition has no leader.
    pub(super) fn plans(
        &self,
        image: &Image,
        previous: impl Fn(PartitionId) -> Option<LogCopy>,
    ) -> Result<BTreeMap<BrokerId, Plan>, String> {
        let mut plans = BTreeMap::new();
        for (&id, role) in &self.0 {
            let leader = role.leader.ok_or_else(|| format!("{} has no leader", name_of(image, id)))?;
            let plan = plans.entry(leader).or_insert(Plan {
                metadata_offset: image.offset().0,
                targets: Vec::new(),
                has_master_key: Some(has_master_key(image)),
            });
            plan.targets.push(Target {
                topic_id: id.topic.into(),
                index: id.index.0,
                leader_epoch: role.leader_epoch.0,
                phase: role.phase.map(|phase| phase as u32),
                previous: previous(id),
            });
        }
        Ok(plans)
    }

    /// The covered partitions, in order.
    pub(super) fn covered(&self) -> impl Iterator<Item = (PartitionId, Phase)> {
        self.0.iter().filter_map(|(id, role)| Some((*id, role.phase?)))
    }

    /// The layout in an image that was decided after the cut. Fails unless all of it took part, with the same leaders.
    pub(super) fn confirm(&self, image: &Image) -> Result<Self, String> {
        let after = Self::of(image);
        for (id, role) in &after.0 {
            let before = self.0.get(id).filter(|before| before.phase == role.phase && before.series == role.series);
            let Some(before) = before else {
                return Err(format!("{} was created or reconfigured during the cut", name_of(image, *id)));
            };
            if before.leader_epoch != role.leader_epoch && !planted::is(Bug::RestoreDeposedCounts) {
                return Err(format!("{} got a new leader during the cut", name_of(image, *id)));
            }
        }
        Ok(after)
    }
}
