//! A local cluster and its directory.
//!
//! `cluster.json` holds what must outlive each broker's own directory: the cluster id and the ports. A broker whose
//! directory was removed therefore restarts with the same identity and no data.

use std::fs::{self, File};
use std::io;
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};

use highwater_client_machine::Address;
use highwater_wire::Uuid;
use serde::{Deserialize, Serialize};

use super::process;
use crate::error::CliError;

/// The address that brokers listen on.
const HOST: &str = "127.0.0.1";
/// Lower ports belong to well-known services; Linux uses those from 32768 up for outgoing connections.
const FREE_PORTS: std::ops::Range<u16> = 10_240..32_768;
/// How many ports are tried before none counts as free.
const FREE_PORT_ATTEMPTS_MAX: usize = 1000;

/// A cluster in a directory. Broker N is the N-th, from 1.
#[derive(Debug)]
pub struct LocalCluster {
    dir: PathBuf,
    plan: Plan,
}

#[derive(Debug, Serialize, Deserialize)]
struct Plan {
    cluster_id: String,
    brokers: Vec<Ports>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Ports {
    port: u16,
    internal_port: u16,
}

impl LocalCluster {
    /// The cluster in `dir`, if there is one.
    ///
    /// # Errors
    /// What is there cannot be read.
    pub fn find(dir: &Path) -> Result<Option<Self>, CliError> {
        let path = plan_path(dir);
        let bytes = match fs::read(&path) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(CliError::Failed(format!("cannot read {}: {error}", path.display()))),
        };
        let plan = serde_json::from_slice(&bytes);
        let plan = plan.map_err(|error| CliError::Damaged(format!("cannot read {}: {error}", path.display())))?;
        Ok(Some(Self { dir: absolute(dir)?, plan }))
    }

    /// The cluster in `dir`, where there must be one.
    ///
    /// # Errors
    /// There is none, or it cannot be read.
    pub fn open(dir: &Path) -> Result<Self, CliError> {
        let missing = || {
            let dir = dir.display();
            CliError::NotFound(format!(
                "there is no cluster in {dir}; create one with `highwater cluster start --dir {dir}`"
            ))
        };
        Self::find(dir)?.ok_or_else(missing)
    }

    /// Plans a cluster without brokers in `dir`.
    ///
    /// # Errors
    /// The directory cannot be created.
    pub fn new(dir: &Path) -> Result<Self, CliError> {
        fs::create_dir_all(dir)
            .map_err(|error| CliError::Failed(format!("cannot create {}: {error}", dir.display())))?;
        Ok(Self { dir: absolute(dir)?, plan: Plan { cluster_id: random_id()?, brokers: Vec::new() } })
    }

    /// Adds a broker: at `port`, or at any free one if that is 0.
    ///
    /// # Errors
    /// No port is free.
    pub fn add_broker(&mut self, port: u16) -> Result<(), CliError> {
        let mut taken = self.listener_ports();
        let port = if port == 0 { free_port(&taken)? } else { port };
        taken.push(port);
        self.plan.brokers.push(Ports { port, internal_port: free_port(&taken)? });
        Ok(())
    }

    /// The ports of all client and inter-node listeners.
    pub fn listener_ports(&self) -> Vec<u16> {
        self.plan.brokers.iter().flat_map(|ports| [ports.port, ports.internal_port]).collect()
    }

    /// Writes `cluster.json`.
    ///
    /// # Errors
    /// The directory cannot be written.
    pub fn save(&self) -> Result<(), CliError> {
        let text = serde_json::to_vec_pretty(&self.plan).expect("a plan is made of numbers and text");
        let path = plan_path(&self.dir);
        let scratch = path.with_extension("json.new");
        let written = fs::write(&scratch, text).and_then(|()| fs::rename(&scratch, &path));
        written.map_err(|error| CliError::Failed(format!("cannot write {}: {error}", path.display())))
    }

    /// Keeps other processes from starting brokers here until the value is dropped.
    ///
    /// # Errors
    /// A system call fails.
    pub fn lock(&self) -> Result<File, CliError> {
        let path = self.dir.join(".lock");
        let locked = File::create(&path).and_then(|file| file.lock().map(|()| file));
        locked.map_err(|error| CliError::Failed(format!("cannot lock {}: {error}", path.display())))
    }

    /// Its directory, as an absolute path.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// The cluster's id.
    pub fn id(&self) -> &str {
        &self.plan.cluster_id
    }

    /// The numbers of all brokers.
    pub fn brokers(&self) -> impl DoubleEndedIterator<Item = usize> + use<> {
        1..=self.plan.brokers.len()
    }

    /// The given brokers, or all if `named` is empty.
    ///
    /// # Errors
    /// One of them does not exist.
    pub fn select(&self, named: &[usize]) -> Result<Vec<usize>, CliError> {
        if let Some(unknown) = named.iter().find(|broker| !self.brokers().any(|known| known == **broker)) {
            let (dir, last) = (self.dir.display(), self.plan.brokers.len());
            return Err(CliError::NotFound(format!("there is no broker {unknown} in {dir}, only 1 to {last}")));
        }
        Ok(self.brokers().filter(|broker| named.is_empty() || named.contains(broker)).collect())
    }

    /// Where clients find a broker.
    pub fn address(&self, broker: usize) -> Address {
        Address { host: "localhost".to_owned(), port: self.ports(broker).port }
    }

    /// Where clients find all of them.
    pub fn bootstrap(&self) -> String {
        let addresses: Vec<String> = self.brokers().map(|broker| self.address(broker).to_string()).collect();
        addresses.join(",")
    }

    /// The directory of a broker's own.
    pub fn broker_dir(&self, broker: usize) -> PathBuf {
        self.dir.join(broker.to_string())
    }

    /// Where a broker keeps its data.
    pub fn data_dir(&self, broker: usize) -> PathBuf {
        self.broker_dir(broker).join("data")
    }

    /// The process that runs a broker, if one does.
    pub fn pid(&self, broker: usize) -> Option<rustix::process::Pid> {
        process::running(&self.broker_dir(broker), &self.data_dir(broker))
    }

    /// The flags of `highwater serve` for a broker. One that `bootstraps` the cluster gets no bootstrap servers.
    pub fn flags(&self, broker: usize, bootstraps: bool) -> Vec<String> {
        let Ports { port, internal_port } = self.ports(broker);
        let mut settings = vec![
            format!("node.id={broker}"),
            format!("cluster.id={}", self.plan.cluster_id),
            format!("listeners=PLAINTEXT://{HOST}:{port},INTERNAL://{HOST}:{internal_port}"),
            format!("advertised.listeners=PLAINTEXT://{}", self.address(broker)),
        ];
        if bootstraps {
            settings.push("controller.quorum.founding.delay.ms=0".to_owned());
        } else {
            let others = self.brokers().filter(|other| *other != broker);
            let others: Vec<String> =
                others.map(|other| format!("{HOST}:{}", self.ports(other).internal_port)).collect();
            settings.push(format!("controller.quorum.bootstrap.servers={}", others.join(",")));
        }
        settings.into_iter().flat_map(|setting| ["--set".to_owned(), setting]).collect()
    }

    /// Whether a broker's inter-node listener accepts connections.
    pub fn is_listening(&self, broker: usize) -> bool {
        TcpStream::connect((HOST, self.ports(broker).internal_port)).is_ok()
    }

    /// Whether a broker's data directory shows that it has joined the cluster.
    pub fn is_member(&self, broker: usize) -> bool {
        self.data_dir(broker).join("cluster-metadata").join("quorum-snapshot").exists()
    }

    fn ports(&self, broker: usize) -> Ports {
        self.plan.brokers[broker - 1]
    }
}

fn plan_path(dir: &Path) -> PathBuf {
    dir.join("cluster.json")
}

fn absolute(dir: &Path) -> Result<PathBuf, CliError> {
    dir.canonicalize().map_err(|error| CliError::Failed(format!("cannot resolve {}: {error}", dir.display())))
}

/// A random port that is free and not among `taken`.
///
/// # Errors
/// None is found.
pub fn free_port(taken: &[u16]) -> Result<u16, CliError> {
    for _ in 0..FREE_PORT_ATTEMPTS_MAX {
        let drawn = u16::from_ne_bytes(random()?);
        let port = FREE_PORTS.start + drawn % (FREE_PORTS.end - FREE_PORTS.start);
        if !taken.contains(&port) && TcpListener::bind((HOST, port)).is_ok() {
            return Ok(port);
        }
    }
    Err(CliError::Failed("cannot find a free port".to_owned()))
}

/// A random id that, as in Kafka's tools, does not start like a flag.
fn random_id() -> Result<String, CliError> {
    loop {
        let id = Uuid(u128::from_ne_bytes(random()?)).to_string();
        if !id.starts_with('-') {
            return Ok(id);
        }
    }
}

fn random<const N: usize>() -> Result<[u8; N], CliError> {
    highwater_os::seed().map_err(|error| CliError::Failed(format!("cannot read random bytes: {error}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cluster(brokers: usize) -> (tempfile::TempDir, LocalCluster) {
        let dir = tempfile::tempdir().unwrap();
        let mut cluster = LocalCluster::new(dir.path()).unwrap();
        (0..brokers).for_each(|_| cluster.add_broker(0).unwrap());
        (dir, cluster)
    }

    #[test]
    fn a_plan_survives_its_file() {
        let (dir, cluster) = cluster(3);
        assert!(LocalCluster::find(dir.path()).unwrap().is_none());
        cluster.save().unwrap();
        let found = LocalCluster::open(dir.path()).unwrap();
        assert_eq!((found.id(), &found.plan.brokers), (cluster.id(), &cluster.plan.brokers));
    }

    #[test]
    fn no_two_listeners_share_a_port() {
        let (_dir, cluster) = cluster(5);
        let mut ports: Vec<u16> = cluster.listener_ports();
        ports.sort_unstable();
        ports.dedup();
        assert_eq!(ports.len(), 10);
    }

    #[test]
    fn only_who_founds_asks_nobody_to_be_let_in() {
        let (_dir, cluster) = cluster(3);
        let asks = |bootstraps| {
            cluster.flags(2, bootstraps).iter().any(|flag| flag.starts_with("controller.quorum.bootstrap"))
        };
        assert!(asks(false) && !asks(true));
    }

    #[test]
    fn a_broker_that_does_not_exist_cannot_be_named() {
        let (_dir, cluster) = cluster(2);
        assert_eq!(cluster.select(&[]).unwrap(), [1, 2]);
        assert_eq!(cluster.select(&[2]).unwrap(), [2]);
        for unknown in [0, 3] {
            assert!(matches!(cluster.select(&[unknown]), Err(CliError::NotFound(_))));
        }
    }
}
