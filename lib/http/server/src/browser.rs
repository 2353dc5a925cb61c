//! Keeps foreign web pages out: any page that the operator opens can make the browser send requests to this server.
//!
//! A page of another origin is recognised by `Origin`. A page whose own name has been rebound to 127.0.0.1 has the
//! server's origin, and is recognised by `Host`. Source for CORS: the Fetch standard.

use std::net::IpAddr;

use highwater_http::Response;
use hyper::header::{ACCESS_CONTROL_REQUEST_HEADERS, ACCESS_CONTROL_REQUEST_METHOD, HOST, HeaderName, ORIGIN};
use hyper::http::request::Parts;
use hyper::http::uri::Authority;
use hyper::{Method, Uri};

use crate::{BrowserPolicy, Failure};

/// How long a browser may cache the result of a preflight request.
const PREFLIGHT_SECONDS_MAX: u32 = 600;

/// The origin of a request that is allowed.
pub(crate) enum Origin {
    /// The server's own, or the client is not a browser.
    Own,
    /// One that is configured by name.
    Listed(String),
    /// One that `*` allows.
    Any,
}

impl Origin {
    pub(crate) fn check(head: &Parts, policy: &BrowserPolicy, is_loopback: bool) -> Result<Self, Failure> {
        let host = head.uri.authority().map(Authority::to_string).or_else(|| header(head, HOST));
        let listed = if is_loopback && policy.browsers_hosts.is_none() || !policy.hosts.is_empty() {
            Some(&policy.hosts)
        } else {
            policy.browsers_hosts.as_ref().filter(|_| may_be_rebound(head))
        };
        if let Some((host, listed)) = host.as_ref().zip(listed)
            && !is_allowed(host, listed, is_loopback)
        {
            let reason =
                if is_loopback { "this server listens on loopback" } else { "it is not in http.allowed.hosts" };
            return Err(Failure::new(403, format!("the host {host} is not allowed: {reason}")));
        }
        let Some(origin) = header(head, ORIGIN) else { return Ok(Self::Own) };
        if host.is_some_and(|host| is_origin_of(&origin, &host)) {
            return Ok(Self::Own);
        }
        let is_listed = |origin: &str| policy.cors_origins.iter().any(|listed| listed.eq_ignore_ascii_case(origin));
        if is_listed(&origin) {
            Ok(Self::Listed(origin))
        } else if is_listed("*") {
            Ok(Self::Any)
        } else {
            Err(Failure::new(403, format!("cross-origin requests from {origin} are not allowed")))
        }
    }

    /// The response to a preflight request, if this is one. It carries no credentials.
    pub(crate) fn preflight(&self, head: &Parts) -> Option<Response> {
        if head.method != Method::OPTIONS || matches!(self, Self::Own) {
            return None;
        }
        let response = Response::empty(204)
            .with_header("access-control-allow-methods", header(head, ACCESS_CONTROL_REQUEST_METHOD)?)
            .with_header("access-control-max-age", PREFLIGHT_SECONDS_MAX.to_string());
        Some(match header(head, ACCESS_CONTROL_REQUEST_HEADERS) {
            Some(names) => response.with_header("access-control-allow-headers", names),
            None => response,
        })
    }

    /// Adds the headers that let this origin read a response.
    pub(crate) fn share(self, response: Response) -> Response {
        match self {
            Self::Own => response,
            Self::Listed(origin) => response
                .with_header("access-control-allow-origin", origin)
                .with_header("access-control-allow-credentials", "true")
                .with_header("vary", "Origin"),
            Self::Any => response.with_header("access-control-allow-origin", "*").with_header("vary", "Origin"),
        }
    }
}

/// Whether an `Origin` header names this host and port. Any scheme passes, since a proxy may terminate TLS.
fn is_origin_of(origin: &str, host: &str) -> bool {
    let Ok(uri) = origin.parse::<Uri>() else { return false };

    // `Uri` takes a bare word, such as the opaque origin `null`, for an authority.
    let is_origin = uri.scheme().is_some() && uri.path() == "/" && uri.query().is_none();
    is_origin && uri.authority().is_some_and(|authority| host.eq_ignore_ascii_case(authority.as_str()))
}

/// Whether a request may be from a page that was loaded over plain HTTP. No script can remove `Accept-Language`. A
/// browser sends `Sec-Fetch-Mode` only over TLS or to localhost, and Node.js sends both headers.
fn may_be_rebound(head: &Parts) -> bool {
    let has = |name: &str| head.headers.contains_key(name);
    (has("accept-language") || has("origin")) && !has("sec-fetch-mode")
}

/// Only a name can be rebound, so beyond loopback any address passes.
fn is_allowed(authority: &str, hosts: &[String], is_loopback: bool) -> bool {
    let Ok(authority) = authority.parse::<Authority>() else { return false };
    let host = authority.host().trim_matches(['[', ']']);
    host.eq_ignore_ascii_case("localhost")
        || host.parse().is_ok_and(|address: IpAddr| !is_loopback || address.to_canonical().is_loopback())
        || hosts.iter().any(|listed| listed.eq_ignore_ascii_case(host) || listed == "*" && !host.contains(['.', ':']))
}

fn header(head: &Parts, name: HeaderName) -> Option<String> {
    head.headers.get(name).map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_own_origin_has_a_scheme_and_the_same_authority() {
        for (origin, host, expected) in [
            ("http://my_broker:8081", "My_Broker:8081", true),
            ("https://[::1]", "[::1]", true),
            ("http://broker:8082", "broker:8081", false),
            ("http://user@broker", "broker", false),
            ("http://broker/path", "broker", false),
            ("null", "null", false),
        ] {
            assert_eq!(is_origin_of(origin, host), expected, "{origin}");
        }
    }

    #[test]
    fn without_a_list_only_browsers_are_held_to_the_servers_own_names() {
        let policy = BrowserPolicy { browsers_hosts: Some(vec!["own.test".to_owned()]), ..Default::default() };
        for (host, headers, passes) in [
            ("rebound.test", &["accept-language"][..], false),
            ("own.test:8081", &["accept-language"], true),
            ("192.0.2.1", &["accept-language"], true),
            ("alias.test", &["accept-encoding"], true),
            ("proxied.test", &["accept-language", "sec-fetch-mode"], true),
        ] {
            let mut request = hyper::Request::builder().header(HOST, host);
            for name in headers {
                request = request.header(*name, "");
            }
            let head = request.body(()).expect("it is valid").into_parts().0;
            assert_eq!(Origin::check(&head, &policy, false).is_ok(), passes, "{host} {headers:?}");
        }
    }

    #[test]
    fn beyond_loopback_names_are_checked_once_any_is_listed() {
        let passes = |host: &str, hosts: &[&str]| {
            let head = hyper::Request::builder().header(HOST, host).body(()).expect("it is valid").into_parts().0;
            let policy = BrowserPolicy { hosts: hosts.iter().map(|it| it.to_string()).collect(), ..Default::default() };
            Origin::check(&head, &policy, false).is_ok()
        };
        assert!(passes("rebound.test", &[]) && !passes("rebound.test:8081", &["broker"]));
        assert!(passes("any_name:8081", &["*"]) && !passes("rebound.test", &["*"]));
        assert!(["broker:8081", "localhost:8081", "192.0.2.1:8081"].iter().all(|host| passes(host, &["broker"])));
    }
}
