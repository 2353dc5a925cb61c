//! Checks the Raft state of the metadata quorum's members. That they apply the same decisions is checked on their
//! images.
//!
//! Properties:
//! * **ElectionSafety**: a term has one leader at most.
//! * **RaftLogMatching**: entries with the same index and term are equal in every log, and so are all before them.
//! * **StateMachineSafety**: all members, in all incarnations, commit the same entry at an index.
//! * **CommittedOnQuorum**: an entry that a leader commits is durable on a majority of the voters.
//! * **RaftLeaderCompleteness**: a new leader has every committed entry.
//! * **CommitsOwnTerm**: a leader commits entries of earlier terms only with one of its own (figure 8 of the Raft
//!   paper).
//! * **RaftAppendOnly**: a member that has an entry of its current term loses no entry in that term.
//! * **LeadsDurably**: no member has an entry of a term that its leader has not persisted, and could lead again.
//! * **MonotonicTerm**, **MonotonicVote**: a member's term never decreases, and it votes once per term. This holds
//!   within an incarnation, and across restarts once others may have seen the term or vote.
//! * **MonotonicCommit**, **MonotonicApplied**: within an incarnation, the commit index and the applied index never
//!   decrease.
//!
//! Deliberately absent: that only committed entries are applied, which the core asserts.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::ops::Bound;

use highwater_core::controller::quorum::{EntryView, Quorum, QuorumView, Role};
use highwater_core::ids::RaftId;
use xxhash_rust::xxh3::xxh3_64;

use super::Violation;

/// Every entry that was ever in a log, and what was seen of every member.
#[derive(Debug, Default)]
pub struct QuorumHistory {
    /// Which broker has led in each term.
    leaders: BTreeMap<u64, usize>,
    /// By index and term: the term of the entry before it, and a hash.
    entries: BTreeMap<(u64, u64), (u64, u64)>,
    /// The term of each entry that is committed.
    committed: BTreeMap<u64, u64>,
    members: BTreeMap<RaftId, Member>,
}

/// A member, when it was looked at last.
#[derive(Debug)]
struct Member {
    incarnation: u64,
    view: QuorumView,
    /// The term and vote that other members may have seen.
    promised: Ballot,
    voters: [Vec<RaftId>; 2],
    /// The index up to which its log is durable.
    durable: u64,
    /// The term of each entry of its log.
    terms: BTreeMap<u64, u64>,
}

/// A term, and the member's vote in it.
type Ballot = (u64, Option<RaftId>);

type Failure = (&'static str, String);

impl QuorumHistory {
    /// Checks the changes in the Raft state of a broker's incarnation.
    ///
    /// # Errors
    /// The first violated property.
    pub fn look(&mut self, broker: usize, incarnation: u64, quorum: &Quorum) -> Result<(), Violation> {
        let Some(view) = quorum.look() else { return Ok(()) };
        let before = self.members.get(&view.id);
        let same_process = before.filter(|before| before.incarnation == incarnation);
        if same_process.is_some_and(|before| before.view == view) {
            return Ok(());
        }
        let kept = before.map_or(Ok(()), |before| keeps_promises(before.promised, &view));
        let kept = kept.and_then(|()| same_process.map_or(Ok(()), |before| goes_on(&before.view, &view)));
        // What is committed does not change: the logs are compared from there on.
        let from = same_process.map_or(0, |before| before.view.commit.min(view.commit));
        let kept =
            kept.and_then(|()| same_process.map_or(Ok(()), |before| commits_own_term(&before.view, &view, quorum)));
        let compared = kept.and_then(|()| self.take_leadership(broker, &view));
        let compared =
            compared.and_then(|()| self.take_entries((incarnation, &view), quorum.entries_after(from), from));
        let compared = compared.and_then(|()| self.take_commits(view.id, from, quorum.voter_ids()));
        compared.map_err(|(property, what)| Violation { property, witness: format!("broker {}: {what}", broker + 1) })
    }

    /// A leader whose term is not durable must be unknown to others: a sole voter may lose the record of its own term.
    fn take_leadership(&mut self, broker: usize, view: &QuorumView) -> Result<(), Failure> {
        let term = view.last.1;
        let may_forget = |leader: &Member| {
            let has_durable_entry =
                leader.view.start.1 == term || leader.terms.range(..=leader.durable).any(|(_, of)| *of == term);
            leader.view.id != view.id
                && leader.view.role == Role::Leader
                && leader.view.term == term
                && !has_durable_entry
        };
        if !self.leaders.contains_key(&term) && self.members.values().any(may_forget) {
            return Err((
                "LeadsDurably",
                format!("it has an entry of term {term}, which the leader has not persisted"),
            ));
        }
        if view.role != Role::Leader || !view.is_term_durable {
            return Ok(());
        }
        let first = *self.leaders.entry(view.term).or_insert(broker);
        match first == broker {
            true => Ok(()),
            false => Err(("ElectionSafety", format!("broker {} was also leader in term {}", first + 1, view.term))),
        }
    }

    /// Compares the entries behind `from` with those of the same term that others have.
    fn take_entries<'a>(
        &mut self,
        (incarnation, view): (u64, &QuorumView),
        entries: impl Iterator<Item = EntryView<'a>>,
        from: u64,
    ) -> Result<(), Failure> {
        let member = self.members.entry(view.id).or_insert_with(|| Member::new(incarnation, view.clone()));
        // A new process underestimates what its predecessor made durable.
        member.durable = view.durable.max(member.durable.min(view.last.0));
        (member.incarnation, member.view) = (incarnation, view.clone());
        if view.is_term_durable {
            member.promised = (view.term, view.vote);
        }
        member.terms.split_off(&(from + 1));
        for EntryView { index, term, data } in entries {
            let before = if index == view.start.0 + 1 {
                view.start.1
            } else {
                member.terms.get(&(index - 1)).copied().unwrap_or(0)
            };
            member.terms.insert(index, term);
            // A sole voter may lead a term twice, as long as no other member saw the first time.
            if !view.is_term_durable && index > view.commit {
                continue;
            }
            let entry = (before, xxh3_64(data));
            let known = *self.entries.entry((index, term)).or_insert(entry);
            if known != entry {
                return Err((
                    "RaftLogMatching",
                    format!("its entry at index {index} of term {term} differs from that of other members"),
                ));
            }
        }
        Ok(())
    }

    /// Compares the entries committed after `from` with those of other members, and checks that a leader has them all.
    fn take_commits(&mut self, id: RaftId, from: u64, voters: [Vec<RaftId>; 2]) -> Result<(), Failure> {
        let member = self.members.get_mut(&id).expect("the member was recorded before");
        let voters_before = std::mem::replace(&mut member.voters, voters);
        let member = &self.members[&id];
        let newest = self.committed.last_key_value().map(|(index, term)| (*index, *term));
        // A stale leader lacks what others have committed since.
        let lacking = newest.filter(|newest| newest.1 <= member.view.term && !member.has(*newest));
        if member.view.role == Role::Leader && lacking.is_some() {
            return Err((
                "RaftLeaderCompleteness",
                format!("it is leader in term {} without the committed entry {newest:?}", member.view.term),
            ));
        }
        for (index, term) in member.terms.range((Bound::Excluded(from), Bound::Included(member.view.commit.max(from))))
        {
            let known = *self.committed.entry(*index).or_insert(*term);
            if known != *term {
                return Err((
                    "StateMachineSafety",
                    format!(
                        "the committed entry at index {index} has term {term} here and term {known} on other members"
                    ),
                ));
            }
        }
        // The bootstrap snapshot was never replicated.
        let commit = member.terms.get(&member.view.commit).map(|term| (member.view.commit, *term));
        let Some(commit) = commit.filter(|_| member.view.role == Role::Leader) else { return Ok(()) };
        let is_news = newest.is_none_or(|newest| newest.0 < commit.0);
        if is_news && ![&voters_before, &member.voters].into_iter().any(|voters| self.is_on_quorum(voters, commit)) {
            return Err(("CommittedOnQuorum", format!("{commit:?} is committed, but is not durable on a majority")));
        }
        Ok(())
    }

    /// Whether majorities of the voters have an entry for good.
    fn is_on_quorum(&self, voters: &[Vec<RaftId>; 2], entry: (u64, u64)) -> bool {
        let keeps = |id: &&RaftId| self.members.get(id).is_some_and(|member| member.keeps(entry));
        let is_known = !voters[0].is_empty();
        is_known
            && voters.iter().all(|voters| voters.is_empty() || voters.iter().filter(keeps).count() * 2 > voters.len())
    }
}

/// Checks that a member has kept its term and vote.
fn keeps_promises((term, vote): Ballot, now: &QuorumView) -> Result<(), Failure> {
    let failure = |property| Err((property, format!("it was in term {term} and voted for {vote:?}: {now:?}")));
    match (now.term.cmp(&term), vote) {
        (Ordering::Less, _) => failure("MonotonicTerm"),
        (Ordering::Equal, Some(_)) if now.vote != vote => failure("MonotonicVote"),
        (Ordering::Equal | Ordering::Greater, _) => Ok(()),
    }
}

/// Checks that a member's state may follow from its earlier state in the same incarnation.
fn goes_on(before: &QuorumView, now: &QuorumView) -> Result<(), Failure> {
    let failure = |property, what: &str| Err((property, format!("its {what}: {before:?} becomes {now:?}")));
    keeps_promises((before.term, before.vote), now)?;
    if before.last.1 == now.term && now.last.0 < before.last.0 {
        return failure("RaftAppendOnly", "log was truncated");
    }
    if now.commit < before.commit {
        return failure("MonotonicCommit", "commit index decreased");
    }
    if now.applied < before.applied {
        return failure("MonotonicApplied", "applied index decreased");
    }
    Ok(())
}

fn commits_own_term(before: &QuorumView, now: &QuorumView, quorum: &Quorum) -> Result<(), Failure> {
    if before.role != Role::Leader || before.term != now.term || before.commit == now.commit {
        return Ok(());
    }
    match quorum.entries_after(now.commit - 1).next().filter(|entry| entry.term < now.term) {
        Some(EntryView { index, term, .. }) => Err((
            "CommitsOwnTerm",
            format!("it is leader in term {} and commits up to index {index}, which is of term {term}", now.term),
        )),
        None => Ok(()),
    }
}

impl Member {
    fn new(incarnation: u64, view: QuorumView) -> Self {
        Self {
            incarnation,
            view,
            promised: (0, None),
            voters: [Vec::new(), Vec::new()],
            durable: 0,
            terms: BTreeMap::new(),
        }
    }

    /// Whether an entry is in its log, or under its snapshot.
    fn has(&self, (index, term): (u64, u64)) -> bool {
        index <= self.view.start.0 || self.terms.get(&index) == Some(&term)
    }

    /// Whether it has an entry even when power is lost.
    fn keeps(&self, entry: (u64, u64)) -> bool {
        self.durable >= entry.0 && self.has(entry)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A member whose log has entries of these terms, all of them durable.
    fn view(id: u64, role: Role, terms: &[u64], commit: u64) -> QuorumView {
        let last = (terms.len() as u64, *terms.last().unwrap());
        let (start, id) = ((0, 0), RaftId(id));
        let (vote, applied, durable) = (None, commit, last.0);
        QuorumView { id, role, term: last.1, vote, is_term_durable: true, start, last, commit, applied, durable }
    }

    /// Feeds member states to a quorum of three in turn; returns the property that the last one violates.
    fn broken_by(views: &[(QuorumView, &[u64])]) -> Option<&'static str> {
        let mut history = QuorumHistory::default();
        let mut last = None;
        for (view, terms) in views {
            let entries = (1..).zip(*terms).map(|(index, term)| EntryView { index, term: *term, data: b"e" });
            let voters = [vec![RaftId(1), RaftId(2), RaftId(3)], Vec::new()];
            let compared = history.take_entries((1, view), entries, 0);
            last = compared.and_then(|()| history.take_commits(view.id, 0, voters)).err();
        }
        last.map(|(property, _)| property)
    }

    #[test]
    fn two_leaders_of_one_term_are_told_from_one_that_leads_twice() {
        let mut history = QuorumHistory::default();
        let mut lead = |broker, role, is_term_durable| {
            let view = QuorumView { is_term_durable, ..view(1, role, &[3], 0) };
            history.take_leadership(broker, &view).err().map(|(property, _)| property)
        };
        assert_eq!(lead(2, Role::Leader, false), None);
        assert_eq!(lead(0, Role::Leader, true), None);
        assert_eq!(lead(0, Role::Leader, true), None);
        assert_eq!(lead(1, Role::Follower, true), None);
        assert_eq!(lead(1, Role::Leader, true), Some("ElectionSafety"));
    }

    #[test]
    fn what_is_committed_is_durable_on_a_majority() {
        let leads = |commit| (view(1, Role::Leader, &[1, 1], commit), &[1, 1][..]);
        let follows = (view(2, Role::Follower, &[1], 0), &[1][..]);
        assert_eq!(broken_by(&[follows.clone(), leads(1)]), None);
        assert_eq!(broken_by(&[follows, leads(2)]), Some("CommittedOnQuorum"));
    }

    #[test]
    fn a_new_leader_has_what_was_committed_and_others_agree_with_it() {
        let follows = (view(2, Role::Follower, &[1, 1], 0), &[1, 1][..]);
        let leads = (view(1, Role::Leader, &[1, 1], 2), &[1, 1][..]);
        let lacks = (view(3, Role::Leader, &[1, 2], 0), &[1, 2][..]);
        let differs = (view(3, Role::Follower, &[1, 2], 2), &[1, 2][..]);
        let committed = [follows, leads.clone()];
        let and = |last| committed.iter().cloned().chain([last]).collect::<Vec<_>>();
        let deposed = (view(3, Role::Leader, &[1], 0), &[1][..]);
        let newer =
            [(view(2, Role::Follower, &[1, 2], 0), &[1, 2][..]), (view(1, Role::Leader, &[1, 2], 2), &[1, 2][..])];
        assert_eq!(broken_by(&newer.into_iter().chain([deposed]).collect::<Vec<_>>()), None);
        assert_eq!(broken_by(&and(leads)), None);
        assert_eq!(broken_by(&and(lacks)), Some("RaftLeaderCompleteness"));
        assert_eq!(broken_by(&and(differs)), Some("StateMachineSafety"));
    }

    #[test]
    fn one_term_and_index_is_one_entry_with_one_past() {
        let first = (view(1, Role::Follower, &[1, 2], 0), &[1, 2][..]);
        let other_past = (view(2, Role::Follower, &[2, 2], 0), &[2, 2][..]);
        assert_eq!(broken_by(&[first, other_past]), Some("RaftLogMatching"));
    }

    #[test]
    fn a_vote_is_kept_in_its_term() {
        let voted = |vote| QuorumView { vote, ..view(1, Role::Follower, &[2], 0) };
        let property = |promised, now| keeps_promises(promised, &voted(now)).err().map(|(property, _)| property);
        assert_eq!(property((2, None), Some(RaftId(3))), None);
        assert_eq!(property((1, Some(RaftId(2))), Some(RaftId(3))), None);
        assert_eq!(property((2, Some(RaftId(2))), Some(RaftId(3))), Some("MonotonicVote"));
        assert_eq!(property((2, Some(RaftId(2))), None), Some("MonotonicVote"));
        assert_eq!(property((3, None), None), Some("MonotonicTerm"));
    }
}
