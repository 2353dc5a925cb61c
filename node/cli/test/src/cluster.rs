//! The three brokers of one round.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use highwater_cli::cluster::{LocalCluster, free_port, voters};
use highwater_client_machine::Address;

use crate::process::{Log, Process};
use crate::{Args, Result, Undecided};

pub const BROKERS: usize = 3;
pub const HOST: &str = "127.0.0.1";

/// The broker that bootstraps the cluster and serves the registry. It never crashes.
pub const FIRST_BROKER: usize = 1;

const START_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// They make a cluster small, and its rebalances quick. No machine loses power, so nothing needs an fsync.
const SETTINGS: [&str; 18] = [
    "num.shards=1",
    "metrics.listener=",
    "audit.topic.enable=false",
    "log.flush=page-cache",
    "log.write.ahead.bytes=0",
    "log.direct.io.enable=false",
    "log.disk.min.free.bytes=16777216",
    "log.retention.ms=-1",
    "default.replication.factor=3",
    "min.insync.replicas=2",
    "offsets.topic.num.partitions=1",
    "transaction.state.log.num.partitions=1",
    "broker.session.timeout.ms=10000",
    "group.initial.rebalance.delay.ms=300",
    "group.consumer.min.heartbeat.interval.ms=300",
    "group.consumer.heartbeat.interval.ms=300",
    "group.share.min.heartbeat.interval.ms=300",
    "group.share.heartbeat.interval.ms=300",
];

/// Dropping it kills the brokers, and deletes their folder.
pub struct Cluster {
    plan: LocalCluster,
    partitions: u8,
    registry_port: u16,
    running: BTreeMap<usize, Process>,
    pub logs: [Log; BROKERS],
}

impl Cluster {
    /// Starts the brokers in a new folder, and waits until all have joined.
    pub async fn start(args: &Args, dir: &Path) -> Result<Self> {
        // Another program may take a port between its choice and its use.
        match Self::try_start(args, dir).await {
            Err(_) => Self::try_start(args, dir).await,
            started => started,
        }
    }

    pub fn dir(&self) -> &Path {
        self.plan.dir()
    }

    pub fn addresses(&self) -> Vec<Address> {
        self.plan.brokers().map(|broker| self.plan.address(broker)).collect()
    }

    pub fn registry(&self) -> String {
        format!("http://{HOST}:{}", self.registry_port)
    }

    /// Waits until the quorum can do without any one broker.
    pub async fn await_voters(&self) -> Result<()> {
        self.wait_until(async || voters(&self.plan, FIRST_BROKER).await == Some(BROKERS)).await
    }

    pub fn kill(&mut self, broker: usize) {
        self.running.remove(&broker);
    }

    pub fn spawn(&mut self, broker: usize) -> Result<()> {
        let http = if broker == FIRST_BROKER { self.registry() } else { String::new() };
        let own = [format!("http.listeners={http}"), format!("num.partitions={}", self.partitions)];

        // The user's variables may configure another broker.
        let mut command = Command::new(std::env::current_exe()?);
        command.env_clear().current_dir(self.dir()).arg("serve").arg("--data").arg(self.plan.data_dir(broker));
        command.args(self.plan.flags(broker, broker == FIRST_BROKER));
        for setting in SETTINGS.into_iter().chain(own.iter().map(String::as_str)) {
            command.args(["--set", setting]);
        }
        self.running.insert(broker, Process::spawn(command, &self.logs[broker - 1], None)?);
        Ok(())
    }

    /// Fails if a broker has ended by itself, which is no fault of the application.
    pub fn check(&self) -> Result<()> {
        for (broker, process) in &self.running {
            if let Some(status) = process.status() {
                process.finish();
                return Err(Undecided(format!("Broker {broker} ended ({status}).{}", self.logs[broker - 1].excerpt())));
            }
        }
        Ok(())
    }

    pub async fn wait_until(&self, mut is_done: impl AsyncFnMut() -> bool) -> Result<()> {
        let began = Instant::now();
        while !is_done().await {
            self.check()?;
            if began.elapsed() > START_TIMEOUT {
                return Err(Undecided(format!("The brokers are not ready in time.{}", self.logs[0].excerpt())));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    async fn try_start(args: &Args, dir: &Path) -> Result<Self> {
        let mut plan = LocalCluster::new(dir)?;
        for _ in 0..BROKERS {
            plan.add_broker(0)?;
        }
        let registry_port = args.registry_port.map_or_else(|| free_port(&plan.listener_ports()), Ok)?;
        let mut cluster = Self {
            plan,
            partitions: args.partitions,
            registry_port,
            running: BTreeMap::new(),
            logs: Default::default(),
        };

        cluster.spawn(FIRST_BROKER)?;
        cluster.wait_until(async || cluster.plan.is_member(FIRST_BROKER)).await?;
        for broker in FIRST_BROKER + 1..=BROKERS {
            cluster.spawn(broker)?;
        }
        cluster.wait_until(async || cluster.plan.brokers().all(|broker| cluster.plan.is_member(broker))).await?;
        Ok(cluster)
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.running.clear();
        let _ = fs::remove_dir_all(self.dir());
    }
}
