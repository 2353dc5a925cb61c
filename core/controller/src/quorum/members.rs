//! Quorum membership, and changes to it.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use highwater_base::ids::{BrokerId, RaftId};
use highwater_base::limits::QUORUM_MEMBERS_MAX;
use highwater_metadata::record::Id;
use prost::Message as _;
use raft::eraftpb::{ConfChangeTransition, ConfChangeType};

use super::wire::{Change, ChangeContext, Configuration, SingleChange};

/// A member of the quorum, and where it can be reached.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Member {
    /// The member's [`RaftId`].
    #[prost(uint64, tag = "1")]
    pub raft_id: u64,
    /// Its `node.id`.
    #[prost(int32, tag = "2")]
    pub node_id: i32,
    /// Its data directory.
    #[prost(message, required, tag = "3")]
    pub directory_id: Id,
    /// The host of its internal listener.
    #[prost(string, tag = "4")]
    pub host: String,
    /// The port of its internal listener.
    #[prost(uint32, tag = "5")]
    pub port: u32,
    /// Whether the node lacks the controller role, and so never becomes a voter.
    #[prost(bool, tag = "6")]
    pub never_votes: bool,
    /// Whether an operator removed it from the voters. It is then promoted only on request.
    #[prost(bool, tag = "7")]
    pub is_dismissed: bool,
    /// Whether an operator made it a voter. Its rack then keeps its voters until the next automatic promotion.
    #[prost(bool, tag = "8")]
    pub is_appointed: bool,
    /// The `broker.rack` of a node that is only a controller, or else empty. A broker's is in its registration.
    #[prost(string, tag = "9")]
    pub rack: String,
}

impl Member {
    /// The member's id in the quorum.
    pub fn id(&self) -> RaftId {
        RaftId(self.raft_id)
    }

    /// The member's node id.
    pub fn broker(&self) -> BrokerId {
        BrokerId(self.node_id)
    }
}

/// A requested membership change. Several at once go through a joint configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemberChange {
    /// Adds a learner, or updates the address of an existing member.
    AddLearner(Member),
    /// Promotes a learner to voter.
    Promote(RaftId),
    /// Promotes a learner to a voter at an operator's request.
    Appoint(RaftId),
    /// Demotes a voter to a dismissed learner, which is not promoted automatically.
    Demote(RaftId),
    /// Demotes a voter to a learner that may be promoted automatically.
    Replace(RaftId),
    /// Removes a member.
    Remove(RaftId),
}

/// Why a membership change is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MemberChangeError {
    /// This member is not the leader.
    #[error("this member does not lead the quorum")]
    NotLeader,
    /// An earlier change is still in progress.
    #[error("another change of the quorum's members is in progress")]
    InProgress,
    /// The change would demote or remove the leader, which must transfer leadership first.
    #[error("the leader must transfer leadership before it stops being a voter")]
    Transferring,
    /// No voter would remain.
    #[error("the quorum needs at least one voter")]
    LastVoter,
    /// The node is not a member, or has the wrong role.
    #[error("member {0:?} is unknown, or has the wrong role for this change")]
    Mismatch(RaftId),
    /// A learner that has acknowledged nothing cannot help to form a majority, and never could if it lost its id.
    #[error("member {0:?} has not caught up")]
    NotCaughtUp(RaftId),
    /// There are too many members.
    #[error("a quorum may have at most {QUORUM_MEMBERS_MAX} members")]
    TooMany,
    /// The log does not accept proposals at the moment.
    #[error("the log cannot be written now")]
    Busy,
}

/// The current configuration, and the details of its members.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Members {
    pub(super) configuration: Configuration,
    known: BTreeMap<RaftId, Member>,
}

impl Members {
    pub(super) fn new(configuration: Configuration, members: impl IntoIterator<Item = Member>) -> Self {
        let mut new = Self::default();
        new.replace(configuration, members);
        new
    }

    /// Replaces the configuration. `members` are new or have changed.
    pub(super) fn replace(&mut self, configuration: Configuration, members: impl IntoIterator<Item = Member>) {
        self.known.extend(members.into_iter().map(|member| (member.id(), member)));
        let ids: BTreeSet<_> = configuration.ids().collect();
        self.known.retain(|id, _| ids.contains(id));
        self.configuration = configuration;
    }

    /// All members, by id.
    pub fn iter(&self) -> impl Iterator<Item = &Member> {
        self.known.values()
    }

    /// A member by its id.
    pub fn member(&self, id: RaftId) -> Option<&Member> {
        self.known.get(&id)
    }

    /// The members with this node id: one, unless the node lost its directory and rejoined under another Raft id.
    pub fn of_broker(&self, broker: BrokerId) -> impl Iterator<Item = &Member> {
        self.known.values().filter(move |member| member.broker() == broker)
    }

    /// Whether a member is a voter, including the outgoing voters of a joint configuration.
    pub fn is_voter(&self, id: RaftId) -> bool {
        self.configuration.voters.contains(&id.0) || self.configuration.voters_outgoing.contains(&id.0)
    }

    /// The voters.
    pub fn voters(&self) -> impl Iterator<Item = &Member> {
        self.known.values().filter(|member| self.is_voter(member.id()))
    }

    /// The learners.
    pub fn learners(&self) -> impl Iterator<Item = &Member> {
        self.known.values().filter(|member| !self.is_voter(member.id()))
    }

    /// Whether the configuration is a joint one.
    pub fn is_joint(&self) -> bool {
        !self.configuration.voters_outgoing.is_empty()
    }

    /// Whether `id` is the only member.
    pub(super) fn is_alone(&self, id: RaftId) -> bool {
        self.is_sole_voter(id) && self.configuration.learners.is_empty()
    }

    /// Whether `id` is the only voter.
    pub(super) fn is_sole_voter(&self, id: RaftId) -> bool {
        self.configuration.voters == [id.0] && !self.is_joint()
    }

    /// Encodes the requested changes as the data of a Raft configuration entry.
    pub(super) fn plan(&self, own: RaftId, requested: &[MemberChange]) -> Result<Bytes, MemberChangeError> {
        let mut voters: BTreeSet<u64> = self.configuration.voters.iter().copied().collect();
        let mut ids: BTreeSet<RaftId> = self.known.keys().copied().collect();
        let mut changes = Vec::new();
        let mut members = Vec::new();
        for request in requested {
            let (kind, id) = self.check_change(request)?;
            changes.push(SingleChange { kind: kind as i32, raft_id: id.0 });
            match request {
                MemberChange::AddLearner(member) => {
                    // Updating a voter's address must not demote it.
                    if let Some(change) = changes.last_mut().filter(|_| self.is_voter(id)) {
                        change.kind = ConfChangeType::AddNode as i32;
                    }
                    members.push(member.clone());
                    ids.insert(id);
                }
                MemberChange::Promote(id) | MemberChange::Appoint(id) => {
                    voters.insert(id.0);
                    members.extend(self.flagged(*id, request));
                }
                MemberChange::Demote(id) => {
                    voters.remove(&id.0);
                    members.extend(self.flagged(*id, request));
                }
                MemberChange::Replace(id) => {
                    voters.remove(&id.0);
                }
                MemberChange::Remove(id) => {
                    voters.remove(&id.0);
                    ids.remove(id);
                }
            }
        }
        if voters.is_empty() || changes.is_empty() {
            return Err(MemberChangeError::LastVoter);
        }
        if ids.len() > QUORUM_MEMBERS_MAX {
            return Err(MemberChangeError::TooMany);
        }
        if self.is_voter(own) && !voters.contains(&own.0) {
            return Err(MemberChangeError::Transferring);
        }

        // The voters are then no longer those that an operator has chosen.
        if requested.iter().any(|request| matches!(request, MemberChange::Promote(_))) {
            let appointed = self.voters().filter(|voter| voter.is_appointed);
            members.extend(appointed.map(|voter| Member { is_appointed: false, ..voter.clone() }));
        }
        let context = ChangeContext { members }.encode_to_vec().into();
        let transition = ConfChangeTransition::Auto as i32;
        Ok(Change { transition, changes, context }.encode_to_vec().into())
    }

    /// The updated member, if a change of its role changes its flags.
    fn flagged(&self, id: RaftId, change: &MemberChange) -> Option<Member> {
        let before = self.member(id)?;
        let after = Member {
            is_dismissed: matches!(change, MemberChange::Demote(_)),
            is_appointed: matches!(change, MemberChange::Appoint(_)),
            ..before.clone()
        };
        (after != *before).then_some(after)
    }

    fn check_change(&self, request: &MemberChange) -> Result<(ConfChangeType, RaftId), MemberChangeError> {
        let (kind, id, fits) = match request {
            MemberChange::AddLearner(member) => (ConfChangeType::AddLearnerNode, member.id(), member.raft_id != 0),
            MemberChange::Promote(id) | MemberChange::Appoint(id) => {
                (ConfChangeType::AddNode, *id, self.known.contains_key(id) && !self.is_voter(*id))
            }
            MemberChange::Demote(id) | MemberChange::Replace(id) => {
                (ConfChangeType::AddLearnerNode, *id, self.is_voter(*id))
            }
            MemberChange::Remove(id) => (ConfChangeType::RemoveNode, *id, self.known.contains_key(id)),
        };
        if fits { Ok((kind, id)) } else { Err(MemberChangeError::Mismatch(id)) }
    }
}

impl Configuration {
    /// The ids of all members.
    pub fn ids(&self) -> impl Iterator<Item = RaftId> {
        let all = self.voters.iter().chain(&self.learners).chain(&self.voters_outgoing).chain(&self.learners_next);
        all.copied().map(RaftId)
    }

    /// Whether the configuration is valid. The library panics on an invalid one.
    pub fn is_sound(&self) -> bool {
        let set = |ids: &[u64]| ids.iter().copied().collect::<BTreeSet<_>>();
        let lists = [&self.voters, &self.learners, &self.voters_outgoing, &self.learners_next];
        let are_sets = lists.iter().all(|ids| set(ids).len() == ids.len() && !ids.contains(&0));
        let voters = set(&self.voters);
        let learners = set(&self.learners);
        let outgoing = set(&self.voters_outgoing);
        let next = set(&self.learners_next);
        are_sets
            && !voters.is_empty()
            && voters.is_disjoint(&learners)
            && outgoing.is_disjoint(&learners)
            && next.is_subset(&outgoing)
            && next.is_disjoint(&voters)
            && next.is_disjoint(&learners)
            && !(self.auto_leave && outgoing.is_empty())
            && self.ids().collect::<BTreeSet<_>>().len() <= QUORUM_MEMBERS_MAX
    }
}
