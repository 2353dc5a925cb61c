//! Requests and responses.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use bytes::Bytes;
use highwater_security::Principal;
use highwater_security::acl::FORWARDED_FOR_MAX;
use serde::Serialize;

use crate::Receipt;

const FORWARDED_FOR: &str = "x-forwarded-for";

/// A request whose caller is authenticated and whose body is complete.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// The method. HEAD is passed as GET.
    pub method: Method,
    /// Whether it is HEAD, so that the server drops the body of the response.
    pub is_head: bool,
    /// The path, still percent-encoded.
    pub path: String,
    /// The query without its `?`, still percent-encoded.
    pub query: String,
    /// The headers. The server removes `Authorization`, unless the service forwards it.
    pub headers: Headers,
    /// The body.
    pub body: Bytes,
    /// Who sent it.
    pub caller: Caller,
}

impl Request {
    /// A request without headers or body from an anonymous caller on loopback. `target` is a path with its query.
    pub fn new(method: Method, target: &str) -> Self {
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        Self {
            method,
            is_head: false,
            path: path.to_owned(),
            query: query.to_owned(),
            headers: Headers::default(),
            body: Bytes::new(),
            caller: Caller { principal: Principal::anonymous(), address: Ipv4Addr::LOCALHOST.into() },
        }
    }

    /// Adds a header.
    #[must_use]
    pub fn with_header(mut self, name: &str, value: impl Into<String>) -> Self {
        self.headers.append(name, value);
        self
    }

    /// The addresses that the request claims to have come from, in order, and then its peer. Only the last is certain.
    pub fn origins(&self) -> Vec<IpAddr> {
        let lines = self.headers.iter().filter(|(name, _)| *name == FORWARDED_FOR);
        let claimed = lines.flat_map(|(_, line)| line.split(',')).filter_map(|entry| parse_host(entry.trim()));
        let mut origins: Vec<_> = claimed.chain([self.caller.address]).collect();

        // Each proxy appends its peer, so what a caller has made up goes first.
        origins.drain(..origins.len().saturating_sub(FORWARDED_FOR_MAX));
        origins
    }

    /// Adds a body and its `Content-Type`.
    #[must_use]
    pub fn with_body(self, media_type: &str, body: impl Into<Bytes>) -> Self {
        Self { body: body.into(), ..self }.with_header("content-type", media_type)
    }
}

/// The header with which a request is passed on from these [origins](Request::origins).
pub fn forwarded_for(origins: &[IpAddr]) -> (&'static str, String) {
    let addresses: Vec<_> = origins.iter().map(IpAddr::to_string).collect();
    (FORWARDED_FOR, addresses.join(", "))
}

/// Some load balancers add the port.
fn parse_host(entry: &str) -> Option<IpAddr> {
    let with_port = entry.parse().map(|socket: SocketAddr| socket.ip());
    with_port.or_else(|_| entry.trim_matches(['[', ']']).parse()).ok()
}

/// The sender of a request, as the authorizer needs it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Caller {
    /// The authenticated identity.
    pub principal: Principal,
    /// The peer of the connection.
    pub address: IpAddr,
}

/// A complete response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Response {
    /// The status code.
    pub status: u16,
    /// The headers. The server adds `Content-Length`.
    pub headers: Headers,
    /// The body.
    pub body: Bytes,
    /// Set by a service that must learn whether the response arrives.
    pub receipt: Option<Receipt>,
}

impl Response {
    /// A response without a body.
    pub fn empty(status: u16) -> Self {
        Self { status, headers: Headers::default(), body: Bytes::new(), receipt: None }
    }

    /// A response with a body and its `Content-Type`.
    pub fn new(status: u16, media_type: &str, body: impl Into<Bytes>) -> Self {
        Self { body: body.into(), ..Self::empty(status) }.with_header("content-type", media_type)
    }

    /// A response whose body is `value` as compact JSON.
    ///
    /// # Panics
    /// JSON cannot represent the value's type, as with a map whose keys are structs.
    pub fn json(status: u16, media_type: &str, value: &impl Serialize) -> Self {
        Self::new(status, media_type, serde_json::to_vec(value).expect("the type of a response has a JSON form"))
    }

    /// Adds a header.
    #[must_use]
    pub fn with_header(mut self, name: &str, value: impl Into<String>) -> Self {
        self.headers.append(name, value);
        self
    }

    /// Whether the status is 2xx.
    pub fn is_success(&self) -> bool {
        (200..300).contains(&self.status)
    }
}

/// A request method.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Method {
    /// GET.
    Get,
    /// POST.
    Post,
    /// PUT.
    Put,
    /// PATCH.
    Patch,
    /// DELETE.
    Delete,
    /// Any other method. No route has it.
    Other,
}

impl Method {
    /// The method with this name, which is case-sensitive.
    pub fn parse(name: &str) -> Self {
        let known = [Self::Get, Self::Post, Self::Put, Self::Patch, Self::Delete];
        known.into_iter().find(|method| method.name() == name).unwrap_or(Self::Other)
    }

    /// The name in a request line.
    pub fn name(self) -> &'static str {
        match self {
            Self::Get => "GET",
            Self::Post => "POST",
            Self::Put => "PUT",
            Self::Patch => "PATCH",
            Self::Delete => "DELETE",
            Self::Other => "OTHER",
        }
    }
}

impl fmt::Display for Method {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// Header fields in their order. Names are case-insensitive, and are kept in lower case.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Headers(Vec<(String, String)>);

impl Headers {
    /// Adds a field after any others of that name.
    pub fn append(&mut self, name: &str, value: impl Into<String>) {
        self.0.push((name.to_ascii_lowercase(), value.into()));
    }

    /// The first value of a field.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.iter().find_map(|(key, value)| key.eq_ignore_ascii_case(name).then_some(value))
    }

    /// Every name with its value.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// The elements of a comma-separated field, over all of its lines.
    pub(crate) fn elements(&self, name: &str) -> impl Iterator<Item = &str> {
        let lines = self.iter().filter(move |(key, _)| key.eq_ignore_ascii_case(name));
        lines.flat_map(|(_, value)| value.split(',')).map(str::trim).filter(|element| !element.is_empty())
    }
}
