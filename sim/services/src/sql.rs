//! Three SQL servers with the faults of Streams' instances, and two clients whose statements arrive meanwhile.
//!
//! Every fourth seed is headless. A statement is planned in a sandbox on its server's catalog, since planning blocks.

mod bad_records;
mod evolution;
mod latest;
mod script;

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use highwater_sim::clock::SimTime;
use highwater_sim::rng::{Concern, Stream};
use highwater_sim::tenant::{Host, Tenant};
use highwater_sql_cluster::{Bug, Config, Decision, Folders, Node, application, log_topic};
use highwater_sql_engine::{Catalog, Change, Discard, Environment, Piece, Platform as _, Sandbox, Services, Session};
use highwater_streams_engine::{Directory, Error, File, Settings, Stats};
use highwater_streams_sim::internal::{Comparison, Disk, InputRecord, Run, Start, Workload, Written, spend};

use self::bad_records::Handling;
use self::latest::{Ends, RECENT};
use self::script::{Extra, OWNERS, Statement};
use crate::Service;
use crate::job::{Job, OUTPUT, Operator, Query, batch, evaluate};

const STREAM: u64 = 64_000;
const SERVICE: &str = "sim_";

struct Servers {
    job: Job,
    ends: Ends,
    extra: Option<Extra>,
    handling: Handling,
    wants_queries: bool,
    fixed: Option<Catalog>,
    bug: Option<Bug>,
    rng: Stream,
    /// The last one is the operator, who lets stopped queries continue.
    clients: Vec<Client>,
    /// By server.
    starts: [LastStart; 3],
    /// For each server, the last catalog that was compared with the others.
    compared: [Option<Arc<Catalog>>; 3],
    /// By sequence, as the first server has had it.
    catalogs: BTreeMap<u64, Arc<Catalog>>,
    /// By the sequence that they have produced.
    acknowledged: BTreeMap<u64, Vec<Change>>,
}

struct Client {
    statements: VecDeque<Statement>,
    /// It uses no older catalog, as with `commandSequenceNumber`.
    sequence: u64,
    ready_at: SimTime,
    waiting: Option<Submitted>,
}

/// The latest start of a server.
#[derive(Default)]
struct LastStart {
    /// How often the server has started.
    incarnation: u64,
    /// The newest catalog that had been acknowledged by then.
    acknowledged_sequence: u64,
}

/// A statement that waits for its decision.
struct Submitted {
    /// The server's index and incarnation.
    server: (usize, u64),
    id: u64,
    sequence: u64,
    changes: Vec<Change>,
}

/// The files of one query on a server's disk.
struct QueryFolder(Disk, String);

struct ServerFolders(Disk);

/// Makes `RANDOM()` a function that takes this long.
struct SlowEnvironment(Duration);

pub(crate) fn tenant(service: Service, seed: u64, rng_seed: u64, bug: Option<Bug>) -> Box<dyn Tenant> {
    let mut rng = Stream::new(seed, Concern::Client, STREAM);
    let job =
        Job::draw(service, &mut rng).with_caches(seed).with_outside_changes(service, seed).with_oddities(service, seed);
    let mut scenario = job.scenario(&mut rng);

    // The administrator needs to know which queries read an input.
    let extra = scenario.intervention.is_none().then(|| Extra::draw(&job, &mut rng));
    for topic in extra.into_iter().flat_map(Extra::outputs) {
        scenario.outputs.insert((*topic).to_owned(), Comparison::Records);
    }
    if job.query == Query::Chain {
        scenario.outputs.insert(OWNERS.to_owned(), Comparison::Unordered);
    }
    match extra {
        Some(Extra::Drop) => scenario.other_topics.push("GHOST".to_owned()),
        Some(Extra::Latest) => _ = scenario.outputs.insert(RECENT.to_owned(), Comparison::Records),
        Some(Extra::Evolution) => evolution::add_to(&mut scenario, &mut rng),
        Some(Extra::Race | Extra::InsertInto | Extra::Replace) | None => {}
    }

    let ends = Ends::of(&scenario);
    let scripts = script::scripts(&job, extra);
    let fixed = (seed % 4 == 3).then(|| {
        scripts
            .iter()
            .flatten()
            .fold(Catalog::new(&log_topic(SERVICE)), |catalog, statement| with_effect(&job, &ends, catalog, statement))
    });
    scenario.can_drop_queries = fixed.is_none();
    let handling = Handling::draw(seed, fixed.is_some(), &mut scenario);

    let client =
        |script: Vec<_>| Client { statements: script.into(), sequence: 0, ready_at: SimTime(0), waiting: None };
    let servers = Servers {
        job,
        ends,
        extra,
        handling,
        wants_queries: true,
        clients: if fixed.is_some() {
            Vec::new()
        } else {
            scripts.into_iter().chain([Vec::new()]).map(client).collect()
        },
        fixed,
        bug,
        rng,
        starts: Default::default(),
        compared: Default::default(),
        catalogs: BTreeMap::new(),
        acknowledged: BTreeMap::new(),
    };
    Box::new(Run::new(scenario, servers, rng_seed))
}

fn plan(job: &Job, ends: &Ends, catalog: &Catalog, text: &str) -> Vec<Change> {
    let sandbox = Sandbox::with_catalog(Arc::new(catalog.clone())).expect("its queries start");
    let mut session = Session::new(Default::default());
    for (property, value) in [
        ("highwater.repartition.sources", job.repartitions_sources),
        ("highwater.combine.rows", job.combines),
        ("highwater.coalesce.updates", job.coalesces),
    ] {
        session.set(property, Some(&value.to_string())).expect("the property is valid");
    }
    if job.query == Query::Sql(Operator::FirstRow) {
        session.set("highwater.state.ttl.ms", Some(&job.size_ms.to_string())).expect("the property is valid");
    }
    if text.contains(RECENT) {
        ends.prepare(&sandbox, &mut session);
    }

    let outcome = session.execute(&sandbox, Piece { text, line: 1 }, &[], &mut Discard(None));
    outcome.map(|_| sandbox.submitted()).expect("a statement without its effect is valid")
}

fn with_effect(job: &Job, ends: &Ends, mut catalog: Catalog, statement: &Statement) -> Catalog {
    if !statement.is_done(&catalog) {
        catalog.apply(plan(job, ends, &catalog, &statement.text));
    }
    catalog
}

impl Servers {
    fn check(&mut self, index: usize, node: &Node, host: &mut Host<'_>) {
        let Some(catalog) = node.catalog() else { return };
        if self.compared[index].replace(Arc::clone(catalog)).is_some_and(|before| Arc::ptr_eq(&before, catalog)) {
            return;
        }

        let sequence = catalog.sequence;
        let needed = self.starts[index].acknowledged_sequence;
        host.require(sequence >= needed, "UpToDate", || {
            format!("server {index} uses sequence {sequence}, and started after {needed}")
        });
        let first = self.catalogs.entry(sequence).or_insert_with(|| Arc::clone(catalog));
        host.require(first == catalog, "SameCatalog", || {
            format!("server {index} has another catalog at sequence {sequence}")
        });
    }

    fn newest_catalog(&self) -> Option<&Arc<Catalog>> {
        self.catalogs.values().next_back()
    }

    fn runs_newest_catalog(&self, node: &Node) -> bool {
        node.catalog().zip(self.newest_catalog()).is_some_and(|(own, newest)| {
            own.sequence == newest.sequence && node.stats().map(|(id, _)| id).eq(newest.queries.keys())
        })
    }

    /// An acknowledged statement has taken the catalog that it was planned on to the next.
    fn acknowledge(&mut self, Submitted { sequence, changes, .. }: Submitted, node: &Node, host: &mut Host<'_>) {
        let mut expected = Catalog::clone(&self.catalogs[&sequence]);
        expected.apply(changes.clone());

        let is_reached = node.catalog().is_some_and(|catalog| catalog.sequence > sequence);
        let is_next =
            self.catalogs.entry(sequence + 1).or_insert_with(|| Arc::new(expected.clone())).as_ref() == &expected;
        let is_only = self.acknowledged.insert(sequence + 1, changes).is_none();
        host.require(is_reached && is_next && is_only, "Acknowledged", || {
            format!("a statement on sequence {sequence} has not led to the next")
        });
    }

    fn collect(&mut self, index: usize, node: &mut Node, host: &mut Host<'_>) {
        for (id, decision) in node.take_decisions() {
            let server = (index, self.starts[index].incarnation);
            let is_decided = |submitted: &mut Submitted| submitted.server == server && submitted.id == id;
            let Some(submitted) = self.clients.iter_mut().find_map(|client| client.waiting.take_if(is_decided)) else {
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
    fn step(&mut self, job: &Job, ends: &Ends, server: (usize, u64), node: &mut Node, now: SimTime, pause: Duration) {
        let Some(catalog) = node.catalog().filter(|catalog| catalog.sequence >= self.sequence).cloned() else { return };
        self.sequence = catalog.sequence;
        let Some(statement) = self.statements.front() else { return };

        if statement.is_done(&catalog) {
            self.statements.pop_front();
            self.ready_at = now + pause;
        } else {
            let changes = plan(job, ends, &catalog, &statement.text);
            let id = node.submit(self.sequence, &changes);
            self.waiting = Some(Submitted { server, id, sequence: self.sequence, changes });
        }
    }
}

impl Workload for Servers {
    type Program = Node;

    fn start(&mut self, Start { index, keys, settings, client, disk, endpoint }: Start<'_>) -> Node {
        let start = &mut self.starts[index];
        start.incarnation += 1;
        start.acknowledged_sequence = self.acknowledged.keys().next_back().copied().unwrap_or(0);

        let registry = Arc::clone(&Sandbox::default().services().registry);
        evolution::register(&*registry);

        Node::new(Config {
            service_id: SERVICE.to_owned(),
            client,
            streams: keys.clone(),
            memory_bytes: settings.memory_bytes,
            process: index.to_string(),
            endpoint,
            fixed: self.fixed.clone(),
            services: Services {
                environment: Arc::new(SlowEnvironment(self.job.cost)),
                registry,
                repairs: Arc::default(),
            },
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

    fn take_errors(node: &mut Node, _: &Settings) -> Vec<(String, Error)> {
        // A stop before a record is the operator's to handle.
        let errors = node.take_errors().into_iter().filter(|(_, error)| error.culprit().is_none());
        errors.map(|(id, error)| (application(SERVICE, &id), error)).collect()
    }

    /// The id of a chain's stream sorts before that of its table.
    fn applications(&self, _: &Settings) -> Vec<String> {
        let complete =
            self.newest_catalog().filter(|catalog| catalog.sources.values().any(|source| source.topic == OUTPUT));
        complete.into_iter().flat_map(|catalog| catalog.queries.keys()).map(|id| application(SERVICE, id)).collect()
    }

    fn want_queries(&mut self, are_wanted: bool) {
        if std::mem::replace(&mut self.wants_queries, are_wanted) == are_wanted {
            return;
        }
        let sequence = self.newest_catalog().map_or(0, |catalog| catalog.sequence);
        for (client, script) in self.clients.iter_mut().zip(script::scripts(&self.job, None)) {
            client.sequence = sequence;
            client.statements = if are_wanted { script.into() } else { script::drops(&self.job).into() };
        }
    }

    fn review(&mut self, nodes: &mut [Option<&mut Node>], host: &mut Host<'_>) -> Option<String> {
        for (index, node) in nodes.iter_mut().enumerate() {
            let Some(node) = node else { continue };
            self.check(index, node, host);
            self.collect(index, node, host);

            if let Some(operator) = self.clients.last_mut().filter(|operator| operator.statements.is_empty())
                && let Some(advice) = self.handling.advice(node)
            {
                host.count("sql: a query has stopped before a record");
                operator.statements.push_back(advice);
            }
        }

        for client in &mut self.clients {
            let has_lost_server = |submitted: &mut Submitted| {
                let (index, incarnation) = submitted.server;
                nodes[index].is_none() || self.starts[index].incarnation != incarnation
            };
            if client.waiting.take_if(has_lost_server).is_some() {
                host.count("sql: a statement's server ends");
            }

            let index = self.rng.index(nodes.len());
            let pause = Duration::from_millis(self.rng.skewed(1, 1_500));
            let is_ready = client.waiting.is_none() && client.ready_at <= host.now();
            if is_ready && let Some(node) = &mut nodes[index] {
                client.step(&self.job, &self.ends, (index, self.starts[index].incarnation), node, host.now(), pause);
            }
        }

        if let Some(statement) = self.clients.iter().find_map(|client| client.statements.front()) {
            return Some(statement.text.clone());
        }
        let behind = nodes.iter().position(|node| !node.as_ref().is_some_and(|node| self.runs_newest_catalog(node)))?;
        Some(format!("server {behind} does not run exactly the queries of the newest catalog"))
    }

    fn expected(&self, inputs: &[InputRecord], letters: &[InputRecord], _: &Settings) -> Result<Written, String> {
        let catalog = self.newest_catalog().ok_or("no server has had a catalog")?;
        let taken = self.handling.check(catalog, &self.ends, inputs, letters)?;

        let mut written = Written::new();
        written.insert(OUTPUT.to_owned(), evaluate(&taken, |events| batch::result(&self.job, events)));
        written.insert(OWNERS.to_owned(), evaluate(inputs, |events| batch::owners(&self.job, events)));
        written.insert(RECENT.to_owned(), self.ends.expected(inputs));
        written.insert(evolution::PRICES.to_owned(), evolution::expected(inputs));

        for topic in self.extra.into_iter().flat_map(Extra::outputs) {
            let is_written = catalog.sources.values().any(|source| source.topic == *topic);
            let records = if is_written { evaluate(inputs, batch::quotients) } else { Vec::new() };
            written.insert((*topic).to_owned(), records);
        }
        Ok(written)
    }
}

impl Environment for SlowEnvironment {
    fn now_ms(&self) -> i64 {
        0
    }

    fn random(&self) -> u64 {
        spend(self.0);
        0
    }
}

impl Folders for ServerFolders {
    fn of_query(&self, id: &str) -> Box<dyn Directory> {
        Box::new(QueryFolder(self.0.clone(), format!("{id}/")))
    }

    fn retain(&self, is_kept: &dyn Fn(&str) -> bool) {
        for name in self.0.list().unwrap_or_default() {
            if name.split_once('/').is_some_and(|(id, _)| !is_kept(id)) {
                _ = self.0.remove(&name);
            }
        }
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
