//! A member's offset commits, and the offset fetches for new partitions.

use std::collections::BTreeSet;

use highwater_core::ids::LeaderEpoch;
use highwater_wire::{ErrorCode, OffsetCommitRequest, OffsetCommitResponse, OffsetFetchResponse};

use super::requests::{Committed, commit_errors, committed_topics, fetched_offsets, newest_version, offset_fetch};
use super::{Asked, Member, Phase};
use crate::client::Context;
use crate::oracle::{CommitAnswer, Place};

/// The first version of OffsetCommit and OffsetFetch that members of the consumer protocol may use.
const EPOCHS_FROM: u64 = 9;

/// The first version of `OffsetFetch` that can require stable offsets, which a former coordinator must not return.
const STABLE_FROM: i16 = 7;

/// A look-up that is under way.
#[derive(Clone, Copy, Debug)]
pub(super) struct LookUp {
    /// When it was sent.
    asked: u64,
    is_stable: bool,
    /// The epoch in which another broker coordinated by then.
    successor: Option<LeaderEpoch>,
}

impl Member {
    /// Looks up where the group has got to, or commits, if there is anything to be looked up or committed.
    pub(super) fn tend_offsets(&mut self, context: &mut Context<'_>) {
        let there = |places: &BTreeSet<Place>| -> BTreeSet<Place> {
            places.iter().copied().filter(|place| context.oracle.exists(*place)).collect()
        };
        let (owned, unknown) = (there(self.holding.owned()), there(&self.holding.unknown));
        if std::mem::take(&mut self.doubts) && !owned.is_empty() {
            return self.look_up(owned, context);
        }
        if !unknown.is_empty() {
            return self.look_up(unknown, context);
        }
        let uncommitted = self.holding.uncommitted();
        if !uncommitted.is_empty() && (self.commit_at <= context.now || self.quiet) {
            self.commit_at = context.now + self.options.commit.pick(&mut self.rng);
            self.commit(uncommitted, context);
        }
    }

    /// After a pause, a member commits its records in progress before it learns what has changed. Returns whether it
    /// does.
    pub(super) fn commits_first(&mut self, context: &mut Context<'_>) -> bool {
        if !matches!(self.phase, Phase::Owning) || !std::mem::take(&mut self.stood_still) {
            return false;
        }
        let uncommitted = self.holding.uncommitted();
        let has_any = !uncommitted.is_empty();
        if has_any {
            self.commit(uncommitted, context);
        }
        has_any
    }

    fn look_up(&mut self, places: BTreeSet<Place>, context: &mut Context<'_>) {
        let member = self.speaks_consumer.then_some((self.member_id.as_str(), self.epoch));
        let first = if member.is_some() { EPOCHS_FROM } else { 1 };
        let newest = newest_version(places.iter(), context.oracle);
        let first = if self.options.commits_by_id { newest } else { first };
        let version = self.rng.between(first, newest) as i16;
        let mut request = offset_fetch(&self.group_options.name, member, &places, version, context.oracle);
        let is_stable = version >= STABLE_FROM;
        request.require_stable = is_stable;
        let asked = context.oracle.group(self.group).tick();
        let group = (self.group, self.group_options.name.as_str());
        context.notes.looks_up(context.now, self.coordinator.name(), group, asked);
        let successor = context.oracle.successor(self.coordinator.broker(), self.group).filter(|_| is_stable);
        self.coordinator.ask(request, version, Asked::Offsets(LookUp { asked, is_stable, successor }), context);
    }

    pub(super) fn looked_up(
        &mut self,
        LookUp { asked, is_stable, successor }: LookUp,
        response: &OffsetFetchResponse,
        context: &mut Context<'_>,
    ) {
        let found = match fetched_offsets(response, context.oracle) {
            Ok(found) => found,
            Err(error) => return self.failed("OffsetFetch", error, context),
        };
        let is_deposed =
            successor.is_some() && successor == context.oracle.successor(self.coordinator.broker(), self.group);
        context.oracle.require(!is_deposed, "CoordinatorLeads", || {
            format!("{} received stable offsets from a former coordinator", self.coordinator.name())
        });
        if is_stable || context.oracle.coordinates(self.coordinator.broker(), self.group) {
            tell_offsets(self.group, asked, &found, context);
        }
        for (place, offset, _) in found {
            if !self.holding.unknown.remove(&place) {
                continue;
            }
            if offset < 0 {
                self.holding.lost.insert(place);
            } else {
                self.holding.begin(place, offset);
                self.holding.committed.insert(place, offset);
                self.reader.positions.insert(place, offset);
            }
        }
    }

    pub(super) fn commit(&mut self, offsets: Vec<(Place, i64)>, context: &mut Context<'_>) {
        let newest = newest_version(offsets.iter().map(|(place, _)| place), context.oracle);
        let version = match self.speaks_consumer {
            _ if self.options.commits_by_id => newest as i16,
            true => self.rng.between(EPOCHS_FROM, newest) as i16,
            false => self.version(2, 7, newest as i16),
        };
        let (group, client, member_id) = (context.oracle.group(self.group), self.number, self.member_id.as_str());
        let number = |(place, offset)| (place, offset, group.committing(client, member_id, place, offset, self.epoch));
        let commits: Vec<_> = offsets.into_iter().map(number).collect();
        // The response may be lost, and after a log has lost its tail the member may reach the former offset again.
        self.holding.committed.retain(|place, _| commits.iter().all(|(asked, ..)| asked != place));
        let group = (self.group, self.group_options.name.as_str());
        context.notes.commits(context.now, self.coordinator.name(), group, &commits);
        let request = OffsetCommitRequest {
            group_id: self.group_options.name.clone(),
            generation_id_or_member_epoch: self.epoch,
            member_id: self.member_id.clone(),
            group_instance_id: self.instance_id(),
            topics: committed_topics(&commits, version, context.oracle),
            ..Default::default()
        };
        self.coordinator.ask(request, version, Asked::Commit(commits), context);
    }

    pub(super) fn committed(
        &mut self,
        commits: Vec<(Place, i64, usize)>,
        response: &OffsetCommitResponse,
        context: &mut Context<'_>,
    ) {
        let errors = commit_errors(response, context.oracle);
        let is_complete = commits.iter().all(|(place, ..)| errors.contains_key(place));
        context.oracle.require(is_complete, "Answers", || format!("unexpected response to {commits:?}: {response:?}"));
        let mut failure = None;
        for (place, offset, number) in commits {
            let Some(&error) = errors.get(&place) else { continue };
            let answer = commit_answer(error);
            context.notes.commit_answered(context.now, self.group, number, answer);
            let answered = context.oracle.group(self.group).commit_answered(number, answer);
            context.oracle.note(answered);
            context.oracle.count(match answer {
                CommitAnswer::Acknowledged => "commit acknowledged",
                CommitAnswer::Refused => "commit rejected",
                CommitAnswer::Unclear => "commit outcome unknown",
            });
            match error {
                ErrorCode::None => drop(self.holding.committed.insert(place, offset)),
                error => failure = Some(error),
            }
        }
        if let Some(error) = failure {
            self.failed("OffsetCommit", error, context);
        }
    }
}

/// Reports a group's committed offsets, requested at `asked`, to the oracle and the history.
pub fn tell_offsets(group: usize, asked: u64, found: &[Committed], context: &mut Context<'_>) {
    // A topic may be deleted, and its offsets with it, while the question waits.
    let found: Vec<_> =
        found.iter().filter(|(place, offset, _)| *offset >= 0 || context.oracle.exists(*place)).collect();
    let name = context.oracle.group(group).name.clone();
    let offsets = found.iter().map(|(place, offset, _)| (*place, *offset));
    context.notes.has_looked_up(context.now, (group, &name), asked, offsets);
    for (place, offset, note) in found {
        let fetched = context.oracle.group(group).fetched(asked, *place, *offset, note);
        context.oracle.note(fetched);
    }
}

/// Whether a commit with this error code has taken effect.
fn commit_answer(error: ErrorCode) -> CommitAnswer {
    match error {
        ErrorCode::None => CommitAnswer::Acknowledged,
        ErrorCode::IllegalGeneration
        | ErrorCode::UnknownMemberId
        | ErrorCode::StaleMemberEpoch
        | ErrorCode::FencedInstanceId
        | ErrorCode::RebalanceInProgress
        | ErrorCode::GroupIdNotFound
        | ErrorCode::CoordinatorLoadInProgress
        | ErrorCode::UnknownTopicOrPartition
        | ErrorCode::UnknownTopicId => CommitAnswer::Refused,
        _ => CommitAnswer::Unclear,
    }
}
