//! The brokers: each a node of the simulated machine, with a disk that can lose power.

use std::collections::BTreeSet;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::ops::Range;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use highwater::acceptor::Bound;
use highwater::broker::{self, Setup};
use highwater::disk::{DiskWaits, MakeDurable, OverwriteDurably, ShardStorage, Storage};
use highwater::exit::Exit;
use highwater::tls::Tls;
use highwater_client::Clock;
use highwater_core::config::BrokerConfig;
use highwater_core::controller::ControllerShard;
use highwater_core::disk::{LogPath, Pin};
use highwater_core::ids::BootId;
use highwater_core::outbox::Overwrite;
use highwater_core::shard::Shard;
use highwater_sim_host::disk::SimDisk;
use highwater_sim_host::rng::{Concern, Stream};
use madsim::net::{NetSim, TcpListener};
use madsim::rand::random;
use madsim::runtime::Handle;
use madsim::task::NodeId;
use madsim::time::{sleep, timeout};

/// How many there are.
pub const BROKERS: usize = 3;

/// Where clients find one, and where other brokers do.
const CLIENT_PORT: u16 = 9092;
const BROKER_PORT: u16 = 9093;

/// Shards of each that own partitions.
const SHARDS: u16 = 2;

/// What a sync takes at most.
const SYNC_MAX: Duration = Duration::from_millis(5);

/// In this time a broker has stopped that was asked to.
const STOPS_WITHIN: Duration = Duration::from_secs(31);

/// The simulated machines of all brokers.
pub struct Cluster(Vec<Machine>);

struct Machine {
    node: NodeId,
    disk: SimDisk,
    boot: Arc<Mutex<BootId>>,
    /// How its process has ended, if it has by itself.
    ended: Arc<Mutex<Option<Exit>>>,
}

/// The address of a broker.
pub fn address(broker: usize) -> IpAddr {
    IpAddr::from([10, 0, 0, broker as u8 + 1])
}

/// Where clients find a broker.
pub fn client_address(broker: usize) -> SocketAddr {
    SocketAddr::new(address(broker), CLIENT_PORT)
}

impl Cluster {
    /// Starts all of them.
    pub fn start() -> Self {
        let seed = Handle::current().seed();
        Self((0..BROKERS).map(|broker| Machine::start(seed, broker)).collect())
    }

    /// Processes die, and their machines too if they lose power; others begin after `down`.
    pub async fn kill_and_start(&self, brokers: Range<usize>, down: Duration, loses_power: bool) {
        let machines = &self.0[brokers];
        machines.iter().for_each(|machine| Handle::current().kill(machine.node));
        sleep(down.max(Duration::from_millis(1))).await;
        for machine in machines {
            machine.disk.kill();
            if loses_power {
                machine.disk.lose_power();
                machine.boot.lock().unwrap().0 += 1;
            }
            machine.begin_again();
        }
    }

    /// A process is asked to stop, and does; another begins after `down`.
    pub async fn stop_and_start(&self, broker: usize, down: Duration) {
        self.0[broker].stop().await;
        sleep(down).await;
        self.0[broker].disk.kill();
        self.0[broker].begin_again();
    }

    /// A process gets no processor for a while.
    pub async fn stall(&self, broker: usize, lasting: Duration) {
        Handle::current().pause(self.0[broker].node);
        sleep(lasting).await;
        Handle::current().resume(self.0[broker].node);
    }

    /// Nothing gets from one broker to another for a while, or nothing gets to it and from it if they are the same.
    pub async fn cut(&self, from: usize, to: usize, lasting: Duration) {
        let (net, from, to) = (NetSim::current(), self.0[from].node, self.0[to].node);
        if from == to {
            net.clog_node(from);
            sleep(lasting).await;
            return net.unclog_node(from);
        }
        net.clog_link(from, to);
        sleep(lasting).await;
        net.unclog_link(from, to);
    }

    /// Asks one after the other to stop.
    pub async fn stop(&self) {
        for machine in &self.0 {
            machine.stop().await;
        }
    }
}

impl Machine {
    fn start(seed: u64, broker: usize) -> Self {
        let disk = SimDisk::new(Stream::new(seed, Concern::Disk, broker as u64));
        let (boot, ended) = (Arc::new(Mutex::new(BootId(1))), Arc::new(Mutex::new(None)));
        let (its_disk, its_boot, its_end) = (disk.clone(), Arc::clone(&boot), Arc::clone(&ended));
        let machines = Handle::current();
        let node = machines.create_node().name(format!("broker-{}", broker + 1)).ip(address(broker));
        let node = node.init(move || {
            let (disk, boot, ended) = (its_disk.clone(), *its_boot.lock().unwrap(), Arc::clone(&its_end));
            async move {
                let exit = live(broker, disk, boot).await;
                *ended.lock().unwrap() = Some(exit);
            }
        });
        Self { node: node.build().id(), disk, boot, ended }
    }

    fn begin_again(&self) {
        *self.ended.lock().unwrap() = None;
        Handle::current().restart(self.node);
    }

    async fn stop(&self) {
        assert_eq!(*self.ended.lock().unwrap(), None, "a broker ends only if somebody wants it to");
        Handle::current().send_ctrl_c(self.node);
        let has_ended = async {
            while self.ended.lock().unwrap().is_none() {
                sleep(Duration::from_millis(10)).await;
            }
        };
        timeout(STOPS_WITHIN, has_ended).await.expect("a broker stops");
        assert_eq!(*self.ended.lock().unwrap(), Some(Exit::Ok));
        Handle::current().kill(self.node);
        sleep(Duration::from_millis(1)).await;
    }
}

/// One life of a broker.
async fn live(broker: usize, disk: SimDisk, boot: BootId) -> Exit {
    let config = Arc::new(config(broker));
    let mut bound = Vec::new();
    for (listener, at) in config.listeners.iter().enumerate() {
        let address = SocketAddr::new(address(broker), at.port);
        bound.push(Bound { listener, socket: TcpListener::bind(address).await.unwrap(), address });
    }
    let log = slog::Logger::root(slog::Discard, slog::o!());
    let (root, clock) = (PathBuf::from("a simulated disk"), Clock::start());
    let setup = Setup {
        config: Arc::clone(&config),
        root,
        data_shards: SHARDS,
        bound,
        metrics: None,
        store: highwater::host::Store::default(),
        tls: Tls::default(),
        clock,
        log,
    };
    let (controller_config, seed) = (Arc::clone(&config), random());
    let open_controller =
        move |disk| ControllerShard::open(controller_config, Box::new(disk), seed, Some(boot), clock.now(), SHARDS);
    let open_shard = |id| {
        let (config, seed) = (Arc::clone(&config), random());
        move |disk| Shard::open(id, SHARDS, config, Box::new(disk), seed, clock.now())
    };
    broker::run(setup, Below(disk), open_controller, open_shard).await.unwrap()
}

fn config(broker: usize) -> BrokerConfig {
    let (id, own) = ((broker + 1).to_string(), address(broker));
    let listeners = format!("PLAINTEXT://{own}:{CLIENT_PORT},INTERNAL://{own}:{BROKER_PORT}");
    let others: Vec<_> = (0..BROKERS).filter(|other| *other != broker).collect();
    let others = others.iter().map(|other| format!("{}:{BROKER_PORT}", address(*other))).collect::<Vec<_>>().join(",");
    let mut pairs = vec![
        ("node.id", id.as_str()),
        ("cluster.id", "simulatedByMadsimAlone"),
        ("listeners", &listeners),
        ("broker.session.timeout.ms", "1500"),
        ("broker.heartbeat.interval.ms", "300"),
        ("replica.lag.time.max.ms", "2000"),
        ("log.write.ahead.bytes", "65536"),
    ];
    // The first one founds the cluster.
    pairs.push(match broker {
        0 => ("controller.quorum.founding.delay.ms", "0"),
        _ => ("controller.quorum.bootstrap.servers", &others),
    });
    BrokerConfig::from_pairs(pairs.into_iter().map(|(key, value)| (key, value, "the test"))).unwrap()
}

/// The simulator's disk, below the shell.
struct Below(SimDisk);

/// Waits for the medium as long as chance wants.
struct Lane(SimDisk);

impl Storage for Below {
    type Disk = SimDisk;
    type Syncer = Lane;
    type Overwriter = Lane;

    fn of_shard(&self, _: &DiskWaits) -> ShardStorage<SimDisk, Lane, Lane> {
        let lane = || Lane(self.0.clone());
        ShardStorage {
            disk: self.0.clone(),
            syncer: lane(),
            tail_syncers: vec![lane(), lane()],
            overwriters: vec![lane(), lane(), lane()],
            wal_ring: None,
        }
    }
}

impl OverwriteDurably for Lane {
    async fn overwrite(&mut self, write: &Overwrite) -> io::Result<()> {
        let scope = self.0.begin_overwrite(write);
        sleep(SYNC_MAX.mul_f64(random())).await;
        self.0.complete(&scope)
    }
}

impl MakeDurable for Lane {
    async fn make_durable(&self, files: &[Pin], directories: &BTreeSet<LogPath>) -> io::Result<()> {
        let scope = self.0.submit(files, &directories.iter().cloned().collect::<Vec<_>>());
        sleep(SYNC_MAX.mul_f64(random())).await;
        self.0.complete(&scope)
    }
}
