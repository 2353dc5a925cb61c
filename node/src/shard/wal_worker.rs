//! Performs a shard's WAL writes, through io_uring or else on threads. Those are separate from the fsync threads, so
//! that an fsync of a thousand files delays no acknowledgement.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use highwater_core::Input;
use highwater_core::ids::ShardId;
use highwater_core::outbox::Overwrite;
use tokio::sync::mpsc::{self, UnboundedSender};

use super::inbox::{InboxSender, Message};
use crate::disk::{OverwriteDurably, RingOutcome, WalRing};
use crate::host;

/// A handle to a shard's WAL threads, which end when this is dropped. All but the first start when writes overlap.
#[derive(Debug)]
pub struct WalWorkers<O> {
    shard: ShardId,
    inbox: InboxSender,
    ring: Option<WalRing>,
    workers: Vec<Worker>,
    /// The overwriters that have no thread yet.
    unused: Vec<O>,
}

#[derive(Debug)]
struct Worker {
    requests: UnboundedSender<Overwrite>,
    unfinished: Arc<AtomicUsize>,
}

impl<O: OverwriteDurably> WalWorkers<O> {
    /// Starts the first WAL thread of one shard.
    ///
    /// # Errors
    /// A thread cannot be spawned.
    pub fn start(shard: ShardId, overwriters: Vec<O>, ring: Option<WalRing>, inbox: InboxSender) -> io::Result<Self> {
        let mut started = Self { shard, inbox, ring, workers: Vec::new(), unused: overwriters };
        started.maybe_add_worker()?;
        Ok(started)
    }

    /// Hands a write over.
    pub fn request(&mut self, write: Overwrite) {
        let declined = match &mut self.ring {
            Some(ring) => ring.submit(write).err(),
            None => Some(write),
        };
        if let Some(write) = declined {
            self.write_on_thread(write);
        }
    }

    /// Waits until [`Self::take_completed`] has something. The threads report through the inbox instead.
    pub async fn completed(&mut self) {
        match &mut self.ring {
            Some(ring) => ring.completed().await,
            None => std::future::pending().await,
        }
    }

    /// Adds the writes that io_uring has completed to `batch`.
    pub fn take_completed(&mut self, batch: &mut Vec<Input>) {
        while let Some(outcome) = self.ring.as_mut().and_then(WalRing::take_completed) {
            match outcome {
                RingOutcome::Ended(position, result) => batch.push(Input::WalWritten(position, result)),
                RingOutcome::Declined(write) => self.write_on_thread(write),
            }
        }
    }

    fn write_on_thread(&mut self, write: Overwrite) {
        if self.workers.iter().all(|worker| worker.unfinished() > 0) {
            // Without another thread, the write queues behind an earlier one.
            let _ = self.maybe_add_worker();
        }

        let worker = self.workers.iter().min_by_key(|worker| worker.unfinished()).expect("the first has started");
        worker.unfinished.fetch_add(1, Ordering::Relaxed);
        // The thread ends only with the process.
        let _ = worker.requests.send(write);
    }

    fn maybe_add_worker(&mut self) -> io::Result<()> {
        let Some(mut overwriter) = self.unused.pop() else { return Ok(()) };
        let (requests, mut received) = mpsc::unbounded_channel();
        let worker = Worker { requests, unfinished: Arc::default() };
        let unfinished = Arc::clone(&worker.unfinished);
        let inbox = self.inbox.clone();

        host::start_worker(&format!("ahead-{}", self.shard), move || async move {
            while let Some(write) = received.recv().await {
                let result = overwriter.overwrite(&write).await;
                unfinished.fetch_sub(1, Ordering::Relaxed);
                inbox.send(Message::Input(Input::WalWritten(write.position, result)));
            }
        })?;
        self.workers.push(worker);
        Ok(())
    }
}

impl Worker {
    fn unfinished(&self) -> usize {
        self.unfinished.load(Ordering::Relaxed)
    }
}
