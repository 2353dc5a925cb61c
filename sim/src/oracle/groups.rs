//! Checks the assignments and commits of a group's members.
//!
//! Properties:
//! * **DoubleOwnership**: within a generation of the classic protocol, no partition has two owners; a returning static
//!   member owns what it owned before. Under the consumer protocol no two members own a partition at any epochs: a
//!   member owns a revoked partition until it reports the release or is removed.
//! * **GenerationsGrow**: a joining member gets no generation older than one whose assignment was known before its
//!   request, unless the group was deleted meanwhile and restarted at the first generation.
//! * **MemberKept**: the session of a classic member does not expire before the session timeout has passed since its
//!   last successful heartbeat.
//! * **CoordinatorLeads**: a broker that knows that it does not lead a group's partition accepts no heartbeat for it. A
//!   coordinator with a successor returns no stable offsets, whether or not it knows.
//! * **FencedCommit**: a commit sent after the member's removal is rejected.
//! * **CommitRegression**: an offset fetch returns the last commit known to have succeeded, or a concurrent or later
//!   one. It never returns a rejected commit, and never finds that an offset has expired.
//! * **AtLeastOnce**: every record is processed by some member, unless it was deleted before the group reached it.
//! * **EventuallyStable**: in the end all members share a generation or an epoch, own every partition between them, and
//!   have committed its end offset. The phase deadline enforces this.

mod commits;
mod owners;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

pub use self::commits::CommitAnswer;
use self::commits::{Commit, Commits};
use self::owners::Owners;
pub use self::owners::{Assigned, Generation};
use super::{Place, Violation};
use crate::clock::SimTime;
use crate::options::{DRIFT_PPM_MAX, GroupOptions, GroupProtocol};

/// One group's history.
#[derive(Debug)]
pub struct GroupHistory {
    /// The group's name.
    pub name: String,
    topics: BTreeSet<usize>,
    members_wished: usize,
    /// A logical clock that orders the reported events.
    ticks: u64,
    /// Its members' protocol.
    pub protocol: GroupProtocol,
    owners: Owners,
    commits: Commits,
    /// The offsets that were processed or deleted, by partition.
    delivered: BTreeMap<Place, Vec<bool>>,
    is_settled: bool,
    /// Whether a member has rejoined for new partitions since the last rebalance began.
    pub has_new_subscription: bool,
    /// Whether a member has finished its work, and has disconnected without leaving.
    pub has_finished_member: bool,
    /// When each member sent its last successful heartbeat.
    heard: BTreeMap<String, SimTime>,
    /// The shortest time after which a silent member may be removed.
    silence_max: Duration,
}

impl GroupHistory {
    /// A group without members.
    pub fn new(options: &GroupOptions) -> Self {
        Self {
            name: options.name.clone(),
            topics: options.topics.clone(),
            members_wished: options.members.iter().filter(|member| member.is_there).count(),
            ticks: 0,
            has_new_subscription: false,
            has_finished_member: false,
            protocol: options.protocol,
            owners: Owners::default(),
            commits: Commits::default(),
            delivered: BTreeMap::new(),
            // A group without topics has nothing to wait for.
            is_settled: options.topics.is_empty(),
            heard: BTreeMap::new(),
            silence_max: Duration::from_millis(options.session_timeout_ms.min(options.rebalance_timeout_ms) as u64),
        }
    }

    /// Whether the group reads this topic.
    pub fn reads(&self, topic: usize) -> bool {
        self.topics.contains(&topic)
    }

    /// Switches the subscription from a deleted topic to its recreated successor.
    pub fn follow(&mut self, former: usize, topic: usize) {
        if self.topics.remove(&former) {
            self.topics.insert(topic);
        }
    }

    /// Advances the logical clock and returns the new time.
    pub fn tick(&mut self) -> u64 {
        self.ticks += 1;
        self.ticks
    }

    /// The coordinator has removed the group.
    pub fn removed(&mut self) {
        self.owners.group_removed();
    }

    /// The coordinator has accepted a heartbeat that a member sent at `at`.
    pub fn heard_of(&mut self, member_id: &str, at: SimTime) {
        self.heard.insert(member_id.to_owned(), at);
    }

    /// The coordinator puts a member out because it is silent.
    ///
    /// # Errors
    /// It is not.
    pub fn silent(&self, member_id: &str, now: SimTime) -> Result<(), Violation> {
        /// A clock runs faster than ours by such a part at most, and shows whole milliseconds.
        const DRIFT: u32 = 1_000_000 / DRIFT_PPM_MAX;
        let drift = self.silence_max / DRIFT + Duration::from_millis(10);
        let heard = self.heard.get(member_id).filter(|_| self.protocol == GroupProtocol::Classic);
        match heard.filter(|at| now + drift < **at + self.silence_max) {
            None => Ok(()),
            Some(at) => Err(Violation {
                property: "MemberKept",
                witness: format!(
                    "{}: the session of {member_id} expired, although it sent a heartbeat at {at}",
                    self.name
                ),
            }),
        }
    }

    /// The coordinator has removed a member, which may not know yet.
    pub fn member_removed(&mut self, member_id: &str) {
        let now = self.tick();
        self.owners.fence(member_id, now);
    }

    /// The group's coordinator has failed, possibly losing its latest decisions.
    pub fn coordinator_died(&mut self) {
        self.owners.coordinators_died();
        self.heard.clear();
    }

    /// The newest generation whose assignment a member has received.
    pub fn generation(&self) -> Generation {
        self.owners.generation()
    }

    /// A client has joined a generation. `known` is what [`generation`](Self::generation) was when it sent the request.
    ///
    /// # Errors
    /// The generation has decreased.
    pub fn joined(&mut self, client: usize, number: i32, known: Generation) -> Result<(), Violation> {
        let is_certain = self.owners.let_in(client, known.incarnation);
        // Where both protocols meet, a member may be behind the others until it has given partitions up.
        if !is_certain || number >= known.number || self.protocol == GroupProtocol::Mixed {
            return Ok(());
        }
        let known = known.number;
        let witness = format!("{} is in generation {number}, but was in {known} before the member joined", self.name);
        Err(Violation { property: "GenerationsGrow", witness })
    }

    /// A classic member has received its assignment, in response to a request sent at `asked`. `owner` is its instance
    /// id or member id.
    ///
    /// # Errors
    /// Another member owns one of the partitions.
    pub fn synced(&mut self, assigned: Assigned<'_>, owner: &str, asked: u64) -> Result<(), Violation> {
        self.owners.is_known(assigned.member_id, asked);
        let rival = self.owners.synced(assigned, owner);
        // An empty group that changes its protocol silently restarts its generations.
        let rival = rival.filter(|_| self.protocol != GroupProtocol::Mixed);
        self.require_alone(assigned, rival)
    }

    /// A member of the consumer protocol has received its assignment, in response to a request sent at `asked` in the
    /// given incarnation of the group.
    ///
    /// # Errors
    /// Another current member owns one of the partitions.
    pub fn holds(&mut self, assigned: Assigned<'_>, asked: u64, incarnation: u64) -> Result<(), Violation> {
        self.owners.let_in(assigned.client, incarnation);
        self.owners.is_known(assigned.member_id, asked);
        let rival = self.owners.holds(assigned);
        self.require_alone(assigned, rival)
    }

    fn require_alone(&self, assigned: Assigned<'_>, rival: Option<(String, Place)>) -> Result<(), Violation> {
        let Some((other, place)) = rival else { return Ok(()) };
        let Assigned { member_id, epoch, .. } = assigned;
        let witness = format!("{}, epoch {epoch}: both {member_id} and {other} own {place}", self.name);
        Err(Violation { property: "DoubleOwnership", witness })
    }

    /// A client is about to report that it owns only these partitions.
    pub fn keeps(&mut self, client: usize, places: &BTreeSet<Place>) {
        self.owners.keeps(client, places);
    }

    /// A client has released all its partitions.
    pub fn gave_up(&mut self, client: usize) {
        self.owners.gave_up(client);
    }

    /// A client is going to commit an offset, as this member and in this generation; returns the commit's number.
    pub fn committing(&mut self, client: usize, member_id: &str, place: Place, offset: i64, generation: i32) -> usize {
        let generation = self.owners.generation_of(client, generation);
        let since = match self.protocol {
            GroupProtocol::Classic => generation,
            // At an older epoch a member may commit what it has owned since then.
            GroupProtocol::Consumer => self.owners.since(member_id, place),
            GroupProtocol::Mixed => None,
        };
        let asked = self.tick();
        self.commits.push(Commit::new(place, offset, member_id, [since, generation], asked))
    }

    /// Records the response to a commit.
    ///
    /// # Errors
    /// It succeeded although the member had been removed.
    pub fn commit_answered(&mut self, number: usize, answer: CommitAnswer) -> Result<(), Violation> {
        let now = self.tick();
        let commit = self.commits.answered(number, answer, now);
        if answer != CommitAnswer::Acknowledged || !self.owners.is_fenced(&commit.member_id, commit.asked) {
            return Ok(());
        }
        let witness = format!("{}: the member had been removed before {commit:?}", self.name);
        Err(Violation { property: "FencedCommit", witness })
    }

    /// Checks the result of an offset fetch sent at `asked`. A negative offset means none. `note` is the number of its
    /// commit.
    ///
    /// # Errors
    /// The recorded commits do not allow this result.
    pub fn fetched(&mut self, asked: u64, place: Place, offset: i64, note: &str) -> Result<(), Violation> {
        let now = self.tick();
        self.commits.fetched((asked, now), place, offset, note).map_err(|why| {
            let witness = format!("{}: {place} is at {offset}, note {note:?}, {why}", self.name);
            Violation { property: "CommitRegression", witness }
        })
    }

    /// Records from one offset up to another have been processed, or are gone.
    pub fn delivered(&mut self, place: Place, from: i64, to: i64) {
        let range = usize::try_from(from).unwrap_or(0)..usize::try_from(to).unwrap_or(0);
        let delivered = self.delivered.entry(place).or_default();
        if delivered.len() < range.end {
            delivered.resize(range.end, false);
        }
        if let Some(range) = delivered.get_mut(range) {
            range.fill(true);
        }
    }

    /// Whether the group is stable, owns every one of these partitions and has got to the end of each.
    pub fn is_settled(&mut self, ends: &BTreeMap<Place, i64>) -> bool {
        self.is_settled |= self.owners.are_settled(self.members_wished, ends.keys().copied())
            && ends.iter().all(|(place, end)| self.committed(*place) >= *end);
        self.is_settled
    }

    /// Whether all members share an epoch, and own those of these partitions that the group reads.
    pub fn is_assigned(&self, places: &[Place]) -> bool {
        let subscribed = places.iter().filter(|place| self.topics.contains(&place.topic));
        self.owners.are_settled(self.members_wished, subscribed.copied())
    }

    /// Checks that a record was processed, if it was acknowledged or the group has committed past it.
    ///
    /// # Errors
    /// It was not.
    pub fn judge(&self, place: Place, offset: i64, acked: bool) -> Result<(), Violation> {
        let due = acked || offset < self.committed(place);
        let delivered = self.delivered.get(&place).and_then(|delivered| delivered.get(offset as usize));
        if !due || delivered == Some(&true) {
            return Ok(());
        }
        let witness = format!("{} never processed {place} offset {offset}", self.name);
        Err(Violation { property: "AtLeastOnce", witness })
    }

    /// A short description of the group's state and lag.
    pub fn describe(&self, ends: &BTreeMap<Place, i64>) -> String {
        let lag: BTreeMap<_, _> = ends.iter().map(|(place, end)| (place, (self.committed(*place), end))).collect();
        format!("{:?}, committed and end offsets {lag:?}", self.owners)
    }

    fn committed(&self, place: Place) -> i64 {
        self.commits.committed(place)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLACE: Place = Place { topic: 0, partition: 0 };

    /// A group that clients 1 and 2 have joined.
    fn group() -> GroupHistory {
        group_of(GroupProtocol::Classic)
    }

    fn group_of(protocol: GroupProtocol) -> GroupHistory {
        let mut group = GroupHistory::new(&GroupOptions {
            name: "group".to_owned(),
            protocol,
            is_cooperative: false,
            assignor: None,
            topics: BTreeSet::from([0]),
            session_timeout_ms: 1000,
            rebalance_timeout_ms: 1000,
            members: Vec::new(),
        });
        for client in [1, 2] {
            let known = group.generation();
            assert_eq!(property(group.joined(client, 1, known)), None);
        }
        group
    }

    fn property(result: Result<(), Violation>) -> Option<&'static str> {
        result.err().map(|violation| violation.property)
    }

    /// A commit by the client's member, "a" or "b".
    fn commit(group: &mut GroupHistory, client: usize, offset: i64, generation: i32) -> usize {
        group.committing(client, if client == 1 { "a" } else { "b" }, PLACE, offset, generation)
    }

    fn sync(
        group: &mut GroupHistory,
        client: usize,
        member_id: &str,
        epoch: i32,
        places: &BTreeSet<Place>,
    ) -> Result<(), Violation> {
        let asked = group.tick();
        group.synced(Assigned { client, member_id, epoch, places }, member_id, asked)
    }

    fn hold(
        group: &mut GroupHistory,
        client: usize,
        member_id: &str,
        epoch: i32,
        places: &BTreeSet<Place>,
    ) -> Result<(), Violation> {
        let asked = group.tick();
        group.holds(Assigned { client, member_id, epoch, places }, asked, 0)
    }

    #[test]
    fn an_acknowledged_commit_must_be_found() {
        let mut group = group();
        let asked = group.tick();
        let commit = commit(&mut group, 1, 5, 1);
        assert_eq!(property(group.fetched(asked, PLACE, -1, "")), None, "nothing is known yet");
        assert_eq!(property(group.commit_answered(commit, CommitAnswer::Acknowledged)), None);
        assert_eq!(property(group.fetched(asked, PLACE, -1, "")), None, "the question was asked before");
        let asked = group.tick();
        assert_eq!(property(group.fetched(asked, PLACE, 5, "0")), None);
        assert_eq!(property(group.fetched(asked, PLACE, -1, "")), Some("CommitRegression"));
        assert_eq!(property(group.fetched(asked, PLACE, 6, "0")), Some("CommitRegression"));
    }

    #[test]
    fn a_commit_without_an_answer_may_be_found_at_any_time_of_its_generation() {
        let mut group = group();
        let _lost = commit(&mut group, 1, 5, 1);
        let same = commit(&mut group, 1, 6, 1);
        assert_eq!(property(group.commit_answered(same, CommitAnswer::Acknowledged)), None);
        let asked = group.tick();
        assert_eq!(property(group.fetched(asked, PLACE, 5, "0")), None, "it may have come late");
        let later = commit(&mut group, 1, 7, 2);
        assert_eq!(property(group.commit_answered(later, CommitAnswer::Acknowledged)), None);
        let asked = group.tick();
        assert_eq!(property(group.fetched(asked, PLACE, 5, "0")), Some("CommitRegression"), "a later one refuses it");
    }

    #[test]
    fn a_commit_that_was_seen_does_not_vanish() {
        let mut group = group();
        let before = commit(&mut group, 1, 4, 1);
        assert_eq!(property(group.commit_answered(before, CommitAnswer::Acknowledged)), None);
        let unclear = commit(&mut group, 1, 5, 1);
        assert_eq!(property(group.commit_answered(unclear, CommitAnswer::Unclear)), None);
        let asked = group.tick();
        assert_eq!(property(group.fetched(asked, PLACE, 4, "0")), None);
        assert_eq!(property(group.fetched(asked, PLACE, 5, "1")), None);
        let asked = group.tick();
        assert_eq!(property(group.fetched(asked, PLACE, 4, "0")), Some("CommitRegression"));
    }

    #[test]
    fn a_refused_commit_is_never_found() {
        let mut group = group();
        let refused = commit(&mut group, 1, 5, 1);
        assert_eq!(property(group.commit_answered(refused, CommitAnswer::Refused)), None);
        let asked = group.tick();
        assert_eq!(property(group.fetched(asked, PLACE, 5, "0")), Some("CommitRegression"));
    }

    #[test]
    fn one_partition_has_one_owner_in_a_generation() {
        let mut group = group();
        let places = BTreeSet::from([PLACE]);
        assert_eq!(property(sync(&mut group, 1, "a", 1, &places)), None);
        assert_eq!(property(sync(&mut group, 1, "a", 1, &places)), None, "it may ask again");
        assert_eq!(property(sync(&mut group, 2, "b", 1, &BTreeSet::new())), None);
        assert_eq!(property(sync(&mut group, 2, "b", 2, &places)), None, "another generation");
        assert_eq!(property(sync(&mut group, 1, "a", 2, &places)), Some("DoubleOwnership"));
    }

    #[test]
    fn generations_begin_anew_only_when_the_group_was_removed() {
        let mut group = group();
        let places = BTreeSet::from([PLACE]);
        let before = group.generation();
        assert_eq!(property(sync(&mut group, 1, "a", 2, &places)), None);
        let known = group.generation();
        assert_eq!(property(group.joined(2, 1, before)), None, "it asked before anybody knew");
        assert_eq!(property(group.joined(2, 1, known)), Some("GenerationsGrow"));
        group.removed();
        assert_eq!(
            property(group.joined(2, 1, known)),
            None,
            "it may have been told of its former life or the new one"
        );
        assert_eq!(property(sync(&mut group, 2, "b", 2, &places)), None, "whose generation this is nobody knows");
        let known = group.generation();
        assert_eq!(property(group.joined(2, 1, known)), None);
        assert_eq!(property(sync(&mut group, 2, "b", 1, &places)), None);
        assert_eq!(property(group.joined(1, 0, group.generation())), Some("GenerationsGrow"));
        assert_eq!(property(sync(&mut group, 1, "a", 1, &places)), Some("DoubleOwnership"));
    }

    #[test]
    fn what_must_be_given_up_is_owned_until_its_owner_says_that_it_is_not() {
        let mut group = group_of(GroupProtocol::Consumer);
        let places = BTreeSet::from([PLACE]);
        assert_eq!(property(hold(&mut group, 1, "a", 1, &places)), None);
        assert_eq!(property(hold(&mut group, 2, "b", 2, &places)), Some("DoubleOwnership"), "at any epoch");
        group.keeps(2, &BTreeSet::new());
        group.keeps(1, &BTreeSet::new());
        assert_eq!(property(hold(&mut group, 2, "b", 2, &places)), None);
        group.member_removed("b");
        assert_eq!(property(hold(&mut group, 1, "a", 3, &places)), None, "b was put out");
        assert_eq!(property(hold(&mut group, 2, "b", 4, &places)), Some("DoubleOwnership"), "b was let in again");
    }

    #[test]
    fn who_was_put_out_commits_nothing_unless_a_crash_has_undone_that() {
        let mut group = group_of(GroupProtocol::Consumer);
        let before = commit(&mut group, 1, 4, 1);
        group.member_removed("a");
        let after = commit(&mut group, 1, 5, 1);
        assert_eq!(property(group.commit_answered(before, CommitAnswer::Acknowledged)), None);
        assert_eq!(property(group.commit_answered(after, CommitAnswer::Acknowledged)), Some("FencedCommit"));
        group.coordinator_died();
        let later = commit(&mut group, 1, 6, 1);
        assert_eq!(property(group.commit_answered(later, CommitAnswer::Acknowledged)), None);
    }

    #[test]
    fn an_owner_that_a_crash_may_have_put_out_is_a_rival_again_once_it_is_answered() {
        let mut group = group_of(GroupProtocol::Consumer);
        let places = BTreeSet::from([PLACE]);
        assert_eq!(property(hold(&mut group, 1, "a", 1, &places)), None);
        assert_eq!(property(hold(&mut group, 2, "b", 2, &places)), Some("DoubleOwnership"));
        group.gave_up(2);
        group.coordinator_died();
        assert_eq!(property(hold(&mut group, 2, "b", 2, &places)), None, "the crash came before anybody heard of it");
        assert_eq!(property(hold(&mut group, 1, "a", 2, &places)), Some("DoubleOwnership"), "it was not put out");
    }

    #[test]
    fn an_owner_at_a_newer_epoch_refuses_only_commits_from_before_it_owned() {
        let mut group = group_of(GroupProtocol::Consumer);
        let places = BTreeSet::from([PLACE]);
        assert_eq!(property(hold(&mut group, 1, "a", 1, &places)), None);
        let lost = commit(&mut group, 1, 5, 1);
        assert_eq!(property(hold(&mut group, 1, "a", 2, &places)), None);
        let same = commit(&mut group, 1, 6, 2);
        assert_eq!(property(group.commit_answered(same, CommitAnswer::Acknowledged)), None);
        let asked = group.tick();
        assert_eq!(property(group.fetched(asked, PLACE, 5, &lost.to_string())), None, "it may have come late");
        group.gave_up(1);
        assert_eq!(property(hold(&mut group, 2, "b", 3, &places)), None);
        let other = commit(&mut group, 2, 7, 3);
        assert_eq!(property(group.commit_answered(other, CommitAnswer::Acknowledged)), None);
        let asked = group.tick();
        assert_eq!(property(group.fetched(asked, PLACE, 5, &lost.to_string())), Some("CommitRegression"));
    }

    #[test]
    fn who_was_heard_of_is_not_put_out_for_its_silence() {
        let mut group = group();
        let at = |ms: u64| SimTime(ms * 1_000_000);
        assert_eq!(property(group.silent("a", at(5))), None, "nobody has heard of it");
        group.heard_of("a", at(100));
        assert_eq!(property(group.silent("a", at(500))), Some("MemberKept"));
        assert_eq!(property(group.silent("a", at(1100))), None, "its session is over");
        group.heard_of("a", at(1200));
        group.coordinator_died();
        assert_eq!(property(group.silent("a", at(1300))), None, "the next coordinator has not heard of it");
    }

    #[test]
    fn what_was_passed_or_acknowledged_must_have_been_processed() {
        let mut group = group();
        group.delivered(PLACE, 0, 2);
        assert_eq!(property(group.judge(PLACE, 1, true)), None);
        assert_eq!(property(group.judge(PLACE, 2, false)), None, "nobody was promised that it is there");
        assert_eq!(property(group.judge(PLACE, 2, true)), Some("AtLeastOnce"));
        let commit = commit(&mut group, 1, 3, 1);
        assert_eq!(property(group.commit_answered(commit, CommitAnswer::Acknowledged)), None);
        assert_eq!(property(group.judge(PLACE, 2, false)), Some("AtLeastOnce"));
    }
}
