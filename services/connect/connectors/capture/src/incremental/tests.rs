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
    start_with(&[("signal.request.1", &request.to_string())], offset).await
}

async fn start_with(keys: &[(&str, &str)], offset: Option<SourceOffset>) -> Incremental<()> {
    let keys = keys.iter().chain(&[("topic.prefix", "db")]);
    let properties = keys.map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    let context = Context {
        group: "workers".into(),
        connector: "db".into(),
        task: 0,
        config: Config::new(properties, KEYS).unwrap(),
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

/// The repairs that have begun or ended, as `begin TOPIC` and `end TOPIC`.
fn steps(incremental: &mut Incremental<()>) -> Vec<String> {
    let print = |step: Step| format!("{} {}", if step.end.is_some() { "end" } else { "begin" }, step.topic);
    incremental.take_repair_steps().into_iter().map(print).collect()
}

#[tokio::test]
async fn causes_share_a_repair_until_it_begins_and_survive_a_restart() {
    let mut first = start_with(&[], None).await;
    first.note_missing_rows("s.a", "It was rewritten.");
    first.note_extra_rows("s.a", "it has lost a partition");

    let mut second = start_with(&[], first.take_offset()).await;
    second.advance().unwrap();
    second.hold(chunk(["1", "2"]), ());
    release(&mut second);
    second.note_extra_rows("s.a", "it has lost another");
    assert_eq!(steps(&mut second), ["begin db.s.a"]);

    let mut third = start_with(&[], second.take_offset()).await;
    third.hold(Chunk::default(), ());
    release(&mut third);
    assert_eq!(steps(&mut third), ["end db.s.a"]);

    let mut fourth = start_with(&[], third.take_offset()).await;
    fourth.advance().unwrap();
    fourth.hold(Chunk::default(), ());
    release(&mut fourth);
    fourth.take_offset();
    assert_eq!(steps(&mut fourth), ["begin db.s.a", "end db.s.a"]);
    assert_eq!(fourth.context.warnings.active(), []);
}

#[tokio::test]
async fn a_failed_repair_stops_the_task_unless_its_table_is_gone_or_excluded() {
    for (table, excluded, stops) in [("s.a", "s.b", true), ("s.gone", "s.b", false), ("s.a", "s.a", false)] {
        let mut first = start_with(&[], None).await;
        first.note_missing_rows(table, "It was rewritten.");

        let mut second = start_with(&[("repair.exclude.list", excluded)], first.take_offset()).await;
        second.advance().unwrap();
        second.abandon(&Error::config("it has no key"));
        resolve(&mut second);
        second.take_offset();
        assert_eq!(second.advance().is_err(), stops, "{table} {excluded}");
        assert_eq!(second.is_queued(table), stops, "{table} {excluded}");
    }
}

#[tokio::test]
async fn an_outbox_is_read_again_only_on_request() {
    let keys = [
        ("transforms", "out"),
        ("transforms.out.type", "io.debezium.transforms.outbox.EventRouter"),
        ("transforms.out.predicate", "is_outbox"),
        ("predicates.is_outbox.pattern", "db.s.a"),
    ];
    let mut first = start_with(&keys, None).await;
    first.note_extra_rows("s.a", "it has lost a partition");
    for table in ["s.a", "s.b"] {
        first.note_truncation(table, 0);
    }
    assert_eq!(steps(&mut first), ["begin db.s.b", "end db.s.b"]);
    assert_eq!(first.take_offset(), None);

    first.note_missing_rows("s.a", "It was rewritten.");
    let mut second = start_with(&keys, first.take_offset()).await;
    assert!(second.advance().unwrap_err().to_string().contains("`highwater connect snapshot db s.a`"));

    signal(&mut second, "execute-snapshot", &json!({"data-collections": ["s.a"]}));
    second.take_offset();
    second.advance().unwrap();
    second.hold(Chunk::default(), ());
    release(&mut second);
    assert!(steps(&mut second).is_empty() && second.state.due.is_empty());
}

#[tokio::test]
async fn skipping_that_is_asked_for_keeps_the_rows_of_copies() {
    for (keys, count) in [(&[][..], 2), (&[("skipped.operations", "t")], 0), (&[("skipped.operations", "d")], 0)] {
        let mut incremental = start_with(keys, None).await;
        incremental.note_truncation("s.a", 0);
        assert_eq!(steps(&mut incremental).len(), count, "{keys:?}");
    }
}

#[test]
fn more_tables_than_an_offset_lists_are_all_repaired() {
    let tables: Vec<_> = (0..2500).map(|number| format!("s.t{number}")).collect();
    let mut state = State::default();
    for table in &tables {
        state.add_due(table);
    }

    let mut repaired = BTreeSet::new();
    while !state.due.is_empty() {
        assert!(state.due.len() <= 1024);
        repaired.append(&mut state.due);
        state.resolve(&tables);
    }
    assert_eq!(repaired.len(), tables.len());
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
async fn a_replacement_truncates_once_and_warns_until_its_end() {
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
