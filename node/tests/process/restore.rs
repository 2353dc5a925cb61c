//! Restores: of a secure cluster from a folder and its master key, and of a single node from a backup.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::broker::{Broker, free_port, highwater, serve};
use crate::cli::{DAMAGED, Done, FAILED, Fixture, NOT_FOUND, assert_fails, finish};

const KEY: &str = "encryption.master.keys=AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQE=";
const SECURE: [&str; 3] = ["--secure", "--set", KEY];
const TIMEOUT: Duration = Duration::from_secs(60);

/// Two machines, numbered from 0, and their bucket.
struct Site {
    root: tempfile::TempDir,
    /// For clients and for nodes.
    ports: [[u16; 2]; 2],
}

impl Site {
    fn new() -> Self {
        let site = Self { root: tempfile::tempdir().unwrap(), ports: [(); 2].map(|()| [free_port(), free_port()]) };
        fs::create_dir(site.path("bucket")).unwrap();
        let config = format!(
            "remote.storage.url=file://{}\nremote.storage.restore.point.interval.ms=100\nnum.shards=2\n\
             offsets.topic.num.partitions=1\n",
            site.path("bucket").display()
        );
        fs::write(site.path("server.properties"), config).unwrap();
        site
    }

    fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    fn serve(&self, machine: usize, flags: &[&str]) -> Command {
        let [clients, nodes] = self.ports[machine];
        let clients = format!("SASL_SSL://127.0.0.1:{clients}");
        let nodes = format!("INTERNAL://127.0.0.1:{nodes}");
        let mut command = serve(&self.path(&format!("disks/{machine}")), &["--listen", &clients, "--listen", &nodes]);
        command.arg("--config").arg(self.path("server.properties")).args(flags);
        command
    }

    fn start(&self) -> [Broker; 2] {
        let first = Broker::launch(self.serve(0, &SECURE));
        first.wait_for_log("serving on");
        let token = self.ask("cluster invite", "");
        let second = Broker::launch(self.serve(1, &["--join", token.trim(), "--set", KEY]));
        second.wait_for_log("serving on");
        [first, second]
    }

    fn restore(&self, flags: &[&str]) -> Done {
        let mut command = highwater();
        command.args(["cluster", "restore", "--json"]).args(self.serve(0, flags).get_args().skip(1));
        finish(command, "")
    }

    /// Runs a client's command as the administrator.
    fn ask(&self, line: &str, input: &str) -> String {
        let mut command = highwater();
        command.args(line.split(' ')).arg("--command-config").arg(self.path("disks/0/admin.properties"));
        let done = finish(command, input);
        assert_eq!(done.code, 0, "{line}: {done:?}");
        done.stdout
    }
}

fn wait_until(what: &str, is_done: impl Fn() -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !is_done() {
        assert!(Instant::now() < deadline, "timed out before {what}");
    }
}

fn parse(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_default()
}

/// Writes an encrypted topic, a group's offset and uncovered topics, and returns a restore point that has them.
fn fill(site: &Site) -> Value {
    let _brokers = site.start();
    site.ask("topic create orders -p 1 -r 2 -c remote.storage.enable=true -c encryption=on", "");
    site.ask("produce orders", "1\n2\n3\n");
    assert_eq!(site.ask("consume orders -g billing --from earliest -e", ""), "1\n2\n3\n");
    site.ask("produce orders", "4\n");

    // The first topic may reach a point whose cut began before the last record. The second cannot.
    let check = || parse(&site.restore(&[&SECURE[..], &["--check"]].concat()).stdout);
    for (index, topic) in ["plain", "scratch"].into_iter().enumerate() {
        site.ask(&format!("topic create {topic}"), "");
        wait_until("a new point", || check()["uncovered"][index] == topic);
    }
    check()
}

#[test]
fn a_secure_cluster_is_restored_from_its_bucket_and_its_key() {
    let site = Site::new();
    assert_fails(&site.restore(&SECURE), NOT_FOUND, "no such restore point");
    let point = fill(&site);
    let accepted = [&SECURE[..], &["--allow-uncovered"]].concat();
    assert_fails(&site.restore(&accepted), FAILED, "is not empty");
    fs::remove_dir_all(site.path("disks")).unwrap();
    assert_fails(&site.restore(&["--secure"]), FAILED, "encrypted under the master key");
    assert_fails(&site.restore(&["--secure-nodes", "--set", KEY]), FAILED, "the cluster enforced ACLs");

    assert_fails(&site.restore(&SECURE), FAILED, "would come back empty: plain, scratch");
    assert!(!site.path("disks").exists(), "a refused restore writes nothing");

    let pieces = site.path(&format!("bucket/{}/points/data", point["from_generation"].as_str().unwrap()));
    fs::rename(&pieces, site.path("aside")).unwrap();
    assert_fails(&site.restore(&accepted), DAMAGED, "the object does not exist");
    assert!(!site.path("disks/0").exists(), "a failed restore leaves nothing");
    fs::rename(site.path("aside"), &pieces).unwrap();

    let done = site.restore(&accepted);
    assert_eq!(parse(&done.stdout)["uncovered"], json!(["plain", "scratch"]), "{done:?}");
    let _brokers = site.start();
    site.ask("produce orders", "5\n");
    assert_eq!(site.ask("consume orders -g billing --from earliest -e", ""), "4\n5\n");
    wait_until("the topic has two replicas again", || {
        let described = parse(&site.ask("topic describe orders --json", ""));
        described["partitions"][0]["isr"].as_array().unwrap().len() == 2
    });

    let mut prune = highwater();
    prune.args(["bucket", "prune", parse(&done.stdout)["generation"].as_str().unwrap(), "--yes", "--set", KEY]);
    prune.args(["--set=remote.storage.delete.delay.ms=0", "--config"]).arg(site.path("server.properties"));
    assert_fails(&finish(prune, ""), FAILED, "it is production");
}

/// The offsets of the records that the console finds in the topic `t`.
fn search(broker: &Broker, from: &str) -> Vec<i64> {
    let body = json!({"topic": "t", "from": from, "limit": 10}).to_string();
    let mut stream = TcpStream::connect(broker.registry_url().replace("http://", "")).unwrap();
    let head = "POST /console/api/search HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json";
    write!(stream, "{head}\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{body}", body.len()).unwrap();

    let mut response = String::new();
    stream.take(1 << 14).read_to_string(&mut response).unwrap();
    let mut offsets: Vec<_> = response.lines().filter_map(|line| parse(line)["record"]["offset"].as_i64()).collect();
    offsets.sort_unstable();
    offsets
}

/// The offsets of the records that the REST proxy reads in the topic `t`, or its status if it fails.
fn read(broker: &Broker, offset: i64) -> Result<Vec<i64>, String> {
    let mut stream = TcpStream::connect(broker.registry_url().replace("http://", "")).unwrap();
    let head = format!("GET /topics/t/partitions/0/records?offset={offset} HTTP/1.1\r\nHost: localhost");
    write!(stream, "{head}\r\nConnection: close\r\n\r\n").unwrap();

    let mut response = String::new();
    stream.take(1 << 14).read_to_string(&mut response).unwrap();
    let status = response.split(' ').nth(1).unwrap();
    if status != "200" {
        return Err(status.to_owned());
    }
    let rows = response.split(r#""offset":"#).skip(1);
    Ok(rows.map(|row| row.split(',').next().unwrap().parse().unwrap()).collect())
}

#[test]
fn lag_and_readers_over_http_skip_the_gap_of_a_restore() {
    let old = Fixture::over(tempfile::tempdir().unwrap(), &[]);
    old.lines(&["topic", "create", "t", "-p", "1"]);
    old.produce("a\nb\n", &["t"]);
    old.lines(&["consume", "t", "-g", "g", "--from", "earliest", "-e"]);
    let old_data = old.stop();

    let backup = tempfile::tempdir().unwrap();
    let data = tempfile::tempdir().unwrap();
    for (subcommand, data) in [("backup", &old_data), ("restore", &data)] {
        let mut command = highwater();
        command.arg(subcommand).arg(backup.path()).arg("--data").arg(data.path());
        assert_eq!(finish(command, "").code, 0);
    }

    let new = Fixture::over(data, &[]);
    assert_eq!(read(&new.broker, 1000), Ok(vec![]), "the gap has no record behind it yet");
    assert_eq!(read(&new.broker, i64::MAX), Err("416".to_owned()));

    new.produce("c\n", &["t"]);
    let offset = new.json(&["consume", "t", "--from", "earliest", "-e"])[2]["offset"].as_i64().unwrap();
    assert!(offset > 1 << 32);
    assert_eq!(new.json(&["group", "describe", "g"])[0]["partitions"][0]["lag"], 1);
    for from in ["oldest", "newest"] {
        assert_eq!(search(&new.broker, from), [0, 1, offset], "from the {from}");
    }
    assert_eq!(read(&new.broker, 1000), Ok(vec![offset]));
    assert_eq!(read(&new.broker, -2), Ok(vec![1, offset]));
    assert_eq!(read(&new.broker, -10), Ok(vec![0, 1, offset]));
}
