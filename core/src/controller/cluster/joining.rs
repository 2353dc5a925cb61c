//! The joining node's side of joining the metadata quorum. The leader's side is
//! [`decide_join`](highwater_controller::membership::decide_join).
//!
//! A node with bootstrap servers sends join requests to them until it is a member. A node without any learns an address
//! from the first node that connects to it.

use std::time::Duration;

use highwater_client_machine::Address;
use highwater_wire::{ErrorCode, JoinQuorumRequest, JoinQuorumResponse};

use crate::ids::{BrokerId, RaftId};
use crate::peer::Peer;
use crate::time::Instant;

/// The interval between join requests.
const RETRY: Duration = Duration::from_millis(500);

/// The retry delay if the reported leader is not active yet: a new leader must first sync its first entry.
const RETRY_SOON: Duration = Duration::from_millis(10);

/// The state of a node that is joining the quorum.
#[derive(Debug)]
pub struct Joining {
    request: JoinQuorumRequest,
    /// The leader named in the last response.
    recipient: Option<Peer>,
    next_at: Instant,
    is_waiting: bool,
    /// How long the node's id may be in use by its own previous incarnation, before a restart with an empty disk.
    duplicate_id_timeout: Duration,
    /// The controller that reports the id as in use, and since when. A new controller restarts all sessions.
    taken: Option<(i32, Instant)>,
    asked_at: Instant,
}

impl Joining {
    /// Starts joining immediately. The node gives up once its id has been in use for longer than
    /// `duplicate_id_timeout`.
    pub fn new(request: JoinQuorumRequest, duplicate_id_timeout: Duration, now: Instant) -> Self {
        Self {
            request,
            recipient: None,
            next_at: now,
            is_waiting: false,
            duplicate_id_timeout,
            taken: None,
            asked_at: now,
        }
    }

    /// Sets the cluster's id, which was unknown.
    pub fn set_cluster_id(&mut self, cluster_id: &str) {
        cluster_id.clone_into(&mut self.request.cluster_id);
    }

    /// Sends the next request to a node that is known to lead, and at `at` if that is given.
    pub fn redirect(&mut self, leader: BrokerId, at: Option<Instant>) {
        self.recipient = Some(Peer::Broker(leader));
        self.next_at = at.unwrap_or(self.next_at);
    }

    /// The next request, if one is due, and its recipient: the leader, or else `anyone`. `founder` is the first node of
    /// the cluster whose log this node has.
    pub fn next(
        &mut self,
        now: Instant,
        anyone: Option<Peer>,
        founder: Option<RaftId>,
    ) -> Option<(Peer, JoinQuorumRequest)> {
        if self.is_waiting || self.next_at > now {
            return None;
        }
        let recipient = self.recipient.or(anyone)?;
        self.is_waiting = true;
        self.asked_at = now;
        self.next_at = now + RETRY;
        let founder_raft_id = founder.map_or(0, |founder| founder.0 as i64);
        Some((recipient, JoinQuorumRequest { founder_raft_id, ..self.request.clone() }))
    }

    /// When [`next`](Self::next) may return a request.
    pub fn poll_timeout(&self, anyone: Option<Peer>) -> Option<Instant> {
        (!self.is_waiting && self.recipient.or(anyone).is_some()).then_some(self.next_at)
    }

    /// Handles a response, or the failure of the request.
    ///
    /// # Errors
    /// The cluster has permanently rejected this node.
    pub fn handle_response(&mut self, now: Instant, response: Option<&JoinQuorumResponse>) -> Result<Hint, String> {
        self.is_waiting = false;
        let asked_leader = self.recipient.take().is_some();
        let Some(response) = response else { return Ok(Hint::None) };

        // Other nodes may still name this node's previous incarnation, from before it lost its disk, as the leader.
        let leader = leader_of(response).filter(|(leader, _)| leader.0 != self.request.node_id);
        let code = ErrorCode::try_from(response.error_code).unwrap_or(ErrorCode::UnknownServerError);

        // The id may be held by this node's previous incarnation. The wait for it to expire restarts with each
        // controller.
        let is_taken = code == ErrorCode::DuplicateBrokerRegistration;
        let by_same = self.taken.filter(|(controller, _)| *controller == response.leader_id);
        self.taken = by_same.or(Some((response.leader_id, now))).filter(|_| is_taken);
        // A delayed response describes the time at which its request was sent.
        let has_timed_out = self.taken.is_some_and(|(_, since)| self.asked_at > since + self.duplicate_id_timeout);

        match code {
            // A node that has lost its log must name the member that it replaces, which the leader has just reported.
            ErrorCode::DuplicateVoter if self.request.replaced_raft_id != response.member_raft_id => {
                self.request.replaced_raft_id = response.member_raft_id;
                self.recipient = leader.as_ref().map(|(broker, _)| Peer::Broker(*broker));
                self.next_at = now;
            }
            ErrorCode::InconsistentClusterId => return Err(response.error_message.clone().unwrap_or_default()),
            ErrorCode::DuplicateBrokerRegistration if has_timed_out => {
                return Err(response.error_message.clone().unwrap_or_default());
            }
            ErrorCode::NotController => match &leader {
                Some((broker, _)) => {
                    self.recipient = Some(Peer::Broker(*broker));
                    self.next_at = if asked_leader { now + RETRY_SOON } else { now };
                }
                None => return Ok(Hint::Elsewhere),
            },
            _ => {}
        }

        Ok(leader.map_or(Hint::None, |(broker, address)| Hint::Leader(broker, address)))
    }
}

/// What a join response reveals about the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Hint {
    /// Nothing.
    None,
    /// The leader and its address.
    Leader(BrokerId, Address),
    /// The responding node knows no leader, and may never learn of one.
    Elsewhere,
}

fn leader_of(response: &JoinQuorumResponse) -> Option<(BrokerId, Address)> {
    let port = u16::try_from(response.leader_port).ok()?;
    let address = Address { host: response.leader_host.clone(), port };
    (response.leader_id >= 0 && port > 0).then_some((BrokerId(response.leader_id), address))
}

#[cfg(test)]
mod tests {
    use super::*;

    const DUPLICATE_ID_TIMEOUT: Duration = Duration::from_secs(4);

    fn joining() -> Joining {
        Joining::new(JoinQuorumRequest::default(), DUPLICATE_ID_TIMEOUT, Instant::default())
    }

    fn answer(code: ErrorCode) -> JoinQuorumResponse {
        JoinQuorumResponse { error_code: code.code(), ..Default::default() }
    }

    /// A broker loses its disk and restarts immediately. Its previous incarnation still counts as running, and must not
    /// be mistaken for another broker with the same id.
    #[test]
    fn an_id_that_is_taken_may_be_the_nodes_own_for_a_while() {
        let (mut joining, taken) = (joining(), answer(ErrorCode::DuplicateBrokerRegistration));
        assert!(joining.handle_response(Instant::default(), Some(&taken)).is_ok());
        assert!(joining.handle_response(Instant::default() + DUPLICATE_ID_TIMEOUT, Some(&taken)).is_ok());
        let too_late = Instant::default() + DUPLICATE_ID_TIMEOUT + RETRY;
        joining.next(too_late, Some(Peer::Broker(BrokerId(1))), None).unwrap();
        assert!(joining.handle_response(too_late, Some(&taken)).is_err());
        assert!(joining.handle_response(too_late, Some(&answer(ErrorCode::None))).is_ok());
        assert!(joining.handle_response(too_late, Some(&taken)).is_ok(), "somebody has taken it anew");
    }

    #[test]
    fn a_node_names_the_member_whose_place_it_takes_once_it_was_told() {
        let (mut joining, now) = (joining(), Instant::default());
        let anyone = Some(Peer::Anyone);
        joining.next(now, anyone, None);
        let told = JoinQuorumResponse { member_raft_id: 7, ..answer(ErrorCode::DuplicateVoter) };
        assert_eq!(joining.handle_response(now, Some(&told)), Ok(Hint::None));
        assert_eq!(
            joining.next(now, anyone, None).map(|(_, request)| request.replaced_raft_id),
            Some(7),
            "it asks again at once"
        );
        assert_eq!(joining.handle_response(now, Some(&told)), Ok(Hint::None));
        assert_eq!(joining.next(now, anyone, None), None, "and not again and again");
    }

    /// A newly elected leader must not be retried in a busy loop.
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
            let recipient = joining.next(at, Some(Peer::Anyone), None).map(|(recipient, _)| recipient);
            if recipient.is_some() {
                joining.handle_response(at, Some(&undecided)).unwrap();
            }
            recipient
        };
        assert_eq!(asks(now), Some(Peer::Anyone));
        assert_eq!(asks(now), leader, "who leads is asked at once");
        assert_eq!(asks(now), None);
        assert_eq!(asks(now + RETRY_SOON), leader);
    }

    /// Two joining nodes must not ask each other forever. Nor must a node that lost its disk ask itself because others
    /// still name its previous incarnation as the leader.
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
        let mut told = |response| joining.handle_response(Instant::default(), Some(&response)).unwrap();
        assert_eq!(told(led_by(own + 1)), Hint::Leader(BrokerId(own + 1), address));
        assert_eq!(told(led_by(own)), Hint::Elsewhere);
        assert_eq!(told(led_by(-1)), Hint::Elsewhere);
        assert_eq!(
            joining.next(Instant::default() + RETRY, Some(Peer::Anyone), None).map(|(recipient, _)| recipient),
            Some(Peer::Anyone)
        );
    }

    #[test]
    fn a_node_does_not_stay_where_its_cluster_is_not() {
        let answer = answer(ErrorCode::InconsistentClusterId);
        assert!(joining().handle_response(Instant::default(), Some(&answer)).is_err());
    }

    #[test]
    fn a_node_gives_its_id_up_only_when_one_controller_has_refused_it_for_long() {
        let at = |seconds| Instant(0) + Duration::from_secs(seconds);
        let mut joining = Joining::new(JoinQuorumRequest::default(), Duration::from_secs(5), at(0));
        let mut gives_up = |asked, answered, leader_id| {
            joining.next(at(asked), Some(Peer::Broker(BrokerId(leader_id))), None).unwrap();
            let error_code = ErrorCode::DuplicateBrokerRegistration.code();
            let refusal = JoinQuorumResponse { error_code, leader_id, ..Default::default() };
            joining.handle_response(at(answered), Some(&refusal)).is_err()
        };
        assert!(!gives_up(0, 0, 1));
        assert!(!gives_up(1, 9, 1), "the answer is late");
        assert!(!gives_up(10, 10, 2), "another controller counts anew");
        assert!(gives_up(16, 16, 2));
    }
}
