//! Share groups on one broker, through Kafka's requests. The group `g` reads partition 0 of `t`.

mod delivery;
mod kept;
mod letters;
mod retention;
mod start;
mod waiting;
mod workers;

use highwater_wire::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use highwater_wire::delete_records::{DeleteRecordsPartition, DeleteRecordsTopic};
use highwater_wire::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequestGroup, DescribeShareGroupOffsetsResponsePartition,
};
use highwater_wire::incremental_alter_configs::{AlterConfigsResource, AlterableConfig};
use highwater_wire::share_acknowledge::AcknowledgeType::{self, Accept, Reject, Release, Renew};
use highwater_wire::share_fetch::{self, AcknowledgementBatch};
use highwater_wire::{
    AlterShareGroupOffsetsRequest, DeleteRecordsRequest, DescribeShareGroupOffsetsRequest,
    IncrementalAlterConfigsRequest, ShareFetchRequest, ShareGroupHeartbeatRequest, Uuid,
};

use super::*;
use crate::event::ShareWarning;

const NOTHING: [(i64, i16); 0] = [];
const TOPIC_RESOURCE: i8 = 2;
const BROKER_RESOURCE: i8 = 4;
const GROUP_RESOURCE: i8 = 32;

struct Group {
    world: World,
    name: &'static str,
    /// The next epoch of each member's session.
    epochs: BTreeMap<&'static str, i32>,
}

impl Group {
    /// A group with the member `a`, which starts at the earliest offset and has no backoff.
    fn new(settings: &[&str]) -> Self {
        Self::join(groups::world(), "g", settings)
    }

    /// A group without any setting, which has begun to read.
    fn with_defaults() -> Self {
        let mut group = Self { world: groups::world(), name: "g", epochs: BTreeMap::new() };
        group.heartbeat(0);
        group.fetch("a", 1);
        group
    }

    fn join(world: World, name: &'static str, settings: &[&str]) -> Self {
        let mut group = Self { world, name, epochs: BTreeMap::new() };
        group.configure(&["share.auto.offset.reset=earliest", "share.retry.backoff.ms=0"]);
        group.configure(settings);
        group.heartbeat(0);
        group
    }

    fn configure(&mut self, settings: &[&str]) {
        self.alter_configs(GROUP_RESOURCE, self.name, settings);
    }

    fn alter_configs(&mut self, resource_type: i8, name: &str, settings: &[&str]) {
        let configs = settings.iter().map(|setting| {
            let (name, value) = setting.split_once('=').unwrap();
            AlterableConfig { name: name.to_owned(), config_operation: 0, value: Some(value.to_owned()) }
        });
        let resource = AlterConfigsResource { resource_type, resource_name: name.into(), configs: configs.collect() };
        let request = IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };
        assert_eq!(ask!(self.world, IncrementalAlterConfigs, request, 1).responses[0].error_code, 0);
    }

    fn heartbeat(&mut self, member_epoch: i32) {
        let request = ShareGroupHeartbeatRequest {
            group_id: self.name.into(),
            member_id: "a".into(),
            member_epoch,
            rack_id: None,
            subscribed_topic_names: Some(vec!["t".into()]),
        };
        assert_eq!(ask!(self.world, ShareGroupHeartbeat, request, 1).error_code, 0);
    }

    fn topic_id(&self) -> Uuid {
        Uuid(self.world.controller.image().topic("t").unwrap().id.0)
    }

    /// Produces one batch with a record for each letter, which is its key. `-` is no key.
    fn produce(&mut self, keys: &str) {
        let timestamp = self.world.now.wall.0;
        let record = |key: u8| Record { timestamp, key: (key != b'-').then(|| vec![key].into()), ..Default::default() };
        self.produce_records(&keys.bytes().map(record).collect::<Vec<_>>());
    }

    fn produce_records(&mut self, records: &[Record]) {
        let mut builder = BatchBuilder::new(Compression::Lz4);
        for record in records {
            builder.push(record);
        }
        let response = ask!(self.world, Produce, produce(-1, "t", 0, builder.build()), 12);
        assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
    }

    fn delete_records_below(&mut self, offset: i64) {
        let topic = DeleteRecordsTopic {
            name: "t".into(),
            partitions: vec![DeleteRecordsPartition { partition_index: 0, offset }],
        };
        ask!(self.world, DeleteRecords, DeleteRecordsRequest { topics: vec![topic], timeout_ms: 1000 }, 2);
    }

    /// The member's next request, which fetches nothing.
    fn request(&mut self, member: &'static str, acknowledgements: &[(i64, i64, AcknowledgeType)]) -> ShareFetchRequest {
        let batches = acknowledgements.iter().map(|&(first_offset, last_offset, kind)| AcknowledgementBatch {
            first_offset,
            last_offset,
            acknowledge_types: vec![kind as i8],
        });
        let partitions =
            vec![share_fetch::FetchPartition { partition_index: 0, acknowledgement_batches: batches.collect() }];
        let next_epoch = self.epochs.entry(member).or_default();
        *next_epoch += 1;
        ShareFetchRequest {
            group_id: Some(self.name.into()),
            member_id: Some(member.into()),
            share_session_epoch: *next_epoch - 1,
            max_bytes: 0,
            is_renew_ack: acknowledgements.iter().any(|(.., kind)| *kind == Renew),
            topics: vec![share_fetch::FetchTopic { topic_id: self.topic_id(), partitions }],
            ..Default::default()
        }
    }

    /// The offsets and delivery counts that a member gets within 100 ms.
    fn fetch(&mut self, member: &'static str, max_records: i32) -> Vec<(i64, i16)> {
        let request = self.request(member, &[]);
        self.world.send(ShareFetchRequest { max_records, max_bytes: 1 << 20, share_acquire_mode: 1, ..request }, 2);
        self.world.sync_all();
        if self.world.answers.is_empty() {
            self.wait(100);
        }

        let row = self.last_row();
        let Records::Inline(batches) = row.records else { panic!("no records") };
        let sent = Batches(batches).flat_map(|batch| records(&batch.unwrap().1, 1 << 20).unwrap());
        let sent: Vec<i64> = sent.map(|record| record.unwrap().offset).collect();
        let ranges = row.acquired_records.iter();
        let acquired: Vec<_> = ranges
            .flat_map(|range| (range.first_offset..=range.last_offset).map(|at| (at, range.delivery_count)))
            .collect();
        assert!(acquired.iter().all(|(offset, _)| sent.contains(offset)), "{sent:?} lacks some of {acquired:?}");
        acquired
    }

    fn acknowledge(&mut self, member: &'static str, ranges: &[(i64, i64, AcknowledgeType)]) -> ErrorCode {
        let request = self.request(member, ranges);
        self.world.send(request, 2);
        self.world.sync_all();
        self.last_row().acknowledge_error_code.try_into().unwrap()
    }

    /// Closes a member's session with these acknowledgements.
    fn close(&mut self, member: &'static str, ranges: &[(i64, i64, AcknowledgeType)]) {
        let request = ShareFetchRequest { share_session_epoch: -1, ..self.request(member, ranges) };
        assert_eq!(ask!(self.world, ShareFetch, request, 2).error_code, 0);
        self.world.sync_all();
        self.epochs.remove(member);
    }

    /// Lets so many times 40 s pass, while the member `a` stays in the group.
    fn wait_with_heartbeats(&mut self, intervals: u32) {
        for _ in 0..intervals {
            self.heartbeat(0);
            self.wait(40_000);
        }
    }

    fn last_row(&mut self) -> share_fetch::PartitionData {
        let Some(AnyResponse::ShareFetch(mut response)) = self.world.answers.pop() else { panic!("no response") };
        assert_eq!(response.error_code, 0);
        response.responses.remove(0).partitions.remove(0)
    }

    fn create_letter_topic(&mut self) {
        let configs = [("errors.deadletterqueue.group.enable", "true"), ("max.message.bytes", "1000")];
        self.world.create_configured_topic("dlq.t", 1, &configs);
    }

    fn letters(&mut self) -> Vec<Record> {
        let mut request = fetch(&[(0, 0)], 0);
        request.topics[0].topic = "dlq.t".into();
        let response = ask!(self.world, Fetch, request, 12);
        let Records::Inline(batches) = response.responses[0].partitions[0].records.clone() else {
            panic!("no records")
        };
        Batches(batches).flat_map(|batch| records(&batch.unwrap().1, 1 << 20).unwrap()).map(Result::unwrap).collect()
    }

    fn reset(&mut self, start_offset: i64) -> ErrorCode {
        let partitions = vec![AlterShareGroupOffsetsRequestPartition { partition_index: 0, start_offset }];
        let topics = vec![AlterShareGroupOffsetsRequestTopic { topic_name: "t".into(), partitions }];
        let request = AlterShareGroupOffsetsRequest { group_id: self.name.into(), topics };
        ask!(self.world, AlterShareGroupOffsets, request, 0).error_code.try_into().unwrap()
    }

    /// The start offset and the lag.
    fn position(&mut self) -> (i64, i64) {
        let row = self.offsets();
        (row.start_offset, row.lag)
    }

    fn offsets(&mut self) -> DescribeShareGroupOffsetsResponsePartition {
        let groups = vec![DescribeShareGroupOffsetsRequestGroup { group_id: self.name.into(), topics: None }];
        let response = ask!(self.world, DescribeShareGroupOffsets, DescribeShareGroupOffsetsRequest { groups }, 1);
        response.groups[0].topics[0].partitions[0].clone()
    }

    fn wait(&mut self, millis: u32) {
        self.world.now.wall.0 += i64::from(millis);
        self.world.advance(Duration::from_millis(millis.into()));
        self.world.sync_all();
    }

    fn restart(self) -> Self {
        let passed = self.world.now.mono.since(Instant(1));
        let mut group = Self { world: self.world.restart(), name: self.name, epochs: BTreeMap::new() };
        group.wait(passed.as_millis() as u32);
        group
    }

    fn warnings(&self) -> Vec<ShareWarning> {
        let warning = |event: &Event| if let Event::Share(event) = event { Some(event.warning.clone()) } else { None };
        self.world.events.iter().filter_map(warning).collect()
    }
}

fn header<'a>(letter: &'a Record, name: &str) -> Option<&'a str> {
    let (_, value) = letter.headers.iter().find(|(key, _)| key.strip_prefix("__dlq.errors.") == Some(name))?;
    str::from_utf8(value.as_ref()?).ok()
}
