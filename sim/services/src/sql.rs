//! Three SQL servers with the faults of Streams' instances, and two clients whose statements arrive meanwhile.
//!
//! Every fourth seed is headless. A statement is planned in a sandbox on its server's catalog, since planning blocks.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use highwater_sim::clock::SimTime;
use highwater_sim::rng::{Concern, Stream};
use highwater_sim::tenant::{Host, Tenant};
use highwater_sql_cluster::{Bug, Config, Decision, Folders, Node, log_topic};
use highwater_sql_engine::{Catalog, Change, Discard, Piece, Platform as _, QueryState, Sandbox, Session};
use highwater_streams_engine::{Directory, File, RawRecord, Settings, Stats};
use highwater_streams_sim::internal::{Comparison, Disk, Run, Scenario, Start, Workload, Written};

const STREAM: u64 = 64_000;
const SERVICE: &str = "sim_";
const PARTITIONS: i32 = 2;
const RECORDS: u64 = 160;
const OUTPUTS: [(&str, Comparison); 6] = [
    ("TOTALS", Comparison::Records),
    ("ITEMS", Comparison::Table),
    ("ENRICHED", Comparison::Records),
    ("COPIES", Comparison::Records),
    ("first", Comparison::Records),
    ("second", Comparison::Records),
];

/// A statement, and whether a catalog has its effect. A client repeats it until one has.
type Step = (&'static str, fn(&Catalog) -> bool);

const ORDERS: Step = (
    "CREATE STREAM orders (customer STRING KEY, item STRING, amount INT) WITH (kafka_topic='orders', value_format='json', partitions=2)",
    |it| has(it, "ORDERS"),
);
/// Both create `WINNER`, and only one may write its topic.
const SCRIPTS: [&[Step]; 2] = [
    &[
        ORDERS,
        ("CREATE STREAM winner WITH (kafka_topic='first') AS SELECT * FROM orders", |it| has(it, "WINNER")),
        ("CREATE TABLE totals AS SELECT customer, SUM(amount) AS total FROM orders GROUP BY customer", |it| {
            has(it, "TOTALS")
        }),
        ("CREATE STREAM copies (c STRING KEY, n INT) WITH (value_format='delimited', partitions=2)", |it| {
            has(it, "COPIES")
        }),
        ("INSERT INTO copies SELECT customer, 100 / amount FROM orders", |it| {
            it.queries.values().any(|it| it.sink == "COPIES")
        }),
        (
            "CREATE OR REPLACE TABLE totals AS SELECT customer, SUM(amount) + 0 AS total FROM orders GROUP BY customer",
            |it| it.queries.values().any(|it| it.statement.contains("REPLACE")),
        ),
        ("PAUSE ALL", |it| it.queries.values().any(|it| it.is_paused)),
        ("RESUME ALL", |it| it.queries.values().all(|it| !it.is_paused)),
    ],
    &[
        ORDERS,
        ("CREATE STREAM winner WITH (kafka_topic='second') AS SELECT * FROM orders", |it| has(it, "WINNER")),
        ("CREATE STREAM ghost AS SELECT * FROM orders", |it| has(it, "GHOST")),
        ("CREATE TABLE items AS SELECT item, COUNT(*) AS n FROM orders GROUP BY item", |it| has(it, "ITEMS")),
        ("DROP STREAM ghost", |it| !has(it, "GHOST")),
        (
            "CREATE TABLE customers (name STRING PRIMARY KEY, item STRING) WITH (kafka_topic='customers', value_format='json', partitions=2)",
            |it| has(it, "CUSTOMERS"),
        ),
        (
            "CREATE STREAM enriched AS SELECT customer, amount, c.item FROM orders o LEFT JOIN customers c ON o.customer = c.name",
            |it| has(it, "ENRICHED"),
        ),
    ],
];

struct Servers {
    fixed: Option<Catalog>,
    bug: Option<Bug>,
    rng: Stream,
    clients: Vec<Client>,
    /// For each server: how often it has started, and the sequence that was acknowledged before its last start.
    starts: [(u64, u64); 3],
    /// By sequence, as the first server has had it.
    catalogs: BTreeMap<u64, Arc<Catalog>>,
    /// By the sequence that they have produced.
    acknowledged: BTreeMap<u64, Vec<Change>>,
}

struct Client {
    steps: &'static [Step],
    /// It uses no older catalog, as with `commandSequenceNumber`.
    sequence: u64,
    ready_at: SimTime,
    waiting: Option<Submitted>,
}

struct Submitted {
    /// With the count of its starts.
    server: (usize, u64),
    id: u64,
    sequence: u64,
    changes: Vec<Change>,
}

/// The files of one query on a server's disk.
struct QueryFolder(Disk, String);

struct ServerFolders(Disk);

pub(crate) fn tenant(seed: u64, rng_seed: u64, bug: Option<Bug>) -> Box<dyn Tenant> {
    let (mut rng, mut inputs) = (Stream::new(seed, Concern::Client, STREAM), BTreeMap::<_, Vec<_>>::new());
    for number in 0..RECORDS {
        let json = format!(r#"{{"item": "i{}", "amount": {}}}"#, rng.below(5), rng.below(9));
        let value = (!rng.chance(50)).then(|| if rng.chance(50) { "{".into() } else { json.into() });
        let record = RawRecord {
            timestamp: number as i64,
            key: Some(format!("c{}", rng.below(7)).into()),
            value,
            ..RawRecord::default()
        };
        inputs.entry(if rng.chance(200) { "customers" } else { "orders" }.to_owned()).or_default().push(record);
    }
    let outputs = OUTPUTS.map(|(topic, comparison)| (topic.to_owned(), comparison)).into();
    let fixed =
        (seed % 4 == 3).then(|| SCRIPTS.concat().into_iter().fold(Catalog::new(&log_topic(SERVICE)), with_effect));
    let client = |steps| Client { steps, sequence: 0, ready_at: SimTime(0), waiting: None };
    let clients = SCRIPTS.into_iter().filter(|_| fixed.is_none()).map(client).collect();
    let servers = Servers {
        fixed,
        bug,
        rng,
        clients,
        starts: Default::default(),
        catalogs: BTreeMap::new(),
        acknowledged: BTreeMap::new(),
    };
    Box::new(Run::new(Scenario { partitions: PARTITIONS, keys: BTreeMap::new(), inputs, outputs }, servers, rng_seed))
}

fn has(catalog: &Catalog, source: &str) -> bool {
    catalog.sources.contains_key(source)
}

fn plan(catalog: &Catalog, text: &str) -> Vec<Change> {
    let sandbox = Sandbox::with_catalog(Arc::new(catalog.clone())).expect("its queries start");
    let outcome = Session::new(Default::default()).execute(&sandbox, Piece { text, line: 1 }, &[], &mut Discard(None));
    outcome.map(|_| sandbox.submitted()).expect("a statement without its effect is valid")
}

fn with_effect(mut catalog: Catalog, (text, is_done): Step) -> Catalog {
    if !is_done(&catalog) {
        catalog.apply(plan(&catalog, text));
    }
    catalog
}

impl Servers {
    fn check(&mut self, index: usize, node: &Node, host: &mut Host<'_>) {
        let Some(catalog) = node.catalog() else { return };
        let (sequence, needed) = (catalog.sequence, self.starts[index].1);
        host.require(sequence >= needed, "UpToDate", || {
            format!("server {index} uses sequence {sequence}, and started after {needed}")
        });
        let first = self.catalogs.entry(sequence).or_insert_with(|| Arc::clone(catalog));
        host.require(first == catalog, "SameCatalog", || {
            format!("server {index} has another catalog at sequence {sequence}")
        });
        for id in catalog.queries.keys() {
            let failure = if let QueryState::Failed(why) = node.status(id).state { Some(why) } else { None };
            host.require(failure.as_ref().is_none_or(|it| it.contains("state.dir")), "NoFailure", || {
                format!("{id}: {failure:?}")
            });
        }
    }

    /// An acknowledged statement has taken the catalog that it was planned on to the next.
    fn acknowledge(&mut self, Submitted { sequence, changes, .. }: Submitted, node: &Node, host: &mut Host<'_>) {
        let mut expected = Catalog::clone(&self.catalogs[&sequence]);
        expected.apply(changes.clone());
        let is_reached = node.catalog().is_some_and(|it| it.sequence > sequence);
        let is_next =
            self.catalogs.entry(sequence + 1).or_insert_with(|| Arc::new(expected.clone())).as_ref() == &expected;
        let is_only = self.acknowledged.insert(sequence + 1, changes).is_none();
        host.require(is_reached && is_next && is_only, "Acknowledged", || {
            format!("a statement on sequence {sequence} has not led to the next")
        });
    }

    fn collect(&mut self, index: usize, node: &mut Node, host: &mut Host<'_>) {
        for (id, decision) in node.take_decisions() {
            let is_its = |it: &mut Submitted| it.server == (index, self.starts[index].0) && it.id == id;
            let Some(submitted) = self.clients.iter_mut().find_map(|client| client.waiting.take_if(is_its)) else {
                continue;
            };
            match decision {
                Decision::Applied => self.acknowledge(submitted, node, host),
                Decision::Outdated => host.count("sql: a statement is outdated"),
                Decision::Unknown(_) => host.count("sql: a statement's outcome is unknown"),
            }
        }
    }
}

impl Client {
    fn step(&mut self, server: (usize, u64), node: &mut Node, now: SimTime, pause: Duration) {
        let Some(catalog) = node.catalog().filter(|it| it.sequence >= self.sequence).cloned() else { return };
        self.sequence = catalog.sequence;
        match self.steps {
            [(_, is_done), rest @ ..] if is_done(&catalog) => (self.steps, self.ready_at) = (rest, now + pause),
            [(text, _), ..] => {
                let (sequence, changes) = (catalog.sequence, plan(&catalog, text));
                self.waiting = Some(Submitted { server, id: node.submit(sequence, &changes), sequence, changes });
            }
            [] => {}
        }
    }
}

impl Workload for Servers {
    type Program = Node;

    fn start(&mut self, Start { index, keys, settings, client, disk, endpoint }: Start<'_>) -> Node {
        self.starts[index] = (self.starts[index].0 + 1, self.acknowledged.keys().next_back().copied().unwrap_or(0));
        Node::new(Config {
            service_id: SERVICE.to_owned(),
            client,
            streams: keys.clone(),
            memory_bytes: settings.memory_bytes,
            process: index.to_string(),
            endpoint,
            fixed: self.fixed.clone(),
            services: Sandbox::default().services().clone(),
            folders: Box::new(ServerFolders(disk)),
            slice: Some(settings.slice),
            bug: self.bug,
        })
    }

    fn stats(node: &Node) -> BTreeMap<String, Stats> {
        node.stats().map(|(id, stats)| (id.to_owned(), stats)).collect()
    }

    fn set_slice(node: &mut Node, slice: (usize, Duration)) {
        node.set_slice(slice);
    }

    fn review(&mut self, nodes: &mut [Option<&mut Node>], host: &mut Host<'_>) -> Option<String> {
        for (index, node) in nodes.iter_mut().enumerate().filter_map(|(index, it)| Some((index, it.as_mut()?))) {
            self.check(index, node, host);
            self.collect(index, node, host);
        }
        for client in &mut self.clients {
            if client
                .waiting
                .take_if(|it| nodes[it.server.0].is_none() || self.starts[it.server.0].0 != it.server.1)
                .is_some()
            {
                host.count("sql: a statement's server ends");
            }
            let (index, pause) = (self.rng.index(nodes.len()), Duration::from_millis(self.rng.skewed(1, 1_500)));
            if let Some(node) =
                nodes[index].as_mut().filter(|_| client.waiting.is_none() && client.ready_at <= host.now())
            {
                client.step((index, self.starts[index].0), node, host.now(), pause);
            }
        }
        let wanted =
            self.catalogs.values().next_back().map(|it| (it.sequence, it.queries.keys().map(String::as_str).collect()));
        let found = |node: &Option<&mut Node>| {
            node.as_ref()
                .and_then(|it| Some((it.catalog()?.sequence, it.stats().map(|(id, _)| id).collect::<Vec<_>>())))
                .map(|it| format!("{it:?}"))
        };
        let wanted = wanted.map(|it: (u64, Vec<_>)| format!("{it:?}"));
        let behind = nodes
            .iter()
            .map(found)
            .find(|it| it.is_none() || *it != wanted)
            .map(|it| format!("a server runs {it:?}, not {wanted:?}"));
        self.clients.iter().find_map(|it| it.steps.first()).map(|(text, _)| (*text).to_owned()).or(behind)
    }

    /// Timestamps are distinct, and give the order.
    fn expected(&self, mut inputs: Vec<(&str, i32, &RawRecord)>, _: &Settings, _: i32) -> Result<Written, String> {
        let catalog = self.catalogs.values().next_back().ok_or("no server has had a catalog")?;
        let sandbox = Sandbox::with_catalog(Arc::clone(catalog)).map_err(|error| error.message)?;
        inputs.sort_by_key(|(.., record)| record.timestamp);
        let written = inputs
            .into_iter()
            .try_for_each(|(topic, partition, record)| sandbox.produce(topic, vec![(partition, record.clone())]));
        written
            .map(|()| OUTPUTS.map(|(topic, _)| (topic.to_owned(), sandbox.records(topic))).into())
            .map_err(|error| error.message)
    }
}

impl Folders for ServerFolders {
    fn of_query(&self, id: &str) -> Box<dyn Directory> {
        Box::new(QueryFolder(self.0.clone(), format!("{id}/")))
    }

    fn retain(&self, is_kept: &dyn Fn(&str) -> bool) {
        let names = self.0.list().unwrap_or_default();
        names
            .iter()
            .filter(|name| name.split_once('/').is_some_and(|(id, _)| !is_kept(id)))
            .for_each(|name| _ = self.0.remove(name));
    }
}

impl Directory for QueryFolder {
    fn open(&self, name: &str) -> io::Result<Arc<dyn File>> {
        self.0.open(&format!("{}{name}", self.1))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.0.remove(&format!("{}{name}", self.1))
    }

    fn list(&self) -> io::Result<Vec<String>> {
        Ok(self.0.list()?.iter().filter_map(|name| name.strip_prefix(&self.1).map(str::to_owned)).collect())
    }
}
