//! Tiered storage on one broker, with a bucket in memory. Each batch of the topic `t` has one record and its own segment.

mod jobs;
mod restore;

use highwater_wire::delete_records::{DeleteRecordsPartition, DeleteRecordsTopic};
use highwater_wire::describe_log_dirs::RemoteStatus;
use highwater_wire::incremental_alter_configs::{AlterConfigsResource, AlterableConfig};
use highwater_wire::list_offsets::{ListOffsetsPartition, ListOffsetsTopic};
use highwater_wire::{
    DeleteRecordsRequest, DescribeLogDirsRequest, IncrementalAlterConfigsRequest, ListOffsetsRequest,
};

use super::*;
use crate::remote::names;
use crate::remote::store::{BlockingStore, Operation, StoreError, StoreResponse, StoreResult};

const BROKER: &[(&str, &str)] = &[
    ("remote.storage.url", "file:///bucket"),
    ("remote.storage.delete.delay.ms", "1000"),
    ("remote.storage.extent.bytes", "128"),
    ("remote.storage.page.entries", "2"),
    ("remote.storage.restore.point.interval.ms", "0"),
    ("remote.storage.upload.interval.ms", "1000"),
];

const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;

/// The timestamp of offset 0. Each offset adds a millisecond.
const FIRST_MS: i64 = 900_000;

const BATCH_BYTES: i64 = 68;

struct Tiered {
    world: World,
    objects: BTreeMap<String, Bytes>,
    /// Without those for the cluster's lease.
    requests: usize,
    is_down: bool,
}

impl Tiered {
    fn with_objects(objects: BTreeMap<String, Bytes>) -> Self {
        let mut world = World::with(MemoryDisk::new(), BROKER);
        world.controller_decides(Request::Bootstrap { cluster_id: "test".to_owned(), founder: None });
        world.start();
        let configs =
            [("remote.storage.enable", "true"), ("local.retention.bytes", "0"), ("internal.segment.bytes", "100")];
        world.create_configured_topic("t", 2, &configs);
        Self { world, objects, requests: 0, is_down: false }
    }

    /// A broker whose partition 0 has 20 records, all of them only in the bucket.
    fn new() -> Self {
        let mut tiered = Self::with_objects(BTreeMap::new());
        tiered.produce(0..20);
        tiered.wait_s(5);
        assert_eq!(tiered.offset_at(EARLIEST_LOCAL), 20);
        tiered
    }

    fn restart(self) -> Self {
        let disk = self.world.shard.data.partitions.memory_disk().clone();
        self.restart_on(disk)
    }

    fn restart_on(self, disk: MemoryDisk) -> Self {
        let fresh = World::with(disk, BROKER);
        let mut world = World { controller: self.world.controller, next_offset: self.world.next_offset, ..fresh };
        world.start();
        Self { world, ..self }
    }

    fn perform(&mut self, operation: Operation) -> StoreResult {
        self.requests += usize::from(!format!("{operation:?}").contains(names::CLAIMS));
        let mut response = StoreResponse::default();
        match operation {
            _ if self.is_down => return Err(StoreError::Rejected("the key has expired".to_owned())),
            Operation::Put { name, parts } => drop(self.objects.insert(name, parts.concat().into())),
            Operation::Swap { name, expected, .. } if self.objects.get(&name) != expected.as_ref() => {
                return Err(StoreError::Conflict);
            }
            Operation::Swap { name, body, .. } => drop(self.objects.insert(name, body)),
            Operation::Get { name, range } => {
                let object = self.objects.get(&name).ok_or(StoreError::NotFound)?;
                response.body =
                    range.map_or(object.clone(), |range| object.slice(range.start as usize..range.end as usize));
            }
            Operation::Delete(names) => self.objects.retain(|name, _| !names.contains(name)),
            Operation::List { prefix, after } => {
                let is_listed = |name: &&String| name.starts_with(&prefix) && Some(*name) > after.as_ref();
                response.names = self.objects.keys().filter(is_listed).cloned().collect();
            }
        }
        Ok(response)
    }

    fn wait_s(&mut self, seconds: u32) {
        for _ in 0..4 * seconds {
            while let Some(request) = self.world.out.store.pop() {
                let result = self.perform(request.operation);
                self.world.handle(Input::Stored(request.id, result.into()));
            }
            self.world.sync_all();
            self.world.advance(Duration::from_millis(250));
        }
    }

    /// After a restore, the records get offsets beyond its gap instead of these.
    fn produce(&mut self, offsets: std::ops::Range<i64>) {
        let floor = self.world.controller.image().last_restore().offset_floor("t").0;
        for offset in offsets {
            let mut builder = BatchBuilder::new(Compression::None);
            builder.push(&Record { timestamp: FIRST_MS + offset, ..Record::default() });
            let response = ask!(self.world, Produce, produce(-1, "t", 0, builder.build()), 12);
            let base_offset = response.responses[0].partition_responses[0].base_offset;
            assert!(
                if floor > 0 { base_offset >= floor } else { base_offset == offset },
                "{offset} is at {base_offset}"
            );
        }
    }

    /// The offsets from `offset` to the end, as their records' timestamps give them.
    fn consume(&mut self, mut offset: i64) -> Result<Vec<i64>, i16> {
        let mut offsets = Vec::new();
        loop {
            self.world.send(fetch(&[(0, offset)], 500), 12);
            self.wait_s(1);
            let row = self.world.fetched().responses.remove(0).partitions.remove(0);
            match row.records {
                _ if row.error_code != 0 => return Err(row.error_code),
                Records::Inline(bytes) if !bytes.is_empty() => {
                    for (header, _) in Batches(bytes).map(Result::unwrap) {
                        offsets.extend((!header.is_control()).then_some(header.max_timestamp - FIRST_MS));
                        offset = header.next_offset();
                    }
                }
                _ => return Ok(offsets),
            }
        }
    }

    fn offset_at(&mut self, timestamp: i64) -> i64 {
        let partitions = vec![ListOffsetsPartition { timestamp, ..Default::default() }];
        let topics = vec![ListOffsetsTopic { name: "t".into(), partitions }];
        self.world.send(ListOffsetsRequest { replica_id: -1, topics, ..Default::default() }, 11);
        self.wait_s(1);
        let Some(AnyResponse::ListOffsets(response)) = self.world.answers.pop() else { panic!("no response") };
        response.topics[0].partitions[0].offset
    }

    fn configure(&mut self, name: &str, value: impl ToString) -> i16 {
        self.configure_resource((2, "t"), name, value)
    }

    fn configure_cluster(&mut self, name: &str, value: impl ToString) {
        assert_eq!(self.configure_resource((4, ""), name, value), 0);
    }

    fn configure_resource(&mut self, (resource_type, resource): (i8, &str), name: &str, value: impl ToString) -> i16 {
        let configs =
            vec![AlterableConfig { name: name.to_owned(), config_operation: 0, value: Some(value.to_string()) }];
        let resources = vec![AlterConfigsResource { resource_type, resource_name: resource.into(), configs }];
        let request = IncrementalAlterConfigsRequest { resources, validate_only: false };
        ask!(self.world, IncrementalAlterConfigs, request, 1).responses[0].error_code
    }

    fn delete_records_below(&mut self, offset: i64) {
        let partitions = vec![DeleteRecordsPartition { partition_index: 0, offset }];
        let request = DeleteRecordsRequest {
            topics: vec![DeleteRecordsTopic { name: "t".into(), partitions }],
            timeout_ms: 1000,
        };
        assert_eq!(ask!(self.world, DeleteRecords, request, 2).topics[0].partitions[0].low_watermark, offset);
    }

    fn problems(&mut self) -> String {
        self.status().problems.join("\n")
    }

    fn warnings(&mut self) -> String {
        self.status().warnings.join("\n")
    }

    fn status(&mut self) -> RemoteStatus {
        let mut response = ask!(self.world, DescribeLogDirs, DescribeLogDirsRequest::default(), 5);
        response.results.remove(0).remote.unwrap()
    }

    fn log_objects(&self) -> usize {
        self.objects.keys().filter(|name| name.contains("/logs/")).count()
    }
}

/// The broker runs while a command waits.
impl BlockingStore for Tiered {
    fn execute_all(&mut self, operations: Vec<Operation>) -> Vec<StoreResult> {
        operations.into_iter().map(|operation| self.perform(operation)).collect()
    }

    fn now(&self) -> WallMs {
        self.world.now.wall
    }

    fn sleep(&mut self, duration: Duration) {
        self.wait_s(duration.as_secs() as u32 + 1);
    }
}

#[test]
fn records_are_read_and_found_in_both_tiers_after_a_restart() {
    let mut tiered = Tiered::new();
    assert_eq!(tiered.offset_at(MAX_TIMESTAMP), 19);
    tiered.configure("local.retention.bytes", -2);
    tiered.produce(20..23);

    let mut tiered = tiered.restart();
    assert_eq!(tiered.consume(0), Ok((0..23).collect()));
    let asked = [EARLIEST, EARLIEST_LOCAL, LATEST_TIERED, FIRST_MS + 7, FIRST_MS + 21, FIRST_MS + 23];
    assert_eq!(asked.map(|timestamp| tiered.offset_at(timestamp)), [0, 20, 22, 7, 21, -1]);
}

#[test]
fn an_idle_partition_causes_no_requests() {
    let mut tiered = Tiered::new();
    let before = tiered.requests;
    tiered.wait_s(60);
    assert_eq!(tiered.requests, before);
}

#[test]
fn a_local_partition_does_not_wait_for_a_tiered_one() {
    let mut tiered = Tiered::new();
    tiered.world.append(1, &["a"]);
    tiered.world.send(fetch(&[(0, 0), (1, 0)], 500), 12);
    let rows = tiered.world.fetched().responses.remove(0).partitions;
    assert_eq!(
        rows.iter().map(|row| (row.error_code, row.records.is_empty())).collect::<Vec<_>>(),
        [(0, true), (0, false)]
    );
}

#[test]
fn an_outage_is_reported_and_deletes_nothing() {
    let mut tiered = Tiered::new();
    tiered.is_down = true;
    tiered.produce(20..25);
    assert_eq!(tiered.consume(0), Err(ErrorCode::KafkaStorageError.code()));
    assert_eq!(tiered.consume(20), Ok((20..25).collect()));
    assert!(tiered.problems().contains("cannot upload to the object store: t-0: the key has expired"));

    tiered.is_down = false;
    tiered.wait_s(10);
    assert_eq!(tiered.offset_at(EARLIEST_LOCAL), 25);
    assert_eq!(tiered.consume(0), Ok((0..25).collect()));
    assert_eq!(tiered.problems(), "");
}

#[test]
fn a_version_that_does_not_know_storage_errors_gets_one_that_it_retries() {
    let mut tiered = Tiered::new();
    tiered.is_down = true;
    for (version, expected) in [(5, ErrorCode::NotLeaderOrFollower), (6, ErrorCode::KafkaStorageError)] {
        tiered.world.send(fetch(&[(0, 0)], 500), version);
        tiered.wait_s(1);
        assert_eq!(tiered.world.fetched().responses[0].partitions[0].error_code, expected.code());
    }

    tiered.world.set_space_level(SpaceLevel::Full);
    for (version, expected) in [(3, ErrorCode::NotLeaderOrFollower), (4, ErrorCode::KafkaStorageError)] {
        let response = ask!(tiered.world, Produce, produce(-1, "t", 0, batch(&["a"])), version);
        assert_eq!(response.responses[0].partition_responses[0].error_code, expected.code());
    }
}

#[test]
fn a_corrupt_extent_fails_only_its_own_reads() {
    let mut tiered = Tiered::new();
    let (name, extent) = tiered.objects.iter_mut().find(|(_, object)| object.starts_with(&[0; 8])).unwrap();
    let name = name.clone();
    *extent = [&[1], &extent[1..]].concat().into();

    assert_eq!(tiered.consume(0), Err(ErrorCode::KafkaStorageError.code()));
    assert_eq!(tiered.consume(2), Ok((2..20).collect()));
    assert!(tiered.problems().contains(&name));
}

#[test]
fn records_are_deleted_without_the_store() {
    let mut tiered = Tiered::new();
    tiered.is_down = true;
    tiered.delete_records_below(7);

    let mut tiered = Tiered { is_down: false, ..tiered.restart() };
    assert_eq!(tiered.consume(6), Err(ErrorCode::OffsetOutOfRange.code()));
    assert_eq!(tiered.consume(7), Ok((7..20).collect()));
    assert_eq!(tiered.offset_at(FIRST_MS), 7);
}

#[test]
fn uploads_resume_when_the_records_of_a_lost_manifest_are_deleted() {
    let mut tiered = Tiered::new().restart();
    tiered.objects.retain(|_, object| !object.starts_with(b"HWmf"));
    tiered.produce(20..21);
    tiered.wait_s(5);
    assert_eq!(tiered.offset_at(EARLIEST_LOCAL), 20);

    tiered.delete_records_below(20);
    tiered.wait_s(15);
    assert_eq!((tiered.offset_at(EARLIEST_LOCAL), tiered.log_objects()), (21, 2));
    assert_eq!(tiered.consume(20), Ok(vec![20]));
}

/// An unreadable page below the log start offset was dropped, and its bytes then counted as those of newer records.
#[test]
fn the_bytes_of_a_lost_page_do_not_expire_newer_records() {
    let mut tiered = Tiered::new();
    let before = tiered.objects.clone();
    tiered.produce(20..21);
    tiered.wait_s(5);

    // Only the new root is left.
    let mut tiered = tiered.restart();
    tiered.objects.retain(|name, object| !(object.starts_with(b"HWmf") && before.contains_key(name)));

    tiered.delete_records_below(20);
    tiered.configure("retention.bytes", BATCH_BYTES);
    tiered.wait_s(15);
    assert_eq!(tiered.consume(20), Ok(vec![20]));
}

#[test]
fn retention_by_size_and_then_by_time_empties_the_bucket() {
    let mut tiered = Tiered::new();
    tiered.configure("retention.bytes", 6 * BATCH_BYTES);
    tiered.wait_s(2);
    assert_eq!(tiered.offset_at(EARLIEST), 14);

    tiered.configure("retention.ms", 1000);
    tiered.wait_s(5);
    assert_eq!(tiered.offset_at(EARLIEST), 14, "the timestamps are old, but the appends are not");

    tiered.world.now.wall.0 += 1001;
    tiered.wait_s(5);
    assert_eq!((tiered.offset_at(EARLIEST), tiered.log_objects()), (20, 0));
}

#[test]
fn a_new_leader_deletes_what_its_predecessor_did_not_commit() {
    let mut tiered = Tiered::new();
    let committed = tiered.objects.clone();
    tiered.world.lacks_controller = true;
    tiered.produce(20..22);
    tiered.wait_s(3);
    assert_eq!(tiered.offset_at(EARLIEST_LOCAL), 20);
    let orphans: Vec<_> = tiered.objects.keys().filter(|name| !committed.contains_key(*name)).cloned().collect();
    assert!(!orphans.is_empty());

    let mut tiered = tiered.restart();
    tiered.wait_s(5);
    assert!(orphans.iter().all(|name| !tiered.objects.contains_key(name)));
    assert_eq!(tiered.consume(0), Ok((0..22).collect()));
}

#[test]
fn turning_tiering_off_must_be_confirmed_and_empties_the_bucket() {
    let mut tiered = Tiered::new();
    assert_eq!(tiered.configure("remote.storage.enable", false), ErrorCode::InvalidConfig.code());
    tiered.configure("remote.log.delete.on.disable", true);
    assert_eq!(tiered.configure("remote.storage.enable", false), 0);

    tiered.wait_s(5);
    assert_eq!((tiered.offset_at(EARLIEST), tiered.log_objects()), (20, 0));
    assert_eq!(tiered.world.controller.image().retired_logs().count(), 0);
}

#[test]
fn the_prefix_of_another_cluster_is_left_alone() {
    let foreign = BTreeMap::from([(names::claim(1, 99), Bytes::new())]);
    let mut tiered = Tiered::with_objects(foreign.clone());
    tiered.produce(0..3);
    tiered.wait_s(5);
    assert!(tiered.problems().contains("another cluster has claimed it"));
    assert_eq!((tiered.offset_at(EARLIEST_LOCAL), tiered.objects), (0, foreign));
}

/// A batch of one record from an idempotent producer.
fn idempotent_batch() -> Bytes {
    let mut builder = BatchBuilder::new(Compression::None).producer(5, 0, 0);
    builder.push(&Record { timestamp: FIRST_MS, ..Record::default() });
    builder.build()
}

/// Regression: an uncleanly elected leader started again at the bucket's end without the producers' state, and appended
/// a retried batch a second time.
#[test]
fn a_leader_behind_the_bucket_recognises_a_retry_of_an_uploaded_batch() {
    let mut tiered = Tiered::with_objects(BTreeMap::new());
    ask!(tiered.world, Produce, produce(-1, "t", 0, idempotent_batch()), 12);
    tiered.wait_s(5);
    assert_eq!(tiered.offset_at(LATEST_TIERED), 0);

    let mut tiered = tiered.restart_on(MemoryDisk::new());
    tiered.wait_s(1);
    let response = ask!(tiered.world, Produce, produce(-1, "t", 0, idempotent_batch()), 12);
    let retry = &response.responses[0].partition_responses[0];
    assert_eq!((retry.error_code, retry.base_offset), (0, 0));
}

/// Regression: a new leader that waited for the bucket's root served consumers from its short log. It reported uploaded
/// offsets as out of range, which resets a consumer.
#[test]
fn a_leader_behind_the_bucket_serves_no_consumer_until_it_has_started_again() {
    let mut tiered = Tiered::new().restart_on(MemoryDisk::new());
    tiered.is_down = true;
    assert_eq!(tiered.consume(10), Err(ErrorCode::NotLeaderOrFollower.code()));

    tiered.is_down = false;
    tiered.wait_s(10);
    assert_eq!(tiered.consume(10), Ok((10..20).collect()));
}
