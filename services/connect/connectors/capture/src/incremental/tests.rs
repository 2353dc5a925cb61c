use highwater_connect_api::{Access, Config, Data, Key, KeyType, Permit, Warnings};
use serde_json::json;
use tokio::time::Instant;

use super::*;

const OWN_KEYS: &[Key] =
    &[Key::new("schema.include.list", KeyType::List, ""), Key::new("schema.exclude.list", KeyType::List, "")];
const KEYS: &[Key] = crate::with_common_keys!(OWN_KEYS);

/// A task whose configuration requests the table `s.a`.
async fn start(offset: Option<SourceOffset>) -> Incremental<()> {
    let request = json!({"type": "execute-snapshot", "data": {"data-collections": ["s.a"]}});
    let properties = [("topic.prefix".into(), "db".into()), ("signal.request.1".into(), request.to_string())];
    let context = Context {
        group: "workers".into(),
        connector: "db".into(),
        task: 0,
        config: Config::new(properties.into(), KEYS).unwrap(),
        access: Access::OPERATOR.into(),
        cluster: Default::default(),
        permit: Permit::default(),
        is_trial: false,
        warnings: Warnings::default(),
    };
    let common = Common::new(&context.config, "schema").unwrap();
    let offsets = offset.into_iter().map(|stored| (stored.partition, stored.offset.unwrap())).collect();

    let mut incremental = Incremental::start(&context, &common, &offsets).await.unwrap();
    resolve(&mut incremental);
    incremental
}

fn resolve(incremental: &mut Incremental<()>) {
    if incremental.needs_tables() {
        incremental.resolve(&["s.a".into(), "s.b".into()]);
    }
}

fn signal(incremental: &mut Incremental<()>, kind: &str, data: &serde_json::Value) {
    incremental.handle_row("id", kind, &data.to_string());
    resolve(incremental);
}

/// A chunk that is not the last. Each record's topic is its row's id.
fn chunk(ids: [&str; 2]) -> Chunk {
    let bound = Bound { columns: Vec::new(), collations: Vec::new(), is_hashed: false, values: vec![ids[1].into()] };
    let mut chunk = Chunk { next: Some(bound), ..Chunk::default() };
    for id in ids {
        chunk.push(id.into(), Ok(Record::new(id.into(), Data::NULL, Data::NULL)), 1);
    }
    chunk
}

fn release(incremental: &mut Incremental<()>) -> Vec<String> {
    let mut batch = Batch::new(Instant::now());
    incremental.release(&mut batch).unwrap();
    batch.records.iter().map(|record| record.topic.to_string()).collect()
}

#[tokio::test]
async fn a_restart_resumes_after_the_released_rows_and_repeats_no_request() {
    let mut first = start(None).await;
    first.hold(chunk(["1", "2"]), ());
    first.supersede("1");
    assert_eq!(release(&mut first), ["2"]);
    first.hold(chunk(["3", "4"]), ());

    let mut second = start(first.take_offset()).await;
    assert_eq!(second.next_chunk().unwrap().after.unwrap().values, ["2"]);
    second.hold(Chunk::default(), ());
    assert_eq!(second.release(&mut Batch::new(Instant::now())), Ok(Some("s.a".into())));
    assert_eq!(second.next_chunk(), None);
}

#[tokio::test]
async fn a_stop_drops_the_held_chunk_and_leaves_other_tables() {
    let mut incremental = start(None).await;
    signal(&mut incremental, "execute-snapshot", &json!({"data-collections": ["S.*"]}));
    incremental.hold(chunk(["1", "2"]), ());
    signal(&mut incremental, "stop-snapshot", &json!({"data-collections": [r#""s"."a""#]}));

    assert!(release(&mut incremental).is_empty());
    assert_eq!(incremental.next_chunk().unwrap().table, "s.b");
}

#[tokio::test]
async fn a_replacement_truncates_once_for_each_loss_and_warns_until_its_end() {
    let probe = || Chunk { truncations: vec![Record::new("t".into(), Data::NULL, Data::NULL)], ..chunk(["1", "2"]) };
    let mut first = start(None).await;
    signal(&mut first, "stop-snapshot", &json!({}));
    signal(&mut first, "execute-snapshot", &json!({"data-collections": ["s.b"], "replace": true}));
    first.hold(probe(), ());
    assert_eq!(release(&mut first), ["t"]);
    assert_eq!(first.context.warnings.active()[0].subject, "s.b");

    let mut second = start(first.take_offset()).await;
    second.hold(chunk(["1", "2"]), ());
    assert_eq!(release(&mut second), ["1", "2"]);

    second.note_extra_rows("s.b", "it was truncated");
    second.hold(probe(), ());
    assert_eq!(release(&mut second), ["t"]);
    assert_eq!(second.next_chunk().unwrap().after, None);

    second.hold(Chunk::default(), ());
    release(&mut second);
    assert_eq!(second.context.warnings.active(), []);
}

#[tokio::test]
async fn an_invalid_signal_has_no_effect_and_its_warning_survives_a_restart() {
    for (field, value, phrase) in [
        ("type", json!("blocking"), "only incremental"),
        ("data-collections", json!(["s.b", "c"]), "c matches no table"),
        ("conditions", json!([]), "unknown field"),
        ("additional-condition", json!("f(1)"), "function"),
        ("additional-conditions", json!([{"data-collection": "b", "filter": "id = 1"}]), "no requested table"),
    ] {
        let mut data = json!({"data-collections": ["s.b"]});
        data[field] = value;
        let mut first = start(None).await;
        signal(&mut first, "execute-snapshot", &data);

        let second = start(first.take_offset()).await;
        assert!(!second.is_queued("s.b"), "{data}");
        assert!(second.context.warnings.active()[0].message.contains(phrase), "{data}");
    }
}
