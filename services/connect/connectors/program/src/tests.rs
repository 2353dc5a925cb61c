//! Programs that are shell scripts. `tests/connect/programs` runs real ones in a worker.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;

use highwater_base::ids::PartitionIndex;
use highwater_connect_api::model::{Kind, Value};
use highwater_connect_api::{
    Access, Committed, Config, Connector, Context, Data, Error, ErrorKind, Flush, Hosts, Origin, Pending, Record,
    Rejections, Result, Sink, SinkBatch, SinkOffsets, Source, SourceOffsets, SourcePartition, Task, TopicIds,
    TopicPartition, WarningKind, Warnings,
};
use serde_json::{Value as Json, json};
use tempfile::TempDir;

use crate::discover;

const KEYS: &str = r#"[{"name": "token", "type": "password"}, {"name": "file", "type": "path"}, {"name": "host", "type": "host"}, {"name": "size", "type": "integer", "default": "7"}]"#;

/// A folder of `plugin.path`, and the warnings of the tasks that are started from it.
struct Folder(TempDir, Warnings);

impl Folder {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap(), Warnings::default())
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// Another process writes it: a file that is open here while another test forks could not be executed.
    fn add(&self, name: &str, mode: &str, text: &str) {
        let script = r#"printf %s "$1" > "$2" && chmod "$3" "$2""#;
        let status = Command::new("/bin/sh").args(["-c", script, "sh", text]).arg(self.path(name)).arg(mode).status();
        assert!(status.unwrap().success());
    }

    /// A program that declares `manifest`, notes its requests, and has the shell's `cases` for their methods.
    async fn program(&self, manifest: &str, cases: &str) -> Arc<dyn Connector> {
        self.add("connector-test", "755", &script(manifest, cases));
        let (mut connectors, errors) = discover(&[self.path("")]).await;
        assert_eq!(errors, []);
        connectors.remove(0)
    }

    async fn start(&self, manifest: &str, cases: &str, properties: &[(&str, &str)]) -> Result<Task> {
        let program = self.program(manifest, cases).await;
        let context = Context { warnings: self.1.clone(), ..context(&*program, properties) };
        program.start(context, SourceOffsets::new()).await
    }

    async fn source(&self, manifest: &str, poll: &str, properties: &[(&str, &str)]) -> Box<dyn Source> {
        let manifest = format!(r#""direction": "source" {manifest}"#);
        let started = self.start(&manifest, &format!("poll) {poll};;"), properties).await;
        if let Task::Source(source) = started.unwrap() { source } else { panic!("it is a source") }
    }

    async fn sink(&self, cases: &str) -> Box<dyn Sink> {
        let started = self.start(r#""direction": "sink""#, cases, &[]).await;
        if let Task::Sink(sink) = started.unwrap() { sink } else { panic!("it is a sink") }
    }

    /// The methods and parameters of the requests after `describe`.
    fn requests(&self) -> Vec<(String, Json)> {
        let text = fs::read_to_string(self.path("requests")).unwrap();
        let requests = text.lines().skip(1).map(|line| serde_json::from_str::<Json>(line).unwrap());
        requests.map(|it| (it["method"].as_str().unwrap().to_owned(), it["params"].clone())).collect()
    }
}

fn script(manifest: &str, cases: &str) -> String {
    format!(
        r#"#!/bin/sh
        reply() {{ printf '{{"id": %s, "result": %s}}\n' "$id" "$1"; }}
        while read -r line; do
          id=$((id + 1))
          printf '%s\n' "$line" >> requests
          case $(printf %.40s "$line" | cut -d '"' -f 6) in
            describe) reply '{{"protocol": 1, "class": "test.Scripted", "keys": {KEYS}, {manifest}}}';;
            {cases}
            *) reply '{{}}';;
          esac
        done"#
    )
}

fn context(program: &dyn Connector, properties: &[(&str, &str)]) -> Context {
    let properties = properties.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect();
    let config = Config::new(properties, program.description().keys).unwrap();
    let (group, connector, access) = ("g".to_owned(), "c".to_owned(), Arc::new(Access::OPERATOR));
    Context {
        group,
        connector,
        task: 0,
        config,
        access,
        cluster: Arc::default(),
        permit: Default::default(),
        is_trial: false,
        warnings: Warnings::default(),
    }
}

#[derive(Default)]
struct Skipped(Vec<(i64, String)>);

impl Rejections for Skipped {
    fn reject<'a>(&'a mut self, origin: &'a Origin, error: Error) -> Pending<'a, Result<()>> {
        self.0.push((origin.offset, error.cause));
        Box::pin(async { Ok(()) })
    }
}

fn partition() -> TopicPartition {
    TopicPartition::new("t", PartitionIndex(0))
}

/// The records at offsets 10 and 11, followed by a transaction's marker.
fn batch() -> SinkBatch {
    let record = |offset| Record {
        origin: Some(Origin { partition: Arc::new(partition()), offset }),
        ..Record::new("t".into(), Data::NULL, Data::schemaless(Value::Int64(offset)))
    };
    SinkBatch { records: vec![record(10), record(11)], ends: [(partition(), 13)].into() }
}

#[tokio::test]
async fn only_programs_are_run_and_each_broken_one_is_an_error() {
    let (folder, good) = (Folder::new(), script(r#""direction": "sink""#, ""));
    folder.add("connector-a", "755", &good);
    folder.add("connector-b", "755", &good);
    folder.add("connector-c", "644", &good);
    folder.add("connector-d", "755", &good.replace(r#""default": "7""#, r#""default": "seven""#));
    folder.add("connector-e", "755", &good.replace(r#""protocol": 1"#, r#""protocol": 2"#));
    folder.add("connector-f.jar", "755", "PK");
    folder.add("connector-g.properties", "644", "name=g");
    folder.add("install.sh", "755", "#!/bin/sh\ntouch installed");

    let (connectors, errors) = discover(&[folder.path(""), folder.path("connector-f.jar"), folder.path("gone")]).await;
    assert_eq!(connectors.iter().map(|it| it.description().class()).collect::<Vec<_>>(), ["test.Scripted"]);
    let expected =
        ["cannot read the folder", "as an earlier one", "Permission denied", "default does not fit", "protocol 2"];
    assert_eq!(errors.len(), expected.len(), "{errors:?}");
    errors.iter().zip(expected).for_each(|(error, cause)| assert!(error.cause.contains(cause), "{error}"));
    assert!(!folder.path("installed").exists());
}

#[tokio::test]
async fn a_program_gets_its_own_keys_over_the_pipe_and_nothing_else() {
    let folder = Folder::new();
    let properties = [("token", "hunter2"), ("producer.override.sasl.jaas.config", "the worker's")];
    folder
        .start(r#""direction": "source""#, r#"start) { env; echo "$@"; } > seen; reply {};;"#, &properties)
        .await
        .unwrap();
    assert_eq!(folder.requests()[0].1["config"], json!({"token": "hunter2", "size": 7}));
    let seen = fs::read_to_string(folder.path("seen")).unwrap();
    let is_expected = |name| ["PATH", "LANG", "PWD", "OLDPWD", "SHLVL", "_", ""].contains(&name);
    assert!(seen.lines().all(|line| is_expected(line.split('=').next().unwrap())), "{seen}");
}

#[tokio::test]
async fn paths_and_hosts_must_be_allowed() {
    let folder = Folder::new();
    let program = folder.program(r#""direction": "source""#, "").await;
    let access =
        Access { folders: Some(vec![folder.path("data")]), hosts: Hosts::Only(Vec::new()), ..Access::OPERATOR };
    let mut context = context(&*program, &[("file", folder.path("other").to_str().unwrap()), ("host", "localhost")]);
    let problems = program.check(&context.config, &access);
    assert_eq!(problems.iter().map(|problem| &problem.key).collect::<Vec<_>>(), ["file", "host"]);
    context.access = Arc::new(access);
    assert!(program.start(context, SourceOffsets::new()).await.is_err());
    assert_eq!(folder.requests(), []);
}

#[tokio::test]
async fn a_plan_reaches_the_tasks_and_sets_no_key_of_the_worker() {
    let folder = Folder::new();
    let plan = r#"plan) reply '{"tasks": [{"connector.class": "Other"}, {}]}';;"#;
    let program = folder.program(r#""direction": "source", "plans": true"#, plan).await;
    let tasks = program.plan(&context(&*program, &[]), 2).await.unwrap();
    let additions: Vec<_> = tasks[0].iter().map(|(key, value)| (key.as_str(), value.as_str())).collect();
    assert_eq!(additions, [("program.work", r#"{"connector.class":"Other"}"#)]);
    program.start(context(&*program, &additions), SourceOffsets::new()).await.unwrap();
    assert_eq!(folder.requests()[1].1["work"], json!({"connector.class": "Other"}));
    assert!(program.plan(&context(&*program, &[]), 1).await.unwrap_err().cause.contains("there may be 1 tasks"));
}

#[tokio::test]
async fn a_source_returns_records_with_shared_schemas_and_is_told_what_is_committed() {
    let record = json!({"topic": "t", "value": {"schema": {"type": "int16"}, "payload": 5}, "headers": [["h", null]]});
    let offsets = json!([{"partition": {"p": 1}, "offset": {"n": 2}}]);
    let (folder, result) = (Folder::new(), json!({"records": [record, record], "offsets": offsets}));
    let mut source = folder.source(r#", "schemas": true"#, &format!("reply '{result}'"), &[]).await;

    let batch = source.poll().await.unwrap();
    let [first, second] = [0, 1].map(|index| batch.records[index].value.schema.clone().unwrap());
    assert!(Arc::ptr_eq(&first, &second) && first.root().kind == Kind::Int16);
    assert_eq!((&batch.records[0].value.value, &batch.records[0].headers[0].data), (&Value::Int16(5), &Data::NULL));
    let committed = [(SourcePartition::new([("p", 1)]), batch.offsets[0].offset.clone().unwrap())].into();
    source.confirm(&Committed { offsets: committed, ..Committed::default() }).await.unwrap();
    assert_eq!(folder.requests()[2], ("confirm".to_owned(), json!({"offsets": offsets})));
}

#[tokio::test]
async fn each_way_to_misbehave_is_named() {
    let too_many = format!("reply '{}'", json!({"records": vec![json!({"topic": "t"}); 2001]}));
    let cases = [
        (
            "echo Traceback >&2; exit 3",
            "has ended (exit status: 3) before it responded to poll; its standard error ends with:\nTraceback",
        ),
        ("kill -s KILL $$", "has ended (signal: 9"),
        (r"printf 'hello\033[2J\n'", "invalid response to poll (expected value at line 1 column 1): hello\u{fffd}[2J"),
        ("cat /dev/zero", "the line is longer than 8388608 bytes"),
        ("id=9; reply {}", "the id must be 2"),
        (r#"echo '{"id": 2}'"#, "either a result or an error"),
        (r#"reply '{"offset": []}'"#, "unknown field `offset`"),
        (r#"reply '{"offsets": [{"partition": {}}]}'"#, "missing field `offset`"),
        (r#"reply '{"offsets": [{"partition": {}, "offset": {"a": []}}]}'"#, "must be flat objects"),
        (r#"reply '{"records": [{"topic": "t"}]}'"#, "records but no offsets"),
        (&too_many, "than its credit of 2000"),
    ];
    for (poll, cause) in cases {
        let folder = Folder::new();
        let error = folder.source(r#", "exactly_once": true"#, poll, &[]).await.poll().await.unwrap_err();
        assert!(error.cause.contains(cause) && error.cause.len() < 4096, "{error}");
    }
}

#[tokio::test]
async fn a_hanging_program_is_killed_with_its_children() {
    let folder = Folder::new();
    assert!(Command::new("mkfifo").arg(folder.path("alive")).status().unwrap().success());
    let alive = folder.path("alive");
    // The read ends when the last process that has the pipe open has ended.
    let ended = std::thread::spawn(move || fs::read(alive).unwrap());
    let poll = "exec 3> alive; tail -f /dev/null & echo started >&3; wait";
    let mut source = folder.source("", poll, &[("program.timeout.ms", "1000")]).await;
    assert!(source.poll().await.unwrap_err().cause.contains("has not responded to poll within 1s"));
    assert_eq!(ended.join().unwrap(), b"started\n");
}

#[tokio::test]
async fn an_error_has_the_programs_kind_and_the_end_of_its_log_without_secrets() {
    let report = r#"{"id": 2, "error": {"kind": "config", "message": "hun\"ter is wrong", "remedy": "Ask."}}"#;
    let poll = format!(r#"seq 100000 >&2; head -n 2 requests >&2; printf '%s\n' '{report}'"#);
    let folder = Folder::new();
    let error = folder.source("", &poll, &[("token", "hun\"ter")]).await.poll().await.unwrap_err();
    assert_eq!((error.kind, error.remedy.as_deref()), (ErrorKind::Config, Some("Ask.")));
    assert!(
        error.cause.contains("poll has failed: [hidden] is wrong") && error.cause.contains("\n100000\n"),
        "{error}"
    );
    assert!(error.cause.contains(r#""token":"[hidden]""#) && error.cause.len() < 4096, "{error}");
}

#[tokio::test]
async fn a_sink_resumes_rejects_and_acknowledges() {
    let offset = |offset| json!({"topic": "t", "partition": 0, "offset": offset});
    let cases = format!(
        r#"open) reply '{{"offsets": [{}]}}';; put) reply '{{"rejected": [{{"index": 1, "message": "odd"}}]}}';;
        flush) reply '{{"offsets": [{}]}}';;"#,
        offset(10),
        offset(13)
    );
    let (folder, mut skipped) = (Folder::new(), Skipped::default());
    let mut sink = folder.sink(&cases).await;
    assert_eq!(
        sink.open(&[partition()], &[(partition(), 4)].into(), &TopicIds::new()).await,
        Ok([(partition(), 10)].into())
    );
    sink.put(batch(), &mut skipped).await.unwrap();
    assert_eq!(skipped.0, [(11, "odd".to_owned())]);
    assert_eq!(sink.flush(Flush::All).await, Ok([(partition(), 13)].into()));
    sink.close(&[partition()]);
    assert!(sink.flush(Flush::Due).await.unwrap_err().cause.contains("which it was not given"));

    let requests = folder.requests();
    assert_eq!(
        requests.iter().map(|it| &it.0).collect::<Vec<_>>(),
        ["start", "open", "put", "flush", "close", "flush"]
    );
    assert_eq!(requests[1].1, json!({"partitions": [offset(4)], "topic_ids": {}}));
    assert_eq!(
        (&requests[2].1["records"][1]["value"], &requests[2].1["records"][1]["origin"]),
        (&json!(11), &offset(11))
    );
    assert_eq!(requests[3].1, json!({"all": true, "offsets": [offset(13)]}));
}

#[tokio::test]
async fn a_sink_cannot_acknowledge_or_reject_what_it_was_not_sent() {
    let folder = Folder::new();
    let mut sink = folder.sink(r#"flush) reply '{"offsets": [{"topic": "t", "partition": 0, "offset": 14}]}';;"#).await;
    sink.open(&[partition()], &SinkOffsets::new(), &TopicIds::new()).await.unwrap();
    sink.put(batch(), &mut Skipped::default()).await.unwrap();
    assert!(sink.flush(Flush::Due).await.unwrap_err().cause.contains("it has offset 14"));

    let mut sink = folder.sink(r#"put) reply '{"rejected": [{"index": 2, "message": ""}]}';;"#).await;
    assert!(
        sink.put(batch(), &mut Skipped::default()).await.unwrap_err().cause.contains("the index 2 is out of range")
    );
}

#[tokio::test]
async fn a_sink_that_responds_without_reading_has_not_taken_the_records() {
    let (folder, mut batch) = (Folder::new(), batch());
    let mut sink = folder.sink("start) reply {}; id=2; reply {}; tail -f /dev/null;;").await;
    batch.records[0].value = Data::schemaless(Value::String("x".repeat(2 << 20)));
    assert!(sink.put(batch, &mut Skipped::default()).await.unwrap_err().cause.contains("it has not read the request"));
}

#[tokio::test]
async fn a_position_in_a_deleted_topic_is_discarded_and_one_without_an_id_is_adopted() {
    for (stored_id, committed, resumed, warnings) in
        [(Some("new"), None, 10, 0), (Some("old"), Some(10), 0, 1), (None, Some(4), 10, 0), (None, None, 10, 1)]
    {
        let folder = Folder::new();
        let result = json!({"offsets": [{"topic": "t", "partition": 0, "offset": 10, "topic_id": stored_id}]});
        let mut sink = folder.sink(&format!("open) reply '{result}';;")).await;
        let committed = committed.into_iter().map(|offset| (partition(), offset)).collect();
        let topic_ids = [("t".to_owned(), "new".to_owned())].into();

        assert_eq!(sink.open(&[partition()], &committed, &topic_ids).await, Ok([(partition(), resumed)].into()));
        assert_eq!(folder.1.active().len(), warnings);
        sink.flush(Flush::Due).await.unwrap();
        assert_eq!(folder.requests()[2].1["offsets"][0]["offset"], resumed);
    }
}

#[tokio::test]
async fn a_program_reports_what_it_does_not_deliver_without_secrets() {
    let warning = json!({"kind": "stalled_input", "subject": "queue", "message": "hunter2 has expired"});
    let first = json!({"id": 2, "result": {"unreadable": ["row 7: hunter2"]}, "warnings": [warning], "skipped": 3});
    let last = json!({"id": 4, "result": {}, "warnings": []});
    let poll = format!("case $id in 2) echo '{first}';; 3) reply {{}};; 4) echo '{last}';; esac");
    let folder = Folder::new();
    let mut source = folder.source("", &poll, &[("token", "hunter2")]).await;

    assert_eq!(source.poll().await.unwrap().unreadable, [Error::data("row 7: [hidden]")]);
    source.poll().await.unwrap();
    let raised = folder.1.active().remove(0);
    assert_eq!((raised.kind, raised.message.as_str()), (WarningKind::StalledInput, "[hidden] has expired"));

    source.poll().await.unwrap();
    assert_eq!((folder.1.active(), folder.1.skipped()), (vec![], 3));
}
