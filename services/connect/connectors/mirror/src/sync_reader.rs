//! Reads the topic of offset syncs in the target.

use highwater_base::ids::{Offset, PartitionIndex};
use highwater_client::Session;
use highwater_client_machine::{Event, Operation, Position};
use highwater_connect_api::{Context, Error, Result, TopicPartition};
use tokio::time::timeout;

use crate::cluster::Side;
use crate::naming::Naming;
use crate::reader::{self, READ_TIMEOUT};
use crate::syncs::Syncs;

/// The syncs that are read so far, and the position after them.
pub(crate) struct SyncReader {
    session: Session,
    pub partition: TopicPartition,
    position: Position,
    pub syncs: Syncs,
}

impl SyncReader {
    pub fn new(context: &Context, naming: &Naming) -> Result<Self> {
        let session = reader::session(context, Side::Target)?;
        let partition = TopicPartition::new(naming.offset_syncs(), PartitionIndex(0));
        Ok(Self { session, partition, position: Position::Earliest, syncs: Syncs::default() })
    }

    /// Reads the syncs that have been committed since the last call.
    pub async fn catch_up(&mut self) -> Result<()> {
        self.read().await.map_err(|error| Side::Target.blame(error.about(&self.partition)))
    }

    async fn read(&mut self) -> Result<()> {
        self.session.operate([Operation::Assign { partition: self.partition.clone(), from: self.position }]);

        let end: Offset = loop {
            let next = timeout(READ_TIMEOUT, self.session.next_event()).await;
            let next = next.map_err(|_| Error::unavailable("its leader does not respond"))?;
            match next.map_err(|error| Side::Target.session_error(error))? {
                Event::Fetched { records, .. } => {
                    for record in &records {
                        if let Some(key) = &record.key
                            && let Some(value) = &record.value
                        {
                            self.syncs.add(key, value);
                        }
                    }
                }
                Event::ReachedEnd { offset, .. } => break offset,
                Event::ConsumeFailed { error, .. } => return Err(Error::failed(error)),
                _ => {}
            }
        };

        self.position = Position::Offset(end);
        self.session.operate([Operation::Unassign(self.partition.clone())]);
        Ok(())
    }
}
