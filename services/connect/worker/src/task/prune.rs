//! Applies a [repair](highwater_connect_api::repair) to a target of documents, which has no transactions.
//!
//! * A document is stale if no record has its id, from the repair's begin up to the topic's end after the document was
//!   listed.
//! * Documents are deleted only by a task that has all partitions, so none is written between that check and its delete.
//! * Ids are kept as digests, of which a collision keeps a document. Too many are split into slices, and the topic and
//!   the target are read once for each.

use std::collections::BTreeSet;
use std::hash::Hasher;
use std::time::Duration;

use highwater_client_machine::admin::offsets::LATEST;
use highwater_connect_api::repair::{Document, DocumentStore, Identity, Progress, Repair, Rewritten};
use highwater_connect_api::{Error, Result, SinkOffsets};
use highwater_wire::Isolation;
use siphasher::sip::SipHasher13;

use super::Run;
use crate::admin::Admin;

/// How long a task works on a repair before it writes other records again.
const TURN: Duration = Duration::from_secs(1);
/// The most digests in memory, which take about 64 MiB.
const SEEN_MAX: usize = 4 << 20;

/// How far a repair has got.
#[derive(Default)]
pub(super) struct Prune {
    /// There are 2 to the power of this many slices.
    slice_bits: u32,
    slice: u64,
    /// The digests of this slice.
    seen: BTreeSet<u64>,
    /// Whether a record's document cannot be told by its id.
    has_gaps: bool,
    /// Whether the sink has reached the repair's ends.
    is_due: bool,
    /// The last document that is checked.
    last: Option<Document>,
}

/// One turn at a repair.
pub(super) struct Pruner<'a> {
    pub run: &'a Run,
    pub admin: &'a Admin,
    pub store: &'a mut dyn DocumentStore,
    pub repair: &'a Repair,
    pub rows: &'a mut dyn Rewritten,
    /// The partitions of the topic that the task has.
    pub assigned: usize,
    /// Whether another of the task's topics has the same target.
    pub is_shared: bool,
}

impl Prune {
    pub async fn advance(&mut self, pruner: Pruner<'_>) -> Result<Progress> {
        let Pruner { run, admin, repair, .. } = pruner;
        let Some(target) = pruner.store.target(&repair.routed_topic)? else { return Ok(Progress::Done) };
        if !self.is_due {
            let committed = admin.group_offsets(&run.recipe.group().group).await?;
            if repair.ends.iter().any(|(partition, end)| committed.get(partition) < Some(end)) {
                return Ok(Progress::Waiting);
            }
            self.is_due = true;
        }

        let deadline = run.host.now().mono + TURN;
        while run.host.now().mono < deadline {
            let mut page = pruner.store.list(&repair.routed_topic, self.last.as_ref()).await?;
            let Some(last) = page.last().cloned() else { return Ok(self.end_slice()) };
            page.retain(|document| self.is_unseen(document));

            if !page.is_empty() {
                let ends = pruner.ends().await?;
                while let Some(records) = pruner.rows.read(&ends).await? {
                    for record in &records {
                        self.note(pruner.store.identify(record, &target));
                    }
                    if self.seen.len() > SEEN_MAX {
                        *self = Self { slice_bits: self.slice_bits + 1, ..Self::default() };
                        return Ok(Progress::Waiting);
                    }
                    // Only the first page has much to read, and the next turn lists it again.
                    if self.last.is_none() && run.host.now().mono >= deadline {
                        return Ok(Progress::Working);
                    }
                }

                page.retain(|document| self.is_unseen(document));
                if !page.is_empty() {
                    pruner.check(&target, self.has_gaps, ends.len())?;
                    pruner.store.delete(&repair.routed_topic, &page).await?;
                }
            }
            self.last = Some(last);
        }
        Ok(Progress::Working)
    }

    fn end_slice(&mut self) -> Progress {
        *self = Self { slice_bits: self.slice_bits, slice: self.slice + 1, ..Self::default() };
        if self.slice >> self.slice_bits == 0 { Progress::Waiting } else { Progress::Done }
    }

    fn note(&mut self, identity: Identity) {
        match identity {
            Identity::Id(id) => self.seen.extend(self.digest_in_slice(&id)),
            Identity::Unknown => self.has_gaps = true,
            Identity::Nothing => {}
        }
    }

    fn is_unseen(&self, document: &Document) -> bool {
        self.digest_in_slice(&document.id).is_some_and(|digest| !self.seen.contains(&digest))
    }

    fn digest_in_slice(&self, id: &[u8]) -> Option<u64> {
        let mut hasher = SipHasher13::new();
        hasher.write(id);
        Some(hasher.finish()).filter(|digest| digest % (1 << self.slice_bits) == self.slice)
    }
}

impl Pruner<'_> {
    /// The offsets below which the sink may have read, for all partitions.
    async fn ends(&self) -> Result<SinkOffsets> {
        let topic = &self.repair.topic;
        let layout = self.admin.existing_layout(topic).await?;
        self.admin.list_offsets(topic, layout, LATEST, Isolation::ReadCommitted).await
    }

    /// Fails unless the documents that are not seen may be deleted.
    fn check(&self, target: &str, has_gaps: bool, partitions: usize) -> Result<()> {
        let Repair { topic, routed_topic, provenance, .. } = self.repair;
        let (reason, remedy) = if has_gaps || self.rows.has_gaps() {
            let remedy = "If they have expired, run `highwater connect snapshot SOURCE TABLE --repair`";
            ("some of the repair's records are gone, or do not name their documents by id", remedy)
        } else if self.is_shared {
            ("another topic writes there too", "Give each topic its own target")
        } else if !self.store.may_delete(routed_topic) {
            let reason = provenance.doubt.as_deref().unwrap_or("other topics or an application may have written them");
            (reason, "If only this table's rows are there, set repair.delete.enabled=true")
        } else if self.assigned < partitions {
            ("another task may be writing them", "To delete them, set tasks.max=1")
        } else {
            return Ok(());
        };

        let cause = format!("{target} has documents that a repair of {topic} has not written again, but {reason}");
        Err(Error::config(cause).with_remedy(format_args!("{remedy}. To keep them, set repair.delete.enabled=false.")))
    }
}
