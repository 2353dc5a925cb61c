//! Invalid messages are rejected with a reason, and have no effect.

use bytes::Bytes;
use proptest::prelude::*;
use prost::Message as _;

use super::net::{Faults, Net};
use crate::quorum::wire::{Configuration, Entry, Message, Snapshot, SnapshotData, SnapshotMetadata, with_checksum};
use crate::quorum::{MessageError, QuorumEvent};

const APPEND: i32 = 3;
const APPEND_RESPONSE: i32 = 4;
const SNAPSHOT: i32 = 7;
const HEARTBEAT: i32 = 8;

/// Three voters; the message goes from the first other one to the node that leads, or to one that follows.
fn three_voters() -> Net {
    let mut net = Net::new(11, 3, Faults::none());
    net.heal_and_converge();
    net
}

/// Delivers a message to a node, and returns the reason if it was rejected.
fn give(net: &mut Net, to: usize, bytes: Bytes) -> Option<MessageError> {
    let (now, from) = (net.time(), net.quorum((to + 1) % 3).id());
    let node = &mut net.nodes[to];
    let quorum = node.quorum.as_mut().unwrap();
    quorum.take_events();
    quorum.step(&mut node.disk, now, from, bytes, |_, _| Err("it is garbage".into())).unwrap();
    quorum.check();
    quorum.take_events().into_iter().find_map(|event| match event {
        QuorumEvent::MessageRefused { reason, .. } => Some(reason),
        _ => None,
    })
}

fn message(net: &Net, to: usize, kind: i32) -> Message {
    let (to, from) = (net.quorum(to), net.quorum((to + 1) % 3));
    Message { kind, to: to.id().0, from: from.id().0, term: to.standing().term, ..Message::default() }
}

fn refused(to_leader: bool, change: impl Fn(&mut Message, u64)) -> String {
    let mut net = three_voters();
    let leader = net.leader().unwrap();
    let to = if to_leader { leader } else { (leader + 1) % 3 };
    let mut message = message(&net, to, HEARTBEAT);
    change(&mut message, net.quorum(to).last_index());
    let before = (net.quorum(to).standing(), net.quorum(to).last_index());
    let reason = give(&mut net, to, with_checksum(message.encode_to_vec()));
    assert_eq!((net.quorum(to).standing(), net.quorum(to).last_index()), before);
    reason.map_or("nothing".to_owned(), |reason| reason.to_string())
}

#[test]
fn what_would_make_the_library_panic_is_refused() {
    let entry = |index, term| Entry { index, term, ..Entry::default() };
    let check = |expected: &str, to_leader: bool, change: &dyn Fn(&mut Message, u64)| {
        assert_eq!(refused(to_leader, change), expected);
    };
    check("the commit index is beyond the end of the log", false, &|message, last| message.commit = last + 1);
    check("term 0 is out of range", false, &|message, _| message.term = 0);
    check("term 18446744073709551615 is out of range", false, &|message, _| message.term = u64::MAX);
    check("messages of type 2 are not sent between members", false, &|message, _| message.kind = 2);
    // A leader would pass a proposed membership change to protobuf's decoder (RUSTSEC-2024-0437).
    check("messages of type 2 are not sent between members", true, &|message, _| message.kind = 2);
    check("messages of type 12 are not sent between members", true, &|message, _| message.kind = 12);
    check("messages of type -1 are not sent between members", true, &|message, _| message.kind = -1);
    check("the previous index and term must not be 0", false, &|message, last| {
        (message.kind, message.index) = (APPEND, last + 5);
        message.entries = vec![entry(last + 6, 1)];
    });
    check("the entries are not contiguous", false, &|message, last| {
        (message.kind, message.index, message.log_term) = (APPEND, last, message.term);
        message.entries = vec![entry(last + 2, message.term)];
    });
    check("the entries' terms are out of order", false, &|message, last| {
        (message.kind, message.index, message.log_term) = (APPEND, last, message.term);
        message.entries = vec![entry(last + 1, message.term + 1)];
    });
    check("an entry is of an unknown kind", false, &|message, last| {
        (message.kind, message.index, message.log_term) = (APPEND, last, message.term);
        message.entries = vec![Entry { kind: 3, ..entry(last + 1, message.term) }];
    });
    check("the acknowledged index is beyond the end of the log", true, &|message, last| {
        (message.kind, message.index) = (APPEND_RESPONSE, last + 1);
    });
    check("the snapshot is missing", false, &|message, _| message.kind = SNAPSHOT);
}

#[test]
fn a_message_for_or_from_somebody_else_is_refused() {
    assert!(refused(false, |message, _| message.to += 1).starts_with("wrong sender or recipient: from"));
    assert!(refused(false, |message, _| message.from += 1).starts_with("wrong sender or recipient: from"));
}

#[test]
fn impossible_snapshots_are_refused() {
    let with = |configuration: Configuration| {
        refused(false, move |message, last| {
            message.kind = SNAPSHOT;
            let data = SnapshotData { members: Vec::new(), payload: Bytes::from_static(b"?") }.encode_to_vec().into();
            let configuration = Some(configuration.clone());
            let metadata = SnapshotMetadata { configuration, index: last + 9, term: message.term };
            message.snapshot = Some(Snapshot { data, metadata: Some(metadata) });
        })
    };
    let sound = Configuration { voters: vec![1], ..Configuration::default() };
    for impossible in [
        Configuration::default(),
        Configuration { voters: vec![1, 1], ..sound.clone() },
        Configuration { voters: vec![0], ..sound.clone() },
        Configuration { learners: vec![1], ..sound.clone() },
        Configuration { learners_next: vec![2], ..sound.clone() },
        Configuration { auto_leave: true, ..sound.clone() },
    ] {
        assert_eq!(with(impossible), "the snapshot's configuration is invalid");
    }
    assert_eq!(with(sound), "the snapshot lacks the details of a member");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn no_message_makes_a_member_panic(
        to_leader in any::<bool>(),
        kind in 0..20i32,
        numbers in prop::collection::vec(prop_oneof![0..40u64, any::<u64>()], 8),
        entries in prop::collection::vec((0..3i32, 0..6u64, 0..40u64), 0..4),
        flags in any::<[bool; 3]>(),
        cut in 0..200usize,
    ) {
        let mut net = three_voters();
        let leader = net.leader().unwrap();
        let to = if to_leader { leader } else { (leader + 1) % 3 };
        let mut message = message(&net, to, kind);
        let term = message.term;
        message.term = if flags[1] { term } else { numbers[0] };
        (message.log_term, message.index, message.commit) = (numbers[1] % (term + 2), numbers[2], numbers[3]);
        (message.reject_hint, message.commit_term, message.reject) = (numbers[4], numbers[5], flags[0]);
        message.entries = (1..).zip(entries).map(|(at, (kind, term, index))| {
            let index = if flags[2] { message.index.wrapping_add(at) } else { index };
            Entry { kind, term, index, ..Entry::default() }
        }).collect();
        let mut bytes = message.encode_to_vec();
        if cut < 20 {
            bytes.truncate(cut);
        }
        give(&mut net, to, with_checksum(bytes));
        net.pass(10_000_000);
    }
}
