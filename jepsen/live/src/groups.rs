//! The offsets workload: commits and fetches the offsets of a group without members.

use std::thread;
use std::time::Duration;

use highwater_base::ids::BrokerId;
use highwater_client_machine::{Target, admin};
use highwater_jepsen::history::{Action, Offsets};
use highwater_jepsen::random::Random;
use highwater_wire::{ErrorCode, Uuid};

use crate::client::Client;
use crate::context::{PARTITIONS, QUEUE, RunContext};

const GROUP: &str = "jepsen";

/// The longest pause between two operations of a client.
const PAUSE_MS_MAX: usize = 20;

/// The identity under which an offset is committed.
#[derive(Clone, Copy)]
pub struct Committer<'a> {
    pub group: &'a str,
    /// Empty for a commit from outside the group.
    pub member: &'a str,
    pub epoch: i32,
}

/// Whether a commit was stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stored {
    Yes,
    /// Definitely rejected.
    No,
    Unclear,
}

const NON_MEMBER: Committer<'static> = Committer { group: GROUP, member: "", epoch: -1 };

/// Commits and fetches offsets until the run ends. `topic` is the id of the topic that they belong to.
pub fn commit(context: &RunContext, number: u64, topic: Uuid) {
    let mut client = context.client(number);
    let mut random = Random::new(context.seed() ^ number);
    let who = format!("committer {number}");
    let (mut coordinator, mut last) = (None, 0);
    while !context.is_over() {
        thread::sleep(Duration::from_millis(random.below(PAUSE_MS_MAX) as u64));
        let Some(known) = coordinator.or_else(|| find_coordinator(&mut client, GROUP)) else { continue };
        let partition = random.below(PARTITIONS as usize) as i32;
        let has_succeeded = if random.chance(50) {
            // Each commit has a unique offset, so that a fetched offset identifies its commit.
            last += 1;
            let offset = ((number as i64) << 32) | last;
            let commit = context.invoke(&who, &Action::Commit(offsets(GROUP, [(partition, offset)])));
            let is_done = store(&mut client, known, NON_MEMBER, topic, (partition, offset)) == Stored::Yes;
            if is_done {
                context.record_ok(commit, None);
            }
            is_done
        } else {
            let look_up = context.invoke(&who, &Action::FetchOffsets(offsets(GROUP, [])));
            let found = load(&mut client, known, topic);
            match &found {
                Some(found) => {
                    context.record_ok(look_up, Some(&Action::FetchOffsets(offsets(GROUP, found.iter().copied()))));
                }
                None => context.record_fail(look_up, None),
            }
            found.is_some()
        };
        coordinator = has_succeeded.then_some(known);
    }
}

/// Returns the coordinator of a group, if it has one.
pub fn find_coordinator(client: &mut Client, group: &str) -> Option<BrokerId> {
    let response = client.call(Target::Any, admin::coordinators::of_group(group)).ok()?;
    admin::coordinators::found(response).ok()
}

/// Commits an offset of a partition.
pub fn store(
    client: &mut Client,
    coordinator: BrokerId,
    committer: Committer<'_>,
    topic: Uuid,
    (partition, offset): (i32, i64),
) -> Stored {
    let row = admin::group_offsets::offset(partition, offset, None);
    let mut request = admin::group_offsets::commit(committer.group, [(QUEUE.to_owned(), topic, vec![row])]);
    request.member_id = committer.member.to_owned();
    request.generation_id_or_member_epoch = committer.epoch;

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

/// Fetches the committed offsets; `None` on any error. A partition without one has a negative offset.
fn load(client: &mut Client, coordinator: BrokerId, topic: Uuid) -> Option<Vec<(i32, i64)>> {
    let mut request = admin::group_offsets::fetch_all(GROUP);
    request.require_stable = true;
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

/// Converts offsets to their form in a history. A negative offset stands for none.
pub fn offsets(group: &'static str, offsets: impl IntoIterator<Item = (i32, i64)>) -> Offsets<'static> {
    let offset = |(partition, offset)| (format!("{QUEUE}-{partition}").into(), (offset >= 0).then_some(offset));
    Offsets { group: group.into(), offsets: offsets.into_iter().map(offset).collect() }
}
