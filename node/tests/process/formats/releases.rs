//! What each release has stored (`tests/formats/record`) opens whole, and goes on.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use highwater_core::config::AUTHORIZER;
use tempfile::TempDir;

use super::KEY;
use super::written::{Written, ask};
use crate::broker::{Broker, free_port, highwater, serve};
use crate::cli::log_command;

/// The fixtures get older every day. Their topics and tokens have such limits of their own.
const NO_EXPIRY: &[&str] =
    &["--set=offsets.retention.minutes=100000000", "--set=audit.topic.retention.ms=3153600000000"];

#[test]
fn a_stopped_node_of_each_release_opens_whole() {
    for stored in Stored::of_each_release("stopped") {
        stored.check_node(&[]);
    }
}

#[test]
fn a_killed_node_of_each_release_opens_whole_with_its_wal_and_its_encrypted_topics() {
    for stored in Stored::of_each_release("killed") {
        stored.check_node(&["--set", KEY]);
    }
}

#[test]
fn a_reused_segment_of_each_release_ends_before_its_stale_records() {
    for stored in Stored::of_each_release("reused") {
        stored.check_node(&[]);
    }
}

#[test]
fn a_tiered_node_of_each_release_reads_its_evicted_records_from_its_bucket() {
    for stored in Stored::of_each_release("tiered") {
        let bucket = stored.bucket_flag();
        succeed(highwater().args(["bucket", "verify", &bucket, "--set", KEY]));
        stored.check_node(&[&bucket, "--set", KEY]);
    }
}

#[test]
fn a_restore_point_of_each_release_is_restored_whole() {
    for mut stored in Stored::of_each_release("tiered") {
        fs::remove_dir_all(stored.path("data")).unwrap();
        let bucket = stored.bucket_flag();
        let flags = [&bucket, "--set", KEY];

        let node = stored.node_flags(&flags);
        let serve = serve(&stored.path("data"), &as_strs(&node));
        succeed(highwater().args(["cluster", "restore", "--allow-uncovered"]).args(serve.get_args().skip(1)));
        stored.written.note_restore();
        stored.check_node(&flags);
    }
}

#[test]
fn a_backup_of_each_release_is_restored_whole() {
    for mut stored in Stored::of_each_release("backup") {
        succeed(highwater().arg("restore").arg(stored.path("backup")).arg("--data").arg(stored.path("data")));
        stored.written.note_restore();
        let bucket = stored.bucket_flag();
        stored.check_node(&[&bucket, "--set", KEY]);
    }
}

#[test]
fn a_stopped_cluster_of_each_release_opens_whole_at_new_addresses() {
    for mut stored in Stored::of_each_release("cluster") {
        let nodes = [1, 2, 3];
        let ports = nodes.map(|_| free_port());
        let addresses = ports.map(|port| format!("127.0.0.1:{port}"));
        let peers = format!("--set=controller.quorum.bootstrap.servers={}", addresses.join(","));

        let mut brokers = Vec::new();
        for (node, address) in nodes.into_iter().zip(&addresses) {
            let id = format!("--set=node.id={node}");
            let internal = format!("INTERNAL://{address}");
            let flags = [&["--listen", "127.0.0.1:0", "--listen", &internal, &id, &peers], NO_EXPIRY].concat();
            brokers.push(Broker::launch(serve(&stored.path(&format!("{node}/data")), &flags)));
        }
        let brokers: Vec<_> = brokers.into_iter().map(Broker::await_serving).collect();
        ask(&brokers[0], "cluster health --wait 60 --disk-used-max 100");

        stored.written.abort_open_transaction(&brokers[0]);
        stored.written.append(&brokers[0]);
        stored.written.check(&brokers);
        stored.written.check_continuation(&brokers[0]);
    }
}

#[test]
fn a_secure_node_of_each_release_keeps_its_ca_and_its_administrator() {
    for stored in Stored::of_each_release("secure") {
        let clients = format!("SASL_SSL://127.0.0.1:{}", free_port());
        let nodes = format!("INTERNAL://127.0.0.1:{}", free_port());
        let broker = Broker::start_with(&stored.path("data"), &["--secure", "--listen", &clients, "--listen", &nodes]);

        let properties = stored.path("client.properties");
        fs::write(&properties, stored.written.administrator()).unwrap();
        let mut consume = highwater();
        consume.args(["consume", "orders", "--exit-at-end", "--bootstrap", &broker.address().to_string()]);
        assert_eq!(succeed(consume.arg("--config").arg(properties)), "order\n");
    }
}

/// An unpacked fixture.
struct Stored {
    root: TempDir,
    written: Written,
    sasl_address: String,
}

impl Stored {
    /// The fixture of each release that has the feature.
    fn of_each_release(name: &str) -> impl Iterator<Item = Self> {
        let folders = fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/formats")).unwrap();
        let candidates = folders.map(|folder| folder.unwrap().path().join(format!("{name}.tar.gz")));
        let mut archives: Vec<_> = candidates.filter(|archive| archive.exists()).collect();
        assert!(!archives.is_empty(), "no release has the fixture {name}");

        archives.sort();
        archives.into_iter().map(|archive| Self::unpack(&archive))
    }

    fn unpack(archive: &Path) -> Self {
        println!("opening {}", archive.display());
        let root = tempfile::tempdir().unwrap();
        succeed(Command::new("tar").arg("-xzf").arg(archive).arg("-C").arg(root.path()));

        let written = Written::read(&root.path().join("written.json"));
        Self { root, written, sasl_address: format!("127.0.0.1:{}", free_port()) }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    fn bucket_flag(&self) -> String {
        format!("--set=remote.storage.url=file://{}", self.path("bucket").display())
    }

    /// Checks a single node at its first start, and at a second, which reads what this version has made of the files.
    fn check_node(mut self, flags: &[&str]) {
        let flags = self.node_flags(flags);
        let data = self.path("data");

        let brokers = [Broker::start_with(&data, &as_strs(&flags))];
        self.written.abort_open_transaction(&brokers[0]);
        self.written.check(&brokers);
        self.written.append(&brokers[0]);
        let [broker] = brokers;
        assert!(broker.terminate().success());

        let keys = format!("echo {}", KEY.split_once('=').unwrap().1);
        let verified = log_command("verify", &data, &["--keys-command", &keys]);
        assert_eq!(verified.code, 0, "{verified:?}");

        let brokers = [Broker::start_with(&data, &as_strs(&flags))];
        self.written.check(&brokers);
        self.written.check_logins(&self.sasl_address);
        self.written.check_continuation(&brokers[0]);
    }

    /// As in the recording, the node enforces ACLs, but its first listener admits everybody as a super user.
    fn node_flags(&self, more: &[&str]) -> Vec<String> {
        let sasl = format!("SASL_PLAINTEXT://{}", self.sasl_address);
        let authorizer = format!("--set=authorizer.class.name={AUTHORIZER}");
        let security = [
            "--listen",
            "127.0.0.1:0",
            "--listen",
            &sasl,
            &authorizer,
            "--set=super.users=User:ANONYMOUS",
            "--set=delegation.token.secret.key=k",
            "--set=http.security.listener.name=PLAINTEXT",
        ];
        [&security, NO_EXPIRY, more].concat().into_iter().map(str::to_owned).collect()
    }
}

fn as_strs(flags: &[String]) -> Vec<&str> {
    flags.iter().map(String::as_str).collect()
}

/// Runs a command that must succeed, and returns its output.
fn succeed(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}
