//! Tracks the changes in one broker's replicas.

use std::collections::BTreeMap;

use highwater_core::ids::{BrokerId, LeaderEpoch, Offset, PartitionId, ShardId};
use highwater_core::partition::{Partitions, ReplicaView};
use highwater_jepsen::timeline::{Begun, Event, Kind, LaneId, Timeline};

use super::names::Names;
use super::{Recorder, end};
use crate::clock::SimTime;

/// The replicas of one broker, by shard.
#[derive(Debug, Default)]
pub struct Replicas(BTreeMap<(ShardId, PartitionId), Replica>);

/// The last observed state of one replica.
#[derive(Debug)]
struct Replica {
    role: Role,
    reached: (Offset, Offset),
    begun: Begun,
}

/// A broker's role in a partition.
#[derive(Debug, PartialEq, Eq)]
struct Role {
    /// `None` for a leader; otherwise the leader that it follows, if there is one.
    follows: Option<Option<BrokerId>>,
    epoch: LeaderEpoch,
    is_in_sync: bool,
}

impl Recorder {
    /// Records the replicas of a shard, which may have changed.
    pub(crate) fn replicas(&mut self, at: SimTime, index: usize, shard: ShardId, partitions: &Partitions) {
        let (broker, id) = (&mut self.brokers[index], BrokerId(index as i32 + 1));
        let views: BTreeMap<PartitionId, ReplicaView<'_>> =
            partitions.copies().map(|view| (view.partition, view)).collect();
        let replicas = &mut broker.replicas.0;
        for (_, replica) in replicas.extract_if(.., |(of, partition), _| *of == shard && !views.contains_key(partition))
        {
            end(&mut self.timeline, Some(replica.begun), at);
        }
        for (partition, view) in views {
            self.names.add(partition.topic, &view.state.topic);
            let known = replicas.remove(&(shard, partition));
            let replica = Replica::look(known, (at, broker.lane, id), &view, (&mut self.timeline, &self.names));
            replicas.insert((shard, partition), replica);
        }
    }
}

impl Replicas {
    /// Ends all replica spans of a broker that is down.
    pub fn close(&mut self, at: SimTime, timeline: &mut Timeline) {
        std::mem::take(&mut self.0).into_values().for_each(|replica| end(timeline, Some(replica.begun), at));
    }
}

impl Replica {
    /// Records the changes since the last observation.
    fn look(
        known: Option<Self>,
        (at, lane, broker): (SimTime, LaneId, BrokerId),
        view: &ReplicaView<'_>,
        (timeline, names): (&mut Timeline, &Names),
    ) -> Self {
        let role = Role::of(broker, view);
        let reached = (view.high_watermark, view.log.end_offset());
        let subject = || [names.partition(view.partition)];
        if known.as_ref().is_none_or(|known| known.reached != reached) {
            let text = format!("high watermark {}, log end {}", reached.0, reached.1);
            timeline.add(Event::moment(at.0, lane, Kind::Watermark, text).about(subject()));
        }
        match known {
            Some(known) if known.role == role => Self { reached, ..known },
            before => {
                end(timeline, before.map(|before| before.begun), at);
                let kind = if role.follows.is_none() { Kind::Leads } else { Kind::Follows };
                let begun = timeline.add(Event::lasting_from(at.0, lane, kind, role.describe()).about(subject()));
                Self { role, reached, begun }
            }
        }
    }
}

impl Role {
    fn of(broker: BrokerId, view: &ReplicaView<'_>) -> Self {
        Self {
            follows: (!view.leads).then_some(view.state.leader),
            epoch: view.state.leader_epoch,
            is_in_sync: view.leads || view.state.isr.contains(&broker),
        }
    }

    fn describe(&self) -> String {
        let epoch = self.epoch;
        let role = match self.follows {
            None => format!("leads in epoch {epoch}"),
            Some(Some(leader)) => format!("follows broker {leader} in epoch {epoch}"),
            Some(None) => format!("has no leader in epoch {epoch}"),
        };
        if self.is_in_sync { role } else { format!("{role}, not in sync") }
    }
}
