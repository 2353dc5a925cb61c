//! `jepsen run`: injects faults into real broker processes while clients work, then checks the clients' history.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, Scope};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use clap::{Args, ValueEnum};
use highwater_base::planted::Bug;
use highwater_client_machine::{Address, Target, admin};
use highwater_jepsen::report::Anomaly;
use highwater_jepsen::{Options, check, format};
use highwater_wire::Uuid;

use crate::cluster::{Cluster, Program};
use crate::context::{PARTITIONS, QUEUE, RunContext};
use crate::external_client::ExternalClient;
use crate::nemesis::{Fault, Nemesis, Tally};
use crate::network::Network;
use crate::recorder::Recorder;
use crate::{groups, members, queue, share, topics};

/// The number of clients in each workload.
const WRITERS: u64 = 3;
const READERS: u64 = 2;
const COMMITTERS: u64 = 3;
const MEMBERS: u64 = 4;
const ADMINISTRATORS: u64 = 2;

/// The highest replication factor, and `min.insync.replicas`.
const REPLICAS_MAX: usize = 3;
const INSYNC_MIN: usize = 2;

/// How long the started brokers may take to form a cluster.
const JOIN_TIMEOUT: Duration = Duration::from_secs(60);

/// The clients that run beside the writers.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Workload {
    /// Readers, consumer groups, offset commits and topic changes.
    Log,
    /// Two share groups with backoff and dead letters, one of them in order by key.
    Share,
}

#[derive(Args)]
pub struct Run {
    /// The clients that run beside the writers.
    #[arg(long, value_enum, default_value_t = Workload::Log, conflicts_with = "bootstrap")]
    workload: Workload,
    /// The longest pause of a writer between its sends. The default gives about 1,500 records a second.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u16).range(1..))]
    pause_ms: u16,
    /// How long the workloads run under faults, in seconds.
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u64).range(1..=86_400))]
    seconds: u64,
    /// The seed that selects the faults [default: from the clock].
    #[arg(long)]
    seed: Option<u64>,
    /// The number of brokers to start.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(2..=7))]
    brokers: u8,
    /// The broker executable [default: `highwater` in the directory of this program].
    #[arg(long, value_name = "FILE")]
    program: Option<PathBuf>,
    /// The faults to inject [default: all that are possible on this machine].
    #[arg(long, value_name = "FAULT,...", value_delimiter = ',', value_enum)]
    faults: Vec<Fault>,
    /// Enables this planted bug in every broker. Needs a build with `--cfg planted`.
    #[arg(long, value_name = "BUG", value_parser = parse_bug)]
    plant: Option<&'static str>,
    /// An additional client: a program that gets the arguments BROKERS TOPIC PARTITIONS NUMBER and writes a history to
    /// its standard output until its standard input is closed.
    #[arg(long = "client", value_name = "FILE")]
    clients: Vec<PathBuf>,
    /// Uses brokers that already run on this machine, such as Apache Kafka's. No brokers are started and no faults are
    /// injected.
    #[arg(long, value_name = "HOST:PORT,...", value_delimiter = ',', value_parser = parse_address, conflicts_with_all = ["program", "faults", "brokers", "plant"])]
    bootstrap: Vec<Address>,
    /// A new directory for the history, the timeline, and the brokers' logs and data.
    #[arg(long, value_name = "FOLDER", default_value = "jepsen-run")]
    out: PathBuf,
}

fn parse_address(text: &str) -> Result<Address, String> {
    let parsed = text.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse().ok()?)));
    let (host, port) = parsed.ok_or("expected HOST:PORT")?;
    match host {
        "localhost" | "127.0.0.1" | "[::1]" => Ok(Address { host: host.trim_matches(['[', ']']).to_owned(), port }),
        _ => Err("only brokers of this machine are put under load: localhost, 127.0.0.1 or [::1]".to_owned()),
    }
}

fn parse_bug(name: &str) -> Result<&'static str, String> {
    if !cfg!(planted) {
        return Err("this build has no planted bugs; see docs/contributing/planted-bugs.md".to_owned());
    }
    name.parse().map(Bug::name)
}

impl Run {
    pub fn run(&self) -> io::Result<ExitCode> {
        fs::create_dir(&self.out).map_err(|error| {
            io::Error::new(error.kind(), format!("cannot create directory {}: {error}", self.out.display()))
        })?;
        let clock = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        let seed = self.seed.unwrap_or(clock);
        // On a signal, heal the current fault and remove the brokers and namespaces before exiting.
        let is_over = Arc::new(AtomicBool::new(false));
        let flag = Arc::clone(&is_over);
        ctrlc::set_handler(move || flag.store(true, Ordering::Relaxed)).map_err(io::Error::other)?;
        let recorder = Recorder::new(if self.bootstrap.is_empty() { self.brokers.into() } else { 0 });
        let mut cluster = if self.bootstrap.is_empty() { Some(self.start(recorder.clone())?) } else { None };
        let bootstrap = cluster.as_ref().map_or_else(|| self.bootstrap.clone(), Cluster::bootstrap);
        let context = RunContext::new(bootstrap.clone(), seed, is_over);
        let brokers = cluster.as_ref().map_or(1, Cluster::len);
        let topic = create_topic(&context, brokers, QUEUE, &[])?;
        let share_groups = match self.workload {
            Workload::Log => Vec::new(),
            Workload::Share => share::create_groups(&context, brokers)?,
        };
        let spawn_client =
            |(number, program): (usize, &PathBuf)| ExternalClient::spawn(program, number, &bootstrap, &self.out);
        let external_clients =
            (1..).zip(&self.clients).map(spawn_client).collect::<io::Result<Vec<ExternalClient>>>()?;
        let until = Instant::now() + Duration::from_secs(self.seconds);
        let injected = thread::scope(|scope| {
            let context = &context;
            self.spawn_clients(scope, context, topic);
            for group in &share_groups {
                group.spawn_workers(scope, context);
            }
            let injected = match &mut cluster {
                Some(cluster) => {
                    let faults = if self.faults.is_empty() { Fault::possible(cluster) } else { self.faults.clone() };
                    Nemesis::new(cluster, context, faults).run(context, until)
                }
                None => {
                    while Instant::now() < until && !context.is_over() {
                        thread::sleep(Duration::from_millis(100));
                    }
                    Ok(BTreeMap::new())
                }
            };
            context.end();
            injected
        });
        let written = external_clients.into_iter().map(ExternalClient::finish).collect::<io::Result<Vec<PathBuf>>>();
        let joined = written.and_then(|written| context.merge_histories(&written).map_err(io::Error::other));
        // The history is written even if the cluster failed, since it shows what led to the failure.
        let read = match (&injected, joined) {
            (Ok(_), Ok(())) => {
                thread::scope(|scope| {
                    for group in &share_groups {
                        scope.spawn(|| group.drain(&context));
                    }
                });
                queue::audit(&context)
            }
            (Err(error), _) => Err(error.to_string()),
            (Ok(_), Err(error)) => Err(format!("{error}; the history lacks this client's writes")),
        };
        self.report_results(context, seed, &recorder, &injected.unwrap_or_default(), read)
    }

    fn spawn_clients<'a>(&'a self, scope: &'a Scope<'a, '_>, context: &'a RunContext, topic: Uuid) {
        // Each client has a unique number.
        let mut numbers = 1..;
        let mut take = |count: u64| numbers.by_ref().take(count as usize).collect::<Vec<u64>>();
        for number in take(WRITERS) {
            scope.spawn(move || queue::write(context, number, self.pause_ms));
        }
        if self.workload != Workload::Log {
            return;
        }

        for number in take(READERS) {
            scope.spawn(move || queue::read(context, number));
        }
        for number in take(COMMITTERS) {
            scope.spawn(move || groups::commit(context, number, topic));
        }
        for number in take(MEMBERS) {
            scope.spawn(move || members::run_member(context, number, topic));
        }
        for number in take(ADMINISTRATORS) {
            scope.spawn(move || topics::change(context, number));
        }
    }

    fn start(&self, recorder: Recorder) -> io::Result<Cluster> {
        let beside = std::env::current_exe()?.with_file_name("highwater");
        let program = self.program.clone().unwrap_or(beside);
        if !program.is_file() {
            let message = format!("{} does not exist; build it, or pass --program", program.display());
            return Err(io::Error::new(io::ErrorKind::NotFound, message));
        }
        let brokers = usize::from(self.brokers);
        let is_root = rustix::process::geteuid().is_root();
        let network = if is_root { Network::namespaces(brokers)? } else { Network::loopback(brokers)? };
        let settings = if self.workload == Workload::Share { share::BROKER_SETTINGS } else { "" };
        let program = Program { settings, path: program.canonicalize()?, bug: self.plant };
        let cluster = Cluster::start(program, self.out.canonicalize()?, network, recorder)?;
        let possible = Fault::possible(&cluster);
        match self.faults.iter().find(|fault| !possible.contains(fault)) {
            Some(fault) => {
                Err(io::Error::other(format!("{} needs root, or Debian's package faketime for clocks", fault.name())))
            }
            None => Ok(cluster),
        }
    }

    /// Writes the history and the timeline, and prints the report.
    fn report_results(
        &self,
        context: RunContext,
        seed: u64,
        recorder: &Recorder,
        tallies: &BTreeMap<Fault, Tally>,
        read: Result<(), String>,
    ) -> io::Result<ExitCode> {
        let (file, acknowledged) = (self.out.join("history.jsonl"), context.acknowledged());
        let mut history = context.into_history();
        if self.workload == Workload::Share && tallies.get(&Fault::Clock).is_some_and(|tally| tally.injections > 0) {
            history.allow(
                Anomaly::EarlyRedelivery,
                None,
                "a new leader ends backoffs by a wall clock, and one has jumped",
            );
        }
        format::write(&history, BufWriter::new(File::create(&file)?))?;
        let report = check(&history, Options::default());
        let page = self.out.join("timeline.html");
        let command = std::env::args().collect::<Vec<_>>().join(" ");
        recorder.write_page(&page, (&history, &report), command)?;
        let mut out = io::stdout().lock();
        for (fault, tally) in tallies {
            let Tally { injections, acknowledged, meanwhile } = tally;
            writeln!(
                out,
                "{:<10} {injections:>4} times, {acknowledged:>8} operations acknowledged until the next fault, {meanwhile:>8} while it lasted",
                fault.name()
            )?;
        }
        writeln!(
            out,
            "{acknowledged} operations acknowledged, seed {seed}; history: {}, timeline: {}",
            file.display(),
            page.display()
        )?;
        write!(out, "{report}")?;
        if let Err(why) = &read {
            writeln!(out, "FAILED: {why}")?;
        }
        Ok(ExitCode::from(match report.valid {
            Some(true) if read.is_ok() => 0,
            None => 2,
            Some(_) => 1,
        }))
    }
}

/// Creates a topic once `brokers` brokers have joined, and returns its id.
pub fn create_topic(context: &RunContext, brokers: usize, name: &str, settings: &[(&str, &str)]) -> io::Result<Uuid> {
    let mut client = context.client(0);
    let begin = Instant::now();
    let replicas = loop {
        let request = admin::cluster::metadata();
        let known = client.call(Target::Any, request).map_err(io::Error::other)?.brokers.len();
        if known >= brokers {
            break known.min(REPLICAS_MAX);
        }
        if begin.elapsed() > JOIN_TIMEOUT {
            return Err(io::Error::other(format!("{known} of {brokers} brokers have joined the cluster")));
        }
        thread::sleep(Duration::from_millis(50));
    };

    let insync = replicas.min(INSYNC_MIN).to_string();
    let settings = settings.iter().copied().chain([("min.insync.replicas", insync.as_str())]);
    let topic = admin::topics::new_topic(name, PARTITIONS, replicas as i16, settings);
    let request = admin::topics::create(vec![topic], 30_000);
    let response = client.call(Target::Controller, request).map_err(io::Error::other)?;
    let created = response
        .topics
        .into_iter()
        .next()
        .ok_or_else(|| io::Error::other("the CreateTopics response names no topic"))?;
    match created.error_code {
        0 => Ok(created.topic_id),
        _ => {
            let why = created.error_message.unwrap_or_default();
            Err(io::Error::other(format!("cannot create topic {name}: {why}")))
        }
    }
}
