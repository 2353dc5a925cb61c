//! A shard with more produce requests than `queued.max.unsynced.bytes` admits.

use highwater_wire::Uuid;
use highwater_wire::fetch::ReplicaState;
use highwater_wire::produce::ACKS_ALL_AT_BASE_OFFSET;

use super::*;

/// Two requests with a value of this size reach the limit.
const LARGE: usize = 600_000;

const CLIENT_LISTENER: usize = 0;
const INTERNAL_LISTENER: usize = 1;

/// A shard with several connections.
struct Overloaded {
    world: World,
    /// The open connections, and whether each is paused.
    paused: BTreeMap<u64, bool>,
    /// The connection of each response, in order.
    responses: Vec<u64>,
}

impl Overloaded {
    /// The connections 10 and 11 have reached the limit, with requests that wait for an fsync.
    fn new() -> Self {
        let listeners = ("listeners", "PLAINTEXT://127.0.0.1:9092,INTERNAL://127.0.0.1:9093");
        let mut world = World::with(MemoryDisk::new(), &[listeners, ("queued.max.unsynced.bytes", "1048576")]);
        world.controller_decides(Request::Bootstrap { cluster_id: "test".to_owned(), founder: None });
        world.start();
        world.create_topic("t", 2);

        let mut shard = Self { world, paused: BTreeMap::new(), responses: Vec::new() };
        shard.produce(10, -1, LARGE);
        shard.produce(11, -1, LARGE);
        shard
    }

    fn handle(&mut self, input: Input) {
        let World { shard, out, now, .. } = &mut self.world;
        shard.handle(*now, input, out);
        while out.halt.is_none() && shard.poll_timeout().is_some_and(|(at, _)| at <= now.mono) {
            shard.handle(*now, Input::Timeout, out);
        }
        shard.check();

        self.responses.extend(out.replies.drain(..).map(|(id, _)| id.0));
        self.paused.extend(out.flow.drain(..).map(|(id, flow)| (id.0, flow == Flow::Pause)));
    }

    fn open(&mut self, id: u64, listener: usize) {
        self.paused.insert(id, false);
        let opened = ConnectionInput::Opened { listener, peer: Ipv4Addr::LOCALHOST.into(), certificate: None };
        self.handle(Input::Connection(ConnectionId(id), opened));
    }

    fn close(&mut self, id: u64) {
        self.handle(Input::Connection(ConnectionId(id), ConnectionInput::Closed));
    }

    fn send(&mut self, id: u64, request: impl Into<AnyRequest>, version: i16) {
        if !self.paused.contains_key(&id) {
            self.open(id, CLIENT_LISTENER);
        }
        let frame = request.into().encode_frame(version, 0, None).unwrap().bytes.slice(4..);
        self.handle(Input::Connection(ConnectionId(id), ConnectionInput::Frame(frame, None)));
    }

    fn produce(&mut self, id: u64, acks: i16, bytes: usize) {
        self.send(id, produce(acks, "t", 0, batch(&[&"x".repeat(bytes)])), 12);
    }

    /// Completes the fsync in flight. Returns false if there is none.
    fn sync_once(&mut self) -> bool {
        self.world.now.mono = self.world.now.mono + crate::limits::SYNC_INTERVAL_UNDER_BULK;
        self.handle(Input::Timeout);
        let Some(request) = self.world.out.syncs.pop() else { return false };
        self.handle(Input::Synced { token: request.token, result: Ok(()) });
        true
    }

    fn sync_all(&mut self) {
        while self.world.out.halt.is_none() && self.sync_once() {}
    }

    fn appended(&self) -> i64 {
        self.world.shard.data.measures(Default::default()).logs.iter().map(|log| log.end.0).sum()
    }
}

/// Regression: above the limit, every connection was paused after its next request. The produce requests waited for
/// the followers, whose fetches were no longer read, and neither were heartbeats and Raft messages.
#[test]
fn followers_consumers_and_admin_clients_are_served_above_the_limit() {
    let mut shard = Overloaded::new();
    let mut as_follower = fetch(&[(0, 0)], 0);
    as_follower.replica_state = ReplicaState { replica_id: 2, ..Default::default() };
    as_follower.topics[0].topic_id = Uuid(shard.world.controller.image().topic("t").unwrap().id.0);

    shard.open(20, INTERNAL_LISTENER);
    shard.send(20, as_follower, 18);
    shard.send(21, fetch(&[(0, 0)], 0), 12);
    shard.send(22, MetadataRequest::default(), 12);

    assert_eq!(shard.responses, [20, 21, 22]);
    assert_eq!([20, 21, 22].map(|id| shard.paused[&id]), [false; 3]);
}

#[test]
fn only_a_nodes_conditional_append_passes_the_limit() {
    for (listener, acks, is_paused) in [
        (INTERNAL_LISTENER, ACKS_ALL_AT_BASE_OFFSET, false),
        (INTERNAL_LISTENER, -1, true),
        (CLIENT_LISTENER, ACKS_ALL_AT_BASE_OFFSET, true),
    ] {
        let mut shard = Overloaded::new();
        shard.open(20, listener);
        shard.send(20, produce(acks, "t", 1, batch(&["schema"])), 12);
        assert_eq!((shard.paused[&20], shard.appended()), (is_paused, 3 - i64::from(is_paused)));
    }
}

#[test]
fn each_completed_request_admits_the_one_that_has_waited_longest() {
    let mut shard = Overloaded::new();
    for id in [22, 20, 21] {
        shard.produce(id, -1, LARGE);
    }
    assert_eq!(shard.appended(), 2);

    shard.sync_once();
    assert_eq!(shard.appended(), 3);
    assert_eq!([22, 20, 21].map(|id| shard.paused[&id]), [false, true, true]);

    shard.sync_all();
    assert_eq!(shard.responses, [10, 11, 22, 20, 21]);
}

#[test]
fn connections_get_equal_shares_of_the_bytes() {
    let mut shard = Overloaded::new();
    for (id, bytes) in [(20, LARGE), (20, LARGE), (21, LARGE), (22, 100), (22, 100)] {
        shard.produce(id, -1, bytes);
    }
    shard.sync_all();
    assert_eq!(shard.responses, [10, 11, 22, 22, 20, 21, 20]);
}

#[test]
fn a_request_does_not_overtake_a_queued_one_of_its_connection() {
    let mut shard = Overloaded::new();
    shard.produce(20, -1, LARGE);
    shard.send(20, CreateTopicsRequest::default(), 7);
    assert!(shard.world.out.shards.is_empty());

    shard.sync_once();
    assert!(matches!(shard.world.out.shards[..], [(_, ShardMessage::ControllerRequest { .. })]));
}

#[test]
fn a_response_that_waits_behind_a_fetch_holds_nothing() {
    let mut shard = Overloaded::new();
    shard.send(20, fetch(&[(1, 0)], 60_000), 12);
    for id in [20, 20, 21] {
        shard.produce(id, -1, LARGE);
        shard.sync_all();
    }
    assert_eq!(shard.responses, [10, 11, 21]);
}

#[test]
fn a_queued_request_outlives_its_connection_only_with_acks_0() {
    for (acks, appended) in [(0, 3), (1, 2), (-1, 2)] {
        let mut shard = Overloaded::new();
        shard.produce(20, acks, LARGE);
        shard.close(20);
        shard.sync_all();
        assert_eq!(shard.appended(), appended, "acks={acks}");

        shard.handle(Input::Measure);
        assert_eq!(shard.world.out.measures[0].gauges[&crate::measure::Gauge::Connections], 3);
    }
}

#[test]
fn a_closed_connection_frees_its_share() {
    let mut shard = Overloaded::new();
    shard.produce(20, -1, LARGE);
    shard.close(10);
    assert_eq!((shard.appended(), shard.paused[&20]), (3, false));
}

#[test]
fn a_stopping_shard_responds_to_queued_requests() {
    let mut shard = Overloaded::new();
    shard.produce(20, -1, LARGE);
    shard.handle(Input::Stop);
    shard.sync_all();
    shard.responses.sort_unstable();
    assert_eq!(shard.responses, [10, 11, 20]);
}

#[test]
fn above_the_limit_of_other_requests_a_client_waits_only_for_its_own() {
    let mut shard = Overloaded::new();
    let long_poll = |wait_ms| FetchRequest { rack_id: "r".repeat(30_000), ..fetch(&[(1, 0)], wait_ms) };
    for _ in 0..40 {
        shard.send(20, long_poll(60_000), 12);
    }
    shard.send(21, long_poll(1), 12);
    shard.open(22, INTERNAL_LISTENER);
    shard.send(22, long_poll(60_000), 12);
    assert_eq!([20, 21, 22].map(|id| shard.paused[&id]), [true, true, false]);

    shard.sync_all();
    assert_eq!([20, 21].map(|id| shard.paused[&id]), [true, false]);
}

#[test]
fn a_producer_with_acks_0_cannot_outrun_the_disk() {
    let mut world = World::new();
    let request = || produce(0, "t", 0, batch(&[&"x".repeat(LARGE)]));
    world.send(request(), 12);
    world.advance(3 * crate::limits::COMMIT_LAG_MAX);
    assert_eq!(world.flow, []);

    world.send(request(), 12);
    assert_eq!(world.flow, [Flow::Pause]);

    world.advance(2 * crate::limits::COMMIT_LAG_MAX);
    world.sync_all();
    world.send(request(), 12);
    assert_eq!(world.flow, [Flow::Pause, Flow::Resume]);
}
