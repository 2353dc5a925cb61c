//! What a shard writes ahead, off its thread and off that of its syncs: a sync of a thousand files keeps no acknowledgement waiting.

use std::io;

use highwater_core::Input;
use highwater_core::ids::ShardId;
use highwater_core::outbox::Overwrite;
use tokio::sync::mpsc::{self, UnboundedSender};

use super::inbox::{InboxSender, Message};
use crate::disk::OverwriteDurably;
use crate::host;

/// Where a shard sends its overwrites. The thread ends when this is dropped.
#[derive(Debug)]
pub struct OverwriteLane {
    requests: UnboundedSender<Overwrite>,
}

impl OverwriteLane {
    /// Starts the lane of one shard.
    ///
    /// # Errors
    /// The operating system gives no thread.
    pub fn start(shard: ShardId, mut overwriter: impl OverwriteDurably, inbox: InboxSender) -> io::Result<Self> {
        let (requests, mut received) = mpsc::unbounded_channel();
        host::start_lane(&format!("ahead-{shard}"), move || async move {
            while let Some(write) = received.recv().await {
                inbox.send(Message::Input(Input::Overwritten(overwriter.overwrite(&write).await)));
            }
        })?;
        Ok(Self { requests })
    }

    /// Hands a write over.
    pub fn request(&self, write: Overwrite) {
        // The lane ends only with the process.
        let _ = self.requests.send(write);
    }
}
