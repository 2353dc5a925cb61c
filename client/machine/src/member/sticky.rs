//! The `cooperative-sticky` assignor, which the group leader runs.
//!
//! Invariants:
//! * No partition can move from one member to another with at least two fewer that subscribes to its topic.
//! * Partitions stay with their owners unless that balance needs them elsewhere.
//! * A partition that must move is given to nobody until its owner has joined without it (KIP-429).

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use highwater_base::ids::PartitionIndex;
use highwater_wire::ConsumerProtocolSubscription;

use crate::boundary::TopicPartition;

/// A member, as its subscription describes it.
#[derive(Debug)]
pub(super) struct Candidate {
    pub id: String,
    pub topics: BTreeSet<String>,
    owned: BTreeSet<TopicPartition>,
    generation: i32,
}

impl Candidate {
    /// A member with an unreadable subscription gets nothing.
    pub fn new((id, metadata): (String, Bytes)) -> Self {
        let subscription = ConsumerProtocolSubscription::from_bytes(&metadata).unwrap_or_default();
        let owned = subscription.owned_partitions.iter().flat_map(|topic| {
            topic.partitions.iter().map(|index| TopicPartition::new(&topic.topic, PartitionIndex(*index)))
        });
        let (owned, generation) = (owned.collect(), subscription.generation_id);
        Self { id, topics: subscription.topics.into_iter().collect(), owned, generation }
    }
}

/// The partitions of each member once all have moved.
pub(super) fn shares(members: &[Candidate], counts: &BTreeMap<String, usize>) -> Vec<Vec<TopicPartition>> {
    let owners = owners(members);
    let mut shares = vec![Vec::new(); members.len()];
    let mut free = Vec::new();
    for (topic, count) in counts {
        for partition in (0..).take(*count).map(|index| TopicPartition::new(topic, PartitionIndex(index))) {
            match owners.get(&partition) {
                Some(Some(owner)) if members[*owner].topics.contains(topic) => shares[*owner].push(partition),
                Some(_) | None => free.push(partition),
            }
        }
    }
    for partition in free {
        let subscribers = (0..members.len()).filter(|member| members[*member].topics.contains(&partition.topic));
        if let Some(member) = subscribers.min_by_key(|member| shares[*member].len()) {
            shares[member].push(partition);
        }
    }
    // Each move lowers the sum of the squares of the shares' sizes, so this ends.
    while let Some((from, position, to)) = next_move(members, &shares) {
        let partition = shares[from].remove(position);
        shares[to].push(partition);
    }
    shares
}

/// Removes the partitions that other members still own from each share. Returns whether there were any.
pub(super) fn withhold_owned(members: &[Candidate], shares: &mut [Vec<TopicPartition>]) -> bool {
    let owners = owners(members);
    let mut has_withheld = false;
    for (member, share) in shares.iter_mut().enumerate() {
        let count = share.len();
        share.retain(|partition| owners.get(partition).is_none_or(|owner| *owner == Some(member)));
        share.sort_unstable();
        has_withheld |= share.len() < count;
    }
    has_withheld
}

/// The owner of each claimed partition: the claimant of the newest generation, or `None` if there are several.
fn owners(members: &[Candidate]) -> BTreeMap<&TopicPartition, Option<usize>> {
    let mut claims: BTreeMap<&TopicPartition, (i32, Option<usize>)> = BTreeMap::new();
    for (member, Candidate { owned, generation, .. }) in members.iter().enumerate() {
        for partition in owned {
            let claim = claims.entry(partition).or_insert((*generation, Some(member)));
            if claim.0 < *generation {
                *claim = (*generation, Some(member));
            } else if claim.0 == *generation && claim.1 != Some(member) {
                claim.1 = None;
            }
        }
    }
    claims.into_iter().map(|(partition, (_, owner))| (partition, owner)).collect()
}

/// A move from the largest share that can give to the smallest that can take. A share gives what it got last.
fn next_move(members: &[Candidate], shares: &[Vec<TopicPartition>]) -> Option<(usize, usize, usize)> {
    let mut order: Vec<usize> = (0..members.len()).collect();
    order.sort_by_key(|member| Reverse(shares[*member].len()));
    order.iter().find_map(|&from| {
        let mut smaller = order.iter().rev().take_while(|to| shares[**to].len() + 1 < shares[from].len());
        smaller.find_map(|&to| {
            let position = shares[from].iter().rposition(|partition| members[to].topics.contains(&partition.topic))?;
            Some((from, position, to))
        })
    })
}
