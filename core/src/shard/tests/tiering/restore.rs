//! Restore points, one a second, and the brokers that are restored from them.

mod backups;
mod ownership;

use highwater_wire::{
    DeleteTopicsRequest, FindCoordinatorRequest, HeartbeatRequest, InitProducerIdRequest, OffsetCommitRequest,
    SyncGroupRequest,
};

use super::super::transactions::{self, end, read_committed, write};
use super::*;
use crate::controller::quorum::QuorumConfig;
use crate::controller::{METADATA_LOG, QuorumHost, recover_quorum, revive_backup};
use crate::ids::{RaftId, Ticket};
use crate::message::{PartitionRequest, PartitionResponse};
use crate::metadata::record::{CredentialRecord, Record as MetadataRecord};
use crate::metadata::remote::RESTORE_EPOCH_STEP;
use crate::remote::point::RestorePoint;
use crate::remote::point::step::{Plan, Report, Step, StepRequest, Target};
use crate::restore::{
    Founder, Generations, Prune, Pruned, RestoreError, RestoreOptions, Restored, Selection, find_point, restore,
};
use crate::shard::DataInput;

type Pairs = &'static [(&'static str, &'static str)];

const INTERVAL: &str = "remote.storage.restore.point.interval.ms";
const KEY: Pairs = &[("encryption.master.keys", "AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQE=")];
const LARGE_EXTENTS: Pairs = &[("remote.storage.extent.bytes", "16384")];

const TIERED: Pairs =
    &[("remote.storage.enable", "true"), ("local.retention.bytes", "0"), ("internal.segment.bytes", "100")];
/// Its records stay in the tail of a restore point.
const NOT_YET_UPLOADED: Pairs = &[("remote.storage.enable", "true")];
const COMPACTED: Pairs = &[
    ("cleanup.policy", "compact"),
    ("internal.segment.bytes", "100"),
    ("min.cleanable.dirty.ratio", "0"),
    ("delete.retention.ms", "0"),
];

fn world_on(disk: MemoryDisk, broker: Pairs) -> World {
    let own = [
        (INTERVAL, "1000"),
        ("remote.storage.upload.interval.ms", "600000"),
        ("log.cleaner.backoff.ms", "250"),
        ("offsets.topic.num.partitions", "1"),
        ("transaction.state.log.num.partitions", "1"),
    ];
    let pairs: BTreeMap<_, _> = BROKER.iter().chain(&own).chain(broker).copied().collect();
    World::with(disk, &Vec::from_iter(pairs))
}

/// The metadata on a stopped node's disk.
fn stored_image(disk: &MemoryDisk, config: Arc<BrokerConfig>) -> Arc<Image> {
    let quorum = QuorumConfig { election_timeout: Duration::from_secs(1), seed: 0, fresh_id: RaftId(1) };
    let dir = LogPath::root().join(METADATA_LOG);
    let (host, _) = QuorumHost::open(&mut disk.clone(), dir, config, &quorum, Offset(0), Now::default()).unwrap();
    Arc::clone(host.machine().image())
}

impl Tiered {
    /// A broker with the topic `t`, a group coordinator, and producer 0 with the transactional id `x`.
    fn with_points(broker: Pairs, topic: &[(&str, &str)]) -> Self {
        let mut world = world_on(MemoryDisk::new(), broker);
        world.controller_decides(Request::Bootstrap { cluster_id: "test".to_owned(), founder: None });
        world.start();
        world.create_configured_topic("t", 1, topic);
        ask!(world, FindCoordinator, FindCoordinatorRequest { key: "g".into(), ..Default::default() }, 2);
        transactions::find(&mut world);

        let mut tiered = Self { world, objects: BTreeMap::new(), requests: 0, is_down: false };
        assert_eq!(tiered.init_producer(), 0);
        tiered
    }

    fn init_producer(&mut self) -> i64 {
        let transactional_id = Some("x".to_owned());
        let request = InitProducerIdRequest { transactional_id, transaction_timeout_ms: 600_000, ..Default::default() };
        ask!(self.world, InitProducerId, request, 4).producer_id
    }

    fn image(&self) -> Arc<Image> {
        Arc::clone(self.world.controller.image())
    }

    /// Changes the metadata without sending the broker an image.
    fn decide_unseen(&mut self, record: &MetadataRecord) {
        self.world.controller.apply(Offset(self.world.next_offset), record);
        self.world.next_offset += 1;
    }

    fn point(&mut self) -> Result<RestorePoint, RestoreError> {
        let masters = self.image().broker_config().encryption.master_keys.clone();
        find_point(self, &masters, Selection::default())
    }

    fn founder(&self, broker: Pairs) -> Founder {
        let config = Arc::clone(world_on(MemoryDisk::new(), broker).controller.image().broker_config());
        let seed = [self.names(names::CLAIMS).len() as u8; 32];
        Founder { config, seed, now: self.world.now, options: RestoreOptions::default() }
    }

    fn plan(&mut self) -> crate::restore::Plan {
        crate::restore::Plan::new(&self.point().unwrap(), &self.founder(&[])).unwrap()
    }

    fn restore_to_disk(&mut self) -> Result<(MemoryDisk, Restored), RestoreError> {
        let point = self.point()?;
        self.restore_point(&point, &[])
    }

    fn restore_point(&mut self, point: &RestorePoint, broker: Pairs) -> Result<(MemoryDisk, Restored), RestoreError> {
        let founder = self.founder(broker);
        let mut disk = MemoryDisk::new();
        let restored = restore(&mut disk, self, point, &founder, &mut ())?;
        Ok((disk, restored))
    }

    /// Restores and starts a broker, with its own copy of the bucket.
    fn restored(&mut self, broker: Pairs) -> Self {
        let point = self.point().unwrap();
        self.restored_from(&point, broker)
    }

    fn restored_from(&mut self, point: &RestorePoint, broker: Pairs) -> Self {
        let (disk, _) = self.restore_point(point, broker).unwrap();
        let image = stored_image(&disk, Arc::default());
        self.started(disk, &image, broker)
    }

    /// A broker that starts from a copy of this one's disk and metadata.
    fn copied(&self, broker: Pairs) -> Self {
        self.started(self.world.shard.data.partitions.memory_disk().clone(), &self.image(), broker)
    }

    fn started(&self, disk: MemoryDisk, image: &Image, broker: Pairs) -> Self {
        self.started_in(world_on(disk, broker), image, None)
    }

    /// The same broker, in a data directory with this birth time.
    fn moved(&self, created_ns: u64) -> Self {
        let disk = self.world.shard.data.partitions.memory_disk().clone();
        self.started_in(world_on(disk, &[]), &self.image(), Some(created_ns))
    }

    fn started_in(&self, mut world: World, image: &Image, directory_created_ns: Option<u64>) -> Self {
        let mut config = Arc::clone(world.controller.image().broker_config());
        Arc::make_mut(&mut config).directory_created_ns = directory_created_ns;
        world.controller = Controller::at(Image::from_snapshot(config, image.offset(), &image.to_records()).into());
        world.next_offset = image.offset().0 + 1;
        world.now.wall = self.world.now.wall;
        world.start();
        Self { world, objects: self.objects.clone(), requests: 0, is_down: false }
    }

    fn generation(&self) -> u64 {
        self.image().bucket().generation
    }

    fn prune(&mut self, generation: u64) -> Result<Pruned, RestoreError> {
        let config = Arc::clone(self.image().broker_config());
        Prune::plan(self, &config, generation)?.run(self, true, &mut |_| {})
    }

    fn names(&self, part: &str) -> Vec<String> {
        self.objects.keys().filter(|name| name.contains(part)).cloned().collect()
    }

    fn leader_epoch(&self) -> i32 {
        self.image().partition_named(("t", 0)).unwrap().1.leader_epoch.0
    }

    fn put(&mut self, key: &str, value: Option<&str>) {
        let bytes = |text: &str| Bytes::copy_from_slice(text.as_bytes());
        let mut builder = BatchBuilder::new(Compression::None);
        builder.push(&Record {
            timestamp: FIRST_MS,
            key: Some(bytes(key)),
            value: value.map(bytes),
            ..Record::default()
        });
        let response = ask!(self.world, Produce, produce(-1, "t", 0, builder.build()), 12);
        assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
    }

    /// The keys of all records.
    fn keys(&mut self) -> Vec<Bytes> {
        let mut keys = Vec::new();
        let mut offset = 0;
        while let Records::Inline(bytes) =
            ask!(self.world, Fetch, fetch(&[(0, offset)], 0), 12).responses.remove(0).partitions.remove(0).records
            && !bytes.is_empty()
        {
            for (header, batch) in Batches(bytes).map(Result::unwrap) {
                keys.extend(records(&batch, u64::MAX).unwrap().map(|record| record.unwrap().key.unwrap()));
                offset = header.next_offset();
            }
        }
        keys
    }

    /// Performs a step as for another broker.
    fn step(&mut self, step: Step) -> Report {
        let request = PartitionRequest::RestorePoint(Arc::new(StepRequest { token: 1, step: Some(step) }));
        let world = &mut self.world;
        world.shard.data.handle(world.now, DataInput::Request(SHARD, Ticket(0), request), &mut world.out);
        let Some((_, ShardMessage::PartitionResponse { response: PartitionResponse::RestorePoint(report), .. })) =
            world.out.shards.pop()
        else {
            panic!("a step gets its report at once")
        };
        world.handle(Input::Timeout);
        world.sync_all();
        *report
    }
}

#[track_caller]
fn assert_fails<T>(result: Result<T, RestoreError>, expected: &str) {
    let error = result.map(drop).expect_err(expected).to_string();
    assert!(error.contains(expected), "{error}");
}

#[test]
fn a_restored_broker_has_the_same_records_and_changes_nothing_of_the_old_generation() {
    let mut old = Tiered::with_points(&[], TIERED);
    old.produce(0..20);
    ask!(old.world, OffsetCommit, groups::commit("g", 7), 5);
    old.wait_s(8);
    let before = old.objects.clone();

    let mut new = old.restored(&[]);
    assert!(new.offset_at(EARLIEST_LOCAL) >= 18, "tiered records are not downloaded");
    assert_eq!(groups::fetched(&mut new.world, "g"), Ok(7));
    new.produce(20..25);
    assert_eq!(new.consume(0), Ok((0..25).collect()));
    new.delete_records_below(10);
    new.wait_s(10);
    assert!(before.iter().all(|(name, bytes)| new.objects.get(name) == Some(bytes)));

    let mut third = new.restored(&[]);
    assert_eq!(third.offset_at(EARLIEST), 10);
    assert_eq!(third.consume(10), Ok((10..25).collect()));
}

#[test]
fn each_restore_of_a_point_has_epochs_and_producer_ids_of_its_own() {
    let mut old = Tiered::with_points(&[], TIERED);
    old.wait_s(4);
    let mut first = old.restored(&[]);
    let mut second = old.restored(&[]);

    assert!(first.leader_epoch() >= old.leader_epoch() + RESTORE_EPOCH_STEP);
    assert!(second.leader_epoch() >= first.leader_epoch() + RESTORE_EPOCH_STEP);
    assert!(first.init_producer() > 1 << 32);
    assert!(second.init_producer() > first.init_producer() + (1 << 32));
}

#[test]
fn missing_replicas_are_a_problem_until_the_operator_accepts_fewer() {
    let mut old = Tiered::with_points(&[], &[]);
    let image = old.image();
    let (id, partition) = image.partition_named(("t", 0)).unwrap();
    let mut replicated = partition.to_record(id.topic, id.index);
    replicated.replicas.push(2);
    replicated.partition_epoch += 1;
    old.decide_unseen(&MetadataRecord::Partition(replicated));
    old.wait_s(4);

    let mut new = old.restored(&[]);
    assert!(new.problems().contains("restored topics lack replicas (1 of them; t had 2)"));
    new.configure_cluster("remote.storage.restore.replication.factor.max", 1);
    assert_eq!(new.problems(), "");
}

#[test]
fn an_open_transaction_is_aborted_and_its_producer_cannot_continue_it() {
    let mut old = Tiered::with_points(LARGE_EXTENTS, NOT_YET_UPLOADED);
    ask!(old.world, Produce, write(0, 0), 12);
    ask!(old.world, EndTxn, end(0, true), 5);
    ask!(old.world, Produce, write(1, 0), 12);
    transactions::commit_in_transaction(&mut old.world, 1, 5);
    old.wait_s(4);
    assert_eq!(old.restore_to_disk().unwrap().1.aborted_transactions, 1);

    let mut world = old.restored(LARGE_EXTENTS).world;
    let unknown = ErrorCode::InvalidProducerIdMapping.code();
    assert_eq!(ask!(world, Produce, write(1, 1), 12).responses[0].partition_responses[0].error_code, unknown);
    assert_eq!(ask!(world, EndTxn, end(1, true), 5).error_code, unknown);
    assert_eq!(read_committed(&mut world), (4, 4, 1));
    assert_eq!(groups::fetched(&mut world, "g"), Ok(-1));
}

#[test]
fn a_commit_waits_for_the_cut_but_not_for_a_coordinator_that_has_died() {
    for pause_s in [1, 3] {
        let mut broker = Tiered::with_points(&[(INTERVAL, "0")], &[]);
        ask!(broker.world, Produce, write(0, 0), 12);
        broker.step(Step::Prepare(Plan::default()));
        broker.step(Step::Hold(()));
        broker.world.send(end(0, true), 5);
        broker.wait_s(pause_s);

        let has_expired = pause_s == 3;
        assert_eq!(broker.world.answers.len(), usize::from(has_expired));
        assert_eq!(broker.step(Step::Release(())).failure.is_some(), has_expired, "a commit invalidates the cut");
        assert_eq!(read_committed(&mut broker.world), (2, 2, 0));
    }
}

/// Streams deletes what it has committed, and that commit may be later than the cut of the offsets.
#[test]
fn records_that_are_deleted_during_or_after_the_cut_stay_in_the_point() {
    let mut broker = Tiered::with_points(&[(INTERVAL, "0")], &[]);
    broker.produce(0..4);
    broker.wait_s(3);
    let topic_id = broker.image().topic("t").unwrap().id.into();
    let targets = vec![Target { topic_id, phase: Some(0), ..Target::default() }];
    broker.step(Step::Prepare(Plan { targets, ..Plan::default() }));
    broker.step(Step::Hold(()));
    broker.delete_records_below(2);
    broker.step(Step::Cut(0));
    broker.delete_records_below(4);
    broker.step(Step::Upload(1));
    broker.wait_s(1);

    let log = broker.step(Step::Upload(1)).logs.remove(0);
    assert_eq!((log.start, log.end, log.piece_bytes()), (0, 4, 4 * BATCH_BYTES as u64));
}

#[test]
fn a_cut_is_dropped_if_the_controller_has_meanwhile_begun_another_epoch() {
    let mut broker = Tiered::with_points(&[], COMPACTED);
    broker.wait_s(6);
    // A renewal of the lease would bring a new image, so its first request is lost.
    while broker.world.out.store.pop().is_none() {
        broker.world.advance(Duration::from_millis(250));
    }
    broker.put("a", Some("1"));
    let image = broker.image();
    let (id, partition) = image.partition_named(("t", 0)).unwrap();
    let mut elected = partition.to_record(id.topic, id.index);
    elected.leader_epoch += 1;
    elected.partition_epoch += 1;
    broker.decide_unseen(&MetadataRecord::Partition(elected));

    broker.wait_s(4);
    assert_eq!(broker.point().unwrap().number, image.bucket().point + 2);
}

#[test]
fn an_uncovered_topic_is_named_and_loses_its_offsets_and_groups_lose_their_members() {
    let mut old = Tiered::with_points(&[], &[]);
    old.produce(0..3);
    ask!(old.world, OffsetCommit, groups::commit("g", 3), 5);
    ask!(old.world, OffsetCommit, OffsetCommitRequest { retention_time_ms: 1 << 30, ..groups::commit("h", 3) }, 4);
    let member_id = groups::join_alone(&mut old.world, "i");
    let heartbeat =
        HeartbeatRequest { group_id: "i".into(), generation_id: 1, member_id: member_id.clone(), ..Default::default() };
    let sync = SyncGroupRequest { group_id: "i".into(), generation_id: 1, member_id, ..Default::default() };
    ask!(old.world, SyncGroup, sync, 3);
    old.wait_s(4);
    assert_eq!(ask!(old.world, Heartbeat, heartbeat.clone(), 3).error_code, 0);
    assert_eq!(old.plan().uncovered, ["t"]);
    assert!(old.warnings().contains("no restore point covers t;"));

    let mut new = old.restored(&[]);
    for group in ["g", "h"] {
        assert_eq!(groups::fetched(&mut old.world, group), Ok(3));
        assert_eq!(groups::fetched(&mut new.world, group), Ok(-1), "{group}");
    }
    assert_eq!(ask!(new.world, Heartbeat, heartbeat, 3).error_code, ErrorCode::UnknownMemberId.code());
    new.produce(0..1);
}

#[test]
fn an_idle_cluster_is_current_without_requests_or_garbage() {
    let mut broker = Tiered::with_points(&[], TIERED);
    broker.produce(0..5);
    broker.wait_s(4);
    broker.delete_records_below(5);
    broker.wait_s(20);
    assert_eq!((broker.names("/points/").len(), broker.log_objects()), (1, 0), "{:?}", broker.names(""));

    let before = (broker.requests, broker.image().bucket().attempt);
    broker.wait_s(10);
    assert_eq!((broker.requests, broker.image().bucket().attempt), before);
    let age = broker.world.shard.data.measures(broker.world.now.mono).restore_point_age;
    assert!(age.unwrap() <= Duration::from_secs(1));
}

#[test]
fn records_that_are_beyond_local_retention_at_once_are_uploaded_together() {
    let mut broker = Tiered::with_points(LARGE_EXTENTS, &[NOT_YET_UPLOADED[0], ("local.retention.ms", "20000")]);
    for offset in 0..10 {
        broker.produce(offset..offset + 1);
        broker.world.now.wall.0 += 20_001;
        broker.wait_s(1);
    }
    broker.wait_s(15);
    assert_eq!((broker.offset_at(EARLIEST_LOCAL), broker.log_objects()), (10, 2));
}

#[test]
fn points_share_their_pieces_and_merge_small_ones() {
    let mut old = Tiered::with_points(LARGE_EXTENTS, NOT_YET_UPLOADED);
    let mut counts = Vec::new();
    old.wait_s(3);
    for offset in 0..18 {
        old.produce(offset..offset + 1);
        old.wait_s(3);
        counts.push(old.point().unwrap().logs.iter().map(|log| log.pieces.len()).sum::<usize>());
    }
    assert_eq!(counts, (1..=16).chain(1..=2).collect::<Vec<_>>());
    assert_eq!(old.restored(LARGE_EXTENTS).consume(0), Ok((0..18).collect()));
}

#[test]
fn a_key_whose_tombstone_was_dropped_between_two_points_stays_deleted() {
    let mut old = Tiered::with_points(&[], COMPACTED);
    old.put("a", Some("1"));
    old.put("gone", Some("1"));
    old.wait_s(4);

    old.is_down = true;
    old.put("gone", None);
    for key in ["b", "c", "d"] {
        old.put(key, Some("1"));
        old.wait_s(70);
    }
    assert_eq!(old.keys(), ["a", "b", "c", "d"]);
    assert!(old.problems().contains("restore point is delayed: cannot write to the bucket: the key has"));

    old.is_down = false;
    old.wait_s(4);
    assert_eq!(old.problems(), "");
    assert_eq!(old.restored(&[]).keys(), ["a", "b", "c", "d"]);
}

#[test]
fn a_damaged_piece_fails_the_restore_and_is_replaced_once_it_is_deleted() {
    let mut old = Tiered::with_points(&[], COMPACTED);
    old.put("a", Some("1"));
    old.wait_s(6);
    let name = old.names("/points/data/").remove(0);
    let intact = old.objects[&name].clone();
    for damaged in [intact.slice(..10), [&[!intact[0]], &intact[1..]].concat().into()] {
        old.objects.insert(name.clone(), damaged);
        assert_fails(old.restore_to_disk(), &name);
    }
    assert_eq!(Generations::read(&mut old).unwrap().claimed.len(), 1, "a failed restore claims nothing");

    old.objects.remove(&name);
    old.put("b", Some("1"));
    old.wait_s(8);
    assert_eq!(old.restored(&[]).keys(), ["a", "b"]);
}

#[test]
fn a_long_transaction_that_blocks_uploads_is_named() {
    let mut broker = Tiered::with_points(LARGE_EXTENTS, NOT_YET_UPLOADED);
    ask!(broker.world, Produce, write(0, 0), 12);
    for _ in 0..3 {
        broker.put("large", Some(&"x".repeat(500_000)));
    }
    broker.wait_s(6);
    assert!(broker.problems().contains("the transaction of producer 0 has been open in t-0 since offset 0"));
    assert_fails(broker.point(), "no such restore point");

    ask!(broker.world, EndTxn, end(0, true), 5);
    broker.wait_s(6);
    assert_eq!(broker.point().unwrap().logs.iter().map(|log| log.end).max(), Some(5));
}

#[test]
fn credentials_reach_the_bucket_only_encrypted() {
    use highwater_security::sasl::{Credential, Hash};

    let with_user = |pairs| {
        let mut broker = Tiered::with_points(pairs, &[]);
        let credential = Credential::of_password(Hash::Sha256, &"password".into(), vec![1; 16]);
        let record = MetadataRecord::Credential(CredentialRecord::new("a-user-name", &credential, false));
        broker.decide_unseen(&record);
        broker.world.publish();
        broker.wait_s(6);
        assert!(broker.objects.values().all(|bytes| !String::from_utf8_lossy(bytes).contains("a-user-name")));
        broker
    };
    let mut keyless = with_user(&[]);
    assert!(keyless.problems().contains("set encryption.master.keys"));
    assert!(keyless.image().bucket().has_released(keyless.image().offset()), "garbage waits for no point");

    let mut old = with_user(KEY);
    assert!(old.restored(KEY).image().access().credential("a-user-name", Hash::Sha256).is_some());
    keyless.objects = old.objects;
    assert_fails(keyless.point(), "it is encrypted under the master key");
}

#[test]
fn the_keys_and_pieces_of_a_deleted_topic_leave_the_bucket() {
    let mut broker = Tiered::with_points(KEY, &[("cleanup.policy", "compact"), ("encryption", "on")]);
    broker.put("a", Some("1"));
    broker.wait_s(4);
    let config = Arc::clone(broker.image().broker_config());
    assert_eq!(broker.point().unwrap().image(Arc::clone(&config)).unwrap().data_key_count(), 1);

    ask!(broker.world, DeleteTopics, DeleteTopicsRequest { topic_names: vec!["t".into()], ..Default::default() }, 5);
    broker.wait_s(6);
    assert_eq!(broker.names("/points/").len(), 1);
    assert_eq!(broker.point().unwrap().image(config).unwrap().data_key_count(), 0);
}

#[test]
fn turning_points_off_deletes_them_and_releases_their_objects() {
    let mut broker = Tiered::with_points(&[], COMPACTED);
    broker.put("a", Some("1"));
    broker.wait_s(4);
    assert!(broker.point().is_ok() && broker.image().bucket().retained_since.is_some());

    let mut broker = broker.copied(&[(INTERVAL, "0")]);
    broker.wait_s(6);
    assert_eq!((broker.names("/points/").len(), broker.image().bucket().retained_since), (0, None));
}

#[test]
fn a_prune_keeps_what_the_restored_cluster_reads() {
    let mut old = Tiered::with_points(&[], TIERED);
    old.produce(0..20);
    old.wait_s(8);
    let generation = old.image().bucket().generation;
    assert_fails(old.prune(generation), "no other generation has a restore point");

    let mut new = old.restored(&[]);
    assert_fails(new.prune(generation), "may need it");
    new.delete_records_below(10);
    new.wait_s(8);
    assert!(new.prune(generation).unwrap().unused > 5, "the point and five extents of two records");
    assert_eq!(new.consume(10), Ok((10..20).collect()));

    new.delete_records_below(20);
    new.wait_s(8);
    new.prune(generation).unwrap();
    assert_eq!(new.names(&format!("{generation:016x}/")), [names::pruned(generation)]);
}

#[test]
fn a_recovered_quorum_and_a_restored_backup_give_up_their_generation() {
    let mut old = Tiered::with_points(&[], TIERED);
    old.wait_s(4);
    let (mut recovered, restored) = old.restore_to_disk().unwrap();
    let generation = |disk: &MemoryDisk| stored_image(disk, Arc::default()).bucket().generation;
    assert_eq!(generation(&recovered), restored.generation);

    let mut backup = recovered.clone();
    recover_quorum(&mut recovered, Now::default()).unwrap();
    revive_backup(&mut backup, Now::default(), false).unwrap();
    assert_eq!((generation(&recovered), generation(&backup)), (0, 0));

    // Sinks notice a restore by the epoch.
    let epoch =
        |disk: &MemoryDisk| stored_image(disk, Arc::default()).partition_named(("t", 0)).unwrap().1.leader_epoch.0;
    assert!(epoch(&backup) >= epoch(&recovered) + RESTORE_EPOCH_STEP);
}

/// A new consumer was given a position from the lost cluster, and skipped the new records below it.
#[test]
fn a_position_from_the_lost_cluster_skips_no_new_record() {
    let mut old = Tiered::with_points(&[], TIERED);
    old.produce(0..20);
    old.wait_s(8);
    let point = old.point().unwrap();
    old.produce(20..25);

    let mut new = old.restored_from(&point, &[]);
    assert_eq!(new.offset_at(-1), 20, "an idle partition has no gap, so its groups have no lag");
    assert_eq!(new.consume(25), Ok(Vec::new()));
    new.produce(100..110);
    assert_eq!(new.consume(25), Ok((100..110).collect()));

    new.wait_s(8);
    assert!(new.offset_at(EARLIEST_LOCAL) > 25, "the gap is only in the bucket");
    assert_eq!(new.consume(25), Ok((100..110).collect()));
    assert_eq!(new.consume(0), Ok((0..20).chain(100..110).collect()));
}

#[test]
fn each_restore_of_a_backup_goes_beyond_the_earlier_ones() {
    let mut old = Tiered::with_points(&[], TIERED);
    old.wait_s(4);
    let (backup, _) = old.restore_to_disk().unwrap();

    let restore_at = |minute: i64| {
        let mut disk = backup.clone();
        let wall = crate::time::WallMs(1_800_000_000_000 + minute * 60_000);
        revive_backup(&mut disk, Now { wall, ..Now::default() }, false).unwrap();
        let image = stored_image(&disk, Arc::default());
        let epoch = image.partition_named(("t", 0)).unwrap().1.leader_epoch.0;
        let restore = image.last_restore();
        [epoch.into(), restore.clock.into(), restore.offset_floor("t").0, image.next_producer_id()]
    };

    let first = restore_at(0);
    let second = restore_at(1);
    let distances: Vec<i64> = first.iter().zip(second).map(|(first, second)| second - first).collect();
    assert_eq!(distances, [60, 60, 60 << 14, 60 << 20]);
}
