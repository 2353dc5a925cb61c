//! Input from the network is untrusted: a bad client is disconnected, and no other is affected.

use std::fs;
use std::net::{Shutdown, SocketAddr};
use std::process::Command;

use highwater_tests::client::Client;
use highwater_wire::api_versions::ApiVersionsRequest;
use highwater_wire::describe_configs::DescribeConfigsResource;
use highwater_wire::frame::correlation_id;
use highwater_wire::{DescribeConfigsRequest, FindCoordinatorRequest, encode_request};

use crate::broker::{Broker, free_port, serve};

fn serves(client: &mut Client) -> bool {
    let request = ApiVersionsRequest {
        client_software_name: "t".into(),
        client_software_version: "1".into(),
        ..Default::default()
    };
    client.ask(&request, 3).is_ok_and(|answer| answer.error_code == 0)
}

/// Without the pages of the executable, whose size depends on the profile.
fn resident_kib(broker: &Broker) -> u64 {
    let status = fs::read_to_string(format!("/proc/{}/status", broker.pid())).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:")).unwrap();
    line.trim().trim_end_matches(" kB").parse().unwrap()
}

/// A frame of `len` bytes as its prefix says, of which only `body` is there.
fn frame(len: u32, body: &[u8]) -> Vec<u8> {
    [&len.to_be_bytes(), body].concat()
}

#[test]
fn garbage_closes_its_connection_and_harms_no_other() {
    let root = tempfile::tempdir().unwrap();
    let broker = Broker::start(root.path());
    let connect = || Client::connect(broker.address()).unwrap();
    let mut bystander = connect();
    let header =
        |key: i16, version: i16| [&key.to_be_bytes()[..], &version.to_be_bytes(), &[0, 0, 0, 1, 0, 1, b't']].concat();
    let garbage: Vec<(&str, Vec<u8>)> = vec![
        ("a negative length", frame(u32::MAX, &[])),
        ("the largest length", frame(i32::MAX as u32, &[])),
        ("an HTTP request", b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n".to_vec()),
        ("a TLS greeting", vec![0x16, 3, 1, 2, 0, 1, 0, 1, 0xfc, 3, 3, 1, 2, 3, 4, 5]),
        ("an empty frame", frame(0, &[])),
        ("a frame that ends in its header", frame(3, &[0, 18, 0])),
        ("an API that does not exist", frame(11, &header(1234, 0))),
        ("a version that does not exist", frame(11, &header(1, 99))),
        ("a request that is longer than itself", frame(15, &[header(3, 1), vec![0x7f, 0xff, 0xff, 0xff]].concat())),
    ];
    for (what, bytes) in &garbage {
        let mut client = connect();
        client.send(bytes).unwrap();
        assert!(client.is_closed(), "{what} closes the connection");
        assert!(serves(&mut bystander), "{what} harms no other connection");
    }
}

#[test]
fn bytes_of_a_seeded_generator_never_stop_a_broker() {
    let root = tempfile::tempdir().unwrap();
    let broker = Broker::start(root.path());
    for seed in 1..200_u64 {
        let mut state = seed;
        let mut bytes: Vec<u8> = (0..600).map(|_| xorshift(&mut state) as u8).collect();
        // Every other one looks like a frame of a real API, so that more than the length is read.
        if seed % 2 == 0 {
            let (key, version) = (seed % 70, seed % 13);
            bytes[..8].copy_from_slice(&[0, 0, 2, 0x54, 0, key as u8, 0, version as u8]);
        }
        let mut client = Client::connect(broker.address()).unwrap();
        client.send(&bytes).unwrap();
        client.stream().shutdown(Shutdown::Write).unwrap();
        assert!(client.is_closed(), "seed {seed}");
    }
    assert!(serves(&mut Client::connect(broker.address()).unwrap()));
}

fn xorshift(state: &mut u64) -> u64 {
    *state ^= *state << 13;
    *state ^= *state >> 7;
    *state ^= *state << 17;
    *state
}

#[test]
fn frames_that_never_end_hold_little_memory() {
    const FRAME_BYTES: u32 = 90 * 1024 * 1024;
    let root = tempfile::tempdir().unwrap();
    let broker = Broker::start(root.path());
    let held: Vec<Client> = (0..500)
        .map(|_| {
            let mut client = Client::connect(broker.address()).unwrap();
            client.send(&frame(FRAME_BYTES, &[0; 10_000])).unwrap();
            client
        })
        .collect();
    let mut bystander = Client::connect(broker.address()).unwrap();
    assert!(serves(&mut bystander));
    let resident = resident_kib(&broker);
    assert!(resident < 60 * 1024, "{resident} KiB for {} connections", held.len());
}

#[test]
fn pipelined_requests_get_their_responses_only_as_fast_as_the_client_reads() {
    const REQUESTS: i32 = 400;
    let root = tempfile::tempdir().unwrap();
    let broker = Broker::start(root.path());
    let resource = DescribeConfigsResource { resource_type: 4, resource_name: "1".into(), configuration_keys: None };
    let request =
        DescribeConfigsRequest { resources: vec![resource; 8], include_synonyms: true, include_documentation: true };
    let frames = (0..REQUESTS).flat_map(|id| encode_request(&request, 4, id, None).unwrap().into_bytes());

    let mut client = Client::connect(broker.address()).unwrap();
    client.send(&frames.collect::<Vec<u8>>()).unwrap();
    let before = resident_kib(&broker);
    for id in 0..REQUESTS {
        let response = client.receive().unwrap();
        assert_eq!(correlation_id(&response), Ok(id));

        let all_responses_kib = response.len() as u64 * REQUESTS as u64 / 1024;
        let grown_kib = resident_kib(&broker).saturating_sub(before);
        assert!(grown_kib < all_responses_kib / 2, "{grown_kib} KiB for responses of {all_responses_kib} KiB");
    }
}

#[test]
fn clients_that_stop_reading_lose_their_connections_to_one_that_reads() {
    let root = tempfile::tempdir().unwrap();
    let broker = Broker::start_with(root.path(), &["--set", "num.shards=4"]);
    // An unknown type of key is rejected at once. The response repeats the keys, which have 32 MB.
    let coordinator_keys = vec!["k".repeat(32_000); 1000];
    let request = FindCoordinatorRequest { key_type: 9, coordinator_keys, ..Default::default() };
    let frame = encode_request(&request, 4, 0, None).unwrap().into_bytes();

    let mut stalled = Vec::new();
    for _ in 0..17 {
        let mut client = Client::connect(broker.address()).unwrap();
        client.send(&frame).unwrap();
        client.stream().peek(&mut [0]).unwrap();
        stalled.push(client);
    }
    let closed = broker.wait_for_log("connection closed");
    assert!(closed["reason"].as_str().unwrap().contains("does not read its responses"), "{closed}");

    let response = Client::connect(broker.address()).unwrap().ask(&request, 4).unwrap();
    assert_eq!(response.coordinators.len(), 1000);
    assert!(stalled[0].receive().is_err(), "the oldest is evicted");
    assert!(stalled[16].receive().is_ok(), "the newest fits the budget");
}

#[test]
fn a_client_that_has_gone_half_way_is_let_go() {
    let root = tempfile::tempdir().unwrap();
    let broker = Broker::start(root.path());
    let mut client = Client::connect(broker.address()).unwrap();
    assert!(serves(&mut client));
    client.send(&frame(100, b"half of")).unwrap();
    client.stream().shutdown(Shutdown::Write).unwrap();
    assert!(client.is_closed());
}

#[test]
fn an_idle_connection_is_closed() {
    let root = tempfile::tempdir().unwrap();
    let broker = Broker::start_with(root.path(), &["--set", "connections.max.idle.ms=500"]);
    let mut client = Client::connect(broker.address()).unwrap();
    assert!(serves(&mut client));
    assert!(client.is_closed());
}

#[test]
fn connections_beyond_the_limits_are_refused_and_logged() {
    for (limit, reason) in
        [("max.connections", "max.connections=2"), ("max.connections.per.ip", "max.connections.per.ip=2")]
    {
        let root = tempfile::tempdir().unwrap();
        let broker = Broker::start_with(root.path(), &["--set", &format!("{limit}=2")]);
        let connect = || Client::connect(broker.address()).unwrap();
        let (mut first, mut second) = (connect(), connect());
        assert!(serves(&mut first) && serves(&mut second));
        assert!(connect().is_closed(), "{limit}");
        let refusal = broker.wait_for_log("connection from 127.0.0.1 refused");
        assert!(refusal["reason"].as_str().unwrap().starts_with(reason), "{refusal}");
        // A closed connection frees its slot as soon as the broker notices.
        drop(first);
        while !serves(&mut connect()) {}
    }
}

#[test]
fn clients_at_the_connection_limits_do_not_lock_out_other_nodes() {
    // In the last case, the descriptors run out first.
    for limit in ["max.connections=1", "max.connections.per.ip=1", "max.connections=1000"] {
        let root = tempfile::tempdir().unwrap();
        let [public, internal] = [free_port(), free_port()].map(|port| SocketAddr::from(([127, 0, 0, 1], port)));
        let listeners = format!("PLAINTEXT://{public},INTERNAL://{internal}");
        let command = serve(root.path(), &["--listen", &listeners, "--set", limit, "--set", "num.shards=1"]);
        let mut limited = Command::new("sh");
        limited.args(["-c", "ulimit -n 256 && exec \"$0\" \"$@\""]);
        limited.arg(command.get_program()).args(command.get_args());
        let broker = Broker::launch(limited);
        broker.wait_for_log("serving on");

        let served = |address| {
            let mut client = Client::connect(address).unwrap();
            serves(&mut client).then_some(client)
        };
        let clients: Vec<_> = std::iter::from_fn(|| served(public)).collect();
        let nodes: Vec<_> = std::iter::from_fn(|| served(internal)).take(10).collect();
        assert!(!clients.is_empty(), "{limit}");
        assert_eq!(nodes.len(), 10, "{limit}");
    }
}
