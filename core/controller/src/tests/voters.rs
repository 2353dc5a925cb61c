//! Manual and automatic voter changes.

use highwater_base::ids::{BrokerId, Incarnation, RaftId, ShardId, Ticket};
use highwater_metadata::Image;
use highwater_metadata::config::BrokerConfig;
use highwater_metadata::record::{BrokerRecord, Record};
use highwater_metadata::replicated::Origin;
use highwater_wire::add_raft_voter::Listener;
use highwater_wire::unregister_broker::UnregisterBrokerRequest;
use highwater_wire::{AddRaftVoterRequest, ErrorCode, RemoveRaftVoterRequest, Uuid};

use super::hosts::{Hosts, member};
use crate::membership::decide_voters;
use crate::quorum::{Member, MemberChange};
use crate::{ControllerRequest, ControllerResponse, Registration, Request};

/// All members of these clusters have it.
const DIRECTORY: Uuid = Uuid(1);

fn add(node: i32) -> AddRaftVoterRequest {
    AddRaftVoterRequest {
        cluster_id: Some("c".into()),
        timeout_ms: 5000,
        voter_id: node,
        voter_directory_id: DIRECTORY,
        listeners: vec![Listener { name: "INTERNAL".into(), host: "h".into(), port: 1 }],
        ..Default::default()
    }
}

fn remove(node: i32) -> RemoveRaftVoterRequest {
    RemoveRaftVoterRequest { cluster_id: Some("c".into()), voter_id: node, voter_directory_id: DIRECTORY }
}

fn asked(request: ControllerRequest) -> Request {
    Request::Ask { origin: Origin::client(ShardId(1), Ticket(1)), entropy: 0, seed: Default::default(), request }
}

impl Hosts {
    fn asked_to_add(&mut self, at: usize, request: AddRaftVoterRequest) -> Vec<ErrorCode> {
        self.ask(at, asked(ControllerRequest::AddRaftVoter(request)));
        self.codes(at)
    }

    fn asked_to_remove(&mut self, at: usize, request: RemoveRaftVoterRequest) -> Vec<ErrorCode> {
        self.ask(at, asked(ControllerRequest::RemoveRaftVoter(request)));
        self.codes(at)
    }

    /// The error codes of the responses.
    fn codes(&mut self, at: usize) -> Vec<ErrorCode> {
        let code = |response| match response {
            ControllerResponse::AddRaftVoter(response) => (response.error_code, response.error_message),
            ControllerResponse::RemoveRaftVoter(response) => (response.error_code, response.error_message),
            other => panic!("{other:?}"),
        };
        let released = self.hosts[at].1.take_released().into_iter().map(|(_, response)| code(response));
        released
            .map(|(code, message)| {
                assert_eq!(code != 0, message.is_some(), "a refusal says why");
                ErrorCode::try_from(code).unwrap()
            })
            .collect()
    }

    fn voters(&self, at: usize) -> Vec<i32> {
        let mut voters: Vec<_> = self.hosts[at].1.quorum().members().voters().map(|voter| voter.node_id).collect();
        voters.sort_unstable();
        voters
    }

    fn member(&self, at: usize, node: i32) -> Member {
        self.hosts[at].1.quorum().members().iter().find(|member| member.node_id == node).expect("it is one").clone()
    }

    fn promotable(&self, at: usize) -> Vec<MemberChange> {
        decide_voters(self.hosts[at].1.quorum(), self.hosts[at].1.view(), 5, |_| true, |_| false)
    }
}

#[test]
fn who_loses_its_vote_by_hand_follows_on_and_gets_it_back_by_hand_only() {
    let mut hosts = Hosts::new();
    assert_eq!(hosts.asked_to_remove(0, remove(2)), [ErrorCode::None]);
    assert_eq!(hosts.voters(0), [0, 1]);
    hosts.create(0, "t");
    hosts.pass(500);
    hosts.hosts[0].1.take_released();
    assert_eq!(hosts.topics(2), ["t"], "it has what was decided since");
    assert!(hosts.member(0, 2).is_dismissed && hosts.promotable(0).is_empty());
    assert_eq!(hosts.asked_to_add(0, add(2)), [ErrorCode::None]);
    assert_eq!((hosts.voters(0), hosts.voters(2)), (vec![0, 1, 2], vec![0, 1, 2]));
    assert!(!hosts.member(0, 2).is_dismissed);
}

#[test]
fn who_joins_gets_a_vote_only_while_it_is_heard_of() {
    let mut hosts = Hosts::new();
    assert_eq!(hosts.asked_to_remove(0, remove(2)), [ErrorCode::None]);
    let id = hosts.member(0, 2).id();
    hosts.change(0, MemberChange::AddLearner(Member { is_dismissed: false, ..hosts.member(0, 2) }));
    assert_eq!(hosts.promotable(0), [MemberChange::Promote(id)]);
    let host = &hosts.hosts[0].1;
    assert!(host.is_reachable(id, hosts.now));
    hosts.cut_off = vec![2];
    hosts.pass(1500);
    let host = &hosts.hosts[0].1;
    assert_eq!(
        decide_voters(host.quorum(), host.view(), 5, |member| host.is_reachable(member, hosts.now), |_| false),
        []
    );
}

/// Two of three voters fail months apart. Learners must replace them, or the metadata would become unavailable.
#[test]
fn a_vote_goes_on_from_who_is_gone_to_who_follows() {
    let mut hosts = Hosts::new();
    hosts.join();
    let gone = hosts.member(0, 1).id();
    hosts.cut_off = vec![1];
    let decide = |hosts: &Hosts| {
        let (host, now) = (&hosts.hosts[0].1, hosts.now);
        decide_voters(host.quorum(), host.view(), 3, |it| host.is_reachable(it, now), |it| host.is_silent(it, now))
    };
    hosts.pass(9_000);
    assert_eq!(decide(&hosts), []);
    hosts.pass(2_000);
    let changes = decide(&hosts);
    assert_eq!(changes, [MemberChange::Promote(hosts.member(0, 3).id()), MemberChange::Replace(gone)]);
    let now = hosts.now;
    hosts.with(0, |disk, host| host.propose_members(disk, now, &changes).unwrap().unwrap());
    hosts.pass(500);
    assert_eq!(hosts.voters(0), [0, 2, 3]);
    hosts.cut_off = vec![2];
    hosts.create(0, "t");
    hosts.pass(500);
    assert_eq!(hosts.topics(3), ["t"], "another one may go");
    hosts.cut_off.clear();
    hosts.pass(3000);
    assert_eq!((hosts.topics(1), hosts.voters(1)), (vec!["t".to_owned()], vec![0, 2, 3]), "who is back follows");
    assert!(!hosts.member(0, 1).is_dismissed, "and may vote when there is room");
}

#[test]
fn an_unregistered_broker_leaves_the_quorum() {
    let mut hosts = Hosts::new();
    let mut broker = Registration::new(&BrokerConfig::default(), Incarnation(2), 2);
    broker.broker = BrokerId(2);
    hosts.ask(0, Request::Register(broker));
    hosts.cut_off = vec![2];
    let forget = UnregisterBrokerRequest { broker_id: 2 };
    hosts.ask(0, asked(ControllerRequest::UnregisterBroker(forget)));
    hosts.pass(500);
    assert_eq!((hosts.voters(0), hosts.hosts[0].1.view().broker(BrokerId(2)).is_none()), (vec![0, 1], true));
}

#[test]
fn the_active_controller_gives_the_lead_away_before_its_vote_goes() {
    let mut hosts = Hosts::new();
    assert_eq!(hosts.asked_to_remove(0, remove(0)), [ErrorCode::NotController], "somebody else is to be asked");
    let next = hosts.decides();
    assert!(next.len() == 1 && next != [0], "nobody has waited for a time-out");
    assert_eq!(hosts.asked_to_remove(next[0], remove(0)), [ErrorCode::None]);
    assert_eq!(hosts.voters(next[0]), [1, 2]);
    hosts.pass(3000);
    assert_eq!((hosts.decides(), hosts.voters(0)), (next, vec![1, 2]));
}

/// An operator revokes the active controller, which hands over and has the client retry. The successor has not heard
/// from the third voter yet, and must not reject the revocation for good.
#[test]
fn a_revocation_right_after_an_election_is_retried_until_the_other_voters_had_time_to_respond() {
    let mut hosts = Hosts::new();
    hosts.cut_off = vec![2];
    hosts.pass(1500);
    let now = hosts.now;
    hosts.with(0, |disk, host| host.transfer(disk, now).unwrap());
    assert_eq!(hosts.decides(), [1]);
    let check = |hosts: &Hosts| hosts.hosts[1].1.check_majority_without(BrokerId(0), hosts.now).map_err(|it| it.code);
    assert_eq!(check(&hosts), Err(ErrorCode::NotController));
    hosts.pass(1500);
    assert_eq!(check(&hosts), Err(ErrorCode::InvalidRequest));
    hosts.cut_off.clear();
    hosts.pass(500);
    assert_eq!(check(&hosts), Ok(()));
}

/// The voter with the longest log has just failed. Leadership must not be offered to it again and again.
#[test]
fn the_lead_goes_to_somebody_who_lives() {
    for gone in [1, 2] {
        let mut hosts = Hosts::new();
        hosts.cut_off = vec![gone];
        hosts.pass(2500);
        assert_eq!(hosts.asked_to_remove(0, remove(0)), [ErrorCode::InvalidRequest], "nothing could be decided");
        let now = hosts.now;
        hosts.with(0, |disk, host| host.transfer(disk, now).unwrap());
        assert_eq!(hosts.decides(), [3 - gone]);
    }
}

/// A transfer to a stalled voter times out, and at that moment no voter counts as reachable. The next attempt must
/// choose another one.
#[test]
fn a_lead_that_nobody_takes_is_offered_to_another() {
    for gone in [1, 2] {
        let mut hosts = Hosts::new();
        hosts.cut_off = vec![gone];
        hosts.ask(0, asked(ControllerRequest::RemoveRaftVoter(remove(0))));
        hosts.pass(3000);
        assert_eq!(hosts.decides(), [3 - gone]);
    }
}

#[test]
fn a_vote_is_not_given_to_everybody() {
    let mut hosts = Hosts::new();
    let mut check = |request: AddRaftVoterRequest, code| {
        assert_eq!(hosts.asked_to_add(0, request.clone()), [code], "{request:?}");
    };
    check(AddRaftVoterRequest { cluster_id: Some("d".into()), ..add(7) }, ErrorCode::InconsistentClusterId);
    check(AddRaftVoterRequest { voter_directory_id: Uuid::ZERO, ..add(7) }, ErrorCode::InvalidRequest);
    check(AddRaftVoterRequest { listeners: Vec::new(), ..add(7) }, ErrorCode::InvalidRequest);
    check(add(-1), ErrorCode::InvalidRequest);
    check(add(2), ErrorCode::DuplicateVoter);
    check(AddRaftVoterRequest { voter_directory_id: Uuid(7), ..add(2) }, ErrorCode::DuplicateVoter);
    check(AddRaftVoterRequest { cluster_id: None, ..add(7) }, ErrorCode::RequestTimedOut);
    hosts.change(0, MemberChange::AddLearner(Member { never_votes: true, ..member(7, RaftId(7)) }));
    hosts.change(0, MemberChange::AddLearner(member(8, RaftId(8))));
    let mut check = |request, code| assert_eq!(hosts.asked_to_add(0, request), [code]);
    check(add(7), ErrorCode::InvalidRequest);
    check(add(8), ErrorCode::RequestTimedOut);
    check(AddRaftVoterRequest { voter_directory_id: Uuid(7), ..add(8) }, ErrorCode::RequestTimedOut);
    assert_eq!(hosts.voters(0), [0, 1, 2]);
}

#[test]
fn a_vote_is_not_taken_where_nothing_could_be_decided_without_it() {
    let mut hosts = Hosts::new();
    let mut check = |request: RemoveRaftVoterRequest, code| {
        assert_eq!(hosts.asked_to_remove(0, request.clone()), [code], "{request:?}");
    };
    check(RemoveRaftVoterRequest { cluster_id: Some("d".into()), ..remove(2) }, ErrorCode::InconsistentClusterId);
    check(RemoveRaftVoterRequest { voter_directory_id: Uuid::ZERO, ..remove(2) }, ErrorCode::InvalidRequest);
    check(RemoveRaftVoterRequest { voter_directory_id: Uuid(7), ..remove(2) }, ErrorCode::VoterNotFound);
    check(remove(7), ErrorCode::VoterNotFound);
    hosts.cut_off = vec![1];
    hosts.pass(2500);
    assert_eq!(hosts.asked_to_remove(0, remove(2)), [ErrorCode::InvalidRequest], "one of two would answer");
    assert_eq!(hosts.asked_to_remove(0, remove(1)), [ErrorCode::None], "who is gone can be removed");
    assert_eq!(hosts.asked_to_remove(0, remove(2)), [ErrorCode::None]);
    assert_eq!(hosts.asked_to_remove(0, remove(0)), [ErrorCode::VoterNotFound], "the last one");
    assert_eq!(hosts.voters(0), [0]);
}

#[test]
fn votes_change_one_after_the_other_and_in_time() {
    let mut hosts = Hosts::new();
    hosts.cut_off = vec![1, 2];
    assert_eq!(hosts.asked_to_remove(0, remove(2)), [], "it waits until the voters have that");
    assert_eq!(hosts.asked_to_remove(0, remove(1)), [ErrorCode::RequestTimedOut]);
    assert_eq!(hosts.asked_to_add(0, add(7)), [ErrorCode::RequestTimedOut]);
    hosts.pass(3000);
    assert_eq!(hosts.codes(0), [ErrorCode::NotController], "it was deposed");

    let mut hosts = Hosts::new();
    assert_eq!(hosts.asked_to_remove(0, remove(2)), [ErrorCode::None]);
    hosts.cut_off = vec![1];
    assert_eq!(hosts.asked_to_add(0, AddRaftVoterRequest { timeout_ms: 200, ..add(2) }), []);
    hosts.pass(200);
    assert_eq!(hosts.codes(0), [ErrorCode::RequestTimedOut]);
}

/// After a long outage of one rack, another had two of the three voters, and its loss stopped the cluster.
#[test]
fn a_rack_gets_its_voter_back_unless_an_operator_has_chosen_the_voters() {
    let mut hosts = Hosts::new();
    hosts.join();
    let mut image = Image::clone(hosts.hosts[0].1.view());
    for (broker_id, rack) in (0..).zip(["a", "b", "a", "c"]) {
        let broker = BrokerRecord { broker_id, rack: Some(rack.into()), ..Default::default() };
        image.apply(image.offset().advanced(1), &Record::Broker(broker));
    }
    let decide = |hosts: &Hosts| decide_voters(hosts.hosts[0].1.quorum(), &image, 3, |_| true, |_| false);
    let [crowded, returned] = [2, 3].map(|node| hosts.member(0, node).id());
    assert_eq!(decide(&hosts), [MemberChange::Promote(returned), MemberChange::Replace(crowded)]);

    assert_eq!(hosts.asked_to_remove(0, remove(2)), [ErrorCode::None]);
    assert_eq!(hosts.asked_to_add(0, add(2)), [ErrorCode::None]);
    assert_eq!(decide(&hosts), []);

    // The replacement of a silent voter ends the operator's choice.
    let now = hosts.now;
    let silent = hosts.member(0, 1).id();
    let changes = [MemberChange::Promote(returned), MemberChange::Replace(silent)];
    hosts.with(0, |disk, host| host.propose_members(disk, now, &changes).unwrap().unwrap());
    hosts.pass(500);
    assert_eq!(decide(&hosts), [MemberChange::Promote(silent), MemberChange::Replace(crowded)]);
}
