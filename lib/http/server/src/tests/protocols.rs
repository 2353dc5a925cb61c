use std::io::{BufReader, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rustls::pki_types::PrivateKeyDer;
use rustls::server::WebPkiClientVerifier;
use rustls::{ClientConfig, ClientConnection, RootCertStore, ServerConfig, StreamOwned};

use super::{Client, Fixture, SHORT, patient, post, summary};
use crate::Config;

#[test]
fn one_connection_serves_pipelined_requests_and_head() {
    let server = Fixture::start(patient());
    let mut client = server.send(post("/a%2Fb?c=%20", 3, 3) + "HEAD / HTTP/1.1\r\n\r\nTRACE / HTTP/1.1\r\n\r\n");
    let response = client.response();
    assert_eq!(summary(&response), "200 POST /a%2Fb?c=%20 3 bytes, User:ANONYMOUS at 127.0.0.1");
    assert_eq!(response.headers.get("x-content-type-options"), Some("nosniff"));
    let length = "GET /? 0 bytes, User:ANONYMOUS at 127.0.0.1".len().to_string();
    assert_eq!(client.head().headers.get("content-length"), Some(length.as_str()));
    assert!(summary(&client.response()).starts_with("200 OTHER /"));
    assert_eq!(client.send("GET /broken HTTP/1.1\r\n\r\n").response().status, 500);
}

#[test]
fn without_keep_alive_a_connection_closes_after_one_response() {
    let server = Fixture::start(Config { keep_alive: false, ..patient() });
    let mut client = server.send("GET / HTTP/1.1\r\n\r\n");
    assert_eq!((client.response().status, client.rest()), (200, 0));
}

#[test]
fn every_request_of_a_connection_is_authenticated() {
    let server = Fixture::start(patient());
    let mut client = server.send("");
    let basic = |pair: &[u8]| format!("Basic {}", STANDARD.encode(pair));
    for (authorization, expected) in [
        (basic("jürgen:open:sesame".as_bytes()), "User:jürgen"),
        (basic(b"j\xFCrgen:open:sesame"), "User:jürgen"),
        (basic(b"ann:wrong"), "401 error: no"),
        (basic(b"ann"), "401 error: no"),
        ("bearer  sesame".to_owned(), "User:bearer"),
        ("Bearer sesame\r\nAuthorization: Bearer sesame".to_owned(), "401 error: no"),
        ("Basic !".to_owned(), "401 error: no"),
        ("Digest a".to_owned(), "401 error: no"),
        ("Bearer often".to_owned(), "429 error: slow down"),
        ("Bearer early".to_owned(), "503 error: no keys"),
    ] {
        let response = client.send(format!("GET / HTTP/1.1\r\nAuthorization: {authorization}\r\n\r\n")).response();
        assert!(summary(&response).contains(expected), "{authorization}: {response:?}");
        assert_eq!(response.headers.get("www-authenticate").is_some(), response.status == 401);
    }
}

#[test]
fn a_body_is_requested_only_from_an_authenticated_caller() {
    let server = Fixture::start(patient());
    let head = "POST / HTTP/1.1\r\nContent-Length: 1\r\nExpect: 100-continue\r\n";
    let rejected = server.send(format!("{head}Authorization: none\r\n\r\n")).response();
    assert_eq!((rejected.status, rejected.headers.get("connection")), (401, Some("close")));
    let mut client = server.send(format!("{head}\r\n"));
    assert_eq!((client.head().status, client.send("x").response().status), (100, 200));
}

pub(super) const DATA: u8 = 0;
const HEADERS: u8 = 1;
pub(super) const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
pub(super) const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;

/// Just enough of HTTP/2.
impl<S: Read + Write> Client<S> {
    pub(super) fn preface(&mut self) -> &mut Self {
        self.send("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").frame(SETTINGS, 0, 0, &[])
    }

    pub(super) fn frame(&mut self, kind: u8, flags: u8, stream: u8, payload: &[u8]) -> &mut Self {
        self.send([&[0, 0, payload.len() as u8, kind, flags, 0, 0, 0, stream], payload].concat())
    }

    pub(super) fn request(&mut self, stream: u8, target: [&str; 3], body: &str) -> &mut Self {
        self.headers(stream, target).frame(DATA, END_STREAM, stream, body.as_bytes())
    }

    pub(super) fn headers(&mut self, stream: u8, [method, authority, path]: [&str; 3]) -> &mut Self {
        let mut block = Vec::new();
        for (name, value) in [(":method", method), (":scheme", "http"), (":authority", authority), (":path", path)] {
            block.extend([&[0, name.len() as u8], name.as_bytes(), &[value.len() as u8], value.as_bytes()].concat());
        }
        self.frame(HEADERS, END_HEADERS, stream, &block)
    }

    /// The next frame's header and payload.
    fn receive(&mut self) -> (Vec<u8>, Vec<u8>) {
        let head = self.bytes(9);
        let payload = self.bytes(usize::from(u16::from_be_bytes([head[1], head[2]])));
        (head, payload)
    }

    /// The next DATA frame of a stream.
    pub(super) fn next_data(&mut self, stream: u8) -> String {
        let frame = std::iter::repeat_with(|| self.receive()).find(|(head, _)| head[8] == stream && head[3] == DATA);
        String::from_utf8(frame.unwrap().1).unwrap()
    }

    /// The body of the response on a stream.
    pub(super) fn data(&mut self, stream: u8) -> String {
        let mut body = Vec::new();
        loop {
            let (head, payload) = self.receive();
            if head[8] == stream && head[3] == DATA {
                body.extend(payload);
            }
            if head[8] == stream && head[4] & END_STREAM != 0 {
                return String::from_utf8(body).unwrap();
            }
        }
    }
}

#[test]
fn http2_with_prior_knowledge_serves_streams_independently() {
    let server = Fixture::start(patient());
    let mut client = server.send("");
    client.preface().request(1, ["GET", "localhost", "/hold"], "");
    assert!(client.request(3, ["PUT", "localhost", "/a?b"], "abc").data(3).starts_with("PUT /a?b 3 bytes"));
    assert_eq!(client.request(5, ["HEAD", "localhost", "/"], "").data(5), "");
    assert!(client.request(7, ["GET", "other.test", "/"], "").data(7).starts_with("error: the host other.test"));
    assert_eq!(client.request(9, ["GET", "localhost:81", "/host"], "").data(9), "localhost:81");
    server.release.add_permits(1);
    assert!(client.data(1).starts_with("GET /hold"));
}

#[test]
fn a_reset_stream_counts_until_the_service_has_finished_it() {
    let server = Fixture::start(Config { streams_max: 1, ..patient() });
    let mut client = server.send("");
    client.preface().request(1, ["GET", "localhost", "/hold"], "");
    server.wait_until_held();
    client.frame(RST_STREAM, 0, 1, &[0, 0, 0, 8]);
    assert!(client.request(3, ["GET", "localhost", "/"], "").data(3).starts_with("error: too many requests"));
}

#[test]
fn the_end_of_the_clients_input_cancels_a_slow_request_but_no_quick_one() {
    let server = Fixture::start(patient());
    for (path, status) in [("/", 200), ("/hold", 408)] {
        let mut client = server.send(format!("GET {path}?cancellable HTTP/1.1\r\n\r\n"));
        client.0.get_ref().shutdown(std::net::Shutdown::Write).unwrap();
        assert_eq!(client.response().status, status);
    }
}

/// A server and a client that use and trust the same certificate.
fn tls() -> (Arc<ServerConfig>, ClientConfig) {
    let own = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    let chain = vec![own.cert.der().clone()];
    let key = || PrivateKeyDer::Pkcs8(own.signing_key.serialize_der().into());
    let mut roots = RootCertStore::empty();
    roots.add(chain[0].clone()).unwrap();
    #[allow(deprecated, reason = "ring is the one TLS provider of this project")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots.clone()), Arc::clone(&provider));
    let server = ServerConfig::builder_with_provider(Arc::clone(&provider)).with_safe_default_protocol_versions();
    let server = server.unwrap().with_client_cert_verifier(verifier.build().unwrap());
    let server = server.with_single_cert(chain.clone(), key());
    let client = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions().unwrap();
    let client = client.with_root_certificates(roots).with_client_auth_cert(chain, key());
    (Arc::new(server.unwrap()), client.unwrap())
}

fn connect(server: &Fixture, config: &ClientConfig, alpn: &str) -> Client<StreamOwned<ClientConnection, TcpStream>> {
    let mut config = config.clone();
    config.alpn_protocols = vec![alpn.into()];
    let connection = ClientConnection::new(Arc::new(config), "localhost".try_into().unwrap()).unwrap();
    Client(BufReader::new(StreamOwned::new(connection, server.socket())))
}

#[test]
fn tls_negotiates_the_protocol_and_passes_on_the_certificate() {
    let (server, config) = tls();
    let server = Fixture::start_with(patient(), Some(server));
    let response = connect(&server, &config, "http/1.1").send("GET / HTTP/1.1\r\n\r\n").response();
    assert!(summary(&response).contains("User:certified"));
    let mut client = connect(&server, &config, "h2");
    assert!(client.preface().request(1, ["GET", "localhost", "/"], "").data(1).contains("User:certified"));
    assert_eq!(client.0.get_ref().conn.alpn_protocol(), Some(&b"h2"[..]));
}

#[test]
fn a_handshake_that_stalls_is_ended() {
    let server = Fixture::start_with(Config { handshake_timeout: SHORT, ..patient() }, Some(tls().0));
    assert_eq!(server.send("").rest(), 0);
}
