use std::net::Shutdown;

use super::{Fixture, HUGE, SHORT, patient, post, summary};
use crate::Config;

const GET: &str = "GET / HTTP/1.1\r\n\r\n";
const LARGE: usize = 100_000;

/// The budget fits one large body.
fn tight() -> Config {
    Config { body_bytes_max: LARGE as u32, body_bytes_total_max: LARGE as u32, ..patient() }
}

#[test]
fn a_body_above_the_limit_is_rejected_by_its_length_or_as_it_arrives() {
    let too_large = |limit| format!("413 error: the request body is larger than {limit} bytes");
    for limit in [10, LARGE] {
        let server = Fixture::start(Config { body_bytes_max: limit as u32, ..patient() });
        let chunked = |size| {
            format!(
                "POST / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n{size:x}\r\n{}\r\n0\r\n\r\n",
                "x".repeat(size)
            )
        };
        assert_eq!(server.send(post("/", limit, limit)).response().status, 200);
        assert_eq!(server.send(chunked(limit)).response().status, 200);
        assert_eq!(summary(&server.send(post("/", limit + 1, 0)).response()), too_large(limit));
        assert_eq!(summary(&server.send(chunked(limit + 1)).response()), too_large(limit));
    }
}

#[test]
fn a_client_that_sends_all_of_a_rejected_body_before_reading_sees_the_response() {
    let server = Fixture::start(tight());
    let mut client = server.send(post("/", HUGE / 4, HUGE / 4));
    assert_eq!((client.response().status, client.rest()), (413, 0));
}

#[test]
fn a_body_that_ends_early_or_stalls_is_an_error() {
    let server = Fixture::start(patient());
    let mut client = server.send(post("/", 10, 4));
    client.0.get_ref().shutdown(Shutdown::Write).unwrap();
    assert_eq!(summary(&client.response()), "400 error: the request body is cut off or malformed at byte 4");

    let server = Fixture::start(Config { body_timeout: SHORT, ..patient() });
    let mut client = server.send(post("/", 10, 4));
    assert_eq!((client.response().status, client.rest()), (408, 0));
}

#[test]
fn a_head_that_is_malformed_or_too_large_is_rejected() {
    let server = Fixture::start(patient());
    assert_eq!(server.send(b"\0\0\0\x0a\0\x12").response().status, 400);
    assert_eq!(server.send(format!("GET /{}", "a".repeat((16 << 10) - 5))).response().status, 431);
}

#[test]
fn large_bodies_wait_for_the_budget_and_small_ones_do_not() {
    let server = Fixture::start(Config { body_timeout: 20 * SHORT, ..tight() });
    let mut holder = server.send(post("/hold", LARGE, LARGE));
    server.wait_until_held();
    assert_eq!(server.send(post("/", 1000, 1000)).response().status, 200);
    assert_eq!(server.send(post("/", LARGE, LARGE)).response().status, 503);
    server.release.add_permits(1);
    assert_eq!(holder.response().status, 200);
    assert_eq!(server.send(post("/", LARGE, LARGE)).response().status, 200);
}

#[test]
fn a_slow_sender_loses_its_share_of_the_budget_to_a_body_that_waits() {
    let server = Fixture::start(Config { contended_body_timeout: SHORT, ..tight() });
    let mut senders = [(); 2].map(|()| server.send(post("/", LARGE, LARGE - 1)));
    // Whichever reserved first loses to the other, which then keeps its share since nothing else waits.
    let is_readable = |sender: &super::Client<std::net::TcpStream>| {
        sender.0.get_ref().set_read_timeout(Some(SHORT)).unwrap();
        let is_readable = sender.0.get_ref().peek(&mut [0]).is_ok();
        sender.0.get_ref().set_read_timeout(Some(super::PATIENCE)).unwrap();
        is_readable
    };
    let loser = (0..400).map(|attempt| attempt % 2).find(|&index| is_readable(&senders[index])).unwrap();
    assert_eq!(senders[loser].response().status, 408);
    assert_eq!(senders[1 - loser].send("x").response().status, 200);
}

#[test]
fn silent_and_idle_connections_are_closed() {
    let server = Fixture::start(Config { head_timeout: SHORT, ..patient() });
    assert_eq!(server.send("").rest(), 0);

    let server = Fixture::start(Config { idle_timeout: SHORT, ..patient() });
    let mut client = server.send(GET);
    assert_eq!((client.response().status, client.rest()), (200, 0));
}

#[test]
fn a_client_that_does_not_read_loses_its_connection() {
    let server = Fixture::start(Config { connections_max: 1, send_timeout: SHORT, ..patient() });
    let mut stalled = server.send("GET /huge HTTP/1.1\r\n\r\n");
    stalled.head();
    assert_eq!(server.send(GET).response().status, 200);
    assert!(stalled.rest() < HUGE as u64);
}

#[test]
fn a_new_client_evicts_the_least_recently_used_connection() {
    let server = Fixture::start(Config { connections_max: 2, ..patient() });
    let (mut first, mut second) = (server.send(GET), server.send(GET));
    assert_eq!((first.response().status, second.response().status), (200, 200));
    assert_eq!(first.send(GET).response().status, 200);
    assert_eq!(server.send(GET).response().status, 200);
    assert_eq!(second.rest(), 0);
}

#[test]
fn an_evicted_connection_finishes_its_request() {
    let server = Fixture::start(Config { connections_max: 2, ..patient() });
    let mut busy = server.send("GET /hold HTTP/1.1\r\n\r\n");
    server.wait_until_held();
    let mut silent = server.send("");
    assert_eq!((server.send(GET).response().status, silent.rest()), (200, 0));
    server.release.add_permits(1);
    assert_eq!((busy.response().status, busy.rest()), (200, 0));
}

#[test]
fn a_user_with_many_slow_requests_neither_blocks_nor_evicts_others() {
    let hold = "GET /hold HTTP/1.1\r\nAuthorization: Bearer sesame\r\n\r\n";
    let as_alice = "GET / HTTP/1.1\r\nAuthorization: Basic YWxpY2U6b3BlbjpzZXNhbWU=\r\n\r\n";
    let server = Fixture::start(Config { connections_max: 2, ..patient() });
    let _held = [(); 2].map(|()| server.send(hold));
    server.wait_until_held();
    server.wait_until_held();
    let mut alice = server.send(as_alice);
    assert_eq!(alice.response().status, 200);

    let mut surplus = [(); 6].map(|()| server.send(hold));
    assert_eq!(server.send(GET).response().status, 200);
    assert_eq!(surplus[0].response().status, 429);
    assert_eq!(alice.send(as_alice).response().status, 200);
}
