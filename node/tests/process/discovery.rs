//! How nodes find each other: from one configuration, after a lost disk, and on new addresses.
//!
//! `tests/run cluster-lifecycle` does the same in network namespaces and under load.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::broker::{Broker, free_port, highwater, refused, serve};
use crate::cli::{Done, finish};
use crate::tls::assert_ok;

const TIMEOUT: Duration = Duration::from_secs(60);
const SERVERS: &str = "controller.quorum.bootstrap.servers";
const NO_DELAY: &str = "--set=controller.quorum.founding.delay.ms=0";

/// Nodes by their number from 1, each with a port for clients and one for nodes.
struct Nodes {
    root: tempfile::TempDir,
    ports: [[u16; 2]; 4],
    running: BTreeMap<usize, Broker>,
}

impl Nodes {
    fn new() -> Self {
        Self { root: tempfile::tempdir().unwrap(), ports: free_ports(), running: BTreeMap::new() }
    }

    fn internal(&self, node: usize) -> String {
        format!("127.0.0.1:{}", self.ports[node - 1][1])
    }

    fn launch(&mut self, node: usize, flags: &[&str]) -> &Broker {
        let (clients, nodes) = (format!("127.0.0.1:{}", self.ports[node - 1][0]), self.internal(node));
        let own = ["--listen", &clients, "--listen", &format!("INTERNAL://{nodes}"), "--set=num.shards=1"];
        let command = serve(&self.root.path().join(node.to_string()), &[&own, flags].concat());
        self.running.entry(node).insert_entry(Broker::launch(command)).into_mut()
    }

    fn await_serving(&self, nodes: &[usize]) {
        for node in nodes {
            self.running[node].wait_for_log("serving on");
        }
    }

    /// Stops all nodes, and gives them other addresses.
    fn move_all(&mut self) {
        let ports = free_ports();
        self.running.clear();
        self.ports = ports;
    }

    fn ask(&self, node: usize, args: &[&str], input: &str) -> Done {
        let mut command = highwater();
        command.args(args).args(["--bootstrap", &format!("127.0.0.1:{}", self.ports[node - 1][0])]);
        finish(command, input)
    }

    /// Repeats a command until it succeeds with the wanted output.
    fn insist(&self, node: usize, args: &[&str], is_wanted: impl Fn(&str) -> bool) {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let done = self.ask(node, args, "");
            if done.code == 0 && is_wanted(&done.stdout) {
                return;
            }
            assert!(Instant::now() < deadline, "{done:?}");
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    /// Waits for three voters, and writes a record that all of them have.
    fn write(&self, flags: &[&str]) {
        let status = [&["quorum", "status", "--json"], flags].concat();
        self.insist(1, &status, |status| status.lines().count() == 3 && !status.contains("learner"));
        self.insist(1, &[&["topic", "create", "t", "--replication-factor", "3"], flags].concat(), |_| true);
        assert_ok(&self.ask(1, &[&["produce", "t"], flags].concat(), "kept\n"));
    }

    fn assert_has_record(&self, node: usize, flags: &[&str]) {
        self.insist(node, &[&["consume", "t", "--count", "1"], flags].concat(), |records| records == "kept\n");
    }
}

fn free_ports() -> [[u16; 2]; 4] {
    [(); 4].map(|()| [free_port(), free_port()])
}

#[test]
fn one_list_forms_one_cluster_although_its_first_node_is_wiped_and_another_is_added() {
    let mut nodes = Nodes::new();
    let list = format!("--set={SERVERS}={}", [1, 2, 3].map(|node| nodes.internal(node)).join(","));
    let launch = |nodes: &mut Nodes, node| _ = nodes.launch(node, &[&list, NO_DELAY, &format!("--set=node.id={node}")]);
    (1..=3).for_each(|node| launch(&mut nodes, node));
    nodes.await_serving(&[1, 2, 3]);
    nodes.write(&[]);

    // The first node must not take the silence of the others for the absence of a cluster.
    nodes.running.clear();
    fs::remove_dir_all(nodes.root.path().join("1")).unwrap();
    launch(&mut nodes, 1);
    launch(&mut nodes, 4);
    let warning = nodes.running[&1].wait_for_log("waiting for the listed nodes");
    let is_named = |node| warning["msg"].as_str().unwrap().contains(&nodes.internal(node));
    assert!(warning["level"] == "WARN" && is_named(2) && is_named(3), "{warning}");
    [2, 3].into_iter().for_each(|node| launch(&mut nodes, node));
    nodes.await_serving(&[1, 2, 3, 4]);
    [1, 4].into_iter().for_each(|node| nodes.assert_has_record(node, &[]));
}

#[test]
fn voters_give_each_node_its_id_and_the_cluster_survives_new_addresses() {
    let mut nodes = Nodes::new();
    let start_all = |nodes: &mut Nodes| {
        let voters = [1, 2, 3].map(|node| format!("{node}@{}", nodes.internal(node))).join(",");
        (1..=3)
            .for_each(|node| _ = nodes.launch(node, &[&format!("--set=controller.quorum.voters={voters}"), NO_DELAY]));
    };
    start_all(&mut nodes);
    nodes.await_serving(&[1, 2, 3]);
    nodes.write(&[]);
    nodes.move_all();
    start_all(&mut nodes);
    let mut unstored = BTreeSet::from([1, 2, 3].map(|node| nodes.internal(node)));
    while !unstored.is_empty() {
        unstored.remove(nodes.running[&1].wait_for_log("member added")["address"].as_str().unwrap());
    }
    nodes.assert_has_record(3, &[]);
}

/// The README's commands. The first node moves before the others join, and then all move.
#[test]
fn a_secure_cluster_finds_itself_through_one_new_address() {
    let mut nodes = Nodes::new();
    nodes.launch(1, &["--secure"]).wait_for_log("serving on");
    nodes.move_all();
    nodes.launch(1, &["--secure"]).wait_for_log("serving on");
    let admin = nodes.root.path().join("1/admin.properties");
    let admin = ["--config", admin.to_str().unwrap()];
    let tokens = [2, 3].map(|node| {
        let invited = nodes.ask(1, &[&["cluster", "invite"], &admin[..]].concat(), "");
        assert_ok(&invited);
        let token = format!("--join={}", invited.stdout.trim());
        nodes.launch(node, &[&token]).wait_for_log("serving on");
        (node, token)
    });
    nodes.write(&admin);

    nodes.move_all();
    let first = format!("--set={SERVERS}={}", nodes.internal(1));
    nodes.launch(1, &["--secure"]);
    for (node, token) in &tokens {
        nodes.launch(*node, &[token, &first]);
    }
    nodes.await_serving(&[1, 2, 3]);
    nodes.assert_has_record(2, &admin);
}

/// `controller.properties` and `broker.properties` as Kafka 4 ships them: no cluster id, no protocol map on the
/// controller, and no controller listener on the broker.
#[test]
fn kafkas_files_for_separate_roles_form_a_cluster() {
    let (root, port) = (tempfile::tempdir().unwrap(), free_port());
    let launch = |name: &str, settings: &str| {
        let (file, data) = (root.path().join(format!("{name}.properties")), root.path().join(name));
        let common = format!("{SERVERS}=localhost:{port}\ncontroller.listener.names=CONTROLLER\nlog.dirs=");
        fs::write(&file, format!("process.roles={name}\n{settings}\n{common}{}\n", data.display())).unwrap();
        let mut command = highwater();
        command.args(["serve", "--set=log.format=json", "--set=num.shards=1", NO_DELAY, "--config"]).arg(file);
        Broker::launch(command)
    };
    let of_broker = "node.id=2\nlisteners=PLAINTEXT://localhost:0\ninter.broker.listener.name=PLAINTEXT\n\
        listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL";
    let controller = launch("controller", &format!("node.id=1\nlisteners=CONTROLLER://:{port}"));
    // Each start of the broker has another port for the controller.
    for (is_first, expected) in [(true, "x\n"), (false, "x\nx\n")] {
        let broker = launch("broker", of_broker);
        if is_first {
            // A topic is placed only on unfenced brokers.
            controller.wait_for_log("broker unfenced");
        }
        let Value::String(listening) = &broker.wait_for_log("serving on")["listening"] else { panic!("no address") };
        let run = |args: &[&str], input| {
            let mut command = highwater();
            command.args(args).args(["--bootstrap", listening.split(',').next().unwrap()]);
            finish(command, input)
        };
        assert_ok(&run(&["produce", "t"], "x\n"));
        assert_eq!(run(&["consume", "t", "--exit-at-end"], "").stdout, expected);
    }
}

#[test]
fn no_list_forms_a_cluster_with_an_exposed_listener_between_nodes() {
    let data = tempfile::tempdir().unwrap();
    let (own, other) = (free_port(), free_port());
    let servers = format!("--set={SERVERS}=127.0.0.1:{own},127.0.0.1:{other}");
    let open = ["--listen", "127.0.0.1:0", "--listen", &format!("INTERNAL://0.0.0.0:{own}")];
    let assert_refused = |list: &str| {
        let ended = refused(data.path(), &[&open[..], &[list, "--set=node.id=3"]].concat());
        assert!(ended.code == Some(1) && ended.stderr.contains("unsafe.allow.unauthenticated.nodes=true"), "{ended:?}");
    };
    assert_refused(&servers);
    assert_refused(&format!("--set=controller.quorum.voters=3@0.0.0.0:{own},2@127.0.0.1:{other}"));

    // A directory in which a node has only waited is still new.
    let private = ["--listen", "INTERNAL://127.0.0.1:0", &servers, "--set=node.id=3", "--set=log.level=debug"];
    Broker::launch(serve(data.path(), &private)).wait_for_log("log recovered");
    assert_refused(&servers);
}
