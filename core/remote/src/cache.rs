//! A shard's cache of manifests, footers and blocks.
//!
//! A lookup never waits. After a miss it starts the load, which all readers share. The partition is then
//! [woken](Cache::take_woken), and its readers look again.

mod reads;
mod share;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_base::ids::PartitionId;
use highwater_base::planted::{self, Bug};
use highwater_base::time::Instant;
use highwater_metadata::remote::{LogId, ObjectId};
use highwater_storage::encryption::PartitionKeys;
pub use reads::{RemoteRead, Source};
use share::MemoryShare;

use crate::block::LoadedBlock;
use crate::extent::{Block, Footer};
use crate::framing::Framed;
use crate::manifest::{Entry, Manifest};
use crate::names;
use crate::pacer::Pacer;
pub use crate::pool::Miss;
use crate::pool::{Key, Need, Pool, Reservation};
use crate::store::{Operation, StoreClient, StoreId, StoreRequest, StoreResult, StoreUser};

/// How often the readers that wait for memory or for the quota look again.
const DENIED_PAUSE: Duration = Duration::from_millis(20);

/// The fetch quota may be overdrawn by so much, or nothing could be read ahead.
const QUOTA_BURST: Duration = Duration::from_millis(250);

/// A shard's cache of tiered data. A lookup never blocks: a miss starts a load from the object store.
#[derive(Debug)]
pub struct Cache {
    manifests: Pool<Arc<Manifest>>,
    /// Pages have their own pool. Otherwise loading a page could evict the root that leads to it.
    pages: Pool<Arc<Manifest>>,
    footers: Pool<Arc<Footer>>,
    blocks: Pool<Arc<LoadedBlock>>,
    share: MemoryShare,
    store: StoreClient<(Location, Part)>,
    pacer: Pacer,
    windows: BTreeMap<PartitionId, reads::Window>,
    woken: BTreeSet<PartitionId>,
    /// The partitions whose loads could not begin, and when they are woken.
    denied: BTreeMap<PartitionId, Instant>,
    /// What has failed to load most recently.
    failed: Option<Key>,
    reports: Vec<(PartitionId, Result<(), String>)>,
}

/// The job that verifies and decrypts a block.
#[derive(Debug)]
pub struct BlockJob {
    location: Location,
    block: Block,
    keys: Option<PartitionKeys>,
    bytes: Bytes,
}

/// The result of a [`BlockJob`].
#[derive(Debug)]
pub struct CheckedBlock(Location, Result<LoadedBlock, String>);

#[derive(Clone, Copy, Debug)]
struct Location {
    log: LogId,
    key: Key,
}

#[derive(Debug)]
enum Part {
    Manifest,
    Page,
    Footer(Entry),
    Block(Block, Option<PartitionKeys>),
}

impl Cache {
    /// One of the caches of `shards` that have `total_bytes` together. Manifests and footers get a sixteenth each.
    pub fn new(total_bytes: u64, shards: u16, request_timeout: Duration) -> Self {
        let index_bytes = total_bytes / 16 / u64::from(shards);
        Self {
            manifests: Pool::new(index_bytes / 2),
            pages: Pool::new(index_bytes / 2),
            footers: Pool::new(index_bytes),
            blocks: Pool::of_blocks(0),
            share: MemoryShare::of(total_bytes / 16 * 14),
            store: StoreClient::new(StoreUser::Reads, request_timeout),
            pacer: Pacer::default(),
            windows: BTreeMap::new(),
            woken: BTreeSet::new(),
            denied: BTreeMap::new(),
            failed: None,
            reports: Vec::new(),
        }
    }

    /// The memory that is in use or reserved.
    pub fn bytes(&self) -> u64 {
        self.manifests.bytes() + self.pages.bytes() + self.footers.bytes() + self.blocks.bytes()
    }

    /// Sets the quota for blocks.
    pub fn set_rate(&mut self, bytes_per_s: u64) {
        self.pacer.set_rate(bytes_per_s);
    }

    /// A root, or a page for a caller that does not need its root any more.
    ///
    /// # Errors
    /// It is not in memory.
    pub fn manifest(&mut self, now: Instant, log: LogId, object: ObjectId) -> Result<Arc<Manifest>, Miss> {
        let key = (object, 0);
        let reservation = self.manifests.reserve(now, key, 0, Need::Read);
        self.maybe_load(now, reservation, Need::Read, Location { log, key }, Part::Manifest);
        self.manifests.get(now, key)
    }

    /// A page, for a caller that finds it through its root on each attempt.
    ///
    /// # Errors
    /// It is not in memory.
    pub fn page(&mut self, now: Instant, log: LogId, object: ObjectId) -> Result<Arc<Manifest>, Miss> {
        if planted::is(Bug::TierPagesEvictRoots) {
            return self.manifest(now, log, object);
        }
        let key = (object, 0);
        let reservation = self.pages.reserve(now, key, 0, Need::Read);
        self.maybe_load(now, reservation, Need::Read, Location { log, key }, Part::Page);
        self.pages.get(now, key)
    }

    /// Keeps a root that was just committed in place of its predecessor, if there is space.
    pub fn replace_root(&mut self, now: Instant, before: Option<ObjectId>, object: ObjectId, root: Manifest) {
        if let Some(before) = before {
            self.manifests.remove((before, 0));
        }
        let (root, bytes) = sized_manifest(root);
        if self.manifests.reserve(now, (object, 0), bytes, Need::Read) == Reservation::Granted {
            self.manifests.fill(now, (object, 0), Some((root, bytes)));
        }
    }

    /// When requests are to be sent, or partitions woken.
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.denied.values().next().copied().into_iter().chain(self.store.poll_timeout()).min()
    }

    /// Passes the requests that are due to the driver.
    pub fn send_due(&mut self, now: Instant, requests: &mut Vec<StoreRequest>) {
        self.store.send_due(now, requests);
    }

    /// Takes the result of a request. A block needs the returned job first.
    pub fn handle_stored(&mut self, now: Instant, id: StoreId, result: StoreResult) -> Option<BlockJob> {
        let ((location, part), result) = self.store.complete(now, id, result)?;
        let body = result.map(|response| response.body).map_err(|error| error.to_string());

        match (part, body) {
            (part @ (Part::Manifest | Part::Page), body) => {
                let parsed = body.and_then(|body| Manifest::from_bytes(&body).map_err(|error| error.to_string()));
                let loaded = self.end_load(location, parsed);
                let pool = if matches!(part, Part::Page) { &mut self.pages } else { &mut self.manifests };
                pool.fill(now, location.key, loaded.map(sized_manifest));
            }
            (Part::Footer(entry), body) => {
                let parsed = body.and_then(|body| Footer::of(&entry, &body).map_err(|error| error.to_string()));
                let loaded = self.end_load(location, parsed);
                self.footers.fill(now, location.key, loaded.map(sized_footer));
            }
            (Part::Block(block, keys), Ok(bytes)) => return Some(BlockJob { location, block, keys, bytes }),
            (Part::Block(..), Err(error)) => self.handle_checked(now, CheckedBlock(location, Err(error))),
        }
        None
    }

    /// Takes the result of a [`BlockJob`], and wakes the partition's readers.
    pub fn handle_checked(&mut self, now: Instant, CheckedBlock(location, result): CheckedBlock) {
        let block = self.end_load(location, result).map(Arc::new);
        let bytes = block.as_deref().map(LoadedBlock::memory_bytes);
        self.blocks.fill(now, location.key, block.zip(bytes));
    }

    /// The partitions whose readers should look again.
    pub fn take_woken(&mut self, now: Instant) -> BTreeSet<PartitionId> {
        self.woken.extend(self.denied.extract_if(.., |_, at| *at <= now).map(|(partition, _)| partition));
        std::mem::take(&mut self.woken)
    }

    /// The loads that have failed since the last call, and the success of the most recent one's retry.
    pub fn take_reports(&mut self) -> Vec<(PartitionId, Result<(), String>)> {
        std::mem::take(&mut self.reports)
    }

    fn footer(&mut self, now: Instant, log: LogId, entry: &Entry, need: Need) -> Result<Arc<Footer>, Miss> {
        let key = (entry.object, entry.span.bytes);
        let reservation = self.footers.reserve(now, key, entry.footer_bytes.into(), need);
        self.maybe_load(now, reservation, need, Location { log, key }, Part::Footer(*entry));
        self.footers.get(now, key)
    }

    fn block(
        &mut self,
        now: Instant,
        source: &Source,
        extent: &Entry,
        block: &Block,
        need: Need,
    ) -> Result<Arc<LoadedBlock>, Miss> {
        self.note_read(now);
        let key = (extent.object, block.position);
        self.blocks.get(now, key).or_else(|_| {
            let reservation = match self.pacer.free_at() <= now + QUOTA_BURST {
                true => self.blocks.reserve(now, key, block.span.bytes, need),
                false => Reservation::Denied,
            };
            let part = Part::Block(*block, source.keys.clone());
            self.maybe_load(now, reservation, need, Location { log: source.log.id, key }, part);
            self.blocks.get(now, key)
        })
    }

    fn maybe_load(&mut self, now: Instant, reservation: Reservation, need: Need, location: Location, part: Part) {
        match reservation {
            Reservation::Granted => {
                let range = part.range();
                self.pacer.record(now, range.as_ref().map_or(0, |range| range.end - range.start));
                self.store.submit(now, (location, part), Operation::Get { name: location.name(), range });
            }
            Reservation::Denied if need == Need::Read => {
                self.denied.entry(location.log.partition()).or_insert(now + DENIED_PAUSE);
            }
            Reservation::Denied | Reservation::Unneeded => {}
        }
    }

    fn end_load<V>(&mut self, location: Location, result: Result<V, String>) -> Option<V> {
        let partition = location.log.partition();
        self.woken.insert(partition);
        if let Err(error) = &result {
            self.failed = Some(location.key);
            self.reports.push((partition, Err(format!("{}: {error}", location.name()))));
        } else if self.failed.take_if(|key| *key == location.key).is_some() {
            self.reports.push((partition, Ok(())));
        }
        result.ok()
    }
}

impl BlockJob {
    /// Verifies and decrypts the block.
    pub fn run(self) -> CheckedBlock {
        CheckedBlock(self.location, LoadedBlock::new(&self.block, self.bytes, self.keys))
    }
}

impl Location {
    fn name(self) -> String {
        names::object(self.log, self.key.0)
    }
}

impl Part {
    fn range(&self) -> Option<Range<u64>> {
        match self {
            Self::Manifest | Self::Page => None,
            Self::Footer(entry) => Some(entry.footer_range()),
            Self::Block(block, _) => Some(block.range()),
        }
    }
}

fn sized_manifest(mut manifest: Manifest) -> (Arc<Manifest>, u64) {
    manifest.entries.shrink_to_fit();
    let bytes = size_of_val(&manifest.entries[..]) + manifest.producers.len();
    (Arc::new(manifest), bytes as u64)
}

fn sized_footer(footer: Footer) -> (Arc<Footer>, u64) {
    let bytes = size_of_val(&footer.blocks[..]) + size_of_val(&footer.aborted[..]);
    (Arc::new(footer), bytes as u64)
}
