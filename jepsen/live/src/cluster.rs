//! Brokers as processes of this machine. All of them end with the run, however that ends.

use std::fs::{self, File, OpenOptions};
use std::io::{self, BufRead, BufReader, Write};
use std::net::TcpStream;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use highwater_core::client::Address;
use rustix::process::{Pid, Signal, kill_process};

use crate::network::{Network, Side};
use crate::recorder::Chronicle;

/// All clusters that are started here have it.
const CLUSTER_ID: &str = "jepsenClusterOfOneRun1";

/// How long a broker may take until it accepts clients, or until it has stopped.
const PATIENCE: Duration = Duration::from_secs(60);

/// How big the file system of a broker is, where it has one of its own.
const DISK_BYTES: u64 = 512 << 20;

/// Takes up what room there is.
const BALLAST: &str = "ballast";

/// What a broker runs.
pub struct Program {
    pub path: PathBuf,
    /// The bug that is planted in it.
    pub bug: Option<&'static str>,
}

/// See the [module](self).
pub struct Cluster {
    program: Program,
    folder: PathBuf,
    /// Where the library is that bends clocks, if it is there.
    faketime: Option<PathBuf>,
    has_own_disks: bool,
    processes: Vec<Option<Process>>,
    network: Network,
    chronicle: Chronicle,
}

/// A broker that runs.
struct Process {
    child: Child,
    /// Copies what it writes to its log.
    scribe: JoinHandle<()>,
}

impl Cluster {
    /// Starts the brokers that a chronicle is about. Logs and data lie in a new `folder`.
    ///
    /// # Errors
    /// A broker does not start, or the folder is there already.
    pub fn start(program: Program, folder: PathBuf, network: Network, chronicle: Chronicle) -> io::Result<Self> {
        let brokers = chronicle.brokers();
        let (has_own_disks, faketime) = (matches!(network, Network::Namespaces { .. }), find_faketime());
        let processes = (0..brokers).map(|_| None).collect();
        let mut cluster = Self { program, folder, faketime, has_own_disks, processes, network, chronicle };
        for broker in 0..brokers {
            fs::create_dir_all(cluster.disk(broker))?;
            if cluster.has_own_disks {
                let size = format!("size={DISK_BYTES}");
                run(Command::new("mount").args(["-t", "tmpfs", "-o", &size, "jepsen"]).arg(cluster.disk(broker)))?;
            }
            fs::write(cluster.file(broker, "clock"), "+0")?;
            // The first one founds the cluster that the others join.
            fs::write(cluster.file(broker, "toml"), cluster.configuration(broker, broker == 0))?;
            cluster.launch(broker)?;
        }
        Ok(cluster)
    }

    fn configuration(&self, broker: usize, founds: bool) -> String {
        let [outside, inside] = [Side::Outside, Side::Inside].map(|side| self.network.address(broker, side));
        let others = (0..self.len()).filter(|other| !founds && *other != broker);
        let others: Vec<_> = others.map(|other| self.network.address(other, Side::Inside).to_string()).collect();
        let joins = match others.is_empty() {
            true => String::new(),
            false => format!("controller.quorum.bootstrap.servers = \"{}\"\n", others.join(",")),
        };
        let data = self.data(broker);
        format!(
            "node.id = {}\ncluster.id = \"{CLUSTER_ID}\"\nlog.dirs = {data:?}\n\
             listeners = \"PLAINTEXT://{outside},INTERNAL://{inside}\"\n{joins}\
             unsafe.allow.unauthenticated.nodes = true\n\
             log.format = \"json\"\nlog.level = \"debug\"\n",
            broker + 1
        )
    }

    /// How many brokers there are.
    pub fn len(&self) -> usize {
        self.processes.len()
    }

    /// Where clients reach the brokers.
    pub fn bootstrap(&self) -> Vec<Address> {
        (0..self.len()).map(|broker| self.network.address(broker, Side::Outside)).collect()
    }

    /// Where everything is told that happens to the brokers.
    pub fn chronicle(&self) -> &Chronicle {
        &self.chronicle
    }

    /// The links between the brokers.
    pub fn network(&self) -> &Network {
        &self.network
    }

    /// Starts a broker, and waits until it accepts clients.
    ///
    /// # Errors
    /// It does not.
    pub fn launch(&mut self, broker: usize) -> io::Result<()> {
        let log = OpenOptions::new().create(true).append(true).open(self.file(broker, "log"))?;
        let mut command = self.network.command(broker, &self.program.path);
        command.arg("serve").arg("--config").arg(self.file(broker, "toml"));
        if let Some(library) = &self.faketime {
            command.env("LD_PRELOAD", library).env("FAKETIME_TIMESTAMP_FILE", self.file(broker, "clock"));
            command.env("FAKETIME_DONT_FAKE_MONOTONIC", "1").env("FAKETIME_CACHE_DURATION", "1");
        }
        if let Some(bug) = &self.program.bug {
            command.env("PLANTED_BUG", bug);
        }
        // In a group of its own it does not hear of Ctrl-C, after which everything is to be mended first.
        command.process_group(0).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(Stdio::piped());
        let mut child = command.spawn()?;
        self.chronicle.started(broker);
        let (errors, chronicle) = (child.stderr.take().expect("it is piped"), self.chronicle.clone());
        let scribe = thread::spawn(move || write_down(errors, &log, |line| chronicle.wrote(broker, line)));
        self.processes[broker] = Some(Process { child, scribe });
        let (address, begin) = (self.network.address(broker, Side::Outside), Instant::now());
        while TcpStream::connect((address.host.as_str(), address.port)).is_err() {
            if let Some(status) = self.ended(broker)? {
                return Err(io::Error::other(format!("broker {} ends at its start: {status}", broker + 1)));
            }
            if begin.elapsed() > PATIENCE {
                return Err(io::Error::other(format!("broker {} does not answer", broker + 1)));
            }
            thread::sleep(Duration::from_millis(20));
        }
        Ok(())
    }

    /// How a broker has ended by itself, if it has.
    ///
    /// # Errors
    /// The operating system does not say.
    pub fn ended(&mut self, broker: usize) -> io::Result<Option<ExitStatus>> {
        self.processes[broker].as_mut().map_or(Ok(None), |process| process.child.try_wait())
    }

    /// Sends a signal to a broker that runs.
    ///
    /// # Errors
    /// It is gone.
    pub fn signal(&self, broker: usize, signal: Signal) -> io::Result<()> {
        let process = self.processes[broker].as_ref().expect("only brokers that run get signals");
        let pid = Pid::from_child(&process.child);
        Ok(kill_process(pid, signal)?)
    }

    /// Kills a broker, which has no time for anything.
    ///
    /// # Errors
    /// It is gone already.
    pub fn kill(&mut self, broker: usize) -> io::Result<()> {
        self.signal(broker, Signal::KILL)?;
        self.reap(broker, "is killed")
    }

    /// Waits for the end of a broker, which is near or past, and tells why that came.
    ///
    /// # Errors
    /// The operating system does not say.
    pub fn reap(&mut self, broker: usize, why: &str) -> io::Result<()> {
        let mut process = self.processes[broker].take().expect("it was there");
        process.child.wait()?;
        process.scribe.join().expect("copying lines does not panic");
        self.chronicle.ended(broker, why);
        Ok(())
    }

    /// Takes a broker's machine away, and puts one with an empty disk in its place.
    ///
    /// # Errors
    /// The broker is gone already, or its disk cannot be emptied.
    pub fn replace(&mut self, broker: usize) -> io::Result<()> {
        self.signal(broker, Signal::KILL)?;
        self.reap(broker, "is lost with its disk")?;
        fs::remove_dir_all(self.data(broker))?;
        // Whoever has founded the cluster joins it now.
        fs::write(self.file(broker, "toml"), self.configuration(broker, false))
    }

    /// Asks a broker to stop, and waits until it has.
    ///
    /// # Errors
    /// It does not, or not well.
    pub fn stop(&mut self, broker: usize) -> io::Result<()> {
        self.signal(broker, Signal::TERM)?;
        let begin = Instant::now();
        loop {
            match self.ended(broker)? {
                Some(status) if status.success() => return self.reap(broker, "has stopped on request"),
                Some(status) => return Err(io::Error::other(format!("asked to stop, it ends with {status}"))),
                None if begin.elapsed() > PATIENCE => return Err(io::Error::other("asked to stop, it does not")),
                None => thread::sleep(Duration::from_millis(20)),
            }
        }
    }

    /// Whether clocks can be bent.
    pub fn bends_clocks(&self) -> bool {
        self.faketime.is_some()
    }

    /// Sets a broker's wall clock off by so many seconds.
    ///
    /// # Errors
    /// Its file cannot be written.
    pub fn set_clock(&self, broker: usize, off_by: i64) -> io::Result<()> {
        fs::write(self.file(broker, "clock"), format!("{off_by:+}"))
    }

    /// Leaves no byte free on a broker's disk.
    ///
    /// # Errors
    /// Another one than that the disk is full.
    pub fn fill_disk(&self, broker: usize) -> io::Result<()> {
        let mut ballast = File::create(self.disk(broker).join(BALLAST))?;
        match io::copy(&mut File::open("/dev/zero")?, &mut ballast) {
            Err(error) if error.kind() == io::ErrorKind::StorageFull => Ok(()),
            other => other.map(drop),
        }
    }

    /// Makes room again.
    ///
    /// # Errors
    /// There was enough.
    pub fn empty_disk(&self, broker: usize) -> io::Result<()> {
        fs::remove_file(self.disk(broker).join(BALLAST))
    }

    /// Runs a command of the broker's program against the cluster.
    ///
    /// # Errors
    /// What it says.
    pub fn administer(&self, words: &[&str]) -> io::Result<()> {
        let bootstrap: Vec<String> = self.bootstrap().iter().map(Address::to_string).collect();
        run(Command::new(&self.program.path).args(words).args(["--bootstrap", &bootstrap.join(",")]))
    }

    fn disk(&self, broker: usize) -> PathBuf {
        self.folder.join(format!("broker-{}", broker + 1))
    }

    fn data(&self, broker: usize) -> PathBuf {
        self.disk(broker).join("data")
    }

    fn file(&self, broker: usize, kind: &str) -> PathBuf {
        self.folder.join(format!("broker-{}.{kind}", broker + 1))
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for broker in 0..self.len() {
            if let Some(mut process) = self.processes[broker].take() {
                let _ = process.child.kill();
                let _ = process.child.wait();
            }
            if self.has_own_disks {
                let _ = run(Command::new("umount").arg(self.disk(broker)));
            }
        }
    }
}

/// Copies lines into a file, and tells each.
fn write_down(from: impl io::Read, mut to: &File, tell: impl Fn(&str)) {
    for line in BufReader::new(from).split(b'\n').map_while(Result::ok) {
        let line = String::from_utf8_lossy(&line);
        // A full disk is no reason to stop the broker, which waits until somebody has read this.
        let _ = writeln!(to, "{line}");
        tell(&line);
    }
}

fn run(command: &mut Command) -> io::Result<()> {
    let output = command.stdin(Stdio::null()).output()?;
    match output.status.success() {
        true => Ok(()),
        false => Err(io::Error::other(String::from_utf8_lossy(&output.stderr).trim().to_owned())),
    }
}

/// Where Debian's package `faketime` puts its library.
fn find_faketime() -> Option<PathBuf> {
    let folders = fs::read_dir("/usr/lib").ok()?;
    let library = |folder: fs::DirEntry| folder.path().join("faketime/libfaketimeMT.so.1");
    folders.flatten().map(library).find(|library| Path::exists(library))
}
