//! Checks what leaders and followers do within one leader epoch, including above the high watermark.
//!
//! Properties:
//! * **OneLifeLeads**: only one incarnation of one broker leads in an epoch. The next incarnation may have lost records
//!   that followers have.
//! * **LeaderAppendOnly**: a leader never truncates its log.
//! * **CopiesItsLeader**: a follower appends no record of an earlier epoch beyond the start offset of its leader's
//!   epoch.
//! * **CutByItsLeader**: a replica does not truncate for a leader whose epoch it knows to be over. The next leader may
//!   rely on those records.
//! * **WatermarkKeepsUp**: the high watermark of a leader with no follower to wait for reaches its synced offset.

use std::collections::BTreeMap;

use highwater_core::ids::{LeaderEpoch, Offset, PartitionId};
use highwater_core::metadata::Image;
use highwater_core::partition::ReplicaView;

use super::{Failure, Seen};

/// Every leader epoch in which a broker was seen to lead.
#[derive(Debug, Default)]
pub struct Terms(BTreeMap<(PartitionId, LeaderEpoch), Term>);

#[derive(Clone, Copy, Debug)]
struct Term {
    /// The incarnation of its leader.
    incarnation: u64,
    /// No record of an earlier epoch lies beyond.
    start: Offset,
}

impl Terms {
    /// Checks a replica that has changed. `adopted` is its shard's metadata image.
    ///
    /// # Errors
    /// The first violated property.
    pub fn look(&mut self, view: &ReplicaView<'_>, adopted: &Image, before: &Seen, seen: &Seen) -> Result<(), Failure> {
        let (key, epoch, end) = ((view.partition, seen.epoch), seen.epoch, seen.log_end);
        let goes_on = (before.incarnation, before.epoch) == (seen.incarnation, epoch);
        if let Some(asked_in) =
            before.truncation_asked_in.filter(|asked_in| goes_on && *asked_in < epoch && end < before.log_end)
        {
            return Err((
                "CutByItsLeader",
                format!("in epoch {epoch} it truncates its log to {end}, as the leader of epoch {asked_in} requested"),
            ));
        }
        if !view.leads {
            let has_taken = goes_on && end > before.log_end.max(seen.log_start);
            let is_earlier = view.log.latest_epoch().is_some_and(|latest| latest < epoch);
            return match has_taken && is_earlier && self.0.get(&key).is_some_and(|term| end > term.start) {
                true => Err((
                    "CopiesItsLeader",
                    format!("it appends records up to {end}, which the leader of epoch {epoch} lacks"),
                )),
                false => Ok(()),
            };
        }
        if self.0.entry(key).or_insert(Term { incarnation: seen.incarnation, start: end }).incarnation
            != seen.incarnation
        {
            return Err(("OneLifeLeads", format!("it leads in epoch {epoch}, as it did before it restarted")));
        }
        if goes_on && end < before.log_end {
            return Err(("LeaderAppendOnly", format!("the leader truncates its log from {} to {end}", before.log_end)));
        }
        keeps_up(view, adopted)
    }
}

fn keeps_up(view: &ReplicaView<'_>, adopted: &Image) -> Result<(), Failure> {
    let (state, shown, synced) = (view.state, view.high_watermark, view.log.synced_offset());
    let is_alone =
        || state.replicas.iter().all(|&replica| state.leader == Some(replica) || !adopted.is_unfenced(replica));
    match shown < synced && state.isr_min == 1 && view.proposed.is_none() && is_alone() {
        true => Err((
            "WatermarkKeepsUp",
            format!("it has no live follower and has synced up to {synced}, but its high watermark is {shown}"),
        )),
        false => Ok(()),
    }
}
