//! The heartbeat connector's task: at each interval it writes the two clusters' aliases and the time to the target's
//! topic `heartbeats`.

use std::sync::Arc;

use highwater_client::Clock;
use highwater_connect_api::{Context, Pending, Result, Source, SourceBatch, SourcePartition};

use crate::cluster::Cluster;
use crate::format;
use crate::naming::{HEARTBEATS, Naming};
use crate::replica::TopicIds;
use crate::schedule::Schedule;

pub(crate) struct HeartbeatTask {
    naming: Naming,
    topic: Arc<str>,
    schedule: Schedule,
}

impl HeartbeatTask {
    pub async fn start(context: &Context) -> Result<Self> {
        let config = &context.config;
        let mut target = Cluster::target(context).await?;
        if !context.is_trial {
            target.ensure_internal(HEARTBEATS, config.integer("heartbeats.topic.replication.factor")).await?;
        }

        let schedule = Schedule::new(Schedule::interval(config, "emit.heartbeats"));
        Ok(Self { naming: Naming::new(config), topic: HEARTBEATS.into(), schedule })
    }
}

impl Source for HeartbeatTask {
    fn poll(&mut self) -> Pending<'_, Result<SourceBatch>> {
        Box::pin(async {
            if !self.schedule.wait().await {
                return Ok(SourceBatch::default());
            }

            let Naming { source, target, .. } = &self.naming;
            let partition = SourcePartition::new([("sourceClusterAlias", &**source), ("targetClusterAlias", target)]);
            Ok(SourceBatch {
                records: vec![format::heartbeat(&self.topic, source, target, Clock::start().now().wall.0)],
                offsets: vec![format::position(partition, 0, TopicIds::default(), None)],
                ..SourceBatch::default()
            })
        })
    }
}
