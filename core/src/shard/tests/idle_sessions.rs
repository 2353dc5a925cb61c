//! Partitions that are idle in a fetch session behave as if each fetch visited them.

use highwater_security::acl::{Operation, Permission, Resource};
use highwater_wire::create_acls::{AclCreation, CreateAclsRequest};
use highwater_wire::fetch::{ForgottenTopic, PartitionData, ReplicaState};
use highwater_wire::{DeleteTopicsRequest, Isolation, Uuid};

use super::*;
use crate::ids::Ticket;
use crate::message::{Acks, ListOffsetsTarget, PartitionRequest};

const WAIT: Duration = Duration::from_millis(500);

/// A consumer or a follower, whose fetches name no partition after the first.
struct Reader {
    world: World,
    topic: TopicId,
    request: FetchRequest,
}

impl Reader {
    /// Reads both partitions of `t`, after the one record of the first.
    fn consumer() -> Self {
        let mut world = World::new();
        world.append(0, &["old"]);
        Self::open(world, "t", fetch(&[(0, 1), (1, 0)], 0))
    }

    /// Follows the empty partition of `shared`.
    fn follower() -> Self {
        let listeners = ("listeners", "PLAINTEXT://127.0.0.1:9092,INTERNAL://127.0.0.1:9093");
        let mut world = World::with(MemoryDisk::new(), &[listeners]);
        world.controller_decides(Request::Bootstrap { cluster_id: "test".to_owned(), founder: None });
        world.start();
        let mut world = stale_image::with_shared_topic(new_leaders::with_other_broker(world));
        world.connect(1, None);

        let mut request = fetch(&[(0, 0)], 0);
        let replica_epoch = world.controller.image().broker(BrokerId(2)).unwrap().epoch;
        request.replica_state = ReplicaState { replica_id: 2, replica_epoch, ..Default::default() };
        let row = &mut request.topics[0].partitions[0];
        row.current_leader_epoch = 0;
        row.log_start_offset = 0;
        row.high_watermark = 0;
        Self::open(world, "shared", request)
    }

    fn open(mut world: World, topic: &str, mut request: FetchRequest) -> Self {
        let topic = world.controller.image().topic(topic).unwrap().id;
        request.topics[0].topic_id = Uuid(topic.0);
        request.session_epoch = 0;
        request.session_id = ask!(world, Fetch, request.clone(), 18).session_id;
        request.topics.clear();
        request.max_wait_ms = WAIT.as_millis() as i32;

        let mut reader = Self { world, topic, request };
        reader.fetch_nothing(4);
        reader
    }

    fn begin_fetch(&mut self) {
        self.request.session_epoch += 1;
        self.world.send(self.request.clone(), 18);
    }

    fn fetch_nothing(&mut self, fetches: usize) {
        for _ in 0..fetches {
            self.begin_fetch();
            assert!(self.world.answers.is_empty(), "a fetch without news waits");
            self.world.advance(WAIT);
            assert_eq!(self.rows(), []);
        }
    }

    fn rows(&mut self) -> Vec<PartitionData> {
        self.world.fetched().responses.into_iter().flat_map(|topic| topic.partitions).collect()
    }

    fn partition(&self, index: i32) -> PartitionId {
        PartitionId { topic: self.topic, index: PartitionIndex(index) }
    }

    /// A request of another client, whose response is dropped.
    fn meanwhile(&mut self, request: PartitionRequest) {
        self.world.handle(Input::Shard(SHARD, ShardMessage::PartitionRequest { ticket: Ticket(u64::MAX), request }));
        self.world.sync_all();
    }

    fn change_metadata(&mut self, request: ControllerRequest) {
        let origin = Origin::client(SHARD, Ticket(0));
        self.world.controller_decides(Request::Ask { origin, entropy: 0, seed: Default::default(), request });
        self.world.publish();
    }

    fn append(&mut self, index: i32) {
        let batches = vec![(self.partition(index), batch(&["new"]))];
        self.meanwhile(PartitionRequest::Produce {
            acks: Acks::Leader,
            deadline: Instant(0),
            batches,
            transaction: None,
            earlier: Default::default(),
        });
    }
}

#[test]
fn a_waiting_fetch_gets_the_records_of_an_idle_partition() {
    for mut reader in [Reader::consumer(), Reader::follower()] {
        reader.begin_fetch();
        reader.append(0);
        assert!(!reader.rows()[0].records.is_empty());
    }
}

/// The change resumed the partitions without adding them to the fetch, which then waited until its deadline.
#[test]
fn a_change_of_the_acls_loses_no_wake_up() {
    let mut reader = Reader::open(World::secured(&[]), "t", fetch(&[(0, 0)], 0));
    reader.begin_fetch();

    let acl = AclCreation {
        resource_type: Resource::topic("other").kind.code(),
        resource_name: "other".to_owned(),
        principal: "User:alice".to_owned(),
        host: "*".to_owned(),
        operation: Operation::Read.code(),
        permission_type: Permission::Allow.code(),
        ..Default::default()
    };
    reader.change_metadata(ControllerRequest::CreateAcls(CreateAclsRequest { creations: vec![acl] }));
    assert_eq!(reader.world.controller.image().access().acls().count(), 1);

    reader.append(0);
    assert!(!reader.rows()[0].records.is_empty());
}

#[test]
fn the_end_of_an_overtaken_fetch_loses_no_wake_up() {
    let mut reader = Reader::consumer();
    reader.request.session_epoch += 1;
    let mut overtaken = FetchRequest { topics: fetch(&[(0, 1)], 0).topics, ..reader.request.clone() };
    overtaken.topics[0].topic_id = Uuid(reader.topic.0);
    overtaken.max_wait_ms = (WAIT * 4 + WAIT / 2).as_millis() as i32;

    let frame = AnyRequest::from(overtaken).encode_frame(18, 0, None).unwrap().bytes.slice(4..);
    let opened = ConnectionInput::Opened { listener: 0, peer: Ipv4Addr::LOCALHOST.into(), certificate: None };
    for input in [opened, ConnectionInput::Frame(frame, None)] {
        reader.world.handle(Input::Connection(ConnectionId(2), input));
    }
    reader.fetch_nothing(4);

    reader.world.asked.push_back((0, ApiKey::Fetch, 18));
    reader.begin_fetch();
    reader.world.advance(WAIT / 2);
    assert_eq!(reader.rows(), []);
    reader.append(0);
    assert!(!reader.rows()[0].records.is_empty());
}

#[test]
fn the_deletion_of_an_idle_topic_ends_a_waiting_fetch() {
    let mut reader = Reader::consumer();
    reader.begin_fetch();

    let request = DeleteTopicsRequest { topic_names: vec!["t".to_owned()], ..Default::default() };
    reader.change_metadata(ControllerRequest::DeleteTopics(request));
    assert_eq!(reader.rows()[0].error_code, ErrorCode::UnknownTopicId.code());
}

#[test]
fn woken_partitions_add_up_to_the_minimum_of_a_fetch() {
    let mut reader = Reader::consumer();
    reader.request.min_bytes = 2 * batch(&["new"]).len() as i32;
    reader.begin_fetch();

    reader.append(0);
    assert!(reader.world.answers.is_empty());
    reader.append(1);
    assert_eq!(reader.rows().len(), 2);
}

#[test]
fn an_idle_partition_that_is_forgotten_wakes_no_fetch() {
    let mut reader = Reader::consumer();
    let forgotten = ForgottenTopic { topic_id: Uuid(reader.topic.0), partitions: vec![1], ..Default::default() };
    reader.request.forgotten_topics_data = vec![forgotten];
    reader.begin_fetch();

    reader.append(1);
    assert!(reader.world.answers.is_empty());
}

#[test]
fn a_reader_learns_the_new_start_of_an_idle_partition() {
    let mut reader = Reader::consumer();
    reader.meanwhile(PartitionRequest::DeleteRecords {
        deadline: Instant(0),
        targets: vec![(reader.partition(0), None)],
    });

    reader.begin_fetch();
    reader.world.advance(WAIT);
    assert_eq!(reader.rows()[0].log_start_offset, 1);
}

#[test]
fn a_leadership_check_ends_the_fetch_of_an_idle_follower() {
    let mut reader = Reader::follower();
    reader.begin_fetch();

    let partition = reader.partition(0);
    let isolation = Isolation::ReadUncommitted;
    reader.meanwhile(PartitionRequest::ConfirmLatest(ListOffsetsTarget {
        partition,
        timestamp: -1,
        current_leader_epoch: None,
        isolation,
    }));
    assert_eq!(reader.rows(), []);
}

#[test]
fn an_idle_follower_lags_only_from_its_last_fetch() {
    let has_shrunk = |world: &World| world.events.iter().any(|event| matches!(event, Event::IsrChanged { .. }));
    let mut reader = Reader::follower();
    let lag_max = reader.world.controller.image().broker_config().replica_lag_time_max;
    reader.fetch_nothing(2 * lag_max.div_duration_f32(WAIT) as usize);
    reader.append(0);

    reader.world.advance(lag_max / 2);
    assert!(!has_shrunk(&reader.world));
    reader.world.advance(lag_max);
    assert!(has_shrunk(&reader.world));
}
