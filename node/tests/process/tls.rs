//! TLS listeners with an operator's certificates: which clients are accepted, which errors the others get, and what is
//! logged.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::process::{Command, Stdio};
use std::time::UNIX_EPOCH;

use rcgen::{BasicConstraints, CertifiedIssuer, ExtendedKeyUsagePurpose, IsCa, KeyPair, date_time_ymd};

use crate::broker::{Broker, free_port, highwater, refused};
use crate::cli::{Done, finish};
use crate::metrics::{get, sample};
use crate::pki::{Pki, params};

/// A broker with one listener `SSL`.
struct Fixture {
    pki: Pki,
    broker: Broker,
}

impl Fixture {
    fn new(settings: &[&str]) -> Self {
        let pki = Pki::new("authority");
        let keystore = pki.issue("broker").pem();
        Self::with_keystore(pki, keystore, settings)
    }

    fn with_keystore(pki: Pki, keystore: impl AsRef<[u8]>, settings: &[&str]) -> Self {
        let flags = flags(&pki, keystore, settings);
        let broker = Broker::start_with(&pki.path("data"), &flags.iter().map(String::as_str).collect::<Vec<_>>());
        Self { pki, broker }
    }

    /// A subcommand with properties that trust the broker's authority, and these lines behind them.
    fn command(&self, lines: &str, args: &[&str]) -> Command {
        let (address, truststore) = (self.broker.address(), self.pki.truststore());
        let properties = format!(
            "bootstrap.servers={address}\nsecurity.protocol=SSL\nssl.truststore.location={truststore}\n{lines}"
        );
        let mut command = highwater();
        command.args(args).args(["--config", &self.pki.write("client.properties", properties)]);
        command
    }

    fn status(&self, lines: &str) -> Done {
        finish(self.command(lines, &["status"]), "")
    }

    /// Waits until the log says that a handshake has failed for this reason.
    fn assert_logs(&self, expected: &str) {
        let reason = self.broker.wait_for_log("TLS handshake failed")["reason"].to_string();
        assert!(reason.contains(expected), "{reason} does not say {expected:?}");
    }
}

fn flags(pki: &Pki, keystore: impl AsRef<[u8]>, settings: &[&str]) -> Vec<String> {
    let stores = [
        format!("ssl.keystore.location={}", pki.write("keystore", keystore)),
        format!("ssl.truststore.location={}", pki.truststore()),
    ];
    let settings = stores.iter().map(String::as_str).chain(settings.iter().copied());
    let listen = ["--listen", "SSL://127.0.0.1:0"];
    listen.into_iter().chain(settings.flat_map(|setting| ["--set", setting])).map(str::to_owned).collect()
}

#[test]
fn a_metric_has_the_time_until_the_certificate_expires() {
    let pki = Pki::new("authority");
    let mut own = params("broker", &["127.0.0.1"]);
    own.not_after = date_time_ymd(2100, 1, 1);
    let keystore = pki.sign(&own).pem();
    let fixture = Fixture::with_keystore(pki, keystore, &["metrics.listener=127.0.0.1:0"]);

    let scrape = get(fixture.broker.metrics(), "/metrics");
    let left = sample(&scrape, r#"highwater_certificate_expiry_seconds{listener="SSL"}"#).unwrap();
    let expiry = left + UNIX_EPOCH.elapsed().unwrap().as_secs_f64();
    assert!((expiry - own.not_after.unix_timestamp() as f64).abs() < 3600.0, "{left}");
}

#[track_caller]
pub fn assert_ok(done: &Done) {
    assert_eq!(done.code, 0, "{done:?}");
}

#[track_caller]
pub fn assert_fails(done: &Done, expected: &str) {
    assert!(done.code != 0 && done.stderr.contains(expected), "{done:?} does not say {expected:?}");
}

/// Runs one of the tools that operators make their stores with, in the authority's directory.
fn tool(pki: &Pki, line: &str) {
    let mut words = line.split(' ');
    let output = Command::new(words.next().unwrap()).args(words).current_dir(pki.path("")).output().unwrap();
    assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn records_of_any_size_come_back_as_they_were_written_in_both_versions() {
    let fixture = Fixture::new(&[]);
    let line = |len: usize| (0..len).map(|at| char::from(b'a' + (at % 23) as u8)).chain(['\n']).collect::<String>();
    let records = [1, 16_384, 900_000, 7, 70_000, 900_001, 900_002].map(line).concat();
    for version in ["TLSv1.2", "TLSv1.3"] {
        let lines = format!("ssl.enabled.protocols={version}");
        let run = |args: &[&str], input: &str| finish(fixture.command(&lines, args), input);
        assert_ok(&run(&["topic", "create", version, "--config", "retention.ms=-1"], ""));
        assert_ok(&run(&["produce", version], &records));
        let read = run(&["consume", version, "--from", "earliest", "--count", "7"], "");
        assert!(read.stdout == records, "{version}: {} bytes, {}", read.stdout.len(), read.stderr);
    }
}

#[test]
fn producers_of_small_records_move_to_the_shard_of_their_partition() {
    let fixture = Fixture::new(&["num.shards=3", "log.level=debug"]);
    let run = |line: &str| finish(fixture.command("", &line.split(' ').collect::<Vec<_>>()), "");
    assert_ok(&run("topic create t --partitions 1"));

    assert_ok(&run("bench write t --producers 6 --rate 60 --seconds 5 --warm-up 0 --end-to-end"));
    fixture.broker.wait_for_log("connection moved to the shard of its partitions");
}

#[test]
fn a_client_believes_only_the_certificates_that_it_should() {
    let pki = Pki::new("authority");
    let keystore = pki.sign(&params("broker", &["broker.example"])).pem();
    let fixture = Fixture::with_keystore(pki, keystore, &[]);
    assert_fails(&fixture.status(""), "certificate is not valid for 127.0.0.1");
    let any_name = "ssl.endpoint.identification.algorithm=\n";
    assert_ok(&fixture.status(any_name));
    let other = Pki::new("other");
    let lines = format!("{any_name}ssl.truststore.location={}", other.truststore());
    assert_fails(&fixture.status(&lines), "not signed by a trusted CA");
}

#[test]
fn a_listener_that_requires_certificates_says_in_its_log_what_was_wrong_with_one() {
    let fixture = Fixture::new(&["ssl.client.auth=required"]);
    let showing =
        |pem: String| fixture.status(&format!("ssl.keystore.location={}", fixture.pki.write("client.pem", pem)));
    assert_ok(&showing(fixture.pki.issue("alice").pem()));
    assert_fails(&fixture.status(""), "requires a client certificate");
    fixture.assert_logs("presented no certificate");
    assert_fails(&showing(fixture.pki.issue_expired("bob").pem()), "(CertificateUnknown)");
    fixture.assert_logs(r#"expired on Feb  3 00:00:00 2001 +00:00 (subject \"CN=bob\""#);
    assert_fails(&showing(Pki::new("other").issue("eve").pem()), "(CertificateUnknown)");
    fixture.assert_logs("not signed by a trusted CA");
}

#[test]
fn a_listener_that_requests_certificates_takes_none_but_no_bad_one() {
    let fixture = Fixture::new(&["listener.name.ssl.ssl.client.auth=requested"]);
    assert_ok(&fixture.status(""));
    let foreign = fixture.pki.write("client.pem", Pki::new("other").issue("eve").pem());
    assert_fails(&fixture.status(&format!("ssl.keystore.location={foreign}")), "does not trust the certificate");
}

#[test]
fn a_certificate_that_is_in_the_truststore_itself_is_believed() {
    let (mut params, key) = (params("alone", &["127.0.0.1"]), KeyPair::generate().unwrap());
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let (pki, certificate) = (Pki::new("authority"), params.self_signed(&key).unwrap().pem());
    let (keystore, trusted) = (key.serialize_pem() + &certificate, pki.write("alone.pem", certificate));
    let trust = format!("ssl.truststore.location={trusted}");
    let fixture = Fixture::with_keystore(pki, keystore, &[&trust, "ssl.client.auth=required"]);
    assert_ok(&fixture.status(&format!("{trust}\nssl.keystore.location={}", fixture.pki.path("keystore").display())));
}

#[test]
fn a_listed_certificate_that_is_no_ca_signs_for_nobody() {
    let (pki, key) = (Pki::new("authority"), KeyPair::generate().unwrap());
    let own_key = key.serialize_pem();
    let listed = CertifiedIssuer::self_signed(params("app", &["127.0.0.1"]), key).unwrap();
    let other_key = KeyPair::generate().unwrap();
    let other = params("operator", &["127.0.0.1"]).signed_by(&other_key, &listed).unwrap();
    let (own, other) = (own_key + &listed.pem(), other_key.serialize_pem() + &other.pem());
    let trust = format!("ssl.truststore.location={}", pki.write("listed.pem", listed.pem()));
    let fixture = Fixture::with_keystore(pki, &own, &[&trust, "ssl.client.auth=required"]);
    let showing =
        |pem: &str| fixture.status(&format!("{trust}\nssl.keystore.location={}", fixture.pki.write("client.pem", pem)));
    assert_ok(&showing(&own));
    assert_fails(&showing(&other), "does not trust the certificate");
    fixture.pki.write("keystore", &other);
    fixture.broker.wait_for_log("new certificates are in use");
    assert_fails(&showing(&own), "not signed by a trusted CA");
}

#[test]
fn a_crl_ends_the_connections_of_a_client_even_while_the_keystore_is_broken() {
    let fixture = Fixture::new(&["ssl.client.auth=required"]);
    let [alice, bob] = [("alice", 1), ("bob", 2)].map(|(name, serial)| {
        format!("ssl.keystore.location={}", fixture.pki.write(name, fixture.pki.issue_numbered(name, serial).pem()))
    });
    assert_ok(&finish(fixture.command(&alice, &["topic", "create", "t"]), ""));
    assert_ok(&finish(fixture.command(&alice, &["produce", "t"]), "before\n"));
    let mut reader = fixture.command(&bob, &["consume", "t", "--from", "earliest", "--count", "2"]);
    let mut reader = reader.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
    let mut read = BufReader::new(reader.stdout.take().unwrap()).lines();
    assert_eq!(read.next().unwrap().unwrap(), "before");
    fixture.pki.write("keystore", "");
    fixture.pki.revoke(2);
    assert!(fixture.broker.wait_for_log("connection closed")["reason"].to_string().contains("was revoked"));
    reader.kill().unwrap();
    reader.wait().unwrap();
    assert_fails(&fixture.status(&bob), "does not trust the certificate");
    assert_ok(&fixture.status(&alice));
}

#[test]
fn a_certificate_that_is_not_valid_yet_is_used_once_it_is() {
    let fixture = Fixture::new(&[]);
    let mut early = params("renewed", &["127.0.0.1"]);
    let elapsed = UNIX_EPOCH.elapsed().unwrap() + std::time::Duration::from_secs(3);
    early.not_before = date_time_ymd(1970, 1, 1) + elapsed;
    fixture.pki.write("keystore", fixture.pki.sign(&early).pem());
    assert_eq!(fixture.broker.wait_for_log("new certificates are in use")["subject"], "CN=renewed");
    assert_ok(&fixture.status(""));
}

#[test]
fn admin_properties_trusts_an_own_keystore_and_needs_no_client_certificate() {
    let pki = Pki::new("authority");
    let (own, authority) = (pki.issue("broker").pem(), std::fs::read_to_string(pki.truststore()).unwrap());
    let truststore = format!("ssl.truststore.location={}", pki.truststore());
    for (name, keystore, setting, expected) in [
        ("in the truststore", own.clone(), truststore.as_str(), &authority),
        ("in the chain", own.clone() + &authority, "num.shards=1", &authority),
        ("nowhere", own.clone(), "ssl.client.auth=required", &own),
    ] {
        let keystore = format!("ssl.keystore.location={}", pki.write("keystore", keystore));
        let flags = ["--listen", "SASL_SSL://127.0.0.1:0", "--set", &keystore, "--set", setting];
        let _broker = Broker::start_with(&pki.path(name), &flags);
        let (properties, mut status) = (pki.path(name).join("admin.properties"), highwater());
        status.args(["status", "--config"]).arg(&properties);
        assert_ok(&finish(status, ""));
        let last_line = expected.lines().nth_back(2).unwrap();
        assert!(std::fs::read_to_string(properties).unwrap().contains(last_line), "the CA is {name}");
    }
}

#[test]
fn a_client_of_the_wrong_protocol_gets_a_hint() {
    let fixture = Fixture::new(&[]);
    assert_fails(&fixture.status("security.protocol=PLAINTEXT"), "it speaks TLS: set security.protocol");
    fixture.assert_logs("does not speak TLS");
    let plain = Broker::start(&fixture.pki.path("plain"));
    let done = finish(fixture.command("", &["topic", "list", "-b", &plain.address().to_string()]), "");
    assert_fails(&done, "is its listener one without TLS?");
    assert_eq!(plain.wait_for_log("connection closed")["reason"], "the client uses TLS, but this listener does not");
}

#[test]
fn nothing_below_tls_1_2_is_accepted_and_no_suite_that_is_not_enabled() {
    let fixture = Fixture::new(&["ssl.enabled.protocols=TLSv1,TLSv1.1,TLSv1.2,TLSv1.3"]);
    let connects = |fixture: &Fixture, flags: &[&str]| {
        let mut openssl = Command::new("openssl");
        openssl.args(["s_client", "-connect", &fixture.broker.address().to_string(), "-cipher", "ALL:@SECLEVEL=0"]);
        openssl.args(flags).stdin(Stdio::null()).output().unwrap().status.success()
    };
    let accepted = ["-tls1", "-tls1_1", "-tls1_2", "-tls1_3"].map(|version| connects(&fixture, &[version]));
    assert_eq!(accepted, [false, false, true, true]);
    fixture.assert_logs("none below TLSv1.2");
    assert!(!connects(&fixture, &["-tls1_2", "-cipher", "ALL:eNULL:!AESGCM:!CHACHA20:@SECLEVEL=0"]));

    let fixture = Fixture::new(&["ssl.cipher.suites=TLS_AES_256_GCM_SHA384"]);
    assert!(connects(&fixture, &["-ciphersuites", "TLS_AES_256_GCM_SHA384"]));
    assert!(!connects(&fixture, &["-ciphersuites", "TLS_AES_128_GCM_SHA256"]));
}

#[test]
fn a_handshake_that_stops_halfway_is_ended_and_delays_nobody() {
    let fixture = Fixture::new(&["ssl.handshake.timeout.ms=2000"]);
    let mut stopped = TcpStream::connect(fixture.broker.address()).unwrap();
    stopped.write_all(&[0x16, 3, 1, 2, 0, 1, 0]).unwrap();
    assert_ok(&fixture.status(""));
    fixture.assert_logs("did not finish within ssl.handshake.timeout.ms=2000");
    assert_eq!(stopped.read(&mut [0; 16]).unwrap(), 0);
}

#[test]
fn new_certificates_count_for_new_connections_and_bad_ones_for_none() {
    let fixture = Fixture::new(&[]);
    assert_ok(&finish(fixture.command("", &["topic", "create", "t"]), ""));
    assert_ok(&finish(fixture.command("", &["produce", "t"]), "before\n"));
    let mut reader = fixture.command("", &["consume", "t", "--from", "earliest", "--count", "2"]);
    let mut reader = reader.stdout(Stdio::piped()).spawn().unwrap();
    let mut read = BufReader::new(reader.stdout.take().unwrap()).lines().map(Result::unwrap);
    let other = Pki::new("other");
    let (trusts_other, new) = (format!("ssl.truststore.location={}", other.truststore()), other.issue("broker"));
    assert_eq!(read.next().unwrap(), "before");

    let check_kept = |keystore: &str, expected: &str| {
        fixture.pki.write("keystore", keystore);
        let reason = fixture.broker.wait_for_log("cannot use the new certificates")["reason"].to_string();
        assert!(reason.contains(expected), "{reason}");
        assert_ok(&fixture.status(""));
    };
    check_kept(&new.pem()[..new.pem().len() - 100], "truncated or corrupt");
    check_kept(&(other.issue("broker").key + &new.certificate), "has no certificate for the private key");
    check_kept(&other.issue_expired("broker").pem(), "the new certificate expired");
    let (mut early, mut for_clients) = (params("broker", &["127.0.0.1"]), params("broker", &["127.0.0.1"]));
    early.not_before = date_time_ymd(3001, 2, 3);
    check_kept(&other.sign(&early).pem(), "is not valid before Feb  3 00:00:00 3001");
    for_clients.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    check_kept(&other.sign(&for_clients).pem(), "lacks the extended key usage serverAuth");
    check_kept(&other.sign(&params("broker", &["b.example"])).pem(), "not valid for the advertised host 127.0.0.1");

    fixture.pki.write("keystore", new.pem());
    fixture.broker.wait_for_log("new certificates are in use");
    assert_fails(&fixture.status(""), "not signed by a trusted CA");
    assert_ok(&finish(fixture.command(&trusts_other, &["produce", "t"]), "after\n"));
    // The reader could not connect again: does not trust the new certificate.
    assert_eq!(read.next().unwrap(), "after");
    assert!(reader.wait().unwrap().success());
}

#[test]
fn stores_are_read_as_editors_and_openssl_write_them() {
    let fixture = Fixture::new(&["ssl.client.auth=required"]);
    let (pki, own) = (&fixture.pki, fixture.pki.issue("alice"));
    let (key, certificate) = (pki.write("key", &own.key), pki.write("own", &own.certificate));
    let from_windows = pki.write("windows", format!("\u{feff}{}{}", own.certificate, own.key).replace('\n', "\r\n"));
    assert_ok(&fixture.status(&format!("ssl.keystore.location={from_windows}")));
    let [inline_key, inline] = [&own.key, &own.certificate].map(|pem| pem.trim().replace('\n', " \\\n  "));
    assert_ok(&fixture.status(&format!("ssl.keystore.key={inline_key}\nssl.keystore.certificate.chain={inline}")));

    let with_key = |path: &str, more: &str| {
        fixture.status(&format!("ssl.certificate.location={certificate}\nssl.key.location={path}\n{more}"))
    };
    assert_ok(&with_key(&key, ""));
    tool(pki, "openssl ec -in key -out key.sec1");
    assert_ok(&with_key(&format!("{key}.sec1"), ""));
    tool(pki, "openssl pkcs8 -topk8 -in key -out key.hidden -passout pass:hush");
    assert_ok(&with_key(&format!("{key}.hidden"), "ssl.key.password=hush"));
    assert_fails(&with_key(&format!("{key}.hidden"), ""), "has an encrypted key: set ssl.key.password");
    assert_fails(
        &with_key(&format!("{key}.hidden"), "ssl.key.password=x"),
        "cannot be decrypted with ssl.key.password",
    );
    tool(pki, "openssl ec -in key -out key.old -aes128 -passout pass:hush");
    assert_fails(&with_key(&format!("{key}.old"), "ssl.key.password=hush"), "convert it: openssl pkcs8");

    tool(pki, "openssl pkcs12 -export -inkey key -in own -certfile authority.pem -out key.p12 -passout pass:hush");
    let with_password =
        |password| fixture.status(&format!("ssl.keystore.location={key}.p12\nssl.keystore.password={password}"));
    assert_ok(&with_password("hush"));
    assert_fails(&with_password("x"), "cannot be opened with the configured password");
}

#[test]
fn a_keystore_that_is_of_no_use_keeps_the_broker_from_starting() {
    let pki = Pki::new("authority");
    let check = |keystore: &[u8], settings: &[&str], expected: &str| {
        let flags = flags(&pki, keystore, settings);
        let ended = refused(&pki.path("data"), &flags.iter().map(String::as_str).collect::<Vec<_>>());
        assert!(ended.code == Some(1) && ended.stderr.contains(expected), "{ended:?} does not say {expected:?}");
    };
    let own = pki.issue("broker");
    check(b"\xFE\xED\xFE\xED\0\0\0\x02", &[], "the JKS file is truncated or corrupt");
    check(b"\xCE\xCE\xCE\xCE\0\0\0\x02", &[], "convert it: keytool -importkeystore");
    check(b"", &[], "is neither PEM nor PKCS12");
    check(b"\x30\x82\xff\xff", &[], "cannot be read as PKCS12");
    check(own.certificate.as_bytes(), &[], "holds no private key");
    check(own.key.as_bytes(), &[], "holds no certificate");
    check(own.pem().as_bytes(), &["ssl.cipher.suites=TLS_RSA_WITH_RC4_128_MD5"], "names no suite");
    check(
        own.pem().as_bytes(),
        &["ssl.client.auth=required", "ssl.truststore.location="],
        "no truststore is configured",
    );
}

#[test]
fn nodes_show_each_other_certificates_whatever_is_asked_of_clients() {
    let (pki, ports) = (Pki::new("authority"), [free_port(), free_port()]);
    let start = |node: usize, more: &[&str]| {
        let keystore = pki.issue_numbered("node", node as u64 + 1).pem();
        let settings = [
            format!("node.id={node}"),
            format!("listener.name.internal.ssl.keystore.location={}", pki.write(&format!("node{node}"), keystore)),
            format!("listener.name.internal.ssl.truststore.location={}", pki.truststore()),
            "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,INTERNAL:SSL".to_owned(),
            "cluster.id=highwaterExample00000w".to_owned(),
            "security.inter.broker.protocol=SSL".to_owned(),
            "controller.quorum.founding.delay.ms=0".to_owned(),
        ];
        let internal = format!("INTERNAL://127.0.0.1:{}", ports[node]);
        let mut flags = vec!["--listen", "127.0.0.1:0", "--listen", &internal];
        flags.extend(settings.iter().map(String::as_str).chain(more.iter().copied()).flat_map(|it| ["--set", it]));
        Broker::start_with(&pki.path(&node.to_string()), &flags)
    };
    let unmet =
        refused(&pki.path("0"), &["--listen", "INTERNAL://127.0.0.1:0", "--set", "security.inter.broker.protocol=SSL"]);
    assert!(unmet.stderr.contains("the inter-broker listener INTERNAL uses PLAINTEXT"), "{unmet:?}");
    let broker = start(0, &[]);
    let second = start(1, &[&format!("controller.quorum.bootstrap.servers=127.0.0.1:{}", ports[0])]);
    let fixture = Fixture { pki, broker };
    let run = |args: &[&str], input| finish(fixture.command("security.protocol=PLAINTEXT", args), input);
    assert_ok(&run(&["topic", "create", "t", "--replication-factor", "2", "-c", "min.insync.replicas=2"], ""));
    assert_ok(&run(&["produce", "t"], "on both\n"));
    assert_fails(
        &fixture.status(&format!("bootstrap.servers=127.0.0.1:{}", ports[0])),
        "requires a client certificate",
    );

    fixture.pki.write("node1", Pki::new("other").issue("node").pem());
    let kept = second.wait_for_log("cannot use the new certificates")["reason"].to_string();
    assert!(kept.contains("would be rejected by nodes with this truststore"), "{kept}");

    // The first node ends its own connections to the second, which keeps running.
    fixture.pki.revoke(2);
    while !fixture.broker.wait_for_log("cannot connect to the node at")["reason"].to_string().contains("was revoked") {}
}
