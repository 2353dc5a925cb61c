use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;

use highwater_connect_api::model::{Kind, Schema, Value};
use highwater_connect_api::{Data, Header};
use highwater_connect_converters::json;

use super::simulation::Memory;
use super::*;
use crate::budget::Budget;
use crate::store::Store;

/// Tolerates every error, and keeps the offsets.
#[derive(Default)]
pub(super) struct Rejected(Vec<i64>);

impl Rejections for Rejected {
    fn reject<'a>(&'a mut self, origin: &'a Origin, _: Error) -> Pending<'a, Result<()>> {
        self.0.push(origin.offset);
        Box::pin(async { Ok(()) })
    }
}

pub(super) fn partition(index: i32) -> TopicPartition {
    let mut partition = TopicPartition::new("t", Default::default());
    partition.index.0 = index;
    partition
}

pub(super) fn topic_ids(id: &str) -> TopicIds {
    [("t".to_owned(), id.to_owned())].into()
}

pub(super) fn record(index: i32, offset: i64, value: &str) -> Record {
    let origin = Some(Origin { partition: Arc::new(partition(index)), offset });
    Record { origin, ..Record::new("t".into(), Data::NULL, Data::schemaless(json::read(value.as_bytes()).unwrap())) }
}

/// A task that has opened partitions 0 and 1.
struct Scene {
    sink: ObjectSink,
    store: Memory,
    now_ms: Rc<Cell<i64>>,
    rejected: Rejected,
}

impl Scene {
    async fn new(keys: &[(&str, &str)]) -> Self {
        let (config, store, now_ms) = (crate::keys::config(keys), Memory::new(0), Rc::new(Cell::new(0)));
        let ledger = Ledger::new(Box::new(store.clone()), "ledger".to_owned(), 1);
        let (share, clock) = (Arc::<Budget>::default().join(config.integer("buffer.bytes.max")), Rc::clone(&now_ms));
        let sink = ObjectSink::new(
            Settings::new(&config).unwrap(),
            ledger,
            share,
            Box::new(move || clock.get()),
            Warnings::default(),
        );
        let mut scene = Self { sink, store, now_ms, rejected: Rejected::default() };
        assert!(scene.open().await.is_empty());
        scene
    }

    async fn open(&mut self) -> Vec<i64> {
        self.open_topic("first").await.unwrap()
    }

    async fn open_topic(&mut self, id: &str) -> Result<Vec<i64>> {
        let offsets = self.sink.open(&[partition(0), partition(1)], &SinkOffsets::new(), &topic_ids(id)).await?;
        Ok(offsets.into_values().collect())
    }

    async fn put(&mut self, records: impl IntoIterator<Item = Record>) -> Result<()> {
        let records: Vec<_> = records.into_iter().collect();
        let origins = records.iter().filter_map(|record| record.origin.as_ref());
        let ends = origins.map(|origin| (TopicPartition::clone(&origin.partition), origin.offset + 1)).collect();
        self.sink.put(SinkBatch { records, ends }, &mut self.rejected).await
    }

    async fn flush_at(&mut self, now_ms: i64) -> Vec<i64> {
        self.now_ms.set(now_ms);
        self.sink.flush(Flush::Due).await.unwrap().into_values().collect()
    }

    fn paths(&self) -> Vec<String> {
        self.store
            .objects()
            .into_keys()
            .filter(|path| !path.starts_with("ledger/") && !path.starts_with("topics/_"))
            .collect()
    }

    fn text(&self) -> String {
        self.paths().iter().map(|path| String::from_utf8_lossy(&self.store.objects()[path]).into_owned()).collect()
    }
}

#[tokio::test]
async fn objects_end_at_flush_size_and_on_a_quiet_topic_by_the_clock() {
    let mut scene = Scene::new(&[("flush.size", "2")]).await;
    scene.put((0..5).map(|offset| record(1, offset, "1"))).await.unwrap();
    assert_eq!(scene.flush_at(59_999).await, [4]);
    assert_eq!(scene.flush_at(60_000).await, [5]);
    assert_eq!(scene.paths(), [0, 2, 4].map(|offset| format!("topics/t/partition=1/t+1+000000000{offset}.json")));
}

#[tokio::test]
async fn the_time_of_records_ends_objects() {
    let mut scene = Scene::new(&[("rotate.interval.ms", "10"), ("timestamp.extractor", "Record")]).await;
    let records =
        (0..).zip([100, 109, 90, 110, 119]).map(|(at, ms)| Record { timestamp: Some(ms), ..record(0, at, "1") });
    scene.put(records).await.unwrap();
    assert_eq!(scene.flush_at(1000).await, [3]);
}

#[tokio::test]
async fn alternating_schemas_make_one_object_each() {
    for format in ["AvroFormat", "ParquetFormat"] {
        let mut scene = Scene::new(&[("format.class", format)]).await;
        let records = (0..20).map(|offset| {
            let (kind, value) =
                if offset % 2 == 0 { (Kind::Int32, Value::Int32(1)) } else { (Kind::Date, Value::Date(1)) };
            Record { value: Data::new(&Arc::new(Schema::new(kind)), value), ..record(0, offset, "0") }
        });
        scene.put(records).await.unwrap();
        assert_eq!((scene.flush_at(60_000).await, scene.paths().len()), (vec![20], 2));
    }
}

#[tokio::test]
async fn the_largest_partition_is_written_when_memory_is_short() {
    let mut scene = Scene::new(&[("buffer.bytes.max", "1048576")]).await;
    let large = format!("\"{}\"", "x".repeat(100_000));
    scene.put([record(0, 0, "1")].into_iter().chain((0..8).map(|offset| record(1, offset, &large)))).await.unwrap();
    assert_eq!(scene.flush_at(0).await, [6]);
    assert_eq!(scene.paths(), ["topics/t/partition=1/t+1+0000000000.json"]);
}

#[tokio::test]
async fn rows_have_kafkas_columns_and_a_bad_record_is_rejected_alone() {
    let keys =
        [("kafka.columns", "headers,offset,key"), ("kafka.columns.prefix", "_"), ("behavior.on.null.values", "write")];
    let mut scene = Scene::new(&keys).await;
    let headers = vec![Header { key: "h".to_owned(), data: Data::schemaless(Value::Int8(1)) }];
    let key = record(0, 0, r#"{"id":7}"#).value;
    let records = [
        Record { headers, ..record(0, 0, r#"{"a":1}"#) },
        record(0, 1, r#"{"_key":1}"#),
        record(0, 2, "[2]"),
        Record { key, ..record(0, 3, "null") },
    ];
    scene.put(records).await.unwrap();
    assert_eq!((scene.flush_at(60_000).await, &scene.rejected.0), (vec![4], &vec![1]));
    let rows = [
        r#"{"a":1,"_offset":0,"_key":null,"_headers":[{"key":"h","value":"1"}]}"#,
        r#"{"value":[2],"_offset":2,"_key":null,"_headers":[]}"#,
        r#"{"_offset":3,"_key":"{\"id\":7}","_headers":[]}"#,
    ];
    assert_eq!(scene.text().lines().collect::<Vec<_>>(), rows);
    assert_eq!(scene.paths()[1], "topics/t/tombstone/t+0+0000000003.json");
}

#[tokio::test]
async fn a_routed_topic_stays_in_its_folder_and_keeps_its_name_in_the_object() {
    let mut scene = Scene::new(&[("flush.size", "1")]).await;
    scene.put([Record { topic: "../..".into(), ..record(0, 0, "1") }]).await.unwrap();
    assert_eq!(scene.paths(), ["topics/..%2F../partition=0/t+0+0000000000.json"]);
}

#[tokio::test]
async fn offsets_go_back_only_when_they_are_altered() {
    let mut scene = Scene::new(&[("flush.size", "1")]).await;
    scene.put([record(0, 5, "1"), record(1, 8, "1")]).await.unwrap();
    assert_eq!(scene.put([record(0, 2, "1")]).await.unwrap_err().cause, "t+0: offset 2 follows offset 6");

    let admin = Ledger::new(Box::new(scene.store.clone()), "ledger".to_owned(), 2);
    admin.set_offsets(&[(partition(0), Some(2))]).await.unwrap();
    assert_eq!(scene.put([record(0, 6, "1")]).await.unwrap_err().cause, "another task has taken over t+0");
    assert_eq!(scene.open().await, [2, 9]);
    admin.reset_offsets().await.unwrap();
    assert!(scene.open().await.is_empty());
}

#[tokio::test]
async fn a_recreated_topic_is_stored_from_its_start_and_overwrites_nothing() {
    let mut scene = Scene::new(&[("flush.size", "1")]).await;
    scene.put([record(0, 0, "1")]).await.unwrap();
    assert_eq!(scene.open_topic("second").await, Ok(vec![0]));
    assert!(scene.sink.warnings.active()[0].message.contains("only below offset 1"));
    scene.put([record(0, 0, "2")]).await.unwrap();

    assert!(scene.open_topic("first").await.unwrap_err().cause.contains("a later topic"));
    assert_eq!(scene.open_topic("second").await, Ok(vec![1]));

    // A connector of another name has no offsets, but writes to the same folders.
    scene.sink.ledger = Ledger::new(Box::new(scene.store.clone()), "ledger/other".to_owned(), 2);
    assert_eq!(scene.open_topic("third").await, Ok(vec![]));
    scene.put([record(0, 0, "3")]).await.unwrap();

    assert_eq!(
        scene.paths(),
        ["+second", "+third", ""].map(|id| format!("topics/t/partition=0/t+0+0000000000{id}.json"))
    );
    assert_eq!(scene.text(), "2\n3\n1\n");
}

#[tokio::test]
async fn a_state_without_a_topic_id_is_published_and_adopted() {
    for (committed, warnings) in [(SinkOffsets::from([(partition(0), 4)]), 0), (SinkOffsets::new(), 1)] {
        let mut scene = Scene::new(&[]).await;
        let state = r#"{"epoch":3,"sequence":1,"writer":"a","offset":5,"objects":["topics/t/last.json"]}"#;
        scene.store.put("ledger/offsets/t+0", state.into()).await.unwrap();
        scene.store.put("ledger/staged/t+0/3-1-0", "4\n".into()).await.unwrap();

        let resumed = scene.sink.open(&[partition(0)], &committed, &topic_ids("first")).await;
        assert_eq!(resumed, Ok([(partition(0), 5)].into()));
        assert_eq!(scene.text(), "4\n");
        assert_eq!(scene.sink.warnings.active().len(), warnings);
        assert_eq!(scene.open_topic("second").await, Ok(vec![0]));
    }
}

#[tokio::test]
async fn ignored_tombstones_are_counted() {
    let mut scene = Scene::new(&[("behavior.on.null.values", "ignore")]).await;
    scene.put([record(0, 0, "null"), record(0, 1, "1")]).await.unwrap();
    assert_eq!(scene.sink.warnings.skipped(), 1);
}

#[test]
fn a_folder_rejects_the_keys_of_encryption() {
    for (key, value) in [("s3.ssea.name", "AES256"), ("s3.sse.kms.key.id", "k")] {
        let config = crate::keys::config(&[("store.url", "file:lake"), (key, value)]);
        assert_eq!(crate::connectors()[0].check(&config, &highwater_connect_api::Access::OPERATOR)[0].key, key);
    }
}

#[test]
fn a_key_that_cannot_be_honoured_is_named() {
    let problems = |key, value| {
        let config = crate::keys::config(&[("s3.bucket.name", "lake"), (key, value)]);
        crate::connectors()[0].check(&config, &highwater_connect_api::Access::OPERATOR)
    };
    assert_eq!(problems("store.kafka.keys", "false"), []);
    for (key, value) in [
        ("store.kafka.keys", "true"),
        ("topics.dir", "a/../.."),
        ("s3.bucket.name", "lake/../other"),
        ("s3.region", "example.com/"),
        ("store.url", "http://user:secret@localhost"),
        ("format.class", "com.example.JsonFormat"),
        ("file.delim", "/"),
        ("kafka.columns", "ofset"),
        ("timezone", "Mars"),
        ("aws.session.token", "two words"),
    ] {
        assert_eq!(problems(key, value).iter().map(|problem| &problem.key).collect::<Vec<_>>(), [key]);
    }
}

#[tokio::test]
async fn offsets_that_a_restore_uses_again_overwrite_no_object() {
    let mut scene = Scene::new(&[("flush.size", "1")]).await;
    scene.sink.set_positions(&[(partition(0), 3)].into(), &SinkOffsets::new()).await.unwrap();
    scene.put([record(0, 0, "1"), record(0, 1, "2")]).await.unwrap();
    assert_eq!(scene.open().await, [2]);
    assert_eq!(scene.sink.leader_epochs(), LeaderEpochs::new(), "no restore has happened yet");

    let epochs = LeaderEpochs::from([(partition(0), 65_539)]);
    scene.sink.set_positions(&epochs, &[(partition(0), 1)].into()).await.unwrap();
    assert_eq!(scene.open().await, [1]);
    assert_eq!(scene.sink.leader_epochs(), epochs);

    scene.sink.set_positions(&epochs, &SinkOffsets::new()).await.unwrap();
    scene.put([record(0, 1, "3")]).await.unwrap();
    assert_eq!(scene.paths(), ["0", "1+r1", "1"].map(|end| format!("topics/t/partition=0/t+0+000000000{end}.json")));
}
