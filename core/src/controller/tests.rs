//! The controller's shard, driven by hand: what leaves when, and what a restart finds.

mod leaps;
mod rollbacks;
mod upgrades;

use std::sync::Arc;
use std::time::Duration;

use highwater_client_machine::Effect;
use highwater_wire::create_topics::{CreatableTopic, CreateTopicsRequest};
use highwater_wire::{DeleteTopicsRequest, ErrorCode, RaftMessagesRequest};

use crate::config::BrokerConfig;
use crate::controller::*;
use crate::disk::Disk;
use crate::disk::LogPath;
use crate::disk::memory::MemoryDisk;
use crate::disk::space::SpaceLevel;
use crate::event::Event;
use crate::ids::{
    BootId, BrokerId, Incarnation, LeaderEpoch, Offset, PartitionId, PartitionIndex, ShardId, SyncToken, Ticket,
    TopicId,
};
use crate::leaps::Leaps;
use crate::log::RecoveryPoints;
use crate::message::{QuorumRequest, ShardMessage};
use crate::metadata::Image;
use crate::outbox::{Halt, Input, Machine, Outbox};
use crate::partition::directory;
use crate::replicated::Asker;
use crate::time::{Instant, Now};

const SHARDS: u16 = 2;

/// A shard and a driver that does what it is told to, one step at a time.
struct Driver {
    shard: ControllerShard,
    out: Outbox,
    /// Syncs that were asked for and have not ended.
    syncs: Vec<SyncToken>,
    /// What the data shards got, in order.
    images: Vec<(ShardId, Arc<Image>)>,
    responses: Vec<(ShardId, Asker, ControllerResponse)>,
    levels: Vec<SpaceLevel>,
    leaps: Arc<Leaps>,
    now: Now,
}

impl Driver {
    fn open(disk: &MemoryDisk, seed: u8) -> Self {
        Self::try_open(disk, seed, &[]).unwrap()
    }

    fn try_open(disk: &MemoryDisk, seed: u8, pairs: &[(&str, &str)]) -> Result<Self, Halt> {
        Self::open_at(disk, seed, pairs, Now::default())
    }

    fn open_at(disk: &MemoryDisk, seed: u8, pairs: &[(&str, &str)], now: Now) -> Result<Self, Halt> {
        let config = BrokerConfig::from_pairs(pairs.iter().map(|(key, value)| (*key, *value, "the test"))).unwrap();
        let shard =
            ControllerShard::open(Arc::new(config), Box::new(disk.clone()), [seed; 32], Some(BootId(1)), now, SHARDS)?;
        Ok(Self {
            shard,
            out: Outbox::default(),
            syncs: vec![],
            images: vec![],
            responses: vec![],
            levels: vec![],
            leaps: Arc::default(),
            now,
        })
    }

    fn input(&mut self, input: Input) {
        self.shard.handle(self.now, input, &mut self.out);
        while self.shard.poll_timeout().is_some_and(|(at, _)| at <= self.now.mono) {
            self.shard.handle(self.now, Input::Timeout, &mut self.out);
        }
        self.shard.check();
        self.syncs.extend(self.out.syncs.drain(..).map(|sync| sync.token));
        for (to, message) in self.out.shards.drain(..) {
            match message {
                ShardMessage::Image(image) => self.images.push((to, image)),
                ShardMessage::ControllerResponse { asker, response, .. } => self.responses.push((to, asker, *response)),
                ShardMessage::SpaceLevel(level) => self.levels.push(level),
                ShardMessage::Leaps(leaps) => self.leaps = leaps,
                other => panic!("{other:?}"),
            }
        }
    }

    fn begin(&mut self) {
        self.input(Input::Timeout);
    }

    fn end_sync(&mut self) {
        let token = self.syncs.remove(0);
        self.input(Input::Synced { token, result: Ok(()) });
    }

    /// The data shards adopt all they got.
    fn adopt(&mut self) {
        for (shard, image) in std::mem::take(&mut self.images) {
            self.input(Input::Shard(shard, ShardMessage::ImageAdopted { offset: image.offset() }));
        }
    }

    fn settle(&mut self) {
        self.begin();
        while !self.syncs.is_empty() {
            self.end_sync();
        }
        self.adopt();
    }

    fn create(&mut self, ticket: u64, name: &str) {
        let topic =
            CreatableTopic { name: name.into(), num_partitions: 1, replication_factor: 1, ..Default::default() };
        let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
        let request = Box::new(ControllerRequest::CreateTopics(request));
        self.input(Input::Shard(
            ShardId(1),
            ShardMessage::ControllerRequest { asker: Asker::Gateway(Ticket(ticket)), request, is_forwarded: false },
        ));
    }

    fn created(&mut self) -> Vec<(u64, ErrorCode)> {
        let code = |(_, asker, response): (ShardId, Asker, ControllerResponse)| match (asker, response) {
            (Asker::Gateway(ticket), ControllerResponse::CreateTopics(response)) => {
                (ticket.0, ErrorCode::try_from(response.topics[0].error_code).unwrap())
            }
            other => panic!("{other:?}"),
        };
        std::mem::take(&mut self.responses).into_iter().map(code).collect()
    }

    fn disk(mut self) -> MemoryDisk {
        self.shard.disk_mut().clone()
    }
}

#[test]
fn an_empty_directory_becomes_a_cluster_that_is_seen_only_once_it_is_durable() {
    let mut driver = Driver::open(&MemoryDisk::new(), 1);
    driver.begin();
    assert!(driver.images.is_empty(), "nothing is seen before the sync");
    driver.end_sync();
    assert_eq!(driver.images.len(), usize::from(SHARDS));
    let (_, image) = &driver.images[0];
    assert_eq!(image.cluster_id().len(), 22);
    assert_eq!(image.brokers().map(|broker| broker.id).collect::<Vec<_>>(), [BrokerId(1)]);
}

#[test]
fn an_answer_waits_for_its_commit_and_for_every_shard() {
    let mut driver = Driver::open(&MemoryDisk::new(), 1);
    driver.settle();
    driver.create(7, "t");
    assert_eq!((driver.syncs.len(), driver.images.len(), driver.responses.len()), (1, 0, 0));
    driver.end_sync();
    assert_eq!((driver.images.len(), driver.responses.len()), (2, 0));

    let images = std::mem::take(&mut driver.images);
    let adopted = |shard, image: &Image| Input::Shard(shard, ShardMessage::ImageAdopted { offset: image.offset() });
    driver.input(adopted(ShardId(1), &images[0].1));
    assert_eq!(driver.responses.len(), 0, "the other shard does not know the topic yet");
    driver.input(adopted(ShardId(2), &images[1].1));
    assert_eq!(driver.created(), [(7, ErrorCode::None)]);
}

#[test]
fn an_answer_that_saw_an_uncommitted_decision_waits_for_it() {
    let mut driver = Driver::open(&MemoryDisk::new(), 1);
    driver.settle();
    driver.create(1, "t");
    driver.create(2, "t");
    assert_eq!(driver.responses.len(), 0, "that the topic exists must not be told before it does");
    driver.settle();
    assert_eq!(driver.created(), [(1, ErrorCode::None), (2, ErrorCode::TopicAlreadyExists)]);
}

#[test]
fn one_sync_covers_all_that_came_meanwhile() {
    let mut driver = Driver::open(&MemoryDisk::new(), 1);
    driver.settle();
    driver.create(1, "a");
    driver.create(2, "b");
    driver.create(3, "c");
    assert_eq!(driver.syncs.len(), 1);
    driver.end_sync();
    driver.adopt();
    assert_eq!(driver.created(), [(1, ErrorCode::None)]);
    assert_eq!(driver.syncs.len(), 1);
    driver.end_sync();
    driver.adopt();
    assert_eq!(driver.created(), [(2, ErrorCode::None), (3, ErrorCode::None)]);
}

#[test]
fn a_restart_finds_the_cluster_and_resumes_no_epoch() {
    let mut driver = Driver::open(&MemoryDisk::new(), 1);
    driver.settle();
    driver.create(1, "t");
    driver.settle();
    let before = Arc::clone(driver.shard.image().unwrap());
    let disk = driver.disk();

    let mut driver = Driver::open(&disk, 2);
    driver.begin();
    assert!(driver.images.is_empty(), "the old image must not be adopted: its epochs are over");
    driver.settle();
    let after = driver.shard.image().unwrap();
    assert_eq!(after.cluster_id(), before.cluster_id());
    assert_eq!(after.topic("t").unwrap().id, before.topic("t").unwrap().id);
    let partition = after.topic("t").unwrap().partition(PartitionIndex(0)).unwrap();
    assert_eq!(partition.leader_epoch, LeaderEpoch(1));
    let incarnation = |image: &Image| image.broker(BrokerId(1)).map(|broker| broker.incarnation);
    assert_ne!(incarnation(after), incarnation(&before));
    assert_ne!(incarnation(after), Some(Incarnation(0)));
}

#[test]
fn a_decision_that_was_lost_before_its_commit_never_was() {
    let mut driver = Driver::open(&MemoryDisk::new(), 1);
    driver.settle();
    driver.create(1, "kept");
    driver.settle();
    let log = LogPath::root().join("cluster-metadata").join("00000000000000000000.log");
    driver.create(2, "lost");
    assert_eq!(driver.created(), [(1, ErrorCode::None)]);
    let mut disk = driver.disk();
    let bytes = disk.bytes_mut(&log).unwrap();
    bytes.truncate(bytes.len() - 1);

    let mut driver = Driver::open(&disk, 2);
    driver.settle();
    let names: Vec<_> = driver.shard.image().unwrap().topics().map(|topic| topic.name.to_string()).collect();
    assert_eq!(names, ["kept"]);
}

#[test]
fn stopping_answers_what_was_accepted_refuses_the_rest_and_checkpoints() {
    let mut driver = Driver::open(&MemoryDisk::new(), 1);
    driver.settle();
    driver.create(1, "t");
    driver.input(Input::Stop);
    driver.create(2, "u");
    assert_eq!(driver.created(), [(2, ErrorCode::NotController)]);
    assert!(driver.out.halt.is_none());
    driver.settle();
    driver.settle();
    assert_eq!(driver.created(), [(1, ErrorCode::None)]);
    assert!(matches!(driver.out.halt, Some(Halt::Stopped)), "{:?}", driver.out.halt);
    let disk = driver.disk();
    assert!(disk.bytes(&LogPath::root().join("cluster-metadata").join("checkpoint")).is_some());
}

#[test]
fn a_full_disk_refuses_decisions_until_there_is_room() {
    let mut driver = Driver::open(&MemoryDisk::new(), 1);
    driver.settle();
    let used = driver.shard.disk_mut().used();
    driver.shard.disk_mut().set_capacity(used);
    driver.create(1, "t");
    assert_eq!(driver.created(), [(1, ErrorCode::KafkaStorageError)]);
    driver.shard.disk_mut().set_capacity(u64::MAX);
    driver.input(Input::Shard(ShardId(1), ShardMessage::SpaceDropped));
    assert_eq!(driver.levels, [[SpaceLevel::Full; 2], [SpaceLevel::Ample; 2]].concat(), "both shards learn of both");
    driver.create(2, "t");
    driver.settle();
    assert_eq!(driver.created(), [(2, ErrorCode::None)]);
}

/// A broker that was stopped on a full disk must start again, although starting needs a write.
#[test]
fn a_full_disk_takes_deletions_and_starts() {
    let mut driver = Driver::open(&MemoryDisk::new(), 1);
    driver.settle();
    driver.create(1, "t");
    driver.settle();
    driver.responses.clear();
    for start in 2..22 {
        let mut disk = driver.disk();
        let used = disk.used();
        disk.set_capacity(used);
        driver = Driver::open(&disk, start);
        driver.settle();
        assert!(driver.shard.image().is_some());
        driver.create(1, "u");
        assert_eq!(driver.created(), [(1, ErrorCode::KafkaStorageError)]);
    }
    let request = DeleteTopicsRequest { topic_names: vec!["t".into()], ..Default::default() };
    let request = Box::new(ControllerRequest::DeleteTopics(request));
    let ask = ShardMessage::ControllerRequest { asker: Asker::Gateway(Ticket(2)), request, is_forwarded: false };
    driver.input(Input::Shard(ShardId(1), ask));
    driver.settle();
    assert!(driver.shard.image().unwrap().topic("t").is_none());
}

#[test]
fn a_full_disk_keeps_a_broker_from_starting() {
    let mut refused = 0;
    for capacity in 0.. {
        let mut disk = MemoryDisk::new();
        disk.set_capacity(capacity);
        match Driver::try_open(&disk, 1, &[]) {
            Ok(_) => break,
            Err(halt) => assert!(matches!(halt, Halt::Io { .. }), "{halt}"),
        }
        refused += 1;
    }
    assert!(refused > 100, "a log, an identity and a journal need more than {refused} bytes");
}

#[test]
fn a_failed_sync_halts_the_broker() {
    let mut driver = Driver::open(&MemoryDisk::new(), 1);
    driver.begin();
    let token = driver.syncs.remove(0);
    driver.input(Input::Synced { token, result: Err(std::io::ErrorKind::Other.into()) });
    assert!(matches!(driver.out.halt, Some(Halt::Io { action: "cannot sync", .. })));
    assert!(driver.images.is_empty());
}

#[test]
fn identity_and_log_are_made_again_from_each_other() {
    let mut driver = Driver::open(&MemoryDisk::new(), 1);
    driver.settle();
    let cluster = driver.shard.image().unwrap().cluster_id().to_owned();
    let directory = driver.shard.image().unwrap().brokers().next().unwrap().directory_id;
    let disk = driver.disk();

    let mut without_identity = disk.clone();
    without_identity.remove(&LogPath::root().join("highwater.meta")).unwrap();
    let mut driver = Driver::open(&without_identity, 2);
    driver.settle();
    assert_eq!(driver.shard.image().unwrap().cluster_id(), cluster);
    assert_eq!(driver.shard.image().unwrap().brokers().next().unwrap().directory_id, directory);

    // As power loss leaves a directory whose first sync never ended.
    let mut only_identity = MemoryDisk::new();
    let bytes = disk.bytes(&LogPath::root().join("highwater.meta")).unwrap().to_vec();
    only_identity.replace(&LogPath::root().join("highwater.meta"), &bytes).unwrap();
    let mut driver = Driver::open(&only_identity, 3);
    driver.settle();
    assert_eq!(driver.shard.image().unwrap().cluster_id(), cluster);
}

#[test]
fn a_directory_of_another_node_or_cluster_is_refused() {
    let mut driver = Driver::open(&MemoryDisk::new(), 1);
    driver.settle();
    let disk = driver.disk();
    let refused = |pairs: &[(&str, &str)]| Driver::try_open(&disk, 2, pairs).err().map(|halt| halt.to_string());
    assert_eq!(
        refused(&[("node.id", "2")]).as_deref(),
        Some("the data directory belongs to node.id 1, not 2; use its node.id or another directory"),
    );
    let other = refused(&[("cluster.id", "AAAAAAAAAAAAAAAAAAAAAQ")]).unwrap();
    assert!(other.ends_with("not AAAAAAAAAAAAAAAAAAAAAQ; use its cluster.id or another directory"), "{other}");
    assert_eq!(refused(&[]), None);
}

/// Node 1 of a cluster that has a name, and that others hold too.
const NAMED: [(&str, &str); 2] =
    [("cluster.id", "AAAAAAAAAAAAAAAAAAAAAQ"), ("listeners", "PLAINTEXT://a:1,INTERNAL://a:2")];

/// Node 2 addresses node 1 by the Raft id that it had before it lost its disk.
fn call() -> Input {
    let messages = RaftMessagesRequest {
        cluster_id: NAMED[0].1.into(),
        sender_node_id: 2,
        sender_raft_id: 22,
        sender_host: "b".into(),
        sender_port: 3,
        recipient_node_id: 1,
        recipient_raft_id: 11,
        ..Default::default()
    };
    let request = Box::new(QuorumRequest::RaftMessages(messages));
    Input::Shard(ShardId(1), ShardMessage::QuorumRequest { ticket: Ticket(1), request })
}

#[test]
fn a_first_node_without_its_disk_joins_the_member_that_contacts_it() {
    for was_contacted in [true, false] {
        let mut driver = Driver::try_open(&MemoryDisk::new(), 1, &NAMED).unwrap();
        driver.begin();
        if was_contacted {
            driver.shard.handle(Now::default(), call(), &mut driver.out);
        }
        let asks = driver
            .out
            .peers
            .iter()
            .any(|effect| matches!(effect, Effect::Connect { address, .. } if address.port == 3));
        assert_eq!(asks, was_contacted);
        let later = Now { mono: Instant::default() + Duration::from_secs(3), ..Now::default() };
        driver.shard.handle(later, Input::Timeout, &mut driver.out);
        assert_eq!(driver.shard.quorum().is_member(), !was_contacted, "it founds the cluster where nobody has it");
    }
}

/// The first node loses its disk and bootstraps its cluster a second time. It must stop, or it would acknowledge
/// records that the others never see.
#[test]
fn a_node_that_bootstrapped_its_cluster_twice_stops_permanently() {
    let at_once = [&NAMED[..], &[("controller.quorum.founding.delay.ms", "0")]].concat();
    let mut driver = Driver::try_open(&MemoryDisk::new(), 1, &at_once).unwrap();
    driver.settle();
    assert!(driver.shard.image().is_some());
    driver.shard.handle(Now::default(), call(), &mut driver.out);
    let Some(Halt::Refused(reason)) = driver.out.halt.take() else { panic!("it goes on") };
    assert!(reason.contains("set controller.quorum.bootstrap.servers to b:3"), "{reason}");
    let again = Driver::try_open(&driver.disk(), 2, &at_once).err().map(|halt| halt.to_string());
    assert_eq!(again, Some(Halt::Refused(reason).to_string()));
}

#[test]
fn a_log_that_lost_what_was_synced_is_damage() {
    let mut driver = Driver::open(&MemoryDisk::new(), 1);
    driver.settle();
    driver.create(1, "t");
    driver.settle();
    driver.create(2, "u");
    driver.settle();
    let mut disk = driver.disk();
    let log = LogPath::root().join("cluster-metadata").join("00000000000000000000.log");
    disk.bytes_mut(&log).unwrap()[70] ^= 1;
    let halt = Driver::try_open(&disk, 2, &[]).err().expect("the log is damaged");
    let Halt::Damaged(message) = halt else { panic!("{halt}") };
    assert!(message.contains("cluster-metadata/00000000000000000000.log"), "{message}");
}

/// What a data shard leaves of a partition: a directory, and how far its log was synced.
fn leave_partition(disk: &mut MemoryDisk, topic: &str, id: PartitionId, is_there: bool) {
    disk.create_dir(&LogPath::root().join(directory::PARTITIONS)).unwrap();
    if is_there {
        disk.create_dir(&directory::path_of(topic, id)).unwrap();
    }
    RecoveryPoints::open(disk, ShardId(1)).unwrap().record(disk, &[(id, Offset(5))]).unwrap();
}

/// A lone broker with the topics `a` and `b`, of which the second has lost its log.
fn half_of_two_topics() -> MemoryDisk {
    let mut driver = Driver::open(&MemoryDisk::new(), 1);
    driver.settle();
    driver.create(1, "a");
    driver.create(2, "b");
    driver.settle();
    driver.settle();
    let image = Arc::clone(driver.shard.image().unwrap());
    let mut disk = driver.disk();
    for (name, is_there) in [("a", true), ("b", false)] {
        let id = PartitionId { topic: image.topic(name).unwrap().id, index: PartitionIndex(0) };
        leave_partition(&mut disk, name, id, is_there);
    }
    // A topic that was deleted long ago, by a version that did not write that down.
    leave_partition(&mut disk, "c", PartitionId { topic: TopicId(99), index: PartitionIndex(0) }, false);
    disk
}

fn leaders(driver: &Driver) -> [Option<BrokerId>; 2] {
    let image = driver.shard.image().unwrap();
    ["a", "b"].map(|name| image.topic(name).unwrap().partition(PartitionIndex(0)).unwrap().leader)
}

fn directory_id(driver: &Driver) -> u128 {
    driver.shard.image().unwrap().broker(BrokerId(1)).unwrap().directory_id
}

#[test]
fn a_partition_whose_only_log_is_gone_has_no_leader_and_people_are_told() {
    let mut driver = Driver::open(&half_of_two_topics(), 2);
    driver.settle();
    assert_eq!(leaders(&driver), [Some(BrokerId(1)), None]);
    let told = driver.out.events.iter().filter_map(|event| match event {
        Event::ReplicaLost { topic, has_others, .. } => Some((topic.as_str(), *has_others)),
        _ => None,
    });
    assert_eq!(told.collect::<Vec<_>>(), [("b", false)]);
}

/// A broker crashes while it removes a partition's directory. The next start must not report a lost log.
#[test]
fn a_log_that_the_broker_had_put_aside_is_not_reported_lost() {
    let mut disk = half_of_two_topics();
    let mut driver = Driver::open(&disk, 2);
    driver.settle();
    let id = PartitionId { topic: driver.shard.image().unwrap().topic("b").unwrap().id, index: PartitionIndex(0) };
    disk.create_dir(&directory::deleted(&directory::path_of("b", id)).next().unwrap()).unwrap();
    let mut driver = Driver::open(&disk, 2);
    driver.settle();
    assert_eq!(leaders(&driver), [Some(BrokerId(1)), None], "it counts as missing all the same");
    assert!(!driver.out.events.iter().any(|event| matches!(event, Event::ReplicaLost { .. })));
}

/// Recovery points belong to a directory: without them nobody knows what was durable.
#[test]
fn a_directory_without_its_recovery_points_gets_a_new_id_and_serves_what_nobody_else_has() {
    let mut disk = half_of_two_topics();
    let mut driver = Driver::open(&disk, 2);
    driver.settle();
    let before = directory_id(&driver);
    for shard in ["0", "1"] {
        disk.remove(&LogPath::root().join("recovery-points").join(shard)).unwrap();
    }
    // Power is lost before the first sync: the new points are there, the new id is not.
    let identity = LogPath::root().join("highwater.meta");
    let old = disk.bytes(&identity).unwrap().to_vec();
    let mut disk = Driver::open(&disk, 3).disk();
    disk.put(&identity, old);
    let mut driver = Driver::open(&disk, 6);
    driver.settle();
    assert_ne!(directory_id(&driver), before);
    assert_eq!(leaders(&driver), [Some(BrokerId(1)), None], "what is not there is not served");
    assert!(driver.out.events.contains(&Event::DirectoryUntrusted));
    let after = directory_id(&driver);
    let mut driver = Driver::open(&driver.disk(), 7);
    driver.settle();
    assert_eq!(directory_id(&driver), after, "from now on it can be told");
    assert!(!driver.out.events.contains(&Event::DirectoryUntrusted));
}

/// The machine loses power, and the WAL that had the only durable copy of some records is gone.
#[test]
fn a_lone_broker_without_its_wal_starts_only_when_the_loss_is_accepted() {
    let mut disk = half_of_two_topics();
    let points = RecoveryPoints::directory();
    disk.put(&points.join("write-ahead.1.0000000000005a17.16384"), Vec::new());
    let Err(Halt::Damaged(message)) = Driver::try_open(&disk, 2, &[]) else { panic!("the broker starts") };
    assert!(message.starts_with("the file of shard 1 in write-ahead is missing; acknowledged"), "{message}");
    disk.rename(&points, &LogPath::root().join("elsewhere")).unwrap();
    let mut driver = Driver::open(&disk, 3);
    driver.settle();
    assert_eq!(leaders(&driver)[0], Some(BrokerId(1)));
}

fn remove_metadata(disk: &mut MemoryDisk) {
    let log = LogPath::root().join("cluster-metadata");
    for entry in disk.list(&log).unwrap() {
        disk.remove(&log.join(&entry.name)).unwrap();
    }
    disk.remove(&log).unwrap();
}

/// An operator removes a corrupt metadata log, as the error message advises. The node must then start and rejoin.
#[test]
fn a_node_that_has_lost_its_metadata_log_rejoins_and_does_not_bootstrap() {
    let mut driver = Driver::open(&MemoryDisk::new(), 1);
    driver.settle();
    driver.create(1, "t");
    driver.settle();
    driver.create(2, "u");
    driver.settle();
    let (member, image) = (driver.shard.quorum().id(), Arc::clone(driver.shard.image().unwrap()));
    let mut disk = driver.disk();
    remove_metadata(&mut disk);
    let halt = Driver::try_open(&disk, 2, &[]).err().expect("it knows no other node");
    assert!(halt.to_string().contains("set controller.quorum.bootstrap.servers"), "{halt}");

    let peer = [
        ("controller.quorum.bootstrap.servers", "127.0.0.1:1"),
        ("listeners", "PLAINTEXT://127.0.0.1:9092,INTERNAL://127.0.0.1:9093"),
        ("cluster.id", image.cluster_id()),
    ];
    let mut driver = Driver::try_open(&disk, 3, &peer).unwrap();
    assert_ne!(driver.shard.quorum().id(), member, "it may have voted");
    assert!(!driver.shard.quorum().is_member());
    driver.begin();
    assert!(driver.out.peers.is_empty(), "what is claimed of the old log must not be taken for the next one's");
    driver.end_sync();
    assert!(!driver.out.peers.is_empty(), "it asks to be let in");
    // The next start finds an empty log without a recovery point.
    let disk = driver.disk();
    assert!(Driver::try_open(&disk, 4, &peer).is_ok());
}

#[test]
fn the_same_seed_gives_the_same_bytes() {
    let run = || {
        let mut driver = Driver::open(&MemoryDisk::new(), 9);
        driver.settle();
        driver.create(1, "t");
        driver.settle();
        let disk = driver.disk();
        disk.bytes(&LogPath::root().join("cluster-metadata").join("00000000000000000000.log")).unwrap().to_vec()
    };
    assert_eq!(run(), run());
    assert!(!run().is_empty());
}

#[test]
fn a_stop_is_clean_once_all_shards_have_stopped() {
    for stopped in [SHARDS, SHARDS - 1] {
        let mut driver = Driver::open(&MemoryDisk::new(), 1);
        driver.settle();
        let epoch = driver.shard.image().unwrap().broker(BrokerId(1)).unwrap().epoch;
        (1..=stopped).for_each(|shard| driver.input(Input::Shard(ShardId(shard), ShardMessage::Stopped)));
        driver.input(Input::Stop);
        driver.settle();
        assert!(matches!(driver.out.halt, Some(Halt::Stopped)));
        let found = clean_stop::read(&mut driver.disk()).unwrap();
        assert_eq!(found, Some(epoch).filter(|_| stopped == SHARDS), "after {stopped} of {SHARDS}");
    }
}
