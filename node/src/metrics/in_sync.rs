//! The part of `/ready` that a rolling restart depends on: the broker's replicas have caught up.
//!
//! * A partition without a leader does not count. After a restart of all brokers it may wait for one that is only
//!   started once this one is ready.
//! * Nor does a replica that a reassignment adds: no partition depends on it yet.
//! * A broker that has caught up stays ready until it is fenced. Otherwise one slow follower would take all its leaders
//!   out of service.

use std::cell::Cell;

use highwater_core::ids::BrokerId;
use highwater_core::metadata::{Image, Partition};

/// Whether the broker has caught up since it was last seen fenced.
#[derive(Debug, Default)]
pub(super) struct InSync(Cell<bool>);

impl InSync {
    /// Checks the broker that has this image.
    ///
    /// # Errors
    /// Why it is not ready.
    pub(super) fn check(&self, image: &Image) -> Result<(), String> {
        let config = image.broker_config();
        if config.is_broker && !image.is_unfenced(config.node_id) {
            self.0.set(false);
            return Err("the broker is fenced".to_owned());
        }
        if self.0.get() || !config.is_broker {
            return Ok(());
        }
        let mut behind = image.partitions().filter(|(_, _, partition)| is_behind(partition, config.node_id));
        let Some((topic, index, _)) = behind.next() else {
            self.0.set(true);
            return Ok(());
        };
        Err(format!("replicas that are not in sync yet: {}, such as {}-{}", 1 + behind.count(), topic.name, index.0))
    }
}

fn is_behind(partition: &Partition, broker: BrokerId) -> bool {
    partition.leader.is_some() && partition.replicas_before().any(|it| it == broker) && !partition.isr.contains(&broker)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use highwater_core::ids::Offset;
    use highwater_core::metadata::record::{BrokerRecord, Id, PartitionRecord, Record, TopicRecord};

    use super::*;

    /// The image of broker 1, which shares one partition with broker 2.
    fn image(is_fenced: bool, isr: &[i32], adding: &[i32]) -> Image {
        let partition = PartitionRecord {
            topic_id: Id::new(1),
            replicas: vec![1, 2],
            isr: isr.to_vec(),
            leader: isr.first().copied().unwrap_or(-1),
            adding: adding.to_vec(),
            ..Default::default()
        };
        let records = [
            Record::Broker(BrokerRecord { broker_id: 1, is_fenced, ..Default::default() }),
            Record::Topic(TopicRecord { name: "t".into(), topic_id: Id::new(1) }),
            Record::Partition(partition),
        ];
        Image::from_snapshot(Arc::default(), Offset(1), &records)
    }

    #[test]
    fn only_a_replica_that_can_catch_up_and_is_counted_on_delays_readiness() {
        let check = |isr, adding| InSync::default().check(&image(false, isr, adding));
        assert_eq!(check(&[2], &[]), Err("replicas that are not in sync yet: 1, such as t-0".to_owned()));
        assert_eq!([check(&[2, 1], &[]), check(&[], &[]), check(&[2], &[1])], [Ok(()), Ok(()), Ok(())]);
    }

    #[test]
    fn a_broker_that_has_caught_up_stays_ready_until_it_is_fenced() {
        let in_sync = InSync::default();
        let steps: [(bool, &[i32]); 5] =
            [(false, &[2, 1]), (false, &[2]), (true, &[2]), (false, &[2]), (false, &[2, 1])];
        let ready = steps.map(|(is_fenced, isr)| in_sync.check(&image(is_fenced, isr, &[])).is_ok());
        assert_eq!(ready, [true, true, false, false, true]);
    }
}
