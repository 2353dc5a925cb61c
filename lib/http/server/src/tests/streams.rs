use std::io::{BufRead as _, Read, Write};
use std::net::Shutdown;
use std::sync::atomic::Ordering;

use super::protocols::{DATA, END_STREAM, RST_STREAM};
use super::{Client, Fixture, HUGE, SHORT, patient, post, summary};
use crate::{BrowserPolicy, Config};

const ECHO: &str = "POST /stream/echo HTTP/1.1\r\nTransfer-Encoding: chunked\r\n";
const QUIET: &str = "GET /stream/quiet HTTP/1.1\r\n";

impl<S: Read + Write> Client<S> {
    fn send_chunk(&mut self, text: &str) -> &mut Self {
        self.send(format!("{:x}\r\n{text}\r\n", text.len()))
    }

    /// The next chunk, which is empty at the end of the body. `None` if the connection closes instead.
    fn chunk(&mut self) -> Option<String> {
        let size = self.0.by_ref().lines().next()?.unwrap();
        let chunk = self.bytes(usize::from_str_radix(&size, 16).unwrap() + 2);
        Some(String::from_utf8_lossy(&chunk[..chunk.len() - 2]).into_owned())
    }
}

/// A stream whose response has begun.
fn open(server: &Fixture, head: &str) -> Client<std::net::TcpStream> {
    let mut client = server.send(format!("{head}\r\n"));
    assert_eq!((client.head().status, client.chunk().unwrap().as_str()), (200, "hello"));
    client
}

#[test]
fn only_a_streamed_response_turns_a_proxys_buffering_off() {
    let server = Fixture::start(patient());
    let streamed = server.send("GET /stream/quiet HTTP/1.1\r\n\r\n").head();
    assert_eq!(streamed.headers.get("x-accel-buffering"), Some("no"));
    assert_eq!(server.get("").headers.get("x-accel-buffering"), None);
}

#[test]
fn a_stream_is_full_duplex_and_leaves_its_connection_usable() {
    let server = Fixture::start(Config { body_bytes_max: 1, ..patient() });
    let mut client = open(&server, ECHO);
    for text in ["one", "two", ""] {
        assert_eq!(client.send_chunk(text).chunk().unwrap(), text);
    }
    assert_eq!(server.outcome(), "ok");
    assert_eq!(client.send("GET / HTTP/1.1\r\n\r\n").response().status, 200);
}

#[test]
fn an_http2_stream_is_full_duplex_and_notices_a_reset() {
    let server = Fixture::start(patient());
    let mut client = server.send("");
    client.preface().headers(1, ["POST", "localhost", "/stream/echo"]);
    assert_eq!(client.next_data(1), "hello");
    assert_eq!(client.frame(DATA, 0, 1, b"one").next_data(1), "one");
    assert_eq!(client.frame(DATA, END_STREAM, 1, b"two").data(1), "two");
    assert_eq!(server.outcome(), "ok");

    assert_eq!(client.request(3, ["GET", "localhost", "/stream/quiet"], "").next_data(3), "hello");
    client.frame(RST_STREAM, 0, 3, &[0, 0, 0, 8]);
    assert_eq!(server.outcome(), "the client has gone away");
}

#[test]
fn a_stream_passes_the_same_checks_as_any_request() {
    let policy = BrowserPolicy { cors_origins: vec!["https://app.test".to_owned()], ..Default::default() };
    let server = Fixture::start(Config { browsers: Some(policy), ..patient() });
    let head = |header: &str| server.send(format!("{QUIET}{header}\r\n\r\n")).head();
    assert_eq!((head("Authorization: none").status, head("Origin: https://other.test").status), (401, 403));
    assert_eq!(head("Origin: https://app.test").headers.get("access-control-allow-origin"), Some("https://app.test"));
}

#[test]
fn a_body_is_requested_only_for_a_stream_that_is_accepted() {
    let server = Fixture::start(patient());
    let mut client = server.send(format!("{ECHO}Expect: 100-continue\r\n\r\n"));
    assert_eq!((client.head().status, client.head().status), (100, 200));

    let rejected = "POST /stream/missing HTTP/1.1\r\nContent-Length: 1\r\nExpect: 100-continue\r\n\r\n";
    let response = server.send(rejected).response();
    assert_eq!((summary(&response).as_str(), response.headers.get("connection")), ("404 error: no", Some("close")));
    let mut client = server.send(post("/stream/missing", HUGE / 4, HUGE / 4));
    assert_eq!((client.response().status, client.rest()), (404, 0));
}

#[test]
fn head_ends_a_stream_after_its_headers() {
    let server = Fixture::start(patient());
    let mut client = server.send("HEAD /stream/quiet HTTP/1.1\r\n\r\nGET / HTTP/1.1\r\n\r\n");
    let head = client.head();
    assert_eq!((head.status, head.headers.get("content-length")), (200, None));
    assert!(summary(&client.response()).starts_with("200 GET /?"));
    assert_eq!(server.outcome(), "the client has gone away");
}

#[test]
fn a_body_that_is_cut_off_or_stalls_fails_reading_but_not_the_response() {
    let server = Fixture::start(patient());
    let mut client = open(&server, ECHO);
    client.0.get_ref().shutdown(Shutdown::Write).unwrap();
    assert_eq!(client.chunk().unwrap(), "the request body is cut off or malformed");

    let server = Fixture::start(Config { idle_timeout: 10 * SHORT, ..patient() });
    assert_eq!(open(&server, ECHO).chunk().unwrap(), "the client has sent nothing for too long");
    assert_eq!(server.send(post("/stream/count", 2, 1)).response().status, 408);
}

#[test]
fn a_client_that_does_not_read_is_held_back_and_then_fails() {
    let server = Fixture::start(Config { send_timeout: 4 * SHORT, ..patient() });
    // The echo can end without a failure only if the server buffers it.
    let mut socket = server.socket();
    // The connection may close before all of it is written.
    let _ = socket.write_all(post("/stream/echo", HUGE, HUGE).as_bytes());
    assert_eq!(server.outcome(), "the client has read nothing for too long");
}

#[test]
fn a_client_that_goes_away_fails_writing() {
    let server = Fixture::start(patient());
    drop(open(&server, "GET /stream/endless HTTP/1.1\r\n"));
    assert_eq!(server.outcome(), "the client has gone away");
}

#[test]
fn an_endless_stream_is_evicted_and_does_not_look_complete() {
    let server = Fixture::start(Config { connections_max: 1, ..patient() });
    let mut client = open(&server, QUIET);
    assert_eq!(server.get("Accept: */*").status, 200);
    assert_eq!(server.outcome(), "the server needs the connection for another client");
    assert_eq!(client.chunk(), None);
}

#[test]
fn a_stream_ends_when_its_credentials_are_revoked_or_cannot_be_checked() {
    for (token, expected) in [("sesame", "revoked"), ("unchecked", "the credentials cannot be checked: no keys")] {
        let server = Fixture::start(Config { reauthentication_interval: SHORT, ..patient() });
        let [mut reading, mut writing] =
            [ECHO, QUIET].map(|head| open(&server, &format!("{head}Authorization: Bearer {token}\r\n")));
        server.is_revoked.store(true, Ordering::Relaxed);
        assert_eq!((reading.chunk().unwrap().as_str(), writing.chunk()), (expected, None));
    }
}

#[test]
fn a_service_that_panics_does_not_complete_its_response() {
    let server = Fixture::start(patient());
    assert_eq!(open(&server, ECHO).send_chunk("panic").chunk(), None);
}
