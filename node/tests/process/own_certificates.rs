//! Cluster-managed certificates: join tokens, lost and revoked keys, renewal, and migration from a cluster without TLS.
//!
//! `tests/run secure-cluster` does the same with authentication, on separate machines.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use rustix::process::Signal;

use crate::broker::{self, Broker, free_port, highwater, refused, serve};
use crate::cli::{Done, finish};
use crate::tls::{assert_fails, assert_ok};

const UNSAFE: [&str; 2] = ["--set", "unsafe.allow.unauthenticated.nodes=true"];
const TIMEOUT: Duration = Duration::from_secs(60);

/// Machines, by their number from 1, whose clients come without TLS.
struct Machines {
    root: tempfile::TempDir,
    /// For clients and for nodes.
    ports: [[u16; 2]; 4],
    running: BTreeMap<usize, Broker>,
}

impl Machines {
    fn new() -> Self {
        let ports = [(); 4].map(|()| [free_port(), free_port()]);
        Self { root: tempfile::tempdir().unwrap(), ports, running: BTreeMap::new() }
    }

    fn data(&self, machine: usize) -> PathBuf {
        self.root.path().join(machine.to_string())
    }

    fn serve(&self, machine: usize, flags: &[&str]) -> Command {
        let [clients, nodes] = self.ports[machine - 1];
        let (clients, nodes) = (format!("PLAINTEXT://127.0.0.1:{clients}"), format!("INTERNAL://127.0.0.1:{nodes}"));
        let own = ["--listen", &clients, "--listen", &nodes, "--set", "num.shards=1"];
        serve(&self.data(machine), &[&own, flags].concat())
    }

    /// Starts a machine's broker, again if it runs.
    fn start(&mut self, machine: usize, flags: &[&str]) {
        self.stop(machine);
        let broker = Broker::launch(self.serve(machine, flags));
        broker.wait_for_log("serving on");
        self.running.insert(machine, broker);
    }

    fn stop(&mut self, machine: usize) {
        assert!(self.running.remove(&machine).is_none_or(|broker| broker.terminate().success()));
    }

    fn ask(&self, machine: usize, args: &[&str], input: &str) -> Done {
        let mut command = highwater();
        command.args(args).args(["--bootstrap", &format!("127.0.0.1:{}", self.ports[machine - 1][0])]);
        finish(command, input)
    }

    /// Retries while the cluster is still recovering.
    fn insist(&self, machine: usize, args: &[&str]) {
        let deadline = Instant::now() + TIMEOUT;
        while let done @ Done { code: 1.., .. } = self.ask(machine, args, "") {
            assert!(Instant::now() < deadline, "{done:?}");
        }
    }

    fn invite(&self, machine: usize, flags: &[&str]) -> String {
        let done = self.ask(machine, &[&["cluster", "invite"], flags].concat(), "");
        assert_ok(&done);
        done.stdout.trim().to_owned()
    }

    fn assert_refuses(&self, machine: usize, flags: &[&str], expected: &str) {
        let ended = broker::run(self.serve(machine, flags));
        assert!(ended.code != Some(0) && ended.stderr.contains(expected), "{ended:?} does not say {expected:?}");
    }

    fn assert_logs_refusal(&self, machine: usize, expected: &str) {
        while !self.running[&machine].wait_for_log("machine refused")["reason"].to_string().contains(expected) {}
    }
}

#[test]
fn a_token_lets_in_one_machine_and_forget_locks_it_out() {
    let mut machines = Machines::new();
    machines.start(1, &["--secure-nodes"]);
    let token = machines.invite(1, &[]);
    machines.assert_refuses(2, &["--join", &token[..token.len() - 3]], "needs the complete token");
    machines.assert_refuses(2, &["--join", &token, "--set", "node.id=7"], "is for node 2");
    machines.start(2, &["--join", &token]);
    let key = fs::metadata(machines.data(2).join("tls/node.pem")).unwrap();
    assert_eq!(key.permissions().mode() & 0o777, 0o600);

    machines.assert_refuses(3, &["--join", &token], "is used, expired or unknown");
    machines.assert_logs_refusal(1, "the join token was already used by node 2");
    machines.start(2, &["--join", &token]);
    machines.assert_refuses(
        4,
        &["--secure-nodes", "--set", "controller.quorum.bootstrap.servers=a:1"],
        "needs a token",
    );

    // A process that stands still keeps its connections.
    machines.running[&2].signal(Signal::STOP);
    machines.insist(1, &["broker", "forget", "2"]);
    let closed = machines.running[&1].wait_for_log("connection closed");
    assert_eq!(closed["reason"], "the peer's certificate or node key was revoked");
    machines.running.remove(&2);
    machines.assert_refuses(2, &["--set", "node.id=2"], "has a node key, but the inter-node listener has no TLS");
    let forgotten = Broker::launch(machines.serve(2, &["--join", &token]));
    machines.assert_logs_refusal(1, "it was never invited, or was unregistered");
    forgotten.wait_for_log("cannot connect to the node at");
}

/// The node is the active controller and leads a partition, and the command is sent to it.
#[test]
fn a_running_node_is_revoked_by_force_and_returns_only_with_a_new_token() {
    let mut machines = Machines::new();
    machines.start(1, &["--secure-nodes"]);
    let tokens = [(); 2].map(|()| machines.invite(1, &[]));
    machines.start(2, &["--join", &tokens[0]]);
    machines.start(3, &["--join", &tokens[1]]);
    machines.insist(1, &["topic", "create", "t", "--partitions", "3", "--replication-factor", "3"]);
    assert_ok(&machines.ask(1, &["produce", "t"], "kept\n"));
    let deadline = Instant::now() + TIMEOUT;
    while machines.ask(1, &["quorum", "status", "--json"], "").stdout.contains("learner") {
        assert!(Instant::now() < deadline, "three nodes vote");
    }

    assert_fails(&machines.ask(1, &["broker", "forget", "1"], ""), "or revoke its key with");
    assert_ok(&machines.ask(1, &["broker", "forget", "1", "--force"], ""));
    assert_ok(&machines.ask(2, &["produce", "t"], "kept\n"));
    assert_eq!(machines.ask(2, &["consume", "t", "--count", "2"], "").stdout, "kept\nkept\n");
    machines.running.remove(&1);
    let revoked = Broker::launch(machines.serve(1, &["--secure-nodes"]));
    revoked.wait_for_log("cannot connect to the node at");
    drop(revoked);
    let quorum = machines.ask(2, &["quorum", "status", "--json"], "").stdout;
    assert_eq!(quorum.lines().count(), 2, "{quorum}");
    assert_fails(&machines.ask(2, &["broker", "forget", "1", "--force"], ""), "node 1 is not registered");

    let again = machines.invite(2, &["--node", "1"]);
    machines.start(1, &["--join", &again]);
}

#[test]
fn a_token_names_the_key_of_who_may_see_its_secret() {
    let mut machines = Machines::new();
    machines.start(1, &["--secure-nodes"]);
    let token = machines.invite(1, &[]);
    machines.stop(1);
    fs::remove_dir_all(machines.data(1)).unwrap();
    machines.start(1, &["--secure-nodes"]);
    machines.assert_refuses(2, &["--join", &token], "is not the node that the token names");
}

#[test]
fn any_node_lets_in_a_machine_and_one_that_has_lost_its_disk_comes_back_as_itself() {
    let mut machines = Machines::new();
    machines.start(1, &["--secure-nodes"]);
    let tokens = [(); 3].map(|()| machines.invite(1, &[]));
    machines.start(2, &["--join", &tokens[0]]);
    machines.start(3, &["--join", &tokens[1]]);
    machines.insist(1, &["topic", "create", "t", "--replication-factor", "3"]);
    assert_ok(&machines.ask(1, &["produce", "t"], "kept\n"));
    let deadline = Instant::now() + TIMEOUT;
    while machines.ask(1, &["quorum", "status", "--json"], "").stdout.contains("learner") {
        assert!(Instant::now() < deadline, "three nodes vote");
    }

    machines.stop(1);
    fs::remove_dir_all(machines.data(1)).unwrap();
    let again = machines.invite(2, &["--node", "1"]);
    machines.start(1, &["--join", &again]);
    assert_eq!(machines.ask(1, &["consume", "t", "--count", "1"], "").stdout, "kept\n");
    let authority = |machine| fs::read(machines.data(machine).join("tls/ca.key")).unwrap();
    assert!(authority(1) == authority(3));
    // The node at that token's address has another key now.
    machines.assert_refuses(4, &["--join", &tokens[2]], "is not the node that the token names");

    // The token names the active controller, which may be another one by the time it is used.
    let token = machines.invite(1, &[]);
    machines.start(2, &["--join", &tokens[0]]);
    machines.start(3, &["--join", &tokens[1]]);
    machines.start(4, &["--join", &token]);
}

#[test]
fn a_cluster_without_tls_moves_over_node_by_node_while_it_serves() {
    let mut machines = Machines::new();
    let first = format!("controller.quorum.bootstrap.servers=127.0.0.1:{}", machines.ports[0][1]);
    let settings = |node: usize| {
        let own = [format!("node.id={node}"), "cluster.id=highwaterExample00000w".to_owned(), first.clone()];
        own.into_iter().flat_map(|setting| ["--set".to_owned(), setting]).collect::<Vec<_>>()
    };
    let restart = |machines: &mut Machines, node: usize, flags: &[&str]| {
        let settings = settings(node);
        machines.start(node, &settings.iter().map(String::as_str).chain(flags.iter().copied()).collect::<Vec<_>>());
    };
    (1..=3).for_each(|node| restart(&mut machines, node, &[]));
    machines.insist(1, &["topic", "create", "t", "--replication-factor", "3"]);
    assert_fails(&machines.ask(1, &["cluster", "invite"], ""), "start one node with --secure-nodes");

    let write = |machines: &Machines| assert_ok(&machines.ask(1, &["produce", "t"], "x\n"));
    restart(&mut machines, 2, &[&["--secure-nodes"], &UNSAFE[..]].concat());
    write(&machines);
    machines.insist(1, &["cluster", "invite", "--node", "1"]);
    for node in [1, 3] {
        let token = machines.invite(1, &["--node", &node.to_string()]);
        restart(&mut machines, node, &[&["--join", &token], &UNSAFE[..]].concat());
        write(&machines);
    }
    for node in 1..=3 {
        restart(&mut machines, node, &["--secure-nodes"]);
        write(&machines);
    }
    assert_eq!(machines.ask(1, &["consume", "t", "--exit-at-end"], "").stdout, "x\n".repeat(6));
    let _stranger = Broker::launch(machines.serve(4, &settings(4).iter().map(String::as_str).collect::<Vec<_>>()));
    machines.assert_logs_refusal(1, "does not speak TLS");
}

#[test]
fn an_open_listener_between_nodes_founds_no_cluster_but_stops_none_that_exists() {
    let data = tempfile::tempdir().unwrap();
    let open = ["--listen", "127.0.0.1:0", "--listen", "INTERNAL://0.0.0.0:0"];
    let ended = refused(data.path(), &open);
    assert!(ended.code == Some(1) && ended.stderr.contains("unsafe.allow.unauthenticated.nodes=true"), "{ended:?}");
    Broker::start_with(data.path(), &[&open[..], &UNSAFE].concat()).terminate();
    let broker = Broker::launch(serve(data.path(), &open));
    assert!(
        broker.wait_for_log("the inter-node listener")["msg"]
            .to_string()
            .contains("highwater cluster invite --node ID")
    );
    broker.wait_for_log("serving on");
}

#[test]
fn a_listener_without_a_keystore_gets_certificates_that_renew_themselves() {
    let root = tempfile::tempdir().unwrap();
    let (data, properties) = (root.path().join("data"), root.path().join("client.properties"));
    let flags = ["--listen", "SSL://127.0.0.1:0", "--set", "ssl.certificate.lifetime.ms=6000"];
    let broker = Broker::start_with(&data, &flags);
    let authority = data.join("tls/ca.pem");
    let lines = format!("security.protocol=SSL\nssl.truststore.location={}", authority.display());
    fs::write(&properties, lines).unwrap();
    let status = |broker: &Broker| {
        let mut command = highwater();
        command.args(["status", "--bootstrap", &format!("localhost:{}", broker.address().port()), "--config"]);
        command.arg(&properties);
        finish(command, "")
    };
    // By the third renewal the first certificate has expired.
    for _ in 0..3 {
        broker.wait_for_log("new certificates are in use");
        assert_ok(&status(&broker));
    }
    let before = fs::read(&authority).unwrap();
    broker.kill();
    assert_ok(&status(&Broker::start_with(&data, &flags)));
    assert_eq!(fs::read(&authority).unwrap(), before);
    fs::remove_file(data.join("tls/ca.key")).unwrap();
    assert!(refused(&data, &flags).stderr.contains("ca.key is missing or damaged: copy it from another node"));
}

#[test]
fn a_console_with_the_clusters_certificate_advises_a_separate_browser_profile() {
    let data = tempfile::tempdir().unwrap();
    let flags = ["--listen", "SSL://127.0.0.1:0", "--set", "http.listeners=https://127.0.0.1:0"];
    let broker = Broker::launch(serve(data.path(), &flags));
    broker.wait_for_log("import the cluster's CA only into a separate browser profile");
}
