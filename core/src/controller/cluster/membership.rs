//! How nodes become members of the quorum, and members voters.
//!
//! A node that was given addresses asks there until it is a member. It follows without a vote at first; the leader gives
//! votes to members that have caught up, as many as `controller.quorum.voter.count` wishes, and never so that an even
//! number votes: two voters would fail more often than one. Whose vote was taken away gets none by itself.
//!
//! A voter of which nothing comes for `controller.quorum.voter.silence.max.ms` gives its vote to a learner. Where there is none,
//! voters that are gone cease to vote as long as three are left and an odd number: else each that goes brings the others
//! closer to a standstill, however long ago the one before it went.
//!
//! A node that has lost its log is another member than before, and takes the place of the one that it was. It has to name
//! that one, as the leader has told it. A request of an earlier start that comes late cannot name who came after it.
//!
//! A node that nobody gave an address learns one from whoever calls it.

use std::time::Duration;

use highwater_wire::{ErrorCode, JoinQuorumRequest, JoinQuorumResponse};

use crate::client::Address;
use crate::controller::quorum::{Member, MemberChange, Quorum};
use crate::ids::{BrokerId, RaftId};
use crate::metadata::Image;
use crate::metadata::record::Id;
use crate::peer::Peer;
use crate::planted::{self, Bug};
use crate::time::Instant;

/// How often a node asks to be let in.
const RETRY: Duration = Duration::from_millis(500);

/// How soon it asks on if the leader that it was told of does not decide: one that has just been elected syncs its first
/// entry before that.
const RETRY_SOON: Duration = Duration::from_millis(10);

/// So many vote at least after votes were taken from voters that are silent: one more of them may go.
const VOTERS_LEFT_MIN: usize = 3;

/// What a node says of the member whose place it takes if its version knows nothing of that.
const UNSAID: i64 = -1;

/// A node that wants to be a member.
#[derive(Debug)]
pub struct Joining {
    request: JoinQuorumRequest,
    /// Who leads, as far as was told.
    whom: Option<Peer>,
    next_at: Instant,
    is_waiting: bool,
    /// How long its id may be taken: by what it was itself, before it was started without its disk.
    patience: Duration,
    /// Which controller says that it is, and since when. The next one gives everybody a fresh session.
    taken: Option<(i32, Instant)>,
    asked_at: Instant,
}

impl Joining {
    /// A node that asks at once. It does not give up before its id has been taken for longer than `patience`.
    pub fn new(request: JoinQuorumRequest, patience: Duration, now: Instant) -> Self {
        Self { request, whom: None, next_at: now, is_waiting: false, patience, taken: None, asked_at: now }
    }

    /// Whom to ask now, and what: who leads, or else `anyone`. `founder` is that of the cluster whose log the node has.
    pub fn next(
        &mut self,
        now: Instant,
        anyone: Option<Peer>,
        founder: Option<RaftId>,
    ) -> Option<(Peer, JoinQuorumRequest)> {
        if self.is_waiting || self.next_at > now {
            return None;
        }
        let whom = self.whom.or(anyone)?;
        self.is_waiting = true;
        (self.asked_at, self.next_at) = (now, now + RETRY);
        let founder_raft_id = founder.map_or(0, |founder| founder.0 as i64);
        Some((whom, JoinQuorumRequest { founder_raft_id, ..self.request.clone() }))
    }

    /// When [`next`](Self::next) may have something.
    pub fn poll_timeout(&self, anyone: Option<Peer>) -> Option<Instant> {
        (!self.is_waiting && self.whom.or(anyone).is_some()).then_some(self.next_at)
    }

    /// Takes an answer, or its loss.
    ///
    /// # Errors
    /// The cluster does not want this node.
    pub fn handle_answer(&mut self, now: Instant, response: Option<&JoinQuorumResponse>) -> Result<Hint, String> {
        self.is_waiting = false;
        let asked_leader = self.whom.take().is_some();
        let Some(response) = response else { return Ok(Hint::None) };
        // Others may follow what this node was before it lost its disk.
        let leader = leader_of(response).filter(|(leader, _)| leader.0 != self.request.node_id);
        let code = ErrorCode::try_from(response.error_code).unwrap_or(ErrorCode::UnknownServerError);
        let is_taken = code == ErrorCode::DuplicateBrokerRegistration;
        let by_same = self.taken.filter(|(controller, _)| *controller == response.leader_id);
        self.taken = by_same.or(Some((response.leader_id, now))).filter(|_| is_taken);
        // An answer that was long on its way speaks of the time of its question.
        let is_over = self.taken.is_some_and(|(_, since)| self.asked_at > since + self.patience);
        match code {
            ErrorCode::DuplicateVoter if self.request.replaced_raft_id != response.member_raft_id => {
                self.request.replaced_raft_id = response.member_raft_id;
                self.whom = leader.as_ref().map(|(broker, _)| Peer::Broker(*broker));
                self.next_at = now;
            }
            ErrorCode::InconsistentClusterId => return Err(response.error_message.clone().unwrap_or_default()),
            ErrorCode::DuplicateBrokerRegistration if is_over => {
                return Err(response.error_message.clone().unwrap_or_default());
            }
            ErrorCode::NotController => match &leader {
                Some((broker, _)) => {
                    self.whom = Some(Peer::Broker(*broker));
                    self.next_at = if asked_leader { now + RETRY_SOON } else { now };
                }
                None => return Ok(Hint::Elsewhere),
            },
            _ => {}
        }
        Ok(leader.map_or(Hint::None, |(broker, address)| Hint::Leader(broker, address)))
    }
}

/// What an answer to a node that wants to be a member says beyond that.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Hint {
    /// Nothing.
    None,
    /// Who leads.
    Leader(BrokerId, Address),
    /// Whoever has answered knows nothing, and may never.
    Elsewhere,
}

fn leader_of(response: &JoinQuorumResponse) -> Option<(BrokerId, Address)> {
    let port = u16::try_from(response.leader_port).ok()?;
    let address = Address { host: response.leader_host.clone(), port };
    (response.leader_id >= 0 && port > 0).then_some((BrokerId(response.leader_id), address))
}

/// What the leader does about a node that wants to be a member, and what it answers; `is_heard_of` tells of members. The
/// node asks again until it is a member, so a wish may come to nothing.
pub fn decide_join(
    quorum: &Quorum,
    image: &Image,
    request: &JoinQuorumRequest,
    is_heard_of: impl Fn(RaftId) -> bool,
) -> (JoinQuorumResponse, Vec<MemberChange>) {
    let refuse = |code: ErrorCode, message: String| JoinQuorumResponse {
        error_code: code.code(),
        error_message: Some(message),
        ..Default::default()
    };
    if image.cluster_id().is_empty() {
        // It is being founded.
        return (refuse(ErrorCode::NotController, "there is no cluster yet".into()), Vec::new());
    }
    if request.cluster_id != image.cluster_id() {
        let message = format!("this is cluster {}, not {}", image.cluster_id(), request.cluster_id);
        return (refuse(ErrorCode::InconsistentClusterId, message), Vec::new());
    }
    let founder = image.founder().map_or(0, |founder| founder.0 as i64);
    if request.founder_raft_id != 0 && request.founder_raft_id != founder {
        let message = format!(
            "its metadata are those of another cluster with the id {}; move its data directory away, so that it joins this one",
            request.cluster_id
        );
        return (refuse(ErrorCode::InconsistentClusterId, message), Vec::new());
    }
    let broker = BrokerId(request.node_id);
    let member = Member {
        raft_id: request.raft_id as u64,
        node_id: request.node_id,
        directory_id: Id::new(request.directory_id.0),
        host: request.host.clone(),
        port: u32::try_from(request.port).unwrap_or_default(),
        never_votes: !request.is_controller,
        is_dismissed: quorum.members().of_broker(broker).any(|earlier| earlier.is_dismissed),
    };
    let earlier: Vec<&Member> = quorum.members().of_broker(broker).filter(|it| it.id() != member.id()).collect();
    let says_whom = request.replaced_raft_id != UNSAID && (earlier.is_empty() || !planted::is(Bug::LateJoinTakesPlace));
    let unnamed = earlier.iter().find(|earlier| earlier.raft_id != request.replaced_raft_id as u64);
    if let Some(unnamed) = unnamed.filter(|_| says_whom) {
        let error_code = ErrorCode::DuplicateVoter.code();
        let member_raft_id = unnamed.raft_id as i64;
        return (JoinQuorumResponse { error_code, member_raft_id, ..Default::default() }, Vec::new());
    }
    // A directory has one process at a time: who comes with the same one is no rival.
    let is_elsewhere = |directory: u128| !says_whom || directory != request.directory_id.0;
    let is_running = image.broker(broker).is_some_and(|it| !it.is_fenced && is_elsewhere(it.directory_id))
        || says_whom && earlier.iter().any(|it| is_heard_of(it.id()) && is_elsewhere(it.directory_id.bits()));
    if !earlier.is_empty() && is_running {
        let message = format!("node.id {broker} is running already; give this node another one, or stop the other");
        return (refuse(ErrorCode::DuplicateBrokerRegistration, message), Vec::new());
    }
    if quorum.members().member(member.id()) == Some(&member) {
        return (JoinQuorumResponse::default(), Vec::new());
    }
    let mut changes: Vec<MemberChange> =
        earlier.into_iter().map(|earlier| MemberChange::Remove(earlier.id())).collect();
    changes.push(MemberChange::AddLearner(member));
    (JoinQuorumResponse::default(), changes)
}

/// The members that get a vote now, of those that are heard of, where so many are wished to vote; and the voters that lose
/// theirs because they are silent.
pub fn decide_votes(
    quorum: &Quorum,
    wished: usize,
    is_heard_of: impl Fn(RaftId) -> bool,
    is_silent: impl Fn(RaftId) -> bool,
) -> Vec<MemberChange> {
    let members = quorum.members();
    if quorum.is_changing_members() {
        return Vec::new();
    }
    let is_ready = |member: &&Member| {
        let may_vote = !member.never_votes && !member.is_dismissed;
        may_vote && is_heard_of(member.id()) && quorum.is_caught_up(member.id())
    };
    let ready: Vec<_> = members.learners().filter(is_ready).map(Member::id).collect();
    let is_gone = |id: &RaftId| is_silent(*id) && !planted::is(Bug::SilentVoterKept);
    let silent: Vec<_> = members.voters().map(Member::id).filter(is_gone).collect();
    let (given, taken) = votes_to_move(members.voters().count(), silent.len(), ready.len(), wished);
    let given = ready.into_iter().take(given).map(MemberChange::Promote);
    given.chain(silent.into_iter().take(taken).map(MemberChange::Relieve)).collect()
}

/// How many votes to give to members that are ready, and how many to take from voters that are silent.
fn votes_to_move(voters: usize, silent: usize, ready: usize, wished: usize) -> (usize, usize) {
    if silent == 0 {
        return (votes_to_give(voters, ready, wished), 0);
    }
    if ready > 0 {
        let moved = silent.min(ready);
        return (moved, moved);
    }
    let fewer = (VOTERS_LEFT_MIN..voters).filter(|left| !left.is_multiple_of(2) && voters - left <= silent);
    (0, fewer.min().map_or(0, |left| voters - left))
}

/// How many votes to give, so that the largest odd number votes that is not above what is wished.
fn votes_to_give(voters: usize, ready: usize, wished: usize) -> usize {
    let reachable = wished.min(voters + ready);
    let odd = if reachable.is_multiple_of(2) { reachable.saturating_sub(1) } else { reachable };
    odd.saturating_sub(voters)
}

#[cfg(test)]
mod tests {
    use super::*;

    const PATIENCE: Duration = Duration::from_secs(4);

    fn joining() -> Joining {
        Joining::new(JoinQuorumRequest::default(), PATIENCE, Instant::default())
    }

    fn answer(code: ErrorCode) -> JoinQuorumResponse {
        JoinQuorumResponse { error_code: code.code(), ..Default::default() }
    }

    /// A broker lost its disk and was started again at once: what it had been still counted as running, and the new start
    /// took that for another broker of its id.
    #[test]
    fn an_id_that_is_taken_may_be_the_nodes_own_for_a_while() {
        let (mut joining, taken) = (joining(), answer(ErrorCode::DuplicateBrokerRegistration));
        assert!(joining.handle_answer(Instant::default(), Some(&taken)).is_ok());
        assert!(joining.handle_answer(Instant::default() + PATIENCE, Some(&taken)).is_ok());
        let too_late = Instant::default() + PATIENCE + RETRY;
        joining.next(too_late, Some(Peer::Broker(BrokerId(1))), None).unwrap();
        assert!(joining.handle_answer(too_late, Some(&taken)).is_err());
        assert!(joining.handle_answer(too_late, Some(&answer(ErrorCode::None))).is_ok());
        assert!(joining.handle_answer(too_late, Some(&taken)).is_ok(), "somebody has taken it anew");
    }

    #[test]
    fn a_node_names_the_member_whose_place_it_takes_once_it_was_told() {
        let (mut joining, now) = (joining(), Instant::default());
        let anyone = Some(Peer::Anyone);
        joining.next(now, anyone, None);
        let told = JoinQuorumResponse { member_raft_id: 7, ..answer(ErrorCode::DuplicateVoter) };
        assert_eq!(joining.handle_answer(now, Some(&told)), Ok(Hint::None));
        assert_eq!(
            joining.next(now, anyone, None).map(|(_, request)| request.replaced_raft_id),
            Some(7),
            "it asks again at once"
        );
        assert_eq!(joining.handle_answer(now, Some(&told)), Ok(Hint::None));
        assert_eq!(joining.next(now, anyone, None), None, "and not again and again");
    }

    /// It asked a leader that was just elected three thousand times a second.
    #[test]
    fn a_leader_that_cannot_decide_yet_is_given_time() {
        let (mut joining, now) = (joining(), Instant::default());
        let undecided = JoinQuorumResponse {
            leader_id: joining.request.node_id + 1,
            leader_host: "b".into(),
            leader_port: 1,
            ..answer(ErrorCode::NotController)
        };
        let leader = Some(Peer::Broker(BrokerId(undecided.leader_id)));
        let mut asks = |at| {
            let whom = joining.next(at, Some(Peer::Anyone), None).map(|(whom, _)| whom);
            if whom.is_some() {
                joining.handle_answer(at, Some(&undecided)).unwrap();
            }
            whom
        };
        assert_eq!(asks(now), Some(Peer::Anyone));
        assert_eq!(asks(now), leader, "who leads is asked at once");
        assert_eq!(asks(now), None);
        assert_eq!(asks(now + RETRY_SOON), leader);
    }

    /// Two nodes that wanted to join asked each other without end. One that had lost its disk was told by those who followed
    /// what it had been that it led, and asked itself.
    #[test]
    fn a_node_that_is_told_of_nobody_but_itself_asks_elsewhere() {
        let mut joining = joining();
        let led_by = |node: i32| JoinQuorumResponse {
            leader_id: node,
            leader_host: "b".into(),
            leader_port: 1,
            ..answer(ErrorCode::NotController)
        };
        let own = joining.request.node_id;
        let address = Address { host: "b".into(), port: 1 };
        let mut told = |response| joining.handle_answer(Instant::default(), Some(&response)).unwrap();
        assert_eq!(told(led_by(own + 1)), Hint::Leader(BrokerId(own + 1), address));
        assert_eq!(told(led_by(own)), Hint::Elsewhere);
        assert_eq!(told(led_by(-1)), Hint::Elsewhere);
        assert_eq!(
            joining.next(Instant::default() + RETRY, Some(Peer::Anyone), None).map(|(whom, _)| whom),
            Some(Peer::Anyone)
        );
    }

    #[test]
    fn an_odd_number_votes_and_no_more_than_is_wished() {
        let check = |voters, ready, wished, expected| {
            assert_eq!(votes_to_give(voters, ready, wished), expected, "{voters} vote, {ready} could, of {wished}");
        };
        check(1, 1, 3, 0);
        check(1, 2, 3, 2);
        check(1, 4, 5, 4);
        check(1, 3, 5, 2);
        check(3, 1, 5, 0);
        check(3, 2, 5, 2);
        check(1, 6, 1, 0);
        check(2, 1, 3, 1);
        check(2, 0, 3, 0);
        check(4, 1, 5, 1);
        check(3, 2, 1, 0);
        check(5, 1, 3, 0);
    }

    #[test]
    fn who_is_gone_for_long_is_replaced_or_done_without() {
        let check = |voters, silent, ready, expected| {
            let moved = votes_to_move(voters, silent, ready, 5);
            assert_eq!(moved, expected, "{silent} of {voters} are silent, {ready} could vote");
        };
        check(3, 0, 2, (2, 0));
        check(3, 1, 1, (1, 1));
        check(3, 1, 0, (0, 0));
        check(5, 1, 0, (0, 0));
        check(5, 2, 0, (0, 2));
        check(5, 2, 1, (1, 1));
        check(4, 1, 0, (0, 1));
        check(7, 3, 0, (0, 2));
        check(2, 1, 0, (0, 0));
    }

    #[test]
    fn a_node_does_not_stay_where_its_cluster_is_not() {
        let answer = answer(ErrorCode::InconsistentClusterId);
        assert!(joining().handle_answer(Instant::default(), Some(&answer)).is_err());
    }

    #[test]
    fn a_node_gives_its_id_up_only_when_one_controller_has_refused_it_for_long() {
        let at = |seconds| Instant(0) + Duration::from_secs(seconds);
        let mut joining = Joining::new(JoinQuorumRequest::default(), Duration::from_secs(5), at(0));
        let mut gives_up = |asked, answered, leader_id| {
            joining.next(at(asked), Some(Peer::Broker(BrokerId(leader_id))), None).unwrap();
            let error_code = ErrorCode::DuplicateBrokerRegistration.code();
            let refusal = JoinQuorumResponse { error_code, leader_id, ..Default::default() };
            joining.handle_answer(at(answered), Some(&refusal)).is_err()
        };
        assert!(!gives_up(0, 0, 1));
        assert!(!gives_up(1, 9, 1), "the answer is late");
        assert!(!gives_up(10, 10, 2), "another controller counts anew");
        assert!(gives_up(16, 16, 2));
    }
}
