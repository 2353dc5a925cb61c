//! Commits offsets of a group without members, and asks for them.

use std::thread;
use std::time::Duration;

use highwater_core::client::Target;
use highwater_core::ids::BrokerId;
use highwater_jepsen::history::{Action, Offsets};
use highwater_jepsen::random::Random;
use highwater_wire::find_coordinator::FindCoordinatorRequest;
use highwater_wire::offset_commit::{OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use highwater_wire::offset_fetch::{OffsetFetchRequest, OffsetFetchRequestGroup};
use highwater_wire::{ErrorCode, Uuid};

use crate::client::Client;
use crate::context::{PARTITIONS, QUEUE, World};

const GROUP: &str = "jepsen";

/// How long a client rests between two operations, at most.
const RESTS_MS_MAX: usize = 20;

/// Who asks a coordinator.
#[derive(Clone, Copy)]
pub struct Asker<'a> {
    pub group: &'a str,
    /// Empty where nobody is a member.
    pub member: &'a str,
    pub epoch: i32,
}

/// What became of an offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stored {
    Yes,
    /// And it never will be.
    No,
    Unclear,
}

const NOBODY: Asker<'static> = Asker { group: GROUP, member: "", epoch: -1 };

/// Commits and asks until it is over. `topic` is the id of the topic that the offsets are for.
pub fn commit(world: &World, number: u64, topic: Uuid) {
    let mut client = world.client(number);
    let mut random = Random::new(world.seed() ^ number);
    let who = format!("committer {number}");
    let (mut coordinator, mut last) = (None, 0);
    while !world.is_over() {
        thread::sleep(Duration::from_millis(random.below(RESTS_MS_MAX) as u64));
        let Some(known) = coordinator.or_else(|| find_coordinator(&mut client, GROUP)) else { continue };
        let partition = random.below(PARTITIONS as usize) as i32;
        let is_answered = if random.chance(50) {
            // Each commit has an offset of its own, so that whoever reads it knows which one it was.
            last += 1;
            let offset = ((number as i64) << 32) | last;
            let commit = world.asks(&who, &Action::Commit(offsets(GROUP, [(partition, offset)])));
            let is_done = store(&mut client, known, NOBODY, topic, (partition, offset)) == Stored::Yes;
            if is_done {
                world.is_done(commit, None);
            }
            is_done
        } else {
            let look_up = world.asks(&who, &Action::FetchOffsets(offsets(GROUP, [])));
            let found = load(&mut client, known, topic);
            match &found {
                Some(found) => {
                    world.is_done(look_up, Some(&Action::FetchOffsets(offsets(GROUP, found.iter().copied()))));
                }
                None => world.is_refused(look_up, None),
            }
            found.is_some()
        };
        coordinator = is_answered.then_some(known);
    }
}

/// Who coordinates a group, if somebody does.
pub fn find_coordinator(client: &mut Client, group: &str) -> Option<BrokerId> {
    let request = FindCoordinatorRequest { coordinator_keys: vec![group.to_owned()], ..Default::default() };
    let response = client.call(Target::Any, request).ok()?;
    let found = response.coordinators.into_iter().find(|found| found.error_code == 0)?;
    Some(BrokerId(found.node_id))
}

/// Commits an offset of a partition.
pub fn store(
    client: &mut Client,
    coordinator: BrokerId,
    asker: Asker<'_>,
    topic: Uuid,
    (partition, offset): (i32, i64),
) -> Stored {
    let row =
        OffsetCommitRequestPartition { partition_index: partition, committed_offset: offset, ..Default::default() };
    let request = OffsetCommitRequest {
        group_id: asker.group.to_owned(),
        member_id: asker.member.to_owned(),
        generation_id_or_member_epoch: asker.epoch,
        topics: vec![OffsetCommitRequestTopic { name: QUEUE.to_owned(), topic_id: topic, partitions: vec![row] }],
        ..Default::default()
    };
    let Ok(response) = client.call(Target::Broker(coordinator), request) else { return Stored::Unclear };
    let row = response.topics.first().and_then(|topic| topic.partitions.first());
    match row.and_then(|row| ErrorCode::try_from(row.error_code).ok()) {
        Some(ErrorCode::None) => Stored::Yes,
        Some(
            ErrorCode::StaleMemberEpoch
            | ErrorCode::FencedMemberEpoch
            | ErrorCode::UnknownMemberId
            | ErrorCode::IllegalGeneration
            | ErrorCode::RebalanceInProgress,
        ) => Stored::No,
        _ => Stored::Unclear,
    }
}

/// What is stored, if the coordinator says so; an offset is negative where there is none.
fn load(client: &mut Client, coordinator: BrokerId, topic: Uuid) -> Option<Vec<(i32, i64)>> {
    let group = OffsetFetchRequestGroup { group_id: GROUP.to_owned(), topics: None, ..Default::default() };
    let request = OffsetFetchRequest { groups: vec![group], require_stable: true, ..Default::default() };
    let response = client.call(Target::Broker(coordinator), request).ok()?;
    let group = response.groups.into_iter().next().filter(|group| group.error_code == 0)?;
    let is_meant = |name: &str, id: Uuid| name == QUEUE || id == topic;
    let rows = group.topics.iter().filter(|row| is_meant(&row.name, row.topic_id)).flat_map(|row| &row.partitions);
    let mut found = vec![-1; PARTITIONS as usize];
    for row in rows {
        if row.error_code != 0 {
            return None;
        }
        *found.get_mut(row.partition_index as usize)? = row.committed_offset;
    }
    Some((0..).zip(found).collect())
}

/// Offsets of partitions, as a history has them; one is negative where there is none.
pub fn offsets(group: &'static str, offsets: impl IntoIterator<Item = (i32, i64)>) -> Offsets<'static> {
    let offset = |(partition, offset)| (format!("{QUEUE}-{partition}").into(), (offset >= 0).then_some(offset));
    Offsets { group: group.into(), offsets: offsets.into_iter().map(offset).collect() }
}
