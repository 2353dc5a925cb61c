//! Authentication, ACLs and quotas on a real broker, through the command line.

use std::fs;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt as _;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use highwater_core::config::AUTHORIZER;
use highwater_tests::client::Client;
use highwater_wire::SaslHandshakeRequest;
use highwater_wire::create_acls::{AclCreation, CreateAclsRequest};
use ring::signature::{Ed25519KeyPair, KeyPair as _};
use serde_json::json;
use tempfile::TempDir;

use crate::broker::{Broker, free_port, highwater, refused, serve};
use crate::cli::{Done, finish};
use crate::formats::copy_of;
use crate::pipelining::ask_twice_at_once;
use crate::registry::{http, schema_of};

/// A broker with SASL and an authorizer, and a directory of client properties files.
pub struct Secured {
    pub broker: Broker,
    root: TempDir,
}

impl Secured {
    pub fn start(settings: &[&str]) -> Self {
        Self::over(tempfile::tempdir().unwrap(), settings)
    }

    fn over(root: TempDir, settings: &[&str]) -> Self {
        let authorizer = format!("authorizer.class.name={AUTHORIZER}");
        let all =
            ["listeners=SASL_PLAINTEXT://127.0.0.1:0", "log.format=json", &authorizer, "delegation.token.secret.key=k"];
        let data = root.path().join("data");
        let sets = all.iter().chain(settings).flat_map(|setting| ["--set", setting]);
        let broker = Broker::start_from(&sets.chain(["--data", data.to_str().unwrap()]).collect::<Vec<_>>());
        fs::copy(data.join("admin.properties"), root.path().join("admin")).ok();
        Self { broker, root }
    }

    /// Writes a client properties file with these authentication settings.
    fn login(&self, who: &str, mechanism: &str, lines: &str) {
        fs::write(
            self.root.path().join(who),
            format!("security.protocol=SASL_PLAINTEXT\nsasl.mechanism={mechanism}\n{lines}"),
        )
        .unwrap();
    }

    fn add_user(&self, name: &str) {
        let password = self.ok("admin", &format!("user create {name}"));
        self.login(name, "SCRAM-SHA-256", &format!("sasl.username={name}\nsasl.password={password}"));
    }

    fn run(&self, who: &str, line: &str, input: &str) -> Done {
        let mut command = highwater();
        command.args(line.split(' ')).arg("--config").arg(self.root.path().join(who));
        command.args(["--bootstrap", &self.broker.address().to_string()]);
        finish(command, input)
    }

    pub fn ok(&self, who: &str, line: &str) -> String {
        let done = self.run(who, line, "a record\n");
        assert_eq!(done.code, 0, "{line}: {done:?}");
        done.stdout
    }

    fn refused(&self, who: &str, line: &str, expected: &str) {
        let done = self.run(who, line, "a record\n");
        assert!(
            done.code == 1 && [&done.stderr, &done.stdout].iter().any(|said| said.contains(expected)),
            "{line}: {done:?}"
        );
    }
}

#[test]
fn the_founder_s_administrator_makes_users_and_rules_that_outlive_a_crash() {
    let fixture = Secured::start(&[]);
    let mode = |path: &str| fs::metadata(fixture.root.path().join(path)).unwrap().permissions().mode() & 0o777;
    assert_eq!((mode("data"), mode("data/admin.properties")), (0o700, 0o600));
    fixture.add_user("alice");
    fixture.ok("admin", "topic create shop.orders");
    fixture.refused("alice", "produce shop.orders", "TOPIC_AUTHORIZATION_FAILED");
    let refusal = fixture.broker.wait_for_log("access denied");
    assert_eq!((&refusal["principal"], &refusal["resource"]), (&json!("User:alice"), &json!("Topic \"shop.orders\"")));
    fixture.ok("admin", "acl create --principal alice --operation write,read --topic shop. --prefix");
    fixture.ok("alice", "produce shop.orders");

    fixture.broker.kill();
    let fixture = Secured::over(fixture.root, &[]);
    assert_eq!(fixture.ok("alice", "consume shop.orders --from earliest --exit-at-end"), "a record\n");
    fixture.refused("alice", "user create eve", "CLUSTER_AUTHORIZATION_FAILED");
    assert_eq!(fixture.ok("admin", "acl list --topic shop.orders --json").lines().count(), 2);
    fixture.ok("admin", "acl create --principal * --operation write --topic shop.orders --deny");
    let why = "acl why --principal alice --operation write --topic shop.orders";
    fixture.refused("admin", why, r#"denied: the ACL: Deny "User:*" from "*" to Write Topic "shop.orders""#);
    fixture.ok("admin", "acl delete --topic shop.orders");
    assert!(fixture.ok("admin", why).contains(r#"Allow "User:alice" from "*" to Write Topic prefix "shop.""#));
    fixture.ok("admin", "user delete alice");
    fixture.refused("alice", "topic list", "Authentication failed");
}

/// Written by 4bc98ba.
#[test]
fn a_released_cluster_keeps_its_administrator_with_its_token_and_its_users() {
    let root = tempfile::tempdir().unwrap();
    fs::rename(copy_of("2-secured").keep(), root.path().join("data")).unwrap();
    let fixture = Secured::over(root, &[]);
    fixture.ok("admin", "topic create a");
    fixture.ok("data/admin-token.properties", "topic create b");
    fixture.ok("data/alice.properties", "topic create alice.c");
    fixture.refused("data/alice.properties", "topic create d", "TOPIC_AUTHORIZATION_FAILED");
    assert!(fixture.ok("admin", "acl why --principal admin --operation read --topic a").contains("its password"));
}

/// Such a denial was stored and listed, and matched no client.
#[test]
fn an_acl_on_a_subnet_applies_to_its_addresses() {
    let fixture = Secured::start(&[]);
    fixture.add_user("alice");
    fixture.ok("admin", "topic create orders");
    fixture.ok("admin", "acl create --principal alice --operation write --topic orders --host 127.0.0.0/8");
    fixture.ok("admin", "acl create --principal alice --operation write --topic orders --host 10.0.0.0/8 --deny");
    fixture.ok("alice", "produce orders");

    fixture.ok("admin", "acl create --principal alice --operation write --topic orders --host 127.0.0.0/24 --deny");
    fixture.refused("alice", "produce orders", "AUTHORIZATION_FAILED");
}

#[test]
fn what_would_never_match_is_rejected_and_health_names_what_kafka_s_api_has_stored() {
    let fixture = Secured::start(&[]);
    for (line, reason) in [
        ("acl create --principal anna --operation all --topic shop-ord* --deny", "use a prefix"),
        ("acl create --principal user:anna --operation all --topic t", "User:NAME"),
        ("acl create --principal Group:analysts --operation all --topic t", "User:NAME"),
        ("acl create --principal anna --operation all --topic t --host localhost", "a host is an IP address"),
        ("acl create --principal anna --operation all --topic t --host 10.0.0.0/33", "a host is an IP address"),
        ("user create User:bob", "does not include"),
        ("user create carl\t", "white space"),
        ("quota set producer_byte_rate=1 --user User:ann", "does not include"),
        ("quota set producer_byte_rate=1 --client-id job-*", "would not match"),
    ] {
        let done = fixture.run("admin", line, "");
        assert!(done.code == 2 && done.stderr.contains(reason), "{line}: {done:?}");
    }
    assert_eq!(fixture.ok("admin", "acl list --json"), "");

    let plain = tempfile::tempdir().unwrap();
    let authorizer = format!("authorizer.class.name={AUTHORIZER}");
    let broker = Broker::start_with(plain.path(), &["--set", &authorizer, "--set", "super.users=User:ANONYMOUS"]);
    let denial = AclCreation {
        resource_type: 2,
        resource_name: "shop-ord*".to_owned(),
        resource_pattern_type: 3,
        principal: "User:anna".to_owned(),
        host: "*".to_owned(),
        operation: 2,
        permission_type: 2,
    };
    let request = CreateAclsRequest { creations: vec![denial] };
    assert_eq!(Client::connect(broker.address()).unwrap().ask(&request, 3).unwrap().results[0].error_code, 0);

    let run = |line: &str| {
        let mut command = highwater();
        command.args(line.split(' ')).args(["--bootstrap", &broker.address().to_string()]);
        finish(command, "")
    };
    let health = run("cluster health --strict");
    assert!(health.code == 1 && health.stdout.contains(r#""shop-ord*" looks like a mistake"#), "{health:?}");
    assert_eq!(run("acl delete --topic shop-ord*").code, 0);
    assert_eq!(run("cluster health --strict").code, 0);
}

#[test]
fn the_last_administrator_stays_and_the_node_restores_a_lost_password() {
    let fixture = Secured::start(&[]);
    let restore = || {
        let mut command = highwater();
        command.args(["user", "restore-admin", "--data"]).arg(fixture.root.path().join("data"));
        let done = finish(command, "");
        assert_eq!(done.code, 0, "{done:?}");
    };
    fixture.refused("admin", "user delete admin", "nobody could administer");

    // The ACLs of a user that does not exist are of no use.
    fixture.ok("admin", "acl create --principal ops --operation all --cluster");
    fixture.refused("admin", "user delete admin", "nobody could administer");

    restore();
    fixture.refused("admin", "user list", "Authentication failed");
    fs::copy(fixture.root.path().join("data/admin.properties"), fixture.root.path().join("admin")).unwrap();
    fixture.add_user("ops");
    fixture.ok("ops", "user delete admin");
    for line in
        ["user delete ops", "acl delete --principal ops", "acl create --principal * --operation all --cluster --deny"]
    {
        fixture.refused("ops", line, "nobody could administer");
    }

    restore();
    fixture.ok("data/admin.properties", "topic create needs-a-super-user");
}

#[test]
fn an_explanation_includes_what_a_permission_on_the_cluster_allows() {
    let fixture = Secured::start(&[]);
    fixture.add_user("alice");
    fixture.ok("admin", "acl create --principal alice --operation create,alterconfigs --cluster");
    fixture.ok("alice", "topic create orders");

    for question in ["--operation create --topic orders", "--operation alter --connector export"] {
        assert!(fixture.ok("admin", &format!("acl why --principal alice {question}")).contains("Cluster"));
    }
    fixture.refused("admin", "acl why --principal bob --operation alter --query Q", "its owner needs no ACL");
}

#[test]
fn a_secure_node_starts_with_less_security_only_when_told_so() {
    let data = tempfile::tempdir().unwrap();
    assert!(Broker::start_with(data.path(), &["--secure"]).terminate().success());
    let ended = refused(data.path(), &["--secure-nodes"]);
    assert!(ended.code == Some(1) && ended.stderr.contains("last ran with an authorizer for ACLs"), "{ended:?}");
    let lowered =
        Broker::launch(serve(data.path(), &["--secure-nodes", "--set", "unsafe.allow.security.downgrade=true"]));
    lowered.wait_for_log("security is lowered");
    lowered.wait_for_log("the cluster has users or ACLs, but this node has no authorizer");
}

#[test]
fn the_metadata_is_private_before_it_has_credentials_and_the_rest_once_security_is_enabled() {
    let root = tempfile::tempdir().unwrap();
    let data = root.path().join("data");
    fs::rename(copy_of("2").keep(), &data).unwrap();
    let directories = [data.clone(), data.join("cluster-metadata")];
    directories.iter().for_each(|path| fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap());
    let modes = || directories.clone().map(|path| fs::metadata(path).unwrap().permissions().mode() & 0o777);
    assert!(Broker::start(&data).terminate().success());
    assert_eq!(modes(), [0o755, 0o700]);
    let _running = Secured::over(root, &[]);
    assert_eq!(modes(), [0o700, 0o700]);
}

#[test]
fn a_password_counts_as_it_was_typed_whatever_saved_its_file() {
    let fixture = Secured::start(&["sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512"]);
    let done = fixture.run("admin", "user create bob --password-file -", "\u{feff}cafe\u{301}\r\n");
    assert!(done.code == 0 && done.stderr.contains("SASLprep would change it"), "{done:?}");
    for mechanism in ["PLAIN", "SCRAM-SHA-512"] {
        fixture.login("bob", mechanism, "sasl.jaas.config=m required username=bob password=\"cafe\u{301}\";");
        fixture.ok("bob", "topic list");
        fixture.login("bob", mechanism, "sasl.jaas.config=m required username=bob password=\"caf\u{e9}\";");
        fixture.refused("bob", "topic list", "Authentication failed");
    }
    let line = fixture.broker.wait_for_log("authentication failed").to_string();
    assert!(line.contains("is wrong") && !line.contains("caf"), "{line}");
    fixture.login("bob", "SCRAM-SHA-256", "sasl.username=bob\nsasl.password=x");
    fixture.refused("bob", "topic list", "the listener's mechanisms are PLAIN, SCRAM-SHA-512");
    fixture.refused("admin", "user create bob", "exists");
}

#[test]
fn a_delegation_token_lets_a_job_in_until_it_is_ended() {
    let fixture = Secured::start(&[]);
    fixture.add_user("alice");
    fixture.login("job", "SCRAM-SHA-512", &fixture.ok("alice", "token create"));
    fixture.ok("job", "topic list");
    let token: serde_json::Value = serde_json::from_str(&fixture.ok("alice", "token list --json")).unwrap();
    fixture.ok("alice", &format!("token renew {}", token["id"].as_str().unwrap()));
    fixture.ok("alice", &format!("token expire {}", token["id"].as_str().unwrap()));
    fixture.refused("job", "topic list", "Authentication failed");
}

/// Answers every request with the same JSON, until the test ends.
fn serve_json(body: String) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            BufReader::new(&stream).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).for_each(drop);
            write!(stream, "HTTP/1.1 200 OK\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{body}", body.len())
                .unwrap();
            let _ = stream.read_to_end(&mut Vec::new());
        }
    });
    url
}

#[test]
fn a_bearer_token_is_checked_against_the_keys_at_the_issuer_s_url() {
    let key = Ed25519KeyPair::from_seed_unchecked(&[1; 32]).unwrap();
    let keys = json!({"keys": [{"kty": "OKP", "crv": "Ed25519", "x": URL_SAFE_NO_PAD.encode(key.public_key())}]});
    let fixture = Secured::start(&[
        "sasl.enabled.mechanisms=OAUTHBEARER",
        &format!(
            "listener.name.sasl_plaintext.oauthbearer.sasl.oauthbearer.jwks.endpoint.url={}",
            serve_json(keys.to_string())
        ),
        "sasl.oauthbearer.expected.issuer=issuer",
        "sasl.oauthbearer.expected.audience=brokers",
        "super.users=User:carol",
    ]);
    let log_in_with = |claims: serde_json::Value| {
        let signed = [json!({"alg": "EdDSA"}), claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
        let token = format!("{signed}.{}", URL_SAFE_NO_PAD.encode(key.sign(signed.as_bytes())));
        let url = serve_json(json!({ "access_token": token }).to_string());
        let lines = format!(
            "sasl.oauthbearer.token.endpoint.url={url}\nsasl.jaas.config=m required clientId=a clientSecret=b;"
        );
        fixture.login("carol", "OAUTHBEARER", &lines);
    };
    log_in_with(json!({"iss": "issuer", "aud": "brokers", "sub": "carol", "exp": u32::MAX}));
    assert!((0..50).any(|_| fixture.run("carol", "topic create t", "").code == 0), "the keys are never read");
    log_in_with(json!({"iss": "issuer", "aud": "brokers", "sub": "carol"}));
    fixture.refused("carol", "topic list", "Authentication failed");
    while !fixture.broker.wait_for_log("authentication failed")["reason"]
        .as_str()
        .unwrap()
        .contains("it has no claim \"exp\"")
    {}
}

#[test]
fn a_client_logs_in_again_while_a_quota_holds_it_back() {
    let fixture = Secured::start(&["connections.max.reauth.ms=2000"]);
    fixture.ok("admin", "topic create t");
    fixture.ok("admin", "quota set --user <default> producer_byte_rate=1000000");
    assert!(fixture.ok("admin", "quota list").contains("producer_byte_rate  1000000"));
    let done = fixture.run("admin", "produce t", &format!("{}\n", "x".repeat(100_000)).repeat(50));
    assert_eq!(done.code, 0, "{done:?}");
    fixture.ok("admin", "quota delete --user <default>");
    assert_eq!(fixture.ok("admin", "quota list --json"), "");
    assert_eq!(fixture.ok("admin", "consume t --from earliest --exit-at-end").lines().count(), 50);
}

#[test]
fn requests_are_served_behind_a_sasl_message_without_a_header() {
    let fixture = Secured::start(&["sasl.enabled.mechanisms=SCRAM-SHA-512,SCRAM-SHA-256,PLAIN"]);
    let password = fixture.ok("admin", "user create alice");
    let mut client = Client::connect(fixture.broker.address()).unwrap();
    assert_eq!(client.ask(&SaslHandshakeRequest { mechanism: "PLAIN".to_owned() }, 0).unwrap().error_code, 0);

    let message = format!("\0alice\0{}", password.trim());
    client.send(&[&(message.len() as u32).to_be_bytes(), message.as_bytes()].concat()).unwrap();
    assert!(client.receive().unwrap().is_empty());
    ask_twice_at_once(&mut client);
}

#[test]
fn a_stranger_cannot_make_the_broker_hold_a_large_request() {
    let fixture = Secured::start(&[]);
    let mut stream = TcpStream::connect(fixture.broker.address()).unwrap();
    stream.write_all(&100_000_u32.to_be_bytes()).unwrap();
    assert!(fixture.broker.wait_for_log("connection closed")["reason"].as_str().unwrap().contains("65536"));
    fs::write(fixture.root.path().join("nobody"), "").unwrap();
    fixture.refused("nobody", "topic list --timeout 1", "SASL");
}

#[test]
fn nodes_log_in_at_each_other_and_share_their_users() {
    let port = free_port();
    let among_nodes = [
        "listener.security.protocol.map=SASL_PLAINTEXT:SASL_PLAINTEXT,INTERNAL:SASL_PLAINTEXT",
        "cluster.id=AAAAAAAAAAAAAAAAAAAAAQ",
        "controller.quorum.founding.delay.ms=0",
        "listener.name.internal.scram-sha-512.sasl.jaas.config=m required username=node password=shared;",
    ];
    let listeners = |port| format!("listeners=SASL_PLAINTEXT://127.0.0.1:0,INTERNAL://127.0.0.1:{port}");
    let first = Secured::start(&[&among_nodes[..], &[&listeners(port)]].concat());
    let joins = format!("controller.quorum.bootstrap.servers=127.0.0.1:{port}");
    let second = Secured::start(&[&among_nodes[..], &[&listeners(0), "node.id=2", &joins]].concat());
    fs::copy(first.root.path().join("admin"), second.root.path().join("admin")).unwrap();
    second.add_user("alice");
    second.ok("admin", "topic create t --replication-factor 2");
    second.ok("admin", "produce t");
    assert!(first.ok("admin", "user list").contains("alice"));
}

#[test]
fn the_registry_authenticates_and_authorizes_every_request_as_its_caller() {
    let secured = Secured::start(&["http.listeners=127.0.0.1:0"]);
    let password = secured.ok("admin", "user create alice");
    let basic = |password: &str| format!("Authorization: Basic {}\r\n", STANDARD.encode(format!("alice:{password}")));
    let register = |headers: &str, subject: &str| {
        http(&secured.broker, &format!("POST /subjects/{subject}/versions"), headers, &schema_of("int")).0
    };
    let alice = basic(password.trim());
    assert_eq!([register("", "t-value"), register(&basic("wrong"), "t-value")], [401, 401]);
    assert_eq!(register(&alice, "t-value"), 403);
    secured.ok("admin", "acl create --principal alice --operation write --topic t");
    assert_eq!([register(&alice, "t-value"), register(&alice, "u-value"), register(&alice, "t")], [200, 403, 403]);
    assert_eq!(register(&basic("wrong"), "t-value"), 401, "the right password is remembered, not the user");
    secured.ok("admin", "user delete alice");
    assert_eq!(register(&alice, "t-value"), 401);
}
