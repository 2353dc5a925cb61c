//! Who uses what: `top`, the console's page and the metrics name the clients that hurt a broker.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use highwater_wire::metadata::MetadataRequestTopic;
use highwater_wire::{MetadataRequest, RequestMessage, SaslAuthenticateRequest, SaslHandshakeRequest, encode_request};
use serde_json::Value;

use crate::access::Secured;
use crate::metrics::{get, sample};

const USERS: [&str; 5] = ["ann", "bob", "carl", "dora", "emil"];
const PASSWORD: &str = "a record";
const PATIENCE: Duration = Duration::from_secs(120);

/// A connection that can name another client id in each request.
struct Connection(TcpStream);

impl Connection {
    fn open(broker: SocketAddr, user: &str, password: &str, client_id: &str) -> Self {
        let mut connection = Self(TcpStream::connect(broker).unwrap());
        connection.call(client_id, &SaslHandshakeRequest { mechanism: "PLAIN".to_owned() }, 1);
        let auth_bytes = Bytes::from(format!("\0{user}\0{password}"));
        connection.call(client_id, &SaslAuthenticateRequest { auth_bytes }, 1);
        connection
    }

    fn send<R: RequestMessage>(&mut self, client_id: &str, request: &R, version: i16) {
        self.0.write_all(&encode_request(request, version, 0, Some(client_id)).unwrap().into_bytes()).unwrap();
    }

    fn receive(&mut self) {
        let mut length = [0; 4];
        self.0.read_exact(&mut length).unwrap();
        self.0.read_exact(&mut vec![0; u32::from_be_bytes(length) as usize]).unwrap();
    }

    fn call<R: RequestMessage>(&mut self, client_id: &str, request: &R, version: i16) {
        self.send(client_id, request, version);
        self.receive();
    }

    fn ask(&mut self, client_id: &str) {
        self.call(client_id, &metadata(&[]), 9);
    }
}

/// Ends the clients' threads, also if an assertion fails.
struct Stop<'a>(&'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

fn metadata(topics: &[&str]) -> MetadataRequest {
    let topic = |name: &&str| MetadataRequestTopic { name: Some((*name).to_owned()), ..Default::default() };
    MetadataRequest { topics: Some(topics.iter().map(topic).collect()), ..Default::default() }
}

fn start() -> Secured {
    let fixture = Secured::start(&[
        "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512",
        "http.listeners=127.0.0.1:0",
        "metrics.listener=127.0.0.1:0",
        "num.shards=2",
    ]);
    for user in USERS {
        fixture.ok("admin", &format!("user create {user} --password-file -"));
    }
    fixture
}

#[track_caller]
pub fn wait_for<T: std::fmt::Debug>(mut read: impl FnMut() -> T, is_done: impl Fn(&T) -> bool) -> T {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let found = read();
        if is_done(&found) {
            return found;
        }
        assert!(Instant::now() < deadline, "{found:?}");
        thread::sleep(Duration::from_millis(500));
    }
}

fn names(report: &Value, list: &str) -> Vec<String> {
    let name = |row: &Value| format!("{} {}", row["user"].as_str().unwrap(), row["client_id"].as_str().unwrap());
    report[list].as_array().unwrap().iter().map(name).collect()
}

fn console_report(fixture: &Secured, user: &str) -> Value {
    let response = console_response(fixture, user, PASSWORD);
    serde_json::from_str(response.split_once("\r\n\r\n").unwrap().1).unwrap()
}

fn console_response(fixture: &Secured, user: &str, password: &str) -> String {
    let address = fixture.broker.registry_url().replace("http://", "");
    let credentials = STANDARD.encode(format!("{user}:{password}"));
    let mut socket = TcpStream::connect(&address).unwrap();
    let head = format!("Host: {address}\r\nAuthorization: Basic {credentials}\r\nX-Requested-With: test");
    write!(socket, "GET /console/api/top HTTP/1.1\r\n{head}\r\nConnection: close\r\n\r\n").unwrap();
    std::io::read_to_string(socket).unwrap()
}

#[test]
fn among_200_clients_the_one_that_floods_is_throttled_or_cannot_log_in_is_named() {
    let fixture = &start();
    fixture.ok("admin", "quota set request_percentage=0.001 --user bob --client-id slowed");
    fixture.ok("admin", "acl create --principal emil --operation Describe --cluster");
    let address = fixture.broker.address();
    let ordinary = (0..197).map(|number| (USERS[number % USERS.len()], format!("app-{number}")));
    let mut ordinary: Vec<_> =
        ordinary.map(|(user, id)| (Connection::open(address, user, PASSWORD, &id), id)).collect();

    let is_stopped = &AtomicBool::new(false);
    let repeat = |pause_ms, step: &mut dyn FnMut()| {
        while !is_stopped.load(Ordering::Relaxed) {
            step();
            thread::sleep(Duration::from_millis(pause_ms));
        }
    };
    thread::scope(|scope| {
        let _stop = Stop(is_stopped);
        let mut flood = Connection::open(address, "ann", PASSWORD, "flood");
        let mut slowed = Connection::open(address, "bob", PASSWORD, "slowed");
        scope.spawn(move || repeat(2, &mut || flood.ask("flood")));
        scope.spawn(move || repeat(2, &mut || slowed.ask("slowed")));
        scope.spawn(move || repeat(500, &mut || drop(Connection::open(address, "carl", "wrong", "stale"))));
        scope.spawn(move || repeat(1000, &mut || ordinary.iter_mut().for_each(|(connection, id)| connection.ask(id))));

        let is_complete = |report: &Value| {
            let clients = names(report, "clients");
            clients.len() >= 200
                && clients[0] == "ann flood"
                && names(report, "troubled") == ["bob slowed", "carl stale"]
        };
        wait_for(|| serde_json::from_str(&fixture.ok("admin", "top --json --limit 500")).unwrap(), is_complete);
        wait_for(|| console_report(fixture, "emil"), is_complete);
    });

    let text = fixture.ok("admin", "top");
    assert!(["flood", "slowed", "stale"].iter().all(|client| text.contains(client)), "{text}");
    assert!(names(&console_report(fixture, "dora"), "clients").iter().all(|name| name.starts_with("dora ")));
    assert_eq!(fixture.broker.wait_for_log("a client is throttled")["client_id"], "\"slowed\"");

    let scrape = get(fixture.broker.metrics(), "/metrics");
    for series in [
        r#"highwater_client_requests_total{user="ann",client_id="flood"}"#,
        r#"highwater_client_throttled_seconds_total{user="bob",client_id="slowed"}"#,
        r#"highwater_client_failed_logins_total{user="carl",client_id="stale"}"#,
        "process_cpu_seconds_total",
    ] {
        assert!(sample(&scrape, series) > Some(0.0), "{series}");
    }
}

#[test]
fn a_failed_login_by_http_is_counted_for_its_user_if_that_exists() {
    let fixture = start();
    for user in ["carl", "nobody"] {
        assert!(console_response(&fixture, user, "wrong").starts_with("HTTP/1.1 401"));
    }

    let failures = |scrape: &str, user: &str| {
        sample(scrape, &format!(r#"highwater_client_failed_logins_total{{user="{user}",client_id="http"}}"#))
    };
    let scrape = || get(fixture.broker.metrics(), "/metrics");
    wait_for(scrape, |scrape| [failures(scrape, "carl"), failures(scrape, "(unknown)")] == [Some(1.0); 2]);
}

#[test]
fn a_scrape_stays_small_with_100_000_client_ids_and_counts_their_errors() {
    let fixture = start();
    let mut connection = Connection::open(fixture.broker.address(), "ann", PASSWORD, "");
    for first in (0..100_000).step_by(100) {
        for number in first..first + 100 {
            connection.send(&format!("job-{number}"), &metadata(&[""]), 9);
        }
        for _ in 0..100 {
            connection.receive();
        }
    }

    let errors = |scrape: &String| -> u64 {
        let lines = scrape.lines().filter(|line| line.starts_with("highwater_client_errors_total{"));
        lines.map(|line| line.rsplit(' ').next().unwrap().parse::<u64>().unwrap()).sum()
    };
    // A client that loses its series takes its count along.
    let scrape = wait_for(|| get(fixture.broker.metrics(), "/metrics"), |scrape| errors(scrape) > 90_000);
    let series = scrape.lines().filter(|line| line.starts_with("highwater_client_")).count();
    assert!(series < 2100, "{series} series");
}

#[test]
fn topics_have_sizes_and_rates_and_groups_have_lags() {
    let fixture = start();
    fixture.ok("admin", "topic create orders --partitions 1");
    fixture.ok("admin", "produce orders");
    fixture.ok("admin", "consume orders --group billing --from earliest --exit-at-end");
    fixture.ok("admin", "produce orders");
    let json = |line| serde_json::from_str::<Value>(&fixture.ok("admin", line)).unwrap();

    wait_for(|| json("group list --json"), |group| group["lag"] == 1);
    wait_for(|| json("topic list --json"), |topic| topic["bytes"].as_u64() > Some(100));
    let top = || {
        fixture.ok("admin", "produce orders");
        json("top --json")
    };
    let has_orders = |rows: &Value| rows.as_array().unwrap().iter().any(|row| row["topic"] == "orders");
    wait_for(top, |report| has_orders(&report["topics"]) && has_orders(&report["partitions"]));
}
