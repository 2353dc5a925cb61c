//! `jepsen run`: real processes are killed, stopped, cut off, moved and filled while clients work, and what the clients saw is judged.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use clap::Args;
use highwater_core::client::{Address, Target};
use highwater_core::planted::Bug;
use highwater_jepsen::{Options, check, format};
use highwater_wire::Uuid;
use highwater_wire::create_topics::{CreatableTopic, CreatableTopicConfig, CreateTopicsRequest};
use highwater_wire::metadata::MetadataRequest;

use crate::cluster::{Cluster, Program};
use crate::context::{PARTITIONS, QUEUE, World};
use crate::external_client::Guest;
use crate::nemesis::{Fault, Nemesis, Tally};
use crate::network::Network;
use crate::recorder::Chronicle;
use crate::{groups, members, queue, topics};

/// How many clients do each kind of work.
const WRITERS: u64 = 3;
const READERS: u64 = 2;
const COMMITTERS: u64 = 3;
const MEMBERS: u64 = 4;
const ADMINISTRATORS: u64 = 2;

/// How many brokers have each record, at most, and how many must have it before it counts.
const REPLICAS_MAX: usize = 3;
const INSYNC_MIN: usize = 2;

/// How long brokers that run may take to become one cluster.
const JOINED_WITHIN: Duration = Duration::from_secs(60);

#[derive(Args)]
pub struct Run {
    /// For how many seconds clients work while things go wrong.
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u64).range(1..=86_400))]
    seconds: u64,
    /// Draws what goes wrong [default: from the clock].
    #[arg(long)]
    seed: Option<u64>,
    /// How many brokers are started.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(2..=7))]
    brokers: u8,
    /// The broker's program [default: `highwater` beside this one].
    #[arg(long, value_name = "FILE")]
    program: Option<PathBuf>,
    /// What goes wrong [default: everything that this machine lets us do].
    #[arg(long, value_name = "FAULT,...", value_delimiter = ',', value_enum)]
    faults: Vec<Fault>,
    /// Plants this bug in every broker. Only a build with `--cfg planted` can.
    #[arg(long, value_name = "BUG", value_parser = parse_bug)]
    plant: Option<&'static str>,
    /// Another client beside ours: a program that is told BROKERS TOPIC PARTITIONS NUMBER and writes a history, until its input ends.
    #[arg(long = "client", value_name = "FILE")]
    clients: Vec<PathBuf>,
    /// Brokers of this machine that run already, Apache Kafka's too. None are started, and nothing goes wrong but by your own hand.
    #[arg(long, value_name = "HOST:PORT,...", value_delimiter = ',', value_parser = parse_address, conflicts_with_all = ["program", "faults", "brokers", "plant"])]
    bootstrap: Vec<Address>,
    /// A new folder for the history, its timeline, and the brokers' logs and data.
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
        return Err(
            "this build plants nothing; docs/contributing/testing.md tells how to make one that does".to_owned()
        );
    }
    name.parse().map(Bug::name)
}

impl Run {
    pub fn run(&self) -> io::Result<ExitCode> {
        fs::create_dir(&self.out).map_err(|error| {
            io::Error::new(error.kind(), format!("cannot make folder {}: {error}", self.out.display()))
        })?;
        let clock = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        let seed = self.seed.unwrap_or(clock);
        // Who is told to end mends what is broken, and takes its brokers and networks with it.
        let is_over = Arc::new(AtomicBool::new(false));
        let told = Arc::clone(&is_over);
        ctrlc::set_handler(move || told.store(true, Ordering::Relaxed)).map_err(io::Error::other)?;
        let chronicle = Chronicle::new(if self.bootstrap.is_empty() { self.brokers.into() } else { 0 });
        let mut cluster = if self.bootstrap.is_empty() { Some(self.start(chronicle.clone())?) } else { None };
        let bootstrap = cluster.as_ref().map_or_else(|| self.bootstrap.clone(), Cluster::bootstrap);
        let world = World::new(bootstrap.clone(), seed, is_over);
        let topic = create_topic(&world, cluster.as_ref().map_or(1, Cluster::len))?;
        let invite = |(number, program): (usize, &PathBuf)| Guest::invite(program, number, &bootstrap, &self.out);
        let guests = (1..).zip(&self.clients).map(invite).collect::<io::Result<Vec<Guest>>>()?;
        let until = Instant::now() + Duration::from_secs(self.seconds);
        let raged = thread::scope(|scope| {
            let world = &world;
            // Each client that works has a number of its own.
            let mut numbers = 1..;
            let mut take = |count: u64| numbers.by_ref().take(count as usize).collect::<Vec<u64>>();
            take(WRITERS).into_iter().for_each(|number| _ = scope.spawn(move || queue::write(world, number)));
            take(READERS).into_iter().for_each(|number| _ = scope.spawn(move || queue::read(world, number)));
            take(COMMITTERS)
                .into_iter()
                .for_each(|number| _ = scope.spawn(move || groups::commit(world, number, topic)));
            take(MEMBERS).into_iter().for_each(|number| _ = scope.spawn(move || members::be_one(world, number, topic)));
            take(ADMINISTRATORS).into_iter().for_each(|number| _ = scope.spawn(move || topics::change(world, number)));
            let raged = match &mut cluster {
                Some(cluster) => {
                    let faults = if self.faults.is_empty() { Fault::possible(cluster) } else { self.faults.clone() };
                    Nemesis::new(cluster, world, faults).rage(world, until)
                }
                None => {
                    while Instant::now() < until && !world.is_over() {
                        thread::sleep(Duration::from_millis(100));
                    }
                    Ok(BTreeMap::new())
                }
            };
            world.end();
            raged
        });
        let written = guests.into_iter().map(Guest::see_off).collect::<io::Result<Vec<PathBuf>>>();
        let joined = written.and_then(|written| world.take_in(&written).map_err(io::Error::other));
        // What led to a broken cluster is in the history, which is wanted then more than ever.
        let read = match (&raged, joined) {
            (Ok(_), Ok(())) => queue::audit(&world),
            (Err(error), _) => Err(error.to_string()),
            (Ok(_), Err(error)) => Err(format!("{error}; what it has written counts as written by nobody")),
        };
        self.judge(world, seed, &chronicle, &raged.unwrap_or_default(), read)
    }

    fn start(&self, chronicle: Chronicle) -> io::Result<Cluster> {
        let beside = std::env::current_exe()?.with_file_name("highwater");
        let program = self.program.clone().unwrap_or(beside);
        if !program.is_file() {
            let message = format!("there is no {}; build it, or name another one with --program", program.display());
            return Err(io::Error::new(io::ErrorKind::NotFound, message));
        }
        let brokers = usize::from(self.brokers);
        let is_root = rustix::process::geteuid().is_root();
        let network = if is_root { Network::namespaces(brokers)? } else { Network::loopback(brokers)? };
        let program = Program { path: program.canonicalize()?, bug: self.plant };
        let cluster = Cluster::start(program, self.out.canonicalize()?, network, chronicle)?;
        let possible = Fault::possible(&cluster);
        match self.faults.iter().find(|fault| !possible.contains(fault)) {
            Some(fault) => {
                Err(io::Error::other(format!("{} needs root, or Debian's package faketime for clocks", fault.name())))
            }
            None => Ok(cluster),
        }
    }

    /// Writes the history down, and says what is wrong with it.
    fn judge(
        &self,
        world: World,
        seed: u64,
        chronicle: &Chronicle,
        tallies: &BTreeMap<Fault, Tally>,
        read: Result<(), String>,
    ) -> io::Result<ExitCode> {
        let (file, acknowledged) = (self.out.join("history.jsonl"), world.acknowledged());
        let history = world.into_history();
        format::write(&history, BufWriter::new(File::create(&file)?))?;
        let report = check(&history, Options::default());
        let page = self.out.join("timeline.html");
        let command = std::env::args().collect::<Vec<_>>().join(" ");
        chronicle.write_page(&page, (&history, &report), command)?;
        let mut out = io::stdout().lock();
        for (fault, tally) in tallies {
            let Tally { strikes, acknowledged, meanwhile } = tally;
            writeln!(
                out,
                "{:<10} {strikes:>4} times, {acknowledged:>8} operations acknowledged until the next fault, {meanwhile:>8} while it lasted",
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

/// Creates the topic that is written and read, as soon as so many brokers are there, and returns its id.
fn create_topic(world: &World, brokers: usize) -> io::Result<Uuid> {
    let (mut client, begin) = (world.client(0), Instant::now());
    let replicas = loop {
        let asked = MetadataRequest { topics: Some(Vec::new()), ..Default::default() };
        let known = client.call(Target::Any, asked).map_err(io::Error::other)?.brokers.len();
        if known >= brokers {
            break known.min(REPLICAS_MAX);
        }
        if begin.elapsed() > JOINED_WITHIN {
            return Err(io::Error::other(format!("{known} of {brokers} brokers have joined the cluster")));
        }
        thread::sleep(Duration::from_millis(50));
    };
    let insync = replicas.min(INSYNC_MIN).to_string();
    let topic = CreatableTopic {
        name: QUEUE.to_owned(),
        num_partitions: PARTITIONS,
        replication_factor: replicas as i16,
        configs: vec![CreatableTopicConfig { name: "min.insync.replicas".to_owned(), value: Some(insync) }],
        ..Default::default()
    };
    let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 30_000, validate_only: false };
    let response = client.call(Target::Controller, request).map_err(io::Error::other)?;
    let created = response.topics.into_iter().next().ok_or_else(|| io::Error::other("no answer about the topic"))?;
    match created.error_code {
        0 => Ok(created.topic_id),
        _ => {
            let why = created.error_message.unwrap_or_default();
            Err(io::Error::other(format!("cannot create topic {QUEUE}: {why}")))
        }
    }
}
