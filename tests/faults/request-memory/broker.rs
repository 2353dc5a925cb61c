//! A broker's process, and its memory as the kernel counts it.

use std::fs;
use std::net::SocketAddr;
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use highwater_tests::client::Client;
use highwater_wire::api::Asker;
use highwater_wire::{ApiVersionsRequest, MetadataRequest, RequestMessage, Uuid};
use tempfile::TempDir;

use crate::state::{Ask, SETTINGS};

/// How to start a broker, and the limit that its memory gives it.
pub struct Setup {
    pub clients: SocketAddr,
    pub nodes: SocketAddr,
    pub expanded_bytes_max: usize,
    /// Up to `highwater serve` and its options.
    pub command: Vec<String>,
}

/// A broker with the [state](crate::state). It is killed on drop.
pub struct Broker<'a> {
    pub topic_id: Uuid,
    setup: &'a Setup,
    process: Child,
    directory: TempDir,
    resident_bytes_before: usize,
}

impl<'a> Broker<'a> {
    pub fn start(setup: &'a Setup) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let listeners = format!("PLAINTEXT://{},INTERNAL://{}", setup.clients, setup.nodes);
        let own = [("listeners", listeners.as_str()), ("http.listeners", ""), ("metrics.listener", "")];
        let process = Command::new(&setup.command[0])
            .args(&setup.command[1..])
            .args(own.into_iter().chain(SETTINGS).map(|(key, value)| format!("--set={key}={value}")))
            .arg("--data")
            .arg(directory.path().join("data"))
            .stderr(fs::File::create(directory.path().join("log")).unwrap())
            .spawn()
            .unwrap();
        let mut broker = Self { topic_id: Uuid::ZERO, setup, process, directory, resident_bytes_before: 0 };

        wait_until("the broker is registered", || {
            let metadata = Client::connect(setup.clients).and_then(|mut it| it.ask(&MetadataRequest::default(), 12));
            metadata.is_ok_and(|metadata| !metadata.brokers.is_empty())
        });
        let mut client = broker.connect(Asker::Clients);
        broker.topic_id = client.create_topics();
        wait_until("the offsets are committed", || client.commit_offsets() == 0);
        client.join_group();

        broker.resident_bytes_before = broker.status_bytes("VmRSS:");
        broker
    }

    pub fn connect(&self, asker: Asker) -> Client {
        Client::connect(if asker == Asker::Clients { self.setup.clients } else { self.setup.nodes }).unwrap()
    }

    /// How far its resident memory has risen since its start, at most. It must still serve clients.
    pub fn peak_bytes(&self) -> usize {
        self.connect(Asker::Clients).ask(&ApiVersionsRequest::default(), 0).expect("the broker survives");
        self.status_bytes("VmHWM:").saturating_sub(self.resident_bytes_before)
    }

    pub fn log(&self) -> String {
        fs::read_to_string(self.directory.path().join("log")).unwrap()
    }

    fn status_bytes(&self, key: &str) -> usize {
        let status = fs::read_to_string(format!("/proc/{}/status", self.process.id())).unwrap();
        let kib = status.lines().find_map(|line| line.strip_prefix(key)?.strip_suffix("kB")).unwrap();
        kib.trim().parse::<usize>().unwrap() << 10
    }
}

impl Drop for Broker<'_> {
    fn drop(&mut self) {
        // Both fail only if it has ended already.
        let _ = self.process.kill();
        let _ = self.process.wait();
        if std::thread::panicking() {
            eprintln!("{}", self.log());
        }
    }
}

impl Ask for Client {
    fn ask<R: RequestMessage>(&mut self, request: &R, version: i16) -> R::Response {
        Client::ask(self, request, version).unwrap()
    }
}

pub fn wait_until(what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while !holds() {
        assert!(Instant::now() < deadline, "timed out until {what}");
        std::thread::sleep(Duration::from_millis(10));
    }
}
