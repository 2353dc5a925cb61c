//! A job as the statements of two clients.

mod operators;

use highwater_sim::rng::Stream;
use highwater_sql_engine::{Catalog, ON_ERROR, PersistentQuery};
use highwater_streams_engine::Culprit;

use super::evolution::{PRICES, SALES};
use super::latest::RECENT;
use crate::job::{By, Job, JoinKind, OUTPUT, Query};

/// The topic between the two queries of a chain.
pub(super) const OWNERS: &str = "owners";
/// Each call takes the job's time.
const SLOW_TRUE: &str = "RANDOM() < 2";
const AGGREGATE: &str = "COUNT(*) AS total, SUM(n) AS amount";
const QUOTIENTS: &str = "SELECT k, n, 100 / (n % 9) AS quotient FROM a WHERE n > 0";

/// A client repeats a statement until the catalog has its effect.
#[derive(Clone)]
pub(super) struct Statement {
    pub text: String,
    effect: Effect,
}

#[derive(Clone)]
enum Effect {
    Declared(&'static str),
    Dropped(&'static str),
    Written(&'static str),
    Replaced,
    Paused,
    Resumed,
    /// The query with this id no longer stops there.
    Continued(String, Culprit),
}

/// What the clients do besides starting the job's query.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Extra {
    /// Both create `WINNER`, and only one may write its topic.
    Race,
    InsertInto,
    /// A query is created and dropped.
    Drop,
    /// The job's query is replaced by an equivalent one, paused and resumed.
    Replace,
    /// A query starts with `auto.offset.reset=latest`.
    Latest,
    /// A query copies a stream whose schema changes.
    Evolution,
}

impl Statement {
    fn new(text: impl Into<String>, effect: Effect) -> Self {
        Self { text: text.into(), effect }
    }

    /// The statement that a stopped query advises.
    pub fn way_on(query: &PersistentQuery, culprit: Culprit) -> Self {
        Self::new(query.way_on(&culprit), Effect::Continued(query.id.clone(), culprit))
    }

    pub fn is_done(&self, catalog: &Catalog) -> bool {
        let mut queries = catalog.queries.values();
        match &self.effect {
            Effect::Declared(name) => catalog.sources.contains_key(&name.to_uppercase()),
            Effect::Dropped(name) => !catalog.sources.contains_key(&name.to_uppercase()),
            Effect::Written(name) => queries.any(|query| query.sink.eq_ignore_ascii_case(name)),
            Effect::Replaced => queries.any(|query| query.statement.contains("REPLACE")),
            Effect::Paused => queries.any(|query| query.is_paused),
            Effect::Resumed => queries.all(|query| !query.is_paused),
            Effect::Continued(id, culprit) => catalog.queries.get(id).is_none_or(|query| match culprit {
                Culprit::Record(place) => query.skipped_records.contains(place),
                Culprit::Result => query.properties.contains_key(ON_ERROR),
            }),
        }
    }
}

impl Extra {
    pub fn draw(job: &Job, rng: &mut Stream) -> Self {
        let drawn =
            *rng.pick(&[Self::Race, Self::InsertInto, Self::Drop, Self::Replace, Self::Latest, Self::Evolution]);
        if job.inputs().contains(&"a") { drawn } else { Self::Replace }
    }

    /// The topics that have the quotients of `a`, if the catalog has a source for them, and else nothing.
    pub fn outputs(self) -> &'static [&'static str] {
        match self {
            Self::Race => &["first", "second"],
            Self::InsertInto => &["copies"],
            Self::Drop | Self::Replace | Self::Latest | Self::Evolution => &[],
        }
    }

    fn statements(self, job: &Job) -> [Vec<Statement>; 2] {
        let of_first = match self {
            Self::Race => {
                let text = |topic| format!("CREATE STREAM winner WITH (kafka_topic='{topic}') AS {QUOTIENTS}");
                return ["first", "second"].map(|topic| vec![Statement::new(text(topic), Effect::Declared("winner"))]);
            }
            Self::InsertInto => vec![
                declaration(job, "STREAM", "copies", "k STRING KEY, n BIGINT, quotient BIGINT"),
                Statement::new(format!("INSERT INTO copies {QUOTIENTS}"), Effect::Written("copies")),
            ],
            Self::Drop => vec![
                Statement::new(format!("CREATE STREAM ghost AS {QUOTIENTS}"), Effect::Declared("ghost")),
                Statement::new("DROP STREAM ghost", Effect::Dropped("ghost")),
            ],
            Self::Latest => {
                let text = format!("CREATE STREAM {RECENT} WITH (kafka_topic='{RECENT}') AS {QUOTIENTS}");
                vec![Statement::new(text, Effect::Declared(RECENT))]
            }
            Self::Evolution => {
                let mut sales = declaration(job, "STREAM", SALES, "k STRING KEY, price INT");
                sales.text = sales.text.replace("delimited", "avro");
                let properties = format!("kafka_topic='{PRICES}', value_format='delimited'");
                let copy = format!("CREATE STREAM {PRICES} WITH ({properties}) AS SELECT * FROM {SALES}");
                vec![sales, Statement::new(copy, Effect::Declared(PRICES))]
            }
            Self::Replace => vec![
                Statement::new(format!("CREATE OR REPLACE {}", result(job).replace("< 2", "< 3")), Effect::Replaced),
                Statement::new("PAUSE ALL", Effect::Paused),
                Statement::new("RESUME ALL", Effect::Resumed),
            ],
        };
        [of_first, Vec::new()]
    }
}

/// Both clients send the job's statements, so these race.
pub(super) fn scripts(job: &Job, extra: Option<Extra>) -> [Vec<Statement>; 2] {
    let mut common = Vec::new();
    for topic in job.inputs() {
        common.push(match *topic {
            "a" | "b" => declaration(job, "STREAM", topic, "k STRING KEY, r STRING, n BIGINT"),
            _ => declaration(job, "TABLE", topic, "k STRING PRIMARY KEY, r STRING, n BIGINT"),
        });
    }
    if job.query == Query::Chain {
        let select = lookup(job, "COALESCE(t.r, 'nobody') AS owner, a.n AS n");
        let text = format!("CREATE STREAM {OWNERS} WITH (kafka_topic='{OWNERS}') AS {select}");
        common.push(Statement::new(text, Effect::Declared(OWNERS)));
    }
    common.push(Statement::new(format!("CREATE {}", result(job)), Effect::Declared("result")));

    extra.map(|extra| extra.statements(job)).unwrap_or_default().map(|own| [common.clone(), own].concat())
}

/// Drops the job's queries, from downstream to upstream.
pub(super) fn drops(job: &Job) -> [Statement; 2] {
    [
        Statement::new(format!("DROP {} result", kind_of_result(job)), Effect::Dropped("result")),
        Statement::new(format!("DROP STREAM {OWNERS}"), Effect::Dropped(OWNERS)),
    ]
}

fn declaration(job: &Job, kind: &str, name: &'static str, columns: &str) -> Statement {
    let properties = format!("kafka_topic='{name}', value_format='delimited', partitions={}", job.partitions);
    Statement::new(format!("CREATE {kind} {name} ({columns}) WITH ({properties})"), Effect::Declared(name))
}

/// What follows `CREATE` for the query that writes the output.
fn result(job: &Job) -> String {
    let by = column(job.by);
    let size = format!("{} MILLISECONDS", job.size_ms);
    let grace = job.grace_clause(if matches!(job.query, Query::Pairs(_)) { " " } else { ", " });
    let aggregation = |source: &str, key: &str, is_final: bool| {
        let emit = if is_final { "FINAL" } else { "CHANGES" };
        format!("SELECT {key}, {AGGREGATE} FROM {source} WHERE {SLOW_TRUE} GROUP BY {key} EMIT {emit}")
    };

    let select = match job.query {
        Query::Totals => aggregation("a", by, false),
        Query::Windows { overlap, is_final } => {
            let advance = format!("{} MILLISECONDS", job.size_ms / overlap);
            aggregation(&format!("a WINDOW HOPPING (SIZE {size}, ADVANCE BY {advance}{grace})"), by, is_final)
        }
        Query::Sessions { is_final } => aggregation(&format!("a WINDOW SESSION ({size}{grace})"), by, is_final),
        Query::Pairs(kind) => {
            format!("{} WITHIN {size}{grace} ON a.{by} = b.{by} WHERE {SLOW_TRUE}", join("a", kind, "b", by))
        }
        Query::Lookup => lookup(job, "a.n, t.n"),
        Query::Chain => aggregation(&format!("{OWNERS} WINDOW TUMBLING (SIZE {size}{grace})"), "owner", true),
        Query::Tables(kind) => format!("{} ON t.k = u.k", join("t", kind, "u", "k")),
        Query::ForeignKey(kind) => format!("{} ON t.r = u.k", join("t", kind, "u", "k")),
        Query::Regrouped => format!("SELECT r, {AGGREGATE} FROM t GROUP BY r"),
        Query::Sql(operator) => operators::select(job, operator),
        Query::Punctuated | Query::Rollup => unreachable!("they are not drawn for SQL"),
    };
    let key_format = if matches!(job.query, Query::Sql(_)) { ", key_format='delimited'" } else { "" };
    format!("{} result WITH (kafka_topic='{OUTPUT}'{key_format}) AS {select}", kind_of_result(job))
}

fn kind_of_result(job: &Job) -> &'static str {
    if job.yields_stream() { "STREAM" } else { "TABLE" }
}

fn lookup(job: &Job, values: &str) -> String {
    let by = column(job.by);
    format!("SELECT a.{by} AS k, {values} FROM a LEFT JOIN t ON a.{by} = t.k WHERE {SLOW_TRUE}")
}

fn join(left: &str, kind: JoinKind, right: &str, key: &str) -> String {
    let (word, key) = match kind {
        JoinKind::Inner => ("INNER", format!("{left}.{key}")),
        JoinKind::Left => ("LEFT", format!("{left}.{key}")),
        JoinKind::Full => ("FULL", format!("COALESCE({left}.{key}, {right}.{key})")),
    };
    format!("SELECT {key} AS k, {left}.n, {right}.n FROM {left} {word} JOIN {right}")
}

fn column(by: By) -> &'static str {
    match by {
        By::Key => "k",
        By::Reference => "r",
    }
}
