//! The [planted bugs](highwater_base::planted) of Raft itself. The library's state is public, so no fork is needed:
//! each bug changes that state as a faulty library would.

use highwater_base::planted::{self, Bug};
use raft::eraftpb::{Message, MessageType};
use raft::{Raft, StateRole};

use super::store::Store;

/// Accepts duplicate entries or an old snapshot, and drops all later entries.
pub(super) fn maybe_take_again(raft: &mut Raft<Store>, message: &Message) {
    if message.term != raft.term {
        return;
    }

    let log = &mut raft.r.raft_log;
    if let Some(last) = message.entries.last()
        && (log.committed + 1..log.last_index()).contains(&last.index)
        && log.match_term(last.index, last.term)
        && log.last_term() == message.term
        && planted::is(Bug::DuplicateAppendTruncates)
    {
        log.append(std::slice::from_ref(last));
        log.persisted = log.persisted.min(last.index - 1);
    }

    let index = message.get_snapshot().get_metadata().index;
    if message.get_msg_type() == MessageType::MsgSnapshot
        && index < log.committed
        && planted::is(Bug::OldSnapshotInstalled)
    {
        log.committed = index;
        log.restore(message.get_snapshot().clone());
    }
}

/// Commits by counting replicas in cases where Raft does not.
pub(super) fn maybe_commit_early(raft: &mut Raft<Store>) {
    if raft.state != StateRole::Leader {
        return;
    }
    let (on_quorum, _) = raft.mut_prs().maximal_committed_index();
    if on_quorum > raft.raft_log.committed && planted::is(Bug::OlderTermCounted) {
        raft.raft_log.commit_to(on_quorum);
    }
    let voters = raft.prs().iter().filter(|(id, _)| raft.prs().conf().voters().contains(**id));
    let mut matched: Vec<u64> = voters.map(|(_, progress)| progress.matched).collect();
    matched.sort_unstable();
    if let Some(&on_one_less) = matched.get(matched.len().div_ceil(2))
        && on_one_less > raft.raft_log.committed
        && planted::is(Bug::QuorumOffByOne)
    {
        raft.r.raft_log.maybe_commit(on_one_less, raft.r.term);
    }
}
