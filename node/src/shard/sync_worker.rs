//! A shard's fsync threads, one for each concurrent tail sync and one for all others. Each shard has its own, so that
//! bulk data never delays another shard's fsyncs.
//!
//! Invariants of each thread:
//! * Results are returned in request order.
//! * Requests that queue up during an fsync are served by one group commit that fsyncs each file once. Each request was
//!   made after its bytes were written, so a later fsync covers it.
//! * After a failed fsync nothing more is synced: the state of the page cache is unknown, and a retry could falsely
//!   succeed.
//! * The files and directories of a postponed sync stay part of the next one.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::io;
use std::sync::Arc;

use highwater_core::Input;
use highwater_core::disk::{LogPath, Pin, SyncPostponed, TailSlot};
use highwater_core::ids::{ShardId, SyncToken};
use highwater_core::outbox::SyncRequest;
use tokio::sync::mpsc::{self, UnboundedReceiver, UnboundedSender};

use super::inbox::{InboxSender, Message};
use crate::disk::MakeDurable;
use crate::host;

/// Maximum requests per group commit.
const REQUESTS_PER_COMMIT: usize = 1024;

/// A handle to a shard's fsync threads, which end when this is dropped.
#[derive(Debug)]
pub struct SyncWorkers<S> {
    shard: ShardId,
    inbox: InboxSender,
    full: UnboundedSender<SyncRequest>,
    /// A slot keeps its thread, which has the files of a postponed sync.
    tails: BTreeMap<TailSlot, UnboundedSender<SyncRequest>>,
    /// The syncers that have no thread yet.
    unused: Vec<S>,
}

impl<S: MakeDurable> SyncWorkers<S> {
    /// Starts the thread for one shard's full syncs. The others start when they are first needed.
    ///
    /// # Errors
    /// A thread cannot be spawned.
    pub fn start(shard: ShardId, full: S, tails: Vec<S>, inbox: InboxSender) -> io::Result<Self> {
        let full = start(&format!("sync-{shard}"), full, inbox.clone())?;
        Ok(Self { shard, inbox, full, tails: BTreeMap::new(), unused: tails })
    }

    /// Hands a request over.
    pub fn request(&mut self, request: SyncRequest) {
        let thread = match TailSlot::of(request.token) {
            Some(slot) => self.thread_of(slot),
            None => &self.full,
        };
        // The thread ends early only after a failed fsync, which halts the broker.
        let _ = thread.send(request);
    }

    fn thread_of(&mut self, slot: TailSlot) -> &UnboundedSender<SyncRequest> {
        if !self.tails.contains_key(&slot) {
            let name = format!("tail-sync-{}", self.shard);
            let own = self.unused.pop().and_then(|syncer| start(&name, syncer, self.inbox.clone()).ok());
            // Without a thread of its own, the slot queues behind other syncs.
            let thread = own.unwrap_or_else(|| self.tails.values().next().unwrap_or(&self.full).clone());
            self.tails.insert(slot, thread);
        }
        &self.tails[&slot]
    }
}

fn start(name: &str, syncer: impl MakeDurable, inbox: InboxSender) -> io::Result<UnboundedSender<SyncRequest>> {
    let (requests, received) = mpsc::unbounded_channel();
    host::start_worker(name, move || run(syncer, received, inbox))?;
    Ok(requests)
}

async fn run(syncer: impl MakeDurable, mut requests: UnboundedReceiver<SyncRequest>, inbox: InboxSender) {
    let mut postponed = GroupCommit::default();
    while let Some(first) = requests.recv().await {
        let mut group = std::mem::take(&mut postponed);
        group.add(first);
        while group.tokens.len() < REQUESTS_PER_COMMIT
            && let Ok(request) = requests.try_recv()
        {
            group.add(request);
        }
        let outcome = syncer.make_durable(&group.files, &group.directories).await;
        if SyncPostponed::matches(&outcome) {
            for token in group.tokens.drain(..) {
                let result = Err(SyncPostponed::if_full(io::ErrorKind::StorageFull.into()));
                inbox.send(Message::Input(Input::Synced { token, result }));
            }
            postponed = group;
            continue;
        }

        let failed = outcome.is_err();
        let results = std::iter::once(outcome).chain(std::iter::repeat_with(|| Ok(())));
        let tokens = if failed { &group.tokens[..1] } else { &group.tokens[..] };
        for (&token, result) in tokens.iter().zip(results) {
            inbox.send(Message::Input(Input::Synced { token, result }));
        }
        if failed {
            return;
        }
    }
}

/// What one pass over the files makes durable.
#[derive(Default)]
struct GroupCommit {
    tokens: Vec<SyncToken>,
    files: Vec<Pin>,
    /// Two pins share a file exactly when they share an allocation.
    known: HashSet<usize>,
    directories: BTreeSet<LogPath>,
}

impl GroupCommit {
    fn add(&mut self, request: SyncRequest) {
        self.tokens.push(request.token);
        let known = &mut self.known;
        self.files.extend(request.files.into_iter().filter(|pin| known.insert(Arc::as_ptr(pin).addr())));
        self.directories.extend(request.directories);
    }
}
