use super::{Fixture, patient};
use crate::{BrowserPolicy, Config};

fn start(hosts: &[&str], cors_origins: &[&str]) -> Fixture {
    let owned = |names: &[&str]| names.iter().map(ToString::to_string).collect();
    let policy = BrowserPolicy { hosts: owned(hosts), cors_origins: owned(cors_origins), browsers_hosts: None };
    Fixture::start(Config { browsers: Some(policy), ..patient() })
}

#[test]
fn a_loopback_listener_rejects_foreign_hosts_and_origins() {
    let server = start(&["registry.test"], &[]);
    for (headers, status) in [
        ("Host: LocalHost:8081", 200),
        ("Host: 127.0.0.2", 200),
        ("Host: [::1]:1", 200),
        ("Host: Registry.test:80", 200),
        ("Host: other.test", 403),
        ("Host: localhost.other.test", 403),
        ("Host: 127.0.0.1.other.test", 403),
        ("Host: größe", 403),
        ("Host: localhost:1\r\nOrigin: http://localhost:1", 200),
        ("Host: localhost:1\r\nOrigin: http://localhost:2", 403),
        ("Host: localhost\r\nOrigin: null", 403),
        ("Host: other.test\r\nOrigin: http://other.test", 403),
    ] {
        assert_eq!(server.get(headers).status, status, "{headers}");
    }
    assert_eq!(server.send("GET http://other.test/ HTTP/1.1\r\nHost: localhost\r\n\r\n").response().status, 403);
}

#[test]
fn without_a_policy_host_and_origin_are_ignored() {
    let response = Fixture::start(Config { browsers: None, ..patient() }).get("Host: a.test\r\nOrigin: http://b.test");
    assert_eq!((response.status, response.headers.get("access-control-allow-origin")), (200, None));
}

#[test]
fn a_listed_origin_passes_its_preflight_and_can_read_errors() {
    let server = start(&[], &["https://app.test"]);
    let preflight = "OPTIONS / HTTP/1.1\r\nOrigin: https://app.test\r\nAuthorization: none\r\n\
                     Access-Control-Request-Method: PUT\r\nAccess-Control-Request-Headers: authorization\r\n\r\n";
    let response = server.send(preflight).response();
    let allowed = ["origin", "methods", "headers", "credentials"]
        .map(|name| response.headers.get(&format!("access-control-allow-{name}")).unwrap());
    assert_eq!((response.status, allowed), (204, ["https://app.test", "PUT", "authorization", "true"]));

    let response = server.get("Origin: https://app.test\r\nAuthorization: none");
    assert_eq!((response.status, response.headers.get("access-control-allow-origin")), (401, Some("https://app.test")));
    assert_eq!(server.get("Origin: http://app.test").status, 403);
}

#[test]
fn the_wildcard_allows_any_origin_without_stored_credentials() {
    let headers = start(&[], &["*"]).get("Origin: https://app.test").headers;
    assert_eq!(headers.get("access-control-allow-origin"), Some("*"));
    assert_eq!(headers.get("access-control-allow-credentials"), None);
}
