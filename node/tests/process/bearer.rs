//! Bearer tokens from an issuer behind a private CA, which rotates and withdraws its keys.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use highwater_client::tls::{self, Contents};
use highwater_core::config::TlsConfig;
use ring::signature::{Ed25519KeyPair, KeyPair as _};
use rustls::{ServerConnection, StreamOwned};
use serde_json::{Value, json};

use crate::broker::{Broker, highwater};
use crate::cli::{Done, finish};
use crate::pki::Pki;
use crate::registry::http;
use crate::tls::{assert_fails, assert_ok};

/// An HTTPS server that gives one response to every request, for the keys and for a token.
struct Issuer {
    pki: Pki,
    url: String,
    response: Arc<Mutex<Value>>,
}

impl Issuer {
    fn start() -> Self {
        let (pki, listener) = (Pki::new("issuer"), TcpListener::bind("127.0.0.1:0").unwrap());
        let own = Contents::of_pem(pki.issue("issuer").pem().as_bytes()).unwrap().certified_key().unwrap();
        let defaults = TlsConfig::of_jaas_options(&Default::default()).unwrap();
        let config = Arc::new(tls::server_config(&defaults, own, tls::client_verifier_with(None)).unwrap());
        let url = format!("https://{}/", listener.local_addr().unwrap());
        let response = Arc::new(Mutex::new(json!({"keys": []})));
        let current = Arc::clone(&response);
        std::thread::spawn(move || {
            for socket in listener.incoming().map(Result::unwrap) {
                let mut stream = StreamOwned::new(ServerConnection::new(Arc::clone(&config)).unwrap(), socket);
                BufReader::new(&mut stream).lines().map_while(Result::ok).find(String::is_empty);
                let body = current.lock().unwrap().to_string();
                let _ = write!(stream, "HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}", body.len());
                let _ = stream.read_to_end(&mut Vec::new());
            }
        });
        Self { pki, url, response }
    }

    fn jaas(&self) -> String {
        let truststore = self.pki.truststore();
        format!(r#"m required clientId=a clientSecret=b ssl.protocol="SSL" ssl.truststore.location="{truststore}";"#)
    }

    /// Publishes these keys, and grants tokens that are signed by the key `signer`.
    fn publish(&self, keys: &[u8], signer: u8) {
        let pair = |seed: u8| Ed25519KeyPair::from_seed_unchecked(&[seed; 32]).unwrap();
        let jwk = |seed: &u8| {
            let x = URL_SAFE_NO_PAD.encode(pair(*seed).public_key());
            json!({"kty": "OKP", "crv": "Ed25519", "kid": seed.to_string(), "x": x})
        };
        let header = json!({"alg": "EdDSA", "kid": signer.to_string()});
        let claims = json!({"iss": "issuer", "aud": "brokers", "sub": "carol", "exp": u32::MAX});
        let signed = [header, claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
        let token = format!("{signed}.{}", URL_SAFE_NO_PAD.encode(pair(signer).sign(signed.as_bytes())));
        *self.response.lock().unwrap() =
            json!({"keys": keys.iter().map(jwk).collect::<Vec<_>>(), "access_token": token});
    }

    fn start_broker(&self, refresh_ms: u32) -> Broker {
        let settings = [
            "metrics.listener=127.0.0.1:0".to_owned(),
            "sasl.enabled.mechanisms=OAUTHBEARER".to_owned(),
            "sasl.oauthbearer.expected.issuer=issuer".to_owned(),
            "sasl.oauthbearer.expected.audience=brokers".to_owned(),
            format!("sasl.oauthbearer.jwks.endpoint.url={}", self.url),
            format!("sasl.oauthbearer.jwks.endpoint.refresh.ms={refresh_ms}"),
            format!("listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config={}", self.jaas()),
        ];
        let mut flags = vec!["--listen", "SASL_PLAINTEXT://127.0.0.1:0"];
        flags.extend(settings.iter().flat_map(|setting| ["--set", setting]));
        Broker::start_with(&self.pki.path("data"), &flags)
    }

    fn authenticate_at(&self, broker: &Broker) -> Done {
        let properties = format!(
            "bootstrap.servers={}\nsecurity.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\n\
             sasl.oauthbearer.token.endpoint.url={}\nsasl.jaas.config={}",
            broker.address(),
            self.url,
            self.jaas()
        );
        let mut command = highwater();
        command.args(["topic", "list", "--config", &self.pki.write("client.properties", properties)]);
        finish(command, "")
    }
}

fn readiness(address: SocketAddr) -> String {
    let (mut stream, mut response) = (TcpStream::connect(address).unwrap(), String::new());
    stream.write_all(b"GET /ready HTTP/1.1\r\n\r\n").unwrap();
    stream.read_to_string(&mut response).unwrap();
    response
}

#[test]
fn the_registry_takes_the_tokens_that_the_listener_takes() {
    let issuer = Issuer::start();
    issuer.publish(&[1], 1);
    let broker = issuer.start_broker(u32::MAX);
    let status = || {
        let token = issuer.response.lock().unwrap()["access_token"].as_str().unwrap().to_owned();
        http(&broker, "GET /subjects", &format!("Authorization: Bearer {token}\r\n"), "").0
    };
    assert!((0..50).any(|_| status() == 200), "the keys are never read");
    issuer.publish(&[1], 2);
    assert_eq!(status(), 401);
}

#[test]
fn a_token_of_a_new_key_makes_the_broker_fetch_the_keys() {
    let issuer = Issuer::start();
    issuer.publish(&[1], 1);
    let broker = issuer.start_broker(u32::MAX);
    assert!((0..50).any(|_| issuer.authenticate_at(&broker).code == 0), "the keys are never read");
    issuer.publish(&[1, 2], 2);
    assert!((0..200).any(|_| issuer.authenticate_at(&broker).code == 0), "the new key is never read");
}

#[test]
fn a_broker_is_ready_once_it_has_a_key_and_drops_keys_that_are_withdrawn() {
    let issuer = Issuer::start();
    let broker = issuer.start_broker(100);
    let waiting = readiness(broker.metrics());
    assert!(waiting.starts_with("HTTP/1.1 503") && waiting.contains("signing key"), "{waiting}");
    issuer.publish(&[1], 1);
    broker.wait_for_log("loaded the signing keys");
    assert!(readiness(broker.metrics()).starts_with("HTTP/1.1 200"));
    assert_ok(&issuer.authenticate_at(&broker));
    issuer.publish(&[], 1);
    broker.wait_for_log("sasl.oauthbearer.jwks.endpoint.url has no");
    assert_fails(&issuer.authenticate_at(&broker), "Authentication failed");
}
