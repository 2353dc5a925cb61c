//! A shard's WAL thread. It is separate from the fsync thread, so that an fsync of a thousand files delays no
//! acknowledgement.

use std::io;

use highwater_core::Input;
use highwater_core::ids::ShardId;
use highwater_core::outbox::Overwrite;
use tokio::sync::mpsc::{self, UnboundedSender};

use super::inbox::{InboxSender, Message};
use crate::disk::OverwriteDurably;
use crate::host;

/// A handle to a shard's WAL thread, which ends when this is dropped.
#[derive(Debug)]
pub struct WalWorker {
    requests: UnboundedSender<Overwrite>,
}

impl WalWorker {
    /// Starts the WAL thread of one shard.
    ///
    /// # Errors
    /// A thread cannot be spawned.
    pub fn start(shard: ShardId, mut overwriter: impl OverwriteDurably, inbox: InboxSender) -> io::Result<Self> {
        let (requests, mut received) = mpsc::unbounded_channel();
        host::start_worker(&format!("ahead-{shard}"), move || async move {
            while let Some(write) = received.recv().await {
                inbox.send(Message::Input(Input::Overwritten(overwriter.overwrite(&write).await)));
            }
        })?;
        Ok(Self { requests })
    }

    /// Hands a write over.
    pub fn request(&self, write: Overwrite) {
        // The thread ends only with the process.
        let _ = self.requests.send(write);
    }
}
